#include "decode/bridge.h"

#include "base/must.h"
#include "base/test.h"
#include "proto/all.h"
#include "proto/assertpb.h"
#include "proto/txnpb.h"

/* Makes a message from JSON, encodes and decodes it, and checks the JSON of the result, or the error. */
static void check_trip(const ProtobufCMessageDescriptor *type, const char *json, const char *wanted)
{
    struct arena arena = { 0 };
    struct buf wire = { 0 }, text = { 0 };
    struct value *given, back = { 0 };
    struct err e = { 0 };
    CHECK_OK(value_from_json(BYTES(json), &given, &e), e);
    if (bridge_encode(type, given, &wire, &e) == ERR_OK) {
        bridge_to_value(pb_decode(type, buf_bytes(&wire), 0, PB_ITEMS_MAX, &arena, NULL), &back);
        must(value_to_json(&back, /* pretty */ false, &text));
    }
    must_append(&text, bytes_from(e.msg, strlen(e.msg) + 1));
    CHECK_CONTAINS((const char *)text.data, wanted);
    value_free(given);
    value_put_nil(&back);
    buf_free(&wire);
    buf_free(&text);
    arena_free(&arena);
}
#define TRIP(Name, json, wanted) check_trip(&Pb##Name##_descriptor, json, wanted)

TEST(bridge_knows_the_types_of_all_fields)
{
    for (size_t i = 0; i < proto_all_count; i++)
        check_trip(proto_all[i], "{}", "{");
}

TEST(bridge_gives_defaults_and_ignores_other_keys)
{
    TRIP(RawGetResponse, "{\"who\":1}", "{\"found\":false,\"value\":\"\",\"hlc\":0}");
    TRIP(Response, "{\"status\":[]}", "{\"status\":{\"code\":0,\"message\":\"\"}}");
}

TEST(bridge_keeps_the_extremes_of_numbers)
{
    TRIP(TxnWrite, "{\"kind\":4294967295}", "\"kind\":4294967295");
    TRIP(TxnWrite, "{\"delta\":\"-9223372036854775808\"}", "\"-9223372036854775808\"");
    TRIP(TxnCheck, "{\"version\":\"18446744073709551615\"}", "\"18446744073709551615\"");
    TRIP(Context, "{\"seq\":9007199254740993}", "\"seq\":\"9007199254740993\"");
}

TEST(bridge_tells_a_zero_in_a_oneof_from_its_absence)
{
    TRIP(TxnWrite, "{\"ttl_ms\":0}", "\"value\":\"\",\"ttl_ms\":0,");
    TRIP(TxnWrite, "{}", "\"value\":\"\",\"lease_key\"");
    TRIP(Region, "{\"end_key\":\"a\",\"unbounded\":true}", "\"start_key\":\"\",\"unbounded\":true");
}

TEST(bridge_converts_lists)
{
    TRIP(QueryAssertionsResponse, "{\"missing\":[1,0,3,4,5]}", "\"missing\":[1,0,3,4,5]");
    TRIP(QueryAssertionsRequest, "{\"ids\":[\"a\",\"\",\"c\"]}", "\"ids\":[\"a\",\"\",\"c\"]");
    TRIP(Region, "{\"peers\":[{},{\"id\":2}]}", "0},{\"id\":2,\"store_id\":0,\"role\":0}]");
}

TEST(bridge_refuses_what_does_not_fit)
{
    TRIP(TxnWrite, "{\"kind\":4294967296}", "kind must be");
    TRIP(TxnWrite, "{\"ttl_ms\":-1}", "ttl_ms must be");
    TRIP(TxnWrite, "{\"ttl_ms\":0.5}", "ttl_ms must be");
    TRIP(TxnWrite, "{\"ttl_ms\":1e17}", "ttl_ms must be");
    TRIP(TxnWrite, "{\"delta\":\"9223372036854775808\"}", "delta must be");
    TRIP(TxnWrite, "{\"keep_expiry\":1}", "keep_expiry must be");
    TRIP(TxnRequest, "{\"writes\":{}}", "writes must be a list");
    TRIP(TxnRequest, "{\"writes\":[[1]]}", "writes must be a table");
    TRIP(TxnRequest, "{\"writes\":[{\"key\":1},{}]}", "key must be a text");
}

TEST_MAIN()
