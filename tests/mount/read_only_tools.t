#!/usr/bin/python3 -B
"""Programs that only read files work on locks too: they end, see the locks, break none and acquire none."""

import os

import lockfs_test as t

# They read all that is below $M, and write it to $T. $HOME has the mount in it.
LOOKS = (
    ('ls -laR "$M"', 0), ('stat "$M"/job/x "$M" "$M"/job', 0), ('df "$M"', 0), ('df -i "$M"', 0),
    ('du -a "$M"', 0), ('find "$M" -ls', 0), ('file=$(echo "$M"/*/*) && test -n "$file"', 0),
    ('compgen -f "$M"/job/', 0), ('getfattr -d "$M"/job/x', 0),
    # Empty control files have the size of a page, as in /sys. These report that they are shorter.
    ('rsync -a "$M"/ "$T"/rsync', 23), ('tar -cf "$T"/tar -C "$M" .', 1),
    ('cat "$M"/job/{x,token,last,holders,waiters,.limit}', 0),
    ('cp -r "$M" "$T"/cp', 0), ('grep -r . "$HOME"', 0), ('grep -r . "$M"', 0),
    # What backs up a system, and is told to keep to one.
    ('tar --one-file-system -cf "$T"/tar-x -C "$HOME" .', 0),
    ('rsync -ax "$HOME"/ "$T"/rsync-x', 0), ('find "$HOME" -xdev -name x', 0), ('du -x "$HOME"', 0),
)

# They change things, and fail: another one holds the file, or there is no claim to write to.
EDITS = (
    ('vim.tiny -es -c "normal ihello" -c "w!" -c "q!" "$M"/job/x; grep -x content "$M"/job/x', 0),
    ('vim.tiny -es -c "normal ihello" -c wq "$M"/unlimited/new', 1),
    ('vim.tiny -es -c "normal ihello" -c wq "$M"/free/new', 1),
    ('vim.tiny -es -c q "$M"/job/holders', 0),
    # As nano does: it writes in place.
    ('echo hello 1<>"$M"/free/x', 1), ('touch "$M"/unlimited/new', 1),
    ('truncate -s 0 "$M"/free/x', 1),
    ('mv "$M"/job/x "$M"/job/y', 1), ('ln "$M"/job/x "$M"/unlimited/y', 1),
    ('ln -s x "$M"/unlimited/y', 1), ('rm -f "$M"/free/x', 0),
)


def test():
    home, copies = t.base() + "/home", t.base() + "/copies"
    os.mkdir(home)
    os.mkdir(copies)
    node = t.Node(mount=home + "/locks").start().make_unlimited()
    holder, waiter = t.Agent(), t.Agent()
    for name in ("job", "nightly", "free", "job/inner"):
        os.mkdir(node.path(name))
    fd = holder.acquire(node.path("job", "x"))
    holder.write(fd, b"content\n")
    holder.flock_file(node.path("nightly", "x"), t.EXCLUSIVE)
    holder.flock_file(node.path("script.lock"), t.SHARED)
    holder.mkdir(node.path("files", "directory.lock"))
    holder.symlink("me@host.1", node.path("link.lock"))
    waiter.begin("flock_file", node.path("nightly", "x"), t.EXCLUSIVE)
    t.wait_until(lambda: t.rows(node.path("nightly", "waiters")))

    def held():
        return [(names, row.token, row.file)
                for names in (("job", "holders"), ("nightly", "holders"), ("nightly", "waiters"),
                              ("free", "holders"), ("files", "holders"), (t.UNLIMITED, "holders"),
                              ("holders",))
                for row in t.rows(node.path(*names))]

    def run(scripts):
        for script, code in scripts:
            result = t.shell(script, M=node.mount, T=copies, HOME=home)
            if not t.same((result.returncode, held()), (code, before),
                          "%s: ends with %d, and changes no claim" % (script, code)):
                t.note(result.stdout[-500:] + result.stderr[-500:])

    before = held()
    number = t.status(node)["token"]
    run(LOOKS)
    t.same(t.status(node)["token"], number, "no reading program has acquired a lock, even for a moment")
    with open(copies + "/cp/job/x") as file:
        t.same(file.read(), "content\n", "a copy has what the holder wrote")
    t.same(os.listdir(copies + "/rsync-x/locks"), [], "rsync -x copies no lock")
    run(EDITS)
    for agent in (holder, waiter):
        agent.kill()


t.main(test)
