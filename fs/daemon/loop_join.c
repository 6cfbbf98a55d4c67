/*
 * How a machine joins the cluster (rule C15). A voter makes an invitation, and the new node dials
 * any voter or spare with that. That member proposes a member record, which uses the invitation up,
 * and refuses the node until the record is applied. Only then does its answer contain the key. The
 * leader does the rest.
 *
 * The new node asks without a port first, which is enough for a learner. Any other node is told to
 * open a port, and gets no record before the member's probe has arrived there. This file has the
 * new node's side, and loop_admit.c the member's.
 */
#include <errno.h>
#include <inttypes.h>
#include <netdb.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>

#include "fs/net/peer.h"
#include "fs/net/peer_probe.h"
#include "fs/os/clock.h"
#include "fs/os/report.h"
#include "loop_internal.h"

/* How long a node that has joined waits to learn its role before it goes to the background. */
enum { ROLE_WAIT_MS = 5000 };
/* The same while a leader is bringing it up to date. A service manager allows 90 s. */
enum { CATCH_UP_WAIT_MS = 60000 };
/* The pause after all addresses of an invitation were tried in vain. */
enum { ROUND_PAUSE_MS = 250 };
/* A member that has answered may have proposed a record, so CONFIG_STEP_TRY keeps asking for this
 * long. */
enum { RECORD_WAIT_MS = 30000 };

/* The addresses of an invitation, and as many more from the data directory. */
enum { ENTRIES_MAX = 2 * LIMIT_INVITATION_ADDRESSES };

struct joining {
    struct daemon *daemon;
    struct peers_options options; /* for each attempt; ask() adds the peer */
    const struct peers_handler *handler;
    uint64_t end_ms; /* when it stops asking; 0: never */
    struct invitation invitation;
    unsigned char secret[PEER_KEY_BYTES];     /* of this node's identity */
    struct peer_address entries[ENTRIES_MAX]; /* the addresses at which members may listen */
    size_t entries_count;
    size_t entry;                    /* which of them is being tried */
    struct peer_address address;     /* one numeric address of that entry */
    char member[PEER_ADDRESS_BYTES]; /* the same as text */
    char listen[CLUSTER_ADDRESS_BYTES];
    uv_loop_t loop;
    struct peer_probe_listener *listener; /* NULL until the member has asked for a port */
    uint64_t listening_since_ms;
    uint64_t answered_ms;              /* when a member last told this node to wait; 0: never */
    char refusal[REFUSAL_BYTES + 200]; /* reported if no other member admits this node */
    /* Another member is asked after -EHOSTUNREACH, -EAGAIN (it cannot decide now), -ENOKEY (it has
     * another key) and -EKEYREJECTED (it refuses the invitation). */
    int error;
};

/* Returns false for a learner that only tries its key. */
static bool uses_invitation(const struct joining *joining)
{
    return joining->options.id == PEER_JOINING;
}

static void on_make_hello(void *context, struct peer_hello *hello)
{
    const struct joining *joining = context;
    const char *address = joining->daemon->config->cluster.address;
    const char *said = address[0] ? address : joining->listen;
    memcpy(hello->secret, joining->secret, sizeof hello->secret);
    hello->carried = (struct span){said, joining->listener ? strlen(said) : 0};
    hello->was_reached = joining->listener && peer_probe_poll(joining->listener);
}

/* Replaces the known address of the member by the dialled one, which works even if the operator had
 * to correct it. If both are host names, the known name stays, since a name may later resolve
 * differently. */
static void correct_address(const struct joining *joining, char known[CLUSTER_ADDRESS_BYTES])
{
    struct peer_address address;
    if (!peer_address_is_name(&joining->entries[joining->entry]) ||
        peer_address_parse(known, &address, NULL, 0) != 0 || !peer_address_is_name(&address))
        strcpy(known, joining->member);
}

static bool on_welcomed(void *context, uint64_t peer, const struct peer_welcome *welcome)
{
    struct joining *joining = context;
    struct daemon *daemon = joining->daemon;
    struct cluster *cluster = &daemon->cluster;
    (void)peer;
    uv_stop(&joining->loop);
    joining->error = -EPROTO;
    if (!cluster_decode(welcome->carried, cluster) || !cluster->keys.count ||
        cluster->id == CLUSTER_FIRST_ID ||
        cluster_member(cluster, cluster->id)->identity != daemon->data_dir.identity) {
        report_answer("cannot join: what the member at %s says of the cluster makes no sense",
                      joining->member);
        return false;
    }
    cluster->is_new = true;
    if (joining->listener)
        strcpy(cluster->listen, joining->listen);
    if (cluster_member(cluster, welcome->from))
        correct_address(joining, cluster->members[cluster_index(cluster, welcome->from)].address);
    joining->error = data_dir_finish_join(&daemon->data_dir, daemon->config->data);
    if (!joining->error)
        joining->error = loop__store_cluster(daemon, cluster);
    if (joining->error)
        report_answer("%s/cluster cannot be written: %s. The cluster has counted this attempt: run "
                      "'lockfs member remove %" PRIu64 "' on a voter, and join with a new "
                      "invitation",
                      daemon->config->data, strerror(-joining->error), cluster->id);
    daemon->has_joined = !joining->error;
    return false; /* this connection has served its purpose */
}

/* Returns false after reporting why this node cannot join. `address` is where the member sends its
 * probe. */
static bool await_probe(struct joining *joining, const char *address)
{
    struct daemon *daemon = joining->daemon;
    if (!joining->listener) {
        joining->listening_since_ms = clock_ms();
        joining->listener = peer_probe_listen(joining->listen, daemon->data_dir.identity,
                                              daemon->message, sizeof daemon->message);
        if (!joining->listener)
            report_answer("%s; --listen names another address", daemon->message);
        return joining->listener != NULL;
    }
    if (peer_probe_poll(joining->listener) ||
        clock_ms() < joining->listening_since_ms + LIMIT_PEER_PROBE_MS)
        return true;
    report_answer(
        "cannot join: the member at %s cannot connect to this machine at %s, and a machine "
        "that may vote must accept connections. Let that port through the firewall, or "
        "name another one by --address; the invitation is still good. A learner needs no "
        "port: 'lockfs member add --learner'",
        joining->member, address);
    return false;
}

/* Returns true only the first time that this error occurs at the present entry. */
static bool note_first_report(const struct joining *joining)
{
    static bool told[ENTRIES_MAX][2];
    bool *was_told = &told[joining->entry][joining->error == -EAGAIN];
    const bool is_new = !*was_told;
    *was_told = true;
    return is_new;
}

static void note_unreachable(struct joining *joining, const char *why)
{
    joining->error = -EHOSTUNREACH;
    if (uses_invitation(joining) && note_first_report(joining))
        report_warning("the cluster at %s cannot be reached: %s. Is its lockfsd running, and that "
                       "TCP port open in the firewall? Still trying",
                       joining->member, why);
}

static void on_unreachable(void *context, const char *why)
{
    struct joining *joining = context;
    note_unreachable(joining, why);
    uv_stop(&joining->loop);
}

static void on_refused(void *context, uint64_t peer, enum peer_refusal refusal,
                       const char *sentence)
{
    struct joining *joining = context;
    (void)peer;
    if (refusal == PEER_REFUSED_YET) {
        joining->answered_ms = clock_ms();
        if (!sentence[0])
            return; /* the member record is being committed */
        joining->error = -EAGAIN;
        if (note_first_report(joining))
            report_info("waiting for the member at %s, which says: %s", joining->member, sentence);
    } else if (refusal == PEER_REFUSED_UNREACHED) {
        if (await_probe(joining, sentence))
            return;
        joining->error = -EPERM;
    } else if (peer_handshake_has_failed(refusal)) {
        joining->error = -ENOKEY;
        if (!joining->refusal[0])
            snprintf(joining->refusal, sizeof joining->refusal,
                     "%s %s. The invitation is mistyped, of another cluster, or older than 'lockfs "
                     "member rekey': 'lockfs member add' prints a new one",
                     joining->member, sentence);
    } else {
        joining->error = -EKEYREJECTED;
        snprintf(joining->refusal, sizeof joining->refusal,
                 "the member at %s refuses this node: %s", joining->member, sentence);
    }
    uv_stop(&joining->loop);
}

/* Connects to `joining->address`, and runs the loop until a handler has set `joining->error`. */
static int ask(struct joining *joining)
{
    struct daemon *daemon = joining->daemon;
    const struct peer_endpoint member = {
        .id = uses_invitation(joining) ? PEER_JOINING : PEER_ANYONE, .address = joining->address};
    struct peers_options options = joining->options;
    struct peers *peers = NULL;
    options.only_dials = true;
    options.peers = &member;
    options.peers_count = 1;
    const int error = peers_open(&joining->loop, &options, joining->handler, joining,
                                 daemon->message, sizeof daemon->message, &peers);
    if (error && !uses_invitation(joining))
        return -EHOSTUNREACH;
    if (error) {
        report_answer("cannot join: %s", daemon->message);
        return error;
    }
    joining->error = -EHOSTUNREACH;
    uv_run(&joining->loop, UV_RUN_DEFAULT);
    peers_close(peers);
    peer_probe_close(joining->listener);
    joining->listener = NULL;
    return joining->error;
}

static int ask_address(struct joining *joining)
{
    const struct config_cluster *configured = &joining->daemon->config->cluster;
    struct peer_address reached = joining->address;
    peer_address_format(&joining->address, joining->member);
    strcpy(joining->listen, configured->listen);
    /* The invitation may lead into a tunnel, while the members come from the network. */
    if (peer_address_is_loopback(&reached) && configured->address[0])
        peer_address_parse(configured->address, &reached, NULL, 0);
    if (!joining->listen[0])
        loop__choose_listen_address(&reached, CONFIG_PORT_DEFAULT, joining->listen);
    int error = uv_loop_init(&joining->loop);
    if (error) {
        report_answer("cannot join: %s", strerror(-error));
        return error;
    }
    error = ask(joining);
    uv_run(&joining->loop, UV_RUN_DEFAULT);
    uv_loop_close(&joining->loop);
    return error;
}

/* Returns the more significant of two results of ask(). For example, a member that answers "wait"
 * outweighs an address that now belongs to another cluster. */
static int more_significant(int one, int other)
{
    static const int ascending[] = {-EHOSTUNREACH, -ENOKEY, -EAGAIN, -EKEYREJECTED};
    for (size_t i = 0; i < sizeof ascending / sizeof *ascending; i++)
        if (one == ascending[i] || other == ascending[i])
            return one == ascending[i] ? other : one;
    return one;
}

static bool is_decided(int result)
{
    return more_significant(result, -EKEYREJECTED) != -EKEYREJECTED;
}

/* Resolves the present entry, and asks at each of its addresses. */
static int ask_entry(struct joining *joining)
{
    const struct peer_address *entry = &joining->entries[joining->entry];
    struct addrinfo *all;
    int result = -EHOSTUNREACH;
    const int error =
        getaddrinfo(entry->host, NULL, &(struct addrinfo){.ai_socktype = SOCK_STREAM}, &all);
    if (error) {
        peer_address_format(entry, joining->member);
        note_unreachable(joining, gai_strerror(error));
        return result;
    }
    joining->address.port = entry->port;
    for (const struct addrinfo *one = all; one && !is_decided(result); one = one->ai_next)
        if (getnameinfo(one->ai_addr, one->ai_addrlen, joining->address.host,
                        sizeof joining->address.host, NULL, 0, NI_NUMERICHOST) == 0)
            result = more_significant(result, ask_address(joining));
    freeaddrinfo(all);
    return result;
}

static int ask_cluster(struct joining *joining)
{
    for (;;) {
        int result = -EHOSTUNREACH;
        joining->refusal[0] = '\0';
        for (joining->entry = 0; joining->entry < joining->entries_count && !is_decided(result);
             joining->entry++)
            result = more_significant(result, ask_entry(joining));
        if (result == -ENOKEY || result == -EKEYREJECTED)
            report_answer("cannot join: %s", joining->refusal);
        if (result != -EHOSTUNREACH && result != -EAGAIN)
            return result;
        if (joining->daemon->config->prepare == CONFIG_STEP_TRY &&
            (!joining->answered_ms || clock_ms() > joining->answered_ms + RECORD_WAIT_MS))
            return -EHOSTUNREACH;
        if (joining->end_ms && clock_ms() > joining->end_ms)
            return -EHOSTUNREACH;
        uv_sleep(ROUND_PAUSE_MS);
    }
}

static void add_entry(struct joining *joining, const struct peer_address *address)
{
    for (size_t i = 0; i < joining->entries_count; i++)
        if (joining->entries[i].port == address->port &&
            strcmp(joining->entries[i].host, address->host) == 0)
            return;
    if (joining->entries_count < ENTRIES_MAX)
        joining->entries[joining->entries_count++] = *address;
}

/* The voters that an invitation names may all have been replaced. So a former member also asks the
 * members that it has known, beginning with the latest. */
static void choose_entries(struct joining *joining, const struct cluster *known)
{
    struct peer_address address;
    for (size_t i = 0; i < joining->invitation.addresses_count; i++)
        add_entry(joining, &joining->invitation.addresses[i]);
    if (joining->invitation.number && known->number != joining->invitation.cluster)
        return;
    for (size_t i = known->members_count; i-- > 0;)
        if (!known->members[i].learner && known->members[i].id != known->id &&
            peer_address_parse(known->members[i].address, &address, NULL, 0) == 0 && address.port)
            add_entry(joining, &address);
}

int loop__join(struct daemon *daemon)
{
    static const struct peers_handler handler = {.make_hello = on_make_hello,
                                                 .welcomed = on_welcomed,
                                                 .refused = on_refused,
                                                 .unreachable = on_unreachable};
    struct joining joining = {
        .daemon = daemon, .handler = &handler, .invitation = daemon->config->invitation};
    int error = data_dir_begin_join(&daemon->data_dir, daemon->config->data, daemon->message,
                                    sizeof daemon->message);
    if (error) {
        report_answer("%s", daemon->message);
        return error;
    }
    if (!joining.invitation.number) {
        report_answer("cannot join: there is no invitation%s%s, or not a whole one: 'lockfs member "
                      "add' prints one on a machine of the cluster",
                      daemon->config->join_file[0] ? " in " : "", daemon->config->join_file);
        return -EINVAL;
    }
    daemon->data_dir.identity = invitation_draw_identity(joining.secret);
    if (!daemon->data_dir.identity) {
        report_answer("cannot join: there are no random numbers, or OpenSSL lacks SHA-256");
        return -EIO;
    }
    joining.options = (struct peers_options){.id = PEER_JOINING,
                                             .invitation = &joining.invitation,
                                             .election_ms = CONFIG_ELECTION_MS_DEFAULT,
                                             .heartbeat_ms = CONFIG_HEARTBEAT_MS_DEFAULT,
                                             .seed = daemon->data_dir.identity};
    /* A machine that comes and goes must not pile up old copies of the same cluster. */
    daemon->data_dir.discards_old_data = daemon->cluster.number == joining.invitation.cluster;
    /* A learner that seemed locked out may have a valid key after all. Only its next start can find
     * that out, so this attempt has a time limit. */
    if (daemon->data_dir.discards_old_data && !daemon->cluster.removed)
        joining.end_ms = clock_ms() + RECORD_WAIT_MS;
    choose_entries(&joining, &daemon->cluster);
    /* daemon->cluster may still describe the cluster that this node leaves. */
    memset(&daemon->cluster, 0, sizeof daemon->cluster);
    return ask_cluster(&joining);
}

/* A learner that tries its key, by asking for the voters */

static void on_make_question(void *context, struct peer_hello *hello)
{
    static struct cluster scratch;
    static char said[LIMIT_PEER_CARRIED_BYTES];
    const struct cluster *cluster = &((struct joining *)context)->daemon->cluster;
    const struct cluster_view view = {.term = 0};
    hello->identity = cluster_member(cluster, cluster->id)->identity;
    hello->carried =
        (struct span){said, cluster_encode_hello(&scratch, cluster, view, hello->to, said)};
}

static bool on_question_answered(void *context, uint64_t peer, const struct peer_welcome *welcome)
{
    struct joining *joining = context;
    (void)peer;
    (void)welcome;
    joining->error = 0;
    uv_stop(&joining->loop);
    return false;
}

/* Any refusal but that of the handshake comes from a member that accepts the key. */
static void on_question_refused(void *context, uint64_t peer, enum peer_refusal refusal,
                                const char *sentence)
{
    struct joining *joining = context;
    (void)peer;
    (void)sentence;
    joining->error = refusal == PEER_REFUSED_KEY         ? -ENOKEY
                     : refusal == PEER_REFUSED_HANDSHAKE ? -EHOSTUNREACH
                                                         : 0;
    uv_stop(&joining->loop);
}

int loop__try_key(struct daemon *daemon)
{
    static const struct peers_handler handler = {.make_hello = on_make_question,
                                                 .welcomed = on_question_answered,
                                                 .refused = on_question_refused,
                                                 .unreachable = on_unreachable};
    const struct cluster *cluster = &daemon->cluster;
    struct joining joining = {
        .daemon = daemon,
        .handler = &handler,
        .invitation = daemon->config->invitation,
        .options = {.id = cluster->id,
                    .keys = &cluster->keys,
                    .format = cluster->format,
                    .election_ms = MAX(cluster->settings.election_ms, (uint32_t)LIMIT_PEER_JOIN_MS),
                    .heartbeat_ms = cluster->settings.heartbeat_ms},
    };
    int result = -EHOSTUNREACH;
    choose_entries(&joining, &daemon->cluster);
    for (; joining.entry < joining.entries_count && !is_decided(result); joining.entry++)
        result = more_significant(result, ask_entry(&joining));
    return result;
}

/* An operator who removes a running member wants it to stay away. That does not hold for a removal
 * that was decided before this start, for example by the last stop. */
bool loop__joins_anew(const struct daemon *daemon)
{
    struct member_view self = {.id = 0};
    if (!daemon->cluster.removed || !daemon->node || !daemon->config->invitation.number ||
        daemon->drain != DRAIN_NONE)
        return false;
    if (daemon->session != DAEMON_IN_SESSION && !daemon->inherits)
        return !daemon->has_joined;
    lock_table_get_member(node_table(daemon->node), daemon->cluster.id, &self);
    return self.ephemeral && (!self.leaves || self.expired);
}

/* Describes the role of this node. Returns false if that is still about to change. */
static bool describe_role(const struct daemon *daemon, const struct member_view *self, char *text,
                          size_t size)
{
    const struct lock_table *table = node_table(daemon->node);
    struct member_view record = {.id = 0};
    size_t voters = 0;
    size_t servers = 0;
    while (lock_table_next_member(table, record.id, &record)) {
        voters += node_has_voter(daemon->node, record.id);
        servers += node_has_voter(daemon->node, record.id) ||
                   (!record.learner && !record.leaves && !record.stops);
    }
    if (lock_table_get_member(table, self->replaces, &record)) {
        snprintf(text, size, "It takes the place of %s when the claims there have ended.",
                 record.name);
        return false;
    }
    if (self->learner)
        snprintf(text, size, "It uses locks, and does not vote.");
    else if (node_has_voter(daemon->node, self->id))
        snprintf(text, size, "It is one of %zu voters, of which %zu may fail.", voters,
                 (voters - 1) / 2);
    else if (voters == RAFT_VOTERS_MAX)
        snprintf(text, size, "It is a spare, and votes when one of the %zu voters goes.", voters);
    else
        snprintf(text, size,
                 "It votes when one more server is there: %zu voters would survive no more "
                 "failures than %zu.",
                 voters + 1, voters);
    return self->learner || voters == RAFT_VOTERS_MAX || (voters % 2 == 1 && servers <= voters + 1);
}

/* A node that has joined learns its first term from the leader. */
static bool has_heard_leader(const struct daemon *daemon)
{
    return node_term(daemon->node) != 0;
}

/* The members need some round trips to connect, and a long election timeout suggests that these are
 * slow. */
static uint64_t join_wait_ms(const struct daemon *daemon, const struct member_view *self)
{
    const uint64_t wait_ms = !self->name[0] && has_heard_leader(daemon)
                                 ? CATCH_UP_WAIT_MS
                                 : 2 * (uint64_t)daemon->cluster.settings.election_ms;
    return wait_ms < ROLE_WAIT_MS       ? ROLE_WAIT_MS
           : wait_ms < CATCH_UP_WAIT_MS ? wait_ms
                                        : CATCH_UP_WAIT_MS;
}

void loop__finish_join(struct daemon *daemon)
{
    uint64_t begin_ms = clock_ms();
    struct member_view self = {.id = 0};
    char role[256] = "";
    while (!daemon->stopping && clock_ms() < begin_ms + join_wait_ms(daemon, &self)) {
        const bool had_name = self.name[0];
        lock_table_get_member(node_table(daemon->node), daemon->cluster.id, &self);
        if (self.name[0] && !had_name)
            begin_ms = clock_ms();
        if (self.name[0] && describe_role(daemon, &self, role, sizeof role))
            break;
        uv_run(&daemon->loop, UV_RUN_ONCE);
    }
    if (self.name[0])
        report_info("%s has joined. %s", self.name, role);
    else if (!daemon->stopping && has_heard_leader(daemon))
        report_warning("this machine has joined as node %" PRIu64
                       ", and is still catching up. It grants no lock until that is done",
                       daemon->cluster.id);
    else if (!daemon->stopping)
        report_warning("this machine has joined as node %" PRIu64
                       ", but has not heard of a leader yet. It grants no lock until then: 'lockfs "
                       "member' shows whom it reaches",
                       daemon->cluster.id);
}
