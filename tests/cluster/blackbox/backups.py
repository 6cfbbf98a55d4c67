"""Reads and restores backups. fs/state/saving/backup.h describes their lines."""

import re

import lockfs_test as t


def summary(text):
    """What the judge needs of a backup. Padding is left out."""
    files = re.findall(r"(?m)^file /(\S+) .*\n((?:data [^\\].*\n)*)", text)
    return dict(files={path: re.sub("data |\n", "", data) for path, data in files},
                manual=re.findall(r"(?m)^manual / (\S+)", text),
                last_token=int(re.search(r"(?m)^token (\d+)$", text)[1]))


def _lasting(text):
    """What a restore must not change. It ends the runs of jobs, and the time of manual claims runs on."""
    return set(re.findall(r"(?m)^(?:lock .*|file .*(?:\n(?:data|link) .*)*|job \S+|manual (?:\S+ ){5}0 .*)", text))


def restore(path):
    """Begins a cluster from the backup. Returns the differences to a backup of that cluster."""
    heir = t.Node()
    heir.is_new = False
    try:
        # The tokens of an old cluster are ahead of the clock.
        heir.start("--restore", path, "--others-stopped", "--ignore-clock", "--op-timeout", "120s")
    except RuntimeError as error:
        return [str(error), heir.log()]
    code, said = t.code_and_output([t.for_all_users(t.BUILD + "/lockfs"), "backup", "--mount", heir.mount,
                                    path + ".restored"])
    heir.stop()
    if code != 0:
        return [said]
    return sorted(entry[:200] for entry in _lasting(t.cat(path)) ^ _lasting(t.cat(path + ".restored")))
