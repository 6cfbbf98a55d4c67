/*
 * A model for the model checker spin. It covers early commit, the leader lease and read leases (see
 * README.md), together with elections, for three voters and a learner. tests/raft/model.t searches
 * all of its states. To see a counterexample, run these commands in an empty folder with a copy of
 * this file:
 *
 *     spin -DWITHOUT=NO_VOTE_DURING_LEASES -run model.pml
 *     spin -DWITHOUT=NO_VOTE_DURING_LEASES -t -p -g model.pml
 *
 * The model asserts that all applied entries agree, and that no read misses an entry that any
 * server had applied when the read began. A read of one key may miss entries that do not change
 * that key. The model is written by hand, so it checks the rules and not the C code.
 *
 * The abstractions are meant to allow more behaviours than the code does. This is argued here, but
 * not proved.
 * - Time is only the order in which timers expire. A timer that starts later and is no shorter is
 *   assumed to expire no sooner. Clock drift and rounding are left to the simulator.
 * - There are no message queues. A server may receive what the leader of a term has sent at any
 *   later time or never, until it enters a later term. That covers loss, delay and duplication.
 * - Acknowledgements and read leases arrive at once. They only enable steps that nobody has to
 *   take.
 * - An election is one step of the candidate and one voter, so the model assumes one leader per
 *   term. Pre-votes and failed campaigns appear only in that a leader may step down at any time.
 * - The last leader has no successor, so it neither steps down nor loses its lease.
 * - A server's log is what is durable on its disk, and grows by one entry at a time. A leader sends
 *   entries before its own disk has them.
 * - Others wait for the learner only while it holds a read lease, so it stores entries only then.
 * - Only the longest applied log is tracked. A read takes one step, at the lowest index that the
 *   rules allow, because a slower read would only see more.
 * - A leaseholder keeps its read lease across a restart and a change of term. So the model does not
 *   need rule L8 of read_leases.c.
 * - Each key has its own read lease. Any server may hold keyed and whole-state leases, in any
 *   order, and may keep using one that was replaced.
 * - Which key a command changes, and who proposed it, is chosen when the leader examines it. It
 *   counts as changing both keys before that, and again once it is applied and no read lease is
 *   active.
 *
 * The model leaves out membership changes and other numbers of voters (rule L9), snapshots, lost
 * tails, reads confirmed by a heartbeat round, and liveness.
 */

/* The bounds of the search. Restarts, heartbeats, reads and successive read leases are
 * unbounded. */
#ifndef TERMS
#define TERMS 2 /* terms that have a leader, each with a no-op */
#endif
#ifndef COMMANDS
#define COMMANDS 1 /* further entries, in all terms together */
#endif
#ifndef READ_LEASES
#define READ_LEASES 1 /* read leases that are active at the same time */
#endif
#ifndef KEYS
#define KEYS 0 /* 2, or 0 for a search without keyed read leases */
#endif

/* The safety rules. With -DWITHOUT=NAME one is removed, and the search must find a counterexample.
 * L1 to L12 are the rule numbers in read_leases.c. */
#define VOTE_COMPARES_LOGS 1
#define COMMIT_ONLY_OWN_TERM 2
#define EARLY_ONLY_AFTER_NOOP 3
#define EARLY_ONLY_WITH_MAJORITY 4
#define EARLY_ONLY_WHEN_DURABLE 5
#define READ_WAITS_FOR_TOLD 6
#define NO_VOTE_AFTER_HEARTBEAT 7
#define NO_VOTE_AFTER_FOLLOWER_RESTART 8
#define NO_LEASE_BEFORE_NOOP 9
#define NO_LEASE_AFTER_TRANSFER 10
#define READ_LEASE_NEEDS_LEASE 11             /* L1 */
#define READ_LEASE_ENDS_WITH_LEASE 12         /* L1 */
#define HOLDER_ENDS_FIRST 13          /* L1 */
#define COMMIT_WAITS_FOR_LEASES 14   /* L2 */
#define EARLY_WAITS_FOR_LEASES 15    /* L3 */
#define READ_LEASE_NAMES_COMMIT 16            /* L4 */
#define READ_LEASE_NAMES_TOLD 17              /* L4 */
#define HOLDER_APPLIES_DURABLE 18     /* L5 */
#define TRANSFER_WAITS_FOR_READ_LEASES 19     /* L6 */
#define NO_READ_LEASE_AFTER_TRANSFER 20       /* L6 */
#define NO_VOTE_DURING_LEASES 21        /* L7 */
#define NO_VOTE_AFTER_LEADER_RESTART 22 /* L7 */
#define WRITE_SET_MEETS_KEYS 23         /* L10 */
#define WRITE_SET_OF_THAT_ENTRY 24      /* L10 */
#define NEW_KEY_IS_COMPARED 25          /* L10 */
#define KEYED_READ_LEASE_LEAVES_WHOLE 26      /* L10 */
#define ONLY_PROPOSER_IS_PASSED 27      /* L11 */
#define PROPOSER_APPLIES_FIRST 28       /* L11 */
#define KEYED_READ_LEASE_HAS_NEW_INDEX 29     /* L12 */
#define WHOLE_READ_LEASE_HAS_NEW_INDEX 30     /* L12 */
#define OLD_KEYS_STAY_LEASED 31           /* L12 */
#ifndef WITHOUT
#define WITHOUT 0
#endif
#define RULE(name) (WITHOUT != name)

/* Reachability checks. With -DWITNESS=NAME the search must find a run in which that happens. */
#define EARLY_COMMIT 1
#define SECOND_LEADER_COMMITS 2
#define SECOND_LEADER_READS 3
#define DEPOSED_LEADER_COMMITS 4
#define FOLLOWER_READS_NEW_COMMIT 5
#define LEARNER_READS_NEW_COMMIT 6
#define READ_AFTER_LEADER_STEPS_DOWN 7
#define COMMIT_PAST_KEYED_LEASE 8
#define COMMIT_PAST_PROPOSER 9
#ifndef WITNESS
#define WITNESS 0
#endif

/* The properties. With -DONLY=NAME the others are not checked. */
#define ENTRIES_AGREE 1
#define LEASE_READ_IS_FRESH 2
#define READ_LEASE_READ_IS_FRESH 3
#ifndef ONLY
#define ONLY 0
#endif
#define IGNORES(name) (ONLY != 0 && ONLY != name)

#define VOTERS 3
#define LEARNER 3
#define SERVERS 4
#define ABSENT 255 /* the learner's term while no step depends on it */
#define BIT(n) (1 << (n))

/* The scope of a read lease is the whole state, or key 1 or 2. A set of read leases has one bit for
 * each combination of scope and leaseholder. */
#define WHOLE 0
#define SCOPES (1 + KEYS)
#define READ_LEASE(scope, s) ((scope) * SERVERS + (s))
#define READ_LEASES_TO(s) (BIT(READ_LEASE(WHOLE, s)) | BIT(READ_LEASE(1, s)) | BIT(READ_LEASE(2, s)))

/* A log is a set of bits, one for each entry. Each term has its own range of bits, which begins
 * with its no-op. So the log that is more up to date is the greater number, and the common prefix
 * of two logs is their intersection. A prefix of a leader's log stands for its last index. */
#if TERMS * (COMMANDS + 1) > 8
#error "A log must fit into a byte."
#endif
#define NOOP(t) BIT((t) * (COMMANDS + 1))
#define FIRST(set) ((set) & -(set))
#define UP_TO(log, entry) ((log) & (2 * (entry) - 1))
#define IS_PREFIX(a, b) (((a) & ~(b)) == 0)
#define LENGTH(log) ((log & 1) + (log >> 1 & 1) + (log >> 2 & 1) + (log >> 3 & 1) + \
                     (log >> 4 & 1) + (log >> 5 & 1) + (log >> 6 & 1) + (log >> 7 & 1))

typedef Term {
    short running;                /* the read leases that their holders consider valid */
    byte read_lease[SCOPES * SERVERS];  /* the read index of each read lease, or 0 */
    byte leader;
    byte entries;                 /* the leader's log, durable there or not */
    byte commit;
    byte read_index;              /* the highest commit index, including early ones */
    byte match[SERVERS];          /* what each server has acknowledged */
    byte told[SERVERS];           /* what each server may commit early */
    byte examined;                /* the entry whose write set the leader knows, or 0 */
    byte affected;                /* the keyed leaseholders for which that entry waits */
    byte backer;                  /* the voter that backs the leader lease, as a set */
    bool leads;                   /* the leader has not stepped down */
    bool transferred              /* it has sent TIMEOUT_NOW */
};

Term terms[TERMS];
byte elected;           /* how many terms have had a leader; terms count from 0 */
byte commands;          /* how many commands were proposed */
byte spares[3];         /* by key: the entries that do not change it */
byte proposed[SERVERS]; /* the entries that each server has proposed, where that matters */
byte read_leases;             /* how many read leases are active */
byte term[SERVERS];
byte disk[SERVERS];
short leased[VOTERS];     /* the read leases that each voter knows it has granted */
bool quiet[VOTERS];     /* no election timeout has passed since a heartbeat or a restart */
byte applied;           /* the longest log that any server has applied */

/* Temporary variables within one step. spin names the one whose assertion fails. */
hidden byte entries_agree, lease_read_is_fresh, read_lease_read_is_fresh, witness_is_absent;
hidden byte i, j, prefix, missed, passed, protecting, learner_matters;

#define IS_LEADER(s) (terms[term[s]].leads && terms[term[s]].leader == s)
#define KNOWS_COMMIT(t) (terms[t].commit >= NOOP(t))
#define IS_LAST(t) ((t) == TERMS - 1)
#define HAS_LEASE(t) (terms[t].backer != 0 || IS_LAST(t))
#define HAS_READ_LEASES(t) (terms[t].running != 0)
#define LEASED(t) leased[terms[t].leader]
#define LEASEHOLDERS(t, scope) (LEASED(t) >> READ_LEASE(scope, 0) & 15)
#define KEYED_LEASEHOLDERS(t) (LEASEHOLDERS(t, 1) | LEASEHOLDERS(t, 2))

/* read_lease_keys.c: the servers that hold a read lease on the key that the examined entry changes,
 * except for the one that proposed the entry. */
#define MEETS(t, key) ((terms[t].examined & ~spares[key]) -> LEASEHOLDERS(t, key) : 0)
#define IS_PASSED(t, s) \
    ((proposed[s] & terms[t].examined) -> (RULE(ONLY_PROPOSER_IS_PASSED) -> BIT(s) : 15) : 0)
#define AFFECTED(t) \
    ((RULE(WRITE_SET_MEETS_KEYS) -> MEETS(t, 1) | MEETS(t, 2) : 0) & \
     ~(IS_PASSED(t, 0) | IS_PASSED(t, 1) | IS_PASSED(t, 2) | IS_PASSED(t, 3)))

/* The set of servers that have acknowledged an entry, and the conditions on that set for a
 * commit. */
#define HOLDS(t, s, entry) ((terms[t].match[s] & (entry)) -> BIT(s) : 0)
#define HOLDERS(t, entry) \
    (HOLDS(t, 0, entry) | HOLDS(t, 1, entry) | HOLDS(t, 2, entry) | HOLDS(t, 3, entry))
#define IS_MAJORITY(set) (((set) & 7) != FIRST((set) & 7))
#define AWAITED(t, entry) \
    (LEASEHOLDERS(t, WHOLE) | (terms[t].examined == (entry) || !RULE(WRITE_SET_OF_THAT_ENTRY) \
                                -> terms[t].affected : KEYED_LEASEHOLDERS(t)))
#define HAS_LEASEHOLDERS(t, entry, set) ((AWAITED(t, entry) & ~(set)) == 0)

inline witness(name, happens)
{
    witness_is_absent = !(WITNESS == name && (happens));
    assert(witness_is_absent)
}

inline apply(log)
{
    entries_agree = IS_PREFIX(log, applied) || IS_PREFIX(applied, log) || IGNORES(ENTRIES_AGREE);
    assert(entries_agree);
    applied = applied | log
}

/* Reduces the state space. It clears the variables that no step can read any more, and ends each
 * election timeout that protects no lease, so that states that differ only in those count as
 * one. */
inline forget()
{
    protecting = 0;
    learner_matters = false;
    for (i : 0 .. elected - 1) {
        for (j : 0 .. SERVERS - 1) {
            if
            :: term[j] > i || IS_PREFIX(terms[i].told[j], applied) -> terms[i].told[j] = 0
            :: else
            fi
        }
        if
        :: HAS_READ_LEASES(i) -> protecting = protecting | BIT(terms[i].leader)
        :: !HAS_READ_LEASES(i) && !terms[i].leads -> terms[i].backer = 0; terms[i].leader = 0
        :: !HAS_READ_LEASES(i) && terms[i].leads && terms[i].transferred &&
           RULE(NO_LEASE_AFTER_TRANSFER) && RULE(NO_READ_LEASE_AFTER_TRANSFER) -> terms[i].backer = 0
        :: else
        fi;
        protecting = protecting | terms[i].backer;
        learner_matters =
            learner_matters || (terms[i].running & READ_LEASES_TO(LEARNER)) || terms[i].told[LEARNER]
    }
    for (j : 0 .. VOTERS - 1) {
        quiet[j] = quiet[j] && (protecting & BIT(j))
    }
    if
    :: !learner_matters -> term[LEARNER] = ABSENT; disk[LEARNER] = 0
    :: else
    fi;
    for (i : 0 .. elected - 1) {
        for (j : 0 .. SERVERS - 1) {
            if
            :: !terms[i].leads || term[j] == ABSENT -> terms[i].match[j] = 0
            :: else
            fi
        }
        if
        :: term[0] > i && term[1] > i && term[2] > i && term[3] > i -> terms[i].entries = 0
        :: else
        fi;
        terms[i].transferred = terms[i].transferred && (terms[i].leads || i == elected - 1)
    }
#if KEYS
    if
    :: read_leases == 0 ->
        for (j : 1 .. KEYS) { spares[j] = spares[j] & ~applied }
        for (j : 0 .. SERVERS - 1) { proposed[j] = proposed[j] & ~applied }
    :: else
    fi;
#endif
    skip /* The loop must not leave a d_step by its break. */
}

/* Ends a read lease. The leader stops waiting for the leaseholder at once, which the C code may do
 * later. */
inline end_read_lease(t, n)
{
    if
    :: terms[t].read_lease[n] != 0 ->
        terms[t].read_lease[n] = 0;
        terms[t].running = terms[t].running & ~BIT(n);
        read_leases--;
        LEASED(t) = LEASED(t) & ~BIT(n);
        terms[t].affected = (KEYS -> terms[t].affected & AFFECTED(t) : 0)
    :: else
    fi
}

/* election.c: a candidate has waited for an election timeout since it heard from a leader,
 * restarted or stepped down, so the read leases that it granted have expired. In a leadership
 * transfer, neither the candidate nor the voter waits. */
#define MAY_CAMPAIGN(s) (!quiet[s] && leased[s] == 0)
#define MAY_VOTE(s) \
    ((!quiet[s] || !RULE(NO_VOTE_AFTER_HEARTBEAT)) && \
     (leased[s] == 0 || !RULE(NO_VOTE_DURING_LEASES)))
#define MAY_ELECT(s, voter) \
    (elected < TERMS && !IS_LEADER(s) && !IS_LEADER(voter) && \
     (disk[s] >= disk[voter] || !RULE(VOTE_COMPARES_LOGS)) && \
     (elected == 0 -> s == 0 && voter == 1 /* The voters are alike at first. */ \
                    : terms[elected - 1].transferred || MAY_CAMPAIGN(s) && MAY_VOTE(voter)))

inline elect(s, voter)
{
    term[s] = elected;
    term[voter] = elected;
    quiet[s] = false;
    leased[s] = 0;
    terms[elected].leader = s;
    terms[elected].leads = true;
    terms[elected].entries = disk[s] | NOOP(elected);
    terms[elected].match[s] = disk[s];
    elected++;
    forget()
}

#define NEXT_VOTER ((_pid + 1) % VOTERS)
#define LAST_VOTER ((_pid + 2) % VOTERS)

/* What a voter does in any term. Its number is _pid. */
active [VOTERS] proctype voter()
{
end:
    do
    :: d_step { MAY_ELECT(_pid, NEXT_VOTER) -> elect(_pid, NEXT_VOTER) }
    :: d_step { MAY_ELECT(_pid, LAST_VOTER) -> elect(_pid, LAST_VOTER) }

    /* A leader steps down, for whatever reason. */
    :: d_step { IS_LEADER(_pid) && !IS_LAST(term[_pid]) ->
        terms[term[_pid]].leads = false;
        terms[term[_pid]].read_index = 0;
        terms[term[_pid]].commit = 0;
        terms[term[_pid]].examined = 0;
        terms[term[_pid]].affected = 0;
        forget()
    }

    /* A voter restarts; a leader steps down first. It forgets the read leases that it granted and
     * the last heartbeat, and waits for an election timeout instead. Restarts in other states would
     * only forbid steps, so they are left out. */
    :: d_step { !IS_LEADER(_pid) && (quiet[_pid] || leased[_pid] != 0) ->
        quiet[_pid] = quiet[_pid] && RULE(NO_VOTE_AFTER_FOLLOWER_RESTART) ||
                      leased[_pid] != 0 && RULE(NO_VOTE_AFTER_LEADER_RESTART);
        leased[_pid] = 0
    }

    /* This voter's election timeout passes. By then each leader lease that relies on it has
     * expired, along with the read leases granted under it, and those that this voter granted
     * earlier. */
    :: d_step { quiet[_pid] ->
        quiet[_pid] = false;
        for (i : 0 .. elected - 1) {
            if
            :: terms[i].leader == _pid ||
               terms[i].backer == BIT(_pid) && RULE(READ_LEASE_ENDS_WITH_LEASE) ->
                for (j : 0 .. SCOPES * SERVERS - 1) { end_read_lease(i, j) }
            :: else
            fi;
            terms[i].backer = terms[i].backer & ~BIT(_pid)
        }
        forget()
    }
    od
}

#define T ((_pid - VOTERS) / SERVERS % TERMS)
#define S ((_pid - VOTERS) % SERVERS)
#define LEADS (terms[T].leads && terms[T].leader == S)
#define IS_PEER (terms[T].leads && terms[T].leader != S)
#define MAY_RECEIVE (term[S] == T || term[S] < T && !IS_LEADER(S))

#define SCOPE ((_pid - VOTERS) / (SERVERS * TERMS))
#define THIS READ_LEASE(SCOPE, S)
#define OTHER_KEY READ_LEASE((SCOPE == WHOLE -> 1 : 3 - SCOPE), S)
#define KEYS_ARE_ALIKE (spares[1] == spares[2] && KEYED_LEASEHOLDERS(T) == 0)

/* The read index of a new read lease, and whether the leaseholder keeps that of its keyed lease
 * instead, which happens only if a rule is removed. */
#define NEW_INDEX \
    (!RULE(READ_LEASE_NAMES_COMMIT) -> FIRST(terms[T].commit) : \
     (!RULE(READ_LEASE_NAMES_TOLD) -> terms[T].commit : terms[T].read_index))
#define KEEPS_INDEX \
    ((terms[T].running & BIT(OTHER_KEY)) != 0 && \
     (SCOPE == WHOLE -> !RULE(WHOLE_READ_LEASE_HAS_NEW_INDEX) : !RULE(KEYED_READ_LEASE_HAS_NEW_INDEX)))

/* The read leases that the leader forgets when it grants a key, if a rule is removed. */
#define DROPPED \
    ((RULE(KEYED_READ_LEASE_LEAVES_WHOLE) -> 0 : BIT(READ_LEASE(WHOLE, S))) | \
     (RULE(OLD_KEYS_STAY_LEASED) -> 0 : BIT(OTHER_KEY)))

/* read_leases.c: the read leases of one scope that the leader of term T grants to server S. */
active [SCOPES * TERMS * SERVERS] proctype leaseholder()
{
end:
    do
    /* The leader grants a read lease. One that is renewed in time is modelled as a single long
     * lease with the first read index. */
    :: d_step { IS_PEER && terms[T].read_lease[THIS] == 0 && read_leases < READ_LEASES && KNOWS_COMMIT(T) &&
                (SCOPE != 2 || !KEYS_ARE_ALIKE) &&
                (HAS_LEASE(T) || !RULE(READ_LEASE_NEEDS_LEASE)) &&
                (!terms[T].transferred || !RULE(NO_READ_LEASE_AFTER_TRANSFER)) ->
        terms[T].read_lease[THIS] = (KEEPS_INDEX -> terms[T].read_lease[OTHER_KEY] : NEW_INDEX);
        terms[T].running = terms[T].running | BIT(THIS);
        term[S] = (term[S] == ABSENT -> T : term[S]);
        read_leases++;
        LEASED(T) = LEASED(T) & ~(SCOPE == WHOLE -> 0 : DROPPED) | BIT(THIS);
        terms[T].affected = (KEYS && RULE(NEW_KEY_IS_COMPARED) -> AFFECTED(T) : terms[T].affected)
    }

    /* The read lease expires. The leaseholder counts from its request, so at worst it expires on
     * both servers at once. */
    :: d_step { terms[T].read_lease[THIS] != 0 ->
        if
        :: RULE(HOLDER_ENDS_FIRST) -> end_read_lease(T, THIS)
        :: else -> LEASED(T) = LEASED(T) & ~BIT(THIS)
        fi;
        forget()
    }

    /* The leaseholder reads once it has applied the lease's read index and everything on its disk.
     * Under a keyed lease it also waits for its own entries. */
    :: d_step { terms[T].read_lease[THIS] != 0 ->
        prefix = terms[T].read_lease[THIS];
        if
        :: RULE(HOLDER_APPLIES_DURABLE) && LENGTH(disk[S]) > LENGTH(prefix) -> prefix = disk[S]
        :: else
        fi;
        missed = applied;
        for (i : 1 .. LENGTH(prefix)) { missed = missed & ~FIRST(missed) }
        if
        :: SCOPE != WHOLE ->
            missed = missed & ~spares[SCOPE] & ~(RULE(PROPOSER_APPLIES_FIRST) -> proposed[S] : 0)
        :: else
        fi;
        read_lease_read_is_fresh = missed == 0 || IGNORES(READ_LEASE_READ_IS_FRESH);
        assert(read_lease_read_is_fresh);
        witness((S == LEARNER -> LEARNER_READS_NEW_COMMIT : FOLLOWER_READS_NEW_COMMIT),
                disk[S] == terms[T].commit && disk[S] > terms[T].read_lease[THIS]);
        witness(READ_AFTER_LEADER_STEPS_DOWN, !terms[T].leads && disk[S] == applied)
    }
    od
}

#define MAY_COMMIT(entry) \
    (IS_MAJORITY(HOLDERS(T, entry)) && \
     (HAS_LEASEHOLDERS(T, entry, HOLDERS(T, entry)) || !RULE(COMMIT_WAITS_FOR_LEASES)))

/* The next entry to commit, the next one to let S commit early, and all that S may apply early. */
#define TO_COMMIT \
    FIRST(terms[T].entries & ~terms[T].commit & (RULE(COMMIT_ONLY_OWN_TERM) -> -NOOP(T) : 255))
#define TO_TELL \
    FIRST(terms[T].entries & ~(terms[T].commit | terms[T].told[S] | terms[T].read_index & applied))
#define TO_APPLY (terms[T].told[S] & (RULE(EARLY_ONLY_WHEN_DURABLE) -> disk[S] : 255))

#define MAY_EXAMINE (LEADS && KEYED_LEASEHOLDERS(T) != 0 && terms[T].examined != TO_COMMIT)
#define HAS_PROPOSER(entry) ((proposed[0] | proposed[1] | proposed[2] | proposed[3]) & (entry))

inline examine(key)
{
    terms[T].examined = TO_COMMIT;
    spares[3 - key] = spares[3 - key] | terms[T].examined;
    terms[T].affected = AFFECTED(T)
}

/* The interactions between the leader of term T and server S, which may be that leader. */
active [TERMS * SERVERS] proctype link()
{
end:
    do
    /* leader.c: the leader appends a command. */
    :: d_step { LEADS && commands < COMMANDS ->
        commands++;
        terms[T].entries = terms[T].entries | FIRST(~terms[T].entries & -NOOP(T))
    }

#if KEYS
    /* read_lease_keys.c: the leader learns which key the next entry to commit changes. */
    :: d_step { MAY_EXAMINE -> examine(1) }
    :: d_step { MAY_EXAMINE -> examine(2) }

    /* The examined entry turns out to have been proposed by S. */
    :: d_step { IS_PEER && (terms[T].affected & BIT(S)) && !HAS_PROPOSER(terms[T].examined) ->
        proposed[S] = proposed[S] | terms[T].examined;
        terms[T].affected = AFFECTED(T)
    }
#endif

    /* follower.c: the next entry becomes durable, in the place of any that conflict with it. */
    :: d_step { !IS_PREFIX(terms[T].entries, disk[S]) && MAY_RECEIVE ->
        term[S] = T;
        disk[S] = UP_TO(terms[T].entries, FIRST(terms[T].entries & ~disk[S]));
        terms[T].match[S] = disk[S];
        forget()
    }

    /* leader.c: the leader commits and applies an entry. */
    :: d_step { LEADS && MAY_COMMIT(TO_COMMIT) ->
#if KEYS
        passed = KEYED_LEASEHOLDERS(T) & ~HOLDERS(T, TO_COMMIT);
        witness(COMMIT_PAST_KEYED_LEASE, passed != 0 && !HAS_PROPOSER(terms[T].examined));
        passed = passed & (MEETS(T, 1) | MEETS(T, 2));
        witness(COMMIT_PAST_PROPOSER, passed != 0);
#endif
        terms[T].commit = UP_TO(terms[T].entries, TO_COMMIT);
        terms[T].examined = 0;
        terms[T].affected = 0;
        terms[T].read_index = terms[T].read_index | terms[T].commit;
        apply(terms[T].commit);
        witness(SECOND_LEADER_COMMITS, S != 0 && (applied & NOOP(0)));
        witness(DEPOSED_LEADER_COMMITS, T < elected - 1);
        forget()
    }

    /* early_commit.c: the leader tells S to commit an entry that lacks only the disk of S. An entry
     * that lacks nothing is committed by the step above. */
    :: d_step { IS_PEER && TO_TELL != 0 && (KNOWS_COMMIT(T) || !RULE(EARLY_ONLY_AFTER_NOOP)) &&
                !MAY_COMMIT(TO_TELL) &&
                (IS_MAJORITY(HOLDERS(T, TO_TELL) | BIT(S)) || !RULE(EARLY_ONLY_WITH_MAJORITY)) &&
                (HAS_LEASEHOLDERS(T, TO_TELL, HOLDERS(T, TO_TELL) | BIT(S)) ||
                 !RULE(EARLY_WAITS_FOR_LEASES)) ->
        terms[T].told[S] = UP_TO(terms[T].entries, TO_TELL);
        terms[T].read_index = terms[T].read_index | terms[T].told[S];
        forget()
    }

    /* follower.c: S commits and applies the next entry early, before any other server. */
    :: d_step { !IS_PREFIX(TO_APPLY, applied) && MAY_RECEIVE ->
        term[S] = T;
        prefix = UP_TO(TO_APPLY, FIRST(TO_APPLY & ~applied));
        apply(prefix);
        witness(EARLY_COMMIT, terms[T].leads && applied > terms[T].commit);
        forget()
    }

    /* read_index.c: a voter answers a heartbeat. With the leader it is a majority, and the lease
     * rests on the latest such answer. */
    :: d_step { IS_PEER && S != LEARNER && !IS_LAST(T) && terms[T].backer != BIT(S) &&
                MAY_RECEIVE ->
        term[S] = T;
        terms[T].backer = BIT(S);
        quiet[S] = true;
        forget()
    }

    /* read_index.c: the leader reads under its leader lease. */
    :: d_step { LEADS && HAS_LEASE(T) &&
                (KNOWS_COMMIT(T) || !RULE(NO_LEASE_BEFORE_NOOP)) &&
                (!terms[T].transferred || !RULE(NO_LEASE_AFTER_TRANSFER)) ->
        prefix = (RULE(READ_WAITS_FOR_TOLD) -> terms[T].read_index : terms[T].commit);
        lease_read_is_fresh = LENGTH(prefix) >= LENGTH(applied) || IGNORES(LEASE_READ_IS_FRESH);
        assert(lease_read_is_fresh);
        witness(SECOND_LEADER_READS, S != 0)
    }

    /* transfer.c: the leader sends TIMEOUT_NOW. Any voter may then campaign, at any later time. */
    :: d_step { LEADS && !IS_LAST(T) && !terms[T].transferred &&
                (leased[S] == 0 || !RULE(TRANSFER_WAITS_FOR_READ_LEASES)) ->
        terms[T].transferred = true;
        forget()
    }
    od
}
