#!/usr/bin/python3 -B
"""Tests manual claims, by running `lockfs lock` and `lockfs unlock` and checking what the other subcommands show."""

import fcntl
import json
import os
import re
import signal
import subprocess

import documents
import lockfs_test as t

NOBODY, DAEMON = 65534, 1
WHY = "disk swap, ask Zoë"


def argv(*words, uid=None):
    user = ["setpriv", "--reuid=%d" % uid, "--regid=%d" % uid, "--clear-groups"] if uid else []
    return [*user, t.for_all_users(t.BUILD + "/lockfs"), *words]


def lockfs(*words, uid=None, **named):
    return t.run(argv(*words, uid=uid), **named)


def lock(path, *words, **named):
    return lockfs("lock", path, "--reason", WHY, *words, **named)


class Started:
    """A subcommand in the background."""

    def __init__(self, *words, **named):
        self.log = "%s/said-%d" % (t.base(), len(os.listdir(t.base())))
        with open(self.log, "w") as log:
            self.process = subprocess.Popen(argv(*words), stdout=subprocess.PIPE, stderr=log, text=True, **named)

    def says(self, text):
        return t.comes_true(lambda: text in t.cat(self.log))

    def end(self):
        out = self.process.communicate(timeout=60 * t.SLOW)[0]
        return self.process.returncode, out


def start_lock(path, *words, **named):
    return Started("lock", path, "--reason", WHY, *words, **named)


def claims(path, kind="holders"):
    return json.loads(lockfs("status", "--json", path).stdout)[kind]


def check_result(result, code, words, name):
    said = result.stdout + result.stderr
    t.same((result.returncode, [word for word in words if word not in said] and said), (code, []), name)


def lifecycle(node, path, *options):
    me = "root@" + t.status(node)["node"]
    name = os.path.basename(path) + ": "
    first = lock(path, "--for", "8h", *options)
    t.same((first.returncode, first.stderr, first.stdout), (0, "", "%d\n" % claims(path)[0]["token"]),
           name + "lock prints the token and nothing else")
    claim = claims(path)[0]
    t.same((claim["mode"], claim["pid"], claim["holder"], claim["reason"], 28000 < claim["left"] <= 28800),
           ("manual", None, me, WHY, True), name + "status --json has holder, reason and the seconds left")
    for command in ("ls", "status"):
        check_result(lockfs(command, path), 0, (me, WHY, " left"), name + command + " shows by whom, why and how long")
    check_result(lockfs("top", "--mount", node.mount), 0, ("manual", me), name + "top shows by whom")
    check_result(lockfs("run", "--try", path, "true"), 75, (me, WHY), name + "run --try says by whom and why, also in a script")
    check_result(lockfs("wait", "-w", "0", path), 75, (me, WHY), name + "wait says by whom and why, also in a script")
    check_result(lock(path, "--try", "--holder", "other"), 75, (me, WHY), name + "another holder is kept out")
    check_result(lock(path, "-w", "200ms", "--holder", "other"), 75, (me, WHY), name + "another holder's --timeout passes")
    check_result(lock(path, "--try"), 75, (me, WHY), name + "a second pipeline of the same user and machine is kept out")
    again = lockfs("lock", "--renew", "--reason", "still", path)
    t.same((again.returncode, again.stdout, [(row["reason"], row.get("left")) for row in claims(path)]),
           (0, first.stdout, [("still", None)]), name + "--renew keeps the token, and replaces reason and time")
    check_result(lockfs("unlock", "--holder", "other", path), 75, (me, "still", "--holder '%s'" % me, "lockfs break"),
                 name + "unlock by another holder says who, why and what to do")
    check_result(lockfs("unlock", path), 0, (), name + "unlock succeeds")
    check_result(lock(path, "--renew"), 70, ("not renewed",), name + "--renew fails if the lock was lost")
    second = lock(path).stdout.strip()
    check_result(lock(path, "--renew", "--token", first.stdout.strip()), 70, ("not renewed",), name + "--renew --token does not take a later claim")
    check_result(lockfs("unlock", "--token", first.stdout.strip(), path), 75, (me,), name + "unlock --token spares a later claim")
    check_result(lockfs("unlock", "--token", second, path), 0, (), name + "unlock --token ends its claim")
    check_result(lockfs("unlock", path), 1, ("free",), name + "a repeated unlock exits with 1")
    t.same(lockfs("run", "--try", path, "true").returncode, 0, name + "run gets the lock after unlock")


def lifecycles(node):
    lifecycle(node, node.path("file.lock"))
    lifecycle(node, node.path("directory"), "--slots", "1")
    check_result(lockfs("unlock", node.path("never")), 1, ("free", "no such file", "lockfs ls"),
                 "unlock of a mistyped name exits with 1, and says that there is no such file")
    t.ok(not os.path.exists(node.path("never")), "unlock makes no file")
    before = int(t.status(node)["applied_index"])
    check_result(lockfs("unlock", node.path("directory")), 1, ("free",), "unlock of a free directory exits with 1")
    t.ok(int(t.status(node)["applied_index"]) > before,
         "unlock of a free directory goes through the log, behind any lock with an unknown outcome")
    check_result(lock(node.path("files", "x")), 69, ("directory of ordinary files",), "lock refuses a name below files")
    t.same(os.listdir(node.path("files")), [], "lock leaves no file below files")
    t.same(lock(node.path("short"), "--for", "200ms").returncode, 0, "lock --for 200ms succeeds")
    t.same(lockfs("wait", "-w", "30", node.path("short")).returncode, 0, "the claim ends when its time is over")
    lock(node.path("broken"))
    check_result(lockfs("break", node.path("broken")), 0, ("root@", WHY), "break says whose manual claim it has ended")
    t.same(claims(node.path("broken")), [], "break ends a manual claim")
    lock(node.path("linked"))
    os.link(node.path("linked"), node.path("link"))
    check_result(lockfs("wait", "-w", "0", node.path("link")), 75, (WHY,), "wait sees the claim by another name of its file")
    t.same((lockfs("break", node.path("link")).returncode, claims(node.path("linked"))), (0, []),
           "break ends a manual claim by another name of its file")
    with open("/dev/full", "w") as full:
        result = lock(node.path("full"), stdout=full)
    t.same((result.returncode, "locked" in result.stderr), (71, True), "lock says that it holds the lock if it cannot print the token")


def leftovers(node):
    """`lockfs lock` must not leave its file behind, which would block programs that use the name as a lockfile."""
    path = node.path("old.lock")

    def is_excluded():
        return t.shell("set -C; : >%s && rm %s" % (path, path)).returncode != 0

    for end in ("unlock", "break"):
        lock(path)
        t.ok(is_excluded(), "a manual claim keeps O_EXCL out until " + end)
        lockfs(end, path)
        t.ok(not is_excluded(), "O_EXCL gets the name after " + end)
    lock(path, "--for", "100ms")
    t.ok(t.comes_true(lambda: not is_excluded()), "O_EXCL gets the name when the time is over")
    lockfs("run", path, "true")
    lock(path)
    lockfs("unlock", path)
    t.ok(os.path.exists(path), "a file that lock has not made stays")


def bad_input(node):
    path = node.path("bad")
    for option, values in (("--reason", ("", " ", "x" * 256, "x" * 100000, "a\nb", "\033[2J")),
                           ("--holder", ("", "x" * 128, "a\tb")),
                           ("--for", ("", "0s", "8", "-1h", "soon", "99999d")),
                           ("--slots", ("0",)), ("--timeout", ("x",))):
        for value in values:
            result = lock(path, option, value)
            t.same((result.returncode, option + ":" in result.stderr, len(result.stderr) < 300), (64, True, True),
                   "lock refuses %s %r" % (option, value[:12]))
    check_result(lockfs("lock", path), 64, ("--reason",), "lock wants a reason")
    check_result(lockfs("lock", path, "--reason", "two", "words"), 64, ("quote a reason",), "lock refuses a reason without quotes")
    check_result(lockfs("unlock", path, "--holder", ""), 64, ("--holder",), "unlock refuses an empty holder")
    t.ok(not os.path.exists(path), "bad input makes no file")
    for command in (("lock", "--reason", "x"), ("unlock",)):
        check_result(lockfs(*command, t.base() + "/plain"), 69, ("not on a lockfs",), command[0] + " refuses a plain directory")
        check_result(lockfs(*command, "deploy", cwd=t.base()), 69, ("full path", "/deploy"), command[0] + " says how a bare name is completed")
    check_result(lockfs("run", "--once-per", "day", "--", "true"), 64, ("lock is missing",), "run says that it is the lock that is missing")
    check_result(lockfs("run", "--", "ls", "-l"), 64, ("lock is missing",), "run says so, too, if the command has an option")
    check_result(lockfs("run", node.path("one"), node.path("two"), "--", "true"), 127, ("--also",),
                 "run says how to name a second lock")
    holder, reason = "/%é " * 25, "é" * 127
    path = node.path("odd")
    t.same(lockfs("lock", path, "--slots", "1", "--holder", holder, "--reason", reason).returncode, 0, "lock accepts a long holder and reason with unusual characters")
    check_result(lockfs("ls", path), 0, (holder, reason), "ls shows long odd texts whole")
    t.same(lockfs("unlock", path, "--holder", holder).returncode, 0, "unlock takes a long odd holder")


def slots(node):
    path = node.path("slots")
    ends = [one.end() for one in [start_lock(path, "--slots", "2", "--try", "--holder", "a") for _ in range(4)]]
    t.same((ends, len(claims(path))), ([(0, ends[0][1])] * 4, 1), "four of one holder at once share one token and one slot")
    t.same([lock(path, "--try", "--holder", holder).returncode for holder in "bca"], [0, 75, 0], "the limit counts holders")
    lockfs("unlock", path, "--holder", "a")
    t.same([row["holder"] for row in claims(path)], ["b"], "unlock frees only its own slot")
    # Which of the four has won decides whether b has slot 1 or 2.
    t.same(sorted([claims(path)[0]["slot"], int(lockfs("run", path, "printenv", "LOCKFS_SLOT").stdout)]), [1, 2],
           "a run gets the slot that no manual claim has")

    path = node.path("environments")
    taken = [lock(path, "--slots", "3") for _ in range(2)]
    t.same(([result.stderr.split()[-1] for result in taken], [row["slot"] for row in claims(path)]), (["1", "2"], [1, 2]),
           "two pipelines on one runner get a slot each, and can learn which")
    check_result(lockfs("unlock", path), 64, ("--token",), "unlock does not guess which of them is meant")
    lockfs("unlock", "--token", taken[0].stdout.strip(), path)
    t.same([row["slot"] for row in claims(path)], [2], "unlock --token frees its own slot")
    t.same(([lock(path + "/x", "--try").returncode for _ in range(3)], len(claims(path))), ([0, 0, 75], 3),
           "pipelines that name the same file in a pool get a slot each")


def pipelines(node):
    """The two recipes of docs/recipes.md, step by step, for two pipelines on one runner."""
    def steps(title):
        return re.split("^# .*\n", documents.example(title).replace("/locks", node.mount), flags=re.M)[1:]

    def pipeline(name):
        folder = os.path.join(t.base(), name)
        os.mkdir(folder)
        os.symlink("/bin/true", folder + "/deploy.sh")
        # A runner reads a step's output to its end, as `cat` does here.
        return lambda step: subprocess.Popen(["bash", "-o", "pipefail", "-c", 'sh -c "$0" 2>&1 | cat >>log', step], cwd=folder,
                                             env=dict(os.environ, PATH=t.BUILD + ":" + os.environ["PATH"], PIPELINE=name))

    first, work, last = steps("A lock across the steps of a CI job")
    one, two = pipeline("steps-1"), pipeline("steps-2")
    t.same([one(first).wait(), one(work).wait()], [0, 0], "the lock lasts across steps")
    waiting = two(first)
    t.wait_until(lambda: claims(node.path("deploy.lock"), "waiters"))
    t.same([one(last).wait(), waiting.wait(), one(work).wait() != 0, two(work).wait(), two(last).wait()], [0, 0, True, 0, 0],
           "the second pipeline begins after the last step of the first")
    t.same([one("set -e\n" + step).wait() for step in (first, work, last)], [0, 0, 0], "a workspace can be used again")

    first, work, last = steps("A lock across the jobs of a CI pipeline")
    one, two = pipeline("jobs-1"), pipeline("jobs-2")
    t.same([run(step).wait() for run, step in ((one, first), (two, first), (two, last), (one, work), (one, last), (one, work))],
           [0, 75, 0, 0, 0, 70], "a refused pipeline's clean-up frees nothing, and a job does not go on without the lock")


def holder_has_gone(node):
    """
    The holder may release after the refusal, but before the tool reads `holders`. An empty `holders`
    simulates that.
    """
    path = node.path("brief")
    os.mkdir(path)
    lock(path, "--holder", "first")
    result = t.run(["unshare", "--mount", "sh", "-ec", 'mount --bind /dev/null "$0/holders"; exec "$@"', path,
                    *argv("lock", "--try", "--reason", WHY, path)])
    check_result(result, 75, ["was held a moment ago, and is now free\n"], "lock --try explains a refusal whose holder has gone")
    lockfs("unlock", path, "--holder", "first")


def queue(node):
    path = node.path("queue")
    lock(path, "--holder", "first")
    quitter = start_lock(path, "--holder", "quitter")
    t.ok(quitter.says("first"), "a waiting lock says for whom it waits")
    t.same([row["reason"] for row in claims(path, "waiters")], [WHY], "others see the reason of a waiting lock")
    twins = [start_lock(path, "--holder", "twin") for _ in range(2)]
    t.wait_until(lambda: len(claims(path, "waiters")) == 3)
    run = Started("run", path, "true")
    t.ok(run.says(WHY), "a waiting run says why it is kept out, also in a script")
    quitter.process.terminate()
    t.same((quitter.end(), "may have" in t.cat(quitter.log)), ((-signal.SIGTERM, ""), False), "SIGTERM ends a waiting lock")
    t.wait_until(lambda: len(claims(path, "waiters")) == 3)
    lockfs("unlock", path, "--holder", "first")
    t.same([twin.end() for twin in twins], [(0, "%d\n" % claims(path)[0]["token"])] * 2,
           "a waiter succeeds when another one of its holder is granted")
    lockfs("unlock", path, "--holder", "twin")
    t.same((run.end()[0], claims(path)), (0, []), "run follows, and the ended wait has left nothing")


def halfway(node):
    """A preloaded library pauses `lockfs lock` after its flock, but before it makes the claim manual."""
    path, flag = node.path("halfway"), t.base() + "/flag"

    def start_first():
        t.put(flag, "", t.PLAIN | os.O_TRUNC)
        first = start_lock(path, "--holder", "me", env=dict(os.environ, LOCKFS_TEST_FLAG=flag, **t.preload("hold_keep")))
        t.wait_until(lambda: t.cat(flag))
        return first

    first = start_first()
    first.process.terminate()
    t.same((first.end()[0], "may have been taken" in t.cat(first.log)), (-signal.SIGTERM, True),
           "a signal in the last step says that the lock may be held")
    t.wait_until(lambda: not claims(path))
    first = start_first()
    second = start_lock(path, "--holder", "me", "--try")
    t.ok(second.says("waiting for"), "--try waits for a lock of its user that is in flight")
    os.unlink(flag)
    t.same([first.end(), second.end()], [(0, "%d\n" % claims(path)[0]["token"])] * 2,
           "two locks of one holder at once get the same token")
    lockfs("unlock", "--holder", "me", path)
    first = start_first()
    second = start_lock(path, "--holder", "me", "--timeout", "1s")
    t.comes_true(lambda: claims(path, "waiters"), 3)  # a busy machine may miss the whole wait
    t.wait_until(lambda: not claims(path, "waiters"))
    os.unlink(flag)
    t.same([first.end(), second.end()], [(0, "%d\n" % claims(path)[0]["token"])] * 2,
           "a --timeout that ends while its holder takes the lock is no failure")


def readers(node):
    path, lockfile = node.path("roots"), node.path("roots.lock")
    reader = argv(uid=NOBODY)[:-1]
    member = [*reader[:-1], "--groups=0"]
    t.shell("umask 002; : >%s; set -C; echo $$ >%s" % (path, lockfile))
    check_result(lock(path, uid=NOBODY), 77, ("write permission",), "a reader cannot lock by hand")
    check_result(lockfs("run", "--ttl", "1h", path, "true", uid=NOBODY), 77, ("write permission",), "a reader cannot choose a TTL")
    t.same([t.run([*member, *argv(*words)]).returncode for words in (("lock", path, "--reason", WHY), ("unlock", path))], [0, 0],
           "write permission through a supplementary group is enough for a manual claim")
    for user, role, name in ((reader, b"lockfile", "a lockfile remains a lockfile after a reader's flock"),
                             (member, b"lockfile", "a lockfile remains a lockfile after a writer's flock")):
        code = t.run([*user, "sh", "-c", "flock -s 0 <" + lockfile]).returncode
        t.same((code, t.outcome(os.getxattr, lockfile, "user.lockfs.role")), (0, role), name)
    lock(node.path("made"))
    check_result(lock(node.path("made"), "--try", uid=NOBODY), 75, (WHY,), "any user may ask for a file that lock has made")
    lockfs("unlock", node.path("made"))


def users(node):
    t.same(lockfs("run", node.path("unreadable"), "true", uid=NOBODY, umask=0o477).returncode, 0,
           "run locks a new file that the umask makes unreadable")
    path = node.path("shared")
    lockfs("create", "--mode", "1777", path)
    t.same(lock(path, "--holder", "team", uid=NOBODY).returncode, 0, "an ordinary user locks")
    t.ok("%d cluster manual_claims 1\n" % NOBODY in t.cat(node.path(".lockfs", "users")),
         ".lockfs/users counts a user's manual claim")
    t.ok('lockfs_limit{what="manual_claims"} 4096\n' in t.cat(node.path(".lockfs", "metrics")),
         "the metrics have the limit of manual claims")
    t.same(lock(path, "--try", "--holder", "team", uid=DAEMON).returncode, 75, "another user is not the same holder")
    check_result(lockfs("unlock", "--holder", "team", path, uid=DAEMON), 75, ("nobody", "lockfs break"), "another user cannot unlock")
    check_result(lockfs("unlock", path), 75, ("team", "--holder"), "root does not unlock for another user by mistake")
    t.same((lockfs("unlock", "--holder", "team", path).returncode, claims(path)), (0, []), "root unlocks by --holder")
    check_result(lockfs("log", path), 0, ("unlocked  shared by root on ",), "the log says who has unlocked another user's claim")
    lock(node.path("theirs"), uid=NOBODY)
    check_result(lockfs("run", node.path("theirs"), "true"), 77, ("--any-owner", WHY), "run tells of a freeze in a file that it does not trust")
    check_result(lock(node.path("theirs"), uid=DAEMON), 77, ("--any-owner", WHY), "lock tells of a freeze in a file that it does not trust")
    lockfs("unlock", node.path("theirs"), uid=NOBODY)
    t.same(lockfs("run", node.path("theirs"), "true").returncode, 0, "a user's freeze leaves nothing that keeps others out")
    os.chown(node.path("theirs"), NOBODY, NOBODY)
    os.chmod(node.path("theirs"), 0o666)
    t.same([lock(node.path("theirs"), *more, uid=DAEMON).returncode for more in ((), ("--any-owner",))], [77, 0],
           "lock trusts another user's file only with --any-owner")


def freeze(node):
    """The commands of examples/README.md, each as the user that it names."""
    with open(t.REPOSITORY + "/examples/README.md") as file:
        block = file.read().partition("**Freezing deployments**")[2].split("\n\n")[1]
    steps = re.findall(r"^    (\w+)\$ (.*)$", block, re.M)
    t.put(t.base() + "/deploy.sh", "#!/bin/sh\necho deployed\n", t.PLAIN)
    os.chmod(t.base() + "/deploy.sh", 0o755)
    results = []
    for user, line in steps:
        uid = {"root": None, "alice": NOBODY, "ci": DAEMON}[user]
        results.append(t.run([*argv(uid=uid)[:-1], "sh", "-c", line.replace("/locks", node.mount)], cwd=t.base(),
                             env=dict(os.environ, PATH=t.base() + ":" + os.environ["PATH"])))
    t.same([(result.returncode, result.stdout == "deployed\n") for result in results],
           [(0, False), (0, False), (75, False), (0, False), (0, True)], "a freeze keeps deployments out until it ends")
    name = t.status(node)["node"]
    shown = re.search(r"^    (lockfs: .*)$", block, re.M)[1].replace("/locks", node.mount)
    said = results[2].stderr.strip().replace("nobody", "alice").replace("@" + name, "@web1").replace("node " + name, "node web1")
    times = r" for \d.* left"
    t.same(re.sub(times, "", said), re.sub(times, "", shown), "the deployment says what examples/README.md shows")


def refusals(node):
    """This part stops the daemon."""
    path, old = node.path("refused.lock"), node.path("there")
    t.same((lockfs("run", "--ttl", "1ms", path, "true").returncode, os.path.exists(path)), (64, False), "a run with a wrong TTL leaves no file")
    lockfs("create", old)
    with open(node.path("held"), "w") as held:
        fcntl.flock(held, fcntl.LOCK_EX)
        node.process.terminate()
        t.wait_until(lambda: t.status(node)["state"] == "draining")
        for words in (("lock", "--reason", WHY, path), ("run", path, "true"), ("lock", "--slots", "2", "--reason", WHY, path)):
            t.same((lockfs(*words).returncode, os.path.exists(path)), (69, False), "a refused %s leaves nothing" % words[0])
        t.same((lockfs("run", node.path("files", "x.lock"), "true").returncode, os.listdir(node.path("files"))), (69, []),
               "a refused run leaves nothing below files")
        t.same((lock(old, "--slots", "1").returncode, os.path.exists(old)), (69, True), "a lock that was there before stays")
    node.wait()


def body():
    node = t.Node().start()
    t.wait_until(lambda: "unnamed" not in t.status(node))
    for part in (lifecycles, leftovers, bad_input, slots, pipelines, holder_has_gone, queue, halfway, readers, users, freeze, refusals):
        t.note(part.__name__)
        part(node)


t.main(body)
