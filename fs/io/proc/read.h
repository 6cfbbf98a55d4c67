/*
 * The finder's first step: reading the processes and their descriptors from /proc into struct
 * facts. It decides nothing, and changes no process.
 *
 * A pass consists of read_begin_pass() and read_finish_pass(), and serves all fences together. It
 * reads only what is new or wanted again, and leaves to the next pass what it has no time for.
 */
#ifndef FS_IO_PROC_READ_H
#define FS_IO_PROC_READ_H

#include <sys/types.h>

#include "facts.h"

/* What the fences together need from a pass, besides what read_wants() has asked for. */
struct read_needs {
    /* Processes that started before this time cannot have inherited a fenced file, so their
     * descriptors are not read. */
    uint64_t oldest_start;
    /* Facts from before these passes are too old. */
    uint64_t since_pass[FACT_KINDS];
    /* Descriptors from before this pass are read again too, but only after everything else. */
    uint64_t refresh_pass;
    /* The time for reading the status of processes, and for each of the two kinds of descriptors:
     * those that read_wants() has asked for, and the others. */
    uint64_t status_ms, descriptors_ms;
};

/* What the reader has yet to read, in increasing order of importance. */
enum lack {
    LACKS_NOTHING,
    LACKS_OTHERS, /* only what other users or a hung filesystem can delay */
    LACKS_OWN,    /* processes of the user in question */
};

/* Initialize this to zeros, and set the first three fields. */
struct reader {
    uint64_t device; /* st_dev of the mount */
    bool has_kcmp;
    /* Whom the fencer may signal. `lockfs status` predicts what a fencer would do, and cannot find
     * that out by trying. */
    enum read_rights { RIGHTS_OURS, RIGHTS_ALL, RIGHTS_ROOT_ONLY } rights;
    uint32_t daemon; /* the PID of a process of the daemon, or 0 */

    struct facts facts;
    bool is_behind; /* the last pass ran out of time */
    uint64_t reads; /* how many processes and descriptors have been read so far */

    bool is_listed; /* the last pass could list /proc */
    /* The pass of the oldest needed fact, for each user (facts_quota_of()), for all of them, and
     * for the processes that matter to other ordinary users too. */
    uint64_t oldest_of_user[LIMIT_FINDER_USERS][FACT_KINDS];
    uint64_t oldest[FACT_KINDS], oldest_common[FACT_KINDS];
    /* The child process that reads /proc/PID/maps, because that can block. */
    struct scanner {
        pid_t pid; /* 0 if none is running */
        int pipe;
        uint64_t pass;    /* in which it was started */
        uint32_t current; /* the PID of the process that it is reading */
    } scanner;
};

/* Has later passes look for the descriptors of a file, until read_unwatch_file() has been called
 * as often. Returns NULL if memory runs out. */
struct seen_file *read_watch_file(struct reader *reader, uint64_t inode);
void read_unwatch_file(struct reader *reader, struct seen_file *file);

/* Returns whether a fact of a process is from before `pass`. If so, it will be read ahead of the
 * facts of other processes. `process` may be NULL. */
bool read_wants(struct seen_process *process, enum fact fact, uint64_t pass);

/* Lists /proc, so that read_wants() can be called for new processes too. Only root then has
 * separate quotas, and the caller adds the users who should get theirs first. */
void read_begin_pass(struct reader *reader);
void read_finish_pass(struct reader *reader, const struct read_needs *needs);

/* Returns whose processes still have facts from before `since_pass`, as seen by the user `uid`. */
enum lack read_lack(const struct reader *reader, uint32_t uid,
                    const uint64_t since_pass[FACT_KINDS]);

/* Reads the status of one process outside of a pass. Returns whether it is known to be alive. */
bool read_status_now(struct reader *reader, struct seen_process *process);
/* Reads what decide_why_spared() needs to know about the holder of a lockfile, which the caller has
 * just identified in `process->process`. Returns false if that fails. */
bool read_holder_status(struct seen_process *process);
/* Whether the process still has its PID and its users. This is much cheaper than reading its
 * status, which it does only if in doubt. */
bool read_is_unchanged(struct reader *reader, struct seen_process *process);

/* Frees the entries of the processes that are not traced. No file or process tree may be left. */
void read_forget(struct reader *reader);

#endif
