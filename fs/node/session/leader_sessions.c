/*
 * Finds and creates the leader's in-memory records of the nodes' sessions (struct tracked_session).
 * The records are valid for one term.
 */
#include "session_internal.h"

static bool is_of(const struct tracked_session *tracked, uint64_t id, uint64_t incarnation)
{
    return tracked->node == id && tracked->incarnation == incarnation;
}

static struct tracked_session *find(const struct session *session, uint64_t id,
                                    uint64_t incarnation)
{
    const struct leader *leader = &session->leader;
    const uint32_t hint = leader->tracked_hints[id % TRACKED_HINTS];
    if (hint < leader->tracked_count && is_of(&leader->tracked[hint], id, incarnation))
        return &leader->tracked[hint];
    for (uint32_t i = 0; i < leader->tracked_count; i++)
        if (is_of(&leader->tracked[i], id, incarnation))
            return &leader->tracked[i];
    return NULL;
}

struct tracked_session *session__find_tracked(const struct session *session, uint64_t id)
{
    struct session_view view;
    return lock_table_get_session(session->table, id, &view) ? find(session, id, view.incarnation)
                                                             : NULL;
}

/* Returns a record for a new session: an unused record, or else a record whose session is not in
 * the lock table. Returns NULL if there is neither. */
static struct tracked_session *make_room(struct session *session)
{
    if (session->leader.tracked_count < session->step->limits.table.sessions)
        return &session->leader.tracked[session->leader.tracked_count++];
    for (uint32_t i = 0; i < session->leader.tracked_count; i++) {
        struct tracked_session *tracked = &session->leader.tracked[i];
        if (!lock_table_has_session(session->table, tracked->node, tracked->incarnation))
            return tracked;
    }
    return NULL;
}

static struct tracked_session *note_hint(struct session *session, uint64_t id,
                                         struct tracked_session *tracked)
{
    session->leader.tracked_hints[id % TRACKED_HINTS] =
        (uint16_t)(tracked - session->leader.tracked);
    return tracked;
}

struct tracked_session *session__track(struct session *session, uint64_t id, uint64_t incarnation)
{
    struct tracked_session *tracked = find(session, id, incarnation);
    struct session_view view;
    if (tracked)
        return note_hint(session, id, tracked);
    tracked = session_trusts(session, id) ? NULL : session__find_unproven(session, id);
    const uint64_t start_index = tracked ? tracked->start_index : 0;
    if (!tracked && !(tracked = make_room(session)))
        return NULL;
    note_hint(session, id, tracked);
    *tracked = (struct tracked_session){.node = id,
                                        .start_index = start_index,
                                        .incarnation = incarnation,
                                        .ttl_ms = session_ttl_ms(session),
                                        .before_ms = session->step->now_ms};
    if (lock_table_get_session(session->table, id, &view) && view.incarnation == incarnation)
        tracked->suspect = view.suspect;
    return tracked;
}

bool session__is_current(const struct session *session, const struct tracked_session *tracked,
                         struct session_view *ret_session)
{
    return lock_table_get_session(session->table, tracked->node, ret_session) &&
           ret_session->incarnation == tracked->incarnation && !ret_session->ended;
}

uint32_t session__known_format(const struct session *session, const struct session_view *view)
{
    const struct tracked_session *tracked = find(session, view->node, view->incarnation);
    return tracked && tracked->format ? tracked->format : view->format;
}

bool session__reported_room(const struct session *session, uint64_t id)
{
    struct session_view view;
    const struct tracked_session *tracked = session__find_tracked(session, id);
    return tracked && tracked->has_room && session__is_current(session, tracked, &view);
}

bool session__voters_lack_room(const struct session *session)
{
    return !session__reaches_quorum_of(session, session__reported_room);
}

bool session__has_renewed(const struct session *session, uint64_t id)
{
    struct session_view view;
    for (uint32_t i = 0; i < session->leader.tracked_count; i++)
        if (session->leader.tracked[i].node == id && session->leader.tracked[i].renewed_ms &&
            session__is_current(session, &session->leader.tracked[i], &view))
            return true;
    return false;
}

bool session__is_learning_of_leave(const struct session *session, uint64_t id)
{
    for (uint32_t i = 0; i < session->leader.tracked_count; i++)
        if (session->leader.tracked[i].node == id &&
            session->step->now_ms < session->leader.tracked[i].leaves_ms)
            return true;
    return false;
}
