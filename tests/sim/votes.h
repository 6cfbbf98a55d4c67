/*
 * The profile `votes`: servers stop, stay away and return, and oracles check how the leader moves
 * votes between voters and spares (rule C23).
 */
#ifndef TESTS_SIM_VOTES_H
#define TESTS_SIM_VOTES_H

#include "server_node.h"

/* Sets the host name and the zone in the configuration of a starting server. */
void votes_configure(const struct server *server, struct node_config *config);
/* Chooses the operator's next command for a leader. Returns false if there is none. */
bool votes_operate(struct server *server, const struct raft_change *change,
                   struct command *ret_command);
/* Injects a fault: stops one, several or all servers, or makes one unavailable for a while. */
void votes_strike(struct sim *sim);
/* Ends a server that was told to stop, when its drain is over or has taken too long. */
void votes_end_stop(struct server *server);

/* Called when a server receives a Raft message, and when it writes a log entry. */
void oracle_votes_received(const struct server *server, const struct raft_message *message);
void oracle_votes_entry(const struct server *server, const struct raft_entry *entry);
/* After the faults have ended, describes what is wrong with the set of voters, or returns NULL. */
const char *oracle_votes_unsettled(const struct server *leader);

#endif
