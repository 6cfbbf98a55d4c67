/*
 * A fake I/O layer for tests of fs/membership/: a data directory in memory, simplified
 * cryptography, and a network that the test drives by hand.
 */
#include "membership_fixture.h"

#include <assert.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "fs/node/node_internal.h"
#include "fs/state/lock_table_internal.h"

enum { TURN_MS = 100 };

static const struct cluster_settings settings = {
    NODES_TTL_MS, NODES_ELECTION_MS, NODES_HEARTBEAT_MS, NODE_MAX_DRIFT_PERMILLE_DEFAULT};
static struct cluster scratch;

static struct nodes_server *server_of(const struct machine *machine)
{
    return nodes_at(machine->site->nodes, (uint32_t)machine->id);
}

static struct daemon_run *run_of(void *context)
{
    return &((struct machine *)context)->run;
}

static void append(char *text, size_t size, const char *words, const char *end)
{
    const size_t len = strlen(text);
    snprintf(text + len, size - len, "%s%s", words, end);
}

/* The machine */

static uint64_t now_ms(void *context)
{
    return server_of(context)->now_ms;
}

static int64_t wall_ms(void *context)
{
    const struct machine *machine = context;
    return nodes_wall_ms(machine->site->nodes);
}

static int draw(void *context, void *ret_bytes, size_t len)
{
    const struct machine *machine = context;
    memset(ret_bytes, (int)(machine->site->random++ % 255 + 1), len);
    return machine->random_error;
}

static void set_timer(void *context, uint64_t pause_ms)
{
    run_of(context)->timer_ms = now_ms(context) + pause_ms;
}

static void report(void *context, enum membership_level level, const char *text)
{
    (void)level;
    append(run_of(context)->log, sizeof run_of(context)->log, text, "\n");
}

static void step(void *context, struct node_event *event)
{
    struct machine *machine = context;
    machine->run.events |= UINT64_C(1) << event->type;
    if (event->type == NODE_EVENT_MEMBER_COMMAND)
        nodes_event(machine->site->nodes, (uint32_t)machine->id, event);
    if (event->type != NODE_EVENT_MEMBER_ANSWER)
        return;
    machine->run.task = event->member_answer.failed ? TASK_FAILED : TASK_DONE;
    snprintf(machine->run.answer, sizeof machine->run.answer, "%s", event->member_answer.text);
}

static void stop(void *context, enum exit_code exit_code)
{
    struct daemon_run *run = run_of(context);
    if (!run->has_stopped)
        run->exit_code = exit_code;
    run->has_stopped = true;
}

static const char *get_options(void *context, struct cluster *ret_cluster)
{
    (void)context;
    cluster_clear(ret_cluster);
    ret_cluster->settings = settings;
    return NULL;
}

static const char *merge_options(void *context, struct cluster *cluster)
{
    const struct machine *machine = context;
    if (machine->config.listen[0])
        snprintf(cluster->listen, sizeof cluster->listen, "%s", machine->config.listen);
    return NULL;
}

/* The data directory */

static struct membership_data get_data(void *context)
{
    const struct machine *machine = context;
    return machine->data;
}

static bool write_fails(struct machine *machine)
{
    return machine->failing_write && --machine->failing_write == 0;
}

/* Takes the same steps as data_dir_finish_join(). */
static int finish_join(struct machine *machine, bool keeps_file)
{
    machine->data.has_log = false;
    if (!keeps_file)
        machine->file.id = 0;
    if (write_fails(machine))
        return -EIO;
    machine->former_identity = 0;
    if (write_fails(machine))
        return -EIO;
    machine->data.is_clone = false;
    return 0;
}

static int change_data(void *context, enum membership_change change)
{
    struct machine *machine = context;
    struct membership_data *data = &machine->data;
    if (machine->change_error)
        return machine->change_error;
    if (write_fails(machine))
        return -EIO;
    switch (change) {
    case MEMBERSHIP_MARK_INVITED:
    case MEMBERSHIP_UNMARK_INVITED:
        data->is_invited = change == MEMBERSHIP_MARK_INVITED;
        if (!data->is_invited)
            machine->successor = 0;
        break;
    case MEMBERSHIP_BEGIN_JOIN:
        data->is_invited = true;
        data->identity = 1000 + machine->site->random++;
        break;
    case MEMBERSHIP_BEGIN_REPLACEMENT:
        if (!machine->successor)
            machine->successor = 1000 + machine->site->random++;
        if (!machine->former_identity)
            machine->former_identity = data->identity;
        data->identity = machine->successor;
        break;
    case MEMBERSHIP_FINISH_REPLACEMENT:
    case MEMBERSHIP_FINISH_JOIN:
    case MEMBERSHIP_FINISH_JOIN_AND_DISCARD:
        return finish_join(machine, change == MEMBERSHIP_FINISH_REPLACEMENT);
    }
    return 0;
}

static int load(void *context, struct cluster *ret_cluster)
{
    const struct machine *machine = context;
    if (!machine->file.id)
        return -ENOENT;
    cluster_copy(ret_cluster, &machine->file);
    return machine->load_error;
}

static int write_file(struct machine *machine, const struct cluster *cluster)
{
    machine->stores++;
    if (write_fails(machine))
        return -EIO;
    if (!machine->store_error)
        cluster_copy(&machine->file, cluster);
    return machine->store_error;
}

/* Writes the file `cluster` at once. A pending background write is pointed at the new content, so
 * that it cannot bring back older state. */
static int store(void *context, const struct cluster *cluster)
{
    struct machine *machine = context;
    const int error = write_file(machine, cluster);
    if (!error && machine->run.storing)
        machine->run.storing = &machine->file;
    return error;
}

static void begin_store(void *context, const struct cluster *cluster)
{
    assert(!run_of(context)->storing);
    run_of(context)->storing = cluster;
}

/* Cryptography */

static bool derive_learner_key(const struct peer_key *key, uint64_t id, struct peer_key *ret_key)
{
    *ret_key = *key;
    ret_key->bytes[0] ^= (unsigned char)id;
    return true;
}

static bool write_join_token(void *context, struct join_token *join_token,
                             const struct peer_key *key, char ret_text[JOIN_TOKEN_BYTES])
{
    (void)context;
    memcpy(join_token->secret, key->bytes, PEER_KEY_BYTES);
    ret_text[0] = '\0';
    for (size_t i = 0; i < join_token->addresses_count; i++)
        append(ret_text, JOIN_TOKEN_BYTES, join_token->addresses[i].host, " ");
    return true;
}

/* The network */

static int open_peers(void *context, const struct peers_options *options, char *message,
                      size_t size, struct peers **ret_peers)
{
    const struct machine *machine = context;
    struct daemon_run *run = run_of(context);
    memset(message, 0, size);
    if (machine->open_error)
        return machine->open_error;
    run->peers.options = *options;
    if (options->peers_count)
        run->peers.first = options->peers[0];
    run->has_hung_up = false;
    *ret_peers = &run->peers;
    return 0;
}

static void send_raft(void *context, const struct raft_message *message)
{
    (void)message;
    run_of(context)->peers.raft_messages++;
}

static void send_ping(void *context, uint64_t to, const struct peer_ping *ping)
{
    run_of(context)->peers.pings[to] = *ping;
    run_of(context)->peers.has_ping[to] = true;
}

static void send_session(struct peers *peers, uint64_t to, const struct span *parts, size_t count)
{
    assert(to && parts && count);
    peers->session_messages++;
}

static bool is_connected(struct peers *peers, uint64_t id)
{
    return peers->is_connected[id];
}

static int add_peer(struct peers *peers, const struct peer_endpoint *endpoint)
{
    peers->is_wanted[endpoint->id] = !peers->connect_error;
    return peers->connect_error;
}

static void disconnect(struct peers *peers, uint64_t id)
{
    peers->is_connected[id] = peers->is_wanted[id] = false;
}

static void move(struct peers *peers, const struct peer_endpoint *endpoint)
{
    assert(peers && endpoint->address.host[0]);
    peers->moves++;
}

static void set_name(struct peers *peers, uint64_t id, const char *name)
{
    assert(peers && id && name);
}

static void set_wanted(struct peers *peers, uint64_t id, bool is_wanted)
{
    peers->is_wanted[id] = is_wanted;
}

static void set_format(struct peers *peers, uint32_t format)
{
    peers->options.format = format;
}

static void dial_now(struct peers *peers, uint64_t id)
{
    assert(peers && id);
}

static bool ask(struct peers *peers, const struct peer_address *address)
{
    append(peers->asked, sizeof peers->asked, address->host, " ");
    return true;
}

static void reconnect(struct peers *peers)
{
    peers->reconnects++;
    memset(peers->is_connected, 0, sizeof peers->is_connected);
    memset(peers->has_ping, 0, sizeof peers->has_ping);
}

static void guess_host(struct peer_address *address)
{
    strcpy(address->host, "10.9.9.9");
}

/* Joining */

/* A fake resolver. The name "two" has two addresses, and other names have none. */
static size_t resolve(void *context, const struct peer_address *address,
                      struct peer_address ret_addresses[MEMBERSHIP_RESOLVED_MAX],
                      const char **ret_why)
{
    (void)context;
    *ret_why = "there is no such host";
    ret_addresses[0] = ret_addresses[1] = *address;
    if (!peer_address_is_name(address))
        return 1;
    strcpy(ret_addresses[0].host, "10.2.0.1");
    strcpy(ret_addresses[1].host, "10.2.0.2");
    return strcmp(address->host, "two") == 0 ? 2 : 0;
}

static void hang_up(void *context)
{
    run_of(context)->has_hung_up = true;
}

static void send_probe(void *context, const char *address, uint64_t identity)
{
    (void)identity;
    snprintf(run_of(context)->probed, CLUSTER_ADDRESS_BYTES, "%s", address);
}

static const char *listen_for_probe(void *context, const char *address)
{
    snprintf(run_of(context)->listens, CLUSTER_ADDRESS_BYTES, "%s", address);
    return NULL;
}

static bool was_probed(void *context)
{
    const struct machine *machine = context;
    return machine->was_probed;
}

static const struct membership_io io = {
    .now_ms = now_ms,
    .wall_ms = wall_ms,
    .random = draw,
    .set_timer = set_timer,
    .report = report,
    .step = step,
    .stop = stop,
    .get_options = get_options,
    .merge_options = merge_options,
    .get_data = get_data,
    .change_data = change_data,
    .load = load,
    .store = store,
    .begin_store = begin_store,
    .derive_learner_key = derive_learner_key,
    .write_join_token = write_join_token,
    .open = open_peers,
    .send_raft = send_raft,
    .send_ping = send_ping,
    .send = send_session,
    .is_connected = is_connected,
    .connect = add_peer,
    .disconnect = disconnect,
    .move = move,
    .set_name = set_name,
    .set_wanted = set_wanted,
    .set_format = set_format,
    .dial_now = dial_now,
    .ask = ask,
    .reconnect = reconnect,
    .key_changed = reconnect,
    .guess_host = guess_host,
    .resolve = resolve,
    .hang_up = hang_up,
    .send_probe = send_probe,
    .listen_for_probe = listen_for_probe,
    .was_probed = was_probed,
};

/* Machines */

int machine_begin(struct machine *machine, enum membership_purpose purpose)
{
    void *memory = calloc(1, membership_size());
    assert(memory);
    free(machine->run.membership);
    memset(&machine->run, 0, sizeof machine->run);
    if (machine->former_identity)
        machine->data.identity = machine->former_identity;
    machine->config.join_token = &machine->join_token;
    machine->run.membership = membership_init(memory, &machine->config, &machine->io, machine);
    return membership_start(machine->run.membership, purpose);
}

int machine_start(struct machine *machine)
{
    char message[256];
    machine_cut(machine);
    int error = machine_begin(machine, MEMBERSHIP_SERVE);
    struct membership *membership = machine->run.membership;
    assert(error <= 0);
    if (error)
        return error;
    machine->run.node_config.boot_id[0] = machine->boot;
    membership_configure_node(membership, &machine->run.node_config);
    membership_attach(membership, server_of(machine)->node);
    machine->data.has_log = true;
    error = membership_check_log(membership);
    if (!error)
        error = membership_open(membership, message, sizeof message);
    return error ? error : membership_record_start(membership);
}

void machine_invite(struct machine *machine, const char *const *hosts)
{
    machine->config.joins = true;
    machine->join_token = (struct join_token){.cluster = SITE_CLUSTER, .number = 5};
    for (; *hosts; hosts++) {
        struct peer_address *address =
            &machine->join_token.addresses[machine->join_token.addresses_count++];
        snprintf(address->host, sizeof address->host, "%s", *hosts);
        address->port = 7101;
    }
}

const struct cluster *machine_cluster(const struct machine *machine)
{
    return membership_cluster(machine->run.membership);
}

struct cluster_member *machine_stored(struct machine *machine, uint64_t id)
{
    return &machine->file.members[cluster_index(&machine->file, id)];
}

struct member_view *machine_record(const struct machine *machine, uint64_t id)
{
    struct lock_table *table = server_of(machine)->node->table;
    if (!lock_table__member(table, id))
        lock_table__set_member(table, id, &(struct command){.member.identity = 100 + id});
    return lock_table__member(table, id);
}

const struct node_io_peer *machine_peer(const struct machine *machine, uint64_t id)
{
    return &machine->run.node_config.io_peers[cluster_index(machine_cluster(machine), id)];
}

bool machine_said(const struct machine *machine, const char *words)
{
    return strstr(machine->run.log, words) != NULL;
}

bool machine_stepped(const struct machine *machine, enum node_event_type type)
{
    return machine->run.events >> type & 1;
}

void machine_end_turn(struct machine *machine)
{
    membership_end_turn(machine->run.membership, now_ms(machine));
    machine_finish_writes(machine);
}

void machine_finish_writes(struct machine *machine)
{
    while (machine->run.storing && !machine->disk_hangs) {
        const struct cluster *cluster = machine->run.storing;
        machine->run.storing = NULL;
        membership_stored(machine->run.membership,
                          cluster == &machine->file ? 0 : write_file(machine, cluster));
    }
}

void machine_act(struct machine *machine, struct node_action action)
{
    membership_act(machine->run.membership, &action, now_ms(machine));
    machine_finish_writes(machine);
}

bool machine_sends(struct machine *machine, uint64_t to, enum raft_message_type type)
{
    const struct raft_message message = {
        .type = type, .from = machine->id, .to = to, .term = node_term(server_of(machine)->node)};
    const unsigned before = machine->run.peers.raft_messages;
    machine_act(machine, (struct node_action){.type = NODE_ACTION_SEND, .send.message = &message});
    return machine->run.peers.raft_messages > before;
}

void machine_do_task(struct machine *machine, struct node_member_task task)
{
    machine->run.task = TASK_UNANSWERED;
    machine_act(machine,
                (struct node_action){.type = NODE_ACTION_MEMBER_TASK, .member_task = task});
    membership_do_task(machine->run.membership);
    machine_finish_writes(machine);
}

/* Connections */

static struct peer_answer greet(struct machine *machine, const struct peer_hello *hello)
{
    struct peer_answer answer = {.refusal = PEER_WELCOME};
    char host[32];
    snprintf(host, sizeof host, "10.0.0.%u", (unsigned)hello->from);
    membership_hello(machine->run.membership, host, hello, &answer);
    const bool was_storing = machine->run.storing != NULL;
    machine_end_turn(machine);
    /* If a pending write has caused the refusal, try again, as a real node would. */
    if (was_storing && answer.refusal == PEER_REFUSED_CLUSTER) {
        membership_hello(machine->run.membership, host, hello, &answer);
        machine_end_turn(machine);
    }
    return answer;
}

static void establish(struct machine *machine, uint64_t peer)
{
    machine->run.peers.is_connected[peer] = true;
    membership_connected(machine->run.membership, peer);
    machine_end_turn(machine);
}

static bool take_welcome(struct machine *machine, uint64_t from, const struct peer_welcome *welcome)
{
    const bool is_accepted = membership_welcomed(machine->run.membership, from, welcome);
    if (is_accepted || !machine->run.storing)
        return is_accepted;
    machine_finish_writes(machine);
    return !machine->run.has_stopped && membership_welcomed(machine->run.membership, from, welcome);
}

enum peer_refusal machine_dial(struct machine *from, struct machine *to)
{
    const struct cluster *cluster = machine_cluster(from);
    struct peer_hello hello = {.from = from->id,
                               .to = to->id,
                               .credential = cluster->keys.items[0].number,
                               .learner = cluster_is_learner(cluster)};
    struct peer_answer answer = {.refusal = PEER_REFUSED_KEY, .reason = "has another key"};
    membership_make_hello(from->run.membership, &hello);
    if (peer_keys_find(&machine_cluster(to)->keys, hello.credential))
        answer = greet(to, &hello);
    if (answer.refusal != PEER_WELCOME) {
        membership_refused(from->run.membership, to->id, answer.refusal, answer.reason);
        machine_finish_writes(from);
        return answer.refusal;
    }
    if (!take_welcome(from, to->id, &answer.welcome))
        return PEER_REFUSED_CLUSTER;
    if (hello.learner)
        establish(to, from->id);
    establish(from, to->id);
    return PEER_WELCOME;
}

void machine_cut(struct machine *machine)
{
    memset(machine->run.peers.is_connected, 0, sizeof machine->run.peers.is_connected);
    for (size_t i = 1; i < SITE_MACHINES && machine->site->machines[i]; i++)
        machine->site->machines[i]->run.peers.is_connected[machine->id] = false;
}

void machine_ping(struct machine *from, struct machine *to)
{
    const struct peer_ping ping = from->run.peers.pings[to->id];
    if (!from->run.peers.has_ping[to->id] || !from->run.peers.is_connected[to->id])
        return;
    from->run.peers.has_ping[to->id] = false;
    membership_ping(to->run.membership, from->id, &ping);
    machine_end_turn(to);
}

static struct span describe(const struct cluster *speaker, uint64_t to)
{
    static char said[LIMIT_PEER_CARRIED_BYTES];
    const struct cluster_member *known = cluster_member(speaker, to);
    const struct log_position progress = known ? known->progress : (struct log_position){0, 0};
    return (struct span){
        said, cluster_encode_hello(&scratch, speaker, speaker->boot, to, progress, said)};
}

enum peer_refusal machine_hear(struct machine *machine, const struct cluster *speaker)
{
    const struct peer_hello hello = {.from = speaker->id,
                                     .to = machine->id,
                                     .learner = cluster_is_learner(speaker),
                                     .carried = describe(speaker, machine->id)};
    return greet(machine, &hello).refusal;
}

void machine_hear_welcome(struct machine *machine, const struct cluster *speaker)
{
    const struct peer_welcome welcome = {.from = speaker->id,
                                         .carried = describe(speaker, machine->id)};
    if (take_welcome(machine, speaker->id, &welcome))
        establish(machine, speaker->id);
}

/* Whole clusters */

struct machine *site_add(struct site *site)
{
    struct machine *machine = calloc(1, sizeof *machine);
    size_t at = 1;
    while (site->machines[at])
        at++;
    assert(machine && at + 1 < SITE_MACHINES);
    site->machines[at] = machine;
    machine->site = site;
    machine->id = 1;
    machine->boot = (uint8_t)at;
    machine->io = io;
    machine->config =
        (struct membership_config){.data = "DATA", .join_file = "", .listen = "", .address = ""};
    machine->data.identity = 999;
    return machine;
}

struct machine *site_clone(const struct machine *original)
{
    struct machine *copy = site_add(original->site);
    copy->id = original->id;
    copy->data = original->data;
    copy->data.is_clone = true;
    cluster_copy(&copy->file, &original->file);
    return copy;
}

static void make_data(struct machine *machine, uint64_t id, uint64_t first_learner)
{
    struct cluster *file = &machine->file;
    machine->id = file->id = id;
    machine->data = (struct membership_data){.identity = 100 + id, .has_log = true};
    file->number = SITE_CLUSTER;
    file->settings = settings;
    file->keys = (struct peer_keys){
        .items = {{"first", SITE_FIRST_KEY}}, .count = 1, .learner = id >= first_learner ? id : 0};
    for (uint64_t other = 1; other <= machine->site->members_count; other++) {
        struct cluster_member *member = &file->members[file->members_count];
        *member = (struct cluster_member){
            .id = other, .identity = 100 + other, .learner = other >= first_learner};
        snprintf(member->address, sizeof member->address, "10.0.0.%u%s", (unsigned)other,
                 member->learner ? "" : ":7101");
        if (other == id && !member->learner)
            strcpy(file->listen, member->address);
        file->members_count += other == id || !member->learner || id < first_learner;
    }
}

struct site *site_open(uint32_t voters, uint32_t spares, uint32_t learners)
{
    struct site *site = calloc(1, sizeof *site);
    assert(site);
    site->nodes = nodes_open(voters, spares + learners, NODES_TTL_MS);
    nodes_lead(site->nodes, 1);
    site->members_count = voters + spares + learners;
    for (uint64_t id = 1; id <= site->members_count; id++)
        make_data(site_add(site), id, voters + spares + 1);
    return site;
}

void site_connect(struct site *site)
{
    for (size_t from = 1; from <= site->members_count; from++)
        for (size_t to = 1; to <= site->members_count; to++) {
            struct machine *dialler = site->machines[from];
            const struct peers *peers = &dialler->run.peers;
            if (from != to && !peers->is_connected[to] &&
                !cluster_is_learner(&site->machines[to]->file) &&
                (!peers->options.only_dials || peers->is_wanted[to]))
                machine_dial(dialler, site->machines[to]);
        }
}

struct site *site_open_running(uint32_t voters, uint32_t spares, uint32_t learners)
{
    struct site *site = site_open(voters, spares, learners);
    for (size_t id = 1; id <= site->members_count; id++) {
        const int error = machine_start(site->machines[id]);
        assert(!error);
    }
    site_connect(site);
    site_run(site, LIMIT_PING_MS);
    return site;
}

static bool runs(const struct machine *machine)
{
    return machine->run.timer_ms && !machine->run.has_stopped;
}

static void run_turn(struct machine *machine)
{
    struct site *site = machine->site;
    if (now_ms(machine) >= machine->run.timer_ms)
        membership_timer(machine->run.membership);
    machine_end_turn(machine);
    for (size_t to = 1; to <= site->members_count && !machine->is_mute; to++)
        if (runs(site->machines[to]))
            machine_ping(machine, site->machines[to]);
}

void site_run(struct site *site, uint64_t ms)
{
    for (uint64_t passed_ms = 0; passed_ms < ms; passed_ms += TURN_MS) {
        nodes_run(site->nodes, TURN_MS);
        for (size_t id = 1; id <= site->members_count; id++)
            if (runs(site->machines[id]))
                run_turn(site->machines[id]);
    }
}

void site_close(struct site *site)
{
    for (size_t i = 1; site->machines[i]; i++) {
        free(site->machines[i]->run.membership);
        free(site->machines[i]);
    }
    nodes_close(site->nodes);
    free(site);
}
