/*
 * Serves `.lockfs/backup` (rule C14). The lock table changes between reads, and is too large to
 * render in one step. The I/O layer therefore takes a frozen copy of it when a reader starts, and
 * each READ waits for text from that copy.
 */
#include <assert.h>
#include <errno.h>

#include "control.h"

static void give_task(struct requests *requests, struct node_backup_task task)
{
    step_emit(requests->step,
              &(struct node_action){.type = NODE_ACTION_BACKUP_TASK, .backup_task = task});
}

int control__read_backup(struct requests *requests, const struct node_request *request,
                         struct reader *reader)
{
    struct request *waiting = local__request_at(requests, request->slot);
    const bool begins = !reader->started || !request->read.offset;
    assert(waiting->state == REQUEST_FREE);
    *reader = (struct reader){.started = true};
    *waiting = (struct request){.op = NODE_OP_READ, .round = ++requests->control->backup_tasks};
    inflight__set_state(requests, waiting, REQUEST_BACKING_UP);
    inflight__start_deadline(requests, waiting);
    give_task(requests,
              (struct node_backup_task){.type = begins ? BACKUP_TASK_BEGIN : BACKUP_TASK_READ,
                                        .handle = request->handle,
                                        .ticket = {waiting->round, request->slot},
                                        .offset = request->read.offset,
                                        .size = request->read.size});
    return 0;
}

void control__end_backup_read(struct requests *requests, struct request *request, int error,
                              struct span text)
{
    assert(request->state == REQUEST_BACKING_UP);
    inflight__stop_deadline(requests, request);
    inflight__set_state(requests, request, REQUEST_FREE);
    if (error)
        local__reply_error(requests, local__slot_of(requests, request), error);
    else
        local__reply_data(requests, local__slot_of(requests, request), text);
}

void requests_backup_answer(struct requests *requests, const struct node_event *event)
{
    const struct node_backup_ticket ticket = event->backup_answer.ticket;
    struct request *request = local__request_at(requests, ticket.slot);
    if (request->state == REQUEST_BACKING_UP && request->round == ticket.number)
        control__end_backup_read(requests, request, event->backup_answer.error,
                                 event->backup_answer.text);
}

void control__close_backup(struct requests *requests, const struct handle *handle)
{
    give_task(requests,
              (struct node_backup_task){.type = BACKUP_TASK_END, .handle = handle->number});
}
