/* The profile `votes`: servers stop, are away and come back, and the oracles of rule C23. */
#ifndef TESTS_SIM_VOTES_H
#define TESTS_SIM_VOTES_H

#include "server_node.h"

/* Names the host and the zone of a server that starts. */
void votes_configure(const struct server *server, struct node_config *config);
/* Draws the operator's next command at a leader. Returns false if there is none. */
bool votes_operate(struct server *server, const struct raft_change *change,
                   struct command *ret_command);
/* Stops one server, several or all, or lets one be away. */
void votes_strike(struct sim *sim);
/* Ends a server that was told to stop, when its drain is over or has taken too long. */
void votes_end_stop(struct server *server);

/* A server receives a message, or writes an entry to its log. */
void oracle_votes_received(const struct server *server, const struct raft_message *message);
void oracle_votes_entry(const struct server *server, const struct raft_entry *entry);
/* After the faults have ended, describes what is wrong with the set of voters, or returns NULL. */
const char *oracle_votes_unsettled(const struct server *leader);

#endif
