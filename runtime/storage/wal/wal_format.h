/* The format of the write-ahead log. Numbers are little-endian; every crc is a CRC-32C.
 *
 *   segment       | header block | batch ... batch | zeros, or old content of a recycled file |
 *   header        | "FLOTWAL\n" | format u32 | 0 u32 | number u64 | incarnation u64 | bytes u64 |
 *                   salt u64 | crc u32 | zeros |
 *   batch         | length u32 | crc u32 | number u64 | records u32 | head u32 | record ... record | zeros |
 *   record        | kind u8 | 0 u8 | 0 u16 | length u32 | payload: length bytes |
 *
 *   APPEND        region u64, term u64, vote u64, commit u64, first u64, count u32, 0 u32, then count times:
 *                   term u64, length u32, type u8, 0 u8, 0 u16, length bytes     hard state and entries
 *   COMPACT       region u64, index u64, term u64                                the region's log begins after `index`
 *   SNAPSHOT      region u64, index u64, term u64, length u32, conf, length u32, files
 *                   earlier entries of the region become invalid; only the region layer reads `conf` (the region's
 *                   meta) and `files` (despite its name, this has the snapshot's id, newest stamp and size)
 *   PEER_REMOVED  region u64, peer u64, conf_ver u64, version u64       earlier records of the region become invalid
 *   *_AGAIN       a copy of the region's newest SNAPSHOT or PEER_REMOVED, written before the segment with the original
 *                 was freed; earlier records of the region stay valid. SNAPSHOT_KEEP_LOG also begins the installation
 *                 of a new snapshot if the region keeps the entries after it
 *   LOCAL         kind u32, 0 u32, then the value: the rest of the payload
 *
 * 1. `length` of a batch counts header and records, not the padding. `crc` covers the same bytes, with the field itself
 *    taken as 0. `head` is the crc of `length`, `number` and `records`, so that a wrong length is detected before it
 *    is used. The initial value of both checksums is the seed: the crc of the segment's number, the store's incarnation
 *    and the salt, a random number that each segment gets when it is created. So old content of a recycled file is
 *    never a valid batch, and clients cannot forge one, because they do not know the salt.
 * 2. Every length is checked against its container before it is used. Fields shown as 0 must be 0.
 * 3. Batches are numbered 1, 2, 3 ... without a gap, over all segments. A batch has at most WAL_BATCH_MAX bytes. Only
 *    store_relocate.c writes larger ones, of up to WAL_BATCH_LARGEST bytes. */
#pragma once

#include "base/buf.h"
#include "base/err.h"
#include "raft/raft.h"

enum {
    WAL_FORMAT = 1,
    WAL_BLOCK = 4096,        /* batches begin at multiples of it; the header takes one block */
    WAL_SEGMENT_HEADER = 52, /* used bytes of the header block */
    WAL_BATCH_HEADER = 24,
    WAL_RECORD_HEADER = 8,
    WAL_APPEND_HEADER = 48,
    WAL_ENTRY_HEADER = 16,
    WAL_BATCH_MAX = 8 << 20,       /* bytes; twice the largest entry */
    WAL_BATCH_LARGEST = 256 << 20, /* bytes, for rewritten entries (store_relocate.c) */
};

struct wal_segment_header {
    uint64_t number, incarnation, bytes, salt;
};

struct wal_batch_header {
    uint32_t length, crc;
    uint64_t number;
    uint32_t records;
};

/* Kinds of records. The numbers are on disk: never change or reuse them. */
enum wal_kind {
    WAL_APPEND = 1,
    WAL_COMPACT = 2,
    WAL_SNAPSHOT = 3,
    WAL_PEER_REMOVED = 4,
    WAL_LOCAL = 5,
    WAL_PEER_REMOVED_AGAIN = 6,
    WAL_SNAPSHOT_KEEP_LOG = 7,
};

/* A decoded record. Its pointers are views into the input. */
struct wal_record {
    enum wal_kind kind;
    uint64_t region;
    union {
        struct {
            struct raft_hs hs;
            raft_index first;
            uint32_t count;
            struct bytes entries; /* read them with wal_format_take_entry() */
        } append;
        struct {
            raft_index index;
            raft_term term;
        } compact;
        struct {
            raft_index index;
            raft_term term;
            struct bytes conf, files;
        } snap;
        struct {
            uint64_t peer, conf_ver, version;
        } removed_peer;
        struct {
            uint32_t kind;
            struct bytes value;
        } local;
    };
};

/* Returns the seed: the initial value for the checksums of the segment's batches. */
uint32_t wal_format_seed(const struct wal_segment_header *segment);

/* Writes the header to `out`, which must have room for WAL_SEGMENT_HEADER bytes. */
void wal_format_segment_header(const struct wal_segment_header *header, uint8_t *out);
/* Decodes the header of a segment. ERR_SHORT; ERR_CORRUPTION: magic or crc is wrong; ERR_UPGRADE_REQUIRED: a newer
 * program has written it. */
MUST_USE err_t wal_format_take_segment_header(struct bytes in, struct wal_segment_header *ret);

/* Writes the header to `out`, which must have room for WAL_BATCH_HEADER bytes. `seed`: wal_format_seed() of the
 * segment. Computes `head`, the header's own checksum. Does not compute the checksum of the whole batch: it copies
 * header->crc, and the caller may overwrite that field in `out` later. */
void wal_format_batch_header(const struct wal_batch_header *header, uint32_t seed, uint8_t *out);
/* Decodes the header of a batch. ERR_SHORT; ERR_CORRUPTION: there is no batch with this seed, or it would exceed the
 * `room` bytes that are left in its segment. Does not check `crc`: the caller must read `length` bytes, and compare
 * `crc` with wal_format_batch_crc(). */
MUST_USE err_t wal_format_take_batch_header(struct bytes in, uint32_t seed, uint64_t room,
                                            struct wal_batch_header *ret);
/* Computes the checksum of header and records. `whole` is the batch without padding; its field `crc` may have any
 * value. */
uint32_t wal_format_batch_crc(uint32_t seed, struct bytes whole);

/* These write the header of a record, the fixed part of an APPEND, or the header of one of its entries to `*at`, and
 * advance `*at`. `length`: how many bytes of payload, or of the entry's data, follow. */
void wal_format_put_record(uint8_t **at, enum wal_kind kind, uint32_t length);
void wal_format_put_append(uint8_t **at, uint64_t region, struct raft_hs hs, raft_index first,
                           uint32_t count);
void wal_format_put_entry(uint8_t **at, raft_term term, uint8_t type, uint32_t length);

/* Reads the next record and advances `in`; after an error `in` is unchanged. ERR_SHORT: the record is cut off;
 * ERR_CORRUPTION: it is invalid; ERR_UPGRADE_REQUIRED: its kind is of a later version. Also checks all entries of an
 * APPEND. */
MUST_USE err_t wal_format_take_record(struct bytes *in, struct wal_record *ret);
/* Reads the next entry of an APPEND from wal_format_take_record(). Does not set ret->index: the caller counts from
 * `first`. False: there are no more entries. */
bool wal_format_take_entry(struct bytes *entries, struct raft_ent *ret);
