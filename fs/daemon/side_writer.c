/* See side_writer.h. */
#include "side_writer.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "fs/base/exit_codes.h"
#include "fs/os/report.h"
#include "fs/os/worker.h"
#include "promises_file.h"
#include "removals_file.h"

enum { GROWTH_ACTIONS = 16 };

struct batch {
    struct node_action *actions;
    size_t count;
    uint64_t last_promise; /* the value of `promises_queued` after its last promise; 0: none */
    bool lacks_promise;    /* one did not fit, so the file has to go */
    bool lacks_removal;    /* one did not fit, or could not be written */
    int promise_error;
};

struct side_writer {
    struct worker *worker;
    int directory;
    const char *data;
    struct node_edge_counts *counts;
    void (*written)(void *context);
    void *context;
    struct batch queued;
    struct batch writing; /* the thread owns this while `is_writing` */
    bool has_queued;
    bool is_writing;
};

/* Leaves the batch without actions, so that a second call writes nothing twice. */
static void write_batch(int directory, struct batch *batch)
{
    for (size_t i = 0; i < batch->count && !batch->promise_error; i++) {
        const struct node_action *action = &batch->actions[i];
        if (action->type == NODE_ACTION_PROMISE)
            batch->promise_error = promises_note(directory, action);
        else if (action->type == NODE_ACTION_FORGET_PROMISES)
            promises_forget(directory);
        else if (action->type == NODE_ACTION_FORGET_REMOVALS)
            removals_forget(directory);
        else if (!removals_note(directory, &action->removal))
            batch->lacks_removal = true;
    }
    if (batch->lacks_promise && !batch->promise_error)
        batch->promise_error = promises_protect_all(directory);
    free(batch->actions);
    batch->actions = NULL;
    batch->count = 0;
}

static void work(void *context)
{
    struct side_writer *self = context;
    write_batch(self->directory, &self->writing);
}

static void begin(struct side_writer *self)
{
    if (self->is_writing || !self->has_queued)
        return;
    self->writing = self->queued;
    self->queued = (struct batch){.actions = NULL};
    self->has_queued = false;
    self->is_writing = true;
    worker_begin(self->worker);
}

/* Exits if a promise cannot be recorded, because the next daemon could then end the claim before
 * the promised lease has run out. */
static void done(void *context)
{
    struct side_writer *self = context;
    const struct batch batch = self->writing;

    if (batch.promise_error) {
        report_error("%s/promises can be neither written nor removed: %s", self->data,
                     strerror(-batch.promise_error));
        report_finish();
        _exit(EXIT_FAILED);
    }
    if (batch.lacks_removal)
        report_error("%s/removals cannot be written: a removed lockfile may stay after a restart",
                     self->data);
    self->is_writing = false;
    begin(self);
    if (batch.last_promise) {
        self->counts->promises_written = batch.last_promise;
        self->written(self->context);
    }
}

int side_writer_open(uv_loop_t *loop, int directory, const char *data,
                     struct node_edge_counts *counts, void (*written)(void *context), void *context,
                     struct side_writer **ret_writer)
{
    struct side_writer *self = malloc(sizeof *self);
    if (!self)
        return -ENOMEM;
    *self = (struct side_writer){.directory = directory,
                                 .data = data,
                                 .counts = counts,
                                 .written = written,
                                 .context = context};
    const int error = worker_open(loop, work, done, self, &self->worker);
    if (error)
        free(self);
    else
        *ret_writer = self;
    return error;
}

static bool append(struct batch *batch, const struct node_action *action)
{
    if (batch->count == LIMIT_SIDE_WRITES)
        return false;
    if (batch->count % GROWTH_ACTIONS == 0) {
        struct node_action *actions =
            reallocarray(batch->actions, batch->count + GROWTH_ACTIONS, sizeof *actions);
        if (!actions)
            return false;
        batch->actions = actions;
    }
    batch->actions[batch->count++] = *action;
    return true;
}

void side_writer_add(struct side_writer *self, const struct node_action *action)
{
    struct batch *batch = &self->queued;
    const bool fits = append(batch, action);

    if (action->type == NODE_ACTION_PROMISE) {
        batch->last_promise = ++self->counts->promises_queued;
        batch->lacks_promise |= !fits;
    } else if (action->type == NODE_ACTION_NOTE_REMOVAL) {
        batch->lacks_removal |= !fits;
    }
    self->has_queued = true;
    begin(self);
}

bool side_writer_is_busy(const struct side_writer *self)
{
    return self && self->is_writing;
}

void side_writer_close(struct side_writer *self)
{
    if (!self)
        return;
    worker_close(self->worker);
    write_batch(self->directory, &self->writing); /* the thread may not have begun it */
    write_batch(self->directory, &self->queued);
    free(self);
}
