/*
 * A cluster of three voters and one malicious learner, to test that a learner cannot harm other
 * nodes (rule C24). Voter 1 leads. Voter 2 holds the following, which the learner must not be able
 * to affect:
 *
 *   /ci/held/x            an O_EXCL claim, for which voter 3 waits
 *   /ci/files/db/locked   an ordinary file, locked with flock
 *   /ci/files/job.pid     a protected lockfile
 *   /ci/files/d.lock/pid  a protected lockfile that is a directory
 *   /flock                a locked flock file, under which a job runs
 *   /ci/kept/x, /kept     manual claims
 *
 * Voter 2 has also created /ci/idle, /other and /files/plain, which nobody uses.
 */
#ifndef TESTS_LEARNER_SCENE_H
#define TESTS_LEARNER_SCENE_H

#include "forger.h"
#include "node_cluster.h"

enum { SCENE_LEADER = 1, SCENE_HOLDER = 2, SCENE_WAITER = 3, SCENE_LEARNER = 4, SCENE_HELD = 3 };

/* Bits for kinds of records in the lock table which show that forged commands were accepted. */
enum scene_sight { SCENE_SAW_MANUAL = 1, SCENE_SAW_JOB = 2, SCENE_SAW_HOLDER = 4 };

struct scene {
    struct nodes *nodes;
    struct forger forger;
    const char *only;
    struct nodes_file held[SCENE_HELD]; /* voter 2's open files, in the order listed above */
    uint32_t seen;                      /* enum scene_sight bits that scene_attack() has found */
    uint64_t guarded;                   /* a digest of all state that the learner must not change */
};

/* Sets up the cluster. The learner still runs an honest node, and is confined to the path `only`
 * unless that is empty. */
void scene_open(struct scene *scene, const char *only);
/* Ends the learner's node. The test sends the learner's messages from now on. */
void scene_take_learner_over(struct scene *scene);
void scene_close(struct scene *scene);

/* Delivers a message of the learner, and all messages that it causes. */
void scene_send(struct scene *scene, uint64_t to, struct span bytes);
/* Returns the id of the lock or ordinary file at a path in the leader's table, or 0. */
uint64_t scene_find(const struct scene *scene, const char *path);
/* Both describe the damage that the learner has done, or return NULL. The second is slower, and
 * also checks that the voters can still work. */
const char *scene_harm(struct scene *scene);
const char *scene_lasting_harm(struct scene *scene);
/* Sends forged messages until the bytes in `choices` are used up. Describes the first damage found,
 * or returns NULL. Does not call scene_lasting_harm(). */
const char *scene_attack(struct scene *scene, const uint8_t *choices, size_t len);

#endif
