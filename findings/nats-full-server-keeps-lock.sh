#!/bin/bash
# nats-server 2.9.10, with the npm package nats 2.29.3.
#
# A lock in a key-value bucket of NATS is a key: create takes it, update renews it, and delete
# releases it. The server reserves the max_bytes of a bucket out of its max_file_store. One would
# expect that a bucket can use what is reserved for it, and that a lock can always be released.
#
# Instead a stream without a limit can use up the reserved room too. Then the server refuses every
# message, and a delete or a purge of a key is a message. The limit of a bucket lets those pass:
#
#     reserved for the bucket: 100000 bytes, used: under 200
#     its own bucket is full:  renew: refused, delete: ok, purge: ok, the key is gone
#     another stream is full:  renew: refused, delete: refused, purge: refused, the key stays
#     that stream was purged:  renew: ok, delete: ok, purge: ok, the key is gone
#
# So a peak in an unrelated stream keeps each lock with its holder, who cannot give it back. Every
# stream on a server that keeps locks needs a max_bytes.
# shellcheck source=findings/packages.sh
. "$(dirname "$0")/packages.sh"
node_packages nats@2.29.3
debian nats-server=2.9.10-1+b3
cd "$work" || exit 2

port=$(free_port)
cat >server.conf <<EOF
listen: "127.0.0.1:$port"
jetstream: {
    store_dir: "data"
    max_file_store: 500000
}
EOF
start server.log nats-server -c server.conf
until_true grep -q 'Server is ready' server.log

cat >client.js <<'EOF'
const succeeds = (call) => call.then(() => true, () => false);

async function fill(write) {
    for (let count = 0; count < 5000; count++)
        if (!(await succeeds(write(count)))) return;
    throw new Error("no limit was reached");
}

async function renewAndRelease(title, bucket, revision) {
    const outcome = async (call) => ((await succeeds(call)) ? "ok" : "refused");
    const renewed = await outcome(bucket.update("job", "holder", revision));
    const deleted = await outcome(bucket.delete("job"));
    const purged = await outcome(bucket.purge("job"));
    const stays = (await bucket.get("job"))?.operation === "PUT";
    console.log(`${title}:  renew: ${renewed}, delete: ${deleted}, purge: ${purged},`,
                stays ? "the key stays" : "the key is gone");
}

async function main() {
    const connection = await require("nats").connect({servers: process.argv[2]});
    const streams = connection.jetstream();
    const manager = await connection.jetstreamManager();

    const locks = await streams.views.kv("locks", {max_bytes: 100000});
    const revision = await locks.create("job", "holder");
    const {config, state} = await manager.streams.info("KV_locks");
    console.log(`reserved for the bucket: ${config.max_bytes} bytes, used:`,
                state.bytes < 200 ? "under 200" : state.bytes);

    const small = await streams.views.kv("small", {max_bytes: 10000});
    const first = await small.create("job", "holder");
    await fill((count) => small.create(`job${count}`, "holder"));
    await renewAndRelease("its own bucket is full", small, first);

    await manager.streams.add({name: "events", subjects: ["events"]});
    await fill(() => streams.publish("events", "x".repeat(1000)));
    await renewAndRelease("another stream is full", locks, revision);

    await manager.streams.purge("events");
    await renewAndRelease("that stream was purged", locks, revision);
    await connection.close();
}
main();
EOF
node client.js "127.0.0.1:$port" >seen || cannot_run "the client failed"
cat seen

cat >expected <<'EOF'
reserved for the bucket: 100000 bytes, used: under 200
its own bucket is full:  renew: refused, delete: ok, purge: ok, the key is gone
another stream is full:  renew: refused, delete: refused, purge: refused, the key stays
that stream was purged:  renew: ok, delete: ok, purge: ok, the key is gone
EOF
verdict cmp -s expected seen
