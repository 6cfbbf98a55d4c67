/*
 * The two programs on each simulated machine: one that takes a lock repeatedly, and the operator's
 * tool.
 *
 * At each grant, the oracles check that no other machine considers the lock held (promises B1 and
 * B3). The token must be new, and larger than all tokens reported before the request (promise B2).
 */
#include <errno.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "daemons.h"
#include "tests/lib/span_of.h"

static const char *const lock_names[LOCKS] = {"a", "b"};

static struct process process_of(uint32_t pid)
{
    return (struct process){.pid = pid, .start = pid, .comm = "caller"};
}

static void ask(struct host *host, enum slot slot, struct node_request request)
{
    request.slot = slot;
    request.process = process_of(slot == SLOT_CALLER ? host->run.caller.pid : 1);
    host->run.has_reply[slot] = false;
    host_step(host, &(struct node_event){.type = NODE_EVENT_REQUEST, .request = request});
    membership_do_task(host->run.membership);
}

static const struct node_reply *ask_at_once(struct host *host, struct node_request request)
{
    ask(host, SLOT_AT_ONCE, request);
    return &host->run.replies[SLOT_AT_ONCE];
}

/* Oracles */

static bool holds(const struct host *host, unsigned lock)
{
    const struct taker *caller = &host->run.caller;

    return caller->state >= CALLER_ASKS_TOKEN && caller->lock == lock &&
           node_inspect_held_ms(host->base.node, caller->handle) >
               host_now_ms(host) - host->run.step_ms;
}

/* A quorum of an abandoned cluster grants locks until it meets the recovered one, as `lockfs
 * recover` warns. */
static bool are_split(const struct host *host, const struct host *other)
{
    return host_is_abandoned(host) != host_is_abandoned(other) &&
           host->sim->now_us < host->sim->site->old.leases_end_us;
}

static void check_exclusion(const struct host *host)
{
    EACH_HOST (other, host->sim)
        require(host,
                other == host || are_split(host, other) ||
                    assumed(host->sim, !holds(other, host->run.caller.lock)),
                "grants a lock that machine %" PRIu64 " holds", other->server->id);
}

static void check_token(struct host *host, uint64_t token)
{
    struct cluster_history *history = host_history(host);

    if (host->run.is_dying)
        return;
    trace_say(host->sim, host->server, "grants lock %llu with token %llu", host->run.caller.lock,
              token, 0);
    require(host, assumed(host->sim, token > host->run.caller.floor),
            "grants token %" PRIu64 " after %" PRIu64, token, host->run.caller.floor);
    for (size_t i = 0; i < history->tokens_count && token <= history->token; i++)
        require(host, assumed(host->sim, token != history->tokens[i]),
                "grants token %" PRIu64 " again", token);
    history->tokens = sim_grow(history->tokens, &history->tokens_capacity,
                               history->tokens_count + 1, sizeof(*history->tokens));
    history->tokens[history->tokens_count++] = token;
    if (token > history->token)
        history->token = token;
    host->served_us = host->sim->now_us;
    host->sim->stats->grants++;
}

void callers_take_reply(struct host *host, const struct node_reply *reply)
{
    if (reply->slot == NODE_NO_SLOT)
        return;
    host->run.replies[reply->slot] = *reply;
    host->run.has_reply[reply->slot] = true;
    if (reply->slot != SLOT_CALLER || reply->type == NODE_REPLY_ERROR)
        return;
    if (host->run.caller.state == CALLER_WAITS)
        check_exclusion(host);
    else if (host->run.caller.state == CALLER_ASKS_TOKEN)
        check_token(host, reply->number);
}

/* The locking program */

static void rest(struct host *host)
{
    struct taker *caller = &host->run.caller;
    const bool is_open = caller->state >= CALLER_WAITS;

    caller->state = CALLER_RESTS;
    caller->due_ms =
        host_now_ms(host) + rng_skewed(&host->sim->rng, 10, host->sim->plan.call_us / 1000);
    if (!is_open)
        return;
    ask_at_once(host, (struct node_request){
                          .op = NODE_OP_RELEASE, .inode = caller->inode, .handle = caller->handle});
    host_step(host, &(struct node_event){.type = NODE_EVENT_PROCESS_ENDED,
                                         .process_ended = process_of(caller->pid)});
}

static void open_file(struct host *host)
{
    struct taker *caller = &host->run.caller;

    caller->state = CALLER_OPENS;
    ask(host, SLOT_CALLER,
        (struct node_request){.op = NODE_OP_CREATE,
                              .inode = caller->directories[caller->lock],
                              .name = span_of("file"),
                              .mode = 0644,
                              .open.write = true});
}

static void begin(struct host *host)
{
    struct taker *caller = &host->run.caller;

    caller->due_ms = NEVER;
    caller->pid = 2 + (uint32_t)rng_below(&host->sim->rng, 4000000);
    caller->lock = (unsigned)rng_below(&host->sim->rng, LOCKS);
    if (caller->directories[caller->lock] != 0) {
        open_file(host);
        return;
    }
    caller->state = CALLER_MAKES_LOCK;
    ask(host, SLOT_CALLER,
        (struct node_request){.op = NODE_OP_MKDIR,
                              .inode = NODE_ROOT_INODE,
                              .name = span_of(lock_names[caller->lock]),
                              .mode = 0777});
}

/* Returns how long to hold a lock. Some claims last longer than a lease, so that faults hit
 * them. */
static uint64_t draw_hold_ms(struct sim *sim)
{
    return rng_skewed(&sim->rng, 1,
                      !sim->recovering && rng_below(&sim->rng, 6) == 0 ? 3 * sim->plan.ttl_ms
                                                                       : 300);
}

static void take_result(struct host *host, const struct node_reply *reply)
{
    struct taker *caller = &host->run.caller;

    if (reply->type == NODE_REPLY_ERROR && reply->error != -EEXIST) {
        trace_say(host->sim, host->server, "its caller gets the error %llu in state %llu",
                  (uint64_t)-reply->error, caller->state, 0);
        caller->directories[caller->lock] = 0;
        rest(host);
        return;
    }
    switch (caller->state) {
    case CALLER_MAKES_LOCK:
        caller->state = CALLER_LOOKS_UP;
        ask(host, SLOT_CALLER,
            (struct node_request){.op = NODE_OP_LOOKUP,
                                  .inode = NODE_ROOT_INODE,
                                  .name = span_of(lock_names[caller->lock])});
        break;
    case CALLER_LOOKS_UP:
        caller->directories[caller->lock] = reply->inode;
        open_file(host);
        break;
    case CALLER_OPENS:
        caller->state = CALLER_WAITS;
        caller->inode = reply->inode;
        caller->handle = reply->handle;
        caller->floor = host_history(host)->token;
        ask(host, SLOT_CALLER,
            (struct node_request){.op = NODE_OP_FLOCK,
                                  .inode = caller->inode,
                                  .handle = caller->handle,
                                  .flock = {NODE_FLOCK_EXCLUSIVE, true}});
        break;
    case CALLER_WAITS:
        caller->state = CALLER_ASKS_TOKEN;
        ask(host, SLOT_CALLER,
            (struct node_request){
                .op = NODE_OP_IOC_TOKEN, .inode = caller->inode, .handle = caller->handle});
        break;
    default:
        caller->state = CALLER_HOLDS;
        caller->due_ms = host_now_ms(host) + draw_hold_ms(host->sim);
        break;
    }
}

/* The operator's tool */

bool callers_order(struct host *host, const char *format, ...)
{
    va_list arguments;

    if (!host_serves(host) || host->run.order[0])
        return false;
    va_start(arguments, format);
    vsnprintf(host->run.order, sizeof(host->run.order), format, arguments);
    va_end(arguments);
    server_post(host->server, (struct item){.type = ITEM_NONE});
    return true;
}

static uint64_t look_up(struct host *host, uint64_t directory, const char *name)
{
    return ask_at_once(host, (struct node_request){.op = NODE_OP_LOOKUP,
                                                   .inode = directory,
                                                   .name = span_of(name)})
        ->inode;
}

static void write_order(struct host *host)
{
    struct process_state *run = &host->run;

    if (host->sim->options.trace)
        printf("             S%-2u is ordered: %s\n", (unsigned)host->server->id, run->order);
    if (run->order_inode == 0)
        run->order_inode = look_up(host, look_up(host, NODE_ROOT_INODE, ".lockfs"), "members");
    const struct node_reply *opened = ask_at_once(
        host,
        (struct node_request){.op = NODE_OP_OPEN, .inode = run->order_inode, .open.write = true});
    if (opened->type != NODE_REPLY_OPENED) {
        run->order[0] = '\0';
        return;
    }
    run->order_handle = opened->handle;
    run->made_join_token.number = 0;
    ask(host, SLOT_OPERATOR,
        (struct node_request){.op = NODE_OP_WRITE,
                              .inode = run->order_inode,
                              .handle = run->order_handle,
                              .write.data = span_of(run->order)});
}

static bool awaits_answer(struct host *host)
{
    const struct process_state *run = &host->run;

    if (run->replies[SLOT_OPERATOR].type == NODE_REPLY_ERROR)
        return false;
    const struct node_reply *answer =
        ask_at_once(host, (struct node_request){.op = NODE_OP_READ,
                                                .inode = run->order_inode,
                                                .handle = run->order_handle,
                                                .read.size = 1});
    return answer->type == NODE_REPLY_ERROR && answer->error == -EAGAIN;
}

static void finish_order(struct host *host)
{
    struct process_state *run = &host->run;
    struct site *site = host->sim->site;

    if (run->replies[SLOT_OPERATOR].type != NODE_REPLY_ERROR && run->made_join_token.number != 0 &&
        !run->is_dying && !host_is_abandoned(host)) {
        site->join_token = run->made_join_token;
        site->join_token_is_of_learner =
            strstr(run->order, "learner") || strstr(run->order, "ephemeral");
    }
    ask_at_once(host, (struct node_request){.op = NODE_OP_RELEASE,
                                            .inode = run->order_inode,
                                            .handle = run->order_handle});
    run->order[0] = '\0';
    run->order_handle = 0;
    run->has_reply[SLOT_OPERATOR] = false;
}

void callers_continue(struct host *host)
{
    struct process_state *run = &host->run;

    if (node_is_leader(host->base.node))
        oracle_acts(host, NULL);
    if (run->order[0] && run->order_handle == 0)
        write_order(host);
    if (run->has_reply[SLOT_OPERATOR] && !awaits_answer(host))
        finish_order(host);
    if (run->caller.due_ms <= host_now_ms(host)) {
        if (run->caller.state == CALLER_HOLDS)
            rest(host);
        else
            begin(host);
    }
    while (run->has_reply[SLOT_CALLER] && !run->stops) {
        run->has_reply[SLOT_CALLER] = false;
        take_result(host, &run->replies[SLOT_CALLER]);
    }
}
