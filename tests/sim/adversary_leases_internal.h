/*
 * State and helpers shared by adversary_leases.c and adversary_expiry.c. An attack is a scripted
 * series of faults that targets the lease of one node, called the victim.
 */
#ifndef TESTS_SIM_ADVERSARY_LEASES_INTERNAL_H
#define TESTS_SIM_ADVERSARY_LEASES_INTERNAL_H

#include "fs/wire/session_codec.h"
#include "server_node.h"

enum {
    ATTACK_PLACES = CALLERS_FILES,
    ATTACK_KEPT = 16,
    ATTACK_GHOSTS = 64,
};

enum attack_kind {
    ATTACK_NONE,
    ATTACK_LEADER,
    ATTACK_RESENT,
    ATTACK_DUPLICATE,
    ATTACK_STALE,
    ATTACK_MOVED,
    ATTACK_TTL,
    /* The following kinds are used by PROFILE_EXPIRY. */
    ATTACK_IDLE,
    ATTACK_UNLEARNED,
};

/* A claim of an old daemon that is unreachable, but whose holder relies on it until `until_us`. */
struct ghost {
    struct place place;
    uint64_t token;
    uint64_t until_us;
};

struct attack {
    enum attack_kind kind;
    unsigned step;
    unsigned slot; /* the victim's index in sim->servers */
    unsigned leader;
    uint64_t next_us;
    uint64_t until_us;
    bool silent; /* the victim's callers are idle */
    bool armed;  /* the attack begins with the victim's next lease renewal */
    struct place places[ATTACK_PLACES];
    unsigned places_count;
    struct message *acks[SIM_SERVERS_MAX]; /* each server's last acknowledgement to the leader */
    struct message *kept[ATTACK_KEPT];     /* the victim's messages that are held back */
    unsigned kept_count;
    uint64_t withheld_until; /* until then nobody receives the leader's entries */
    uint64_t stuck_until;    /* until then none of these entries is committed */
    /* ATTACK_IDLE: time of the victim's last renewal. ATTACK_UNLEARNED: time at which its claim
     * expires. */
    uint64_t from_us;
    uint64_t lasts_us; /* ATTACK_UNLEARNED: the TTL of the victim's claim */
    /* For each server: the first session message of its current daemon, and of the previous one. */
    struct message *begins[SIM_SERVERS_MAX];
    struct message *older[SIM_SERVERS_MAX];
    struct ghost ghosts[ATTACK_GHOSTS];
    unsigned ghosts_next;
};

static inline uint64_t attack__ttl_us(const struct sim *sim)
{
    return 1000 * (uint64_t)sim->plan.ttl_ms;
}

static inline uint64_t attack__election_us(const struct sim *sim)
{
    return 1000 * (uint64_t)sim->plan.election_ms;
}

/* Returns a random duration between `least` and `most` percent of `us`. */
static inline uint64_t attack__part(struct sim *sim, uint64_t us, uint64_t least, uint64_t most)
{
    return us * rng_between(&sim->rng, least, most) / 100;
}

/* adversary_leases.c */
struct attack *attack__of(struct sim *sim);
void attack__cut_off(struct server *server, uint64_t us);
/* Makes callers on other nodes try to lock the files in attack->places. */
void attack__contend(struct sim *sim);
void attack__drop_kept(struct attack *attack);
void attack__end(struct sim *sim);
void attack__continue_in(struct sim *sim, uint64_t us);
void attack__deliver(struct sim *sim, struct message *message, uint64_t us);

/* adversary_expiry.c */
void attack__begin_expiry(struct sim *sim, enum attack_kind kind);
void attack__continue_expiry(struct sim *sim);
/* Called for each session message that the victim sends. Returns true if the attack holds the
 * message back. */
bool attack__victim_sends(struct sim *sim, const struct session_message *words,
                          struct message *message);

#endif
