/*
 * The name of a command. See command_name.h.
 *
 * A name such as "sh" or "env" tells an operator nothing, so this file skips shells, interpreters
 * and programs that only start another one. Arguments may hold secrets, and all users can read the
 * name. So only a word that is surely a program or a script is taken; where the syntax is not
 * understood, the name of the outer program stays.
 */
#include "command_name.h"

#include <stdbool.h>
#include <string.h>

#include "fs/base/text.h"

#define DIGITS          "0123456789"
#define NAME_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ_" DIGITS

/* The most bytes of a shell's command string that are parsed, and the most words of each command in
 * it. */
enum { SCRIPT_BYTES = 4096, WORDS_MAX = 64 };

enum kind {
    WRAPPER, /* a command follows its options, its operands and any assignments */
    SHELL,
    INTERPRETER,
};

static const struct starter {
    const char *names;
    const char *flags;  /* its options without a value */
    const char *valued; /* those with one */
    enum kind kind;
    int operands;
} starters[] = {
    {"env", "iv", "uC", WRAPPER, 0},
    {"exec nohup chronic time", "", "", WRAPPER, 0},
    {"nice", DIGITS, "n", WRAPPER, 0},
    {"ionice", "t", "cn", WRAPPER, 0},
    {"setsid", "cfw", "", WRAPPER, 0},
    {"stdbuf", "", "ioe", WRAPPER, 0},
    {"sudo doas", "EHn", "ug", WRAPPER, 0},
    {"timeout", "v", "ks", WRAPPER, 1},
    {"sh bash dash ash ksh zsh", "celuvx", "o", SHELL, 0},
    {"python", "BIOmsu", "", INTERPRETER, 0},
    {"perl ruby php node", "", "", INTERPRETER, 0},
};

/* Whether the first `length` bytes of `word` are one of the words in `list`. */
static bool is_among(const char *word, size_t length, const char *list)
{
    while (*list != '\0') {
        const size_t listed = strcspn(list, " ");
        if (listed == length && strncmp(word, list, length) == 0)
            return true;
        list += listed + (list[listed] == ' ');
    }
    return false;
}

static const char *base_name(const char *path)
{
    const char *slash = strrchr(path, '/');

    return slash != NULL && slash[1] != '\0' ? slash + 1 : path;
}

static const struct starter *find_starter(const char *path)
{
    const char *name = base_name(path);
    size_t length = strlen(name);

    while (length > 0 && strchr(DIGITS ".", name[length - 1]) != NULL)
        length--; /* a version, as in python3.11 */
    for (size_t i = 0; i < sizeof starters / sizeof *starters; i++) {
        if (is_among(name, length, starters[i].names))
            return &starters[i];
    }
    return NULL;
}

static char *const *skip_assignments(char *const *words)
{
    while (*words != NULL && strchr(*words, '=') != NULL)
        words++;
    return words;
}

/* Returns the words behind the options and operands of a starter, or NULL if there are none or an
 * option is unknown. `ret_has_c` tells whether -c was among the options. */
static char *const *skip_options(const struct starter *starter, char *const *words, bool *ret_has_c)
{
    *ret_has_c = false;
    while (*words != NULL && (**words == '-' || **words == '+')) {
        const char *letters = *words++ + 1;
        if (strcmp(letters, "-") == 0)
            break;
        const char *rest = letters + strspn(letters, starter->flags);
        if (*letters == '\0' || (*rest != '\0' && strchr(starter->valued, *rest) == NULL))
            return NULL;
        *ret_has_c = *ret_has_c || memchr(letters, 'c', (size_t)(rest - letters)) != NULL;
        if (*rest != '\0' && rest[1] == '\0' && *words != NULL)
            words++;
    }
    for (int i = 0; i < starter->operands && *words != NULL; i++)
        words++;
    if (starter->kind == WRAPPER)
        words = skip_assignments(words);
    return *words != NULL && **words != '-' ? words : NULL;
}

/* Returns the word that names a command. If that is a shell with a command string, `ret_script` is
 * this string, else NULL. */
static const char *find_program(char *const *words, const char **ret_script)
{
    const struct starter *starter;
    char *const *inner;
    bool has_c;

    *ret_script = NULL;
    while ((starter = find_starter(*words)) != NULL &&
           (inner = skip_options(starter, words + 1, &has_c)) != NULL) {
        if (starter->kind == SHELL && has_c) {
            *ret_script = *inner;
            break;
        }
        words = inner;
        if (starter->kind != WRAPPER)
            break;
    }
    return *words;
}

/* The command string of a shell */

struct script {
    const char *rest; /* NULL: what follows is not understood */
    struct text unquoted;
};

/* Whether a construct begins here whose end only a shell can find. */
static bool is_intricate(const char *at, char quote)
{
    if (quote == '\'')
        return false;
    if (at[0] == '$' && at[1] == '{')
        return at[2 + strspn(at + 2, NAME_CHARACTERS)] != '}';
    if (at[0] == '`' || (at[0] == '$' && at[1] != '\0' && strchr("(['", at[1]) != NULL))
        return true;
    return quote == '\0' && (strchr("()#", at[0]) != NULL || strncmp(at, "<<", 2) == 0);
}

/* Returns the next word of the present command without its quotes, or NULL at its end. */
static char *take_word(struct script *script)
{
    struct text *out = &script->unquoted;
    char *word = out->data + out->len;
    const char *const begin = script->rest + strspn(script->rest, " \t");
    const char *at = begin;
    char quote = '\0';

    for (; *at != '\0' && (quote != '\0' || strchr(" \t\n;&|", *at) == NULL); at++) {
        if (is_intricate(at, quote) || out->size - out->len < 3) {
            script->rest = NULL;
            return NULL;
        }
        if (quote == '\0' && (*at == '\'' || *at == '"')) {
            quote = *at;
        } else if (*at == quote) {
            quote = '\0';
        } else {
            /* As in 2>&1, the character behind < or > may be no separator. */
            const bool redirects = strchr("<>", at[0]) != NULL && strspn(at + 1, "&|") > 0;
            at += *at == '\\' && quote != '\'' && at[1] != '\0';
            text_add(out, (struct span){at, 1});
            at += redirects;
        }
    }
    script->rest = at;
    if (at == begin)
        return NULL;
    text_add(out, (struct span){"", 1});
    return word;
}

/* Takes the words of the next command. `ret_words` has room for WORDS_MAX and a NULL. */
static void take_command(struct script *script, char **ret_words)
{
    size_t count = 0;

    script->rest += strspn(script->rest, " \t\n;&|");
    while (count < WORDS_MAX && (ret_words[count] = take_word(script)) != NULL)
        count++;
    ret_words[count] = NULL;
    if (count == WORDS_MAX)
        script->rest = NULL;
}

/* Returns the first command that does more than prepare for another one, or else the first of all.
 * NULL: none was found. The result lies in `buffer`, which has SCRIPT_BYTES. */
static const char *find_in_script(const char *text, char *buffer)
{
    static const char preparations[] = "cd set export umask ulimit trap . source echo printf sleep "
                                       "test [ mkdir";
    static const char keywords[] = "if for while until case select function { [[ !";
    struct script script = {text, {buffer, SCRIPT_BYTES, 0}};
    const char *first = NULL;

    while (script.rest != NULL && *script.rest != '\0') {
        char *words[WORDS_MAX + 1];
        const char *inner_script;
        take_command(&script, words);
        char *const *command = skip_assignments(words);
        if (*command == NULL)
            continue;
        const char *name = find_program(command, &inner_script);
        if (strpbrk(name, "<> \t\n") != NULL || is_among(name, strlen(name), keywords))
            return NULL;
        if (!is_among(name, strlen(name), preparations))
            return name;
        first = first != NULL ? first : name;
    }
    return script.rest != NULL ? first : NULL;
}

void command_name(char *const *words, char *ret_name, size_t size)
{
    char buffer[SCRIPT_BYTES];
    const char *script;
    const char *name = find_program(words, &script);
    const char *inner = script != NULL ? find_in_script(script, buffer) : NULL;
    size_t used = 0;

    name = base_name(inner != NULL ? inner : name);
    while (*name != '\0') {
        uint32_t character;
        const size_t length = text_utf8_length(name, &character);
        const bool is_plain = length > 0 && !text_is_control(character);
        const size_t taken = is_plain ? length : 1;
        if (used + taken >= size)
            break;
        memcpy(ret_name + used, is_plain ? name : "?", taken);
        used += taken;
        name += length > 0 ? length : 1;
    }
    ret_name[used] = '\0';
}
