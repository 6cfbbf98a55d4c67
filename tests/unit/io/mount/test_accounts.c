/* Tests finding the owner of a subordinate UID, in files written by useradd or edited by hand. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "fs/io/mount/accounts.h"
#include "tests/lib/tap.h"

static void put(const char *path, const char *text)
{
    FILE *file = fopen(path, "w");
    if (file == NULL || fputs(text, file) == EOF || fclose(file) == EOF)
        abort();
}

/* Asks again when a refresh has ended. */
static uint32_t owner(struct accounts *accounts, uint32_t uid, uint64_t now_ms)
{
    accounts_owner(accounts, uv_default_loop(), uid, now_ms);
    uv_run(uv_default_loop(), UV_RUN_DEFAULT);
    return accounts_owner(accounts, uv_default_loop(), uid, now_ms);
}

int main(void)
{
    char directory[] = "/tmp/lockfs-accounts.XXXXXX";
    char subuid[64], passwd[64];
    if (mkdtemp(directory) == NULL)
        return 1;
    snprintf(subuid, sizeof subuid, "%s/subuid", directory);
    snprintf(passwd, sizeof passwd, "%s/passwd", directory);
    struct accounts accounts;
    accounts_open(&accounts, subuid, passwd);
    tap_equal(owner(&accounts, 100005, 1), 100005,
              "each uid is its own owner without a subuid file");

    put(passwd, "root:x:0:0::/root:/bin/sh\nann:x:1000:1000::/home/ann:/bin/sh\n"
                "bob:x:1001:1001::/home/bob:/bin/sh\n");
    put(subuid, "bob:165536:65536\nann:100000:65536\nnonsense\n:::\n1002:300000:10\n"
                "far:400000:65536\nann:500000:0\nroot:600000:65536\n0:700000:65536\n");
    tap_equal(owner(&accounts, 100005, 2), 100005, "the subuid file is not checked on each call");
    const uint64_t later_ms = 60 * 1000;
    tap_equal(owner(&accounts, 100000, later_ms), 1000, "ann owns her first subordinate uid");
    tap_equal(owner(&accounts, 165535, later_ms), 1000, "ann owns her last subordinate uid");
    tap_equal(owner(&accounts, 165536, later_ms), 1001,
              "bob owns the first uid of the second range");
    tap_equal(owner(&accounts, 300009, later_ms), 1002, "an owner may be a number");
    tap_equal(owner(&accounts, 300010, later_ms), 300010,
              "a uid past the last range is its own owner");
    tap_equal(owner(&accounts, 400777, later_ms), 400000,
              "a range with an unknown owner counts as one user");
    tap_equal(owner(&accounts, 600777, later_ms), 600000,
              "a range of root counts as one user, not as root");
    tap_equal(owner(&accounts, 700777, later_ms), 700000,
              "a range of uid 0 counts as one user, not as root");
    tap_equal(owner(&accounts, 1000, later_ms), 1000, "an ordinary uid is its own owner");
    tap_equal(owner(&accounts, 0, later_ms), 0, "root is its own owner");

    put(subuid, "bob:100000:65536\n");
    tap_equal(owner(&accounts, 100000, 2 * later_ms), 1001, "a change of the subuid file is seen");
    accounts_close(&accounts);
    accounts_open(&accounts, subuid, passwd);
    tap_equal(accounts_owner(&accounts, uv_default_loop(), 100000, 1), 1001,
              "the first call knows the owners");
    unlink(subuid);
    tap_equal(owner(&accounts, 100000, 3 * later_ms), 100000,
              "the removal of the subuid file is seen");
    accounts_owner(&accounts, uv_default_loop(), 100000, 4 * later_ms);
    accounts_close(&accounts); /* during a refresh */
    uv_run(uv_default_loop(), UV_RUN_DEFAULT);
    uv_loop_close(uv_default_loop());
    unlink(passwd);
    rmdir(directory);
    return tap_done();
}
