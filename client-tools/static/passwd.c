/*
 * Replacements for getpwuid(3) and getgrnam(3) in the statically linked tool, which read only
 * /etc/passwd and /etc/group. The C library's versions load the modules named in
 * /etc/nsswitch.conf, which on another system do not match the library that is linked in.
 */
#include <grp.h>
#include <pwd.h>
#include <stdio.h>
#include <string.h>

struct passwd *getpwuid(uid_t uid)
{
    FILE *file = fopen("/etc/passwd", "re");
    struct passwd *user;

    if (!file)
        return NULL;
    do
        user = fgetpwent(file);
    while (user && user->pw_uid != uid);
    fclose(file);
    return user;
}

struct group *getgrnam(const char *name)
{
    FILE *file = fopen("/etc/group", "re");
    struct group *group;

    if (!file)
        return NULL;
    do
        group = fgetgrent(file);
    while (group && strcmp(group->gr_name, name) != 0);
    fclose(file);
    return group;
}
