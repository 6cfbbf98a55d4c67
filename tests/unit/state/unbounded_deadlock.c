/*
 * The search for deadlocks without its limit of steps, for the comparison with the naive model. The
 * model counts no steps, and so would find a cycle in a large graph where the table has given up.
 */
#include "fs/base/limits.h"

#define LIMIT_DEADLOCK_STEPS UINT64_MAX

#include "fs/state/locks/deadlock.c" /* NOLINT(bugprone-suspicious-include) */
