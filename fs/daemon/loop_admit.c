/*
 * The member's side of a join (rule C15): it checks the invitation of a new node, and admits the
 * node. loop_join.c describes the protocol.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "fs/net/peer_probe.h"
#include "fs/os/clock.h"
#include "fs/os/report.h"
#include "loop_internal.h"

/* The answer lists the voters and this node. The new member finds all others in the log. */
static void answer_with_cluster(const struct daemon *daemon, const struct member_view *record,
                                struct peer_answer *answer)
{
    static char said[LIMIT_PEER_CARRIED_BYTES];
    const struct cluster *ours = &daemon->cluster;
    static struct cluster theirs;
    cluster_begin_excerpt(ours, record->id, &theirs);
    theirs.keys = ours->keys;
    theirs.ttl_began_ms = ours->ttl_began_ms;
    for (size_t i = 0; i < ours->members_count && ours->members[i].id < record->id; i++)
        if (ours->members[i].id == ours->id || node_has_voter(daemon->node, ours->members[i].id))
            theirs.members[theirs.members_count++] = ours->members[i];
    theirs.members[theirs.members_count++] = (struct cluster_member){
        .id = record->id, .identity = record->identity, .learner = record->learner};
    if (record->learner &&
        !peer_keys_of_learner(&ours->keys, record->id, peer_key_of_learner, &theirs.keys))
        return; /* the node will ask again */
    answer->refusal = PEER_WELCOME;
    answer->welcome.identity = daemon->data_dir.identity;
    answer->welcome.carried = (struct span){said, cluster_encode(&theirs, said, sizeof said)};
}

/* A member that has never run may ask again with the same invitation, because the first answer may
 * have been lost. If a member that has run asks again, it has lost its log and its votes. */
static bool has_run(const struct daemon *daemon, uint64_t id)
{
    const struct cluster_member *known = cluster_member(&daemon->cluster, id);
    struct session_view session;
    return (known && known->starts) || node_has_voter(daemon->node, id) ||
           lock_table_member_name(node_table(daemon->node), id) ||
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
        return "the invitation was revoked, is used up or has expired: 'lockfs member add' prints "
               "a new one";
    case -ENOSPC:
        return "the cluster has as many members as it can have";
    case -EEXIST:
        return "its data directory has lost its files, so it must not vote again under its id: "
               "empty the directory, and use 'lockfs member replace'";
    default:
        return "it does not say who it is and where it listens";
    }
}

static void probe_port(const struct peer_hello *hello, const char *address,
                       struct peer_answer *answer)
{
    answer->refusal = PEER_REFUSED_UNREACHED;
    snprintf(answer->sentence, sizeof answer->sentence, "%.*s", LIMIT_PEER_SENTENCE_BYTES, address);
    if (address[0])
        peer_probe_send(address, hello->identity);
}

/* A member that has never run can repeat its request at will, so repeated messages are limited. */
static void report_admission(struct daemon *daemon, uint64_t id, const char *address)
{
    static struct report_limit repeats;
    uint64_t left_out;
    if (id > daemon->last_admitted)
        daemon->last_admitted = id;
    else if (!report_limit_take(&repeats, clock_ms(), &left_out))
        return;
    report_info("node %" PRIu64 " joins the cluster from %s", id, address);
}

void loop__admit(struct daemon *daemon, const char *from, const struct peer_hello *hello,
                 struct peer_answer *answer)
{
    const struct lock_table *table = node_table(daemon->node);
    const char *problem = daemon->stopping ? "It is stopping." : node_log_problem(daemon->node);
    char address[CLUSTER_ADDRESS_BYTES];
    struct member_view record = {.id = 0};
    answer->refusal = PEER_REFUSED_YET;
    snprintf(answer->sentence, sizeof answer->sentence, "%s", problem ? problem : "");
    if (problem)
        return; /* this node's lock table may be out of date */
    snprintf(address, sizeof address, "%.*s", (int)hello->carried.len, hello->carried.data);
    int error = lock_table_check_join(table, hello->credential, hello->identity,
                                      node_date_ms(daemon->node, clock_ms()));
    const bool is_learner = lock_table_joins_as_learner(table, hello->credential, hello->identity);
    if (is_learner)
        loop__host_of(from, address);
    if (!hello->identity ||
        (!is_learner && address[0] && !loop__address_of(address, from, address)))
        error = -EINVAL;
    else if (lock_table_find_member(table, hello->identity, &record) &&
             (record.invitation != hello->credential || has_run(daemon, record.id)))
        error = -EEXIST;
    if ((!error || error == -EALREADY) && !is_learner && !(address[0] && hello->was_reached)) {
        probe_port(hello, address, answer);
    } else if (!error) {
        const struct command command = {.type = COMMAND_JOIN,
                                        .member.invitation = hello->credential,
                                        .member.identity = hello->identity,
                                        .member.address = {address, strlen(address)}};
        loop__step(daemon, &(struct node_event){.type = NODE_EVENT_MEMBER_COMMAND,
                                                .member_command = &command});
        daemon->turn_end_wanted = true;
    } else if (error == -EALREADY) {
        report_admission(daemon, record.id, address);
        answer_with_cluster(daemon, &record, answer);
    } else if (error != -EBUSY) {
        answer->refusal = PEER_REFUSED_INVITATION;
        snprintf(answer->sentence, sizeof answer->sentence, "%s", explain_refusal(error));
    }
}

void loop__on_stranger(void *context, const char *address, const struct peer_hello *hello,
                       struct peer_answer *answer)
{
    struct daemon *daemon = context;
    static struct cluster theirs;
    if (hello->from == PEER_JOINING) {
        loop__admit(daemon, address, hello, answer);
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
    if (hello->to == PEER_ANYONE) {
        loop__answer_with_voters(daemon, answer);
        return;
    }
    struct cluster_member member = *cluster_member(&theirs, theirs.id);
    struct member_view record;
    member.learner = hello->learner;
    if (lock_table_get_member(node_table(daemon->node), member.id, &record))
        member.identity = record.identity;
    if (member.learner)
        loop__host_of(address, member.address);
    if (member.learner || loop__address_of(member.address, address, member.address))
        loop__add_member(daemon, &member);
}
