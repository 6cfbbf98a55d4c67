/*
 * Converts between struct command and its protobuf encoding. The members that all commands share
 * are copied directly. The payload, which depends on the type, is copied according to the table in
 * command_types.c.
 */
#include "command_codec.h"

#include <assert.h>
#include <string.h>

#include "command_types.h"
#include "flat_codec.h"
#include "lockfs.pb.h"

FLAT_MESSAGE(command_message, lockfs_Command);

#define FITS_STORAGE(field)                                                                        \
    (sizeof(((lockfs_Command *)0)->field.bytes) == sizeof(((struct codec_storage *)0)->field))
static_assert(FITS_STORAGE(name) && FITS_STORAGE(from) && FITS_STORAGE(data) &&
                  FITS_STORAGE(manual_holder) && FITS_STORAGE(manual_reason) &&
                  FITS_STORAGE(label_command) && FITS_STORAGE(label_reason) &&
                  FITS_STORAGE(holder_comm) && FITS_STORAGE(period) && FITS_STORAGE(expression) &&
                  FITS_STORAGE(time_zone),
              "lockfs.options");
static_assert(sizeof(((lockfs_Command *)0)->comm.bytes) == LIMIT_COMM_BYTES, "lockfs.options");
static_assert(sizeof(((lockfs_Command *)0)->boot_id.bytes) == BOOT_ID_BYTES, "lockfs.options");
static_assert(lockfs_Command_size <= LIMIT_COMMAND_BYTES, "every command fits");

/* The numeric members that all command types share, each with the name of its protobuf field. */
/* clang-format off */
#define SHARED_NUMBERS(F) \
    F(type, type) \
    F(node, node) \
    F(incarnation, incarnation) \
    F(seq, seq) \
    F(acked, acked) \
    F(stamp_ms, stamp_ms) \
    F(account, account) \
    F(uid, uid) \
    F(gid, gid) \
    F(process.pid, pid) \
    F(process.start, process_start) \
    F(pid_namespace.pid, namespace_pid) \
    F(pid_namespace.start, namespace_start) \
    F(caller.uid, caller_uid) \
    F(caller.account, caller_account) \
    F(lock, lock) \
    F(inode, inode) \
    F(handle, handle) \
    F(token, token)
/* clang-format on */
#define TO_WIRE(member, field)   message->field = command->member;
#define FROM_WIRE(member, field) command->member = message->field;

/* Like memcpy(), but accepts the NULL pointer that an empty span may have. */
static void copy(void *to, const void *from, size_t len)
{
    if (len)
        memcpy(to, from, len);
}

/* Converts between the value of a struct field and its value on the wire, in either direction. */
static uint64_t convert(enum field_kind kind, uint64_t number)
{
    if (kind == FIELD_NEGATED)
        return 0 - number;
    return kind == FIELD_INVERTED ? ~number : number;
}

/* Fills a bytes field of a nanopb struct, which consists of a length followed by the bytes. */

static void put_bytes(char *wire, size_t wire_size, struct span bytes)
{
    const pb_size_t len = (pb_size_t)bytes.len;
    assert(offsetof(pb_bytes_array_t, bytes) + bytes.len <= wire_size);
    memcpy(wire, &len, sizeof len);
    copy(wire + offsetof(pb_bytes_array_t, bytes), bytes.data, bytes.len);
}

static struct span get_bytes(const char *wire)
{
    pb_size_t len;
    memcpy(&len, wire, sizeof len);
    return (struct span){wire + offsetof(pb_bytes_array_t, bytes), len};
}

static bool is_bytes(const struct command_field *field)
{
    return field->kind == FIELD_SPAN || field->kind == FIELD_ARRAY;
}

/* Encoding */

static void encode_shared(const struct command *command, lockfs_Command *message)
{
    SHARED_NUMBERS(TO_WIRE)

    while (message->comm.size < LIMIT_COMM_BYTES && command->process.comm[message->comm.size])
        message->comm.size++;
    memcpy(message->comm.bytes, command->process.comm, message->comm.size);
    assert(command->name.len <= LIMIT_NAME_BYTES);
    message->name.size = (pb_size_t)command->name.len;
    copy(message->name.bytes, command->name.data, command->name.len);
}

static void encode_field(const struct command_field *field, const struct command *command,
                         lockfs_Command *message)
{
    const char *member = (const char *)command + field->member_offset;
    char *wire = (char *)message + field->wire_offset;
    if (is_bytes(field)) {
        struct span bytes = {member, field->member_size};
        if (field->kind == FIELD_SPAN)
            memcpy(&bytes, member, sizeof bytes);
        put_bytes(wire, field->wire_size, bytes);
        return;
    }
    uint64_t number = convert(field->kind, flat_load(member, field->member_size));
    if (field->kind == FIELD_BITS)
        number = flat_load(wire, field->wire_size) | number << field->shift;
    flat_store(wire, field->wire_size, number);
}

size_t codec_encode_command(const struct command *command, char buffer[LIMIT_COMMAND_BYTES])
{
    const struct command_layout *layout = command_layout_of(command->type);
    lockfs_Command message;
    assert(layout);
    command_message.clear(&message);
    encode_shared(command, &message);
    for (const struct command_field *field = layout->fields; field->kind != FIELD_END; field++)
        encode_field(field, command, &message);
    /* Only fcntl claims have a range. Other claims cover the whole file, which is encoded as zeros
     * and so takes no space. */
    if (message.kind != CLAIM_FCNTL)
        message.range_start = message.range_rest = 0;
    return command_message.encode(&message, buffer);
}

/* Decoding. These functions return false for a value that is not valid. */

static bool decode_bytes(const struct command_field *field, const char *wire,
                         struct codec_storage *storage, char *member)
{
    struct span bytes = get_bytes(wire);
    if (bytes.len < field->min || bytes.len > field->max)
        return false;
    char *to = field->kind == FIELD_SPAN ? (char *)storage + field->storage_offset : member;
    copy(to, bytes.data, bytes.len);
    bytes.data = to;
    if (field->kind == FIELD_SPAN)
        memcpy(member, &bytes, sizeof bytes);
    return true;
}

/* Decodes one payload member. Its field is then cleared in `message`, because a payload may reuse
 * the field of a shared member, which must not get the same value. */
static bool take_field(const struct command_field *field, lockfs_Command *message,
                       struct codec_storage *storage, struct command *command)
{
    char *member = (char *)command + field->member_offset;
    char *wire = (char *)message + field->wire_offset;
    if (is_bytes(field)) {
        const bool is_valid = decode_bytes(field, wire, storage, member);
        put_bytes(wire, field->wire_size, (struct span){NULL, 0});
        return is_valid;
    }
    uint64_t number = flat_load(wire, field->wire_size);
    if (field->kind == FIELD_BITS)
        number = number >> field->shift & ((UINT64_C(1) << field->width) - 1);
    else
        flat_store(wire, field->wire_size, 0);
    flat_store(member, field->member_size, convert(field->kind, number));
    return number >= field->min && number <= field->max;
}

static bool decode_shared(const lockfs_Command *message, struct codec_storage *storage,
                          struct command *command)
{
    SHARED_NUMBERS(FROM_WIRE)

    copy(command->process.comm, message->comm.bytes, message->comm.size);
    command->name = (struct span){storage->name, message->name.size};
    copy(storage->name, message->name.bytes, message->name.size);
    /* Reject a NUL in `comm`: snapshots store it as a C string, and would lose the bytes after the
     * NUL. */
    return !memchr(message->comm.bytes, '\0', message->comm.size);
}

bool codec_decode_command(struct span bytes, struct codec_storage *storage,
                          struct command *ret_command)
{
    lockfs_Command message;
    if (!command_message.decode(bytes.data, bytes.len, &message))
        return false;
    const struct command_layout *layout = command_layout_of(message.type);
    if (!layout)
        return false;
    memset(ret_command, 0, sizeof *ret_command);
    for (const struct command_field *field = layout->fields; field->kind != FIELD_END; field++)
        if (!take_field(field, &message, storage, ret_command))
            return false;
    return decode_shared(&message, storage, ret_command) &&
           (ret_command->name.len || !(layout->traits & TRAIT_NEEDS_NAME)) &&
           (!layout->is_valid || layout->is_valid(ret_command));
}
