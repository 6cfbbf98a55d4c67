/*
 * The signals that `lockfs run` has received and not yet forwarded.
 */
#include "signal_queue.h"

#include <assert.h>
#include <string.h>

#include "client-tools/base/tool.h"

struct queued_signal *signal_queue_add(struct signal_queue *queue, int number)
{
    for (size_t i = 0; i < queue->count; i++) {
        if (queue->signals[i].number == number)
            return &queue->signals[i];
    }
    assert(queue->count < NSIG);
    queue->signals[queue->count] =
        (struct queued_signal){.number = number, .due_ms = now_ms() + SIGNAL_DELAY_MS};
    return &queue->signals[queue->count++];
}

int64_t signal_queue_due_ms(const struct signal_queue *queue)
{
    return queue->count > 0 ? queue->signals[0].due_ms : INT64_MAX;
}

struct queued_signal signal_queue_take(struct signal_queue *queue)
{
    const struct queued_signal oldest = queue->signals[0];

    assert(queue->count > 0);
    queue->count--;
    memmove(queue->signals, queue->signals + 1, queue->count * sizeof oldest);
    return oldest;
}
