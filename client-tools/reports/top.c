/*
 * Builds the lines that `lockfs top` shows from the text of control files, and handles key presses.
 * top_screen.c does the I/O.
 */
#include "top.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "client-tools/base/display.h"
#include "client-tools/control/member_list.h"

/* ---- Parsing the control files */

static const char *name_of(const struct row *row)
{
    return row_is_manual(row) ? row->holder : row->command;
}

/* Returns row `i` of a lock, counting first its holders and then its waiters. */
static const struct row *row_at(const struct top_lock *lock, size_t i)
{
    return i < lock->holders.count ? &lock->holders.rows[i]
                                   : &lock->waiters.rows[i - lock->holders.count];
}

static size_t count_rows(const struct top_lock *lock)
{
    return lock->holders.count + lock->waiters.count;
}

static void take_lock(struct top *top, const char *directory, const struct file_rows *rows)
{
    struct top_lock lock = {.directory = directory,
                            .file = rows->file,
                            .holders = rows->holders,
                            .waiters = rows->waiters};

    for (size_t i = 0; i < count_rows(&lock); i++) {
        const struct row *row = row_at(&lock, i);
        uint64_t *longest = i < lock.holders.count ? &lock.held_s : &lock.waited_s;
        *longest = row->standby ? *longest : MAX(*longest, row->seconds);
        lock.standbys += row->standby;
        lock.token = MAX(lock.token, row->token);
        lock.deadlock = lock.deadlock || row->deadlock;
    }
    if (count_rows(&lock) > 0)
        top->locks[top->locks_count++] = lock;
}

static void take_locks(struct top *top)
{
    struct own_node own;

    own_node_init(&own, &top->status);
    for (size_t i = 0; i < top->list.count; i++) {
        struct listed_lock *listed = &top->list.locks[i];
        struct file_rows rows = {.file = NULL};
        rows_mark_ended(&listed->holders, &own);
        while (listed->is_unlimited && rows_next_file(&listed->holders, &listed->waiters, &rows))
            take_lock(top, listed->path, &rows);
        if (!listed->is_unlimited)
            take_lock(top, listed->path,
                      &(struct file_rows){NULL, listed->holders, listed->waiters});
    }
}

bool top_read(struct top *ret_top, struct top_texts *texts, const struct top *before,
              int64_t elapsed_ms)
{
    static const char *const names[TOP_COUNTERS] = {"lockfs_grants_total", "lockfs_releases_total",
                                                    "lockfs_losses_total", "lockfs_waits_total"};
    struct top top = {.locks = NULL};
    struct member_list members;

    if (lock_list_parse(texts->of[TOP_LOCKS], &top.list) == 0)
        top.locks = calloc(top.list.rows.count + 1, sizeof *top.locks);
    texts->of[TOP_LOCKS] = NULL;
    if (top.locks == NULL) {
        top_free(&top);
        return false;
    }
    node_status_parse(texts->of[TOP_STATUS], &top.status);
    member_list_parse(texts->of[TOP_MEMBERS], &members);
    member_list_describe(&members, top.members, sizeof top.members);
    for (size_t i = 0; i < TOP_COUNTERS; i++) {
        top.counters[i] = metric_sum(texts->of[TOP_METRICS], names[i]);
        /* Show no rate (-1) if a counter has gone down, which means that the daemon has
         * restarted. */
        top.rates[i] =
            before != NULL && elapsed_ms > 0 && top.counters[i] >= before->counters[i]
                ? (double)(top.counters[i] - before->counters[i]) * 1000 / (double)elapsed_ms
                : -1;
    }
    take_locks(&top);
    *ret_top = top;
    return true;
}

void top_free(struct top *top)
{
    lock_list_free(&top->list);
    free(top->locks);
    *top = (struct top){.locks = NULL};
}

/* Writes the lock's path below the mount point, such as "/db/shard-1" or "/a.lock". */
static void top_name(const struct top_lock *lock, char *ret_name, size_t size)
{
    if (lock->file == NULL)
        snprintf(ret_name, size, "%s", lock->directory);
    else
        snprintf(ret_name, size, "%s/%s", strcmp(lock->directory, "/") == 0 ? "" : lock->directory,
                 lock->file);
}

/* ---- Drawing the screen */

/* A global for compare_locks(), because qsort(3) has no context argument. */
static enum top_sort sorted_by;

static int compare_locks(const void *a_lock, const void *b_lock)
{
    const struct top_lock *a = a_lock;
    const struct top_lock *b = b_lock;
    const uint64_t keys[TOP_SORTS][2] = {{b->waited_s, a->waited_s},
                                         {b->held_s, a->held_s},
                                         {b->waiters.count, a->waiters.count},
                                         {0, 0}};
    const uint64_t *key = keys[sorted_by];

    if (key[0] != key[1])
        return key[0] > key[1] ? 1 : -1;
    if (sorted_by != TOP_BY_NAME && a->held_s != b->held_s)
        return a->held_s < b->held_s ? 1 : -1;
    char names[2][600];
    top_name(a, names[0], sizeof names[0]);
    top_name(b, names[1], sizeof names[1]);
    return strcmp(names[0], names[1]);
}

static bool is_shown(const struct top_view *view, const struct top_lock *lock)
{
    char name[600];

    top_name(lock, name, sizeof name);
    if (view->filter[0] == '\0' || strstr(name, view->filter) != NULL)
        return true;
    for (size_t i = 0; i < count_rows(lock); i++) {
        const struct row *row = row_at(lock, i);
        if (strstr(name_of(row), view->filter) != NULL ||
            (row->reason != NULL && strstr(row->reason, view->filter) != NULL) ||
            strcmp(row_user(row), view->filter) == 0 || strcmp(row->node, view->filter) == 0)
            return true;
    }
    return false;
}

/* Moves the locks that pass the filter to the front, sorts them, and returns their number. */
static size_t arrange(struct top *top, const struct top_view *view)
{
    size_t shown = 0;

    for (size_t i = 0; i < top->locks_count; i++) {
        struct top_lock lock = top->locks[i];
        if (!is_shown(view, &lock))
            continue;
        top->locks[i] = top->locks[shown];
        top->locks[shown++] = lock;
    }
    sorted_by = view->sort;
    if (shown > 0)
        qsort(top->locks, shown, sizeof *top->locks, compare_locks);
    return shown;
}

const struct top_lock *top_selected(const struct top *top, const struct top_view *view)
{
    char name[600];

    for (size_t i = 0; i < top->locks_count; i++) {
        top_name(&top->locks[i], name, sizeof name);
        if (strcmp(name, view->selected) == 0)
            return &top->locks[i];
    }
    return NULL;
}

struct page {
    struct top_line *lines;
    size_t count;
    size_t max;
    int width;
    int name_width;
};

/* Returns how many bytes of `text` fit into `columns`, without splitting a character. Widths are
 * unknown without a locale, so characters of three or four bytes are assumed to take two
 * columns. */
static size_t fitting_length(const char *text, int columns)
{
    size_t at = 0;

    while (text[at] != '\0') {
        uint32_t character;
        const size_t length = text_utf8_length(text + at, &character);
        columns -= length > 2 ? 2 : 1;
        if (length == 0 || columns < 0)
            break;
        at += length;
    }
    return at;
}

/* Adds a line to the page. A line that is too long is truncated and ends in "+". */
__attribute__((format(printf, 3, 4))) static void add(struct page *page, enum top_look look,
                                                      const char *format, ...)
{
    va_list args;

    if (page->count == page->max)
        return;
    struct top_line *line = &page->lines[page->count++];
    line->look = look;
    va_start(args, format);
    int length = vsnprintf(line->text, sizeof line->text - 1, format, args);
    va_end(args);
    if ((size_t)length > fitting_length(line->text, page->width))
        strcpy(line->text + fitting_length(line->text, page->width - 1), "+");
    for (length = (int)strlen(line->text); length > 0 && line->text[length - 1] == ' '; length--)
        line->text[length - 1] = '\0';
}

static void add_rate(char *text, size_t size, const char *name, double rate)
{
    size_t used = strlen(text);

    if (rate < 0)
        snprintf(text + used, size - used, "  %s -", name);
    else
        snprintf(text + used, size - used, "  %s %.1f/s", name, rate);
}

static void add_head(struct page *page, const struct top *top, const char *problem)
{
    const struct node_status *status = &top->status;
    const bool has_leader = status->leader[0] != '\0';
    char rates[160] = "";
    size_t held = 0;
    size_t waiters = 0;

    for (size_t i = 0; i < top->locks_count; i++) {
        held += top->locks[i].holders.count > 0;
        waiters += top->locks[i].waiters.count;
    }
    add(page, TOP_BOLD, "lockfs: node %s, %s; leader %s; %s",
        status->node[0] != '\0' ? status->node : "-", status->state_name,
        has_leader ? status->leader : "-", top->members);
    if (status->state == NODE_STALLED || status->state == NODE_DISK_FULL) {
        snprintf(rates, sizeof rates, ", as far as this node knows (up to %s old)",
                 display_seconds(top->list.age_ms / 1000).text);
    } else {
        add_rate(rates, sizeof rates, "grants", top->rates[TOP_GRANTS]);
        add_rate(rates, sizeof rates, "waits", top->rates[TOP_WAITS]);
        add_rate(rates, sizeof rates, "losses", top->rates[TOP_LOSSES]);
    }
    add(page, TOP_PLAIN, "%zu lock%s held, %zu waiting%s", held, held == 1 ? "" : "s", waiters,
        rates);
    if (problem != NULL)
        add(page, TOP_REVERSE, "%s", problem);
    else if (explain_state(status->state) != NULL)
        add(page, TOP_REVERSE, "NO NEW LOCKS HERE: %s", explain_state(status->state));
    else if (!has_leader)
        add(page, TOP_REVERSE,
            "The nodes are electing a leader. Locking resumes when they have one.");
    else
        add(page, TOP_PLAIN, "%s", "");
}

/* Returns the width of the LOCK column. It is wide enough for the longest lock name, up to a limit
 * that leaves room for the holder. */
static int name_width(const struct top *top, size_t shown, int width)
{
    const int most = width - 65 < 17 ? 17 : width - 65 > 80 ? 80 : width - 65;
    int longest = (int)strlen("LOCK");

    for (size_t i = 0; i < shown && longest < most; i++) {
        char name[600];
        top_name(&top->locks[i], name, sizeof name);
        longest = (int)strlen(name) > longest ? (int)strlen(name) : longest;
    }
    return longest < most ? longest : most;
}

/* Writes the label that precedes the holder of a manual claim: "manual: ", or "manual, TIME left: "
 * if the claim expires. Writes "" for any other row. */
static void print_manual(char *ret_text, size_t size, const struct row *row)
{
    if (row->left_s != 0)
        snprintf(ret_text, size, "manual, %s left: ", display_seconds(row->left_s).text);
    else
        snprintf(ret_text, size, "%s", row_is_manual(row) ? "manual: " : "");
}

static void add_lock(struct page *page, const struct top_lock *lock, bool selected)
{
    const struct row *row = row_at(lock, 0);
    char name[600];
    const struct words none = {"-"};
    const struct words waited =
        lock->waiters.count > lock->standbys ? display_seconds(lock->waited_s) : none;
    const struct words held = lock->holders.count > 0 ? display_seconds(lock->held_s) : none;
    char more[24] = "";
    char manual[64];
    const int width = page->name_width;

    top_name(lock, name, sizeof name);
    if ((int)strlen(name) > width)
        strcpy(name + width - 1, "+");
    if (lock->holders.count > 1)
        snprintf(more, sizeof more, " +%zu", lock->holders.count - 1);
    print_manual(manual, sizeof manual, row);
    const bool is_lockfile = lock->holders.count > 0 && row_is_lockfile(row);
    if (lock->token == 0 && !is_lockfile)
        add(page, selected ? TOP_REVERSE : TOP_PLAIN, "%6s %5zu %6s  %-*s  (%s)", waited.text,
            lock->waiters.count, held.text, width, name,
            lock->holders.count == 0 ? "only waited for" : "in its delay after a lost holder");
    else
        add(page, selected ? TOP_REVERSE : TOP_PLAIN,
            "%6s %5zu %6s  %-*s  %-12.12s %7s %s%s (%s)%s%s%s", waited.text, lock->waiters.count,
            held.text, width, name, row->node, row->columns[COLUMN_PID],
            lock->deadlock ? "deadlock: "
            : is_lockfile  ? (row->ended ? "exited lockfile: " : "lockfile: ")
            : row->expired ? "expired: "
            : row->ended   ? "exited: "
                           : manual,
            name_of(row), row_user(row), more, row->reason != NULL ? ": " : "",
            row->reason != NULL ? row->reason : "");
}

static void add_queue(struct page *page, const struct top_lock *lock, size_t end)
{
    int token_width = 6;
    for (size_t i = 0; i < lock->holders.count; i++)
        token_width = MAX(token_width, (int)strlen(row_at(lock, i)->columns[COLUMN_TOKEN]));
    add(page, TOP_BOLD, "%-7s %6s %-9s  %-12s %7s %-8s %*s  %s", "", "SINCE", "MODE", "NODE", "PID",
        "USER", token_width, "TOKEN", "COMMAND");
    for (size_t i = 0; i < count_rows(lock) && page->count < end; i++) {
        const struct row *row = row_at(lock, i);
        char *const *columns = row->columns;
        char manual[64];
        print_manual(manual, sizeof manual, row);
        add(page, TOP_PLAIN, "%-7s %6s %-9s  %-12.12s %7s %-8s %*s  %s%s%s",
            i >= lock->holders.count ? "waits" : "holds", display_seconds(row->seconds).text,
            columns[COLUMN_MODE], row->node, columns[COLUMN_PID], row_user(row), token_width,
            columns[COLUMN_TOKEN], manual, name_of(row),
            row->deadlock  ? " deadlock"
            : row->standby ? " standby"
            : row->expired ? " expired"
            : row->ended   ? " exited"
                           : "");
        if (row->reason != NULL && page->count < end)
            add(page, TOP_PLAIN, "%-7s reason: %s", "", row->reason);
    }
}

/* Scrolls to the selected lock. Returns its position in the list, or 0 if it is gone. */
static size_t follow(const struct top *top, struct top_view *view, size_t shown, size_t room)
{
    const struct top_lock *lock = top_selected(top, view);
    size_t at = lock != NULL ? (size_t)(lock - top->locks) : 0;

    if (lock == NULL || at >= shown) {
        at = 0;
        view->asking = false; /* close the prompt, or "y" would break a different lock */
    } else if (view->asking && lock->token > view->asked) {
        view->asking = false;
        snprintf(view->message, sizeof view->message, "%.150s has another holder now",
                 view->selected);
    }
    if (shown > 0)
        top_name(&top->locks[at], view->selected, sizeof view->selected);
    view->first = MIN(view->first, at);
    if (room > 0 && at >= view->first + room)
        view->first = at - room + 1;
    if (view->first + room > shown)
        view->first = shown > room ? shown - room : 0;
    return at;
}

static void add_foot(struct page *page, const struct top_view *view)
{
    static const char *const sorts[TOP_SORTS] = {"wait", "age", "queue", "name"};

    if (view->asking)
        add(page, TOP_REVERSE, "Take %s away from its holders? They may keep working. y/n",
            view->selected);
    else if (view->filtering)
        add(page, TOP_REVERSE, "Filter by name, holder or reason: %s_", view->filter);
    else if (view->message[0] != '\0')
        add(page, TOP_REVERSE, "%s", view->message);
    else if (view->queue)
        add(page, TOP_PLAIN, "Enter back  b break the lock  q quit");
    else
        add(page, TOP_PLAIN, "q quit  s sort (%s)  / filter%s%s  Enter queue  b break",
            sorts[view->sort], view->filter[0] != '\0' ? ": " : "", view->filter);
}

size_t top_draw(struct top *top, struct top_view *view, const char *problem, int width, int height,
                struct top_line *lines, size_t lines_max)
{
    struct page page = {.lines = lines, .max = lines_max};
    size_t shown = arrange(top, view);

    page.width = width < 20 ? 20 : width >= TOP_WIDTH_MAX ? TOP_WIDTH_MAX - 1 : width;
    page.name_width = name_width(top, shown, page.width);
    if (height > 0 && (size_t)height < page.max)
        page.max = (size_t)height;
    size_t room = height == 0 ? shown : page.max > 5 ? page.max - 5 : 0;
    size_t at = follow(top, view, shown, room);
    const struct top_lock *lock = view->queue ? top_selected(top, view) : NULL;

    add_head(&page, top, problem);
    if (lock != NULL) {
        add(&page, TOP_BOLD, "%s", view->selected);
        add_queue(&page, lock, page.max - 1);
    } else {
        add(&page, TOP_BOLD, "%6s %5s %6s  %-*s  %-12s %7s %s", "WAIT", "QUEUE", "HELD",
            page.name_width, "LOCK", "NODE", "PID", "HOLDER");
        for (size_t i = view->first; i < shown && i < view->first + room; i++)
            add_lock(&page, &top->locks[i], height > 0 && i == at);
    }
    if (height == 0)
        return page.count;
    while (page.count + 1 < page.max)
        add(&page, TOP_PLAIN, "%s", "");
    add_foot(&page, view);
    return page.count;
}

/* ---- Handling keys */

static void move(const struct top *top, struct top_view *view, int by)
{
    const struct top_lock *lock = top_selected(top, view);
    size_t at = lock != NULL ? (size_t)(lock - top->locks) : 0;

    if (top->locks_count == 0 || (by < 0 && at == 0) || (by > 0 && at + 1 >= top->locks_count))
        return;
    at = by < 0 ? at - 1 : at + 1;
    if (is_shown(view, &top->locks[at]))
        top_name(&top->locks[at], view->selected, sizeof view->selected);
}

static void type_filter(struct top_view *view, int key)
{
    size_t length = strlen(view->filter);

    if (key == TOP_KEY_ENTER || key == TOP_KEY_ESCAPE)
        view->filtering = false;
    if (key == TOP_KEY_ESCAPE)
        view->filter[0] = '\0';
    if (key == TOP_KEY_BACKSPACE && length > 0)
        view->filter[length - 1] = '\0';
    if (key > ' ' && key <= '~' && length + 1 < sizeof view->filter) {
        view->filter[length] = (char)key;
        view->filter[length + 1] = '\0';
    }
}

enum top_action top_press(const struct top *top, struct top_view *view, int key)
{
    const struct top_lock *lock = top_selected(top, view);

    view->message[0] = '\0';
    if (view->filtering) {
        type_filter(view, key);
        return TOP_STAY;
    }
    if (view->asking) {
        view->asking = false;
        return key == 'y' && lock != NULL ? TOP_BREAK : TOP_STAY;
    }
    switch (key) {
    case 'q':
        return TOP_QUIT;
    case 's':
        view->sort = (enum top_sort)((view->sort + 1) % TOP_SORTS);
        view->first = 0;
        break;
    case '/':
        view->filtering = true;
        break;
    case 'b':
        view->asked = lock != NULL ? lock->token : 0;
        view->asking = view->asked != 0;
        /* Do not offer to break a lockfile. It has no token to identify it, so we might break a
         * newer lockfile than the one on the screen. */
        if (lock != NULL && row_is_lockfile(row_at(lock, 0)))
            snprintf(view->message, sizeof view->message,
                     "This is a lockfile: remove it with 'lockfs break'");
        break;
    case TOP_KEY_ENTER:
        view->queue = !view->queue && lock != NULL;
        break;
    case TOP_KEY_ESCAPE:
        view->queue = false;
        break;
    case TOP_KEY_UP:
    case 'k':
        move(top, view, -1);
        break;
    case TOP_KEY_DOWN:
    case 'j':
        move(top, view, 1);
        break;
    default:
        break;
    }
    return TOP_STAY;
}
