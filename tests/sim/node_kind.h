/*
 * A server that is the shipping node of fs/, and callers that sit on it.
 *
 *     server_node.c    the node on the simulated network and disk; also server_node_actions.c
 *     node_bytes.c     what it writes and sends, as bytes
 *     callers_node.c   callers at the desk of a node: what they do, and what they are told
 *     desk_claims.c    what they do with claims
 *     desk_looks.c     looks that are checked
 *     desk_questions.c reads of just what a node has not applied yet
 *     desk_jobs.c      locks, their settings, and reads of control files, step by step
 *     oracles_claims.c what must hold of claims, in true time, whichever server told of them
 *     oracles_table.c  what must hold of the lock tables
 *     oracles_ledger.c no lease ends before its time, and grants that are told are durable
 *     oracles_waits.c  who waits for nothing is granted it, and no table has claims in conflict
 *     oracles_shortcuts.c commands that are kept back, and refusals without a log entry
 *     oracles_left.c   nothing is left of what was given back
 *     files.h          programs in a file directory, and their oracles
 *     root.h           programs with lockfiles and flock files, and their oracles
 *     linear.h         a checker for looks
 */
#ifndef TESTS_SIM_NODE_KIND_H
#define TESTS_SIM_NODE_KIND_H

#include "files.h"
#include "fs/node.h"
#include "fs/wire/peer_codec.h"
#include "linear.h"
#include "root.h"
#include "sim.h"

enum {
    DESK_FILES = 24,
    DESK_SLOTS = 64, /* the first is for what is answered at once */
    DESK_PIDS = 6,   /* processes at a time; the first never dies */
    DESK_WATCHED = 64,
    DESK_JOBS = 4,
    WORLD_DIRS = 7,  /* that callers use at a time; the first is the root */
    WORLD_LOOKS = 3, /* files whose looks are checked, at a time */
    WORLD_OLD_CLAIMS = 64,
    PLACE_PARTS = 8, /* of a file's bytes, the last one to its end */
    PLACE_PART_BYTES = 100,
};

/* Names of the files whose looks are checked. */
#define PLACE_LOOKED (UINT64_C(1) << 40)

/* A file, in the root or in a lock below it, or some of its bytes. Neither number is ever used for
 * another one. */
struct place {
    uint64_t dir; /* 0: the root */
    uint64_t name;
    unsigned before, behind; /* parts that are left out */
};

/* A lock that callers use. */
struct world_dir {
    uint64_t number; /* 0: none; the root's is 0, too */
    bool usable;     /* made, and its settings are known */
    bool removed;    /* somebody has asked for that */
    bool setting;    /* a change of them is under way, or nobody knows what came of it */
};

struct known_table {
    bool known;
    uint64_t digest;
};

/* A resource outside that compares numbers with the largest that it has seen. */
struct store {
    struct place place;
    uint64_t token[PLACE_PARTS];   /* the largest that was presented */
    uint64_t granted[PLACE_PARTS]; /* the largest that a caller was told of */
};

/* What all desks share, and the oracles of tables. */
struct world {
    struct world_dir dirs[WORLD_DIRS];
    uint64_t dirs_made;
    uint32_t *limits; /* by number: that it may have at most; 0: unlimited */
    size_t limits_capacity;
    uint64_t names_from;
    uint32_t longest_ttl_ms; /* of all claims so far */
    uint64_t lag_until_us;   /* until then a server misses what others make snapshots of */
    uint64_t asked;          /* requests of all desks, counted */
    uint64_t token;          /* the largest that a caller was told */
    uint64_t markers;        /* of what is written */
    bool served;             /* what was asked for in recovery, mostly by who waited, was granted */
    uint64_t *tokens;        /* by token, from the first one: whom it was told, 0: nobody */
    size_t tokens_capacity;
    struct known_table *tables; /* by index */
    size_t tables_capacity;
    struct store *stores;
    size_t stores_count, stores_capacity;
    /* Claims whose callers may still write to those, whatever became of them. */
    struct old_claim {
        struct place place;
        uint64_t token;
    } old[WORLD_OLD_CLAIMS];
    uint64_t old_next;
    uint64_t spared_until_us; /* until then no server dies in a commit */
    struct looked {
        uint64_t number;
        struct linear linear;
    } looked[WORLD_LOOKS];
    uint64_t looked_made;
    /* The bytes of entries, each once: an entry's command is its number here. */
    struct stored {
        char *data;
        uint32_t len;
    } * stored;
    size_t stored_count, stored_capacity;
    uint32_t *stored_by_hash; /* open addressing; 0: free */
    size_t hash_size;
    struct ledger *ledger;         /* oracles_ledger.c */
    struct membership *membership; /* members.c */
    struct files_oracle *files;
    struct root_oracle *root;
};

/* What a caller wants to do with a descriptor when it has it. */
enum wish {
    WISH_NOTHING,
    WISH_LOCK,
    WISH_FORCE,
};

/* A descriptor of a caller. */
struct desk_file {
    bool used;
    uint64_t handle;
    uint64_t inode;
    struct place place;
    enum claim_kind kind;
    uint64_t owner; /* of fcntl; 0: it is not used for that */
    uint32_t pid;
    uint32_t slot;        /* of its request under way; 0: none */
    enum node_flock mode; /* that its caller relies on; 0: none */
    enum node_flock wanted;
    bool waits;
    enum wish wish;
    uint64_t token;
    uint64_t index;       /* the claim is in every table that has applied so much */
    uint64_t answered_us; /* its node has said then that it is held */
    bool ended;           /* unlinked or forced: it is of no more use */
    bool forced;          /* somebody has asked for that */
    bool given_up;        /* a request of it was */
    bool unsure;   /* a conversion was given up: its number may be the old one, or a new one */
    bool doubtful; /* it may hold what its caller does not rely on */
    bool lost;     /* its node has said so, or ESTALE, which it also says of a removed lock */
    bool woken;    /* its node has told those who poll it of a loss */
    int claim;     /* of the checker of looks; -1: none */
    unsigned looked;
    uint64_t looked_number;
    uint64_t marker; /* the last that was surely written; 0: none */
};

/* A request under way. */
struct desk_ask {
    bool used;
    enum node_op op;
    int file; /* -1: none */
    int job;  /* -1: none */
    struct place place;
    enum node_flock how;
    bool acquires;
    bool waits;
    unsigned program;    /* of desk_files.c, counted from 1; 0: none */
    enum node_flock was; /* fcntl: held meanwhile; 0: nothing */
    uint64_t downgrades; /* flock: the token of the claim that it keeps; 0: none */
    uint64_t closes;     /* FLUSH: the token of the claim that it ends; 0: none */
    uint64_t closed_handle;
    bool passes;     /* it need not wait for its turn */
    bool has_more;   /* its owner has something, or asks for it */
    bool contended;  /* somebody held it */
    bool recovering; /* asked when all faults were over */
    uint64_t order;  /* of requests */
    uint64_t token;  /* the largest one told before */
    uint64_t began_us;
    uint64_t lapses; /* of the desk, before it */
    bool interrupted;
    uint64_t marker;    /* of what it writes */
    uint64_t passed;    /* the smallest number granted there to who came later; 0: none */
    bool was_exclusive; /* somebody's claim there, since all is calm */
    uint64_t free_us;   /* since then nobody has one; 0: not so */
    struct {
        uint64_t inode;  /* 0: it is none */
        uint64_t handle; /* that was opened for it; 0: none */
    } question;          /* of desk_questions.c */
    unsigned dir;        /* of MKDIR, RMDIR and LOOKUP */
    int claim;           /* of the checker of looks, and of a file: as of the file that it is for */
    int look;
    unsigned looked;
    uint64_t looked_number;
};

/* Work on a control file, step by step: look up, open, read or write, close. */
struct desk_job {
    bool used;
    bool writes;
    unsigned dir;
    uint64_t number; /* of the lock */
    const char *name;
    char text[24];
    uint32_t limit; /* where it is that: from then on; UINT32_MAX: another one */
    uint64_t inode;
    uint64_t handle;
    bool last;       /* it makes the lock usable */
    bool of_cluster; /* a file of `.lockfs` */
    uint64_t lockfs; /* its inode; 0: not looked up yet */
    /* A file whose looks are checked, as the text tells of it. */
    bool looks;
    unsigned looked;
    uint64_t looked_number;
};

struct desk {
    /* Of the machine's processes: they outlive the daemon. */
    uint64_t lives[DESK_PIDS]; /* of each pid, counted */
    /* Of the daemon, and its handles. */
    bool ready;
    bool unlinking;
    bool probing;                 /* it will be asked, when its server goes on */
    uint64_t token;               /* the last that was told here */
    uint64_t lapses;              /* when whoever waits may have lost its place */
    uint64_t dirs[WORLD_DIRS];    /* inodes; 0: not looked up */
    uint64_t numbers[WORLD_DIRS]; /* of these */
    bool looking[WORLD_DIRS];     /* them up */
    uint64_t owners;
    struct desk_file files[DESK_FILES];
    struct desk_ask asks[DESK_SLOTS];
    struct desk_job jobs[DESK_JOBS];
    struct desk_files ordinary;
    struct process watched[DESK_WATCHED];
    size_t watched_count;
};

/* server_node.c */
struct node *node_of(const struct server *server); /* NULL: it does not run */
struct desk *desk_of(const struct server *server);
/* One step of the node; its actions wait to be carried out. */
void node_kind_step(struct server *server, struct node_event *event);
/* A request that is answered at once. */
struct node_reply node_kind_ask(struct server *server, struct node_request *request);
/* Whether it could be asked just now: it runs, and does not stand still. */
bool node_kind_can_be_asked(const struct server *server);
/* As a caller would whose request arrives just now: with the time, and what was due before it. */
struct node_reply node_kind_ask_now(struct server *server, struct node_request *request);

/* callers_node.c */
struct name {
    char text[32];
    struct span span;
};

void desk_set_name(struct name *name, char letter, uint64_t number);
void desk_file_name(struct name *name, const struct place *place);
uint64_t desk_draw(struct server *server, uint64_t count);
struct process desk_process(const struct server *server, uint32_t pid);
int desk_error(const struct node_reply *reply);
void desk_forget_inode(struct server *server, uint64_t inode);
/* What is answered at once, of a handle. */
struct node_reply desk_ask_handle(struct server *server, enum node_op op, uint64_t inode,
                                  uint64_t handle, uint32_t pid);
/* A request that may be answered later. 0: there is no slot for it. */
uint32_t desk_send(struct server *server, const struct desk_ask *ask,
                   const struct node_request *from);
void desk_interrupt(struct server *server, uint32_t slot);
void desk_ready(struct server *server);
/* A caller does something. */
void desk_act(struct server *server);
void desk_reply(struct server *server, const struct node_reply *reply);
void desk_lost(struct server *server, uint64_t handle);
bool desk_is_alive(const struct server *server, const struct process *process);
void desk_watch(struct server *server, const struct process *process);
void desk_notice(struct server *server, const struct node_notice *notice);
void desk_daemon_gone(struct server *server);
/* All of it comes to an end: whoever holds something gives it back. */
void desk_wind_down(struct server *server);
/* Whether somebody waits for an answer. */
bool desk_is_busy(const struct server *server, char *ret_why, size_t why_size);

/* desk_claims.c */
void desk_claim(struct server *server);
/* Opens the file, and claims it where that is how. */
void desk_create(struct server *server, struct desk_file file, uint64_t parent);
/* By flock or fcntl, as the descriptor is used for. */
void desk_lock(struct server *server, int at, enum node_flock how, bool wait);
/* A caller wants what another one holds. */
void desk_contend(struct server *server, const struct place *place);
void desk_use(struct server *server, int at);
void desk_close(struct server *server, struct desk_file *file);
/* An answer to a request that concerns a descriptor. */
void desk_file_told(struct server *server, const struct desk_ask *asked,
                    const struct node_reply *reply);
/* The answer came when the descriptor was gone. */
void desk_give_back(struct server *server, const struct desk_ask *asked,
                    const struct node_reply *reply);
/* Its node says so. */
void desk_file_lost(struct server *server, struct desk_file *file);
struct linear *desk_linear(struct server *server, unsigned looked, uint64_t number);

/* desk_looks.c */
void desk_look(struct server *server);
void desk_looked(struct server *server, const struct desk_ask *asked,
                 const struct node_reply *reply);
/* A file whose looks are checked; it may be a new one. */
unsigned desk_draw_looked(struct server *server, struct place *ret_place);
/* A look at one begins: it becomes part of what is asked. False: there is no room for it. */
bool desk_begin_look(struct server *server, struct desk_ask *asked, unsigned looked,
                     uint64_t number);
/* It tells whether the file is there; or nothing at all. */
void desk_saw(struct server *server, const struct desk_ask *asked, bool present);
void desk_did_not_see(struct server *server, const struct desk_ask *asked);
/* Claims of other requests under way may have ended unseen. */
void desk_doubt_asks(struct sim *sim, const struct desk_ask *than);
/* The checker's word for an answer. */
void desk_check_linear(struct server *server, const struct desk_ask *asked, bool good);

/* desk_questions.c */
void desk_question(struct server *server);
/* A server is the first to apply an entry. In profile `loans`, those with a loan are asked soon. */
void desk_question_others(struct server *server);
void desk_question_answered(struct server *server, const struct desk_ask *asked,
                            const struct node_reply *reply);

/* desk_jobs.c */
unsigned desk_dir_of(const struct world *world, const struct place *place); /* WORLD_DIRS: none */
/* Whether all locks are unlimited and stay, so that all is given back there in the end. */
bool desk_keeps_locks(const struct sim *sim);
/* The inode of a lock that callers use; 0: none, or not known yet. */
uint64_t desk_dir(struct server *server, unsigned at);
void desk_make_dir(struct server *server);
void desk_remove_dir(struct server *server);
void desk_change_setting(struct server *server);
/* The TTL of the lock there is the shortest from now on. */
void desk_shorten(struct server *server, const struct place *place);
void desk_read_control(struct server *server);
void desk_dir_told(struct server *server, const struct desk_ask *asked,
                   const struct node_reply *reply);
void desk_job_told(struct server *server, const struct desk_ask *asked,
                   const struct node_reply *reply);

/* oracles_table.c */
struct world *world_of(struct sim *sim);
void world_end(struct sim *sim);
uint64_t world_store(struct sim *sim, struct span data); /* 0: no bytes */
struct span world_stored(const struct sim *sim, uint64_t number);
/* The digest of the table at its index. */
void oracle_table(struct server *server);
/* Each claim that a caller relies on is in this table. */
void oracle_claims(struct server *server);

/* oracles_ledger.c */
/* An entry that is applied, by the first server or a later one. */
void oracle_entry(struct server *server, uint64_t index, const struct entry *entry);
/* A caller is told of a grant. */
void oracle_durable(struct server *server, uint64_t token);
/* The lock table after the last entry that any server has applied. */
const struct lock_table *ledger_table(struct sim *sim);
void ledger_destroy(struct ledger *ledger); /* NULL is fine */

/* oracles_left.c */
/* Whether nothing is left where callers have given back all that they had. */
bool oracle_nothing_left(struct sim *sim, char *ret_why, size_t why_size);

/* oracles_shortcuts.c */
/* Both are called after a step, whose actions begin at `first_action`. */
void oracle_kept_back(struct server *server);
void oracle_refusals(struct server *server, const struct node_event *event, size_t first_action);

/* oracles_waits.c */
void oracle_no_conflict(struct server *server);

/* oracles_claims.c */
uint32_t world_limit(const struct sim *sim, uint64_t dir); /* 0: unlimited */
/* Whether a claim on the one would be in the way of one on the other. */
bool place_is_same_resource(const struct sim *sim, const struct place *a, const struct place *b);
bool place_has(const struct place *place, unsigned part);
bool place_is_whole(const struct place *place);
typedef bool claim_check(struct server *server, struct desk_file *file, void *context);
/* All that callers rely on, until `check` says false. */
void oracle_each_claim(struct sim *sim, claim_check *check, void *context);
/* Whether anybody relies on a claim that would be in the way of an exclusive one. */
bool oracle_is_held(struct sim *sim, const struct place *place);
/* Whether its node says so, just now; where it cannot be asked, true, and `ret_known` is false. */
bool oracle_ask_held(struct server *server, struct desk_file *file, bool *ret_known);
/* Asks everybody who relies on something there. */
void oracle_place(struct sim *sim, const struct place *place);
/* The server goes on, and is asked what it holds. */
void oracle_look_again(struct server *server);
void oracle_told(struct server *server, struct desk_file *file, const struct desk_ask *ask,
                 uint64_t token);
void oracle_removed(struct server *server, uint64_t dir);
/* Holders, and who once held something, present their numbers. */
void oracle_present(struct server *server, struct desk_file *file);
void oracle_present_old(struct sim *sim);

#endif
