/* Tests that an ordinary user may break only holders that have that real user (rule C4). */
#include <errno.h>

#include "fs/wire/format.h"
#include "tests/lib/root_rig.h"
#include "tests/lib/span_of.h"
#include "tests/lib/tap.h"

enum { OWNER = 1000, OTHER = 1001, UNKNOWN = -1 };

static uint64_t lock;

static void begin(uint32_t format)
{
    root_begin(&table_fixture_limits);
    root_submit((struct command){.type = COMMAND_FORMAT, .cluster.format = format});
    lock = (uint64_t)root_mkdir("l");
}

static uint64_t acquire(uint64_t handle, int real, uint32_t effective)
{
    root.user = effective;
    return (uint64_t)root_submit(
        (struct command){.type = COMMAND_ACQUIRE,
                         .lock = lock,
                         .name = span_of("f"),
                         .handle = handle,
                         .claim = {CLAIM_FLOCK, CLAIM_SHARED, .real_user = (uint32_t)(real + 1)}});
}

static bool may_force(uint32_t user, uint64_t token)
{
    root.user = user;
    return root_submit((struct command){
               .type = COMMAND_FORCE, .lock = lock, .name = span_of("f"), .token = token}) !=
           -EPERM;
}

static bool is_revoked(uint64_t token)
{
    struct claim_view claim;
    return lock_table_find_token(root.fixture->table, token, &claim) && claim.revoked;
}

static void test_claims(void)
{
    begin(FORMAT);
    root.user = OWNER;
    root_submit((struct command){
        .type = COMMAND_SET_LOCK, .lock = lock, .set = {.attributes = ATTRIBUTE_LIMIT}});
    const uint64_t own = acquire(1, OWNER, OTHER);
    const uint64_t lowered = acquire(2, 0, OWNER);
    tap_ok(!may_force(OWNER, 0) && !is_revoked(own),
           "a break of all claims changes nothing if one is another user's");
    tap_ok(!may_force(OWNER, lowered), "the effective user of a holder may not break it");
    tap_ok(may_force(OWNER, own) && is_revoked(own), "the real user of a holder may break it");
    tap_ok(may_force(0, lowered) && is_revoked(lowered), "root may break any holder");
    tap_ok(may_force(OWNER, acquire(3, UNKNOWN, OWNER)) &&
               !may_force(OWNER, acquire(4, UNKNOWN, OTHER)),
           "the effective user counts if the real one is unknown");
    root_end();

    begin(FORMAT_REAL_USERS - 1);
    const uint64_t old = acquire(1, OTHER, OTHER);
    tap_ok(may_force(OWNER, old) && is_revoked(old), "an older format refuses no break");
    root_end();
}

static int64_t create_held(const char *path, uint32_t pid, uint32_t real)
{
    root.pid = pid;
    root.holder =
        (struct holder_verdict){.number = pid, .processes = {{.pid = pid}}, .real_user = real + 1};
    return root_write(root_create(path), pid == 7 ? "7\n" : "8\n");
}

static void test_lockfiles(void)
{
    begin(FORMAT);
    create_held("files/lowered.lock", 7, 0);
    tap_equal(root_break("files/lowered.lock"), -EPERM,
              "the owner of a lockfile may not break a holder with another real user");

    root.holder = (struct holder_verdict){.processes = {{.pid = 7}}, .real_user = OWNER + 1};
    root_mkdir("files/outer.lock");
    create_held("files/outer.lock/inner.pid", 8, OTHER);
    tap_equal(root_break("files/outer.lock"), -EPERM,
              "the owner of a directory may not break another user's lockfile with it");

    create_held("files/own.lock", 7, OWNER);
    tap_ok(root_break("files/own.lock") >= 0, "a user may break their own lockfile");
    root_end();
}

int main(void)
{
    test_claims();
    test_lockfiles();
    tap_equal(root_wrong_snapshots, 0, "snapshots keep the real users");
    return tap_done();
}
