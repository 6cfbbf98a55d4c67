#!/bin/bash
# anacron 2.3-36 of Debian, with faketime 0.9.10 to set its clock.
#
# The period "@monthly" ensures that jobs "are only run once a month, no matter the number of days
# in this month, or the previous month" (anacrontab(5)). Debian runs /etc/cron.monthly by it. One
# would expect twelve runs in a year, one in each month.
#
# Instead a job is due as soon as its last run is as many days ago as this month or the previous
# one has, which makes thirteen runs. With a call of anacron on every day of 2027:
#
#     Jan 1, Feb 1, Mar 1, Mar 29, Apr 28, May 28, Jun 27, Jul 27, Aug 27, Sep 26, Oct 26, Nov 25, Dec 25
#
# A job that sends the bills of the month sends them twice in March, and from then on at the end of
# each month instead of its beginning.
# shellcheck source=findings/packages.sh
. "$(dirname "$0")/packages.sh"
debian anacron=2.3-36 libfaketime=0.9.10-2.1
cd "$work" || exit 2

mkdir spool
echo "@monthly 0 job date '+%b %-d' >>$work/runs" >anacrontab
# libfaketime leaves files in /dev/shm, which here ends with the processes.
cat >year.sh <<'EOF'
mount -t tmpfs none /dev/shm
export TZ=UTC0 LC_ALL=C
for day in $(seq 0 364); do
    FAKETIME=$(date -d "2027-01-01 +$day days" '+@%F 07:30:00') LD_PRELOAD=$1 \
        anacron -d -n -q -t "$PWD/anacrontab" -S "$PWD/spool" || exit
done
EOF
unshare --user --map-root-user --mount sh year.sh \
    "$work/root/usr/lib/x86_64-linux-gnu/faketime/libfaketime.so.1" || cannot_run "anacron failed"
[ -s runs ] || cannot_run "the job never ran"
paste -s -d , runs | sed 's/,/, /g'
verdict [ "$(grep -c Mar runs)" = 2 ]
