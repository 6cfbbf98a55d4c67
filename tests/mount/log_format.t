#!/usr/bin/python3 -B
"""The messages of the daemon as JSON lines, and with priorities for the journal."""

import datetime
import json
import os

import lockfs_test as t


def as_json():
    mount = os.fsdecode(os.fsencode(t.base()) + '/a"b\\c\nä.mnt'.encode())
    node = t.Node("--log-format", "json", mount=mount).start()
    refusal = json.loads(t.attempt(node).stderr)
    t.same((refusal["level"], refusal["priority"]), ("error", 3), "a start that fails says so in JSON")
    node.stop()
    lines = [json.loads(line) for line in node.log().splitlines()]
    t.same({tuple(line) for line in lines}, {("time", "level", "priority", "pid", "message")},
           "each line is an object with the members that lockfsd(8) names")
    serves = next(line for line in lines if " serves " in line["message"])
    t.same((serves["level"], serves["priority"]), ("info", 6), "a JSON line has the priority of syslog")
    t.ok(datetime.datetime.fromisoformat(serves["time"]).tzinfo, "a JSON line has a time with its zone")
    t.ok('/a"b\\\\c\\x0aä.mnt' in serves["message"], "odd names read as they do in text")
    t.same(t.attempt(node, "--log-format", "xml").returncode, t.EXIT_USAGE, "an unknown --log-format is refused")


def to_journal(log_format, beginning):
    node = t.Node("--log-format", log_format, "--drain-timeout", "100ms", "--ttl", "60s")
    t.put(node.log_path, "", t.PLAIN)
    stream = os.stat(node.log_path)
    node.environment = {"JOURNAL_STREAM": "%d:%d" % (stream.st_dev, stream.st_ino)}
    node.start().make_unlimited()
    t.Agent().open(node.unlimited("held"), t.CLAIM)
    node.stop()
    lines = node.log().splitlines()
    t.same({line[:3] for line in lines} - {"<3>"}, {"<6>", "<4>"},
           log_format + ": the journal is told priorities")
    t.ok(any(line.startswith("<4>" + beginning) for line in lines),
         "the message follows its priority for the journal directly")


def test():
    as_json()
    to_journal("text", "claims still held")
    to_journal("json", '{"time"')


t.main(test)
