"""Runs an interactive bash on a new pseudoterminal, so that a test can type into it."""

import os
import pty
import select
import signal
import time

import lockfs_test as t


class Terminal:
    def __init__(self, folder="/", **variables):
        self.output = ""
        self.pid, self.fd = pty.fork()
        if self.pid == 0:
            os.chdir(folder)
            for number in (signal.SIGHUP, signal.SIGINT, signal.SIGQUIT, signal.SIGPIPE):
                signal.signal(number, signal.SIG_DFL)
            os.execvpe("bash", ["bash", "--norc", "--noprofile", "-i"],
                       dict(os.environ, PS1="ready> ", TERM="vt100", HISTFILE="/dev/null", **variables))
        self.expect("ready> ")

    def type(self, text):
        os.write(self.fd, text.encode())

    def expect(self, text):
        """Consumes the output up to and including `text`. Returns False if it does not appear in time."""
        end = time.monotonic() + 20 * t.SLOW
        while text not in self.output and time.monotonic() < end:
            if select.select([self.fd], [], [], 0.1)[0]:
                try:
                    self.output += os.read(self.fd, 4096).decode(errors="replace")
                except OSError:
                    break
        before, found, after = self.output.partition(text)
        if not found:
            t.note("the terminal shows: %r" % before)
        self.output = after
        return bool(found)

    def hang_up(self):
        if self.fd is not None:
            os.close(self.fd)
        self.fd = None

    def close(self):
        os.kill(self.pid, signal.SIGHUP)
        self.hang_up()
        os.waitpid(self.pid, 0)
