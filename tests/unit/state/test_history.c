/*
 * Tests the history in the lock table: what it records, what it drops, and how snapshots preserve
 * it (rule C26).
 */
#include <string.h>

#include "fs/state/files/inodes.h"
#include "fs/state/jobs/history.h"
#include "fs/state/queries.h"
#include "fs/state/saving/backup.h"
#include "fs/state/saving/snapshot.h"
#include "tests/lib/span_of.h"
#include "tests/lib/table_fixture.h"
#include "tests/lib/tap.h"

enum { DAY_MS = 24 * 3600 * 1000, PAGES = 48, ALICE = 1000, BOB = 1001, LEARNER = 3 };
#define START_MS INT64_C(1766484000000)

static struct table_fixture *fixture;
static int64_t now_ms;

static struct command_result say(uint64_t node, struct command command)
{
    command.stamp_ms = now_ms;
    return table_fixture_submit(fixture, node, command);
}

/* A command of the process 9 of a user. */
static struct command_result ask(uint64_t node, uint32_t uid, struct command command)
{
    command.caller = (struct caller){uid, uid};
    command.process = (struct process){.pid = 9, .comm = "asker"};
    return say(node, command);
}

/* What a walk has found. Each event is a line of its type, its cause and its texts. */
struct found {
    char lines[PAGES * LIMIT_HISTORY_PAGE_BYTES];
    struct text text;
    struct history_head last;
    uint32_t count;
    bool is_ordered;
};

static struct found found;

static bool note(void *context, const struct history_event *event)
{
    (void)context;
    found.is_ordered = found.is_ordered && event->head.seq > found.last.seq;
    found.last = event->head;
    found.count++;
    text_string(&found.text, event_name(event->head.type));
    if (event->head.cause) {
        text_string(&found.text, ":");
        text_string(&found.text, event_cause_name(event->head.cause));
    }
    for (size_t key = 0; key < HISTORY_KEYS; key++) {
        text_string(&found.text, event->texts[key].len ? " " : "");
        text_add(&found.text, event->texts[key]);
    }
    text_string(&found.text, "\n");
    return true;
}

static const char *walk_after(uint64_t seq)
{
    found.text = (struct text){.data = found.lines, .size = sizeof found.lines - 1};
    found.last = (struct history_head){.seq = seq};
    found.count = 0;
    found.is_ordered = true;
    history_walk(fixture->table, seq, note, NULL);
    found.lines[found.text.len] = '\0';
    return found.lines;
}

static bool has(const char *text)
{
    return strstr(walk_after(0), text) != NULL;
}

/* Compares the events since the last walk. */
static void told(const char *lines, const char *label)
{
    if (!tap_ok(strcmp(walk_after(found.last.seq), lines) == 0, "%s", label))
        tap_note("got:\n%s", found.lines);
}

static void join(uint64_t node, const char *name, bool is_learner)
{
    ask(1, 0,
        (struct command){.type = COMMAND_INVITE,
                         .invite.number = 2 * node + 1,
                         .invite.uses = 1,
                         .invite.valid_ms = JOIN_TOKEN_FOR_EVER,
                         .invite.learner = is_learner});
    say(1, (struct command){.type = COMMAND_JOIN,
                            .member.join_token = 2 * node + 1,
                            .member.identity = 100 + node,
                            .member.address = span_of("10.0.0.9")});
    table_fixture_start(fixture, node, (uint8_t)node);
    say(node, (struct command){.type = COMMAND_DESCRIBE, .describe.host = span_of(name)});
}

/* The voters `one` and `two`, and a learner. */
static void begin(void)
{
    struct lock_table_limits limits = table_fixture_limits;
    limits.history_pages = PAGES;
    if (fixture)
        table_fixture_close(fixture);
    fixture = table_fixture_open_with(&limits);
    now_ms = START_MS;
    say(0, (struct command){.type = COMMAND_SETTINGS, .cluster.ttl_ms = 10000});
    say(0, (struct command){.type = COMMAND_CREATE_DEFAULT_DIRECTORY,
                            .name = span_of("files"),
                            .mkdir.mode = 0777});
    say(0, (struct command){.type = COMMAND_MEMBER, .member.id = 1, .member.identity = 101});
    table_fixture_start(fixture, 1, 1);
    say(1, (struct command){.type = COMMAND_DESCRIBE, .describe.host = span_of("one")});
    join(2, "two", false);
    join(LEARNER, "guest", true);
    walk_after(0);
}

static uint64_t make_lock(uint64_t parent, const char *name)
{
    return ask(1, 0, (struct command){.type = COMMAND_MKDIR, .lock = parent, .name = span_of(name)})
        .lock;
}

static uint64_t take(uint64_t node, uint32_t uid, uint64_t lock, enum claim_kind kind)
{
    struct command command =
        table_fixture_acquire(lock, "x", 5, kind, CLAIM_EXCLUSIVE, kind == CLAIM_FLOCK);
    command.uid = command.account = uid;
    return say(node, command).token;
}

static void give_back(uint64_t node)
{
    say(node, (struct command){.type = COMMAND_RELEASE, .handle = 5});
}

static void use(uint64_t node, uint32_t uid, uint64_t lock, int64_t ms)
{
    take(node, uid, lock, CLAIM_FLOCK);
    now_ms += ms;
    give_back(node);
}

static void revoke_at(uint64_t node, uint32_t uid, uint64_t lock)
{
    ask(node, uid, (struct command){.type = COMMAND_FORCE, .lock = lock, .name = span_of("x")});
}

static void expire(uint64_t node, uint64_t token)
{
    say(0, (struct command){.type = COMMAND_EXPIRE_CLAIM,
                            .token = token,
                            .session.node = node,
                            .session.incarnation = fixture->incarnations[node]});
}

static void test_claims(void)
{
    begin();
    const uint64_t lock = make_lock(make_lock(LOCK_TABLE_ROOT, "a"), "b");
    told("mkdir /a one 0 9 asker\nmkdir /a/b one 0 9 asker\n", "mkdir is recorded with its caller");
    take(1, ALICE, lock, CLAIM_FLOCK);
    take(2, BOB, lock, CLAIM_FLOCK);
    take(1, ALICE, lock, CLAIM_FLOCK);
    told("granted /a/b x one test\n",
         "a grant is recorded, but neither a wait nor a repeated request");
    now_ms += 70;
    give_back(1);
    told("released:released /a/b x one test\ngranted /a/b x two test\n",
         "a release comes before the grant to the waiter");
    const uint64_t token = found.last.token;
    now_ms += 5;
    revoke_at(1, 0, lock);
    ask(1, 0, (struct command){.type = COMMAND_DECLARE_DEAD, .token = token});
    told("revoked /a/b x two test one 0 9 asker\ndeclared_dead:forced /a/b x two test one 0 9 "
         "asker\nlost:forced /a/b x two test one 0 9 asker\n",
         "a break and a declaration of death name their caller and machine");
    tap_ok(found.last.since_ms == START_MS + 70 && found.last.time_ms == START_MS + 75 &&
               found.last.uid == BOB && found.last.token == token,
           "a loss has the token, the user and the time of its grant");
    ask(1, BOB,
        (struct command){.type = COMMAND_UNLINK,
                         .lock = lock,
                         .name = span_of("x"),
                         .token = take(1, ALICE, lock, CLAIM_CREATE)});
    told("granted /a/b x one test\nlost:unlinked /a/b x one test one 1001 9 asker\n",
         "an unlink by another process is a loss, and names that process");
    struct command labelled = table_fixture_acquire(lock, "x", 5, CLAIM_FLOCK, CLAIM_SHARED, false);
    labelled.claim.label = (struct label){span_of("dump.sh"), span_of("nightly")};
    say(2, labelled);
    table_fixture_start(fixture, 2, 2);
    told("granted /a/b x two dump.sh nightly\nlost:restart /a/b x two dump.sh nightly\nrestart "
         "two\n",
         "a restart is recorded with its losses, and a label replaces the process's name");
}

static void test_manual_claims(void)
{
    begin();
    const uint64_t lock = make_lock(LOCK_TABLE_ROOT, "a");
    struct command keep = {.type = COMMAND_KEEP,
                           .lock = lock,
                           .name = span_of("x"),
                           .handle = 5,
                           .token = take(2, 0, lock, CLAIM_FLOCK),
                           .manual = {5000, span_of("ops"), span_of("freeze"), false}};
    walk_after(0);
    say(2, keep);
    keep.type = COMMAND_GIVE_BACK;
    ask(1, 0, keep);
    told("kept /a x two freeze ops 5000\nreleased:released /a x two freeze ops one 0 9 asker\n",
         "a manual claim is recorded with its holder, reason, time and releaser");
    tap_equal(found.last.mode, HISTORY_MANUAL, "the mode of a manual claim is manual");
}

static void make_lockfile(uint64_t node, uint64_t directory, const char *name)
{
    say(node, (struct command){.type = COMMAND_FILE_CREATE,
                               .inode = directory,
                               .name = span_of(name),
                               .file.exclusive = true,
                               .process = {.pid = 7, .comm = "creator"}});
    now_ms += LIMIT_LOCKFILE_EMPTY_MS;
}

static void test_lockfiles(void)
{
    begin();
    const uint64_t files = lock_table_find(fixture->table, LOCK_TABLE_ROOT, span_of("files"));
    const struct command unlink = {
        .type = COMMAND_FILE_UNLINK, .inode = files, .name = span_of("a.lock")};
    make_lockfile(1, files, "data");
    make_lockfile(1, files, "a.lock");
    ask(1, 0, unlink);
    told("granted /files/a.lock one creator\nreleased:unlinked /files/a.lock one creator\n",
         "a lockfile is granted and released, and another file is neither");
    make_lockfile(1, files, "a.lock");
    ask(2, 0, unlink);
    told("granted /files/a.lock one creator\n"
         "lockfile_removed:unlinked /files/a.lock one creator two 0 9 asker\n",
         "a lockfile that another machine unlinks is recorded as removed by it");
    make_lockfile(1, files, "b.lock");
    make_lockfile(1, LOCK_TABLE_ROOT, "c.pid");
    walk_after(0);
    ask(2, 0,
        (struct command){.type = COMMAND_FILE_BREAK,
                         .lock = files,
                         .inode = lock_table_look_up(fixture->table, files, span_of("b.lock"))});
    say(0, (struct command){.type = COMMAND_EXPIRE_LOCKFILES,
                            .session.node = 1,
                            .session.incarnation = fixture->incarnations[1],
                            .session.silent_ms = LIMIT_TTL_MS});
    told("lockfile_removed:forced /files/b.lock one creator two 0 9 asker\n"
         "lockfile_removed:lease /c.pid one creator\n",
         "a lockfile that is broken or expires is recorded once");
}

/* Programs take a stale lockfile by renaming it, or by renaming their own file over it. */
static void test_renamed_lockfiles(void)
{
    begin();
    const uint64_t files = lock_table_find(fixture->table, LOCK_TABLE_ROOT, span_of("files"));
    struct command rename = {.type = COMMAND_FILE_RENAME,
                             .inode = files,
                             .file.old_directory = files,
                             .file.old_name = span_of("a.lock"),
                             .name = span_of("b.lock")};
    make_lockfile(1, files, "a.lock");
    make_lockfile(2, files, "b.lock");
    walk_after(0);
    ask(2, 0, rename);
    told("lockfile_removed:unlinked /files/a.lock one creator two 0 9 asker\n"
         "released:unlinked /files/b.lock two creator\n",
         "a lockfile that another machine renames is recorded as removed by it");
    rename.file.old_name = rename.name;
    rename.name = span_of("c.lock");
    make_lockfile(1, files, "c.lock");
    walk_after(0);
    ask(2, 0, rename);
    told("lockfile_removed:unlinked /files/c.lock one creator two 0 9 asker\n",
         "a lockfile that another machine replaces is recorded as removed by it");
    make_lockfile(1, files, "d.lock");
    walk_after(0);
    say(LEARNER, (struct command){.type = COMMAND_FILE_UNDO,
                                  .undo.incarnation = fixture->incarnations[1],
                                  .undo.seq = table_fixture_seq(fixture, 1)});
    told("lockfile_removed:cancelled /files/d.lock one creator guest\n",
         "a learner cannot pass off its removal of a lockfile as the creator's");
}

static void test_changes(void)
{
    begin();
    tap_ok(has("member one joined\nmember join_token_created one 0 9 asker\n"
               "member 10.0.0.9 admitted one\n"
               "member two joined\n"),
           "a join token and a join are recorded");
    const uint64_t lock = make_lock(LOCK_TABLE_ROOT, "a");
    const uint64_t token = take(2, 0, lock, CLAIM_FLOCK);
    walk_after(0);
    ask(1, 0,
        (struct command){.type = COMMAND_SET_LOCK,
                         .lock = lock,
                         .set.attributes = ATTRIBUTE_LIMIT | ATTRIBUTE_TTL | ATTRIBUTE_MTIME,
                         .set.limit = 3,
                         .set.ttl_ms = 1500});
    ask(2, 0, (struct command){.type = COMMAND_SET_TTL, .cluster.ttl_ms = 20000});
    ask(LEARNER, 0, (struct command){.type = COMMAND_SET_TTL, .cluster.ttl_ms = 30000});
    told("setting /a .limit 3 one 0 9 asker\nsetting /a .ttl 1.500 one 0 9 asker\n"
         "setting ttl 20 two 0 9 asker\n",
         "each accepted setting is recorded with its caller");
    ask(1, 0, (struct command){.type = COMMAND_LEAVE, .member.id = 2});
    ask(1, 0, (struct command){.type = COMMAND_LEAVE, .member.id = 2});
    say(0, (struct command){.type = COMMAND_LEFT, .member.id = 2});
    tap_ok(table_fixture_restore(fixture), "a snapshot has the history");
    expire(2, token);
    told("member two leaves one 0 9 asker\nmember two left\nlost:lease /a x two test\n",
         "a member that has left keeps its name in the losses that follow");
    backup_begin_cluster(fixture->table, &(struct backup_restoring){.time_ms = START_MS}, now_ms,
                         false, 0);
    told("restored\n", "a restore is recorded");
}

static void test_long_path(void)
{
    char name[LIMIT_NAME_BYTES + 1] = "";
    uint64_t lock = LOCK_TABLE_ROOT;
    begin();
    memset(name, 'n', LIMIT_NAME_BYTES);
    for (int i = 0; i < 6; i++)
        lock = make_lock(lock, name);
    take(1, 0, lock, CLAIM_FLOCK);
    tap_ok(has("nnn... x one test\n") && table_fixture_restore(fixture), "a very long path is cut");
}

static void test_busy_locks(void)
{
    begin();
    const uint64_t nightly = make_lock(LOCK_TABLE_ROOT, "nightly");
    const uint64_t busy = make_lock(LOCK_TABLE_ROOT, "busy");
    const uint64_t other = make_lock(LOCK_TABLE_ROOT, "other");
    use(1, 0, nightly, 0);
    use(1, BOB, other, 0);
    use(2, 0, busy, LIMIT_HISTORY_LONG_MS);
    expire(2, take(2, 0, busy, CLAIM_FLOCK));
    tap_equal(history_complete_after_ms(fixture->table, HISTORY_PLAIN), 0,
              "nothing is dropped yet");
    for (int i = 0; i < 20000; i++)
        use(1, 0, busy, 1);
    tap_ok(has("granted /nightly") && has("released:released /nightly"),
           "a busy lock does not displace a short claim on another one");
    tap_ok(has("released:released /busy x two") && has("lost:lease /busy x two"),
           "a busy lock displaces neither its own long claims nor its losses");
    tap_ok(!has("granted /busy x two") && found.count < 400,
           "a busy lock displaces its own short claims, and takes a quarter of the pages");
    tap_ok(found.is_ordered && found.last.time_ms == now_ms, "the newest event comes last");
    tap_ok(history_complete_after_ms(fixture->table, HISTORY_PLAIN) > START_MS &&
               !history_complete_after_ms(fixture->table, HISTORY_NOTABLE),
           "the history knows from when on each class is complete");
    for (int i = 0; i < 20000; i++) {
        use(1, 0, make_lock(LOCK_TABLE_ROOT, "many"), 1);
        ask(1, 0,
            (struct command){
                .type = COMMAND_RMDIR, .lock = LOCK_TABLE_ROOT, .name = span_of("many")});
    }
    tap_ok(has("released:released /busy x two") && has("granted /other"),
           "very many locks displace neither a long claim nor the claim of another user");
    const uint64_t last = found.last.seq;
    walk_after(last - 7);
    tap_ok(found.count == 7 && found.is_ordered, "a walk begins behind the event that it names");
}

static void test_floods(void)
{
    begin();
    const uint64_t lock = make_lock(LOCK_TABLE_ROOT, "a");
    expire(2, take(2, BOB, lock, CLAIM_FLOCK));
    take(2, ALICE, lock, CLAIM_FLOCK);
    revoke_at(1, 0, lock);
    give_back(2);
    for (int i = 0; i < 5000; i++) {
        const uint64_t token = take(1, ALICE, lock, CLAIM_FLOCK);
        revoke_at(1, ALICE, lock);
        say(1, (struct command){.type = COMMAND_LOSE, .token = token});
        /* A learner may name any user. */
        take(LEARNER, i % 2 ? BOB : (uint32_t)i, lock, CLAIM_FLOCK);
        table_fixture_start(fixture, LEARNER, LEARNER);
    }
    tap_ok(has("restart guest") && has("one 1000 9 asker") && found.count < 1000,
           "a user and a learner have caused more notable events than fit");
    tap_ok(has("revoked /a x two test one 0") && has("member two joined") && has("guest joined"),
           "floods displace neither a break by root nor changes of members");
    tap_ok(has("lost:lease /a x two"), "floods do not displace the loss of another user");
    for (uint32_t uid = 2000; uid < 2500; uid++)
        expire(1, take(1, uid, lock, CLAIM_FLOCK));
    tap_ok(has("revoked /a x two test one 0") && has("member two joined"),
           "more users than there are pages do not displace the events of root");
}

/* Whoever floods the history here makes root the holder in each event. */
static void test_floods_in_roots_name(void)
{
    begin();
    const uint64_t lock = make_lock(LOCK_TABLE_ROOT, "a");
    expire(2, take(2, 0, lock, CLAIM_FLOCK));
    for (int i = 0; i < 2000; i++) {
        const uint64_t token = take(1, 0, lock, CLAIM_FLOCK);
        revoke_at(1, ALICE, lock);
        say(1, (struct command){.type = COMMAND_LOSE, .token = token});
    }
    tap_ok(has("lost:lease /a x two") && has("lost:forced /a x one"),
           "a user who breaks root's claims does not displace root's other losses");

    begin();
    table_fixture_start(fixture, 2, 2);
    say(LEARNER, (struct command){.type = COMMAND_LEAVE, .member.id = LEARNER});
    say(0, (struct command){.type = COMMAND_LEFT, .member.id = LEARNER});
    for (int i = 0; i < 2000; i++)
        table_fixture_start(fixture, LEARNER, LEARNER);
    tap_ok(has("restart two") && has("restart 3"),
           "a learner that has left does not count as root");
}

/* Returns whether the history still has the first claim after so many more days of use. */
static bool has_after_days(uint64_t lock, int days, const char *text)
{
    for (int day = 0; day < days; day++)
        use(1, 0, lock, DAY_MS);
    return has(text);
}

static void test_age(void)
{
    begin();
    const uint64_t lock = make_lock(LOCK_TABLE_ROOT, "a");
    expire(2, take(2, 0, lock, CLAIM_FLOCK));
    const int64_t wrong_by_days[] = {3650, -3650, LIMIT_HISTORY_STEP_DAYS, -3, 20, INT32_MAX};
    for (size_t i = 0; i < 600; i++) {
        now_ms = START_MS + wrong_by_days[i / 100] * DAY_MS;
        take(1, ALICE, lock, CLAIM_FLOCK);
        now_ms = START_MS;
        give_back(1);
    }
    tap_ok(has("granted /a x two"), "a machine with a wrong clock makes no event old");
    tap_ok(has_after_days(lock, LIMIT_HISTORY_PLAIN_DAYS, "granted /a x two"),
           "a grant is kept for its days");
    tap_ok(!has_after_days(lock, LIMIT_HISTORY_PLAIN_DAYS / 4 + 1, "granted /a x two"),
           "a grant is dropped after a quarter more");
    tap_ok(has_after_days(lock, LIMIT_HISTORY_NOTABLE_DAYS - 2 * LIMIT_HISTORY_PLAIN_DAYS,
                          "lost:lease /a x two"),
           "a loss is kept much longer");
    tap_ok(!has_after_days(lock, LIMIT_HISTORY_NOTABLE_DAYS / 2, "lost:lease /a x two"),
           "a loss is dropped in the end");
}

/* Returns the digest after many events, with or without snapshots between them. */
static uint64_t live_long(bool restores)
{
    uint64_t locks[5];
    uint64_t rng_state = 1;
    bool is_restored = true;
    begin();
    for (size_t i = 0; i < 5; i++)
        locks[i] = make_lock(LOCK_TABLE_ROOT, &"abcde"[i]);
    for (int i = 0; i < 30000; i++) {
        rng_state = rng_state * 6364136223846793005u + 1442695040888963407u;
        const uint64_t node = 1 + (rng_state >> 33) % 3;
        const uint32_t uid = (uint32_t)(rng_state >> 40) % 23;
        if (rng_state >> 62)
            use(node, uid, locks[(rng_state >> 50) % 5], i % 100 ? 1 : DAY_MS);
        else
            expire(node, take(node, uid, locks[0], CLAIM_FLOCK));
        if (restores && i % 500 == 0)
            is_restored = table_fixture_restore(fixture) && is_restored;
    }
    walk_after(0);
    return is_restored && found.is_ordered ? lock_table_digest(fixture->table) : restores;
}

/* Restores the table with one byte changed, and walks over its history if that succeeds. */
static bool restores_with(struct table_fixture *into, size_t place, char change, size_t *ret_bytes)
{
    static char record[LIMIT_SNAPSHOT_RECORD_BYTES];
    static struct lock_table_cursor cursor;
    struct lock_table_restoring restoring = {.part = 0};
    memset(&cursor, 0, sizeof cursor);
    lock_table_clear(into->table);
    *ret_bytes = 0;
    for (size_t len; (len = lock_table_save(fixture->table, &cursor, record)) > 0;
         *ret_bytes += len) {
        if (place - *ret_bytes < len)
            record[place - *ret_bytes] ^= change;
        if (!lock_table_restore(into->table, &restoring, (struct span){record, len}))
            return false;
    }
    struct table_fixture *whole = fixture;
    fixture = into;
    walk_after(0);
    fixture = whole;
    return restoring.is_complete;
}

static void test_snapshots(void)
{
    enum { END_RECORD_BYTES = 5 }; /* it follows the last page of events */
    const uint64_t digest = live_long(false);
    tap_ok(live_long(true) == digest,
           "a table that is often restored from its snapshots drops the same events");
    size_t bytes;
    size_t ignored;
    size_t refused = 0;
    begin();
    expire(2, take(2, BOB, make_lock(LOCK_TABLE_ROOT, "a"), CLAIM_FLOCK));
    struct table_fixture *into = table_fixture_open_with(&fixture->limits);
    tap_ok(restores_with(into, 0, 0, &bytes), "an undamaged snapshot is restored");
    for (size_t place = 0; place < bytes; place++)
        for (int bit = 0; bit < 8; bit += 3)
            refused += !restores_with(into, place, (char)(1 << bit), &ignored);
    tap_ok(refused > 0, "each damaged snapshot is refused, or its history can be read");
    tap_ok(restores_with(into, bytes - END_RECORD_BYTES - 1, 1, &ignored) &&
               lock_table_digest(into->table) != lock_table_digest(fixture->table),
           "the digest covers the texts of events");
    table_fixture_close(into);
}

int main(void)
{
    test_claims();
    test_manual_claims();
    test_lockfiles();
    test_renamed_lockfiles();
    test_changes();
    test_long_path();
    test_busy_locks();
    test_floods();
    test_floods_in_roots_name();
    test_age();
    test_snapshots();
    table_fixture_close(fixture);
    return tap_done();
}
