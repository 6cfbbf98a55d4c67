/* Decides whether this node knows, without asking the leader, that it still holds a claim. */
#include "inflight.h"

/* Whether a caller on this node holds the claim, and no command in flight may have ended it, not
 * even an F_UNLCK through another handle. */
static bool is_surely_own(const struct requests *requests, const struct claim_view *claim)
{
    const struct handle *handle =
        claim->node == requests->step->config.id ? local__handle(requests, claim->handle) : NULL;
    return handle && !handle->commands && !local__may_be_releasing(requests, handle) &&
           local__has_claim(requests, claim) &&
           session_lease_covers(requests->session, claim->ttl_ms);
}

bool inflight__is_own_file(const struct requests *requests, uint64_t lock, struct span name)
{
    struct claim_view claim = {.token = 0};
    const struct claim_selection own = {.node = requests->step->config.id};
    while (lock_table_prev_selected(requests->table, lock, name, own, claim.token, &claim))
        if (is_surely_own(requests, &claim))
            return true;
    return false;
}
