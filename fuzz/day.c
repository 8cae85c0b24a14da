/* The recorded load, as another store sends it. day.c asserts its order and limits. A copy in pages is equal. */
#include "node/day.h"

#include "fuzz.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    struct day day = { .limits = DAY_LIMITS }, copy = day;
    struct buf sent = { 0 }, copied = { 0 };
    day.limits.bytes = 4096;
    day_import(&day, bytes_from(data, len));
    for (uint64_t at_ms = 0; day_next_lines(&day, &at_ms, &sent); buf_clear(&sent)) {
        buf_clear(&sent);
        day_export(&day, day_newest_ms(&copy), /* with_details */ true, /* bytes_max */ 1, &sent);
        day_import(&copy, buf_bytes(&sent));
        FUZZ_CHECK(day_newest_ms(&copy) == at_ms);
    }
    day_export(&day, 0, /* with_details */ true, SIZE_MAX, &sent);
    day_export(&copy, 0, /* with_details */ true, SIZE_MAX, &copied);
    FUZZ_CHECK(bytes_equal(buf_bytes(&sent), buf_bytes(&copied)));
    buf_free(&sent);
    buf_free(&copied);
    day_free(&day);
    day_free(&copy);
    return 0;
}
