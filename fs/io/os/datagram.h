/*
 * Sends and receives short text messages, optionally with file descriptors attached, over a
 * connected AF_UNIX socket.
 */
#ifndef FS_IO_OS_DATAGRAM_H
#define FS_IO_OS_DATAGRAM_H

#include <stddef.h>

enum { DATAGRAM_FILES_MAX = 3, DATAGRAM_TEXT_BYTES = 4096 /* including the NUL */ };

/* Sends `text` and `count` descriptors. The receiver gets duplicates, so the caller still owns
 * `files`. Returns 0 or a negative errno. */
int datagram_send(int socket, const char *text, const int *files, size_t count);

/* Receives one message. Returns the number of descriptors stored in `ret_files`, which the caller
 * must close, or a negative errno. `ret_text` is NUL-terminated, and is empty if the peer has
 * closed the socket. */
int datagram_receive(int socket, char *ret_text, size_t size, int ret_files[DATAGRAM_FILES_MAX]);

#endif
