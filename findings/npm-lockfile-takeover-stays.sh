#!/bin/bash
# lockfile 1.0.4 for Node.js, on a local disk.
#
# The package is documented to remove a process's locks when it exits. One would expect that also
# of a lock that was taken over from a killed holder by the option "stale".
#
# But lock() takes a stale lock under the name FILE.STALE and then links that to FILE, and it notes
# only the first name for the exit. So FILE stays after an ordinary exit. The next run is refused
# until that file is stale, takes it over in the same way, and leaves it behind again. lockSync()
# takes over in another way and recovers. After each run, which ends without calling unlock():
#
#     lock:      ordinary run: removed, killed run: stays, three later runs: stays stays stays
#     lockSync:  ordinary run: removed, killed run: stays, three later runs: removed removed removed
#
# So after one crash, a job that counts on the removal at exit runs at most once per stale time, for
# good. A call of unlock() ends that.
# shellcheck source=findings/packages.sh
. "$(dirname "$0")/packages.sh"
node_packages lockfile@1.0.4
cd "$work" || exit 2

cat >job.js <<'EOF'
const lockfile = require('lockfile');

const [method, end] = process.argv.slice(2);
const file = `${method}.lock`;
const locked = (error) => {
    if (error) throw error;
    console.log('locked');
    if (end === 'killed') process.kill(process.pid, 'SIGKILL');
};
if (method === 'lock') {
    lockfile.lock(file, { stale: 1000 }, locked);
} else {
    lockfile.lockSync(file, { stale: 1000 });
    locked();
}
EOF

# run METHOD END   runs the job once, when any earlier lock is stale, and says what became of its file.
run()
{
    sleep 1.5
    [ "$(node job.js "$1" "$2" 2>job.log)" = locked ] || cannot_run "the job has not got the lock"
    if [ -e "$1.lock" ]; then
        results+=(stays)
    else
        results+=(removed)
    fi
}
for method in lock lockSync; do
    results=()
    for end in ordinary killed ordinary ordinary ordinary; do
        run "$method" "$end"
    done
    printf '%-10s ordinary run: %s, killed run: %s, three later runs: %s %s %s\n' "$method:" "${results[@]}" |
        tee -a seen
done
verdict test "$(grep -c '^lock: .*run: removed.*stays stays stays$\|^lockSync: .*removed removed removed$' seen)" = 2
