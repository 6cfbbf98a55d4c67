#!/usr/bin/python3 -B
"""Tests what the daemon does when a process exits, or keeps running after it has closed its claim."""

import os
import resource
import subprocess
import sys
import time

import lockfs_test as t

CLAIMS = 5000


def shared_file(node, name):
    """
    Returns a descriptor opened with O_EXCL, and a function that lists the other processes with locks on it.
    The kernel reports only the last close of such a descriptor, so the daemon must notice by itself when they
    exit.
    """
    os.mkdir(node.path(name))
    return (t.acquire(node.path(name, "x")),
            lambda: sorted(set(t.pids(node.path(name, "holders"))) - {os.getpid()}))


def short_claim(agent, path):
    """Acquires a claim and closes it at once."""
    fd = agent.acquire(path)
    agent.close(fd)


def ends(node):
    """An fcntl lock ends when its process exits or is killed, but not when a thread exits or the process calls exec."""
    fd, lockers = shared_file(node, "ends")
    code = ("import os,sys,threading\n"
            "def make():\n"
            "    os.lockf(int(sys.argv[1]), os.F_TLOCK, 0)\n"
            "    print('made', flush=True)\n"
            "how = sys.argv[2]\n"
            "if 'thread' in how:\n"
            "    threading.Thread(target=make).start()\n"
            "else:\n"
            "    make()\n"
            "sys.stdin.readline()\n"
            "if 'exec' in how:\n"
            "    os.execlp('sh', 'sh', '-c', 'echo on; read line')\n")
    for how in ("exit", "thread, exit", "kill", "thread, kill", "exec"):
        process = subprocess.Popen([sys.executable, "-c", code, str(fd), how], pass_fds=[fd],
                                   stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        process.stdout.readline()
        if "thread" in how:
            t.wait_until(lambda: len(os.listdir("/proc/%d/task" % process.pid)) == 1)
        t.same(lockers(), [process.pid], "%s: the lock is held while its process lives" % how)
        if how == "exec":
            process.stdin.write(b"\n")
            process.stdin.flush()
            process.stdout.readline()
            t.same(lockers(), [process.pid], "a lock outlasts exec, since the process is the same")
        if "kill" in how:
            process.kill()
        process.communicate(b"\n")
        t.ok(t.comes_true(lambda: not lockers()), "%s: the lock ends with its process" % how)

    # A zombie counts as exited.
    pid = os.fork()
    if pid == 0:
        os.lockf(fd, os.F_TLOCK, 0)
        os._exit(0)
    os.waitid(os.P_PID, pid, os.WEXITED | os.WNOWAIT)
    t.ok(t.comes_true(lambda: not lockers()), "a zombie holds nothing")
    os.waitpid(pid, 0)
    os.close(fd)


def wrong_idiom(node):
    """A claim that is closed at once gets a warning."""
    os.mkdir(node.path("idiom"))
    node.make_unlimited()

    def warned(name):
        return any("warning" in line and "idiom/%s:" % name in line
                   for line in node.log().splitlines())

    # Warnings are logged in order. To show that one is absent, cause a later one and wait for that.
    def check_no_warning(name, what):
        a = t.Agent()
        short_claim(a, node.path("idiom", "after-" + name))
        t.ok(t.comes_true(lambda: warned("after-" + name)), "a later claim that is closed at once gets its warning")
        t.ok(not warned(name), what + ": no warning")
        a.kill()

    a = t.Agent()
    short_claim(a, node.path("idiom", "x"))
    t.ok(t.comes_true(lambda: warned("x")), "a claim that is closed at once gets a warning in the log")
    t.ok(any("idiom/x:" in line and "process %d (process_exit.t)" % a.pid in line and "files" in line
             for line in node.log().splitlines()), "the warning names the program and the directory for files")
    result = t.shell('set -C; : > "$f"; read line < /dev/null; sleep 0.2',
                     f=node.path("idiom", "s"))
    t.ok(result.returncode == 0 and t.comes_true(lambda: warned("s")), "`: > file` of a shell gets the warning")

    a.kill()
    a = t.Agent()
    a.acquire(node.path("idiom", "killed"))
    a.kill()
    check_no_warning("killed", "a process that is killed at once")
    t.run([sys.executable, "-c", "import os,sys; os.open(sys.argv[1], os.O_CREAT | os.O_EXCL)",
           node.path("idiom", "ended")])
    check_no_warning("ended", "a process that ends at once, with the descriptor open")
    a = t.Agent()
    fd, late = a.acquire(node.path("idiom", "long")), a.acquire(node.unlimited("late"))
    time.sleep(1.1)  # only claims of less than a second get the warning
    a.close(fd)
    check_no_warning("long", "a claim of more than a second")
    a.flock(late, t.EXCLUSIVE)
    a.close(late)
    t.ok(t.comes_true(lambda: not os.path.exists(node.unlimited("late"))),
         "a long claim ends with its close, also after a late flock")
    fd = a.acquire(node.path("idiom", "unlinked"))
    a.unlink(node.path("idiom", "unlinked"))
    a.close(fd)
    check_no_warning("unlinked", "a claim that was unlinked")
    a.close(a.flock_file(node.path("idiom", "flocked"), t.EXCLUSIVE))
    check_no_warning("flocked", "a flock that ends at once")
    t.ok(not any("warning: %s/late:" % t.UNLIMITED in line for line in node.log().splitlines()),
         "a long claim that is flocked just before its close: no warning")
    a.kill()


def many_processes():
    """Users must not use up the descriptors that the daemon needs for callers, log and peers."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (64, hard))
    node = t.Node().start()
    resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
    t.same(resource.prlimit(node.worker_pid(), resource.RLIMIT_NOFILE, (256, 256)), (hard, hard),
           "the daemon raises its descriptor limit to the hard limit")
    fd, lockers = shared_file(node, "many")
    lock_byte = [sys.executable, "-S", "-c", "import fcntl,sys; fcntl.lockf(%d, fcntl.LOCK_EX, 1, int(sys.argv[1])); "
                 "print(flush=True); sys.stdin.read()" % fd]
    processes = [subprocess.Popen([*lock_byte, str(byte)], pass_fds=[fd], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
                 for byte in range(180)]
    for process in processes:
        process.stdout.readline()
    t.same(lockers(), sorted(process.pid for process in processes),
           "the daemon watches more processes than it has descriptors")
    for process in processes:
        process.communicate()
    t.ok(t.comes_true(lambda: not lockers()), "the locks of many watched processes all end with them")
    os.close(fd)
    t.same(node.stop(), 0, "the daemon stops with 0 after it has watched many processes")


def ends_and_closes():
    many_processes()
    node = t.Node("--drain-timeout", "60").start()
    for part in (ends, wrong_idiom):
        t.note(part.__name__)
        part(node)


def claim_many(prefix, count):
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))  # a login has a soft limit of 1,024
    for i in range(count):
        t.acquire("%s%d" % (prefix, i))
    return count


@t.without_fencing("with fencing, each close waits for the daemon, so no RELEASEs queue up")
def row_21_killed_with_many_claims(node):
    """The RELEASEs of a killed process must not wait in the kernel while a LOOKUP overtakes them."""
    os.mkdir(node.path("many"))
    t.put(node.path("many", ".limit"), "unlimited\n")
    holder, other = t.Agent(), t.Agent()
    t.same(holder.claim_many(node.path("many", ""), CLAIMS), CLAIMS, "a process takes thousands of claims")
    # Suspend the daemon, so that the kernel's requests queue up. Before Linux 5.16 each close waits for the
    # daemon, so the process could not exit.
    if t.has_linux(5, 16):
        node.pause()
    holder.kill()
    other.begin("acquire", node.path("many", str(CLAIMS - 1)))
    other.ready(0.3)
    node.resume()
    fd = t.outcome(other.finish)
    t.ok(isinstance(fd, int), "the last claim of a killed process is free at once: %r" % fd)
    t.same(t.status(node)["claims"], "1", "all claims of the killed process have ended")
    other.kill()


def many_claims():
    t.AGENT_CALLS.update(claim_many=claim_many)
    row_21_killed_with_many_claims(t.Node().start())


def test():
    t.separately(ends_and_closes, many_claims)


t.main(test, old=62)
