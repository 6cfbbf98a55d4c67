"""Scripts that run real locking programs and libraries. docs/compatibility.md lists them under the same names."""

import os

import lockfs_test as t
import programs_test as p


def python(module, take, give="lock.release()"):
    """Returns a script that uses a Python library. The code `take` locks F and sets `lock`, or raises an exception."""
    return ("exec /usr/bin/python3 -c 'import os, %s; F = os.environ[\"F\"]; %s; "
            "os.system(os.environ[\"HOLD\"]); %s'" % (module, take, give))


def perl(module, take, give="", waits=False):
    """Returns a script that uses a Perl library. The expression `take` locks $F, and is true on success."""
    return ("exec %s perl -M%s -e '$F = $ENV{F}; %s or die; system $ENV{HOLD}; %s'"
            % ("$IMPATIENT" if waits else "", module, take, give))


def borg(exclusive):
    """Returns a script that takes borg's lock. borg's host ID is derived from $F, which differs on each node."""
    return 'export BORG_HOST_ID=$(echo "$F" | tr -c a-z0-9 _); ' + python(
        "borg.locking", "lock = borg.locking.Lock(F + \"/lock\", %s, timeout=0).acquire()" % exclusive)


def make_package():
    folder = t.base() + "/package/DEBIAN"
    os.makedirs(folder)
    with open(folder + "/control", "w") as file:
        file.write("Package: holds\nVersion: 1\nArchitecture: all\nMaintainer: <root@localhost>\n"
                   "Description: holds the lock of dpkg\n")
    with open(folder + "/postinst", "w") as file:
        file.write("#!/bin/sh\nexec $HOLD\n")
    os.chmod(folder + "/postinst", 0o755)
    result = t.run(["dpkg-deb", "--build", os.path.dirname(folder), t.base() + "/holds.deb"])
    t.same(result.returncode, 0, "a package is made")


# ---- programs that lock an open file by flock or fcntl

FD = 'exec 9>"$F" && flock -n 9 && exec $HOLD'

# The package's postinst script runs $HOLD while dpkg holds its lock.
DPKG = """
dir=$(mktemp -d "$HOLD-XXXXXX") && mkdir "$dir/info" "$dir/updates" &&
touch "$dir/status" "$dir/available" && ln -s "$F" "$dir/lock-frontend" &&
exec dpkg --admindir="$dir" --install "${HOLD%/*}/holds.deb"
"""

# Each node sees the mount under another path, so each call has a repository with its own link.
SVN = """
svnadmin create "$SAYS.svn" && ln -sf "$F" "$SAYS.svn/db/write-lock" &&
exec $IMPATIENT svnadmin freeze "$SAYS.svn" $HOLD
"""

LOGROTATE = """
printf '%s {\nfirstaction\n%s\nendscript\n}\n' "$SAYS.old" "$HOLD" >"$SAYS.conf" && echo >"$SAYS.old" &&
exec logrotate --force --state "$F" "$SAYS.conf"
"""

FCNTL_LOCK = perl("File::FcntlLock", 'open(F, ">>", $F) && '
                                     'File::FcntlLock->new(l_type => F_WRLCK)->lock(\\*F, F_SETLK)')

PHP = """
exec php -r '$file = fopen(getenv("F"), "c"); flock($file, LOCK_EX | LOCK_NB) && system(getenv("HOLD"));'
"""

# Without a timeout, two simultaneous transactions could block each other and both fail.
SQLITE = """
exec sqlite3 -bail "$F" ".timeout 500" BEGIN "INSERT INTO t VALUES (1)" ".shell $HOLD" COMMIT
"""

RUBY = """
exec ruby -e 'file = File.open(ENV["F"], "a")
file.flock(File::LOCK_EX | File::LOCK_NB) and system(ENV["HOLD"]); file.close'
"""

TDB = r"""printf 'transaction_start\n! %s\ntransaction_cancel\n' "$HOLD" | $IMPATIENT tdbtool "$F" """

OPEN_FILES = [
    p.LockMethod("daemon", 'exec daemon --unsafe --foreground --inherit --pidfile="$F" -- $HOLD', suffix=".pid"),
    p.LockMethod("dpkg", DPKG),
    p.LockMethod("fasteners", python("fasteners", "lock = fasteners.InterProcessLock(F); "
                                                  "assert lock.acquire(False)")),
    p.LockMethod("File::FcntlLock", FCNTL_LOCK),
    p.LockMethod("File::Flock::Retry", perl("File::Flock::Retry",
                                            "$lock = File::Flock::Retry->lock($F, {retries => 0})")),
    p.LockMethod("FileLock", python("filelock", "lock = filelock.FileLock(F); lock.acquire(0)")),
    p.LockMethod("flock", 'exec flock -n "$F" $HOLD'),
    p.LockMethod("flock", 'exec flock -n -F "$F" $HOLD', form="-F"),
    p.LockMethod("flock", 'exec flock -n -o "$F" $HOLD', form="-o"),
    p.LockMethod("flock", 'exec flock -w 0.5 "$F" -c $HOLD', form="-w -c"),
    p.LockMethod("flock", FD, form="9 in bash", shell="bash"),
    p.LockMethod("flock", FD, form="9 in dash", shell="dash"),
    p.LockMethod("IO::LockedFile", perl("IO::LockedFile", '$lock = IO::LockedFile->new({block => 0}, ">>$F")')),
    p.LockMethod("lckdo", 'exec lckdo "$F" $HOLD'),
    p.LockMethod("locket", python("locket", "lock = locket.lock_file(F, timeout=0); lock.acquire()")),
    p.LockMethod("logrotate", LOGROTATE, suffix=".status"),
    p.LockMethod("Path::Tiny", perl("Path::Tiny", '$file = path($F)->opena({locked => 1})', waits=True)),
    p.LockMethod("perl", perl("Fcntl=:flock", 'open(F, ">>", $F) && flock(F, LOCK_EX | LOCK_NB)')),
    p.LockMethod("php", PHP),
    p.LockMethod("portalocker", python("portalocker", "lock = portalocker.Lock(F, timeout=0); "
                                                      "lock.acquire()")),
    p.LockMethod("python", python("fcntl", 'file = open(F, "w"); '
                                           "fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB)", "file.close()")),
    p.LockMethod("ruby", RUBY),
    p.LockMethod("runlock", 'exec runlock -t 1 -f "$F" $HOLD', suffix=".pid"),
    p.LockMethod("s6-setlock", 'exec s6-setlock -n "$F" $HOLD'),
    p.LockMethod("setlock", 'exec setlock -n "$F" $HOLD'),
    p.LockMethod("sqlite3", SQLITE, prepare='sqlite3 "$F" "CREATE TABLE t (a)"', suffix=".db"),
    p.LockMethod("svnadmin", SVN, prepare='touch "$F"'),
    p.LockMethod("tdbtool", TDB, prepare='tdbtool "$F" create "$F"', suffix=".tdb"),
    p.LockMethod("with-lock-ex", 'exec with-lock-ex -f "$F" $HOLD'),
    p.LockMethod("zc.lockfile", python("zc.lockfile", "lock = zc.lockfile.LockFile(F)", "lock.close()")),
    p.LockMethod("zsystem", 'zmodload zsh/system; zsystem flock -t 0 "$F" && $HOLD; exit', shell="zsh",
                 prepare='touch "$F"'),
]

# ---- programs whose lock is the name of a file

REMOVE = 'rm -f "$F"'
NOCLOBBER = '(set -C; echo $$ >"$F") && exec $HOLD'

# Imitates PostgreSQL's PID file: create it, replace it if its process is dead, and rewrite it through a new descriptor.
POSTMASTER = """
make() { (set -C; echo $$ >"$F") 2>/dev/null; }
make || { ! kill -0 "$(head -n 1 "$F")" && rm "$F" && make; } && echo $$ 1<>"$F" && $HOLD && rm "$F"
"""

EMACS = """
me=root@$(hostname).$$
ln -s "$me" "$F" || { to=$(readlink "$F"); [ "${to%.*}" = "${me%.*}" ] && ! kill -0 "${to##*.}" &&
    rm "$F" && ln -s "$me" "$F"; } && exec $HOLD
"""

RSNAPSHOT = r"""
printf 'config_version\t1.2\nsnapshot_root\t%s\ncmd_rsync\t/usr/bin/rsync\nretain\tdaily\t1
lockfile\t%s\ncmd_preexec\t%s\nbackup\t%s\there/\n' "$SAYS.root" "$F" "$HOLD" "$HOLD" >"$SAYS.conf" &&
exec rsnapshot -c "$SAYS.conf" daily
"""

# xauth holds its lock while it reads commands, that is, until the pipe is closed.
XAUTH = """
mkfifo "$SAYS.pipe" && { $HOLD >"$SAYS.pipe" & } && $IMPATIENT xauth -f "$F" source "$SAYS.pipe"
kill $!
"""

# efax talks to its modem only when it has the lock. A child process plays the modem.
EFAX = r"""
exec /usr/bin/python3 -c 'import os, signal, threading
modem, line = os.openpty()
efax = os.getpid()
if os.fork():
    os.set_inheritable(line, True)
    os.execlp("efax", "efax", "-d", os.ttyname(line), "-x", "/LCK..".join(os.path.split(os.environ["F"])), "-o1", "-w")
os.close(line)
os.read(modem, 1)
threading.Thread(target=lambda: (os.system(os.environ["HOLD"]), os.kill(efax, signal.SIGTERM))).start()
while True:
    if b"\r" in os.read(modem, 100):
        os.write(modem, b"\r\nOK\r\n")'
"""

MRTG = r"""
mkdir "$SAYS.work" && printf 'WorkDir: %s\nTarget[a]: `%s`\nMaxBytes[a]: 1\nTitle[a]: a\n' "$SAYS.work" "$HOLD" >"$SAYS.cfg" &&
LANG=C exec mrtg --lock-file "$F" --confcache-file "$SAYS.ok" "$SAYS.cfg"
"""

NAMES = [
    p.LockMethod("Celery", python("celery.platforms", "lock = celery.platforms.create_pidlock(F)", ""),
                 suffix=".pid"),
    p.LockMethod("dotlockfile", 'dotlockfile -r 0 -l "$F" && exec $HOLD', 'dotlockfile -u "$F"'),
    p.LockMethod("dotlockfile -p", 'dotlockfile -p -r 0 -l "$F" && $HOLD && dotlockfile -u "$F"; exit'),
    p.LockMethod("efax", EFAX, suffix="", atomic=False),
    p.LockMethod("flufl.lock", python("flufl.lock", "lock = flufl.lock.Lock(F, 3600); lock.lock(0)",
                                      "lock.unlock()")),
    p.LockMethod("LinkLockFile", python("lockfile.linklockfile",
                                        "lock = lockfile.linklockfile.LinkLockFile(F); lock.acquire(0)")),
    p.LockMethod("ln", 'echo $$ >"$F.$$" && ln "$F.$$" "$F"; got=$?; rm "$F.$$"; [ $got = 0 ] && exec $HOLD',
                 REMOVE),
    p.LockMethod("ln", 'ln -s $$ "$F" && exec $HOLD', REMOVE, form="-s"),
    p.LockMethod("ln", EMACS, REMOVE, form="-s in the manner of emacs"),
    p.LockMethod("lockfile", 'lockfile -r 0 "$F" && exec $HOLD', REMOVE),
    p.LockMethod("lockfile-create", 'lockfile-create -r 0 -l "$F" && exec $HOLD',
                 'lockfile-check -l "$F" && lockfile-touch -o -l "$F" && lockfile-remove -l "$F"'),
    p.LockMethod("mailbox", python("mailbox", "lock = mailbox.mbox(F); lock.lock()", "lock.close()"), suffix=""),
    p.LockMethod("MRTG", MRTG, suffix=".cfg_l"),
    *(p.LockMethod("noclobber", NOCLOBBER, REMOVE, form="in " + shell, shell=shell)
      for shell in ("bash", "dash", "mksh", "zsh")),
    p.LockMethod("noclobber", "exec busybox sh -c '%s'" % NOCLOBBER, REMOVE, form="in busybox"),
    p.LockMethod("noclobber", 'set -C; : >"$F" && exec $HOLD', REMOVE, form="empty"),
    p.LockMethod("noclobber", 'set -C; exec 9>"$F" && exec $HOLD', REMOVE, form="kept open"),
    p.LockMethod("noclobber with kill -0", POSTMASTER, form="in the manner of PostgreSQL", suffix=".pid"),
    p.LockMethod("PIDLockFile", python("lockfile.pidlockfile",
                                       "lock = lockfile.pidlockfile.PIDLockFile(F); lock.acquire(0)"),
                 suffix=".pid"),
    p.LockMethod("SoftFileLock", python("filelock", "lock = filelock.SoftFileLock(F); lock.acquire(0)")),
    p.LockMethod("File::NFSLock", perl("File::NFSLock", '$lock = File::NFSLock->new($F, "NONBLOCKING")')),
    p.LockMethod("rlock", 'exec rlock --retries=0 --poll_retries=1 --max_age=nil "$F" -- $HOLD'),
    p.LockMethod("rsnapshot", RSNAPSHOT, suffix=".pid"),
    p.LockMethod("start-stop-daemon -m", 'exec start-stop-daemon --start --make-pidfile --pidfile "$F" --startas $HOLD',
                 suffix=".pid"),
    p.LockMethod("xauth", XAUTH, suffix=""),
    # These two look for the file before they create it: findings/lockfile-simple-root.sh.
    p.LockMethod("LockFile::Simple", perl("LockFile::Simple", "$lock = LockFile::Simple->make->trylock($F)",
                                          "$lock->release"), suffix="", atomic=False),
    p.LockMethod("touch", '[ -f "$F" ] && exit; touch "$F" && exec $HOLD', REMOVE, atomic=False),
]

# ---- programs that make directories

APT = """
echo 'Dir::Etc "/nonexistent"; Dir::State::status "/dev/null";' >"$SAYS.conf"
APT_CONFIG=$SAYS.conf exec apt-get update -o Dir::State::lists="$F" \\
    -o Dir::Cache::pkgcache= -o Dir::Cache::srcpkgcache= \\
    -o APT::Update::Pre-Invoke::=$HOLD
"""

GIT = """
GIT_EDITOR=$HOLD exec git -C "$F" -c user.name=a -c user.email=a@localhost commit -a --allow-empty
"""

# cvs would retry every 30 seconds, so stop it with SIGTERM. SIGKILL could leave a partly acquired lock behind.
CVS = """
export CVSROOT=$SAYS.cvs && cvs init && mkdir "$CVSROOT/m" && cvs checkout -d "$SAYS.work" m &&
cd "$SAYS.work" && touch file && cvs add file &&
echo "LockDir=$F" >>"$CVSROOT/CVSROOT/config" && echo "ALL $HOLD %s" >"$CVSROOT/CVSROOT/commitinfo" &&
cvs commit -m m 2>&1 | { grep -m 1 "waiting for .* lock" && kill 0; }
"""

SYMFONY = """
exec php -r 'require "Symfony/Component/Lock/autoload.php"; use Symfony\\Component\\Lock as L;
$lock = (new L\\LockFactory(new L\\Store\\FlockStore(getenv("F"))))->createLock("one");
$lock->acquire() && system(getenv("HOLD"));'
"""

PROPER_LOCKFILE = """
NODE_PATH=/usr/share/nodejs exec node -e '
const { spawn } = require("child_process");
const options = { realpath: false, lockfilePath: process.env.F, stale: 3600000, update: 1000 };
require("proper-lockfile").lock("x", options).then((release) => {
    spawn(process.env.HOLD).on("exit", () => release().then(() => process.exit(0)));
}, (error) => { console.log(error.message); process.exit(1); });'
"""

HG = 'exec hg -R "$F" --config ui.timeout=0 --config hooks.pretxnopen=$HOLD bookmark -f mark'

SEM = 'PARALLEL_HOME=$F exec sem --will-cite --fg --semaphore-timeout -2 --id one $HOLD'

# dehydrated holds its lock when it first contacts the certificate authority, so a fake curl runs $HOLD.
DEHYDRATED = r"""
mkdir "$SAYS.bin" && printf '#!/bin/sh\n[ "$1" != -V ] || exec echo curl 7\n%s\nexit 1\n' "$HOLD" >"$SAYS.bin/curl" &&
chmod +x "$SAYS.bin/curl" && echo "BASEDIR=$F CA=http://localhost" >"$SAYS.conf" &&
TMPDIR=$SAYS.bin PATH=$SAYS.bin:$PATH exec dehydrated --config "$SAYS.conf" --register
"""

LOCK_DIR = """
exec lua5.4 -e 'lock = assert(require("lfs").lock_dir(os.getenv("F"))); os.execute(os.getenv("HOLD")); lock:free()'
"""

REPREPRO = r"""
mkdir -p "$SAYS.repo/conf" &&
printf 'Codename: a\nArchitectures: amd64\nComponents: main\nDebIndices: Packages . %s\n' "$HOLD" >"$SAYS.repo/conf/distributions" &&
exec reprepro --basedir "$SAYS.repo" --dbdir "$F" export
"""

FOLDER = {"prepare": 'mkdir "$F"', "suffix": ""}

DIRECTORIES = [
    p.LockMethod("apt-get", APT, **FOLDER),
    p.LockMethod("borg", borg(True), **FOLDER),
    p.LockMethod("cvs", CVS, **FOLDER),
    p.LockMethod("dehydrated", DEHYDRATED, **FOLDER),
    p.LockMethod("git", GIT, prepare='git init --template= "$F"', suffix=""),
    p.LockMethod("hg", HG, prepare='hg init "$F"', suffix=""),
    p.LockMethod("Lua lfs.lock_dir", LOCK_DIR, **FOLDER),
    p.LockMethod("mkdir", 'mkdir "$F" && exec $HOLD', 'rmdir "$F"'),
    p.LockMethod("mkdir", 'mkdir "$F" && echo $$ >"$F/pid" && exec $HOLD', 'rm -r "$F"', form="with a pid file"),
    p.LockMethod("MkdirLockFile", python("lockfile.mkdirlockfile",
                                         "lock = lockfile.mkdirlockfile.MkdirLockFile(F); lock.acquire(0)")),
    p.LockMethod("proper-lockfile", PROPER_LOCKFILE),
    p.LockMethod("reprepro", REPREPRO, **FOLDER),
    p.LockMethod("sem", SEM, **FOLDER),
    p.LockMethod("Symfony", SYMFONY, **FOLDER),
]

METHODS = OPEN_FILES + NAMES + DIRECTORIES
