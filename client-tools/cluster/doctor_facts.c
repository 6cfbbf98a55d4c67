/*
 * Gathers the facts that `lockfs doctor` judges.
 *
 * A call on a hung filesystem cannot be interrupted, and keeps its process from exiting. Each step
 * that may block therefore runs in a child process with a deadline, and writes its results to
 * shared memory. Before a call that may block, a step stores the result that applies if the call
 * never returns.
 *
 * The "guard" is what lockfsd leaves on its mount point so that locking fails while it is not
 * running. A "layer" is another filesystem, such as overlayfs or sshfs, that shows the files of a
 * lockfs.
 */
#include <arpa/inet.h>
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <mntent.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/utsname.h>
#include <sys/vfs.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "client-tools/base/fields.h"
#include "client-tools/base/mount_table.h"
#include "client-tools/base/processes.h"
#include "client-tools/control/control_file.h"
#include "client-tools/control/job_records.h"
#include "client-tools/control/lock_list.h"
#include "client-tools/control/lock_path.h"
#include "client-tools/control/mount_path.h"
#include "doctor.h"
#include "fs/base/defaults.h"
#include "fs/io/os/compat.h"
#include "fs/io/proc/proc.h"
#include "local_daemon.h"

enum {
    STEP_MS = 4000,
    /* The timeout for reading the control files. It is long because, without a leader, a lookup of
     * `.lockfs` blocks for --op-timeout (5 s by default). */
    CONTROL_FILES_MS = 12000,
    /* Enough to probe seven voters and this node. */
    PORT_PROBES_MAX = 8,
};

/* ---- Steps in child processes */

/* `row` is an index into the member list. Only probe_port() uses it. */
typedef void step_function(struct facts *facts, size_t row);

static bool fork_has_failed;

/* Runs `step` in a child process. Returns the child's PID, or 0 if the fork fails. */
static pid_t start_step(step_function *step, struct facts *facts, size_t row)
{
    const pid_t pid = child_fork_tied(SIGKILL);

    fork_has_failed |= pid < 0;
    if (pid != 0)
        return pid > 0 ? pid : 0;
    setpgid(0, 0);
    /* Close inherited descriptors, so that a hung child does not keep a pipe on our output open. */
    const int null = open("/dev/null", O_RDWR);
    for (int fd = STDIN_FILENO; fd <= STDERR_FILENO; fd++)
        dup2(null, fd);
    close_from(STDERR_FILENO + 1);
    step(facts, row);
    _exit(0);
}

static void finish_step(pid_t pid, int64_t deadline_ms)
{

    while (pid != 0 && waitpid(pid, NULL, WNOHANG) == 0) {
        if (now_ms() >= deadline_ms) {
            kill(pid, SIGKILL);
            kill(-pid, SIGKILL);
            return;
        }
        pause_for(2);
    }
}

static void run_step(step_function *step, struct facts *facts, int64_t timeout_ms)
{
    finish_step(start_step(step, facts, 0), now_ms() + timeout_ms);
}

/* ---- Files */

/* Appends as much of a file as fits. Returns 0 or a positive errno. */
static int append_file(const char *path, char *buffer, size_t size)
{
    const size_t used = strlen(buffer);
    char *text;
    const ssize_t length = read_whole_file(path, &text);

    if (length < 0)
        return (int)-length;
    snprintf(buffer + used, size - used, "%s\n", text);
    free(text);
    return 0;
}

static bool file_contains(const char *path, const char *part)
{
    char *text;

    if (read_whole_file(path, &text) < 0)
        return false;
    const bool found = strstr(text, part) != NULL;
    free(text);
    return found;
}

static bool exists(const char *path)
{
    return access(path, F_OK) == 0;
}

/* Returns the number that follows `key` in the text of /proc/meminfo, or 0. */
static int64_t number_in(const char *text, const char *key)
{
    const char *found = strstr(text, key);

    return found != NULL ? strtoll(found + strlen(key), NULL, 10) : 0;
}

/* ---- The table of mounts */

/* The mounts that this process sees. The table is empty if /proc is not mounted. */
static struct mount_table mounts;

static bool is_guard(const struct mount_line *mount)
{
    return strcmp(mount->source, GUARD_SOURCE) == 0;
}

static bool is_lockfs_or_guard(const struct mount_line *mount)
{
    return strcmp(mount->type, LOCKFS_TYPE) == 0 || is_guard(mount);
}

/* Whether `path` is the guard of an ordinary user's lockfsd (a directory without permissions), with
 * nothing mounted on it. */
static bool is_closed_guard(const char *path)
{
    struct stat status;

    return lstat(path, &status) == 0 && S_ISDIR(status.st_mode) &&
           (status.st_mode & (CLOSED_GUARD_MODE | 0777)) == CLOSED_GUARD_MODE;
}

/* Whether mount options such as "lowerdir=/a:/b,ro" mention `directory` or a path below it. */
static bool names_directory(const char *list, const char *directory)
{
    for (const char *at = list; (at = strstr(at, directory)) != NULL; at++)
        if ((at == list || strchr("=:#", at[-1]) != NULL) &&
            strchr("/:,=", at[strlen(directory)]) != NULL)
            return true;
    return false;
}

/* ---- Paths and layers */

/* Removes the last component of an absolute path. Returns false for the root. */
static bool go_up(char *path)
{
    char *slash = strrchr(path, '/');

    if (slash == NULL || path[1] == '\0')
        return false;
    slash[slash == path ? 1 : 0] = '\0';
    return true;
}

/* Resolves as much of `name` as exists, but looks up nothing within a lockfs. */
static void resolve(const char *name, char ret_path[PATH_MAX])
{
    struct location on_lockfs;
    char whole[2 * PATH_MAX] = "";

    if (mount_path_follow(name, &on_lockfs)) {
        strcpy(ret_path, on_lockfs.point);
        return;
    }
    if (name[0] != '/' && getcwd(whole, PATH_MAX) == NULL)
        whole[0] = '\0';
    sprintf(whole + strlen(whole), "/%.*s", PATH_MAX - 1, name);
    while (realpath(whole, ret_path) == NULL && go_up(whole))
        continue;
}

/* Whether `directory`, or one above it in the same mount, has the control files of a lockfs. */
static bool shows_lockfs(const char *directory, const struct mount_line *mount)
{
    char above[PATH_MAX];
    char path[PATH_MAX + 32];

    /* A filesystem on a block device cannot be re-exporting a lockfs, even if it contains copies of
     * control files. */
    if (strncmp(mount->source, "/dev/", 5) == 0 && strncmp(mount->type, "fuse", 4) != 0)
        return false;
    strcpy(above, directory);
    do {
        snprintf(path, sizeof path, "%s/.lockfs/status", above);
        if (exists(path))
            return true;
        snprintf(path, sizeof path, "%s/.limit", above);
        const bool has_limit = exists(path);
        snprintf(path, sizeof path, "%s/.ttl", above);
        if (has_limit && exists(path))
            return true;
    } while (strcmp(above, mount->point) != 0 && go_up(above));
    return false;
}

/* Determines what kind of filesystem the path is on, and returns its mount. */
static const struct mount_line *examine(struct path_facts *path)
{
    char real[PATH_MAX] = "/";

    path->kind = PATH_NO_ANSWER;
    resolve(path->name, real);
    const struct mount_line *mount = mount_table_find(&mounts, real);
    snprintf(path->type, sizeof path->type, "%s", mount->type);
    if (is_lockfs_or_guard(mount))
        path->kind = PATH_ON_LOCKFS;
    else if (is_closed_guard(real))
        path->kind = PATH_ON_CLOSED_GUARD;
    else if (shows_lockfs(real, mount))
        path->kind = PATH_ON_LAYER;
    else if (access(path->name, W_OK) != 0 && errno != EACCES)
        path->kind = PATH_UNUSABLE;
    else
        path->kind = PATH_ELSEWHERE;
    return mount;
}

static void examine_path(struct facts *facts, size_t row)
{
    const struct mount_line *mount = examine(&facts->path);

    (void)row;
    if (facts->path.kind == PATH_ON_CLOSED_GUARD)
        resolve(facts->path.name, facts->mount.point);
    if (facts->path.kind != PATH_ON_LOCKFS)
        return;
    /* For a bind mount of a subtree, examine a mount of the whole tree instead, which has the
     * control files. Stay with a read-only mount, though, so that it is reported as a fault. */
    const bool is_usable_part =
        strcmp(mount->root, "/") != 0 && strncmp(mount->flags, "ro", 2) != 0;
    const struct mount_line *best = is_usable_part ? mount_table_best(&mounts, mount) : NULL;
    snprintf(facts->mount.point, PATH_MAX, "%s",
             best != NULL && strcmp(best->root, "/") == 0 ? best->point : mount->point);
}

static void examine_working_directory(struct facts *facts, size_t row)
{
    (void)row;
    if (getcwd(facts->working_directory.name, PATH_MAX) != NULL)
        examine(&facts->working_directory);
}

static bool lies_above(const struct mount_line *mount, const char *point)
{
    /* A FUSE filesystem that re-exports a directory above `point` also counts as a layer, because
     * it shows the mounts below that directory too. */
    const bool shows_parent = strncmp(mount->type, "fuse", 4) == 0 && mount->source[0] == '/' &&
                              path_is_within(point, mount->source) &&
                              !path_is_within(point, mount->point);

    return shows_parent || names_directory(mount->source, point) ||
           names_directory(mount->options, point);
}

static void find_layer(struct facts *facts)
{
    for (size_t i = 0; i < mounts.count; i++) {
        const struct mount_line *mount = &mounts.lines[i];
        if (is_lockfs_or_guard(mount) || !lies_above(mount, facts->mount.point))
            continue;
        facts->layer.kind = PATH_ON_LAYER;
        snprintf(facts->layer.name, PATH_MAX, "%s", mount->point);
        snprintf(facts->layer.type, sizeof facts->layer.type, "%s", mount->type);
    }
}

static void read_export_file(struct facts *facts, const char *path, char *buffer)
{
    const int error = append_file(path, buffer, FACT_TEXT_BYTES);

    facts->exports_are_hidden |= error != 0 && error != ENOENT;
}

static void read_exports(struct facts *facts, size_t row)
{
    DIR *directory = opendir("/etc/exports.d");
    const struct dirent *entry;
    char path[PATH_MAX];

    (void)row;
    read_export_file(facts, "/etc/exports", facts->nfs_exports);
    read_export_file(facts, "/var/lib/nfs/etab", facts->nfs_exports);
    read_export_file(facts, "/etc/samba/smb.conf", facts->samba_config);
    while (directory != NULL && (entry = readdir(directory)) != NULL) {
        const char *suffix = strrchr(entry->d_name, '.');
        snprintf(path, sizeof path, "/etc/exports.d/%s", entry->d_name);
        if (suffix != NULL && strcmp(suffix, ".exports") == 0)
            read_export_file(facts, path, facts->nfs_exports);
    }
    if (directory != NULL)
        closedir(directory);
}

/* ---- The kernel */

static void examine_kernel(struct kernel_facts *kernel)
{
    char memory[16384] = "";
    char scope[16] = "";
    struct utsname system;
    struct stat own;

    append_file("/proc/sys/kernel/yama/ptrace_scope", scope, sizeof scope);
    kernel->ptrace_scope = (int)strtol(scope, NULL, 10);
    kernel->is_in_first_namespace =
        stat("/proc/self/ns/pid", &own) == 0 && own.st_ino == FIRST_PID_NAMESPACE;
    if (uname(&system) == 0) {
        snprintf(kernel->release, sizeof kernel->release, "%s", system.release);
        /* gVisor can be recognized by the fixed build date that it reports. */
        kernel->is_gvisor = strstr(system.release, "gvisor") != NULL ||
                            strstr(system.version, "Sun Jan 10 15:06:54 PST 2016") != NULL;
    }
    const int device = open("/dev/fuse", O_RDWR | O_CLOEXEC);
    kernel->fuse_device_error = device < 0 ? errno : 0;
    if (device >= 0)
        close(device);
    kernel->has_strict_overcommit = file_contains("/proc/sys/vm/overcommit_memory", "2");
    append_file("/proc/meminfo", memory, sizeof memory);
    kernel->commit_room_kib =
        number_in(memory, "CommitLimit:") - number_in(memory, "Committed_AS:");
    kernel->is_virtual = file_contains("/proc/cpuinfo", " hypervisor") ||
                         exists("/sys/hypervisor/type") || exists("/proc/device-tree/hypervisor");
    kernel->has_hardware_clock = append_file(RTC_PATH, memory, sizeof memory) == 0;
    kernel->is_container = exists("/.dockerenv") || exists("/run/.containerenv") ||
                           exists("/run/systemd/container") ||
                           getenv("KUBERNETES_SERVICE_HOST") != NULL;
}

/* ---- The mount and its daemon */

/* Chooses the mount point to check, unless the path argument has determined it, and finds out
 * whether it belongs to the system service. */
static void choose_mount(struct facts *facts, size_t row)
{
    static struct local_daemon service;
    static struct configured configured;
    struct mount_facts *mount = &facts->mount;
    struct failure failure;

    (void)row;
    if (mount->point[0] == '\0' &&
        lock_path_find_mount(mount->point, PATH_MAX, &failure) == EXIT_USAGE) {
        mount->point[0] = '\0';
        return;
    }
    for (size_t i = 0; i < mounts.count && mount->point[0] == '\0'; i++)
        if (is_guard(&mounts.lines[i]))
            snprintf(mount->point, PATH_MAX, "%s", mounts.lines[i].point);
    local_daemon_configured(SERVICE_CONFIG, &configured);
    if (realpath(configured.mount, service.mount) == NULL)
        strcpy(service.mount, configured.mount);
    if (mount->point[0] == '\0')
        strcpy(mount->point, service.mount);
    mount->is_of_service = exists(SERVICE_CONFIG) && strcmp(mount->point, service.mount) == 0;
    mount->lacks_systemd = !exists("/run/systemd/system");
    /* Only root can determine the service's data directory, because its default depends on the
     * user. */
    if (mount->is_of_service && geteuid() == 0)
        strcpy(facts->disk.directory, configured.data);
    if (mount->point[0] != '\0')
        return;
    strcpy(service.data, geteuid() == 0 ? configured.data : "");
    mount->state = MOUNT_NOT_WANTED;
    mount->service_pid = local_daemon_worker(&service);
}

static void probe_mount(struct facts *facts, size_t row)
{
    struct mount_facts *mount = &facts->mount;
    const struct mount_line *top = mount_table_find(&mounts, mount->point);
    struct statfs filesystem;

    (void)row;
    for (size_t i = 0; i < mounts.count; i++)
        mount->has_guard |=
            is_guard(&mounts.lines[i]) && strcmp(mounts.lines[i].point, mount->point) == 0;
    if (is_guard(top) || !is_lockfs_or_guard(top)) {
        const bool is_closed = !is_guard(top) && is_closed_guard(mount->point);
        mount->state = is_guard(top) || is_closed ? MOUNT_GUARD_ONLY : MOUNT_ABSENT;
        mount->is_personal =
            is_closed || (!is_guard(top) && !mount->is_of_service && geteuid() != 0);
        return;
    }
    mount->is_personal = mount_is_personal(top);
    mount->has_guard |= strstr(top->source, CLOSED_SOURCE_SUFFIX) != NULL;
    mount->is_read_only = strncmp(top->flags, "ro", 2) == 0;
    mount->is_subdirectory = strcmp(top->root, "/") != 0;
    mount->state = MOUNT_HANGS;
    mount->error = statfs(mount->point, &filesystem) == 0 ? 0 : errno;
    mount->state =
        mount->error == ENOTCONN || mount->error == ECONNABORTED ? MOUNT_DEAD : MOUNT_STALLS;
}

static void read_control_files(struct facts *facts, size_t row)
{
    (void)row;
    facts->mount.error = -node_status_read(facts->mount.point, &facts->status);
    facts->mount.state = facts->mount.error == 0 ? MOUNT_ANSWERS : MOUNT_REFUSES;
    append_file(control_file_path(facts->mount.point, "members").text, facts->members_text,
                sizeof facts->members_text);
    node_settings_read(facts->mount.point, &facts->settings);
    append_file(control_file_path(facts->mount.point, "metrics").text, facts->metrics,
                FACT_TEXT_BYTES);
}

/* Adds the lockfile that `row` describes to the stale lockfiles in `facts`, if it is one.
 * `lock` is the lockfile's directory, relative to the mount point. */
static void note_if_ended(struct facts *facts, const char *lock, const struct row *row)
{
    struct ended_lockfiles *list = row->stranded ? &facts->stranded : &facts->ended;

    if (!(row->ended || row->stranded) || ++list->count > ENDED_LOCKFILES_MAX)
        return;
    struct ended_lockfile *lockfile = &list->first[list->count - 1];
    struct text path = {lockfile->path, sizeof lockfile->path - 1, 0};
    text_string(&path, facts->mount.point);
    text_string(&path, strcmp(lock, "/") == 0 ? "" : lock);
    text_string(&path, "/");
    text_string(&path, row->file);
    field_make_readable(lockfile->path);
    row_describe(row, &(struct text){lockfile->holder, sizeof lockfile->holder - 1, 0});
}

static void find_ended_lockfiles(struct facts *facts, size_t row)
{
    struct lock_list list;

    (void)row;
    lock_list_read(facts->mount.point, NULL, &list);
    for (size_t i = 0; i < list.count; i++) {
        for (size_t j = 0; j < list.locks[i].holders.count; j++)
            note_if_ended(facts, list.locks[i].path, &list.locks[i].holders.rows[j]);
    }
    lock_list_free(&list);
}

static void find_failing_jobs(struct facts *facts, size_t row)
{
    const int64_t now = clock_wall_ms() - facts->status.clock_ahead_ms;
    struct jobs jobs;
    char *text;

    (void)row;
    if (control_file_read(facts->mount.point, "jobs", &text) != 0)
        return;
    const bool is_current = jobs_parse(text, "", "", &jobs) && !jobs.lines.is_stale;
    for (size_t i = 0; is_current && i < jobs.count; i++) {
        const struct job *job = &jobs.jobs[i];
        if (!job_is_failing(job, now) || ++facts->jobs.count > FAILING_JOBS_MAX)
            continue;
        struct failing_job *failing = &facts->jobs.first[facts->jobs.count - 1];
        /* Cut the name at a newline, after which its owner could add advice to the verdict. */
        snprintf(failing->name, sizeof failing->name, "%.*s", (int)strcspn(job->path + 1, "\n"),
                 job->path + 1);
        failing->is_overdue = job_state_at(job, now) == JOB_OVERDUE;
    }
    facts->jobs.is_incomplete = !is_current || jobs.lines.damaged > 0;
    jobs_free(&jobs);
    free(text);
}

/* Whether the symbolic link points into the mount at `point`. The target need not exist, so only
 * its directory is resolved. */
static bool leads_into(const char *link, const char *point)
{
    char target[PATH_MAX];
    char path[2 * PATH_MAX];
    const ssize_t length = readlink(link, target, sizeof target - 1);

    if (length <= 0)
        return false;
    target[length] = '\0';
    snprintf(path, sizeof path, "%.*s%s", target[0] == '/' ? 0 : (int)(base_name(link) - link),
             link, target);
    path[base_name(path) - path] = '\0';
    return realpath(path, target) != NULL && path_is_within(target, point);
}

/* A global for note_link(), because nftw(3) has no context argument. */
static struct facts *facts_of_walk;

static int note_link(const char *path, const struct stat *status, int type, struct FTW *position)
{
    struct facts *facts = facts_of_walk;

    (void)status;
    (void)position;
    if (type != FTW_SL || !leads_into(path, facts->mount.point))
        return 0;
    text_field(&(struct text){facts->link, sizeof facts->link - 1, 0},
               (struct span){path, strlen(path)});
    return 1;
}

static void find_link(struct facts *facts, size_t row)
{
    const int open_directories_max = 16;

    (void)row;
    facts_of_walk = facts;
    if (nftw("/run/lock", note_link, open_directories_max, FTW_PHYS | FTW_MOUNT) != 1)
        nftw("/var/lock", note_link, open_directories_max, FTW_PHYS | FTW_MOUNT);
}

static bool daemon_is_remote(const struct facts *facts)
{
    const int64_t inode = facts->status.pid_namespace;
    struct stat own;

    return inode != 0 && stat("/proc/self/ns/pid", &own) == 0 && (int64_t)own.st_ino != inode;
}

static bool is_in_fstab(const char *point)
{
    FILE *table = setmntent("/etc/fstab", "re");
    const struct mntent *entry;
    bool found = false;

    while (table != NULL && !found && (entry = getmntent(table)) != NULL)
        found = strcmp(entry->mnt_dir, point) == 0 && strcmp(entry->mnt_type, LOCKFS_TYPE) == 0;
    if (table != NULL)
        endmntent(table);
    return found;
}

/* Runs a shell command, and returns its exit status. `ret_word` gets the first word it prints. */
static int ask_program(const char *command, char ret_word[64])
{
    FILE *output = popen(command, "re"); // NOLINT(cert-env33-c): the commands are constants

    ret_word[0] = '\0';
    if (output == NULL)
        return EXIT_NO_COMMAND;
    if (fscanf(output, "%63s", ret_word) != 1)
        ret_word[0] = '\0';
    const int status = pclose(output);
    return WIFEXITED(status) ? WEXITSTATUS(status) : EXIT_NO_COMMAND;
}

/* Whether the process runs outside the cgroup of lockfsd.service. Returns false if /proc does not
 * show it. */
static bool is_outside_unit(int pid)
{
    char path[PROC_PATH_BYTES];
    char groups[4096];

    snprintf(path, sizeof path, "/proc/%d/cgroup", pid);
    return read_file(path, groups, sizeof groups) > 0 &&
           strstr(groups, "/lockfsd.service\n") == NULL;
}

static void ask_systemd(struct facts *facts, size_t row)
{
    char answer[64];

    (void)row;
    if (!facts->mount.is_of_service || facts->mount.daemon_is_remote ||
        facts->mount.lacks_systemd || is_in_fstab(facts->mount.point))
        return;
    ask_program("systemctl is-enabled lockfsd.service", answer);
    facts->mount.is_off_at_boot = strcmp(answer, "disabled") == 0 || strcmp(answer, "masked") == 0;
    const bool has_unit = strcmp(answer, "enabled") == 0 || strcmp(answer, "disabled") == 0;
    const int pid =
        facts->mount.state == MOUNT_NOT_WANTED ? facts->mount.service_pid : (int)facts->status.pid;
    if (has_unit && is_outside_unit(pid))
        facts->mount.pid_outside_unit = pid;
}

/* ---- The disk */

static bool is_data_lock(void *context, uint32_t pid, const char *name)
{
    char target[PATH_MAX];

    proc_path(pid, name, context);
    return proc_read_link(pid, name, target) && strcmp(base_name(target), "lock") == 0;
}

/* Locates the data directory by searching the daemon's open descriptors in /proc for
 * DATA_DIRECTORY/lock. This works regardless of the daemon's options and mount namespace, but only
 * for root and the daemon's own user. */
static bool find_data_lock(struct facts *facts, char ret_link[PATH_MAX])
{
    char target[PATH_MAX] = "";
    const bool found =
        !facts->mount.daemon_is_remote &&
        proc_has_descriptor((uint32_t)facts->status.pid, SIZE_MAX, is_data_lock, ret_link) &&
        readlink(ret_link, target, sizeof target - 1) > 0 && go_up(target);

    if (found)
        strcpy(facts->disk.directory, target);
    return found;
}

static void examine_disk(struct facts *facts, size_t row)
{
    struct disk_facts *disk = &facts->disk;
    struct statfs filesystem;
    char path[PATH_MAX];

    (void)row;
    if (!find_data_lock(facts, path))
        strcpy(path, facts->mount.daemon_is_remote ? "" : disk->directory);
    disk->state = DISK_NO_ANSWER;
    if (statfs(path, &filesystem) != 0) {
        disk->state = DISK_UNKNOWN;
        return;
    }
    disk->type = (uint32_t)filesystem.f_type;
    disk->free_bytes = (uint64_t)filesystem.f_bavail * (uint64_t)filesystem.f_bsize;
    disk->is_replacing =
        snprintf(path, sizeof path, "%s/replacing", disk->directory) < PATH_MAX && exists(path);
    disk->state = DISK_MEASURED;
}

/* ---- Ports */

static enum port_state connect_to(const char *host, uint16_t port)
{
    struct sockaddr_in v4 = {.sin_family = AF_INET, .sin_port = htons(port)};
    struct sockaddr_in6 v6 = {.sin6_family = AF_INET6, .sin6_port = htons(port)};
    const bool is_v4 = inet_pton(AF_INET, host, &v4.sin_addr) == 1;

    if (!is_v4 && inet_pton(AF_INET6, host, &v6.sin6_addr) != 1)
        return PORT_NOT_PROBED;
    const int fd = socket(is_v4 ? AF_INET : AF_INET6, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return PORT_NOT_PROBED;
    const int result = is_v4 ? connect(fd, (struct sockaddr *)&v4, sizeof v4)
                             : connect(fd, (struct sockaddr *)&v6, sizeof v6);
    const int error = result == 0 ? 0 : errno;
    close(fd);
    return error == 0              ? PORT_ACCEPTS
           : error == ECONNREFUSED ? PORT_REFUSES
           : error == ETIMEDOUT    ? PORT_SILENT
                                   : PORT_NO_ROUTE;
}

/* Tries to connect to a member's address. Host names are resolved by getent(1), because the
 * statically linked tool cannot load the NSS modules that getaddrinfo(3) needs. */
static void probe_port(struct facts *facts, size_t row)
{
    enum { GETENT_NOT_FOUND = 2 };
    char address[LIMIT_ADDRESS_BYTES + 1];
    char resolved[64];
    struct in_addr unused;

    snprintf(address, sizeof address, "%s", facts->members.rows[row].address);
    char *colon = strrchr(address, ':');
    if (colon == NULL)
        return;
    const uint16_t port = (uint16_t)strtoul(colon + 1, NULL, 10);
    *colon = '\0';
    address[strcspn(address, "]")] = '\0';
    const char *host = address + (address[0] == '[');
    if (host == address && inet_pton(AF_INET, host, &unused) != 1) {
        facts->ports[row] = PORT_NAME_UNKNOWN;
        setenv("host", host, 1);
        if (ask_program("getent ahosts -- \"$host\"", resolved) == GETENT_NOT_FOUND)
            return;
        host = resolved;
    }
    facts->ports[row] = PORT_SILENT;
    facts->ports[row] = connect_to(host, port);
}

/* Probes the voters that are down and, if there are any, this node's own address. */
static void probe_ports(struct facts *facts)
{
    const struct member_list *members = &facts->members;
    const int64_t deadline_ms = now_ms() + STEP_MS;
    pid_t probes[PORT_PROBES_MAX];
    size_t count = 0;

    for (size_t i = 0; i < members->count && count < PORT_PROBES_MAX; i++)
        if (members->rows[i].role == ROLE_VOTER && member_is_down(&members->rows[i]))
            probes[count++] = start_step(probe_port, facts, i);
    for (size_t i = 0; i < members->count && count > 0 && count < PORT_PROBES_MAX; i++)
        if (members->rows[i].state == STATE_SELF)
            probes[count++] = start_step(probe_port, facts, i);
    for (size_t i = 0; i < count; i++)
        finish_step(probes[i], deadline_ms);
}

/* Whether a program listens on lockfsd's default port. In /proc/net/tcp, a listening socket has the
 * state 0A and an all-zero remote address. */
static bool default_port_is_taken(void)
{
    char v4[64];
    char v6[64];

    snprintf(v4, sizeof v4, ":%04X %08d:0000 0A", DEFAULT_PORT, 0);
    snprintf(v6, sizeof v6, ":%04X %032d:0000 0A", DEFAULT_PORT, 0);
    return file_contains("/proc/net/tcp", v4) || file_contains("/proc/net/tcp6", v6);
}

/* Checks that flock(2) of a directory is blocked rather than granted locally by the kernel. The
 * test uses `.lockfs`, which no program locks, so it disturbs nobody. */
static void examine_blocker(struct facts *facts, size_t row)
{
    struct mount_facts *mount = &facts->mount;
    char path[PATH_MAX + 16];
    struct stat status;
    struct proc_stat waiter;
    uint32_t pid;

    (void)row;
    snprintf(path, sizeof path, "%s/.lockfs", mount->point);
    mount->blocker = BLOCKER_HANGS;
    const int directory = open(path, O_RDONLY | O_DIRECTORY | O_NONBLOCK);
    if (directory < 0 || fstat(directory, &status) != 0) {
        mount->blocker = BLOCKER_UNKNOWN;
        return;
    }
    mount->blocker = flock(directory, LOCK_SH | LOCK_NB) == 0 ? BLOCKER_MISSING : BLOCKER_WORKS;
    close(directory);
    if (proc_flock_waiters(status.st_dev, SIZE_MAX, &pid, 1) && proc_read_stat(pid, &waiter) == 0)
        proc_describe(&waiter.process, mount->directory_waiter, sizeof mount->directory_waiter);
}

static void ask_daemon(struct facts *facts)
{
    if (facts->mount.state == MOUNT_STALLS)
        run_step(read_control_files, facts, CONTROL_FILES_MS);
    facts->jobs.is_incomplete = true;
    if (metric_value(facts->metrics, "lockfs_serving", 0) != 0) {
        run_step(examine_blocker, facts, STEP_MS);
        run_step(find_ended_lockfiles, facts, STEP_MS);
        run_step(find_failing_jobs, facts, STEP_MS);
        run_step(find_link, facts, STEP_MS);
    }
    member_list_parse(facts->members_text, &facts->members);
    probe_ports(facts);
}

struct facts *doctor_gather(const char *path)
{
    struct facts *facts =
        mmap(NULL, sizeof *facts, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);

    mountinfo_free(&mounts);
    if (facts == MAP_FAILED || mountinfo_read(MOUNTINFO_OWN, &mounts) == -ENOMEM)
        return NULL;
    struct mount_facts *mount = &facts->mount;
    signal(SIGCHLD, SIG_DFL); /* if SIGCHLD were ignored, exit statuses would be lost */
    examine_kernel(&facts->kernel);
    run_step(read_exports, facts, STEP_MS);
    facts->path_was_given = path != NULL;
    if (path != NULL) {
        snprintf(facts->path.name, PATH_MAX, "%s", path);
        run_step(examine_path, facts, STEP_MS);
    } else {
        run_step(examine_working_directory, facts, STEP_MS);
    }
    run_step(choose_mount, facts, STEP_MS);
    if (mount->point[0] != '\0') {
        find_layer(facts);
        run_step(probe_mount, facts, STEP_MS);
    }
    if (path == NULL && mount->state == MOUNT_ABSENT) {
        strcpy(facts->path.name, mount->point);
        run_step(examine_path, facts, STEP_MS);
    }
    ask_daemon(facts);
    mount->daemon_is_remote = daemon_is_remote(facts);
    mount->default_port_is_taken = mount->state != MOUNT_ANSWERS && default_port_is_taken();
    run_step(ask_systemd, facts, STEP_MS);
    run_step(examine_disk, facts, STEP_MS);
    return fork_has_failed ? NULL : facts;
}
