#!/usr/bin/python3 -B
"""Tests the HTTP server of `lockfs web` without a browser: access control, resource use, and misbehaving clients."""

import gzip
import http.client
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import time
import urllib.parse

import lockfs_test as t

LOCKFS = t.BUILD + "/lockfs"
NOBODY = 65534


class Web:
    def __init__(self, *argv, **named):
        self.process = subprocess.Popen(argv, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, **named)
        self.address = self.process.stdout.readline().strip()
        self.parts = urllib.parse.urlsplit(self.address)

    def ask(self, path, method="GET", **headers):
        """Returns the response, with its `body`. The secret is put before `path`, unless that begins with a slash."""
        connection = http.client.HTTPConnection(self.parts.hostname, self.parts.port, timeout=30)
        connection.request(method, path if path.startswith("/") else self.parts.path + path,
                           headers={name.replace("_", "-"): value for name, value in headers.items()})
        response = connection.getresponse()
        response.body = response.read()
        connection.close()
        return response

    def state(self):
        return json.loads(self.ask("state").body)

    def output(self, name):
        t.wait_until(lambda: self.state()[name]["version"])
        return json.loads(self.ask(name).body)

    def held(self):
        return [os.path.basename(lock["lock"]) for lock in self.output("locks") if lock["holders"]]

    def children(self):
        return t.cat("/proc/{0}/task/{0}/children".format(self.process.pid)).split()

    def end(self):
        """Stops the server, and returns what it printed after its address."""
        self.process.terminate()
        said = self.process.communicate(timeout=30)
        t.same(self.process.returncode, -signal.SIGTERM, "the server has lived until SIGTERM, and ends by it")
        return "".join(said)


def admission(web):
    t.ok(re.fullmatch(r"http://127\.0\.0\.1:\d+/[0-9a-f]{32}/", web.address), "the address is on loopback, with a secret of 128 bits")
    secret = web.parts.path.strip("/")
    wrong = ["", "state", secret, secret[:-1] + "/", secret + "0/", secret[:-1] + "x/", "x" + secret[1:] + "/state",
             "x/../%s/" % secret, "?" + secret]
    refusals = [web.ask("/" + path, Host="rebound.example") for path in wrong]
    t.same({(answer.status, secret.encode() in answer.body) for answer in refusals}, {(403, False)},
           "nothing is served without the whole secret")
    t.same(web.children(), [], "the server reads nothing before somebody with the secret asks")
    t.same([web.ask("", method).status for method in ("GET", "HEAD", "POST", "PUT", "DELETE", "OPTIONS")],
           [200, 200, 405, 405, 405, 405], "only GET and HEAD are served")
    t.same([web.ask(path).status for path in ("../../etc/passwd", "page/main.js", "locks", "history", "history?version=1&from=-1")],
           [404, 404, 503, 400, 400], "unknown names, unread sources and wrong arguments are refused")
    t.same({(answer.headers["Referrer-Policy"], answer.headers["Cache-Control"],
             answer.headers["Content-Security-Policy"].split(";")[0]) for answer in (web.ask(""), web.ask("main.js"), refusals[0])},
           {("no-referrer", "no-store", "default-src 'none'")}, "answers forbid referrers, caches and foreign content")
    folder = t.REPOSITORY + "/client-tools/web/page/"
    t.same([name for name in os.listdir(folder) if web.ask(name.replace("index.html", "")).body.decode() != t.cat(folder + name)],
           [], "each file of the page is served as it is in the sources")
    web.state()
    seen = [t.outcome(t.cat, "/proc/%s/%s" % (pid, file)) for pid in [web.process.pid, *web.children()] for file in ("cmdline", "environ")]
    t.ok(secret not in "".join(seen), "the secret is in no command line and no environment")


def contents(node, web):
    t.ok(t.comes_true(lambda: web.held() == ["open", "x"]), "the locks are those of lockfs ls")
    packed = web.ask("locks", Accept_Encoding="gzip, br")
    t.same(len(json.loads(gzip.decompress(packed.body))), 3, "a client that accepts gzip gets that")
    t.same((web.output("status")["mount"], web.output("members")[0]["role"]), (node.mount, "voter"), "status and members are served")
    job, = web.output("jobs")
    t.same((job["last_end"], [mark for _, mark in job["strip"]]), ("exit 3", ["success", "failure"]), "a job comes with its strip")
    history = t.wait_until(lambda: (state := web.state()["history"])["bytes"] and state)
    address = "history?version=%d&from=%d"
    t.ok(t.comes_true(lambda: b'"words":"FAILED    job: exit 3' in web.ask(address % (history["version"], 0)).body),
         "events come with the words of lockfs log")
    t.same([web.ask(address % pair).body for pair in ((history["version"] + 1, 0), (history["version"], 1 << 62))], [b"", b""],
           "a request for another version of the history, or beyond its end, gets an empty body")


def unauthenticated_clients(web):
    visitor = http.client.HTTPConnection(web.parts.hostname, web.parts.port, timeout=30)

    def is_served():
        visitor.request("GET", web.parts.path + "icon.svg")
        return b"<svg" in visitor.getresponse().read()

    is_served()
    crowd = []
    for _ in range(600):
        crowd.append(socket.create_connection((web.parts.hostname, web.parts.port), timeout=30))
        crowd[-1].send(b"GET /")
    began = time.monotonic()
    t.ok(web.ask("").status == 200 and is_served() and time.monotonic() - began < 10,
         "600 unfinished requests keep out neither a new visitor nor a present one")
    for connection in crowd:
        connection.close()


def outages(node, web):
    node.pause()
    t.wait_until(lambda: web.state()["locks"]["waited_ms"] > 500)
    t.ok(web.state()["locks"]["age_ms"] > 500 and web.held() == ["open", "x"] and len(web.children()) <= 5,
         "while the daemon hangs, the last state is served with its age, and child processes do not pile up")
    node.kill()
    t.ok(t.comes_true(lambda: web.state()["locks"]["has_failed"]) and web.held() == ["open", "x"],
         "a dead daemon is reported, and its locks are not shown as free")
    node.start()
    t.ok(t.comes_true(lambda: web.held() == []), "the server follows the next daemon")


def ordinary_user(node):
    for name, folder in ("lockfs", "bin"), ("lockfs-web", "libexec/lockfs"):
        os.makedirs("%s/%s" % (t.base(), folder))
        if name == "lockfs-web":
            alone = t.run([t.base() + "/bin/lockfs", "web", "--mount", node.mount])
            t.ok(alone.returncode == 69 and "libexec/lockfs/lockfs-web" in alone.stderr, "a tool without its server says what is missing")
        shutil.copy("%s/%s" % (t.BUILD, name), "%s/%s" % (t.base(), folder))
    web = Web(t.base() + "/bin/lockfs", "web", "--mount", node.mount, user=NOBODY, group=NOBODY, extra_groups=[])
    t.same((web.held(), web.state()["locks"]["has_failed"]), (["open"], False), "an installed server shows a user only the locks that they may read")
    web.end()


def addresses(node, first):
    def code(*words):
        return t.run([LOCKFS, "web", "--mount", node.mount, *words]).returncode

    t.same([code("--listen", first.parts.netloc), code("--listen", "8080"), code("extra"), code("--mount", t.base())], [69, 64, 64, 69],
           "a port in use gives 69, a wrong address or an argument 64, and a directory without lockfs 69")
    if t.outcome(lambda: socket.create_server(("::1", 0), family=socket.AF_INET6).close()) is None:
        web = Web(LOCKFS, "web", "--mount", node.mount, "--listen", "[::1]:0")
        t.ok(web.address.startswith("http://[::1]:") and web.ask("").status == 200, "the server listens on IPv6")
        web.end()
    web = Web("unshare", "--net", LOCKFS, "web", "--mount", node.mount, "--listen", "0.0.0.0:80")
    t.ok(web.parts.hostname == socket.gethostname().lower() and "nothing is encrypted" in web.end(),
         "on all addresses the server names its machine, and warns")
    t.ok(web.parts.path != first.parts.path, "each start has another secret")


def limits():
    """Replaces the tool with a script that fails or prints too much."""
    tool = t.base() + "/tool"
    t.put(tool, """#!/bin/sh
        echo $1 >>$0.calls
        case $1 in
        status) echo {} ;;
        member) seq 5000 >&2; exit 69 ;;
        ls) echo []; exit 69 ;;
        jobs) [ -e $0.flood ] && rm $0.flood && exec cat /dev/zero ;;
        log) seq 400000; while [ ! -e $0.grow ]; do sleep 0.1; done; rm $0.grow; exec yes ;;
        esac""", os.O_WRONLY | os.O_CREAT)
    os.chmod(tool, 0o755)
    web = Web(t.BUILD + "/lockfs-web", tool, "/locks", "127.0.0.1:0")
    began = time.monotonic()
    for _ in range(200):
        web.state()
    web.output("status")
    t.ok(t.cat(tool + ".calls").count("status") <= 1 + (time.monotonic() - began) / 0.9, "200 requests run the tool only about once a second")
    messages = t.wait_until(lambda: web.state()["members"]["messages"])
    t.ok(len(messages) <= 2048 and messages.endswith("\n5000\n"), "of many messages the last ones are kept")
    t.ok(t.comes_true(lambda: web.state()["locks"]["has_failed"]) and web.ask("locks").status == 503, "the output of a failed ls is not served")
    t.wait_until(lambda: web.state()["history"]["bytes"] > 2 << 20)
    chunk = web.ask("history?version=1&from=0").body
    t.ok(1000000 < len(chunk) <= 1 << 20 and chunk.endswith(b"\n"), "a long history comes in chunks of whole lines")
    t.shell("touch {0}.flood {0}.grow".format(tool))
    t.ok(t.comes_true(lambda: "too much" in web.state()["jobs"]["messages"]), "an endless output is refused")
    t.ok(t.comes_true(lambda: web.state()["history"]["version"] == 2), "a history that has grown too large is read anew")
    os.unlink(tool)
    t.ok(t.comes_true(lambda: "cannot run" in web.state()["status"]["messages"]), "a tool that cannot be run is reported")
    t.shell("touch %s.grow" % tool)
    web.end()


def body():
    t.ok(b"libmicrohttpd.so" not in open(LOCKFS, "rb").read(), "the tool itself does not load libmicrohttpd")
    node = t.Node().start()
    os.mkdir(node.path("secret"), 0o700)
    holder = t.Agent()
    holder.flock_file(node.path("open"), t.EXCLUSIVE)
    os.mkdir(node.path("secret", "x"))
    holder.flock_file(node.path("secret", "x", "mine"), t.EXCLUSIVE)
    for code in 0, 3:
        t.run([LOCKFS, "run", "--record", node.path("job"), "--", "sh", "-c", "exit %d" % code])
    web = Web(LOCKFS, "web", "--mount", ".", cwd=node.mount, env=dict(os.environ, SSH_CONNECTION="any"))
    admission(web)
    contents(node, web)
    unauthenticated_clients(web)
    addresses(node, web)
    if os.geteuid() == 0:
        ordinary_user(node)
    outages(node, web)
    readings = web.children()
    t.same(web.end(), "lockfs: to open the page on your own machine, connect with: ssh -L %d:%s ...\n" % (web.parts.port, web.parts.netloc),
           "the server logs no request, and tells a user of ssh how to connect")
    t.ok(t.comes_true(lambda: all(t.outcome(t.cat, "/proc/%s/cmdline" % pid) in ("", "ENOENT", "ESRCH") for pid in readings)),
         "the server's child processes end with it")
    limits()


t.main(body)
