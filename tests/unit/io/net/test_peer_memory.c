/*
 * Tests that a node closes a connection for which it cannot allocate memory, and accepts
 * connections again once memory is available.
 */
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "tests/lib/peer_rig.h"
#include "tests/lib/tap.h"

enum { CALLERS = 5 };

static bool is_out_of_memory;

/* The linker puts the first in the place of calloc(), and calls that the second. */
void *__wrap_calloc(size_t count, size_t size); /* NOLINT(bugprone-reserved-identifier) */
void *__real_calloc(size_t count, size_t size); /* NOLINT(bugprone-reserved-identifier) */

void *__wrap_calloc(size_t count, size_t size) /* NOLINT(bugprone-reserved-identifier) */
{
    return is_out_of_memory ? NULL : __real_calloc(count, size);
}

static bool has_ended(int file)
{
    char bytes[LIMIT_PEER_HELLO_BYTES];
    size_t len = 0;
    return rig_read(file, bytes, sizeof bytes, &len);
}

static void test_accept(struct rig_node *node, uint16_t port)
{
    int callers[CALLERS];
    is_out_of_memory = true;
    for (int i = 0; i < CALLERS; i++)
        callers[i] = rig_connect(port);
    for (int i = 0; i < CALLERS; i++) {
        tap_ok(rig_until(has_ended(callers[i])), "connection %d is closed while memory is short",
               i);
        close(callers[i]);
    }
    is_out_of_memory = false;
    tap_equal(rig_counts(node).accepted, 0, "no connection is accepted while memory is short");
    const int late = rig_connect(port);
    tap_ok(rig_until(rig_counts(node).accepted == 1),
           "a connection is accepted when there is memory again");
    close(late);
}

static void test_close(struct rig_node *node, uint16_t port)
{
    is_out_of_memory = true;
    const int first = rig_connect(port);
    const int second = rig_connect(port);
    uv_run(rig_loop(), UV_RUN_NOWAIT);
    peer_rig_close(node);
    is_out_of_memory = false;
    tap_ok(rig_end(), "the node can be closed while memory is short");
    close(first);
    close(second);
}

int main(void)
{
    static struct rig_node node;
    uint16_t port;
    rig_ports(&port, 1);
    if (peer_rig_open(&node, 1, &port, 1))
        abort();
    test_accept(&node, port);
    test_close(&node, port);
    return tap_done();
}
