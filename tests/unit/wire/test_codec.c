/*
 * Tests the encoding of commands. Each type must survive a round trip, a decoded command must have
 * only the fields of its own family of types, and invalid commands must be rejected.
 */
#include <errno.h>
#include <string.h>

#include "fs/wire/command_codec.h"
#include "fs/wire/command_types.h"
#include "fs/wire/format.h"
#include "tests/lib/tap.h"

static char bytes[2 * LIMIT_COMMAND_BYTES];
static char text[LIMIT_CONTENT_BYTES];
static struct codec_storage storage;

static bool decode(size_t len, struct command *ret_command)
{
    return codec_decode_command((struct span){bytes, len}, &storage, ret_command);
}

static bool is_valid(struct command command)
{
    return decode(codec_encode_command(&command, bytes), &command);
}

static void set_number(char *member, size_t size, uint64_t number)
{
    const uint32_t word = (uint32_t)number;
    if (size == 1)
        *member = (char)number;
    else
        memcpy(member, size == sizeof word ? (const void *)&word : &number, size);
}

/* Gives a member a valid value that is not 0, and differs from the others where its type allows. */
static void fill_member(const struct command_field *field, struct command *command)
{
    char *member = (char *)command + field->member_offset;
    const uint64_t number = field->member_size == 1 ? 1 : UINT64_MAX - field->member_offset;
    if (field->kind == FIELD_SPAN)
        memcpy(member, &(struct span){text, field->max}, sizeof(struct span));
    else if (field->kind == FIELD_ARRAY)
        memcpy(member, text, field->member_size);
    else if (field->kind == FIELD_NEGATED)
        set_number(member, field->member_size, 0 - field->max);
    else
        set_number(member, field->member_size, number < field->max ? number : field->max);
}

/* The largest valid command of a type. */
static struct command full_command(enum command_type type)
{
    struct command command = {.type = type,
                              .node = 3,
                              .incarnation = UINT64_MAX,
                              .seq = 1 << 20,
                              .acked = 1 << 19,
                              .stamp_ms = -5,
                              .account = 4,
                              .process = {.pid = 14, .start = 15, .comm = "fifteen-bytes-x"},
                              .pid_namespace = {.pid = 60, .start = 61},
                              .caller = {.uid = 5, .account = 6},
                              .lock = UINT64_MAX - 1,
                              .inode = 7,
                              .handle = UINT64_MAX};
    const struct command_layout *layout = command_layout_of(type);
    if (layout->traits & TRAIT_NEEDS_NAME)
        command.name = (struct span){text, LIMIT_NAME_BYTES};
    for (const struct command_field *field = layout->fields; field->kind; field++)
        fill_member(field, &command);
    if (type == COMMAND_ACQUIRE || type == COMMAND_UNLOCK || type == COMMAND_TEST_LOCK) {
        command.claim.kind = CLAIM_FCNTL;
        command.claim.mode = CLAIM_SHARED;
        command.claim.range_start = command.claim.range_end - 1;
    }
    if (type == COMMAND_FILE_CREATE)
        command.file.type = FILE_SYMLINK;
    if (type == COMMAND_FORCE) {
        command.token = 8;
        command.uid = UINT32_MAX;
        command.gid = 9;
    }
    return command;
}

static bool is_same_span(struct span a, struct span b)
{
    return a.len == b.len && (!a.len || memcmp(a.data, b.data, a.len) == 0);
}

static bool is_same_member(const struct command_field *field, const struct command *a,
                           const struct command *b)
{
    struct span of_a = {(const char *)a + field->member_offset, field->member_size};
    struct span of_b = {(const char *)b + field->member_offset, field->member_size};
    if (field->kind == FIELD_SPAN) {
        memcpy(&of_a, (const char *)a + field->member_offset, sizeof of_a);
        memcpy(&of_b, (const char *)b + field->member_offset, sizeof of_b);
    }
    return is_same_span(of_a, of_b);
}

static bool is_same(const struct command *a, const struct command *b)
{
    for (const struct command_field *field = command_layout_of(a->type)->fields; field->kind;
         field++)
        if (!is_same_member(field, a, b))
            return false;
    return a->type == b->type && a->node == b->node && a->incarnation == b->incarnation &&
           a->seq == b->seq && a->acked == b->acked && a->stamp_ms == b->stamp_ms &&
           a->account == b->account && a->uid == b->uid && a->gid == b->gid &&
           a->process.pid == b->process.pid && a->process.start == b->process.start &&
           strcmp(a->process.comm, b->process.comm) == 0 &&
           a->pid_namespace.pid == b->pid_namespace.pid &&
           a->pid_namespace.start == b->pid_namespace.start && a->caller.uid == b->caller.uid &&
           a->caller.account == b->caller.account && a->lock == b->lock && a->inode == b->inode &&
           is_same_span(a->name, b->name) && a->handle == b->handle && a->token == b->token;
}

/* Whether the union is 0 outside the members that the type's row names. */
static bool has_only_own_members(struct command command)
{
    static const char zeros[sizeof command.file];
    for (const struct command_field *field = command_layout_of(command.type)->fields; field->kind;
         field++)
        memset((char *)&command + field->member_offset, 0, field->member_size);
    return memcmp((const char *)&command + offsetof(struct command, file), zeros, sizeof zeros) ==
           0;
}

static bool has_disjoint_members(enum command_type type)
{
    bool is_taken[sizeof(struct command)] = {false};
    for (const struct command_field *field = command_layout_of(type)->fields; field->kind; field++)
        for (size_t at = field->member_offset; at < field->member_offset + field->member_size;
             at++) {
            if (is_taken[at] || at < offsetof(struct command, file))
                return false;
            is_taken[at] = true;
        }
    return true;
}

/* Of two messages in a row, protocol buffers make one that has the fields of both. */
static bool ignores_other_families(enum command_type type)
{
    const struct command own = full_command(type);
    for (int other = COMMAND_INCARNATION; other <= COMMAND_TYPE_MAX; other++) {
        struct command command = full_command(other);
        size_t len = codec_encode_command(&command, bytes);
        len += codec_encode_command(&own, bytes + len);
        if (!decode(len, &command) || !has_only_own_members(command))
            return false;
    }
    return true;
}

static void test_each_type(void)
{
    for (int type = COMMAND_INCARNATION; type <= COMMAND_TYPE_MAX; type++) {
        const struct command command = full_command(type);
        struct command back;
        tap_ok(has_disjoint_members(type), "the members in the row of type %d do not overlap",
               type);
        tap_ok(decode(codec_encode_command(&command, bytes), &back) && is_same(&command, &back),
               "the largest command of type %d is decoded as it was encoded", type);
        tap_ok(ignores_other_families(type), "type %d is decoded without the fields of other types",
               type);
    }
}

static bool is_refused_or_in_range(size_t len)
{
    struct command command;
    return !decode(len, &command) ||
           (command_layout_of(command.type) && has_only_own_members(command) &&
            command.name.len <= LIMIT_NAME_BYTES &&
            memchr(command.process.comm, 0, sizeof command.process.comm) != NULL);
}

static void test_damage(enum command_type type, const char *what)
{
    struct command command = full_command(type);
    const size_t len = codec_encode_command(&command, bytes);
    bool in_range = true;
    for (size_t cut = 0; cut < len; cut++)
        in_range = in_range && is_refused_or_in_range(cut);
    tap_ok(in_range, "%s that is cut anywhere is refused, or its members are in range", what);
    size_t taken = 0;
    for (size_t bit = 0; bit < len * 8; bit++) {
        bytes[bit / 8] ^= (char)(1 << bit % 8);
        in_range = in_range && is_refused_or_in_range(len);
        taken += decode(len, &command);
        bytes[bit / 8] ^= (char)(1 << bit % 8);
    }
    tap_ok(in_range, "%s with a flipped bit is refused, or its members are in range", what);
    tap_ok(taken > 0 && taken < len * 8, "some flipped bits in %s are refused, and some not", what);
}

static void test_validity(void)
{
    static const struct {
        const char *what;
        bool is_valid;
        struct command command;
    } cases[] = {
        {"a release", true, {COMMAND_RELEASE, .handle = 1}},
        {"a flock",
         true,
         {COMMAND_ACQUIRE, .name = {"f", 1}, .claim = {.kind = CLAIM_FLOCK, .mode = CLAIM_SHARED}}},
        {"an acquire without a name",
         false,
         {COMMAND_ACQUIRE, .claim = {.kind = CLAIM_FLOCK, .mode = CLAIM_SHARED}}},
        {"an acquire without kind and mode", false, {COMMAND_ACQUIRE, .name = {"f", 1}}},
        {"a shared claim by creating",
         false,
         {COMMAND_ACQUIRE, .name = {"f", 1},
          .claim = {.kind = CLAIM_CREATE, .mode = CLAIM_SHARED}}},
        {"an unlock of a range that ends before its start",
         false,
         {COMMAND_UNLOCK, .claim = {CLAIM_FCNTL, .range_start = 2, .range_end = 1}}},
        {"an incarnation of a node", true, {COMMAND_INCARNATION, .node = 1}},
        {"an incarnation without a node", false, {COMMAND_INCARNATION, .incarnation = 1}},
        {"a refusal with an errno", true, {COMMAND_REFUSED, .refused.error = -ENOLCK}},
        {"a refusal without an errno", false, {COMMAND_REFUSED, .node = 1}},
        {"a symlink",
         true,
         {COMMAND_FILE_CREATE, .name = {"b", 1}, .file = {.type = FILE_SYMLINK, .data = {"t", 1}}}},
        {"a symlink without a name",
         false,
         {COMMAND_FILE_CREATE, .file = {.type = FILE_SYMLINK, .data = {"t", 1}}}},
        {"a symlink without a content",
         false,
         {COMMAND_FILE_CREATE, .name = {"b", 1}, .file.type = FILE_SYMLINK}},
        {"a join without an identity", false, {COMMAND_JOIN, .node = 1}},
        {"a description with too long a zone",
         false,
         {COMMAND_DESCRIBE, .describe = {.host = {"h", 1}, .zone = {text, LIMIT_ZONE_BYTES + 1}}}},
        {"the end of a run that is still in progress", false, {COMMAND_END_RUN, .node = 1}},
        {"a manual claim whose holder has a newline",
         false,
         {COMMAND_KEEP, .name = {"f", 1}, .manual.holder = {"\n", 1}}},
    };
    struct command command;
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++)
        tap_ok(is_valid(cases[i].command) == cases[i].is_valid, "%s is %s", cases[i].what,
               cases[i].is_valid ? "accepted" : "refused");
    tap_ok(!decode(0, &command), "an empty message is refused");
}

/* An older node cannot apply a type that it does not know. So each type after the last one of
 * FORMAT_OLDEST must wait for a later format. */
static void test_since(void)
{
    const enum command_type last_of_oldest = COMMAND_FENCED;
    unsigned wrong = 0;
    for (enum command_type type = 1; type <= COMMAND_TYPE_MAX; type++) {
        const uint32_t since = command_since(type);
        wrong += type <= last_of_oldest ? since != 0 : since <= FORMAT_OLDEST;
        wrong += since > FORMAT;
    }
    if (!tap_ok(wrong == 0, "each type is in the oldest format, or waits for a later one"))
        tap_note("Raise FORMAT, and give the row in command_types.c that number as `.since`.");
}

int main(void)
{
    const struct command release = {.type = COMMAND_RELEASE, .node = 1, .seq = 1, .handle = 1};
    memset(text, 'n', sizeof text);
    test_each_type();
    test_damage(COMMAND_ACQUIRE, "an acquire");
    test_damage(COMMAND_FILE_WRITE, "a write");
    test_validity();
    test_since();
    tap_ok(codec_encode_command(&release, bytes) <=
               LIMIT_RELEASE_BYTES / LIMIT_RELEASE_COMMANDS - LIMIT_RECORD_OVERHEAD_BYTES,
           "a release fits into the room that is reserved for it");
    return tap_done();
}
