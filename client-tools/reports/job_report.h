/*
 * Formats the output of `lockfs jobs`, in this process's time zone. A job's "strip" is its
 * timeline, with one mark for the outcome of each period.
 */
#ifndef JOB_REPORT_H
#define JOB_REPORT_H

#include <stdio.h>

#include "client-tools/control/job_records.h"

/* Prints a line for each job. */
void jobs_print(FILE *out, const struct jobs *jobs, int64_t now_ms);
/* Prints the runs of a job, its timeline (`strip`), and a summary. */
void job_print(FILE *out, const struct job *job, const struct strip *strip, int64_t now_ms);
/* Prints a job as an object. If `strip` is NULL, only the last run is included. */
void job_print_json(struct json *json, const struct job *job, const struct strip *strip,
                    int64_t now_ms);
/* Prints a job for `lockfs web`, with only its last run, and its strip as [time, mark] pairs. */
void job_print_brief_json(struct json *json, const struct job *job, const struct strip *strip,
                          int64_t now_ms);

#endif
