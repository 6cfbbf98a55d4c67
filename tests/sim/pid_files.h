/*
 * The profile `pid-files`: scripts that put a PID under a lockfile's name in all the usual ways,
 * and programs that only store data under such names (rule C21). Each is a worker of fences.h, so
 * the fencer can pause and kill it.
 */
#ifndef TESTS_SIM_PID_FILES_H
#define TESTS_SIM_PID_FILES_H

#include "fences.h"

enum { PID_NAMES = 7, PID_TEXT_BYTES = 48 };

/* How the programs that share a name exclude each other. */
enum pid_custom {
    BY_PID = 1,
    BY_LOCKED_PID = 2, /* by the PID too, but some also flock the file for a while */
    BY_FLOCK = 4,      /* by flock, and the PID is only information */
    BY_DIRECTORY = 8,  /* by mkdir of the file's directory, of which each machine has its own */
};

struct pid_name {
    const char *text;
    enum pid_custom custom;
    bool is_in_files;
    bool needs_pattern; /* only the setting `lockfiles` makes it a lockfile's name */
};

extern const struct pid_name pid_names[PID_NAMES];

enum pid_step {
    DO_WORK, /* ends every recipe */
    DO_REMOVE,
    DO_RMDIR,
    DO_MKDIR,
    DO_CREATE, /* with O_EXCL */
    DO_TRUNCATE,
    DO_OPEN,
    DO_OPEN_TEMPORARY,
    DO_OPEN_GUARD, /* another file, which the script locks first */
    DO_LOCK_GUARD,
    DO_LOCK,
    DO_UNLOCK,
    DO_WRITE,
    DO_APPEND,
    DO_WRITE_MORE, /* data after the PID */
    DO_RENAME,
};

enum pid_text {
    TEXT_PID,
    TEXT_LABELLED,
    TEXT_AFTER_HOST,
    TEXT_PID_AND_DATA,
    TEXT_PID_1, /* the script is the first process of a container */
    TEXT_UNRELATED_PID,
    TEXT_DATA,
};

struct pid_recipe {
    unsigned customs; /* on which names it is used, as bits of enum pid_custom */
    unsigned weight;
    enum pid_text text;
    enum pid_step steps[6];
};

/* What the manual says about a file, or about the script that has written it. */
enum pid_promise {
    PROMISED_ORDINARY,
    PROMISED_NOTHING, /* it may be a lockfile or not; the profile `holders` has the finer rules */
    PROMISED_LOCKFILE,
};

/* A script's number is its start time and its group id, so the oracle finds it from a log entry. */
struct pid_script {
    const struct pid_recipe *recipe;
    unsigned done; /* steps of the recipe */
    unsigned name;
    uint64_t node;
    uint8_t boot_id[BOOT_ID_BYTES];
    uint32_t pid;
    char text[PID_TEXT_BYTES];
    bool has_container;
    bool has_helper;       /* a subshell writes for it, and mv(1) renames */
    bool began_upgraded;   /* its node knew from the start that no member has format 15 */
    bool missed_pattern;   /* its node knew no pattern when it asked to create or rename */
    bool is_in_doubt;      /* a request has failed, but may still take effect */
    uint64_t guard;        /* the inode of DO_OPEN_GUARD */
    const char *spared_as; /* why lockfs must not stop it for a lockfile; NULL if it may */

    /* The oracle derives the remaining members from the log. */
    enum pid_promise promise;
    bool was_holder; /* its file may have been a lockfile after one of its writes */
    bool has_locked;
};

struct pid_world {
    struct pid_script *scripts; /* index 0 means "none" */
    size_t scripts_count, scripts_capacity;
    uint32_t last_pids[SIM_SERVERS_MAX];
    uint64_t unused_until_us[PID_NAMES]; /* until then no script begins on a name */

    /* The oracle derives the remaining members from the log. */
    struct pid_file {
        uint64_t inode;
        char text[PID_TEXT_BYTES];
        enum pid_promise promise;
        size_t writer;
        uint64_t record;    /* the id of the writer's holder record */
        bool has_ended;     /* its node has reported the writer's exit */
        bool was_exclusive; /* the name was created with O_EXCL */
        uint64_t creator;   /* the node that did so or took it over, until another one writes */
    } files[PID_NAMES];
    bool has_pattern;
    struct sparse origins; /* by inode, also after its removal */
    struct sparse locked;  /* by lock number: whether anybody has asked for that lock */
};

/* callers_pid_files.c */
struct pid_world *pid_world_of(struct sim *sim);
void pid_world_destroy(struct pid_world *world); /* accepts NULL */
void pid_files_configure(struct server *server, struct node_config *config);
uint64_t pid_files_look_up(const struct lock_table *table, unsigned name);
bool pid_script_does(const struct pid_script *script, enum pid_step step);
void pid_script_daemon_gone(struct server *server, const struct worker *worker);
void pid_script_act(struct server *server, struct worker *worker);
void pid_script_reply(struct server *server, struct worker *worker, const struct node_reply *reply);

/* oracles_pid_files.c */
/* Checks a command when the first server applies it. `counts` is false for a duplicate. */
void oracle_pid_files_entry(struct sim *sim, const struct lock_table *table,
                            const struct command *command, int error, bool counts);
/* Called when the fencer pauses or kills a worker because of a lockfile. */
void oracle_stopped_for_lockfile(struct server *server, const struct worker *worker);
bool oracle_pid_files_are_free(struct sim *sim, char *ret_why, size_t why_size);

#endif
