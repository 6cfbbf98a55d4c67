/* Replays each saved fuzzer input in tests/fuzz/ once, as a regression test. */
#include <dirent.h>
#include <stdio.h>
#include <stdlib.h>

#include "tests/lib/fuzz.h"
#include "tests/lib/tap.h"

static size_t try_file(fuzz_part *part, const char *path)
{
    static uint8_t bytes[1 << 20];
    FILE *file = fopen(path, "r");
    const size_t len = file ? fread(bytes, 1, sizeof bytes, file) : 0;
    if (file)
        fclose(file);
    if (len)
        part(bytes, len);
    return len;
}

int main(void)
{
    const char *tests = getenv("TESTS_DIR");
    char path[4096];
    for (size_t i = 0; fuzz_name(i); i++) {
        struct dirent *entry;
        int inputs = 0;
        snprintf(path, sizeof path, "%s/fuzz/%s", tests ? tests : "tests", fuzz_name(i));
        DIR *folder = opendir(path);
        while (folder && (entry = readdir(folder))) {
            if (entry->d_name[0] == '.')
                continue;
            snprintf(path, sizeof path, "%s/fuzz/%s/%s", tests ? tests : "tests", fuzz_name(i),
                     entry->d_name);
            inputs += try_file(fuzz_find(fuzz_name(i)), path) > 0;
        }
        if (folder)
            closedir(folder);
        tap_ok(inputs > 0, "%s: %d inputs", fuzz_name(i), inputs);
    }
    return tap_done();
}
