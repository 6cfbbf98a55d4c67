/* Looks up the files of client-tools/web/page/, which are embedded in the web server. */
#ifndef PAGE_FILES_H
#define PAGE_FILES_H

struct page_file {
    const char *name; /* the name in the URL; empty for the page itself */
    const char *type;
    const char *text;
};

/* Returns the embedded file called `name`, or NULL if there is none. */
const struct page_file *page_file_find(const char *name);

#endif
