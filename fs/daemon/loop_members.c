/*
 * Members of the cluster that come, move and go. The lock table has a record of each; what the data
 * directory knows of them, and the connections, follow it.
 *
 * The address in a record is only where a member is looked for first. After that its own hellos
 * count, which need no majority.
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

const char loop__removed[] =
    "this node was removed from the cluster. To join it again, run 'lockfs "
    "member add' on a member, and 'lockfs join' here; or empty the data "
    "directory for --join";

void loop__note_members(struct daemon *daemon)
{
    const struct cluster *cluster = &daemon->cluster;
    for (size_t i = 0; i < cluster->members_count; i++) {
        struct node_edge_peer *peer = &daemon->edge_peers[i];
        peer->id = cluster->members[i].id;
        peer->address = cluster->members[i].address;
        peer->identity = cluster->members[i].identity;
        if (!peer->heard_ms && peer->id != cluster->id)
            peer->heard_ms = clock_ms();
    }
    for (size_t i = cluster->members_count; i < LIMIT_MEMBERS; i++)
        daemon->edge_peers[i] = (struct node_edge_peer){.id = 0};
}

#define SHIFT(list, to, from, count) memmove(&(list)[to], &(list)[from], (count) * sizeof *(list))

/* Shifts the members from the index `from` on to the index `to`. */
static void shift(struct daemon *daemon, size_t to, size_t from)
{
    const size_t count = daemon->cluster.members_count - from;
    SHIFT(daemon->cluster.members, to, from, count);
    SHIFT(daemon->edge_peers, to, from, count);
    SHIFT(daemon->contacts, to, from, count);
    daemon->cluster.members_count = to + count;
}

static void forget(struct daemon *daemon, size_t at)
{
    peers_disconnect(daemon->peers, daemon->cluster.members[at].id);
    shift(daemon, at, at + 1);
    loop__note_members(daemon);
    loop__store_cluster_later(daemon);
}

/* If there is no room or no memory, this is tried again by loop__follow_all_members(). */
static void add(struct daemon *daemon, const struct cluster_member *member)
{
    struct cluster *cluster = &daemon->cluster;
    struct peer_option option = {.id = member->id};
    const size_t at = cluster_place(cluster, member->id);
    if (cluster->members_count == LIMIT_MEMBERS ||
        peer_address_parse(member->address, &option.address, NULL, 0) != 0 ||
        peers_connect(daemon->peers, &option) != 0)
        return;
    shift(daemon, at + 1, at);
    cluster->members[at] = *member;
    daemon->edge_peers[at] = (struct node_edge_peer){.id = member->id};
    daemon->contacts[at] = (struct contact){.newest_key = 0};
    loop__note_members(daemon);
    loop__store_cluster_later(daemon);
}

static void note_names(struct daemon *daemon)
{
    for (size_t i = 0; i < daemon->cluster.members_count; i++) {
        struct cluster_member *member = &daemon->cluster.members[i];
        const char *name = lock_table_member_name(node_table(daemon->node), member->id);
        if (!name || strcmp(name, member->name.text) == 0)
            continue;
        strcpy(member->name.text, name);
        if (member->id != daemon->cluster.id)
            peers_set_name(daemon->peers, member->id, name);
    }
}

/* Forgets the members that have left, and connects to those with ids below `below`. */
static void follow(struct daemon *daemon, uint64_t below)
{
    const struct cluster *cluster = &daemon->cluster;
    const bool learns = cluster_member(cluster, cluster->id)->learner;
    struct member_view record = {.id = 0};
    if (!daemon->peers || daemon->stopping)
        return;
    for (size_t i = cluster->members_count; i-- > 0;)
        if (cluster->members[i].id != cluster->id &&
            node_member_has_left(daemon->node, cluster->members[i].id))
            forget(daemon, i);
    while (lock_table_next_member(node_table(daemon->node), record.id, &record) &&
           record.id < below) {
        struct cluster_member member = {
            .id = record.id, .identity = record.identity, .learner = record.learner};
        strcpy(member.address, record.address);
        if (!cluster_member(cluster, record.id) && !(learns && record.learner))
            add(daemon, &member);
    }
    note_names(daemon);
}

/* A member that has just joined does not listen yet. It says hello when it does. */
void loop__follow_members(struct daemon *daemon)
{
    const uint64_t changes = lock_table_member_changes(node_table(daemon->node));
    if (changes != daemon->member_changes)
        follow(daemon, daemon->cluster.id);
    daemon->member_changes = changes;
}

void loop__follow_all_members(struct daemon *daemon)
{
    follow(daemon, UINT64_MAX);
}

/* Addresses */

bool loop__address_of(const char *said, const char *from, char ret_address[CLUSTER_ADDRESS_BYTES])
{
    static const char mapped[] = "::ffff:"; /* as an IPv6 socket shows an IPv4 address */
    struct peer_address address;
    if (peer_address_parse(said, &address, NULL, 0) != 0)
        return false;
    if (strncmp(from, mapped, strlen(mapped)) == 0 && strchr(from, '.'))
        from += strlen(mapped);
    if (peer_address_is_any(&address))
        snprintf(address.host, sizeof address.host, "%s", from);
    peer_address_format(&address, ret_address);
    return address.port && peer_address_parse(ret_address, &address, NULL, 0) == 0;
}

void loop__move_member(struct daemon *daemon, uint64_t id, const char *address)
{
    struct cluster_member *member = &daemon->cluster.members[cluster_place(&daemon->cluster, id)];
    struct peer_option option = {.id = id};
    assert(member->id == id && id != daemon->cluster.id);
    if (strcmp(member->address, address) == 0 ||
        peer_address_parse(address, &option.address, NULL, 0) != 0 || !option.address.port)
        return;
    report_info("node %s has moved from %s to %s", cluster_name(&daemon->cluster, id).text,
                member->address, address);
    peer_address_format(&option.address, member->address);
    peers_move(daemon->peers, &option);
    loop__store_cluster_later(daemon);
}

/* Nodes that are not known, or no longer */

void loop__on_stranger(void *context, const char *address, const struct peer_hello *hello,
                       struct peer_answer *answer)
{
    struct daemon *daemon = context;
    struct cluster theirs;
    if (hello->from == PEER_JOINING) {
        loop__take_in(daemon, address, hello, answer);
        return;
    }
    if (daemon->stopping || !cluster_decode(hello->carried, &theirs) || theirs.id != hello->from ||
        theirs.number != daemon->cluster.number)
        return;
    if (!node_accepts_stranger(daemon->node, hello->from)) {
        answer->refusal = PEER_REFUSED_REMOVED;
        snprintf(answer->sentence, sizeof answer->sentence,
                 "node %" PRIu64 " was removed from the cluster", hello->from);
        return;
    }
    struct cluster_member member = *cluster_member(&theirs, theirs.id);
    struct member_view record;
    if (lock_table_get_member(node_table(daemon->node), member.id, &record))
        member.identity = record.identity;
    if (loop__address_of(member.address, address, member.address))
        add(daemon, &member);
}

void loop__leave(struct daemon *daemon)
{
    report_error("%s", loop__removed);
    daemon->cluster.removed = true;
    loop__store_cluster_later(daemon);
    loop__stop(daemon, EXIT_REMOVED);
    /* The first drain ends the waits, and the second one the claims. */
    for (int i = 0; i < 2; i++)
        loop__step(daemon, &(struct node_event){.type = NODE_EVENT_DRAIN});
}

/* What is written to `.lockfs/members` */

void loop__answer_task(struct daemon *daemon, uint64_t handle, bool failed, const char *text)
{
    loop__step(daemon, &(struct node_event){.type = NODE_EVENT_MEMBER_ANSWER,
                                            .member_answer = {handle, failed, text}});
    daemon->turn_end_wanted = true;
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
    if (id == daemon->cluster.id || !cluster_member(&daemon->cluster, id)) {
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
    int error = moves || address[0] ? check_address(daemon, address) : 0;
    if (!error)
        error = moves ? move_by_hand(daemon, task.number, address)
                      : loop__invite(daemon, task.number, address);
    loop__answer_task(daemon, task.handle, error != 0, daemon->message);
}
