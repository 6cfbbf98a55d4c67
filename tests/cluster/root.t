#!/usr/bin/python3 -B
"""Tests files in the mount's root from two nodes. They behave as on a shared disk, a lockfile expires when its
machine dies, and removing a file does not get around a flock on it."""

import os
import time

import cluster_test as c
import lockfs_test as t
import programs_test as p

TTL_S = 3
GRACE_S = 15

# Ways to acquire the lock $F, call `work`, and release the lock.
METHODS = {
    "flock, then rm": '(exec 9>$F; flock 9 && work || echo >>$T/failed; rm -f $F)',
    "rm in a trap": '(exec 9>$F; trap "rm -f $F" EXIT; flock -n 9 && work)',
    "dotlockfile": 'dotlockfile -r 0 -l $F && { work; dotlockfile -u $F; }',
    "dotlockfile that tries again": 'dotlockfile -r 1 -i 0 -l $F && { work; dotlockfile -u $F; }',
    "noclobber": '(set -C; echo $$ >$F) && { work; rm -f $F; }',
}
LOCKFILES = ("a.lock", "files/a.lock", "files/d.lock", "hard.lck", "files/soft.PID", "LCK..tty", "no_pid.lock",
             "LOCK", "files/pid", "probed.lock", "dotnet.lock", "unwanted.pid")


def sh(node, script):
    return p.run(node, 'cd "$D" && ' + script, D=node.path())


def says(node, script):
    done = sh(node, script)
    return done.stdout + done.stderr


def existing(node, names):
    return says(node, "for f in %s; do test -e $f -o -L $f && echo $f; done" % " ".join(names)).split()


def like_a_disk(one, two):
    sh(one, "exec 9>>n; flock 9; echo 1 >&9")
    t.same(says(two, "cat n"), "1\n", "what is written under flock stays")
    sh(one, "touch j; mkdir lock")
    t.same(says(two, "test -f j && ls -I 'serves-*'"), "files\nholders\nj\nlock\nn\n",
           "files and locks are listed together")
    t.same(says(two, "cat lock/.limit"), "1\n", "mkdir makes a lock")
    t.ok("File exists" in says(two, "mkdir j"), "a file keeps mkdir out")
    t.ok(sh(two, "mv -T j lock").returncode != 0, "a file does not replace a lock")
    t.same(says(one, "set -C; exec 9>lock/me; test $(cat lock/token) -gt 0 && ls lock | grep me"),
           "me\n", "O_EXCL acquires in the lock")


def protection(one, two):
    holder = one.agent()
    holder.put(one.path("files", "j.pid"), "%d\n" % holder.pid, t.CLAIM)
    holder.put(one.path("files", "other.lock"), "host:1\n", t.CLAIM)
    for change in ("rm", "echo 2 >", "echo 2 >>", "touch", "mv files/other.lock"):
        t.ok("busy" in says(two, change + " files/j.pid"), "another node's pid file: no " + change)
    t.same(says(two, "rm files/other.lock"), "", "a lockfile without a process can be taken over")
    t.same([(row.mode, row.file) for row in two.rows("files", "holders")], [("lockfile", "j.pid")],
           "holders shows a lockfile")
    t.same(says(one, "rm files/j.pid"), "", "the machine that made a lockfile can remove it")


def locked_pid_file(agent, path):
    fd = agent.open(path, os.O_RDWR | os.O_CREAT | os.O_EXCL)
    agent.flock(fd, t.fcntl.LOCK_EX)
    agent.write(fd, b"%d\n" % agent.pid)
    return fd


def locked_lockfiles(one, two):
    def modes():
        return [row.mode for row in two.rows("files", "holders")]

    holder = one.agent()
    fd = locked_pid_file(holder, one.path("files", "own.pid"))
    t.same(modes(), ["exclusive"], "a lockfile that its holder has locked is listed once")
    holder.close(fd)
    t.ok(t.comes_true(lambda: modes() == ["lockfile"]), "a lockfile with a PID outlasts its holder's lock")
    for node in one, two:
        t.same(says(node, "flock -n files/own.pid true && flock -s files/own.pid echo got"), "got\n",
               "another process can lock a lockfile")
    t.ok("busy" in says(two, "flock files/own.pid rm files/own.pid"), "a lock lets no other node remove a lockfile")
    t.ok(t.comes_true(lambda: modes() == ["lockfile"]), "a lockfile outlasts the locks of other processes")
    t.same(sh(two, t.BUILD + "/lockfs run --try files/own.pid -- true").returncode, 75,
           "lockfs run respects a lockfile that has been locked")
    holder.unlink(one.path("files", "own.pid"))
    locked_pid_file(holder, one.path("files", "own.pid"))
    t.same(sh(two, t.BUILD + "/lockfs break files/own.pid").returncode, 0, "lockfs break ends a locked lockfile")
    t.ok(t.comes_true(lambda: not modes()), "nothing holds a locked lockfile after one break")
    sh(one, "rm -f files/own.pid")


def removed_flock_file(one, two):
    holder = one.agent()
    fd = holder.flock_file(one.path("f"), t.fcntl.LOCK_EX)
    t.same(says(two, "rm f; test -e f || echo gone"), "gone\n", "a held flock file can be removed")
    t.ok("exists" in says(two, "ln -s x f"), "symlink cannot take the name of a removed file that is still held")
    t.same(sh(two, "flock -n f true").returncode, 1,
           "flock of a file that is recreated is refused while the removed one is held")
    holder.flock(fd, t.fcntl.LOCK_UN)
    t.same(sh(two, "flock -n f true").returncode, 0,
           "flock of a file that is recreated succeeds after the holder's unlock")


def contention(one, two, place, method):
    counts = "%s/%s-%d" % (t.base(), place, list(METHODS).index(method))
    os.mkdir(counts)
    script = """touch $T/held $T/beside $T/failed
        work() { mkdir $T/in && { sleep .005; rmdir $T/in; } || echo >>$T/beside; echo >>$T/held; }
        loop() { while [ $(wc -l <$T/held) -lt 40 -a $SECONDS -lt 40 ]; do %s; done 2>/dev/null; }
        loop & loop; wait""" % METHODS[method]
    agents = {node: node.agent() for node in (one, two)}
    for node, agent in agents.items():
        agent.begin("run_script", script, {"T": counts, "F": node.path(place, "contended.lock")})
    for agent in agents.values():
        agent.finish()
    held, beside, failed = (len(t.cat(counts + "/" + name)) for name in ("held", "beside", "failed"))
    t.same((held >= 10, beside, failed), (True, 0, 0), "%s in %s: one at a time" % (method, place))


@t.without_fencing("only then do all kinds of lockfiles expire; lockfile_idioms.t has those that stay")
def with_its_machine(cluster, dying, living):
    removed_before = living.cat(".lockfs", "events").count('"lockfile_removed"')
    made = sh(dying, "set -e -C; echo $$ >a.lock; mkdir files/d.lock; "
              "echo $$ >files/d.lock/pid; echo $$ >t; ln t hard.lck; ln -s $$ files/soft.PID; "
              "echo $$ >LCK..tty; exec 9>flocked.lock; flock 9; : >moved.lock; ln t LOCK; echo $$ >files/pid; "
              "echo data >files/lock; echo $$ >probed.lock; flock probed.lock true; "
              "exec 8>dotnet.lock; flock 8; echo $$ >&8; "
              "mv moved.lock kept.lock; head -c 2000 /dev/zero >Cargo.lock; touch touched.lock")
    t.same(made.stderr, "", "lockfiles are made in every way")
    holder = dying.agent()
    holder.put(dying.path("files", "a.lock"), "", t.CLAIM)
    holder.put(dying.path("no_pid.lock"), "host\n", t.CLAIM)
    ordinary = ["t", "flocked.lock", "kept.lock", "Cargo.lock", "touched.lock", "files/lock", "daemon.pid"]
    dying.kill()
    dying.start()
    cluster.wait_ready()
    sh(living, "set -C; echo $$ >living.lock")
    daemon, standby = dying.agent(), living.agent()
    locked_pid_file(daemon, dying.path("daemon.pid"))
    locked_pid_file(daemon, dying.path("unwanted.pid"))
    fd = standby.open(living.path("daemon.pid"), os.O_RDWR)
    standby.begin("flock", fd, t.fcntl.LOCK_EX)
    began = time.monotonic()
    dying.die()
    standby.finish()
    t.same(t.outcome(standby.write, fd, b"1234567\n"), 8, "a standby gets the lock of a dead node's PID file, and writes")
    t.same(existing(living, LOCKFILES), list(LOCKFILES), "lockfiles outlast a restart of the daemon")
    t.ok(t.comes_true(lambda: time.sleep(0.2) or not existing(living, LOCKFILES), 90),
         "lockfiles are removed when their machine is dead")
    t.ok(time.monotonic() - began > GRACE_S + TTL_S / 2,
         "the lockfiles of a dead machine stay for the TTL and 15 seconds")
    t.same(existing(living, ordinary), ordinary, "ordinary files of a dead machine stay")
    t.same(existing(living, ["living.lock"]), ["living.lock"], "the lockfiles of a living machine stay")
    t.same(living.cat(".lockfs", "events").count('"lockfile_removed"') - removed_before, len(LOCKFILES),
           "an event reports each removed lockfile")
    aside = says(living, "grep -lx host .lost-*").strip()
    t.ok('"value":"%s"' % aside in living.cat(".lockfs", "events"), "the event names the file that is set aside")
    tool = t.BUILD + "/lockfs"
    t.ok("set aside as %s\n" % aside in says(living, tool + " log ./no_pid.lock"),
         "lockfs log names the file that is set aside")
    t.ok(" no_pid.lock " in says(living, tool + " log ./" + aside), "lockfs log finds the former name of that file")
    t.ok("set aside" in says(living, tool + " status ./" + aside), "lockfs status explains that file")
    t.ok("may contain data: 1 in total" in says(living, tool + " doctor ."), "doctor counts the files that are set aside")


def body():
    cluster = c.Cluster(*c.QUICK).start()
    one, two = cluster.followers()[0], cluster.leader()
    like_a_disk(one, two)
    protection(one, two)
    locked_lockfiles(one, two)
    removed_flock_file(one, two)
    for method in METHODS:
        contention(one, two, ".", method)
    for method in list(METHODS)[2:]:
        contention(one, two, "files", method)
    with_its_machine(cluster, one, two)


t.main(body)
