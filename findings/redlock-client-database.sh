#!/bin/bash
# @sesamecare-oss/redlock 1.2.1 and 1.4.0 for Node.js, with ioredis 5.9.2 and Redis 7.0.15.
#
# Redlock is given a client, here one for database 3. One would expect that its locks are kept
# there, and that two minor versions with the same settings exclude each other.
#
# Instead the newer one selects database 0 in each of its scripts, unless Redlock's own option "db"
# is set too. With one URL and one name:
#
#     1.2.1: acquired, then refused; keys in db3
#     1.4.0: acquired, then refused; keys in db0 db3
#
# So a lock has two holders during a rolling update that "^1.2.1" allows. After it, applications
# that were kept apart by their databases share their locks.
# shellcheck source=findings/packages.sh
. "$(dirname "$0")/packages.sh"
debian redis-server=5:7.0.15-1~deb12u10 redis-tools=5:7.0.15-1~deb12u10 libjemalloc2=5.3.0-1 \
    liblzf1=3.6-3 libatomic1=12.2.0-14+deb12u1
node_packages redlock-1.2.1@npm:@sesamecare-oss/redlock@1.2.1 \
    redlock-1.4.0@npm:@sesamecare-oss/redlock@1.4.0 ioredis@5.9.2
cd "$work" || exit 2

port=$(free_port)
start server.log redis-server --bind 127.0.0.1 --port "$port" --save '' --dir "$work"
until_true redis-cli -p "$port" ping

cat >ask.js <<'EOF'
const Redis = require('ioredis');

async function main() {
    const client = new Redis(`redis://127.0.0.1:${process.argv[2]}/3`);
    for (const version of ['1.2.1', '1.4.0']) {
        const { Redlock } = require(`redlock-${version}`);
        const own = client.duplicate();
        const ask = () => new Redlock([own], { retryCount: 0 }).acquire(['job'], 60000)
            .then(() => 'acquired', () => 'refused');
        console.log(`${version}: ${await ask()}, then ${await ask()}; keys in`,
            ...(await client.info('keyspace')).match(/db\d+/g));
    }
    process.exit();
}
main();
EOF
env -u LD_LIBRARY_PATH node ask.js "$port" >seen 2>node.log || cannot_run "$(tail -n 1 node.log)"
cat seen
verdict [ "$(cut -d ' ' -f 2,4,7- seen | xargs)" = 'acquired, refused; db3 acquired, refused; db0 db3' ]
