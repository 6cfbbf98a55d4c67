/*
 * The file `cluster` of the data directory. It is written at once if something depends on it, else
 * on libuv's pool, so that the loop does not wait for the disk. Each version contains all earlier
 * changes, so a background write is skipped if a synchronous one has overtaken it.
 */
#include <assert.h>
#include <errno.h>
#include <string.h>
#include <sys/param.h>
#include <sys/random.h>

#include "fs/net/peer.h"
#include "fs/os/clock.h"
#include "fs/os/report.h"
#include "loop_internal.h"

int loop__store_cluster(struct daemon *daemon, const struct cluster *cluster)
{
    struct cluster_writer *writer = &daemon->cluster_writer;
    uv_mutex_lock(&writer->mutex);
    int error = cluster_store(daemon->data_dir.directory, cluster);
    writer->stores += !error;
    uv_mutex_unlock(&writer->mutex);
    return error;
}

static void store_on_pool(uv_work_t *request)
{
    struct daemon *daemon = request->data;
    struct cluster_writer *writer = &daemon->cluster_writer;
    uv_mutex_lock(&writer->mutex);
    const bool is_overtaken = writer->stores != writer->stores_before;
    writer->error = is_overtaken ? 0 : cluster_store(daemon->data_dir.directory, &writer->cluster);
    uv_mutex_unlock(&writer->mutex);
}

/* A failed write is retried at the next hello of another node. */
static void stored(uv_work_t *request, int status)
{
    struct daemon *daemon = request->data;
    struct cluster_writer *writer = &daemon->cluster_writer;
    (void)status;
    assert(writer->state != WRITER_IDLE);
    const bool is_behind = writer->state == WRITER_BEHIND;
    writer->state = WRITER_IDLE;
    writer->has_failed = writer->error != 0;
    if (writer->error)
        report_warning("%s/cluster cannot be written: %s", daemon->config->data,
                       strerror(-writer->error));
    if (is_behind)
        loop__store_cluster_later(daemon);
}

void loop__store_cluster_later(struct daemon *daemon)
{
    struct cluster_writer *writer = &daemon->cluster_writer;
    if (writer->state != WRITER_IDLE) {
        writer->state = WRITER_BEHIND;
        return;
    }
    writer->state = WRITER_BUSY;
    cluster_copy(&writer->cluster, &daemon->cluster);
    writer->stores_before = writer->stores;
    writer->request.data = daemon;
    int error = uv_queue_work(&daemon->loop, &writer->request, store_on_pool, stored);
    assert(!error);
}

int loop__count_start(struct daemon *daemon)
{
    static struct cluster counted;
    cluster_copy(&counted, &daemon->cluster);
    struct cluster_member *self = &counted.members[cluster_index(&daemon->cluster, counted.id)];
    daemon->start_is_counted = true;
    self->starts++;
    /* The time makes the generations of two copies differ. */
    if (daemon->participation.state == PARTICIPATION_COPY_ANNOUNCES)
        self->generation = MAX(self->generation + 1, (uint64_t)clock_wall_ms());
    int error = getrandom(&self->last_start, sizeof self->last_start, 0) < 0 ? -errno : 0;
    if (!error)
        error = loop__store_cluster(daemon, &counted);
    if (error)
        report_warning("%s/cluster cannot be written: %s", daemon->config->data, strerror(-error));
    else
        cluster_copy(&daemon->cluster, &counted);
    return error;
}

void loop__note_own_address(struct daemon *daemon)
{
    struct peer_address listen = {.port = 0};
    struct cluster *cluster = &daemon->cluster;
    char *own = cluster->members[cluster_index(&daemon->cluster, cluster->id)].address;
    if (cluster->address[0]) {
        memcpy(own, cluster->address, sizeof cluster->address);
        return;
    }
    peer_address_parse(cluster->listen, &listen, NULL, 0);
    if (peer_address_is_any(&listen))
        peers_guess_host(&listen);
    peer_address_format(&listen, own);
}
