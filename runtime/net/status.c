#include "net/status.h"

#include <assert.h>

#include "base/pb.h"
#include "fields/kvrpc.h"

enum { MESSAGE_MAX = 4096 };

/* Decodes a Conflict (proto/kvrpc.proto) into the fields of `s`. */
static err_t read_conflict(struct bytes in, struct net_status *s)
{
    struct pb_field f;
    s->has_conflict = true;
    while (pb_next(&in, &f)) {
        if (f.number == PB_CONFLICT_CURRENT_VERSION && f.type == PB_VARINT)
            s->current_version = f.value;
        else if (f.number == PB_CONFLICT_ABSENT && f.type == PB_VARINT)
            s->absent = f.value != 0;
        else if (f.number == PB_CONFLICT_CURRENT_VALUE && f.type == PB_BYTES)
            s->current_value = f.bytes;
        else if (f.number == PB_CONFLICT_HAS_VALUE && f.type == PB_VARINT)
            s->has_value = f.value != 0;
    }
    return in.len == 0 ? ERR_OK : ERR_CORRUPTION;
}

/* Decodes a NotLeader (proto/kvrpc.proto) into the fields of `s`. */
static err_t read_leader(struct bytes in, struct net_status *s)
{
    struct pb_field f;
    s->has_leader = true;
    while (pb_next(&in, &f)) {
        if (f.number == PB_NOT_LEADER_REGION_ID && f.type == PB_VARINT)
            s->region_id = f.value;
        else if (f.number == PB_NOT_LEADER_LEADER_STORE && f.type == PB_VARINT)
            s->leader_store = f.value;
        else if (f.number == PB_NOT_LEADER_LEADER_ADDRESS && f.type == PB_BYTES)
            s->leader_address = f.bytes;
    }
    return in.len == 0 ? ERR_OK : ERR_CORRUPTION;
}

err_t net_status_read(struct bytes in, struct net_status *ret)
{
    struct net_status s = { 0 };
    struct pb_field f;
    while (pb_next(&in, &f)) {
        if (f.number == PB_STATUS_CODE && f.type == PB_VARINT) {
            /* an unknown code, such as one of a later version, is read as INTERNAL */
            bool known = f.value < ERR_SHORT && err_is_wire((unsigned)f.value);
            s.number = f.value;
            s.code = known ? (err_t)f.value : ERR_INTERNAL;
        } else if (f.number == PB_STATUS_MESSAGE && f.type == PB_BYTES) {
            s.message = f.bytes;
        } else if (f.number == PB_STATUS_CONFLICT && f.type == PB_BYTES) {
            if (s.has_conflict || read_conflict(f.bytes, &s) != ERR_OK)
                /* A second Conflict is an error too, because decoders disagree on which of the two to use. */
                return ERR_CORRUPTION;
        } else if (f.number == PB_STATUS_BACKOFF_MS && f.type == PB_VARINT) {
            s.backoff_ms = f.value > UINT32_MAX ? UINT32_MAX : (uint32_t)f.value;
        } else if (f.number == PB_STATUS_NOT_LEADER && f.type == PB_BYTES) {
            if (s.has_leader || read_leader(f.bytes, &s) != ERR_OK)
                return ERR_CORRUPTION;
        } else if (f.number == PB_STATUS_EPOCH_NOT_MATCH && f.type == PB_BYTES) {
            s.epoch_not_match = f.bytes;
        }
    }
    if (in.len != 0)
        return ERR_CORRUPTION;
    *ret = s;
    return ERR_OK;
}

struct net_status net_status_of(struct bytes response)
{
    struct net_status status = { .code = ERR_INTERNAL };
    struct pb_field f;
    while (pb_next(&response, &f))
        if (f.number == PB_RESPONSE_STATUS && f.type == PB_BYTES &&
            net_status_read(f.bytes, &status) == ERR_OK)
            break;
    return status;
}

err_t net_status_append(struct buf *out, err_t code, const char *message, uint32_t backoff_ms)
{
    struct bytes text = message != NULL ? BYTES(message) : (struct bytes){ 0 };
    if (text.len > MESSAGE_MAX)
        text.len = MESSAGE_MAX;
    err_t wire = err_to_wire(code);
    size_t size = pb_u64_size(PB_STATUS_CODE, wire) + pb_bytes_size(PB_STATUS_MESSAGE, text.len) +
                  pb_u64_size(PB_STATUS_BACKOFF_MS, backoff_ms);
    uint8_t *begin = buf_reserve(out, pb_head_size(PB_RESPONSE_STATUS, size) + size), *at = begin;
    if (at == NULL)
        return ERR_NOMEM;
    pb_put_head(&at, PB_RESPONSE_STATUS, size);
    pb_put_u64(&at, PB_STATUS_CODE, wire);
    pb_put_bytes(&at, PB_STATUS_MESSAGE, text);
    pb_put_u64(&at, PB_STATUS_BACKOFF_MS, backoff_ms);
    assert((size_t)(at - begin) == pb_head_size(PB_RESPONSE_STATUS, size) + size);
    out->len += (size_t)(at - begin);
    return ERR_OK;
}
