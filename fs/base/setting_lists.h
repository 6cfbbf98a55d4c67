/*
 * Declares the settings of a lock and of the cluster. A setting's control file, parser, events,
 * encoding and permission checks follow from its row, and so do the options, help and completion of
 * the tool. CONTRIBUTING.md says how to add one.
 *
 * Each list takes two macros. A PLAIN setting is a uint32_t, for which the list declares a member
 * in the command and one in the lock table. A SPECIAL setting is encoded and applied by code of its
 * own, and leaves the columns for that at 0. The columns are:
 *
 *     id         for a lock, the end of the names CONTROL_id, ATTRIBUTE_id and SETTING_id;
 *                for the cluster, the type of the command that changes the setting
 *     member     the name of the two members
 *     since      the format that introduced the setting, or 0 if all formats have it
 *     wire       for a lock, the flag in enum command_attributes, while the protobuf field
 *                is named like the member; for the cluster, the protobuf field
 *     control    only for a lock: the number of its control file (reserved_names.h)
 *     name       what the user calls the setting; a lock's control file has a dot before that
 *     value      what --help calls the value; completion offers the words in lower case
 *     help       the meaning, for --help
 *     valid      the valid values, for the tool's messages
 *
 * The rest of a row initializes struct setting (fs/state/settings.h).
 */
#ifndef FS_BASE_SETTING_LISTS_H
#define FS_BASE_SETTING_LISTS_H

/* clang-format off */
#define LOCK_SETTINGS(PLAIN, SPECIAL) \
    PLAIN(LIMIT, limit, 0, 8, 5, "limit", "N|unlimited", \
          "the number of holders allowed at once (default 1); with unlimited, each file in the " \
          "directory is a separate lock", \
          "1 to 1048576, or unlimited", \
          .kind = VALUE_NUMBER, .min = 1, .max = LIMIT_CLAIMS, .words = {"unlimited"}) \
    PLAIN(TTL, ttl_ms, 0, 16, 6, "ttl", "TIME", \
          "the length of the lease, for future holders", \
          "5s to 1h", \
          .kind = VALUE_LEASE, .min = 1, .max = LIMIT_TTL_MS) \
    PLAIN(RELEASE, release, 0, 32, 7, "release", "close|never", \
          "with close, creating a file takes the lock and closing releases it; never makes it a " \
          "directory of ordinary files", \
          "close or never, and only while it is empty; the top directory and 'files' cannot be " \
          "changed", \
          .kind = VALUE_WORD, .words = {[RELEASE_CLOSE] = "close", [RELEASE_NEVER] = "never"}) \
    PLAIN(DELAY, delay_ms, 0, 64, 8, "delay", "TIME", \
          "how long the lock stays unavailable after a holder is lost", \
          "0 to 1d", \
          .kind = VALUE_DURATION, .max = LIMIT_DELAY_MS) \
    SPECIAL(FENCE, 0, 0, 0, 20, "fence", "off|on|all", \
          "with off, future holders are never paused or killed; on follows the cluster's " \
          "setting; all includes lockfiles without a PID", \
          "off, on to follow the cluster's setting, or all unless that is off", \
          .kind = VALUE_WORD, .words = {"off", "on", "all"}, .type = COMMAND_SET_FENCE, \
          .in_command = offsetof(struct command, cluster.fence))

#define CLUSTER_SETTINGS(PLAIN, SPECIAL) \
    PLAIN(COMMAND_SET_TTL, ttl_ms, 0, ttl_ms, "ttl", "TIME", \
          "the default lease of future holders", \
          "5s to 1h", \
          .kind = VALUE_LEASE, .min = 1, .max = LIMIT_TTL_MS) \
    PLAIN(COMMAND_SET_AWAY, away_ms, 0, delay_ms, "away", "TIME", \
          "how long to wait for a node that is down", \
          "5s to 14d", \
          .kind = VALUE_LEASE, .min = 1, .max = LIMIT_AWAY_MS, .initial = DEFAULT_AWAY_MS, \
          .can_wait = true) \
    SPECIAL(COMMAND_SET_FENCE, 0, 0, 0, "fence", "MODE", \
          "whether future holders are paused and killed", \
          "on, off, or all to include lockfiles without a PID", \
          .kind = VALUE_WORD, .words = {"off", "on", "all"}, \
          .in_command = offsetof(struct command, cluster.fence), \
          .in_record = offsetof(struct settings_view, fence)) \
    SPECIAL(COMMAND_SET_LOCKFILES, 0, 0, 0, "lockfiles", "PATTERNS", \
          "further names of lockfiles", \
          "names with * and ?, separated by spaces, within the limits in lockfs(5)", \
          .kind = VALUE_PATTERNS) \
    SPECIAL(COMMAND_END_QUARANTINE, 0, 0, 0, "quarantine", "0", \
          "end the quarantine of a restored cluster", \
          "only 0, and only once all old nodes and their holders have stopped", \
          .kind = VALUE_WORD, .words = {"0"}, .is_write_only = true, .can_wait = true, \
          .in_command = offsetof(struct command, cluster.quarantine_ms))
/* clang-format on */

/* These arguments for the lists skip a row, and declare its member in a struct. */
#define SKIP_SETTING(...)
#define SETTING_MEMBER(id, member, ...) uint32_t member;

#endif
