/*
 * Tests the records of the cluster's members. An ID is assigned only once, and belongs to one data
 * directory.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "fs/base/own_join_token.h"
#include "fs/state/members.h"
#include "fs/state/saving/snapshot.h"
#include "fs/wire/format.h"
#include "tests/lib/tap.h"

static const struct lock_table_limits limits = {.locks = 8,
                                                .claims = 8,
                                                .waiters = 8,
                                                .sessions = 16,
                                                .results = 64,
                                                .files = 8,
                                                .file_bytes = 64 << 10,
                                                .names_bytes = 4096,
                                                .contents_bytes = 4096};

static struct lock_table *table_new(void)
{
    const size_t size = (lock_table_size(&limits) + 15) / 16 * 16;
    void *memory = aligned_alloc(16, size);
    memset(memory, 0, size);
    return lock_table_init(memory, &limits);
}

static void ignore(void *context, const struct effect *effect)
{
    (void)context;
    (void)effect;
}

static uint64_t seq;

static int apply(struct lock_table *table, struct command command)
{
    if (!command_is_leaders(command.type)) {
        command.node = command.incarnation = 1;
        command.seq = ++seq;
    }
    return lock_table_apply(table, &command, ignore, NULL).error;
}

static int join(struct lock_table *table, uint64_t identity)
{
    return apply(table, (struct command){.type = COMMAND_JOIN,
                                         .member.join_token = 1,
                                         .member.identity = identity,
                                         .member.address = {"host:1", 6}});
}

static int leave(struct lock_table *table, uint64_t id)
{
    return apply(table, (struct command){.type = COMMAND_LEAVE, .member.id = id});
}

static uint64_t id_of(const struct lock_table *table, uint64_t identity)
{
    struct member_view member;
    return lock_table_find_member(table, identity, &member) ? member.id : 0;
}

/* Carries the table over to another one by a snapshot. */
static struct lock_table *copy(const struct lock_table *table)
{
    struct lock_table *other = table_new();
    struct lock_table_cursor cursor = {0};
    struct lock_table_restoring restoring = {0};
    char record[LIMIT_SNAPSHOT_RECORD_BYTES];
    bool fine = true;
    for (size_t len; (len = lock_table_save(table, &cursor, record));)
        fine = lock_table_restore(other, &restoring, (struct span){record, len}) && fine;
    tap_ok(fine && restoring.is_complete, "a snapshot is restored");
    return other;
}

/* Ids are not used again, and each node has a session. */
static void test_many(void)
{
    struct lock_table *table = table_new();
    apply(table, (struct command){.type = COMMAND_MEMBER, .member.id = 1, .member.identity = 11});
    bool fine = true;
    for (uint64_t id = 2; id < 20; id++) {
        struct command begins = {.type = COMMAND_INCARNATION, .node = id, .incarnation = 1};
        apply(table, (struct command){
                         .type = COMMAND_MEMBER, .member.id = id, .member.identity = 10 + id});
        fine = lock_table_apply(table, &begins, ignore, NULL).error == 0 && fine;
        apply(table, (struct command){.type = COMMAND_LEFT, .member.id = id});
    }
    tap_ok(fine, "however many nodes have left, there is room for another one");
    free(table);
}

/* The name of the member after its node has reported its host name. */
static const char *called(struct lock_table *table, uint64_t id, const char *host)
{
    struct command command = {.type = COMMAND_DESCRIBE,
                              .node = id,
                              .incarnation = 1,
                              .seq = 2,
                              .describe.host = {host, strlen(host)},
                              .describe.version = {"0.3", 3},
                              .describe.generation = 1700000000000 + id};
    lock_table_apply(table, &command, ignore, NULL);
    return lock_table_member_name(table, id);
}

static void test_names(void)
{
    struct lock_table *table = table_new();
    struct member_view member;
    char longest[LIMIT_MEMBER_NAME_BYTES + 1] = "";
    memset(longest, 'x', LIMIT_MEMBER_NAME_BYTES);
    for (uint64_t id = 1; id < 7; id++) {
        struct command begins = {
            .type = COMMAND_INCARNATION, .node = id, .incarnation = 1, .seq = 1};
        apply(table, (struct command){
                         .type = COMMAND_MEMBER, .member.id = id, .member.identity = 10 + id});
        lock_table_apply(table, &begins, ignore, NULL);
    }
    tap_ok(!lock_table_member_name(table, 1), "a member has no name at first");
    tap_ok(strcmp(called(table, 1, "web"), "web") == 0, "a member gets the name of its host");
    tap_ok(strcmp(called(table, 2, "web"), "web-2") == 0,
           "a second host of that name gets a number");
    tap_ok(strcmp(called(table, 3, "we b\n"), "we-b-") == 0, "what would need quotes is replaced");
    tap_ok(strcmp(called(table, 4, longest), longest) == 0, "the longest name is kept");
    longest[LIMIT_MEMBER_NAME_BYTES - 5] = '\0';
    tap_ok(strncmp(called(table, 5, longest), longest, strlen(longest)) == 0,
           "a second long name keeps its beginning");
    tap_ok(lock_table_find_member_named(table, (struct span){"web-2", 5}, &member) &&
               member.id == 2 && strcmp(member.version, "0.3") == 0,
           "a member is found by its name");
    struct lock_table *restored = copy(table);
    tap_ok(lock_table_member(restored, 2)->generation == 1700000000002,
           "a snapshot keeps the generation that a member has reported");
    free(restored);
    tap_ok(lock_table_find_member_named(table, (struct span){"6", 1}, &member) && member.id == 6,
           "a member without a name is found by its number");
    tap_ok(!lock_table_find_member_named(table, (struct span){"2", 1}, &member),
           "a member with a name is not found by its number");
    tap_ok(!lock_table_find_member_named(table, (struct span){"", 0}, &member),
           "the empty name finds no member");
    struct lock_table *other = copy(table);
    tap_equal(lock_table_digest(other), lock_table_digest(table), "names are in the snapshot");
    free(table);
    free(other);
}

/* It is valid for a second. */
static int invite(struct lock_table *table, uint64_t number, uint32_t uses, uint64_t replaces)
{
    return apply(table, (struct command){.type = COMMAND_INVITE,
                                         .invite.number = number,
                                         .invite.uses = uses,
                                         .invite.valid_ms = 1000,
                                         .invite.replaces = replaces});
}

static void test_join_tokens(void)
{
    struct lock_table *table = table_new();
    struct member_view member;
    apply(table, (struct command){.type = COMMAND_INCARNATION});
    apply(table, (struct command){.type = COMMAND_MEMBER, .member.id = 1, .member.identity = 11});
    apply(table, (struct command){.type = COMMAND_DESCRIBE, .describe.host = {"web", 3}});
    tap_equal(join(table, 20), -ENOKEY, "nobody joins without a join token");
    tap_equal(invite(table, 1, 1, 9), -ENOENT, "only a member can be replaced");
    tap_equal(invite(table, 1, 1, 1), 0, "a successor is invited");
    tap_equal(lock_table_check_join(table, 1, 20, 1000), -EKEYEXPIRED, "a join token expires");
    tap_equal(join(table, 20), 0, "the successor joins");
    tap_ok(lock_table_get_member(table, 1, &member) && !member.leaves,
           "the join alone does not make the replaced member leave");
    apply(table, (struct command){.type = COMMAND_REPLACE, .member.id = 2});
    struct lock_table *other = copy(table);
    tap_equal(lock_table_digest(other), lock_table_digest(table),
              "a snapshot after the replacement has the same state");
    tap_ok(lock_table_get_member(other, 1, &member) && member.leaves && member.drains &&
               strcmp(member.name, "web-old") == 0 &&
               strcmp(lock_table_member_name(other, 2), "web") == 0,
           "the successor takes the name, and the replaced member leaves");
    tap_equal(join(other, 21), -EKEYREVOKED, "the join token is used up");
    int errors = 0;
    for (uint64_t number = 2; number < 2 + LIMIT_JOIN_TOKENS; number++)
        errors += invite(other, number, 1, 0) != 0;
    tap_equal(errors, 0, "a used join token makes room for another");
    tap_equal(join(other, 21), -ENOKEY, "a dropped join token stays unusable");
    tap_equal(invite(other, 999, 1, 0), -ENOSPC, "at most LIMIT_JOIN_TOKENS join tokens are open");
    tap_equal(invite(other, 2, 0, 0), 0, "a join token is revoked");
    tap_equal(invite(other, 2, 0, 0), -ENOENT, "a join token cannot be revoked twice");
    tap_ok(lock_table_check_join(other, 2, 21, 0) == -ENOKEY &&
               lock_table_check_join(other, 3, 21, 0) == 0,
           "a revoked join token is refused, and the others stay valid");
    apply(other, (struct command){.type = COMMAND_INVITE,
                                  .invite.number = 1,
                                  .invite.uses = JOIN_TOKEN_ANY_USES,
                                  .invite.valid_ms = JOIN_TOKEN_FOR_EVER,
                                  .stamp_ms = 5});
    tap_ok(join(other, 21) == 0 &&
               lock_table_join_token(other, LIMIT_JOIN_TOKENS - 1)->uses == JOIN_TOKEN_ANY_USES &&
               lock_table_check_join(other, 1, 22, INT64_MAX) == 0,
           "an unlimited join token is not used up, and does not expire");
    free(table);
    free(other);
}

static int expire(struct lock_table *table, uint64_t id)
{
    return apply(table, (struct command){.type = COMMAND_EXPIRE_MEMBER, .member.id = id});
}

static void test_ephemeral(void)
{
    struct lock_table *table = table_new();
    struct member_view member;
    apply(table, (struct command){.type = COMMAND_INCARNATION});
    apply(table, (struct command){.type = COMMAND_MEMBER, .member.id = 1, .member.identity = 11});
    apply(table, (struct command){.type = COMMAND_INVITE,
                                  .invite.number = 1,
                                  .invite.uses = 2,
                                  .invite.valid_ms = 1000,
                                  .invite.ephemeral = true});
    join(table, 20);
    tap_ok(lock_table_get_member(table, 2, &member) && member.ephemeral && member.learner,
           "an ephemeral member is a learner");
    tap_equal(expire(table, 1), -ESTALE, "a member that is not ephemeral does not expire");
    tap_equal(expire(table, 2), 0, "an ephemeral member expires");
    struct lock_table *other = copy(table);
    tap_ok(lock_table_get_member(other, 2, &member) && member.leaves && member.expired &&
               member.ephemeral,
           "a snapshot keeps the expiry of a member");
    join(other, 21);
    tap_ok(lock_table_get_member(other, 3, &member) && member.ephemeral,
           "a snapshot keeps that a join token is for ephemeral members");
    free(table);
    free(other);
}

/* Members that replace themselves */

static void invite_successor(struct lock_table *table, uint64_t number, uint64_t id)
{
    apply(table, (struct command){.type = COMMAND_INVITE,
                                  .invite = {.number = number,
                                             .replaces = id,
                                             .uses = 9,
                                             .valid_ms = JOIN_TOKEN_FOR_EVER}});
}

static int join_with(struct lock_table *table, uint64_t number, uint64_t identity)
{
    return apply(table, (struct command){.type = COMMAND_JOIN,
                                         .member = {.join_token = number, .identity = identity}});
}

static int replace_itself(struct lock_table *table, uint64_t id, uint64_t identity)
{
    invite_successor(table, own_join_token_number(id), id);
    return join_with(table, own_join_token_number(id), identity);
}

/* Returns a table with the voter 1, and the learner 2, which is confined to a directory. */
static struct lock_table *table_with_learner(uint32_t format)
{
    struct lock_table *table = table_new();
    seq = 0;
    apply(table, (struct command){.type = COMMAND_FORMAT, .cluster.format = format});
    apply(table, (struct command){.type = COMMAND_MEMBER, .member = {.id = 1, .identity = 11}});
    apply(table, (struct command){.type = COMMAND_INCARNATION});
    apply(table, (struct command){.type = COMMAND_INVITE,
                                  .invite = {.number = 1,
                                             .uses = 1,
                                             .valid_ms = JOIN_TOKEN_FOR_EVER,
                                             .learner = true,
                                             .only = {"ci", 2}}});
    join(table, 12);
    return table;
}

static void test_own_successor(void)
{
    struct lock_table *table = table_with_learner(FORMAT_OWN_SUCCESSORS);
    tap_equal(lock_table_check_self_replacement(table, 3), -ENOENT,
              "an id that was never assigned cannot be replaced");
    tap_ok(replace_itself(table, 2, 13) == 0 && lock_table_member(table, 3)->learner &&
               strcmp(lock_table_member(table, 3)->only, "ci") == 0,
           "a successor has the rights of its predecessor");
    struct lock_table *restored = copy(table);
    tap_equal(lock_table_check_self_replacement(restored, 2), -EIDRM,
              "a snapshot keeps a pending successor");
    free(restored);
    leave(table, 3);
    tap_equal(replace_itself(table, 2, 14), 0,
              "a member may try again after its successor was removed");
    apply(table, (struct command){.type = COMMAND_REPLACE, .member.id = 4});
    tap_ok(lock_table_member(table, 2)->leaves && leave(table, 2) == 0 &&
               !lock_table_member(table, 4)->leaves,
           "a successor that has taken over stays when its predecessor is removed");
    apply(table, (struct command){.type = COMMAND_LEFT, .member.id = 2});
    tap_equal(lock_table_check_self_replacement(table, 2), -EIDRM,
              "a member that has left cannot replace itself");
    tap_equal(lock_table_check_self_replacement(table, 4), 0,
              "a successor may replace itself once its predecessor has left");
    invite_successor(table, 3, 4);
    tap_ok(join_with(table, 3, 15) == 0 && leave(table, 4) == 0 &&
               !lock_table_member(table, 5)->leaves,
           "a successor that an operator has invited does not leave with its predecessor");
    tap_ok(replace_itself(table, 1, 16) == 0 && leave(table, 1) == -EBUSY,
           "the last voter cannot leave together with its successor");
    free(table);
}

/* In the older format, commands must have the same results as in release 0.11.0. */
static void test_limits_of_successors(void)
{
    for (uint32_t format = FORMAT_OWN_SUCCESSORS - 1; format <= FORMAT_OWN_SUCCESSORS; format++) {
        const bool limits_apply = format == FORMAT_OWN_SUCCESSORS;
        const char *verb = limits_apply ? "refuses" : "accepts";
        struct lock_table *table = table_with_learner(format);
        replace_itself(table, 2, 13);
        tap_equal(replace_itself(table, 2, 14), limits_apply ? -EIDRM : 0,
                  "format %u %s a second successor", format, verb);
        tap_equal(replace_itself(table, 3, 15), limits_apply ? -EBUSY : 0,
                  "format %u %s a chain of successors", format, verb);
        leave(table, 2);
        tap_equal(lock_table_member(table, 3)->leaves, limits_apply,
                  "format %u %s the pending successor of a removed member", format,
                  limits_apply ? "removes" : "keeps");
        tap_equal(replace_itself(table, 2, 16), limits_apply ? -EIDRM : 0,
                  "format %u %s a join that a removal has overtaken", format, verb);
        free(table);
    }
}

/* An operator replaces a learner that keeps a successor of its own in reserve. */
static void test_rival_successor(void)
{
    struct lock_table *table = table_with_learner(FORMAT_OWN_SUCCESSORS);
    invite_successor(table, 3, 2);
    tap_ok(replace_itself(table, 2, 13) == 0 && join_with(table, 3, 14) == 0,
           "two successors of one member join");
    apply(table, (struct command){.type = COMMAND_REPLACE, .member.id = 4});
    tap_ok(lock_table_member(table, 3)->leaves && !lock_table_member(table, 4)->leaves,
           "the member's own successor leaves when the operator's takes over");
    free(table);
}

int main(void)
{
    struct lock_table *table = table_new();
    struct member_view member;
    apply(table, (struct command){.type = COMMAND_INCARNATION});
    invite(table, 1, 2 * LIMIT_MEMBERS, 0);
    tap_equal(join(table, 20), -EBUSY, "nobody joins before the first members are known");
    tap_equal(
        apply(table,
              (struct command){.type = COMMAND_MEMBER, .member.id = 3, .member.identity = 13}),
        0, "a founding member is recorded");
    tap_equal(
        apply(table,
              (struct command){.type = COMMAND_MEMBER, .member.id = 1, .member.identity = 11}),
        0, "a second founding member is recorded");
    tap_equal(join(table, 20), 0, "a node joins");
    tap_equal(id_of(table, 20), 4, "a joining node gets the next id");
    tap_equal(join(table, 20), -EALREADY, "a repeated join gets EALREADY");
    tap_ok(lock_table_last_member(table) == 4 && lock_table_get_member(table, 4, &member) &&
               strcmp(member.address, "host:1") == 0,
           "a repeated join keeps the id and the address");

    tap_equal(leave(table, 9), -ENOENT, "an unknown member cannot leave");
    tap_equal(leave(table, 4), 0, "LEAVE of the new member is accepted");
    tap_ok(lock_table_get_member(table, 4, &member) && member.leaves,
           "the record shows that the member leaves");
    apply(table, (struct command){.type = COMMAND_LEFT, .member.id = 4});
    tap_equal(id_of(table, 20), 0, "a member that has left has no record");
    struct lock_table *other = copy(table);
    tap_equal(lock_table_digest(other), lock_table_digest(table),
              "a snapshot after a leave has the same state");
    tap_equal(join(other, 21), 0, "another node joins");
    tap_equal(id_of(other, 21), 5, "the id of a member that left is not reused");

    tap_equal(leave(other, 1), 0, "a first member may leave");
    tap_equal(leave(other, 3), 0, "a second member may leave");
    tap_equal(leave(other, 5), -EBUSY, "the last remaining member cannot leave");
    for (uint64_t identity = 22; identity < 19 + LIMIT_MEMBERS; identity++)
        join(other, identity);
    tap_equal(join(other, 9999), -ENOSPC, "there are at most LIMIT_MEMBERS members");
    free(table);
    free(other);
    test_many();
    test_names();
    test_join_tokens();
    test_ephemeral();
    test_own_successor();
    test_limits_of_successors();
    test_rival_successor();
    return tap_done();
}
