/*
 * Defines the daemon's options in one table, and parses and validates them from the command line,
 * the configuration files and the environment.
 */
#include "config.h"

#include <errno.h>
#include <getopt.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "config_file.h"
#include "fs/io/os/mounts.h"
#include "fs/io/os/privilege.h"
#include "fs/state/jobs/event_names.h"

/* The environment variable that preserves the join token when the daemon re-executes itself. */
#define HANDOVER "LOCKFSD_HANDOVER_JOIN_TOKEN"

#define ROOT_DATA "/var/lib/lockfs"

enum {
    ELECTION_MS_MIN = 20,
    ELECTION_MS_MAX = LIMIT_TTL_MS / 10,
    /* Raft requires the election timeout to be longer than this many heartbeat intervals. */
    ELECTION_HEARTBEATS = 2,
};

static_assert(LIMIT_TTL_ELECTIONS * DEFAULT_ELECTION_MS <= DEFAULT_TTL_MS,
              "the defaults go together");

/* How the value of an option is parsed. */
enum value_kind {
    KIND_NONE, /* nothing is stored */
    KIND_FLAG,
    KIND_COUNT,         /* an integer, measured in the option's `unit` */
    KIND_DURATION,      /* stored in milliseconds; a bare number means seconds */
    KIND_MILLISECONDS,  /* like KIND_DURATION, but a bare number means milliseconds */
    KIND_PERCENT,       /* stored in permille */
    KIND_NAME,          /* letters, digits and ._- */
    KIND_FILE,          /* a path, stored unchanged */
    KIND_DIRECTORY,     /* a path, stored as absolute and with symlinks resolved */
    KIND_NODE_ADDRESS,  /* HOST:PORT, to which other nodes connect */
    KIND_LOCAL_ADDRESS, /* HOST:PORT, or a port of the loopback interface */
    /* Each of the remaining kinds is used by only one option. */
    KIND_MOUNT_POINT,
    KIND_JOIN,
    KIND_JOIN_FILE,
    KIND_STEP,
    KIND_LOG_FORMAT,
    KIND_FENCE,
};

struct option_row {
    const char *name;
    const char *value; /* placeholder for the value in --help; NULL if the option takes none */
    const char *help;  /* text for --help, in lines of at most 48 characters */
    const char *unit;
    size_t offset; /* offset of the value in struct config */
    size_t size;   /* size of the value's buffer, if it is a string */
    enum value_kind kind;
    uint32_t min;
    uint32_t max;
    uint32_t initial;
    enum config_named setting; /* nonzero if this is a cluster-wide setting */
    enum config_action action; /* if nonzero, config_parse() stops and returns this */
    bool is_command_line_only;
    char letter;
};

/* clang-format off */
/* These macros tie an option to a member of struct config. _Generic makes a member of the wrong
 * type a compile error. */
#define MEMBER(name) (((struct config *)0)->name)
#define FLAG(name) .kind = KIND_FLAG, \
    .offset = _Generic(MEMBER(name), bool: offsetof(struct config, name))
#define NUMBER(how, name) .kind = (how), \
    .offset = _Generic(MEMBER(name), uint32_t: offsetof(struct config, name))
#define TEXT(how, name) .kind = (how), .size = sizeof MEMBER(name), \
    .offset = _Generic(MEMBER(name), char *: offsetof(struct config, name))

/* All options, in the order of --help. */
static const struct option_row rows[] = {
    {"config", "FILE", .kind = KIND_NONE, .is_command_line_only = true,
     .help = "read options from FILE and conf.d/*.conf"},
    {"mount", "DIR", TEXT(KIND_MOUNT_POINT, mount_point),
     .help = "same as MOUNT (" DEFAULT_MOUNT " with --config)"},
    {"no-mount", NULL, FLAG(no_mount),
     .help = "only vote; a tiebreaker for two other nodes"},
    {"data", "DIR", TEXT(KIND_DIRECTORY, data),
     .help = "the data directory (default: " ROOT_DATA " for\n"
             "root, else one below $XDG_STATE_HOME/lockfsd)"},
    {"name", "NAME", TEXT(KIND_NAME, name),
     .help = "name of a new node (default: the host name)"},
    {"zone", "NAME", TEXT(KIND_NAME, zone),
     .help = "rack or site; votes are spread over zones"},
    {"join", "JOIN_TOKEN", .kind = KIND_JOIN,
     .help = "join a cluster with the join token from 'lockfs\n"
             "member add'; '-' reads it from standard input"},
    {"join-file", "FILE", TEXT(KIND_JOIN_FILE, join_file),
     .help = "read it from FILE; or set " JOIN_TOKEN_VARIABLE},
    {"wait-for-cluster", NULL, FLAG(waits_for_cluster),
     .help = "do not start a cluster; refuse every lock until\n"
             "'lockfs init' or 'lockfs join' has succeeded"},
    {"prepare", "STEP", .kind = KIND_STEP, .is_command_line_only = true,
     .help = "used internally by the lockfs command"},
    {"listen", "ADDR:PORT", TEXT(KIND_NODE_ADDRESS, cluster.listen),
     .help = "where other nodes connect (default: nowhere for\n"
             "a single node, otherwise 0.0.0.0:7101)"},
    {"address", "ADDR:PORT", TEXT(KIND_NODE_ADDRESS, cluster.address),
     .help = "the address of that port as seen through NAT"},
    {"ttl", "TIME", NUMBER(KIND_DURATION, cluster.settings.ttl_ms),
     .min = LIMIT_TTL_ELECTIONS * ELECTION_MS_MIN, .max = LIMIT_TTL_MS, .initial = DEFAULT_TTL_MS,
     .setting = CONFIG_NAMED_TTL,
     .help = "the length of a lease: from ten\n"
             "times --election-ms to 1h (default 10s)"},
    {"election-ms", "N", NUMBER(KIND_MILLISECONDS, cluster.settings.election_ms),
     .min = ELECTION_MS_MIN, .max = ELECTION_MS_MAX, .initial = DEFAULT_ELECTION_MS,
     .setting = CONFIG_NAMED_ELECTION,
     .help = "election timeout (default 500)"},
    {"heartbeat-ms", "N", NUMBER(KIND_MILLISECONDS, cluster.settings.heartbeat_ms),
     .min = 5, .max = ELECTION_MS_MAX, .initial = DEFAULT_HEARTBEAT_MS,
     .setting = CONFIG_NAMED_HEARTBEAT,
     .help = "interval between heartbeats (default 100)"},
    {"max-drift", "PERCENT", NUMBER(KIND_PERCENT, cluster.settings.max_drift_permille),
     .min = 0, .max = 1000, .initial = 50,
     .setting = CONFIG_NAMED_MAX_DRIFT,
     .help = "tolerated difference in clock rates (default 5)"},
    {"fence", "off|on|all", .kind = KIND_FENCE,
     .help = "fencing setting of a new cluster (default on)"},
    {"op-timeout", "TIME", NUMBER(KIND_DURATION, op_timeout_ms),
     .min = 100, .max = 3600 * 1000, .initial = DEFAULT_OP_TIMEOUT_MS,
     .help = "longest wait for a quorum (default 5s)"},
    {"drain-timeout", "TIME", NUMBER(KIND_DURATION, drain_timeout_ms),
     .min = 0, .max = 24 * 3600 * 1000, .initial = 30 * 1000,
     .help = "longest wait for holders on stop (default 30s)"},
    {"snapshot-log-bytes", "N", NUMBER(KIND_COUNT, snapshot_log_bytes), .unit = "bytes",
     .min = 1 << 10, .max = 1 << 30, .initial = LIMIT_SNAPSHOT_LOG_BYTES,
     .help = "log growth between snapshots (default 67108864)"},
    {"metrics-listen", "PORT", TEXT(KIND_LOCAL_ADDRESS, metrics_listen),
     .help = "HTTP port of /metrics and /healthz, or ADDR:PORT"},
    {"restore", "FILE", TEXT(KIND_FILE, restore), .is_command_line_only = true,
     .help = "start a new cluster from a backup"},
    {"recover", NULL, FLAG(recover), .is_command_line_only = true,
     .help = "continue alone after the quorum is lost for good"},
    {"others-stopped", NULL, FLAG(others_stopped), .is_command_line_only = true,
     .help = "restore, recover: skip the one-hour quarantine"},
    {"ignore-clock", NULL, FLAG(ignores_clock), .is_command_line_only = true,
     .help = "restore, recover: allow data dated in the future"},
    {"log-format", "text|json", .kind = KIND_LOG_FORMAT,
     .help = "format of log messages (default text)"},
    {"unguarded", NULL, FLAG(unguarded),
     .help = "run without the guard: while lockfsd is not\n"
             "running, locks are silently local"},
    {"remove-guard", NULL, FLAG(removes_guard), .is_command_line_only = true,
     .help = "remove the guard from MOUNT, and exit"},
    {"reload", "PID", NUMBER(KIND_COUNT, reload_pid), .unit = "a process", .min = 1,
     .max = INT32_MAX, .action = CONFIG_RELOAD, .is_command_line_only = true,
     .help = "live restart: upgrade and reread the options"},
    {"alone", NULL, FLAG(alone),
     .help = "no supervisor: a crash ends this node's locks"},
    {"foreground", NULL, .letter = 'f', FLAG(foreground),
     .help = "stay in the foreground, and log to stderr"},
    {"help", NULL, .letter = 'h', .action = CONFIG_HELP, .is_command_line_only = true,
     .help = "print this help, and exit"},
    {"version", NULL, .action = CONFIG_VERSION, .is_command_line_only = true,
     .help = "print the version, and exit"},
};
/* clang-format on */

enum {
    ROWS = sizeof rows / sizeof *rows,
    OPERAND_CODE = 1, /* getopt_long() returns this for an operand, if it keeps the order */
    /* getopt_long() returns FIRST_CODE + i for rows[i], unless that option has a short form. */
    FIRST_CODE = UCHAR_MAX + 1,
    HELP_COLUMN = 31,
};

static void add_help(struct text *text, const struct option_row *row)
{
    char usage[64];
    const char letter[] = {'-', row->letter, ',', '\0'};

    snprintf(usage, sizeof usage, "%5s --%s %s", row->letter ? letter : "", row->name,
             row->value ? row->value : "");
    for (const char *line = row->help; *line; usage[0] = '\0') {
        char whole[128];
        const int len = (int)strcspn(line, "\n");
        snprintf(whole, sizeof whole, "%-*s%.*s\n", HELP_COLUMN, usage, len, line);
        text_string(text, whole);
        line += len + (line[len] == '\n');
    }
}

const char *config_help(void)
{
    static char buffer[8192];
    struct text text = {.data = buffer, .size = sizeof buffer - 1};

    text_string(&text, "Usage: lockfsd [options] MOUNT\n"
                       "Serves locks as files in the empty directory MOUNT. See lockfsd(8).\n\n");
    for (const struct option_row *row = rows; row < rows + ROWS; row++)
        add_help(&text, row);
    text_string(&text,
                "\nA TIME is 500ms, 10s, 5m, 2h or 1d. Exit status: 0 stopped by a signal,\n"
                "64 wrong usage, 69 could not start, 70 failed while running, 71 cannot write,\n"
                "78 no longer in its cluster.\n");
    return buffer;
}

const char *config_version(void)
{
    return "lockfsd " LOCKFS_VERSION "\n";
}

struct problem {
    char *message;
    size_t size;
};

/* Formats an error message and returns false, so that callers can write `return complain(...)`. */
__attribute__((format(printf, 2, 3))) static bool complain(const struct problem *problem,
                                                           const char *format, ...)
{
    va_list args;

    va_start(args, format);
    vsnprintf(problem->message, problem->size, format, args);
    va_end(args);
    return false;
}

/* Parsing option values */

static bool set_duration(const struct option_row *row, const char *text, uint32_t *ret_ms,
                         const struct problem *problem)
{
    uint64_t ms;

    if (!text_parse_duration((struct span){text, strlen(text)}, &ms))
        return complain(problem, "--%s: '%s' is not a duration, such as 10s, 500ms or 2h",
                        row->name, text);
    if (ms < row->min || ms > row->max)
        return complain(problem, "--%s: %s is out of range: %g to %g seconds", row->name, text,
                        row->min / 1000.0, row->max / 1000.0);
    *ret_ms = (uint32_t)ms;
    return true;
}

static bool set_count(const struct option_row *row, const char *unit, const char *text,
                      uint32_t *ret_number, const struct problem *problem)
{
    size_t len = strspn(text, "0123456789");

    if (len == 0 || len > 15 || text[len] != '\0')
        return complain(problem, "--%s: '%s' is not a number of %s, such as 1000", row->name, text,
                        unit);
    uint64_t number = strtoull(text, NULL, 10);
    if (number < row->min || number > row->max)
        return complain(problem, "--%s: %s is out of range: %u to %u %s", row->name, text, row->min,
                        row->max, unit);
    *ret_number = (uint32_t)number;
    return true;
}

static bool set_percent(const struct option_row *row, const char *text, uint32_t *ret_permille,
                        const struct problem *problem)
{
    uint64_t thousandths;

    if (!text_parse_decimal((struct span){text, strlen(text)}, &thousandths) ||
        thousandths % 100 != 0 || thousandths / 100 < row->min || thousandths / 100 > row->max)
        return complain(problem, "--%s: '%s' is not a percentage up to %u, such as 5 or 0.5",
                        row->name, text, row->max / 10);
    *ret_permille = (uint32_t)(thousandths / 100);
    return true;
}

static bool set_name(const struct option_row *row, const char *text, char *ret_name,
                     const struct problem *problem)
{
    static const char plain[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-";
    const size_t len = strlen(text);

    if (!len || len >= row->size || strspn(text, plain) != len || text[0] == '-')
        return complain(problem, "--%s: '%s' is not a name of up to %zu letters, digits and ._-",
                        row->name, text, row->size - 1);
    strcpy(ret_name, text);
    return true;
}

/* Concatenates `host`, which may be empty, and `text` into `ret_address`, and checks that the
 * result is a valid address. */
static bool set_address(const struct option_row *row, const char *host, const char *text,
                        char *ret_address, const struct problem *problem)
{
    char why[256];
    struct peer_address parsed;

    if ((size_t)snprintf(ret_address, row->size, "%s%s", host, text) >= row->size)
        return complain(problem, "--%s: an address has at most %zu characters", row->name,
                        row->size - 1);
    if (peer_address_parse(ret_address, &parsed, why, sizeof why) != 0)
        return complain(problem, "--%s: %s", row->name, why);
    return true;
}

/* Stores an address that is given as HOST:PORT or as a bare port. A bare port means the loopback
 * interface, so the port is reachable from other machines only if the operator names a host. */
static bool set_local_address(const struct option_row *row, const char *text, char *ret_address,
                              const struct problem *problem)
{
    const bool is_port = *text && strspn(text, "0123456789") == strlen(text);
    return set_address(row, is_port ? "127.0.0.1:" : "", text, ret_address, problem);
}

static bool set_node_address(const struct option_row *row, const char *text, char *ret_address,
                             const struct problem *problem)
{
    struct peer_address parsed;

    if (peer_address_parse(text, &parsed, NULL, 0) == 0 && !parsed.port)
        return complain(problem, "--%s: other nodes cannot connect to port 0", row->name);
    return set_address(row, "", text, ret_address, problem);
}

static bool set_file(const struct option_row *row, const char *text, char *ret_path,
                     const struct problem *problem)
{
    return (*text && (size_t)snprintf(ret_path, row->size, "%s", text) < row->size) ||
           complain(problem, "--%s needs the name of a file", row->name);
}

/* Resolves the longest prefix of the path that exists, and appends the rest. Whether the rest can
 * be created is found out when the daemon starts. */
static int real_path(const char *path, char *ret_path)
{
    char known[PATH_MAX];
    char real[PATH_MAX];
    char rest[PATH_MAX] = "";
    int error;

    if (strlen(path) >= sizeof known)
        return -ENAMETOOLONG;
    strcpy(known, path);
    while ((error = mounts_resolve(known, real)) != 0) {
        size_t len = strlen(known);
        while (len > 1 && known[len - 1] == '/')
            known[--len] = '\0';
        char *slash = strrchr(known, '/');
        const char *name = slash != NULL ? slash + 1 : known;
        if (name[0] == '\0' || strcmp(known, ".") == 0 || strcmp(name, "..") == 0)
            return error;
        if (strcmp(name, ".") != 0) {
            char longer[PATH_MAX];

            if (snprintf(longer, sizeof longer, "/%s%s", name, rest) >= PATH_MAX)
                return -ENAMETOOLONG;
            strcpy(rest, longer);
        }
        if (slash == NULL)
            strcpy(known, ".");
        else
            slash[slash == known ? 1 : 0] = '\0';
    }
    const char *start = strcmp(real, "/") == 0 && rest[0] != '\0' ? "" : real;
    return snprintf(ret_path, PATH_MAX, "%s%s", start, rest) < PATH_MAX ? 0 : -ENAMETOOLONG;
}

static bool set_directory(const char *option, const char *text, char ret_path[PATH_MAX],
                          const struct problem *problem)
{
    if (text[0] == '\0')
        return complain(problem, "--%s: the directory has an empty name", option);
    const int error = real_path(text, ret_path);
    return !error || complain(problem, "--%s: %s: %s", option, strerror(-error), text);
}

static bool set_mount_point(const char *path, struct config *config, const struct problem *problem)
{
    if (path[0] == '\0')
        return complain(problem, "the directory to mount on has an empty name");
    const int error = real_path(path, config->mount_point);
    return !error || complain(problem, "MOUNT: %s: %s", strerror(-error), path);
}

static bool set_step(const char *text, struct config *config, const struct problem *problem)
{
    static const char *const names[] = {
        [CONFIG_STEP_INIT] = "init", [CONFIG_STEP_LEAVE] = "leave",    [CONFIG_STEP_JOIN] = "join",
        [CONFIG_STEP_SHOW] = "show", [CONFIG_STEP_CHECK] = "check",    [CONFIG_STEP_PLAN] = "plan",
        [CONFIG_STEP_MARK] = "mark", [CONFIG_STEP_REPLACE] = "replace"};

    /* The `lockfs` tool passes the running daemon's arguments first, and then --prepare. Any
     * restore or recovery options among them were meant for that daemon's start, so discard
     * them. */
    config->restore[0] = '\0';
    config->recover = config->others_stopped = config->ignores_clock = false;
    for (size_t step = CONFIG_STEP_INIT; step < sizeof names / sizeof *names; step++)
        if (strcmp(text, names[step]) == 0) {
            config->prepare = (enum config_step)step;
            return true;
        }
    return complain(problem, "--prepare: '%s' is not a known step", text);
}

/* Parses a join token, and then wipes its secret from `text`, because ps(1) shows the command line
 * and the environment. */
static bool set_join_token(const char *origin, char *text, struct config *config,
                           const struct problem *problem)
{
    config->joins = true;
    if (!join_token_parse(text, &config->join_token))
        return complain(problem,
                        "%s: this is not a complete join token; get one with 'lockfs member add' "
                        "on a node of the cluster",
                        origin);
    join_token_wipe(text);
    return true;
}

static bool set_log_format(const char *text, enum report_format *ret_format,
                           const struct problem *problem)
{
    *ret_format = strcmp(text, "json") == 0 ? REPORT_JSON : REPORT_TEXT;
    return *ret_format == REPORT_JSON || strcmp(text, "text") == 0 ||
           complain(problem, "--log-format: '%s' is neither text nor json", text);
}

/* The state of parsing. Configuration files are read first, so that the command line overrides
 * them. */
struct option_parser {
    struct config config;
    struct problem problem;
    bool has_file;
    bool reads_file;
    bool joins_by_argument; /* a join token on the command line overrides the environment */
};

/* Discards any earlier --join or --join-file, because only the last of these options counts. */
static void reset_join(struct option_parser *parser, bool is_join_token)
{
    parser->joins_by_argument = !parser->reads_file;
    parser->config.joins = is_join_token;
    parser->config.hands_join_token_over = is_join_token && parser->joins_by_argument;
    parser->config.join_token.number = 0;
    parser->config.join_file[0] = '\0';
}

static void *member_of(struct config *config, const struct option_row *row)
{
    return (char *)config + row->offset;
}

static bool set_option(struct option_parser *parser, const struct option_row *row, char *text)
{
    struct config *config = &parser->config;
    const struct problem *problem = &parser->problem;
    void *member = member_of(config, row);

    config->named |= row->setting;
    switch (row->kind) {
    case KIND_NONE:
        break;
    case KIND_FLAG:
        *(bool *)member = true;
        break;
    case KIND_COUNT:
        return set_count(row, row->unit, text, member, problem);
    case KIND_DURATION:
        return set_duration(row, text, member, problem);
    case KIND_MILLISECONDS:
        return strpbrk(text, "smhd") ? set_duration(row, text, member, problem)
                                     : set_count(row, "milliseconds", text, member, problem);
    case KIND_PERCENT:
        return set_percent(row, text, member, problem);
    case KIND_NAME:
        return set_name(row, text, member, problem);
    case KIND_FILE:
        return set_file(row, text, member, problem);
    case KIND_DIRECTORY:
        return set_directory(row->name, text, member, problem);
    case KIND_NODE_ADDRESS:
        return set_node_address(row, text, member, problem);
    case KIND_LOCAL_ADDRESS:
        return set_local_address(row, text, member, problem);
    case KIND_MOUNT_POINT:
        return set_mount_point(text, config, problem);
    case KIND_JOIN:
        reset_join(parser, true);
        return strcmp(text, "-") == 0 || set_join_token("--join", text, config, problem);
    case KIND_JOIN_FILE:
        reset_join(parser, false);
        return set_file(row, text, member, problem);
    case KIND_STEP:
        return set_step(text, config, problem);
    case KIND_FENCE:
        config->names_fence = true;
        return fence_mode_parse((struct span){text, strlen(text)}, &config->fence) ||
               complain(problem, "--fence: '%s' is not off, on or all", text);
    case KIND_LOG_FORMAT:
        return set_log_format(text, &config->log_format, problem);
    }
    return true;
}

/* The configuration files */

static bool take_line(struct option_parser *parser, const char *name, char *value)
{
    const struct problem *problem = &parser->problem;
    const struct option_row *row = rows;

    while (row < rows + ROWS && strcmp(row->name, name) != 0)
        row++;
    if (row == rows + ROWS)
        return complain(problem, "there is no option '%s'", name);
    if (row->is_command_line_only)
        return complain(problem, "'%s' is for the command line only", name);
    if (!value != !row->value)
        return complain(problem, "'%s' %s", name, value ? "takes no value" : "needs a value");
    return set_option(parser, row, value ? value : (char[]){""});
}

/* Applies all options in the configuration files. An error message is prefixed with the file name
 * and line number. */
static bool take_lines(struct option_parser *parser, struct config_file *file)
{
    const struct problem *problem = &parser->problem;
    char complaint[512];
    const char *name;
    char *value;
    int got;

    while ((got = config_file_next(file, &name, &value)) > 0 && take_line(parser, name, value))
        ;
    if (got == 0)
        return true;
    if (got < 0)
        complain(problem, "%s", got == -E2BIG ? "this line is too long" : strerror(-got));
    snprintf(complaint, sizeof complaint, "%s", problem->message);
    return complain(problem, "%s:%u: %s", file->path, file->line, complaint);
}

static bool read_files(struct option_parser *parser, const char *path)
{
    struct config_file file;
    const int error = config_file_open(&file, path);

    if (error)
        complain(&parser->problem, "--config: %s: %s",
                 error == -EPERM ? "this is not owned by the owner of the main configuration file"
                                 : strerror(-error),
                 file.path);
    parser->has_file = parser->reads_file = true;
    const bool fine = !error && take_lines(parser, &file);
    parser->reads_file = false;
    config_file_close(&file);
    return fine;
}

/* The command line */

/* The command line, and the option table converted to the form that getopt_long() needs. */
struct command_line {
    int argc;
    char **argv;
    struct option options[ROWS + 1];
    char letters[2 * ROWS + 3];
};

/* Prepares for getopt_long(). `mode` is the prefix of its option string, such as ":". */
static void begin_command_line(int argc, char *argv[], const char *mode,
                               struct command_line *ret_line)
{
    *ret_line = (struct command_line){.argc = argc, .argv = argv};
    char *end = stpcpy(ret_line->letters, mode);
    for (int i = 0; i < ROWS; i++) {
        const struct option_row *row = &rows[i];
        ret_line->options[i] =
            (struct option){row->name, row->value ? required_argument : no_argument, NULL,
                            row->letter ? row->letter : FIRST_CODE + i};
        if (row->letter)
            *end++ = row->letter;
        if (row->letter && row->value)
            *end++ = ':';
    }
    optind = 0; /* makes the C library reset all of its state */
    opterr = 0;
}

static int next_code(const struct command_line *line)
{
    return getopt_long(line->argc, line->argv, line->letters, line->options, NULL);
}

/* Returns the option for which getopt_long() has returned `code`, or NULL if the code indicates an
 * error or the end of the options. */
static const struct option_row *row_of(const struct command_line *line, int code)
{
    for (int i = 0; i < ROWS; i++)
        if (line->options[i].val == code)
            return &rows[i];
    return NULL;
}

/* Returns the value of --config, or NULL. Arguments after an error, --help or --version are
 * ignored. */
static const char *find_file(int argc, char *argv[])
{
    struct command_line line;
    const char *path = NULL;

    /* The "-" disables reordering. Otherwise musl would move an option that lacks its value in
     * front of an operand. */
    begin_command_line(argc, argv, "-:", &line);
    for (int code; (code = next_code(&line)) != -1;) {
        if (code == OPERAND_CODE)
            continue;
        const struct option_row *row = row_of(&line, code);
        if (!row || row->action == CONFIG_HELP || row->action == CONFIG_VERSION)
            break;
        if (strcmp(row->name, "config") == 0)
            path = optarg;
    }
    return path;
}

static void complain_option(const struct command_line *line, int code,
                            const struct problem *problem)
{
    const char *argument = line->argv[optind - 1];

    if (code == ':')
        complain(problem, "option '%s' needs a value", argument);
    else if (row_of(line, optopt))
        complain(problem, "option '%s' takes no value", argument);
    else if (optopt != 0)
        complain(problem, "unknown option '-%c'", optopt);
    else
        complain(problem, "unknown option '%s'", argument);
}

/* Applies the command-line options. Returns CONFIG_RUN unless an error or an option such as --help
 * ends parsing early. */
static enum config_action read_command_line(struct option_parser *parser, int argc, char *argv[])
{
    struct command_line line;
    int code;

    begin_command_line(argc, argv, ":", &line);
    while ((code = next_code(&line)) != -1) {
        const struct option_row *row = row_of(&line, code);
        if (!row)
            complain_option(&line, code, &parser->problem);
        if (!row || !set_option(parser, row, optarg))
            return CONFIG_USAGE_ERROR;
        if (row->action)
            return row->action;
    }
    return CONFIG_RUN;
}

/* Join tokens from a file or the environment */

/* Reads the join token from --join-file. The file may be missing or empty, because a node that has
 * already joined does not need it, and a daemon may be waiting for it to appear. */
static bool read_join_file(struct config *config, const struct problem *problem)
{
    char text[JOIN_TOKEN_BYTES + 2] = "";
    FILE *file = fopen(config->join_file, "re");
    const int error = !file || (!fgets(text, sizeof text, file) && ferror(file)) ? errno : 0;

    if (file)
        fclose(file);
    if (error && error != ENOENT)
        return complain(problem, "--join-file: %s: %s", strerror(error), config->join_file);
    config->joins = !config->waits_for_cluster;
    text[strcspn(text, " \t\r\n")] = '\0';
    return !text[0] || set_join_token(config->join_file, text, config, problem);
}

/* Reads a join token from an environment variable if `counts` is set. The variable is removed in
 * any case, so that no child inherits it. */
static bool take_variable(const char *name, bool counts, struct config *config,
                          const struct problem *problem)
{
    char *text = getenv(name);
    bool fine = true;

    if (!text)
        return true;
    if (counts && *text) {
        config->join_file[0] = '\0';
        config->hands_join_token_over = true;
        fine = set_join_token(name, text, config, problem);
    }
    unsetenv(name);
    memset(text, 'x', strlen(text));
    return fine;
}

static bool find_join_token(struct option_parser *parser)
{
    struct config *config = &parser->config;
    const struct problem *problem = &parser->problem;

    /* If the name that 0.10.0 used were ignored, a new node would start a cluster of its own, and
     * grant the same locks as the cluster that it was meant to join. */
    if (getenv("LOCKFS_INVITATION"))
        return complain(problem, "LOCKFS_INVITATION has been renamed to " JOIN_TOKEN_VARIABLE);
    return take_variable(JOIN_TOKEN_VARIABLE, !parser->joins_by_argument, config, problem) &&
           take_variable(HANDOVER, true, config, problem) &&
           (!config->join_file[0] || read_join_file(config, problem));
}

char *config_handover(const struct config *config)
{
    static char entry[sizeof HANDOVER + JOIN_TOKEN_BYTES] = HANDOVER "=";

    if (!config->hands_join_token_over || !config->join_token.number)
        return NULL;
    join_token_format(&config->join_token, entry + sizeof HANDOVER);
    return entry;
}

/* Checks of the options as a whole */

static bool check_combination(const struct config *config, const struct problem *problem)
{
    const bool restores = config->restore[0] || config->recover;

    if (config->removes_guard && config->unguarded)
        return complain(problem, "--remove-guard and --%s cannot be combined",
                        config->no_mount ? "no-mount" : "unguarded");
    if (config->restore[0] && config->recover)
        return complain(problem, "--restore and --recover cannot be combined");
    if (config->joins && restores && !config->prepare)
        return complain(
            problem,
            "--restore and --recover start a new cluster, so they cannot be combined with --join");
    if ((config->others_stopped || config->ignores_clock) && !restores)
        return complain(problem, "--others-stopped and --ignore-clock need --restore or --recover");
    return true;
}

/* Checks that the TTL, the election timeout and the heartbeat interval are consistent, but only if
 * all three were given. For an omitted setting, the data directory may have a value other than the
 * default. */
static bool check_cluster(const struct config *config, const struct problem *problem)
{
    const uint32_t all = CONFIG_NAMED_TTL | CONFIG_NAMED_ELECTION | CONFIG_NAMED_HEARTBEAT;

    return (config->named & all) != all ||
           config_check_settings(&config->cluster.settings, problem->message, problem->size);
}

static bool check_mount_point(char *const *arguments, int count, bool has_file,
                              struct config *config, const struct problem *problem)
{
    /* Refuse a mount point together with --no-mount. It would remain a plain directory, in which
     * locks would silently be local. */
    if (config->no_mount)
        return (!count && !config->mount_point[0]) ||
               complain(problem, "--no-mount and a mount point cannot be combined");
    config->makes_mount_point = count == 0 || !privilege_is_root();
    if (count > 1)
        return complain(problem, "unexpected argument '%s'", arguments[1]);
    if (count == 1)
        return set_mount_point(arguments[0], config, problem);
    if (config->mount_point[0])
        return true;
    if (has_file)
        return set_mount_point(DEFAULT_MOUNT, config, problem);
    return complain(problem, "the mount point is missing: name a directory, such as /locks");
}

/* Appends a directory name derived from the mount point. For example, /home/ann/my-locks becomes
 * home-ann-my%2dlocks. */
static void add_data_name(struct text *path, const struct config *config)
{
    if (config->no_mount) {
        text_string(path, "%none");
        return;
    }
    for (const char *at = config->mount_point + 1; *at; at++)
        text_string(path, *at == '/'   ? "-"
                          : *at == '-' ? "%2d"
                          : *at == '%' ? "%25"
                                       : (char[]){*at, '\0'});
}

static bool is_own(const char *path)
{
    struct stat status;

    return stat(path, &status) == 0 && status.st_uid == geteuid();
}

static bool default_data(struct config *config, char ret_path[PATH_MAX],
                         const struct problem *problem)
{
    static const char too_long[] = "--data: the default path is too long; pass a shorter one";
    const char *state = getenv("XDG_STATE_HOME");
    const char *home = getenv("HOME");
    struct text path = {.data = ret_path, .size = PATH_MAX - 1};
    char base[PATH_MAX];
    char old[PATH_MAX + 32];

    if (privilege_is_root() || (geteuid() == 0 && is_own(ROOT_DATA))) {
        strcpy(ret_path, ROOT_DATA);
        return true;
    }
    if (state != NULL && state[0] == '/') { /* a relative XDG_STATE_HOME is ignored */
        text_string(&path, state);
    } else if (home != NULL && home[0] == '/') {
        text_string(&path, home);
        text_string(&path, "/.local/state");
    } else {
        return complain(problem,
                        "there is no default for --data, because HOME is not set; pass --data");
    }
    const int state_len = (int)path.len;
    text_string(&path, "/lockfsd/");
    const size_t name_at = path.len;
    add_data_name(&path, config);
    if (path.len >= path.size || path.len - name_at > NAME_MAX)
        return complain(problem, "%s", too_long);
    ret_path[path.len] = '\0';
    /* Prefer data at an old default path: release 0.10.0 used one path for all machines, and 0.9.0
     * one for all mount points. Such data must be found, so that it is rejected for its old format.
     * If it were overlooked, this node would start a second cluster. */
    snprintf(old, sizeof old, "%s/identity", ret_path);
    if (is_own(old))
        return true;
    strcpy(base, ret_path);
    base[name_at - 1] = '\0';
    if (!user_data_find(base, base + name_at, config->joins, ret_path, &config->other_data))
        return complain(problem, "%s", too_long);
    snprintf(old, sizeof old, "%.*s/lockfs/identity", state_len, ret_path);
    if (!is_own(ret_path) && is_own(old))
        strcpy(ret_path + state_len, "/lockfs");
    return true;
}

static bool lies_in(const char *path, const char *directory)
{
    size_t len = strlen(directory);

    return strncmp(path, directory, len) == 0 && (path[len] == '\0' || path[len] == '/');
}

static bool check_data(struct config *config, const struct problem *problem)
{
    char buffer[PATH_MAX];

    if (!config->data[0] && (!default_data(config, buffer, problem) ||
                             !set_directory("data", buffer, config->data, problem)))
        return false;
    return config->no_mount || !lies_in(config->data, config->mount_point) ||
           complain(problem, "--data: %s must not be below the mount point %s", config->data,
                    config->mount_point);
}

enum config_action config_parse(int argc, char *argv[], struct config *ret_config, char *message,
                                size_t message_size)
{
    struct option_parser parser = {.problem = {message, message_size}};
    struct config *config = &parser.config;
    const struct problem *problem = &parser.problem;

    for (const struct option_row *row = rows; row < rows + ROWS; row++)
        if (row->initial)
            *(uint32_t *)member_of(config, row) = row->initial;
    config->fence = FENCE_ON;
    const char *path = find_file(argc, argv);
    if (path && !read_files(&parser, path))
        return CONFIG_USAGE_ERROR;
    const enum config_action action = read_command_line(&parser, argc, argv);
    if (action == CONFIG_RELOAD)
        ret_config->reload_pid = config->reload_pid;
    if (action != CONFIG_RUN)
        return action;
    config->unguarded = config->unguarded || config->no_mount;
    if (!find_join_token(&parser) || !check_combination(config, problem) ||
        (!config->removes_guard && !check_cluster(config, problem)) ||
        !check_mount_point(argv + optind, argc - optind, parser.has_file, config, problem) ||
        (!config->removes_guard && !check_data(config, problem)))
        return CONFIG_USAGE_ERROR;
    *ret_config = *config;
    return config->removes_guard ? CONFIG_REMOVE_GUARD : CONFIG_RUN;
}

/* The settings of the cluster */

bool config_check_settings(const struct cluster_settings *settings, char *message,
                           size_t message_size)
{
    const struct problem problem = {message, message_size};

    if (settings->heartbeat_ms * ELECTION_HEARTBEATS >= settings->election_ms)
        return complain(&problem,
                        "--heartbeat-ms: %" PRIu32 " is not less than half of --election-ms, "
                        "%" PRIu32,
                        settings->heartbeat_ms, settings->election_ms);
    if (settings->ttl_ms < LIMIT_TTL_ELECTIONS * settings->election_ms)
        return complain(
            &problem, "--ttl: %g seconds is less than ten times --election-ms, %g seconds",
            settings->ttl_ms / 1000.0, LIMIT_TTL_ELECTIONS * settings->election_ms / 1000.0);
    return true;
}

void config_get_cluster(const struct config *config, struct cluster *ret_cluster)
{
    cluster_clear(ret_cluster);
    ret_cluster->settings = config->cluster.settings;
    strcpy(ret_cluster->listen, config->cluster.listen);
    strcpy(ret_cluster->address, config->cluster.address);
}

static uint32_t *setting_of(struct cluster_settings *settings, const struct option_row *row)
{
    const size_t offset = row->offset - offsetof(struct config, cluster.settings);
    assert(offset < sizeof *settings);
    return (uint32_t *)(void *)((char *)settings + offset);
}

void config_override_settings(const struct config *config, struct cluster_settings *settings)
{
    struct cluster_settings given = config->cluster.settings;

    for (const struct option_row *row = rows; row < rows + ROWS; row++)
        if (config->named & row->setting)
            *setting_of(settings, row) = *setting_of(&given, row);
}

static bool check_unchanged(const struct config *config, const struct cluster *known,
                            const struct problem *problem)
{
    struct cluster_settings given = config->cluster.settings;
    struct cluster_settings stored = known->settings;

    /* The cluster's TTL can be changed at run time, so also accept a configuration that still has
     * the original TTL. */
    if (given.ttl_ms != stored.ttl_ms)
        stored.ttl_ms = known->ttl_began_ms;
    for (const struct option_row *row = rows; row < rows + ROWS; row++) {
        const double unit = row->kind == KIND_DURATION ? 1000 : row->kind == KIND_PERCENT ? 10 : 1;
        if ((config->named & row->setting) && *setting_of(&given, row) != *setting_of(&stored, row))
            return complain(
                problem, "--%s: this cluster was created with %g, and cannot be started with %g",
                row->name, *setting_of(&stored, row) / unit, *setting_of(&given, row) / unit);
    }
    return true;
}

bool config_merge(const struct config *config, struct cluster *known, char *message,
                  size_t message_size)
{
    const struct problem problem = {message, message_size};
    const struct config_cluster *given = &config->cluster;

    /* Refuse a join token for another cluster. If it were ignored, this machine would appear to
     * have joined, but its locks would not exclude that cluster's nodes. */
    if (config->joins && (config->join_token.number ? config->join_token.cluster != known->number
                                                    : known->members_count == 1))
        return complain(&problem,
                        "--join: this data directory belongs to another cluster, and is left as it "
                        "is. To switch to the cluster of the join token, run 'lockfs join "
                        "--force', or move the directory away");
    if (!check_unchanged(config, known, &problem))
        return false;
    if (given->address[0] || (given->listen[0] && strcmp(given->listen, known->listen) != 0))
        strcpy(known->address, given->address);
    /* If the cluster's first start failed, do not keep the listen address that it stored. */
    if (given->listen[0] || (known->is_new && known->id == CLUSTER_FIRST_ID))
        strcpy(known->listen, given->listen);
    return true;
}
