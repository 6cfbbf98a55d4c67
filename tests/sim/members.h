/*
 * A simulated operator who adds and removes nodes, and the oracles that check these membership
 * changes (rule C15).
 */
#ifndef TESTS_SIM_MEMBERS_H
#define TESTS_SIM_MEMBERS_H

#include "server_node.h"

/* Translates a randomly chosen membership change into an operator's command for this server.
 * Returns false if there is no command to send. */
bool members_operate(struct server *server, const struct raft_change *change,
                     struct command *ret_command);

/* Whether one of the two servers knows the other's address and would be accepted by it. */
bool members_connect(const struct server *one, const struct server *other);
/* Returns true if this server's lock table says that the member `id` is about to be removed. */
bool members_is_to_leave(const struct server *server, uint64_t id);
/* Returns true if the cluster has deleted the server's member record. The server may not know that
 * yet. */
bool members_has_left(const struct server *server);

/* Checks the command of entry `index`, which has just been applied for the first time in the
 * cluster. */
void oracle_member_command(struct sim *sim, const struct lock_table *table, uint64_t index,
                           const struct command *command, int error);
/* Called when a server receives a Raft message, writes a log entry or sends a session message. */
void oracle_member_received(const struct server *server, const struct raft_message *message);
void oracle_member_entry(const struct server *server, uint64_t index,
                         const struct raft_entry *entry);
void oracle_member_logged(const struct server *server, struct span bytes);
void oracle_member_answer(const struct server *server, uint64_t to, struct span bytes);
/* Whether Raft's configuration agrees with the member records, after the faults have ended. */
bool oracle_members_settled(struct sim *sim, char *ret_why, size_t why_size);

#endif
