/* Looks up the names of control files, which cannot be used for locks or lockfiles. */
#include "reserved_names.h"

#include <assert.h>
#include <errno.h>

#include "text.h"

#define SETTING_ROW(id, member, since, wire, number, name, ...) ROW(id, number, "." name, 0644, 0)

#define ROW(id, number, name, mode, ...) [CONTROL_##id] = {{name, sizeof(name) - 1}, mode},
static const struct {
    struct span name;
    uint32_t mode;
} controls[CONTROL_COUNT] = {CONTROL_FILES(ROW) LOCK_SETTINGS(SETTING_ROW, SETTING_ROW)};

#define OR_BIT(id, ...) | UINT64_C(1) << CONTROL_##id
static_assert((1 CONTROL_FILES(OR_BIT) LOCK_SETTINGS(OR_BIT, OR_BIT)) ==
                  (UINT64_C(1) << CONTROL_COUNT) - 1,
              "each control file has a number of its own");

bool names_is_setting(enum control control)
{
    return control < CONTROL_COUNT && (0 LOCK_SETTINGS(OR_BIT, OR_BIT)) >> control & 1;
}

static bool is_in(enum names_place place, enum control control)
{
    if (control == CONTROL_HOLDERS || control == CONTROL_HOLDERS_LINK)
        return (place == NAMES_ROOT) == (control == CONTROL_HOLDERS_LINK);
    switch (place) {
    case NAMES_LOCK:
        return control >= CONTROL_TOKEN && !names_is_of_lockfs(control);
    case NAMES_ROOT:
        return control == CONTROL_LOCKFS || is_in(NAMES_LOCK, control);
    case NAMES_LOCKFS:
        return control != CONTROL_LOCKFS && names_is_of_lockfs(control);
    }
    return false;
}

enum control names_control(enum names_place place, struct span name)
{
    for (enum control control = CONTROL_TOKEN; control < CONTROL_COUNT; control++)
        if (name.len == controls[control].name.len && is_in(place, control) &&
            text_equals(name, controls[control].name.data))
            return control;
    return CONTROL_NONE;
}

struct span names_of_control(enum control control)
{
    return controls[control].name;
}

uint32_t names_mode_of_control(enum control control)
{
    return controls[control].mode;
}

bool names_shows_claims(enum control control)
{
    return control != CONTROL_NONE && !names_is_setting(control);
}

bool names_listed(enum names_place place, bool numbered, enum control control)
{
    if (!is_in(place, control))
        return false;
    if (place == NAMES_LOCKFS)
        /* Hide the lists of holders: unlike the other files, they cannot be read without a
         * quorum. */
        return !names_is_holders(control);
    /* `.lockfs` is never listed, so that programs which copy or search the tree stay out of it. */
    return numbered || control == CONTROL_HOLDERS_LINK;
}

int names_check(enum names_place place, bool refuse_hidden, struct span name)
{
    if (place == NAMES_LOCKFS)
        return -EPERM;
    if (name.len > LIMIT_NAME_BYTES)
        return -ENAMETOOLONG;
    if (names_control(place, name))
        return -EEXIST;
    if (!name.len || (refuse_hidden && name.data[0] == '.'))
        return -EPERM;
    return 0;
}
