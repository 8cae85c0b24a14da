#include "pd/response.h"

#include "base/pb.h"
#include "codec.h"

static_assert(PD_RESPONSE_OPERATOR == PB_STORE_HEARTBEAT_RESPONSE_ORDERS &&
                  PD_RESPONSE_STORE == PB_STORE_HEARTBEAT_RESPONSE_STORES &&
                  PD_RESPONSE_LOCATION == PB_STORE_HEARTBEAT_RESPONSE_PLACES,
              "as in pdpb.proto");

void pd_response_put(struct buf *out, const struct pd_response *r)
{
    PbFollowCursor cursor = pd_cursor_to_message(&r->cursor);
    PB_ENCODE(out, PB(StoreHeartbeatResponse, .term = r->term, .cursor = &cursor, .more = r->more,
                      .hlc = r->hlc, .version = r->version, .require_version = r->require_version,
                      .keep_changes_after = r->keep_changes_after,
                      .policy_error = to_pb(r->policy_error)));
}

static bool is_in_head(uint32_t number)
{
    return number == PB_STORE_HEARTBEAT_RESPONSE_TERM ||
           number == PB_STORE_HEARTBEAT_RESPONSE_CURSOR ||
           number == PB_STORE_HEARTBEAT_RESPONSE_MORE ||
           number == PB_STORE_HEARTBEAT_RESPONSE_HLC ||
           number == PB_STORE_HEARTBEAT_RESPONSE_VERSION ||
           number == PB_STORE_HEARTBEAT_RESPONSE_KEEP_CHANGES_AFTER ||
           number == PB_STORE_HEARTBEAT_RESPONSE_REQUIRE_VERSION;
}

err_t pd_response_read(struct bytes in, struct pd_response *ret, struct err *e)
{
    struct arena arena = PD_ARENA;
    struct buf head = { 0 };
    struct pd_cursor cursor;
    const PbStoreHeartbeatResponse *m =
        pd_codec_select(in, is_in_head, &head)
            ? PB_DECODE(StoreHeartbeatResponse, buf_bytes(&head), &arena, NULL)
            : NULL;
    bool good = m != NULL && m->term != 0 && pd_cursor_from_message(m->cursor, &cursor);
    if (good)
        *ret = (struct pd_response){ .term = m->term,
                                     .cursor = cursor,
                                     .hlc = m->hlc,
                                     .more = m->more,
                                     .version = m->version,
                                     .require_version = m->require_version,
                                     .keep_changes_after = m->keep_changes_after,
                                     .policy_error = pd_codec_borrow(
                                         in, PB_STORE_HEARTBEAT_RESPONSE_POLICY_ERROR) };
    buf_free(&head);
    arena_free(&arena);
    return good ? ERR_OK
                : err_set(e, ERR_INVALID_ARGUMENT, "the response to a heartbeat is malformed");
}

void pd_response_put_location(struct buf *out, struct bytes region, uint64_t leader_store)
{
    pb_append_head(out, PD_RESPONSE_LOCATION,
                   pb_item_size(PB_REGION_PLACE_REGION, region.len) +
                       pb_u64_size(PB_REGION_PLACE_LEADER_STORE, leader_store));
    pb_append_item(out, PB_REGION_PLACE_REGION, region);
    pb_append_u64(out, PB_REGION_PLACE_LEADER_STORE, leader_store);
}

err_t pd_response_read_location(struct bytes in, struct bytes *region, uint64_t *leader_store,
                                struct err *e)
{
    struct pb_field f;
    *region = (struct bytes){ 0 };
    *leader_store = 0;
    while (pb_next(&in, &f)) {
        if (f.number == PB_REGION_PLACE_REGION)
            *region = f.bytes;
        else if (f.number == PB_REGION_PLACE_LEADER_STORE)
            *leader_store = f.value;
    }
    if (in.len != 0 || region->len == 0)
        return err_set(e, ERR_INVALID_ARGUMENT, "the location of a region is malformed");
    return ERR_OK;
}
