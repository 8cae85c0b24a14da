/* The rule by which owners (namespaces or users) share a limited number of places or bytes.
 *
 *   0 ......................................... limit ... limit + limit / 8
 *   [ for anybody                                    | reserve ]
 *
 * An owner may hold at most eight times what it leaves free, the reserve included. So:
 * 1. Nobody is refused below the limit, and an owner that is alone gets exactly the limit.
 * 2. Only owners that hold less get the reserve, and each leaves a part of it for the next.
 * 3. Owners that keep giving back and asking for more end up with shares in proportion to their weights.
 *
 * A pool only counts, on one thread. {0} is an empty pool. */
#pragma once

#include "sharing/quota.h"

enum { POOL_RESERVE_DIVISOR = 8, POOL_ADMIN_PLACES = 8 };

struct pool {
    uint64_t used;
    uint64_t first, first_held; /* the owner that found the pool empty: alone, it needs no map */
    struct map owners;          /* each other owner -> the amount that it holds, if that is not 0 */
    const struct quotas *weights; /* by the lower half of an owner's number; NULL: all are 1 */
};

/* The rule alone. `held` (by one owner) and `used` (by all) include what the owner asks for. */
static inline bool pool_allows(uint64_t held, uint64_t used, uint64_t limit)
{
    return used <= limit || held + POOL_RESERVE_DIVISOR * (used - limit) <= limit;
}

static inline uint64_t pool_with_reserve(uint64_t limit)
{
    return limit + limit / POOL_RESERVE_DIVISOR;
}

/* The rule for connections: an administrator gets a few, even if others have used up the reserve. */
static inline bool pool_allows_user(uint64_t held, uint64_t used, uint64_t limit, bool is_admin)
{
    return pool_allows(held, used, limit) ||
           (is_admin && held < used && held <= POOL_ADMIN_PLACES &&
            used <= pool_with_reserve(limit) + POOL_ADMIN_PLACES);
}

/* True if `owner` may take `amount` more. */
bool pool_has_room(const struct pool *p, uint64_t owner, uint64_t amount, uint64_t limit);
/* Counts `amount` for `owner`, even beyond the limit. A negative amount is given back. Without memory for a new owner,
 * only `used` counts it. */
void pool_add(struct pool *p, uint64_t owner, int64_t amount);
uint64_t pool_held(const struct pool *p, uint64_t owner);
void pool_free(struct pool *p);

/* Returns the number of an owner that is known by its name. */
static inline uint64_t pool_owner(struct bytes name)
{
    return map_hash_bytes(name, 0);
}
