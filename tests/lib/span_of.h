/* Converts a C string to a struct span, without the terminating zero. */
#ifndef TESTS_SPAN_OF_H
#define TESTS_SPAN_OF_H

#include <string.h>

#include "fs/base/span.h"

static inline struct span span_of(const char *text)
{
    return (struct span){text, strlen(text)};
}

#endif
