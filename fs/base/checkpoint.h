/*
 * A checkpoint keeps a copy of data structures in an "image": memory that outlives the process. In
 * a live restart, the new worker loads the image and continues where the old one stopped.
 *
 * The program works on its own memory, and checkpoint_commit() copies the changes to the image as
 * one transaction with an undo log. If the process dies during a commit, checkpoint_recover() rolls
 * the image back to the previous commit. slab_at() and the indexes mark every item that they return
 * as dirty, so their users need not know about the checkpoint. However, they must not keep a
 * pointer to an item across a commit, and checkpointed data must not contain pointers.
 *
 * The image records the name of each value and each struct member. A different build can therefore
 * load it even if that build orders the members differently or has additional ones, which start as
 * zero. A build refuses an image that contains a name unknown to it.
 */
#ifndef FS_BASE_CHECKPOINT_H
#define FS_BASE_CHECKPOINT_H

#include "memory.h"

struct checkpoint;
struct checkpoint_image;

/* checkpoint_init() creates a checkpoint in `memory`, which must be zeroed. checkpoint_size()
 * returns the number of bytes that it needs. */
size_t checkpoint_size(void);
struct checkpoint *checkpoint_init(void *memory);

/* Registering data. Register everything before writing or reading an image. */

/* Describes one struct member of an array's items. A list of these ends with a NULL name. */
struct checkpoint_member {
    const char *name;
    uint32_t offset;
    uint32_t bytes;
};

/* Defines a list of members called `name`, inside a function. LIST(X, T) must expand to X(T,
 * member) for each member of the type, in order. If it omits one, the compiler warns about a
 * missing initializer. */
#define CHECKPOINT_MEMBERS(name, type, LIST)                                                       \
    static const struct checkpoint_member name[] = {LIST(CHECKPOINT_MEMBER, type){NULL, 0, 0}};    \
    (void)sizeof((type){LIST(CHECKPOINT__INITIALIZER, type)})
#define CHECKPOINT_MEMBER(type, member)                                                            \
    {#member, offsetof(type, member), sizeof(((type *)0)->member)},
#define CHECKPOINT__INITIALIZER(type, member) ((type *)0)->member,

/* Registers a single value of 1, 4 or 8 bytes. `scope` and `name` together identify it in the
 * image. */
void checkpoint_add_value(struct checkpoint *checkpoint, const char *scope, const char *name,
                          void *value, size_t bytes);
#define CHECKPOINT_VALUE(checkpoint, scope, owner, member)                                         \
    checkpoint_add_value(checkpoint, scope, #member, &(owner)->member, sizeof((owner)->member))

/* Registers an array, which must still be zeroed. Its owner must call checkpoint_mark() for each
 * item that it changes. `item_bytes` must be a multiple of 8. If `members` is NULL, items are
 * copied as opaque bytes. */
struct checkpoint_array *checkpoint_add_array(struct checkpoint *checkpoint, const char *name,
                                              void *items, size_t item_bytes, uint32_t count,
                                              const struct checkpoint_member *members);
void checkpoint_add_slab(struct checkpoint *checkpoint, const char *name, struct slab *slab,
                         const struct checkpoint_member *members);
/* Calls checkpoint_add_slab() for items of `type`. LIST names their members, as for
 * CHECKPOINT_MEMBERS. */
#define CHECKPOINT_SLAB(checkpoint, name, slab, type, LIST)                                        \
    do {                                                                                           \
        CHECKPOINT_MEMBERS(members, type, LIST);                                                   \
        checkpoint_add_slab(checkpoint, name, slab, members);                                      \
    } while (0)
void checkpoint_add_index(struct checkpoint *checkpoint, const char *name, struct index *index);
/* Registers a constant on which the meaning of the data depends. An image that was written with a
 * different value is refused. */
void checkpoint_add_constant(struct checkpoint *checkpoint, uint64_t number);

/* Writing an image */

/* The size of an image. Most of it is never touched. */
size_t checkpoint_image_size(const struct checkpoint *checkpoint);
/* Copies all changes to the image. Every call must pass the same image, which is initially zeroed
 * and becomes valid when the first commit returns. A commit that changes more than
 * LIMIT_CHECKPOINT_UNDO_WORDS words cannot be undone, so the image is invalid until that commit has
 * finished. */
void checkpoint_commit(struct checkpoint *checkpoint, struct checkpoint_image *image);
/* For tests: `wrote` is called after each single write to a valid image, and need not return. */
void checkpoint_observe(struct checkpoint *checkpoint, void (*wrote)(void *context), void *context);

/* Reading another process's image. `size` is the size of that image in bytes. */

/* Whether this build knows the name of every field in the image. The process that writes the image
 * may still be running. */
bool checkpoint_can_load(const struct checkpoint *checkpoint, const struct checkpoint_image *image,
                         size_t size);
/* Undoes an unfinished commit. Returns false if the image is invalid or damaged. */
bool checkpoint_recover(struct checkpoint_image *image, size_t size);
/* Returns one value, or 0 if the image lacks it. checkpoint_can_load() and checkpoint_recover()
 * must have returned true. */
uint64_t checkpoint_peek(const struct checkpoint_image *image, const char *scope, const char *name);
/* Replaces all registered data with the contents of the image. Call this before the first commit,
 * after checkpoint_can_load() and checkpoint_recover() have returned true. */
void checkpoint_load(struct checkpoint *checkpoint, const struct checkpoint_image *image);

#endif
