/*
 * The attributes NAMES_XATTR_TREE of a lock, by which `lockfs ls` reads that lock and all locks
 * below it in a few requests. Each is a page of this text, in which a lock comes before those in
 * it:
 *
 *     lock PATH limited|unlimited    PATH is "/" for the lock that was asked
 *     ...                            the lines of its `holders`
 *     waiters
 *     ...                            the lines of its `waiters`
 *     lock PATH closed=UID,GID,MODE  the reader may not read or search it, so nothing in it follows
 *
 * A page ends with "end", or with "next NAME". The first page has the name "0". The others are
 * named by the position at which they begin, so the node keeps nothing between two of them.
 */
#include <string.h>

#include "control.h"

enum part { PART_HEAD, PART_HOLDERS, PART_WAITERS };

struct walk {
    const struct requests *requests;
    const struct node_request *request;
    uint64_t top;
    struct lock_view lock; /* its id is 0 at the end */
    enum part part;
    struct reader reader; /* has the position within the part */
};

/* The reader may have made the position up, or have lost a right since the page before. */
static bool may_resume(const struct walk *walk)
{
    struct lock_view lock = walk->lock;
    if ((walk->part != PART_HEAD || lock.id == walk->top) &&
        !control__is_open_to(&lock, walk->request))
        return false;
    while (lock.id != walk->top) {
        if (!lock.parent || !lock_table_get_lock(walk->requests->table, lock.parent, &lock) ||
            !control__is_open_to(&lock, walk->request))
            return false;
    }
    return true;
}

/* Takes "LOCK,PART,KEY" or a beginning of it. The lock 0 is the one that was asked. */
static bool resume(struct walk *walk, struct span name)
{
    uint64_t numbers[3] = {0};
    for (size_t i = 0; i < 3 && name.len; i++) {
        const char *comma = memchr(name.data, ',', name.len);
        const size_t len = comma ? (size_t)(comma - name.data) : name.len;
        const size_t used = comma ? len + 1 : len;
        if (!text_parse_number((struct span){name.data, len}, &numbers[i]))
            return false;
        name = (struct span){name.data + used, name.len - used};
    }
    if (name.len || numbers[1] > PART_WAITERS)
        return false;
    walk->part = (enum part)numbers[1];
    walk->reader.key = numbers[2];
    return lock_table_get_lock(walk->requests->table, numbers[0] ? numbers[0] : walk->top,
                               &walk->lock) &&
           may_resume(walk);
}

static void add_position(const struct walk *walk, struct text *text)
{
    text_string(text, "next ");
    text_number(text, walk->lock.id);
    text_string(text, ",");
    text_number(text, walk->part);
    text_string(text, ",");
    text_number(text, walk->reader.key);
    text_string(text, "\n");
}

static void begin_part(struct walk *walk, enum part part)
{
    walk->part = part;
    walk->reader.key = 0;
}

/* Moves to the first lock in the present one if `descends`, and else to the next one beside it or
 * beside a lock above it. */
static void advance(struct walk *walk, bool descends)
{
    const struct lock_table *table = walk->requests->table;
    struct lock_view lock = walk->lock;
    begin_part(walk, PART_HEAD);
    if (descends && lock_table_next_lock(table, lock.id, 0, &walk->lock))
        return;
    while (lock.id != walk->top) {
        if (lock_table_next_lock(table, lock.parent, lock.id, &walk->lock))
            return;
        if (!lock_table_get_lock(table, lock.parent, &lock))
            break;
    }
    walk->lock.id = 0;
}

static void add_path(const struct walk *walk, struct text *text)
{
    char buffer[LIMIT_PATH_BYTES];
    struct text path = {.data = buffer, .size = sizeof buffer};
    view__path_add(walk->requests, walk->top, &path);
    const size_t above = path.len;
    path.len = 0;
    view__path_add(walk->requests, walk->lock.id, &path);
    text_string(text, "/");
    if (path.len > above) /* it ends with a slash */
        text_field(text, (struct span){buffer + above, path.len - above - 1});
}

static void add_head(struct walk *walk, struct text *text)
{
    const struct lock_view *lock = &walk->lock;
    text_string(text, "lock ");
    add_path(walk, text);
    if (control__is_open_to(lock, walk->request)) {
        text_string(text, lock->limit ? " limited\n" : " unlimited\n");
        begin_part(walk, PART_HOLDERS);
        return;
    }
    control__add_key(text, "closed");
    text_number(text, lock->uid);
    text_string(text, ",");
    text_number(text, lock->gid);
    text_string(text, ",");
    text_number(text, lock->mode);
    text_string(text, "\n");
    advance(walk, false);
}

/* Adds at most one line. */
static void step(struct walk *walk, struct text *text)
{
    const struct rendering file = {
        .requests = walk->requests, .lock = &walk->lock, .reader = &walk->reader};
    switch (walk->part) {
    case PART_HEAD:
        add_head(walk, text);
        break;
    case PART_HOLDERS:
        if (control__next_holder(&file, text))
            break;
        text_string(text, "waiters\n");
        begin_part(walk, PART_WAITERS);
        break;
    case PART_WAITERS:
        if (!control__next_waiter(&file, text))
            advance(walk, true);
        break;
    }
}

bool control__add_tree_page(const struct requests *requests, const struct node_request *request,
                            uint64_t lock, struct span name, struct text *text)
{
    enum { LAST_LINE_BYTES = 64 };
    struct walk walk = {.requests = requests, .request = request, .top = lock};
    if (!resume(&walk, name))
        return false;
    /* One step may visit the lockfiles and delays of all locks (rule C28). */
    const uint64_t before = view__work(requests);
    for (int steps = 0;
         walk.lock.id && steps < LIMIT_TREE_PAGE_STEPS && !view__must_pause(requests, before) &&
         text->size - text->len > LIMIT_CONTROL_LINE_BYTES + LAST_LINE_BYTES;
         steps++)
        step(&walk, text);
    if (walk.lock.id)
        add_position(&walk, text);
    else
        text_string(text, "end\n");
    return true;
}
