/* What each system call means for names, open files and ordinary files. */
#ifndef FS_OPERATIONS_H
#define FS_OPERATIONS_H

#include "fs/control/control.h"

/* operations/ordinary_files.c */
/* Whether a request is served here. Locks and the closing of files are not. */
bool requests__is_ordinary(const struct requests *requests, const struct node_request *request);
int requests__serve_ordinary(struct requests *requests, const struct node_request *request);
/* Whether such a request must wait for a linearizable read. */
bool requests__ordinary_needs_leader(const struct requests *requests,
                                     const struct node_request *request);

/* operations/ordinary_changes.c */
int requests__change_ordinary(struct requests *requests, const struct node_request *request,
                              uint64_t id);
void requests__break_lockfile(struct requests *requests, const struct node_request *request,
                              uint64_t lock);
void requests__ordinary_applied(struct requests *requests, const struct command *command,
                                const struct command_result *result, uint32_t slot);

/* operations/file_operations.c */
void requests__create(struct requests *requests, const struct node_request *request);
void requests__open(struct requests *requests, const struct node_request *request);
void requests__read(struct requests *requests, const struct node_request *request);
void requests__write(struct requests *requests, const struct node_request *request);
void requests__release(struct requests *requests, const struct node_request *request);
void requests__flock(struct requests *requests, const struct node_request *request);
void requests__setlk(struct requests *requests, const struct node_request *request);
void requests__getlk(struct requests *requests, const struct node_request *request);
void requests__ioctl(struct requests *requests, const struct node_request *request);
void requests__poll(struct requests *requests, const struct node_request *request);

/* operations/name_operations.c */
void requests__lookup(struct requests *requests, const struct node_request *request);
void requests__getattr(struct requests *requests, const struct node_request *request);
void requests__setattr(struct requests *requests, const struct node_request *request);
void requests__mkdir(struct requests *requests, const struct node_request *request);
void requests__rmdir(struct requests *requests, const struct node_request *request);
void requests__unlink(struct requests *requests, const struct node_request *request);
void requests__rename(struct requests *requests, const struct node_request *request);
void requests__make_other(struct requests *requests, const struct node_request *request);
void requests__readdir(struct requests *requests, const struct node_request *request);
/* Sets entry `at` of the reply to a READDIR. */
void requests__add_dirent(struct requests *requests, size_t at, struct span name, uint64_t ino,
                          enum node_file_type type, uint64_t next);
/* Entries with this id or a higher one were made after the listing began. */
uint64_t requests__end_of_list(const struct requests *requests, const struct node_request *request);
void requests__statfs(struct requests *requests, const struct node_request *request);

/* operations/liblockfile.c */
/* Is called for each request on the ordinary file or directory `id`. */
void requests__watch_liblockfile(struct requests *requests, const struct node_request *request,
                                 uint64_t id);
/* The only inode that a process may unlink in a directory; 0: any. */
uint64_t requests__only_inode_to_unlink(struct requests *requests, const struct process *process,
                                        uint64_t directory);
/* If these programs cannot remove a lockfile that they take for stale, they end and leave their
 * temporary file. This removes it. */
void requests__clean_up_for_liblockfile(struct requests *requests, const struct request *refused);

/* operations/xattr.c */
void requests__getxattr(struct requests *requests, const struct node_request *request);
void requests__listxattr(struct requests *requests, const struct node_request *request);

#endif
