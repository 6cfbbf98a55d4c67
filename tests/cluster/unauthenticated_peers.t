#!/usr/bin/python3 -B
"""Whatever an unauthenticated peer sends to the leader's port, it is refused and logged once a minute. Meanwhile the
daemon uses little memory and keeps granting locks. join.t tests a join token that was already used."""

import collections
import os
import socket
import time

import cluster_test as c
import lockfs_test as t

# The attacker can send from all of these addresses.
NETWORK = "10.77.0.128/25"
CONNECTIONS = 10000
OPEN_AT_A_TIME = 600
UNANSWERED = 200  # less than the listen backlog, since an overflow delays a connection by a second
GROWTH_MAX_KIB = 32 << 10
HANDSHAKE = 22  # the type of a TLS record


def overhear():
    """Captures and returns the first bytes that a member sends when it connects to this machine."""
    with socket.create_server(("", c.PORT)) as listener:
        while True:
            with listener.accept()[0] as connection:
                hello = connection.recv(4096)
            if hello:
                return hello


def connect(source, target):
    return socket.create_connection((target, c.PORT), 60, (source, 0))


def knock(source, target, parts):
    """Sends one part each second. Returns all that the daemon has answered when it hangs up, or None
    if it does not."""
    answer = b""
    with connect(source, target) as connection:
        connection.settimeout(1)
        for part in (parts + [b""] * 60)[:60]:
            try:
                connection.sendall(part)
                while got := connection.recv(4096):
                    answer += got
                return answer
            except TimeoutError:
                continue
            except ConnectionError:
                return answer
    return None


def flood(target, hello):
    """Begins handshakes from many addresses, and leaves them open."""
    connections = collections.deque()
    for i in range(CONNECTIONS):
        connections.append(connect("10.77.0.%d" % (200 + i % 40), target))
        t.outcome(connections[-1].send, hello)
        if len(connections) > UNANSWERED:
            t.outcome(connections[-UNANSWERED].recv, 1)
        if len(connections) > OPEN_AT_A_TIME:
            connections.popleft().close()


def lines_about(node, address):
    return [line for line in node.log().splitlines() if "a connection from %s " % address in line]


def leader_changes(node):
    return int(node.cat(".lockfs", "metrics").split("\nlockfs_leader_changes_total ")[1].split()[0])


def one_by_one(victim, attacker, hello):
    cases = (("silence", [], "in time"),
             ("plaintext", [b"GET / HTTP/1.1\r\n\r\n"], "is refused"),
             ("a wrong key", [hello[:-1] + bytes([hello[-1] ^ 1])], "another key"),
             ("a replayed handshake", [hello], "in time"),
             ("an oversized one", [b"\x16\x03\x01\x40\x00\x01\x01\x00\x00" + bytes(16380)], "too long"),
             ("one byte a second", [bytes([byte]) for byte in hello], "in time"))
    sources = ["10.77.0.%d" % (130 + i) for i in range(len(cases))]
    calls = [attacker.agent().begin("knock", source, victim.address(), case[1])
             for source, case in zip(sources, cases)]
    for source, (what, parts, why), call in zip(sources, cases, calls):
        answer = call.finish(120)
        t.ok(answer is not None, what + ": the daemon hangs up")
        if parts != [hello]:
            t.ok(not answer or answer[0] != HANDSHAKE, "the daemon sends no handshake to an unauthenticated peer")
        lines = t.wait_until(lambda: lines_about(victim, source))
        t.ok(why in lines[0], "the daemon logs the peer's address: " + lines[0])


def many(victim, attacker, hello):
    before_kib = int(victim.status("VmHWM").split()[0])
    began = time.monotonic()
    call = attacker.agent().begin("flood", victim.address(), hello)
    served = [victim.serves()]
    while not t.comes_true(call.ready, 0.1):
        served.append(victim.serves())
    call.finish()
    t.ok(all(served), "all %d requests are granted during %d connections" % (len(served), CONNECTIONS))
    growth_kib = int(victim.status("VmHWM").split()[0]) - before_kib
    t.note("the daemon has grown by %d KiB" % growth_kib)
    if not os.environ.get("SANITIZE"):  # ASan does not reuse freed memory at once
        t.ok(growth_kib < GROWTH_MAX_KIB, "the daemon's memory stays bounded under a flood of connections")
    t.comes_true(lambda: lines_about(victim, "10.77.0.239"), 5)  # the log may leave this address out
    most = max(len(lines_about(victim, "10.77.0.%d" % (200 + i))) for i in range(40))
    t.ok(1 <= most <= 1 + (time.monotonic() - began) // 60, "an address is logged once a minute")


def test():
    t.AGENT_CALLS.update(overhear=overhear, knock=knock, flood=flood)
    cluster = c.Cluster("--ttl", "30", "--election-ms", "1500", count=4, always=("--op-timeout", "30"))
    one, two, victim, attacker = cluster
    attacker.init.run("ip", "route", "add", "local", NETWORK, "dev", "lo")
    cluster.start(one, two, victim)
    one.make_unlimited()
    victim.stop()
    hello = victim.agent().begin("overhear").finish(60)
    cluster.start(victim)
    t.wait_until(lambda: one.member("lead", one.name)[0] == 0, 60)
    changes = leader_changes(victim)
    t.ok(t.comes_true(lambda: one.member("lead", victim.name)[0] == 0, 60),
         "the node that will be attacked becomes the leader")
    t.ok(leader_changes(victim) > changes, "a metric counts the change of the leader")
    holder = one.agent()
    fd = holder.acquire(one.unlimited("held"))
    one_by_one(victim, attacker, hello)
    many(victim, attacker, hello)
    t.ok(isinstance(c.token_or_errno(holder, fd), int), "a claim outlasts the attacker's connections")
    t.same(len(victim.members()), 3, "the attacker has not become a member")
    holder.kill()


t.main(test, limit_s=400)
