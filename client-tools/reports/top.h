/*
 * Computes what `lockfs top` shows and how it reacts to keys, without using a terminal, a clock or
 * a mount. Lock names are printable ASCII, since the control files escape everything else as \ooo.
 * Commands, users and reasons may be UTF-8.
 */
#ifndef TOP_H
#define TOP_H

#include "client-tools/control/lock_list.h"

#define TOP_WIDTH_MAX 512

enum top_file { TOP_LOCKS, TOP_STATUS, TOP_MEMBERS, TOP_METRICS, TOP_FILES };

/* The contents of the files in `.lockfs`, indexed by enum top_file. */
struct top_texts {
    char *of[TOP_FILES]; /* top_read() takes ownership of TOP_LOCKS, and sets it to NULL */
};

/* One lock: a lock directory with a limit, or a file in a directory where each file is a lock. */
struct top_lock {
    const char *directory;
    const char *file; /* NULL if the directory itself is the lock */
    struct rows holders;
    struct rows waiters;
    size_t standbys;   /* how many of the waiters are standbys */
    uint64_t held_s;   /* the age of the oldest claim */
    uint64_t waited_s; /* the longest wait, not counting standbys */
    uint64_t token;    /* the highest token among the holders */
    bool deadlock;
};

enum top_counter { TOP_GRANTS, TOP_RELEASES, TOP_LOSSES, TOP_WAITS, TOP_COUNTERS };

struct top {
    struct lock_list list;
    struct top_lock *locks;
    size_t locks_count;
    uint64_t counters[TOP_COUNTERS];
    double rates[TOP_COUNTERS]; /* per second; negative if not known yet */
    struct node_status status;
    char members[200]; /* a summary such as "3 voters; down: c" */
};

enum top_sort { TOP_BY_WAIT, TOP_BY_AGE, TOP_BY_QUEUE, TOP_BY_NAME, TOP_SORTS };

struct top_view {
    enum top_sort sort;
    char filter[64];
    char selected[600]; /* the name of the selected lock */
    size_t first;       /* the first lock on the screen */
    bool queue;         /* the queue of the selected lock is shown */
    bool filtering;     /* the user is typing a filter */
    bool asking;        /* the prompt to break the selected lock is open */
    uint64_t asked;     /* the selected lock's token when the prompt to break it was opened */
    char message[200];
};

/* Parses the texts in place. Rates are computed relative to `before`, which was read `elapsed_ms`
 * ago and may be NULL. Returns false if out of memory. */
bool top_read(struct top *ret_top, struct top_texts *texts, const struct top *before,
              int64_t elapsed_ms);
void top_free(struct top *top);

enum top_look { TOP_PLAIN, TOP_BOLD, TOP_REVERSE };

struct top_line {
    char text[TOP_WIDTH_MAX];
    enum top_look look;
};

/* Draws `height` lines of at most `width` columns, and scrolls to keep the selected lock visible. A
 * `height` of 0 lists all locks that fit in `lines`. `problem` says why the data is stale, or is
 * NULL. Returns the number of lines. */
size_t top_draw(struct top *top, struct top_view *view, const char *problem, int width, int height,
                struct top_line *lines, size_t lines_max);

enum top_key { TOP_KEY_UP = 256, TOP_KEY_DOWN, TOP_KEY_ENTER, TOP_KEY_BACKSPACE, TOP_KEY_ESCAPE };
enum top_action { TOP_STAY, TOP_QUIT, TOP_BREAK };

/* Handles a key. Returns TOP_BREAK if the caller is to break the selected lock. */
enum top_action top_press(const struct top *top, struct top_view *view, int key);
/* Returns the selected lock, or NULL if there is none. */
const struct top_lock *top_selected(const struct top *top, const struct top_view *view);

#endif
