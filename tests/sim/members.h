/* The operator who changes the members of a cluster of nodes, and the oracles of rule C15. */
#ifndef TESTS_SIM_MEMBERS_H
#define TESTS_SIM_MEMBERS_H

#include "server_node.h"

/* Turns a change that faults.c has drawn into a command at this server. Returns false if there is
 * none. */
bool members_operate(struct server *server, const struct raft_change *change,
                     struct command *ret_command);

/* Whether one of the two servers knows the other's address and would be accepted by it. */
bool members_connect(const struct server *one, const struct server *other);
/* Whether the server has a record by which the member `id` will be removed. */
bool members_is_to_leave(const struct server *server, uint64_t id);
/* Whether the server's record was deleted. The server may not know that yet. */
bool members_has_left(const struct server *server);

/* A command was applied to `table` as the entry `index`, for the first time in the cluster. */
void oracle_member_command(struct sim *sim, const struct lock_table *table, uint64_t index,
                           const struct command *command, int error);
/* A server receives a message, writes an entry to its log, or sends a message of a session. */
void oracle_member_received(const struct server *server, const struct raft_message *message);
void oracle_member_entry(const struct server *server, uint64_t index,
                         const struct raft_entry *entry);
void oracle_member_logged(const struct server *server, struct span bytes);
void oracle_member_answer(const struct server *server, uint64_t to, struct span bytes);
/* Whether Raft's configuration agrees with the member records, after the faults have ended. */
bool oracle_members_settled(struct sim *sim, char *ret_why, size_t why_size);

#endif
