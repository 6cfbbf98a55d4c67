"""Predicts when lockfs refuses a call that a local disk allows. There is one predicate for each such difference in
lockfs(5).

The predicates never query lockfs. They use only the files on the disk, and a model that applies rules C21 and C22 to
each successful call.
"""

import collections
import dataclasses
import fcntl
import os
import re
import stat
import time

import lockfs_test as t

FILE_BYTES = 1 << 20
LOCKFILE_BYTES = 1024
EMPTY_S = 5
BARE_NAME = "lock"

# A predicate returns one of these if lockfs refuses the call, or a false value if it must behave like the disk.
MUST = True
MAY = "may"  # It depends on the time, or on the kernel's cache.
NOT_FOR_LONG = "not for long"  # A process has ended, which its machine may not have reported yet.


@dataclasses.dataclass(eq=False)
class Process:
    pid: int
    uid: int
    machine: int
    is_on_learner: bool
    host: str
    is_alive: bool = True


@dataclasses.dataclass
class Holder:
    """The process that created a lockfile or wrote its PID into it. The model keeps this record even after the file has
    stopped being a lockfile."""
    process: Process
    file: "File"
    made_s: float
    has_written_pid: bool = False
    has_lockfile: bool = True
    is_by_subshell: bool = False
    is_plain: bool = False  # the file was not created exclusively, and so must contain only the PID
    awaits_pid: bool = False  # the file becomes a lockfile only when a PID is written
    earlier_locks: set = dataclasses.field(default_factory=set)  # the flocks on its machine when the PID was written


@dataclasses.dataclass(eq=False)
class Lock:
    current_inode: "File"
    is_superseded: bool = False


def _is_lockfile_name(path):
    return path.endswith(".lock") or _is_bare(path)


def _is_bare(path):
    return os.path.basename(path) == BARE_NAME


def _mentions_pid(text, process, is_plain=False, host=None):
    """Whether the text contains the process's PID in a form that lockfs recognizes. `host` is a regular expression."""
    if is_plain:
        return text.strip() == str(process.pid)
    before = r"^\s*|(?<![a-z])pid[ :=]*|^\s*%s[\s:]+" % (host or re.escape(process.host))
    return bool(re.search(r"(%s)0*%d(?![0-9a-z]|[.-][0-9])" % (before, process.pid), text))


class File:
    """An inode on the disk. It is kept open, so that its number is not reused."""

    def __init__(self, path):
        self.fd = os.open(path, os.O_PATH | os.O_NOFOLLOW)
        found = os.fstat(self.fd)
        self.uid, self.mode, self.is_symlink = found.st_uid, found.st_mode, stat.S_ISLNK(found.st_mode)
        self.lock = Lock(self)
        self.was_locked = self.is_flock_file = self.had_lockfile_name = False
        self.changed_by = set()  # machines

    def text(self):
        return os.readlink("", dir_fd=self.fd) if self.is_symlink else t.cat("/proc/self/fd/%d" % self.fd)

    def allows(self, process, right):
        return process.uid in (0, self.uid) or bool(self.mode & right)


class Call:
    """A call that is about to be made, and what it would touch."""

    def __init__(self, model, process, name, args, offset=None):
        """`offset` is where a write begins, or None if it appends."""
        self.process, self.name, self.args = process, name, args
        self.began_s = time.monotonic()
        self.descriptor = (process, args[0]) if args else None
        self.file = model.descriptors.get(self.descriptor)
        self.made = None  # the name that the call creates
        self.removed = []  # the names that the call removes or replaces
        self.replaced = model.file(args[1]) if name == "rename" else None
        self.size = None  # the new size, if the call truncates
        self.is_exclusive = name in ("link", "symlink", "noclobber") or name == "open" and args[2] & os.O_EXCL
        if name == "open":
            self.is_exclusive = self.is_exclusive and args[2] & os.O_CREAT
            path = args[1] if self.is_exclusive or args[2] & os.O_NOFOLLOW else model.follow(args[1])
            self.file = model.file(path)
            self.made = None if self.file else path
            self.size = 0 if self.file and args[2] & os.O_TRUNC and not self.is_exclusive else None
        elif name in ("truncate", "ftruncate"):
            self.file = self.file if name == "ftruncate" else model.file(model.follow(args[0]))
            self.size = args[1]
        elif name in ("symlink", "noclobber"):
            self.made = args[1]
        elif name == "unlink":
            self.file, self.removed = model.file(args[0]), [args[0]]
        elif name in ("link", "rename") and model.file(args[0]) is not model.file(args[1]):
            self.file, self.made = model.file(args[0]), args[1]
            self.removed = list(args[:2]) if name == "rename" else []
        self.locks = name == "flock" and self.file and not args[1] & fcntl.LOCK_UN
        self.writes = self.file and (name == "put" or self.size is not None)
        self.keeps_size = self.writes and self.size == len(self.file.text())
        self.changes_nothing = self.keeps_size and not self.size or name == "rename" and not self.made
        names = model.names_of(self.file) if self.writes else args[:2] if name == "rename" else self.removed
        self.holders = {path: model.holders[path] for path in names if path in model.holders}
        self.text = self._text_after(offset) if self.file and name in ("put", "rename") else ""
        self.may_take = (self.text and (name == "rename" or offset is not None) and
                         not model.is_locked(self.file) and not _must_stay(self.file))

    def _text_after(self, offset):
        """Returns the file's text after the call. A number written at offset 0 counts as the whole text, since the
        writer may truncate the rest afterwards."""
        old, data = self.file.text(), self.args[1]
        if self.name == "rename":
            return old
        offset = len(old) if offset is None else offset
        if offset + len(data) > LOCKFILE_BYTES:
            return ""
        if not offset and data.strip().isdigit():
            return data
        return old[:offset].ljust(offset, "\0") + data + old[offset + len(data):]


class Model:
    def __init__(self, top):
        self.top = top
        self.files = {}  # by inode number
        self.descriptors = {}  # the File of each (process, descriptor)
        self.flocks = {}  # LOCK_SH or LOCK_EX of each (process, descriptor)
        self.former_names = {}  # the File that was removed from each name of the root
        self.holders = {}  # by path
        # For each path that is named like a lockfile, oldest first: whether it was created exclusively and has had a
        # PID.
        self.was_exclusive = {}
        self.losses = []  # (path, Holder)

    def clear(self):
        """Forgets all files. `losses` is kept, since the exit of a former holder may not have been reported yet."""
        for file in self.files.values():
            os.close(file.fd)
        for table in (self.files, self.descriptors, self.flocks, self.former_names, self.holders, self.was_exclusive):
            table.clear()

    def follow(self, path):
        return os.path.relpath(os.path.realpath(os.path.join(self.top, path)), self.top)

    def file(self, path):
        path = os.path.join(self.top, path)
        if not os.path.lexists(path):
            return None
        number = os.lstat(path).st_ino
        if number not in self.files:
            self.files[number] = File(path)
        return self.files[number]

    def names_of(self, file):
        return [path for path in self.holders if self.file(path) is file]

    def lockfiles(self):
        """Returns the paths that lockfs should list as lockfiles. One that its holder has flocked is listed as a
        claim."""
        return sorted(path for path, holder in self.holders.items()
                      if holder.has_lockfile and not self._is_locked_by_holder(path, holder))

    def _is_locked_by_holder(self, path, holder):
        return holder.file.was_locked and holder.file in map(self.descriptors.get, self.flocks) and any(
            one[0] is holder.process or self.has_pid(path) and one in holder.earlier_locks
            for one in self.claims(holder.file.lock))

    def _contains_pid(self, path):
        """Whether the file still has its holder's PID. Any host name will do, since only a new holder's is checked."""
        holder = self.holders[path]
        return (holder.has_written_pid and
                _mentions_pid(self.file(path).text(), holder.process, holder.is_plain, r"[\w.-]+"))

    def has_pid(self, path):
        return self._contains_pid(path) or self.holders[path].has_written_pid and not self.file(path).text()

    def is_alive(self, holder):
        """Whether the holder is alive. Without a PID, any process on its machine that has the file open also counts."""
        return holder.process.is_alive or not holder.has_written_pid and any(
            process.machine == holder.process.machine and file.lock is holder.file.lock
            for (process, _), file in self.descriptors.items())

    def claims(self, lock):
        return {one: how for one, how in self.flocks.items() if self.descriptors[one].lock is lock}

    def is_locked(self, file):
        return file.was_locked and bool(self.claims(file.lock))

    def keeps_own_lock(self, call):
        return call.file and (self.claims(call.file.lock) or
                              call.name == "link" and not call.file.allows(call.process, stat.S_IROTH))

    def close(self, descriptor):
        self.descriptors.pop(descriptor, None)
        self._unlock(descriptor)

    def _unlock(self, descriptor):
        self.flocks.pop(descriptor, None)
        for holder in self.holders.values():
            holder.earlier_locks.discard(descriptor)

    def _note_locks(self, holder):
        holder.earlier_locks = {one for one in self.flocks if one[0].machine == holder.process.machine}

    def apply(self, call):
        """Updates the model after a call has succeeded on the disk."""
        process = call.process
        file = self.file(call.made) if call.made else call.file
        if not process.is_alive:
            for descriptor in [one for one in self.descriptors if one[0] is process]:
                self.close(descriptor)
        if call.name == "flock" and self.flocks.get(call.descriptor) != call.args[1] & ~fcntl.LOCK_NB:
            self._unlock(call.descriptor)
        if call.locks:
            self.flocks[call.descriptor] = call.args[1] & ~fcntl.LOCK_NB
            file.was_locked |= file.allows(process, stat.S_IWOTH)
            for path in self.names_of(file) if file.allows(process, stat.S_IWOTH) else ():
                holder = self.holders[path]
                if holder.has_lockfile and holder.process is process and (holder.is_plain or not self.has_pid(path)):
                    holder.has_lockfile, holder.awaits_pid = False, True
        if call.made and call.name != "rename" or call.writes and not call.changes_nothing:
            file.is_flock_file = bool(call.made) and not call.is_exclusive
        refreshed = self._refreshed_holder(call)
        for path in call.removed:
            self._remove(call, path)
        if call.made in self.former_names:
            self._inherit(call, self.former_names.pop(call.made), file)
        if call.made and _is_lockfile_name(call.made):
            self.was_exclusive.setdefault(call.made, False)
            if refreshed:
                self.holders[call.made], refreshed.file = refreshed, file
            elif self.takes(call, call.made):
                self._take(call, call.made)
            elif call.is_exclusive and not (call.file and _must_stay(file)):
                self._make_lockfile(call, file)
        if call.name in ("open", "close"):
            self.close(call.descriptor)
        if call.name == "open":
            self.descriptors[call.descriptor] = file
        if call.writes and not call.keeps_size:
            self._write(call)
        for holder in self.holders.values():
            if _must_stay(holder.file):
                holder.has_lockfile = holder.awaits_pid = False

    def count_holders(self):
        return len(self.holders) + len(self.losses)

    def forget_ended(self):
        """Forgets holders that have exited, unless they left a lockfile with a PID. Returns whether any was
        forgotten."""
        count = self.count_holders()
        self.holders = {path: holder for path, holder in self.holders.items()
                        if self.is_alive(holder) or holder.has_lockfile and self.has_pid(path)}
        self.losses = [(path, loser) for path, loser in self.losses if self.is_alive(loser)]
        return self.count_holders() < count

    def _remove(self, call, path):
        holder = self.holders.pop(path, None)
        if holder and holder.has_lockfile and holder.process.machine != call.process.machine:
            self.losses.append((path, holder))
        if path != call.made:
            self.was_exclusive.pop(path, None)
        file = call.replaced if path == call.made else call.file
        if file:
            file.had_lockfile_name |= _is_lockfile_name(path)
        if call.name == "unlink" and "/" not in path and not os.fstat(file.fd).st_nlink:
            self.former_names[path] = file

    def _inherit(self, call, removed, recreated):
        if self.claims(removed.lock):
            passes = not self.keeps_own_lock(call)
            recreated.was_locked |= not call.file and recreated.is_flock_file and removed.is_flock_file and removed.was_locked
        else:
            passes = (call.name in ("open", "noclobber") and recreated.uid == removed.uid and
                      not removed.mode & ~recreated.mode & 0o044)
        if passes:
            recreated.lock.is_superseded = True
            recreated.lock = removed.lock
            recreated.lock.current_inode = recreated
        else:
            removed.lock.is_superseded = True

    def _forget_losses(self, path, process):
        """Forgets that the process lost this lockfile, since it is taking it again. Losses of subshells remain."""
        self.losses = [(lost, loser) for lost, loser in self.losses
                       if lost != path or loser.process is not process or loser.is_by_subshell]

    def _make_lockfile(self, call, file):
        process, path = call.process, call.made
        holder = self.holders[path] = Holder(process, file, time.monotonic(),
                                             _mentions_pid(file.text(), process) and not _must_stay(file))
        self.was_exclusive[path] = holder.has_written_pid
        holder.is_by_subshell = call.name == "noclobber" and not holder.has_written_pid
        self._note_locks(holder)
        if call.file and file.was_locked and not holder.has_written_pid:
            holder.has_lockfile, holder.awaits_pid = False, True
        if not holder.is_by_subshell:
            self._forget_losses(path, process)
        if file.is_symlink and not holder.has_written_pid:
            target = os.path.join(os.path.dirname(path), file.text())
            holder.has_lockfile &= not target.endswith(".lock") and not self.file(target)
        self._review(path, holder)

    def takes(self, call, path):
        """Whether a write or rename takes the lockfile `path` by storing the caller's PID. If the caller holds an
        exclusive flock, the PID is only informational."""
        return (call.may_take and _is_lockfile_name(path) and
                _mentions_pid(call.text, call.process, not self.was_exclusive.get(path)) and
                not any(process is call.process and how == fcntl.LOCK_EX for (process, _), how in self.flocks.items()))

    def _take(self, call, path):
        holder = self.holders[path] = Holder(call.process, call.file, time.monotonic(), has_lockfile=False,
                                             awaits_pid=True, is_plain=not self.was_exclusive[path])
        self._set_holder(path, call.process)
        self._review(path, holder)

    def _set_holder(self, path, process):
        holder = self.holders[path]
        holder.process, holder.has_written_pid, holder.is_by_subshell = process, True, False
        self.was_exclusive[path] = not holder.is_plain
        self._note_locks(holder)
        self._forget_losses(path, process)

    def _refreshed_holder(self, call):
        """A holder keeps its lockfile if it renames another file with its PID to that name."""
        holder = call.may_take and call.holders.get(call.made)
        return (holder and holder.has_lockfile and holder.has_written_pid and holder.process is call.process and
                _mentions_pid(call.text, call.process, holder.is_plain) and holder)

    def _has_lockfile(self, path):
        return path in self.holders and self.holders[path].has_lockfile

    def name_to_take(self, file):
        """Returns the one name of the file that a write can take: the one that is a lockfile, or else the oldest."""
        names = [path for path in self.was_exclusive if self.file(path) is file]
        return max(names, key=self._has_lockfile, default=None)

    def _write(self, call):
        writer, file = call.process, call.file
        file.changed_by.add(writer.machine)
        name = self.name_to_take(file)
        takes = name and self.takes(call, name)
        for path, holder in call.holders.items():
            if holder.process.machine != writer.machine:
                del self.holders[path]
                continue
            if _must_stay(file) or not holder.has_lockfile and not holder.awaits_pid:
                continue
            for process in (writer, holder.process) if takes or not holder.is_plain else ():
                is_new = (not self._contains_pid(path) or not holder.process.is_alive or
                          takes and process is not holder.process)
                if (is_new and process.is_alive and writer.uid in (0, process.uid) and
                        _mentions_pid(call.text, process) and _mentions_pid(file.text(), process, holder.is_plain)):
                    self._set_holder(path, process)
                    break
            self._review(path, holder)
        if takes and not self._has_lockfile(name := self.name_to_take(file)):
            self._take(call, name)

    def _review(self, path, holder):
        """Decides from new content whether the name is a lockfile now, or only when it gets a PID."""
        file = holder.file
        has_lines = re.search(r"\n.", file.text()) and "\0" not in file.text()
        if holder.awaits_pid:
            holder.has_lockfile = self._contains_pid(path) and not (holder.is_plain and self.is_locked(file))
        elif _is_bare(path) and file.was_locked and not holder.is_plain:
            holder.has_lockfile &= self._contains_pid(path)
        elif holder.is_plain or _is_bare(path) or has_lines:
            holder.has_lockfile &= self.has_pid(path)
        holder.awaits_pid = not holder.has_lockfile


def _must_stay(file):
    return len(file.text()) > LOCKFILE_BYTES


# ---- the differences


def _while_all_live(model, cases):
    """Returns the verdict for `cases`. Each is a list of holders, and causes a refusal while all of them are alive."""
    if any(all(one.process.is_alive for one in holders) for holders in cases):
        return MUST
    # Another process has the file open, but may have opened it only after the holder's exit was reported.
    return MAY if any(all(map(model.is_alive, holders)) for holders in cases) else cases and NOT_FOR_LONG


def _foreign_lockfiles(model, call, names):
    return [(path, holder) for path, holder in model.holders.items()
            if path in names and holder.has_lockfile and holder.process.machine != call.process.machine]


def _has_pid(model, call, names):
    return _while_all_live(model, [[holder] for path, holder in _foreign_lockfiles(model, call, names)
                                   if model.has_pid(path)])


def _is_young(model, call, names):
    return any(model.is_alive(holder) and not model.file(path).text() and call.began_s - holder.made_s < EMPTY_S
               for path, holder in _foreign_lockfiles(model, call, names)) and MAY


def lockfile_with_pid(model, call):
    return not call.changes_nothing and _has_pid(model, call, call.holders)


def empty_lockfile(model, call):
    return not call.changes_nothing and _is_young(model, call, call.holders)


def unfinished_pid(model, call):
    name = call.may_take and model.name_to_take(call.file)
    holder = model.holders.get(name)
    taken = call.made if call.name == "rename" else name
    return (holder and holder.awaits_pid and holder.has_written_pid and
            holder.process.machine != call.process.machine and
            call.began_s - holder.made_s < EMPTY_S and taken and model.takes(call, taken) and MAY)


def lost_lockfile(model, call):
    verdict = _while_all_live(model, [
        [loser, holder] for path, loser in model.losses
        if (holder := call.holders.get(path)) and loser.process.machine == call.process.machine and
        (holder.process.machine != loser.process.machine or call.process is loser.process is not holder.process)])
    return MAY if verdict is MUST and call.changes_nothing else verdict


def removed_lockfile(_, call):
    return bool(call.may_take and call.file.had_lockfile_name and not os.fstat(call.file.fd).st_nlink and
                _mentions_pid(call.text, call.process))


def inherited_lock(model, call):
    return call.locks and any(model.descriptors[one] is not call.file and (how | call.args[1]) & fcntl.LOCK_EX
                              for one, how in model.claims(call.file.lock).items())


def superseded_lock(model, call):
    if not call.locks:
        return False
    lock = call.file.lock
    claims = model.claims(lock)
    return (lock.is_superseded and not claims or
            not lock.current_inode.allows(call.process, stat.S_IROTH) and
            call.file not in [model.descriptors[one] for one in claims])


def locked_name(model, call):
    removed = model.former_names.get(call.made)
    brings_lock = call.name == "symlink" or call.file and call.file.is_symlink or model.keeps_own_lock(call)
    return bool(removed and model.claims(removed.lock) and brings_lock and
                (not removed.text() or call.process.is_on_learner))


def learner(model, call):
    if not call.process.is_on_learner or call.name not in ("link", "rename", "unlink"):
        return False
    paths = call.args[:2] if call.name == "rename" else call.args[:1]
    files = [file for path in paths if (file := model.file(path))]
    is_held = any(process.machine != call.process.machine for file in files for process, _ in model.claims(file.lock))
    if call.name == "unlink":
        return is_held and ("/" in paths[0] or os.fstat(call.file.fd).st_nlink > 1)
    names = [path for file in files for path in model.names_of(file)]
    with_pid = _has_pid(model, call, names)
    verdict = call.name == "rename" and is_held or with_pid is MUST or _is_young(model, call, names) or with_pid
    return MAY if verdict is MUST and not call.made else verdict


def other_directory(_, call):
    return call.name in ("link", "rename") and os.path.dirname(call.args[0]) != os.path.dirname(call.args[1])


def rename_onto_itself(model, call):
    file = call.name == "rename" and call.args[0] != call.args[1] and model.file(call.args[0])
    return file and file is model.file(call.args[1]) and call.process.uid not in (0, file.uid) and MAY


def large_file(_, call):
    return (call.size or 0) > FILE_BYTES


Refusal = collections.namedtuple("Refusal", "title errno applies")

REFUSALS = [
    Refusal("Lockfile with a PID", "EBUSY", lockfile_with_pid),
    Refusal("Empty lockfile", "EBUSY", empty_lockfile),
    Refusal("Unfinished PID", "EBUSY", unfinished_pid),
    Refusal("Lost lockfile", "ESTALE", lost_lockfile),
    Refusal("Removed lockfile", "ESTALE", removed_lockfile),
    Refusal("Inherited lock", "EAGAIN", inherited_lock),
    Refusal("Superseded lock", "ESTALE", superseded_lock),
    Refusal("Locked name", "EEXIST", locked_name),
    Refusal("Learner", "EPERM", learner),
    Refusal("Other directory", "EBUSY", other_directory),
    Refusal("Rename onto itself", "EPERM", rename_onto_itself),
    Refusal("Large file", "EFBIG", large_file),
]
