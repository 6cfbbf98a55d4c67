/*
 * Opens and locks the data directory at startup, waiting briefly if a previous daemon still has it.
 */
#include <errno.h>

#include "fs/base/no_cluster.h"
#include "loop_internal.h"

int loop__retry_while_busy(struct daemon *daemon, int (*step)(struct daemon *daemon))
{
    int error = step(daemon);
    for (int i = 0; error == -EBUSY && i < PREDECESSOR_PAUSES; i++) {
        uv_sleep(PREDECESSOR_PAUSE_MS);
        error = step(daemon);
    }
    return error;
}

int loop__try_data(struct daemon *daemon)
{
    if (daemon->inherits)
        return data_dir_inherit(daemon->config->data, daemon->inherited.data_lock, daemon->message,
                                sizeof daemon->message, &daemon->data_dir);
    return data_dir_open(daemon->config->data, loop__why_not_new(daemon->config), daemon->message,
                         sizeof daemon->message, &daemon->data_dir);
}

int loop__note_data(struct daemon *daemon, int error)
{
    if (error)
        report_answer("%s%s", daemon->message, error == -EBADMSG ? ". " DAMAGE_ADVICE : "");
    else if (daemon->config->prepare)
        data_dir_erase_pid(&daemon->data_dir);
    if (!error && daemon->config->joins && daemon->config->other_data.similar[0] &&
        !daemon->data_dir.has_log)
        report_answer("this machine joins as a new node. If it was a node before its host name or "
                      "machine ID changed, pass its data directory instead, such as --data %s",
                      daemon->config->other_data.similar);
    daemon->data_dir_is_open = !error;
    return error;
}

int loop__lock_data(struct daemon *daemon)
{
    return loop__note_data(daemon, loop__retry_while_busy(daemon, loop__try_data));
}
