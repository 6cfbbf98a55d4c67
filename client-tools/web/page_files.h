/* The files of client-tools/web/page/, which are part of the program. */
#ifndef PAGE_FILES_H
#define PAGE_FILES_H

struct page_file {
    const char *name; /* in the address; the page itself has the empty name */
    const char *type;
    const char *text;
};

/* Returns NULL if no file has this name. */
const struct page_file *page_file_find(const char *name);

#endif
