/*
 * Profile `restore`: servers that start on old copies of their data directories (rule C15). A copy
 * is the disk as it is at some moment; what its original did afterwards is not simulated. From then
 * on a message arrives only if the daemon would accept the hellos of its connection, and no caller
 * on such a server may be granted anything.
 */
#include <inttypes.h>

#include "fs/membership/cluster.h"
#include "sim.h"

/* The file `cluster` of a server. An original knows of a start that the copies have missed. */
static void describe(const struct server *server, struct cluster *ret_cluster)
{
    const struct plan *plan = &server->sim->plan;

    cluster_clear(ret_cluster);
    ret_cluster->id = server->id;
    ret_cluster->number = 1;
    ret_cluster->members_count = plan->servers;
    ret_cluster->settings = (struct cluster_settings){plan->ttl_ms, plan->election_ms,
                                                      plan->heartbeat_ms, plan->max_drift_permille};
    ret_cluster->is_copy = server->is_old_copy;
    for (unsigned i = 0; i < plan->servers; i++)
        ret_cluster->members[i] = (struct cluster_member){
            .id = i + 1, .identity = i + 1, .starts = server->is_old_copy ? 1 : 2};
}

static bool accepts(const struct server *to, const struct server *from)
{
    static struct cluster scratch;
    static struct cluster cluster;
    struct cluster_sender speaker;
    char hello[LIMIT_PEER_CARRIED_BYTES];
    char reason[LIMIT_PEER_REASON_BYTES + 1];

    describe(from, &cluster);
    const struct span said = {
        hello, cluster_encode_hello(&scratch, &cluster, cluster.view, to->id, hello)};
    describe(to, &cluster);
    return cluster_check_hello(&scratch, &cluster, from->id, false, said, &speaker, reason,
                               sizeof(reason)) == CLUSTER_FINE;
}

void copies_put_back(struct sim *sim, unsigned first)
{
    struct server *servers = sim->servers;

    for (unsigned slot = first; slot < sim->plan.servers; slot++) {
        trace_say(sim, &servers[slot], "starts again on an old copy", 0, 0, 0);
        servers[slot].is_old_copy = true;
        servers[slot].reboots |= sim->options.takeovers; /* no server takes over on a copy */
        server_crash(&servers[slot], sim->now_us);
    }
    for (unsigned a = 0; a < sim->plan.servers; a++)
        for (unsigned b = 0; b < sim->plan.servers; b++)
            if (!accepts(&servers[a], &servers[b]) || !accepts(&servers[b], &servers[a]))
                network_cut(sim, a, b, UINT64_MAX);
}

void copies_check_grant(const struct server *server, uint64_t token)
{
    if (server->is_old_copy)
        sim_fail(server->sim, SIM_SAFETY,
                 "server %" PRIu64 " grants claim %" PRIu64 " on an old copy of its data",
                 server->id, token);
}
