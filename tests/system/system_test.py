"""Shared code of the system tests: containers that boot a clean Debian with systemd, on the machines of
cluster_test.py.

Debian is downloaded once, into build/system. A container's changes go into an overlay, which is discarded
after the test.
"""

import glob
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "cluster"))
import cluster_test as c  # noqa: E402
from cluster_test import t  # noqa: E402
from documents import example  # noqa: E402, F401

ENVIRONMENT = {"PATH": "/usr/sbin:/usr/bin", "DEBIAN_FRONTEND": "noninteractive"}
# Boots the root directory $1, with its control groups below $2. The mounts are private to this container.
BOOT = """
    mount -t cgroup2 cgroup2 /sys/fs/cgroup && mount -t tmpfs tmpfs /run &&
    echo 0 >"/sys/fs/cgroup/$2/cgroup.procs" &&
    exec systemd-nspawn --boot --directory "$1" --register=no --keep-unit --bind /dev/fuse \
        --system-call-filter=open_by_handle_at \
        --link-journal=no --resolv-conf=off --console=read-only --machine "$(hostname)"
"""
RUNS_INSTALLED_PROGRAM = """for pid in $(systemctl show --value -p MainPID lockfsd) $(cat /var/lib/lockfs/lock); do
    [ /proc/$pid/exe -ef /usr/sbin/lockfsd ]; done"""


def must(*argv, **named):
    result = t.run(argv, 1500, stderr=subprocess.STDOUT, **named)
    if result.returncode != 0:
        raise RuntimeError("%s: %s" % (" ".join(argv), result.stdout[-3000:]))
    return result.stdout


def check_lto(program, name):
    """Checks that gcc has optimised the program at link time. The Makefile has gcc record its options in a section that
    strip keeps. The record begins with the language that was compiled, which is GIMPLE only at link time."""
    record = must("readelf", "--string-dump=.GCC.command.line", program)
    if not t.ok("GNU GIMPLE" in record, name + " was built with link-time optimisation"):
        t.note(record)


def package():
    return glob.glob(t.REPOSITORY + "/build/lockfs_*.deb")[0]


def later_package(number, edit="true"):
    """Returns a copy of the package with `number` appended to its version. The script `edit` may change its files."""
    tree = "%s/later%d" % (t.base(), number)
    must("dpkg-deb", "--raw-extract", package(), tree)
    must("sh", "-ec", "sed -i '/^Version:/s/$/.%d/' DEBIAN/control; %s" % (number, edit), cwd=tree)
    must("dpkg-deb", "-Znone", "--build", tree)
    return tree + ".deb"


def debian(suite, packages, name=None):
    """Returns the root directory of a minimal installation of this Debian release, with these additional packages."""
    root = "%s/build/system/%s" % (t.REPOSITORY, name or suite)
    if not os.path.exists(root):
        # Use a new directory, because debootstrap fails on the remains of an interrupted run.
        os.makedirs(os.path.dirname(root), exist_ok=True)
        new = tempfile.mkdtemp(prefix=root + ".")
        os.chmod(new, 0o755)
        must("unshare", "--mount", "debootstrap", "--variant=minbase", "--include=" + packages, suite, new)
        os.rename(new, root)
    shutil.copy("/etc/hosts", root + "/etc/")
    return root


class Container:
    def __init__(self, node, image):
        self.node = node
        self.root = node.data + ".root"
        for suffix in ("", ".upper", ".work"):
            os.mkdir(self.root + suffix)
        node.init.run("mount", "-t", "overlay", "overlay", self.root, "-o",
                      "lowerdir=%s,upperdir=%s.upper,workdir=%s.work" % (image, self.root, self.root))
        node.init.run("rm", "-f", self.root + "/etc/hostname")
        own = t.cat("/proc/self/cgroup").partition("0::")[2].strip()
        self.group = "%s/%s.%s" % (own, os.path.basename(t.base()), node.name)
        self.group_path = must("findmnt", "-fno", "TARGET", "-t", "cgroup2").strip() + self.group
        t.at_end(self.shut_down)
        self.boot()

    def boot(self):
        os.mkdir(self.group_path)
        argv = ["unshare", "--mount", "sh", "-c", BOOT, "sh", self.root, self.group]
        self.process = c.Process(self.node.init, argv, self.node.log_path, {})
        if not t.comes_true(self._is_up, 60):
            raise RuntimeError("the container does not boot")

    def _is_up(self):
        self.systemd = t.outcome(t.outer_pid, self.process.pid, 1) if self._has_init() else None
        return self.systemd and self.output("systemctl is-system-running --wait") in ("running", "degraded")

    def _has_init(self):
        return os.path.exists(self.group_path + "/payload/init.scope")

    def shut_down(self):
        if self.process.poll() is not None:
            return
        self.process.terminate()
        self._await_end()

    def crash(self):
        """Kills all processes at once. The other machines get no notice from the daemon."""
        os.kill(self.systemd, signal.SIGKILL)
        self._await_end()

    def _await_end(self):
        self.process.wait(120)
        for directory, _, _ in os.walk(self.group_path, topdown=False):
            os.rmdir(directory)

    def path(self, path):
        """Translates a path in the running container into one that the test can open."""
        return "/proc/%d/root%s" % (self.systemd, path)

    def run(self, script):
        # Use a new session. The MainPID of a stopped unit is 0, and `kill 0` would otherwise kill the test.
        return t.run(["setsid", "--wait", "nsenter", "--all", "--target", str(self.systemd), "bash", "-ec",
                      "cd /root; PATH=/usr/local/sbin:/usr/local/bin:$PATH\n" + script],
                     300, stderr=subprocess.STDOUT, env=ENVIRONMENT)

    def output(self, script):
        return self.run(script).stdout.strip()

    def check(self, script, name=None):
        """Checks that the script succeeds, and returns its output."""
        result = self.run(script)
        if not t.same(result.returncode, 0, "%s: %s" % (self.node.name, name or script.strip())):
            t.note(result.stdout + self.output("journalctl -n 30"))
        return result.stdout

    def soon(self, script, name):
        t.comes_true(lambda: self.run(script).returncode == 0)
        self.check(script, name)


def image_with_systemd():
    return debian("bookworm", "systemd,systemd-sysv,dbus,iproute2,procps,cron,plocate,python3-minimal")


def image_with_package(*more):
    """
    Returns a root directory with the lockfs package in /root/build. Containers cannot reach a mirror, so its
    dependencies and the packages in `more` are downloaded into apt's cache.
    """
    image = image_with_systemd()
    shutil.rmtree(image + "/root/build", ignore_errors=True)
    os.mkdir(image + "/root/build")
    shutil.copy(package(), image + "/root/build")
    t.put(image + "/etc/apt/apt.conf.d/yes", 'APT::Get::Assume-Yes "true";\n', t.PLAIN)
    must("chroot", image, "sh", "-c", "apt-get install --download-only /root/build/*.deb " + " ".join(more))
    return image


def containers(count):
    image = image_with_package()
    return [Container(node, image) for node in c.Cluster(count=count)]


def named_container(node, image, name):
    node.name = name
    node.init.run("hostname", name)
    return Container(node, image)


def archive(architecture, folder):
    """Unpacks the newest archive of `make release` into `folder`, and returns `folder`."""
    os.makedirs(folder, exist_ok=True)
    newest = max(glob.glob("%s/build/lockfs-*-linux-%s.tar.gz" % (t.REPOSITORY, architecture)), key=os.path.getmtime)
    must("tar", "-xf", newest, "-C", folder, "--strip-components=1")
    return folder


def unpack(suite, architecture, root, *packages):
    """Unpacks packages of this Debian release and architecture into `root`, without their dependencies."""
    apt = [t.REPOSITORY + "/packaging/release/apt", suite, architecture]
    os.makedirs(root)
    must(*apt, "update")
    must(*apt, "download", *packages, cwd=root)
    for path in glob.glob(root + "/*.deb"):
        t.note(os.path.basename(path))
        must("dpkg", "--extract", path, root)
