#include "recover/plan.h"

#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/crc32c.h"
#include "base/must.h"

/* New ids begin this far above the greatest known id. The gap skips ids that the placement driver may have allocated
 * but that no surviving store has seen. */
#define IDS_SKIPPED (UINT64_C(1) << 20)

/* ---- Keys --------------------------------------------------------------------------------- */

/* Returns true if the exclusive end key `end` is at or before `key`. end.data NULL: the range has no end. */
static bool ends_before(struct bytes end, struct bytes key)
{
    return end.data != NULL && bytes_compare(end, key) <= 0;
}

/* Compares two end keys. A range without an end (data NULL) ends after all others. */
static int compare_ends(struct bytes a, struct bytes b)
{
    if (a.data == NULL || b.data == NULL)
        return (a.data == NULL) - (b.data == NULL);
    return bytes_compare(a, b);
}

/* Ranges without overlaps, in the order of their keys. */
struct ranges {
    struct recover_range *items;
    size_t count;
};

/* Returns the index of the first range that ends after the key. */
static size_t first_ending_after(const struct ranges *r, struct bytes key)
{
    return array_search(i, r->count, ends_before(r->items[i].end, key));
}

/* Adds a range, which must not overlap with the others. `items` must have room for it. */
static void add_range(struct ranges *r, struct bytes start, struct bytes end)
{
    size_t at = first_ending_after(r, start);
    memmove(r->items + at + 1, r->items + at, (r->count - at) * sizeof *r->items);
    r->items[at] = (struct recover_range){ start, end };
    r->count++;
}

/* Finds the first part of [start, end) that is in none of the ranges. False: they cover all of it. */
static bool first_gap(const struct ranges *r, struct bytes start, struct bytes end,
                      struct recover_range *ret)
{
    for (size_t i = first_ending_after(r, start); i < r->count; i++) {
        const struct recover_range *have = &r->items[i];
        if (ends_before(end, have->start))
            break;
        if (bytes_compare(start, have->start) < 0) {
            *ret = (struct recover_range){ start, have->start };
            return true;
        }
        if (compare_ends(have->end, end) >= 0)
            return false;
        start = have->end;
    }
    *ret = (struct recover_range){ start, end };
    return true;
}

/* ---- Regions ------------------------------------------------------------------------------ */

/* The replicas of one region: a part of the sorted array. */
struct group {
    const struct recover_replica *items;
    size_t count;
};

static bool has_replica(const struct group *g, uint64_t store)
{
    for (size_t i = 0; i < g->count; i++)
        if (g->items[i].store == store)
            return true;
    return false;
}

/* Returns true if more than half of the voters are left. Also returns true for an empty list: the list of outgoing
 * voters is empty unless the configuration is joint. */
static bool has_majority(const struct group *g, const uint64_t *voter_stores, unsigned voter_count)
{
    unsigned left = 0;
    for (unsigned i = 0; i < voter_count; i++)
        left += has_replica(g, voter_stores[i]);
    return voter_count == 0 || left > voter_count / 2;
}

/* Returns true if the region has a majority, so that it has a leader or can elect one. The replicas may have different
 * configurations, because some lag behind. Only the newest configuration counts: a replica with an older one lacks
 * committed entries, so the others do not vote for it.
 *
 * If there is a leader, it is g->items[0]. Leading proves a majority only if `has_quorum` is set, because a leader that
 * has just lost its majority still leads for a moment. */
static bool region_has_majority(const struct group *g)
{
    if (g->items[0].has_quorum)
        return true;
    const struct recover_replica *newest = &g->items[0];
    for (size_t i = 1; i < g->count; i++)
        if (g->items[i].conf_ver > newest->conf_ver)
            newest = &g->items[i];
    return has_majority(g, newest->voters, newest->voter_count) &&
           has_majority(g, newest->outgoing, newest->outgoing_count);
}

/* Sorts by region. Within a region the leader comes first, then the most advanced log as in a Raft election: the term
 * of the last entry decides, and for equal terms its index. */
static int compare_replicas(const void *a, const void *b)
{
    const struct recover_replica *x = a, *y = b;
    if (x->region != y->region)
        return x->region < y->region ? -1 : 1;
    if (x->leads != y->leads)
        return x->leads ? -1 : 1;
    if (x->last_term != y->last_term)
        return x->last_term > y->last_term ? -1 : 1;
    if (x->last != y->last)
        return x->last > y->last ? -1 : 1;
    return (x->store > y->store) - (x->store < y->store);
}

/* A recovery deletes the replicas that it does not choose, so a whole one must come before a damaged one. */
static void prefer_whole(struct recover_replica *items, size_t count)
{
    for (size_t i = 1; i < count && items[0].damaged && !items[0].leads; i++) {
        struct recover_replica other = items[i];
        if (other.damaged || other.version != items[0].version ||
            other.conf_ver != items[0].conf_ver)
            continue;
        items[i] = items[0];
        items[0] = other;
    }
}

/* A region of which at least one replica is left. */
struct known_region {
    /* the region's `count` replicas in the order of compare_replicas(), so best[0] is the best to recover from */
    const struct recover_replica *best;
    size_t count;
    bool has_majority;
};

/* Sorts regions: the greatest version comes first. */
static int compare_newest_first(const void *a, const void *b)
{
    const struct recover_replica *x = ((const struct known_region *)a)->best,
                                 *y = ((const struct known_region *)b)->best;
    if (x->version != y->version)
        return x->version > y->version ? -1 : 1;
    return (x->region > y->region) - (x->region < y->region);
}

/* Groups the sorted replicas by region, and writes the regions to `ret`, the greatest version first. Returns their
 * number. Adds to plan->unsettled how many regions are about to elect or lose a leader. */
static size_t find_regions(struct recover_replica *replicas, size_t count, struct known_region *ret,
                           struct recover_plan *plan)
{
    size_t n = 0;
    for (size_t i = 0; i < count;) {
        struct group g = { &replicas[i], 1 };
        while (i + g.count < count && g.items[g.count].region == g.items[0].region)
            g.count++;
        prefer_whole(&replicas[i], g.count);
        ret[n] = (struct known_region){ g.items, g.count, region_has_majority(&g) };
        /* a region with a majority will soon have a leader, and a leader without a majority will soon step down */
        plan->unsettled += ret[n].has_majority != ret[n].best->leads;
        n++;
        i += g.count;
    }
    qsort(ret, n, sizeof *ret, compare_newest_first);
    return n;
}

static int compare_start_keys(const void *a, const void *b)
{
    return bytes_compare(((const struct recover_region *)a)->start,
                         ((const struct recover_region *)b)->start);
}

/* Returns the greatest commit index of the region's replicas. A replica from before a recovery has another log. */
static uint64_t greatest_commit(const struct known_region *k)
{
    uint64_t committed = 0;
    for (const struct recover_replica *x = k->best; x < k->best + k->count; x++)
        if (x->conf_ver >> 32 == k->best->conf_ver >> 32 && x->committed > committed)
            committed = x->committed;
    return committed;
}

bool recover_region_must_apply(const struct recover_region *region)
{
    const struct recover_replica *from = region->from;
    if (from == NULL)
        return false;
    /* The replica could learn of that commit from the other one at any time, and would then not fit the plan. */
    bool change_is_committed =
        from->uncommitted_change != 0 && from->uncommitted_change <= region->committed;
    return from->applied < from->last || change_is_committed;
}

/* Finds the parts of the region's range that no newer region has, and adds them to `covered`. If the region has no
 * majority, plans to recover each part: the first one keeps the region's id, each other one gets a new id. If a region
 * without a majority has no such part, its replicas are outdated: adds them to plan->obsolete, to be deleted. */
static void plan_region(const struct known_region *k, struct ranges *covered, uint64_t *next_id,
                        struct recover_plan *plan)
{
    const struct recover_replica *best = k->best;
    struct recover_range part;
    size_t parts = 0;
    for (; first_gap(covered, best->start, best->end, &part); parts++) {
        bool needs_new_id = parts > 0 && !k->has_majority;
        bool cut =
            bytes_compare(part.start, best->start) != 0 || compare_ends(part.end, best->end) != 0;
        add_range(covered, part.start, part.end);
        /* a newer region has some of its keys, so this region will soon apply a split or a merge */
        plan->unsettled += cut && k->has_majority;
        if (!k->has_majority)
            plan->regions[plan->count++] =
                (struct recover_region){ .from = best,
                                         .is_new = needs_new_id,
                                         .region = needs_new_id ? *next_id : best->region,
                                         .store = best->store,
                                         .peer = needs_new_id ? *next_id + 1 : best->peer,
                                         .start = part.start,
                                         .end = part.end,
                                         .cut = cut,
                                         .committed = greatest_commit(k) };
        *next_id += needs_new_id ? 2 : 0; /* one id for the region, one for its peer */
    }
    for (size_t i = 0; parts == 0 && !k->has_majority && i < k->count; i++)
        /* `best` points to all k->count replicas */
        plan->obsolete[plan->obsolete_count++] = &k->best[i];
}

/* ---- Missing keys ------------------------------------------------------------------------- */

/* Adds the ranges of keys that no region covers to plan->missing. */
static void find_missing(struct ranges *covered, struct recover_plan *plan)
{
    static const uint8_t nothing[1];
    /* the search begins at the lowest key, "" */
    struct recover_range gap = { .end = bytes_from(nothing, 0) };
    /* each further search begins where the last gap ends; a gap without an end key is the last one */
    while (gap.end.data != NULL && first_gap(covered, gap.end, (struct bytes){ 0 }, &gap)) {
        plan->missing[plan->missing_count++] = gap;
        add_range(covered, gap.start, gap.end);
    }
}

/* Returns an unused id, which is greater than `id` and all ids of the replicas. All greater ids are unused too. */
static uint64_t first_unused_id(uint64_t id, const struct recover_replica *replicas, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        id = replicas[i].region > id ? replicas[i].region : id;
        id = replicas[i].peer > id ? replicas[i].peer : id;
        id = replicas[i].store > id ? replicas[i].store : id;
    }
    return id + IDS_SKIPPED;
}

/* Plans a new, empty region on `store` for each missing range, with ids from `next_id` on. Later the placement
 * driver adds replicas on other stores. */
static void fill_missing(uint64_t next_id, uint64_t store, struct recover_plan *plan)
{
    for (size_t i = 0; i < plan->missing_count; i++, next_id += 2)
        plan->regions[plan->count++] = (struct recover_region){ .is_new = true,
                                                                .region = next_id,
                                                                .store = store,
                                                                .peer = next_id + 1,
                                                                .start = plan->missing[i].start,
                                                                .end = plan->missing[i].end };
}

/* ---- The plan ----------------------------------------------------------------------------- */

void recover_plan_raise_epoch(struct recover_plan *plan, uint64_t known)
{
    /* The upper 32 bits of an epoch count recoveries (region/lost_majority.h). Add 1 to them, and clear the rest. */
    if (plan->epoch <= known)
        plan->epoch = ((known >> 32) + 1) << 32;
}

void recover_plan_make(struct recover_replica *replicas, size_t count, uint64_t greatest_id,
                       uint64_t fill_store, struct recover_plan *ret)
{
    *ret = (struct recover_plan){ 0 };
    for (size_t i = 0; i < count; i++) {
        recover_plan_raise_epoch(ret, replicas[i].conf_ver);
        recover_plan_raise_epoch(ret, replicas[i].version);
        if (replicas[i].fenced && replicas[i].hlc > ret->fence_hlc)
            ret->fence_hlc = replicas[i].hlc;
    }
    uint64_t next_id = first_unused_id(greatest_id, replicas, count);
    /* the start and end keys of all replicas cut the key space into fewer ranges than this */
    size_t ranges_max = 2 * count + 2;
    struct known_region *known = must_calloc(count + 1, sizeof *known);
    struct ranges covered = { .items = must_calloc(ranges_max, sizeof *covered.items) };
    ret->regions = must_calloc(ranges_max, sizeof *ret->regions);
    ret->missing = must_calloc(ranges_max, sizeof *ret->missing);
    ret->obsolete = must_calloc(count + 1, sizeof *ret->obsolete);
    qsort(replicas, count, sizeof *replicas, compare_replicas);
    size_t n = find_regions(replicas, count, known, ret);
    for (size_t i = 0; i < n; i++)
        plan_region(&known[i], &covered, &next_id, ret);
    find_missing(&covered, ret);
    /* Region 1 begins at the empty key, so it is lost if the first missing range begins there. */
    ret->system_lost = ret->missing_count > 0 && ret->missing[0].start.len == 0;
    if (fill_store != 0 && !ret->system_lost)
        fill_missing(next_id, fill_store, ret);
    qsort(ret->regions, ret->count, sizeof *ret->regions, compare_start_keys);
    free(covered.items);
    free(known);
}

bool recover_plan_cuts_replica_on(const struct recover_plan *plan, uint64_t store)
{
    for (size_t i = 0; i < plan->count; i++)
        if (plan->regions[i].cut && plan->regions[i].store == store)
            return true;
    return false;
}

void recover_plan_free(struct recover_plan *plan)
{
    free(plan->regions);
    free(plan->missing);
    free(plan->obsolete);
    *plan = (struct recover_plan){ 0 };
}

/* Returns true if every key in the ranges `inner` is also in one of the ranges `outer`. */
static bool are_within(const struct ranges *inner, const struct ranges *outer)
{
    struct recover_range gap;
    bool within = true;
    for (size_t i = 0; within && i < inner->count; i++)
        within = !first_gap(outer, inner->items[i].start, inner->items[i].end, &gap);
    return within;
}

/* Returns the keys of all regions of the plan. The caller frees `items`. */
static struct ranges keys_of(const struct recover_plan *plan)
{
    struct ranges ret = { .items = must_calloc(plan->count + 1, sizeof *ret.items) };
    for (size_t i = 0; i < plan->count; i++)
        add_range(&ret, plan->regions[i].start, plan->regions[i].end);
    return ret;
}

bool recover_plan_is_within(const struct recover_plan *plan, const struct recover_plan *confirmed)
{
    struct ranges plan_keys = keys_of(plan), confirmed_keys = keys_of(confirmed);
    bool within = are_within(&plan_keys, &confirmed_keys) &&
                  are_within(&(struct ranges){ plan->missing, plan->missing_count },
                             &(struct ranges){ confirmed->missing, confirmed->missing_count });
    free(plan_keys.items);
    free(confirmed_keys.items);
    return within;
}

static uint32_t crc_add_u64(uint32_t crc, uint64_t x)
{
    return crc32c(crc, bytes_from(&x, sizeof x));
}

/* Adds a range to a checksum: both keys, each after its length. For the end key it adds the length plus 1, because 0
 * stands for a range without an end key. */
static uint32_t crc_add_range(uint32_t crc, struct bytes start, struct bytes end)
{
    crc = crc32c(crc_add_u64(crc, start.len), start);
    return end.data == NULL ? crc_add_u64(crc, 0) : crc32c(crc_add_u64(crc, end.len + 1), end);
}

uint32_t recover_plan_number(const struct recover_plan *plan, const uint64_t *lost,
                             size_t lost_count)
{
    uint32_t crc = crc_add_u64(0, plan->epoch);
    for (size_t i = 0; i < lost_count; i++)
        crc = crc_add_u64(crc, lost[i]);
    for (size_t i = 0; i < plan->count; i++) {
        const struct recover_region *r = &plan->regions[i];
        crc = crc_add_u64(crc_add_u64(crc, r->region), r->store);
        crc = crc_add_u64(crc, r->from != NULL ? r->from->last : UINT64_MAX /* begins empty */);
        crc = crc_add_range(crc, r->start, r->end);
    }
    for (size_t i = 0; i < plan->missing_count; i++)
        crc = crc_add_range(crc, plan->missing[i].start, plan->missing[i].end);
    return crc;
}
