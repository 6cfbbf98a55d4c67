/* The entry points and option tables of the subcommands of `lockfs`, for the table in lockfs.c. */
#ifndef SUBCOMMANDS_H
#define SUBCOMMANDS_H

#include "client-tools/base/syntax.h"

/* The entry point of a subcommand. `argv[0]` is "lockfs NAME". Returns the exit code. */
typedef int subcommand_main(int argc, char *argv[]);

struct subcommand {
    const char *name;
    subcommand_main *main;
    const struct syntax *syntax;
    const char *summary; /* one line for the help; NULL for a hidden, older name */
    const char *heading; /* printed above this row in the help, to begin a group */
    /* space-separated words; a user who types one as a command is asked "did you mean NAME?". */
    const char *synonyms;
};

subcommand_main run_main, lock_main, unlock_main, wait_main, ls_main, status_main, top_main,
    web_main, jobs_main, log_main, token_main, check_main, break_main, create_main, set_main,
    init_main, join_main, member_main, doctor_main, backup_main, restore_main, recover_main,
    release_main;
extern const struct syntax run_syntax, lock_syntax, unlock_syntax, wait_syntax, ls_syntax,
    status_syntax, top_syntax, web_syntax, jobs_syntax, log_syntax, token_syntax, check_syntax,
    break_syntax, create_syntax, set_syntax, init_syntax, join_syntax, member_syntax, doctor_syntax,
    backup_syntax, restore_syntax, recover_syntax;

/* Implements `lockfs --complete` for shell completion. `subcommands` ends with a zeroed row. */
int complete_main(const struct subcommand *subcommands, int count, char *words[]);

#endif
