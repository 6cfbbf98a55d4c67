/*
 * lockfs top: a live display of all locks. This file reads the control files and drives the
 * terminal with curses, and top.c computes what is shown.
 */
#include <curses.h>
#include <errno.h>
#include <fcntl.h>
#include <locale.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "client-tools/base/processes.h"
#include "client-tools/control/control_file.h"
#include "client-tools/control/mount_path.h"
#include "client-tools/subcommands.h"
#include "top.h"

static const struct option_row option_rows[] = {
    {MOUNT_OPTION, .take = option_take_path},
    {0},
};

const struct syntax top_syntax = {
    .usage = "Usage: lockfs top [--mount DIR]\n"
             "Show the state of the cluster and the locks that you may see, with the longest\n"
             "wait first, and refresh every second. In a pipe, print them once and exit.\n"
             "\n"
             "  up, down, k, j  select a lock       /  filter by text\n"
             "  Enter           show its queue      s  sort by wait, age, queue, name\n"
             "  b               break it            q  quit\n",
    .options = option_rows,
    .notes = "Example: lockfs top --mount /locks\n"
             "\n"
             "Exit status: 0 done, 64 usage error, 69 lockfs unavailable, 77 permission\n"
             "denied.\n",
};

enum { INTERVAL_MS = 1000, KEY_WAIT_MS = 100, LINES_MAX = 1000 };

/* A separate process reads the control files, because a read blocks if the daemon hangs, and a
 * process cannot exit while the daemon is handling one of its requests. A thread receives the texts
 * through a pipe. The main thread shows the latest data, and their age if nothing new arrives. */
struct reader {
    pthread_mutex_t mutex;
    const char *mount;
    FILE *pipe;
    struct top_texts texts; /* all NULL once the main thread has taken them */
    int64_t read_ms;        /* when all files were last read successfully */
    int error;              /* the negative errno of the last attempt, or 0 */
};

static void free_texts(struct top_texts *texts)
{
    for (size_t i = 0; i < TOP_FILES; i++)
        free(texts->of[i]);
    *texts = (struct top_texts){.of = {NULL}};
}

/* Reads the control files that the screen is built from. The caller frees the texts, even on
 * failure. Returns 0 or a negative errno. */
static int read_texts(const char *mount, struct top_texts *ret_texts)
{
    static const char *const names[TOP_FILES] = {"locks", "status", "members", "metrics"};
    int error = 0;

    *ret_texts = (struct top_texts){.of = {NULL}};
    for (size_t i = 0; i < TOP_FILES && error == 0; i++)
        error = control_file_read(mount, names[i], &ret_texts->of[i]);
    /* Return -EACCES if the list lacks the root directory, which the daemon omits only if this user
     * may not read it. */
    return error == 0 && strstr(ret_texts->of[TOP_LOCKS], "\nlock / ") == NULL ? -EACCES : error;
}

/* The reader process. For each round it writes an error code to stdout and, if that is 0, the
 * NUL-terminated texts. */
static _Noreturn void keep_reading(const char *mount)
{

    for (;;) {
        struct top_texts texts = {.of = {NULL}};
        int error = read_texts(mount, &texts);
        fwrite(&error, sizeof error, 1, stdout);
        for (size_t i = 0; i < TOP_FILES && error == 0; i++)
            fwrite(texts.of[i], 1, strlen(texts.of[i]) + 1, stdout);
        free_texts(&texts);
        if (fflush(stdout) != 0)
            _exit(0);
        pause_for(INTERVAL_MS);
    }
}

static bool receive_texts(FILE *from, struct top_texts *texts)
{
    for (size_t i = 0; i < TOP_FILES; i++) {
        size_t size = 0;
        if (getdelim(&texts->of[i], &size, '\0', from) <= 0 || feof(from))
            return false;
    }
    return true;
}

static void *keep_receiving(void *context)
{
    struct reader *reader = context;
    FILE *from = reader->pipe;
    int error;

    while (fread(&error, sizeof error, 1, from) == 1) {
        struct top_texts texts = {.of = {NULL}};
        if (error == 0 && !receive_texts(from, &texts)) {
            free_texts(&texts);
            break;
        }
        pthread_mutex_lock(&reader->mutex);
        reader->error = error;
        if (error == 0) {
            free_texts(&reader->texts);
            reader->texts = texts;
            reader->read_ms = now_ms();
        }
        pthread_mutex_unlock(&reader->mutex);
    }
    return NULL;
}

/* Starts the process that reads the control files, and the thread that receives its output. Returns
 * 0 or a positive errno. */
static int start_reader(struct reader *reader)
{
    sigset_t all;
    sigset_t before;
    pthread_t thread;
    int ends[2];

    if (pipe2(ends, O_CLOEXEC) != 0)
        return errno;
    pid_t pid = child_fork_tied(SIGKILL);
    if (pid == 0) {
        dup2(ends[1], STDOUT_FILENO);
        close(ends[0]);
        close(STDIN_FILENO);
        close(STDERR_FILENO);
        keep_reading(reader->mount);
    }
    close(ends[1]);
    if (pid < 0 || (reader->pipe = fdopen(ends[0], "r")) == NULL)
        return errno;
    /* Block all signals in the new thread, so that the signal handlers of curses do not interrupt
     * it. */
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    int error = pthread_create(&thread, NULL, keep_receiving, reader);
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    return error;
}

/* Runs `lockfs break` for one claim. Returns its exit status, and stores its message in `view`. */
static int break_claim(const char *path, const char *token, struct top_view *view)
{
    int ends[2];
    int status;

    if (pipe(ends) != 0)
        return EXIT_SYSTEM;
    pid_t pid = fork();
    if (pid == 0) {
        dup2(ends[1], STDERR_FILENO);
        close(ends[0]);
        execl("/proc/self/exe", "lockfs", "break", "--timeout", "2s", "--token", token, "--", path,
              (char *)NULL);
        _exit(EXIT_CANNOT_EXECUTE);
    }
    close(ends[1]);
    ssize_t length = read(ends[0], view->message, sizeof view->message - 1);
    close(ends[0]);
    view->message[length > 0 ? length : 0] = '\0';
    view->message[strcspn(view->message, "\n")] = '\0';
    return pid > 0 && waitpid(pid, &status, 0) == pid && WIFEXITED(status) ? WEXITSTATUS(status)
                                                                           : EXIT_SYSTEM;
}

/* Breaks only the claims that the screen shows: the lock may have changed hands since. */
static void break_lock(const char *mount, const struct top *top, struct top_view *view)
{
    const struct top_lock *lock = top_selected(top, view);
    const char *result = "its holders have already released it; nothing was broken";
    char path[PATH_MAX];
    char name[sizeof view->selected];

    field_copy_decoded(name, sizeof name, view->selected);
    snprintf(path, sizeof path, "%s%s", mount, name);
    for (size_t i = 0; i < lock->holders.count; i++) {
        const struct row *row = &lock->holders.rows[i];
        /* Skip rows without a token, such as the delay after a lost holder. */
        int code =
            row->token == 0 ? EXIT_NO_LOCK : break_claim(path, row->columns[COLUMN_TOKEN], view);
        if (code == 0)
            result = "taken away from its holders";
        else if (code != EXIT_NO_LOCK)
            return;
    }
    snprintf(view->message, sizeof view->message, "%.140s: %s", view->selected, result);
}

static int key_of(int code)
{
    switch (code) {
    case KEY_UP:
        return TOP_KEY_UP;
    case KEY_DOWN:
        return TOP_KEY_DOWN;
    case KEY_ENTER:
    case '\n':
    case '\r':
        return TOP_KEY_ENTER;
    case KEY_BACKSPACE:
    case '\b':
    case 0x7f:
        return TOP_KEY_BACKSPACE;
    case 0x1b:
        return TOP_KEY_ESCAPE;
    default:
        return code < 0x100 ? code : 0;
    }
}

static void show(struct top *top, struct top_view *view, const char *problem)
{
    static struct top_line lines[LINES_MAX];
    static const attr_t looks[] = {
        [TOP_PLAIN] = A_NORMAL, [TOP_BOLD] = A_BOLD, [TOP_REVERSE] = A_REVERSE};
    int height = LINES < LINES_MAX ? LINES : LINES_MAX;
    size_t count = top_draw(top, view, problem, COLS, height, lines, LINES_MAX);

    erase();
    for (size_t i = 0; i < count; i++) {
        attrset(looks[lines[i].look]);
        mvaddstr((int)i, 0, lines[i].text);
    }
    refresh();
}

/* Returns why the data on the screen is stale, or NULL if it is fresh. */
static const char *find_problem(const struct reader *reader, char *buffer, size_t size)
{
    int64_t age_ms = now_ms() - reader->read_ms;

    if (reader->error != 0)
        snprintf(buffer, size, "%s. This view is %lld s old.", explain(-reader->error),
                 (long long)age_ms / 1000);
    else if (age_ms > 3 * INTERVAL_MS)
        snprintf(buffer, size, "No answer for %lld s: " NO_ANSWER_CAUSES ". See its log.",
                 (long long)age_ms / 1000);
    else
        return NULL;
    return buffer;
}

/* A compiled terminfo entry with only the capabilities that all modern terminals have. To inspect
 * it, run `infocmp` with TERMINFO set to this value and TERM=ansi. `tic -Q2 -I` generates such a
 * value. */
static const char plain_terminal[] =
    "b64:GgERAAUAAwCCAF4AYW5zaXxBTlNJIHN1YnNldAAAAQAAAVAA__8YAP____8AAP____8CAAkADQD_____EQAiAP"
    "__JAArAP__LQD__________________________zQAOQD_____________QgD__________0cASwD_____________"
    "________________________________________VAD_______________________________________________"
    "___________________1gA____________________________________________________________________"
    "_________________________________________1wADQAbW0gbW0oAG1tLABtbSgAbWyVpJXAxJWQ7JXAyJWRIAA"
    "oAG1s_MjVsAAgAG1s_MjVoABtbMW0AG1s_MTA0OWgAG1s3bQAbW20AG1s_MTA0OWwAG1tCABtbQQAKAA==";

/* Initializes curses, and returns false on failure. Uses the built-in terminfo entry if this
 * machine has none for the user's terminal. */
static bool open_terminal(void)
{
    return newterm(NULL, stdout, stdin) != NULL ||
           (setenv("TERMINFO", plain_terminal, 1) == 0 && newterm("ansi", stdout, stdin) != NULL);
}

static int run_screen(struct reader *reader, struct top *top)
{
    struct top_view view = {.sort = TOP_BY_WAIT};
    enum top_action action = TOP_STAY;
    int64_t shown_ms = reader->read_ms;
    int error = start_reader(reader);

    if (error != 0)
        return print_fatal(EXIT_SYSTEM, "cannot start a process: %s", strerror(error));
    /* Fall back to C.UTF-8 if the user's locale is not installed, since curses shows UTF-8 only in
     * a UTF-8 locale. */
    if (setlocale(LC_CTYPE, "") == NULL)
        setlocale(LC_CTYPE, "C.UTF-8");
    if (!open_terminal())
        return print_fatal(
            EXIT_SYSTEM,
            "cannot use this terminal; use 'lockfs top | cat' to print the locks once");
    cbreak();
    noecho();
    keypad(stdscr, TRUE);
    curs_set(0);
    set_escdelay(25);
    timeout(KEY_WAIT_MS);
    while (action != TOP_QUIT) {
        char problem[300];
        struct top_texts fresh = {.of = {NULL}};
        pthread_mutex_lock(&reader->mutex);
        int64_t read_ms = reader->read_ms;
        if (reader->texts.of[TOP_LOCKS] != NULL) {
            fresh = reader->texts;
            reader->texts = (struct top_texts){.of = {NULL}};
        }
        const char *why = find_problem(reader, problem, sizeof problem);
        pthread_mutex_unlock(&reader->mutex);
        struct top next;
        if (fresh.of[TOP_LOCKS] != NULL && top_read(&next, &fresh, top, read_ms - shown_ms)) {
            top_free(top);
            *top = next;
            shown_ms = read_ms;
        }
        free_texts(&fresh);
        show(top, &view, why);
        int code = getch();
        action = code == ERR || code == KEY_RESIZE ? TOP_STAY : top_press(top, &view, key_of(code));
        if (action == TOP_BREAK)
            break_lock(reader->mount, top, &view);
    }
    endwin();
    return 0;
}

static int print_once(struct top *top)
{
    struct top_view view = {.sort = TOP_BY_WAIT};
    size_t max = top->locks_count + 8;
    struct top_line *lines = calloc(max, sizeof *lines);

    if (lines == NULL)
        return print_fatal(EXIT_SYSTEM, "%s", strerror(ENOMEM));
    size_t count = top_draw(top, &view, NULL, TOP_WIDTH_MAX, 0, lines, max);
    for (size_t i = 0; i < count; i++)
        puts(lines[i].text);
    free(lines);
    return finish_output();
}

int top_main(int argc, char *argv[])
{
    struct reader reader = {.mutex = PTHREAD_MUTEX_INITIALIZER};
    struct failure failure = {.code = 0};
    struct top_texts texts;
    struct top top;
    char mount[PATH_MAX] = "";
    int code = syntax_parse(&top_syntax, argc, argv, mount);

    if (code >= 0)
        return code;
    if (optind != argc)
        return refuse_usage(argv[0], "top takes no path; use --mount to choose a mount");
    if (mount_path_choose(mount, &failure) != 0)
        return failure_print(&failure);
    int error = read_texts(mount, &texts);
    if (error != 0) {
        free_texts(&texts);
        print_message("%s: %s", mount,
                      error == -ENOENT ? "not on a lockfs filesystem" : explain(-error));
        return error == -ENOENT ? EXIT_UNAVAILABLE : exit_code_of(-error);
    }
    have_answers();
    reader.mount = mount;
    reader.read_ms = now_ms();
    if (!top_read(&top, &texts, NULL, 0))
        return print_fatal(EXIT_SYSTEM, "%s", strerror(ENOMEM));
    free_texts(&texts);
    if (!isatty(STDOUT_FILENO)) {
        code = print_once(&top);
        top_free(&top);
        return code;
    }
    /* Exit without returning, because the receiving thread still uses `reader` on our stack. */
    _exit(run_screen(&reader, &top));
}
