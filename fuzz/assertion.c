/* The input is the record of an assertion or, if it begins with '{', an assertion as JSON. A valid assertion has
 * exactly one encoding: encoding it again, or converting it to JSON and back, must give the same record. */
#include "assert/assertion_json.h"
#include "assert/assertion_row.h"

#include "fuzz.h"

/* Makes the key of an assertion in each index, and checks that its stamp and id can be read from the key. */
static void check_rows(const struct assertion *a)
{
    struct assertion_id id = assertion_id_of(a->content), got;
    struct assertion_row_key key;
    uint64_t stamp;
    uint16_t bucket = slots_find((struct slots){ .buckets = ASSERTION_BUCKETS_MAX }, a->subject);
    for (int i = 0; i < ASSERTION_INDEXES; i++) {
        assertion_row_index((enum assertion_index)i, bucket, a, /* stamp */ 77, &id, &key);
        FUZZ_CHECK(assertion_row_take_index_key((enum assertion_index)i,
                                                bytes_from(key.data, key.len), &stamp, &got));
        FUZZ_CHECK(stamp == 77 && memcmp(&id, &got, sizeof id) == 0);
    }
}

static void check_record(struct bytes record)
{
    struct assertion a;
    struct buf again = { 0 }, from_json = { 0 };
    struct err e = { 0 };
    enum assertion_fault fault = assertion_decode(record, &a);
    FUZZ_CHECK(assertion_fault_name(fault)[0] != 0);
    if (fault != ASSERTION_NONE)
        return;
    FUZZ_CHECK(assertion_encode(&a, &again) == ASSERTION_NONE);
    FUZZ_CHECK(bytes_equal(buf_bytes(&again), a.content));
    struct value *map = value_new(VALUE_MAP);
    assertion_json_write(&a, map);
    FUZZ_CHECK(assertion_json_read(map, &from_json, &e) == ASSERTION_NONE);
    FUZZ_CHECK(bytes_equal(buf_bytes(&from_json), record));
    check_rows(&a);
    value_free(map);
    buf_free(&again);
    buf_free(&from_json);
}

static void check_json(struct bytes text)
{
    struct value *v = NULL;
    struct buf record = { 0 };
    struct err e = { 0 };
    if (assertion_json_parse(text, &v, &e) == ASSERTION_NONE &&
        assertion_json_read(v, &record, &e) == ASSERTION_NONE)
        check_record(buf_bytes(&record));
    value_free(v);
    buf_free(&record);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size > 0 && data[0] == '{')
        check_json(bytes_from(data, size));
    else
        check_record(bytes_from(data, size));
    return 0;
}
