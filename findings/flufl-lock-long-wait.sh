#!/bin/bash
# flufl.lock 9.1.0 for Python, with its default lifetime of 15 seconds.
#
# A lock may be broken when its lifetime is over. One would expect that a lock which was taken a
# moment ago is safe, however long its holder has waited for it.
#
# Instead the lockfile first appears with the end that was computed before the wait, and gets its
# true end by the next call. After a wait of over 25 seconds (the lifetime, and 10 for wrong clocks),
# whoever looks between the two calls breaks it, and lock() returns without an error to both:
#
#     after a wait of 1 s: newcomer refused, waiter acquired
#     after a wait of 27 s: newcomer acquired, waiter acquired
#
# The gap is short, but no pause of a lifetime is needed: one switch between processes is enough.
# Here the newcomer comes when the library logs "got the lock", which it does in that gap.
# shellcheck source=findings/packages.sh
. "$(dirname "$0")/packages.sh"
conda python=3.12.15=h5f976f7_2_cpython flufl.lock=9.1.0=pyhd8ed1ab_0
cd "$work" || exit 2

cat >newcomer.py <<'EOF'
import sys
from flufl.lock import Lock, TimeOutError
try:
    Lock(sys.argv[1]).lock(timeout=3)
    print("newcomer acquired", end=", ")
except TimeOutError:
    print("newcomer refused", end=", ")
EOF
cat >waiter.py <<'EOF'
import logging, subprocess, sys, threading
from flufl.lock import Lock
wait, path = int(sys.argv[1]), "lock" + sys.argv[1]
holder = Lock(path, lifetime=60)
holder.lock()
threading.Timer(wait, holder.unlock).start()

def let_newcomer_run(record):
    if record.msg.startswith("got the lock"):
        subprocess.run([sys.executable, "newcomer.py", path], check=True)

logging.getLogger("flufl.lock").setLevel(logging.DEBUG)
logging.getLogger("flufl.lock").addFilter(let_newcomer_run)
print("after a wait of", wait, end=" s: ", flush=True)
Lock(path).lock()
print("waiter acquired")
EOF
for wait in 1 27; do
    python3 waiter.py "$wait" >>seen || cannot_run "python3 failed"
done
cat seen
verdict [ "$(cut -d ' ' -f 8,10 seen | xargs)" = 'refused, acquired acquired, acquired' ]
