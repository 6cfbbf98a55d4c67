"""Shared code of the simulator's tests: the path of the program, and TAP output."""

import os
import subprocess
import traceback

TESTS = os.environ["TESTS_DIR"]
SIM = os.environ["BUILD"] + "/sim"

count = 0
failed = 0


def ok(good, name, output=""):
    global count, failed
    count += 1
    if not good:
        failed += 1
        for line in output.splitlines()[-80:]:
            print("# " + line)
    print("%sok %d - %s" % ("" if good else "not ", count, name), flush=True)
    if not good:
        caller = traceback.extract_stack()[-2]
        print("# failed at %s:%d, in %s()" % (caller.filename, caller.lineno, caller.name), flush=True)


def run(*args):
    return subprocess.run(args, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                          errors="replace", check=False)


def done():
    print("1..%d" % count)
    raise SystemExit(1 if failed else 0)
