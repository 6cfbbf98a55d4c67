/*
 * Linearizable reads, using Raft's ReadIndex method (rule C12). A read of shared state is answered
 * from this node's lock table once the node has applied everything that was committed when the
 * request arrived. The last such entry is the *read index*.
 *
 * The leader knows the read index while its leader lease is valid, and otherwise asks a quorum. Any
 * other node asks the leader. The reply may grant a short *read lease* (raft/read_leases.c), during
 * which the node need not ask again. A distant node gets a *keyed* read lease, which covers only
 * certain names (read_keys.c).
 *
 * One round trip serves all requests that were waiting when it was sent, and its number is never
 * reused. Later requests wait for the next round trip, because the leader may have answered this
 * one before they arrived (row 9 of tests/unit/node/README.md). A request that depends only on this
 * node's own claims needs no round trip while their lease is valid.
 *
 * No such read is answered before the first session or between two sessions, because the lock table
 * still has claims that the older session gave up. Nor is one answered while the table is known to
 * differ from that of the other nodes (rule C16).
 */
#include <assert.h>
#include <errno.h>
#include <string.h>

#include "requests_internal.h"

/* Finds the group that owns the request's file or lock, and returns false if there is no such file
 * or lock. When pack() saves a waiting request, it keeps only this one of the caller's groups,
 * unless the request reads about many locks. */

static bool find_group(const struct requests *requests, const struct node_request *request,
                       uint32_t *ret_gid)
{
    const struct kernel_inode *inode = local__name_inode(requests, request->inode);
    const struct handle *handle = local__handle(requests, request->handle);
    struct inode_view file;
    struct lock_view lock;
    if (handle && handle->type == HANDLE_FILE && local__file_of_handle(requests, handle, &file))
        *ret_gid = file.gid;
    else if (inode && lock_table_get_lock(requests->table, inode->lock, &lock))
        *ret_gid = lock.gid;
    else
        return false;
    return true;
}

static size_t append(char *buffer, size_t len, const void *data, size_t bytes)
{
    len = (len + 7) & ~(size_t)7;
    assert(len + bytes <= NODE_SAVED_BYTES);
    if (bytes)
        /* Use memmove(), because `data` points into `buffer` if a request is saved a second
         * time. */
        memmove(buffer + len, data, bytes);
    return len + bytes;
}

/* Whether the request changes the content of an ordinary file or directory. It then waits only
 * because it completes a new lockfile, and is saved with its verdict on the lockfile's holder. */
static bool has_verdict(const struct node_request *request)
{
    const enum node_op op = request->op;
    return request->inode & TREE_ORDINARY &&
           (op == NODE_OP_WRITE || op == NODE_OP_CREATE || op == NODE_OP_OPEN ||
            (op == NODE_OP_SETATTR && request->setattr.valid & NODE_SET_SIZE));
}

static size_t pack(const struct requests *requests, const struct node_request *request,
                   char *buffer)
{
    struct node_request packed = *request;
    uint32_t gid = 0;
    packed.groups = NULL;
    packed.groups_count = 0;
    if (request->groups_count && find_group(requests, request, &gid))
        for (size_t i = 0; i < request->groups_count; i++)
            if (request->groups[i] == gid)
                packed.groups_count = 1;
    const uint32_t *groups = &gid;
    if (requests__needs_all_groups(request)) {
        /* Save as many groups as fit into the space for a write's data, which this request does not
         * use. */
        const size_t most = LIMIT_CONTENT_BYTES / sizeof *groups;
        groups = request->groups;
        packed.groups_count = request->groups_count < most ? request->groups_count : most;
    }
    size_t len = append(buffer, 0, &packed, NODE_REQUEST_SAVED_BYTES);
    len = append(buffer, len, groups, packed.groups_count * sizeof *groups);
    len = append(buffer, len, request->name.data, request->name.len);
    len = append(buffer, len, request->ancestors,
                 request->ancestors_count * sizeof *request->ancestors);
    if (request->op == NODE_OP_GETATTR)
        len = append(buffer, len, request->getattr.progress.data, request->getattr.progress.len);
    if (request->op == NODE_OP_WRITE)
        len = append(buffer, len, request->write.data.data, request->write.data.len);
    if (node_op_has_structure(request->op))
        len = append(buffer, len, request->structure.data, request->structure.len);
    if (has_verdict(request)) {
        const struct holder_verdict verdict = lockfiles_judge_holder(requests, request);
        len = append(buffer, len, &verdict, sizeof verdict);
        len = append(buffer, len, verdict.comm.data, verdict.comm.len);
    }
    return len;
}

static char *take(char *buffer, size_t *at, size_t bytes)
{
    char *taken = buffer + ((*at + 7) & ~(size_t)7);
    *at = (size_t)(taken - buffer) + bytes;
    return taken;
}

static struct node_request unpack(char *buffer)
{
    struct node_request request = {.lineage = NULL};
    size_t at = NODE_REQUEST_SAVED_BYTES;
    memcpy(&request, buffer, at);
    request.groups = (const uint32_t *)(const void *)take(
        buffer, &at, request.groups_count * sizeof *request.groups);
    request.name.data = take(buffer, &at, request.name.len);
    request.ancestors = (const struct process *)(const void *)take(
        buffer, &at, request.ancestors_count * sizeof *request.ancestors);
    if (request.op == NODE_OP_GETATTR)
        request.getattr.progress.data = take(buffer, &at, request.getattr.progress.len);
    if (request.op == NODE_OP_WRITE)
        request.write.data.data = take(buffer, &at, request.write.data.len);
    if (node_op_has_structure(request.op))
        request.structure.data = take(buffer, &at, request.structure.len);
    if (has_verdict(&request)) {
        struct holder_verdict *verdict = (void *)take(buffer, &at, sizeof *verdict);
        verdict->comm.data = take(buffer, &at, verdict->comm.len);
        request.verdict = verdict;
    }
    return request;
}

/* Waiting for the leader */

/* Starts a round trip to the leader. Its answer serves all requests that wait for this round's
 * number or a lower one. */
static void send_round(struct requests *requests)
{
    struct session_message message = {.type = SESSION_READ,
                                      .from = requests->step->config.id,
                                      .incarnation = session_incarnation(requests->session)};
    uint64_t leader = raft_get_leader(replica_raft(requests->replica));
    if (!leader || requests->step->failed)
        return;
    requests->reads->sent_round = requests->reads->next_round++;
    requests->reads->sent_round_ms = requests->step->now_ms;
    message.number = requests->reads->sent_round;
    if (leader == requests->step->config.id) {
        requests->reads->round_read = session_read(requests->session, false);
        return;
    }
    message.keys = requests->reads->sent_keys = requests__ask_for_keys(requests);
    session_send_to_leader(requests->session, &message);
}

/* Whether any request is waiting for round trip `number` or for an earlier round trip. */
static bool is_awaited(const struct requests *requests, uint64_t number)
{
    const struct request *first = local__linked(requests, requests->reading.head);
    return first && first->round <= number;
}

static bool has_loss(const struct requests *requests, const struct handle_summary *summary)
{
    (void)requests;
    return summary->flags & SUMMARY_LOST;
}

/* Whether a file that is still open has lost a claim, either in the lock directory `above` or in a
 * lock below that directory. */
static bool is_way_to_loss(const struct requests *requests, uint64_t above)
{
    for (uint32_t slot = 0; requests->lost_handles.count &&
                            (slot = local__next_handle_where(requests, has_loss, slot));) {
        const struct handle *handle = local__handle_in(requests, slot);
        if (handle && handle->type == HANDLE_FILE && handle_is_lost(handle) &&
            local__is_at_or_below(requests, tree_at(&requests->tree, handle->inode)->lock, above))
            return true;
    }
    return false;
}

/* Whether the kernel sends this operation in the course of unlinking a claim. */
static bool leads_to_unlink(enum node_op op)
{
    return op == NODE_OP_LOOKUP || op == NODE_OP_GETATTR || op == NODE_OP_UNLINK;
}

/* Whether the request is the UNLINK of one of this node's O_EXCL claims, whose lease is valid. */
static bool releases_claim(const struct requests *requests, const struct node_request *request)
{
    const struct kernel_inode *directory = tree_inode(&requests->tree, request->inode);
    struct file_view file;
    if (request->op != NODE_OP_UNLINK || !directory || request->name.len > LIMIT_NAME_BYTES ||
        !local__may_show_table(requests) ||
        !local__visible_file(requests, directory->lock, request->name, &file))
        return false;
    const struct handle *handle = local__own_handle(requests, &file);
    return handle && !handle->unlink_seq && session_lease_covers(requests->session, handle->ttl_ms);
}

/*
 * Whether a request is answered from this node's lock table even without a quorum.
 *
 * Two kinds of files must stay readable then: those in `.lockfs`, and `token` in a lock where a
 * claim was lost, which gives the former holder ESTALE (rule A4). The node therefore answers what
 * the kernel asks on the way to these files: about the root, that lock and the locks above it.
 * Those answers do not reveal who holds a lock.
 *
 * A holder must also be able to unlink its O_EXCL claim (rule C7). lockfiles_screen_read() lets it
 * find that claim.
 *
 * Other locks are not shown, because mkdir and O_EXCL also look up names, and would turn a stale
 * answer into EEXIST.
 */
static bool is_shown_anyway(const struct requests *requests, const struct node_request *request)
{
    const struct kernel_inode *inode = tree_inode(&requests->tree, request->inode);
    if (local__reads_records(request) || releases_claim(requests, request))
        return true;
    if (!inode || inode->parent || tree_is_control(request->inode))
        return false;
    if (request->op == NODE_OP_GETATTR)
        return request->inode == NODE_ROOT_INODE || is_way_to_loss(requests, inode->lock);
    if (request->op != NODE_OP_LOOKUP)
        return false;
    uint64_t child = lock_table_find(requests->table, inode->lock, request->name);
    return child && is_way_to_loss(requests, child);
}

static int enqueue(struct requests *requests, const struct node_request *request);

/* Serves a request. One for a control file that has used up this step's work without an
 * answer goes to the end of the queue (rule C28). */
static void serve_or_postpone(struct requests *requests, struct target *target,
                              enum node_freshness freshness)
{
    if (requests__serve(requests, target, freshness))
        return;
    const struct node_request rest = control__rest_of(requests, target->request);
    const int error = enqueue(requests, &rest);
    if (error)
        local__reply_error(requests, rest.slot, error);
    else
        step_arm_timer(requests->step, requests->step->now_ms + 1);
}

/* Serves a request after resolving its target again, because the target may have changed while the
 * request waited. */
static void find_and_serve(struct requests *requests, const struct node_request *request,
                           enum node_freshness freshness)
{
    struct target target;
    requests__find_target(requests, request, &target);
    serve_or_postpone(requests, &target, freshness);
}

static bool confirm_without_asking(struct requests *requests);

/* If neither the leader lease nor a full read lease is valid, adds the read's keys to those that
 * the node will request. Returns true if the keyed read lease does not cover the read either, so
 * that the leader must be asked. */
static bool note_keys(struct requests *requests, const struct target *target)
{
    struct read_keys keys;
    uint64_t index;
    if (session_knows_read_index(requests->session, &index))
        return false;
    if (!requests__keys_of(requests, target, &keys))
        return true;
    requests__want_keys(requests, &keys);
    return !session_has_keys(requests->session, &keys, &index);
}

/* Renews a read lease shortly before it expires, so that no request has to wait for a new lease. A
 * full read lease is renewed only for a request that needs it. A keyed read lease is renewed for
 * any request, because it costs other nodes little, and could otherwise expire during a single
 * command of a distant node. */
static void extend_read_lease(struct requests *requests, const struct target *target)
{
    if (!requests->reads->sent_round &&
        raft_read_lease_ends_soon(replica_raft(requests->replica), requests->step->now_ms) &&
        (session_has_keyed_read_lease(requests->session) || requests__needs_read(requests, target)))
        send_round(requests);
}

/* Whether the round trip in flight only renews a keyed read lease. A distant node is nearly always
 * renewing its lease, so a request that needs the leader starts another round trip instead of
 * waiting for the renewal to finish. */
static bool only_extends_keys(const struct requests *requests)
{
    return !is_awaited(requests, requests->reads->sent_round) &&
           session_has_keyed_read_lease(requests->session);
}

/* Queues a request until the leader confirms a round trip that started after the request
 * arrived. */
static int enqueue(struct requests *requests, const struct node_request *request)
{
    size_t len = pack(requests, request, requests->reads->saved);
    const uint32_t cost = session_command_cost(requests->session, len);
    uint32_t saved = 0;
    /* Exempt the steps of an unlink from quotas, or a user at the limit could not release. */
    if (!leads_to_unlink(request->op) && request->account &&
        !local__admit(requests, REQUESTER_OF(request), NODE_COMMANDS, cost))
        return -ENOLCK;
    if (!chunks_resize(&requests->inflight->saved_chunks, &saved, 0, len))
        return -ENOLCK;
    chunks_write(&requests->inflight->saved_chunks, saved, 0,
                 (struct span){requests->reads->saved, len});
    session_take_room(requests->session, request->account, len);
    struct request *waiting = local__request_at(requests, request->slot);
    assert(waiting->state == REQUEST_FREE);
    /* The assignment below would erase a blocking request's link in the list `waits`. */
    assert(!waiting->blocking);
    *waiting = (struct request){.op = (uint16_t)request->op,
                                .inode = request->inode,
                                .handle = request->handle,
                                .uid = request->uid,
                                .account = request->account,
                                .acquires = waiting->acquires,
                                .thread = request->thread,
                                .real_user = request->real_user,
                                .is_traced = request->is_traced,
                                .process = request->process,
                                .asked_ms = waiting->asked_ms,
                                .round = requests->reads->next_round,
                                .saved = saved,
                                .saved_len = (uint32_t)len};
    inflight__set_state(requests, waiting, REQUEST_READING);
    inflight__start_deadline(requests, waiting);
    return 0;
}

void requests__read_linearizably(struct requests *requests, struct target *target)
{
    const struct node_request *request = target->request;
    const bool is_known = local__is_fresh(requests) || !requests__needs_read(requests, target);
    const bool needs_leader = !is_known && note_keys(requests, target);
    if (needs_leader || (!is_known && request->op == NODE_OP_READDIR && !request->readdir.offset))
        requests__want_keys_ahead(requests, request);
    if (!needs_leader)
        extend_read_lease(requests, target);
    if (is_known || requests__is_unaffected(requests, target)) {
        /* The kernel must not cache the reply's attributes under a keyed read lease, where they may
         * be approximate. */
        const bool is_exact = !is_known && !session_has_keyed_read_lease(requests->session);
        serve_or_postpone(requests, target,
                          is_exact ? NODE_FRESHNESS_UNAFFECTED : NODE_FRESHNESS_DEFAULT);
        return;
    }
    if (session_is_stalled(requests->session) && is_shown_anyway(requests, request)) {
        find_and_serve(requests, request, NODE_FRESHNESS_STALE);
        return;
    }
    if (session_is_stalled(requests->session) && !lockfiles_keep_waiting(requests, request, 0)) {
        if (lockfiles_screen_read(requests, request))
            requests__serve(requests, target, NODE_FRESHNESS_DEFAULT);
        return;
    }
    const int error = enqueue(requests, request);
    if (error)
        local__reply_error(requests, request->slot, error);
    else if (!confirm_without_asking(requests) &&
             (!requests->reads->sent_round || (needs_leader && only_extends_keys(requests))))
        send_round(requests);
}

void requests__wait_for_quorum(struct requests *requests, const struct node_request *request)
{
    if (enqueue(requests, request))
        local__reply_error(requests, request->slot, -ETIMEDOUT);
}

void requests__drop_read(struct requests *requests, struct request *request)
{
    assert(request->state == REQUEST_READING);
    inflight__stop_deadline(requests, request);
    session_give_room(requests->session, request->account, request->saved_len);
    chunks_resize(&requests->inflight->saved_chunks, &request->saved, request->saved_len, 0);
    inflight__set_state(requests, request, REQUEST_FREE);
}

/* Restores the saved FUSE request. The result points into requests->reads->saved. */
static struct node_request load(struct requests *requests, const struct request *request)
{
    assert(request->state == REQUEST_READING && request->saved_len <= NODE_SAVED_BYTES);
    chunks_read(&requests->inflight->saved_chunks, request->saved, 0, requests->reads->saved,
                request->saved_len);
    struct node_request loaded = unpack(requests->reads->saved);
    loaded.real_user = request->real_user;
    loaded.is_traced = request->is_traced;
    return loaded;
}

void requests__read_timed_out(struct requests *requests, struct request *request)
{
    const struct node_request asked = load(requests, request);
    if (lockfiles_keep_waiting(requests, &asked, requests->step->now_ms - request->asked_ms)) {
        inflight__stop_deadline(requests, request);
        inflight__start_deadline(requests, request);
        return;
    }
    requests__drop_read(requests, request);
    struct target target;
    requests__find_target(requests, &asked, &target);
    if (is_shown_anyway(requests, &asked))
        find_and_serve(requests, &asked, NODE_FRESHNESS_STALE);
    else if (lockfiles_screen_read(requests, &asked))
        requests__serve(requests, &target, NODE_FRESHNESS_DEFAULT);
}

/* Remembers a confirmed round trip until its index is applied. If the array is full, the later
 * round trip replaces the last element, since its index is also valid for earlier requests. That
 * index may even be lower, if it comes from another leader. */
static void keep_confirmation(struct requests *requests, uint64_t number, uint64_t index,
                              uint64_t sent_ms, bool by_read_lease)
{
    if (requests->reads->confirmed_count < READS_KEPT)
        requests->reads->confirmed[requests->reads->confirmed_count++].number = 0;
    const uint32_t at = requests->reads->confirmed_count - 1;
    if (number <= requests->reads->confirmed[at].number)
        return;
    requests->reads->confirmed[at].number = number;
    requests->reads->confirmed[at].index = index;
    requests->reads->confirmed[at].sent_ms = sent_ms;
    requests->reads->confirmed[at].by_read_lease = by_read_lease;
}

/* Serves, in order of arrival, the requests that were waiting for round trip `number` or for an
 * earlier round trip. */
static void serve_confirmed(struct requests *requests, uint64_t number, uint64_t sent_ms)
{
    const uint64_t before = local__work(requests);
    struct request *first;
    if (sent_ms > requests->seen_ms)
        requests->seen_ms = sent_ms;
    while ((first = local__linked(requests, requests->reading.head)) && first->round <= number) {
        if (local__must_pause(requests, before)) {
            keep_confirmation(requests, number, replica_applied(requests->replica), sent_ms, false);
            step_arm_timer(requests->step, requests->step->now_ms + 1);
            return;
        }
        const struct node_request request = load(requests, first);
        requests__drop_read(requests, first);
        find_and_serve(requests, &request, NODE_FRESHNESS_DEFAULT);
    }
}

/* Serves the waiting requests that the keyed read lease now covers. */
static void serve_by_keys(struct requests *requests)
{
    const uint64_t before = local__work(requests);
    uint32_t next = requests->reading.head;
    if (!next || !session_has_keyed_read_lease(requests->session))
        return;
    for (uint32_t tried = 0; tried < LIMIT_KEYED_RETRIES; tried++) {
        struct request *waiting = local__linked(requests, next);
        if (!waiting || waiting->state != REQUEST_READING || local__must_pause(requests, before))
            return;
        next = waiting->in_list.next;
        const struct node_request request = load(requests, waiting);
        struct target target;
        requests__find_target(requests, &request, &target);
        if (!requests__is_unaffected(requests, &target))
            continue;
        requests__drop_read(requests, waiting);
        serve_or_postpone(requests, &target, NODE_FRESHNESS_DEFAULT);
    }
}

/* Whether reads have waited too long for a commit. Under a read lease, a read waits until all
 * entries in this node's log are applied, but hanging disks on the voters may keep them from being
 * committed. The node then asks the leader, whose read index covers only committed entries. */
static bool is_commit_overdue(const struct requests *requests)
{
    return requests->reads->overdue_index > replica_applied(requests->replica);
}

static void watch_reads_by_read_lease(struct requests *requests)
{
    for (uint32_t i = 0; i < requests->reads->confirmed_count; i++) {
        const uint64_t due_ms =
            requests->reads->confirmed[i].sent_ms + step_election_ms(requests->step) / 2;
        if (!requests->reads->confirmed[i].by_read_lease)
            continue;
        if (requests->step->now_ms >= due_ms)
            requests->reads->overdue_index = replica_applied(requests->replica) + 1;
        else
            step_arm_timer(requests->step, due_ms);
    }
}

/* Whether a request waits for a round trip that the leader has not answered. */
static bool needs_round(const struct requests *requests)
{
    uint64_t confirmed = 0;
    uint32_t tail = requests->reading.tail;
    for (uint32_t i = 0; i < requests->reads->confirmed_count; i++)
        if (requests->reads->confirmed[i].number > confirmed &&
            !(requests->reads->confirmed[i].by_read_lease && is_commit_overdue(requests)))
            confirmed = requests->reads->confirmed[i].number;
    return tail && local__linked(requests, tail)->round > confirmed;
}

static void confirm(struct requests *requests, uint64_t number, uint64_t index, uint64_t sent_ms,
                    bool by_read_lease)
{
    if (replica_applied(requests->replica) >= index && local__may_show_table(requests))
        serve_confirmed(requests, number, sent_ms);
    else
        keep_confirmation(requests, number, index, sent_ms, by_read_lease);
}

/* With the leader lease or a read lease, this node knows the read index for all waiting requests by
 * itself. That is treated as a round trip that is answered at once. Returns false if the node has
 * no usable lease. */
static bool confirm_without_asking(struct requests *requests)
{
    const bool by_read_lease = !replica_is_leader(requests->replica);
    uint64_t index;
    if (!session_knows_read_index(requests->session, &index) ||
        (by_read_lease && is_commit_overdue(requests)))
        return false;
    confirm(requests, requests->reads->next_round++, index, requests->step->now_ms, by_read_lease);
    return true;
}

/* The leader has answered round trip `number`. Its reads are served once `index` is applied. */
static void take_answer(struct requests *requests, uint64_t number, uint64_t index)
{
    const uint64_t sent_ms =
        number == requests->reads->sent_round ? requests->reads->sent_round_ms : 0;
    session_note_response(requests->session);
    if (number == requests->reads->sent_round) {
        requests->counts.read_round_trips += is_awaited(requests, number);
        requests->reads->sent_round = requests->reads->round_read = 0;
        /* The next round trip is sent before these requests are served, which may take a while. */
        uint32_t tail = requests->reading.tail;
        if (tail && local__linked(requests, tail)->round > number && needs_round(requests) &&
            !confirm_without_asking(requests))
            send_round(requests);
    }
    confirm(requests, number, index, sent_ms, false);
}

static void accept_lease(struct requests *requests, const struct session_message *message,
                         uint32_t ms, uint64_t leased_keys)
{
    const struct raft_read_lease read_lease = {.term = message->term,
                                               .index = message->index,
                                               .ms = ms,
                                               .asked_ms = requests->reads->sent_round_ms,
                                               .leased_keys = leased_keys};
    replica_step(requests->replica,
                 &(struct raft_event){.type = RAFT_EVENT_ACCEPT_LEASE,
                                      .accept_lease = {read_lease, &requests->reads->sent_keys}});
}

void requests_take_read_index(struct requests *requests, const struct session_message *message)
{
    /* Accept a read lease only from the round trip in flight, because the send time and keys of
     * older ones are no longer known. */
    if (requests->reads->sent_round && message->number == requests->reads->sent_round) {
        if (message->leased_ms)
            accept_lease(requests, message, message->leased_ms, 0);
        if (message->leased_keys)
            accept_lease(requests, message, message->keyed_ms, message->leased_keys);
    }
    take_answer(requests, message->number, message->index);
    serve_by_keys(requests);
}

void requests__reads_advanced(struct requests *requests)
{
    uint64_t number = 0;
    uint64_t sent_ms = 0;
    uint32_t kept = 0;
    if (!local__may_show_table(requests))
        return;
    for (uint32_t i = 0; i < requests->reads->confirmed_count; i++) {
        if (requests->reads->confirmed[i].index > replica_applied(requests->replica)) {
            requests->reads->confirmed[kept++] = requests->reads->confirmed[i];
        } else if (requests->reads->confirmed[i].number > number) {
            number = requests->reads->confirmed[i].number;
            sent_ms = requests->reads->confirmed[i].sent_ms;
        }
    }
    requests->reads->confirmed_count = kept;
    if (number)
        serve_confirmed(requests, number, sent_ms);
    serve_by_keys(requests);
}

void requests_forget_read_round(struct requests *requests)
{
    requests->reads->sent_round = requests->reads->round_read = 0;
}

void requests_take_own_read(struct requests *requests)
{
    if (replica_is_leader(requests->replica) && !requests->step->failed &&
        requests->reads->round_read &&
        requests->reads->round_read <= replica_status(requests->replica)->read_ready)
        take_answer(requests, requests->reads->sent_round,
                    replica_status(requests->replica)->read_index);
}

static void resend(struct requests *requests)
{
    requests_forget_read_round(requests);
    if (requests->reading.head)
        send_round(requests);
}

void requests_resend_read(struct requests *requests)
{
    /* Forget the read indexes confirmed so far, because they may name entries that are never
     * committed. */
    requests->reads->confirmed_count = 0;
    resend(requests);
}

void requests__reads_tick(struct requests *requests)
{
    watch_reads_by_read_lease(requests);
    if (!needs_round(requests))
        return;
    const uint32_t election_ms = step_election_ms(requests->step);
    if (!requests->reads->sent_round ||
        requests->step->now_ms >= requests->reads->sent_round_ms + election_ms)
        resend(requests);
    if (requests->reads->sent_round)
        step_arm_timer(requests->step, requests->reads->sent_round_ms + election_ms);
}
