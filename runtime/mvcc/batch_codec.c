/* Encodes and decodes batches. mvcc.h describes the format. */
#include "mvcc/mvcc.h"

#include "base/codec.h"

enum {
    FORMAT = 1,
    FORMAT_TRIMS_EARLY = 2,
    HEAD_SIZE = 1 + 8 + 8 + 4, /* format, start_ts, commit_ts, number of mutations */
    MUTATION_MIN = 1 + 4,      /* size of the smallest mutation, which removes the empty key */
};

static err_t mutation_encode(const struct mvcc_mutation *mutation, struct buf *out)
{
    size_t size =
        MUTATION_MIN + mutation->key.len + (mutation->remove ? 0 : 4 + mutation->value.len);
    if (mutation->key.len > UINT32_MAX || mutation->value.len > UINT32_MAX)
        return ERR_TOO_LARGE;
    uint8_t *at = buf_reserve(out, size);
    if (at == NULL)
        return ERR_NOMEM;
    put_u8(&at, mutation->remove);
    put_u32(&at, (uint32_t)mutation->key.len);
    put_bytes(&at, mutation->key);
    if (!mutation->remove) {
        put_u32(&at, (uint32_t)mutation->value.len);
        put_bytes(&at, mutation->value);
    }
    out->len += size;
    return ERR_OK;
}

err_t mvcc_batch_encode(const struct mvcc_batch *batch, struct buf *out, struct err *e)
{
    size_t before = out->len;
    if (batch->count > UINT32_MAX)
        return err_set(e, ERR_TOO_LARGE, "%zu mutations in one batch", batch->count);
    uint8_t *at = buf_reserve(out, HEAD_SIZE);
    err_t rc = at == NULL ? ERR_NOMEM : ERR_OK;
    if (rc == ERR_OK) {
        put_u8(&at, batch->trims_early ? FORMAT_TRIMS_EARLY : FORMAT);
        put_u64(&at, batch->start_ts);
        put_u64(&at, batch->commit_ts);
        put_u32(&at, (uint32_t)batch->count);
        out->len += HEAD_SIZE;
    }
    for (size_t i = 0; i < batch->count && rc == ERR_OK; i++)
        rc = mutation_encode(&batch->mutations[i], out);
    if (rc == ERR_OK)
        return ERR_OK;
    out->len = before;
    return err_set(e, rc, "could not encode a batch of %zu mutations", batch->count);
}

/* Takes a length and that many bytes from `in`. */
static bool take_len_and_bytes(struct bytes *in, struct bytes *ret)
{
    uint32_t len;
    return take_u32(in, &len) && take_bytes(in, len, ret);
}

static bool take_mutation(struct bytes *in, struct mvcc_mutation *mutation)
{
    uint8_t remove;
    if (!take_u8(in, &remove) || remove > 1 || !take_len_and_bytes(in, &mutation->key))
        return false;
    mutation->remove = remove;
    mutation->value = (struct bytes){ 0 };
    return mutation->remove || take_len_and_bytes(in, &mutation->value);
}

/* Also refuses a count of mutations that the rest of `in` is too short for: the caller allocates memory for them. */
static bool take_head(struct bytes *in, struct mvcc_batch *ret)
{
    uint8_t format;
    uint32_t count;
    if (!take_u8(in, &format) || (format != FORMAT && format != FORMAT_TRIMS_EARLY) ||
        !take_u64(in, &ret->start_ts) || !take_u64(in, &ret->commit_ts) || !take_u32(in, &count) ||
        count > in->len / MUTATION_MIN)
        return false;
    ret->count = count;
    ret->trims_early = format == FORMAT_TRIMS_EARLY;
    return true;
}

/* Takes `count` mutations from `in`, which must have nothing else. `batch_len` is only for error texts.
 * `ret` NULL: only checks the mutations. */
static err_t take_mutations(struct bytes in, size_t batch_len, size_t count,
                            struct mvcc_mutation *ret, struct err *e)
{
    for (size_t i = 0; i < count; i++) {
        struct mvcc_mutation mutation;
        if (!take_mutation(&in, &mutation))
            return err_set(e, ERR_CORRUPTION, "a batch is damaged at byte %zu of %zu",
                           batch_len - in.len, batch_len);
        if (ret != NULL)
            ret[i] = mutation;
    }
    if (in.len > 0)
        return err_set(e, ERR_CORRUPTION, "%zu bytes after a batch of %zu bytes", in.len,
                       batch_len - in.len);
    return ERR_OK;
}

err_t mvcc_batch_check(struct bytes in, struct err *e)
{
    struct mvcc_batch batch;
    size_t len = in.len;
    if (!take_head(&in, &batch))
        return err_set(e, ERR_CORRUPTION, "a batch of %zu bytes has an invalid header", len);
    return take_mutations(in, len, batch.count, /* ret */ NULL, e);
}

err_t mvcc_batch_decode(struct bytes in, struct arena *arena, struct mvcc_batch *ret, struct err *e)
{
    size_t len = in.len;
    struct mvcc_batch batch;
    if (!take_head(&in, &batch))
        return err_set(e, ERR_CORRUPTION, "a batch of %zu bytes has an invalid header", len);
    struct mvcc_mutation *mutations = arena_zalloc(arena, batch.count, sizeof *mutations);
    if (mutations == NULL)
        return err_set(e, ERR_NOMEM, "no memory for a batch of %zu mutations", batch.count);
    err_t rc = take_mutations(in, len, batch.count, mutations, e);
    if (rc != ERR_OK)
        return rc;
    batch.mutations = mutations;
    *ret = batch;
    return ERR_OK;
}
