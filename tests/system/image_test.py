"""Shared code of the container tests: building the image, and machines that can run containers.

The image is built as `make image` does it, on a Debian from debootstrap, so no registry is needed.
Its layers stay in build/system for the next run. Podman's own configuration and images are not used.
"""

import ctypes
import os
import re
import shutil
import subprocess
import tarfile

import system_test as s
from system_test import c, t

IMAGE = "localhost/lockfs"
BASE = "localhost/debian"
# An image that has nothing but a shell and its tools.
BUSYBOX = "localhost/busybox"
STORE = t.REPOSITORY + "/build/system/images"
CLONE_NEWCGROUP = 0x02000000

STORAGE_CONF = """
[storage]
driver = "overlay"
graphroot = "%s"
runroot = "%s"
[storage.options]
additionalimagestores = [%s]
[storage.options.overlay]
skip_mount_home = "true"
"""
# No systemd runs on the machines, and a test may lack the right to raise limits.
CONTAINERS_CONF = """
[containers]
default_ulimits = ["nofile=1024:1024", "nproc=4096:4096"]
pids_limit = 0
cgroups = "no-conmon"
log_driver = "k8s-file"
netns = "host"
[engine]
runtime = "runc"
cgroup_manager = "cgroupfs"
events_logger = "none"
lock_type = "file"
tmp_dir = "%s"
"""


def podman_environment(name, store=None):
    """Returns the environment for a podman with a private store. By default it can also read the images of build()."""
    home = "%s/%s.podman" % (t.base(), name)
    os.makedirs(home, exist_ok=True)
    places = (store, store + ".run", "") if store else (home + "/store", home + "/run", '"%s"' % STORE)
    t.put(home + "/storage.conf", STORAGE_CONF % places, t.PLAIN)
    t.put(home + "/containers.conf", CONTAINERS_CONF % (places[1] + "/libpod"), t.PLAIN)
    return dict(s.ENVIRONMENT, HOME=home, BASE=BASE, BUILDAH_ISOLATION="chroot",
                CONTAINERS_STORAGE_CONF=home + "/storage.conf", CONTAINERS_CONF=home + "/containers.conf")


def build():
    """Builds IMAGE, BASE and BUSYBOX. Returns the environment for the podman that stores them."""
    environment = podman_environment("builder", STORE)

    def add(name, make_root, *options):
        if t.run(["podman", "image", "exists", name], env=environment).returncode != 0:
            with tarfile.open(t.base() + "/root.tar", "w") as archive:
                archive.add(make_root(), ".")
            s.must("podman", "import", *options, t.base() + "/root.tar", name, env=environment)

    add(BASE, lambda: s.debian("bookworm", "base-files", "base"))
    add(BUSYBOX, _busybox_root, "--change", 'CMD ["/bin/sleep", "inf"]')
    s.must("make", "-C", t.REPOSITORY, "image", env=environment)
    return environment


def _busybox_root():
    root = t.base() + "/busybox"
    os.makedirs(root + "/bin")
    shutil.copy("/bin/busybox", root + "/bin/")
    s.must("chroot", root, "/bin/busybox", "--install", "-s", "/bin")
    return root


def _enter_group(path):
    t.put(path + "/cgroup.procs", "0")
    t.check_libc(ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWCGROUP))


def _run_script(script, environment, timeout_s):
    result = t.run(["bash", "-eo", "pipefail", "-c", script], timeout_s, env=environment, cwd=t.REPOSITORY,
                   stderr=subprocess.STDOUT)
    return result.returncode, result.stdout.strip()


t.AGENT_CALLS.update(enter_group=_enter_group, run_script=_run_script)


class Machine:
    """A node of cluster_test.py with its own /run and control groups, and shared mounts as under systemd."""

    def __init__(self, node):
        self.init, self.name, self.host = node.init, node.name, node.host
        self.environment = podman_environment(self.name)
        self.diagnosis = "podman logs --tail 30 lockfsd"
        own = t.cat("/proc/self/cgroup").partition("0::")[2].strip()
        self.group = "%s%s/%s.%s" % (s.must("findmnt", "-fno", "TARGET", "-t", "cgroup2").strip(), own,
                                     os.path.basename(t.base()), self.name)
        os.mkdir(self.group)
        t.at_end(self._end)
        self.init.enter_group(self.group)
        self.must("""umount -R /sys; mount -t sysfs sysfs /sys; mount -t cgroup2 cgroup2 /sys/fs/cgroup
                     mount -t tmpfs -o mode=755 tmpfs /run; mount --make-rshared /""")

    def _end(self):
        self.init.kill()
        t.wait_until(lambda: "populated 0" in t.cat(self.group + "/cgroup.events"))
        for directory, _, _ in os.walk(self.group, topdown=False):
            os.rmdir(directory)

    def run(self, script, timeout_s=120):
        """Runs a bash script on the machine, and returns its exit status and output."""
        return tuple(self.init.begin("run_script", script, self.environment, timeout_s).finish(timeout_s + 30))

    def must(self, script, timeout_s=120):
        code, said = self.run(script, timeout_s)
        if code != 0:
            raise RuntimeError("%s: %s: %s" % (self.name, script, said[-3000:]))
        return said

    def check(self, script, name, timeout_s=120):
        """Checks that the script succeeds, and returns its output. A failure ends the test."""
        code, said = self.run(script, timeout_s)
        if not t.same(code, 0, name):
            raise RuntimeError(said[-3000:] + "\n" + self.run(self.diagnosis)[1])
        return said

    def soon(self, script, name, timeout_s=30):
        """Like check(), but retries the script until it succeeds or the timeout expires."""
        loop = "until said=$(exec 2>&1; %s\n); do [ $SECONDS -lt %d ] || { echo \"$said\"; exit 1; }; sleep 1; done"
        return self.check(loop % (script, timeout_s * t.SLOW) + '; echo "$said"', name, timeout_s + 60)

    def refuses(self, script, reason, name):
        """Checks that the script fails, and that its output matches the regular expression `reason`."""
        code, said = self.run(script)
        if not t.ok(code not in (0, None) and re.search(reason, said), name):
            t.note("%r: %s" % (code, said))


def machines(count):
    return [Machine(node) for node in c.Cluster(count=count)]
