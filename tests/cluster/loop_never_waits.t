#!/usr/bin/python3 -B
"""
The event loop waits neither for a disk nor for another process.

The first part stalls single files, and checks that the daemon goes on. The second traces the loop's
thread under a broad workload, and compares its system calls with a list of those that cannot wait.
"""

import contextlib
import fcntl
import os
import re
import signal
import subprocess

import supervised_test as s
from cluster_test import t

LOCKFS = os.path.dirname(t.LOCKFSD) + "/lockfs"
USER = 4242


@contextlib.contextmanager
def stalled(node, path):
    t.put(node.environment["LOCKFS_TEST_FLAG"], path, t.PLAIN | os.O_TRUNC)
    yield
    os.unlink(node.environment["LOCKFS_TEST_FLAG"])


def is_free(node, name):
    return node.shared_agent().shell("flock -n %s true" % node.path(name)).returncode == 0


def hold(node, name):
    agent = node.agent()
    return agent, agent.flock_file(node.path(name), t.EXCLUSIVE)


def stalled_process(node):
    """Some kernels make /proc/PID/stat wait while the process is in execve(2)."""
    agent = node.agent()
    with stalled(node, "/proc/%d/stat" % agent.pid):
        fd = agent.plain(node.path("stalled"))
        agent.lock_range(fd, fcntl.F_SETLK, fcntl.F_WRLCK)
        agent.close(fd)
        other, _ = hold(node, "beside")
        t.same([row.pid for row in node.rows("holders") if row.file == "beside"], [other.pid],
               "other callers are served and recognized while /proc/PID/stat of one process hangs")
    fd = agent.plain(node.path("stalled"))

    def is_recognized():
        agent.flock(fd, fcntl.LOCK_UN)
        agent.flock(fd, fcntl.LOCK_EX)
        return agent.pid in [row.pid for row in node.rows("holders")]
    t.ok(t.comes_true(is_recognized), "the process is recognized once its /proc/PID/stat answers")


def stalled_promises(node):
    (early, early_fd), (late, late_fd), (doomed, doomed_fd) = (hold(node, name) for name in ("early", "late", "doomed"))
    early.lease_of(early_fd)
    converter = node.agent()
    first, second = (converter.plain(node.path("converted")) for _ in range(2))
    converter.lock_range(first, fcntl.F_SETLK, fcntl.F_RDLCK)
    converter.lease_of(first)
    reader = node.agent()
    reader_fd = reader.plain(node.path("converted"))
    with stalled(node, "holders"):
        late.begin("lease_of", late_fd)
        doomed.begin("lease_of", doomed_fd)
        converter.begin("lock_range", second, fcntl.F_SETLK, fcntl.F_WRLCK)
        t.ok(not late.ready(0.5), "a lease is not reported before its promise is written")
        t.ok(is_free(node, "free"), "locks are granted while the file of holders hangs")
        t.ok(early.lease_of(early_fd) > 0, "a holder that has asked before is told its lease meanwhile")
        reader.lock_range(reader_fd, fcntl.F_SETLK, fcntl.F_RDLCK)
        reader.close(reader_fd)
        t.ok(not converter.ready(), "a promised claim is not converted before the promise is passed on")
        doomed.kill()
        t.ok(t.comes_true(lambda: is_free(node, "doomed")), "a caller that waits for its promise can be killed")
    t.ok(late.finish() > 0, "the lease is reported once the promise is written")
    converter.finish()
    t.same(t.outcome(reader.lock_range, reader.plain(node.path("converted")), fcntl.F_SETLK, fcntl.F_RDLCK), "EAGAIN",
           "the claim is converted once the promise is passed on")

    agent, fd = hold(node, "taken-over")
    with stalled(node, "holders"):
        agent.begin("lease_of", fd)
        agent.ready(0.5)
        is_free(node, "free")
        s.send(node, node.worker(), signal.SIGSTOP)
        before = s.worker_starts(node)
        s.send(node, node.worker(), signal.SIGKILL)
        t.wait_until(lambda: s.worker_starts(node) > before)
        t.ok(is_free(node, "free") and not agent.ready(0.5), "the next worker reports no lease before it has written the promise")
    t.ok(agent.finish() > 0, "the next worker answers a request that has waited for its promise")


def reload_beside_stall(node):
    """A thread that hangs on a real disk would keep the old worker from exiting, and the new one from starting."""
    agent, fd = hold(node, "reloaded")
    before = s.worker_starts(node)
    with stalled(node, "holders"):
        agent.begin("lease_of", fd)
        agent.ready(0.5)
        s.send(node, node.worker(), signal.SIGUSR2)
        t.ok(not agent.ready(1.5) and is_free(node, "free") and s.worker_starts(node) == before,
             "a worker that is told to leave keeps serving while the file of holders hangs")
    t.ok(t.comes_true(lambda: s.worker_starts(node) > before) and agent.finish() > 0, "the reload completes afterwards")


def run_after_stall(node):
    agent = node.agent()
    with stalled(node, "holders"):
        agent.begin("code_and_output", [LOCKFS, "run", "--ttl", "5", "--on-loss", "stop", node.path("late-run"), "sleep", "0.5"])
        agent.ready(4.5)
    t.same(agent.finish(), (0, ""), "lockfs run keeps a lock whose promise has taken most of a TTL to write")


def stalled_cluster_file(node):
    """Blocks writes of only the file `cluster`, which stores the keys and the port."""
    for words in (["add", "--address", "127.0.0.1:7101"], ["rekey"]):
        operator = node.agent()
        with stalled(node, "cluster.new"):
            operator.begin("code_and_output", [LOCKFS, "member", "--mount", node.path(), *words])
            t.ok(not operator.ready(0.5) and is_free(node, "free"),
                 "locks are granted while 'lockfs member %s' waits for the disk" % words[0])
        t.same(operator.finish()[0], 0, "'lockfs member %s' succeeds when the disk answers" % words[0])


def reload_beside_read():
    """The thread that hangs is the one that reads the log for a member that lags."""
    environment = dict(t.preload("stall_open"), LOCKFS_TEST_FLAG=t.base() + "/read.flag", LOCKFS_TEST_STALLED=t.base() + "/read.stalled")
    cluster = s.c.Cluster(count=2, environment=lambda _: environment).start()
    leader, behind = cluster.nodes
    cluster.isolate(behind)
    s.reload(leader)  # closes the connection, which would deliver the entries later
    is_free(leader, "missed")
    s.reload(leader)  # the new worker has no entries in memory
    before = s.worker_starts(leader)
    with stalled(leader, leader.data + "/" + min(name for name in os.listdir(leader.data) if name.startswith("log-"))):
        cluster.heal()
        t.wait_until(lambda: os.path.exists(environment["LOCKFS_TEST_STALLED"]))
        logged = len(leader.log())
        os.kill(leader.worker_pid(), signal.SIGUSR2)
        t.ok(not t.comes_true(lambda: "leaving the mount" in leader.log_since(logged), 1.5) and is_free(leader, "free"),
             "a worker that is told to leave goes on serving while a read of its log hangs")
    t.ok(t.comes_true(lambda: s.worker_starts(leader) > before), "the reload completes after that read")


def stalls():
    node = s.SingleNode(environment=dict(t.preload("stall_open"), LOCKFS_TEST_FLAG=t.base() + "/stall.flag")).start()
    stalled_process(node)
    stalled_promises(node)
    reload_beside_stall(node)
    run_after_stall(node)
    stalled_cluster_file(node)
    t.ok("has hung" not in node.log(), "no worker has hung")


# The system calls of the loop's thread that cannot wait, as strace -y shows them. Before you add a
# line, make sure that the call cannot wait for a disk or for a process, even one in execve(2).
IN_MEMORY = r"\d+<(socket:|pipe:|anon_inode:|pidfd:|pid:|/dev/fuse|/memfd:)"
QUICK_FILE = (r"(/proc/\d+/(task/\d+/)?(status|comm|children)|/proc/(self|%(pid)d)/[^>\"]*|/proc/sys/[^>\"]*"
              r"|/sys/[^>\"]*)")
ALLOWED = [
    # The loop's own wait, locks between threads, and the bounded wait of fs/io/mount/proc_reader.c.
    r"(epoll_p?wait2?|epoll_ctl|futex|restart_syscall|sched_yield)\(",
    r"p?poll\(.*, (0|\{tv_sec=0, tv_nsec=0\}, NULL, \d+)\) ",
    # The daemon's sockets and pipes do not block.
    r"(read|write|writev|send\w*|recv\w*|close|ioctl|fcntl|[gs]etsock\w+|getpeername|accept4|connect|shutdown|bind|listen)\("
    + IN_MEMORY,
    # Closing a log file does not block, because it has already been synced.
    r"close\(\d+<[^>]*/log-\d+>\)",
    r"(socket|socketpair|pipe2|timerfd_settime|pidfd_open|pidfd_send_signal|kill|tgkill)\(",
    r"(open|openat|readlink|readlinkat|stat|newfstatat|statx)\((AT_FDCWD[^,]*, )?\"" + QUICK_FILE + "\"",
    r"(stat|newfstatat|statx)\((AT_FDCWD[^,]*, )?\"/proc/\d+/task\"",
    r"(read|pread64|close|fstat|newfstatat|statx|lseek)\(\d+<" + QUICK_FILE + "( \(deleted\))?>",
    r"(get\w*id|getrandom|getrlimit|prlimit64|clock_gettime|gettimeofday|rt_sig\w+|sigaltstack|sysinfo|uname)\(",
    r"(brk|munmap|mremap|mprotect|madvise|mincore)\(|mmap\(.*(MAP_ANONYMOUS|</memfd:)|(fallocate|lseek)\(" + IN_MEMORY,
    r"(clone3?|v?fork)\(|wait4\(.*WNOHANG",
    r"--- SIG",
    *([r"(clock_)?nanosleep\("] if os.environ.get("JITTER") else []),
]
# This wait is allowed: fs/daemon/loop_backups.c reaps a child that has closed its socket, and so has almost exited.
REAPING = re.compile(r"^kill\((\d+), SIGKILL\).*\n(--- SIG.*\n)*wait4\(\1, .*\n", re.M)
# This read is allowed: fs/io/mount/proc_reader.c reads `stat` directly if the caller has only one thread.
ONLY_THREAD = re.compile(r"^\w*stat\w*\(.*\"/proc/(\d+)/task\".*_nlink=3,.*\n"
                         r"((.*</proc/\1/stat>|--- SIG|(clock_)?nanosleep).*\n)+", re.M)


@contextlib.contextmanager
def traced(nodes, calls):
    """Appends the calls of each worker's first thread, which runs the loop, to `calls`."""
    tracers = []
    for node in nodes:
        pid, path = node.worker_pid(), "%s/%s.trace" % (t.base(), node.name)
        tracers.append((node, path, subprocess.Popen(["strace", "-qvy", "-s0", "-o", path, "-p", str(pid)])))
        t.wait_until(lambda: "TracerPid:\t0\n" not in t.cat("/proc/%d/status" % pid))
    yield
    for node, path, tracer in tracers:
        tracer.terminate()
        tracer.wait()
        with open(path) as file:
            trace = ONLY_THREAD.sub("", REAPING.sub("", file.read()))
            calls += [(node, line) for line in trace.splitlines() if "<detached" not in line]


WORK = r"""
set -e
cd "$MOUNT"
mkdir lock
flock lock/a cat holders lock/token >/dev/null
flock lock true
flock plain sh -c 'ls -lR . && ! flock -w 0.1 plain true' >/dev/null
(set -C; echo $$ >own.lock; sleep 9 & echo $! >child.lock; : >lock/closed; kill $!)
ln -s $$ link.lock
mkdir files/d && mv files/d files/e && rm own.lock child.lock link.lock
echo text >files/f && cat files/f >/dev/null && cp files/f files/g
python3 -c 'import fcntl, mmap, os
f = open("files/f", "r+")
fcntl.lockf(f, fcntl.LOCK_EX)
mmap.mmap(f.fileno(), 0, mmap.MAP_PRIVATE)[0]
os.execvp("true", ["true"])'
unshare -pf sh -c 'set -C; echo $$ >inner.lock; rm inner.lock'
setpriv --reuid $USER --regid $USER --clear-groups flock users true
$LOCKFS run run.lock -- true
$LOCKFS run --once-per day job-$(basename $MOUNT) -- true
$LOCKFS run broken.lock -- $LOCKFS break broken.lock || true
$LOCKFS member --mount . add >/dev/null && $LOCKFS member --mount . rekey >/dev/null
$LOCKFS lock --reason test manual.lock && $LOCKFS unlock manual.lock
for file in .lockfs/*; do [ $file = .lockfs/events ] || cat $file >/dev/null; done
rm -r lock files/* *.lock
"""


def _write_until_gone(path, log_file):
    fd = t.plain(path)
    while os.path.exists(log_file):
        os.pwrite(fd, b"x" * 4000, 0)


t.AGENT_CALLS.update(write_until_gone=_write_until_gone)


def work(cluster):
    node = cluster.followers()[0]
    for each in (node, cluster.leader()):
        result = each.shared_agent().shell("MOUNT=%s LOCKFS=%s USER=%d\n%s" % (each.path(), LOCKFS, USER, WORK))
        t.same((result.returncode, result.stderr if result.returncode else ""), (0, ""), "the workload runs")
    agent = node.agent()
    agent.close(agent.acquire(node.path("cut.lock")))
    cluster.isolate(node)
    agent.unlink(node.path("cut.lock"))
    cluster.heal()
    t.wait_until(lambda: cluster.others(node)[0].shared_agent().shell("test -e " + cluster.others(node)[0].path("cut.lock")).returncode == 1)

    leader = cluster.leader()
    behind = cluster.others(leader)[0]
    cluster.isolate(behind)
    first = min(name for name in os.listdir(leader.data) if name.startswith("log-"))
    for writer in [leader.agent().begin("write_until_gone", leader.path("large%d" % i), leader.data + "/" + first)
                   for i in range(12)]:
        writer.finish(120)
    cluster.heal()
    t.ok(t.comes_true(lambda: "a snapshot up to entry" in behind.log(), 60), "the workload sends a snapshot")
    s.c.check_equal(cluster)


def system_calls():
    cluster = s.c.Cluster("--ttl", "60",
                          always=("--op-timeout", "5", "--snapshot-log-bytes", "200000")).start()
    calls = []
    with traced(cluster.nodes, calls):
        work(cluster)
    allowed = {node: re.compile("|".join(ALLOWED) % {"pid": node.worker()}) for node in cluster}
    others = sorted({re.sub(r"\d+", "N", line.strip()) for node, line in calls if not allowed[node].match(line)})
    t.ok(any("/dev/fuse" in line for _, line in calls), "the traced thread is the one that serves the mount")
    for line in others:
        t.note(line)
    t.same(len(others), 0, "the loop's thread makes no system call that can wait")


t.main(lambda: t.separately(stalls, reload_beside_read, system_calls))
