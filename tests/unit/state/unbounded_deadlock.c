/*
 * Builds the deadlock search without its step limit, for the comparison with the naive model. The
 * model has no such limit, so in a large graph it would find cycles that the real search gives up
 * on.
 */
#include "fs/base/limits.h"

#define LIMIT_DEADLOCK_STEPS UINT64_MAX

#include "fs/state/locks/deadlock.c" /* NOLINT(bugprone-suspicious-include) */
