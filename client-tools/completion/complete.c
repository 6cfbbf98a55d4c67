/*
 * `lockfs --complete PROGRAM WORD...` tells bash, zsh and fish how the last word of a command line
 * of lockfs or lockfsd can be completed. Each line has a candidate, a tab and a description; or the
 * only line is ":files" or ":commands".
 *
 * The candidates come from --help, so that there is no second list of commands and options.
 */
#include <stdio.h>
#include <string.h>

#include "client-tools/base/tool.h"
#include "client-tools/subcommands.h"

#define NAME_CHARACTERS "abcdefghijklmnopqrstuvwxyz-"

/* Values that --help names only in its sentences. */
static const struct {
    const char *option;
    const char *values;
} known_values[] = {
    {"--release", "close|never"},
    {"--once-per", "minute|hour|day|week|month"},
    {"--uses", "unlimited"},
    {"--valid", "unlimited"},
};

struct completion {
    const char *current;  /* the word that is being typed */
    const char *previous; /* the one before it */
    const char *command;  /* of lockfs; empty if there is none */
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

/* `value` is what follows the option in --help: "FILE", "TIME", "N|unlimited". */
static void offer_values(struct completion *completion, const char *value)
{
    completion->wants_files = strncmp(value, "FILE", 4) == 0 || strncmp(value, "DIR", 3) == 0;
    for (size_t i = 0; i < sizeof known_values / sizeof *known_values; i++)
        if (strcmp(known_values[i].option, completion->previous) == 0)
            value = known_values[i].values;
    do {
        offer(completion, value, strspn(value, NAME_CHARACTERS), "");
        value += strcspn(value, "| ");
    } while (*value++ == '|');
}

/* A line such as "  -w, --timeout TIME     the same", "  run   run a command" or "  ttl=TIME". */
static void read_entry(struct completion *completion, const char *name)
{
    const size_t len = strspn(name, NAME_CHARACTERS "=");
    const char *rest = name + strcspn(name, " ");
    const bool has_value = name[0] == '-' && rest[0] && rest[1] != ' ';
    const char *meaning = has_value ? rest + 1 + strcspn(rest + 1, " ") : rest;

    if (has_value && strlen(completion->previous) == len &&
        strncmp(name, completion->previous, len) == 0)
        offer_values(completion, rest + 1);
    else if ((name[0] == '-') == (completion->current[0] == '-'))
        offer(completion, name, len, meaning + strspn(meaning, " "));
}

/* A line such as "lockfs member [--mount DIR] remove NAME" names a verb of the command. */
static void read_usage(struct completion *completion, const char *usage)
{
    const char *word = strstr(usage, completion->command);

    if (!word || strcmp(completion->previous, completion->command) != 0)
        return;
    word += strlen(completion->command);
    while (strncmp(word, " [", 2) == 0 && strchr(word, ']'))
        word = strchr(word, ']') + 1;
    if (word[0] == ' ' && word[1] != '-')
        offer(completion, word + 1, strspn(word + 1, NAME_CHARACTERS), "");
}

static void read_line(struct completion *completion, const char *line)
{
    const size_t indent = strspn(line, " ");
    const bool is_setting = line[indent + strspn(line + indent, NAME_CHARACTERS)] == '=';
    const bool is_first = strcmp(completion->previous, completion->command) == 0;

    if (strncmp(line, "Usage: ", 7) == 0 || strncmp(line + indent, "lockfs", 6) == 0)
        read_usage(completion, line);
    else if ((indent == 2 || indent == 6) && line[indent] == '-' && strstr(line, "--") == line + 6)
        read_entry(completion, line + 6);
    else if (indent == 2 && (completion->command[0] ? is_setting && !is_first : line[2] != '-'))
        read_entry(completion, line + 2);
}

static void read_help(struct completion *completion, const char *program)
{
    char line[256];

    if (completion->command[strspn(completion->command, NAME_CHARACTERS)])
        return;
    snprintf(line, sizeof line, "%s %.32s --help 2>/dev/null", program, completion->command);
    FILE *help = popen(line, "re"); // NOLINT(cert-env33-c): the command has letters only
    if (!help)
        return;
    while (fgets(line, sizeof line, help)) {
        line[strcspn(line, "\n")] = '\0';
        read_line(completion, line);
    }
    pclose(help);
}

int complete_main(int count, char *words[])
{
    if (count < 2)
        return usage_error("lockfs");
    for (int i = 1; i < count - 1; i++) {
        if (strcmp(words[i], "--") == 0) {
            puts(i == count - 2 ? ":commands" : ":files");
            return finish_output();
        }
    }
    const bool is_daemon = strcmp(basename(words[0]), "lockfsd") == 0;
    struct completion completion = {
        .current = words[count - 1],
        .previous = words[count - 2],
        .command = is_daemon || count == 2 ? "" : words[1],
        .wants_files = is_daemon || (count > 2 && strcmp(words[1], "member") != 0),
    };
    read_help(&completion, is_daemon ? "lockfsd" : "lockfs");
    if (completion.wants_files && !completion.has_offered)
        puts(":files");
    return finish_output();
}
