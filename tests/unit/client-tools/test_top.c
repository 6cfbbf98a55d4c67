/*
 * Tests the screens of `lockfs top`: the order of locks, line widths, key presses, and the warnings
 * shown when the cluster cannot grant locks.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "client-tools/reports/top.h"
#include "tests/lib/tap.h"

enum { LINES = 60 };

static struct top_line lines[LINES];
static struct top top;

static char status[] = "version 1\nstate serving\nnode web1\nleader web2\n";
static char members[] = "web1 voter follower self -\nweb2 voter leader up 192.0.2.2:7101\n"
                        "web3 voter follower down 192.0.2.3:7101\n";

static const char some_locks[] =
    "index 9 age_ms 0\n"
    "lock / unlimited\n"
    "holder / 5 exclusive web1 12 0 7000 old.lock rsync\n"
    "holder / 8 exclusive web1 13 33 301 a.lock cp\n"
    "waiter / - exclusive web3 32 33 300 a.lock cp deadlock\n"
    "holder /db 7 exclusive web1 11 0 50 web1.11 lockfs\n"
    "waiter /db - exclusive web2 22 0 40 web2.22 lockfs\n"
    "index 10 age_ms 0\n"
    "waiter /db - shared web3 33 0 10 web3.33 lockfs\n"
    "lock /lockfiles unlimited\n"
    "holder /lockfiles 9 exclusive web1 14 0 3 odd\\040\\303\\251\\033[2J name\\011\n";

static void read_all(const char *locks, uint64_t grants, const struct top *before)
{
    static char metrics[200];

    snprintf(metrics, sizeof metrics,
             "# TYPE lockfs_grants_total counter\nlockfs_grants_total{kind=\"create\"} 2\n"
             "lockfs_grants_total{kind=\"flock\"} %llu\nlockfs_waits_total 4\n",
             (unsigned long long)grants);
    char member_lines[sizeof members];
    struct top_texts texts = {{strdup(locks), status, strcpy(member_lines, members), metrics}};
    tap_ok(top_read(&top, &texts, before, 2000), "top reads the control files");
}

static void set_status(const char *state, const char *leader)
{
    char text[100];

    snprintf(text, sizeof text, "state %s\nnode web1\nleader %s\n", state, leader);
    node_status_parse(text, &top.status);
}

static size_t draw(struct top_view *view, const char *problem, int width, int height)
{
    return top_draw(&top, view, problem, width, height, lines, LINES);
}

/* The line of the screen with this text; -1: none. */
static int line_of(size_t count, const char *text)
{
    for (size_t i = 0; i < count; i++) {
        if (strstr(lines[i].text, text) != NULL)
            return (int)i;
    }
    return -1;
}

static void test_order(void)
{
    struct top_view view = {.sort = TOP_BY_WAIT};

    read_all(some_locks, 10, NULL);
    tap_equal(top.locks_count, 4, "a directory with a limit is one lock, a file elsewhere another");
    size_t count = draw(&view, NULL, 80, 24);
    tap_equal(count, 24, "a frame fills the screen");
    tap_ok(line_of(count, "/a.lock") == 4 && line_of(count, "/db") == 5 &&
               line_of(count, "/old.lock") == 6,
           "the longest wait comes first, then the longest hold");
    tap_ok(strstr(lines[4].text, "5m00s     1  5m01s") != NULL &&
               strstr(lines[4].text, "deadlock") != NULL,
           "a line shows wait, queue and age: %s", lines[4].text);
    tap_ok(line_of(count, "down: web3") == 0, "the header names the node that is down: %s",
           lines[0].text);
    tap_ok(line_of(count, "4 locks held, 3 waiting  grants -") == 1,
           "the first frame has no rates: %s", lines[1].text);
    top_press(&top, &view, 's');
    count = draw(&view, NULL, 80, 24);
    tap_equal(line_of(count, "/old.lock"), 4, "s sorts by age");
    top_press(&top, &view, 's');
    count = draw(&view, NULL, 80, 24);
    tap_equal(line_of(count, "/db"), 4, "a second s sorts by queue");
    top_press(&top, &view, 's');
    count = draw(&view, NULL, 80, 24);
    tap_ok(line_of(count, "/a.lock") == 4 && line_of(count, "/lockfiles/odd") == 6,
           "a third s sorts by name");
    struct top before = top;
    read_all(some_locks, 15, &before);
    top_free(&before);
    count = draw(&view, NULL, 80, 24);
    tap_ok(line_of(count, "grants 2.5/s") == 1, "the second frame has rates: %s", lines[1].text);
    top_free(&top);
}

/* Whatever the names and the size, nothing leaves its line. */
static void test_fits(void)
{
    static const int sizes[][2] = {{80, 24}, {200, 50}, {20, 5}, {1, 1}, {5000, 60}, {40, 7}};
    char long_locks[3000];
    char name[1001];

    memset(name, 'n', sizeof name - 1);
    name[sizeof name - 1] = '\0';
    snprintf(long_locks, sizeof long_locks,
             "%sholder /lockfiles 1 exclusive %s 123456789 4294967295 1 %s %s\n", some_locks,
             "a-very-long-name-of-a-machine-that-goes-on", name, "command");
    read_all(long_locks, 0, NULL);
    for (size_t i = 0; i < sizeof sizes / sizeof *sizes; i++) {
        struct top_view view = {.sort = TOP_BY_WAIT};
        size_t wrong = 0;
        for (int step = 0; step < 8; step++) {
            static const int keys[] = {'/', 'n', TOP_KEY_ENTER, TOP_KEY_ENTER,
                                       'b', 'n', '/',           TOP_KEY_ESCAPE};
            size_t count = draw(&view, step % 2 == 0 ? NULL : name, sizes[i][0], sizes[i][1]);
            wrong += count > (size_t)sizes[i][1];
            for (size_t line = 0; line < count; line++) {
                int limit = sizes[i][0] < 20 ? 20 : sizes[i][0];
                wrong += (int)strlen(lines[line].text) > limit;
                for (const char *c = lines[line].text; *c != '\0'; c++)
                    wrong += *c < ' ' || *c > '~';
            }
            top_press(&top, &view, keys[step]);
        }
        tap_equal(wrong, 0, "%d x %d: every line fits, and is printable", sizes[i][0], sizes[i][1]);
    }
    top_free(&top);
}

static void test_labels(void)
{
    struct top_view view = {.sort = TOP_BY_WAIT};
    size_t broken = 0;

    setenv("LC_ALL", "C.UTF-8", 1);
    read_all(
        "lock / unlimited\n"
        "holder / 5 exclusive web1 12 0 7 a job reason=f\\303\\274r\\040\\346\\227\\245\\033 x=y\n"
        "waiter / - exclusive web2 13 4000000 3 a other deadlock reason=soon\n",
        0, NULL);
    tap_equal(line_of(draw(&view, NULL, 100, 24), "job (root): f\303\274r \346\227\245\\033"), 4,
              "a holder has its user and its reason, which is readable and harmless");
    for (int width = 60; width < 90; width++) {
        draw(&view, NULL, width, 24);
        broken += !text_is_plain((struct span){lines[4].text, strlen(lines[4].text)});
    }
    tap_equal(broken, 0, "no line is cut within a character");
    top_press(&top, &view, TOP_KEY_ENTER);
    const size_t count = draw(&view, NULL, 80, 24);
    tap_ok(line_of(count, " root ") == 5 && line_of(count, " 4000000 ") == 7 &&
               line_of(count, "other deadlock") == 7 && line_of(count, "reason: soon") == 8,
           "the queue has users and reasons, and a number for an unknown user");
    top_free(&top);
}

static void test_keys(void)
{
    struct top_view view = {.sort = TOP_BY_WAIT};

    read_all(some_locks, 0, NULL);
    draw(&view, NULL, 80, 24);
    top_press(&top, &view, TOP_KEY_UP);
    top_press(&top, &view, TOP_KEY_DOWN);
    draw(&view, NULL, 80, 24);
    tap_ok(strcmp(view.selected, "/db") == 0 && lines[5].look == TOP_REVERSE,
           "down selects the next lock");
    top_press(&top, &view, TOP_KEY_ENTER);
    size_t count = draw(&view, NULL, 80, 24);
    tap_ok(line_of(count, "holds") == 5 && line_of(count, "waits      40s") == 6 &&
               line_of(count, "waits      10s") == 7,
           "Enter shows the lock's queue in order");
    top_press(&top, &view, TOP_KEY_ENTER);
    tap_equal(top_press(&top, &view, 'b'), TOP_STAY, "b asks first");
    count = draw(&view, NULL, 80, 24);
    tap_ok(line_of(count, "Take /db away") == 23, "the question names the lock: %s",
           lines[23].text);
    tap_equal(top_press(&top, &view, 'n'), TOP_STAY, "n declines the break");
    top_press(&top, &view, 'b');
    tap_equal(top_press(&top, &view, 'y'), TOP_BREAK, "y confirms the break");
    for (const char *c = "/rsyncx"; *c != '\0'; c++)
        top_press(&top, &view, *c);
    top_press(&top, &view, TOP_KEY_BACKSPACE);
    top_press(&top, &view, TOP_KEY_ENTER);
    count = draw(&view, NULL, 80, 24);
    tap_ok(line_of(count, "/old.lock") == 4 && line_of(count, "/db") < 0,
           "a filter also matches the command");
    tap_ok(strcmp(view.selected, "/old.lock") == 0,
           "a filter moves the selection to a visible lock");
    tap_equal(top_press(&top, &view, 'q'), TOP_QUIT, "q quits");
    top_free(&top);
    read_all("index 1 age_ms 0\n", 0, NULL);
    count = draw(&view, NULL, 80, 24);
    tap_ok(count == 24 && top_press(&top, &view, TOP_KEY_DOWN) == TOP_STAY &&
               top_press(&top, &view, 'b') == TOP_STAY && !view.asking,
           "without locks there is nothing to select or to break");
    top_free(&top);
}

static void test_question_lapses(void)
{
    struct top_view view = {.sort = TOP_BY_WAIT};

    read_all(some_locks, 0, NULL);
    draw(&view, NULL, 80, 24);
    top_press(&top, &view, 'b');
    top_free(&top);
    read_all("lock / unlimited\nholder / 5 exclusive web1 12 0 7000 old.lock rsync\n", 0, NULL);
    draw(&view, NULL, 80, 24);
    tap_equal(top_press(&top, &view, 'y'), TOP_STAY,
              "the answer for a lock that is gone breaks no other one");
    top_press(&top, &view, 'b');
    top_free(&top);
    read_all("lock / unlimited\nholder / 6 exclusive web2 13 0 0 old.lock rsync\n", 0, NULL);
    tap_equal(line_of(draw(&view, NULL, 80, 24), "has another holder"), 23,
              "top reports a lock that changes hands during the question");
    tap_equal(top_press(&top, &view, 'y'), TOP_STAY, "y does not break the new holder's claim");
    top_free(&top);
}

static void test_trouble(void)
{
    static const char *const states[][2] = {
        {"stalled", "no quorum"},          {"full", "free up space"},
        {"disk_full", "this node's disk"}, {"quarantined", "was restored"},
        {"draining", "being stopped"},     {"failed", "its log"}};
    struct top_view view = {.sort = TOP_BY_WAIT};

    for (size_t i = 0; i < sizeof states / sizeof *states; i++) {
        read_all(some_locks, 0, NULL);
        set_status(states[i][0], "web2");
        size_t count = draw(&view, NULL, 80, 24);
        tap_ok(line_of(count, states[i][1]) == 2 && strchr(lines[2].text, '+') == NULL, "%s: %s",
               states[i][0], lines[2].text);
        top_free(&top);
    }
    read_all("holder /db - delay - - - 3 - -\n", 0, NULL);
    tap_equal(line_of(draw(&view, NULL, 80, 24), "(in its delay after a lost holder)"), 4,
              "a delay is shown");
    top_free(&top);
    read_all("index 1 age_ms 9000\n", 0, NULL);
    tap_ok(line_of(draw(&view, NULL, 80, 24), "9s") < 0 && lines[2].text[0] == '\0',
           "a follower of an idle cluster has no trouble");
    tap_equal(line_of(draw(&view, "no answer", 80, 24), "no answer"), 2,
              "a daemon that hangs is reported");
    set_status("serving", "-");
    tap_equal(line_of(draw(&view, NULL, 80, 24), "electing a leader"), 2,
              "an election is reported");
    set_status("stalled", "-");
    tap_equal(line_of(draw(&view, NULL, 80, 24), "up to 9s old"), 1,
              "a node that is cut off warns that its data may be old");
    top_free(&top);
}

int main(void)
{
    test_order();
    test_fits();
    test_labels();
    test_keys();
    test_question_lapses();
    test_trouble();
    return tap_done();
}
