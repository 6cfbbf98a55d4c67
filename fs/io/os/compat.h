/*
 * System calls and constants that some supported C libraries lack. lockfs builds with glibc 2.31 or
 * later, with musl, and with the kernel headers of Linux 5.10.
 *
 * Each function sys_NAME() performs the system call NAME(2), and on failure returns -1 and sets
 * errno. It calls the kernel directly even if the C library has a wrapper, so that every build runs
 * the same code.
 */
#ifndef FS_IO_OS_COMPAT_H
#define FS_IO_OS_COMPAT_H

#include <fcntl.h>
#include <linux/magic.h>
#include <stdint.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/wait.h>

/* Provides RENAME_NOREPLACE and the constants of the mount system calls. With glibc before 2.36 it
 * must be included after sys/mount.h. */
#include <linux/fs.h>

#ifndef ALLPERMS
#define ALLPERMS 07777
#endif

#ifndef FUSE_SUPER_MAGIC
#define FUSE_SUPER_MAGIC 0x65735546
#endif
#ifndef CIFS_SUPER_MAGIC
#define CIFS_SUPER_MAGIC 0xFF534D42
#define SMB2_SUPER_MAGIC 0xFE534D42
#endif

/* Processes */

/* The value of P_PIDFD, which makes waitid(2) wait for the process that a pidfd refers to. */
#define SYS_WAIT_BY_PIDFD ((idtype_t)3)

int sys_pidfd_open(pid_t pid, unsigned flags);
int sys_pidfd_send_signal(int pidfd, int signal_number);
int sys_tgkill(pid_t pid, pid_t tid, int signal_number);

/* Closes all descriptors numbered `first` or higher, even if close_range(2) is unavailable. Returns
 * 0, or -1 and sets errno. Async-signal-safe. */
int close_from(int first);

/* Mounts */

int sys_fsopen(const char *type, unsigned flags);
int sys_fspick(int directory, const char *path, unsigned flags);
int sys_fsconfig(int context, unsigned command, const char *key, const char *value);
int sys_fsmount(int context, unsigned flags, unsigned attributes);
int sys_open_tree(int directory, const char *path, unsigned flags);
int sys_move_mount(int from, const char *from_path, int to, const char *to_path, unsigned flags);

/* The kernel's struct mnt_ns_info and the NS_MNT_GET_* ioctls, which enumerate mount namespaces
 * since Linux 6.12. */
struct sys_mnt_ns_info {
    uint32_t size, nr_mounts;
    uint64_t mnt_ns_id;
};
#define SYS_NS_MNT_GET_INFO _IOR(0xb7, 10, struct sys_mnt_ns_info)
#define SYS_NS_MNT_GET_NEXT _IOR(0xb7, 11, struct sys_mnt_ns_info)
#define SYS_NS_MNT_GET_PREV _IOR(0xb7, 12, struct sys_mnt_ns_info)

/* The leading fields of the kernel's struct statmount, as far as lockfs needs them. */
struct sys_statmount {
    uint64_t header[2];
    uint32_t sb_dev_major, sb_dev_minor;
    uint64_t unused[3], mnt_parent_id;
};

#define SYS_LSMT_ROOT UINT64_MAX

int sys_statmount(uint64_t namespace, uint64_t mount, struct sys_statmount *ret_status);
int sys_listmount(uint64_t namespace, uint64_t mount, uint64_t *ret_mounts, size_t count);

/* Files */

#ifndef STATX_TYPE
#define STATX_TYPE        0x1U
#define STATX_UID         0x8U
#define STATX_MTIME       0x40U
#define STATX_INO         0x100U
#define STATX_BASIC_STATS 0x7ffU
#define STATX_BTIME       0x800U
#endif
#ifndef STATX_MNT_ID
#define STATX_MNT_ID 0x1000U
#endif

struct sys_statx_time {
    int64_t tv_sec;
    uint32_t tv_nsec;
    uint32_t unused;
};

/* The kernel's struct statx. musl does not define it before 1.2.5, and that version lacks the mount
 * ID. */
struct sys_statx {
    uint32_t stx_mask, stx_blksize;
    uint64_t stx_attributes;
    uint32_t stx_nlink, stx_uid, stx_gid;
    uint16_t stx_mode, unused;
    uint64_t stx_ino, stx_size, stx_blocks, stx_attributes_mask;
    struct sys_statx_time stx_atime, stx_btime, stx_ctime, stx_mtime;
    uint32_t stx_rdev_major, stx_rdev_minor, stx_dev_major, stx_dev_minor;
    uint64_t stx_mnt_id;
    uint64_t newer_fields[13];
};

int sys_statx(int directory, const char *path, int flags, unsigned mask,
              struct sys_statx *ret_status);

/* Returns the part of `path` after the last slash, or all of it if there is no slash. Use this
 * instead of basename(3), which may modify its argument in musl. */
const char *base_name(const char *path);

#endif
