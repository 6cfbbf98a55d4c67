/*
 * Selects the time zone in which the periods of a job are computed.
 *
 * The C library silently treats an unknown zone as UTC. Two machines could then disagree about the
 * date, and both run a daily job. A zone is therefore validated before it is used.
 */
#ifndef TIME_ZONE_H
#define TIME_ZONE_H

#include <stdbool.h>
#include <stddef.h>

/* Whether this is UTC, or the name of a zone file on this machine, such as Europe/Berlin. */
bool time_zone_is_known_name(const char *time_zone);
/* Sets TZ for this process to a known zone name or a POSIX TZ rule. For anything else, returns
 * false and changes nothing. */
bool time_zone_use(const char *time_zone);
/* Describes this process's time zone in a form that other machines can use: its name, or else its
 * POSIX TZ rule. `etc` is the path of /etc. Returns false if neither can be determined. */
bool time_zone_of_machine(const char *etc, char *ret_time_zone, size_t size);

#endif
