/* Tests the parsing of node addresses, and the reasons given for invalid ones. */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "fs/membership/peer_address.h"
#include "tests/lib/tap.h"

static const struct {
    const char *text;
    const char *host;
    uint16_t port;
} good[] = {
    {"127.0.0.1:7000", "127.0.0.1", 7000},
    {"127.255.0.3:1", "127.255.0.3", 1},
    {"128.0.0.1:65535", "128.0.0.1", 65535},
    {"0.0.0.0:0", "0.0.0.0", 0},
    {"localhost:07", "localhost", 7},
    {"LocalHost:7", "LocalHost", 7},
    {"localhost.example:7", "localhost.example", 7},
    {"web-1.example.com.:7000", "web-1.example.com.", 7000},
    {"a_b:7", "a_b", 7},
    {"3com:7", "3com", 7},
    {"node1:7", "node1", 7},
    {"[::1]:7000", "::1", 7000},
    {"[0:0:0:0:0:0:0:1]:7000", "0:0:0:0:0:0:0:1", 7000},
    {"[::]:7000", "::", 7000},
    {"[::ffff:127.0.0.1]:7", "::ffff:127.0.0.1", 7},
    {"[::ffff:10.0.0.1]:7", "::ffff:10.0.0.1", 7},
    {"[2001:db8::2]:7", "2001:db8::2", 7},
    {"[fe80::1%eth0]:7", "fe80::1%eth0", 7},
    {"[fe80::1%br-0.1]:7", "fe80::1%br-0.1", 7},
    {"a.1b:7", "a.1b", 7},
    {"1.2.3.4a:7", "1.2.3.4a", 7},
};

static const char *const bad[] = {
    "", ":", ":7", "a", "a:", "127.0.0.1", "127.0.0.1:", "127.0.0.1:x", "127.0.0.1:-1",
    "127.0.0.1:+1", "127.0.0.1: 1", "127.0.0.1:1 ", " 127.0.0.1:1", "127.0.0.1:65536",
    "127.0.0.1:000001", "127.0.0.1:18446744073709551617", "::1:7000", "::1", "[::1]",
    "[::1]:", "[::1]7", "[::1]77", "a~:7", "a^:7", "a@:7",
    "[0000:0000:0000:0000:0000:0000:0000:0000:0000:0000:0000:0000:0000:0000:0000:0001]:7", "[::1",
    "[]:7", "[127.0.0.1]:7", "[localhost]:7", "[::1%]:7", "[::1%a/b]:7", "[:::]:7", "[[::1]]:7",
    "a b:7", "a/b:7", "a..b:7", ".a:7", "-a:7", "a.-b:7",
    /* What the resolver takes for addresses as well. */
    "1:7", "127.1:7", "2130706433:7", "0x7f000001:7", "0x7f.1:7", "127.0.0.0x1:7", "256.0.0.1:7",
    "1.2.3.4.5:7", "1.2.3.:7", "a\n:7", "a\xff:7"};

static const struct {
    const char *host;
    bool is_any;
    bool is_name;
    bool is_loopback;
} kinds[] = {
    {"0.0.0.0", .is_any = true},
    {"::", .is_any = true},
    {"10.0.0.1", .is_any = false},
    {"2001:db8::a", .is_any = false},
    {"127.255.0.3", .is_loopback = true},
    {"::1", .is_loopback = true},
    {"LocalHost", .is_name = true, .is_loopback = true},
    {"localhost.example", .is_name = true},
};

static void test_kinds(void)
{
    for (size_t i = 0; i < sizeof kinds / sizeof kinds[0]; i++) {
        struct peer_address address = {.port = 7};
        snprintf(address.host, sizeof address.host, "%s", kinds[i].host);
        tap_ok(peer_address_is_any(&address) == kinds[i].is_any &&
                   peer_address_is_name(&address) == kinds[i].is_name &&
                   peer_address_is_loopback(&address) == kinds[i].is_loopback,
               "the kind of the host %s is recognized", kinds[i].host);
    }
}

static void test_reasons(void)
{
    static const char *const reasons[][2] = {{"a", "a port is missing"},
                                             {"[::1", "']' is missing"},
                                             {":7", "the host is missing"},
                                             {"::1:7000", "needs brackets"}};
    for (size_t i = 0; i < sizeof reasons / sizeof reasons[0]; i++) {
        struct peer_address address;
        char message[512] = "";
        peer_address_parse(reasons[i][0], &address, message, sizeof message);
        tap_ok(strstr(message, reasons[i][1]), "the refusal of '%s' says why", reasons[i][0]);
    }
}

int main(void)
{
    struct peer_address address;
    char text[PEER_ADDRESS_BYTES];
    char message[512];

    for (size_t i = 0; i < sizeof good / sizeof good[0]; i++) {
        int error = peer_address_parse(good[i].text, &address, message, sizeof message);
        tap_ok(!error && strcmp(address.host, good[i].host) == 0 && address.port == good[i].port,
               "'%s' is an address", good[i].text);
        struct peer_address again;
        peer_address_format(&address, text);
        tap_ok(!peer_address_parse(text, &again, message, sizeof message) &&
                   strcmp(again.host, address.host) == 0 && again.port == address.port,
               "the formatted address %s is parsed back", text);
    }
    for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++) {
        address = (struct peer_address){.host = "as before", .port = 9};
        message[0] = '\0';
        int error = peer_address_parse(bad[i], &address, message, sizeof message);
        tap_ok(error == -EINVAL && message[0] && address.port == 9, "bad address %zu is refused",
               i);
    }

    char large[PEER_HOST_BYTES + 4];
    memset(large, 'a', sizeof large);
    strcpy(large + PEER_HOST_BYTES, ":7");
    tap_ok(!peer_address_parse(large, &address, message, sizeof message),
           "the longest host name is accepted");
    peer_address_format(&address, text);
    tap_ok(strcmp(text, large) == 0, "the longest host name is formatted in full");
    large[PEER_HOST_BYTES] = 'a';
    strcpy(large + PEER_HOST_BYTES + 1, ":7");
    tap_ok(peer_address_parse(large, &address, message, sizeof message) == -EINVAL,
           "a host name with one byte more is refused");
    test_kinds();
    test_reasons();
    return tap_done();
}
