/* Probes the capabilities and system calls that are needed to find, pause and kill lock holders. */
#include "ability.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/capability.h>
#include <signal.h>
#include <stdio.h>
#include <sys/prctl.h>
#include <sys/ptrace.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "fs/io/os/privilege.h"
#include "proc.h"

/* Whether the system call `number`, which is ptrace(2) or kcmp(2), is available. Both take a PID as
 * their second argument. This passes 0, which no process has, so an available call fails with
 * ESRCH. */
static bool reaches_kernel(long number)
{
    return syscall(number, (long)PTRACE_SEIZE, 0L, 0L, 0L, 0L) != 0 && errno == ESRCH;
}

bool ability_has_call(long number)
{
    int status = 0;

    if (prctl(PR_GET_SECCOMP) <= 0)
        return reaches_kernel(number);
    /* Probe in a child, because a seccomp filter may kill the caller, as systemd's
     * SystemCallFilter= does. */
    const pid_t child = fork();
    if (child == 0) {
        prctl(PR_SET_DUMPABLE, 0);
        signal(SIGSYS, SIG_DFL);
        _exit(!reaches_kernel(number));
    }
    while (child > 0 && waitpid(child, &status, 0) < 0 && errno == EINTR)
        continue;
    return status == 0;
}

bool ability_can_pause(void)
{
    char text[2] = "0";

    proc_read_file("/proc/sys/kernel/yama/ptrace_scope", text, sizeof text);
    const int scope = text[0] - '0';
    return scope <= (privilege_has(CAP_SYS_PTRACE) ? 2 : 0) && ability_has_call(SYS_ptrace);
}

bool ability_sees_all(void)
{
    return privilege_has(CAP_SYS_PTRACE) && proc_is_ours();
}

bool ability_is_under_hidepid(void)
{
    return !ability_sees_all() && proc_may_hide();
}

const char *ability_describe(bool has_supervisor)
{
    static char text[96];
    const bool reads_all = privilege_has(CAP_DAC_OVERRIDE) || privilege_has(CAP_DAC_READ_SEARCH);
    const int len = snprintf(
        text, sizeof text, "lacks:%s%s%s%s%s%s%s", privilege_has(CAP_KILL) ? "" : "CAP_KILL,",
        privilege_has(CAP_SYS_PTRACE) ? "" : "CAP_SYS_PTRACE,",
        reads_all ? "" : "CAP_DAC_READ_SEARCH,", ability_has_call(SYS_ptrace) ? "" : "ptrace,",
        ability_has_call(SYS_kcmp) ? "" : "kcmp,", has_supervisor ? "" : "supervisor,",
        ability_is_under_hidepid() ? "view," : "");

    if (text[len - 1] == ':')
        return "ready";
    text[len - 1] = '\0';
    return text;
}

void ability_raise_priority(void)
{
    /* Raise the priority of the session as well. With sched_autogroup_enabled, a process's own
     * priority counts only within its session. */
    const int group = open("/proc/self/autogroup", O_WRONLY | O_CLOEXEC);

    setpriority(PRIO_PROCESS, 0, PRIO_MIN);
    if (group < 0)
        return;
    dprintf(group, "%d", PRIO_MIN);
    close(group);
}
