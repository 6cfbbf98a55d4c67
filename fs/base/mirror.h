/*
 * A mirror keeps a copy of data structures in an image: memory that outlives the process. Pure.
 *
 * The program works on its own memory. mirror_commit() copies what has changed, as one transaction
 * with an undo log: if the process dies in the middle of it, mirror_recover() returns the image to
 * the commit before. slab_at() and the indexes mark the items that they give out, so code that uses
 * them need not know of the mirror. It must not keep a pointer to an item across a commit, and
 * nothing that is mirrored may contain a pointer.
 *
 * The image names each value and each member of an item. So another build can load the image even
 * if that build orders the members differently or has more of them, which are then zero. A build
 * refuses an image with a name that it does not know.
 */
#ifndef FS_BASE_MIRROR_H
#define FS_BASE_MIRROR_H

#include "memory.h"

struct mirror;
struct mirror_image;

/* `memory` has mirror_size() bytes, and is zeroed. */
size_t mirror_size(void);
struct mirror *mirror_init(void *memory);

/* What is mirrored. All of it is added before any of the later functions is called. */

/* A member of an item. A list of them ends with a NULL name. */
struct mirror_member {
    const char *name;
    uint32_t offset;
    uint32_t bytes;
};

/* Defines such a list, `name`, in a function. LIST(X, T) calls X(T, member) for each member of the
 * type, in their order. The compiler warns of a missing initializer if it leaves one out. */
#define MIRROR_MEMBERS(name, type, LIST)                                                           \
    static const struct mirror_member name[] = {LIST(MIRROR_MEMBER, type){NULL, 0, 0}};            \
    (void)sizeof((type){LIST(MIRROR__INITIALIZER, type)})
#define MIRROR_MEMBER(type, member)       {#member, offsetof(type, member), sizeof(((type *)0)->member)},
#define MIRROR__INITIALIZER(type, member) ((type *)0)->member,

/* A value of 1, 4 or 8 bytes. Its name consists of `scope` and `name`. */
void mirror_add_value(struct mirror *mirror, const char *scope, const char *name, void *value,
                      size_t bytes);
#define MIRROR_VALUE(mirror, scope, owner, member)                                                 \
    mirror_add_value(mirror, scope, #member, &(owner)->member, sizeof((owner)->member))

/* An array that is still zeroed. Its owner calls mirror_mark() for each item that it changes. The
 * size of an item is a multiple of 8. If `members` is NULL, an item is just bytes. */
struct mirror_array *mirror_add_array(struct mirror *mirror, const char *name, void *items,
                                      size_t item_bytes, uint32_t count,
                                      const struct mirror_member *members);
void mirror_add_slab(struct mirror *mirror, const char *name, struct slab *slab,
                     const struct mirror_member *members);
/* Calls mirror_add_slab() for items of `type`. LIST names their members, as for MIRROR_MEMBERS. */
#define MIRROR_SLAB(mirror, name, slab, type, LIST)                                                \
    do {                                                                                           \
        MIRROR_MEMBERS(members, type, LIST);                                                       \
        mirror_add_slab(mirror, name, slab, members);                                              \
    } while (0)
void mirror_add_index(struct mirror *mirror, const char *name, struct index *index);
/* A number on which the meaning of the contents depends. An image that was written with another
 * one is refused. */
void mirror_add_constant(struct mirror *mirror, uint64_t number);

/* Writing */

/* The size of an image. Most of it is never touched. */
size_t mirror_image_size(const struct mirror *mirror);
/* Copies all changes to the image. Each call must pass the same image, which is zeroed at first.
 * The image is valid when the first commit has returned. A commit of more than
 * LIMIT_MIRROR_UNDO_WORDS makes it invalid until it returns. */
void mirror_commit(struct mirror *mirror, struct mirror_image *image);
/* For tests: `wrote` is called after each single write to a valid image, and need not return. */
void mirror_observe(struct mirror *mirror, void (*wrote)(void *context), void *context);

/* Reading the image of another process, which has `size` bytes */

/* Whether this build knows every name in the image. The other process may still be running. */
bool mirror_can_load(const struct mirror *mirror, const struct mirror_image *image, size_t size);
/* Undoes an unfinished commit. Returns false if the image is invalid or damaged. */
bool mirror_recover(struct mirror_image *image, size_t size);
/* Returns one value, or 0 if the image lacks it. mirror_can_load() and mirror_recover() must have
 * returned true. */
uint64_t mirror_peek(const struct mirror_image *image, const char *scope, const char *name);
/* Replaces all that is mirrored. Call this before the first commit, after mirror_can_load() and
 * mirror_recover() have returned true. */
void mirror_load(struct mirror *mirror, const struct mirror_image *image);

#endif
