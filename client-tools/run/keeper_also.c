/*
 * Acquires all locks of a `lockfs run` (the main one and those of --also), or none. This code runs
 * in the keeper, the child process that holds the locks.
 *
 * To avoid deadlocks, the locks are taken in an order that is the same on all nodes. The keeper
 * holds locks only for a limited time while it waits for the next one. After that it releases them
 * but keeps its place in the queue, and once it is granted that lock, it tries the others without
 * waiting. If one of them is held, a new round begins with a longer time limit, so that the run
 * does not starve where the queues are never empty.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/ioctl.h>
#include <sys/stat.h>

#include "fs/base/inode_numbers.h"
#include "fs/io/os/datagram.h"
#include "keeper_internal.h"

/* In the first round, the keeper holds locks for at most HOLD_MS_FIRST while it waits for the
 * remaining ones. Each further round multiplies that time by HOLD_GROWTH. */
#define HOLD_MS_FIRST 1000
#define HOLD_GROWTH   4

/* Identifies a lock however its path is spelled. Inode numbers are the same on all nodes. */
struct identity {
    dev_t device;
    ino_t directory;
    const char *name; /* the file's name; empty if the directory itself is the lock */
    ino_t file;       /* the file's inode number; 0 if the directory itself is the lock */
    bool has_links;
};

/* One of the locks on the command line. */
struct member {
    struct watch *watch;
    struct keeper_request request;
    struct identity identity;
    const struct member *same; /* an earlier entry that refers to the same lock, or NULL */
    uint64_t token;
};

static struct member members[KEEPER_ALSO_MAX + 1]; /* in the order of the command line */
static size_t member_count;

void keeper__find_all(struct watch *watch, const struct keeper_request *request)
{
    static const struct schedule_request no_job;
    static const struct schedule_request beside_job = {.is_beside_job = true};
    static struct watch watches[KEEPER_ALSO_MAX];
    int files[DATAGRAM_FILES_MAX];
    char text[8];

    for (member_count = 0; member_count <= request->options->also.count; member_count++) {
        struct member *member = &members[member_count];
        *member = (struct member){.watch = watch, .request = *request};
        if (member_count > 0) {
            member->watch = &watches[member_count - 1];
            *member->watch =
                (struct watch){.socket = watch->socket, .run = watch->run, .number = member_count};
            member->request.path = request->options->also.paths[member_count - 1];
            member->request.slots = 0;
            member->request.schedule = request->schedule->has_period ? &beside_job : &no_job;
        }
        keeper__find(member->watch, &member->request);
        /* `run` now opens the file and sends us the descriptor, unless it has given up. */
        if (datagram_receive(watch->socket, text, sizeof text, files) != 1)
            _exit(0);
        member->watch->lock = files[0];
    }
}

static void identify(struct member *member)
{
    const struct lock_path *lock_path = &member->watch->lock_path;
    const char *slash = strrchr(lock_path->file, '/');
    char path[2 * PATH_MAX];
    struct stat directory;
    struct stat file = {.st_ino = 0};

    snprintf(path, sizeof path, "%s/%.*s", lock_path->directory,
             slash != NULL ? (int)(slash - lock_path->file) : 0, lock_path->file);
    if (stat(path, &directory) != 0 ||
        (lock_path->unlimited && fstat(member->watch->lock, &file) != 0))
        keeper__fail_to_lock(member->watch, member->request.path, errno);
    const char *name = slash != NULL ? slash + 1 : lock_path->file;
    /* Fold the inode numbers to 32 bits. Some mounts show them folded and others in full, and all
     * nodes must sort the locks in the same order. */
    member->identity = (struct identity){.device = directory.st_dev,
                                         .directory = ino_of_id(directory.st_ino),
                                         .name = lock_path->unlimited ? name : "",
                                         .file = ino_of_id(file.st_ino),
                                         .has_links = file.st_nlink > 1};
}

/* Defines the order in which locks are taken. Files are sorted by directory and name, because a
 * file can be recreated with a new inode number and keep its lock. Files with several hard links
 * have no unique name, so they come last, sorted by inode number. */
static int compare(const void *first, const void *second)
{
    const struct identity *a = &(*(struct member *const *)first)->identity;
    const struct identity *b = &(*(struct member *const *)second)->identity;

    if (a->has_links != b->has_links)
        return a->has_links ? 1 : -1;
    if (a->has_links)
        return (a->file > b->file) - (a->file < b->file);
    if (a->directory != b->directory)
        return a->directory > b->directory ? 1 : -1;
    return strcmp(a->name, b->name);
}

static bool is_same(const struct identity *a, const struct identity *b)
{
    return (a->file != 0 && a->file == b->file) ||
           (a->directory == b->directory && strcmp(a->name, b->name) == 0);
}

static _Noreturn void refuse(const struct member *a, const struct member *b, const char *why)
{
    keeper__refuse(a->watch, EXIT_USAGE, "%s and %s %s", a->request.path, b->request.path, why);
}

/* Returns the earlier entry that refers to the same lock, or NULL. A lock with several slots may
 * not be named twice, because two runs that each want two slots could deadlock. */
static const struct member *find_same(const struct member *member)
{
    const struct lock_path *lock_path = &member->watch->lock_path;
    char limit[32];

    if (member->identity.device != members->identity.device)
        refuse(members, member,
               "are on different lockfs mounts, so --also cannot take both; nest two 'lockfs run' "
               "commands instead");
    for (const struct member *earlier = members; earlier < member; earlier++) {
        if (earlier->same != NULL || !is_same(&earlier->identity, &member->identity))
            continue;
        if (!lock_path->unlimited &&
            (setting_read(lock_path, "limit", limit, sizeof limit) != 0 || strcmp(limit, "1") != 0))
            refuse(earlier, member, "are the same lock, and a run can take only one of its slots");
        return earlier;
    }
    return NULL;
}

/* Lists the distinct locks in the order in which they are acquired, and returns their number. */
static size_t sort_members(struct member **ret_sorted)
{
    size_t count = 0;

    for (struct member *member = members; member < members + member_count; member++) {
        if (member_count > 1)
            identify(member);
        member->same = find_same(member);
        if (member->same == NULL)
            ret_sorted[count++] = member;
        else
            close(member->watch->lock);
    }
    qsort(ret_sorted, count, sizeof(struct member *), compare);
    return count;
}

/* Tries to take all locks besides `held` without waiting. If that fails, releases everything,
 * including `held`. */
static bool try_others(struct member *const *sorted, size_t count, const struct member *held)
{
    struct held_locks held_locks = {.locks = {held->watch->lock}, .count = 1};

    for (size_t i = 0; i < count; i++) {
        if (sorted[i] == held)
            continue;
        if (flock(sorted[i]->watch->lock, sorted[i]->request.flock_operation | LOCK_NB) != 0) {
            keeper__give_up(held->watch, &held_locks);
            return false;
        }
        held_locks.locks[held_locks.count++] = sorted[i]->watch->lock;
    }
    return true;
}

/* Makes one attempt to get all locks. Returns true if all are held, and false if none is. */
static bool run_round(struct member *const *sorted, size_t count, int64_t hold_ms)
{
    struct held_locks held_locks = {.end_ms = INT64_MAX};

    for (size_t i = 0; i < count; i++) {
        keeper__wait(sorted[i]->watch, &sorted[i]->request, &held_locks);
        if (held_locks.count < i)
            return try_others(sorted, count, sorted[i]);
        if (i == 0)
            held_locks.end_ms = now_ms() + hold_ms;
        held_locks.locks[held_locks.count++] = sorted[i]->watch->lock;
    }
    return true;
}

void keeper__lock_all(struct keeper_message *ret_grant)
{
    struct watch *watch = members->watch;
    struct member *sorted[KEEPER_ALSO_MAX + 1] = {NULL};
    const size_t count = sort_members(sorted);

    for (size_t i = 0; i < count; i++)
        keeper__prepare(sorted[i]->watch, &sorted[i]->request);
    for (int64_t hold_ms = HOLD_MS_FIRST; !run_round(sorted, count, hold_ms);)
        hold_ms *= HOLD_GROWTH;
    for (size_t i = 0; i < count; i++) {
        /* Start over if this lock was lost while we waited for another. */
        if (count > 1 && ioctl(sorted[i]->watch->lock, LOCKFS_IOC_TOKEN, &sorted[i]->token) != 0 &&
            errno == ESTALE)
            keeper__begin_again(watch);
        sorted[i]->token = keeper__confirm(sorted[i]->watch, &sorted[i]->request);
        if (sorted[i] != members)
            watch->also[watch->also_count++] = sorted[i]->watch->lock;
    }
    ret_grant->token = members->token;
    for (size_t i = 1; i < member_count; i++)
        ret_grant->also_tokens[i - 1] = (members[i].same ? members[i].same : &members[i])->token;
}

void keeper__name_all(void)
{
    for (size_t i = 0; i < member_count; i++) {
        if (members[i].same == NULL)
            keeper__give_name(members[i].watch);
    }
}
