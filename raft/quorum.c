/* Computes majorities among the voters of the latest configuration (thesis 3.4, 4.1). */
#include "internal.h"

static size_t majority(const struct raft *raft)
{
    return raft->voters_count / 2 + 1;
}

bool raft__has_majority(const struct raft *raft, bool (*has)(const struct raft *, size_t))
{
    size_t count = 0;

    for (size_t i = 0; i < raft->voters_count; i++)
        count += has(raft, raft->voters[i]);
    return count >= majority(raft);
}

bool raft__has_all(const struct raft *raft, bool (*has)(const struct raft *, size_t))
{
    for (size_t i = 0; i < raft->voters_count; i++)
        if (!has(raft, raft->voters[i]))
            return false;
    return raft__has_majority(raft, has);
}

uint64_t raft__majority_reached(const struct raft *raft,
                                uint64_t (*get)(const struct raft *, size_t))
{
    return raft__majority_reached_with(raft, get, NULL);
}

uint64_t raft__majority_reached_with(const struct raft *raft,
                                     uint64_t (*get)(const struct raft *, size_t),
                                     const struct raft__peer *ahead)
{
    uint64_t sorted[RAFT_VOTERS_MAX] = {0}; /* in descending order */

    for (size_t count = 0; count < raft->voters_count; count++) {
        const size_t i = raft->voters[count];
        size_t at = count;
        const uint64_t number = &raft->peers[i] == ahead ? UINT64_MAX : get(raft, i);
        for (; at > 0 && sorted[at - 1] < number; at--)
            sorted[at] = sorted[at - 1];
        sorted[at] = number;
    }
    return raft->voters_count == 0 ? 0 : sorted[majority(raft) - 1];
}
