/*
 * Simulates a malicious learner, which lies in its pings and hellos. Learners are not trusted, so
 * the other members must still pass all checks (rule C24).
 */
#include <string.h>

#include "daemons.h"

static struct cluster said;
static char bytes[LIMIT_PEER_CARRIED_BYTES];

static uint64_t draw_key_number(struct sim *sim, uint64_t truth)
{
    const uint64_t numbers[] = {truth, 0, truth + 1, UINT64_MAX - 1,
                                sim->site->keys[sim->site->keys_count - 1].key.number};

    return numbers[rng_below(&sim->rng, sizeof(numbers) / sizeof(*numbers))];
}

void liar_change_ping(struct host *host, struct peer_ping *ping)
{
    struct sim *sim = host->sim;
    const uint64_t victim = rng_between(&sim->rng, 1, sim->site->last_id);

    sim->stats->lies++;
    /* Force a reconnect, so that the next hello can claim yet another start of the daemon. */
    if (sim->options.seed % 8 == 5 && rng_below(&sim->rng, 2) == 0)
        peers_reset_one(host);
    ping->key = draw_key_number(sim, ping->newest_key);
    ping->newest_key = sim->options.seed % 8 == 1 ? 0 : draw_key_number(sim, ping->newest_key);
    ping->offer.number = draw_key_number(sim, 0);
    ping->leader = victim;
    ping->progress = (struct log_position){NEVER, NEVER};
    ping->contacts_count = 1;
    ping->contacts[0] =
        (struct peer_contact){.id = victim, .identity = sim->site->members[victim].identity};
    host_format_address(ADDRESSES_MAX, ping->contacts[0].address);
}

struct span liar_change_hello(struct host *host, struct span carried)
{
    struct rng *rng = &host->sim->rng;

    cluster_decode(carried, &said);
    for (struct cluster_member *member = said.members; member < said.members + said.members_count;
         member++) {
        if (member->id == said.id) {
            member->learner = false;
            host_format_address(ADDRESSES_MAX, member->address);
            member->starts += host->sim->now_us;
            member->last_start = rng_next(rng);
        } else if (rng_below(rng, 3) == 0) {
            member->starts += 10;
        } else {
            member->progress = (struct log_position){NEVER, NEVER};
        }
    }
    said.view = (struct cluster_view){.term = rng_next(rng), .voters = (uint32_t)rng_below(rng, 3)};
    return (struct span){bytes, cluster_encode(&said, bytes, sizeof(bytes))};
}

struct span liar_change_welcome(struct host *host, struct span carried)
{
    const uint64_t id = host_id(host);

    cluster_decode(carried, &said);
    said.members[cluster_index(&said, id)] = *cluster_member(host_cluster(host), id);
    return (struct span){bytes, cluster_encode(&said, bytes, sizeof(bytes))};
}
