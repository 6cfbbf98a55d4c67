"""Builds other commits of lockfs, for the tests and benchmarks that compare this tree with them."""

import os
import re
import subprocess

REPOSITORY = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))


def last_release():
    """Returns the commit of the previous release, or None outside a git repository. Not every clone has the tags, so
    this finds the commit that added the second heading of CHANGELOG.md. The first always describes this tree."""
    if not os.path.exists(REPOSITORY + "/.git"):
        return None
    with open(REPOSITORY + "/CHANGELOG.md") as file:
        heading = re.findall(r"^## .*", file.read(), re.M)[1]
    commits = subprocess.check_output(["git", "-C", REPOSITORY, "log", "--format=%H", "-S" + heading, "--",
                                       "CHANGELOG.md"], text=True).split()
    if not commits:
        raise RuntimeError("git finds no commit that wrote '%s'" % heading)
    return commits[0]


def own_format():
    """Returns the newest format that this tree knows, as `.lockfs/status` shows it."""
    with open(REPOSITORY + "/fs/wire/format.h") as header:
        return re.search(r"FORMAT = (\d+)", header.read())[1]


def can_upgrade_from(revision):
    """Whether this tree accepts the format of that commit. If not, an upgrade requires a backup and a restore."""
    theirs = subprocess.check_output(["git", "-C", REPOSITORY, "show", revision + ":fs/wire/format.h"], text=True)
    with open(REPOSITORY + "/fs/wire/format.h") as ours:
        return int(re.search(r"FORMAT = (\d+)", theirs)[1]) >= int(re.search(r"FORMAT_OLDEST = (\d+)", ours.read())[1])


def make(tree, *arguments):
    """Runs make with that tree's own defaults, ignoring the options of any make that started this process."""
    environment = {name: value for name, value in os.environ.items()
                   if name not in ("BUILD", "LTO", "MAKEFLAGS", "MAKELEVEL", "MFLAGS", "SANITIZE", "WERROR")}
    result = subprocess.run(["make", "-C", tree, "-j%d" % os.cpu_count(), *arguments], text=True,
                            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, env=environment,
                            check=False)
    if result.returncode != 0:
        raise RuntimeError("%s does not build: %s" % (tree, result.stdout[-2000:]))


def unpack(revision, tree):
    """Makes the directory `tree`, with the sources of that commit."""
    os.mkdir(tree)
    archive = subprocess.Popen(["git", "-C", REPOSITORY, "archive", revision], stdout=subprocess.PIPE)
    subprocess.run(["tar", "-x", "-C", tree], stdin=archive.stdout, check=True)
    if archive.wait() != 0:
        raise RuntimeError("there is no commit %s" % revision)


def build(revision, tree):
    """Builds that commit in the new directory `tree`, without optimization. Returns the paths of its tool and daemon."""
    unpack(revision, tree)
    make(tree, "BUILD=build/release", "CFLAGS=-O0", "QUICK=1", "all")
    return tree + "/build/release/lockfs", tree + "/build/release/lockfsd"
