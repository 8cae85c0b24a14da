/* The size of a region, as it is saved and sent. What decodes is within the limits, and encodes to the same bytes. */
#include "region/size_record.h"

#include <stdlib.h>

#include "fuzz.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    struct region_size_record r;
    struct buf again = { 0 };
    if (!region_size_record_decode(bytes_from(data, len), &r))
        return 0;
    const uint64_t amounts[] = { r.bytes,
                                 r.live,
                                 r.tombstones,
                                 r.keys,
                                 (uint64_t)llabs(r.since.live),
                                 (uint64_t)llabs(r.since.tombstones),
                                 r.since.other_deletes,
                                 (uint64_t)llabs(r.since.bytes),
                                 (uint64_t)llabs(r.since.keys),
                                 r.since.shifted,
                                 r.since.other_bytes,
                                 r.since.other_commands };
    for (size_t i = 0; i < sizeof amounts / sizeof *amounts; i++)
        FUZZ_CHECK(amounts[i] <= REGION_SIZE_MAX);
    FUZZ_CHECK(r.new_permille <= 1000);
    region_size_record_encode(&r, &again);
    FUZZ_CHECK(bytes_equal(buf_bytes(&again), bytes_from(data, len)));
    buf_free(&again);
    return 0;
}
