#!/usr/bin/python3 -B
"""Tests the messages of the lockfs tool while the cluster cannot grant locks."""

import json
import os

import cluster_test as c
import lockfs_test as t

LOCKFS = t.BUILD + "/lockfs"
OP_TIMEOUT = "2s"


def end_growth(node):
    """Keeps the log from growing, by putting a directory in the place of its third segment. With really full disks, as
    in full_disk.t, one log might get space that a snapshot frees, and run ahead of the others."""
    t.ok(t.comes_true(lambda: os.path.exists(node.data + "/log-%016d" % 2)), node.name + " has its spare segment")
    obstacle = node.data + "/log-%016d.new" % 3
    os.mkdir(obstacle)
    return obstacle


def use_up(path):
    """Writes until there is no room. On a slow machine the claim may be lost on the way."""
    error = None
    while error != "ENOSPC":
        fd = error = t.outcome(os.open, path, t.CLAIM, 0o666)
        while isinstance(error, int):
            error = t.outcome(os.pwrite, fd, b"c" * 4096, 0)
        if isinstance(fd, int):
            t.outcome(os.close, fd)


t.AGENT_CALLS.update(use_up=use_up)


def run(node, *args):
    """Runs `lockfs run`. Returns its exit status and its standard error."""
    result = node.shared_agent().shell(" ".join((LOCKFS, "run", *args)))
    return result.returncode, result.stderr.strip()


def top(node):
    result = node.shared_agent().shell("%s top --mount %s" % (LOCKFS, node.mount))
    return result.stdout + result.stderr


def comes(where, *texts, look=top):
    """Waits until `lockfs top` shows all of the texts. Returns False on a timeout."""
    shown = []

    def there():
        shown[:] = [look(where)]
        return all(text in shown[0] for text in texts)
    if t.comes_true(there):
        return True
    t.note("it says: " + shown[0])
    return False


def once_in_the_cluster(cluster):
    results = [node.shared_agent().shell("%s run --once-per 365d %s -- echo ran" % (LOCKFS, node.path("yearly")))
               for node in cluster]
    t.same([(result.returncode, result.stdout) for result in results], [(0, "ran\n"), (75, ""), (75, "")],
           "--once-per: the other machines find the job done")


def restart(cluster, node, op_timeout):
    node.stop()
    cluster.always = ("--op-timeout", op_timeout)
    node.start()
    cluster.always = ("--op-timeout", OP_TIMEOUT)
    cluster.wait_ready()


def elections(cluster):
    """Prolongs an election by disconnecting the two surviving nodes. A long --op-timeout keeps requests waiting."""
    node = cluster.followers()[0]
    restart(cluster, node, "10m")
    leader = cluster.leader()
    other, old = sorted(cluster.others(node), key=lambda each: each is leader)
    waits, terminal = node.agent(), node.agent()
    tmux = "LC_ALL=C.UTF-8 tmux -f /dev/null -S %s/tmux " % t.base()

    def screen(name="stays"):
        return terminal.shell(tmux + "capture-pane -p -t %s:" % name).stdout
    for name in ("stays", "quits"):
        terminal.shell(tmux + "new-session -d -s %s -x 80 -y 24 env TERM=screen %s top --mount %s"
                       % (name, LOCKFS, node.mount))
        t.ok(comes(name, "serving; leader", look=screen), "top runs on a terminal")
    cluster.cut(node, other)
    old.kill()
    t.ok(comes("quits", "No answer for", "an election", "See its log.", look=screen),
         "during an election top says that its screen is old, and why")
    node.freeze()
    terminal.shell(tmux + "send-keys -t quits: q")
    t.ok(t.comes_true(lambda: screen("quits") == ""), "q ends top, although the daemon hangs with its request")
    node.thaw()
    code, said = run(node, "-w 1s", node.path("elected"), "true")
    t.ok(code == 69 and "an election" in said, "run -w reports the election, not a held lock: " + said)
    waits.begin("shell", "%s run --retry-every 200ms %s -- echo ran" % (LOCKFS, node.path("elected")))
    cluster.heal()
    result = waits.finish()
    t.same((result.returncode, result.stdout), (0, "ran\n"), "run waits for the end of an election")
    t.ok(t.comes_true(lambda: "serving; leader %s; 3 voters; down: %s"
                      % (cluster.leader(node, other).name, old.name) in screen()),
         "top names the new leader, and the node that is down")
    t.ok(t.comes_true(lambda: screen().splitlines()[2] == ""), "top shows no trouble after the election")
    terminal.shell(tmux + "kill-server")
    terminal.kill()
    waits.kill()
    old.start()
    restart(cluster, node, OP_TIMEOUT)


@t.without_fencing("`lockfs run` ends its command in an outage only if nothing pauses it")
def no_majority(cluster):
    node, *dead = cluster
    holder = node.agent()
    holder.flock_file(node.path("held"), t.EXCLUSIVE)
    job = node.agent()
    job.begin("shell", "%s run %s -- sh -c 'touch %s/begun; sleep 1000'" % (LOCKFS, node.path("job"), t.base()))
    t.wait_until(lambda: os.path.exists(t.base() + "/begun"))
    for other in dead:
        other.kill()
    t.ok(comes(node, "NO NEW LOCKS HERE: no quorum", "lockfs doctor", "as far as this node knows",
               "down: " + ", ".join(other.name for other in dead)),
         "top says that there is no quorum, who is down, and what to do")
    result = job.finish()
    t.ok(result.returncode == 70 and "no quorum" in result.stderr and "lockfs doctor" in result.stderr,
         "run ends its command, and says where to look: " + result.stderr.strip())
    job.kill()
    for options in ("-n", "-w 3s"):
        code, said = run(node, options, node.path("free"), "true")
        t.ok(code == 69 and "no quorum" in said,
             "run %s without a quorum exits with 69, and says why: %s" % (options, said))
    code, said = run(node, "--verbose", "-w 2s", node.path("held"), "true")
    t.ok(code in (69, 75) and "no quorum" in said, "run on a held lock names the missing quorum: " + said)
    patient = node.agent()
    patient.begin("shell", "%s run --retry-every 500ms %s -- echo ran" % (LOCKFS, node.path("patient")))
    t.ok(not patient.ready(1), "run --retry-every waits without a quorum")
    for other in dead:
        other.start()
    result = patient.finish()
    t.same((result.returncode, result.stdout), (0, "ran\n"),
           "run --retry-every runs its command when the quorum is back")
    cluster.wait_ready()
    t.ok(comes(node, "serving; leader node"), "top says that all is well")
    holder.kill()
    patient.kill()


def full_disks(cluster):
    node = cluster.leader()
    obstacles = [end_growth(each) for each in cluster]
    writer = node.agent()
    writer.begin("use_up", node.unlimited("big")).finish(200)
    # Releasing that claim has freed the space that was reserved for it. Use that up too.
    t.wait_until(lambda: t.outcome(writer.chmod, node.mount, 0o1777) == "ENOSPC")
    for each in cluster:
        t.ok(comes(each, "NO NEW LOCKS HERE: the leader's disk is full: free up space"),
             "top on %s says that the disk is full, and what to do" % each.name)

        def refused():
            code, said = run(each, "-n", each.path("free"), "true")
            return code == 69 and "disk is full" in said
        t.ok(t.comes_true(refused), "run -n exits with 69, and says that the disk is full")
    for obstacle in obstacles:
        os.rmdir(obstacle)
    for each in cluster:
        t.ok(comes(each, "serving; leader"), "%s sees the room before anybody asks for a lock" % each.name)
    t.ok(t.comes_true(lambda: run(node, "-n", node.path("free"), "true")[0] == 0, 60),
         "run succeeds when the disks have room again")


def run_and_top():
    """`lockfs run` and `lockfs top` report an election, a missing quorum and full disks correctly, and say what to
    do."""
    cluster = c.Cluster(*c.QUICK, always=("--op-timeout", OP_TIMEOUT))
    cluster.start()
    cluster.leader().make_unlimited()
    for part in (once_in_the_cluster, elections, no_majority, full_disks):
        t.note(part.__name__)
        part(cluster)


def status(node):
    code, said = node.shared_agent().code_and_output([t.BUILD + "/lockfs", "status", "--verbose", node.mount])
    return code, dict(line.split(None, 1) for line in said.splitlines())


def holders_and_status():
    """Checks the root's `holders` file and `lockfs status`, before and after the quorum is lost."""
    cluster = c.Cluster(always=("--op-timeout", "1"))
    cluster.start()
    leader = cluster.leader()
    follower, other = cluster.others(leader)
    holder = other.agent()
    t.eventually(holder.mkdir, other.path("db"))
    t.eventually(holder.flock_file, other.path("db", "x"), t.EXCLUSIVE)
    t.same([[(row.node, row.file) for row in t.eventually(node.rows, "holders")] for node in cluster],
           [[(other.name, "db/x")]] * 3, "each machine shows the holder of a lock in the root's `holders`")
    leader.kill()
    other.kill()
    t.ok(t.comes_true(lambda: status(follower)[1]["locking"].startswith("FAILS: no quorum")),
         "status says that locking fails without a quorum")
    code, lines = status(follower)
    t.same((code, lines["held"], lines["state"]), (0, "unknown", "stalled"),
           "status succeeds without a quorum, and counts no holders")
    t.fails("ETIMEDOUT", "a read of the root's `holders` without a quorum", follower.cat, "holders")


def down_node():
    """A node dies while it holds one lock with a long TTL, waits for another, and has taken a manual lock."""
    cluster = c.Cluster().start()
    node = cluster.leader()
    dead = cluster.others(node)[0]

    def lockfs(on, *words):
        return on.shared_agent().code_and_output([LOCKFS, *words])[1]

    def marks(name, key):
        return [row.get("down") for row in json.loads(lockfs(node, "ls", "--json", node.path(name)))[0][key]]

    t.eventually(node.agent().flock_file, node.path("awaited"), t.EXCLUSIVE)
    lockfs(dead, "lock", "--reason", "repair", dead.path("manual"))
    for name in ("held", "awaited"):
        dead.init.spawn([LOCKFS, "run", "--ttl", "1h", dead.path(name), "sleep", "1h"], t.base() + "/" + name, {})
    t.wait_until(lambda: marks("held", "holders") and marks("awaited", "waiters"))
    t.ok("down" not in lockfs(node, "ls", node.mount).replace(node.mount, ""), "ls calls no node down while all are up")
    dead.kill()
    t.ok(t.comes_true(lambda: "; the holder's node is down" in lockfs(node, "ls", node.path("held"))),
         "ls says that a holder's node is down long before its lock expires")
    t.ok("1 waiting; the waiter's node is down" in lockfs(node, "ls", node.path("awaited")), "ls says that a waiter's node is down")
    t.same([marks("held", "holders"), marks("awaited", "waiters"), marks("awaited", "holders"), marks("manual", "holders")],
           [[True], [True], [None], [None]], "the JSON marks only the claims that depend on the dead node")
    for name in ("held", "awaited"):
        t.ok("its node is down" in lockfs(node, "status", node.path(name)), "the status of `%s` says that a node is down" % name)


def test():
    t.separately(run_and_top, holders_and_status, down_node)


t.main(test)
