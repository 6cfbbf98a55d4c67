/*
 * Describes the command line of a subcommand as a table. Parsing, --help and shell completion all
 * use this table, so adding an option takes one row.
 */
#ifndef SYNTAX_H
#define SYNTAX_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Stores the value of `option`, such as "--ttl", in `target`. The value is NULL if the option has
 * none. Prints a message and returns false if the value is wrong. */
typedef bool option_taker(const char *option, const char *value, void *target);

struct option_row {
    const char *name;  /* the long option without dashes, or NULL */
    char letter;       /* the short option, or 0 */
    const char *value; /* what --help calls the value, such as "TIME"; NULL if there is none */
    const char *help;  /* the description in --help, wrapped to fit; NULL hides the option */
    /* The option's handler, or NULL if the option has no effect. Its target is the subcommand's
     * whole options struct, unless one of the SETS_ macros has selected a member. */
    option_taker *take;
    size_t offset;
    const char *choices; /* values that completion offers, such as "day|week" */
    const char *heading; /* printed above this row in --help, to begin a group */
};

/* Put one of these at the end of a row to store the option's value in `member` of the struct
 * `type`. */
#define SETS_FLAG(type, member)     SETS_MEMBER(option_take_flag, bool, type, member)
#define SETS_STRING(type, member)   SETS_MEMBER(option_take_string, const char *, type, member)
#define SETS_DURATION(type, member) SETS_MEMBER(option_take_duration, int64_t, type, member)
/* _Generic causes a compile error unless the member has the type `member_type`. */
// NOLINTBEGIN(bugprone-macro-parentheses): types cannot stand in parentheses
#define SETS_MEMBER(taker, member_type, type, member)                                              \
    .take = (taker), .offset = _Generic(((type *)NULL)->member, member_type                        \
                                        : offsetof(type, member))
// NOLINTEND(bugprone-macro-parentheses)

option_taker option_take_flag, option_take_string, option_take_duration;
option_taker option_take_path; /* copies into a char[PATH_MAX] */

/* The first members of the struct option_row initializer for --mount. Each subcommand adds its own
 * handler after them. */
#define MOUNT_OPTION "mount", 0, "DIR", "the lockfs mount point (needed only if there are several)"

#define SYNTAX_OPTIONS_MAX 64

struct syntax {
    const char *usage;                /* what --help prints above the options */
    const struct option_row *options; /* ends with a row of zeros; NULL if there are none */
    const char *notes;                /* what --help prints below the options */
    bool options_come_first;          /* option parsing stops at the first non-option argument */
    /* For a subcommand that takes at most one argument: the name of that argument in error
     * messages, such as "lock". Otherwise NULL. */
    const char *argument;
    bool argument_is_optional;
    /* Arguments that --help lists and completion offers. The subcommand parses them itself. */
    const struct option_row *actions;  /* choices for the first argument; no file names follow */
    const struct option_row *settings; /* choices for later arguments, such as "ttl=" */
    /* These take the place of `settings` after --cluster. */
    const struct option_row *cluster_settings;
};

/* Applies the options to `target`, and leaves `optind` at the first argument. It answers -h and
 * --help itself. Returns the exit code, or -1 to continue. */
int syntax_parse(const struct syntax *syntax, int argc, char *argv[], void *target);

/* Prints what --help shows, and returns the exit code. */
int syntax_print_help(const struct syntax *syntax);

/* Returns the number of entries in the option table `rows`, or 0 if `rows` is NULL. */
int option_count(const struct option_row *rows);
/* Looks up an option as it is typed, such as "--ttl" or "-w". Returns its entry in the option
 * table, or NULL. */
const struct option_row *syntax_find(const struct syntax *syntax, const char *option);
/* Applies one option to `target`, like an option_taker. */
bool option_apply(const struct option_row *row, const char *value, void *target);
/* Prints "OPTION: 'VALUE' WHY", and returns false. */
bool option_refuse(const char *option, const char *value, const char *why);

#endif
