/*
 * Tests decide_trees(), which decides whom the fencer stops (rule C30), on machines that are
 * described by a line of text. It also counts how the work grows with the size of the machine.
 *
 * Processes are listed from the oldest to the youngest. Each has a letter, followed by any of:
 *
 *     <p    its parent is p                 1 to 9   a descriptor with this open file description
 *     ^g    it is in the group of g         0        a descriptor that kcmp(2) cannot compare
 *     @u    it belongs to the user u        #        it has mapped the file
 *     -     it has exited                   ?        its descriptors have not been read yet
 *     $     an interactive shell            *        some of its descriptors cannot be read
 *     %     a terminal server               !        lockfsd or process 1
 *     /     the fencer may not signal it    _        only its PID is known
 *
 * Open files are listed by their opener and their locker, with a dot for nobody. The first one has
 * the fence. Another one has a fence with the same verdict if a plus sign follows.
 */
#include <assert.h>
#include <ctype.h>
#include <string.h>

#include "fs/io/proc/decide.h"
#include "tests/lib/tap.h"

enum { INODE = 7, ROWS_MAX = 4 };

enum circumstance {
    CLOSED = 1 << 0,      /* the locker has called close(2) */
    RELEASED = 1 << 1,    /* the mount no longer lists the open file */
    MOUNT_ENDED = 1 << 2, /* the daemon has exited */
    SPLIT = 1 << 3,       /* kcmp(2) has failed */
    OF_USER = 1 << 4,     /* the user u has taken the lock */
    BROKEN_BY_USER = 1 << 5,
    EARLY = 1 << 6, /* SEARCH_HEIRS instead of SEARCH_HEIRS_DONE */
    WIDE = 1 << 7,
    WIDE_DONE = 1 << 8,
    FCNTL = 1 << 9,
    COMMAND = 1 << 10,
    LOCKFILE = 1 << 11,
    WAS_PAUSED = 1 << 12,     /* the previous tree has the relative z, and any holder y */
    WAS_CONFIRMED = 1 << 13,  /* as a confirmed member */
    REALLY_OF_ROOT = 1 << 14, /* the real user of the locker is root */
};

struct example {
    const char *processes, *files;
    unsigned circumstances;
    /* The members in alphabetical order. A spared one is in parentheses, and a former one in
     * brackets. A question mark follows if the decision is uncertain. */
    const char *expected;
    const char *label;
};

/* clang-format off */
static const struct example examples[] = {
    {"s a<s1 b<a c<b", "aa", 0, "abc", "a holder is stopped with its descendants, but not its parent"},
    {"a1 w2 x<w2", "aa ww", 0, "a", "a waiter and its child run on"},
    {"a1 l- b1 w2", "al ww", 0, "ab", "the opener identifies the description if the locker has exited"},
    {"l- a1 w2", "ll ww", 0, "a", "the description that no waiter has is the holder's"},
    {"l- a1 m- w2", "ll mm", 0, "a", "age tells two orphans apart"},
    {"l- m- a1 w2", "ll mm", 0, "", "nobody is stopped if a holder cannot be told from a waiter"},
    {"l- m- a12 w2", "ll mm", 0, "a", "a process with all candidate descriptions is a holder"},
    {"l- m- a11 w2", "ll mm", 0, "", "a duplicate descriptor is no second candidate"},
    {"l- m- a1 b2", "ll mm+", 0, "ab", "orphans that share a lock need not be told apart"},
    {"l- m- a1 b2 c3", "ll mm+", 0, "?", "a description without an open file needs another look"},
    {"l- m- w1", "ll mm", 0, "", "a description that fits both open files goes to the waiter"},
    {"a112 b1 c12", "aa aa", 0, "ac", "heirs of a holder that also waits need both descriptions"},
    {"s2 a1", "ss ss", CLOSED, "a", "a script that has left its lock to a child may wait again"},
    {"s2 l<s2 a<l12", "ll s.", CLOSED, "a", "an inherited description is not the locker's own"},
    {"o1 a1", "aa", 0, "a", "an older process that has received the descriptor runs on"},
    {"l1 o1", "ol", 0, "lo", "a locker that is older than the opener is a holder"},
    {"l- a1 w?", "ll ww", EARLY, "", "elimination waits for the descriptors of waiters"},
    {"a1 b1 w?", "aa ww", EARLY, "a", "the locker is stopped before the search is complete"},
    {"a? b<a?", "aa", EARLY, "ab", "the locker is stopped even before its descriptors are read"},
    {"a?", "aa", EARLY | CLOSED, "", "an unread locker that has closed the file runs on"},
    {"a* b<a", "aa", 0, "ab", "a locker with unreadable descriptors is a holder"},
    {"l- a1 w2", "ll ww", SPLIT, "?", "elimination is not trusted after kcmp has failed"},
    {"l- a0", "ll", 0, "a", "without kcmp, each heir of the only open file is a holder"},
    {"o0 l0 x0 w0", "ol ww", 0, "lo", "without kcmp, only opener and locker count beside a waiter"},
    {"o0 l0 w0", "ol ow", 0, "l", "without kcmp, an opener of two files proves nothing"},

    {"o1 l-", "ll", 0, "", "the first search does not look at older processes"},
    {"o1 w2 l-", "ll ww", WIDE, "o", "the wide search finds an older process with the descriptor"},
    {"o1 l- m-", "ll mm", WIDE, "", "an older process that may have a waiter's file runs on"},
    {"o1 l-", "ll", WIDE | RELEASED, "", "the wide search ignores a file that has been closed"},
    {"l- a#", "ll", WIDE, "a", "a mapping makes a holder"},
    {"r# x# a#", "aa r.", WIDE | CLOSED, "a", "beside another open file only the locker's mapping counts"},
    {"a#", "aa a.", WIDE | CLOSED, "", "a mapping that may belong to another open file proves nothing"},
    {"a", "aa", WIDE, "", "the locker is not presumed to hold while the wide search runs"},
    {"a", "aa", WIDE_DONE, "a", "the locker is the holder if nobody else is found"},
    {"a", "aa", WIDE_DONE | CLOSED, "", "a locker that has closed the file is no last resort"},
    {"a", "aa", WIDE_DONE | RELEASED, "", "a released file has no last resort"},
    {"a", "aa", WIDE_DONE | MOUNT_ENDED, "", "a file of a dead daemon has no last resort"},

    {"s1 a<s1 b<a x<s1", "sa", FCNTL, "ab", "an fcntl lock is held only by its locker"},
    {"s1 l-", "sl", FCNTL, "", "an fcntl lock has no holder after its locker"},
    {"l a<l1", "ll", FCNTL | CLOSED, "a", "an fcntl lock that survives a close belongs to the open file"},
    {"r k<r a<k b<a x<r", "rk", COMMAND, "ab", "the supervisors of a command run on"},
    {"r^a k<r^a a<k^a", "rk", COMMAND, "a", "the supervisors run on even in the command's group"},
    {"r o<r k- a<r", "rk", COMMAND, "a", "a command is found after its keeper has died"},
    {"r k<r a<k$", "rk", COMMAND, "a", "a command is stopped even if it is an interactive shell"},
    {"s a<s x<s", "as", LOCKFILE, "a", "the first living process of a lockfile holds it"},
    {"s a- x<s", "as", LOCKFILE, "sx", "a lockfile passes to its next process"},
    {"s a_", "as", LOCKFILE, "", "an unread process of a lockfile is not taken for dead"},

    {"g a^g1 x^g b<a^b c^b", "aa", 0, "abc", "a tree has only the process groups that it leads"},
    {"x<a a1", "aa", 0, "a", "a process older than its parent's PID is not that parent's child"},
    {"a1 i<a$ j<i t<a% u<t d<a! e<d", "aa", 0, "a(d)(i)(t)", "a tree ends at shells, tmux and lockfsd"},
    {"i$1 l- a<i1 x<i", "il", 0, "a(i)", "a child of an interactive shell can be a holder itself"},
    {"t%1", "tt", 0, "t", "a terminal server that has taken the lock is stopped"},
    {"a@u1 r<a b<r@u x^r@u", "aa", OF_USER, "ab(r)", "a tree goes on below a process of root"},
    {"r1", "rr", BROKEN_BY_USER, "(r)", "a user who breaks a lock cannot have root stopped"},
    {"r1 a<r b<r@u", "rr", OF_USER, "(a)br", "the process that took the lock is stopped, whoever owns it"},
    {"r1 a<r b<r@u", "rr", OF_USER | REALLY_OF_ROOT, "abr", "the real user's rights count for descendants"},
    {"a1 b<a/", "aa", 0, "a(b)", "a process that the fencer may not signal is reported"},
    {"a1 z x<z", "aa", WAS_CONFIRMED, "axz", "a confirmed member stays after its parent has died"},
    {"a1 z x<z", "aa", WAS_PAUSED, "a[z]", "a process that was paused on old facts is not killed"},
    {"y- z", "yy", WAS_PAUSED, "z", "a paused relative stays if its paused holder dies"},
};
/* clang-format on */

static struct facts facts;

/* The PID of a process is its letter, or its number in a large machine. */
static struct seen_process *add_process(uint32_t pid, uint32_t parent)
{
    struct seen_process *process = facts_add_process(&facts, pid);

    assert(process);
    process->life = LIFE_ALIVE;
    process->process.start = facts.process_count;
    process->parent = parent;
    process->read_pass[FACT_DESCRIPTORS] = 1;
    return process;
}

static struct process_id id_of(uint32_t pid)
{
    const struct seen_process *process = facts_pid(&facts, pid);

    return process ? process_id_of(&process->process) : (struct process_id){0};
}

static struct seen_file *file_of(uint64_t inode)
{
    struct seen_file *file = facts_file(&facts, inode);

    return file ? file : facts_add_file(&facts, inode);
}

static void add_descriptor(uint64_t inode, struct seen_process *process, uint32_t description)
{
    facts_add_descriptor(file_of(inode),
                         (struct seen_descriptor){.process = process, .description = description});
}

static void parse_process(const char *text)
{
    struct seen_process *process = add_process((uint8_t)*text, 0);

    while (*++text && *text != ' ') {
        process->is_interactive |= *text == '$';
        process->serves_terminals |= *text == '%';
        process->is_system |= *text == '!';
        process->is_opaque |= *text == '*';
        process->denies_signals |= *text == '/';
        if (*text == '<')
            process->parent = (uint8_t)text[1];
        else if (*text == '^')
            process->group = (uint8_t)text[1];
        else if (*text == '@')
            process->real = process->saved = (uint8_t)text[1];
        else if (*text == '-' || *text == '_')
            process->life = *text == '-' ? LIFE_ENDED : LIFE_UNREAD;
        else if (*text == '?')
            process->read_pass[FACT_DESCRIPTORS] = 0;
        else if (*text == '#' || *text == '0')
            add_descriptor(INODE, process,
                           *text == '#' ? DESCRIPTION_MAPPING : DESCRIPTION_UNKNOWN);
        else if (isdigit((uint8_t)*text))
            add_descriptor(INODE, process, DESCRIPTION_FIRST + (uint32_t)(*text - '1'));
    }
}

static const char *next_word(const char *text)
{
    text = strchr(text, ' ');
    return text ? text + 1 : NULL;
}

static struct fence fence_of(const struct fence_open_file *file, unsigned is)
{
    return (struct fence){
        .kind = is & FCNTL      ? FENCE_LOCKER
                : is & COMMAND  ? FENCE_COMMAND
                : is & LOCKFILE ? FENCE_LOCKFILE
                                : FENCE_OPEN_FILE,
        .inode = file->inode,
        .handle = file->handle,
        .processes = {file->opener, file->locker, id_of(is & CLOSED ? file->locker.pid : 0)},
        .users = {.effective = is & OF_USER ? 'u' : 0,
                  .breaker = is & BROKEN_BY_USER ? 'u' : 0,
                  .real_user = is & REALLY_OF_ROOT ? 1 : 0}};
}

static struct decision question_of(const struct fence *fence, unsigned is)
{
    return (struct decision){.fence = fence,
                             .verdict = FENCE_KILL,
                             .is_wanted = true,
                             .first_pass = 1,
                             .stage = is & EARLY       ? SEARCH_HEIRS
                                      : is & WIDE      ? SEARCH_WIDE
                                      : is & WIDE_DONE ? SEARCH_WIDE_DONE
                                                       : SEARCH_HEIRS_DONE};
}

static void describe(const struct process_tree *tree, bool is_uncertain, char *text)
{
    for (uint32_t pid = 'a'; pid <= 'z'; pid++)
        for (uint32_t i = 0; i < tree->count; i++)
            if (tree->members[i].process->process.pid == pid)
                text += sprintf(text,
                                tree->members[i].why_spared              ? "(%c)"
                                : tree->members[i].role == MEMBER_FORMER ? "[%c]"
                                                                         : "%c",
                                (int)pid);
    strcpy(text, is_uncertain ? "?" : "");
}

static void clean_up(struct decided_trees *decided)
{
    for (uint32_t i = 0; i < decided->count; i++)
        free(decided->trees[i].members);
    free(decided->trees);
    facts_clear(&facts);
}

static void test_example(const struct example *example)
{
    const unsigned is = example->circumstances;
    struct fence_open_file files[ROWS_MAX];
    struct fence fences[ROWS_MAX];
    struct decision decisions[ROWS_MAX];
    struct fenced_mount mount = {.files = files, .has_ended = is & MOUNT_ENDED};
    struct decided_trees decided;
    size_t count = 0;
    char found[128];

    file_of(INODE)->is_split = is & SPLIT;
    for (const char *word = example->processes; word; word = next_word(word))
        parse_process(word);
    for (const char *word = example->files; word; word = next_word(word)) {
        struct fence_open_file *file = &files[mount.file_count++];
        *file = (struct fence_open_file){mount.file_count, INODE, id_of((uint8_t)word[0]),
                                         id_of((uint8_t)word[1])};
        if (count && word[2] != '+')
            continue;
        fences[count] = fence_of(file, is);
        decisions[count] = question_of(&fences[count], is);
        count++;
    }
    if (is & RELEASED)
        files[0].handle = 0;
    struct tree_member earlier[] = {
        {.process = facts_pid(&facts, 'z'),
         .role = is & WAS_CONFIRMED ? MEMBER_CONFIRMED : MEMBER_RELATIVE},
        {.process = facts_pid(&facts, 'y'), .role = MEMBER_HOLDER}};
    const struct process_tree before = {.members = earlier, .count = earlier[1].process ? 2 : 1};
    if (earlier[1].process)
        earlier[1].process->stopped_ms = 1;
    decisions[0].before = is & (WAS_PAUSED | WAS_CONFIRMED) ? &before : NULL;
    if (!decide_trees(&facts, &mount, decisions, count, &decided))
        abort();
    describe(&decided.trees[decisions[0].tree], decisions[0].is_uncertain, found);
    if (!tap_ok(strcmp(found, example->expected) == 0, "%s", example->label))
        tap_note("expected \"%s\", and found \"%s\"", example->expected, found);
    clean_up(&decided);
}

/* Large machines. Each function adds the lock number `i`, counted from 0, and returns its open file
 * without the handle. Process 1 exists already. Every other living process must be stopped. */

static struct fence_open_file held_by(uint64_t inode, uint32_t opener, uint32_t locker)
{
    return (struct fence_open_file){0, inode, id_of(opener), id_of(locker)};
}

static struct fence_open_file many_locks_and_children(uint32_t i)
{
    add_process(2 + i, 1);
    add_descriptor(1 + i, facts_pid(&facts, 1), DESCRIPTION_FIRST);
    return held_by(1 + i, 1, 1);
}

static struct fence_open_file holders_with_a_child(uint32_t i)
{
    add_descriptor(1 + i, add_process(2 + 2 * i, 1), DESCRIPTION_FIRST);
    add_descriptor(1 + i, add_process(3 + 2 * i, 2 + 2 * i), DESCRIPTION_FIRST);
    return held_by(1 + i, 2 + 2 * i, 2 + 2 * i);
}

static struct fence_open_file a_lock_for_each_child(uint32_t i)
{
    add_descriptor(1 + i, facts_pid(&facts, 1), DESCRIPTION_FIRST);
    add_descriptor(1 + i, add_process(2 + i, 1), DESCRIPTION_FIRST);
    return held_by(1 + i, 1, 2 + i);
}

static struct fence_open_file one_shared_lock(uint32_t i)
{
    add_descriptor(INODE, add_process(2 + i, 1), DESCRIPTION_FIRST + i);
    return held_by(INODE, 2 + i, 2 + i);
}

static struct fence_open_file orphans_of_shared_lock(uint32_t i)
{
    add_process(2 + 2 * i, 1)->life = LIFE_ENDED;
    add_descriptor(INODE, add_process(3 + 2 * i, 1), DESCRIPTION_FIRST + i);
    return held_by(INODE, 2 + 2 * i, 2 + 2 * i);
}

static struct fence_open_file one_file_opened_often(uint32_t i)
{
    add_process(2 + i, 1);
    add_descriptor(INODE, facts_pid(&facts, 1), DESCRIPTION_FIRST + i);
    return held_by(INODE, 1, 1);
}

static struct fence_open_file nested_locks(uint32_t i)
{
    add_descriptor(1 + i, add_process(2 + i, 1 + i), DESCRIPTION_FIRST);
    return held_by(1 + i, 2 + i, 2 + i);
}

static bool stops_everybody(const struct decided_trees *decided)
{
    for (uint32_t i = 0; i < decided->count; i++)
        for (uint32_t k = 0; k < decided->trees[i].count; k++)
            decided->trees[i].members[k].process->life = LIFE_ENDED;
    for (uint32_t i = 1; i < facts.process_count; i++)
        if (facts.processes[i]->life == LIFE_ALIVE)
            return false;
    return true;
}

/* Returns the work for `count` locks, or 0 if the decision has missed a process. */
static uint64_t steps_for(struct fence_open_file (*add_lock)(uint32_t i), uint32_t count)
{
    struct fence_open_file *files = calloc(count, sizeof *files);
    struct fence *fences = calloc(count, sizeof *fences);
    struct decision *decisions = calloc(count, sizeof *decisions);
    const struct fenced_mount mount = {.files = files, .file_count = count};
    struct decided_trees decided;

    assert(files && fences && decisions);
    add_process(1, 0);
    for (uint32_t i = 0; i < count; i++) {
        files[i] = add_lock(i);
        files[i].handle = 1 + i;
        fences[i] = fence_of(&files[i], 0);
        decisions[i] = question_of(&fences[i], 0);
    }
    if (!decide_trees(&facts, &mount, decisions, count, &decided))
        abort();
    const uint64_t steps = stops_everybody(&decided) ? decided.steps : 0;
    clean_up(&decided);
    free(files);
    free(fences);
    free(decisions);
    return steps;
}

static void test_growth(struct fence_open_file (*add_lock)(uint32_t i), const char *what)
{
    const uint64_t small = steps_for(add_lock, 2000);
    /* Quadratic work would look linear once the trees have LIMIT_FINDER_MEMBERS members. Only
     * nested holders may need that many. */
    const bool is_cheap = small <= 50 * UINT64_C(2000) || add_lock == nested_locks;
    const uint64_t large = is_cheap ? steps_for(add_lock, 16000) : 0;

    tap_ok(small && large && large <= 9 * small, "the work is linear for %s", what);
    tap_note("%d steps for 2,000 locks, and %d for 16,000", (int)small, (int)large);
}

int main(void)
{
    for (size_t i = 0; i < sizeof examples / sizeof *examples; i++)
        test_example(&examples[i]);
    test_growth(many_locks_and_children, "one holder with many locks and many children");
    test_growth(holders_with_a_child, "many holders with one lock and a child each");
    test_growth(a_lock_for_each_child, "a parent that passes one lock to each child");
    test_growth(one_shared_lock, "many holders of one shared lock");
    test_growth(orphans_of_shared_lock, "holders of a shared lock whose lockers have exited");
    test_growth(one_file_opened_often, "a process that has locked one file many times");
    test_growth(nested_locks, "a chain of holders that have started each other");
    return tap_done();
}
