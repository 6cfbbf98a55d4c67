/*
 * Finds, checks and acquires one lock. This code runs in the keeper, the child process of `lockfs
 * run` or `lockfs lock` that holds the lock. On failure, a function sends a message to the parent
 * (`run`) and exits. "The root" is the top directory of the mount.
 */
#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/xattr.h>

#include "client-tools/base/processes.h"
#include "client-tools/control/manual.h"
#include "client-tools/control/mount_path.h"
#include "fs/io/proc/proc.h"
#include "keeper_internal.h"
#include "trusted_owners.h"

/* If flock(2) fails with ENOLCK after waiting at least this long, it is called again: lockfsd ends
 * long waits with that error to stay within the kernel's request timeout. If the error had another
 * cause, the retry fails at once. */
#define ASK_AGAIN_MS 5000
/* A waiting `lockfs lock` polls whether another request with the same holder name has got the lock.
 * Each poll costs a round trip, so the interval doubles between these bounds. */
#define POLL_MS_MIN 20
#define POLL_MS_MAX 1000

/* Refuses a request that is bound to fail, so that `run` does not create a file for it. Outside the
 * root, a new ordinary file is visible to others at once, and removing it again could lead to two
 * holders. */
static int refuse_early(const struct keeper_request *request, const struct lock_path *lock_path,
                        struct failure *ret_failure)
{
    struct node_status status;

    if (!lock_path->unlimited || lock_path->is_in_root)
        return 0;
    if (request->options->manual != NULL) {
        return setting_keeps_files(lock_path) && !lock_path_is_root(lock_path)
                   ? fail_with_errno(ret_failure, EOPNOTSUPP, "%s: %s", request->path,
                                     manual_explain(EOPNOTSUPP))
                   : 0;
    }
    lock_path_read_status(lock_path, &status);
    if (status.state == NODE_DRAINING ||
        (status.state == NODE_QUARANTINED && (request->flock_operation & LOCK_NB) != 0)) {
        fail(ret_failure, EXIT_UNAVAILABLE, "%s: %s", request->path, explain_state(status.state));
        ret_failure->error = ENOLCK;
        return ret_failure->code;
    }
    return 0;
}

/* How long to wait for another process that has just created the lock to set its limit. */
#define SET_LIMIT_MS 2000

static int check_slots(const struct keeper_request *request, const struct lock_path *lock_path,
                       struct failure *ret_failure)
{
    int64_t end_ms = now_ms() + SET_LIMIT_MS;
    uint64_t number;
    char limit[32];

    for (;;) {
        int error = setting_read(lock_path, "limit", limit, sizeof limit);
        if (error != 0)
            return fail_by_errno(ret_failure, request->path, -error);
        if (parse_number(limit, &number) && number == request->slots)
            return 0;
        if (now_ms() >= end_ms || strcmp(limit, "1") != 0)
            return fail(ret_failure, EXIT_USAGE,
                        "%s: --slots differs from the lock's limit, which is %s, not %llu; use "
                        "that value, or change the limit with 'lockfs set'",
                        request->path, limit, (unsigned long long)request->slots);
        pause_for(POLL_MS_MIN);
    }
}

/* Converts `path` to an absolute path. The keeper needs that because it checks the path again after
 * changing its working directory to "/". Returns 0 or an exit code. */
static int make_absolute(const char *path, char *ret_path, size_t size, struct failure *ret_failure)
{
    char directory[PATH_MAX] = "";

    if (path[0] != '/' && getcwd(directory, sizeof directory) == NULL)
        return fail_by_errno(ret_failure, path, errno);
    if (snprintf(ret_path, size, "%s%s%s", directory, path[0] != '/' ? "/" : "", path) >= (int)size)
        return fail(ret_failure, EXIT_NO_LOCK, "%s: %s", path, explain(ENAMETOOLONG));
    return 0;
}

static enum trust trust_of(const struct keeper_request *request)
{
    return request->options->manual != NULL && geteuid() == 0 ? TRUST_TO_FREEZE : TRUST_OWN;
}

/* Resolves the lock's path and checks who owns it. This early check keeps `run` from waiting for an
 * untrusted user's lock, and from creating a lock inside it. */
static int find_trusted(struct watch *watch, const struct keeper_request *request,
                        struct failure *ret_failure)
{
    int code = lock_path_find(request->path, &watch->lock_path, ret_failure);

    /* The path may have been translated to a mount that run_options_check_mounts() has not seen. */
    if (code == 0 && watch->lock_path.is_read_only)
        code = mount_path_fail_read_only(watch->lock_path.directory, ret_failure);
    if (code == 0)
        code = make_absolute(request->path, watch->path, sizeof watch->path, ret_failure);
    if (code != 0 || request->options->any_owner)
        return code;
    /* With --slots, a file at this path is not what will be locked, so check only the directories
     * above it. */
    struct lock_path checked = watch->lock_path;
    checked.unlimited = checked.unlimited && request->slots == 0;
    return trust_check(request->slots == 0 ? trust_of(request) : TRUST_OWN, watch->path, &checked,
                       -1, ret_failure);
}

static int find_or_create(struct watch *watch, const struct keeper_request *request,
                          struct failure *ret_failure)
{
    const struct lock_path *lock_path = &watch->lock_path;
    char limit[24];
    int code = find_trusted(watch, request, ret_failure);

    if (code != 0 || request->slots == 0)
        return code;
    if (lock_path->file[0] != '\0') {
        snprintf(limit, sizeof limit, "%llu", (unsigned long long)request->slots);
        /* A new lock already has the limit 1. Setting that again would cost a commit. */
        const struct new_lock lock = {.lock = request->path,
                                      .settings[SETTING_LIMIT] = request->slots > 1 ? limit : NULL};
        code = lock_create(&lock, ret_failure);
        if (code != 0 && code != EXIT_NOT_ACQUIRED)
            return code;
        if (code == 0)
            watch->new_lock = lock_summarize(request->path);
        code = find_trusted(watch, request, ret_failure);
    }
    if (code == 0 && (lock_path->file[0] != '\0' || lock_path->unlimited))
        code = fail(ret_failure, EXIT_NO_LOCK, "%s: --slots needs a lock directory%s",
                    request->path, lock_path->file[0] != '\0' ? ", but a file has this name" : "");
    return code != 0 ? code : check_slots(request, lock_path, ret_failure);
}

/* Finds or creates the lock, with retries. Another process that has created the directory for
 * --slots removes it again if it fails, which can happen between our mkdir and our lookup. */
static int find_lock(struct watch *watch, const struct keeper_request *request,
                     struct failure *ret_failure)
{
    enum { TRIES_MAX = 10 };

    for (int tries = 1;; tries++) {
        const int code = find_or_create(watch, request, ret_failure);
        if ((code != EXIT_NO_LOCK && code != EXIT_LOST) || request->slots == 0 ||
            tries == TRIES_MAX)
            return code;
    }
}

_Noreturn void keeper__refuse(const struct watch *watch, int code, const char *format, ...)
{
    struct keeper_message message = {.type = KEEPER_FAILED, .failure.code = code};
    va_list arguments;

    va_start(arguments, format);
    vsnprintf(message.failure.text, sizeof message.failure.text, format, arguments);
    va_end(arguments);
    if (code == EXIT_NOT_ACQUIRED)
        schedule_report(&watch->schedule, LOCK_REFUSED, &message.job, &message.failure);
    exit_with(watch, &message);
}

static _Noreturn void fail_to_acquire(const struct watch *watch, const char *path, int error)
{
    struct keeper_message message = {.type = KEEPER_FAILED};

    if (error == EWOULDBLOCK)
        keeper__refuse(watch, EXIT_NOT_ACQUIRED,
                       "%s: held by someone else; 'lockfs status' shows the holder", path);
    if (fail_by_errno(&message.failure, path, error) == EXIT_NOT_ACQUIRED)
        schedule_report(&watch->schedule, LOCK_REFUSED, &message.job, &message.failure);
    exit_with(watch, &message);
}

/* Whether our file is still "unnamed": it was created with LOCKFS_O_UNNAMED, and so locks its name
 * without appearing in the directory. The answer is at least as recent as the grant. */
static bool is_unnamed(const struct watch *watch)
{
    uint32_t role = LOCKFS_ROLE_OTHER;

    return (fcntl(watch->lock, F_GETFL) & O_DSYNC) != 0 &&
           ioctl(watch->lock, LOCKFS_IOC_ROLE, &role) == 0 && role == LOCKFS_ROLE_UNNAMED;
}

/* Makes an unnamed file appear in its directory, so that `run` leaves its file behind as flock(1)
 * does. The name is locked even if this fails. */
void keeper__give_name(const struct watch *watch)
{
    if (!is_unnamed(watch))
        return;
    const int fd = lock_path_open(&watch->lock_path, watch->lock_path.file, O_CREAT);
    if (fd >= 0)
        close(fd);
}

/* Whether our claim also covers the new file at `path`. A file that is removed and recreated can
 * inherit the old file's lock (rule C22), and then shows the same token. Unless the new file is a
 * lockfile, we can keep the lock instead of starting over at the end of the queue. */
static bool has_same_lock(const struct watch *watch, const char *path)
{
    static const char attribute[] = "user.lockfs.token";
    char named[32] = "";
    char opened[32] = "";

    return lgetxattr(path, attribute, named, sizeof named - 1) > 0 &&
           fgetxattr(watch->lock, attribute, opened, sizeof opened - 1) > 0 &&
           strcmp(named, opened) == 0 && !file_has_role(path, -1, "lockfile");
}

/* Exits if the file was removed or replaced since it was opened, for example by a script that ends
 * with rm. Our claim then does not lock the name, so `run` starts over. */
static void check_name(const struct watch *watch)
{
    char path[PATH_MAX];
    struct stat named;
    struct stat opened;

    if (!watch->lock_path.unlimited || is_unnamed(watch) ||
        !lock_path_join(&watch->lock_path, watch->lock_path.file, path, sizeof path))
        return;
    /* Compare the file at the path with our open file. In the root, the cheaper stat_by_lookup() is
     * enough. Elsewhere the kernel may have cached the name, so use lstat(2). */
    const bool are_found = watch->lock_path.is_in_root
                               ? stat_by_lookup(AT_FDCWD, path, &named) == 0 &&
                                     stat_by_lookup(watch->lock, "", &opened) == 0
                               : lstat(path, &named) == 0 && fstat(watch->lock, &opened) == 0;
    const int error = are_found ? 0 : errno;
    if (error == 0 && (named.st_ino == opened.st_ino || has_same_lock(watch, path)))
        return;
    if (error != 0 && error != ENOENT && error != ESTALE)
        fail_to_acquire(watch, path, error);
    keeper__begin_again(watch);
}

/* Reports `error` to `run`, and exits. On an ordinary file, ESTALE may only mean that the file was
 * replaced. check_name() detects that, and makes `run` start over instead of failing. */
_Noreturn void keeper__fail_to_lock(const struct watch *watch, const char *path, int error)
{
    if (error == ESTALE &&
        (watch->lock_path.route == ROUTE_IN_PART || setting_keeps_files(&watch->lock_path)))
        check_name(watch);
    fail_to_acquire(watch, path, error);
}

/* Whether the open file `lock` is a lockfile. The ioctl asks only the local node, so it comes
 * first. The extended attribute costs a round trip, and is read only if the ioctl says yes or
 * fails. */
static bool is_lockfile(int lock)
{
    uint32_t role = LOCKFS_ROLE_OTHER;

    return (ioctl(lock, LOCKFS_IOC_ROLE, &role) != 0 || role == LOCKFS_ROLE_LOCKFILE) &&
           file_has_role(NULL, lock, "lockfile");
}

/* Applies --ttl to the claim, and exits if lockfsd refuses it. */
static void choose_ttl(const struct watch *watch, const struct keeper_request *request)
{
    const uint32_t ttl_ms = (uint32_t)request->options->ttl_ms;

    if (ttl_ms == 0 || ioctl(watch->lock, LOCKFS_IOC_TTL, &ttl_ms) == 0)
        return;
    if (errno == EINVAL)
        keeper__refuse(watch, EXIT_USAGE,
                       "--ttl is too short: it must be at least ten election timeouts, which is 5s "
                       "by default");
    if (errno == EACCES)
        keeper__refuse(watch, EXIT_NO_PERMISSION, "%s: --ttl needs write permission on the file",
                       request->path);
    if (errno == EPERM)
        keeper__refuse(
            watch, EXIT_NO_PERMISSION,
            "%s: --ttl cannot override the TTL that is set for %s; change that with 'lockfs set'",
            request->path, watch->lock_path.directory);
    keeper__fail_to_lock(watch, request->path, errno);
}

/* Tells lockfsd that this wait is expected to be long. That applies to --standby, and to a job with
 * a period, which waits only to take over from another node. */
static void mark_standby(const struct watch *watch, const struct keeper_request *request)
{
    const uint32_t is_standby = 1;

    if (request->options->standby || request->schedule->has_period)
        ioctl(watch->lock, LOCKFS_IOC_STANDBY, &is_standby);
}

/* Exits if an untrusted user owns the granted lock or a part of its path. */
static void check_trust(const struct watch *watch, const struct keeper_request *request)
{
    struct keeper_message message = {.type = KEEPER_FAILED};

    if (!request->options->any_owner &&
        trust_check(trust_of(request), watch->path, &watch->lock_path, watch->lock,
                    &message.failure) != 0)
        exit_with(watch, &message);
}

/* Returns the claim's slot number, or 0 if it has none. Exits if the number is above --slots,
 * because the user's command is not prepared for such a number. That can happen if the lock's limit
 * was raised during the wait. */
uint32_t keeper__slot_of_claim(const struct watch *watch, const struct keeper_request *request)
{
    uint32_t slot = 0;

    if (!watch->lock_path.unlimited && ioctl(watch->lock, LOCKFS_IOC_SLOT, &slot) != 0)
        fail_to_acquire(watch, request->path, errno);
    if (request->slots == 0 || slot <= request->slots)
        return slot;
    keeper__refuse(
        watch, EXIT_USAGE,
        "%s: not run: the lock's limit was raised above --slots %llu while this command waited",
        request->path, (unsigned long long)request->slots);
}

/* Adds the job's record to `message`, and sends it to `run`. If the record cannot be read, reports
 * a failure and exits, since `run` needs the record to tell this job from another job on the same
 * lock. */
static void report_grant(const struct watch *watch, struct keeper_message *message)
{
    const int code =
        schedule_report(&watch->schedule, LOCK_GRANTED, &message->job, &message->failure);

    if (code != 0)
        message->type = KEEPER_FAILED;
    notify_run(watch->socket, message);
    if (code != 0)
        _exit(EXIT_SYSTEM);
}

/* Whether the parent process (`run`) is stopped, as by Ctrl-Z. Its PID is read from /proc instead
 * of getppid(2), because /proc may belong to an outer PID namespace. */
static bool is_parent_stopped(void)
{
    struct proc_status status;

    return proc_read_shown_status(PROC_SELF, &status) &&
           proc_read_shown_status(status.parent, &status) && status.state == 'T';
}

void keeper__pass_if_suspended(const struct watch *watch)
{
    if (!is_parent_stopped())
        return;
    /* Unlock explicitly. Exiting would not release the locks, since `run` keeps the files
     * mapped. */
    flock(watch->lock, LOCK_UN);
    for (size_t i = 0; i < watch->also_count; i++)
        flock(watch->also[i], LOCK_UN);
    keeper__begin_again(watch);
}

/* Waits for the go-ahead from `run` before doing anything that outlives the keeper. If --timeout
 * expires at this moment, no attempt is wasted and no manual claim is left behind. */
static void await_begin(const struct watch *watch, uint64_t token)
{
    struct keeper_message message = {.type = KEEPER_HOLDS, .token = token};
    struct order data;

    report_grant(watch, &message);
    if (recv(watch->socket, &data, sizeof data, 0) != (ssize_t)sizeof data)
        _exit(0);
    assert(data.type == ORDER_BEGIN);
}

/* For a job whose runs are recorded, waits for the go-ahead from `run` and then records the start
 * of this run in the cluster. Exits if the cluster does not allow the run to begin. */
void keeper__begin_run(struct watch *watch)
{
    static const enum keeper_event type[] = {[SCHEDULE_DONE] = KEEPER_DONE,
                                             [SCHEDULE_USED_UP] = KEEPER_USED_UP,
                                             [SCHEDULE_REPLANNED] = KEEPER_REPLACED,
                                             [SCHEDULE_REFUSED] = KEEPER_FAILED};
    struct keeper_message message = {.failure.code = EXIT_NOT_DONE};

    if (!watch->schedule.request->records)
        return;
    await_begin(watch, 0);
    const enum schedule_verdict verdict =
        schedule_begin(&watch->schedule, watch->lock, &message.failure);
    if (verdict == SCHEDULE_BEGUN)
        return;
    message.type = type[verdict];
    report_grant(watch, &message);
    _exit(0);
}

/* Exits unless flock(2) on the file would lock its name in the whole cluster. */
static void check_file(const struct watch *watch, const char *path)
{
    uint64_t token;

    /* Verify that the file is on a lockfs, where this ioctl fails with ENODATA on a descriptor that
     * holds no lock yet. On another filesystem, flock(2) would only lock locally. */
    if (ioctl(watch->lock, LOCKFS_IOC_TOKEN, &token) == 0 || errno != ENODATA)
        keeper__fail_to_lock(watch, path, errno == ENOSYS || errno == EINVAL ? ENOTTY : errno);
    /* Refuse a lockfile. Its creator holds the lock through the file's existence, not through
     * flock(2), so our flock would succeed although the lock is taken. */
    if (watch->lock_path.unlimited && is_lockfile(watch->lock))
        keeper__refuse(watch, EXIT_NOT_ACQUIRED, "%s: " KEEPER_HELD_BY_LOCKFILE, path);
}

/* Locks the open file with flock(2), and returns true on success. Returns false if somebody else
 * holds the lock and the request is non-blocking. Exits after other failures. */
static bool lock_file(const struct watch *watch, const struct keeper_request *request)
{
    int64_t asked_ms = now_ms();

    while (flock(watch->lock, request->flock_operation) != 0) {
        if (errno == EWOULDBLOCK)
            return false;
        if (errno == ENOLCK && now_ms() >= asked_ms + ASK_AGAIN_MS)
            asked_ms = now_ms();
        else if (errno != EINTR)
            keeper__fail_to_lock(watch, request->path, errno);
    }
    return true;
}

void keeper__wait(const struct watch *watch, const struct keeper_request *request,
                  struct held_locks *held_locks)
{
    const bool blocks = (request->flock_operation & LOCK_NB) == 0;

    if (blocks && !keeper__start_monitor(watch, request, held_locks))
        fail_to_acquire(watch, request->path, ENOMEM);
    notify_run(watch->socket,
               &(struct keeper_message){.type = KEEPER_WAITS, .lock = watch->number});
    if (!lock_file(watch, request)) {
        keeper__give_up(watch, held_locks);
        fail_to_acquire(watch, request->path, EWOULDBLOCK);
    }
    if (blocks)
        keeper__stop_monitor();
}

static int name_manual(struct watch *watch, const struct keeper_request *request,
                       struct failure *ret_failure)
{
    watch->manual = *request->options->manual;
    watch->manual_lock_path = watch->lock_path;
    if (manual_name_holder(&watch->manual, &watch->lock_path, ret_failure) != 0 ||
        (request->options->renewal == RENEWAL_ONLY &&
         manual_refuse_ambiguous(&watch->manual, &watch->lock_path, ret_failure) != 0))
        return ret_failure->code;
    manual_name_file(&watch->manual, &watch->manual_lock_path);
    return 0;
}

/* Reports the result of creating or renewing a manual claim, and exits. On success, the message has
 * the type `type`. */
static _Noreturn void end_after_keep(const struct watch *watch, enum keeper_event type, int error,
                                     uint64_t token)
{
    const bool is_refused = error == EOPNOTSUPP || error == EACCES || error == EPERM ||
                            error == ENOSPC || error == EDQUOT || error == EINVAL;
    struct keeper_message message = {.type = type, .token = token, .slot = watch->slot};

    if (error == ESTALE || error == ENODATA)
        message.type = KEEPER_REPLACED;
    else if (error != 0)
        message.type = is_refused ? KEEPER_FAILED : KEEPER_UNSURE;
    if (error != 0)
        fail_with_errno(&message.failure, error, "%s: %s", watch->path, manual_explain(error));
    exit_with(watch, &message);
}

/* The thread in await_same_holder() holds this mutex while it renews a claim and terminates the
 * keeper. The main thread locks the mutex once flock(2) has succeeded, and never unlocks it. The
 * other thread therefore cannot terminate the keeper while a message from `run` is unread. */
static pthread_mutex_t deciding = PTHREAD_MUTEX_INITIALIZER;

/* A thread that polls whether another `lockfs lock` with the same holder name has got the lock
 * first. If so, it renews that claim and exits the keeper. Polling is needed because the lock's
 * queue knows nothing about holder names. */
static void *await_same_holder(void *context)
{
    const struct watch *watch = context;
    struct lockfs_manual claim = watch->manual;

    for (int64_t ms = POLL_MS_MIN;; ms = 2 * ms < POLL_MS_MAX ? 2 * ms : POLL_MS_MAX) {
        pause_for(ms);
        pthread_mutex_lock(&deciding);
        const int error = manual_renew(&watch->manual_lock_path, &claim);
        if (error == 0 || error == EPERM)
            end_after_keep(watch, KEEPER_RENEWED, error, claim.token);
        pthread_mutex_unlock(&deciding);
    }
    return NULL;
}

/* If the holder already has a manual claim, renews it and exits. */
static void renew_manual(const struct watch *watch)
{
    struct lockfs_manual claim = watch->manual;
    const int error = manual_keep(watch->lock, &claim);

    if (error == ESTALE)
        keeper__fail_to_lock(watch, watch->path, error);
    if (error != ENODATA)
        end_after_keep(watch, KEEPER_RENEWED, error, claim.token);
}

static void wait_for_manual(struct watch *watch, const struct keeper_request *request)
{
    pthread_t thread;

    if (request->options->renewal == RENEWAL_ALLOWED &&
        pthread_create(&thread, NULL, await_same_holder, watch) != 0)
        fail_to_acquire(watch, request->path, ENOMEM);
    keeper__declare(watch, request);
    keeper__wait(watch, request, &(struct held_locks){.end_ms = INT64_MAX});
}

static void try_manual(const struct watch *watch, const struct keeper_request *request)
{
    const int64_t end_ms = now_ms() + ANSWER_MS;

    notify_run(watch->socket, &(struct keeper_message){.type = KEEPER_WAITS});
    while (!lock_file(watch, request)) {
        if (request->options->renewal == RENEWAL_NEVER)
            fail_to_acquire(watch, request->path, EWOULDBLOCK);
        /* Another `lockfs lock` with the same holder name may be converting its flock into a manual
         * claim right now. Look for the flock first and for the manual claim second. In the
         * opposite order, a conversion between the two checks would make us miss both. */
        const bool is_in_flight = manual_is_in_flight(&watch->lock_path);
        renew_manual(watch);
        if (!is_in_flight || now_ms() >= end_ms)
            fail_to_acquire(watch, request->path, EWOULDBLOCK);
        pause_for(POLL_MS_MIN);
    }
}

_Noreturn void keeper__acquire_manual(struct watch *watch, const struct keeper_request *request)
{
    struct lockfs_manual claim = watch->manual;

    check_file(watch, request->path);
    if (request->options->renewal != RENEWAL_NEVER || claim.token != 0)
        renew_manual(watch);
    if (request->options->renewal == RENEWAL_ONLY) {
        struct keeper_message message = {.type = KEEPER_FAILED};
        manual_fail_to_renew(request->path, &claim, &watch->lock_path, &message.failure);
        exit_with(watch, &message);
    }
    if ((request->flock_operation & LOCK_NB) == 0)
        wait_for_manual(watch, request);
    else
        try_manual(watch, request);
    pthread_mutex_lock(&deciding);
    const uint64_t token = keeper__confirm(watch, request);
    watch->slot = keeper__slot_of_claim(watch, request);
    keeper__pass_if_suspended(watch);
    await_begin(watch, token);
    claim.token = request->options->renewal == RENEWAL_NEVER ? token : 0;
    const int error = manual_keep(watch->lock, &claim);
    end_after_keep(watch, KEEPER_GRANTED, error, claim.token);
}

void keeper__prepare(const struct watch *watch, const struct keeper_request *request)
{
    check_file(watch, request->path);
    choose_ttl(watch, request);
    mark_standby(watch, request);
    keeper__declare(watch, request);
    /* Ask lockfsd to send a signal if the lock is lost, instead of pausing or killing the keeper.
     * Doing so before the grant leaves no moment in which the keeper is unprotected. */
    keeper__ask_for_signal(watch->lock, 0);
}

uint64_t keeper__confirm(const struct watch *watch, const struct keeper_request *request)
{
    uint64_t token;

    if (ioctl(watch->lock, LOCKFS_IOC_TOKEN, &token) != 0)
        fail_to_acquire(watch, request->path, errno);
    check_name(watch);
    check_trust(watch, request);
    return token;
}

void keeper__grant(struct watch *watch, const struct keeper_request *request,
                   struct keeper_message message)
{
    const int error = keeper__watch_lease(watch);

    if (error != 0)
        fail_to_acquire(watch, request->path, error);

    /* Cancel the parent-death signal: if `run` dies from now on, the keeper must survive to kill
     * the command before the lock is released. The keeper notices the exit of `run` on the
     * socket. */
    prctl(PR_SET_PDEATHSIG, 0);
    if (getppid() != watch->run)
        _exit(0);
    prctl(PR_SET_NAME, KEEPER_NAME); /* so that `killall lockfs` misses the keeper */
    message.lease_ms = watch->ttl_ms;
    notify_run(watch->socket, &message);
}

void keeper__find(struct watch *watch, const struct keeper_request *request)
{
    struct keeper_message message = {.type = KEEPER_FOUND};

    watch->schedule = (struct schedule){.request = request->schedule,
                                        .path = request->path,
                                        .command = request->options->label.command,
                                        .lock_path = &watch->lock_path,
                                        .any_owner = request->options->any_owner};
    if ((watch->number == 0 && run_options_check_mounts(request->options, &message.failure) != 0) ||
        find_lock(watch, request, &message.failure) != 0 ||
        lock_path_refuse_many(request->path, &watch->lock_path, &message.failure) != 0 ||
        refuse_early(request, &watch->lock_path, &message.failure) != 0 ||
        (request->options->manual != NULL && name_manual(watch, request, &message.failure) != 0) ||
        schedule_plan(&watch->schedule, &message.job, &message.failure) != 0)
        message.type = KEEPER_FAILED;
    message.new_lock = watch->new_lock;
    const bool is_named = request->options->manual != NULL && message.type != KEEPER_FAILED;
    message.lock_path = is_named ? watch->manual_lock_path : watch->lock_path;
    notify_run(watch->socket, &message);
    if (message.type == KEEPER_FAILED)
        _exit(EXIT_SYSTEM);
}
