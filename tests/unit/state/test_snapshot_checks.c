/*
 * Tests each check that the loader makes of a snapshot's records. Every case changes a valid
 * snapshot in one respect, and expects a certain record to be refused. Random damage, as in
 * test_snapshot.c, cannot show that a check is missing, since a later check often refuses it too.
 */
#include <endian.h>
#include <string.h>

#include "fs/state/saving/description.h"
#include "tests/lib/table_fixture.h"
#include "tests/lib/tap.h"

enum { NEXT_ID = 1000, LAST_TOKEN = 50, REFERENCES = 64 };

/* clang-format off */
#define TEXT(text)         {text, sizeof(text) - 1}
#define NAMED(text)        .name = TEXT(text)
#define SPAN(text)         ((struct span)TEXT(text))
#define OF_NODE_1          .node = 1, .incarnation = 1
#define BYTES(first, last) .byte_range.range = {.start = (first), .end = (last), .exclusive = true}
#define WHOLE              BYTES(0, UINT64_MAX)
#define CLOSES             .release = RELEASE_CLOSE, .last_token = LAST_TOKEN
#define IS_DIRECTORY       .type = FILE_DIRECTORY, .links = 1

/* The valid snapshot: a name for each record, its part, and its members. References are ids. */
#define VALID_RECORDS(R) \
    R(TABLE, TABLE, .table = {.next_id = NEXT_ID, .token = LAST_TOKEN, .last_member = 5000, \
                              .history.seq = 9}) \
    R(MEMBER_1, MEMBERS, .member = {.id = 1, .identity = 1}) \
    R(MEMBER_2, MEMBERS, .member = {.id = 2, .identity = 2}) \
    R(SESSION_1, SESSIONS, .session = {OF_NODE_1, .seq = 5, .acked = 2, \
                                       .state = TABLE_SESSION_LIVE}) \
    R(SESSION_2, SESSIONS, .session = {.node = 1, .incarnation = 2}) \
    R(RESULT_1, RESULTS, .node = 1, .result.seq = 3) \
    R(RESULT_2, RESULTS, .node = 1, .result.seq = 4) \
    R(ROOT, LOCKS, .lock = {.id = 1, .release = RELEASE_NEVER}) \
    R(MUTEX, LOCKS, NAMED("mutex"), .lock = {.id = 3, .parent = 1, .limit = 1, CLOSES}) \
    R(INNER, LOCKS, NAMED("inner"), .lock = {.id = 5, .parent = 3, CLOSES}) \
    R(POOL, LOCKS, NAMED("pool"), .lock = {.id = 6, .parent = 1, .limit = 3, CLOSES}) \
    R(TOP, LOCKS, NAMED("top"), .lock = {.id = 7, .parent = 1, .release = RELEASE_NEVER}) \
    R(IN_MUTEX, FILES, NAMED("a"), .file = {.id = 10, .lock = 3}) \
    R(CREATED, FILES, NAMED("b"), .content = TEXT("12"), .file = {.id = 12, .lock = 5}) \
    R(IN_POOL, FILES, NAMED("c"), .file = {.id = 13, .lock = 6}) \
    R(DELAYED, FILES, NAMED("d"), .file = {.id = 14, .lock = 5}) \
    R(FCNTL_1, CLAIMS, OF_NODE_1, BYTES(10, 19), .range_set.since = 9, \
      .claim = {.order = 10, .kind = CLAIM_FCNTL, .file = 10}) \
    R(RANGE, CLAIMS, BYTES(30, 39), .claim.order = 10) \
    R(FCNTL_2, CLAIMS, OF_NODE_1, BYTES(50, 59), .range_set.since = 9, \
      .claim = {.order = 11, .kind = CLAIM_FCNTL, .file = 10, .handle = 1}) \
    R(CREATOR, CLAIMS, OF_NODE_1, WHOLE, .is_creator = true, \
      .claim = {.order = 12, .kind = CLAIM_CREATE, .file = 12, .handle = 2}) \
    R(FLOCK, CLAIMS, OF_NODE_1, WHOLE, .label.command = TEXT("sh"), \
      .claim = {.order = 13, .kind = CLAIM_FLOCK, .file = 13, .handle = 3, .slot_number = 1}) \
    R(BY_HAND_1, CLAIMS, WHOLE, \
      .claim = {.order = 14, .kind = CLAIM_FLOCK, .file = 13, .handle = 14}) \
    R(BY_HAND_2, CLAIMS, WHOLE, \
      .claim = {.order = 15, .kind = CLAIM_FLOCK, .file = 13, .handle = 15}) \
    R(WAITER_1, WAITERS, OF_NODE_1, WHOLE, \
      .claim = {.order = 20, .kind = CLAIM_FLOCK, .file = 13, .handle = 20}) \
    R(WAITER_2, WAITERS, OF_NODE_1, BYTES(10, 19), \
      .claim = {.order = 21, .kind = CLAIM_FCNTL, .file = 10, .handle = 21, .owner = 1}) \
    R(LOCK_DELAY, DELAYS, .delay = {.id = 22, .lock = 3}) \
    R(FILE_DELAY, DELAYS, .delay = {.id = 23, .lock = 5, .file = 14}) \
    R(MANUAL_1, MANUALS, .claim.order = 14, .manual.id = 24) \
    R(MANUAL_2, MANUALS, .claim.order = 15, .manual.id = 25) \
    R(ROOT_INODE, INODES, .inode = {.id = 1, .lock = 1, IS_DIRECTORY}) \
    R(TOP_INODE, INODES, .inode = {.id = 7, .lock = 7, IS_DIRECTORY}) \
    R(PARENT, INODES, .inode = {.id = 30, .lock = 1, IS_DIRECTORY}) \
    R(CHILD, INODES, .inode = {.id = 31, .lock = 1, IS_DIRECTORY}) \
    R(ORPHAN, INODES, .inode = {.id = 32, .lock = 1}) \
    R(UNLINKED, INODES, .inode = {.id = 33, .lock = 1, .role = ROLE_UNLINKED}) \
    R(PLAIN, INODES, .size = sizeof page + 1, .content = {page, sizeof page}, \
      .inode = {.id = 34, .lock = 1, .links = 1, .inherited_lock = 33}) \
    R(PAGE_2, INODES, .offset = sizeof page, .content = TEXT("x"), .inode.id = 34) \
    R(PARENT_NAME, DENTRIES, NAMED("parent"), .dentry = {.id = 40, .directory = 1, .inode = 30}) \
    R(CHILD_NAME, DENTRIES, NAMED("child"), .dentry = {.id = 41, .directory = 30, .inode = 31}) \
    R(FORMER_NAME, DENTRIES, NAMED("former"), \
      .dentry = {.id = 42, .directory = 1, .inode = 32, .is_former = true}) \
    R(LOCKFILE, DENTRIES, NAMED("x.lock"), OF_NODE_1, \
      .dentry = {.id = 43, .directory = 1, .inode = 34}) \
    R(HOLDER, HOLDERS, .holder = {.id = 50, .state = HOLDER_LIVES, .dentry = 43, .fence.key = 50}) \
    R(LOSER, HOLDERS, .holder = {.id = 51, .state = HOLDER_LOST}) \
    R(JOB_1, JOBS, NAMED("/a"), .job = {.id = 60, .tallies_count = 1, .tallies = { \
      {.attempts = 1, .begin_s = 10, .first_due_s = 11, .last_due_s = 12, .end_s = 20}}}) \
    R(JOB_2, JOBS, NAMED("/b"), .job.id = 61) \
    R(RUN_1, RUNS, .run = {.id = 62, .job = 60, .end = RUN_EXITED}) \
    R(RUN_2, RUNS, .run = {.id = 63, .job = 60}) \
    R(EVENTS, HISTORY, .content = {(const char *)&event, sizeof event}) \
    R(END, END, .count = 0)

#define AS_NAME(name, part, ...)   name,
#define AS_PART(name, part, ...)   PART_##part,
#define AS_RECORD(name, part, ...) {__VA_ARGS__},
/* clang-format on */

enum record { VALID_RECORDS(AS_NAME) RECORDS };

static const char page[LIMIT_CONTENT_BYTES];
static struct {
    struct history_head head;
    uint8_t text[8];
} event;
static const enum snapshot_part parts[] = {VALID_RECORDS(AS_PART)};
static const struct saved valid[] = {VALID_RECORDS(AS_RECORD)};

/* What a case may change. At first, `it` is the record that must be refused. */
static struct saved records[RECORDS];
static struct saved *it;
static struct lock_table_limits limits;
static enum record missing;
/* `it` is loaded this many more times, each time after a call of `advance`. */
static uint32_t repeats;
static void (*advance)(void);

/* The encoder turns slots into ids. In this table, the two are equal. */
static struct lock_table *references;

static struct lock_table *new_table(void)
{
    return lock_table_init(calloc(1, lock_table_size(&limits)), &limits);
}

static void make_references(void)
{
    limits = table_fixture_limits;
    limits.locks = limits.files = limits.jobs = REFERENCES;
    references = new_table();
    struct slab *slabs[] = {&references->locks, &references->files, &references->inodes,
                            &references->dentries, &references->jobs};
    for (size_t i = 0; i < sizeof slabs / sizeof(struct slab *); i++)
        for (uint32_t slot; (slot = slab_take(slabs[i]));)
            *(uint64_t *)slab_at(slabs[i], slot) = slot;
}

static void reset(enum record record)
{
    memcpy(records, valid, sizeof records);
    it = &records[record];
    limits = table_fixture_limits;
    limits.locks = REFERENCES;
    limits.history_pages = 3;
    missing = RECORDS;
    repeats = 0;
    event.head =
        (struct history_head){.seq = htole64(1), .bytes = htole32(sizeof event), .type = 1};
    event.text[0] = 0;
    event.text[1] = sizeof event.text - HISTORY_TEXT_HEAD_BYTES;
}

/* Returns the first record that is refused, or RECORDS. */
static enum record load(void)
{
    static char bytes[LIMIT_SNAPSHOT_RECORD_BYTES];
    struct lock_table *table = new_table();
    struct lock_table_restoring restoring = {0};
    enum record at = TABLE;

    while (at < RECORDS) {
        at += at == missing;
        const size_t len = saved_encode(references, parts[at], &records[at], bytes);
        if (!lock_table_restore(table, &restoring, (struct span){bytes, len}))
            break;
        records[END].count++;
        if (&records[at] == it && repeats) {
            repeats--;
            advance();
        } else {
            at++;
        }
    }
    free(table);
    return at;
}

static void expect_refused(enum record record, const char *name, const char *change)
{
    tap_equal(load(), record, "the record %s is refused with %s", name, change);
}

#define REFUSED(record, ...)                                                                       \
    (reset(record), __VA_ARGS__, expect_refused(record, #record, #__VA_ARGS__))

static void same_again(void)
{
}

static void next_member(void)
{
    it->member.id++;
}

static void next_level(void)
{
    it->lock.parent = (uint32_t)it->lock.id++;
}

static void next_range(void)
{
    it->byte_range.range.start += 20;
    it->byte_range.range.end += 20;
}

static void next_name(void)
{
    it->name = (struct span){page, ++it->dentry.id};
}

static void next_holder(void)
{
    it->holder.id++;
}

static void next_run(void)
{
    it->run.id++;
}

static void next_event(void)
{
    event.head.seq = htole64(le64toh(event.head.seq) + 1);
}

static void test_members_and_sessions(void)
{
    REFUSED(TABLE, it->table.next_id = LOCK_TABLE_ROOT);
    REFUSED(TABLE, it->count = 1000);
    REFUSED(TABLE, it->table.token = UINT64_MAX);
    REFUSED(TABLE, repeats = 1, advance = same_again);
    REFUSED(MEMBER_1, missing = TABLE);
    REFUSED(MEMBER_2, it->member.id = 1);
    REFUSED(MEMBER_2, it->member.id = 5001);
    REFUSED(MEMBER_2, it->member.identity = 0);
    REFUSED(MEMBER_2, repeats = LIMIT_MEMBERS - 1, advance = next_member);
    REFUSED(SESSION_2, it->session.node = 0);
    REFUSED(SESSION_2, it->session.acked = 1);
    REFUSED(SESSION_2, it->session.incarnation = 1);
    REFUSED(SESSION_2, it->session.state = TABLE_SESSION_LIVE);
    REFUSED(SESSION_2, it->session.node = 2, it->session.state = TABLE_SESSION_LIVE,
            limits.sessions = 2);
    REFUSED(RESULT_2, it->node = 2);
    REFUSED(RESULT_2, it->result.of.error = 1);
    REFUSED(RESULT_2, it->result.of.error = -4096);
    REFUSED(RESULT_2, it->result.seq = 2);
    REFUSED(RESULT_2, it->result.seq = 3);
    REFUSED(RESULT_2, it->result.seq = 6);
}

static void test_locks_and_files(void)
{
    REFUSED(ROOT, it->lock.id = 2);
    REFUSED(ROOT, it->lock.parent = 1);
    REFUSED(ROOT, it->name = SPAN("root"));
    REFUSED(ROOT, it->lock.charged_user.account = 1);
    REFUSED(INNER, it->lock.id = LOCK_TABLE_ROOT);
    REFUSED(INNER, repeats = LIMIT_DEPTH - 1, advance = next_level);
    REFUSED(POOL, it->lock.last_token++);
    REFUSED(POOL, it->lock.release = 0);
    REFUSED(POOL, it->lock.release = RELEASE_NEVER);
    REFUSED(POOL, it->lock.id = NEXT_ID);
    REFUSED(POOL, it->lock.id = 2);
    REFUSED(POOL, it->lock.id = 5);
    REFUSED(POOL, it->lock.parent = 0);
    REFUSED(POOL, it->name.len = 0);
    REFUSED(POOL, it->name = SPAN("mutex"));
    REFUSED(POOL, limits.locks = 3);
    REFUSED(POOL, limits.names_bytes = 10);
    REFUSED(IN_MUTEX, it->name = SPAN("inner"));
    REFUSED(IN_MUTEX, limits.names_bytes = 17);
    REFUSED(CREATED, limits.contents_bytes = 1);
    REFUSED(DELAYED, it->file.lock = 0);
    REFUSED(DELAYED, it->name.len = 0);
    REFUSED(DELAYED, it->name = SPAN("b"));
    REFUSED(DELAYED, it->file.id = NEXT_ID);
    REFUSED(DELAYED, it->file.id = 11);
    REFUSED(DELAYED, it->file.id = 13);
    REFUSED(END, missing = FILE_DELAY);
    REFUSED(END, records[DELAYED].content = SPAN("1"));
    REFUSED(END, it->count = 1);
    REFUSED(END, repeats = 1, advance = same_again);
}

static void test_claims(void)
{
    REFUSED(FCNTL_1, it->range_set.since = 11);
    REFUSED(FCNTL_1, it->range_set.since = 0);
    REFUSED(FCNTL_1, it->claim.file = 13);
    REFUSED(FCNTL_1, it->claim.kind = 0, it->claim.order = 0);
    REFUSED(RANGE, it->byte_range.range.end = 29);
    REFUSED(RANGE, it->byte_range.range.start = it->byte_range.range.end = 5);
    REFUSED(RANGE, repeats = 1000, advance = next_range);
    REFUSED(RANGE, missing = FCNTL_1, it->claim.order = 0,
            it->byte_range = valid[FLOCK].byte_range);
    REFUSED(FCNTL_2, it->claim.order = 10);
    REFUSED(FCNTL_2, it->range_set.since = 8);
    REFUSED(FCNTL_2, it->range_set.lost_at = 1);
    REFUSED(FCNTL_2, it->byte_range.range.start = 39);
    REFUSED(CREATOR, it->byte_range.range.exclusive = false);
    REFUSED(CREATOR, *it = valid[RANGE],
            it->byte_range.range.start = it->byte_range.range.end = 70);
    REFUSED(FLOCK, it->node = 2);
    REFUSED(FLOCK, it->claim.file = 0);
    REFUSED(FLOCK, it->claim.order = LAST_TOKEN + 1);
    REFUSED(FLOCK, it->byte_range.open = true);
    REFUSED(FLOCK, it->label.command = SPAN("\n"));
    REFUSED(FLOCK, it->label.reason = SPAN("\n"));
    REFUSED(FLOCK, it->claim.may_bypass_queue = true);
    REFUSED(FLOCK, it->claim.bypasses_queue = true);
    REFUSED(FLOCK, it->claim.deadlock = true);
    REFUSED(FLOCK, it->claim.ttl_is_chosen = true);
    REFUSED(FLOCK, it->claim.is_standby = true);
    REFUSED(FLOCK, it->claim.yields = true);
    REFUSED(FLOCK, it->is_creator = true);
    REFUSED(FLOCK, *it = valid[CREATOR], it->claim.order++);
    REFUSED(FLOCK, limits.claims = 1, limits.waiters = 2);
    REFUSED(BY_HAND_1, it->node = 2);
    REFUSED(BY_HAND_1, it->incarnation = 2);
    REFUSED(BY_HAND_1, it->claim.handle++);
    REFUSED(BY_HAND_1, it->claim.kind = CLAIM_CREATE);
    REFUSED(BY_HAND_1, it->byte_range.range.exclusive = false);
    REFUSED(BY_HAND_1, it->claim.revoked = true);
    REFUSED(BY_HAND_1, it->claim.slot_number = 1);
    REFUSED(MANUAL_1, it->claim.order = 9);
    REFUSED(MANUAL_1, it->claim.order = 13);
    REFUSED(MANUAL_1, it->manual.id = NEXT_ID);
    REFUSED(MANUAL_2, it->claim.order = 14);
    REFUSED(MANUAL_2, limits.claims = 1);
    REFUSED(END, missing = MANUAL_2);
}

static void test_waiters_and_delays(void)
{
    REFUSED(WAITER_1, it->node = it->incarnation = 0);
    REFUSED(WAITER_1, it->claim.kind = 0);
    REFUSED(WAITER_1, it->claim.kind = CLAIM_CREATE);
    REFUSED(WAITER_1, it->claim.file = 0);
    REFUSED(WAITER_1, it->claim.bypasses_queue = true);
    REFUSED(WAITER_1, it->claim.slot_number = 1);
    REFUSED(WAITER_1, it->claim.order = NEXT_ID);
    REFUSED(WAITER_1, limits.claims = 4, limits.waiters = 2);
    /* These byte ranges leave room for the range of only one waiter. */
    REFUSED(WAITER_2, limits.claims = 6, limits.waiters = 2, it = &records[RANGE], next_range(),
            next_range(), repeats = 4, advance = next_range);
    REFUSED(WAITER_2, it->claim.order = 20);
    REFUSED(WAITER_2, it->claim.kind = CLAIM_FLOCK);
    REFUSED(WAITER_2, limits.waiters = 1);
    REFUSED(LOCK_DELAY, it->delay.lock = 0);
    REFUSED(LOCK_DELAY, it->delay.file = 10);
    REFUSED(LOCK_DELAY, it->delay.file = 11);
    REFUSED(FILE_DELAY, it->delay.id = 22);
    REFUSED(FILE_DELAY, it->delay.id = NEXT_ID);
    REFUSED(FILE_DELAY, it->delay.file = 13);
    REFUSED(FILE_DELAY, it->delay.lock = 3, it->delay.file = 0);
}

static void test_inodes(void)
{
    REFUSED(TOP_INODE, it->inode.lock = 1);
    REFUSED(TOP_INODE, it->inode.id = it->inode.lock = 6);
    REFUSED(TOP_INODE, it->inode.type = FILE_PLAIN);
    REFUSED(TOP_INODE, it->inode.links = 0);
    REFUSED(CHILD, it->inode.inherited_lock = 29);
    REFUSED(CHILD, it->inode.role = ROLE_FLOCK_FILE);
    REFUSED(CHILD, it->inode.links = 2);
    REFUSED(CHILD, it->size = 1, it->content = SPAN("x"));
    REFUSED(ORPHAN, it->inode.former_id = 32);
    REFUSED(ORPHAN, it->inode.id = NEXT_ID);
    REFUSED(ORPHAN, it->inode.lock = 0);
    REFUSED(ORPHAN, it->inode.last_use = NEXT_ID);
    REFUSED(ORPHAN, limits.files = 4);
    REFUSED(UNLINKED, it->inode.id = 32);
    REFUSED(UNLINKED, it->inode.links = 1);
    REFUSED(UNLINKED, it->inode.type = FILE_DIRECTORY);
    REFUSED(PLAIN, it->inode.inherited_lock = NEXT_ID);
    REFUSED(PLAIN, it->inode.inherited_lock = 34);
    REFUSED(PLAIN, it->inode.inherited_lock = 32);
    REFUSED(PLAIN, it->inode.lock = 7);
    REFUSED(PLAIN, it->inode.role = ROLE_FLOCK_FILE, it->inode.links = 2);
    REFUSED(PLAIN, it->inode.links = limits.files);
    REFUSED(PLAIN, limits.file_bytes = sizeof page);
    REFUSED(PLAIN, it->content.len--);
    REFUSED(PAGE_2, it->offset--, it->content = SPAN("xy"));
    REFUSED(PAGE_2, it->inode.id = 32, it->content = valid[PLAIN].content);
    REFUSED(END, missing = PAGE_2);
    REFUSED(END, missing = TOP_INODE);
    REFUSED(END, records[PLAIN].inode.links = 2);
    REFUSED(END, records[UNLINKED].is_claimed = true);
}

static void test_names_and_holders(void)
{
    REFUSED(CHILD_NAME, it->dentry.id = 40);
    REFUSED(CHILD_NAME, it->dentry.id = NEXT_ID);
    REFUSED(CHILD_NAME, it->dentry.directory = 0);
    REFUSED(CHILD_NAME, it->dentry.directory = 7);
    REFUSED(CHILD_NAME, it->dentry.directory = 34);
    REFUSED(CHILD_NAME, it->dentry.inode = 0);
    REFUSED(CHILD_NAME, it->dentry.inode = 1);
    REFUSED(CHILD_NAME, it->name.len = 0);
    REFUSED(CHILD_NAME, records[PARENT].inode.links = 0);
    REFUSED(CHILD_NAME, repeats = limits.files, advance = next_name);
    REFUSED(FORMER_NAME, it->node = it->incarnation = 1);
    REFUSED(FORMER_NAME, it->dentry.inode = 34);
    REFUSED(FORMER_NAME, it->dentry.directory = 30);
    REFUSED(FORMER_NAME, repeats = 1, advance = next_name);
    REFUSED(LOCKFILE, it->name = SPAN("parent"));
    REFUSED(LOCKFILE, it->name = SPAN("former"));
    REFUSED(LOCKFILE, it->node = 2);
    REFUSED(LOCKFILE, it->dentry.lockfile.phase = LOCKFILE_AWAITS_PID);
    REFUSED(CHILD_NAME, it->dentry.lockfile.phase = LOCKFILE_OFFERED);
    REFUSED(HOLDER, it->holder.id = NEXT_ID);
    REFUSED(HOLDER, it->holder.state = 0);
    REFUSED(HOLDER, it->holder.dentry = 0);
    REFUSED(HOLDER, it->holder.dentry = 42);
    REFUSED(HOLDER, it->holder.fence.key = 51);
    REFUSED(LOSER, it->holder.id = 50);
    REFUSED(LOSER, it->holder.fence.key = 50);
    REFUSED(LOSER, it->holder.state = HOLDER_LIVES, it->holder.dentry = 43);
    REFUSED(LOSER, repeats = 900, advance = next_holder);
    REFUSED(END, records[FORMER_NAME].dentry.inode = 33);
    REFUSED(END, records[PARENT_NAME].node = records[PARENT_NAME].incarnation = 1);
    REFUSED(END, records[PARENT_NAME].dentry.directory = 31);
}

static void test_jobs_and_history(void)
{
    REFUSED(JOB_1, it->job.tallies[0].attempts = 0);
    REFUSED(JOB_1, it->job.tallies[0].begin_s = 12);
    REFUSED(JOB_1, it->job.tallies[0].first_due_s = 13);
    REFUSED(JOB_1, it->job.tallies[0].end_s = 12);
    REFUSED(JOB_2, it->job.id = 60);
    REFUSED(JOB_2, it->job.id = NEXT_ID);
    REFUSED(JOB_2, it->name.len = 0);
    REFUSED(JOB_2, it->name = SPAN("b"));
    REFUSED(JOB_2, it->name = SPAN("/a"));
    REFUSED(JOB_2, limits.jobs = 1);
    REFUSED(RUN_2, it->run.job = 0);
    REFUSED(RUN_2, it->run.id = 62);
    REFUSED(RUN_2, it->run.id = NEXT_ID);
    REFUSED(RUN_2, repeats = runs_in_progress_max(&limits), advance = next_run);
    REFUSED(EVENTS, it->page.place.kind = HISTORY_CLASSES);
    REFUSED(EVENTS, it->page.place.lane = HISTORY_LANES);
    REFUSED(EVENTS, it->page.day = 1);
    REFUSED(EVENTS, it->content.len = 0);
    REFUSED(EVENTS, it->content.len = 1);
    REFUSED(EVENTS, it->content.len--);
    REFUSED(EVENTS, repeats = limits.history_pages, advance = next_event);
    REFUSED(EVENTS, event.head.seq = 0);
    REFUSED(EVENTS, event.head.seq = htole64(10));
    REFUSED(EVENTS, event.head.type = 0);
    REFUSED(EVENTS, event.head.type = EVENT_TYPES);
    REFUSED(EVENTS, event.head.mode = HISTORY_MODES);
    REFUSED(EVENTS, event.head.cause = UINT8_MAX);
    REFUSED(EVENTS, event.text[0] = HISTORY_KEYS);
    REFUSED(EVENTS, event.text[1]++);
}

static bool decodes(struct span bytes)
{
    uint32_t part = PART_MEMBERS;
    return saved_decode(references, bytes, &part, it);
}

/* The encoder cannot produce these records, so they are written by hand. */
static void test_encoding(void)
{
    tap_ok(decodes(SPAN("\x12\x03\x62\x01x")), "a member with a name is decoded");
    tap_ok(!decodes(SPAN("\x12\x03\x62\x01\0")), "a name with a zero byte is refused");
    tap_ok(!decodes(SPAN("\x12\x03\x62\x02x")), "a field that exceeds its record is refused");
    tap_ok(!decodes(SPAN("\x12\x03\x62\x01xx")), "a byte after the record is refused");
    tap_ok(!decodes(SPAN("\x12\x03\x0a\x01x")), "text in the place of a number is refused");
    tap_ok(!decodes(SPAN("\x10\0")), "a number in the place of a record is refused");
    tap_ok(!decodes(SPAN("\x0a\0")), "a record of an earlier part is refused");
    tap_ok(!decodes(SPAN("\x1a\x03\x3a\x01x")), "a session with a short boot ID is refused");
    tap_ok(decodes(SPAN("\x3a\x02\x12\0")) && !decodes(SPAN("\x3a\x04\x12\0\x12\0")),
           "a claim's record may have only one byte range");
    tap_ok(!decodes(SPAN("\x3a\x04\x12\x02\x18\x02")), "a byte range with a bool of 2 is refused");
}

int main(void)
{
    make_references();
    reset(TABLE);
    tap_equal(load(), RECORDS, "the unchanged snapshot is loaded");
    test_members_and_sessions();
    test_locks_and_files();
    test_claims();
    test_waiters_and_delays();
    test_inodes();
    test_names_and_holders();
    test_jobs_and_history();
    test_encoding();
    free(references);
    return tap_done();
}
