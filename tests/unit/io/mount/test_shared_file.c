/* Tests what a new worker checks in the shared file before it takes over the checkpoint. */
#include <assert.h>
#include <errno.h>
#include <string.h>

#include "fs/io/mount/shared_file.h"
#include "tests/lib/tap.h"

static struct shared_file old;
static struct shared_file next;
static uint64_t value = 0x0123456789abcdef;

static void must(bool is_done)
{
    assert(is_done);
}

static void start_old(void)
{
    must(shared_file_create(&old) == 0);
    checkpoint_add_value(old.checkpoint, "test", "value", &value, sizeof value);
    must(shared_file_begin(&old) == 0);
    shared_file_commit(&old);
}

static int open_next(void)
{
    const int error = shared_file_open(&next, dup(old.fd));
    if (!error)
        checkpoint_add_value(next.checkpoint, "test", "value", &value, sizeof value);
    return error;
}

/* `error` is the result of open_next(). Leaves an intact file for the next check. */
static void expect(int error, int expected, const char *what)
{
    tap_equal(error ? error : shared_file_begin(&next), expected, "%s is %s", what,
              expected ? "refused" : "accepted");
    shared_file_close(&next);
    shared_file_close(&old);
    start_old();
}

int main(void)
{
    start_old();
    expect(open_next(), 0, "an intact file");
    must(ftruncate(old.fd, lseek(old.fd, 0, SEEK_END) - 1) == 0);
    expect(open_next(), -EPROTO, "a file of another size");
    old.header->version++;
    expect(open_next(), -EPROTO, "a file of another version");
    old.header->mount.id++;
    expect(open_next(), -EBADMSG, "a damaged description of the mount");
    old.header->image_bytes[0] = UINT64_MAX;
    expect(open_next(), -EBADMSG, "an image that is larger than the file");
    char *stored = memmem(old.image, old.header->image_bytes[0], &value, sizeof value);
    assert(stored);
    *stored ^= 1;
    expect(open_next(), -EBADMSG, "a damaged image");

    must(open_next() == 0);
    checkpoint_add_constant(next.checkpoint, 1);
    expect(0, -EPROTO, "the image of an incompatible build");
    must(open_next() == 0);
    shared_file_invalidate(&old);
    expect(0, -EBADMSG, "an image that became invalid after the file was opened");
    must(open_next() == 0);
    old.header->current = next.own;
    expect(0, -EBUSY, "a file that another worker has taken over meanwhile");
    shared_file_close(&old);
    return tap_done();
}
