/*
 * Usage: make_old AGE ARGUMENT...
 *
 * Prepares the data directory for a daemon that will first be started with these arguments, so that
 * its cluster begins with very large tokens, terms and indices (tests/lib/old_age.h). The directory
 * looks like that of a follower that has received a snapshot, so the daemon needs no special
 * support.
 */
#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>

#include "fs/daemon/config/config.h"
#include "fs/io/store/data_dir.h"
#include "fs/io/store/first_state.h"
#include "tests/lib/old_age.h"

struct restoration {
    struct node *node;
    struct node_restoring restoring;
};

static void restore(void *context, struct span record)
{
    struct restoration *restoration = context;
    bool sound = node_restore(restoration->node, &restoration->restoring, record);
    assert(sound);
}

static struct node *make_node(const struct old_age *old, const struct node_config *config)
{
    const size_t size = node_size(&node_limits_default);
    void *memory = mmap(NULL, size, PROT_READ | PROT_WRITE,
                        MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    assert(memory != MAP_FAILED);
    struct restoration restoration = {.node = node_init(memory, &node_limits_default, config)};
    assert(restoration.node);
    old_age_save(old, &node_limits_default, config, restore, &restoration);
    assert(node_is_restored(restoration.node, &restoration.restoring));
    return restoration.node;
}

int main(int argc, char **argv)
{
    static struct config config;
    struct data_dir data_dir;
    struct old_age old;
    char message[1024] = "";

    if (argc < 3 || !old_age_get(strtoull(argv[1], NULL, 10), &old) ||
        config_parse(argc - 1, argv + 1, &config, message, sizeof message) != CONFIG_RUN) {
        fprintf(stderr, "usage: make_old 33|62 ARGUMENT...\n%s\n", message);
        return EXIT_USAGE;
    }
    const struct node_config node = {
        .id = CLUSTER_FIRST_ID, .incarnation = 1, .ttl_ms = config.cluster.settings.ttl_ms};
    int error = data_dir_open(config.data, NULL, message, sizeof message, &data_dir);
    if (!error)
        error = first_state_store(config.data, make_node(&old, &node), old.index, old.term, message,
                                  sizeof message);
    if (error)
        fprintf(stderr, "make_old: %s: %s %s\n", config.data, strerror(-error), message);
    return error ? EXIT_FAILED : EXIT_DONE;
}
