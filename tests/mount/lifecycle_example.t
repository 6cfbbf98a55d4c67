#!/usr/bin/python3 -B
"""examples/life.sh: a cluster grows, loses a node, loses all, and is restored; its tokens only grow."""

import os
import re
import subprocess

import lockfs_test as t


def test():
    directory = t.base() + "/tmp"
    os.mkdir(directory)
    result = subprocess.run([t.REPOSITORY + "/examples/life.sh"], capture_output=True, text=True, check=False,
                            env=dict(os.environ, TMPDIR=directory, PATH=t.BUILD + ":" + os.environ["PATH"]))
    t.note(result.stdout + result.stderr)
    t.same((result.returncode, result.stderr), (0, ""), "life.sh runs to its end")
    numbers = [int(number) for number in re.findall(r"has token (\d+)", result.stdout)]
    t.same((len(numbers), numbers), (7, sorted(set(numbers))), "each job of life.sh has a larger token than the last")
    listed = set(re.findall(r"^(\S+) +voter ", result.stdout, re.M))
    narrated = set(re.findall(r"^(?:the job on )?(\S+)(?:# | has token)", result.stdout, re.M))
    t.same((len(narrated) >= 3, narrated - listed), (True, set()), "machines have the names that lockfs member lists")
    t.same((os.listdir(directory), directory in t.cat("/proc/self/mountinfo")), ([], False),
           "life.sh leaves no file and no mount")


t.main(test, limit_s=400)
