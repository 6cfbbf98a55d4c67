"""Checks the history of one round, using only what the clients have recorded."""

import collections
import glob
import json

from . import lasting, models
from .search import CONFIGURATIONS_MAX, Verdict, search

# The guarantees. Each finding names the one that was violated.
EXCLUSION = "no lock has more valid claims than its limit (B1)"
TOKENS = "each token is larger than all earlier ones (B2)"
LEASES = "a lease that was promised holds, unless its holder was told (B3)"
LINEARIZABLE = "locks, contents and names are linearizable (B5 to B7)"
DECIDED = "the checker has not given up on any key"
UNLOCKS = "no unlock is refused because its lock was lost"
NO_FAILURES = "no call fails and no claim is lost, unless a fault explains it"
RULES = (EXCLUSION, TOKENS, LEASES, LINEARIZABLE, DECIDED, UNLOCKS, NO_FAILURES, *lasting.RULES)

Finding = collections.namedtuple("Finding", "rule where records")


def load(directory):
    """The description of a round, and its records in the order in which the calls began."""
    records = []
    for path in glob.glob(directory + "/client*.jsonl"):
        with open(path) as file:
            records += map(json.loads, file)
    with open(directory + "/round.json") as file:
        return json.load(file), sorted(records, key=lambda r: r["t0"])


def _tokens(grants, token_before):
    first_with, highest, at = {}, {"token": token_before}, 0
    answered = sorted(grants, key=lambda grant: grant["t1"])
    for grant in grants:
        while at < len(answered) and answered[at]["t1"] < grant["t0"]:
            highest = max(highest, answered[at], key=lambda one: one["token"])
            at += 1
        if first_with.setdefault(grant["token"], grant) is not grant:
            yield Finding(TOKENS, "given twice", [first_with[grant["token"]], grant])
        elif grant["token"] <= highest["token"]:
            yield Finding(TOKENS, "too small", [highest, grant])


def _too_many(grants, until):
    """Returns the first set of simultaneous claims that exceeds the lock's limit, or None. A claim counts as held from
    the reply that granted it to the time until(claim)."""
    held = []
    for grant in sorted(grants, key=lambda grant: grant["t1"]):
        held = [claim for claim in (*held, grant) if until(claim) >= grant["t1"]]
        if models.places(held) > grant["limit"]:
            return held
    return None


def _exclusion(key, grants):
    if held := _too_many(grants, lambda claim: claim["valid"]):
        yield Finding(EXCLUSION, key, held)
    elif held := _too_many(grants, lambda claim: claim.get("relied", claim["valid"])):
        yield Finding(LEASES, key, held)


def _has_failed(record):
    return not models.is_answered(record) or "lost" in record or record.get("released", "ok") != "ok"


def judge(description, records, configurations_max=CONFIGURATIONS_MAX):
    """Checks a history. Returns the violations, and statistics of what was checked."""
    steady = description["steady"]
    grants = [r for r in records if "token" in r]
    failures = [r for r in records if _has_failed(r)]
    counts = collections.Counter({"calls": len(records), "grants": len(grants), "failed": len(failures),
                                  "claims lost": sum("lost" in r for r in records)})
    findings = list(_tokens(grants, description["token_before"]))
    findings += [Finding(UNLOCKS, r["keys"][0], [r]) for r in grants
                 if r["kind"] != "excl" and r["release"] == "unlock" and r["released"] == "ESTALE"]
    if steady:
        findings += [Finding(NO_FAILURES, r["op"], [r]) for r in failures]

    # Linearizability is local (Herlihy and Wing), so each key is checked separately.
    parts, commits = collections.defaultdict(list), models.Commits(grants)
    for r in records:
        for key in r["keys"]:
            parts[r["model"], key].append(r)
    for (model, key), part in parts.items():
        if model == "lock":
            lock = models.Lock(part, commits, steady)
            operations, state = lock.operations()
            findings += _exclusion(key, lock.claims.values())
            counts["answers not judged"] += lock.not_judged
        elif model in models.FILE_MODELS:
            operations, state = {"contents": models.contents, "names": models.names}[model](part)
        else:
            continue
        counts["operations judged"] += len(operations)
        verdict, pending = search(operations, state, configurations_max)
        if verdict != Verdict.LINEARIZABLE:
            findings.append(Finding(DECIDED if verdict == Verdict.GAVE_UP else LINEARIZABLE, key,
                                    [operation.record for operation in pending]))
    history = lasting.History(description, records)
    findings += map(Finding._make, history.findings())
    return findings, counts + history.counts


def describe(finding):
    return "\n".join(["%s: %s" % (finding.where, finding.rule),
                      *("    " + json.dumps(record)[:500] for record in finding.records[:8])])
