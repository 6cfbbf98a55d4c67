#!/bin/bash
# Linux 7.3, PTRACE_SEIZE and PTRACE_INTERRUPT.
#
# A tracer can pause a program without sending it any signal. One would expect that a program which
# has no signal handler notices nothing but the lost time.
#
# Instead it depends on the call in which the program waits. A wait for a System V semaphore ends
# without the semaphore, a socket behaves differently once it has a timeout, and a blocking write to
# a pipe reports success for a part of its bytes:
#
#     flock:                    waits on
#     poll:                     waits on
#     recv:                     waits on
#     recv with SO_RCVTIMEO:    EINTR
#     epoll_wait:               EINTR
#     semop:                    EINTR
#     write of 1000000 bytes:   returns 65536
#
# So a program that does not check semop(2) enters its critical section when somebody attaches to it.
# shellcheck source=findings/packages.sh
. "$(dirname "$0")/packages.sh"
cd "$work" || exit 2

cat >pause.py <<'EOF'
import ctypes, errno, fcntl, os, select, socket, struct, sys, time
c = ctypes.CDLL(None, use_errno=True)
SEIZE, INTERRUPT, DETACH = 0x4206, 0x4207, 17
held, wanted = open("lock", "w"), open("lock")
fcntl.flock(held, fcntl.LOCK_EX)
plain, timed = socket.socketpair()
timed.setsockopt(socket.SOL_SOCKET, socket.SO_RCVTIMEO, struct.pack("ll", 600, 0))
semaphore, pipe, data = c.semget(0, 1, 0o600), os.pipe(), ctypes.create_string_buffer(1000000)
for name, call in (("flock", lambda: c.flock(wanted.fileno(), fcntl.LOCK_EX)),
                   ("poll", lambda: c.poll(None, 0, 600000)),
                   ("recv", lambda: c.recv(plain.fileno(), data, 1, 0)),
                   ("recv with SO_RCVTIMEO", lambda: c.recv(timed.fileno(), data, 1, 0)),
                   ("epoll_wait", lambda: c.epoll_wait(c.epoll_create1(0), data, 1, -1)),
                   ("semop", lambda: c.semop(semaphore, struct.pack("Hhh", 0, -1, 0), 1)),
                   ("write of 1000000 bytes", lambda: c.write(pipe[1], data, len(data)))):
    answers, answer = os.pipe()
    child = os.fork()
    if not child:
        result = call()
        os.write(answer, (errno.errorcode[ctypes.get_errno()] if result < 0 else "returns %d" % result).encode())
        os._exit(0)
    while ") S " not in open("/proc/%d/stat" % child).read():
        time.sleep(0.05)
    traced = c.ptrace(SEIZE, child, None, None) == 0
    if traced:
        c.ptrace(INTERRUPT, child, None, None)
        os.waitpid(child, 0)
        c.ptrace(DETACH, child, None, None)
    print("%-25s" % (name + ":"), os.read(answers, 99).decode() if select.select([answers], [], [], 1)[0] else "waits on")
    os.kill(child, 9)
c.semctl(semaphore, 0, 0)
sys.exit(not traced)
EOF
python3 pause.py >said || cannot_run "ptrace is not allowed"
cat said
verdict [ "$(cut -c 27- said | xargs)" = 'waits on waits on waits on EINTR EINTR EINTR returns 65536' ]
