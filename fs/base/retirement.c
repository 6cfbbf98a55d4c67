/* The explanations of why a data directory is retired. */
#include "retirement.h"

#include <assert.h>

const struct retirement_text *retirement_text(enum retirement cause)
{
    static const struct retirement_text texts[RETIREMENTS] = {
        [RETIREMENT_COPIED] =
            {"copied", "its data directory is a copy, or comes from another machine",
             "run 'lockfs recover' on the node with the newest data. If the directory was only "
             "moved after its daemon had stopped, and no other copy will ever run, remove the file "
             "'original' in it instead"},
        [RETIREMENT_OUTDATED] =
            {"outdated", "its data is out of date, as after a machine was reverted or cloned",
             "run 'lockfs recover' on a voter or spare that is not retired"},
        [RETIREMENT_LOG_LOST] =
            {"log_lost", "its log is gone",
             "put the log back, or run 'lockfs recover' on another node, or 'lockfs restore FILE'"},
    };
    assert(cause > RETIREMENT_NONE && cause < RETIREMENTS);
    return &texts[cause];
}
