/*
 * Finds the few handles that need attention without visiting all others (rule C28).
 *
 * Each handle has a *summary* of its deadline, TTL and state, which fs/node/inflight/grace.c writes
 * when it reviews the handle. The summaries form a binary tree, in which slot n has the children 2n
 * and 2n + 1. Each slot also has the combined summary of its subtree, so a search can skip the
 * subtrees in which nothing matches. Every search returns the handles that have changed since their
 * review, because their summaries may be wrong.
 *
 * The summaries are not in the checkpoint. After a live restart, all handles count as changed.
 */
#include "local.h"

enum { ROOT = 1 };

static struct summary_slot *slot_at(const struct requests *requests, uint32_t slot)
{
    return slab_at(&requests->summaries, slot);
}

static struct handle_summary subtree_at(const struct requests *requests, uint32_t slot)
{
    return slot <= requests->summaries.used ? slot_at(requests, slot)->subtree
                                            : (struct handle_summary){0};
}

struct handle_summary local__summary_of_all(const struct requests *requests)
{
    return subtree_at(requests, ROOT);
}

/* Returns the smaller of two times, where 0 means "none". */
static uint64_t least(uint64_t a, uint64_t b)
{
    return a && (!b || a < b) ? a : b;
}

static struct handle_summary combine(struct handle_summary a, struct handle_summary b)
{
    return (struct handle_summary){.due_ms = least(a.due_ms, b.due_ms),
                                   .ttl_ms = (uint32_t)least(a.ttl_ms, b.ttl_ms),
                                   .covered_ttl_ms =
                                       (uint32_t)least(a.covered_ttl_ms, b.covered_ttl_ms),
                                   .flags = a.flags | b.flags};
}

void local__set_summary(struct requests *requests, uint32_t slot, struct handle_summary summary)
{
    slot_at(requests, slot)->own = summary;
    for (; slot; slot /= 2) {
        struct summary_slot *at = slot_at(requests, slot);
        at->subtree = combine(
            at->own, combine(subtree_at(requests, 2 * slot), subtree_at(requests, 2 * slot + 1)));
    }
}

void local__review_handle(struct requests *requests, const struct handle *handle)
{
    uint32_t slot = local__handle_slot(requests, handle);
    while (requests->summaries.used < slot)
        slab_take(&requests->summaries);
    slot_at(requests, slot)->own.flags |= SUMMARY_CHANGED;
    for (; slot && !(slot_at(requests, slot)->subtree.flags & SUMMARY_CHANGED); slot /= 2)
        slot_at(requests, slot)->subtree.flags |= SUMMARY_CHANGED;
    session_review_claims(requests->session);
}

/* Returns the slot that follows a subtree in preorder, or 0 if none does. */
static uint32_t after_subtree(uint32_t slot)
{
    while (slot % 2)
        slot /= 2;
    return slot ? slot + 1 : 0;
}

static bool may_match(const struct requests *requests, const struct handle_summary *summary,
                      summary_filter *matches)
{
    return summary->flags & SUMMARY_CHANGED || matches(requests, summary);
}

uint32_t local__next_handle_where(const struct requests *requests, summary_filter *matches,
                                  uint32_t after)
{
    uint32_t slot = after ? 2 * after : ROOT;
    while (slot) {
        if (slot > requests->summaries.used ||
            !may_match(requests, &slot_at(requests, slot)->subtree, matches))
            slot = after_subtree(slot);
        else if (!may_match(requests, &slot_at(requests, slot)->own, matches))
            slot *= 2;
        else
            break;
    }
    return slot;
}
