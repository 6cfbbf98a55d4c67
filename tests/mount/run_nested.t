#!/usr/bin/python3 -B
"""Tests `lockfs run`, `lock` and `wait` inside a command that already holds their lock.

The scripts in REFUSED would deadlock, so they must fail with a message. Those in GRANTED look similar, but
must get the lock.
"""

import concurrent.futures
import os

import lockfs_test as t

ENDLESS = "already held by a process that started this command"
USER = "setpriv --reuid=65534 --regid=65534 --clear-groups"
# Each script with its expected exit status. $L is the tool, and X and Y are replaced by new lock names.
REFUSED = {
    "a run in a run": ("$L run X -- $L run X true", 64),
    "a run in a script in a run": ("$L run X -c 'true; $L run X true; exit $?'", 64),
    "a run with --timeout": ("$L run X -- $L run -w 1h -E 9 X true", 9),
    "a run with --retry-every": ("$L run X -- $L run --retry-every 1 X true", 64),
    "a run with --once-per": ("$L run X -- $L run --once-per week X true", 64),
    "an exclusive run in a shared one": ("$L run -s X -- $L run X true", 64),
    "a shared run in an exclusive one": ("$L run X -- $L run -s X true", 64),
    "a run in a full pool of its callers": ("$L run --slots 2 X -- $L run X $L run X true", 64),
    "a run below a run of another lock": ("$L run X -- $L run Y $L run X true", 64),
    "a run of its caller's second lock": ("$L run --also Y X -- $L run Y true", 64),
    "a run whose second lock is its caller's": ("$L run Y -- $L run --also Y X true", 64),
    "another user's run without an environment": ("$L run X -- env -i %s $L run X true" % USER, 64),
    "a run in a container": ("$L run X -- unshare -mpf --mount-proc $L run X true", 64),
    "a run under flock": ("flock X $L run X true", 64),
    "a run in a script that has locked a descriptor": ("exec 9>X; flock 9; $L run X true; exit $?", 64),
    "a run in $(...)": ("$L run X -c 'said=$($L run X true)'", 64),
    "a run in a pipeline": ("$L run X -c '$L run X true | cat'", 0),
    "two parallel runs that their caller waits for": ("$L run X -c '$L run X false & $L run X false & wait'", 0),
    "the same in bash": ("$L run X -- bash -c '$L run X false & $L run X false & wait'", 0),
    "a run in the background under --wait-all": ("$L run --wait-all X -c '$L run X true &'", 0),
    "lockfs lock in a run": ("$L run X -- $L lock --reason why X", 64),
    "lockfs wait in a run": ("$L run -s X -- $L wait X", 64),
    "lockfs wait in a run of a pool": ("$L run --slots 2 X -- $L wait X", 64),
}
# This keeps the lock for a second after somebody has begun to wait for it.
QUEUED = 'for i in $(seq 200); do grep -qsw X waiters || grep -qs . X/waiters && break; sleep 0.05; done; sleep 1'
GRANTED = {
    "a shared run in a shared one": "$L run -s X -- $L run -s X echo ran",
    "a run in a pool with room": "$L run --slots 2 X -- $L run X echo ran",
    "a run in a pool that another holder fills":
        "$L run --slots 2 X -c 'touch $D/X; %s' & until test -e $D/X; do sleep 0.05; done; $L run X -- $L run X echo ran" % QUEUED,
    "a run that its caller has put in the background": "$L run X -c '$L run X echo ran & %s'" % QUEUED,
    "a run that its caller has left behind": "$L run X -c '(setsid $L run X echo ran &); %s'" % QUEUED,
    "a run beside which its caller sleeps":
        "$L run X -- python3 -c 'import os, time; os.spawnl(os.P_NOWAIT, os.environ[\"L\"], *\"lockfs run X echo ran\".split()); time.sleep(2)'",
    "a run whose caller holds the descriptor and waits for events":
        "python3 -c 'import fcntl, os, select; file = open(\"X\", \"w\"); fcntl.flock(file, 2);"
        " run = os.posix_spawn(os.environ[\"L\"], \"lockfs run X echo ran\".split(), {});"
        " select.poll().poll(2000); file.close(); os.waitpid(run, 0)'",
    "a run in a script that has left its locked descriptor to a child":
        "{ flock 9; (%s) & } 9>X; $L run X echo ran; exit" % QUEUED,
    "a run with the variables of the holder":
        "$L run X -c 'export -p >$D/X.new; mv $D/X.new $D/X; %s' & until test -e $D/X; do sleep 0.05; done;"
        " . $D/X; $L run X echo ran" % QUEUED,
}


def test():
    node = t.Node().start()
    variables = {"L": t.for_all_users(t.BUILD + "/lockfs"), "D": t.base(), "SHELL": "/bin/sh"}

    def run_all(scripts, prefix, start):
        def run(numbered):
            number, script = numbered
            script = script.replace("X", "%s%d" % (prefix, number)).replace("Y", "%s%dy" % (prefix, number))
            return t.shell("cd %s || exit; %s %s" % (node.mount, start, script), "sh", 30, **variables)
        with concurrent.futures.ThreadPoolExecutor(8) as pool:
            return list(pool.map(run, enumerate(scripts)))

    os.umask(0)
    for prefix, start, where in (("a", "", ""), ("b", "trap '' INT QUIT;", ", all in the background,")):
        results = run_all([script for script, _ in REFUSED.values()], prefix, start)
        for (what, (_, code)), result in zip(REFUSED.items(), results):
            if not t.same((result.returncode, ENDLESS in result.stderr), (code, True), what + where + " says that it cannot wait"):
                t.note(result.stderr)
        for what, result in zip(GRANTED, run_all(GRANTED.values(), prefix + "g", start)):
            if not t.same(result.stdout, "ran\n", what + where + " gets the lock"):
                t.note(result.stderr)
    tried, told = run_all(["$L run X -- $L run --try X true",
                           "$L run X -c '$L run X true 2>$D/X & until test -s $D/X; do sleep 0.1; done; cat $D/X'"], "c", "")
    t.same((tried.returncode, tried.stderr), (75, ""), "a nested run with --try exits silently with 75")
    t.ok("waiting for a process that started this command" in told.stdout, "a run in the background says that it waits for its caller")


t.main(test)
