/*
 * Builds the summary that `lockfs status` prints: whether locking works, and an overview of nodes,
 * holders, waiters and jobs.
 */
#include "summary.h"

#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "client-tools/base/display.h"
#include "client-tools/base/tool.h"
#include "client-tools/control/control_file.h"
#include "client-tools/control/job_records.h"
#include "client-tools/control/member_list.h"
#include "client-tools/control/node_status.h"

const char *const summary_keys[SUMMARY_LINES] = {"locking", "nodes", "held", "waiting", "jobs"};

enum { COUNTED_HOLDERS_MAX = 10000 };

__attribute__((format(printf, 3, 4))) static void
say(struct summary *summary, enum summary_line line, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    vsnprintf(summary->values[line], sizeof summary->values[line], format, args);
    va_end(args);
}

/* Returns the number of holders in the cluster, or a negative errno. Counting stops soon after
 * COUNTED_HOLDERS_MAX. */
static int count_holders(const char *mount)
{
    static char buffer[1 << 16];
    const int fd = open(control_file_path(mount, "all-holders").text, O_RDONLY | O_CLOEXEC);
    ssize_t length = 0;
    int count = 0;

    if (fd < 0)
        return -errno;
    while (count <= COUNTED_HOLDERS_MAX && (length = read(fd, buffer, sizeof buffer)) > 0) {
        for (ssize_t i = 0; i < length; i++)
            count += buffer[i] == '\n';
    }
    count = length < 0 ? -errno : count;
    close(fd);
    return count;
}

static void say_locking(struct summary *summary, const struct node_status *status)
{
    if (explain_state(status->state) != NULL)
        say(summary, SUMMARY_LOCKING, "FAILS: %s", explain_state(status->state));
    else if (status->state != NODE_SERVING)
        say(summary, SUMMARY_LOCKING, "unknown");
    else
        say(summary, SUMMARY_LOCKING,
            status->leader[0] != '\0' ? "works" : "waiting for a leader to be elected");
}

static void say_nodes(struct summary *summary, const char *mount)
{
    static struct member_list members;

    if (member_list_read(mount, &members) == 0 && members.count > 0)
        member_list_describe(&members, summary->values[SUMMARY_NODES], sizeof *summary->values);
    else
        say(summary, SUMMARY_NODES, "unknown");
}

static void say_held(struct summary *summary, const char *metrics, int holders)
{
    const double stranded =
        holders > 0 ? metric_value(metrics, "lockfs_lockfiles_of_down_nodes", 0) : 0;

    if (stranded > 0)
        say(summary, SUMMARY_HELD,
            "%d; lockfiles whose node is down, and which may stay: %.0f (see lockfs ls)", holders,
            stranded);
    else if (holders > COUNTED_HOLDERS_MAX)
        say(summary, SUMMARY_HELD, "more than %d (see lockfs ls)", COUNTED_HOLDERS_MAX);
    else if (holders >= 0)
        say(summary, SUMMARY_HELD, "%d%s%s", holders, geteuid() == 0 ? "" : " that you may see",
            holders > 0 ? " (see lockfs ls)" : "");
    else
        say(summary, SUMMARY_HELD, "unknown");
}

static void say_waiting(struct summary *summary, const char *metrics,
                        const struct node_status *status)
{
    const double longest_s =
        status->waiters > 0 ? metric_value(metrics, "lockfs_longest_wait_seconds", 0) : 0;

    if (longest_s >= 1)
        say(summary, SUMMARY_WAITING, "%lld, the longest for %s", (long long)status->waiters,
            display_seconds((uint64_t)longest_s).text);
    else
        say(summary, SUMMARY_WAITING, "%lld", (long long)status->waiters);
}

static void say_jobs(struct summary *summary, const char *mount, const struct node_status *status)
{
    struct jobs jobs;
    char *text;
    size_t failing = 0;

    say(summary, SUMMARY_JOBS, "unknown");
    if (status->state == NODE_STALLED || control_file_read(mount, "jobs", &text) != 0)
        return;
    const bool is_parsed = jobs_parse(text, "", "", &jobs);
    for (size_t i = 0; is_parsed && i < jobs.count; i++)
        failing += job_is_failing(&jobs.jobs[i], clock_wall_ms() - status->clock_ahead_ms);
    if (failing > 0)
        say(summary, SUMMARY_JOBS, "%zu of %zu failing or overdue (see lockfs jobs)", failing,
            jobs.count);
    else if (is_parsed && jobs.count == 0)
        say(summary, SUMMARY_JOBS, "none%s", geteuid() == 0 ? "" : " that you may see");
    else if (is_parsed)
        say(summary, SUMMARY_JOBS, "%zu, none failing or overdue", jobs.count);
    jobs_free(&jobs);
    free(text);
}

void summary_read(const char *mount, char **status_text, struct summary *ret_summary)
{
    struct node_status status;
    char *later;
    char *metrics = NULL;

    node_status_parse(*status_text, &status);
    const bool may_ask = status.state != NODE_STALLED && !is_placeholder(status.state);
    /* An idle node only notices that it has no quorum when a read like this times out. The status
     * is then read again. */
    const int holders = may_ask ? count_holders(mount) : -ENOTCONN;
    expect_more_answers();
    if (holders == -ETIMEDOUT && control_file_read(mount, "status", &later) == 0) {
        free(*status_text);
        *status_text = later;
        node_status_parse(later, &status);
    }
    say_locking(ret_summary, &status);
    say_nodes(ret_summary, mount);
    const bool has_metrics =
        (holders > 0 || status.waiters > 0) && control_file_read(mount, "metrics", &metrics) == 0;
    say_held(ret_summary, has_metrics ? metrics : "", holders);
    say_waiting(ret_summary, has_metrics ? metrics : "", &status);
    free(metrics);
    say_jobs(ret_summary, mount, &status);
}
