#!/usr/bin/python3 -B
"""Tests that lockfsd ignores the machine's OpenSSL configuration.

Daemons start, join, reload and restore a backup while OPENSSL_CONF names a file that would break their TLS.
"""

import lockfs_test as t

# With "level" every handshake would fail. With "fips" no algorithm would be available.
CONFIGURATIONS = {
    "level": "ssl_conf = ssl\n[ssl]\nsystem_default = all\n[all]\nCipherString = DEFAULT@SECLEVEL=4\n",
    "fips": "providers = list\nalg_section = algorithms\n[list]\nfips = on\nbase = on\n[on]\nactivate = 1\n"
            "[algorithms]\ndefault_properties = fips=yes\n",
}


def locks(node):
    return t.comes_true(lambda: t.run(["flock", "-n", node.path("x.lock"), "true"]).returncode == 0)


def under(name, port):
    path = "%s/%s.cnf" % (t.base(), name)
    t.put(path, "openssl_conf = start\n[start]\n" + CONFIGURATIONS[name], t.PLAIN)
    environment = {"OPENSSL_CONF": path, "OPENSSL_CONF_INCLUDE": "/nowhere", "OPENSSL_MODULES": "/nowhere",
                   "OPENSSL_ENGINES": "/nowhere"}
    first, second, restored = (
        t.Node("--name", "n%d" % i, "--listen", "%s:%d" % (t.own_address(), port + i), environment=environment)
        for i in range(3))
    first.start()
    second.spawn("--join", first.new_join_token("add", "--learner"))
    t.wait_until(lambda: second.is_up() or second.process.poll() is not None)
    t.ok(locks(second), name + ": a second node joins with a join token")
    t.same(first.member("rekey")[0], 0, name + ": the key can be changed")
    t.same(t.run([t.LOCKFSD, "--reload", str(first.process.pid)]).returncode, 0, name + ": the first reloads")
    second.stop()
    t.ok(locks(second.start()), name + ": a member starts again, and connects")
    backup = "%s/%s.backup" % (t.base(), name)
    t.run([t.BUILD + "/lockfs", "backup", "--mount", first.mount, backup])
    second.stop()
    first.stop()
    restored.start("--restore", backup, "--others-stopped")
    t.ok(locks(restored) and restored.new_join_token(), name + ": a restored cluster grants locks and issues join tokens")


def test():
    under("level", 7201)
    under("fips", 7211)


t.main(test)
