/* Recovers a store at a start: replays the log and compares it with the engine.
 *
 *   region's log                base + 1 ......... last      from records APPEND, COMPACT, SNAPSHOT, PEER_REMOVED
 *   engine                                ^ applied
 *
 *   applied > last              ERR_AMNESIA: the end of the log is lost, and with it acknowledged entries
 *   applied < base              ERR_DATA_LOSS, unless a snapshot is being installed, or a crash has undone a split.
 *                               A store that salvages damage is filled again instead
 *   terms differ at `applied`   ERR_DATA_LOSS
 *   a gap in the log            ERR_DATA_LOSS with segment and offset
 *   last batch < WATERMARK      ERR_AMNESIA
 *
 * It is no error if the engine lacks a region (the new region of a split, or a peer that waits for its first snapshot),
 * or if the log lacks it (a new region without entries).
 *
 * The region layer applies the entries that the engine lacks, once they are committed. */
#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/crc32c.h"
#include "store_int.h"

struct recovery {
    struct storage *store;
    struct raft_run *runs; /* terms and kinds of one record's entries; the array is reused */
    uint32_t run_count, run_cap;
    /* number of the batch with the newest mark of a clean stop; 0: none */
    uint64_t clean_stop_batch;
};

/* Adds term and kind of an entry to the run-length encoded `runs`. `at`: the entry's position in its record, from 1. */
static err_t add_run(struct recovery *recovery, uint32_t at, const struct raft_ent *ent)
{
    bool conf = ent->type == RAFT_ENT_CONF;
    struct raft_run *last = at > 1 ? &recovery->runs[recovery->run_count - 1] : NULL;
    if (last != NULL && last->term == ent->term && last->conf == conf) {
        last->last = at;
        return ERR_OK;
    }
    if (!array_reserve(recovery->runs, recovery->run_cap, recovery->run_count, 1))
        return ERR_NOMEM;
    recovery->runs[recovery->run_count++] =
        (struct raft_run){ .last = at, .term = ent->term, .conf = conf };
    return ERR_OK;
}

/* True if the entry is administrative: it changes the region's peers, range or fence. */
static bool changes_region(const struct raft_ent *ent)
{
    enum command_kind kind;
    struct bytes body;
    return ent->type == RAFT_ENT_CONF ||
           storage_entry_admin(bytes_from(ent->data, ent->len), &kind, &body);
}

/* Adds the entries of an APPEND record to the index of the log, and updates `log_hlc`, the newest stamp in the log. */
static err_t replay_append(struct recovery *recovery, const struct wal_place *place,
                           const struct wal_record *record, struct err *e)
{
    struct wal_index *wal_index = &recovery->store->wal_index;
    struct bytes rest = record->append.entries;
    struct raft_ent ent;
    err_t rc = ERR_OK;
    raft_index last_change = 0; /* index of the last administrative entry; 0: none */
    recovery->run_count = 0;
    for (uint32_t at = 1; rc == ERR_OK && wal_format_take_entry(&rest, &ent); at++) {
        rc = add_run(recovery, at, &ent);
        if (changes_region(&ent))
            last_change = record->append.first + at - 1;
        uint64_t hlc =
            ent.type == RAFT_ENT_NORMAL ? storage_entry_hlc(bytes_from(ent.data, ent.len)) : 0;
        if (hlc > recovery->store->log_hlc)
            recovery->store->log_hlc = hlc;
    }
    const uint8_t *record_begin =
        record->append.entries.data - WAL_APPEND_HEADER - WAL_RECORD_HEADER;
    size_t bytes = WAL_RECORD_HEADER + WAL_APPEND_HEADER + record->append.entries.len;
    assert(record_begin >= place->batch.data &&
           record_begin + bytes <= place->batch.data + place->batch.len);
    assert(rc != ERR_OK || rest.len == 0); /* wal_format_take_record() has checked the entries */
    struct wal_extent extent = { (uint32_t)place->offset +
                                     (uint32_t)(record_begin - place->batch.data),
                                 (uint32_t)bytes, crc32c(0, bytes_from(record_begin, bytes)) };
    struct wal_index_entries entries = { .first = record->append.first,
                                         .count = record->append.count,
                                         .runs = recovery->runs,
                                         .run_count = recovery->run_count,
                                         .extent = extent,
                                         .last_change = last_change };
    if (rc == ERR_OK)
        rc = wal_index_append(wal_index, record->region, record->append.hs, &entries);
    if (rc == ERR_CORRUPTION)
        return err_set(e, ERR_DATA_LOSS,
                       "the log entries of region %" PRIu64 " from index %" PRIu64
                       " have decreasing terms: segment %016" PRIx64 ", offset %" PRIu64,
                       record->region, record->append.first, place->segment, place->offset);
    if (rc != ERR_DATA_LOSS)
        return rc;
    const struct wal_index_region *region = wal_index_region(wal_index, record->region);
    return err_set(e, rc,
                   "entries of region %" PRIu64 " are missing in the log: it has %" PRIu64
                   " to %" PRIu64 ", and goes on with %" PRIu64 " in segment %016" PRIx64
                   ", offset %" PRIu64,
                   record->region, region->base + 1, region->last, record->append.first,
                   place->segment, place->offset);
}

/* Adds a LOCAL record to the index of the log. If it marks a clean stop, notes the number of its batch. */
static err_t replay_local(struct recovery *recovery, const struct wal_place *place,
                          const struct wal_record *record, struct err *e)
{
    if (record->local.kind >= WAL_LOCAL_KINDS)
        return err_set(e, ERR_UPGRADE_REQUIRED,
                       "the log carries a local record of a later version");
    if (record->local.kind == STORAGE_LOCAL_CLEAN)
        recovery->clean_stop_batch = place->number;
    return wal_index_local(&recovery->store->wal_index, record->local.kind, record->local.value);
}

/* Keeps the entries of an APPEND record in memory for the region layer (unapplied.h), unless the engine has applied all
 * of them. A SNAPSHOT or PEER_REMOVED record discards the region's log, so the kept entries are dropped too. */
static void keep_unapplied(struct storage *store, const struct wal_record *record)
{
    struct layout_apply_state applied;
    if (record->kind != WAL_APPEND) {
        if (record->kind == WAL_SNAPSHOT || record->kind == WAL_PEER_REMOVED)
            unapplied_drop(&store->unapplied, record->region);
        return;
    }
    if (record->append.count == 0)
        return;
    progress_applied(store->progress, record->region, &applied);
    if (record->append.first + record->append.count - 1 > applied.index)
        unapplied_add(&store->unapplied, record->region, record->append.first,
                      record->append.entries);
    else
        /* the region's log now ends with this record, and the engine has applied everything up to there */
        unapplied_drop(&store->unapplied, record->region);
}

/* Adds a record to the index of the log. wal_open() calls this function for each record. */
static err_t replay_record(void *user, const struct wal_place *place,
                           const struct wal_record *record, struct err *e)
{
    struct recovery *recovery = user;
    struct wal_index *wal_index = &recovery->store->wal_index;
    err_t rc;
    wal_index_begin_segment(wal_index, place->segment);
    switch (record->kind) {
    case WAL_APPEND:
        rc = replay_append(recovery, place, record, e);
        break;
    case WAL_COMPACT:
        rc = wal_index_compact(wal_index, record->region, record->compact.index,
                               record->compact.term);
        break;
    case WAL_SNAPSHOT:
    case WAL_SNAPSHOT_KEEP_LOG:
        rc = wal_index_snapshot(wal_index, record->region, record->kind == WAL_SNAPSHOT_KEEP_LOG,
                                record->snap.index, record->snap.term, record->snap.conf,
                                record->snap.files);
        break;
    case WAL_PEER_REMOVED:
        rc = wal_index_peer_removed(wal_index, record->region, record->removed_peer.peer,
                                    record->removed_peer.conf_ver, record->removed_peer.version);
        break;
    case WAL_PEER_REMOVED_AGAIN:
        rc = wal_index_peer_removed_again(wal_index, record->region, record->removed_peer.peer,
                                          record->removed_peer.conf_ver,
                                          record->removed_peer.version);
        break;
    default:
        rc = replay_local(recovery, place, record, e);
    }
    if (rc == ERR_OK)
        keep_unapplied(recovery->store, record);
    return rc == ERR_NOMEM ? err_set(e, rc, "no memory for the index of the log") : rc;
}

/* ---- Checking for lost data ---- */

/* Checks that the log still has the last batch that is known to be synced. If the file WATERMARK is missing, the log
 * must end with a clean stop. */
static err_t check_batches(struct storage *store, const struct recovery *recovery, struct err *e)
{
    uint64_t number = wal_last_batch(store->wal), synced = 0;
    bool ends_with_clean_stop = number != 0 && recovery->clean_stop_batch == number;
    if (store->watermark != NULL)
        synced = watermark_batch(store->watermark);
    else if (!ends_with_clean_stop)
        return err_set(
            e, ERR_AMNESIA,
            "WATERMARK is missing or broken, and the log does not end with a clean stop: the log "
            "may be incomplete. Replace this replica, or restore the store");
    if (number < synced)
        return err_set(e, ERR_AMNESIA,
                       "the log ends at batch %" PRIu64 ", but batch %" PRIu64
                       " was synced: its end is lost. "
                       "Replace this replica, or restore the store",
                       number, synced);
    return ERR_OK;
}

/* Checks that no entries are missing between the region's `base` and the first entry in the log. */
static err_t check_gap(const struct wal_index_region *region, struct err *e)
{
    const struct wal_index_place *first = region != NULL ? region->places : NULL;
    if (first != NULL && first->first > region->base + 1)
        return err_set(
            e, ERR_DATA_LOSS,
            "entries %" PRIu64 " to %" PRIu64 " of region %" PRIu64 " are missing before segment "
            "%016" PRIx64 ", offset %" PRIu64 ", and there is no record that they were released. "
            "Replace this replica",
            region->base + 1, first->first - 1, region->id, first->segment,
            (uint64_t)first->extent.offset / WAL_BLOCK * WAL_BLOCK);
    return ERR_OK;
}

/* Returns true if a split has created the region, and the region's log still has all its entries. The engine may lack
 * such a region, because a crash can undo the split there. No data is lost: the region that was split applies the split
 * again. Region 1 is never created by a split. */
static bool is_from_split(const struct wal_index_region *region)
{
    /* base_segment == 0: no COMPACT or SNAPSHOT record has set the base */
    return region->id != STORE_REGION && region->base == STORAGE_FIRST_INDEX &&
           region->base_segment == 0;
}

/* The hole of an engine that has only saved metas (salvage.c), until its regions were checked. */
static const struct range_part lost_states = { .family = ENGINE_RAFT_STATE };

/* Compares the region's log with what the engine has applied. The table at the top of this file lists the errors. */
static err_t check_region(void *user, struct storage *store, uint64_t id, struct err *e)
{
    (void)user;
    struct store_region_view view;
    store_region_state(store, id, &view);
    const struct storage_region_state *group = &view.state;
    const struct wal_index_region *region = wal_index_region(&store->wal_index, id);
    assert(group->base <= group->last);
    err_t rc = check_gap(region, e);
    /* The region's peer may have been removed from this store, and a new peer added later. The engine may then still
     * have the rows of the old peer, while the log belongs to the new one. So the two are not compared until the new
     * peer has installed its first snapshot. Until then `last` or the term is 0, or `snap` is set. */
    bool may_have_old_rows = group->removed_peer != NULL &&
                             (group->last == 0 || group->hs.term == 0 || group->snap != NULL);
    if (rc != ERR_OK || may_have_old_rows)
        return rc;
    if (group->applied > group->last)
        return err_set(e, ERR_AMNESIA,
                       "the log of region %" PRIu64 " ends at index %" PRIu64 ", but index %" PRIu64
                       " was applied: its end is lost. "
                       "Replace this replica, or restore the store",
                       group->region, group->last, group->applied);
    raft_term logged_term = group->base_term;
    if (region != NULL && group->applied > group->base)
        logged_term = wal_index_term(region, group->applied);
    if (group->applied >= group->base && logged_term != group->applied_term)
        return err_set(e, ERR_DATA_LOSS,
                       "the log of region %" PRIu64 " has another entry at index %" PRIu64
                       " than the one that was applied: its terms are %" PRIu64 " and %" PRIu64
                       ". Replace this replica",
                       group->region, group->applied, logged_term, group->applied_term);
    /* The engine may be behind `base` while a snapshot is pending: after the start, the region layer finishes the
     * installation. */
    bool is_installing = group->snap != NULL;
    if (group->applied >= group->base || is_installing || is_from_split(region))
        return ERR_OK;
    if (guard_check(&store->guard, &lost_states, NULL) != ERR_OK)
        return store_skip_lost_entries(store, group, e);
    err_set(&store->damage.cause, ERR_DATA_LOSS,
            "the log of region %" PRIu64 " begins at index %" PRIu64
            ", but the engine needs it from %" PRIu64 " on: replace this replica",
            group->region, group->base + 1, group->applied + 1);
    return err_set(e, ERR_DATA_LOSS, "%s", store->damage.cause.msg);
}

/* ---- Recovery ---- */

/* Adds this start to the start history, which is in the file WATERMARK. Creates the file if it is missing. */
static err_t record_start(struct storage *store, const char *path, struct err *e)
{
    err_t rc = ERR_OK;
    if (store->watermark == NULL) {
        rc = watermark_create(store->env, path, store->ident.incarnation, e);
        if (rc == ERR_OK)
            rc = env_dir_sync(store->env, store->path, e);
        if (rc == ERR_OK)
            rc = watermark_open(store->env, path, store->ident.incarnation, &store->watermark, e);
    }
    assert(rc != ERR_OK || watermark_batch(store->watermark) <= wal_last_batch(store->wal));
    uint64_t id = env_random_u64(store->env) | 1; /* an id must not be 0 */
    return rc == ERR_OK ? watermark_add_start(store->watermark, id, wal_last_batch(store->wal), e)
                        : rc;
}

/* Copies the newest LOCAL record of each kind, for storage_local(). The mark of a clean stop counts only if it is in
 * the last batch of the log. */
static err_t load_locals(struct storage *store, const struct recovery *recovery, struct err *e)
{
    err_t rc = ERR_OK;
    for (unsigned kind = 0; kind < WAL_LOCAL_KINDS && rc == ERR_OK; kind++)
        if (kind != STORAGE_LOCAL_CLEAN || recovery->clean_stop_batch == wal_last_batch(store->wal))
            rc = buf_append(&store->locals[kind], buf_bytes(&store->wal_index.locals[kind].value));
    return rc == ERR_OK ? ERR_OK : err_set(e, rc, "no memory for local records");
}

/* Opens the log, which passes all its records to replay_record(), and checks that it fits the watermark and the
 * engine. */
static err_t read_log(struct storage *store, struct recovery *recovery, struct err *e)
{
    struct wal_config config =
        store_wal_config(store->env, &store->config, store->wal_path, store->ident.incarnation);
    config.account = &store->account;
    store->segment_bytes = config.segment_bytes;
    store->wal_index.replaying = true;
    err_t rc = wal_open(store->env, &config, replay_record, recovery, &store->wal, e);
    wal_index_end_replay(&store->wal_index);
    if (rc == ERR_OK)
        rc = check_batches(store, recovery, e);
    if (rc == ERR_OK)
        rc = store_each_region(store, check_region, NULL, e);
    guard_remove_holes(&store->guard, &lost_states);
    if (rc != ERR_OK)
        return rc;
    wal_index_begin_segment(&store->wal_index, wal_segment(store->wal));
    rc = store_remove_found(store, e);
    return err_is_shortage(rc) ? ERR_OK : rc;
}

err_t store_recover(struct storage *store, struct err *e)
{
    char *watermark_path = store_path_join(store->path, "WATERMARK");
    struct recovery recovery = { .store = store };
    err_t rc =
        watermark_open(store->env, watermark_path, store->ident.incarnation, &store->watermark, e);
    /* check_batches() decides whether the store may start without a watermark */
    if (rc == ERR_OK || rc == ERR_NOT_FOUND)
        rc = read_log(store, &recovery, e);
    if (rc == ERR_OK)
        rc = record_start(store, watermark_path, e);
    if (rc == ERR_OK)
        rc = load_locals(store, &recovery, e);
    free(recovery.runs);
    free(watermark_path);
    if (rc != ERR_OK)
        return rc;
    assert(watermark_batch(store->watermark) == wal_last_batch(store->wal));
    assert(store->wal_index.segments[store->wal_index.count - 1].segment ==
           wal_segment(store->wal));
    atomic_store(&store->segments, wal_segment(store->wal) - wal_oldest(store->wal) + 1);
    atomic_store(&store->synced, wal_last_batch(store->wal));
    store->starts = *watermark_starts(store->watermark);
    store->watermark_at = env_now(store->env);
    return ERR_OK;
}
