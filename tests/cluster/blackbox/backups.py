"""Reads and restores backups. fs/state/saving/backup.h describes their lines."""

import re

import lockfs_test as t


def summary(text):
    """Returns the parts of a backup that the checker needs. The contents of padding files are left out."""
    files = re.findall(r"(?m)^file /(\S+) .*\n((?:data [^\\].*\n)*)", text)
    return dict(files={path: re.sub("data |\n", "", data) for path, data in files},
                manual=re.findall(r"(?m)^manual / (\S+)", text),
                last_token=int(re.search(r"(?m)^token (\d+)$", text)[1]))


def _lasting(text):
    """Returns the entries that a restore must preserve. The runs of jobs are left out, because a restore ends them. So
    are manual claims with a time limit, because their remaining time changes."""
    return set(re.findall(r"(?m)^(?:lock .*|file .*(?:\n(?:data|link) .*)*|job \S+|manual (?:\S+ ){5}0 .*)", text))


def restore(path):
    """Restores the backup into a new cluster, backs that cluster up, and returns the entries that differ."""
    restored = t.Node()
    restored.is_new = False
    try:
        # The tokens of an old cluster are ahead of the clock.
        restored.start("--restore", path, "--others-stopped", "--ignore-clock", "--op-timeout", "120s")
    except RuntimeError as error:
        return [str(error), restored.log()]
    code, said = t.code_and_output([t.for_all_users(t.BUILD + "/lockfs"), "backup", "--mount", restored.mount,
                                    path + ".restored"])
    restored.stop()
    if code != 0:
        return [said]
    return sorted(entry[:200] for entry in _lasting(t.cat(path)) ^ _lasting(t.cat(path + ".restored")))
