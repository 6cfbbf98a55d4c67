/* lockfs member: shows the members of the cluster, and changes them. */
#include <errno.h>
#include <fcntl.h>
#include <getopt.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "fs/base/limits.h"
#include "tool.h"

static const char help[] =
    "Usage: lockfs member [options]                     list the members\n"
    "       lockfs member [options] add                 invite a new machine\n"
    "       lockfs member [options] replace NAME        invite one in place of NAME\n"
    "       lockfs member [options] remove NAME         when its claims have ended\n"
    "       lockfs member [options] lead NAME           make NAME the leader\n"
    "       lockfs member [options] rekey               give the cluster a new key\n"
    "       lockfs member [options] move NAME ADDRESS   look for NAME at HOST:PORT\n"
    "Shows the members of the cluster, or changes them: as root, on a voter. A new\n"
    "machine joins by 'lockfs join INVITATION'. A member that has moved is found by\n"
    "itself, unless all addresses have changed at once.\n"
    "\n"
    "      --learner            add: the machine uses locks, and never votes\n"
    "      --uses N             add: so many machines may join (default 1)\n"
    "      --valid TIME         add, replace: how long they may (default 1h)\n"
    "      --address HOST:PORT  add, replace: where they reach this machine\n"
    "      --print-only         add, replace: print nothing but the invitation\n"
    "      --force              remove: do not wait; its claims end after their TTL\n"
    "      --mount DIR          where lockfs is mounted; else the only mount there is\n"
    "  -h, --help               print this, and exit\n"
    "\n"
    "Exit status: 0 done, 64 wrong usage, 66 no such member, 69 no lockfs or daemon\n"
    "gone, refused, or not done yet, 77 not root, or not on a voter.\n";

/* How long a change is waited for, and how many claims are named that a removal waits for. */
enum { CHANGE_MS = 20000, CLAIMS_NAMED = 20 };

static const struct timespec poll_pause = {.tv_nsec = 50 * 1000000L};

struct options {
    char mount[PATH_MAX];
    const struct action *action; /* NULL: list the members */
    const char *name;
    const char *valid;
    uint64_t uses;
    bool print_only;
    bool force;
    char line[1024]; /* what is written to `.lockfs/members` */
};

static int print_invitation(const struct options *options, const char *answer);
static int await_removal(const struct options *options, const char *answer);
static int await_leader(const struct options *options, const char *answer);
static int print_rekeyed(const struct options *options, const char *answer);

static const struct action {
    const char *verb;
    int arguments;
    const char *options; /* the letters that parse() has for them */
    int (*finish)(const struct options *options, const char *answer);
} actions[] = {
    {"add", 0, "luvap", print_invitation}, {"replace", 1, "vap", print_invitation},
    {"remove", 1, "f", await_removal},     {"lead", 1, "", await_leader},
    {"rekey", 0, "", print_rekeyed},       {"move", 2, "", NULL},
};

/* The columns of `.lockfs/members`. */
enum {
    NAME,
    ROLE,
    LEADS,
    STATE,
    ADDRESS,
    BEHIND,
    CLAIMS,
    VERSION,
    SILENT,
    CLOCK,
    REFUSAL,
    COLUMNS
};

struct members {
    char *text; /* to be freed */
    const char *rows[LIMIT_MEMBERS][COLUMNS];
    size_t count;
};

static int parse(int argc, char *argv[], struct options *options);
static int show(const struct options *options);
static int change(const struct options *options);

int member_main(int argc, char *argv[])
{
    struct options options = {.valid = "1h", .uses = 1};
    struct failure failure = {.code = 0};
    int code = parse(argc, argv, &options);

    if (code >= 0)
        return code;
    if (options.mount[0] == '\0' &&
        place_find_mount(options.mount, sizeof options.mount, &failure) != 0)
        return failure_tell(&failure);
    return options.action == NULL ? show(&options) : change(&options);
}

/* The command line */

static const struct option long_options[] = {{"learner", no_argument, NULL, 'l'},
                                             {"uses", required_argument, NULL, 'u'},
                                             {"valid", required_argument, NULL, 'v'},
                                             {"address", required_argument, NULL, 'a'},
                                             {"print-only", no_argument, NULL, 'p'},
                                             {"force", no_argument, NULL, 'f'},
                                             {"mount", required_argument, NULL, 'm'},
                                             {"help", no_argument, NULL, 'h'},
                                             {NULL, 0, NULL, 0}};

static bool add_word(struct options *options, const char *word)
{
    const size_t used = strlen(options->line);

    if (*word == '\0' || strpbrk(word, " \t\n") != NULL ||
        used + strlen(word) + 1 >= sizeof options->line) {
        tell("'%s' is not one word, or is too long", word);
        return false;
    }
    stpcpy(stpcpy(options->line + used, word), " ");
    return true;
}

static bool set_action(struct options *options, char *words[], int count)
{
    for (size_t i = 0; i < sizeof actions / sizeof *actions; i++)
        if (strcmp(words[0], actions[i].verb) == 0)
            options->action = &actions[i];
    if (options->action == NULL) {
        tell("unknown action '%s'", words[0]);
        return false;
    }
    if (count != 1 + options->action->arguments) {
        static const char *const needs[] = {"no argument", "the name of one member",
                                            "the name of one member, and its address"};
        tell("%s needs %s", words[0], needs[options->action->arguments]);
        return false;
    }
    options->name = count > 1 ? words[1] : NULL;
    for (int i = 0; i < count; i++)
        if (!add_word(options, words[i]))
            return false;
    return true;
}

static bool set_option(struct options *options, const struct option *option, const char *value)
{
    int64_t valid_ms;

    if (option->val == 'm') {
        if (snprintf(options->mount, sizeof options->mount, "%s", value) <
            (int)sizeof options->mount)
            return true;
        tell("--mount: the name is too long");
        return false;
    }
    if (options->action == NULL || strchr(options->action->options, option->val) == NULL) {
        tell("--%s is for another action", option->name);
        return false;
    }
    if (option->val == 'u' && (!parse_number(value, &options->uses) || options->uses == 0)) {
        tell("--uses: '%s' is not a number of machines", value);
        return false;
    }
    if (option->val == 'v') {
        if (!parse_duration("--valid", value, &valid_ms))
            return false;
        options->valid = value;
    }
    options->force = options->force || option->val == 'f';
    options->print_only = options->print_only || option->val == 'p';
    return option->val == 'p' ||
           (add_word(options, option->name) && (!option->has_arg || add_word(options, value)));
}

/* Returns the exit code, or -1 to go on. */
static int parse(int argc, char *argv[], struct options *options)
{
    const char *values[sizeof long_options / sizeof *long_options] = {NULL};
    int option;
    int at = 0;

    while ((option = getopt_long(argc, argv, "h", long_options, &at)) != -1) {
        if (option == 'h') {
            fputs(help, stdout);
            return finish_output();
        }
        if (option == '?')
            return usage_error(argv[0]);
        values[at] = optarg != NULL ? optarg : "";
    }
    if (optind < argc && !set_action(options, argv + optind, argc - optind))
        return usage_error(argv[0]);
    for (at = 0; long_options[at].name != NULL; at++)
        if (values[at] != NULL && !set_option(options, &long_options[at], values[at]))
            return usage_error(argv[0]);
    return -1;
}

/* The list */

/* The result is valid until the next call. */
static const char *path_of(const struct options *options, const char *file)
{
    static char path[PATH_MAX + NAME_MAX];

    snprintf(path, sizeof path, "%s/.lockfs/%s", options->mount, file);
    return path;
}

static int tell_error(const struct options *options, int error)
{
    tell("%s: %s", path_of(options, "members"), explain(-error));
    return exit_code_of(-error);
}

/* Takes the next line off `text`. Returns false at its end. */
static bool take_row(char **text, const char *ret_row[COLUMNS])
{
    char *line = strsep(text, "\n");

    if (line == NULL || *line == '\0')
        return false;
    for (size_t i = 0; i < COLUMNS; i++)
        ret_row[i] = line != NULL ? strsep(&line, " ") : "-";
    return true;
}

/* Replaces what `members` has. Returns 0 or a negative errno. */
static int read_members(const struct options *options, struct members *members)
{
    char *text;
    const ssize_t length = read_whole_file(path_of(options, "members"), &text);

    if (length < 0)
        return (int)length;
    free(members->text);
    members->text = text;
    members->count = 0;
    while (members->count < LIMIT_MEMBERS && take_row(&text, members->rows[members->count]))
        members->count++;
    return 0;
}

static const char *const *find_member(const struct members *members, const char *name)
{
    for (size_t i = 0; i < members->count; i++)
        if (strcmp(members->rows[i][NAME], name) == 0)
            return members->rows[i];
    return NULL;
}

static bool has(const char *const *row, int column, const char *word)
{
    return strcmp(row[column], word) == 0;
}

static bool is_away(const char *const *row)
{
    return has(row, STATE, "down") || has(row, STATE, "silent");
}

static void describe_state(const char *const *row, char *text, size_t size)
{
    static const struct {
        uint64_t seconds;
        const char *name;
    } units[] = {{86400, "days"}, {3600, "hours"}, {60, "min"}, {1, "s"}};
    const uint64_t silent_s = strtoull(row[SILENT], NULL, 10);

    for (size_t i = 0; i < sizeof units / sizeof *units; i++)
        if (silent_s >= 2 * units[i].seconds) {
            snprintf(text, size, "silent %" PRIu64 " %s", silent_s / units[i].seconds,
                     units[i].name);
            return;
        }
    snprintf(text, size, "%s",
             has(row, LEADS, "leader") && !is_away(row) ? "leads"
             : has(row, STATE, "self")                  ? "up"
                                                        : row[STATE]);
}

static void print_refusal(const char *const *row)
{
    static const char space[] = "\\040";
    const char *rest = row[REFUSAL];

    printf("No connection with %s: ", row[NAME]);
    for (const char *end; (end = strstr(rest, space)) != NULL; rest = end + strlen(space))
        printf("%.*s ", (int)(end - rest), rest);
    puts(rest);
}

static void print_advice(const struct members *members)
{
    const char *away = NULL;
    size_t voters = 0;
    size_t up = 0;
    bool has_leaving = false;
    bool has_learner = false;

    for (size_t i = 0; i < members->count; i++) {
        const char *const *row = members->rows[i];
        if (!has(row, REFUSAL, "-") && is_away(row))
            print_refusal(row);
        if (strstr(row[STATE], "-clock") != NULL)
            printf("The clock of %s differs from the leader's by %+.1f %%.\n", row[NAME],
                   strtod(row[CLOCK], NULL) / 10);
        has_leaving = has_leaving || has(row, ROLE, "leaving");
        has_learner = has_learner || has(row, ROLE, "learner");
        if (!has(row, ROLE, "voter"))
            continue;
        voters++;
        up += !is_away(row);
        away = is_away(row) ? row[NAME] : away;
    }
    if (away != NULL && up <= voters / 2)
        puts("No majority of the voters is up: start the others, or see lockfs(7).");
    else if (away != NULL)
        printf("%sTo replace %s: lockfs member replace %s\n",
               up == voters / 2 + 1 ? "One more loss stops all grants. " : "", away, away);
    else if (voters == 2 && !(has_leaving && has_learner)) /* A successor may await its vote. */
        puts("Two voters can lose none. To add a third: lockfs member add");
}

static int show(const struct options *options)
{
    static const char format[] = "%-*s  %-7s  %-15s  %6s  %6s  %-7s  %s\n";
    struct members members = {.text = NULL};
    const int error = read_members(options, &members);
    int width = (int)strlen("NAME");

    if (error != 0)
        return tell_error(options, error);
    have_answers();
    for (size_t i = 0; i < members.count; i++)
        if ((int)strlen(members.rows[i][NAME]) > width)
            width = (int)strlen(members.rows[i][NAME]);
    printf(format, width, "NAME", "ROLE", "STATE", "BEHIND", "CLAIMS", "VERSION", "ADDRESS");
    for (size_t i = 0; i < members.count; i++) {
        const char *const *row = members.rows[i];
        char state[64];
        describe_state(row, state, sizeof state);
        printf(format, width, row[NAME], row[ROLE], state, row[BEHIND], row[CLAIMS], row[VERSION],
               row[ADDRESS]);
    }
    print_advice(&members);
    free(members.text);
    return finish_output();
}

/* Changes */

/* Writes the line, and reads the answer, which may explain an error. Returns 0 or an errno. */
static int ask(const struct options *options, char *answer, size_t size)
{
    const int file = open(path_of(options, "members"), O_RDWR | O_CLOEXEC);
    ssize_t length;

    answer[0] = '\0';
    if (file < 0)
        return errno;
    int error = write(file, options->line, strlen(options->line)) < 0 ? errno : 0;
    while ((length = read(file, answer, size - 1)) < 0 && errno == EAGAIN && error == 0)
        nanosleep(&poll_pause, NULL);
    if (length > 0)
        answer[length - 1] = '\0';
    else if (error == 0)
        error = length < 0 ? errno : EIO;
    close(file);
    return error;
}

static int change(const struct options *options)
{
    static char answer[LIMIT_CONTROL_LINE_BYTES];
    const int error = ask(options, answer, sizeof answer);

    have_answers();
    if (strncmp(answer, "error ", strlen("error ")) == 0) {
        tell("%s", answer + strlen("error "));
        return error == EINVAL                ? EXIT_USAGE
               : error == 0 || error == EBUSY ? EXIT_UNAVAILABLE
                                              : exit_code_of(error);
    }
    if (error == ENOSPC && options->action->finish == print_invitation) {
        tell("the disk is full, or %d invitations are open: --uses makes one for many machines, "
             "and 'lockfs member rekey' withdraws all",
             LIMIT_INVITATIONS);
        return EXIT_UNAVAILABLE;
    }
    if (error == EACCES || error == EPERM) {
        tell("only root may change the members");
        return EXIT_NO_PERMISSION;
    }
    if (error != 0) {
        tell("%s: %s", path_of(options, "members"), explain_change(error));
        return exit_code_of(error);
    }
    return options->action->finish != NULL
               ? options->action->finish(options, answer + strlen("ok "))
               : 0;
}

static int print_invitation(const struct options *options, const char *answer)
{
    if (options->print_only) {
        puts(answer);
        return finish_output();
    }
    if (options->uses == 1)
        printf("Run this on the new machine within %s. It works once:\n", options->valid);
    else
        printf("Run this on each new machine within %s. It works %" PRIu64 " times:\n",
               options->valid, options->uses);
    /* To a shell, the brackets of an IPv6 address are a pattern. */
    const char *quote = answer[0] == '[' ? "'" : "";
    printf("    lockfs join %s%s%s\n", quote, answer, quote);
    printf("or, to start lockfsd by hand:\n    lockfsd --join %s%s%s %s\n", quote, answer, quote,
           options->mount);
    if (options->name != NULL)
        printf(
            "Nothing changes until it has caught up. Then it gets the name and the role of %s.\n",
            options->name);
    return finish_output();
}

static int print_rekeyed(const struct options *options, const char *answer)
{
    (void)options;
    puts("The cluster has a new key. Earlier invitations are void.");
    if (*answer != '\0')
        printf(
            "These members were away, and can no longer connect: %s\n"
            "Empty the data directory of each, and invite it again: lockfs member replace NAME\n",
            answer);
    return finish_output();
}

static void name_claims(const struct options *options, const char *count)
{
    /* Some columns of `.lockfs/locks`. */
    enum { KIND = 0, LOCK = 1, NODE = 4, PID = 5, FILE_NAME = 8, COMMAND = 9 };
    const char *row[COLUMNS];
    char *text;
    int named = 0;

    tell("%s takes no new claims, and leaves when it has none left; --force does not wait. It has "
         "%s:",
         options->name, count);
    if (read_whole_file(path_of(options, "locks"), &text) < 0)
        return;
    for (char *rest = text; named < CLAIMS_NAMED && take_row(&rest, row);)
        if (has(row, KIND, "holder") && has(row, NODE, options->name)) {
            fprintf(stderr, "    %s%s/%s, held by process %s (%s)\n", options->mount,
                    has(row, LOCK, "/") ? "" : row[LOCK], row[FILE_NAME], row[PID], row[COMMAND]);
            named++;
        }
    free(text);
}

static int await_removal(const struct options *options, const char *answer)
{
    struct members members = {.text = NULL};
    int64_t end_ms = now_ms() + CHANGE_MS;
    const char *const *row = NULL;
    bool is_self = true; /* then the daemon ends, which is no error */
    bool has_named = false;
    int error;

    (void)answer;
    while ((error = read_members(options, &members)) == 0 &&
           (row = find_member(&members, options->name)) != NULL && now_ms() < end_ms) {
        is_self = has(row, STATE, "self");
        if (!options->force && !has(row, CLAIMS, "0") && !is_away(row)) {
            if (!has_named)
                name_claims(options, row[CLAIMS]);
            has_named = true;
            end_ms = now_ms() + CHANGE_MS;
        }
        nanosleep(&poll_pause, NULL);
    }
    free(members.text);
    if (error != 0 && !is_self)
        return tell_error(options, error);
    if (error == 0 && row != NULL) {
        tell("%s is still there: it leaves as soon as more than half of the voters that stay are "
             "connected",
             options->name);
        return EXIT_UNAVAILABLE;
    }
    printf(
        "%s is removed. Its disk still has the key; if you do not trust it: lockfs member rekey\n",
        options->name);
    return finish_output();
}

static int await_leader(const struct options *options, const char *answer)
{
    struct members members = {.text = NULL};
    const int64_t end_ms = now_ms() + CHANGE_MS;
    const int64_t repeat_ms = CHANGE_MS / 10;
    int64_t asked_ms = now_ms();
    bool leads = false;

    (void)answer;
    while (!leads && now_ms() < end_ms) {
        nanosleep(&poll_pause, NULL);
        if (read_members(options, &members) != 0)
            break;
        const char *const *row = find_member(&members, options->name);
        leads = row != NULL && has(row, LEADS, "leader");
        /* Raft abandons a transfer to a member that does not catch up within an election timeout.
         */
        if (!leads && row != NULL && !is_away(row) && now_ms() >= asked_ms + repeat_ms) {
            char ignored[256];
            ask(options, ignored, sizeof ignored);
            asked_ms = now_ms();
        }
    }
    free(members.text);
    if (!leads)
        tell("%s does not lead: it must be up, and have caught up", options->name);
    return leads ? 0 : EXIT_UNAVAILABLE;
}
