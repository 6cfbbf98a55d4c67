/*
 * Tests the commands that create a join token or change a node's address: which addresses they
 * accept, which port they open, and how they fail (fs/membership/operator_commands.c).
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "tests/lib/membership_fixture.h"
#include "tests/lib/tap.h"

static bool succeeds(struct machine *machine, struct node_member_task task, const char *address)
{
    task.address = (struct span){address, strlen(address)};
    machine_do_task(machine, task);
    machine_end_turn(machine);
    return machine->run.task == TASK_DONE;
}

static bool invites(struct machine *machine, const char *address)
{
    return succeeds(machine, (struct node_member_task){.type = MEMBER_TASK_INVITE, .number = 3},
                    address);
}

static bool moves(struct machine *machine, uint64_t id, const char *address)
{
    return succeeds(machine, (struct node_member_task){.type = MEMBER_TASK_MOVE, .number = id},
                    address);
}

static bool answers(const struct machine *machine, const char *words)
{
    return strstr(machine->run.answer, words) != NULL;
}

/* Starts a first node without a port, on a site of its own. */
static struct machine *start_alone(const char *address_option)
{
    struct machine *machine = site_open(1, 0, 0)->machines[1];
    machine->file.listen[0] = '\0';
    snprintf(machine->file.address, sizeof machine->file.address, "%s", address_option);
    machine_start(machine);
    return machine;
}

/* The host's own address is 10.9.9.9. */
static const struct {
    const char *label;
    const char *address_option;
    const char *given;
    const char *listens;
    const char *own_address;
    const char *hosts; /* in the join token */
} first_join_tokens[] = {
    {"without an address the port is opened to the network", "", "", "0.0.0.0:7101",
     "10.9.9.9:7101", "10.9.9.9 "},
    {"an address without a port gets the usual one", "", "10.0.0.7", "0.0.0.0:7101",
     "10.0.0.7:7101", "10.0.0.7 "},
    {"an IPv6 address opens an IPv6 port", "", "[2001:db8::7]:9", "[::]:9", "[2001:db8::7]:9",
     "2001:db8::7 "},
    {"a loopback address opens no port to the network", "", "127.0.0.1:9", "127.0.0.1:9",
     "127.0.0.1:9", "127.0.0.1 "},
    {"localhost opens no port to the network", "", "localhost:9", "localhost:9", "localhost:9",
     "localhost localhost "},
    {"a name is put first, and does not become the address of this node", "", "locks:9",
     "0.0.0.0:9", "10.9.9.9:9", "locks 10.9.9.9 "},
    {"--address chooses the port", "127.0.0.1:9", "", "127.0.0.1:9", "127.0.0.1:9", "127.0.0.1 "},
};

static void guess_ipv6(struct peer_address *address)
{
    strcpy(address->host, "2001:db8::9");
}

static void test_first_join_token(void)
{
    for (size_t i = 0; i < sizeof first_join_tokens / sizeof *first_join_tokens; i++) {
        struct machine *machine = start_alone(first_join_tokens[i].address_option);
        tap_ok(invites(machine, first_join_tokens[i].given) &&
                   strcmp(machine->file.listen, first_join_tokens[i].listens) == 0 &&
                   strcmp(machine->file.members[0].address, first_join_tokens[i].own_address) ==
                       0 &&
                   strcmp(machine->run.answer, first_join_tokens[i].hosts) == 0,
               "%s", first_join_tokens[i].label);
        site_close(machine->site);
    }
    for (int has_name = 0; has_name <= 1; has_name++) {
        struct machine *machine = start_alone("");
        machine->io.guess_host = guess_ipv6;
        tap_ok(invites(machine, has_name ? "locks" : "") &&
                   strcmp(machine->file.listen, "[::]:7101") == 0,
               "a host that has only IPv6 opens an IPv6 port for %s",
               has_name ? "a name" : "a join token without an address");
        site_close(machine->site);
    }
}

static int refuse_open(void *context, const struct peers_options *options, char *message,
                       size_t size, struct peers **ret_peers)
{
    (void)context;
    (void)options;
    (void)ret_peers;
    snprintf(message, size, "the port is taken");
    return -EADDRINUSE;
}

static bool refuse_signature(void *context, struct join_token *join_token,
                             const struct peer_key *key, char ret_text[JOIN_TOKEN_BYTES])
{
    (void)context;
    (void)join_token;
    (void)key;
    ret_text[0] = '\0';
    return false;
}

static void test_failed_join_tokens(void)
{
    static const char *const unusable[] = {"a b:7", "10.0.0.7:0", "0.0.0.0:7", "[::]:7"};
    struct machine *machine = start_alone("");
    const struct cluster *cluster = machine_cluster(machine);
    const struct membership_io usual = machine->io;
    for (size_t i = 0; i < sizeof unusable / sizeof *unusable; i++)
        tap_ok(!invites(machine, unusable[i]) && !cluster->listen[0] && !cluster->address[0] &&
                   answers(machine, i ? "nobody can connect" : "is not a valid address"),
               "a join token to %s is refused", unusable[i]);
    machine->io.open = refuse_open;
    tap_ok(!invites(machine, "10.0.0.7") && answers(machine, "the port is taken") &&
               !cluster->listen[0] && !cluster->address[0] && !machine->stores,
           "a port that cannot be opened is forgotten, and there is no join token");
    machine->io = usual;
    machine->io.write_join_token = refuse_signature;
    tap_ok(!invites(machine, "") && answers(machine, "cannot create a join token"),
           "a join token that cannot be signed is not made");
    machine->store_error = -ENOSPC;
    tap_ok(!invites(machine, "") && answers(machine, "No space left"),
           "no join token is made unless the port is stored");
    site_close(machine->site);
}

static void test_later_join_tokens(void)
{
    struct machine *machine = start_alone("10.0.0.7:9");
    invites(machine, "");
    tap_ok(invites(machine, "10.0.0.8") && strcmp(machine->file.address, "10.0.0.8:9") == 0,
           "an address without a port gets the one that is open");
    site_close(machine->site);

    struct site *site = site_open(3, 1, 0);
    machine = site->machines[2];
    machine_start(machine);
    tap_ok(invites(machine, "") && strcmp(machine->run.answer, "10.0.0.2 10.0.0.1 10.0.0.3 ") == 0,
           "a join token names its creator and then the other voters");
    site_close(site);
}

static void test_moves(void)
{
    struct site *site = site_open_running(3, 0, 1);
    struct machine *machine = site->machines[1];
    tap_ok(!moves(machine, 1, "10.0.0.7:9"), "a node does not move itself");
    tap_ok(!moves(machine, 9, "10.0.0.7:9"), "a node that is no member is not moved");
    tap_ok(!moves(machine, 4, "10.0.0.7:9"), "a learner is not moved");
    tap_ok(!moves(machine, 2, ""), "a move needs an address");
    tap_ok(!moves(machine, 2, "10.0.0.7"), "a move needs a port");
    tap_ok(moves(machine, 2, "10.0.0.7:9") &&
               strcmp(machine_stored(machine, 2)->address, "10.0.0.7:9") == 0 &&
               !machine->file.address[0],
           "a move stores the new address of the member");
    site_close(site);
}

int main(void)
{
    test_first_join_token();
    test_failed_join_tokens();
    test_later_join_tokens();
    test_moves();
    return tap_done();
}
