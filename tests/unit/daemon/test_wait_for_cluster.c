/*
 * Tests for which data directories a daemon with --wait-for-cluster waits instead of serving, and
 * which of its options it then ignores.
 */
#include <assert.h>
#include <string.h>
#include <sys/stat.h>

#include "fs/daemon/supervisor/wait_for_cluster.h"
#include "fs/io/store/cluster_file.h"
#include "fs/io/store/data_dir.h"
#include "tests/lib/files.h"
#include "tests/lib/tap.h"

#define LOG "data/log-0000000000000001"

static struct config config = {
    .data = "/proc/self/cwd/data", .mount_point = "mount", .waits_for_cluster = true};
static struct cluster cluster = {.settings = {10000, 500, 100, 50}};
static struct data_dir data_dir;

static void must(bool is_done)
{
    assert(is_done);
}

static bool waits_with_empty(const char *path)
{
    files_put(path, "");
    const bool waits = waiting_is_needed(&config);
    unlink(path);
    return waits;
}

static void test_data(void)
{
    struct cluster_seed seed;

    tap_ok(waiting_is_needed(&config), "a new node waits");
    memset(&seed, 1, sizeof seed);
    cluster_begin(&cluster, data_dir.identity, &seed);
    cluster.is_new = false;
    must(cluster_store(data_dir.directory, &cluster) == 0);
    tap_ok(waiting_is_needed(&config), "a node that has lost its log waits");
    files_put(LOG, "");
    tap_ok(!waiting_is_needed(&config), "a node with all its data does not wait");
    tap_ok(waits_with_empty("data/replacing"), "a node whose data is being replaced waits");
    tap_ok(waits_with_empty("data/joining"), "a single node that has begun to join waits");
    tap_ok(waits_with_empty("data/original"), "a cloned node waits");
    cluster.removed = true;
    must(cluster_store(data_dir.directory, &cluster) == 0);
    config.join_token.number = 1;
    tap_ok(waiting_is_needed(&config), "a removed node with a join token waits");
}

static bool keeps_join_token(uint64_t cluster_number)
{
    config.joins = true;
    config.join_token.cluster = cluster_number;
    waiting_adapt_options(&config);
    return config.joins;
}

static void test_options(void)
{
    const uint64_t other = cluster.number + 1;

    tap_ok(keeps_join_token(other), "a join token of an unknown cluster is kept");
    files_put("data/replacing", "");
    strcpy(config.restore, "backup");
    config.recover = true;
    config.waits_for_cluster = false;
    must(keeps_join_token(other) && keeps_join_token(cluster.number));
    tap_ok(config.waits_for_cluster && !config.restore[0] && !config.recover,
           "while its data is being replaced, a daemon waits and ignores --restore and --recover");
    unlink("data/replacing");
    tap_ok(!keeps_join_token(other), "a join token of a cluster that was left is dropped");
    tap_ok(keeps_join_token(cluster.number), "a join token of the present cluster is kept");
}

int main(void)
{
    char scratch[] = "/tmp/test_wait_for_cluster.XXXXXX";
    char message[512];

    must(mkdtemp(scratch) && chdir(scratch) == 0 && mkdir("mount", 0700) == 0 &&
         data_dir_open(config.data, NULL, message, sizeof message, &data_dir) == 0);
    test_data();
    test_options();
    data_dir_close(&data_dir);
    return nftw(scratch, files_remove_one, 8, FTW_DEPTH | FTW_PHYS) ? 1 : tap_done();
}
