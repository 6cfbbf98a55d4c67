/*
 * Tests that inode numbers and offsets in directories have 32 bits, and still tell files apart when
 * the ids of a cluster have grown far beyond that.
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "fs/node/local_state/local.h"
#include "fs/node/node_internal.h"
#include "fs/state/lock_table_internal.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/span_of.h"
#include "tests/lib/tap.h"

#define OLD_ID (UINT64_C(5) << 32)
#define ERA    (UINT64_C(1) << 28)

static struct fixture *fixture;
static uint64_t files;

static struct requests *requests(void)
{
    return fixture->node->requests;
}

static void age(uint64_t next_id)
{
    ((struct lock_table *)(uintptr_t)requests()->table)->next_id = next_id;
}

static const struct node_reply *ask(struct node_request request)
{
    return fixture_request(fixture, request, 0, 7);
}

static void begin(void)
{
    fixture = fixture_open(&fixture_limits);
    fixture->creates_default_directory = true;
    fixture_restart(fixture, &fixture_limits);
    fixture_lookup(fixture, NODE_ROOT_INODE, "files", &files);
}

static uint64_t ino_of(uint64_t inode)
{
    return ask((struct node_request){.op = NODE_OP_GETATTR, .inode = inode})->attr.ino;
}

static uint64_t make(uint64_t parent, const char *name)
{
    uint64_t inode = 0;
    uint64_t handle = 0;
    fixture_create(fixture, parent, name, true, 7, &inode, &handle);
    fixture_release(fixture, inode, handle);
    return inode;
}

static int break_lockfile(uint64_t ino)
{
    uint64_t holders = 0;
    fixture_lookup(fixture, files, "holders", &holders);
    const uint64_t handle =
        ask((struct node_request){.op = NODE_OP_OPEN, .inode = holders})->handle;
    return ask((struct node_request){.op = NODE_OP_IOC_FORCE,
                                     .inode = holders,
                                     .handle = handle,
                                     .force.token = ino | NODE_LOCKFILE})
        ->error;
}

static void test_ids(void)
{
    uint64_t lock;
    uint64_t inode;
    begin();
    age(OLD_ID);
    const uint64_t first = ino_of(make(files, "first.lock"));
    age(OLD_ID + INO_FOLDED);
    fixture_mkdir(fixture, NODE_ROOT_INODE, "lock", &lock);
    age(OLD_ID + 2 * INO_FOLDED);
    const uint64_t second = ino_of(make(files, "second.lock"));
    tap_ok((first | second | ino_of(lock)) <= UINT32_MAX, "large ids give numbers of 32 bits");
    tap_ok(first != ino_of(lock) && second != first && second != ino_of(lock),
           "an id is skipped if a file or a lock has its number");
    tap_equal(break_lockfile(first), 0, "a lockfile is broken by its number");
    tap_ok(fixture_lookup(fixture, files, "first.lock", &inode) == -ENOENT &&
               fixture_lookup(fixture, files, "second.lock", &inode) == 0,
           "a break by number removes only that lockfile");
    tap_equal(break_lockfile(first), -ENODATA, "the number of a removed lockfile breaks nothing");
    fixture_close(fixture);
}

static int compare(const void *left, const void *right)
{
    return (*(const uint64_t *)left > *(const uint64_t *)right) -
           (*(const uint64_t *)left < *(const uint64_t *)right);
}

/* Finds two names that would get the same number. Returns false if there are none. */
static bool find_twins(uint64_t lock, char ret_names[2][16])
{
    static uint64_t found[1 << 18];
    const size_t count = sizeof found / sizeof *found;
    for (size_t i = 0; i < count; i++) {
        snprintf(ret_names[0], sizeof *ret_names, "%zu", i);
        found[i] =
            (uint64_t)tree_ino_of_name(&requests()->tree, lock, span_of(ret_names[0])) << 32 | i;
    }
    qsort(found, count, sizeof *found, compare);
    for (size_t i = 1; i < count; i++) {
        if (found[i] >> 32 != found[i - 1] >> 32)
            continue;
        snprintf(ret_names[0], sizeof *ret_names, "%u", (uint32_t)found[i - 1]);
        snprintf(ret_names[1], sizeof *ret_names, "%u", (uint32_t)found[i]);
        return true;
    }
    return false;
}

static void test_names(void)
{
    char names[2][16];
    uint64_t lock;
    uint64_t inodes[2];
    uint64_t handle;
    begin();
    fixture_mkdir(fixture, NODE_ROOT_INODE, "lock", &lock);
    tap_ok(find_twins(tree_inode(&requests()->tree, lock)->lock, names),
           "two names in a lock have the same hash");
    for (size_t i = 0; i < 2; i++)
        fixture_create(fixture, lock, names[i], false, 7, &inodes[i], &handle);
    tap_ok(ino_of(inodes[0]) != ino_of(inodes[1]),
           "open files of such names have different numbers");
    fixture_close(fixture);
}

static uint64_t read_at(uint64_t directory, uint64_t handle, uint64_t offset)
{
    return ask((struct node_request){.op = NODE_OP_READDIR,
                                     .inode = directory,
                                     .handle = handle,
                                     .readdir = {offset}})
        ->number;
}

/* Lists the directory, and removes each reply's files if `removes`. Returns the offsets or-ed. */
static uint64_t list(uint64_t directory, uint64_t handle, bool removes, char *ret_names)
{
    uint64_t all = 0;
    char *end = ret_names;
    for (uint64_t offset = read_at(directory, handle, 0); fixture->replies[0].dirents_count;
         offset = read_at(directory, handle, offset)) {
        char reply[256];
        char *rest = reply;
        snprintf(reply, sizeof reply, "%.255s", fixture->data[0]);
        all |= offset;
        for (const char *name; (name = strsep(&rest, "\n")) != NULL;) {
            if (strlen(name) != 1 || name[0] == '.')
                continue;
            end = stpcpy(end, name);
            if (removes)
                fixture_named(fixture, NODE_OP_UNLINK, directory, name, 7);
        }
    }
    return all;
}

static void test_offsets(bool is_root)
{
    /* The lower bits of these do not rise. */
    const uint64_t ids[] = {100, ERA + 900, ERA + 950, OLD_ID + 500, OLD_ID + 7 * ERA + 300};
    const char *place = is_root ? "the root" : "a directory";
    char names[16] = "";
    uint64_t directory = NODE_ROOT_INODE;
    begin();
    if (!is_root)
        fixture_mkdir(fixture, files, "directory", &directory);
    for (size_t i = 0; i < sizeof ids / sizeof *ids; i++) {
        age(ids[i]);
        make(directory, (char[]){(char)('a' + i), '\0'});
    }
    const uint64_t handle =
        ask((struct node_request){.op = NODE_OP_OPENDIR, .inode = directory})->handle;
    const uint64_t behind_c = read_at(directory, handle, 0);
    tap_ok(list(directory, handle, false, names) <= INT32_MAX && strcmp(names, "abcde") == 0,
           "%s lists entries of all ages, with offsets of 31 bits: %s", place, names);
    read_at(directory, handle, behind_c);
    tap_ok(strcmp(fixture->data[0], "d\n") == 0, "%s can be sought in", place);
    list(directory, handle, true, names);
    tap_ok(strcmp(names, "abcde") == 0, "%s is listed whole while it is emptied: %s", place, names);
    fixture_close(fixture);
}

int main(void)
{
    test_ids();
    test_names();
    test_offsets(true);
    test_offsets(false);
    return tap_done();
}
