#!/usr/bin/python3 -B
"""
Types the commands of docs/tutorial.md on three machines, and compares their output with the page.
After a message has been reworded, REWRITE=1 puts the new output into the page.
"""

import installed
from installed import t


def test():
    machines = installed.three_machines()
    installed.start_daemons(machines)
    installed.Session("docs/tutorial.md", machines).play_page()


t.main(test, limit_s=400)
