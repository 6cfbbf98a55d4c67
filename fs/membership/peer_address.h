/*
 * Parses and classifies node addresses of the form HOST:PORT, with IPv6 addresses in brackets. This
 * does no I/O.
 */
#ifndef FS_MEMBERSHIP_PEER_ADDRESS_H
#define FS_MEMBERSHIP_PEER_ADDRESS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum {
    PEER_HOST_BYTES = 253,
    /* The size as text: the host, brackets, a colon, five digits and a terminating NUL. */
    PEER_ADDRESS_BYTES = PEER_HOST_BYTES + 9,
};

struct peer_address {
    char host[PEER_HOST_BYTES + 1]; /* an address without brackets, or a name */
    uint16_t port;                  /* when listening, 0 lets the kernel choose */
};

/* Parses HOST:PORT. Returns 0, or -EINVAL with an explanation in `message`. */
int peer_address_parse(const char *text, struct peer_address *ret_address, char *message,
                       size_t size);

void peer_address_format(const struct peer_address *address, char buffer[PEER_ADDRESS_BYTES]);

/* Whether the host is a wildcard (0.0.0.0 or ::), which other nodes cannot connect to. */
bool peer_address_is_any(const struct peer_address *address);

/* Whether the host is a name, which may stand for several machines. */
bool peer_address_is_name(const struct peer_address *address);

/* Whether the host is a loopback address or "localhost". Names are not resolved. */
bool peer_address_is_loopback(const struct peer_address *address);

#endif
