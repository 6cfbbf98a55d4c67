/*
 * The parts that are fuzzed, each with a folder of inputs in tests/fuzz/. `make fuzz PART=name`
 * searches for inputs that break one, and `make check-unit` tries those that are in the folders.
 */
#ifndef TESTS_FUZZ_H
#define TESTS_FUZZ_H

#include <stddef.h>
#include <stdint.h>

typedef void fuzz_part(const uint8_t *data, size_t size);

/* Bytes on a connection between nodes: peer_fuzz.c. */
fuzz_part fuzz_handshake;
fuzz_part fuzz_invitation;
fuzz_part fuzz_hello;
fuzz_part fuzz_frames;
/* What is written to a control file, and the file of --restore: text_fuzz.c. */
fuzz_part fuzz_control;
fuzz_part fuzz_backup;
/* Requests as the kernel sends them: fuse_fuzz.c. */
fuzz_part fuzz_fuse;
/* Bytes from the disk, or in a leader's snapshot: disk_fuzz.c. */
fuzz_part fuzz_log;
fuzz_part fuzz_snapshot;
/* Commands of other nodes, applied to a lock table: commands_fuzz.c. */
fuzz_part fuzz_commands;
/* Calls of a greedy user, in search of the dearest command: work_fuzz.c. */
fuzz_part fuzz_work;
/* Messages of a learner with a modified daemon, to a cluster of nodes: learner_fuzz.c. */
fuzz_part fuzz_learner;
/* Requests of programs, control files included: requests_fuzz.c. */
fuzz_part fuzz_requests;

/* Returns NULL if there is no such part. */
fuzz_part *fuzz_find(const char *name);
/* Returns the name of a part, or NULL after the last one. */
const char *fuzz_name(size_t at);

/* One of the names that requests use: of locks, files and control files. */
const char *fuzz_file_name(uint8_t which);

/* Makes all checksums equal from now on, so that fuzzed input gets past them. */
void fuzz_ignore_checksums(void);

#endif
