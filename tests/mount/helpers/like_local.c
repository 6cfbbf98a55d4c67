/*
 * Compares fcntl byte-range locks on lockfs with those on a local file. Several processes make the
 * same random requests on both, and must get the same answers, except for the PID from F_GETLK.
 *
 *   like_local SEED STEPS LOCAL-DIRECTORY FILE...
 *
 * Each FILE is one process's path to the same lockfs file, possibly through a different mount. No
 * request blocks, because lockfs has its own order for waiters (first come, first served). Prints a
 * summary and exits with 0, or prints the first difference and exits with 1.
 */
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

enum { PROCESSES = 5, FILES = 2, BYTES = 12 };

enum op { OP_LOCK, OP_CLOSE };

struct order {
    enum op op;
    int file; /* index among the process's open files */
    int command;
    short type;
    off_t start;
    off_t length;
};

struct answer {
    int error;
    struct flock found; /* result of F_GETLK or F_OFD_GETLK */
};

struct answers {
    struct answer there;
    struct answer here;
};

static uint64_t rng_state;

static uint32_t below(uint32_t bound)
{
    rng_state ^= rng_state << 13;
    rng_state ^= rng_state >> 7;
    rng_state ^= rng_state << 17;
    return (uint32_t)((rng_state * UINT64_C(0x2545f4914f6cdd1d) >> 32) % bound);
}

static void die(const char *what, const char *why)
{
    fprintf(stderr, "like_local: %s: %s\n", what, why);
    exit(2);
}

static int open_file(const char *path)
{
    int file = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0666);
    if (file < 0)
        die(path, strerror(errno));
    return file;
}

static struct answer lock(int file, const struct order *order)
{
    struct answer answer = {
        .found = {.l_type = order->type, .l_start = order->start, .l_len = order->length}};
    if (fcntl(file, order->command, &answer.found) != 0)
        answer.error = errno;
    return answer;
}

/* Waits until other nodes can see the locks that a close() has released. An explicit unlock returns
 * only when it is committed, and is logged after that release. */
static void wait_for_commit(int file)
{
    struct order order = {.command = F_SETLK, .type = F_RDLCK};
    lock(file, &order);
    order.type = F_UNLCK;
    lock(file, &order);
}

static void obey(int orders, int answers, const char *path, const char *local)
{
    struct order order;
    char beside[4096];
    int there[FILES], here[FILES];

    snprintf(beside, sizeof beside, "%s.beside-%d", path, getpid());
    int other = open_file(beside);
    for (int i = 0; i < FILES; i++) {
        there[i] = open_file(path);
        here[i] = open_file(local);
    }
    while (read(orders, &order, sizeof order) == sizeof order) {
        struct answers got = {{0}, {0}};
        if (order.op == OP_LOCK) {
            got.there = lock(there[order.file], &order);
            got.here = lock(here[order.file], &order);
        } else {
            close(there[order.file]);
            close(here[order.file]);
            there[order.file] = open_file(path);
            here[order.file] = open_file(local);
            wait_for_commit(other);
        }
        if (write(answers, &got, sizeof got) != sizeof got)
            die("write", strerror(errno));
    }
}

struct child {
    int orders;
    int answers;
    pid_t pid;
};

static struct child start(const char *path, const char *local)
{
    int orders[2], answers[2];
    pid_t parent = getpid();

    if (pipe2(orders, O_CLOEXEC) != 0 || pipe2(answers, O_CLOEXEC) != 0)
        die("pipe", strerror(errno));
    pid_t pid = fork();
    if (pid < 0)
        die("fork", strerror(errno));
    if (pid == 0) {
        prctl(PR_SET_PDEATHSIG, SIGKILL);
        close(orders[1]);
        close(answers[0]);
        if (getppid() == parent)
            obey(orders[0], answers[1], path, local);
        exit(0);
    }
    close(orders[0]);
    close(answers[1]);
    return (struct child){.orders = orders[1], .answers = answers[0], .pid = pid};
}

/* Returns a random request. Its range lies within a few contended bytes, or extends to the end of
 * the file. */
static struct order draw(void)
{
    static const int commands[] = {F_SETLK, F_SETLK, F_SETLK, F_GETLK, F_OFD_SETLK, F_OFD_GETLK};
    static const short types[] = {F_RDLCK, F_WRLCK, F_UNLCK};
    struct order order = {
        .op = below(16) ? OP_LOCK : OP_CLOSE,
        .file = (int)below(FILES),
        .command = commands[below(sizeof commands / sizeof *commands)],
        .start = (off_t)below(BYTES),
    };
    order.type = types[below(3)];
    order.length = below(8) ? 1 + (off_t)below((uint32_t)(BYTES - order.start)) : 0;
    if (!below(32))
        order.start = order.length = 0;
    return order;
}

static bool is_equal(const struct order *order, const struct answers *got)
{
    const struct flock *there = &got->there.found;
    const struct flock *here = &got->here.found;
    if (got->there.error != got->here.error)
        return false;
    if (order->command != F_GETLK && order->command != F_OFD_GETLK)
        return true;
    return there->l_type == here->l_type &&
           (here->l_type == F_UNLCK ||
            (there->l_start == here->l_start && there->l_len == here->l_len));
}

static void print(const char *where, const struct answer *answer)
{
    printf("  %s: %s, type %d from %lld, %lld bytes\n", where,
           answer->error ? strerror(answer->error) : "0", answer->found.l_type,
           (long long)answer->found.l_start, (long long)answer->found.l_len);
}

int main(int argc, char **argv)
{
    struct child children[PROCESSES];
    char local[4096];
    unsigned granted = 0, refused = 0, found = 0, closed = 0;

    if (argc < 5) {
        fprintf(stderr, "Usage: like_local SEED STEPS LOCAL-DIRECTORY FILE...\n");
        return 2;
    }
    rng_state = (strtoull(argv[1], NULL, 10) + 1) * UINT64_C(0x9e3779b97f4a7c15);
    unsigned long steps = strtoul(argv[2], NULL, 10);
    snprintf(local, sizeof local, "%s/like_local-%d", argv[3], getpid());
    for (int i = 0; i < PROCESSES; i++)
        children[i] = start(argv[4 + i % (argc - 4)], local);
    for (unsigned long step = 0; step < steps; step++) {
        struct order order = draw();
        struct answers got;
        int who = (int)below(PROCESSES);
        if (write(children[who].orders, &order, sizeof order) != sizeof order ||
            read(children[who].answers, &got, sizeof got) != sizeof got)
            die("a child", "it is gone");
        closed += order.op == OP_CLOSE;
        if (order.op == OP_CLOSE)
            continue;
        bool looks = order.command == F_GETLK || order.command == F_OFD_GETLK;
        granted += !looks && order.type != F_UNLCK && !got.here.error;
        refused += !looks && got.here.error != 0;
        found += looks && got.here.found.l_type != F_UNLCK;
        if (!is_equal(&order, &got)) {
            printf("SEED=%s, step %lu: process %d, file %d, fcntl command %d, type %d from %lld, "
                   "%lld bytes\n",
                   argv[1], step, who, order.file, order.command, order.type,
                   (long long)order.start, (long long)order.length);
            print("lockfs", &got.there);
            print("local", &got.here);
            return 1;
        }
    }
    unlink(local);
    printf("%lu steps: granted %u, refused %u, found %u, closed %u\n", steps, granted, refused,
           found, closed);
    return granted && refused && found && closed ? 0 : 1;
}
