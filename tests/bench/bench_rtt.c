/*
 * Measures the minimum cost of a network round trip, as a baseline. Two processes send a message of
 * 128 bytes back and forth over TCP on 127.0.0.1.
 *
 *   bench_rtt SECONDS
 *
 * Like the daemon, both wait in a libuv loop and write immediately. The output is one line of
 * name=value pairs, with times in microseconds of CLOCK_MONOTONIC.
 */
#include <arpa/inet.h>
#include <errno.h>
#include <netinet/in.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include <uv.h>

enum {
    MESSAGE_BYTES = 128,
    SAMPLES_MAX = 1 << 20,
};

/* One of the two processes. */
struct side {
    uv_loop_t loop;
    uv_tcp_t tcp;
    char buffer[MESSAGE_BYTES];
    size_t received;
    uint32_t *samples; /* NULL in the process that only echoes */
    size_t count;
    uint64_t begin_ns;
    uint64_t end_ns;
};

static uint64_t now_ns(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * 1000000000 + (uint64_t)now.tv_nsec;
}

static void die(const char *what, const char *why)
{
    fprintf(stderr, "bench_rtt: %s: %s\n", what, why);
    exit(1);
}

static void check(const char *what, int error)
{
    if (error < 0)
        die(what, uv_strerror(error));
}

static void put_message(struct side *side)
{
    uv_buf_t message = uv_buf_init(side->buffer, MESSAGE_BYTES);
    int sent = uv_try_write((uv_stream_t *)&side->tcp, &message, 1);

    check("write", sent);
    if (sent != MESSAGE_BYTES)
        die("write", "it took a part only");
}

static void on_alloc(uv_handle_t *handle, size_t suggested, uv_buf_t *ret_buffer)
{
    struct side *side = handle->data;

    (void)suggested;
    *ret_buffer =
        uv_buf_init(side->buffer + side->received, (unsigned)(MESSAGE_BYTES - side->received));
}

static void on_read(uv_stream_t *stream, ssize_t count, const uv_buf_t *buffer)
{
    struct side *side = stream->data;

    (void)buffer;
    if (count == UV_EOF) {
        uv_stop(&side->loop);
        return;
    }
    check("read", (int)count);
    side->received += (size_t)count;
    if (side->received < MESSAGE_BYTES)
        return;
    side->received = 0;
    if (side->samples) {
        uint64_t now = now_ns();
        side->samples[side->count++] = (uint32_t)(now - side->begin_ns);
        if (now >= side->end_ns || side->count == SAMPLES_MAX) {
            uv_stop(&side->loop);
            return;
        }
        side->begin_ns = now;
    }
    put_message(side);
}

/* Runs one side's event loop. Closes the socket at the end, which also ends the other process. */
static void run(struct side *side, int file)
{
    check("uv_loop_init", uv_loop_init(&side->loop));
    check("uv_tcp_init", uv_tcp_init(&side->loop, &side->tcp));
    side->tcp.data = side;
    check("uv_tcp_open", uv_tcp_open(&side->tcp, file));
    check("uv_tcp_nodelay", uv_tcp_nodelay(&side->tcp, 1));
    check("uv_read_start", uv_read_start((uv_stream_t *)&side->tcp, on_alloc, on_read));
    if (side->samples) {
        side->begin_ns = now_ns();
        put_message(side);
    }
    uv_run(&side->loop, UV_RUN_DEFAULT);
    uv_close((uv_handle_t *)&side->tcp, NULL);
    uv_run(&side->loop, UV_RUN_DEFAULT);
    check("uv_loop_close", uv_loop_close(&side->loop));
}

static void answer(int listener)
{
    struct side side = {.samples = NULL};
    int file = accept(listener, NULL, NULL);

    if (file < 0)
        die("accept", strerror(errno));
    close(listener);
    run(&side, file);
}

static int compare(const void *a, const void *b)
{
    uint32_t x = *(const uint32_t *)a;
    uint32_t y = *(const uint32_t *)b;
    return (x > y) - (x < y);
}

/* Runs the sending side, and prints the round-trip times. */
static void ask(const struct sockaddr_in *address, double seconds)
{
    struct side side = {.end_ns = now_ns() + (uint64_t)(seconds * 1e9)};
    int file = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);

    if (file < 0 || connect(file, (const struct sockaddr *)address, sizeof *address) != 0)
        die("connect", strerror(errno));
    side.samples = malloc(SAMPLES_MAX * sizeof *side.samples);
    if (!side.samples)
        die("malloc", strerror(ENOMEM));
    run(&side, file);
    if (!side.count)
        die("read", "the other process is gone");
    qsort(side.samples, side.count, sizeof *side.samples, compare);
    size_t middle = side.count / 2;
    size_t late = (side.count - 1) * 99 / 100;
    printf("cycles=%zu cycle_p50_us=%.1f cycle_p99_us=%.1f\n", side.count,
           side.samples[middle] / 1000.0, side.samples[late] / 1000.0);
    free(side.samples);
}

int main(int argc, char **argv)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t size = sizeof address;
    double seconds = argc == 2 ? atof(argv[1]) : 0;
    pid_t parent = getpid();

    if (!(seconds > 0)) {
        fprintf(stderr, "Usage: bench_rtt SECONDS\n");
        return 2;
    }
    int listener = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (listener < 0 || bind(listener, (const struct sockaddr *)&address, size) != 0 ||
        listen(listener, 1) != 0 || getsockname(listener, (struct sockaddr *)&address, &size) != 0)
        die("listen", strerror(errno));
    pid_t pid = fork();
    if (pid < 0)
        die("fork", strerror(errno));
    if (pid == 0) {
        prctl(PR_SET_PDEATHSIG, SIGKILL);
        if (getppid() == parent)
            answer(listener);
        return 0;
    }
    close(listener);
    ask(&address, seconds);
    return 0;
}
