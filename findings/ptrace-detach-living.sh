#!/bin/bash
# Linux 7.3, PTRACE_DETACH with PTRACE_O_EXITKILL.
#
# A tracer pauses a program, and lets it go again. One would expect that "No such process" from
# PTRACE_DETACH means that the program has ended, and that nothing is left to do.
#
# Instead a program that waits in the kernel, here in posix_spawn(3), cannot be let go at all, and
# the pause cannot be taken back. It begins when the wait ends, and the end of the tracer kills:
#
#     PTRACE_DETACH during the wait:  No such process
#     state after the wait:           t
#     after the end of the tracer:    signal 9
#
# So whoever pauses the holder of a lock must stay until each thread has really stopped.
# shellcheck source=findings/packages.sh
. "$(dirname "$0")/packages.sh"
cd "$work" || exit 2

cat >detach.py <<'EOF'
import ctypes, os, sys, time
c = ctypes.CDLL(None, use_errno=True)
SEIZE, INTERRUPT, DETACH, EXITKILL, SET_PTRACER = 0x4206, 0x4207, 17, 1 << 20, 0x59616d61
os.mkfifo("gate")
program = os.fork()
if not program:
    c.prctl(SET_PTRACER, ctypes.c_long(-1))
    os.posix_spawn("/bin/true", ["true"], {}, file_actions=[(os.POSIX_SPAWN_OPEN, 0, "gate", os.O_RDONLY, 0)])
    time.sleep(5)
    os._exit(0)
tracer = os.fork()
if not tracer:
    time.sleep(1)
    refused = c.ptrace(SEIZE, program, None, ctypes.c_long(EXITKILL))
    c.ptrace(INTERRUPT, program, None, None)
    failed = c.ptrace(DETACH, program, None, None)
    print("PTRACE_DETACH during the wait: ", os.strerror(ctypes.get_errno() if failed else 0))
    open("gate", "w").close()
    time.sleep(1)
    print("state after the wait:          ", open("/proc/%d/stat" % program).read().split()[2])
    sys.exit(refused)
refused = os.waitpid(tracer, 0)[1]
print("after the end of the tracer:    signal", os.WTERMSIG(os.waitpid(program, 0)[1]))
sys.exit(bool(refused))
EOF
python3 detach.py >said || cannot_run "ptrace is not allowed"
cat said
verdict [ "$(cut -c 33- said | xargs)" = 'No such process t signal 9' ]
