/* ASan records what is poisoned in its shadow memory, which has one byte for every 8 bytes. */
#ifndef FS_IO_OS_SHADOW_H
#define FS_IO_OS_SHADOW_H

/* Returns the address of the shadow byte for `address`. Exists only in builds with ASan. */
char *shadow_of(const void *address);

#endif
