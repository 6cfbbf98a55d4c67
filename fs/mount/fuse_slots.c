/*
 * Allocates the slots that hold FUSE requests in flight, checks their state transitions, and queues
 * the slots that need another event delivered to the node.
 */
#include "fuse_internal.h"

#define TO(state) (1u << FUSE_SLOT_##state)

static const unsigned transitions[] = {
    [FUSE_SLOT_FREE] = TO(ASKED),   [FUSE_SLOT_ASKED] = TO(KEPT) | TO(GATED) | TO(ANSWERED),
    [FUSE_SLOT_KEPT] = TO(ASKED),   [FUSE_SLOT_ANSWERED] = TO(FREE) | TO(REFUSED),
    [FUSE_SLOT_REFUSED] = TO(FREE), [FUSE_SLOT_GATED] = TO(ANSWERED),
};

void fuse_edge__set_state(struct fuse_slot *slot, enum fuse_slot_state state)
{
    assert(transitions[slot->state] & 1u << state);
    slot->state = (uint8_t)state;
}

struct fuse_slot *fuse_edge__take_slot(struct fuse_edge *edge, uint32_t account)
{
    uint32_t index;

    if (edge->slots_free != FUSE_NO_SLOT) {
        index = edge->slots_free;
        edge->slots_free = edge->slots[index].next;
    } else if (edge->slots_touched < edge->slots_max) {
        index = edge->slots_touched++;
    } else {
        return NULL;
    }
    mirror_mark(edge->slots_mirrored, index);
    edge->slots_used++;
    quota_take(&edge->requests, account, 1);
    edge->slots[index].account = account;
    assert(edge->slots[index].state == FUSE_SLOT_FREE && !edge->slots[index].due);
    return &edge->slots[index];
}

void fuse_edge__free_slot(struct fuse_edge *edge, struct fuse_slot *slot)
{
    fuse_edge__set_state(slot, FUSE_SLOT_FREE);
    slot->next = edge->slots_free;
    edge->slots_free = (uint32_t)(slot - edge->slots);
    edge->slots_used--;
    quota_give(&edge->requests, slot->account, 1);
    assert(edge->requests.used == edge->slots_used);
}

void fuse_edge__queue_slot(struct fuse_edge *edge, struct fuse_slot *slot)
{
    uint32_t index = (uint32_t)(slot - edge->slots);

    if (slot->due)
        return;
    slot->due = true;
    slot->next_due = FUSE_NO_SLOT;
    if (edge->due_head == FUSE_NO_SLOT)
        edge->due_head = index;
    else
        edge->slots[edge->due_tail].next_due = index;
    edge->due_tail = index;
}

void fuse_edge__on_interrupt(fuse_req_t request, void *data)
{
    struct fuse_edge *edge = fuse_req_userdata(request);
    struct fuse_slot *slot = data;

    mirror_mark(edge->slots_mirrored, (uint32_t)(slot - edge->slots));
    slot->interrupted = true;
    fuse_edge__queue_slot(edge, slot);
}

void fuse_edge__answered(struct fuse_edge *edge, struct fuse_slot *slot, bool arrived)
{
    if (arrived || !slot->gives) {
        fuse_edge__free_slot(edge, slot);
        return;
    }
    fuse_edge__set_state(slot, FUSE_SLOT_REFUSED);
    fuse_edge__queue_slot(edge, slot);
    if (!edge->working)
        uv_idle_start(&edge->giving_back, edge->on_giving_back);
}
