/*
 * Checks that the history of one file is linearizable. Grants, and reads of whether the file
 * exists, take effect between their request and their reply, in true time. A release takes
 * effect at any time after its request, but at once for reads on the same node.
 *
 * The checker keeps every state that the file may be in, with the operations that have taken
 * effect in it (Wing and Gong; Lowe's just-in-time linearization). If a file exceeds the limits
 * below, it is skipped and counted.
 *
 * An operation without a reply stays open for ever, and may or may not take effect. Two rules
 * keep the states few. Of two states that differ only in such operations, the one that has used
 * fewer stands for both. Interchangeable claims of one node are used in order.
 */
#ifndef TESTS_SIM_LINEAR_H
#define TESTS_SIM_LINEAR_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum {
    LINEAR_CHANGES = 64,  /* grants and releases whose effect is still open */
    LINEAR_READS = 16,    /* reads without a reply */
    LINEAR_CLAIMS = 60,   /* of one file, ever */
    LINEAR_STATES = 4096, /* possible states at a time */
};

struct linear_state {
    uint8_t holder;           /* the claim's number plus 1; 0: nobody */
    uint64_t done;            /* changes that took effect */
    uint32_t present, absent; /* reads that may have had this result */
};

struct linear {
    bool over; /* the file is no longer checked */
    bool skipped;
    uint64_t free; /* changes that may be left out: ends, and grants that are never answered */
    unsigned claims;
    uint64_t claim_node[LINEAR_CLAIMS];
    bool claim_closed[LINEAR_CLAIMS]; /* its node must treat it as ended */
    bool claim_lost[LINEAR_CLAIMS];   /* its node may treat it as ended */
    struct linear_change {
        bool used;
        bool ends;
        uint8_t claim;
    } changes[LINEAR_CHANGES];
    struct linear_read {
        bool used;
        uint64_t node;
        uint64_t gone; /* claims that its node had closed before the read; `going`: during it */
        uint64_t going;
    } reads[LINEAR_READS];
    struct linear_pair {
        uint8_t claim; /* that is never answered */
        uint64_t granted, ended;
        int earlier; /* an interchangeable earlier pair; -1: none */
    } pairs[LINEAR_CHANGES];
    unsigned pairs_count;
    size_t count;
    struct linear_state *states, *more;
};

void linear_begin(struct linear *linear);
void linear_destroy(struct linear *linear);

/* Begins a request for the file. Returns the claim's number, or -1 if checking is over. */
int linear_asks(struct linear *linear, uint64_t node);
/* These record the reply, and return false if the history is no longer linearizable. */
bool linear_granted(struct linear *linear, int claim);
bool linear_not_granted(struct linear *linear, int claim);
/* The claim may end from now on; `closed` means that its own node ends it. A request without a
 * reply may still be granted before that. */
void linear_ends(struct linear *linear, int claim, bool closed);

/* The request will never get a reply. It may be granted, and end, at any time. */
void linear_unanswered(struct linear *linear, int claim);

/* The claim's node knows that it is lost. Other nodes may still see it for a while. */
void linear_lost(struct linear *linear, int claim);
/* A node restarts. Claims that it had closed may be visible there again until they are released. */
void linear_node_gone(struct linear *linear, uint64_t node);

/* Begins a read. Returns its number, or -1 if checking is over. */
int linear_begin_read(struct linear *linear, uint64_t node);
bool linear_seen(struct linear *linear, int read, bool present);
void linear_not_seen(struct linear *linear, int read);

#endif
