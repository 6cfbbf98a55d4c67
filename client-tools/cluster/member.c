/*
 * lockfs member: lists the nodes of the cluster, adds and removes them, and manages join tokens. To
 * make a change, it writes a request line to `.lockfs/members` and reads the daemon's reply.
 */
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "client-tools/base/display.h"
#include "client-tools/base/table.h"
#include "client-tools/base/tool.h"
#include "client-tools/control/control_file.h"
#include "client-tools/control/lock_list.h"
#include "client-tools/control/member_list.h"
#include "client-tools/control/mount_path.h"
#include "client-tools/subcommands.h"
#include "fs/base/limits.h"
#include "fs/membership/peer_address.h"

/* How long to wait for a change to take effect, and how many of the claims that delay a removal to
 * list. */
enum { CHANGE_MS = 20000, CLAIMS_NAMED = 20 };

enum { POLL_MS = 50 };

/* How long an IP address in a join token is expected to stay valid. A day is a common length of a
 * DHCP lease. */
enum { ADDRESS_LIFE_MS = 24 * 3600 * 1000 };

struct options {
    char mount[PATH_MAX];
    const struct action *action;            /* NULL to list the members */
    char **names;                           /* the action's arguments, NULL-terminated */
    const char *name;                       /* the first argument, or NULL */
    const char *values[SYNTAX_OPTIONS_MAX]; /* each option's value, or NULL if not given */
    const char *valid;
    const char *only;
    uint64_t uses;      /* how many times the join token can be used; 0 means unlimited */
    bool is_long_lived; /* the join token is valid for more than ADDRESS_LIFE_MS */
    bool print_only;
    bool force;
    bool as_json;
    bool all;
    /* The next four members are only used by `remove` and `leave`. */
    char self[LIMIT_MEMBER_NAME_BYTES + 1];
    char *own_names[2];
    bool removes_self;
    bool removes_key; /* one of the nodes being removed has the cluster key */
    char
        line[LIMIT_MEMBERS * (LIMIT_MEMBER_NAME_BYTES + 1)]; /* the request for `.lockfs/members` */
};

static int print_join_token(const struct options *options, const char *answer);
static int print_join_tokens(const struct options *options, const char *answer);
static int print_revoked(const struct options *options, const char *answer);
static int await_removal(const struct options *options, const char *answer);
static int await_leader(const struct options *options, const char *answer);
static int print_rekeyed(const struct options *options, const char *answer);

/* Special argument counts for struct action: SEVERAL means one or more, and ANY means zero or
 * more. */
enum { SEVERAL = 3, ANY };

static const struct action {
    const char *verb;
    int arguments;
    const char *options; /* the options that this action accepts */
    int (*finish)(const struct options *options, const char *answer);
} actions[] = {
    {"add", 0, "--learner --ephemeral --only --uses --valid --address --print-only",
     print_join_token},
    {"replace", 1, "--valid --address --print-only", print_join_token},
    {"join-tokens", 0, "--json", print_join_tokens},
    {"revoke", ANY, "--all", print_revoked},
    {"remove", SEVERAL, "--force", await_removal},
    {"leave", 0, "--force", await_removal},
    {"lead", 1, "", await_leader},
    {"rekey", 0, "", print_rekeyed},
    {"move", 2, "", NULL},
};

static int parse(int argc, char *argv[], struct options *options);
static bool add_only(struct options *options);
static int show(const struct options *options);
static void prepare_removal(struct options *options);
static int change(const struct options *options);
static int revoke_each(struct options *options);

int member_main(int argc, char *argv[])
{
    struct options options = {.valid = "1h", .uses = 1};
    struct failure failure = {.code = 0};
    int code = parse(argc, argv, &options);

    if (code >= 0)
        return code;
    if (mount_path_choose(options.mount, &failure) != 0)
        return failure_print(&failure);
    if (options.action != NULL && options.action->finish == await_removal)
        prepare_removal(&options);
    if (options.only != NULL && !add_only(&options))
        return usage_error(argv[0]);
    if (options.action != NULL && options.action->finish == print_revoked)
        return revoke_each(&options);
    return options.action == NULL ? show(&options) : change(&options);
}

/* The command line */

/* Only stores the option's value. Its meaning depends on the action, which may come later on the
 * command line. */
static bool take_later(const char *option, const char *value, void *target)
{
    struct options *options = target;

    options->values[syntax_find(&member_syntax, option) - member_syntax.options] =
        value != NULL ? value : "";
    return true;
}

static const struct option_row action_rows[] = {
    {"list", .help = "list the nodes (the default)"},
    {"add", .help = "print a join token for a new node"},
    {"replace", 0, "NAME", .help = "print a join token for a node that replaces NAME"},
    {"join-tokens", .help = "list the join tokens that are still valid"},
    {"revoke", 0, "ID...", .help = "revoke join tokens"},
    {"remove", 0, "NAME...", .help = "remove nodes once they hold no more locks"},
    {"leave", .help = "remove this node in the same way"},
    {"lead", 0, "NAME", .help = "make NAME the leader"},
    {"rekey", .help = "give the cluster a new key"},
    {"move", 0, "NAME ADDRESS", .help = "tell this node that NAME is now at HOST:PORT"},
    {0},
};

static const struct option_row option_rows[] = {
    {"json", 0, NULL, "list nodes or join tokens as a JSON array", .take = take_later},
    {"learner", 0, NULL, "add: the node uses locks, but never votes", .take = take_later},
    {"ephemeral", 0, NULL, "add: a learner that leaves if it stops or is down", .take = take_later},
    {"only", 0, "PATH",
     "add: a learner that can change only PATH (such as /ci); it can still read everything",
     .take = take_later},
    {"uses", 0, "N", "add: number of joins, or 'unlimited' (default 1)", .take = take_later,
     .choices = "unlimited"},
    {"valid", 0, "TIME",
     "add, replace: how long the join token is valid, or 'unlimited' (default 1h)",
     .take = take_later, .choices = "unlimited"},
    {"address", 0, "HOST:PORT",
     "add, replace: where new nodes reach this one (or a DNS name that always points to some "
     "voters)",
     .take = take_later},
    {"print-only", 0, NULL, "add, replace: print only the join token", .take = take_later},
    {"all", 0, NULL, "revoke: all join tokens", .take = take_later},
    {"force", 0, NULL, "remove, leave: do not wait; locks end when their leases expire",
     .take = take_later},
    {MOUNT_OPTION, .take = option_take_path, .offset = offsetof(struct options, mount)},
    {0},
};

const struct syntax member_syntax = {
    .usage = "Usage: lockfs member [options] [ACTION]\n"
             "Lists the nodes of the cluster, or changes them. Make changes as root on a voter\n"
             "or spare; any node can leave. A new node joins with 'lockfs join JOIN_TOKEN'.\n"
             "A node whose address changes is found automatically, unless all move at once.\n",
    .options = option_rows,
    .notes = "Exit status: 0 done, 64 wrong usage, 66 no such node or join token, 69 no\n"
             "lockfs or daemon gone, refused, or not done yet, 77 not root or on a learner.\n",
    .actions = action_rows,
};

static bool add_word(struct options *options, const char *word)
{
    const size_t used = strlen(options->line);

    if (*word == '\0' || strpbrk(word, " \t\n") != NULL ||
        used + strlen(word) + 1 >= sizeof options->line) {
        print_message("'%s' is not one word, or is too long", word);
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
        print_message("unknown action '%s'", words[0]);
        return false;
    }
    if (options->action->arguments == SEVERAL
            ? count == 1
            : options->action->arguments != ANY && count != 1 + options->action->arguments) {
        static const char *const needs[] = {"no argument", "the name of one node",
                                            "the name of one node, and its address",
                                            "the names of one or more nodes"};
        print_message("%s needs %s", words[0], needs[options->action->arguments]);
        return false;
    }
    options->names = words + 1;
    options->name = count > 1 ? words[1] : NULL;
    for (int i = 0; i < count; i++)
        if (!add_word(options, words[i]))
            return false;
    return true;
}

static bool set_only(struct options *options, const char *path)
{
    options->only = path;
    if (path[0] == '/' && strlen(path) <= LIMIT_ONLY_BYTES && strpbrk(path, " \t\n") == NULL)
        return true;
    print_message("--only: '%s' is not a path such as /ci, without blanks and of at most %d bytes",
                  path, LIMIT_ONLY_BYTES);
    return false;
}

/* Appends the path of --only to the request. The daemon expects it relative to the mount point, but
 * users may also type it with the mount point. */
static bool add_only(struct options *options)
{
    const char *path = options->only;
    struct mount_path found;
    struct failure failure;

    /* Pass ".." on unresolved, so that the daemon refuses it. It could give a learner more access
     * than the path suggests. */
    const bool goes_up = fnmatch("*/..", path, FNM_LEADING_DIR) == 0;
    if (path[0] == '/' && !goes_up && mount_path_find(options->mount, path, &found, &failure) == 0)
        path = found.path;
    if (path[strspn(path, "/")] == '\0') {
        print_message("--only: '%s' is the whole tree, so it would restrict nothing",
                      options->only);
        return false;
    }
    return add_word(options, "only") && add_word(options, path);
}

static bool set_option(struct options *options, const struct option_row *row, const char *value)
{
    const bool is_unlimited = strcmp(value, "unlimited") == 0;
    char option[32];
    int64_t valid_ms;

    snprintf(option, sizeof option, "--%s", row->name);
    if (strstr(options->action != NULL ? options->action->options : "--json", option) == NULL) {
        print_message("%s does not apply to this action", option);
        return false;
    }
    if (strcmp(option, "--only") == 0)
        return set_only(options, value);
    if (strcmp(option, "--json") == 0)
        return option_take_flag(option, NULL, &options->as_json);
    if (strcmp(option, "--print-only") == 0)
        return option_take_flag(option, NULL, &options->print_only);
    /* The remaining options are checked here, and passed to the daemon as words of the request. */
    if (strcmp(option, "--uses") == 0) {
        options->uses = 0;
        if (!is_unlimited && (!parse_number(value, &options->uses) || options->uses == 0))
            return option_refuse(option, value, "is not a number of nodes");
    }
    if (strcmp(option, "--valid") == 0) {
        options->valid = value;
        if (!is_unlimited && !parse_duration(option, value, &valid_ms))
            return false;
        options->is_long_lived = is_unlimited || valid_ms > ADDRESS_LIFE_MS;
    }
    options->all = options->all || strcmp(option, "--all") == 0;
    options->force = options->force || strcmp(option, "--force") == 0;
    return add_word(options, row->name) && (row->value == NULL || add_word(options, value));
}

/* Parses the command line into `options`. Returns the exit code, or -1 to continue. */
static int parse(int argc, char *argv[], struct options *options)
{
    const int code = syntax_parse(&member_syntax, argc, argv, options);

    if (code >= 0)
        return code;
    /* Listing is the default, but accept an explicit "list" too. */
    if (optind + 1 == argc && strcmp(argv[optind], "list") == 0)
        optind++;
    if (optind < argc && !set_action(options, argv + optind, argc - optind))
        return usage_error(argv[0]);
    for (int i = 0; i < option_count(option_rows); i++)
        if (options->values[i] != NULL && !set_option(options, &option_rows[i], options->values[i]))
            return usage_error(argv[0]);
    if (options->action != NULL && options->action->arguments == ANY &&
        options->all == (options->name != NULL))
        return refuse_usage(argv[0],
                            "revoke needs either --all, or IDs from 'lockfs member join-tokens'");
    return -1;
}

/* Listing the members */

static const struct member *find_member(const struct member_list *members, const char *name)
{
    for (size_t i = 0; i < members->count; i++)
        if (strcmp(members->rows[i].name, name) == 0)
            return &members->rows[i];
    return NULL;
}

static void describe_state(const struct member *row, char *text, size_t size)
{
    if (row->down_s >= 2) {
        snprintf(text, size, "down %s", display_seconds(row->down_s).text);
        return;
    }
    snprintf(text, size, "%s",
             row->leads == LEADS_LEADER && !member_is_down(row) ? "leads"
             : row->state == STATE_SELF                         ? "up"
                                                                : row->columns[MEMBER_STATE]);
}

static void print_refusal(const struct member *row)
{
    static const char space[] = "\\040";
    const char *rest = row->refusal;

    printf("No connection with %s: ", row->name);
    for (const char *end; (end = strstr(rest, space)) != NULL; rest = end + strlen(space))
        printf("%.*s ", (int)(end - rest), rest);
    puts(rest);
}

/* Prints whether the cluster would survive the loss of a zone, as computed by the daemon. */
static void print_zone_loss(const struct node_status *status)
{
    if (status->zone_loss == ZONE_LOSS_FATAL)
        printf("The loss of %s%s stops all locking. To survive it, voters must be up in three "
               "zones.\n",
               status->critical_zone[0] == '\0' ? "the nodes without a zone" : "zone ",
               status->critical_zone);
    else if (status->zone_loss == ZONE_LOSS_SURVIVED)
        puts("The cluster survives the loss of any one zone.");
}

/* Suggests removing spares that are down. A voter that was stopped permanently remains a member, as
 * a spare. */
static void print_absent_spares(const struct member_list *members)
{
    size_t named = 0;

    for (size_t i = 0; i < members->count; i++)
        if (members->rows[i].role == ROLE_SPARE && member_is_down(&members->rows[i]))
            printf("%s %s",
                   named++ ? ""
                           : "If the spares that are down are gone for good: lockfs member remove",
                   members->rows[i].name);
    if (named)
        putchar('\n');
}

static void print_advice(const struct member_list *members)
{
    const char *down = NULL;
    const char *voter = NULL;
    size_t spares = 0;
    size_t voters = 0;
    size_t up = 0;
    bool has_leaving = false;
    bool spare_is_up = false;

    for (size_t i = 0; i < members->count; i++) {
        const struct member *row = &members->rows[i];
        if (row->refusal != NULL && member_is_down(row))
            print_refusal(row);
        if (member_has_wrong_clock(row))
            printf("The clock of %s differs from the leader's by %+.1f %%.\n", row->name,
                   (double)row->clock_permille / 10);
        if (member_stores_nothing(row))
            printf("%s stores nothing, and counts as failed. Run lockfs doctor there.\n",
                   row->name);
        has_leaving = has_leaving || row->role == ROLE_LEAVING;
        spares += row->role == ROLE_SPARE;
        spare_is_up |=
            row->role == ROLE_SPARE && (row->state == STATE_UP || row->state == STATE_SELF);
        if (row->role != ROLE_VOTER)
            continue;
        voters++;
        voter = row->name;
        up += !member_is_down(row) && !member_stores_nothing(row);
        down = member_is_down(row) ? row->name : down;
    }
    if (down != NULL && up == voters / 2 + 1)
        fputs("One more failure stops all locking. ", stdout);
    if (down != NULL && up <= voters / 2)
        puts("There is no quorum. Start the voters that are down, or see \"Recover from a lost "
             "quorum\" in the lockfs guide.");
    else if (down != NULL && spare_is_up)
        printf("A spare will take over the vote of %s shortly.\n", down);
    else if (down != NULL)
        printf("To replace %s: lockfs member replace %s\n", down, down);
    else if (voters == 1 && spares == 1 && !has_leaving)
        printf("Only %s votes, and its failure stops all locking. To add a third node: lockfs "
               "member add\n",
               voter);
    /* Warn about having only two voters, unless a spare may soon replace a leaving member as a
     * voter. */
    else if (voters == 2 && !(has_leaving && spares))
        puts("With two voters, the failure of either stops all locking. To add a third: lockfs "
             "member add");
}

static void list_members(struct table *table, const struct member_list *members)
{
    bool has_zones = false;

    for (size_t i = 0; i < members->count; i++)
        has_zones = has_zones || members->rows[i].zone != NULL;
    const char *const heads[] = {
        "NAME", "ROLE", "STATE", "BEHIND", "CLAIMS", "VERSION", has_zones ? "ZONE" : "", "ADDRESS"};
    table_line(table, heads, sizeof heads / sizeof *heads);
    for (size_t i = 0; i < members->count; i++) {
        const struct member *row = &members->rows[i];
        char state[64];
        char only[sizeof "only " + 4 * LIMIT_ONLY_BYTES] = "";
        describe_state(row, state, sizeof state);
        if (row->only != NULL)
            snprintf(only, sizeof only, "only %s", row->only);
        const char *const cells[] = {row->name,
                                     row->columns[MEMBER_ROLE],
                                     state,
                                     row->columns[MEMBER_BEHIND],
                                     row->columns[MEMBER_CLAIMS],
                                     row->columns[MEMBER_VERSION],
                                     has_zones ? row->columns[MEMBER_ZONE] : "",
                                     row->address,
                                     only};
        table_line(table, cells, sizeof cells / sizeof *cells);
    }
}

/* Changes this node's state in the list to "stuck", for use when its status file reports that. The
 * daemon's member list only ever shows this node's state as "self". */
static void mark_self_as_stuck(struct member_list *members)
{
    for (struct member *row = members->rows; row < members->rows + members->count; row++) {
        if (row->state == STATE_SELF) {
            row->state = STATE_STUCK;
            row->columns[MEMBER_STATE] = "stuck";
        }
    }
}

static int show(const struct options *options)
{
    struct table table = {.is_escaped = true};
    struct member_list members = {.text = NULL};
    const int error = member_list_read(options->mount, &members);

    if (error != 0)
        return print_errno(control_file_path(options->mount, "members").text, -error);
    have_answers();
    if (options->as_json) {
        struct json json = json_to_stdout();
        member_list_print_json(&json, &members);
        free(members.text);
        return finish_output();
    }
    struct node_status status;
    node_status_read(options->mount, &status);
    if (status.is_stuck)
        mark_self_as_stuck(&members);
    list_members(&table, &members);
    table.out = stdout;
    list_members(&table, &members);
    print_advice(&members);
    if (status.leader[0]) /* suggest removals only with a leader: they need a quorum */
        print_absent_spares(&members);
    print_zone_loss(&status);
    free(members.text);
    return finish_output();
}

/* Changing the members */

/* Writes the request to `.lockfs/members` and reads the reply, which may explain an error. Returns
 * 0 or a positive errno. */
static int ask(const struct options *options, char *answer, size_t size)
{
    const struct control_path path = control_file_path(options->mount, "members");
    const int file = open(path.text, O_RDWR | O_CLOEXEC);
    ssize_t length;

    answer[0] = '\0';
    if (file < 0)
        return errno;
    int error = write(file, options->line, strlen(options->line)) < 0 ? errno : 0;
    while ((length = read(file, answer, size - 1)) < 0 && errno == EAGAIN && error == 0)
        pause_for(POLL_MS);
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
        print_message("%s", answer + strlen("error "));
        return error == EINVAL                ? EXIT_USAGE
               : error == 0 || error == EBUSY ? EXIT_UNAVAILABLE
                                              : exit_code_of(error);
    }
    if (error == ENOSPC && options->action->finish == print_join_token)
        return print_fatal(
            EXIT_UNAVAILABLE,
            "cannot create a join token: the disk is full, or %d are already valid. "
            "Revoke some with 'lockfs member revoke'; with --uses, one serves many nodes",
            LIMIT_JOIN_TOKENS);
    if (error == ENOENT && answer[0] && options->action->finish == print_revoked) {
        return print_fatal(exit_code_of(error),
                           "there is no join token %s; 'lockfs member join-tokens' lists them",
                           options->name);
    }
    if (error == EACCES || error == EPERM)
        return print_fatal(EXIT_NO_PERMISSION, "only root may change the members");
    if (error != 0) {
        return print_fatal(exit_code_of(error), "%s/.lockfs/members: %s", options->mount,
                           explain_change(error));
    }
    return options->action->finish != NULL
               ? options->action->finish(options, answer + strlen("ok "))
               : 0;
}

/* Returns the ID of a join token, or 0 if the text is not a join token. The ID is the second 64-bit
 * number in the base64 part (fs/io/net/join_token.c). */
static uint64_t id_of(const char *join_token)
{
    static const char digits[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
    const char *slash = strchr(join_token, '/');
    uint64_t id = 0;

    if (slash == NULL || strspn(slash + 1, digits) <= 128 / 6)
        return 0;
    for (unsigned bit = 64; bit < 128; bit++) {
        const uint64_t digit = (uint64_t)(strchr(digits, slash[1 + bit / 6]) - digits);
        id |= (digit >> (5 - bit % 6) & 1) << ((bit - 64) ^ 7); /* little-endian */
    }
    return id;
}

/* Whether any address in the join token is a DNS name rather than an IP address. A join token has
 * the form HOST:PORT,HOST:PORT/CODE. */
static bool has_host_name(const char *join_token)
{
    for (;;) {
        const size_t len = strcspn(join_token, ",/");
        char text[PEER_ADDRESS_BYTES];
        struct peer_address address;
        snprintf(text, sizeof text, "%.*s", (int)len, join_token);
        if (peer_address_parse(text, &address, NULL, 0) == 0 && peer_address_is_name(&address))
            return true;
        if (join_token[len] != ',')
            return false;
        join_token += len + 1;
    }
}

static int print_join_token(const struct options *options, const char *answer)
{
    const bool expires = strcmp(options->valid, "unlimited") != 0;

    if (options->is_long_lived && !has_host_name(answer))
        print_message("warning: this join token may outlive the IP addresses in it, and stops "
                      "working once all of those nodes have moved or been replaced. To avoid that, "
                      "pass --address with a DNS name that always points to some voters");
    if (options->print_only) {
        puts(answer);
        return finish_output();
    }
    printf("Run this on %s new machine%s%s. It works ", options->uses == 1 ? "the" : "each",
           expires ? " within " : "", expires ? options->valid : "");
    if (options->uses > 1)
        printf("%" PRIu64 " times:\n", options->uses);
    else
        puts(options->uses == 1 ? "once:" : "any number of times:");
    /* Quote a token with an IPv6 address, because the shell treats brackets as a glob pattern. */
    const char *quote = strchr(answer, '[') != NULL ? "'" : "";
    printf("    lockfs join %s%s%s\n", quote, answer, quote);
    printf("or, to start lockfsd by hand:\n    lockfsd --join %s%s%s %s\n", quote, answer, quote,
           options->mount);
    if (options->name != NULL)
        printf("Nothing changes until the new node has caught up. It then takes over the name and "
               "role of %s.\n",
               options->name);
    printf("To revoke this join token: lockfs member revoke %" PRIu64 "\n", id_of(answer));
    return finish_output();
}

/* The columns in the daemon's list of join tokens. */
enum { ID, FOR, USES, SECONDS, REPLACES, ONLY_PATH, JOIN_TOKEN_COLUMNS };

/* Prints the daemon's list of join tokens as a JSON array. IDs are printed as strings, because many
 * JSON parsers round 64-bit numbers. */
static int print_join_tokens_json(char *text)
{
    static const char *const names[JOIN_TOKEN_COLUMNS] = {"id",      "role",     "uses",
                                                          "valid_s", "replaces", "only"};
    struct json json = json_to_stdout();
    const char *row[JOIN_TOKEN_COLUMNS];

    json_open(&json, NULL, '[');
    while (columns_take_line(&text, row, JOIN_TOKEN_COLUMNS)) {
        json_open(&json, NULL, '{');
        for (int column = 0; column < JOIN_TOKEN_COLUMNS; column++) {
            const bool is_amount = column == USES || column == SECONDS;
            char field[PATH_MAX];
            field_copy_decoded(field, sizeof field, row[column]);
            if (strcmp(row[column], is_amount ? "unlimited" : "-") == 0)
                json_literal(&json, names[column], "null");
            else if (is_amount)
                json_literal(&json, names[column], field);
            else
                json_string(&json, names[column], field);
        }
        json_close(&json, '}');
    }
    json_close(&json, ']');
    return finish_output();
}

static void list_join_tokens(struct table *table, char *text)
{
    static const char *const heads[] = {"ID", "ROLE", "USES", "VALID", "REPLACES", "ONLY"};
    const char *row[JOIN_TOKEN_COLUMNS];

    table_line(table, heads, JOIN_TOKEN_COLUMNS);
    while (columns_take_line(&text, row, JOIN_TOKEN_COLUMNS)) {
        uint64_t seconds = 0;
        const bool expires = parse_number(row[SECONDS], &seconds);
        const struct words valid = display_seconds(seconds);
        row[SECONDS] = expires ? valid.text : row[SECONDS];
        table_line(table, row, JOIN_TOKEN_COLUMNS);
    }
}

static int print_join_tokens(const struct options *options, const char *answer)
{
    struct table table = {.is_escaped = true};
    static char text[LIMIT_CONTROL_LINE_BYTES];

    answer += strspn(answer, "\n");
    if (options->as_json)
        return print_join_tokens_json(strcpy(text, answer));
    list_join_tokens(&table, strcpy(text, answer));
    table.out = stdout;
    list_join_tokens(&table, strcpy(text, answer));
    return finish_output();
}

static int print_revoked(const struct options *options, const char *answer)
{
    (void)answer;
    if (options->all)
        puts("All join tokens are revoked. Nodes that have already joined stay members.");
    else
        printf("Join token %s is revoked. Nodes that have already joined with it stay members.\n",
               options->name);
    return finish_output();
}

/* Revokes each argument, which is an ID or a whole join token. If one is invalid, the others are
 * still revoked. */
static int revoke_each(struct options *options)
{
    static char name[24];
    int code = 0;

    if (options->all) {
        strcpy(options->line, "revoke all");
        return change(options);
    }
    options->name = name;
    for (char **word = options->names; *word != NULL; word++) {
        uint64_t id = id_of(*word);
        if (id == 0 && (!parse_number(*word, &id) || id == 0)) {
            print_message(
                "'%s' is not the ID of a join token; 'lockfs member join-tokens' lists them",
                *word);
            code = EXIT_USAGE;
            continue;
        }
        snprintf(name, sizeof name, "%" PRIu64, id);
        snprintf(options->line, sizeof options->line, "revoke %s", name);
        const int result = change(options);
        code = result != 0 ? result : code;
    }
    return code;
}

static int print_rekeyed(const struct options *options, const char *answer)
{
    (void)options;
    puts("The cluster has a new key. Earlier join tokens no longer work.");
    if (*answer != '\0')
        printf("These nodes were down, and can no longer connect: %s\n"
               "A learner must join again with a new join token: lockfs member add --learner\n"
               "For any other node, run 'lockfs member replace NAME' here. Then stop lockfsd\n"
               "there, and run 'lockfs join --force JOIN_TOKEN'.\n"
               "For those that are gone for good: lockfs member remove NAME...\n",
               answer);
    return finish_output();
}

/* Counts the lockfiles of a member that would stay if it were down. */
static uint64_t count_staying(const struct lock_list *list, const char *name)
{
    uint64_t count = 0;

    for (size_t i = 0; i < list->count; i++) {
        const struct rows *holders = &list->locks[i].holders;
        for (size_t j = 0; j < holders->count; j++)
            count += holders->rows[j].stays && strcmp(holders->rows[j].node, name) == 0;
    }
    return count;
}

/* Lists what a member holds: the lockfiles that would stay, or else all the rest. */
static void name_claims(const struct options *options, const struct lock_list *list,
                        const char *name, bool stays)
{
    int named = 0;

    for (size_t i = 0; i < list->count; i++) {
        const struct listed_lock *lock = &list->locks[i];
        for (size_t j = 0; j < lock->holders.count && named < CLAIMS_NAMED; j++) {
            const struct row *row = &lock->holders.rows[j];
            char words[ROWS_WORDS_BYTES];
            struct text holder = {words, sizeof words, 0};
            if (strcmp(row->node, name) != 0 || row->stays != stays)
                continue;
            row_describe(row, &holder);
            row_describe_reason(row, &holder);
            fprintf(stderr, "    %s%s/%s, held by %.*s\n", options->mount,
                    strcmp(lock->path, "/") == 0 ? "" : lock->path, row->file, (int)holder.len,
                    words);
            named++;
        }
    }
}

/* Says what the removal of a member waits for. `held` includes the lockfiles that it does not. */
static void name_awaited(const struct options *options, const char *name, uint64_t held)
{
    struct lock_list list;

    lock_list_read(options->mount, NULL, &list);
    const uint64_t staying = count_staying(&list, name);
    if (held > staying) {
        print_message("%s accepts no new claims, and leaves once it holds none (--force does not "
                      "wait). It holds %" PRIu64 ":",
                      name, held - staying);
        name_claims(options, &list, name, false);
    }
    lock_list_free(&list);
}

static void warn_of_lockfiles(const struct options *options, const char *name)
{
    struct lock_list list;

    lock_list_read(options->mount, NULL, &list);
    if (count_staying(&list, name) > 0) {
        print_message("the removal of %s frees these lockfiles, even if their work goes on:", name);
        name_claims(options, &list, name, true);
    }
    lock_list_free(&list);
}

/* Returns the member if it is still leaving, and otherwise NULL. The name alone is not enough,
 * since an ephemeral node may have rejoined under it. */
static const struct member *find_leaving(const struct member_list *members, const char *name)
{
    const struct member *row = find_member(members, name);

    return row != NULL && row->role == ROLE_LEAVING ? row : NULL;
}

/* What a removal still waits for. */
struct progress {
    const char *leaving; /* a member that has not left yet, or NULL */
    bool has_claims;
};

static struct progress check_removal(const struct options *options,
                                     const struct member_list *members, bool names_claims,
                                     int64_t waited_ms)
{
    struct progress progress = {.leaving = NULL};

    for (char *const *name = options->names; *name != NULL; name++) {
        const struct member *row = find_leaving(members, *name);
        if (row == NULL)
            continue;
        progress.leaving = *name;
        if (options->force || row->claims == 0)
            continue;
        /* If the member is down, ignore its claims at first, and for as long as there is no leader.
         * A leader removes such a member immediately, unless the member's lockfiles must expire
         * first. */
        if (member_is_down(row) && (waited_ms < CHANGE_MS / 2 || row->leads == LEADS_NO_LEADER))
            continue;
        progress.has_claims = true;
        if (names_claims)
            name_awaited(options, *name, row->claims);
    }
    return progress;
}

static int await_removal(const struct options *options, const char *answer)
{
    struct member_list members = {.text = NULL};
    struct progress progress = {.leaving = NULL};
    const int64_t began_ms = now_ms();
    int64_t end_ms = began_ms + CHANGE_MS;
    bool has_named = false;
    int error;

    (void)answer;
    while ((error = member_list_read(options->mount, &members)) == 0 &&
           (progress = check_removal(options, &members, !has_named, now_ms() - began_ms)).leaving !=
               NULL &&
           now_ms() < end_ms) {
        has_named = has_named || progress.has_claims;
        if (progress.has_claims)
            end_ms = now_ms() + CHANGE_MS;
        pause_for(POLL_MS);
    }
    /* A read error is expected if this node is among those being removed, because its daemon then
     * exits. The other nodes are reported as they were last seen. */
    const bool has_ended = error != 0 && options->removes_self;
    for (char *const *name = options->names; *name != NULL && (error == 0 || has_ended); name++) {
        const bool is_self = strcmp(*name, options->self) == 0;
        const bool has_left = (has_ended && is_self) ||
                              (members.text != NULL && find_leaving(&members, *name) == NULL);
        printf("%s %s.\n", *name, has_left ? "is removed" : "is leaving");
    }
    free(members.text);
    if (error != 0 && !has_ended)
        return print_errno(control_file_path(options->mount, "members").text, -error);
    if (error == 0 && progress.leaving != NULL)
        return print_fatal(
            EXIT_UNAVAILABLE,
            "%s is still a member: it leaves as soon as a quorum of the remaining voters "
            "is connected",
            progress.leaving);
    if (options->removes_key)
        puts("The disk of a removed voter or spare still has the cluster key. If you do not trust "
             "it: lockfs member rekey");
    return finish_output();
}

/* Notes whether the nodes to remove include this node, or a node with the cluster key. This is done
 * in advance, because the member list no longer shows a node's role once it is leaving. Errors are
 * ignored here, because the removal request reports them. */
static void prepare_removal(struct options *options)
{
    struct member_list members = {.text = NULL};

    member_list_read(options->mount, &members);
    for (size_t i = 0; i < members.count; i++)
        if (members.rows[i].state == STATE_SELF)
            snprintf(options->self, sizeof options->self, "%s", members.rows[i].name);
    if (options->name == NULL) {
        options->own_names[0] = options->self;
        options->names = options->own_names;
    }
    for (char *const *name = options->names; *name != NULL; name++) {
        const struct member *row = find_member(&members, *name);
        if (row != NULL && row->claims > 0)
            warn_of_lockfiles(options, *name);
        options->removes_self |= strcmp(*name, options->self) == 0;
        options->removes_key |=
            row != NULL && row->role != ROLE_LEARNER && row->role != ROLE_EPHEMERAL;
    }
    free(members.text);
}

static int await_leader(const struct options *options, const char *answer)
{
    struct member_list members = {.text = NULL};
    const int64_t end_ms = now_ms() + CHANGE_MS;
    const int64_t repeat_ms = CHANGE_MS / 10;
    int64_t asked_ms = now_ms();
    bool leads = false;

    (void)answer;
    while (!leads && now_ms() < end_ms) {
        pause_for(POLL_MS);
        if (member_list_read(options->mount, &members) != 0)
            break;
        const struct member *row = find_member(&members, options->name);
        leads = row != NULL && row->leads == LEADS_LEADER;
        /* Repeat the request, because Raft abandons a leadership transfer if the target does not
         * catch up within an election timeout. */
        if (!leads && row != NULL && !member_is_down(row) && now_ms() >= asked_ms + repeat_ms) {
            char ignored[256];
            ask(options, ignored, sizeof ignored);
            asked_ms = now_ms();
        }
    }
    free(members.text);
    if (!leads)
        print_message(
            "%s did not become the leader: it must be up and have caught up; see 'lockfs member'",
            options->name);
    return leads ? 0 : EXIT_UNAVAILABLE;
}
