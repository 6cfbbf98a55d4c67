#!/bin/bash
# redlock-universal 0.8.5 for Node.js, with ioredis 5.9.2 and Redis 7.0.15.
#
# using() renews a lock when a fifth of its ttl is left, and has a least interval of one second
# between renewals. One would expect about one renewal in a second for a short lock.
#
# Instead a renewal that is due within that second is made at once, and so is the next. With a ttl
# of 1250 ms or less, the holder renews as fast as Redis answers. In 2 seconds of work:
#
#     ttl 1500: 1 renewals
#     ttl 1250: 5825 renewals
#
# The second number depends on the machine. The work succeeds, and nothing warns of the load.
# shellcheck source=findings/packages.sh
. "$(dirname "$0")/packages.sh"
debian redis-server=5:7.0.15-1~deb12u10 redis-tools=5:7.0.15-1~deb12u10 libjemalloc2=5.3.0-1 \
    liblzf1=3.6-3 libatomic1=12.2.0-14+deb12u1
node_packages redlock-universal@0.8.5 ioredis@5.9.2
cd "$work" || exit 2

port=$(free_port)
start server.log redis-server --bind 127.0.0.1 --port "$port" --save '' --dir "$work"
until_true redis-cli -p "$port" ping

cat >hold.js <<'EOF'
const { createLock, IoredisAdapter } = require('redlock-universal');
const Redis = require('ioredis');

async function main() {
    const client = new Redis(Number(process.argv[2]), '127.0.0.1');
    for (const ttl of [1500, 1250]) {
        await client.config('resetstat');
        await createLock({ adapter: new IoredisAdapter(client), key: 'job', ttl })
            .using(() => new Promise((resolve) => setTimeout(resolve, 2000)));
        const calls = (await client.info('commandstats')).match(/pexpire:calls=(\d+)/);
        console.log(`ttl ${ttl}: ${calls ? calls[1] : 0} renewals`);
    }
    process.exit();
}
main();
EOF
env -u LD_LIBRARY_PATH node hold.js "$port" >seen 2>node.log || cannot_run "$(tail -n 1 node.log)"
cat seen
read -r long short < <(cut -d ' ' -f 3 seen | xargs)
verdict [ $((long <= 2 && short >= 50)) = 1 ]
