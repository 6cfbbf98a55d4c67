/*
 * Describes each type of command: its properties, and how its payload (its member of the union in
 * struct command) maps to the fields of the protobuf message. The codec and the predicates of
 * command.h are driven by this table.
 */
#ifndef FS_WIRE_COMMAND_TYPES_H
#define FS_WIRE_COMMAND_TYPES_H

#include "command.h"

enum field_kind {
    FIELD_END = 0,  /* ends a list of fields */
    FIELD_NUMBER,   /* an integer, enum or bool */
    FIELD_BITS,     /* a number packed into `width` bits of a protobuf field, from bit `shift` on */
    FIELD_NEGATED,  /* an int whose sign is changed on the wire */
    FIELD_INVERTED, /* a uint64_t whose bits are inverted on the wire */
    FIELD_SPAN,     /* a struct span */
    FIELD_ARRAY,    /* an array of bytes */
};

/* Maps a member of a payload to the field of the message Command (lockfs.proto) that carries it. */
struct command_field {
    enum field_kind kind;
    uint16_t member_offset; /* offset in struct command */
    uint16_t member_size;
    uint16_t wire_offset; /* offset in nanopb's struct lockfs_Command */
    uint16_t wire_size;
    uint16_t storage_offset; /* FIELD_SPAN: offset of its buffer in struct codec_storage */
    uint8_t shift;
    uint8_t width;
    /* The valid range of the value on the wire, or of the length if the field holds bytes. */
    uint64_t min;
    uint64_t max;
};

enum command_traits {
    TRAIT_FROM_LEADER = 1,  /* comes from a leader, not from a session */
    TRAIT_FOR_FILES = 2,    /* a session's command on ordinary files */
    TRAIT_FOR_MEMBERS = 4,  /* concerns a member of the cluster or a join token */
    TRAIT_NAMES_CALLER = 8, /* the history records who requested the command */
    TRAIT_NEEDS_NAME = 16,  /* the command's `name` must not be empty */
    TRAIT_FOR_NAMES = 32,   /* changes files, locks or their names */
};

struct command_layout {
    unsigned traits;
    uint32_t since; /* the format version that added this type; 0: it exists in every version */
    /* The payload members that are sent. A payload may reuse the protobuf field of a member that
     * all commands share, such as `token`. That shared member is then not sent, and is decoded as
     * 0. */
    const struct command_field *fields;
    /* Checks conditions that the ranges of the individual fields cannot express. May be NULL. */
    bool (*is_valid)(const struct command *command);
};

/* Returns the description of a command type, or NULL if `type` is not a valid enum command_type. */
const struct command_layout *command_layout_of(uint32_t type);

#endif
