#!/usr/bin/python3 -B
"""`lockfs doctor` is quiet about a healthy cluster, and tells its faults apart."""

import os
import re
import signal

import cluster_test as c
import lockfs_test as t


def clock_file(number):
    return "%s/clock-%d" % (t.base(), number)


def set_clock(node, shift_s):
    path = clock_file(node.number)
    with open(path + ".new", "w") as file:
        file.write("%d 0 0\n" % shift_s)
    os.rename(path + ".new", path)


def environment(number):
    return dict(t.preload("shift_clock"), LOCKFS_TEST_CLOCK=clock_file(number))


def doctor(node):
    code, said = node.eye().code_and_output([t.BUILD + "/lockfs", "doctor", node.mount])
    t.note(said)
    return code, said


def finds(node, when, *patterns):
    def found():
        said = doctor(node)[1]
        return all(re.search(pattern, said, re.M) for pattern in patterns)
    t.ok(t.comes_true(found, 60), "%s, the doctor says %s" % (when, " and ".join(patterns)))


def wait_until_away(node, *others):
    t.wait_until(lambda: all(node.members()[one.name][2] in ("down", "silent") for one in others))


def healthy(node):
    # The machine of the test may be a virtual one without a hardware clock.
    node.init.run("sh", "-c", "mount -t tmpfs tmpfs /sys/class && mkdir -p /sys/class/rtc/rtc0 && "
                  "date +%s >/sys/class/rtc/rtc0/since_epoch")

    def is_quiet():
        code, said = doctor(node)
        # The disk of the test may really be slow, or be that of a container.
        others = re.findall(r"^(?!disk)\w+ +(\w+)", said, re.M)
        return others == ["ok"] * 7 and (code == 0 or re.search(r"^disk +(warning|FAULT)", said, re.M))
    t.ok(t.comes_true(is_quiet), "on %s of a healthy cluster all is ok, with status 0" % node.name)
    node.init.run("umount", "/sys/class")


def second_check(node, *actions):
    """What the doctor says if the actions happen between its two checks."""
    output = t.base() + "/doctor.out"
    t.put(output, "", t.PLAIN | os.O_TRUNC)
    process = c.Process(node.init, [t.BUILD + "/lockfs", "doctor", node.mount], output, {})
    t.wait_until(lambda: t.cat(output))
    process.send_signal(signal.SIGSTOP)
    for action in actions:
        action()
    process.send_signal(signal.SIGCONT)
    process.wait()
    t.note(t.cat(output))
    return t.cat(output)


def daemon_stops(node, late):
    late.stop_clock()
    wait_until_away(node, late)
    t.ok("its guard refuses" in second_check(node, late.go_on, node.stop),
         "the doctor sees the guard of a daemon that has stopped between its two checks")
    node.start()


def voter_is_late(node, late):
    """A stopped daemon accepts connections and is silent, like one that has just started far away."""
    late.stop_clock()
    wait_until_away(node, late)
    finds(node, "with a voter that stays silent", r"^ports +FAULT +%s .* but is silent" % late.name)

    said = second_check(node, late.go_on, lambda: healthy(node))
    t.same(re.findall(r"^ports +(\w+)", said, re.M), ["ok"],
           "a voter that answers when the doctor checks again is no fault")


def test():
    cluster = c.Cluster(*c.QUICK, environment=environment).start()
    daemon_stops(*cluster.followers())
    cluster.wait_ready(*cluster)
    leader = cluster.leader()
    one, other = cluster.others(leader)
    healthy(leader)
    healthy(one)
    voter_is_late(leader, other)

    set_clock(one, 3600)
    for node, where in ((leader, "with a date that is ahead"), (one, "on the machine whose date is ahead")):
        finds(node, where, r"^clocks +FAULT +the date of %s is more than" % one.name)
    code, said = one.eye().code_and_output([t.BUILD + "/lockfs", "run", "--once-per", "day", "--time-zone", "UTC",
                                            one.path("job"), "true"])
    t.same((code, "the clock of this machine, %s, is" % one.name in said), (76, True), "lockfs run names the wrong clock")
    t.ok(t.wait_until(lambda: "the clock of node %s is" % one.name in leader.log()), "the log names the wrong clock")
    set_clock(one, 0)

    other.stop()
    finds(leader, "with a stopped voter", r"^ports +FAULT +%s .* refuses connections" % other.name,
          r"^votes +warning +2 of 3 voters are up: one more failure")

    leader.member("move", other.name, "nowhere.invalid:7101")
    finds(leader, "with an unknown host name", r"^ports +FAULT +%s .* does not resolve" % other.name)

    cluster.cut(leader, one)
    wait_until_away(leader, one)
    finds(leader, "with a cut network", r"^ports +FAULT +%s .* (does not answer|has no route)" % one.name,
          r"^votes +FAULT +only 1 of 3 voters")
    cluster.heal()


t.main(test)
