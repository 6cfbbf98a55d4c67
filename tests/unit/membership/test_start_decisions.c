/*
 * Table-driven tests of the daemon's start (fs/membership/start.c). Each case gives what the daemon
 * finds, the expected result and message, and every change to the data directory.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "fs/wire/format.h"
#include "tests/lib/membership_fixture.h"
#include "tests/lib/tap.h"

/* What a start finds. */
enum {
    /* The data directory is empty, or is one of these. */
    ALONE = 1 << 0,
    VOTER = 1 << 1,
    LEARNER = 1 << 2,
    ONLY_LOG = 1 << 3,
    /* Its state. */
    NO_LOG = 1 << 4,
    NEW = 1 << 5,
    REMOVED = 1 << 6,
    OUTDATED = 1 << 7,
    COPIED = 1 << 8,
    MARKED = 1 << 9, /* as invited */
    FORMAT_16 = 1 << 10,
    STORED_AS_CLONE = 1 << 11,
    /* The options. */
    JOINS = 1 << 12,
    JOIN_TOKEN = 1 << 13, /* of the cluster of these data */
    FOREIGN_JOIN_TOKEN = 1 << 14,
    TORN_JOIN_TOKEN = 1 << 15, /* it names the cluster of these data, and has no number */
    OTHER_PORT = 1 << 16,
    TAKES_OVER = 1 << 17,
    TOOK_PART = 1 << 18,
    WAITS = 1 << 19,
    /* Faults. */
    BAD_OPTIONS = 1 << 20,
    UNREADABLE = 1 << 21,
    NO_SPACE = 1 << 22,
    MARKS_FAIL = 1 << 23,
    NO_RANDOM = 1 << 24,
    KEY_REFUSED = 1 << 25, /* by all members; otherwise they accept a key, but no join token */
};

/* What it does. */
enum {
    NOTHING = 0,
    STORES = 1 << 0,
    MARKS = 1 << 1,
    UNMARKS = 1 << 2,
    DROPS_LOG = 1 << 3,
    TRIES_KEY = 1 << 4,
    ASKS_TO_JOIN = 1 << 5,
    ASKS_TO_REPLACE = 1 << 6,
};

struct decision {
    const char *label;
    unsigned finds;
    int result;
    unsigned does;
    const char *says; /* NULL: nothing at all */
};

static const struct decision to_serve[] = {
    {"an empty directory begins a cluster", 0, 0, NOTHING, "starts a single-node cluster"},
    {"a first start that was cut short is continued", ONLY_LOG, 0, NOTHING, NULL},
    {"a log without a cluster is not replaced by a join", ONLY_LOG | JOINS | JOIN_TOKEN, -EINVAL,
     NOTHING, "there is a log here"},
    {"wrong options begin no cluster", BAD_OPTIONS, -EINVAL, NOTHING, "wrong options"},
    {"no cluster begins without a random key", NO_RANDOM, -ENOSYS, NOTHING, "not implemented"},
    {"a file that cannot be read begins no cluster", VOTER | UNREADABLE, -EIO, NOTHING,
     "Input/output error"},
    {"an ordinary start changes no mark", ALONE | MARKS_FAIL, 0, NOTHING, NULL},
    {"options that contradict the cluster are refused", VOTER | BAD_OPTIONS, -EINVAL, NOTHING,
     "wrong options"},
    {"a new port is stored", VOTER | OTHER_PORT, 0, STORES, NULL},
    {"a start fails if a new port cannot be stored", VOTER | OTHER_PORT | NO_SPACE, -ENOSPC, STORES,
     "No space left"},
    {"a voter that has just joined needs no log", VOTER | NO_LOG | NEW, 0, NOTHING, NULL},
    {"a voter without its log is retired", VOTER | NO_LOG, -EAGAIN, ASKS_TO_REPLACE,
     "its log is gone"},
    {"an outdated voter is retired", VOTER | OUTDATED, -EAGAIN, ASKS_TO_REPLACE, "out of date"},
    {"the copy of a voter is retired", VOTER | COPIED, -EAGAIN, ASKS_TO_REPLACE, "is a copy"},
    {"a learner without its log is retired", LEARNER | NO_LOG, -EAGAIN, ASKS_TO_REPLACE,
     "its log is gone"},
    {"the copy of a learner is retired, even if it is marked", LEARNER | COPIED | MARKED, -EAGAIN,
     ASKS_TO_REPLACE, "is a copy"},
    {"a learner that has just joined needs no log", LEARNER | NO_LOG | NEW, 0, NOTHING, NULL},
    {"a retired single node does not start", ALONE | NO_LOG, -ESTALE, NOTHING, "lockfs restore"},
    {"a retired single node can wait for the operator", ALONE | COPIED | WAITS, -EAGAIN, NOTHING,
     "lockfs recover"},
    {"a retired single node may join another cluster",
     ALONE | COPIED | MARKED | JOINS | FOREIGN_JOIN_TOKEN, -EKEYREJECTED, ASKS_TO_JOIN,
     "refuses this node"},
    {"a retired node with wrong options asks nobody", VOTER | COPIED | BAD_OPTIONS, -EINVAL,
     NOTHING, "wrong options"},
    {"a retired node that cannot store its attempt asks nobody", VOTER | COPIED | MARKS_FAIL, -EIO,
     NOTHING, "is a copy"},
    {"a retired node prefers its own join token", VOTER | COPIED | JOINS | JOIN_TOKEN, -EAGAIN,
     ASKS_TO_REPLACE, "is a copy"},
    {"a retired node without the key waits", VOTER | COPIED | KEY_REFUSED, -EAGAIN, ASKS_TO_REPLACE,
     "missed a change of the key"},
    {"a retired node without the key uses a configured join token",
     VOTER | COPIED | JOINS | JOIN_TOKEN | KEY_REFUSED, -EAGAIN, ASKS_TO_REPLACE | ASKS_TO_JOIN,
     "mistyped"},
    {"the copy of a removed node does not replace it", VOTER | COPIED | REMOVED, -EIDRM, NOTHING,
     "was removed"},
    {"a live restart continues a worker that took part", VOTER | COPIED | TAKES_OVER | TOOK_PART, 0,
     NOTHING, NULL},
    {"a live restart continues a single node that looks copied", ALONE | COPIED | TAKES_OVER, 0,
     NOTHING, NULL},
    {"a live restart continues any worker in format 16", VOTER | COPIED | TAKES_OVER | FORMAT_16, 0,
     NOTHING, NULL},
    {"a live restart does not continue a worker that may have run on a copy",
     VOTER | COPIED | TAKES_OVER, -ESTALE, NOTHING, "is a copy"},
    {"a live restart does not continue a clone of release 0.11.0",
     VOTER | COPIED | TAKES_OVER | TOOK_PART | STORED_AS_CLONE, -ESTALE, NOTHING, "is a copy"},
    {"a live restart does not continue an outdated node", VOTER | OUTDATED | TAKES_OVER | TOOK_PART,
     -ESTALE, NOTHING, "out of date"},
    {"a learner stores the addresses of a new join token", LEARNER | JOINS | JOIN_TOKEN, 0, STORES,
     NULL},
    {"a learner keeps its addresses if it has no join token", LEARNER | JOINS, 0, NOTHING, NULL},
    {"a learner that is not to join ignores a join token", LEARNER | JOIN_TOKEN, 0, NOTHING, NULL},
    {"a voter ignores a join token", VOTER | JOINS | JOIN_TOKEN, 0, NOTHING, NULL},
    {"a join that was stored is finished", VOTER | MARKED, 0, UNMARKS, NULL},
    {"no node runs while it is marked as invited", VOTER | MARKED | MARKS_FAIL, -EROFS, NOTHING,
     "Read-only"},
    {"a removed node without a join token stays away", VOTER | REMOVED, -EIDRM, NOTHING,
     "was removed"},
    {"a removed node whose join token has an old key stays away",
     VOTER | REMOVED | JOINS | JOIN_TOKEN | KEY_REFUSED, -EIDRM, MARKS | ASKS_TO_JOIN,
     "was removed"},
    {"a removed node that cannot be marked does not ask",
     VOTER | REMOVED | JOINS | JOIN_TOKEN | MARKS_FAIL, -EROFS, NOTHING, "Read-only"},
    {"a node that is alone and marked asks to join", ALONE | MARKED | JOINS | FOREIGN_JOIN_TOKEN,
     -EKEYREJECTED, ASKS_TO_JOIN, "refuses this node"},
    {"a node without a join token asks nobody", JOINS, -EIO, MARKS, "join token is missing"},
    {"a node that cannot be marked does not ask", JOINS | JOIN_TOKEN | MARKS_FAIL, -EIO, NOTHING,
     NULL},
    {"a learner without the key and without a join token keeps its data",
     LEARNER | MARKED | KEY_REFUSED, -ENOKEY, TRIES_KEY, "lacks the key"},
};

static const struct decision to_begin[] = {
    {"init stores a cluster, and ends an unfinished join", MARKED, 0, STORES | UNMARKS, NULL},
    {"init with wrong options stores nothing", MARKED | BAD_OPTIONS, -EINVAL, NOTHING,
     "wrong options"},
    {"init on a full disk fails", MARKED | NO_SPACE, -ENOSPC, STORES, "No space left"},
    {"init does not replace a file that cannot be read", ALONE | NO_LOG | UNREADABLE, -EIO, NOTHING,
     "Input/output error"},
    {"init gives no new cluster to an old log", ONLY_LOG, -EBADMSG, NOTHING, "there is a log"},
    {"init does not revive a removed node", VOTER | REMOVED | MARKED, -EPERM, NOTHING,
     "was removed"},
    {"init explains that a node is retired", ALONE | COPIED, -EEXIST, NOTHING, "is retired"},
    {"init ends the unfinished join of a retired node", ALONE | COPIED | MARKED, 0, UNMARKS, NULL},
    {"a second init is refused", ALONE, -EEXIST, NOTHING, "already has a cluster"},
    {"init is refused after a join that was stored", VOTER | MARKED, -EEXIST, NOTHING,
     "already has a cluster"},
};

static const struct decision to_leave[] = {
    {"an empty directory has no cluster to leave", JOIN_TOKEN, -ENOENT, NOTHING, NULL},
    {"a file that cannot be read is not given up", ALONE | FOREIGN_JOIN_TOKEN | UNREADABLE, -EIO,
     NOTHING, "Input/output error"},
    {"a voter does not leave for another cluster", VOTER | FOREIGN_JOIN_TOKEN, -EEXIST, NOTHING,
     "already a member of a cluster"},
    {"a learner does not leave for another cluster", LEARNER | FOREIGN_JOIN_TOKEN | KEY_REFUSED,
     -EEXIST, NOTHING, "already a member of a cluster"},
    {"a retired voter may rejoin its cluster", VOTER | COPIED | JOIN_TOKEN, 0, NOTHING, NULL},
    {"a retired voter does not leave for another cluster", VOTER | COPIED | FOREIGN_JOIN_TOKEN,
     -EEXIST, NOTHING, "already a member of a cluster"},
    {"a removed voter may leave", VOTER | REMOVED | JOIN_TOKEN, 0, MARKS, NULL},
    {"a removed learner may leave without trying its key", LEARNER | REMOVED | JOIN_TOKEN, 0, MARKS,
     NULL},
    {"a cluster is not given up without a join token", ALONE, -EINVAL, NOTHING, "not a complete"},
    {"a cluster is not given up for its own join token", ALONE | JOIN_TOKEN, -EEXIST, NOTHING,
     "created the join token"},
    {"a learner with a good key stays", LEARNER | JOIN_TOKEN, -EEXIST, TRIES_KEY,
     "already a member of a cluster"},
    {"a learner without the key may leave", LEARNER | JOIN_TOKEN | KEY_REFUSED, 0,
     TRIES_KEY | MARKS, NULL},
    {"a learner does not leave for a torn join token", LEARNER | TORN_JOIN_TOKEN | KEY_REFUSED,
     -EEXIST, NOTHING, "already a member of a cluster"},
    {"a learner that has only just joined stays", LEARNER | NEW | JOIN_TOKEN | KEY_REFUSED, -EEXIST,
     NOTHING, "already a member of a cluster"},
};

static const struct decision to_check_key[] = {
    {"a good key passes the check", LEARNER | JOIN_TOKEN, 0, TRIES_KEY, NULL},
    {"a learner that has begun to join anew lacks the key", LEARNER | MARKED | JOIN_TOKEN, -ENOKEY,
     NOTHING, NULL},
    {"the key in a file that cannot be read is not tried", LEARNER | JOIN_TOKEN | UNREADABLE, 0,
     NOTHING, NULL},
};

static const struct decision to_join[] = {
    {"a retired node uses the operator's join token", VOTER | COPIED | JOINS | JOIN_TOKEN,
     -EKEYREJECTED, ASKS_TO_JOIN, "refuses this node"},
    {"a step by hand does not announce a new cluster", ALONE | NO_LOG | NEW, 0, NOTHING, NULL},
};

static const struct {
    const char *label;
    unsigned finds;
    bool has_joined;
} joined[] = {
    {"a learner of the join token's cluster has joined", LEARNER | JOIN_TOKEN, true},
    {"a voter that is still marked has joined", VOTER | MARKED | JOIN_TOKEN, true},
    {"a learner that is to join anew has not joined", LEARNER | MARKED | JOIN_TOKEN, false},
    {"a member of another cluster has not joined", VOTER | FOREIGN_JOIN_TOKEN, false},
    {"a retired member has not joined", VOTER | COPIED | JOIN_TOKEN, false},
    {"a removed member has not joined", VOTER | REMOVED | JOIN_TOKEN, false},
    {"a file that cannot be read proves no join", VOTER | JOIN_TOKEN | UNREADABLE, false},
};

static const char *refuse_options(void *context, struct cluster *cluster)
{
    (void)context;
    (void)cluster;
    return "wrong options";
}

static void set_data(struct machine *machine, unsigned finds)
{
    struct cluster *file = &machine->file;
    if (finds & ALONE)
        file->members_count = 1;
    if (finds & LEARNER)
        strcpy(file->invited_at[file->invited_at_count++], "10.1.0.9:7101");
    file->format = finds & FORMAT_16 ? FORMAT_OWN_SUCCESSORS : FORMAT_OWN_SUCCESSORS - 1;
    file->is_clone = finds & STORED_AS_CLONE;
    file->is_new = finds & NEW;
    file->removed = finds & REMOVED;
    file->outdated = finds & OUTDATED;
    machine->data.has_log = (file->id || finds & ONLY_LOG) && !(finds & NO_LOG);
    machine->data.is_clone = finds & COPIED;
    machine->data.is_invited = finds & MARKED;
}

static void set_options(struct machine *machine, unsigned finds)
{
    static const char *const hosts[] = {"10.1.0.1", NULL};
    if (finds & (JOIN_TOKEN | FOREIGN_JOIN_TOKEN | TORN_JOIN_TOKEN))
        machine_invite(machine, hosts);
    if (finds & FOREIGN_JOIN_TOKEN)
        machine->join_token.cluster++;
    if (finds & TORN_JOIN_TOKEN)
        machine->join_token.number = 0;
    if (finds & OTHER_PORT)
        machine->config.listen = "10.0.0.2:7102";
    machine->config.joins = finds & JOINS;
    machine->config.takes_over = finds & TAKES_OVER;
    machine->config.took_part = finds & TOOK_PART;
    machine->config.waits_for_cluster = finds & WAITS;
}

static void set_faults(struct machine *machine, unsigned finds)
{
    machine->load_error = finds & UNREADABLE ? -EIO : 0;
    machine->store_error = finds & NO_SPACE ? -ENOSPC : 0;
    if (finds & BAD_OPTIONS)
        machine->io.get_options = machine->io.merge_options = refuse_options;
    if (finds & MARKS_FAIL)
        machine->change_error = -EROFS;
    if (finds & NO_RANDOM)
        machine->random_error = -ENOSYS;
}

/* Each machine has a site of its own. */
static struct machine *machine_with(unsigned finds)
{
    struct site *site = site_open(1, 1, 1);
    const size_t id = finds & ALONE ? 1 : finds & VOTER ? 2 : finds & LEARNER ? 3 : 0;
    struct machine *machine = id ? site->machines[id] : site_add(site);
    set_data(machine, finds);
    set_options(machine, finds);
    set_faults(machine, finds);
    return machine;
}

static void check(enum membership_purpose purpose, const struct decision *decision)
{
    struct machine *machine = machine_with(decision->finds);
    const struct membership_data before = machine->data;
    unsigned does = NOTHING;
    int result = machine_begin(machine, purpose);
    for (; result == MEMBERSHIP_ASKS; result = membership_continue(machine->run.membership)) {
        const struct join_token *used = machine->run.peers.options.join_token;
        does |= !used ? TRIES_KEY : used == &machine->join_token ? ASKS_TO_JOIN : ASKS_TO_REPLACE;
        membership_refused(
            machine->run.membership, machine->run.peers.first.id,
            decision->finds & KEY_REFUSED ? PEER_REFUSED_KEY : PEER_REFUSED_JOIN_TOKEN, "no");
    }
    if (machine->stores)
        does |= STORES;
    if (machine->data.is_invited != before.is_invited)
        does |= before.is_invited ? UNMARKS : MARKS;
    if (machine->data.has_log != before.has_log)
        does |= DROPS_LOG;
    if (!tap_ok(result == decision->result && does == decision->does &&
                    (decision->says ? machine_said(machine, decision->says) : !machine->run.log[0]),
                "%s", decision->label))
        printf("# returns %d, does %#x, says: %s\n", result, does, machine->run.log);
    site_close(machine->site);
}

#define CHECK_ALL(purpose, decisions)                                                              \
    for (size_t i = 0; i < sizeof(decisions) / sizeof *(decisions); i++)                           \
    check(purpose, &(decisions)[i])

static void test_joined(void)
{
    for (size_t i = 0; i < sizeof joined / sizeof *joined; i++) {
        struct machine *machine = machine_with(joined[i].finds);
        machine_begin(machine, MEMBERSHIP_CHECK_KEY);
        tap_equal(membership_check_joined(machine->run.membership), joined[i].has_joined, "%s",
                  joined[i].label);
        site_close(machine->site);
    }
}

static void test_formats(void)
{
    struct machine *machine = machine_with(VOTER);
    machine->load_error = -EPROTO;
    machine->file.format = format_latest + 1;
    tap_ok(machine_start(machine) == -EPROTO && machine_said(machine, "no format above") &&
               machine_said(machine, "install a newer"),
           "data of a later format ask for a newer version");
    machine->file.format = format_oldest - 1;
    tap_ok(machine_start(machine) == -EPROTO && machine_said(machine, "lockfs backup FILE") &&
               machine_said(machine, "lockfs restore FILE"),
           "data of an earlier format are refused, with the way through a backup");
    site_close(machine->site);
}

static void test_first_starts(void)
{
    struct machine *machine = machine_with(VOTER | NEW | NO_LOG);
    tap_ok(machine_start(machine) == 0 && !machine->file.is_new,
           "a node that has joined records that it has a log");
    site_close(machine->site);
}

int main(void)
{
    CHECK_ALL(MEMBERSHIP_SERVE, to_serve);
    CHECK_ALL(MEMBERSHIP_BEGIN, to_begin);
    CHECK_ALL(MEMBERSHIP_LEAVE, to_leave);
    CHECK_ALL(MEMBERSHIP_CHECK_KEY, to_check_key);
    CHECK_ALL(MEMBERSHIP_JOIN, to_join);
    test_joined();
    test_formats();
    test_first_starts();
    return tap_done();
}
