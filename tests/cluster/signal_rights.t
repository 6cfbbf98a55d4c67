#!/usr/bin/python3 -B
"""Server and supervisor send the signal at a loss only where the user who asked for it could."""

import signal

import supervised_test as s
from cluster_test import t

USER = 4242


def holder(node, name, asks_as, then):
    """A process that asks for the signal with some real, effective and saved user ids, and then has others."""
    agent = node.agent()
    fd = agent.acquire(node.unlimited(name))
    agent.setresuid(*asks_as)
    agent.on_loss(fd, signal.SIGUSR1)
    agent.setresuid(*then)
    return agent


def check(node, sender, lose):
    names = [sender + str(number) for number in range(3)]
    # The first one changes as it does when it executes su. Signals are sent in this order.
    became_root = holder(node, names[0], (USER, USER, 0), (0, 0, 0))
    user = holder(node, names[1], (USER, USER, USER), (USER, USER, USER))
    root = holder(node, names[2], (0, USER, 0), (0, 0, 0))
    lose(names)
    t.ok(t.comes_true(user.signals_seen), "the %s signals an ordinary user's process" % sender)
    t.ok(t.comes_true(root.signals_seen), "the %s signals root's process that asked under another effective user" % sender)
    t.ok(t.comes_true(lambda: "process %d gets no signal" % became_root.getpid() in node.log(), 5) and
         not became_root.signals_seen(), "the %s does not signal a process that has become root, and says so" % sender)


def test():
    node = s.Lone(environment=s.stallable("rights")).start().make_unlimited()

    def force(names):
        for name in names:
            node.eye().force(node.unlimited(name))

    def kill_servers(_):
        kill = s.stall(node)
        for _ in range(3):
            kill()
    check(node, "server", force)
    check(node, "supervisor", kill_servers)
    node.die()


t.main(test)
