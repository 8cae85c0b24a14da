/* Builds a log batch: small parts are copied, large ones borrowed until the batch is written.
 *
 *   scratch   | batch header | record header | fixed part | small bytes | ...  | record header | ...
 *   pieces      scratch[0..a)                  borrowed bytes (a value of a megabyte)   scratch[a..b)   ...
 *
 * wal_write() passes all pieces, in order, to one pwritev, with zeros up to the next block.
 * wal_batch_reset() keeps the memory for the next batch. The first error (out of memory, too large)
 * is stored and returned by wal_batch_seal(), so callers need no checks in between. One thread at a
 * time. */
#pragma once

#include "base/buf.h"
#include "base/err.h"
#include "wal_format.h"

struct wal_piece {
    const uint8_t *borrowed; /* NULL: the bytes are in `scratch`, from `offset` on */
    size_t offset, len;
};

struct wal_batch {
    struct buf scratch;
    struct wal_piece *pieces;
    struct bytes *iov; /* pieces and padding, after wal_batch_seal() */
    size_t piece_count, piece_cap;
    size_t length; /* bytes of header and records so far */
    uint32_t records;
    /* the record that is being built: its offset in `scratch`, and the value of `length` where its payload begins */
    size_t record_at, payload_start;
    bool large; /* the limit is WAL_BATCH_LARGEST instead of WAL_BATCH_MAX; kept by a reset */
    err_t rc;   /* the first error */
};

void wal_batch_reset(struct wal_batch *batch); /* call it before building a batch, also on {0} */
void wal_batch_free(struct wal_batch *batch);

/* Adds hard state and `n` entries (may be 0) of a region. Entry i gets the index first + i;
 * ents[i].index is ignored. */
void wal_batch_append(struct wal_batch *batch, uint64_t region, struct raft_hs hs, raft_index first,
                      const struct raft_ent *ents, uint32_t n);

/* Add records of the other kinds (wal_format.h). */
void wal_batch_compact(struct wal_batch *batch, uint64_t region, raft_index index, raft_term term);
void wal_batch_snapshot(struct wal_batch *batch, uint64_t region, raft_index index, raft_term term,
                        struct bytes conf, struct bytes files);
void wal_batch_peer_removed(struct wal_batch *batch, uint64_t region, uint64_t peer,
                            uint64_t conf_ver, uint64_t version);
/* Add a copy of the region's newest SNAPSHOT or PEER_REMOVED record, before the segment with the original is freed.
 * Unlike the original, the copy leaves earlier records of the region valid. For this reason
 * wal_batch_snapshot_keep_log() is also used for a new snapshot, if the region keeps its log entries after the
 * snapshot's index. */
void wal_batch_snapshot_keep_log(struct wal_batch *batch, uint64_t region, raft_index index,
                                 raft_term term, struct bytes conf, struct bytes files);
void wal_batch_peer_removed_again(struct wal_batch *batch, uint64_t region, uint64_t peer,
                                  uint64_t conf_ver, uint64_t version);
/* Adds a record of the store itself, which belongs to no region. `kind`: an enum storage_local. */
void wal_batch_local(struct wal_batch *batch, uint32_t kind, struct bytes value);

/* Finishes the batch: sets its number, computes the checksum, and fills `iov` with `*n` pieces, padded to whole blocks.
 * `seed`: wal_format_seed() of the segment. ERR_NOMEM; ERR_TOO_LARGE above wal_batch_max(). May be called again with
 * another number or seed. */
MUST_USE err_t wal_batch_seal(struct wal_batch *batch, uint64_t number, uint32_t seed, unsigned *n);
/* Returns the checksum of `len` bytes from `offset` on, of a sealed batch. */
uint32_t wal_batch_crc(const struct wal_batch *batch, size_t offset, size_t len);
/* How many bytes the batch may have, without the padding. */
size_t wal_batch_max(const struct wal_batch *batch);
/* Bytes that the batch takes in its segment: a multiple of WAL_BLOCK. */
size_t wal_batch_bytes(const struct wal_batch *batch);
