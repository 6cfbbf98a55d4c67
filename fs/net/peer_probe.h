/*
 * Checks that a joining node can be reached. That node opens a plain listening socket, and the
 * member that it asks sends a probe there: the member connects, and sends the identity of the node.
 * A connection alone would prove nothing, since behind NAT the address may lead to another machine.
 */
#ifndef FS_NET_PEER_PROBE_H
#define FS_NET_PEER_PROBE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Sends a probe to HOST:PORT in the background. Only the other side learns the result. Does nothing
 * while LIMIT_PEER_PROBES others are under way. */
void peer_probe_send(const char *address, uint64_t identity);

struct peer_probe_listener;

/* Listens at HOST:PORT for a probe with this identity. Returns NULL with a sentence in
 * `message`. */
struct peer_probe_listener *peer_probe_listen(const char *address, uint64_t identity, char *message,
                                              size_t size);
/* Reads the probes that have arrived, without blocking. Returns true once the right one has
 * come. */
bool peer_probe_poll(struct peer_probe_listener *listener);
/* NULL is allowed. */
void peer_probe_close(struct peer_probe_listener *listener);

#endif
