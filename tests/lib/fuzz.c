/*
 * The table of fuzz targets, the entry point for libFuzzer, and a switch that makes all checksums
 * match.
 */
#include "fuzz.h"

#include <assert.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);
unsigned int __real_crc32_iscsi(unsigned char *bytes, int len, unsigned int before);
unsigned int __wrap_crc32_iscsi(unsigned char *bytes, int len, unsigned int before);

static const struct {
    const char *name;
    fuzz_part *part;
} parts[] = {{"frames", fuzz_frames},
             {"hello", fuzz_hello},
             {"join_token", fuzz_join_token},
             {"handshake", fuzz_handshake},
             {"control", fuzz_control},
             {"backup", fuzz_backup},
             {"fuse", fuzz_fuse},
             {"log", fuzz_log},
             {"snapshot", fuzz_snapshot},
             {"commands", fuzz_commands},
             {"requests", fuzz_requests},
             {"learner", fuzz_learner},
             {"work", fuzz_work}};

static bool checksums_ignored;

void fuzz_ignore_checksums(void)
{
    checksums_ignored = true;
}

/* The linker substitutes this for the library's CRC function. */
unsigned int __wrap_crc32_iscsi(unsigned char *bytes, int len, unsigned int before)
{
    return checksums_ignored ? UINT32_MAX : __real_crc32_iscsi(bytes, len, before);
}

const char *fuzz_file_name(uint8_t which)
{
    static const char *const names[] = {"a",       "b",
                                        "lock",    ".limit",
                                        ".ttl",    ".release",
                                        ".delay",  "holders",
                                        "waiters", "token",
                                        ".lockfs", "settings",
                                        "members", "status",
                                        "locks",   "events",
                                        "metrics", "a.lock",
                                        "files",   "users",
                                        "backup",  "user.lockfs.token",
                                        "jobs",    "user.lockfs.job.a"};
    return names[which % (sizeof names / sizeof *names)];
}

const char *fuzz_name(size_t at)
{
    return at < sizeof parts / sizeof *parts ? parts[at].name : NULL;
}

fuzz_part *fuzz_find(const char *name)
{
    for (size_t i = 0; i < sizeof parts / sizeof *parts; i++)
        if (strcmp(parts[i].name, name) == 0)
            return parts[i].part;
    return NULL;
}

/* libFuzzer calls this for each input. $PART selects the target. */
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static fuzz_part *part;
    if (!part) {
        const char *name = getenv("PART");
        part = fuzz_find(name ? name : "frames");
        assert(part);
    }
    part(data, size);
    return 0;
}
