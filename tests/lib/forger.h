/*
 * Generates the messages of a learner with a modified daemon. Most messages are well-formed, and
 * aim at the claims, files and sessions that the lock table has.
 */
#ifndef TESTS_FORGER_H
#define TESTS_FORGER_H

#include "fs/state/lock_table.h"
#include "fs/wire/session_codec.h"

struct forger {
    /* The bytes that decide each choice. They are used up from the front, and zeros follow. */
    const uint8_t *choices;
    size_t choices_len;
    /* What the learner knows. The caller keeps it up to date. */
    const struct lock_table *table;
    uint64_t id;
    uint64_t term;
    uint64_t last_index;
    uint64_t snapshot_index; /* of the leader */

    uint64_t incarnation; /* of the last command that it has sent */
    uint64_t seq;         /* likewise; 0: continue after the last applied one */
    uint64_t unlinked;    /* the inode whose name it has last tried to remove */
};

/* Returns a number below `end`, which is at most 256. */
uint32_t forger_choose(struct forger *forger, uint32_t end);
/* Writes the next message for the node `to`. Returns its length. */
size_t forger_message(struct forger *forger, uint64_t to, char buffer[CODEC_SESSION_BYTES]);
/* Encodes `command` as the next one of the learner's session, or as the INCARNATION that
 * replaces the session. `flags` are those of SESSION_COMMAND. Returns the length. */
size_t forger_command(struct forger *forger, struct command command, uint64_t flags,
                      char buffer[CODEC_SESSION_BYTES]);

#endif
