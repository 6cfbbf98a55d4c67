/* Embeds the HTML, CSS and JavaScript of the web page in the program. */
#include "page_files.h"

#include <string.h>

/* Has the assembler include `file` as a NUL-terminated string called `symbol`. */
// NOLINTBEGIN(bugprone-macro-parentheses): the argument is a name that is declared
#define EMBED(symbol, file)                                                                        \
    __asm__(".pushsection .rodata\n.globl " #symbol "\n" #symbol                                   \
            ":\n.incbin \"client-tools/web/page/" file "\"\n.byte 0\n.popsection");                \
    extern const char symbol[] __attribute__((visibility("hidden")))
// NOLINTEND(bugprone-macro-parentheses)

EMBED(page_index, "index.html");
EMBED(page_style, "style.css");
EMBED(page_icon, "icon.svg");
EMBED(page_main, "main.js");
EMBED(page_feed, "feed.js");
EMBED(page_model, "model.js");
EMBED(page_health, "health.js");
EMBED(page_tables, "tables.js");
EMBED(page_timeline, "timeline.js");
EMBED(page_elements, "elements.js");

#define SCRIPT "text/javascript; charset=utf-8"

static const struct page_file files[] = {
    {"", "text/html; charset=utf-8", page_index},
    {"style.css", "text/css; charset=utf-8", page_style},
    {"icon.svg", "image/svg+xml", page_icon},
    {"main.js", SCRIPT, page_main},
    {"feed.js", SCRIPT, page_feed},
    {"model.js", SCRIPT, page_model},
    {"health.js", SCRIPT, page_health},
    {"tables.js", SCRIPT, page_tables},
    {"timeline.js", SCRIPT, page_timeline},
    {"elements.js", SCRIPT, page_elements},
};

const struct page_file *page_file_find(const char *name)
{
    for (size_t i = 0; i < sizeof files / sizeof *files; i++) {
        if (strcmp(name, files[i].name) == 0)
            return &files[i];
    }
    return NULL;
}
