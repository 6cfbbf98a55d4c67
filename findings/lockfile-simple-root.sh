#!/bin/bash
# LockFile::Simple 0.208 for Perl, on a local disk.
#
# The module looks whether the lockfile exists, and then creates it without O_EXCL and without write
# permission. It counts on that permission to refuse a second program that has looked at the same time.
# Root is never refused, so it overwrites the first program's file, and both have the lock. Here strace
# delays the first program between its look and its open:
#
#     nobody: 1 of 2 got the lock
#     root: 2 of 2 got the lock
#
# So the lock is sound in a test by an ordinary user, and not in root's cron job. This needs root.
# shellcheck source=findings/packages.sh
. "$(dirname "$0")/packages.sh"
[ "$(id -u)" = 0 ] || cannot_run "this needs root"
debian liblockfile-simple-perl=0.208-1.1
cd "$work" || exit 2

cat >take.pl <<'PERL'
use LockFile::Simple;
my ($user, $file) = @ARGV;
$> = getpwnam($user);
print "got\n" if LockFile::Simple->make->trylock($file);
PERL
module=$(find "$work" -path '*/LockFile/Simple.pm')
[ -n "$module" ] || cannot_run "the module is missing"
# The module loads its other parts later, when the user has changed.
export PERL5LIB=${module%/LockFile/Simple.pm}
chmod -R a+rX "$work"
mkdir -m 777 locks

for user in nobody root; do
    file=$work/locks/$user
    strace -o "$user.trace" -P "$file.lock" -e inject=openat:delay_enter=3s:when=1 \
        perl take.pl "$user" "$file" >"$user.first" &
    until_true grep -q openat "$user.trace"
    perl take.pl "$user" "$file" >"$user.second"
    wait $!
    echo "$user: $(cat "$user.first" "$user.second" | grep -c got) of 2 got the lock" | tee -a seen
done
verdict test "$(grep -c 'nobody: 1\|root: 2' seen)" = 2
