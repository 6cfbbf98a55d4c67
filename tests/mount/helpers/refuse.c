/*
 * Usage: refuse CALL[,CALL...] ERRNO COMMAND...
 *
 * Runs the command under a seccomp filter that makes the listed system calls fail with ERRNO. If
 * that is 0, they succeed without doing anything.
 */
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

#define CALL(name)                                                                                 \
    {                                                                                              \
#name, __NR_##name                                                                         \
    }
static const struct {
    const char *name;
    unsigned number;
} calls[] = {CALL(close_range),       CALL(faccessat2),        CALL(fsopen),       CALL(fspick),
             CALL(open_by_handle_at), CALL(getrandom),         CALL(memfd_create), CALL(open_tree),
             CALL(pidfd_open),        CALL(pidfd_send_signal), CALL(statx),        CALL(ioctl)};

static int refuse(const char *name, unsigned error)
{
    for (size_t i = 0; i < sizeof calls / sizeof *calls; i++) {
        struct sock_filter code[] = {
            BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
            BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, calls[i].number, 0, 1),
            BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | error),
            BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
        };
        const struct sock_fprog filter = {sizeof code / sizeof *code, code};
        if (strcmp(name, calls[i].name) == 0)
            return prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &filter);
    }
    return -1;
}

int main(int argc, char *argv[])
{
    if (argc < 4)
        return 125;
    for (const char *name; (name = strsep(&argv[1], ",")) != NULL;) {
        if (refuse(name, (unsigned)strtoul(argv[2], NULL, 10)) != 0) {
            fprintf(stderr, "cannot refuse %s\n", name);
            return 125;
        }
    }
    execvp(argv[3], argv + 3);
    perror(argv[3]);
    return 127;
}
