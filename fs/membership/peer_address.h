/* The address of a node: HOST:PORT, with an IPv6 address in brackets. No I/O. */
#ifndef FS_MEMBERSHIP_PEER_ADDRESS_H
#define FS_MEMBERSHIP_PEER_ADDRESS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum {
    PEER_HOST_BYTES = 253,
    /* As text: brackets, a colon, five digits and a zero byte. */
    PEER_ADDRESS_BYTES = PEER_HOST_BYTES + 9,
};

struct peer_address {
    char host[PEER_HOST_BYTES + 1]; /* an address without brackets, or a name */
    uint16_t port;                  /* 0: the kernel chooses one, when listening */
};

/* Returns 0, or -EINVAL with a sentence in `message`. */
int peer_address_parse(const char *text, struct peer_address *ret_address, char *message,
                       size_t size);

void peer_address_format(const struct peer_address *address, char buffer[PEER_ADDRESS_BYTES]);

/* Whether it stands for all addresses of a machine, so that nobody can connect to it. */
bool peer_address_is_any(const struct peer_address *address);

/* Whether the host is a name, which may stand for several machines. */
bool peer_address_is_name(const struct peer_address *address);

/* Whether only this machine can reach it. Names are not resolved. */
bool peer_address_is_loopback(const struct peer_address *address);

#endif
