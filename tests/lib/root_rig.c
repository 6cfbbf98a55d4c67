/*
 * A test rig that turns system calls on paths, such as open, rename and flock, into commands for
 * the lock table of a new cluster.
 */
#include "root_rig.h"

#include <string.h>

#include "fs/state/saving/backup.h"
#include "fs/state/saving/snapshot.h"
#include "span_of.h"

struct root_rig root;
unsigned root_wrong_snapshots;

static void start_nodes(void)
{
    for (uint64_t node = 1; node <= ROOT_NODES; node++)
        table_fixture_start(root.fixture, node, (uint8_t)node);
}

void root_begin(const struct lock_table_limits *limits)
{
    root_end();
    root = (struct root_rig){
        .fixture = table_fixture_open_with(limits), .node = 1, .pid = 42, .now_ms = 1000000};
    root_submit((struct command){.type = COMMAND_SETTINGS, .cluster.ttl_ms = ROOT_TTL_MS});
    root_submit((struct command){
        .type = COMMAND_CREATE_DEFAULT_DIRECTORY, .name = span_of("files"), .mkdir.mode = 01777});
    start_nodes();
    root.user = 1000;
}

void root_end(void)
{
    if (root.fixture)
        table_fixture_close(root.fixture);
    root.fixture = NULL;
}

bool root_restore_backup(void)
{
    static char buffer[LIMIT_CONTROL_LINE_BYTES];
    struct table_fixture *copy = table_fixture_open_with(&root.fixture->limits);
    struct backup_cursor cursor = {0};
    struct backup_restoring restoring = {0};
    struct text line = {.data = buffer, .size = sizeof buffer};
    while (backup_save(root.fixture->table, &cursor, root.now_ms, &line) &&
           backup_restore(copy->table, &restoring, (struct span){buffer, line.len}))
        line.len = 0;
    table_fixture_close(root.fixture);
    root.fixture = copy;
    start_nodes();
    return restoring.is_whole && !restoring.left_out;
}

static uint64_t saved_bytes(void)
{
    static char record[LIMIT_SNAPSHOT_RECORD_BYTES];
    struct lock_table_cursor cursor = {0};
    uint64_t bytes = 0;
    for (size_t len; (len = lock_table_save(root.fixture->table, &cursor, record));)
        bytes += len + LIMIT_SNAPSHOT_FRAME_BYTES;
    return bytes;
}

static void change_as_user(struct attribute_change *change)
{
    change->caller_uid = change->uid = change->gid = root.user;
}

int64_t root_submit(struct command command)
{
    command.uid = command.gid = command.account = root.user;
    if (command.type == COMMAND_SET_LOCK || command.type == COMMAND_SET_CLAIM)
        change_as_user(&command.set);
    if (command.type == COMMAND_FILE_SETATTR)
        change_as_user(&command.file.set);
    if (command.type >= COMMAND_FILE_CREATE && command.type <= COMMAND_FILE_WRITE) {
        command.file.holder = root.holder;
        command.file.holder.is_stoppable = root.holder.number && !root.is_spared;
    }
    if (command.type >= COMMAND_FILE_CREATE && command.type <= COMMAND_FILE_SETATTR) {
        command.file.ended_namespace = root.ended_namespace;
        command.file.daemon_namespace = 1;
    }
    command.process = (struct process){.pid = root.pid, .comm = "program"};
    command.pid_namespace = root.pid_namespace;
    command.stamp_ms = root.now_ms;
    const struct command_result result = table_fixture_submit(
        root.fixture, command_is_leaders(command.type) ? 0 : root.node, command);
    if (!root.skips_snapshots)
        root_wrong_snapshots += saved_bytes() > lock_table_snapshot_bytes(root.fixture->table) ||
                                !table_fixture_restore(root.fixture);
    return result.error ? result.error : (int64_t)(result.lock | result.token);
}

void root_add_learner(uint64_t id, const char *only)
{
    root_submit((struct command){.type = COMMAND_INVITE,
                                 .invite.number = 2 * id + 1,
                                 .invite.uses = 1,
                                 .invite.valid_ms = JOIN_TOKEN_FOR_EVER,
                                 .invite.learner = true,
                                 .invite.only = span_of(only)});
    root_submit((struct command){
        .type = COMMAND_JOIN, .member.join_token = 2 * id + 1, .member.identity = 10 + id});
}

static uint64_t find_in(uint64_t directory, struct span name)
{
    const uint64_t lock = lock_table_find(root.fixture->table, directory, name);
    return lock ? lock : lock_table_look_up(root.fixture->table, directory, name);
}

struct command root_naming(enum command_type type, const char *path)
{
    uint64_t directory = LOCK_TABLE_ROOT;
    for (const char *slash; (slash = strchr(path, '/')); path = slash + 1)
        directory = find_in(directory, (struct span){path, (size_t)(slash - path)});
    struct command command = {
        .type = type, .lock = directory, .inode = directory, .name = span_of(path)};
    if (type == COMMAND_MKDIR)
        command.mkdir.mode = 0666;
    else if (type == COMMAND_FILE_CREATE)
        command.file.mode = 0666;
    return command;
}

int64_t root_open(const char *path)
{
    return root_submit(root_naming(COMMAND_FILE_CREATE, path));
}

static int64_t make(const char *path, enum file_type type, const char *content)
{
    struct command command = root_naming(COMMAND_FILE_CREATE, path);
    command.file.exclusive = true;
    command.file.type = type;
    command.file.data = span_of(content);
    return root_submit(command);
}

int64_t root_create(const char *path)
{
    return make(path, FILE_PLAIN, "");
}

int64_t root_mkdir(const char *path)
{
    if (strchr(path, '/'))
        return make(path, FILE_DIRECTORY, "");
    return root_submit(root_naming(COMMAND_MKDIR, path));
}

int64_t root_symlink(const char *target, const char *path)
{
    return make(path, FILE_SYMLINK, target);
}

int64_t root_link(int64_t inode, const char *path)
{
    struct command command = root_naming(COMMAND_FILE_LINK, path);
    command.file.linked_inode = (uint64_t)inode;
    return root_submit(command);
}

int64_t root_rename(const char *from, const char *to)
{
    const struct command source = root_naming(COMMAND_FILE_RENAME, from);
    struct command command = root_naming(COMMAND_FILE_RENAME, to);
    command.file.old_directory = source.inode;
    command.file.old_name = source.name;
    return root_submit(command);
}

int64_t root_unlink(const char *path)
{
    return root_submit(root_naming(COMMAND_FILE_UNLINK, path));
}

int64_t root_rmdir(const char *path)
{
    struct command command =
        root_naming(strchr(path, '/') ? COMMAND_FILE_UNLINK : COMMAND_RMDIR, path);
    if (command.type == COMMAND_FILE_UNLINK)
        command.file.type = FILE_DIRECTORY;
    return root_submit(command);
}

int64_t root_write(int64_t inode, const char *text)
{
    return root_submit((struct command){
        .type = COMMAND_FILE_WRITE, .inode = (uint64_t)inode, .file.data = span_of(text)});
}

int64_t root_truncate(int64_t inode, uint64_t size)
{
    return root_submit((struct command){.type = COMMAND_FILE_SETATTR,
                                        .inode = (uint64_t)inode,
                                        .file.set.attributes = ATTRIBUTE_SIZE,
                                        .file.set.size = size});
}

int64_t root_lock(int64_t inode, uint64_t handle, enum claim_kind kind, bool waits)
{
    char buffer[INODE_LOCK_NAME_BYTES];
    const uint64_t lock = root_stat(inode).lock;
    struct command command = table_fixture_acquire(lock ? lock : LOCK_TABLE_ROOT, "", handle, kind,
                                                   CLAIM_EXCLUSIVE, waits);
    const uint64_t number = lock ? root_stat(inode).lock_number : (uint64_t)inode;
    command.name = inode_lock_name(number, buffer);
    command.claim.recreated = number == (uint64_t)inode ? 0 : (uint64_t)inode;
    command.claim.owner = handle;
    command.claim.by_reader = root.only_reads;
    command.claim.range_end = UINT64_MAX;
    return root_submit(command);
}

int64_t root_flock(int64_t inode, uint64_t handle)
{
    return root_lock(inode, handle, CLAIM_FLOCK, false);
}

void root_close(uint64_t handle)
{
    root_submit((struct command){.type = COMMAND_RELEASE, .handle = handle});
}

int64_t root_expire(uint64_t node, uint32_t silent_ms)
{
    return root_submit((struct command){.type = COMMAND_EXPIRE_LOCKFILES,
                                        .session.node = node,
                                        .session.incarnation = root.fixture->incarnations[node],
                                        .session.silent_ms = silent_ms});
}

int64_t root_break(const char *path)
{
    const int64_t inode = root_find(path);
    return root_submit((struct command){
        .type = COMMAND_FILE_BREAK, .lock = root_stat(inode).lock, .inode = (uint64_t)inode});
}

int64_t root_find(const char *path)
{
    const struct command command = root_naming(COMMAND_FILE_CREATE, path);
    return (int64_t)find_in(command.inode, command.name);
}

struct inode_view root_stat(int64_t inode)
{
    struct inode_view view = {0};
    lock_table_get_inode(root.fixture->table, (uint64_t)inode, &view);
    return view;
}

bool root_is_lockfile(const char *path)
{
    static struct lockfile_view lockfile;
    const uint64_t lock = root_stat(root_find(path)).lock;
    const struct span within = span_of(lock > LOCK_TABLE_ROOT ? strchr(path, '/') + 1 : path);
    for (uint64_t after = 0;
         lock && lock_table_next_lockfile(root.fixture->table, lock, after, &lockfile);
         after = lockfile.id)
        if (lockfile.path_len == within.len && memcmp(lockfile.path, within.data, within.len) == 0)
            return true;
    return false;
}

struct lock_table_counts root_counts(void)
{
    const struct lock_table_counts counts = lock_table_get_counts(root.fixture->table);
    return counts;
}
