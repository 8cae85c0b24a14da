#include "pd/heartbeat.h"

#include "base/pb.h"
#include "pd/version.h"

/* ---- Cursors ------------------------------------------------------------------------------ */

void pd_cursor_put(struct buf *out, uint32_t number, const struct pd_cursor *c)
{
    struct bytes incarnation = bytes_from(c->catalog.incarnation.bytes, 16);
    struct bytes hash = bytes_from(c->catalog.hash.bytes, DIGEST_SIZE);
    struct buf body = { 0 };
    pb_append_fixed64(&body, 1, c->session);
    pb_append_u64(&body, 2, c->records[PD_RECORD_STORES]);
    pb_append_u64(&body, 3, c->locations);
    pb_append_u64(&body, 4, c->records[PD_RECORD_NAMESPACES]);
    if (c->catalog.version != 0) {
        pb_append_u64(&body, 5, c->catalog.version);
        pb_append_bytes(&body, 6, incarnation);
        pb_append_bytes(&body, 7, hash);
    }
    pb_append_u64(&body, 8, c->part_version);
    pb_append_u64(&body, 9, c->part_bytes_plus_one);
    pb_append_fixed64(&body, 10, c->records[PD_RECORD_USERS]);
    pb_append_fixed64(&body, 11, c->records[PD_RECORD_REVOKED]);
    pb_append_item(out, number, buf_bytes(&body));
    buf_free(&body);
}

static bool read_fixed(struct bytes in, uint8_t *out, size_t len)
{
    if (in.len == len)
        memcpy(out, in.data, len);
    return in.len == len;
}

err_t pd_cursor_read(struct bytes in, struct pd_cursor *ret, struct err *e)
{
    struct pd_cursor c = { 0 };
    uint64_t *const numbers[] = { &c.session, &c.records[PD_RECORD_STORES], &c.locations,
                                  &c.records[PD_RECORD_NAMESPACES], &c.catalog.version };
    struct pb_field f;
    bool good = true;
    while (good && pb_next(&in, &f)) {
        if (f.number <= 5 && f.type != PB_BYTES)
            *numbers[f.number - 1] = f.value;
        else if (f.number == 6)
            good = read_fixed(f.bytes, c.catalog.incarnation.bytes, 16);
        else if (f.number == 7)
            good = read_fixed(f.bytes, c.catalog.hash.bytes, DIGEST_SIZE);
        else if (f.number == 8 && f.type == PB_VARINT)
            c.part_version = f.value;
        else if (f.number == 9 && f.type == PB_VARINT)
            c.part_bytes_plus_one = f.value;
        else if (f.number == 10 && f.type == PB_FIXED64)
            c.records[PD_RECORD_USERS] = f.value;
        else if (f.number == 11 && f.type == PB_FIXED64)
            c.records[PD_RECORD_REVOKED] = f.value;
    }
    if (!good || in.len != 0)
        return err_set(e, ERR_INVALID_ARGUMENT, "a heartbeat's cursor is malformed");
    *ret = c;
    return ERR_OK;
}

/* ---- Heartbeats --------------------------------------------------------------------------- */

/* rates are sent as operations per 1000 seconds */
static const double thousand = 1000;

void pd_heartbeat_put(struct buf *out, const struct pd_heartbeat *b)
{
    struct buf store = { 0 };
    pd_store_put(&store, &b->store);
    pb_append_item(out, 1, buf_bytes(&store));
    buf_free(&store);
    pb_append_u64(out, 2, b->capacity);
    pb_append_u64(out, 3, b->available);
    pb_append_u64(out, 4, (uint64_t)(b->reads_per_s * thousand));
    pb_append_u64(out, 5, (uint64_t)(b->writes_per_s * thousand));
    pd_cursor_put(out, 6, &b->cursor);
    pb_append_u64(out, 9, b->regions);
    pb_append_u64(out, 10, b->leaders);
    pb_append_u64(out, 11, b->snapshots);
    pb_append_fixed64(out, 12, b->hlc);
    uint8_t starts[STORAGE_STARTS_MAX];
    pb_append_bytes(out, 13, bytes_from(starts, storage_starts_encode(&b->starts, starts)));
    pb_append_u64(out, 14, b->synced);
    pb_append_u64(out, 15, b->suspect);
    pb_append_u64(out, 17, b->pending_writes);
    pb_append_u64(out, 18, b->version);
    pb_append_u64(out, 19, b->min_version);
    pb_append_u64(out, 20, b->uncertainty_ms);
    pb_append_u64(out, 21, b->disk_hangs);
    pb_append_u64(out, 22, (uint64_t)b->read_bytes_per_s);
    pb_append_u64(out, 23, (uint64_t)b->write_bytes_per_s);
    pb_append_u64(out, 24, (uint64_t)(b->cpu * thousand));
    pb_append_u64(out, 25, (uint64_t)(b->sync_ms * thousand));
    pb_append_u64(out, 30, b->rules_digest);
}

static void read_varint_field(const struct pb_field *f, struct pd_heartbeat *b)
{
    if (f->number == 2)
        b->capacity = f->value;
    else if (f->number == 3)
        b->available = f->value;
    else if (f->number == 4)
        b->reads_per_s = (double)f->value / thousand;
    else if (f->number == 5)
        b->writes_per_s = (double)f->value / thousand;
    else if (f->number == 9)
        b->regions = f->value;
    else if (f->number == 10)
        b->leaders = f->value;
    else if (f->number == 11)
        b->snapshots = f->value;
    else if (f->number == 14)
        b->synced = f->value;
    else if (f->number == 15)
        b->suspect = f->value != 0;
    else if (f->number == 17)
        b->pending_writes = f->value;
    else if (f->number == 18)
        b->version = (uint32_t)f->value;
    else if (f->number == 19)
        b->min_version = (uint32_t)f->value;
    else if (f->number == 20)
        b->uncertainty_ms = f->value;
    else if (f->number == 21)
        b->disk_hangs = f->value != 0;
    else if (f->number == 22)
        b->read_bytes_per_s = (double)f->value;
    else if (f->number == 23)
        b->write_bytes_per_s = (double)f->value;
    else if (f->number == 24)
        b->cpu = (double)f->value / thousand;
    else if (f->number == 25)
        b->sync_ms = (double)f->value / thousand;
    else if (f->number == 30)
        b->rules_digest = f->value;
}

err_t pd_heartbeat_read(struct bytes in, struct pd_heartbeat *ret, struct err *e)
{
    struct pd_heartbeat b = { 0 };
    struct pb_field f;
    err_t rc = ERR_OK;
    while (rc == ERR_OK && pb_next(&in, &f)) {
        if (f.type == PB_VARINT)
            read_varint_field(&f, &b);
        else if (f.number == 1)
            rc = pd_store_read(f.bytes, &b.store, e);
        else if (f.number == 6)
            rc = pd_cursor_read(f.bytes, &b.cursor, e);
        else if (f.number == 12 && f.type == PB_FIXED64)
            b.hlc = f.value;
        else if (f.number == 13 && f.type == PB_BYTES &&
                 storage_starts_decode(f.bytes, &b.starts) != ERR_OK)
            rc = err_set(e, ERR_INVALID_ARGUMENT, "the start counters of the store are malformed");
    }
    if (rc == ERR_OK && (in.len != 0 || b.store.id == 0))
        rc = err_set(e, ERR_INVALID_ARGUMENT, "a heartbeat is malformed, or has no store id");
    if (b.version == 0) /* the first release does not report its version */
        b.version = b.min_version = PD_VERSION_FIRST;
    if (rc == ERR_OK)
        *ret = b;
    return rc;
}

bool pd_next_item(struct bytes *in, uint32_t number, struct bytes *ret)
{
    struct pb_field f;
    while (pb_next(in, &f))
        if (f.number == number && f.type == PB_BYTES) {
            *ret = f.bytes;
            return true;
        }
    return false;
}
