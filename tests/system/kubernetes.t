#!/usr/bin/python3 -B
"""Runs the manifests of examples/kubernetes on a real Kubernetes cluster of three nodes.

The voters must form their cluster unattended, the example workloads must get their locks, and both must
survive the loss of pods and of a voter's disk. The PodDisruptionBudget and the preference for different zones
are only validated by the API server, not exercised.
"""

import re
import sys
import time

import image_test as i
import kubernetes_test as k
from image_test import t
from system_test import example

K = "kubectl -n lockfs "
MEMBERS = K + "exec voter-1 -- cat /locks/.lockfs/members"
DIAGNOSIS = ("kubectl get pods -A -o wide; kubectl get events -A --field-selector type=Warning | tail -20; "
             "for app in voter learner; do " + K + "logs --prefix --tail 15 -l app=lockfs-$app; done; "
             "kubectl logs --prefix -c service -l app=leader; " + MEMBERS)
# This allows for the growing back-off with which Kubernetes restarts a container.
TIMEOUT_S = 180
PATCH_CRONJOB = """kubectl patch cronjob report -p '{"spec": {%s}}'"""
LOCKS = "/run/lockfs/locks"


class Scene:
    def __init__(self, path):
        self.kubernetes = k.Kubernetes(path, 3)
        self.control = self.kubernetes.control
        self.control.diagnosis = DIAGNOSIS
        self.control.environment["IMAGE"] = self.kubernetes.registry + "/lockfs"
        self.token = 0
        self.began = time.time()

    def soon(self, script, name):
        return self.control.soon(script, name, TIMEOUT_S)

    def check_members(self, name):
        """Checks that there are exactly three voters and three learners, so the members of earlier pods have left."""
        self.soon(MEMBERS + " | awk '{ print $2, $4 }' | sed s/self/up/ | sort | uniq -c | xargs | "
                  "grep -x '3 ephemeral up 3 voter up'", name)

    def check_token_grows(self, name):
        """Takes a lock on each node, from a container that is never restarted, and checks that the tokens grow."""
        # On a busy machine, kubectl may print a warning about its own connection.
        script = "kubectl exec %s -- /tool/lockfs run -n %s/probe -- sh -c 'echo $LOCKFS_TOKEN' 2>&1 | grep -Ex '[0-9]+'"
        tokens = [self.token] + [int(self.soon(script % ("probe-" + node.name + " -c service", LOCKS),
                                               "%s: a pod on %s gets a lock" % (name, node.name)))
                                 for node in self.kubernetes.nodes]
        t.ok(tokens == sorted(set(tokens)), "%s: the tokens have grown: %s" % (name, tokens))
        self.token = tokens[-1]

    def start_probes(self):
        """Starts a pod on each node that is configured like those of the Deployment, but only sleeps."""
        for node in self.kubernetes.nodes:
            self.control.must("""kubectl get deployment leader -o json | /usr/bin/python3 -c 'if True:
                import json, sys
                spec = json.load(sys.stdin)["spec"]["template"]["spec"]
                spec.update(nodeName=sys.argv[1], restartPolicy="Never")
                spec["containers"][0].update(command=["sleep", "inf"], args=[])
                print(json.dumps(dict(apiVersion="v1", kind="Pod", metadata=dict(name="probe-" + sys.argv[1]), spec=spec)))
                ' %s | kubectl create -f -""" % node.name)


def check_examples(scene):
    leads = "kubectl logs --prefix -c service -l app=leader | grep 'leads with'"
    scene.soon(K + "exec voter-1 -- lockfs ls --json | grep -o '\"pid\"' | wc -l | grep -x 3",
               "the three replicas of the Deployment hold or wait for their lock")
    first = scene.soon(leads, "a replica of the Deployment leads")
    t.same(len(first.splitlines()), 1, "only one replica of the Deployment leads")
    scene.control.must("kubectl delete " + re.search(r"pod/[^/]*", first)[0])
    second = scene.soon(leads, "another replica leads when the leader's pod is deleted")
    t.ok(int(second.split()[-1]) > int(first.split()[-1]), "the next leader's token is larger")

    scene.control.must("kubectl create job by-hand --from=cronjob/report")
    scene.soon("kubectl get jobs | grep -E '^(by-hand|report-[0-9]+) +Complete' | cut -c1-6 | sort -u | wc -l | grep -x 2",
               "a Job that the CronJob has started succeeds, and so does one by hand")
    scene.control.must(PATCH_CRONJOB % '"suspend": true')
    said = scene.soon("kubectl logs -c job -l batch.kubernetes.io/job-name", "the logs of the Jobs can be read")
    hours = time.time() // 3600 - scene.began // 3600 + 1
    t.ok(1 <= said.count("reports with token") <= hours, "the work of the Jobs is done once in an hour")


def check_learners(scene):
    scene.soon(K + "exec voter-1 -- lockfs member rekey", "a new key voids the join tokens, which new pods need")
    scene.control.check(K + "rollout restart daemonset/learner; " + K + "rollout status --timeout=400s daemonset/learner",
                        "the DaemonSet is rolled out anew", 420)
    scene.check_members("the learners of the old pods have left")
    scene.check_token_grows("after new learners")

    node = scene.kubernetes.nodes[0]
    node.must("kill -9 $(pgrep -f '^lockfsd .*--name=%s')" % node.name)
    scene.check_token_grows("after kill -9 of a learner")


def check_voters(scene):
    scene.control.must(K + "delete pods -l app=lockfs-voter")
    scene.check_members("all voters have come back at once, at new addresses")
    scene.check_token_grows("after new voters")

    place = scene.control.must(K + "get pod voter-0 -o jsonpath={.spec.nodeName}")
    scene.kubernetes.add_volume(next(node for node in scene.kubernetes.nodes if node.name == place))
    scene.control.must(K + "delete pvc/data-voter-0 pod/voter-0")
    scene.soon(K + "exec voter-0 -- grep -E '^voter-0-2 voter [a-z]+ self' /locks/.lockfs/members",
               "voter-0 has lost its disk: it begins no second cluster, but joins and gets a vote")
    scene.check_members("the former member of voter-0 has been removed")
    scene.check_token_grows("after the lost disk")


def test():
    i.build()
    scene = Scene(PATH)
    scene.control.check(example("Kubernetes"), "the recipe succeeds", 400)
    scene.control.must(PATCH_CRONJOB % '"schedule": "* * * * *", "successfulJobsHistoryLimit": 100')
    scene.start_probes()
    scene.check_members("there are three voters, and a learner on each node")
    scene.check_token_grows("at first")
    check_examples(scene)
    check_learners(scene)
    check_voters(scene)


PATH = k.find_programs()
if not PATH:
    print("1..0 # SKIP this needs micromamba, or these programs: " + " ".join(k.PROGRAMS))
    sys.exit(0)
t.main(test, limit_s=1700)
