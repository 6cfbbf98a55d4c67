/*
 * Checks that every read which a node could answer locally right now would match the committed
 * state, whether or not a caller actually reads (promise B6, rule C12). The committed state is kept
 * in an extra lock table, the ledger. There are two exceptions: a lock's attributes may be 10 ms
 * old, and for a name that the node holds itself, only its existence must be right.
 *
 * Write sets are checked even when the node has no keyed read lease. If none of the entries that
 * the node lacks has a key of the read in its write set, such a lease could serve the read, so the
 * answer must be right.
 *
 * To save time, the oracle asks only about the subjects (locks, files and names) that have changed
 * since the node's last applied entry. It finds them by walking the ledger after each step that
 * changes it. It deliberately does not derive them from the commands as the node does, so that it
 * cannot share the node's bugs.
 */
#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "fs/state/locks/manual_claims.h"
#include "fs/state/write_set.h"
#include "possible_answers.h"
#include "server_node.h"

enum {
    ATTRIBUTES_VALID_US = 10000,
    WATCHED_MAX = 4096,
    /* A lagging node is asked about at most this many of the latest changes at a time. */
    ASKED_MAX = 12,
    /* A node without a leader lease or read lease gets the full set of questions only once in this
     * many entries. In runs with far nodes, it gets them after every entry. */
    FULL_EVERY_ENTRIES = 32,
    WRITE_SETS_KEPT = 16,
    /* A deleted subject is still asked about for this many entries. */
    ENDED_KEPT_ENTRIES = 256,
};

/* A lock, file or name that exists in the ledger, or did so recently. */
struct watched {
    uint64_t id;
    uint64_t key; /* hash of the id and the name; 0: the slot is free */
    struct chain by_key;
    uint64_t state;      /* hash of everything that a read can show; 0: does not exist */
    uint64_t next_state; /* the new `state`, summed up during a walk of the ledger */
    uint64_t changed;    /* index of the last entry that changed the subject */
    struct link in_order;
    size_t name_len;
    char name[LIMIT_NAME_BYTES];
};

struct answers_oracle {
    struct slab watched;
    struct index by_key;
    struct list in_order; /* the subjects, ordered by their last change */
    void *memory;
    struct inquiry *inquiry;
    uint64_t applied;
    uint64_t *applied_us; /* when each entry of this run was first applied */
    size_t applied_capacity;
    struct examined {
        struct write_set write_set;
        uint64_t known_to;
    } examined[WRITE_SETS_KEPT]; /* write sets of the latest entries, by log index */
    struct asked {
        uint64_t entry;     /* the value of `applied` when the server was last asked */
        uint64_t situation; /* hash of the server's applied index and its read lease */
    } asked[SIM_SERVERS_MAX];
};

static const size_t in_order = offsetof(struct watched, in_order);
static const struct span itself = {"", 0};

static answer_sink check_answer;
static key_test test_key;

static void lay_out(struct answers_oracle *oracle, struct arena *arena)
{
    slab_layout(&oracle->watched, arena, sizeof(struct watched), WATCHED_MAX);
    index_layout(&oracle->by_key, arena, &oracle->watched, offsetof(struct watched, by_key));
}

static struct answers_oracle *oracle_of(struct sim *sim)
{
    struct world *world = world_of(sim);
    struct arena arena = {.base = NULL};

    if (world->answers != NULL)
        return world->answers;
    struct answers_oracle *oracle = world->answers = calloc(1, sizeof(*oracle));
    assert(oracle != NULL);
    lay_out(oracle, &arena);
    arena = (struct arena){.base = oracle->memory = calloc(1, arena.used)};
    assert(oracle->memory != NULL);
    lay_out(oracle, &arena);
    oracle->applied = sim->old.index;
    oracle->inquiry = inquiry_make(&node_kind_limits, check_answer, test_key);
    return oracle;
}

void answers_oracle_destroy(struct answers_oracle *oracle)
{
    if (oracle == NULL)
        return;
    inquiry_destroy(oracle->inquiry);
    free(oracle->applied_us);
    free(oracle->memory);
    free(oracle);
}

/* Finding changes */

static uint64_t hash_numbers(const uint64_t *numbers, size_t count)
{
    uint64_t hash = 0;

    for (size_t i = 0; i < count; i++)
        hash = (hash + numbers[i]) * UINT64_C(0x9e3779b97f4a7c15) + (hash >> 29);
    return rng_mix(hash);
}

#define HASH(...)                                                                                  \
    hash_numbers((const uint64_t[]){__VA_ARGS__},                                                  \
                 sizeof((const uint64_t[]){__VA_ARGS__}) / sizeof(uint64_t))

/* Adds the hash `part` to the new state of a subject, and starts to watch the subject if
 * necessary. */
static void note(struct answers_oracle *oracle, uint64_t id, struct span name, uint64_t part)
{
    const uint64_t key = hash_bytes(hash_number(id), name.data, name.len) | 1;
    uint32_t slot = index_find(&oracle->by_key, offsetof(struct watched, key), key);

    if (slot == 0) {
        slot = slab_take(&oracle->watched);
        assert(slot != 0);
        struct watched *made = slab_at(&oracle->watched, slot);
        *made = (struct watched){.key = key, .id = id, .name_len = name.len};
        memcpy(made->name, name.data, name.len);
        index_add(&oracle->by_key, hash_number(key), slot);
        list_append(&oracle->watched, in_order, &oracle->in_order, slot);
    }
    struct watched *watched = slab_at(&oracle->watched, slot);
    watched->next_state += part;
}

static uint64_t hash_claim(const struct lock_table *table, const struct claim_view *claim)
{
    struct range_view range = {.end = 0};
    uint64_t hash = HASH(claim->token, claim->position, claim->node, claim->claim_mode,
                         claim->label.command.len, claim->label.reason.len, claim->revoked,
                         claim->suspect, claim->manual != NULL ? claim->manual->left_ms + 1 : 0);

    for (uint64_t start = 0; claim->kind == CLAIM_FCNTL && range.end != UINT64_MAX &&
                             lock_table_next_range(table, claim->token, start, &range);
         start = range.end + 1)
        hash = HASH(hash, range.start, range.end, range.mode);
    return hash;
}

/* Returns a hash of an ordinary file's attributes and content, or 0 if it does not exist. */
static uint64_t hash_ordinary(const struct lock_table *table, uint64_t id)
{
    struct inode_view inode;

    if (!lock_table_get_inode(table, id, &inode))
        return 0;
    return HASH(id, inode.lock_number, inode.mode, inode.uid, inode.gid, inode.links, inode.size,
                (uint64_t)inode.mtime_ns, (uint64_t)inode.ctime_ms,
                inode.size != 0 ? lock_table_content_hash(table, id) : 0);
}

static void walk_directory(struct answers_oracle *oracle, const struct lock_table *table,
                           uint64_t id)
{
    struct dentry_view dentry = {.id = 0};
    uint64_t names = 0;

    while (lock_table_next_dentry(table, id, dentry.id, &dentry)) {
        const uint64_t file = hash_ordinary(table, dentry.inode);
        names = HASH(names, dentry.id, dentry.inode);
        note(oracle, id, (struct span){dentry.name, dentry.name_len}, file);
        note(oracle, dentry.inode, itself, file + lock_table_is_lockfile(table, dentry.inode));
        if (dentry.type == FILE_DIRECTORY)
            walk_directory(oracle, table, dentry.inode);
    }
    note(oracle, id, itself, names);
}

/* Returns a hash of all claims and waiters. */
static uint64_t walk_claims(struct answers_oracle *oracle, const struct lock_table *table,
                            const struct lock_view *lock)
{
    struct claim_view claim = {.token = 0};
    struct inode_view current;
    uint64_t all = 0;

    while (lock->claims_count != 0 && lock_table_next_claim(table, lock->id, claim.token, &claim)) {
        const struct span name = {claim.name, claim.name_len};
        const uint64_t hash = hash_claim(table, &claim);
        all += hash;
        if (lock->release != RELEASE_NEVER)
            note(oracle, lock->id, name, hash);
        else if (lock_table_current_inode(table, name, &current))
            note(oracle, current.id, itself, hash + hash_ordinary(table, current.id));
    }
    claim.position = 0;
    while (lock->waiters_count != 0 &&
           lock_table_next_waiter(table, lock->id, claim.position, &claim))
        all += hash_claim(table, &claim);
    return all;
}

static void walk_files(struct answers_oracle *oracle, const struct lock_table *table, uint64_t lock)
{
    struct file_view file = {.id = 0};
    char content[LIMIT_CONTENT_BYTES];

    while (lock_table_next_file(table, lock, file.id, &file)) {
        const struct span name = {file.name, file.name_len};
        const size_t len = file.content_len != 0
                               ? lock_table_read(table, lock, name, 0, content, sizeof(content))
                               : 0;
        if (file.claims_count != 0)
            note(oracle, lock, name, hash_bytes(HASH(file.mode, file.uid, file.gid), content, len));
    }
}

static void walk_lock(struct answers_oracle *oracle, const struct lock_table *table,
                      const struct lock_view *lock, uint64_t settings)
{
    const uint64_t attributes =
        HASH(lock->id, lock->mode, lock->uid, lock->gid, lock->release, lock->locks_count,
             (uint64_t)lock->stamp_ms, (uint64_t)lock->mtime_ns, hash_ordinary(table, lock->id));

    if (lock->parent != 0)
        note(oracle, lock->parent, (struct span){lock->name, lock->name_len}, attributes);
    note(oracle, lock->id, itself,
         HASH(attributes, settings, lock->limit, lock->ttl_ms, lock->delay_ms, lock->is_unfenced,
              lock->last_token, lock->delays_count, walk_claims(oracle, table, lock)));
    if (lock->release == RELEASE_NEVER)
        walk_directory(oracle, table, lock->id);
    else if (lock->claims_count != 0)
        walk_files(oracle, table, lock->id);
}

static void conclude_walk(struct answers_oracle *oracle, const struct lock_table *table)
{
    EACH_SLOT (slot, &oracle->watched) {
        struct watched *watched = slab_at(&oracle->watched, slot);
        if (watched->name_len == 0 && watched->state != 0 && watched->next_state == 0)
            /* The walk misses unlinked files that still exist. */
            watched->next_state = hash_ordinary(table, watched->id);
        if (watched->next_state != watched->state) {
            watched->state = watched->next_state;
            watched->changed = oracle->applied;
            list_remove(&oracle->watched, in_order, &oracle->in_order, slot);
            list_append(&oracle->watched, in_order, &oracle->in_order, slot);
        } else if (watched->state == 0 && watched->changed + ENDED_KEPT_ENTRIES < oracle->applied) {
            list_remove(&oracle->watched, in_order, &oracle->in_order, slot);
            index_remove(&oracle->by_key, hash_number(watched->key), slot);
            slab_give(&oracle->watched, slot);
            continue;
        }
        watched->next_state = 0;
    }
}

static void find_changes(struct sim *sim)
{
    struct answers_oracle *oracle = oracle_of(sim);
    const struct lock_table *table = ledger_table(sim);
    const uint64_t index = sim->oracles.applied_count;
    struct lock_view lock;
    uint32_t cursor = 0;

    oracle->applied_us = sim_grow(oracle->applied_us, &oracle->applied_capacity,
                                  index + 1 - sim->old.index, sizeof(*oracle->applied_us));
    while (oracle->applied < index)
        oracle->applied_us[++oracle->applied - sim->old.index] = sim->now_us;
    const struct settings_view settings = lock_table_get_settings(table);
    for (uint64_t id; (id = lock_table_walk(table, &cursor)) != 0;)
        if (lock_table_get_lock(table, id, &lock))
            walk_lock(oracle, table, &lock, HASH(settings.ttl_ms, settings.fence));
    conclude_walk(oracle, table);
}

void oracle_answers_note(struct sim *sim, uint64_t index, struct lock_table *table,
                         const struct command *command)
{
    if (!sim->plan.compares_answers)
        return;
    struct examined *examined = &oracle_of(sim)->examined[index % WRITE_SETS_KEPT];
    *examined = (struct examined){.write_set.extent = WRITE_SET_UNBOUNDED};
    if (command == NULL)
        return;
    examined->write_set = lock_table_write_set(table, command);
    examined->known_to = inquiry_known_to(command, &examined->write_set);
}

/* Asking */

static uint64_t applied_by(const struct server *server)
{
    uint64_t index;
    uint64_t term;

    node_get_applied(node_of(server), &index, &term);
    return index;
}

static bool has_key(const struct write_set *write_set, uint32_t key)
{
    for (uint32_t i = 0; i < write_set->count; i++)
        if (write_set->keys[i] == key)
            return true;
    return write_set->extent == WRITE_SET_UNBOUNDED;
}

static enum key_state test_key(void *context, uint32_t key)
{
    const struct server *server = context;
    const struct answers_oracle *oracle = oracle_of(server->sim);
    const uint64_t applied = applied_by(server);
    enum key_state state = KEY_UNTOUCHED;

    if (oracle->applied - applied > WRITE_SETS_KEPT)
        return KEY_AWAITED;
    for (uint64_t index = applied + 1; index <= oracle->applied; index++) {
        const struct examined *examined = &oracle->examined[index % WRITE_SETS_KEPT];
        if (!has_key(&examined->write_set, key))
            continue;
        if (examined->known_to != server->id)
            return KEY_AWAITED;
        state = KEY_OF_OWN_COMMAND;
    }
    return state;
}

static bool holds(const struct server *server, const struct subject *subject)
{
    const struct claim_selection own = {.node = server->id};
    struct claim_view claim;

    return lock_table_prev_selected(node_table(node_of(server)), subject->id, subject->name, own, 0,
                                    &claim);
}

/* Returns true if the ledger has a newer claim of this node on the subject. An fcntl conversion
 * replaces claims with a new one, which the node hides until it has reported the grant. */
static bool is_converted(struct server *server, const struct subject *subject)
{
    const struct claim_selection own = {.node = server->id};
    struct claim_view claim;

    const struct lock_table_counts counts = lock_table_get_counts(node_table(node_of(server)));
    return lock_table_prev_selected(ledger_table(server->sim), subject->id, subject->name, own, 0,
                                    &claim) &&
           claim.token > counts.token;
}

/* Returns true if the node has lagged so briefly that its cached attributes are still valid. A
 * stopped clock extends that time, as it does for the kernel's cache. */
static bool is_just_behind(struct server *server)
{
    struct sim *sim = server->sim;
    const uint64_t since_us = oracle_of(sim)->applied_us[applied_by(server) + 1 - sim->old.index];

    return sim->now_us <= since_us + UINT64_C(1000000) * ATTRIBUTES_VALID_US / sim->plan.rate_min ||
           node_inspect_was_paused(node_of(server));
}

static bool is_allowed(struct server *server, const struct possible_answer *answer)
{
    switch (answer->ground) {
    case GROUND_OWN_CLAIM:
        return holds(server, answer->subject) &&
               (!answer->is_existence_stale || is_converted(server, answer->subject));
    case GROUND_ATTRIBUTES:
        return is_just_behind(server);
    case GROUND_LEASE:
    case GROUND_KEYS:
        break;
    }
    return false;
}

static void check_answer(void *context, const struct possible_answer *answer)
{
    static const char *const grounds[] = {[GROUND_LEASE] = "the lease or a read lease",
                                          [GROUND_KEYS] = "a read lease of its keys",
                                          [GROUND_OWN_CLAIM] = "its own claim",
                                          [GROUND_ATTRIBUTES] = "recent attributes"};
    struct server *server = context;
    struct sim *sim = server->sim;
    const struct subject *subject = answer->subject;

    sim->stats->answers_compared++;
    sim->stats->write_sets_checked += answer->ground == GROUND_KEYS;
    if (answer->is_stale && !is_allowed(server, answer))
        sim_fail(sim, SIM_SAFETY,
                 "server %" PRIu64 " would answer `%s` about \"%.*s\" in %" PRIu64
                 " by %s as of entry %" PRIu64
                 ", but the answer is another one as of entry %" PRIu64,
                 server->id, answer->question, (int)subject->name.len, subject->name.data,
                 subject->id, grounds[answer->ground], applied_by(server), oracle_of(sim)->applied);
}

/* Returns true if the node could serve a request now. After a clock stop it cannot, until it has
 * been informed of the missed time. */
static bool can_answer(const struct server *server)
{
    const struct node_server *own = node_kind_of(server);

    return own->node != NULL && !own->failed && !own->live_restart.catches_up &&
           server->missed_ms == 0 && server->stopped_clock_us == 0;
}

/* Returns true if the node may answer about this subject without a leader lease or read lease. */
static bool needs_nobody(const struct server *server, const struct subject *subject)
{
    return subject->name.len != 0 ? holds(server, subject)
                                  : node_inspect_caches_locks(node_of(server));
}

/* Asks about what has changed after entry `since`. */
static void ask_server(struct server *server, uint64_t since, enum questions questions)
{
    const struct answers_oracle *oracle = oracle_of(server->sim);
    struct subject subjects[ASKED_MAX];
    size_t count = 0;

    for (uint32_t slot = oracle->in_order.tail; slot != 0 && count < ASKED_MAX;) {
        const struct watched *watched = slab_at(&oracle->watched, slot);
        if (watched->changed <= since)
            break;
        subjects[count] = (struct subject){watched->id, {watched->name, watched->name_len}};
        count += questions == QUESTIONS_ALL || needs_nobody(server, &subjects[count]);
        slot = watched->in_order.prev;
    }
    if (count == 0)
        return;
    inquiry_begin(oracle->inquiry, node_of(server), server_clock_ms(server),
                  ledger_table(server->sim), server);
    for (size_t i = 0; i < count; i++)
        inquiry_ask(oracle->inquiry, &subjects[i], questions);
    inquiry_end(oracle->inquiry, server->sim->plan.far_us != 0);
}

/* Asks a node once about each change. A node with a leader lease or read lease is asked again
 * whenever it has applied an entry or got a new lease, since it may then answer more. */
static void check_server(struct server *server)
{
    struct answers_oracle *oracle = oracle_of(server->sim);
    struct asked *asked = &oracle->asked[server->slot];
    uint64_t index;

    if (server->state != SERVER_UP || !can_answer(server))
        return;
    const uint64_t applied = applied_by(server);
    const struct asked before = *asked;
    const uint64_t since = applied > before.entry ? applied : before.entry;

    *asked = (struct asked){.entry = oracle->applied};
    if (applied >= oracle->applied)
        return;
    if (!server_knows_read_index(server, &index) &&
        !node_inspect_has_keyed_read_lease(node_of(server), server_clock_ms(server))) {
        const bool is_full =
            server->sim->plan.far_us != 0 || oracle->applied % FULL_EVERY_ENTRIES == 0;
        ask_server(server, since, is_full ? QUESTIONS_ALL : QUESTIONS_OF_PATHS);
        return;
    }
    asked->situation = HASH(applied, node_inspect_read_round(node_of(server)));
    ask_server(server, asked->situation != before.situation ? applied : since, QUESTIONS_ALL);
}

void oracle_answers(struct server *server)
{
    struct sim *sim = server->sim;

    if (!sim->plan.compares_answers)
        return;
    if (oracle_of(sim)->applied >= sim->oracles.applied_count) {
        check_server(server);
        return;
    }
    find_changes(sim);
    for (unsigned slot = 0; slot < SIM_SERVERS_MAX; slot++)
        check_server(&sim->servers[slot]);
}
