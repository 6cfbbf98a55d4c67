/* Parses `.lockfs/members`, and prints it as a summary or as JSON. */
#include "member_list.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "client-tools/base/fields.h"
#include "control_file.h"

/* The keys of the columns in JSON. */
static const char *const keys[] = {"name",   "role",   "leads",   "state",  "address",
                                   "behind", "claims", "version", "down_s", "clock_permille",
                                   "zone",   "only",   "refusal"};
static_assert(sizeof keys / sizeof *keys == MEMBER_COLUMNS, "each column has a key");

static const char *optional(const char *column)
{
    return strcmp(column, "-") != 0 ? column : NULL;
}

static void read_columns(struct member *member)
{
    const char *const *columns = member->columns;

    member->name = columns[MEMBER_NAME];
    member->role = word_position(columns[MEMBER_ROLE], "voter spare learner ephemeral leaving");
    member->leads = word_position(columns[MEMBER_LEADS], "follower leader");
    member->state = word_position(columns[MEMBER_STATE],
                                  "self up down stuck disk-full disk-hangs fast-clock slow-clock");
    member->address = columns[MEMBER_ADDRESS];
    member->claims = strtoull(columns[MEMBER_CLAIMS], NULL, 10);
    member->down_s = strtoull(columns[MEMBER_DOWN_SECONDS], NULL, 10);
    member->clock_permille = strtoll(columns[MEMBER_CLOCK], NULL, 10);
    member->version = optional(columns[MEMBER_VERSION]);
    member->zone = optional(columns[MEMBER_ZONE]);
    member->only = optional(columns[MEMBER_ONLY]);
    member->refusal = optional(columns[MEMBER_REFUSAL]);
}

void member_list_parse(char *text, struct member_list *ret_list)
{
    ret_list->text = text;
    ret_list->count = 0;
    while (ret_list->count < LIMIT_MEMBERS &&
           columns_take_line(&text, ret_list->rows[ret_list->count].columns, MEMBER_COLUMNS))
        read_columns(&ret_list->rows[ret_list->count++]);
}

int member_list_read(const char *mount, struct member_list *list)
{
    char *text;
    const int error = control_file_read(mount, "members", &text);

    if (error != 0)
        return error;
    free(list->text);
    member_list_parse(text, list);
    return 0;
}

static void print_json_field(struct json *json, const struct member *row, int column)
{
    char field[LIMIT_CONTROL_LINE_BYTES];

    field_copy_decoded(field, sizeof field, row->columns[column]);
    if (column != MEMBER_NAME && strcmp(row->columns[column], "-") == 0)
        json_literal(json, keys[column], "null");
    else if (column == MEMBER_LEADS)
        json_literal(json, keys[column], row->leads == LEADS_LEADER ? "true" : "false");
    else if (column == MEMBER_BEHIND || column == MEMBER_CLAIMS || column == MEMBER_DOWN_SECONDS ||
             column == MEMBER_CLOCK)
        json_literal(json, keys[column], field);
    else
        json_string(json, keys[column], field);
}

void member_list_describe(const struct member_list *members, char *ret_text, size_t size)
{
    char down[120] = "";
    size_t voters = 0;

    for (const struct member *row = members->rows; row < members->rows + members->count; row++) {
        const size_t used = strlen(down);
        voters += row->role == ROLE_VOTER;
        if (member_is_down(row))
            snprintf(down + used, sizeof down - used, "%s%s", used > 0 ? ", " : "", row->name);
    }
    const size_t others = members->count - voters;
    int length = snprintf(ret_text, size, "%zu voter%s", voters, voters == 1 ? "" : "s");
    if (others > 0)
        length += snprintf(ret_text + length, size - (size_t)length, ", %zu other%s", others,
                           others == 1 ? "" : "s");
    if (down[0] != '\0')
        snprintf(ret_text + length, size - (size_t)length, "; down: %s", down);
}

void member_list_print_json(struct json *json, const struct member_list *members)
{
    json_open(json, NULL, '[');
    for (size_t i = 0; i < members->count; i++) {
        json_open(json, NULL, '{');
        for (int column = 0; column < MEMBER_COLUMNS; column++)
            print_json_field(json, &members->rows[i], column);
        json_close(json, '}');
    }
    json_close(json, ']');
}

bool member_is_down(const struct member *member)
{
    return member->state == STATE_DOWN;
}

bool member_stores_nothing(const struct member *member)
{
    return member->state == STATE_STUCK || member->state == STATE_DISK_FULL ||
           member->state == STATE_DISK_HANGS;
}

bool member_has_wrong_clock(const struct member *member)
{
    return member->state == STATE_FAST_CLOCK || member->state == STATE_SLOW_CLOCK;
}
