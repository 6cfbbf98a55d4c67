/*
 * Builds and applies the commands with which tests fill a full-size lock table, to make later
 * commands as expensive as possible.
 */
#include "greedy_user.h"
#include "fs/node/node.h"

#include <stdarg.h>
#include <stdio.h>

#include "span_of.h"

void greedy_begin(void)
{
    struct lock_table_limits limits = node_limits_default.table;
    limits.secret = 0x5ec2e7d1ce5a17ed; /* the hash secret, which an attacker does not know */
    root_begin(&limits);
    root.skips_snapshots = root.fixture->drops_effects = true;
    root_submit((struct command){.type = COMMAND_MEMBER, .member.id = 1, .member.identity = 1});
    root_add_learner(GREEDY_LEARNER, "");
}

const char *greedy_path(const char *format, ...)
{
    static char paths[2][LIMIT_PATH_BYTES];
    static unsigned calls;
    char *path = paths[calls++ % 2];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(path, sizeof *paths, format, arguments);
    va_end(arguments);
    return path;
}

static int64_t submit(enum command_type type, const struct greedy_request *request)
{
    struct command command =
        table_fixture_acquire((uint64_t)request->lock, greedy_path("%u", request->file),
                              request->handle, request->owner ? CLAIM_FCNTL : CLAIM_FLOCK,
                              request->is_shared ? CLAIM_SHARED : CLAIM_EXCLUSIVE, request->waits);
    command.type = type;
    command.claim.owner = request->owner;
    command.claim.range_start = request->bytes ? request->start : 0;
    command.claim.range_end = command.claim.range_start + request->bytes - 1;
    command.uid = command.gid = command.account = root.user;
    command.process.pid = (uint32_t)request->handle;
    const struct command_result result = table_fixture_submit(root.fixture, root.node, command);
    return result.error ? result.error : (int64_t)result.token;
}

int64_t greedy_lock(struct greedy_request request)
{
    return submit(COMMAND_ACQUIRE, &request);
}

int64_t greedy_unlock(struct greedy_request request)
{
    return submit(COMMAND_UNLOCK, &request);
}

int64_t greedy_force(int64_t lock, uint32_t file)
{
    return root_submit((struct command){
        .type = COMMAND_FORCE, .lock = (uint64_t)lock, .name = span_of(greedy_path("%u", file))});
}

int64_t greedy_set_limit(int64_t lock, uint32_t limit)
{
    return root_submit((struct command){.type = COMMAND_SET_LOCK,
                                        .lock = (uint64_t)lock,
                                        .set = {.attributes = ATTRIBUTE_LIMIT, .limit = limit}});
}

int64_t greedy_chmod(int64_t lock, uint32_t mode)
{
    return root_submit((struct command){.type = COMMAND_SET_LOCK,
                                        .lock = (uint64_t)lock,
                                        .set = {.attributes = ATTRIBUTE_MODE, .mode = mode}});
}

int64_t greedy_make_lock(int64_t parent, const char *name)
{
    return root_submit((struct command){.type = COMMAND_MKDIR,
                                        .lock = (uint64_t)parent,
                                        .name = span_of(name),
                                        .mkdir.mode = 0777});
}

void greedy_suspect(uint64_t node, bool is_suspect)
{
    root_submit((struct command){.type = is_suspect ? COMMAND_SUSPECT : COMMAND_SOUND,
                                 .session.node = node,
                                 .session.incarnation = root.fixture->incarnations[node]});
}

uint32_t greedy_end_delays(void)
{
    uint32_t count = 0;
    for (struct delay_view delay; lock_table_next_delay_in(root.fixture->table, 0, 0, &delay);
         count++)
        root_submit((struct command){.type = COMMAND_END_DELAY, .delay.id = delay.id});
    return count;
}
