/*
 * Encodes commands for the replicated log, and decodes them. The encoding is the protobuf message
 * Command of lockfs.proto. These functions do no I/O and allocate nothing.
 */
#ifndef FS_WIRE_COMMAND_CODEC_H
#define FS_WIRE_COMMAND_CODEC_H

#include "command.h"

/* Encodes `command` into `buffer`, and returns the number of bytes written. */
size_t codec_encode_command(const struct command *command, char buffer[LIMIT_COMMAND_BYTES]);

/* The memory that the spans of a decoded command point into. Each member is named after the
 * protobuf field that it holds. */
struct codec_storage {
    char name[LIMIT_NAME_BYTES];
    char data[LIMIT_CONTENT_BYTES];
    char manual_holder[LIMIT_HOLDER_BYTES];
    char manual_reason[LIMIT_REASON_BYTES];
    char from[LIMIT_NAME_BYTES];
    char label_command[LIMIT_LABEL_COMMAND_BYTES];
    char label_reason[LIMIT_REASON_BYTES];
    char holder_comm[LIMIT_COMM_BYTES];
    char period[LIMIT_PERIOD_BYTES];
    char expression[LIMIT_EXPRESSION_BYTES];
    char time_zone[LIMIT_TIME_ZONE_BYTES];
};

/* Decodes a command and validates its enums, lengths and ranges, so that the lock table can rely on
 * them. Fields that the command's type does not use are ignored. The spans in `ret_command` point
 * into `storage`. Returns false if the bytes are not a valid command. */
bool codec_decode_command(struct span bytes, struct codec_storage *storage,
                          struct command *ret_command);

#endif
