/* Tests that histograms count values correctly and are written in Prometheus' text format. */
#include "fs/base/histogram.h"

#include <string.h>

#include "tests/lib/tap.h"

int main(void)
{
    static char buffer[4096];
    struct text text = {.data = buffer, .size = sizeof buffer - 1};
    struct histogram histogram = {.sum_us = 0};
    histogram_add(&histogram, 0);
    histogram_add(&histogram, 100);
    histogram_add(&histogram, 101);
    histogram_add(&histogram, 3600000000);
    histogram_add(&histogram, 3600000001);
    histogram_write(&histogram, "lockfs_test_seconds", "What it is.", &text);
    tap_ok(strncmp(buffer,
                   "# HELP lockfs_test_seconds What it is.\n"
                   "# TYPE lockfs_test_seconds histogram\n"
                   "lockfs_test_seconds_bucket{le=\"0.0001\"} 2\n"
                   "lockfs_test_seconds_bucket{le=\"0.0002\"} 3\n",
                   150) == 0,
           "a bucket counts the values up to its bound");
    tap_ok(strstr(buffer, "{le=\"600\"} 3\n") && strstr(buffer, "{le=\"3600\"} 4\n"),
           "the last buckets have the right counts");
    tap_ok(strstr(buffer, "{le=\"+Inf\"} 5\n"
                          "lockfs_test_seconds_sum 7200.000202\n"
                          "lockfs_test_seconds_count 5\n"),
           "+Inf counts all values, and the sum is right");
    return tap_done();
}
