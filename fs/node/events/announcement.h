/*
 * The protocol between the node and the announcer (rule C32).
 *
 * The kernel sends inotify(7) events only for system calls on this machine. When a file is removed
 * or renamed in another way, for example by another node, a process called the announcer repeats
 * the operation here, so that the kernel notifies the file's watchers.
 *
 * During such an announcement the file has a second name in a private directory, and the announcer
 * operates on that name. The name consists of a letter for the kind of announcement and the file's
 * inode number, for example "r42".
 */
#ifndef FS_NODE_EVENTS_ANNOUNCEMENT_H
#define FS_NODE_EVENTS_ANNOUNCEMENT_H

#include "fs/base/text.h"

/* The name and st_ino of the announcer's directory. It is in `.lockfs`, but does not appear in
 * listings. */
#define ANNOUNCER_DIRECTORY     "announcer"
#define ANNOUNCER_DIRECTORY_INO (UINT64_C(1) << 62) /* beyond all other inode numbers */

/* What the announcer does with the second name, and which inotify events result. */
enum announcement_kind {
    ANNOUNCE_NOTHING = 0,
    ANNOUNCE_REMOVAL = 'r',   /* unlink it: IN_ATTRIB and IN_DELETE_SELF */
    ANNOUNCE_LINKS = 'l',     /* link it: IN_ATTRIB */
    ANNOUNCE_MOVE = 'm',      /* rename it: IN_MOVE_SELF */
    ANNOUNCE_DIRECTORY = 'd', /* look the name up, and get a link count of 0: IN_DELETE_SELF */
    /* Not an announcement. The announcer looks up a name of this kind to confirm an
     * ANNOUNCE_DIRECTORY. */
    ANNOUNCE_DONE = 'x',
};

struct announcement {
    char name[1 + TEXT_NUMBER_BYTES + 1]; /* NUL-terminated */
};

#endif
