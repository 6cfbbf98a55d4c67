/*
 * The fencer process reports when it pauses or kills a lock holder. These tests check how its
 * reports reach the history, the events and the metrics (rule C30).
 */
#include "fs/wire/format.h"
#include "interleavings.h"

static char text[1 << 20];

static unsigned count_in(struct nodes *nodes, uint32_t at, const char *file, const char *wanted)
{
    unsigned count = 0;
    if (strcmp(file, "metrics") == 0)
        text[node_write_metrics(nodes_at(nodes, at)->node, text)] = '\0';
    else
        nodes_read(nodes, at, ".lockfs", file, 7, 0, text, sizeof text);
    for (const char *found = text; (found = strstr(found, wanted)); found++)
        count++;
    return count;
}

static struct nodes *begin(const char *lock, struct fence_report *ret_report)
{
    struct nodes *nodes = nodes_open(3, 0, NODES_TTL_MS);
    nodes_lead(nodes, A);
    nodes_mkdir(nodes, A, lock);
    nodes_run(nodes, 500);
    *ret_report = (struct fence_report){
        .fence = {.id = 1,
                  .cause = FENCE_LOCK_LOST,
                  .path = "l/x",
                  .lock = lock_table_find(node_table(nodes_at(nodes, A)->node), LOCK_TABLE_ROOT,
                                          (struct span){lock, strlen(lock)})},
        .count = 5,
        .named = 2,
        .processes = {{7, 1, "sh"}, {8, 1, "sleep"}}};
    return nodes;
}

static void tell(struct nodes *nodes, struct fence_report *report, enum fence_outcome outcome)
{
    report->outcome = outcome;
    nodes_event(nodes, B, &(struct node_event){.type = NODE_EVENT_FENCED, .fenced = report});
}

static void test_kill_during_cut(void)
{
    struct fence_report report;
    struct nodes *nodes = begin("l", &report);
    rows_checkpoint(nodes, B);
    nodes_cut(nodes, B);
    tell(nodes, &report, FENCE_KILLED);
    nodes_take_over(nodes, B, 10);
    nodes_run(nodes, 7 * (uint64_t)NODES_TTL_MS);
    nodes_heal(nodes, B);
    nodes_run(nodes, 5000);
    tap_equal(count_in(nodes, C, "history",
                       "\"event\":\"killed\",\"path\":\"/l\",\"file\":\"x\","
                       "\"node\":\"2\",\"command\":\"sh\","
                       "\"processes\":\"sh[7],sleep[8],+3\","
                       "\"pid\":7,\"uid\":0,\"cause\":\"lost\""),
              1, "a kill reaches the history after a live restart and the end of its session");
    nodes_take_over(nodes, B, 10);
    tell(nodes, &report, FENCE_KILLED);
    report.fence.id++;
    report.count = report.named = 0;
    tell(nodes, &report, FENCE_KILLED);
    nodes_run(nodes, 3000);
    tap_equal(count_in(nodes, C, "metrics", "kills_total{cause=\"lost\"} 1\n"), 1,
              "a repeated report and a kill of nobody do not count");
    tap_equal(count_in(nodes, C, "metrics", "path=\"/l\",processes=\"sh[7],"), 1,
              "a metric names the lock and the processes");
    const struct command hide = {.type = COMMAND_SET_LOCK,
                                 .lock = report.fence.lock,
                                 .set = {.attributes = ATTRIBUTE_MODE, .mode = 0700}};
    nodes_event(nodes, A,
                &(struct node_event){.type = NODE_EVENT_MEMBER_COMMAND, .member_command = &hide});
    nodes_run(nodes, 500);
    tap_equal(count_in(nodes, C, "metrics", "node=\"2\",cause=\"lost\"} "), 1,
              "the metric names neither for a private lock");
    nodes_close(nodes);
}

static void test_spared(void)
{
    struct fence_report report;
    struct nodes *nodes = begin("l", &report);
    report.why_spared = SPARED_SHELL;
    report.spared = (struct process){6, 1, "bash"};
    tell(nodes, &report, FENCE_KILLED);
    report = (struct fence_report){.fence = report.fence, .why_spared = SPARED_NOT_FOUND};
    report.fence.id++;
    tell(nodes, &report, FENCE_PAUSED);
    tell(nodes, &report, FENCE_KILLED);
    nodes_run(nodes, 1000);
    tell(nodes, &report, FENCE_KILLED);
    nodes_run(nodes, 1000);
    tap_equal(count_in(nodes, C, "history",
                       "\"event\":\"spared\",\"path\":\"/l\",\"file\":\"x\","
                       "\"node\":\"2\",\"command\":\"bash\",\"pid\":6,\"uid\":0,"
                       "\"cause\":\"shell\""),
              1, "the history names a process that a kill has spared");
    tap_equal(count_in(nodes, C, "history",
                       "\"event\":\"spared\",\"path\":\"/l\",\"file\":\"x\","
                       "\"node\":\"2\",\"uid\":0,\"cause\":\"not_found\""),
              1, "the history says once that no holder was found");
    tap_ok(count_in(nodes, C, "history", "\"event\":\"killed\"") == 1 &&
               count_in(nodes, C, "metrics", "kills_total{cause=\"lost\"} 1\n"),
           "only the holder with processes counts as killed");
    nodes_close(nodes);
}

/* A holder that has locked its own lockfile has two fences, and the second kill finds nobody. */
static void test_killed_twice(void)
{
    struct fence_report report;
    struct nodes *nodes = begin("l", &report);
    tell(nodes, &report, FENCE_KILLED);
    report = (struct fence_report){.fence = report.fence, .why_spared = SPARED_NOT_FOUND};
    report.fence.kind = FENCE_LOCKFILE;
    for (uint32_t pid = 7; pid <= 9; pid += 2) {
        report.fence.id++;
        report.fence.processes[0] = (struct process_id){pid, 1};
        tell(nodes, &report, FENCE_KILLED);
        nodes_run(nodes, 1000);
        tap_equal(count_in(nodes, C, "history", "not_found"), pid == 9,
                  "the holder of a lockfile %s",
                  pid == 7 ? "is not missed if it was killed already" : "is missed otherwise");
    }
    nodes_close(nodes);
}

static void test_pauses(void)
{
    struct fence_report report;
    struct nodes *nodes = begin("l", &report);
    for (int round = 0; round < 2; round++) {
        tell(nodes, &report, FENCE_PAUSED);
        nodes_run(nodes, 2000);
        tell(nodes, &report, FENCE_PAUSED);
        tap_equal(count_in(nodes, B, "metrics", "\nlockfs_fence_paused 1\n"), 1,
                  "a gauge counts a paused holder once");
        tell(nodes, &report, FENCE_RESUMED);
        tell(nodes, &report, FENCE_RESUMED);
    }
    tell(nodes, &report, FENCE_PAUSED);
    nodes_run(nodes, LIMIT_FENCE_NOTE_CHECK_MS + 5000);
    tap_equal(count_in(nodes, C, "history",
                       "\"event\":\"resumed\",\"path\":\"/l\",\"file\":\"x\","
                       "\"node\":\"2\",\"command\":\"sh\",\"value\":\"2000\","),
              2, "the history has each finished pause with its length");
    tap_equal(count_in(nodes, B, "metrics", "\nlockfs_fence_paused 0\n"), 1,
              "a pause whose end is never reported is forgotten");
    nodes_close(nodes);
}

static void test_greedy_user(void)
{
    struct fence_report report;
    struct nodes *nodes = begin("l", &report);
    nodes_cut(nodes, B);
    for (report.fence.account = 1000; report.fence.id <= LIMIT_FENCE_NOTES; report.fence.id++)
        tell(nodes, &report, FENCE_KILLED);
    report.fence.account = 1001;
    report.fence.cause = FENCE_CANNOT_PAUSE;
    tell(nodes, &report, FENCE_KILLED);
    nodes_heal(nodes, B);
    nodes_run(nodes, 5000);
    tap_equal(count_in(nodes, B, "metrics", "unrecorded_total 0\n"), 0,
              "reports beyond a quota are counted");
    tap_equal(count_in(nodes, C, "metrics", "kills_total{cause=\"untraceable\"} 1\n"), 1,
              "a greedy user does not displace another's kill");
    tap_equal(count_in(nodes, C, "metrics", "kill_time_seconds{"), LIMIT_METRICS_KILLS,
              "the metrics name only the latest kills");
    report.fence.cause = FENCE_LOCK_BROKEN;
    for (int i = 0; i < 5000; i++) {
        report.fence.id++;
        tell(nodes, &report, FENCE_KILLED);
        nodes_run(nodes, 10);
    }
    nodes_run(nodes, 500);
    tap_equal(count_in(nodes, C, "metrics", "kills_total{cause=\"broken\"} 5000\n"), 1,
              "logged kills make room for new ones");
    nodes_close(nodes);
}

static void tell_late(struct nodes *nodes, struct fence_report *report, enum fence_outcome outcome)
{
    report->outcome = outcome;
    nodes_event(nodes, B,
                &(struct node_event){.type = NODE_EVENT_FENCED, .fenced = report, .late_ms = 250});
    nodes_run(nodes, 500);
}

static unsigned count_late(struct nodes *nodes)
{
    return count_in(nodes, C, "history", "+3\",\"late_ms\":250,");
}

static void upgrade(struct nodes *nodes, uint32_t format)
{
    for (uint32_t at = A; at <= C; at++) {
        nodes_at(nodes, at)->format = format;
        rows_checkpoint(nodes, at);
    }
    nodes_lead(nodes, A);
    nodes_run(nodes, NODES_TTL_MS);
}

static void test_late(void)
{
    struct fence_report report;
    struct nodes *nodes = begin("l", &report);
    upgrade(nodes, FORMAT_LATE_PAUSES - 1);
    tell_late(nodes, &report, FENCE_KILLED);
    tap_ok(count_in(nodes, C, "history", "killed") == 1 && !count_late(nodes),
           "in the older format, the history has a late kill like any other");
    upgrade(nodes, FORMAT_LATE_PAUSES);
    report.fence.id++;
    tell_late(nodes, &report, FENCE_PAUSED);
    nodes_take_over(nodes, B, 10);
    tell(nodes, &report, FENCE_KILLED);
    nodes_run(nodes, 3000);
    tap_equal(count_late(nodes), 1, "the history says how late a pause was, after a live restart");
    report.fence.id++;
    tell_late(nodes, &report, FENCE_RESUMED);
    tell_late(nodes, &report, FENCE_RESUMED);
    tap_equal(count_late(nodes), 2,
              "a late pause is logged once if only its end is reported, twice");
    tell_late(nodes, &report, FENCE_PAUSED);
    tell_late(nodes, &(struct fence_report){.fence = report.fence}, FENCE_PAUSED);
    nodes_run(nodes, LIMIT_FENCE_NOTE_CHECK_MS + 5000);
    tap_equal(count_late(nodes), 3, "a late pause is logged although its holder has vanished");

    nodes_cut(nodes, B);
    while (++report.fence.id < 2 * (uint64_t)LIMIT_FENCE_NOTES)
        tell(nodes, &report, FENCE_PAUSED);
    nodes_at(nodes, B)->io_counts.late_pauses = 5;
    tap_equal(count_in(nodes, B, "metrics", "\nlockfs_fence_late_total 5\n"), 1,
              "a node that is cut off shows its count of late pauses");
    tell_late(nodes, &report, FENCE_KILLED);
    nodes_heal(nodes, B);
    nodes_run(nodes, 5000);
    tap_equal(count_late(nodes), 4, "a late pause displaces one that was in time");
    nodes_close(nodes);
}

static void test_long_path(void)
{
    char name[LIMIT_NAME_BYTES + 1] = "";
    struct fence_report report;
    struct nodes *nodes = begin(memset(name, 'n', LIMIT_NAME_BYTES), &report);
    memset(report.fence.path, 'n', sizeof report.fence.path - 1);
    tell(nodes, &report, FENCE_KILLED);
    nodes_run(nodes, 500);
    tap_equal(count_in(nodes, C, "history", name), 2,
              "a kill has the whole path of its lock, like the mkdir");
    nodes_close(nodes);
}

static void test_drain(void)
{
    struct fence_report report;
    struct nodes *nodes = begin("l", &report);
    nodes_hold(nodes, B, 0, NODES_ALL);
    tell(nodes, &report, FENCE_KILLED);
    nodes_event(nodes, B, &(struct node_event){.type = NODE_EVENT_DRAIN});
    nodes_run(nodes, LIMIT_FENCE_NOTE_DRAIN_MS / 2);
    tap_ok(!nodes_at(nodes, B)->drained, "a drain waits for a kill to be logged");
    nodes_run(nodes, LIMIT_FENCE_NOTE_DRAIN_MS);
    tap_ok(nodes_at(nodes, B)->drained, "a drain gives that wait up");
    nodes_close(nodes);
}

int main(void)
{
    test_kill_during_cut();
    test_spared();
    test_killed_twice();
    test_pauses();
    test_greedy_user();
    test_late();
    test_long_path();
    test_drain();
    return tap_done();
}
