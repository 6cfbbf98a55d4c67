/*
 * Generates the messages of a malicious learner. Most are well-formed, and target claims, files and
 * sessions that exist in the lock table.
 */
#ifndef TESTS_FORGER_H
#define TESTS_FORGER_H

#include "fs/state/lock_table.h"
#include "fs/wire/session_codec.h"

struct forger {
    /* Random or fuzzed bytes that decide each choice. They are consumed from the front; after the
     * end, all choices are 0. */
    const uint8_t *choices;
    size_t choices_len;
    /* What the learner knows. The caller keeps it up to date. */
    const struct lock_table *table;
    uint64_t id;
    uint64_t term;
    uint64_t last_index;
    uint64_t snapshot_index; /* index of the leader's snapshot */

    uint64_t incarnation; /* incarnation in the last command sent */
    uint64_t seq;         /* its sequence number; 0: continue after the last applied one */
    uint64_t unlinked;    /* the inode that the learner last tried to unlink */
};

/* Returns a number below `end`, which is at most 256. */
uint32_t forger_choose(struct forger *forger, uint32_t end);
/* Writes the next message for the node `to`. Returns its length. */
size_t forger_message(struct forger *forger, uint64_t to, char buffer[CODEC_SESSION_BYTES]);
/* Encodes `command` as the next one of the learner's session, or as the INCARNATION command that
 * replaces the session. `flags` go into the SESSION_COMMAND message. Returns the length. */
size_t forger_command(struct forger *forger, struct command command, uint64_t flags,
                      char buffer[CODEC_SESSION_BYTES]);

#endif
