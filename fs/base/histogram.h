/* Fixed-size histograms of durations, for Prometheus metrics. */
#ifndef FS_BASE_HISTOGRAM_H
#define FS_BASE_HISTOGRAM_H

#include "text.h"

enum { HISTOGRAM_BOUNDS = 19 };

/* A zeroed struct is an empty histogram. */
struct histogram {
    /* Samples per bucket (not cumulative). The last bucket has no upper bound. */
    uint64_t counts[HISTOGRAM_BOUNDS + 1];
    uint64_t sum_us;
};

/* Counts one duration, given in microseconds. */
void histogram_add(struct histogram *histogram, uint64_t us);

/* Appends the histogram to `text` in the Prometheus text format. `name` must end in "_seconds". */
void histogram_write(const struct histogram *histogram, const char *name, const char *help,
                     struct text *text);

#endif
