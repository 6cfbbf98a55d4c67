/* Emits log messages (notices) about a file for the operator, adding the file's path to them. */
#include <errno.h>

#include "local.h"

void local__notice(struct requests *requests, const struct node_notice *notice, uint64_t lock,
                   struct span name)
{
    struct text path = {.data = requests->data, .size = NODE_DATA_BYTES};
    char shown[LIMIT_PATH_BYTES];
    lock_table_add_lock_path(requests->table, lock, &path);
    text_add(&path, lock_table_shown_name(requests->table, name, shown));
    if (name.len && notice->type == NODE_NOTICE_DIRECTORY_LOCK)
        text_string(&path, "/");
    struct node_action action = {.type = NODE_ACTION_NOTICE, .notice = *notice};
    action.notice.path = (struct span){path.data, path.len};
    step_emit(requests->step, &action);
}

int local__refuse_directory_lock(struct requests *requests, const struct node_request *request,
                                 uint64_t lock, struct span name)
{
    const struct node_notice notice = {.type = NODE_NOTICE_DIRECTORY_LOCK,
                                       .process = request->process};
    local__notice(requests, &notice, lock, name);
    return -EOPNOTSUPP;
}

int local__refuse_write(struct requests *requests, const struct kernel_inode *name,
                        const struct process *process)
{
    const struct node_notice notice = {.type = NODE_NOTICE_WRITE_REFUSED, .process = *process};
    local__notice(requests, &notice, name->lock, TREE_NAME(&requests->tree, name));
    return -EPERM;
}

void local__notice_refused_name(struct requests *requests, const struct node_request *request,
                                uint64_t directory, struct span name)
{
    const struct node_notice notice = {.type = NODE_NOTICE_NAME_REFUSED,
                                       .process = request->process};
    const struct kernel_inode *inode = tree_inode(&requests->tree, directory);
    if (inode && !tree_control(directory) && !local__ordinary_inode(requests, directory))
        local__notice(requests, &notice, inode->lock, name);
}
