/* The amounts are stored in place of the map's pointers, so an owner needs no allocation. */
#include "sharing/pool.h"

#include <assert.h>
#include <math.h>

uint64_t pool_held(const struct pool *p, uint64_t owner)
{
    return owner == p->first ? p->first_held : (uintptr_t)map_get_u64(&p->owners, owner);
}

bool pool_has_room(const struct pool *p, uint64_t owner, uint64_t amount, uint64_t limit)
{
    if (p->used + amount <= limit)
        return true;
    double held =
        (double)(pool_held(p, owner) + amount) / quota_weight(p->weights, (uint32_t)owner);
    return pool_allows((uint64_t)ceil(held), p->used + amount, limit);
}

void pool_add(struct pool *p, uint64_t owner, int64_t amount)
{
    assert(amount >= 0 || (uint64_t)-amount <= p->used);
    if (p->used == 0)
        p->first = owner;
    p->used += (uint64_t)amount;
    if (owner == p->first) {
        p->first_held += (uint64_t)amount;
        return;
    }
    int64_t held = (int64_t)pool_held(p, owner) + amount;
    /* NOLINTNEXTLINE(performance-no-int-to-ptr) */
    if (held <= 0 || map_put_u64(&p->owners, owner, (void *)(uintptr_t)held, NULL) != ERR_OK)
        map_remove_u64(&p->owners, owner);
}

void pool_free(struct pool *p)
{
    map_free(&p->owners);
    p->used = p->first_held = 0;
}
