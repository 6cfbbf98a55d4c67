#!/usr/bin/python3 -B
"""Causes real faults on one machine and in a cluster, and checks that `lockfs doctor` reports each of them."""

import json
import os
import re
import signal
import subprocess

import cluster_test as c
import lockfs_test as t

LOCKFS = t.BUILD + "/lockfs"
AREAS = ["kernel", "mount", "clocks", "disk", "ports", "votes", "fence", "jobs", "layers"]


def clock_file(number):
    return "%s/clock-%d" % (t.base(), number)


def set_clock(node, shift_s):
    path = clock_file(node.number)
    with open(path + ".new", "w") as file:
        file.write("%d 0 0\n" % shift_s)
    os.rename(path + ".new", path)


def environment(number):
    return dict(t.preload("shift_clock"), LOCKFS_TEST_CLOCK=clock_file(number))


def doctor_on(node):
    code, said = node.shared_agent().code_and_output([t.BUILD + "/lockfs", "doctor", node.mount])
    t.note(said)
    return code, said


def finds_on(node, when, *patterns):
    def found():
        said = doctor_on(node)[1]
        return all(re.search(pattern, said, re.M) for pattern in patterns)
    t.ok(t.comes_true(found, 60), "%s, the doctor says %s" % (when, " and ".join(patterns)))


def wait_until_away(node, *others):
    t.wait_until(lambda: all(node.members()[one.name][2] == "down" for one in others))


def healthy(node):
    # Fake a hardware clock, since the test may run in a virtual machine that has none.
    node.init.run("sh", "-c", "mount -t tmpfs tmpfs /sys/class && mkdir -p /sys/class/rtc/rtc0 && "
                  "date +%s >/sys/class/rtc/rtc0/since_epoch")

    def is_quiet():
        code, said = doctor_on(node)
        # Ignore the verdict on the disk, which may really be slow or belong to a container.
        others = re.findall(r"^(?!disk)\w+ +(\w+)", said, re.M)
        return others == ["ok"] * 8 and (code == 0 or re.search(r"^disk +(warning|FAULT)", said, re.M))
    t.ok(t.comes_true(is_quiet), "on %s of a healthy cluster all is ok, with status 0" % node.name)
    node.init.run("umount", "/sys/class")


def second_check(node, *actions):
    """Runs the actions between the doctor's first and second check, and returns its output."""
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
    late.freeze()
    wait_until_away(node, late)
    t.ok("its guard refuses" in second_check(node, late.thaw, node.stop),
         "the doctor sees the guard of a daemon that has stopped between its two checks")
    node.start()


def voter_is_late(node, late):
    """A stopped daemon accepts connections and does not answer, like one that has just started far away."""
    late.freeze()
    wait_until_away(node, late)
    finds_on(node, "with a voter that never answers", r"^ports +FAULT +%s .* but does not answer" % late.name)

    said = second_check(node, late.thaw, lambda: healthy(node))
    t.same(re.findall(r"^ports +(\w+)", said, re.M), ["ok"],
           "a voter that answers when the doctor checks again is not a fault")


def of_a_cluster():
    """`lockfs doctor` is quiet about a healthy cluster, and tells its faults apart."""
    cluster = c.Cluster(*c.QUICK, environment=environment).start()
    daemon_stops(*cluster.followers())
    cluster.wait_ready(*cluster)
    leader = cluster.leader()
    one, other = cluster.others(leader)
    healthy(leader)
    healthy(one)
    voter_is_late(leader, other)

    set_clock(one, 3600)
    for node, where in ((leader, "with a clock that is ahead"), (one, "on the machine whose clock is ahead")):
        finds_on(node, where, r"^clocks +FAULT +the clock of %s is more than" % one.name)
    code, said = one.shared_agent().code_and_output([t.BUILD + "/lockfs", "run", "--once-per", "day", "--time-zone", "UTC",
                                                     one.path("job"), "true"])
    t.same((code, "the clock of this node, %s, is" % one.name in said), (76, True), "lockfs run names the wrong clock")
    t.ok(t.wait_until(lambda: "the clock of node %s is" % one.name in leader.log()), "the log names the wrong clock")
    set_clock(one, 0)

    other.stop()
    finds_on(leader, "with a stopped voter", r"^ports +FAULT +%s .* refuses connections" % other.name,
          r"^votes +warning +2 of 3 voters are up: one more failure")

    leader.member("move", other.name, "nowhere.invalid:7101")
    finds_on(leader, "with an unknown host name", r"^ports +FAULT +%s .* does not resolve" % other.name)

    cluster.cut(leader, one)
    wait_until_away(leader, one)
    finds_on(leader, "with a cut network", r"^ports +FAULT +%s \(\S+\) (does not answer|has no route)" % one.name,
          r"^votes +FAULT +only 1 of 3 voters")
    cluster.heal()


def doctor(*args, program=LOCKFS, **named):
    result = t.run([program, "doctor", *args], **named)
    t.note(result.stdout + result.stderr)
    return result


def finds(result, area, severity, text, when):
    t.ok(re.search(r"^%s +%s +.*%s" % (area, severity, re.escape(text)), result.stdout, re.M),
         "%s, the line of '%s' says '%s' and '%s'" % (when, area, severity, text))
    if severity == "FAULT":
        t.same(result.returncode, 69, when + ", the exit status is 69")


def directory(name):
    os.mkdir(os.path.join(t.base(), name))
    return os.path.join(t.base(), name)


def serving(node):
    t.wait_until(lambda: "\nlockfs_serving 1\n" in node.cat(".lockfs", "metrics"))
    result = doctor(node.path("no", "such.lock"))
    t.same(list(dict.fromkeys(re.findall(r"^\w+", result.stdout, re.M))), AREAS,
           "each area has a line")
    finds(result, "mount", "ok", node.mount, "with a node that serves")
    finds(result, "votes", "warning", "one voter", "with one node")
    finds(result, "disk", r"\w+", node.data, "for root")
    finds(doctor(cwd=node.mount), "mount", "ok", node.mount, "in the mount, without a path")
    result = doctor(node.mount, program=t.for_all_users(LOCKFS), user=65534, cwd="/")
    finds(result, "disk", "unchecked", "needs root", "for an ordinary user")
    finds(result, "votes", "warning", "one voter", "for an ordinary user")
    t.same(doctor("a", "b").returncode, 64, "two paths are wrong usage")

    odd = directory('a "quoted"\nname')
    result = doctor("--json", odd, cwd=node.mount)
    found = json.loads(result.stdout)
    t.same((list(dict.fromkeys(one["area"] for one in found)), result.returncode), (AREAS, 69),
           "--json has all areas, and the usual exit status")
    t.ok(all((one["advice"] is None) == (one["severity"] in ("ok", "unchecked")) for one in found),
         "--json has advice for just the warnings and faults")
    t.ok(any(one["severity"] == "fault" and one["message"].startswith(odd) and one["advice"].startswith("lock in the mount")
             for one in found), "--json separates a message with an odd path from its advice")


def layers(node):
    finds(doctor(directory("local")), "layers", "FAULT", "not on a lockfs", "in a local directory")
    above = directory("above")
    subprocess.run(["bindfs", os.path.dirname(node.mount), above], check=True)
    finds(doctor(above + "/locks/x.lock"), "layers", "FAULT", "reaches lockfs through fuse",
          "for a path through bindfs")
    finds(doctor(node.mount), "layers", "warning", above, "with bindfs above the mount")
    subprocess.run(["umount", "-l", above], check=True)


def without_daemon(node):
    node.pause()
    result = doctor(node.path("x.lock"))
    node.resume()
    finds(result, "mount", "FAULT", "does not answer", "with a daemon that hangs")
    finds(result, "votes", "unchecked", "", "with a daemon that hangs")
    bound = directory("bound")
    subprocess.run(["mount", "--bind", node.mount, bound], check=True)
    node.kill()
    finds(doctor(node.mount), "mount", "FAULT", "the mount is dead", "after a kill")
    node.start()
    finds(doctor(bound), "layers", "FAULT", "stale bind mount", "in a bind mount of the old mount")
    subprocess.run(["umount", "-l", bound], check=True)
    node.stop()
    finds(doctor(node.path("x.lock")), "mount", "FAULT", "its guard refuses", "after a stop")


def set_up_badly():
    node = t.Node("--wait-for-cluster").start()
    finds(doctor(node.mount), "mount", "FAULT", "no cluster", "before 'lockfs init'")
    memory = directory("memory")
    subprocess.run(["mount", "-t", "tmpfs", "tmpfs", memory], check=True)
    node = t.Node(data=memory + "/data").start()
    finds(doctor(node.mount), "disk", "FAULT", "is in memory", "with the data on tmpfs")


def not_joined():
    first = t.Node("--listen", t.own_address() + ":7101").start()
    expired = first.new_join_token("add", "--valid", "1ms")
    valid = first.new_join_token("add", "--learner")
    node = t.Node("--wait-for-cluster", "--join", expired).start()
    t.wait_until(lambda: t.status(node).get("join") == "refused")
    finds(doctor(node.mount), "mount", "FAULT", "its join was refused", "with an expired join token")
    first.stop()
    node = t.Node("--wait-for-cluster", "--join", valid).start()
    finds(doctor(node.mount), "mount", "FAULT", "has not admitted", "with a cluster that is away")
    node = t.Node("--wait-for-cluster").start()
    t.run([LOCKFS, "join", "--mount", node.mount, "--timeout", "200ms", valid])
    finds(doctor(node.mount), "mount", "FAULT", "'lockfs join' has not succeeded", "after a failed join by hand")


def of_one_machine():
    """`lockfs doctor` finds real faults of one machine. tests/unit/client-tools/test_doctor.c has all verdicts."""
    node = t.Node(mount=directory("parent") + "/locks").start()
    serving(node)
    layers(node)
    without_daemon(node)
    set_up_badly()
    not_joined()


def test():
    t.separately(of_a_cluster, of_one_machine)


t.main(test)
