/* Commands as bytes, for the log: the messages of lockfs.proto. Pure. */
#ifndef FS_WIRE_COMMAND_CODEC_H
#define FS_WIRE_COMMAND_CODEC_H

#include "command.h"

/* Returns the length. */
size_t codec_encode_command(const struct command *command, char buffer[LIMIT_COMMAND_BYTES]);

/* Memory for those parts of a decoded command that it points to. */
struct codec_storage {
    char name[LIMIT_NAME_BYTES];
    char data[LIMIT_CONTENT_BYTES];
    char from[LIMIT_NAME_BYTES];
};

/* Decodes a command and checks its enumerations, lengths and ranges, so that the lock table may
 * rely on them. `ret_command` points into `storage`. False if the bytes are not a valid command. */
bool codec_decode_command(struct span bytes, struct codec_storage *storage,
                          struct command *ret_command);

#endif
