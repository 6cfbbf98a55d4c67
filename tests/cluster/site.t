#!/usr/bin/python3 -B
"""Tests the site that `make docs` builds. No link may be broken, and the search must help with errors. The test
provokes each error in docs/troubleshooting.md, searches for the message in Chromium, and expects the right section."""

import glob
import html
import os
import re
import urllib.parse

import browser as b
import installed
from installed import c, documents, t

PAGE = "docs/troubleshooting.md"
ADDRESS = "http://127.0.0.1:8000/"


def broken_links(site):
    for page in glob.glob(site + "/**/*.html", recursive=True):
        if page.endswith("/404.html"):  # Its links are absolute, since a server shows it for any address.
            continue
        for link in re.findall(r'\b(?:href|src)="([^"]*)"', t.cat(page)):
            parts = urllib.parse.urlsplit(html.unescape(link))
            target = os.path.join(os.path.dirname(page), urllib.parse.unquote(parts.path)) if parts.path else page
            if parts.scheme or not os.path.exists(target) or (parts.fragment and 'id="%s"' % parts.fragment not in t.cat(target)):
                yield os.path.relpath(page, site), link


def provoke_errors(machines):
    """Returns the last line that each mistake or failure prints on a terminal."""
    web1, web2, web3 = machines
    messages = []

    def fails(machine, command, user="alice"):
        messages.append(machine.type(command, user).strip().rpartition("\n")[2])

    installed.start_daemons(machines)
    fails(web1, "flock /locks/job true")
    web1.run("lockfs init", "lockfs init")
    fails(web2, "lockfs join -w 5 " + web1.run("lockfs member add --print-only; lockfs member revoke --all >/dev/null",
                                               "a join token is revoked").strip(), "root")
    installed.join(machines)

    web1.type("mkdir /locks/backup; set -C; exec 9>/locks/backup/web1; (echo $$ >/locks/job.lock)", "alice")
    fails(web2, "(set -C; exec 9>/locks/backup/web2)")
    fails(web2, "rm /locks/job.lock")
    fails(web2, "lockfs run --try /locks/backup -- true")
    web1.type("lockfs break /locks/backup", "alice")
    fails(web1, "bash -c 'echo done >&9' 2>&1 | sed 's/ line 1://'")
    web1.type("exec 9>&-; rm /locks/job.lock; set +C; touch notes /locks/report", "alice")
    fails(web1, "cat /locks/backup/token")
    fails(web1, "cat /locks/report/token")
    fails(web1, "flock /locks/backup/ true")
    fails(web1, "flock /locks/files true")
    fails(web1, "mv notes /locks/backup")
    fails(web1, "head -c 2M /dev/zero >/locks/files/data")
    web1.type("lockfs create /locks/deploy")
    fails(web1, "flock /locks/deploy true")
    fails(web1, "lockfs run /locks/report -- true", "root")
    fails(web1, "lockfs run /tmp/job.lock -- true")
    fails(web1, "lockfs run /locks/report -- lockfs run /locks/report -- true")
    web1.type("lockfs run --once-per day --attempts 1 /locks/nightly.lock -- false", "alice")
    fails(web2, "lockfs run --once-per day --attempts 1 /locks/nightly.lock -- false")
    fails(web1, "lockfs run /locks/report -- sh -c 'lockfs break /locks/report >/dev/null 2>&1; sleep 60'")

    web3.node.cluster.isolate(web3.node)
    t.wait_until(lambda: not web3.serves())
    fails(web3, "flock -n /locks/job true")
    fails(web3, "lockfs run /locks/job -- true")
    web3.run("kill $(cat /var/lib/lockfs/lock); flock /var/lib/lockfs/lock true", "the daemon stops")
    fails(web3, "flock /locks/job true")
    fails(web3, "lockfs run /locks/job -- true")
    return messages


def first_results(page):
    """The section that the search shows for each of the first three pages that it has found."""
    return page.texts(".md-search-result__item > a[href*='#'] h1")[:3]


def paste(page, text):
    page.evaluate("""const input = document.querySelector(".md-search__input");
                     input.focus();
                     input.value = arguments[0];
                     input.dispatchEvent(new KeyboardEvent("keyup"));""", text)


def test():
    site = t.base() + "/site"
    installed.make("make docs SITE=" + site)
    t.same(list(broken_links(site)), [], "all links of the site lead to a page or heading of it")

    machines = installed.three_machines()
    messages = provoke_errors(machines)
    shown = {str(installed.comparable(line)): block.heading
             for block in documents.blocks(PAGE) if block.language == "text" for line in block.text.splitlines()}
    t.same(sorted(set(shown) - {str(installed.comparable(message)) for message in messages}), [],
           "the page shows only messages that are really printed")

    sources = "".join(t.cat(path) for path in glob.glob(t.REPOSITORY + "/fs/**/*.c", recursive=True))
    logged = re.findall(r"^\| `(.*?)` \|", t.cat(t.REPOSITORY + "/" + PAGE), re.M)
    t.ok(logged and all(text in re.sub(r'"\s*"', "", sources) for text in logged), "the daemon has the messages of the page's table")

    node = machines[0].node
    c.Process(node.init, ["python3", "-m", "http.server", "--bind", "127.0.0.1", "--directory", site], t.base() + "/http.log", {})
    page = b.Browser(node)
    page.open(ADDRESS)
    for message in messages:
        heading = shown.get(str(installed.comparable(message)))
        if t.ok(heading, "the page shows: " + message):
            paste(page, "")
            t.wait_until(lambda: not first_results(page))
            paste(page, message)
            if not t.ok(t.comes_true(lambda: heading in first_results(page), 15), "searching for it finds: " + heading):
                t.note(first_results(page))
    t.same(page.console_errors(), [], "the site loads all that it needs, and no script fails")
    page.close()


t.main(test, limit_s=480)
