#!/usr/bin/python3 -B
"""One user takes as much of the cluster's capacity as possible, and other users can still work (rule C17)."""

import errno
import os
import resource

import cluster_test as c
import lockfs_test as t

GREEDY, OTHER = 65534, 1
CONTENT = 4096
QUOTA = (64 << 20) * 15 // 16 // 2
WRITERS = 8


def become(uid):
    os.seteuid(uid)


def fill(prefix):
    """Creates claims of the largest size until that fails, and returns the errno."""
    for i in range(QUOTA // CONTENT + 1):
        fd = os.open("%s-%d" % (prefix, i), os.O_WRONLY | os.O_CREAT | os.O_EXCL)
        try:
            os.ftruncate(fd, CONTENT)
        except OSError as error:
            return errno.errorcode[error.errno]
    return None


def user(node, uid):
    agent = node.agent()
    agent.become(uid)
    return agent


def writes(agent, path):
    return t.outcome(agent.write, agent.acquire(path), b"x")


def test():
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    t.AGENT_CALLS.update(become=become, fill=fill)
    cluster = c.Cluster("--ttl", "60", "--election-ms", "2000", always=("--op-timeout", "60")).start()
    one = cluster.leader().make_unlimited()
    two, three = cluster.others(one)
    writers = [user(one, GREEDY) for _ in range(WRITERS)]
    calls = [agent.begin("fill", one.unlimited(str(i))) for i, agent in enumerate(writers)]
    t.same({call.finish(300) for call in calls}, {"EDQUOT"}, "a greedy user gets EDQUOT")
    greedy, other = user(two, GREEDY), user(two, OTHER)
    t.same(writes(greedy, two.unlimited("more")), "EDQUOT", "the greedy user gets EDQUOT on another node too")
    t.same(writes(other, two.unlimited("other")), 1, "another user can write while one is over quota")
    three.ls()
    t.ok("%d cluster contents_bytes %d\n" % (GREEDY, QUOTA) in three.cat(".lockfs", "users"),
         ".lockfs/users on any node shows that the greedy user has half of the room")
    t.ok("%d node open_handles 1\n" % OTHER in two.cat(".lockfs", "users"), ".lockfs/users shows who has files open")
    t.ok('lockfs_quota_refusals_total{what="contents_bytes"} %d\n' % WRITERS in one.cat(".lockfs", "metrics"),
         "a metric counts the refusals")
    line = "user %d has %d bytes of contents" % (GREEDY, QUOTA)
    t.ok(t.comes_true(lambda: line in one.log()) and one.log().count(line) < WRITERS,
         "the log names the greedy user, but not at each refusal")
    writers[0].unlink(one.unlimited("0-0"))
    t.same(writes(greedy, two.unlimited("again")), 1, "the greedy user can write again after removing a file")
    for agent in (greedy, other, *writers):
        agent.kill()


t.main(test, limit_s=500)
