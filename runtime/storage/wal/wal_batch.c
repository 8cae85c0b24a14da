/* Builds a log batch (wal_batch.h has the picture). */
#include "wal_batch.h"

#include <assert.h>
#include <stdlib.h>

#include "base/codec.h"
#include "base/crc32c.h"

/* A part of less than BORROW_MIN bytes is copied, which costs less than one more piece in the system call. The kernel
 * accepts 1024 pieces (IOV_MAX), so a batch with PIECES_MAX pieces copies all further parts. */
enum { BORROW_MIN = 32 << 10, PIECES_MAX = 1000 };
static const uint8_t zeros[WAL_BLOCK];

void wal_batch_free(struct wal_batch *batch)
{
    if (batch == NULL)
        return;
    buf_free(&batch->scratch);
    free(batch->pieces);
    free(batch->iov);
    *batch = (struct wal_batch){ 0 };
}

/* Sets the error that wal_batch_seal() returns, unless there is one already. */
static void set_error(struct wal_batch *batch, err_t rc)
{
    if (batch->rc == ERR_OK)
        batch->rc = rc;
}

static struct wal_piece *piece_new(struct wal_batch *batch)
{
    if (batch->piece_count == batch->piece_cap) {
        size_t cap = batch->piece_cap == 0 ? 16 : batch->piece_cap * 2;
        struct wal_piece *pieces = realloc(batch->pieces, cap * sizeof *pieces);
        if (pieces != NULL)
            batch->pieces = pieces;
        /* room for one more piece: the padding */
        struct bytes *iov = realloc(batch->iov, (cap + 1) * sizeof *iov);
        if (iov != NULL)
            batch->iov = iov;
        if (pieces == NULL || iov == NULL)
            return NULL;
        batch->piece_cap = cap;
    }
    return &batch->pieces[batch->piece_count++];
}

size_t wal_batch_max(const struct wal_batch *batch)
{
    return batch->large ? WAL_BATCH_LARGEST : WAL_BATCH_MAX;
}

/* Returns true if the batch has no error, and `more` bytes fit into it. If they do not fit, sets its error to
 * ERR_TOO_LARGE. */
static bool has_room(struct wal_batch *batch, size_t more)
{
    if (batch->rc == ERR_OK && more > wal_batch_max(batch) - batch->length)
        set_error(batch, ERR_TOO_LARGE);
    return batch->rc == ERR_OK;
}

/* Returns room for `n` bytes. NULL: the batch is too large, there is no memory, or an earlier call has failed. */
static uint8_t *wal_batch_reserve(struct wal_batch *batch, size_t n)
{
    if (!has_room(batch, n))
        return NULL;
    uint8_t *at = buf_reserve(&batch->scratch, n);
    if (at == NULL) {
        set_error(batch, ERR_NOMEM);
        return NULL;
    }
    struct wal_piece *last = batch->piece_count > 0 ? &batch->pieces[batch->piece_count - 1] : NULL;
    /* the bytes extend the last piece if that piece is in `scratch` too */
    if (last == NULL || last->borrowed != NULL) {
        last = piece_new(batch);
        if (last == NULL) {
            set_error(batch, ERR_NOMEM);
            return NULL;
        }
        *last = (struct wal_piece){ .offset = batch->scratch.len };
    }
    last->len += n;
    batch->scratch.len += n;
    batch->length += n;
    return at;
}

void wal_batch_reset(struct wal_batch *batch)
{
    batch->scratch.len = 0;
    batch->piece_count = 0;
    batch->length = 0;
    batch->records = 0;
    batch->rc = ERR_OK;
    wal_batch_reserve(batch, WAL_BATCH_HEADER);
}

static void wal_batch_part(struct wal_batch *batch, struct bytes part)
{
    if (part.len == 0 || !has_room(batch, part.len))
        return;
    if (part.len < BORROW_MIN || batch->piece_count >= PIECES_MAX) {
        uint8_t *at = wal_batch_reserve(batch, part.len);
        if (at != NULL)
            memcpy(at, part.data, part.len);
        return;
    }
    struct wal_piece *piece = piece_new(batch);
    if (piece == NULL) {
        set_error(batch, ERR_NOMEM);
        return;
    }
    *piece = (struct wal_piece){ .borrowed = part.data, .len = part.len };
    batch->length += part.len;
}

/* ---- Records ---- */

static void record_begin(struct wal_batch *batch, enum wal_kind kind)
{
    batch->record_at = batch->scratch.len;
    uint8_t *at = wal_batch_reserve(batch, WAL_RECORD_HEADER);
    if (at != NULL)
        wal_format_put_record(&at, kind, /* length */ 0);
    batch->payload_start = batch->length;
}

/* Sets the record's length, at offset 4 of its header. The length was not known when the header was written. */
static void record_end(struct wal_batch *batch)
{
    if (batch->rc != ERR_OK)
        return;
    store_u32(batch->scratch.data + batch->record_at + 4,
              (uint32_t)(batch->length - batch->payload_start));
    batch->records++;
}

void wal_batch_append(struct wal_batch *batch, uint64_t region, struct raft_hs hs, raft_index first,
                      const struct raft_ent *ents, uint32_t n)
{
    record_begin(batch, WAL_APPEND);
    uint8_t *at = wal_batch_reserve(batch, WAL_APPEND_HEADER);
    if (at != NULL)
        wal_format_put_append(&at, region, hs, first, n);
    for (uint32_t i = 0; i < n; i++) {
        at = wal_batch_reserve(batch, WAL_ENTRY_HEADER);
        if (at != NULL)
            wal_format_put_entry(&at, ents[i].term, ents[i].type, ents[i].len);
        wal_batch_part(batch, bytes_from(ents[i].data, ents[i].len));
    }
    record_end(batch);
}

/* Begins a record that names a position in the log of a region. */
static void position_begin(struct wal_batch *batch, enum wal_kind kind, uint64_t region,
                           raft_index index, raft_term term)
{
    record_begin(batch, kind);
    uint8_t *at = wal_batch_reserve(batch, 24);
    if (at != NULL) {
        put_u64(&at, region);
        put_u64(&at, index);
        put_u64(&at, term);
    }
}

void wal_batch_compact(struct wal_batch *batch, uint64_t region, raft_index index, raft_term term)
{
    position_begin(batch, WAL_COMPACT, region, index, term);
    record_end(batch);
}

/* Adds the length of `bytes`, as a u32, and then the bytes. */
static void put_sized(struct wal_batch *batch, struct bytes bytes)
{
    uint8_t *at = wal_batch_reserve(batch, 4);
    if (at != NULL)
        put_u32(&at, (uint32_t)bytes.len);
    wal_batch_part(batch, bytes);
}

static void put_snap(struct wal_batch *batch, enum wal_kind kind, uint64_t region, raft_index index,
                     raft_term term, struct bytes conf, struct bytes files)
{
    position_begin(batch, kind, region, index, term);
    put_sized(batch, conf);
    put_sized(batch, files);
    record_end(batch);
}

void wal_batch_snapshot(struct wal_batch *batch, uint64_t region, raft_index index, raft_term term,
                        struct bytes conf, struct bytes files)
{
    put_snap(batch, WAL_SNAPSHOT, region, index, term, conf, files);
}

void wal_batch_snapshot_keep_log(struct wal_batch *batch, uint64_t region, raft_index index,
                                 raft_term term, struct bytes conf, struct bytes files)
{
    put_snap(batch, WAL_SNAPSHOT_KEEP_LOG, region, index, term, conf, files);
}

static void put_peer_removed(struct wal_batch *batch, enum wal_kind kind, uint64_t region,
                             uint64_t peer, uint64_t conf_ver, uint64_t version)
{
    record_begin(batch, kind);
    uint8_t *at = wal_batch_reserve(batch, 32);
    if (at != NULL) {
        put_u64(&at, region);
        put_u64(&at, peer);
        put_u64(&at, conf_ver);
        put_u64(&at, version);
    }
    record_end(batch);
}

void wal_batch_peer_removed(struct wal_batch *batch, uint64_t region, uint64_t peer,
                            uint64_t conf_ver, uint64_t version)
{
    put_peer_removed(batch, WAL_PEER_REMOVED, region, peer, conf_ver, version);
}

void wal_batch_peer_removed_again(struct wal_batch *batch, uint64_t region, uint64_t peer,
                                  uint64_t conf_ver, uint64_t version)
{
    put_peer_removed(batch, WAL_PEER_REMOVED_AGAIN, region, peer, conf_ver, version);
}

void wal_batch_local(struct wal_batch *batch, uint32_t kind, struct bytes value)
{
    record_begin(batch, WAL_LOCAL);
    uint8_t *at = wal_batch_reserve(batch, 8);
    if (at != NULL) {
        put_u32(&at, kind);
        put_u32(&at, 0);
    }
    wal_batch_part(batch, value);
    record_end(batch);
}

/* ---- Finishing the batch ---- */

size_t wal_batch_bytes(const struct wal_batch *batch)
{
    return (batch->length + WAL_BLOCK - 1) / WAL_BLOCK * WAL_BLOCK;
}

err_t wal_batch_seal(struct wal_batch *batch, uint64_t number, uint32_t seed, unsigned *n)
{
    if (batch->rc != ERR_OK)
        return batch->rc;
    assert(batch->records > 0 && batch->piece_count > 0 && batch->pieces[0].borrowed == NULL);
    struct wal_batch_header header = { .length = (uint32_t)batch->length,
                                       .number = number,
                                       .records = batch->records };
    wal_format_batch_header(&header, seed, batch->scratch.data);
    uint32_t crc = seed;
    for (size_t i = 0; i < batch->piece_count; i++) {
        const struct wal_piece *piece = &batch->pieces[i];
        const uint8_t *data =
            piece->borrowed != NULL ? piece->borrowed : batch->scratch.data + piece->offset;
        batch->iov[i] = bytes_from(data, piece->len);
        crc = crc32c(crc, batch->iov[i]);
    }
    /* sets the header's field `crc`, which was 0 while the checksum was computed */
    store_u32(batch->scratch.data + 4, crc);
    size_t padding = wal_batch_bytes(batch) - batch->length;
    batch->iov[batch->piece_count] = bytes_from(zeros, padding);
    *n = (unsigned)batch->piece_count + (padding > 0);
    return ERR_OK;
}

uint32_t wal_batch_crc(const struct wal_batch *batch, size_t offset, size_t len)
{
    const struct bytes *piece = batch->iov;
    uint32_t crc = 0;
    for (; offset >= piece->len; piece++)
        offset -= piece->len;
    for (; len > 0; piece++, offset = 0) {
        size_t n = len < piece->len - offset ? len : piece->len - offset;
        crc = crc32c(crc, bytes_from(piece->data + offset, n));
        len -= n;
    }
    return crc;
}
