/*
 * Helpers for the manual claims of `lockfs lock` and `lockfs unlock`. The default holder name of
 * such a claim is USER@NODE#TAG, where the tag identifies the machine. A machine gets a new tag at
 * each join, and remembers its earlier ones.
 */
#include "manual.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include "client-tools/base/syntax.h"
#include "fs/base/text.h"
#include "rows.h"

/* How long to wait for a node that has just joined to get its name. */
#define NAME_MS 10000

bool manual_parse_text(const char *option, const char *text, char *ret_text, size_t size)
{
    if (text[strspn(text, " ")] != '\0')
        return parse_text(option, text, ret_text, size);
    print_message("%s: the text is empty", option);
    return false;
}

const char *manual_explain(int error)
{
    switch (error) {
    case EOPNOTSUPP:
        return "a manual lock cannot be in a directory of ordinary files; use a file in the top "
               "directory of the mount, or a lock directory";
    case EPERM:
        return "this node is a learner, so it may not change a voter's locks or anything outside "
               "its path; run the command on a voter";
    case EACCES:
        return "permission denied: a manual lock needs write permission, which the owner can grant "
               "with chmod";
    case ETIMEDOUT:
        return explain_change(error);
    default:
        return explain(error);
    }
}

struct machine {
    char name[LIMIT_MEMBER_NAME_BYTES + 1];
    char tags[MACHINE_TAGS_BYTES];
};

/* Reads this node's name, and the tags that identify its machine. A node that has just joined is
 * briefly known only by its ID, so this waits for the name: if the ID became part of a holder name,
 * a later `lockfs unlock` would not match it. Returns 0 or a positive errno. */
static int read_machine(const struct lock_path *lock_path, struct machine *ret_machine)
{
    const int64_t end_ms = now_ms() + NAME_MS;
    struct node_status status;

    for (;;) {
        const int error = lock_path_read_status(lock_path, &status);
        if (error != 0)
            return -error;
        strcpy(ret_machine->name, status.node);
        strcpy(ret_machine->tags,
               status.machine_tags[0] != '\0' ? status.machine_tags : MACHINE_TAG_PLAIN);
        if (!status.is_unnamed)
            return 0;
        if (now_ms() >= end_ms)
            return ETIMEDOUT;
        pause_for(20);
    }
}

/* Splits the row's holder name, NAME#TAG, where TAG identifies a machine. Stores NAME in
 * `ret_name`, and returns TAG, or MACHINE_TAG_PLAIN if there is none. NAME is empty unless the
 * claim is manual. */
static const char *split_holder(const struct row *row, char ret_name[ROWS_WORDS_BYTES])
{
    field_copy_decoded(ret_name, ROWS_WORDS_BYTES, row_is_manual(row) ? row->holder : "");
    char *mark = strrchr(ret_name, '#');
    if (mark == NULL || strlen(mark + 1) != MACHINE_TAG_DIGITS ||
        strspn(mark + 1, "0123456789abcdef") != MACHINE_TAG_DIGITS)
        return MACHINE_TAG_PLAIN;
    *mark = '\0';
    return mark + 1;
}

/* Sets the holder to NAME#TAG, using the first tag in `tags`. Returns false if that is too long. */
static bool set_holder(struct lockfs_manual *claim, const char *name, const char *tags)
{
    const bool is_plain = strcmp(tags, MACHINE_TAG_PLAIN) == 0;

    return snprintf(claim->holder, sizeof claim->holder, "%s%s%.*s", name, is_plain ? "" : "#",
                    is_plain ? 0 : MACHINE_TAG_DIGITS, tags) < (int)sizeof claim->holder;
}

/* If this user already holds the lock under an earlier name or tag of this machine, copies that
 * holder name into `claim`. `own_name` is USER@NODE. Returns 0 or a positive errno. */
static int resume_holder(struct lockfs_manual *claim, const struct lock_path *lock_path,
                         const char *own_name, const char *tags)
{
    struct rows holders;
    const int error = -rows_read_holders(lock_path, &holders);

    if (error != 0)
        return error == EACCES ? 0 : error;
    for (size_t i = 0; i < holders.count; i++) {
        char name[ROWS_WORDS_BYTES];
        struct lockfs_manual resumed = *claim;
        const char *tag = split_holder(&holders.rows[i], name);
        if (row_is_of_user(&holders.rows[i], geteuid()) && strstr(tags, tag) != NULL &&
            (strcmp(tag, MACHINE_TAG_PLAIN) != 0 || strcmp(name, own_name) == 0) &&
            set_holder(&resumed, name, tag))
            *claim = resumed;
    }
    rows_free(&holders);
    return 0;
}

int manual_name_holder(struct lockfs_manual *claim, const struct lock_path *lock_path,
                       struct failure *ret_failure)
{
    struct machine machine;
    char name[ROWS_WORDS_BYTES];

    if (claim->holder[0] != '\0')
        return 0;
    int error = read_machine(lock_path, &machine);
    if (error != 0) {
        fail(ret_failure, EXIT_UNAVAILABLE, "%s: the name of this node cannot be read: %s",
             lock_path->directory, explain(error));
        ret_failure->error = error;
        return ret_failure->code;
    }
    snprintf(name, sizeof name, "%s@%s", user_name(geteuid()), machine.name);
    if (!set_holder(claim, name, machine.tags))
        return fail(
            ret_failure, EXIT_USAGE,
            "the user and node names are too long for a holder name; choose one with --holder");
    error = resume_holder(claim, lock_path, name, machine.tags);
    if (error != 0)
        return fail_by_errno(ret_failure, lock_path->directory, error);
    return 0;
}

int manual_refuse_ambiguous(const struct lockfs_manual *claim, const struct lock_path *lock_path,
                            struct failure *ret_failure)
{
    struct rows holders;
    size_t count = 0;

    if (claim->token != 0 || lock_path->unlimited || rows_read_holders(lock_path, &holders) != 0)
        return 0;
    for (size_t i = 0; i < holders.count; i++)
        count += row_has_holder(&holders.rows[i], claim->holder) &&
                 row_is_of_user(&holders.rows[i], geteuid());
    rows_free(&holders);
    return count < 2
               ? 0
               : fail(ret_failure, EXIT_USAGE, "%s: '%s' holds %zu slots; choose one with --token",
                      lock_path->directory, claim->holder, count);
}

bool manual_parse_token(const char *option, const char *text, struct lockfs_manual *claim)
{
    uint64_t token = 0;

    if (!parse_number(text, &token) || token == 0)
        return option_refuse(option, text, "is not a token printed by 'lockfs lock'");
    claim->token = token;
    return true;
}

void manual_name_file(const struct lockfs_manual *claim, struct lock_path *lock_path)
{
    struct text name = {.data = lock_path->file, .size = sizeof lock_path->file - 1};

    if (lock_path->file[0] != '\0' || lock_path->unlimited)
        return;
    text_string(&name, "manual.");
    text_number(&name, geteuid());
    text_string(&name, ".");
    for (const char *c = claim->holder; *c != '\0'; c++) {
        if (*c == '/' || *c == '%')
            text_string(&name, *c == '/' ? "%2F" : "%25");
        else
            text_add(&name, (struct span){c, 1});
    }
    lock_path->file[name.len] = '\0';
}

int manual_keep(int fd, struct lockfs_manual *claim)
{
    return ioctl(fd, LOCKFS_IOC_KEEP, claim) == 0 ? 0 : errno;
}

/* Whether this user has a manual claim under the name `holder`. Also true if we may not read
 * `holders`. */
static bool may_be_held(const struct lock_path *lock_path, const char *holder)
{
    struct rows holders;
    bool found = false;
    const int error = rows_read_holders(lock_path, &holders);

    if (error != 0)
        return error == -EACCES;
    for (size_t i = 0; i < holders.count && !found; i++)
        found =
            row_has_holder(&holders.rows[i], holder) && row_is_of_user(&holders.rows[i], geteuid());
    rows_free(&holders);
    return found;
}

int manual_renew(const struct lock_path *lock_path, struct lockfs_manual *claim)
{

    if (!may_be_held(lock_path, claim->holder))
        return ENODATA;
    const int fd = lock_path_open(lock_path, lock_path->file, 0);
    if (fd < 0)
        return fd == -ENOENT ? ENODATA : -fd;
    const int error = manual_keep(fd, claim);
    close(fd);
    return error;
}

int manual_fail_to_renew(const char *path, const struct lockfs_manual *claim,
                         const struct lock_path *lock_path, struct failure *ret_failure)
{
    struct rows holders = {.text = NULL};
    const struct row *row = NULL;

    if (claim->token == 0)
        return fail(ret_failure, EXIT_LOST,
                    "%s: not renewed: '%s' does not hold it; 'lockfs log' shows what happened",
                    path, claim->holder);
    const int error = -rows_read_holders(lock_path, &holders);
    if (error != 0 && error != EACCES)
        return fail_by_errno(ret_failure, path, error);
    for (size_t i = 0; i < holders.count; i++)
        if (row_is_manual(&holders.rows[i]) && holders.rows[i].token == claim->token)
            row = &holders.rows[i];
    if (row == NULL)
        fail(
            ret_failure, EXIT_LOST,
            "%s: not renewed: you do not hold it with this token; 'lockfs log' shows what happened",
            path);
    else if (geteuid() != 0 && !row_is_of_user(row, geteuid()))
        fail(ret_failure, EXIT_NO_PERMISSION,
             "%s: not renewed: only the user who took the lock (%s) or root can renew it", path,
             user_name((uid_t)row->uid));
    else
        fail_with_errno(
            ret_failure, EOPNOTSUPP,
            "%s: still held, but not renewed: a token alone is enough only when all nodes have "
            "been upgraded from lockfs 0.11; until then, add --holder '%s' and run this as %s",
            path, row->holder, user_name((uid_t)row->uid));
    rows_free(&holders);
    return ret_failure->code;
}

bool manual_is_in_flight(const struct lock_path *lock_path)
{
    struct rows holders;
    bool found = false;

    if (rows_read_holders(lock_path, &holders) != 0)
        return false;
    for (size_t i = 0; i < holders.count && !found; i++) {
        const struct row *row = &holders.rows[i];
        found = row_is_of_user(row, geteuid()) && !row_is_manual(row) &&
                strcmp(row->command, MANUAL_COMMAND) == 0;
    }
    rows_free(&holders);
    return found;
}
