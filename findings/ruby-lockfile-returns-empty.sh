#!/bin/bash
# lockfile 2.1.3 for Ruby, on a local disk.
#
# A holder is suspended for longer than max_age. A second program takes the lock over, does its work
# and releases it. When the first one resumes, one would expect StolenLockError and no other effect.
#
# It gets that error. But its refresh touches the lockfile before it checks whose file that is, and
# the touch creates a missing file. After the error the library does not unlock, so the new file
# stays. It is empty and belongs to nobody, and it keeps everybody out:
#
#     after the second has released:  no lockfile, a newcomer gets the lock
#     the first resumes:              Lockfile::StolenLockError
#     after the first has ended:      a lockfile of 0 bytes, a newcomer is refused
#
# This lasts until the file is stale in its turn. With the default options that takes an hour, and
# whoever removes it then waits for another half hour. Only the second program has shorter times here.
# shellcheck source=findings/packages.sh
. "$(dirname "$0")/packages.sh"
command -v ruby >/dev/null || cannot_run "no ruby"
debian ruby-lockfile=2.1.3-1.1
cd "$work" || exit 2
export RUBYLIB=$work/root/usr/lib/ruby/vendor_ruby

cat >take.rb <<'RUBY'
require 'lockfile'
$stdout.sync = true
options = { 'first' => {}, 'second' => { max_age: 2, suspend: 0, timeout: 30 }, 'newcomer' => { retries: 1 } }
begin
  Lockfile.new('job.lock', options.fetch(ARGV[0])).lock do
    puts 'gets the lock'
    sleep 60 if ARGV[0] == 'first'
  end
rescue Lockfile::MaxTriesLockError
  puts 'is refused'
rescue Lockfile::StolenLockError => error
  puts error.class
end
RUBY

# state   says whether there is a lockfile, and what happens to a program that asks for the lock.
state()
{
    local file="no lockfile"
    [ -e job.lock ] && file="a lockfile of $(stat -c %s job.lock) bytes"
    echo "$file, a newcomer $(ruby take.rb newcomer)"
}

start first.log ruby take.rb first
first=$!
until_true grep -q 'gets the lock' first.log
# The first refresh comes at once, and the next after 8 seconds.
sleep 1
kill -STOP "$first"
ruby take.rb second >second.log 2>&1
grep -q 'gets the lock' second.log || cannot_run "the second program has not taken the lock over"
echo "after the second has released:  $(state)" | tee seen
kill -CONT "$first"
wait "$first"
started=()
echo "the first resumes:              $(tail -n 1 first.log)" | tee -a seen
echo "after the first has ended:      $(state)" | tee -a seen
verdict test "$(grep -c 'released: *no lockfile.*gets\|StolenLockError\|ended: .* 0 bytes.*refused' seen)" = 3
