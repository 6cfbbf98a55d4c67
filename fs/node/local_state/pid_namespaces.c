/*
 * Protects claims that were created in another PID namespace, for example in a container.
 *
 * Many programs read a PID from a lockfile and test whether that process is alive. They see only
 * the processes of their own namespace, and consider all others dead. A caller in another namespace
 * is therefore treated like a caller on another node: it can read the claim's file and lock its
 * name, but cannot remove or change it. The protection ends when the claim's namespace no longer
 * exists.
 */
#include "local.h"

/* Whether an O_EXCL claim was created in a PID namespace that is not the caller's, and that still
 * exists. */
static bool is_of_other_namespace(const struct node_request *request, const struct file_view *file)
{
    const struct pid_namespace *creators = &file->pid_namespace;
    const bool has_ended = creators->pid && is_same_namespace(creators, &request->ended_namespace);
    return !has_ended && !is_same_namespace(creators, &request->pid_namespace);
}

bool local__is_foreign_claim(const struct requests *requests, const struct node_request *request,
                             const struct file_view *file)
{
    return file->create_node != requests->step->config.id || is_of_other_namespace(request, file);
}
