/*
 * Extends the holders of each fence to a process tree, and decides which of its processes are
 * spared. Each distinct tree is built once, so a program with many locks and many children costs
 * their sum, and not their product.
 */
#include <assert.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "decide_internal.h"
#include "fs/base/hash.h"
#include "fs/io/os/array.h"

/* Everything that a tree depends on, besides its holders. It is hashed and compared as bytes. */
struct tree_key {
    const struct process_tree *before;
    /* Those of the fence's processes that get special treatment: the two that supervise a command,
     * and terminal servers or processes of other users that have taken the lock themselves. */
    const struct seen_process *special[LIMIT_HOLDER_PROCESSES];
    struct fence_users users;
    uint32_t kind, verdict, stage, is_uncertain, unused;
};

struct built_tree {
    struct tree_key key;
    struct process_set holders;
    uint32_t next_in_bucket;
};

struct builder {
    struct decider decider;
    struct decision *decisions;
    size_t count;
    struct decided_trees result;
    struct built_tree *built; /* indexed like the trees of the result */
    uint32_t *buckets;        /* a hash table of `built`, with `count` lists */
    size_t member_count;      /* in all trees */
    /* For each file, a list of its decisions and open files. The first `count` items are the
     * decisions, and the others are the mount's files. */
    uint32_t *items_of_file, *next_item;
};

/* One tree */

/* Interactive shells and terminal servers such as tmux are spared, because killing them would end
 * the user's unrelated work. This does not apply to the command of `lockfs run`, or to a server
 * that has taken the lock itself. */
enum fence_spared decide_why_spared(const struct fence *fence, const struct seen_process *process)
{
    const bool is_command =
        fence->kind == FENCE_COMMAND && process->parent == fence->processes[FENCE_LOCKER_AT].pid;

    if (process->is_system)
        return SPARED_SYSTEM;
    if (process->is_interactive && !is_command)
        return SPARED_SHELL;
    if (process->serves_terminals && !process_is_among(&process->process, fence->processes))
        return SPARED_SHELL;
    if (process->denies_signals || !facts_may_stop(fence, process))
        return SPARED_RIGHTS;
    return SPARED_NOT;
}

static void add_member(struct builder *builder, struct process_tree *tree,
                       const struct fence *fence, struct seen_process *process,
                       enum member_role role)
{
    if (process->is_self || !decide__mark(&builder->decider, process))
        return;
    struct tree_member *members = array_grow(tree->members, tree->count, sizeof *members);
    if (!members) {
        builder->decider.has_failed = true;
        return;
    }
    tree->members = members;
    members[tree->count++] = (struct tree_member){process, role, decide_why_spared(fence, process)};
    builder->member_count++;
}

/* Adds the children of a member, and the process group that it leads. The search ends at a spared
 * shell or system process. It goes on below a process of another user, such as sudo(8), whose
 * children may belong to the holder's user again. */
static void add_relatives(struct builder *builder, struct process_tree *tree,
                          const struct decision *decision, struct tree_member member)
{
    const struct fence *fence = decision->fence;
    struct process_notes *notes = builder->decider.notes;
    struct process_notes *own = &notes[member.process->index];
    const struct fence **other = &own->expanded_for[decision->verdict];

    if (member.why_spared && member.why_spared != SPARED_RIGHTS)
        return;
    if (builder->member_count >= LIMIT_FINDER_MEMBERS && *other &&
        memcmp(&(*other)->users, &fence->users, sizeof fence->users) == 0) {
        tree->is_partial = true;
        return;
    }
    *other = fence;
    for (struct seen_process *at = own->children; at; at = notes[at->index].next_child)
        add_member(builder, tree, fence, at, MEMBER_RELATIVE);
    if (member.why_spared)
        return;
    for (struct seen_process *at = own->followers; at; at = notes[at->index].next_follower)
        add_member(builder, tree, fence, at, MEMBER_RELATIVE);
}

/* Whether somebody has killed a holder after we had stopped it. Nothing can then prove any more
 * that its relatives belong to the tree, but they must not run on. The same goes for a holder that
 * has exited without removing its lockfile, which will expire all the same. */
static bool has_lost_holder(const struct fence *fence, const struct process_tree *tree)
{
    for (uint32_t i = 0; tree && i < tree->count; i++) {
        const struct seen_process *process = tree->members[i].process;
        if (tree->members[i].role == MEMBER_HOLDER && process->life != LIFE_ALIVE &&
            (process->stopped_ms || fence->kind == FENCE_LOCKFILE))
            return true;
    }
    return false;
}

static struct process_tree build_tree(struct builder *builder, const struct decision *decision,
                                      const struct built_tree *built)
{
    const struct fence *fence = decision->fence;
    const struct process_tree *before = decision->before;
    struct decider *decider = &builder->decider;
    const bool keeps_relatives = has_lost_holder(fence, before);
    struct process_tree tree = {0};

    decider->marks++;
    /* The opener and the locker of a command only supervise it, so they never become members. */
    for (size_t i = 0; fence->kind == FENCE_COMMAND && i < LIMIT_HOLDER_PROCESSES; i++)
        if (built->key.special[i])
            decide__mark(decider, built->key.special[i]);
    for (uint32_t i = 0; before && i < before->count; i++)
        if (before->members[i].role == MEMBER_CONFIRMED ||
            (before->members[i].role == MEMBER_RELATIVE && keeps_relatives))
            add_member(builder, &tree, fence, before->members[i].process, MEMBER_CONFIRMED);
    for (uint32_t i = 0; i < built->holders.count; i++)
        add_member(builder, &tree, fence, decider->pool[built->holders.first + i], MEMBER_HOLDER);
    for (uint32_t i = 0; i < tree.count; i++)
        add_relatives(builder, &tree, decision, tree.members[i]);
    for (uint32_t i = 0; before && !tree.is_partial && i < before->count; i++)
        if (!before->members[i].why_spared && before->members[i].process->life == LIFE_ALIVE)
            add_member(builder, &tree, fence, before->members[i].process, MEMBER_FORMER);
    return tree;
}

/* Sharing trees between fences */

static struct tree_key key_of(const struct facts *facts, const struct decision *decision)
{
    const struct fence *fence = decision->fence;
    struct tree_key key = {.before = decision->before,
                           .users = fence->users,
                           .kind = fence->kind,
                           .verdict = decision->verdict,
                           .stage = decision->stage,
                           .is_uncertain = decision->is_uncertain};

    for (size_t i = 0; i < LIMIT_HOLDER_PROCESSES; i++) {
        const struct seen_process *process = facts_process(facts, fence->processes[i]);
        if (process && (fence->kind == FENCE_COMMAND || process->serves_terminals ||
                        !facts_users_may_signal(fence, process)))
            key.special[i] = process;
    }
    return key;
}

static bool is_same_tree(struct decider *decider, const struct built_tree *a,
                         const struct built_tree *b)
{
    decider->steps++;
    if (a->holders.count != b->holders.count || memcmp(&a->key, &b->key, sizeof a->key) != 0)
        return false;
    return !a->holders.count || a->holders.first == b->holders.first ||
           memcmp(decider->pool + a->holders.first, decider->pool + b->holders.first,
                  a->holders.count * sizeof(struct seen_process *)) == 0;
}

static void decide_fence(struct builder *builder, struct decision *decision)
{
    struct decider *decider = &builder->decider;
    struct built_tree wanted = {.holders = decide__holders(decider, decision)};

    wanted.key = key_of(decider->facts, decision);
    const uint64_t hash = hash_bytes(wanted.holders.hash, &wanted.key, sizeof wanted.key);
    uint32_t *bucket = &builder->buckets[hash % builder->count];
    for (uint32_t at = *bucket; at != LIST_END; at = builder->built[at - 1].next_in_bucket) {
        if (is_same_tree(decider, &builder->built[at - 1], &wanted)) {
            decision->tree = at - 1;
            return;
        }
    }
    wanted.next_in_bucket = *bucket;
    decision->tree = builder->result.count++;
    *bucket = decision->tree + 1;
    builder->built[decision->tree] = wanted;
    builder->result.trees[decision->tree] = build_tree(builder, decision, &wanted);
}

/* All fences */

static void link_relatives(struct decider *decider)
{
    const struct facts *facts = decider->facts;

    for (uint32_t i = facts->process_count; i-- > 0; decider->steps++) {
        struct seen_process *process = facts->processes[i];
        if (process->life != LIFE_ALIVE)
            continue;
        const struct seen_process *parent = decide__parent_of(facts, process);
        const struct seen_process *leader = facts_pid(facts, process->group);
        if (parent) {
            decider->notes[i].next_child = decider->notes[parent->index].children;
            decider->notes[parent->index].children = process;
        }
        if (leader) {
            decider->notes[i].next_follower = decider->notes[leader->index].followers;
            decider->notes[leader->index].followers = process;
        }
    }
}

static void list_item(struct builder *builder, uint64_t inode, size_t item)
{
    const struct seen_file *file = facts_file(builder->decider.facts, inode);

    assert(file || item >= builder->count);
    if (!file)
        return;
    builder->next_item[item] = builder->items_of_file[file->index];
    builder->items_of_file[file->index] = (uint32_t)item + 1;
}

/* Each fence contributes a row too, because the mount may no longer list its open file. */
static struct row row_of_item(const struct builder *builder, size_t item)
{
    if (item >= builder->count)
        return (struct row){.file = builder->decider.mount->files[item - builder->count],
                            .is_open = true};
    const struct fence *fence = builder->decisions[item].fence;
    return (struct row){.file = {fence->handle, fence->inode, fence->processes[FENCE_OPENER_AT],
                                 fence->processes[FENCE_LOCKER_AT]},
                        .verdict = builder->decisions[item].verdict};
}

static bool is_wanted(const struct builder *builder, size_t item)
{
    return item < builder->count && builder->decisions[item].is_wanted;
}

static void decide_file(struct builder *builder, const struct seen_file *file)
{
    const uint32_t first = builder->items_of_file[file->index];
    bool is_any_wanted = false;
    uint32_t count = 0;

    for (uint32_t at = first; at != LIST_END; at = builder->next_item[at - 1]) {
        builder->decider.matching.rows[count++] = row_of_item(builder, at - 1);
        is_any_wanted |= is_wanted(builder, at - 1);
    }
    if (!is_any_wanted)
        return;
    decide__match(&builder->decider, file, count);
    for (uint32_t at = first; at != LIST_END; at = builder->next_item[at - 1])
        if (is_wanted(builder, at - 1))
            decide_fence(builder, &builder->decisions[at - 1]);
}

static void decide_all(struct builder *builder)
{
    const struct facts *facts = builder->decider.facts;
    const struct fenced_mount *mount = builder->decider.mount;

    link_relatives(&builder->decider);
    for (size_t i = 0; i < builder->count; i++) {
        struct decision *decision = &builder->decisions[i];
        if (fence_is_about_file(decision->fence))
            list_item(builder, decision->fence->inode, i);
        else if (decision->is_wanted)
            decide_fence(builder, decision);
    }
    for (size_t i = 0; i < mount->file_count; i++)
        if (mount->files[i].handle)
            list_item(builder, mount->files[i].inode, builder->count + i);
    for (uint32_t i = 0; i < facts->file_count; i++)
        decide_file(builder, facts->files[i]);
}

static void *allocate(struct decider *decider, size_t count, size_t size)
{
    void *memory = calloc(count + 1, size);

    decider->has_failed |= !memory;
    return memory;
}

bool decide_trees(const struct facts *facts, const struct fenced_mount *mount,
                  struct decision *decisions, size_t count, struct decided_trees *ret_trees)
{
    struct builder builder = {
        .decider = {.facts = facts, .mount = mount}, .decisions = decisions, .count = count};
    struct decider *decider = &builder.decider;
    struct matching *matching = &decider->matching;
    const size_t items = count + mount->file_count;
    size_t most = 0; /* descriptors of one file */

    for (uint32_t i = 0; i < facts->file_count; i++)
        most = MAX(most, facts->files[i]->count);
    decider->notes = allocate(decider, facts->process_count, sizeof *decider->notes);
    matching->rows = allocate(decider, items, sizeof *matching->rows);
    matching->descriptions =
        allocate(decider, DESCRIPTION_FIRST + most, sizeof(struct description));
    matching->next_sharer = allocate(decider, most, sizeof *matching->next_sharer);
    matching->by_age = allocate(decider, most, sizeof(struct description *));
    builder.built = allocate(decider, count, sizeof *builder.built);
    builder.buckets = allocate(decider, count, sizeof *builder.buckets);
    builder.items_of_file = allocate(decider, facts->file_count, sizeof *builder.items_of_file);
    builder.next_item = allocate(decider, items, sizeof *builder.next_item);
    builder.result.trees = allocate(decider, count, sizeof *builder.result.trees);
    if (!decider->has_failed)
        decide_all(&builder);

    free(decider->notes);
    free(decider->pool);
    free(matching->rows);
    free(matching->descriptions);
    free(matching->next_sharer);
    free(matching->by_age);
    free(builder.built);
    free(builder.buckets);
    free(builder.items_of_file);
    free(builder.next_item);
    if (decider->has_failed) {
        for (uint32_t i = 0; i < builder.result.count; i++)
            free(builder.result.trees[i].members);
        free(builder.result.trees);
        return false;
    }
    *ret_trees = builder.result;
    ret_trees->steps = decider->steps;
    return true;
}
