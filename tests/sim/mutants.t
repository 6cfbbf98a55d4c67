#!/usr/bin/python3 -B
"""Tests that the simulator detects each mutant, which is a deliberate bug in the Raft core, the node or the
daemon. The same run must pass without the mutant.

The search starts at the seed in known_seeds. A change to the node or the simulator changes what each seed
does, so the search takes longer until `search_mutants --write` has updated that file.
"""

import functools
import re

from sim_test import done, ok, run, SIM, TESTS

MUTANTS = SIM + "-mutants"
SEEDS_MAX = 2000


def known_seeds():
    with open(TESTS + "/sim/known_seeds", encoding="utf-8") as file:
        return [line.split() for line in file if not line.startswith("#")]


def is_found(result, options):
    """A bug of nodes or daemons may also show as a violation of liveness."""
    return ((result.returncode == 4 or (result.returncode == 5 and "--kind" in options)) and
            re.search("^(SAFETY|LIVENESS): ", result.stdout, re.M) is not None)


@functools.cache
def run_without_mutant(seed, *options):
    """The result is cached, because one seed often detects many mutants."""
    return run(SIM, "--seed", seed, *options)


def test_mutant(name, seed, *options):
    result = run(MUTANTS, "--mutant", name, "--seed", seed, *options)
    if not is_found(result, options):
        print("# the known seed of %s is out of date" % name)
        search = run(MUTANTS, "--mutant", name, "--seed", seed, "--search", str(SEEDS_MAX), *options)
        if search.returncode == 0:
            seed = search.stdout.split()[-1]
            result = run(MUTANTS, "--mutant", name, "--seed", seed, *options)
    ok(is_found(result, options), " ".join(["--seed", seed, *options, "finds", name]), result.stdout)
    without = run_without_mutant(seed, *options)
    ok(without.returncode == 0, "the seed that finds a mutant passes without it", without.stdout)


def test():
    known = known_seeds()
    names = [line.split()[0] for line in run(MUTANTS, "--list-mutants").stdout.splitlines()]
    ok(len(names) > 0 and run(SIM, "--list-mutants").stdout == "", "the normal build contains no mutants")
    for name in names:
        lines = [line for line in known if line[0] == name]
        ok(len(lines) > 0, name + " has a known seed")
        for line in lines:
            test_mutant(*line)


test()
done()
