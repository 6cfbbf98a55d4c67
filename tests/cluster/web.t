#!/usr/bin/python3 -B
"""Tests the page of `lockfs web` in Chromium, against three daemons. WATCH_S=n measures the cost of showing 10,000
locks for n seconds."""

import os
import re
import resource
import shlex
import time
from concurrent.futures import ThreadPoolExecutor

import browser as b
import cluster_test as c
from cluster_test import t

MARKUP = "<img src=x onerror=document.title=1>&amp;\"'#"
MANY = 10000
NOBODY = 65534


def hold_many(directory):
    resource.setrlimit(resource.RLIMIT_NOFILE, (MANY + 1000,) * 2)
    with ThreadPoolExecutor(64) as pool:
        list(pool.map(lambda number: t.flock_file("%s/n%05d" % (directory, number), t.EXCLUSIVE), range(MANY)))


t.AGENT_CALLS.update(hold_many=hold_many)


WELL = "All is well"

# Rewrites the answers of the server in the page, for faults that are slow or impossible to cause here. Each call
# raises the versions in "state", so that the page fetches everything again.
FORGE = """
    window.realFetch ??= fetch.bind(window);
    const round = window.round = (window.round ?? 0) + 1;
    window.fetch = async (name, options) => {
      const response = await realFetch(name, options);
      if (!response.ok || name.startsWith("history")) return response;
      const value = await response.json();
      if (name === "state") for (const source of ["status", "members", "locks", "jobs"]) value[source].version += 1e6 * round;
      if (name === arguments[0]) { %s }
      return new Response(JSON.stringify(value), response);
    };"""
FORGED = [
    ("status", "value.state = 'disk_full'", "The disk of this node is full"),
    ("status", "value.state = 'full'", "The disk of the leader is full"),
    ("status", "value.state = 'future'", "its state is future"),
    ("status", "value.leader = '-'", "no leader"),
    ("status", "value.date = 'wrong'", "The clock is wrong on node1"),
    ("members", "value.find((member) => member.name === 'node2').state = 'disk-full'", "The disk is full on node2"),
    ("members", "value.find((member) => member.name === 'node2').state = 'future'", "node2 is in the state future"),
    ("members", "for (let i = 0; i < 5; i++) value.push({ name: 'n' + i, state: 'down' })", "n0, n1, n2 and 2 more are down"),
    ("state", "value.jobs.age_ms = 60000", "Waiting for the jobs"),
    ("state", "value.members.age_ms = 60000", "Waiting for the nodes"),
    ("state", "value.status.age_ms = 60000", "Waiting for the status"),
    ("state", "Object.assign(value.jobs, { has_failed: true, messages: '' })", "The jobs cannot be read"),
]


def complains(page, *parts):
    return page.shows("#health", *parts) and WELL not in page.texts("#health")[0]


def health(cluster, page):
    """Begins and ends with a cluster in which nothing is wrong."""
    one, two, three = cluster
    t.ok(page.shows("header #health", WELL), "the top of the page says that all is well")
    for source, change, text in FORGED:
        page.evaluate(FORGE % change, source)
        t.ok(complains(page, text), "after %s: %s, the line says: %s" % (source, change, text))
    page.evaluate(FORGE % "", "")
    t.ok(page.shows("#health", WELL), "all is well again when the responses are no longer forged")
    script = page.devtools("Page.addScriptToEvaluateOnNewDocument", source="""const real = fetch.bind(window);
        window.fetch = (name, options) => (name === "jobs" ? new Promise(() => {}) : real(name, options));""")
    page.evaluate("location.reload()")
    t.ok(page.shows("#freshness", "live") and complains(page, "Waiting for the jobs"), "all is not well while the jobs have never arrived")
    page.devtools("Page.removeScriptToEvaluateOnNewDocument", **script)
    page.evaluate("location.reload()")

    # A period of one second may be over before the run has its lock.
    b.run(two, "lockfs run --record $M/fails -- false; until lockfs run --once-per 1s $M/late -- true; do sleep 0.1; done")
    crossed = ("cd {0}; exec lockfs run $M/{1} -- "
               "sh -c 'touch has-{1}; until [ -e has-{2} ]; do sleep 0.1; done; lockfs run $M/{2} -- true'")
    runs = [b.start(two, crossed.format(t.base(), "x", "y")), b.start(three, crossed.format(t.base(), "y", "x"))]
    t.ok(complains(page, "Deadlock at ", "Job fails has failed", "Job late is overdue"),
         "the line names a deadlock, a failed job and an overdue job at once")
    page.evaluate(FILTER, "nothing-has-this-name")
    t.ok(complains(page, "Job fails has failed"), "the filter hides no problem from the line")
    page.evaluate(FILTER, "")
    for run in runs:
        run.terminate()
        run.wait()
    b.run(two, "lockfs jobs --forget $M/fails; lockfs jobs --forget $M/late")
    t.ok(page.shows("#health", WELL), "all is well again when the problems are gone")


def standbys(cluster, page):
    one, two, three = cluster
    runs = [b.start(one, "exec lockfs run --label active $M/service -- sleep 600")]
    page.shows("#locks tr", "service holds")
    runs += [b.start(two, "exec lockfs run --standby --label reserve $M/service -- sleep 600") for _ in range(5)]
    t.ok(page.shows("#locks .heading", "1 held, 0 waiting, 5 on standby"), "standbys are not counted as waiting")
    rows = "#locks [data-key='/service'] "
    t.ok(page.shows(rows + "tr", "standby", "node2 reserve") and page.shows(rows + "tr", "1 more on standby") and
         "wait" not in page.texts(rows)[0] and not page.texts(rows + ":is(.waits, .warn, .bad)"),
         "a standby has neither the word nor the colour of a waiter")
    t.same(len(page.texts("#timeline [data-key='/service'] :is(.claim, .mark)")), 1, "the timeline shows the holder, and no standby")
    t.ok(page.shows("#health", WELL), "standbys are no problem")
    runs.append(b.start(three, "exec lockfs run --label urgent $M/service -- true"))
    t.ok(page.shows(rows + "tr", "waits #6", "urgent") and page.shows("#locks .heading", "1 waiting, 5 on standby"),
         "standbys do not hide a waiter behind them")
    for run in reversed(runs):
        run.terminate()
        run.wait()


def grants_and_jobs(cluster, page):
    one, two, three = cluster
    t.ok(page.shows("#nodes", "3 voters, 2 needed for a quorum") and page.shows("#nodes li", "node2", "voter", "zone z2"),
         "nodes appear with votes and zones")
    b.run(one, "lockfs create $M/db")
    b.start(three, "lockfs run --label first $M/db -- sleep 600")
    t.ok(page.shows("#locks tr", "db holds", "node3 first root"), "a grant on another node appears without a reload")
    for place, node in enumerate((two, one), 1):
        b.start(node, "lockfs run --label waiter $M/db -- sleep 600")
        t.ok(page.shows("#locks tr", "waits #%d" % place, node.name), "waiter %d appears at its place in the queue" % place)
    t.ok(t.comes_true(lambda: re.search(r"waits #1 ([2-9]|\d\d)s", page.texts("#locks")[0])), "the waiting time grows")
    b.start(one, "mkdir $M/shell; exec 9<$M/shell; flock 9; sleep 600; :")
    t.ok(page.shows("#locks tr", "shell holds", "node1 bash root"), "a script that has used flock is shown as the holder")
    b.start(one, "mkdir $M/child; exec 9<$M/child; flock 9; sleep 600 & exit")
    t.ok(page.shows("#locks tr", "child holds", "another may have its descriptor") and not page.texts("#locks .warn"),
         "a lock that a child keeps after its script has ended is no cause for a warning")
    b.run(two, "for code in 0 3; do lockfs run --record $M/nightly -- sh -c \"exit $code\"; done; true")
    t.ok(page.shows("#jobs tr", "nightly", "failed: exit 3", "node2"), "a failed job appears")
    t.same(page.evaluate("return [...document.querySelectorAll('#jobs .strip i')].map((mark) => mark.className)"),
           ["outcome success", "outcome failure"], "the strip of a job has a mark for each run")


def has_mark(page, lock, mark):
    return t.comes_true(lambda: page.texts("#timeline [data-key='/%s'] .mark.%s" % (lock, mark)))


def odd_names(one, page):
    b.run(one, "lockfs lock $M/{0} --reason {0} --holder {0}; lockfs run --record --label {0} $M/j{0} -- false; true"
          .format(shlex.quote(MARKUP)))
    for name in r"\377", r"\376", r"\n\342\200\256":
        b.run(one, "lockfs lock $M/$'odd%s' --reason odd" % name)
    t.ok(page.shows("#locks th", MARKUP) and page.shows("#locks q", MARKUP) and page.shows("#locks bdi", MARKUP) and
         page.shows("#timeline a", MARKUP) and page.shows("#jobs th", MARKUP) and page.shows("#events td", 'reason "' + MARKUP),
         "markup in a name, a reason and a holder is shown as text in every section")
    t.ok(page.shows("#locks th", r"odd\u000a\u202e") and page.texts("#locks th").count("odd\ufffd") == 2,
         "control characters are spelled out, and two names that are not UTF-8 stay two locks")
    page.evaluate("[...document.querySelectorAll('#locks a')].find((link) => link.text === arguments[0]).focus()", MARKUP)
    b.run(one, "lockfs lock $M/+first --reason above")
    page.shows("#locks th", "+first")
    page.press(b.ENTER)
    t.ok(page.shows("#chosen h2", MARKUP) and page.texts("#locks tbody th") == [MARKUP],
         "a link keeps the focus while rows move, and Enter shows that lock alone")
    link = page.evaluate("return location.href")
    page.open("about:blank")
    page.open(link)
    t.ok(page.shows("#events tr", "granted", MARKUP) and len(page.texts("#timeline a")) == 1, "the link of a lock opens its history")
    t.same(page.texts("img"), [], "no name has become an element")
    page.press(b.ESCAPE)
    page.shows("#locks th", "db")
    page.press("/NODE3")
    t.ok(t.comes_true(lambda: page.texts("#locks tbody th") == ["db"]), "the key / leads to the filter, which finds a node's locks")
    page.press(b.ESCAPE)
    b.run(one, "lockfs break $M/+first")
    t.ok(has_mark(page, "+first", "break"), "the timeline marks a break")


def looks(one, page):
    b.run(one, "lockfs lock $M/%s --reason %s" % ("n" * 200, "r" * 200))
    page.shows("#locks th", "n" * 200)
    for width in 360, 920:
        page.set_viewport(width, 800)
        t.same(page.evaluate("return document.documentElement.scrollWidth - document.documentElement.clientWidth"), 0,
               "at %d pixels long names do not make the page scroll sideways" % width)
    backgrounds = []
    for scheme in "dark", "light":
        page.set_viewport(1280, 900, scheme)
        backgrounds.append(int(re.search(r"\d+", page.evaluate("return getComputedStyle(document.body).backgroundColor"))[0]))
    t.ok(backgrounds[0] < 64 and backgrounds[1] > 192, "the page is dark or light as the browser prefers")
    t.same(page.evaluate("return performance.getEntriesByType('resource').map((entry) => entry.name)"
                         ".filter((name) => !name.startsWith(location.origin + location.pathname))"), [], "the page loads nothing from elsewhere")
    t.same(page.console_errors(), [], "the console has no error")


# The names in the timeline that a marker touches.
COVERED = """
    const markers = [...document.querySelectorAll("#timeline :is(.mark, .paused)")].map((marker) => marker.getBoundingClientRect());
    const names = [...document.querySelectorAll("#timeline :is(.claim text, .axis text, a)")];
    const overlap = (a, b) => a.left < b.right && b.left < a.right && a.top < b.bottom && b.top < a.bottom;
    return names.filter((name) => markers.some((marker) => overlap(marker, name.getBoundingClientRect()))).map((name) => name.textContent);"""


def markers(one, page):
    """Makes runs fail just after another holder of the pool has started, so that their markers fall near its label."""
    b.run(one, "lockfs create --limit 2 $M/pool; lockfs lock $M/pool --reason long; "
          "for _ in 1 2 3 4; do sleep 0.7; lockfs run --record $M/pool -- false; done; true")
    page.evaluate("document.querySelector('[data-range=\"1m\"]').click()")
    for width in 360, 920, 1280:
        page.set_viewport(width, 900)
        page.evaluate("return new Promise((resolve) => requestAnimationFrame(() => requestAnimationFrame(resolve)))")
        t.wait_until(lambda: all(page.texts("#timeline [data-key='/pool'] " + part) for part in (".claim text", ".mark")))
        t.same(page.evaluate(COVERED), [], "at %d pixels no marker covers a name in the timeline" % width)
    page.evaluate("document.querySelector('[data-range=\"10m\"]').click()")


def age_s(page):
    found = re.search(r"last read (\d+)s ago", page.texts("#health")[0])
    return int(found[1]) if found else 0


def outages(cluster, page):
    one, two, three = cluster
    for node in cluster:
        cluster.isolate(node)
    began = time.monotonic()
    t.ok(complains(page, "No quorum", "node2 and node3 are down") and t.comes_true(lambda: age_s(page) >= 5) and age_s(page) < time.monotonic() - began + 5,
         "without a quorum the page says so, and how old its picture is")
    page.evaluate("location.reload()")
    t.ok(page.shows("#locks tr", "db holds", "node3") and page.shows("#freshness", "not current"),
         "without a quorum a reload shows the last picture, as not current")
    late, address = b.serve(one)
    first_address = page.evaluate("return location.href")
    page.open(address)
    t.ok(complains(page, "No quorum", "have not been read", "this node knew") and page.shows("#locks", "cannot be read") and
         page.shows("#jobs th", "nightly"), "a server that starts without a quorum shows no lock as free, and the jobs with their age")
    late.terminate()
    page.open(first_address)
    cluster.heal()
    t.ok(page.shows("#freshness", "live") and has_mark(page, "db", "pause"), "the page is live again, and the timeline marks the pause")
    b.start(three, "lockfs run --record $M/unwanted -- sleep 600")
    t.ok(page.shows("#jobs tr", "unwanted", "running"), "a job that has begun is shown as running")
    three.die()
    t.ok(page.shows("#nodes .unwell", "node3", "down") and page.shows("#nodes .heading", "1 down") and
         complains(page, "node3 is down", "still has a quorum"),
         "a dead node is called down")
    t.ok(has_mark(page, "db", "loss") and page.shows("#events tr", "lost", "db by first"), "the dead node's loss is marked in the timeline, and listed")
    t.ok(t.comes_true(lambda: len(set(page.evaluate(
        "return [...document.querySelectorAll(\"#timeline [data-key='/db'] .claim rect\")].map((bar) => getComputedStyle(bar).fill)"))) > 1),
        "the next holder has a bar in another colour")
    t.ok(page.shows("#locks tr", "unwanted", "expired") and page.shows("#jobs tr", "unwanted", "expired"),
         "the dead node's claim that nobody wants is marked as expired, and so is its job")
    t.ok(complains(page, "node3 is down", "Expired claim on ", "unwanted"), "the line names the expired claim")
    b.run(one, "flock $M/unwanted true")
    markers(one, page)
    t.ok(not re.search(r"(?i)machine|majority|silent|away", page.evaluate(
        "return [...document.querySelectorAll('header, #nodes, #locks, .heading')].map((part) => part.innerText) + filter.placeholder")),
        "the page says node, quorum and down")


def processor_s(pid):
    """Returns the CPU time of the process, and that of its children that have exited."""
    ticks = [int(field) / os.sysconf("SC_CLK_TCK") for field in t.cat("/proc/%d/stat" % pid).rpartition(") ")[2].split()[11:15]]
    return ticks[0] + ticks[1], ticks[2] + ticks[3]


# Milliseconds from typing until the frame with the result is painted.
FILTER = """
    const began = performance.now();
    filter.value = arguments[0];
    filter.dispatchEvent(new Event("input"));
    return new Promise((resolve) => requestAnimationFrame(() => setTimeout(() => resolve(performance.now() - began))));"""
# Notes when the first lock is on the page.
WATCH = """new MutationObserver(() => { if (document.querySelector("#locks tbody")) window.drawnAt ??= performance.now(); })
    .observe(document, { childList: true, subtree: true });"""


def filter_costs_ms(page, text):
    """Types into the filter. Returns the elapsed time, and the page's CPU time, which does not depend on load."""
    def used_ms():
        return 1000 * next(one["value"] for one in page.devtools("Performance.getMetrics")["metrics"] if one["name"] == "TaskDuration")
    before = used_ms()
    return page.evaluate(FILTER, text), used_ms() - before


def many_locks(one, page):
    page.open("about:blank")
    b.run(one, "lockfs create --limit unlimited $M/many")
    holder = one.agent()
    holder.begin("hold_many", one.path("many")).finish(180)
    server, address = b.serve(one)
    page.devtools("Page.addScriptToEvaluateOnNewDocument", source=WATCH)
    page.open(address)
    t.ok(page.shows("#locks .heading", "10,00") and page.shows("#timeline", "of 10,0"), "10,000 held locks are counted")
    t.ok(page.evaluate("return document.querySelectorAll('*').length") < 2000, "10,000 held locks make fewer than 2,000 elements")
    page.devtools("Performance.enable", timeDomain="threadTicks")
    filter_ms, used_ms = map(sorted, zip(*(filter_costs_ms(page, text) for text in ("n", "n0", "n09", "n098", "n09876"))))
    t.same(page.texts("#locks tbody th"), ["many/n09876"], "the filter finds one among 10,000")
    t.ok(used_ms[0] < 500, "a key in the filter takes less than half a second of the processor")
    page.evaluate(FILTER, "")
    page.evaluate("document.querySelector('#locks button').click()")
    t.ok(page.shows("#locks", "115 of 10,0"), "a button shows more of them")
    sizes = page.evaluate("return performance.getEntriesByType('resource').filter((entry) => entry.name.endsWith('/locks'))"
                          ".map((entry) => [entry.transferSize, entry.decodedBodySize])")[-1]
    t.ok(sizes[0] < 300000, "an update of 10,000 locks takes less than 300 kB")
    t.note("first paint after %d ms, locks after %d ms; filter %d to %d ms, of the processor %d to %d; an update has %d bytes, unpacked %d" % (
        page.evaluate("return performance.getEntriesByName('first-contentful-paint')[0].startTime"),
        page.evaluate("return window.drawnAt"), filter_ms[0], filter_ms[-1], used_ms[0], used_ms[-1], *sizes))
    if watched_s := int(os.environ.get("WATCH_S", 0)):
        def used():
            return [*processor_s(server.pid), processor_s(one.worker_pid())[0]]
        before = used()
        time.sleep(watched_s)
        t.note("percent of a processor: server %.1f, its readings %.1f, lockfsd %.1f" %
               tuple(100 * (now - then) / watched_s for now, then in zip(used(), before)))
    holder.kill()
    return server


def servers(one, page, server):
    port = page.evaluate("return location.host")
    server.terminate()
    t.ok(complains(page, "last read", "lockfs web does not answer"), "the page says that its server is gone")
    t.for_all_users(t.BUILD + "/lockfs-web")
    tool = "setpriv --reuid {0} --regid {0} --clear-groups {1}".format(NOBODY, t.for_all_users(t.BUILD + "/lockfs"))
    b.run(one, "chmod 700 $M/db")
    address = b.serve(one, tool, "--mount $M --listen " + port)[1]
    t.ok(complains(page, "was restarted"), "the page says that its address is no longer valid")
    page.open(address + "#filter=db")
    t.ok(page.shows("#freshness", "live") and page.shows("footer", "rights of nobody", "are left out") and page.shows("#locks", "Nothing matches"),
         "an ordinary user's page lacks a private lock, and says that such locks are left out")
    one.process.terminate()
    one.process.wait()
    t.ok(complains(page, "lockfsd does not answer", "last read"), "the page says that the daemon is gone")


def body():
    if not b.is_installed():
        return t.skip("chromium and chromium-driver are not installed")
    cluster = c.Cluster(*c.QUICK, always=("--op-timeout", "2"))
    for node in cluster:
        node.options = (*node.options, "--zone", "z%d" % node.number)
    one = cluster.start().nodes[0]
    first, address = b.serve(one)
    page = b.Browser(one)
    page.open(address)
    t.ok(page.shows("#freshness", "live") and page.shows("#locks", "Nothing is held"), "the page of an idle cluster is live and empty")
    health(cluster, page)
    standbys(cluster, page)
    grants_and_jobs(cluster, page)
    odd_names(one, page)
    looks(one, page)
    outages(cluster, page)
    # A busy machine must not end the lease, or the holder of the many locks would be killed.
    b.run(one, "echo fence off >$M/.lockfs/settings; echo ttl 60 >$M/.lockfs/settings")
    servers(one, page, many_locks(one, page))
    t.ok(t.comes_true(lambda: t.cat("/proc/{0}/task/{0}/children".format(first.pid)) == ""), "a server that nobody watches stops reading")
    t.same([text for text in page.console_errors() if "Failed to load resource" not in text], [], "no script has failed")
    page.close()


t.main(body, limit_s=480)
