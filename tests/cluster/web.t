#!/usr/bin/python3 -B
"""The page of `lockfs web` in Chromium, against three daemons. WATCH_S=n measures for so long what 10,000 locks cost."""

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


t.ACTS.update(hold_many=hold_many)


def grants_and_jobs(cluster, page):
    one, two, three = cluster
    t.ok(page.shows("#freshness", "live") and page.shows("#locks", "Nothing is held"), "the page of an idle cluster is live and empty")
    t.ok(page.shows("#machines", "3 votes, 2 needed") and page.shows("#machines li", "node2", "voter", "zone z2"),
         "machines appear with votes and zones")
    b.run(one, "lockfs create $M/db")
    b.start(three, "lockfs run --label first $M/db -- sleep 600")
    t.ok(page.shows("#locks tr", "db holds", "node3 first root"), "a grant on another machine appears without a reload")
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
    t.ok(t.comes_true(lambda: page.texts("#locks tbody th") == ["db"]), "the key / leads to the filter, which finds a machine's locks")
    page.press(b.ESCAPE)
    b.run(one, "lockfs break $M/+first")
    t.ok(has_mark(page, "+first", "break"), "the timeline marks a break")


def looks(one, page):
    b.run(one, "lockfs lock $M/%s --reason %s" % ("n" * 200, "r" * 200))
    page.shows("#locks th", "n" * 200)
    for width in 360, 920:
        page.look(width, 800)
        t.same(page.evaluate("return document.documentElement.scrollWidth - document.documentElement.clientWidth"), 0,
               "at %d pixels long names do not make the page scroll sideways" % width)
    backgrounds = []
    for scheme in "dark", "light":
        page.look(1280, 900, scheme)
        backgrounds.append(int(re.search(r"\d+", page.evaluate("return getComputedStyle(document.body).backgroundColor"))[0]))
    t.ok(backgrounds[0] < 64 and backgrounds[1] > 192, "the page is dark or light as the browser prefers")
    t.same(page.evaluate("return performance.getEntriesByType('resource').map((entry) => entry.name)"
                         ".filter((name) => !name.startsWith(location.origin + location.pathname))"), [], "the page loads nothing from elsewhere")
    t.same(page.complaints(), [], "the console has no error")


def age_s(page):
    found = re.search(r"This picture is (\d+)s old", page.texts("#trouble")[0])
    return int(found[1]) if found else 0


def outages(cluster, page):
    one, two, three = cluster
    for node in cluster:
        cluster.isolate(node)
    began = time.monotonic()
    t.ok(page.shows("#trouble", "No majority") and t.comes_true(lambda: age_s(page) >= 5) and age_s(page) < time.monotonic() - began + 5,
         "without a majority the page says how old its picture is")
    page.evaluate("location.reload()")
    t.ok(page.shows("#locks tr", "db holds", "node3") and page.shows("#freshness", "not current"),
         "without a majority a reload shows the last picture, as not current")
    late, address = b.serve(one)
    first_address = page.evaluate("return location.href")
    page.open(address)
    t.ok(page.shows("#trouble", "no picture of the locks", "this node knew") and page.shows("#locks", "cannot be read") and
         page.shows("#jobs th", "nightly"), "a server that starts without a majority shows no lock as free, and the jobs with their age")
    late.terminate()
    page.open(first_address)
    cluster.heal()
    t.ok(page.shows("#freshness", "live") and has_mark(page, "db", "pause"), "the page is live again, and the timeline marks the pause")
    b.start(three, "lockfs run --record $M/unwanted -- sleep 600")
    t.ok(page.shows("#jobs tr", "unwanted", "running"), "a job that has begun is shown as running")
    three.die()
    t.ok(page.shows("#machines .unwell", "node3"), "a dead machine appears")
    t.ok(has_mark(page, "db", "loss") and page.shows("#events tr", "lost", "db by first"), "the dead machine's loss is marked in the timeline, and listed")
    t.ok(t.comes_true(lambda: len(set(page.evaluate(
        "return [...document.querySelectorAll(\"#timeline [data-key='/db'] .claim rect\")].map((bar) => getComputedStyle(bar).fill)"))) > 1),
        "the next holder has a bar in another colour")
    t.ok(page.shows("#locks tr", "unwanted", "expired") and page.shows("#jobs tr", "unwanted", "expired"),
         "the dead machine's claim that nobody wants is marked as expired, and so is its job")
    b.run(one, "flock $M/unwanted true")


def processor_s(pid):
    """Of the process, and of its children that have ended."""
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
    """The time that a key takes, and the processor time of the page in it, which a busy machine does not lengthen."""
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
            return [*processor_s(server.pid), processor_s(one.server_pid())[0]]
        before = used()
        time.sleep(watched_s)
        t.note("percent of a processor: server %.1f, its readings %.1f, lockfsd %.1f" %
               tuple(100 * (now - then) / watched_s for now, then in zip(used(), before)))
    holder.kill()
    return server


def servers(one, page, server):
    port = page.evaluate("return location.host")
    server.terminate()
    t.ok(page.shows("#trouble", "This picture is", "lockfs web does not answer"), "the page says that its server is gone")
    t.for_all_users(t.BUILD + "/lockfs-web")
    tool = "setpriv --reuid {0} --regid {0} --clear-groups {1}".format(NOBODY, t.for_all_users(t.BUILD + "/lockfs"))
    b.run(one, "chmod 700 $M/db")
    address = b.serve(one, tool, "--mount $M --listen " + port)[1]
    t.ok(page.shows("#trouble", "started anew"), "the page says that its address is no longer valid")
    page.open(address + "#filter=db")
    t.ok(page.shows("#freshness", "live") and page.shows("footer", "rights of nobody", "are left out") and page.shows("#locks", "Nothing matches"),
         "an ordinary user's page lacks a closed lock, and says that such locks are left out")


def body():
    if not b.is_installed():
        return t.skip("chromium and chromium-driver are not installed")
    cluster = c.Cluster(*c.QUICK, "--fence", "on", always=("--op-timeout", "2"))
    for node in cluster:
        node.alone = []
        node.options = (*node.options, "--zone", "z%d" % node.number)
    one = cluster.start().nodes[0]
    first, address = b.serve(one)
    page = b.Browser(one)
    page.open(address)
    grants_and_jobs(cluster, page)
    odd_names(one, page)
    looks(one, page)
    outages(cluster, page)
    # A busy machine must not end the lease, or the holder of the many locks would be killed.
    b.run(one, "echo fence off >$M/.lockfs/settings; echo ttl 60 >$M/.lockfs/settings")
    servers(one, page, many_locks(one, page))
    t.ok(t.comes_true(lambda: t.cat("/proc/{0}/task/{0}/children".format(first.pid)) == ""), "a server that nobody watches stops reading")
    t.same([text for text in page.complaints() if "Failed to load resource" not in text], [], "no script has failed")
    page.close()


t.main(body, limit_s=480)
