#!/bin/bash
# Ruby 3.1.2 and 4.0.6, sleep.
#
# A program sleeps for 5 seconds between two renewals of a lock, and is stopped from the end of the
# first second to that of the seventh. One would expect that it wakes as soon as it may go on.
#
# Instead that depends on the version and on the thread. Of two threads that begin the same sleep
# together, one can leave the pause out of its count, and sleep the 4 seconds that it had left:
#
#     3.1.2: 7 and 11 seconds
#     4.0.6: 7 and 7 seconds
#
# So a renewal that is overdue after a pause can be late by nearly a whole period more.
# shellcheck source=findings/packages.sh
. "$(dirname "$0")/packages.sh"
debian ruby3.1=3.1.7+really3.1.2-0+deb12u1 libruby3.1=3.1.7+really3.1.2-0+deb12u1
conda ruby=4.0.6=h95e6935_0
cd "$work" || exit 2

cat >sleep.rb <<'EOF'
def timed_sleep
  began = Process.clock_gettime(Process::CLOCK_MONOTONIC)
  sleep 5
  (Process.clock_gettime(Process::CLOCK_MONOTONIC) - began).floor
end
other = Thread.new { timed_sleep }
spawn "sleep 1; kill -STOP #{$$}; sleep 6.1; kill -CONT #{$$}; sleep 5"
puts "#{RUBY_VERSION}: #{[timed_sleep, other.value].sort.join(' and ')} seconds"
Process.wait
EOF
for ruby in ruby3.1 ruby; do
    "$ruby" --disable-gems sleep.rb >>seen || cannot_run "$ruby failed"
done
cat seen
verdict [ "$(cut -d ' ' -f 2,4 seen | xargs)" = '7 11 7 7' ]
