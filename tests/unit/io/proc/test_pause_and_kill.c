/*
 * Tests the finder, which finds, pauses and kills the process tree of a lock holder (rule C30). It
 * uses real processes and a plain file, in a separate PID namespace.
 *
 * Each scenario starts processes that are named by letters. Those with a capital letter belong to
 * the holder's process tree, and the others must be left alone.
 */
#include <assert.h>
#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <pthread.h>
#include <sched.h>
#include <signal.h>
#include <stdatomic.h>
#include <string.h>
#include <sys/fanotify.h>
#include <sys/mman.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/ptrace.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>

#include "fs/io/os/clock.h"
#include "fs/io/proc/ability.h"
#include "fs/io/proc/pause_and_kill.h"
#include "tests/lib/privileges.h"
#include "tests/lib/tap.h"

enum { HOLDER, OTHER, ROWS, USER = 4001, OTHER_USER = 4002, TIMEOUT_MS = 30000 };

static struct {
    struct process_id ids[128];
    atomic_bool is_ready[128];
    struct fence_open_file files[ROWS];
    struct fence fence;
    atomic_int signals;
    atomic_bool goes_on;
} * shared;

static const char path[] = "/tmp/file";
static struct finder *finder;
static struct fenced_mount place;
static struct finder_tree trees[2];
static int self;

static void must(bool is_done)
{
    assert(is_done);
}

/* What the processes of a scene do */

static struct process_id own_id(void)
{
    char text[32] = "";
    const char *cursor = text;
    struct proc_stat stat;

    must(readlink("/proc/self", text, sizeof text - 1) > 0);
    must(proc_read_stat((uint32_t)proc_number(&cursor), &stat) == 0);
    return (struct process_id){stat.process.pid, stat.process.start};
}

static void await(const atomic_bool *flag)
{
    for (const uint64_t end_ms = clock_ms() + TIMEOUT_MS; !*flag; usleep(500))
        must(clock_ms() < end_ms);
}

/* Returns true in the child, and false in the parent once the child is ready. */
static bool starts(int name)
{
    if (fork() != 0) {
        await(&shared->is_ready[name]);
        return false;
    }
    self = name;
    shared->ids[name] = own_id();
    return true;
}

/* Returns true in a child that must call _exit(), and false in the parent after that. */
static bool starts_briefly(void)
{
    const pid_t child = fork();

    return child == 0 || waitpid(child, NULL, 0) < 0;
}

static _Noreturn void rest(void)
{
    shared->is_ready[self] = true;
    for (;;)
        pause();
}

/* A child that does something and then rests; and one that does something and ends. */
#define CHILD(name, ...)                                                                           \
    do {                                                                                           \
        if (starts(name)) {                                                                        \
            __VA_ARGS__;                                                                           \
            rest();                                                                                \
        }                                                                                          \
    } while (0)
#define BRIEFLY(...)                                                                               \
    do {                                                                                           \
        if (starts_briefly()) {                                                                    \
            __VA_ARGS__;                                                                           \
            _exit(0);                                                                              \
        }                                                                                          \
    } while (0)

static void stay(void)
{
}

static void opens(int row)
{
    const int fd = open(path, O_RDONLY);

    must(dup2(fd, 100 + row) >= 0 && close(fd) == 0);
    shared->files[row] = (struct fence_open_file){
        .handle = 1 + row, .inode = shared->fence.inode, .opener = own_id()};
}

static void closes(int row)
{
    close(100 + row);
}

static void locks(int row)
{
    shared->files[row].locker = own_id();
}

static void takes(int row)
{
    opens(row);
    locks(row);
}

static void becomes(uid_t uid)
{
    must(setresgid(uid, uid, uid) == 0 && setresuid(uid, uid, uid) == 0);
    prctl(PR_SET_DUMPABLE, 1);
}

static void gets_terminal(void)
{
    const int terminal = posix_openpt(O_RDWR);

    must(setsid() > 0 && unlockpt(terminal) == 0 && open(ptsname(terminal), O_RDWR) >= 0);
}

static void turns_interactive(void)
{
    gets_terminal();
    signal(SIGTSTP, SIG_IGN);
    signal(SIGTTOU, SIG_IGN);
    signal(SIGTERM, SIG_IGN);
}

static void serves_terminal(void)
{
    must(setsid() > 0 && posix_openpt(O_RDWR | O_NOCTTY) >= 0);
}

static void *rest_in_thread(void *unused)
{
    (void)unused;
    for (;;)
        pause();
    return NULL;
}

static void starts_threads(int count)
{
    for (pthread_t thread; count-- > 0;)
        must(pthread_create(&thread, NULL, rest_in_thread, NULL) == 0);
}

static pid_t pid_of(int name)
{
    return (pid_t)shared->ids[name].pid;
}

static void receives_descriptor(int from)
{
    shared->is_ready[self] = true;
    await(&shared->goes_on);
    must(syscall(SYS_pidfd_getfd, syscall(SYS_pidfd_open, pid_of(from), 0), 100 + HOLDER, 0) >= 0);
    shared->is_ready['!'] = true;
}

static void pass_descriptor(void)
{
    shared->goes_on = true;
    await(&shared->is_ready['!']);
}

/* The scenes. Each runs in the process 's', the calling script. */

static void command_and_waiter(void)
{
    CHILD('A', takes(HOLDER); CHILD('B', closes(HOLDER); CHILD('C', setsid())));
    CHILD('w', takes(OTHER); CHILD('x', stay()));
}

static void subshell_and_older_waiter(void)
{
    CHILD('w', opens(OTHER);
          CHILD('A', closes(OTHER); opens(HOLDER); BRIEFLY(locks(HOLDER)); CHILD('B', stay()));
          CHILD('x', locks(OTHER)));
}

static void daemon_and_waiter(void)
{
    BRIEFLY(takes(HOLDER); CHILD('A', setsid()));
    BRIEFLY(opens(OTHER); CHILD('w', CHILD('x', locks(OTHER))));
}

static void daemon_and_poller(void)
{
    BRIEFLY(takes(HOLDER); CHILD('A', setsid()));
    BRIEFLY(takes(OTHER); CHILD('w', stay()));
}

static void ended_holder(void)
{
    BRIEFLY(takes(HOLDER));
    BRIEFLY(takes(OTHER); CHILD('w', stay()));
}

static void script_has_file(void)
{
    opens(OTHER);
    CHILD('A', takes(HOLDER); BRIEFLY(CHILD('B', stay())));
    CHILD('x', stay());
}

static void script_waits_again(void)
{
    takes(HOLDER);
    CHILD('A', stay());
    closes(HOLDER);
    takes(OTHER);
}

static void locker_keeps_inherited_file(void)
{
    opens(OTHER);
    CHILD('l', takes(HOLDER); CHILD('A', stay()); closes(HOLDER));
    CHILD('x', stay());
}

static void passed_to_older(void)
{
    CHILD('o', receives_descriptor('A'));
    CHILD('A', takes(HOLDER));
    pass_descriptor();
}

/* The locker ends, and leaves its descriptor to an older process. */
static void left_to_older(void)
{
    CHILD('O', receives_descriptor('~'));
    CHILD('w', takes(OTHER));
    BRIEFLY(shared->ids['~'] = own_id(); takes(HOLDER); pass_descriptor());
}

/* Here the older process has received the descriptor of another open file. */
static void other_file_left_to_older(void)
{
    CHILD('o', receives_descriptor('~'));
    BRIEFLY(takes(HOLDER));
    BRIEFLY(shared->ids['~'] = own_id(); opens(OTHER); must(dup2(100 + OTHER, 100 + HOLDER) >= 0);
            pass_descriptor());
}

static void maps(int row)
{
    must(mmap(NULL, 1, PROT_READ, MAP_PRIVATE, 100 + row, 0) != MAP_FAILED);
    closes(row);
}

static void mapping_daemon(void)
{
    BRIEFLY(takes(HOLDER); maps(HOLDER); CHILD('A', setsid()));
}

static void mapping_holder_and_reader(void)
{
    CHILD('r', opens(OTHER); maps(OTHER); CHILD('x', stay()));
    CHILD('A', takes(HOLDER); maps(HOLDER));
    shared->fence.processes[FENCE_CLOSER_AT] = shared->ids['A'];
}

/* The fence has no closer, as if the descriptor were still open where /proc does not show it. */
static void invisible_descriptor(void)
{
    CHILD('A', takes(HOLDER); closes(HOLDER); CHILD('B', stay()));
    CHILD('w', takes(OTHER));
}

static void locker_has_closed(void)
{
    CHILD('l', takes(HOLDER); closes(HOLDER));
    shared->fence.processes[FENCE_CLOSER_AT] = shared->ids['l'];
}

static void paths(void)
{
    must(unshare(CLONE_NEWNS) == 0 && mount(path, path, NULL, MS_BIND, NULL) == 0);
    BRIEFLY(takes(HOLDER); CHILD('A', stay()));
    CHILD('p', must(open(path, O_PATH) >= 0));
    must(mount("none", "/tmp", "tmpfs", 0, NULL) == 0);
    CHILD('n', must(creat(path, 0600) >= 0));
}

static void groups(void)
{
    CHILD('A', takes(HOLDER); BRIEFLY(CHILD('o', closes(HOLDER))); setpgid(0, 0);
          BRIEFLY(CHILD('B', closes(HOLDER); CHILD('C', setsid()))));
}

static void living_locker(void)
{
    shared->fence.kind = FENCE_LOCKER;
    opens(HOLDER);
    CHILD('A', locks(HOLDER); CHILD('B', stay()));
    CHILD('x', stay());
}

static void ended_locker(void)
{
    shared->fence.kind = FENCE_LOCKER;
    CHILD('p', opens(HOLDER); BRIEFLY(locks(HOLDER)); CHILD('w', stay()));
}

static void lock_of_open_file(void)
{
    shared->fence.kind = FENCE_LOCKER;
    CHILD('l', takes(HOLDER); CHILD('A', stay()); closes(HOLDER));
    shared->fence.processes[FENCE_CLOSER_AT] = shared->files[HOLDER].locker;
}

static void guarded_command(void)
{
    shared->fence.kind = FENCE_COMMAND;
    CHILD('o', stay());
    opens(HOLDER);
    CHILD('k', locks(HOLDER); CHILD('A', closes(HOLDER); CHILD('B', stay())));
    CHILD('w', stay());
}

static void command_without_keeper(void)
{
    shared->fence.kind = FENCE_COMMAND;
    must(prctl(PR_SET_CHILD_SUBREAPER, 1) == 0);
    CHILD('o', stay());
    opens(HOLDER);
    BRIEFLY(locks(HOLDER); CHILD('A', closes(HOLDER); CHILD('B', stay())));
}

static void reused_number(void)
{
    shared->fence.kind = FENCE_LOCKFILE;
    CHILD('r', takes(HOLDER));
    shared->files[HOLDER].opener.start--;
    shared->files[HOLDER].locker = shared->ids['1'];
}

static void working_subshell(void)
{
    shared->fence.kind = FENCE_LOCKFILE;
    CHILD('A', BRIEFLY(opens(HOLDER)); locks(HOLDER); CHILD('B', stay()));
    CHILD('x', stay());
    shared->fence.processes[2] = own_id();
}

static void protected_children(void)
{
    if (!starts('A'))
        return;
    takes(HOLDER);
    CHILD('i', turns_interactive(); CHILD('j', closes(HOLDER); signal(SIGTSTP, SIG_DFL)));
    CHILD('t', serves_terminal(); CHILD('u', closes(HOLDER)));
    CHILD('B', setsid(); prctl(PR_SET_NAME, "screen"));
    CHILD('D', prctl(PR_SET_NAME, "lockfsd"));
    rest();
}

static void command_substitution(void)
{
    CHILD('i', turns_interactive(); CHILD('A', takes(HOLDER); CHILD('B', stay())));
}

static void script_with_trap(void)
{
    CHILD('A', gets_terminal(); signal(SIGTSTP, SIG_IGN); takes(HOLDER));
}

static void group_in_substitution(void)
{
    CHILD('i', turns_interactive();
          CHILD('A', signal(SIGTERM, SIG_DFL); setpgid(0, 0); takes(HOLDER)));
}

static void interactive_command(void)
{
    shared->fence.kind = FENCE_COMMAND;
    opens(HOLDER);
    CHILD('k', locks(HOLDER); CHILD('A', turns_interactive()));
}

static void locking_terminal_server(void)
{
    CHILD('A', serves_terminal(); takes(HOLDER));
}

static void crowded_terminal_server(void)
{
    CHILD('A', takes(HOLDER); CHILD('B', for (int i = 0; i < LIMIT_FINDER_PTY_DESCRIPTORS; i++)
                                             must(dup(100 + HOLDER) >= 0);
                                    serves_terminal()));
}

static void other_users(void)
{
    shared->fence.users.effective = USER;
    CHILD('A', setpgid(0, 0); takes(HOLDER); CHILD('r', stay()); CHILD('x', becomes(OTHER_USER));
          CHILD('e', must(seteuid(USER) == 0)); becomes(USER); CHILD('B', stay()));
}

static void root_broken_by_user(void)
{
    shared->fence.users.breaker = USER;
    CHILD('r', takes(HOLDER));
}

static void container(void)
{
    must(unshare(CLONE_NEWPID) == 0);
    CHILD('A', takes(HOLDER); CHILD('B', closes(HOLDER)));
}

static void user_namespace(void)
{
    static const char map[] = "0 100000 1";
    char name[PROC_PATH_BYTES];

    shared->fence.users.effective = USER;
    if (starts('A')) {
        takes(HOLDER);
        becomes(USER);
        const bool is_allowed = unshare(CLONE_NEWUSER) == 0;
        shared->is_ready['A'] = true;
        await(&shared->goes_on);
        CHILD('B', if (is_allowed && setresuid(0, 0, 0) != 0) tap_note("no id is mapped"));
        rest();
    }
    proc_path(shared->ids['A'].pid, "uid_map", name);
    if (write(open(name, O_WRONLY), map, strlen(map)) < 0)
        tap_note("there are no user namespaces");
    shared->goes_on = true;
    await(&shared->is_ready['B']);
}

static void threads_without_leader(void)
{
    struct proc_stat stat;

    CHILD('A', takes(HOLDER); starts_threads(100); shared->is_ready['A'] = true;
          syscall(SYS_exit, 0));
    while (proc_read_stat(shared->ids['A'].pid, &stat) == 0 && stat.state != 'Z')
        usleep(500);
}

static void copies_descriptor(int count)
{
    struct rlimit limit;

    getrlimit(RLIMIT_NOFILE, &limit);
    limit.rlim_cur = limit.rlim_max;
    setrlimit(RLIMIT_NOFILE, &limit);
    while (count > 0 && dup(100 + OTHER) >= 0)
        count--;
}

static void greedy_user(void)
{
    CHILD('g', takes(OTHER); copies_descriptor(LIMIT_FINDER_DESCRIPTORS + 1); becomes(OTHER_USER);
          CHILD('h', stay()));
    CHILD('A', becomes(USER); takes(HOLDER); BRIEFLY(CHILD('B', stay())));
}

/* What the test does */

static int run_round(void)
{
    const int due_ms = finder_round(finder, &place, trees, 2, UINT64_MAX);

    if (due_ms != 0)
        usleep(1000);
    return due_ms;
}

static enum finder_state ask(int tree, enum fence_verdict verdict)
{
    const uint64_t end_ms = clock_ms() + TIMEOUT_MS;

    trees[tree].verdict = verdict;
    while (run_round() >= 0 && verdict != FENCE_RUN && !trees[tree].state && clock_ms() < end_ms)
        continue;
    return trees[tree].state;
}

/* '-': it has ended; 't': all threads are traced, and none runs; 'r': none is traced; else '?'. */
static int condition_of(uint32_t pid)
{
    DIR *threads = proc_list(pid, "task");
    struct proc_status status;
    int all = '-';

    for (uint32_t tid; proc_next(threads, &tid);) {
        if (proc_read_status(tid, &status) != 0 || (status.state == 'Z' && !status.tracer))
            continue;
        const int one = !status.tracer ? 'r' : strchr("tD", status.state) ? 't' : '?';
        all = all == '-' || all == one ? one : '?';
    }
    return all;
}

static bool comes_to(int name, int condition)
{
    const uint64_t end_ms = clock_ms() + TIMEOUT_MS;

    while (condition_of(shared->ids[name].pid) != condition)
        if (clock_ms() > end_ms || (run_round() < 0 && condition != '-'))
            return condition_of(shared->ids[name].pid) == condition;
    return true;
}

/* Whether the job comes to this condition, while all bystanders run. */
static bool tree_is(int condition)
{
    for (int name = 'A'; name <= 'z'; name++)
        if (pid_of(name) && !(isupper(name) ? comes_to(name, condition)
                                            : condition_of(shared->ids[name].pid) == 'r')) {
            tap_note("process %c is '%c', and the process tree should be '%c'", name,
                     condition_of(shared->ids[name].pid), condition);
            return false;
        }
    return true;
}

/* Counts the processes other than this one and process 1. */
static uint32_t count_in(int condition)
{
    DIR *processes = opendir("/proc");
    uint32_t count = 0;

    for (uint32_t pid; proc_next(processes, &pid);)
        count += pid != 1 && pid != (uint32_t)getpid() && condition_of(pid) == condition;
    return count;
}

static void set_scene(void (*scene)(void))
{
    struct stat file;
    struct proc_stat first;

    must(getppid() == 1 && getpid() == 2); /* kill(-1) must stay in the namespace */
    kill(-1, SIGKILL);
    memset(trees, 0, sizeof trees);
    while (run_round() >= 0 || count_in('r'))
        continue;
    memset(shared, 0, sizeof *shared);
    must(stat(path, &file) == 0 && proc_read_stat(1, &first) == 0);
    place =
        (struct fenced_mount){.device = file.st_dev, .files = shared->files, .file_count = ROWS};
    shared->ids['1'] = (struct process_id){1, first.process.start};
    shared->fence = (struct fence){.kind = FENCE_OPEN_FILE, .inode = file.st_ino};
    BRIEFLY(CHILD('s', setsid(); scene()));
    for (int row = 0; row < ROWS; row++) {
        trees[row].fence = shared->fence;
        trees[row].fence.id = trees[row].fence.handle = 1 + row;
        trees[row].fence.processes[FENCE_OPENER_AT] = shared->files[row].opener;
        trees[row].fence.processes[FENCE_LOCKER_AT] = shared->files[row].locker;
    }
}

static bool is_fenced(void (*scene)(void))
{
    uint32_t size = 0;

    set_scene(scene);
    for (int name = 'A'; name <= 'Z'; name++)
        size += pid_of(name) != 0;
    if (ask(0, FENCE_PREPARE) != FINDER_FOUND || count_in('t') ||
        ask(0, FENCE_PAUSE) != FINDER_PAUSED || !tree_is('t') ||
        finder_result(finder, trees).count != size)
        return false;
    ask(0, FENCE_RUN);
    return tree_is('r') && ask(0, FENCE_KILL) == FINDER_KILLED && tree_is('-') &&
           finder_result(finder, trees).count == size;
}

static void test_scenes(void)
{
    tap_ok(is_fenced(command_and_waiter),
           "a process tree has the holder's descendants, but neither its caller nor a waiter");
    tap_ok(finder_result(finder, trees).processes[0].pid == shared->ids['A'].pid,
           "the holder is named first");
    tap_ok(is_fenced(subshell_and_older_waiter), "the young child of an older waiter is spared");
    tap_ok(is_fenced(daemon_and_waiter), "a waiter whose opener has ended is spared");
    tap_ok(is_fenced(daemon_and_poller),
           "age tells two open files apart whose openers and lockers have ended");
    tap_ok(is_fenced(ended_holder), "nobody is stopped in the place of a holder that has ended");
    tap_ok(is_fenced(script_has_file),
           "a calling script that has the file open by itself is spared");
    tap_ok(is_fenced(script_waits_again),
           "a script that has left its lock to a child and waits again is spared");
    tap_ok(is_fenced(locker_keeps_inherited_file),
           "an open file that the locker has only inherited makes no holders");
    tap_ok(is_fenced(passed_to_older),
           "an older process that has received the descriptor is spared");
    tap_ok(is_fenced(left_to_older),
           "an older process is the holder if no other has the descriptor");
    tap_ok(is_fenced(other_file_left_to_older),
           "an older process that may have another open file is spared");
    tap_ok(is_fenced(mapping_daemon), "a mapping makes a holder");
    tap_ok(is_fenced(mapping_holder_and_reader), "a mapping of another open file makes none");
    tap_ok(is_fenced(paths),
           "a bind mount hides no holder, and O_PATH or another filesystem makes none");
    tap_ok(is_fenced(groups), "a process tree has the process groups that it leads, and no others");
    tap_ok(is_fenced(living_locker), "an fcntl lock is held only by its locker");
    tap_ok(is_fenced(ended_locker),
           "the parent and the siblings of an fcntl locker that has ended are spared");
    tap_ok(is_fenced(lock_of_open_file),
           "an fcntl lock that outlasts its locker's close is held by the open file");
    tap_ok(is_fenced(guarded_command),
           "the guards of a command and the opener's other children are spared");
    tap_ok(is_fenced(command_without_keeper), "a command whose keeper has died is found");
    tap_ok(is_fenced(working_subshell), "the script of a subshell that holds a lockfile is spared");
    tap_ok(is_fenced(reused_number),
           "process 1 and a process that reuses a holder's number are spared");
    tap_ok(is_fenced(protected_children),
           "the search ends at an interactive shell and a terminal server, but not at a name");
    tap_ok(is_fenced(script_with_trap), "a script that ignores SIGTSTP is no interactive shell");
    tap_ok(is_fenced(group_in_substitution),
           "a group leader in a command substitution is no interactive shell");
    tap_ok(is_fenced(interactive_command), "the command of lockfs run is never taken for a prompt");
    tap_ok(is_fenced(locking_terminal_server), "a terminal server that has locked is stopped");
    tap_ok(is_fenced(crowded_terminal_server), "the search for a pty master is bounded");
    tap_ok(is_fenced(command_substitution),
           "a command that inherits an ignored SIGTSTP is no interactive shell");
    tap_ok(is_fenced(other_users), "a process tree has only what its user may signal");
    tap_ok(is_fenced(root_broken_by_user) &&
               finder_result(finder, trees).why_spared == SPARED_RIGHTS,
           "root's holder in a user's lock is spared, and the result says so");
    tap_ok(is_fenced(container), "the first process of a container can be a holder");
    tap_ok(is_fenced(user_namespace),
           "a process tree has the other ids of its user's own user namespace");
    tap_ok(is_fenced(threads_without_leader),
           "all threads are stopped, even if the first has ended");
    tap_ok(is_fenced(greedy_user), "a waiter with more descriptors than the limit hides no holder");
}

/* The other file is opened after the rows for the first round were read. */
static bool is_killed_beside_newcomer(void (*scene)(void))
{
    set_scene(scene);
    place.file_count = 1;
    trees[0].verdict = FENCE_KILL;
    run_round();
    place.file_count = ROWS;
    return ask(0, FENCE_KILL) == FINDER_KILLED && tree_is('-');
}

static void test_newcomers(void)
{
    tap_ok(is_killed_beside_newcomer(ended_holder),
           "a process that opens the file during the search is not taken for the holder");
    tap_ok(is_killed_beside_newcomer(daemon_and_poller),
           "a process that opens the file during the search hides no holder");
}

static int many_count;

static const char *many_path(int i)
{
    static char name[32];

    snprintf(name, sizeof name, "/tmp/many-%d", i);
    return name;
}

static void opens_many(void)
{
    copies_descriptor(0);
    for (int i = 0; i < many_count; i++)
        must(open(many_path(i), O_RDONLY | O_CREAT, 0644) >= 0);
}

static void many_locks_and_processes(void)
{
    CHILD('A', opens_many(); CHILD('B', stay()));
    for (int i = 0; i < many_count / 10; i++)
        if (fork() == 0)
            rest_in_thread(NULL);
}

/* Runs rounds until the finder rests. Returns whether each tree had both of its processes whenever
 * it was reported. */
static bool finds_all(struct finder_tree *many, enum fence_verdict verdict)
{
    const uint64_t end_ms = clock_ms() + TIMEOUT_MS;

    for (int i = 0; i < many_count; i++)
        many[i].verdict = verdict;
    while (clock_ms() < end_ms) {
        const int due_ms = finder_round(finder, &place, many, (size_t)many_count, UINT64_MAX);
        int done = 0;
        for (int i = 0; i < many_count; i++) {
            if (many[i].state && finder_result(finder, &many[i]).count != 2)
                return false;
            done += many[i].state != FINDER_WORKING;
        }
        if (done == many_count && due_ms != 0)
            return true;
    }
    return false;
}

/* Returns how many reads of /proc it takes to pause the holder of `count` locks. The lockers have
 * ended, as after `flock 9`, so only the descriptors lead to it. */
static uint64_t test_many_locks(int count)
{
    struct finder_tree *many = calloc((size_t)count, sizeof *many);
    struct stat file;

    many_count = count;
    set_scene(many_locks_and_processes);
    for (int i = 0; i < count; i++) {
        must(stat(many_path(i), &file) == 0);
        many[i].fence = (struct fence){.id = 1 + i,
                                       .kind = FENCE_OPEN_FILE,
                                       .inode = file.st_ino,
                                       .handle = 1 + i,
                                       .processes[FENCE_OPENER_AT] = shared->ids['A']};
    }
    const uint64_t before = finder_reads(finder);
    tap_ok(finds_all(many, FENCE_PREPARE) && finds_all(many, FENCE_PAUSE),
           "a process with %d locks is paused for each of them", count);
    const uint64_t after = finder_reads(finder);
    for (int i = 0; i < 3; i++)
        usleep(1000 * (useconds_t)finder_round(finder, &place, many, (size_t)count, UINT64_MAX));
    tap_ok(finder_reads(finder) == after, "nothing is read while %d trees stay paused", count);
    free(many);
    return after - before;
}

static void test_growth(void)
{
    const uint64_t small = test_many_locks(400);
    const uint64_t large = test_many_locks(4000);

    tap_ok(large <= 20 * small, "the reads of /proc are linear in the locks and processes");
    tap_note("%d reads for 400 locks, and %d for 4,000", (int)small, (int)large);
}

static void test_known_holders_first(void)
{
    set_scene(command_and_waiter);
    ask(0, FENCE_PREPARE);
    trees[0].verdict = FENCE_PAUSE;
    run_round();
    tap_ok(condition_of(shared->ids['A'].pid) != 'r' && condition_of(shared->ids['C'].pid) != 'r',
           "the first round of a pause stops the processes that are already known");
}

enum { MANY_DESCRIPTORS = 1000 };

static void daemon_after_many_descriptors(void)
{
    BRIEFLY(takes(HOLDER); CHILD('g', closes(HOLDER); for (int i = 0; i < MANY_DESCRIPTORS; i++)
                                     must(dup(STDOUT_FILENO) >= 0));
            CHILD('A', setsid()));
}

static void test_first_descriptors_first(void)
{
    set_scene(daemon_after_many_descriptors);
    const uint64_t before = finder_reads(finder);
    uint64_t needed = 0;
    trees[0].verdict = FENCE_PREPARE;
    while (!finder_result(finder, trees).count && trees[0].state == FINDER_WORKING) {
        needed = finder_reads(finder) - before;
        run_round();
    }
    tap_ok(finder_result(finder, trees).count == 1 && needed < MANY_DESCRIPTORS,
           "a daemon is found before all descriptors of an older process have been read");
}

/* The orphan 'o' closes the file after it has been found. */
static void closes_later(void)
{
    CHILD('A', takes(HOLDER);
          BRIEFLY(CHILD('o', shared->is_ready['o'] = true; await(&shared->goes_on); closes(HOLDER);
                        opens(OTHER); shared->is_ready['!'] = true)));
}

static void test_old_facts(void)
{
    set_scene(closes_later);
    must(ask(0, FENCE_PREPARE) == FINDER_FOUND && finder_result(finder, trees).count == 2);
    shared->goes_on = true;
    await(&shared->is_ready['!']);
    tap_ok(ask(0, FENCE_KILL) == FINDER_KILLED && comes_to('o', 'r') && tree_is('-'),
           "a holder that has become a waiter since the search is not killed");
}

/* The first round only reads, so the holder can close the file after the verdict. */
static void test_close_before_stop(void)
{
    set_scene(closes_later);
    trees[0].verdict = FENCE_KILL;
    run_round();
    shared->goes_on = true;
    await(&shared->is_ready['!']);
    tap_ok(ask(0, FENCE_KILL) == FINDER_KILLED && comes_to('o', 'r') && tree_is('-'),
           "a holder that has become a waiter just before it was stopped is not killed");
}

static void lockfile_with_child(void)
{
    shared->fence.kind = FENCE_LOCKFILE;
    CHILD('A', takes(HOLDER); CHILD('B', stay()));
}

/* The keeper is '0'. Its parent adopts the command, but never reaps a child. */
static void command_of_idle_opener(void)
{
    shared->fence.kind = FENCE_COMMAND;
    must(prctl(PR_SET_CHILD_SUBREAPER, 1) == 0);
    opens(HOLDER);
    CHILD('0', locks(HOLDER); CHILD('A', stay()));
}

static void kill_from_outside(int name)
{
    kill(pid_of(name), SIGKILL);
    while (process_alive(shared->ids[name].pid, shared->ids[name].start))
        usleep(500);
}

static void test_deaths_during_search(void)
{
    set_scene(lockfile_with_child);
    ask(0, FENCE_PREPARE);
    trees[0].verdict = FENCE_KILL;
    run_round();
    kill_from_outside('A');
    tap_ok(ask(0, FENCE_KILL) == FINDER_KILLED && tree_is('-'),
           "a child is killed even if somebody else kills its stopped holder first");

    set_scene(command_of_idle_opener);
    ask(0, FENCE_PREPARE);
    kill_from_outside('0');
    tap_ok(ask(0, FENCE_PAUSE) == FINDER_PAUSED && tree_is('t'),
           "a command is paused if its keeper has become a zombie since the search");
}

static void test_replaced_fence(void)
{
    bool stays_paused = true;

    set_scene(command_and_waiter);
    must(ask(0, FENCE_PAUSE) == FINDER_PAUSED);
    trees[1] = (struct finder_tree){.fence = trees[0].fence, .verdict = FENCE_PAUSE};
    trees[0].verdict = FENCE_RUN;
    while (trees[1].state == FINDER_WORKING && run_round() >= 0)
        stays_paused &= condition_of(shared->ids['A'].pid) != 'r';
    tap_ok(stays_paused, "a holder stays paused when a new fence replaces its old one");
}

/* An ordinary user without the right to further processes cannot start the scanner. */
static void kills_without_fork(void)
{
    becomes(USER);
    must(setrlimit(RLIMIT_NPROC, &(struct rlimit){0, 0}) == 0);
    ask(0, FENCE_KILL);
}

static void mapping_daemon_of_user(void)
{
    becomes(USER);
    mapping_daemon();
}

static void test_without_fork(void)
{
    set_scene(mapping_daemon_of_user);
    BRIEFLY(kills_without_fork());
    tap_ok(tree_is('-'), "a mapping is found on a machine that can start no process");
}

static void test_last_resort(void)
{
    tap_ok(is_fenced(invisible_descriptor), "the locker is stopped if no descriptor is found");
    tap_ok(is_fenced(locker_has_closed), "a locker that has closed the file is spared");
    set_scene(invisible_descriptor);
    place.has_ended = true;
    tap_ok(ask(0, FENCE_KILL) == FINDER_KILLED && tree_is('r'),
           "the locker is spared if no daemon could have seen it close the file");
    set_scene(invisible_descriptor);
    shared->files[HOLDER].handle = 0;
    tap_ok(ask(0, FENCE_KILL) == FINDER_KILLED && tree_is('r'),
           "the locker is spared if the file is no longer open");
}

static void nested_locks(void)
{
    CHILD('A', takes(HOLDER); CHILD('B', takes(OTHER)));
}

static void test_two_trees(void)
{
    set_scene(nested_locks);
    ask(0, FENCE_PAUSE);
    ask(1, FENCE_PAUSE);
    ask(0, FENCE_RUN);
    tap_ok(comes_to('A', 'r') && comes_to('B', 't'),
           "a process in two process trees stays paused while one of them is");
    ask(0, FENCE_PAUSE);
    ask(1, FENCE_KILL);
    tap_ok(comes_to('B', '-') && comes_to('A', 't'),
           "the end of the inner process tree leaves the outer one paused");
    ask(0, FENCE_PREPARE);
    tap_ok(comes_to('A', 'r'), "a process tree runs again when its verdict goes back to PREPARE");
}

static void changes_later(void)
{
    shared->fence.users.effective = USER;
    CHILD('A', takes(HOLDER);
          CHILD('r', must(setresuid(USER, 0, 0) == 0); shared->is_ready['r'] = true;
                await(&shared->goes_on); becomes(0); shared->is_ready['?'] = true);
          becomes(USER));
    CHILD('B', must(setresuid(USER, 0, 0) == 0); receives_descriptor('A'));
}

static void test_changes(void)
{
    set_scene(changes_later);
    ask(0, FENCE_PREPARE);
    pass_descriptor();
    await(&shared->is_ready['?']);
    tap_ok(ask(0, FENCE_PAUSE) == FINDER_PAUSED && tree_is('t'),
           "a pause sees the users and descriptors that have changed since PREPARE");
}

static void count_signal(int number)
{
    (void)number;
    shared->signals++;
}

static void counts_signals(void)
{
    CHILD('A', takes(HOLDER); signal(SIGRTMIN, count_signal); CHILD('B', stay()));
}

static void test_signals(void)
{
    enum { SENT = 3000 };
    const uint64_t end_ms = clock_ms() + TIMEOUT_MS;
    struct proc_status status = {.state = 0};

    set_scene(counts_signals);
    kill(pid_of('B'), SIGSTOP);
    for (int sent = 0; sent < SENT; sent++) {
        must(sigqueue(pid_of('A'), SIGRTMIN, (union sigval){0}) == 0);
        if (sent % 50 == 0)
            ask(0, sent % 100 ? FENCE_RUN : FENCE_PAUSE);
    }
    while ((shared->signals < SENT || status.state != 'T') && clock_ms() < end_ms) {
        run_round();
        proc_read_status(shared->ids['B'].pid, &status);
    }
    tap_equal(shared->signals, SENT, "pauses lose no signal");
    tap_equal(status.state, 'T', "a process that was stopped before a pause stays stopped");
    ask(0, FENCE_PAUSE);
    kill(pid_of('B'), SIGCONT);
    tap_ok(tree_is('t'), "SIGCONT does not end a pause");
}

static void forks_on(void)
{
    if (!starts('A'))
        return;
    takes(HOLDER);
    for (int i = 0; i < 4; i++)
        if (fork() == 0)
            for (;;)
                BRIEFLY(closes(HOLDER); BRIEFLY(usleep(1000)));
    rest();
}

static void test_forks(void)
{
    bool is_complete = true;

    set_scene(forks_on);
    for (int i = 0; i < 20; i++) {
        is_complete &= ask(0, FENCE_PAUSE) == FINDER_PAUSED && count_in('r') == 1;
        ask(0, FENCE_RUN);
    }
    tap_ok(is_complete, "no child escapes from a process tree that forks all the time");
}

/* The parent waits in the kernel, as after vfork(2), for a child that is spared. */
static void waits_in_kernel(void)
{
    if (!starts('A'))
        return;
    takes(HOLDER);
    if (syscall(SYS_clone, CLONE_VFORK | SIGCHLD, 0L, 0L, 0L, 0L) == 0) {
        serves_terminal(); /* and is therefore spared */
        shared->is_ready['A'] = true;
        await(&shared->goes_on);
        syscall(SYS_exit, 0);
    }
    rest();
}

static void hangs_in_exec(void)
{
    const int gate = fanotify_init(FAN_CLASS_CONTENT, O_RDONLY);
    struct fanotify_event_metadata event;

    close(creat("/tmp/program", 0700));
    if (fanotify_mark(gate, FAN_MARK_ADD, FAN_ACCESS_PERM, AT_FDCWD, "/tmp/program") != 0)
        return;
    CHILD('A', takes(HOLDER);
          CHILD('B', shared->is_ready['B'] = true; execl("/tmp/program", "program", NULL)));
    must(read(gate, &event, sizeof event) > 0);
}

static void test_waits(void)
{
    set_scene(waits_in_kernel);
    tap_ok(ask(0, FENCE_PAUSE) == FINDER_PAUSED && tree_is('t'),
           "a thread that waits in the kernel counts as paused");
    ask(0, FENCE_RUN);
    shared->goes_on = true;
    tap_ok(tree_is('r'), "a thread that stops only after the pause is released");

    set_scene(hangs_in_exec);
    if (!pid_of('A') && tap_ok(true, "# SKIP fanotify cannot hold up execve"))
        return;
    trees[0].verdict = FENCE_PAUSE;
    tap_ok(comes_to('A', 't') && run_round() >= 0 && trees[0].state == FINDER_WORKING,
           "a process that hangs in execve holds up no round, and does not count as paused");
    tap_ok(ask(0, FENCE_KILL) == FINDER_KILLED && tree_is('-'),
           "a process that hangs in execve is killed");
}

static void pauses_tree(const char *name)
{
    prctl(PR_SET_NAME, name);
    must(ask(0, FENCE_PAUSE) == FINDER_PAUSED);
    shared->is_ready[self] = true;
    await(&shared->goes_on);
    ask(0, FENCE_RUN);
    while (run_round() >= 0)
        continue;
    shared->is_ready['!'] = true;
}

static void test_other_tracers(void)
{
    set_scene(command_and_waiter);
    CHILD('t', must(ptrace(PTRACE_SEIZE, pid_of('B'), NULL, NULL) == 0);
          shared->is_ready['t'] = true; for (int status = 0; wait(&status) > 0;) stay());
    tap_equal(ask(0, FENCE_PAUSE), FINDER_UNTRACEABLE,
              "a process tree with a traced process cannot be paused");
    tap_ok(ask(0, FENCE_KILL) == FINDER_KILLED && tree_is('-'),
           "a process tree with a traced process is killed as a whole");

    set_scene(command_and_waiter);
    CHILD('f', pauses_tree("lockfsd"));
    tap_equal(ask(0, FENCE_PAUSE), FINDER_PAUSED,
              "a process tree that another fencer has paused counts as paused");
    shared->goes_on = true;
    await(&shared->is_ready['!']);
    tap_ok(tree_is('t'), "a process tree that another fencer lets go is paused again");

    set_scene(command_and_waiter);
    CHILD('0', pauses_tree("lockfsd"));
    kill(pid_of('0'), SIGKILL);
    tap_ok(tree_is('-'), "a paused process tree dies with its fencer");

    set_scene(other_users);
    trees[0].fence.users.effective = 0;
    BRIEFLY(becomes(USER); ask(0, FENCE_KILL);
            shared->signals = (int)finder_result(finder, trees).count);
    tap_ok(tree_is('-') && shared->signals == 2,
           "a fencer without root kills and counts only its own user's processes");
}

static void forbid(uint32_t call, uint32_t action)
{
    struct sock_filter filter[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, call, 0, 1),
        BPF_STMT(BPF_RET | BPF_K, action),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    };

    set_scene(stay);
    must(prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &(struct sock_fprog){4, filter}) == 0);
    finder_free(finder);
    finder = finder_new(RIGHTS_OURS, 0);
}

static void test_forbidden_calls(void)
{
    forbid(SYS_kcmp, SECCOMP_RET_ERRNO | EPERM);
    tap_ok(is_fenced(command_and_waiter) && is_fenced(subshell_and_older_waiter) &&
               is_fenced(paths) && is_fenced(ended_holder),
           "holders are found and waiters are spared without kcmp");
    forbid(SYS_ptrace, SECCOMP_RET_KILL_PROCESS);
    tap_ok(strstr(ability_describe(true), "ptrace,kcmp"),
           "the forbidden calls are found out, even if they kill");
    set_scene(command_and_waiter);
    tap_ok(ask(0, FENCE_PAUSE) == FINDER_UNTRACEABLE && ask(0, FENCE_KILL) == FINDER_KILLED &&
               tree_is('-'),
           "a process tree is killed where ptrace is forbidden");
}

/* Returns in a child. The parent reaps all others, and ends as that child does. */
static void descend(void)
{
    const pid_t child = fork();
    int status = 0;

    must(child >= 0);
    if (child == 0) {
        prctl(PR_SET_PDEATHSIG, SIGKILL);
        return;
    }
    while (wait(&status) != child)
        continue;
    _exit(status != 0);
}

int main(void)
{
    if (skips_without_namespaces("the search for holders"))
        return tap_done();
    if (!ability_sees_all() || !ability_has_call(SYS_kcmp)) {
        tap_ok(true, "# SKIP testing the search for holders needs CAP_SYS_PTRACE and kcmp(2)");
        return tap_done();
    }
    must(unshare(CLONE_NEWPID | CLONE_NEWNS) == 0);
    descend();
    must(mount(NULL, "/", NULL, MS_REC | MS_PRIVATE, NULL) == 0 &&
         mount("proc", "/proc", "proc", 0, NULL) == 0 &&
         mount("none", "/tmp", "tmpfs", 0, NULL) == 0);
    descend();
    close(creat(path, 0644));
    shared = mmap(NULL, sizeof *shared, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    finder = finder_new(RIGHTS_OURS, 0);
    test_scenes();
    test_newcomers();
    test_growth();
    test_known_holders_first();
    test_first_descriptors_first();
    test_old_facts();
    test_close_before_stop();
    test_deaths_during_search();
    test_replaced_fence();
    test_without_fork();
    test_last_resort();
    test_two_trees();
    test_changes();
    test_signals();
    test_forks();
    test_waits();
    test_other_tracers();
    test_forbidden_calls();
    finder_free(finder);
    const int status = tap_done();
    fflush(stdout);
    _exit(status); /* the leak sanitizer would need ptrace */
}
