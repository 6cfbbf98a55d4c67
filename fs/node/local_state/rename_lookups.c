/*
 * Makes the kernel pass every rename of an ordinary file on to the lock table (rule C19).
 *
 * For rename(2) the kernel looks up the old name and then the new one. If both have the same inode
 * number, it takes them for two links to one file, and reports success without sending a request.
 * But another node may have renamed the file between the two lookups, and then both callers would
 * believe that they have moved it.
 *
 * A thread that finds one file under two names in consecutive lookups therefore gets two different
 * inode numbers. They differ in the bit TREE_ALIAS, which programs never see. The kernel sends
 * nothing else for the thread between the two lookups of a rename, so any other request ends the
 * sequence.
 */
#include "local.h"

/* Returns the key under which a thread's sequence of lookups is recorded. Threads outside the
 * daemon's PID namespace cannot be distinguished, so they share one sequence per file. A shared
 * sequence ends only when that file is renamed on this node. */
static uint64_t key_of(const struct node_request *request, uint64_t id)
{
    return request->thread ? request->thread : id | TREE_ORDINARY;
}

uint64_t local__note_lookup(struct requests *requests, const struct node_request *request,
                            uint64_t id)
{
    struct lookup_sequence *row = recent_put(&requests->lookup_sequences, key_of(request, id));
    const uint64_t name = hash_bytes(local__ordinary_inode(requests, request->inode),
                                     request->name.data, request->name.len);
    /* Count repeated lookups of the same name as one. The kernel looks a name up twice if the first
     * answer contradicts its cache. */
    if (name != row->last_name)
        row->number_before = row->last_number;
    row->last_name = name;
    row->last_number = tree_ordinary_id(row->number_before) == id ? row->number_before ^ TREE_ALIAS
                                                                  : id | TREE_ORDINARY;
    return row->last_number;
}

void local__end_lookup_sequence(struct requests *requests, const struct node_request *request)
{
    uint64_t renamed = 0;
    if (request->op == NODE_OP_LOOKUP)
        return;
    if (request->op == NODE_OP_RENAME && !request->thread)
        renamed = lock_table_look_up(
            requests->table, local__ordinary_inode(requests, request->inode), request->name);
    recent_forget(&requests->lookup_sequences, key_of(request, renamed));
}
