/* The part of schedule.c that needs no mount. It is exported for the tests that simulate jobs. */
#ifndef SCHEDULE_RECORD_H
#define SCHEDULE_RECORD_H

#include "once_per.h"

/* Parses the extended attribute with a job's record, in place. Returns false if it is damaged. */
bool schedule_parse_record(char *line, struct job_record *ret_record);

#endif
