/*
 * Writes the pauses and kills of lock holders to the replicated log, so that every node can show
 * them in its history (rule C30).
 *
 * The fencer mostly acts while no leader is reachable, so each of its reports is kept as a *note*
 * until the note's command has been applied. If a snapshot hides whether that has happened, the
 * event is logged twice rather than not at all.
 */
#include <assert.h>
#include <errno.h>
#include <string.h>

#include "fencing_internal.h"

static const size_t in_list = offsetof(struct fence_note, in_list);

static struct fence_note *note_at(const struct fence_notes *notes, uint32_t slot)
{
    return slab_at(&notes->slots, slot);
}

static struct list *list_of(struct fence_notes *notes, enum fence_note_state state)
{
    return state == NOTE_PAUSED ? &notes->paused : state == NOTE_DUE ? &notes->due : &notes->logged;
}

static void set_state(struct fence_notes *notes, uint32_t slot, enum fence_note_state state)
{
    struct fence_note *note = note_at(notes, slot);
    assert(slot && (note->state != NOTE_PAUSED || notes->paused_count));
    assert(state != NOTE_LOGGED || note->state == NOTE_DUE);
    assert(note->state != NOTE_LOGGED || state == NOTE_FREE);
    if (note->state != NOTE_FREE)
        list_remove(&notes->slots, in_list, list_of(notes, note->state), slot);
    if (note->state == NOTE_PAUSED || note->state == NOTE_DUE)
        quota_give(&notes->quota, note->fence.account, 1);
    notes->paused_count -= note->state == NOTE_PAUSED;
    notes->paused_count += state == NOTE_PAUSED;
    note->state = state;
    if (state == NOTE_PAUSED || state == NOTE_DUE)
        quota_take(&notes->quota, note->fence.account, 1);
    if (state != NOTE_FREE) {
        list_append(&notes->slots, in_list, list_of(notes, state), slot);
        return;
    }
    index_remove(&notes->by_fence, hash_number(note->fence.id), slot);
    slab_give(&notes->slots, slot);
}

/* Returns the slot of the note for the pause or kill that a report is about, or 0 if there is none.
 */
static uint32_t find(const struct fence_notes *notes, const struct fence_report *report)
{
    const uint64_t id = report->fence.id;
    uint32_t slot = index_first(&notes->by_fence, hash_number(id));
    for (; slot; slot = index_next(&notes->by_fence, slot)) {
        const struct fence_note *note = note_at(notes, slot);
        const bool is_repeated =
            note->outcome == report->outcome && note->heard_ms == report->heard_ms;
        if (note->fence.id == id && (note->outcome != FENCE_RESUMED || is_repeated))
            break;
    }
    return slot;
}

/* Makes room for the note of a late pause if the user's quota is used up, by dropping the oldest
 * note of a list, provided that it is the same user's and was in time. */
static void make_room(struct fence_notes *notes, const struct list *list, uint32_t account)
{
    const struct fence_note *oldest = note_at(notes, list->head);
    if (quota_allows(&notes->quota, account, 1) || !list->head || oldest->late_ms ||
        oldest->fence.account != account)
        return;
    set_state(notes, list->head, NOTE_FREE);
    notes->dropped++;
}

/* Creates a note and returns its slot, or 0 if the user's quota is used up. */
static uint32_t make(struct fencing *fencing, const struct fence *fence)
{
    struct fence_notes *notes = &fencing->notes;
    if (!quota_allows(&notes->quota, fence->account, 1)) {
        notes->dropped++;
        return 0;
    }
    if (notes->slots.used == notes->slots.capacity)
        set_state(notes, notes->logged.head, NOTE_FREE);
    const uint32_t slot = slab_take(&notes->slots);
    assert(slot); /* the quota ensures that a slot was free, or could be freed above */
    note_at(notes, slot)->fence = *fence;
    note_at(notes, slot)->first_ms = fencing->step->now_ms;
    index_add(&notes->by_fence, hash_number(fence->id), slot);
    return slot;
}

/* Formats the report's processes for the note, for example as "sh[7],sleep[8],+3". */
static void name_processes(struct fence_note *note, const struct fence_report *report)
{
    enum { LAST_BYTES = LIMIT_COMM_BYTES + sizeof ",[4294967295],+4294967295" };
    struct text text = {.data = note->processes.text, .size = sizeof note->processes.text};
    uint32_t named = 0;
    for (; named < report->named && text.len + LAST_BYTES <= text.size; named++) {
        text_string(&text, named ? "," : "");
        text_string(&text, report->processes[named].comm);
        text_string(&text, "[");
        text_number(&text, report->processes[named].pid);
        text_string(&text, "]");
    }
    if (named < report->count) {
        text_string(&text, named ? ",+" : "+");
        text_number(&text, report->count - named);
    }
    note->processes.text[text.len] = '\0';
    if (named)
        note->holder = report->processes[0];
}

/* Whether the fencer found no holder of a lockfile because it had already killed that process. A
 * process that also has a claim on its own lockfile has two fences, and is killed through the
 * claim's fence first. */
static bool was_killed_before(const struct fencing *fencing, const struct fence_report *report)
{
    return report->why_spared == SPARED_NOT_FOUND && report->fence.kind == FENCE_LOCKFILE &&
           fencing_was_killed(fencing, report->fence.processes);
}

void fencing__note_report(struct fencing *fencing, const struct fence_report *report,
                          uint32_t late_ms)
{
    struct fence_notes *notes = &fencing->notes;
    uint32_t slot = find(notes, report);
    const bool spares = report->outcome == FENCE_KILLED && report->why_spared &&
                        !was_killed_before(fencing, report);
    if (!slot && late_ms) {
        make_room(notes, &notes->paused, report->fence.account);
        make_room(notes, &notes->due, report->fence.account);
    }
    if (!slot && (report->count || spares) && (report->outcome != FENCE_RESUMED || late_ms))
        slot = make(fencing, &report->fence);
    if (!slot || note_at(notes, slot)->state >= NOTE_DUE)
        return;
    if (!report->count && !spares && report->outcome != FENCE_RESUMED && !late_ms) {
        set_state(notes, slot, NOTE_FREE); /* somebody else has killed the paused holder */
        return;
    }
    struct fence_note *note = note_at(notes, slot);
    note->outcome = report->outcome;
    note->fence.cause = report->fence.cause;
    note->last_ms = fencing->step->now_ms;
    note->heard_ms = report->heard_ms;
    if (late_ms > note->late_ms)
        note->late_ms = late_ms;
    /* A late pause is logged with its processes, even if they have exited since. */
    if (late_ms ? report->count != 0 : report->outcome != FENCE_RESUMED)
        name_processes(note, report);
    if (spares) {
        note->why_spared = report->why_spared;
        note->spared = report->spared;
    }
    set_state(notes, slot, report->outcome == FENCE_PAUSED ? NOTE_PAUSED : NOTE_DUE);
}

/* Proposing notes as FENCED commands */

/* Appends the full path for a fence whose path was truncated, if the lock table still knows it.
 * Otherwise appends the truncated path and "...". */
static void complete_path(const struct fencing *fencing, const struct fence *fence,
                          struct text *path)
{
    const struct span known = {fence->path, sizeof fence->path - 1};
    const size_t begin = path->len;
    char name[INODE_LOCK_NAME_BYTES];
    char shown[LIMIT_PATH_BYTES];
    struct inode_view file;
    lock_table_add_lock_path(fencing->table, fence->lock, path);
    if (lock_table_get_inode(fencing->table, lock_table_id_of_ino(fencing->table, fence->inode),
                             &file))
        text_add(path, lock_table_shown_name(fencing->table,
                                             inode_lock_name(file.lock_number, name), shown));
    if (path->len >= begin + known.len && memcmp(path->data + begin, known.data, known.len) == 0)
        return;
    path->len = begin;
    text_add(path, known);
    text_string(path, "...");
}

/* Sets the path in a FENCED command. As in other events, the file name of a claim in a lock
 * directory is given separately from the lock's path. */
static void add_place(const struct fencing *fencing, const struct fence *fence, struct text *path,
                      struct command *command)
{
    struct lock_view lock;
    text_string(path, "/");
    if (strlen(fence->path) < sizeof fence->path - 1)
        text_string(path, fence->path);
    else
        complete_path(fencing, fence, path);
    size_t slash = path->len - 1;
    while (path->data[slash] != '/')
        slash--;
    command->fenced.path = (struct span){path->data, path->len};
    if (!lock_table_get_lock(fencing->table, fence->lock, &lock) || lock.release == RELEASE_NEVER)
        return;
    command->fenced.path.len = slash ? slash : 1;
    command->name = (struct span){path->data + slash + 1, path->len - slash - 1};
}

static int propose(struct fencing *fencing, struct fence_note *note)
{
    char path[LIMIT_HISTORY_PATH_BYTES] = "";
    const struct step *step = fencing->step;
    struct command command = {
        .type = COMMAND_FENCED,
        .account = note->fence.account,
        .uid = note->fence.users.effective,
        .process = note->holder,
        .lock = note->fence.lock,
        .token = note->fence.token,
        .fenced = {.is_killed = note->outcome == FENCE_KILLED,
                   .cause = (uint8_t)note->fence.cause,
                   .why_spared = (uint8_t)note->why_spared,
                   .spared_pid = note->spared.pid,
                   .spared_comm = {note->spared.comm, strlen(note->spared.comm)},
                   .paused_ms = (uint32_t)(note->last_ms - note->first_ms),
                   .late_ms = note->late_ms,
                   .time_ms = step->wall_ms - (int64_t)(step->now_ms - note->last_ms),
                   .processes = {note->processes.text, strlen(note->processes.text)}}};
    add_place(fencing, &note->fence, &(struct text){.data = path, .size = sizeof path}, &command);
    const int error = session_propose(fencing->session, 0, &command, false, true);
    if (!error) {
        note->incarnation = command.incarnation;
        note->seq = command.seq;
    }
    return error;
}

/* Drops the notes of pauses whose fence no longer exists. A pause has no time limit, and the report
 * of its end is lost if the fencer has already reused the fence's row. A late pause is logged as
 * resumed instead. */
static void forget_old_pauses(struct fencing *fencing)
{
    struct fence_notes *notes = &fencing->notes;
    while (notes->paused.head) {
        struct fence_note *note = note_at(notes, notes->paused.head);
        if (fencing->step->now_ms < note->last_ms + LIMIT_FENCE_NOTE_CHECK_MS)
            return;
        const uint32_t row = fencing__find(fencing, &note->fence);
        const bool has_fence = row && fencing__at(fencing, row)->fence.id == note->fence.id;
        note->last_ms = fencing->step->now_ms;
        set_state(notes, notes->paused.head,
                  has_fence       ? NOTE_PAUSED
                  : note->late_ms ? NOTE_DUE
                                  : NOTE_FREE);
    }
}

static bool is_in_flight(const struct fencing *fencing, const struct fence_note *note)
{
    return note->incarnation == session_incarnation(fencing->session) &&
           note->seq > session_applied_seq(fencing->session);
}

bool fencing_tick(struct fencing *fencing)
{
    struct fence_notes *notes = &fencing->notes;
    forget_old_pauses(fencing);
    if (!notes->due.head || !session_has_begun(fencing->session) ||
        session_state_is_wrong(fencing->session) ||
        is_in_flight(fencing, note_at(notes, notes->due.head)))
        return false;
    const bool is_due = notes->retry_ms <= fencing->step->now_ms;
    if (is_due)
        notes->retry_ms = fencing->step->now_ms + LIMIT_FENCE_NOTE_RETRY_MS;
    step_arm_timer(fencing->step, notes->retry_ms);
    return is_due;
}

void fencing_propose_reports(struct fencing *fencing)
{
    uint32_t slot = fencing->notes.due.head;
    for (uint32_t count = 0; slot && count < LIMIT_FENCE_NOTE_BATCH; count++) {
        struct fence_note *note = note_at(&fencing->notes, slot);
        if (!is_in_flight(fencing, note) && propose(fencing, note))
            break;
        slot = note->in_list.next;
    }
}

void fencing_report_applied(struct fencing *fencing, const struct command *command, int error)
{
    struct fence_notes *notes = &fencing->notes;
    uint32_t slot = notes->due.head;
    /* After an error, keep the note so that it is proposed again. The exception is EPERM, which
     * means that this node is a learner and will never be allowed to report this event. */
    if (command->node != fencing->step->config.id || (error && error != -EPERM))
        return;
    for (uint32_t count = 0; slot && count < LIMIT_FENCE_NOTE_BATCH; count++) {
        const struct fence_note *note = note_at(notes, slot);
        if (note->incarnation == command->incarnation && note->seq == command->seq) {
            set_state(notes, slot,
                      note->outcome == FENCE_KILLED || note->late_ms ? NOTE_LOGGED : NOTE_FREE);
            notes->retry_ms = 0;
            return;
        }
        slot = note->in_list.next;
    }
}

bool fencing_delays_drain(struct fencing *fencing)
{
    const struct fence_notes *notes = &fencing->notes;
    if (!notes->due.tail)
        return false;
    const uint64_t end_ms = note_at(notes, notes->due.tail)->last_ms + LIMIT_FENCE_NOTE_DRAIN_MS;
    if (end_ms <= fencing->step->now_ms)
        return false;
    step_arm_timer(fencing->step, end_ms);
    return session_wait_for_log(fencing->session);
}
