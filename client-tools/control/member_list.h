/* Parses and prints the list of the cluster's members in `.lockfs/members`. */
#ifndef MEMBER_LIST_H
#define MEMBER_LIST_H

#include "fs/base/json.h"
#include "fs/base/limits.h"

enum member_column {
    MEMBER_NAME,
    MEMBER_ROLE,
    MEMBER_LEADS,
    MEMBER_STATE,
    MEMBER_ADDRESS,
    MEMBER_BEHIND,
    MEMBER_CLAIMS,
    MEMBER_VERSION,
    MEMBER_DOWN_SECONDS,
    MEMBER_CLOCK,
    MEMBER_ZONE,
    MEMBER_ONLY,
    MEMBER_REFUSAL,
    MEMBER_COLUMNS
};

/* The order of these three enums must match the lists of words in member_list.c. */
enum member_role { ROLE_OTHER, ROLE_VOTER, ROLE_SPARE, ROLE_LEARNER, ROLE_EPHEMERAL, ROLE_LEAVING };
enum member_leads { LEADS_NO_LEADER, LEADS_FOLLOWER, LEADS_LEADER };

enum member_state {
    STATE_UNKNOWN, /* this node has no connection to the member, and needs none */
    STATE_SELF,
    STATE_UP,
    STATE_DOWN,
    STATE_STUCK,
    STATE_DISK_FULL,
    STATE_DISK_HANGS,
    STATE_FAST_CLOCK,
    STATE_SLOW_CLOCK,
};

/* One line of the list. Unprintable characters in the strings are escaped as \ooo. */
struct member {
    const char *name;
    enum member_role role;
    enum member_leads leads;
    enum member_state state;
    const char *address;
    uint64_t claims;
    uint64_t down_s;
    int64_t clock_permille;
    /* Each of these is NULL if its column in the list is "-". */
    const char *version, *zone, *only, *refusal;
    const char *columns[MEMBER_COLUMNS]; /* the unparsed columns, for printing */
};

struct member_list {
    char *text; /* the file's contents, which the rows point into; the caller frees it */
    struct member rows[LIMIT_MEMBERS];
    size_t count;
};

/* Splits all lines of `text` in place. */
void member_list_parse(char *text, struct member_list *ret_list);
/* Reads the members into `list`, and frees its previous text. Returns 0 or a negative errno. */
int member_list_read(const char *mount, struct member_list *list);
/* Summarizes the members, such as "3 voters; down: c". */
void member_list_describe(const struct member_list *members, char *ret_text, size_t size);
void member_list_print_json(struct json *json, const struct member_list *members);

/* Whether the member does not answer, with or without an open connection. */
bool member_is_down(const struct member *member);
/* Whether the member sends messages, but does not store the log. */
bool member_stores_nothing(const struct member *member);
bool member_has_wrong_clock(const struct member *member);

#endif
