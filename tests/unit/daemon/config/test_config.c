/*
 * Tests the daemon's command line and configuration files (fs/daemon/config/config.c), and its log
 * messages (fs/io/os/logging.c).
 */
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <limits.h>
#include <signal.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "fs/daemon/config/config.h"
#include "fs/io/os/logging.h"
#include "tests/lib/tap.h"

#define NOBODY        65534
#define ARGUMENTS_MAX 16

static char base[PATH_MAX];
static struct config config;
static char message[512];

/* Parses the words of a line; '' stands for an empty one. The result is in `config`, `message`. */
static enum config_action parse(const char *line)
{
    static char words[2 * PATH_MAX];
    char *argv[ARGUMENTS_MAX + 2] = {(char[]){"lockfsd"}, NULL};
    int argc = 1;

    snprintf(words, sizeof words, "%s", line);
    for (char *word = strtok(words, " "); word != NULL && argc <= ARGUMENTS_MAX;
         word = strtok(NULL, " ")) {
        if (strcmp(word, "''") == 0)
            word[0] = '\0';
        argv[argc++] = word;
    }
    argv[argc] = NULL;
    memset(&config, 0xff, sizeof config);
    message[0] = '\0';
    return config_parse(argc, argv, &config, message, sizeof message);
}

static void refused(const char *line, const char *part)
{
    tap_equal(parse(line), CONFIG_USAGE_ERROR, "refused: %s", line);
    if (!tap_ok(strstr(message, part) != NULL && strchr(message, '\n') == NULL,
                "the message is one line and contains: %s", part))
        tap_note("message: %s", message);
    tap_ok(config.cluster.settings.ttl_ms == UINT32_MAX && config.mount_point[0] == '\xff' &&
               config.data[0] == '\xff',
           "a refused command line leaves the result untouched");
}

static void accepted(const char *line)
{
    if (!tap_ok(parse(line) == CONFIG_RUN, "accepted: %s", line))
        tap_note("message: %s", message);
}

static void test_defaults(void)
{
    accepted("--data /nowhere/data /nowhere/locks");
    tap_equal(config.cluster.settings.ttl_ms, 10000, "--ttl defaults to 10 s");
    tap_equal(config.op_timeout_ms, 5000, "--op-timeout defaults to 5 s");
    tap_equal(config.drain_timeout_ms, 30000, "--drain-timeout defaults to 30 s");
    tap_equal(config.snapshot_log_bytes, 64 << 20, "--snapshot-log-bytes defaults to 64 MiB");
    tap_ok(!config.foreground && !config.unguarded, "the default is in the background and guarded");
    tap_ok(strcmp(config.data, "/nowhere/data") == 0, "--data is stored");
    tap_ok(strcmp(config.mount_point, "/nowhere/locks") == 0, "the mount point is stored");
}

static void test_votes(void)
{
    accepted("--zone eu-west-1a /m");
    tap_ok(strcmp(config.zone, "eu-west-1a") == 0, "--zone is stored");
    refused("--zone a/b /m", "--zone");
    refused("--zone 0123456789012345678901234567890123456789012345678901234567890123 /m",
            "up to 63");
    accepted("--no-mount --data /nowhere/d");
    tap_ok(config.no_mount && !config.mount_point[0] && !config.makes_mount_point,
           "--no-mount leaves no mount point");
    refused("--no-mount /m", "cannot be combined");
    refused("--no-mount --mount /m", "cannot be combined");
}

static void test_options(void)
{
    accepted("-f --ttl 7.25 --op-timeout=0.1 --drain-timeout 0 --unguarded --data=/nowhere/d /m");
    tap_equal(config.cluster.settings.ttl_ms, 7250, "--ttl takes a fraction");
    tap_equal(config.op_timeout_ms, 100, "--op-timeout takes its value after =");
    tap_equal(config.drain_timeout_ms, 0, "--drain-timeout takes 0");
    tap_ok(config.foreground && config.unguarded, "-f and --unguarded are stored");
    accepted("/m --foreground --data /nowhere/d");
    tap_ok(config.foreground && strcmp(config.mount_point, "/m") == 0, "options may follow MOUNT");
    accepted("--data /nowhere/d --data /nowhere/e --ttl 5 --ttl 6 /m");
    tap_ok(config.cluster.settings.ttl_ms == 6000 && strcmp(config.data, "/nowhere/e") == 0,
           "the last of repeated options counts");
    accepted("--data /nowhere/d -- -m");
    tap_ok(strcmp(strrchr(config.mount_point, '/'), "/-m") == 0,
           "MOUNT may begin with a dash after --");

    tap_ok(config.metrics_listen[0] == '\0', "no port is opened for metrics");
    accepted("--metrics-listen 7102 /m");
    tap_ok(strcmp(config.metrics_listen, "127.0.0.1:7102") == 0,
           "--metrics-listen with only a port means loopback");
    accepted("--metrics-listen [::]:7102 /m");
    tap_ok(strcmp(config.metrics_listen, "[::]:7102") == 0,
           "--metrics-listen takes an address with a port");
    refused("--metrics-listen '' /m", "--metrics-listen: ");
    refused("--metrics-listen 70000 /m", "--metrics-listen: ");
    refused("--metrics-listen 10.0.0.1 /m",
            "--metrics-listen: '10.0.0.1' is not a valid address: a port");

    tap_equal(parse("--help"), CONFIG_HELP, "--help asks for help");
    tap_equal(parse("-h"), CONFIG_HELP, "-h asks for help");
    tap_equal(parse("-fh"), CONFIG_HELP, "-fh asks for help");
    tap_equal(parse("--help --unknown"), CONFIG_HELP, "--help wins over what comes later");
    tap_equal(parse("--version"), CONFIG_VERSION, "--version asks for the version");
    tap_equal(parse("--remove-guard /m"), CONFIG_REMOVE_GUARD, "--remove-guard is recognized");
    tap_ok(strcmp(config.mount_point, "/m") == 0, "--remove-guard stores its mount point");

    refused("", "missing");
    refused("-f", "missing");
    refused("--remove-guard", "missing");
    refused("''", "empty");
    refused("/m /n", "unexpected argument '/n'");
    refused("--remove-guard /m /n", "unexpected argument '/n'");
    refused("--remove-guard --unguarded /m", "--unguarded");
    refused("--unknown /m", "unknown option '--unknown'");
    refused("--unknown=1 /m", "unknown option '--unknown=1'");
    refused("-x /m", "unknown option '-x'");
    refused("--ttl=6 -fx /m", "unknown option '-x'");
    refused("--foreground=1 /m", "'--foreground=1' takes no value");
    refused("--unguarded=1 /m", "'--unguarded=1' takes no value");
    refused("/m --ttl", "'--ttl' needs a value");
    refused("/m --data", "'--data' needs a value");
    refused("--data '' /m", "empty");
}

static void test_durations(void)
{
    static const struct {
        const char *text;
        uint32_t ms;
    } good[] = {{"5", 5000},           {"5.0", 5000},   {"5.5", 5500},
                {"5.05", 5050},        {"5.005", 5005}, {"3600", 3600000},
                {"3600.000", 3600000}, {"0010", 10000}, {"3599.999", 3599999}};
    static const char *const bad[] = {"abc",
                                      "''",
                                      "-5",
                                      "+5",
                                      "5x",
                                      "1e3",
                                      "5.",
                                      ".5",
                                      "5,5",
                                      "0x10",
                                      "5.0001",
                                      "5..5",
                                      "inf",
                                      "nan",
                                      "5.5.5",
                                      "5-",
                                      "9999999999999999"};
    static const char *const outside[] = {"4.999", "0",          "3600.001",
                                          "3601",  "3000000000", "4294972.296"};
    char line[128];

    for (size_t i = 0; i < sizeof good / sizeof good[0]; i++) {
        snprintf(line, sizeof line, "--data /nowhere/d --ttl %s /m", good[i].text);
        accepted(line);
        tap_equal(config.cluster.settings.ttl_ms, good[i].ms,
                  "the duration has the expected milliseconds");
    }
    for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++) {
        snprintf(line, sizeof line, "--ttl=%s /m", strcmp(bad[i], "''") == 0 ? "" : bad[i]);
        refused(line, "is not a duration");
    }
    for (size_t i = 0; i < sizeof outside / sizeof outside[0]; i++) {
        snprintf(line, sizeof line, "--election-ms 500 --heartbeat-ms 100 --ttl %s /m", outside[i]);
        refused(line, strncmp(outside[i], "4.9", 3) == 0
                          ? "is less than ten times --election-ms, 5 seconds"
                          : "out of range: 0.2 to 3600 seconds");
    }
    refused("--op-timeout 0.099 /m", "out of range: 0.1 to 3600 seconds");
    refused("--op-timeout 3600.001 /m", "--op-timeout");
    refused("--drain-timeout 86400.001 /m", "out of range: 0 to 86400 seconds");
    refused("--snapshot-log-bytes 1023 /m", "out of range: 1024 to 1073741824 bytes");
    refused("--snapshot-log-bytes 1073741825 /m", "out of range: 1024 to 1073741824 bytes");
    refused("--snapshot-log-bytes 64M /m", "not a number of bytes");
    refused("--snapshot-log-bytes -1 /m", "not a number of bytes");
    accepted("--data /nowhere/d --snapshot-log-bytes 1024 /m");
    tap_equal(config.snapshot_log_bytes, 1024, "--snapshot-log-bytes takes its minimum");
    accepted("--data /nowhere/d --op-timeout 3600 --drain-timeout 86400 /m");
    tap_ok(config.op_timeout_ms == 3600000 && config.drain_timeout_ms == 86400000,
           "both timeouts take their maximum");
}

#define CODE "q7Fvq7Fvq7Fvq7Fvq7Fvq7Fvq7Fvq7Fvq7Fvq7Fvq7Fvq7Fvq7Fvq7Fvq7Fvq7F"
#define JOIN "--data /nowhere/d --join 192.0.2.1:7101/q" CODE

static void test_join(void)
{
    accepted(JOIN " --listen 0.0.0.0:1 --address a.example:2 /m");
    tap_ok(config.joins && config.join_token.addresses[0].port == 7101 &&
               strcmp(config.cluster.listen, "0.0.0.0:1") == 0 &&
               strcmp(config.cluster.address, "a.example:2") == 0,
           "--join, --listen and --address are stored");
    accepted("--data /nowhere/d --join - /m");
    tap_ok(config.joins && !config.join_token.number,
           "--join - leaves the join token to standard input");
    refused("--join 192.0.2.1:7101 /m", "lockfs member add");
    refused("--join 192.0.2.1:7101/" CODE " /m", "not a complete join token");
    refused("--listen 127.0.0.1 /m", "a port is missing");
    refused("--address 127.0.0.1:0 /m", "port 0");
}

static void test_timing(void)
{
    const struct cluster_settings *settings = &config.cluster.settings;
    accepted("--data /nowhere/d /m");
    tap_ok(settings->election_ms == 500 && settings->heartbeat_ms == 100 &&
               settings->max_drift_permille == 50 && config.named == 0,
           "the timing settings have their defaults");
    accepted("--data /nowhere/d --election-ms 200 --heartbeat-ms 40 --max-drift 0.5 --ttl 2 /m");
    tap_ok(settings->election_ms == 200 && settings->heartbeat_ms == 40 &&
               settings->max_drift_permille == 5 && settings->ttl_ms == 2000,
           "the timing options are stored");
    tap_equal(config.named,
              CONFIG_NAMED_TTL | CONFIG_NAMED_ELECTION | CONFIG_NAMED_HEARTBEAT |
                  CONFIG_NAMED_MAX_DRIFT,
              "the timing options are marked as given");
    refused("--ttl 10 --election-ms 500 --heartbeat-ms 100 --election-ms 200 /m",
            "not less than half of --election-ms, 200");
    refused("--ttl 10 --election-ms 500 --heartbeat-ms 100 --heartbeat-ms 250 /m",
            "not less than half of --election-ms, 500");
    refused("--ttl 10 --election-ms 500 --heartbeat-ms 100 --election-ms 2000 /m",
            "less than ten times --election-ms, 20 seconds");
    refused("--ttl 4 --election-ms 500 --heartbeat-ms 100 /m", "less than ten times");
    accepted("--data /nowhere/d --ttl 4 /m");
    tap_ok(!config_check_settings(settings, message, sizeof message) &&
               strstr(message, "ten times"),
           "options that clash only with a default are refused later, for a new cluster");
    accepted("--data /nowhere/d --election-ms 1s --heartbeat-ms 50ms /m");
    tap_ok(settings->election_ms == 1000 && settings->heartbeat_ms == 50,
           "--election-ms and --heartbeat-ms take units");
    refused("--election-ms 19ms /m", "out of range");
    refused("--election-ms 19 /m", "out of range: 20 to 360000 milliseconds");
    refused("--heartbeat-ms 4 /m", "out of range: 5 to 360000 milliseconds");
    refused("--max-drift 5% /m", "is not a percentage");
    refused("--max-drift 0.05 /m", "is not a percentage");
    refused("--max-drift 100.1 /m", "is not a percentage");
    accepted("--data /nowhere/d --max-drift 100 /m");
}

static void fits(const char *line, const char *complaint)
{
    static struct cluster known;
    accepted(JOIN " /m");
    config_get_cluster(&config, &known);
    known.number = config.join_token.cluster;
    known.ttl_began_ms = 8000; /* it was changed to 10 seconds */
    accepted(line);
    bool fine = config_merge(&config, &known, message, sizeof message);
    tap_ok(complaint ? !fine && strstr(message, complaint) != NULL : fine, "%s: %s", line,
           fine ? "fits" : message);
}

static void test_later_starts(void)
{
    fits("--data /nowhere/d /m", NULL);
    fits(JOIN " --ttl 10 --max-drift 5 /m", NULL);
    fits("--data /nowhere/d --join 192.0.2.1:7101/r" CODE " /m", "another cluster");
    fits("--data /nowhere/d --ttl 8 /m", NULL);
    fits("--data /nowhere/d --ttl 11 /m", "created with 8, and cannot be started with 11");
    fits("--data /nowhere/d --election-ms 499 /m", "--election-ms");
    fits("--data /nowhere/d --heartbeat-ms 99 /m", "--heartbeat-ms");
    fits("--data /nowhere/d --max-drift 4 /m", "created with 5, and cannot be started with 4");
}

/* Both as names below `base`. */
static void refused_data(const char *data, const char *mount_point)
{
    char line[3 * PATH_MAX];

    snprintf(line, sizeof line, "--data %s/%s %s/%s", base, data, base, mount_point);
    refused(line, "below the mount point");
}

static void accepted_data(const char *data, const char *mount_point, const char *real)
{
    char line[3 * PATH_MAX];
    char expected[2 * PATH_MAX];

    snprintf(line, sizeof line, "--data %s/%s %s/%s", base, data, base, mount_point);
    snprintf(expected, sizeof expected, "%s%s%s", base, real[0] == '\0' ? "" : "/", real);
    accepted(line);
    if (!tap_ok(strcmp(config.data, expected) == 0, "the data directory is %s", expected))
        tap_note("got: %s", config.data);
}

static void in_base(const char *name, char *ret_path)
{
    snprintf(ret_path, PATH_MAX, "%.3000s/%s", base, name);
}

static void make_directory(const char *name)
{
    char path[PATH_MAX];

    in_base(name, path);
    if (mkdir(path, 0755) != 0)
        tap_ok(false, "mkdir %s", path);
}

static void make_link(const char *target, const char *name)
{
    char path[PATH_MAX];

    in_base(name, path);
    if (symlink(target, path) != 0)
        tap_ok(false, "symlink %s", path);
}

static void test_data(void)
{
    char line[3 * PATH_MAX];
    char expected[2 * PATH_MAX];

    make_directory("locks");
    make_directory("locks/in");
    make_directory("data");
    make_link("locks", "link-to-locks");
    make_link("locks/in", "link-into-locks");
    make_link("../data", "locks/link-out");

    accepted_data("data", "locks", "data");
    accepted_data("data/new/deep/", "locks", "data/new/deep");
    accepted_data("data//new/.//deep/.", "locks", "data/new/deep");
    accepted_data("locks-too", "locks", "locks-too");
    accepted_data("locks/../data", "locks", "data");
    accepted_data("locks/link-out/x", "locks", "data/x");
    accepted_data("", "locks", "");
    accepted_data("data", "not-yet", "data");
    refused_data("locks", "locks");
    refused_data("locks/", "locks");
    refused_data("locks/x", "locks");
    refused_data("locks/x/y/z", "locks");
    refused_data("locks/in", "locks/");
    refused_data("data/../locks/x", "locks");
    refused_data("link-to-locks/x", "locks");
    refused_data("link-into-locks/x/y", "locks");
    refused_data("locks/x", "link-to-locks");
    refused_data("not-yet/x", "not-yet");
    snprintf(line, sizeof line, "--data %s/missing/../locks/x %s/locks", base, base);
    refused(line, "No such file or directory");

    if (chdir(base) != 0)
        tap_ok(false, "chdir succeeds");
    accepted("--data data/x locks");
    snprintf(expected, sizeof expected, "%s/data/x", base);
    tap_ok(strcmp(config.data, expected) == 0, "a relative --data becomes absolute");
    snprintf(expected, sizeof expected, "%s/locks", base);
    tap_ok(strcmp(config.mount_point, expected) == 0, "a relative MOUNT becomes absolute");
    accepted("--data new ./locks/.");
    snprintf(expected, sizeof expected, "%s/new", base);
    tap_ok(strcmp(config.data, expected) == 0,
           "a relative --data that does not exist becomes absolute");
    refused("--data locks/x locks", "below the mount point");
    refused("--data ./x .", "below the mount point");
    if (chdir("locks/in") != 0)
        tap_ok(false, "chdir succeeds");
    refused("--data . ..", "below the mount point");
    refused("--data y ..", "below the mount point");
    if (chdir("/") != 0)
        tap_ok(false, "chdir succeeds");

    snprintf(line, sizeof line, "--data /%0*d /m", PATH_MAX, 0);
    refused(line, "File name too long");
    accepted("--data /a/new/one /m");
    tap_ok(strcmp(config.data, "/a/new/one") == 0, "a --data of which no part exists is kept: %s",
           config.data);
}

/* The default data directory, as a user who is not root has it. */
static void default_of_user(const char *state, const char *home, const char *expected)
{
    int status = 1;
    pid_t child = fork();

    if (child == 0) {
        if (geteuid() == 0 && setuid(NOBODY) != 0)
            _exit(2);
        if (state != NULL)
            setenv("XDG_STATE_HOME", state, 1);
        else
            unsetenv("XDG_STATE_HOME");
        if (home != NULL)
            setenv("HOME", home, 1);
        else
            unsetenv("HOME");
        enum config_action action = parse("/m-n/o");
        if (expected == NULL)
            _exit(action == CONFIG_USAGE_ERROR && strstr(message, "HOME") != NULL ? 0 : 3);
        _exit(action == CONFIG_RUN && fnmatch(expected, config.data, FNM_PATHNAME) == 0 ? 0 : 4);
    }
    waitpid(child, &status, 0);
    tap_equal(status, 0, "the default data directory is right for XDG_STATE_HOME=%s HOME=%s",
              state != NULL ? state : "(unset)", home != NULL ? home : "(unset)");
}

static void test_default_of_old_release(void)
{
    char state[] = "/tmp/lockfs-state-XXXXXX";
    char old[64];
    char identity[96];
    const uid_t user = geteuid() == 0 ? NOBODY : geteuid();

    const bool has_state = mkdtemp(state) != NULL && chmod(state, 0755) == 0;
    snprintf(old, sizeof old, "%s/lockfs", state);
    snprintf(identity, sizeof identity, "%s/identity", old);
    tap_ok(has_state && mkdir(old, 0755) == 0 && mknod(identity, S_IFREG | 0600, 0) == 0 &&
               chown(identity, user, (gid_t)-1) == 0,
           "a user has data of release 0.9.0");
    default_of_user(state, NULL, old);
    unlink(identity);
    rmdir(old);
    rmdir(state);
}

static void test_default_data(void)
{
    test_default_of_old_release();
    if (!tap_skips_without_root("the default data directory of root")) {
        accepted("/m");
        tap_ok(strcmp(config.data, "/var/lib/lockfs") == 0, "root's default: %s", config.data);
        refused("/var/lib", "below the mount point");
    }
    default_of_user("/nowhere/state", "/nowhere/home", "/nowhere/state/lockfsd/*@*/m%2dn-o");
    default_of_user(NULL, "/nowhere/home", "/nowhere/home/.local/state/lockfsd/*@*/m%2dn-o");
    default_of_user("", "/nowhere/home", "/nowhere/home/.local/state/lockfsd/*@*/m%2dn-o");
    default_of_user("relative", "/nowhere/home", "/nowhere/home/.local/state/lockfsd/*@*/m%2dn-o");
    default_of_user(NULL, NULL, NULL);
    default_of_user(NULL, "", NULL);
}

/* Parses a line with --config before it, a file with these contents. */
static enum config_action parse_file(const char *contents, size_t len, const char *line)
{
    char path[PATH_MAX];
    char longer[2 * PATH_MAX];

    in_base("conf", path);
    FILE *file = fopen(path, "w");
    if (!file || fwrite(contents, 1, len, file) != len || fclose(file) != 0)
        tap_ok(false, "cannot write %s", path);
    snprintf(longer, sizeof longer, "%s %s", line, path);
    return parse(longer);
}

static void refused_file(const char *contents, unsigned line, const char *part)
{
    char where[PATH_MAX + 16];

    tap_equal(parse_file(contents, strlen(contents), "/m --config"), CONFIG_USAGE_ERROR,
              "refused: a file with '%.20s'", contents);
    snprintf(where, sizeof where, "%s/conf:%u: ", base, line);
    if (!tap_ok(strncmp(message, where, strlen(where)) == 0 && strstr(message, part),
                "the message names the line and contains: %s", part))
        tap_note("message: %s", message);
}

static void test_file(void)
{
    static const char good[] = "# A comment\n\n  ttl 20 # seconds\n\top-timeout\t=  7 \r\n"
                               "--drain-timeout=3\nunguarded\n#ttl 30\n"
                               "data /nowhere/a dir#1\nsnapshot-log-bytes=4096";
    const struct cluster_settings *settings = &config.cluster.settings;
    char line[2 * PATH_MAX];

    tap_equal(parse_file(good, strlen(good), "--config"), CONFIG_RUN, "MOUNT may be missing");
    tap_ok(strcmp(config.mount_point, "/locks") == 0 && config.makes_mount_point,
           "MOUNT defaults to /locks");
    tap_equal(parse_file(good, strlen(good), "/m --config"), CONFIG_RUN,
              "a configuration file is accepted: %s", message);
    tap_ok(settings->ttl_ms == 20000 && config.op_timeout_ms == 7000 &&
               config.drain_timeout_ms == 3000 && config.unguarded &&
               config.snapshot_log_bytes == 4096,
           "each way to write an option is understood");
    tap_ok(strcmp(config.data, "/nowhere/a dir#1") == 0, "a value may contain blanks: %s",
           config.data);
    tap_equal(parse_file(good, strlen(good), "/m --ttl 30 --data /nowhere/d --config"), CONFIG_RUN,
              "a file and options are accepted together");
    tap_ok(settings->ttl_ms == 30000 && config.op_timeout_ms == 7000 &&
               strcmp(config.data, "/nowhere/d") == 0,
           "the command line wins, also where it comes before --config");
    tap_equal(parse_file("", 0, "/m --config"), CONFIG_RUN, "an empty file is accepted");

    refused_file("\n# nothing\nttl x\n", 3, "--ttl: 'x' is not a duration");
    refused_file("ttl 20\ntt 20", 2, "there is no option 'tt'");
    refused_file("= 20", 1, "there is no option ''");
    refused_file("ttl", 1, "'ttl' needs a value");
    refused_file("ttl #20", 1, "'ttl' needs a value");
    refused_file("unguarded yes\n", 1, "'unguarded' takes no value");
    refused_file("data =\n", 1, "empty name");
    refused_file("fence yes\n", 1, "not off, on or all");
    refused_file("help\n", 1, "command line only");
    refused_file("config other\n", 1, "command line only");

    static char long_line[2 * PATH_MAX];
    memset(long_line, 'a', sizeof long_line - 1);
    /* NOLINTNEXTLINE(bugprone-not-null-terminated-result): the line goes on behind it */
    memcpy(long_line, "ttl 20\ndata /", strlen("ttl 20\ndata /"));
    refused_file(long_line, 2, "this line is too long");

    refused("--config /nowhere/conf /m", "--config: No such file or directory: /nowhere/conf");
    snprintf(line, sizeof line, "--config %s /m", base);
    refused(line, "Is a directory");
    tap_equal(parse("--help --config /nowhere/conf"), CONFIG_HELP, "--help needs no file");
    refused("--unknown --config /nowhere/conf", "unknown option '--unknown'");
}

static void put_in_base(const char *name, const char *contents)
{
    char path[PATH_MAX];

    in_base(name, path);
    FILE *file = fopen(path, "w");
    if (!file || fputs(contents, file) < 0 || fclose(file) != 0)
        tap_ok(false, "cannot write %s", path);
}

static void test_drop_ins(void)
{
    static const char *const names[] = {"conf.d/2.conf", "conf.d/1.conf", "conf.d/3.conf~",
                                        "conf.d"};
    static const char first[] = "name first\nmount /first\nop-timeout 7\n";
    char path[PATH_MAX];

    in_base("conf.d", path);
    mkdir(path, 0700);
    put_in_base(names[0], "name last");
    put_in_base(names[1], "name second\nmount /second\n");
    put_in_base(names[2], "nonsense\n");
    tap_equal(parse_file(first, strlen(first), "--config"), CONFIG_RUN, "conf.d is read");
    tap_ok(strcmp(config.name, "last") == 0 && strcmp(config.mount_point, "/second") == 0 &&
               config.op_timeout_ms == 7000,
           "conf.d is read after the file, in the order of the names");
    parse_file(first, strlen(first), "/m --config");
    tap_ok(strcmp(config.mount_point, "/m") == 0 && !config.makes_mount_point,
           "MOUNT counts before the option");
    put_in_base(names[0], "\nname a/b\n");
    tap_ok(parse_file("", 0, "--config") == CONFIG_USAGE_ERROR &&
               strstr(message, "conf.d/2.conf:2: --name"),
           "a mistake in conf.d is located");
    if (chown(path, 65534, 65534) == 0 && geteuid() == 0)
        tap_ok(parse_file("", 0, "--config") == CONFIG_USAGE_ERROR &&
                   strstr(message, "not owned by"),
               "the conf.d of another user is refused");
    for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
        in_base(names[i], path);
        remove(path);
    }
}

static bool is_invited_to(uint16_t port)
{
    return config.joins && config.join_token.number && config.join_token.addresses[0].port == port;
}

static void test_sources_of_join_tokens(void)
{
    static const char in_file[] = "join a:1/q" CODE;
    char line[2 * PATH_MAX];

    parse_file(in_file, strlen(in_file), "--config");
    tap_ok(is_invited_to(1) && !config_handover(&config),
           "a join token is read from the configuration");
    setenv("LOCKFS_JOIN_TOKEN", "a:2/q" CODE, 1);
    parse_file(in_file, strlen(in_file), "--config");
    tap_ok(is_invited_to(2) && !getenv("LOCKFS_JOIN_TOKEN"),
           "a join token in the environment wins, and is removed from the environment");
    const struct join_token whole = config.join_token;
    putenv(config_handover(&config));
    accepted("--data /nowhere/d --join a:2/r" CODE " /m");
    tap_ok(memcmp(config.join_token.secret, whole.secret, sizeof whole.secret) == 0 &&
               config.join_token.cluster == whole.cluster,
           "a handed-over join token replaces the wiped command line");
    tap_ok(config_handover(&config) && strstr(config_handover(&config), "=a:2/q" CODE),
           "a handed-over join token is handed over again");
    snprintf(line, sizeof line, "--data /nowhere/d --join-file %s/join-token /m", base);
    accepted(line);
    tap_ok(config.joins && !config.join_token.number, "a missing --join-file begins no cluster");
    put_in_base("join-token", "a:3/q" CODE "\n");
    setenv("LOCKFS_JOIN_TOKEN", "a:2/q" CODE, 1);
    accepted(line);
    tap_ok(is_invited_to(3), "--join-file counts before the environment");
    put_in_base("join-token", "a:3/q");
    refused(line, "join-token: this is not a complete join token");
    in_base("join-token", line);
    remove(line);
    setenv("LOCKFS_INVITATION", "a:2/q" CODE, 1);
    refused("--data /nowhere/d /m", "renamed to LOCKFS_JOIN_TOKEN");
    unsetenv("LOCKFS_INVITATION");
}

static void test_help(void)
{
    static const char *const parts[] = {
        "--config FILE",
        "--data DIR",
        "--zone NAME",
        "--no-mount",
        "--ttl TIME",
        "--op-timeout TIME",
        "--drain-timeout TIME",
        "--snapshot-log-bytes N",
        "--unguarded",
        "--remove-guard",
        "-f, --foreground",
        "-h, --help",
        "--version",
        "default 10s)",
        "default 5)",
        "default 30s)",
        "/var/lib/lockfs",
        "Exit status: 0 ",
        "64 wrong",
        "69 could not start",
    };
    const char *text = config_help();
    size_t lines = 0;
    size_t widest = 0;

    for (const char *line = text; *line != '\0'; line = strchr(line, '\n') + 1) {
        size_t width = strcspn(line, "\n");
        widest = width > widest ? width : widest;
        lines++;
    }
    tap_ok(lines <= 48, "--help fits a screen with a prompt: %zu lines", lines);
    tap_ok(widest < 80, "--help fits the width of a screen: %zu columns", widest);
    for (size_t i = 0; i < sizeof parts / sizeof parts[0]; i++)
        tap_ok(strstr(text, parts[i]) != NULL, "--help contains: %s", parts[i]);
    tap_ok(strncmp(config_version(), "lockfsd ", 8) == 0 && strchr(config_version(), '\n') != NULL,
           "--version is one line that names lockfsd");
}

static void escapes(const char *text, const char *expected)
{
    char shown[256];

    report_escape(shown, sizeof shown, text);
    if (!tap_ok(strcmp(shown, expected) == 0, "escape to %s", expected))
        tap_note("got: %s", shown);
}

static void test_escape(void)
{
    escapes("", "");
    escapes("plain text, with: signs", "plain text, with: signs");
    escapes("a\nb\rc\td\x1b[31m\x7f", "a\\x0ab\\x0dc\\x09d\\x1b[31m\\x7f");
    escapes("back\\slash \\x0a", "back\\\\slash \\\\x0a");
    escapes("\xc3\xa9\xe2\x82\xac\xf0\x9f\x94\x92", "\xc3\xa9\xe2\x82\xac\xf0\x9f\x94\x92");
    escapes("\xc2\x85 \xc2\x9b", "\\xc2\\x85 \\xc2\\x9b"); /* control characters in UTF-8 */
    escapes("\xff\xfe", "\\xff\\xfe");
    escapes("\xc0\x8a", "\\xc0\\x8a");          /* a newline in two bytes */
    escapes("\xe0\x80\x8a", "\\xe0\\x80\\x8a"); /* and in three */
    escapes("\xc1\x81 \xf0\x82\x82\xac", "\\xc1\\x81 \\xf0\\x82\\x82\\xac");
    escapes("\xed\xa0\x80", "\\xed\\xa0\\x80");          /* a surrogate */
    escapes("\xf4\x90\x80\x80", "\\xf4\\x90\\x80\\x80"); /* beyond the last character */
    escapes("\xe2\x82", "\\xe2\\x82");                   /* cut off */
    escapes("\xe2\x82x", "\\xe2\\x82x");                 /* broken off */
    escapes("\xe2\x80\xa8", "\\xe2\\x80\\xa8");          /* the end of a line */
    static const char right_to_left[] = {'\xe2', '\x80', '\xae', '\0'};
    escapes(right_to_left, "\\xe2\\x80\\xae");
}

/* Every size of buffer: terminated, whole escapes only, cut with dots. */
static void test_escape_cut(void)
{
    static const char text[] = "ab\ncd\xe2\x82\xac\\ef";
    static const char whole[] = "ab\\x0acd\xe2\x82\xac\\\\ef";
    static const size_t ends[] = {0, 1, 2, 6, 7, 8, 11, 13, 14, 15};
    size_t wrong = 0;

    for (size_t size = 4; size <= sizeof whole + 2; size++) {
        char *buffer = malloc(size);
        report_escape(buffer, size, text);
        size_t len = strlen(buffer);
        if (size >= sizeof whole) {
            wrong += strcmp(buffer, whole) != 0;
        } else {
            bool at_end = false;
            for (size_t i = 0; i < sizeof ends / sizeof ends[0]; i++)
                at_end = at_end || len == ends[i] + 3;
            wrong += !at_end || strcmp(buffer + len - 3, "...") != 0 ||
                     strncmp(buffer, whole, len - 3) != 0;
        }
        free(buffer);
    }
    tap_equal(wrong, 0, "escaped text is cut at whole characters");
}

static void test_limit(void)
{
    struct report_limit limit = {0};
    uint64_t left_out = 99;
    uint64_t now_ms = 1000;
    int passed = 0;

    for (int i = 0; i < 100; i++)
        passed += report_limit_take(&limit, now_ms, &left_out);
    tap_equal(passed, REPORT_LIMIT_BURST, "a burst passes");
    tap_equal(left_out, 0, "nothing was left out before");
    now_ms += REPORT_LIMIT_REFILL_MS - 1;
    tap_ok(!report_limit_take(&limit, now_ms, &left_out), "no message passes before the refill");
    now_ms += 1;
    tap_ok(report_limit_take(&limit, now_ms, &left_out), "one message passes after the refill");
    tap_equal(left_out, 100 - REPORT_LIMIT_BURST + 1,
              "the next message counts those that were left out");
    tap_ok(!report_limit_take(&limit, now_ms, &left_out), "a refill lets only one message pass");
    now_ms += 3 * REPORT_LIMIT_REFILL_MS + 5;
    passed = 0;
    for (int i = 0; i < 100; i++)
        passed += report_limit_take(&limit, now_ms, &left_out);
    tap_equal(passed, 3, "three refills let three messages pass");
    now_ms += REPORT_LIMIT_REFILL_MS - 5;
    tap_ok(report_limit_take(&limit, now_ms, &left_out), "no part of the time is lost");
    now_ms += 1000ull * REPORT_LIMIT_REFILL_MS;
    passed = 0;
    for (int i = 0; i < 100; i++)
        passed += report_limit_take(&limit, now_ms, &left_out);
    tap_equal(passed, REPORT_LIMIT_BURST, "no more than a burst passes after a long pause");
}

/* What `body` writes to stderr, in `ret_text`. */
static void capture(void (*body)(void), char *ret_text, size_t size)
{
    char path[PATH_MAX];

    in_base("stderr", path);
    int file = open(path, O_RDWR | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    int saved = dup(STDERR_FILENO);
    dup2(file, STDERR_FILENO);
    body();
    dup2(saved, STDERR_FILENO);
    ssize_t len = pread(file, ret_text, size - 1, 0);
    ret_text[len < 0 ? 0 : len] = '\0';
    close(saved);
    close(file);
    unlink(path);
}

static void body_messages(void)
{
    report_info("started on %s", "/locks");
    report_warning("name '%s'", "x\n2026-01-01T00:00:00.000Z error: forged");
    report_error("%d", 7);
    report_answer("%s\n", "wrong");
}

static void body_limited(void)
{
    struct report_limit limit = {.left_out = 3};

    for (int i = 0; i < 2 * REPORT_LIMIT_BURST; i++)
        report_limited(&limit, REPORT_WARNING, "again %d", i);
}

static void body_long(void)
{
    static char name[20000];

    memset(name, '\x01', sizeof name - 1);
    report_warning("%s", name);
}

static size_t lines_in(const char *text)
{
    size_t lines = 0;

    for (; *text != '\0'; text++)
        lines += *text == '\n';
    return lines;
}

/* 2026-01-31T23:59:59.123+01:00, and what follows. */
static const char *behind_time(const char *line)
{
    static const char form[] = "dddd-dd-ddTdd:dd:dd.ddd+dd:dd ";

    for (size_t i = 0; i < sizeof form - 1; i++) {
        char c = line[i];
        bool fits = form[i] == 'd'   ? c >= '0' && c <= '9'
                    : form[i] == '+' ? c == '+' || c == '-'
                                     : c == form[i];
        if (!fits)
            return "";
    }
    return line + sizeof form - 1;
}

static void test_messages(void)
{
    static char text[40000];
    char *rest = text;

    setenv("TZ", "XST-5:30", 1);
    tzset();
    capture(body_messages, text, sizeof text);
    unsetenv("TZ");
    tzset();
    tap_equal(lines_in(text), 4, "each message is one line");
    const char *first = strsep(&rest, "\n");
    const char *second = strsep(&rest, "\n");
    const char *third = strsep(&rest, "\n");
    const char *fourth = strsep(&rest, "\n");
    tap_ok(strcmp(behind_time(first), "info: started on /locks") == 0,
           "an info line has the expected text: %s", first);
    tap_ok(strstr(first, "+05:30 ") != NULL, "the time has the local offset");
    tap_ok(strcmp(behind_time(second),
                  "warning: name 'x\\x0a2026-01-01T00:00:00.000Z error: forged'") == 0,
           "nobody forges a line");
    tap_ok(strcmp(behind_time(third), "error: 7") == 0, "an error line has the expected text: %s",
           third);
    tap_ok(strcmp(fourth, "lockfsd: wrong\\x0a") == 0,
           "a message with the program's name is escaped: %s", fourth);

    capture(body_limited, text, sizeof text);
    tap_equal(lines_in(text), REPORT_LIMIT_BURST, "the rate limit on messages holds");
    tap_ok(strstr(text, "again 0 (3 more like this were left out)\n") != NULL,
           "messages that were left out are counted");
    capture(body_long, text, sizeof text);
    tap_ok(lines_in(text) == 1 && strlen(text) <= 16384 && strstr(text, "...\n") != NULL,
           "a very long message is cut");
}

/* A pipe that nobody reads: the messages get lost, the program goes on. */
static void test_stuck_reader(void)
{
    int ends[2];
    int status = 1;

    if (pipe(ends) != 0)
        abort();
    pid_t child = fork();
    if (child == 0) {
        alarm(60);
        dup2(ends[1], STDERR_FILENO);
        if (report_open(REPORT_STDERR, REPORT_TEXT) != 0)
            _exit(1);
        for (int i = 0; i < 10000; i++)
            report_warning("number %d", i);
        report_finish();
        _exit(0);
    }
    waitpid(child, &status, 0);
    tap_equal(status, 0, "nobody waits for a reader of stderr");
    close(ends[0]);
    close(ends[1]);
}

int main(void)
{
    const char *directory = getenv("TMPDIR");
    char name[PATH_MAX];

    snprintf(name, sizeof name, "%s/lockfs-config-XXXXXX", directory != NULL ? directory : "/tmp");
    if (mkdtemp(name) == NULL || realpath(name, base) == NULL) {
        perror(name);
        return 1;
    }
    test_defaults();
    test_options();
    test_votes();
    test_durations();
    test_join();
    test_timing();
    test_later_starts();
    test_data();
    test_default_data();
    test_file();
    test_drop_ins();
    test_sources_of_join_tokens();
    test_help();
    test_escape();
    test_escape_cut();
    test_limit();
    test_messages();
    test_stuck_reader();

    static const char *const made[] = {
        "conf", "link-to-locks", "link-into-locks", "locks/link-out", "locks/in", "locks", "data",
        ""};
    for (size_t i = 0; i < sizeof made / sizeof made[0]; i++) {
        in_base(made[i], name);
        if (remove(name) != 0)
            tap_ok(false, "clean up %s: %s", name, strerror(errno));
    }
    return tap_done();
}
