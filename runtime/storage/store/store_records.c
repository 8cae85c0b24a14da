/* Collects the log records of one event loop iteration on the loop thread, and writes and syncs them in the LOG lane.
 *
 *   batch    | APPEND(7, hs, 41..43) | APPEND(12, hs) | LOCAL(HLC) |      bytes, as in the log
 *   pending    7: 41..43, at byte 24   12: hs           HLC        added to the index of the log after the sync
 *
 * APPEND(7, hs, 41..43) has the hard state of region 7 and its entries 41 to 43. */
#include <assert.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/must.h"
#include "base/prefetch.h"
#include "store_int.h"

/* What the index of the log (wal_index.h) needs of one record in the batch. */
struct pending_record {
    enum wal_kind kind;
    uint64_t region;
    union {
        struct {
            struct raft_hs hs;
            raft_index first;
            uint32_t count;
            struct wal_extent extent; /* its offset counts from the beginning of the batch */
            /* the record's elements in storage_records.runs: index of the first one, and their number */
            uint32_t run, run_count;
        } append;
        struct {
            raft_index index;
            raft_term term;
            struct bytes conf, files; /* set only for SNAPSHOT */
        } snap;                       /* for SNAPSHOT and COMPACT */
        struct storage_removed_peer removed_peer;
        struct {
            enum storage_local kind;
            size_t offset, len; /* position in `values` */
        } local;
    };
};

struct storage_records {
    struct storage *store;
    struct wal_batch batch;
    struct pending_record *pending;
    uint32_t count, cap;
    /* Terms and kinds of the entries of all APPEND records, run-length encoded. `runs[i].last` is not a log index, but
     * the entry's position in its record, from 1. */
    struct raft_run *runs;
    uint32_t run_count, run_cap;
    struct buf values; /* values of the LOCAL records */
};

struct storage_records *storage_records_new(struct storage *store)
{
    struct storage_records *records = must_calloc(1, sizeof *records);
    records->store = store;
    wal_batch_reset(&records->batch);
    return records;
}

struct storage_records *store_records_large(struct storage *store)
{
    struct storage_records *records = storage_records_new(store);
    records->batch.large = true;
    return records;
}

void storage_records_free(struct storage_records *records)
{
    if (records == NULL)
        return;
    wal_batch_free(&records->batch);
    buf_free(&records->values);
    free(records->pending);
    free(records->runs);
    free(records);
}

void storage_records_reset(struct storage_records *records)
{
    wal_batch_reset(&records->batch);
    buf_clear(&records->values);
    records->count = records->run_count = 0;
}

bool storage_records_empty(const struct storage_records *records)
{
    return records->count == 0;
}

size_t storage_records_bytes(const struct storage_records *records)
{
    return records->count == 0 ? 0 : records->batch.length;
}

size_t storage_records_max(const struct storage *store)
{
    return wal_capacity(store->wal);
}

size_t storage_entry_max(const struct storage *store)
{
    size_t header_bytes =
        WAL_BATCH_HEADER + WAL_RECORD_HEADER + WAL_APPEND_HEADER + WAL_ENTRY_HEADER;
    size_t fits = storage_records_max(store) - header_bytes;
    return fits < COMMAND_ENTRY_MAX ? fits : COMMAND_ENTRY_MAX;
}

/* ---- Collecting records ---- */

/* Returns true if the batch has room for a record of this size. Usually the batch must fit into a segment of the
 * configured size. The first record may exceed that, because its entries may come from a store with larger segments.
 * LOCAL records may exceed it too: they are small, and the region layer expects that they always fit. */
static bool has_room(const struct storage_records *records, enum wal_kind kind, size_t bytes)
{
    bool any_size = records->count == 0 || kind == WAL_LOCAL;
    size_t max = any_size ? wal_batch_max(&records->batch) : storage_records_max(records->store);
    return records->batch.length <= max && bytes <= max - records->batch.length;
}

/* Adds an element to `pending`, for a record of `bytes` bytes. ERR_TOO_LARGE: the batch has no room for it. */
static err_t pending_record_new(struct storage_records *records, enum wal_kind kind,
                                uint64_t region, size_t bytes, struct pending_record **ret)
{
    if (records->batch.rc != ERR_OK)
        return records->batch.rc;
    if (!has_room(records, kind, bytes))
        return ERR_TOO_LARGE;
    if (!array_reserve(records->pending, records->cap, records->count, 1))
        return ERR_NOMEM;
    *ret = &records->pending[records->count++];
    **ret = (struct pending_record){ .kind = kind, .region = region };
    return ERR_OK;
}

/* Returns the error of the batch, for example if it has run out of memory. */
static err_t batch_error(const struct storage_records *records)
{
    return records->batch.rc;
}

/* Adds the terms and kinds of the entries to `runs`: one element for successive entries with the same term and kind. */
static err_t add_runs(struct storage_records *records, struct pending_record *record,
                      const struct raft_ent *ents, uint32_t n)
{
    record->append.run = records->run_count;
    for (uint32_t i = 0; i < n; i++) {
        assert(ents[i].index == ents[0].index + i);
        assert(i == 0 || ents[i].term >= ents[i - 1].term); /* or no start could replay the log */
        bool conf = ents[i].type == RAFT_ENT_CONF;
        struct raft_run *before = i > 0 ? &records->runs[records->run_count - 1] : NULL;
        if (before != NULL && before->term == ents[i].term && before->conf == conf) {
            before->last = i + 1;
            continue;
        }
        if (!array_reserve(records->runs, records->run_cap, records->run_count, 1))
            return ERR_NOMEM;
        records->runs[records->run_count++] =
            (struct raft_run){ .last = i + 1, .term = ents[i].term, .conf = conf };
    }
    record->append.run_count = records->run_count - record->append.run;
    return ERR_OK;
}

err_t storage_records_append(struct storage_records *records, uint64_t region, struct raft_hs hs,
                             const struct raft_ent *ents, uint32_t n)
{
    struct pending_record *record;
    size_t bytes = WAL_RECORD_HEADER + WAL_APPEND_HEADER + (size_t)n * WAL_ENTRY_HEADER;
    for (uint32_t i = 0; i < n; i++)
        bytes += ents[i].len;
    err_t rc = pending_record_new(records, WAL_APPEND, region, bytes, &record);
    if (rc != ERR_OK)
        return rc;
    record->append.hs = hs;
    record->append.first = n > 0 ? ents[0].index : 0;
    record->append.count = n;
    record->append.extent.offset = (uint32_t)records->batch.length;
    record->append.extent.bytes = (uint32_t)bytes;
    rc = add_runs(records, record, ents, n);
    if (rc != ERR_OK)
        return records->batch.rc = rc;
    wal_batch_append(&records->batch, region, hs, record->append.first, ents, n);
    return batch_error(records);
}

err_t storage_records_snapshot(struct storage_records *records, uint64_t region, raft_index index,
                               raft_term term, bool keeps_log, struct bytes conf,
                               struct bytes files)
{
    struct pending_record *record;
    /* 32: the size of the record's fixed fields (wal_format.h) */
    err_t rc = pending_record_new(records, keeps_log ? WAL_SNAPSHOT_KEEP_LOG : WAL_SNAPSHOT, region,
                                  WAL_RECORD_HEADER + 32 + conf.len + files.len, &record);
    if (rc != ERR_OK)
        return rc;
    record->snap.index = index;
    record->snap.term = term;
    record->snap.conf = conf;
    record->snap.files = files;
    if (keeps_log)
        wal_batch_snapshot_keep_log(&records->batch, region, index, term, conf, files);
    else
        wal_batch_snapshot(&records->batch, region, index, term, conf, files);
    return batch_error(records);
}

err_t storage_records_compact(struct storage_records *records, uint64_t region, raft_index index,
                              raft_term term)
{
    struct pending_record *record;
    assert(index <= storage_durable_index(records->store, region));
    /* 24: region, index and term */
    err_t rc = pending_record_new(records, WAL_COMPACT, region, WAL_RECORD_HEADER + 24, &record);
    if (rc != ERR_OK)
        return rc;
    record->snap.index = index;
    record->snap.term = term;
    wal_batch_compact(&records->batch, region, index, term);
    return batch_error(records);
}

err_t storage_records_peer_removed(struct storage_records *records, uint64_t region, uint64_t peer,
                                   uint64_t conf_ver, uint64_t version)
{
    struct pending_record *record;
    /* 32: region, peer, conf_ver and version */
    err_t rc =
        pending_record_new(records, WAL_PEER_REMOVED, region, WAL_RECORD_HEADER + 32, &record);
    if (rc != ERR_OK)
        return rc;
    record->removed_peer = (struct storage_removed_peer){ peer, conf_ver, version };
    wal_batch_peer_removed(&records->batch, region, peer, conf_ver, version);
    return batch_error(records);
}

err_t storage_records_local(struct storage_records *records, enum storage_local kind,
                            struct bytes value)
{
    struct pending_record *record;
    assert((unsigned)kind < WAL_LOCAL_KINDS && value.len <= STORAGE_LOCAL_MAX);
    /* 8: the field with the kind of the local record */
    err_t rc = pending_record_new(records, WAL_LOCAL, /* region */ 0,
                                  WAL_RECORD_HEADER + 8 + value.len, &record);
    if (rc != ERR_OK)
        return rc;
    record->local.kind = kind;
    record->local.offset = records->values.len;
    record->local.len = value.len;
    rc = buf_append(&records->values, value);
    if (rc != ERR_OK)
        return records->batch.rc = rc;
    wal_batch_local(&records->batch, kind, value); /* copies the value, because it is small */
    return batch_error(records);
}

/* ---- Syncing ---- */

err_t store_write_batch(struct storage *store, struct wal_batch *batch, struct err *e)
{
    uint64_t number;
    err_t rc = wal_write(store->wal, batch, &number, e);
    if (rc != ERR_OK)
        return wal_broken(store->wal) ? store_fail(store, rc, e) : rc;
    assert(number == atomic_load(&store->synced) + 1);
    atomic_store(&store->synced, number);
    atomic_fetch_add_explicit(&store->batches, 1, memory_order_relaxed);
    atomic_fetch_add_explicit(&store->syncs, 1, memory_order_relaxed);
    atomic_fetch_add_explicit(&store->wal_bytes, wal_batch_bytes(batch), memory_order_relaxed);
    atomic_store_explicit(&store->segments, wal_segment(store->wal) - wal_oldest(store->wal) + 1,
                          memory_order_relaxed);
    env_lock_enter(store->wal_index_lock);
    wal_index_begin_segment(&store->wal_index, wal_segment(store->wal));
    env_lock_leave(store->wal_index_lock);
    return ERR_OK;
}

/* Adds a record to the index of the log, after it has become durable. */
static err_t index_record(struct storage *store, const struct storage_records *records,
                          const struct pending_record *record)
{
    struct wal_index *wal_index = &store->wal_index;
    switch (record->kind) {
    case WAL_APPEND: {
        struct wal_index_entries entries = { .first = record->append.first,
                                             .count = record->append.count,
                                             .runs = records->runs + record->append.run,
                                             .run_count = record->append.run_count,
                                             .extent = record->append.extent };
        entries.extent.offset += (uint32_t)wal_last_batch_offset(store->wal);
        return wal_index_append(wal_index, record->region, record->append.hs, &entries);
    }
    case WAL_COMPACT:
        return wal_index_compact(wal_index, record->region, record->snap.index, record->snap.term);
    case WAL_SNAPSHOT:
    case WAL_SNAPSHOT_KEEP_LOG:
        return wal_index_snapshot(wal_index, record->region, record->kind == WAL_SNAPSHOT_KEEP_LOG,
                                  record->snap.index, record->snap.term, record->snap.conf,
                                  record->snap.files);
    case WAL_PEER_REMOVED:
        return wal_index_peer_removed(wal_index, record->region, record->removed_peer.peer,
                                      record->removed_peer.conf_ver, record->removed_peer.version);
    default:
        return wal_index_local(
            wal_index, record->local.kind,
            bytes_from(records->values.data + record->local.offset, record->local.len));
    }
}

/* Loads what index_record() needs into the CPU's cache, in two passes, so that the misses of different regions
 * overlap. */
static void prefetch_index(const struct wal_index *wal_index, const struct storage_records *records)
{
    const struct wal_index_region *region;
    for (uint32_t i = 0; i < records->count; i++)
        prefetch(wal_index_region(wal_index, records->pending[i].region), sizeof *region);
    for (uint32_t i = 0; i < records->count; i++) {
        region = wal_index_region(wal_index, records->pending[i].region);
        if (region == NULL || region->place_count == 0)
            continue;
        prefetch(region->places, sizeof *region->places);
        prefetch(region->places + region->place_count, sizeof *region->places);
        prefetch(region->runs, sizeof *region->runs);
    }
}

err_t store_write_records(struct storage *store, struct storage_records *records, struct err *e)
{
    assert(records->store == store && records->count > 0);
    err_t rc = storage_health(store, e);
    if (rc == ERR_OK)
        rc = store_write_batch(store, &records->batch, e);
    if (rc != ERR_OK)
        return rc;
    for (uint32_t i = 0; i < records->count; i++) {
        struct wal_extent *extent = &records->pending[i].append.extent;
        if (records->pending[i].kind == WAL_APPEND)
            extent->crc = wal_batch_crc(&records->batch, extent->offset, extent->bytes);
    }
    prefetch_index(&store->wal_index, records);
    env_lock_enter(store->wal_index_lock);
    for (uint32_t i = 0; i < records->count && rc == ERR_OK; i++)
        rc = index_record(store, records, &records->pending[i]);
    env_lock_leave(store->wal_index_lock);
    /* other errors would be a bug of the caller: see log.h */
    assert(rc == ERR_OK || rc == ERR_NOMEM);
    return rc == ERR_OK
               ? ERR_OK
               : store_fail(store, err_set(e, rc, "no memory for the index of the log"), e);
}

static err_t store_sync(struct storage *store, struct storage_records *records, struct err *e)
{
    err_t rc = store_write_records(store, records, e);
    if (rc != ERR_OK)
        return rc;
    /* An overdue watermark means that storage_maintain() was not called in time, so its work is done here. */
    if (env_now(store->env) - store->watermark_at >= STORE_WATERMARK_NS)
        (void)!store_maintain_log(store, e);
    /* the records are durable, so an error of the maintenance is returned only if it has made the store fail */
    return storage_health(store, e);
}

err_t storage_sync(struct storage *store, struct storage_records *records, struct err *e)
{
    store_stage_enter(&store->log_stage);
    err_t rc = store_sync(store, records, e);
    store_stage_leave(&store->log_stage);
    return rc;
}
