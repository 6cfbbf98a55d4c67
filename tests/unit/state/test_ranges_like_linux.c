/*
 * Byte ranges compared with Linux: processes lock ranges of a file at random, and the lock table
 * must give the same answers to the same requests.
 *
 * Blocking requests are compared too, with two exceptions. The table grants waiters in the order of
 * arrival and Linux promises no order, so a round ends when the order would matter. Also, Linux
 * searches for a deadlock along only one of the locks that block a request.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "fs/state/locks/conflict_queries.h"
#include "tests/lib/tap.h"

enum { PROCESSES = 4, BYTES = 40 };

static const struct lock_table_limits limits = {
    .locks = 1,
    .claims = 1000,
    .waiters = 10,
    .sessions = 4,
    .names_bytes = 100,
    .contents_bytes = 100,
};

struct question {
    int how; /* F_RDLCK, F_WRLCK, F_UNLCK */
    bool is_getlk;
    bool wait;
    uint64_t start;
    uint64_t end; /* UINT64_MAX: to the end of the file */
};

struct answer {
    int error;
    int how;
    uint64_t start;
    uint64_t end;
};

static uint64_t random_state;

static uint64_t below(uint64_t n)
{
    random_state = random_state * 6364136223846793005U + 1442695040888963407U;
    return (random_state >> 33) % n;
}

/* What the kernel says to this process. */
static struct answer ask_kernel(int fd, const struct question *question)
{
    struct flock lock = {
        .l_type = (short)question->how, .l_whence = SEEK_SET, .l_start = (off_t)question->start};
    if (question->end != UINT64_MAX)
        lock.l_len = (off_t)(question->end - question->start + 1);
    struct answer answer = {0};
    int command = question->is_getlk ? F_GETLK : question->wait ? F_SETLKW : F_SETLK;
    if (fcntl(fd, command, &lock) != 0) {
        answer.error = errno == EACCES ? EAGAIN : errno;
    } else if (question->is_getlk) {
        answer.how = lock.l_type;
        if (lock.l_type != F_UNLCK) {
            answer.start = (uint64_t)lock.l_start;
            answer.end = lock.l_len ? answer.start + (uint64_t)lock.l_len - 1 : UINT64_MAX;
        }
    }
    return answer;
}

/* A signal ends a wait. */
static void ignore_signal(int number)
{
    (void)number;
}

static void serve(const char *path, int in, int out)
{
    sigaction(SIGUSR1, &(struct sigaction){.sa_handler = ignore_signal}, NULL);
    int fd = open(path, O_RDWR | O_CLOEXEC);
    struct question question;
    ssize_t got = 0;
    while (fd >= 0 && ((got = read(in, &question, sizeof question)) == sizeof question ||
                       (got < 0 && errno == EINTR))) {
        if (got < 0)
            continue; /* a wait was over before the signal came */
        struct answer answer = ask_kernel(fd, &question);
        if (write(out, &answer, sizeof answer) != sizeof answer)
            break;
    }
    _exit(0);
}

/* `context` is NULL, or where to note the processes that were granted what they waited for. */
static void keep_granted(void *context, const struct effect *effect)
{
    uint32_t *granted = context;
    if (granted && effect->type == EFFECT_GRANTED)
        *granted |= 1u << (effect->owner - 1);
}

/* EINPROGRESS: it waits. */
static struct answer ask_table(struct lock_table *table, uint64_t *seq, uint64_t process,
                               const struct question *question, uint32_t *ret_granted)
{
    enum claim_mode mode = question->how == F_RDLCK ? CLAIM_SHARED : CLAIM_EXCLUSIVE;
    struct answer answer = {0};
    if (question->is_getlk) {
        struct fcntl_request by = {.node = 1,
                                   .handle = process,
                                   .owner = process,
                                   .mode = mode,
                                   .start = question->start,
                                   .end = question->end};
        struct claim_view view;
        answer.how = F_UNLCK;
        if (lock_table_get_obstacle(table, LOCK_TABLE_ROOT, (struct span){"f", 1}, &by, NULL,
                                    &view)) {
            answer.how = view.claim_mode == CLAIM_SHARED ? F_RDLCK : F_WRLCK;
            answer.start = view.range_start;
            answer.end = view.range_end;
        }
        return answer;
    }
    struct command command = {
        .type = question->how == F_UNLCK ? COMMAND_UNLOCK : COMMAND_ACQUIRE,
        .node = 1,
        .incarnation = 100,
        .seq = ++*seq,
        .lock = LOCK_TABLE_ROOT,
        .name = {"f", 1},
        .handle = process,
        .claim.owner = process,
        .claim.kind = CLAIM_FCNTL,
        .claim.mode = mode,
        .claim.range_start = question->start,
        .claim.range_end = question->end,
        .claim.wait = question->wait,
    };
    struct command_result result = lock_table_apply(table, &command, keep_granted, ret_granted);
    answer.error = result.queued ? EINPROGRESS : -result.error;
    return answer;
}

static struct question random_question(void)
{
    static const int hows[] = {F_RDLCK, F_WRLCK, F_UNLCK};
    struct question question = {.how = hows[below(3)], .is_getlk = below(4) == 0};
    question.start = below(BYTES);
    question.end = question.start + below(below(3) ? 6 : BYTES);
    if (below(8) == 0)
        question.end = UINT64_MAX;
    if (question.is_getlk && question.how == F_UNLCK)
        question.how = F_WRLCK;
    return question;
}

static void begin_session(struct lock_table *table)
{
    lock_table_apply(table,
                     &(struct command){.type = COMMAND_INCARNATION, .node = 1, .incarnation = 100},
                     keep_granted, NULL);
}

/* Returns how many questions were answered alike. */
static uint64_t compare(int out[PROCESSES], int in[PROCESSES], uint64_t steps, uint64_t *granted)
{
    void *memory = calloc(1, lock_table_size(&limits));
    struct lock_table *table = lock_table_init(memory, &limits);
    uint64_t seq = 0;
    uint64_t step;
    begin_session(table);
    for (step = 0; step < steps; step++) {
        struct question question = random_question();
        uint64_t process = below(PROCESSES);
        struct answer theirs;
        if (write(out[process], &question, sizeof question) != sizeof question ||
            read(in[process], &theirs, sizeof theirs) != sizeof theirs)
            break;
        struct answer ours = ask_table(table, &seq, process + 1, &question, NULL);
        if (ours.error != theirs.error || ours.how != theirs.how || ours.start != theirs.start ||
            ours.end != theirs.end) {
            tap_note("process %" PRIu64 " %s %d %" PRIu64 "-%" PRIu64 ": error %d %d, type %d %d, "
                     "start %" PRIu64 " %" PRIu64 ", end %" PRIu64 " %" PRIu64,
                     process, question.is_getlk ? "looks" : "locks", question.how, question.start,
                     question.end, ours.error, theirs.error, ours.how, theirs.how, ours.start,
                     theirs.start, ours.end, theirs.end);
            break;
        }
        *granted += !question.is_getlk && !ours.error;
    }
    free(memory);
    return step;
}

/* Waiting */

enum { WAIT_BYTES = 8, ROUND_STEPS = 40 };

enum met {
    MET_WAITS,
    MET_GRANTS_LATER,
    MET_DEADLOCKS,
    MET_REFUSALS,
    MET_FREE_PAST_WAITERS, /* bytes that nobody holds, though somebody waits for them */
    MET_ORDER,             /* rounds that ended since the order had a say */
    MET,
};

static const char *const met_names[MET] = {"waits",
                                           "waits that were granted",
                                           "deadlocks",
                                           "refusals",
                                           "bytes that others wait for, and nobody holds",
                                           "rounds that the order of waiters ended"};

struct contest {
    int out[PROCESSES];
    int in[PROCESSES];
    pid_t pids[PROCESSES];
    struct lock_table *table;
    uint64_t seq;
    struct question waits[PROCESSES]; /* how: 0 for who does not wait */
    uint64_t met[MET];
};

static bool is_waiting(const struct contest *contest, int process)
{
    return contest->waits[process].wait;
}

/* Whether the kernel says of a process that it waits for a lock. */
static bool is_blocked(pid_t pid)
{
    FILE *file = fopen("/proc/locks", "re");
    char line[256];
    bool blocked = false;
    while (file && fgets(line, sizeof line, file)) {
        int found = 0;
        if (strstr(line, "->") && sscanf(line, "%*s -> %*s %*s %*s %d", &found) == 1)
            blocked = blocked || found == pid;
    }
    if (file)
        fclose(file);
    return blocked;
}

/* The answer of a process, or that it waits. */
static struct answer hear(const struct contest *contest, int process)
{
    struct answer answer = {.error = EINPROGRESS};
    struct pollfd ready = {.fd = contest->in[process], .events = POLLIN};
    while (poll(&ready, 1, 0) == 0) {
        if (is_blocked(contest->pids[process]))
            return answer;
        poll(&ready, 1, 1);
    }
    if (read(ready.fd, &answer, sizeof answer) != sizeof answer)
        abort();
    return answer;
}

static bool do_conflict(const struct question *a, const struct question *b)
{
    return a->start <= b->end && b->start <= a->end && (a->how == F_WRLCK || b->how == F_WRLCK);
}

/* How many others are in a request's way: of each, and of its first byte there. */
static int count_obstacles(const struct contest *contest, int process,
                           const struct question *question)
{
    struct fcntl_request by = {.node = 1,
                               .handle = (uint64_t)process + 1,
                               .owner = (uint64_t)process + 1,
                               .mode = question->how == F_RDLCK ? CLAIM_SHARED : CLAIM_EXCLUSIVE,
                               .start = question->start,
                               .end = question->end};
    struct claim_view view;
    int count = 0;
    while (lock_table_get_obstacle(contest->table, LOCK_TABLE_ROOT, (struct span){"f", 1}, &by,
                                   count ? &view : NULL, &view))
        count++;
    return count;
}

/* Whether any waiter or new request is blocked by several locks. */
static bool is_way_forked(const struct contest *contest, int process,
                          const struct question *question)
{
    bool forked = count_obstacles(contest, process, question) > 1;
    for (int i = 0; i < PROCESSES; i++)
        forked = forked ||
                 (is_waiting(contest, i) && count_obstacles(contest, i, &contest->waits[i]) > 1);
    return forked;
}

/* Whether a request, or those who wait, are in each other's way. */
static bool has_order_a_say(const struct contest *contest, int process,
                            const struct question *question)
{
    for (int i = 0; i < PROCESSES; i++) {
        if (is_waiting(contest, i) && i != process && do_conflict(&contest->waits[i], question))
            return true;
        for (int j = 0; j < i; j++)
            if (is_waiting(contest, i) && is_waiting(contest, j) &&
                do_conflict(&contest->waits[i], &contest->waits[j]))
                return true;
    }
    return false;
}

/* Everybody gives up and unlocks. */
static void end_round(struct contest *contest)
{
    const struct question all = {.how = F_UNLCK, .end = UINT64_MAX};
    for (int i = 0; i < PROCESSES; i++) {
        while (is_waiting(contest, i) && hear(contest, i).error == EINPROGRESS)
            kill(contest->pids[i], SIGUSR1);
        contest->waits[i] = (struct question){0};
    }
    for (int i = 0; i < PROCESSES; i++) {
        if (write(contest->out[i], &all, sizeof all) != sizeof all)
            abort();
        hear(contest, i);
    }
    lock_table_clear(contest->table);
    contest->seq = 0;
    begin_session(contest->table);
}

enum verdict {
    ALIKE,
    BY_ORDER, /* the round ends */
    UNLIKE,
};

/* Compares which waiters the last request has granted. */
static enum verdict compare_granted(struct contest *contest, uint32_t granted, bool order)
{
    enum verdict verdict = ALIKE;
    for (int i = 0; i < PROCESSES; i++) {
        if (!is_waiting(contest, i))
            continue;
        const int ours = granted >> i & 1 ? 0 : EINPROGRESS;
        const int theirs = hear(contest, i).error;
        if (theirs != EINPROGRESS)
            contest->waits[i].wait = false;
        contest->met[MET_GRANTS_LATER] += !theirs && !ours;
        if (theirs != ours)
            verdict = order || theirs == EDEADLK ? BY_ORDER : UNLIKE;
    }
    return verdict;
}

static enum verdict contest_step(struct contest *contest)
{
    struct question question = random_question();
    const int process = (int)below(PROCESSES);
    uint32_t granted = 0;
    question.start %= WAIT_BYTES;
    if (question.end != UINT64_MAX)
        question.end = question.start + question.end % (WAIT_BYTES - question.start);
    question.is_getlk = false;
    question.wait = question.how != F_UNLCK && below(2);
    if (is_waiting(contest, process))
        return ALIKE;
    const bool order = has_order_a_say(contest, process, &question);
    const bool forked = question.wait && is_way_forked(contest, process, &question);
    const bool is_free = !count_obstacles(contest, process, &question);
    if (write(contest->out[process], &question, sizeof question) != sizeof question)
        abort();
    const int theirs = hear(contest, process).error;
    const int ours =
        ask_table(contest->table, &contest->seq, (uint64_t)process + 1, &question, &granted).error;
    contest->met[MET_WAITS] += ours == EINPROGRESS && theirs == ours;
    contest->met[MET_DEADLOCKS] += ours == EDEADLK && theirs == ours;
    contest->met[MET_REFUSALS] += ours == EAGAIN && theirs == ours;
    contest->met[MET_FREE_PAST_WAITERS] +=
        !ours && !theirs && order && question.how == F_WRLCK && is_free;
    if (theirs == EINPROGRESS)
        contest->waits[process] = question;
    if (ours == theirs)
        return compare_granted(contest, granted, order);
    /* Only who waits himself, or reads beside readers, is behind others. */
    if (ours == EDEADLK && theirs == EINPROGRESS
            ? forked
            : !theirs && order && (question.wait || question.how == F_RDLCK))
        return BY_ORDER;
    tap_note("process %d %s %d %" PRIu64 "-%" PRIu64 ": error %d %d", process,
             question.wait ? "waits for" : "locks", question.how, question.start, question.end,
             ours, theirs);
    return UNLIKE;
}

static void compare_waits(struct contest *contest, uint64_t rounds)
{
    void *memory = calloc(1, lock_table_size(&limits));
    enum verdict verdict = ALIKE;
    contest->table = lock_table_init(memory, &limits);
    for (uint64_t round = 0; round < rounds && verdict != UNLIKE; round++) {
        end_round(contest);
        verdict = ALIKE;
        for (int step = 0; step < ROUND_STEPS && verdict == ALIKE; step++)
            verdict = contest_step(contest);
        contest->met[MET_ORDER] += verdict == BY_ORDER;
    }
    tap_ok(verdict != UNLIKE, "Linux and the table agree on blocking requests");
    end_round(contest);
    for (int i = 0; i < MET; i++)
        tap_ok(contest->met[i] > 0, "%" PRIu64 " %s", contest->met[i], met_names[i]);
    free(memory);
}

int main(void)
{
    enum { STEPS = 30000, ROUNDS = 300 };
    const char *seed = getenv("SEED");
    const char *dir = getenv("TMPDIR");
    char folder[PATH_MAX];
    char path[PATH_MAX + 8];
    struct contest contest = {.table = NULL};
    int *out = contest.out;
    int *in = contest.in;
    random_state = seed && *seed ? strtoull(seed, NULL, 0) : (uint64_t)time(NULL);
    tap_note("SEED=%" PRIu64, random_state);

    snprintf(folder, sizeof folder, "%s/lockfs-ranges-XXXXXX", dir && *dir ? dir : "/tmp");
    if (!mkdtemp(folder))
        abort();
    snprintf(path, sizeof path, "%s/f", folder);
    int fd = open(path, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (fd < 0)
        abort();
    close(fd);
    for (int i = 0; i < PROCESSES; i++) {
        int to[2];
        int from[2];
        if (pipe2(to, O_CLOEXEC) || pipe2(from, O_CLOEXEC))
            abort();
        pid_t pid = fork();
        if (pid == 0) {
            close(to[1]);
            close(from[0]);
            for (int j = 0; j < i; j++) {
                close(out[j]);
                close(in[j]);
            }
            serve(path, to[0], from[1]);
        }
        close(to[0]);
        close(from[1]);
        contest.pids[i] = pid;
        out[i] = to[1];
        in[i] = from[0];
    }
    uint64_t granted = 0;
    uint64_t same = compare(out, in, STEPS, &granted);
    tap_equal(same, STEPS, "Linux and the table give the same answers");
    tap_ok(granted > STEPS / 20, "%" PRIu64 " requests were granted", granted);
    compare_waits(&contest, ROUNDS);
    for (int i = 0; i < PROCESSES; i++) {
        close(out[i]);
        close(in[i]);
    }
    while (wait(NULL) > 0)
        ;
    unlink(path);
    rmdir(folder);
    return tap_done();
}
