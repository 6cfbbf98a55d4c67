#!/bin/bash
# The npm packages cron 4.4.2 and croner 11.2.0, with faketime 0.9.10 to set their clock.
#
# When summer time ends, 02:30 comes twice. A program with a job for "30 2 * * *" runs it at the first
# and then waits for the next day. One would expect that it does not matter when the program started.
#
# Instead a program with cron that starts in the repeated hour runs the job at the second 02:30.
# One with croner does not. In Berlin, on 25 October 2026, with the times in UTC:
#
#     cron, started at 00:29: ran at 00:30, next 2026-10-26T01:30
#     cron, started at 01:29: ran at 01:30, next 2026-10-26T01:30
#     croner, started at 00:29: ran at 00:30, next 2026-10-26T01:30
#     croner, started at 01:29: did not run, next 2026-10-26T01:30
#
# A restart or a new replica in that half hour repeats the job of the day. A lock that is named after
# the instant for which the job was planned does not prevent it, since the two instants differ.
# shellcheck source=findings/packages.sh
. "$(dirname "$0")/packages.sh"
node_packages cron@4.4.2 croner@11.2.0
debian libfaketime=0.9.10-2.1
cd "$work" || exit 2

cat >job.js <<'EOF'
const library = process.argv[2], line = '30 2 * * *', zone = 'Europe/Berlin';
const now = () => new Date().toISOString().slice(11, 16);
let ran = 'did not run', next;
const work = () => { ran = `ran at ${now()}`; };
if (library === 'cron') {
    const job = new (require('cron').CronJob)(line, work, null, true, zone);
    next = () => job.nextDate().toJSDate();
} else {
    const job = new (require('croner').Cron)(line, {timezone: zone}, work);
    next = () => job.nextRun();
}
const started = now();
setTimeout(() => {
    console.log(`${library}, started at ${started}: ${ran}, next ${next().toISOString().slice(0, 16)}`);
    process.exit();
}, 12000);
EOF
# libfaketime leaves files in /dev/shm, which here ends with the processes.
cat >programs.sh <<'EOF'
mount -t tmpfs none /dev/shm
for library in cron croner; do
    for hour in 00 01; do
        TZ=UTC0 FAKETIME="@2026-10-25 $hour:29:50" DONT_FAKE_MONOTONIC=1 LD_PRELOAD=$1 \
            node job.js $library >seen.$library.$hour &
    done
done
wait
EOF
unshare --user --map-root-user --mount sh programs.sh \
    "$work/root/usr/lib/x86_64-linux-gnu/faketime/libfaketime.so.1" || cannot_run "no mount namespace"
cat seen.cron.* seen.croner.* | tee seen
[ "$(grep -c 'started at 0.:29' seen)" = 4 ] || cannot_run "the programs did not start in time"
verdict [ "$(grep -c '^cron, .*ran at 0.:30, next 2026-10-26' seen)" = 2 ]
