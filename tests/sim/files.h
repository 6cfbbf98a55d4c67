/* The profile `files`: programs that lock in a file directory, and what must hold of them. */
#ifndef TESTS_SIM_FILES_H
#define TESTS_SIM_FILES_H

#include "fs/state/inodes.h"
#include "fs/step/events.h"
#include "sim.h"

enum {
    FILES_PROGRAMS = 4, /* on a node, at a time */
    FILES_NAMES = 3,    /* for which they contend: g0, g1, ... */
    FILES_GIVEN_UP = 32,
};

struct program {
    enum program_step {
        PROGRAM_IDLE,
        PROGRAM_OPENS,
        PROGRAM_LOCKS,
        PROGRAM_COMPARES, /* stat and fstat */
        PROGRAM_INSIDE,
        PROGRAM_MAKES,          /* a name that is its own */
        PROGRAM_FINDS_OLD_NAME, /* the two lookups of a rename */
        PROGRAM_FINDS_NEW_NAME,
        PROGRAM_ENDS, /* after its last request */
    } step;
    bool asks;
    bool links;         /* `root`: it makes a temporary name, and links `old_name` to that */
    bool is_flock_file; /* `root`: it has opened by O_CREAT what was made in that way */
    bool must_fail;     /* it removes the file on which it had lost its lock before */
    uint64_t asked_us;
    uint64_t name;     /* its number */
    uint64_t old_name; /* during a rename */
    uint64_t renamed;  /* the inode that the old name had, as the kernel knows it */
    uint64_t replaced; /* the same of the new name; 0: none */
    uint64_t inode;    /* as the kernel knows it */
    uint64_t handle;   /* 0: nothing is open */
    uint64_t marker;   /* that it has written last while inside; 0: none, or not surely */
    size_t since;      /* the version of the name when its last request began */
    uint64_t epoch;    /* of the name when it last led to the inode */
};

struct desk_files {
    uint64_t top; /* as the kernel knows it; 0: not looked up */
    struct program programs[FILES_PROGRAMS];
    uint64_t given_up[FILES_GIVEN_UP]; /* names whose maker got ETIMEDOUT */
    size_t given_up_count;
    uint64_t given_up_us; /* of the last one */
    uint64_t cleaned_us;  /* `root`: when it last removed a name in the end */
};

/* desk_files.c */
void desk_files_act(struct server *server);
void desk_files_told(struct server *server, unsigned at, enum node_op op,
                     const struct node_reply *reply);
/* All is closed and removed. */
void desk_files_wind_down(struct server *server);

/* oracles_files.c */
struct files_oracle;
void files_oracle_destroy(struct files_oracle *oracle); /* NULL is fine */
uint64_t files_top(const struct lock_table *table);
/* The first server has applied a command. `counts`: its session has not ignored it. */
void oracle_files_entry(struct sim *sim, const struct lock_table *table,
                        const struct command *command, const struct command_result *result,
                        bool counts);
/* A node is about to make a name. Sometimes it does not learn in time that it has. */
void files_maybe_deafen(struct server *server, bool ends_session);
/* Whether programs neither remove nor write just now, so that a name is unchanged when it is
 * undone. */
bool files_are_spared(struct sim *sim);
/* How often a contended name has changed so far. */
size_t oracle_name_version(struct sim *sim, uint64_t name);
/* A program is told that its name leads to an inode, 0: to none. Returns the epoch of that: how
 * often programs had removed or replaced the name by then. */
uint64_t oracle_name_seen(struct server *server, const struct program *program, uint64_t inode);
/* Whether the node of a program says just now that it holds its lock. */
bool oracle_program_holds(struct server *server, const struct program *program);
void oracle_program_enters(struct server *server, const struct program *program);
/* A command has succeeded that was asked for after all names were given up. */
void oracle_names_undone(struct server *server);
bool oracle_no_files_left(struct sim *sim, char *ret_why, size_t why_size);

#endif
