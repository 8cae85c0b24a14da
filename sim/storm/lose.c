/* At the end of some storms a store is lost. The other stores must replace its replicas without it:
 *
 *   storm ── the store is lost ──> no region has a peer on it ── it returns ──> it deletes all its replicas
 *
 * So no region may depend on the store, not even one that was being split, merged or moved when the store was lost. In
 * a real cluster the placement driver replaces the replicas, and a store may return long after it was given up. */
#include "storm_int.h"

void storm_lose_store(struct storm *s, struct storm_machine *m)
{
    /* If the run damages the files of a store (damage.c), loses this same store. Otherwise a region could lose its rows
     * on two stores, and it is not expected to survive that. */
    if (m == NULL && s->draw.damaged_store != 0)
        m = &s->machines[s->draw.damaged_store - 1];
    if (m == NULL)
        m = &s->machines[storm_random(s, 0, s->draw.stores - 1)];
    storm_trace(s, "fault", "s%u is lost", (unsigned)m->id);
    s->result->counts.losses++;
    if (m->world != NULL)
        storm_machine_crash(m, storm_crash_kind(m));
    s->lost = m;
}

/* Returns the stores that should have a replica of the region: those that have one now, except the lost store. If
 * these are fewer than STORM_VOTERS_MIN, adds others. */
static unsigned stores_without_lost(const struct storm *s, const struct region_info *info)
{
    unsigned lost = 1u << s->lost->id, stores = storm_stores_of(info) & ~lost;
    for (unsigned id = 1; id <= s->draw.stores; id++)
        if (__builtin_popcount(stores) < STORM_VOTERS_MIN)
            stores |= 1u << id & ~lost;
    return stores;
}

void storm_lose_replace(struct storm *s)
{
    storm_leaders_find(s);
    for (unsigned i = 0; i < s->leader_count; i++) {
        const struct storm_leader *l = &s->leaders[i];
        unsigned stores = stores_without_lost(s, &l->info);
        if (storm_stores_of(&l->info) == stores)
            continue;
        storm_change_move(s, l, stores);
        storm_machine_wake(l->machine);
    }
}

unsigned storm_lose_regions_left(const struct storm *s)
{
    unsigned count = 0;
    for (unsigned i = 0; i < s->leader_count; i++)
        count += storm_stores_of(&s->leaders[i].info) >> s->lost->id & 1;
    return count;
}

void storm_lose_end(struct storm *s)
{
    storm_trace(s, "fault", "s%u is replaced, and returns", (unsigned)s->lost->id);
    s->lost = NULL;
    storm_machines_update(s);
}
