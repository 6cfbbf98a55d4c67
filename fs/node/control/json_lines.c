/*
 * Shared code for the output that only programs read: `jobs`, `history`, and the extended
 * attributes for jobs and fences. Each line is a flat JSON object whose values are strings or
 * unsigned integers.
 */
#include <assert.h>

#include "control.h"

static_assert(5 * (LIMIT_JOB_PATH_BYTES + LIMIT_LABEL_COMMAND_BYTES) + 2048 <=
                  LIMIT_CONTROL_LINE_BYTES,
              "the line of a job has room for names of bytes that are all escaped");

struct json control__begin_json(const struct text *lines, const char *kind)
{
    struct json json = {.text = *lines};
    json_open(&json, NULL, '{');
    json_word(&json, "kind", kind);
    return json;
}

void control__end_json(struct json *json, struct text *lines)
{
    json_close(json, '}');
    *lines = json->text;
}
