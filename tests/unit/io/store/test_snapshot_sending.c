/*
 * Tests that a leader makes no new snapshot while it sends one. Otherwise the transfer might never
 * complete.
 */
#include <stdlib.h>

#include <uv.h>

#include "fs/io/store/snapshot_file.h"
#include "tests/lib/powerless_disk.h"
#include "tests/unit/node/interleavings.h"

enum { LOG_BYTES = 64 << 10 };

static uint32_t made;

static void on_done(void *context, uint64_t index)
{
    (void)context;
    (void)index;
    made++;
}

static void on_failed(void *context, const char *why)
{
    (void)context;
    tap_ok(false, "a snapshot is written: %s", why);
}

/* So many bytes were written to the log; whatever is begun comes to its end. */
static uint32_t grow(struct snapshot_writer *writer, uv_loop_t *loop, const struct nodes *nodes,
                     uint64_t written_bytes, bool short_of_room)
{
    made = 0;
    snapshot_writer_consider(writer, nodes_at(nodes, A)->node, written_bytes, short_of_room);
    uv_run(loop, UV_RUN_DEFAULT);
    return made;
}

int main(void)
{
    static const struct snapshot_handler handler = {.done = on_done, .failed = on_failed};
    const struct snapshot_options options = {.log_bytes = LOG_BYTES, .in_process = true};
    const struct snapshot_info last = {0};
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct powerless_disk *disk = powerless_disk_new(1);
    struct snapshot_writer *writer;
    uv_loop_t loop;
    if (uv_loop_init(&loop) ||
        snapshot_writer_open(&loop, powerless_disk_calls(disk), "/data", &options, &last,
                             nodes_at(nodes, A)->node, &handler, NULL, &writer))
        abort();

    nodes_cut(nodes, C);
    tap_equal(nodes_mkdir(nodes, A, "m"), 0, "there is work without C");
    nodes_make_snapshot(nodes, A);
    tap_equal(grow(writer, &loop, nodes, LOG_BYTES + 1, false), 1,
              "a snapshot is made when the log has grown");
    uint64_t written = LOG_BYTES + 1;
    tap_equal(nodes_mkdir(nodes, A, "n"), 0, "a second mkdir succeeds without C");

    nodes_at(nodes, C)->holds_snapshots = true;
    nodes_heal(nodes, C);
    nodes_run(nodes, 2 * NODES_HEARTBEAT_MS);
    written += 3 * LOG_BYTES;
    tap_equal(grow(writer, &loop, nodes, written, false), 0,
              "no snapshot is made while the last one is being sent");
    tap_equal(grow(writer, &loop, nodes, written + LIMIT_SEGMENT_BYTES, true), 1,
              "a short disk forces a snapshot during the sending");
    written += LIMIT_SEGMENT_BYTES;
    tap_equal(nodes_mkdir(nodes, A, "o"), 0, "a third mkdir succeeds during the sending");
    tap_equal(grow(writer, &loop, nodes, written + 100 * LOG_BYTES, false), 1,
              "a very long log forces a snapshot during the sending");
    written += 100 * LOG_BYTES;

    nodes_install(nodes, C);
    nodes_run(nodes, 1000);
    tap_ok(nodes_lock(nodes, C, "o") != 0, "C catches up by the snapshot");
    tap_equal(nodes_mkdir(nodes, A, "p"), 0, "a mkdir succeeds after the sending");
    written += 3 * LOG_BYTES;
    tap_equal(grow(writer, &loop, nodes, written, false), 1,
              "the next snapshot is made in time after the sending");

    snapshot_writer_close(writer);
    uv_run(&loop, UV_RUN_DEFAULT);
    if (uv_loop_close(&loop))
        abort();
    powerless_disk_free(disk);
    nodes_close(nodes);
    return tap_done();
}
