/*
 * Maps subordinate UIDs to their owners according to subuid(5), so that all of a user's containers
 * share that user's quota.
 */
#include "accounts.h"

#include <pwd.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "fs/io/os/array.h"

enum { LOOK_EVERY_MS = 10 * 1000, LINE_BYTES = 512 };

/* A range together with its owner's name, which is yet to be looked up. */
struct named {
    struct accounts_range range;
    char name[LINE_BYTES];
};

/* Parses NAME:FIRST:COUNT, where NAME may be a number. Returns false for an invalid line. */
static bool parse(const char *line, struct named *ret_named)
{
    const size_t name_len = strcspn(line, ":");
    unsigned long first, count;
    char *end;

    if (name_len == 0 || line[name_len] != ':')
        return false;
    memcpy(ret_named->name, line, name_len);
    ret_named->name[name_len] = '\0';
    first = strtoul(line + name_len + 1, &end, 10);
    if (*end != ':' || first == 0 || first > UINT32_MAX)
        return false;
    count = strtoul(end + 1, &end, 10);
    if (count == 0 || count > UINT32_MAX - first)
        return false;
    ret_named->range.first = (uint32_t)first;
    ret_named->range.last = (uint32_t)(first + count - 1);
    /* If the owner is unknown, the whole range is charged to its first UID. The same applies to
     * ranges owned by root, which serve other people's containers and would otherwise be exempt
     * from quotas. */
    ret_named->range.owner = (uint32_t)first;
    const unsigned long owner = strtoul(ret_named->name, &end, 10);
    if (*end != '\0' || owner > UINT32_MAX)
        return true;
    ret_named->name[0] = '\0'; /* a numeric owner needs no lookup in the passwd file */
    if (owner != 0)
        ret_named->range.owner = (uint32_t)owner;
    return true;
}

/* Translates the name of each range's owner into a UID, except for root. The passwd file at `path`
 * is read directly, because a name service could hang. */
static void find_owners(const char *path, struct named *named, size_t count)
{
    FILE *file = fopen(path, "re");
    const struct passwd *user;

    while (file != NULL && (user = fgetpwent(file)) != NULL)
        for (size_t i = 0; i < count; i++)
            if (user->pw_uid != 0 && strcmp(named[i].name, user->pw_name) == 0)
                named[i].range.owner = user->pw_uid;
    if (file != NULL)
        fclose(file);
}

static int compare(const void *a, const void *b)
{
    const struct accounts_range *one = a;
    const struct accounts_range *other = b;

    return one->first < other->first ? -1 : one->first > other->first;
}

static void read_ranges(struct accounts *accounts)
{
    FILE *file = fopen(accounts->subuid, "re");
    char line[LINE_BYTES];
    struct named *all = NULL;
    size_t capacity = 0;
    size_t count = 0;

    while (file != NULL && fgets(line, sizeof line, file) != NULL &&
           array_reserve(&all, &capacity, count + 1, sizeof *all))
        count += parse(line, &all[count]);
    if (file != NULL)
        fclose(file);
    find_owners(accounts->passwd, all, count);
    accounts->ranges = count != 0 ? malloc(count * sizeof *accounts->ranges) : NULL;
    accounts->count = accounts->ranges != NULL ? count : 0;
    for (size_t i = 0; i < accounts->count; i++)
        accounts->ranges[i] = all[i].range;
    free(all);
    if (accounts->count != 0)
        qsort(accounts->ranges, accounts->count, sizeof *accounts->ranges, compare);
}

/* Loads the ranges if the subuid file has changed, and returns whether it has. `accounts->ranges`
 * is overwritten without being freed. */
static bool read_if_changed(struct accounts *accounts)
{
    struct stat now;

    if (stat(accounts->subuid, &now) != 0)
        memset(&now, 0, sizeof now);
    if (now.st_ino == accounts->seen.st_ino && now.st_size == accounts->seen.st_size &&
        now.st_mtim.tv_sec == accounts->seen.st_mtim.tv_sec &&
        now.st_mtim.tv_nsec == accounts->seen.st_mtim.tv_nsec)
        return false;
    accounts->seen = now;
    read_ranges(accounts);
    return true;
}

void accounts_open(struct accounts *accounts, const char *subuid, const char *passwd)
{
    *accounts = (struct accounts){.subuid = subuid, .passwd = passwd};
    read_if_changed(accounts);
}

struct accounts_refresh {
    uv_work_t work;
    struct accounts *owner; /* NULL after accounts_close() */
    struct accounts found;
    bool has_changed;
};

static void refresh_on_pool(uv_work_t *work)
{
    struct accounts_refresh *refresh = work->data;

    refresh->has_changed = read_if_changed(&refresh->found);
}

static void on_refreshed(uv_work_t *work, int status)
{
    struct accounts_refresh *refresh = work->data;
    struct accounts *owner = refresh->owner;

    (void)status;
    if (owner && refresh->has_changed) {
        free(owner->ranges);
        *owner = refresh->found;
    } else {
        free(refresh->found.ranges);
    }
    if (owner)
        owner->refresh = NULL;
    free(refresh);
}

static void begin_refresh(struct accounts *accounts, uv_loop_t *loop)
{
    struct accounts_refresh *refresh = malloc(sizeof *refresh);

    if (refresh == NULL)
        return;
    *refresh =
        (struct accounts_refresh){.work.data = refresh, .owner = accounts, .found = *accounts};
    refresh->found.ranges = NULL;
    accounts->refresh = refresh;
    uv_queue_work(loop, &refresh->work, refresh_on_pool, on_refreshed);
}

uint32_t accounts_owner(struct accounts *accounts, uv_loop_t *loop, uint32_t uid, uint64_t now_ms)
{

    if (uid == 0)
        return 0;
    if (accounts->refresh == NULL && now_ms >= accounts->looked_ms + LOOK_EVERY_MS) {
        accounts->looked_ms = now_ms;
        begin_refresh(accounts, loop);
    }
    for (size_t from = 0, to = accounts->count; from < to;) {
        const size_t middle = from + (to - from) / 2;
        const struct accounts_range *range = &accounts->ranges[middle];
        if (uid < range->first)
            to = middle;
        else if (uid > range->last)
            from = middle + 1;
        else
            return range->owner;
    }
    return uid;
}

void accounts_close(struct accounts *accounts)
{
    if (accounts->refresh != NULL)
        accounts->refresh->owner = NULL;
    accounts->refresh = NULL;
    free(accounts->ranges);
    accounts->ranges = NULL;
    accounts->count = 0;
}
