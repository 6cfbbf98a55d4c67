"""Tests the checker by falsifying the history of a round without faults. It must detect each such "lie".

A lie is a function that takes the records of one key, or all records if its model is EVERYTHING. It yields altered
histories that are impossible under any timing. It yields nothing if the records lack the calls that it needs.
"""

from . import judge, lasting

LIES = []
EVERYTHING = None


def _lie(model, *rules):
    def register(function):
        LIES.append((function, model, rules))
        return function
    return register


def _successive(records, *tests):
    """Yields at most one list of successful calls that match the predicates `tests` in order, and do not overlap."""
    found = []
    for r in records:
        follows = not found or found[-1].get("t2", found[-1]["t1"]) < r["t0"]
        if r["result"] == "ok" and follows and tests[len(found)](r):
            found.append(r)
            if len(found) == len(tests):
                yield found
                return


def _is(op):
    return lambda r: r["op"] == op


def _is_sole_holder(r):
    return "token" in r and (r["mode"], r["limit"]) == ("ex", 1) and r["valid"] - r["t1"] > 10


def _changed(records, record, **changes):
    return [dict(r, **changes) if r is record else r for r in records]


def _call(like, t0, op, result="ok", **more):
    """Returns a fake record, based on `like`, of a very short call on a node that no client uses."""
    call = dict(like, node=0, client=0, t0=t0, t1=t0 + 1, op=op, result=result, **more)
    call.pop("token", None)
    return call


def _end(records):
    return max(r.get("t2", r["t1"]) for r in records) + 1


@_lie("contents", judge.LINEARIZABLE)
def a_read_returns_an_overwritten_value(records):
    for old, _, read in _successive(records, _is("write"), _is("write"), _is("read")):
        yield _changed(records, read, seen=old["value"])


@_lie("contents", judge.LINEARIZABLE)
def a_read_returns_a_later_value(records):
    for read, write in _successive(records, _is("read"), _is("write")):
        yield _changed(records, read, seen=write["value"])


@_lie("contents", judge.LINEARIZABLE)
def an_append_is_lost(records):
    for append, read in _successive(records, _is("append"), _is("read")):
        yield _changed(records, read, seen=read["seen"].replace(append["value"], ""))


@_lie("contents", judge.LINEARIZABLE)
def an_append_is_applied_twice(records):
    for append, read in _successive(records, _is("append"), _is("read")):
        yield _changed(records, read, seen=read["seen"].replace(append["value"], 2 * append["value"]))


@_lie("contents", judge.LINEARIZABLE)
def an_update_under_a_lock_is_lost(records):
    for first, second in _successive(records, _is("swap"), _is("swap")):
        yield _changed(records, second, old=first["old"])


def _with_link(records):
    """Extends the history, legally, so that the name "a" exists. Returns it, its last listing and its end time."""
    listing, end = records[-1], _end(records)
    assert listing["op"] == "list", "each directory is listed after the round"
    made = [] if "a" in listing["seen"] else [_call(listing, end, "symlink", name="a", value="last")]
    return records + made, listing, end + 2


@_lie("names", judge.LINEARIZABLE)
def a_name_is_created_twice(records):
    true, like, end = _with_link(records)
    yield true + [_call(like, end, "symlink", name="a", value="twin")]


@_lie("names", judge.LINEARIZABLE)
def two_renames_of_one_name_succeed(records):
    true, like, end = _with_link(records)
    yield true + 2 * [_call(like, end, "rename", name="a", to="b")]


@_lie("names", judge.LINEARIZABLE)
def a_listing_shows_a_removed_name(records):
    true, like, end = _with_link(records)
    yield true + [_call(like, end, "unlink", name="a"), _call(like, end + 2, "list", seen=sorted({"a", *like["seen"]}))]


@_lie("lock", judge.EXCLUSION, judge.LINEARIZABLE)
def a_lock_is_granted_twice(records):
    for first, second in _successive(records, _is_sole_holder, _is_sole_holder):
        yield _changed(records, first, valid=second["t1"] + 1, t2=second["t1"] + 2)


@_lie("lock", judge.TOKENS)
def a_token_is_given_twice(records):
    for first, second in _successive(records, _is_sole_holder, _is_sole_holder):
        yield _changed(records, second, token=first["token"])


@_lie("lock", judge.TOKENS, judge.LINEARIZABLE)
def a_token_goes_back(records):
    for _, second in _successive(records, _is_sole_holder, _is_sole_holder):
        yield _changed(records, second, token=min(r["token"] for r in records if "token" in r) - 1)


@_lie("lock", judge.LEASES)
def a_lease_is_cut_short(records):
    for first, second in _successive(records, _is_sole_holder, _is_sole_holder):
        yield _changed(records, first, relied=second["t1"] + 1)


@_lie("lock", judge.LINEARIZABLE)
def a_free_lock_is_refused(records):
    for claim, in _successive(records, _is_sole_holder):
        yield [_call(claim, records[0]["t0"] - 2, "hold", "EAGAIN", keys=claim["keys"][:1])] + records


@_lie("lock", judge.LINEARIZABLE)
def a_lookup_misses_a_claim(records):
    for claim, in _successive(records, _is_sole_holder):
        yield records + [_call(claim, claim["t1"] + 1, "stat", "ENOENT")]


@_lie("lock", judge.LINEARIZABLE)
def a_released_claim_is_listed(records):
    for claim, in _successive(records, lambda r: _is_sole_holder(r) and r["release"] == "unlock"):
        yield records + [_call(claim, claim["t2"] + 1, "holders", seen=[claim["token"]])]


@_lie("lock", judge.UNLOCKS, judge.NO_FAILURES)
def an_unlock_is_refused(records):
    for claim, in _successive(records, lambda r: "token" in r and r["kind"] != "excl"):
        yield _changed(records, claim, release="unlock", released="ESTALE")


def _last(records, op):
    return [r for r in records if r["op"] == op and r["result"] == "ok"][-1]


@_lie("lockfile", lasting.LOCKFILES)
def a_lockfile_is_made_twice(records):
    for take, in _successive(records, _is("take")):
        yield records + [dict(take, holder=0)]


@_lie("lockfile", lasting.LOCKFILES)
def a_lockfile_vanishes(records):
    for take, in _successive(records, _is("take")):
        yield records + [_call(take, take["t1"] + 1, "stat", "ENOENT")]


@_lie(EVERYTHING, lasting.MANUAL)
def a_manual_claim_vanishes(records):
    yield _changed(records, _last(records, "left"), manual=[], claims=0)


@_lie(EVERYTHING, lasting.FREED)
def the_lockfiles_of_dead_machines_stay(records):
    yield _changed(records, _last(records, "left"), boots=[])


@_lie("job", lasting.JOBS)
def a_job_has_too_many_attempts(records):
    for run, in _successive(records, _is("begin")):
        yield records + lasting.ATTEMPTS * [run]


@_lie(EVERYTHING, lasting.BACKUPS)
def a_backup_has_a_later_change_without_an_earlier_one(records):
    backup = _last(records, "backup")
    append = _last([r for r in records if r.get("client") == backup["client"]], "append")
    yield _changed(records, backup, files={append["keys"][0]: append["value"]})


def falsified(records, lie, model):
    """Returns the false histories that `lie` produces, at most one for each key."""
    if model is EVERYTHING:
        return list(lie(records))
    parts = {}
    for r in records:
        if r["model"] == model and len(r["keys"]) == 1:
            parts.setdefault(r["keys"][0], []).append(r)
    # Skip bytes that were locked as part of a longer range. Their histories are incomplete here, and so would be
    # rejected even without a lie.
    shared = {key for r in records if len(r["keys"]) > 1 for key in r["keys"]}
    return [false for key, part in parts.items() if key not in shared for false in lie(part)]
