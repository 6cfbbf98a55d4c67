/* What `lockfs jobs` prints. Times are in the time zone of this process. */
#ifndef JOB_REPORT_H
#define JOB_REPORT_H

#include <stdio.h>

#include "client-tools/control/job_records.h"

/* Prints a line for each job. */
void jobs_print(FILE *out, const struct jobs *jobs, int64_t now_ms);
/* Prints the runs of a job, its strip, and a summary. */
void job_print(FILE *out, const struct job *job, const struct strip *strip, int64_t now_ms);
/* Prints a job as an object. If `strip` is NULL, only the last run is included. */
void job_print_json(struct json *json, const struct job *job, const struct strip *strip,
                    int64_t now_ms);
/* Prints a job for the page of `lockfs web`: with its strip as pairs of a time and a mark, and with
 * no run but the last. */
void job_print_brief_json(struct json *json, const struct job *job, const struct strip *strip,
                          int64_t now_ms);

#endif
