/* Keys and small records, byte for byte, and the texts of errors. */
#include "testing/catalog_fixture.h"

TEST(next_route_id_key)
{
    CHECK_BYTES(record_next_route_id_key(), BYTES("!dist|meta|next_route_id"));
}

TEST(version_key)
{
    CHECK_BYTES(record_version_key(), BYTES("!dist|meta|version"));
}

TEST(route_key_golden_and_in_the_order_of_ids)
{
    struct buf want = test_hex("21646973747c726f7574657c000000000000000b");
    uint8_t key[RECORD_ROUTE_KEY_SIZE], before[RECORD_ROUTE_KEY_SIZE];
    record_route_key(11, key);
    CHECK_BYTES(bytes_from(key, sizeof key), buf_bytes(&want));
    buf_free(&want);
    const uint64_t ids[] = { 0, 1, 255, 256, 65535, 1ull << 32, 1ull << 63, UINT64_MAX };
    for (unsigned i = 1; i < COUNT_OF(ids); i++) {
        record_route_key(ids[i - 1], before);
        record_route_key(ids[i], key);
        CHECK(memcmp(before, key, sizeof key) < 0);
    }
    CHECK(bytes_compare(bytes_from(key, sizeof key), record_route_prefix_end()) < 0);
    CHECK(bytes_starts_with(bytes_from(key, sizeof key), record_route_prefix()));
}

TEST(route_id_from_key_requires_the_prefix_and_8_bytes)
{
    uint8_t key[RECORD_ROUTE_KEY_SIZE + 1] = { 0 };
    uint64_t id = 5;
    record_route_key(0x0102030405060708, key);
    CHECK(record_route_id_from_key(bytes_from(key, RECORD_ROUTE_KEY_SIZE), &id));
    CHECK(id == 0x0102030405060708);
    id = 5;
    CHECK(!record_route_id_from_key(bytes_from(key, RECORD_ROUTE_KEY_SIZE + 1), &id));
    for (size_t n = 0; n < RECORD_ROUTE_KEY_SIZE; n++)
        CHECK(!record_route_id_from_key(bytes_from(key, n), &id));
    key[3] = 'X'; /* damages the prefix */
    CHECK(!record_route_id_from_key(bytes_from(key, RECORD_ROUTE_KEY_SIZE), &id));
    CHECK_EQ(id, 5);
}

TEST(is_route_key_checks_only_the_prefix)
{
    CHECK(record_is_route_key(BYTES("!dist|route|")));
    CHECK(record_is_route_key(BYTES("!dist|route|anything at all")));
    CHECK(!record_is_route_key(BYTES("!dist|route")));
    CHECK(!record_is_route_key(BYTES("!dist|meta|version")));
    CHECK(!record_is_route_key(BYTES("")));
}

TEST(version_record_golden)
{
    struct buf want = test_hex("01000000000000002a");
    uint8_t record[RECORD_NUMBER_SIZE];
    uint64_t version = 0;
    record_version_encode(42, record);
    CHECK_BYTES(bytes_from(record, sizeof record), buf_bytes(&want));
    CHECK_EQ(record_version_decode(buf_bytes(&want), &version, NULL), ERR_OK);
    CHECK_EQ(version, 42);
    buf_free(&want);
}

TEST(next_route_id_record_golden)
{
    struct buf want = test_hex("01000000000000004d");
    uint8_t record[RECORD_NUMBER_SIZE];
    uint64_t id = 0;
    record_next_route_id_encode(77, record);
    CHECK_BYTES(bytes_from(record, sizeof record), buf_bytes(&want));
    CHECK_EQ(record_next_route_id_decode(buf_bytes(&want), &id, NULL), ERR_OK);
    CHECK_EQ(id, 77);
    buf_free(&want);
}

/* Decodes a value as a version and as a next route id, and checks the two result codes. */
static void check_number(const char *hex, err_t version_rc, err_t id_rc)
{
    struct buf in = test_hex(hex);
    uint64_t out = 5;
    struct err e = { 0 };
    CHECK_EQ(record_version_decode(buf_bytes(&in), &out, &e), version_rc);
    if (version_rc != ERR_OK)
        CHECK_CONTAINS(e.msg, "catalog version record is invalid");
    out = 5;
    CHECK_EQ(record_next_route_id_decode(buf_bytes(&in), &out, &e), id_rc);
    CHECK_CONTAINS(e.msg, "catalog next route id record is invalid");
    CHECK_EQ(out, 5);
    buf_free(&in);
}

TEST(malformed_numbers_are_refused)
{
    const err_t bad_version = ERR_CATALOG_INVALID_VERSION_RECORD,
                bad_id = ERR_CATALOG_INVALID_NEXT_ROUTE_ID;
    check_number("", bad_version, bad_id);
    check_number("01", bad_version, bad_id);
    check_number("010000000000000001"
                 "00",
                 bad_version, bad_id);                       /* a byte too many */
    check_number("0100000000000001", bad_version, bad_id);   /* a byte too few */
    check_number("020000000000000001", bad_version, bad_id); /* an unknown codec */
    check_number("000000000000000001", bad_version, bad_id);
    check_number("010000000000000000", ERR_OK, bad_id); /* 0 is valid only as a version */
}

TEST(record_identity_round_trip_and_damage)
{
    struct catalog_identity identity = { .version = 9,
                                         .incarnation = { { 1, 2, 3 } },
                                         .hash = { { 4, 5 } } };
    struct catalog_identity back = { 0 };
    uint8_t record[RECORD_IDENTITY_SIZE + 1] = { 0 };
    struct err e = { 0 };
    record_identity_encode(&identity, record);
    CHECK_OK(record_identity_decode(bytes_from(record, RECORD_IDENTITY_SIZE), &back, &e), e);
    CHECK(memcmp(&identity, &back, sizeof identity) == 0);
    for (size_t n = 0; n < RECORD_IDENTITY_SIZE; n++)
        CHECK_EQ(record_identity_decode(bytes_from(record, n), &back, &e), ERR_CATALOG_INTEGRITY);
    CHECK_EQ(record_identity_decode(bytes_from(record, sizeof record), &back, &e),
             ERR_CATALOG_INTEGRITY);
    record[0] = 2; /* an unknown codec */
    CHECK_EQ(record_identity_decode(bytes_from(record, RECORD_IDENTITY_SIZE), &back, &e),
             ERR_CATALOG_INTEGRITY);
}

TEST(every_error_has_a_text_of_its_own)
{
    const char *texts[] = {
        "catalog store is required",
        "catalog version mismatch",
        "catalog version overflow",
        "catalog route id overflow",
        "catalog route id is required",
        "catalog group id is required",
        "catalog route id must be unique",
        "catalog route range is invalid",
        "catalog version record is invalid",
        "catalog next route id record is invalid",
        "catalog route record is invalid",
        "catalog route state is invalid",
        "catalog route key is invalid",
        "catalog route key and record route id mismatch",
        "engine snapshot version is stale",
        "engine snapshot has duplicate route id",
        "engine snapshot has overlapping routes",
        "engine snapshot has invalid route order",
        "engine is required",
    };
    /* the codes are consecutive numbers, in the order of `texts` */
    for (unsigned i = 0; i < COUNT_OF(texts); i++) {
        err_t rc = (err_t)(ERR_CATALOG_STORE_REQUIRED + i);
        struct err e = { 0 };
        CHECK_STR(catalog_error_text(rc), texts[i]);
        CHECK_EQ(catalog_error(&e, rc, "%s", ""), rc);
        CHECK_STR(e.msg, texts[i]);
        CHECK(err_is_wire(err_to_wire(rc)));
        CHECK(strcmp(err_name(rc), "UNKNOWN") != 0);
    }
    CHECK_STR(catalog_error_text(ERR_IO), "");
}

TEST_MAIN()
