/* A store may leave out the end of a region's history if it has no room for it (docs/internals/history.md). This file
 * tells from messages and disks where that can have happened. It takes no store's word for it. A short
 * storm often fills a disk at just that moment.
 *
 *   offer: the keys of the copy --> parts with rows --> parts with history --> the last part
 *                                                        '-- the disk is full: these keys may lack their past */
#include "storm_int.h"

#include "base/codec.h"
#include "base/must.h"
#include "region/meta.h"
#include "storage/rows.h"

struct copy {
    unsigned keys; /* of the tracker, a bit for each */
    uint64_t region, index;
    /* By store id: the sender's stamp at the newest part of the history that was not the last part. 0: none came. */
    uint64_t amid_history[STORM_STORES_MAX + 1];
    bool has_last[STORM_STORES_MAX + 1]; /* the last part has arrived there */
};

static struct copy *copy_of(struct storm *s, uint64_t snapshot_id)
{
    struct copy *copy = map_get_u64(&s->copies.by_id, snapshot_id);
    if (copy == NULL) {
        copy = must_calloc(1, sizeof *copy);
        must(map_put_u64(&s->copies.by_id, snapshot_id, copy, NULL));
    }
    return copy;
}

static void take_offer(struct storm *s, struct bytes head, uint64_t index)
{
    uint64_t snapshot_id, stamp;
    struct region_meta meta;
    uint8_t room[5];
    if (!take_u64(&head, &snapshot_id) || !take_u64(&head, &stamp) ||
        region_meta_decode(head, &meta) != ERR_OK)
        storm_fail(s, "the offer of a snapshot is malformed");
    for (unsigned key = 0; key < TRACKER_KEYS; key++) {
        struct bytes encoded = tracker_encoded_key(STORM_TXN_NS, key, room);
        if (bytes_compare(buf_bytes(&meta.start), encoded) <= 0 &&
            (meta.end_unbounded || bytes_compare(encoded, buf_bytes(&meta.end)) < 0))
            copy_of(s, snapshot_id)->keys |= 1u << key;
    }
    copy_of(s, snapshot_id)->region = meta.id;
    copy_of(s, snapshot_id)->index = index;
    region_meta_free(&meta);
}

static void excuse_if_full(struct storm_machine *m, const struct copy *copy)
{
    struct storm *s = m->storm;
    struct region_info info;
    /* Parts wait for the disk after they have arrived, so only the installation ends a copy. */
    if (m->regions != NULL && region_info(m->regions, copy->region, &info) == ERR_OK &&
        info.applied >= copy->index && !info.damaged && copy->has_last[m->id])
        return;
    for (unsigned key = 0; m->is_full && key < TRACKER_KEYS; key++)
        if ((copy->keys >> key & 1) && copy->amid_history[m->id] > s->copies.history_cut[key]) {
            s->copies.history_cut[key] = copy->amid_history[m->id];
            s->result->counts.cut_histories++;
        }
}

static void perhaps_fill_disk(struct storm_machine *m)
{
    struct storm *s = m->storm;
    if (m->is_full || !storm_chance(s, 25 * PERCENT))
        return;
    storm_trace(s, "fault", "s%u has no room for a history", (unsigned)m->id);
    s->result->counts.shortages++;
    storm_disk_exhaust(m, SIM_FAULT_FULL, storm_random_scaled(s, 1 << 10, 16 << 10), 100 * MS);
}

void storm_copies_arrive(struct storm_machine *m, struct bytes batch)
{
    struct storm *s = m->storm;
    struct region_batch_reader reader = { 0 };
    struct region_message one;
    err_t rc = region_batch_open(&reader, batch, NULL);
    while (rc == ERR_OK && (rc = region_batch_next(&reader, &one, NULL)) == ERR_OK)
        if (one.raft.snap != NULL) {
            take_offer(s, one.snap_data, one.raft.snap->index);
        } else if (one.raft.type == REGION_MSG_PART && !one.raft.reject) {
            struct copy *copy = copy_of(s, one.part.snapshot_id);
            copy->has_last[m->id] = one.part.last;
            if (!one.part.last && storage_chunk_is_history(one.part.rows))
                copy->amid_history[m->id] = reader.hlc;
            if (s->is_short && !s->calm && !one.part.last && copy->amid_history[m->id] != 0)
                perhaps_fill_disk(m);
            excuse_if_full(m, copy);
        }
    region_batch_reader_free(&reader);
}

void storm_copies_lose_room(struct storm_machine *m)
{
    map_for_each(entry, &m->storm->copies.by_id)
        excuse_if_full(m, entry->value);
}

void storm_copies_free(struct storm *s)
{
    map_for_each(entry, &s->copies.by_id)
        free(entry->value);
    map_free(&s->copies.by_id);
}
