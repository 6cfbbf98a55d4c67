#!/bin/bash
# Debian's cron 3.0pl1-162.
#
# When the clock jumps from 02:00 to 03:00 in spring, cron(8) promises to run the jobs of the
# skipped hour "soon after the change". One would expect that a job for 03:00 is not concerned, and
# that "0-59/2" means the same as "*/2", as crontab(5) says.
#
# Instead cron starts the "0-59/2" job once for each of its 30 skipped minutes, and the "*/2" job
# never. It sleeps ten seconds after each, and only then turns to 03:00. So an unrelated job is five
# minutes late:
#
#     0-59/2 2 * * *   30 starts, the last at 03:04:51
#     */2 2 * * *      0 starts
#     0 3 * * *        1 starts, the last at 03:05:01
#
# Jobs that never overlap on other days then do so, and need a lock. A monitor that allows a job
# five minutes raises an alarm.
# shellcheck source=findings/packages.sh
. "$(dirname "$0")/packages.sh"
debian cron=3.0pl1-162
cd "$work" || exit 2

# The clock begins at 01:58 on 29 March 2026 in Berlin, and each sleep advances it at once. A job
# is not started, but printed.
cat >clock.c <<'END'
#include <stdarg.h>
#include <stdio.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>
static time_t now = 1774745880;
time_t time(time_t *to) { return to ? *to = now : now; }
int initgroups(const char *user, gid_t group) { return 0; }
unsigned sleep(unsigned seconds)
{
    while (wait(NULL) > 0) {}
    if ((now += seconds) > 1774745880 + 1200) _exit(0);
    return 0;
}
int execle(const char *path, const char *shell, ...)
{
    char clock[16];
    va_list words;
    va_start(words, shell);
    va_arg(words, char *);
    strftime(clock, sizeof clock, "%T", localtime(&now));
    fprintf(fopen("/run/starts", "a"), "%s %s\n", va_arg(words, char *), clock);
    fflush(NULL);
    _exit(0);
}
END
mkdir -p etc/pam.d run spool/cron/crontabs
cc -shared -fPIC -o run/clock.so clock.c || cannot_run cc

lines=('0-59/2 2 * * *' '*/2 2 * * *' '0 3 * * *')
echo 'root:*:0:0::/:/bin/sh' >etc/passwd
printf '%s required pam_permit.so\n' auth account session >etc/pam.d/cron
for i in "${!lines[@]}"; do echo "${lines[i]} root job$i"; done >etc/crontab
chmod 644 etc/crontab
TZ=CET-1CEST,M3.5.0,M10.5.0/3 timeout 60 unshare --user --map-root-user --mount sh -ec '
    mount --bind etc /etc && mount --bind run /run && mount --bind spool /var/spool
    LD_PRELOAD=/run/clock.so exec cron -f' || cannot_run cron
[ -s run/starts ] || cannot_run "cron has started no job"
for i in "${!lines[@]}"; do
    printf '%-16s %d starts%s\n' "${lines[i]}" "$(grep -c "^job$i " run/starts)" \
        "$(sed -n "s/^job$i/, the last at/p" run/starts | tail -n 1)"
done | tee seen
verdict [ "$(grep -c ' 30 starts\| 0 starts\| 1 starts, the last at 03:05' seen)" = 3 ]
