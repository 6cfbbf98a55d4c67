#!/usr/bin/python3 -B
"""A cluster grows from one node to three, and members hang, die, and are replaced or removed. A lock is held
throughout: nobody else may get it, and tokens must keep increasing."""

import http.client
import json
import re
import shutil

import cluster_test as c
import lockfs_test as t

# A lock must outlast elections on a busy machine.
OPTIONS = ("--ttl", "6", *c.QUICK[2:])
METRICS_PORT = 9101


def health():
    """The answer of /healthz on the machine of the agent that calls this."""
    connection = http.client.HTTPConnection("127.0.0.1", METRICS_PORT, timeout=30)
    connection.request("GET", "/healthz")
    with connection.getresponse() as answer:
        return answer.status, answer.read().decode()


t.AGENT_CALLS.update(health=health)


def wait_for(node, *expected):
    """Waits until exactly these nodes are members, and all of them are voters."""
    def found():
        return {name: (row[0], row[3].split(":")[0]) for name, row in node.members().items()}
    wanted = {other.name: ("voter", other.address()) for other in expected}
    t.comes_true(lambda: found() == wanted, 30)
    t.same(found(), wanted, "%s vote" % ", ".join(wanted))


def ends_removed(node, what):
    t.same((node.wait(), "was removed" in node.log()), (t.EXIT_REMOVED, True), what)


def hangs(one, three):
    three.freeze()
    t.ok(t.comes_true(lambda: one.members()["node3"][2] != "up"), "a daemon that hangs is not shown as up")
    t.same(one.members()["node3"][2], "down", "a daemon that hangs with its connections open is down in .lockfs/members")
    said = one.member()[1]
    t.note(said)
    t.ok(re.search(r"^node3 .* down \d+s", said, re.M), "lockfs member says for how long that node has been down")
    t.ok("One more failure stops all locking. To replace node3" in one.member()[1],
         "lockfs member says how to replace a voter that is down")
    metrics = dict(line.rsplit(" ", 1) for line in one.cat(".lockfs", "metrics").splitlines())
    t.same((metrics["lockfs_failures_tolerated"],
            float(metrics['lockfs_peer_down_seconds{peer="node3"}']) >= 3,
            'lockfs_peer_lag_entries{peer="node2"}' in metrics), ("0", True, True), "the metrics show a voter that is down")
    code, said = one.member("lead", "node3")
    t.same((code, "is down" in said), (t.EXIT_REFUSED, True), "lockfs member lead refuses a hung voter at once")
    code, said = one.member("remove", "node2")
    t.same((code, "no quorum" in said), (t.EXIT_REFUSED, True),
           "a voter cannot be removed while another one is down")
    t.same(one.member("remove", "node9")[0], 66, "removing an unknown member exits with 66")


def disk_is_lost(cluster, one, two, three):
    three.kill()
    shutil.move(three.data, three.data + ".old")
    t.same(three.start_refused()[0], t.EXIT_REFUSED, "a voter without its data creates no cluster of its own")
    three.start("--join", two.new_join_token("replace", "node3"))
    cluster.wait_ready(three)
    wait_for(one, one, two, three)


def comes_back(four, data):
    four.data, own = data, four.data
    for turn in ("its daemon learns that it was removed", "its daemon remembers that it was removed"):
        four.unmount()
        four.spawn("--op-timeout", "5")
        ends_removed(four, "the lost disk comes back in another machine: " + turn)
    four.data = own


def is_replaced_alive(cluster, one, two, three, four):
    join_token = one.new_join_token("replace", "node2")
    t.ok(t.comes_true(two.serves), "a member serves until its successor has come")
    holder = two.agent()
    fd = holder.acquire(two.unlimited("waited-for"))
    four.name = "node2"
    four.start("--join", join_token)
    t.ok(t.comes_true(lambda: "leaving" in one.member()[1]),
         "a replaced member is listed as leaving while it holds a lock")
    t.ok("add a third" not in one.member()[1], "lockfs member does not ask for a third voter during a replacement")
    holder.close(fd)
    ends_removed(two, "a replaced member exits as removed after its last release")
    cluster.wait_ready(four)
    wait_for(three, one, three, four)


def leader_is_removed(cluster, one, three, four):
    t.ok(t.comes_true(lambda: one.member("lead", "node3")[0] == 0, 60), "leadership is handed over")
    cluster.wait_ready(one, three, four)
    holder, waiter, operator = three.agent(), three.agent(), one.agent()
    fd = holder.acquire(three.unlimited("drained"))
    waiter.begin("code_and_output", ["flock", three.unlimited("held"), "true"])
    t.wait_until(lambda: three.state()["waiters"] == "1")
    operator.begin("code_and_output", one.member_argv("remove", "node3"))
    t.ok(waiter.finish()[0] != 0, "on a member that is to leave, waits end")
    t.same(c.try_acquire(three.shared_agent(), three.unlimited("new")), "ENOLCK",
           "a member that is to leave refuses new claims with ENOLCK")
    code, said = three.shared_agent().code_and_output([t.BUILD + "/lockfs", "run", three.path("new"), "true"])
    t.same((code, "removed" in said), (69, True), "lockfs run names the removal as a possible reason")
    t.ok(t.comes_true(lambda: three.shared_agent().health() == (503, "This node is being removed from the cluster.\n")),
         "/healthz says that the node is being removed")
    t.ok(not t.comes_true(operator.ready, 2) and isinstance(c.token_or_errno(holder, fd), int),
         "a removal waits for the claims of the member")
    holder.close(fd)
    code, said = operator.finish()
    t.note(said)
    t.same((code, "/drained" in said, "rekey" in said), (0, True, True),
           "lockfs member remove names the claim that it waits for")
    ends_removed(three, "a removed leader exits after its last release")
    wait_for(one, one, four)


def holder_is_cut_off(cluster, one, four, five, holder, fd):
    number = holder.token_of(fd)
    cluster.start(five)
    wait_for(four, one, four, five)
    t.wait_until(lambda: four.member("lead", four.name)[0] == 0, 60)
    cluster.wait_ready(one, four, five)
    cluster.isolate(one)
    t.same(four.member("remove", "--force", "node1")[0], 0, "a holder that is cut off is removed")
    other, _ = c.acquires_within(four.shared_agent(), four.unlimited("held"), 30)
    t.ok(holder.is_paused(), "the holder on a removed member is paused before the next grant")
    t.ok(isinstance(other, int) and four.shared_agent().token_of(other) > number,
         "the holder after a removed member gets a larger token")
    events = [json.loads(line) for line in four.cat(".lockfs", "events").splitlines()]
    t.same([event["node"] for event in events if (event["event"], event.get("token")) == ("lost", number)],
           ["node1"], "the event of the loss has the name of the member that was removed")
    four.shared_agent().close(other)
    cluster.heal()
    ends_removed(one, "a removed daemon exits when it reaches a member")


def test():
    cluster = c.Cluster(*OPTIONS, count=5, always=("--metrics-listen", str(METRICS_PORT)))
    one, two, three, four, five = cluster
    cluster.start(one)
    one.make_unlimited()
    holder = one.agent()
    fd = holder.acquire(one.unlimited("held"))
    number = holder.token_of(fd)

    def still_held(name, node):
        cluster.wait_ready(node)
        t.same((c.token_or_errno(holder, fd), c.try_acquire(node.shared_agent(), node.unlimited("held"))), (number, "EEXIST"),
               "the lock is held " + name)

    cluster.start(two, three)
    wait_for(one, one, two, three)
    still_held("with three nodes", three)
    hangs(one, three)
    disk_is_lost(cluster, one, two, three)
    comes_back(four, three.data + ".old")
    still_held("when a dead voter is replaced", three)
    is_replaced_alive(cluster, one, two, three, four)
    still_held("when a living voter is replaced", four)
    leader_is_removed(cluster, one, three, four)
    still_held("when the leader is removed", four)
    holder_is_cut_off(cluster, one, four, five, holder, fd)


t.main(test)
