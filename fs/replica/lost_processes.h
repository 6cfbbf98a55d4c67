/*
 * Records the processes that lost a claim which they do not have open, for example because it was
 * made by mkdir(2) or under an earlier incarnation of this daemon. The node keeps a record while
 * its process lives, and saves the records in its snapshots, because the log does not contain them.
 */
#ifndef FS_REPLICA_LOST_PROCESSES_H
#define FS_REPLICA_LOST_PROCESSES_H

#include "fs/base/mirror.h"
#include "fs/wire/command.h"

struct lost_process {
    uint64_t lock;
    uint64_t name; /* hash of the name; 0 once the process has requested the name again */
    uint64_t token;
    struct process process; /* the pid is 0 in a free slot */
    struct shared_chain by_lock;
    struct shared_chain by_pid;
    struct shared_chain by_name; /* linked only while `name` is not 0 */
};

/* Only replica/ uses these fields. */
struct lost_processes {
    struct slab slots;
    struct index by_lock;
    struct index by_pid;
    struct index by_name; /* keyed by lock, name and process */
    bool overflow;
};

void lost_processes_layout(struct lost_processes *lost, struct arena *arena);
void lost_processes_mirror(struct lost_processes *lost, struct mirror *mirror);

static inline struct lost_process *lost_processes_at(const struct lost_processes *lost,
                                                     uint32_t slot)
{
    return slab_at(&lost->slots, slot);
}

/* No record has a higher slot. */
static inline uint32_t lost_processes_last_slot(const struct lost_processes *lost)
{
    return lost->slots.touched;
}

/* Whether some process was not recorded, for lack of slots. */
static inline bool lost_processes_overflowed(const struct lost_processes *lost)
{
    return lost->overflow;
}

/* Records a loss. Does nothing if the pid is 0, and sets `overflow` if no slot is free. */
void lost_processes_add(struct lost_processes *lost, uint64_t lock, uint64_t name, uint64_t token,
                        const struct process *process);
void lost_processes_forget(struct lost_processes *lost, uint32_t slot);
/* Clears the name of a record, and keeps the rest of it. */
void lost_processes_forget_name(struct lost_processes *lost, uint32_t slot);

/* These iterate over the records of a process, of a lock, and of a process and a name. Pass slot 0
 * to get the first one. They return 0 at the end. */
uint32_t lost_processes_next_of(const struct lost_processes *lost, const struct process *process,
                                uint32_t slot);
uint32_t lost_processes_next_in(const struct lost_processes *lost, uint64_t lock, uint32_t slot);
uint32_t lost_processes_next_on(const struct lost_processes *lost, uint64_t lock, uint64_t name,
                                const struct process *process, uint32_t slot);

#endif
