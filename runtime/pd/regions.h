/* The PD leader's table of regions, made from the reports of their leaders.
 *
 *   by id        every region that was reported and not merged, with its newest epoch
 *   by range     the regions that cover the key space now:    [ 7, version 4 )[ 12, version 4 )[ 9, version 2 ......
 *
 * Reports arrive late and out of order, also from former leaders. Of two reports of one region the one with the newer
 * epoch is used, and if the epochs are equal, the one with the later term. An epoch is older if one of its two counters
 * is smaller.
 *
 * If two regions overlap, the one with the greater version wins. If the winner's range contains the loser's, the loser
 * was merged, and is removed. Otherwise the loser was split, and has no range in this table until its next report. */
#pragma once

#include "base/list.h"
#include "base/map.h"
#include "pd/report.h"

/* After an administrator has moved a region, balance policies leave it alone for this long. */
enum { PD_COOLDOWN_MS = 600000 };
/* A region that was split off is `starting` for this long: enough for an election and the report after it. */
enum { PD_STARTING_MS = 5000 };

/* A map by region id, in shards. A map that grows moves all its entries, which for a million takes too long. */
enum { PD_SHARDS = 64 };
static inline size_t pd_shard_of(uint64_t region)
{
    /* Blocks of 4,096 ids go to random shards. So the shards differ in size, and do not all grow at the same time. */
    uint64_t block = region / 4096;
    return map_hash_bytes(bytes_from(&block, sizeof block), /* seed */ 0) % PD_SHARDS;
}

struct pd_region {
    struct pd_region_view view; /* its pointers lead into `memory` */
    void *memory;
    raft_term term;       /* of its leader's last report; 0: none in this PD session */
    uint64_t last_report; /* env_now() when its leader reported last, or when its row was read */
    /* env_now() when an administrator moved a replica or the leader; 0: never. A new PD leader derives it from the
     * cooldown in the region's row. That subtraction may wrap around, so use the value only as
     * `env_now() - admin_moved_at`. */
    uint64_t admin_moved_at;
    uint64_t
        paused_until; /* env_now() until which policies must not move it (damping.h); 0: never paused */
    uint64_t no_learner_until; /* env_now() before which policies may add no learner that stays */
    bool forced;               /* as in pd_region_view */
    /* its version and env_now() when the PD leader last tried to split it at the boundary of a scope */
    uint64_t split_version, split_at;
    /* env_now() from which pd_region_view.age_ms counts */
    uint64_t created;
    uint64_t transfer_until; /* env_now() until which it is `starting` for a leader transfer */
    bool
        is_split_off; /* a report has added it, not its row, and it has not been split itself since then */
    bool measured; /* its sizes were counted, not estimated */
    /* A replica counts only the reads that it serves and the writes that it applies, so the rates of a new leader may
     * start from 0. The next two fields carry the former rates over a leader change. */
    struct pd_rates {
        double reads, writes, read_bytes, write_bytes, cpu_ms; /* per second */
    } former;               /* what the new leader had not counted when the leader changed last */
    uint64_t leader_since;  /* env_now() when the leader changed last */
    bool has_guessed_rates; /* it was split, and only followers have reported it since */
    bool has_range;         /* it is in pd_regions.items */
    bool saved;             /* its row is up to date, or will be after the write under way */
    /* pd_regions.change when its epoch or leader changed last */
    uint64_t change;
    /* The leader and its term according to the row, until the next change. The stores may have this location. */
    uint64_t row_leader;
    raft_term row_term;
    struct list unsaved_node;
};

/* How many replicas a store has, and how many of them lead, according to the reports of region leaders. */
struct pd_store_load {
    size_t regions, leaders;
};

struct pd_regions {
    struct map by_id[PD_SHARDS];
    struct map loads;         /* struct pd_store_load, by store */
    struct pd_region **items; /* the regions that cover the key space, in the order of their keys */
    size_t count, cap;
    /* The last change of each region's epoch or leader, by ascending number. The numbers go on from one PD session to
     * the next, so a new PD leader sends a store only the locations that have changed. */
    struct pd_location_change {
        uint64_t number;
        struct pd_region *region; /* NULL: it has changed again, or was merged */
    } * changes;
    size_t change_count, change_cap, void_changes;
    uint64_t change;             /* the number of the last one */
    uint64_t first_change;       /* earlier PD sessions have used only lower numbers */
    uint64_t unsaved;            /* number of regions whose `saved` is false */
    struct list unsaved_regions; /* their unsaved_node */
    /* ids of regions whose range or fence may differ from the catalog; an id may occur several times */
    uint64_t *changed_routes;
    size_t changed_routes_count, changed_routes_cap;
    size_t checked_routes; /* the first so many have no stored route with another start key */
    /* ids of regions that were merged into others, until their rows are removed */
    uint64_t *merged;
    size_t merged_count, merged_cap;
};

void pd_regions_init(struct pd_regions *t, uint64_t seed);
/* frees everything; the table may be initialised again */
void pd_regions_free(struct pd_regions *t);

struct pd_region *pd_regions_find(const struct pd_regions *t, uint64_t id);
/* Returns the region that covers an encoded key; NULL: none is known. */
struct pd_region *pd_regions_find_by_key(const struct pd_regions *t, struct bytes key);

enum pd_report_effect {
    PD_REPORT_STALE,      /* nothing has changed: the report says nothing new */
    PD_REPORT_STATISTICS, /* only sizes, rates or the progress of peers have changed */
    PD_REPORT_CHANGED,    /* the epoch or the leader has changed */
    /* the region has a newer epoch without the peer that reports: this peer's replica must be deleted */
    PD_REPORT_FROM_REMOVED_PEER,
    PD_REPORT_OF_MERGED_REGION, /* the region was merged into another one: the replica must be deleted */
};
/* Applies a report. Aborts if memory runs out: a region needs little. */
enum pd_report_effect pd_regions_handle_report(struct pd_regions *t, const struct pd_report *report,
                                               uint64_t now);
/* Adds a region from its row. Of `report`, only the region's id, epoch, range and peers are set. After the last region,
 * pd_regions_build_index() finds out which regions cover the key space. Before that the caller may set `change` of the
 * regions, and of the table. A region without one counts as changed. */
void pd_regions_restore(struct pd_regions *t, const struct pd_report *report, uint64_t now);
void pd_regions_build_index(struct pd_regions *t);
/* Returns the index in `changes` of the first one with a greater number than `seen`. */
size_t pd_regions_first_change_after(const struct pd_regions *t, uint64_t seen);
/* Returns a region that is not saved, and marks it as saved; NULL: there is none. */
struct pd_region *pd_regions_take_unsaved(struct pd_regions *t);
/* Records that the region's route must be compared with the catalog. */
void pd_regions_note_route_change(struct pd_regions *t, uint64_t id);
/* Records that an administrator has moved a replica or the leader. The region's row keeps this for the next PD
 * leader. */
void pd_regions_note_admin_move(struct pd_regions *t, struct pd_region *r, uint64_t now);
/* Ends the cooldown, and what an administrator has forced: policies may move the region again. */
void pd_regions_release(struct pd_regions *t, struct pd_region *r);
/* Returns for how many ms balance policies must still leave the region alone, because an
 * administrator has moved it; 0: they may move it. */
uint64_t pd_regions_cooldown_ms(const struct pd_region *r, uint64_t now);
/* The same, because the region goes back and forth. */
uint64_t pd_regions_pause_ms(const struct pd_region *r, uint64_t now);

struct pd_store_load pd_regions_store_load(const struct pd_regions *t, uint64_t store);
/* Returns the region as policies see it, without its directive and operator. */
struct pd_region_view pd_regions_view(const struct pd_region *r, uint64_t now);
/* Returns the size of all that a view points to, a multiple of 8. pd_regions_copy_view() copies that to `memory`, and
 * returns a view that points there. */
size_t pd_regions_view_bytes(const struct pd_region_view *view);
struct pd_region_view pd_regions_copy_view(const struct pd_region_view *from, void *memory);
/* Returns the index in `items` of the first region whose end key is greater than `key`. */
size_t pd_regions_seek(const struct pd_regions *t, struct bytes key);
/* For a walk over `items` that is at `index`: lets the CPU load the regions that come soon. */
void pd_regions_prefetch(const struct pd_regions *t, size_t index);
/* Returns the index in `items` of a region that has a range. */
size_t pd_regions_index(const struct pd_regions *t, const struct pd_region *r);
