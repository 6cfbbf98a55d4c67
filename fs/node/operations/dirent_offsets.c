/*
 * Translates between 64-bit directory positions and the offsets that programs see. Offsets have
 * only 31 bits, or readdir(3) would fail in 32-bit programs without large-file support.
 *
 * A position consists of an entry's kind and id. The upper bits of the id are called its *era*. An
 * offset contains the kind, the lower bits of the id, and a flag for a nonzero era. One reply has
 * entries of at most one nonzero era, which the open directory's handle remembers. A listing can
 * thus continue at the right place even if the preceding entry has been removed.
 */
#include "operations.h"

enum { ERA_SHIFT = 28, OFFSET_KIND_SHIFT = 29 };

#define LATER_ERA (UINT64_C(1) << ERA_SHIFT)

static uint64_t id_in(uint64_t era, uint64_t offset)
{
    return era << ERA_SHIFT | offset % LATER_ERA;
}

/* Finds the era of an offset. That is normally the era of the last reply. After seekdir(3) it may
 * be any era, so the newest eras are searched for a matching entry. */
static uint64_t find_era(const struct requests *requests, uint64_t directory, uint64_t offset,
                         uint64_t last_era)
{
    if (lock_table_has_entry(requests->table, directory, id_in(last_era, offset)))
        return last_era;
    const struct lock_table_counts counts = lock_table_get_counts(requests->table);
    uint64_t era = counts.next_id >> ERA_SHIFT;
    for (int searched = 0; era && searched < LIMIT_SEEKDIR_ERAS; searched++, era--)
        if (lock_table_has_entry(requests->table, directory, id_in(era, offset)))
            return era;
    return last_era;
}

uint64_t operations__list_position(const struct requests *requests,
                                   const struct node_request *request, uint64_t directory)
{
    const uint64_t offset = request->readdir.offset;
    const struct handle *handle = local__handle(requests, request->handle);
    if (offset > INT32_MAX)
        return offset;
    const uint64_t era =
        offset & LATER_ERA ? find_era(requests, directory, offset, handle ? handle->listing.era : 0)
                           : 0;
    return offset >> OFFSET_KIND_SHIFT << DIRENT_KIND_SHIFT | id_in(era, offset);
}

/* Converts the entries' positions to offsets. Returns how many fit into one reply, which ends where
 * the era changes. */
static size_t shorten(struct node_dirent *dirents, size_t count, struct handle *handle)
{
    uint64_t reply_era = 0;
    for (size_t i = 0; i < count; i++) {
        const uint64_t position = dirents[i].next;
        const uint64_t era = position % (UINT64_C(1) << DIRENT_KIND_SHIFT) >> ERA_SHIFT;
        if (era && reply_era && era != reply_era)
            return i;
        if (era)
            reply_era = era;
        if (era && handle)
            handle->listing.era = era;
        dirents[i].next =
            position >> DIRENT_KIND_SHIFT << OFFSET_KIND_SHIFT | id_in(era != 0, position);
    }
    return count;
}

int operations__reply_dirents(struct requests *requests, const struct node_request *request,
                              size_t count)
{
    struct node_dirent *dirents = requests->operations->dirents;
    count = shorten(dirents, count, local__handle(requests, request->handle));
    return local__reply(requests, &(struct node_reply){.slot = request->slot,
                                                       .type = NODE_REPLY_DIRENTS,
                                                       .dirents = dirents,
                                                       .dirents_count = count});
}
