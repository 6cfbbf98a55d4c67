#!/usr/bin/python3 -B
"""Tests the container image of `make image` with podman.

The daemon runs in one container, and applications lock from others. They must be able to lock again after the
daemon is restarted, and must never get a local lock. The image's `lockfs` must also work in an empty image.
"""

import image_test as i
import system_test as s
from image_test import t

# The options of "Containers" in docs/recipes.md.
DAEMON = ("podman run -d --name lockfsd --privileged --pid=host --network=host --stop-timeout 60 "
          "-v lockfs:/var/lib/lockfs -v /run/lockfs:/run/lockfs:rshared %s localhost/lockfs %s")
VOLUME = "-v /run/lockfs:/run/lockfs:ro,rslave"
LOCKS = "/run/lockfs/locks"
TOKEN = "podman exec -u 1000 app lockfs run -n --any-owner %s/x -- sh -c 'echo $LOCKFS_TOKEN'" % LOCKS
BREAK = "podman exec lockfsd lockfs break "
IS_KILLED = "timeout 30 podman wait fenced | grep -x 137"
# The static lockfs of the image, in the host's pid namespace.
DOCTOR = "(podman run --rm --pid=host %s app lockfs doctor %s || true) | tee /dev/stderr | grep -E %%s" % (VOLUME, LOCKS)


def start_application(machine):
    """Starts an application container before the daemon, as may happen after a boot."""
    machine.must("""mkdir /run/lockfs /run/app
        printf 'FROM %s\\nCOPY --from=%s /usr/bin/lockfs /bin/\\n' >/run/app/Containerfile
        podman build -t app /run/app
        podman run -d --name app %s app""" % (i.BUSYBOX, i.IMAGE, VOLUME))


def check_no_lock(machine, when):
    for way in ("touch %s/x", "mkdir -p %s/y", "lockfs run -n %s/x -- true"):
        machine.refuses("podman exec app " + way % LOCKS, LOCKS[:11] + "|lockfs: ",
                        "%s, root in a container fails with: %s" % (when, way % "locks"))


def hold(machine):
    """Starts a holder in the application container. Its exit status will be written to /status there."""
    machine.must("podman exec -d app sh -c 'rm -f /status; lockfs run --any-owner %s/x -- sh -c \"touch /held; sleep inf\"; "
                 "echo $? >/status'" % LOCKS)
    machine.soon("podman exec app rm /held", "a container of %s holds the lock" % machine.name)


def start_job(machine, name, forecast="flock.*sleep"):
    """Starts flock(1) as an ordinary user in a new container, and returns the path of its lock."""
    lock = "%s/%s" % (LOCKS, name)
    machine.must("podman run -d --replace --name %s -u 1001 %s %s flock %s sleep inf" % (name, VOLUME, i.BASE, lock))
    machine.soon("podman exec lockfsd lockfs status %s | grep 'would stop %s'" % (lock, forecast),
                 "status in the image says that fencing would stop " + forecast)
    return lock


def check_empty_image(machine):
    machine.must("""printf 'FROM scratch\\nCOPY --from=%s /usr/bin/lockfs /\\n' >/run/app/Containerfile
        podman build -t empty /run/app""" % i.IMAGE)
    run = "podman run --rm %s %%s empty /lockfs " % VOLUME
    machine.check(run % "" + "run %s/e -- /lockfs ls | grep /e" % LOCKS, "in an empty image, lockfs runs a command under a lock")
    machine.must("setpriv --reuid 1234 touch %s/theirs; echo ann:x:1234:1234::/: >/run/passwd; "
                 "echo 'passwd: systemd ldap' >/run/nsswitch.conf" % LOCKS)
    theirs = "run %s/theirs -- /lockfs --version" % LOCKS
    machine.refuses(run % "" + theirs, "belongs to the user 1234,",
                    "without /etc/passwd lockfs names an owner by number")
    machine.refuses(run % "-v /run/passwd:/etc/passwd -v /run/nsswitch.conf:/etc/nsswitch.conf" + theirs,
                    "belongs to the user ann,",
                    "lockfs finds an owner's name in /etc/passwd, whichever modules nsswitch.conf names")


def test():
    i.build()
    first, second = i.machines(2)
    for machine in (first, second):
        start_application(machine)
    check_no_lock(first, "before the first daemon")
    first.refuses("podman run --rm -v /run/lockfs:/run/lockfs:rshared localhost/lockfs", "fuse|guard",
                  "without privileges the daemon does not start")
    t.same(first.must("ls /run/lockfs"), "",
           "a start without privileges leaves no directory in which locks would be local ones")

    first.must(DAEMON % ("", ""))
    first.soon("podman exec app ls %s/NO-CLUSTER-YET" % LOCKS, "the image begins no cluster by itself")
    first.check("podman exec lockfsd lockfs init", "lockfs init begins a cluster in the container")
    tokens = [first.check(TOKEN, "a container that was there before the daemon gets a lock, as an ordinary user")]
    check_empty_image(first)
    first.must("podman cp lockfsd:/usr/sbin/lockfsd " + t.base())
    s.check_lto(t.base() + "/lockfsd", "the daemon of the image")

    second.environment["LOCKFS_JOIN_TOKEN"] = first.must("podman exec lockfsd lockfs member add --learner --print-only")
    second.must(DAEMON % ("-e LOCKFS_JOIN_TOKEN", "--drain-timeout 1"))
    tokens.append(second.soon(TOKEN, "a second machine joins by a join token in the environment"))

    second.check(DOCTOR % "'fence +ok +fencing is on'", "the doctor says that fencing works with --pid=host")
    second.must(BREAK + start_job(second, "fenced"))
    second.check(IS_KILLED, "a break kills a job in another container")
    second.soon("podman logs lockfsd 2>&1 | grep 'fenced: killed process.*(flock)'", "the daemon's log names the job")

    for verb in ("stop", "kill", "kill", "stop"):
        start_job(second, "fenced")
        hold(second)
        t.same(first.run(TOKEN), (75, ""), "a holder on the second machine excludes a container of node1")
        second.must("podman %s lockfsd; podman wait lockfsd" % verb)
        second.soon("podman exec app grep -x 70 /status", "podman %s of the daemon ends the holder with 70" % verb)
        check_no_lock(second, "after podman " + verb)
        second.refuses("podman run --rm -v /run/lockfs:/run/lockfs:rslave app mkdir -p %s/y" % LOCKS, "not connected",
                       "a container that starts meanwhile gets no lock, even without ro")
        second.must("podman start lockfsd")
        tokens.append(second.soon(TOKEN, "after podman %s and start, the same container gets locks again" % verb))
        second.check(IS_KILLED, "after podman %s and start, the job of flock has been killed" % verb)
    t.ok(all(int(a) < int(b) for a, b in zip(tokens, tokens[1:])), "the tokens have grown: " + " ".join(tokens))
    t.same([machine.must("grep -c ' %s ' /proc/self/mountinfo" % LOCKS) for machine in (first, second)], ["2", "2"],
           "no mounts have piled up: there are the guard and the lockfs")

    hold(first)
    first.must("podman kill --signal USR2 lockfsd")
    first.soon("podman logs lockfsd 2>&1 | grep 'took over'", "SIGUSR2 reloads the daemon in its container")
    t.same(second.run(TOKEN), (75, ""), "the holder keeps its lock through a reload in the container")

    second.must("podman rm -f lockfsd")
    second.must(DAEMON.replace("--pid=host", "") % ("", ""))
    second.soon(TOKEN + " || [ $? = 75 ]", "a daemon serves without --pid=host, too")
    second.check(DOCTOR % "'fence +[^o ].*PID namespace'", "the doctor doubts that fencing works without --pid=host")
    second.must(BREAK + start_job(second, "unseen", "nobody: the holder is outside"))
    second.check("podman exec unseen true", "a daemon without --pid=host stops no job of another container")
    first.must("podman exec app killall sleep")
    hold(second)
    second.must("podman kill lockfsd")
    second.soon("podman exec app grep -x 70 /status",
                "the death of a daemon without --pid=host ends the holder with 70")


t.main(test, limit_s=1700)
