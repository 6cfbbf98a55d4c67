#!/usr/bin/python3 -B
"""Tests unmodified programs in a cluster, beyond the single exclusive lock that program_table.t covers: shared
locks, options, and the data that they change under their locks.

Debian 12 has no ccache 4.8. It is tried as well if the variable NEW_CCACHE has its path.
"""

import os

import cluster_test as c
import known_programs as k
import lockfs_test as t
import programs_test as p


def sh(node, script, name):
    result = p.run(node, script, F=node.path("files", name), T=t.base())
    if result.returncode != 0:
        t.note(result.stderr)
    return result


def flock_options(one, two):
    """Checks the exit status of flock(1) with various options while another node holds the lock."""
    def says(node, options, command="true"):
        return p.run(node, 'flock %s "$F" %s' % (options, command), F=node.path("opt")).returncode

    held = p.LockMethod("opt", 'exec flock "$F" $HOLD').start(one, one.path("opt"), holds_s=1000)
    t.ok(held.got(), "flock(1) gets an exclusive lock")
    for options, code in (("-n", 1), ("-x -n", 1), ("-s -n", 1), ("-n -E 9", 9), ("-w 0.1", 1),
                          ("-w 0.1 -E 9", 9), ("--verbose -n", 1)):
        t.same(says(two, options), code, "flock %s on the other node exits with %d" % (options, code))
    held.kill()
    held = p.LockMethod("opt", 'exec flock -s "$F" $HOLD').start(one, one.path("opt"), holds_s=1000)
    t.ok(held.got(), "flock -s gets a shared lock")
    t.same((says(two, "-s -n"), says(two, "-n"), says(two, "-x -w 0.1")), (0, 1, 1),
           "another node can share a shared flock, but not lock it exclusively")
    held.kill()
    script = 'exec 9>"$F"; flock 9; flock -u 9; $HOLD'
    held = p.LockMethod("opt", script).start(one, one.path("opt"), holds_s=1000)
    t.ok(held.got(), "flock -u succeeds while the file stays open")
    t.same(says(two, "-n"), 0, "another node gets the lock after flock -u")
    held.kill()


def shared(one, two, name, reads, writes):
    reader, writer = p.LockMethod(name, reads), p.LockMethod(name, writes)
    held = reader.start(one, one.path("files", name), holds_s=1000)
    there = two.path("files", name)
    t.same((held.got(), reader.gets(two, there), writer.gets(two, there)), (True, True, False),
           name + ": readers on two nodes keep a writer out")
    held.kill()


def together(nodes, script, name):
    agents = [node.agent().begin("run_script", script, {"F": node.path("files", name), "T": t.base(),
                                                        "N": str(node.number)}) for node in nodes]
    results = [agent.finish() for agent in agents]
    for result in results:
        if result.returncode != 0:
            t.note(result.stderr)
    return results


def committers(one, two):
    """Commits to one svn repository from two nodes. Its lock is a link through /proc/self/cwd to each node's mount."""
    sh(one, 'touch "$F/write-lock" && svnadmin create "$T/r" && '
            'ln -sf /proc/self/cwd/write-lock "$T/r/db/write-lock"', "")
    before = int(one.cat("files", "last"))
    together((one, two), 'cd "$F" && for i in 1 2 3; do '
                         'svn --config-dir "$T/svn$N" mkdir -m m "file://$T/r/$N-$i"; done', "")
    t.same(sh(one, 'svnadmin verify -q "$T/r" && svnlook youngest "$T/r"', "").stdout, "6\n",
           "svn: two committers lose no revision")
    t.ok(int(one.cat("files", "last")) >= before + 6, "each commit of svn took the lock")


def ping_pong(one, two):
    way = p.LockMethod("ping_pong", 'exec stdbuf -o0 ping_pong -rw "$F" 3')
    runs = [way.start(node, node.path("files", "ping-pong")) for node in (one, two)]
    t.ok(t.comes_true(lambda: all("data increment = 2" in run.output() for run in runs)),
         "ping_pong: data increment = 2 on both nodes")
    for run in runs:
        run.kill()


def ccache(one, two, program):
    sh(one, 'mkdir "$F" "$T/cache" && ln -s /proc/self/cwd "$T/cache/lock"', "ccache")
    results = together((one, two), 'cd "$F" && export CCACHE_DIR=$T/cache CCACHE_LOGFILE=$T/log$N && '
                       'echo "int a$N;" >"$T/$N.c" && {0} cc -c "$T/$N.c" -o "$T/$N.o" && '
                       '{0} --cleanup && grep -q "Acquired.*/lock/" "$T/log$N"'.format(program), "ccache")
    t.same([result.returncode for result in results], [0, 0], "ccache compiles and cleans up")
    t.same(two.ls("files", "ccache"), [], "ccache leaves no lock behind")


def history(one, two):
    """zsh locks by a symbolic link for each line that it adds, and cannot be made to keep the lock."""
    script = ('export HISTFILE=$F; zsh -f -i -c "HISTSIZE=99 SAVEHIST=99; '
              'for i in {1..10}; do print -s $N-\\$i; fc -AI; done"')
    agents = [node.agent().begin("run_script", script, {"F": node.path("history"),
                                                        "N": str(node.number)}) for node in (one, two)]
    for agent in agents:
        agent.finish()
    t.same(len(set(two.cat("history").split())), 20, "zsh: a shared history loses no line")


def swap_files(one, two):
    """Two vims on different nodes keep their swap files on lockfs, and must notice each other."""
    with open(t.base() + "/text", "w") as file:
        file.write("text\n")
    vim = p.LockMethod("vim", """exec vim.tiny -es --cmd "set directory=$F" -c '!$HOLD' -c q! """
                              '"${HOLD%/*}/text"')
    sh(one, 'mkdir "$F"', "vim")
    first = vim.start(one, one.path("files", "vim"), holds_s=1000)
    t.ok(first.got(), "vim edits a file")
    t.same(two.ls("files", "vim"), ["text.swp"], "vim's swap file is seen on another node")
    second = vim.start(two, two.path("files", "vim"), holds_s=1000)
    t.ok(second.got(), "a second vim edits the same file on another node")
    t.same(two.ls("files", "vim"), ["text.swo", "text.swp"], "the second vim takes the next name for its swap file")
    first.kill()
    second.kill()


def test():
    cluster = c.Cluster(*p.TTL).start()
    one, two = cluster.followers()[0], cluster.leader()
    flock_options(one, two)
    shared(one, two, "s6", 'exec s6-setlock -r -n "$F" $HOLD', 'exec s6-setlock -n "$F" $HOLD')
    sh(one, 'mkdir "$F"', "borg")
    shared(one, two, "borg", k.borg(False), k.borg(True))
    committers(one, two)
    ping_pong(one, two)
    history(one, two)
    swap_files(one, two)
    if "NEW_CCACHE" in os.environ:
        ccache(one, two, os.environ["NEW_CCACHE"])


t.main(test)
