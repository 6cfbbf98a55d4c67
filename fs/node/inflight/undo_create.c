/*
 * Undoes the creation of an ordinary file, directory or link whose caller got an error, typically a
 * timeout. The command may have been applied anyway, and would leave behind a lockfile that nobody
 * knows they hold (rule C19).
 */
#include "inflight.h"

static const size_t undo_links = offsetof(struct undo, links);

void inflight__forget_undo(struct requests *requests, uint32_t slot)
{
    list_remove(&requests->inflight->undos, undo_links, &requests->inflight->undos_in_order, slot);
    slab_give(&requests->inflight->undos, slot);
}

/* Proposes a FILE_UNDO. If there is no room for the command, the created name is left behind, just
 * as it would be if this machine died. */
static void propose_undo(struct requests *requests, uint32_t slot)
{
    const struct undo *undo = slab_at(&requests->inflight->undos, slot);
    struct command command = {
        .type = COMMAND_FILE_UNDO, .undo.incarnation = undo->incarnation, .undo.seq = undo->seq};
    if (inflight__propose(requests, &command, true))
        inflight__forget_undo(requests, slot);
}

/* Records that a command must be undone. Returns the record's slot, or 0 if there is no room. */
static uint32_t remember(struct requests *requests, uint64_t incarnation, uint64_t seq,
                         uint64_t linked)
{
    const uint32_t slot = slab_take(&requests->inflight->undos);
    if (!slot)
        return 0;
    *(struct undo *)slab_at(&requests->inflight->undos, slot) =
        (struct undo){.incarnation = incarnation, .seq = seq, .linked = linked};
    list_append(&requests->inflight->undos, undo_links, &requests->inflight->undos_in_order, slot);
    return slot;
}

uint32_t inflight__remember_undo(struct requests *requests, struct request *request)
{
    if (!request->can_be_undone)
        return 0;
    request->can_be_undone = false;
    return remember(requests, session_incarnation(requests->session), request->seq,
                    request->linked);
}

void inflight__undo_restarted(struct requests *requests, const struct restarted_call *call)
{
    if (call->op != NODE_OP_CREATE || call->state != RESTART_DONE ||
        !session_has_spare_room(requests->session))
        return;
    const uint32_t undo = remember(requests, call->made_by.incarnation, call->made_by.seq, 0);
    if (undo)
        propose_undo(requests, undo);
}

void inflight__end_restarts_of(struct requests *requests, const struct process *process)
{
    struct recent_table *calls = &requests->restarts.calls;
    EACH_IN_LIST (struct restarted_call, call, &calls->items, calls->in_order, recent.in_order) {
        if (call->state == RESTART_PROPOSED || !local__same_process(&call->process, process))
            continue;
        inflight__undo_restarted(requests, call);
        recent_forget(calls, call->recent.key);
    }
}

void inflight__undo(struct requests *requests, struct request *request)
{
    const uint32_t undo = inflight__remember_undo(requests, request);
    if (undo)
        propose_undo(requests, undo);
}

bool inflight__undoes_link_to(const struct requests *requests, uint64_t id)
{
    EACH_IN_LIST (struct undo, undo, &requests->inflight->undos, requests->inflight->undos_in_order,
                  links)
        if (undo->linked == id)
            return true;
    return false;
}

bool inflight__undoes(const struct requests *requests, const struct undo_command *made_by)
{
    EACH_IN_LIST (struct undo, undo, &requests->inflight->undos, requests->inflight->undos_in_order,
                  links)
        if (undo->incarnation == made_by->incarnation && undo->seq == made_by->seq)
            return true;
    return false;
}

void inflight__repeat_undos(struct requests *requests)
{
    uint32_t next;
    for (uint32_t slot = requests->inflight->undos_in_order.head; slot; slot = next) {
        next = ((const struct undo *)slab_at(&requests->inflight->undos, slot))->links.next;
        propose_undo(requests, slot);
    }
}
