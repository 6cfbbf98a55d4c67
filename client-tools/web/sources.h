/*
 * What the page shows: the output of five subcommands of `lockfs`, which all browsers share.
 *
 * Each reading is a process of its own. A call to the mount may block for long, and a process
 * cannot even exit while the daemon has a request of it. The server itself never touches the mount.
 */
#ifndef SOURCES_H
#define SOURCES_H

#include <poll.h>
#include <sys/types.h>

#include "fs/base/json.h"
#include "web_limits.h"

enum source_id {
    SOURCE_STATUS,
    SOURCE_MEMBERS,
    SOURCE_LOCKS,
    SOURCE_JOBS,
    SOURCE_HISTORY,
    SOURCE_COUNT
};
enum { PIPE_OUTPUT, PIPE_MESSAGES, PIPE_COUNT };

struct bytes {
    char *data;
    size_t len;
    size_t size;
};

/* A run of the tool. */
struct reading {
    pid_t pid;             /* 0: none is under way */
    int pipes[PIPE_COUNT]; /* -1: closed */
    int64_t began_ms;
    struct bytes output;
    char messages[WEB_MESSAGE_BYTES + 1];
};

struct source {
    const char *name;
    struct reading reading;
    int64_t interval_ms;

    /* The last usable output. The history has none, because its reading goes on. */
    struct bytes text;
    uint64_t version; /* grows when `text` changes, or the history begins anew; 0: no text yet */
    int64_t text_wall_ms; /* the ages in `text` count from then */
    int64_t current_ms;   /* when `text` was last known to be right; 0: never */

    /* How the last reading has ended. */
    bool has_failed;
    char messages[WEB_MESSAGE_BYTES + 1];
};

struct sources {
    const char *tool;
    const char *mount;
    int64_t wanted_ms;
    struct source all[SOURCE_COUNT];
};

void sources_init(struct sources *sources, const char *tool, const char *mount);
/* Begins the readings that are due. Only this does, so an unwatched page costs the cluster nothing.
 */
void sources_want(struct sources *sources);

enum { SOURCES_POLLS = SOURCE_COUNT * PIPE_COUNT };

/* Fills in what to wait for, beside SIGCHLD. Returns the timeout for poll(2). */
int sources_prepare_poll(const struct sources *sources, struct pollfd ret_polls[SOURCES_POLLS]);
/* Takes what the readings have written, and completes those that have ended. It never blocks. */
void sources_advance(struct sources *sources);

/* Adds an object for each source, which tells what there is to fetch and how old that is. */
void sources_print_json(struct json *json, const struct sources *sources);
/* Whole lines of the history, from a byte that begins one. It is empty at or behind the end. */
struct span sources_history(const struct sources *sources, uint64_t from);

#endif
