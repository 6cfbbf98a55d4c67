/*
 * lockfs break: revokes the claims on a lock, and waits until it is free. A revoked claim ends when
 * the holder's node confirms the loss, or else after its TTL and the lock's delay.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "break_report.h"
#include "client-tools/control/lock_path.h"
#include "client-tools/control/rows.h"
#include "client-tools/control/settings.h"
#include "client-tools/subcommands.h"
#include "fs/base/text.h"
#include "fs/lockfs.h"

struct options {
    const char *path;
    uint64_t token;  /* the claim to break; 0 means all */
    int64_t wait_ms; /* --timeout; if negative, it is derived from the TTL */
    bool force;
    bool dead;
};

static bool take_token(const char *option, const char *value, void *target)
{
    struct options *options = target;

    return (parse_number(value, &options->token) && options->token > 0) ||
           option_refuse(option, value, "is not a token");
}

static const struct option_row option_rows[] = {
    {"token", 0, "TOKEN", "break only the claim with this token", .take = take_token},
    {"timeout", 'w', "TIME", "how long to wait for the lock to become free, such as 2h",
     SETS_DURATION(struct options, wait_ms)},
    {"dead", 0, NULL,
     "declare the holder's machine dead, and free the lock at once. If it is in fact running, the "
     "lock will have two holders. Needs root on a voter or a spare",
     SETS_FLAG(struct options, dead)},
    {"force", SETS_FLAG(struct options, force)}, /* only for the older `lockfs release --force` */
    {0},
};

const struct syntax break_syntax = {
    .usage = "Usage: lockfs break [options] PATH\n"
             "Take a lock away from its holders. PATH is a lock directory or a file.\n"
             "\n"
             "With fencing, the holders are killed first, and this command names them.\n"
             "Without it their open files fail, but they may keep working, so only a resource\n"
             "that checks tokens is safe from them. A manual lock, or a lockfile that is not\n"
             "fenced, ends at once, and its holder is not told.\n"
             "\n"
             "If any other holder's node is down, its lock is free after the TTL and delay.\n"
             "This command prints how long that takes, and waits if it is a minute or less.\n"
             "An empty file that nobody holds is removed. 'lockfs log' shows who broke a lock.\n",
    .options = option_rows,
    .notes = "Example: lockfs break /locks/nightly.lock\n"
             "\n"
             "Exit status: 0 done, 64 usage error, 66 no such lock or not held, 69 lockfs\n"
             "unavailable, 75 not free yet, 77 permission denied. Root may break any lock.\n"
             "The owner of a lock may break only their own processes and manual locks.\n",
    .argument = "path",
};

enum {
    /* How long a holder's node has to confirm a revocation before --dead declares it dead. */
    CONFIRM_MS = 1000,
    /* After this time the user is told what the command waits for. */
    REPORT_MS = 2000,
    /* Without --timeout, the command waits for the TTL and the delay if they add up to at most
     * WAIT_MS_MAX. It always waits an extra SLACK_MS, for a node that is merely slow. */
    WAIT_MS_MAX = 60 * 1000,
    SLACK_MS = 5000,
    PAUSE_MS_MAX = 250,
};

/* The claims being revoked. They are addressed by token, through the `holders` file, because a
 * locked ordinary file may have been unlinked. */
struct breaking {
    const struct options *options;
    struct lock_path lock_path;
    int holders;
    uint64_t *tokens; /* the tokens of the revoked claims, in ascending order */
    size_t count;
    size_t manual_count; /* how many are manual claims, which have no process */
    struct break_report report;
    uint64_t lockfile; /* the inode number of a revoked lockfile, or 0 */
    uint64_t ttl_ms;   /* the longest TTL among the revoked claims */
    bool is_delayed;
    bool is_lost;       /* the lockfile was taken from its holder, but is locked */
    struct stat file;   /* the lockfile before it was broken; `st_nlink` is 0 if there was none */
    const char *advice; /* what to do about an ordinary file that was not removed, or NULL */
    char node[80];      /* a node that still has a revoked claim; empty if all have ended */
    char holder[400];   /* the command and user of that claim */
};

/* Prints the message for a negative errno, and returns the exit code. */
static int print_error(const struct breaking *breaking, int error)
{
    const struct options *options = breaking->options;

    if (error == -ENODATA && options->token != 0)
        print_message("%s: no holder with the token %" PRIu64, options->path, options->token);
    else if (error == -ENODATA && breaking->is_delayed)
        print_message("%s: the lock is not held, but nobody can take it until its delay is over; "
                      "the delay cannot be shortened",
                      options->path);
    else if (error == -ENODATA && breaking->advice != NULL)
        print_message("%s: the lock is not held, and %s", options->path, breaking->advice);
    else if (error == -EBUSY)
        print_message("%s: a lockfile in it is held; break that first", options->path);
    else if (error == -EPERM && options->dead)
        print_message("%s: only root on a voter or a spare may use --dead", options->path);
    else if (error == -EPERM && geteuid() != 0)
        print_message("%s: permission denied: only root may break that; the owner of a lock may "
                      "break only the owner's own processes and manual locks",
                      options->path);
    else
        print_message("%s: %s", options->path, explain_change(-error));
    return exit_code_of(-error);
}

/* Revokes the claim with the given token. Returns 0 or a negative errno, which is -ENODATA if the
 * claim has been released meanwhile. */
static int revoke_claim(struct breaking *breaking, uint64_t token)
{
    __u64 argument = token;

    /* Try LOCKFS_IOC_DEAD first, so that a caller who may not use --dead is refused before anything
     * is revoked. */
    if (breaking->options->dead && ioctl(breaking->holders, LOCKFS_IOC_DEAD, &argument) == 0)
        return 0;
    if ((breaking->options->dead && errno != EBUSY) ||
        ioctl(breaking->holders, LOCKFS_IOC_REVOKE, &argument) != 0)
        return -errno;
    if (argument > breaking->ttl_ms)
        breaking->ttl_ms = argument;
    return 0;
}

/* Finds the inode number of PATH. Returns 0 or a negative errno; -ENODATA if there is no file. */
static int find_inode(const struct breaking *breaking, uint64_t *ret_inode)
{
    struct stat status;
    const int error = lock_path_stat(&breaking->lock_path, breaking->lock_path.file, &status);

    if (error != 0)
        return error == -ENOENT ? -ENODATA : error;
    *ret_inode = status.st_ino;
    return 0;
}

/* Revokes the lockfile at the lock path if `kind` is LOCKFS_LOCKFILE, or removes the empty,
 * unlocked file there if it is LOCKFS_IDLE_FILE. Returns 0 or a negative errno, which is -ENODATA
 * if there is no such file by then. */
static int remove_file(struct breaking *breaking, __u64 kind)
{
    uint64_t inode = 0;
    int error = find_inode(breaking, &inode);

    if (error != 0)
        return error;
    __u64 argument = inode | kind;
    if (kind == LOCKFS_LOCKFILE) {
        error = revoke_claim(breaking, argument);
        breaking->lockfile = error == 0 && breaking->ttl_ms != 0 ? inode : 0;
        return error;
    }
    error = ioctl(breaking->holders, LOCKFS_IOC_FORCE, &argument) == 0 ? 0 : -errno;
    if (error != 0 && setting_keeps_files(&breaking->lock_path))
        breaking->advice = lock_path_advice(&breaking->lock_path, false);
    if (error == 0)
        print_message("%s: the lock was not held; removed the empty file", breaking->options->path);
    return error;
}

/* On a terminal, prints whose claim was revoked. A manual claim is always printed, since its holder
 * has no process that would notice. */
static void print_revoked(const struct breaking *breaking, const struct row *row)
{
    char words[ROWS_WORDS_BYTES];
    struct text text = {words, sizeof words, 0};

    if (!isatty(STDERR_FILENO) && !row_is_manual(row))
        return;
    row_describe(row, &text);
    row_describe_reason(row, &text);
    print_message("%s: revoked the claim of %.*s", breaking->options->path, (int)text.len, words);
}

/* Says whom the break of a lockfile will kill. The process with the PID may be a script that does
 * much more than the work for which the lockfile was taken. On a terminal, it also says who will
 * run on. */
static void print_victim(const struct breaking *breaking, const struct row *row)
{
    char words[ROWS_WORDS_BYTES];
    struct text text = {words, sizeof words, 0};

    if (!row_is_lockfile(row) || row->ended || (row->unfenced && !isatty(STDERR_FILENO)))
        return;
    if (geteuid() != 0 && !row_is_of_user(row, geteuid())) /* the break will be refused */
        return;
    row_describe(row, &text);
    print_message(row->unfenced ? "%s: breaking it will not stop %.*s"
                                : "%s: breaking it will kill %.*s and its descendants",
                  breaking->options->path, (int)text.len, words);
}

/* Says so if a lockfile is still there after its break. A successor's file has another mtime. */
static void print_if_kept(const struct breaking *breaking)
{
    const struct lock_path *lock = &breaking->lock_path;
    const struct timespec *before = &breaking->file.st_mtim;
    struct stat now;

    if (breaking->file.st_nlink == 0 || lock_path_stat(lock, lock->file, &now) != 0 ||
        now.st_mtim.tv_sec != before->tv_sec || now.st_mtim.tv_nsec != before->tv_nsec)
        return;
    print_message(
        breaking->is_lost
            ? "%s: the file is no longer protected, but was locked or waited for, and so was not "
              "removed"
            : "%s: the file is no longer protected, but stays; if its program does not "
              "remove a stale lock, remove the file, or its directory if that is the lock",
        breaking->options->path);
}

static int compare_tokens(const void *a, const void *b)
{
    const uint64_t *first = a;
    const uint64_t *second = b;

    return (*first > *second) - (*first < *second);
}

static int compare_others_first(const void *a, const void *b)
{
    const struct row *first = a;
    const struct row *second = b;
    const uid_t user = geteuid();
    const int by_user = row_is_of_user(first, user) - row_is_of_user(second, user);
    const int by_kind = row_is_manual(first) - row_is_manual(second);

    return by_user != 0   ? by_user
           : by_kind != 0 ? by_kind
                          : compare_tokens(&first->token, &second->token);
}

/* Revokes the claim selected by --token. Without that option, revokes all claims and any lockfile
 * at the lock path or, if there are none, tries to remove an empty file there. Returns 0 or a
 * negative errno, which is -ENODATA if nothing was held. */
static int revoke_claims(struct breaking *breaking)
{
    const uint64_t only = breaking->options->token;
    char path[PATH_MAX];
    struct rows rows;
    bool has_lockfile = false;

    if (!lock_path_join(&breaking->lock_path, "holders", path, sizeof path))
        return -ENAMETOOLONG;
    int error = rows_read(&breaking->lock_path, "holders", &rows);
    if (error != 0)
        return error;
    if (rows.count > 0)
        break_report_begin(breaking->options->path, &breaking->lock_path, &breaking->report);
    breaking->tokens = calloc(rows.count + 1, sizeof *breaking->tokens);
    if (breaking->tokens == NULL)
        error = -ENOMEM;
    else if ((breaking->holders = open(path, O_RDONLY | O_CLOEXEC | O_NOCTTY)) < 0)
        error = -errno;
    /* The caller may only be allowed to break their own claims. Start with those of other users, so
     * that a refusal leaves everything unchanged. */
    if (rows.count > 1)
        qsort(rows.rows, rows.count, sizeof *rows.rows, compare_others_first);
    for (size_t i = 0; i < rows.count && error == 0; i++) {
        const uint64_t token = rows.rows[i].token;
        breaking->is_delayed = breaking->is_delayed || rows.rows[i].kind == ROW_DELAY;
        has_lockfile = has_lockfile || row_is_lockfile(&rows.rows[i]);
        if (only == 0)
            print_victim(breaking, &rows.rows[i]);
        if (token == 0 || (only != 0 && token != only))
            continue;
        error = revoke_claim(breaking, token);
        if (error == 0) {
            breaking->tokens[breaking->count++] = token;
            breaking->manual_count += row_is_manual(&rows.rows[i]);
            print_revoked(breaking, &rows.rows[i]);
        } else if (error == -ENODATA) {
            error = 0;
        }
    }
    rows_free(&rows);
    if (breaking->tokens != NULL)
        qsort(breaking->tokens, breaking->count, sizeof *breaking->tokens, compare_tokens);
    if (error == 0 && has_lockfile && only == 0) {
        lock_path_stat(&breaking->lock_path, breaking->lock_path.file, &breaking->file);
        return remove_file(breaking, LOCKFS_LOCKFILE);
    }
    if (error == 0 && breaking->count == 0 && only == 0 && breaking->lock_path.file[0] != '\0')
        return remove_file(breaking, LOCKFS_IDLE_FILE);
    return error == 0 && breaking->count == 0 ? -ENODATA : error;
}

/* Whether the row is the lockfile that we revoked. The next holder's lockfile would have a
 * different inode number. */
static bool is_revoked_lockfile(const struct breaking *breaking, const struct row *row)
{
    uint64_t inode = breaking->lockfile;

    return inode != 0 && row_is_lockfile(row) && !row->lost &&
           row_is_of(row, &breaking->lock_path) && find_inode(breaking, &inode) != -ENODATA &&
           inode == breaking->lockfile;
}

/* Reads `holders` to find out whether a revoked claim still exists, and whether the lock is in its
 * delay (the time after a lost holder in which nobody can take it). Stores the results in
 * `breaking`. Returns 0 or a negative errno. */
static int look(struct breaking *breaking)
{
    struct lock_path lock = breaking->lock_path;
    struct rows rows;

    lock.file[0] = '\0'; /* read all rows, since a locked file may have been renamed */
    int error = rows_read(&lock, "holders", &rows);
    if (error != 0)
        return error;
    breaking->node[0] = '\0';
    breaking->is_delayed = breaking->is_lost = false;
    for (size_t i = 0; i < rows.count; i++) {
        const struct row *row = &rows.rows[i];
        const uint64_t token = row->token;
        if (row->kind == ROW_DELAY && row_is_of(row, &breaking->lock_path))
            breaking->is_delayed = true;
        if (row->lost && row_is_of(row, &breaking->lock_path))
            breaking->is_lost = true;
        if (is_revoked_lockfile(breaking, row) || bsearch(&token, breaking->tokens, breaking->count,
                                                          sizeof token, compare_tokens) != NULL) {
            snprintf(breaking->node, sizeof breaking->node, "%s", row->node);
            snprintf(breaking->holder, sizeof breaking->holder, "%s, user %s", row->command,
                     row_user(row));
        }
    }
    rows_free(&rows);
    return 0;
}

/* Polls, at least once, until all revoked claims and the lock's delay have ended. Returns 0 if they
 * have, -EBUSY if they have not by `end_ms`, or another negative errno. */
static int wait_until(struct breaking *breaking, int64_t end_ms)
{
    for (int64_t pause_ms = 1;;
         pause_ms = 2 * pause_ms < PAUSE_MS_MAX ? 2 * pause_ms : PAUSE_MS_MAX) {
        const int error = look(breaking);
        if (error == -ENOENT || error == -ESTALE)
            return 0; /* the lock was removed, so it must have been free */
        if (error == 0 && breaking->node[0] == '\0' && !breaking->is_delayed)
            return 0;
        /* Keep trying after a timeout. If the holder's node has failed and was the leader, reads
         * can time out until a new leader is elected. */
        if (error != 0 && error != -ETIMEDOUT)
            return error;
        if (now_ms() >= end_ms)
            return error != 0 ? error : -EBUSY;
        pause_for(pause_ms);
    }
}

/* Implements --dead: ends the revoked claims without confirmation from their nodes. It first waits
 * up to CONFIRM_MS, so that a node that still responds can notify its holders, and a mistaken
 * --dead does no harm. */
static int end_as_dead(struct breaking *breaking)
{
    const int error = wait_until(breaking, now_ms() + CONFIRM_MS);

    if (error != -EBUSY)
        return error;
    for (size_t i = 0; i < breaking->count + (breaking->lockfile != 0); i++) {
        __u64 argument =
            i < breaking->count ? breaking->tokens[i] : breaking->lockfile | LOCKFS_LOCKFILE;
        if (ioctl(breaking->holders, LOCKFS_IOC_DEAD, &argument) != 0 && errno != ENODATA)
            return -errno;
    }
    return 0;
}

/* Returns the longest time until the lock is free, provided that neither the leader nor `.delay`
 * changes. */
static uint64_t longest_wait_ms(const struct breaking *breaking)
{
    char text[32];
    uint64_t delay_ms;

    /* Add the lock's delay to the TTL, except for a lockfile, whose `ttl_ms` already includes
     * it. */
    if (breaking->lockfile != 0 ||
        setting_read(&breaking->lock_path, "delay", text, sizeof text) != 0 ||
        !text_parse_duration((struct span){text, strlen(text)}, &delay_ms))
        delay_ms = 0;
    return (breaking->is_delayed && breaking->node[0] == '\0' ? 0 : breaking->ttl_ms) + delay_ms;
}

static void print_how_long(const struct breaking *breaking)
{
    const uint64_t s = (longest_wait_ms(breaking) + 999) / 1000;
    const uint64_t minutes = (s + 59) / 60;
    char duration[40];

    if (s < 120)
        snprintf(duration, sizeof duration, "%" PRIu64 " s", s);
    else if (minutes % 60 != 0)
        snprintf(duration, sizeof duration, "%" PRIu64 " min", minutes);
    else
        snprintf(duration, sizeof duration, "%" PRIu64 " h", minutes / 60);
    if (breaking->node[0] != '\0')
        print_message("%s: not free for up to %s: the holder on %s (%s) has not confirmed that it "
                      "lost the lock; if you are sure that its machine is dead, use --dead as root",
                      breaking->options->path, duration, breaking->node, breaking->holder);
    else
        print_message("%s: not free for up to %s: nobody can take it until its delay is over",
                      breaking->options->path, duration);
}

/* Waits until the revoked claims and any delay have ended, and returns the exit code. */
static int wait_for_end(struct breaking *breaking)
{
    const int64_t start_ms = now_ms();
    int64_t wait_ms = breaking->options->wait_ms;
    int error = wait_until(breaking,
                           start_ms + (wait_ms >= 0 && wait_ms < REPORT_MS ? wait_ms : REPORT_MS));

    have_answers();
    const bool has_warned = error == -EBUSY;
    if (has_warned)
        print_how_long(breaking);
    if (error == -EBUSY || error == -ETIMEDOUT) {
        const uint64_t longest_ms = longest_wait_ms(breaking);
        if (wait_ms < 0)
            wait_ms = SLACK_MS + (longest_ms <= WAIT_MS_MAX ? (int64_t)longest_ms : 0);
        error = wait_until(breaking, start_ms + wait_ms);
    }
    if (error == -EBUSY && !has_warned)
        print_how_long(breaking);
    if (error == -EBUSY)
        return EXIT_NOT_ACQUIRED;
    if (error == 0 && has_warned)
        print_message("%s: the lock is now broken", breaking->options->path);
    if (error == 0)
        print_if_kept(breaking);
    return error == 0 ? 0 : print_error(breaking, error);
}

static int take_away(int argc, char *argv[], bool force)
{
    struct options options = {.path = "", .wait_ms = -1, .force = force};
    struct breaking breaking = {.options = &options, .holders = -1};
    struct failure failure = {.code = 0};
    int code = syntax_parse(&break_syntax, argc, argv, &options);
    if (code >= 0)
        return code;
    if (!options.force)
        return refuse_usage(
            argv[0], "only its holder can release a lock; to take it away, use 'lockfs break'");
    options.path = argv[optind];
    if (lock_path_find(options.path, &breaking.lock_path, &failure) != 0 ||
        lock_path_refuse_reserved(options.path, &breaking.lock_path, &failure) != 0 ||
        lock_path_refuse_many(options.path, &breaking.lock_path, &failure) != 0)
        return failure_print(&failure);
    int error = revoke_claims(&breaking);
    break_report_revoked(&breaking.report);
    if (error == 0 && options.dead)
        error = end_as_dead(&breaking);
    code = error == 0 ? wait_for_end(&breaking) : print_error(&breaking, error);
    if (error == 0 && code == 0)
        break_report_print(&breaking.report,
                           breaking.count - breaking.manual_count + (breaking.lockfile != 0),
                           breaking.tokens, breaking.count);
    if (breaking.holders >= 0)
        close(breaking.holders);
    free(breaking.tokens);
    return code;
}

int release_main(int argc, char *argv[])
{
    return take_away(argc, argv, false);
}

int break_main(int argc, char *argv[])
{
    return take_away(argc, argv, true);
}
