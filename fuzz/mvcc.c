/* Encodings of rows with their history (mvcc/history.h). The first byte chooses: a batch of changes, or the encoded
 * state of a struct mvcc_mem. Encoding a valid input again must give the same bytes. */
#include "base/codec.h"
#include "base/crc32c.h"
#include "fuzz.h"
#include "mvcc/history.h"

/* Limit of the memory for decoding a batch, in bytes for each byte of input. Real batches need much less. A row change,
 * for example, takes 40 bytes of memory for 5 bytes of input. */
enum { MEMORY_PER_BYTE = 64 };

/* Checks that encoding the decoded input again has given the same bytes. */
static void check_same(const struct buf *again, struct bytes in)
{
    FUZZ_CHECK(bytes_equal(buf_bytes(again), in));
}

/* Decodes the input as a batch. If it is valid, it must be possible to apply it to an empty mvcc_mem. */
static void fuzz_batch(struct bytes in)
{
    struct arena arena;
    struct mvcc_batch b;
    struct err e = { 0 };
    struct buf again = { 0 };
    arena_init(&arena, 64 + MEMORY_PER_BYTE * in.len, NULL, 0);
    err_t rc = mvcc_batch_decode(in, &arena, &b, &e);
    FUZZ_CHECK(!arena.refused); /* the decoder has stayed within the memory limit */
    FUZZ_CHECK(rc == ERR_OK || e.msg[0] != '\0');
    FUZZ_CHECK(mvcc_batch_check(in, &e) == rc);
    if (rc == ERR_OK) {
        struct mvcc_mem *m = mvcc_mem_new();
        FUZZ_CHECK(mvcc_batch_encode(&b, &again, &e) == ERR_OK);
        check_same(&again, in);
        /* there are no rows yet, so nothing conflicts */
        FUZZ_CHECK(mvcc_mem_apply(m, &b, NULL, &e) == ERR_OK);
        mvcc_mem_free(m);
    }
    buf_free(&again);
    arena_free(&arena);
}

/* Decodes the input as the encoded state of a struct mvcc_mem. Appends the correct checksum first: without it the
 * decoder would refuse nearly every input at once. */
static void fuzz_image(struct bytes in)
{
    struct mvcc_mem *m;
    struct err e = { 0 };
    struct buf image = { 0 }, again = { 0 };
    uint8_t crc[4];
    store_u32(crc, crc32c(0, in));
    FUZZ_CHECK(buf_append(&image, in) == ERR_OK &&
               buf_append(&image, bytes_from(crc, 4)) == ERR_OK);
    if (mvcc_mem_decode(buf_bytes(&image), &m, &e) == ERR_OK) {
        FUZZ_CHECK(mvcc_mem_encode(m, &again, &e) == ERR_OK);
        check_same(&again, buf_bytes(&image));
        struct mvcc_mem_stats stats;
        mvcc_mem_stats(m, &stats);
        mvcc_mem_trim(m, stats.last_commit_ts); /* visits all rows */
        mvcc_mem_free(m);
    }
    buf_free(&image);
    buf_free(&again);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    if (len == 0)
        return 0;
    struct bytes exact = fuzz_copy(bytes_from(data + 1, len - 1));
    (data[0] % 2 == 0 ? fuzz_batch : fuzz_image)(exact);
    free((void *)(uintptr_t)exact.data);
    return 0;
}
