/* The name under which others see the command of `lockfs run`. Pure. */
#ifndef COMMAND_NAME_H
#define COMMAND_NAME_H

#include <stddef.h>

/* Writes the name of the program or script that does the work, without its directory, as plain
 * text. `words` is the command with its arguments, and ends with NULL. */
void command_name(char *const *words, char *ret_name, size_t size);

#endif
