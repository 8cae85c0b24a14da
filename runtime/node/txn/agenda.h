/* What the sweeper remembers about keys, in bounded memory. A *part* is one namespace in one region.
 *
 *   applied changes ---.                 .--> entries, by due stamp: locks, keys with a lease, keys that are due soon
 *                       >--- a part ----<
 *   pages of side rows -'                '--> spans (spans.h): where and when all other keys are due
 *
 * 1. Each key with a side row has an entry, or is being swept, or a running scan will reach it, or it is not due before
 *    its span.
 * 2. An entry has its key's newest state. A page may be older than a change, so it replaces no entry, and while a page
 *    is read every change leaves one.
 * 3. If the keys with leases do not fit, they take turns: those of a living lease make room, and a scan finds them
 *    again.
 * 4. Unlisted tombstones have no side rows, so they count in `unlisted_due` instead of a span. */
#pragma once

#include "base/heap.h"
#include "base/list.h"
#include "base/map.h"
#include "sharing/pool.h"
#include "spans.h"
#include "txn/change.h"

struct agenda {
    /* of `timed_bytes` and `leased_bytes`; locks and one page for each part may exceed them */
    size_t bytes_max, leased_max;
    uint32_t soon_ms;
    uint32_t lead_ms; /* a scan looks for a key so long before it is due */
    size_t timed_bytes, leased_bytes;
    struct map leases;
    struct pool lease_counts; /* by namespace */
    struct list queue;        /* leases that are not being read; the first is read next */
};

struct agenda_part {
    struct agenda *agenda;
    struct map keys;
    struct heap entries;
    struct spans *spans;   /* borrowed */
    uint64_t unlisted_due; /* UINT64_MAX: none was left to a scan */
    bool reading;          /* the sweeper sets it while a page is read */
};

struct agenda_entry {
    struct heap_node node;
    enum { AGENDA_NOTHING, AGENDA_SWEEP, AGENDA_LEASE_ENDED, AGENDA_RESOLVE } action;
    struct bytes key;
    uint64_t version;
    uint64_t started; /* env_now() when its timer was started; 0: it was not */
    struct txn_lock lock;
    struct agenda_part *part;
    struct agenda_lease *lease; /* NULL: none */
    struct list link;           /* in its lease */
};

struct agenda_lease {
    struct agenda *agenda;
    uint32_t ns;
    struct txn_lease id;
    uint64_t read_at; /* 0 at first, then the argument of agenda_lease_read() */
    struct bytes name;
    struct list link, entries;
};

void agenda_init(struct agenda *a, uint64_t seed, size_t bytes_max, uint32_t soon_ms);
void agenda_free(struct agenda *a); /* after its parts, and when no lease is being read */
void agenda_part_init(struct agenda_part *p, struct agenda *a, struct spans *spans);
void agenda_part_free(struct agenda_part *p);

/* These take a key's state: from an applied change, or from a page. `now` is a stamp. */
void agenda_changed(struct agenda_part *p, const struct txn_change *key, uint64_t now);
void agenda_found(struct agenda_part *p, const struct txn_change *key, uint64_t now);
bool agenda_has_room_for_page(const struct agenda *a);
/* Returns how far a scan should look ahead: the less room there is for entries, the smaller a part of `soon_ms`. */
uint64_t agenda_lookahead_ms(const struct agenda *a);

/* Returns the first entry that is due; NULL: none. The caller postpones it, or takes it out and later calls free(). */
struct agenda_entry *agenda_due(const struct agenda_part *p, uint64_t now);
void agenda_postpone(struct agenda_entry *entry, uint64_t due);
struct agenda_entry *agenda_take(struct agenda_entry *entry);

bool agenda_has_lease(const struct agenda *a, uint32_t ns, struct txn_lease id);
/* Returns a lease whose `read_at` is at most `time`; NULL: none. It is valid until agenda_lease_read(). */
struct agenda_lease *agenda_lease_to_read(struct agenda *a, uint64_t time);
/* If the lease `has_ended`, its keys are due. */
void agenda_lease_read(struct agenda_lease *lease, bool has_ended, uint64_t again_at);
