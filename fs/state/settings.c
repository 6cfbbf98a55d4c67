/* Turns the lists of settings into tables, and parses, checks and shows the values of settings. */
#include "settings.h"

#include "fs/base/defaults.h"
#include "fs/wire/flat_codec.h"
#include "fs/wire/format.h"
#include "lock_table_internal.h"

/* clang-format off */
/* NOLINTBEGIN(bugprone-macro-parentheses): the arguments are names of members */
#define LOCK_ROW(id, member, format, flag, number, word, value, help, valid, ...) \
    {.name = "." word, .control = CONTROL_##id, .attribute = flag, .since = format, __VA_ARGS__},
#define PLAIN_LOCK_ROW(id, member, ...) \
    LOCK_ROW(id, member, __VA_ARGS__, .type = COMMAND_SET_LOCK, \
             .in_command = offsetof(struct command, set.member), \
             .in_record = offsetof(struct lock, member))
const struct setting settings_of_lock[] = {LOCK_SETTINGS(PLAIN_LOCK_ROW, LOCK_ROW) {0}};

#define CLUSTER_ROW(id, member, since, wire, word, value, help, valid, ...) \
    {.name = word, .type = id, __VA_ARGS__},
#define PLAIN_CLUSTER_ROW(id, member, ...) \
    CLUSTER_ROW(id, member, __VA_ARGS__, \
                .in_command = offsetof(struct command, cluster.member), \
                .in_record = offsetof(struct settings_view, member))
const struct setting settings_of_cluster[] = {CLUSTER_SETTINGS(PLAIN_CLUSTER_ROW, CLUSTER_ROW) {0}};
/* NOLINTEND(bugprone-macro-parentheses) */

#define CHECK_FORMAT(id, member, since, ...) static_assert((int)(since) <= FORMAT, "raise FORMAT");
LOCK_SETTINGS(CHECK_FORMAT, SKIP_SETTING)
CLUSTER_SETTINGS(CHECK_FORMAT, SKIP_SETTING)
#define PLUS_FLAG(id, ...) + ATTRIBUTE_##id /* NOLINT(bugprone-macro-parentheses): part of a sum */
enum {
    ALL_FLAGS = ATTRIBUTE_MODE + ATTRIBUTE_UID + ATTRIBUTE_GID + ATTRIBUTE_SIZE + ATTRIBUTE_MTIME +
                ATTRIBUTE_CHOSEN_MTIME LOCK_SETTINGS(PLUS_FLAG, SKIP_SETTING)
};
static_assert((ALL_FLAGS & (ALL_FLAGS + 1)) == 0, "a new setting takes the next free flag");
static_assert(sizeof(enum fence_mode) == sizeof(uint32_t), "all values have the same size");
/* clang-format on */

const struct setting *setting_of_control(enum control control)
{
    const struct setting *setting = settings_of_lock;
    assert(names_is_setting(control));
    while (setting->control != control)
        setting++;
    return setting;
}

const struct setting *setting_of_type(enum command_type type)
{
    for (const struct setting *setting = settings_of_cluster; setting->name; setting++)
        if (setting->type == type)
            return setting;
    return NULL;
}

bool setting_is_in(const struct setting *setting, const struct lock_table *table,
                   const struct command *command)
{
    return command->type == setting->type && lock_table_has_format(table, setting->since) &&
           (!setting->attribute || command->set.attributes & setting->attribute);
}

uint32_t setting_sent(const struct setting *setting, const struct command *command)
{
    return (uint32_t)flat_load((const char *)command + setting->in_command, sizeof(uint32_t));
}

uint32_t setting_stored(const struct setting *setting, const void *record)
{
    return (uint32_t)flat_load((const char *)record + setting->in_record, sizeof(uint32_t));
}

void setting_store(const struct setting *setting, void *record, uint32_t value)
{
    flat_store((char *)record + setting->in_record, sizeof value, value);
}

uint32_t lock_table_setting_of(const struct lock_table *table, uint64_t lock,
                               const struct setting *setting)
{
    return setting_stored(setting, lock_at(table, lock_table__lock(table, lock)));
}

static const char *word_of(const struct setting *setting, uint64_t value)
{
    return value < SETTING_WORDS ? setting->words[value] : NULL;
}

static bool is_in_range(const struct setting *setting, uint64_t value)
{
    return setting->kind != VALUE_WORD && value >= setting->min && value <= setting->max;
}

bool setting_is_valid(const struct setting *setting, uint64_t value)
{
    return word_of(setting, value) || is_in_range(setting, value);
}

static bool parse_value(const struct setting *setting, struct span text, uint64_t *ret_value)
{
    for (*ret_value = 0; *ret_value < SETTING_WORDS; ++*ret_value)
        if (setting->words[*ret_value] && text_equals(text, setting->words[*ret_value]))
            return true;
    return (setting_is_time(setting) ? text_parse_duration(text, ret_value)
                                     : text_parse_number(text, ret_value)) &&
           is_in_range(setting, *ret_value);
}

bool setting_parse(const struct setting *setting, struct span text, uint32_t ttl_min_ms,
                   struct command *command)
{
    uint64_t value;
    command->type = setting->type;
    if (setting->kind == VALUE_PATTERNS) {
        command->cluster.lockfiles = text;
        return lockfile_patterns_are_valid(text);
    }
    if (!parse_value(setting, text, &value) || (setting->kind == VALUE_LEASE && value < ttl_min_ms))
        return false;
    if (setting->attribute)
        command->set.attributes = setting->attribute;
    flat_store((char *)command + setting->in_command, sizeof(uint32_t), value);
    return true;
}

void setting_show(const struct setting *setting, uint32_t value, struct text *text)
{
    if (word_of(setting, value))
        text_string(text, setting->words[value]);
    else if (setting_is_time(setting))
        text_seconds(text, value);
    else
        text_number(text, value);
}
