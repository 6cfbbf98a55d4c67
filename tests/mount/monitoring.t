#!/usr/bin/python3 -B
"""Tests metrics over HTTP, and log messages in JSON or for the systemd journal."""

import datetime
import http.client
import json
import os
import socket
import time

import lockfs_test as t


def ask(port, path, method="GET", timeout_s=30):
    """Sends an HTTP request, and returns the status and the body of the response."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=timeout_s)
    try:
        connection.request(method, path)
        answer = connection.getresponse()
        return answer.status, answer.read().decode()
    finally:
        connection.close()


def names(text):
    return [line.split(" ")[0] for line in text.splitlines() if not line.startswith("#")]


def answers(node, port):
    status, served = ask(port, "/metrics")
    t.same((status, names(served)), (200, names(t.cat(node.path(".lockfs", "metrics")))),
           "/metrics has the samples of .lockfs/metrics")
    t.ok(t.comes_true(lambda: ask(port, "/healthz") == (200, "This node can grant locks.\n")),
         "/healthz answers 200 on a node that serves")
    t.same(ask(port, "/metrics", "HEAD"), (200, ""), "HEAD of /metrics answers 200 without a body")
    t.same((ask(port, "/")[0], ask(port, "/metrics", "POST")[0]), (404, 405),
           "other paths get 404, and other methods 405")


def connect(port):
    client = socket.create_connection(("127.0.0.1", port))
    client.settimeout(60)
    return client


def bad_clients(node, port):
    """Some clients send nothing, some half a request, and some too much. None of them reads a response."""
    before = int(node.status("VmRSS").split()[0])
    clients = [connect(port) for _ in range(12)]
    for client in clients[::3]:
        client.sendall(b"GET /metrics HTTP/1.1\r\n")
    for client in clients[1::3]:
        t.outcome(client.sendall, b"GET /metrics HTTP/1.1\r\nX: " + b"x" * (1 << 20))
    agent = t.Agent()
    begun = time.monotonic()
    for _ in range(200):
        agent.close(agent.acquire(node.unlimited("lock")))
    t.note("200 locks took %.3f s" % (time.monotonic() - begun))
    t.ok(int(node.status("VmRSS").split()[0]) - before < 4096, "bad HTTP clients do not make the daemon grow")
    t.ok(t.comes_true(lambda: t.outcome(ask, port, "/healthz") == (200, "This node can grant locks.\n")),
         "idle connections end, and others are served")
    for client in clients:
        client.close()
    agent.kill()


def stopping(node, port):
    agent = t.Agent()
    agent.acquire(node.unlimited("held"))
    node.process.terminate()
    t.ok(t.comes_true(lambda: ask(port, "/healthz") == (503, "This node is being stopped.\n")),
         "/healthz answers 503 while the node is being stopped")
    agent.kill()
    t.same(node.wait(), 0, "a daemon that serves metrics stops with 0")


def metrics_server():
    """--metrics-listen serves /metrics and /healthz, and misbehaving HTTP clients do not affect locking."""
    port = 10000 + os.getpid() % 20000  # below the range of ephemeral ports
    node = t.Node("--metrics-listen", str(port)).start().make_unlimited()
    answers(node, port)
    bad_clients(node, port)
    other = t.Node("--metrics-listen", "127.0.0.1:%d" % port)
    other.spawn()
    t.same((other.wait(), "cannot serve metrics on 127.0.0.1:%d: Address already in use" % port
            in other.log()), (t.EXIT_REFUSED, True), "a start is refused if the port of the metrics is in use")
    stopping(node, port)


def as_json():
    mount = os.fsdecode(os.fsencode(t.base()) + '/a"b\\c\nä.mnt'.encode())
    node = t.Node("--log-format", "json", mount=mount).start()
    refusal = json.loads(t.start_refused(node).stderr)
    t.same((refusal["level"], refusal["priority"]), ("error", 3), "a start that fails says so in JSON")
    node.stop()
    lines = [json.loads(line) for line in node.log().splitlines()]
    t.same({tuple(line) for line in lines}, {("time", "level", "priority", "pid", "message")},
           "each line is an object with the members that lockfsd(8) names")
    serves = next(line for line in lines if " serves " in line["message"])
    t.same((serves["level"], serves["priority"]), ("info", 6), "a JSON line has the priority of syslog")
    t.ok(datetime.datetime.fromisoformat(serves["time"]).tzinfo, "a JSON line has a time with its zone")
    t.ok('/a"b\\\\c\\x0aä.mnt' in serves["message"], "unusual names are escaped in JSON as in the text format")
    t.same(t.start_refused(node, "--log-format", "xml").returncode, t.EXIT_USAGE, "an unknown --log-format is refused")


def to_journal(log_format, beginning):
    node = t.Node("--log-format", log_format, "--drain-timeout", "100ms", "--ttl", "60s")
    t.put(node.log_path, "", t.PLAIN)
    stream = os.stat(node.log_path)
    node.environment = {"JOURNAL_STREAM": "%d:%d" % (stream.st_dev, stream.st_ino)}
    node.start().make_unlimited()
    t.Agent().open(node.unlimited("held"), t.CLAIM)
    node.stop()
    lines = node.log().splitlines()
    t.same({line[:3] for line in lines} - {"<3>"}, {"<6>", "<4>"},
           log_format + ": lines for the journal begin with their priority")
    t.ok(any(line.startswith("<4>" + beginning) for line in lines),
         "the message follows its priority for the journal directly")


def log_formats():
    as_json()
    to_journal("text", "claims still held")
    to_journal("json", '{"time"')


def test():
    t.separately(metrics_server, log_formats)


t.main(test)
