/* What the files of the siege share. */
#ifndef TESTS_SIM_SIEGE_INTERNAL_H
#define TESTS_SIM_SIEGE_INTERNAL_H

#include "fs/wire/session_codec.h"
#include "server_node.h"

enum {
    SIEGE_PLACES = DESK_FILES,
    SIEGE_KEPT = 16,
    SIEGE_GHOSTS = 64,
};

enum siege_kind {
    SIEGE_NONE,
    SIEGE_LEADER,
    SIEGE_RESENT,
    SIEGE_COPY,
    SIEGE_STALE,
    SIEGE_MOVED,
    SIEGE_TTL,
    /* Of PROFILE_EXPIRY. */
    SIEGE_IDLE,
    SIEGE_UNLEARNED,
};

/* A claim of a daemon that lives on where nobody reaches it. */
struct ghost {
    struct place place;
    uint64_t token;
    uint64_t until_us;
};

struct siege {
    enum siege_kind kind;
    unsigned step;
    unsigned slot; /* the victim's */
    unsigned leader;
    uint64_t next_us;
    uint64_t until_us;
    bool silent; /* the victim's callers are */
    bool armed;  /* its next renewal is the last for long */
    struct place places[SIEGE_PLACES];
    unsigned places_count;
    struct message *acks[SIM_SERVERS_MAX]; /* the last one of each to the leader */
    struct message *kept[SIEGE_KEPT];      /* words of the victim */
    unsigned kept_count;
    uint64_t withheld_until; /* so long nobody gets the leader's entries */
    uint64_t stuck_until;    /* so long nothing of these is committed */
    uint64_t from_us;        /* IDLE: its last renewal; UNLEARNED: when its claim ends */
    uint64_t lasts_us;       /* UNLEARNED: its claim */
    /* By slot: the first words of its daemon, and of the one before. */
    struct message *begins[SIM_SERVERS_MAX];
    struct message *older[SIM_SERVERS_MAX];
    struct ghost ghosts[SIEGE_GHOSTS];
    unsigned ghosts_next;
};

static inline uint64_t siege__ttl_us(const struct sim *sim)
{
    return 1000 * (uint64_t)sim->plan.ttl_ms;
}

static inline uint64_t siege__election_us(const struct sim *sim)
{
    return 1000 * (uint64_t)sim->plan.election_ms;
}

/* So much, in hundredths. */
static inline uint64_t siege__part(struct sim *sim, uint64_t us, uint64_t least, uint64_t most)
{
    return us * rng_between(&sim->rng, least, most) / 100;
}

/* siege.c */
struct siege *siege__of(struct sim *sim);
void siege__cut_off(struct server *server, uint64_t us);
/* Others want what is in the places. */
void siege__contend(struct sim *sim);
void siege__drop_kept(struct siege *siege);
void siege__end(struct sim *sim);
void siege__look_again(struct sim *sim, uint64_t us);
void siege__deliver(struct sim *sim, struct message *message, uint64_t us);

/* siege_expiry.c */
void siege__begin_expiry(struct sim *sim, enum siege_kind kind);
void siege__go_on_expiry(struct sim *sim);
/* What the victim says; true where it is kept. */
bool siege__victim_says(struct sim *sim, const struct session_message *words,
                        struct message *message);

#endif
