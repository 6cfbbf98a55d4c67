#!/usr/bin/python3 -B
"""
The tokens of a restored cluster begin at the clock and never ahead of it, so they grow whichever
backup is restored next. Only --ignore-clock makes an exception (rule C14).
"""

import os
import subprocess

import lockfs_test as t

HOUR_S = 3600


def machine():
    return t.Node(environment=dict(t.preload("shift_clock"), LOCKFS_TEST_CLOCK=t.base() + "/clock"))


def set_clock(ahead_s):
    with open(t.base() + "/clock", "w") as file:
        file.write("%d" % ahead_s)


def live(node, *options):
    """Runs a cluster. Returns a backup, and a token that was granted after it."""
    node.start(*options)
    backup = node.data + ".backup"
    subprocess.run([t.BUILD + "/lockfs", "backup", "--mount", node.mount, backup], check=True)
    fd = t.flock_file(node.path("x"), t.EXCLUSIVE)
    number = t.token_of(fd)
    os.close(fd)
    node.stop()
    return backup, number


def restored(backup, *options, node=None):
    return live(node or machine(), "--restore", backup, "--others-stopped", *options)


def is_refused(backup, why, what):
    result = t.attempt(machine(), "--restore", backup)
    t.note(result.stderr)
    t.same((result.returncode, why in result.stderr, "--ignore-clock" in result.stderr),
           (t.EXIT_REFUSED, True, True), what + " is refused, with a way out")


def test():
    node = machine().start()
    os.mkdir(node.path("lock"))
    node.stop()
    oldest, _ = live(node)
    node = machine()
    early, first = restored(oldest, node=node)
    t.ok(node.says("with 2 locks of"), "a restore counts the locks")
    set_clock(HOUR_S)
    _, second = restored(early)
    early, third = restored(oldest)
    t.ok(first < second < third, "tokens grow, also if an older backup follows one of a young cluster")

    is_refused(early, "Wait until", "a restore within 17 minutes of the last one")
    node = machine()
    _, fourth = restored(early, "--ignore-clock", node=node)
    t.ok(fourth >= third + 10**9 and node.says("ahead of the clock"),
         "a restore with --ignore-clock raises the tokens by 10^9, and warns")

    set_clock(-HOUR_S)
    is_refused(oldest, "set the clock", "a backup from the future")
    t.ok(restored(oldest, "--ignore-clock")[1] > 10**9, "--ignore-clock restores a backup from the future")


# Numbers near 2^62 are ahead of any clock.
if os.environ.get("OLD") == "62":
    os.environ["OLD"] = "33"
t.main(test)
