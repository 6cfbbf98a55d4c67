/*
 * The top level of the worker process: it starts the node, runs the event loop, shuts down, and
 * chooses the exit status.
 */
#include <assert.h>
#include <signal.h>
#include <string.h>
#include <unistd.h>

#include "fs/daemon/supervisor/supervised.h"
#include "fs/io/mount/proc_reader.h"
#include "fs/io/os/privilege.h"
#include "fs/io/proc/ability.h"
#include "fs/state/jobs/event_names.h"
#include "loop.h"
#include "loop_internal.h"

/* Warns if --name differs from the node's existing name. Only the prefix is compared, because the
 * cluster appends a number to a name that is already taken. */
static void check_name(const struct daemon *daemon)
{
    const char *wanted = daemon->config->name;
    const char *name = lock_table_member_name(node_table(daemon->node), daemon->cluster->id);
    if (name && strncmp(name, wanted, strlen(wanted)) != 0)
        report_warning("--name %s has no effect: this node keeps the name %s", wanted, name);
}

static void check_fence(const struct daemon *daemon)
{
    const struct settings_view settings = lock_table_get_settings(node_table(daemon->node));
    if (daemon->config->names_fence && settings.ttl_ms && daemon->config->fence != settings.fence)
        report_info("--fence applies only to a new cluster, and this one has 'fence %s'. To change "
                    "that, run 'lockfs set --cluster fence=%s'",
                    fence_mode_name(settings.fence), fence_mode_name(daemon->config->fence));
}

static void report_limits_without_root(const struct daemon *daemon)
{
    if (privilege_is_root() || daemon->inherits || daemon->config->no_mount)
        return;
    report_info(
        "without root, lockfsd serves and fences only this user's programs%s%s",
        ability_can_pause() ? "" : "; it kills them instead of pausing them",
        daemon->config->unguarded ? "" : "; its guard does not keep root from taking local locks");
}

/* Shuts down and returns the exit status. If a DNS lookup is stuck, it calls _exit(2) instead,
 * because exit(3) would wait for libuv's threads. */
static enum exit_code end(struct daemon *daemon, enum exit_code code)
{
    const bool rejoins = membership_rejoins(daemon->membership);
    loop__finish(daemon);
    if (rejoins && membership_is_stored(daemon->membership)) {
        report_info("starting over, to join again with the join token");
        code = LOOP_TRY_AGAIN;
    } else if (membership_starts_over(daemon->membership) && daemon->drain == DRAIN_NONE) {
        code = LOOP_TRY_AGAIN;
    } else if (daemon->serves && !daemon->config->unguarded) {
        report_info("stopped; the guard stays on %s, 'lockfsd --remove-guard %s' removes it",
                    daemon->config->mount_point, daemon->config->mount_point);
    } else if (daemon->serves) {
        report_info("stopped");
    }
    if (code == LOOP_TRY_AGAIN)
        supervised_starts_over();
    if (daemon->left_behind) {
        report_finish();
        _exit(code);
    }
    return code;
}

enum exit_code loop_run(const struct config *config, void (*ready)(void *context), void *context)
{
    /* `daemon` is static because libuv's threads can outlive this function. Each process calls the
     * function only once. */
    static struct daemon daemon;
    assert(!daemon.config);
    daemon.config = config;
    daemon.exit_code = EXIT_DONE;
    signal(SIGPIPE, SIG_IGN);
    /* Reset SIGCHLD, because an inherited SIG_IGN would discard the exit status of the child that
     * writes a snapshot. */
    signal(SIGCHLD, SIG_DFL);
    proc_reader_enable();
    daemon.inherits = supervised_inherited(&daemon.inherited.fuse, &daemon.inherited.shared,
                                           &daemon.inherited.data_lock);
    const struct handover handover = supervised_take_handover();
    if (daemon.inherits)
        daemon.handover = handover;
    if (!loop__init_membership(&daemon))
        return EXIT_UNAVAILABLE;
    if (!loop__start(&daemon)) {
        loop__leave_if_asked(&daemon);
        if (daemon.inherits && !daemon.stopping)
            supervised_starts_over();
        const bool was_asked = daemon.stopping && daemon.exit_code == EXIT_DONE;
        return end(&daemon,
                   was_asked || daemon.exit_code == EXIT_REMOVED || daemon.exit_code == EXIT_RETIRED
                       ? daemon.exit_code
                       : EXIT_UNAVAILABLE);
    }
    daemon.serves = true;
    supervised_next_step(daemon.timer_at_ms);
    report_limits_without_root(&daemon);
    ready(context);
    supervised_ready(&daemon.loop);
    report_info("lockfs %s serves %s, data in %s", LOCKFS_VERSION,
                config->no_mount ? "its cluster without a mount" : config->mount_point,
                config->data);
    bool looked = false;
    while (!daemon.stopping && !daemon.is_free_to_leave) {
        if (daemon.has_session && !looked) {
            looked = true;
            check_name(&daemon);
            check_fence(&daemon);
        }
        /* This returns when the node's session begins, and when the daemon stops. */
        uv_run(&daemon.loop, UV_RUN_DEFAULT);
    }
    loop__leave_if_asked(&daemon);
    membership_report_votes(daemon.membership);
    return end(&daemon, daemon.exit_code);
}
