/* The command line of a subcommand as a table. Parsing, --help and completion all read it, so a new
 * option is one row. */
#ifndef SYNTAX_H
#define SYNTAX_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Stores the value of `option`, such as "--ttl", in `target`. The value is NULL if the option has
 * none. Prints a message and returns false if the value is wrong. */
typedef bool option_taker(const char *option, const char *value, void *target);

struct option_row {
    const char *name;  /* without dashes; NULL if there is only the letter */
    char letter;       /* 0 if there is only the name */
    const char *value; /* what --help calls the value, such as "TIME"; NULL if there is none */
    const char *help;  /* is wrapped to fit; NULL for a spelling that is not listed */
    /* It gets the subcommand's whole struct of options, unless one of the macros below has chosen a
     * member. NULL means that the option has no effect. */
    option_taker *take;
    size_t offset;
    const char *choices; /* values that completion offers, such as "day|week" */
    const char *heading; /* the line of --help above this row, if it begins a group */
};

/* Each of these ends a row whose option sets one member of the struct `type`. */
#define SETS_FLAG(type, member)     SETS_MEMBER(option_take_flag, bool, type, member)
#define SETS_STRING(type, member)   SETS_MEMBER(option_take_string, const char *, type, member)
#define SETS_DURATION(type, member) SETS_MEMBER(option_take_duration, int64_t, type, member)
/* A member that is no `member_type` does not compile. */
// NOLINTBEGIN(bugprone-macro-parentheses): types cannot stand in parentheses
#define SETS_MEMBER(taker, member_type, type, member)                                              \
    .take = (taker), .offset = _Generic(((type *)NULL)->member, member_type                        \
                                        : offsetof(type, member))
// NOLINTEND(bugprone-macro-parentheses)

option_taker option_take_flag, option_take_string, option_take_duration;
option_taker option_take_path; /* copies into a char[PATH_MAX] */

/* The row of --mount, to be ended by its taker. */
#define MOUNT_OPTION "mount", 0, "DIR", "the lockfs mount point (needed only if there are several)"

#define SYNTAX_OPTIONS_MAX 64

struct syntax {
    const char *usage;                /* what --help prints above the options */
    const struct option_row *options; /* ends with a row of zeros; NULL if there are none */
    const char *notes;                /* what --help prints below them */
    bool options_come_first;          /* the first argument ends the options */
    /* If the subcommand takes one argument at most: what messages call it, such as "lock". */
    const char *argument;
    bool argument_is_optional;
    /* Arguments that --help lists and completion offers. The subcommand parses them itself. */
    const struct option_row *actions;  /* as the first argument; no file names follow */
    const struct option_row *settings; /* as further arguments, such as "ttl=" */
};

/* Applies the options to `target`, and leaves `optind` at the first argument. It answers -h and
 * --help itself. Returns the exit code, or -1 to continue. */
int syntax_parse(const struct syntax *syntax, int argc, char *argv[], void *target);

/* Prints what --help shows, and returns the exit code. */
int syntax_print_help(const struct syntax *syntax);

/* The number of rows in a table, which may be NULL. */
int option_count(const struct option_row *rows);
/* Returns the row of a spelling such as "--ttl" or "-w", or NULL. */
const struct option_row *syntax_find(const struct syntax *syntax, const char *option);
/* Applies one option to `target`, like an option_taker. */
bool option_apply(const struct option_row *row, const char *value, void *target);
/* Prints "OPTION: 'VALUE' WHY", and returns false. */
bool option_refuse(const char *option, const char *value, const char *why);

#endif
