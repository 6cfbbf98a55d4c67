#!/usr/bin/python3 -B
"""Tests the label of a claim or a waiter, which consists of a command name and a reason.

Labels are set by ioctl and by `lockfs run`. They and the user's name are read back from control files and the
tool.
"""

import json
import os
import signal
import subprocess

import lockfs_test as t

LOCKFS = t.BUILD + "/lockfs"
REASON = "Umzug f\u00fcr \u65e5\u672c, a=b"
ESCAPED = "reason=" + "".join("\\%03o" % byte if byte <= 32 or byte > 126 else chr(byte) for byte in REASON.encode())
NOBODY = 65534
UNKNOWN_USER = 4000000


def lockfs(*args):
    return t.run([LOCKFS, *args], encoding="utf-8")


def on_terminal(locale, *args):
    """Runs the tool on a pseudoterminal, and returns its output as bytes."""
    master, terminal = os.openpty()
    t.run([LOCKFS, *args], stdout=terminal, stderr=terminal, env=dict(os.environ, LC_ALL=locale))
    os.write(terminal, b"END")
    os.close(terminal)
    shown = b""
    while not shown.endswith(b"END"):
        shown += os.read(master, 4096)
    os.close(master)
    return shown


def bad_labels(node):
    os.mkdir(node.path("bad"))
    fd = t.plain(node.path("bad", "a"))
    t.same(t.outcome(t.label, fd, b"c" * 63, b"r" * 255), None, "the longest label is accepted")
    for what, command, reason in [("a command without a NUL", b"c" * 64, b""),
                                  ("a reason without a NUL", b"", b"r" * 256),
                                  ("a newline", b"a\nb", b""), ("an escape", b"", b"\033[2J")]:
        t.fails("EINVAL", what + " is refused", t.label, fd, command, reason)
    os.close(fd)


def bad_reasons(node):
    for what, reason, words in [("as long as exec allows", b"r" * 131000, "at most 255"), ("a newline", b"a\nb", "one line"),
                                ("an escape", b"\033[2J", "control"), ("C1", "\u009b2J".encode(), "control"),
                                ("no UTF-8", b"f\xfcr", "UTF-8")]:
        result = lockfs("run", "--reason", reason, node.path("bad.lock"), "--", "echo", "ran")
        t.ok((result.returncode, result.stdout) == (64, "") and words in result.stderr and
             len(result.stderr) < 200 and result.stderr.replace("\n", "").isprintable(),
             "--reason, %s: a short error, and nothing runs" % what)
    t.same(lockfs("run", "--reason", "r" * 255, node.path("bad.lock"), "--", "true").returncode, 0,
           "--reason accepts 255 bytes")


def control_files(node, path):
    holder, waiter = t.rows(path + "/holders")[0], t.rows(path + "/waiters")[0]
    t.same((holder.command, holder.marks), ("cat", [ESCAPED]), "`holders` has the command and the reason of run")
    t.same((waiter.command, waiter.marks), ("my\\040job", ["reason=next"]),
           "`waiters` has the command and the reason of a wait")
    locks, events = node.cat(".lockfs", "locks"), node.cat(".lockfs", "events")
    t.ok(" cat " + ESCAPED in locks, "`locks` has the command and the reason")
    t.same([(event["event"], event["command"], "reason" in event) for event in map(json.loads, events.splitlines())
            if event.get("lock") == "/job" and "command" in event],
           [("granted", "cat", True), ("queued", "my\\040job", True)], "`events` has the command and the reason")
    t.ok("SECRET" not in locks + events, "no argument of the command is shown")


def tool(node, path):
    for args in (["ls", path], ["run", "-n", "--verbose", path, "--", "true"]):
        result = lockfs(*args)
        said = result.stdout + result.stderr
        t.ok("held by cat (user root, " in said and "; reason: " + REASON in said,
             args[0] + " names the command, the user and the reason: " + ascii(said))
    said = lockfs("top", "--mount", node.mount).stdout
    t.ok("cat (root): " + REASON in said, "top names the command, the user and the reason")
    said = lockfs("status", path).stdout
    t.ok(all(words in said for words in (" root ", " nobody ", " %d " % UNKNOWN_USER, "  my job\n", "reason: " + REASON)),
         "status names the command, the users and the reason, and an unknown user by number")
    shown = json.loads(lockfs("status", "--json", path).stdout)
    t.same([(row["uid"], row["user"], row.get("reason")) for row in shown["holders"] + shown["waiters"]],
           [(0, "root", REASON), (NOBODY, "nobody", "next"), (UNKNOWN_USER, str(UNKNOWN_USER), None)],
           "JSON has the uid, the user and the reason")
    t.ok(REASON.encode() in on_terminal("C.UTF-8", "ls", path), "a terminal for UTF-8 shows the reason as it is")
    t.ok(on_terminal("de_DE.ISO-8859-1", "ls", path).isascii(), "another terminal gets ASCII only")


def labelled_run(node):
    path = node.path("job")
    os.mkdir(path)
    os.chmod(path, 0o777)
    running = subprocess.Popen([LOCKFS, "run", "--reason", REASON, "--label", "cat", path, "-c", "KEY=SECRET cat"],
                               stdin=subprocess.PIPE, stderr=subprocess.DEVNULL)
    t.wait_until(lambda: t.rows(path + "/holders"))
    waiter, unknown_user = t.Agent(uid=NOBODY), t.Agent()
    unknown_user.setuid(UNKNOWN_USER)
    fd = waiter.plain(path + "/w")
    waiter.label(fd, b"my job", b"next")
    waiter.begin("flock", fd, t.EXCLUSIVE)
    t.wait_until(lambda: t.rows(path + "/waiters"))
    unknown_user.begin("flock_file", path + "/s", t.EXCLUSIVE)
    t.wait_until(lambda: len(t.rows(path + "/waiters")) == 2)
    control_files(node, path)
    tool(node, path)
    t.ok(b"revoked the claim of cat (user root, " in on_terminal("C.UTF-8", "break", path),
         "break says on a terminal whose claim it was")
    t.ok(node.wait_for_log("(cat)"), "the log names the command whose claim was broken")
    running.communicate()
    waiter.finish()
    t.same(t.rows(path + "/holders")[0].marks, ["reason=next"], "a wait that is granted keeps its label")


def default_label(node):
    path = node.path("named")
    os.mkdir(path)

    def label(*words):
        result = t.run([LOCKFS, "run", *words], env=dict(os.environ, SHELL="/bin/sh"))
        return result.returncode or json.loads(result.stdout)["holders"][0]["command"]

    status = [LOCKFS, "status", "--json", path]
    t.same(label(path, *status), "lockfs", "the label is the base name of the program")
    t.same(label(path, "-c", " ".join(status)), "sh", "the label of a shell command is the name of the shell")
    t.same(label("--label", "my job", path, *status), "my job", "--label replaces the name")
    t.same([label("--label", text, path, *status) for text in ("", "a\nb", "x" * 64, "x" * 63)],
           [64, 64, 64, "x" * 63], "--label takes one line of 1 to 63 bytes")
    for name, expected, what in (("a\033b", "a?b", "a control character in the program's name is replaced"),
                                 ("\u00e4" * 40, "\u00e4" * 31, "a long name is cut between two characters")):
        os.symlink(LOCKFS, os.path.join(t.base(), name))
        t.same(label(path, os.path.join(t.base(), name), *status[1:]), expected, what)


def live_restart(node):
    os.mkdir(node.path("kept"))
    fd = t.plain(node.path("kept", "a"))
    t.label(fd, b"later", b"why")
    os.kill(node.worker_pid(), signal.SIGKILL)
    t.flock(fd, t.EXCLUSIVE)
    row = t.rows(node.path("kept", "holders"))[0]
    t.same((row.command, row.marks), ("later", ["reason=why"]), "the label of an open file survives a live restart")
    os.close(fd)


def test():
    node = t.Node().start()
    bad_labels(node)
    bad_reasons(node)
    labelled_run(node)
    default_label(node)
    live_restart(node)


t.main(test)
