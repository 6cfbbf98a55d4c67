/* lockfs unlock: releases a manual lock that was taken with `lockfs lock`. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include "client-tools/control/manual.h"
#include "client-tools/control/rows.h"
#include "client-tools/subcommands.h"

static bool take_holder(const char *option, const char *value, void *target)
{
    struct lockfs_manual *claim = target;

    return manual_parse_text(option, value, claim->holder, sizeof claim->holder);
}

static bool take_token(const char *option, const char *value, void *target)
{
    return manual_parse_token(option, value, target);
}

static const struct option_row option_rows[] = {
    {"token", 0, "TOKEN", "release only the claim with this token from 'lockfs lock'",
     .take = take_token},
    {"holder", 0, "TEXT",
     "the holder's name, as in 'lockfs ls' (default: USER@NODE); root may name another user's "
     "holder",
     .take = take_holder},
    {0},
};

const struct syntax unlock_syntax = {
    .usage = "Usage: lockfs unlock LOCK [--token TOKEN | --holder TEXT]\n"
             "Release a manual lock that you took with 'lockfs lock'. This never releases the\n"
             "lock of another holder or of a program, so it is safe to repeat. To take a lock\n"
             "away from someone else, use 'lockfs break'.\n",
    .options = option_rows,
    .notes = "Example: lockfs unlock /locks/deploy\n"
             "\n"
             "Exit status: 0 unlocked, 1 already free, 75 held only by others; in all three\n"
             "cases you no longer hold it. Errors: 64 usage error, 66 no such lock, 69 lockfs\n"
             "unavailable or no quorum, 77 permission denied.\n",
    .argument = "lock",
};

/* Opens the lock path's file with the extra `flags`, and releases the manual claim. Returns 0 or a
 * positive errno. */
static int give_back(const struct lock_path *lock_path, struct lockfs_manual claim, int flags)
{
    const int fd = lock_path_open(lock_path, lock_path->file, flags);
    if (fd < 0)
        return fd == -ENOENT || fd == -ELOOP ? ENODATA : -fd;
    const int error = ioctl(fd, LOCKFS_IOC_GIVE_BACK, &claim) == 0 ? 0 : errno;
    close(fd);
    return error;
}

/* Releases the manual claim that a row of `holders` describes, whichever user and file it has. */
static int give_back_row(struct lock_path lock_path, const struct row *row,
                         struct lockfs_manual claim)
{
    char file[ROW_FILE_BYTES];

    row_decode_file(row, file);
    if (row->token == 0 ||
        snprintf(lock_path.file, sizeof lock_path.file, "%s", file) >= (int)sizeof lock_path.file)
        return EINVAL;
    claim.token = row->token;
    return give_back(&lock_path, claim, 0);
}

static int print_error(const char *path, int error)
{
    return print_fatal(exit_code_of(error), "%s: %s", path, manual_explain(error));
}

/* Reports that the caller has nothing to unlock. If somebody else holds the lock, prints who that
 * is and, unless a token was given, how to end that claim. Returns the exit code. */
static int warn_of_others(const char *path, const struct lockfs_manual *claim,
                          const struct rows *holders)
{
    const struct rows none = {.text = NULL};
    const struct presence presence = {.type = NULL};
    const struct row *row = rows_find_manual(holders);
    char text[ROWS_WORDS_BYTES];

    if (holders->count == 0) {
        /* Point out a missing file: if the name was mistyped, the intended lock is still held. */
        return print_fatal(EXIT_NOT_HELD, "%s: nothing to unlock: it is free%s", path,
                           stat_by_lookup(AT_FDCWD, path, &(struct stat){.st_ino = 0}) == 0
                               ? ""
                               : ", and there is no such file ('lockfs ls' lists the locks)");
    }
    rows_describe(holders, &none, &presence, text, sizeof text);
    if (claim->token != 0)
        return print_fatal(EXIT_NOT_ACQUIRED, "%s: nothing to unlock with the token %llu: it is %s",
                           path, (unsigned long long)claim->token, text);
    print_message("%s: nothing to unlock for the holder '%s' of the user %s: it is %s", path,
                  claim->holder, user_name(geteuid()), text);
    if (row != NULL && (geteuid() == 0 || row_is_of_user(row, geteuid())))
        print_message("to unlock that claim, add --holder '%s', or use 'lockfs break'",
                      strpbrk(row->holder, "'\\") == NULL ? row->holder : "ITS HOLDER");
    else
        print_message("the owner of the lock or root can take it away with 'lockfs break'");
    return EXIT_NOT_ACQUIRED;
}

/* Finds the caller's own manual claim with the given token or holder name. Failing that, and with
 * `of_any_user`, accepts another user's claim if it is the only match. */
static const struct row *find_claim(const struct rows *holders, const struct lockfs_manual *claim,
                                    bool of_any_user)
{
    const struct row *found = NULL;
    size_t count = 0;

    for (size_t i = 0; i < holders->count; i++) {
        const struct row *row = &holders->rows[i];
        if (claim->token != 0 ? !row_is_manual(row) || row->token != claim->token
                              : !row_has_holder(row, claim->holder))
            continue;
        if (row_is_of_user(row, geteuid()))
            return row;
        found = row;
        count++;
    }
    return of_any_user && count == 1 ? found : NULL;
}

static int unlock(const char *path, const struct lock_path *lock_path,
                  const struct lockfs_manual *claim, bool of_any_user)
{
    struct lock_path named = *lock_path;
    struct rows holders;

    /* Send the request even if no claim is visible, so that it also undoes a `lockfs lock` that
     * timed out but may still take effect. O_CREAT leaves nothing behind, since a file in a lock
     * with a limit disappears when it is closed. */
    manual_name_file(claim, &named);
    int error = give_back(&named, *claim, lock_path->unlimited ? 0 : O_CREAT);
    /* After these three errors, look the claim up in `holders` and release it by its token. This is
     * only a fallback, because a user who may lock need not be allowed to read `holders`. It helps
     * after ENOSPC because a node with a full disk can only release a claim that it knows about. */
    if (error != ENODATA && error != ENOSPC && error != EACCES)
        return error == 0 ? 0 : print_error(path, error);
    error = -rows_read_holders(lock_path, &holders);
    if (error != 0)
        return print_error(path, error);
    const struct row *row = find_claim(&holders, claim, of_any_user);
    int code = 0;
    if (row == NULL) {
        code = warn_of_others(path, claim, &holders);
    } else if ((error = give_back_row(*lock_path, row, *claim)) == ENODATA) {
        code = print_fatal(EXIT_NOT_HELD, "%s: nothing to unlock: the claim has just ended", path);
    } else if (error != 0) {
        code = print_error(path, error);
    }
    rows_free(&holders);
    return code;
}

int unlock_main(int argc, char *argv[])
{
    struct lockfs_manual claim = {.token = 0};
    struct failure failure = {.code = 0};
    struct lock_path lock_path;
    const int code = syntax_parse(&unlock_syntax, argc, argv, &claim);

    if (code >= 0)
        return code;
    const char *path = argv[optind];
    const bool of_any_user = geteuid() == 0 && (claim.holder[0] != '\0' || claim.token != 0);
    if (lock_path_find(path, &lock_path, &failure) != 0 ||
        lock_path_refuse_reserved(path, &lock_path, &failure) != 0 ||
        lock_path_refuse_many(path, &lock_path, &failure) != 0 ||
        manual_name_holder(&claim, &lock_path, &failure) != 0 ||
        manual_refuse_ambiguous(&claim, &lock_path, &failure) != 0)
        return failure_print(&failure);
    return unlock(path, &lock_path, &claim, of_any_user);
}
