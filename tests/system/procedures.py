"""Runs the commands of docs/operations.md in containers, and tracks which of them no test has run."""

import re
import shlex

from system_test import t

PAGE = "docs/operations.md"
# Runs a command on a terminal. The answer is typed only after the prompt, because apt discards earlier input.
ON_TERMINAL = """: >screen
    { until grep -qF -e '? [y' -e 'Script done' screen; do sleep 0.1; done; echo %s; } |
        DEBIAN_FRONTEND=teletype timeout 200 script -qefc %s screen"""


def sections():
    """Maps each heading to its quotations: the lines of its code blocks, and the code within its sentences."""
    found, quotations = {}, None
    for title, block, span in re.findall(r"^#+ ([^\n]*)$|^ *```\w*\n(.*?)^ *```$|`([^`]+)`",
                                         t.cat(t.REPOSITORY + "/" + PAGE), re.M | re.S):
        if title:
            quotations = found.setdefault(title, [])
        else:
            quotations += [" ".join(text.split()) for text in block.splitlines() or [span]]
    return found


class Procedure:
    """One section of the page. A test names a command by its first words, and the page supplies the rest."""

    def __init__(self, title):
        self.title = title
        self.quotations = set(sections()[title])
        self.used = set()

    def quote(self, start):
        found = self.quotations & {start} or {text for text in self.quotations if text.startswith(start)}
        if len(found) != 1:
            raise LookupError("'%s' has %d quotations that begin with '%s'" % (self.title, len(found), start))
        self.used |= found
        return found.pop()

    def type(self, box, start, values=None, answer=None):
        """
        Runs the section's command that begins with `start`, checks that it succeeds, and returns its output.
        `values` replaces placeholders such as JOIN_TOKEN. With `answer`, the command runs on a terminal and
        its prompt gets that answer.
        """
        command = printed = self.quote(start)
        for placeholder, value in (values or {}).items():
            command = command.replace(placeholder, value)
        if answer:
            command = ON_TERMINAL % (answer, shlex.quote(command))
        return box.check(command, "%s: %s" % (self.title, printed))

    def check_complete(self):
        """
        Checks that the test has used every quotation of the section, except single words, which are names or
        paths.
        """
        missed = sorted(text for text in self.quotations - self.used if " " in text)
        t.ok(self.used, "the section '%s' was tested" % self.title)
        t.same(missed, [], "no command of '%s' was left out" % self.title)


def join_token(output):
    """Extracts the join token from the output of `lockfs member`, as the `values` for Procedure.type()."""
    return {"JOIN_TOKEN": re.search(r"lockfs join (?:--force )?(\S+)", output)[1]}
