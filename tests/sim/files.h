/*
 * The profile `files`: simulated programs that lock ordinary files in the directory `files`, and
 * the oracles that check them. A program is "inside" while it is in its critical section. The
 * profile `root` uses struct program too.
 */
#ifndef TESTS_SIM_FILES_H
#define TESTS_SIM_FILES_H

#include "fs/node/events/events.h"
#include "fs/state/files/inodes.h"
#include "sim.h"

enum {
    FILES_PROGRAMS = 4, /* concurrent programs on each node */
    FILES_NAMES = 3,    /* contended names: g0, g1, ... */
    FILES_GIVEN_UP = 32,
};

struct program {
    enum program_step {
        PROGRAM_IDLE,
        PROGRAM_OPENS,
        PROGRAM_LOCKS,
        /* Compares stat and fstat, to see that the name still leads to its file. */
        PROGRAM_COMPARES,
        PROGRAM_INSIDE,
        PROGRAM_MAKES,          /* creates a name that only this program uses */
        PROGRAM_FINDS_OLD_NAME, /* the two lookups of a rename */
        PROGRAM_FINDS_NEW_NAME,
        PROGRAM_KEEPS, /* acts like `lockfs lock` or `lockfs unlock` */
        PROGRAM_ENDS,  /* exits when its current request is answered */
    } step;
    bool asks;
    bool links;         /* profile `root`: creates a temporary name and links `old_name` to it */
    bool is_flock_file; /* profile `root`: the open file was created without O_EXCL */
    bool must_fail;     /* the program's file has lost its lock, or its name has expired */
    uint64_t asked_us;
    uint64_t name;     /* number of the file name that the program uses */
    uint64_t old_name; /* source name during a rename */
    uint64_t renamed;  /* inode that the kernel has found under the source name */
    uint64_t replaced; /* inode that it has found under the target name, or 0 */
    uint64_t inode;    /* the kernel's inode number for the program's file */
    uint64_t handle;   /* 0: nothing is open */
    uint64_t marker;   /* value last written under the lock; 0: none, or uncertain */
    size_t since;      /* oracle_name_version() when the last request began */
    uint64_t epoch;    /* result of oracle_name_seen() when the name last led to `inode` */
};

struct programs {
    uint64_t top; /* the kernel's inode number of `files`; 0: not looked up yet */
    struct program programs[FILES_PROGRAMS];
    uint64_t given_up[FILES_GIVEN_UP]; /* names whose creation failed with ETIMEDOUT */
    size_t given_up_count;
    uint64_t given_up_us; /* time of the latest entry in `given_up` */
    uint64_t cleaned_us;  /* profile `root`: time of the last removal in the final cleanup */
};

/* programs.c */
/* Returns the program's PID. The programs of a node are numbered from 1. */
unsigned program_pid(const struct server *server, const struct program *program);
/* Sends a request. The program is in `step` until the reply comes. */
void program_send(struct server *server, struct program *program, enum program_step step,
                  struct node_request request);
void program_send_by_handle(struct server *server, struct program *program, enum program_step step,
                            struct node_request request);
/* Looks up the directory `files`. */
void program_find_top(struct server *server, struct program *program);
/* Closes the program's file and makes it idle. */
void program_end(struct server *server, struct program *program);
/* Ends each program that has no request in flight. */
void programs_end_idle(struct server *server);

/* callers_files.c */
void callers_files_act(struct server *server);
void callers_files_reply(struct server *server, unsigned at, enum node_op op,
                         const struct node_reply *reply);
/* Closes and removes all files. */
void callers_files_wind_down(struct server *server);

/* oracles_files.c */
struct files_oracle;
void files_oracle_destroy(struct files_oracle *oracle); /* accepts NULL */
uint64_t files_top(const struct lock_table *table);
/* Checks a command when the first server applies it. `counts` is false if the lock table has
 * ignored the command, for example as a duplicate. */
void oracle_files_entry(struct sim *sim, const struct lock_table *table,
                        const struct command *command, const struct command_result *result,
                        bool counts);
/* Called before a node creates a name. Sometimes cuts the node off, so that it learns the result
 * too late. */
void files_maybe_deafen(struct server *server, bool ends_session);
/* Whether programs must not remove or write now, so that a name is unchanged when its creation
 * is undone. */
bool files_are_spared(struct sim *sim);
/* Returns how often a contended name has changed so far. */
size_t oracle_name_version(struct sim *sim, uint64_t name);
/* Checks a reply which says that the program's name leads to `inode`, or does not exist (0).
 * Returns the name's epoch: how often programs had removed or replaced the name by then. */
uint64_t oracle_name_seen(struct server *server, const struct program *program, uint64_t inode);
/* Returns true if the program's node confirms that the program holds its lock. */
bool oracle_program_holds(struct server *server, const struct program *program);
void oracle_program_enters(struct server *server, const struct program *program);
/* Checks that the names whose creation timed out have been removed again. Called when a later
 * command of the same node has succeeded. */
void oracle_names_undone(struct server *server);
bool oracle_no_files_left(struct sim *sim, char *ret_why, size_t why_size);

#endif
