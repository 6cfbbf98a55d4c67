/*
 * Checks that the history of one lock file is linearizable.
 *
 * A grant, or a read of whether the file exists, must take effect between its request and its
 * reply. A release may take effect at any time after its request, except that reads on the same
 * node must see it at once. The checker tracks every state that the file could be in, each with the
 * set of operations that have taken effect (Wing and Gong's algorithm, with Lowe's just-in-time
 * linearization). A file that exceeds the limits below is skipped, and counted as such.
 *
 * An operation that never gets a reply stays open for ever, and may or may not take effect. Two
 * rules keep this from multiplying the states. If two states differ only in such operations, only
 * the one that has used fewer is kept. And interchangeable claims of one node are always granted in
 * order.
 */
#ifndef TESTS_SIM_LINEAR_H
#define TESTS_SIM_LINEAR_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum {
    LINEAR_CHANGES = 64,  /* grants and releases that may or may not have taken effect */
    LINEAR_READS = 16,    /* reads that wait for their reply */
    LINEAR_CLAIMS = 60,   /* claims in the whole history of one file */
    LINEAR_STATES = 4096, /* possible states at a time */
};

struct linear_state {
    uint8_t holder;           /* number of the current claim plus 1; 0: the file is free */
    uint64_t done;            /* bit set of the changes that have taken effect */
    uint32_t present, absent; /* bit sets of the reads that could return each result */
};

struct linear {
    bool over; /* the file is no longer checked */
    bool skipped;
    uint64_t free; /* bit set of optional changes: releases and unanswered grants */
    unsigned claims;
    uint64_t claim_node[LINEAR_CLAIMS];
    bool claim_closed[LINEAR_CLAIMS]; /* the claim's node must treat it as ended */
    bool claim_lost[LINEAR_CLAIMS];   /* the claim's node may treat it as ended */
    struct linear_change {
        bool used;
        bool ends;
        uint8_t claim;
    } changes[LINEAR_CHANGES];
    struct linear_read {
        bool used;
        uint64_t node;
        /* Claims that the reader's node closed before the read (`going`: during it). */
        uint64_t gone;
        uint64_t going;
    } reads[LINEAR_READS];
    struct linear_pair {
        uint8_t claim; /* a claim whose request is never answered */
        uint64_t granted, ended;
        int earlier; /* index of an earlier, interchangeable pair, or -1 */
    } pairs[LINEAR_CHANGES];
    unsigned pairs_count;
    size_t count;
    struct linear_state *states, *more;
};

void linear_begin(struct linear *linear);
void linear_destroy(struct linear *linear);

/* Records a request to acquire the file. Returns the claim's number, or -1 if the file is no longer
 * checked. */
int linear_asks(struct linear *linear, uint64_t node);
/* These record the reply, and return false if the history is no longer linearizable. */
bool linear_granted(struct linear *linear, int claim);
bool linear_not_granted(struct linear *linear, int claim);
/* Records that the claim may end from now on. `closed` means that its own node ends it. If the
 * request has no reply yet, the claim may still be granted first. */
void linear_ends(struct linear *linear, int claim, bool closed);

/* Records that the request will never get a reply, so its claim may begin and end at any time. */
void linear_unanswered(struct linear *linear, int claim);

/* Records that the claim's node knows it is lost. Other nodes may still see the claim for a
 * while. */
void linear_lost(struct linear *linear, int claim);
/* Records a restart of `node`. Claims that it had closed may be visible there again until they are
 * released. */
void linear_node_gone(struct linear *linear, uint64_t node);

/* Records the start of a read. Returns its number, or -1 if the file is no longer checked. */
int linear_begin_read(struct linear *linear, uint64_t node);
bool linear_seen(struct linear *linear, int read, bool present);
void linear_not_seen(struct linear *linear, int read);

#endif
