/* lockfs check: is the claim with this token held? */
#include <errno.h>
#include <stdio.h>
#include <unistd.h>

#include "client-tools/control/lock_path.h"
#include "client-tools/control/rows.h"
#include "client-tools/subcommands.h"

const struct syntax check_syntax = {
    .usage = "Usage: lockfs check LOCK TOKEN\n"
             "Asks whether the holder with this TOKEN still holds LOCK. The answer may be\n"
             "out of date as soon as it is given.\n",
    .notes = "Exit status: 0 held, 1 not held, 64 wrong usage, 66 no such lock, 69 no lockfs\n"
             "or daemon gone, 77 permission denied.\n",
};

/* Checks that the token belongs to a claim on this very file. In an unlimited directory `token`
 * accepts those of all files. A token never moves to another file, so the two checks cannot race.
 * Returns 0, -ESTALE if there is no such claim, or another negative errno. */
static int find_claim(const struct place *place, uint64_t token)
{
    struct rows rows;
    int error = rows_read(place, "holders", &rows);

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
    struct place place;
    char path[PATH_MAX];
    uint64_t token;
    const int code = syntax_parse(&check_syntax, argc, argv, NULL);

    if (code >= 0)
        return code;
    if (optind + 2 != argc) {
        tell(optind + 2 > argc ? "the lock or the token is missing" : "too many arguments");
        return usage_error(argv[0]);
    }
    const char *number = argv[optind + 1];
    if (!parse_number(number, &token)) {
        tell("'%s' is not a token", number);
        return usage_error(argv[0]);
    }
    if (place_find(argv[optind], &place, &failure) != 0 ||
        place_refuse_reserved(argv[optind], &place, &failure) != 0)
        return failure_tell(&failure);
    if (!place_join(&place, "token", path, sizeof path)) {
        tell("%s: %s", argv[optind], explain(ENAMETOOLONG));
        return EXIT_NO_LOCK;
    }
    int error = place.file[0] != '\0' && place.unlimited ? find_claim(&place, token) : 0;
    if (error == 0)
        error = place.route == ROUTE_IN_PART ? -PART_ONLY_ERROR : write_file(path, number);
    if (error == -ESTALE)
        return EXIT_NOT_HELD;
    if (error != 0) {
        tell("%s: %s", path, explain(-error));
        return exit_code_of(-error);
    }
    return 0;
}
