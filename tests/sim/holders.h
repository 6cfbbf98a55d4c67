/* The profile `holders`: scripts that hold lockfiles, lose them and end (rule C21), and what must
 * hold of them. The faults, and the programs that tidy up in the end, are those of root.h. */
#ifndef TESTS_SIM_HOLDERS_H
#define TESTS_SIM_HOLDERS_H

#include "root.h"

enum {
    HOLDERS_SCRIPTS = 4, /* on a machine, at a time */
    HOLDERS_NAMES = 8,   /* the odd ones are in `files` */
    HOLDERS_BARE = 6,    /* the names from this one on are just `Lock` */
    HOLDERS_TEXT_BYTES = 16,
};

/* A script has two processes, and may have a container of its own, whose first process ends last.
 * These are the bits of a set of them. */
enum { SCRIPT_SHELL = 1, SCRIPT_CHILD = 2, SCRIPT_INIT = 4 };

enum script_manner {
    MANNER_ITSELF,   /* the shell uses O_EXCL */
    MANNER_SUBSHELL, /* its subshell does */
    MANNER_COPY,     /* a program such as cp(1) does */
    MANNER_SYMLINK,
    MANNER_MKDIR,
    MANNERS,
};

enum script_text {
    SAYS_NOTHING,
    SAYS_SHELL, /* the first word is the number of that process */
    SAYS_CHILD,
    SAYS_STRANGER,
    SAYS_LINE,
    SAYS_DATA,
    SCRIPT_TEXTS,
};

/* A script tries once to make a lockfile. Later it changes whatever has that name. */
struct script {
    uint64_t node;
    uint8_t boot_id[BOOT_ID_BYTES];
    unsigned place; /* among the scripts of its machine; it decides the process numbers */
    unsigned name;
    enum script_manner manner;
    enum script_text text;
    bool is_visible; /* to its daemon */
    bool has_container;
    unsigned running; /* the processes that have not exited, though their machine may have died */
    enum { SCRIPT_MAKES, SCRIPT_HOLDS, SCRIPT_BREAKS } step;
    uint64_t until_us; /* in SCRIPT_HOLDS */
    bool asks;
    uint64_t inode, handle; /* of its open file */

    /* The oracle concludes the rest from the log. */
    uint64_t made;    /* an inode */
    unsigned holders; /* a set of its processes */
    uint64_t record;  /* the id of the last record that the lock table had for `made` */
    bool has_lost;
    bool is_reported;
};

/* The group id of a request is the number of one of these, so the log tells who asked for what. */
struct script_call {
    size_t script;
    enum script_text text;
    uint64_t found; /* the inode that the script's name had on its node */
};

struct holders_world {
    /* The first of each stands for none. */
    struct script *scripts;
    size_t scripts_count, scripts_capacity;
    struct script_call *calls;
    size_t calls_count, calls_capacity;

    struct held_name {
        struct name_state {
            uint64_t inode;
            uint64_t content; /* a hash; 0: it has no bytes */
            int64_t mtime_ns;
        } state;
        bool is_symlink;
        size_t maker; /* a script; 0: the lock table need not know its holder */
        enum { HELD_ORDINARY, HELD_UNSIGNED, HELD_SIGNED, HELD_DATA_DIRECTORY } type;
    } names[HOLDERS_NAMES];
    uint64_t contents; /* the sum of the hashes of all files */
    uint64_t last_record;
    uint8_t logged_boots[SIM_IDS_MAX][BOOT_ID_BYTES]; /* by node: of its last incarnation */
};

/* callers_holders.c */
struct holders_world *holders_of(struct sim *sim);
void holders_destroy(struct holders_world *holders); /* NULL is fine */
struct span holders_name(unsigned name);
uint64_t holders_look_up(const struct lock_table *table, unsigned name);
/* Whether any of a set of processes lives. */
bool script_lives(struct sim *sim, const struct script *script, unsigned processes);
bool holders_is_alive(struct sim *sim, const struct process *process);
void callers_holders_act(struct server *server);
void callers_holders_told(struct server *server, size_t number, enum node_op op,
                          const struct node_reply *reply);
void callers_holders_daemon_gone(struct server *server);
/* Ends all scripts, and removes their files only when those ends have been reported. */
void callers_holders_wind_down(struct server *server);

/* oracles_holders.c */
/* The first server has applied a command. `counts`: its session has not ignored it. */
void oracle_holders_entry(struct sim *sim, const struct lock_table *table,
                          const struct command *command, int error, bool counts);
/* Whether the lock table takes no process of a running member for a holder. */
bool oracle_holders_have_ended(struct sim *sim);
bool oracle_no_holders_left(struct sim *sim, char *ret_why, size_t why_size);

#endif
