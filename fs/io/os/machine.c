/* Reads this machine's host name, machine ID and boot ID, and recognizes shared filesystems. */
#include "machine.h"

#include <ctype.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "compat.h"

#define ID_PATH "/etc/machine-id"

enum { BOOT_ID_CHARS = 36 };

/* Reads the first `len` bytes of a file as a string, which is empty if the file is shorter. */
static bool read_start(const char *path, char *ret_text, size_t len)
{
    const int file = open(path, O_RDONLY | O_CLOEXEC);
    const bool is_whole = file >= 0 && read(file, ret_text, len) == (ssize_t)len;

    if (file >= 0)
        close(file);
    ret_text[is_whole ? len : 0] = '\0';
    return is_whole;
}

struct machine machine_identify(void)
{
    struct machine machine = {.id_lasts = false};
    struct statfs filesystem;
    struct stat names = {.st_ino = 0};
    char boot_id[BOOT_ID_CHARS + 1];

    gethostname(machine.name, sizeof machine.name);
    for (char *at = machine.name; *at; at++)
        if (!isalnum((unsigned char)*at) && *at != '-' && *at != '.')
            *at = '_';
    machine.id_lasts = read_start(ID_PATH, machine.id, MACHINE_ID_CHARS) &&
                       statfs(ID_PATH, &filesystem) == 0 && filesystem.f_type != TMPFS_MAGIC &&
                       filesystem.f_type != OVERLAYFS_SUPER_MAGIC;
    stat("/proc/self/ns/uts", &names); /* may fail if the kernel has no UTS namespaces */
    if (read_start("/proc/sys/kernel/random/boot_id", boot_id, BOOT_ID_CHARS))
        snprintf(machine.boot, sizeof machine.boot, "%s/%ju", boot_id, (uintmax_t)names.st_ino);
    return machine;
}

bool machine_may_share(const char *path)
{
    static const uint32_t shared[] = {
        NFS_SUPER_MAGIC, CIFS_SUPER_MAGIC, SMB2_SUPER_MAGIC,  V9FS_MAGIC, FUSE_SUPER_MAGIC,
        AFS_SUPER_MAGIC, AFS_FS_MAGIC,     OCFS2_SUPER_MAGIC, 0x00c36400, /* CephFS */
        0x01161970,                                                       /* GFS2 */
        0x0bd00bd0,                                                       /* Lustre */
        0x19830326,                                                       /* BeeGFS */
        0x47504653,                                                       /* GPFS */
    };
    struct statfs filesystem;

    if (statfs(path, &filesystem) != 0)
        return false;
    for (size_t i = 0; i < sizeof shared / sizeof *shared; i++)
        if ((uint32_t)filesystem.f_type == shared[i])
            return true;
    return false;
}
