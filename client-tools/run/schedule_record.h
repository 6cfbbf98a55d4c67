/* The part of schedule.c that needs no mount, for the simulation of a job. */
#ifndef SCHEDULE_RECORD_H
#define SCHEDULE_RECORD_H

#include "once_per.h"

/* Parses a job's attribute in place. Returns false if it is damaged. */
bool schedule_parse_record(char *line, struct job_record *ret_record);

#endif
