/* Helpers that send requests for names and files, for the tests of a single node. */
#ifndef TESTS_UNIT_FIXTURE_CALLS_H
#define TESTS_UNIT_FIXTURE_CALLS_H

#include <errno.h>
#include <string.h>

#include "tests/lib/node_fixture.h"
#include "tests/lib/span_of.h"
#include "tests/lib/tap.h"

static inline int error_of(const struct node_reply *reply)
{
    return !reply ? -EINPROGRESS : reply->type == NODE_REPLY_ERROR ? reply->error : 0;
}

static inline void set(struct fixture *fixture, uint64_t lock, const char *setting,
                       const char *value)
{
    uint64_t inode;
    fixture_lookup(fixture, lock, setting, &inode);
    struct node_request open = {.op = NODE_OP_OPEN, .inode = inode, .open = {.write = true}};
    uint64_t handle = fixture_request(fixture, open, 0, 1)->handle;
    tap_equal(fixture_write(fixture, inode, handle, value), 0, "%s is set to %s", setting, value);
    fixture_release(fixture, inode, handle);
}

static inline struct fixture *open_world(const char *release, uint64_t *ret_lock)
{
    struct fixture *fixture = fixture_open(&fixture_limits);
    fixture_mkdir(fixture, NODE_ROOT_INODE, "dir", ret_lock);
    set(fixture, *ret_lock, ".limit", "unlimited");
    set(fixture, *ret_lock, ".release", release);
    return fixture;
}

static inline struct node_request link_of(uint64_t lock, uint64_t inode, const char *name)
{
    return (struct node_request){
        .op = NODE_OP_LINK, .inode = lock, .name = span_of(name), .link = {inode}};
}

static inline struct node_request symlink_of(uint64_t lock, const char *target, const char *name)
{
    return (struct node_request){
        .op = NODE_OP_SYMLINK, .inode = lock, .name = span_of(name), .symlink = {span_of(target)}};
}

static inline struct node_request mkdir_of(uint64_t lock, const char *name)
{
    return (struct node_request){
        .op = NODE_OP_MKDIR, .inode = lock, .name = span_of(name), .mode = 0755};
}

static inline struct node_request rename_of(uint64_t from, const char *name, uint64_t to,
                                            const char *new_name)
{
    return (struct node_request){.op = NODE_OP_RENAME,
                                 .inode = from,
                                 .name = span_of(name),
                                 .rename = {.inode = to, .name = span_of(new_name)}};
}

static inline struct node_attr attr_of(struct fixture *fixture, uint64_t inode)
{
    struct node_request request = {.op = NODE_OP_GETATTR, .inode = inode};
    const struct node_reply *reply = fixture_request(fixture, request, 0, 1);
    struct node_attr attr = {0};
    return error_of(reply) ? attr : reply->attr;
}

static inline uint32_t claims_of(const struct fixture *fixture)
{
    return lock_table_get_counts(node_table(fixture->node)).claims;
}

static inline uint64_t token_of(const struct fixture *fixture, const char *name)
{
    struct file_view file = {0};
    uint64_t lock = lock_table_find(node_table(fixture->node), LOCK_TABLE_ROOT, span_of("dir"));
    return lock_table_get_file(node_table(fixture->node), lock, span_of(name), &file)
               ? file.create_token
               : 0;
}

static inline int read_text(struct fixture *fixture, uint64_t inode, uint64_t handle)
{
    struct node_request read = {
        .op = NODE_OP_READ, .inode = inode, .handle = handle, .read = {.size = 100}};
    return error_of(fixture_request(fixture, read, 2, 3));
}

#endif
