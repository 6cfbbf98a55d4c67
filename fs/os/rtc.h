/*
 * Notices that a virtual machine was paused (rule C2). All clocks of its kernel miss the pause, but
 * the hardware clock (RTC) follows the host. It counts whole seconds, so a pause of less than about
 * three seconds may go unnoticed.
 */
#ifndef FS_OS_RTC_H
#define FS_OS_RTC_H

#include <stdint.h>

/* The last reading; all zeros at first. It passes from one server to the next, so the fields never
 * change. */
struct rtc_watch {
    int64_t rtc_ms;    /* 0: there is no reading */
    int64_t wall_ms;   /* clock_wall_ms() at that time */
    uint64_t clock_ms; /* clock_ms() just before it */
    uint64_t cost_us;  /* how long the last attempt took */
    uint64_t next_ms;  /* when the next one is due */
};

/* Reads the RTC if that is due at `now_ms`, a time of clock_ms(). Returns the longest time for
 * which the machine can have been paused since the last reading, or 0 if no pause shows, or there
 * is no RTC. */
uint64_t rtc_check_pause(struct rtc_watch *watch, uint64_t now_ms);

#endif
