/* Parses, formats and classifies node addresses of the form HOST:PORT. */
#include "peer_address.h"

#include <arpa/inet.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "fs/base/text.h"

/* Whether `host` is an IPv6 address. A zone may follow after a %, as in fe80::1%eth0; whether that
 * interface exists is not checked. */
static bool is_ipv6(const char *host, struct in6_addr *ret_address)
{
    char address[INET6_ADDRSTRLEN];
    const size_t len = strcspn(host, "%");
    if (len >= sizeof address)
        return false;
    memcpy(address, host, len);
    address[len] = '\0';
    if (host[len]) {
        const char *zone = host + len + 1;
        if (!*zone)
            return false;
        for (const char *c = zone; *c; c++)
            if (!is_digit(*c) && !is_letter(*c) && !strchr("._-", *c))
                return false;
    }
    return inet_pton(AF_INET6, address, ret_address) == 1;
}

/* Whether the resolver would treat the host as a numeric address. It also accepts forms such as
 * 1.2, 0x7f.1 and 2130706433. */
static bool is_numeric(const char *host)
{
    size_t end = strlen(host);
    if (end && host[end - 1] == '.')
        end--;
    size_t start = end;
    while (start && host[start - 1] != '.')
        start--;
    const char *last = host + start;
    return is_digit(*last) &&
           (strspn(last, "0123456789") >= end - start || strncasecmp(last, "0x", 2) == 0);
}

static bool is_name(const char *host)
{
    char before = '.';
    for (const char *c = host; *c; before = *c++) {
        if (*c == '.' ? before == '.' : !is_letter(*c) && !is_digit(*c) && *c != '-' && *c != '_')
            return false;
        if (*c == '-' && before == '.')
            return false;
    }
    return *host != '\0';
}

static bool parse_port(const char *text, uint16_t *ret_port)
{
    uint64_t port;
    const size_t len = strlen(text);
    if (!len || len > 5 || strspn(text, "0123456789") != len ||
        !text_parse_number((struct span){text, len}, &port) || port > UINT16_MAX)
        return false;
    *ret_port = (uint16_t)port;
    return true;
}

/* Returns what is wrong with the text, or NULL. */
static const char *parse(const char *text, struct peer_address *address)
{
    struct in6_addr ipv6;
    struct in_addr ipv4;
    const bool bracketed = *text == '[';
    const char *host = text + bracketed;
    const char *end = bracketed ? strchr(host, ']') : strrchr(host, ':');

    if (!end)
        return bracketed ? "']' is missing" : "a port is missing, as in HOST:7000";
    const size_t len = (size_t)(end - host);
    if (!len)
        return "the host is missing";
    if (len > PEER_HOST_BYTES)
        return "the host is too long";
    if (!bracketed && memchr(host, ':', len))
        return "an IPv6 address needs brackets, as in [::1]:7000";
    if (bracketed && *++end != ':')
        return "a port is missing, as in [::1]:7000";
    memcpy(address->host, host, len);
    address->host[len] = '\0';
    if (bracketed && !is_ipv6(address->host, &ipv6))
        return "the text in brackets is not an IPv6 address";
    if (!bracketed && (is_numeric(address->host) ? inet_pton(AF_INET, address->host, &ipv4) != 1
                                                 : !is_name(address->host)))
        return "the host is neither an address nor a name";
    return parse_port(end + 1, &address->port) ? NULL : "the port is not a number from 0 to 65535";
}

int peer_address_parse(const char *text, struct peer_address *ret_address, char *message,
                       size_t size)
{
    struct peer_address address = {.port = 0};
    const char *fault = parse(text, &address);
    if (fault) {
        snprintf(message, size, "'%s' is not a valid address: %s", text, fault);
        return -EINVAL;
    }
    *ret_address = address;
    return 0;
}

void peer_address_format(const struct peer_address *address, char buffer[PEER_ADDRESS_BYTES])
{
    const char *format = strchr(address->host, ':') ? "[%s]:%u" : "%s:%u";
    snprintf(buffer, PEER_ADDRESS_BYTES, format, address->host, (unsigned)address->port);
}

bool peer_address_is_any(const struct peer_address *address)
{
    return strcmp(address->host, "0.0.0.0") == 0 || strcmp(address->host, "::") == 0;
}

bool peer_address_is_name(const struct peer_address *address)
{
    return !strchr(address->host, ':') && !is_numeric(address->host);
}

bool peer_address_is_loopback(const struct peer_address *address)
{
    struct in_addr ipv4;
    if (inet_pton(AF_INET, address->host, &ipv4) == 1)
        return ntohl(ipv4.s_addr) >> IN_CLASSA_NSHIFT == IN_LOOPBACKNET;
    return strcmp(address->host, "::1") == 0 || strcasecmp(address->host, "localhost") == 0;
}
