/*
 * Tests labels, which describe the command and the reason of a claim. A label must stay with its
 * claim, and must never cause a request to be refused.
 */
#include <string.h>

#include "fs/base/text.h"
#include "fs/state/queries.h"
#include "fs/state/quotas.h"
#include "fs/state/saving/snapshot.h"
#include "fs/wire/command_codec.h"
#include "tests/lib/table_fixture.h"
#include "tests/lib/tap.h"

enum { USER = 1000, OTHER_USER = 1001 };

static struct command labelled(uint64_t lock, const char *name, uint64_t handle,
                               const char *command, const char *reason)
{
    struct command acquire =
        table_fixture_acquire(lock, name, handle, CLAIM_FLOCK, CLAIM_EXCLUSIVE, true);
    acquire.claim.label = (struct label){{command, strlen(command)}, {reason, strlen(reason)}};
    return acquire;
}

static bool says(struct label label, const char *command, const char *reason)
{
    return text_equals(label.command, command) && text_equals(label.reason, reason);
}

static struct table_fixture *open_fixture(void)
{
    struct table_fixture *fixture = table_fixture_open();
    table_fixture_start(fixture, 1, 1);
    return fixture;
}

static void release(struct table_fixture *fixture, uint64_t handle)
{
    table_fixture_submit(fixture, 1, (struct command){.type = COMMAND_RELEASE, .handle = handle});
}

static void test_life(void)
{
    struct table_fixture *fixture = open_fixture();
    const uint64_t lock = table_fixture_mkdir(fixture, "db");
    struct claim_view view;
    table_fixture_submit(fixture, 1, labelled(lock, "a", 1, "first", ""));
    table_fixture_submit(fixture, 1, labelled(lock, "b", 2, "second", "why"));
    table_fixture_submit(fixture, 1, labelled(lock, "b", 2, "another thread", ""));
    table_fixture_submit(fixture, 1, labelled(lock, "c", 3, "", "gives up"));
    const uint64_t digest = lock_table_digest(fixture->table);
    tap_ok(table_fixture_restore(fixture) && lock_table_digest(fixture->table) == digest,
           "a table with labels is restored from its snapshot");
    tap_ok(lock_table_next_claim(fixture->table, lock, 0, &view) && says(view.label, "first", ""),
           "a claim has its label");
    tap_ok(lock_table_next_waiter(fixture->table, lock, 0, &view) &&
               says(view.label, "second", "why"),
           "a wait has its label");
    release(fixture, 3);
    release(fixture, 1);
    tap_ok(says(table_fixture_effect(fixture, EFFECT_GRANTED)->label, "second", "why"),
           "the effect of a grant has the label of the wait");
    tap_equal(lock_table_used_by(fixture->table, 0, POOL_LABELS), 1,
              "labels end with a claim, with a wait, and with a wait that finds its lock held");
    release(fixture, 2);
    tap_equal(lock_table_used_by(fixture->table, 0, POOL_LABELS), 0, "no label is left");
    table_fixture_close(fixture);
}

static uint64_t digest_with(const char *command, const char *reason)
{
    struct table_fixture *fixture = open_fixture();
    table_fixture_submit(fixture, 1, labelled(LOCK_TABLE_ROOT, "a", 1, command, reason));
    const uint64_t digest = lock_table_digest(fixture->table);
    table_fixture_close(fixture);
    return digest;
}

/* Makes as many claims as there are labels, and returns how many were granted. */
static uint32_t claim_many(struct table_fixture *fixture, uint32_t account, char letter)
{
    uint32_t granted = 0;
    for (uint32_t i = 0; i < fixture->limits.labels; i++) {
        const char name[] = {letter, (char)('a' + i), '\0'};
        struct command acquire = labelled(LOCK_TABLE_ROOT, name, 100u * letter + i, "job", "why");
        acquire.account = account;
        granted += table_fixture_submit(fixture, 1, acquire).token != 0;
    }
    return granted;
}

static void test_room(void)
{
    struct table_fixture *fixture = open_fixture();
    const uint32_t room = fixture->limits.labels;
    tap_equal(claim_many(fixture, USER, 'u'), room, "a user beyond the quota of labels is granted");
    tap_equal(lock_table_used_by(fixture->table, USER, POOL_LABELS), room / 2,
              "a greedy user has half of the labels");
    claim_many(fixture, OTHER_USER, 'o');
    tap_ok(lock_table_used_by(fixture->table, OTHER_USER, POOL_LABELS) > 0,
           "the next user gets some labels");
    tap_equal(claim_many(fixture, 0, 'r'), room, "root is granted when no label is left");
    tap_ok(table_fixture_restore(fixture), "a table without room for labels is restored");
    table_fixture_close(fixture);
}

static bool is_decoded(const char *command, const char *reason)
{
    static struct codec_storage storage;
    static char bytes[LIMIT_COMMAND_BYTES];
    struct command acquire = labelled(LOCK_TABLE_ROOT, "a", 1, command, reason);
    const struct span encoded = {bytes, codec_encode_command(&acquire, bytes)};
    return codec_decode_command(encoded, &storage, &acquire) &&
           says(acquire.claim.label, command, reason);
}

static bool is_restored(const char *command, const char *reason)
{
    struct table_fixture *fixture = open_fixture();
    table_fixture_submit(fixture, 1, labelled(LOCK_TABLE_ROOT, "a", 1, command, reason));
    const bool restored = table_fixture_restore(fixture);
    table_fixture_close(fixture);
    return restored;
}

static void test_texts(void)
{
    char command[LIMIT_LABEL_COMMAND_BYTES + 1] = "";
    char reason[LIMIT_REASON_BYTES + 1] = "";
    memset(command, 'c', LIMIT_LABEL_COMMAND_BYTES);
    memset(reason, 'r', LIMIT_REASON_BYTES);
    tap_ok(is_decoded(command, reason), "a command carries the longest label");
    tap_ok(is_restored(command, reason), "a snapshot carries the longest label");
    tap_ok(!is_decoded("a\nb", "") && !is_decoded("", "\033[2J"),
           "a command with a control character in its label is refused");
    tap_ok(!is_restored("a\nb", "") && !is_restored("", "\033[2J"),
           "a snapshot with a control character in a label is refused");
    tap_ok(digest_with("a", "b") != digest_with("c", "b") &&
               digest_with("a", "b") != digest_with("a", "c"),
           "the digest covers both texts");
}

int main(void)
{
    test_life();
    test_room();
    test_texts();
    return tap_done();
}
