/*
 * Tests what a node does when it learns that its clock has missed some time, for example because
 * its virtual machine was paused (rule C2).
 */
#include "interleavings.h"

static void tell_pause(struct nodes *nodes, uint32_t at, uint64_t paused_ms)
{
    nodes_event(nodes, at,
                &(struct node_event){.type = NODE_EVENT_TURN_END, .paused_ms = paused_ms});
}

static uint64_t lease_of(struct nodes *nodes, const struct nodes_file *file)
{
    uint64_t left_ms = 0;
    return nodes_lease(nodes, file, &left_ms) == 0 ? left_ms : 0;
}

static void late_confirmation(void)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    struct nodes_file file;
    rows_claim(nodes, N, "web", 7, &file);
    nodes_run(nodes, 20);
    nodes_hold(nodes, A, N, NODES_RENEWED);
    rows_renew(nodes, N, A);
    struct nodes_message *late = nodes_take(nodes, A, N, NODES_RENEWED);
    const uint64_t before_ms = lease_of(nodes, &file);
    tell_pause(nodes, N, NODES_TTL_MS / 2);
    tap_equal(lease_of(nodes, &file), before_ms - NODES_TTL_MS / 2,
              "a pause is taken off the lease");
    nodes_give(nodes, late);
    tap_ok(late && lease_of(nodes, &file) == before_ms - NODES_TTL_MS / 2,
           "a renewal from before the pause extends nothing");
    nodes_let_go_all(nodes);
    nodes_run(nodes, 20);
    tap_ok(lease_of(nodes, &file) > before_ms, "the node renews at once, which restores the lease");
    tell_pause(nodes, N, UINT64_MAX / 4);
    tap_equal(rows_token(nodes, &file), -ESTALE,
              "a pause that is longer than the uptime ends the claim");
    nodes_free(late);
    nodes_close(nodes);
}

static void leader_reads(uint64_t paused_ms)
{
    struct nodes *nodes = rows_begin(NODES_TTL_MS);
    const uint64_t lock = nodes_lock(nodes, A, "l");
    nodes_cut(nodes, A);
    tap_equal(nodes_answer(nodes, A, nodes_ask_lookup(nodes, A, lock, "web")), -ENOENT,
              "a leader that was just cut off reads by its lease");
    tell_pause(nodes, A, paused_ms);
    const uint32_t slot = nodes_ask_lookup(nodes, A, lock, "web");
    nodes_run(nodes, 5);
    tap_equal(nodes_answer(nodes, A, slot), -EINPROGRESS,
              "a leader waits for a majority after a pause of %llu ms",
              (unsigned long long)paused_ms);
    nodes_close(nodes);
}

static void only_voter(void)
{
    struct nodes *nodes = nodes_open(1, 0, NODES_TTL_MS);
    struct nodes_file file;
    nodes_lead(nodes, A);
    nodes_mkdir(nodes, A, "l");
    rows_claim(nodes, A, "web", 7, &file);
    tell_pause(nodes, A, 2 * (uint64_t)NODES_TTL_MS);
    tap_equal(rows_token(nodes, &file), 0, "the only voter loses nothing by a pause");
    nodes_close(nodes);
}

int main(void)
{
    late_confirmation();
    leader_reads(NODES_TTL_MS / 2); /* which its session survives */
    leader_reads(2 * (uint64_t)NODES_TTL_MS);
    only_voter();
    return tap_done();
}
