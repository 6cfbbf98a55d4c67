/*
 * Deliberate bugs of the lock table and the node, which the simulator must find (make
 * check-mutants); raft/mutants.h has those of the consensus core. They exist only if RAFT_MUTANTS
 * is defined, which is never the case in a build that is installed. Otherwise FS_MUTANT() is the
 * constant false.
 */
#ifndef FS_BASE_MUTANTS_H
#define FS_BASE_MUTANTS_H

/* The name, what is wrong, and the rule that it breaks. */
#define FS_MUTANT_LIST(X)                                                                          \
    X(LEASE_FROM_REPLY, "the node counts its lease from the acknowledgement (C1)")                 \
    X(NO_DRIFT_MARGIN, "the node counts the whole TTL (C1)")                                       \
    X(RENEWED_WITHOUT_MAJORITY, "a renewal is acknowledged without asking a majority (C1)")        \
    X(RENEWED_OVER_EXPIRY, "a renewal is acknowledged over an expiry that is unapplied (C1)")      \
    X(RENEWAL_RESENT, "a renewal is sent again under its number, and stamped anew (C1)")           \
    X(NEW_LEADER_DOES_NOT_WAIT, "a new leader counts from the renewals that it knows of (C1)")     \
    X(ARRIVAL_BEFORE_EVENT, "the clock is read before what has arrived is taken (C2)")             \
    X(CLOCK_IS_SLEWED, "the node's clock is slewed with the system clock (C2)")                    \
    X(LATE_ACK_REVIVES, "a late acknowledgement revives a lost claim (C2)")                        \
    X(TTL_OF_LOCK, "a claim expires by the TTL that its lock has now (C3)")                        \
    X(EXPIRY_NAMES_NOTHING, "an expiry counts whatever has changed since (C3)")                    \
    X(VOID_EXPIRY_IS_DONE, "an expiry that was void is taken for done (C3)")                       \
    X(SHORTER_TTL_AT_ONCE, "a session runs out by a TTL that its node was not told yet (C3)")      \
    X(FORCE_DOES_NOT_WAIT, "a forced claim ends at once (C4)")                                     \
    X(OLD_INCARNATION_NOT_FENCED, "commands of an older incarnation count (C5)")                   \
    X(LATE_INCARNATION, "an incarnation counts whatever it replaces (C5)")                         \
    X(PROMISE_BROKEN, "an incarnation ends a claim whose lease was promised (C5)")                 \
    X(INCARNATION_ENDS_LIVE, "an incarnation ends the claims of a daemon that may live (C5)")      \
    X(REFUSAL_LEAVES_GAP, "a command that is refused for lack of room has no entry (C6)")          \
    X(RETRIED_RELEASE_DROPPED, "a command that is sent again counts as applied (C6)")              \
    X(APPLIED_TWICE, "a command that was applied is applied again (C6)")                           \
    X(SNAPSHOT_FORGETS_RESULTS, "a snapshot forgets results (C6)")                                 \
    X(SNAPSHOT_FORGETS_REVOCATIONS, "a snapshot forgets revocations (C6)")                         \
    X(SNAPSHOT_FORGETS_TOKEN, "a snapshot forgets the counter of tokens (C6)")                     \
    X(BATCH_WAITS_UNBOUNDED, "a command waits for the batch before it without a deadline (B6)")    \
    X(TURN_LEFT_UNFINISHED, "work that is left to the end of a turn does not ask for one (B6)")    \
    X(REFUSED_FROM_OLD_TABLE, "a node refuses a lock by a table that may be out of date (B6)")     \
    X(REFUSED_FOR_OWN_RELEASE, "a node refuses a lock for a claim that it has given back (C7)")    \
    X(CLOSED_BEFORE_COMMIT, "a close returns before its fcntl locks have ended for all (C7)")      \
    X(RELEASE_OVERTAKEN, "a release is sent behind what was asked for later (C7)")                 \
    X(TIMEOUT_LEAVES_GHOST, "what timed out is not cancelled (C8)")                                \
    X(CANCEL_TAKES_OLDER, "a cancelled conversion takes the older lock along (C8)")                \
    X(CANCEL_RESTORES_STRONGER, "a cancelled downgrade restores the stronger mode (C8)")           \
    X(ORDER_REFUSES_FREE, "who does not wait is refused what others only wait for (A2)")           \
    X(DOWNGRADE_RELEASES, "a downgrade by flock releases the lock first (A2)")                     \
    X(SUSPECT_GRANTED, "who waits in a suspect's session is granted (C9)")                         \
    X(SUSPECT_BLOCKS, "who waits in a suspect's session blocks the queue (C9)")                    \
    X(RELEASE_REFUSED, "a release finds no room where new work does not (C10)")                    \
    X(REFUSES_DESPITE_ROOM, "a node goes on refusing when its leader has room again (C10)")        \
    X(COPIES_CONNECT, "old copies of a majority of the data directories form a cluster (C15)")     \
    X(RESTORE_WITHOUT_FLOOR, "a restored cluster counts on from the token of its backup (C14)")    \
    X(RESTORE_GRANTS_AT_ONCE, "a restored cluster does not wait for the old claims (C14)")         \
    X(DELAY_CUT_SHORT, "a new leader takes the delays that it finds for over (C11)")               \
    X(READ_JOINS_SENT_ROUND, "a read joins a round trip that was sent before it (C12)")            \
    X(UNAFFECTED_BY_ACQUIRE, "a read does not wait for an acquire of its name (C12)")              \
    X(UNAFFECTED_BY_RELEASE, "a read does not wait for the release of its name (C12)")             \
    X(UNAFFECTED_BY_WAITERS, "a read does not wait for a release that grants its name (C12)")      \
    X(UNAFFECTED_BY_FILES, "a read does not wait for a change of ordinary files (C12)")            \
    X(UNAFFECTED_BY_OTHERS, "a read does not wait for a command that may change anything (C12)")   \
    X(READ_UNCONFIRMED, "a follower reads its own state (C12)")                                    \
    X(WRITE_BEFORE_UNDO, "the mirror is written before its undo log (C18)")                        \
    X(ANSWER_BEFORE_COMMIT, "callers are answered before the step is in the mirror (C18)")         \
    X(TAKEOVER_RENEWS, "the next server counts the lease from its takeover (C18)")                 \
    X(TAKEOVER_TOO_EARLY, "the next server takes over with an older lock table (C18)")             \
    X(TAKEOVER_IGNORES_SNAPSHOT, "the next server misses what a snapshot has skipped (C18)")       \
    X(TAKEOVER_FORGETS_LOSS, "the next server does not know which claims were called lost (C18)")  \
    X(TAKEOVER_DROPS_WAITER, "the next server gives up a place in a queue (C18)")                  \
    X(TAKEOVER_NUMBERS_ANEW, "the next server uses the numbers of pending commands again (C18)")   \
    X(TAKEOVER_ASKS_ANEW, "the next server asks for a lock anew, and also resends (C18)")          \
    X(ID_REUSED, "a new member gets the id of one that has left (C15)")                            \
    X(INVITATION_GOOD_TWICE, "the use of an invitation is not in the lock table (C15)")            \
    X(ADDRESS_ONLY_WHEN_APPLIED, "a member is not known before its record is applied (C15)")       \
    X(SUCCESSOR_VOTES_FIRST, "a learner gets its vote before a dead voter has left (C15)")         \
    X(SNAPSHOT_FORGETS_MEMBERS, "a snapshot lacks the records of members (C15)")                   \
    X(REMOVAL_ENDS_CLAIMS, "the claims of a removed member end at once (C15)")                     \
    X(REMOVED_IS_RENEWED, "the lease of a removed member is renewed (C15)")                        \
    X(EXCLUSIVE_OPENS_EXISTING, "O_EXCL opens an ordinary file that another node has made (A6)")   \
    X(LOCKED_ORPHAN_ENDED, "an unlinked file is ended while it is locked (A6)")                    \
    X(WRITE_AFTER_LOSS, "a write counts although its lock was lost while it was under way (C19)")  \
    X(KERNEL_DECIDES_RENAME, "both lookups of a rename find one number for a moved file (C19)")    \
    X(LOSER_CHANGES_FILE, "a process removes the file on which it has lost a lock (C20)")          \
    X(UNDO_TAKES_LOCKED, "a name is undone although somebody has locked its file (C19)")           \
    X(UNDONE_CAN_BE_LOCKED, "a file whose name was undone can still be locked (C19)")              \
    X(UNDO_ENDS_WITH_SESSION, "a name is not undone if the session ends first (C19)")              \
    X(LOCKED_LOCKFILE_EXPIRES, "a lockfile goes with its machine although it is locked (C21)")     \
    X(EXPIRED_CAN_BE_LOCKED, "a lockfile that has gone can still be locked (C21)")                 \
    X(LOCKFILES_END_WITH_LEASE, "lockfiles go when the TTL has passed (C21)")                      \
    X(LOCKFILES_STAY_BEHIND, "lockfiles go after a restart of the daemon on the same boot (C21)")  \
    X(FLOCK_FILE_FORGOTTEN, "a flock file that is made again is another inode (C22)")              \
    X(SUPERSEDED_CAN_BE_LOCKED, "a flock file can be locked when another one has its name (C22)")  \
    X(FORMAT_TOO_EARLY, "the cluster changes to a format that a member does not know (C16)")

#ifdef RAFT_MUTANTS

enum fs_mutant {
    FS_MUTANT_NONE,
#define X(name, text) FS_MUTANT_##name,
    FS_MUTANT_LIST(X)
#undef X
};

extern enum fs_mutant fs__mutant;

#define FS_MUTANT(name) (fs__mutant == FS_MUTANT_##name)

#else

#define FS_MUTANT(name) false

#endif

#endif
