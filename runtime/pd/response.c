#include "pd/response.h"

#include "base/pb.h"

void pd_response_put(struct buf *out, const struct pd_response *response)
{
    pb_append_u64(out, 2, response->term);
    pd_cursor_put(out, 3, &response->cursor);
    pb_append_u64(out, 4, response->more);
    pb_append_fixed64(out, 11, response->hlc);
    pb_append_u64(out, 13, response->version);
    pb_append_u64(out, 14, response->require_version);
    pb_append_bytes(out, 17, response->policy_error);
}

err_t pd_response_read(struct bytes in, struct pd_response *ret, struct err *e)
{
    struct pd_response response = { 0 };
    struct pb_field f;
    err_t rc = ERR_OK;
    while (rc == ERR_OK && pb_next(&in, &f)) {
        if (f.number == 2 && f.type == PB_VARINT)
            response.term = f.value;
        else if (f.number == 3 && f.type == PB_BYTES)
            rc = pd_cursor_read(f.bytes, &response.cursor, e);
        else if (f.number == 4 && f.type == PB_VARINT)
            response.more = f.value != 0;
        else if (f.number == 11 && f.type == PB_FIXED64)
            response.hlc = f.value;
        else if (f.number == 13 && f.type == PB_VARINT)
            response.version = (uint32_t)f.value;
        else if (f.number == 14 && f.type == PB_VARINT)
            response.require_version = (uint32_t)f.value;
        else if (f.number == 17 && f.type == PB_BYTES)
            response.policy_error = f.bytes;
    }
    if (rc == ERR_OK && (in.len != 0 || response.term == 0))
        rc = err_set(e, ERR_INVALID_ARGUMENT, "the response to a heartbeat is malformed");
    if (rc == ERR_OK)
        *ret = response;
    return rc;
}

void pd_response_put_part(struct buf *out, const struct pd_snapshot_part *p)
{
    pb_append_head(out, PD_RESPONSE_CATALOG_PART,
                   pb_u64_size(1, p->version) + pb_u64_size(2, p->offset) +
                       pb_u64_size(3, p->size) + pb_item_size(4, p->bytes.len));
    pb_append_u64(out, 1, p->version);
    pb_append_u64(out, 2, p->offset);
    pb_append_u64(out, 3, p->size);
    pb_append_item(out, 4, p->bytes);
}

err_t pd_response_read_part(struct bytes in, struct pd_snapshot_part *ret, struct err *e)
{
    struct pd_snapshot_part p = { 0 };
    struct pb_field f;
    while (pb_next(&in, &f)) {
        if (f.number == 4 && f.type == PB_BYTES)
            p.bytes = f.bytes;
        else if (f.number >= 1 && f.number <= 3 && f.type == PB_VARINT)
            *(f.number == 1 ? &p.version : f.number == 2 ? &p.offset : &p.size) = f.value;
    }
    if (in.len != 0 || p.version == 0 || p.bytes.len == 0 || p.offset > p.size ||
        p.bytes.len > p.size - p.offset)
        return err_set(e, ERR_INVALID_ARGUMENT, "a part of a catalog snapshot is malformed");
    *ret = p;
    return ERR_OK;
}

void pd_response_put_location(struct buf *out, struct bytes region, uint64_t leader_store)
{
    pb_append_head(out, PD_RESPONSE_LOCATION,
                   pb_item_size(1, region.len) + pb_u64_size(2, leader_store));
    pb_append_item(out, 1, region);
    pb_append_u64(out, 2, leader_store);
}

err_t pd_response_read_location(struct bytes in, struct bytes *region, uint64_t *leader_store,
                                struct err *e)
{
    struct pb_field f;
    *region = (struct bytes){ 0 };
    *leader_store = 0;
    while (pb_next(&in, &f)) {
        if (f.number == 1)
            *region = f.bytes;
        else if (f.number == 2)
            *leader_store = f.value;
    }
    if (in.len != 0 || region->len == 0)
        return err_set(e, ERR_INVALID_ARGUMENT, "the location of a region is malformed");
    return ERR_OK;
}
