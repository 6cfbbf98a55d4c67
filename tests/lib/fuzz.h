/*
 * The fuzz targets, called parts. Each has a corpus folder in tests/fuzz/. `make fuzz PART=name`
 * searches for inputs that break a part, and `make check-unit` replays the corpus.
 */
#ifndef TESTS_FUZZ_H
#define TESTS_FUZZ_H

#include <stddef.h>
#include <stdint.h>

typedef void fuzz_part(const uint8_t *data, size_t size);

/* Bytes on a connection between nodes: peer_fuzz.c. */
fuzz_part fuzz_handshake;
fuzz_part fuzz_join_token;
fuzz_part fuzz_hello;
fuzz_part fuzz_frames;
/* Text written to a control file, and the backup file for --restore: text_fuzz.c. */
fuzz_part fuzz_control;
fuzz_part fuzz_backup;
/* Requests as the kernel sends them: fuse_fuzz.c. */
fuzz_part fuzz_fuse;
/* Bytes from the disk, or in a leader's snapshot: disk_fuzz.c. */
fuzz_part fuzz_log;
fuzz_part fuzz_snapshot;
/* Commands of other nodes, applied to a lock table: commands_fuzz.c. */
fuzz_part fuzz_commands;
/* Calls of a greedy user, to find the most expensive command: work_fuzz.c. */
fuzz_part fuzz_work;
/* Messages from a malicious learner to a cluster of nodes: learner_fuzz.c. */
fuzz_part fuzz_learner;
/* Requests of programs, control files included: requests_fuzz.c. */
fuzz_part fuzz_requests;

/* Returns the fuzz target with this name, or NULL. */
fuzz_part *fuzz_find(const char *name);
/* Returns the name of a part, or NULL after the last one. */
const char *fuzz_name(size_t at);

/* Maps a byte to one of the names of locks, files and control files that fuzzed requests use. */
const char *fuzz_file_name(uint8_t which);

/* Makes all checksums equal from now on, so that fuzzed input gets past them. */
void fuzz_ignore_checksums(void);

#endif
