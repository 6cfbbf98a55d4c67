/*
 * A simulated server that runs the real node of fs/, and the programs that call it.
 *
 *     server_node.c    the node on the simulated network and disk; also server_node_actions.c
 *     node_bytes.c     encodes its entries, messages and snapshots
 *     callers_node.c   sends the callers' requests and dispatches the replies
 *     callers_claims.c    requests that acquire, use and release claims
 *     callers_reads.c     reads that are checked for linearizability
 *     callers_loans.c reads of changes that a node has not applied yet
 *     callers_control.c      locks, their settings, and reads of control files, step by step
 *     oracles_claims.c what must hold of claims, in true time, whichever server told of them
 *     oracles_table.c  what must hold of the lock tables
 *     oracles_ledger.c no lease ends before its time, and answered grants are durable
 *     oracles_waits.c  waiters get a free lock, and no claims conflict
 *     oracles_shortcuts.c commands that are kept back, and refusals without a log entry
 *     oracles_leaks.c   released claims leave nothing behind
 *     manual.c         manual claims, and their oracles
 *     jobs.c           runs of jobs, labels and chosen TTLs, and their oracles
 *     files.h          programs in a file directory, and their oracles
 *     root.h           programs with lockfiles and flock files, and their oracles
 *     holders.h        scripts that hold lockfiles and end, and their oracles
 *     fences.h         the fencer, the programs that it stops, and their oracles
 *     linear.h         the linearizability checker
 */
#ifndef TESTS_SIM_NODE_KIND_H
#define TESTS_SIM_NODE_KIND_H

#include "fences.h"
#include "files.h"
#include "fs/node.h"
#include "fs/state/locks/conflict_queries.h"
#include "fs/wire/peer_codec.h"
#include "holders.h"
#include "linear.h"
#include "restarted_calls.h"
#include "root.h"
#include "sim.h"

enum {
    CALLERS_FILES = 24,
    CALLERS_SLOTS = 64, /* the first is for requests that are answered at once */
    CALLERS_PIDS = 6,   /* processes at a time; the first never dies */
    CALLERS_WATCHED = 64,
    CALLERS_JOBS = 4,
    WORLD_DIRS = 7,     /* that callers use at a time; the first is the root */
    WORLD_OBSERVED = 3, /* observed files at a time */
    WORLD_OLD_CLAIMS = 64,
    PLACE_PARTS = 8, /* of a file's bytes, the last one to its end */
    PLACE_PART_BYTES = 100,
};

/* Marks the names of observed files: those whose reads are checked for linearizability. */
#define PLACE_OBSERVED (UINT64_C(1) << 40)

/* A file in the root or in a lock, or a range of its bytes. The numbers of locks and names are
 * never reused. */
struct place {
    uint64_t dir; /* 0: the root */
    uint64_t name;
    unsigned before, behind; /* parts before and after the range */
};

/* A lock that callers use. */
struct world_dir {
    uint64_t number; /* 0: none; the root's is 0, too */
    bool usable;     /* made, and its settings are known */
    bool removed;    /* its removal was requested */
    bool setting;    /* a change of its settings is under way, or has an unknown outcome */
};

struct known_table {
    bool known;
    uint64_t digest;
};

/* An external resource that refuses fencing tokens below the largest one that it has seen. */
struct store {
    struct place place;
    uint64_t token[PLACE_PARTS];   /* the largest that was presented */
    uint64_t granted[PLACE_PARTS]; /* the largest that a caller was told of */
};

/* State that the callers of all nodes and the oracles share. */
struct world {
    struct world_dir dirs[WORLD_DIRS];
    uint64_t dirs_made;
    uint32_t *limits; /* by lock number: an upper bound of its limit; 0: unlimited */
    size_t limits_capacity;
    uint64_t names_from;
    uint32_t longest_ttl_ms;    /* of all claims so far */
    uint64_t lag_until_us;      /* until then one server lags, so that it needs a snapshot */
    uint64_t asked;             /* counts the requests on all nodes */
    uint64_t token;             /* the largest that a caller was told */
    uint64_t markers;           /* counts the unique values that callers write */
    bool served;                /* a request was granted after the faults had ended */
    struct sparse tokens;       /* by token: the caller that received it; 0: nobody */
    struct known_table *tables; /* by index */
    size_t tables_capacity;
    struct store *stores;
    size_t stores_count, stores_capacity;
    /* Former claims, whose callers may still present their tokens to the stores. */
    struct old_claim {
        struct place place;
        uint64_t token;
    } old[WORLD_OLD_CLAIMS];
    uint64_t old_next;
    uint64_t spared_until_us; /* until then no server dies in a commit */
    struct observed {
        uint64_t number;
        struct linear linear;
    } observed[WORLD_OBSERVED];
    uint64_t observed_made;
    /* The bytes of entries, each once: an entry's command is its number here. */
    struct stored {
        char *data;
        uint32_t len;
    } * stored;
    size_t stored_count, stored_capacity;
    uint32_t *stored_by_hash; /* open addressing; 0: free */
    size_t hash_size;
    /* All claims that have become manual: manual.c. */
    struct kept_claim {
        uint64_t token;
        uint64_t until_us; /* it does not expire before then */
        char holder;
    } * kept;
    size_t kept_count, kept_capacity;
    /* All runs that callers have asked for: jobs.c. Moments are values of `asked`; 0: never. */
    struct asked_run {
        uint64_t dir, name; /* of its job */
        int64_t due_s;
        uint32_t attempts; /* 0: it has no period */
        uint64_t token;
        unsigned slot; /* of its server */
        uint64_t daemon;
        uint64_t asked;
        uint64_t told;               /* when the caller was told to begin */
        const struct ending *ending; /* that its node has accepted; NULL: none */
        uint64_t acknowledged;       /* the unlock after its success has returned */
    } * runs;
    size_t runs_count, runs_capacity;
    struct ledger *ledger;         /* oracles_ledger.c */
    struct membership *membership; /* members.c */
    struct files_oracle *files;
    struct root_oracle *root;
    struct holders_world *holders;
    struct answers_oracle *answers;
};

/* What a caller will do with a descriptor once it is open. */
enum intent {
    INTENT_NOTHING,
    INTENT_LOCK,
    INTENT_FORCE,
    INTENT_MANUAL, /* to renew or to give back a manual claim */
};

/* A descriptor of a caller. */
struct caller_file {
    bool used;
    uint64_t handle;
    uint64_t inode;
    struct place place;
    enum claim_kind kind;
    uint64_t owner; /* the fcntl owner; 0: not used for fcntl */
    uint32_t pid;
    uint32_t slot;        /* of its request under way; 0: none */
    enum node_flock mode; /* that its caller relies on; 0: none */
    enum node_flock wanted;
    bool waits;
    enum intent intent;
    uint64_t token;
    uint64_t index;       /* every table that has applied this index has the claim */
    uint64_t answered_us; /* when its node last confirmed the claim */
    bool ended;           /* unlinked or forced: it is of no more use */
    bool forced;          /* its removal was requested */
    bool given_up;        /* one of its requests was given up */
    bool unsure;   /* a conversion was given up: its number may be the old one, or a new one */
    bool doubtful; /* it may hold what its caller does not rely on */
    bool lost;     /* its node has reported the loss, or ESTALE, which a removed lock also causes */
    bool woken;    /* its node has woken pollers because of a loss */
    int claim;     /* its number in linear.h; -1: none */
    unsigned observed;
    uint64_t observed_number;
    uint64_t marker; /* the last that was surely written; 0: none */
    uint64_t label;  /* the number in its label; 0: none */
    uint32_t ttl_ms; /* that its caller chose; 0: none */
    size_t run;      /* the run that it requests or is in, counted from 1; 0: none */
};

/* A request under way. */
/* What oracles_shortcuts.c knows of a flock or fcntl request that does not wait. */
struct pending_try {
    enum {
        TRY_NONE = 0,  /* the request is another one */
        TRY_UNOPPOSED, /* nothing has been in its way since it arrived */
        TRY_OPPOSED,   /* something has */
        TRY_LOGGED,    /* an entry has refused it */
    } state;
    bool has_waited; /* the step in which it arrived did not answer it */
    enum claim_kind kind;
    struct fcntl_request by;
    uint64_t lock;
    size_t name_len;
    char name[LIMIT_NAME_BYTES];
};

struct caller_request {
    bool used;
    enum node_op op;
    int file; /* -1: none */
    int job;  /* -1: none */
    struct place place;
    enum node_flock how;
    bool acquires;
    bool waits;
    unsigned program;    /* of callers_files.c, counted from 1; 0: none */
    unsigned worker;     /* of fences.h, counted from 1; 0: none */
    size_t script;       /* of holders.h; 0: none */
    enum node_flock was; /* fcntl: held meanwhile; 0: nothing */
    uint64_t downgrades; /* flock: the token of the claim that it keeps; 0: none */
    uint64_t closes;     /* FLUSH: the token of the claim that it ends; 0: none */
    uint64_t closed_handle;
    size_t acknowledges; /* an unlock: the run that has ended just before; 0: none */
    bool passes;         /* it may bypass the queue */
    bool has_more;       /* its owner holds or requests another claim */
    bool contended;      /* the lock was held */
    bool recovering;     /* asked when all faults were over */
    uint64_t order;      /* of requests */
    uint64_t token;      /* the largest token that any caller had before */
    uint64_t began_us;
    uint64_t lapses; /* the node's count of lapses when the request began */
    bool interrupted;
    uint64_t marker;    /* of what it writes */
    uint64_t passed;    /* the smallest token granted there to a later request; 0: none */
    bool was_exclusive; /* another claim there was exclusive during the calm period */
    uint64_t free_us;   /* since when the lock has no claim; 0: it has one */
    struct {
        uint64_t inode;  /* 0: the request is no such question */
        uint64_t handle; /* that was opened for it; 0: none */
        uint64_t needs;  /* an entry that the node must apply before it answers; 0: none */
    } question;          /* of callers_loans.c */
    struct pending_try attempt;
    unsigned dir; /* of MKDIR, RMDIR and LOOKUP */
    int claim;    /* this and the next: numbers in linear.h; -1: none */
    int read;
    unsigned observed;
    uint64_t observed_number;
};

/* Work on a control file, step by step: look up, open, read or write, close. */
struct control_job {
    bool used;
    bool writes;
    unsigned dir;
    uint64_t number; /* of the lock */
    const char *name;
    char text[24];
    uint32_t limit; /* the new limit, if the job sets one; otherwise UINT32_MAX */
    uint64_t inode;
    uint64_t handle;
    bool last;       /* it makes the lock usable */
    bool of_cluster; /* a file of `.lockfs` */
    uint64_t lockfs; /* its inode; 0: not looked up yet */
    /* The observed file, if the text that is read shows whether it exists. */
    bool reads;
    unsigned observed;
    uint64_t observed_number;
};

/* The callers of one node. */
struct node_callers {
    /* The machine's processes, which outlive the daemon. */
    uint64_t lives[CALLERS_PIDS]; /* counts the processes that had each pid */
    /* The rest ends with the daemon. */
    bool ready;
    bool unlinking;
    bool probing;                 /* its claims are checked when the server resumes */
    uint64_t token;               /* the last token that a caller here received */
    uint64_t lapses;              /* counts the times that waiters may have lost their places */
    uint64_t dirs[WORLD_DIRS];    /* inodes; 0: not looked up */
    uint64_t numbers[WORLD_DIRS]; /* of the locks in `dirs` */
    bool looking_up[WORLD_DIRS];  /* a lookup is under way */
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
struct node *node_of(const struct server *server); /* NULL: it does not run */
struct node_callers *callers_of(const struct server *server);
/* One step of the node; its actions wait to be carried out. */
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
/* Opens the file, which also acquires the claim if that is one by creating. */
void callers_create(struct server *server, struct caller_file file, uint64_t parent);
/* Locks by flock or fcntl, whichever the descriptor is used for. */
void callers_lock(struct server *server, int at, enum node_flock how, bool wait);
/* Lets a caller request a file that another one holds. */
void callers_contend(struct server *server, const struct place *place);
void callers_use(struct server *server, int at);
void callers_close(struct server *server, struct caller_file *file);
/* Handles the reply to a request on a descriptor. */
void callers_file_told(struct server *server, const struct caller_request *asked,
                       const struct node_reply *reply);
/* Handles a reply that came after its descriptor was gone. */
void callers_give_back(struct server *server, const struct caller_request *asked,
                       const struct node_reply *reply);
/* Notes that the node has reported the claim as lost. */
void callers_file_lost(struct server *server, struct caller_file *file);
struct linear *callers_linear(struct server *server, unsigned observed, uint64_t number);

/* manual.c */
/* True now and then, in the profile `manual`. */
bool manual_is_wanted(struct server *server, unsigned one_in);
void manual_keep(struct server *server, int at);
void manual_renew_or_give_back(struct server *server, int at);
void manual_told(struct server *server, const struct caller_file *file,
                 const struct node_reply *reply);
/* Checks an effect in the ledger's table. No server has read its clock before
 * `oldest_reading_us`. */
void manual_take_effect(struct sim *sim, const struct command *command, const struct effect *effect,
                        uint64_t oldest_reading_us);
/* How many manual claims are in the way of a claim there. */
uint32_t manual_count_claims(struct sim *sim, const struct place *place);

/* jobs.c; outside the profile `jobs`, none of these does anything. */
/* Whether a lock stays, so that its jobs run many times. */
bool jobs_keep_lock(const struct sim *sim, unsigned at);
/* Returns false if no caller has acted. */
bool jobs_act(struct server *server);
void jobs_opened(struct server *server, struct caller_file *file);
void jobs_told(struct server *server, const struct caller_request *asked, struct caller_file *file,
               int error);
void jobs_check_claim(struct server *server, const struct caller_file *file);
void jobs_check_running(struct sim *sim, const struct lock_table *table);
/* Whether the records of jobs agree with what the callers did. */
bool jobs_are_true(struct sim *sim, char *ret_why, size_t why_size);

/* callers_reads.c */
void callers_observe(struct server *server);
void callers_observe_told(struct server *server, const struct caller_request *asked,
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
/* Notes that the claims of other requests under way may have ended unnoticed. */
void callers_doubt_asks(struct sim *sim, const struct caller_request *than);
/* Acts on the checker's verdict about a reply. */
void callers_check_linear(struct server *server, const struct caller_request *asked, bool good);

/* callers_loans.c */
void callers_question(struct server *server);
/* A server is the first to apply an entry. In profile `loans`, those with a loan are asked soon. */
void callers_question_others(struct server *server);
void callers_question_answered(struct server *server, const struct caller_request *asked,
                               const struct node_reply *reply);

/* callers_control.c */
unsigned callers_dir_of(const struct world *world,
                        const struct place *place); /* WORLD_DIRS: none */
/* Whether all locks are unlimited and stay, so that all is given back there in the end. */
bool callers_keeps_locks(const struct sim *sim);
/* Returns the inode of a lock that callers use, or 0 if there is none or it is not known yet. */
uint64_t callers_dir(struct server *server, unsigned at);
void callers_make_dir(struct server *server);
void callers_remove_dir(struct server *server);
void callers_change_setting(struct server *server);
/* Sets the TTL of the file's lock to the minimum. */
void callers_shorten(struct server *server, const struct place *place);
void callers_read_control(struct server *server);
void callers_dir_told(struct server *server, const struct caller_request *asked,
                      const struct node_reply *reply);
void callers_job_told(struct server *server, const struct caller_request *asked,
                      const struct node_reply *reply);

/* oracles_table.c */
struct world *world_of(struct sim *sim);
void world_end(struct sim *sim);
uint64_t world_store(struct sim *sim, struct span data); /* 0: no bytes */
struct span world_stored(const struct sim *sim, uint64_t number);
/* Checks that all tables have the same digest at this index. */
void oracle_table(struct server *server);
/* Checks that the table has each claim that a caller relies on. */
void oracle_claims(struct server *server);

/* oracles_ledger.c */
/* Is called whenever any server applies an entry. */
void oracle_entry(struct server *server, uint64_t index, const struct entry *entry);
/* Checks that a grant which a caller receives is durable on a majority. */
void oracle_durable(struct server *server, uint64_t token);
/* Compares the logged silence of a server with its lease. */
void oracle_silence(struct server *server);
/* The lock table after the last entry that any server has applied. */
const struct lock_table *ledger_table(struct sim *sim);
void ledger_destroy(struct ledger *ledger); /* NULL is fine */

/* oracles_answers.c */
/* Is called before the ledger applies an entry. `command` is NULL if the entry has none. */
void oracle_answers_note(struct sim *sim, uint64_t index, struct lock_table *table,
                         const struct command *command);
/* Is called after each step. */
void oracle_answers(struct server *server);
void answers_oracle_destroy(struct answers_oracle *oracle); /* NULL is fine */

/* oracles_leaks.c */
/* Whether nothing is left where callers have given back all that they had. */
bool oracle_nothing_left(struct sim *sim, char *ret_why, size_t why_size);

/* oracles_shortcuts.c */
/* Both are called after a step, whose actions begin at `first_action`. */
void oracle_kept_back(struct server *server);
void oracle_refusals(struct server *server, const struct node_event *event, size_t first_action);
/* The first is called after the ledger has applied a command, and the second for each reply. */
void oracle_tries_entry(struct sim *sim, const struct command *command, int error);
void oracle_try_answered(struct server *server, const struct pending_try *attempt, int error);

/* oracles_waits.c */
void oracle_no_conflict(struct server *server);

/* oracles_claims.c */
uint32_t world_limit(const struct sim *sim, uint64_t dir); /* 0: unlimited */
/* Whether claims on the two places would conflict. */
bool place_is_same_resource(const struct sim *sim, const struct place *a, const struct place *b);
bool place_has(const struct place *place, unsigned part);
bool place_is_whole(const struct place *place);
typedef bool claim_check(struct server *server, struct caller_file *file, void *context);
/* Visits all claims that callers rely on, until `check` returns false. */
void oracle_each_claim(struct sim *sim, claim_check *check, void *context);
/* Whether anybody relies on a claim that would be in the way of an exclusive one. */
bool oracle_is_held(struct sim *sim, const struct place *place);
/* Asks the node whether the claim is held. If the node cannot be asked, returns true and clears
 * `ret_known`. */
bool oracle_ask_held(struct server *server, struct caller_file *file, bool *ret_known);
/* Checks with their nodes all claims there that callers rely on. */
void oracle_place(struct sim *sim, const struct place *place);
/* Checks the claims of a server that resumes after a pause. */
void oracle_check_resumed(struct server *server);
void oracle_told(struct server *server, struct caller_file *file, const struct caller_request *ask,
                 uint64_t token);
void oracle_removed(struct server *server, uint64_t dir);
/* Current and former holders present their tokens to the stores. */
void oracle_present(struct server *server, struct caller_file *file);
void oracle_present_old(struct sim *sim);

#endif
