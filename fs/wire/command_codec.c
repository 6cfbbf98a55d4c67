/* Commands as bytes. */
#include "command_codec.h"

#include <assert.h>
#include <string.h>

#include "flat_codec.h"
#include "lockfs.pb.h"

FLAT_MESSAGE(command_message, lockfs_Command);

static_assert(sizeof(((lockfs_Command *)0)->name.bytes) >= LIMIT_NAME_BYTES, "lockfs.options");
static_assert(sizeof(((lockfs_Command *)0)->from.bytes) >= LIMIT_NAME_BYTES, "lockfs.options");
static_assert(sizeof(((lockfs_Command *)0)->data.bytes) >= LIMIT_CONTENT_BYTES, "lockfs.options");
static_assert(sizeof(((lockfs_Command *)0)->comm.bytes) >= LIMIT_COMM_BYTES, "lockfs.options");
static_assert(sizeof(((lockfs_Command *)0)->boot_id.bytes) == BOOT_ID_BYTES, "lockfs.options");
static_assert(lockfs_Command_size <= LIMIT_COMMAND_BYTES, "every command fits");

/* Most arrays of a command are empty, and may then be NULL. */
static void copy(void *to, const void *from, size_t len)
{
    if (len)
        memcpy(to, from, len);
}

size_t codec_encode_command(const struct command *command, char buffer[LIMIT_COMMAND_BYTES])
{
    lockfs_Command message;
    message.type = command->type;
    message.node = command->node;
    message.incarnation = command->incarnation;
    message.seq = command->seq;
    message.stamp_ms = (uint64_t)command->stamp_ms;
    message.account = command->account;
    message.lock = command->lock;
    message.handle = command->handle;
    message.token = command->token;
    message.target = command->target;
    message.replaces = command->replaces;
    message.kind = command->kind;
    message.claim_mode = command->claim_mode;
    message.wait = command->wait;
    message.bypasses_queue = command->bypasses_queue;
    message.ttl_ms = command->ttl_ms;
    message.pid = command->process.pid;
    message.process_start = command->process.start;
    message.opener_pid = command->opener.pid;
    message.opener_start = command->opener.start;
    message.namespace_pid = command->pid_namespace.pid;
    message.namespace_start = command->pid_namespace.start;
    message.attributes = command->attributes;
    message.mode = command->mode;
    message.uid = command->uid;
    message.gid = command->gid;
    message.offset = command->offset;
    message.append = command->append;
    message.inode = command->inode;
    message.file_type = command->file_type;
    message.exclusive = command->exclusive;
    message.writes = command->writes;
    message.losses = command->losses;
    message.rest = command->rest;
    message.follows = command->follows;
    message.mtime_ns = (uint64_t)command->mtime_ns;
    message.limit = command->limit;
    message.release = command->release;
    message.delay_ms = command->delay_ms;
    message.owner = command->owner;
    message.acked = command->acked;
    message.of_node = command->of_node;
    message.of_incarnation = command->of_incarnation;
    message.error = (uint32_t)-command->error;
    message.clean = command->clean;
    message.by_holder = command->by_holder;
    message.file_device = command->file_device;
    message.file_inode = command->file_inode;
    message.lapsed = command->lapsed;
    message.election_ms = command->election_ms;
    message.heartbeat_ms = command->heartbeat_ms;
    message.max_drift_permille = command->max_drift_permille;
    bool ranged = command->kind == CLAIM_FCNTL &&
                  (command->type == COMMAND_ACQUIRE || command->type == COMMAND_UNLOCK);
    message.range_start = ranged ? command->range_start : 0;
    message.range_rest = ranged ? UINT64_MAX - command->range_end : 0;

    assert(command->name.len <= LIMIT_NAME_BYTES && command->data.len <= LIMIT_CONTENT_BYTES);
    assert(command->from.len <= LIMIT_NAME_BYTES);
    message.from.size = (pb_size_t)command->from.len;
    copy(message.from.bytes, command->from.data, command->from.len);
    message.name.size = (pb_size_t)command->name.len;
    copy(message.name.bytes, command->name.data, command->name.len);
    message.data.size = (pb_size_t)command->data.len;
    copy(message.data.bytes, command->data.data, command->data.len);
    message.boot_id.size = command->type == COMMAND_INCARNATION ? BOOT_ID_BYTES : 0;
    copy(message.boot_id.bytes, command->boot_id, message.boot_id.size);
    message.comm.size = 0;
    while (message.comm.size < LIMIT_COMM_BYTES && command->process.comm[message.comm.size])
        message.comm.size++;
    memcpy(message.comm.bytes, command->process.comm, message.comm.size);

    return command_message.encode(&message, buffer);
}

/* What each type of command must have for the lock table's assertions to hold. */
static bool is_sound(const lockfs_Command *message)
{
    bool names =
        message->type == COMMAND_MKDIR || message->type == COMMAND_RMDIR ||
        message->type == COMMAND_ACQUIRE || message->type == COMMAND_UNLINK ||
        message->type == COMMAND_SET_CLAIM || message->type == COMMAND_FORCE ||
        (message->type >= COMMAND_CREATE_DEFAULT_DIRECTORY && message->type <= COMMAND_FILE_RENAME);
    if (message->type < COMMAND_INCARNATION || message->type > COMMAND_TYPE_MAX)
        return false;
    if (message->type == COMMAND_REFUSED && (message->error == 0 || message->error > 4095))
        return false;
    if (names && !message->name.size)
        return false;
    if (message->file_type > FILE_DIRECTORY ||
        (message->type == COMMAND_FILE_CREATE &&
         (message->file_type == FILE_SYMLINK) != (message->data.size != 0)))
        return false;
    if ((message->type == COMMAND_JOIN || message->type == COMMAND_MEMBER) &&
        (!message->owner || message->data.size > LIMIT_ADDRESS_BYTES))
        return false;
    if (message->type == COMMAND_DESCRIBE &&
        (!message->name.size || message->name.size > LIMIT_MEMBER_NAME_BYTES ||
         message->data.size > LIMIT_VERSION_BYTES))
        return false;
    if (message->type == COMMAND_INCARNATION &&
        (message->boot_id.size != BOOT_ID_BYTES || !message->node))
        return false;
    if (message->range_start > UINT64_MAX - message->range_rest)
        return false;
    /* It is a string: what is behind its end would be in no snapshot. */
    if (memchr(message->comm.bytes, '\0', message->comm.size))
        return false;
    if (message->type == COMMAND_ACQUIRE)
        return message->kind >= CLAIM_CREATE && message->kind <= CLAIM_FCNTL &&
               (message->claim_mode == CLAIM_SHARED || message->claim_mode == CLAIM_EXCLUSIVE) &&
               (message->kind != CLAIM_CREATE ||
                (message->claim_mode == CLAIM_EXCLUSIVE && !message->wait));
    return true;
}

bool codec_decode_command(struct span bytes, struct codec_storage *storage,
                          struct command *ret_command)
{
    lockfs_Command message;
    if (!command_message.decode(bytes.data, bytes.len, &message) || !is_sound(&message))
        return false;

    *ret_command = (struct command){
        .type = message.type,
        .node = message.node,
        .incarnation = message.incarnation,
        .seq = message.seq,
        .stamp_ms = (int64_t)message.stamp_ms,
        .account = message.account,
        .lock = message.lock,
        .name = {storage->name, message.name.size},
        .handle = message.handle,
        .token = message.token,
        .target = message.target,
        .replaces = message.replaces,
        .kind = message.kind,
        .claim_mode = message.claim_mode,
        .wait = message.wait,
        .bypasses_queue = message.bypasses_queue,
        .ttl_ms = message.ttl_ms,
        .process = {.pid = message.pid, .start = message.process_start},
        .opener = {.pid = message.opener_pid, .start = message.opener_start},
        .pid_namespace = {.pid = message.namespace_pid, .start = message.namespace_start},
        .attributes = message.attributes,
        .mode = message.mode,
        .uid = message.uid,
        .gid = message.gid,
        .offset = message.offset,
        .append = message.append,
        .inode = message.inode,
        .file_type = message.file_type,
        .exclusive = message.exclusive,
        .writes = message.writes,
        .losses = message.losses,
        .rest = message.rest,
        .follows = message.follows,
        .mtime_ns = (int64_t)message.mtime_ns,
        .limit = message.limit,
        .release = message.release,
        .delay_ms = message.delay_ms,
        .owner = message.owner,
        .acked = message.acked,
        .of_node = message.of_node,
        .of_incarnation = message.of_incarnation,
        .error = -(int)message.error,
        .clean = message.clean,
        .by_holder = message.by_holder,
        .file_device = message.file_device,
        .file_inode = message.file_inode,
        .lapsed = message.lapsed,
        .election_ms = message.election_ms,
        .heartbeat_ms = message.heartbeat_ms,
        .max_drift_permille = message.max_drift_permille,
        .range_start = message.range_start,
        .range_end = UINT64_MAX - message.range_rest,
        .data = {storage->data, message.data.size},
        .from = {storage->from, message.from.size},
    };
    copy(ret_command->boot_id, message.boot_id.bytes, message.boot_id.size);
    copy(ret_command->process.comm, message.comm.bytes, message.comm.size);
    copy(storage->name, message.name.bytes, message.name.size);
    copy(storage->data, message.data.bytes, message.data.size);
    copy(storage->from, message.from.bytes, message.from.size);
    return true;
}
