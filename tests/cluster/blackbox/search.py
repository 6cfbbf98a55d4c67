"""
Searches for a linearization of one history: an order of its operations that respects real time, and
in which each operation is legal. This is the search of Wing and Gong, with Lowe's cache of the
configurations that were tried. Its limit is a number of configurations and not a time, so the
verdict does not depend on the load of the machine.
"""

import collections
import enum
import math

NEVER = math.inf
CONFIGURATIONS_MAX = 500_000

# An operation takes effect between `t0` and `t1`. If `t1` is NEVER, it need not take effect at all.
# `step(state)` returns the next state, or None if the operation is not legal in this state.
# An operation that `observes` changes no state. `record` is printed if the check fails.
Operation = collections.namedtuple("Operation", "t0 t1 step observes record")


class Verdict(enum.Enum):
    LINEARIZABLE = enum.auto()
    NOT_LINEARIZABLE = enum.auto()
    GAVE_UP = enum.auto()


def search(operations, state, configurations_max=CONFIGURATIONS_MAX):
    """Returns the verdict, and the operations at which the longest legal order ends."""
    operations = sorted(operations, key=lambda operation: operation.t0)
    # A configuration: how many operations have begun, which of those are pending, and the state.
    stack, tried, furthest = [(0, (), state)], set(), (0, ())
    while stack:
        begun, pending, state = stack.pop()
        deadline = operations[pending[0]].t1 if pending else NEVER
        pending = list(pending)
        while begun < len(operations) and operations[begun].t0 <= deadline:
            deadline = min(deadline, operations[begun].t1)
            pending.append(begun)
            begun += 1
        if deadline == NEVER:
            return Verdict.LINEARIZABLE, []
        pending = tuple(sorted(pending, key=lambda i: (operations[i].t1, i)))
        if (begun, pending, state) in tried:
            continue
        if len(tried) == configurations_max:
            return Verdict.GAVE_UP, [operations[i] for i in furthest[1]]
        tried.add((begun, pending, state))
        if (begun, -len(pending)) > (furthest[0], -len(furthest[1])):
            furthest = (begun, pending)
        # The operation that returned first is tried first.
        for at, after in reversed(_choices(operations, pending, state)):
            stack.append((begun, pending[:at] + pending[at + 1:], after))
    return Verdict.NOT_LINEARIZABLE, [operations[i] for i in furthest[1]]


def _choices(operations, pending, state):
    choices = []
    for at, i in enumerate(pending):
        after = operations[i].step(state)
        if after is None:
            continue
        # Nothing is gained by postponing an observation that is legal now.
        if operations[i].observes:
            return [(at, after)]
        choices.append((at, after))
    return choices
