#!/bin/bash
# systemd 252.39. Needs root, and cgroup2.
#
# KillMode=mixed sends SIGTERM to the main process of a service, and SIGKILL to the rest when that has
# ended or TimeoutStopSec= has passed. Many services send "MAINPID=" with their own number when they
# report that they are ready. One would expect that this does not shorten the time for a stop.
#
# Instead, if the service runs under a wrapper, as for a lock, systemd does not wait at all, because
# the new main process is not its child. SIGKILL follows SIGTERM at once:
#
#     the service sends READY=1:             it has finished its work
#     the service sends READY=1 and MAINPID: it was killed
#
# So a service that is put under a lock loses its orderly shutdown. The journal only warns that
# systemd will "most likely not notice when it exits".
# shellcheck source=findings/packages.sh
. "$(dirname "$0")/packages.sh"
debian systemd=252.39-1~deb12u2 libsystemd-shared=252.39-1~deb12u2 util-linux=2.38.1-5+deb12u3
PATH=$work/root/bin:$PATH
export LD_LIBRARY_PATH=$LD_LIBRARY_PATH:$work/root/usr/lib/x86_64-linux-gnu/systemd
export XDG_RUNTIME_DIR=$work/run SYSTEMD_UNIT_PATH=$work/units
cd "$work" || exit 2

mkdir run units
cat >service <<'END'
import os, signal, socket, sys, time
def finish(*_):
    time.sleep(1)
    print("it has finished its work", file=open(sys.argv[1] + "/end", "w"), flush=True)
    sys.exit()
signal.signal(signal.SIGTERM, finish)
state = "READY=1" + ("\nMAINPID=%d" % os.getpid() if sys.argv[2] == "named" else "")
socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM).sendto(state.encode(), os.environ["NOTIFY_SOCKET"])
time.sleep(600)
END
printf '[Unit]\nDefaultDependencies=no\n' >units/default.target
# timeout(1) is a wrapper that passes SIGTERM on, and waits for its command.
cat >units/wrapped@.service <<END
[Unit]
DefaultDependencies=no
[Service]
Type=notify
NotifyAccess=all
KillMode=mixed
ExecStart=/usr/bin/timeout --foreground 600 /usr/bin/python3 $work/service $work %i
END

# A manager for one user, in a control group of its own, which takes the machine for one with systemd.
group=$(findmnt -fno TARGET -t cgroup2)$(sed -n 's/^0:://p' /proc/self/cgroup)/${work##*/}
mkdir "$group" || cannot_run "no control group"
# shellcheck disable=SC2016
start log unshare --mount sh -ec 'echo 0 >"$0/cgroup.procs"; mount -t cgroup2 none /sys/fs/cgroup
    mount -t tmpfs none /run; mkdir -p /run/systemd/system; exec "$1" --user' "$group" "$work/root/lib/systemd/systemd"
until_true test -S run/systemd/private

# stop INSTANCE   starts and stops the service, and prints how it has ended.
stop()
{
    echo "it was killed" >end
    systemctl --user start "wrapped@$1" && systemctl --user stop "wrapped@$1" && cat end
}
{
    echo "the service sends READY=1:             $(stop plain)"
    echo "the service sends READY=1 and MAINPID: $(stop named)"
} | tee seen
kill -KILL "${started[0]}"
wait "${started[0]}" 2>/dev/null
until_true find "$group" -depth -type d -exec rmdir {} +
grep -q 'READY=1:  *it has finished' seen || cannot_run "$(tail -n 1 log)"
verdict grep -q 'MAINPID: it was killed' seen
