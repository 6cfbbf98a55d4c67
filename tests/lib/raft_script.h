/*
 * Runs scripts on the servers of raft_cluster.h, and prints the result of each command.
 * tests/unit/raft/test_raft_transcripts.c describes the language.
 */
#ifndef TESTS_RAFT_SCRIPT_H
#define TESTS_RAFT_SCRIPT_H

#include <stdbool.h>
#include <stdio.h>

/* Runs `script`, ignoring its expectations, and writes the transcript to `out`. Prints a TAP
 * comment and returns false if a line is invalid or a guarantee of Raft is broken. */
bool script_run(const char *script, FILE *out);

#endif
