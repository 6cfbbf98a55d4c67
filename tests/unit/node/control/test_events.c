/*
 * Tests `.lockfs/events` and `.lockfs/locks`. Events must be valid JSON for any file name, the ring
 * buffer must keep whole lines, and a reader with a small buffer must never get a torn line.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "fs/node/node_internal.h"
#include "fs/node/requests/requests_internal.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/tap.h"

/* Random numbers: xorshift64 (Marsaglia). */

static uint64_t seed;

static uint32_t below(uint32_t limit)
{
    seed ^= seed << 13;
    seed ^= seed >> 7;
    seed ^= seed << 17;
    return (uint32_t)(seed >> 32) % limit;
}

/* A strict reader of the lines: an object of strings and numbers, of printable ASCII. */

struct value {
    uint64_t number;
    char bytes[LIMIT_CONTROL_LINE_BYTES]; /* what a string stands for */
    size_t len;
};

static const char *skip_digits(const char *at)
{
    while (*at >= '0' && *at <= '9')
        at++;
    return at;
}

/* Each returns where it ends, NULL where it is none. */

static const char *read_number(const char *at, struct value *ret)
{
    const char *end = skip_digits(at);
    if (end == at || (*at == '0' && end - at > 1))
        return NULL;
    ret->number = strtoull(at, NULL, 10);
    if (*end != '.')
        return end;
    at = end + 1;
    end = skip_digits(at);
    return end > at ? end : NULL;
}

static const char *read_string(const char *at, struct value *ret)
{
    ret->len = 0;
    if (*at++ != '"')
        return NULL;
    while (*at != '"') {
        char byte = *at++;
        if (byte < ' ' || byte > '~')
            return NULL;
        if (byte == '\\' && *at == '"') {
            byte = *at++;
        } else if (byte == '\\') {
            /* A backslash, for JSON, and then three octal digits, as in `holders`. */
            if (*at != '\\' || strspn(at + 1, "01234567") < 3)
                return NULL;
            byte = (char)((at[1] - '0') << 6 | (at[2] - '0') << 3 | (at[3] - '0'));
            at += 4;
        }
        ret->bytes[ret->len++] = byte;
    }
    ret->bytes[ret->len] = 0;
    return at + 1;
}

/* Looks for `key` in the line at `text`. Returns whether that is a whole line of JSON, and then
 * `ret_end` is behind it; `ret` is as it was where there is no such key. */
static bool read_line(const char *text, const char *key, struct value *ret, const char **ret_end)
{
    static struct value name, value;
    const char *at = text;
    if (*at != '{')
        return false;
    do {
        at = read_string(at + 1, &name);
        if (!at || *at++ != ':')
            return false;
        at = *at == '"' ? read_string(at, &value) : read_number(at, &value);
        if (!at)
            return false;
        if (key && strcmp(name.bytes, key) == 0)
            *ret = value;
    } while (*at == ',');
    if (at[0] != '}' || at[1] != '\n')
        return false;
    *ret_end = at + 2;
    return true;
}

/* How many lines there are with a key of this value; -1 where something is no line. */
static int count_lines(const char *text, const char *key, const char *wanted)
{
    static struct value value;
    int count = 0;
    while (*text) {
        value.len = 0;
        value.bytes[0] = 0;
        if (!read_line(text, key, &value, &text))
            return -1;
        count += strcmp(value.bytes, wanted) == 0;
    }
    return count;
}

/* The ring alone */

static struct event_ring *make_events(void)
{
    struct event_ring *events = calloc(1, sizeof *events);
    struct arena arena = {NULL, 0};
    event_ring_layout(events, &arena);
    arena = (struct arena){calloc(1, arena.used), 0};
    event_ring_layout(events, &arena);
    return events;
}

static void free_events(struct event_ring *events)
{
    free(events->lines);
    free(events);
}

static char text[LIMIT_EVENTS_BYTES + 1];

static size_t all_of(const struct event_ring *events)
{
    uint64_t position = 0;
    size_t len = event_ring_read(events, &position, text, sizeof text - 1);
    text[len] = 0;
    return len;
}

static void test_names(void)
{
    struct event_ring *events = make_events();
    static struct value value;
    char lock[LIMIT_DEPTH * (LIMIT_NAME_BYTES + 1)];
    char file[LIMIT_NAME_BYTES];
    struct process process = {.pid = UINT32_MAX, .start = 1};
    int bad = 0;
    const char *end;
    memset(process.comm, '\377', LIMIT_COMM_BYTES);
    for (int round = 0; round < 3000; round++) {
        /* At last the longest line that there can be. */
        bool last = round == 2999;
        size_t lock_len = last ? sizeof lock : 1 + below(below(10) ? 40 : sizeof lock - 1);
        size_t file_len = last ? sizeof file : 1 + below(sizeof file);
        for (size_t i = 0; i < lock_len; i++)
            lock[i] = last ? '\377' : (char)(1 + below(255));
        for (size_t i = 0; i < file_len; i++)
            file[i] = last ? '\377' : (char)(round < 256 ? round : 1 + (int)below(255));
        struct event event = {
            .time_ms = last ? INT64_MAX : (int64_t)below(1000) - 10,
            .index = UINT64_MAX,
            .what = "granted",
            .lock = {lock, lock_len},
            .file = {file, file_len},
            .token = UINT64_MAX,
            .kind = CLAIM_CREATE,
            .claim_mode = CLAIM_EXCLUSIVE,
            .cause = "converted",
            .setting = ".release",
            .value = {file, file_len < EVENT_VALUE_BYTES ? file_len : EVENT_VALUE_BYTES},
            .node = UINT64_MAX,
            .actor = {&process, UINT32_MAX},
            .by = {&process, UINT32_MAX},
        };
        uint64_t position = events->end;
        event_ring_add(events, &event);
        text[event_ring_read(events, &position, text, sizeof text - 1)] = 0;
        bool good = read_line(text, "lock", &value, &end) && !*end && value.len == lock_len &&
                    memcmp(value.bytes, lock, lock_len) == 0;
        good = good && read_line(text, "file", &value, &end) && value.len == file_len &&
               memcmp(value.bytes, file, file_len) == 0;
        bad += !good;
    }
    tap_equal(bad, 0, "3000 lines with hostile names are JSON, and give the names back");
    tap_ok(strlen(text) <= LIMIT_CONTROL_LINE_BYTES, "the longest line, %zu bytes, has room",
           strlen(text));
    free_events(events);
}

static void add_some(struct event_ring *events, uint64_t *index, int count)
{
    char name[LIMIT_NAME_BYTES];
    for (; count; count--) {
        size_t len = 1 + below(below(4) ? 20 : sizeof name);
        memset(name, below(2) ? 'a' : ' ', len);
        event_ring_add(events, &(struct event){.time_ms = 1700000000000,
                                               .index = ++*index,
                                               .what = "granted",
                                               .lock = {"/", 1},
                                               .file = {name, len}});
    }
}

static void test_wrap(void)
{
    struct event_ring *events = make_events();
    uint64_t index = 0;
    uint64_t bytes = 0;
    int bad = 0;
    for (int i = 0; i < 400; i++) {
        uint64_t before = events->end;
        add_some(events, &index, 50);
        bytes += events->end - before;
        bad += all_of(events) != events->end - events->begin ||
               count_lines(text, "event", "granted") < 1;
    }
    tap_equal(bad, 0, "the ring always holds whole lines only");
    tap_ok(events->begin > 0, "the ring has wrapped");
    tap_equal(events->end, bytes, "the ring's end is the total of all bytes written");
    tap_equal(events->count, index, "all events are counted");
    tap_ok(events->end - events->begin > LIMIT_EVENTS_BYTES - LIMIT_CONTROL_LINE_BYTES,
           "the ring is full except for one line");
    free_events(events);
}

/* The checkpoint brings back the positions of the last commit. */
static void test_take_over(void)
{
    struct event_ring *events = make_events();
    uint64_t index = 0;
    int bad = 0;
    for (int i = 0; i < 100; i++) {
        add_some(events, &index, 200);
        const struct event_ring committed = *events;
        const size_t len = all_of(events);
        char *before = memcpy(malloc(len), text, len);
        add_some(events, &(uint64_t){0}, (int)below(20));
        *events = committed;
        event_ring_take_over(events);
        const size_t left = all_of(events);
        bad += left > len || left + 30 * 1400 < len ||
               memcmp(text, before + len - left, left) != 0 || text[0] != '{';
        free(before);
    }
    tap_ok(events->begin > 0 && !bad, "a step that was not committed costs the oldest lines only");
    const struct event_ring committed = *events;
    add_some(events, &index, 20000);
    *events = committed;
    event_ring_take_over(events);
    tap_equal(all_of(events), 0, "an uncommitted step that went round the ring costs all lines");

    add_some(events, &index, 20000);
    memset(events->lines->ring, 'x', sizeof events->lines->ring);
    uint64_t position = events->begin + 1;
    tap_equal(event_ring_read_rest(events, &position, text), 0,
              "a damaged ring has no endless line");
    events->lines->reached = 0;
    event_ring_take_over(events);
    tap_equal(all_of(events), 0, "a ring that was not kept has no lines");
    free_events(events);
}

/* Reading through a handle */

struct reading {
    struct fixture *fixture;
    struct reader *reader;
    uint64_t offset;
};

static size_t read_some(struct reading *reading, char *buffer, size_t size)
{
    struct slab *readers = &reading->fixture->node->requests->readers;
    if (!reading->reader)
        reading->reader = slab_at(readers, slab_take(readers));
    size_t got = control__take_events(reading->fixture->node->requests, reading->reader,
                                      reading->offset, buffer, size);
    reading->offset += got;
    return got;
}

/* A follower and a writer that is faster or slower, at random. */
static void test_follower(void)
{
    struct fixture *fixture = fixture_open(&fixture_limits);
    struct event_ring *events = &fixture->node->requests->events;
    struct reading *reading = calloc(1, sizeof *reading);
    static char line[LIMIT_CONTROL_LINE_BYTES];
    static char buffer[70000];
    static struct value value;
    uint64_t index = 1000;
    uint64_t last = 0;
    size_t len = 0;
    int bad = 0;
    int lines = 0;
    int gaps = 0;
    reading->fixture = fixture;
    for (int round = 0; round < 3000; round++) {
        uint64_t begin = events->begin;
        add_some(events, &index, (int)below(below(20) ? 4 : 3000));
        gaps += events->begin > begin;
        size_t got = read_some(reading, buffer, 1 + below(below(10) ? 300 : 65536));
        for (size_t i = 0; i < got; i++) {
            line[len++] = buffer[i];
            if (buffer[i] != '\n')
                continue;
            const char *end;
            line[len] = 0;
            bad += !read_line(line, "index", &value, &end) || value.number <= last;
            last = value.number;
            lines++;
            len = 0;
        }
    }
    tap_equal(bad, 0, "each of %d lines is whole and newer than the one before", lines);
    tap_ok(gaps > 10 && lines > 1000, "the ring ran away from the reader %d times", gaps);
    free(reading);
    fixture_close(fixture);
}

static void test_half_line(void)
{
    struct fixture *fixture = fixture_open(&fixture_limits);
    struct event_ring *events = &fixture->node->requests->events;
    struct reading *reading = calloc(1, sizeof *reading);
    uint64_t index = 0;
    const char *end;
    reading->fixture = fixture;
    reading->offset = events->end;
    tap_equal(read_some(reading, text, 100), 0, "a read at the end returns nothing");
    add_some(events, &index, 1);
    size_t len = read_some(reading, text, 20);
    tap_equal(len, 20, "a short read returns the beginning of a line");
    add_some(events, &index, 20000);
    tap_ok(events->begin > reading->offset, "the ring has overwritten the half-read line");
    while (text[len - 1] != '\n')
        len += read_some(reading, text + len, 7);
    /* The last read may have returned the beginning of the next line. */
    const char *newline = memchr(text, '\n', len);
    text[newline - text + 1] = 0;
    tap_ok(read_line(text, NULL, NULL, &end), "the half-read line is read to its end");
    len = read_some(reading, text, 60000);
    text[len] = 0;
    tap_ok(strncmp(text, "{\"time\":", 8) == 0, "the next read begins with a whole line");

    reading->offset = events->end - 30;
    len = read_some(reading, text, 1000);
    tap_ok(len == 30 && text[len - 1] == '\n', "a seek to shortly before the end gives the rest");
    reading->offset = 1;
    len = read_some(reading, text, 1000);
    tap_ok(len == 1000 && strncmp(text, "{\"time\":", 8) == 0,
           "a seek to what is gone gives the oldest line");
    reading->offset = events->end + 1000;
    tap_equal(read_some(reading, text, 1000), 0, "a seek beyond the end gives nothing");
    free(reading);
    fixture_close(fixture);
}

/* What a node tells */

static const char *events_of(struct fixture *fixture)
{
    all_of(&fixture->node->requests->events);
    return text;
}

static int told(struct fixture *fixture, const char *key, const char *value)
{
    return count_lines(events_of(fixture), key, value);
}

static void test_told(void)
{
    struct fixture *fixture = fixture_open(&fixture_limits);
    uint64_t lock, inode, a, b;
    fixture_mkdir(fixture, NODE_ROOT_INODE, "l", &lock);
    tap_equal(told(fixture, "event", "restart"), 1, "the start is an event");
    tap_equal(told(fixture, "event", "mkdir"), 1, "mkdir is an event");
    fixture_create(fixture, lock, "f", false, 1, &inode, &a);
    fixture_create(fixture, lock, "f", false, 2, &inode, &b);
    fixture_flock(fixture, 1, inode, a, NODE_FLOCK_EXCLUSIVE, false, 1);
    tap_equal(told(fixture, "event", "granted"), 1, "a grant is an event");
    fixture_flock(fixture, 2, inode, b, NODE_FLOCK_SHARED, true, 2);
    tap_equal(told(fixture, "event", "queued"), 1, "a wait is an event");
    fixture_step(fixture,
                 &(struct node_event){.type = NODE_EVENT_INTERRUPT, .interrupt = {.slot = 2}});
    tap_equal(told(fixture, "event", "unqueued"), 1, "the end of a wait is an event");
    tap_equal(told(fixture, "cause", "cancelled"), 1, "the end of a wait has its cause");
    tap_equal(fixture->node->requests->counts.waits_interrupted, 1,
              "an interrupted wait is counted");
    fixture_flock(fixture, 2, inode, b, NODE_FLOCK_SHARED, true, 2);
    fixture_release(fixture, inode, a);
    tap_equal(told(fixture, "event", "released"), 1, "a release is an event");
    tap_equal(told(fixture, "event", "granted"), 2, "the grant to the waiter is an event");
    tap_equal(told(fixture, "lock", "/l"), 7, "all events except the restart name the lock");
    struct node_request force = {.op = NODE_OP_IOC_FORCE, .inode = inode};
    fixture_create(fixture, lock, "f", false, 3, &inode, &force.handle);
    fixture_request(fixture, force, 3, 3);
    tap_equal(told(fixture, "event", "lost"), 1, "a loss by force is an event");
    tap_equal(told(fixture, "cause", "forced"), 1, "a loss by force has the cause `forced`");
    tap_equal(told(fixture, "by_comm", "test"), 1, "a loss by force names the forcing process");
    tap_equal(fixture->node->requests->counts.lost_forced, 1, "a loss by force is counted");
    tap_equal(told(fixture, "event", "setting"), 0, "no setting was changed");
    size_t before = fixture->node->requests->events.count;
    tap_equal(fixture_create(fixture, lock, "g", true, 4, NULL, NULL), 0, "a create succeeds");
    tap_equal(fixture_create(fixture, lock, "h", true, 5, NULL, NULL), -EEXIST,
              "a second create is refused");
    tap_equal(fixture->node->requests->counts.refusals[REFUSED_EEXIST], 1,
              "the refusal is counted");
    tap_equal(fixture->node->requests->events.count, before + 1, "the refusal is no event");

    fixture_restart(fixture, &fixture_limits);
    tap_equal(told(fixture, "event", "lost"), 1, "a loss by a restart is an event");
    tap_equal(told(fixture, "cause", "restart"), 1, "a loss by a restart has the cause `restart`");
    tap_equal(told(fixture, "event", "granted"), 0,
              "a new daemon has no events from before its start");
    tap_equal(fixture->node->requests->counts.lost_by_restart, 1, "a loss by a restart is counted");
    fixture_close(fixture);
}

/* locks */

static uint64_t open_control(struct fixture *fixture, const char *name, uint64_t *ret_inode)
{
    uint64_t directory;
    fixture_lookup(fixture, NODE_ROOT_INODE, ".lockfs", &directory);
    fixture_lookup(fixture, directory, name, ret_inode);
    struct node_request open = {.op = NODE_OP_OPEN, .inode = *ret_inode};
    return fixture_request(fixture, open, 0, 1)->handle;
}

static size_t read_control(struct fixture *fixture, uint64_t inode, uint64_t handle,
                           uint64_t offset, uint32_t size, char *buffer)
{
    struct node_request read = {.op = NODE_OP_READ,
                                .inode = inode,
                                .handle = handle,
                                .read = {.offset = offset, .size = size}};
    const struct node_reply *reply = fixture_request(fixture, read, 0, 1);
    memcpy(buffer, fixture->data[0], reply->data.len);
    return reply->data.len;
}

enum { HELD = 2000 };

/* Claims that are held all the time are listed once, whoever comes and goes meanwhile. */
static void test_locks(void)
{
    struct node_limits limits = fixture_limits;
    limits.table.claims = limits.handles = HELD + 100;
    limits.table.names_bytes = 1 << 20;
    limits.inodes = 4 * HELD;
    limits.pending_entries = 1 << 15;
    limits.pending_bytes = 64 << 20;
    struct fixture *fixture = fixture_open(&limits);
    uint64_t lock, inode, handle, other_inode, other = 0;
    char name[32];
    static char listing[1 << 20];
    static bool seen[HELD];
    fixture_mkdir(fixture, NODE_ROOT_INODE, "far", &lock);
    for (int i = 0; i < HELD; i++) {
        snprintf(name, sizeof name, "claim-%d", i);
        if (fixture_create(fixture, NODE_ROOT_INODE, name, true, 1, NULL, NULL) != 0)
            tap_ok(false, "claim %d is granted", i);
    }
    fixture_create(fixture, lock, "f x", true, 7, NULL, NULL);
    handle = open_control(fixture, "locks", &inode);
    size_t len = 0;
    size_t got;
    for (int i = 0;
         (got = read_control(fixture, inode, handle, len, 1 + below(300), listing + len)); i++) {
        len += got;
        if (other)
            fixture_release(fixture, other_inode, other);
        snprintf(name, sizeof name, "passing-%d", i);
        fixture_create(fixture, NODE_ROOT_INODE, name, true, 1, &other_inode, &other);
    }
    listing[len] = 0;
    int held = 0;
    int bad = 0;
    int twice = 0;
    char *next = strchr(listing, '\n') + 1;
    *strchr(listing, '\n') = 0;
    tap_ok(strncmp(listing, "index ", 6) == 0 && strstr(listing, " age_ms 0"),
           "the listing begins with its index and age: %s", listing);
    while (*next) {
        char path[64], file[64];
        int number;
        char *line = next;
        next = strchr(line, '\n') + 1;
        next[-1] = 0;
        if (strcmp(line, "lock / unlimited") == 0 || strncmp(line, "index ", 6) == 0)
            continue;
        if (sscanf(line, "holder %63s %*d exclusive 1 %*d 0 0 %63s test", path, file) != 2) {
            tap_note("%s", line);
            bad++;
        } else if (sscanf(file, "claim-%d", &number) == 1) {
            twice += seen[number];
            seen[number] = true;
            held++;
        } else if (strncmp(file, "passing-", 8) != 0) {
            bad += strcmp(path, "/far") != 0 || strcmp(file, "f\\040x") != 0;
            held += HELD;
        }
    }
    tap_equal(bad, 0, "each line is whole");
    tap_equal(held, 2 * HELD, "%d claims are listed, and one in another lock", HELD);
    tap_equal(twice, 0, "no claim is listed twice");
    tap_ok(!fixture->failed, "the node survives the listing");
    fixture_close(fixture);
}

enum { FREE_LOCKS = LIMIT_LOCKS_STEPS + 100 };

/* One read examines only a part of many free locks. */
static void test_thin_locks(void)
{
    struct node_limits limits = fixture_limits;
    limits.table.locks = FREE_LOCKS + 10;
    limits.table.names_bytes = 1 << 20;
    limits.inodes = 2 * FREE_LOCKS;
    limits.pending_entries = 1 << 16;
    limits.pending_bytes = 64 << 20;
    struct fixture *fixture = fixture_open(&limits);
    uint64_t lock, inode, handle;
    char name[32];
    char listing[1024];
    for (int i = 0; i < FREE_LOCKS; i++) {
        snprintf(name, sizeof name, "free-%d", i);
        fixture_mkdir(fixture, NODE_ROOT_INODE, name, &lock);
    }
    fixture_create(fixture, lock, "last of all", true, 1, NULL, NULL);
    handle = open_control(fixture, "locks", &inode);
    size_t len = read_control(fixture, inode, handle, 0, 1000, listing);
    listing[len] = 0;
    tap_ok(strncmp(listing, "index ", 6) == 0 && !strstr(listing, "holder"),
           "the first read has no holder");
    size_t first = len;
    len += read_control(fixture, inode, handle, len, 1000, listing + len);
    listing[len] = 0;
    tap_ok(strstr(listing + first, "holder /free-"), "the second read has the holder");
    tap_equal(read_control(fixture, inode, handle, len, 1000, listing), 0,
              "the third read is at the end");
    fixture_close(fixture);
}

/* The control files show the known state also while the log stalls. */
static void test_stalled(void)
{
    struct fixture *fixture = fixture_open(&fixture_limits);
    uint64_t inode, handle;
    char listing[1024];
    fixture_create(fixture, NODE_ROOT_INODE, "f", true, 1, NULL, NULL);
    fixture->auto_persist = false;
    tap_equal(fixture_create(fixture, NODE_ROOT_INODE, "g", true, 2, NULL, NULL), -EINPROGRESS,
              "the log does not answer");
    fixture->now_ms += 5000;
    fixture_step(fixture, &(struct node_event){.type = NODE_EVENT_TIMER});
    tap_equal(fixture->node->requests->counts.refusals[REFUSED_ETIMEDOUT], 1, "a request gives up");
    handle = open_control(fixture, "locks", &inode);
    listing[read_control(fixture, inode, handle, 0, sizeof listing - 1, listing)] = 0;
    tap_ok(strstr(listing, "age_ms 5000\nlock / unlimited\nholder / 1 exclusive 1 1 0 "),
           "`locks` is readable while the log stalls");
    handle = open_control(fixture, "events", &inode);
    tap_ok(read_control(fixture, inode, handle, 0, sizeof listing, listing) > 100,
           "`events` is readable while the log stalls");
    handle = open_control(fixture, "metrics", &inode);
    tap_ok(read_control(fixture, inode, handle, 0, sizeof listing, listing) > 100,
           "`metrics` is readable while the log stalls");
    fixture_close(fixture);
}

int main(void)
{
    const char *given = getenv("SEED");
    seed = given ? strtoull(given, NULL, 10) : 20261121;
    printf("# SEED=%llu\n", (unsigned long long)seed);
    seed = seed * 2654435761u | 1;
    test_names();
    test_wrap();
    test_take_over();
    test_follower();
    test_half_line();
    test_told();
    test_locks();
    test_thin_locks();
    test_stalled();
    return tap_done();
}
