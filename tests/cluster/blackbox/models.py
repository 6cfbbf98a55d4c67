"""Sequential models of file contents, directories and locks. Each model takes the records that clients.py has written
for one key, and returns the operations and the initial state for search.py."""

import bisect
import collections
import functools

from .search import NEVER, Operation

REFUSALS = ("EAGAIN", "EEXIST")
# The definite results of each operation. After any other result, the call may or may not have taken effect.
_ANSWERS = {"hold": ("ok", *REFUSALS), "symlink": ("ok", "EEXIST"), "unlink": ("ok", "ENOENT"),
            "rename": ("ok", "ENOENT"), "readlink": ("ok", "ENOENT"), "stat": ("ok", "ENOENT"),
            "take": ("ok", *REFUSALS), "release": ("ok", "ENOENT", "EBUSY", "ENODATA"),
            "begin": ("ok", "EALREADY", "ECANCELED", "ETIME"), "backup": ("ok", "ESTALE")}
FILE_MODELS = ("contents", "names")
NAMES = "abc"
# During a call that takes longer than this, a claim may have been granted, lost and requested again.
SLOW_CALL_NS = 500 * 10**6


def is_answered(record):
    return record["result"] in _ANSWERS.get(record["op"], ("ok",))


def _observation(record, holds):
    return Operation(record["t0"], record["t1"], lambda state: state if holds(record, state) else None,
                     True, record)


def _change(record, step):
    return Operation(record["t0"], record["t1"] if is_answered(record) else NEVER,
                     functools.partial(step, record), False, record)


# ---- the contents of a file


def _write(record, contents):
    if record["op"] == "append":
        return contents + record["value"]
    # A swap reads `old` and writes `value` under one lock, so the contents must not change in between.
    return record["value"] if record.get("old", contents) == contents else None


def contents(records):
    """Models a file. All written values are unique, so a write with an unknown outcome matters only if it was read."""
    reads = [r for r in records if r["op"] == "read" and is_answered(r)]
    everything = "".join({r["seen"] for r in reads})
    longest = max((r["seen"] for r in reads), key=len, default="")

    def write(record, before):
        after = _write(record, before)
        # The contents show the order of all appends, so reject an order as soon as it contradicts the longest read.
        if record["op"] == "append" and not (longest.startswith(after) or after.startswith(longest)):
            return None
        return after
    return [_observation(r, lambda r, state: r["seen"] == state) for r in reads] + \
        [_change(r, write) for r in records
         if r["op"] != "read" and (is_answered(r) or r["value"] in everything)], ""


# ---- a directory of symbolic links: the state has the target of each of NAMES, or ""


def _with(links, **targets):
    return tuple(targets.get(name, target) for name, target in zip(NAMES, links))


def _target(record, links):
    return links[NAMES.index(record["name"])]


def _change_name(record, links):
    target = _target(record, links)
    if record["op"] == "symlink":
        return None if target else _with(links, **{record["name"]: record["value"]})
    if not target:
        return None
    moved = {record["to"]: target} if record["op"] == "rename" else {}
    return _with(links, **{record["name"]: ""}, **moved)


def _undo(record, links):
    """Removes a link again, as lockfs may do if the call that created it has failed (rule C19)."""
    if record["value"] not in links:
        return None
    return _with(links, **{NAMES[links.index(record["value"])]: ""})


def _sees_names(record, links):
    if record["op"] == "list":
        return record["seen"] == [name for name, target in zip(NAMES, links) if target]
    if record["result"] == "ok":
        return _target(record, links) == record["seen"]
    return bool(_target(record, links)) == (record["result"] == "EEXIST")


def names(records):
    operations = []
    for r in records:
        reads = r["op"] in ("readlink", "list")
        if is_answered(r):
            changes = r["result"] == "ok" and not reads
            operations.append(_change(r, _change_name) if changes else _observation(r, _sees_names))
        elif not reads:
            operations.append(_change(r, _change_name))
            if r["op"] == "symlink":
                operations.append(_change(r, _undo))
    return operations, ("",) * len(NAMES)


# ---- a lock: the state has the number of grants so far, and the tokens that are held


def places(claims):
    """How much of a lock's limit these claims use. All shared ones count as one (B1)."""
    return sum(c["mode"] == "ex" for c in claims) + any(c["mode"] == "sh" for c in claims)


class Commits:
    """An index of the grants of all locks. A node's commands are applied in order (rule C6), so a grant proves that
    none of that node's earlier commands is still in flight."""

    def __init__(self, grants):
        self.of_node, self.of_mount = collections.defaultdict(list), collections.defaultdict(list)
        for grant in sorted(grants, key=lambda grant: grant["t0"]):
            self.of_node[grant["node"]].append((grant["t0"], grant["t1"]))
            self.of_mount[grant["client"], grant["mount"]].append((grant["t0"], grant["t1"]))

    @staticmethod
    def _next(calls, time):
        at = bisect.bisect(calls, (time, 0))
        return calls[at][1] if at < len(calls) else NEVER

    def next_on_node(self, hold):
        return self._next(self.of_node[hold["node"]], hold["t2"])

    def next_on_mount(self, hold):
        """Returns the time of the client's next grant through the same mount descriptor. The daemon cannot have started
        afresh in between, since that would have invalidated the descriptor."""
        return self._next(self.of_mount[hold["client"], hold["mount"]], hold["t2"])


class Lock:
    def __init__(self, records, commits, steady):
        self.records, self.commits, self.steady = records, commits, steady
        self.holds = [r for r in records if r["op"] == "hold"]
        self.claims = {r["token"]: r for r in self.holds if "token" in r}
        self.unknown = [period for r in self.holds if (period := self._unknown_claim(r))]
        self.not_judged = 0

    def _unknown_claim(self, hold):
        """The period in which this call may have had a claim whose token no client knows."""
        if "token" in hold or hold["result"] in REFUSALS:
            is_slow = hold["t1"] - hold["t0"] > SLOW_CALL_NS and not self.steady
            return (hold["t0"], hold["t1"]) if is_slow else None
        # Such a claim has ended at the latest when a later request is granted the lock exclusively.
        applied = self.commits.next_on_node(hold)
        return hold["t0"], min((c["t1"] for c in self.claims.values()
                                if c["t0"] > applied and c["mode"] == "ex" and c["limit"] == 1),
                               default=NEVER)

    def _ended_by(self, claim):
        """The time by which the claim has ended for all nodes (rule C7)."""
        confirmed = self.commits.next_on_mount(claim)
        if not self.steady and ("lost" in claim or confirmed > claim["promised"]):
            return NEVER
        if claim["released"] != "ok":
            return NEVER
        if claim["release"] == "close":
            is_committed = self.steady and claim["kind"] == "posix"
        else:
            # An unlock, and the unlink of a claim, also succeed without a quorum.
            is_committed = self.steady
        return claim["t2"] if is_committed else confirmed

    def _grant(self, rank, claim, state):
        """Grants take effect in the order of their tokens (B2)."""
        count, held = state
        if count != rank or places([claim, *map(self.claims.get, held)]) > claim["limit"]:
            return None
        return count + 1, held | {claim["token"]}

    @staticmethod
    def _end(token, state):
        count, held = state
        return (count, held - {token}) if token in held else None

    def _visible(self, record, held):
        """The claims that this call must see, and those that it may see. A claim that is closed or
        lost is gone for its own node before it is gone for the others (B6)."""
        must, may = [], []
        for claim in map(self.claims.get, held):
            is_own = claim["node"] == record["node"]
            if not (is_own and claim["valid"] <= record["t1"]):
                must.append(claim)
            if not (is_own and self.steady and claim["t2"] < record["t0"]):
                may.append(claim)
        return must, may

    def _sees(self, record, state):
        must, may = self._visible(record, state[1])
        if record["op"] == "hold":
            return places([record, *may]) > record["limit"]
        if record["op"] == "stat":
            return bool(may) if record["result"] == "ok" else not must
        return {c["token"] for c in must} <= set(record["seen"]) <= {c["token"] for c in may}

    def _judged(self, record):
        """Returns the part of the record that can be checked, or None if any result would be legal."""
        def overlaps(t0, t1):
            return t0 <= record["t1"] and record["t0"] <= t1
        if record["op"] == "hold":
            # Some refusals cannot be checked. A range may conflict on another byte, and a shared flock queues behind a
            # waiting writer (A2).
            if len(record["keys"]) > 1:
                return None
            if (record["kind"], record["mode"]) == ("flock", "sh") and any(
                    r["waits"] and r["mode"] == "ex" and overlaps(r["t0"], r["t1"]) for r in self.holds):
                return None
        if record["result"] == "ENOENT" or not any(overlaps(*period) for period in self.unknown):
            return record
        if record["op"] == "holders":
            return dict(record, seen=[token for token in record["seen"] if token in self.claims])
        return None

    def operations(self):
        operations = []
        for rank, (token, claim) in enumerate(sorted(self.claims.items())):
            operations += [
                Operation(claim["t0"], claim["t1"], functools.partial(self._grant, rank, claim), False, claim),
                Operation(claim["valid"], self._ended_by(claim), functools.partial(self._end, token), False,
                          dict(claim, op="end"))]
        for r in self.records:
            if is_answered(r) and (r["op"], r["result"]) != ("hold", "ok"):
                if judged := self._judged(r):
                    operations.append(_observation(judged, self._sees))
                else:
                    self.not_judged += 1
        return operations, (0, frozenset())
