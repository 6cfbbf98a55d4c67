/* The name that `lockfs run` gives its claim: the program that does the work, and no argument. */
#include <string.h>

#include "client-tools/run/command_name.h"
#include "fs/base/text.h"
#include "tests/lib/tap.h"

enum { WORDS = 8 };

static const char *name_of(const char *const *given)
{
    static char name[64];
    char *words[WORDS];

    memcpy(words, given, sizeof words);
    command_name(words, name, sizeof name);
    return name;
}

static void test_names(void)
{
    /* The name, and then the command. */
    static const char *const rows[][1 + WORDS] = {
        {"nightly.sh", "/opt/bin/nightly.sh", "--password", "SECRET"},
        {"job", "env", "-i", "-u", "X", "KEY=SECRET", "job"},
        {"env", "env", "--unset", "SECRET", "job"},
        {"env", "env", "KEY=SECRET"},
        {"job", "nice", "-n19", "timeout", "-k", "5", "1h", "job"},
        {"job", "sudo", "-u", "backup", "--", "job"},
        {"sudo", "sudo", "-p", "SECRET", "job"},
        {"report.py", "python3.11", "-u", "/srv/report.py", "SECRET"},
        {"pip", "python3", "-m", "pip", "SECRET"},
        {"python3", "python3", "-c", "SECRET"},
        {"python3", "python3", "-", "SECRET"},
        {"perl", "perl", "-e", "SECRET"},
        {"job.sh", "bash", "-eo", "pipefail", "job.sh", "SECRET"},
        {"bash", "bash", "-s", "SECRET"},
        {"job", "bash", "-lc", "job SECRET"},
        {"a?b?", "a\nb\377"},
    };

    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        const char *name = name_of(rows[i] + 1);
        tap_ok(strcmp(name, rows[i][0]) == 0, "command %zu is called %s: %s", i, rows[i][0], name);
    }
}

static void test_scripts(void)
{
    static const char *const rows[][2] = {
        {"pg_dump", "PGPASSWORD='a SECRET' pg_dump db | gzip >out"},
        {"job", "KEY=a\\ SECRET X=\"b\\\" SECRET\" job"},
        {"job.sh", "cd /srv && . ./env; exec \"${HOME}/job.sh\" $(date)"},
        {"login", "echo 'a; SECRET' 2>&1 >|SECRET | login"},
        {"job", "sleep 5; nice job"},
        {"sleep", "sleep 5"},
        {"sh", "KEY=$(echo SECRET) job"},
        {"sh", "KEY=\"`echo \" SECRET \"`\" job"},
        {"sh", "KEY=${X:-a SECRET} job"},
        {"sh", "KEY=$'a\\' SECRET ' job"},
        {"sh", "echo <<END\nSECRET\nEND"},
        {"sh", "cd / # ; SECRET"},
        {"sh", "echo &> SECRET"},
        {"sh", "for x in SECRET; do job; done"},
        {"sh", ""},
    };

    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        const char *name = name_of((const char *[WORDS]){"/bin/sh", "-c", rows[i][1]});
        tap_ok(strcmp(name, rows[i][0]) == 0, "script %zu is called %s: %s", i, rows[i][0], name);
    }
}

static void test_long_ones(void)
{
    static char text[100001];

    for (size_t i = 0; i < sizeof text - 1; i++)
        text[i] = "\303\244"[i % 2];
    const char *name = name_of((const char *[WORDS]){text});
    tap_ok(strlen(name) == 62 && text_is_plain((struct span){name, 62}),
           "a long name is cut between two characters");
    tap_ok(strcmp(name_of((const char *[WORDS]){"sh", "-c", text}), "sh") == 0,
           "a script of one huge word is called by its shell");
}

int main(void)
{
    test_names();
    test_scripts();
    test_long_ones();
    return tap_done();
}
