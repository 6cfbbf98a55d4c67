/*
 * The kind of simulated server that runs the real node of fs/, with its callers and oracles. A
 * caller is a simulated program that uses the filesystem, and an oracle is a check that can see the
 * whole cluster. A caller "relies on" a claim from the reply that grants it until it asks to end
 * it. The ledger is an extra lock table that always has the newest applied state.
 *
 *   server_node.c        runs the node on the simulated network and disk
 *   node_bytes.c         encodes its entries, messages and snapshots
 *   callers_node.c       sends the callers' requests and dispatches the replies
 *   callers_claims.c     acquires, uses and releases claims
 *   callers_reads.c      reads that are checked for linearizability
 *   callers_read_leases.c  reads of changes that a node has not applied yet
 *   callers_control.c    creates locks, changes their settings and reads control files
 *   oracles_claims.c     checks mutual exclusion and tokens, as callers see them
 *   oracles_table.c      compares the lock tables with each other and with the callers
 *   oracles_ledger.c     checks that no lease ends early, and that grants are durable
 *   oracles_waits.c      checks that waiters get a free lock, and that no claims conflict
 *   oracles_shortcuts.c  checks deferred commands, and refusals without a log entry
 *   oracles_leaks.c      checks that released claims leave nothing behind
 *   manual.c             manual claims, and their oracles
 *   jobs.c               runs of jobs, labels and chosen TTLs, and their oracles
 *   files.h              programs that lock ordinary files, and their oracles
 *   root.h               programs with lockfiles and flock files, and their oracles
 *   holders.h            scripts that hold lockfiles and exit, and their oracles
 *   fences.h             the fencer, the programs that it stops, and their oracles
 *   pid_files.h          fenced scripts that write PID files in many ways, and their oracles
 *   linear.h             the linearizability checker
 */
#ifndef TESTS_SIM_NODE_KIND_H
#define TESTS_SIM_NODE_KIND_H

#include "fences.h"
#include "files.h"
#include "fs/node/node.h"
#include "fs/state/locks/conflict_queries.h"
#include "fs/wire/peer_codec.h"
#include "holders.h"
#include "linear.h"
#include "retried_calls.h"
#include "root.h"
#include "sim.h"

enum {
    CALLERS_FILES = 24,
    CALLERS_SLOTS = 64, /* concurrent requests; slot 0 is for those answered at once */
    CALLERS_PIDS = 6,   /* concurrent processes; the first one never dies */
    CALLERS_WATCHED = 64,
    CALLERS_JOBS = 4,
    WORLD_DIRS = 7,     /* lock directories in use at a time; the first is the root */
    WORLD_OBSERVED = 3, /* files whose reads are checked for linearizability at a time */
    WORLD_OLD_CLAIMS = 64,
    PLACE_PARTS = 8, /* byte ranges per file; the last one extends to its end */
    PLACE_PART_BYTES = 100,
};

/* Marks the names of observed files: those whose reads are checked for linearizability. */
#define PLACE_OBSERVED (UINT64_C(1) << 40)

/* What a caller locks: a file in the root or in a lock directory, or a byte range of that file.
 * Directories and names are identified by numbers that are never reused. */
struct place {
    uint64_t dir; /* number of the lock directory; 0: the root */
    uint64_t name;
    unsigned before, behind; /* number of parts excluded before and after the range */
};

/* A lock directory that callers use. */
struct world_dir {
    uint64_t number; /* 0 for an unused entry, and for the root */
    bool usable;     /* the directory exists, and its settings are known */
    bool removed;    /* a caller has asked to remove the directory */
    bool setting;    /* a change of its settings is in flight, or has an unknown outcome */
};

struct known_table {
    bool known;
    uint64_t digest;
};

/* An external resource that refuses fencing tokens below the largest one that it has seen. */
struct store {
    struct place place;
    uint64_t token[PLACE_PARTS];   /* largest token presented for each part */
    uint64_t granted[PLACE_PARTS]; /* largest token reported to a caller for each part */
};

/* State that the callers of all nodes and the oracles share. */
struct world {
    struct world_dir dirs[WORLD_DIRS];
    uint64_t dirs_made;
    uint32_t *limits; /* upper bound of each lock's limit, by its number; 0: unlimited */
    size_t limits_capacity;
    uint64_t names_from;
    uint32_t longest_ttl_ms;    /* longest TTL of any claim so far */
    uint64_t lag_until_us;      /* until then one server lags, so that it needs a snapshot */
    uint64_t asked;             /* counts the requests on all nodes */
    uint64_t token;             /* largest token reported to any caller */
    uint64_t markers;           /* counts the unique values that callers write */
    bool served;                /* a request was granted after the faults had ended */
    struct sparse tokens;       /* by token: the caller that received it; 0: nobody */
    struct known_table *tables; /* digest of the lock table at each log index */
    size_t tables_capacity;
    struct store *stores;
    size_t stores_count, stores_capacity;
    /* Former claims, whose callers may still present their tokens to the stores. */
    struct old_claim {
        struct place place;
        uint64_t token;
    } old[WORLD_OLD_CLAIMS];
    uint64_t old_next;
    uint64_t spared_until_us; /* until then no server dies while it writes a checkpoint */
    struct observed {
        uint64_t number;
        struct linear linear;
    } observed[WORLD_OBSERVED];
    uint64_t observed_made;
    /* The distinct payloads of all log entries. struct entry refers to a payload by its number in
     * this list. */
    struct stored {
        char *data;
        uint32_t len;
    } * stored;
    size_t stored_count, stored_capacity;
    uint32_t *stored_by_hash; /* hash table of `stored`, with open addressing; 0: free */
    size_t hash_size;
    /* All claims that callers have turned into manual claims, which need no process. */
    struct kept_claim {
        uint64_t token;
        uint64_t until_us; /* the claim must not expire before this time */
        char holder;
    } * kept;
    size_t kept_count, kept_capacity;
    /* All job runs that callers have requested. Times are values of the request counter `asked`,
     * and 0 means never. */
    struct asked_run {
        uint64_t dir, name; /* the file that identifies the job */
        int64_t due_s;
        uint32_t attempts; /* attempts allowed per period; 0: the run has no period */
        uint64_t token;
        unsigned slot; /* index of the caller's server */
        uint64_t daemon;
        uint64_t asked;
        uint64_t told;               /* when the caller was allowed to begin */
        const struct ending *ending; /* the outcome that the node has accepted, or NULL */
        uint64_t acknowledged;       /* when the unlock after a successful run returned */
    } * runs;
    size_t runs_count, runs_capacity;
    struct ledger *ledger;         /* oracles_ledger.c */
    struct membership *membership; /* members.c */
    struct files_oracle *files;
    struct root_oracle *root;
    struct holders_world *holders;
    struct pid_world *pid_files;
    struct answers_oracle *answers;
};

/* What a caller will do with a descriptor once it is open. */
enum intent {
    INTENT_NOTHING,
    INTENT_LOCK,
    INTENT_FORCE,
    INTENT_MANUAL, /* renew or release a manual claim */
};

/* A file descriptor of a caller, and what the caller knows about its claim. */
struct caller_file {
    bool used;
    uint64_t handle;
    uint64_t inode;
    struct place place;
    enum claim_kind kind;
    uint64_t owner; /* the fcntl owner; 0: not used for fcntl */
    uint32_t pid;
    uint32_t slot;        /* slot of the request in flight, or 0 */
    enum node_flock mode; /* lock mode that the caller relies on, or 0 */
    enum node_flock wanted;
    bool waits;
    enum intent intent;
    uint64_t token;
    uint64_t index;       /* every table that has applied this index has the claim */
    uint64_t answered_us; /* when its node last confirmed the claim */
    bool ended;           /* the claim was unlinked or broken, so the descriptor is useless */
    bool forced;          /* somebody has asked to break the claim */
    bool given_up;        /* a request on this descriptor timed out or was interrupted */
    bool unsure;          /* a conversion was abandoned, so the token may be old or new */
    bool doubtful;        /* the descriptor may hold a claim that the caller does not rely on */
    bool lost;  /* the node has reported a loss, or ESTALE (which a removed lock also causes) */
    bool woken; /* its node has woken pollers because of a loss */
    int claim;  /* the claim's number in the linearizability checker, or -1 */
    unsigned observed;
    uint64_t observed_number;
    uint64_t marker; /* last value known to have been written to the file, or 0 */
    uint64_t label;  /* the number used as the claim's label, or 0 */
    uint32_t ttl_ms; /* TTL chosen by the caller, or 0 */
    size_t run;      /* its job run, as an index into world->runs plus 1, or 0 */
};

/* Tracks a non-blocking flock or fcntl request, so that an oracle can check whether a refusal was
 * justified. */
struct pending_try {
    enum {
        TRY_NONE = 0,  /* the request is not a non-blocking lock request */
        TRY_UNOPPOSED, /* nothing has conflicted with the request since it arrived */
        TRY_OPPOSED,   /* something has conflicted with it */
        TRY_LOGGED,    /* the request was refused by a log entry */
    } state;
    bool has_waited; /* the request was not answered in the step in which it arrived */
    enum claim_kind kind;
    struct fcntl_request by;
    uint64_t lock;
    size_t name_len;
    char name[LIMIT_NAME_BYTES];
};

/* A request in flight, with what the oracles need to check its reply. */
struct caller_request {
    bool used;
    enum node_op op;
    int file; /* index into node_callers.files, or -1 */
    int job;  /* index into node_callers.jobs, or -1 */
    struct place place;
    enum node_flock how;
    bool acquires;
    bool waits;
    unsigned program;    /* the struct program that sent it, counted from 1, or 0 */
    unsigned worker;     /* the struct worker that sent it, counted from 1, or 0 */
    size_t script;       /* index of the struct script that sent it, or 0 */
    enum node_flock was; /* fcntl: the mode that is held during a conversion, or 0 */
    uint64_t downgrades; /* flock: token of the claim that is being downgraded, or 0 */
    uint64_t closes;     /* FLUSH: token of the claim that the close ends, or 0 */
    uint64_t closed_handle;
    size_t acknowledges; /* unlock: the job run that has just ended, or 0 */
    bool passes;         /* the request is allowed to overtake earlier waiters */
    bool has_more;       /* its owner holds or requests another claim */
    bool contended;      /* the lock was held when the request was sent */
    bool recovering;     /* the request was sent after all faults had ended */
    uint64_t order;      /* sequence number among all requests */
    uint64_t token;      /* largest token that any caller had when the request was sent */
    uint64_t began_us;
    uint64_t lapses; /* node_callers.lapses when the request was sent */
    bool interrupted;
    uint64_t marker;    /* the unique value that the request writes */
    uint64_t passed;    /* smallest token granted to a later request for this lock, or 0 */
    bool was_exclusive; /* another claim on the file was exclusive while the cluster was stable */
    uint64_t free_us;   /* since when the lock has been free; 0: it is held */
    struct {
        uint64_t inode;  /* inode that is read; 0: this is another kind of request */
        uint64_t handle; /* handle opened for the read, or 0 */
        uint64_t needs;  /* an entry that the node must apply before it answers; 0: none */
    } question;          /* a read that tests for stale answers */
    struct pending_try attempt;
    unsigned dir; /* MKDIR, RMDIR and LOOKUP: index into world->dirs */
    int claim;    /* this and `read`: numbers in the linearizability checker, or -1 */
    int read;
    unsigned observed;
    uint64_t observed_number;
};

/* One access to a control file, which takes several requests: lookup, open, read or write, and
 * close. */
struct control_job {
    bool used;
    bool writes;
    unsigned dir;
    uint64_t number; /* number of the lock directory */
    const char *name;
    char text[24];
    uint32_t limit; /* the lock's new limit, or UINT32_MAX if none is written */
    uint64_t inode;
    uint64_t handle;
    bool last;       /* this write completes the setup of a new lock */
    bool of_cluster; /* the control file is in `.lockfs` */
    uint64_t lockfs; /* inode of `.lockfs`; 0: not looked up yet */
    /* `reads` is set if the text shows whether an observed file exists. The next two members
     * identify that file. */
    bool reads;
    unsigned observed;
    uint64_t observed_number;
};

/* The callers of one node. */
struct node_callers {
    /* The machine's processes, which outlive the daemon. */
    uint64_t lives[CALLERS_PIDS]; /* how many processes have had each PID */
    /* The remaining members are reset when the daemon ends. */
    bool ready;
    bool unlinking;
    bool probing;                 /* the claims are to be checked when the paused server resumes */
    uint64_t token;               /* the last token that a caller here received */
    uint64_t lapses;              /* how often waiters may have lost their places in a queue */
    uint64_t dirs[WORLD_DIRS];    /* inodes of the lock directories; 0: not looked up yet */
    uint64_t numbers[WORLD_DIRS]; /* numbers of the locks that `dirs` refers to */
    bool looking_up[WORLD_DIRS];  /* a lookup of the directory is in flight */
    uint64_t owners;
    uint64_t daemon; /* identifies this daemon; set at its first request for a run */
    struct caller_file files[CALLERS_FILES];
    struct caller_request asks[CALLERS_SLOTS];
    struct kernel_call calls[CALLERS_SLOTS];
    struct control_job jobs[CALLERS_JOBS];
    struct programs ordinary;
    struct process watched[CALLERS_WATCHED];
    size_t watched_count;
};

/* server_node.c */
struct node *node_of(const struct server *server); /* NULL if the node is not running */
struct node_callers *callers_of(const struct server *server);
/* Runs one step of the node, and queues the resulting actions. */
void node_kind_step(struct server *server, struct node_event *event);
/* Sends a request that must be answered in the same step. */
struct node_reply node_kind_ask(struct server *server, struct node_request *request);
/* Whether the node runs and is not paused. */
bool node_kind_can_be_asked(const struct server *server);
/* Like node_kind_ask(), but first reads the clock and runs the timer if it is due. */
struct node_reply node_kind_ask_now(struct server *server, struct node_request *request);

/* callers_node.c */
struct name {
    char text[32];
    struct span span;
};

void callers_set_name(struct name *name, char letter, uint64_t number);
void callers_file_name(struct name *name, const struct place *place);
uint64_t callers_draw(struct server *server, uint64_t count);
struct process callers_process(const struct server *server, uint32_t pid);
int callers_error(const struct node_reply *reply);
void callers_forget_inode(struct server *server, uint64_t inode);
/* Sends a request on a handle that is answered in the same step. */
struct node_reply callers_ask_handle(struct server *server, enum node_op op, uint64_t inode,
                                     uint64_t handle, uint32_t pid);
/* Sends a request that may be answered later. Returns its slot, or 0 if none is free. */
uint32_t callers_send(struct server *server, const struct caller_request *ask,
                      const struct node_request *from);
void callers_interrupt(struct server *server, uint32_t slot);
void callers_ready(struct server *server);
/* Lets one caller take a random action. */
void callers_act(struct server *server);
void callers_reply(struct server *server, const struct node_reply *reply);
void callers_lost(struct server *server, uint64_t handle);
bool callers_is_alive(const struct server *server, const struct process *process);
void callers_watch(struct server *server, const struct process *process);
/* Tells the node of the watched processes that have ended. */
void callers_tell_of_dead(struct server *server);
void callers_notice(struct server *server, const struct node_notice *notice);
void callers_daemon_gone(struct server *server);
/* Makes the callers release all that they hold, at the end of a run. */
void callers_wind_down(struct server *server);
/* Whether a caller waits for a reply. */
bool callers_is_busy(const struct server *server, char *ret_why, size_t why_size);

/* callers_claims.c */
void callers_claim(struct server *server);
void callers_lag(struct server *server);
/* Opens the file with O_CREAT. For CLAIM_CREATE, this also acquires the claim. */
void callers_create(struct server *server, struct caller_file file, uint64_t parent);
/* Locks by flock or fcntl, whichever the descriptor is used for. */
void callers_lock(struct server *server, int at, enum node_flock how, bool wait);
/* Makes a caller of this server try to lock a file that another caller holds. */
void callers_contend(struct server *server, const struct place *place);
void callers_use(struct server *server, int at);
void callers_close(struct server *server, struct caller_file *file);
/* Handles the reply to a request on a descriptor. */
void callers_file_reply(struct server *server, const struct caller_request *asked,
                        const struct node_reply *reply);
/* Handles a reply that came after its descriptor was gone. */
void callers_give_back(struct server *server, const struct caller_request *asked,
                       const struct node_reply *reply);
/* Notes that the node has reported the claim as lost. */
void callers_file_lost(struct server *server, struct caller_file *file);
struct linear *callers_linear(struct server *server, unsigned observed, uint64_t number);

/* manual.c */
/* Returns true once in `one_in` calls on average, but only in the fault phase of the profile
 * `manual`. */
bool manual_is_wanted(struct server *server, unsigned one_in);
void manual_keep(struct server *server, int at);
void manual_renew_or_give_back(struct server *server, int at);
void manual_reply(struct server *server, const struct caller_file *file,
                  const struct node_reply *reply);
/* Checks what an effect in the ledger does to manual claims. `oldest_reading_us` is the time of the
 * oldest clock reading that a server may still be using. */
void manual_take_effect(struct sim *sim, const struct command *command, const struct effect *effect,
                        uint64_t oldest_reading_us);
/* Returns how many manual claims would conflict with a claim on `place`. */
uint32_t manual_count_claims(struct sim *sim, const struct place *place);

/* jobs.c; outside the profile `jobs`, none of these does anything. */
/* Returns true if the lock directory `at` must not be removed, so that its jobs can run many
 * times. */
bool jobs_keep_lock(const struct sim *sim, unsigned at);
/* May let a caller take the next step of a job. Returns false if no caller has acted. */
bool jobs_act(struct server *server);
void jobs_opened(struct server *server, struct caller_file *file);
void jobs_reply(struct server *server, const struct caller_request *asked, struct caller_file *file,
                int error);
void jobs_check_claim(struct server *server, const struct caller_file *file);
void jobs_check_running(struct sim *sim, const struct lock_table *table);
/* Whether the records of jobs agree with what the callers did. */
bool jobs_are_true(struct sim *sim, char *ret_why, size_t why_size);

/* callers_reads.c */
void callers_observe(struct server *server);
void callers_observe_reply(struct server *server, const struct caller_request *asked,
                           const struct node_reply *reply);
/* Picks an observed file, possibly a new one. */
unsigned callers_draw_observed(struct server *server, struct place *ret_place);
/* Records in `asked` that a read of an observed file begins. Returns false if the checker has no
 * room. */
bool callers_begin_read(struct server *server, struct caller_request *asked, unsigned observed,
                        uint64_t number);
/* These end a read: with its result, or without one. */
void callers_end_read(struct server *server, const struct caller_request *asked, bool present);
void callers_cancel_read(struct server *server, const struct caller_request *asked);
/* Tells the linearizability checker that other requests in flight for the same file may have gained
 * and lost their claims unnoticed. */
void callers_doubt_asks(struct sim *sim, const struct caller_request *than);
/* Fails the run if `good`, the linearizability checker's verdict on a reply, is false. */
void callers_check_linear(struct server *server, const struct caller_request *asked, bool good);

/* callers_read_leases.c */
void callers_question(struct server *server);
/* Called when a server is the first to apply an entry. In the profile `read-leases`, schedules
 * reads on the servers that hold a read lease. */
void callers_question_others(struct server *server);
void callers_question_answered(struct server *server, const struct caller_request *asked,
                               const struct node_reply *reply);

/* callers_control.c */
/* Returns an index into world->dirs, or WORLD_DIRS if there is none. */
unsigned callers_dir_of(const struct world *world, const struct place *place);
/* Returns true if all locks are unlimited and never removed, so that every claim in them is
 * released by the end of the run. */
bool callers_keeps_locks(const struct sim *sim);
/* Returns the inode of a lock that callers use, or 0 if there is none or it is not known yet. */
uint64_t callers_dir(struct server *server, unsigned at);
void callers_make_dir(struct server *server);
void callers_remove_dir(struct server *server);
void callers_change_setting(struct server *server);
void callers_set_lockfiles(struct server *server, const char *patterns);
/* Sets the TTL of the file's lock to the minimum. */
void callers_shorten(struct server *server, const struct place *place);
void callers_read_control(struct server *server);
void callers_dir_reply(struct server *server, const struct caller_request *asked,
                       const struct node_reply *reply);
void callers_job_reply(struct server *server, const struct caller_request *asked,
                       const struct node_reply *reply);

/* oracles_table.c */
struct world *world_of(struct sim *sim);
void world_end(struct sim *sim);
/* Returns the number of a payload in world->stored, or 0 if it is empty. */
uint64_t world_store(struct sim *sim, struct span data);
struct span world_stored(const struct sim *sim, uint64_t number);
/* Checks that the server's lock table has the same digest as all others had at the same log
 * index. */
void oracle_table(struct server *server);
/* Checks that the table has each claim that a caller relies on. */
void oracle_claims(struct server *server);

/* oracles_ledger.c */
/* Called whenever a server applies an entry. The first call for an index updates the ledger. */
void oracle_entry(struct server *server, uint64_t index, const struct entry *entry);
/* Checks that a grant which is reported to a caller is durable on a quorum. */
void oracle_durable(struct server *server, uint64_t token);
/* Checks that the heartbeat age which the log records for a server does not exceed the age of its
 * lease. */
void oracle_heartbeat_age(struct server *server);
/* The lock table after the last entry that any server has applied. */
const struct lock_table *ledger_table(struct sim *sim);
void ledger_destroy(struct ledger *ledger); /* accepts NULL */

/* oracles_answers.c */
/* Called before the ledger applies an entry. `command` is NULL if the entry has none. */
void oracle_answers_note(struct sim *sim, uint64_t index, struct lock_table *table,
                         const struct command *command);
/* Checks after each step that no node could answer a read from stale state. */
void oracle_answers(struct server *server);
void answers_oracle_destroy(struct answers_oracle *oracle); /* accepts NULL */

/* oracles_leaks.c */
/* Returns true if no records are left after the callers have released everything. */
bool oracle_nothing_left(struct sim *sim, char *ret_why, size_t why_size);

/* oracles_shortcuts.c */
struct before_step {
    unsigned calls;   /* restarted system calls */
    uint64_t applied; /* the index of the last applied entry */
};
struct before_step oracle_before_step(struct server *server);
/* Check deferred commands and refusals without a log entry. Both are called after a step, whose
 * actions begin at index `first_action`. */
void oracle_kept_back(struct server *server, const struct before_step *before);
void oracle_refusals(struct server *server, const struct node_event *event, size_t first_action);
/* Track non-blocking lock requests. The first is called after the ledger has applied a command, and
 * the second for each reply. */
void oracle_tries_entry(struct sim *sim, const struct command *command, int error);
void oracle_try_answered(struct server *server, const struct pending_try *attempt, int error);

/* oracles_waits.c */
void oracle_no_conflict(struct server *server);

/* oracles_claims.c */
uint32_t world_limit(const struct sim *sim, uint64_t dir); /* 0 for an unlimited lock */
/* Whether claims on the two places would conflict. */
bool place_is_same_resource(const struct sim *sim, const struct place *a, const struct place *b);
bool place_has(const struct place *place, unsigned part);
bool place_is_whole(const struct place *place);
typedef bool claim_check(struct server *server, struct caller_file *file, void *context);
/* Visits all claims that callers rely on, until `check` returns false. */
void oracle_each_claim(struct sim *sim, claim_check *check, void *context);
/* Returns true if any caller relies on a claim that conflicts with an exclusive claim on
 * `place`. */
bool oracle_is_held(struct sim *sim, const struct place *place);
/* Asks the node whether the claim is held. If the node cannot be asked, returns true and clears
 * `ret_known`. */
bool oracle_ask_held(struct server *server, struct caller_file *file, bool *ret_known);
/* Checks mutual exclusion on `place`, by asking the nodes about each claim that a caller relies
 * on. */
void oracle_place(struct sim *sim, const struct place *place);
/* Checks the claims of a server that resumes after a pause. */
void oracle_check_resumed(struct server *server);
void oracle_grant_reported(struct server *server, struct caller_file *file,
                           const struct caller_request *ask, uint64_t token);
void oracle_removed(struct server *server, uint64_t dir);
/* Current and former holders present their tokens to the stores. */
void oracle_present(struct server *server, struct caller_file *file);
void oracle_present_old(struct sim *sim);

#endif
