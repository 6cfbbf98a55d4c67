/*
 * The simulated disks of the test cluster. Each server has a log as written, a durable log, and a
 * queue of writes that are not durable yet.
 */
#include "node_cluster_disk.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

/* Logs */

void *nodes__copy_bytes(const void *data, size_t len)
{
    char *copy = malloc(len + 1);
    assert(copy);
    if (len)
        memcpy(copy, data, len);
    return copy;
}

struct nodes_entry nodes__copy_entry(const struct nodes_entry *entry)
{
    struct nodes_entry copy = *entry;
    copy.data = nodes__copy_bytes(entry->data, entry->len);
    return copy;
}

static uint64_t log_last(const struct nodes_log *log)
{
    return log->base + log->count;
}

struct nodes_entry *nodes__log_at(const struct nodes_log *log, uint64_t index)
{
    if (index <= log->base || index > log_last(log))
        return NULL;
    return &log->entries[index - log->base - 1];
}

static void log_truncate(struct nodes_log *log, uint64_t last)
{
    while (log->count && log_last(log) > last)
        free(log->entries[--log->count].data);
}

void nodes__log_reset(struct nodes_log *log, uint64_t base)
{
    log_truncate(log, 0);
    log->base = base;
}

/* The log takes ownership of the entry's data. */
void nodes__log_put(struct nodes_log *log, uint64_t index, struct nodes_entry entry)
{
    log_truncate(log, index - 1);
    assert(index == log_last(log) + 1);
    if (log->count == log->capacity) {
        log->capacity = log->capacity ? 2 * log->capacity : 64;
        log->entries = realloc(log->entries, log->capacity * sizeof *log->entries);
        assert(log->entries);
    }
    log->entries[log->count++] = entry;
}

void nodes__log_drop(struct nodes_log *log, uint64_t base)
{
    size_t gone = base > log->base ? (size_t)(base - log->base) : 0;
    if (gone > log->count)
        gone = log->count;
    for (size_t i = 0; i < gone; i++)
        free(log->entries[i].data);
    log->count -= gone;
    if (gone)
        memmove(log->entries, log->entries + gone, log->count * sizeof *log->entries);
    log->base += gone;
}

void nodes__log_copy(struct nodes_log *to, const struct nodes_log *from)
{
    nodes__log_reset(to, from->base);
    for (size_t i = 0; i < from->count; i++)
        nodes__log_put(to, from->base + 1 + i, nodes__copy_entry(&from->entries[i]));
}

/* Truncating is often enough, because two logs with the same term at an index are equal up to
 * there. */
void nodes__log_rewind(struct nodes_log *log, const struct nodes_log *earlier)
{
    const uint64_t last = log_last(earlier);
    const struct nodes_entry *entry = nodes__log_at(log, last);
    if (entry && log->base == earlier->base && entry->term == nodes__log_at(earlier, last)->term)
        log_truncate(log, last);
    else
        nodes__log_copy(log, earlier);
}

void nodes__log_free(struct nodes_log *log)
{
    log_truncate(log, 0);
    free(log->entries);
    *log = (struct nodes_log){0};
}

/* Writes */

void nodes__note_write(struct nodes_server *server, struct nodes_write write)
{
    if (server->writes_count == server->writes_capacity) {
        server->writes_capacity = server->writes_capacity ? 2 * server->writes_capacity : 64;
        server->writes = realloc(server->writes, server->writes_capacity * sizeof *server->writes);
        assert(server->writes);
    }
    server->writes[server->writes_count++] = write;
    server->write = write.number > server->write ? write.number : server->write;
}

void nodes__make_durable(struct nodes_server *server)
{
    server->flushes += server->writes_count > 0;
    for (size_t i = 0; i < server->writes_count; i++) {
        struct nodes_write *write = &server->writes[i];
        if (write->type == NODE_ACTION_PERSIST_STATE) {
            server->durable_term = write->term;
            server->durable_vote = write->vote;
        } else if (write->type == NODE_ACTION_PERSIST_ENTRY) {
            nodes__log_put(&server->durable, write->index, write->entry);
        } else {
            nodes__log_reset(&server->durable, write->index);
        }
    }
    server->writes_count = 0;
}

void nodes__forget_writes(struct nodes_server *server)
{
    for (size_t i = 0; i < server->writes_count; i++)
        free(server->writes[i].entry.data);
    server->writes_count = 0;
}
