/*
 * A simple reference filesystem, stored as a flat list of paths. It applies the same file commands
 * as a lock table, and compares the two after each one.
 */
#include "naive_files.h"

#include <assert.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "fs/state/locks/conflict_queries.h"

enum { MOST = 256, PATH_BYTES = 128 };

struct body {
    uint64_t id; /* the inode's id; 0 if this entry is unused */
    enum file_type type;
    size_t size;
    char content[128 << 10]; /* more than the total capacity of the tests' tables */
};

struct path {
    char text[PATH_BYTES]; /* each name is followed by a slash; empty for the top directory */
    struct body *body;     /* the inode; NULL if this entry is unused */
    uint64_t incarnation;  /* with `seq`: the creating command, which can be undone */
    uint64_t seq;
};

struct naive_files {
    struct path paths[MOST];
    ptrdiff_t last_path; /* highest index in `paths` that was ever used */
    struct body bodies[MOST];
    const struct lock_table *table;
};

#define EACH_PATH(path)                                                                            \
    for (struct path * (path) = files->paths; (path) <= files->paths + files->last_path; (path)++) \
        if ((path)->body)

struct naive_files *naive_files_open(uint64_t top)
{
    struct naive_files *files = calloc(1, sizeof *files);
    assert(files);
    files->bodies[0].id = top;
    files->bodies[0].type = FILE_DIRECTORY;
    files->paths[0].body = &files->bodies[0];
    return files;
}

void naive_files_close(struct naive_files *files)
{
    free(files);
}

static struct body *body_of(struct naive_files *files, uint64_t id)
{
    for (size_t i = 0; i < MOST; i++)
        if (files->bodies[i].id == id)
            return &files->bodies[i];
    return NULL;
}

static struct path *path_of(struct naive_files *files, uint64_t id)
{
    EACH_PATH(path)
    {
        if (path->body->id == id)
            return path;
    }
    return NULL;
}

static struct path *find(struct naive_files *files, const char *text)
{
    EACH_PATH(path)
    {
        if (strcmp(path->text, text) == 0)
            return path;
    }
    return NULL;
}

static bool is_below(const char *text, const char *above)
{
    return strlen(text) > strlen(above) && strncmp(text, above, strlen(above)) == 0;
}

static bool is_empty(struct naive_files *files, const struct path *directory)
{
    EACH_PATH(path)
    {
        if (is_below(path->text, directory->text))
            return false;
    }
    return true;
}

static uint32_t names_of(struct naive_files *files, const struct body *body)
{
    uint32_t count = 0;
    EACH_PATH(path)
    {
        count += path->body == body;
    }
    return count;
}

static int join(struct naive_files *files, uint64_t directory, struct span name, char *ret_text)
{
    const struct body *body = body_of(files, directory);
    const struct path *path = path_of(files, directory);
    if (body && body->type != FILE_DIRECTORY)
        return -ENOTDIR;
    if (!path)
        return -ENOENT;
    const int len = snprintf(ret_text, PATH_BYTES, "%s%.*s/", path->text, (int)name.len, name.data);
    assert(len < PATH_BYTES);
    return 0;
}

static void add(struct naive_files *files, const char *text, struct body *body,
                const struct command *command)
{
    struct path *path = files->paths;
    while (path->body)
        path++;
    assert(path < files->paths + MOST - 1);
    if (path - files->paths > files->last_path)
        files->last_path = path - files->paths;
    *path = (struct path){.body = body, .incarnation = command->incarnation};
    path->seq = command->file.exclusive || command->type == COMMAND_FILE_LINK ? command->seq : 0;
    strcpy(path->text, text);
}

static int resize(struct body *body, uint64_t size)
{
    if (body->type != FILE_PLAIN)
        return body->type == FILE_DIRECTORY ? -EISDIR : -EINVAL;
    if (size > LIMIT_FILE_BYTES)
        return -EFBIG;
    assert(size <= sizeof body->content);
    if (size > body->size)
        memset(body->content + body->size, 0, size - body->size);
    body->size = size;
    return 0;
}

static int change_content(struct naive_files *files, const struct command *command)
{
    struct body *body = body_of(files, command->inode);
    if (!body)
        return -ESTALE;
    if (command->type == COMMAND_FILE_SETATTR)
        return command->file.set.attributes & ATTRIBUTE_SIZE ? resize(body, command->file.set.size)
                                                             : 0;
    const uint64_t end =
        (command->file.append ? body->size : command->file.offset) + command->file.data.len;
    const int error = resize(body, end > body->size ? end : body->size);
    if (!error)
        memcpy(body->content + end - command->file.data.len, command->file.data.data,
               command->file.data.len);
    return error;
}

static int create(struct naive_files *files, const char *text, const struct command *command,
                  uint64_t id)
{
    const struct path *there = find(files, text);
    if (there && command->file.exclusive)
        return -EEXIST;
    if (there && there->body->type == FILE_SYMLINK)
        return -ESTALE;
    if (there)
        return resize(there->body, command->file.truncates ? 0 : there->body->size);
    struct body *body = body_of(files, 0);
    assert(body);
    body->id = id;
    body->type = command->file.type;
    body->size = command->file.data.len;
    if (body->size)
        memcpy(body->content, command->file.data.data, body->size);
    add(files, text, body, command);
    return 0;
}

static int add_link(struct naive_files *files, const char *text, const struct command *command)
{
    const struct path *source = path_of(files, command->file.linked_inode);
    if (find(files, text))
        return -EEXIST;
    if (!source || source->body->type == FILE_DIRECTORY)
        return source ? -EPERM : -ENOENT;
    add(files, text, source->body, command);
    return 0;
}

static int remove_path(struct naive_files *files, struct path *path, enum file_type as)
{
    if (!path)
        return -ENOENT;
    if ((as == FILE_DIRECTORY) != (path->body->type == FILE_DIRECTORY))
        return as == FILE_DIRECTORY ? -ENOTDIR : -EISDIR;
    if (!is_empty(files, path))
        return -ENOTEMPTY;
    path->body = NULL;
    return 0;
}

static int move(struct naive_files *files, const char *to, const struct command *command)
{
    char from[PATH_BYTES];
    int error = join(files, command->file.old_directory, command->file.old_name, from);
    if (error)
        return error;
    struct path *source = find(files, from);
    struct path *target = find(files, to);
    if (!source || (target && command->file.exclusive))
        return source ? -EEXIST : -ENOENT;
    if (target && target->body == source->body)
        return 0;
    if (is_below(to, from) || is_below(from, to))
        return is_below(to, from) ? -EINVAL : -ENOTEMPTY;
    if (target && (error = remove_path(files, target, source->body->type)))
        return error;
    source->seq = 0;
    EACH_PATH(path)
    {
        char moved[PATH_BYTES];
        if (path != source && !is_below(path->text, from))
            continue;
        const int len = snprintf(moved, sizeof moved, "%s%s", to, path->text + strlen(from));
        assert(len < PATH_BYTES);
        strcpy(path->text, moved);
    }
    return 0;
}

static bool is_locked(const struct naive_files *files, uint64_t id)
{
    char buffer[INODE_LOCK_NAME_BYTES];
    const struct span name = inode_lock_name(id, buffer);
    struct file_view file;
    return lock_table_get_file(files->table, files->bodies[0].id, name, &file) ||
           lock_table_count_waiters(files->table, files->bodies[0].id, name);
}

/* Returns the id of the inode at a path in the real table. */
static uint64_t resolve(const struct naive_files *files, const char *text)
{
    uint64_t id = files->bodies[0].id;
    for (const char *slash; (slash = strchr(text, '/')); text = slash + 1)
        id = lock_table_look_up(files->table, id, (struct span){text, (size_t)(slash - text)});
    return id;
}

static const char *undo(struct naive_files *files, struct path *path)
{
    struct body *body = path->body;
    struct inode_view view;
    path->seq = 0;
    if (is_locked(files, body->id) || !is_empty(files, path) ||
        (body->type == FILE_PLAIN && body->size && names_of(files, body) == 1))
        return NULL;
    path->body = NULL;
    if (lock_table_get_inode(files->table, body->id, &view))
        return "an inode can still be reached after its name was undone";
    const struct path *other = path_of(files, body->id);
    body->id = other ? resolve(files, other->text) : 0;
    return NULL;
}

static int change(struct naive_files *files, const struct command *command, uint64_t id)
{
    char text[PATH_BYTES];
    if (command->type == COMMAND_FILE_WRITE || command->type == COMMAND_FILE_SETATTR)
        return change_content(files, command);
    const int error = join(files, command->inode, command->name, text);
    if (error)
        return error;
    if (command->type == COMMAND_FILE_CREATE)
        return create(files, text, command, id);
    if (command->type == COMMAND_FILE_LINK)
        return add_link(files, text, command);
    if (command->type == COMMAND_FILE_RENAME)
        return move(files, text, command);
    struct path *path = find(files, text);
    if (path && command->file.expected_inode && command->file.expected_inode != path->body->id)
        return -ENOENT;
    return remove_path(files, path, command->file.type);
}

static const char *compare(struct naive_files *files)
{
    static char content[LIMIT_FILE_BYTES];
    struct inode_view view;
    struct lock_table_counts counts = lock_table_get_counts(files->table);
    if (files->bodies[0].id != LOCK_TABLE_ROOT) /* the table may also count an inode for the root */
        counts.files -= lock_table_get_inode(files->table, LOCK_TABLE_ROOT, &view);
    EACH_PATH(path)
    {
        if (resolve(files, path->text) != path->body->id)
            return "a name is gone, or leads to another inode";
    }
    for (struct body *body = files->bodies; body < files->bodies + MOST; body++) {
        if (!body->id)
            continue;
        const uint32_t names = names_of(files, body);
        const bool in_use = names || is_locked(files, body->id);
        if (!lock_table_get_inode(files->table, body->id, &view)) {
            if (in_use)
                return "an inode has ended that is in use";
            body->id = 0;
            continue;
        }
        if (view.type != body->type || (view.type != FILE_DIRECTORY && view.links != names) ||
            lock_table_read_inode(files->table, body->id, 0, content, sizeof content) !=
                body->size ||
            memcmp(content, body->content, body->size) != 0)
            return "an inode has another type, other links or another content";
        counts.files -= names ? names : in_use;
        counts.file_bytes -= in_use ? (uint32_t)body->size : 0;
    }
    return counts.files || counts.file_bytes ? "other files or bytes are counted than are in use"
                                             : NULL;
}

const char *naive_files_follow(struct naive_files *files, const struct lock_table *table,
                               const struct command *command, const struct command_result *result)
{
    const bool refused = result->error == -ENOSPC || result->error == -EDQUOT ||
                         result->error == -ENAMETOOLONG || result->error == -EAGAIN;
    const char *wrong = NULL;
    files->table = table;
    if (result->distrusted)
        return compare(files);
    if (command->type == COMMAND_FILE_UNDO) {
        EACH_PATH(path)
        {
            if (path->seq && path->seq == command->undo.seq &&
                path->incarnation == command->undo.incarnation)
                wrong = undo(files, path);
        }
    } else if (command_is_for_files(command->type) && !refused &&
               change(files, command, result->inode) != result->error) {
        wrong = "a command has another result";
    }
    return wrong ? wrong : compare(files);
}
