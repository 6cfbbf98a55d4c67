/*
 * Checks that a joining node is reachable. That node opens a plain listening socket, and the
 * admitting member probes it by connecting and sending the node's identity. A successful connect
 * alone would prove nothing, because behind NAT the address may lead to another machine.
 */
#ifndef FS_IO_NET_PEER_PROBE_H
#define FS_IO_NET_PEER_PROBE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Sends a probe to HOST:PORT in the background. Only the receiver learns the result. Does nothing
 * while LIMIT_PEER_PROBES other probes are in flight. */
void peer_probe_send(const char *address, uint64_t identity);

struct peer_probe_listener;

/* Listens at HOST:PORT for a probe with this identity. On failure, returns NULL with an explanation
 * in `message`. */
struct peer_probe_listener *peer_probe_listen(const char *address, uint64_t identity, char *message,
                                              size_t size);
/* Reads the probes that have arrived, without blocking. Returns true once a probe with the expected
 * identity has arrived. */
bool peer_probe_poll(struct peer_probe_listener *listener);
/* Closes and frees the listener, which may be NULL. */
void peer_probe_close(struct peer_probe_listener *listener);

#endif
