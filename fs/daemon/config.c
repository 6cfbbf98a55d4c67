/* What the daemon is told on its command line, and in its configuration file. See config.h. */
#include "config.h"

#include <errno.h>
#include <getopt.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "config_file.h"
#include "fs/base/limits.h"
#include "fs/base/text.h"
#include "fs/net/peer_address.h"
#include "fs/os/mounts.h"

static const char help[] =
    "Usage: lockfsd [options] MOUNT\n"
    "       lockfsd --reload PID\n"
    "       lockfsd --remove-guard MOUNT\n"
    "Serves locks as files in the empty directory MOUNT. For a cluster of several\n"
    "machines see lockfs(7).\n"
    "\n"
    "      --config FILE            read options from FILE, one a line: 'ttl 20'\n"
    "      --data DIR               the data directory, not below MOUNT (default:\n"
    "                               /var/lib/lockfs for root, else\n"
    "                               $XDG_STATE_HOME/lockfs or ~/.local/state/lockfs)\n"
    "      --join INVITATION        join the cluster where 'lockfs member add' has\n"
    "                               printed this; '-' reads it from standard input\n"
    "      --wait-for-cluster       begin no cluster: refuse every lock until\n"
    "                               'lockfs init' or 'lockfs join' has succeeded\n"
    "      --prepare STEP           do a step of those two commands, and exit\n"
    "      --listen ADDR:PORT       where other nodes connect (default: none while\n"
    "                               this node is alone, then 0.0.0.0:7101)\n"
    "      --address ADDR:PORT      where they reach that port, if NAT is in the way\n"
    "      --ttl TIME               end the claims of a node silent for this: ten\n"
    "                               times --election-ms to 1h (default 10s)\n"
    "      --election-ms N          replace a leader silent for this (default 500)\n"
    "      --heartbeat-ms N         interval of a leader's messages, less than half\n"
    "                               of --election-ms (default 100)\n"
    "      --max-drift PERCENT      difference in the rates of clocks (default 5)\n"
    "      --op-timeout TIME        longest wait for other nodes (default 5s)\n"
    "      --drain-timeout TIME     longest wait for claims at SIGTERM (default 30s)\n"
    "      --snapshot-log-bytes N   snapshot after so much log (default 67108864)\n"
    "      --metrics-listen PORT    HTTP port of /metrics and /healthz, or ADDR:PORT\n"
    "      --restore FILE           begin a new cluster from a backup\n"
    "      --recover                go on alone when the majority is lost for good\n"
    "      --others-stopped         with these two: grant at once, not in an hour\n"
    "      --ignore-clock           and go on if the data are ahead of the clock\n"
    "      --log-format text|json   the form of messages (default text)\n"
    "      --unguarded              work without the guard, which needs root: while\n"
    "                               lockfsd is not running, locks are silently local\n"
    "      --remove-guard           remove the guard from MOUNT, and exit\n"
    "      --reload PID             upgrade that daemon, and reread its options\n"
    "      --alone                  no supervisor: a crash ends this machine's locks\n"
    "  -f, --foreground             stay in the foreground, with messages on stderr\n"
    "  -h, --help                   print this, and exit\n"
    "      --version                print the version, and exit\n"
    "\n"
    "A TIME is 500ms, 10s, 5m, 2h or 1d. Exit status: 0 stopped by a signal,\n"
    "64 wrong usage, 69 could not start, 70 something has failed, 71 cannot write,\n"
    "78 no longer a member.\n";

const char *config_help(void)
{
    return help;
}

const char *config_version(void)
{
    return "lockfsd " LOCKFS_VERSION "\n";
}

/* Options without a letter have numbers that no letter has. */
enum option_code {
    OPTION_CONFIG = 256,
    OPTION_DATA,
    OPTION_LISTEN,
    OPTION_ADDRESS,
    OPTION_JOIN,
    OPTION_WAIT_FOR_CLUSTER,
    OPTION_PREPARE,
    OPTION_TTL,
    OPTION_ELECTION,
    OPTION_HEARTBEAT,
    OPTION_MAX_DRIFT,
    OPTION_OP_TIMEOUT,
    OPTION_DRAIN_TIMEOUT,
    OPTION_SNAPSHOT_LOG_BYTES,
    OPTION_METRICS_LISTEN,
    OPTION_RESTORE,
    OPTION_RECOVER,
    OPTION_OTHERS_STOPPED,
    OPTION_IGNORE_CLOCK,
    OPTION_LOG_FORMAT,
    OPTION_UNGUARDED,
    OPTION_REMOVE_GUARD,
    OPTION_RELOAD,
    OPTION_ALONE,
    OPTION_VERSION,
    OPTION_INVALID_LINE, /* of the file; the complaint is written */
    OPTION_FOREGROUND = 'f',
    OPTION_HELP = 'h',
};

static const struct option options[] = {
    {"config", required_argument, NULL, OPTION_CONFIG},
    {"data", required_argument, NULL, OPTION_DATA},
    {"listen", required_argument, NULL, OPTION_LISTEN},
    {"address", required_argument, NULL, OPTION_ADDRESS},
    {"join", required_argument, NULL, OPTION_JOIN},
    {"wait-for-cluster", no_argument, NULL, OPTION_WAIT_FOR_CLUSTER},
    {"prepare", required_argument, NULL, OPTION_PREPARE},
    {"ttl", required_argument, NULL, OPTION_TTL},
    {"election-ms", required_argument, NULL, OPTION_ELECTION},
    {"heartbeat-ms", required_argument, NULL, OPTION_HEARTBEAT},
    {"max-drift", required_argument, NULL, OPTION_MAX_DRIFT},
    {"op-timeout", required_argument, NULL, OPTION_OP_TIMEOUT},
    {"drain-timeout", required_argument, NULL, OPTION_DRAIN_TIMEOUT},
    {"snapshot-log-bytes", required_argument, NULL, OPTION_SNAPSHOT_LOG_BYTES},
    {"metrics-listen", required_argument, NULL, OPTION_METRICS_LISTEN},
    {"restore", required_argument, NULL, OPTION_RESTORE},
    {"recover", no_argument, NULL, OPTION_RECOVER},
    {"others-stopped", no_argument, NULL, OPTION_OTHERS_STOPPED},
    {"ignore-clock", no_argument, NULL, OPTION_IGNORE_CLOCK},
    {"log-format", required_argument, NULL, OPTION_LOG_FORMAT},
    {"unguarded", no_argument, NULL, OPTION_UNGUARDED},
    {"remove-guard", no_argument, NULL, OPTION_REMOVE_GUARD},
    {"reload", required_argument, NULL, OPTION_RELOAD},
    {"alone", no_argument, NULL, OPTION_ALONE},
    {"version", no_argument, NULL, OPTION_VERSION},
    {"foreground", no_argument, NULL, OPTION_FOREGROUND},
    {"help", no_argument, NULL, OPTION_HELP},
    {NULL, 0, NULL, 0},
};

struct problem {
    char *message;
    size_t size;
};

/* Formats the message. Always returns false, for the caller to pass on. */
__attribute__((format(printf, 2, 3))) static bool complain(const struct problem *problem,
                                                           const char *format, ...)
{
    va_list args;

    va_start(args, format);
    vsnprintf(problem->message, problem->size, format, args);
    va_end(args);
    return false;
}

/* Options come from the lines of a file first, and then from the command line, which thus wins. */
struct source {
    const char *path; /* of the file; NULL: there is none, or all of it is read */
    struct config_file lines;
};

static bool open_source(int argc, char *argv[], struct source *source,
                        const struct problem *problem);
static int next_option(struct source *source, int argc, char *argv[],
                       const struct problem *problem);
static void close_source(struct source *source, bool fine, const struct problem *problem);
static void complain_option(const struct problem *problem, int code, const char *argument);
static bool set_duration(const char *option, const char *text, uint32_t min_ms, uint32_t max_ms,
                         uint32_t *ret_ms, const struct problem *problem);
static bool set_number(const char *option, const char *unit, const char *text, uint32_t min,
                       uint32_t max, uint32_t *ret_number, const struct problem *problem);
static bool set_milliseconds(const char *option, const char *text, uint32_t min, uint32_t max,
                             uint32_t *ret_ms, const struct problem *problem);
static bool set_max_drift(const char *text, uint32_t *ret_permille, const struct problem *problem);
static bool set_node_address(const char *option, const char *text, char *ret_address,
                             const struct problem *problem);
static bool set_join(char *text, struct config *config, const struct problem *problem);
static bool set_step(const char *text, enum config_step *ret_step, const struct problem *problem);
static bool set_metrics_listen(const char *text, char *ret_address, const struct problem *problem);
static bool check_cluster(const struct config *config, const struct problem *problem);
static bool set_mount_point(const char *const *arguments, int count, struct config *config,
                            const struct problem *problem);
static bool set_data(const char *data, struct config *config, const struct problem *problem);
static bool check_data(struct config *config, const struct problem *problem);

enum config_action config_parse(int argc, char *argv[], struct config *ret_config, char *message,
                                size_t message_size)
{
    const struct problem problem = {message, message_size};
    struct config config = {
        .cluster.settings = {CONFIG_TTL_MS_DEFAULT, CONFIG_ELECTION_MS_DEFAULT,
                             CONFIG_HEARTBEAT_MS_DEFAULT, CONFIG_MAX_DRIFT_PERMILLE_DEFAULT},
        .op_timeout_ms = CONFIG_OP_TIMEOUT_MS_DEFAULT,
        .drain_timeout_ms = CONFIG_DRAIN_TIMEOUT_MS_DEFAULT,
        .snapshot_log_bytes = LIMIT_SNAPSHOT_LOG_BYTES,
    };
    struct cluster_settings *settings = &config.cluster.settings;
    struct source source = {.path = NULL};
    bool remove_guard = false;
    bool fine = open_source(argc, argv, &source, &problem);
    int code;

    while (fine && (code = next_option(&source, argc, argv, &problem)) != -1) {
        switch (code) {
        case OPTION_CONFIG: /* it is read already */
            break;
        case OPTION_DATA:
            fine = set_data(optarg, &config, &problem);
            break;
        case OPTION_LISTEN:
            fine = set_node_address("--listen", optarg, config.cluster.listen, &problem);
            break;
        case OPTION_ADDRESS:
            fine = set_node_address("--address", optarg, config.cluster.address, &problem);
            break;
        case OPTION_JOIN:
            fine = set_join(optarg, &config, &problem);
            break;
        case OPTION_WAIT_FOR_CLUSTER:
            config.waits_for_cluster = true;
            break;
        case OPTION_PREPARE:
            fine = set_step(optarg, &config.prepare, &problem);
            break;
        case OPTION_TTL:
            fine = set_duration("--ttl", optarg, CONFIG_TTL_MS_MIN, CONFIG_TTL_MS_MAX,
                                &settings->ttl_ms, &problem);
            config.named |= CONFIG_NAMED_TTL;
            break;
        case OPTION_ELECTION:
            fine = set_milliseconds("--election-ms", optarg, CONFIG_ELECTION_MS_MIN,
                                    CONFIG_ELECTION_MS_MAX, &settings->election_ms, &problem);
            config.named |= CONFIG_NAMED_ELECTION;
            break;
        case OPTION_HEARTBEAT:
            fine = set_milliseconds("--heartbeat-ms", optarg, CONFIG_HEARTBEAT_MS_MIN,
                                    CONFIG_ELECTION_MS_MAX, &settings->heartbeat_ms, &problem);
            config.named |= CONFIG_NAMED_HEARTBEAT;
            break;
        case OPTION_MAX_DRIFT:
            fine = set_max_drift(optarg, &settings->max_drift_permille, &problem);
            config.named |= CONFIG_NAMED_MAX_DRIFT;
            break;
        case OPTION_OP_TIMEOUT:
            fine = set_duration("--op-timeout", optarg, CONFIG_OP_TIMEOUT_MS_MIN,
                                CONFIG_OP_TIMEOUT_MS_MAX, &config.op_timeout_ms, &problem);
            break;
        case OPTION_DRAIN_TIMEOUT:
            fine = set_duration("--drain-timeout", optarg, CONFIG_DRAIN_TIMEOUT_MS_MIN,
                                CONFIG_DRAIN_TIMEOUT_MS_MAX, &config.drain_timeout_ms, &problem);
            break;
        case OPTION_SNAPSHOT_LOG_BYTES:
            fine =
                set_number("--snapshot-log-bytes", "bytes", optarg, CONFIG_SNAPSHOT_LOG_BYTES_MIN,
                           CONFIG_SNAPSHOT_LOG_BYTES_MAX, &config.snapshot_log_bytes, &problem);
            break;
        case OPTION_METRICS_LISTEN:
            fine = set_metrics_listen(optarg, config.metrics_listen, &problem);
            break;
        case OPTION_RESTORE:
            if (!*optarg || snprintf(config.restore, PATH_MAX, "%s", optarg) >= PATH_MAX)
                fine = complain(&problem, "--restore needs the name of a file");
            break;
        case OPTION_RECOVER:
            config.recover = true;
            break;
        case OPTION_OTHERS_STOPPED:
            config.others_stopped = true;
            break;
        case OPTION_IGNORE_CLOCK:
            config.ignores_clock = true;
            break;
        case OPTION_LOG_FORMAT:
            config.log_format = strcmp(optarg, "json") == 0 ? REPORT_JSON : REPORT_TEXT;
            fine = config.log_format == REPORT_JSON || strcmp(optarg, "text") == 0 ||
                   complain(&problem, "--log-format: '%s' is neither text nor json", optarg);
            break;
        case OPTION_UNGUARDED:
            config.unguarded = true;
            break;
        case OPTION_REMOVE_GUARD:
            remove_guard = true;
            break;
        case OPTION_RELOAD:
            return set_number("--reload", "a process", optarg, 1, INT32_MAX,
                              &ret_config->reload_pid, &problem)
                       ? CONFIG_RELOAD
                       : CONFIG_USAGE_ERROR;
        case OPTION_ALONE:
            config.alone = true;
            break;
        case OPTION_FOREGROUND:
            config.foreground = true;
            break;
        case OPTION_HELP:
            return CONFIG_HELP;
        case OPTION_VERSION:
            return CONFIG_VERSION;
        case OPTION_INVALID_LINE:
            fine = false;
            break;
        default:
            complain_option(&problem, code, argv[optind - 1]);
            fine = false;
            break;
        }
    }
    close_source(&source, fine, &problem);
    if (fine && remove_guard && config.unguarded)
        fine = complain(&problem, "--remove-guard and --unguarded do not go together");
    if (fine && config.restore[0] && config.recover)
        fine = complain(&problem, "--restore and --recover do not go together");
    if (fine && config.joins && (config.restore[0] || config.recover))
        fine = complain(&problem, "--restore and --recover begin a new cluster: leave --join out");
    if (fine && config.prepare && (config.joins || config.restore[0] || config.recover))
        fine = complain(&problem, "'lockfs init' and 'lockfs join' are not for a lockfsd that has "
                                  "the option --join, --restore or --recover");
    config.joins |= config.prepare == CONFIG_STEP_LEAVE || config.prepare == CONFIG_STEP_JOIN;
    if (fine && (config.others_stopped || config.ignores_clock) && !config.restore[0] &&
        !config.recover)
        fine = complain(&problem,
                        "--others-stopped and --ignore-clock are for --restore and --recover");
    if (fine && !remove_guard)
        fine = check_cluster(&config, &problem);
    if (fine)
        fine =
            set_mount_point((const char *const *)argv + optind, argc - optind, &config, &problem);
    if (fine && !remove_guard)
        fine = check_data(&config, &problem);
    if (!fine)
        return CONFIG_USAGE_ERROR;
    *ret_config = config;
    return remove_guard ? CONFIG_REMOVE_GUARD : CONFIG_RUN;
}

static void begin_command_line(void)
{
    optind = 0; /* glibc: begin anew, with all that it remembers */
    opterr = 0;
}

static bool open_source(int argc, char *argv[], struct source *source,
                        const struct problem *problem)
{
    int code;

    begin_command_line();
    while ((code = getopt_long(argc, argv, ":fh", options, NULL)) != -1 && code != '?' &&
           code != ':' && code != OPTION_HELP && code != OPTION_VERSION)
        if (code == OPTION_CONFIG)
            source->path = optarg;
    begin_command_line();
    if (!source->path)
        return true;
    source->lines.file = fopen(source->path, "re");
    if (source->lines.file)
        return true;
    complain(problem, "--config: %s: %s", strerror(errno), source->path);
    source->path = NULL;
    return false;
}

static int next_line(struct source *source, const struct problem *problem);

static int next_option(struct source *source, int argc, char *argv[], const struct problem *problem)
{
    const int code = source->path ? next_line(source, problem) : -1;
    return code != -1 ? code : getopt_long(argc, argv, ":fh", options, NULL);
}

/* Returns the code of the next option in the file, or -1 at its end. */
static int next_line(struct source *source, const struct problem *problem)
{
    const struct option *option = options;
    const char *name;

    const int got = config_file_next(&source->lines, &name, &optarg);
    if (got == 0) {
        close_source(source, true, problem);
        return -1;
    }
    if (got < 0) {
        complain(problem, "%s", got == -E2BIG ? "this line is too long" : strerror(-got));
        return OPTION_INVALID_LINE;
    }
    while (option->name && strcmp(option->name, name) != 0)
        option++;
    switch (option->val) {
    case 0:
        complain(problem, "there is no option '%s'", name);
        return OPTION_INVALID_LINE;
    case OPTION_CONFIG:
    case OPTION_REMOVE_GUARD:
    case OPTION_RELOAD:
    case OPTION_PREPARE:
    case OPTION_VERSION:
    case OPTION_RESTORE:
    case OPTION_RECOVER:
    case OPTION_OTHERS_STOPPED:
    case OPTION_IGNORE_CLOCK:
    case OPTION_HELP:
        complain(problem, "'%s' is for the command line only", name);
        return OPTION_INVALID_LINE;
    default:
        if (!optarg == !option->has_arg)
            return option->val;
        complain(problem, "'%s' %s", name, optarg ? "takes no value" : "needs a value");
        return OPTION_INVALID_LINE;
    }
}

/* Closes the file. After an error, puts the file's name and line number before the message. */
static void close_source(struct source *source, bool fine, const struct problem *problem)
{
    char complaint[512];

    if (!source->path)
        return;
    if (!fine) {
        snprintf(complaint, sizeof complaint, "%s", problem->message);
        complain(problem, "%s:%u: %s", source->path, source->lines.line, complaint);
    }
    fclose(source->lines.file);
    source->path = NULL;
}

static void complain_option(const struct problem *problem, int code, const char *argument)
{
    if (code == ':')
        complain(problem, "option '%s' needs a value", argument);
    else if (optopt > UCHAR_MAX || optopt == OPTION_FOREGROUND || optopt == OPTION_HELP)
        complain(problem, "option '%s' takes no value", argument);
    else if (optopt != 0)
        complain(problem, "unknown option '-%c'", optopt);
    else
        complain(problem, "unknown option '%s'", argument);
}

static bool set_duration(const char *option, const char *text, uint32_t min_ms, uint32_t max_ms,
                         uint32_t *ret_ms, const struct problem *problem)
{
    uint64_t ms;

    if (!text_parse_duration((struct span){text, strlen(text)}, &ms))
        return complain(problem, "%s: '%s' is not a duration, such as 10s, 500ms or 2h", option,
                        text);
    if (ms < min_ms || ms > max_ms)
        return complain(problem, "%s: %s is out of range: %g to %g seconds", option, text,
                        min_ms / 1000.0, max_ms / 1000.0);
    *ret_ms = (uint32_t)ms;
    return true;
}

static bool set_number(const char *option, const char *unit, const char *text, uint32_t min,
                       uint32_t max, uint32_t *ret_number, const struct problem *problem)
{
    size_t len = strspn(text, "0123456789");

    if (len == 0 || len > 15 || text[len] != '\0')
        return complain(problem, "%s: '%s' is not a number of %s, such as 1000", option, text,
                        unit);
    uint64_t number = strtoull(text, NULL, 10);
    if (number < min || number > max)
        return complain(problem, "%s: %s is out of range: %u to %u %s", option, text, min, max,
                        unit);
    *ret_number = (uint32_t)number;
    return true;
}

/* A duration in which a number without a unit counts milliseconds. */
static bool set_milliseconds(const char *option, const char *text, uint32_t min, uint32_t max,
                             uint32_t *ret_ms, const struct problem *problem)
{
    if (strpbrk(text, "smhd") != NULL)
        return set_duration(option, text, min, max, ret_ms, problem);
    return set_number(option, "milliseconds", text, min, max, ret_ms, problem);
}

static bool set_max_drift(const char *text, uint32_t *ret_permille, const struct problem *problem)
{
    uint64_t thousandths;

    if (!text_parse_decimal((struct span){text, strlen(text)}, &thousandths) ||
        thousandths % 100 != 0 || thousandths / 100 > CONFIG_MAX_DRIFT_PERMILLE_MAX)
        return complain(problem, "--max-drift: '%s' is not a percentage up to %d, such as 5 or 0.5",
                        text, CONFIG_MAX_DRIFT_PERMILLE_MAX / 10);
    *ret_permille = (uint32_t)(thousandths / 100);
    return true;
}

/* The cluster */

static bool set_address(const char *option, const char *text, size_t len, char *ret_address,
                        const struct problem *problem)
{
    char address[CLUSTER_ADDRESS_BYTES];
    char why[256];
    struct peer_address parsed;

    if (len >= sizeof address)
        return complain(problem, "%s: an address has at most %zu characters", option,
                        sizeof address - 1);
    memcpy(address, text, len);
    address[len] = '\0';
    if (peer_address_parse(address, &parsed, why, sizeof why) != 0)
        return complain(problem, "%s: %s", option, why);
    strcpy(ret_address, address);
    return true;
}

/* A bare port means the loopback interface, so metrics are public only if the operator says so. */
static bool set_metrics_listen(const char *text, char *ret_address, const struct problem *problem)
{
    char address[CLUSTER_ADDRESS_BYTES];
    const bool is_port = *text && strspn(text, "0123456789") == strlen(text);
    const int len = snprintf(address, sizeof address, "%s%s", is_port ? "127.0.0.1:" : "", text);
    return set_address("--metrics-listen", address, (size_t)len, ret_address, problem);
}

static bool set_node_address(const char *option, const char *text, char *ret_address,
                             const struct problem *problem)
{
    struct peer_address parsed;

    if (peer_address_parse(text, &parsed, NULL, 0) == 0 && !parsed.port)
        return complain(problem, "%s: other nodes cannot connect to port 0", option);
    return set_address(option, text, strlen(text), ret_address, problem);
}

/* Every user of the machine can read the command line, so the secret is wiped from it. */
static bool set_join(char *text, struct config *config, const struct problem *problem)
{
    config->joins = true;
    config->invitation.number = 0;
    if (strcmp(text, "-") == 0)
        return true;
    if (!invitation_parse(text, &config->invitation))
        return complain(problem, "--join: this is not a whole invitation: 'lockfs member add' "
                                 "prints one on a machine of the cluster");
    invitation_wipe(text);
    return true;
}

static bool set_step(const char *text, enum config_step *ret_step, const struct problem *problem)
{
    *ret_step = strcmp(text, "init") == 0    ? CONFIG_STEP_INIT
                : strcmp(text, "leave") == 0 ? CONFIG_STEP_LEAVE
                : strcmp(text, "join") == 0  ? CONFIG_STEP_JOIN
                                             : CONFIG_STEP_NONE;
    return *ret_step || complain(problem, "--prepare: '%s' is not init, leave or join", text);
}

bool config_agrees(const struct cluster_settings *settings, char *message, size_t message_size)
{
    const struct problem problem = {message, message_size};

    if (settings->heartbeat_ms * CONFIG_ELECTION_HEARTBEATS >= settings->election_ms)
        return complain(&problem,
                        "--heartbeat-ms: %" PRIu32 " is not less than half of --election-ms, "
                        "%" PRIu32,
                        settings->heartbeat_ms, settings->election_ms);
    if (settings->ttl_ms < CONFIG_TTL_ELECTIONS * settings->election_ms)
        return complain(
            &problem, "--ttl: %g seconds are less than ten times --election-ms, %g seconds",
            settings->ttl_ms / 1000.0, CONFIG_TTL_ELECTIONS * settings->election_ms / 1000.0);
    return true;
}

/* A setting that is not named may have another value in the data directory. */
static bool check_cluster(const struct config *config, const struct problem *problem)
{
    const uint32_t all = CONFIG_NAMED_TTL | CONFIG_NAMED_ELECTION | CONFIG_NAMED_HEARTBEAT;

    return (config->named & all) != all ||
           config_agrees(&config->cluster.settings, problem->message, problem->size);
}

static bool same_setting(const struct config *config, uint32_t named, const char *option,
                         uint32_t here, uint32_t known, double unit, const struct problem *problem)
{
    return !(config->named & named) || here == known ||
           complain(problem, "%s: this cluster began with %g, and cannot be started with %g",
                    option, known / unit, here / unit);
}

bool config_fits(const struct config *config, struct cluster *known, char *message,
                 size_t message_size)
{
    const struct problem problem = {message, message_size};
    const struct cluster *said = &config->cluster;
    const struct cluster_settings *a = &said->settings;
    const struct cluster_settings *b = &known->settings;

    /* Otherwise this machine would seem to have joined, and its locks would exclude nobody. */
    if (config->joins && (config->invitation.number ? config->invitation.cluster != known->number
                                                    : known->members_count == 1))
        return complain(&problem,
                        "--join: this data directory belongs to another cluster, and is left as it "
                        "is. If its locks are no longer needed, move it away and try again");
    /* After the TTL was changed, configurations may still name the first one. */
    if ((a->ttl_ms != b->ttl_ms && !same_setting(config, CONFIG_NAMED_TTL, "--ttl", a->ttl_ms,
                                                 known->ttl_began_ms, 1000, &problem)) ||
        !same_setting(config, CONFIG_NAMED_ELECTION, "--election-ms", a->election_ms,
                      b->election_ms, 1, &problem) ||
        !same_setting(config, CONFIG_NAMED_HEARTBEAT, "--heartbeat-ms", a->heartbeat_ms,
                      b->heartbeat_ms, 1, &problem) ||
        !same_setting(config, CONFIG_NAMED_MAX_DRIFT, "--max-drift", a->max_drift_permille,
                      b->max_drift_permille, 10, &problem))
        return false;
    if (said->address[0] || (said->listen[0] && strcmp(said->listen, known->listen) != 0))
        strcpy(known->address, said->address);
    /* A first start that has failed leaves no address behind. */
    if (said->listen[0] || (known->is_new && known->id == CLUSTER_FIRST_ID))
        strcpy(known->listen, said->listen);
    return true;
}

static int real_path(const char *path, char *ret_path);

static bool set_mount_point(const char *const *arguments, int count, struct config *config,
                            const struct problem *problem)
{
    if (count < 1)
        return complain(problem, "the mount point is missing: name a directory, such as /locks");
    if (count > 1)
        return complain(problem, "unexpected argument '%s'", arguments[1]);
    if (arguments[0][0] == '\0')
        return complain(problem, "the directory to mount on has an empty name");
    int error = real_path(arguments[0], config->mount_point);
    if (error != 0)
        return complain(problem, "MOUNT: %s: %s", strerror(-error), arguments[0]);
    return true;
}

static bool set_data(const char *data, struct config *config, const struct problem *problem)
{
    if (data[0] == '\0')
        return complain(problem, "--data: the directory has an empty name");
    int error = real_path(data, config->data);
    return !error || complain(problem, "--data: %s: %s", strerror(-error), data);
}

static bool default_data(char *buffer, size_t size, const struct problem *problem);
static bool lies_in(const char *path, const char *directory);

static bool check_data(struct config *config, const struct problem *problem)
{
    char buffer[PATH_MAX];

    if (!config->data[0] &&
        (!default_data(buffer, sizeof buffer, problem) || !set_data(buffer, config, problem)))
        return false;
    return !lies_in(config->data, config->mount_point) ||
           complain(problem, "--data: %s must not lie below the mount point %s", config->data,
                    config->mount_point);
}

static bool default_data(char *buffer, size_t size, const struct problem *problem)
{
    const char *state = getenv("XDG_STATE_HOME");
    const char *home = getenv("HOME");
    int len;

    if (geteuid() == 0)
        len = snprintf(buffer, size, "/var/lib/lockfs");
    else if (state != NULL && state[0] == '/') /* a relative one does not count */
        len = snprintf(buffer, size, "%s/lockfs", state);
    else if (home != NULL && home[0] == '/')
        len = snprintf(buffer, size, "%s/.local/state/lockfs", home);
    else
        return complain(problem, "there is no default for --data, since HOME is not set");
    if ((size_t)len >= size)
        return complain(problem, "--data: its default is too long a name");
    return true;
}

static bool lies_in(const char *path, const char *directory)
{
    size_t len = strlen(directory);

    return strncmp(path, directory, len) == 0 && (path[len] == '\0' || path[len] == '/');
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
            if (strlen(name) + strlen(rest) + 1 >= sizeof longer)
                return -ENAMETOOLONG;
            stpcpy(stpcpy(stpcpy(longer, "/"), name), rest);
            strcpy(rest, longer);
        }
        if (slash == NULL)
            strcpy(known, ".");
        else
            slash[slash == known ? 1 : 0] = '\0';
    }
    const char *start = strcmp(real, "/") == 0 && rest[0] != '\0' ? "" : real;
    if (strlen(start) + strlen(rest) >= sizeof real)
        return -ENAMETOOLONG;
    stpcpy(stpcpy(ret_path, start), rest);
    return 0;
}
