#!/bin/bash
# mkdir of GNU coreutils 9.1.
#
# "mkdir -p a/b c/d" changes into the directories that it makes, and opens "." first in order to
# return. One would expect an error if that open fails.
#
# Instead it goes on where it is, makes a/c/d, and exits with 0. Here the open fails for lack of
# descriptors. A filesystem that refuses to open a directory has the same effect, unless it answers
# EACCES, after which mkdir forks for each argument.
# shellcheck source=findings/packages.sh
. "$(dirname "$0")/packages.sh"
debian coreutils=9.1-1
cd "$work" && mkdir made && cd made || exit 2

(exec <&- && ulimit -n 3 && exec "$work/root/bin/mkdir" -p a/b c/d)
status=$?
echo "exit status $status"
find . -type d
verdict [ "$status $(echo ./*/*/d ./c*)" = "0 ./a/c/d ./c*" ]
