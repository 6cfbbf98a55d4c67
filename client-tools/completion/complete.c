/*
 * Shell completion. bash, zsh and fish call `lockfs --complete PROGRAM WORD...` to complete the
 * last word of a lockfs or lockfsd command line. Each output line has a candidate, a tab and a
 * description. Alternatively, the single line ":files" or ":commands" asks the shell to complete
 * those itself.
 *
 * The candidates come from the option tables of the subcommands. lockfsd is a separate program, so
 * its options are parsed from its --help.
 */
#include <stdio.h>
#include <string.h>

#include "client-tools/base/tool.h"
#include "client-tools/subcommands.h"
#include "fs/io/os/compat.h"

#define NAME_CHARACTERS "abcdefghijklmnopqrstuvwxyz-"

struct completion {
    const char *current;  /* the word that is being typed */
    const char *previous; /* the word before `current` */
    bool is_first;        /* `current` directly follows the subcommand */
    bool for_cluster;     /* an earlier word is --cluster */
    bool wants_files;
    bool has_offered;
};

static void offer(struct completion *completion, const char *word, size_t len, const char *meaning)
{
    const size_t typed = strlen(completion->current);

    if (len == 0 || typed > len || strncmp(word, completion->current, typed) != 0)
        return;
    printf("%.*s\t%s\n", (int)len, word, meaning);
    completion->has_offered = true;
}

static void offer_rows(struct completion *completion, const struct option_row *rows,
                       const char *dashes)
{
    char word[64];

    for (int i = 0; rows != NULL && i < option_count(rows); i++) {
        if (rows[i].name == NULL || rows[i].help == NULL)
            continue;
        /* A setting and its value are one word, such as "fence=off". */
        const char *value =
            strchr(rows[i].name, '=') != NULL && rows[i].choices != NULL ? rows[i].choices : "";
        do {
            snprintf(word, sizeof word, "%s%s%.*s", dashes, rows[i].name,
                     (int)strspn(value, NAME_CHARACTERS), value);
            offer(completion, word, strlen(word), rows[i].help);
            value += strcspn(value, "|");
        } while (*value++ == '|');
    }
}

/* Offers the values of an option. In a description such as "N|unlimited", the lower-case words are
 * literal values. */
static void offer_values(struct completion *completion, const struct option_row *row)
{
    const char *value = row->choices != NULL ? row->choices : row->value;

    completion->wants_files = strcmp(row->value, "FILE") == 0 || strcmp(row->value, "DIR") == 0 ||
                              strcmp(row->value, "LOCK") == 0;
    do {
        offer(completion, value, strspn(value, NAME_CHARACTERS), "");
        value += strcspn(value, "|");
    } while (*value++ == '|');
}

static void offer_syntax(struct completion *completion, const struct syntax *syntax)
{
    const struct option_row *previous = syntax_find(syntax, completion->previous);

    completion->wants_files = syntax->actions == NULL;
    if (previous != NULL && previous->value != NULL) {
        offer_values(completion, previous);
    } else if (completion->current[0] == '-') {
        offer_rows(completion, syntax->options, "--");
        if (syntax_find(syntax, "--help") == NULL)
            offer(completion, "--help", strlen("--help"), "print the usage, and exit");
    } else if (completion->for_cluster) {
        completion->wants_files = false;
        offer_rows(completion, syntax->cluster_settings, "");
    } else {
        offer_rows(completion, completion->is_first ? syntax->actions : syntax->settings, "");
    }
}

/* Splits a line such as "  -f, --foreground  stay" or "      --ttl TIME  the length" in place. */
static bool parse_option_line(char *line, struct option_row *ret_row)
{
    char *gap = strstr(line, "--") == line + 6 ? strstr(line + 6, "  ") : NULL;

    if (gap == NULL)
        return false;
    gap[0] = gap[strcspn(gap, "\n")] = '\0';
    char *rest = line + 8;
    const char *name = strsep(&rest, " ");
    *ret_row = (struct option_row){name, 0, rest, .help = gap + 1 + strspn(gap + 1, " ")};
    return true;
}

static void offer_daemon(struct completion *completion)
{
    static char lines[SYNTAX_OPTIONS_MAX][128];
    static struct option_row rows[SYNTAX_OPTIONS_MAX + 1];
    FILE *help = popen("lockfsd --help 2>/dev/null", "re"); // NOLINT(cert-env33-c): a fixed text
    size_t count = 0;

    if (help == NULL)
        return;
    while (count < SYNTAX_OPTIONS_MAX && fgets(lines[count], sizeof *lines, help) != NULL)
        count += parse_option_line(lines[count], &rows[count]);
    pclose(help);
    offer_syntax(completion, &(struct syntax){.options = rows});
}

int complete_main(const struct subcommand *subcommands, int count, char *words[])
{
    static const struct option_row own_options[] = {
        {"version", .help = "print the version, and exit"}, {0}};

    if (count < 2)
        return usage_error("lockfs");
    for (int i = 1; i < count - 1; i++) {
        if (strcmp(words[i], "--") == 0) {
            puts(i == count - 2 ? ":commands" : ":files");
            return finish_output();
        }
    }
    struct completion completion = {words[count - 1], words[count - 2], .is_first = count == 3};
    for (int i = 1; i < count - 1; i++)
        completion.for_cluster |= strcmp(words[i], "--cluster") == 0;
    if (strcmp(base_name(words[0]), "lockfsd") == 0) {
        offer_daemon(&completion);
    } else if (count == 2 && completion.current[0] == '-') {
        offer_syntax(&completion, &(struct syntax){.options = own_options});
    } else {
        const bool wants_subcommand = count == 2 || (count == 3 && strcmp(words[1], "help") == 0);
        for (const struct subcommand *each = subcommands; each->name != NULL; each++) {
            if (wants_subcommand && each->summary != NULL)
                offer(&completion, each->name, strlen(each->name), each->summary);
            else if (!wants_subcommand && strcmp(words[1], each->name) == 0)
                offer_syntax(&completion, each->syntax);
        }
    }
    if (completion.wants_files && !completion.has_offered)
        puts(":files");
    return finish_output();
}
