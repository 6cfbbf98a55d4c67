/*
 * The data that the web page shows. Each "source" caches the JSON output of one `lockfs` subcommand
 * for all browsers.
 *
 * The web server never accesses the mount itself, but runs the tool as a child process (a
 * "reading"). A call on the mount may block for a long time, and a process cannot even exit while
 * the daemon is handling one of its requests.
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

/* One execution of a `lockfs` subcommand. */
struct reading {
    pid_t pid;             /* 0 if the subcommand is not running */
    int pipes[PIPE_COUNT]; /* its stdout and stderr; -1 once closed */
    int64_t began_ms;
    struct bytes output;
    char messages[WEB_MESSAGE_BYTES + 1];
};

struct source {
    const char *name;
    struct reading reading;
    int64_t interval_ms;

    /* The last usable output. Unused for the history, whose subcommand keeps running. */
    struct bytes text;
    uint64_t version;     /* incremented when `text` changes or the history restarts; initially 0 */
    int64_t text_wall_ms; /* the wall-clock time to which the ages in `text` refer */
    int64_t current_ms;   /* when `text` was last known to be up to date; 0 if never */

    /* Whether the last execution failed, and what it wrote to stderr. */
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
/* Starts the subcommands that are due, when a browser asks. Nothing else starts them, so a page
 * that nobody watches costs the cluster nothing. */
void sources_want(struct sources *sources);

enum { SOURCES_POLLS = SOURCE_COUNT * PIPE_COUNT };

/* Fills in the pipes to poll, and returns the timeout for poll(2). The caller must also wake up on
 * SIGCHLD. */
int sources_prepare_poll(const struct sources *sources, struct pollfd ret_polls[SOURCES_POLLS]);
/* Reads the available output of the subcommands, and reaps those that have exited. Never blocks. */
void sources_advance(struct sources *sources);

/* Adds a JSON object for each source, with its version, its age and any error messages. */
void sources_print_json(struct json *json, const struct sources *sources);
/* Returns complete lines of the history, starting at byte `from`, which must be the start of a
 * line. The result is empty at or after the end. */
struct span sources_history(const struct sources *sources, uint64_t from);

#endif
