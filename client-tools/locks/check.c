/*
 * lockfs check: tests whether the claim with a given token is still held, by writing the token to
 * the lock's `token` file.
 */
#include <errno.h>
#include <unistd.h>

#include "client-tools/control/lock_path.h"
#include "client-tools/control/rows.h"
#include "client-tools/subcommands.h"

const struct syntax check_syntax = {
    .usage = "Usage: lockfs check LOCK TOKEN\n"
             "Check whether the holder that was given TOKEN still holds LOCK. The lock can be\n"
             "lost at any moment afterwards, so the answer may already be out of date.\n",
    .notes = "Example: lockfs check /locks/db 42 && echo 'still held'\n"
             "\n"
             "Exit status: 0 held, 1 not held, 64 usage error, 66 no such lock, 69 lockfs\n"
             "unavailable, 77 permission denied.\n",
};

/* Checks that the token belongs to a claim on this particular file. The write to the directory's
 * `token` file is not enough where each file is a separate lock, since it accepts the token of any
 * file. A token never moves to another file, so there is no race between this check and that write.
 * Returns 0, -ESTALE if there is no such claim, or another negative errno. */
static int find_claim(const struct lock_path *lock_path, uint64_t token)
{
    struct rows rows;
    int error = rows_read(lock_path, "holders", &rows);

    if (error != 0)
        return error;
    error = -ESTALE;
    for (size_t i = 0; i < rows.count; i++)
        if (token != 0 && rows.rows[i].token == token)
            error = 0;
    rows_free(&rows);
    return error;
}

int check_main(int argc, char *argv[])
{
    struct failure failure = {.code = 0};
    struct lock_path lock_path;
    char path[PATH_MAX];
    uint64_t token;
    const int code = syntax_parse(&check_syntax, argc, argv, NULL);

    if (code >= 0)
        return code;
    if (optind + 2 != argc)
        return refuse_usage(argv[0], optind + 2 > argc ? "the lock or the token is missing"
                                                       : "too many arguments");
    const char *number = argv[optind + 1];
    if (!parse_number(number, &token))
        return refuse_usage(argv[0], "'%s' is not a token", number);
    if (lock_path_find(argv[optind], &lock_path, &failure) != 0 ||
        lock_path_refuse_reserved(argv[optind], &lock_path, &failure) != 0)
        return failure_print(&failure);
    if (!lock_path_join(&lock_path, "token", path, sizeof path))
        return print_errno(argv[optind], ENAMETOOLONG);
    int error =
        lock_path.file[0] != '\0' && lock_path.unlimited ? find_claim(&lock_path, token) : 0;
    if (error == 0)
        error = lock_path.route == ROUTE_IN_PART ? -PART_ONLY_ERROR : write_file(path, number);
    if (error == -ESTALE || error == -ENOENT) /* a free lock has no file `token` */
        return EXIT_NOT_HELD;
    if (error != 0)
        return print_errno(path, -error);
    return 0;
}
