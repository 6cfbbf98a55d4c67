/* Tests how the history records refused writes to lockfiles (rule C26). */
#include <errno.h>

#include "fs/state/jobs/history.h"
#include "fs/wire/format.h"
#include "tests/lib/root_rig.h"
#include "tests/lib/tap.h"

static bool count(void *context, const struct history_event *event)
{
    *(int *)context += event->head.type == EVENT_REFUSED &&
                       text_equals(event->texts[HISTORY_BY_COMMAND], "program");
    return true;
}

static int refusals(void)
{
    int found = 0;
    history_walk(root.fixture->table, 0, count, &found);
    return found;
}

/* Node 1 takes a lockfile, and node 2 becomes the caller. */
static int64_t hold(const char *path)
{
    root.node = 1;
    const int64_t inode = root_create(path);
    root_write(inode, "42");
    root.node = 2;
    return inode;
}

static void begin(void)
{
    struct lock_table_limits limits = table_fixture_limits;
    limits.history_pages = 6 * LIMIT_HISTORY_REFUSAL_PAGES;
    root_begin(&limits);
}

static void test_kinds(void)
{
    begin();
    tap_ok(root_write(hold("a.pid"), "7") == -EBUSY && refusals() == 1, "a write is recorded");
    tap_ok(root_truncate(hold("b.pid"), 0) == -EBUSY && refusals() == 2,
           "a truncation is recorded");
    hold("c.pid");
    tap_ok(root_create("c.pid") == -EEXIST && root_unlink("c.pid") == -EBUSY && refusals() == 2,
           "a failed O_EXCL or unlink is not recorded");
    struct command open = root_naming(COMMAND_FILE_CREATE, "c.pid");
    open.file.truncates = true;
    tap_ok(root_submit(open) == -EBUSY && refusals() == 3, "a truncating open is recorded");
    hold("d.pid");
    root_open("new");
    tap_ok(root_rename("new", "d.pid") == -EBUSY && refusals() == 4, "a rename is recorded");
}

static void test_limits(void)
{
    begin();
    const int64_t inode = hold("a.pid");
    root_write(inode, "7");
    root_write(hold("b.pid"), "7");
    root.pid++;
    root.now_ms += LIMIT_HISTORY_REFUSAL_MS - 1;
    root_write(inode, "7");
    tap_equal(refusals(), 2, "a repeat is not recorded, even with another PID");
    root.now_ms++;
    root_write(inode, "7");
    tap_equal(refusals(), 3, "a repeat is recorded after the interval");

    const uint64_t before = history_bytes(root.fixture->table);
    root.skips_snapshots = true;
    for (int i = 0; i < 2000; i++) {
        root.now_ms += LIMIT_HISTORY_REFUSAL_MS;
        root_write(inode, "7");
    }
    tap_equal((history_bytes(root.fixture->table) - before) / LIMIT_HISTORY_PAGE_BYTES,
              LIMIT_HISTORY_REFUSAL_PAGES - 1, "a flood of refusals fills only its own pages");
    tap_equal(history_complete_after_ms(root.fixture->table, HISTORY_NOTABLE), 0,
              "the history still counts as complete");
}

static void test_old_format(void)
{
    begin();
    root_submit((struct command){.type = COMMAND_FORMAT, .cluster.format = FORMAT_REFUSALS - 1});
    tap_ok(root_write(hold("a.pid"), "7") == -EBUSY && !refusals(),
           "an older format records no refusal");
}

int main(void)
{
    test_kinds();
    test_limits();
    test_old_format();
    root_end();
    tap_equal(root_wrong_snapshots, 0, "snapshots restore the same table");
    return tap_done();
}
