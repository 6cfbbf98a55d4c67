/* Runs `lockfs` subcommands as child processes, and caches their JSON output for the web page. */
#include "sources.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <spawn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include "client-tools/base/tool.h"

enum { WORDS_MAX = 5 };

/* The arguments of each subcommand. The mount point is appended to them. */
static const struct {
    const char *name;
    const char *words[WORDS_MAX];
} commands[SOURCE_COUNT] = {
    [SOURCE_STATUS] = {"status", {"status", "--json", "--for-web"}},
    [SOURCE_MEMBERS] = {"members", {"member", "--json", "--mount"}},
    [SOURCE_LOCKS] = {"locks", {"ls", "--json"}},
    [SOURCE_JOBS] = {"jobs", {"jobs", "--json", "--for-web", "--mount"}},
    [SOURCE_HISTORY] = {"history", {"log", "--json", "--for-web", "--follow", "--mount"}},
};

void sources_init(struct sources *sources, const char *tool, const char *mount)
{
    *sources = (struct sources){.tool = tool, .mount = mount};
    for (enum source_id id = 0; id < SOURCE_COUNT; id++)
        sources->all[id] = (struct source){.name = commands[id].name, .reading.pipes = {-1, -1}};
}

static void close_pipes(int pipes[PIPE_COUNT])
{
    for (int i = 0; i < PIPE_COUNT; i++) {
        if (pipes[i] >= 0)
            close(pipes[i]);
        pipes[i] = -1;
    }
}

/* Starts the `lockfs` subcommand for source `id`, with its stdout and stderr redirected to
 * `outputs`. Returns 0 or a positive errno. */
static int spawn_tool(const struct sources *sources, enum source_id id,
                      const int outputs[PIPE_COUNT], pid_t *ret_pid)
{
    const char *argv[WORDS_MAX + 3] = {"lockfs"};
    size_t count = 1;
    posix_spawn_file_actions_t actions;

    for (size_t i = 0; i < WORDS_MAX && commands[id].words[i] != NULL; i++)
        argv[count++] = commands[id].words[i];
    argv[count] = sources->mount;
    int error = posix_spawn_file_actions_init(&actions);
    if (error != 0)
        return error;
    error = posix_spawn_file_actions_adddup2(&actions, outputs[PIPE_OUTPUT], STDOUT_FILENO);
    if (error == 0)
        error = posix_spawn_file_actions_adddup2(&actions, outputs[PIPE_MESSAGES], STDERR_FILENO);
    if (error == 0)
        error =
            posix_spawn(ret_pid, sources->tool, &actions, NULL, (char **)(uintptr_t)argv, environ);
    posix_spawn_file_actions_destroy(&actions);
    return error;
}

static void begin_reading(struct sources *sources, enum source_id id)
{
    struct source *source = &sources->all[id];
    struct reading *reading = &source->reading;
    int outputs[PIPE_COUNT] = {-1, -1};
    int error = 0;

    *reading = (struct reading){.pipes = {-1, -1}, .began_ms = now_ms()};
    for (int i = 0; i < PIPE_COUNT && error == 0; i++) {
        int ends[2] = {-1, -1};
        if (pipe2(ends, O_CLOEXEC) != 0 || fcntl(ends[0], F_SETFL, O_NONBLOCK) != 0)
            error = errno;
        reading->pipes[i] = ends[0];
        outputs[i] = ends[1];
    }
    if (error == 0)
        error = spawn_tool(sources, id, outputs, &reading->pid);
    close_pipes(outputs);
    if (error == 0)
        return;
    close_pipes(reading->pipes);
    reading->pid = 0;
    source->has_failed = true;
    source->interval_ms = WEB_INTERVAL_MS;
    snprintf(source->messages, sizeof source->messages, "cannot run %s: %s", sources->tool,
             strerror(error));
}

void sources_want(struct sources *sources)
{
    sources->wanted_ms = now_ms();
    for (enum source_id id = 0; id < SOURCE_COUNT; id++) {
        const struct source *source = &sources->all[id];
        if (source->reading.pid == 0 &&
            sources->wanted_ms >= source->reading.began_ms + source->interval_ms)
            begin_reading(sources, id);
    }
}

static bool is_following(const struct sources *sources)
{
    return sources->all[SOURCE_HISTORY].reading.pipes[PIPE_OUTPUT] >= 0;
}

int sources_prepare_poll(const struct sources *sources, struct pollfd ret_polls[SOURCES_POLLS])
{
    for (int i = 0; i < SOURCES_POLLS; i++)
        ret_polls[i] = (struct pollfd){
            .fd = sources->all[i / PIPE_COUNT].reading.pipes[i % PIPE_COUNT], .events = POLLIN};
    return is_following(sources) ? (int)MAX(0, sources->wanted_ms + WEB_FOLLOW_MS - now_ms()) : -1;
}

static void drop_output(struct reading *reading)
{
    free(reading->output.data);
    reading->output = (struct bytes){.data = NULL};
}

static void abandon(struct reading *reading, const char *why)
{
    kill(reading->pid, SIGKILL);
    close_pipes(reading->pipes);
    drop_output(reading);
    snprintf(reading->messages, sizeof reading->messages, "%s", why);
}

/* Reads from a pipe, and returns the number of bytes. Closes the pipe at end of file. */
static size_t read_pipe(int *fd, char *buffer, size_t size)
{
    const ssize_t got = read(*fd, buffer, size);

    if (got == 0 || (got < 0 && errno != EAGAIN && errno != EINTR)) {
        close(*fd);
        *fd = -1;
    }
    return got > 0 ? (size_t)got : 0;
}

static void read_output(struct reading *reading)
{
    struct bytes *output = &reading->output;

    if (output->len == output->size) {
        const size_t size = MAX(2 * output->size, 4096);
        char *larger = size <= WEB_OUTPUT_BYTES ? realloc(output->data, size) : NULL;
        if (larger == NULL) {
            abandon(reading, "there is too much to show");
            return;
        }
        output->data = larger;
        output->size = size;
    }
    output->len += read_pipe(&reading->pipes[PIPE_OUTPUT], output->data + output->len,
                             output->size - output->len);
}

/* Appends the subcommand's stderr to `messages`, and drops the oldest lines if they do not fit. */
static void read_messages(struct reading *reading)
{
    char *text = reading->messages;
    char chunk[WEB_MESSAGE_BYTES / 2];
    const size_t got = read_pipe(&reading->pipes[PIPE_MESSAGES], chunk, sizeof chunk);
    const char *kept = text;

    while (strlen(kept) + got > WEB_MESSAGE_BYTES) {
        kept = strchrnul(kept, '\n');
        kept += *kept == '\n';
    }
    const size_t len = strlen(kept);
    memmove(text, kept, len);
    *(char *)mempcpy(text + len, chunk, got) = '\0';
}

enum output_worth { OUTPUT_USELESS, OUTPUT_STALE, OUTPUT_CURRENT };

/* Decides whether a subcommand's output can be shown. Without a quorum, `lockfs jobs` prints what
 * this node knows, which is merely stale. `lockfs ls` prints an incomplete list, whose missing
 * locks must not appear to be free. */
static enum output_worth worth_of(enum source_id id, int code, size_t len)
{
    if (len == 0 || id == SOURCE_HISTORY)
        return OUTPUT_USELESS;
    /* With these exit codes, the output lacks only what is damaged, was just removed, or is hidden
     * from this user. */
    if (code == 0 || code == EXIT_DAMAGED || code == EXIT_NO_LOCK || code == EXIT_NO_PERMISSION)
        return OUTPUT_CURRENT;
    return code == EXIT_UNAVAILABLE && id == SOURCE_JOBS ? OUTPUT_STALE : OUTPUT_USELESS;
}

static void keep_output(struct source *source)
{
    const struct bytes before = source->text;
    struct bytes *output = &source->reading.output;

    if (before.len == output->len && memcmp(before.data, output->data, before.len) == 0)
        return;
    source->text = *output;
    *output = before;
    source->version++;
    source->text_wall_ms = clock_wall_ms();
}

static int64_t ms_of(struct timeval time)
{
    return (int64_t)time.tv_sec * 1000 + time.tv_usec / 1000;
}

static void complete_if_ended(struct source *source, enum source_id id)
{
    struct reading *reading = &source->reading;
    struct rusage usage;
    int status;

    if (reading->pid == 0 || reading->pipes[PIPE_OUTPUT] >= 0 ||
        reading->pipes[PIPE_MESSAGES] >= 0 ||
        wait4(reading->pid, &status, WNOHANG, &usage) != reading->pid)
        return;
    reading->pid = 0;
    const int code = WIFEXITED(status) ? WEXITSTATUS(status) : EXIT_SIGNAL_BASE + WTERMSIG(status);
    strcpy(source->messages, reading->messages);
    const enum output_worth worth = worth_of(id, code, reading->output.len);
    /* We kill `lockfs log` when no browser is watching, so it has only failed if it printed a
     * message. */
    source->has_failed =
        id == SOURCE_HISTORY ? source->messages[0] != '\0' : worth != OUTPUT_CURRENT;
    if (worth != OUTPUT_USELESS)
        keep_output(source);
    if (worth == OUTPUT_CURRENT)
        source->current_ms = reading->began_ms;
    drop_output(reading);
    const int64_t cost_ms =
        id == SOURCE_HISTORY ? 0 : ms_of(usage.ru_utime) + ms_of(usage.ru_stime);
    source->interval_ms = MAX(WEB_INTERVAL_MS, WEB_INTERVAL_FACTOR * cost_ms);
}

void sources_advance(struct sources *sources)
{
    struct source *history = &sources->all[SOURCE_HISTORY];
    const bool had_history = history->reading.output.len > 0;

    for (enum source_id id = 0; id < SOURCE_COUNT; id++) {
        struct reading *reading = &sources->all[id].reading;
        if (reading->pipes[PIPE_OUTPUT] >= 0)
            read_output(reading);
        if (reading->pipes[PIPE_MESSAGES] >= 0)
            read_messages(reading);
        complete_if_ended(&sources->all[id], id);
    }
    if (!had_history && history->reading.output.len > 0)
        history->version++;
    if (is_following(sources) && (now_ms() >= sources->wanted_ms + WEB_FOLLOW_MS ||
                                  history->reading.output.len >= WEB_HISTORY_BYTES))
        abandon(&history->reading, "");
}

void sources_print_json(struct json *json, const struct sources *sources)
{
    for (enum source_id id = 0; id < SOURCE_COUNT; id++) {
        const struct source *source = &sources->all[id];
        const bool is_followed = id == SOURCE_HISTORY && source->reading.output.len > 0;
        json_open(json, source->name, '{');
        json_number(json, "version", source->version);
        if (source->current_ms != 0)
            json_number(json, "age_ms", (uint64_t)(now_ms() - source->current_ms));
        json_number(json, "interval_ms", (uint64_t)source->interval_ms);
        json_number(json, "waited_ms",
                    source->reading.pid != 0 ? (uint64_t)(now_ms() - source->reading.began_ms) : 0);
        if (id == SOURCE_HISTORY)
            json_number(json, "bytes", source->reading.output.len);
        json_literal(json, "has_failed", source->has_failed && !is_followed ? "true" : "false");
        json_string(json, "messages", is_followed ? source->reading.messages : source->messages);
        json_close(json, '}');
    }
}

struct span sources_history(const struct sources *sources, uint64_t from)
{
    const struct bytes *lines = &sources->all[SOURCE_HISTORY].reading.output;

    if (from >= lines->len)
        return (struct span){"", 0};
    const char *begin = lines->data + from;
    const char *last = memrchr(begin, '\n', MIN(lines->len - from, WEB_HISTORY_CHUNK_BYTES));
    return (struct span){begin, last != NULL ? (size_t)(last + 1 - begin) : 0};
}
