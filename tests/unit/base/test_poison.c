/*
 * Checks that ASan reports accesses to free slots and to the gaps between tables, and no valid
 * access. Without ASan, it checks that there are no gaps.
 */
#include <assert.h>
#include <sys/mman.h>
#include <sys/wait.h>

#include "fs/base/checkpoint.h"
#include "fs/state/records_internal.h"
#include "raft/internal.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/rewindable.h"
#include "tests/lib/tap.h"

#if HAS_ASAN
enum { BYTES = 1 << 20, ITEMS = 4, REPORTED = 42 };

struct item {
    uint64_t first, others[30], last;
};

static volatile bool is_probe;

/* ASan calls this before it prints a report. */
void __asan_on_error(void)
{
    if (is_probe)
        _exit(REPORTED);
}

/* Reads a byte in a child process. */
static bool is_reported(const void *address)
{
    int status;
    if (fork() == 0) {
        is_probe = true;
        close(STDERR_FILENO);
        (void)*(const volatile char *)address;
        _exit(0);
    }
    wait(&status);
    assert(WIFEXITED(status));
    return WEXITSTATUS(status) == REPORTED;
}

static struct item *at(const struct slab *slab, uint32_t slot)
{
    return slab_at(slab, slot);
}

static struct slab slab_with(uint32_t used)
{
    struct arena arena = {fixture_memory(BYTES), 0};
    struct slab slab;
    slab_layout(&slab, &arena, sizeof(struct item), ITEMS);
    while (used--)
        slab_take(&slab);
    return slab;
}

static void test_gaps(void)
{
    struct arena arena = {fixture_memory(BYTES), 0};
    const struct item *table = arena_take(&arena, ITEMS * sizeof *table);
    const char *next = arena_take(&arena, 13);

    tap_ok(is_reported(&table[ITEMS].first) && is_reported(&table[ITEMS].last),
           "an overrun into the next table is reported");
    tap_ok(is_reported(next - 1) && is_reported(next + 13),
           "the bytes before and after a table of an odd size are reported");
    tap_ok(!is_reported(&table[ITEMS - 1].last) && !is_reported(next) && !is_reported(next + 12),
           "the tables themselves are accessible");
}

static void test_slots(void)
{
    struct slab slab = slab_with(3);
    const struct item *item = at(&slab, 2);

    slab_give(&slab, 2);
    tap_ok(is_reported(&item->first) && is_reported(&item->last),
           "the use of a freed slot is reported");
    tap_ok(!is_reported(&item[-1].last) && !is_reported(item + 1),
           "a freed slot's neighbours are accessible");
    tap_ok(is_reported(at(&slab, 4)), "the first slot that was never used is reported");
    tap_ok(slab_take(&slab) == 2 && !is_reported(&item->last),
           "a slot that is taken again is accessible");
}

static struct checkpoint *checkpoint_of(struct slab *slab)
{
    struct checkpoint *checkpoint = checkpoint_init(fixture_memory(checkpoint_size()));
    checkpoint_add_slab(checkpoint, "items", slab, NULL);
    return checkpoint;
}

static void test_checkpoint(void)
{
    struct slab old = slab_with(ITEMS), loaded = slab_with(1);
    struct checkpoint *checkpoint = checkpoint_of(&old);
    struct checkpoint_image *image = fixture_memory(checkpoint_image_size(checkpoint));

    slab_give(&old, 1);
    slab_give(&old, 3);
    checkpoint_commit(checkpoint, image);
    tap_ok(is_reported(at(&old, 3)), "a freed slot is still reported after a commit");
    checkpoint_load(checkpoint_of(&loaded), image);
    tap_ok(is_reported(at(&loaded, 1)) && !is_reported(at(&loaded, 2)) &&
               is_reported(at(&loaded, 3)) && !is_reported(at(&loaded, 4)),
           "exactly the free slots are reported after a checkpoint is loaded");
}

static void test_lock_table(void)
{
    const struct lock_table_limits *limits = &fixture_limits.table;
    struct lock_table *table = lock_table_init(fixture_memory(lock_table_size(limits)), limits);
    const struct claim *claim = claim_at(table, slab_take(&table->claims));

    tap_ok(is_reported(claim_at(table, table->claims.capacity + 1)),
           "an overrun of the lock table's claims is reported");
    lock_table_clear(table);
    tap_ok(is_reported(claim), "a claim of a cleared lock table is reported");
}

static void test_raft(void)
{
    const struct raft_member member = {.id = 1, .voter = true};
    const struct raft_config config = {
        .id = 1, .heartbeat_ms = 10, .election_ms = 100, .members = &member, .members_count = 1};
    struct raft *raft;

    tap_ok(raft_init(fixture_memory(raft_size()), &config, &raft) == RAFT_OK &&
               is_reported(raft->peers + RAFT_MEMBERS_MAX) &&
               is_reported(raft->log.runs + RAFT_TERM_RUNS_MAX),
           "an overrun of Raft's arrays is reported");
}

/* The two tests below try each alignment of a mapping within a page of ASan's shadow. */
static void test_unmapping(size_t offset)
{
    char *all = fixture_memory(3 * BYTES), *memory = all + offset;

    POISON(all, 3 * BYTES);
    munmap(memory, BYTES);
    tap_ok(!HAS_POISON(memory, BYTES) && HAS_POISON(memory - 1, 1) && HAS_POISON(memory + BYTES, 1),
           "munmap() at offset %zu removes the poison of exactly its range", offset);
}

static void test_rewinding(size_t offset)
{
    char *all = fixture_memory(3 * BYTES), *memory = all + offset;
    const struct rewindable *saved = rewindable_begin(memory, BYTES);

    POISON(all, 3 * BYTES);
    rewindable_rewind(saved);
    tap_ok(!HAS_POISON(memory, BYTES) && HAS_POISON(memory - 1, 1) && HAS_POISON(memory + BYTES, 1),
           "rewinding at offset %zu restores the poison of exactly its range", offset);
}
#endif

int main(void)
{
#if HAS_ASAN
    test_gaps();
    test_slots();
    test_checkpoint();
    test_lock_table();
    test_raft();
    for (size_t pages = 1; pages <= 8; pages++) {
        test_unmapping(pages * (size_t)sysconf(_SC_PAGESIZE));
        test_rewinding(pages * (size_t)sysconf(_SC_PAGESIZE));
    }
#else
    struct arena arena = {NULL, 0};
    arena_take(&arena, 32);
    tap_equal(arena.used, 32, "an ordinary build leaves no gap after a table");
#endif
    return tap_done();
}
