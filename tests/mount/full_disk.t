#!/usr/bin/python3 -B
"""Tests a daemon whose data directory is on a small ext4 filesystem that the test fills up.

Work that fits into the reserved space must continue, and other work must fail with ENOSPC. Releases must
always succeed, and no data may be damaged.
"""

import os
import re
import subprocess
import time

import lockfs_test as t

CONTENT = b"c" * 4096
CLAIMS_EACH = 400  # per agent, to stay below its limit of open files
SAYS_FULL = re.compile("space|full|room", re.IGNORECASE)


class Disk:
    """A small ext4 filesystem on a loop device."""

    def __init__(self, size_mib):
        self.device = t.loop_device(t.base() + "/disk.image", size_mib)
        subprocess.run(["mkfs.ext4", "-q", "-m", "0", self.device], check=True)
        self.path = t.base() + "/disk"
        os.mkdir(self.path)
        subprocess.run(["mount", self.device, self.path], check=True)

    def fill(self):
        fd = os.open(self.path + "/filler", os.O_WRONLY | os.O_CREAT | os.O_APPEND)
        for size in (1 << 20, 4096, 1):
            while t.outcome(os.write, fd, b"f" * size) != "ENOSPC":
                pass
        os.fsync(fd)
        os.close(fd)

    def free(self):
        os.unlink(self.path + "/filler")
        os.sync()


def use_up(node):
    """Claims and writes until a claim is refused. Returns the holders and the error."""
    agents, claims, got = [], 0, None
    while claims < 20 * CLAIMS_EACH:
        if claims % CLAIMS_EACH == 0:
            agents.append(t.Agent())
        got = t.outcome(agents[-1].acquire, node.unlimited("use-%d" % claims))
        if not isinstance(got, int):
            break
        t.outcome(agents[-1].write, got, CONTENT)
        claims += 1
    t.note("%d claims, then %s" % (claims, got))
    return agents, got


def files(node, pattern):
    return sorted(name for name in os.listdir(node.data) if re.fullmatch(pattern, name))


def churn(node, cycles=3000):
    result = t.run([t.helper("churn"), node.path("busy"), "8", str(cycles)], 200)
    if result.returncode != 0:
        t.note(result.stderr)
    return result.returncode == 0


def delay_snapshot(node, flag):
    """Stalls a snapshot after it has released the reserved space. The log must not take that space in the meantime."""
    while status_number(node, "log_room_bytes") > 4 << 20 and churn(node, 100):
        pass  # from now on the log asks for another file, once a second
    with open(flag, "w"):
        pass
    while "reserve" in os.listdir(node.data) and churn(node, 100):
        pass
    for _ in range(15):
        time.sleep(0.1)
        churn(node, 1)
    os.unlink(flag)


def cycles(disk):
    """On a full disk, snapshots use the reserved space, so that the log can be truncated again and again."""
    flag = t.base() + "/fsync-hangs"
    node = t.Node(data=disk.path + "/data", environment=dict(t.preload("block_fsync"), LOCKFS_TEST_FLAG=flag))
    node.start().make_unlimited()
    os.mkdir(node.path("busy"))
    kept = t.Agent()
    token = kept.token_of(kept.acquire(node.unlimited("kept")))
    t.wait_until(lambda: len(files(node, r"log-\d+")) == 2)
    disk.fill()
    firsts, rounds = {files(node, r"log-\d+")[0]}, 0
    delay_snapshot(node, flag)
    while rounds < 60 and len(firsts) < 3 and churn(node):
        firsts.add(files(node, r"log-\d+")[0])
        rounds += 1
    t.note("%d rounds; log files %s" % (rounds, files(node, r"log-\d+")))
    t.same(len(firsts), 3, "on a full disk, work continues and the log is truncated")
    t.same(len(files(node, r"snapshot-\d+")), 1, "one snapshot is kept on the full disk")
    t.ok(os.stat(node.data + "/reserve").st_blocks * 512 >= 1 << 20, "the reserve has room for another snapshot")
    last = last_token(node)
    kept.kill()
    node.kill()
    node.start()
    t.ok(last_token(node) >= last > token, "the next daemon knows the tokens that were granted on the full disk")
    t.same(t.cat(node.unlimited("holders")), "", "no claim is left after a restart on the full disk")
    t.ok(churn(node), "a restarted daemon works on the full disk")
    t.same([line for line in node.log().splitlines() if "error" in line], [],
           "no error is logged while the work fits the reserve")
    node.stop()
    disk.free()


def status_number(node, name):
    return int(re.search(r"^%s (\d+)$" % name, t.cat(node.path(".lockfs", "status")), re.MULTILINE)[1])


def last_token(node):
    return status_number(node, "token")


def holders_of(node):
    return t.rows(node.path("holders"))


def full(node, disk):
    os.mkdir(node.path("kept"))
    holders = [t.Agent() for _ in range(8)]
    creates = [agent.acquire(node.unlimited("held-%d" % i)) for i, agent in enumerate(holders)]
    flocks = [agent.flock_file(node.path("locked-%d" % i), t.EXCLUSIVE)
              for i, agent in enumerate(holders)]
    waiter = t.Agent()
    fw = waiter.plain(node.path("locked-0"))
    waiter.begin("flock", fw, t.EXCLUSIVE)
    t.wait_until(lambda: t.cat(node.path("waiters")))
    disk.fill()
    users, error = use_up(node)
    t.same(error, "ENOSPC", "a claim on the full disk fails with ENOSPC")
    t.ok(t.comes_true(lambda: SAYS_FULL.search(node.log())), "the log says that the disk is full")
    t.note("it says: " + node.log().strip().splitlines()[-1])
    t.fails("ENOSPC", "flock on the full disk", t.flock_file, node.path("other"), t.EXCLUSIVE | t.NONBLOCK)
    t.fails("ENOSPC", "mkdir on the full disk", os.mkdir, node.path("new"))
    names = [os.path.basename(row.file) for row in holders_of(node)]
    t.same(sum(not name.startswith("use-") for name in names), 16,
           "all claims are still listed on the full disk")
    t.ok(holders[0].token_of(creates[0]) > 0, "a token can be read on the full disk")
    for agent in users:
        agent.kill()
    for agent, fd in zip(holders, creates):
        agent.close(fd)
    for agent, fd in zip(holders[1:], flocks[1:]):
        agent.flock(fd, t.UNLOCK)
    holders[0].kill()
    waiter.finish()
    t.same([row.pid for row in holders_of(node)], [waiter.pid],
           "releases work on the full disk, and the waiter is granted")
    waiter.close(fw)
    t.same(holders_of(node), [], "the last release works on the full disk")
    t.same(node.process.poll(), None, "the daemon survives the full disk")
    disk.free()
    t.ok(t.comes_true(lambda: t.outcome(os.mkdir, node.path("new")) is None),
         "mkdir succeeds when the disk has room again")
    for agent in holders + [waiter]:
        agent.kill()


def restarts(node, disk):
    """Restarts the daemon while the disk is full."""
    tokens = []
    for how in ("kill", "stop"):
        if node.process.poll() is None:
            agent = t.Agent()
            fd = agent.acquire(node.path("kept", "x"))
            tokens.append(agent.token_of(fd))
            disk.fill()
            users, error = use_up(node)
            t.same(error, "ENOSPC", "claims get ENOSPC when the disk is filled again")
            for user in users:
                user.kill()
            if how == "kill":
                node.kill()
            else:
                agent.kill()
                node.stop()
            agent.kill()
        node.spawn()
        t.wait_until(lambda: node.is_up() or node.process.poll() is not None, 60)
        if node.process.poll() is None:
            t.ok(node.is_up(), how + ": the daemon starts on the full disk")
        else:
            t.ok(SAYS_FULL.search(node.log().strip().splitlines()[-1]),
                 how + ": a start on the full disk is refused with a clear message")
            t.note("it says: " + node.log().strip().splitlines()[-1])
            disk.free()
            node.start()
        if how == "kill":
            # If there was no space for the daemon's saved list of holders, the claims stay until their leases expire.
            t.comes_true(lambda: not t.cat(node.path("kept", "holders")))
        t.same(t.cat(node.path("kept", "holders")), "", how + ": no stale claim is left")
        t.ok(os.path.isdir(node.path("busy")), how + ": every lock is there")
        if os.path.exists(disk.path + "/filler"):
            disk.free()
        t.ok(t.comes_true(lambda: isinstance(t.outcome(_once, node, tokens), int)),
             how + ": locks are granted when the disk has room again")
    t.same(tokens, sorted(set(tokens)), "tokens grow across restarts on the full disk")


def _once(node, tokens):
    fd = t.acquire(node.path("kept", "y"))
    tokens.append(t.token_of(fd))
    os.close(fd)
    return fd


def test():
    disk = Disk(64)
    cycles(disk)
    node = t.Node(data=disk.path + "/data").start().make_unlimited()
    full(node, disk)
    restarts(node, disk)


t.main(test)
