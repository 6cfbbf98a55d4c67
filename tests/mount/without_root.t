#!/usr/bin/python3 -B
"""Tests `lockfsd ~/locks` as an ordinary user, including on several machines that share a home directory.

Scripts run as the user nobody. At no moment, not even during a start or after a crash, may the local kernel
grant a lock below the mount point by itself.
"""

import fcntl
import glob
import os
import shutil
import signal
import stat
import subprocess
import sys
import uuid

import lockfs_test as t

NOBODY = 65534
AS_USER = ["setpriv", "--reuid=%d" % NOBODY, "--regid=%d" % NOBODY, "--clear-groups"]
DIRECTORY = os.O_RDONLY | os.O_DIRECTORY

# Keeps trying to create a lockfile, and exits if it ever gets one on the local filesystem.
INTRUDER = """
import os, sys
local = os.stat(os.path.dirname(sys.argv[1])).st_dev
print(flush=True)
while True:
    try:
        fd = os.open(sys.argv[1] + "/intruder", os.O_CREAT | os.O_EXCL)
        if os.fstat(fd).st_dev == local:
            sys.exit(3)
        os.close(fd)
    except OSError:
        pass
"""


class User:
    """The user nobody, with a new home. `prefix` comes before each of its commands."""

    def __init__(self, name, prefix=()):
        self.home = t.base() + "/" + name
        self.mount = self.home + "/locks"
        self.prefix = prefix
        os.mkdir(self.home)
        os.chown(self.home, NOBODY, NOBODY)
        t.for_all_users(t.LOCKFSD)
        t.for_all_users(t.BUILD + "/lockfs")

    def argv(self, script):
        return [*AS_USER, "env", "-u", "XDG_STATE_HOME", "-C", self.home, "HOME=" + self.home,
                "PATH=%s:/usr/bin:/bin" % t.base(), *self.prefix, "bash", "-ec", script]

    def run(self, script):
        result = t.run(self.argv(script), stderr=subprocess.STDOUT)
        return result.returncode, result.stdout

    def does(self, script):
        code, said = self.run(script)
        if code != 0:
            raise RuntimeError("%s: %r, %s" % (script, code, said))
        return said

    def begin(self, script):
        process = subprocess.Popen(self.argv(script), stdout=subprocess.PIPE, start_new_session=True)
        process.stdout.readline()
        return process

    def intrude(self):
        return self.begin("exec python3 -c '%s' ~/locks" % INTRUDER)

    def data_directories(self):
        return sorted(map(os.path.dirname, glob.glob(self.home + "/.local/state/lockfsd/*/*/cluster")))

    def worker(self):
        return int(self.does("sed -n 's/^pid //p' locks/.lockfs/status"))

    def signal_all(self, *numbers):
        pids = t.daemon_pids(self.home)
        for number in numbers:
            for pid in pids:
                t.outcome(os.kill, pid, number)
        self.await_end()

    def await_end(self):
        t.wait_until(lambda: not t.daemon_pids(self.home))

    def stop(self):
        self.does("fusermount3 -uz locks")
        self.await_end()

    def cannot_lock(self, when):
        attempts = ["flock locks/x true", "flock locks true", "mkdir -p locks/job/a", "ln -s x locks/s",
                    "(set -C; echo $$ >locks/x.lock)", "lockfs run locks/x -- true"]
        t.same(self.does("".join("if %s 2>/dev/null; then echo %d; fi\n" % (attempt, number)
                                 for number, attempt in enumerate(attempts))), "", when + ", no lock can be taken")


class Machine(User):
    """
    A newly booted machine that shares the home directory of `user`. Its machine ID is on a tmpfs. With
    `remote`, it sees the home through bindfs, which has its own caches like the client of a file server.
    """

    def __init__(self, user, name, machine_id, remote=False):
        self.home, self.mount, self.prefix = user.home, user.mount, ()
        script = """hostname $1; echo $2 >$0.id; echo $3 >$0.boot
            test -e /etc/machine-id || { mkdir $0; touch $0/machine-id; mount -t overlay -o lowerdir=$0:/etc etc /etc; }
            mount --bind $0.id /etc/machine-id; mount --bind $0.boot /proc/sys/kernel/random/boot_id; echo; exec cat"""
        boot = str(uuid.uuid4())
        self.init = subprocess.Popen(["unshare", "--mount", "--uts", "sh", "-ec", script, t.base() + "/dev/" + boot,
                                      name, machine_id * 32, boot], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self.init.stdout.readline()
        self.enter = ["nsenter", "--mount", "--uts", "--target", str(self.init.pid)]
        if remote:
            subprocess.Popen([*self.enter, "bindfs", "-f", "--multithreaded", "--enable-lock-forwarding",
                              "-o", "attr_timeout=0", self.home, self.home])
            t.wait_until(lambda: " %s " % self.home in t.cat("/proc/%d/mountinfo" % self.init.pid))

    def argv(self, script):
        return [*self.enter, *super().argv(script)]


def agent():
    made = t.Agent()
    made.setgid(NOBODY)
    made.setuid(NOBODY)
    return made


def try_flock(who, path):
    fd = who.open(path, DIRECTORY)
    try:
        return t.outcome(who.flock, fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
    finally:
        who.close(fd)


def flock_blockers(mount):
    return [int(pid) for pid in filter(str.isdigit, os.listdir("/proc"))
            if t.outcome(t.cat, "/proc/%s/cmdline" % pid) == "lockfs-block\0" and
            " %s\0" % mount in t.outcome(t.cat, "/proc/%s/environ" % pid)]


def guard():
    user = User("guard")
    said = user.does("lockfsd ~/locks")
    t.same((said.count("without root"), "warning" in said), (1, False), "the first start says once what it cannot do")
    t.same(user.does("mkdir locks/job; flock locks/job cat locks/job/token"), "1\n", "flock of a lock gets a token")
    container = user.begin("exec unshare -rm sh -c 'mount --bind locks/job locks/job && echo && exec sleep 600'")
    t.ok("busy" in user.run("flock -n locks/job true")[1] and " %s/job " % user.mount in t.cat("/proc/%d/mountinfo" % container.pid),
         "flock of a lock does not detach the mount of the user's container")
    container.kill()
    container.wait()
    intruder = user.intrude()
    user.signal_all(signal.SIGTERM)
    t.same(t.mounts(user.mount), [], "SIGTERM unmounts")
    user.cannot_lock("after a stop")
    t.ok("its guard refuses every lock" in user.run("lockfs doctor locks")[1], "the doctor knows the guard")
    user.does("lockfsd ~/locks")
    user.signal_all(signal.SIGSTOP, signal.SIGKILL)
    user.cannot_lock("after a kill of both processes")
    t.ok("dead lockfsd" in user.does("lockfsd ~/locks; test -d locks/job"), "a start replaces a dead mount")
    user.stop()
    user.cannot_lock("after fusermount3 -u")
    t.same(user.run("lockfsd --data new ~/locks")[0], t.EXIT_REFUSED, "a start without its data is refused")
    user.cannot_lock("after a failed start")
    user.does("lockfsd --unguarded ~/locks")
    user.stop()
    t.same(intruder.poll(), None, "a program that kept trying got no local lock during any start or stop")
    intruder.kill()
    t.same(sorted(os.listdir(user.home)), [".local", "locks", "new"], "nothing is left beside the mount point")
    user.does("lockfsd --remove-guard ~/locks; touch locks/mine")
    t.same((user.run("lockfsd ~/locks")[0], user.does("ls locks")), (t.EXIT_REFUSED, "mine\n"),
           "after --remove-guard the directory is an ordinary one, whose files are not hidden")
    code, said = user.run("chmod 0 locks; lockfsd ~/locks")
    t.same((code, "not empty" in said, t.mounts(user.mount)), (t.EXIT_REFUSED, True, []),
           "files are found in a closed directory, too")


def while_mounting():
    """
    A wrapper around fusermount3 runs $MEANWHILE during the moment in which the mount point is accessible for
    mounting.
    """
    helper = os.path.realpath(shutil.which("fusermount3"))
    real, script = t.base() + "/dev/fusermount3", t.base() + "/dev/script"
    shutil.copy(helper, real)
    t.put(script, '#!/bin/bash\n[[ $* != *subtype* ]] || eval "$MEANWHILE"\nexec %s "$@"\n' % real, t.PLAIN)
    os.chmod(script, 0o755)
    subprocess.run(["mount", "--bind", script, helper], check=True)
    takes_lock = "MEANWHILE='sleep 0.02; mkdir ~/locks/x && rmdir ~/locks/x && touch ~/taken' lockfsd ~/locks"

    user = User("moment")
    user.does(takes_lock + "; test ! -e taken")
    user.stop()
    # Use --alone, so that one kill ends the whole daemon.
    t.same(user.run("MEANWHILE='kill -9 $PPID; exit 1' lockfsd --alone ~/locks")[0], t.EXIT_REFUSED,
           "a daemon is killed while it mounts")
    t.ok(t.comes_true(lambda: sorted(os.listdir(user.home)) == [".local", "locks"]), "the directory is back in its place")
    user.cannot_lock("after a kill during the mount")

    user = User("inside")
    insider = user.begin("mkdir locks; cd locks; chmod 0 .; echo;"
                         "until flock . sh -c 'touch ~/held; exec sleep 600' 2>/dev/null; do sleep 0.01; done")
    code, said = user.run("MEANWHILE='until test -e ~/held; do sleep 0.01; done' lockfsd ~/locks")
    t.same((code, "local ones" in said, t.mounts(user.mount)), (t.EXIT_REFUSED, True, []),
           "the start fails if a program flocks the mount point during the mount")
    os.killpg(insider.pid, signal.SIGKILL)

    user = User("fixed")
    user.does("mkdir locks .local; chmod 555 ~")
    t.ok("was briefly unguarded" in user.does("lockfsd ~/locks"),
         "a directory that cannot be renamed is opened in its place, with a warning")
    user.stop()
    code, said = user.run("chmod 755 ~; touch taken; chmod 555 ~; " + takes_lock)
    t.same((code, "local ones" in said, t.mounts(user.mount)), (t.EXIT_REFUSED, True, []),
           "the start fails if a local lock is taken during the mount")
    user.cannot_lock("after a start that found a local lock")
    subprocess.run(["umount", "-l", helper], check=True)


def directories(user, name):
    who = agent()
    user.does("mkdir -p locks/job locks/files/a/b; echo x >locks/files/a/b/c; ls locks/files/a; mv locks/files/{a,d}")
    paths = [user.mount + path for path in ("", "/.lockfs", "/job", "/files", "/files/d", "/files/d/b")]
    t.same([try_flock(who, path) for path in paths], ["EAGAIN"] * len(paths), name + ": the kernel grants no flock of a directory")
    t.same(user.does("grep -r x locks/files"), "locks/files/d/b/c:x\n", name + ": grep -r works")
    return who


def daily_use():
    user = User("daily")
    user.does("lockfsd ~/locks")
    who = directories(user, "with user namespaces")
    fd = who.open(user.mount + "/files/d", DIRECTORY)
    job = user.begin("exec flock locks/job sh -c 'echo; exec sleep 600'")
    worker = user.worker()
    os.kill(worker, signal.SIGKILL)
    t.ok(user.worker() != worker and user.run("flock -n locks/job true")[0] == 1, "a lock outlasts a crash of the worker")
    t.same(t.outcome(who.flock, fd, fcntl.LOCK_EX | fcntl.LOCK_NB), "EAGAIN", "a blocking flock outlasts a crash of the worker")
    who.close(fd)
    user.does("lockfs break locks/job")
    t.same(job.wait(30 * t.SLOW), -signal.SIGKILL, "the holder of a broken lock is killed")
    job = user.begin("exec flock locks/a.lock sh -c 'echo; exec sleep 600'")
    t.same(user.run("lockfs break locks/a.lock")[0], 0, "the daemon's user can break a locked file in the root")
    job.kill()
    t.same(user.does("for i in 1 2; do lockfs run --once-per 1000d locks/n.lock -- echo ran || true; done"), "ran\n",
           "--once-per runs a job once")
    said = user.run("lockfs doctor locks")[1]
    t.same([word for word in ("no guard", "is granted locally", "run it as root", "systemctl") if word in said], [],
           "the doctor has no advice for root")
    root = t.Node().start()
    t.ok(root.mount in t.run([t.BUILD + "/lockfs", "status"]).stdout, "root's tool passes over the mounts of users")
    address = t.own_address()
    user.does("lockfsd --listen %s:7102 --join $(lockfs member --mount locks add --address %s:7101 --print-only) ~/second"
              % (address, address))
    t.same(user.run("flock locks/job flock -n second/job true")[0], 1, "a second node of the user excludes the first")
    t.same(len(user.data_directories()), 2, "each mount has a data directory")
    fd = who.open(user.home + "/second", DIRECTORY)
    blockers = flock_blockers(user.home + "/second")
    for pid in blockers:
        t.suspend(pid)
    who.close(fd)
    t.ok(blockers and t.comes_true(lambda: user.run("fusermount3 -u second")[0] == 0), "a blocking flock does not keep the mount busy")


def after_the_daemon():
    """An agent is not dumpable, since it has changed its user. So /proc withholds its descriptors, or hides it."""
    for hidepid in "0", "2":
        subprocess.run(["mount", "-t", "proc", "-o", "hidepid=" + hidepid, "proc", "/proc"], check=True)
        user = User("hidepid" + hidepid)
        user.does("lockfsd ~/locks")
        who = agent()
        fd = who.open(user.mount + "/files", DIRECTORY)
        blockers = flock_blockers(user.mount)
        user.signal_all(signal.SIGTERM)
        t.ok(not t.comes_true(lambda: t.outcome(who.flock, fd, fcntl.LOCK_EX | fcntl.LOCK_NB) != "EAGAIN", 0.7),
             "under hidepid=%s, the blocking flock of a process that is not dumpable outlasts the daemon" % hidepid)
        t.same("/proc hides" in user.does("lockfsd ~/locks; lockfs doctor locks || true"), hidepid == "2",
               "under hidepid=%s, the doctor knows whether fencing misses such a process" % hidepid)
        user.stop()
        who.kill()
        for number in signal.SIGSTOP, signal.SIGKILL:
            for pid in blockers:
                t.outcome(os.kill, pid, number)
        subprocess.run(["umount", "-l", "/proc"], check=True)


def without_user_namespaces():
    """The kernel refuses user namespaces to a process in a chroot."""
    top = t.base() + "/dev/top"
    os.mkdir(top)
    user = User("plain")
    subprocess.run(["mount", "--bind", user.home, user.home, "--make-shared"], check=True)
    subprocess.run(["mount", "--rbind", "/", top], check=True)
    said = t.run(["chroot", top, *user.argv("! unshare -U true 2>/dev/null; lockfsd ~/locks")]).stderr
    t.ok("was briefly unguarded" in said, "without user namespaces the start warns")
    directories(user, "without user namespaces")
    user.stop()
    subprocess.run(["umount", "-l", top], check=True)


def in_user_namespace():
    user = User("namespace", prefix=("unshare", "--map-root-user", "--mount"))
    said = user.does("lockfsd ~/locks 2>/dev/null; mkdir locks/job; flock locks/job cat locks/job/token;"
                     "grep -r x locks/files || echo $?; umount -l locks")
    t.same(said, "1\n1\n", "in a user namespace, locks work without options, and directories open")
    user.await_end()
    t.same(stat.S_IMODE(os.stat(user.mount).st_mode) & 0o777, 0, "outside the user namespace, the mount point has mode 0")


def share_home(user, ids, remote):
    kind = "on a file server" if remote else "on one disk"
    first, *others = [Machine(user, "host%d" % number, each, remote) for number, each in enumerate(ids)]
    first.does("lockfsd ~/locks")
    data, = user.data_directories()
    token = first.does("lockfs member --mount locks add --address %s:%d --print-only --ephemeral --uses unlimited"
                       % (t.own_address(), 7103 + remote)).strip()
    holder = first.begin("exec 9>>locks/job; flock 9; echo; exec sleep 600")
    code, said = others[0].run("lockfsd ~/locks")
    t.same((code, "--join" in said), (t.EXIT_REFUSED, True), kind + ": a second machine starts no second cluster")
    code, said = others[0].run("lockfsd --data %s --join %s ~/locks" % (data, token))
    t.same((code, "container host0" in said, "--data" in said), (t.EXIT_REFUSED, True, True),
           kind + ": the refusal of a data directory names the machine that uses it")
    starts = [other.begin("echo; lockfsd --join %s ~/locks 2>&1" % token) for other in others]
    t.note(b"".join(start.communicate()[0] for start in starts).decode())
    t.same([start.returncode for start in starts], [0] * len(others),
           kind + ": machines with equal, different and missing IDs join at the same time")
    t.same([machine.run("flock -n -E 75 locks/job true")[0] for machine in (first, *others)], [75] * len(ids),
           kind + ": the first machine's lock is still held on all of them")
    t.same(len(user.data_directories()), len(ids), kind + ": each machine has its own data directory")
    user.cannot_lock(kind + ": on a machine without a daemon")
    holder.kill()
    user.signal_all(signal.SIGSTOP, signal.SIGKILL)


def shared_home():
    for remote in False, True:
        share_home(User("shared%d" % remote), ["a", "a", "b", "", ""], remote)


def renamed_machine():
    user = User("renamed")
    machine = Machine(user, "old", "a")
    machine.does("lockfsd ~/locks; mkdir locks/job")
    data, = user.data_directories()
    subprocess.run([*machine.enter, "hostname", "new"], check=True)
    t.same(machine.run("lockfsd --reload %d" % machine.worker())[0], 0, "a daemon reloads after the host name has changed")
    machine.stop()
    for name, machine_id, what in ("new", "a", "host name"), ("old", "b", "ID in memory"):
        machine = Machine(user, name, machine_id)
        t.same(machine.run("lockfsd ~/locks; test -d locks/job")[0], 0, "a machine that boots with a new %s keeps its data" % what)
        machine.stop()
    user.does("rmdir locks")
    machine = Machine(user, "new", "a", remote=True)
    code, said = machine.run("lockfsd ~/locks")
    t.same((code, "--data " + data in said), (t.EXIT_REFUSED, True),
           "on a file server, a machine that may be either renamed or cloned is refused, and told where the data is")
    code, said = Machine(user, "other", "c").run("lockfsd ~/locks")
    t.same((code, "--data " + data in said), (t.EXIT_REFUSED, True), "a machine with a new name and a new ID starts no second cluster")
    t.same(user.data_directories(), [data], "no change of a name has made a second node")
    user.does("mv %s .local/state/lockfsd" % data)
    t.same(user.run("lockfsd ~/locks; test -d locks/job")[0], 0, "data in the default place of 0.10.0 is not overlooked")
    user.stop()


def simultaneous_first_starts():
    """The other machine has locked its directory, and has not stored its cluster yet."""
    user = User("simultaneous")
    name = user.mount[1:].replace("-", "%2d").replace("/", "-")
    other = user.begin("d=.local/state/lockfsd/other@01234567/%s; mkdir -p $d; exec 9>$d/lock; flock 9; echo; exec sleep 600" % name)
    code, said = user.run("lockfsd ~/locks")
    t.same((code, "--join" in said), (t.EXIT_REFUSED, True), "no cluster is created while another machine is creating one")
    other.kill()


def test():
    devices = t.base() + "/dev"
    os.mkdir(devices)
    subprocess.run(["sh", "-ec", 'mount -t tmpfs -o mode=755 tmpfs "$0"; mknod -m 666 "$0"/fuse c 10 229;'
                    'mount --bind "$0"/fuse /dev/fuse', devices], check=True)
    for mount in t.cat("/proc/self/mounts").splitlines():
        if mount.split()[2] == "fuse.lockfs":
            t.run(["umount", "-lc", mount.split()[1]])
    t.separately(guard, while_mounting, daily_use, after_the_daemon, without_user_namespaces, in_user_namespace,
                 shared_home, renamed_machine, simultaneous_first_starts)


t.main(test)
