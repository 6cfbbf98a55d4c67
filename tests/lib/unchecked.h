/* Lets a test copy memory that contains poisoned bytes, such as a whole node. */
#ifndef TESTS_UNCHECKED_H
#define TESTS_UNCHECKED_H

#include <stddef.h>

/* Like memcpy(), but ASan checks neither side. The poison itself is not copied. */
void *unchecked_copy(void *to, const void *from, size_t bytes);

#endif
