/* Divides the finder's time among the users whose processes it works on. */
#include "fair_queue.h"

#include "fs/io/os/clock.h"

void fair_queue_add(struct fair_queue *queue, struct seen_process *process)
{
    struct fair_share *share = &queue->shares[facts_quota_of(queue->facts, process->real)];

    process->next_in_queue = NULL;
    *(share->first ? &share->last->next_in_queue : &share->first) = process;
    share->last = process;
}

bool fair_queue_run(struct fair_queue *queue, uint64_t limit_ms, fair_work *work, void *context)
{
    uint64_t now_ns = clock_ns();
    const uint64_t end_ns = now_ns + limit_ms * 1000000;

    for (;;) {
        struct fair_share *next = NULL;
        for (size_t i = 0; i <= queue->facts->user_count; i++)
            if (queue->shares[i].first && (!next || queue->shares[i].spent_ns < next->spent_ns))
                next = &queue->shares[i];
        if (!next || (next->spent_ns && now_ns >= end_ns))
            return !next;
        if (work(context, next->first))
            next->first = next->first->next_in_queue;
        const uint64_t begun_ns = now_ns;
        now_ns = clock_ns();
        next->spent_ns += now_ns - begun_ns;
    }
}
