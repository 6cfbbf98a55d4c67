/*
 * A fake fencer for the test cluster. It looks up the holders that a node has asked it to watch,
 * and reports pauses and kills only when the test says so.
 */
#include "node_cluster.h"

static bool names(const struct fence *fence, uint32_t pid)
{
    if (fence->kind != FENCE_LOCKFILE)
        return fence->processes[FENCE_LOCKER_AT].pid == pid;
    for (size_t i = 0; i < LIMIT_HOLDER_PROCESSES; i++)
        if (fence->processes[i].pid == pid)
            return true;
    return false;
}

static uint32_t row_of(const struct nodes_server *server, uint32_t pid)
{
    uint32_t row = NODES_FENCES - 1;
    while (row && !(server->fences[row].id && names(&server->fences[row], pid)))
        row--;
    return row;
}

const struct fence *nodes_fence(const struct nodes *nodes, uint32_t at, uint32_t pid)
{
    const struct nodes_server *server = nodes_at(nodes, at);
    return &server->fences[row_of(server, pid)];
}

enum fence_verdict nodes_verdict(const struct nodes *nodes, uint32_t at, uint32_t pid)
{
    const struct nodes_server *server = nodes_at(nodes, at);
    const struct fence *fence = nodes_fence(nodes, at, pid);
    const struct fence_times times = {.now_ms = (int64_t)server->now_ms,
                                      .heard_ms = server->heard_ms};
    int64_t until_ms;
    return fence->id ? fence_verdict(fence, &times, &until_ms) : FENCE_RUN;
}

void nodes_report(struct nodes *nodes, uint32_t at, uint32_t pid, enum fence_outcome outcome,
                  bool is_found)
{
    const struct nodes_server *server = nodes_at(nodes, at);
    struct fence_report report = {
        .row = row_of(server, pid),
        .fence = *nodes_fence(nodes, at, pid),
        .outcome = outcome,
        .heard_ms = server->heard_ms,
        .count = is_found,
        .named = is_found,
        .processes = {{.pid = pid, .start = 10 * (uint64_t)pid, .comm = "job"}}};
    if (outcome == FENCE_KILLED && !report.fence.cause)
        report.fence.cause = FENCE_CANNOT_PAUSE;
    nodes_event(nodes, at, &(struct node_event){.type = NODE_EVENT_FENCED, .fenced = &report});
}
