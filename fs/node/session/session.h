/*
 * This node's session with the cluster, which consists of a lease and a sequence of numbered
 * commands. This module also does the leader's work for the sessions of all nodes, including its
 * own. These are Raft's client sessions (thesis 6.3), with each node as one client. The module
 * knows nothing about calling processes or open files.
 *
 * A session is identified by a number called its incarnation. The node keeps its claims (the locks
 * that it holds) by sending lease renewals, which the leader confirms. When the daemon is stopped,
 * it drains: it releases its claims and hands over its duties before it exits.
 *
 * fs/node/requests/ proposes commands with session_propose(), and reports a grant to a caller only
 * while session_lease_covers() is true. fs/node/node.c passes in the outcome of each applied
 * command with session_take_result() and session_take_effect(). It also polls for changes, for
 * example with session_take_renewed() and session_take_leader_change().
 */
#ifndef FS_NODE_SESSION_SESSION_H
#define FS_NODE_SESSION_SESSION_H

#include "fs/base/quota.h"
#include "fs/node/replicated_log/replica.h"
#include "fs/wire/session_codec.h"

/* The sequence numbers of commands, renewals and linearizable reads start just below 2^32. Every
 * test therefore crosses that boundary, which otherwise only a daemon that runs for years would
 * reach. */
#define NODE_NUMBERS_BEGIN (UINT32_MAX - UINT64_C(64))

struct session;

/* Allocates the session from the arena. Returns NULL during the sizing pass, in which the arena
 * only adds up the memory needed. */
struct session *session_layout(struct arena *arena, const struct node_limits *limits);
void session_init(struct session *session, struct step *step, struct lock_table *table,
                  struct replica *replica);

/* Starting and ending a session (rule C5) */

/* Proposes an INCARNATION command to start a session, if this node has none and knows a leader. */
void session_begin(struct session *session);
/* Handles the result of this node's INCARNATION: begins the session, retries, or fails the node. */
void session_incarnation_applied(struct session *session, const struct command_result *result);
/* Whether `command`, which was just applied and did not come from this node's session, has ended
 * that session. */
bool session_has_ended(const struct session *session, const struct command *command);
/* session_end() ends the session. Once fs/node/requests/ has marked its claims as lost,
 * session_next() chooses a new incarnation and restarts the numbering of commands. */
void session_end(struct session *session);
void session_next(struct session *session);

bool session_has_begun(const struct session *session);
uint64_t session_incarnation(const struct session *session);
/* The previous incarnation of this daemon, or 0 if there was none. */
uint64_t session_previous_incarnation(const struct session *session);
/* Whether the daemon has used this incarnation since it started. */
bool session_was_incarnation(const struct session *session, uint64_t incarnation);
/* Returns the cluster's settings or, until they are in the log, the settings that this node was
 * started with. */
struct settings_view session_settings(const struct session *session);
uint32_t session_ttl_ms(const struct session *session);

/* The lease (rules C1 and C2) */

/* These return whether a claim with this TTL is certainly still held, and for how much longer. */
bool session_lease_covers(const struct session *session, uint32_t ttl_ms);
uint64_t session_lease_left_ms(const struct session *session, uint32_t ttl_ms);
/* Whether the session had a lease that is now too old to cover a claim with this TTL. */
bool session_lease_ran_out(const struct session *session, uint32_t ttl_ms);
/* How long a claim with this TTL counts as held after a renewal was sent. This allows for the drift
 * of clocks. */
uint64_t session_lease_ms(const struct session *session, uint32_t ttl_ms);
/* Whether it is time to check the claims, because the lease of one may have run out. */
bool session_lease_is_due(const struct session *session);
/* Whether the lease is valid for the cluster's TTL, so that the session cannot have expired. */
bool session_is_covered(const struct session *session);
/* Returns whether the lease was renewed since the last call. */
bool session_take_renewed(struct session *session);

/* Reports that the clock may have missed `paused_ms`, for example while a virtual machine was
 * paused. This node's lease is shortened by that time. A leader's timers are not advanced, because
 * they would end other nodes' claims too early if the time has not really passed. */
void session_note_pause(struct session *session, uint64_t paused_ms);
/* Whether the machine was paused and no renewal has been confirmed since. Reads must then not rely
 * on the leader lease or on a read lease. */
bool session_was_paused(const struct session *session);

/* Both send a renewal. session_renew_soon() does nothing while a recent one is unconfirmed. */
void session_renew(struct session *session);
void session_renew_soon(struct session *session);
bool session_renewal_is_due(const struct session *session);
/* The leader has confirmed a renewal, which extends the lease once this node has applied the log up
 * to `index`. Call session_apply_confirmations() whenever entries were applied. */
void session_note_confirmation(struct session *session, uint64_t incarnation, uint64_t number,
                               uint64_t index);
void session_apply_confirmations(struct session *session);

/* fs/node/requests/ reports the TTL of each held claim with session_note_held(), and of each
 * awaited one with session_note_ttl(). The shortest TTL decides how often the lease is renewed and
 * when it is checked. */
void session_note_held(struct session *session, uint32_t ttl_ms);
void session_note_ttl(struct session *session, uint32_t ttl_ms);
/* session_review_claims_at() schedules a check of the claims: session_lease_is_due() becomes true
 * at `at_ms`. It is for claims with a deadline of their own, such as the end of a grace period. If
 * such a check is scheduled, session_review_claims() makes it due in the next step. */
void session_review_claims_at(struct session *session, uint64_t at_ms);
void session_review_claims(struct session *session);
/* These discard the TTLs recorded by session_note_held() and, for session_forget_ttls(), also by
 * session_note_ttl(), so that the shortest TTL can be recomputed. The caller must then report all
 * held claims again and, after session_forget_ttls(), the waiters too. */
void session_forget_held(struct session *session);
void session_forget_ttls(struct session *session);
/* Records that a caller has received the grant with this token. */
void session_note_reported(struct session *session, uint64_t token);

/* Commands (rule C6) */

/* Assigns a sequence number and sender to a command, and sends it to the leader. A command with
 * `is_release` set may use the space that is reserved for releases (rule C10). A command that is
 * not `urgent` has nobody waiting for it, and may be deferred until the next one. If it is a
 * file command and no release, it is collected instead (see below).
 *
 * Until it is applied, the command is charged to the user `account`, which is 0 for root and for
 * the node itself. Returns 0 or:
 * - -ENOLCK if there is no memory for more commands,
 * - -ENOSPC if the leader's disk is full,
 * - -ETIMEDOUT if the node has failed,
 * - -EDQUOT if that user's quota of commands is used up,
 * - -EOPNOTSUPP if the cluster's format version lacks this command type. */
int session_propose(struct session *session, uint32_t account, struct command *command,
                    bool is_release, bool urgent);
/* Whether the queue of unapplied commands has room for one more release, beyond the room that is
 * reserved for this node's claims. */
bool session_has_spare_room(const struct session *session);
/* session_send_all() sends the deferred commands now. session_resend_from() resends all commands
 * from `seq` on. */
void session_send_all(struct session *session);
void session_resend_from(struct session *session, uint64_t seq);
/* A busy node sends commands in batches. At the end of each iteration of the event loop,
 * session_end_turn() sends the next batch if the previous one is applied. */
bool session_wants_turn_end(const struct session *session);
void session_end_turn(struct session *session);
/* Whether it pays to collect commands on this node. */
bool session_may_collect(const struct session *session);
/* Collected commands wait, for at most LIMIT_COLLECT_MS, until a turn ends at which no more of them
 * are expected. While there are any, each step must call session_expect_more(). */
bool session_is_collecting(const struct session *session);
void session_expect_more(struct session *session, bool expects_more);
/* The sequence numbers of the last proposed command and of the last applied one. */
uint64_t session_seq(const struct session *session);
uint64_t session_applied_seq(const struct session *session);
/* Decodes a proposed command that is not applied yet. The result is valid until the next call. */
void session_get_command(struct session *session, uint64_t seq, struct command *ret_command);
void session_command_applied(struct session *session, const struct command *command);
/* Reports how much work it took to apply one of this node's commands. After an expensive command,
 * the session keeps fewer commands in flight. */
void session_note_work(struct session *session, uint64_t work);
/* These return whether a command belongs to this session, and whether it is also next in
 * sequence. */
bool session_is_own(const struct session *session, const struct command *command);
bool session_is_next(const struct session *session, const struct command *command);
/* Sends a message to the leader. Returns false if none is known. */
bool session_send_to_leader(struct session *session, const struct session_message *message);

/* Returns the per-user quotas of memory for commands. Each claim, each request for a claim, and
 * each request that waits for a linearizable read is charged to them. */

const struct quota *session_commands(const struct session *session);
/* Returns how many quota units a command or a saved request of `len` bytes costs. */
uint32_t session_command_cost(const struct session *session, size_t len);
void session_take_room(struct session *session, uint32_t account, size_t len);
void session_give_room(struct session *session, uint32_t account, size_t len);
void session_clear_room(struct session *session);
/* These add `change` to a user's count of claims that were reported to callers, or of requests for
 * claims. Each one reserves quota for its release. */
void session_count_claims(struct session *session, uint32_t account, int change);
void session_count_requests(struct session *session, uint32_t account, int change);
/* The number of this session's claims in the lock table, and how many of them are hidden, meaning
 * that no caller currently holds them. */
uint32_t session_claims_held(const struct session *session);
uint32_t session_claims_hidden(const struct session *session);
/* How many claims callers hold. A released one does not count, even before its commit. */
uint32_t session_claims_reported(const struct session *session);
/* The number of requests for claims, summed over all users, as reported through
 * session_count_requests(). */
uint32_t session_requests_counted(const struct session *session);
/* A consistency check: whether the quota in use equals what commands and claims account for, plus
 * `others` units for saved requests. */
bool session_room_is_sound(const struct session *session, uint64_t others);
/* Bytes of the log that are reserved for releases (rule C10). */
uint64_t session_log_reserve(const struct session *session);
/* Whether the leader's disk is full, so that new work is refused. Followers learn this from each
 * renewal confirmation, through session_note_room(). */
bool session_is_full(const struct session *session);
/* Whether the disk of this node has no room for new work, whatever its role is. */
bool session_disk_is_full(const struct session *session);
void session_note_room(struct session *session, const struct session_message *renewed);

/* Leadership, members and reads */

/* Whether this node leads, and has applied the first entry of its term. */
bool session_leads(const struct session *session);
/* Returns whether this node became the leader, or ceased to be, since the last call. If so, it
 * resets the leader's state. */
bool session_take_role_change(struct session *session);
/* Returns whether a new leader or term has become known since the last call, and records it. */
bool session_take_leader_change(struct session *session);
/* Renews the lease and resends all unapplied commands, or begins a session if there is none. Call
 * this when the leader or the connection to it is new, because messages may have been lost. */
void session_leader_found(struct session *session);
/* Call session_note_stall() when a request times out. Other requests then fail at once, until
 * session_note_response() reports that the cluster responds again. */
void session_note_stall(struct session *session);
void session_note_response(struct session *session);
bool session_is_stalled(const struct session *session);
/* The health of this node's disk, or the health that another member has reported last. */
enum disk_health session_disk_health(const struct session *session, uint64_t id);
/* Whether the leader has found that a member stores nothing of what it is sent (rule C23). */
bool session_is_stuck(const struct session *session, uint64_t id);
/* Whether a member can contribute to a quorum: it is up, its disk works, and it stores what it is
 * sent. */
bool session_member_works(const struct session *session, uint64_t id);
/* The list of stuck members travels in pings. session_stuck_members() returns the list to send, and
 * session_note_stuck() takes one that was received. */
struct stuck_members session_stuck_members(const struct session *session);
void session_note_stuck(struct session *session, uint64_t from, const struct stuck_members *stuck,
                        uint64_t now_ms);
/* Returns true if the leader lease or a read lease lets this node answer a read without sending a
 * message. The node must first apply the log up to `ret_index`. */
bool session_knows_read_index(const struct session *session, uint64_t *ret_index);
/* The parts of the state on which a read depends, as keys (fs/state/write_set.h). A keyed read
 * lease serves the read only if it covers all of them. */
struct read_keys {
    bool has_claims; /* the read depends on the claims of a lock */
    uint32_t count;
    uint32_t items[LIMIT_READ_KEYS];
};
bool session_has_keyed_read_lease(const struct session *session);
/* Like session_knows_read_index(), but uses a keyed read lease, which must cover all of `keys`. The
 * index must not be used while session_may_be_changing() is true, which means that one of this
 * node's commands in flight may change these keys. */
bool session_has_keys(const struct session *session, const struct read_keys *keys,
                      uint64_t *ret_index);
bool session_may_be_changing(const struct session *session, const struct read_keys *keys);
/* On a leader that has granted keyed read leases, reports to Raft which keys the next entry may
 * change. Returns whether that allowed the entry to commit. Call this after applying the committed
 * entries. */
bool session_report_write_set(struct session *session);
/* Starts a linearizable read in Raft. With `by_round`, only a heartbeat that is sent after this
 * call can confirm it. Returns the id of the read, or 0 if this node does not lead. */
uint64_t session_read(struct session *session, bool by_round);
/* Handles a message from the session of any node. Returns false if this node does not lead, or
 * cannot accept the message now. */
bool session_receive(struct session *session, const struct session_message *message);
/* session_has_answers() returns whether the leader may have replies to renewals or reads ready, and
 * session_answer_sessions() sends them. */
bool session_has_answers(const struct session *session);
void session_answer_sessions(struct session *session);
/* Offers leadership to another voter, unless it has just been offered. */
void session_offer_leadership(struct session *session);
/* These start or retry a leadership transfer, either at the end of a drain, or because this node's
 * disk is nearly full and another voter has room. They return true while the transfer is worth
 * waiting for. */
bool session_start_transfer_for_drain(struct session *session);
bool session_start_transfer_if_full(struct session *session);
/* session_stop() announces to the cluster that this node is stopping. session_awaits_demotion()
 * then returns true while it is worth waiting for a spare to take over this node's vote (rule
 * C23). */
void session_stop(struct session *session);
bool session_awaits_demotion(const struct session *session);
/* Proposes a command from the membership protocol (NODE_EVENT_MEMBER_COMMAND). The command is
 * dropped if this node has no valid lease. */
void session_change_members(struct session *session, const struct command *command);
/* Whether a node votes in the latest configuration. */
bool session_is_voter(const struct session *session, uint64_t id);
/* Whether a node is a voter or a spare. */
bool session_may_vote(const struct session *session, uint64_t id);
/* Whether a quorum of the voters in the latest configuration is up. */
bool session_reaches_quorum(const struct session *session);
/* Whether a node is trusted, which means that it is neither a learner nor removed (rule C24). */
bool session_trusts(const struct session *session, uint64_t id);
/* Whether the sender of a message may send one of that type. If not, the message must be
 * dropped. */
bool session_admits(const struct session *session, const struct session_message *message);
bool session_admits_raft(const struct session *session, const struct raft_message *message);
/* Whether a node was a member, and its removal is applied. */
bool session_member_has_left(const struct session *session, uint64_t id);
/* session_clock_permille() returns how much faster a node's clock runs than this node's, in
 * thousandths; negative means slower. session_clock_is_wrong() returns whether the difference
 * exceeds half of --max-drift. Only the leader measures this, and it needs two minutes. */
int32_t session_clock_permille(const struct session *session, uint64_t node);
bool session_clock_is_wrong(const struct session *session, uint64_t node);
/* If this node's lock table differs from the majority's, begins to replace it, even on a leader. */
void session_discard_wrong_state(struct session *session);
/* Reports the digest that was computed of this node's lock table at the COMPARE entry `index`, for
 * comparison with the other nodes. Ignored if a later comparison has begun. */
void session_take_digest(struct session *session, uint64_t index, uint64_t value);
/* Whether this node's lock table is known to differ from the majority's, and is not replaced
 * yet. */
bool session_state_is_wrong(const struct session *session);
/* The number of mismatches between the members' lock tables that this node has seen. */
uint64_t session_differences(const struct session *session);
/* Counts leader changes: returns the number of Raft terms in which this node has known a leader. */
uint64_t session_leader_changes(const struct session *session);
/* Whether this leader needs a snapshot, so that a node can join. */
bool session_wants_snapshot(const struct session *session);
/* Whether a graceful shutdown should keep waiting for its releases to be logged. Returns false if
 * no leader is known and none can be expected soon; the claims then end with the lease. Arms a
 * timer while no leader is known. */
bool session_wait_for_log(struct session *session);

/* Results and effects of applied commands */

/* Updates the session and the leader's state from the result of an applied command. `own` is NULL
 * unless the command is the next in sequence of this session. In that case `own` is the command
 * itself or, for a REFUSED, the command that was refused. */
void session_take_result(struct session *session, const struct command *command,
                         const struct command *own, const struct command_result *result);
void session_take_effect(struct session *session, const struct effect *effect);
/* session_advance_leader() makes a newly elected leader start serving once the first entry of its
 * term is applied, and returns true at that moment. session_advanced() sends the queued commands
 * that may now be sent. Call both after applying entries. */
bool session_advance_leader(struct session *session);
void session_advanced(struct session *session);
/* session_tick() sends or resends this node's commands when they are due. session_leader_tick()
 * does a leader's periodic work, such as expiries and membership changes. Both arm the timer. Call
 * them at the end of each step. */
void session_tick(struct session *session);
void session_leader_tick(struct session *session);

/* At the end of a drain, an ephemeral member asks to leave the cluster. Returns true while the
 * answer is worth waiting for. */
bool session_ask_to_leave(struct session *session);
/* Whether this node really proposed the command that is being applied as the next one of its
 * session. If not, the node's memory was rolled back, or the node has a clone. */
bool session_has_proposed(struct session *session, const struct command *command);

/* Live restart: a new worker process continues the session from a checkpoint (rule C18) */

void session_checkpoint(struct session *session, struct checkpoint *checkpoint);
/* Resumes the session that was just loaded from the checkpoint. Set `renewed` if no leader can have
 * been counting the TTL during the restart; the lease then counts from now. */
void session_take_over(struct session *session, bool renewed);
/* Whether this node has renewed its lease so recently, in this or an earlier session, that no
 * leader can yet have counted `period_ms` without hearing from it. */
bool session_was_heard_within(const struct session *session, uint32_t period_ms);
/* The earliest time from which a leader may count this node as down: when the last confirmed
 * renewal was sent, less any pause of the clock. Returns 0 if no renewal was confirmed yet. */
int64_t session_heard_ms(const struct session *session);
/* When the last confirmed renewal was sent, less any pause of the clock. */
uint64_t session_lease_from_ms(const struct session *session);
/* When the shortest lease of a held claim runs out unless it is renewed; 0 if no claim is held or
 * there is no lease yet. */
uint64_t session_held_until_ms(const struct session *session);
/* The deadline for a live restart: like session_held_until_ms(), but never before the session's own
 * lease ends. */
uint64_t session_live_restart_due_ms(const struct session *session);
/* The length of the session's lease, or of a held claim's lease if that is shorter. */
uint64_t session_shortest_lease_ms(const struct session *session);
/* When the shortest lease of a held claim, or else that of a lockfile, runs low unless it is
 * renewed (LEASE_LOW). That is before fencing pauses its holder. Returns 0 if there is no lease
 * yet. */
uint64_t session_lease_low_ms(const struct session *session);

/* The cluster time, which is the median of the voters' wall clocks (rule C29) */

enum wall_clock_verdict {
    WALL_CLOCK_UNKNOWN, /* too few voters have sent their times */
    WALL_CLOCK_RIGHT,   /* this machine's clock agrees with the cluster's */
    WALL_CLOCK_WRONG,
    WALL_CLOCK_DISPUTED, /* half of the voters disagree with the other half */
};

/* Compares the members' wall clocks, and returns the cluster time in milliseconds since 1970.
 * Call this at the start of each step. */
int64_t session_update_cluster_time(struct session *session);
enum wall_clock_verdict session_wall_clock_verdict(const struct session *session);
/* If a member's clock is wrong, returns how many seconds it is ahead of the cluster time;
 * otherwise 0. If the voters' clocks are split into two equal groups, the group that is closer to
 * this node's clock sets the cluster time. */
int64_t session_wall_clock_error_s(const struct session *session, uint64_t id);
/* Whether this node may start a run of a job. A periodic job requires that the node's clock agrees
 * with the cluster's, and that the run is not due too far in the future. */
bool session_wall_clock_allows(const struct session *session, const struct run_begin *begin);

#endif
