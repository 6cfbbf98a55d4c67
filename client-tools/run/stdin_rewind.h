/* Makes sure that a failed command gets the same standard input when it is retried. */
#ifndef CLIENT_TOOLS_RUN_STDIN_REWIND_H
#define CLIENT_TOOLS_RUN_STDIN_REWIND_H

#include <stdbool.h>
#include <sys/types.h>

enum input_kind {
    INPUT_DEVICE, /* a terminal, /dev/null, or none at all */
    INPUT_FILE,
    INPUT_CLOSED_PIPE, /* a pipe whose writer has closed it, as under cron */
    INPUT_STREAM,
};

struct input {
    enum input_kind kind;
    off_t position; /* a file's offset, or the number of bytes left in a closed pipe */
};

/* Records the state of standard input. Call this before the command starts. */
struct input input_mark(void);
/* Restores standard input to `mark`. Returns false if the command may have consumed input that
 * cannot be read again. */
bool input_rewind(const struct input *mark);

#endif
