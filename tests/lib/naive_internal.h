/*
 * Private functions of the naive model, the simple reference implementation of the lock table. A
 * "resource" is what claims compete for: a whole lock directory, or a single file if the lock is
 * unlimited. `wanted` is a request in the form of a claim.
 */
#ifndef TESTS_NAIVE_INTERNAL_H
#define TESTS_NAIVE_INTERNAL_H

#include "naive_model.h"

/* naive_model.c: lists, names, files. */

void *naive__allocate(size_t size);
char *naive__copy_name(const char *data, size_t len);
struct span naive__span(const char *name);
void naive__append(struct naive_list *list, void *item);
void naive__remove(struct naive_list *list, const void *item);
void naive__free_claim(struct naive_claim *claim);
void naive__free_delay(struct naive_delay *delay);
void naive__free_session(struct naive_session *session);

/* Finds a file that is claimed, waited for or delayed. */
struct naive_file *naive__find_file(const struct naive_model *model, uint64_t lock,
                                    struct span name);
void naive__need_file(struct naive_model *model, uint64_t lock, const char *name);
/* Drops the content of files without a claim, and removes files that are no longer claimed, waited
 * for or delayed. */
void naive__forget_files(struct naive_model *model);
/* Sums the lengths of the names of all locks and files. */
uint64_t naive__names_bytes(const struct naive_model *model);
bool naive__same_file(const struct naive_claim *claim, uint64_t lock, const char *name);
/* Whether a claim has the same handle as a command, or as another claim. */
bool naive__is_of_handle(const struct naive_claim *claim, const struct command *command);
bool naive__same_handle(const struct naive_claim *a, const struct naive_claim *b);
/* Returns the O_EXCL claim that an UNLINK or SET_CLAIM command refers to. */
struct naive_claim *naive__named_creator(const struct naive_model *model,
                                         const struct command *command);

/* naive_claims.c: granting and ending claims. */

struct command_result naive__acquire(struct naive_model *model, const struct command *command);
void naive__release(struct naive_model *model, const struct command *command);
int naive__unlock(struct naive_model *model, const struct command *command);
int naive__unlink(struct naive_model *model, const struct command *command);
void naive__cancel_claims(struct naive_model *model, const struct command *command);
void naive__end_delay(struct naive_model *model, const struct command *command);
/* Ends all claims that are marked `doomed`, and only then grants waiters. */
void naive__sweep(struct naive_model *model, enum effect_cause cause, bool unclean,
                  int64_t stamp_ms);
void naive__tell(struct naive_model *model, enum effect_type type, const struct naive_claim *claim);
/* Grants what can be granted in each queue in which the session has a waiter. */
void naive__let_in_beside(struct naive_model *model, const struct naive_session *session,
                          int64_t stamp_ms);

bool naive__competes(const struct naive_model *model, const struct naive_claim *claim,
                     uint64_t lock, const char *name);
/* Returns the claims on a file's resource, ordered by token. The caller frees `items`. */
struct naive_list naive__claims_on(const struct naive_model *model, uint64_t lock,
                                   const char *name);
bool naive__same_owner(const struct naive_claim *a, const struct naive_claim *b);
/* Whether the owner of `one` can conflict with a request. */
bool naive__is_other_owner(const struct naive_list *claims, const struct naive_claim *one,
                           const struct naive_claim *wanted);
bool naive__fits_beside(const struct naive_model *model, const struct naive_list *claims,
                        const struct naive_claim *wanted);
bool naive__is_passed_over(const struct naive_model *model, const struct naive_claim *waiter);
/* Returns true if a request must not overtake this earlier waiter. */
bool naive__is_behind(const struct naive_model *model, const struct naive_claim *wanted,
                      const struct naive_claim *waiter);
/* Returns true if the request's owner or handle already has a claim on the resource. */
bool naive__holds(const struct naive_model *model, const struct naive_claim *wanted);
/* Returns a claim for the request, without any bytes yet. */
struct naive_claim naive__fcntl_wanted(const struct naive_model *model, uint64_t lock,
                                       struct span name, const struct fcntl_request *request);

/* naive_bytes.c: byte ranges. */

/* Sets the claim to exactly this range, in one mode. */
void naive__set_range(struct naive_claim *claim, uint64_t start, uint64_t end,
                      enum claim_mode mode);
/* Whether two claims have a common byte that at least one has exclusively. */
bool naive__meet(const struct naive_claim *a, const struct naive_claim *b);
bool naive__overlap(const struct naive_claim *a, const struct naive_claim *b);
bool naive__is_empty(const struct naive_claim *claim);
/* Returns the claim that already has all wanted bytes in the wanted mode. */
struct naive_claim *naive__held_by_one(const struct naive_model *model,
                                       const struct naive_claim *wanted);
void naive__confirm(struct naive_claim *held, const struct naive_claim *wanted);
/* Removes the bytes of `wanted` from a claim. */
void naive__take(struct naive_claim *claim, const struct naive_claim *wanted);
/* Saves in `wanted` what its owner held before. Returns true if the owner held anything. */
bool naive__remember(const struct naive_model *model, struct naive_claim *wanted);
/* Undoes the request of a claim that was cancelled. */
void naive__give_up(struct naive_claim *claim);
bool naive__are_bytes_free(const struct naive_list *claims, const struct naive_claim *wanted);
/* Returns true if the table's limits have room for the range boundaries that the request would
 * add. */
bool naive__has_bounds(const struct naive_model *model, const struct naive_claim *wanted,
                       bool waits, bool is_release);
/* Whether one of the owner's claims lies wholly within the wanted range. */
bool naive__frees_a_claim(const struct naive_model *model, const struct naive_claim *wanted);

/* naive_deadlock.c */
enum naive_cycle {
    NAIVE_FCNTL,  /* fcntl owners that wait for each other's claims */
    NAIVE_CLAIMS, /* any waiters that wait for each other's claims */
    NAIVE_TURNS,  /* as before, but waiting behind another waiter counts too */
};

/* Returns true if the request would complete a cycle of waits of the given kind. Also sets `stuck`
 * in the waiters that the requester blocks. */
bool naive__closes_cycle(const struct naive_model *model, const struct naive_claim *wanted,
                         enum naive_cycle cycle);
/* The claim under which a claim or waiter is nested, or NULL. */
const struct naive_claim *naive__outer_of(const struct naive_model *model,
                                          const struct naive_claim *inner);
/* Returns true if the process or fcntl owner behind a waiter holds any claim. */
bool naive__has_claims(const struct naive_model *model, const struct naive_claim *waiter);

/* naive_sessions.c: sessions, and what happens to their claims. */

bool naive__is_of(const struct naive_claim *claim, uint64_t node, uint64_t incarnation);
void naive__forget_sessions(struct naive_model *model);
/* Returns 0 if the command is the next one of its session, and otherwise the error. */
int naive__check_turn(struct naive_model *model, const struct command *command);
void naive__keep_result(struct naive_model *model, const struct command *command,
                        const struct command_result *result);
int naive__incarnation(struct naive_model *model, const struct command *command);
void naive__lose(struct naive_model *model, const struct command *command);
struct command_result naive__force(struct naive_model *model, const struct command *command);
int naive__expire_claim(struct naive_model *model, const struct command *command);
int naive__expire_session(struct naive_model *model, const struct command *command);
int naive__heartbeat_age(struct naive_model *model, const struct command *command);
int naive__suspect(struct naive_model *model, const struct command *command);
int naive__settings(struct naive_model *model, const struct command *command);
int naive__set_ttl(struct naive_model *model, const struct command *command);
int naive__token_floor(struct naive_model *model, const struct command *command);

/* Grants the waiters for a file's resource, as far as its limit allows. */
void naive__let_in(struct naive_model *model, uint64_t lock, const char *name, int64_t stamp_ms);

#endif
