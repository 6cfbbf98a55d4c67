/*
 * Tests that a leader's timers never scan the whole of a large lock table in one step. SCALE=n in
 * the environment makes the tables n times as large. The CPU time of the most expensive step is
 * printed.
 */
#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/param.h>
#include <time.h>

#include "tests/lib/node_fixture.h"
#include "tests/lib/tap.h"

enum { TTL_MS = 10000, DELAY_MS = 600 * 1000, DEAD = 2, INCARNATION = 7 };

static struct timed_node {
    void *memory;
    struct node *node;
    uint64_t seqs[LIMIT_NODES];
    uint64_t now_ms, timer_ms;
    uint64_t write, durable;
    uint64_t inode; /* of the last reply */
    struct {
        uint64_t entries;
        uint64_t work; /* apart from applying commands */
        clock_t time;
    } most; /* of one step */
} the;

static void sink(void *context, const struct node_action *action)
{
    (void)context;
    assert(action->type != NODE_ACTION_FAILED);
    if (action->type == NODE_ACTION_PERSIST_STATE)
        the.write = action->persist_state.write;
    else if (action->type == NODE_ACTION_PERSIST_ENTRY)
        the.write = action->persist_entry.write;
    else if (action->type == NODE_ACTION_TIMER)
        the.timer_ms = action->timer.at_ms;
    else if (action->type == NODE_ACTION_REPLY)
        the.inode = action->reply.inode;
}

static uint64_t own_work(void)
{
    return lock_table_work(node_table(the.node)) - node_applied_work(the.node);
}

static void step(struct node_event event)
{
    const uint64_t write = the.write;
    const uint64_t work = own_work();
    const clock_t began = clock();
    event.now_ms = the.now_ms;
    event.log_room = event.snapshot_room = UINT64_MAX / 2;
    node_step(the.node, &event, sink, NULL);
    const clock_t time = clock() - began;
    the.most.time = MAX(the.most.time, time);
    the.most.work = MAX(the.most.work, own_work() - work);
    the.most.entries = MAX(the.most.entries, the.write - write);
}

static void run(uint64_t ms)
{
    const uint64_t end_ms = the.now_ms + ms;
    while (the.now_ms < end_ms) {
        if (the.durable < the.write) {
            the.durable = the.write;
            step((struct node_event){.type = NODE_EVENT_PERSISTED, .persisted = {the.durable}});
        } else {
            the.now_ms = MIN(end_ms, MAX(the.now_ms + 1, the.timer_ms));
            step((struct node_event){.type = NODE_EVENT_TIMER});
        }
    }
}

static void ignore(void *context, const struct effect *effect)
{
    (void)context;
    (void)effect;
}

/* Changes the table with which the node will start. Node 0 stands for a leader. */
static struct command_result apply(uint64_t node, struct command command)
{
    command.node = node;
    command.incarnation = INCARNATION;
    command.seq = the.seqs[node]++;
    const struct command_result result =
        lock_table_apply(node_first_table(the.node), &command, ignore, NULL);
    assert(!result.error);
    return result;
}

/* The node will be the only voter, and will never receive anything from `dead` other nodes. */
static void begin(uint32_t dead)
{
    const struct node_config config = {
        .id = 1, .incarnation = 1, .ttl_ms = TTL_MS, .op_timeout_ms = 5000, .version = "test"};
    the = (struct timed_node){.memory = fixture_memory(node_size(&node_limits_default)),
                              .now_ms = 1000};
    the.node = node_init(the.memory, &node_limits_default, &config);
    for (uint32_t i = 0; i < dead; i++)
        apply(DEAD + i, (struct command){.type = COMMAND_INCARNATION});
}

static void end(const char *what, uint32_t count)
{
    printf("# %u %s: %ld us, work %lu\n", count, what, (long)the.most.time,
           (unsigned long)the.most.work);
    tap_ok(the.most.work <= 32 * LIMIT_TIMER_STEPS, "a step examines only some of the %s", what);
    tap_ok(the.most.entries <= 2 * LIMIT_TIMER_ENTRIES, "few entries are logged at a time for %s",
           what);
    munmap(the.memory, node_size(&node_limits_default));
}

static struct span name_of(uint32_t number)
{
    static char name[32];
    return (struct span){name, (size_t)snprintf(name, sizeof name, "%u.lock", number)};
}

static struct lock_table_counts counts(void)
{
    const struct lock_table_counts counts = lock_table_get_counts(node_table(the.node));
    return counts;
}

static uint64_t make_lock(uint32_t ttl_ms, uint32_t delay_ms)
{
    const uint64_t lock = apply(DEAD, (struct command){.type = COMMAND_MKDIR,
                                                       .lock = LOCK_TABLE_ROOT,
                                                       .name = name_of(ttl_ms)})
                              .lock;
    apply(DEAD,
          (struct command){.type = COMMAND_SET_LOCK,
                           .lock = lock,
                           .set = {.attributes = ATTRIBUTE_LIMIT | ATTRIBUTE_TTL | ATTRIBUTE_DELAY,
                                   .ttl_ms = ttl_ms,
                                   .delay_ms = delay_ms}});
    return lock;
}

static uint64_t claim(uint64_t node, uint64_t lock, uint32_t number)
{
    return apply(node, (struct command){.type = COMMAND_ACQUIRE,
                                        .lock = lock,
                                        .name = name_of(number),
                                        .handle = number + 1,
                                        .claim = {.kind = CLAIM_FLOCK, .mode = CLAIM_EXCLUSIVE}})
        .token;
}

/* The claims that expire first lie behind as many others. */
static void test_claims(uint32_t count, uint32_t dead)
{
    begin(dead);
    const uint64_t locks[] = {make_lock(3 * TTL_MS, 0), make_lock(TTL_MS, 0)};
    for (uint32_t i = 0; i < count; i++)
        claim(DEAD + i % dead, locks[i >= count / 2], i);
    step((struct node_event){.type = NODE_EVENT_START});
    run(TTL_MS);
    tap_equal(counts().claims, count, "none of many claims expires early");
    run(TTL_MS / 2);
    tap_equal(counts().claims, count / 2, "many claims expire, and those with a longer TTL stay");
    run(2 * TTL_MS);
    tap_equal(counts().claims, 0, "the claims with the longer TTL expire, too");
    end(dead == 1 ? "claims of one node" : "claims of many nodes", count);
}

static void test_lockfiles(uint32_t count, uint32_t dead)
{
    begin(dead);
    apply(0, (struct command){.type = COMMAND_CREATE_DEFAULT_DIRECTORY, .name = {"files", 5}});
    for (uint32_t i = 0; i < count; i++)
        apply(DEAD + i % dead, (struct command){.type = COMMAND_FILE_CREATE,
                                                .inode = LOCK_TABLE_ROOT,
                                                .name = name_of(i),
                                                .file = {.type = FILE_PLAIN, .exclusive = true}});
    const uint32_t files = counts().files;
    step((struct node_event){.type = NODE_EVENT_START});
    run(TTL_MS + LIMIT_LOCKFILE_GRACE_MS);
    tap_equal(counts().files, files, "none of many lockfiles expires early");
    run(3 * TTL_MS);
    tap_equal(counts().files, files - count, "many lockfiles expire");
    end(dead == 1 ? "lockfiles of one node" : "lockfiles of many nodes", count);
}

static void test_delays(uint32_t count)
{
    begin(1);
    const uint64_t lock = make_lock(TTL_MS, DELAY_MS);
    for (uint32_t i = 0; i < count; i++)
        apply(0, (struct command){.type = COMMAND_EXPIRE_CLAIM,
                                  .token = claim(DEAD, lock, i),
                                  .session = {.node = DEAD, .incarnation = INCARNATION}});
    step((struct node_event){.type = NODE_EVENT_START});
    run(DELAY_MS);
    tap_equal(counts().delays, count, "a new leader ends none of many delays early");
    run(TTL_MS);
    tap_equal(counts().delays, 0, "a new leader ends many delays");
    end("delays", count);
}

static void ask(struct node_request request)
{
    step((struct node_event){.type = NODE_EVENT_REQUEST, .request = request});
    run(1);
}

/* All holders must learn of a lapse in one step (promise B3), so LIMIT_HANDLES bounds its work. */
static void test_lapse(uint32_t count)
{
    begin(1);
    make_lock(TTL_MS, 0);
    step((struct node_event){.type = NODE_EVENT_START});
    run(TTL_MS);
    ask((struct node_request){
        .op = NODE_OP_LOOKUP, .inode = NODE_ROOT_INODE, .name = name_of(TTL_MS)});
    const uint64_t lock = the.inode;
    for (uint32_t i = 0; i < count; i++)
        ask((struct node_request){.op = NODE_OP_CREATE,
                                  .inode = lock,
                                  .name = name_of(i),
                                  .process.pid = 100,
                                  .open.exclusive = true});
    tap_equal(counts().claims, count, "a node renews its lease for many open files");
    printf("# renewals: %ld us\n", (long)the.most.time);
    the.now_ms += TTL_MS;
    run(2 * TTL_MS);
    tap_equal(counts().claims, 0, "many claims end after a lapse");
    printf("# lapse of %u claims: %ld us\n", count, (long)the.most.time);
    munmap(the.memory, node_size(&node_limits_default));
}

int main(void)
{
    const char *scale = getenv("SCALE");
    const uint32_t count = 100 * 1000 * (scale ? (uint32_t)strtoul(scale, NULL, 10) : 1);
    test_claims(count, 1);
    test_claims(count, 1000);
    test_lockfiles(count / 5, 1);
    test_lockfiles(count / 5, 200);
    test_delays(count);
    test_lapse(MIN(count / 10, LIMIT_HANDLES));
    return tap_done();
}
