/*
 * What adversary_leases.c and adversary_expiry.c share. An attack is a scripted series of faults
 * around one node, the victim.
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
    ATTACK_COPY,
    ATTACK_STALE,
    ATTACK_MOVED,
    ATTACK_TTL,
    /* Of PROFILE_EXPIRY. */
    ATTACK_IDLE,
    ATTACK_UNLEARNED,
};

/* A claim of a daemon that still runs, but is unreachable. */
struct ghost {
    struct place place;
    uint64_t token;
    uint64_t until_us;
};

struct attack {
    enum attack_kind kind;
    unsigned step;
    unsigned slot; /* the victim's */
    unsigned leader;
    uint64_t next_us;
    uint64_t until_us;
    bool silent; /* the victim's callers are idle */
    bool armed;  /* its next renewal is the last one for a long time */
    struct place places[ATTACK_PLACES];
    unsigned places_count;
    struct message *acks[SIM_SERVERS_MAX]; /* each server's last acknowledgement to the leader */
    struct message *kept[ATTACK_KEPT];     /* the victim's messages that are held back */
    unsigned kept_count;
    uint64_t withheld_until; /* until then nobody receives the leader's entries */
    uint64_t stuck_until;    /* until then none of these entries is committed */
    uint64_t from_us;        /* IDLE: its last renewal; UNLEARNED: when its claim ends */
    uint64_t lasts_us;       /* UNLEARNED: how long its claim lasts */
    /* By slot: the first session message of the current daemon, and of the previous one. */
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

/* Returns a random part of `us`, from `least` to `most` percent. */
static inline uint64_t attack__part(struct sim *sim, uint64_t us, uint64_t least, uint64_t most)
{
    return us * rng_between(&sim->rng, least, most) / 100;
}

/* adversary_leases.c */
struct attack *attack__of(struct sim *sim);
void attack__cut_off(struct server *server, uint64_t us);
/* Lets callers on other nodes request the files in `places`. */
void attack__contend(struct sim *sim);
void attack__drop_kept(struct attack *attack);
void attack__end(struct sim *sim);
void attack__continue_in(struct sim *sim, uint64_t us);
void attack__deliver(struct sim *sim, struct message *message, uint64_t us);

/* adversary_expiry.c */
void attack__begin_expiry(struct sim *sim, enum attack_kind kind);
void attack__continue_expiry(struct sim *sim);
/* Is shown each session message of the victim. Returns true if it is held back. */
bool attack__victim_sends(struct sim *sim, const struct session_message *words,
                          struct message *message);

#endif
