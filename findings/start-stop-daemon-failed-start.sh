#!/bin/bash
# start-stop-daemon of dpkg 1.21.22, with --make-pidfile, on a local disk.
#
# If it cannot write the PID file, it reports an error, and one would expect that nothing was started.
# That is so in the foreground. With --background it starts the daemon first, and leaves it running:
#
#     foreground: exit statuses 2 2 2, daemons running: 0
#     background: exit statuses 2 2 2, daemons running: 3
#
# So each further attempt adds a daemon that no PID file names. Here the file's directory is missing, as
# one in /run can be after a reboot. A filesystem cannot keep out a second daemon by refusing the write.
# shellcheck source=findings/packages.sh
. "$(dirname "$0")/packages.sh"
start-stop-daemon --version | grep -q ' 1\.21\.22 ' || debian dpkg=1.21.22
cd "$work" || exit 2

cat >daemon <<'END'
#!/bin/sh
echo $$ >>"$1"
exec sleep 20
END
chmod +x daemon

options=(--start --make-pidfile --pidfile "$work/missing/daemon.pid" --startas "$work/daemon")
for mode in foreground background; do
    [ $mode = foreground ] || options+=(--background)
    statuses=()
    touch $mode
    for _ in 1 2 3; do
        start-stop-daemon "${options[@]}" -- "$work/$mode" 2>/dev/null
        statuses+=($?)
    done
    sleep 2
    running=0
    while read -r pid; do
        kill "$pid" && running=$((running + 1))
    done <$mode
    echo "$mode: exit statuses ${statuses[*]}, daemons running: $running" | tee -a seen
done
verdict grep -q 'background: exit statuses 2 2 2, daemons running: 3' seen
