#include "decode/message.h"

#include "base/pb.h"
#include "base/test.h"
#include "fields/kvrpc.h"
#include "fields/pdpb.h"
#include "proto/pdpb.h"

TEST(pb_list_keeps_its_items_while_it_grows)
{
    struct arena arena = { 0 };
    struct buf out = { 0 };
    PbListNamespacesResponse *m = PB(ListNamespacesResponse, .status = PB(Status));
    for (uint32_t i = 0; i < 100; i++) {
        char name[8];
        snprintf(name, sizeof name, "n%u", i);
        PB_ADD(&arena, m, namespaces,
               PB_NEW(&arena, Namespace, .id = i, .name = pb_copy(&arena, BYTES(name))));
    }
    PB_ENCODE(&out, m);
    m = PB_DECODE(ListNamespacesResponse, buf_bytes(&out), &arena, NULL);
    buf_free(&out);
    CHECK_EQ(pb_status(m->status, NULL), ERR_OK);
    CHECK_EQ(m->n_namespaces, 100);
    for (uint32_t i = 0; i < 100; i++)
        CHECK_EQ(m->namespaces[i]->id, i);
    CHECK_BYTES(from_pb(m->namespaces[64]->name), BYTES("n64"));
    CHECK(from_pb(m->namespaces[64]->mode).data != NULL);
    arena_free(&arena);
}

TEST(pb_decode_accepts_a_new_field_in_every_item_from_a_store)
{
    struct arena arena = { 0 };
    struct buf in = { 0 }, item = { 0 };
    struct err e = { 0 };
    pb_append_u64(&item, 99, 1);
    for (unsigned i = 0; i <= DECODE_ITEMS_MAX; i++)
        pb_append_item(&in, PB_USERS_USERS, buf_bytes(&item));
    CHECK(PB_DECODE(Users, buf_bytes(&in), &arena, &e) != NULL);
    CHECK(PB_DECODE_REQUEST(Users, buf_bytes(&in), &arena, &e) == NULL);
    CHECK_EQ(e.code, ERR_TOO_LARGE);
    buf_free(&in), buf_free(&item);
    arena_free(&arena);
}

TEST(pb_decode_refuses_a_number_that_its_field_cannot_hold)
{
    struct arena arena = { 0 };
    struct buf in = { 0 };
    struct err e = { 0 };
    pb_append_u64(&in, PB_GET_TSO_REQUEST_COUNT, UINT32_MAX);
    CHECK_EQ(PB_DECODE(GetTsoRequest, buf_bytes(&in), &arena, &e)->count, UINT32_MAX);
    pb_append_u64(&in, PB_GET_TSO_REQUEST_COUNT, UINT32_MAX + 2ull);
    CHECK(PB_DECODE(GetTsoRequest, buf_bytes(&in), &arena, &e) == NULL);
    CHECK_CONTAINS(e.msg, "GetTsoRequest.count: its value is cut off, or too large");
    buf_free(&in);
    arena_free(&arena);
}

TEST(pb_status_is_internal_if_missing_or_unknown)
{
    struct err e = { 0 };
    CHECK_EQ(pb_status(NULL, &e), ERR_INTERNAL);
    CHECK_EQ(pb_status(PB(Status, .code = 1000), &e), ERR_INTERNAL);
    CHECK_EQ(pb_status(PB(Status, .code = ERR_NOT_FOUND, .message = PB_TEXT("gone")), &e),
             ERR_NOT_FOUND);
    CHECK_STR(e.msg, "gone");
}

TEST_MAIN()
