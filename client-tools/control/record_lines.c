/* Parses control files that have one JSON object per line, and reports damaged or stale data. */
#include "record_lines.h"

#include <assert.h>
#include <errno.h>
#include <json-c/json.h>
#include <string.h>

#include "client-tools/base/display.h"
#include "client-tools/base/tool.h"

/* The end of the year 9999, in milliseconds. A later time counts as unknown rather than damaged,
 * since a wrong clock or any user can record one. */
#define TIME_MAX UINT64_C(253402300799999)

/* Copies a parsed string back into the line's buffer. It always fits, because its JSON form was at
 * least as long. */
static char *keep(struct text *line, const char *string)
{
    char *kept = line->data + line->len;

    text_add(line, (struct span){string, strlen(string) + 1});
    assert(line->len < line->size);
    return kept;
}

bool record_parse(char *line, struct fields *ret_fields)
{
    struct text room = {.data = line, .size = strlen(line) + 1};
    struct json_object *object = json_tokener_parse(line);
    const bool is_object = json_object_is_type(object, json_type_object) &&
                           json_object_object_length(object) <= FIELDS_MAX;

    ret_fields->count = 0;
    for (struct lh_entry *entry = is_object ? json_object_get_object(object)->head : NULL;
         entry != NULL; entry = entry->next) {
        struct json_object *member = lh_entry_v(entry);
        const bool is_number = json_object_is_type(member, json_type_int);
        const char *text = json_object_get_string(member);
        if (text == NULL || !(is_number || json_object_is_type(member, json_type_string)))
            continue;
        const char *key = keep(&room, lh_entry_k(entry));
        char *value = keep(&room, text);
        field_decode(value);
        ret_fields->fields[ret_fields->count++] = (struct field){key, value, is_number};
    }
    json_object_put(object);
    return is_object;
}

static bool is_sound(const struct fields *fields, const struct record_kind *kind)
{
    for (size_t i = 0; i < sizeof kind->keys / sizeof *kind->keys; i++) {
        if (kind->keys[i] != NULL && fields_text(fields, kind->keys[i], "")[0] == '\0')
            return false;
    }
    return fields_text(fields, "path", "/")[0] == '/';
}

bool record_lines_next(struct record_lines *lines, struct fields *ret_fields)
{
    /* A damaged line is not JSON, so only its beginning can tell what it was. */
    static const char run[] = "{\"kind\":\"run\",";

    while (lines->rest != NULL && lines->rest[0] != '\0') {
        char *line = strsep(&lines->rest, "\n");
        const bool is_run = strncmp(line, run, strlen(run)) == 0;
        /* Treat a last line without a newline as damaged, since it was cut off. */
        const bool is_parsed = lines->rest != NULL && record_parse(line, ret_fields) &&
                               fields_text(ret_fields, "kind", NULL) != NULL;
        const struct record_kind *kind = lines->kinds;
        lines->number++;
        while (is_parsed && kind->name != NULL && !fields_has(ret_fields, "kind", kind->name))
            kind++;
        if (is_parsed && fields_has(ret_fields, "kind", "stale")) {
            lines->is_stale = true;
            lines->stale_ms = record_number(ret_fields, "age_ms", 0);
        } else if (is_parsed && kind->name == NULL) {
            lines->unknown++;
        } else if (is_parsed && is_sound(ret_fields, kind)) {
            return true;
        } else {
            lines->first_damaged = lines->damaged++ == 0 ? lines->number : lines->first_damaged;
            lines->damaged_others += !is_run;
        }
    }
    return false;
}

int record_lines_print(const struct record_lines *lines, const char *file)
{
    if (lines->unknown > 0)
        print_message(".lockfs/%s: skipped %zu line%s of a kind that this version does not know",
                      file, lines->unknown, text_plural(lines->unknown));
    if (lines->damaged > 0)
        print_message(".lockfs/%s: skipped %zu damaged line%s, beginning with line %zu", file,
                      lines->damaged, text_plural(lines->damaged), lines->first_damaged);
    if (lines->is_stale)
        print_message("no quorum, so this may be out of date: it is what this node knew %s ago",
                      display_duration(lines->stale_ms).text);
    if (lines->is_stale)
        return EXIT_UNAVAILABLE;
    return lines->damaged > 0 ? EXIT_DAMAGED : 0;
}

int64_t record_number(const struct fields *fields, const char *key, int64_t absent)
{
    uint64_t number;

    return fields_number(fields, key, &number) && number <= TIME_MAX ? (int64_t)number : absent;
}

void record_print_json(struct json *json, const struct fields *fields)
{
    for (size_t i = 0; i < fields->count; i++) {
        const struct field *field = &fields->fields[i];
        uint64_t number = 0;
        if (field->is_number && parse_number(field->value, &number))
            json_number(json, field->key, number);
        else if (strcmp(field->key, "kind") != 0)
            json_string(json, field->key, field->value);
        if (strcmp(field->key, "uid") == 0)
            json_string(json, "user", user_name((uid_t)number));
        else if (strcmp(field->key, "by_uid") == 0)
            json_string(json, "by_user", user_name((uid_t)number));
    }
}

const char *record_spared_text(const char *cause)
{
    static const char *const texts[][2] = {
        {"rights", "the holder's user or lockfsd may not signal it"},
        {"shell", "it is an interactive shell or a terminal server"},
        {"system", "it is lockfsd or PID 1"},
        {"hidden", "/proc hides it from lockfsd (hidepid)"},
        {"not_found", "no process of the holder was found"}};

    for (size_t i = 0; i < sizeof texts / sizeof *texts; i++) {
        if (strcmp(cause, texts[i][0]) == 0)
            return texts[i][1];
    }
    return cause;
}

int record_file_fail(const char *mount, const char *name, int error)
{
    if (error == -ENOENT || error == -ENOTDIR)
        return print_fatal(EXIT_UNAVAILABLE,
                           "%s: there is no .lockfs/%s; check that lockfsd is running there", mount,
                           name);
    return print_fatal(exit_code_of(-error), "%s/.lockfs/%s: %s", mount, name, explain(-error));
}
