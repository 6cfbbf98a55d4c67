/* The controlling terminal of `lockfs run`, which its command uses meanwhile. */
#ifndef TERMINAL_H
#define TERMINAL_H

#include <stdbool.h>
#include <sys/types.h>

struct terminal {
    int fd; /* -1: there is none */
    pid_t home;
    bool lent;
};

void terminal_open(struct terminal *ret_terminal);
/* Makes `group` the foreground process group, if ours is now. The caller must block SIGTTOU. */
void terminal_lend(struct terminal *terminal, pid_t group);
/* Undoes terminal_lend(), if that had an effect. */
void terminal_take_back(struct terminal *terminal);
void terminal_close(struct terminal *terminal);

#endif
