#!/bin/bash
# Python 3.15.1, signal.sigtimedwait.
#
# The function returns a signal that has come, or None when the time is over. One would expect None
# also from a program that was paused meanwhile, as long as nobody has sent that signal.
#
# Instead it returns a struct_siginfo that describes no signal, if the pause lasts beyond the
# timeout. With a wait of 3 seconds for SIGTERM, which is never sent, and SIGSTOP and SIGCONT:
#
#     paused for 0.2 seconds: NoneType
#     paused for 4.0 seconds: struct_siginfo
#
# So the loop "while not sigtimedwait([SIGTERM], 3): renew()" ends after a pause, as if it had been
# told to. A pause by ptrace does the same.
# shellcheck source=findings/packages.sh
. "$(dirname "$0")/packages.sh"
conda python=3.15.1=h6e52b48_100_cp315
cd "$work" || exit 2

cat >pause.py <<'EOF'
import os, signal, time
for pause in 0.2, 4.0:
    child = os.fork()
    if not child:
        signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
        answer = signal.sigtimedwait([signal.SIGTERM], 3)
        print("paused for", pause, "seconds:", type(answer).__name__, flush=True)
        os._exit(0)
    while ") S " not in open("/proc/%d/stat" % child).read():
        time.sleep(0.05)
    os.kill(child, signal.SIGSTOP)
    time.sleep(pause)
    os.kill(child, signal.SIGCONT)
    os.waitpid(child, 0)
EOF
python3 pause.py >seen || cannot_run "python3 failed"
cat seen
verdict [ "$(cut -d : -f 2 seen | xargs)" = 'NoneType struct_siginfo' ]
