#!/usr/bin/python3 -B
"""Reads the files in `.lockfs` with ordinary programs, and checks their contents."""

import json
import os
import re
import signal
import socket
import stat
import subprocess

import lockfs_test as t

NOBODY = 65534
EVENT_RING_BYTES = 1 << 20
PEER_COUNTERS = ["lockfs_peer_%s_total" % name for name in (
    "messages_sent", "bytes_sent", "writes", "messages_dropped", "messages_received",
    "bytes_received", "connects")]
HOST = socket.gethostname()
FILES = ("backup", "events", "history", "jobs", "locks", "members", "metrics", "settings", "status", "users")


def file(node, name):
    return node.path(".lockfs", name)


def plain_text(text):
    """Decodes the octal escapes of `holders`, `locks` and `events` into bytes."""
    parts = re.sub(r"\\([0-7]{3})", lambda match: chr(int(match[1], 8)), text)
    return parts.encode("latin-1")


def events(node):
    """Returns all events in `.lockfs/events`. Each line must be valid JSON."""
    return [json.loads(line) for line in t.cat(file(node, "events")).splitlines()]


def find_events(node, **wanted):
    """Returns the events whose fields have these values."""
    return [event for event in events(node)
            if all(event.get(key) == value for key, value in wanted.items())]


# ---- who may read what


def modes(node):
    node.put("away 300", ".lockfs", "settings")  # so that the history is not empty
    user = t.Agent(uid=NOBODY)
    t.same(stat.S_IMODE(os.stat(file(node, "jobs")).st_mode), 0o666, "everybody may open jobs")
    for name in sorted(set(FILES) - {"jobs"}):
        info = os.stat(file(node, name))
        private = name in ("backup", "events")
        mode = 0o400 if private else 0o644 if name in ("settings", "members") else 0o444
        if name in ("history", "locks"):
            mode = 0o666
        t.same((stat.S_IMODE(info.st_mode), info.st_uid), (mode, 0), "mode and owner are right for " + name)
        if private:
            t.fails("EACCES", "a user's read of " + name, user.cat, file(node, name))
        else:
            t.ok(user.cat(file(node, name)), "a user reads " + name)
        if name in ("settings", "members"):
            t.fails("EACCES", "a user's write to settings or members", user.put, file(node, name), "ttl 20\n")
        elif name in ("history", "locks"):
            t.fails("EINVAL", "writing another line than a start to " + name, t.put, file(node, name), "holder 1\n")
        else:
            t.fails("EPERM", "root's write to " + name, t.put, file(node, name), "x")
    said = user.shell("'%s' member --mount '%s' add" % (t.for_all_users(t.BUILD + "/lockfs"), node.mount))
    t.same((said.returncode, said.stderr), (77, "lockfs: only root may change the members\n"),
           "lockfs member tells a user that only root may add a member")
    said = user.shell("'%s' member --mount '%s' list" % (t.for_all_users(t.BUILD + "/lockfs"), node.mount))
    t.same((said.returncode, said.stdout[:4]), (0, "NAME"), "lockfs member list shows the members")
    user.kill()
    before = {name: t.cat(file(node, name)) for name in ("locks", "events")}
    result = t.run(["rm", "-rf", node.path(".lockfs")])
    t.note(result.stderr)
    t.same(sorted(os.listdir(node.path(".lockfs"))), sorted(FILES), "rm -rf removes no file of .lockfs")
    t.same({name: t.cat(file(node, name)) for name in before}, before, "rm -rf of .lockfs changes no content")
    t.fails("EPERM", "creating a file in .lockfs", t.plain, file(node, "new"))


# ---- the cluster


def cluster(node):
    path = file(node, "settings")
    t.same(t.cat(path), "ttl 10\nelection_ms 500\nheartbeat_ms 100\nmax_drift 5\naway 300\nfence on\n",
           ".lockfs/settings shows the default settings")
    for line in ("ttl 4.9\n", "ttl 3601\n", "ttl\n", "election_ms 300\n", "20\n"):
        t.fails("EINVAL", "writing %r to .lockfs/settings" % line, t.put, path, line)
    t.put(path, "ttl 20\n")
    t.same(t.cat(path).splitlines()[0], "ttl 20", "root sets the TTL")
    t.same(t.cat(node.path(".ttl")), "20\n", "the cluster's TTL is that of locks without one of their own")
    t.same([(event["value"], event["pid"]) for event in find_events(node, event="setting", setting="ttl")],
           [("20", os.getpid())], "a change of the TTL is an event")
    t.put(path, "ttl 10")
    t.same(t.cat(node.path(".ttl")), "10\n", "a line for .lockfs/settings needs no newline")
    path = file(node, "members")
    t.same(t.cat(path).split()[:6], [HOST, "voter", "leader", "self", "-", "0"],
           ".lockfs/members lists the only node as voter and leader")
    for line, error in (("x 1\n", "EINVAL"), ("remove\n", "EINVAL"), ("remove 2\n", "ENOENT"),
                        ("add uses 0", "EINVAL"), ("add valid 366d", "EINVAL"), ("add force", "EINVAL"),
                        ("lead 2\n", "ENOENT"), ("remove %s\n" % HOST, "EBUSY")):
        t.fails(error, "writing %r to .lockfs/members" % line, t.put, path, line)
    t.same((t.status(node)["role"], t.status(node)["leader"]), ("leader", HOST),
           ".lockfs/status names the only node as the leader")
    manual = t.cat(t.REPOSITORY + "/docs/man/lockfs.5")
    section = manual.split(".Ss The file status\n")[1].split("\n.Ss ")[0]
    explained = " ".join(re.findall(r"^\.It Cm (.+)", section, re.M)).split()
    t.same(sorted(set(t.status(node)) - set(explained)), [], "lockfs(5) explains each line of .lockfs/status")


# ---- the contents of events


def wrong_idiom(agent, path):
    """
    Acquires a claim and closes it at once. Callers retry, because a slow machine may take too long for a
    short claim.
    """
    agent.close(agent.acquire(path))


def story(node):
    """Causes each kind of event on a lock whose name needs escaping."""
    name = b'a "b"\\\n\t\xff\xc3\xa4\x01/in'
    path = os.path.join(os.fsencode(node.mount), name)
    shown = "/" + "".join(chr(byte) if 0x20 < byte < 0x7f and byte != 0x5c else "\\%03o" % byte
                          for byte in name)
    os.makedirs(path)
    a, b = t.Agent(), t.Agent()
    held = a.open(path + b"/\xfe x", t.CLAIM)
    number = a.token_of(held)
    a.close(held)
    granted = find_events(node, lock=shown, event="granted")
    t.same(len(granted), 1, "`events` shows the lock as %s" % shown)
    t.same(plain_text(granted[0]["lock"]), b"/" + name, "the escaped name of a lock decodes to its bytes")
    t.same(plain_text(granted[0]["file"]), b"\xfe x", "the escaped name of a file decodes to its bytes")
    t.same({key: granted[0][key] for key in ("token", "kind", "mode", "node", "pid", "uid")},
           {"token": number, "kind": "create", "mode": "exclusive", "node": HOST, "pid": a.pid,
            "uid": 0}, "a grant names the claim and the process")
    t.ok(t.comes_true(lambda: find_events(node, lock=shown, event="released", token=number)), "a release is an event")
    t.ok(abs(granted[0]["time"] - os.stat(file(node, "events")).st_mtime) < 60,
         "the time of an event is that of the wall clock")
    t.same([event["pid"] for event in find_events(node, lock=shown, event="mkdir")], [os.getpid()],
           "mkdir is an event, with its caller")

    fa = a.open(path + b"/f", t.PLAIN)
    fb = b.open(path + b"/f", t.PLAIN)
    a.flock(fa, t.SHARED)
    b.begin("flock", fb, t.EXCLUSIVE)
    t.ok(t.comes_true(lambda: find_events(node, lock=shown, event="queued", pid=b.pid)), "a wait is an event")
    b.signal(signal.SIGKILL)
    t.ok(t.comes_true(lambda: find_events(node, lock=shown, event="unqueued", pid=b.pid,
                                          cause="cancelled")), "the end of a killed waiter is an event")
    b.kill()
    t.same([(event["kind"], event["mode"]) for event in find_events(node, lock=shown, event="granted",
                                                                    file="f")],
           [("flock", "shared")], "an event has the kind and the mode of a claim")
    a.flock(fa, t.UNLOCK)
    a.lockf(fa, os.F_TLOCK, 0)
    t.ok(find_events(node, lock=shown, event="granted", kind="fcntl"), "a grant by fcntl is an event")
    t.force(path + b"/f")
    revoked = find_events(node, lock=shown, event="revoked")
    t.same([(event["pid"], event["by_pid"], event["by_uid"]) for event in revoked],
           [(a.pid, os.getpid(), 0)], "a force is an event, with its caller")
    t.same([(event["pid"], event["token"]) for event in
            find_events(node, lock=shown, event="lost", cause="forced")],
           [(event["pid"], event["token"]) for event in revoked], "the loss by a force is an event, with its token")
    t.ok(a.is_killed(), "the holder of a forced claim is killed")
    a = t.Agent()

    held = a.open(path + b"/g", t.CLAIM)
    a.unlink(path + b"/g")
    a.close(held)
    t.same([event["cause"] for event in find_events(node, lock=shown, file="g", event="released")],
           ["unlinked"], "unlink by its own process is a release")

    for setting, value in ((".limit", "3"), (".ttl", "7.500"), (".delay", "1")):
        t.put(os.fsdecode(path) + "/" + setting, value)
    os.chmod(path, 0o750)
    os.chown(path, 1, 2)
    t.same([(event["setting"], event["value"]) for event in find_events(node, lock=shown,
                                                                        event="setting")],
           [(".limit", "3"), (".ttl", "7.500"), (".delay", "1"),
            ("mode", "0750"), ("uid", "1"), ("gid", "2")], "each change of a setting is an event, with its value")

    os.mkdir(node.path("short"))
    t.ok(t.comes_true(lambda: wrong_idiom(a, node.path("short", "x")) or
                      find_events(node, event="short_claim", lock="/short", file="x", pid=a.pid)),
         "a claim that is closed at once is an event")

    a.open(path + b"/kept", t.CLAIM)
    last = events(node)[-1]["index"]
    node.kill()
    node.start()
    t.same([(event["lock"], event["file"], event["pid"], event["cause"])
            for event in find_events(node, event="lost")], [(shown, "kept", a.pid, "restart")],
           "a claim that a restart has ended is an event")
    t.same([event["lock"] for event in find_events(node, event="delay_begun", value="1")], [shown],
           "the beginning of a delay is an event")
    t.same(len(find_events(node, event="restart")), 1, "a restart is an event")
    t.ok(min(event["index"] for event in events(node)) > last, "the events from before a restart are not repeated")
    t.ok(t.comes_true(lambda: find_events(node, event="delay_ended", lock=shown)), "the end of a delay is an event")
    a.kill()
    t.ok(t.comes_true(lambda: t.outcome(os.rmdir, path) is None), "rmdir of the lock with the odd name succeeds")
    t.same(len(find_events(node, event="rmdir", lock=shown)), 1, "rmdir is an event")
    os.rmdir(os.path.dirname(path))
    os.rmdir(node.path("short"))
    steps = [event["index"] for event in events(node)]
    t.same(steps, sorted(steps), "the indexes of events do not decrease")


# ---- reading events


def churn(node, cycles, processes=2):
    result = t.run([t.helper("churn"), node.path("churn"), str(processes), str(cycles)], 120)
    if result.returncode != 0:
        t.note(result.stderr)


def programs(node):
    path = file(node, "events")
    os.mkdir(node.path("churn"))
    churn(node, 200)
    whole = t.cat(path)
    lines = whole.splitlines(keepends=True)
    t.same(os.stat(path).st_size, len(whole), "the size of `events` is that of its text")
    t.same(t.run(["cat", path]).stdout, whole, "cat reads all of `events`")
    t.same(t.run(["tail", "-n", "5", path]).stdout, "".join(lines[-5:]), "tail -n 5 reads the end of `events`")
    t.same(t.run(["tail", "-c", "1000", path]).stdout, whole[-1000:], "tail -c 1000 reads the end of `events`")
    t.same(t.run(["tail", "-n", "300", path]).stdout, "".join(lines[-300:]),
           "tail -n 300 reads several blocks of `events` backwards")
    t.same(t.run(["head", "-n", "3", path]).stdout, "".join(lines[:3]), "head -n 3 reads the beginning of `events`")
    t.same(t.run(["wc", "-l", path]).stdout.split()[0], str(len(lines)), "wc -l counts the lines of `events`")
    t.same(t.run(["dd", "if=" + path, "bs=7", "status=none"]).stdout, whole, "dd bs=7 reads all of `events`")
    copy = t.base() + "/copy"
    t.run(["cp", path, copy])
    t.same(t.cat(copy), whole, "cp copies all of `events`")
    t.same(t.shell("n=0; while read -r line; do n=$((n + 1)); done <%s; echo $n" % path).stdout,
           "%d\n" % len(lines), "a loop of the shell reads all lines of `events`")
    result = t.run(["grep", "-r", "-c", "granted", *[file(node, name) for name in FILES]])
    t.ok("%s:%d\n" % (path, whole.count('"granted"')) in result.stdout,
         "grep -r of the files of .lockfs ends, and counts right")
    found = t.run(["find", node.path(".lockfs"), "-type", "f", "-exec", "grep", "-l", "granted",
                   "{}", "+"]).stdout.splitlines()
    t.ok(path in found, "find and grep work in .lockfs")
    os.truncate(path, 0)
    t.same(t.cat(path), whole, "truncate of `events` changes nothing")


class Follower:
    """tail -f, with its output in a file."""

    def __init__(self, node, *options):
        self.out = open(t.base() + "/follow", "w+b")
        self.process = subprocess.Popen(["tail", *options, file(node, "events")],
                                        stdout=self.out, stderr=subprocess.DEVNULL)

    def text(self):
        """The lines that tail has finished. It writes blocks of 4 KiB, which end anywhere."""
        with open(self.out.name, "rb") as got:
            text = got.read().decode()
        return text[:text.rfind("\n") + 1]

    def stop(self):
        self.process.kill()
        self.process.wait()
        self.out.close()


def follow(node):
    node.make_unlimited()
    follower = Follower(node, "-n", "1", "-f", "-s", "0.05")
    t.ok(t.comes_true(lambda: follower.text().count("\n") == 1), "tail -f of `events` begins with the last event")
    for name in ("one", "two", "three"):
        os.close(t.acquire(node.unlimited(name)))
        t.ok(t.comes_true(lambda: '"file":"%s"' % name in follower.text()),
             "tail -f shows the event of the file " + name)

    # Produce so many events that the ring buffer wraps while tail reads it.
    size = os.stat(file(node, "events")).st_size
    churn(node, 6000)
    os.close(t.acquire(node.unlimited("final")))
    t.ok(t.comes_true(lambda: '"file":"final"' in follower.text()), "tail -f shows new events after a storm")
    follower.stop()
    lines = follower.text().splitlines()
    indexes = [json.loads(line)["index"] for line in lines]
    t.ok(all(a <= b for a, b in zip(indexes, indexes[1:])),
         "the %d lines of tail -f are whole and in order" % len(lines))
    grown = os.stat(file(node, "events")).st_size
    kept = t.cat(file(node, "events"))
    t.ok(grown > size + EVENT_RING_BYTES, "the size of `events` grows beyond its ring")
    t.ok(EVENT_RING_BYTES * 0.9 < len(kept) <= EVENT_RING_BYTES, "the text of `events` is bounded by its ring")
    t.ok(all(json.loads(line) for line in kept.splitlines()),
         "`events` has only whole lines after its ring has wrapped")
    t.same(t.run(["tail", "-n", "5", file(node, "events")]).stdout,
           "".join(kept.splitlines(keepends=True)[-5:]),
           "tail -n 5 reads the end of `events` after its ring has wrapped")
    os.rmdir(node.path("churn"))


# ---- locks


def claim_lines(node):
    return [line for line in t.cat(file(node, "locks")).splitlines() if not line.startswith(("index ", "lock "))]


def locks(node):
    path = file(node, "locks")
    os.makedirs(node.path("outer", "in ner"))
    agents = a, b, c = [t.Agent() for _ in range(3)]
    held = a.acquire(node.path("outer", "in ner", "x"))
    root = b.flock_file(node.path("of the root"), t.SHARED)
    waits = c.plain(node.path("outer", "in ner", "y"))
    c.begin("flock", waits, t.EXCLUSIVE)
    t.wait_until(lambda: "waiter" in t.cat(path))
    head, *lines = t.cat(path).splitlines()
    t.ok(re.fullmatch(r"index \d+ age_ms 0", head), ".lockfs/locks begins with index and age: " + head)
    t.same(int(head.split()[1]), int(t.status(node)["applied_index"]), "the index in .lockfs/locks is the applied one")
    found = {}
    t.same(lines[0], "lock / unlimited", ".lockfs/locks names an unlimited directory before its holders")
    for line in claim_lines(node):
        what, where, row = line.split(" ", 2)
        found[what, where] = t.Row(row)
    inner = node.path("outer", "in ner")
    t.same(sorted(found), [("holder", "/"), ("holder", "/outer/in\\040ner"),
                           ("waiter", "/outer/in\\040ner")], ".lockfs/locks lists holders and waiters with their locks")
    t.same(found["holder", "/outer/in\\040ner"].line, t.rows(inner + "/holders")[0].line,
           ".lockfs/locks shows a holder as `holders` does")
    t.same(found["waiter", "/outer/in\\040ner"].line, t.rows(inner + "/waiters")[0].line,
           ".lockfs/locks shows a waiter as `waiters` does")
    t.same((found["holder", "/"].pid, found["holder", "/"].file), (b.pid, "of\\040the\\040root"),
           ".lockfs/locks shows a claim in the root")
    t.same(t.run(["dd", "if=" + path, "bs=1", "status=none"]).stdout.splitlines()[0], head,
           ".lockfs/locks can be read a byte at a time")
    result = t.shell("while read -r what where row; do echo $what; done <%s" % path)
    t.same(result.stdout.split(), [line.split()[0] for line in (head, *lines)],
           "a loop of the shell reads all lines of .lockfs/locks")
    t.same(t.run(["tail", "-n", "1", path]).stdout.splitlines(), lines[-1:], "tail reads the end of .lockfs/locks")
    fd = os.open(path, os.O_RDONLY)
    t.fails("ESPIPE", "a seek to the end of .lockfs/locks", os.lseek, fd, 0, os.SEEK_END)
    os.close(fd)
    a.close(held)
    b.close(root)
    c.finish()
    t.ok(t.comes_true(lambda: len(claim_lines(node)) == 1),
         ".lockfs/locks lists only the former waiter after the releases")
    for agent in agents:
        agent.kill()
    os.rmdir(inner)
    os.rmdir(node.path("outer"))


# ---- metrics


def parse_metrics(text):
    """
    Parses the Prometheus text format strictly. Returns {(name, labels): value} and {name: type}, or raises
    ValueError.
    """
    samples, types, helps = {}, {}, set()
    family = None
    if not text.endswith("\n"):
        raise ValueError("the last line does not end")
    for line in text[:-1].split("\n"):
        if line.startswith("# HELP "):
            name = line.split(" ", 3)[2]
            if name in helps or len(line.split(" ", 3)) < 4:
                raise ValueError("HELP: " + line)
            helps.add(name)
            continue
        if line.startswith("# TYPE "):
            _, _, family, kind = line.split(" ")
            if family in types or family not in helps or kind not in ("counter", "gauge", "histogram"):
                raise ValueError("TYPE: " + line)
            types[family] = kind
            continue
        match = re.fullmatch(r'([a-z_][a-z0-9_]*)(?:\{((?:[a-z_]+="[^"\\]*",?)+)\})? (\d+(?:\.\d+)?)', line)
        parts = ("_bucket", "_sum", "_count") if types[family] == "histogram" else ("",)
        if not match or match[1] not in [family + part for part in parts] or (match[1], match[2]) in samples:
            raise ValueError("sample: " + line)
        if (types[family] == "counter") != family.endswith("_total"):
            raise ValueError("only counters, and all counters, must end in _total: " + line)
        samples[match[1], match[2]] = float(match[3]) if "." in match[3] else int(match[3])
    if set(types) != helps or {re.sub("_(bucket|sum|count)$", "", name) for name, _ in samples} != helps:
        raise ValueError("a family without samples")
    return samples, types


def metrics(node):
    path = file(node, "metrics")
    os.mkdir(node.path("m"))
    before, types = parse_metrics(t.cat(path))
    t.ok(len(types) > 25, "the metrics have enough families: %d, with %d samples" % (len(types), len(before)))
    a, b = t.Agent(), t.Agent()
    held = a.acquire(node.path("m", "x"))
    for _ in range(3):
        t.fails("EEXIST", "O_EXCL in a held lock, for the metrics", b.acquire, node.path("m", "y"))
    fd = b.plain(node.path("m", "z"))
    t.fails("EAGAIN", "flock in a held lock, for the metrics", b.flock, fd, t.EXCLUSIVE | t.NONBLOCK)
    t.fails("EPERM", "O_EXCL of a hidden name, for the metrics", b.acquire, node.path("m", ".hidden"))
    b.begin("flock", fd, t.EXCLUSIVE)
    t.wait_until(lambda: t.pids(node.path("m", "waiters")))
    during, _ = parse_metrics(t.cat(path))
    a.close(held)
    b.finish()
    fd2 = b.plain(node.path("m", "z"))
    b.close(fd)
    b.close(fd2)
    # A closed claim disappears from `holders` at once, but the metrics change only when its release is committed.
    t.wait_until(lambda: parse_metrics(t.cat(path))[0]["lockfs_used", 'what="claims"'] == 0)
    after, again = parse_metrics(t.cat(path))
    t.same(again, types, "the families of metrics stay the same")
    t.ok(all(before[key] <= during[key] <= after[key] for key in before
             if types.get(key[0]) == "counter"), "counters do not decrease")

    def grown(name, labels=None, by=after):
        return by["lockfs_" + name, labels] - before["lockfs_" + name, labels]

    t.same((grown("grants_total", 'kind="create"'), grown("grants_total", 'kind="flock"'),
            grown("releases_total"), grown("waits_total"), grown("waits_granted_total"),
            grown("waits_interrupted_total")), (1, 1, 2, 1, 1, 0), "the metrics count grants, releases and waits")
    t.same((grown("refusals_total", 'reason="EEXIST"'),
            grown("refusals_total", 'reason="EWOULDBLOCK"'),
            grown("refusals_total", 'reason="other"')), (3, 1, 1), "the metrics count refusals by their reason")
    t.same((during["lockfs_used", 'what="claims"'], during["lockfs_used", 'what="waiters"'],
            after["lockfs_used", 'what="claims"'], after["lockfs_used", 'what="waiters"']),
           (1, 1, 0, 0), "the metrics show the claims and waiters in use")
    t.same([grown(name + "_seconds_count") for name in ("acquire", "wait", "hold")], [2, 1, 2],
           "the metrics time acquisitions, waits and holds")
    t.ok(grown("commit_seconds_count") > 0 and grown("log_sync_seconds_count") > 0,
         "the metrics time commits and syncs of the log")
    t.same([(by["lockfs_locks", 'state="held"'], by["lockfs_locks", 'state="awaited"'])
            for by in (before, during, after)], [(0, 0), (0, 1), (0, 0)], "the metrics count locks by state")
    t.ok(during["lockfs_longest_wait_seconds", None] <= during["lockfs_longest_hold_seconds", None] < 600 and
         after["lockfs_longest_hold_seconds", None] == 0, "the metrics show the longest wait and the longest hold")
    t.ok(grown("commands_applied_total") >= 4 and grown("log_entries_total") >= 4 and
         grown("log_bytes_total") > 100 and grown("log_syncs_total") >= 4,
         "the metrics count the entries, bytes and syncs of the log")
    t.ok(grown("requests_total") > 20, "the metrics count the kernel's requests")
    t.same({name: value for (name, _), value in after.items() if name.startswith("lockfs_peer_")},
           dict.fromkeys(PEER_COUNTERS, 0), "the metrics of peers are 0 on a single node")
    t.same((after["lockfs_leader", None], after["lockfs_stalled", None],
            after["lockfs_applied_index", None]),
           (1, 0, int(t.status(node)["applied_index"])), "the metrics show the role and the applied index")
    t.same((after["lockfs_serving", None], after["lockfs_voters", None],
            after["lockfs_failures_tolerated", None]), (1, 1, 0),
           "the metrics of a single voter say that it serves and tolerates no failure")
    t.ok(0 <= os.stat(path).st_mtime - after["lockfs_start_time_seconds", None] < 600,
         "the metrics have the time of the start")
    t.ok(after["lockfs_log_disk_bytes", None] >= after["lockfs_log_bytes_total", None],
         "the metrics have the size of the log on disk")
    t.same(sum(name == "lockfs_limit" for name, _ in after),
           sum(name == "lockfs_used" for name, _ in after), "each lockfs_used has its lockfs_limit")
    key = "lockfs_short_claims_total", None
    t.ok(t.comes_true(lambda: wrong_idiom(a, node.path("m", "w")) or
                      parse_metrics(t.cat(path))[0][key] > after[key]),
         "the metrics count claims that are closed at once")
    t.wait_until(lambda: t.cat(node.path("m", "holders")) == "")
    a.kill()
    b.kill()
    os.rmdir(node.path("m"))


def delays(node):
    """.lockfs/locks lists delays as `holders` does."""
    agent = t.Agent()
    for name, limit in (("one", "1"), ("ma ny", "unlimited")):
        os.mkdir(node.path(name))
        t.put(node.path(name, ".limit"), limit)
        t.put(node.path(name, ".delay"), "3600")
        agent.acquire(node.path(name, "fi le"))
    node.kill()
    node.start()
    t.ok(t.comes_true(lambda: re.search(r"warning: one/fi.*le: process %d .* loses the claim \d+" % agent.pid,
                                        node.log())),
         "the log names the claims that a restart has ended")
    agent.kill()
    wanted = [("one", "-"), ("ma\\040ny", "fi\\040le")]
    shown = [line.split(" ") for line in claim_lines(node)]
    for fields in shown:
        t.ok(fields.pop(7).isdigit(), "the line of a delay has its seconds")
    t.same(sorted(shown), sorted(["holder", "/" + lock, "-", "delay", "-", "-", "-", name, "-"]
                                 for lock, name in wanted), ".lockfs/locks lists the delays")
    t.ok("lockfs_delays 2\n" in t.cat(file(node, "metrics")), "the metrics count the delays")
    for lock in ("one", "ma ny"):
        line = t.cat(node.path(lock, "holders")).split(" ")
        t.same(line[:2] + line[6:], ["-", "delay", {"one": "-", "ma ny": "fi\\040le"}[lock], "-\n"],
               "`holders` of %s lists its delay" % lock)


def test():
    node = t.Node().start()
    for part in (modes, cluster, story, programs, follow, locks, metrics, delays):
        t.note(part.__name__)
        part(node)


t.main(test, old=62)
