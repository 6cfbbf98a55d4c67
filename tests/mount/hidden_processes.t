#!/usr/bin/python3 -B
"""Tests that neither the tool nor the daemon assumes that a process has exited just because /proc hides it.

They run with a /proc that is mounted with hidepid, or that belongs to another PID namespace.
"""

import ctypes
import os
import signal
import subprocess

import lockfs_test as t

NOBODY = 65534
AS_NOBODY = "setpriv --reuid %d --regid %d --clear-groups" % (NOBODY, NOBODY)
PR_SET_DUMPABLE = 4


def with_proc(options):
    return ["unshare", "--mount", "sh", "-c", 'mount -t proc -o %s proc /proc && exec %s "$@"' % (options, AS_NOBODY), "sh"]


# The shell stays, so that the tool is not the first process of its namespace, whose end would kill the others.
# LeakSanitizer cannot work with the /proc of another namespace.
FOREIGN = ["env", "LSAN_OPTIONS=detect_leaks=0",
           "unshare", "--pid", "--fork", "--kill-child", "sh", "-c", AS_NOBODY + ' "$@"; exit $?', "sh"]
VIEWS = {"hidepid=1": with_proc("hidepid=1"), "hidepid=2": with_proc("hidepid=2"),
         "hidepid=ptraceable,subset=pid": with_proc("hidepid=ptraceable,subset=pid"),
         "the /proc of another pid namespace": FOREIGN}


def hidden_cat():
    """
    Returns a copy of cat that users may execute but not read. Its processes are not dumpable, so hidepid
    hides them.
    """
    program = t.for_all_users("/bin/cat")
    os.chmod(program, 0o711)
    return program


def start(argv):
    return subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE, bufsize=0)


def echoes(process):
    """Returns whether the cat that this process has started still copies its input."""
    return t.outcome(process.stdin.write, b"\n") == 1 and process.stdout.readline() == b"\n"


def is_free(path):
    return t.run(["flock", "-n", path, "true"]).returncode == 0


def run(node):
    tool = t.for_all_users(t.BUILD + "/lockfs")
    # The command starts the hidden cat in the background, and exits when the test writes to its FIFO.
    leaves = ["sh", "-c", 'exec 3<&0; setsid %s <&3 & echo $$ >&2; read line <"$0"' % hidden_cat()]
    jobs = {}
    for number, (view, prefix) in enumerate(VIEWS.items()):
        path, pipe = node.path("wait-%d" % number), "%s/pipe-%d" % (t.base(), number)
        os.mkfifo(pipe)
        job = start([*prefix, tool, "run", "--wait-all", path, "--", *leaves, pipe])
        job.stderr.readline()
        t.wait_until(lambda: echoes(job))
        t.put(pipe, "\n", os.O_WRONLY)
        jobs[view] = path, job
    t.comes_true(lambda: all(job.poll() is not None for _, job in jobs.values()), 0.5)
    for view, (path, job) in jobs.items():
        t.ok(job.poll() is None and not is_free(path), "--wait-all keeps the lock for a hidden process under " + view)
        job.stdin.close()
        t.same((job.wait(60), is_free(path)), (0, True), "--wait-all ends with that process under " + view)

    for view, prefix in VIEWS.items():
        job = start([*prefix, tool, "run", node.path("lost"), "--", "sh", "-c", "exec 3<&0; setsid %s <&3; :" % hidden_cat()])
        t.wait_until(lambda: echoes(job))
        t.run([tool, "break", node.path("lost")])
        job.wait(60)
        t.ok(not echoes(job), "a loss ends a hidden process outside the command's group under " + view)
        job.stdin.close()


def killed_run(node):
    """The command runs as root, as it would under sudo, so the keeper cannot kill it."""
    tool, path = t.for_all_users(t.BUILD + "/lockfs"), node.path("killed")
    sudo = t.for_all_users("/usr/bin/setpriv")
    os.rename(sudo, sudo := t.base() + "/sudo")
    os.chown(sudo, 0, NOBODY)
    os.chmod(sudo, 0o4710)
    job = start([*VIEWS["hidepid=2"], tool, "run", path, "--", "sh", "-c", sudo + " --reuid 0 cat; :"])
    t.wait_until(lambda: echoes(job))
    os.unlink(sudo)
    job.kill()
    job.wait()
    t.ok(not t.comes_true(lambda: is_free(path), 0.5), "the keeper of a killed run waits for a hidden process")
    job.stdin.close()
    t.ok(t.comes_true(lambda: is_free(path)), "the keeper releases the lock when that process has ended")


def overtime(node):
    """--max-time expires, but the command has changed its UID and cannot be killed."""
    tool, path = t.for_all_users(t.BUILD + "/lockfs"), node.path("overtime")
    job = start([*AS_NOBODY.split(), "--inh-caps", "+setuid", "--ambient-caps", "+setuid", tool, "run", "--max-time", str(t.SLOW),
                 "--grace", "0", path, "setpriv", "--reuid=1", "cat"])
    t.ok(b"could not be killed: 1 process, cat" in job.stderr.readline() and echoes(job) and not is_free(path),
         "--max-time reports a process that it cannot kill, and keeps the lock")
    job.stdin.close()
    t.same((job.wait(60), is_free(path)), (124, True), "the run ends with that process")


def forecast(node):
    holder = t.Agent(uid=NOBODY)
    holder.dumpable(1)
    holder.flock_file(node.path("shown.lock"), t.EXCLUSIVE)
    holder.dumpable(0)
    said = t.run([*VIEWS["hidepid=2"], t.for_all_users(t.BUILD + "/lockfs"), "status", node.path("shown.lock")]).stdout
    t.ok("/proc hides" in said and "has exited" not in said, "status says that a holder is hidden, not that it is gone")
    holder.kill()


def the_tool():
    node = t.Node("--election-ms", "300", "--ttl", "3").start()
    for part in (run, killed_run, overtime, forecast):
        part(node)


class Blind(t.Node):
    """
    A daemon without CAP_SYS_PTRACE. It cannot see processes that are not dumpable, or that have more
    capabilities.
    """

    proc = "hidepid=2,gid=1"  # by default the group of root is exempt

    def argv(self, *options):
        return ["sh", "-c", 'mount -t proc -o %s proc /proc && exec setpriv --bounding-set -sys_ptrace "$@"' % self.proc,
                "sh", *super().argv(*options)]


def end_flock_blockers(device):
    """Kills the flock blocker and its standby. Both are suspended first, since each would restart the other."""
    pids = [int(pid) for pid in os.listdir("/proc") if pid.isdigit() and
            t.outcome(t.cat, "/proc/%s/comm" % pid) == "lockfs-block\n" and
            "LOCKFSD_FLOCK_BLOCKER=%d %s" % (device, t.base()) in t.outcome(t.cat, "/proc/%s/environ" % pid)]
    for number in (signal.SIGSTOP, signal.SIGKILL):
        for pid in pids:
            os.kill(pid, number)


def the_daemon():
    node = Blind().start()
    os.mkdir(node.path("job"))
    visible = ["setpriv", "--bounding-set", "-sys_ptrace"]
    t.ok("busy" in t.run([*visible, "flock", "-n", node.path("job"), "true"]).stderr and node.wait_for_log("cannot inspect"),
         "flock of a lock directory is refused, since a hidden process may have a mount on it")
    path = node.path("signed.lock")
    # The holder writes its PID while the daemon sees it, and then executes a program that hides it.
    holder = start(["setpriv", "--bounding-set", "-sys_ptrace", "sh", "-c",
                    'set -C; echo $$ >"$0"; exec %s cat' % AS_NOBODY, path])
    t.wait_until(lambda: echoes(holder))
    os.kill(node.worker_pid(), signal.SIGKILL)
    node.wait_for_log("took over")
    t.wait_until(lambda: is_free(node.path("other.lock")))

    def has_ended():
        return "has exited" in t.run([t.BUILD + "/lockfs", "status", path]).stdout
    t.ok(not t.comes_true(has_ended, 0.5), "a new worker does not assume that the hidden holder of a lockfile has exited")
    holder.stdin.close()
    t.ok(t.comes_true(has_ended), "the worker notices when the hidden holder does end")

    holder = start(["setpriv", "--bounding-set", "-sys_ptrace", "flock", "-F", node.path("fenced.lock"), *AS_NOBODY.split(), "cat"])
    t.wait_until(lambda: echoes(holder))
    t.run([t.BUILD + "/lockfs", "break", node.path("fenced.lock")])
    t.ok(t.comes_true(lambda: "spared process %d (?): /proc hides it" % holder.pid in node.log(), 10),
         "the fencer says that it has spared a hidden holder")
    holder.stdin.close()

    lister = t.Agent()
    fd = lister.open(node.path("files"), os.O_RDONLY | os.O_DIRECTORY)
    device = os.stat(node.mount).st_dev
    node.kill()
    t.ok(not t.comes_true(lambda: t.outcome(lister.flock, fd, t.EXCLUSIVE | t.NONBLOCK) != "EAGAIN", 1.5),
         "the blocking flock of a directory that a hidden process has open outlasts the daemon")
    lister.kill()
    end_flock_blockers(device)

    node = Blind()
    node.proc = "subset=pid"
    result = t.start_refused(node)
    t.run(["umount", "/proc"])
    t.ok(result.returncode and "subset=pid" in result.stderr, "the daemon says why it cannot start under subset=pid")


def test():
    t.AGENT_CALLS.update(dumpable=lambda value: ctypes.CDLL(None).prctl(PR_SET_DUMPABLE, value, 0, 0, 0))
    t.separately(the_tool, the_daemon)


t.main(test)
