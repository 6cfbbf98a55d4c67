/*
 * Turns the facts that `lockfs doctor` has gathered into verdicts and advice. There is one judge_
 * function for each area (kernel, mount, clocks and so on), and no I/O.
 */
#include <errno.h>
#include <math.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>

#include "client-tools/base/fields.h"
#include "client-tools/base/tool.h"
#include "doctor.h"
#include "fs/base/defaults.h"
#include "fs/base/no_cluster.h"
#include "fs/base/text.h"
#include "fs/io/os/compat.h"
#include "fs/io/os/kernel.h"
#include "local_daemon.h"

enum {
    MIB = 1024 * 1024,
    /* The memory that must be available under strict overcommit. lockfsd forks a child to write
     * each snapshot, and the kernel reserves as much memory for the child as for its parent. */
    COMMIT_ROOM_MIB_MIN = 200,
    /* Warn if this machine's clock differs from a voter's by more seconds than this. `lockfs run
     * --once-per` tolerates a scheduler that is early by the same amount. */
    CLOCK_OFFSET_S_MAX = 5,
    /* The minimum free disk space: by default, the log grows by this much between two snapshots. */
    DISK_ROOM_MIB_MIN = 64,
    /* After at least this many syncs, the disk counts as slow if over a tenth took longer than
     * SLOW_SYNC_S. */
    SYNCS_MIN = 20,
    /* An area gets no more verdicts than this, so that there is room for the others. */
    AREA_VERDICTS_MAX = VERDICTS_MAX / (AREA_LAYERS + 1),
};

/* A sync of the log that takes more seconds than this counts as slow. The value must be one of the
 * bucket bounds of the metric lockfs_log_sync_seconds. */
#define SLOW_SYNC_S "0.2"

/* The suggested command selects by tag, so that it also finds the log of a lockfsd that runs
 * outside its systemd unit. */
#define READ_LOG "journalctl -t lockfsd -n 20"

/* The context for judging one area. */
struct judge {
    const struct facts *facts;
    struct verdicts *verdicts;
    enum area area;
    size_t count; /* verdicts added for this area so far */
};

/* Adds a verdict. An OK verdict is dropped if the area already has any verdict, so add it last. */
__attribute__((format(printf, 3, 4))) static void add(struct judge *judge, enum severity severity,
                                                      const char *format, ...)
{
    struct verdicts *verdicts = judge->verdicts;
    va_list args;

    verdicts->worst = MAX(verdicts->worst, severity);
    if (judge->count == AREA_VERDICTS_MAX || (severity == SEVERITY_OK && judge->count > 0))
        return;
    struct verdict *verdict = &verdicts->items[verdicts->count++];
    judge->count++;
    verdict->area = judge->area;
    verdict->severity = severity;
    va_start(args, format);
    vsnprintf(verdict->text, sizeof verdict->text, format, args);
    va_end(args);
}

/* ---- The files of .lockfs */

struct word {
    char text[128];
};

/* Returns the name of a per-peer sample in the metrics: METRIC{peer="NAME"}. */
static struct word peer_key(const char *metric, const struct member *row)
{
    struct word key;

    snprintf(key.text, sizeof key.text, "%s{peer=\"%s\"}", metric, row->name);
    return key;
}

static bool is_voter(const struct member *row)
{
    return row->role == ROLE_VOTER;
}

static bool is_self(const struct member *row)
{
    return row->state == STATE_SELF;
}

static bool daemon_is_gone(const struct facts *facts)
{
    const enum mount_state state = facts->mount.state;

    return state == MOUNT_ABSENT || state == MOUNT_GUARD_ONLY || state == MOUNT_DEAD;
}

/* Returns whether the member list and the metrics could be read from the daemon. If not, adds a
 * verdict that the current area could not be checked. */
static bool require_cluster(struct judge *judge)
{
    const struct facts *facts = judge->facts;

    if (facts->members.count > 0 && facts->metrics[0] != '\0')
        return true;
    add(judge, SEVERITY_UNCHECKED, "%s",
        facts->status.state == NODE_NO_CLUSTER   ? "there is no cluster yet"
        : facts->status.state == NODE_RETIRED    ? "this node is retired"
        : facts->mount.state == MOUNT_NOT_WANTED ? "needs a mount: run this on another machine"
                                                 : "needs an answer from lockfsd");
    return false;
}

/* Names of members, with a space before each. Those that do not fit are only counted. */
struct names {
    char text[200];
    size_t count;
};

static void add_name(struct names *names, const struct member *row)
{
    const size_t used = strlen(names->text);

    if (used + 1 + strlen(row->name) < sizeof names->text)
        sprintf(names->text + used, " %s", row->name);
    names->count++;
}

/* ---- Kernel */

static void judge_kernel(struct judge *judge)
{
    const struct facts *facts = judge->facts;
    const struct kernel_facts *kernel = &facts->kernel;
    const int error = kernel->fuse_device_error;

    if (kernel->is_gvisor) {
        add(judge, SEVERITY_UNCHECKED, "gVisor hides the kernel");
        return;
    }
    /* Check the version only if no daemon runs. A running daemon has tested the kernel's features
     * itself, and they may have been backported. */
    if (daemon_is_gone(facts) && kernel_is_too_old(kernel->release))
        add(judge, SEVERITY_FAULT,
            "Linux %s is too old for lockfsd\ninstall Linux " KERNEL_OLDEST " or later",
            kernel->release);
    if (daemon_is_gone(facts) && error == EACCES)
        add(judge, SEVERITY_UNCHECKED, "FUSE: this user may not open /dev/fuse");
    else if (daemon_is_gone(facts) && error != 0)
        add(judge, SEVERITY_FAULT, "/dev/fuse: %s, so lockfsd cannot mount here\n%s",
            strerror(error),
            kernel->is_container
                ? "run lockfsd on the host, or start its container with --device /dev/fuse"
                : "modprobe fuse");
    if (facts->status.wait_max_ms > 0) {
        const double wait_s = (double)facts->status.wait_max_ms / 1000;
        add(judge, SEVERITY_WARNING,
            "waiting for a lock fails with ENOLCK after %.0f s, because of %s\n"
            "sysctl fs.fuse.max_request_timeout=0 fs.fuse.default_request_timeout=0, then stop and "
            "start lockfsd",
            wait_s, facts->status.wait_max_cause);
    }
    if (kernel->has_strict_overcommit && kernel->commit_room_kib < COMMIT_ROOM_MIB_MIN * 1024)
        add(judge, SEVERITY_WARNING,
            "strict overcommit leaves %lld MiB, so a snapshot or a restart may fail\n"
            "add swap, raise vm.overcommit_ratio, or: sysctl vm.overcommit_memory=0",
            (long long)MAX(kernel->commit_room_kib, 0) / 1024);
    add(judge, SEVERITY_OK, "Linux %s", kernel->release);
}

/* ---- Mount */

/* Explains why this node has no cluster. The result completes the first line of a verdict with the
 * reason, and adds a second line with advice. */
static const char *explain_no_cluster(const struct facts *facts)
{
    if (facts->status.join == NODE_JOIN_TRYING)
        return ": the cluster has not admitted it yet\n"
               "check that a quorum of voters is running and that their port is open; "
               "see: " READ_LOG;
    if (facts->status.join == NODE_JOIN_REFUSED)
        return ": its join was refused\n"
               "it may need a new join token from 'lockfs member add'; for the reason, "
               "see: " READ_LOG;
    if (facts->status.join == NODE_JOIN_UNFINISHED)
        return ": 'lockfs join' has not succeeded\n"
               "unless it is still running, run it again to see why: lockfs join JOIN_TOKEN";
    if (facts->status.join == NODE_JOIN_REPLACING)
        return ": " REPLACING_REASON "\nunless it is still running, run that command again";
    if (facts->mount.is_personal)
        return "\nlockfs init --mount MOUNT, or: lockfs join --mount MOUNT JOIN_TOKEN";
    return "\non the first machine: lockfs init; on the others: lockfs join JOIN_TOKEN";
}

static void judge_retirement(struct judge *judge)
{
    const struct facts *facts = judge->facts;
    const struct retirement_text *text = retirement_text(facts->status.retirement);

    if (facts->status.join == NODE_JOIN_REFUSED)
        add(judge, SEVERITY_FAULT,
            "%s refuses every lock: this node is retired because %s, and could not "
            "rejoin\n" REJOIN_ADVICE "; for the reason, see: " READ_LOG,
            facts->mount.point, text->reason);
    else
        add(judge, SEVERITY_FAULT,
            "%s refuses every lock: this node is retired because %s\n"
            "it rejoins once it reaches a quorum of other voters; if all of them have new "
            "addresses, " REJOIN_ADVICE ". If there is no such quorum, %s",
            facts->mount.point, text->reason, text->advice);
}

static void judge_answering_mount(struct judge *judge)
{
    const struct facts *facts = judge->facts;
    const char *point = facts->mount.point;

    if (facts->status.state == NODE_NO_CLUSTER)
        add(judge, SEVERITY_FAULT,
            "%s refuses every lock, because this machine belongs to no cluster%s", point,
            explain_no_cluster(facts));
    else if (facts->status.retirement)
        judge_retirement(judge);
    else if (facts->status.state == NODE_DRAINING)
        add(judge, SEVERITY_FAULT,
            "%s grants no locks, because this node is being stopped or removed\n"
            "it is waiting for its holders to finish; list them with: lockfs ls %s",
            point, point);
    else if (facts->status.state == NODE_NO_DESCRIPTORS)
        add(judge, SEVERITY_FAULT,
            "%s grants no locks, because lockfsd has run out of file descriptors or memory\n"
            "check the machine's memory, and raise the daemon's limit of open files (ulimit -n, or "
            "LimitNOFILE= in its unit)",
            point);
    else if (facts->status.state == NODE_FAILED)
        add(judge, SEVERITY_FAULT, "lockfsd has failed and is stopping\n" READ_LOG);
    else if (facts->status.state == NODE_QUARANTINED)
        add(judge, SEVERITY_FAULT,
            "the cluster was restored, and grants no locks for another %.0f s\n"
            "wait, or if all old nodes and their programs are stopped: "
            "lockfs set --cluster --mount %s quarantine=0",
            (double)facts->status.quarantine_ms / 1000, point);
    if (facts->mount.is_read_only)
        add(judge, SEVERITY_FAULT,
            "%s is read-only here, so locking fails with EROFS\n"
            "bind it read-write; for a systemd service, set ReadWritePaths=%s",
            point, point);
    if (!facts->mount.has_guard && !facts->mount.daemon_is_remote)
        add(judge, SEVERITY_WARNING,
            "%s has no guard: if it is unmounted, programs silently take local locks there\n"
            "run lockfsd without --unguarded, and use its own mount point for locks",
            point);
}

static void judge_missing_daemon(struct judge *judge)
{
    const struct mount_facts *mount = &judge->facts->mount;
    const char *what = mount->state == MOUNT_ABSENT ? "no lockfs is mounted there"
                       : mount->state == MOUNT_DEAD
                           ? "the mount is dead, because its lockfsd has exited"
                           : "lockfsd is not running, and its guard refuses every lock";

    if (mount->state == MOUNT_DEAD && !mount->has_guard)
        add(judge, SEVERITY_FAULT,
            "%s: %s\n"
            "start lockfsd where it ran before, unless it is already running again",
            mount->point, what);
    else if (mount->state == MOUNT_ABSENT && mount->is_personal)
        add(judge, SEVERITY_FAULT,
            "%s: %s\n"
            "start your lockfsd with its usual options, for example: lockfsd ~/locks",
            mount->point, what);
    else if (mount->is_of_service)
        add(judge, SEVERITY_FAULT, "%s: %s\n%s", mount->point, what,
            mount->lacks_systemd ? "lockfsd --config " SERVICE_CONFIG " --wait-for-cluster"
                                 : "systemctl start lockfsd; if that fails: " READ_LOG);
    else
        add(judge, SEVERITY_FAULT,
            "%s: %s\nstart it with its usual options: lockfsd --wait-for-cluster %s", mount->point,
            what, mount->point);
}

static void judge_lockfiles(struct judge *judge)
{
    const struct ended_lockfiles *ended = &judge->facts->ended;
    const struct ended_lockfiles *stranded = &judge->facts->stranded;
    const char *point = judge->facts->mount.point;

    /* Any user can choose the path of a lockfile, so keep it out of commands that root may
     * paste. */
    for (size_t i = 0; i < MIN(ended->count, ENDED_LOCKFILES_MAX); i++)
        add(judge, SEVERITY_WARNING,
            "%s is a lockfile of %s\n"
            "unless a child of that process is still working, remove it with lockfs break",
            ended->first[i].path, ended->first[i].holder);
    if (ended->count > ENDED_LOCKFILES_MAX)
        add(judge, SEVERITY_WARNING,
            "in total, the holders of %zu lockfiles have exited\n"
            "lockfs ls %s | grep 'has exited'",
            ended->count, point);
    for (size_t i = 0; i < MIN(stranded->count, ENDED_LOCKFILES_MAX); i++)
        add(judge, SEVERITY_WARNING,
            "%s is a lockfile of %s, and will stay although that node is down\n"
            "unless its work is going on there, free it with lockfs break PATH",
            stranded->first[i].path, stranded->first[i].holder);
    if (stranded->count > ENDED_LOCKFILES_MAX)
        add(judge, SEVERITY_WARNING,
            "in total, %zu lockfiles stay although their nodes are down\n"
            "lockfs ls %s | grep 'will stay'",
            stranded->count, point);
    if (judge->facts->status.set_aside > 0)
        add(judge, SEVERITY_WARNING,
            "lockfiles of lost nodes were set aside, because they may contain data: %.0f in total\n"
            "lockfs log shows their old names; rename or remove them: find %s -name '.lost-*'",
            (double)judge->facts->status.set_aside, point);
}

static void judge_blocker(struct judge *judge)
{
    const struct mount_facts *mount = &judge->facts->mount;

    if (mount->blocker == BLOCKER_MISSING && mount->is_personal)
        add(judge, SEVERITY_WARNING,
            "flock of a directory is granted locally, and does not exclude other nodes\n"
            "lock files instead, or stop lockfsd and start it again");
    else if (mount->blocker == BLOCKER_MISSING)
        add(judge, SEVERITY_WARNING,
            "flock of a directory is granted locally, and does not exclude other nodes\n"
            "lock files instead, or remove the cause that lockfsd has logged: journalctl -t "
            "lockfsd | grep blocker");
    if (mount->blocker == BLOCKER_HANGS)
        add(judge, SEVERITY_WARNING,
            "opening a directory hangs, because the flock blocker does not answer\n"
            "ps -o pid,stat,cmd $(pgrep lockfs-block); in state T: kill -CONT PID");
    if (mount->directory_waiter[0] != '\0')
        add(judge, SEVERITY_WARNING,
            "%s waits for flock of a directory, which lockfs never grants, because it would not "
            "exclude other nodes\n"
            "stop it, and make it lock a file in that directory",
            mount->directory_waiter);
}

static void judge_mount(struct judge *judge)
{
    const struct mount_facts *mount = &judge->facts->mount;

    switch (mount->state) {
    case MOUNT_UNKNOWN:
        add(judge, SEVERITY_UNCHECKED, "cannot tell which lockfs to check: pass its mount point");
        break;
    case MOUNT_NOT_WANTED:
        if (judge->facts->disk.directory[0] == '\0')
            add(judge, SEVERITY_UNCHECKED,
                "with no-mount, only root can check whether lockfsd is running");
        else if (mount->service_pid == 0)
            add(judge, SEVERITY_FAULT,
                "lockfsd, which only votes here, is not running or has not joined\n"
                "systemctl start lockfsd, or: lockfs join JOIN_TOKEN");
        break;
    case MOUNT_ABSENT:
    case MOUNT_GUARD_ONLY:
    case MOUNT_DEAD:
        judge_missing_daemon(judge);
        break;
    case MOUNT_HANGS:
        add(judge, SEVERITY_FAULT,
            "%s: lockfsd does not answer\n"
            "ps -o pid,stat,cmd $(pgrep lockfsd); in state T: kill -CONT PID; in state D: check "
            "the disk; else: %s",
            mount->point,
            mount->is_personal ? "stop lockfsd, and start it again" : "systemctl restart lockfsd");
        break;
    case MOUNT_STALLS:
        add(judge, SEVERITY_FAULT,
            "%s: lockfsd is running, but waits for a leader or for its disk\n"
            "run this again after --op-timeout, or: " READ_LOG,
            mount->point);
        break;
    case MOUNT_REFUSES:
        if (mount->is_subdirectory && mount->error == ENOENT)
            add(judge, SEVERITY_UNCHECKED, "%s is only a part of a lockfs: run this on the host",
                mount->point);
        else
            add(judge, SEVERITY_FAULT,
                "%s/.lockfs/status: %s\nrun this as the user of lockfsd, or: " READ_LOG,
                mount->point, explain(mount->error));
        break;
    case MOUNT_ANSWERS:
        judge_answering_mount(judge);
        break;
    }
    if (judge->facts->status.files_is_lock)
        add(judge, SEVERITY_WARNING,
            "%s/files is a lock, so lockfiles in it vanish when they are closed, and exclude "
            "nobody\n"
            "stop the programs that use it, remove it with rm -r, then: lockfs create --files "
            "%s/files",
            mount->point, mount->point);
    if (mount->pid_outside_unit != 0)
        add(judge, SEVERITY_WARNING,
            "lockfsd runs outside lockfsd.service, so systemd cannot start, reload or stop it\n"
            "put any options of its command line into " SERVICE_CONFIG
            ", then run this, which ends the locks of this node: "
            "kill %d; tail -f --pid=%d /dev/null; systemctl restart lockfsd",
            mount->pid_outside_unit, mount->pid_outside_unit);
    if (mount->is_off_at_boot)
        add(judge, SEVERITY_WARNING,
            "lockfsd will not start after a reboot\nsystemctl enable lockfsd");
    judge_blocker(judge);
    judge_lockfiles(judge);
    if (mount->state == MOUNT_NOT_WANTED)
        add(judge, SEVERITY_OK, "lockfsd runs with no-mount, and only votes");
    else
        add(judge, SEVERITY_OK, "%s is served by node %s%s", mount->point,
            judge->facts->status.node,
            mount->blocker == BLOCKER_WORKS
                ? "; it refuses flock of a directory, except that of a lock by flock(1)"
                : "");
}

/* ---- Clocks */

/* Warns if this machine's clock differs from that of other voters. Returns the number of voters
 * compared. */
static size_t judge_clock_offsets(struct judge *judge)
{
    const struct facts *facts = judge->facts;
    struct names differing = {.count = 0};
    size_t compared = 0;
    double largest_s = 0;

    for (size_t i = 0; i < facts->members.count; i++) {
        const struct member *row = &facts->members.rows[i];
        const struct word key = peer_key("lockfs_peer_date_ahead_seconds", row);
        const double ahead_s = metric_value(facts->metrics, key.text, NAN);
        if (!is_voter(row) || isnan(ahead_s))
            continue;
        compared++;
        if (MAX(ahead_s, -ahead_s) <= (double)CLOCK_OFFSET_S_MAX)
            continue;
        add_name(&differing, row);
        largest_s = MAX(ahead_s, -ahead_s) > MAX(largest_s, -largest_s) ? ahead_s : largest_s;
    }
    if (differing.count > 0)
        add(judge, SEVERITY_WARNING,
            "the clock here is %.0f s %s that of%s, so --once-per may count a run for the wrong "
            "period\non the machine whose clock is wrong: timedatectl set-ntp true",
            MAX(largest_s, -largest_s), largest_s > 0 ? "behind" : "ahead of", differing.text);
    return compared;
}

/* Reports nodes whose clock is so far off that --once-per is refused (rule C29). Returns whether
 * there are any. */
static bool judge_wrong_clocks(struct judge *judge)
{
    const struct node_status *status = &judge->facts->status;

    if (status->wrong_clocks[0] == '\0')
        return false;
    if (status->wall_clock == NODE_WALL_CLOCK_DISPUTED)
        add(judge, SEVERITY_FAULT,
            "the clock here differs from that of %s, and no quorum of voters agrees on which is "
            "right, so --once-per is refused\n"
            "on the machine whose clock is wrong: timedatectl set-ntp true",
            status->wrong_clocks);
    else
        add(judge, SEVERITY_FAULT,
            "the clock of %s is more than %d minutes off the voters' median, so --once-per is "
            "refused there\non the machine whose clock is wrong: timedatectl set-ntp true",
            status->wrong_clocks, LIMIT_WALL_CLOCK_ERROR_MS / 60000);
    return true;
}

static void judge_clocks(struct judge *judge)
{
    const struct facts *facts = judge->facts;

    if (facts->kernel.is_virtual && !facts->kernel.has_hardware_clock)
        add(judge, SEVERITY_WARNING,
            "this virtual machine has no hardware clock: after a pause, holders learn too late "
            "that their lease has expired\n"
            "give it an RTC (/sys/class/rtc/rtc0), never pause it, or make your resources check "
            "tokens");
    if (!require_cluster(judge))
        return;
    for (size_t i = 0; i < facts->members.count; i++) {
        const struct member *row = &facts->members.rows[i];
        if (member_has_wrong_clock(row))
            add(judge, SEVERITY_FAULT,
                "the rate of the clock of %s differs from the leader's by %+.1f %%, so a lock may "
                "get two holders\non both machines, check "
                "/sys/devices/system/clocksource/clocksource0/current_clocksource",
                row->name, (double)row->clock_permille / 10);
    }
    if (judge_wrong_clocks(judge))
        return;
    const size_t compared = judge_clock_offsets(judge);
    if (facts->members.count == 1)
        add(judge, SEVERITY_OK, "there is no other node to compare with");
    else if (compared == 0)
        add(judge, SEVERITY_UNCHECKED, "the clock: no other voter has reported its time yet");
    else if (facts->status.leads)
        add(judge, SEVERITY_OK, "the clock agrees with %zu voter%s, and no rate is known to differ",
            compared, text_plural(compared));
    else
        add(judge, SEVERITY_OK, "the clock agrees with %zu voter%s; only the leader checks rates",
            compared, text_plural(compared));
}

/* ---- Disk */

#define MOVE_DATA "stop lockfsd, move the directory to a local disk, and name it with --data"

static void judge_filesystem(struct judge *judge)
{
    const struct disk_facts *disk = &judge->facts->disk;
    const double needed_bytes =
        (double)(DISK_ROOM_MIB_MIN * MIB) + (double)judge->facts->status.snapshot_bytes_max;

    switch (disk->type) {
    case TMPFS_MAGIC:
    case RAMFS_MAGIC:
        /* Data in memory is no fault if this node is an ephemeral learner. Such a node never votes,
         * and simply joins again if it loses its data. */
        for (size_t i = 0; i < judge->facts->members.count; i++)
            if (is_self(&judge->facts->members.rows[i]) &&
                judge->facts->members.rows[i].role == ROLE_EPHEMERAL)
                return;
        add(judge, SEVERITY_FAULT, "%s is in memory, so a reboot loses this node\n" MOVE_DATA,
            disk->directory);
        break;
    case OVERLAYFS_SUPER_MAGIC:
        add(judge, SEVERITY_WARNING,
            "%s is on overlayfs, and is lost with its container\nput it on a volume",
            disk->directory);
        break;
    case NFS_SUPER_MAGIC:
    case CIFS_SUPER_MAGIC:
    case SMB2_SUPER_MAGIC:
    case V9FS_MAGIC:
    case FUSE_SUPER_MAGIC:
        add(judge, SEVERITY_WARNING,
            "%s is on a network or FUSE filesystem, which may hang or lose writes\n" MOVE_DATA,
            disk->directory);
        break;
    default:
        break;
    }
    if (disk->type != RAMFS_MAGIC && (double)disk->free_bytes < needed_bytes)
        add(judge, SEVERITY_WARNING,
            "%s has %llu MiB free, and may need %.0f MiB\n"
            "free up space: df -h %s",
            disk->directory, (unsigned long long)disk->free_bytes / MIB, needed_bytes / (double)MIB,
            disk->directory);
}

static void judge_log(struct judge *judge)
{
    const struct facts *facts = judge->facts;
    const double syncs = metric_value(facts->metrics, "lockfs_log_sync_seconds_count", 0);
    const double slow_syncs =
        syncs -
        metric_value(facts->metrics, "lockfs_log_sync_seconds_bucket{le=\"" SLOW_SYNC_S "\"}", 0);

    if (facts->status.state == NODE_LEADER_FULL)
        add(judge, SEVERITY_FAULT,
            "the disk of the leader is full, so no locks are granted\n"
            "free up space for the data directory of %s",
            facts->status.leader);
    else if (facts->status.state == NODE_DISK_FULL)
        add(judge, SEVERITY_FAULT,
            "the disk of this node is full, so it grants no locks\n"
            "free up space for its data directory");
    else if (facts->status.log_room_bytes < facts->status.log_reserve_bytes)
        add(judge, SEVERITY_WARNING,
            "the disk is nearly full: the log has only the space that is reserved for releases\n"
            "free up space for the data directory");
    for (size_t i = 0; i < facts->members.count; i++) {
        const struct member *row = &facts->members.rows[i];
        const bool is_full = row->state == STATE_DISK_FULL;
        if (is_full || row->state == STATE_DISK_HANGS)
            add(judge, is_voter(row) ? SEVERITY_FAULT : SEVERITY_WARNING,
                "the disk of %s %s\non %s: %s", row->name, is_full ? "is full" : "hangs", row->name,
                is_full ? "free up space for the data directory" : "dmesg | tail");
    }
    if (syncs >= (double)SYNCS_MIN && slow_syncs * 10 > syncs)
        add(judge, SEVERITY_WARNING,
            "%.0f of %.0f syncs of the log took over " SLOW_SYNC_S " s, which delays every lock\n"
            "move the data directory to a faster or less busy disk",
            slow_syncs, syncs);
}

static void judge_disk(struct judge *judge)
{
    const struct facts *facts = judge->facts;
    const struct disk_facts *disk = &facts->disk;

    judge_log(judge);
    if (disk->is_replacing && facts->status.join != NODE_JOIN_REPLACING)
        add(judge, SEVERITY_WARNING,
            REPLACING_REASON ", so lockfsd will not serve after its next start\n"
                             "run that command again; or to keep this cluster, stop and start "
                             "lockfsd, and run: lockfs init");
    if (disk->state == DISK_MEASURED)
        judge_filesystem(judge);
    else if (disk->state == DISK_NO_ANSWER)
        add(judge, SEVERITY_FAULT, "the filesystem of %s does not answer\ndmesg | tail",
            disk->directory);
    else if (require_cluster(judge))
        add(judge, SEVERITY_UNCHECKED, "free space and filesystem: needs root%s",
            facts->mount.daemon_is_remote ? ", outside this container" : "");
    add(judge, SEVERITY_OK, "%s has %llu MiB free", disk->directory,
        (unsigned long long)disk->free_bytes / MIB);
}

/* ---- Ports */

static const char *own_address(const struct facts *facts)
{
    for (size_t i = 0; i < facts->members.count; i++)
        if (is_self(&facts->members.rows[i]))
            return facts->members.rows[i].address;
    return "this machine";
}

static void judge_absent_voter(struct judge *judge, const struct member *row, enum port_state port)
{
    const char *name = row->name;
    const char *address = row->address;
    char refusal[300];

    snprintf(refusal, sizeof refusal, "%s", row->refusal != NULL ? row->refusal : "");
    field_make_readable(refusal);
    if (port == PORT_NAME_UNKNOWN)
        add(judge, SEVERITY_FAULT,
            "%s (%s): the name does not resolve\n"
            "correct DNS or /etc/hosts, or: lockfs member move %s HOST:PORT",
            name, address, name);
    else if (port == PORT_REFUSES)
        add(judge, SEVERITY_FAULT,
            "%s (%s) refuses connections: its lockfsd is not running, or a firewall rejects them\n"
            "on %s: lockfs doctor",
            name, address, name);
    else if (port == PORT_NO_ROUTE || port == PORT_SILENT)
        add(judge, SEVERITY_FAULT,
            "%s (%s) %s: it is switched off, or the network or a firewall blocks it\n"
            "start it, or allow TCP to %s; if it has moved: lockfs member move %s HOST:PORT",
            name, address, port == PORT_SILENT ? "does not answer" : "has no route", address, name);
    else if (row->refusal != NULL)
        add(judge, SEVERITY_FAULT,
            "%s (%s) and this node refuse each other: %s\non both: " READ_LOG, name, address,
            refusal);
    else if (port == PORT_ACCEPTS)
        add(judge, SEVERITY_FAULT,
            "%s (%s) accepts connections, but does not answer: its lockfsd hangs, or cannot reach "
            "this machine\n"
            "allow TCP to %s; if that is open, check the MTU, and on %s: lockfs doctor",
            name, address, own_address(judge->facts), name);
    else
        add(judge, SEVERITY_FAULT, "%s (%s) is down for an unknown reason\n" READ_LOG, name,
            address);
}

static bool is_stuck(const struct facts *facts, const struct member *row)
{
    return is_self(row) ? facts->status.is_stuck && facts->status.state != NODE_DISK_FULL
                        : row->state == STATE_STUCK;
}

static void judge_stuck(struct judge *judge, const struct member *row)
{
    add(judge, is_voter(row) || is_self(row) ? SEVERITY_FAULT : SEVERITY_WARNING,
        "%s is running, but stores nothing from the leader: a wrong MTU may be dropping large "
        "packets\n"
        "test both directions with: ping -M do -s 1472 HOST; then check the firewall and disk of "
        "%s",
        row->name, row->name);
}

static void judge_ports(struct judge *judge)
{
    const struct facts *facts = judge->facts;
    size_t reached = 0;

    if (daemon_is_gone(facts) && facts->mount.default_port_is_taken)
        add(judge, SEVERITY_WARNING,
            "another program listens on port %d, the default of lockfsd\nss -ltnp sport = %d",
            DEFAULT_PORT, DEFAULT_PORT);
    if (!require_cluster(judge))
        return;
    for (size_t i = 0; i < facts->members.count; i++) {
        const struct member *row = &facts->members.rows[i];
        const enum port_state port = facts->ports[i];
        if (is_stuck(facts, row))
            judge_stuck(judge, row);
        else if (is_voter(row) && member_is_down(row))
            judge_absent_voter(judge, row, port);
        else if (is_voter(row) && !is_self(row))
            reached += row->state != STATE_UNKNOWN;
        else if (is_self(row) && port != PORT_NOT_PROBED && port != PORT_ACCEPTS)
            add(judge, SEVERITY_WARNING,
                "this node's own address, %s, cannot be reached from here\n"
                "check the firewall, and the options --listen and --address of lockfsd",
                row->address);
    }
    if (reached == 0)
        add(judge, SEVERITY_OK, "there is no other voter to reach");
    else
        add(judge, SEVERITY_OK, "connected to %zu voter%s", reached, text_plural(reached));
}

/* ---- Votes */

struct census {
    size_t voters;
    size_t spares;
    size_t listening_voters; /* voters that are down, although their ports accept connections */
    bool has_stuck;
    bool self_votes;
    bool spare_is_up;
    struct names absent_voters;
    struct names absent_spares;
    struct names absent_learners;
    struct names other_versions;
};

static struct census take_census(const struct facts *facts)
{
    struct census census = {.voters = 0};

    for (size_t i = 0; i < facts->members.count; i++) {
        const struct member *row = &facts->members.rows[i];
        const bool is_spare = row->role == ROLE_SPARE;
        census.voters += is_voter(row);
        census.spares += is_spare;
        census.has_stuck |= is_stuck(facts, row);
        census.listening_voters +=
            is_voter(row) && member_is_down(row) && facts->ports[i] == PORT_ACCEPTS;
        census.self_votes |= is_voter(row) && is_self(row);
        census.spare_is_up |= is_spare && (is_self(row) || row->state == STATE_UP);
        /* Ephemeral members that are down need no warning, because they are removed
         * automatically. */
        if (member_is_down(row) && is_voter(row))
            add_name(&census.absent_voters, row);
        else if (member_is_down(row) && is_spare)
            add_name(&census.absent_spares, row);
        else if (member_is_down(row) && row->role == ROLE_LEARNER)
            add_name(&census.absent_learners, row);
        else if (row->version != NULL && strcmp(row->version, facts->status.version) != 0)
            add_name(&census.other_versions, row);
    }
    return census;
}

static bool lacks_confirmation(const struct facts *facts)
{
    return facts->status.state == NODE_STALLED || facts->status.state == NODE_VOTERS_FULL ||
           (facts->status.state == NODE_SERVING &&
            metric_value(facts->metrics, "lockfs_serving", 1) == 0);
}

static bool may_be_transient(const struct facts *facts, const struct census *census)
{
    const bool has_quorum = census->voters - census->absent_voters.count > census->voters / 2;
    const bool votes_are_due = census->voters < 3 && census->voters + census->spares >= 3;

    if (census->listening_voters > 0 || votes_are_due || census->has_stuck)
        return true;
    return has_quorum && (facts->status.leader[0] == '\0' || lacks_confirmation(facts));
}

static void judge_quorum(struct judge *judge, const struct census *census)
{
    const struct facts *facts = judge->facts;
    const size_t up = census->voters - census->absent_voters.count;
    const bool has_no_reserve = metric_value(facts->metrics, "lockfs_failures_tolerated", 0) == 0;

    /* Do not suggest `lockfs recover` while a quorum is still running: that would create a second
     * cluster. */
    if (up <= census->voters / 2 && up + census->listening_voters > census->voters / 2)
        add(judge, SEVERITY_FAULT,
            "only %zu of %zu voters are reachable from here, although a quorum is running\n"
            "repair the connections: see 'ports' above",
            up, census->voters);
    else if (up <= census->voters / 2)
        add(judge, SEVERITY_FAULT,
            "only %zu of %zu voters are reachable from here, so there is no quorum\n"
            "bring back%s; if they are lost for good, run on one survivor: lockfs recover",
            up, census->voters, census->absent_voters.text);
    else if (facts->status.leader[0] == '\0')
        add(judge, SEVERITY_FAULT,
            "there is no leader, although a quorum of voters is up\n"
            "an election takes a few seconds; if this persists, start all voters and "
            "see: " READ_LOG);
    else if (lacks_confirmation(facts))
        add(judge, SEVERITY_FAULT,
            "a quorum of voters is up, but does not confirm the requests of this node\n"
            "try again in a few seconds; if this persists, run on each voter: lockfs doctor");
    else if (census->absent_voters.count > 0)
        add(judge, SEVERITY_WARNING, "%zu of %zu voters are up%s\nbring back%s, or %s", up,
            census->voters, has_no_reserve ? ": one more failure stops all locking" : "",
            census->absent_voters.text,
            census->spare_is_up ? "wait until a spare takes over the vote"
                                : "replace with a new machine: lockfs member replace NAME");
    else if (census->voters < 3)
        add(judge, SEVERITY_WARNING,
            "%s stops all locking\n"
            "it takes three nodes to survive a failure: lockfs member add",
            census->voters == 1 ? "there is one voter, and its failure"
                                : "there are two voters, and the failure of either");
    else if (has_no_reserve)
        add(judge, SEVERITY_WARNING,
            "one more failure stops all locking\n"
            "repair the voters that are not listed as up by: lockfs member");
    else if (facts->status.zone_loss == ZONE_LOSS_FATAL) {
        add(judge, SEVERITY_WARNING,
            "the loss of %s%s stops all locking\n"
            "add nodes until there are voters in three zones: lockfs member add",
            facts->status.critical_zone[0] != '\0' ? "zone " : "the nodes without a zone",
            facts->status.critical_zone);
    }
}

/* Warns if round trips are too long for the configured timeouts. The thresholds and the advice
 * match the daemon's own warning. */
static void judge_distance(struct judge *judge, const struct census *census)
{
    const struct facts *facts = judge->facts;
    const double election_ms = (double)facts->settings.election_ms;
    const char *farthest = NULL;
    double longest_ms = 0;

    for (size_t i = 0; i < facts->members.count; i++) {
        const struct word key = peer_key("lockfs_peer_round_trip_seconds", &facts->members.rows[i]);
        const double round_trip_ms = metric_value(facts->metrics, key.text, 0) * 1000;
        if (round_trip_ms > longest_ms) {
            longest_ms = round_trip_ms;
            farthest = facts->members.rows[i].name;
        }
    }
    if (farthest == NULL)
        return;
    const long advised_ms = roundup((long)(7 * longest_ms), 100);
    if (census->self_votes && election_ms > 0 && 2 * longest_ms > election_ms)
        add(judge, SEVERITY_WARNING,
            "a round trip to %s takes %.0f ms, so an election may outlast the leases\n"
            "stop all nodes, put 'election-ms %ld' and 'ttl %lds' into their options, and run on "
            "one of them: lockfs recover",
            farthest, longest_ms, advised_ms, advised_ms * 20 / 1000);
    if (20 * longest_ms > (double)facts->status.op_timeout_ms)
        add(judge, SEVERITY_WARNING,
            "a round trip to %s takes %.0f ms, so requests may time out\n"
            "put 'op-timeout %lds' into %s",
            farthest, longest_ms, advised_ms * 10 / 1000,
            facts->mount.is_personal ? "the options of lockfsd, and start it again"
                                     : SERVICE_CONFIG ", then: systemctl reload lockfsd");
}

static void judge_votes(struct judge *judge)
{
    const struct facts *facts = judge->facts;

    if (!require_cluster(judge))
        return;
    const struct census census = take_census(facts);
    judge->verdicts->may_be_transient = may_be_transient(facts, &census);
    judge_quorum(judge, &census);
    const bool can_remove = facts->status.leader[0] != '\0';
    if (can_remove && census.absent_spares.count > 0)
        add(judge, SEVERITY_WARNING,
            "spares that are down cannot take over a vote:%s\n"
            "start them, or if they are gone for good: lockfs member remove%s",
            census.absent_spares.text, census.absent_spares.text);
    if (can_remove && census.absent_learners.count > 0)
        add(judge, SEVERITY_WARNING,
            "learners that are down:%s\n"
            "start them, or if they are gone for good: lockfs member remove%s",
            census.absent_learners.text, census.absent_learners.text);
    if (census.other_versions.count > 0)
        add(judge, SEVERITY_WARNING,
            "this node runs version %s, and these run another:%s\n"
            "upgrade the older nodes one at a time; lockfs member shows the versions",
            facts->status.version, census.other_versions.text);
    judge_distance(judge, &census);
    add(judge, SEVERITY_OK, "%zu voters are up, %s leads, and %.0f may fail", census.voters,
        facts->status.leader, metric_value(facts->metrics, "lockfs_failures_tolerated", 0));
}

/* ---- Other filesystems that re-export the mount */

/* Copies the path at the beginning of `text`, which is in quotes or ends before one of `ends`. */
static void copy_path(const char *text, const char *ends, char ret_path[PATH_MAX])
{
    text += strspn(text, " \t");
    const bool is_quoted = *text == '"';
    size_t length = strcspn(text + is_quoted, is_quoted ? "\"\n" : ends);

    while (length > 0 && strchr(" \t\r", text[is_quoted + length - 1]) != NULL)
        length--;
    snprintf(ret_path, PATH_MAX, "%.*s", (int)length, text + is_quoted);
}

static const char *next_line(const char *line)
{
    line += strcspn(line, "\n");
    return line + (*line == '\n');
}

static void judge_exports(struct judge *judge)
{
    const char *point = judge->facts->mount.point;
    char path[PATH_MAX];

    for (const char *line = judge->facts->nfs_exports; *line != '\0'; line = next_line(line)) {
        copy_path(line, " \t\n", path);
        field_decode(path);
        if (path[0] != '/' || !path_is_within(path, point))
            continue;
        add(judge, SEVERITY_FAULT,
            "%s is exported by NFS, but NFS clients cannot lock in a lockfs\n"
            "remove it from /etc/exports, run exportfs -r, and run lockfsd on the clients",
            path);
        break;
    }
    for (const char *line = judge->facts->samba_config; *line != '\0'; line = next_line(line)) {
        const char *key = line + strspn(line, " \t");
        const char *equals = key + strcspn(key, " \t=\n");
        if (equals != key + strlen("path") || strncasecmp(key, "path", strlen("path")) != 0)
            continue;
        copy_path(equals + strspn(equals, " \t="), "\n", path);
        /* Unlike NFS, Samba also shows the mounts below a share. */
        if (path[0] == '/' && (path_is_within(path, point) || path_is_within(point, path)))
            add(judge, path_is_within(path, point) ? SEVERITY_FAULT : SEVERITY_WARNING,
                "Samba shares %s: its clients' locks in %s do not exclude other nodes\n"
                "remove it from /etc/samba/smb.conf, and run lockfsd on the clients",
                path, point);
    }
}

static void add_layer(struct judge *judge, enum severity severity, const struct path_facts *path)
{
    add(judge, severity,
        "%s reaches lockfs through %s, so locks there may not exclude other nodes\n"
        "lock in the mount of a lockfsd on this machine, or in a bind mount of it",
        path->name, path->type);
}

static void judge_paths(struct judge *judge)
{
    const struct facts *facts = judge->facts;
    const struct path_facts *path = &facts->path;

    if (path->kind == PATH_ON_LAYER)
        add_layer(judge, SEVERITY_FAULT, path);
    else if (facts->working_directory.kind == PATH_ON_LAYER)
        add_layer(judge, SEVERITY_FAULT, &facts->working_directory);
    else if (facts->layer.kind == PATH_ON_LAYER)
        add_layer(judge, SEVERITY_WARNING, &facts->layer);
    if (path->kind == PATH_NO_ANSWER)
        add(judge, SEVERITY_FAULT,
            "%s: a filesystem on this path does not answer\n"
            "findmnt lists the mounts",
            path->name);
    else if (path->kind == PATH_ELSEWHERE || (path->kind == PATH_UNUSABLE && facts->path_was_given))
        add(judge, SEVERITY_FAULT,
            "%s is on %s, not on a lockfs, so the cluster does not know about locks there\n"
            "lock in the mount of lockfsd; a container needs it as a volume",
            path->name, path->type);
    if (facts->working_directory.kind == PATH_NO_ANSWER)
        add(judge, SEVERITY_UNCHECKED, "the working directory: its filesystem does not answer");
}

#define BIND_ABOVE "bind the directory above the mount instead: -v DIRECTORY:DIRECTORY:ro,rslave"

static void judge_layers(struct judge *judge)
{
    const struct facts *facts = judge->facts;
    const struct mount_facts *mount = &facts->mount;

    if (facts->kernel.is_gvisor)
        add(judge, SEVERITY_FAULT,
            "gVisor grants locks by itself, and they do not exclude other nodes\n"
            "run this container with another runtime, such as runc");
    judge_paths(judge);
    /* Detect a bind mount of the mount point by its missing guard. The guard is a placeholder mount
     * that lockfsd keeps underneath the lockfs, and a bind mount does not include it. */
    if (mount->state == MOUNT_DEAD && !mount->has_guard)
        add(judge, SEVERITY_FAULT,
            "%s %s a stale bind mount, which stays dead when lockfsd starts again\n"
            "restart the container, and " BIND_ABOVE,
            mount->point, facts->kernel.is_container ? "is" : "may be");
    else if (mount->daemon_is_remote && !mount->has_guard)
        add(judge, SEVERITY_WARNING,
            "%s is a bind mount of the mount point itself, and stops working once lockfsd "
            "stops\n" BIND_ABOVE,
            mount->point);
    if (mount->point[0] == '\0') {
        add(judge, SEVERITY_OK, "there is no mount, so nothing to check");
        return;
    }
    if (facts->link[0] != '\0')
        add(judge, SEVERITY_WARNING,
            "%s is a symbolic link into lockfs: a program that removes it then locks on this "
            "machine only\n"
            "use a bind mount: see \"Programs with a fixed lock path\" in the lockfs guide",
            facts->link);
    judge_exports(judge);
    if (facts->exports_are_hidden)
        add(judge, SEVERITY_UNCHECKED, "the exports of NFS and Samba: needs root");
    add(judge, SEVERITY_OK, "no other filesystem is layered over %s", mount->point);
}

/* ---- Fencing */

#define KILLS_INSTEAD ", so a short outage kills programs instead of pausing them\n"
#define SHARE_PIDS    "a container of lockfsd needs --pid=host, or hostPID in Kubernetes"

/* Warns about anything that keeps lockfsd from pausing or killing programs whose locks are at risk.
 * `fencer` is the daemon's own list of the privileges and features that it lacks. */
static void judge_fencer(struct judge *judge, const char *fencer)
{
    const int scope = judge->facts->kernel.ptrace_scope;
    const bool is_personal = judge->facts->mount.is_personal;

    if (strstr(fencer, "ptrace") != NULL)
        add(judge, SEVERITY_WARNING,
            "seccomp forbids lockfsd to call ptrace" KILLS_INSTEAD
            "allow ptrace and kcmp in SystemCallFilter= of its unit, or in its container's "
            "profile");
    else if (scope >= 3)
        add(judge, SEVERITY_WARNING,
            "Yama forbids ptrace" KILLS_INSTEAD
            "set kernel.yama.ptrace_scope to 2 or less in /etc/sysctl.d, and reboot");
    else if (scope > 0 && strstr(fencer, "CAP_SYS_PTRACE") != NULL)
        add(judge, SEVERITY_WARNING,
            "Yama forbids ptrace without CAP_SYS_PTRACE" KILLS_INSTEAD
            "%s: sysctl kernel.yama.ptrace_scope=0",
            is_personal ? "accept that, or ask root for" : "give lockfsd that capability, or");
    /* Warn about missing capabilities, except in a personal mount, where only the daemon's own user
     * can take locks. */
    if (strstr(fencer, "CAP_") != NULL && !is_personal)
        add(judge, SEVERITY_WARNING,
            "lockfsd lacks some root privileges (%s), so it can pause only programs of its own "
            "user\n"
            "if other users lock here, run it as root with these capabilities (in a container: "
            "--cap-add)",
            fencer);
    if (strstr(fencer, "view") != NULL)
        add(judge, SEVERITY_WARNING,
            "/proc hides some processes from lockfsd (hidepid), including non-dumpable ones of its "
            "own user, so they keep running after losing a lock\n"
            "%s, or mount /proc without hidepid",
            is_personal ? "accept that" : "give lockfsd CAP_SYS_PTRACE");
    if (strstr(fencer, "kcmp") != NULL)
        add(judge, SEVERITY_WARNING,
            "lockfsd cannot call kcmp, so it can miss a detached holder while another program here "
            "is waiting\n"
            "allow kcmp in its seccomp filter, or use a kernel with CONFIG_KCMP");
    if (strstr(fencer, "supervisor") != NULL)
        add(judge, SEVERITY_WARNING,
            "lockfsd has no supervisor, so nothing stops programs while it hangs or after a crash\n"
            "start it without --alone");
}

static void judge_fence(struct judge *judge)
{
    const struct facts *facts = judge->facts;
    const bool sees_all = facts->status.pid_namespace == FIRST_PID_NAMESPACE;

    if (!require_cluster(judge))
        return;
    if (facts->settings.fence == FENCE_SETTING_OFF) {
        add(judge, SEVERITY_OK,
            "fencing is off, so a program that loses its lock keeps running; to turn it on: "
            "lockfs set --cluster --mount %s fence=on",
            facts->mount.point);
        return;
    }
    if (strcmp(facts->status.fencer, "none") == 0)
        add(judge, SEVERITY_FAULT,
            "fencing is on, but lockfsd cannot start its fencer, and refuses new locks\n"
            "check the machine's memory and the limits of lockfsd; for the reason, see: " READ_LOG);
    judge_fencer(judge, facts->status.fencer);
    if (!sees_all && facts->kernel.is_in_first_namespace)
        add(judge, SEVERITY_WARNING,
            "lockfsd has its own PID namespace, and cannot stop programs outside it\n" SHARE_PIDS);
    else if (!sees_all && facts->mount.daemon_is_remote)
        add(judge, SEVERITY_UNCHECKED,
            "fencing is on, but the PID namespace of lockfsd may not contain this "
            "one; " SHARE_PIDS);
    add(judge, SEVERITY_OK, "fencing is on%s, and lockfsd can pause and kill programs%s",
        facts->settings.fence == FENCE_SETTING_ALL ? ", also for lockfiles without a PID" : "",
        sees_all ? "" : ", but only in this PID namespace; for others " SHARE_PIDS);
}

/* ---- Jobs */

static void judge_jobs(struct judge *judge)
{
    const struct failing_jobs *jobs = &judge->facts->jobs;

    if (!require_cluster(judge))
        return;
    /* Any user can choose the name of a job, so keep it out of commands that root may paste. */
    for (size_t i = 0; i < MIN(jobs->count, FAILING_JOBS_MAX); i++)
        add(judge, SEVERITY_WARNING,
            "the job %s %s\n"
            "lockfs jobs NAME shows its runs; add --forget if it is no longer wanted",
            jobs->first[i].name, jobs->first[i].is_overdue ? "is overdue" : "has failed");
    if (jobs->count > FAILING_JOBS_MAX)
        add(judge, SEVERITY_WARNING,
            "in total, %zu jobs are overdue or have failed\nlockfs jobs %s", jobs->count,
            judge->facts->mount.point);
    if (jobs->is_incomplete)
        add(judge, SEVERITY_UNCHECKED, "needs a quorum, and records that lockfs jobs can read");
    add(judge, SEVERITY_OK, "no job that you may see is overdue or has failed");
}

void doctor_judge(const struct facts *facts, struct verdicts *ret_verdicts)
{
    static void (*const areas[])(struct judge *) = {
        [AREA_KERNEL] = judge_kernel, [AREA_MOUNT] = judge_mount, [AREA_CLOCKS] = judge_clocks,
        [AREA_DISK] = judge_disk,     [AREA_PORTS] = judge_ports, [AREA_VOTES] = judge_votes,
        [AREA_FENCE] = judge_fence,   [AREA_JOBS] = judge_jobs,   [AREA_LAYERS] = judge_layers};

    ret_verdicts->count = 0;
    ret_verdicts->worst = SEVERITY_OK;
    ret_verdicts->may_be_transient = false;
    for (enum area area = AREA_KERNEL; area <= AREA_LAYERS; area++) {
        struct judge judge = {.facts = facts, .verdicts = ret_verdicts, .area = area};
        areas[area](&judge);
    }
}
