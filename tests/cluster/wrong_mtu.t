#!/usr/bin/python3 -B
"""No node counts on a voter that large packets do not reach."""

import cluster_test as c
import lockfs_test as t


def test():
    cluster = c.Cluster().start()
    leader = cluster.leader()
    sound, deaf = cluster.others(leader)

    def all_tolerate(count):
        return all("\nlockfs_failures_tolerated %d\n" % count in node.cat(".lockfs", "metrics") for node in cluster)

    def is_known():
        return "stuck" in deaf.state() and all(node.members()[deaf.name][2] == "stuck" for node in (leader, sound))

    cluster.drop([(leader, deaf), (sound, deaf)], longer_than=1400)
    leader.init.run("sh", "-c", 'head -c 3000 /dev/zero >"$0"', leader.path("files", "data"))
    t.ok(t.comes_true(is_known, 40 * t.SLOW), "all nodes learn that a voter without large packets is stuck")
    t.ok(all_tolerate(0), "no node tolerates a failure beside a stuck voter")
    t.ok("would be no majority" in str(sound.member("remove", leader.name)),
         "a removal that would rely on a stuck voter is refused")
    cluster.heal()
    t.ok(t.comes_true(lambda: all_tolerate(1), 40 * t.SLOW), "a voter counts again when large packets reach it")


t.main(test)
