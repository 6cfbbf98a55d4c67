/* Histograms of durations, and their output in the Prometheus text format. */
#include "histogram.h"

/* The upper bounds of the buckets. They cover everything from a write to a fast disk to a backup
 * that holds a lock overnight. */
static const struct {
    uint64_t us;
    const char *seconds;
} bounds[HISTOGRAM_BOUNDS] = {
    {100, "0.0001"},  {200, "0.0002"},  {500, "0.0005"},    {1000, "0.001"},      {2000, "0.002"},
    {5000, "0.005"},  {10000, "0.01"},  {20000, "0.02"},    {50000, "0.05"},      {100000, "0.1"},
    {200000, "0.2"},  {500000, "0.5"},  {1000000, "1"},     {2000000, "2"},       {5000000, "5"},
    {10000000, "10"}, {60000000, "60"}, {600000000, "600"}, {3600000000, "3600"},
};

void histogram_add(struct histogram *histogram, uint64_t us)
{
    size_t i = 0;
    while (i < HISTOGRAM_BOUNDS && us > bounds[i].us)
        i++;
    histogram->counts[i]++;
    histogram->sum_us += us;
}

static void add_line(struct text *text, const char *name, const char *end, uint64_t value)
{
    text_string(text, name);
    text_string(text, end);
    text_string(text, " ");
    text_number(text, value);
    text_string(text, "\n");
}

void histogram_write(const struct histogram *histogram, const char *name, const char *help,
                     struct text *text)
{
    const char *const head[] = {"# HELP ", name, " ", help, "\n# TYPE ", name, " histogram\n"};
    uint64_t count = 0;
    for (size_t i = 0; i < sizeof head / sizeof head[0]; i++)
        text_string(text, head[i]);
    for (size_t i = 0; i <= HISTOGRAM_BOUNDS; i++) {
        count += histogram->counts[i];
        text_string(text, name);
        text_string(text, "_bucket{le=\"");
        text_string(text, i < HISTOGRAM_BOUNDS ? bounds[i].seconds : "+Inf");
        add_line(text, "", "\"}", count);
    }
    text_string(text, name);
    text_string(text, "_sum ");
    text_micros(text, histogram->sum_us);
    text_string(text, "\n");
    add_line(text, name, "_count", count);
}
