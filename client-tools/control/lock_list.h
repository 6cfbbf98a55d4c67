/*
 * Parses `.lockfs/locks`, which lists locks with their holders and waiters.
 * fs/node/control/all_locks.c writes that file.
 */
#ifndef LOCK_LIST_H
#define LOCK_LIST_H

#include "rows.h"

struct listed_lock {
    char *path; /* relative to the mount point, such as "/" or "/a/b"; with \ooo escapes */
    /* NULL if the daemon lists the lock's holders and waiters. If it hides them from this user,
     * `closed` is a string that is the same for all locks with the same owner, group and mode. */
    const char *closed;
    bool is_unlimited;
    struct rows holders; /* this and `waiters` point into the list's `rows` */
    struct rows waiters;
};

struct lock_list {
    struct listed_lock *locks; /* a lock comes before the locks nested in it */
    size_t count;
    struct rows rows; /* the holders and waiters of all locks; owns the text */
    uint64_t age_ms;  /* how out of date the list may be, as reported by the daemon */
};

/* Parses `text`, which must come from malloc(3), and takes ownership of it. Returns 0 or
 * -ENOMEM. */
int lock_list_parse(char *text, struct lock_list *ret_list);
/* Reads a list of locks. If `below` is NULL, the list has the locks in use, as this node knows
 * them. Otherwise it has the lock at the path `below` and all locks nested in it, whether in use or
 * not, and the read needs a quorum. Returns 0 or a negative errno. */
int lock_list_read(const char *mount, const char *below, struct lock_list *ret_list);
/* Frees the list. This is also safe after reading or parsing has failed. */
void lock_list_free(struct lock_list *list);

#endif
