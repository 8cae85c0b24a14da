#include "assert/assertion_row.h"
#include "base/test.h"

static struct bytes key_bytes(const struct assertion_row_key *key)
{
    return bytes_from(key->data, key->len);
}

/* Stored data depends on these numbers, so they must never change. They were computed with Python's hashlib and the
 * jump hash from its paper. */
TEST(assertion_row_buckets_never_change)
{
    CHECK_EQ(slots_find((struct slots){ .buckets = 64 }, BYTES("sensor:7")), 4);
    CHECK_EQ(slots_find((struct slots){ .buckets = 65535 }, BYTES("sensor:7")), 51593);
    CHECK_EQ(slots_find((struct slots){ .buckets = 1 }, BYTES("x")), 0);
}

/* 100,000 subjects must spread evenly. For a uniform hash, chi-square with 63 degrees of freedom is below 103.4
 * in 99.9 % of cases. */
TEST(assertion_row_buckets_have_even_loads)
{
    enum { SUBJECTS = 100000, BUCKETS = 64 };
    unsigned loads[BUCKETS] = { 0 };
    double chi = 0, mean = (double)SUBJECTS / BUCKETS;
    char subject[32];
    for (int i = 0; i < SUBJECTS; i++) {
        snprintf(subject, sizeof subject, "subject-%d", i);
        loads[slots_find((struct slots){ .buckets = BUCKETS }, BYTES(subject))]++;
    }
    for (int i = 0; i < BUCKETS; i++)
        chi += (loads[i] - mean) * (loads[i] - mean) / mean;
    CHECK(chi < 103.4);
}

/* When a bucket is added, only the subjects that go to it change their bucket. */
TEST(assertion_row_new_bucket_moves_only_its_own_subjects)
{
    enum { SUBJECTS = 100000 };
    unsigned moved = 0;
    char subject[32];
    for (int i = 0; i < SUBJECTS; i++) {
        snprintf(subject, sizeof subject, "subject-%d", i);
        uint16_t before = slots_find((struct slots){ .buckets = 10 }, BYTES(subject));
        uint16_t after = slots_find((struct slots){ .buckets = 11 }, BYTES(subject));
        CHECK(after == before || after == 10);
        moved += after != before;
    }
    CHECK(moved <= SUBJECTS / 11 + SUBJECTS / 100);
}

TEST(assertion_row_index_sorts_by_time)
{
    struct assertion a = { .subject = BYTES("s"), .predicate = BYTES("p") };
    struct assertion_id id = { { 1, 0xff } }, other = { { 1, 2 } }, got;
    struct assertion_row_key early, late, from;
    uint64_t stamp;
    for (int i = 0; i < ASSERTION_INDEXES; i++) {
        enum assertion_index index = (enum assertion_index)i;
        assertion_row_index(index, /* bucket */ 3, &a, /* stamp */ 100, &id, &early);
        assertion_row_index(index, /* bucket */ 3, &a, /* stamp */ 101, &other, &late);
        CHECK(bytes_compare(key_bytes(&late), key_bytes(&early)) < 0);
        CHECK(assertion_row_take_index_key(index, key_bytes(&early), &stamp, &got));
        CHECK_EQ(stamp, 100);
        CHECK(memcmp(&got, &id, sizeof id) == 0);
        /* a scan from stamp 100 skips `late`, and finds `early` */
        assertion_row_prefix(index, 3, BYTES(index == ASSERTION_BY_PREDICATE ? "p" : "s"), &from);
        CHECK(bytes_starts_with(key_bytes(&early), key_bytes(&from)));
        assertion_row_append_stamp(100, &from);
        CHECK(bytes_compare(key_bytes(&late), key_bytes(&from)) < 0);
        CHECK(bytes_compare(key_bytes(&from), key_bytes(&early)) < 0);
    }
}

/* Returns the chi-square statistic of many subjects over the buckets. For a uniform hash its mean is `buckets` - 1. */
static double chi_square(uint32_t buckets)
{
    enum { SUBJECTS = 100000 };
    static const char *const forms[] = { "urn:sensor:%u", "user%u@example.org", "order/2026-%u",
                                         "https://example.org/items/%u", "%08x" };
    uint32_t *counts = calloc(buckets, sizeof *counts);
    double sum = 0, expected = (double)SUBJECTS / buckets;
    char subject[64];
    CHECK(counts != NULL);
    for (unsigned i = 0; i < SUBJECTS; i++) {
        snprintf(subject, sizeof subject, forms[i % 5], i / 5);
        counts[slots_find((struct slots){ .buckets = buckets }, BYTES(subject))]++;
    }
    for (uint32_t b = 0; b < buckets; b++)
        sum += (counts[b] - expected) * (counts[b] - expected) / expected;
    free(counts);
    return sum;
}

/* The limits are those of a chi-square test: a uniform hash exceeds each with a probability of about 0.1 %. */
TEST(assertion_row_buckets_have_equal_shares_of_similar_subjects)
{
    CHECK(chi_square(8) < 24.3);
    CHECK(chi_square(64) < 103.4);
    CHECK(chi_square(1000) < 1143.9);
}

/* A search for the subject "a" must not find the subject "a:b". */
TEST(d71_assertion_subjects_are_not_prefixes_of_others)
{
    struct assertion longer = { .subject = BYTES("a:b"), .predicate = BYTES("p") };
    struct assertion_id id = { { 1 } };
    struct assertion_row_key key, prefix;
    assertion_row_index(ASSERTION_BY_SUBJECT, /* bucket */ 0, &longer, /* stamp */ 5, &id, &key);
    assertion_row_prefix(ASSERTION_BY_SUBJECT, 0, BYTES("a"), &prefix);
    CHECK(!bytes_starts_with(key_bytes(&key), key_bytes(&prefix)));
}

TEST(assertion_row_refuses_other_keys)
{
    struct assertion a = { .subject = BYTES("s"), .predicate = BYTES("p") };
    struct assertion_id id = { { 1 } };
    struct assertion_row_key key;
    uint64_t stamp;
    assertion_row_index(ASSERTION_BY_SUBJECT, /* bucket */ 0, &a, /* stamp */ 5, &id, &key);
    /* a key of the other index, keys that are cut off, and the key of a versioned row */
    CHECK(!assertion_row_take_index_key(ASSERTION_BY_PREDICATE, key_bytes(&key), &stamp, &id));
    for (size_t len = 0; len < key.len; len++)
        CHECK(!assertion_row_take_index_key(ASSERTION_BY_SUBJECT, bytes_from(key.data, len), &stamp,
                                            &id));
    assertion_row_key(0, &id, &key);
    CHECK(!assertion_row_take_index_key(ASSERTION_BY_SUBJECT, key_bytes(&key), &stamp, &id));
}

TEST(assertion_row_value_has_stamp_and_record)
{
    struct buf value = { 0 };
    struct bytes record;
    uint64_t stamp;
    CHECK_EQ(assertion_row_value(0x0102, BYTES("abc"), &value), ERR_OK);
    CHECK(assertion_row_take_value(buf_bytes(&value), &stamp, &record));
    CHECK_EQ(stamp, 0x0102);
    CHECK_BYTES(record, BYTES("abc"));
    CHECK(!assertion_row_take_value(bytes_from(value.data, 7), &stamp, &record));
    buf_free(&value);
}

TEST_MAIN()
