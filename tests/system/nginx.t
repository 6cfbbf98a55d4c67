#!/usr/bin/python3 -B
"""Tests that `lockfs run` does not change how a real service gets its signals.

systemd reloads and stops nginx during an upload, with each KillMode that docs/recipes.md allows, both with
and without `lockfs run`. The log of nginx shows which signals arrived.
"""

import itertools
import os
import re
import signal

import system_test as s
from system_test import t

CONFIGURATION = """
worker_processes 2;
pid /run/web.pid;
error_log /tmp/web.log notice;
events {}
http { server { listen 8080; location / { root /tmp; dav_methods PUT; } } }
"""
# An upload that is in flight until /tmp/finish exists. It prints the status of each response.
CLIENT = r"""
import os, socket, time
server = socket.create_connection(("127.0.0.1", 8080))
server.send(b"PUT /upload HTTP/1.1\r\nHost: web\r\nExpect: 100-continue\r\nConnection: close\r\nContent-Length: 1\r\n\r\n")
print(server.recv(999)[9:12].decode(), flush=True)
while not os.path.exists("/tmp/finish"):
    time.sleep(0.05)
try:
    server.send(b"x")
    print(server.recv(999)[9:12].decode() or "cut")
except OSError:
    print("cut")
"""
RECIPE = s.example("A service with standbys")


def unit(mode, stop, forks, is_locked):
    command = "/usr/sbin/nginx -c /etc/web.conf" + ("" if forks else " -g 'daemon off;'")
    lines = ["[Service]", "ExecStart=" + command, "ExecReload=kill -HUP $MAINPID", "KillSignal=" + stop.name]
    if forks:
        lines += ["Type=forking", "PIDFile=/run/web.pid"]
    if is_locked:
        recipe = RECIPE.replace("/usr/local/bin/myservice", command)
        lines += [recipe.replace("--standby", "--standby --wait-all"), "Type=exec", "PIDFile="] if forks else [recipe]
    return "\n".join([*lines, "KillMode=" + mode, ""])


def outcome(box, mode, stop, forks, is_locked):
    def read(path):
        return t.outcome(t.cat, box.path(path))

    def logged(pattern, count=0):
        t.wait_until(lambda: len(re.findall(pattern, read("/tmp/web.log"))) >= count)
        return re.findall(pattern, read("/tmp/web.log"))

    def signals_of(pid):
        return logged(r" %s#\d+: signal \d+ \((SIG(?:HUP|TERM|QUIT))\) received" % pid)

    def await_stop():
        t.wait_until(lambda: box.output("systemctl is-active web") in ("inactive", "failed"))

    t.put(box.path("/etc/systemd/system/web.service"), unit(mode, stop, forks, is_locked), t.PLAIN | os.O_TRUNC)
    box.run("rm -f /tmp/{web.log,finish,upload,client}; systemctl daemon-reload; systemctl start web")
    logged(r"start worker process \d+", 2)
    master = read("/run/web.pid").strip()
    box.run("systemctl reload web")
    workers = logged(r"start worker process (\d+)", 4)
    logged("exited with code 0", 2)
    box.run("python3 /root/client >/tmp/client 2>&1 &")
    t.wait_until(lambda: read("/tmp/client") == "100\n")

    box.run("systemctl stop --no-block web")
    if stop == signal.SIGQUIT:
        logged("exited with code 0", 3)  # the idle worker
        t.comes_true(lambda: len(signals_of(master)) > 2, 0.5)  # wait for a possible duplicate
        if is_locked:
            box.check("! flock -n /locks/web.lock true", "the lock is held while a worker finishes its request")
    else:
        await_stop()
    box.run("touch /tmp/finish")
    await_stop()
    return {"master": signals_of(master),
            # With control-group, a worker may obey its master before systemd has signalled it.
            "extra signals of workers": [name for pid in workers for name in signals_of(pid)[mode == "control-group":]],
            "upload": t.wait_until(lambda: read("/tmp/client").split()[1:])[0],
            "unit": box.output("systemctl is-active web"),
            "left": box.output("pgrep -lx 'nginx|lockfs' || flock -n /locks/web.lock true || echo lock")}


def test():
    image = s.image_with_package("nginx")
    box, = (s.Container(node, image) for node in s.c.Cluster(count=1))
    box.check("apt install ./build/*.deb nginx; systemctl stop nginx; lockfs init", "lockfs and nginx are installed")
    t.put(box.path("/etc/web.conf"), CONFIGURATION, t.PLAIN)
    t.put(box.path("/root/client"), CLIENT, t.PLAIN)
    for mode, stop, forks, is_locked in itertools.product(
            ("mixed", "control-group", "process"), (signal.SIGTERM, signal.SIGQUIT), (False, True), (False, True)):
        # nginx finishes its requests after SIGQUIT, but not after SIGTERM.
        t.same(outcome(box, mode, stop, forks, is_locked),
               {"master": ["SIGHUP", stop.name], "extra signals of workers": [],
                "upload": "201" if stop == signal.SIGQUIT else "cut", "unit": "inactive", "left": ""},
               "nginx in the %s reloads, and stops by %s and KillMode=%s, %s lockfs run"
               % ("background" if forks else "foreground", stop.name, mode, "with" if is_locked else "without"))


t.main(test, limit_s=900)
