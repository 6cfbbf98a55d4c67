#!/bin/bash
# qemu-user 7.2.22, with filelock 4.2.0 for Python, class SoftFileLock.
#
# qemu-user runs the programs of containers for another processor. One would expect an emulated
# program to see the same facts about itself in /proc as other programs see about it.
#
# Instead qemu writes the program's own /proc/PID/stat itself. Its start time there is the moment
# at which the emulator had initialized, not that of the fork. SoftFileLock stores this time in its
# lockfile. Every other process, emulated or not, then takes the holder for a later process with the
# same PID, and breaks the lock:
#
#     native holder, native rival:      refused
#     emulated holder, native rival:    taken from the living holder
#     emulated holder, emulated rival:  taken from the living holder
#
# The file /proc/PID/task/PID/stat comes from the kernel, and has the time that others see.
# shellcheck source=findings/packages.sh
. "$(dirname "$0")/packages.sh"
debian qemu-user-static=1:7.2+dfsg-7+deb12u18+b3
conda python=3.12.15=h5f976f7_2_cpython filelock=4.2.0=pyhd8ed1ab_0
cd "$work" || exit 2

cat >take.py <<'EOF'
import filelock, sys, time
lock = filelock.SoftFileLock(sys.argv[1])
try:
    lock.acquire(timeout=2)
    print("taken from the living holder" if sys.argv[2] == "0" else "held", flush=True)
except filelock.Timeout:
    print("refused")
time.sleep(int(sys.argv[2]))
EOF
python=$(command -v python3)
declare -A runner=([native]=env [emulated]=qemu-x86_64-static)
seen=
for pair in native-native emulated-native emulated-emulated; do
    holder=${pair%-*} rival=${pair#*-}
    # Start times count in hundredths of a second, so a fast start could hide the difference.
    start "$pair.log" sh -c 'sleep 0.05; exec "$@"' - "${runner[$holder]}" "$python" take.py "$pair" 120
    until_true grep -q held "$pair.log"
    result=$("${runner[$rival]}" "$python" take.py "$pair" 0)
    printf '%-33s %s\n' "$holder holder, $rival rival:" "$result"
    seen+="${result%% *} "
done
verdict [ "$seen" = 'refused taken taken ' ]
