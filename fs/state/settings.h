/* The settings that fs/base/setting_lists.h declares, as tables for use at run time. */
#ifndef FS_STATE_SETTINGS_H
#define FS_STATE_SETTINGS_H

#include "fs/base/reserved_names.h"
#include "fs/base/text.h"
#include "lock_table.h"

enum { SETTING_WORDS = 3 };

struct setting {
    const char *name; /* begins with a dot for the setting of a lock */
    enum {
        VALUE_WORD,     /* one of `words` */
        VALUE_NUMBER,   /* a number from `min` to `max`, or one of `words` */
        VALUE_DURATION, /* milliseconds from `min` to `max` */
        VALUE_LEASE,    /* a duration that is also at least the cluster's shortest TTL */
        VALUE_PATTERNS, /* the text `cluster.lockfiles` of the command */
    } kind;
    uint32_t min, max;
    enum command_type type;           /* the command that changes the setting */
    const char *words[SETTING_WORDS]; /* the names of the values 0, 1 and so on, or NULL */
    size_t in_command;                /* the offset of the value in struct command */
    size_t in_record;                 /* its offset in struct lock or struct settings_view */

    /* Only for the settings of a lock. */
    enum control control;
    uint32_t attribute;
    uint32_t since;

    /* Only for the settings of the cluster. */
    uint32_t initial;   /* the default, which applies while the stored value is 0 */
    bool is_write_only; /* `.lockfs/settings` does not show it */
    bool can_wait;      /* the leader need not tell all nodes of a change at once */
};

/* Each table ends with a row whose name is NULL. */
extern const struct setting settings_of_lock[], settings_of_cluster[];

/* Returns the setting of a control file for which names_is_setting() is true. */
const struct setting *setting_of_control(enum control control);
/* Returns the cluster's setting that commands of this type change, or NULL. */
const struct setting *setting_of_type(enum command_type type);

/* Whether the command sets `setting`. It does not if the cluster's format lacks the setting,
 * because older nodes ignore its flag. */
bool setting_is_in(const struct setting *setting, const struct lock_table *table,
                   const struct command *command);

/* These return the value that a command carries, and return and replace the one in `record`, which
 * is a struct lock or struct settings_view. */
uint32_t setting_sent(const struct setting *setting, const struct command *command);
uint32_t setting_stored(const struct setting *setting, const void *record);
void setting_store(const struct setting *setting, void *record, uint32_t value);

/* Whether `value` has a word, or is within the setting's range. */
bool setting_is_valid(const struct setting *setting, uint64_t value);
/* Fills in the type and payload of the command that changes the setting to `text`. Returns false if
 * the text is not valid. */
bool setting_parse(const struct setting *setting, struct span text, uint32_t ttl_min_ms,
                   struct command *command);
/* Appends a value in the form that setting_parse() reads. */
void setting_show(const struct setting *setting, uint32_t value, struct text *text);

static inline bool setting_is_time(const struct setting *setting)
{
    return setting->kind == VALUE_DURATION || setting->kind == VALUE_LEASE;
}

/* Returns the stored value of a PLAIN setting of a lock that exists. */
uint32_t lock_table_setting_of(const struct lock_table *table, uint64_t lock,
                               const struct setting *setting);

#endif
