#!/usr/bin/python3 -B
"""Checks raft/model.pml with the model checker spin.

No reachable state may violate an assertion, and removing any one rule must produce a counterexample. Further
searches, selected by WITNESS, show that the model reaches the situations that the rules are about.

Without FULL=1, only the small bounds of the counterexamples are searched. Use FULL=1 after changing the
model.
"""

import functools
import os
import re
import sys
import tempfile

sys.path.insert(0, os.environ["TESTS_DIR"] + "/sim")
from sim_test import done, ok, run, TESTS

MODEL = TESTS + "/../raft/model.pml"

# Bounds are the model's TERMS, COMMANDS, READ_LEASES and KEYS. Each counterexample lies within one of ALL_BOUNDS.
TWO_TERMS = (2, 1, 1, 0)
FOUR_TERMS = (4, 0, 0, 0)
KEYED = (1, 1, 2, 2)
ALL_BOUNDS = [(2, 2, 1, 0), (2, 1, 3, 0), (3, 1, 1, 0), (4, 0, 1, 0), KEYED, (1, 2, 1, 2), (2, 1, 1, 2)]

# For each rule, the assertion that fails without it, and the bounds that are needed to show that.
AGREE, LEASE, READ_LEASE = "entries_agree", "lease_read_is_fresh", "read_lease_read_is_fresh"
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
    "READ_LEASE_NEEDS_LEASE": (READ_LEASE, TWO_TERMS),
    "READ_LEASE_ENDS_WITH_LEASE": (READ_LEASE, TWO_TERMS),
    "HOLDER_ENDS_FIRST": (READ_LEASE, TWO_TERMS),
    "COMMIT_WAITS_FOR_LEASES": (READ_LEASE, TWO_TERMS),
    "EARLY_WAITS_FOR_LEASES": (READ_LEASE, TWO_TERMS),
    "READ_LEASE_NAMES_COMMIT": (READ_LEASE, TWO_TERMS),
    "READ_LEASE_NAMES_TOLD": (READ_LEASE, TWO_TERMS),
    "HOLDER_APPLIES_DURABLE": (READ_LEASE, TWO_TERMS),
    "TRANSFER_WAITS_FOR_READ_LEASES": (READ_LEASE, TWO_TERMS),
    "NO_READ_LEASE_AFTER_TRANSFER": (READ_LEASE, TWO_TERMS),
    "NO_VOTE_DURING_LEASES": (READ_LEASE, TWO_TERMS),
    "NO_VOTE_AFTER_LEADER_RESTART": (READ_LEASE, TWO_TERMS),
    "WRITE_SET_MEETS_KEYS": (READ_LEASE, KEYED),
    "WRITE_SET_OF_THAT_ENTRY": (READ_LEASE, KEYED),
    "NEW_KEY_IS_COMPARED": (READ_LEASE, KEYED),
    "KEYED_READ_LEASE_LEAVES_WHOLE": (READ_LEASE, KEYED),
    "ONLY_PROPOSER_IS_PASSED": (READ_LEASE, KEYED),
    "PROPOSER_APPLIES_FIRST": (READ_LEASE, KEYED),
    "KEYED_READ_LEASE_HAS_NEW_INDEX": (READ_LEASE, KEYED),
    "WHOLE_READ_LEASE_HAS_NEW_INDEX": (READ_LEASE, KEYED),
    "OLD_KEYS_STAY_LEASED": (READ_LEASE, KEYED),
}
KEYED_WITNESSES = ["COMMIT_PAST_KEYED_LEASE", "COMMIT_PAST_PROPOSER"]

# Compiling takes longer than finding a counterexample, so all searches with the same bounds share one
# verifier. It reads the model's switches from environment variables.
SWITCHES = ("WITHOUT", "ONLY", "WITNESS")
SWITCHED_MODEL = "".join("hidden byte {0}_value = c_expr {{ {0}_SWITCH }};\n#define {0} {0}_value\n".format(switch)
                         for switch in SWITCHES) + '#include "%s"\n' % MODEL
# With the voters' steps first, the search meets the counterexamples of four terms much sooner.
SWITCHED_CFLAGS = ["-O0", "-DNOBOUNDCHECK", "-DP_REVERSE",
                   *('-D{0}_SWITCH=atoi(getenv("{0}"))'.format(switch) for switch in SWITCHES)]


def values_in_model(switch):
    """Returns the values of a switch by name, from the #define lines that follow its description in the model."""
    with open(MODEL) as file:
        paragraph = re.search(r"-D%s=NAME(.*?)#ifndef" % switch, file.read(), re.S)[1]
    return dict(re.findall(r"#define (\w+) (\d+)", paragraph))


@functools.cache
def make_verifier(model, bounds, *cflags):
    """Generates and compiles a verifier, and returns its path."""
    sizes = ["-D%s=%d" % pair for pair in zip(("TERMS", "COMMANDS", "READ_LEASES", "KEYS"), bounds)]
    verifier = os.path.join(tempfile.mkdtemp(dir="."), "pan")
    for command in (["spin", *sizes, "-a", model],
                    ["cc", *cflags, "-w", "-DSAFETY", "-DNOREDUCE", "-DMEMLIM=1024", "-o", verifier, "pan.c"]):
        result = run(*command)
        if result.returncode != 0:
            sys.exit("%s failed:\n%s" % (command[0], result.stdout))
    return verifier


def verify(*command, depth=100000):
    """Returns what a verifier prints."""
    result = run(*command, "-n", "-w20", "-m%d" % depth)
    return result.stdout if result.returncode == 0 else "the verifier failed:\n" + result.stdout


def search(bounds, depth=100000, **switches):
    """Runs a short search with these switches. Its verifier is compiled without optimization, to save time."""
    values = ["%s=%s" % (switch, values_in_model(switch)[switches[switch]] if switch in switches else 0)
              for switch in SWITCHES]
    return verify("env", *values, make_verifier("switched.pml", bounds, *SWITCHED_CFLAGS), depth=depth)


def is_proof(output):
    """
    Returns whether a search was complete and found no error. An incomplete one also prints "errors: 0" and
    exits with 0.
    """
    return ("Full statespace search" in output and "errors: 0\n" in output and
            not re.search(r"too small|not completed|MEMLIM|out of memory|failed", output))


def violates(output, assertion):
    return "assertion violated %s " % assertion in output


with tempfile.TemporaryDirectory() as folder:
    os.chdir(folder)
    with open("switched.pml", "w") as file:
        file.write(SWITCHED_MODEL)

    for bounds in ALL_BOUNDS if os.environ.get("FULL") else (TWO_TERMS, FOUR_TERMS, KEYED):
        output = verify(make_verifier(MODEL, bounds, "-O1"))
        ok(is_proof(output),
           "no state has a fault, with terms: %d, commands: %d, read leases at a time: %d, keys: %d" % bounds, output)
        print("# " + "".join(re.findall(r"\d+ states, stored", output)))
    output = search(TWO_TERMS, depth=5)
    ok("errors: 0\n" in output and not is_proof(output), "a search that is cut short does not count", output)

    ok(list(RULES) == list(values_in_model("WITHOUT")), "this test knows all rules of the model")
    for rule, (assertion, bounds) in RULES.items():
        output = search(bounds, WITHOUT=rule, ONLY=assertion.upper())
        ok(violates(output, assertion), "without %s, %s is violated" % (rule, assertion), output)

    for witness in values_in_model("WITNESS"):
        output = search(KEYED if witness in KEYED_WITNESSES else TWO_TERMS, WITNESS=witness)
        ok(violates(output, "witness_is_absent"), "the model reaches " + witness, output)
done()
