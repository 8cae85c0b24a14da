/* Reads entries of the log by region and index. When a store opens, passes the state of all its regions to the region
 * layer.
 *
 *   region 7   41..43 at segment 3, offset 8192, byte 24      44..44 at segment 3, offset 12288, byte 24
 *                 |                                              |
 *   batch      | header | APPEND(7: 41, 42, 43) | ... |       | header | APPEND(7: 44) | ... |
 *
 * Entries are located while the lock of the index is held, and read from the disk without it. A
 * segment is not freed while it is being read. If it was freed before the read began, the caller
 * gets ERR_NOT_FOUND. */
#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/must.h"
#include "storage/rows.h"
#include "store_int.h"

/* `count` entries from index `first` on, all in the one APPEND record at `place` in the write-ahead log. */
struct part {
    struct wal_index_place place;
    raft_index first;
    uint32_t count;
};

/* Finds the records with the entries `lo` to `hi` - 1, but at most limits.read_records. ERR_NOT_FOUND: entry `lo` is
 * not in the log. */
static err_t find_parts(struct storage *store, uint64_t id, raft_index lo, raft_index hi,
                        struct part *parts, uint32_t *count)
{
    uint32_t at, n = 0;
    env_lock_enter(store->wal_index_lock);
    const struct wal_index_region *region = wal_index_region(&store->wal_index, id);
    bool found = region != NULL && wal_index_find(region, lo, &at);
    for (; found && n < store->config.limits.read_records && at < region->place_count && lo < hi;
         at++) {
        raft_index part_end =
            at + 1 < region->place_count ? region->places[at + 1].first : region->last + 1;
        if (part_end > hi)
            part_end = hi;
        parts[n++] = (struct part){ .place = region->places[at],
                                    .first = lo,
                                    .count = (uint32_t)(part_end - lo) };
        lo = part_end;
    }
    env_lock_leave(store->wal_index_lock);
    *count = n;
    return n > 0 ? ERR_OK : ERR_NOT_FOUND;
}

/* The entries that storage_entries() has copied, and its limits. */
struct copying {
    size_t max_bytes;
    uint32_t cap, n; /* the limit for the number of entries, and the number so far */
    size_t from;     /* the length of `bytes` before the first entry */
    struct buf *bytes;
    struct raft_ent *ents; /* `data` is set last, by set_data_pointers() */
};

/* True if an entry of size `entry_bytes` would exceed a limit. The first entry may have any size. */
static bool is_full(const struct copying *copying, size_t entry_bytes)
{
    size_t copied_bytes = copying->bytes->len - copying->from;
    return copying->n == copying->cap ||
           (copying->n > 0 &&
            (copied_bytes > copying->max_bytes || entry_bytes > copying->max_bytes - copied_bytes));
}

/* Copies the entries of `part` from its record `in` to `copying`. Sets `*full` if a limit of `copying` is reached.
 * ERR_DATA_LOSS: it is not the record that the index of the log describes. */
static err_t copy_part(struct copying *copying, uint64_t region, const struct part *part,
                       struct bytes in, bool *full, struct err *e)
{
    struct wal_record record = { 0 };
    err_t rc = wal_format_take_record(&in, &record);
    if (rc != ERR_OK || record.kind != WAL_APPEND || record.region != region ||
        record.append.first != part->place.first ||
        record.append.first + record.append.count < part->first + part->count)
        return err_set(e, ERR_DATA_LOSS, "log segment %016" PRIx64 " holds other entries now",
                       part->place.segment);
    struct raft_ent ent;
    raft_index index = record.append.first;
    for (; wal_format_take_entry(&record.append.entries, &ent); index++) {
        if (index < part->first)
            continue;
        *full = *full || is_full(copying, ent.len);
        if (*full || index == part->first + part->count)
            return ERR_OK;
        struct raft_ent *to = &copying->ents[copying->n];
        *to = ent;
        to->index = index;
        to->data = NULL;
        rc = buf_append(copying->bytes, bytes_from(ent.data, ent.len));
        if (rc != ERR_OK)
            return err_set(e, rc, "no memory for entries of the log");
        copying->n++;
    }
    return ERR_OK;
}

/* Sets `data` of all entries. Call it last, because `bytes` may move while it grows. */
static void set_data_pointers(struct copying *copying)
{
    size_t at = copying->from;
    for (uint32_t i = 0; i < copying->n; i++) {
        if (copying->ents[i].len > 0)
            copying->ents[i].data = copying->bytes->data + at;
        at += copying->ents[i].len;
    }
}

/* Returns how many bytes are worth one read: up to the first gap of a block between the records. */
static size_t dense_bytes(const struct part *parts, uint32_t count, size_t max)
{
    size_t start = parts[0].place.extent.offset, end = start;
    for (uint32_t i = 0; i < count && parts[i].place.segment == parts[0].place.segment &&
                         parts[i].place.extent.offset < end + WAL_BLOCK;
         i++)
        end = parts[i].place.extent.offset + parts[i].place.extent.bytes;
    return end - start < max ? end - start : max;
}

err_t storage_entries(struct storage *store, uint64_t region, raft_index lo, raft_index hi,
                      size_t max_bytes, uint32_t cap, struct buf *bytes, struct raft_ent *ents,
                      uint32_t *n, struct err *e)
{
    assert(lo < hi && cap > 0);
    struct part parts[STORE_READ_RECORDS_MAX];
    uint32_t count;
    if (hi - lo > cap)
        hi = lo + cap;
    err_t rc = find_parts(store, region, lo, hi, parts, &count);
    if (rc != ERR_OK)
        return err_set(e, rc, "entry %" PRIu64 " of region %" PRIu64 " is not in the log", lo,
                       region);
    struct wal_cursor cursor = { .wal = store->wal };
    struct copying copying = {
        .max_bytes = max_bytes, .cap = cap, .from = bytes->len, .bytes = bytes, .ents = ents
    };
    bool full = false;
    for (uint32_t i = 0; i < count && rc == ERR_OK && !full; i++) {
        struct bytes record;
        cursor.ahead = dense_bytes(parts + i, count - i, store->config.limits.read_ahead_bytes);
        rc = wal_cursor_read(&cursor, parts[i].place.segment, parts[i].place.extent, &record, e);
        if (rc == ERR_OK)
            rc = copy_part(&copying, region, &parts[i], record, &full, e);
    }
    wal_cursor_end(&cursor);
    if (rc != ERR_OK) {
        bytes->len = copying.from;
        return rc == ERR_NOT_FOUND
                   ? rc
                   : err_wrap(e, rc, "could not read entry %" PRIu64 " of region %" PRIu64, lo,
                              region);
    }
    set_data_pointers(&copying);
    *n = copying.n;
    return ERR_OK;
}

/* ---- Regions found at a start ---- */

/* Appends the ids of all regions in log and engine, in ascending order. An id may occur twice. */
static err_t list_region_ids(struct storage *store, struct buf *ret)
{
    err_t rc = progress_ids(store->progress, ret);
    map_for_each(entry, &store->wal_index.regions) {
        if (rc == ERR_OK)
            rc = buf_append(ret, bytes_from(&entry->id, sizeof entry->id));
    }
    if (ret->len > 0)
        qsort(ret->data, ret->len / sizeof(uint64_t), sizeof(uint64_t), array_compare_u64);
    return rc;
}

/* Reads a row of family `raft_state`. `ret` is empty if there is none. */
static err_t read_state(struct storage *store, uint64_t id, enum layout_state kind, struct buf *ret,
                        struct err *e)
{
    uint8_t key[9];
    layout_raft_state_key(id, kind, key);
    buf_clear(ret);
    err_t rc = store->ops->get(store->engine, ENGINE_RAFT_STATE, bytes_from(key, sizeof key),
                               ENGINE_READ_DISK, ret, e);
    return rc == ERR_NOT_FOUND ? ERR_OK : rc;
}

err_t storage_saved_size(struct storage *store, uint64_t region, struct buf *ret, struct err *e)
{
    return read_state(store, region, LAYOUT_SIZE, ret, e);
}

/* Reads what storage_apply_snapshot_hlc() has recorded; 0: nothing. */
static err_t read_snapshot_hlc(struct storage *store, uint64_t id, uint64_t *ret, struct err *e)
{
    struct buf row = { 0 };
    err_t rc = read_state(store, id, LAYOUT_SNAPSHOT_HLC, &row, e);
    struct bytes in = buf_bytes(&row);
    *ret = 0;
    if (rc == ERR_OK && in.len > 0 && !take_u64_be(&in, ret))
        rc = err_set(e, ERR_CORRUPTION, "the snapshot stamp of region %llu is malformed",
                     (unsigned long long)id);
    buf_free(&row);
    return rc;
}

static void to_pending_snapshot(const struct wal_index_snapshot *from,
                                struct storage_pending_snapshot *snap)
{
    struct bytes all = buf_bytes(&from->bytes);
    *snap = (struct storage_pending_snapshot){ .index = from->index,
                                               .term = from->term,
                                               .conf = bytes_from(all.data, from->conf_len),
                                               .files = bytes_from(all.data + from->conf_len,
                                                                   all.len - from->conf_len) };
}

/* If a split has created the region, and its log is still empty, sets `base`: the index after which the log begins. */
static void set_base_if_new(struct storage_region_state *group)
{
    if (group->region == STORE_REGION || group->last != 0 ||
        group->applied != STORAGE_FIRST_INDEX || group->applied_term != STORAGE_FIRST_TERM)
        return;
    group->base = group->last = STORAGE_FIRST_INDEX;
    group->base_term = STORAGE_FIRST_TERM;
}

void store_region_state(struct storage *store, uint64_t id, struct store_region_view *ret)
{
    struct layout_apply_state applied;
    progress_applied(store->progress, id, &applied);
    struct storage_region_state *group = &ret->state;
    *group = (struct storage_region_state){ .region = id,
                                            .applied = applied.index,
                                            .applied_term = applied.term,
                                            .applied_hlc = applied.hlc };
    const struct wal_index_region *region = wal_index_region(&store->wal_index, id);
    if (region == NULL) {
        set_base_if_new(group);
        return;
    }
    group->hs = region->hs;
    group->base = region->base;
    group->base_term = region->base_term;
    group->last = region->last;
    group->runs = region->runs;
    group->nruns = region->run_count;
    group->last_change = region->last_change;
    if (region->snap != NULL) {
        to_pending_snapshot(region->snap, &ret->snap);
        group->snap = &ret->snap;
    }
    if (region->removed_peer != NULL) {
        ret->removed_peer = (struct storage_removed_peer){ region->removed_peer->peer,
                                                           region->removed_peer->conf_ver,
                                                           region->removed_peer->version };
        group->removed_peer = &ret->removed_peer;
    }
    set_base_if_new(group);
}

err_t store_each_region(struct storage *store,
                        err_t (*each)(void *user, struct storage *store, uint64_t id,
                                      struct err *e),
                        void *user, struct err *e)
{
    struct buf ids = { 0 };
    uint64_t id, previous_id = 0;
    err_t rc = list_region_ids(store, &ids);
    if (rc != ERR_OK)
        err_set(e, rc, "no memory for the store's regions");
    for (size_t at = 0; at < ids.len && rc == ERR_OK; at += sizeof id, previous_id = id) {
        memcpy(&id, ids.data + at, sizeof id);
        if (at == 0 || id != previous_id)
            rc = each(user, store, id, e);
    }
    buf_free(&ids);
    return rc;
}

struct visitor {
    err_t (*each)(void *user, const struct storage_region_state *group, struct err *e);
    void *user;
    struct buf meta;
};

/* Passes the state of one region to the callback of storage_each_region(). */
static err_t visit_region(void *user, struct storage *store, uint64_t id, struct err *e)
{
    struct visitor *visitor = user;
    struct store_region_view view;
    uint64_t snapshot_hlc = 0;
    err_t rc = read_state(store, id, LAYOUT_META, &visitor->meta, e);
    if (rc == ERR_OK)
        rc = read_snapshot_hlc(store, id, &snapshot_hlc, e);
    if (rc != ERR_OK)
        return rc;
    store_region_state(store, id, &view);
    view.state.meta = buf_bytes(&visitor->meta);
    view.state.snapshot_hlc = snapshot_hlc;
    view.state.tail = (struct storage_unapplied){ .rest = unapplied_of(&store->unapplied, id) };
    return visitor->each(visitor->user, &view.state, e);
}

err_t storage_each_region(struct storage *store,
                          err_t (*each)(void *user, const struct storage_region_state *group,
                                        struct err *e),
                          void *user, struct err *e)
{
    struct visitor visitor = { .each = each, .user = user };
    err_t rc = store_each_region(store, visit_region, &visitor, e);
    buf_free(&visitor.meta);
    unapplied_free(&store->unapplied);
    return rc;
}

uint64_t storage_log_hlc(const struct storage *store)
{
    return store->log_hlc;
}

/* ---- Releasing entries ---- */

struct raft_run *storage_log_after(struct storage *store, uint64_t id, raft_index index,
                                   raft_term term, uint32_t *count)
{
    struct raft_run *ret = NULL;
    env_lock_enter(store->wal_index_lock);
    const struct wal_index_region *region = wal_index_region(&store->wal_index, id);
    *count = 0;
    /* a run is a sequence of entries with the same term and kind; the runs that end after `index` are copied */
    if (region != NULL && index < region->last && wal_index_term(region, index) == term) {
        uint32_t at = 0;
        while (region->runs[at].last <= index)
            at++;
        uint32_t n = region->run_count - at;
        ret = must_malloc(n * sizeof ret[0]);
        memcpy(ret, region->runs + at, n * sizeof ret[0]);
        *count = n;
    }
    env_lock_leave(store->wal_index_lock);
    return ret;
}

raft_index storage_durable_index(const struct storage *store, uint64_t region)
{
    return progress_durable(store->progress, region);
}

void storage_release(struct storage *store, uint64_t id, raft_index index, raft_term term)
{
    assert(index <= progress_durable(store->progress, id));
    env_lock_enter(store->wal_index_lock);
    struct wal_index_region *region = wal_index_region(&store->wal_index, id);
    if (region != NULL) {
        raft_term logged_term = wal_index_term(region, index);
        assert(logged_term == 0 || logged_term == term); /* 0: the log does not have the entry */
        if (region->released < index)
            region->released = index;
    }
    env_lock_leave(store->wal_index_lock);
}

bool storage_log_is_long(const struct storage *store, uint64_t *region)
{
    *region = 0;
    if (atomic_load(&store->segments) <= store->config.limits.segments_max)
        return false;
    size_t next;
    raft_index index;
    const struct wal_index_region *holder;
    env_lock_enter(store->wal_index_lock);
    /* Finds a region whose entries keep an old segment from being freed, although the engine has flushed their rows.
     * Such a region can release these entries now. */
    for (next = store->wal_index.checked;
         (holder = wal_index_next_holder(&store->wal_index, &next, &index)) != NULL; next++)
        if (progress_durable(store->progress, holder->id) >= index) {
            *region = holder->id;
            break;
        }
    env_lock_leave(store->wal_index_lock);
    return true;
}
