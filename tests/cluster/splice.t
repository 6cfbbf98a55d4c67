#!/usr/bin/python3 -B
"""Programs that use sendfile(2), splice(2) or copy_file_range(2), or rely on a file's size, get the same data as
read(2), or an error. These calls use the page cache, which changes on other nodes do not update. The test also checks
that a program which seeks back in a control file gets the same text again."""

import difflib
import mmap
import os
import shutil
import subprocess

import cluster_test as c
import lockfs_test as t

# Each command prints the whole file $1. No file has more than 9999 lines.
PROGRAMS = ('cat "$1"', 'busybox cat "$1"', 'busybox cat "$1" | cat', 'tail -n 9999 "$1"',
            'busybox tail -n 9999 "$1"', 'tac "$1" | tac', 'cp "$1" "$2"; cat "$2"',
            'busybox cp "$1" "$2"; cat "$2"', 'cat "$1" >"$2"; cat "$2"')
OF_LOCK = ("token", "last", "holders", "waiters", ".limit", ".ttl", ".release", ".delay")
OF_NODE = ("status", "locks", "events", "metrics", "settings", "members", "backup", "users", "history")


def _through_cache(fd, scratch):
    """Reads the start of a file with each of the three calls. Returns the text or the errno of each."""
    pipe = os.pipe()
    out = os.open(scratch, t.PLAIN | os.O_TRUNC)
    got = {}
    for name, call, read in (
            ("sendfile", lambda: os.sendfile(out, fd, 0, 4096), lambda n: t.cat(scratch)),
            ("splice", lambda: os.splice(fd, pipe[1], 4096, 0), lambda n: os.read(pipe[0], n).decode()),
            ("copy_file_range", lambda: os.copy_file_range(fd, out, 4096, 0, 0), lambda n: t.cat(scratch))):
        result = t.outcome(call)
        got[name] = result if isinstance(result, str) else read(result) if result else ""
    for other in (*pipe, out):
        os.close(other)
    return got


def _mapped(path):
    with open(path) as file, mmap.mmap(file.fileno(), 0, mmap.MAP_PRIVATE, mmap.PROT_READ) as view:
        return view[:].decode()


def _cat_again(fd):
    """busybox cat copies by sendfile(2)."""
    os.lseek(fd, 0, os.SEEK_SET)
    return t.run(["busybox", "cat"], stdin=fd).stdout


def _copied(path, scratch):
    return t.cat(shutil.copyfile(path, scratch))


def _shared_claims(lock, count):
    return [t.flock_file("%s/%0200d" % (lock, n), t.SHARED) for n in range(count)]


t.AGENT_CALLS.update(through_cache=_through_cache, mapped=_mapped, cat_again=_cat_again,
                     copied=_copied, shared_claims=_shared_claims)


def shape(text):
    """Returns the first word of each line, since times and counters change between two reads."""
    return [line.split()[0] for line in text.splitlines() if line.strip()]


def read_by_all(agent, path, what):
    """
    `metrics` gains a line at the first ping of each peer, and tail(1) stops at the length that it saw
    first. So after a difference the programs run again, but only if the file has changed meanwhile.
    """
    scratch = t.base() + "/copy"
    for _ in range(5):
        wanted = agent.cat(path)
        got = {"shutil.copyfile": agent.copied(path, scratch)}
        for program in PROGRAMS:
            got[program] = agent.code_and_output(["sh", "-ec", 'rm -f "$2"; ' + program, "sh", path, scratch])[1]
        differences = {program: list(difflib.unified_diff(shape(wanted), shape(text), n=0, lineterm=""))[2:8]
                       for program, text in got.items() if not shape(text) or shape(text) != shape(wanted)}
        if not differences or agent.cat(path) == wanted:
            break
    t.same(differences, {}, "all programs read all of " + what)


def control_files(node):
    agent, waiter = node.agent(), node.agent()
    agent.mkdir(node.path("job"))
    agent.flock_file(node.path("job", "a"), t.EXCLUSIVE)
    waiter.begin("flock_file", node.path("job", "b"), t.EXCLUSIVE)
    t.wait_until(lambda: node.rows("job", "waiters"))
    for name in OF_LOCK:
        read_by_all(agent, node.path("job", name), name)
    for name in OF_NODE:
        read_by_all(agent, node.path(".lockfs", name), ".lockfs/" + name)
    agent.mkdir(node.path("free"))
    t.ok(agent.code_and_output(["busybox", "cat", node.path("free", "token")])[0] != 0,
         "busybox cat fails for the token of a free lock")

    for count, what in ((40, "several pages"), (400, "more than one step measures")):
        agent.mkdir(node.path(str(count)))
        agent.put(node.path(str(count), ".limit"), "unlimited")
        agent.shared_claims(node.path(str(count)), count)
        read_by_all(agent, node.path(str(count), "holders"), "holders of " + what)
        t.ok(agent.stat(node.path(str(count), "holders")).st_size >= len(node.cat(str(count), "holders")),
             "the size covers holders of " + what)


def _lines_by_bash(lock, count):
    """bash reads ahead, and seeks back after each line. Each holder releases when its line has been read."""
    fds = [t.flock_file("%s/%s" % (lock, "x" * (number + 1)), t.SHARED) for number in range(count)]
    before = t.cat(lock + "/holders")
    script = 'while read -r line; do echo "$line"; flock -u "$1"; shift; done <"$0/holders"'
    return before, t.run(["bash", "-c", script, lock, *map(str, fds)], pass_fds=fds).stdout


def _seek_end(path):
    with open(path) as file:
        return t.outcome(os.lseek, file.fileno(), 0, os.SEEK_END)


t.AGENT_CALLS.update(lines_by_bash=_lines_by_bash, seek_end=_seek_end)


def seeking_back(node):
    agent = node.agent()
    for count in (4, 240):  # 240 lines are more than lockfs buffers for a reader
        lock = node.path("shrinking%d" % count)
        agent.mkdir(lock)
        agent.put(lock + "/.limit", "unlimited")
        before, read = agent.lines_by_bash(lock, count)
        t.same(shape(read), shape(before), "a loop of bash reads each of %d holders while they release" % count)
    t.same(agent.code_and_output(["sh", "-c", 'head -n 1 "$0" 2>&1 | wc -l', node.path("40", "holders")]),
           (0, "1\n"), "head seeks back in holders without a complaint")
    t.ok(isinstance(agent.seek_end(node.path("40", "holders")), int),
         "holders allows the seek to its end that Java and tail -f need")


def following(node):
    mount = "/proc/%d/root%s" % (node.init.outer_pid, node.mount)
    for number, tail in enumerate((["tail", "-s", "0.1"], ["busybox", "tail"])):
        seen = "%s/seen%d" % (t.base(), number)
        with open(seen, "w") as out:
            process = subprocess.Popen([*tail, "-f", mount + "/.lockfs/events"], stdout=out)
        t.wait_until(lambda: t.cat(seen))
        os.mkdir("%s/followed%d" % (mount, number))
        t.ok(t.comes_true(lambda: "followed%d" % number in t.cat(seen)), tail[0] + " -f shows a new event")
        process.kill()
        process.wait()


def contents(one, two):
    two.make_unlimited()
    reader, writer = one.agent(), two.agent()
    scratch = t.base() + "/copy"
    for what, name, flags in (("an ordinary file", "files/f", t.PLAIN),
                              ("a claim", t.UNLIMITED + "/claim", t.CLAIM)):
        written = writer.open(two.path(name), flags)
        writer.write(written, b"round 00")
        fd = reader.open(one.path(name), os.O_RDONLY)
        wrong = set()
        for number in range(20):
            text = "round %02d" % number
            writer.pwrite(written, text.encode(), 0)
            wrong |= set(reader.through_cache(fd, scratch).values()) - {text, "EINVAL", "EXDEV"}
        t.same(wrong, set(), "no call returns old contents of " + what)
        t.same(reader.cat_again(fd), text, "busybox cat reads the new contents of %s that stays open" % what)
        read_by_all(reader, one.path(name), what)
        t.same({reader.mapped(one.path(name)) for _ in range(20)}, {text}, "mmap reads " + what)


def sizes_elsewhere(cluster):
    """A distant node applies a change well after another node's caller has been answered."""
    near, far = cluster.leader(), cluster.followers()[0]
    holder, observer = near.agent(), far.agent()
    holder.mkdir(near.path("tested"))
    cluster.set_round_trip(40, far)
    seen = set()
    for test, path in (("-e", "tested/token"), ("-s", "tested/holders")) * 5:
        fd = holder.flock_file(near.path("tested", "x"), t.EXCLUSIVE)
        while_held = observer.code_and_output(["test", test, far.path(path)])[0]
        holder.flock(fd, t.UNLOCK)
        seen.add((while_held, observer.code_and_output(["test", test, far.path(path)])[0]))
        holder.close(fd)
    t.same(seen, {(0, 1)}, "test(1) on a distant node sees each grant and release at once")
    cluster.isolate_from_reads(far)
    t.same([t.outcome(observer.stat, far.path(path)) for path in ("tested/token", "tested/holders", "holders")],
           ["ETIMEDOUT"] * 3, "without a quorum, stat does not show a lock as free")


def test():
    cluster = c.Cluster(slow=True).start()
    control_files(cluster.followers()[0])
    seeking_back(cluster.followers()[0])
    following(cluster.leader())
    contents(*cluster.followers())
    sizes_elsewhere(cluster)


t.main(test)
