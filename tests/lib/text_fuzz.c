/* Fuzzes the parsers for text from users: writes to control files, and backups. */
#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "fs/state/saving/backup.h"
#include "fuzz.h"
#include "node_fixture.h"

/* Control files */

enum { CONTROLS = 8, WRITES_PER_NODE = 1 << 14, PID = 100 };

static struct fixture *open_controls(struct node_request *ret_writes)
{
    static const char *const paths[CONTROLS][2] = {
        {"a", ".limit"}, {"a", ".ttl"},           {"a", ".release"},      {"a", ".delay"},
        {"a", "token"},  {".lockfs", "settings"}, {".lockfs", "members"}, {".lockfs", "jobs"}};
    struct fixture *fixture = fixture_open(&fixture_limits);
    fixture_mkdir(fixture, NODE_ROOT_INODE, "a", NULL);
    for (size_t i = 0; i < CONTROLS; i++) {
        struct node_request open = {.op = NODE_OP_OPEN, .open.write = true};
        fixture_lookup(fixture, NODE_ROOT_INODE, paths[i][0], &open.inode);
        fixture_lookup(fixture, open.inode, paths[i][1], &open.inode);
        const struct node_reply *reply = fixture_request(fixture, open, 0, PID);
        assert(reply && reply->type == NODE_REPLY_OPENED);
        ret_writes[i] = (struct node_request){
            .op = NODE_OP_WRITE, .inode = open.inode, .handle = reply->handle};
    }
    return fixture;
}

/* The first byte selects the control file. One node serves many inputs, because starting it costs
 * more than a write. */
void fuzz_control(const uint8_t *data, size_t size)
{
    static struct node_request writes[CONTROLS];
    static struct fixture *fixture;
    static uint32_t count;
    if (size < 2)
        return;
    if (count++ % WRITES_PER_NODE == 0) {
        if (fixture)
            fixture_close(fixture);
        fixture = open_controls(writes);
    }
    struct node_request request = writes[data[0] % CONTROLS];
    request.write.data = (struct span){(const char *)data + 1, size - 1};
    const struct node_reply *reply = fixture_request(fixture, request, 0, PID);
    assert(reply && !fixture->failed);
    assert(reply->type == NODE_REPLY_ERROR || reply->number == size - 1);
}

/* Backups */

void fuzz_backup(const uint8_t *data, size_t size)
{
    static struct lock_table *table;
    struct backup_restoring restoring = {.is_whole = false};
    if (!table)
        table = lock_table_init(fixture_memory(lock_table_size(&fixture_limits.table)),
                                &fixture_limits.table);
    lock_table_clear(table);
    while (size) {
        const uint8_t *end = memchr(data, '\n', size);
        const size_t len = end ? (size_t)(end - data) + 1 : size;
        if (!backup_restore(table, &restoring, (struct span){(const char *)data, len}))
            return;
        data += len;
        size -= len;
    }
}
