/*
 * Reads a socket's round-trip times from the kernel. This is a separate file because it needs the
 * kernel's struct tcp_info, which conflicts with the C library's shorter one that libuv includes.
 */
#include "round_trip.h"

#include <linux/tcp.h>
#include <netinet/in.h>
#include <sys/socket.h>

struct round_trip round_trip_of(int socket)
{
    struct tcp_info info = {.tcpi_rtt = 0};
    socklen_t len = sizeof info;
    if (getsockopt(socket, IPPROTO_TCP, TCP_INFO, &info, &len) < 0 || !info.tcpi_rtt)
        return (struct round_trip){0, 0};
    return (struct round_trip){info.tcpi_rtt, info.tcpi_min_rtt};
}
