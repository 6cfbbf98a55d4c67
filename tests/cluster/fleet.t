#!/usr/bin/python3 -B
"""Simulates a year of a fleet in which nobody removes members by hand. Ephemeral nodes come and go, all with one join
token. The servers, which are the permanent nodes that may vote, are stopped and replaced, oldest first. Then a zone is
lost. A command that holds a lock throughout must never be stopped, and tokens must keep increasing.

Environment: MACHINES, how many ephemeral machines come and go. `make soak-fleet` has 2,000.
"""

import os

import cluster_test as c
import lockfs_test as t

MACHINES = int(os.environ.get("MACHINES", 48))
ZONES = "abc"
SERVERS = 5
HOSTS = 4  # each runs one ephemeral node at a time
NAME = "locks.example.com"
LOCKFS = t.BUILD + "/lockfs"

# The job appends its token while it holds the lock, so the file has the order of the grants.
JOB = """ "$LOCKFS" run -w 120 "$MOUNT/job" -- sh -c 'echo "$LOCKFS_TOKEN $0" >>"$TOKENS"' """

# Runs the ephemeral nodes $1 to $2 in turn, each with a new data directory. Every eighth is killed instead of stopped.
MACHINES_OF_A_HOST = """
    for n in $(seq "$1" "$2"); do
        data=$DISKS/$n
        mkdir "$data"
        "$LOCKFSD" -f --data "$data" --name "vm$n" --join-file "$JOIN_TOKEN" "$MOUNT" &
        until findmnt -t fuse.lockfs "$MOUNT" >/dev/null; do kill -0 $!; sleep 0.02; done
        %s "vm$n"
        if [ $((n %% 8)) = 0 ]; then
            for signal in STOP KILL; do kill -$signal "$(cat "$data/lock")" $!; done
            wait $! || true
        else
            kill $!
            wait $!
        fi
        while umount -l "$MOUNT" 2>/dev/null; do :; done
        "$LOCKFSD" --remove-guard "$MOUNT"
        rm -r "$data"
    done
""" % JOB

JOBS_OF_THE_SURVIVOR = """
    until [ -e "$DISKS/end" ]; do %s survivor; sleep 0.2; done
""" % JOB


class Fleet:
    def __init__(self):
        self.cluster = c.Cluster("--ttl", "10", "--election-ms", "500", "--heartbeat-ms", "50",
                                 count=2 * SERVERS + 2 + 1 + HOSTS)
        self.survivor, *self.hosts = self.cluster.nodes[-1 - HOSTS:]
        self.unused = self.cluster.nodes[:-1 - HOSTS]
        self.servers = []  # the oldest first
        self.zone = {}
        self.lost = []
        self.machines = 0
        self.names, self.tokens, self.join_token = (t.base() + "/" + name
                                                    for name in ("hosts", "tokens", "join-token"))
        c.touch(self.names)
        for node in self.cluster:
            node.init.run("mount", "--bind", self.names, "/etc/hosts")

    def publish(self):
        """Makes the cluster's host name resolve to the running servers."""
        t.put(self.names, "".join("%s %s\n" % (node.address(), NAME) for node in self.servers))

    def invite(self, *options):
        return self.cluster.join_token("--address", NAME, "--uses", "unlimited", "--valid", "unlimited",
                                       *options)

    def add_server(self, zone):
        node = self.unused.pop(0)
        node.start("--zone", zone, *(["--join", self.for_servers] if self.servers else node.options))
        self.cluster.wait_ready(node)
        self.zone[node.name] = zone
        self.servers.append(node)
        self.publish()

    def begin(self):
        self.add_server(ZONES[0])
        self.servers[0].put("away 10\n", ".lockfs", "settings")
        self.for_servers = self.invite()
        t.put(self.join_token, self.invite("--ephemeral"), t.PLAIN)
        for number in range(1, SERVERS):
            self.add_server(ZONES[number % len(ZONES)])
        self.survivor.start("--join", self.invite("--learner"))
        self.cluster.wait_ready(self.survivor)
        for lock in ("job", "year"):
            self.survivor.shared_agent().mkdir(self.survivor.path(lock))

    def script(self, node, text, *arguments):
        return c.Process(node.init, ["sh", "-ec", text, "sh", *map(str, arguments)], node.log_path,
                         {"LOCKFS": LOCKFS, "LOCKFSD": t.LOCKFSD, "MOUNT": node.mount,
                          "DISKS": t.base(), "TOKENS": self.tokens, "JOIN_TOKEN": self.join_token})

    def season(self, count, what, event):
        """Calls event() while `count` ephemeral nodes join, take a lock and leave."""
        scripts = []
        for number, host in enumerate(self.hosts):
            share = (count + number) // HOSTS
            scripts.append(self.script(host, MACHINES_OF_A_HOST, self.machines + 1,
                                       self.machines + share))
            self.machines += share
        event()
        if not t.same([script.wait(180 + count) for script in scripts], [0] * HOSTS,
                      "%d machines join, lock and go while %s" % (count, what)):
            raise RuntimeError("the fleet does not work")

    def settles(self, name, zone_loss, dead_voters=()):
        wanted = (sorted(node.name for node in dead_voters), zone_loss)

        def state():
            leader = self.cluster.leader(*self.servers)
            return (sorted(set(leader.voters()) - {node.name for node in self.servers}),
                    leader.state().get("zone_loss"))
        t.comes_true(lambda: state() == wanted, 90)
        if not t.same(state(), wanted, name):
            raise RuntimeError(self.servers[0].member()[1])

    def replace_oldest(self):
        self.add_server(self.zone[self.servers[0].name])
        oldest = self.servers.pop(0)
        self.publish()
        t.same(oldest.stop(), 0, "%s is stopped" % oldest.name)
        self.settles("only servers that run vote, and the loss of a zone would be survived", "survived")

    def lose_zone(self):
        """Kills all servers in the leader's zone."""
        zone = self.zone[self.cluster.leader(*self.servers).name]
        self.lost = [node for node in self.servers if self.zone[node.name] == zone]
        for node in self.lost:
            self.servers.remove(node)
            node.die()
        self.settles("the loss of another zone would be fatal", "fatal", self.lost)

    def rebuild_zone(self):
        for node in self.lost:
            self.add_server(self.zone[node.name])
        self.settles("new servers get the votes of the lost ones", "survived")


def test():
    fleet = Fleet()
    fleet.begin()
    fleet.settles("the first servers would survive the loss of a zone", "survived")
    survivor = fleet.survivor
    year = fleet.script(survivor, '''exec "$LOCKFS" run "$MOUNT/year" -- \
        sh -c 'until [ -e "$DISKS/end" ]; do sleep 0.2; done' ''')
    jobs = fleet.script(survivor, JOBS_OF_THE_SURVIVOR)
    holders = t.wait_until(lambda: [row.token for row in survivor.rows("year", "holders")])

    seasons = [("the oldest server is replaced", fleet.replace_oldest)] * SERVERS + \
        [("a zone is lost", fleet.lose_zone), ("the zone is rebuilt", fleet.rebuild_zone)]
    for number, (what, event) in enumerate(seasons):
        fleet.season((MACHINES + number) // len(seasons), what, event)

    t.same([row.token for row in survivor.rows("year", "holders")], holders,
           "the long job holds its lock with the token of the first day")
    c.touch(t.base() + "/end")
    t.same((year.wait(), jobs.wait()), (0, 0), "no job of the surviving machine was ended or refused")
    grants = [line.split() for line in t.cat(fleet.tokens).splitlines()]
    tokens = [int(token) for token, _ in grants]
    t.same(tokens, sorted(set(tokens)), "tokens only grow")
    t.same(sorted(name for _, name in grants if name != "survivor"),
           sorted("vm%d" % n for n in range(1, MACHINES + 1)), "each machine has run its job once")

    def left():
        return [name for name in fleet.cluster.leader(*fleet.servers).members() if name.startswith("vm")]
    t.comes_true(lambda: not left(), 90)
    t.same(left(), [], "no ephemeral machine is still a member")
    t.note("%d grants; the leader has %d KiB" %
           (len(grants), int(t.cat("/proc/%d/statm" % fleet.cluster.leader().worker_pid()).split()[1]) * 4))


t.main(test, limit_s=240 + MACHINES)
