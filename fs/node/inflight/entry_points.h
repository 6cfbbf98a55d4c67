/*
 * The functions of this folder that fs/node/node.c calls directly. Most of its other calls go
 * through fs/node/requests/requests.h.
 */
#ifndef FS_NODE_INFLIGHT_ENTRY_POINTS_H
#define FS_NODE_INFLIGHT_ENTRY_POINTS_H

#include "command_context.h"

/* Replies to the granted requests that were waiting for a lease renewal, if the lease now covers
 * their claims. */
void requests_answer_granted(struct requests *requests);
/* Passes the TTLs of all held and requested claims to the session, so that it renews the lease
 * often enough. */
void requests_note_ttls(struct requests *requests);
/* Ends the claims whose lease has run out, unless their holder is paused or about to be. Also ends
 * the claims that were taken away and have been withheld from others for long enough. Returns
 * whether any handle still holds a claim. */
bool requests_lose_uncovered(struct requests *requests);

#endif
