/*
 * Time zones for the periods of jobs.
 *
 * The C library silently treats an unknown zone as UTC. Two machines would then
 * disagree on the day, and both run its job. So a zone is used only after it was checked.
 */
#ifndef TIME_ZONE_H
#define TIME_ZONE_H

#include <stdbool.h>
#include <stddef.h>

/* Whether this is UTC, or the name of a zone file on this machine, such as Europe/Berlin. */
bool time_zone_is_known_name(const char *time_zone);
/* Makes localtime(3) of this process follow a known name or a rule of POSIX, by setting TZ. Returns
 * false, without any change, for anything else. */
bool time_zone_use(const char *time_zone);
/* Writes a text by which other machines can use the zone of this process: its name, or else its
 * rule. `etc` is "/etc". Returns false if there is no such text. */
bool time_zone_of_machine(const char *etc, char *ret_time_zone, size_t size);

#endif
