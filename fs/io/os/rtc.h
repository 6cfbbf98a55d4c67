/*
 * Detects that a virtual machine has been paused, in which case its leases may have expired
 * unnoticed (rule C2). All of the guest kernel's clocks stop during a pause, but the hardware clock
 * (RTC) follows the host. The RTC counts whole seconds, so a pause shorter than about three seconds
 * may go undetected.
 */
#ifndef FS_IO_OS_RTC_H
#define FS_IO_OS_RTC_H

#include <stdint.h>

/* The most recent RTC reading; initialize it to zeros. A live restart passes this struct to the
 * next worker, so its layout must never change. */
struct rtc_watch {
    int64_t rtc_ms;    /* time shown by the RTC; 0 if it has not been read yet */
    int64_t wall_ms;   /* clock_wall_ms() at the time of the reading */
    uint64_t clock_ms; /* clock_ms() just before the reading */
    uint64_t cost_us;  /* how long the last attempt to read the RTC took */
    uint64_t next_ms;  /* clock_ms() at which the next reading is due */
};

/* Reads the RTC if a reading is due at `now_ms`, a value of clock_ms(). Returns an upper bound, in
 * milliseconds, on how long the machine was paused since the previous reading. Returns 0 if no
 * pause was detected or there is no RTC. */
uint64_t rtc_check_pause(struct rtc_watch *watch, uint64_t now_ms);

#endif
