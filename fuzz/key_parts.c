/* Fuzzes keys of several parts. The input is taken as a key, and as text. What is shown must lead back to its
 * bytes. */
#include "base/key_parts.h"
#include "base/utf8.h"
#include "fuzz.h"

static void check_shown(struct bytes key)
{
    struct buf text = { 0 }, again = { 0 };
    size_t len = key.len > 0 ? key_parts_show(key, 0, &text) : 0;
    FUZZ_CHECK((len == 0) == (text.len == 0) && utf8_is_valid(buf_bytes(&text)));
    FUZZ_CHECK((key_parts_parse(buf_bytes(&text), &again, NULL) == ERR_OK) == (len > 0));
    FUZZ_CHECK(bytes_equal(buf_bytes(&again), bytes_from(key.data, len)));
    buf_clear(&again); /* a key that is this text must look different */
    FUZZ_CHECK(len == 0 || key_parts_show_distinct(buf_bytes(&text), 0, &again) == 1);
    for (size_t at = 0; at < key.len && at < 64; at++)
        FUZZ_CHECK(key_parts_show_distinct(key, at, &again) <= key.len - at);
    buf_free(&text), buf_free(&again);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    struct buf key = { 0 };
    check_shown(bytes_from(data, len));
    FUZZ_CHECK((key_parts_parse(bytes_from(data, len), &key, NULL) == ERR_OK) == (key.len > 0));
    check_shown(buf_bytes(&key));
    buf_free(&key);
    return 0;
}
