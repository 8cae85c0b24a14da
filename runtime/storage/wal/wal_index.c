/* The index of the log (wal_index.h has the picture). */
#include "wal_index.h"

#include <assert.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/must.h"
#include "storage/state.h"

void wal_index_init(struct wal_index *wal_index, uint64_t seed)
{
    *wal_index = (struct wal_index){ 0 };
    map_init(&wal_index->regions, seed);
}

static void drop_snap(struct wal_index_region *region)
{
    if (region->snap == NULL)
        return;
    buf_free(&region->snap->bytes);
    free(region->snap);
    region->snap = NULL;
}

static void region_free(struct wal_index_region *region)
{
    drop_snap(region);
    free(region->removed_peer);
    free(region->places);
    free(region->runs);
    free(region);
}

void wal_index_free(struct wal_index *wal_index)
{
    map_for_each(entry, &wal_index->regions)
        region_free(entry->value);
    map_free(&wal_index->regions);
    for (size_t i = 0; i < wal_index->count; i++)
        free(wal_index->segments[i].regions);
    free(wal_index->segments);
    for (unsigned kind = 0; kind < WAL_LOCAL_KINDS; kind++)
        buf_free(&wal_index->locals[kind].value);
    *wal_index = (struct wal_index){ 0 };
}

static struct wal_index_segment *newest_segment(struct wal_index *wal_index)
{
    assert(wal_index->count > 0);
    return &wal_index->segments[wal_index->count - 1];
}

void wal_index_begin_segment(struct wal_index *wal_index, uint64_t segment)
{
    if (wal_index->count > 0 && newest_segment(wal_index)->segment == segment)
        return;
    must_grow(wal_index->segments, wal_index->cap, wal_index->count + 1);
    wal_index->segments[wal_index->count++] = (struct wal_index_segment){ .segment = segment };
}

/* ---- Regions ---- */

struct wal_index_region *wal_index_region(const struct wal_index *wal_index, uint64_t id)
{
    return map_get_u64(&wal_index->regions, id);
}

/* Returns the region, and creates it if necessary. Adds it to the list of the newest segment. NULL:
 * out of memory. */
static struct wal_index_region *region_for_record(struct wal_index *wal_index, uint64_t id)
{
    struct wal_index_region *region = wal_index_region(wal_index, id);
    struct wal_index_segment *newest = newest_segment(wal_index);
    if (region == NULL) {
        region = calloc(1, sizeof *region);
        if (region == NULL)
            return NULL;
        region->id = id;
        if (map_put_u64(&wal_index->regions, id, region, NULL) != ERR_OK) {
            free(region);
            return NULL;
        }
    }
    if (region->listed_in == newest->segment)
        return region;
    if (newest->count == newest->cap) {
        size_t cap = newest->cap == 0 ? 4 : newest->cap * 2;
        struct wal_index_region **regions = realloc(newest->regions, cap * sizeof regions[0]);
        if (regions == NULL)
            return NULL;
        newest->regions = regions;
        newest->cap = cap;
    }
    newest->regions[newest->count++] = region;
    region->listed_in = newest->segment;
    return region;
}

/* Returns how many of the region's APPEND records (`places`) begin with an entry below `index`. */
static uint32_t places_below(const struct wal_index_region *region, raft_index index)
{
    return (uint32_t)array_search(i, region->place_count, region->places[i].first < index);
}

/* Returns how many runs (entries with the same term and kind) end before `index`. */
static uint32_t runs_below(const struct wal_index_region *region, raft_index index)
{
    return (uint32_t)array_search(i, region->run_count, region->runs[i].last < index);
}

raft_term wal_index_term(const struct wal_index_region *region, raft_index index)
{
    if (index == region->base)
        return region->base_term;
    /* during a replay, entries may be missing between the base and the region's first record */
    if (index < region->base || index > region->last || index < region->places[0].first)
        return 0;
    return region->runs[runs_below(region, index)].term;
}

bool wal_index_find(const struct wal_index_region *region, raft_index index, uint32_t *place)
{
    if (index <= region->base || index > region->last)
        return false;
    uint32_t below = places_below(region, index + 1);
    assert(below > 0);
    *place = below - 1;
    return true;
}

/* Drops the entries from `index` on. */
static void truncate_log(struct wal_index_region *region, raft_index index)
{
    assert(index > region->base);
    if (index > region->last)
        return;
    /* If no entry is left, no record is kept. places_below() alone could keep the first record: after a
     * snapshot that kept the log, that record may begin before the base. */
    region->place_count = index == region->base + 1 ? 0 : places_below(region, index);
    region->run_count = region->place_count > 0 ? runs_below(region, index - 1) + 1 : 0;
    if (region->run_count > 0)
        region->runs[region->run_count - 1].last = index - 1;
    region->last = index - 1;
    region->too_large_from = 0;
}

/* Drops the entries up to `index`, which becomes the new base. */
static void set_base(struct wal_index_region *region, raft_index index, raft_term term)
{
    /* drops the records (`places`) that begin at or below entry index + 1 ... */
    uint32_t drop = index >= region->last ? region->place_count : places_below(region, index + 2);
    /* ... except for the last of them, which has that entry */
    if (index < region->last && drop > 0)
        drop--;
    region->place_count -= drop;
    if (region->place_count > 0) {
        memmove(region->places, region->places + drop,
                region->place_count * sizeof region->places[0]);
        if (region->place_count < region->place_cap / 4) { /* after a long log */
            region->place_cap = 2 * region->place_count;
            region->places =
                must_realloc(region->places, region->place_cap * sizeof region->places[0]);
        }
    } else {
        free(region->places); /* so that an idle region needs little memory */
        region->places = NULL;
        region->place_cap = 0;
    }
    drop = runs_below(region, index + 1);
    region->run_count -= drop;
    if (region->run_count > 0) {
        memmove(region->runs, region->runs + drop, region->run_count * sizeof region->runs[0]);
    } else {
        free(region->runs);
        region->runs = NULL;
        region->run_cap = 0;
    }
    if (region->last < index)
        region->last = index;
    if (region->released < index)
        region->released = index;
    region->base = index;
    region->base_term = term;
}

/* Drops all entries of the region, its base, and a snapshot that is being installed. */
static void reset_log(struct wal_index_region *region)
{
    region->place_count = region->run_count = 0;
    region->base = region->last = region->released = region->last_change = 0;
    region->too_large_from = 0;
    region->base_term = 0;
    region->base_segment = 0;
    drop_snap(region);
}

/* ---- Records ---- */

/* True if a record of the region may begin with entry `first`. Such a record continues the log,
 * replaces entries, or is the first one of a new region. In a replay, the first record that is left
 * of a region's log may begin with any entry above the base. */
static bool may_begin_with(const struct wal_index *wal_index, const struct wal_index_region *region,
                           raft_index first)
{
    bool anywhere = wal_index->replaying && region->place_count == 0;
    bool after_split = region->last == 0 && first == STORAGE_FIRST_INDEX + 1;
    return first > region->base && (anywhere || after_split || first <= region->last + 1);
}

/* If a split has created the region, sets its base, because no record of the log does. */
static void set_base_after_split(struct wal_index_region *region)
{
    if (region->base == 0 && region->place_count > 0 &&
        region->places[0].first == STORAGE_FIRST_INDEX + 1)
        set_base(region, STORAGE_FIRST_INDEX, STORAGE_FIRST_TERM);
}

/* True if terms never decrease, within the entries and from the entry before them. */
static bool terms_never_decrease(const struct wal_index_region *region,
                                 const struct wal_index_entries *entries)
{
    raft_term before = wal_index_term(region, entries->first - 1);
    for (uint32_t i = 0; i < entries->run_count; i++) {
        if (entries->runs[i].term < before)
            return false;
        before = entries->runs[i].term;
    }
    return true;
}

/* Adds the entries up to `last`, which all have this term. `conf`: they are configuration changes. */
static void add_run(struct wal_index_region *region, raft_index last, raft_term term, bool conf)
{
    struct raft_run *before = region->run_count > 0 ? &region->runs[region->run_count - 1] : NULL;
    if (before != NULL && before->term == term && before->conf == conf)
        before->last = last;
    else
        region->runs[region->run_count++] =
            (struct raft_run){ .last = last, .term = term, .conf = conf };
}

/* Adds the entries of a record to the region's log. They replace all entries from the first one's index on. */
static err_t add_entries(struct wal_index *wal_index, struct wal_index_region *region,
                         const struct wal_index_entries *entries)
{
    raft_index first = entries->first;
    assert(entries->run_count > 0 && entries->runs[entries->run_count - 1].last == entries->count);
    if (!may_begin_with(wal_index, region, first))
        return ERR_DATA_LOSS;
    if (!terms_never_decrease(region, entries))
        return ERR_CORRUPTION;
    if (!array_reserve(region->places, region->place_cap, region->place_count, 1) ||
        !array_reserve(region->runs, region->run_cap, region->run_count, entries->run_count + 1))
        return ERR_NOMEM;
    truncate_log(region, first);
    region->places[region->place_count++] =
        (struct wal_index_place){ .first = first,
                                  .segment = newest_segment(wal_index)->segment,
                                  .extent = entries->extent,
                                  .bytes_before = region->appended_bytes };
    region->appended_bytes += entries->extent.bytes;
    for (uint32_t i = 0; i < entries->run_count; i++)
        add_run(region, first - 1 + entries->runs[i].last, entries->runs[i].term,
                entries->runs[i].conf);
    region->last = first + entries->count - 1;
    /* `last_change` is an upper bound for the entries that change the region's peers or range. If that entry was
     * replaced, any earlier entry may still be such a change, so the bound falls only to the last entry that is
     * kept. */
    if (region->last_change >= first)
        region->last_change = first - 1;
    if (entries->last_change != 0)
        region->last_change = entries->last_change;
    /* In a replay, a later record may still replace all entries. So the base is set only at its end, by
     * wal_index_end_replay(). */
    if (!wal_index->replaying)
        set_base_after_split(region);
    return ERR_OK;
}

void wal_index_end_replay(struct wal_index *wal_index)
{
    map_for_each(entry, &wal_index->regions)
        set_base_after_split(entry->value);
    wal_index->replaying = false;
}

err_t wal_index_append(struct wal_index *wal_index, uint64_t id, struct raft_hs hs,
                       const struct wal_index_entries *entries)
{
    struct wal_index_region *region = region_for_record(wal_index, id);
    if (region == NULL)
        return ERR_NOMEM;
    if (entries->count > 0) {
        err_t rc = add_entries(wal_index, region, entries);
        if (rc != ERR_OK)
            return rc;
    }
    region->hs = hs;
    region->hs_segment = newest_segment(wal_index)->segment;
    return ERR_OK;
}

err_t wal_index_compact(struct wal_index *wal_index, uint64_t id, raft_index index, raft_term term)
{
    struct wal_index_region *region = region_for_record(wal_index, id);
    if (region == NULL)
        return ERR_NOMEM;
    if (index < region->base)
        /* The record is ignored: the base must never decrease, because the entries up to it may be gone. */
        return ERR_OK;
    set_base(region, index, term);
    region->base_segment = newest_segment(wal_index)->segment;
    if (region->snap != NULL && region->snap->index <= index)
        drop_snap(region);
    return ERR_OK;
}

err_t wal_index_snapshot(struct wal_index *wal_index, uint64_t id, bool again, raft_index index,
                         raft_term term, struct bytes conf, struct bytes files)
{
    struct wal_index_region *region = region_for_record(wal_index, id);
    struct wal_index_snapshot *snap = region != NULL ? calloc(1, sizeof *snap) : NULL;
    if (snap == NULL || buf_append(&snap->bytes, conf) != ERR_OK ||
        buf_append(&snap->bytes, files) != ERR_OK) {
        if (snap != NULL)
            buf_free(&snap->bytes);
        free(snap);
        return ERR_NOMEM;
    }
    snap->index = index;
    snap->term = term;
    snap->conf_len = conf.len;
    snap->segment = newest_segment(wal_index)->segment;
    drop_snap(region);
    if (!again)
        reset_log(region);
    set_base(region, index, term);
    if (region->released > index) {
        /* The snapshot sets the rows back to `index`, so released entries after it are needed again. */
        region->released = index;
        wal_index->checked = 0;
    }
    region->base_segment = snap->segment;
    region->snap = snap;
    return ERR_OK;
}

err_t wal_index_peer_removed_again(struct wal_index *wal_index, uint64_t id, uint64_t peer,
                                   uint64_t conf_ver, uint64_t version)
{
    struct wal_index_region *region = region_for_record(wal_index, id);
    if (region != NULL && region->removed_peer == NULL)
        region->removed_peer = malloc(sizeof *region->removed_peer);
    if (region == NULL || region->removed_peer == NULL)
        return ERR_NOMEM;
    *region->removed_peer = (struct wal_index_peer_removed){ newest_segment(wal_index)->segment,
                                                             peer, conf_ver, version };
    return ERR_OK;
}

err_t wal_index_peer_removed(struct wal_index *wal_index, uint64_t id, uint64_t peer,
                             uint64_t conf_ver, uint64_t version)
{
    err_t rc = wal_index_peer_removed_again(wal_index, id, peer, conf_ver, version);
    if (rc != ERR_OK)
        return rc;
    struct wal_index_region *region = wal_index_region(wal_index, id);
    reset_log(region);
    set_base(region, 0, 0); /* frees the empty arrays */
    region->hs = (struct raft_hs){ 0 };
    region->hs_segment = 0;
    return ERR_OK;
}

err_t wal_index_local(struct wal_index *wal_index, uint32_t kind, struct bytes value)
{
    assert(kind < WAL_LOCAL_KINDS);
    buf_clear(&wal_index->locals[kind].value);
    wal_index->locals[kind].segment = newest_segment(wal_index)->segment;
    return buf_append(&wal_index->locals[kind].value, value);
}

/* ---- Freeing segments ---- */

/* Returns the region's last entry in `segment`, which must be the oldest; 0: it has none there. */
static raft_index last_entry_in(const struct wal_index_region *region, uint64_t segment)
{
    if (region->place_count == 0 || region->places[0].segment != segment)
        return 0;
    /* searches for the first place in a later segment */
    size_t at = array_search(i, region->place_count, region->places[i].segment == segment);
    return at < region->place_count ? region->places[at].first - 1 : region->last;
}

struct wal_index_region *wal_index_next_holder(const struct wal_index *wal_index, size_t *next,
                                               raft_index *index)
{
    if (wal_index->count < 2)
        return NULL;
    const struct wal_index_segment *oldest = &wal_index->segments[0];
    for (; *next < oldest->count; ++*next) {
        struct wal_index_region *region = oldest->regions[*next];
        raft_index last = last_entry_in(region, oldest->segment);
        if (last > region->released) {
            *index = last;
            return region;
        }
    }
    return NULL;
}

/* The check continues where the last call ended. The first `checked` regions have no unreleased entries in the oldest
 * segment, and get no new ones, because nothing is written to that segment. There is one exception: a received snapshot
 * may set a region's rows back, so that released entries must be applied again. Then wal_index_snapshot() sets
 * `checked` to 0. */
bool wal_index_oldest_is_unused(struct wal_index *wal_index)
{
    raft_index index;
    return wal_index->count > 1 &&
           wal_index_next_holder(wal_index, &wal_index->checked, &index) == NULL;
}

/* Which records of a region must be written again before the oldest segment can be freed. One COMPACT replaces all
 * released entries of the region. */
struct records_to_rewrite {
    bool compact, snap, hs, removed_peer;
    raft_index index; /* index and term of the COMPACT */
    raft_term term;
};

/* Returns which of the region's records must be written again before `segment`, the oldest one, can be freed. */
static struct records_to_rewrite records_to_rewrite(const struct wal_index_region *region,
                                                    uint64_t segment)
{
    raft_index last = last_entry_in(region, segment);
    /* A COMPACT record marks the installation of a snapshot as complete, so none is written during an installation.
     * There is one exception: the segment has entries after the snapshot's index (last > 0). These entries are
     * released, so they are applied durably, and so is the snapshot before them. A COMPACT is then safe. */
    bool installing = region->snap != NULL && last == 0;
    return (struct records_to_rewrite){
        .compact = last > 0 || (region->base_segment == segment && !installing),
        .snap = installing && region->snap->segment == segment,
        .hs = region->hs_segment == segment,
        .removed_peer = region->removed_peer != NULL && region->removed_peer->segment == segment,
        .index = last > 0 ? last : region->base,
        .term = wal_index_term(region, last > 0 ? last : region->base),
    };
}

/* The most bytes that rewrite_region() adds, without the `bytes` of a snapshot: four record headers, and the fixed
 * parts of a SNAPSHOT (24 + 8), a COMPACT (24), an APPEND and a PEER_REMOVED (32). */
enum { LIVE_BYTES_MAX = 4 * WAL_RECORD_HEADER + 24 + 8 + 24 + WAL_APPEND_HEADER + 32 };

/* Adds the region's live records in `segment` to `batch`. */
static void rewrite_region(const struct wal_index_region *region, uint64_t segment,
                           struct wal_batch *batch)
{
    struct records_to_rewrite live = records_to_rewrite(region, segment);
    if (live.snap) {
        struct bytes all = buf_bytes(&region->snap->bytes);
        size_t conf_len = region->snap->conf_len;
        wal_batch_snapshot_keep_log(batch, region->id, region->snap->index, region->snap->term,
                                    bytes_from(all.data, conf_len),
                                    bytes_from(all.data + conf_len, all.len - conf_len));
    }
    if (live.compact)
        wal_batch_compact(batch, region->id, live.index, live.term);
    if (live.removed_peer)
        wal_batch_peer_removed_again(batch, region->id, region->removed_peer->peer,
                                     region->removed_peer->conf_ver, region->removed_peer->version);
    if (live.hs)
        wal_batch_append(batch, region->id, region->hs, region->last + 1, /* ents */ NULL, 0);
}

bool wal_index_rewrite(const struct wal_index *wal_index, size_t *next, struct wal_batch *batch,
                       size_t max)
{
    const struct wal_index_segment *oldest = &wal_index->segments[0];
    for (; *next < oldest->count; ++*next) {
        const struct wal_index_region *region = oldest->regions[*next];
        size_t bytes = LIVE_BYTES_MAX + (region->snap != NULL ? region->snap->bytes.len : 0);
        if (batch->records > 0 && batch->length + bytes > max)
            return true;
        rewrite_region(region, oldest->segment, batch);
    }
    /* after the regions, `*next` counts through the kinds of LOCAL records */
    for (; *next < oldest->count + WAL_LOCAL_KINDS; ++*next) {
        unsigned kind = (unsigned)(*next - oldest->count);
        struct bytes value = buf_bytes(&wal_index->locals[kind].value);
        /* the mark of a clean stop is not written again: it is valid only at the end of the log */
        if (wal_index->locals[kind].segment != oldest->segment || kind == STORAGE_LOCAL_CLEAN)
            continue;
        if (batch->records > 0 && batch->length + WAL_RECORD_HEADER + 8 + value.len > max)
            return true;
        wal_batch_local(batch, kind, value);
    }
    return batch->records > 0;
}

/* Updates the index after the region's live records in `segment` were written to the newest segment. */
static err_t region_rewritten(struct wal_index *wal_index, struct wal_index_region *region,
                              uint64_t segment)
{
    struct records_to_rewrite live = records_to_rewrite(region, segment);
    if (!live.snap && !live.compact && !live.hs && !live.removed_peer)
        return ERR_OK;
    if (region_for_record(wal_index, region->id) == NULL)
        return ERR_NOMEM;
    uint64_t newest = newest_segment(wal_index)->segment;
    if (live.snap)
        region->snap->segment = region->base_segment = newest;
    if (live.removed_peer)
        region->removed_peer->segment = newest;
    if (live.hs)
        region->hs_segment = newest;
    return live.compact ? wal_index_compact(wal_index, region->id, live.index, live.term) : ERR_OK;
}

err_t wal_index_rewritten(struct wal_index *wal_index, size_t from, size_t to)
{
    uint64_t segment = wal_index->segments[0].segment;
    size_t region_count = wal_index->segments[0].count;
    assert(newest_segment(wal_index)->segment != segment);
    for (; from < to && from < region_count; from++) {
        err_t rc = region_rewritten(wal_index, wal_index->segments[0].regions[from], segment);
        if (rc != ERR_OK)
            return rc;
    }
    /* positions after the regions stand for the kinds of LOCAL records */
    for (; from < to; from++) {
        size_t kind = from - region_count;
        if (wal_index->locals[kind].segment == segment)
            wal_index->locals[kind].segment =
                kind == STORAGE_LOCAL_CLEAN ? 0 : newest_segment(wal_index)->segment;
    }
    return ERR_OK;
}

void wal_index_drop_oldest(struct wal_index *wal_index)
{
    assert(wal_index->count > 1);
    free(wal_index->segments[0].regions);
    wal_index->count--;
    memmove(wal_index->segments, wal_index->segments + 1,
            wal_index->count * sizeof wal_index->segments[0]);
    wal_index->checked = 0;
}
