/* Replays the log at a start, and distinguishes its end from damage.
 *
 *   | 41 | 42 | part of 43 | zeros ...       end: no valid batch with a higher number follows. 43 was never
 *                                              acknowledged, because its sync had not returned.
 *   | 41 | 42 | ?????? | 44 | zeros ...        damage: 44 was written only after 43 was durable.  ERR_DATA_LOSS
 *   | 41 | 42 | zeros ]   [ 43 | 44 | ...      no damage: 43 did not fit into the rest of the segment
 *   | 41 | 42 | zeros ]   [ 44 | ...           damage  */
#include "wal_int.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/codec.h"

enum { READ_AHEAD = 1 << 20 }; /* bytes of one read */

/* Returns where the next batch begins, if the batch at `offset` has `length` bytes without its padding. */
static uint64_t next_offset(uint64_t offset, uint32_t length)
{
    return offset + ((uint64_t)length + WAL_BLOCK - 1) / WAL_BLOCK * WAL_BLOCK;
}

struct replay {
    struct wal *wal;
    wal_visit *visit;
    void *user;
    struct wal_cursor cursor;
    uint64_t number;    /* of the last valid batch; 0: none yet */
    size_t end_segment; /* index into `live` of the segment in which the log ends */
    uint64_t end_offset;
    /* the last valid batch: its segment (index into `live`), and its offset there */
    size_t last_segment;
    uint64_t last_offset;
    bool ended; /* a segment without a batch was found, so the log has ended */
};

/* Returns ERR_DATA_LOSS, with an error text that names the place of the damage. Here and below, `segment` is an index
 * into wal->live, not a segment number. */
static err_t damaged(const struct replay *replay, size_t segment, uint64_t offset, const char *why,
                     struct err *e)
{
    char path[WAL_NAME_MAX];
    wal_segment_path(replay->wal, replay->wal->live[segment].number, "seg", path);
    return err_set(e, ERR_DATA_LOSS,
                   "the write-ahead log is damaged in segment \"%s\" at offset %" PRIu64
                   ": %s. Acknowledged writes are gone; replace this replica, or restore the store",
                   path, offset, why);
}

/* Calls replay->visit for each record of a batch. */
static err_t visit_batch(struct replay *replay, size_t segment, uint64_t offset,
                         const struct wal_batch_header *header, struct bytes batch, struct err *e)
{
    struct wal_place place = { .segment = replay->wal->live[segment].number,
                               .offset = offset,
                               .number = header->number,
                               .batch = batch };
    struct bytes records = bytes_from(batch.data + WAL_BATCH_HEADER, batch.len - WAL_BATCH_HEADER);
    uint32_t count = 0;
    while (records.len > 0) {
        struct wal_record record;
        err_t rc = wal_format_take_record(&records, &record);
        if (rc == ERR_UPGRADE_REQUIRED)
            return err_set(e, rc, "the write-ahead log holds a record of a later version");
        if (rc != ERR_OK)
            return damaged(replay, segment, offset, "a batch contains an invalid record", e);
        rc = replay->visit(replay->user, &place, &record, e);
        if (rc != ERR_OK)
            return rc;
        count++;
    }
    if (count != header->records)
        return damaged(replay, segment, offset,
                       "the number of records in a batch does not match its header", e);
    return ERR_OK;
}

/* Checks that the rest of the segment, from `offset` on, has no valid batch with a number above replay->number. If
 * there is one, the apparent end of the log (`end_segment`, `end_offset`) is really damage, and the error names that
 * position. */
static err_t check_nothing_follows(struct replay *replay, size_t segment, uint64_t offset,
                                   size_t end_segment, uint64_t end_offset, struct err *e)
{
    for (; offset + WAL_BLOCK <= replay->cursor.segment_bytes; offset += WAL_BLOCK) {
        struct wal_batch_header header;
        struct bytes batch;
        err_t rc = wal_cursor_take(&replay->cursor, offset, &header, &batch, e);
        if (rc == ERR_CORRUPTION || (rc == ERR_OK && header.number <= replay->number))
            continue;
        if (rc != ERR_OK)
            return rc;
        char why[256];
        snprintf(why, sizeof why,
                 "batch %" PRIu64 " is missing or broken, but batch %" PRIu64
                 " is whole (segment %016" PRIx64 ", offset %" PRIu64 ")",
                 replay->number + 1, header.number, replay->wal->live[segment].number, offset);
        return damaged(replay, end_segment, end_offset, why, e);
    }
    return ERR_OK;
}

/* Visits the batches of a segment up to the end of the log, and checks that no newer batch follows in this segment. */
static err_t replay_segment(struct replay *replay, size_t segment, struct err *e)
{
    struct wal_segment *opened = &replay->wal->live[segment];
    err_t rc = wal_segment_open(replay->wal, opened, e);
    if (rc != ERR_OK)
        return rc;
    wal_cursor_point(&replay->cursor, opened);

    uint64_t offset = WAL_BLOCK;
    while (!replay->ended && offset + WAL_BLOCK <= opened->bytes) {
        struct wal_batch_header header;
        struct bytes batch;
        rc = wal_cursor_take(&replay->cursor, offset, &header, &batch, e);
        /* no valid batch is at this offset */
        if (rc == ERR_CORRUPTION)
            break;
        if (rc != ERR_OK)
            return rc;
        /* Batch numbers must be consecutive. The first batch may have any number, because older segments were freed. */
        if (replay->number != 0 && header.number != replay->number + 1)
            break; /* check_nothing_follows() finds out whether this is the end or damage */
        rc = visit_batch(replay, segment, offset, &header, batch, e);
        if (rc != ERR_OK)
            return rc;
        replay->number = header.number;
        replay->last_segment = segment;
        replay->last_offset = offset;
        offset = next_offset(offset, header.length);
        replay->end_segment = segment;
        replay->end_offset = offset;
    }
    if (offset == WAL_BLOCK) {
        /* This segment begins without a valid batch, so the log has ended. Any newer batch is a sign of damage. */
        replay->ended = true;
    } else if (segment > 0) {
        /* Only the last segment with batches and the spare ones stay open: a log may have more segments than the
         * process has descriptors. */
        struct wal_segment *previous = &replay->wal->live[segment - 1];
        env_file_close(previous->file);
        previous->file = NULL;
        previous->is_full = true;
    }
    return check_nothing_follows(replay, segment, offset, replay->end_segment, replay->end_offset,
                                 e);
}

/* Makes the last batch durable: writes its bytes again, and syncs them. If the previous process has died before its
 * sync, the batch may be only in the page cache. A sync alone is not enough: if the sync of that process has
 * failed, the kernel may have marked the pages as clean, and would not write them again. */
static err_t sync_last_batch(struct replay *replay, struct err *e)
{
    if (replay->number == 0)
        return ERR_OK;
    struct wal *wal = replay->wal;
    struct wal_segment *segment = &wal->live[replay->last_segment];
    struct buf batch = { 0 };
    err_t rc = wal_read(wal, segment->number, replay->last_offset, &batch, e);
    if (rc == ERR_OK) {
        struct bytes bytes = buf_bytes(&batch);
        rc = env_file_write(segment->file, replay->last_offset, &bytes, 1, e);
    }
    if (rc == ERR_OK)
        rc = env_file_sync(segment->file, e);
    buf_free(&batch);
    return rc;
}

err_t wal_replay(struct wal *wal, wal_visit *visit, void *user, struct err *e)
{
    struct replay replay = { .wal = wal,
                             .visit = visit,
                             .user = user,
                             .cursor = { .wal = wal, .ahead = READ_AHEAD },
                             .end_offset = WAL_BLOCK };
    err_t rc = ERR_OK;
    for (size_t i = 0; i < wal->live_count && rc == ERR_OK; i++)
        rc = replay_segment(&replay, i, e);
    if (rc == ERR_OK)
        rc = sync_last_batch(&replay, e);
    wal_cursor_end(&replay.cursor);
    if (rc != ERR_OK)
        return rc;
    wal->last_batch = replay.number;
    wal->end = replay.end_offset;
    /* the segments after the end of the log become spare ones */
    size_t live_count = replay.end_segment + 1, spares = wal->live_count - live_count;
    if (spares > sizeof wal->spares / sizeof wal->spares[0])
        return err_set(e, ERR_DATA_LOSS, "%zu log segments without a batch in \"%s\"", spares,
                       wal->dir);
    memcpy(wal->spares, wal->live + live_count, spares * sizeof wal->spares[0]);
    wal->spare_count = spares;
    wal->live_count = live_count;
    return ERR_OK;
}
