/* Tests whether a process counts as started after a claim, also when PIDs wrap around. */
#include "fs/io/mount/claim_relation.h"
#include "tests/lib/tap.h"

int main(void)
{
    enum { TICK = 1000 };
    static const struct {
        uint32_t last_pid;
        uint32_t pid;
        uint64_t start;
        bool is_later;
        const char *what;
    } rows[] = {
        {500, 600, TICK - 1, false, "of an earlier tick"},
        {500, 400, TICK + 1, true, "of a later tick"},
        {500, 500, TICK, false, "with the last PID"},
        {500, 501, TICK, true, "with the next PID"},
        {32767, 300, TICK, true, "from just after a wraparound"},
        {300, 32767, TICK, false, "from just before a wraparound"},
        {0, 32767, TICK, true, "of the same tick, without a last PID,"},
    };
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++)
        tap_equal(
            fork_moment_precedes((struct fork_moment){TICK, rows[i].last_pid},
                                 &(struct process){.pid = rows[i].pid, .start = rows[i].start}),
            rows[i].is_later, "a process %s counts as %s", rows[i].what,
            rows[i].is_later ? "later" : "earlier");
    return tap_done();
}
