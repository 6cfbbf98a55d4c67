/* Finds a process among the caller of a request and that caller's ancestors. */
#include "local.h"

const struct process *local__ancestor(const struct node_request *request, size_t generation)
{
    if (!generation)
        return &request->process;
    return generation < request->ancestors_count ? &request->ancestors[generation] : NULL;
}

size_t local__generations_to(const struct node_request *request, const struct process *process)
{
    const struct process *ancestor;
    for (size_t i = 0; (ancestor = local__ancestor(request, i)); i++)
        if (local__same_process(ancestor, process))
            return i;
    return SIZE_MAX;
}
