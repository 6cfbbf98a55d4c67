/* The round-trip time of a TCP connection, as measured by the kernel. */
#ifndef FS_IO_NET_ROUND_TRIP_H
#define FS_IO_NET_ROUND_TRIP_H

#include <stdint.h>

/* Times in microseconds; 0 means unknown. */
struct round_trip {
    uint32_t smoothed_us; /* includes queueing and delayed ACKs */
    uint32_t shortest_us; /* the minimum over the last few minutes */
};

struct round_trip round_trip_of(int socket);

#endif
