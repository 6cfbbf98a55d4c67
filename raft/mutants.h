/*
 * Deliberate bugs, which the simulator must find (make check-mutants). They exist only if
 * RAFT_MUTANTS is defined, which is never the case in a build that is installed. Otherwise
 * RAFT_MUTANT() is the constant false.
 */
#ifndef RAFT_MUTANTS_H
#define RAFT_MUTANTS_H

/* The name, what is wrong, and the section of the thesis. */
#define RAFT_MUTANT_LIST(X)                                                                        \
    X(OLD_TERM_COMMIT, "an older term's entry is committed by counting replicas (3.6.2)")          \
    X(DOUBLE_VOTE_ON_TRANSFER, "a transfer's candidate gets a vote that was given already")        \
    X(INDEX_REUSE_AFTER_FAILED_WRITE, "a leader whose write failed goes on, at the same index")    \
    X(VOTE_NOT_PERSISTED, "the vote is not on disk (3.8)")                                         \
    X(REPLY_BEFORE_FDATASYNC, "votes and entries are acknowledged before they are durable")        \
    X(REUSED_READ_CONTEXT, "a read joins a round of heartbeats that was sent before it (6.4)")     \
    X(STALE_APPEND_ACK, "an acknowledgement of an older term counts")                              \
    X(ACK_COVERS_TRUNCATED, "a write that was overtaken by a truncation counts in full")           \
    X(CHANGE_WITHOUT_GUARD, "the configuration changes while another change is uncommitted")       \
    X(SNAPSHOT_STALE_CONFIGURATION, "an installed snapshot leaves the old configuration")          \
    X(COMMIT_UNVERIFIED_SUFFIX, "a heartbeat commits entries that were not compared")              \
    X(LEASE_READ_AFTER_TRANSFER, "a leader reads by lease after the go-ahead of a transfer")       \
    X(VOTE_DESPITE_LEADER, "a voter that has just heard the leader votes (4.2.3)")                 \
    X(PROMOTED_TOO_EARLY, "a learner gets its vote before it has caught up (4.2.1, C15)")          \
    X(EARLY_COMMIT_OF_OLD_TERM, "a follower commits early before the term's no-op is committed")   \
    X(EARLY_COMMIT_NOT_READ, "reads do not wait for what a follower has committed early")          \
    X(VOTE_DESPITE_LOST_TAIL, "a server that has lost the end of its log votes as any other")      \
    X(LOAN_OUTLASTS_LEASE, "a loan may end after the leader's own lease (L1)")                     \
    X(LOAN_COUNTS_FROM_ANSWER, "a borrower counts its loan from the arrival of the answer (L1)")   \
    X(LOAN_IGNORES_DRIFT, "a borrower does not allow for a slow clock (L1)")                       \
    X(LOAN_OUTLASTS_PAUSE, "a borrower keeps its loan although its clock has stood still (L1)")    \
    X(COMMIT_DESPITE_LOAN, "a leader commits what a borrower has not acknowledged (L2)")           \
    X(EARLY_COMMIT_DESPITE_LOAN, "a follower commits early what a borrower lacks (L3)")            \
    X(LOAN_WITHOUT_INDEX, "a borrower reads before it has applied the read index (L4)")            \
    X(LOAN_IGNORES_ACKNOWLEDGED, "a borrower reads before it has applied what it has (L5)")        \
    X(TRANSFER_DESPITE_LOAN, "leadership is transferred while a loan runs (L6)")                   \
    X(VOTE_DESPITE_LOAN, "a leader that has stepped down votes while its loans run (L7)")          \
    X(LOAN_ENDS_WITH_REMOVAL, "a leader forgets the loan of a member that it removes (L9)")        \
    X(LOANS_FORGOTTEN_AT_START, "the only voter commits at once after a start (L9)")               \
    X(LOAN_DESPITE_HUNG_DISK, "a borrower that acknowledges nothing gets ever more loans")         \
    X(LOAN_DESPITE_RESENDING, "entries that are sent again bring a borrower a new loan")           \
    X(READ_BEFORE_NOOP, "reads are answered before the term's no-op is committed (6.4)")

#ifdef RAFT_MUTANTS

enum raft_mutant {
    RAFT_MUTANT_NONE,
#define X(name, text) RAFT_MUTANT_##name,
    RAFT_MUTANT_LIST(X)
#undef X
};

extern enum raft_mutant raft__mutant;

#define RAFT_MUTANT(name) (raft__mutant == RAFT_MUTANT_##name)

#else

#define RAFT_MUTANT(name) false

#endif

#endif
