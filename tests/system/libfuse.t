#!/usr/bin/python3 -B
"""With the libfuse of Debian testing, the daemon passes some tests of mounts and of takeovers.

Only the files that use libfuse are compiled again. The daemon runs on the C library of Debian testing, which
that libfuse needs.
"""

import glob
import os
import re

import system_test as s
from system_test import t

SOURCE = "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] http://deb.debian.org/debian testing main\n"
TESTS = ("mount/flock.t", "mount/kernel.t", "cluster/takeover_requests.t")


def unpack_packages(root):
    """apt gets a state of its own, so the machine stays as it is."""
    os.makedirs(root + "/lists/partial")
    t.put(root + "/sources.list", SOURCE, t.PLAIN)
    settings = {"Dir::Etc::SourceList": root + "/sources.list", "Dir::Etc::SourceParts": "-", "Dir::Cache": root,
                "Dir::State::Lists": root + "/lists", "Dir::State::status": "/dev/null", "Acquire::Languages": "none"}
    apt = ["apt-get", *("-o%s=%s" % setting for setting in settings.items())]
    s.must(*apt, "update")
    s.must(*apt, "download", "libc6", "libfuse3-dev", "?name(^libfuse3-[0-9]+$)", cwd=root)
    for package in glob.glob(root + "/*.deb"):
        t.note(os.path.basename(package))
        s.must("dpkg", "--extract", package, root)


def build_daemon(root):
    library, = glob.glob(root + "/usr/lib/*/libfuse3.so")
    folder = os.path.dirname(library)
    loader, = glob.glob(folder + "/ld*.so.*")
    sources = [path for path in glob.glob(t.REPOSITORY + "/fs/*/*.c")
               if re.search(r"#include .*fuse_(internal|lowlevel)\.h", t.cat(path))]
    others = s.must("pkg-config", "--libs", "libuv", "openssl", "libmicrohttpd", "mount").split()
    s.must("gcc", "-std=c11", "-D_GNU_SOURCE", "-Wall", "-Werror", "-pthread", "-fno-lto", "-o", root + "/lockfsd",
           "-I" + t.REPOSITORY, "-I" + root + "/usr/include/fuse3", *sources,
           t.BUILD + "/fs/daemon/main.o", t.BUILD + "/core.a", library, "-lprotobuf-nanopb", "-lisal", *others,
           "-Wl,--allow-shlib-undefined,--disable-new-dtags,-rpath=%s,--dynamic-linker=%s" % (folder, loader))
    t.ok(library in s.must(loader, "--list", root + "/lockfsd"), "the daemon loads the libfuse of Debian testing")
    return root + "/lockfsd"


def test():
    root = t.base() + "/testing"
    unpack_packages(root)
    environment = dict(os.environ, LOCKFSD=build_daemon(root), BUILD=t.BUILD, OLD="0")
    for name in TESTS:
        result = t.run([t.REPOSITORY + "/tests/" + name], 500, env=environment)
        if not t.same(result.returncode, 0, name + " passes with that libfuse"):
            t.note(result.stdout[-6000:] + result.stderr[-2000:])


t.main(test, limit_s=1700)
