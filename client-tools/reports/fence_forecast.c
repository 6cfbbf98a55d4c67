/*
 * Predicts which processes fencing would stop for each holder of a lock. It reads the daemon's
 * records about the holders ("fences", written by fs/node/control/fence_pages.c) from extended
 * attributes, and searches /proc with the same code as the daemon.
 */
#include "fence_forecast.h"

#include <fcntl.h>
#include <linux/limits.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/sysmacros.h>
#include <sys/xattr.h>

#include "client-tools/control/record_lines.h"
#include "fs/base/reserved_names.h"
#include "fs/io/os/compat.h"
#include "fs/io/proc/pause_and_kill.h"

static const struct {
    const char *why;
    const char *text;
} reasons[] = {
    {"unknown", "would stop nobody, for a reason that this version of lockfs does not know"},
    {"off", "would stop nobody: it is off for this lock"},
    {"earlier", "would stop nobody: it did not apply when this lock was taken"},
    {"no_fencer", "would stop nobody: lockfsd could not set it up; see its log"},
    {"on_loss", "would stop nobody: the holder asked for a signal instead"},
    {"invisible", "would stop nobody: the holder is outside the PID namespace of lockfsd"},
    {"no_pid", "would stop nobody: the lockfile does not contain its holder's PID, and the "
               "setting fence is not 'all'"},
    {"stays",
     "would stop nobody, so the lockfile does not expire: its holder is spared, has locked "
     "by making the directory, or took it before fencing applied"},
    {"data", "would stop nobody: the lockfile looks like data, and contains no PID"},
    {"manual", "would stop nobody: a manual lock has no process"},
    {"ended", "would stop nobody: no process of the holder was found"},
    {"shell", "interactive shells and terminal servers, such as tmux, are not stopped"},
    {"system", "lockfsd and PID 1 are never stopped"},
    {"rights", "the holder's user or lockfsd may not signal it"},
    {"private", "applies; root and the holder's user can see whom it would stop"},
    {"hidden", "applies; /proc hides processes of the holder from this user (hidepid)"},
    {"container", "applies; run this in the PID namespace of lockfsd to see whom it would stop"},
    {"elsewhere", "is on for this lock; run this on the holder's node to see whom it would stop"},
};

static void set_reason(struct forecast *forecast, const char *why)
{
    size_t i = sizeof reasons / sizeof *reasons - 1;

    while (i > 0 && strcmp(reasons[i].why, why) != 0)
        i--;
    forecast->why = reasons[i].why;
    forecast->text = reasons[i].text;
}

/* The daemon returns the text in pages. The last line of a page has the key "next" if another page
 * follows. If so, this function returns true and stores the name of the attribute with that page.
 */
static bool find_next_page(const char *page, size_t length, char ret_name[XATTR_NAME_MAX])
{
    const char *newline = memrchr(page, '\n', length - 1);
    char line[LIMIT_CONTROL_LINE_BYTES];
    struct fields fields;

    snprintf(line, sizeof line, "%s", newline != NULL ? newline + 1 : page);
    const char *next = record_parse(line, &fields) ? fields_text(&fields, "next", "") : "";
    snprintf(ret_name, XATTR_NAME_MAX, NAMES_XATTR_FENCES "%s", next);
    return next[0] != '\0';
}

char *forecast_read(const struct lock_path *lock_path)
{
    char name[XATTR_NAME_MAX] = NAMES_XATTR_FENCES "a0";
    char *text = NULL;

    for (size_t len = 0;;) {
        char *grown = realloc(text, len + XATTR_SIZE_MAX + 1);
        const ssize_t got =
            grown != NULL ? getxattr(lock_path->directory, name, grown + len, XATTR_SIZE_MAX) : -1;
        if (got <= 0) {
            free(grown != NULL ? grown : text);
            return NULL;
        }
        text = grown;
        text[len + got] = '\0';
        if (!find_next_page(text + len, got, name))
            return text;
        len += got;
    }
}

static struct fence fence_of(const struct fields *line)
{
    const char *cursor = fields_text(line, "processes", "");
    struct fence fence = {.kind = (uint32_t)fields_value(line, "type"),
                          .inode = fields_value(line, "inode"),
                          .handle = fields_value(line, "handle"),
                          .users.effective = (uint32_t)fields_value(line, "user"),
                          /* A daemon of an ordinary user is as limited as a break by that user. */
                          .users.breaker = (uint32_t)fields_value(line, "daemon")};

    if (fields_text(line, "real", NULL) != NULL)
        fence.users.real_user = (uint32_t)fields_value(line, "real") + 1;
    for (size_t i = 0; i < LIMIT_HOLDER_PROCESSES; i++) {
        fence.processes[i].pid = (uint32_t)proc_number(&cursor);
        cursor += *cursor == ',';
        fence.processes[i].start = proc_number(&cursor);
        cursor += *cursor == ',';
    }
    return fence;
}

static bool describes(const struct fields *line, const struct row *row)
{
    char file[ROW_FILE_BYTES];

    if (row->forecast == NULL || row_is_manual(row))
        return false;
    if (!row_is_lockfile(row))
        return fields_has(line, "token", row->columns[COLUMN_TOKEN]);
    row_decode_file(row, file);
    return fields_has(line, "file", file);
}

/* The search for the holders' process trees. A fence's `id` is the index of its holder plus one. */
struct search {
    struct rows *holders;
    /* The index in `holders` at which to continue matching, since the daemon's lines come in the
     * same order. */
    size_t last_holder;
    bool sees_processes;
    uint32_t daemon; /* the PID of its worker */
    bool daemon_is_root, daemon_lacks_kill;
    struct finder_tree *trees;
    size_t tree_count;
    struct fence_open_file *files;
    size_t file_count;
};

static void take_line(struct search *search, const struct fields *line)
{
    struct fence fence = fence_of(line);

    if (fields_has(line, "kind", "open"))
        search->files[search->file_count++] =
            (struct fence_open_file){fence.handle, fence.inode, fence.processes[FENCE_OPENER_AT],
                                     fence.processes[FENCE_LOCKER_AT]};
    for (size_t i = search->last_holder;
         i < search->holders->count && fields_has(line, "kind", "holder"); i++) {
        if (!describes(line, &search->holders->rows[i]))
            continue;
        set_reason(search->holders->rows[i].forecast, fields_text(line, "why", "container"));
        search->daemon_is_root |= fields_has(line, "daemon", "0");
        fence.id = search->last_holder = i + 1;
        if (fence.kind != 0 && search->sees_processes)
            search->trees[search->tree_count++] =
                (struct finder_tree){.fence = fence, .verdict = FENCE_PREPARE};
        return;
    }
}

static void take_result(const struct finder_result *found, struct forecast *forecast)
{
    static const char *const spared[] = {[SPARED_NOT] = "ended",
                                         [SPARED_RIGHTS] = "rights",
                                         [SPARED_SHELL] = "shell",
                                         [SPARED_SYSTEM] = "system"};

    *forecast = (struct forecast){.count = found->count, .named = found->named};
    if (found->why_spared == SPARED_HIDDEN) { /* list none: the daemon may see more than we do */
        forecast->count = forecast->named = 0;
        set_reason(forecast, "hidden");
        return;
    }
    for (size_t i = 0; i < found->named; i++)
        proc_describe(&found->processes[i], forecast->stops[i], sizeof forecast->stops[i]);
    if (found->why_spared)
        proc_describe(&found->spared, forecast->spares, sizeof forecast->spares);
    if (found->why_spared || found->count == 0)
        set_reason(forecast, spared[found->why_spared]);
}

static void find_jobs(const struct lock_path *lock_path, const struct search *search)
{
    const enum read_rights rights =
        search->daemon_is_root && search->daemon_lacks_kill ? RIGHTS_ROOT_ONLY : RIGHTS_ALL;
    struct finder *finder = search->tree_count > 0 ? finder_new(rights, search->daemon) : NULL;
    struct sys_statx directory;

    if (finder != NULL &&
        sys_statx(AT_FDCWD, lock_path->directory, AT_STATX_DONT_SYNC, 0, &directory) == 0) {
        const struct fenced_mount mount = {
            .device = makedev(directory.stx_dev_major, directory.stx_dev_minor),
            .files = search->files,
            .file_count = search->file_count};
        for (size_t i = 0; i < search->tree_count; i++) {
            const struct finder_tree *tree = &search->trees[i];
            for (int wait_ms = 0; tree->state == FINDER_WORKING && wait_ms >= 0;) {
                poll(NULL, 0, wait_ms);
                wait_ms =
                    finder_round(finder, &mount, search->trees, search->tree_count, UINT64_MAX);
            }
            const struct finder_result found = finder_result(finder, tree);
            take_result(&found, search->holders->rows[tree->fence.id - 1].forecast);
        }
    }
    finder_free(finder);
}

void forecast_make(const struct lock_path *lock_path, char *fences, bool is_off,
                   const struct node_status *status, struct rows *holders)
{
    struct own_node own;
    struct fields line;

    if (fences == NULL || holders->count == 0)
        return;
    own_node_init(&own, status);
    for (size_t i = 0; i < holders->count; i++) {
        struct row *row = &holders->rows[i];
        if (row->kind != ROW_DELAY)
            row->forecast = calloc(1, sizeof *row->forecast);
        if (row->forecast != NULL)
            set_reason(row->forecast, row_is_manual(row)                     ? "manual"
                                      : is_off                               ? "off"
                                      : strcmp(row->node, status->node) != 0 ? "elsewhere"
                                                                             : "ended");
    }
    struct search search = {.holders = holders,
                            .sees_processes = own.name[0] != '\0' && process_correct_start_times(),
                            .daemon = (uint32_t)status->pid,
                            .daemon_lacks_kill = strstr(status->fencer, "CAP_KILL") != NULL,
                            .trees = calloc(holders->count, sizeof *search.trees),
                            .files = calloc(count_lines(fences), sizeof *search.files)};
    while (fences != NULL && search.trees != NULL && search.files != NULL)
        if (record_parse(strsep(&fences, "\n"), &line))
            take_line(&search, &line);
    find_jobs(lock_path, &search);
    free(search.trees);
    free(search.files);
}

void forecast_print(const struct forecast *forecast)
{
    fputs("    fencing ", stdout);
    for (size_t i = 0; i < forecast->named; i++)
        printf("%s%s", i == 0 ? "would stop " : ", ", forecast->stops[i]);
    if (forecast->count > forecast->named)
        printf(" and %zu more", forecast->count - forecast->named);
    if (forecast->spares[0] != '\0')
        printf("%s; it spares %s: ", forecast->count == 0 ? "would stop nobody" : "",
               forecast->spares);
    puts(forecast->text != NULL ? forecast->text : "");
}
