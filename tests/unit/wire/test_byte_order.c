/*
 * Tests that everything which is stored, sent or hashed has the same bytes on every architecture.
 * The expected bytes come from amd64, and tests/system/byte_order.t runs this test on a big-endian
 * processor.
 */
#include <fcntl.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "fs/base/hash.h"
#include "fs/io/net/join_token.h"
#include "fs/io/net/peer_frame.h"
#include "fs/io/store/cluster_file.h"
#include "fs/io/store/wal_internal.h"
#include "fs/membership/peer_ping.h"
#include "fs/state/jobs/history.h"
#include "fs/state/saving/snapshot.h"
#include "fs/state/write_set.h"
#include "fs/wire/command_codec.h"
#include "fs/wire/session_codec.h"
#include "tests/lib/span_of.h"
#include "tests/lib/table_fixture.h"
#include "tests/lib/tap.h"

/* No two of their bytes are equal. */
#define WIDE   UINT64_C(0x8102030405060708)
#define NARROW UINT32_C(0x01121314)
#define NOW_MS INT64_C(0x01a2b3c4d5e6)
/* A name with bytes that are negative on platforms where `char` is signed. */
#define NAME "gr\xc3\xbcn"

static char bytes[1 << 16];

static void has_bytes(size_t len, const char *expected, const char *subject)
{
    static char hex[2 * sizeof bytes + 1];

    for (size_t i = 0; i < len; i++)
        snprintf(hex + 2 * i, 3, "%02x", (unsigned char)bytes[i]);
    if (!tap_ok(len && strcmp(hex, expected) == 0, "%s has the bytes that it has on amd64",
                subject))
        tap_note("got %s", hex);
}

static void has_value(uint64_t value, uint64_t expected, const char *subject)
{
    if (!tap_ok(value == expected, "%s has the value that it has on amd64", subject))
        tap_note("got 0x%" PRIx64, value);
}

static void test_hashes(void)
{
    has_value(hash_bytes(WIDE, NAME NAME, 10), 0xfc599846b3124bcd, "a plain hash");
    has_value(hash_keyed(WIDE, NARROW, NAME NAME, 10), 0xb1f0c431e82388b9, "a keyed hash");
    has_value(key_of_name(WIDE, span_of(NAME)), 0xaec9199a, "the key of a name in a write set");
    has_value(key_of_entries(WIDE), 0x610e1c68, "the key of a directory in a write set");
    has_value(join_token_identity((const unsigned char[PEER_KEY_BYTES]){1, 2}), 0xcd889a4f655606f1,
              "the identity of a node that joins");
}

static void test_messages(void)
{
    static struct codec_storage storage;
    struct command command =
        table_fixture_fcntl(NARROW, NAME, NARROW, WIDE, CLAIM_EXCLUSIVE, false);
    struct session_message message = {.type = SESSION_READ,
                                      .from = 1,
                                      .incarnation = WIDE,
                                      .number = NARROW,
                                      .keys = {.count = 1, .items = {NARROW}}};
    const struct peer_ping ping = {.applied = WIDE, .progress = {NARROW, NARROW}, .key = WIDE};

    command.node = command.seq = 1;
    command.incarnation = WIDE;
    size_t len = codec_encode_command(&command, bytes);
    has_bytes(len,
              "0804100119080706050403028120013094a6c8083a056772c3bc6e4094a6c808680370028001904e"
              "8801079001469a010474657374a801a403f10108070605040302819903ffffffffffffffff",
              "a command");
    tap_ok(codec_decode_command((struct span){bytes, len}, &storage, &command) &&
               command.incarnation == WIDE,
           "a fixed-width number of a command is read back");

    len = codec_encode_session(&message, bytes);
    has_bytes(len, "0018080510011908070605040302812094a6c808520414131201", "a read with keys");
    tap_ok(codec_decode_session((struct span){bytes, len}, &message) &&
               message.incarnation == WIDE && message.keys.items[0] == NARROW,
           "the keys of a read are read back");

    len = peer_encode_ping(&ping, bytes + PEER_FRAME_HEADER_BYTES);
    peer_frame_seal(bytes, len);
    has_bytes(PEER_FRAME_HEADER_BYTES + len,
              "2700000045c1655400005008888e98a8c0e0808181014094a6c8084894a6c808a805888e98a8c0e0"
              "80818101b00901",
              "a frame with a ping that reports a log position");

    struct join_token join_token = {.cluster = WIDE, .number = NARROW, .addresses_count = 1};
    join_token.addresses[0] = (struct peer_address){.host = "a", .port = 7101};
    join_token_sign(&join_token, &(struct peer_key){.bytes = {1, 2}, .number = WIDE});
    join_token_format(&join_token, bytes);
    has_bytes(strlen(bytes),
              "613a373130312f4341634742515144416f4555457849424141414141503432583265646e6c474954"
              "6c47774a7252564671774849724576737050495a456a2b3935686a4c39624f",
              "a join token");
}

static void test_files(void)
{
    static struct cluster cluster = {.id = 1,
                                     .number = WIDE,
                                     .boot = WIDE,
                                     .keys = {.items = {{.number = WIDE}}, .count = 1},
                                     .members = {{.id = 1, .identity = WIDE, .last_start = WIDE}},
                                     .members_count = 1};
    const struct wal__record record = {
        .number = NARROW, .kind = WAL__STATE, .term = WIDE, .vote = NARROW};
    char path[] = "/tmp/lockfs-byte-order.XXXXXX";
    const int directory = mkdtemp(path) ? open(path, O_RDONLY | O_DIRECTORY) : -1;

    wal__encode_record(&record, WIDE, bytes);
    has_bytes(wal__record_bytes(0),
              "c361b5c1180000001413120100000000000000000000000008070605040302810100000000000000"
              "08070605040302811413120100000000",
              "a record of the log");

    const int file =
        cluster_store(directory, &cluster) == 0 ? openat(directory, "cluster", O_RDONLY) : -1;
    const ssize_t len = read(file, bytes, sizeof bytes);
    has_bytes(len > 0 ? (size_t)len : 0,
              "6c6f636b6673636c0f0000005a000000f66e07cd08016108070605040302817a2d08888e98a8c0e0"
              "80818101122000000000000000000000000000000000000000000000000000000000000000008906"
              "08070605040302813a140801110807060504030281290807060504030281",
              "the file `cluster`");
    close(file);
    unlinkat(directory, "cluster", 0);
    close(directory);
    rmdir(path);
}

static bool keep_release(void *last, const struct history_event *event)
{
    if (event->head.type == EVENT_RELEASED)
        *(struct history_head *)last = event->head;
    return true;
}

static void test_state(void)
{
    struct table_fixture *fixture = table_fixture_open();
    struct lock_table_cursor cursor = {0};
    struct history_head last = {0};
    size_t used = 0;

    table_fixture_submit(fixture, 0,
                         (struct command){.type = COMMAND_SETTINGS, .cluster.ttl_ms = 10000});
    table_fixture_start(fixture, 1, 0x81);
    const uint64_t lock = table_fixture_mkdir(fixture, NAME);
    struct command command =
        table_fixture_acquire(lock, NAME, WIDE, CLAIM_FLOCK, CLAIM_EXCLUSIVE, false);
    command.stamp_ms = NOW_MS;
    command.uid = command.process.pid = NARROW;
    const uint64_t token = table_fixture_submit(fixture, 1, command).token;
    table_fixture_submit(
        fixture, 1,
        (struct command){.type = COMMAND_RELEASE, .handle = WIDE, .stamp_ms = NOW_MS + 1});
    command.stamp_ms = NOW_MS + 2;
    table_fixture_submit(fixture, 1, command);

    for (size_t len; (len = lock_table_save(fixture->table, &cursor, bytes + used)) > 0;)
        used += len;
    has_bytes(used,
              "0a1208904e480250059001049801cda201c801011a20080110e9071804280830e5013a1081010000"
              "00000000000000000000000040012206080110012002220908011002180130904e22040801100322"
              "0908011004180230904e2a12080120ff07480178808080808080808080012a2d080210011a056772"
              "c3bc6e20ed0338014801680270e8ab939eab3478808080808080808080018801e907900101320b08"
              "0410021a056772c3bc6e3a460802120d10ffffffffffffffffff01180118022004280130e9073888"
              "8e98a8c0e080818101400448904e50e8ab939eab345894a6c8086894a6c80870467a0474657374d8"
              "01018a01492009324501000000000000000000000000000000000000000000000000000000000000"
              "000100000000000000000000000000000045000000070000000006002f6772c3bc6e0c0100318a01"
              "8102200432fc010200000000000000e6d5c4b3a20100000000000000000000010000000000000002"
              "00000000000000141312011413120154000000010002010006002f6772c3bc6e0105006772c3bc6e"
              "02010031030400746573740300000000000000e7d5c4b3a2010000e6d5c4b3a20100000100000000"
              "0000000200000000000000141312011413120154000000020102010006002f6772c3bc6e01050067"
              "72c3bc6e02010031030400746573740400000000000000e8d5c4b3a2010000000000000000000002"
              "000000000000000200000000000000141312011413120154000000010002010006002f6772c3bc6e"
              "0105006772c3bc6e0201003103040074657374920102080c",
              "a snapshot with a claim and a history");
    has_value(lock_table_digest(fixture->table), 0x3fa23095ae752059, "the digest of that state");
    tap_ok(table_fixture_restore(fixture), "a snapshot with a history is loaded");
    history_walk(fixture->table, 0, keep_release, &last);
    tap_ok(last.token == token && last.lock == lock && last.since_ms == NOW_MS &&
               last.time_ms == NOW_MS + 1 && last.uid == NARROW && last.pid == NARROW,
           "the numbers of an event are read back from a snapshot");
    table_fixture_close(fixture);
}

int main(void)
{
    test_hashes();
    test_messages();
    test_files();
    test_state();
    return tap_done();
}
