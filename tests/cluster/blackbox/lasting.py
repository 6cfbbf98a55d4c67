"""Checks the state that outlives a file descriptor: lockfiles, manual claims, job records and backups.

No check assumes that anything is fast. Under faults, a node counts as alive only while its successful calls prove that.
On a busy machine, fewer cases are therefore checked, but there are no false alarms.
"""

import collections

from .models import is_answered
from .search import NEVER

LOCKFILES = "a living machine keeps its lockfile until it removes it (C21)"
MANUAL = "a manual claim is held until it expires or is released (C27)"
FREED = "closed claims, waiters, lockfiles of dead machines and expired manual claims are removed (B4, C21, C27)"
REMOVALS = "a living member is not removed while it has a lockfile (C15)"
JOBS = "a job runs until it has succeeded or used up its attempts, and no more often (C25)"
BACKUPS = "a backup is a consistent snapshot, and has no lockfiles"
RESTORES = "a restored cluster has what its backup had (C14)"
RULES = (LOCKFILES, MANUAL, FREED, REMOVALS, JOBS, BACKUPS, RESTORES)

SECOND = 10**9
# An unreachable node keeps its lockfiles for the TTL plus this grace period.
GRACE_NS = 15 * SECOND
# For this long after a member's command, the leader is certain to consider it alive. The leader waits for three seconds
# after the last ping, but that ping may be a second older than the command.
NOT_SILENT_NS = 3 * SECOND // 2
ATTEMPTS = 2


def _ok(records):
    return [r for r in records if r["result"] == "ok"]


def _key(record):
    return record["keys"][0]


class History:
    """`records` must be sorted by start time. Each check yields (rule, where, records) for every violation."""

    def __init__(self, description, records):
        self.description, self.counts = description, collections.Counter()
        self.by_op, self.by_key = collections.defaultdict(list), collections.defaultdict(list)
        self.signs_of_life = collections.defaultdict(list)
        for r in records:
            self.by_op[r["op"]].append(r)
            for key in r["keys"]:
                self.by_key[key].append(r)
        for r in _ok(self.by_op["pulse"]):
            self.signs_of_life[r["boot"]].append(r)

    def _heard_until(self, first, silence_ns):
        """Returns the earliest time at which the leader might not have heard for `silence_ns` from the machine that
        made the call `first`."""
        end = first["t0"] + silence_ns
        for r in self.signs_of_life[first["boot"]]:
            if r["t1"] < end:
                end = max(end, r["t0"] + silence_ns)
        return end

    def _releases(self, take):
        return [r for r in self.by_key[_key(take)]
                if r["op"] == "release" and r["holder"] == take["holder"] and r["t0"] > take["t0"]]

    def _may_expire(self, take):
        if take["model"] == "manual":
            return take["t0"] + take["ms"] * 10**6 if take["ms"] else NEVER
        # In an idle round, no calls prove that a machine is alive. If it is up at the end, it must have kept its
        # lockfile, because no stall lasts as long as a lockfile's timeout.
        if self.description.get("idle") and take["boot"] in self.by_op["left"][-1]["boots"]:
            return NEVER
        return self._heard_until(take, self.description["ttl_s"] * SECOND + GRACE_NS)

    def held_until(self, take):
        """Returns the time until which the lock that the call `take` acquired is certainly held."""
        return min([self._may_expire(take)] + [r["t0"] for r in self._releases(take)])

    def _contradictions(self, take):
        key, end = _key(take), self.held_until(take)
        for r in self.by_key[key] + self.by_op["left"] + _ok(self.by_op["backup"]):
            if not take["t1"] <= r["t1"] < end:
                continue
            began_later = r["t0"] > take["t1"]
            if r["op"] in ("left", "backup"):
                is_wanted = r["op"] == "left" or take["model"] == "manual"
                is_wrong = is_wanted and began_later and key not in r[take["model"]]
            elif r["op"] == "stat":
                is_wrong = began_later and r["result"] == "ENOENT"
            else:
                is_wrong = r["result"] == "ok" and r["holder"] != take["holder"] and (
                    began_later or (r["op"] == "take" and r["t1"] < self.held_until(r)))
            if is_wrong:
                yield r
        for r in self._releases(take)[:1]:
            if r["result"] != "ok" and is_answered(r) and r["t1"] < self._may_expire(take):
                yield r

    def _holders(self):
        for take in _ok(self.by_op["take"]):
            rule, name = (MANUAL, "manual claims") if take["model"] == "manual" else (LOCKFILES, "lockfiles")
            self.counts[name] += 1
            if wrong := list(self._contradictions(take)):
                yield rule, _key(take), [take, *wrong]

    def overdue(self, left):
        """Returns what should have been released by now. `left` lists what remains after all faults and clients."""
        def may_stay(take):
            if (take["result"] != "ok" and is_answered(take)) or _ok(self._releases(take)):
                return False
            return not take["ms"] if take["model"] == "manual" else take["boot"] in left["boots"]
        found = [key for key in left["lockfile"] + left["manual"]
                 if not any(r["op"] == "take" and may_stay(r) for r in self.by_key[key])]
        return found + ["a claim"] * (left["claims"] > len(left["manual"])) + ["a waiter"] * (left["waiters"] > 0)

    def _freed(self):
        for left in self.by_op["left"][-1:]:
            self.counts["lockfiles of dead machines"] += sum(
                r["model"] == "lockfile" and r["boot"] not in left["boots"] and not _ok(self._releases(r))
                for r in _ok(self.by_op["take"]))
            for what in self.overdue(left):
                yield FREED, what, [left]

    def _removals(self):
        """Checks that removing a member waits for its lockfiles. An unreachable member is removed at once, so the check
        applies only if calls under the same leader prove that the member was reachable."""
        for removal in _ok(self.by_op["drain"]):
            before = [r for r in self.signs_of_life[removal["boot"]]
                      if removal["leads_since"] < r["t0"] and r["t1"] < removal["t0"]]
            if not before or self._heard_until(before[-1], NOT_SILENT_NS) < removal["t1"]:
                continue
            self.counts["removals judged"] += 1
            for take in _ok(self.by_op["take"]):
                if (take["model"], take["boot"]) == ("lockfile", removal["boot"]) and \
                        take["t1"] < removal["t0"] and removal["t1"] < self.held_until(take):
                    yield REMOVALS, _key(take), [take, removal]

    def _jobs(self):
        for key in {_key(r) for r in self.by_op["begin"]}:
            begins = [r for r in self.by_key[key] if r["op"] == "begin"]
            successes = [r for r in self.by_key[key] if r["op"] == "end" and r["status"] == 0]
            runs = _ok(begins)
            self.counts["runs of jobs"] += len(runs)
            done = _ok(successes) + [r for r in begins if r["result"] == "EALREADY"]
            if len(runs) > ATTEMPTS or any(r["t1"] < run["t0"] for r in done for run in runs):
                yield JOBS, key + " ran too often", runs + done
            reasons = {"EALREADY": (successes, 1),
                       "ECANCELED": (runs + [r for r in begins if not is_answered(r)], ATTEMPTS)}
            for refusal in begins:
                calls, needed = reasons.get(refusal["result"], ([], 0))
                if sum(r["t0"] < refusal["t1"] for r in calls) < needed:
                    yield JOBS, key + " was skipped", [refusal, *calls]

    def _backups(self):
        """Checks that each backup shows the state at one instant. That instant must be after the start of every call
        that the backup includes, and before the reply to every call that it omits."""
        grants = [r for r in self.by_op["hold"] if "token" in r]
        lockfiles = {_key(r) for r in self.by_op["take"] if r["model"] == "lockfile"}
        for backup in _ok(self.by_op["backup"]):
            self.counts["backups"] += 1
            calls = [(r, r["value"] in backup["files"].get(_key(r), "")) for r in self.by_op["append"]]
            calls += [(r, r["token"] <= backup["last_token"]) for r in grants]
            latest = max([backup] + [r for r, has in calls if has], key=lambda r: r["t0"])
            earliest = min([backup] + _ok(r for r, has in calls if not has), key=lambda r: r["t1"])
            if earliest["t1"] < latest["t0"]:
                yield BACKUPS, "it lacks the first call, which ended before the second", [earliest, latest, backup]
            for key in lockfiles.intersection(backup["files"]):
                yield BACKUPS, key, [backup]
        for restore in self.by_op["restore"]:
            if restore["differences"]:
                yield RESTORES, "the last backup", [restore]

    def findings(self):
        return [*self._holders(), *self._freed(), *self._removals(), *self._jobs(), *self._backups()]
