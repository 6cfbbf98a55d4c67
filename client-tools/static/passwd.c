/*
 * getpwuid(3) for the static program. The one of the C library loads the modules that
 * /etc/nsswitch.conf names, and those of another image do not fit the library that is linked in.
 */
#include <pwd.h>
#include <stdio.h>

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
