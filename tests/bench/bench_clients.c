/*
 * The benchmark's load generator: clients that lock and unlock files in DIR, on any filesystem.
 * Several DIRs must show the same tree, and are assigned to the clients in turn.
 *
 *   bench_clients [--threads] MODE CLIENTS SECONDS CYCLES DIR...
 *
 * Clients are processes, or with --threads threads of one process. They run for SECONDS, or for
 * CYCLES cycles each if that is not 0. MODE selects what a cycle does:
 *
 *   flock-kept  flock and unlock a file that stays open; one file per client
 *   flock-open  open, flock and close; one file per client
 *   flock-dirs  the same, with one directory per client
 *   excl        open with O_CREAT|O_EXCL and close; one directory per client
 *   excl-new    the same, with a new name each time
 *   lockfile    open with O_CREAT|O_EXCL, write the PID, close and unlink; one name per client
 *   handoff     flock and unlock one file, for which all clients compete
 *   kill        SIGKILL a holder in the first DIR while a process waits in the last one
 *   spawn       run `flock FILE true` in the first DIR
 *   redis       SET NX and DEL of one key per client; DIR is the socket of a Redis server
 *   etcd        Lock and Unlock of one name per client over gRPC; DIR is a member's IP:PORT
 *   etcd-queue  the same with one name, for which all clients compete as in handoff
 *
 * The output is one line of name=value pairs. Times are in microseconds of CLOCK_MONOTONIC, and
 * percentiles are exact over the cycles of all clients. `rate` is cycles per second; for handoff it
 * counts only cycles in which the lock came from another client. `errors` counts failed cycles.
 */
#include <arpa/inet.h>
#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <netinet/tcp.h>
#include <pthread.h>
#include <signal.h>
#include <spawn.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

enum {
    CLIENTS_MAX = 1024,
    SAMPLES_ALL = 1 << 24,
    SAMPLES_MAX = 1 << 21,
    CYCLES_WARM = 3,
    /* Time allowed for a lock request to get from the kernel into the wait queue. */
    SETTLE_MS = 20,
};

enum phase {
    PHASE_ACQUIRE,
    PHASE_RELEASE,
    PHASE_CYCLE,
    PHASES,
};

static const char *const phase_names[PHASES] = {"acquire", "release", "cycle"};

struct client {
    uint64_t cycles;
    uint64_t elapsed_ns;
    uint64_t errors;
    int last_errno;
};

struct shared {
    atomic_int threads;
    atomic_uint arrived;
    atomic_bool go;
    /* If the clients compete for one lock, the current lock holder writes these. */
    atomic_int holder;
    atomic_uint inside;
    atomic_uint_fast64_t handoffs;
    atomic_uint overlaps;
    atomic_uint_fast64_t granted_ns;
    struct client clients[CLIENTS_MAX];
};

struct bench {
    const char *mode;
    bool threads;
    int clients;
    double seconds;
    uint64_t cycles;
    const char *const *dirs;
    int dirs_count;
    size_t samples_max; /* capacity for samples per client */
    struct shared *shared;
    uint32_t *samples; /* durations in ns, indexed by client, phase and cycle */
};

static uint64_t now_ns(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * 1000000000 + (uint64_t)now.tv_nsec;
}

static void die(const char *what)
{
    fprintf(stderr, "bench_clients: %s: %s\n", what, strerror(errno));
    exit(1);
}

static void *take_shared(size_t bytes)
{
    void *memory = mmap(NULL, bytes, PROT_READ | PROT_WRITE,
                        MAP_SHARED | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    if (memory == MAP_FAILED)
        die("mmap");
    return memory;
}

static uint32_t *samples_of(const struct bench *bench, int client, enum phase phase)
{
    return bench->samples + ((size_t)client * PHASES + phase) * bench->samples_max;
}

/* One client */

struct place {
    char path[4096];
    size_t directory_len; /* length of the client's own directory in `path`, with the slash; or 0 */
    int fd;
    uint32_t calls; /* number of gRPC calls made to etcd */
};

static bool is(const struct bench *bench, const char *mode)
{
    return strcmp(bench->mode, mode) == 0;
}

static bool is_etcd(const struct bench *bench)
{
    return is(bench, "etcd") || is(bench, "etcd-queue");
}

static bool is_contended(const struct bench *bench)
{
    return is(bench, "handoff") || is(bench, "etcd-queue");
}

static bool is_exclusive(const struct bench *bench)
{
    return is(bench, "excl") || is(bench, "excl-new");
}

/* Redis: sends a command, and compares the reply with the one expected for a successful lock or
 * unlock. */

static int connect_redis(const char *path)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);

    snprintf(address.sun_path, sizeof address.sun_path, "%s", path);
    if (fd < 0 || connect(fd, (const struct sockaddr *)&address, sizeof address) != 0)
        die(path);
    return fd;
}

static int ask_redis(int fd, const char *command, int number, const char *rest, const char *wanted)
{
    char text[128];
    int len = snprintf(text, sizeof text, "%s lock-%d%s\r\n", command, number, rest);

    if (write(fd, text, (size_t)len) != len)
        return errno;
    ssize_t got = read(fd, text, sizeof text);
    return got == (ssize_t)strlen(wanted) && memcmp(text, wanted, (size_t)got) == 0 ? 0 : EPROTO;
}

/* etcd: just enough HTTP/2 (RFC 9113) for one gRPC call at a time. etcd's JSON gateway would be
 * simpler, but would add overhead that its usual clients do not have. */

enum { FRAME_DATA = 0, FRAME_HEADERS = 1, FRAME_RESET = 3, FRAME_SETTINGS = 4, FRAME_PING = 6 };
enum { FRAME_WINDOW = 8, FRAME_HEAD_BYTES = 9, FRAME_BYTES_MAX = 255 };
enum { END_STREAM = 1, ACKNOWLEDGE = 1, END_HEADERS = 4 };
/* Lease ids start here, so that each is a varint of two nonzero bytes. */
enum { FIRST_LEASE = 128 };

static void send_frame(int fd, uint8_t type, uint8_t flags, uint32_t stream, const char *bytes,
                       int len)
{
    uint8_t frame[FRAME_HEAD_BYTES + FRAME_BYTES_MAX] = {0, 0, (uint8_t)len, type, flags};

    memcpy(frame + 5, &(uint32_t){htonl(stream)}, 4);
    memcpy(frame + FRAME_HEAD_BYTES, bytes, len);
    if (send(fd, frame, FRAME_HEAD_BYTES + len, type == FRAME_HEADERS ? MSG_MORE : 0) < 0)
        die("send");
}

/* Waits for the end of a gRPC call. Returns 0 if the response contains a message, and otherwise
 * EPROTO. */
static int await_etcd(int fd)
{
    for (int error = EPROTO;;) {
        uint8_t head[FRAME_HEAD_BYTES];
        char bytes[FRAME_BYTES_MAX];

        if (recv(fd, head, sizeof head, MSG_WAITALL) != sizeof head || head[0] || head[1] ||
            (head[2] && recv(fd, bytes, head[2], MSG_WAITALL) != head[2]))
            return EPROTO;
        const uint8_t type = head[3];
        const uint8_t flags = head[4];
        if (type == FRAME_DATA)
            error = 0;
        else if ((type == FRAME_SETTINGS || type == FRAME_PING) && !(flags & ACKNOWLEDGE))
            send_frame(fd, type, ACKNOWLEDGE, 0, bytes, type == FRAME_PING ? head[2] : 0);
        else if (type == FRAME_RESET || (type == FRAME_HEADERS && flags & END_STREAM))
            return error;
    }
}

/* Makes a gRPC call. Its protobuf message is `fields`, followed by `lease` as field 2 unless that
 * is 0. */
static int ask_etcd(struct place *place, const char *method, const char *fields, int lease)
{
    const uint32_t stream = 2 * place->calls++ + 1;
    char text[FRAME_BYTES_MAX];

    /* The headers for method, scheme, path and content type, encoded with HPACK's static table. */
    int len = snprintf(text, sizeof text, "\203\206\4%c%s\17\20\20application/grpc",
                       (int)strlen(method), method);
    send_frame(place->fd, FRAME_HEADERS, END_HEADERS, stream, text, len);
    len = (int)strlen(fields) + (lease ? 3 : 0);
    snprintf(text, sizeof text, "%c%c%c%c%c%s\20%c%c", 0, 0, 0, 0, len, fields, lease | 128,
             lease >> 7);
    send_frame(place->fd, FRAME_DATA, END_STREAM, stream, text, 5 + len);
    return await_etcd(place->fd);
}

static void connect_etcd(const char *member, int number, struct place *ret_place)
{
    static const char preface[] = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
    struct sockaddr_in address = {.sin_family = AF_INET};
    const char *port = strchr(member, ':');
    const int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    char host[INET_ADDRSTRLEN];

    snprintf(host, sizeof host, "%.*s", (int)strcspn(member, ":"), member);
    address.sin_port = htons(port ? (uint16_t)atoi(port + 1) : 0);
    if (fd < 0 || inet_pton(AF_INET, host, &address.sin_addr) != 1 ||
        setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int)) != 0 ||
        connect(fd, (const struct sockaddr *)&address, sizeof address) != 0 ||
        write(fd, preface, strlen(preface)) < 0)
        die(member);
    send_frame(fd, FRAME_SETTINGS, 0, 0, "", 0);
    send_frame(fd, FRAME_WINDOW, 0, 0, "\177\0\0\0", 4);
    *ret_place = (struct place){.fd = fd};
    /* Create a lease with a TTL of 16,383 seconds. Ignore a failure, since an earlier run may have
     * created it. */
    (void)ask_etcd(ret_place, "/etcdserverpb.Lease/LeaseGrant", "\10\377\177",
                   FIRST_LEASE + number);
}

static void note_holder(struct shared *shared, int number)
{
    if (atomic_fetch_add(&shared->inside, 1) != 0)
        atomic_fetch_add(&shared->overlaps, 1);
    if (atomic_exchange(&shared->holder, number) != number)
        atomic_fetch_add(&shared->handoffs, 1);
    atomic_fetch_sub(&shared->inside, 1);
}

static int cycle_etcd(const struct bench *bench, struct place *place, int number,
                      uint64_t ret_ns[3])
{
    const int lease = FIRST_LEASE + number;
    const int name = is_contended(bench) ? 0 : number;
    char field[32];

    field[1] = (char)(snprintf(field, sizeof field, "\n_lock-%d", name) - 2);
    int error = ask_etcd(place, "/v3lockpb.Lock/Lock", field, lease);
    ret_ns[1] = now_ns();
    if (!error && is_contended(bench))
        note_holder(bench->shared, number);
    field[1] = (char)(snprintf(field, sizeof field, "\n_lock-%d/%x", name, lease) - 2);
    error = error ? error : ask_etcd(place, "/v3lockpb.Lock/Unlock", field, 0);
    ret_ns[2] = now_ns();
    return error;
}

static int cycle_lockfile(const char *path, uint64_t ret_ns[3])
{
    char text[16];
    const int len = snprintf(text, sizeof text, "%d\n", (int)getpid());
    const int fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0666);

    if (fd < 0)
        return errno;
    int error = write(fd, text, len) == len ? 0 : errno;
    if (close(fd) != 0)
        error = errno;
    ret_ns[1] = now_ns();
    if (unlink(path) != 0)
        error = errno;
    ret_ns[2] = now_ns();
    return error;
}

/* Sets up what a client keeps for all cycles: a connection, a directory or an open file. */
static void settle_in(const struct bench *bench, int number, struct place *ret_place)
{
    bool has_directory = is_exclusive(bench) || is(bench, "flock-dirs");
    const char *dir = bench->dirs[number % bench->dirs_count];
    int who = is_contended(bench) ? 0 : number;

    ret_place->fd = is(bench, "redis") ? connect_redis(dir) : -1;
    if (is_etcd(bench))
        connect_etcd(dir, number, ret_place);
    if (ret_place->fd != -1)
        return;
    snprintf(ret_place->path, sizeof ret_place->path, "%s/%s-%d%s", dir, bench->mode, who,
             has_directory ? "" : ".lock");
    if (has_directory) {
        if (mkdir(ret_place->path, 0755) != 0 && errno != EEXIST)
            die(ret_place->path);
        strcat(ret_place->path, "/");
        ret_place->directory_len = strlen(ret_place->path);
        strcat(ret_place->path, "claim");
    } else if (!is(bench, "flock-open") && !is(bench, "lockfile")) {
        ret_place->fd = open(ret_place->path, O_RDONLY | O_CREAT | O_CLOEXEC, 0666);
        if (ret_place->fd < 0)
            die(ret_place->path);
    }
}

static void set_new_name(struct place *place)
{
    static _Thread_local uint64_t names;
    snprintf(place->path + place->directory_len, sizeof place->path - place->directory_len,
             "claim-%d-%" PRIu64, (int)getpid(), ++names);
}

/* Runs one cycle, and stores when it began, got the lock and ended. Returns 0 or an errno. */
static int cycle(const struct bench *bench, struct place *place, int number, uint64_t ret_ns[3])
{
    bool excl = is_exclusive(bench);
    int fd = place->fd;
    bool kept = fd >= 0;
    int error = 0;

    if (is(bench, "excl-new"))
        set_new_name(place);
    ret_ns[0] = now_ns();
    if (is(bench, "lockfile"))
        return cycle_lockfile(place->path, ret_ns);
    if (is_etcd(bench))
        return cycle_etcd(bench, place, number, ret_ns);
    if (is(bench, "redis")) {
        error = ask_redis(fd, "SET", number, " 1 NX PX 10000", "+OK\r\n");
        ret_ns[1] = now_ns();
        error = error ? error : ask_redis(fd, "DEL", number, "", ":1\r\n");
        ret_ns[2] = now_ns();
        return error;
    }
    if (!kept) {
        int flags = excl ? O_WRONLY | O_CREAT | O_EXCL : O_RDONLY | O_CREAT;
        fd = open(place->path, flags | O_CLOEXEC, 0666);
        if (fd < 0)
            return errno;
    }
    if (!excl && flock(fd, LOCK_EX) != 0)
        error = errno;
    ret_ns[1] = now_ns();
    if (!error && is_contended(bench))
        note_holder(bench->shared, number);
    if (!kept)
        close(fd);
    else if (!error && flock(fd, LOCK_UN) != 0)
        error = errno;
    ret_ns[2] = now_ns();
    return error;
}

static uint32_t clamp(uint64_t ns)
{
    return ns < UINT32_MAX ? (uint32_t)ns : UINT32_MAX;
}

static void run_client(const struct bench *bench, int number)
{
    struct client *self = &bench->shared->clients[number];
    uint64_t limit = bench->cycles ? bench->cycles : UINT64_MAX;
    uint64_t ns[3];
    struct place place;

    settle_in(bench, number, &place);
    if (!is_contended(bench)) /* warm up, unless the clients would wait for each other */
        for (int i = 0; i < CYCLES_WARM && !bench->cycles; i++)
            (void)cycle(bench, &place, number, ns);
    atomic_fetch_add(&bench->shared->arrived, 1);
    while (!atomic_load(&bench->shared->go))
        usleep(200);

    uint64_t begin = now_ns();
    uint64_t end = begin + (uint64_t)(bench->seconds * 1e9);
    uint64_t now = begin;
    while (self->cycles < limit && self->cycles < bench->samples_max && now < end) {
        int error = cycle(bench, &place, number, ns);
        if (error) {
            self->errors++;
            self->last_errno = error;
            now = now_ns();
            continue;
        }
        samples_of(bench, number, PHASE_ACQUIRE)[self->cycles] = clamp(ns[1] - ns[0]);
        samples_of(bench, number, PHASE_RELEASE)[self->cycles] = clamp(ns[2] - ns[1]);
        samples_of(bench, number, PHASE_CYCLE)[self->cycles] = clamp(ns[2] - ns[0]);
        self->cycles++;
        now = ns[2];
    }
    self->elapsed_ns = now - begin;
}

/* All clients */

static pid_t fork_child(void)
{
    pid_t parent = getpid();
    pid_t pid = fork();

    if (pid < 0)
        die("fork");
    if (pid == 0) {
        prctl(PR_SET_PDEATHSIG, SIGKILL);
        if (getppid() != parent)
            _exit(1);
    }
    return pid;
}

static void *run_thread(void *context)
{
    const struct bench *bench = context;
    run_client(bench, atomic_fetch_add(&bench->shared->threads, 1));
    return NULL;
}

static void run_threads(struct bench *bench)
{
    pthread_t threads[CLIENTS_MAX];
    const int count = bench->clients;

    for (int i = 0; i < count; i++) {
        errno = pthread_create(&threads[i], NULL, run_thread, bench);
        if (errno)
            die("pthread_create");
    }
    for (int i = 0; i < count; i++)
        pthread_join(threads[i], NULL);
}

static int compare(const void *a, const void *b)
{
    uint32_t x = *(const uint32_t *)a;
    uint32_t y = *(const uint32_t *)b;
    return (x > y) - (x < y);
}

static double percentile_us(const uint32_t *sorted, size_t count, double part)
{
    if (!count)
        return 0;
    size_t at = (size_t)(part * (double)(count - 1) + 0.5);
    return sorted[at] / 1000.0;
}

static void print_percentiles(const char *name, uint32_t *samples, size_t count)
{
    qsort(samples, count, sizeof *samples, compare);
    printf(" %s_p50_us=%.1f %s_p99_us=%.1f", name, percentile_us(samples, count, 0.5), name,
           percentile_us(samples, count, 0.99));
}

static void print_phase(const struct bench *bench, enum phase phase, size_t count)
{
    uint32_t *merged = malloc((count + 1) * sizeof *merged);
    size_t used = 0;

    if (!merged)
        die("malloc");
    for (int i = 0; i < bench->clients; i++) {
        size_t part = bench->shared->clients[i].cycles;
        memcpy(merged + used, samples_of(bench, i, phase), part * sizeof *merged);
        used += part;
    }
    print_percentiles(phase_names[phase], merged, used);
    free(merged);
}

static void run_clients(struct bench *bench)
{
    struct shared *shared = bench->shared;
    uint64_t cycles = 0;
    uint64_t errors = 0;
    uint64_t longest_ns = 0;
    double rate = 0;
    int last_errno = 0;

    bench->samples_max = SAMPLES_ALL / (size_t)bench->clients;
    if (bench->samples_max > SAMPLES_MAX)
        bench->samples_max = SAMPLES_MAX;
    bench->samples =
        take_shared((size_t)bench->clients * PHASES * bench->samples_max * sizeof *bench->samples);
    atomic_store(&shared->holder, -1);
    for (int i = 0; i < (bench->threads ? 1 : bench->clients); i++) {
        if (fork_child() != 0)
            continue;
        if (bench->threads)
            run_threads(bench);
        else
            run_client(bench, i);
        _exit(0);
    }
    while (atomic_load(&shared->arrived) < (unsigned)bench->clients) {
        if (waitpid(-1, NULL, WNOHANG) != 0)
            exit(1); /* a client has failed, and has printed the reason */
        usleep(1000);
    }
    const uint64_t begin_ns = now_ns();
    atomic_store(&shared->go, true);
    while (wait(NULL) > 0 || errno == EINTR)
        ;

    for (int i = 0; i < bench->clients; i++) {
        const struct client *client = &shared->clients[i];
        cycles += client->cycles;
        errors += client->errors;
        last_errno = client->last_errno ? client->last_errno : last_errno;
        longest_ns = client->elapsed_ns > longest_ns ? client->elapsed_ns : longest_ns;
        if (client->elapsed_ns)
            rate += (double)client->cycles * 1e9 / (double)client->elapsed_ns;
    }
    if (is_contended(bench)) {
        uint64_t handoffs = atomic_load(&shared->handoffs);
        rate = longest_ns ? (double)handoffs * 1e9 / (double)longest_ns : 0;
        printf("handoffs=%" PRIu64 " overlaps=%u ", handoffs, atomic_load(&shared->overlaps));
    }
    printf("cycles=%" PRIu64 " seconds=%f rate=%.1f errors=%" PRIu64 " errno=%d", cycles,
           (double)(now_ns() - begin_ns) / 1e9, rate, errors, last_errno);
    for (enum phase phase = 0; phase < PHASES; phase++)
        print_phase(bench, phase, cycles);
    printf("\n");
}

/* The mode `kill` */

static void sleep_ms(long ms)
{
    struct timespec time = {.tv_sec = ms / 1000, .tv_nsec = ms % 1000 * 1000000};
    nanosleep(&time, NULL);
}

/* Forks a process that takes the lock and records when it got it. With `keeps` it then holds the
 * lock; otherwise it exits. */
static pid_t fork_taker(const struct bench *bench, const char *dir, bool keeps)
{
    char path[4096];
    pid_t pid = fork_child();
    if (pid != 0)
        return pid;
    snprintf(path, sizeof path, "%s/kill", dir);
    int fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0666);
    atomic_fetch_add(&bench->shared->arrived, 1);
    if (fd < 0 || flock(fd, LOCK_EX) != 0)
        _exit(1);
    atomic_store(&bench->shared->granted_ns, now_ns());
    if (!keeps)
        _exit(0);
    for (;;)
        pause();
}

static void run_kill(struct bench *bench)
{
    size_t rounds = bench->cycles ? bench->cycles : 20;
    uint32_t *samples = calloc(rounds, sizeof *samples);
    struct shared *shared = bench->shared;
    uint64_t errors = 0;
    size_t count = 0;

    if (!samples)
        die("calloc");
    for (size_t i = 0; i < rounds; i++) {
        int status;
        atomic_store(&shared->granted_ns, 0);
        pid_t holder = fork_taker(bench, bench->dirs[0], true);
        while (!atomic_load(&shared->granted_ns)) {
            if (waitpid(holder, NULL, WNOHANG) != 0)
                exit(1);
            usleep(100);
        }
        atomic_store(&shared->granted_ns, 0);
        atomic_store(&shared->arrived, 0);
        pid_t waiter = fork_taker(bench, bench->dirs[bench->dirs_count - 1], false);
        while (!atomic_load(&shared->arrived))
            usleep(100);
        sleep_ms(SETTLE_MS);
        if (atomic_load(&shared->granted_ns))
            errors++; /* the waiter got the lock while the holder still had it */
        uint64_t killed_ns = now_ns();
        kill(holder, SIGKILL);
        waitpid(waiter, &status, 0);
        waitpid(holder, NULL, 0);
        uint64_t granted_ns = atomic_load(&shared->granted_ns);
        if (status != 0 || granted_ns < killed_ns)
            errors++;
        else
            samples[count++] = clamp(granted_ns - killed_ns);
    }
    printf("cycles=%zu errors=%" PRIu64, count, errors);
    print_percentiles("cycle", samples, count);
    printf(" cycle_max_us=%.1f\n", percentile_us(samples, count, 1));
    free(samples);
}

/* The mode `spawn` */

static void run_spawn(struct bench *bench)
{
    size_t max = bench->cycles ? bench->cycles : 1 << 16;
    uint32_t *samples = calloc(max, sizeof *samples);
    char path[4096];
    char name[] = "flock";
    char command[] = "true";
    char *argv[] = {name, path, command, NULL};
    uint64_t errors = 0;
    size_t count = 0;

    if (!samples)
        die("calloc");
    snprintf(path, sizeof path, "%s/spawn", bench->dirs[0]);
    uint64_t end = now_ns() + (uint64_t)(bench->seconds * 1e9);
    while (count + errors < max && now_ns() < end) {
        pid_t pid;
        int status = 0;
        uint64_t begin = now_ns();
        int error = posix_spawnp(&pid, name, NULL, NULL, argv, environ);
        if (!error)
            waitpid(pid, &status, 0);
        if (error || status)
            errors++;
        else
            samples[count++] = clamp(now_ns() - begin);
    }
    printf("cycles=%zu errors=%" PRIu64, count, errors);
    print_percentiles("cycle", samples, count);
    printf("\n");
    free(samples);
}

int main(int argc, char **argv)
{
    static const char *const modes[] = {"flock-kept", "flock-open", "flock-dirs", "excl",
                                        "excl-new",   "handoff",    "kill",       "spawn",
                                        "redis",      "lockfile",   "etcd",       "etcd-queue"};
    struct bench bench = {0};
    bool known = false;

    bench.threads = argc > 1 && strcmp(argv[1], "--threads") == 0;
    argc -= bench.threads;
    argv += bench.threads;
    if (argc >= 6) {
        bench.mode = argv[1];
        bench.clients = atoi(argv[2]);
        bench.seconds = atof(argv[3]);
        bench.cycles = strtoull(argv[4], NULL, 10);
        bench.dirs = (const char *const *)argv + 5;
        bench.dirs_count = argc - 5;
        for (size_t i = 0; i < sizeof modes / sizeof *modes; i++)
            known = known || is(&bench, modes[i]);
    }
    if (!known || bench.clients < 1 || bench.clients > CLIENTS_MAX || !(bench.seconds > 0)) {
        fprintf(stderr, "Usage: bench_clients [--threads] MODE CLIENTS SECONDS CYCLES DIR...\n");
        return 2;
    }
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    bench.shared = take_shared(sizeof *bench.shared);
    if (is(&bench, "kill"))
        run_kill(&bench);
    else if (is(&bench, "spawn"))
        run_spawn(&bench);
    else
        run_clients(&bench);
    return 0;
}
