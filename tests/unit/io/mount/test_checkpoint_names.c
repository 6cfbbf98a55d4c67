/*
 * Checks that the field names in the checkpoint for live restarts match the list in
 * checkpoint_names.txt (rule C18). Most are names of C struct members, so merely renaming a member
 * would prevent this version from taking over from the previous one.
 *
 * TESTS_DIR is the path of tests/. REWRITE=1 regenerates the list.
 */
#include <limits.h>
#include <string.h>

#include "fs/base/reserved_names.h"
#include "fs/io/mount/fuse_io.h"
#include "fs/io/mount/shared_file.h"
#include "tests/lib/node_fixture.h"
#include "tests/lib/tap.h"

enum { NAMES_MAX = 1024, LINE_BYTES = 128 };

/* Each line has a scope, a name unless the items of an array are just bytes, and a newline. */
struct names {
    size_t count;
    char lines[NAMES_MAX][LINE_BYTES];
};

static struct names built;
static bool is_recording;

/* A checkpoint keeps only hashes. It hashes the scope and then the name, and tests.mk sends those
 * calls here. Constants are dropped, since they would be hashed, too. */
uint64_t __real_hash_bytes(uint64_t seed, const void *bytes, size_t len);
uint64_t __wrap_hash_bytes(uint64_t seed, const void *bytes, size_t len);
void __wrap_checkpoint_add_constant(struct checkpoint *checkpoint, uint64_t number);

uint64_t __wrap_hash_bytes(uint64_t seed, const void *bytes, size_t len)
{
    static const char *scope = "";

    if (is_recording && seed == 0)
        scope = bytes;
    else if (is_recording && built.count < NAMES_MAX)
        snprintf(built.lines[built.count++], LINE_BYTES, "%s%s%.*s\n", scope, len ? " " : "",
                 (int)len, (const char *)bytes);
    return __real_hash_bytes(seed, bytes, len);
}

void __wrap_checkpoint_add_constant(struct checkpoint *checkpoint, uint64_t number)
{
    (void)checkpoint;
    (void)number;
}

static int compare_lines(const void *a, const void *b)
{
    return strcmp(a, b);
}

/* Fills a checkpoint as loop_can_take_over() does. */
static void record_names(void)
{
    const struct node_config config = {.id = 1, .incarnation = 1};
    struct node *node =
        node_init(fixture_memory(node_size(&fixture_limits)), &fixture_limits, &config);
    struct shared_file shared = {.checkpoint = checkpoint_init(fixture_memory(checkpoint_size()))};

    is_recording = true;
    node_checkpoint(node, shared.checkpoint);
    fuse_io_can_take_over(&(struct fuse_io_options){.inherited = &shared});
    is_recording = false;
    qsort(built.lines, built.count, LINE_BYTES, compare_lines);
}

/* Prints the names that `others` lacks, and returns whether there are none. */
static bool are_among(const struct names *names, const struct names *others, const char *label)
{
    bool all = true;

    for (size_t i = 0; i < names->count; i++) {
        if (bsearch(names->lines[i], others->lines, others->count, LINE_BYTES, compare_lines))
            continue;
        printf("# %s: %s", label, names->lines[i]);
        all = false;
    }
    return all;
}

int main(void)
{
    static struct names listed;
    const char *tests = getenv("TESTS_DIR");
    const char *rewrite = getenv("REWRITE");
    const bool rewrites = rewrite && strcmp(rewrite, "1") == 0;
    char path[PATH_MAX];

    record_names();
    snprintf(path, sizeof path, "%s/unit/io/mount/checkpoint_names.txt", tests ? tests : "tests");
    FILE *file = fopen(path, rewrites ? "w+e" : "re");
    tap_ok(file != NULL, "%s is opened", path);
    if (!file)
        return tap_done();
    for (size_t i = 0; rewrites && i < built.count; i++)
        fputs(built.lines[i], file);
    fseek(file, 0, SEEK_SET);
    while (listed.count < NAMES_MAX && fgets(listed.lines[listed.count], LINE_BYTES, file))
        listed.count++;
    fclose(file);
    qsort(listed.lines, listed.count, LINE_BYTES, compare_lines);

    const bool kept =
        tap_ok(are_among(&listed, &built, "gone"), "the checkpoint has each listed name");
    if (!kept)
        tap_note("This build cannot take over from a version that has those names, so a reload\n"
                 "# cannot upgrade from it. Keep the old names, unless that is intended.");
    const bool known =
        tap_ok(are_among(&built, &listed, "new"), "the list has each name of the checkpoint");
    if (!known)
        tap_note("After a reload from the previous version, a new member is zero and a new value\n"
                 "# is as at the start. That must be right. A reload back to it is not possible.");
    if (!kept || !known)
        tap_note("To renew the list, run this test with REWRITE=1, and commit %s.", path);

    if (!tap_ok(CONTROL_LOCKFS == 9 && CONTROL_BACKUP == 16 && CONTROL_HISTORY == 19,
                "the rows of CONTROL_FILES have the positions of the first release"))
        tap_note("A reload cannot upgrade from a version with other positions. Add a file only at\n"
                 "# the end, in .lockfs: see CONTRIBUTING.md.");
    return tap_done();
}
