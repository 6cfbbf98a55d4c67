#!/bin/bash
# ftpsync 20180513, the script that updates Debian's mirrors, on a local disk.
#
# It removes its lockfile before it notifies the mirrors downstream, so that the next update may begin.
# When it exits, it removes the file again, although that may belong to the next update by then. A third
# update then runs beside the second. Nothing has to fail for this to happen:
#
#     while the first run notifies other mirrors, a third run is refused
#     after the first run has ended, a third run works beside the second
#
# Here rsync and runmirrors are replaced by stubs, and hooks decide how long each step takes.
# shellcheck source=findings/packages.sh
. "$(dirname "$0")/packages.sh"
debian ftpsync=20180513+nmu1
cd "$work" || exit 2

export HOME=$work
mkdir -p .config/ftpsync
cat >rsync <<'END'
#!/bin/sh
[ "$1" != --version ] || echo "rsync  version 3.2.7  protocol version 31"
END
echo '#!/bin/sh' >root/usr/bin/runmirrors
tee updates >notifies <<'END'
#!/bin/sh
step=$HOME/$RUN.${0##*/}
touch "$step"
while [ -e "$step.slow" ]; do sleep 0.1; done
END
chmod +x rsync updates notifies
cat >.config/ftpsync/ftpsync.conf <<END
MIRRORNAME=mirror TRACEHOST=mirror TO=$work/mirror RSYNC_HOST=none RSYNC=$work/rsync MAILTO=nobody
HUB=true HOOK1=$work/updates HOOK5=$work/notifies
END

third_run()
{
    RUN=third ftpsync sync:all >third.log 2>&1
    kill -0 "${started[1]}" || cannot_run "the second run has ended"
    if [ -e third.updates ]; then echo "works beside the second"; else echo "is refused"; fi
}

touch first.notifies.slow second.updates.slow
start first.log env RUN=first ftpsync sync:all
until_true test -e first.notifies
start second.log env RUN=second ftpsync sync:all
until_true test -e second.updates
before=$(third_run) || exit 2
rm first.notifies.slow
wait "${started[0]}"
after=$(third_run) || exit 2
rm second.updates.slow
echo "while the first run notifies other mirrors, a third run $before"
echo "after the first run has ended, a third run $after"
verdict test "$before, $after" = "is refused, works beside the second"
