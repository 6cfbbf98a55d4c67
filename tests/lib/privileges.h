/* Lets a unit test skip what it may not do here. Being root is not enough in a container, so these
 * functions try. Each returns true if it has reported that the tests of `what` are skipped. */
#ifndef TESTS_PRIVILEGES_H
#define TESTS_PRIVILEGES_H

#include <fcntl.h>
#include <sched.h>
#include <sys/mount.h>
#include <sys/wait.h>

#include "tap.h"

__attribute__((unused)) static bool skips_without_namespaces(const char *what)
{
    int status = 0;
    const pid_t child = fork();

    if (child == 0)
        _exit(unshare(CLONE_NEWNS | CLONE_NEWPID) != 0 ||
              mount(NULL, "/", NULL, MS_REC | MS_PRIVATE, NULL) != 0);
    waitpid(child, &status, 0);
    return status != 0 &&
           tap_ok(true, "# SKIP testing %s needs permission to create namespaces and mounts", what);
}

__attribute__((unused)) static bool skips_without_fuse(const char *what)
{
    const int device = open("/dev/fuse", O_RDWR | O_CLOEXEC);

    if (device < 0)
        return tap_ok(true, "# SKIP testing %s needs access to /dev/fuse", what);
    close(device);
    return skips_without_namespaces(what);
}

#endif
