/* The round trips of a TCP connection, as the kernel has measured them. */
#ifndef FS_NET_ROUND_TRIP_H
#define FS_NET_ROUND_TRIP_H

#include <stdint.h>

/* 0: unknown. */
struct round_trip {
    uint32_t smoothed_us; /* includes queues and delayed acknowledgements */
    uint32_t shortest_us; /* of the last minutes */
};

struct round_trip round_trip_of(int socket);

#endif
