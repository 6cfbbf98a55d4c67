/* Formats messages for the operator, and passes them to the I/O layer. */
#include <stdarg.h>
#include <stdio.h>

#include "membership_internal.h"

/* Enough for the path of the data directory and the longest message. */
enum { TEXT_BYTES = 6144 };

void membership__report(const struct membership *membership, enum membership_level level,
                        const char *format, ...)
{
    char text[TEXT_BYTES];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    membership->io->report(membership->context, level, text);
}
