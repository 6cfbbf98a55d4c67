/*
 * A test harness for a single Raft server, whose peers exist only as messages written by the test.
 * For a sole voter, it also simulates the disk and checks each action.
 */
#include "raft_lone.h"

#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#include "unchecked.h"

long violations;

const struct raft_event start_event = {.type = RAFT_EVENT_START};
const struct raft_event failed_event = {.type = RAFT_EVENT_PERSIST_FAILED};

struct raft_event propose_event(uint32_t count)
{
    return (struct raft_event){.type = RAFT_EVENT_PROPOSE,
                               .propose = {.count = count, .bytes = 100}};
}

struct raft_event persisted_event(uint64_t write)
{
    return (struct raft_event){.type = RAFT_EVENT_PERSISTED, .persisted = {.write = write}};
}

struct raft_event state_event(uint64_t term, uint64_t vote)
{
    return (struct raft_event){.type = RAFT_EVENT_RECOVERED_STATE,
                               .recovered_state = {.term = term, .vote = vote}};
}

struct raft_event entry_event(uint64_t index, uint64_t term)
{
    return (struct raft_event){
        .type = RAFT_EVENT_RECOVERED_ENTRY,
        .recovered_entry = {.index = index,
                            .entry = {.term = term, .type = RAFT_ENTRY_COMMAND, .bytes = 100}}};
}

struct raft_config only_voter(void)
{
    static const struct raft_member members[] = {{.id = 1, .voter = true}};

    return (struct raft_config){.id = 1,
                                .members = members,
                                .members_count = 1,
                                .election_ms = LONE_ELECTION_MS,
                                .heartbeat_ms = LONE_HEARTBEAT_MS,
                                .max_drift_permille = LONE_DRIFT_PERMILLE};
}

void lone_add_record(struct lone *lone, struct record record)
{
    if (lone->records_count == RECORDS_MAX)
        abort();
    if (record.index != 0) {
        check(record.index == lone->last + 1);
        lone->last++;
        lone->entry_at[lone->last] = lone->records_count;
    }
    lone->records[lone->records_count++] = record;
}

/* Returns the disk record of an entry, whether durable or not, or NULL. */
static const struct record *find_entry(const struct lone *lone, uint64_t index)
{
    if (index == 0 || index > lone->last)
        return NULL;
    return &lone->records[lone->entry_at[index]];
}

static bool is_reported(const struct lone *lone, const struct record *record)
{
    return record->write <= lone->reported;
}

static void carry_out(struct lone *lone, const struct raft_action *action)
{
    const struct record *state = NULL;

    switch (action->type) {
    case RAFT_ACTION_PERSIST_STATE:
        check(action->persist_state.write == lone->issued + 1);
        check(action->persist_state.term > lone->term);
        lone->issued++;
        lone->term = action->persist_state.term;
        lone_add_record(lone, (struct record){.write = lone->issued,
                                              .term = lone->term,
                                              .vote = action->persist_state.vote});
        break;

    case RAFT_ACTION_PERSIST_ENTRIES:
        check(lone->role == RAFT_LEADER);
        check(action->persist_entries.write == lone->issued + 1);
        check(action->persist_entries.entry.term == lone->term);
        check(action->persist_entries.first <= action->persist_entries.last);
        /* An index is never used twice in one term, even across a restart. */
        check(action->persist_entries.first == lone->last + 1);
        check(action->persist_entries.entry.term >= lone->entry_term_max);
        lone->entry_term_max = action->persist_entries.entry.term;
        lone->issued++;
        for (uint64_t i = action->persist_entries.first; i <= action->persist_entries.last; i++) {
            lone_add_record(lone, (struct record){.write = lone->issued,
                                                  .term = action->persist_entries.entry.term,
                                                  .index = i,
                                                  .name = ++lone->names});
        }
        break;

    case RAFT_ACTION_COMMIT:
        check(lone->role == RAFT_LEADER);
        check(action->commit.index > lone->commit);
        for (uint64_t i = lone->commit + 1; i <= action->commit.index; i++) {
            const struct record *entry = find_entry(lone, i);
            check(entry != NULL && is_reported(lone, entry));
            if (entry == NULL)
                break;
            check(i < action->commit.index || entry->term == lone->term);
            if (i > lone->committed_max) {
                lone->committed[i] = entry->name;
                lone->committed_max = i;
            }
            check(lone->committed[i] == entry->name);
        }
        lone->commit = action->commit.index;
        break;

    case RAFT_ACTION_ROLE:
        check(action->role.role != lone->role);
        check(action->role.term == lone->term);
        lone->role = action->role.role;
        if (lone->role != RAFT_LEADER)
            break;
        for (size_t i = 0; i < lone->records_count; i++) {
            if (lone->records[i].index == 0)
                state = &lone->records[i];
        }
        check(state != NULL && is_reported(lone, state));
        check(state != NULL && state->term == lone->term && state->vote == 1);
        check(lone->term > lone->leader_term_max && lone->term > lone->entry_term_max);
        lone->leader_term_max = lone->term;
        break;

    default:
        /* Always fails: a sole voter has no other actions. */
        check(action->type == RAFT_ACTION_ROLE);
        break;
    }
}

static void init_core(struct lone *lone, const struct raft_config *config)
{
    if (raft_init(lone->memory, config, &lone->raft) != RAFT_OK)
        abort();
    lone->role = RAFT_FOLLOWER;
    lone->term = lone->commit = lone->issued = lone->reported = 0;
}

static struct lone *new_with(const struct raft_config *config)
{
    struct lone *lone = calloc(1, sizeof(*lone));

    lone->memory = aligned_alloc(16, raft_size());
    memset(lone->memory, 0xa5, raft_size());
    init_core(lone, config);
    return lone;
}

struct lone *lone_new(const struct raft_member *members, size_t count)
{
    struct raft_config config = only_voter();

    config.members = members;
    config.members_count = count;
    config.thrifty_delay_ms = LONE_THRIFTY_DELAY_MS;
    config.seed = 1;
    return new_with(&config);
}

struct lone *lone_new_only_voter(void)
{
    const struct raft_config config = only_voter();
    struct lone *lone = new_with(&config);

    lone->has_disk = true;
    return lone;
}

static void follow_on_disk(struct lone *lone, const struct raft_event *event, enum raft_error error)
{
    if (event->type == RAFT_EVENT_PERSISTED && event->persisted.write > lone->reported)
        lone->reported = event->persisted.write;
    check(error == RAFT_OK || lone->actions.count == 0);
    if (event->type == RAFT_EVENT_RECOVERED_STATE && error == RAFT_OK)
        lone->term = event->recovered_state.term;
    for (size_t i = 0; i < lone->actions.count; i++)
        carry_out(lone, &lone->actions.items[i]);

    check(raft_get_role(lone->raft) == lone->role);
    check(raft_get_term(lone->raft) == lone->term);
    check(raft_get_commit(lone->raft) == lone->commit);
}

enum raft_error lone_step(struct lone *lone, struct raft_event event)
{
    event.now_ms = lone->now_ms;
    const enum raft_error error = raft_step(lone->raft, &event, &lone->actions);

    if (lone->has_disk) {
        follow_on_disk(lone, &event, error);
        return error;
    }
    for (size_t i = 0; i < lone->actions.count; i++) {
        const enum raft_action_type type = lone->actions.items[i].type;
        lone->issued += type == RAFT_ACTION_PERSIST_STATE || type == RAFT_ACTION_PERSIST_ENTRIES ||
                        type == RAFT_ACTION_PERSIST_RESET;
    }
    return error;
}

void lone_restart(struct lone *lone, size_t kept)
{
    const struct raft_config config = only_voter();

    lone->records_count = 0;
    lone->last = 0;
    init_core(lone, &config);
    for (size_t i = 0; i < kept; i++) {
        struct record record = lone->records[i];
        record.write = 0;
        lone_add_record(lone, record);
        check(lone_step(lone, record.index == 0
                                  ? state_event(record.term, record.vote)
                                  : entry_event(record.index, record.term)) == RAFT_OK);
    }
    check(lone->term >= lone->leader_term_max);
    check(lone_step(lone, start_event) == RAFT_OK);
    check(lone->term > lone->leader_term_max);
}

size_t lone_records_reported(const struct lone *lone)
{
    size_t count = 0;

    while (count < lone->records_count && is_reported(lone, &lone->records[count]))
        count++;
    return count;
}

bool lone_is_refused(struct lone *lone, struct raft_event event, enum raft_error error)
{
    void *before = malloc(raft_size());
    void *after = malloc(raft_size());
    bool same;
    enum raft_error got;

    unchecked_copy(before, lone->memory, raft_size());
    got = lone_step(lone, event);
    same = memcmp(before, unchecked_copy(after, lone->memory, raft_size()), raft_size()) == 0;
    if (got != error)
        tap_note("got: %s", raft_error_text(got));
    free(before);
    free(after);
    return got == error && same;
}

const struct raft_action *lone_action_at(const struct lone *lone, size_t at)
{
    static const struct raft_action none = {.type = (enum raft_action_type) - 1};

    return at < lone->actions.count ? &lone->actions.items[at] : &none;
}

struct lone *lone_new_only_leader(void)
{
    struct lone *lone = lone_new_only_voter();

    check(lone_step(lone, start_event) == RAFT_OK);
    check(lone_step(lone, persisted_event(1)) == RAFT_OK);
    check(lone_step(lone, persisted_event(2)) == RAFT_OK);
    check(lone->role == RAFT_LEADER && lone->commit == 1);
    return lone;
}

bool lone_is_stopped(struct lone *lone, struct raft_event event)
{
    const struct rlimit no_core = {0, 0};
    int status = 0;
    pid_t child = fork();

    if (child == 0) {
        signal(SIGABRT, SIG_DFL);
        setrlimit(RLIMIT_CORE, &no_core);
        fclose(stderr);
        raft_step(lone->raft, &event, &lone->actions);
        _exit(0);
    }
    return child > 0 && waitpid(child, &status, 0) == child && WIFSIGNALED(status) &&
           WTERMSIG(status) == SIGABRT;
}

struct raft_event snapshot_event(uint64_t index, uint64_t term)
{
    static const struct raft_member members[] = {{.id = 1, .voter = true}};

    return (struct raft_event){
        .type = RAFT_EVENT_RECOVERED_SNAPSHOT,
        .recovered_snapshot = {
            .index = index, .term = term, .members = members, .members_count = 1}};
}

struct raft_event compacted_event(uint64_t index)
{
    return (struct raft_event){.type = RAFT_EVENT_COMPACTED,
                               .compacted = {.index = index, .log_base = index}};
}

struct lone *lone_new_of(size_t voters, size_t count)
{
    struct raft_member members[RAFT_MEMBERS_MAX];

    for (size_t i = 0; i < count; i++)
        members[i] = (struct raft_member){.id = i + 1, .voter = i < voters};
    return lone_new(members, count);
}

void lone_free(struct lone *lone)
{
    free(lone->memory);
    free(lone);
}

enum raft_error lone_start(struct lone *lone)
{
    return lone_step(lone, (struct raft_event){.type = RAFT_EVENT_START});
}

void lone_tick(struct lone *lone, uint64_t now_ms)
{
    lone->now_ms = now_ms;
    lone_step(lone, (struct raft_event){.type = RAFT_EVENT_TICK});
}

void lone_turn_end(struct lone *lone)
{
    lone_step(lone, (struct raft_event){.type = RAFT_EVENT_TURN_END});
}

void lone_persisted(struct lone *lone)
{
    lone_step(lone, (struct raft_event){.type = RAFT_EVENT_PERSISTED,
                                        .persisted = {.write = lone->issued}});
}

enum raft_error lone_propose(struct lone *lone, uint32_t count, uint32_t bytes)
{
    return lone_step(lone, (struct raft_event){.type = RAFT_EVENT_PROPOSE,
                                               .propose = {.count = count, .bytes = bytes}});
}

enum raft_error lone_change(struct lone *lone, enum raft_change_type type, uint64_t id)
{
    return lone_step(
        lone, (struct raft_event){.type = RAFT_EVENT_CHANGE, .change = {.type = type, .id = id}});
}

enum raft_error lone_read(struct lone *lone, uint64_t id)
{
    return lone_step(lone, (struct raft_event){.type = RAFT_EVENT_READ, .read = {.id = id}});
}

void lone_append(struct lone *lone, struct raft_message message, const struct raft_entry *entries)
{
    if (message.to == 0)
        message.to = 1;
    if (message.term == 0)
        message.term = raft_get_term(lone->raft);
    lone_step(lone, (struct raft_event){.type = RAFT_EVENT_MESSAGE,
                                        .message = {.message = &message, .entries = entries}});
}

void lone_message(struct lone *lone, struct raft_message message)
{
    lone_append(lone, message, NULL);
}

void lone_reply(struct lone *lone, uint64_t from, uint64_t match, uint64_t round)
{
    lone_message(lone, (struct raft_message){.type = RAFT_MESSAGE_APPEND_REPLY,
                                             .from = from,
                                             .append_reply = {.match = match, .round = round}});
}

static void grant(struct lone *lone, enum raft_message_type type, uint64_t campaign_term)
{
    struct raft_member members[RAFT_MEMBERS_MAX];
    const size_t count = raft_get_members_at(lone->raft, raft_get_last_index(lone->raft), members);

    for (size_t i = 0; i < count; i++)
        if (members[i].id != 1 && members[i].voter)
            lone_message(lone, (struct raft_message){.type = type,
                                                     .from = members[i].id,
                                                     .vote_reply = {.campaign_term = campaign_term,
                                                                    .granted = true}});
}

bool lone_lead(struct lone *lone)
{
    if (raft_get_role(lone->raft) == RAFT_FOLLOWER &&
        raft_get_deadline_ms(lone->raft) != UINT64_MAX)
        lone_tick(lone, raft_get_deadline_ms(lone->raft));
    if (raft_get_role(lone->raft) == RAFT_PRE_CANDIDATE)
        grant(lone, RAFT_MESSAGE_PRE_VOTE_REPLY, raft_get_term(lone->raft) + 1);
    lone_persisted(lone);
    if (raft_get_role(lone->raft) == RAFT_CANDIDATE)
        grant(lone, RAFT_MESSAGE_VOTE_REPLY, raft_get_term(lone->raft));
    return raft_get_role(lone->raft) == RAFT_LEADER;
}

void lone_all_match(struct lone *lone, uint64_t round)
{
    struct raft_member members[RAFT_MEMBERS_MAX];
    const uint64_t last = raft_get_last_index(lone->raft);
    const size_t count = raft_get_members_at(lone->raft, last, members);

    for (size_t i = 0; i < count; i++)
        if (members[i].id != 1 && members[i].voter)
            lone_reply(lone, members[i].id, last, round);
    lone_persisted(lone);
}

const struct raft_action *lone_action(const struct lone *lone, enum raft_action_type type)
{
    for (size_t i = 0; i < lone->actions.count; i++)
        if (lone->actions.items[i].type == type)
            return &lone->actions.items[i];
    return NULL;
}

const struct raft_message *lone_sent(const struct lone *lone, enum raft_message_type type,
                                     uint64_t to)
{
    for (size_t i = 0; i < lone->actions.count; i++) {
        const struct raft_action *action = &lone->actions.items[i];
        if (action->type == RAFT_ACTION_SEND && action->send.type == type && action->send.to == to)
            return &action->send;
    }
    return NULL;
}
