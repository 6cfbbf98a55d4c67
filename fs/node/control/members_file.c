/*
 * Serves `.lockfs/members`. Reading the file lists the cluster's members. Writing a command line to
 * it, such as "remove web3", changes them. A read from the same descriptor then returns the result:
 * "ok" or "error", followed by a text.
 */
#include <assert.h>
#include <errno.h>
#include <string.h>

#include "control.h"

enum { VALID_MS_DEFAULT = 3600 * 1000 };

/* Listing the members */

static const char *state_of(const struct requests *requests, uint64_t id)
{
    const struct node_io_peer *peer = step_io_peer(requests->step, id);
    if (id == requests->step->config.id)
        return "self";
    if (!peer || (!peer->up && !peer->heard_ms))
        return "-";
    /* A "stuck" member stores nothing of what the leader sends. Test for that before "down",
     * because the connection to a member that loses large packets breaks again and again. */
    if (session_is_stuck(requests->session, id) && peer->disk == DISK_WORKS &&
        !step_unheard_ms(requests->step, id))
        return "stuck";
    if (!peer->up)
        return "down";
    if (peer->disk != DISK_WORKS)
        return peer->disk == DISK_FULL ? "disk-full" : "disk-hangs";
    if (!session_clock_is_wrong(requests->session, id))
        return "up";
    return session_clock_permille(requests->session, id) > 0 ? "fast-clock" : "slow-clock";
}

/* Appends a space and `word` to the line. A word that is NULL or empty is shown as a hyphen. */
static void add_word(struct text *line, const char *word)
{
    text_string(line, " ");
    text_field(line, word && *word ? (struct span){word, strlen(word)} : (struct span){"-", 1});
}

static void add_number(struct text *line, bool is_known, int64_t number)
{
    text_string(line, is_known && number >= 0 ? " " : " -");
    if (is_known)
        text_number(line, number < 0 ? -(uint64_t)number : (uint64_t)number);
}

/* Returns a member's role. Without a quorum its record may not be applied yet, so fall back on what
 * the I/O layer knows about the peer. */
static const char *role_of(const struct raft_member *member, const struct member_view *record,
                           const struct node_io_peer *peer)
{
    if (record->leaves)
        return "leaving";
    if (member->voter)
        return "voter";
    if (record->ephemeral)
        return "ephemeral";
    return (record->id ? record->learner : !peer || peer->learner) ? "learner" : "spare";
}

static void add_member(const struct requests *requests, const struct raft_member *member,
                       struct text *line)
{
    const uint64_t id = member->id;
    const uint64_t leader = raft_get_leader(replica_raft(requests->replica));
    const struct node_io_peer *peer = step_io_peer(requests->step, id);
    struct member_view record = {.id = 0};
    lock_table_get_member(requests->table, id, &record);
    control__add_node(requests, line, id);
    add_word(line, role_of(member, &record, peer));
    add_word(line, !leader ? NULL : leader == id ? "leader" : "follower");
    add_word(line, state_of(requests, id));
    add_word(line, peer && peer->address && *peer->address ? peer->address : record.address);
    add_number(line, step_peer_is_up(requests->step, id), peer ? (int64_t)peer->behind : 0);
    add_number(line, true, lock_table_held_by(requests->table, id).all);
    add_word(line, record.version);
    add_number(line, true, (int64_t)(step_unheard_ms(requests->step, id) / 1000));
    add_number(line, session_leads(requests->session),
               session_clock_permille(requests->session, id));
    add_word(line, record.zone);
    add_word(line, record.only);
    add_word(line, peer ? peer->refusal : NULL);
    text_string(line, "\n");
}

/* Members are listed by id, so a member that joins or leaves during the read moves no other line.
 */
bool control__next_member(const struct rendering *file, struct text *line)
{
    const struct requests *requests = file->requests;
    struct reader *reader = file->reader;
    struct raft_member members[RAFT_MEMBERS_MAX];
    const size_t count = replica_members(requests->replica, members);
    const struct raft_member *next = NULL;
    for (size_t i = 0; i < count; i++)
        if (members[i].id > reader->key && (!next || members[i].id < next->id))
            next = &members[i];
    if (!next)
        return false;
    reader->key = next->id;
    add_member(requests, next, line);
    return true;
}

/* Results of commands */

static void set_answer(const struct requests *requests, struct reader *reader, bool failed,
                       const char *answer)
{
    struct text line = {.data = control__line_of(requests, reader),
                        .size = LIMIT_CONTROL_LINE_BYTES};
    text_string(&line, failed ? "error " : "ok ");
    text_string(&line, answer);
    text_string(&line, "\n");
    reader->line_len = line.len;
    reader->line_used = 0;
}

void requests_member_answer(struct requests *requests, const struct node_event *event)
{
    const struct handle *handle = local__handle(requests, event->member_answer.handle);
    if (handle && handle->type == HANDLE_CONTROL && handle_is_open(handle))
        set_answer(requests, slab_at(&requests->readers, handle->control.reader),
                   event->member_answer.failed, event->member_answer.text);
}

void control__fail_member_task(struct requests *requests, const struct handle *handle)
{
    struct reader *reader = slab_at(&requests->readers, handle->control.reader);
    if (reader->answers && !reader->line_len)
        set_answer(requests, reader, true, "lockfsd was restarted during the request; try again");
}

int control__read_answer(struct requests *requests, const struct node_request *request,
                         struct reader *reader)
{
    assert(reader->answers && reader->line_used <= reader->line_len);
    const size_t left = reader->line_len - reader->line_used;
    const struct span part = {control__line_of(requests, reader) + reader->line_used,
                              left < request->read.size ? left : request->read.size};
    reader->line_used += part.len;
    if (!reader->line_len)
        return -EAGAIN;
    return local__reply_data(requests, request->slot, part);
}

/* Parsing and executing commands */

enum verb {
    VERB_ADD,
    VERB_REPLACE,
    VERB_REMOVE,
    VERB_LEAVE,
    VERB_LEAD,
    VERB_MOVE,
    VERB_REKEY,
    VERB_JOIN_TOKENS,
    VERB_REVOKE,
    VERBS
};

struct order {
    enum verb verb;
    struct span name; /* the member's name; for VERB_REMOVE, a list separated by blanks */
    struct span address;
    struct span only;
    uint64_t member;     /* the id of the last member in `name`; for VERB_LEAVE, this node */
    uint64_t join_token; /* for VERB_REVOKE: the join token's number, or 0 for all */
    uint64_t uses;
    uint64_t valid_ms;
    bool learner;
    bool ephemeral;
    bool force;
    const char *complaint; /* the error message in case parsing fails */
};

/* Removes the first word from `line` and returns it. The word is empty at the end of the line. */
static struct span take_word(struct span *line)
{
    const struct span rest = text_trim(*line);
    size_t len = 0;
    while (len < rest.len && rest.data[len] != ' ' && rest.data[len] != '\t')
        len++;
    *line = (struct span){rest.data + len, rest.len - len};
    return (struct span){rest.data, len};
}

/* Removes the member names from `line` and returns them. They are all words except a final "force",
 * but the first word is always a name. */
static struct span take_names(struct span *line)
{
    struct span names = take_word(line);
    for (struct span rest = *line; !text_equals(text_trim(rest), "force") && rest.len;
         *line = rest) {
        const struct span word = take_word(&rest);
        names.len = (size_t)(word.data + word.len - names.data);
    }
    return names;
}

static bool removes(const struct order *order)
{
    return order->verb == VERB_REMOVE || order->verb == VERB_LEAVE;
}

/* Parses the path to which a learner is confined. It begins with "/", which is the mount point.
 * Trailing slashes are dropped. */
static bool parse_only(struct span path, struct span *ret_only)
{
    if (!path.len || path.data[0] != '/' || memchr(path.data, '\0', path.len))
        return false;
    while (path.len && path.data[path.len - 1] == '/')
        path.len--;
    for (size_t start = 1, end = 1; start < path.len; start = ++end) {
        while (end < path.len && path.data[end] != '/')
            end++;
        const struct span name = {path.data + start, end - start};
        if (!name.len || text_equals(name, ".") || text_equals(name, ".."))
            return false;
    }
    *ret_only = path;
    return path.len <= LIMIT_ONLY_BYTES;
}

static bool parse_uses(struct span word, uint64_t *ret_uses)
{
    *ret_uses = JOIN_TOKEN_ANY_USES;
    return text_equals(word, "unlimited") ||
           (text_parse_number(word, ret_uses) && *ret_uses && *ret_uses <= JOIN_TOKEN_ANY_USES);
}

static bool parse_valid(struct span word, uint64_t *ret_ms)
{
    *ret_ms = JOIN_TOKEN_FOR_EVER;
    return text_equals(word, "unlimited") || (text_parse_duration(word, ret_ms) && *ret_ms &&
                                              *ret_ms <= LIMIT_JOIN_TOKEN_S * UINT64_C(1000));
}

static bool parse_join_token(struct span word, uint64_t *ret_number)
{
    return text_equals(word, "all") || (text_parse_number(word, ret_number) && *ret_number);
}

/* Records an error message. Always returns false, for the caller to pass on. */
static bool complain(struct order *order, const char *complaint)
{
    order->complaint = complaint;
    return false;
}

static bool parse_option(struct span *line, struct order *order)
{
    const struct span word = take_word(line);
    const bool invites = order->verb == VERB_ADD || order->verb == VERB_REPLACE;
    if (order->verb == VERB_ADD && text_equals(word, "uses"))
        return parse_uses(take_word(line), &order->uses) ||
               complain(order, "the uses must be a number of nodes below 2^32, or 'unlimited'");
    if (order->verb == VERB_ADD && text_equals(word, "only")) {
        order->learner = true;
        return parse_only(take_word(line), &order->only) ||
               complain(order, "the path must look like /ci, without '.', '..' or '//'");
    }
    if (invites && text_equals(word, "valid"))
        return parse_valid(take_word(line), &order->valid_ms) ||
               complain(order, "a join token must be valid for 1ms to 365d, or 'unlimited'");
    if (invites && text_equals(word, "address")) {
        order->address = take_word(line);
        return order->address.len > 0;
    }
    if (order->verb == VERB_ADD && text_equals(word, "learner"))
        order->learner = true;
    else if (order->verb == VERB_ADD && text_equals(word, "ephemeral"))
        order->learner = order->ephemeral = true;
    else if (removes(order) && text_equals(word, "force"))
        order->force = true;
    else
        return false;
    return true;
}

static bool parse_order(struct span line, struct order *order)
{
    static const char *const verbs[VERBS] = {"add",  "replace", "remove",      "leave", "lead",
                                             "move", "rekey",   "join-tokens", "revoke"};
    *order = (struct order){.address = {"", 0},
                            .uses = 1,
                            .valid_ms = VALID_MS_DEFAULT,
                            .complaint = "unknown word, or a value is out of range"};
    if (!line.len)
        return false;
    const struct span verb = take_word(&line);
    while (order->verb < VERBS && !text_equals(verb, verbs[order->verb]))
        order->verb++;
    const bool has_name = order->verb == VERB_REPLACE || order->verb == VERB_REMOVE ||
                          order->verb == VERB_LEAD || order->verb == VERB_MOVE;
    if (order->verb == VERB_REVOKE && !parse_join_token(take_word(&line), &order->join_token))
        return false;
    if (has_name)
        order->name = order->verb == VERB_REMOVE ? take_names(&line) : take_word(&line);
    if (order->verb == VERB_MOVE)
        order->address = take_word(&line);
    while (line.len)
        if (!parse_option(&line, order))
            return false;
    return order->verb < VERBS && has_name == (order->name.len > 0) &&
           order->address.len <= LIMIT_ADDRESS_BYTES;
}

/* Returns the id of the member with this name, or 0 if there is none. A member whose name is
 * unknown can be given by its id. */
static uint64_t member_named(const struct requests *requests, struct span name)
{
    const struct member_names *stored = requests->step->config.stored_names;
    struct member_view record;
    uint64_t id =
        member_names_are_newer(stored, requests->table) ? member_names_find(stored, name) : 0;
    if (id)
        return id;
    if (lock_table_find_member_named(requests->table, name, &record))
        return record.id;
    return text_parse_number(name, &id) && !lock_table_member_name(requests->table, id) &&
                   raft_get_member(replica_raft(requests->replica), id)
               ? id
               : 0;
}

static bool is_named(const struct requests *requests, const struct order *order, uint64_t id)
{
    bool found = id == order->member;
    for (struct span rest = order->name; rest.len && !found;)
        found = member_named(requests, take_word(&rest)) == id;
    return found;
}

static bool names_voter(const struct requests *requests, const struct order *order)
{
    bool found = session_is_voter(requests->session, order->member);
    for (struct span rest = order->name; rest.len && !found;)
        found = session_is_voter(requests->session, member_named(requests, take_word(&rest)));
    return found;
}

/* Whether a member is a voter or a spare that will still be in the cluster after the removal in
 * `order`. */
static bool stays(const struct requests *requests, const struct order *order,
                  const struct member_view *record)
{
    return !record->leaves && !record->learner && !is_named(requests, order, record->id);
}

/* Whether a quorum of the remaining voters would be up after this removal. If an even number of
 * voters remains and a spare is up, that spare counts too, because it will become a voter. */
static bool can_do_without(const struct requests *requests, const struct order *order)
{
    struct member_view record = {.id = 0};
    size_t voters = 0;
    size_t up = 0;
    bool has_spare = false;
    while (lock_table_next_member(requests->table, record.id, &record)) {
        if (!stays(requests, order, &record))
            continue;
        const bool votes = session_is_voter(requests->session, record.id);
        const bool is_up = session_member_works(requests->session, record.id);
        voters += votes;
        up += votes && is_up;
        has_spare = has_spare || (!votes && is_up);
    }
    return !names_voter(requests, order) || up + (has_spare && voters % 2 == 0) > voters / 2;
}

/* Explains why a removal is refused. The first tests use the Raft configuration, because the member
 * records may not be applied while there is no quorum. */
static const char *why_not_removed(const struct requests *requests, const struct order *order)
{
    struct member_view record = {.id = 0};
    bool one_stays = false;
    struct raft_member members[RAFT_MEMBERS_MAX];
    if (replica_members(requests->replica, members) == 1)
        return "this is the only member of the cluster, so it cannot be removed";
    if (!session_reaches_quorum(requests->session))
        return "there is no quorum, so no member can be removed. Start the voters that are down; "
               "if they are lost for good, see \"Recover from a lost quorum\" in the lockfs guide";
    while (!one_stays && lock_table_next_member(requests->table, record.id, &record))
        one_stays = stays(requests, order, &record);
    if (!one_stays)
        return "the last voter cannot be removed; first add a node that can vote, with 'lockfs "
               "member add'";
    return "that would leave no quorum; first remove or replace the voters that are down, or add a "
           "node";
}

/* Whether a member that would need the new cluster key is still leaving. Learners do not count,
 * since they only get keys of their own. */
static bool is_somebody_leaving(const struct requests *requests)
{
    struct member_view record = {.id = 0};
    while (lock_table_next_member(requests->table, record.id, &record))
        if (record.leaves && !record.learner &&
            raft_get_member(replica_raft(requests->replica), record.id))
            return true;
    return false;
}

static int refuse_name(const struct requests *requests, struct reader *reader, struct span name)
{
    char why[LIMIT_MEMBER_NAME_BYTES + 100] = "";
    struct text text = {.data = why, .size = sizeof why - 1};
    text_string(&text, "there is no member named ");
    text_field(&text, name);
    text_string(&text, "; 'lockfs member' lists them");
    set_answer(requests, reader, true, why);
    return -ENOENT;
}

static int refuse(const struct requests *requests, struct reader *reader, int error,
                  const char *why)
{
    set_answer(requests, reader, true, why);
    return error;
}

static int check_order(const struct requests *requests, struct order *order, struct reader *reader)
{
    if (order->verb != VERB_MOVE && order->verb != VERB_LEAVE &&
        !session_may_vote(requests->session, requests->step->config.id))
        return refuse(
            requests, reader, -EPERM,
            "this node is a learner, and cannot change members; run this on a voter or a spare");
    if (order->verb == VERB_LEAVE)
        order->member = requests->step->config.id;
    for (struct span rest = order->name; rest.len;) {
        const struct span name = take_word(&rest);
        order->member = member_named(requests, name);
        if (!order->member)
            return refuse_name(requests, reader, name);
    }
    if (removes(order) && !can_do_without(requests, order))
        return refuse(requests, reader, -EBUSY, why_not_removed(requests, order));
    if (order->verb == VERB_REKEY && is_somebody_leaving(requests))
        return refuse(requests, reader, -EBUSY,
                      "a member is still leaving, and would need the new key: wait until it has "
                      "left, or use 'lockfs member remove --force'");
    if (order->verb == VERB_LEAD && !session_is_voter(requests->session, order->member))
        return refuse(requests, reader, -EBUSY, "that member does not vote, so it cannot lead");
    if (order->verb == VERB_LEAD && step_unheard_ms(requests->step, order->member))
        return refuse(requests, reader, -EBUSY,
                      "that member is down, so it cannot lead; 'lockfs member' shows which are up");
    if (order->verb == VERB_LEAD && session_is_stuck(requests->session, order->member))
        return refuse(requests, reader, -EBUSY,
                      "that member stores nothing, so it cannot lead; run 'lockfs doctor'");
    return 0;
}

static void give_task(struct requests *requests, const struct node_member_task *task)
{
    step_emit(requests->step,
              &(struct node_action){.type = NODE_ACTION_MEMBER_TASK, .member_task = *task});
}

static int invite(struct requests *requests, const struct node_request *request,
                  const struct order *order)
{
    /* Derive the join token's number from the incarnation, which is this daemon's random ID. The
     * number only has to be unique, not secret. */
    /* The number must be odd (fs/base/own_join_token.h). */
    const uint64_t number =
        hash_number(session_incarnation(requests->session) + session_seq(requests->session)) | 1;
    struct command command = {.type = COMMAND_INVITE,
                              .invite.number = number,
                              .invite.only = order->only,
                              .invite.replaces = order->member,
                              .invite.uses = (uint32_t)order->uses,
                              .invite.valid_ms = order->valid_ms,
                              .invite.learner = order->learner,
                              .invite.ephemeral = order->ephemeral};
    const int error = inflight__submit(requests, request, &command, 0, false);
    if (!error)
        give_task(requests, &(struct node_member_task){MEMBER_TASK_INVITE, request->handle, number,
                                                       order->address});
    return error;
}

static void add_amount(struct text *line, bool is_unlimited, uint64_t amount)
{
    if (is_unlimited)
        add_word(line, "unlimited");
    else
        add_number(line, true, (int64_t)amount);
}

/* Sets the result to "ok", followed by one line for each join token that can still be used. */
static void list_join_tokens(const struct requests *requests, struct reader *reader)
{
    const uint64_t now_ms = (uint64_t)requests->step->wall_ms;
    const struct join_token_terms *terms;
    set_answer(requests, reader, false, "");
    struct text lines = {control__line_of(requests, reader), LIMIT_CONTROL_LINE_BYTES,
                         reader->line_len};
    for (uint32_t i = 0; (terms = lock_table_join_token(requests->table, i)) != NULL; i++) {
        if (!terms->uses || now_ms >= terms->expires_ms)
            continue;
        text_number(&lines, terms->number);
        add_word(&lines, terms->ephemeral ? "ephemeral" : terms->learner ? "learner" : "voter");
        add_amount(&lines, terms->uses == JOIN_TOKEN_ANY_USES, terms->uses);
        add_amount(&lines, terms->expires_ms == JOIN_TOKEN_FOR_EVER,
                   (terms->expires_ms - now_ms) / 1000);
        add_word(&lines, control__node_name(requests, terms->replaces));
        /* Abbreviate paths once the buffer is half full, or the last join tokens might not fit. */
        add_word(&lines, lines.len < lines.size / 2 || !terms->only[0] ? terms->only : "...");
        text_string(&lines, "\n");
    }
    reader->line_len = lines.len;
}

/* Proposes one LEAVE for each named member. Commands are applied in order, so the caller waits only
 * for the last one. */
static int remove_members(struct requests *requests, const struct node_request *request,
                          const struct order *order)
{
    struct command command = {.type = COMMAND_LEAVE, .member.drains = !order->force};
    int error = session_is_stalled(requests->session) ? -ETIMEDOUT : 0;
    inflight__name_caller(request, &command);
    for (struct span rest = order->name; rest.len && !error;) {
        command.member.id = member_named(requests, take_word(&rest));
        if (command.member.id != order->member)
            error = session_propose(requests->session, request->account, &command, false, true);
    }
    command.member.id = order->member;
    if (error)
        return error;
    return inflight__submit(requests, request, &command, 0, false);
}

int control__write_members(struct requests *requests, const struct node_request *request,
                           const struct handle *handle)
{
    struct reader *reader = slab_at(&requests->readers, handle->control.reader);
    struct order order;
    reader->answers = true;
    reader->line_len = reader->line_used = 0;
    const int error = parse_order(request->write.data, &order)
                          ? check_order(requests, &order, reader)
                          : refuse(requests, reader, -EINVAL, order.complaint);
    if (error)
        return error;
    if (order.verb == VERB_ADD || order.verb == VERB_REPLACE)
        return invite(requests, request, &order);
    if (removes(&order)) {
        set_answer(requests, reader, false, "");
        return remove_members(requests, request, &order);
    }
    if (order.verb == VERB_LEAD) {
        struct command command = {.type = COMMAND_LEAD, .member.id = order.member};
        set_answer(requests, reader, false, "");
        return inflight__submit(requests, request, &command, 0, false);
    }
    if (order.verb == VERB_REVOKE) {
        struct command command = {.type = COMMAND_INVITE, .invite.number = order.join_token};
        set_answer(requests, reader, false, "");
        return inflight__submit(requests, request, &command, 0, false);
    }
    if (order.verb == VERB_JOIN_TOKENS)
        list_join_tokens(requests, reader);
    else
        give_task(requests, &(struct node_member_task){
                                order.verb == VERB_MOVE ? MEMBER_TASK_MOVE : MEMBER_TASK_REKEY,
                                request->handle, order.member, order.address});
    return local__reply_written(requests, request->slot, request->write.data.len);
}
