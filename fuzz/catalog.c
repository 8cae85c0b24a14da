/* Encodings of the route catalog. The first byte of the input chooses what the rest is: (0) a route, (1) a metadata
 * record or the key of a route, (2) a delta, (3) a snapshot. If it can be decoded, encoding it again must give the same
 * bytes. */
#include "catalog/catalog.h"
#include "fuzz.h"

/* How much memory the decoder of a delta may use, in bytes per byte of input. That is generous: a row change takes 40
 * bytes in memory and 5 in the input, which is 8 per byte. */
enum { MEMORY_PER_BYTE = 64 };

/* Checks that encoding the decoded input again has given the same bytes. */
static void check_same(const struct buf *again, struct bytes in)
{
    FUZZ_CHECK(bytes_equal(buf_bytes(again), in));
}

static void fuzz_route(struct bytes in)
{
    struct route r = { 0 };
    struct err e = { 0 };
    struct buf again = { 0 };
    if (route_decode(in, &r, &e) != ERR_OK) {
        FUZZ_CHECK(e.msg[0] != '\0' && r.id == 0);
        return;
    }
    /* The keys of the route point into the input: nothing was allocated. */
    FUZZ_CHECK(r.start.data >= in.data && r.start.data + r.start.len <= in.data + in.len);
    FUZZ_CHECK(r.end_unbounded || r.end.data + r.end.len == in.data + in.len);
    FUZZ_CHECK(route_check(&r, &e) == ERR_OK);
    FUZZ_CHECK(r.end_unbounded || bytes_compare(r.start, r.end) < 0);
    FUZZ_CHECK(route_encoded_size(&r) == in.len);
    FUZZ_CHECK(route_encode(&r, &again, &e) == ERR_OK);
    check_same(&again, in);
    buf_free(&again);
}

/* Decodes the input as each metadata record of the catalog (version, next route id, identity), and as the key of a
 * route. */
static void fuzz_records(struct bytes in)
{
    uint8_t number[RECORD_NUMBER_SIZE], encoded[RECORD_IDENTITY_SIZE], key[RECORD_ROUTE_KEY_SIZE];
    struct catalog_identity identity;
    uint64_t u;
    if (record_version_decode(in, &u, NULL) == ERR_OK) {
        record_version_encode(u, number);
        FUZZ_CHECK(bytes_equal(bytes_from(number, sizeof number), in));
        /* the record of the next route id has the same encoding, but must not be 0 */
        FUZZ_CHECK((record_next_route_id_decode(in, &u, NULL) == ERR_OK) == (u != 0));
    }
    if (record_identity_decode(in, &identity, NULL) == ERR_OK) {
        record_identity_encode(&identity, encoded);
        FUZZ_CHECK(bytes_equal(bytes_from(encoded, sizeof encoded), in));
    }
    if (record_route_id_from_key(in, &u)) {
        record_route_key(u, key);
        FUZZ_CHECK(record_is_route_key(in) && bytes_equal(bytes_from(key, sizeof key), in));
    }
}

static void fuzz_delta(struct bytes in)
{
    struct arena arena;
    struct catalog_delta d;
    struct err e = { 0 };
    struct buf again = { 0 };
    arena_init(&arena, 64 + MEMORY_PER_BYTE * in.len, NULL, 0);
    err_t rc = catalog_delta_decode(in, &arena, &d, &e);
    FUZZ_CHECK(!arena.refused); /* the decoder has stayed within the memory limit */
    FUZZ_CHECK(rc == ERR_OK || e.msg[0] != '\0');
    if (rc == ERR_OK) {
        FUZZ_CHECK(catalog_delta_encode(&d, &again, &e) == ERR_OK);
        check_same(&again, in);
    }
    buf_free(&again);
    arena_free(&arena);
}

static void fuzz_snapshot(struct bytes in)
{
    struct catalog_snapshot s;
    struct err e = { 0 };
    struct buf again = { 0 };
    if (catalog_snapshot_decode(in, &s, &e) != ERR_OK) {
        FUZZ_CHECK(e.msg[0] != '\0');
        return;
    }
    FUZZ_CHECK(catalog_snapshot_encode(&s, &again, &e) == ERR_OK);
    check_same(&again, in);
    buf_free(&again);
    catalog_snapshot_free(&s);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    static void (*const targets[])(struct bytes) = { fuzz_route, fuzz_records, fuzz_delta,
                                                     fuzz_snapshot };
    if (len == 0)
        return 0;
    struct bytes exact = fuzz_copy(bytes_from(data + 1, len - 1));
    targets[data[0] % (sizeof targets / sizeof targets[0])](exact);
    free((void *)(uintptr_t)exact.data);
    return 0;
}
