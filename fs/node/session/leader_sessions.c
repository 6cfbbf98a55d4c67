/*
 * Finds and creates the leader's in-memory records of the nodes' sessions (struct lessee). The
 * records are valid for one term.
 */
#include "session_internal.h"

static bool is_of(const struct lessee *lessee, uint64_t id, uint64_t incarnation)
{
    return lessee->node == id && lessee->incarnation == incarnation;
}

static struct lessee *find(const struct session *session, uint64_t id, uint64_t incarnation)
{
    const struct leader *leader = &session->leader;
    const uint32_t hint = leader->lessee_hints[id % LESSEE_HINTS];
    if (hint < leader->lessees_count && is_of(&leader->lessees[hint], id, incarnation))
        return &leader->lessees[hint];
    for (uint32_t i = 0; i < leader->lessees_count; i++)
        if (is_of(&leader->lessees[i], id, incarnation))
            return &leader->lessees[i];
    return NULL;
}

struct lessee *session__lessee_of(const struct session *session, uint64_t id)
{
    struct session_view view;
    return lock_table_get_session(session->table, id, &view) ? find(session, id, view.incarnation)
                                                             : NULL;
}

/* Returns a record for a new session: an unused record, or else a record whose session is not in
 * the lock table. Returns NULL if there is neither. */
static struct lessee *make_room(struct session *session)
{
    if (session->leader.lessees_count < session->step->limits.table.sessions)
        return &session->leader.lessees[session->leader.lessees_count++];
    for (uint32_t i = 0; i < session->leader.lessees_count; i++) {
        struct lessee *lessee = &session->leader.lessees[i];
        if (!lock_table_has_session(session->table, lessee->node, lessee->incarnation))
            return lessee;
    }
    return NULL;
}

static struct lessee *note_hint(struct session *session, uint64_t id, struct lessee *lessee)
{
    session->leader.lessee_hints[id % LESSEE_HINTS] = (uint16_t)(lessee - session->leader.lessees);
    return lessee;
}

struct lessee *session__get_lessee(struct session *session, uint64_t id, uint64_t incarnation)
{
    struct lessee *lessee = find(session, id, incarnation);
    struct session_view view;
    if (lessee)
        return note_hint(session, id, lessee);
    lessee = session_trusts(session, id) ? NULL : session__unproven_lessee(session, id);
    const uint64_t start_index = lessee ? lessee->start_index : 0;
    if (!lessee && !(lessee = make_room(session)))
        return NULL;
    note_hint(session, id, lessee);
    *lessee = (struct lessee){.node = id,
                              .start_index = start_index,
                              .incarnation = incarnation,
                              .ttl_ms = session_ttl_ms(session),
                              .before_ms = session->step->now_ms};
    if (lock_table_get_session(session->table, id, &view) && view.incarnation == incarnation)
        lessee->suspect = view.suspect;
    return lessee;
}

bool session__is_current(const struct session *session, const struct lessee *lessee,
                         struct session_view *ret_session)
{
    return lock_table_get_session(session->table, lessee->node, ret_session) &&
           ret_session->incarnation == lessee->incarnation && !ret_session->ended;
}

uint32_t session__known_format(const struct session *session, const struct session_view *view)
{
    const struct lessee *lessee = find(session, view->node, view->incarnation);
    return lessee && lessee->format ? lessee->format : view->format;
}

bool session__reported_room(const struct session *session, uint64_t id)
{
    struct session_view view;
    const struct lessee *lessee = session__lessee_of(session, id);
    return lessee && lessee->has_room && session__is_current(session, lessee, &view);
}

bool session__voters_lack_room(const struct session *session)
{
    return !session__reaches_quorum_of(session, session__reported_room);
}

bool session__has_renewed(const struct session *session, uint64_t id)
{
    struct session_view view;
    for (uint32_t i = 0; i < session->leader.lessees_count; i++)
        if (session->leader.lessees[i].node == id && session->leader.lessees[i].renewed_ms &&
            session__is_current(session, &session->leader.lessees[i], &view))
            return true;
    return false;
}

bool session__is_learning_of_leave(const struct session *session, uint64_t id)
{
    for (uint32_t i = 0; i < session->leader.lessees_count; i++)
        if (session->leader.lessees[i].node == id &&
            session->step->now_ms < session->leader.lessees[i].leaves_ms)
            return true;
    return false;
}
