#!/usr/bin/python3 -B
"""Kills a simulated worker after each single write to its checkpoint, and checks that no claim is lost.

EVENTS=n makes the run longer, SERVERS=n its cluster larger, and SEED=n selects another run."""

import os
import re

from sim_test import done, ok, run, SIM

RUN = ["--kind", "node", "--every-write", "--profile", "calm", "--seed", os.environ.get("SEED") or "2",
       "--servers", os.environ.get("SERVERS") or "1", "--events", os.environ.get("EVENTS") or "60"]

result = run(SIM, *RUN)
branches = int(re.search(r"branches +(\d+)", result.stdout)[1])
ok(result.returncode == 0 and branches > 100, "no claim is lost when the worker dies at each of %d writes" % branches,
   result.stdout)
result = run(SIM + "-mutants", *RUN, "--mutant", "WRITE_BEFORE_UNDO")
ok(result.returncode == 4, "two writes in the wrong order are found", result.stdout)
done()
