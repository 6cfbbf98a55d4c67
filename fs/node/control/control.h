/*
 * Control files: the files whose text lockfs generates, such as `token` and `holders` in each lock
 * directory, and `status`, `metrics` and `events` in `.lockfs`.
 *
 * Long files are *rendered* a few lines at a time, so that no read blocks the event loop. Each open
 * control file has a *reader*, which keeps its position.
 */
#ifndef FS_NODE_CONTROL_CONTROL_H
#define FS_NODE_CONTROL_CONTROL_H

#include "entry_points.h"
#include "fs/base/json.h"
#include "fs/node/inflight/inflight.h"

/* A reader's position among the per-job samples of `metrics`. */
struct job_metrics_cursor {
    uint32_t family;
    uint32_t jobs; /* how many jobs have been visited for this metric family */
    uint64_t job;  /* the id of the last job visited */
    bool has_help; /* the family's HELP and TYPE lines have been rendered */
};

enum tree_part { TREE_PART_HEAD, TREE_PART_HOLDERS, TREE_PART_WAITERS };

/* A reader's position in the tree of locks, for `all-holders` and `locks`. */
struct tree_cursor {
    /* The ids on the path from the starting lock to the current one. */
    uint64_t locks[LIMIT_DEPTH + 1];
    uint32_t depth;
    enum tree_part part;
};

/* The state of reading a control file, which is rendered line by line. */
struct reader {
    uint64_t offset; /* position in the file of the next byte to be read */
    /* Identifies the last line that was rendered. For `events`, it is the position of the next line
     * in the event ring. */
    uint64_t key;
    uint64_t run;     /* for `jobs`: the last rendered run of the job whose id is `key` */
    size_t line_len;  /* the number of bytes in the reader's buffer */
    size_t line_used; /* how many of those `line_len` bytes have been read */
    bool started;
    bool has_head; /* the header lines have been rendered */
    bool ended;
    bool answers;   /* for `members`: a command was written, and reads return its result */
    bool pauses;    /* end the current read early, and continue in the next one */
    uint32_t steps; /* how many more locks or events the current read may visit */
    uint64_t start; /* the starting point that was written to `history` or `locks`, or 0 */
    struct backup_cursor backup;
    struct job_metrics_cursor job_metrics;
    struct tree_cursor tree;
};

struct recent_kill {
    uint64_t lock;
    int64_t time_ms;
    size_t public_len; /* length of the part of `labels` that is shown even for a private lock */
    char labels[LIMIT_MEMBER_NAME_BYTES + LIMIT_METRICS_PATH_BYTES + LIMIT_FENCE_PROCESSES_BYTES +
                128];
};

struct fence_counts {
    uint64_t resumes;
    uint64_t kills[FENCE_CAUSES];
    uint64_t all_kills;
    struct recent_kill recent[LIMIT_METRICS_KILLS]; /* ring buffer of the latest kills */
};

/* The state that the control files share, which `requests->control` points to. */
struct control_part {
    struct fence_counts fenced;
    /* This worker has completed a live restart, so the previous worker has reported none of the
     * events that follow. */
    bool took_over;
    int64_t started_ms; /* the wall-clock time at which the node started */
    /* The wall-clock time at which this node last saw any setting change, or may have missed a
     * change. It is the mtime of the files that show a lock's settings. */
    int64_t settings_ms;
    /* Counts the reads of `.lockfs/backup`, to give each a unique struct node_backup_ticket. */
    uint64_t backup_tasks;
    /* A buffer of LIMIT_CONTROL_LINE_BYTES per reader, in the reader's slot. */
    struct slab reader_lines;
    char *line; /* scratch buffer of LIMIT_CONTROL_LINE_BYTES for rendering a line */
};

/* Returns the buffer with the text that was last rendered for a reader. */
static inline char *control__line_of(const struct requests *requests, const struct reader *reader)
{
    const size_t offset = (size_t)((const char *)reader - requests->readers.items);
    return slab_at(&requests->control->reader_lines, (uint32_t)(offset / sizeof *reader));
}

/* How a line names the file of a claim. */
enum naming {
    NAMING_IN_LOCK,
    NAMING_FROM_ROOT,
    NAMING_LISTED, /* like NAMING_IN_LOCK, with the extra leading columns of `.lockfs/locks` */
};

/* The inputs for rendering a control file. */
struct rendering {
    const struct requests *requests;
    const struct lock_view *lock; /* the lock that contains the file; the root for `.lockfs` */
    struct reader *reader;
    uint64_t own_token; /* for `token`: the caller's own token, or 0 if it is no holder */
    const struct node_request *request; /* identifies the caller, for permission checks */
    enum naming naming;
};

/* Adds the whole text of a file, which has at most LIMIT_CONTROL_LINE_BYTES. */
typedef void control_show(const struct rendering *file, struct text *text);
/* Adds the line after `file->reader->key`, and advances the key. Returns false at the end. */
typedef bool control_next_line(const struct rendering *file, struct text *line);
/* Handlers for READ and WRITE. They return 0 if they have replied or arranged for a later reply,
 * and otherwise a negative errno. */
typedef int control_read(struct requests *requests, const struct node_request *request,
                         struct reader *reader);
typedef int control_write(struct requests *requests, const struct node_request *request,
                          const struct handle *handle);

/* control_files.c */
/* These serve LOOKUP, GETATTR, READ and WRITE, and return 0 or a negative errno. A GETATTR or READ
 * of a long list of claims may need more work than one step allows, and then returns -EINPROGRESS.
 * The caller must save the result of control__rest_of() at once, and pass it in a later step. */
int control__lookup(struct requests *requests, const struct node_request *request,
                    enum control control);
int control__getattr(struct requests *requests, const struct node_request *request);
int control__read(struct requests *requests, const struct node_request *request,
                  struct handle *handle);
int control__write(struct requests *requests, const struct node_request *request,
                   struct handle *handle);
struct node_request control__rest_of(const struct requests *requests,
                                     const struct node_request *request);

/* per_lock_files.c */
control_next_line control__next_of_token;
control_next_line control__next_holder;
control_next_line control__next_waiter;
control_write control__check_token;
control_write control__write_setting;
/* Whether the answer to a request about `token` depends only on the caller's own claims, and so
 * needs no linearizable read. */
bool control__is_own(const struct requests *requests, const struct node_request *request);

/* all_locks.c */
control_show control__show_index;
control_next_line control__next_of_locks;
control_next_line control__next_of_all_holders;

/* backup_file.c */
control_read control__read_backup;
/* Answers a request in REQUEST_BACKING_UP with `error`, or with `text` if `error` is 0. */
void control__end_backup_read(struct requests *requests, struct request *request, int error,
                              struct span text);
void control__close_backup(struct requests *requests, const struct handle *handle);

/* fence_pages.c */
/* Renders one page of the extended attribute that lists which holders of a lock this node would
 * pause or kill if their claims were in doubt. `name` selects the page, and must not be empty.
 * Returns false if `name` is invalid or the caller may not read the page. */
bool control__add_fence_page(const struct requests *requests, const struct node_request *request,
                             uint64_t lock, struct span name, struct text *text);

/* history_file.c */
control_show control__show_history_head;
control_next_line control__next_of_history;

/* lockfs_directory.c */
control_read control__read_events;
/* Copies the next bytes of `.lockfs/events` for a reader, without replying. Returns how many. */
size_t control__take_events(const struct requests *requests, struct reader *reader, uint64_t offset,
                            char *buffer, size_t size);
control_show control__show_settings;
control_write control__write_settings;
control_show control__show_status;

/* metrics.c */
control_next_line control__next_metric;

/* health.c */
struct voter_counts {
    uint64_t all;
    uint64_t quorum;
    uint64_t working;
    uint64_t by_disk[DISK_HANGS + 1]; /* the voters that are up, by enum disk_health */
    /* The number of members, voters or not, whose clock runs too fast or too slow according to
     * session_clock_is_wrong(). */
    uint64_t wrong_clocks;
};

enum zone_loss { ZONES_UNUSED, ZONE_LOSS_SURVIVED, ZONE_LOSS_FATAL };

/* The time since this node last knew that it had applied all committed entries. */
uint64_t control__age_ms(const struct requests *requests);
struct voter_counts control__count_voters(const struct requests *requests);
/* Whether a quorum of voters is up, but disks in the state `disk` leave too few of them able to
 * write. Such voters still answer heartbeats, so leases are renewed, and nothing else reveals that
 * commits are impossible. */
bool control__disks_stop_commits(const struct requests *requests, enum disk_health disk);
/* Whether this node is a follower that gets no results because its own disk is too full to store
 * the log. */
bool control__waits_for_room(const struct requests *requests);
/* Whether a request has timed out, or hanging disks keep a quorum from committing. */
bool control__is_stalled(const struct requests *requests);
/* Whether fs/node/requests/unfenceable.c refuses locks that have the cluster's settings, because
 * the daemon cannot identify callers, or because its fencer is missing. */
bool control__lacks_descriptors(const struct requests *requests);
bool control__needs_fencer(const struct requests *requests);
/* Determines whether a quorum of working voters would remain after the loss of any one zone.
 * Members without a zone count as one zone. `ret_zone` gets the zone with the most working
 * voters. */
enum zone_loss control__weigh_zone_loss(const struct requests *requests,
                                        char ret_zone[LIMIT_ZONE_BYTES + 1]);
uint64_t control__us_since(const struct requests *requests, int64_t stamp_ms);
/* Adds a JSON line of the kind "stale" if no quorum has confirmed the current read. */
control_show control__show_stale;

/* members_file.c */
control_next_line control__next_member;
control_write control__write_members;
/* If a command that was written to `.lockfs/members` through this handle has no result yet, sets
 * its result to an error message. Call this after a live restart, which discards unfinished
 * commands. */
void control__fail_member_task(struct requests *requests, const struct handle *handle);
/* Reads the result of the last command that was written to `.lockfs/members`. */
control_read control__read_answer;

/* jobs_file.c */
control_next_line control__next_of_jobs;
control_write control__write_jobs;
/* Whether a job's run has not ended, but its claim has expired. Such a run may still resume. */
bool control__run_is_expired(const struct requests *requests, const struct run *run);
/* Adds the job's line of `.lockfs/jobs`, extended by what `lockfs run` needs. */
void control__add_job_progress(const struct requests *requests, const struct node_request *request,
                               const struct job *job, struct text *line);

/* fence_metrics.c */
void control__count_fenced(struct requests *requests, const struct command *command);
void control__add_fence_metrics(const struct requests *requests, struct text *text);

/* job_metrics.c */
/* Adds the next per-job sample of the metrics. Returns false at the end. */
bool control__next_job_metric(const struct requests *requests, struct job_metrics_cursor *cursor,
                              struct text *line);

/* prometheus_format.c */
/* Adds the name and labels of a Prometheus sample, but not its value. Pass `help` for the first
 * sample of a family, to add the HELP and TYPE lines. `help` and `labels` may be NULL. */
void control__begin_sample(struct text *text, const char *type, const char *name, const char *help,
                           const char *labels);
void control__add_sample(struct text *text, const char *type, const char *name, const char *help,
                         const char *labels, uint64_t value);
/* Adds the escaped value of a Prometheus label, without quotes. Returns false if it was truncated
 * to `room` bytes. */
bool control__add_label_value(struct text *text, struct span value, size_t room);

/* json_lines.c */
/* Starts a JSON object with the member "kind" at the end of `lines`. It becomes part of `lines`
 * with control__end_json(). */
struct json control__begin_json(const struct text *lines, const char *kind);
void control__end_json(struct json *json, struct text *lines);

/* claim_lines.c */
/* In `.lockfs/locks`, begins a line with `word` and the path of the lock. */
void control__add_place(const struct rendering *file, struct text *line, const char *word);
/* Adds a claim or a waiter as a line of `holders` and `waiters`. */
void control__add_claim(const struct rendering *file, struct text *line,
                        const struct claim_view *view);
void control__add_lockfile(const struct rendering *file, struct text *line,
                           const struct lockfile_view *view);
void control__add_delay(const struct rendering *file, struct text *line,
                        const struct delay_view *delay);
/* Whether the caller could read `holders` of a lock. */
bool control__may_read_holders(const struct requests *requests, const struct node_request *request,
                               uint64_t id);
/* Whether the caller may see a job or an event of the user `uid` in a lock. */
bool control__may_see(const struct requests *requests, const struct node_request *request,
                      uint32_t uid, uint64_t lock);
/* Returns the latest known name of a member, or NULL. This works without a quorum. */
const char *control__node_name(const struct requests *requests, uint64_t id);
/* Adds the name of a member, or its id if it has no name. */
void control__add_node(const struct requests *requests, struct text *text, uint64_t id);
/* Adds the name of the node that holds a claim. For a manual claim (`lockfs lock`), that is the
 * node through which the claim was last taken or renewed. */
void control__add_claim_node(const struct requests *requests, struct text *text,
                             const struct claim_view *view);
/* Returns "shared", "exclusive" or "manual". */
const char *control__claim_mode(const struct claim_view *view);

/* events.c */
/* These write `.lockfs/events` and update the metrics. Call the first before a command is applied,
 * the second for its result, and the third for each of its effects. */
void control__record_command(struct requests *requests, const struct command *command);
void control__record_result(struct requests *requests, const struct command *command,
                            const struct command_result *result);
void control__record_effect(const struct command_context *context, const struct effect *effect);

#endif
