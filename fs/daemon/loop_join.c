/*
 * How a machine joins the cluster (rule C15). A voter makes an invitation, and the new node dials
 * it with that. The voter proposes a record, which uses the invitation up, and refuses the node
 * until that is applied. Only then does its answer have the key. The leader does the rest.
 */
#include <assert.h>
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "fs/net/peer.h"
#include "fs/os/clock.h"
#include "fs/os/report.h"
#include "loop_internal.h"

/* For so long a node that has joined waits to report its role before it goes to the background. */
enum { ROLE_WAIT_MS = 5000 };
/* It waits so long instead while a leader brings it up to date. A service manager allows 90 s. */
enum { CATCH_UP_WAIT_MS = 60000 };

/* All addresses of this machine that are of the same family as `other`. A cluster on the
 * loopback interface stays there. */
static void listen_like(const struct peer_address *other, uint16_t port,
                        char ret_listen[CLUSTER_ADDRESS_BYTES])
{
    struct peer_address address = *other;
    address.port = port;
    if (!peer_address_is_loopback(other))
        strcpy(address.host, strchr(other->host, ':') ? "::" : "0.0.0.0");
    peer_address_format(&address, ret_listen);
}

/* The member that invites */

static int open_port(struct daemon *daemon)
{
    struct cluster *cluster = &daemon->cluster;
    struct peer_address address = {.port = CONFIG_PORT_DEFAULT};
    if (daemon->peers)
        return 0;
    if (cluster->address[0])
        peer_address_parse(cluster->address, &address, NULL, 0);
    listen_like(&address, address.port, cluster->listen);
    const int error = loop__peers_open(daemon);
    if (error)
        cluster->listen[0] = cluster->address[0] = '\0';
    else
        report_info("listening for other nodes on %s", cluster->listen);
    return error;
}

int loop__invite(struct daemon *daemon, uint64_t number, const char *address)
{
    struct cluster *cluster = &daemon->cluster;
    struct invitation invitation = {.cluster = cluster->number, .number = number};
    char *own = cluster->members[cluster_place(cluster, cluster->id)].address;
    static_assert(sizeof daemon->message >= INVITATION_BYTES, "it holds the invitation");
    if (address[0])
        strcpy(cluster->address, address);
    int error = open_port(daemon);
    if (error)
        return error;
    if (address[0])
        strcpy(own, address);
    /* The port must be open again after a restart. While nobody is connected, counting the start
     * costs no new connections. */
    error = cluster->members_count == 1 && !daemon->start_counts
                ? loop__count_start(daemon)
                : loop__store_cluster(daemon, cluster);
    if (!error)
        error = peer_address_parse(own, &invitation.address, NULL, 0);
    if (!error && !invitation_sign(&invitation, &cluster->keys.items[0]))
        error = -ENOMEM;
    if (error)
        snprintf(daemon->message, sizeof daemon->message, "no invitation can be made: %s",
                 strerror(-error));
    else
        invitation_format(&invitation, daemon->message);
    return error;
}

/* The new member is told of the voters and of this node. It finds all others in the log. */
static void welcome(const struct daemon *daemon, const struct member_view *record,
                    struct peer_answer *answer)
{
    static char said[LIMIT_PEER_CARRIED_BYTES];
    const struct cluster *ours = &daemon->cluster;
    struct cluster theirs = {.id = record->id,
                             .number = ours->number,
                             .keys = ours->keys,
                             .settings = ours->settings,
                             .ttl_began_ms = ours->ttl_began_ms};
    for (size_t i = 0; i < ours->members_count && ours->members[i].id < record->id; i++)
        if (ours->members[i].id == ours->id || node_has_voter(daemon->node, ours->members[i].id))
            theirs.members[theirs.members_count++] = ours->members[i];
    theirs.members[theirs.members_count++] = (struct cluster_member){
        .id = record->id, .identity = record->identity, .learner = record->learner};
    answer->refusal = PEER_WELCOME;
    answer->welcome.identity = daemon->data_dir.identity;
    answer->welcome.carried = (struct span){said, cluster_encode(&theirs, said, sizeof said)};
}

/* A member that has never run may ask again, because the first answer may have been lost. One that
 * has run, and asks, has lost its log and its votes. */
static bool has_run(const struct daemon *daemon, uint64_t id)
{
    const struct cluster_member *known = cluster_member(&daemon->cluster, id);
    struct session_view session;
    return (known && known->starts) || node_has_voter(daemon->node, id) ||
           lock_table_get_session(node_table(daemon->node), id, &session);
}

static const char *explain_refusal(int error)
{
    switch (error) {
    case -EKEYREVOKED:
        return "the invitation is used up: 'lockfs member add' prints a new one";
    case -EKEYEXPIRED:
        return "the invitation has expired: 'lockfs member add' prints a new one";
    case -ENOKEY:
        return "the invitation is used up or has expired: 'lockfs member add' prints a new one";
    case -ENOSPC:
        return "the cluster has as many members as it can have";
    case -EEXIST:
        return "its data directory has lost its files, so it must not vote again under its id: "
               "empty the directory, and use 'lockfs member replace'";
    default:
        return "it does not say who it is and where it listens";
    }
}

void loop__take_in(struct daemon *daemon, const char *from, const struct peer_hello *hello,
                   struct peer_answer *answer)
{
    const struct lock_table *table = node_table(daemon->node);
    const char *problem = daemon->stopping ? "It is stopping." : node_log_problem(daemon->node);
    char address[CLUSTER_ADDRESS_BYTES];
    struct member_view record = {.id = 0};
    answer->refusal = PEER_REFUSED_YET;
    snprintf(answer->sentence, sizeof answer->sentence, "%s", problem ? problem : "");
    if (problem)
        return; /* its lock table may be behind */
    snprintf(address, sizeof address, "%.*s", (int)hello->carried.len, hello->carried.data);
    int error = lock_table_check_join(table, hello->credential, hello->identity, clock_wall_ms());
    if (!hello->identity || !loop__address_of(address, from, address))
        error = -EINVAL;
    else if (lock_table_find_member(table, hello->identity, &record) && has_run(daemon, record.id))
        error = -EEXIST;
    if (!error) {
        const struct command command = {.type = COMMAND_JOIN,
                                        .token = hello->credential,
                                        .owner = hello->identity,
                                        .data = {address, strlen(address)}};
        loop__step(daemon, &(struct node_event){.type = NODE_EVENT_MEMBER_COMMAND,
                                                .member_command = &command});
        daemon->turn_end_wanted = true;
    } else if (error == -EALREADY) {
        report_info("node %" PRIu64 " joins the cluster from %s", record.id, address);
        welcome(daemon, &record, answer);
    } else if (error != -EBUSY) {
        answer->refusal = PEER_REFUSED_INVITATION;
        snprintf(answer->sentence, sizeof answer->sentence, "%s", explain_refusal(error));
    }
}

/* The node that joins */

struct joining {
    struct daemon *daemon;
    struct invitation invitation;
    char member[PEER_ADDRESS_BYTES]; /* the address in the invitation */
    char listen[CLUSTER_ADDRESS_BYTES];
    uv_loop_t loop;
    bool told_why_it_waits;
    int error;
};

static void on_make_hello(void *context, struct peer_hello *hello)
{
    const struct joining *joining = context;
    const char *address = joining->daemon->config->cluster.address;
    const char *said = address[0] ? address : joining->listen;
    hello->identity = joining->daemon->data_dir.identity;
    hello->carried = (struct span){said, strlen(said)};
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
    strcpy(cluster->listen, joining->listen);
    /* This address is known to work, even if the operator had to correct it. */
    if (cluster_member(cluster, welcome->from))
        strcpy(cluster->members[cluster_place(cluster, welcome->from)].address, joining->member);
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

static void on_refused(void *context, uint64_t peer, enum peer_refusal refusal,
                       const char *sentence)
{
    struct joining *joining = context;
    (void)peer;
    if (refusal == PEER_REFUSED_YET) {
        if (sentence[0] && !joining->told_why_it_waits)
            report_info("waiting for the member at %s, which says: %s", joining->member, sentence);
        joining->told_why_it_waits = joining->told_why_it_waits || sentence[0];
        return;
    }
    if (refusal == PEER_REFUSED_KEY)
        report_answer("cannot join: %s %s. The invitation is mistyped, of another cluster, or "
                      "older than 'lockfs member rekey': 'lockfs member add' prints a new one",
                      joining->member, sentence);
    else
        report_answer("cannot join: the member at %s refuses this node: %s", joining->member,
                      sentence);
    joining->error = -EPERM;
    uv_stop(&joining->loop);
}

/* It listens meanwhile, so that a port that is in use does not cost the invitation. */
static int ask_member(struct joining *joining)
{
    static const struct peers_handler handler = {
        .make_hello = on_make_hello, .welcomed = on_welcomed, .refused = on_refused};
    struct daemon *daemon = joining->daemon;
    const struct peer_option member = {PEER_JOINING, joining->invitation.address};
    struct peers_options options = {
        .id = PEER_JOINING,
        .invitation = &joining->invitation,
        .peers = &member,
        .peers_count = 1,
        .election_ms = CONFIG_ELECTION_MS_DEFAULT,
        .heartbeat_ms = CONFIG_HEARTBEAT_MS_DEFAULT,
        .seed = daemon->data_dir.identity,
    };
    struct peers *peers = NULL;
    int error = peer_address_parse(joining->listen, &options.listen, daemon->message,
                                   sizeof daemon->message);
    if (!error)
        error = peers_open(&joining->loop, &options, &handler, joining, daemon->message,
                           sizeof daemon->message, &peers);
    if (error) {
        report_answer("%s; --listen names another address", daemon->message);
        return error;
    }
    uv_run(&joining->loop, UV_RUN_DEFAULT);
    peers_close(peers);
    return joining->error;
}

int loop__join(struct daemon *daemon)
{
    struct joining joining = {.daemon = daemon, .invitation = daemon->config->invitation};
    int error = data_dir_begin_join(&daemon->data_dir, daemon->config->data, daemon->message,
                                    sizeof daemon->message);
    if (error) {
        report_answer("%s", daemon->message);
        return error;
    }
    if (!joining.invitation.number) {
        report_answer("cannot join: there is no invitation, or not a whole one: 'lockfs member "
                      "add' prints one on a machine of the cluster");
        return -EINVAL;
    }
    memset(&daemon->cluster, 0, sizeof daemon->cluster); /* it may be the one that is left */
    peer_address_format(&joining.invitation.address, joining.member);
    strcpy(joining.listen, daemon->config->cluster.listen);
    struct peer_address reached = joining.invitation.address;
    /* The invitation may lead into a tunnel, while the members come from the network. */
    if (peer_address_is_loopback(&reached) && daemon->config->cluster.address[0])
        peer_address_parse(daemon->config->cluster.address, &reached, NULL, 0);
    if (!joining.listen[0])
        listen_like(&reached, CONFIG_PORT_DEFAULT, joining.listen);
    error = uv_loop_init(&joining.loop);
    if (error) {
        report_answer("cannot join: %s", strerror(-error));
        return error;
    }
    error = ask_member(&joining);
    uv_run(&joining.loop, UV_RUN_DEFAULT);
    uv_loop_close(&joining.loop);
    return error;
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
        servers += !record.learner && !record.leaves;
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
        snprintf(text, size, "It votes when one of the %zu voters is removed.", voters);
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

/* The members need some round trips to connect, which a long election timeout allows for. */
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
                       ", but has not caught up yet. The members must be able to connect to it on "
                       "%s: if NAT is in the way, start it with --address",
                       daemon->cluster.id, daemon->cluster.listen);
}
