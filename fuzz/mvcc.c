/* Batches of changes to rows with their history (mvcc/history.h).
 * Encoding a valid input again must give the same bytes. */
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

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    struct bytes exact = fuzz_copy(bytes_from(data, len));
    fuzz_batch(exact);
    free((void *)(uintptr_t)exact.data);
    return 0;
}
