/* Finds a process among the caller of a request and that caller's ancestors. */
#include "view.h"

const struct process *view__ancestor(const struct node_request *request, size_t generation)
{
    if (!generation)
        return &request->process;
    return generation < request->ancestors_count ? &request->ancestors[generation] : NULL;
}

size_t view__generations_to(const struct node_request *request, const struct process *process)
{
    const struct process *ancestor;
    for (size_t i = 0; (ancestor = view__ancestor(request, i)); i++)
        if (view__same_process(ancestor, process))
            return i;
    return SIZE_MAX;
}
