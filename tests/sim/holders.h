/*
 * The profile `holders`: simulated shell scripts that create lockfiles, lose them and exit, and the
 * oracles that check how lockfs tracks these holders (rule C21). It shares its faults and its final
 * cleanup with the profile `root`.
 */
#ifndef TESTS_SIM_HOLDERS_H
#define TESTS_SIM_HOLDERS_H

#include "root.h"

enum {
    HOLDERS_SCRIPTS = 4, /* concurrent scripts on each machine */
    HOLDERS_NAMES = 8,   /* lockfile names; those with odd numbers are in `files` */
    HOLDERS_BARE = 6,    /* names from this number on are plain `Lock` */
    HOLDERS_TEXT_BYTES = 16,
};

/* Bits for a set of a script's processes. A script has a shell and one child. It may also run in
 * its own container, whose init process exits last. */
enum { SCRIPT_SHELL = 1, SCRIPT_CHILD = 2, SCRIPT_INIT = 4 };

enum script_manner {
    MANNER_ITSELF,   /* the shell creates the lockfile with O_EXCL */
    MANNER_SUBSHELL, /* a subshell creates it */
    MANNER_COPY,     /* a program such as cp(1) creates it */
    MANNER_SYMLINK,
    MANNER_MKDIR,
    MANNERS,
};

enum script_text {
    SAYS_NOTHING,
    SAYS_SHELL, /* the first word of the lockfile is the shell's PID */
    SAYS_CHILD,
    SAYS_UNRELATED_PID,
    SAYS_LINE,
    SAYS_DATA,
    SCRIPT_TEXTS,
};

/* A script tries once to create a lockfile. Afterwards it modifies whichever file has that name,
 * even if that is no longer its own. */
struct script {
    uint64_t node;
    uint8_t boot_id[BOOT_ID_BYTES];
    unsigned place; /* index among the scripts of its machine, which determines its PIDs */
    unsigned name;
    enum script_manner manner;
    enum script_text text;
    bool is_visible; /* the daemon can see the script's processes */
    bool has_container;
    unsigned running; /* the processes that have not exited, though their machine may have died */
    enum { SCRIPT_MAKES, SCRIPT_HOLDS, SCRIPT_BREAKS } step;
    uint64_t until_us; /* when SCRIPT_HOLDS ends */
    bool asks;
    uint64_t inode, handle; /* the file that the script has open */

    /* The oracle derives the remaining members from the log. */
    uint64_t made;    /* inode of the lockfile that the script has created */
    unsigned holders; /* SCRIPT_ bits of the processes that hold the lockfile */
    uint64_t record;  /* id of the lock table's latest holder record for `made` */
    bool has_lost;
    bool is_reported;
};

/* One request of a script. The request carries the index of this record as its group id, so the
 * oracle can tell from a log entry which script sent it. */
struct script_call {
    size_t script;
    enum script_text text;
    uint64_t found; /* inode that the script's node had under the lockfile's name */
};

struct holders_world {
    /* Index 0 of both arrays means "none". */
    struct script *scripts;
    size_t scripts_count, scripts_capacity;
    struct script_call *calls;
    size_t calls_count, calls_capacity;

    struct held_name {
        struct name_state {
            uint64_t inode;
            uint64_t content; /* hash of the content; 0: the file is empty */
            int64_t mtime_ns;
        } state;
        bool is_symlink;
        size_t creator; /* index of the creating script; 0: the table need not track a holder */
        enum { HELD_ORDINARY, HELD_WITHOUT_PID, HELD_WITH_PID, HELD_DATA_DIRECTORY } type;
    } names[HOLDERS_NAMES];
    uint64_t contents; /* the sum of the hashes of all files */
    uint64_t last_record;
    uint8_t logged_boots[SIM_IDS_MAX][BOOT_ID_BYTES]; /* boot id of each node's last logged start */
};

/* callers_holders.c */
struct holders_world *holders_of(struct sim *sim);
void holders_destroy(struct holders_world *holders); /* accepts NULL */
struct span holders_name(unsigned name);
uint64_t holders_look_up(const struct lock_table *table, unsigned name);
/* Returns true if any of `processes`, a set of SCRIPT_ bits, is alive. */
bool script_lives(struct sim *sim, const struct script *script, unsigned processes);
bool holders_is_alive(struct sim *sim, const struct process *process);
void callers_holders_act(struct server *server);
void callers_holders_reply(struct server *server, size_t number, enum node_op op,
                           const struct node_reply *reply);
void callers_holders_daemon_gone(struct server *server);
/* Ends all scripts. Their files are removed only after the nodes have reported these exits. */
void callers_holders_wind_down(struct server *server);

/* oracles_holders.c */
/* Checks a command when the first server applies it. `counts` is false if the lock table has
 * ignored the command, for example as a duplicate. */
void oracle_holders_entry(struct sim *sim, const struct lock_table *table,
                          const struct command *command, int error, bool counts);
/* Returns true if the lock table no longer lists a lockfile holder on any running member. */
bool oracle_holders_have_ended(struct sim *sim);
bool oracle_no_holders_left(struct sim *sim, char *ret_why, size_t why_size);

#endif
