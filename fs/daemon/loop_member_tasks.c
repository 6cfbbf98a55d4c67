/* Carries out what the operator writes to `.lockfs/members`: invite, move and rekey. */
#include <assert.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "fs/net/peer.h"
#include "fs/os/report.h"
#include "loop_internal.h"

/* Opens the port, unless it is open. `address` is where others will reach it; its host may be
 * empty. */
static int open_port(struct daemon *daemon, struct peer_address address)
{
    struct cluster *cluster = &daemon->cluster;
    if (daemon->peers)
        return 0;
    if (cluster->address[0])
        peer_address_parse(cluster->address, &address, NULL, 0);
    if (!address.host[0] ||
        (peer_address_is_name(&address) && !peer_address_is_loopback(&address))) {
        address.host[0] = '\0';
        peers_guess_host(&address);
        strcpy(address.host, strchr(address.host, ':') ? "::" : "0.0.0.0");
    }
    loop__choose_listen_address(&address, address.port, cluster->listen);
    const int error = loop__peers_open(daemon);
    if (error)
        cluster->listen[0] = cluster->address[0] = '\0';
    else
        report_info("listening for other nodes on %s", cluster->listen);
    return error;
}

/* This node comes first: it may be the only one that knows of the invitation yet. */
static void name_voters(const struct daemon *daemon, struct invitation *invitation)
{
    const struct cluster *cluster = &daemon->cluster;
    invitation_add_address(invitation, cluster_member(cluster, cluster->id)->address);
    for (size_t i = 0; i < cluster->members_count; i++)
        if (cluster->members[i].id != cluster->id &&
            node_has_voter(daemon->node, cluster->members[i].id))
            invitation_add_address(invitation, cluster->members[i].address);
}

int loop__invite(struct daemon *daemon, uint64_t number, const char *address)
{
    struct cluster *cluster = &daemon->cluster;
    struct invitation invitation = {.cluster = cluster->number, .number = number};
    struct peer_address given = {.port = CONFIG_PORT_DEFAULT};
    static_assert(sizeof daemon->message >= INVITATION_BYTES, "it holds the invitation");
    /* A name may lead to other members, too, so it does not become the address of this one. */
    if (peer_address_parse(address, &given, NULL, 0) == 0 && peer_address_is_name(&given))
        invitation_add_address(&invitation, address);
    else if (address[0])
        strcpy(cluster->address, address);
    int error = open_port(daemon, given);
    if (error)
        return error;
    loop__note_own_address(daemon); /* the network may have come up since the start */
    /* The port must be open again after a restart. The start is counted now if there is no other
     * member, because counting it later would force all peers to reconnect. */
    error = cluster->members_count == 1 && !daemon->start_is_counted
                ? loop__count_start(daemon)
                : loop__store_cluster(daemon, cluster);
    name_voters(daemon, &invitation);
    if (!error && !invitation_sign(&invitation, &cluster->keys.items[0]))
        error = -ENOMEM;
    if (error)
        snprintf(daemon->message, sizeof daemon->message, "no invitation can be made: %s",
                 strerror(-error));
    else
        invitation_format(&invitation, daemon->message);
    return error;
}

static int check_address(struct daemon *daemon, const char *text)
{
    struct peer_address address;
    const int error = peer_address_parse(text, &address, daemon->message, sizeof daemon->message);
    if (error || (address.port && !peer_address_is_any(&address)))
        return error;
    snprintf(daemon->message, sizeof daemon->message, "nobody can connect to %s", text);
    return -EINVAL;
}

static int move_by_hand(struct daemon *daemon, uint64_t id, const char *address)
{
    const struct cluster_member *member = cluster_member(&daemon->cluster, id);
    if (id == daemon->cluster.id || !member || member->learner) {
        strcpy(daemon->message, "this node makes no connection to that member");
        return -EINVAL;
    }
    loop__move_member(daemon, id, address);
    daemon->message[0] = '\0';
    return 0;
}

void loop__do_member_task(struct daemon *daemon)
{
    const struct node_member_task task = daemon->member_task;
    char address[CLUSTER_ADDRESS_BYTES];
    if (!task.type)
        return;
    daemon->member_task.type = 0;
    if (task.type == MEMBER_TASK_REKEY) {
        loop__rekey_begin(daemon, task.handle);
        return;
    }
    const bool moves = task.type == MEMBER_TASK_MOVE;
    snprintf(address, sizeof address, "%.*s", (int)task.address.len, task.address.data);
    if (!moves && address[0] && !strchr(address, ':'))
        snprintf(address + task.address.len, sizeof address - task.address.len, ":%d",
                 daemon->peers ? peers_port(daemon->peers) : CONFIG_PORT_DEFAULT);
    int error = moves || address[0] ? check_address(daemon, address) : 0;
    if (!error)
        error = moves ? move_by_hand(daemon, task.number, address)
                      : loop__invite(daemon, task.number, address);
    loop__answer_task(daemon, task.handle, error != 0, daemon->message);
}
