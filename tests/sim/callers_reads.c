/*
 * Reads of whether a file exists, whose results go to the linearizability checker: lookups, and
 * listings and control files of the root.
 */
#include <errno.h>
#include <inttypes.h>

#include "node_kind.h"

static const struct caller_request no_ask = {.file = -1, .job = -1, .claim = -1, .read = -1};

static void renew(struct sim *sim, struct observed *observed)
{
    struct world *world = world_of(sim);

    sim->stats->observed_files += observed->number != 0;
    sim->stats->observed_files_skipped += observed->linear.skipped;
    observed->number = ++world->observed_made;
    linear_begin(&observed->linear);
}

unsigned callers_draw_observed(struct server *server, struct place *ret_place)
{
    const unsigned at = (unsigned)callers_draw(server, WORLD_OBSERVED);
    struct observed *observed = &world_of(server->sim)->observed[at];

    if (observed->number == 0 || observed->linear.over)
        renew(server->sim, observed);
    *ret_place = (struct place){.name = PLACE_OBSERVED | observed->number};
    return at;
}

bool callers_begin_read(struct server *server, struct caller_request *asked, unsigned observed,
                        uint64_t number)
{
    struct observed *of = &world_of(server->sim)->observed[observed];

    if (of->number != number)
        return false;
    asked->observed = observed;
    asked->observed_number = number;
    asked->place = (struct place){.name = PLACE_OBSERVED | number};
    asked->read = linear_begin_read(&of->linear, server->id);
    server->sim->stats->file_reads += asked->read >= 0;
    return asked->read >= 0;
}

static void look_up(struct server *server, unsigned at, const struct place *place)
{
    struct node_request request = {
        .op = NODE_OP_LOOKUP, .process = callers_process(server, 1), .inode = NODE_ROOT_INODE};
    struct caller_request asked = no_ask;
    struct name name = {.text = ""};

    if (!callers_begin_read(server, &asked, at, place->name & ~PLACE_OBSERVED))
        return;
    callers_file_name(&name, place);
    request.name = name.span;
    if (callers_send(server, &asked, &request) == 0)
        callers_cancel_read(server, &asked);
}

void callers_observe(struct server *server)
{
    struct node_callers *callers = callers_of(server);
    struct caller_file file = {.kind = CLAIM_CREATE, .pid = 1, .claim = -1};

    file.observed = callers_draw_observed(server, &file.place);
    file.observed_number = file.place.name & ~PLACE_OBSERVED;
    if (callers_draw(server, 2) == 0) {
        look_up(server, file.observed, &file.place);
        return;
    }
    for (int i = 0; i < CALLERS_FILES; i++) {
        if (callers->files[i].used && callers->files[i].place.name == file.place.name) {
            if (callers->files[i].slot == 0 && callers_draw(server, 2) == 0)
                callers_close(server, &callers->files[i]);
            return;
        }
    }
    callers_create(server, file, NODE_ROOT_INODE);
}

/* A request in flight may gain and lose its claim unnoticed if its node is paused, if it was
 * interrupted, or if it has waited for long. Tells the checker about such requests. */
void callers_doubt_asks(struct sim *sim, const struct caller_request *than)
{
    struct observed *observed = &world_of(sim)->observed[than->observed];

    for (unsigned slot = 0; slot < SIM_SERVERS_MAX; slot++) {
        struct server *server = &sim->servers[slot];
        if (server->state != SERVER_UP)
            continue;
        for (unsigned i = 1; i < CALLERS_SLOTS; i++) {
            const struct caller_request *ask = &callers_of(server)->asks[i];
            if (ask->used && ask->claim >= 0 && ask->observed == than->observed &&
                ask->observed_number == than->observed_number &&
                (!node_kind_can_be_asked(server) || ask->interrupted ||
                 sim->now_us - ask->began_us > 300 * (uint64_t)sim->plan.ttl_ms))
                linear_ends(&observed->linear, ask->claim, false);
        }
    }
}

void callers_check_linear(struct server *server, const struct caller_request *asked, bool good)
{
    if (!good)
        sim_fail(server->sim, SIM_SAFETY,
                 "what is told of g%" PRIu64 " by server %" PRIu64
                 " cannot have been so, whatever came first (operation %d)",
                 asked->observed_number, server->id, (int)asked->op);
}

void callers_cancel_read(struct server *server, const struct caller_request *asked)
{
    struct linear *linear = callers_linear(server, asked->observed, asked->observed_number);

    if (linear != NULL)
        linear_not_seen(linear, asked->read);
}

void callers_end_read(struct server *server, const struct caller_request *asked, bool present)
{
    struct linear *linear = callers_linear(server, asked->observed, asked->observed_number);

    if (linear == NULL)
        return;
    server->sim->stats->file_reads_checked++;
    callers_doubt_asks(server->sim, asked);
    oracle_place(server->sim, &asked->place);
    trace_say(server->sim, server, "  . g%llu is there: %llu", asked->observed_number, present, 0);
    callers_check_linear(server, asked, linear_seen(linear, asked->read, present));
}

void callers_observe_reply(struct server *server, const struct caller_request *asked,
                           const struct node_reply *reply)
{
    const int error = callers_error(reply);

    if (error == 0)
        callers_forget_inode(server, reply->inode);
    if (error != 0 && error != -ENOENT)
        callers_cancel_read(server, asked);
    else
        callers_end_read(server, asked, error == 0);
}
