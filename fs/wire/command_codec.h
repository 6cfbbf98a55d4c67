/* Commands as bytes, for the log: the message Command of lockfs.proto. Pure. */
#ifndef FS_WIRE_COMMAND_CODEC_H
#define FS_WIRE_COMMAND_CODEC_H

#include "command.h"

/* Returns the length. */
size_t codec_encode_command(const struct command *command, char buffer[LIMIT_COMMAND_BYTES]);

/* The memory into which the spans of a decoded command point. The names are those of the fields on
 * the wire. */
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

/* Decodes a command and checks its enumerations, lengths and ranges, so that the lock table may
 * rely on them. Fields that its type does not use are ignored. `ret_command` points into `storage`.
 * False if the bytes are not a valid command. */
bool codec_decode_command(struct span bytes, struct codec_storage *storage,
                          struct command *ret_command);

#endif
