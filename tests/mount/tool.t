#!/usr/bin/python3 -B
"""Tests the output, effects and exit statuses of the basic subcommands of `lockfs`, and `make install`.

Larger subcommands have their own files, such as run.t, tool_lock.t and web.t.
"""

import glob
import json
import os
import re
import socket
import subprocess

import lockfs_test as t

LOCKFS = t.BUILD + "/lockfs"
COMMANDS = re.findall(r"^  ([a-z]+) ", t.run([LOCKFS, "--help"]).stdout, re.M)


def lockfs(*args, **named):
    return t.run([LOCKFS, *args], **named)


def code(*args, **named):
    """
    Runs the tool and returns its exit status. Checks that it prints to stderr if and only if the status is
    not 0 or 1.
    """
    result = lockfs(*args, **named)
    if (result.returncode in (0, 1)) != (result.stderr == ""):
        t.ok(False, "lockfs %s: %r and %r on stderr" %
             (" ".join(args), result.returncode, result.stderr))
    return result.returncode


def helps(_):
    t.ok({"run", "backup"} <= set(COMMANDS), "lockfs --help lists the commands")
    t.ok("release" not in COMMANDS and "--release" not in lockfs("create", "--help").stdout,
         "--help does not list the older spellings of break and create --files")
    for args in ((), *((command,) for command in COMMANDS)):
        name = " ".join(("lockfs", *args))
        result = lockfs(*args, "--help")
        lines = result.stdout.splitlines()
        t.same((result.returncode, result.stderr), (0, ""), name + " --help succeeds")
        t.ok(max(map(len, lines)) <= 80, name + " --help fits into 80 columns")
        t.ok(lines[0].startswith("Usage: " + name), "--help begins with the usage")
        t.same(lockfs(*args, "-h").stdout, result.stdout, name + " -h prints the same as --help")
        asked = lockfs("help", *args)
        t.same((asked.returncode, asked.stdout), (0, result.stdout), " ".join(("lockfs help", *args)) + " prints the same as --help")
    alone = lockfs()
    t.same((alone.returncode, alone.stdout, alone.stderr), (0, lockfs("--help").stdout, ""), "lockfs alone prints the help")
    t.ok(re.search(r"\n\nUse locks:\n  run .*\n\nManage the cluster:\n  init ", alone.stdout, re.S),
         "the help groups the commands under headings")
    t.same(lockfs("version").stdout, lockfs("--version").stdout, "lockfs version prints the same as --version")
    page = t.cat(t.REPOSITORY + "/docs/man/lockfs.1")
    variables = set(re.findall(r"LOCKFS_\w+", page[:page.index(".Sh HOLDING")]))
    t.same(set(re.findall(r"LOCKFS_\w+", lockfs("run", "--help").stdout)), variables,
           "run --help has the same variables as lockfs(1)")
    version = t.run([t.LOCKFSD, "--version"]).stdout
    t.same(lockfs("--version").stdout, version.replace("lockfsd", "lockfs"),
           "--version is that of lockfsd")
    with open("/dev/full", "w") as full:
        t.same(lockfs("--help", stdout=full).returncode, 71, "lockfs exits with 71 if its output cannot be written")


def suggestions(node):
    for typed, meant in (("stauts", "status"), ("rnu", "run"), ("lokc", "lock"), ("unlok", "unlock"), ("docter", "doctor"),
                         ("LS", "ls"), ("mem", "member"), ("list", "ls"), ("members", "member"), ("logs", "log"),
                         ("nodes", "member"), ("locks", "ls"), ("frobnicate", None), ("rm", None), ("", None), ("x" * 5000, None)):
        said = "lockfs: unknown command '%s'; did you mean 'lockfs %s'?" % (typed, meant)
        for args in ((typed,), ("help", typed)):
            result = lockfs(*args)
            t.same((result.returncode, result.stdout, said in result.stderr, "did you mean" in result.stderr),
                   (64, "", meant is not None, meant is not None), "lockfs %.20s suggests %s" % (" ".join(args), meant or "nothing"))
    t.same((code("craete", node.path("guess")), os.path.exists(node.path("guess"))), (64, False), "a suggested command is not run")


def wrong_usage(node):
    for args in (("unknown",), ("version", "a"), ("help", "--unknown"), ("--unknown",), ("status", "--unknown"), ("status", "a", "b"),
                 ("token",), ("token", "x"), ("token", "-1"), ("token", "1", "2"),
                 ("token", "99999999999"), ("token", "77"), ("check",), ("check", node.mount),
                 ("check", node.mount, "x"), ("check", node.mount, "1", "2"), ("release",),
                 ("release", "--force"), ("release", node.path("x")), ("create",),
                 ("create", "a", "b"), ("create", "--mode", "8", node.path("x")),
                 ("set", node.path("x")), ("set", node.path("x"), "limit"),
                 ("set", node.path("x"), "limit="), ("set", node.path("x"), "colour=blue"),
                 ("release", "--force", "--token", "0", node.path("x")), ("break",),
                 ("break", "a", "b"), ("ls", "a", "b"), ("ls", "--unknown"), ("wait",),
                 ("init", "a"), ("init", "--timeout", "1"), ("join",), ("join", "a", "b"),
                 ("wait", "a", "b"), ("wait", "--timeout", "x", node.path("x"))):
        t.same(code(*args), 64, "wrong usage exits with 64: lockfs " + " ".join(args).replace(node.mount, "MOUNT"))
    t.same(os.listdir(node.mount), ["holders", "files"], "wrong usage makes no file")
    here, there = socket.socketpair(socket.AF_UNIX, socket.SOCK_DGRAM)
    with here, there:
        lockfs("status", "/", stderr=there)
        t.ok(here.recv(4096).endswith(b"\n"),
             "a message is a single write, so that other programs' output cannot split it")


def elsewhere(node):
    """Paths that are outside lockfs, or that cannot exist."""
    plain = os.path.join(t.base(), "plain")
    os.mkdir(plain)
    with open(plain + "/file", "w"):
        pass
    with open(plain + "/file") as file:
        t.same(lockfs("token", str(file.fileno()), pass_fds=[file.fileno()]).returncode, 69,
               "token of a plain file: 69")
    t.same(lockfs("token", "0").returncode, 69, "token of /dev/null: 69")
    for path in (plain, plain + "/file", plain + "/new"):
        for args in (("status", path), ("ls", path), ("wait", path), ("break", path),
                     ("check", path, "1"), ("release", "--force", path),
                     ("create", path), ("set", path, "limit=1")):
            t.same(code(*args), 69,
                   "a path outside a lockfs gives 69: lockfs %s" % " ".join(args).replace(t.base(), ""))
    t.same(os.listdir(plain), ["file"], "no command makes a file outside a lockfs")
    gone = node.path("none", "x")
    for args in (("status", gone), ("check", gone, "1"), ("release", "--force", gone),
                 ("create", gone), ("set", gone, "limit=1"), ("create", node.path("n" * 256))):
        t.same(code(*args), 66, "a path that cannot exist gives 66: lockfs %s" % " ".join(args[:1]))


def dead(node):
    node.make_unlimited()
    fd = t.acquire(node.unlimited("held"))
    node.kill()
    for when in ("has died", "was restarted"):
        result = lockfs("token", str(fd), pass_fds=[fd])
        t.same((result.returncode, "lock was lost" in result.stderr, "not running" in result.stderr),
               (70, True, False), "token of a descriptor whose daemon %s: 70" % when)
        if when == "has died":
            node.start()
    t.outcome(os.close, fd)  # before Linux 5.16, each close asks the daemon, and so fails here
    node.kill()
    for args in (("status", node.mount), ("status", node.path("x")), ("check", node.mount, "1"),
                 ("release", "--force", node.path("x")), ("create", node.path("x")),
                 ("set", node.path("x"), "limit=1")):
        result = lockfs(*args)
        t.same((result.returncode, "is not running" in result.stderr), (69, True),
               "a dead daemon, 69: lockfs " + args[0])
    node.start()


def hangs(node):
    """Subcommands time out while the daemon is suspended. run.t tests this for `lockfs run`."""
    node.pause()
    try:
        calls = [t.subprocess.Popen([LOCKFS, *args], stdout=t.subprocess.PIPE,
                                    stderr=t.subprocess.PIPE, text=True)
                 for args in (("status", node.mount), ("check", node.path("x"), "1"),
                              ("release", "--force", node.path("x")), ("create", node.path("x")),
                              ("set", node.path("x"), "limit=1"))]
        for call in calls:
            said = call.communicate(timeout=60 * t.SLOW)[1]
            t.same((call.returncode, "does not answer" in said), (69, True),
                   "a daemon that hangs, 69: lockfs " + call.args[1])
    finally:
        node.resume()


def pairs(text):
    return dict(line.split(None, 1) for line in text.splitlines())


def status(node):
    summary = ["mount", "locking", "nodes", "held", "waiting", "jobs"]
    result = lockfs("status", node.mount)
    t.same((result.returncode, list(pairs(result.stdout)), pairs(result.stdout)["locking"]), (0, summary, "works"),
           "lockfs status shows only the summary")
    result = lockfs("status", "--verbose", node.mount)
    t.same((result.returncode, pairs(result.stdout)["mount"], pairs(result.stdout)["state"]),
           (0, node.mount, "serving"), "lockfs status --verbose shows the mount and the state of a node")
    shown = json.loads(lockfs("status", "--json", node.mount).stdout)
    t.same((shown["mount"], shown["state"], type(shown["term"])), (node.mount, "serving", int),
           "lockfs status --json shows the mount and the state of a node")
    t.same(list(pairs(result.stdout)), [*summary, *list(shown)[1:]],
           "lockfs status --verbose has the summary, and then the same keys as its JSON")

    lock = node.path("shown")
    os.mkdir(lock)
    shown = json.loads(lockfs("status", "--json", lock).stdout)
    t.same(shown, {"lock": lock, "exists": "directory", "limit": 1, "ttl": 10, "release": "close", "delay": 0,
                   "last": 0, "token": None, "holders": [], "waiters": []},
           "status --json shows a free lock with its settings")
    t.same(code("status", lock + "/holders"), 66, "status of a control file exits with 66")
    name = 'odd "na\\me\n\t\x01é' + "\udcff"
    a, b = t.Agent(), t.Agent()
    fd = a.acquire(os.path.join(lock, name))
    fb = b.plain(lock + "/y")
    b.begin("flock", fb, t.SHARED)
    t.wait_until(lambda: t.cat(lock + "/waiters"))
    shown = json.loads(lockfs("status", "--json", lock).stdout)
    holder, waiter = shown["holders"][0], shown["waiters"][0]
    t.same((shown["token"], holder["token"], holder["mode"], holder["pid"], holder["uid"]),
           (a.token_of(fd), a.token_of(fd), "exclusive", a.pid, 0), "status --json shows a holder")
    t.same((waiter["token"], waiter["mode"], waiter["pid"], waiter["file"]),
           (None, "shared", b.pid, "y"), "status --json shows a waiter")
    decoded = holder["file"].encode().decode("unicode_escape").encode("latin-1")
    t.same(os.fsdecode(bytes(decoded)), name, "status --json escapes an odd name so that it can be decoded")
    text = lockfs("status", lock).stdout
    t.note(text)
    t.ok(str(a.pid) in text and str(b.pid) in text and "exclusive" in text, "status shows holder and waiter as a table")
    t.ok(text.isprintable() or set(c for c in text if not c.isprintable()) == {"\n"},
         "the table of status has no control characters")
    a.close(fd)
    b.finish()
    b.close(fb)

    odd = os.fsdecode(b'lo"ck\n\xff\xc3\xa9')
    os.mkdir(node.path(odd))
    result = t.run([LOCKFS, "status", "--json", node.path(odd)], encoding="utf-8")
    t.same(os.path.basename(json.loads(result.stdout)["lock"]), 'lo"ck\n\ufffdé',
           "JSON is UTF-8, whatever the path")

    fd, other = a.flock_file(node.path("one"), t.SHARED), a.flock_file(node.path("two"), t.SHARED)
    shown = json.loads(lockfs("status", "--json", node.path("one")).stdout)
    t.same(([row["file"] for row in shown["holders"]], shown["token"]), (["one"], a.token_of(fd)),
           "status of a file in the root shows only that file")
    t.same([key for key in shown if key in ("limit", "last")], [],
           "status --json of a file in the root has no limit and no last token")
    t.ok("last" not in lockfs("status", node.path("one")).stdout, "the table for a file in the root has no last token")
    a.close(other)
    a.kill()
    b.kill()
    t.same(json.loads(lockfs("status", "--json", node.path("never")).stdout)["holders"], [],
           "status of a free file shows no holder")
    mounted = [mount for mount in t.run(["findmnt", "-nlo", "TARGET", "-t", "fuse.lockfs"])
               .stdout.split()]
    result = lockfs("status")
    t.ok(result.returncode == 0 and pairs(result.stdout)["mount"] == node.mount
         if len(mounted) == 1 else result.returncode in (0, 64, 69), "status without a path finds the only mount")


def reserved(node):
    """Reserved names, which no claim may have."""
    lock = node.path("reserved")
    os.mkdir(lock)
    for args, wanted in ((("--name", "token", lock), 64), (("--name", ".x", lock), 64),
                         ((lock + "/holders",), 66), ((lock + "/.x",), 66),
                         ((node.path("token"),), 66), ((node.path(".fence"),), 66)):
        result = lockfs("run", "--try", *args, "--", "true")
        t.same((result.returncode, "reserved" in result.stderr), (wanted, True),
               "run refuses the reserved name in %s: %s" %
               (" ".join(args).replace(node.mount, ""), result.stderr.strip()))
    for args in (("status", lock + "/token"), ("check", lock + "/last", "1"),
                 ("release", "--force", lock + "/.limit")):
        result = lockfs(*args)
        t.same((result.returncode, "reserved" in result.stderr), (66, True),
               "a control file: lockfs %s: 66" % args[0])
    t.same(code("run", "--try", node.path(".x"), "--", "true"), 0, "run accepts a name with a dot in the root")
    os.rmdir(lock)


def token_and_check(node):
    lock = node.path("numbers")
    os.mkdir(lock)
    fd = t.acquire(lock + "/x")
    number = str(t.token_of(fd))
    result = lockfs("token", str(fd), pass_fds=[fd])
    t.same((result.returncode, result.stdout), (0, number + "\n"), "lockfs token FD prints the token")
    script = 'set -C; command exec 9>"$F" && "$LOCKFS" token 9'
    t.ok(t.shell(script, F=node.unlimited("scripted"), LOCKFS=LOCKFS).stdout.strip().isdigit(),
         "lockfs token works in a script")
    t.same(lockfs("check", lock, number).returncode, 0, "check exits with 0 for a held token")
    t.same(code("check", lock, "999999"), 1, "check exits with 1 for another token")
    t.same(code("check", lock + "/x", number), 0, "check accepts the path of the claim")
    other = t.plain(lock + "/x")
    t.same(code("token", str(other), pass_fds=[other]), 66, "token exits with 66 for a descriptor without a claim")
    os.close(other)
    os.unlink(lock + "/x")
    t.same(code("token", str(fd), pass_fds=[fd]), 70, "token of a lost claim: 70")
    t.same(code("check", lock, number), 1, "check exits with 1 for a lost claim")
    os.close(fd)
    t.same(code("check", lock, number), 1, "check exits with 1 for a released claim")
    fd = t.flock_file(node.path("file.lock"), t.EXCLUSIVE)
    t.same(code("check", node.path("file.lock"), str(t.token_of(fd))), 0,
           "check exits with 0 for a held file in the root")
    other = t.flock_file(node.path("other.lock"), t.EXCLUSIVE)
    t.same(code("check", node.path("file.lock"), str(t.token_of(other))), 1,
           "check exits with 1 for the token of another file")
    os.close(other)
    os.close(fd)


def create(node):
    lock = node.path("made")
    t.same(code("create", lock), 0, "lockfs create succeeds")
    t.same(t.cat(lock + "/.limit"), "1\n", "lockfs create makes a mutex by default")
    t.same(code("create", lock), 75, "create of an existing lock exits with 75")
    t.same(code("create", "--mode", "1777", node.path("mode") + "/"), 0, "create --mode succeeds")
    t.same(os.stat(node.path("mode")).st_mode & 0o7777, 0o1777, "create --mode ignores the umask")
    left = node.path("left")
    fd = t.flock_file(left, t.SHARED)
    t.same((code("create", left), os.fstat(fd).st_nlink), (75, 1), "create leaves a file that is locked")
    t.put(left, "1")
    os.close(fd)
    t.same((code("create", left), t.cat(left)), (75, "1"), "create leaves a file with content")
    os.close(t.plain(node.path("marker")))
    t.same(code("create", node.path("marker")), 75, "create leaves an empty file that was never locked")
    os.truncate(left, 0)
    t.same(code("create", left), 75, "create leaves an empty file that has had content")
    left = node.path("idle")
    os.close(t.flock_file(left, t.SHARED))
    t.same((code("create", left), os.path.isdir(left)), (0, True), "create replaces an idle flock file")
    result = lockfs("create", "--release", "exit", node.path("refused"))
    t.same((result.returncode, "close or never" in result.stderr), (64, True),
           "create refuses --release exit, and names the valid values")
    result = lockfs("create", "--limit", "3", "--ttl", "7000ms", "--release", "close", "--delay", "2",
                    node.path("all"))
    t.same((result.returncode, result.stderr), (0, ""), "create accepts all settings at once")
    shown = json.loads(lockfs("status", "--json", node.path("all")).stdout)
    t.same([shown[key] for key in ("limit", "ttl", "release", "delay")], [3, 7, "close", 2],
           "create applies all its settings")
    for setting, says in (("--ttl=4", "5s to 1h"), ("--delay=86401", "0 to 1d"),
                          ("--limit=1048577", "1 to 1048576"), ("--release=later", "never")):
        result = lockfs("create", setting, node.path("refused"))
        t.ok(says in result.stderr and "number of holders" not in result.stderr,
             "create %s names the valid values: %s" % (setting, result.stderr.strip()))
    for setting in (("--limit", "x"), ("--limit", "0"), ("--ttl", "0"), ("--release", "later"),
                    ("--delay", "-1"), ("--delay", "1" * 70)):
        t.same(code("create", *setting, node.path("refused")), 64, "create exits with 64 for: " + " ".join(setting))
        t.ok(not os.path.exists(node.path("refused")), "create with a refused setting leaves no lock")
    nobody = t.Agent(uid=65534)
    os.mkdir(node.path("private"), 0o755)
    result = nobody.shell("'%s' create '%s'" % (t.for_all_users(LOCKFS), node.path("private", "x")))
    t.same(result.returncode, 77, "create without permission exits with 77")
    nobody.kill()


def cluster_settings(_):
    node = t.Node().start()
    command = ("set", "--cluster", "--mount", node.mount)

    def shown():
        found = dict(line.split("=", 1) for line in lockfs(*command).stdout.splitlines())
        return [found.get(name) for name in ("ttl", "fence", "away", "lockfiles")]

    wanted = ["20", "all", "600", "*.NFSLock a=b"]
    t.same((code(*command, "ttl=20s", "fence=all", "away=10m", "lockfiles=*.NFSLock a=b"), shown()), (0, wanted),
           "set --cluster changes and shows all four settings")
    for args, says in ((("ttl=4", "fence=off"), "5s to 1h"), (("ttl=",), "5s to 1h"), (("away=15d",), "5s to 14d"),
                       (("fence=",), "on, off"), (("lockfiles=a/b",), "lockfs(5)"), (("lockfiles=" + "x" * 5000,), "lockfs(5)"),
                       (("quarantine=",), "only 0"), (("fence=off", "limit=2"), "no setting 'limit'"),
                       (("election_ms=500",), "that can be changed"), (("backup=saved",), "no setting"),
                       (("lockfiles",), "NAME=VALUE"), ((node.path("files"), "fence=off"), "NAME=VALUE")):
        result = lockfs(*command, *args)
        t.same((result.returncode, says in result.stderr, shown()), (64, True, wanted),
               "set --cluster explains why it refuses %.30s, and changes nothing" % " ".join(args).replace(node.mount, "MOUNT"))
    result = lockfs("set", "fence=off", cwd=node.mount)
    t.same((result.returncode, "--cluster" in result.stderr, shown()), (64, True, wanted),
           "set without a lock leaves the cluster alone, and mentions --cluster")
    t.same(code("set", "--mount", node.mount, node.path("files"), "ttl=20"), 64, "set refuses --mount beside a lock")
    t.same((code(*command, "lockfiles="), shown()[3]), (0, None), "an empty value removes all patterns")
    nobody = t.Agent(uid=65534)
    result = nobody.shell("{0} && {0} fence=off".format(" ".join((t.for_all_users(LOCKFS), *command))))
    t.same((result.returncode, "fence=all\n" in result.stdout, "only root" in result.stderr), (77, True, True),
           "an ordinary user sees the settings of the cluster, but cannot change them")
    nobody.kill()
    node.stop()
    for mount, says in ((node.mount, "is not running"), (t.base(), "not on a lockfs")):
        results = [lockfs("set", "--cluster", "--mount", mount, *args) for args in ((), ("ttl=20",))]
        t.same([(result.returncode, says in result.stderr or result.stderr) for result in results], [(69, True)] * 2,
               "set --cluster exits with 69 and says: " + says)


def set_settings(node):
    lock = node.path("changed")
    os.mkdir(lock)
    t.same(code("set", lock, "limit=2", "delay=1"), 0, "lockfs set succeeds")
    t.same((t.cat(lock + "/.limit"), t.cat(lock + "/.delay")), ("2\n", "1\n"), "lockfs set changes the settings")
    t.same(code("set", lock, "limit=-2"), 64, "set exits with 64 for a bad value")
    t.same(code("set", node.path("file"), "limit=2"), 66, "set exits with 66 for a file")
    t.ok("uses those of %s." % node.path("files") in lockfs("set", node.path("files", "x"), "fence=off").stderr,
         "set names the directory whose settings apply to a file")
    t.same(code("set", lock, "delay=0", "colour=blue"), 64, "set exits with 64 for an unknown setting")
    t.same(t.cat(lock + "/.delay"), "1\n", "set with an unknown setting changes no other")
    result = lockfs("set", node.path(), "limit=3")
    t.same((result.returncode, "whose limit is fixed" in result.stderr), (77, True),
           "set exits with 77 for the root's limit")
    nobody = t.Agent(uid=65534)
    result = nobody.shell("'%s' set '%s' limit=5" % (t.for_all_users(LOCKFS), lock))
    t.same((result.returncode, lock in result.stderr, "owner" in result.stderr), (77, True, True),
           "set by another user exits with 77, and names the owner")
    nobody.kill()

    # Each of two holders reads its own token.
    scripts = [t.subprocess.Popen([LOCKFS, "run", "--try", lock, "--", "sh", "-c",
                                   'echo $LOCKFS_TOKEN; cat "$LOCKFS_LOCK/token"; read line'],
                                  stdin=t.subprocess.PIPE, stdout=t.subprocess.PIPE, text=True)
               for _ in range(2)]
    told = [(script.stdout.readline(), script.stdout.readline()) for script in scripts]
    t.ok(all(a == b for a, b in told) and told[0] != told[1],
         "run in a semaphore: `token` is the command's own")
    t.same(lockfs("run", "--try", lock, "--", "true").returncode, 75, "a third run in a semaphore of two exits with 75")
    for script in scripts:
        script.communicate("\n")
    t.same([script.returncode for script in scripts], [0, 0], "both runs in the semaphore end with 0")


@t.without_fencing("the holder of a broken lock asks for its token")
def release(node):
    lock = node.path("broken")
    os.mkdir(lock)
    a, b = t.Agent(), t.Agent()
    t.same(code("release", "--force", lock), 66, "release --force of a free lock exits with 66")
    t.same(code("release", "--force", lock + "/x"), 66, "release --force of a missing claim exits with 66")
    t.same(code("release", "--force", node.mount), 66, "release --force of the root exits with 66")
    for path in (lock, lock + "/na me"):
        fd = a.acquire(lock + "/na me")
        t.same(code("release", "--force", path), 0, "release --force succeeds with the path of the " +
               ("directory" if path == lock else "file"))
        t.fails("ESTALE", "the ioctl for the token after release --force", a.token_of, fd)
        t.same(t.cat(lock + "/holders"), "", "the lock is free after release --force")
        a.close(fd)
    fd, fb = a.flock_file(lock + "/x", t.SHARED), b.flock_file(lock + "/x", t.SHARED)
    for path in (lock, lock + "/x"):
        result = lockfs("release", "--force", "--token", "999999", path)
        t.same((result.returncode, "999999" in result.stderr, "not held" in result.stderr),
               (66, True, False), "release --token of another token exits with 66, and does not call the lock free")
    t.same(code("release", "--force", "--token", str(a.token_of(fd)), lock), 0, "release --force --token succeeds")
    t.fails("ESTALE", "the ioctl for the token after release --token", a.token_of, fd)
    t.ok(b.token_of(fb) > 0, "release --token leaves the other shared claim")
    b.close(fb)
    a.close(fd)
    fd = a.flock_file(node.path("root-file"), t.EXCLUSIVE)
    nobody = t.Agent(uid=65534)
    result = nobody.shell("'%s' release --force '%s'" %
                          (t.for_all_users(LOCKFS), node.path("root-file")))
    t.same((result.returncode, "owner" in result.stderr), (77, True),
           "release by another user exits with 77, and names the owner")
    t.same(code("release", "--force", node.path("root-file")), 0, "release --force of a file in the root succeeds")
    t.fails("ESTALE", "the ioctl for the token after release --force in the root", a.token_of, fd)

    process = t.subprocess.Popen([LOCKFS, "run", lock, "--", "sh", "-c", "trap 'exit 0' TERM;"
                                  "echo begun; while :; do sleep 0.05; done"],
                                 stdout=t.subprocess.PIPE, stderr=t.subprocess.PIPE, text=True)
    process.stdout.readline()
    t.same(code("release", "--force", lock), 0, "release --force of the lock of a `lockfs run` succeeds")
    started = t.time.monotonic()
    t.same(process.wait(30), 70, "a run whose lock is released by force exits with 70, whatever its command returned")
    t.ok(t.time.monotonic() - started < 2 * t.SLOW, "a run whose lock is released by force ends at once")
    t.ok(lock + ": the lock was lost" in process.communicate()[1], "a run says which lock it has lost")
    for agent in (a, b, nobody):
        agent.kill()


@t.without_fencing("the test breaks locks that it holds itself")
def break_lock(node):
    """`lockfs break` is the documented name for `release --force`."""
    fd = t.acquire(node.unlimited("held"))
    result = lockfs("release", node.unlimited("held"))
    t.same((result.returncode, "lockfs break" in result.stderr), (64, True),
           "release without --force names break")
    t.ok(t.token_of(fd) > 0, "release without --force leaves the claim")
    t.same(code("break", "--token", "999999", node.unlimited("held")), 66,
           "break --token of another token exits with 66")
    t.same(code("break", node.unlimited("held")), 0, "lockfs break succeeds")
    t.fails("ESTALE", "the ioctl for the token after lockfs break", t.token_of, fd)
    t.same(code("break", node.unlimited("held")), 66, "break of a free name exits with 66")
    os.close(fd)


def wait(node):
    lock = node.path("awaited")
    os.mkdir(lock)
    t.same(code("wait", lock), 0, "wait for a free lock exits with 0")
    t.same(code("wait", node.path("none", "x")), 66, "wait for a missing lock exits with 66")
    t.same(code("wait", node.mount), 66, "wait for the root exits with 66")
    a = t.Agent()
    master, terminal = os.openpty()
    screen = open(master)
    for path, held in ((lock, lock + "/x"), (node.path("file.lock"), node.path("file.lock"))):
        fd = a.flock_file(held, t.EXCLUSIVE)
        result = lockfs("wait", "--timeout", "0", path)
        t.same((result.returncode, result.stderr), (75, ""), "wait --timeout 0 for a held lock exits silently with 75")
        t.same(lockfs("wait", "-w", "0.3", path).returncode, 75, "wait -w exits with 75 if the lock stays held")
        waiting = t.subprocess.Popen([LOCKFS, "wait", path], stderr=terminal)
        t.ok("waiting for %s: held by" % path in screen.readline(), "wait names the holder on a terminal")
        t.same((waiting.poll(), t.cat(os.path.dirname(held) + "/waiters")), (None, ""),
               "wait does not join the queue")
        last = t.cat(os.path.dirname(held) + "/last")
        a.close(fd)
        t.same(waiting.wait(30 * t.SLOW), 0, "wait exits with 0 when the lock is free")
        t.same(t.cat(os.path.dirname(held) + "/last"), last, "wait acquires nothing")
    screen.close()
    os.close(terminal)
    a.kill()


def ls(_):
    """Uses a new node, so that there are no locks from other parts."""
    node = t.Node().start()
    for name in ("db", "db/shard-1", "private", "odd\nname"):
        os.mkdir(node.path(name))
    os.chmod(node.path("private"), 0o700)
    a, b = t.Agent(), t.Agent()
    for path in ("b.lock", "a.lock", "db/shard-1/x"):
        a.flock_file(node.path(path), t.SHARED)
    b.begin("flock_file", node.path("a.lock"), t.EXCLUSIVE)
    os.mkdir(node.path("files", "made.lock"))
    t.wait_until(lambda: t.cat(node.path("waiters")))
    result = lockfs("ls", node.mount)
    t.same((result.returncode, result.stderr), (0, ""), "lockfs ls succeeds")
    t.note(result.stdout)
    lines = [line[len(node.mount):].split(": ") for line in result.stdout.splitlines()]
    t.same([line[0] for line in lines],
           ["/a.lock", "/b.lock", "/db", "/db/shard-1", "/files/made.lock", "/odd\\012name",
            "/private"], "ls prints a line for each lock")
    t.same([line[0] for line in lines if line[1] == "free"],
           ["/db", "/odd\\012name", "/private"],
           "ls marks the free locks")
    t.ok("PID %d " % a.pid in lines[0][1] and lines[0][1].endswith(", 1 waiting"),
         "ls names the holder, and counts the waiters")
    t.same(lockfs("ls", node.path("db")).stdout.splitlines(),
           [line for line in result.stdout.splitlines() if "/db" in line], "ls of a lock lists only what is below it")
    t.same(len(lockfs("ls", node.path("b.lock")).stdout.splitlines()), 1, "ls of a file prints one line")
    shown = json.loads(lockfs("ls", "--json", node.mount).stdout)
    t.same([(lock["lock"][len(node.mount):], [row["pid"] for row in lock["holders"]],
             [row["pid"] for row in lock["waiters"]]) for lock in shown[:3]],
           [("/a.lock", [a.pid], [b.pid]), ("/b.lock", [a.pid], []), ("/db", [], [])],
           "ls --json lists holders and waiters")
    t.same(json.loads(lockfs("ls", "--json", node.path("files")).stdout)[0]["lock"],
           node.path("files", "made.lock"), "ls --json lists the lockfiles of a directory for files")
    nobody = t.Agent(uid=65534)
    result = nobody.shell("'%s' ls '%s'" % (t.for_all_users(LOCKFS), node.mount))
    t.same((result.returncode, len(result.stdout.splitlines()), "private" in result.stderr),
           (77, len(lines) - 1, True), "ls: 77 where some may not be read, and the others are shown")
    for agent in (a, b, nobody):
        agent.kill()
    node.stop()


def ended_holder(node):
    """flock(1) exits, but a background process has inherited the lock."""
    path = node.path("agent.lock")
    program = t.base() + "/odd\033"
    os.symlink("/bin/sleep", program)
    result = t.shell("flock '%s' sh -c '%s 1000 >/dev/null 2>&1 & echo $!'" % (path, program))
    pid = int(result.stdout)
    t.wait_until(lambda: t.cat("/proc/%d/comm" % pid).startswith("odd"))
    said = lockfs("status", path).stdout
    t.ok("has exited; the file is open in odd? (%d)" % pid in said,
         "status names the process that keeps an ended holder's lock")
    holder = json.loads(lockfs("status", "--json", path).stdout)["holders"][0]
    t.same((holder["ended"], holder["open_in"]), (True, ["odd? (%d)" % pid]),
           "status --json names the process that keeps an ended holder's lock")
    t.ok(", which has exited; another process may have inherited the lock)" in lockfs("ls", path).stdout,
         "ls marks a holder that has ended, and says why its lock can still be in use")
    t.ok(json.loads(lockfs("ls", "--json", path).stdout)[0]["holders"][0].get("ended"),
         "ls --json marks a holder that has ended")
    t.ok("exited: flock" in lockfs("top", "--mount", node.mount).stdout, "top marks a holder that has ended")
    said = lockfs("run", "-n", "--verbose", path, "true").stderr
    t.ok(", which has exited;" in said and "'lockfs status' shows" in said,
         "run --verbose marks a holder that has ended: " + said.strip())
    nobody = t.Agent(uid=65534)
    said = nobody.shell("'%s' status '%s'" % (t.for_all_users(LOCKFS), path)).stdout
    t.ok("has exited; root can see who has the file open" in said,
         "status tells an ordinary user that root can see who has the file open")
    nobody.kill()
    os.kill(pid, 9)
    t.ok(t.comes_true(lambda: "has exited" not in lockfs("status", path).stdout),
         "status shows no ended holder once the last process is killed")
    result = lockfs("ls", "/nope")
    t.same((result.returncode, result.stderr), (69, "lockfs: /nope: no such file or directory\n"),
           "ls of a missing path exits with 69, and says so")


def living_holder(node):
    """The tool does not report a process as ended just because it cannot see it."""
    path = node.path("living.lock")
    holder = t.Agent()
    holder.flock_file(path, t.EXCLUSIVE)
    for name, script in (
            ("beside the holder", "%s"),
            ("in a container", "unshare --pid --fork --mount-proc %s"),
            ("with hidepid", "unshare --mount sh -c 'mount -t proc -o hidepid=2 proc /proc && "
                             "setpriv --reuid 65534 --regid 65534 --clear-groups %s'")):
        said = t.shell(script % ("%s status %s" % (t.for_all_users(LOCKFS), path))).stdout
        t.ok(" %d " % holder.pid in said and "has exited" not in said,
             "status does not call a living holder ended, run " + name)
    holder.kill()


@t.without_fencing("the test breaks locks that it holds itself")
def lockfiles(node):
    """The tool treats each kind of lockfile as held, both in the root and deep inside `files`."""
    deep = node.path("files", "deep")
    pid = str(os.getpid())
    os.makedirs(deep + "/" + pid)
    nobody = t.Agent(uid=65534)
    creators = {"file": lambda path: t.put(path, pid + "\n", t.CLAIM), "directory": os.mkdir,
              "symbolic link": lambda path: os.symlink(pid, path)}
    for kind, directory in [(kind, directory) for kind in creators for directory in (node.mount, deep)
                            if (kind, directory) != ("directory", node.mount)]:
        path = directory + "/job.lock"
        name = "a %s in %s: " % (kind, "files" if directory == deep else "the root")
        creators[kind](path)
        shown = json.loads(lockfs("status", "--json", path).stdout)
        t.same((shown["lock"], shown["exists"], shown["token"], [row["mode"] for row in shown["holders"]]),
               (path, kind, None, ["lockfile"]), name + "status shows the lockfile")
        for asked in (path, directory):
            t.ok(path + ": held by a lockfile of " in lockfs("ls", asked).stdout,
                 name + "the lockfile is shown by ls of " + ("it" if asked == path else "its directory"))
        t.ok(any("job.lock" in line and " lockfile: " in line
                 for line in lockfs("top", "--mount", node.mount).stdout.splitlines()), name + "top shows the lockfile")
        t.same(lockfs("wait", "-w", "0", path).returncode, 75, name + "wait exits with 75")
        result = lockfs("run", path, "--", "true")
        t.same((result.returncode, "lockfile" in result.stderr), (75, True), name + "run does not get in")
        t.same(code("set", path, "ttl=20"), 66, name + "set exits with 66")
        t.same(code("create", path), 75, name + "create exits with 75")
        t.same(code("break", "--token", "999999", path), 66, name + "break --token leaves it")
        result = nobody.shell("'%s' break '%s'" % (t.for_all_users(LOCKFS), path))
        t.same(result.returncode, 77, name + "another user cannot break it")
        t.same((code("break", path), os.path.lexists(path)), (0, False), name + "break removes it")
        t.same(code("break", path), 66, name + "a second break exits with 66")
    t.same(os.listdir(deep), [pid], "break does not follow a link")
    fd = t.acquire(node.path("open.lock"))
    result = lockfs("token", str(fd), pass_fds=[fd])
    t.same((result.returncode, "lockfile" in result.stderr), (66, True), "token says that a lockfile has none")
    os.close(fd)
    nobody.kill()


def many_ended_lockfiles(node):
    """doctor names only the first few, and prints a command that lists all."""
    holder = t.Agent()
    paths = [node.path("left%d.lock" % number) for number in range(4)]
    for path in paths:
        holder.put(path, "%d\n" % holder.pid, t.CLAIM)
    holder.kill()
    t.wait_until(lambda: "in total" in lockfs("doctor", node.mount).stdout)
    advice = re.search(r"lockfs (ls .*)", lockfs("doctor", node.mount).stdout)[1]
    listed = t.shell("'%s' %s" % (LOCKFS, advice)).stdout
    t.same([path for path in paths if os.path.basename(path) not in listed], [],
           "the command that doctor advises lists all lockfiles whose holders have exited")
    for path in paths:
        lockfs("break", path)


def unfenced_lockfiles(node):
    holder, path = t.Agent(), node.path("files", "marked.lock")
    for fence, content, marked in ("off", holder.pid, True), ("on", "", True), ("on", holder.pid, False):
        holder.put(node.path("files", ".fence"), fence)
        holder.put(path, str(content), t.CLAIM)
        t.same(("; unfenced: " in lockfs("ls", path).stdout,
                json.loads(lockfs("ls", "--json", path).stdout)[0]["holders"][0].get("unfenced", False)), (marked, marked),
               "ls %s a lockfile %s a PID under fence %s" % ("marks" if marked else "does not mark", "with" if content else "without", fence))
        holder.unlink(path)


def broken_lockfile(node):
    path = node.path("files", "read.lock")
    fd = os.open(path, os.O_RDWR | os.O_CREAT | os.O_EXCL)
    os.write(fd, b"mine")
    lockfs("break", path)
    t.same((os.pread(fd, 9, 0), os.fstat(fd).st_nlink), (b"mine", 0), "a broken lockfile can be read through a descriptor")
    reopened = os.open("/proc/self/fd/%d" % fd, os.O_RDONLY)
    t.fails("ESTALE", "writing a broken lockfile", os.write, fd, b"x")
    t.fails("ESTALE", "touching a broken lockfile", os.utime, fd)
    t.fails("ESTALE", "locking a broken lockfile", t.flock, fd, t.EXCLUSIVE)
    t.fails("ESTALE", "locking a broken lockfile that was opened again", t.flock, reopened, t.EXCLUSIVE)
    os.close(reopened)
    os.close(fd)


def ended_lockfiles(node):
    """A script has ended without removing its lockfile."""
    nobody = t.Agent(uid=65534)
    for path in (node.path("left.lock"), node.path("files", "left over.lock")):
        name = os.path.basename(path) + ": "
        holder = t.Agent()
        holder.put(path, "%d\n" % holder.pid, t.CLAIM)
        t.same(("exited" in lockfs("ls", path).stdout, path in lockfs("doctor", node.mount).stdout,
                lockfs("run", "-n", path, "true").stderr), (False, False, ""),
               name + "ls, doctor and run do not complain of a living holder")
        words = "PID %d on node %s, which has exited)" % (holder.pid, t.status(node)["node"])
        holder.kill()
        t.ok(t.comes_true(lambda: words in lockfs("ls", path).stdout), name + "ls says that the holder has ended")
        t.same(json.loads(lockfs("ls", "--json", path).stdout)[0]["holders"][0].get("ended"), True,
               name + "ls --json says that the holder has ended")
        t.ok("remove the lockfile with 'lockfs break'" in lockfs("status", path).stdout, name + "status gives the remedy")
        t.ok(" exited lockfile: " in lockfs("top", "--mount", node.mount).stdout, name + "top marks the lockfile")
        for options in ([], ["-n"], ["--verbose", "-n"]):
            result = lockfs("run", *options, path, "true")
            t.same((result.returncode, words in result.stderr, "lockfs break" in result.stderr), (75, True, True),
                   name + "run %s names the holder and the remedy" % options)
        for user, shell in (("root", t.shell), ("a user", nobody.shell)):
            said = shell("'%s' doctor '%s'" % (t.for_all_users(LOCKFS), node.mount)).stdout
            t.ok(path + " is a lockfile of " in said and words in said, name + "doctor names the lockfile to " + user)
        messages = os.path.join(t.base(), "retry-messages")
        with open(messages, "w") as output:
            waiter = subprocess.Popen([LOCKFS, "run", "--retry-every", "100ms", path, "true"], stderr=output)
        t.ok(t.comes_true(lambda: words in t.cat(messages)), name + "run --retry-every names the holder while it waits")
        t.ok("child" in lockfs("ls", path).stdout and "child" in lockfs("status", path).stdout,
             name + "ls and status warn of the holder's children")
        t.same(code("break", path), 0, name + "break removes the lockfile")
        t.same((waiter.wait(60 * t.SLOW), t.cat(messages).count("\n")), (0, 1),
               name + "run --retry-every runs its command after one message")
        t.ok("remove it with 'lockfs break'" in lockfs("status", path).stdout,
             name + "status advises break for the file that run has left, since rm may hit a new holder")
        os.unlink(path)
    nobody.kill()
    t.shell("cd '%s'; set -C; for i in 1 2 3 4 5; do echo $$ >left$i.lock; done; echo x >left6.lock" % node.mount)
    t.wait_until(lambda: t.cat(node.path("holders")).count(" ended") == 5 and "left6" not in t.cat(node.path("holders")))
    said = lockfs("doctor", node.mount).stdout
    t.same((said.count(" is a lockfile of "), "holders of 5 lockfiles" in said), (3, True),
           "doctor names three lockfiles, and counts all")
    for command in ("status", "break", "log"):
        result = lockfs(command, node.path("left6.lock"))
        t.ok("an ordinary file" in result.stdout + result.stderr, command + " says what a lockfile without a PID has become")
    t.shell("rm '%s'/left?.lock" % node.mount)


def ordinary_names(node):
    """Names that exist but are not held, such as ordinary files, directories and symbolic links."""
    creator = t.status(node)["node"]
    os.mkdir(node.path("files", "folder"))
    os.symlink(".", node.path("files", "folder", "link"))
    os.symlink("nowhere", node.path("link"))
    t.put(node.path("data"), "x", t.PLAIN)
    for name, kind in (("files/folder", "directory"), ("files/folder/link", "symbolic link"),
                       ("link", "symbolic link"), ("data", "file")):
        path = node.path(name)
        t.same(lockfs("ls", path).stdout, "%s: free, but exists as a %s created on node %s\n" % (path, kind, creator),
               "ls shows kind and creator of " + name)
        shown = pairs(lockfs("status", path).stdout.split("\n\n")[0])
        t.same((shown["exists"], shown["creator"]), ("as a " + kind, creator), "status shows kind and creator of " + name)
        t.same((code("break", path), os.path.lexists(path)), (66, True), "break leaves " + name)
        t.same(code("run", "-n", path, "true"), 0 if kind == "file" else 66,
               "run -n locks only a file, and refuses other kinds " + name)
    for name in ("idle.lock", "files/idle.lock"):
        path = node.path(name)
        t.same((code("run", path, "true"), code("break", "--token", "1", path)), (0, 66), "break --token leaves " + name)
        t.same(lockfs("ls", path).stdout, path + ": free\n", "ls calls the file that run has left just free: " + name)
        result = lockfs("break", path)
        t.same((result.returncode, "removed" in result.stderr, os.path.exists(path)), (0, True, False),
               "break removes the empty file that run has left: " + name)
    t.same(lockfs("ls", node.path("absent")).stdout, node.path("absent") + ": free\n", "ls calls an absent name free")
    result = lockfs("create", node.path("files", "new"))
    t.same((result.returncode, os.path.exists(node.path("files", "new"))), (66, False),
           "create makes no lock in a directory for files")
    result = lockfs("create", "--files", node.path("files", "new"))
    t.same((result.returncode, "with mkdir" in result.stderr), (66, True), "create --files advises mkdir in a directory for files")
    path = node.path(".lockfs")
    for args in (("status", path), ("check", path, "1"), ("run", path, "true"),
                 ("release", "--force", path)):
        result = lockfs(*args)
        t.same((result.returncode, "holds the control files" in result.stderr), (66, True),
               ".lockfs is no lock: lockfs %s: 66" % args[0])


def installs(_):
    """make install, with the manual and the completion."""
    root = os.path.join(t.base(), "root")
    clean = {key: value for key, value in os.environ.items() if not key.startswith("MAKE")}
    built = os.stat(t.BUILD + "/flags").st_mtime_ns
    result = t.run(["make", "-s", "-C", t.REPOSITORY, "BUILD=" + t.BUILD, "--old-file=all", "install",
                    "DESTDIR=" + root, "PREFIX=/usr"], env=clean)
    t.same(os.stat(t.BUILD + "/flags").st_mtime_ns, built, "this test leaves the build alone, which other tests use")
    t.same((result.returncode, result.stderr), (0, ""), "make install succeeds")
    installed = sorted(os.path.relpath(os.path.join(where, name), root + "/usr")
                       for where, _, names in os.walk(root) for name in names)
    t.same(installed, sorted(["../etc/lockfs/lockfsd.conf", "bin/lockfs", "libexec/lockfs/lockfs-web", "sbin/lockfsd",
                              "include/lockfs.h",
                              "lib/systemd/system/lockfsd.service", "lib/systemd/system/lockfs-services.target",
                              "share/man/man1/lockfs.1", "share/man/man5/lockfs.5",
                              "share/man/man7/lockfs.7", "share/man/man8/lockfsd.8",
                              "sbin/mount.fuse.lockfs", "share/zsh/site-functions/_lockfs",
                              "share/bash-completion/completions/lockfs",
                              "share/bash-completion/completions/lockfsd",
                              "share/fish/vendor_completions.d/lockfs.fish",
                              "share/fish/vendor_completions.d/lockfsd.fish",
                              *("share/doc/lockfs/" + name
                                for pattern in ("README.md", "SECURITY.md", "CHANGELOG.md", "docs/*.md", "docs/images/*")
                                for name in glob.glob(pattern, root_dir=t.REPOSITORY))]),
           "make install installs exactly the expected files")
    for name in ("man1/lockfs.1", "man5/lockfs.5", "man7/lockfs.7", "man8/lockfsd.8"):
        path = root + "/usr/share/man/" + name
        result = t.run(["groff", "-mandoc", "-Tutf8", "-ww", path])
        t.same((result.returncode, result.stderr), (0, ""), "groff has no warnings for " + name)
    text = t.run(["groff", "-mandoc", "-Tascii", "-P-cbou",
                  root + "/usr/share/man/man1/lockfs.1"]).stdout
    missing = []
    for command in COMMANDS:
        for word in lockfs(command, "--help").stdout.split():
            if word.startswith("--") and word.strip(",.'") not in text and word != "--":
                missing.append(word)
    t.same(missing, [], "lockfs(1) has every option of --help")
    text = t.run(["groff", "-mandoc", "-Tascii", "-P-cbou",
                  root + "/usr/share/man/man8/lockfsd.8"]).stdout
    options = [word.strip(",)") for word in t.run([t.LOCKFSD, "--help"]).stdout.split()
               if word.startswith("--")]
    t.same([word for word in options if word not in text], [], "lockfsd(8) has every option of --help")
    synopsis = text[text.index("SYNOPSIS"):text.index("DESCRIPTION")]
    t.same({word for word in options if word not in synopsis} - {"--foreground", "--help", "--version"},
           set(), "the synopsis of lockfsd(8) has every option of --help")


def test():
    node = t.Node().start()
    for part in (helps, suggestions, wrong_usage, elsewhere, dead, hangs, status, reserved, token_and_check, create,
                 set_settings, release, break_lock, wait, ls, ended_holder, living_holder, lockfiles,
                 ended_lockfiles, many_ended_lockfiles, unfenced_lockfiles, broken_lockfile, ordinary_names,
                 cluster_settings, installs):
        t.note(part.__name__)
        part(node)


t.main(test, old=33)
