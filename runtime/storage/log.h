/* The write-ahead log of a store, for Raft: the entries and hard states of all regions. Each turn of the event
 * loop writes one batch.
 *
 *   records   APPEND(region 7, hard state, entries)  APPEND(region 12, ...)  LOCAL(HLC bound)      on the loop thread
 *      |
 *   storage_sync           LOG lane: one write, one sync; then votes and acknowledgements may be sent
 *      |
 *   storage_entries        any thread: reads entries that are no longer in memory, by region and index
 *   storage_release        entries that are no longer needed: whole segments are freed, the oldest first
 *
 * 1. The records of one turn become durable together or not at all. Hard state and entries are one record.
 * 2. An appended entry replaces all entries of the region's log with the same or a higher index.
 * 3. An entry is freed only after it was applied durably and released. */
#pragma once

#include "storage/store.h"

/* The records that one turn of the event loop collects. storage_sync() writes them as one batch. */
struct storage_records;

struct storage_records *storage_records_new(struct storage *store);
void storage_records_free(struct storage_records *records); /* NULL is allowed */
void storage_records_reset(struct storage_records *records);
bool storage_records_empty(const struct storage_records *records);
size_t storage_records_bytes(const struct storage_records *records);
/* Returns how many bytes one batch may have: twice COMMAND_ENTRY_MAX, or less if segments are small. */
size_t storage_records_max(const struct storage *store);
/* Returns the size of the largest entry that fits into a batch: COMMAND_ENTRY_MAX, or less if segments are small. */
size_t storage_entry_max(const struct storage *store);

/* Errors of the next five functions. ERR_TOO_LARGE: the batch has no room for the record, and nothing was added: sync
 * the batch first. ERR_NOMEM: reset the records before you use them again. */

/* Adds hard state and `n` entries (may be 0) of a region. The entries have consecutive indexes, and continue the
 * region's log or replace its end; storage_sync() asserts that. Their data is borrowed until
 * storage_records_reset(). */
MUST_USE err_t storage_records_append(struct storage_records *records, uint64_t region,
                                      struct raft_hs hs, const struct raft_ent *ents, uint32_t n);
/* Records that the installation of a snapshot at `index` begins. From now on the region's log begins after `index`.
 * With `keeps_log`, the entries after `index` stay (see storage_log_after()); otherwise the log becomes empty. Only the
 * region layer knows the format of `conf` (the region's peers) and `files` (the rest of the snapshot's offer). Both
 * are borrowed until storage_records_reset(). After a restart, storage_each_region() returns them, unless
 * storage_records_compact() has ended the installation. */
MUST_USE err_t storage_records_snapshot(struct storage_records *records, uint64_t region,
                                        raft_index index, raft_term term, bool keeps_log,
                                        struct bytes conf, struct bytes files);
/* Records that the region's log begins after `index`. All entries up to `index` must be applied durably
 * (storage_durable_index()). Call it at the end of a snapshot's installation. In all other cases the store writes these
 * records itself, see storage_release(). */
MUST_USE err_t storage_records_compact(struct storage_records *records, uint64_t region,
                                       raft_index index, raft_term term);
/* Records that the region's peer was removed from this store, and drops the region's log. The record is kept:
 * storage_region_state.removed_peer has it after each start, even if the region has a new peer on this store. */
MUST_USE err_t storage_records_peer_removed(struct storage_records *records, uint64_t region,
                                            uint64_t peer, uint64_t conf_ver, uint64_t version);
/* Adds a record about the store itself, not about a region. After a restart, storage_local() returns the newest one of
 * each kind. `value` (STORAGE_LOCAL_MAX bytes at most) is copied. */
enum { STORAGE_LOCAL_MAX = 4096 };
MUST_USE err_t storage_records_local(struct storage_records *records, enum storage_local kind,
                                     struct bytes value);

/* LOG lane: writes and syncs the records. ERR_OK: all of them are durable. ERR_DISK_FULL: there is no room for a
 * segment; nothing was written, and the call may be repeated. The same holds for ERR_NOMEM if storage_health() still
 * returns ERR_OK. After any other error the store has failed. */
MUST_USE err_t storage_sync(struct storage *store, struct storage_records *records, struct err *e);

/* The state that storage_open() has found on the disk */

/* A snapshot whose installation has begun and has not ended. */
struct storage_pending_snapshot {
    raft_index index;
    raft_term term;
    struct bytes conf, files; /* as in storage_records_snapshot() */
};
/* The newest of the region's peers that were removed from this store, and the region's epoch at that removal. The
 * region layer also stores special values in these fields: see struct region_tombstone. */
struct storage_removed_peer {
    uint64_t peer, conf_ver, version;
};

/* Entries of a region that are in the log and not yet applied, in the order of the log. storage_open() keeps them in
 * memory. An entry replaces all earlier ones with the same or a higher index. */
struct storage_unapplied {
    struct bytes rest, entries; /* unread records; unread entries of the current record */
    raft_index next;            /* index of the next entry in `entries` */
};
/* Returns the next entry, with borrowed data. False: there are no more. */
bool storage_unapplied_next(struct storage_unapplied *tail, struct raft_ent *ret);

/* The state of one region in log and engine. Its pointers are valid only until the callback of storage_each_region()
 * returns. For a region that a split has created, `base` is at least STORAGE_FIRST_INDEX, even if only the log or only
 * the engine has the region. */
struct storage_region_state {
    uint64_t region;
    struct raft_hs hs;     /* zeros: the log has no hard state */
    raft_index base, last; /* entries base + 1 ... last are in the log */
    raft_term base_term;
    const struct raft_run *runs; /* terms and kinds of those entries */
    uint32_t nruns;
    /* No entry above this index changes the region itself: none is a configuration change or an administrative
     * command (see storage_entry_admin()). */
    raft_index last_change;
    raft_index applied;
    raft_term applied_term;
    /* packed stamp of the newest applied entry that has one. Entries that were skipped because of
     * their epoch do not count */
    uint64_t applied_hlc;
    /* as it was passed to storage_apply_meta() or storage_init(); empty: none */
    struct bytes meta;
    uint64_t snapshot_hlc; /* as it was passed to storage_apply_snapshot_hlc(); 0: none */
    /* a snapshot whose installation has begun and has not ended; `base` is at least its index. NULL: none */
    const struct storage_pending_snapshot *snap;
    /* The last peer that was removed from this store; NULL: none. The store may have other data of the region too. That
     * data either belongs to a newer peer, or is left over from the removed peer and must still be deleted. */
    const struct storage_removed_peer *removed_peer;
    /* the unapplied entries; empty if storage_open() had no room to keep them in memory */
    struct storage_unapplied tail;
};
/* Calls `each` for every region in log or engine, by ascending id. An error of `each` ends the loop. Call this
 * function before the first sync of the log. It frees the unapplied entries: if it is called again, each `tail` is
 * empty. */
MUST_USE err_t storage_each_region(struct storage *store,
                                   err_t (*each)(void *user,
                                                 const struct storage_region_state *group,
                                                 struct err *e),
                                   void *user, struct err *e);
/* The newest HLC stamp (see hlc_pack()) of all entries that storage_open() has found in the log; 0: no entry has
 * one. */
uint64_t storage_log_hlc(const struct storage *store);

/* Reading entries back, releasing entries */

/* Reads entries from `lo` up to `hi` - 1: at most `cap` of them, and `max_bytes` of payload, but always at least one.
 * It may read fewer than these limits allow. Appends the payloads to `bytes`, into which the `*n` entries in `ents`
 * point. Any thread; reads the disk. ERR_NOT_FOUND: entry `lo` is not in the log; ERR_DATA_LOSS. */
MUST_USE err_t storage_entries(struct storage *store, uint64_t region, raft_index lo, raft_index hi,
                               size_t max_bytes, uint32_t cap, struct buf *bytes,
                               struct raft_ent *ents, uint32_t *n, struct err *e);
/* If the log has an entry with this index and term, returns the terms and kinds of all later entries as `*count` runs,
 * which the caller frees. NULL: there is no such entry, or no later one. Call it only while no write of the
 * region is running. */
struct raft_run *storage_log_after(struct storage *store, uint64_t region, raft_index index,
                                   raft_term term, uint32_t *count);
/* The applied index that a crash cannot undo, as of the last storage_maintain(). Any thread. */
raft_index storage_durable_index(const struct storage *store, uint64_t region);
/* Marks the region's entries up to `index` as no longer needed; `term` is the term of entry `index`. They must be
 * applied durably (storage_durable_index()). storage_maintain() frees their segments later. Any thread. */
void storage_release(struct storage *store, uint64_t region, raft_index index, raft_term term);
/* Returns true if the log has too many segments. Then `*region` gets a region whose entries pin an old segment,
 * although they are applied durably. That region keeps them for a slow follower, within the limits of
 * retention.h. `*region` is 0 if the entries that pin the segment are not applied durably yet; storage_preallocate()
 * then flushes the engine. Any thread. */
bool storage_log_is_long(const struct storage *store, uint64_t *region);
