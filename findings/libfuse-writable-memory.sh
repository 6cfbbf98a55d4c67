#!/bin/bash
# libfuse 3.18.2; 3.17 and 3.18.3 have the same buffer, and 3.14 has none.
#
# The library keeps a static buffer of 8 MiB for a backtrace, also in a program that never asks for
# one. Linux counts it as soon as the library is loaded, although no page of it is used:
#
#     loading libfuse adds 8 MiB of private writable memory
#
# That counts against `ulimit -d`, and under strict overcommit against the whole machine. It does so
# again for each child of fork(2), such as one that writes a snapshot.
# shellcheck source=findings/packages.sh
. "$(dirname "$0")/packages.sh"

conda libfuse3=3.18.2=h9a46e9c_0
python3 - "$work/conda/lib/libfuse3.so.3.18.2" >"$work/seen" <<'END' || cannot_run "libfuse cannot be loaded"
import ctypes, re, sys

def writable_kib():
    with open("/proc/self/status") as status:
        return int(re.search(r"VmData:\s+(\d+)", status.read())[1])

before = writable_kib()
ctypes.CDLL(sys.argv[1])
print("loading libfuse adds %d MiB of private writable memory" % ((writable_kib() - before) >> 10))
END
cat "$work/seen"
verdict grep -q 'adds 8 MiB' "$work/seen"
