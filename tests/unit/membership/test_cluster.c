/*
 * Tests the file `cluster` in the data directory, the validation of the hello with which a member
 * opens a connection, and the handling of keys and join tokens.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <pb_encode.h>

#include "fs/io/net/join_token.h"
#include "fs/io/store/cluster_file.h"
#include "fs/membership/cluster.h"
#include "lockfs.pb.h"
#include "tests/lib/tap.h"

static char message[512];

static struct cluster make(uint64_t id)
{
    struct cluster cluster = {.id = id,
                              .settings = {10000, 500, 100, 50},
                              .ttl_began_ms = 5000,
                              .number = 9,
                              .keys = {{{"secret", 1}}, 1, 0},
                              .members_count = 3,
                              .listen = "127.0.0.1:7101"};
    for (size_t i = 0; i < 3; i++) {
        cluster.members[i] = (struct cluster_member){.id = i + 1, .identity = 100 + i, .starts = 2};
        snprintf(cluster.members[i].address, sizeof cluster.members[i].address, "127.0.0.1:%zu",
                 7101 + i);
    }
    return cluster;
}

static bool cluster_equal(const struct cluster *a, const struct cluster *b)
{
    static char bytes[2][CLUSTER_BYTES];
    const size_t len = cluster_encode(a, bytes[0], CLUSTER_BYTES);
    return cluster_encode(b, bytes[1], CLUSTER_BYTES) == len &&
           memcmp(bytes[0], bytes[1], len) == 0;
}

/* The file */

static void test_file(void)
{
    char path[] = "/tmp/test_cluster-XXXXXX";
    char name[64];
    struct cluster before = make(2);
    struct cluster after;
    tap_ok(mkdtemp(path) != NULL, "a temporary directory is made");
    int directory = open(path, O_RDONLY | O_DIRECTORY);
    snprintf(name, sizeof name, "%s/cluster", path);

    tap_equal(cluster_load(directory, &after), -ENOENT, "loading a missing file fails with ENOENT");
    tap_equal(cluster_store(directory, &before), 0, "the cluster file is stored");
    tap_equal(cluster_load(directory, &after), 0, "the cluster file is loaded");
    tap_ok(cluster_equal(&before, &after), "the loaded cluster equals the stored one");
    before.members[0].identity = before.members[2].identity = 5;
    before.removed = before.members[0].learner = true;
    memset(before.listen, 'x', sizeof before.listen - 1);
    for (size_t i = 0; i < 3; i++)
        memset(before.members[i].address, 'y', sizeof before.members[i].address - 1);
    tap_equal(cluster_store(directory, &before), 0,
              "a cluster file with the longest values is stored");
    tap_ok(cluster_load(directory, &after) == 0 && cluster_equal(&before, &after),
           "the longest values are loaded unchanged");

    struct stat status;
    tap_ok(stat(name, &status) == 0 && (status.st_mode & 0777) == 0600,
           "only its owner can read the cluster file");
    int damaged = 0;
    for (off_t at = 0; at < status.st_size; at++) {
        char byte;
        int file = open(name, O_RDWR);
        if (pread(file, &byte, 1, at) != 1)
            break;
        byte ^= 1;
        if (pwrite(file, &byte, 1, at) != 1)
            break;
        int error = cluster_load(directory, &after);
        damaged += error == -EBADMSG || (error == -EPROTO && at >= 8 && at < 12);
        byte ^= 1;
        if (pwrite(file, &byte, 1, at) != 1)
            break;
        close(file);
    }
    tap_equal(damaged, status.st_size, "each damaged byte is noticed");
    tap_equal(truncate(name, status.st_size - 1), 0, "the cluster file is truncated");
    tap_equal(cluster_load(directory, &after), -EBADMSG, "a truncated cluster file is noticed");
    before.keys.count = 0;
    cluster_store(directory, &before);
    tap_equal(cluster_load(directory, &after), -EBADMSG, "a cluster file without a key is refused");
    before = make(4);
    cluster_store(directory, &before);
    tap_equal(cluster_load(directory, &after), -EBADMSG,
              "a cluster file whose node is not a member is refused");
    unlink(name);
    rmdir(path);
    close(directory);
}

static void test_most_members(void)
{
    static char bytes[CLUSTER_BYTES + CLUSTER_MEMBER_BYTES];
    struct cluster before = make(2);
    struct cluster after;

    before.members_count = LIMIT_MEMBERS;
    for (size_t i = 0; i < LIMIT_MEMBERS; i++) {
        struct cluster_member *member = &before.members[i];
        member->id = i + 1;
        member->identity = member->starts = member->last_start = member->generation = UINT64_MAX;
        memset(member->address, 'y', sizeof member->address - 1);
    }
    const size_t len = cluster_encode(&before, bytes, CLUSTER_BYTES);
    tap_ok(cluster_decode((struct span){bytes, len}, &after) && cluster_equal(&before, &after) &&
               after.members_count == LIMIT_MEMBERS,
           "%d members with the longest addresses fit", LIMIT_MEMBERS);
    before.members_count = 1;
    before.members[0].id = LIMIT_MEMBERS + 1;
    before.keys.count = 0;
    const size_t more = cluster_encode(&before, bytes + len, sizeof bytes - len);
    tap_ok(more && !cluster_decode((struct span){bytes, len + more}, &after) &&
               after.members_count == LIMIT_MEMBERS,
           "one member too many is refused before it is stored");
    pb_ostream_t stream = pb_ostream_from_buffer((pb_byte_t *)bytes + len, sizeof bytes - len);
    tap_ok(pb_encode_tag(&stream, PB_WT_STRING, lockfs_Cluster_names_tag) &&
               pb_encode_string(&stream, (const pb_byte_t *)"\x08", 1) &&
               !cluster_decode((struct span){bytes, len + stream.bytes_written}, &after),
           "a malformed name of a member is refused");
}

/* Of two fields with one number the later one counts. */
static void test_longest_address(void)
{
    static char bytes[CLUSTER_BYTES];
    const struct cluster before = make(2);
    struct cluster after;

    for (size_t len = LIMIT_ADDRESS_BYTES; len <= LIMIT_ADDRESS_BYTES + 1; len++) {
        char *end = bytes + cluster_encode(&before, bytes, sizeof bytes);
        *end++ = lockfs_Cluster_listen_tag << 3 | PB_WT_STRING;
        *end++ = (char)(len | 0x80);
        *end++ = (char)(len >> 7);
        memset(end, 'x', len);
        tap_equal(cluster_decode((struct span){bytes, (size_t)(end - bytes) + len}, &after),
                  len == LIMIT_ADDRESS_BYTES,
                  "an address of %zu bytes is accepted only within the limit", len);
    }
}

/* Hellos */

static struct cluster scratch;
static struct cluster_sender heard;

static bool hear(const struct cluster *hearer, const struct cluster *speaker)
{
    char said[LIMIT_PEER_CARRIED_BYTES];
    const struct span bytes = {said, cluster_encode_hello(&scratch, speaker, 0, hearer->id,
                                                          (struct log_position){0, 0}, said)};
    if (memmem(said, bytes.len, "secret", 6))
        tap_ok(false, "a hello has no key in it");
    return cluster_check_hello(&scratch, hearer, speaker->id, bytes, &heard, message,
                               sizeof message);
}

static void test_hellos(void)
{
    struct cluster one = make(1);
    struct cluster two = make(2);
    tap_equal(hear(&one, &two), true, "the hello of a member is accepted");
    tap_equal(hear(&one, &one), false, "a hello with the receiver's own id is refused");
    tap_equal(heard.member.starts, 2,
              "a hello still has the start count that release 0.11.0 compares");
    two.number++;
    tap_equal(hear(&two, &one), false, "a hello from another cluster is refused");
    two = make(2);
    two.members[1].identity++;
    tap_equal(hear(&one, &two), false, "a hello from another data directory is refused");
    tap_equal(hear(&two, &one), false, "a node with another data directory refuses the member too");
    one.members_count = 1;
    tap_equal(hear(&one, &two), true, "the hello of a member that is not known yet is accepted");
}

static void test_keys(void)
{
    struct peer_keys keys = {{{"", 1}}, 1, 0};
    for (uint64_t number = 2; number <= PEER_KEYS_MAX + 1; number++)
        peer_keys_offer(&keys, &(struct peer_key){"", number});
    tap_ok(keys.items[0].number == 1 && peer_keys_find(&keys, 2) &&
               peer_keys_newest(&keys) == PEER_KEYS_MAX,
           "one offer too many displaces no other key");
    peer_keys_drop(&keys, 1);
    tap_ok(!peer_keys_offer(&keys, &(struct peer_key){"", 2}) && !peer_keys_adopt(&keys, 2),
           "a dropped offer cannot be offered or adopted again");
    tap_ok(peer_keys_adopt(&keys, PEER_KEYS_MAX - 1) && keys.count == 2,
           "a new key ends the older ones only");
}

static void test_join_token(void)
{
    struct join_token made = {
        {{"a.example", 1}, {"2001:db8::1", 7101}}, 2, UINT64_MAX, UINT64_MAX, ""};
    struct join_token read;
    char text[2 * JOIN_TOKEN_BYTES];
    join_token_sign(&made, &(struct peer_key){"secret", 1});
    join_token_format(&made, text);
    tap_ok(join_token_parse(text, &read) && read.addresses_count == 2 &&
               strcmp(read.addresses[1].host, made.addresses[1].host) == 0 &&
               memcmp(read.secret, made.secret, PEER_KEY_BYTES) == 0,
           "%s is read back", text);
    join_token_wipe(text);
    tap_ok(join_token_parse(text, &read) && read.cluster == made.cluster &&
               read.number == made.number && memcmp(read.secret, made.secret, 4) != 0,
           "a wiped join token lacks only the secret");
    size_t taken = 0;
    for (size_t len = strlen(text); len-- > 0;) {
        text[len] = '\0';
        taken += join_token_parse(text, &read);
    }
    tap_equal(taken, 0, "no prefix of a join token is accepted");
    while (join_token_add_address(&made, "b:2"))
        ;
    join_token_format(&made, text + strlen("c:3,"));
    tap_ok(join_token_parse(text + strlen("c:3,"), &read) &&
               read.addresses_count == LIMIT_JOIN_TOKEN_ADDRESSES,
           "a join token has up to LIMIT_JOIN_TOKEN_ADDRESSES addresses");
    strcpy(text, "c:3");
    text[strlen("c:3")] = ',';
    tap_ok(!join_token_parse(text, &read), "a join token with one address too many is refused");
}

static void test_copy_of_older_release(void)
{
    const struct cluster one = make(1);
    const struct cluster two = make(2);
    char said[LIMIT_PEER_CARRIED_BYTES];
    const size_t len =
        cluster_encode_hello(&scratch, &two, 0, 1, (struct log_position){0, 0}, said);
    pb_ostream_t more = pb_ostream_from_buffer((pb_byte_t *)said + len, sizeof said - len);
    tap_ok(pb_encode_tag(&more, PB_WT_VARINT, lockfs_Cluster_is_clone_tag) &&
               pb_encode_varint(&more, 1) &&
               !cluster_check_hello(&scratch, &one, 2,
                                    (struct span){said, len + more.bytes_written}, &heard, message,
                                    sizeof message) &&
               strstr(message, "upgrade"),
           "a copy that runs release 0.11.0 is refused");
}

/* Recovers node 2 into `scratch`, with these values of --listen and --address. */
static uint64_t recover(const char *listen, const char *address)
{
    struct cluster former = make(2);
    strcpy(former.address, "old:7101");
    cluster_clear(&scratch);
    strcpy(scratch.listen, listen);
    strcpy(scratch.address, address);
    cluster_begin(&scratch, 555, &(struct cluster_seed){.number = 10});
    return cluster_recover(&scratch, &former);
}

static void test_recovery(void)
{
    tap_equal(recover("", ""), 3, "a recovery finds the highest former id");
    tap_ok(scratch.id == 2 && scratch.members_count == 1 && scratch.members[0].id == 2 &&
               scratch.members[0].identity == 555,
           "the survivor keeps its id, and is the only member");
    tap_ok(scratch.number == 10 && memcmp(scratch.keys.items[0].bytes, "secret", 6) == 0,
           "a recovered cluster has the old key and a new number");
    tap_equal(cluster_retirement(&scratch, false, false), RETIREMENT_LOG_LOST,
              "a recovered cluster needs its log");
    tap_ok(!strcmp(scratch.listen, "127.0.0.1:7101") && !strcmp(scratch.address, "old:7101"),
           "the survivor keeps its port and its address");
    recover("127.0.0.1:9", "");
    tap_ok(!strcmp(scratch.listen, "127.0.0.1:9") && !scratch.address[0],
           "a survivor with another port drops its old address");
    recover("", "new:7101");
    tap_ok(!strcmp(scratch.address, "new:7101"), "a survivor can be given another address");
    scratch.removed = scratch.outdated = true;
    tap_equal(cluster_retirement(&scratch, true, false), RETIREMENT_NONE,
              "a removed node does not count as retired");
}

int main(void)
{
    test_file();
    test_most_members();
    test_longest_address();
    test_hellos();
    test_keys();
    test_join_token();
    test_copy_of_older_release();
    test_recovery();
    return tap_done();
}
