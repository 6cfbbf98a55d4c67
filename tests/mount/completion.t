#!/usr/bin/python3 -B
"""Tests tab completion of lockfs and lockfsd, by typing into bash, zsh and fish inside tmux."""

import os
import shutil

import lockfs_test as t

SOURCE = t.REPOSITORY + "/client-tools/completion/lockfs"
# Each shell with the command that loads the completion.
SHELLS = {
    "bash --norc": ". %s.bash" % SOURCE,
    "zsh -f": "fpath+=$HOME; autoload compinit; compinit -u -D",
    "fish --no-config": "source %s.fish" % SOURCE,
}
# What is typed, and what the tab key adds.
CASES = [
    ("lockfs sta", "tus "),
    ("lockfs run --onc", "e-per "),
    ("lockfs run --timeo", "ut "),
    ("lockfs run --once-per w", "eek "),
    ("lockfs run --on-loss s", "top "),
    ("lockfs run nigh", "tly.lock "),
    ("lockfs run x -- sha256s", "um "),
    ("lockfs create --limit u", "nlimited "),
    ("lockfs member rem", "ove "),
    ("lockfs member add --valid u", "nlimited "),
    ("lockfs member remove nigh", ""),
    ("lockfs rel", ""),
    ("lockfs vers", "ion "),
    ("lockfs help unl", "ock "),
    ("lockfs --v", "ersion "),
    ("lockfs token --h", "elp "),
    ("lockfs log --si", "nce "),
    ("lockfs doc", "tor "),
    ("lockfs jobs --f", "orget "),
    ("lockfs in", "it "),
    ("lockfs join --ti", "meout "),
    ("lockfs set x tt", "l="),
    ("lockfs set x release=c", "lose "),
    ("lockfs set --cl", "uster "),
    ("lockfs set --cluster l", "ockfiles="),
    ("lockfsd --log-f", "ormat "),
    ("lockfsd --log-format j", "son "),
    ("lockfsd --config nigh", "tly.lock "),
    ("lockfsd --ttl nigh", ""),
]


def tmux(*args):
    environment = {"PATH": os.path.dirname(t.LOCKFSD) + ":/usr/bin:/bin", "HOME": t.base(),
                   "TMPDIR": t.base(), "XDG_RUNTIME_DIR": t.base(), "LC_ALL": "C.UTF-8"}
    return t.run(["tmux", "-S", t.base() + "/tmux", "-f", "/dev/null", *args], env=environment,
                 cwd=t.base()).stdout


def shows(text):
    return t.wait_until(lambda: text in tmux("capture-pane", "-p"))


def test():
    shutil.copy(SOURCE + ".zsh", t.base() + "/_lockfs")
    t.put(t.base() + "/nightly.lock", "", t.PLAIN)
    # Without this directory fish reads all manual pages in the background.
    os.makedirs(t.base() + "/.local/share/fish/generated_completions")
    tmux("new-session", "-d", "-x", "200", "cat")
    for shell, load in SHELLS.items():
        tmux("new-window", *shell.split())
        tmux("send-keys", load + "; echo load''ed", "Enter")
        shows("loaded")
        for typed, added in CASES:
            tmux("send-keys", typed, "Tab", "Z")
            if not t.ok(shows(typed + added + "Z"), "%s: %s[%s]" % (shell, typed, added)):
                t.note(tmux("capture-pane", "-p").strip())
            tmux("send-keys", "C-u")


t.main(test)
