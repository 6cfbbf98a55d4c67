/*
 * What a data directory knows of its cluster before it has read its log: the id of this node, the
 * key, the settings, and the members to connect to. It is kept in the file `cluster`, which only
 * its owner can read and which is always replaced as a whole.
 */
#ifndef FS_NET_CLUSTER_H
#define FS_NET_CLUSTER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "fs/wire/command.h"
#include "peer_key.h"

enum {
    CLUSTER_FIRST_ID = 1, /* of the node with which every cluster begins */
    CLUSTER_ADDRESS_BYTES = LIMIT_ADDRESS_BYTES + 1, /* "host:port" with its zero byte */
    CLUSTER_BYTES = 44 << 10,                        /* of one that is encoded */
};

struct cluster_settings {
    uint32_t ttl_ms;
    uint32_t election_ms;
    uint32_t heartbeat_ms;
    uint32_t max_drift_permille;
};

/* What the log of a node says, as far as it has one. */
struct cluster_view {
    uint64_t term;
    uint32_t voters; /* how many there are */
};

struct cluster_name {
    char text[LIMIT_MEMBER_NAME_BYTES + 1];
};

struct cluster_member {
    uint64_t id;       /* not 0 */
    uint64_t identity; /* of its data directory */
    /* How many daemons have voted or confirmed anything with this directory, and a random number of
     * the last one. A node that knows of a later start than the one that is speaking knows that it
     * speaks with an older copy. */
    uint64_t starts;
    uint64_t last_start;
    /* 0 for the directory that has joined. A copy that takes its place has a larger one, which
     * counts before `starts`: the old original cannot catch up by starting again and again. */
    uint64_t generation;
    bool learner; /* it never votes, so other learners do not connect to it */
    char address[CLUSTER_ADDRESS_BYTES];
    /* For messages, from its record; empty until that is applied. cluster_encode() leaves it out.
     */
    struct cluster_name name;
};

struct cluster {
    uint64_t id; /* of this node */
    /* That of the cluster, and so of all files in the data directory: see wire/format.h. 0: the log
     * has not said it yet. cluster_encode() leaves it out. */
    uint32_t format;
    uint64_t number; /* random, not 0: by it members recognize their cluster */
    struct peer_keys keys;
    struct cluster_member members[LIMIT_MEMBERS]; /* by their ids, including this node */
    size_t members_count;
    struct cluster_settings settings;
    /* The TTL with which the cluster began. settings.ttl_ms is the present one. */
    uint32_t ttl_began_ms;
    char listen[CLUSTER_ADDRESS_BYTES];  /* empty: this node has no port yet */
    char address[CLUSTER_ADDRESS_BYTES]; /* where others reach that port; empty: as `listen` says */
    bool is_new;  /* this node has not made its log yet, so a missing one is no loss */
    bool removed; /* this node is no longer a member */
    /* This data directory lacks what its node has confirmed to others, and must not be used. */
    bool outdated;
    bool is_copy;             /* see store/data_dir.h; each start finds that out anew */
    struct cluster_view view; /* only in hellos */
};

/* Makes a cluster that has only settings and addresses a new one of this node, with a number and a
 * key of its own. Returns 0 or a negative errno. */
int cluster_begin(struct cluster *cluster, uint64_t identity);

/* Read and write the file `cluster` in the data directory `directory`. Both block, and return 0 or
 * a negative errno: -ENOENT if there is none, -EPROTO if this daemon does not know the format of
 * the data, which is then in `ret_cluster`, -EBADMSG if the file is damaged. A stored file survives
 * a loss of power, as a whole. */
int cluster_load(int directory, struct cluster *ret_cluster);
int cluster_store(int directory, const struct cluster *cluster);

/* The same as bytes, at most CLUSTER_BYTES. Returns the length; 0 if it does not fit. */
size_t cluster_encode(const struct cluster *cluster, char *buffer, size_t size);
/* Returns false if these bytes are no cluster, with its members in order and this node among them.
 */
bool cluster_decode(struct span bytes, struct cluster *ret_cluster);

/* Whether no other node depends on this one, so that it may join another cluster. */
bool cluster_can_be_left(const struct cluster *cluster);

/* Whether both are equal in everything. */
bool cluster_equal(const struct cluster *a, const struct cluster *b);

/* The index of the first member whose id is not below this one. */
size_t cluster_place(const struct cluster *cluster, uint64_t id);
/* Returns NULL if there is no such member. */
const struct cluster_member *cluster_member(const struct cluster *cluster, uint64_t id);
/* What messages call a node: its name, or its id while that is not known. */
struct cluster_name cluster_name(const struct cluster *cluster, uint64_t id);

/* Hellos: see cluster_hello.c. */

/* Encodes what this node tells the member `to` in a hello, or in the answer to one. Returns the
 * length. */
size_t cluster_say(const struct cluster *cluster, struct cluster_view view, uint64_t to,
                   char buffer[LIMIT_PEER_CARRIED_BYTES]);

enum cluster_verdict {
    CLUSTER_FINE = 1,
    /* The other node belongs to another cluster, or one of the two has another data directory than
     * the member whose id it uses, or both are copies. */
    CLUSTER_REFUSED,
    /* Its data directory is an older copy. It must be told, because it may have no other way to
     * find out. */
    CLUSTER_REFUSED_OUTDATED,
    CLUSTER_REFUSED_COPY, /* it is a copy, and its original runs */
    /* It claims to know of a later start of this node. standing.h says what follows from that. */
    CLUSTER_OUTDATED,
};

/* How a node describes itself in a hello. */
struct cluster_speaker {
    struct cluster_member member;
    bool is_copy;
    struct cluster_view view;
    bool knows_generation; /* of the node that judges the hello */
};

/* Judges what the node `from` says, which need not be among the members yet. `original_runs`:
 * another connection leads to a running node with that id, whose data directory is no copy. Fills
 * in `ret_speaker` if the verdict is FINE; else `message` has a sentence. */
enum cluster_verdict cluster_hear(const struct cluster *cluster, uint64_t from, bool original_runs,
                                  struct span said, struct cluster_speaker *ret_speaker,
                                  char *message, size_t size);

#endif
