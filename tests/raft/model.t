#!/usr/bin/python3 -B
"""spin finds no fault in any state of raft/model.pml, and finds one whenever a rule is taken out.

Witnesses show that the model reaches the situations that the rules are about."""

import os
import re
import sys
import tempfile

sys.path.insert(0, os.environ["TESTS_DIR"] + "/sim")
from sim_test import done, ok, run, TESTS

MODEL = TESTS + "/../raft/model.pml"

# Bounds are the model's TERMS, COMMANDS and LOANS. Each counterexample lies within one of ALL_BOUNDS.
TWO_TERMS = (2, 1, 1)
FOUR_TERMS = (4, 0, 1)
ALL_BOUNDS = [(2, 2, 1), (2, 1, 3), (3, 1, 1), FOUR_TERMS]

# For each rule, the assertion that fails without it, and within which bounds.
AGREE, LEASE, LOAN = "entries_agree", "lease_read_is_fresh", "loan_read_is_fresh"
RULES = {
    "VOTE_COMPARES_LOGS": (AGREE, TWO_TERMS),
    "COMMIT_ONLY_OWN_TERM": (AGREE, FOUR_TERMS),
    "EARLY_ONLY_AFTER_NOOP": (AGREE, FOUR_TERMS),
    "EARLY_ONLY_WITH_MAJORITY": (AGREE, TWO_TERMS),
    "EARLY_ONLY_WHEN_DURABLE": (AGREE, TWO_TERMS),
    "READ_WAITS_FOR_TOLD": (LEASE, TWO_TERMS),
    "NO_VOTE_AFTER_HEARTBEAT": (LEASE, TWO_TERMS),
    "NO_VOTE_AFTER_FOLLOWER_RESTART": (LEASE, TWO_TERMS),
    "NO_LEASE_BEFORE_NOOP": (LEASE, TWO_TERMS),
    "NO_LEASE_AFTER_TRANSFER": (LEASE, TWO_TERMS),
    "LOAN_NEEDS_LEASE": (LOAN, TWO_TERMS),
    "LOAN_ENDS_WITH_LEASE": (LOAN, TWO_TERMS),
    "BORROWER_ENDS_FIRST": (LOAN, TWO_TERMS),
    "COMMIT_WAITS_FOR_BORROWERS": (LOAN, TWO_TERMS),
    "EARLY_WAITS_FOR_BORROWERS": (LOAN, TWO_TERMS),
    "LOAN_NAMES_COMMIT": (LOAN, TWO_TERMS),
    "LOAN_NAMES_TOLD": (LOAN, TWO_TERMS),
    "BORROWER_APPLIES_DURABLE": (LOAN, TWO_TERMS),
    "TRANSFER_WAITS_FOR_LOANS": (LOAN, TWO_TERMS),
    "NO_LOAN_AFTER_TRANSFER": (LOAN, TWO_TERMS),
    "NO_VOTE_WHILE_LENDING": (LOAN, TWO_TERMS),
    "NO_VOTE_AFTER_LENDER_RESTART": (LOAN, TWO_TERMS),
}


def names_in_model(switch):
    """The values that the model defines for a switch, in the paragraph that describes it."""
    with open(MODEL) as file:
        paragraph = re.search(r"-D%s=NAME(.*?)#ifndef" % switch, file.read(), re.S)[1]
    return re.findall(r"#define (\w+)", paragraph)


def search(bounds, *switches, cflags=("-O0", "-DNOBOUNDCHECK"), depth=100000):
    """Returns what the verifier prints, or what failed. A short search is not worth optimizing."""
    sizes = ["-D%s=%d" % pair for pair in zip(("TERMS", "COMMANDS", "LOANS"), bounds)]
    for command in (["spin", *sizes, *switches, "-a", MODEL],
                    ["cc", *cflags, "-w", "-DSAFETY", "-DNOREDUCE", "-DMEMLIM=1024", "-o", "pan", "pan.c"],
                    ["./pan", "-n", "-w20", "-m%d" % depth]):
        result = run(*command)
        if result.returncode != 0:
            return "%s failed:\n%s" % (command[0], result.stdout)
    return result.stdout


def is_proof(output):
    """The verifier reports "errors: 0" and exits with 0 also after a search that it has cut short."""
    return ("Full statespace search" in output and "errors: 0\n" in output and
            not re.search(r"too small|not completed|MEMLIM|out of memory|failed", output))


def violates(output, assertion):
    return "assertion violated %s " % assertion in output


with tempfile.TemporaryDirectory() as folder:
    os.chdir(folder)

    for bounds in ALL_BOUNDS:
        output = search(bounds, cflags=["-O1"])
        ok(is_proof(output), "no state has a fault, with terms: %d, commands: %d, loans at a time: %d" % bounds,
           output)
        print("# " + "".join(re.findall(r"\d+ states, stored", output)))
    output = search(TWO_TERMS, depth=5)
    ok("errors: 0\n" in output and not is_proof(output), "a search that is cut short does not count", output)

    ok(list(RULES) == names_in_model("WITHOUT"), "this test knows all rules of the model")
    for rule, (assertion, bounds) in RULES.items():
        output = search(bounds, "-DWITHOUT=" + rule, "-DONLY=" + assertion.upper())
        ok(violates(output, assertion), "without %s, %s is violated" % (rule, assertion), output)

    for witness in names_in_model("WITNESS"):
        output = search(TWO_TERMS, "-DWITNESS=" + witness)
        ok(violates(output, "witness_is_absent"), "the model reaches " + witness, output)
done()
