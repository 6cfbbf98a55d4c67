/*
 * Changes the cluster key. The change has two phases, so that the members can still connect to each
 * other after a crash at any point. The key is never written to the log.
 *
 * First, a voter offers the new key in its pings. Each member stores it next to the current one,
 * accepts both, and confirms this in its own pings.
 *
 * Second, the voter switches to the new key, once a quorum of the voters has confirmed it and every
 * other member has either confirmed it or stopped responding. It writes the switch to disk first,
 * or a restart would undo it. The other members switch, and forget the old key, when they accept a
 * connection with the new key or a ping says that it is in use.
 *
 * Several voters may run a change at once. A member keeps each key that it has confirmed until it
 * uses a later one or knows that the change was abandoned. If it has no room, it confirms no more
 * keys.
 *
 * A learner is offered only its own derived key, and can neither start nor prevent a change. A
 * spare may start one only if there are no learners, because they do not connect to spares.
 */
#include <sys/param.h>

#include "fs/base/text.h"
#include "membership_internal.h"

/* How long to wait for confirmations. This is long enough for a member that has just died to count
 * as down. */
enum { CONFIRM_MS = 2 * LIMIT_SILENT_MS };

/* Returns the highest key number that any member has. Other members are included because they may
 * have been offered a key that never reached this node. A learner's key number is ignored if it is
 * further ahead than a few missed offers can explain. Otherwise a learner could use up all key
 * numbers by reporting a huge value. */
static uint64_t newest_key(const struct membership *membership)
{
    const uint64_t own = peer_keys_newest(&membership->cluster.keys);
    uint64_t newest = own;
    for (const struct member *member = membership->members; member < members_end(membership);
         member++)
        if (!member->stored->learner ||
            member->newest_key <= own + PEER_KEYS_MAX * PEER_KEY_STEP_MAX)
            newest = MAX(newest, member->newest_key);
    return newest;
}

/* Returns the reason why this node cannot change the key now, or NULL if it is able to offer a new
 * key to all members that are up. */
static const char *why_not_now(const struct membership *membership)
{
    if (membership->rekey.stage != REKEY_IDLE || membership->next_offer.number)
        return "a key change is already in progress";
    /* Check this first, because a node that is cut off from the cluster may not know who the voters
     * are. */
    const char *problem = node_log_problem(membership->node);
    if (problem || is_voter(membership, membership->cluster.id))
        return problem;
    for (const struct member *member = membership->members; member < members_end(membership);
         member++)
        if (member->stored->learner)
            return "this node is a spare, and learners connect only to voters; change the key on a "
                   "voter";
    return NULL;
}

void membership__begin_rekey(struct membership *membership, uint64_t handle)
{
    struct peer_key random;
    membership__follow_all(membership);
    const char *problem = why_not_now(membership);
    if (!problem && !membership__has_room_for_key(membership))
        problem = KEYS_ARE_OPEN;
    if (!problem && membership->io->random(membership->context, &random, sizeof random) != 0)
        problem = "there are no random numbers for a new key";
    if (problem) {
        answer_task(membership, handle, true, problem);
        return;
    }
    membership->rekey = (struct rekey){.stage = REKEY_STORES_KEY,
                                       .key = peer_key_after(newest_key(membership), random),
                                       .handle = handle};
    membership__take_offer(membership, &membership->rekey.key);
}

static void end_rekey(struct membership *membership, bool failed, const char *text)
{
    const uint64_t handle = membership->rekey.handle;
    membership->rekey = (struct rekey){.stage = REKEY_IDLE};
    if (!is_stopping(membership))
        answer_task(membership, handle, failed, text);
}

void membership__own_key_stored(struct membership *membership, int error)
{
    static const struct command withdraw_join_tokens = {.type = COMMAND_INVITE};
    if (error) {
        end_rekey(membership, true, "a new key cannot be written to the data directory");
        return;
    }
    /* The new key invalidates all join tokens, so revoke them to free their slots. Doing this at
     * the end of the change could also revoke a token that another voter has already created with
     * the new key. */
    step_node(membership, (struct node_event){.type = NODE_EVENT_MEMBER_COMMAND,
                                              .member_command = &withdraw_join_tokens});
    membership->rekey.stage = REKEY_OFFERS_KEY;
    membership->rekey.checked_ms = read_clock_ms(membership);
    membership->rekey.end_ms = membership->rekey.checked_ms + CONFIRM_MS;
}

static bool has_confirmed(const struct membership *membership, const struct member *member)
{
    return member->id == membership->cluster.id ||
           member->newest_key == membership->rekey.key.number;
}

/* Whether the member has been silent for so long that the key change may proceed without it, which
 * locks the member out permanently. Only silence between the offer and the deadline counts, because
 * all members would seem down after this daemon was paused. A learner that answers without
 * confirming can delay the change by one more ping interval at most. */
static bool is_away(const struct membership *membership, const struct member *member,
                    uint64_t now_ms)
{
    const uint64_t offered_ms = membership->rekey.end_ms - CONFIRM_MS;
    uint64_t heard_ms = MAX(member->peer->heard_ms, offered_ms);
    if (member->stored->learner)
        heard_ms = MIN(heard_ms, offered_ms + LIMIT_PING_MS);
    return now_ms >= heard_ms + LIMIT_SILENT_MS && now_ms < membership->rekey.end_ms;
}

static bool is_confirmed(const struct membership *membership, uint64_t now_ms)
{
    size_t confirmed = 0;
    for (const struct member *member = membership->members; member < members_end(membership);
         member++) {
        if (has_confirmed(membership, member))
            confirmed += is_voter(membership, member->id);
        else if (!is_away(membership, member, now_ms))
            return false;
    }
    return confirmed > membership__count_voters(membership) / 2;
}

/* Ends the key change and answers the operator. The answer lists the members that have not
 * confirmed the new key, as many as fit. */
static void finish(struct membership *membership, bool failed)
{
    char buffer[LIMIT_CONTROL_LINE_BYTES - sizeof "error \n"];
    size_t unnamed = 0;
    struct text answer = {.data = buffer, .size = sizeof buffer - 1};
    if (failed)
        text_string(&answer,
                    "the key was not changed, because these members have not confirmed a new one:");
    for (const struct member *member = membership->members; member < members_end(membership);
         member++) {
        if (has_confirmed(membership, member))
            continue;
        if (answer.size - answer.len < 2 * (size_t)LIMIT_MEMBER_NAME_BYTES) {
            unnamed++;
            continue;
        }
        text_string(&answer, answer.len ? " " : "");
        text_string(&answer, cluster_name(&membership->cluster, member->id).text);
    }
    if (unnamed) {
        text_string(&answer, " and ");
        text_number(&answer, unnamed);
        text_string(&answer, " more");
    }
    buffer[answer.len] = '\0';
    end_rekey(membership, failed, buffer);
}

void membership__switch_stored(struct membership *membership, int error)
{
    if (error) {
        /* The failed write may still have changed the file, so write it again. */
        membership__store_later(membership);
        end_rekey(membership, true,
                  "the key was not changed, because the data directory cannot be written");
        return;
    }
    /* Switch to the new key, unless a later key from another voter has already replaced it. */
    membership__adopt_key(membership, membership->rekey.key.number);
    finish(membership, false);
}

void membership__advance_rekey(struct membership *membership)
{
    if (membership->rekey.stage != REKEY_OFFERS_KEY || is_stopping(membership))
        return;
    const uint64_t now_ms = read_clock_ms(membership);
    /* The timer calls this once a second. After a longer gap this daemon was paused, and the
     * silence of the others proves nothing, so the deadline is now. */
    if (now_ms >= membership->rekey.checked_ms + 2 * (uint64_t)LIMIT_PING_MS)
        membership->rekey.end_ms = now_ms;
    membership->rekey.checked_ms = now_ms;
    if (!is_confirmed(membership, now_ms)) {
        if (now_ms >= membership->rekey.end_ms)
            finish(membership, true);
    } else if (!membership_is_storing(membership)) {
        /* Record on disk that the new key is now the current key. This is put off while another
         * write is in progress; this function is called again when that write completes. */
        membership->rekey.stage = REKEY_STORES_SWITCH;
        membership__store_later(membership);
    }
}
