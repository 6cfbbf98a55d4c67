/* Tests what a worker that cannot record promised leases leaves to its successors. */
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/resource.h>

#include "fs/daemon/fencer/fence_file.h"
#include "fs/daemon/fencer_link.h"
#include "tests/lib/tap.h"

static struct fence_table *table;
static int table_file;

/* Stands in for the supervisor, which passes the same table to each worker. */
bool __wrap_supervised_fences(struct fence_table **ret_table, int *ret_file);
bool __wrap_supervised_fences(struct fence_table **ret_table, int *ret_file)
{
    *ret_table = table;
    *ret_file = table_file;
    return true;
}

int main(void)
{
    static struct config config;
    static struct node_io_counts counts;
    char path[] = "/tmp/lockfs-test-XXXXXX";
    uv_loop_t *loop = uv_default_loop();
    struct rlimit before;

    table_file = memfd_create("table", MFD_CLOEXEC);
    table = fence_table_map(table_file);
    if (!table || !mkdtemp(path))
        return 1;
    const int directory = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    close(openat(directory, "holders", O_WRONLY | O_CREAT | O_CLOEXEC, 0600));
    table->has_all_promises = true;

    getrlimit(RLIMIT_NOFILE, &before);
    setrlimit(RLIMIT_NOFILE, &(struct rlimit){3, before.rlim_max});
    const struct fencer_link *opened =
        fencer_link_open(loop, &config, directory, &counts, (struct fencer_link_handler){0}, NULL);
    setrlimit(RLIMIT_NOFILE, &before);
    tap_ok(
        !opened && !table->has_all_promises,
        "a worker that cannot record promises marks the table as incomplete for the next worker");
    tap_ok(rmdir(path) == 0, "such a worker leaves no file of holders for the next daemon");
    return tap_done();
}
