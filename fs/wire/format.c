/* The latest and the oldest version of the wire and storage format that this daemon supports. */
#include "format.h"

const uint32_t format_latest = FORMAT;
const uint32_t format_oldest = FORMAT_OLDEST;
