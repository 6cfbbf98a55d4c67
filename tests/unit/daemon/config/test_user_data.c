/*
 * Tests which data directory an ordinary user's daemon chooses in a home directory that several
 * machines may share. It must find its own after a change of its name or ID, and never another's.
 */
#include <assert.h>
#include <string.h>

#include "fs/daemon/config/user_data.h"
#include "fs/io/os/machine.h"
#include "fs/io/store/data_dir.h"
#include "tests/lib/files.h"
#include "tests/lib/tap.h"

static const struct machine first = {.name = "a", .id = "1", .id_lasts = true, .boot = "1"};
static const struct machine renamed = {.name = "b", .id = "1", .id_lasts = true, .boot = "2"};

static struct machine machine;
static bool is_shared;
static struct other_data other;
static char chosen[PATH_MAX];

/* These two take the place of fs/io/os/machine.c. */
struct machine machine_identify(void)
{
    return machine;
}

bool machine_may_share(const char *path)
{
    (void)path;
    return is_shared;
}

/* Whether a daemon on `on` chooses a directory that exists. */
static bool adopts(struct machine on, bool joins)
{
    machine = on;
    return user_data_find("/proc/self/cwd/home", "locks", joins, chosen, &other) &&
           access(chosen, F_OK) == 0;
}

static struct data_dir open_data(struct machine on)
{
    struct data_dir data_dir;
    char message[512];

    adopts(on, true);
    const int error = data_dir_open(chosen, NULL, message, sizeof message, &data_dir);
    assert(!error);
    return data_dir;
}

static void make_node(const struct data_dir *data_dir)
{
    const int error = linkat(data_dir->directory, "identity", data_dir->directory, "cluster", 0);
    assert(!error);
}

static bool sees_other_cluster(void)
{
    return user_data_find_other(&other, "/elsewhere/locks", chosen);
}

int main(void)
{
    char scratch[] = "/tmp/test_user_data.XXXXXX";

    if (!mkdtemp(scratch) || chdir(scratch) != 0)
        return 1;
    struct data_dir data_dir = open_data(first);
    tap_ok(sees_other_cluster(), "a first start in progress counts as another machine's cluster");
    data_dir_close(&data_dir);
    tap_ok(!adopts(renamed, false) && !sees_other_cluster(),
           "a directory without a node is ignored");
    data_dir = open_data(first);
    make_node(&data_dir);
    tap_ok(!adopts(renamed, false), "a directory that is in use is not adopted");
    data_dir_close(&data_dir);
    tap_ok(sees_other_cluster(), "a stopped node counts as another machine's cluster");
    tap_ok(adopts(renamed, false), "a machine finds its directory after its name has changed");
    tap_ok(!adopts(renamed, true), "a machine that joins does not rely on its ID");
    is_shared = true;
    tap_ok(!adopts(renamed, false), "a machine with a remote home does not rely on its ID");
    is_shared = false;
    tap_ok(adopts((struct machine){.name = "a", .id = "2"}, false),
           "a machine whose ID changes at each boot finds its directory by its name");
    tap_ok(!adopts((struct machine){.name = "a", .id = "2", .id_lasts = true}, false),
           "a machine with another permanent ID does not rely on its name");
    tap_ok(!adopts((struct machine){.name = "b", .id = "2"}, false),
           "a machine with another name and ID adopts nothing");
    data_dir = open_data((struct machine){.name = "c", .id = "1", .boot = "3"});
    make_node(&data_dir);
    data_dir_close(&data_dir);
    tap_ok(!adopts(renamed, false), "of two directories that fit equally well, neither is adopted");
    return nftw(scratch, files_remove_one, 8, FTW_DEPTH | FTW_PHYS) ? 1 : tap_done();
}
