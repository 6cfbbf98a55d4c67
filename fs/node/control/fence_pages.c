/*
 * Renders the extended attributes NAMES_XATTR_FENCES of a lock, from which `lockfs status` learns
 * which processes this node would pause or kill (rule C30).
 *
 * Each attribute is a page with one JSON object per line. Its name ends with a letter (a for
 * claims, b for lockfiles, c for open files) and a position in that list. The last line of a page
 * names the next page.
 */
#include "control.h"

struct page {
    const struct requests *requests;
    uint64_t lock;
    uint32_t reader;
    uint32_t account; /* the user to whose quota the reader's open files are charged */
    uint64_t position;
    struct text *text;
};

/* Adds the PID and the start time of each process, all separated by commas. */
static void add_processes(struct json *json, const struct process_id *ids, size_t count)
{
    char buffer[2 * LIMIT_HOLDER_PROCESSES * (TEXT_NUMBER_BYTES + 1)];
    struct text list = {.data = buffer, .size = sizeof buffer};
    for (size_t i = 0; i < count; i++) {
        text_string(&list, i ? "," : "");
        text_number(&list, ids[i].pid);
        text_string(&list, ",");
        text_number(&list, ids[i].start);
    }
    json_name(json, "processes", (struct span){list.data, list.len});
}

/* Adds a holder's fence (the record of which processes to pause or kill), or the reason why none is
 * shown. */
static void add_fence(const struct page *page, struct json *json, uint32_t row, const char *reason)
{
    const struct fence *fence = row ? &fencing_at(page->requests->fencing, row)->fence : NULL;
    if (!fence || (page->reader && page->reader != fence_real_uid(fence))) {
        json_string(json, "why", fence ? "private" : reason);
        return;
    }
    json_number(json, "type", fence->kind);
    json_number(json, "inode", fence->inode);
    json_number(json, "handle", fence->handle);
    json_number(json, "user", fence->users.effective);
    json_number(json, "real", fence_real_uid(fence));
    json_number(json, "daemon", page->requests->step->config.uid);
    add_processes(json, fence->processes, LIMIT_HOLDER_PROCESSES);
}

static bool add_next_claim(struct page *page)
{
    static const char *const reasons[] = {[EXEMPT_NOT] = "earlier",
                                          [EXEMPT_NO_FENCER] = "no_fencer",
                                          [EXEMPT_SETTING] = "off",
                                          [EXEMPT_ON_LOSS] = "on_loss",
                                          [EXEMPT_INVISIBLE] = "invisible"};
    const struct requests *requests = page->requests;
    struct claim_view claim;
    if (!lock_table_next_claim(requests->table, page->lock, page->position, &claim))
        return false;
    page->position = claim.token;
    const struct handle *handle =
        claim.node == requests->step->config.id ? local__handle(requests, claim.handle) : NULL;
    if (!handle)
        return true;
    const struct fcntl_record *record =
        local__find_fcntl(requests, handle->inode, claim.owner, claim.token);
    struct json json = control__begin_json(page->text, "holder");
    json_number(&json, "token", claim.token);
    add_fence(page, &json,
              record                                ? record->fence
              : claim.token == handle->create.token ? handle->create.fence
              : claim.token == handle->flock.token  ? handle->flock.fence
                                                    : 0,
              reasons[local__fence_exemption(requests, handle)]);
    control__end_json(&json, page->text);
    return true;
}

static bool add_next_lockfile(struct page *page)
{
    const struct requests *requests = page->requests;
    const enum fence_mode mode = lock_table_fence_of(requests->table, page->lock);
    struct lockfile_view lockfile;
    if (!lock_table_next_lockfile(requests->table, page->lock, page->position, &lockfile))
        return false;
    page->position = lockfile.id;
    const uint64_t key = lock_table_fence_of_name(requests->table, lockfile.id);
    const bool is_here = lockfile.node == requests->step->config.id;
    struct json json = control__begin_json(page->text, "holder");
    json_name(&json, "file", (struct span){lockfile.path, lockfile.path_len});
    add_fence(page, &json, is_here ? fencing_lockfile_row(requests->fencing, key) : 0,
              lockfile.has_ended                              ? "ended"
              : lockfile.is_fenced && !is_here                ? "elsewhere"
              : mode == FENCE_OFF                             ? "off"
              : is_here && !requests->step->config.has_fencer ? "no_fencer"
              : !lockfile.process.pid                         ? "invisible"
              : mode != FENCE_ALL && !lockfile.has_pid        ? "no_pid"
              : key && !lockfile.has_pid                      ? "data"
              : lockfile.has_pid && !lockfile.is_fenced       ? "stays"
                                                              : "earlier");
    control__end_json(&json, page->text);
    return true;
}

static bool add_next_open_file(struct page *page)
{
    const struct requests *requests = page->requests;
    const uint32_t slot =
        page->position < UINT32_MAX ? slab_next(&requests->handles, (uint32_t)page->position) : 0;
    if (!slot)
        return false;
    page->position = slot;
    const struct handle *handle = local__handle_at(requests, slot);
    if (handle->type != HANDLE_FILE || !handle_is_open(handle) ||
        tree_at(&requests->tree, handle->inode)->lock != page->lock ||
        (page->reader && handle->account != page->account))
        return true;
    const struct fence_open_file file = local__describe_open_file(requests, handle);
    const struct process_id ids[] = {
        [FENCE_OPENER_AT] = file.opener, [FENCE_LOCKER_AT] = file.locker};
    struct json json = control__begin_json(page->text, "open");
    json_number(&json, "inode", file.inode);
    json_number(&json, "handle", file.handle);
    add_processes(&json, ids, 2);
    control__end_json(&json, page->text);
    return true;
}

bool control__add_fence_page(const struct requests *requests, const struct node_request *request,
                             uint64_t lock, struct span name, struct text *text)
{
    static bool (*const parts[])(struct page *) = {add_next_claim, add_next_lockfile,
                                                   add_next_open_file};
    struct page page = {requests, lock, request->uid, request->account, 0, text};
    char part = name.data[0];
    if (part < 'a' || part > 'c' ||
        !text_parse_number((struct span){name.data + 1, name.len - 1}, &page.position) ||
        !control__may_read_holders(requests, request, lock))
        return false;
    for (int steps = 0; part <= 'c' && steps < LIMIT_FENCE_PAGE_STEPS &&
                        text->size - text->len > LIMIT_CONTROL_LINE_BYTES;
         steps++) {
        if (!parts[part - 'a'](&page)) {
            part++;
            page.position = 0;
        }
    }
    struct json json = control__begin_json(text, "end");
    char next[1 + TEXT_NUMBER_BYTES + 1] = {part};
    text_put_number(next + 1, page.position);
    json_word(&json, "next", part <= 'c' ? next : NULL);
    control__end_json(&json, text);
    return true;
}
