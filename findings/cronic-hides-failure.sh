#!/bin/bash
# cronic 3 and chronic of moreutils 0.67, from Debian.
#
# Both programs hide the output of a cron job unless it fails. One would expect such a wrapper to
# exit with the status of its command, as chronic does. cronic(1) does not mention its own status.
#
# Instead cronic prints its report of the failure, and exits with 0. So "cronic backup && prune"
# prunes after a failed backup, and a scheduler or lock wrapper around cronic records a success and
# does not try again.
# shellcheck source=findings/packages.sh
. "$(dirname "$0")/packages.sh"
debian cronic=3-2.1 moreutils=0.67-1 libipc-run-perl=20220807.0-1

PERL5LIB=$work/root/usr/share/perl5 "$work/root/usr/bin/chronic" sh -c 'exit 3'
[ $? = 3 ] || cannot_run "chronic did not pass the status on"
report=$("$work/root/usr/bin/cronic" sh -c 'exit 3')
status=$?
[[ $report == *"RESULT CODE: 3"* ]] || cannot_run "cronic did not report the failure"
echo "The job exits with 3, chronic with 3, and cronic with $status."
verdict [ "$status" = 0 ]
