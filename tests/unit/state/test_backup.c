/*
 * Tests backups as text (rule C14): a table that is restored from one has the same locks, settings
 * and counter of tokens, and a backup that was damaged or cut off anywhere is refused.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "fs/state/files/inodes.h"
#include "fs/state/queries.h"
#include "fs/state/saving/backup.h"
#include "tests/lib/table_fixture.h"
#include "tests/lib/tap.h"

static const struct lock_table_limits limits = {.locks = 32,
                                                .claims = 8,
                                                .waiters = 8,
                                                .sessions = 4,
                                                .results = 64,
                                                .files = 8,
                                                .file_bytes = 64 << 10,
                                                .names_bytes = 32768,
                                                .contents_bytes = 4096};

enum { TIME_MS = 1700000000 };

static const char odd_name[] = "second one\n\\\xff";

static struct lock_table *table_new(void)
{
    const size_t size = (lock_table_size(&limits) + 15) / 16 * 16;
    void *memory = aligned_alloc(16, size);
    memset(memory, 0, size);
    return lock_table_init(memory, &limits);
}

static void ignore(void *context, const struct effect *effect)
{
    (void)context;
    (void)effect;
}

static uint64_t seq;

static struct command_result apply(struct lock_table *table, struct command command)
{
    if (!command_is_leaders(command.type)) {
        command.node = command.incarnation = 1;
        command.seq = command.type == COMMAND_INCARNATION ? 0 : ++seq;
    }
    return lock_table_apply(table, &command, ignore, NULL);
}

static uint64_t make(struct lock_table *table, uint64_t parent, const char *name)
{
    return apply(table, (struct command){.type = COMMAND_MKDIR,
                                         .lock = parent,
                                         .name = {name, strlen(name)},
                                         .mkdir.mode = 01770,
                                         .uid = 7,
                                         .gid = UINT32_MAX})
        .lock;
}

/* The place of the first lock is used again by one that is in a later one. */
static struct lock_table *table_with_locks(void)
{
    struct lock_table *table = table_new();
    apply(table, (struct command){.type = COMMAND_INCARNATION});
    apply(table, (struct command){.type = COMMAND_SETTINGS,
                                  .cluster.ttl_ms = 20000,
                                  .cluster.election_ms = 500,
                                  .cluster.heartbeat_ms = 100,
                                  .cluster.max_drift_permille = 50});
    apply(table, (struct command){.type = COMMAND_SET_AWAY, .cluster.away_ms = 60000});
    make(table, LOCK_TABLE_ROOT, "first");
    const uint64_t second = make(table, LOCK_TABLE_ROOT, odd_name);
    apply(table,
          (struct command){.type = COMMAND_RMDIR, .lock = LOCK_TABLE_ROOT, .name = {"first", 5}});
    const uint64_t within = make(table, second, "within");
    apply(table, (struct command){.type = COMMAND_SET_FENCE, .cluster.fence = FENCE_ALL});
    apply(table, (struct command){.type = COMMAND_SET_FENCE, .lock = within});
    apply(table,
          (struct command){.type = COMMAND_SET_LOCK,
                           .lock = within,
                           .set.attributes = ATTRIBUTE_LIMIT | ATTRIBUTE_TTL | ATTRIBUTE_DELAY,
                           .set.limit = 3,
                           .set.ttl_ms = 60000,
                           .set.delay_ms = 1500});
    apply(table, (struct command){.type = COMMAND_ACQUIRE,
                                  .lock = within,
                                  .name = {"claim", 5},
                                  .handle = 1,
                                  .claim.kind = CLAIM_FLOCK,
                                  .claim.mode = CLAIM_EXCLUSIVE,
                                  .claim.ttl_ms = 10000});
    return table;
}

/* The whole text, ended by a zero byte. */
static char *save(const struct lock_table *table)
{
    struct text text = {.data = calloc(1, 1 << 16), .size = (1 << 16) - 1};
    struct backup_cursor cursor = {0};
    while (backup_save(table, &cursor, TIME_MS, &text))
        ;
    return text.data;
}

static bool restore(struct lock_table *table, const char *text)
{
    struct backup_restoring restoring = {0};
    while (*text) {
        const char *end = strchr(text, '\n');
        const size_t len = end ? (size_t)(end - text) + 1 : strlen(text);
        if (!backup_restore(table, &restoring, (struct span){text, len}))
            return false;
        text += len;
    }
    return restoring.is_whole && restoring.time_ms == TIME_MS;
}

static bool restores(const char *text)
{
    struct lock_table *table = table_new();
    const bool restored = restore(table, text);
    free(table);
    return restored;
}

static void test_same(void)
{
    struct lock_table *table = table_with_locks();
    struct lock_table *twin = table_new();
    char *text = save(table);
    struct lock_view lock;
    struct settings_view settings;
    tap_ok(strstr(text, "/within") > strstr(text, " 1770 "), "a lock follows its parent");
    tap_ok(restore(twin, text), "a backup is restored");
    tap_ok(lock_table_next_lock(twin, LOCK_TABLE_ROOT, 0, &lock) && lock.mode == 01770 &&
               lock.uid == 7 && lock.gid == UINT32_MAX && lock.limit == 1 &&
               strcmp(lock.name, odd_name) == 0,
           "a restored backup has locks of any name");
    tap_ok(lock_table_next_lock(twin, lock.id, 0, &lock) && lock.limit == 3 &&
               lock.ttl_ms == 60000 && lock.release == RELEASE_CLOSE && lock.delay_ms == 1500 &&
               lock.name_len == 6 && !lock.claims_count,
           "restored locks have their settings and no claims");
    settings = lock_table_get_settings(twin);
    tap_ok(settings.ttl_ms == 20000 && settings.max_drift_permille == 50,
           "a restored backup has the cluster's settings");
    tap_equal(settings.away_ms, 60000, "a restored backup has the setting `away`");
    tap_ok(lock.is_unfenced && lock_table_fence_of(twin, lock.parent) == FENCE_ALL,
           "a restored backup has `fence` and `.fence`");
    const struct lock_table_counts counts = lock_table_get_counts(twin);
    tap_equal(counts.locks, 3, "a restored backup has no other locks");
    tap_equal(counts.token, 1, "a restored backup has the counter of tokens");
    free(text);
    free(table);
    free(twin);
}

static void test_damage(void)
{
    struct lock_table *table = table_with_locks();
    char *text = save(table);
    const size_t len = strlen(text);
    size_t accepted = 0;
    for (size_t i = 0; i < len; i++) {
        for (int bit = 0; bit < 8; bit++) {
            text[i] = (char)(text[i] ^ 1 << bit);
            accepted += restores(text);
            text[i] = (char)(text[i] ^ 1 << bit);
        }
    }
    tap_equal(accepted, 0, "no backup with one wrong bit is restored");
    strcpy(text + len - 1, "0\n");
    tap_ok(!restores(text), "a checksum with a further digit is refused");
    for (size_t i = len; i-- > 0;) {
        text[i] = '\0';
        accepted += restores(text);
    }
    tap_equal(accepted, 0, "no truncated backup is restored");
    free(text);
    free(table);
}

static void give_files(struct lock_table *table, uint64_t lock)
{
    apply(table, (struct command){.type = COMMAND_SET_LOCK,
                                  .lock = lock,
                                  .set.attributes = ATTRIBUTE_RELEASE,
                                  .set.release = RELEASE_NEVER});
}

static uint64_t find(const struct lock_table *table, const char *name)
{
    return lock_table_find(table, LOCK_TABLE_ROOT, (struct span){name, strlen(name)});
}

static struct command_result on_file(struct lock_table *table, struct command command,
                                     const char *name)
{
    command.name = (struct span){name, strlen(name)};
    command.inode = find(table, "files");
    return apply(table, command);
}

static void test_pieces(void)
{
    static struct backup_reader reader;
    seq = 0;
    struct lock_table *table = table_with_locks();
    char *whole = save(table);
    const size_t len = strlen(whole);
    size_t wrong = 0;
    for (size_t i = 0; i < 4 * len; i++) {
        char buffer[50] = "";
        struct text piece = {.data = buffer, .size = sizeof buffer};
        const size_t offset = i * 37 % (len + 9);
        backup_read(table, &reader, TIME_MS, offset, &piece);
        wrong += piece.len != strnlen(whole + offset, sizeof buffer) ||
                 memcmp(buffer, whole + offset, piece.len) != 0;
    }
    tap_equal(wrong, 0, "reads at any offsets, in any order, return parts of one text");
    free(whole);
    free(table);
}

/* Backups of release 0.9.0 */

static void feed(struct lock_table *table, struct backup_restoring *restoring, const char *line)
{
    if (!backup_restore(table, restoring, (struct span){line, strlen(line)}))
        tap_ok(false, "this line is restored: %s", line);
}

static void test_mixed_moments(void)
{
    enum { LINKS = 2000 };
    static const char *const lines[] = {"lockfs-backup 1\n",
                                        "time 1\n",
                                        "settings 0 0 0 0 0\n",
                                        "lock /late/child 755 0 0 1 0 close 0\n",
                                        "lock /late 700 0 0 1 0 close 0\n",
                                        "lock /empty 755 0 0 0 0 never 0\n",
                                        "lock /empty/within 755 0 0 1 0 close 0\n",
                                        "lock /late/.fence 755 0 0 1 0 close 0\n",
                                        "lock /files 755 0 0 0 0 never 0\n",
                                        "file /files/.fence plain 644 7 7 0\n",
                                        "file /files/a plain 644 7 7 0\n",
                                        "data 1234\n",
                                        "file /files/b plain 644 7 7 0\n",
                                        "data 5678\n",
                                        "file /files/c plain 644 7 7 0\n"};
    struct lock_table_limits room = limits;
    room.files = 2 * LINKS;
    room.file_bytes = 4;
    struct lock_table *table = lock_table_init(calloc(1, lock_table_size(&room)), &room);
    struct backup_restoring restoring = {0};
    struct lock_view lock;
    struct inode_view file = {.links = 0};
    char line[64];
    for (size_t i = 0; i < sizeof lines / sizeof *lines; i++)
        feed(table, &restoring, lines[i]);
    for (int i = 1; i < LINKS; i++) {
        snprintf(line, sizeof line, "link /files/%d\n", i);
        feed(table, &restoring, line);
    }
    feed(table, &restoring, "token 1\n");
    snprintf(line, sizeof line, "end %016llx\n", (unsigned long long)restoring.cursor.sum);
    feed(table, &restoring, line);
    tap_ok(
        restoring.is_whole && restoring.left_out == 3,
        "a backup is restored without the bytes that do not fit, and names that are reserved now");
    tap_ok(lock_table_get_lock(table, find(table, "late"), &lock) && lock.mode == 0700 &&
               lock.locks_count == 1,
           "a lock may come before its parent");
    lock_table_get_inode(
        table, lock_table_look_up(table, find(table, "files"), (struct span){"c", 1}), &file);
    tap_equal(file.links, LINKS, "a file keeps all its names, however many it has");
    free(table);
}

static struct lock_table_counts begin_cluster(uint64_t token, uint32_t delay_ms, int64_t age_ms,
                                              uint32_t ttl_max_ms)
{
    struct lock_table *table = table_new();
    seq = 0;
    apply(table, (struct command){.type = COMMAND_INCARNATION});
    apply(table, (struct command){.type = COMMAND_TOKEN_FLOOR, .cluster.token_floor = token});
    apply(table, (struct command){.type = COMMAND_SET_LOCK,
                                  .lock = make(table, LOCK_TABLE_ROOT, "a"),
                                  .set.attributes = ATTRIBUTE_TTL | ATTRIBUTE_DELAY,
                                  .set.ttl_ms = 5000,
                                  .set.delay_ms = delay_ms});
    backup_begin_cluster(table, &(struct backup_restoring){.time_ms = TIME_MS}, TIME_MS + age_ms,
                         TIME_MS + age_ms < backup_earliest_ms(table), ttl_max_ms);
    const struct lock_table_counts counts = lock_table_get_counts(table);
    free(table);
    return counts;
}

static void test_new_cluster(void)
{
    const uint64_t time_us = (uint64_t)TIME_MS * 1000;
    tap_equal(begin_cluster(7, 0, 5, 0).token, time_us + 5000, "small tokens leap to the clock");
    tap_equal(begin_cluster(time_us, 0, -5, 0).token, time_us + LIMIT_TOKEN_GAP,
              "large tokens leap by 10^9");
    tap_equal(begin_cluster(time_us, 0, 5, 0).token, time_us + LIMIT_TOKEN_GAP + 5000,
              "tokens leap further when the same backup is restored later");
    tap_equal(begin_cluster(time_us, 0, LIMIT_TOKEN_GAP / 1000, 0).token, time_us + LIMIT_TOKEN_GAP,
              "tokens leap only to the clock once it is 10^9 above them");
    tap_equal(begin_cluster(7, 0, 0, LIMIT_TTL_MS).quarantine_ms, LIMIT_TTL_MS,
              "the quarantine lasts for the longest TTL");
    tap_equal(begin_cluster(7, LIMIT_DELAY_MS, 0, LIMIT_TTL_MS).quarantine_ms, LIMIT_TTL_MS,
              "the delay of one lock does not prolong the quarantine of all");
    tap_equal(begin_cluster(7, LIMIT_DELAY_MS, 0, 0).quarantine_ms, 0,
              "there is no quarantine if all others are stopped");
}

static struct command_result ask_for(struct table_fixture *fixture, uint64_t lock, const char *name,
                                     bool wait)
{
    const uint64_t handle = table_fixture_seq(fixture, 1) + 1;
    return table_fixture_submit(
        fixture, 1, table_fixture_acquire(lock, name, handle, CLAIM_FLOCK, CLAIM_EXCLUSIVE, wait));
}

static void test_delay_after_quarantine(uint32_t limit, enum command_type end)
{
    struct table_fixture *fixture = table_fixture_open();
    struct delay_view delay = {.id = 0};
    table_fixture_start(fixture, 1, 1);
    const uint64_t lock = table_fixture_mkdir(fixture, "slow");
    table_fixture_submit(fixture, 1,
                         (struct command){.type = COMMAND_SET_LOCK,
                                          .lock = lock,
                                          .set.attributes = ATTRIBUTE_LIMIT | ATTRIBUTE_DELAY,
                                          .set.limit = limit,
                                          .set.delay_ms = LIMIT_DELAY_MS});
    backup_begin_cluster(fixture->table, &(struct backup_restoring){.time_ms = TIME_MS}, TIME_MS,
                         false, LIMIT_TTL_MS);
    ask_for(fixture, lock, "waits", true);
    table_fixture_submit(fixture, command_is_leaders(end) ? 0 : 1, (struct command){.type = end});
    const bool granted = table_fixture_effect(fixture, EFFECT_GRANTED);
    const bool delayed = table_fixture_effect(fixture, EFFECT_DELAYED) &&
                         lock_table_next_delay_in(fixture->table, 0, 0, &delay);
    if (end == COMMAND_END_QUARANTINE) {
        tap_ok(granted && !delayed, "no delay follows a quarantine that the operator ends");
        table_fixture_close(fixture);
        return;
    }
    tap_ok(!granted && delayed && delay.delay_ms == LIMIT_DELAY_MS,
           "limit %u: the delay of a lock follows the quarantine", limit);
    tap_ok(table_fixture_restore(fixture), "limit %u: a snapshot has that delay", limit);
    tap_ok(ask_for(fixture, lock, "new", false).error == -EWOULDBLOCK,
           "limit %u: the delay covers every file", limit);
    tap_ok(!ask_for(fixture, LOCK_TABLE_ROOT, "other", false).error,
           "limit %u: other locks are free meanwhile", limit);
    table_fixture_submit(fixture, 0,
                         (struct command){.type = COMMAND_END_DELAY, .delay.id = delay.id});
    tap_ok(table_fixture_effect(fixture, EFFECT_GRANTED) != NULL,
           "limit %u: the waiter is granted after the delay", limit);
    table_fixture_submit(fixture, 0, (struct command){.type = end});
    tap_ok(!fixture->effects_count, "limit %u: a repeated end of the quarantine begins no delay",
           limit);
    table_fixture_close(fixture);
}

/* test_closed_locks.c has the claims on names. */
static void test_quarantine_of_files(void)
{
    const struct span file = {"file", 4};
    struct lock_table *table = table_new();
    seq = 0;
    apply(table, (struct command){.type = COMMAND_INCARNATION});
    const uint64_t files = make(table, LOCK_TABLE_ROOT, "files");
    give_files(table, files);
    const uint64_t inode =
        on_file(table, (struct command){.type = COMMAND_FILE_CREATE}, "file").lock;
    char buffer[INODE_LOCK_NAME_BYTES];
    const struct span by_inode = inode_lock_name(inode, buffer);
    const struct {
        const char *what;
        struct command command;
    } ways[] = {
        {"O_EXCL of a file",
         {.type = COMMAND_FILE_CREATE, .inode = files, .name = {"a", 1}, .file.exclusive = true}},
        {"mkdir",
         {.type = COMMAND_FILE_CREATE,
          .inode = files,
          .name = {"d", 1},
          .file.exclusive = true,
          .file.type = FILE_DIRECTORY}},
        {"symlink",
         {.type = COMMAND_FILE_CREATE,
          .inode = files,
          .name = {"s", 1},
          .file.exclusive = true,
          .file.type = FILE_SYMLINK,
          .file.data = file}},
        {"link",
         {.type = COMMAND_FILE_LINK, .inode = files, .name = {"b", 1}, .file.linked_inode = inode}},
        {"rename",
         {.type = COMMAND_FILE_RENAME,
          .inode = files,
          .name = {"c", 1},
          .file.old_directory = files,
          .file.old_name = file}},
        {"flock of a file",
         {.type = COMMAND_ACQUIRE,
          .lock = files,
          .name = by_inode,
          .handle = 1,
          .claim.kind = CLAIM_FLOCK,
          .claim.mode = CLAIM_EXCLUSIVE}},
        {"fcntl of a file",
         {.type = COMMAND_ACQUIRE,
          .lock = files,
          .name = by_inode,
          .handle = 2,
          .claim.kind = CLAIM_FCNTL,
          .claim.mode = CLAIM_SHARED}},
    };
    const size_t count = sizeof ways / sizeof *ways;
    backup_begin_cluster(table, &(struct backup_restoring){.time_ms = TIME_MS}, TIME_MS, false,
                         LIMIT_TTL_MS);
    for (size_t i = 0; i < count; i++)
        tap_ok(apply(table, ways[i].command).error != 0, "a quarantine refuses %s", ways[i].what);
    apply(table, (struct command){.type = COMMAND_END_QUARANTINE});
    for (size_t i = 0; i < count; i++)
        tap_equal(apply(table, ways[i].command).error, 0, "after the quarantine, %s succeeds",
                  ways[i].what);
    free(table);
}

/* Lines that are wrong although the checksum is right, as after an edit by hand */

enum verdict { RESTORED, LEFT_OUT, REFUSED };

/* Restores a valid backup in which the first `from` is replaced by `to`. */
static enum verdict restore_edited(const char *from, const char *to)
{
    static const char valid[] = "lockfs-backup 1\n"
                                "time 1\n"
                                "settings 9000 0 0 0 0 0 0\n"
                                "lock /a 755 0 0 1 5000 close 300\n"
                                "lock /files 755 0 0 0 0 never 0\n"
                                "file /files/f plain 644 7 7 0\n"
                                "data 1234\n"
                                "manual /a name 5 0 0 0 0 node holder reason\n"
                                "job /job 0 0 0 0 0 0 0 0 0 0 0 :1h :UTC\n"
                                "token 9\n";
    static char text[sizeof valid + LIMIT_PATH_BYTES];
    const char *at = strstr(valid, from);
    struct table_fixture *fixture = table_fixture_open();
    struct backup_restoring restoring = {0};
    bool is_valid = true;

    snprintf(text, sizeof text, "%.*s%s%s", (int)(at - valid), valid, to, at + strlen(from));
    for (struct span line = {text, 0}; is_valid && *line.data; line.data += line.len) {
        line.len = strcspn(line.data, "\n") + 1;
        is_valid = backup_restore(fixture->table, &restoring, line);
    }
    table_fixture_close(fixture);
    return !is_valid ? REFUSED : restoring.left_out ? LEFT_OUT : RESTORED;
}

static void test_edited_lines(void)
{
    static const struct {
        const char *from, *to;
        enum verdict verdict;
    } edits[] = {
        {"backup 1", "backup 0", REFUSED},
        {"backup 1", "backup 2", REFUSED},
        {"time 1", "time x", REFUSED},
        {"time 1", "time 1 1", REFUSED},
        {"time 1", "time 9223372036854775808", REFUSED},
        {"time 1", "lockfs-backup 1\ntime 1", REFUSED},
        {"settings 9000 0 0 0 0 0 0", "lock /b 755 0 0 1 0 close 0", REFUSED},
        {"9000", "4000000000", REFUSED},
        {"9000 0 0 0 0 0 0", "9000 0 0 0 0 0 0 a/b", REFUSED},
        {"/a", "a", REFUSED},
        {"/a", "", REFUSED},
        {"/a", "//a", LEFT_OUT},
        {"755", "10000000000000000000000755", REFUSED},
        {"755", "758", REFUSED},
        {"755", "75-", REFUSED},
        {"755", "17777", REFUSED},
        {"755", "", REFUSED},
        {"5000", "4000000000", LEFT_OUT},
        {"300", "4000000000", LEFT_OUT},
        {"plain", "directory", LEFT_OUT},
        {"1234", "12\\x", REFUSED},
        {"name", "", REFUSED},
        {"name", "a/b", REFUSED},
        {"name 5", "name 0", REFUSED},
        {"node", "", REFUSED},
        {"node", "no\\000de", REFUSED},
        {"holder", "", REFUSED},
        {"holder", "\\001", REFUSED},
        {"reason", "\\001", REFUSED},
        {":1h", "1h", REFUSED},
        {":1h", "", REFUSED},
        {"token 9", "token 4", REFUSED},
    };
    char path[LIMIT_JOB_PATH_BYTES + 2] = "/";

    tap_equal(restore_edited("", ""), RESTORED, "the backup is restored without an edit");
    for (size_t i = 0; i < sizeof edits / sizeof *edits; i++)
        tap_equal(restore_edited(edits[i].from, edits[i].to), edits[i].verdict,
                  "a line with '%.*s' in place of '%s' is %s", (int)strcspn(edits[i].to, "\n"),
                  edits[i].to, edits[i].from, edits[i].verdict == REFUSED ? "refused" : "left out");
    memset(path + 1, 'x', LIMIT_NAME_BYTES + 1);
    tap_equal(restore_edited("/a", path), LEFT_OUT, "a lock with too long a name is left out");
    memset(path + 1, 'x', LIMIT_JOB_PATH_BYTES);
    tap_equal(restore_edited("/job", path), REFUSED, "a job with too long a path is refused");
}

int main(void)
{
    test_same();
    test_edited_lines();
    test_damage();
    test_pieces();
    test_mixed_moments();
    test_new_cluster();
    test_quarantine_of_files();
    test_delay_after_quarantine(1, COMMAND_QUARANTINE_LEFT);
    test_delay_after_quarantine(0, COMMAND_QUARANTINE_LEFT);
    test_delay_after_quarantine(1, COMMAND_END_QUARANTINE);
    return tap_done();
}
