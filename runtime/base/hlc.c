/* The last timestamp is one packed number, so a new one is made with a single compare-and-swap. Adding 1 to it also
 * carries from logical to physical. */
#include "base/hlc.h"
#include "base/u64.h"

int hlc_compare(struct hlc_parts a, struct hlc_parts b)
{
    if (a.physical != b.physical)
        return a.physical < b.physical ? -1 : 1;
    if (a.logical != b.logical)
        return a.logical < b.logical ? -1 : 1;
    return (a.node_id > b.node_id) - (a.node_id < b.node_id);
}

void hlc_init(struct hlc *h, const struct hlc_config *config)
{
    h->config = *config;
    uint64_t bound = config->saved_bound_ms;
    atomic_init(&h->last, bound == 0 ? 0 : hlc_pack(bound, HLC_LOGICAL_MAX));
    atomic_init(&h->wall_high, bound == 0 ? 0 : bound + 1);
    atomic_init(&h->bound, 0);
}

/* Atomically sets `*at` to `value`, unless it is already at least as great. */
static void raise_to(_Atomic uint64_t *at, uint64_t value)
{
    uint64_t have = atomic_load_explicit(at, memory_order_relaxed);
    while (have < value && !atomic_compare_exchange_weak(at, &have, value))
        continue;
}

/* Makes a timestamp above the last one and above `floor`, a received timestamp or 0. Errors as for hlc_now(). */
static err_t make_stamp(struct hlc *h, uint64_t wall_ms, uint64_t floor, uint64_t *ret)
{
    if (wall_ms > HLC_PHYSICAL_MAX)
        return ERR_OVERFLOW;
    raise_to(&h->wall_high, wall_ms);
    uint64_t last = atomic_load(&h->last), next;
    do {
        uint64_t base = u64_max(last, floor);
        if (wall_ms > hlc_physical(base)) {
            next = hlc_pack(wall_ms, 0);
        } else {
            if (base == UINT64_MAX)
                return ERR_OVERFLOW;
            next = base + 1;
            /* If the logical part has carried, the physical part must not get too far ahead of the wall clock. */
            uint64_t max_ms = atomic_load(&h->wall_high) + h->config.max_offset_ms;
            if (hlc_logical(next) == 0 && h->config.max_offset_ms > 0 &&
                hlc_physical(next) > max_ms)
                return ERR_OVERFLOW;
        }
        if (h->config.bound_ahead_ms > 0 && hlc_physical(next) > atomic_load(&h->bound))
            return ERR_UNAVAILABLE;
    } while (!atomic_compare_exchange_weak(&h->last, &last, next));
    *ret = next;
    return ERR_OK;
}

/* Returns true if rule 3 of hlc.h refuses the timestamp `remote`: it is above our last timestamp, and more than
 * max_offset ahead of the wall clock. */
static bool is_too_far_ahead(const struct hlc *h, uint64_t wall_ms, uint64_t remote)
{
    return h->config.max_offset_ms > 0 && remote > hlc_last(h) &&
           hlc_physical(remote) > wall_ms + h->config.max_offset_ms;
}

err_t hlc_now(struct hlc *h, uint64_t wall_ms, uint64_t *ret)
{
    return make_stamp(h, wall_ms, /* floor */ 0, ret);
}

err_t hlc_receive(struct hlc *h, uint64_t wall_ms, uint64_t remote, uint64_t *ret)
{
    if (is_too_far_ahead(h, wall_ms, remote))
        return ERR_HLC_REFUSED;
    return make_stamp(h, wall_ms, remote, ret);
}

err_t hlc_observe(struct hlc *h, uint64_t wall_ms, uint64_t remote)
{
    if (is_too_far_ahead(h, wall_ms, remote))
        return ERR_HLC_REFUSED;
    raise_to(&h->last, remote);
    return ERR_OK;
}

void hlc_observe_stored(struct hlc *h, uint64_t stamp)
{
    raise_to(&h->last, stamp);
    raise_to(&h->wall_high, hlc_physical(stamp));
}

uint64_t hlc_bound_wanted(const struct hlc *h, uint64_t wall_ms)
{
    /* Normally the new bound is bound_ahead_ms ahead of the wall clock. If the last timestamp is even further ahead, a
     * bound just above that timestamp is enough: the physical part hardly grows
     * until the wall clock has caught up. A higher bound would do harm: the next run begins above the bound, so each
     * quick restart would move the timestamps further ahead, until other nodes refuse them. */
    uint64_t ahead = h->config.bound_ahead_ms, after_last_ms = hlc_physical(hlc_last(h)) + 1;
    if (ahead == 0 || atomic_load(&h->bound) >= u64_max(wall_ms + ahead / 2, after_last_ms) + 1)
        return 0;
    return u64_max(wall_ms + ahead, after_last_ms) + 1;
}

void hlc_bound_saved(struct hlc *h, uint64_t bound_ms)
{
    raise_to(&h->bound, bound_ms);
}

uint64_t hlc_last(const struct hlc *h)
{
    return atomic_load(&h->last);
}

uint64_t hlc_ahead(const struct hlc *h, uint64_t wall_ms)
{
    uint64_t physical = hlc_physical(hlc_last(h));
    return physical > wall_ms ? physical - wall_ms : 0;
}

struct hlc_interval hlc_uncertainty(const struct hlc *h, uint64_t wall_ms)
{
    uint64_t offset = h->config.max_offset_ms;
    return (struct hlc_interval){
        .earliest_ms = wall_ms > offset ? wall_ms - offset : 0,
        .latest_ms = u64_max(wall_ms, hlc_physical(hlc_last(h))) + offset,
    };
}

enum hlc_jump_kind hlc_jump_check(struct hlc_jump *j, uint64_t wall_ms, uint64_t steady_ms,
                                  uint32_t max_offset_ms, int64_t *jump_ms)
{
    int64_t wall = (int64_t)(wall_ms - j->wall_ms), steady = (int64_t)(steady_ms - j->steady_ms);
    /* the first reading has nothing to compare with */
    *jump_ms = j->started ? wall - steady : 0;
    *j = (struct hlc_jump){ .started = true, .wall_ms = wall_ms, .steady_ms = steady_ms };
    if (max_offset_ms == 0)
        return HLC_JUMP_NONE;
    if (*jump_ms >= (int64_t)(max_offset_ms / 2) && *jump_ms > 0)
        return HLC_JUMP_FORWARD;
    if (-*jump_ms > (int64_t)(max_offset_ms / 10))
        return HLC_JUMP_BACKWARD;
    return HLC_JUMP_NONE;
}

/* a fixed number of digits, so that texts sort like numbers */
