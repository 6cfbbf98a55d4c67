/*
 * fs/io/mount/guard.c: the guard prevents the creation of files under the mount point while no
 * lockfsd serves it. Runs as root, in a mount namespace of its own, on the filesystem of TMPDIR and
 * on a tmpfs.
 */
#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <limits.h>
#include <linux/capability.h>
#include <linux/fs.h>
#include <linux/fuse.h>
#include <sched.h>
#include <signal.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "fs/daemon/supervisor/wait_for_cluster.h"
#include "fs/io/mount/dead_mount.h"
#include "fs/io/mount/guard.h"
#include "fs/io/os/mounts.h"
#include "tests/lib/privileges.h"
#include "tests/lib/tap.h"

#define NOBODY 65534

/* Where the tests work, and whether a directory there can be immutable. */
static char base[PATH_MAX];
static bool can_immutable;

/* The mount point of the test at hand, a fresh directory each. */
static char point[PATH_MAX + 32];
static char message[2048];

static bool ignores_modes;

/* Takes the place of the real function, to imitate a filesystem without permissions. */
int fchmod(int file, mode_t mode)
{
    return ignores_modes ? 0 : (int)syscall(SYS_fchmod, file, mode);
}

static void point_make(const char *name)
{
    static unsigned number;

    snprintf(point, sizeof point, "%s/%s-%u", base, name, number++);
    if (mkdir(point, 0755) != 0)
        tap_ok(false, "mkdir %s: %s", point, strerror(errno));
    tap_note("%s", name);
}

static const char *in_point(const char *name)
{
    static char path[2 * PATH_MAX];

    snprintf(path, sizeof path, "%s/%s", point, name);
    return path;
}

/* What creating a file, or a directory, in the mount point gives: 0 or an errno. */
static int create_error(void)
{
    int error = 0;
    int fd = open(in_point("probe"), O_CREAT | O_EXCL | O_WRONLY | O_CLOEXEC, 0644);

    if (fd < 0)
        error = errno;
    else
        unlink(in_point("probe"));
    if (fd >= 0)
        close(fd);
    if (mkdir(in_point("probe-dir"), 0755) == 0) {
        rmdir(in_point("probe-dir"));
        return error == 0 ? 0 : -1;
    }
    return error == errno ? error : -1;
}

/* The immutable flag of the mount point, on whatever is on top. Negative where there is none. */
static int flag_get(const char *path)
{
    unsigned int flags = 0;
    int fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);

    if (fd < 0)
        return -1;
    int error = ioctl(fd, FS_IOC_GETFLAGS, &flags);
    close(fd);
    return error != 0 ? -1 : (flags & FS_IMMUTABLE_FL) != 0;
}

static bool flag_set(const char *path, bool immutable)
{
    unsigned int flags = 0;
    int fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);

    if (fd < 0)
        return false;
    bool done = ioctl(fd, FS_IOC_GETFLAGS, &flags) == 0;
    flags = immutable ? flags | FS_IMMUTABLE_FL : flags & ~(unsigned int)FS_IMMUTABLE_FL;
    done = done && ioctl(fd, FS_IOC_SETFLAGS, &flags) == 0;
    close(fd);
    return done;
}

static size_t mounts_count(void)
{
    struct mount_stack stack = {0};

    if (mounts_on(point, &stack) != 0)
        tap_ok(false, "the mounts can be listed");
    return stack.count;
}

static bool guard_on_top(void)
{
    struct mount_stack stack = {0};

    mounts_on(point, &stack);
    const struct mount_entry *top = mounts_top(&stack);
    struct mount_table table;
    mountinfo_read(MOUNTINFO_OWN, &table);
    const struct mount_line *line = top != NULL ? mountinfo_find(&table, top->id) : NULL;
    const bool is_guard = line != NULL && strcmp(line->type, "fuse") == 0 &&
                          strcmp(line->source, GUARD_SOURCE) == 0 &&
                          strncmp(line->flags, "ro", 2) == 0;
    mountinfo_free(&table);
    return is_guard;
}

static bool says(const char *part)
{
    bool found = strstr(message, part) != NULL;

    if (!found)
        tap_note("message: %s", message);
    return found;
}

/* Each call, its result, and that the message is there exactly where there is something to say. */
static void prepare(const char *path, int expected)
{
    strcpy(message, "untouched");
    tap_equal(mount_point_prepare(path, message, sizeof message), expected,
              "mount_point_prepare() has the expected result");
    tap_ok(strcmp(message, "untouched") != 0 && strchr(message, '\n') == NULL,
           "mount_point_prepare() writes a message of one line");
    if (expected != 0)
        tap_ok(strncmp(message, path, strlen(path)) == 0 || path[0] != '/',
               "the message names the mount point");
}

static void lay(const char *path, int expected)
{
    bool immutable = !can_immutable;

    strcpy(message, "untouched");
    tap_equal(guard_install(path, &immutable, message, sizeof message), expected,
              "guard_install() has the expected result");
    if (expected == 0)
        tap_ok(immutable == can_immutable && message[0] == '\0',
               "guard_install() succeeds without a message; immutable: %s",
               immutable ? "yes" : "no");
    else
        tap_ok(strlen(message) > 10 && immutable != can_immutable,
               "guard_install() fails with a message");
}

static void take_away(const char *path, int expected)
{
    strcpy(message, "untouched");
    tap_equal(guard_remove(path, message, sizeof message), expected,
              "guard_remove() has the expected result");
    tap_ok(strlen(message) > 10 && strchr(message, '\n') == NULL,
           "guard_remove() writes a message of one line");
}

static void test_lay_and_remove(void)
{
    struct stat status;

    point_make("lay-and-remove");
    prepare(point, 0);
    tap_ok(message[0] == '\0', "a good mount point causes no message");
    tap_equal(create_error(), 0, "files can be made without a guard");
    lay(point, 0);
    tap_ok(mounts_count() == 1 && guard_on_top(), "the guard is mounted read-only");
    tap_equal(create_error(), ENOTCONN, "no file can be made on the guard");
    tap_ok(stat(point, &status) == 0 && S_ISDIR(status.st_mode),
           "the guarded mount point is still a directory");

    lay(point, 0);
    tap_equal(mounts_count(), 1, "a second guard is not laid");
    prepare(point, 0);
    tap_ok(mounts_count() == 1 && guard_on_top(), "prepare leaves the guard in place");

    take_away(point, 0);
    tap_ok(says("removed"), "the message reports the removal");
    tap_equal(mounts_count(), 0, "the guard is unmounted");
    tap_equal(create_error(), 0, "files can be made again");
    tap_ok(flag_get(point) <= 0, "no flag is left");
    take_away(point, 0);
    tap_ok(says("there was no guard"), "removing nothing is no error");
}

static void test_reboot(void)
{
    point_make("reboot");
    lay(point, 0);
    tap_equal(umount2(point, MNT_DETACH), 0, "the guard is unmounted, as by a reboot");
    tap_equal(create_error(), can_immutable ? EPERM : 0,
              "the immutable flag keeps files out after a reboot");
    prepare(point, 0);
    lay(point, 0);
    tap_ok(mounts_count() == 1 && guard_on_top(), "the next start lays the guard again");
    tap_equal(umount2(point, MNT_DETACH), 0, "the guard is unmounted a second time");
    take_away(point, 0);
    tap_ok(says(can_immutable ? "removed" : "there was no guard"),
           "the immutable flag alone counts as a guard");
    tap_equal(create_error(), 0, "files can be made again");

    /* A tmpfs is a guard, too; what the start adds is found below it. */
    tap_equal(mount(GUARD_SOURCE, point, "tmpfs", MS_RDONLY, "size=4k"), 0,
              "a guard is mounted as mount(8) would");
    lay(point, 0);
    tap_equal(mounts_count(), 1, "a guard from mount(8) is kept");
    umount2(point, MNT_DETACH);
    tap_equal(flag_get(point) == 1, can_immutable,
              "the directory below that guard is made immutable");
    take_away(point, 0);
}

static void test_spellings(void)
{
    char name[PATH_MAX + 64];
    const char *last;

    point_make("spellings");
    last = strrchr(point, '/') + 1;
    snprintf(name, sizeof name, "%s///", point);
    lay(name, 0);
    tap_equal(mounts_count(), 1, "a path with trailing slashes gets one guard");
    if (chdir(base) != 0)
        tap_ok(false, "chdir succeeds");
    lay(last, 0);
    prepare(last, 0);
    tap_equal(mounts_count(), 1, "a relative path gets no second guard");
    if (chdir(point) != 0)
        tap_ok(false, "chdir succeeds");
    lay(".", 0);
    prepare(".", 0);
    tap_equal(mounts_count(), 1, "the path . gets no second guard");
    snprintf(name, sizeof name, "%s/link", base);
    if (symlink(last, name) != 0)
        tap_ok(false, "a symbolic link is made");
    lay(name, 0);
    tap_equal(mounts_count(), 1, "a symbolic link gets no second guard");
    take_away(name, 0);
    tap_equal(mounts_count(), 0, "the guard is removed through a symbolic link");
    unlink(name);
    if (chdir("/") != 0)
        tap_ok(false, "chdir succeeds");
    lay("/", -EBUSY);
    prepare("/", -EBUSY);
    take_away("/", -EBUSY);
}

static void test_at_once(void)
{
    enum { PROCESSES = 8, ROUNDS = 25 };
    size_t failed = 0;
    size_t others = 0;

    point_make("at-once");
    for (int round = 0; round < ROUNDS; round++) {
        int gate[2];
        if (pipe(gate) != 0)
            abort();
        pid_t children[PROCESSES];
        for (size_t i = 0; i < PROCESSES; i++) {
            children[i] = fork();
            if (children[i] == 0) {
                bool immutable;
                char byte;
                close(gate[1]);
                if (read(gate[0], &byte, 1) != 0)
                    _exit(2);
                _exit(guard_install(point, &immutable, message, sizeof message) != 0);
            }
        }
        close(gate[0]);
        close(gate[1]); /* and off they go */
        for (size_t i = 0; i < PROCESSES; i++) {
            int status = 1;
            waitpid(children[i], &status, 0);
            failed += status != 0;
        }
        others += mounts_count() != 1;
        guard_remove(point, message, sizeof message);
    }
    tap_equal(failed, 0, "several processes lay the guard at once");
    tap_equal(others, 0, "concurrent processes leave exactly one guard");
    tap_equal(mounts_count(), 0, "the guard of concurrent processes can be removed");
}

/* Somebody who locks the directory for ever does not keep the daemon from starting. */
static void test_locked(void)
{
    point_make("locked");
    int fd = open(point, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    tap_ok(fd >= 0 && syscall(SYS_flock, fd, 2 /* LOCK_EX */) == 0, "the directory is locked");
    lay(point, 0);
    take_away(point, 0);
    close(fd);
}

static void test_stacked(void)
{
    point_make("stacked");
    for (int i = 0; i < 3; i++)
        mount(GUARD_SOURCE, point, "tmpfs", MS_RDONLY, "size=4k");
    tap_equal(mounts_count(), 3, "three guards are mounted by hand");
    lay(point, 0);
    tap_equal(mounts_count(), 3, "no fourth guard is laid");
    take_away(point, 0);
    tap_equal(mounts_count(), 0, "stacked guards are removed together");
}

static void test_others(void)
{
    point_make("others");
    lay(point, 0);
    tap_equal(mount("somebody", point, "tmpfs", 0, "size=64k"), 0,
              "another filesystem is mounted on the guard");
    prepare(point, -EBUSY);
    tap_ok(says("somebody") && says("tmpfs"), "the message names the other mount");
    lay(point, -EBUSY);
    take_away(point, -EBUSY);
    tap_equal(mounts_count(), 2, "the other mount is untouched");
    umount2(point, MNT_DETACH);
    tap_equal(mount(GUARD_SOURCE, point, "ramfs", 0, NULL), 0,
              "a ramfs is mounted under the guard's name");
    prepare(point, -EBUSY);
    umount2(point, MNT_DETACH);
    take_away(point, 0);
}

static void test_contents(void)
{
    char path[PATH_MAX + 64];

    point_make("contents");
    snprintf(path, sizeof path, "%s/missing", point);
    prepare(path, -ENOENT);
    take_away(path, -ENOENT);
    lay(path, -ENOENT);
    strcpy(path, in_point(".hidden"));
    int fd = open(path, O_CREAT | O_WRONLY | O_CLOEXEC, 0644);
    close(fd);
    prepare(path, -ENOTDIR);
    lay(path, -ENOTDIR);
    prepare(point, -ENOTEMPTY);
    tap_ok(says(".hidden") && says("local"), "the message names a local file");
    tap_equal(mounts_count(), 0, "nothing was mounted");
    lay(point, 0);
    prepare(point, -ENOTEMPTY);
    tap_ok(says("--remove-guard"), "files below the guard are reported too");
    take_away(point, 0);
    tap_equal(unlink(path), 0, "the file can be removed once the guard is gone");
    prepare(point, 0);
}

/* A lockfs that answers, to whoever asks, that its root is a directory. */
static void serve(int device)
{
    struct {
        union {
            struct fuse_in_header header;
            char bytes[FUSE_MIN_READ_BUFFER * 16];
        };
    } in;
    struct {
        struct fuse_out_header header;
        union {
            struct fuse_init_out init;
            struct fuse_attr_out attr;
            struct fuse_open_out open;
        };
    } out;

    for (;;) {
        ssize_t got = read(device, &in, sizeof in);
        if (got < 0 && errno == EINTR)
            continue;
        if (got < (ssize_t)sizeof in.header)
            _exit(0);
        memset(&out, 0, sizeof out);
        size_t body = 0;
        if (in.header.opcode == FUSE_INIT) {
            out.init.major = FUSE_KERNEL_VERSION;
            out.init.minor = 31;
            out.init.max_write = 65536;
            body = sizeof out.init;
        } else if (in.header.opcode == FUSE_GETATTR) {
            out.attr.attr_valid = 3600; /* the kernel's memory must not pass for a daemon */
            out.attr.attr.ino = 1;
            out.attr.attr.mode = S_IFDIR | 0755;
            out.attr.attr.nlink = 2;
            body = sizeof out.attr;
        } else if (in.header.opcode == FUSE_FORGET) {
            continue;
        } else {
            out.header.error = -ENOSYS;
        }
        out.header.unique = in.header.unique;
        out.header.len = (uint32_t)(sizeof out.header + body);
        if (write(device, &out, out.header.len) < 0 && errno == ENODEV)
            _exit(0);
    }
}

static int lockfs_mount(void)
{
    char options[120];
    int device = open("/dev/fuse", O_RDWR | O_CLOEXEC);

    snprintf(options, sizeof options, "fd=%d,rootmode=40000,user_id=0,group_id=0,allow_other",
             device);
    if (mount("lockfs", point, GUARD_LOCKFS_TYPE, MS_NODEV | MS_NOSUID, options) != 0)
        tap_ok(false, "mount a FUSE filesystem: %s", strerror(errno));
    return device;
}

static pid_t lockfs_start(void)
{
    struct stat status;
    int device = lockfs_mount();
    pid_t daemon = fork();

    if (daemon == 0) {
        prctl(PR_SET_PDEATHSIG, SIGKILL);
        serve(device);
    }
    close(device);
    /* From now on the kernel remembers the attributes of the root. */
    tap_ok(stat(point, &status) == 0 && access(point, F_OK) == 0, "the lockfs mount answers");
    return daemon;
}

static void lockfs_kill(pid_t daemon)
{
    struct statx status;

    kill(daemon, SIGKILL);
    waitpid(daemon, NULL, 0);
    tap_ok(statx(AT_FDCWD, point, AT_STATX_FORCE_SYNC, STATX_BASIC_STATS, &status) != 0 &&
               errno == ENOTCONN,
           "the mount is dead");
}

static void test_alive(void)
{
    point_make("alive");
    lay(point, 0);
    pid_t daemon = lockfs_start();
    prepare(point, -EBUSY);
    tap_ok(says("another lockfsd"), "a live lockfs keeps a second daemon from starting");
    lay(point, -EBUSY);
    take_away(point, -EBUSY);
    tap_ok(says("umount "), "the message advises umount for a live mount");
    tap_ok(mounts_count() == 2 && access(point, F_OK) == 0, "the live mount is untouched");

    kill(daemon, SIGSTOP);
    waitpid(daemon, NULL, WUNTRACED);
    prepare(point, -EBUSY);
    tap_ok(mounts_count() == 2, "the mount of a stopped daemon counts as live");
    kill(daemon, SIGCONT);
    umount2(point, MNT_DETACH);
    waitpid(daemon, NULL, 0);
    tap_ok(guard_on_top(), "the guard remains after the unmount");
    tap_equal(create_error(), ENOTCONN, "the guard keeps files out after the unmount");
    take_away(point, 0);
}

static void test_dead(void)
{
    point_make("dead");
    lay(point, 0);
    lockfs_kill(lockfs_start());
    tap_equal(create_error(), ENOTCONN, "no file can be made on a dead mount");
    take_away(point, -EBUSY);
    tap_ok(says("umount ") && says("dead"), "the message advises umount for a dead mount");
    lay(point, -EBUSY);
    prepare(point, 0);
    tap_ok(says("dead"), "the message reports the removal of the dead mount");
    tap_ok(mounts_count() == 1 && guard_on_top(), "the dead mount is away, the guard is not");

    lockfs_kill(lockfs_start());
    lockfs_kill(lockfs_start());
    tap_equal(mounts_count(), 3, "two dead mounts lie on the guard");
    prepare(point, 0);
    tap_ok(mounts_count() == 1 && guard_on_top(), "two dead mounts are removed together");
    lockfs_kill(lockfs_start());
    pid_t daemon = lockfs_start();
    prepare(point, -EBUSY);
    tap_equal(mounts_count(), 3, "a live mount on a dead one is left alone");
    umount2(point, MNT_DETACH);
    waitpid(daemon, NULL, 0);
    prepare(point, 0);
    take_away(point, 0);

    lockfs_kill(lockfs_start());
    prepare(point, 0);
    tap_equal(mounts_count(), 0, "a dead mount without a guard is removed");

    daemon = lockfs_start();
    if (chdir(point) != 0)
        tap_ok(false, "chdir: %s", strerror(errno));
    lockfs_kill(daemon);
    prepare(".", 0);
    tap_equal(mounts_count(), 0, "a dead mount is removed also as the working directory");
    if (chdir("/") != 0)
        tap_ok(false, "chdir succeeds");
}

static bool in_child(void (*body)(void))
{
    int status = 1;
    pid_t child = fork();

    if (child == 0) {
        body();
        _exit(1);
    }
    waitpid(child, &status, 0);
    return status == 0;
}

static void body_nobody(void)
{
    bool immutable;

    if (setgid(NOBODY) != 0 || setuid(NOBODY) != 0)
        _exit(2);
    if (mount_point_prepare(point, message, sizeof message) != 0)
        _exit(3);
    if (guard_install(point, &immutable, message, sizeof message) != -EPERM)
        _exit(4);
    _exit(strstr(message, "--unguarded") != NULL ? 0 : 5);
}

static void body_remove(void)
{
    if (setgid(NOBODY) != 0 || setuid(NOBODY) != 0)
        _exit(2);
    _exit(guard_remove(point, message, sizeof message) == -EPERM ? 0 : 3);
}

/* May set flags, may not mount. */
static void body_cannot_mount(void)
{
    struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct data[2];
    bool immutable;

    if (syscall(SYS_capget, &header, data) != 0)
        _exit(2);
    data[CAP_SYS_ADMIN / 32].effective &= ~(1u << (CAP_SYS_ADMIN % 32));
    if (syscall(SYS_capset, &header, data) != 0)
        _exit(3);
    _exit(guard_install(point, &immutable, message, sizeof message) == -EPERM ? 0 : 4);
}

static void test_unprivileged(void)
{
    point_make("unprivileged");
    tap_ok(in_child(body_nobody),
           "for another user's directory the answer is EPERM, and names --unguarded");
    tap_ok(in_child(body_cannot_mount), "the guard fails without the right to mount");
    tap_ok(flag_get(point) <= 0, "the failed guard leaves no immutable flag");
    tap_equal(create_error(), 0, "files can be made after the failed guard");
    lay(point, 0);
    tap_ok(in_child(body_remove), "the guard cannot be removed without root");
    tap_ok(guard_on_top(), "the guard remains after the failed removal");
    take_away(point, 0);
}

/* Returns whether a daemon without data waits for `lockfs init` or `lockfs join`. */
static bool waits(bool has_join_token)
{
    static struct config config = {.data = "/proc/no-data", .waits_for_cluster = true};

    snprintf(config.mount_point, sizeof config.mount_point, "%.*s", PATH_MAX - 1, point);
    config.join_token.number = has_join_token;
    return waiting_is_needed(&config);
}

static void test_served(void)
{
    point_make("served");
    tap_ok(guard_install_early(point, message, sizeof message) == 0 && waits(false),
           "a node without data waits at a mount point that has never served");
    guard_note_serving(point);
    tap_ok(!waits(false) && waits(true), "a node that has lost its data waits only if it joins");
    tap_ok(guard_install_early(point, message, sizeof message) == 0 && guard_has_served(point),
           "waiting does not hide that the mount point has served");
    take_away(point, 0);
}

/* A file may appear after mount_point_prepare() has looked, and chmod(2) may have no effect. */
static void test_closing_is_verified(void)
{
    bool is_immutable;

    point_make("filled");
    tap_ok(mkdir(in_point("lock"), 0755) == 0 && chown(point, NOBODY, NOBODY) == 0 &&
               seteuid(NOBODY) == 0 &&
               guard_install(point, &is_immutable, message, sizeof message) == -ENOTEMPTY,
           "an ordinary user's guard refuses a directory that is not empty");
    ignores_modes = true;
    tap_ok(rmdir(in_point("lock")) == 0 &&
               guard_install(point, &is_immutable, message, sizeof message) == -EPERM &&
               says("no permissions"),
           "an ordinary user's guard refuses a filesystem that ignores modes");
    ignores_modes = false;
    if (seteuid(0) != 0)
        abort();
}

static void test_other_dead_mount(void)
{
    point_make("other-dead");
    tap_ok(dead_mount_make("other", point) &&
               mount_point_prepare(point, message, sizeof message) == -EBUSY && mounts_count() == 1,
           "the dead mount of another filesystem is left alone");
}

/* The kernel's answer, found without fs/io/mount/guard.c. */
static void find_out_immutable(void)
{
    point_make("can-it-be-immutable");
    can_immutable = flag_set(point, true);
    if (can_immutable)
        flag_set(point, false);
}

static void test_all(const char *what)
{
    find_out_immutable();
    tap_note("%s: directories %s be immutable here", what, can_immutable ? "can" : "cannot");
    test_lay_and_remove();
    test_reboot();
    test_spellings();
    test_at_once();
    test_locked();
    test_stacked();
    test_others();
    test_contents();
    test_alive();
    test_dead();
    test_unprivileged();
    test_served();
    test_closing_is_verified();
    test_other_dead_mount();
}

static int run(void)
{
    char directory[PATH_MAX];

    prctl(PR_SET_PDEATHSIG, SIGKILL);
    if (skips_without_fuse("the guard"))
        return tap_done();
    if (unshare(CLONE_NEWNS) != 0 || mount(NULL, "/", NULL, MS_REC | MS_PRIVATE, NULL) != 0) {
        tap_ok(false, "the test gets a mount namespace of its own: %s", strerror(errno));
        return tap_done();
    }
    test_all("TMPDIR");

    strcpy(directory, base);
    if (strlen(base) + 7 < sizeof base)
        strcat(base, "/tmpfs");
    if (mkdir(base, 0755) != 0 || mount("test", base, "tmpfs", 0, "size=1m,mode=0755") != 0)
        tap_ok(false, "mount a tmpfs at %s: %s", base, strerror(errno));
    test_all("tmpfs");
    strcpy(base, directory);
    return tap_done();
}

static int remove_one(const char *path, const struct stat *status, int type, struct FTW *ftw)
{
    (void)status;
    (void)ftw;
    if (type == FTW_DP || type == FTW_DNR)
        flag_set(path, false);
    remove(path);
    return 0;
}

static int unflag_one(const char *path, const struct stat *status, int type, struct FTW *ftw)
{
    (void)status;
    (void)ftw;
    if (type == FTW_D)
        flag_set(path, false);
    return 0;
}

/* The tests run in a child: its mounts go when it ends, however it does. Then flags and files. */
int main(void)
{
    const char *directory = getenv("TMPDIR");
    char name[PATH_MAX];
    int status = 1;

    snprintf(name, sizeof name, "%s/lockfs-guard-XXXXXX", directory != NULL ? directory : "/tmp");
    if (mkdtemp(name) == NULL || realpath(name, base) == NULL || chmod(base, 0755) != 0) {
        perror(name);
        return 1;
    }
    pid_t child = fork();
    if (child == 0)
        exit(run());
    waitpid(child, &status, 0);
    nftw(base, unflag_one, 16, FTW_PHYS);
    nftw(base, remove_one, 16, FTW_DEPTH | FTW_PHYS);
    if (WIFSIGNALED(status))
        printf("# killed by signal %d\n", WTERMSIG(status));
    return WIFEXITED(status) ? WEXITSTATUS(status) : 1;
}
