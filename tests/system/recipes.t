#!/usr/bin/python3 -B
"""Runs the recipes under "Other layouts" in docs/operations.md, exactly as printed, in containers with systemd."""

import re

import system_test as s
from system_test import c, t

PAGE = "docs/operations.md"
PACKAGES = "cloud-init curl"


class Site:
    def __init__(self):
        self.image = s.image_with_package(PACKAGES)
        self.nodes = list(c.Cluster(count=7))
        self.hosts = "".join("%s locks.example.com\n" % node.address() for node in self.nodes[:3]) + \
            "%s files.example.com\n" % self.nodes[0].address()
        self.join_token = None

    def machine(self, layer=None):
        box = s.Container(self.nodes.pop(0), "%s:%s" % (layer, self.image) if layer else self.image)
        if not layer:
            box.run("echo '%s' >>/etc/hosts" % self.hosts)
        return box

    def follow(self, title, **boxes):
        """
        Runs each command of a recipe on the machine that its prompt names. The output of --print-only
        replaces JOIN_TOKEN.
        """
        for name, line in re.findall(r"^(\w+)# ((?:.*\\\n)*.*)$", s.example(title, PAGE), re.M):
            said = boxes[name].check(line.replace("JOIN_TOKEN", self.join_token or ""), line)
            if "--print-only" in line:
                self.join_token = said.strip()


def name_of(box):
    return box.output("awk '/^node / { print $2 }' /locks/.lockfs/status")


def sees_the_job(box, name):
    box.soon("lockfs run -n /locks/job -- false || [ $? = 75 ]", name)


def third_vote(site):
    web1, web2, tiny = (site.machine() for _ in range(3))
    for box in (web1, web2, tiny):
        box.check("apt install ./build/*.deb")
    site.follow("Two machines and a third vote", web1=web1, web2=web2, tiny=tiny)
    web1.soon("[ $(lockfs member | grep -c voter) = 3 ]", "three machines vote")
    tiny.check("! findmnt --list -t fuse.lockfs && test ! -e /locks", "the third machine has no mount")
    for down, other in ((web1, web2), (web2, web1)):
        down.shut_down()
        other.soon("flock -n /locks/x true", "locks are granted while the other machine is down")
        down.boot()
        down.soon("flock -n /locks/x true", "locks are granted on a machine that has booted again")
    return web1


def machine_image(site, web1):
    image = site.machine()
    image.run("cp build/*.deb lockfs.deb")
    site.follow("A machine image", image=image)
    image.shut_down()
    image.node.init.run("umount", image.root)
    web1.check("! lockfs member | grep ephemeral", "the machine that makes the image has not joined")
    copies = [site.machine(image.root + ".upper") for _ in range(2)]
    for box in copies:
        sees_the_job(box, "a copy of the image joins at its first boot")
    name = name_of(copies[0])
    copies[0].shut_down()
    web1.soon("! grep '^%s ' /locks/.lockfs/members" % name, "a machine that is shut down is no member")
    copies[0].boot()
    sees_the_job(copies[0], "a copy of the image joins anew when it boots again")


def cloud_init(site, web1):
    web1.check("""apt install python3; mkdir files; cp build/*.deb files/lockfs.deb
        systemd-run python3 -m http.server --directory /root/files 80""", "a web server has the package")
    box = site.machine()
    box.check("""apt install %s; mkdir -p /var/lib/cloud/seed/nocloud; cd /var/lib/cloud/seed/nocloud
        echo 'instance-id: one' >meta-data
        printf 'datasource_list: [NoCloud]\\nnetwork: {config: disabled}\\n' >/etc/cloud/cloud.cfg.d/99.cfg
        cat >user-data <<'END'\n%sEND""" % (PACKAGES, s.example("cloud-init", PAGE).replace("JOIN_TOKEN", site.join_token)),
              "cloud-init has the user data, and lockfs is not installed")
    box.shut_down()
    box.boot()
    sees_the_job(box, "cloud-init installs the package, and the machine joins")


def test():
    site = Site()
    web1 = third_vote(site)
    web1.check("mkdir /locks/job; systemd-run -u holder lockfs run /locks/job -- sleep infinity")
    site.follow("Autoscaling", web1=web1)
    machine_image(site, web1)
    cloud_init(site, web1)
    web1.check("systemctl is-active holder; systemctl stop holder", "the job has run through all recipes")


t.main(test, limit_s=1500)
