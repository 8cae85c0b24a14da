/* Tests what the store guarantees to callers of its blocking functions, on a simulated disk. All keys are in
 * namespace 1. */
#include "testing/fixture.h"

#include "store_int.h"

/* The shortest use of a store without a node: create it, put a raw key, a CAS that succeeds, and a CAS that fails
 * because of the version. */
TEST(four_steps_on_a_fresh_directory)
{
    struct err e = { 0 };
    struct storage_result result;
    struct fixture fixture = fixture_ready(1);
    CHECK_OK(storage_put_raw(fixture.store, 1, BYTES("k1"), BYTES("v1"), &e), e);
    CHECK_OK(storage_cas(fixture.store, 1, BYTES("k1"), /* expected */ 0, BYTES("v"),
                         /* want_current */ false, &result, &e),
             e);
    CHECK_EQ(result.version, 1);
    CHECK_EQ(storage_cas(fixture.store, 1, BYTES("k1"), /* expected */ 0, BYTES("w"),
                         /* want_current */ true, &result, &e),
             ERR_CONFLICT);
    CHECK_EQ(result.version, 1);
    CHECK_BYTES(buf_bytes(&result.value), BYTES("v"));
    storage_result_free(&result);

    /* In the engine, the row's key is the namespace and "k1". Its value is version 1 in 8 bytes, and "v" (0x76). */
    struct buf row = { 0 };
    CHECK_OK(engine_mem.get(fixture.store->engine, ENGINE_CAS, bytes_from("\0\0\0\1k1", 6),
                            ENGINE_READ_DISK, &row, &e),
             e);
    struct buf want = test_hex("000000000000000176");
    CHECK_BYTES(buf_bytes(&row), buf_bytes(&want));
    buf_free(&row);
    buf_free(&want);
    fixture_expect(&fixture, "k1", "v1"); /* the raw key is independent of the versioned one */
    fixture_free(&fixture);
}

static struct digest digest_of_store(const struct fixture *fixture)
{
    struct err e = { 0 };
    struct digest ret = { { 0 } };
    CHECK_OK(storage_digest(fixture->store, &ret, &e), e);
    return ret;
}

/* Two stores that have applied the same entries have the same digest, even if one of them was killed and has replayed
 * its log. Stores whose rows differ have different digests. */
TEST(digest_covers_exactly_the_data_that_replicas_share)
{
    struct fixture a = fixture_ready(3), b = fixture_ready(4);
    struct err e = { 0 };
    struct storage_result result;
    struct digest before = digest_of_store(&a), of_a, of_b;
    for (struct fixture *fixture = &a; fixture != NULL; fixture = fixture == &a ? &b : NULL) {
        fixture_put(fixture, "k", "v");
        CHECK_OK(storage_cas(fixture->store, 1, BYTES("k"), /* expected */ 0, BYTES("v"),
                             /* want_current */ false, &result, &e),
                 e);
    }
    fixture_crash(&b, SIM_CRASH_KILL);
    fixture_reopen(&b); /* its log was replayed */
    of_a = digest_of_store(&a);
    of_b = digest_of_store(&b);
    CHECK(digest_equal(&of_a, &of_b) && !digest_equal(&of_a, &before));
    fixture_put(&a, "k", "w");
    CHECK_OK(storage_cas(b.store, 1, BYTES("k"), /* expected */ 1, BYTES("w"),
                         /* want_current */ false, &result, &e),
             e);
    of_a = digest_of_store(&a);
    of_b = digest_of_store(&b);
    /* both stores have written "w" to "k", but `a` to the raw key and `b` to the versioned one */
    CHECK(!digest_equal(&of_a, &of_b));
    fixture_free(&a);
    fixture_free(&b);
}

TEST(writes_survive_a_clean_stop_a_kill_and_a_power_cut)
{
    struct fixture fixture = fixture_ready(2);
    struct err e = { 0 };
    struct storage_result result;
    fixture_put(&fixture, "stopped", "1");
    storage_close(fixture.store);
    fixture_reopen(&fixture);
    CHECK_EQ(fixture.replayed, 0); /* because the close has flushed the engine */
    /* the close has written the mark of a clean stop */
    CHECK_EQ(storage_local(fixture.store, STORAGE_LOCAL_CLEAN).len, 8);
    fixture_put(&fixture, "killed", "2");
    CHECK_OK(storage_cas(fixture.store, 1, BYTES("c"), /* expected */ 0, BYTES("x"),
                         /* want_current */ false, &result, &e),
             e);
    fixture_crash(&fixture, SIM_CRASH_KILL);
    fixture_reopen(&fixture);
    CHECK_EQ(fixture.replayed, 2);
    /* after a kill there is no mark of a clean stop */
    CHECK_EQ(storage_local(fixture.store, STORAGE_LOCAL_CLEAN).len, 0);
    fixture_put(&fixture, "cut", "3");
    fixture_crash(&fixture, SIM_CRASH_LOSE);
    fixture_reopen(&fixture);
    fixture_expect(&fixture, "stopped", "1");
    fixture_expect(&fixture, "killed", "2");
    fixture_expect(&fixture, "cut", "3");
    uint64_t version = 0;
    struct buf value = { 0 };
    CHECK_OK(storage_get_cas(fixture.store, 1, BYTES("c"), &version, &value, &e), e);
    CHECK_EQ(version, 1);
    CHECK_BYTES(buf_bytes(&value), BYTES("x"));
    buf_free(&value);
    fixture_free(&fixture);
}

TEST_MAIN()
