/* Short texts with descriptors, on a connected socket of the family AF_UNIX. */
#ifndef FS_OS_DATAGRAM_H
#define FS_OS_DATAGRAM_H

#include <stddef.h>

enum { DATAGRAM_FILES_MAX = 3, DATAGRAM_TEXT_BYTES = 4096 /* with the zero byte */ };

/* The receiver gets copies of the descriptors. Returns 0 or a negative errno. */
int datagram_send(int socket, const char *text, const int *files, size_t count);

/* Returns the number of descriptors, which the caller owns, or a negative errno. The text is
 * terminated, and empty if the other side has closed the socket. */
int datagram_receive(int socket, char *ret_text, size_t size, int ret_files[DATAGRAM_FILES_MAX]);

#endif
