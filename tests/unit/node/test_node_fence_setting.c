/*
 * Tests the two settings that control fencing: `fence` for the whole cluster, and `.fence` for one
 * lock (rule C30).
 */
#include "interleavings.h"

static bool shows(struct nodes *nodes, uint32_t at, const char *lock, const char *file,
                  const char *wanted)
{
    char text[16384] = "";
    nodes_run(nodes, 200);
    nodes_read(nodes, at, lock, file, 7, 0, text, sizeof text);
    return strstr(text, wanted) != NULL;
}

static void submit(struct nodes *nodes, struct command command)
{
    nodes_event(
        nodes, A,
        &(struct node_event){.type = NODE_EVENT_MEMBER_COMMAND, .member_command = &command});
    nodes_run(nodes, 200);
}

static uint64_t id_of_l(struct nodes *nodes)
{
    return lock_table_find(node_table(nodes_at(nodes, A)->node), LOCK_TABLE_ROOT,
                           (struct span){"l", 1});
}

static struct nodes *begin(void)
{
    struct nodes *nodes = nodes_open(3, 0, NODES_TTL_MS);
    nodes_lead(nodes, A);
    nodes_mkdir(nodes, A, "l");
    return nodes;
}

static void restart_all(struct nodes *nodes)
{
    for (uint32_t at = A; at <= C; at++) {
        nodes_make_snapshot(nodes, at);
        nodes_crash(nodes, at, false);
        nodes_start(nodes, at);
        nodes_run(nodes, 3000);
    }
}

static void test_settings(void)
{
    struct nodes *nodes = begin();
    tap_equal(nodes_set(nodes, B, ".lockfs", "settings", "fence yes"), -EINVAL,
              "an unknown mode is refused");
    tap_equal(nodes_set(nodes, B, "l", ".fence", "all"), -EINVAL,
              "a lock cannot have fencing in a cluster that has none");
    nodes_set(nodes, B, ".lockfs", "settings", "fence on\n");
    nodes_set(nodes, B, "l", ".fence", "all");
    tap_ok(shows(nodes, C, "l", ".fence", "all\n"), "a single lock can have the mode all");
    nodes_set(nodes, B, "l", ".fence", "on");
    tap_ok(shows(nodes, C, "l", ".fence", "on\n"), "a lock follows the cluster");
    submit(nodes, (struct command){
                      .type = COMMAND_SET_FENCE, .lock = id_of_l(nodes), .caller = {4711, 4711}});
    tap_ok(shows(nodes, C, "l", ".fence", "on\n"), "another user cannot exempt a lock");
    nodes_set(nodes, B, "l", ".fence", "off\n");
    nodes_set(nodes, B, ".lockfs", "settings", "fence all\n");
    tap_ok(shows(nodes, C, ".lockfs", "history",
                 "\"path\":\"/l\",\"setting\":\".fence\",\"value\":\"off\"") &&
               shows(nodes, C, ".lockfs", "history",
                     "\"event\":\"setting\",\"setting\":\"fence\",\"value\":\"all\""),
           "the history has both changes");
    restart_all(nodes);
    tap_ok(shows(nodes, C, "l", ".fence", "off\n") &&
               shows(nodes, C, ".lockfs", "status", "\nfence all\n"),
           "a snapshot keeps both settings");
    nodes_set(nodes, B, "l", ".fence", "on\n");
    tap_ok(shows(nodes, C, "l", ".fence", "all\n"), "`on` ends an exemption");
    nodes_close(nodes);
}

int main(void)
{
    test_settings();
    return tap_done();
}
