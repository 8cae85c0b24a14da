/* Hybrid logical clock (HLC): timestamps (other layers call them stamps) that respect causality and stay close to
 * the wall clock. From Kulkarni and others, "Logical Physical Clocks and Consistent Snapshots" (2014).
 *
 *    63                                16 15          0
 *   | physical: milliseconds since 1970  | logical     |      packed into a number that sorts like the time
 *
 * A full timestamp is (physical, logical, node id), compared in that order. Because of the node id,
 * two nodes never make the same one.
 *
 * 1. The timestamps of one node always grow, also if its wall clock is set back, and after restarts.
 * 2. After a node has received a timestamp, its next one is greater.
 * 3. A remote timestamp that is above our last one, and more than max_offset_ms ahead of our wall clock, is refused and
 *    has no effect. So one broken clock cannot move the clocks of the whole cluster.
 * 4. The caller passes the time of the wall clock. Nothing here reads or sets it.
 *
 * Rule 1 must also hold if the wall clock is set back while the node is down. So the
 * node saves an upper bound (a high-water mark) on disk and hands out no timestamp above it. The node's next run begins
 * above the saved bound. The caller saves a new bound before the old one is reached:
 *
 *   hlc_bound_wanted() returns a bound -> the caller saves it -> hlc_bound_saved() -> hlc_now() may use it
 *
 * Any thread may call these functions. They take no locks and allocate nothing. Times are in
 * milliseconds. */
#pragma once

#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>

#include "base/err.h"

enum { HLC_LOGICAL_BITS = 16, HLC_LOGICAL_MAX = 0xffff };
#define HLC_PHYSICAL_MAX ((1ull << 48) - 1) /* in ms; reached in the year 10889 */

static inline uint64_t hlc_pack(uint64_t physical_ms, uint32_t logical)
{
    return physical_ms << HLC_LOGICAL_BITS | logical;
}
static inline uint64_t hlc_physical(uint64_t packed)
{
    return packed >> HLC_LOGICAL_BITS;
}
static inline uint32_t hlc_logical(uint64_t packed)
{
    return packed & HLC_LOGICAL_MAX;
}

struct hlc_parts {
    uint64_t physical, logical, node_id;
};
/* Compares physical, then logical, then node id. Returns a negative number, 0 or a positive one. */
int hlc_compare(struct hlc_parts a, struct hlc_parts b);
static inline struct hlc_parts hlc_unpack(uint64_t packed, uint64_t node_id)
{
    return (struct hlc_parts){ hlc_physical(packed), hlc_logical(packed), node_id };
}

struct hlc_config {
    uint64_t node_id;
    /* remote timestamps that are more than this ahead of the wall clock are refused; 0: no limit */
    uint32_t max_offset_ms;
    uint32_t bound_ahead_ms; /* a new bound is this far ahead of the wall clock; 0: no bounds */
    uint64_t saved_bound_ms; /* the newest bound that earlier runs have saved; 0: none */
};

struct hlc {
    struct hlc_config config;
    _Atomic uint64_t last; /* packed: the greatest timestamp that was handed out or received */
    /* The high-water mark of the wall clock, in ms. config.saved_bound_ms + 1 and the timestamps passed to
     * hlc_observe_stored() raise it too. An overflow of the logical part may move the physical part at most
     * max_offset_ms above this mark (hlc_now()). */
    _Atomic uint64_t wall_high;
    _Atomic uint64_t bound; /* in ms: timestamps with physical <= bound may be handed out */
};

/* The first timestamp will be above config->saved_bound_ms, so above all timestamps of earlier runs.
 * If bounds are used (bound_ahead_ms), hlc_now() fails until the first hlc_bound_saved(): the node
 * must save a bound before its first timestamp. */
void hlc_init(struct hlc *h, const struct hlc_config *config);

/* Makes a new timestamp for a local event: (wall clock, 0) if the wall clock is ahead of the last
 * timestamp, otherwise the last one with logical + 1. If the logical part is full, the physical part grows by 1 ms
 * instead, but at most to `wall_high` + max_offset_ms. On an error no timestamp is made:
 *   ERR_OVERFLOW     no timestamp is left until the wall clock advances
 *   ERR_UNAVAILABLE  the timestamp would be above the bound: save a new bound first */
MUST_USE err_t hlc_now(struct hlc *h, uint64_t wall_ms, uint64_t *ret);

/* Makes a new timestamp after `remote` was received: it is above `remote` and above all earlier
 * ones of this node. Errors as for hlc_now(), and ERR_HLC_REFUSED: `remote` is more than
 * max_offset_ms ahead of the wall clock. A `remote` that is not above this node's last timestamp is never refused: the
 * node may have made it itself, before its wall clock was set back. */
MUST_USE err_t hlc_receive(struct hlc *h, uint64_t wall_ms, uint64_t remote, uint64_t *ret);

/* Like hlc_receive(), but makes no timestamp. Later timestamps will be above `remote`. */
MUST_USE err_t hlc_observe(struct hlc *h, uint64_t wall_ms, uint64_t remote);
/* Like hlc_observe(), for a timestamp from the node's own data: it is accepted however far it is
 * ahead of the wall clock. */
void hlc_observe_stored(struct hlc *h, uint64_t stamp);

/* Returns the bound that the caller should save now; 0: none. A new bound is due when the wall clock comes
 * within bound_ahead_ms / 2 of the old bound. That leaves time to save it before hlc_now() begins to fail. */
uint64_t hlc_bound_wanted(const struct hlc *h, uint64_t wall_ms);
/* Call this when the bound is saved durably: hlc_now() then hands out timestamps up to it. Do not
 * call it if the save has failed: the old bound stays valid. */
void hlc_bound_saved(struct hlc *h, uint64_t bound_ms);

/* Returns the greatest timestamp so far, packed. */
uint64_t hlc_last(const struct hlc *h);
/* Returns how many ms the last timestamp is ahead of the wall clock; 0 if it is not. */
uint64_t hlc_ahead(const struct hlc *h, uint64_t wall_ms);

/* An interval that contains the true time, if the wall clock is wrong by at most max_offset_ms. `latest_ms` is also at
 * least max_offset_ms above this node's last timestamp. */
struct hlc_interval {
    uint64_t earliest_ms, latest_ms;
};
struct hlc_interval hlc_uncertainty(const struct hlc *h, uint64_t wall_ms);

/* ---- Jumps of the wall clock ---- */

/* Detects jumps of the wall clock by comparing it with a monotonic clock.
 *
 *   HLC_JUMP_FORWARD   at least half of max_offset_ms: other nodes may refuse this node's timestamps
 *   HLC_JUMP_BACKWARD  more than a tenth of max_offset_ms: timestamps still grow */
struct hlc_jump {
    bool started;
    uint64_t wall_ms, steady_ms; /* the last readings of the wall clock and of the monotonic one */
};
enum hlc_jump_kind { HLC_JUMP_NONE, HLC_JUMP_BACKWARD, HLC_JUMP_FORWARD };
/* Checks for a jump since the last call. Call it at least every max_offset_ms / 4. `*jump_ms` gets the time that has
 * passed on the wall clock minus the time that has passed on the monotonic clock. If `max_offset_ms` is 0, the result
 * is always HLC_JUMP_NONE. */
enum hlc_jump_kind hlc_jump_check(struct hlc_jump *j, uint64_t wall_ms, uint64_t steady_ms,
                                  uint32_t max_offset_ms, int64_t *jump_ms);
