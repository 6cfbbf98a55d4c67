#!/usr/bin/python3 -B
"""The supervisor and the worker of lockfsd restart each other, stop together, and give up when they must."""

import os
import re
import signal

import cluster_test as c
import supervised_test as s
from cluster_test import t


def locks(node):
    return node.shared_agent().shell("flock -n %s true" % node.path("free")).returncode == 0


class Holder:
    """A program that holds a lock and has asked for a signal at its loss, and one that waits."""

    def __init__(self, node):
        self.agent = node.agent()
        self.agent.mkdir(node.path("job"))
        self.fd = self.agent.flock_file(node.path("job", "a"), t.EXCLUSIVE)
        self.agent.on_loss(self.fd, signal.SIGUSR1)
        self.token = self.agent.token_of(self.fd)
        self.waiter = node.agent().begin("flock_file", node.path("job", "b"), t.EXCLUSIVE)
        t.wait_until(lambda: node.rows("job", "waiters"))

    def holds(self):
        return c.token_or_errno(self.agent, self.fd) == self.token and not self.agent.signals_seen()

    def check_told(self):
        t.ok(t.comes_true(self.agent.signals_seen), "the holder gets its signal without any call")
        t.fails(("ECONNABORTED", "ENOTCONN"), "a waiter's call when the mount is given up", self.waiter.finish)
        t.fails("ENOTCONN", "the ioctl for the token when the mount is given up", self.agent.token_of, self.fd)


def reloads():
    node = s.SingleNode().start()
    holder = Holder(node)
    worker = node.worker()
    node.configure("nonsense\n")
    t.ok(s.reload(node) == t.EXIT_REFUSED and node.wait_for_log("conf:1:"), "a wrong option: the reload is refused")
    node.configure("election-ms 600\n")
    t.same(s.reload(node), t.EXIT_REFUSED, "a reload with an option that contradicts the cluster is refused")
    node.configure("listen 192.0.2.1:7101\n")
    t.same(s.reload(node), t.EXIT_REFUSED, "a reload with another address to listen on is refused")
    node.configure("log-format json\nmetrics-listen 192.0.2.1:7102\n")
    s.install(node, "/bin/true")
    t.same((s.reload(node), node.worker()), (t.EXIT_REFUSED, worker),
           "a reload into a program that cannot take over is refused")
    s.install(node, t.LOCKFSD)
    t.ok(s.reload(node) == 0 and holder.holds(), "a new program takes the lock over, even without its metrics")
    t.same(os.readlink("/proc/%d/exe" % node.process.pid), node.program,
           "the supervisor runs the new program after a reload")
    t.ok(node.wait_for_log('"level":"info"'), "a reload reads the options again")
    s.send(node, node.worker(), signal.SIGSTOP)
    node.process.send_signal(signal.SIGUSR2)
    t.ok(holder.holds(), "a worker that does not leave is killed, and loses nothing")


def between_workers():
    node = s.SingleNode("--drain-timeout", "1h", environment=s.stallable("between")).start()
    holder = Holder(node)
    killed = node.agent().begin("flock_file", node.path("job", "c"), t.EXCLUSIVE)
    t.wait_until(lambda: len(node.rows("job", "waiters")) == 2)
    s.stall(node)()
    holder.waiter.signal(signal.SIGINT)
    killed.signal(signal.SIGKILL)
    os.unlink(node.environment["LOCKFS_TEST_FLAG"])
    t.fails("EINTR", "a wait is interrupted while nobody serves", holder.waiter.finish)
    t.ok(t.comes_true(lambda: not node.rows("job", "waiters")),
         "an interrupted and a killed waiter leave the queue after a live restart")
    s.stall(node)()
    node.process.terminate()
    os.unlink(node.environment["LOCKFS_TEST_FLAG"])
    t.ok(node.wait_for_log("stopping: no new claims") and holder.holds(),
         "SIGTERM between two workers makes the successor drain")
    holder.agent.close(holder.fd)
    t.same((node.wait(), holder.agent.signals_seen()), (0, []),
           "the draining successor exits with 0 after the release, and signals no loss")


def third_death():
    node = s.SingleNode(environment=s.stallable("third")).start()
    holder = Holder(node)
    kill = s.stall(node)
    kill()
    kill()
    t.same((node.is_alive(), holder.agent.signals_seen()), (True, []), "two deaths of the worker in a row end no claim")
    kill()
    t.same((node.wait(), node.is_up()), (t.EXIT_FAILED, False),
           "the supervisor gives up at the third death of the worker in a row")
    holder.check_told()


def no_successor():
    cluster = s.cluster("--ttl", str(5 * t.SLOW), environment=s.stallable)
    node, other = cluster.followers()
    holder = Holder(node)
    s.stall(node)()
    holder.check_told()
    t.ok(t.comes_true(lambda: "no worker has taken over in time" in node.log()),
         "the log says that no worker has taken over within the lease")
    other.agent().flock_file(other.path("job", "c"), t.EXCLUSIVE)
    os.unlink(node.environment["LOCKFS_TEST_FLAG"])
    t.ok(t.comes_true(node.serves), "the next worker starts over")


def in_container():
    """The supervisor is process 1 of a container, so all other processes would be killed if it exited."""
    node = s.SingleNode(prefix=("unshare", "--pid", "--fork", "--mount-proc")).start()
    first = t.outer_pid(node.process.pid, 1)
    result = t.run(["nsenter", "--all", "--target", str(first), t.BUILD + "/lockfs", "run", node.path("a"), "-c",
                    "kill -9 %d; until %s --reload 1 2>/dev/null; do sleep 0.1; done" % (node.worker(), t.LOCKFSD)])
    t.same((result.returncode, result.stderr), (0, ""), "lockfs run keeps its command through a crash and a reload")
    os.kill(first, signal.SIGTERM)
    t.same(node.wait(), 0, "SIGTERM ends the container")


def without_root():
    node = s.SingleNode("--unguarded", prefix=("setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"))
    # Only this machine gets a /dev/fuse that all may open.
    node.init.run("sh", "-ec", 'chown nobody "$1" "$2"; cd "$0"; mkdir dev; mount -t tmpfs tmpfs dev;'
                  "mknod -m 666 dev/fuse c 10 229; mount --bind dev/fuse /dev/fuse", node.home, node.data, node.mount)
    node.start()
    user = node.agent()
    user.setgid(65534)
    user.setuid(65534)
    user.make_unlimited(node.unlimited())
    fd = user.acquire(node.unlimited("a"))
    token = user.token_of(fd)
    t.ok(s.crash(node) and s.reload(node) == 0 and user.token_of(fd) == token, "a crash and a reload end no lock")
    user.close(fd)
    t.same((node.stop(), node.is_up()), (0, False), "SIGTERM unmounts a daemon that runs without root")


def deaths():
    node = s.SingleNode().start()
    holder = Holder(node)
    s.install(node, "/bin/false")
    node.configure("nonsense\n")
    t.ok(s.crash(node) and locks(node), "a dead worker is replaced, whatever was installed or edited since")
    t.ok(node.wait_for_log("has died (Killed)"), "the log reports the death of the worker")
    node.configure("")
    node.process.kill()
    t.ok(node.wait_for_log("the supervisor has died"), "the worker replaces a dead supervisor")
    t.ok(s.crash(node) and locks(node), "the new supervisor replaces a dead worker")
    t.ok(holder.holds(), "a lock outlasts the deaths of worker and supervisor")
    holder.waiter.kill()
    holder.agent.kill()
    s.send(node, node.worker(), signal.SIGTERM)
    t.ok(t.comes_true(lambda: not node.processes()), "SIGTERM to the worker ends both")


def death_of_a_supervisor_at_work():
    node = s.SingleNode(environment=dict(t.preload("die_at"), LOCKFS_TEST_CALLS=t.base())).start()
    holder = Holder(node)
    c.touch(t.base() + "/pidfd_open")
    t.ok(s.crash(node) and node.wait_for_log("the supervisor has died"), "a supervisor dies as it starts a worker")
    new = int(re.search(r"process (\d+) takes its place", node.log())[1])
    files = "/proc/%d/root/proc/%d/fd/" % (node.init.outer_pid, new)
    t.wait_until(lambda: any("signalfd" in t.outcome(os.readlink, files + name) for name in os.listdir(files)))
    t.ok(t.comes_true(lambda: s.reload(node, new) == 0) and holder.holds(),
         "the next supervisor finds a worker that its predecessor was starting")

    def kill_supervisor():
        before = node.log().count("the supervisor has died")
        for pid in set(node.processes()) - {node.worker()}:
            t.outcome(s.send, node, pid, signal.SIGKILL)
        return t.wait_until(lambda: node.log().count("the supervisor has died") > before)
    os.unlink(node.home + "/conf")
    os.mkfifo(node.home + "/conf")  # a new supervisor blocks when it opens this
    kill_supervisor()
    t.ok(kill_supervisor(), "a supervisor that is killed as it starts is replaced")
    node.die()


def death_after_a_failure():
    environment = s.stallable("failure", "die_at", "fail_fdatasync")
    node = s.SingleNode(environment=dict(environment, LOCKFS_TEST_CALLS=t.base())).start()
    holder = Holder(node)
    c.touch(t.base() + "/umount2")
    c.touch(environment["LOCKFS_TEST_FLAG"])
    node.agent().begin("acquire", node.path("other"))
    t.ok(node.wait() == t.EXIT_FAILED and "takes over" not in node.log(),
         "a worker whose disk has failed gets no successor, even if it dies while it stops")
    holder.check_told()


def stops():
    node = s.SingleNode("--drain-timeout", "1h").start().make_unlimited()
    holder = node.agent()
    fd = holder.acquire(node.unlimited("held"))
    s.send(node, node.worker(), signal.SIGTERM)
    node.process.terminate()
    node.wait_for_log("stopping: no new claims")
    t.same(holder.poll_loss(fd, 300), 0, "SIGTERM to both processes is one signal: the daemon waits")
    node.process.send_signal(signal.SIGTERM)
    t.same((node.wait(), node.is_up()), (0, False), "a second SIGTERM ends the drain")

    node = s.SingleNode().start()
    node.process.send_signal(signal.SIGUSR1)
    t.ok(node.wait() == 0 and node.wait_for_log("SIGUSR1 stops"), "without systemd SIGUSR1 stops, and says why")

    node = s.SingleNode().start()
    node.init.run("umount", node.mount)
    t.same((node.wait(), s.worker_starts(node)), (t.EXIT_FAILED, 1), "umount ends the daemon, and no worker follows")


def in_background():
    node = s.SingleNode()
    node.init.run(*node.argv())
    t.same(len(node.processes()), 3, "in the background there are supervisor, worker and fencer too")
    t.ok("another lockfsd" in node.init.run_program(node.argv()), "a start that fails says why")
    for pid in node.processes():
        s.send(node, pid, signal.SIGHUP)
    s.send(node, node.worker(), signal.SIGKILL)
    t.ok(t.comes_true(lambda: locks(node)), "SIGHUP does nothing, and a dead worker is replaced")
    s.send(node, min(node.processes()), signal.SIGTERM)
    t.ok(t.comes_true(lambda: not node.processes()), "SIGTERM to the supervisor ends them all")


def test():
    # These two cases wait for a timeout of the supervisor, so start them first and check them after the others.
    deserted = s.SingleNode(environment=s.stallable("deserted")).start()
    holder = Holder(deserted)
    s.stall(deserted)()
    hung = s.SingleNode("--drain-timeout", "0", environment=s.stallable("hung")).start()
    s.stall(hung)
    s.send(hung, hung.worker(), signal.SIGSTOP)
    hung.process.terminate()
    for part in (deaths, death_of_a_supervisor_at_work, death_after_a_failure, stops, reloads, between_workers,
                 third_death, no_successor, in_background, in_container, without_root):
        t.note(part.__name__)
        part()
    t.same((hung.wait(), hung.is_up()), (0, False), "SIGTERM also ends a daemon whose workers hang")
    t.ok(deserted.wait_for_log("no worker has taken over in time"), "a single node, whose lease cannot end, waits 30 seconds")
    holder.check_told()
    deserted.die()


t.main(test)
