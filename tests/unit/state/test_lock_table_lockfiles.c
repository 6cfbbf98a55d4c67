/* Directories for old programs, rule by rule (see fs/state/lock_table.h), and what each of these
 * programs does there. Random commands meet the same in test_lock_table_random. */
#include <errno.h>
#include <string.h>

#include "fs/state/inodes.h"
#include "tests/lib/lockfiles_rig.h"
#include "tests/lib/tap.h"

/* Programs */

/* dotlockfile, lockfile-create, procmail's lockfile: a temporary file, written, closed, linked to
 * the name, and removed. */
static void test_link_programs(void)
{
    struct lockfiles *world = lockfiles_open();
    int64_t mine = lockfiles_create(world, 1, ".lk1", 11);
    int64_t theirs = lockfiles_create(world, 2, ".lk2", 22);
    tap_ok(mine > 0 && theirs > mine, "both make their temporary file");
    lockfiles_write_open(world, 1, 11, "1\n");
    lockfiles_write_open(world, 2, 22, "2\n");
    lockfiles_release(world, 1, 11);
    lockfiles_release(world, 2, 22);
    tap_ok(lockfiles_is_there(world, ".lk1") && lockfiles_is_there(world, ".lk2"),
           "which closing leaves");
    int64_t won = lockfiles_link(world, 1, mine, ".lk1", "mail.lock");
    tap_ok(won > theirs, "one links it to the name, with a number of its own");
    tap_equal(lockfiles_link(world, 2, theirs, ".lk2", "mail.lock"), -EEXIST, "the other: EEXIST");
    struct file_view a = lockfiles_look(world, ".lk1");
    struct file_view b = lockfiles_look(world, "mail.lock");
    tap_ok(a.links == 2 && b.links == 2 && a.inode == b.inode && a.id != b.id,
           "the winner sees two links of one file");
    tap_ok(b.mode == 0444 && b.uid == 1000 && b.gid == 100 && b.stamp_ms == 77 &&
               b.type == FILE_PLAIN && lockfiles_reads(world, "mail.lock", "1\n"),
           "with mode, owner, time and content of the temporary one");
    tap_ok(b.create_token == (uint64_t)won && b.create_node == 1 &&
               b.create_handle == lock_table_handle_of((uint64_t)won),
           "nobody has the name open");
    struct file_view c = lockfiles_look(world, ".lk2");
    tap_ok(c.links == 1 && c.inode != b.inode, "the loser sees one link, and another's file");
    tap_equal(lockfiles_act(world, COMMAND_UNLINK, 2, theirs, ".lk2"), 0, "it removes its own");
    tap_equal(lockfiles_act(world, COMMAND_UNLINK, 2, won, "mail.lock"), -EBUSY,
              "the winner's it cannot, as if it were stale");
    tap_equal(lockfiles_act(world, COMMAND_UNLINK, 1, mine, ".lk1"), 0,
              "the winner removes its own");
    b = lockfiles_look(world, "mail.lock");
    tap_ok(b.links == 1 && b.inode == a.inode && lockfiles_reads(world, "mail.lock", "1\n"),
           "and holds the lock with one link of the same file");
    theirs = lockfiles_create(world, 2, ".lk3", 23);
    tap_equal(lockfiles_link(world, 2, theirs, ".lk3", "mail.lock"), -EEXIST, "next try: EEXIST");
    tap_equal(lockfiles_act(world, COMMAND_UNLINK, 1, won, "mail.lock"), 0,
              "the lock is given back");
    tap_ok(lockfiles_link(world, 2, theirs, ".lk3", "mail.lock") > won,
           "and the other one gets it");
    tap_ok(lockfiles_look(world, "mail.lock").inode != b.inode, "by another file");
    lockfiles_close(world);
}

/* proper-lockfile: mkdir, a touch every second, rmdir. */
static void test_mkdir_programs(void)
{
    struct lockfiles *world = lockfiles_open();
    lockfiles_set_lock(world, world->dir, 0, RELEASE_TOUCH);
    int64_t won = lockfiles_mkdir(world, 1, "a.lock");
    tap_ok(won > 0, "mkdir makes a claim");
    tap_ok(lockfiles_find_effect(world, EFFECT_TOUCHED, (uint64_t)won) != NULL,
           "which is touched by it");
    tap_equal(lockfiles_mkdir(world, 2, "a.lock"), -EEXIST, "on another node: EEXIST");
    tap_equal(lockfiles_mkdir(world, 1, "a.lock"), -EEXIST, "and on its own");
    tap_equal(lockfiles_create(world, 2, "a.lock", 5), -EEXIST, "O_EXCL too");
    struct file_view view = lockfiles_look(world, "a.lock");
    tap_ok(view.type == FILE_DIRECTORY && view.links == 2 && view.mode == 0755 &&
               view.release == RELEASE_TOUCH,
           "it is a directory");
    tap_equal(lock_table_find(world->table, world->dir, span_of("a.lock")), 0, "and no lock");
    tap_equal(lockfiles_act(world, COMMAND_TOUCH, 1, won, "a.lock"), 0, "it is touched");
    tap_equal(lockfiles_act(world, COMMAND_RMDIR, 2, won, "a.lock"), -EBUSY,
              "whoever takes it for stale on another node does not get it");
    tap_equal(lockfiles_act(world, COMMAND_RMDIR, 1, 0, "a.lock"), -ENOENT,
              "it is not removed as if it were a lock");
    tap_equal(lockfiles_act(world, COMMAND_RMDIR, 1, won + 1, "a.lock"), -ENOENT,
              "nor by another number");
    tap_equal(lockfiles_act(world, COMMAND_UNLINK, 1, won, "a.lock"), -EISDIR, "nor by unlink");
    tap_equal(lockfiles_within(world, COMMAND_FILE_CREATE, 1, "a.lock", "pid"), 0,
              "there may be a file in it");
    tap_ok(lockfiles_find_effect(world, EFFECT_TOUCHED, (uint64_t)won) != NULL,
           "making it is a touch");
    tap_equal(lockfiles_act(world, COMMAND_RMDIR, 1, won, "a.lock"), -ENOTEMPTY,
              "rmdir then: ENOTEMPTY");
    tap_equal(lockfiles_within(world, COMMAND_FILE_UNLINK, 1, "a.lock", "pid"), 0,
              "the file is removed");
    tap_equal(lockfiles_act(world, COMMAND_RMDIR, 1, won, "a.lock"), 0,
              "and so the lock given back");
    const struct effect *ended = lockfiles_find_effect(world, EFFECT_ENDED, (uint64_t)won);
    tap_ok(ended && ended->cause == CAUSE_UNLINKED, "the claim ends");
    won = lockfiles_mkdir(world, 2, "a.lock");
    tap_ok(won > 0, "the other one gets it");
    lockfiles_within(world, COMMAND_FILE_CREATE, 2, "a.lock", "pid");
    struct claim_view claim = {0};
    lock_table_find_token(world->table, (uint64_t)won, &claim);
    tap_equal(lockfiles_apply(world, (struct command){.type = COMMAND_EXPIRE_TOUCH,
                                                      .token = (uint64_t)won,
                                                      .target = claim.touch})
                  .error,
              0, "and does not touch it in time");
    tap_ok(lockfiles_is_empty(world), "what was in it goes with it");
    lockfiles_close(world);
}

/* git: O_EXCL name.lock, write, close, rename onto the name. */
static void test_rename_programs(void)
{
    struct lockfiles *world = lockfiles_open();
    int64_t mine = lockfiles_create(world, 1, "ref.lock", 7);
    lockfiles_write_open(world, 1, 7, "abc");
    lockfiles_release(world, 1, 7);
    uint64_t inode = lockfiles_look(world, "ref.lock").inode;
    tap_equal(lockfiles_create(world, 2, "ref.lock", 8), -EEXIST, "another git: EEXIST");
    int64_t moved = lockfiles_rename(world, 1, mine, "ref.lock", "ref");
    tap_ok(moved > mine, "the lock is renamed, with a new number");
    const struct effect *ended = lockfiles_find_effect(world, EFFECT_ENDED, (uint64_t)mine);
    tap_ok(ended && ended->cause == CAUSE_RENAMED, "the old claim ends");
    tap_ok(!lockfiles_is_there(world, "ref.lock") && lockfiles_reads(world, "ref", "abc"),
           "under the new name");
    struct file_view view = lockfiles_look(world, "ref");
    tap_ok(view.inode == inode && view.links == 1 && view.mode == 0444, "it is the same file");
    tap_equal(lockfiles_act(world, COMMAND_UNLINK, 1, mine, "ref.lock"), -ENOENT,
              "the old number is none");

    int64_t theirs = lockfiles_create(world, 2, "ref.lock", 8);
    tap_ok(theirs > moved, "the old name is free");
    tap_equal(lockfiles_rename(world, 2, theirs, "ref.lock", "ref"), -EBUSY,
              "onto a held name: EBUSY");
    tap_ok(lockfiles_is_there(world, "ref.lock") && lockfiles_reads(world, "ref", "abc"),
           "and nothing has changed");
    tap_equal(lockfiles_rename(world, 1, theirs, "ref.lock", "x"), -EBUSY,
              "another node's file: EBUSY");
    tap_equal(lockfiles_rename(world, 2, theirs, "gone", "x"), -ENOENT, "one that is not: ENOENT");
    tap_equal(lockfiles_rename(world, 2, theirs + 9, "ref.lock", "x"), -ENOENT, "so by its number");
    lockfiles_close(world);
}

/* emacs: a symbolic link, read by others; vim: two files; postmaster: closed, then written again.
 */
static void test_other_programs(void)
{
    struct lockfiles *world = lockfiles_open();
    int64_t won = lockfiles_symlink(world, 1, "me@host.123:456", ".#file");
    tap_ok(won > 0, "emacs makes its link");
    tap_equal(lockfiles_symlink(world, 2, "you@other.9:9", ".#file"), -EEXIST, "another: EEXIST");
    struct file_view view = lockfiles_look(world, ".#file");
    tap_ok(view.type == FILE_SYMLINK && view.links == 1 && view.mode == 0777 && view.uid == 1001,
           "it is a symbolic link");
    tap_ok(lockfiles_reads(world, ".#file", "me@host.123:456"),
           "and the other one reads who has it");
    tap_equal(lockfiles_write(world, won, ".#file", span_of("x")), -EPERM, "nobody writes it");
    tap_equal(lockfiles_act(world, COMMAND_UNLINK, 2, won, ".#file"), -EBUSY, "or breaks it");
    tap_equal(lockfiles_act(world, COMMAND_UNLINK, 1, won, ".#file"), 0, "emacs gives it back");
    tap_ok(lockfiles_symlink(world, 2, "you@other.9:9", ".#file") > won, "the other one gets it");

    int64_t swp = lockfiles_create(world, 1, ".f.swp", 31);
    int64_t swpx = lockfiles_create(world, 1, ".f.swpx", 32);
    lockfiles_release(world, 1, 32);
    tap_ok(swp > 0 && swpx > 0 &&
               lockfiles_look(world, ".f.swp").inode != lockfiles_look(world, ".f.swpx").inode,
           "vim sees two files");
    tap_equal(lockfiles_act(world, COMMAND_UNLINK, 1, swpx, ".f.swpx"), 0, "and removes one");
    tap_equal(lockfiles_create(world, 2, ".f.swp", 41), -EEXIST, "vim elsewhere: EEXIST");

    int64_t pidfile = lockfiles_create(world, 1, "postmaster.pid", 51);
    lockfiles_write_open(world, 1, 51, "100\n");
    lockfiles_release(world, 1, 51);
    tap_equal(lockfiles_write(world, pidfile, "postmaster.pid", span_of("200\n")), 0,
              "postmaster writes its file after it has closed it");
    tap_ok(lockfiles_reads(world, "postmaster.pid", "200\n"), "which shows");
    tap_equal(lockfiles_apply(world, (struct command){.type = COMMAND_TRUNCATE,
                                                      .token = (uint64_t)pidfile,
                                                      .name = span_of("postmaster.pid"),
                                                      .offset = 2})
                  .error,
              0, "or cuts it");
    tap_ok(lockfiles_reads(world, "postmaster.pid", "20"), "which shows");
    tap_equal(lockfiles_apply(world, (struct command){.type = COMMAND_WRITE,
                                                      .node = 2,
                                                      .token = (uint64_t)pidfile,
                                                      .name = span_of("postmaster.pid"),
                                                      .data = span_of("no")})
                  .error,
              -EPERM, "another node does not");
    tap_equal(lockfiles_write(world, pidfile + 1, "postmaster.pid", span_of("x")), -EPERM,
              "nor does another number");

    /* daemon: O_EXCL, F_SETLK of the whole file, unlink. */
    int64_t both = lockfiles_create(world, 1, "daemon.pid", 61);
    tap_equal(lockfiles_lock(world, 1, "daemon.pid", 61, CLAIM_FCNTL, false).error, 0,
              "daemon locks what it made");
    tap_equal(lockfiles_lock(world, 2, "daemon.pid", 62, CLAIM_FCNTL, false).error, -EWOULDBLOCK,
              "nobody else does");
    lockfiles_act(world, COMMAND_UNLINK, 1, both, "daemon.pid");
    tap_ok(!lockfiles_is_there(world, "daemon.pid"), "unlink ends both");
    lockfiles_close(world);
}

/* Rules */

static void test_elsewhere(void)
{
    struct lockfiles *world = lockfiles_open();
    int64_t token = lockfiles_create(world, 1, "f", 1);
    for (int way = 0; way < 3; way++) {
        static const char *const names[] = {"close", "exit", "a numeric limit"};
        if (way == 2)
            lockfiles_act(world, COMMAND_UNLINK, 1, token, "f");
        lockfiles_set_lock(world, world->dir, way == 2 ? 5 : 0,
                           way == 0   ? RELEASE_CLOSE
                           : way == 1 ? RELEASE_EXIT
                                      : RELEASE_UNLINK);
        tap_equal(lockfiles_link(world, 1, token, "f", "g"), -EOPNOTSUPP, "%s: link: EOPNOTSUPP",
                  names[way]);
        tap_equal(lockfiles_symlink(world, 1, "t", "g"), -EOPNOTSUPP, "symlink: EOPNOTSUPP");
        tap_equal(lockfiles_rename(world, 1, token, "f", "g"), -EBUSY, "rename: EBUSY");
        char lock[] = {'l', (char)('0' + way), 0};
        tap_equal(lockfiles_mkdir(world, 1, lock), -EOPNOTSUPP,
                  "mkdir that is to claim: EOPNOTSUPP");
        lockfiles_act(world, COMMAND_MKDIR, 1, 0, lock);
        tap_ok(lock_table_find(world->table, world->dir, span_of(lock)) != 0, "mkdir makes a lock");
    }
    tap_equal(lockfiles_set_lock(world, world->dir, 0, RELEASE_UNLINK), 0,
              "for old programs again");
    tap_ok(lockfiles_mkdir(world, 1, "new") > 0, "mkdir makes claims");
    tap_equal(lockfiles_act(world, COMMAND_MKDIR, 1, 0, "l3"), -EOPNOTSUPP,
              "and no locks: EOPNOTSUPP");
    tap_equal(lockfiles_mkdir(world, 1, "l0"), -EEXIST, "but not of what is a lock");
    tap_equal(lockfiles_symlink(world, 1, "t", "l0"), -EEXIST, "nor symlink");
    token = lockfiles_create(world, 1, "f", 1);
    tap_equal(lockfiles_link(world, 1, token, "f", "l0"), -EEXIST, "nor link");
    tap_equal(lockfiles_rename(world, 1, token, "f", "l0"), -EBUSY, "nor rename");
    tap_equal(lockfiles_act(world, COMMAND_RMDIR, 1, 0, "l0"), 0, "which rmdir removes as ever");
    struct command gone = {.type = COMMAND_LINK,
                           .lock = 999,
                           .token = 1,
                           .from = span_of("f"),
                           .name = span_of("g"),
                           .data = span_of("t")};
    for (int i = 0; i < 4; i++) {
        static const enum command_type types[] = {COMMAND_LINK, COMMAND_SYMLINK, COMMAND_RENAME,
                                                  COMMAND_MKDIR};
        gone.type = types[i];
        tap_equal(lockfiles_apply(world, gone).error, -ESTALE, "in no lock at all: ESTALE");
    }
    lockfiles_close(world);
}

static void test_links(void)
{
    struct lockfiles *world = lockfiles_open();
    int64_t a = lockfiles_create(world, 1, "a", 1);
    int64_t b = lockfiles_link(world, 1, a, "a", "b");
    int64_t c = lockfiles_link(world, 1, b, "b", "c");
    tap_ok(lockfiles_look(world, "a").links == 3 && lockfiles_look(world, "c").links == 3,
           "three names");
    tap_equal(lockfiles_link(world, 2, a, "a", "d"), -EBUSY, "another node makes none: EBUSY");
    tap_equal(lockfiles_link(world, 1, b, "a", "d"), -ENOENT, "nor another number: ENOENT");
    lockfiles_write_open(world, 1, 1, "one");
    tap_equal(lockfiles_write(world, c, "c", span_of("t")), 0, "written by another name");
    tap_ok(lockfiles_reads(world, "a", "tne") && lockfiles_reads(world, "b", "tne"), "all show it");
    tap_equal(lockfiles_counts(world).contents_bytes, 3, "which is there once");
    lockfiles_apply(world, (struct command){.type = COMMAND_SET_CLAIM,
                                            .token = (uint64_t)b,
                                            .name = span_of("b"),
                                            .attributes = ATTRIBUTE_MODE | ATTRIBUTE_UID,
                                            .mode = 0600,
                                            .uid = 7});
    tap_ok(lockfiles_look(world, "a").mode == 0600 && lockfiles_look(world, "c").uid == 7,
           "attributes are shared");
    struct command_result same = lockfiles_apply(world, (struct command){.type = COMMAND_RENAME,
                                                                         .token = (uint64_t)a,
                                                                         .from = span_of("a"),
                                                                         .name = span_of("c")});
    tap_ok(!same.error && same.already_held && same.token == (uint64_t)c &&
               lockfiles_is_there(world, "a"),
           "rename onto another name of the same file does nothing");
    same = lockfiles_apply(world, (struct command){.type = COMMAND_RENAME,
                                                   .token = (uint64_t)a,
                                                   .from = span_of("a"),
                                                   .name = span_of("a")});
    tap_ok(!same.error && same.already_held && same.token == (uint64_t)a, "nor onto itself");
    lockfiles_cancel(world, 1, world->seqs[1], "a");
    tap_ok(lockfiles_is_there(world, "a"), "and there is nothing to give up");

    /* The claim by creating of one name ends, a claim by flock on it stays. */
    lockfiles_lock(world, 1, "a", 1, CLAIM_FLOCK, false);
    lockfiles_apply(world,
                    (struct command){.type = COMMAND_LOSE, .token = (uint64_t)a, .clean = true});
    struct file_view left = lockfiles_look(world, "a");
    tap_ok(left.claims_count == 1 && left.links == 1 &&
               left.inode != lockfiles_look(world, "b").inode && lockfiles_reads(world, "a", ""),
           "a flock that stays on a name is on a file of its own");
    tap_ok(lockfiles_look(world, "b").links == 2 && lockfiles_reads(world, "b", "tne"),
           "the others keep theirs");
    lockfiles_release(world, 1, 1);

    /* Somebody waits for one of the names. */
    struct command_result waits = lockfiles_lock(world, 2, "b", 9, CLAIM_FLOCK, true);
    tap_ok(waits.queued, "somebody waits for a name");
    lockfiles_act(world, COMMAND_UNLINK, 1, b, "b");
    tap_ok(lockfiles_find_effect(world, EFFECT_GRANTED, 0) != NULL &&
               lockfiles_look(world, "b").links == 1 && lockfiles_reads(world, "b", "") &&
               lockfiles_look(world, "b").inode != lockfiles_look(world, "c").inode,
           "and gets it as a file of its own");
    tap_ok(lockfiles_look(world, "c").links == 1 && lockfiles_reads(world, "c", "tne"),
           "the last name keeps all");
    lockfiles_act(world, COMMAND_UNLINK, 1, c, "c");
    lockfiles_release(world, 2, 9);
    tap_ok(lockfiles_is_empty(world), "and all is gone with it");

    int64_t s = lockfiles_symlink(world, 1, "t", "s");
    tap_ok(lockfiles_link(world, 1, s, "s", "s2") > s &&
               lockfiles_look(world, "s2").type == FILE_SYMLINK,
           "a symbolic link may have two names");
    int64_t d = lockfiles_mkdir(world, 1, "d");
    tap_equal(lockfiles_link(world, 1, d, "d", "d2"), -EPERM, "a directory not: EPERM");
    lockfiles_close(world);
}

/* Row 16: a rename that claims is given up, and commits. */
static void test_renames(void)
{
    struct lockfiles *world = lockfiles_open();
    int64_t old = lockfiles_create(world, 1, "f.lock", 3);
    lockfiles_lock(world, 1, "f.lock", 3, CLAIM_FLOCK, false);
    lockfiles_lock(world, 2, "f.lock", 9, CLAIM_FLOCK, true);
    int64_t moved = lockfiles_rename(world, 1, old, "f.lock", "f");
    tap_ok(lockfiles_look(world, "f").create_handle == 3 &&
               lockfiles_look(world, "f").claims_count == 1,
           "who has a file open has it after a rename; a flock ends");
    tap_ok(lockfiles_find_effect(world, EFFECT_GRANTED, 0) &&
               lockfiles_find_effect(world, EFFECT_GRANTED, 0)->token > (uint64_t)moved,
           "who waited for the old name gets it");
    tap_equal(lockfiles_write_open(world, 1, 3, "on"), 0, "writing goes on");
    tap_ok(lockfiles_reads(world, "f", "on") && lockfiles_reads(world, "f.lock", ""),
           "to the renamed file");
    lockfiles_release(world, 1, 3);
    tap_ok(lockfiles_is_there(world, "f"), "and closing leaves it");
    lockfiles_release(world, 2, 9);

    old = lockfiles_create(world, 1, "g.lock", 4);
    moved = lockfiles_rename(world, 1, old, "g.lock", "g");
    uint64_t seq = world->seqs[1];
    tap_equal(lockfiles_cancel(world, 1, seq + 100, "g"), 0, "giving up another command");
    tap_ok(lockfiles_is_there(world, "g"), "ends nothing");
    tap_equal(lockfiles_cancel(world, 2, seq, "g"), 0, "nor does another node");
    tap_ok(lockfiles_is_there(world, "g"), "end it");
    tap_equal(lockfiles_cancel(world, 1, seq, "g"), 0, "16: a rename is given up");
    const struct effect *ended = lockfiles_find_effect(world, EFFECT_ENDED, (uint64_t)moved);
    tap_ok(ended && ended->cause == CAUSE_CANCELLED && !lockfiles_is_there(world, "g"),
           "what it made ends");
    tap_ok(!lockfiles_is_there(world, "g.lock"), "and the old name does not come back");
    tap_ok(lockfiles_create(world, 2, "g", 5) > 0 && lockfiles_create(world, 2, "g.lock", 6) > 0,
           "16: nobody holds either");

    int64_t symlink = lockfiles_symlink(world, 1, "t", "s");
    moved = lockfiles_rename(world, 1, symlink, "s", "s2");
    tap_ok(lockfiles_look(world, "s2").create_handle == lock_table_handle_of((uint64_t)moved) &&
               lockfiles_reads(world, "s2", "t"),
           "a symbolic link is renamed, and is nobody's handle's");
    int64_t directory = lockfiles_mkdir(world, 1, "d");
    lockfiles_within(world, COMMAND_FILE_CREATE, 1, "d", "in");
    lockfiles_rename(world, 1, directory, "d", "d2");
    tap_ok(lock_table_look_up(world->table, lockfiles_look(world, "d2").inode, span_of("in")) &&
               !lockfiles_is_there(world, "d"),
           "a directory with all that is in it");
    lockfiles_close(world);
}

static void test_cancel(void)
{
    struct lockfiles *world = lockfiles_open();
    int64_t a = lockfiles_create(world, 1, "a", 1);
    lockfiles_link(world, 1, a, "a", "b");
    uint64_t link = world->seqs[1];
    lockfiles_symlink(world, 1, "t", "s");
    uint64_t symlink = world->seqs[1];
    lockfiles_mkdir(world, 1, "d");
    uint64_t directory = world->seqs[1];
    lockfiles_mkdir(world, 1, "full");
    uint64_t full_seq = world->seqs[1];
    lockfiles_within(world, COMMAND_FILE_CREATE, 1, "full", "in");
    lockfiles_cancel(world, 1, symlink, "b");
    tap_ok(lockfiles_is_there(world, "b") && lockfiles_is_there(world, "s"),
           "another name's command ends nothing");
    lockfiles_cancel(world, 1, link, "b");
    tap_ok(!lockfiles_is_there(world, "b") && lockfiles_look(world, "a").links == 1,
           "a link is given up");
    lockfiles_cancel(world, 1, symlink, "s");
    tap_ok(!lockfiles_is_there(world, "s"), "a symlink");
    lockfiles_cancel(world, 1, directory, "d");
    tap_ok(!lockfiles_is_there(world, "d"), "a mkdir");
    lockfiles_cancel(world, 1, full_seq, "full");
    tap_ok(!lockfiles_is_there(world, "full"), "and one with files: else it would be nobody's");
    lockfiles_cancel(world, 1, link, "b");
    lockfiles_cancel(world, 1, 0, "a");
    tap_ok(lockfiles_is_there(world, "a"), "but nothing else");
    lockfiles_close(world);
}

/* Its node goes on after a restart, or loses all. */
static void test_incarnations(void)
{
    struct lockfiles *world = lockfiles_open();
    int64_t a = lockfiles_create(world, 1, "a", 1);
    int64_t b = lockfiles_link(world, 1, a, "a", "b");
    uint64_t seq = world->seqs[1];
    int64_t d = lockfiles_mkdir(world, 1, "d");
    lockfiles_within(world, COMMAND_FILE_CREATE, 1, "d", "in");
    lockfiles_symlink(world, 1, "t", "s");
    tap_equal(lockfiles_start(world, 1, true), 0, "the daemon starts anew, and goes on");
    tap_ok(lockfiles_find_effect(world, EFFECT_SURVIVED, (uint64_t)b) &&
               lockfiles_find_effect(world, EFFECT_SURVIVED, (uint64_t)d),
           "with each of its claims");
    tap_ok(lockfiles_look(world, "a").links == 2 &&
               lock_table_look_up(world->table, lockfiles_look(world, "d").inode, span_of("in")) &&
               lockfiles_reads(world, "s", "t"),
           "which are as they were");
    while (world->seqs[1] < seq)
        lockfiles_act(world, COMMAND_TOUCH, 1, 0, "none");
    lockfiles_cancel(world, 1, seq, "b");
    tap_ok(lockfiles_is_there(world, "b"), "no number of a new command finds an old claim");
    tap_equal(lockfiles_within(world, COMMAND_FILE_CREATE, 1, "d", "more"), 0, "files are made");
    tap_equal(lockfiles_act(world, COMMAND_UNLINK, 1, a, "a"), 0, "and claims end");
    tap_ok(lockfiles_look(world, "b").links == 1, "one by one");
    const uint64_t older = world->incarnations[1];
    tap_equal(lockfiles_start(world, 1, false), 0, "the daemon starts anew, and does not go on");
    tap_ok(lockfiles_is_there(world, "b"), "an earlier survivor stays, since it may be promised");
    struct claim_view left;
    while (lock_table_next_claim_of(world->table, 1, older, 0, &left) &&
           lockfiles_apply(world, (struct command){.type = COMMAND_EXPIRE_CLAIM,
                                                   .of_node = 1,
                                                   .of_incarnation = older,
                                                   .token = left.token})
                   .error == 0)
        continue;
    tap_ok(lockfiles_is_empty(world), "all is gone when the leases have run out");

    d = lockfiles_mkdir(world, 2, "d");
    a = lockfiles_create(world, 2, "a", 1);
    lockfiles_apply(world, (struct command){.type = COMMAND_FORCE, .name = span_of("d")});
    lockfiles_apply(world, (struct command){.type = COMMAND_FORCE, .name = span_of("a")});
    tap_equal(lockfiles_within(world, COMMAND_FILE_CREATE, 2, "d", "in"), -ESTALE,
              "in what is revoked: ESTALE");
    tap_equal(lockfiles_link(world, 2, a, "a", "b"), -ESTALE, "no link to it");
    tap_equal(lockfiles_rename(world, 2, a, "a", "b"), -ESTALE, "nor another name for it");
    tap_equal(lockfiles_mkdir(world, 1, "d"), -EEXIST, "held it is until its node says so");
    tap_equal(lockfiles_act(world, COMMAND_RMDIR, 2, d, "d"), 0, "or gives it back");
    tap_ok(lockfiles_mkdir(world, 1, "d") > 0, "then others get it");
    lockfiles_close(world);
}

int main(void)
{
    test_link_programs();
    test_mkdir_programs();
    test_rename_programs();
    test_other_programs();
    test_elsewhere();
    test_links();
    test_renames();
    test_cancel();
    test_incarnations();
    return tap_done();
}
