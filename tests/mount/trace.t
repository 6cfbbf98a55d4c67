#!/usr/bin/python3 -B
"""
examples/lockfs-trace: a span for each wait and each hold, in the fields that OTLP/HTTP has for JSON.
With OTEL_TUI=program it also sends them to that collector, which shows them.
"""

import http.server
import json
import os
import re
import subprocess
import threading

import lockfs_test as t

TRACE = t.REPOSITORY + "/examples/lockfs-trace"
SPAN_FIELDS = {"traceId", "spanId", "name", "kind", "startTimeUnixNano", "endTimeUnixNano", "attributes"}


class Collector(http.server.BaseHTTPRequestHandler):
    """Keeps what it is sent."""
    requests = []
    status = 200
    refused = 0

    def do_POST(self):
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        status = self.status
        if status == 200:
            self.requests.append((self.path, self.headers["Content-Type"], body))
        else:
            Collector.refused += 1
        if status is None:
            self.wfile.write(b"what the port for gRPC answers is no HTTP/1\n")
            return
        self.send_response(status)
        self.end_headers()
        self.wfile.write(b"{}")

    def log_message(self, *_):
        pass


def spans():
    found = {}
    for path, kind, body in Collector.requests:
        t.same((path, kind), ("/v1/traces", "application/json"), "spans are sent to /v1/traces as JSON")
        resource, = body["resourceSpans"]
        t.same(resource["resource"]["attributes"],
               [{"key": "service.name", "value": {"stringValue": "lockfs"}}], "spans have the service name lockfs")
        found.update((span["spanId"], span) for span in resource["scopeSpans"][0]["spans"])
    return list(found.values())


def work(node):
    """A hold, a wait and its hold, a wait that is given up, a claim that is lost."""
    a, b = t.Agent(), t.Agent()
    fd = a.flock_file(node.path("a.lock"), t.EXCLUSIVE)
    b.begin("flock_file", node.path("a.lock"), t.EXCLUSIVE)
    t.ok(t.comes_true(lambda: t.rows(node.path("waiters"))), "a waiter is queued for the trace")
    t.run(["flock", "-w", "0.1", node.path("a.lock"), "true"])
    a.close(fd)
    b.finish()
    b.kill()
    a.flock_file(node.path("odd \u4e2d\n"), t.EXCLUSIVE)
    t.force(node.path("odd \u4e2d\n"))
    t.ok(t.comes_true(lambda: t.rows(node.path("holders")) == []), "all traced locks are free")
    a.kill()


def check(found):
    names = sorted(span["name"] for span in found)
    t.same(names, ["hold /a.lock", "hold /a.lock", "hold /odd \u4e2d\n", "wait /a.lock", "wait /a.lock"],
           "the trace has a span for each wait and each hold")
    for span in found:
        t.ok(SPAN_FIELDS <= set(span) <= SPAN_FIELDS | {"status"}
             and re.fullmatch("[0-9a-f]{32}", span["traceId"]) and re.fullmatch("[0-9a-f]{16}", span["spanId"])
             and 0 < int(span["startTimeUnixNano"]) <= int(span["endTimeUnixNano"]),
             "%r has the fields of a span" % span["name"])
    t.same(len({span["traceId"] for span in found}), 4, "a wait and its hold are one trace")
    t.same(sorted(span["status"]["message"] for span in found if "status" in span), ["cancelled", "forced"],
           "what was given up or lost is an error")


def shown(node):
    """The collector takes them, and shows their names."""
    socket = t.base() + "/tmux"

    def tmux(*args):
        return t.run(["tmux", "-S", socket, *args], env=dict(os.environ, LC_ALL="C.UTF-8")).stdout
    tmux("-f", "/dev/null", "new-session", "-d", "-x", "150", "-y", "50",
         "exec %s --host 127.0.0.1 --http 14318 --grpc 14317" % os.environ["OTEL_TUI"])
    # The collector outlives its terminal.
    for pid in tmux("display-message", "-p", "#{pid} #{pane_pid}").split():
        t.list_process(int(pid))
    command = [TRACE, "--once", "--to", "http://127.0.0.1:14318", node.mount]
    t.ok(t.comes_true(lambda: t.run(command).returncode == 0), "a real collector accepts the spans")
    t.ok(t.comes_true(lambda: "hold /a.lock" in tmux("capture-pane", "-p")), "a real collector shows the spans")
    for line in tmux("capture-pane", "-p").splitlines()[:12]:
        t.note(line)


def test():
    node = t.Node().start()
    work(node)
    server = http.server.HTTPServer(("127.0.0.1", 0), Collector)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    command = [TRACE, "--to", "http://127.0.0.1:%d" % server.server_port, node.mount]
    Collector.status = 503
    result = t.run([*command, "--once"])
    t.ok(result.returncode == 1 and "503" in result.stderr, "lockfs-trace reports a collector that refuses")
    t.same(t.run([TRACE, "--once", "--to", "collector", node.mount]).returncode, 2,
           "lockfs-trace refuses an address that is no URL")
    Collector.status, Collector.refused = None, 0
    follower = subprocess.Popen(command, stderr=subprocess.DEVNULL)
    t.list_process(follower.pid)
    t.wait_until(lambda: Collector.refused)
    Collector.status = 200
    t.ok(t.comes_true(lambda: Collector.requests), "lockfs-trace retries a collector that answers nonsense")
    follower.kill()
    follower.wait()
    t.same(t.run([*command, "--once"]).returncode, 0, "--once ends when all is sent")
    check(spans())
    if "OTEL_TUI" in os.environ:
        shown(node)


t.main(test)
