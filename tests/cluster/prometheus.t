#!/usr/bin/python3 -B
"""Runs a real Prometheus that scrapes three nodes, and has it evaluate the alerts and the dashboard of
examples/monitoring."""

import json
import os
import shutil
import urllib.error
import urllib.parse
import urllib.request

import cluster_test as c
import lockfs_test as t

EXAMPLES = os.path.join(os.environ["TESTS_DIR"], "..", "examples", "monitoring")
PORT = 7102
SCRAPE_S = 1

CONFIG = """
global: {scrape_interval: %ds, evaluation_interval: %ds}
rule_files: [%s]
scrape_configs:
  - job_name: lockfs
    static_configs: [{targets: [%s]}]
"""


def _fetch(url):
    """Returns the status and body of an HTTP response. It runs on a node, since the test is outside their network."""
    try:
        with urllib.request.urlopen(url, timeout=30) as answer:
            return answer.status, answer.read().decode()
    except urllib.error.HTTPError as error:
        return error.code, error.read().decode()
    except OSError as error:
        return 0, str(error)


t.AGENT_CALLS.update(fetch=_fetch)


def files_are_good():
    """Runs promtool on the alerts and their unit tests, and checks that each alert has such a test."""
    alerts = os.path.join(EXAMPLES, "alerts.yml")
    for argv in (["check", "rules", alerts], ["test", "rules", os.path.join(EXAMPLES, "alerts_test.yml")]):
        result = t.run(["promtool", *argv])
        if not t.ok(result.returncode == 0, "promtool " + " ".join(argv[:2])):
            t.note(result.stdout + result.stderr)
    with open(alerts) as file:
        names = {line.split()[-1] for line in file if "- alert: " in line}
    with open(os.path.join(EXAMPLES, "alerts_test.yml")) as file:
        tested = {line.split()[-1] for line in file if line.startswith("        alertname: ")}
    t.same(tested, names, "each alert has an example that raises it")


def start_prometheus(cluster, folder):
    targets = ", ".join('"%s:%d"' % (node.address(), PORT) for node in cluster)
    config = os.path.join(folder, "prometheus.yml")
    with open(config, "w") as file:
        file.write(CONFIG % (SCRAPE_S, SCRAPE_S, os.path.join(EXAMPLES, "alerts.yml"), targets))
    node = cluster.nodes[0]
    return c.Process(node.init, ["prometheus", "--config.file=" + config, "--storage.tsdb.path=" + folder + "/prometheus",
                                 "--web.listen-address=127.0.0.1:9090"], os.path.join(folder, "prometheus.log"), {})


def query(cluster, expression):
    """Evaluates an expression. Returns a list of samples, or an error message."""
    status, text = cluster.nodes[0].shared_agent().fetch(
        "http://127.0.0.1:9090/api/v1/query?" + urllib.parse.urlencode({"query": expression}))
    if status not in (200, 400, 422):
        return "%d %s" % (status, text)
    answer = json.loads(text)
    return answer["data"]["result"] if answer["status"] == "success" else answer["error"]


def values(cluster, expression):
    """Returns the expression's value for each instance, or an error message."""
    found = query(cluster, expression)
    if isinstance(found, str):
        return found
    return {one["metric"].get("instance", "").split(":")[0]: float(one["value"][1]) for one in found}


def same_on_all(cluster, value):
    return {node.address(): value for node in cluster}


def scraped(cluster):
    t.ok(t.comes_true(lambda: values(cluster, 'up{job="lockfs"}') == same_on_all(cluster, 1)),
         "Prometheus reads all nodes")
    t.ok(t.comes_true(lambda: values(cluster, "lockfs_serving") == same_on_all(cluster, 1)),
         "lockfs_serving is 1 on all nodes")
    t.ok(t.comes_true(lambda: values(cluster, "lockfs_failures_tolerated") == same_on_all(cluster, 1)),
         "lockfs_failures_tolerated is 1 on all nodes")
    # Retry, because the nodes are scraped at different times.
    t.ok(t.comes_true(lambda: values(cluster, "sum(lockfs_leader)") == {"": 1}),
         "lockfs_leader is 1 on exactly one node")
    t.same(values(cluster, "count by (instance) (lockfs_peer_round_trip_seconds < 1)"), same_on_all(cluster, 2),
           "each node reports the round trip to both peers")
    t.ok(t.comes_true(lambda: values(cluster, "count(lockfs_round_trip_seconds_count > 0)") == {"": 3}),
         "each node has a histogram of round trips")


def dashboard(cluster):
    """Every expression of the dashboard must be valid and return data."""
    agent = cluster.nodes[1].agent()
    holder = cluster.nodes[2].agent()
    cluster.nodes[0].make_unlimited()
    path = [node.unlimited("lock") for node in cluster]

    # Use a name with special characters. A single byte that Prometheus rejects would make every scrape fail.
    agent.code_and_output([t.BUILD + "/lockfs", "run", "--once-per", "day",
                           cluster.nodes[1].path('a "b"\\\n\udcffä'), "--", "true"])
    t.ok(t.comes_true(lambda: [one["metric"]["path"] for one in query(cluster, "job_path:lockfs_job_deadline:seconds")] ==
                      [r'/a "b"\134\012\377ä']), "a job with an odd name has one deadline for all nodes")

    def use():
        """Produces a grant, a refusal and a wait for the metrics."""
        held = holder.acquire(path[2])
        t.outcome(agent.acquire, path[1])
        fd = agent.plain(path[1])
        agent.begin("flock", fd, t.EXCLUSIVE)
        t.wait_until(lambda: cluster.nodes[1].cat(t.UNLIMITED, "waiters"))
        holder.close(held)
        agent.finish()
        agent.close(fd)
        # Other nodes learn of a release by close(2) a little later (rule B6).
        t.wait_until(lambda: not cluster.nodes[2].cat(t.UNLIMITED, "holders"))

    with open(os.path.join(EXAMPLES, "dashboard.json")) as file:
        panels = json.load(file)["panels"]
    expressions = [target["expr"].replace("$job", "lockfs").replace("$__rate_interval", "30s").replace("$__range", "1m")
                   for panel in panels for target in panel.get("targets", [])]
    left = list(expressions)

    def is_empty(expression):
        found = query(cluster, expression)
        return isinstance(found, str) or not found or all(one["value"][1] == "NaN" for one in found)

    def look():
        use()
        left[:] = [one for one in left if is_empty(one)]
        return not left

    t.ok(t.comes_true(look), "all %d expressions of the dashboard have values" % len(expressions))
    for one in left:
        t.note("%s: %s" % (one, query(cluster, one)))
    agent.kill()
    holder.kill()


def one_fails(cluster):
    one, two, three = cluster
    three.kill()
    t.ok(t.comes_true(lambda: values(cluster, "lockfs_failures_tolerated") == {one.address(): 0, two.address(): 0}),
         "lockfs_failures_tolerated is 0 after a node has failed")
    t.ok(t.comes_true(lambda: [alert["metric"]["alertname"] for alert in
                               query(cluster, 'ALERTS{alertname=~"Lockfs(Down|NoSpareNode)"}')].count("LockfsNoSpareNode") == 2),
         "the alert LockfsNoSpareNode is pending after a node has failed")
    two.kill()
    t.ok(t.comes_true(lambda: one.shared_agent().fetch("http://%s:%d/healthz" % (one.address(), PORT))[0] == 503),
         "without a quorum /healthz says 503")
    t.note(one.shared_agent().fetch("http://%s:%d/healthz" % (one.address(), PORT))[1].strip())
    t.ok(t.comes_true(lambda: values(cluster, "lockfs_serving") == {one.address(): 0}),
         "lockfs_serving is 0 without a quorum")


def test():
    if not shutil.which("prometheus") or not shutil.which("promtool"):
        t.skip("Prometheus is not installed")
        return
    files_are_good()
    cluster = c.Cluster(*c.QUICK, always=("--metrics-listen", "0.0.0.0:%d" % PORT)).start()
    prometheus = start_prometheus(cluster, t.base())
    scraped(cluster)
    dashboard(cluster)
    one_fails(cluster)
    prometheus.terminate()
    prometheus.wait()


t.main(test)
