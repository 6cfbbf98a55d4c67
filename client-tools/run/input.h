/* Whether a command that is run again gets the same standard input as before. */
#ifndef INPUT_H
#define INPUT_H

#include <stdbool.h>
#include <sys/types.h>

enum input_kind {
    INPUT_DEVICE, /* a terminal, /dev/null, or none at all */
    INPUT_FILE,
    INPUT_CLOSED_PIPE, /* its writer is gone, as under cron */
    INPUT_STREAM,
};

struct input {
    enum input_kind kind;
    off_t position; /* in a file; for a closed pipe, how many bytes are left */
};

/* Call this before the command starts. */
struct input input_mark(void);
/* Returns false if the command may have consumed some of the input for good. */
bool input_rewind(const struct input *mark);

#endif
