#include "assert/assertion.h"
#include "base/test.h"

static struct sign_key key_of(uint8_t seed)
{
    uint8_t bytes[SIGN_SEED_SIZE];
    struct sign_key key;
    memset(bytes, seed, sizeof bytes);
    sign_key_make(&key, bytes);
    return key;
}

static struct assertion statement(const char *subject, const char *predicate, const char *object)
{
    return (struct assertion){ .valid_from_ms = ASSERTION_ANYTIME,
                               .subject = BYTES(subject),
                               .predicate = BYTES(predicate),
                               .object = BYTES(object),
                               .payload = BYTES(""),
                               .supersedes = BYTES("") };
}

/* Returns a record with something in every part. The caller frees it. */
static struct buf full_record(void)
{
    static uint8_t ids[2 * ASSERTION_ID_SIZE];
    struct sign_key key = key_of(1);
    struct assertion a = statement("sensor:7/a", "temperature", "21.5");
    struct buf record = { 0 };
    /* two superseded ids, which ascend in their last byte */
    memset(ids, 5, sizeof ids);
    ids[0] = ids[ASSERTION_ID_SIZE] = ASSERTION_ID_BLAKE2B;
    ids[sizeof ids - 1] = 6;
    a.valid_from_ms = -86400000;
    a.payload = bytes_from("\0\xff", 2);
    a.supersedes = bytes_from(ids, sizeof ids);
    CHECK_EQ(assertion_sign(&a, &key, &record), ASSERTION_NONE);
    return record;
}

/* The id was computed with another program (Python's hashlib). Ids never change. */
TEST(assertion_has_the_bytes_and_the_id_of_the_format)
{
    struct sign_key key = key_of(0);
    struct assertion a = statement("a", "b", "c"), got;
    struct buf record = { 0 };
    CHECK_EQ(assertion_sign(&a, &key, &record), ASSERTION_NONE);
    struct buf want =
        test_hex("666c6f74696c6c612d617373657274696f6e2d31"                         /* prefix */
                 "3b6a27bcceb6a42d62a3a8d02a6f0d73653215771de243a63ac048a18b59da29" /* author */
                 "0000000000000080"                                                 /* any time */
                 "0100000061"                                                       /* subject */
                 "0100000062"                                                       /* predicate */
                 "0100000063"                                                       /* object */
                 "0000"                                                             /* supersedes */
                 "00000000");                                                       /* payload */
    CHECK_BYTES(bytes_from(record.data, record.len - SIGN_SIZE), buf_bytes(&want));
    CHECK_EQ(assertion_decode(buf_bytes(&record), &got), ASSERTION_NONE);
    CHECK_EQ(assertion_verify(&got), ASSERTION_NONE);
    char text[ASSERTION_ID_TEXT];
    struct assertion_id id = assertion_id_of(got.content);
    assertion_id_print(&id, text);
    CHECK_STR(text, "01c2dbefc5c4462b896b99af8dfa88c3fd248f93ba7bd5d984a1bb322abf7290de");
    buf_free(&want);
    buf_free(&record);
}

TEST(assertion_comes_back_as_it_was)
{
    struct buf record = full_record(), again = { 0 };
    struct assertion a;
    CHECK_EQ(assertion_decode(buf_bytes(&record), &a), ASSERTION_NONE);
    CHECK_EQ(assertion_verify(&a), ASSERTION_NONE);
    CHECK_BYTES(a.subject, BYTES("sensor:7/a"));
    CHECK_EQ(a.valid_from_ms, -86400000);
    CHECK_EQ(a.supersedes.len, 2 * ASSERTION_ID_SIZE);
    CHECK_EQ(assertion_encode(&a, &again), ASSERTION_NONE);
    CHECK_BYTES(buf_bytes(&again), a.content);
    buf_free(&again);
    buf_free(&record);
}

/* The id depends on the author, but not on the signature. */
TEST(d68_assertion_id_depends_on_the_content_alone)
{
    struct buf record = full_record();
    struct assertion a;
    CHECK_EQ(assertion_decode(buf_bytes(&record), &a), ASSERTION_NONE);
    struct assertion_id before = assertion_id_of(a.content);
    record.data[record.len - 1] ^= 1; /* in the signature */
    struct assertion_id after = assertion_id_of(a.content);
    CHECK(memcmp(&before, &after, sizeof before) == 0);
    record.data[ASSERTION_PREFIX_SIZE] ^= 1; /* in the author */
    after = assertion_id_of(a.content);
    CHECK(memcmp(&before, &after, sizeof before) != 0);
    buf_free(&record);
}

TEST(d69_assertion_has_no_second_encoding)
{
    struct buf record = full_record();
    struct assertion a;
    for (size_t len = 0; len < record.len; len++) {
        /* allocated with the exact size, so that ASan detects reads after the end */
        uint8_t *copy = malloc(len > 0 ? len : 1);
        CHECK(copy != NULL);
        memcpy(copy, record.data, len);
        CHECK_EQ(assertion_decode(bytes_from(copy, len), &a), ASSERTION_TRUNCATED);
        free(copy);
    }
    CHECK_EQ(buf_append(&record, BYTES("x")), ERR_OK);
    CHECK_EQ(assertion_decode(buf_bytes(&record), &a), ASSERTION_TRAILING_BYTES);
    buf_free(&record);
}

/* Flips every seventh bit of a record, one at a time. Each time, either decoding or verifying the record must fail. */
TEST(d69_assertion_with_a_changed_bit_is_refused)
{
    struct buf record = full_record();
    struct assertion a;
    for (size_t bit = 0; bit < 8 * record.len; bit += 7) {
        record.data[bit / 8] ^= (uint8_t)(1u << bit % 8);
        if (assertion_decode(buf_bytes(&record), &a) == ASSERTION_NONE)
            CHECK(assertion_verify(&a) != ASSERTION_NONE);
        record.data[bit / 8] ^= (uint8_t)(1u << bit % 8);
    }
    CHECK_EQ(assertion_decode(buf_bytes(&record), &a), ASSERTION_NONE);
    CHECK_EQ(assertion_verify(&a), ASSERTION_NONE);
    buf_free(&record);
}

TEST(assertion_refuses_keys_of_small_order)
{
    static const char *const weak[] = {
        "0000000000000000000000000000000000000000000000000000000000000000",
        "0100000000000000000000000000000000000000000000000000000000000000",
        "ecffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f",
        /* an alternative encoding of 0 */
        "edffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f",
        "26e8958fc2b227b045c3f489f2ef98f0d5dfac05d3c63339b13802886d53fc05",
    };
    struct buf record = full_record();
    struct assertion a;
    for (size_t i = 0; i < sizeof weak / sizeof *weak; i++) {
        struct buf key = test_hex(weak[i]);
        memcpy(record.data + ASSERTION_PREFIX_SIZE, key.data, key.len);
        /* the signature R = 1, S = 0: with a weak key, careless libraries accept it for every message */
        memset(record.data + record.len - SIGN_SIZE, 0, SIGN_SIZE);
        record.data[record.len - SIGN_SIZE] = 1;
        CHECK_EQ(assertion_decode(buf_bytes(&record), &a), ASSERTION_NONE);
        CHECK_EQ(assertion_verify(&a), ASSERTION_WEAK_AUTHOR_KEY);
        buf_free(&key);
    }
    buf_free(&record);
}

TEST(assertion_fields_have_limits_and_faults_of_their_own)
{
    static char long_text[ASSERTION_OBJECT_MAX + 2];
    static uint8_t ids[(ASSERTION_SUPERSEDES_MAX + 1) * ASSERTION_ID_SIZE];
    struct buf out = { 0 };
    memset(long_text, 'x', sizeof long_text - 1);
    for (size_t i = 0; i <= ASSERTION_SUPERSEDES_MAX; i++) {
        ids[i * ASSERTION_ID_SIZE] = ASSERTION_ID_BLAKE2B;
        ids[i * ASSERTION_ID_SIZE + 1] = (uint8_t)i;
    }
    /* Each row replaces one field of `good`. A row without `want` must be accepted. */
    const struct assertion good = statement("s", "p", "o");
    const struct {
        struct bytes subject, predicate, object, payload, supersedes;
        int64_t valid_from;
        enum assertion_fault want;
    } rows[] = {
        { .subject = BYTES(""), .want = ASSERTION_SUBJECT_EMPTY },
        { .subject = bytes_from(long_text, ASSERTION_SUBJECT_MAX) },
        { .subject = bytes_from(long_text, ASSERTION_SUBJECT_MAX + 1),
          .want = ASSERTION_SUBJECT_TOO_LONG },
        { .subject = bytes_from(long_text, 64 << 10), .want = ASSERTION_SUBJECT_TOO_LONG },
        { .subject = bytes_from("a\0b", 3), .want = ASSERTION_SUBJECT_HAS_NUL },
        { .subject = BYTES("\xc0\x80"), .want = ASSERTION_SUBJECT_NOT_TEXT },
        { .subject = BYTES("urn:a/b?c#d e") },
        { .predicate = BYTES(""), .want = ASSERTION_PREDICATE_EMPTY },
        { .predicate = bytes_from(long_text, ASSERTION_PREDICATE_MAX + 1),
          .want = ASSERTION_PREDICATE_TOO_LONG },
        { .predicate = bytes_from("a\0b", 3), .want = ASSERTION_PREDICATE_NOT_TEXT },
        { .object = bytes_from(long_text, ASSERTION_OBJECT_MAX) },
        { .object = bytes_from(long_text, ASSERTION_OBJECT_MAX + 1),
          .want = ASSERTION_OBJECT_TOO_LONG },
        { .object = BYTES("\xff"), .want = ASSERTION_OBJECT_NOT_TEXT },
        { .payload = bytes_from(long_text, ASSERTION_PAYLOAD_MAX + 1),
          .want = ASSERTION_PAYLOAD_TOO_LONG },
        { .valid_from = ASSERTION_TIME_MAX + 1, .want = ASSERTION_VALID_FROM_RANGE },
        { .supersedes = bytes_from(ids, sizeof ids - ASSERTION_ID_SIZE) },
        { .supersedes = bytes_from(ids, sizeof ids), .want = ASSERTION_TOO_MANY_SUPERSEDED },
        { .supersedes = bytes_from(ids, ASSERTION_ID_SIZE - 1), .want = ASSERTION_UNKNOWN_ID },
        { .supersedes = bytes_from(long_text, ASSERTION_ID_SIZE), .want = ASSERTION_UNKNOWN_ID },
    };
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        struct assertion a = good;
        a.valid_from_ms = rows[i].valid_from;
        a.subject = rows[i].subject.data != NULL ? rows[i].subject : a.subject;
        a.predicate = rows[i].predicate.data != NULL ? rows[i].predicate : a.predicate;
        a.object = rows[i].object.data != NULL ? rows[i].object : a.object;
        a.payload = rows[i].payload.data != NULL ? rows[i].payload : a.payload;
        a.supersedes = rows[i].supersedes.data != NULL ? rows[i].supersedes : a.supersedes;
        buf_clear(&out);
        CHECK_EQ(assertion_encode(&a, &out), rows[i].want);
        CHECK_EQ(out.len == 0, rows[i].want != ASSERTION_NONE);
    }
    buf_free(&out);
}

TEST(assertion_superseded_ids_must_ascend)
{
    struct assertion_id ids[3] = { { { 1, 9 } }, { { 1, 2 } }, { { 1, 9 } } };
    struct assertion a = statement("s", "p", "o");
    struct buf out = { 0 };
    a.supersedes = bytes_from(ids, 2 * sizeof *ids);
    CHECK_EQ(assertion_encode(&a, &out), ASSERTION_SUPERSEDED_ORDER);
    CHECK_EQ(assertion_id_sort(ids, 3), 2);
    CHECK_EQ(ids[0].bytes[1], 2);
    CHECK_EQ(assertion_encode(&a, &out), ASSERTION_NONE);
    ids[0] = ids[1]; /* a repeated id */
    CHECK_EQ(assertion_encode(&a, &out), ASSERTION_SUPERSEDED_ORDER);
    buf_free(&out);
}

TEST(assertion_id_has_one_text)
{
    struct assertion_id id = { { 1, 0xab } }, got;
    char text[ASSERTION_ID_TEXT];
    assertion_id_print(&id, text);
    CHECK(assertion_id_parse(BYTES(text), &got) && memcmp(&id, &got, sizeof id) == 0);
    CHECK(!assertion_id_parse(bytes_from(text, 64), &got));
    text[2] = 'A'; /* an upper-case digit */
    CHECK(!assertion_id_parse(BYTES(text), &got));
    text[2] = 'a', text[1] = '2';
    CHECK(!assertion_id_parse(BYTES(text), &got)); /* an unknown hash function */
    CHECK(!assertion_id_read(bytes_from(id.bytes, 32), &got));
}

TEST(assertion_faults_have_names_and_codes)
{
    CHECK_STR(assertion_fault_name(ASSERTION_WRONG_SIGNATURE), "WRONG_SIGNATURE");
    CHECK_STR(assertion_fault_name(999), "UNKNOWN");
    CHECK_EQ(assertion_fault_code(ASSERTION_SUBJECT_TOO_LONG), ERR_TOO_LARGE);
    CHECK_EQ(assertion_fault_code(999), ERR_INVALID_ARGUMENT);
}

TEST_MAIN()
