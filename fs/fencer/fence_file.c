/* See fence_file.h. */
#include "fence_file.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <unistd.h>

#include "fs/base/hash.h"
#include "fs/mount/process.h"

#define FILE_NAME "fences"

/* The killed processes follow, then the fences, and then the open files. */
struct header {
    uint64_t place; /* see place_of() */
    uint64_t table;
    uint64_t device;
    int64_t heard_ms;
    uint64_t is_alone;
    uint64_t killed;
    uint32_t fences;
    uint32_t files;
};

/* Identifies the boot, the pid namespace and the directory. */
static uint64_t place_of(int directory)
{
    uint8_t boot_id[BOOT_ID_BYTES] = {0};
    struct stat status = {0};

    process_boot_id(boot_id);
    fstat(directory, &status);
    const uint64_t parts[] = {process_namespace_inode((uint32_t)getpid()), status.st_dev,
                              status.st_ino};
    return hash_bytes(hash_bytes(0, boot_id, sizeof boot_id), parts, sizeof parts);
}

static FILE *open_file(int directory, int flags, const char *mode)
{
    const int descriptor = openat(directory, FILE_NAME, flags | O_CLOEXEC | O_NOFOLLOW, 0600);
    FILE *file = descriptor < 0 ? NULL : fdopen(descriptor, mode);

    if (descriptor >= 0 && !file)
        close(descriptor);
    return file;
}

static void add_killed(struct killed_list *list, struct process_id process)
{
    if (list->count < LIMIT_FENCE_MEMORIES)
        list->processes[list->count++] = process;
}

void fence_file_list_killed(const struct fence_table *table, const struct killed_list *earlier,
                            struct killed_list *ret_list)
{
    struct fence_report last;

    ret_list->count = 0;
    for (uint32_t row = 1; row < table->rows_end; row++) {
        if (!fence_table_get_outcome(table, row, &last) || last.outcome != FENCE_KILLED)
            continue;
        for (uint32_t i = 0; i < last.named && i < LIMIT_FENCE_NAMED; i++)
            add_killed(ret_list,
                       (struct process_id){last.processes[i].pid, last.processes[i].start});
    }
    for (uint32_t i = 0; i < earlier->count; i++)
        add_killed(ret_list, earlier->processes[i]);
}

/* The header is erased first and written last. So a daemon that is killed while its disk hangs
 * leaves no fences that have ended long before. */
static bool write_table(FILE *file, uint64_t place, const struct fence_table *table,
                        const struct killed_list *killed)
{
    struct header header = {0};
    struct fence fence;
    struct fence_open_file open;

    if (fwrite(&header, sizeof header, 1, file) != 1 || fflush(file) != 0)
        return false;
    header = (struct header){.place = place,
                             .table = table->id,
                             .device = table->device,
                             .heard_ms = table->heard_ms,
                             .is_alone = table->alone_ms != 0};
    header.killed = fwrite(killed->processes, sizeof *killed->processes, killed->count, file);
    for (uint32_t row = 1; row < table->rows_end; row++)
        if (fence_table_get_live(table, row, &fence))
            header.fences += (uint32_t)fwrite(&fence, sizeof fence, 1, file);
    for (uint32_t row = 1; header.fences && row < table->files_end; row++)
        if (fence_table_get_file(table, row, &open))
            header.files += (uint32_t)fwrite(&open, sizeof open, 1, file);
    return fflush(file) == 0 && !ferror(file) &&
           pwrite(fileno(file), &header, sizeof header, 0) == sizeof header;
}

int fence_file_save(int directory, const struct fence_table *table,
                    const struct killed_list *killed)
{
    FILE *file = open_file(directory, O_WRONLY | O_CREAT, "w");
    const int error = file && write_table(file, place_of(directory), table, killed) ? 0 : -errno;

    if (file)
        fclose(file);
    if (error)
        unlinkat(directory, FILE_NAME, 0);
    return error;
}

/* Returns NULL unless the file was written in this place. */
static FILE *read_header(int directory, struct header *ret_header)
{
    FILE *file = open_file(directory, O_RDONLY, "r");

    if (!file ||
        (fread(ret_header, sizeof *ret_header, 1, file) == 1 &&
         ret_header->place == place_of(directory) && ret_header->killed <= LIMIT_FENCE_MEMORIES &&
         ret_header->fences < FENCE_TABLE_ROWS && ret_header->files < FENCE_TABLE_ROWS))
        return file;
    fclose(file);
    return NULL;
}

/* The kernel gives the device number of a mount to another one as soon as no file of it is open.
 * So if that number belongs to a filesystem that answers, the claims have no holders any more. */
static void drop_claims_if_reused(void *context, const struct process *process,
                                  const struct process_file *file)
{
    struct fence_table *table = context;
    struct fence fence;
    struct statfs status;
    char path[64];

    for (uint32_t row = 1; file->device == table->device && row < table->rows_end; row++) {
        if (!fence_table_get(table, row, &fence) || fence.kind == FENCE_LOCKFILE ||
            fence.inode != file->inode)
            continue;
        snprintf(path, sizeof path, "/proc/%u/fd/%s", process->pid, file->descriptor);
        if (statfs(path, &status) < 0)
            return;
        fence_table_put(table, row, &(struct fence){0});
    }
}

void fence_file_load(int directory, struct fence_table *table)
{
    struct header header;
    struct fence fence;
    struct fence_open_file open;
    FILE *file = read_header(directory, &header);

    if (!file)
        return;
    table->device = header.device;
    table->heard_ms = header.heard_ms;
    table->alone_ms = header.is_alone ? header.heard_ms : 0;
    fseek(file, (long)(header.killed * sizeof(struct process_id)), SEEK_CUR);
    for (uint32_t row = 1; row <= header.fences && fread(&fence, sizeof fence, 1, file); row++)
        fence_table_put(table, row, &fence);
    for (uint32_t row = 1; row <= header.files && fread(&open, sizeof open, 1, file); row++)
        fence_table_put_file(table, row, &open);
    fclose(file);
    if (fence_table_has_live_claims(table))
        process_list_open_files(drop_claims_if_reused, table);
}

void fence_file_load_killed(int directory, struct killed_list *ret_list)
{
    struct header header;
    FILE *file = read_header(directory, &header);

    ret_list->count = 0;
    if (!file)
        return;
    ret_list->count =
        (uint32_t)fread(ret_list->processes, sizeof *ret_list->processes, header.killed, file);
    fclose(file);
}

bool fence_file_is_superseded(const struct fence_table *table)
{
    const int directory = open(table->data, O_PATH | O_DIRECTORY | O_CLOEXEC);
    struct header header;

    if (directory < 0)
        return false;
    FILE *file = read_header(directory, &header);
    close(directory);
    if (!file)
        return false;
    fclose(file);
    return header.table != table->id;
}
