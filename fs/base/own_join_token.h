/*
 * The numbers of the join tokens with which members replace themselves (rule C15).
 *
 * A retired data directory writes its own join token, whose number is twice its id. The join tokens
 * that operators create have odd numbers. The secret of an own join token is derived from the
 * learner's key for that id, so a learner can write none but its own.
 */
#ifndef FS_BASE_OWN_JOIN_TOKEN_H
#define FS_BASE_OWN_JOIN_TOKEN_H

#include <stdint.h>

/* The number of the join token with which the member `id` replaces itself. */
static inline uint64_t own_join_token_number(uint64_t id)
{
    return 2 * id;
}

/* The id of the member whose own join token has this number, or 0 for an operator's join token. */
static inline uint64_t own_join_token_member(uint64_t number)
{
    return number % 2 ? 0 : number / 2;
}

#endif
