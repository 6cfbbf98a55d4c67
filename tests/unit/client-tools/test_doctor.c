/*
 * Tests the verdicts of `lockfs doctor`. Each case starts from the facts of a healthy three-node
 * cluster and changes some of them.
 */
#include <errno.h>
#include <linux/magic.h>
#include <stdio.h>
#include <string.h>

#include "client-tools/cluster/doctor.h"
#include "tests/lib/tap.h"

#define SELF       "a voter leader self a:7101 0 0 1.0 0 0 - - -\n"
#define VOTER_B    "b voter follower up b:7101 0 0 1.0 0 0 - - -\n"
#define VOTER_C    "c voter follower up c:7101 0 0 1.0 0 0 - - -\n"
#define ABSENT_B   "b voter follower down b:7101 - 0 1.0 9 0 - - -\n"
#define ABSENT_C   "c voter follower down c:7101 - 0 1.0 9 0 - - -\n"
#define THREE      SELF VOTER_B VOTER_C
#define NO_RESERVE "lockfs_failures_tolerated 0\n"

static struct facts facts;
static struct verdicts verdicts;

static char status[FACT_TEXT_BYTES];
static char settings[FACT_TEXT_BYTES];

static void judge(void)
{
    node_status_parse(status, &facts.status);
    node_settings_parse(settings, &facts.settings);
    doctor_judge(&facts, &verdicts);
}

static void set_members(const char *text)
{
    strcpy(facts.members_text, text);
    member_list_parse(facts.members_text, &facts.members);
}

/* The first line with a key counts, so these lines replace those that the text has. */
static void prepend(char *text, const char *lines)
{
    memmove(text + strlen(lines), text, strlen(text) + 1);
    memcpy(text, lines, strlen(lines)); // NOLINT(bugprone-not-null-terminated-result)
}

static void become_healthy(void)
{
    memset(&facts, 0, sizeof facts);
    strcpy(facts.kernel.release, "6.1.0-18-amd64");
    facts.mount = (struct mount_facts){
        .point = "/locks", .state = MOUNT_ANSWERS, .has_guard = true, .is_of_service = true};
    facts.disk = (struct disk_facts){"/data", DISK_MEASURED, EXT4_SUPER_MAGIC, 1 << 30, false};
    strcpy(status, "version 1.0\nrole leader\nstate serving\nnode a\nleader a\n"
                   "fencer ready\npid_namespace 4026531836\n"
                   "op_timeout_ms 5000\nlog_room_bytes 9000\nlog_reserve_bytes 100\n");
    strcpy(settings, "election_ms 500\nfence on\n");
    strcpy(facts.metrics, "lockfs_serving 1\nlockfs_failures_tolerated 1\n"
                          "lockfs_peer_date_ahead_seconds{peer=\"b\"} -1\n"
                          "lockfs_peer_date_ahead_seconds{peer=\"c\"} 5\n"
                          "lockfs_peer_round_trip_seconds{peer=\"b\"} 0.250000\n"
                          "lockfs_log_sync_seconds_bucket{le=\"0.2\"} 90\n"
                          "lockfs_log_sync_seconds_count 100\n");
    set_members(THREE);
}

static void lose_daemon(enum mount_state state)
{
    facts.mount.state = state;
    status[0] = settings[0] = facts.metrics[0] = '\0';
    set_members("");
}

/* Checks for one verdict, and that warnings and faults have advice. Then restores the facts. */
static void expect(enum area area, enum severity severity, const char *part)
{
    bool found = false;
    bool is_well_formed = true;
    unsigned areas = 0;

    judge();
    for (size_t i = 0; i < verdicts.count; i++) {
        const struct verdict *verdict = &verdicts.items[i];
        const bool has_advice = strchr(verdict->text, '\n') != NULL;
        found |= verdict->area == area && verdict->severity == severity &&
                 strstr(verdict->text, part) != NULL;
        is_well_formed &= has_advice == (verdict->severity >= SEVERITY_WARNING);
        areas |= 1U << verdict->area;
    }
    is_well_formed &= areas == (2U << AREA_LAYERS) - 1 && verdicts.worst >= severity;
    if (!tap_ok(found && is_well_formed, "the doctor reports '%s'", part))
        for (size_t i = 0; i < verdicts.count; i++)
            tap_note("%d %s", verdicts.items[i].severity, verdicts.items[i].text);
    become_healthy();
}

static void expect_quiet(const char *when)
{
    judge();
    tap_ok(verdicts.worst == SEVERITY_OK && verdicts.count == AREA_LAYERS + 1 &&
               !verdicts.may_be_transient,
           "each area has one good line %s", when);
    become_healthy();
}

static void test_blocker(void)
{
    facts.mount.blocker = BLOCKER_WORKS;
    expect(AREA_MOUNT, SEVERITY_OK, "refuses flock of a directory");
    facts.mount.blocker = BLOCKER_MISSING;
    expect(AREA_MOUNT, SEVERITY_WARNING, "flock of a directory is granted locally");
    facts.mount.blocker = BLOCKER_HANGS;
    expect(AREA_MOUNT, SEVERITY_WARNING, "opening a directory hangs");
    strcpy(facts.mount.directory_waiter, "java (7)");
    expect(AREA_MOUNT, SEVERITY_WARNING, "java (7) waits for flock of a directory");
}

static void test_kernel(void)
{
    lose_daemon(MOUNT_ABSENT);
    strcpy(facts.kernel.release, "5.4.0");
    expect(AREA_KERNEL, SEVERITY_FAULT, "Linux 5.4.0 is too old");
    lose_daemon(MOUNT_ABSENT);
    strcpy(facts.kernel.release, "5.10.0");
    expect(AREA_KERNEL, SEVERITY_OK, "Linux 5.10.0");
    lose_daemon(MOUNT_ABSENT);
    facts.kernel.fuse_device_error = ENOENT;
    expect(AREA_KERNEL, SEVERITY_FAULT, "modprobe fuse");
    lose_daemon(MOUNT_ABSENT);
    facts.kernel.fuse_device_error = EPERM;
    facts.kernel.is_container = true;
    expect(AREA_KERNEL, SEVERITY_FAULT, "--device /dev/fuse");
    lose_daemon(MOUNT_ABSENT);
    facts.kernel.fuse_device_error = EACCES;
    expect(AREA_KERNEL, SEVERITY_UNCHECKED, "may not open /dev/fuse");
    facts.kernel.fuse_device_error = ENOENT;
    expect_quiet("in a container that has the mount but no /dev/fuse");
    prepend(status, "wait_max_ms 30000\nwait_max_ms_follows_from fs.fuse.x\n");
    expect(AREA_KERNEL, SEVERITY_WARNING, "after 30 s, because of fs.fuse.x");
    facts.kernel.has_strict_overcommit = true;
    facts.kernel.commit_room_kib = 50 * 1024;
    expect(AREA_KERNEL, SEVERITY_WARNING, "strict overcommit leaves 50 MiB");
    facts.kernel.has_strict_overcommit = true;
    facts.kernel.commit_room_kib = 500 * 1024;
    expect_quiet("under strict overcommit with room");
    facts.kernel.is_gvisor = true;
    expect(AREA_KERNEL, SEVERITY_UNCHECKED, "gVisor hides");
}

static void test_mount(void)
{
    static const struct {
        enum mount_state state;
        enum severity severity;
        const char *part;
    } cases[] = {{MOUNT_UNKNOWN, SEVERITY_UNCHECKED, "which lockfs to check"},
                 {MOUNT_NOT_WANTED, SEVERITY_FAULT, "only votes here, is not running"},
                 {MOUNT_ABSENT, SEVERITY_FAULT, "no lockfs is mounted"},
                 {MOUNT_GUARD_ONLY, SEVERITY_FAULT, "its guard refuses"},
                 {MOUNT_DEAD, SEVERITY_FAULT, "the mount is dead"},
                 {MOUNT_DEAD, SEVERITY_FAULT, "systemctl start lockfsd"},
                 {MOUNT_HANGS, SEVERITY_FAULT, "lockfsd does not answer"},
                 {MOUNT_STALLS, SEVERITY_FAULT, "waits for a leader"},
                 {MOUNT_REFUSES, SEVERITY_FAULT, "/locks/.lockfs/status: "}};

    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        lose_daemon(cases[i].state);
        expect(AREA_MOUNT, cases[i].severity, cases[i].part);
    }
    lose_daemon(MOUNT_DEAD);
    facts.mount.has_guard = false;
    expect(AREA_MOUNT, SEVERITY_FAULT, "where it ran before");
    lose_daemon(MOUNT_DEAD);
    facts.mount.is_of_service = false;
    expect(AREA_MOUNT, SEVERITY_FAULT, "lockfsd --wait-for-cluster /locks");
    lose_daemon(MOUNT_NOT_WANTED);
    facts.mount.service_pid = 4711;
    expect(AREA_MOUNT, SEVERITY_OK, "runs with no-mount");
    lose_daemon(MOUNT_NOT_WANTED);
    facts.disk = (struct disk_facts){.state = DISK_UNKNOWN};
    expect(AREA_MOUNT, SEVERITY_UNCHECKED, "only root can check");
    lose_daemon(MOUNT_REFUSES);
    facts.mount.is_subdirectory = true;
    facts.mount.error = ENOENT;
    expect(AREA_MOUNT, SEVERITY_UNCHECKED, "only a part of a lockfs");
    prepend(status, "state no_cluster\n");
    expect(AREA_MOUNT, SEVERITY_FAULT, "lockfs init");
    prepend(status, "state draining\n");
    expect(AREA_MOUNT, SEVERITY_FAULT, "being stopped or removed");
    prepend(status, "state no_descriptors\n");
    expect(AREA_MOUNT, SEVERITY_FAULT, "ulimit -n");
    prepend(status, "state failed\n");
    expect(AREA_MOUNT, SEVERITY_FAULT, "lockfsd has failed");
    prepend(status, "state quarantined\nquarantine_ms 60000\n");
    expect(AREA_MOUNT, SEVERITY_FAULT, "for another 60 s");
    facts.mount.is_read_only = true;
    expect(AREA_MOUNT, SEVERITY_FAULT, "ReadWritePaths=/locks");
    facts.mount.has_guard = false;
    expect(AREA_MOUNT, SEVERITY_WARNING, "has no guard");
    prepend(status, "files_is_lock 1\n");
    expect(AREA_MOUNT, SEVERITY_WARNING, "/locks/files is a lock");
    prepend(status, "set_aside 2\n");
    expect(AREA_MOUNT, SEVERITY_WARNING, "find /locks -name '.lost-*'");
    facts.ended = (struct ended_lockfiles){1, {{"/locks/job.lock", "sh"}}};
    expect(AREA_MOUNT, SEVERITY_WARNING, "/locks/job.lock is a lockfile of sh");
    facts.stranded = (struct ended_lockfiles){1, {{"/locks/index.lock", "git"}}};
    expect(AREA_MOUNT, SEVERITY_WARNING, "index.lock is a lockfile of git, and will stay");
    facts.mount.pid_outside_unit = 4711;
    expect(AREA_MOUNT, SEVERITY_WARNING, "kill 4711;");
    facts.mount.is_off_at_boot = true;
    expect(AREA_MOUNT, SEVERITY_WARNING, "systemctl enable lockfsd");
    for (enum area area = AREA_CLOCKS; area <= AREA_VOTES; area++) {
        lose_daemon(MOUNT_HANGS);
        facts.disk.state = DISK_UNKNOWN;
        expect(area, SEVERITY_UNCHECKED, "needs an answer from lockfsd");
    }
}

static void test_clocks(void)
{
    facts.kernel.is_virtual = true;
    expect(AREA_CLOCKS, SEVERITY_WARNING, "no hardware clock");
    facts.kernel.is_virtual = facts.kernel.has_hardware_clock = true;
    expect_quiet("on a virtual machine with a hardware clock");
    set_members(SELF VOTER_B "c voter follower slow-clock c:7101 0 0 1.0 0 -83 - - -\n");
    expect(AREA_CLOCKS, SEVERITY_FAULT, "clock of c differs from the leader's by -8.3 %");
    prepend(facts.metrics, "lockfs_peer_date_ahead_seconds{peer=\"c\"} 6\n");
    expect(AREA_CLOCKS, SEVERITY_WARNING, "6 s behind that of c,");
    prepend(facts.metrics, "lockfs_peer_date_ahead_seconds{peer=\"b\"} -60\n"
                           "lockfs_peer_date_ahead_seconds{peer=\"c\"} -59\n");
    expect(AREA_CLOCKS, SEVERITY_WARNING, "60 s ahead of that of b c,");
    prepend(status, "date disputed\nwrong_dates b\n");
    expect(AREA_CLOCKS, SEVERITY_FAULT, "that of b, and no quorum");
    strcpy(facts.metrics, "lockfs_serving 1\n");
    expect(AREA_CLOCKS, SEVERITY_UNCHECKED, "no other voter has reported");
    prepend(status, "role follower\nleader b\n");
    expect(AREA_CLOCKS, SEVERITY_OK, "only the leader checks rates");
    set_members(SELF);
    expect(AREA_CLOCKS, SEVERITY_OK, "no other node");
}

static void test_disk(void)
{
    facts.disk.type = TMPFS_MAGIC;
    expect(AREA_DISK, SEVERITY_FAULT, "/data is in memory");
    facts.disk.type = TMPFS_MAGIC;
    set_members(VOTER_B VOTER_C "d voter - up\na ephemeral follower self\n");
    expect_quiet("on an ephemeral member whose data are in memory");
    facts.disk.type = OVERLAYFS_SUPER_MAGIC;
    expect(AREA_DISK, SEVERITY_WARNING, "is lost with its container");
    facts.disk.type = NFS_SUPER_MAGIC;
    expect(AREA_DISK, SEVERITY_WARNING, "network or FUSE");
    facts.disk.free_bytes = 70 << 20;
    prepend(status, "snapshot_bytes_max 10485760\n");
    expect(AREA_DISK, SEVERITY_WARNING, "70 MiB free, and may need 74 MiB");
    facts.disk.state = DISK_NO_ANSWER;
    expect(AREA_DISK, SEVERITY_FAULT, "/data does not answer");
    facts.disk.state = DISK_UNKNOWN;
    expect(AREA_DISK, SEVERITY_UNCHECKED, "needs root");
    prepend(status, "state full\nleader b\n");
    expect(AREA_DISK, SEVERITY_FAULT, "the data directory of b");
    prepend(status, "state disk_full\n");
    expect(AREA_DISK, SEVERITY_FAULT, "the disk of this node is full");
    prepend(status, "log_room_bytes 99\n");
    expect(AREA_DISK, SEVERITY_WARNING, "reserved for releases");
    set_members(SELF VOTER_B "c voter follower disk-full\n");
    expect(AREA_DISK, SEVERITY_FAULT, "the disk of c is full");
    set_members(THREE "d spare follower disk-hangs\n");
    expect(AREA_DISK, SEVERITY_WARNING, "the disk of d hangs");
    prepend(facts.metrics, "lockfs_log_sync_seconds_count 110\n");
    expect(AREA_DISK, SEVERITY_WARNING, "20 of 110 syncs");
}

static void test_ports(void)
{
    set_members(SELF VOTER_B "c voter follower stuck\n");
    expect(AREA_PORTS, SEVERITY_FAULT,
           "c is running, but stores nothing from the leader: a wrong MTU");
    prepend(status, "stuck 1\n");
    expect(AREA_PORTS, SEVERITY_FAULT, "a is running, but stores nothing");
    static const char *const parts[] = {[PORT_NOT_PROBED] = "unknown reason",
                                        [PORT_NAME_UNKNOWN] = "does not resolve",
                                        [PORT_NO_ROUTE] = "has no route",
                                        [PORT_REFUSES] = "refuses connections",
                                        [PORT_SILENT] = "c (c:7101) does not answer",
                                        [PORT_ACCEPTS] = "but does not answer"};

    for (enum port_state state = PORT_NOT_PROBED; state <= PORT_ACCEPTS; state++) {
        set_members(SELF VOTER_B ABSENT_C);
        facts.ports[2] = state;
        expect(AREA_PORTS, SEVERITY_FAULT, parts[state]);
    }
    set_members(SELF VOTER_B "c voter follower down c:7101 - 0 1.0 9 0 - - another\\040key\n");
    facts.ports[2] = PORT_ACCEPTS;
    expect(AREA_PORTS, SEVERITY_FAULT, "refuse each other: another key");
    set_members(SELF VOTER_B ABSENT_C);
    facts.ports[2] = PORT_ACCEPTS;
    expect(AREA_PORTS, SEVERITY_FAULT, "allow TCP to a:7101");
    facts.ports[0] = PORT_REFUSES;
    expect(AREA_PORTS, SEVERITY_WARNING, "own address, a:7101,");
    lose_daemon(MOUNT_GUARD_ONLY);
    facts.mount.default_port_is_taken = true;
    expect(AREA_PORTS, SEVERITY_WARNING, "listens on port 7101");
    expect(AREA_PORTS, SEVERITY_OK, "connected to 2 voters");
}

static void test_votes(void)
{
    set_members(SELF ABSENT_B ABSENT_C);
    expect(AREA_VOTES, SEVERITY_FAULT, "only 1 of 3 voters");
    set_members(SELF ABSENT_B ABSENT_C);
    facts.ports[0] = PORT_ACCEPTS;
    expect(AREA_VOTES, SEVERITY_FAULT, "lockfs recover");
    tap_ok(!verdicts.may_be_transient, "a lost majority is reported at once");
    set_members(SELF ABSENT_B ABSENT_C);
    facts.ports[1] = PORT_ACCEPTS;
    expect(AREA_VOTES, SEVERITY_FAULT, "a quorum is running\nrepair the connections");
    tap_ok(verdicts.may_be_transient, "a voter that listens may be starting");
    prepend(status, "leader -\n");
    expect(AREA_VOTES, SEVERITY_FAULT, "there is no leader");
    tap_ok(verdicts.may_be_transient, "an election may be under way");
    prepend(status, "state stalled\n");
    expect(AREA_VOTES, SEVERITY_FAULT, "does not confirm");
    prepend(facts.metrics, "lockfs_serving 0\n");
    expect(AREA_VOTES, SEVERITY_FAULT, "does not confirm the requests");
    tap_ok(verdicts.may_be_transient, "a node without a session may be starting");
    set_members(SELF VOTER_B ABSENT_C);
    prepend(facts.metrics, NO_RESERVE);
    expect(AREA_VOTES, SEVERITY_WARNING, "2 of 3 voters are up: one more failure");
    set_members(SELF VOTER_B ABSENT_C "d spare follower up\n");
    expect(AREA_VOTES, SEVERITY_WARNING, "bring back c, or wait until a spare");
    set_members(SELF);
    expect(AREA_VOTES, SEVERITY_WARNING, "there is one voter");
    tap_ok(!verdicts.may_be_transient, "a cluster of one machine is reported at once");
    set_members(SELF "b spare follower down\nc spare follower up\n");
    expect(AREA_VOTES, SEVERITY_WARNING, "there is one voter");
    tap_ok(verdicts.may_be_transient, "machines that have just joined may be about to get votes");
    set_members(SELF VOTER_B);
    expect(AREA_VOTES, SEVERITY_WARNING, "there are two voters");
    prepend(facts.metrics, NO_RESERVE);
    expect(AREA_VOTES, SEVERITY_WARNING, "repair the voters");
    prepend(status, "zone_loss fatal\ncritical_zone east\n");
    expect(AREA_VOTES, SEVERITY_WARNING, "the loss of zone east");
    prepend(status, "zone_loss fatal\ncritical_zone -\n");
    expect(AREA_VOTES, SEVERITY_WARNING, "the nodes without a zone");
    set_members(THREE "d spare follower down\ne spare follower down\n");
    expect(AREA_VOTES, SEVERITY_WARNING, "lockfs member remove d e");
    set_members(THREE "d learner follower down\n");
    expect(AREA_VOTES, SEVERITY_WARNING, "learners that are down: d");
    set_members(THREE "d ephemeral follower down\ne learner follower -\n");
    expect_quiet("if an ephemeral member is away, or a learner has no connection to this node");
    set_members(THREE "d learner follower up - 0 0 0.9\n");
    expect(AREA_VOTES, SEVERITY_WARNING, "version 1.0, and these run another: d");
    prepend(facts.metrics, "lockfs_peer_round_trip_seconds{peer=\"c\"} 0.3\n");
    expect(AREA_VOTES, SEVERITY_WARNING, "'election-ms 2100' and 'ttl 42s'");
    prepend(facts.metrics, "lockfs_peer_round_trip_seconds{peer=\"c\"} 0.3\n");
    expect(AREA_VOTES, SEVERITY_WARNING, "op-timeout 21s");
}

static void test_fence(void)
{
    facts.kernel.ptrace_scope = 2;
    expect(AREA_FENCE, SEVERITY_OK, "can pause and kill");
    prepend(settings, "fence off\n");
    expect(AREA_FENCE, SEVERITY_OK, "lockfs set --cluster --mount /locks fence=on");
    prepend(settings, "fence all\n");
    expect(AREA_FENCE, SEVERITY_OK, "also for lockfiles without a PID");
    prepend(status, "fencer none\n");
    expect(AREA_FENCE, SEVERITY_FAULT, "cannot start its fencer");
    prepend(status, "fencer lacks:ptrace\n");
    expect(AREA_FENCE, SEVERITY_WARNING, "seccomp forbids");
    facts.kernel.ptrace_scope = 3;
    expect(AREA_FENCE, SEVERITY_WARNING, "to 2 or less");
    facts.kernel.ptrace_scope = 1;
    prepend(status, "fencer lacks:CAP_SYS_PTRACE\n");
    expect(AREA_FENCE, SEVERITY_WARNING, "ptrace_scope=0");
    prepend(status, "fencer lacks:CAP_KILL\n");
    expect(AREA_FENCE, SEVERITY_WARNING, "only programs of its own user");
    facts.mount.is_personal = true;
    prepend(status, "fencer lacks:CAP_KILL\n");
    expect(AREA_FENCE, SEVERITY_OK, "can pause and kill");
    facts.mount.is_personal = true;
    prepend(status, "fencer none\n");
    expect(AREA_FENCE, SEVERITY_FAULT, "journalctl -t lockfsd");
    prepend(status, "fencer lacks:kcmp\n");
    expect(AREA_FENCE, SEVERITY_WARNING, "CONFIG_KCMP");
    prepend(status, "fencer lacks:supervisor\n");
    expect(AREA_FENCE, SEVERITY_WARNING, "without --alone");
    prepend(status, "pid_namespace 7\n");
    expect(AREA_FENCE, SEVERITY_OK, "only in this PID namespace");
    facts.kernel.is_in_first_namespace = true;
    prepend(status, "pid_namespace 7\n");
    expect(AREA_FENCE, SEVERITY_WARNING, "--pid=host");
    facts.mount.daemon_is_remote = true;
    prepend(status, "pid_namespace 7\n");
    expect(AREA_FENCE, SEVERITY_UNCHECKED, "may not contain this one");
}

static void test_layers(void)
{
    facts.kernel.is_gvisor = true;
    expect(AREA_LAYERS, SEVERITY_FAULT, "gVisor grants locks");
    facts.path = (struct path_facts){"/mnt/x", PATH_ON_LAYER, "9p"};
    expect(AREA_LAYERS, SEVERITY_FAULT, "/mnt/x reaches lockfs through 9p");
    facts.working_directory = (struct path_facts){"/mnt", PATH_ON_LAYER, "fuse.sshfs"};
    expect(AREA_LAYERS, SEVERITY_FAULT, "/mnt reaches lockfs through fuse.sshfs");
    facts.layer = (struct path_facts){"/pool", PATH_ON_LAYER, "overlay"};
    expect(AREA_LAYERS, SEVERITY_WARNING, "/pool reaches lockfs through overlay");
    facts.working_directory = (struct path_facts){"/home", PATH_ELSEWHERE, "nfs"};
    facts.path = (struct path_facts){"/locks", PATH_UNUSABLE, "ext4"};
    expect_quiet("in a home on NFS, or with a mount point in which nobody can lock");
    facts.path = (struct path_facts){"/locks", PATH_ELSEWHERE, "ext4"};
    expect(AREA_LAYERS, SEVERITY_FAULT, "/locks is on ext4, not on a lockfs");
    facts.path = (struct path_facts){"/lock/x", PATH_UNUSABLE, "ext4"};
    facts.path_was_given = true;
    expect(AREA_LAYERS, SEVERITY_FAULT, "/lock/x is on ext4");
    facts.path = (struct path_facts){"/mnt", PATH_NO_ANSWER, ""};
    expect(AREA_LAYERS, SEVERITY_FAULT, "on this path does not answer");
    strcpy(facts.link, "/run/lock/app");
    expect(AREA_LAYERS, SEVERITY_WARNING, "/run/lock/app is a symbolic link");
    facts.exports_are_hidden = true;
    expect(AREA_LAYERS, SEVERITY_UNCHECKED, "the exports of NFS and Samba");
    facts.working_directory.kind = PATH_NO_ANSWER;
    expect(AREA_LAYERS, SEVERITY_UNCHECKED, "the working directory");
    lose_daemon(MOUNT_DEAD);
    facts.mount.has_guard = false;
    facts.kernel.is_container = true;
    expect(AREA_LAYERS, SEVERITY_FAULT, "/locks is a stale bind mount");
    facts.mount.has_guard = false;
    facts.mount.daemon_is_remote = true;
    expect(AREA_LAYERS, SEVERITY_WARNING, "a bind mount of the mount point itself");
    strcpy(facts.nfs_exports, "/srv *(ro)\n\"/locks/a b\" *(rw)\n");
    expect(AREA_LAYERS, SEVERITY_FAULT, "/locks/a b is exported by NFS");
    strcpy(facts.samba_config, "[locks]\n\tPath = /locks/files \n");
    expect(AREA_LAYERS, SEVERITY_FAULT, "Samba shares /locks/files:");
    strcpy(facts.samba_config, "path=/");
    expect(AREA_LAYERS, SEVERITY_WARNING, "Samba shares /:");
    strcpy(facts.nfs_exports, "# /locks *\n/locksmith *\n/ *\n");
    strcpy(facts.samba_config, "; path = /locks\nlogon path = /locks\npath = /locks2\npath =\n");
    expect_quiet("with exports of other directories, and with comments");
}

static void test_largest_cluster(void)
{
    char *end = facts.members_text + sprintf(facts.members_text, THREE);

    for (int i = 3; i < LIMIT_MEMBERS; i++)
        end += sprintf(end, "member-%d spare follower %s\n", i, i % 2 ? "down" : "disk-full");
    member_list_parse(facts.members_text, &facts.members);
    expect(AREA_VOTES, SEVERITY_WARNING, "lockfs member remove member-3 member-5");
}

static void test_retired(void)
{
    static const char *const causes[RETIREMENTS] = {[RETIREMENT_COPIED] = "cause copied\n",
                                                    [RETIREMENT_OUTDATED] = "cause outdated\n",
                                                    [RETIREMENT_LOG_LOST] = "cause log_lost\n"};
    for (enum retirement cause = RETIREMENT_COPIED; cause < RETIREMENTS; cause++) {
        lose_daemon(MOUNT_ANSWERS);
        strcpy(status, "state retired\njoin trying\n");
        prepend(status, causes[cause]);
        judge();
        tap_ok(facts.status.state == NODE_RETIRED && facts.status.retirement == cause,
               "the status of a retired node gives the cause %s", retirement_text(cause)->name);
        /* The advice comes last, so it shows that the text is not cut off. */
        memset(facts.mount.point, 'x', 200);
        expect(AREA_MOUNT, SEVERITY_FAULT, retirement_text(cause)->advice);
    }
    lose_daemon(MOUNT_ANSWERS);
    strcpy(status, "state retired\ncause copied\njoin refused\n");
    expect(AREA_MOUNT, SEVERITY_FAULT, "could not rejoin");
}

int main(void)
{
    become_healthy();
    expect_quiet("in a healthy cluster of three");
    test_kernel();
    test_blocker();
    test_mount();
    test_clocks();
    test_disk();
    test_ports();
    test_votes();
    test_fence();
    test_layers();
    test_largest_cluster();
    test_retired();
    return tap_done();
}
