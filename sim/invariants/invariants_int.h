/* What the checks remember of stores and replicas. */
#pragma once

#include "base/codec.h"
#include "base/container.h"
#include "base/must.h"
#include "model.h"
#include "region_int.h"
#include "sim_invariants/invariants.h"
#include "storage/engine_mem.h"
#include "store/store_int.h"

#define NEWEST UINT64_MAX /* as a version of rows */
enum { STATES_KEPT = 32, SAMPLES = 12 };

/* The log entry that has made a region. */
struct split {
    uint64_t left;
    raft_index index;
};

struct invariants {
    struct engine_ops engine;
    uint32_t first_txn_ns, last_txn_ns;
    bool may_diverge, has_forged_hints;
    struct list stores;
    struct map splits;           /* id of the right half -> struct split */
    struct buf samples[SAMPLES]; /* changes from any change log; each is about twice as old */
    uint64_t sampled;
    struct map decided; /* the ids of attempts that have committed */
    uint64_t last_decision;
    struct buf unhidden; /* hidden ranges whose records some store has lost (holes.h) */
};

/* A replica with one range, as it was at the last look. */
struct seen_replica {
    uint64_t serial, version, applied_hlc, admin_batch;
    raft_index applied, released, first;
    bool is_damaged;
    raft_term damaged_in; /* its term when that was first seen */
    bool is_compared;     /* with another replica, since it was opened or its holes changed */
    uint64_t compare_at;  /* the store's turn from which on it is compared again */
    /* On the leader of `term`: member `peer` had a later term when `round` was the store's last one. */
    struct left_term {
        raft_term term;
        raft_id peer;
        uint64_t round;
    } left;
};

/* A region in the engine. */
struct seen_region {
    struct seen_replica replica;
    /* by index modulo the size: the version of the model in which `serial` had applied it */
    struct applied_state {
        raft_index index;
        uint64_t version, serial;
    } states[STATES_KEPT];
    /* the first change of its meta that was not found in the file REGIONS yet; 0: none */
    uint64_t unsaved_batch;
    raft_index unsaved_index;
    /* from this version on, the region has keys whose changes are known only above these stamps */
    struct inherited {
        uint64_t version, changes_since;
    } inherited;
};

/* A store's directory at the last check of it. */
struct seen_files {
    bool are_known;
    uint64_t faults; /* of its disk */
    unsigned old_engines;
    bool needs_them, has_met_damage, is_in_doubt;
};

/* A store, from its start to its end. */
struct watched {
    struct list link;
    struct invariants *all;
    struct sim_world *world;
    struct env_turn hook;
    struct region_store *rs;
    struct storage *store;
    struct model *model;
    struct map regions; /* id -> struct seen_region */
    uint64_t turns, opened, outvoted, durable_changes;
    struct seen_files files;
    uint64_t stretches_at, changes_at; /* when these are checked again; their work adds to it */
    struct buf holes;
};

/* `w` may be NULL, and `region` 0. `rule` says what must be true. */
#define REQUIRE(w, region, condition, rule)                                                        \
    ((condition) ? (void)0 : invariants_fail(w, region, NULL, rule, #condition))
#define REQUIRE_ROW(w, family, row_key, condition, rule)                                           \
    ((condition)                                                                                   \
         ? (void)0                                                                                 \
         : invariants_fail(w, 0, &(struct row){ family, .key = (row_key) }, rule, #condition))
[[noreturn]] void invariants_fail(const struct watched *w, uint64_t region, const struct row *row,
                                  const char *rule, const char *condition);

/* Returns the running store with this id, or NULL. */
struct watched *invariants_store(const struct invariants *all, uint64_t id);
/* False if the store has crashed or failed, or is starting or stopping. */
bool invariants_apply_to(const struct watched *w);
struct seen_region *invariants_region(struct watched *w, uint64_t id);
/* Return a region's row of the family `raft_state`, and its applied index there. */
struct bytes invariants_state(const struct mem_rows *rows, uint64_t version, uint64_t region,
                              enum layout_state kind);
raft_index invariants_applied(const struct mem_rows *rows, uint64_t version, uint64_t region);
/* Returns the range that has an encoded key, or NULL. */
const struct region_range *invariants_range_at(const struct watched *w, struct bytes key);
bool invariants_in_ranges(const struct buf *ranges, enum engine_family family, struct bytes key);
bool invariants_in_hole(const struct watched *w, enum engine_family family, struct bytes key);

/* Each is in the file of its name. `is_thorough`: also what changes rarely and costs much. */
void invariants_of_store(struct watched *w, bool is_thorough);
void invariants_of_replicas(struct watched *w, bool is_thorough);
void invariants_of_healing(struct watched *w);
void invariants_of_rows(struct watched *w, const struct region *r, struct seen_replica *seen);
void invariants_of_rows_at_end(const struct watched *w);
void invariants_of_leases(const struct watched *w, const struct region *r);
void invariants_of_rounds(const struct watched *w, const struct region *r,
                          struct seen_replica *seen);
void invariants_of_batches(void *watched, struct bytes keys, bool has_range);
void invariants_of_changes(struct watched *w);
void invariants_of_changes_in_batch(struct watched *w, struct bytes keys);

static inline struct bytes after(struct bytes b, size_t len)
{
    return len == 0 ? b : bytes_from(b.data + len, b.len - len);
}

static inline void assign(struct buf *to, struct bytes from)
{
    buf_clear(to);
    must_append(to, from);
}

static inline bool is_tombstone(const struct row *row)
{
    return row->family == ENGINE_META && row->key.len > 0 && row->key.data[0] == LAYOUT_TOMBSTONE;
}
