/* What each type of command consists of: the table behind command.h and command_codec.h. Pure. */
#ifndef FS_WIRE_COMMAND_TYPES_H
#define FS_WIRE_COMMAND_TYPES_H

#include "command.h"

enum field_kind {
    FIELD_END = 0,  /* ends a list of fields */
    FIELD_NUMBER,   /* an integer, enum or bool */
    FIELD_BITS,     /* the same, in `width` bits from bit `shift` on of a field that others share */
    FIELD_NEGATED,  /* an int whose sign is changed on the wire */
    FIELD_INVERTED, /* a uint64_t whose bits are inverted on the wire */
    FIELD_SPAN,     /* a struct span */
    FIELD_ARRAY,    /* an array of bytes */
};

/* A member of a family, and the field of the message Command (lockfs.proto) that carries it. */
struct command_field {
    enum field_kind kind;
    uint16_t member_offset; /* in struct command */
    uint16_t member_size;
    uint16_t wire_offset; /* in lockfs_Command */
    uint16_t wire_size;
    uint16_t storage_offset; /* FIELD_SPAN: in struct codec_storage */
    uint8_t shift;
    uint8_t width;
    /* The valid values on the wire, or the valid lengths. */
    uint64_t min;
    uint64_t max;
};

enum command_traits {
    TRAIT_FROM_LEADER = 1,  /* see command_is_leaders() */
    TRAIT_FOR_FILES = 2,    /* see command_is_for_files() */
    TRAIT_FOR_MEMBERS = 4,  /* see command_is_for_members() */
    TRAIT_NAMES_CALLER = 8, /* see command_names_caller() */
    TRAIT_NEEDS_NAME = 16,  /* `name` is not empty */
    TRAIT_FOR_NAMES = 32,   /* see command_is_for_names() */
};

struct command_layout {
    unsigned traits;
    uint32_t since; /* see command_since() */
    /* The members of the type's family that are sent. If one of them is in the field of a shared
     * member, such as `token`, that shared member is not sent, and is decoded as 0. */
    const struct command_field *fields;
    /* Checks what the ranges of single fields cannot express. May be NULL. */
    bool (*is_valid)(const struct command *command);
};

/* Returns NULL if `type` is not the number of a type. */
const struct command_layout *command_layout_of(uint32_t type);

#endif
