/*
 * What a data directory knows of its cluster before it has read its log: the id of this node, the
 * key, the settings, the members to connect to, and their names. It is kept in the file `cluster`,
 * which only its owner can read and which is always replaced as a whole.
 */
#ifndef FS_MEMBERSHIP_CLUSTER_H
#define FS_MEMBERSHIP_CLUSTER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "credentials.h"
#include "fs/state/member_names.h"
#include "fs/wire/command.h"

enum {
    CLUSTER_FIRST_ID = 1, /* of the node with which every cluster begins */
    CLUSTER_ADDRESS_BYTES = LIMIT_ADDRESS_BYTES + 1, /* "host:port" with its zero byte */
    CLUSTER_MEMBER_BYTES = 512,                      /* enough for an encoded member and its name */
    CLUSTER_BYTES = 8192 + LIMIT_MEMBERS * CLUSTER_MEMBER_BYTES,
};

struct cluster_settings {
    uint32_t ttl_ms;
    uint32_t election_ms;
    uint32_t heartbeat_ms;
    uint32_t max_drift_permille;
};

/* The term and the voters according to a node's own log. */
struct cluster_view {
    uint64_t term;
    uint32_t voters; /* how many there are; 0 if the node is none of them */
};

struct cluster_name {
    char text[LIMIT_MEMBER_NAME_BYTES + 1];
};

struct cluster_member {
    uint64_t id;       /* not 0 */
    uint64_t identity; /* of its data directory */
    /* `starts` counts the daemons that have voted or acknowledged anything with this directory, and
     * `last_start` is a random number that the last of them drew. If a hello has fewer starts than
     * the receiver has stored, or as many with another number, the sender has an older copy. */
    uint64_t starts;
    uint64_t last_start;
    /* 0 for the directory that has joined. A copy that replaces it gets a larger generation.
     * Generations are compared before `starts`, so the old original cannot catch up by restarting
     * often. */
    uint64_t generation;
    struct log_position progress;        /* the most that its pings have reported (rule C33) */
    bool learner;                        /* it never votes, and nobody connects to it */
    char address[CLUSTER_ADDRESS_BYTES]; /* of a learner: the host from which it connects */
};

struct cluster {
    uint64_t id; /* of this node */
    /* The format of the cluster, and so of all files in the data directory: see wire/format.h. It
     * is 0 until it is read from the log. cluster_encode() leaves it out. */
    uint32_t format;
    uint64_t number; /* random and not 0; identifies the cluster */
    struct peer_keys keys;
    struct cluster_settings settings;
    /* The TTL with which the cluster began. settings.ttl_ms is the present one. */
    uint32_t ttl_began_ms;
    char listen[CLUSTER_ADDRESS_BYTES];  /* empty: this node has no port yet */
    char address[CLUSTER_ADDRESS_BYTES]; /* where others reach that port; empty: as `listen` says */
    /* Of a learner: all addresses in its latest invitation, which it tries if no known member
     * answers. */
    char invited_at[LIMIT_INVITATION_ADDRESSES][CLUSTER_ADDRESS_BYTES];
    size_t invited_at_count;
    uint64_t session_boot; /* stands for the boot in which a session last began; 0: unknown */
    bool is_new;           /* this node has not made its log yet, so a missing one is no loss */
    bool removed;          /* this node is no longer a member */
    /* This data directory lacks what its node has confirmed to others, and must not be used. */
    bool outdated;
    bool is_copy;             /* see store/data_dir.h; each start finds that out anew */
    struct cluster_view view; /* only in hellos */
    size_t members_count;
    /* Sorted by id, including this node. The lists come last, so that unused items take no memory.
     */
    struct cluster_member members[LIMIT_MEMBERS];
    /* These include the other learners, which a learner does not have in `members`. */
    struct member_names names;
};

/* These two touch no unused member, as an initializer or an assignment would. */
void cluster_clear(struct cluster *cluster);
void cluster_copy(struct cluster *to, const struct cluster *from);
/* Whether `cluster` was changed after `copy` was made by cluster_copy(). */
bool cluster_has_changed(const struct cluster *cluster, const struct cluster *copy);
/* Begins the part of `cluster` that is sent to another node: its number and its settings, as those
 * of the member `id`. The caller adds the members. */
void cluster_begin_excerpt(const struct cluster *cluster, uint64_t id, struct cluster *ret_excerpt);

/* Random bytes for a new cluster. */
struct cluster_seed {
    uint64_t number;
    struct peer_key key;
};

/* Completes a cluster that has only settings and addresses: this node becomes its only member, and
 * it gets a number and a key. */
void cluster_begin(struct cluster *cluster, uint64_t identity, const struct cluster_seed *seed);

/* Encodes a cluster in at most CLUSTER_BYTES. Returns the length, or 0 if it does not fit. */
size_t cluster_encode(const struct cluster *cluster, char *buffer, size_t size);
/* Returns false unless the bytes are a valid cluster, whose members are sorted and include its own
 * id. `ret_cluster` is overwritten in either case. */
bool cluster_decode(struct span bytes, struct cluster *ret_cluster);

/* Whether no other node depends on this one, so that it may join anew. This is false for a learner
 * that has no log yet, because that learner has only just joined. */
bool cluster_can_be_left(const struct cluster *cluster);

/* The index of the first member whose id is not below this one. */
size_t cluster_lower_bound(const struct cluster *cluster, uint64_t id);
/* The index of a member, which must exist. */
size_t cluster_index(const struct cluster *cluster, uint64_t id);
/* Returns NULL if there is no such member. */
const struct cluster_member *cluster_member(const struct cluster *cluster, uint64_t id);
/* Whether this node is a learner. */
bool cluster_is_learner(const struct cluster *cluster);
/* The name of a node for messages, or its id while the name is not known. */
struct cluster_name cluster_name(const struct cluster *cluster, uint64_t id);

/* Hellos: see cluster_hello.c. Both functions overwrite `scratch`, which is too large for a stack.
 */

/* Encodes this node's description of itself for the member `to` in a hello, or in the answer to
 * one. Returns the length. */
size_t cluster_encode_hello(struct cluster *scratch, const struct cluster *cluster,
                            struct cluster_view view, uint64_t to,
                            char buffer[LIMIT_PEER_CARRIED_BYTES]);

enum cluster_verdict {
    CLUSTER_FINE = 1,
    /* The other node belongs to another cluster, or one of the two has another data directory than
     * the member whose id it uses, or both are copies. A learner also refuses a clone with a new
     * generation. */
    CLUSTER_REFUSED,
    /* The other node's data directory is an older copy. That node must be told, because it may have
     * no other way to find out. */
    CLUSTER_REFUSED_OUTDATED,
    CLUSTER_REFUSED_COPY, /* the other node is a copy, and its original runs */
    /* The other node claims to know of a later start of this node. See participation.h for the
     * consequences. */
    CLUSTER_OUTDATED,
};

/* How a node describes itself in a hello. */
struct cluster_sender {
    struct cluster_member member;
    bool is_copy;
    struct cluster_view view;
    bool knows_generation;                 /* the sender has stored the receiver's generation */
    struct log_position receiver_progress; /* as the sender remembers it */
};

/* Checks the description that the node `from` has sent. That node need not be a member yet.
 * `original_runs` means that another connection leads to a running node with that id, whose data
 * directory is no copy. Fills in `ret_sender` unless the verdict is REFUSED, and puts the reason
 * into `message` unless it is FINE. */
enum cluster_verdict cluster_check_hello(struct cluster *scratch, const struct cluster *cluster,
                                         uint64_t from, bool original_runs, struct span description,
                                         struct cluster_sender *ret_sender, char *message,
                                         size_t size);

#endif
