#!/bin/bash
# File::Pid 1.01 for Perl, on a local disk.
#
# A program asks running(), and if nobody runs, calls write(), works and calls remove(). One would
# expect write() to store the number of the caller, also where a killed run has left its file.
#
# Instead it writes the number of the dead process again, and reports success. The manual says of
# new() that it takes the number from an existing file; that holds even if running() has just found
# that process dead. The file of the living program then looks stale to everybody:
#
#     first start:            the file names the new process, a second copy is refused
#     after a kill:           the file names the dead process, a second copy runs
#     after a kill, with pid: the file names the new process, a second copy is refused
#
# So a daemon that is restarted after a crash has no protection for as long as it runs, and a signal
# sent by its PID file misses it. Passing pid => $$ to new() avoids this, as in the last line.
# shellcheck source=findings/packages.sh
. "$(dirname "$0")/packages.sh"
debian libfile-pid-perl=1.01-3 libclass-accessor-perl=0.51-2
cd "$work" || exit 2
export PERL5LIB=$work/root/usr/share/perl5

cat >job.pl <<'PERL'
use File::Pid;
my ($seconds, $with_pid) = @ARGV;
$| = 1;
my $file = File::Pid->new({ file => 'job.pid', $with_pid ? (pid => $$) : () });
if ($file->running) {
    print "is refused\n";
    exit;
}
$file->write or die "write: $!";
print "runs\n";
sleep $seconds;
$file->remove;
PERL

# try LABEL WITH_PID   starts the job and a second copy, kills the job, and leaves its file as it was.
try()
{
    local job number whose=another
    rm -f job.log
    start job.log perl job.pl 60 "$2"
    job=$!
    until_true grep -q runs job.log
    number=$(cat job.pid)
    [ "$number" = "$job" ] && whose="the new"
    [ "$number" = "$killed" ] && whose="the dead"
    printf '%-23s the file names %s process, a second copy %s\n' "$1:" "$whose" "$(perl job.pl 0 "$2")" | tee -a seen
    { kill -KILL "$job" && wait "$job"; } 2>/dev/null
    started=()
    killed=$number
    # A second copy that has run has removed the file.
    [ -e job.pid ] || echo "$number" >job.pid
}
killed=none
try "first start" 0
try "after a kill" 0
try "after a kill, with pid" 1
verdict test "$(grep -c '^after a kill: .*the dead.*runs$\|the new.*refused$' seen)" = 3
