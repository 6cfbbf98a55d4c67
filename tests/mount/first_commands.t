#!/usr/bin/python3 -B
"""Tests that `make demo` and `make check` find out whether they can mount, before they install or build
anything.

They run with reduced privileges in a copy of the tree, in which stubs replace installing, building and
testing.
"""

import os
import re
import shutil

import documents
import lockfs_test as t

DEMO, CHECK = (block.text for block in documents.blocks("README.md") if re.fullmatch(r"make \w+\n", block.text))
DEMO_OPTIONS, CHECK_OPTIONS = re.findall(r"`(docker run .*?)`", t.cat(t.REPOSITORY + "/README.md"))

STUB = '#!/bin/sh\necho "called: ${0##*/} $*"\n'
# A stub for $(MAKE). It runs the real make only for the two targets that choose packages and tests.
INNER_MAKE = """#!/bin/sh
case $* in
check-with*) exec make "$@" ;;
*check-unit) echo 'ok 1 - # SKIP for a reason' >build/gcc/tap/new.tap ;;
esac
echo "called: make $*"
[ "$2" != "${FAILS-nothing}" ]
"""
# All of these are on a minimal Debian with make.
PROGRAMS = "awk bash cut find grep id make mkdir mktemp mount nproc perl realpath rm rmdir sed sh sort test timeout touch umount unshare"

FUSE, NO_FUSE = "mknod -m 666 /dev/fuse c 10 229", ":"
NO_ADMIN = "--bounding-set=-sys_admin --inh-caps=-sys_admin "
USER = "--reuid=65534 --regid=65534 --clear-groups "


def make_tree():
    os.chdir(t.base())
    for folder in ("tests", "packaging", "examples", "bin", "fuse3", "tmp"):
        os.mkdir(folder)
    os.chmod("tmp", 0o1777)
    for name in ("Makefile", "tests/tests.mk", "tests/long_tests", "packaging/can_mount", "tests/check"):
        shutil.copy(t.REPOSITORY + "/" + name, name)
    for name, text in (("packaging/install_packages", STUB), ("examples/demo", STUB), ("bin/inner-make", INNER_MAKE), ("bin/modprobe", "")):
        t.put(name, text, t.PLAIN)
        os.chmod(name, 0o755)
    for name in PROGRAMS.split():
        os.symlink(shutil.which(name), "bin/" + name)
    os.symlink(shutil.which("fusermount3"), "fuse3/fusermount3")


def run(command, device=FUSE, rights="", variables=""):
    """Runs a command with a /dev of its own and these options of setpriv. Returns its status and its output."""
    result = t.run(["unshare", "--mount", "sh", "-ec", """
        mount -t tmpfs tmpfs /dev; mknod -m 666 /dev/null c 1 3; %s
        rm -rf build; install -d -m 777 build/gcc/tap; echo 'ok 1 # SKIP long ago' >build/gcc/tap/old.tap
        exec setpriv %s env -i PATH="$PWD/bin" TMPDIR="$PWD/tmp" MAKE=inner-make %s %s""" % (device, rights, variables, command)])
    t.note(result.stdout + result.stderr)
    return result.returncode, result.stdout + result.stderr


def demo_refuses(where, reason, *how):
    status, said = run(DEMO, *how)
    t.ok(status != 0 and "called:" not in said, "%s, the demo fails before it installs or builds anything" % where)
    t.ok(reason in said and DEMO_OPTIONS + " ..." in said and "chmod" not in said,
         "%s, the demo prints the reason and README's options" % where)


def demo_runs(where, *how):
    status, said = run(DEMO, *how)
    t.same((status, re.findall(r"called: (.*\S)", said)),
           (0, ["install_packages build", "make -j%d all" % len(os.sched_getaffinity(0)), "demo"]),
           "%s, the demo installs, builds on all cores, and runs" % where)


def check_skips(where, reason, *how):
    status, said = run(CHECK, *how)
    first, *calls, last = re.split(r"(called: .*)", said)
    t.ok(reason in first, "%s, make check names the obstacle before it installs anything" % where)
    t.same((status, [call.split()[-1] for call in calls[::2]]), (0, ["unit", "all", "check-unit", "check-daemonless", "quick-sim"]),
           "%s, make check installs and runs only what needs no mount" % where)
    t.ok("have passed" in last and reason in last and "new: for a reason" in last and "long ago" not in last,
         "%s, make check ends with what this run has skipped, and why" % where)
    return last


def containers():
    for where, *case in (("without /dev/fuse", "no /dev/fuse", NO_FUSE),
                         ("without CAP_SYS_ADMIN", "not permitted", FUSE, NO_ADMIN),
                         ("without /dev/fuse and CAP_SYS_ADMIN", "no /dev/fuse", NO_FUSE, NO_ADMIN)):
        demo_refuses(where, *case)
        t.ok(CHECK_OPTIONS in check_skips(where, *case), "%s, make check prints README's options" % where)
    demo_runs("without CAP_NET_ADMIN", FUSE, "--bounding-set=-net_admin")
    check_skips("without CAP_NET_ADMIN", "CAP_NET_ADMIN", FUSE, "--bounding-set=-net_admin")


def ordinary_user():
    for where, variables in (("for a user before fuse3 is installed", ""), ("for a user with fuse3", 'PATH="$PWD/bin:$PWD/fuse3"')):
        demo_runs(where, FUSE, USER, variables)
        for limit in (NO_ADMIN, "--no-new-privs"):
            demo_refuses("%s, under %s" % (where, limit.split()[0]), "not permitted", FUSE, USER + limit, variables)
    status, said = run(DEMO, FUSE + "; chmod 600 /dev/fuse", USER)
    t.ok(status != 0 and "chmod 666" in said and "docker" not in said, "the demo advises chmod if only the device's mode is wrong")
    status, said = run(DEMO, FUSE, USER.replace("65534", "47110"))
    t.ok(status != 0 and "UID 47110" in said and "docker" not in said, "the demo says so if the user has no name")
    check_skips("for a user", "need root", FUSE, USER)


def verdicts():
    status, said = run(CHECK)
    t.ok(status == 0 and "check-daemons" in said and "Skipped all" not in said, "make check runs real daemons where it can")
    status, said = run(CHECK, NO_FUSE, "", "CI=true")
    t.ok(status != 0 and "CI=true" in said, "make check fails instead of skipping where CI=true")
    status, said = run(CHECK, NO_FUSE, "", "FAILS=check-unit")
    t.ok(status != 0 and "FAILED" in said and "quick-sim" in said, "make check reports a failure despite skipped tests, and still runs the other parts")


def unloaded_module():
    t.put("bin/modprobe", "#!/bin/sh\n/bin/%s\n" % FUSE)
    demo_runs("if the module fuse only has to be loaded", NO_FUSE)


def test():
    make_tree()
    containers()
    ordinary_user()
    verdicts()
    unloaded_module()
    t.same(os.listdir("tmp"), [], "the trial mounts leave nothing behind")


t.main(test)
