#!/bin/bash
# pkill of procps 4.0.2.
#
# pkill exits with 1 if no process matches, and with 3 after a fatal error. A supervisor that has
# leaked nearly all of its 1,024 descriptors calls "pkill -P" to stop its child. One would expect
# that this either works or is reported as an error.
#
# Instead pkill prints nothing, and gives the same answer as if the child had already ended:
#
#     3 free descriptors: status 0, the child has ended
#     2 free descriptors: status 1, the child runs
#
# So a script that releases its lock when pkill finds nobody may leave its job running. Whoever
# searches /proc for holders must tell "cannot read" from "has exited".
# shellcheck source=findings/packages.sh
. "$(dirname "$0")/packages.sh"
debian procps=2:4.0.2-3 libproc2-0=2:4.0.2-3
cd "$work" || exit 2

# stop FREE   tries to stop a child with so many free descriptors, and prints what happened.
stop()
{
    python3 - "$1" <<'END'
import os, resource, subprocess, sys, time
child = subprocess.Popen(["sleep", "60"])
resource.setrlimit(resource.RLIMIT_NOFILE, (1024, 1024))
fd = 0
while fd < 1023 - int(sys.argv[1]):
    fd = os.open(os.devnull, os.O_RDONLY)
    os.set_inheritable(fd, True)
status = os.spawnlp(os.P_WAIT, "pkill", "pkill", "-P", str(os.getpid()))
time.sleep(1)
print("status %d, the child %s" % (status, "runs" if child.poll() is None else "has ended"))
child.kill()
END
}
three=$(stop 3 2>&1)
two=$(stop 2 2>&1)
echo "3 free descriptors: $three"
echo "2 free descriptors: $two"
verdict [ "$three; $two" = 'status 0, the child has ended; status 1, the child runs' ]
