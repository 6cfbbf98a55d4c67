#!/usr/bin/python3 -B
"""Runs the recipe "A service with standbys" of docs/recipes.md, exactly as printed, in three containers with
systemd.
"""

import system_test as s
from system_test import t

# A service that logs each start and SIGHUP in /tmp/notes. With the argument "forks" or "notifies" it acts as
# Type=forking or Type=notify. It is unhealthy while /tmp/unhealthy exists.
SERVICE = r"""#!/usr/bin/python3
import os, signal, socket, sys, time
def note(word):
    with open("/tmp/notes", "a") as notes:
        print(word, file=notes)
def notify(state):
    socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM).sendto(state.encode(), os.environ["NOTIFY_SOCKET"].replace("@", "\0"))
if "forks" in sys.argv:
    if os.fork():
        sys.exit()
    os.setsid()
    print(os.getpid(), file=open("/run/myservice.pid", "w"), flush=True)
signal.signal(signal.SIGHUP, lambda *_: note("reload"))
if "notifies" in sys.argv:
    time.sleep(4)
    assert os.environ["WATCHDOG_PID"] == os.environ["LISTEN_PID"] == str(os.getpid())
    socket.socket(fileno=3).getsockname()
note("start")
if "notifies" in sys.argv:
    signal.signal(signal.SIGTERM, lambda *_: (time.sleep(1), print("has stopped in peace"), sys.exit()))
    notify("READY=1\nMAINPID=%d" % os.getpid())
while True:
    if "notifies" in sys.argv and not os.path.exists("/tmp/unhealthy"):
        notify("WATCHDOG=1")
    time.sleep(0.3)
"""
RECIPE = s.example("A service with standbys")


def show(box, name):
    return box.output("systemctl show --value -p %s myservice" % name)


def is_active(box, name):
    box.soon("systemctl status myservice | grep 'Status: \"active' && grep start /tmp/notes", name)


def stands_by(box, holder, name):
    box.soon("systemctl status myservice | grep 'Status: \"standby, held by myservice .* on node %s' && ! pgrep -x myservice"
             % holder.node.name, name)


def stops_cleanly(box, name):
    box.check("systemctl stop myservice; systemctl show -p ActiveState myservice | grep =inactive; "
              "rm -f /tmp/notes /tmp/unhealthy; ! pgrep -x 'myservice|lockfs|lockfs-keeper'", name)


def install(boxes, unit, argument="", options="", more=""):
    """Installs an ordinary unit for the service, and the recipe as a drop-in."""
    recipe = RECIPE.replace("myservice", "myservice " + argument).replace("--standby", "--standby " + options)
    for box in boxes:
        box.check("""cd /etc/systemd/system; mkdir -p myservice.service.d
cat >myservice.service <<'END'
[Install]
WantedBy=multi-user.target
[Service]
ExecStart=/usr/local/bin/myservice %s
ExecReload=kill -HUP $MAINPID
%s
END
cat >myservice.service.d/override.conf <<'END'
%s%s
END
systemctl daemon-reload""" % (argument, unit, recipe, more), "the recipe is installed for: " + " ".join(unit.split()))


def start(holder, *standbys):
    holder.check("systemctl start myservice")
    is_active(holder, "the first machine runs the service")
    for box in standbys:
        box.check("timeout 20 systemctl start myservice", "the start of a standby does not block")
        stands_by(box, holder, "systemctl status shows who holds the lock")


def reloads(holder, standby):
    before = show(standby, "MainPID")
    standby.check("systemctl reload myservice")
    holder.check("systemctl reload myservice")
    holder.soon("grep reload /tmp/notes", "a reload reaches the service")
    t.same(show(standby, "MainPID"), before, "a standby keeps its place through a reload")


def simple(a, b, c):
    install((a, b, c), "User=nobody\nProtectSystem=strict\nReadWritePaths=/tmp", more="ReadWritePaths=/locks")
    start(a, b, c)
    reloads(a, b)
    a.check("grep -x 'lockfs_longest_wait_seconds 0[.0]*' /locks/.lockfs/metrics", "standbys count as no long wait")
    stops_cleanly(a, "the stop of the holder is clean")
    is_active(b, "the standby that has waited longest takes over")
    stands_by(c, b, "the other standby shows the new holder")
    a.check("systemctl enable --now myservice")
    stands_by(a, b, "the first machine stands by")

    b.check("pkill -KILL -x myservice; rm /tmp/notes", "the service crashes")
    is_active(c, "a standby takes over after a crash")
    stands_by(b, c, "the machine of the crash stands by again")
    before = show(c, "InvocationID")
    for script in ("systemctl restart lockfsd", "systemctl reload lockfsd", "dpkg -i build/*.deb",
                   "systemctl kill --kill-who=main -s KILL lockfsd", "systemctl kill -s KILL lockfsd"):
        worker = c.output("grep '^pid ' /locks/.lockfs/status")
        c.check(script)
        c.soon("systemctl is-active lockfsd; grep '^pid ' /locks/.lockfs/status | grep -vx '%s'" % worker,
               "another worker runs")
        t.same((show(c, "InvocationID"), show(c, "SubState")), (before, "running"), "the service runs on through " + script)
    c.check("systemctl stop lockfsd; rm /tmp/notes")
    c.check("journalctl --sync; journalctl -u myservice >log; grep Stopped log; ! grep -i 'fail\\|lost' log",
            "a stop of lockfsd stops the service cleanly")
    is_active(a, "a standby takes over when the holder's lockfsd is stopped")
    c.soon("systemctl status myservice | grep 'Status: \"standby, ' && ! systemctl is-active lockfsd",
           "a machine without lockfsd stands by, and leaves it stopped")
    c.check("systemctl start lockfsd")
    stands_by(c, a, "a standby waits for the lock again when lockfsd is back")

    a.shut_down()
    is_active(b, "a standby takes over when the holder is shut down")
    a.boot()
    stands_by(a, b, "a machine boots as a standby")
    a.check("systemctl disable myservice; journalctl -b -1 -u myservice >log; grep Stopped log; ! grep -i 'fail\\|lost' log",
            "the service has stopped cleanly at the shutdown")
    a.check("! journalctl -b -1 -u lockfsd | grep -E 'Failed|timed out'", "lockfsd has stopped cleanly at the shutdown")

    b.node.cluster.isolate(b.node)
    t.wait_until(lambda: any(box.run("pgrep -x myservice").returncode == 0 for box in (a, c)), 60)
    b.check("! ps -o state= -C myservice | grep -v t", "a service that is cut off has stopped when another begins")
    b.node.cluster.heal()
    holder = a if a.run("pgrep -x myservice").returncode == 0 else c
    stands_by(b, holder, "a machine that has lost the lock stands by again")
    for box in (b, a, c):
        stops_cleanly(box, "the stop of a standby or holder is clean")
    a.check("lockfs break /locks/myservice.lock", "the user's file is removed, so that root can make its own")


def notify(a, b):
    for box in (a, b):
        box.run("printf '[Socket]\\nListenStream=8080\\n' >/etc/systemd/system/myservice.socket")
    install((a, b), "Type=notify\nWatchdogSec=3\nLimitCORE=0\n[Unit]\nRequires=myservice.socket\nAfter=myservice.socket",
            "notifies")
    a.check("systemctl start myservice; grep start /tmp/notes", "the start of the holder waits until the service is ready")
    start(a, b)
    b.check("sleep 7; systemctl show -p NRestarts myservice | grep =0", "the watchdog spares a standby")
    a.check("touch /tmp/unhealthy")
    is_active(b, "a standby takes over when the watchdog has ended the service")
    t.same(show(b, "NRestarts"), "0", "the watchdog spares a service that is starting")
    stands_by(a, b, "the machine whose watchdog has fired stands by")
    stops_cleanly(a, "the stop of a standby of Type=notify is clean")
    b.check("touch /tmp/unhealthy")
    b.soon("journalctl -u myservice | grep 'Watchdog timeout'", "the watchdog works after a standby has taken over")
    b.check("rm /tmp/unhealthy /tmp/notes")
    is_active(b, "the only machine starts the service again")
    stops_cleanly(b, "the stop of a holder of Type=notify is clean")
    b.soon("journalctl -u myservice | grep 'in peace'", "a service that names itself the main process has time to stop")
    for box in (a, b):
        box.run("systemctl stop myservice.socket; rm /etc/systemd/system/myservice.socket")


def forking(a, b):
    install((a, b), "Type=forking\nPIDFile=/run/myservice.pid", "forks", "--wait-all", "Type=exec\nPIDFile=")
    start(a, b)
    reloads(a, b)
    stops_cleanly(a, "the stop of a forking service is clean")
    is_active(b, "a standby takes a forking service over")
    stops_cleanly(b, "the stop of a forking service is clean after a standby has taken over")


def unhealthy(a, b, c):
    install((a, b, c), "Type=exec", options="--check 'test ! -e /tmp/unhealthy' --check-every 1s --start-up 0")
    start(a, b, c)
    a.check("touch /tmp/unhealthy")
    is_active(b, "a standby takes over from an unhealthy service")
    stands_by(a, b, "the unhealthy machine stands by")
    a.check("journalctl -u myservice >log; grep 'check failed 3 times' log; grep status=79 log", "the journal reports the failed checks")
    stops_cleanly(b, "the stop of a checked service is clean")
    is_active(c, "the unhealthy machine has gone to the end of the queue")
    stops_cleanly(a, "the stop of a standby with --check is clean")
    stops_cleanly(c, "the stop of the last holder is clean")


def in_order(a):
    """The service `front` is ordered after `back`. Each takes longer to stop than the daemon's drain timeout."""
    a.run("""cat >/usr/local/bin/slow <<'END'
#!/bin/sh
trap 'sleep $2; flock -n /locks/probe echo $1 >>/tmp/stopped; exit 0' TERM
touch /tmp/$1.runs
while :; do sleep 0.1; done
END
chmod +x /usr/local/bin/slow; echo drain-timeout 1s >>/etc/lockfs/lockfsd.conf; systemctl reload lockfsd""")
    for name, seconds, more in (("back", 2, ""), ("front", 4, "[Unit]\nAfter=back.service")):
        a.run("cat >/etc/systemd/system/%s.service <<'END'\n%s%s\nEND"
              % (name, RECIPE.replace("myservice", "slow %%N %d" % seconds), more))
    a.check("systemctl daemon-reload; systemctl start back front")
    for units in ("lockfsd", "lockfsd front"):
        a.soon("test -e /tmp/back.runs -a -e /tmp/front.runs", "both services run")
        a.check("rm -f /tmp/*.runs /tmp/stopped; systemctl stop " + units)
        t.same(a.output("xargs </tmp/stopped"), "front back", "the services stop in their order, while lockfsd still serves")
        a.check("systemctl start lockfsd")
    a.soon("test -e /tmp/back.runs; ! systemctl is-active front myservice", "services that the operator has stopped stay stopped")
    a.check("systemctl stop back")


def without_recipe(a):
    """With the default KillMode=, all processes get SIGTERM at once."""
    a.check("""for i in $(seq 10); do
        rm -f /tmp/notes; systemd-run -u plain lockfs run /locks/plain.lock -- /usr/local/bin/myservice
        until [ -e /tmp/notes ]; do sleep 0.1; done
        systemctl stop plain; if systemctl is-failed plain; then exit 1; fi; done""", "a stop of a plain lockfs run is clean")


def test():
    example = [line for line in t.cat(t.REPOSITORY + "/examples/singleton.conf").splitlines() if not line.startswith("#")]
    t.same(" ".join(example).split(), RECIPE.replace("\\\n", "").split(), "examples/singleton.conf is the recipe of the manual")
    a, b, c = boxes = s.containers(3)
    for box in boxes:
        box.check("apt install ./build/*.deb; cat >/usr/local/bin/myservice <<'END'\n%sEND\nchmod +x /usr/local/bin/myservice"
                  % SERVICE, "the package and the service are installed")
    a.check("lockfs init")
    for box in (b, c):
        box.check("lockfs join " + a.output("lockfs member add --print-only"), "the machine joins")
    a.soon("[ $(lockfs member | grep -c voter) = 3 ]", "three machines vote")
    simple(a, b, c)
    notify(a, b)
    forking(a, b)
    unhealthy(a, b, c)
    in_order(a)
    without_recipe(a)


t.main(test, limit_s=1500)
