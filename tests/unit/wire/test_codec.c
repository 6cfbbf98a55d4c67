/* Commands as bytes: what goes in comes out, and what is no command is refused. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "fs/wire/command_codec.h"
#include "tests/lib/tap.h"

static struct command full_command(char *name, char *data)
{
    struct command command = {
        .type = COMMAND_ACQUIRE,
        .node = 3,
        .incarnation = UINT64_MAX,
        .seq = 1 << 20,
        .acked = 1 << 19,
        .stamp_ms = -5,
        .lock = UINT64_MAX - 1,
        .name = {name, LIMIT_NAME_BYTES},
        .handle = UINT64_MAX,
        .token = 9,
        .target = 10,
        .replaces = 11,
        .kind = CLAIM_FCNTL,
        .claim_mode = CLAIM_SHARED,
        .wait = true,
        .bypasses_queue = true,
        .owner = 12,
        .range_start = UINT64_MAX - 2,
        .range_end = UINT64_MAX - 1,
        .ttl_ms = 13,
        .process = {.pid = 14, .start = 15, .comm = "fifteen-bytes-x"},
        .pid_namespace = {.pid = 60, .start = 61},
        .opener = {.pid = 27, .start = 28},
        .attributes = 16,
        .mode = 07777,
        .uid = UINT32_MAX,
        .gid = 17,
        .limit = 18,
        .release = RELEASE_NEVER,
        .delay_ms = 19,
        .offset = 20,
        .append = true,
        .of_node = 21,
        .of_incarnation = UINT64_MAX - 2,
        .error = -22,
        .clean = true,
        .by_holder = true,
        .file_device = 23,
        .file_inode = UINT64_MAX - 3,
        .lapsed = true,
        .election_ms = 24,
        .heartbeat_ms = 25,
        .max_drift_permille = 26,
        .data = {data, LIMIT_CONTENT_BYTES},
        .from = {name, LIMIT_NAME_BYTES - 1},
    };
    memset(name, 'n', LIMIT_NAME_BYTES);
    memset(data, 0, LIMIT_CONTENT_BYTES);
    return command;
}

static bool is_same_span(struct span a, struct span b)
{
    return a.len == b.len && (!a.len || memcmp(a.data, b.data, a.len) == 0);
}

static bool is_same(const struct command *a, const struct command *b)
{
    return a->type == b->type && a->node == b->node && a->incarnation == b->incarnation &&
           a->seq == b->seq && a->stamp_ms == b->stamp_ms && a->lock == b->lock &&
           a->handle == b->handle && a->token == b->token && a->target == b->target &&
           a->replaces == b->replaces && a->kind == b->kind && a->claim_mode == b->claim_mode &&
           a->wait == b->wait && a->bypasses_queue == b->bypasses_queue && a->owner == b->owner &&
           a->range_start == b->range_start && a->range_end == b->range_end &&
           a->ttl_ms == b->ttl_ms && a->process.pid == b->process.pid &&
           a->process.start == b->process.start && a->opener.pid == b->opener.pid &&
           a->opener.start == b->opener.start && a->pid_namespace.pid == b->pid_namespace.pid &&
           a->pid_namespace.start == b->pid_namespace.start &&
           strcmp(a->process.comm, b->process.comm) == 0 && a->attributes == b->attributes &&
           a->mode == b->mode && a->uid == b->uid && a->gid == b->gid && a->limit == b->limit &&
           a->release == b->release && a->delay_ms == b->delay_ms && a->offset == b->offset &&
           a->acked == b->acked && a->of_node == b->of_node &&
           a->of_incarnation == b->of_incarnation && a->error == b->error && a->clean == b->clean &&
           a->by_holder == b->by_holder && a->file_device == b->file_device &&
           a->file_inode == b->file_inode && a->lapsed == b->lapsed &&
           a->election_ms == b->election_ms && a->heartbeat_ms == b->heartbeat_ms &&
           a->max_drift_permille == b->max_drift_permille && a->append == b->append &&
           is_same_span(a->name, b->name) && is_same_span(a->from, b->from) &&
           is_same_span(a->data, b->data);
}

static bool takes_only_what_is_in_range(const char *bytes, size_t len)
{
    static struct codec_storage storage;
    struct command command;
    if (!codec_decode_command((struct span){bytes, len}, &storage, &command))
        return true;
    return command.type >= COMMAND_INCARNATION && command.type <= COMMAND_TYPE_MAX &&
           command.name.len <= LIMIT_NAME_BYTES && command.data.len <= LIMIT_CONTENT_BYTES &&
           command.from.len <= LIMIT_NAME_BYTES &&
           memchr(command.process.comm, 0, sizeof command.process.comm) != NULL;
}

int main(void)
{
    static char name[LIMIT_NAME_BYTES], data[LIMIT_CONTENT_BYTES], bytes[LIMIT_COMMAND_BYTES];
    static struct codec_storage storage;
    struct command command = full_command(name, data);
    struct command back;

    size_t len = codec_encode_command(&command, bytes);
    tap_ok(len > 0, "the largest command fits");
    tap_ok(codec_decode_command((struct span){bytes, len}, &storage, &back) &&
               is_same(&command, &back),
           "and comes back as it was");

    len = codec_encode_command(&command, bytes);
    bool in_range = true;
    for (size_t cut = 0; cut < len; cut++)
        in_range = in_range && takes_only_what_is_in_range(bytes, cut);
    tap_ok(in_range, "of a command that is cut anywhere only what is in range is taken");
    size_t taken = 0;
    for (size_t bit = 0; bit < len * 8; bit++) {
        bytes[bit / 8] ^= (char)(1 << bit % 8);
        in_range = in_range && takes_only_what_is_in_range(bytes, len);
        taken += codec_decode_command((struct span){bytes, len}, &storage, &back);
        bytes[bit / 8] ^= (char)(1 << bit % 8);
    }
    tap_ok(in_range, "so it is with a flipped bit");
    tap_ok(taken > 0 && taken < len * 8, "some of these are commands, and some are not");

    command = (struct command){.type = COMMAND_RELEASE, .node = 1, .seq = 1, .handle = 1};
    len = codec_encode_command(&command, bytes);
    tap_ok(len > 0 &&
               len <= LIMIT_RELEASE_BYTES / LIMIT_RELEASE_COMMANDS - LIMIT_RECORD_OVERHEAD_BYTES,
           "a release fits into the room that is reserved for it");
    tap_ok(codec_decode_command((struct span){bytes, len}, &storage, &back), "and is a command");
    command.type = COMMAND_ACQUIRE;
    len = codec_encode_command(&command, bytes);
    tap_ok(!codec_decode_command((struct span){bytes, len}, &storage, &back),
           "an acquire without a name, kind and mode is none");
    command = (struct command){.type = COMMAND_ACQUIRE,
                               .name = {"f", 1},
                               .kind = CLAIM_CREATE,
                               .claim_mode = CLAIM_SHARED};
    len = codec_encode_command(&command, bytes);
    tap_ok(!codec_decode_command((struct span){bytes, len}, &storage, &back),
           "nor is a shared claim by creating");
    tap_ok(!codec_decode_command((struct span){"", 0}, &storage, &back), "nor is nothing");

    command = (struct command){.type = COMMAND_INCARNATION, .node = 1, .incarnation = 1};
    len = codec_encode_command(&command, bytes);
    tap_ok(codec_decode_command((struct span){bytes, len}, &storage, &back),
           "an incarnation of a node is a command");
    command.node = 0;
    len = codec_encode_command(&command, bytes);
    tap_ok(!codec_decode_command((struct span){bytes, len}, &storage, &back),
           "one of nobody is none");
    command = (struct command){.type = COMMAND_REFUSED, .node = 1, .error = -ENOLCK};
    len = codec_encode_command(&command, bytes);
    tap_ok(codec_decode_command((struct span){bytes, len}, &storage, &back) &&
               back.error == -ENOLCK,
           "a refusal has a reason");
    command.error = 0;
    len = codec_encode_command(&command, bytes);
    tap_ok(!codec_decode_command((struct span){bytes, len}, &storage, &back),
           "without one it is none");

    /* What each of these must have, left out one by one. */
    static const struct {
        const char *what;
        struct command command;
    } wholes[] = {
        {"a symlink",
         {.type = COMMAND_FILE_CREATE,
          .file_type = FILE_SYMLINK,
          .name = {"b", 1},
          .data = {"t", 1}}},
    };
    for (size_t i = 0; i < sizeof wholes / sizeof *wholes; i++) {
        command = wholes[i].command;
        command.node = command.incarnation = command.seq = 1;
        command.range_end = UINT64_MAX;
        len = codec_encode_command(&command, bytes);
        bool whole = codec_decode_command((struct span){bytes, len}, &storage, &back) &&
                     is_same(&command, &back);
        enum { PARTS = 3 };
        struct span *parts[PARTS] = {&command.name, &command.from, &command.data};
        bool less = false;
        for (size_t j = 0; j < PARTS; j++) {
            struct span part = *parts[j];
            parts[j]->len = 0;
            len = codec_encode_command(&command, bytes);
            less = less ||
                   (part.len && codec_decode_command((struct span){bytes, len}, &storage, &back));
            *parts[j] = part;
        }
        tap_ok(whole && !less, "%s has all its parts", wholes[i].what);
    }
    return tap_done();
}
