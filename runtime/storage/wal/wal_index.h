/* An index of the write-ahead log, in memory: which records of each region are in which segment. It locates entries
 * for reads, and shows when the oldest segment can be freed.
 *
 *   segment    7                 8                    9 (being written)
 *   region 1   .. 412            .. 977               .. 1203, hard state     needs segment 7 until 412 is released
 *   region 12  hard state, COMPACT   -                    -
 *   store      TSO window                             HLC bound
 *
 * Before segment 7 is freed, its live records (those that are still needed) are written again at the end of the log:
 * the hard state and the COMPACT of region 12, and the TSO window. The released entries of region 1 are replaced by
 * COMPACT(1, 412, term).
 *
 * 1. A region's log has the entries base + 1 ... last; COMPACT and SNAPSHOT records set `base`. If the log already has
 *    the index of an appended entry, the append replaces that entry and all later ones.
 * 2. Each segment has a list of the regions with records in it, so that only these regions are checked before
 *    the segment is freed.
 * 3. The replay at a start calls the same functions as the writer.
 *
 * Only the log writer changes the index, except for `released`, which any thread may raise (storage_release()). Every
 * change needs the store's `wal_index_lock`, and so does every read on a thread that is not the writer. */
#pragma once

#include "base/map.h"
#include "storage/store.h"
#include "wal.h"

enum { WAL_LOCAL_KINDS = 8 }; /* kinds of LOCAL records are below this */

/* A place is the location of an APPEND record with entries. Its valid entries begin at index `first`. They end before
 * the `first` of the region's next place, or at the region's last entry if there is no next place. */
struct wal_index_place {
    raft_index first;
    uint64_t segment;
    struct wal_extent extent;
    uint32_t bytes_before; /* the region's `appended_bytes` before this record */
};

/* A snapshot that is being installed. The installation ends with a COMPACT record at or above its
 * index. */
struct wal_index_snapshot {
    uint64_t segment;
    raft_index index;
    raft_term term;
    size_t conf_len;  /* length of the field `conf` in `bytes` */
    struct buf bytes; /* the fields `conf` and `files` of the SNAPSHOT record (wal_format.h) */
};

/* A region's newest PEER_REMOVED record: its segment and its content (struct storage_removed_peer). */
struct wal_index_peer_removed {
    uint64_t segment, peer, conf_ver, version;
};

struct wal_index_region {
    uint64_t id;
    struct raft_hs hs;
    raft_index base, last, released; /* entries up to `released` are no longer needed */
    raft_term base_term; /* term of entry `base`; 0 if `base` is 0, because there is no entry 0 */
    uint64_t hs_segment; /* segment of the record with `hs`; 0: no hard state yet */
    /* segment of the COMPACT or SNAPSHOT record that has set `base`; 0: none */
    uint64_t base_segment;
    uint64_t listed_in; /* the newest segment whose list has this region */
    /* Set if the unreleased entries were too large to be copied to the end of the log (store_relocate.c): the index of
     * the first of them. When that entry is released, the size of the others is checked again. 0: not set. */
    raft_index too_large_from;
    /* No entry above this index changes the region itself (its peers, its range). Valid only at a start: after the
     * replay, and before the first write. */
    raft_index last_change;

    struct wal_index_place *places; /* in the order of `first`, and of the log */
    struct raft_run *runs;          /* terms and kinds of the entries base + 1 ... last */
    uint32_t appended_bytes;        /* of all its places so far, modulo 2^32 */
    uint32_t place_count, place_cap, run_count, run_cap;
    struct wal_index_snapshot *snap;             /* NULL: none */
    struct wal_index_peer_removed *removed_peer; /* NULL: none */
};

struct wal_index_segment {
    uint64_t segment;
    struct wal_index_region **regions; /* regions with records in this segment */
    size_t count, cap;
};

struct wal_index {
    struct map regions;                 /* id -> struct wal_index_region */
    struct wal_index_segment *segments; /* one per live segment, oldest first */
    size_t count, cap;
    /* The first `checked` regions in the list of the oldest segment have no unreleased entries in that segment. */
    size_t checked;
    /* the log is being read at a start: a region's entries may begin at any index */
    bool replaying;
    struct {
        uint64_t segment; /* 0: none */
        struct buf value;
    } locals[WAL_LOCAL_KINDS]; /* the newest LOCAL record of each kind */
};

void wal_index_init(struct wal_index *wal_index, uint64_t seed);
void wal_index_free(struct wal_index *wal_index); /* {0} is allowed */

/* Returns NULL if the log has no record of the region. */
struct wal_index_region *wal_index_region(const struct wal_index *wal_index, uint64_t id);
/* Returns the term of entry `index`, which may also be `base`; 0: the log has no such entry. */
raft_term wal_index_term(const struct wal_index_region *region, raft_index index);
/* Finds the record with entry `index`: `place` gets its position in region->places. False: the log has no such
 * entry. */
bool wal_index_find(const struct wal_index_region *region, raft_index index, uint32_t *place);

/* The entries of one APPEND record. */
struct wal_index_entries {
    raft_index first;
    uint32_t count;
    /* terms and kinds of the entries; runs[i].last is a position in the record (1 ... count), not an index */
    const struct raft_run *runs;
    uint32_t run_count;
    struct wal_extent extent;
    /* At a start: index of the last of these entries that changes the region itself (its peers, its range); 0: none */
    raft_index last_change;
};

/* Call it before records of a new segment are added. No effect if `segment` is the newest already. */
void wal_index_begin_segment(struct wal_index *wal_index, uint64_t segment);
/* These functions add the records of a batch to the index, in order, after the batch was written to the newest segment.
 * ERR_NOMEM. A replay may also find that the log is damaged: ERR_DATA_LOSS if entries before the record are missing,
 * or if the record replaces compacted ones; ERR_CORRUPTION if terms decrease.
 *
 * In a replay, a region's first entries may leave a gap after its base, because the segment with the entries in between
 * was freed. A later record of the log replaces these entries, or is a COMPACT that raises the base. So a gap is an
 * error only if it still exists after the replay (places[0].first > base + 1).
 *
 * The log of a region that a split has created begins after STORAGE_FIRST_INDEX (state.h). No record sets `base` to
 * this value, so the index does: with the first entry, or at the end of a replay. */
MUST_USE err_t wal_index_append(struct wal_index *wal_index, uint64_t id, struct raft_hs hs,
                                const struct wal_index_entries *entries);
MUST_USE err_t wal_index_compact(struct wal_index *wal_index, uint64_t id, raft_index index,
                                 raft_term term);
/* `again`: the record is a SNAPSHOT_KEEP_LOG (wal_format.h), so the region's entries after `index` stay valid. */
MUST_USE err_t wal_index_snapshot(struct wal_index *wal_index, uint64_t id, bool again,
                                  raft_index index, raft_term term, struct bytes conf,
                                  struct bytes files);
/* Adds a PEER_REMOVED record, and drops the region's log. */
MUST_USE err_t wal_index_peer_removed(struct wal_index *wal_index, uint64_t id, uint64_t peer,
                                      uint64_t conf_ver, uint64_t version);
/* Adds a PEER_REMOVED_AGAIN record, and keeps the region's log. */
MUST_USE err_t wal_index_peer_removed_again(struct wal_index *wal_index, uint64_t id, uint64_t peer,
                                            uint64_t conf_ver, uint64_t version);
MUST_USE err_t wal_index_local(struct wal_index *wal_index, uint32_t kind, struct bytes value);

/* Call it after the replay. Sets the base of regions that a split has created, and `replaying` to false. */
void wal_index_end_replay(struct wal_index *wal_index);

/* ---- Freeing segments ---- */

/* Searches the region list of the oldest segment, from position `*next` on, for a holder: a region with unreleased
 * entries in that segment. `*next` gets the region's position, and `*index` its last entry in the segment. To find the
 * next one, call it again with `*next` + 1. NULL: there is no such region, or the log has only one segment. */
struct wal_index_region *wal_index_next_holder(const struct wal_index *wal_index, size_t *next,
                                               raft_index *index);
/* True if all entries in the oldest segment are released, so that it can be freed after wal_index_rewrite(). False if
 * the log has only one segment. */
bool wal_index_oldest_is_unused(struct wal_index *wal_index);
/* Adds live (still needed) records of the oldest segment to `batch`: as many as fit into `max` bytes. True: write the
 * batch, and call this function again. False: nothing was added, because no live records are left; now the segment can
 * be freed. `*next` must be 0 in the first call; each call sets it for the next one. */
bool wal_index_rewrite(const struct wal_index *wal_index, size_t *next, struct wal_batch *batch,
                       size_t max);
/* Updates the index after a batch of wal_index_rewrite() was written to the newest segment. `from` and `to`: the value
 * of `*next` before and after that call. ERR_NOMEM. */
MUST_USE err_t wal_index_rewritten(struct wal_index *wal_index, size_t from, size_t to);
/* Removes the oldest segment from the index, after it was freed. */
void wal_index_drop_oldest(struct wal_index *wal_index);
