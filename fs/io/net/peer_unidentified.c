/*
 * An accepted connection is unidentified until it has sent a valid hello. This
 * file removes such connections from their list, and rate-limits the log messages about them.
 */
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "fs/base/text.h"
#include "fs/io/os/clock.h"
#include "peer_internal.h"

void peer__unidentified_remove(struct peer__connection *connection)
{
    struct peers *peers = connection->peers;
    struct peer__connection **place = &peers->unidentified;
    while (*place != connection)
        place = &(*place)->next;
    *place = connection->next;
    connection->next = NULL;
    peers->unidentified_count--;
}

/* Returns the entry that rate-limits log messages about `address`. If there is none yet, assigns a
 * free or expired entry to the address. Returns NULL if all entries are in use. */
static struct peer__reported *find_slot(struct peers *peers, const char *address)
{
    const uint64_t now_ms = clock_ms();
    struct peer__reported *free = NULL;
    for (size_t i = 0; i < LIMIT_PEER_LOGGED; i++) {
        struct peer__reported *reported = &peers->reported[i];
        if (reported->reported_ms && strcmp(reported->address, address) == 0)
            return reported;
        if (!reported->reported_ms || now_ms - reported->reported_ms >= LIMIT_PEER_LOGGED_MS)
            free = free && free->reported_ms <= reported->reported_ms ? free : reported;
    }
    if (free) {
        *free = (struct peer__reported){.reported_ms = 0};
        strcpy(free->address, address);
    }
    return free;
}

void peer__report_unidentified(const struct peer__connection *connection, const char *format, ...)
{
    struct peer__reported *reported = find_slot(connection->peers, connection->address);
    const uint64_t now_ms = clock_ms();
    char what[LIMIT_PEER_REASON_BYTES + 128];
    char more[64] = "";
    va_list args;
    if (!reported)
        return;
    if (reported->reported_ms && now_ms - reported->reported_ms < LIMIT_PEER_LOGGED_MS) {
        reported->left_out++;
        return;
    }
    if (reported->left_out)
        snprintf(more, sizeof more, " (and %llu time%s since the last such message)",
                 (unsigned long long)reported->left_out, text_plural(reported->left_out));
    reported->reported_ms = now_ms;
    reported->left_out = 0;
    va_start(args, format);
    vsnprintf(what, sizeof what, format, args);
    va_end(args);
    report_warning("a connection from %s %s%s", connection->address, what, more);
}
