/* Parses a subcommand's options and prints its --help, both from its table of options. */
#include "syntax.h"

#include <assert.h>
#include <getopt.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>

#include "tool.h"

#define HELP_COLUMNS 80
/* getopt_long() returns this + N for the long option in row N. */
#define FIRST_CODE (UCHAR_MAX + 1)

bool option_take_flag(const char *option, const char *value, void *target)
{
    (void)option, (void)value;
    *(bool *)target = true;
    return true;
}

bool option_take_string(const char *option, const char *value, void *target)
{
    (void)option;
    *(const char **)target = value;
    return true;
}

bool option_take_duration(const char *option, const char *value, void *target)
{
    return parse_duration(option, value, target);
}

bool option_take_path(const char *option, const char *value, void *target)
{
    return snprintf(target, PATH_MAX, "%s", value) < PATH_MAX ||
           option_refuse(option, value, "is too long");
}

bool option_refuse(const char *option, const char *value, const char *why)
{
    print_message("%s: '%.80s' %s", option, value, why);
    return false;
}

bool option_apply(const struct option_row *row, const char *value, void *target)
{
    char option[64] = {'-', row->letter};

    if (row->name != NULL)
        snprintf(option, sizeof option, "--%s", row->name);
    return row->take == NULL || row->take(option, value, (char *)target + row->offset);
}

int option_count(const struct option_row *rows)
{
    int count = 0;

    while (rows != NULL && (rows[count].name != NULL || rows[count].letter != 0))
        count++;
    assert(count <= SYNTAX_OPTIONS_MAX);
    return count;
}

const struct option_row *syntax_find(const struct syntax *syntax, const char *option)
{
    for (int i = 0; i < option_count(syntax->options) && option[0] == '-' && option[1] != '\0';
         i++) {
        const struct option_row *row = &syntax->options[i];
        if (option[1] == '-' ? row->name != NULL && strcmp(option + 2, row->name) == 0
                             : option[1] == row->letter && option[2] == '\0')
            return row;
    }
    return NULL;
}

/* Writes the left column of --help, such as "  -w, --timeout TIME", and returns its length. */
static int spell(const struct option_row *row, bool is_option, char *ret_text, size_t size)
{
    const char *name = row->name != NULL ? row->name : "";
    const char *value = row->value != NULL ? row->value : "";
    const char *blank = value[0] != '\0' && strchr(name, '=') == NULL ? " " : "";

    if (!is_option)
        return snprintf(ret_text, size, "  %s%s%s", name, blank, value);
    if (row->letter == 0)
        return snprintf(ret_text, size, "      --%s%s%s", name, blank, value);
    return snprintf(ret_text, size, "  -%c%s%s%s%s", row->letter, name[0] != '\0' ? ", --" : "",
                    name, blank, value);
}

static void print_wrapped(const char *left, int indent, const char *text)
{
    const size_t room = (size_t)(HELP_COLUMNS - indent);

    for (; *text != '\0'; left = "") {
        const char *blank = strlen(text) > room ? memrchr(text, ' ', room + 1) : NULL;
        const size_t length = blank != NULL ? (size_t)(blank - text) : strlen(text);
        printf("%-*s%.*s\n", indent, left, (int)length, text);
        text += length + strspn(text + length, " ");
    }
}

static void print_rows(const struct option_row *rows, bool are_options)
{
    char left[HELP_COLUMNS];
    int widest = 0;

    if (rows == NULL)
        return;
    for (int i = 0; i < option_count(rows); i++) {
        if (rows[i].help != NULL)
            widest = MAX(widest, spell(&rows[i], are_options, NULL, 0));
    }
    if (widest > 0)
        putchar('\n');
    for (int i = 0; i < option_count(rows); i++) {
        spell(&rows[i], are_options, left, sizeof left);
        if (rows[i].heading != NULL)
            puts(rows[i].heading);
        if (rows[i].help != NULL)
            print_wrapped(left, widest + 2, rows[i].help);
    }
}

int syntax_print_help(const struct syntax *syntax)
{
    fputs(syntax->usage, stdout);
    print_rows(syntax->actions, false);
    if (syntax->settings != NULL)
        fputs("\nSettings of a directory:", stdout);
    print_rows(syntax->settings, false);
    if (syntax->cluster_settings != NULL)
        fputs("\nSettings of the cluster:", stdout);
    print_rows(syntax->cluster_settings, false);
    print_rows(syntax->options, true);
    printf("\n%s", syntax->notes);
    return finish_output();
}

int syntax_parse(const struct syntax *syntax, int argc, char *argv[], void *target)
{
    struct option names[SYNTAX_OPTIONS_MAX + 2] = {{"help", no_argument, NULL, 'h'}};
    char letters[2 * SYNTAX_OPTIONS_MAX + 3] = "+h";
    size_t name_count = 1, letter_count = 2;
    int code;

    for (int i = 0; i < option_count(syntax->options); i++) {
        const struct option_row *row = &syntax->options[i];
        if (row->name != NULL)
            names[name_count++] = (struct option){
                row->name, row->value ? required_argument : no_argument, NULL, FIRST_CODE + i};
        if (row->letter != 0)
            letters[letter_count++] = row->letter;
        if (row->letter != 0 && row->value != NULL)
            letters[letter_count++] = ':';
    }
    while ((code = getopt_long(argc, argv, syntax->options_come_first ? letters : letters + 1,
                               names, NULL)) != -1) {
        if (code == 'h')
            return syntax_print_help(syntax);
        const struct option_row *row = code >= FIRST_CODE
                                           ? &syntax->options[code - FIRST_CODE]
                                           : syntax_find(syntax, (char[]){'-', (char)code, '\0'});
        if (row == NULL || !option_apply(row, row->value != NULL ? optarg : NULL, target))
            return usage_error(argv[0]);
    }
    if (syntax->argument != NULL && optind + 1 < argc)
        return refuse_usage(argv[0], "too many arguments: give only one %s", syntax->argument);
    if (syntax->argument != NULL && optind == argc && !syntax->argument_is_optional)
        return refuse_usage(argv[0], "the %s is missing", syntax->argument);
    return -1;
}
