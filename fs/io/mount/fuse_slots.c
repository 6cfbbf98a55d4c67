/*
 * Allocates the slots that hold FUSE requests in flight, checks their state transitions, and queues
 * the slots that need another event delivered to the node.
 */
#include <string.h>

#include "fuse_internal.h"

#define TO(state) (1u << FUSE_SLOT_##state)

static const unsigned transitions[] = {
    [FUSE_SLOT_FREE] = TO(ASKED),   [FUSE_SLOT_ASKED] = TO(KEPT) | TO(BLOCKER) | TO(ANSWERED),
    [FUSE_SLOT_KEPT] = TO(ASKED),   [FUSE_SLOT_ANSWERED] = TO(FREE) | TO(REFUSED),
    [FUSE_SLOT_REFUSED] = TO(FREE), [FUSE_SLOT_BLOCKER] = TO(ANSWERED),
};

void fuse_io__set_state(struct fuse_slot *slot, enum fuse_slot_state state)
{
    assert(transitions[slot->state] & 1u << state);
    slot->state = (uint8_t)state;
}

struct fuse_slot *fuse_io__take_slot(struct fuse_io *io, uint32_t account)
{
    uint32_t index;

    if (io->slots_used < io->slots_touched)
        index = io->free_slots[io->slots_touched - io->slots_used - 1];
    else if (io->slots_touched < io->slots_max)
        index = io->slots_touched++;
    else
        return NULL;
    checkpoint_mark(io->slots_checkpointed, index);
    io->slots_used++;
    quota_take(&io->requests, account, 1);
    io->slots[index].account = account;
    assert(io->slots[index].state == FUSE_SLOT_FREE && !io->slots[index].due);
    return &io->slots[index];
}

void fuse_io__free_slot(struct fuse_io *io, struct fuse_slot *slot)
{
    fuse_io__set_state(slot, FUSE_SLOT_FREE);
    io->free_slots[io->slots_touched - io->slots_used] = (uint32_t)(slot - io->slots);
    io->slots_used--;
    quota_give(&io->requests, slot->account, 1);
    assert(io->requests.used == io->slots_used);
}

uint32_t fuse_io_slots_end(const struct fuse_io *io)
{
    return io ? io->slots_touched : 0;
}

bool fuse_io_clear_slot(struct fuse_io *io, uint32_t index)
{
    struct fuse_slot *slot = &io->slots[index];

    if (slot->state != FUSE_SLOT_FREE || !slot->unique)
        return false;
    assert(!slot->due);
    checkpoint_mark(io->slots_checkpointed, index);
    memset(slot, 0, sizeof *slot);
    return true;
}

void fuse_io__queue_slot(struct fuse_io *io, struct fuse_slot *slot)
{
    uint32_t index = (uint32_t)(slot - io->slots);

    if (slot->due)
        return;
    slot->due = true;
    slot->next_due = FUSE_NO_SLOT;
    if (io->due_head == FUSE_NO_SLOT)
        io->due_head = index;
    else
        io->slots[io->due_tail].next_due = index;
    io->due_tail = index;
}

void fuse_io__on_interrupt(fuse_req_t request, void *data)
{
    struct fuse_io *io = fuse_req_userdata(request);
    struct fuse_slot *slot = data;

    checkpoint_mark(io->slots_checkpointed, (uint32_t)(slot - io->slots));
    slot->interrupted = true;
    fuse_io__queue_slot(io, slot);
}

void fuse_io__answered(struct fuse_io *io, struct fuse_slot *slot, bool arrived)
{
    if (arrived || !slot->gives) {
        fuse_io__free_slot(io, slot);
        return;
    }
    fuse_io__set_state(slot, FUSE_SLOT_REFUSED);
    fuse_io__queue_slot(io, slot);
    if (!io->working)
        uv_idle_start(&io->giving_back, io->on_giving_back);
}
