/*
 * Tests snapshots as files: damage to any byte is detected, and a failure to write a snapshot does
 * no harm.
 *
 * SEED repeats a run.
 */
#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <signal.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include <isa-l/crc.h>

#include "fs/io/store/disk_format.h"
#include "fs/io/store/snapshot_file.h"
#include "fs/io/store/snapshot_file_internal.h"
#include "tests/lib/files.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/powerless_disk.h"
#include "tests/lib/tap.h"

#define DIRECTORY "/data"

/* A node with something of most things in it. */
static struct fixture *busy_fixture(void)
{
    struct fixture *fixture = fixture_open(&fixture_limits);
    uint64_t lock, inner, file, handle;

    fixture_mkdir(fixture, NODE_ROOT_INODE, "lock", &lock);
    fixture_mkdir(fixture, lock, "inner", &inner);
    fixture_create(fixture, inner, "lost", true, 20, &file, &handle);
    fixture_write(fixture, file, handle, "this one ends with the daemon");
    fixture_restart(fixture, &fixture_limits);
    fixture_lookup(fixture, NODE_ROOT_INODE, "lock", &lock);
    fixture_create(fixture, lock, "held", true, 30, &file, &handle);
    fixture_write(fixture, file, handle, "a process id, say");
    fixture_create(fixture, NODE_ROOT_INODE, "plain", false, 31, &file, &handle);
    fixture_flock(fixture, 1, file, handle, NODE_FLOCK_EXCLUSIVE, false, 31);
    fixture_create(fixture, NODE_ROOT_INODE, "plain", false, 32, &file, &handle);
    fixture_flock(fixture, 2, file, handle, NODE_FLOCK_EXCLUSIVE, true, 32);
    return fixture;
}

struct fresh {
    void *memory;
    struct node *node;
};

static struct fresh fresh_node(void)
{
    struct node_config config = {.id = 1,
                                 .incarnation = 99,
                                 .boot_id = {1, 2, 3},
                                 .file_device = 1,
                                 .file_inode = 1,
                                 .ttl_ms = 10000,
                                 .op_timeout_ms = 5000};
    /* Thousands of nodes are made, and ASan would mark every byte of each that calloc() gives. */
    struct fresh fresh = {.memory = mmap(NULL, node_size(&fixture_limits), PROT_READ | PROT_WRITE,
                                         MAP_PRIVATE | MAP_ANONYMOUS, -1, 0)};
    fresh.node = node_init(fresh.memory, &fixture_limits, &config);
    return fresh;
}

static char message[512];

/* What snapshot_load() says; the digest of what it loaded. */
static int load(const struct disk *disk, const char *directory, struct snapshot_info *ret_info,
                uint64_t *ret_digest)
{
    struct fresh fresh = fresh_node();
    message[0] = '\0';
    int error = snapshot_load(disk, directory, fresh.node, ret_info, message, sizeof message);
    if (!error)
        *ret_digest = lock_table_digest(node_table(fresh.node));
    munmap(fresh.memory, node_size(&fixture_limits));
    return error;
}

static uint64_t write_one(const struct disk *disk, const struct node *node, const char *suffix)
{
    static struct snapshot_file__output output;
    uint64_t index, term;
    node_get_applied(node, &index, &term);
    struct snapshot_file__path path = snapshot_file__path(DIRECTORY, index, suffix);
    int error = snapshot_file__write(&output, disk, path.text, node, index, term);
    tap_equal(error, 0, "snapshot %" PRIu64 "%s is written", index, suffix);
    return index;
}

static void test_round_trip(void)
{
    struct powerless_disk *disk = powerless_disk_new(1);
    const struct disk *calls = powerless_disk_calls(disk);
    struct fixture *fixture = busy_fixture();
    struct snapshot_info info = {0};
    uint64_t digest = 0;

    tap_ok(load(calls, DIRECTORY, &info, &digest) == 0 && info.index == 0,
           "an empty directory has no snapshot");
    uint64_t index = write_one(calls, fixture->node, "");
    tap_equal(load(calls, DIRECTORY, &info, &digest), 0, "the snapshot is loaded: %s", message);
    tap_ok(info.index == index && info.term == fixture->term,
           "the loaded snapshot has its index and term");
    tap_ok(digest == lock_table_digest(node_table(fixture->node)),
           "the loaded snapshot has the same state");

    powerless_disk_free(disk);
    fixture_close(fixture);
}

static void test_names(void)
{
    struct powerless_disk *disk = powerless_disk_new(1);
    const struct disk *calls = powerless_disk_calls(disk);
    struct fixture *fixture = busy_fixture();
    struct snapshot_info info = {0};
    uint64_t digest = 0, inode;
    char byte;

    uint64_t older = write_one(calls, fixture->node, "");
    fixture_mkdir(fixture, NODE_ROOT_INODE, "newer", &inode);
    uint64_t newer = write_one(calls, fixture->node, "");
    fixture_mkdir(fixture, NODE_ROOT_INODE, "newest", &inode);
    uint64_t unfinished = write_one(calls, fixture->node, ".new");
    int file = calls->open(calls->context, DIRECTORY "/snapshot-x", O_RDWR | O_CREAT);
    calls->close(calls->context, file);

    tap_ok(load(calls, DIRECTORY, &info, &digest) == 0 && info.index == newer,
           "the newer of two snapshots is loaded: %s", message);
    struct snapshot_file__path path = snapshot_file__path(DIRECTORY, older, "");
    tap_ok(!powerless_disk_peek(disk, path.text, 0, &byte, 0), "the older snapshot is removed");
    path = snapshot_file__path(DIRECTORY, unfinished, ".new");
    tap_ok(!powerless_disk_peek(disk, path.text, 0, &byte, 0), "an unfinished snapshot is removed");
    tap_ok(powerless_disk_peek(disk, DIRECTORY "/snapshot-x", 0, &byte, 0),
           "a file that is none of ours stays");
    powerless_disk_free(disk);
    fixture_close(fixture);
}

static void test_damage(void)
{
    struct powerless_disk *disk = powerless_disk_new(1);
    const struct disk *calls = powerless_disk_calls(disk);
    struct fixture *fixture = busy_fixture();
    struct snapshot_info info = {0};
    uint64_t digest = 0, taken = 0, nameless = 0;
    unsigned char bytes[16384];

    uint64_t index = write_one(calls, fixture->node, "");
    struct snapshot_file__path path = snapshot_file__path(DIRECTORY, index, "");
    load(calls, DIRECTORY, &info, &digest);
    size_t size = (size_t)info.bytes;
    tap_ok(size > 400 && size < sizeof bytes &&
               powerless_disk_peek(disk, path.text, 0, bytes, size),
           "the snapshot has a plausible size: %zu bytes", size);
    for (size_t at = 0; at < size; at++) {
        for (unsigned bit = 0; bit < 8; bit++) {
            unsigned char flipped = bytes[at] ^ (unsigned char)(1u << bit);
            powerless_disk_poke(disk, path.text, at, &flipped, 1);
            int error = load(calls, DIRECTORY, &info, &digest);
            taken += error == 0;
            nameless += !strstr(message, path.text) || !strstr(message, "byte ");
        }
        powerless_disk_poke(disk, path.text, at, &bytes[at], 1);
    }
    tap_equal(taken, 0, "a snapshot with any bit flipped is refused");
    tap_equal(nameless, 0, "the refusal names file and offset: %s", message);
    tap_equal(load(calls, DIRECTORY, &info, &digest), 0, "the undamaged snapshot is loaded");
    unsigned char header[48];
    memcpy(header, bytes, sizeof header);
    header[12] = 99;
    uint32_t crc = ~crc32_iscsi(header + 12, 36, UINT32_MAX);
    for (int i = 0; i < 4; i++)
        header[8 + i] = (unsigned char)(crc >> 8 * i);
    powerless_disk_poke(disk, path.text, 0, header, sizeof header);
    tap_ok(load(calls, DIRECTORY, &info, &digest) == -EPROTO && strstr(message, "version 99"),
           "another format is refused: %s", message);
    powerless_disk_poke(disk, path.text, 0, bytes, sizeof header);
    taken = nameless = 0;
    for (size_t cut = size; cut-- > 0;) {
        powerless_disk_truncate(disk, path.text, cut);
        taken += load(calls, DIRECTORY, &info, &digest) == 0;
        nameless += !strstr(message, path.text) || !strstr(message, "byte ");
    }
    tap_ok(taken == 0 && nameless == 0, "a snapshot that is truncated anywhere is refused: %s",
           message);
    powerless_disk_free(disk);
    fixture_close(fixture);
}

/* A writer over a fixture, as the daemon has it. */
struct rig {
    uv_loop_t loop;
    struct fixture *fixture;
    struct snapshot_writer *writer;
    uint64_t written_bytes;
    uint64_t done_index;
    unsigned done;
    unsigned failed;
    char why[256];
};

static void on_done(void *context, uint64_t index)
{
    struct rig *rig = context;
    rig->done++;
    rig->done_index = index;
}

static void on_failed(void *context, const char *why)
{
    struct rig *rig = context;
    rig->failed++;
    snprintf(rig->why, sizeof rig->why, "%s", why);
}

static const struct snapshot_handler handler = {.done = on_done, .failed = on_failed};

static void rig_open(struct rig *rig, const struct disk *disk, const char *directory,
                     const struct snapshot_options *options)
{
    struct snapshot_info last = {0};
    *rig = (struct rig){.fixture = busy_fixture()};
    int error = uv_loop_init(&rig->loop);
    error = error ? error
                  : snapshot_writer_open(&rig->loop, disk, directory, options, &last,
                                         rig->fixture->node, &handler, rig, &rig->writer);
    if (error)
        abort();
}

static void rig_close(struct rig *rig)
{
    snapshot_writer_close(rig->writer);
    uv_run(&rig->loop, UV_RUN_DEFAULT);
    if (uv_loop_close(&rig->loop))
        abort();
    fixture_close(rig->fixture);
}

/* The log grows by so much, and the loop runs until nothing is in progress. */
static void rig_grow(struct rig *rig, uint64_t bytes, bool short_of_room)
{
    rig->written_bytes += bytes;
    snapshot_writer_consider(rig->writer, rig->fixture->node, rig->written_bytes, short_of_room);
    uv_run(&rig->loop, UV_RUN_DEFAULT);
}

static pid_t fork_fails(void)
{
    errno = EAGAIN;
    return -1;
}

static pid_t fork_kills(void)
{
    pid_t pid = fork();
    if (pid == 0) {
        raise(SIGKILL);
        _exit(1);
    }
    return pid;
}

static pid_t fork_hangs(void)
{
    pid_t pid = fork();
    if (pid == 0)
        for (;;)
            pause();
    return pid;
}

static void test_writer(const char *directory)
{
    const struct snapshot_options options = {.log_bytes = 1000};
    struct snapshot_info info = {0};
    struct rig rig;
    uint64_t digest = 0, inode, first, term;

    rig_open(&rig, &disk_real, directory, &options);
    node_get_applied(rig.fixture->node, &first, &term);
    rig_grow(&rig, 1000, false);
    tap_ok(!rig.done && !rig.failed, "no snapshot is due yet");
    rig_grow(&rig, 1, false);
    tap_ok(rig.done == 1 && rig.done_index == first, "a child writes a snapshot: %s", rig.why);
    tap_ok(load(&disk_real, directory, &info, &digest) == 0 &&
               digest == lock_table_digest(node_table(rig.fixture->node)),
           "the child's snapshot has the current state: %s", message);
    rig_grow(&rig, 100000, false);
    tap_equal(rig.done, 1, "no snapshot is written without a new entry");
    fixture_mkdir(rig.fixture, NODE_ROOT_INODE, "another", &inode);
    rig_grow(&rig, 1, false);
    tap_ok(rig.done == 2 && rig.done_index > first, "a new entry allows a second snapshot");
    tap_equal(files_count(directory, "snapshot-*"), 1, "only the newest snapshot stays");
    tap_equal(waitpid(-1, NULL, WNOHANG), -1, "no child is left");
    rig_close(&rig);
}

static void test_age(uint32_t old_ms, bool is_old)
{
    const struct snapshot_options options = {
        .old_ms = old_ms, .ahead_bytes = 100000, .in_process = true};
    struct powerless_disk *disk = powerless_disk_new(1);
    struct rig rig;
    uint64_t inode;

    rig_open(&rig, powerless_disk_calls(disk), DIRECTORY, &options);
    rig_grow(&rig, LIMIT_SNAPSHOT_OLD_LOG_BYTES + 1, false);
    tap_equal(rig.done, 1, "a long log that an earlier worker has left needs a snapshot at once");
    fixture_mkdir(rig.fixture, NODE_ROOT_INODE, "another", &inode);
    usleep(2000);
    rig_grow(&rig, LIMIT_SNAPSHOT_OLD_LOG_BYTES, false);
    tap_equal(rig.done, 1, "a short log needs no snapshot at any age");
    rig_grow(&rig, 1, false);
    tap_equal(rig.done, 1 + is_old, "a longer log needs a snapshot if the last one is old");
    rig_close(&rig);
    powerless_disk_free(disk);
}

static void test_work(void)
{
    const struct snapshot_options options = {.ahead_bytes = 100000, .in_process = true};
    struct powerless_disk *disk = powerless_disk_new(1);
    struct rig rig;
    uint64_t file, handle;
    uint64_t size = 0;

    rig_open(&rig, powerless_disk_calls(disk), DIRECTORY, &options);
    fixture_mkdir(rig.fixture, NODE_ROOT_INODE, "files", &file);
    const uint64_t directory = file;
    fixture_lookup(rig.fixture, directory, ".release", &file);
    handle = fixture_request(
                 rig.fixture,
                 (struct node_request){.op = NODE_OP_OPEN, .inode = file, .open.write = true}, 0, 1)
                 ->handle;
    fixture_write(rig.fixture, file, handle, "never\n");
    fixture_create(rig.fixture, directory, "data", false, 1, &file, &handle);
    for (int i = 0; i < FIXTURE_ENTRIES / 2 &&
                    node_applied_work(rig.fixture->node) < LIMIT_REPLAY_WORK * 5ULL / 4;
         i++) {
        size = size ? 0 : fixture_limits.table.file_bytes;
        fixture_request(rig.fixture,
                        (struct node_request){.op = NODE_OP_SETATTR,
                                              .inode = file,
                                              .setattr = {.valid = NODE_SET_SIZE, .size = size}},
                        0, 1);
        rig_grow(&rig, 0, false);
    }
    tap_equal(rig.done, 1,
              "entries that take LIMIT_REPLAY_WORK need one snapshot, however small they are");
    rig_close(&rig);
    powerless_disk_free(disk);
}

static void test_failures(const char *directory, pid_t (*fork_call)(void), const char *what)
{
    const struct snapshot_options options = {.log_bytes = 1000, .fork = fork_call};
    struct rig rig;
    size_t before = files_count(directory, "snapshot-*");
    rig_open(&rig, &disk_real, directory, &options);
    rig_grow(&rig, 2000, false);
    tap_ok(rig.done == 0 && rig.failed == 1, "%s: %s", what, rig.why);
    rig_grow(&rig, 2000, false);
    tap_equal(rig.failed, 1, "%s: the snapshot is not tried again at once", what);
    tap_equal(files_count(directory, "snapshot-*"), before, "%s: nothing is left", what);
    tap_equal(waitpid(-1, NULL, WNOHANG), -1, "%s: no child is left", what);
    rig_close(&rig);
}

static void test_close(const char *directory)
{
    const struct snapshot_options options = {.log_bytes = 1000, .fork = fork_hangs};
    struct rig rig;
    rig_open(&rig, &disk_real, directory, &options);
    snapshot_writer_consider(rig.writer, rig.fixture->node, 2000, false);
    snapshot_writer_consider(rig.writer, rig.fixture->node, 4000, false);
    uv_run(&rig.loop, UV_RUN_NOWAIT);
    rig_close(&rig);
    tap_equal(waitpid(-1, NULL, WNOHANG), -1, "closing ends the one child that hangs");
    tap_equal(files_count(directory, "*.new"), 0, "closing removes the unfinished snapshot");
}

/* What the disk refuses, at each of its calls. */
static void test_disk_errors(void)
{
    const struct snapshot_options options = {.log_bytes = 1000, .in_process = true};
    static const struct {
        enum powerless_call call;
        int error;
        const char *name;
    } faults[] = {
        {POWERLESS_CREATE, -ENOSPC, "create"},  {POWERLESS_WRITE, -ENOSPC, "write"},
        {POWERLESS_TRUNCATE, -EIO, "truncate"}, {POWERLESS_SYNC, -EIO, "sync"},
        {POWERLESS_RENAME, -EIO, "rename"},     {POWERLESS_SYNC_DIRECTORY, -EIO, "names"},
    };

    for (size_t i = 0; i < sizeof faults / sizeof faults[0]; i++) {
        struct powerless_disk *disk = powerless_disk_new(i + 1);
        const struct disk *calls = powerless_disk_calls(disk);
        struct snapshot_info info = {0};
        struct rig rig;
        uint64_t digest;
        rig_open(&rig, calls, DIRECTORY, &options);
        powerless_disk_fail(disk, faults[i].call, 1, 1, faults[i].error);
        rig_grow(&rig, 2000, false);
        tap_ok(rig.done == 0 && rig.failed == 1, "%s fails: %s", faults[i].name, rig.why);
        char byte;
        tap_ok(powerless_disk_peek(disk, DIRECTORY "/reserve", 0, &byte, 1) &&
                   powerless_disk_used(disk) == snapshot_writer_room(rig.writer),
               "%s: nothing but the reserve is left", faults[i].name);
        tap_ok(load(calls, DIRECTORY, &info, &digest) == 0 && info.index == 0,
               "%s: there is no snapshot", faults[i].name);
        rig_close(&rig);
        powerless_disk_free(disk);
    }
}

/* A full disk: an earlier try than the size of the log asks for, which finds its room. Once more
 * than the state needs is made of it, until others take what a snapshot has left over. */
static void test_full_disk(void)
{
    const struct snapshot_options options = {
        .log_bytes = 1 << 30, .ahead_bytes = 100000, .in_process = true};
    struct powerless_disk *disk = powerless_disk_new(1);
    struct rig rig;
    uint64_t inode;

    rig_open(&rig, powerless_disk_calls(disk), DIRECTORY, &options);
    uint64_t room = snapshot_writer_room(rig.writer);
    tap_equal(powerless_disk_used(disk), room, "room for a snapshot is there from the start");
    tap_ok(room >= node_snapshot_bytes(rig.fixture->node) + options.ahead_bytes,
           "the reserve has room for the state to grow");
    powerless_disk_set_capacity(disk, room);
    rig_grow(&rig, LIMIT_SEGMENT_BYTES + 1, false);
    tap_ok(!rig.done && !rig.failed, "as long as there is room, the log may grow");
    for (unsigned i = 1; i <= 3; i++) {
        char name[] = {(char)('0' + i), '\0'};
        fixture_mkdir(rig.fixture, NODE_ROOT_INODE, name, &inode);
        rig_grow(&rig, LIMIT_SEGMENT_BYTES + 1, true);
        tap_ok(rig.done == i && !rig.failed, "a short disk causes snapshot %u %s", i, rig.why);
        tap_ok(snapshot_writer_room(rig.writer) >= node_snapshot_bytes(rig.fixture->node),
               "the reserve has room for the next snapshot");
        tap_ok(powerless_disk_used(disk) <= room,
               "snapshots on a short disk stay within the reserve");
    }
    rig_close(&rig);
    powerless_disk_free(disk);
}

/* Where there is no reserve, since others were faster, a snapshot is tried, and the reserve is made
 * when there is room again. */
static void test_no_reserve(void)
{
    const struct snapshot_options options = {
        .log_bytes = 1000, .ahead_bytes = 100000, .in_process = true};
    struct powerless_disk *disk = powerless_disk_new(1);
    struct rig rig;

    powerless_disk_set_capacity(disk, 100);
    rig_open(&rig, powerless_disk_calls(disk), DIRECTORY, &options);
    tap_equal(snapshot_writer_room(rig.writer), 0, "a full disk has no room for snapshots");
    rig_grow(&rig, 2000, true);
    tap_ok(!rig.done && rig.failed == 1, "a snapshot on a full disk fails: %s", rig.why);
    powerless_disk_set_capacity(disk, 1 << 20);
    while (!rig.done || snapshot_writer_room(rig.writer) < options.ahead_bytes) {
        usleep(10000); /* the time until the next try is the real one */
        rig_grow(&rig, 1, true);
    }
    tap_ok(rig.done == 1 && rig.failed == 1, "the snapshot is made when there is room");
    rig_close(&rig);
    powerless_disk_free(disk);
}

/* The reserve grows with what a snapshot needs, as far as the disk goes. */
static void test_reserve_grows(void)
{
    const struct snapshot_options options = {
        .log_bytes = 1 << 30, .ahead_bytes = 4000, .in_process = true};
    struct powerless_disk *disk = powerless_disk_new(1);
    struct rig rig;
    uint64_t inode, need = 0, first;
    unsigned made = 0, refused = 0;
    int error = 0;

    rig_open(&rig, powerless_disk_calls(disk), DIRECTORY, &options);
    first = snapshot_writer_room(rig.writer);
    for (; made < 20 && !error; made++) {
        char name[] = {'n', (char)('a' + made), '\0'};
        rig.fixture->snapshot_room = snapshot_writer_room(rig.writer) + LIMIT_SNAPSHOT_GROWTH_BYTES;
        error = fixture_mkdir(rig.fixture, NODE_ROOT_INODE, name, &inode);
        rig_grow(&rig, 1, false);
        need = node_snapshot_bytes(rig.fixture->node);
        refused += need > snapshot_writer_room(rig.writer);
    }
    tap_ok(!error && !refused && snapshot_writer_room(rig.writer) > first,
           "after %u locks the reserve has grown from %" PRIu64 " to %" PRIu64 " bytes", made,
           first, snapshot_writer_room(rig.writer));
    powerless_disk_set_capacity(disk, powerless_disk_used(disk));
    for (; made < 26 && !error; made++) {
        char name[] = {'m', (char)('a' + made), '\0'};
        rig.fixture->snapshot_room = snapshot_writer_room(rig.writer) + LIMIT_SNAPSHOT_GROWTH_BYTES;
        error = fixture_mkdir(rig.fixture, NODE_ROOT_INODE, name, &inode);
    }
    tap_ok(!error, "new work uses the reserve that is there");
    rig.fixture->snapshot_room =
        node_snapshot_bytes(rig.fixture->node) + LIMIT_SNAPSHOT_GROWTH_BYTES;
    tap_equal(fixture_mkdir(rig.fixture, NODE_ROOT_INODE, "z1", &inode), 0,
              "the last mkdir that fits the reserve succeeds");
    tap_equal(fixture_mkdir(rig.fixture, NODE_ROOT_INODE, "z2", &inode), -ENOSPC,
              "a mkdir beyond the reserve gets ENOSPC");
    rig_close(&rig);
    powerless_disk_free(disk);
}

/* Cuts the power at the `call`-th change that a second snapshot makes. With `restarts`, the daemon
 * is killed there instead, and the power fails after the next daemon has loaded the snapshot.
 * Returns whether the last snapshot that was reported as done, or a newer one, is left. */
static bool survives_cut(uint64_t call, bool restarts, uint64_t seed, bool *ret_was_cut_short)
{
    const struct snapshot_options options = {
        .log_bytes = 1000, .ahead_bytes = 4000, .in_process = true};
    struct powerless_disk *disk = powerless_disk_new(seed);
    const struct disk *calls = powerless_disk_calls(disk);
    struct snapshot_info info = {0};
    struct rig rig;
    uint64_t digest, inode;

    rig_open(&rig, calls, DIRECTORY, &options);
    rig_grow(&rig, 100000, false);
    fixture_mkdir(rig.fixture, NODE_ROOT_INODE, "another", &inode);
    powerless_disk_stop_at(disk, call);
    rig_grow(&rig, 100000, false);
    *ret_was_cut_short = powerless_disk_stopped(disk);
    rig_close(&rig);
    if (restarts) {
        powerless_disk_kill(disk);
        load(calls, DIRECTORY, &info, &digest);
    }
    powerless_disk_cut(disk, seed);
    const int error = load(calls, DIRECTORY, &info, &digest);
    powerless_disk_free(disk);
    return !error && rig.done && info.index >= rig.done_index;
}

static void test_power_failures(void)
{
    unsigned lost[2] = {0};
    bool was_cut_short = true;

    for (uint64_t call = 1; was_cut_short; call++)
        for (uint64_t seed = 1; seed <= 32; seed++)
            lost[seed % 2] += !survives_cut(call, seed % 2, seed, &was_cut_short);
    tap_equal(lost[false], 0, "the old snapshot stays until the new one's name is durable");
    tap_equal(lost[true], 0, "a start keeps the old snapshot until the new one's name is durable");
}

static bool has_snapshot(struct powerless_disk *disk, uint64_t index)
{
    char byte;
    return powerless_disk_peek(disk, snapshot_file__path(DIRECTORY, index, "").text, 0, &byte, 1);
}

static void test_older_snapshot_stays(void)
{
    static struct snapshot_file__output output;
    const struct snapshot_options options = {.log_bytes = 1000, .in_process = true};
    struct powerless_disk *disk = powerless_disk_new(1);
    const struct disk *calls = powerless_disk_calls(disk);
    struct snapshot_info info;
    struct rig rig;
    uint64_t digest, inode;

    rig_open(&rig, calls, DIRECTORY, &options);
    rig_grow(&rig, 100000, false);
    const uint64_t older = rig.done_index;
    fixture_mkdir(rig.fixture, NODE_ROOT_INODE, "another", &inode);
    powerless_disk_fail(disk, POWERLESS_SYNC_DIRECTORY, 1, 2, -EIO);
    rig_grow(&rig, 100000, false);
    tap_ok(rig.failed && has_snapshot(disk, older),
           "the old snapshot stays if the new one's name cannot be synced");
    const uint64_t newer = write_one(calls, rig.fixture->node, "");
    tap_ok(load(calls, DIRECTORY, &info, &digest) == -EIO && has_snapshot(disk, older),
           "a start that cannot sync the directory keeps the old snapshot");
    powerless_disk_fail(disk, POWERLESS_LIST, 1, 1, -EIO);
    tap_equal(load(calls, DIRECTORY, &info, &digest), -EIO,
              "a directory that cannot be listed is not taken for one without a snapshot");
    struct fresh fresh = fresh_node();
    tap_ok(snapshot_peek(calls, DIRECTORY, fresh.node, &info, message, sizeof message) == 0 &&
               has_snapshot(disk, older),
           "snapshot_peek() removes nothing");
    munmap(fresh.memory, node_size(&fixture_limits));

    const struct snapshot_file__path path = snapshot_file__path(DIRECTORY, newer, "");
    snapshot_file__write(&output, calls, path.text, rig.fixture->node, older, 1);
    tap_ok(load(calls, DIRECTORY, &info, &digest) == -EBADMSG && has_snapshot(disk, older),
           "a snapshot under another one's name is refused, and the old one stays");
    snapshot_file__write(&output, calls, path.text, rig.fixture->node, newer, 0);
    tap_equal(load(calls, DIRECTORY, &info, &digest), -EBADMSG, "a snapshot of term 0 is refused");

    write_one(calls, rig.fixture->node, "");
    const char *const later_in_listing[] = {DIRECTORY "/snapshot-0000000000000001",
                                            DIRECTORY "/snapshot-999999999999999",
                                            DIRECTORY "/snapshot-999999999999999999999"};
    for (size_t i = 0; i < sizeof later_in_listing / sizeof *later_in_listing; i++)
        calls->close(calls->context, calls->open(calls->context, later_in_listing[i], O_CREAT));
    tap_ok(load(calls, DIRECTORY, &info, &digest) == 0 && info.index == newer,
           "neither an older snapshot nor a name with the wrong number of digits hides the newest");
    rig_close(&rig);
    powerless_disk_free(disk);
}

/* Loads a snapshot with valid checksums that has one record for each letter of `recipe`:
 *
 *     0 to 3   the table, the root, the table's end, and Raft's members, from a new node
 *     m        Raft's members, followed by the beginning of another field
 *     e, E     the end of the file, with the right or a wrong count
 *     x, X     zeros, as many as a record may have or one more */
static int load_recipe(const char *recipe)
{
    static char records[4][LIMIT_SNAPSHOT_RECORD_BYTES];
    static char frame[SNAPSHOT__FRAME_BYTES + LIMIT_SNAPSHOT_RECORD_BYTES + 1];
    static struct snapshot_file__output output;
    const struct snapshot_file__path path = snapshot_file__path(DIRECTORY, 1, "");
    struct powerless_disk *disk = powerless_disk_new(1);
    const struct disk *calls = powerless_disk_calls(disk);
    struct fresh fresh = fresh_node();
    struct node_cursor cursor = {0};
    struct snapshot_info info;
    uint64_t digest, at = SNAPSHOT__HEADER_BYTES;
    size_t lens[4];

    for (size_t i = 0; i < 4; i++)
        lens[i] = node_save(fresh.node, &cursor, records[i]);
    snapshot_file__write(&output, calls, path.text, fresh.node, 1, 1);
    munmap(fresh.memory, node_size(&fixture_limits));
    powerless_disk_peek(disk, path.text, 8, frame, 4); /* the header's checksum */
    const int file = calls->open(calls->context, path.text, O_RDWR);
    for (size_t i = 0; recipe[i]; i++) {
        const bool is_end = tolower(recipe[i]) == 'e';
        char *payload = memset(frame + SNAPSHOT__FRAME_BYTES, 0, LIMIT_SNAPSHOT_RECORD_BYTES);
        size_t len =
            is_end ? SNAPSHOT__COUNT_BYTES : LIMIT_SNAPSHOT_RECORD_BYTES + (recipe[i] == 'X');
        if (is_end)
            put64(payload, i + (recipe[i] == 'E'));
        if (isdigit(recipe[i])) {
            len = lens[recipe[i] - '0'];
            memcpy(payload, records[recipe[i] - '0'], len);
        }
        if (recipe[i] == 'm') {
            *(char *)mempcpy(payload, records[3], lens[3]) = 'x';
            len = lens[3] + 1;
        }
        put32(frame + 4, is_end ? SNAPSHOT__END : (uint32_t)len);
        put32(frame, crc32c(get32(frame), frame + 4, 4 + len));
        calls->write(calls->context, file, frame, SNAPSHOT__FRAME_BYTES + len, at);
        at += SNAPSHOT__FRAME_BYTES + len;
    }
    calls->truncate(calls->context, file, at);
    calls->close(calls->context, file);
    const int error = load(calls, DIRECTORY, &info, &digest);
    powerless_disk_free(disk);
    return error;
}

static void test_valid_checksums(void)
{
    tap_equal(load_recipe("0123e"), 0, "a snapshot with all its records is loaded: %s", message);
    tap_equal(load_recipe("0123E"), -EBADMSG, "a snapshot with a wrong count is refused");
    tap_equal(load_recipe("0123ee"), -EBADMSG, "a snapshot with bytes after its end is refused");
    tap_equal(load_recipe("012e"), -EBADMSG, "a snapshot without Raft's members is refused");
    tap_equal(load_recipe("012me"), -EBADMSG, "a snapshot with malformed members is refused");
    tap_equal(load_recipe("013e"), -EBADMSG, "a snapshot with a part of the table is refused");
    tap_equal(load_recipe("01223e"), -EBADMSG, "a snapshot whose table ends twice is refused");
    tap_equal(load_recipe("0132e"), -EBADMSG, "a snapshot in the wrong order is refused");
    tap_equal(load_recipe("01233e"), -EBADMSG, "a snapshot with two lists of members is refused");
    tap_equal(load_recipe("0123xe"), -EBADMSG, "a snapshot with an invalid record is refused");
    tap_ok(load_recipe("0123Xe") == -EBADMSG && strstr(message, "damaged"),
           "a record that is too long is refused before it is read: %s", message);
}

static pid_t fork_has_no_room(void)
{
    pid_t pid = fork();
    if (pid == 0) {
        signal(SIGXFSZ, SIG_IGN);
        setrlimit(RLIMIT_FSIZE, &(struct rlimit){100, 100});
    }
    return pid;
}

static struct snapshot_file__output large_output;

static int write_as_if_large(void *disk, int file, const void *data, size_t len, uint64_t offset)
{
    large_output.synced -= SNAPSHOT__SYNC_BYTES;
    return powerless_disk_calls(disk)->write(disk, file, data, len, offset);
}

/* Linux reports a lost write only once, so the last sync of the file would succeed. */
static void test_early_sync_fails(void)
{
    struct powerless_disk *disk = powerless_disk_new(1);
    struct disk calls = *powerless_disk_calls(disk);
    struct fixture *fixture = busy_fixture();

    calls.write = write_as_if_large;
    powerless_disk_fail(disk, POWERLESS_SYNC, 1, 1, -EIO);
    tap_equal(snapshot_file__write(&large_output, &calls, DIRECTORY "/large", fixture->node, 1, 1),
              -EIO, "a large snapshot fails if a sync before its end fails");
    fixture_close(fixture);
    powerless_disk_free(disk);
}

static int die_in_sync(void *context, int file)
{
    (void)context;
    (void)file;
    return raise(SIGKILL);
}

static void test_killed_before_sync(const char *directory)
{
    struct disk disk = disk_real;
    struct rig rig;

    disk.sync = die_in_sync;
    rig_open(&rig, &disk, directory, &(struct snapshot_options){.log_bytes = 1000});
    rig_grow(&rig, 2000, false);
    tap_ok(!rig.done && rig.failed, "the file of a child that dies before its sync is not used");
    rig_close(&rig);
}

int main(void)
{
    char directory[] = "/tmp/lockfs-snapshot-XXXXXX";

    if (!mkdtemp(directory))
        return 1;
    test_round_trip();
    test_names();
    test_early_sync_fails();
    test_power_failures();
    test_older_snapshot_stays();
    test_valid_checksums();
    test_damage();
    test_writer(directory);
    test_work();
    test_age(1, true);
    test_age(UINT32_MAX, false);
    test_failures(directory, fork_fails, "no process can be made");
    test_failures(directory, fork_kills, "the child is killed");
    test_failures(directory, fork_has_no_room, "the child writes only a part");
    test_close(directory);
    test_killed_before_sync(directory);
    test_disk_errors();
    test_full_disk();
    test_no_reserve();
    test_reserve_grows();
    int error = nftw(directory, files_remove_one, 8, FTW_DEPTH | FTW_PHYS);
    return error ? 1 : tap_done();
}
