#!/usr/bin/python3 -B
"""Tests that everything that is stored, sent or hashed has the same bytes on a big-endian machine.

It cross-compiles tests/unit/wire/test_byte_order.c for s390x, and runs it under qemu-user.
"""

import glob

import system_test as s
from system_test import t

SOURCES = """tests/unit/wire/test_byte_order.c tests/lib/table_fixture.c tests/lib/write_set_check.c
    fs/base/*.c fs/wire/*.c fs/state/*.c fs/state/*/*.c fs/io/store/cluster_file.c fs/io/store/disk.c fs/io/store/wal_format.c
    fs/io/net/join_token.c fs/io/net/peer_frame.c fs/io/net/peer_key.c
    fs/membership/cluster.c fs/membership/credentials.c fs/membership/peer_address.c fs/membership/peer_ping.c"""


def test():
    root = t.base() + "/s390x"
    folder = root + "/usr/lib/s390x-linux-gnu"
    s.unpack("bookworm", "s390x", root, "libisal-dev", "libisal2", "libnanopb-dev", "libssl-dev")
    objects = []
    for pattern in [t.BUILD + "/gen/*.pb.c", *(t.REPOSITORY + "/" + name for name in SOURCES.split())]:
        for source in glob.glob(pattern):
            objects.append("%s/%d.o" % (root, len(objects)))
            s.must("s390x-linux-gnu-gcc", "-std=c11", "-D_GNU_SOURCE", "-ffunction-sections", "-I" + t.REPOSITORY,
                   "-I" + t.BUILD + "/gen", "-Iusr/include", "-Iusr/include/s390x-linux-gnu", "-c", source,
                   "-o", objects[-1], cwd=root)
    s.must("s390x-linux-gnu-gcc", "-o", root + "/test", *objects, "-Wl,--gc-sections", "-L" + folder,
           "-lprotobuf-nanopb", "-lisal", "-l:libcrypto.a")
    result = t.run(["qemu-s390x", "-L", "/usr/s390x-linux-gnu", "-E", "LD_LIBRARY_PATH=" + folder, root + "/test"])
    t.same(result.returncode, 0, "the unit test of the byte order passes on s390x")
    t.note(result.stdout + result.stderr)


t.main(test, limit_s=900)
