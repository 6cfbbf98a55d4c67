/*
 * Maintains the log's summary: the latest term and vote, and the high-water mark, which is the
 * furthest position that the log has reached. It is stored twice in each segment's header block, so
 * that it survives the loss of the last records.
 */
#include "wal_internal.h"

#include <string.h>

#include "disk_format.h"

enum {
    COPY_BYTES = 48,
    /* The two copies lie on either side of a sector boundary, and not in the header's sector. */
    FIRST_COPY_AT = 1024 - COPY_BYTES,
};

static void note_state(struct wal__summary *summary, uint64_t term, uint64_t vote)
{
    if (term > summary->term || (term == summary->term && vote)) {
        summary->term = term;
        summary->vote = vote;
    }
}

/* Updates the summary for one record. An entry from an older term also raises the high-water index,
 * because this node may acknowledge it to a leader. */
void wal__summarize(struct wal__summary *summary, const struct wal__record *record)
{
    struct log_position *high_water = &summary->high_water;

    if (record->kind == WAL__STATE)
        note_state(summary, record->term, record->vote);
    else if (record->term > high_water->term)
        *high_water = (struct log_position){record->index, record->term};
    else if (record->index > high_water->index)
        high_water->index = record->index;
}

void wal__merge_summary(struct wal__summary *summary, const struct wal__summary *other)
{
    const struct log_position own = summary->high_water;
    const struct log_position its = other->high_water;

    note_state(summary, other->term, other->vote);
    if (log_position_is_later(its, own))
        summary->high_water = its;
}

int wal__write_summary(const struct disk *disk, const struct wal__segment *segment,
                       const struct wal__summary *summary)
{
    char bytes[2 * COPY_BYTES] = {0};

    put64(bytes + 8, segment->mark);
    put64(bytes + 16, summary->term);
    put64(bytes + 24, summary->vote);
    put64(bytes + 32, summary->high_water.index);
    put64(bytes + 40, summary->high_water.term);
    put32(bytes, crc32c(0, bytes + 4, COPY_BYTES - 4));
    memcpy(bytes + COPY_BYTES, bytes, COPY_BYTES);
    return disk->write(disk->context, segment->file, bytes, sizeof bytes, FIRST_COPY_AT);
}

bool wal__read_summary(char *header_block, uint64_t mark, struct wal__summary *summary)
{
    bool is_readable = false;

    for (size_t copy = 0; copy < 2; copy++) {
        char *bytes = header_block + FIRST_COPY_AT + copy * COPY_BYTES;
        const struct wal__summary found = {
            get64(bytes + 16), get64(bytes + 24), {get64(bytes + 32), get64(bytes + 40)}};
        const bool is_valid =
            get32(bytes) == crc32c(0, bytes + 4, COPY_BYTES - 4) && get64(bytes + 8) == mark;
        if (is_valid)
            wal__merge_summary(summary, &found);
        is_readable = is_readable || is_valid || wal__is_zero(bytes, COPY_BYTES);
    }
    return is_readable;
}

struct log_position wal_high_water(const struct wal *wal)
{
    return wal->summary.high_water;
}
