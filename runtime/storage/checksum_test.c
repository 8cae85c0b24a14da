#include "storage/checksum.h"

#include "base/test.h"
#include "storage/engine.h"

static const uint8_t chunk[] = { ENGINE_DEFAULT, 1, 2, 'a', 'x', 'y', ENGINE_CAS, 1, 0, 'b',
                                 ENGINE_HISTORY, 1, 0, 'c' };
enum { SECOND_ROW = 6, HISTORY = 10 };

/* Stores of different versions compare their checksums. */
TEST(checksum_stays_the_same_however_the_rows_are_cut)
{
    struct storage_checksum whole = { 0 }, pieces = { 0 };
    CHECK(storage_checksum_add_chunk(&whole, bytes_from(chunk, sizeof chunk)));
    CHECK(!storage_checksum_add_chunk(&pieces, bytes_from(chunk, SECOND_ROW)));
    CHECK(
        !storage_checksum_add_chunk(&pieces, bytes_from(chunk + SECOND_ROW, HISTORY - SECOND_ROW)));
    CHECK(storage_checksum_equal(whole, pieces));
    CHECK_EQ(whole.rows, 2);
    CHECK_EQ(whole.hash, UINT64_C(0x48f39775e016417f));
}

TEST_MAIN()
