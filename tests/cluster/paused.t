#!/usr/bin/python3 -B
"""A node whose hardware clock shows that its machine was paused subtracts that time from its lease. A preloaded library
fakes the hardware clock."""

import os
import signal
import time

import cluster_test as c
import supervised_test as s
from cluster_test import t

TTL_S = 600
NOTICED = "may have been paused"


def rtc_file(number):
    return "%s/rtc-%d" % (t.base(), number)


def set_rtc(number, ahead_s):
    t.put(rtc_file(number) + ".new", str(ahead_s), t.PLAIN)
    os.rename(rtc_file(number) + ".new", rtc_file(number))


def environment(number):
    set_rtc(number, -3600)
    return dict(s.stallable(number, "fake_rtc"), LOCKFS_TEST_RTC=rtc_file(number))


def hold(node):
    agent = node.agent()
    fd = agent.acquire(node.unlimited("held-%d" % agent.outer_pid))
    agent.on_loss(fd, signal.SIGUSR1)
    return agent, fd


def after_reading(agent, fd):
    """Waits for the node to read the hardware clock again, and returns the holder's remaining lease or an errno."""
    time.sleep(0.3 * t.SLOW)
    return t.outcome(agent.lease_of, fd)


def test():
    cluster = s.cluster("--ttl", str(TTL_S), environment=environment)
    leader, (node, other) = cluster.leader(), cluster.followers()
    leader.make_unlimited()
    holder, bystander = hold(node), hold(other)

    for ahead_s, what in ((0, "is set ahead to the system time"), (-7200, "is set back")):
        set_rtc(node.number, ahead_s)
        t.ok(isinstance(after_reading(*holder), int) and NOTICED not in node.log(),
             "a clock that %s does not count as a pause" % what)
    os.unlink(rtc_file(node.number))
    t.ok(isinstance(after_reading(*holder), int) and NOTICED not in node.log(),
         "a clock that fails does not count as a pause")

    cluster.isolate(node)
    set_rtc(node.number, -7200 + 200)
    t.ok(t.comes_true(lambda: holder[0].lease_of(holder[1]) < (TTL_S - 200) * 1000, 5), "a short pause is taken off the lease")
    cluster.heal()
    t.ok(t.comes_true(lambda: holder[0].lease_of(holder[1]) > (TTL_S - 100) * 1000), "a renewal restores the lease")

    set_rtc(node.number, -7200 + 200 + TTL_S)
    t.ok(t.comes_true(holder[0].signals_seen, 5), "after a pause of a TTL the holder gets its signal without any call")
    t.ok(c.token_or_errno(*holder) == "ESTALE" and t.comes_true(lambda: NOTICED in node.log(), 5),
         "a pause of a TTL ends the claim, and the log says why")

    holder = hold(node)
    s.stall(node)()
    set_rtc(node.number, 3 * TTL_S)
    os.unlink(node.environment["LOCKFS_TEST_FLAG"])
    t.same(c.token_or_errno(*holder), "ESTALE", "a pause between two workers is noticed before the first answer")

    holder = hold(leader)
    set_rtc(leader.number, 3 * TTL_S)
    t.ok(t.comes_true(holder[0].signals_seen, 5), "a leader loses its own claim by a pause")
    t.ok(t.comes_true(leader.serves) and isinstance(c.token_or_errno(*bystander), int),
         "a paused leader serves again, and has ended no claim of another node")


t.main(test)
