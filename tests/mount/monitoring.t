#!/usr/bin/python3 -B
"""--metrics-listen: /metrics and /healthz over HTTP, which no client can use against the locks."""

import http.client
import os
import socket
import time

import lockfs_test as t


def ask(port, path, method="GET", timeout_s=30):
    """The status of the answer, and its text."""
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
    """They send nothing, half a request, or too much, and read no answer."""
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


def test():
    port = 10000 + os.getpid() % 20000  # none that connections get, which come and go
    node = t.Node("--metrics-listen", str(port)).start().make_unlimited()
    answers(node, port)
    bad_clients(node, port)
    other = t.Node("--metrics-listen", "127.0.0.1:%d" % port)
    other.spawn()
    t.same((other.wait(), "cannot serve metrics on 127.0.0.1:%d: Address already in use" % port
            in other.log()), (t.EXIT_REFUSED, True), "a start is refused if the port of the metrics is in use")
    stopping(node, port)


t.main(test)
