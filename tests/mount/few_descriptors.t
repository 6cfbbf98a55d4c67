#!/usr/bin/python3 -B
"""Tests that a daemon which is short of descriptors grants no lock whose holder it could not fence, and says so.

The test lowers RLIMIT_NOFILE of the running worker.
"""

import fcntl
import http.client
import os
import resource
import subprocess

import lockfs_test as t

HOLDERS = 200


def limit_descriptors(node, count):
    hard = resource.prlimit(node.worker_pid(), resource.RLIMIT_NOFILE)[1]
    resource.prlimit(node.worker_pid(), resource.RLIMIT_NOFILE, (count, hard))


def low_limit():
    node = t.Node().start().make_unlimited()
    limit_descriptors(node, 128)
    holders = [subprocess.Popen(["flock", "-F", node.unlimited(str(i)), "sh", "-c", "echo; read x"],
                                stdin=subprocess.PIPE, stdout=subprocess.PIPE) for i in range(HOLDERS)]
    t.same(sum(holder.stdout.readline() == b"\n" for holder in holders), HOLDERS,
           "a daemon serves more holders than it has descriptors")
    for i in range(HOLDERS):
        t.force(node.unlimited(str(i)))
    t.comes_true(lambda: all(holder.poll() for holder in holders), 10)
    t.same(sum(holder.poll() == -9 for holder in holders), HOLDERS, "each holder is killed when its lock is broken")
    for holder in holders:
        holder.communicate()


def no_descriptors():
    node = t.Node().start().make_unlimited()
    files = node.path("files")
    # With this limit the daemon caches no further process, so it has to identify the agent every time.
    descriptors = set(map(int, os.listdir("/proc/%d/fd" % node.worker_pid())))
    limit_descriptors(node, max(descriptors) + 8)
    agent = t.Agent()
    held = agent.flock_file(node.unlimited("held"), fcntl.LOCK_EX)
    agent.acquire(node.unlimited("claimed"))
    lockfile = agent.acquire(files + "/old.lock")
    fd = agent.open(files + "/data", os.O_RDWR | os.O_CREAT)

    limit_descriptors(node, 0)
    for what, call, *args in (("flock", agent.flock, fd, fcntl.LOCK_EX),
                              ("O_EXCL", agent.acquire, node.unlimited("new")),
                              ("open", agent.open, files + "/data", os.O_RDONLY),
                              ("a new lockfile", agent.acquire, files + "/a.lock"),
                              ("mkdir of a lockfile", agent.mkdir, files + "/b.lock"),
                              ("symlink to a lockfile", agent.symlink, "x", files + "/c.lock"),
                              ("link to a lockfile", agent.link, files + "/data", files + "/d.lock"),
                              ("the write of a PID", agent.write, lockfile, b"%d\n" % agent.pid),
                              ("a cached process whose parent is unknown", os.mkdir, files + "/e.lock")):
        t.same(t.outcome(call, *args), "ENOLCK", "without descriptors, %s is refused" % what)
    t.same(t.outcome(agent.lock_range, fd, fcntl.F_SETLK, fcntl.F_WRLCK), "ETIMEDOUT",
           "fcntl is refused with an error that apt does not ignore")
    t.same(t.run([t.BUILD + "/lockfs", "run", "-n", node.unlimited("run"), "true"]).returncode, 69,
           "`lockfs run` is refused")
    t.ok(node.wait_for_log("cannot identify its callers", 5), "the log says why locks are refused")
    t.same(t.outcome(t.Agent().unlink, node.unlimited("claimed")), "EBUSY", "an unrelated process still cannot remove a claim")
    agent.flock(held, fcntl.LOCK_UN)
    agent.unlink(node.unlimited("claimed"))
    t.ok("claims 0\n" in agent.cat(node.path(".lockfs", "status")), "the holder can release, and read the status")
    t.same(t.run(["rm", files + "/old.lock"]).returncode, 0, "rm can remove a lockfile")

    limit_descriptors(node, 1024)
    agent.flock(fd, fcntl.LOCK_EX)
    t.same(t.pids(files + "/holders"), [agent.pid], "locks are granted again when there are descriptors")
    agent.kill()


def reports():
    """Nobody tries to lock here, so the daemon has to notice the shortage and its end by itself."""
    port = 10000 + os.getpid() % 20000  # below the range of ephemeral ports
    node = t.Node("--metrics-listen", str(port)).start()

    def lockfs(*words):
        result = t.run([t.BUILD + "/lockfs", *words, node.mount])
        t.note(result.stdout + result.stderr)
        return result.returncode, result.stdout + result.stderr

    def connect():
        connection = http.client.HTTPConnection("127.0.0.1", port, timeout=10)
        connection.connect()
        return connection

    def health(connection):
        connection.request("GET", "/healthz")
        answer = connection.getresponse()
        return answer.status, answer.read().decode()

    def sockets():
        folder = "/proc/%d/fd/" % node.worker_pid()
        return {link for fd in os.listdir(folder) if (link := t.outcome(os.readlink, folder + fd)).startswith("socket:")}

    # Without descriptors, the daemon answers only on a connection that it has already accepted.
    t.wait_until(lambda: "\nlockfs_serving 1\n" in node.cat(".lockfs", "metrics"))
    before = sockets()
    accepted = connect()
    t.wait_until(lambda: sockets() - before)
    limit_descriptors(node, 3)  # with 0, the HTTP thread could not even call poll(2)
    code, said = health(accepted)
    t.same((code, "ulimit -n" in said), (503, True), "without descriptors, /healthz fails and gives the remedy")
    for words in (["status"], ["status", "--json"], ["doctor"]):
        code, said = lockfs(*words)
        t.same((code, "ulimit -n" in said), (69, True), "without descriptors, `lockfs %s` fails and gives the remedy" % " ".join(words))
    t.same(lockfs("status", "--json", "--for-web")[0], 0, "the web page still gets the status")

    waiting = connect()
    limit_descriptors(node, 1024)
    t.ok(t.comes_true(lambda: health(connect())[0] == 200), "/healthz succeeds again when there are descriptors")
    t.same(lockfs("status")[0], 0, "`lockfs status` succeeds again when there are descriptors")
    waiting.close()


t.main(lambda: t.separately(low_limit, no_descriptors, reports))
