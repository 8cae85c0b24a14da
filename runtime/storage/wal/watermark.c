/* Reads and writes the two blocks of the file WATERMARK (watermark.h has the format). */
#include "watermark.h"

#include <assert.h>
#include <stdlib.h>

#include "base/codec.h"
#include "base/crc32c.h"
#include "base/must.h"

enum {
    BLOCK_BYTES = 4096, /* bytes of one of the two blocks */
    HEADER_BYTES = 36,  /* bytes before the start history; the last four are the first checksum */
};
static const uint8_t magic[8] = { 'F', 'L', 'O', 'T', 'M', 'A', 'R', 'K' };

struct watermark {
    struct env_file *file;
    uint64_t sequence, batch, incarnation;
    struct storage_starts starts;
};

/* Writes `mark` to one of the two blocks. Successive sequence numbers alternate between them. */
static err_t write_block(struct env_file *file, const struct watermark *mark, struct err *e)
{
    uint8_t block[BLOCK_BYTES] = { 0 }, *at = block;
    put_bytes(&at, bytes_from(magic, sizeof magic));
    put_u64(&at, mark->sequence);
    put_u64(&at, mark->batch);
    put_u64(&at, mark->incarnation);
    put_u32(&at, crc32c(0, bytes_from(block, HEADER_BYTES - 4)));
    at += storage_starts_encode(&mark->starts, at);
    put_u32(&at, crc32c(0, bytes_from(block, (size_t)(at - block))));
    struct bytes all = bytes_from(block, sizeof block);
    return env_file_write(file, mark->sequence % 2 * BLOCK_BYTES, &all, 1, e);
}

/* Decodes the start history, which follows the first checksum. It begins with the number of starts, which determines
 * its length. False: the history is damaged. */
static bool take_starts(struct bytes block, struct storage_starts *ret)
{
    struct bytes in = bytes_from(block.data + HEADER_BYTES, block.len - HEADER_BYTES), peek = in,
                 history;
    uint64_t count;
    uint32_t crc;
    if (!take_u64(&peek, &count) || count == 0) /* a new file, or one of an older version */
        return true;
    size_t len = storage_starts_size(count);
    return take_bytes(&in, len, &history) && take_u32(&in, &crc) &&
           crc == crc32c(0, bytes_from(block.data, HEADER_BYTES + len)) &&
           storage_starts_decode(history, ret) == ERR_OK;
}

/* Decodes a block. False: it is empty, damaged, or was not written completely. */
static bool take_block(struct bytes in, struct watermark *ret)
{
    *ret = (struct watermark){ 0 };
    struct bytes whole = in, found_magic;
    uint32_t crc;
    return take_bytes(&in, sizeof magic, &found_magic) &&
           bytes_equal(found_magic, bytes_from(magic, sizeof magic)) &&
           take_u64(&in, &ret->sequence) && take_u64(&in, &ret->batch) &&
           take_u64(&in, &ret->incarnation) && take_u32(&in, &crc) &&
           crc == crc32c(0, bytes_from(whole.data, HEADER_BYTES - 4)) &&
           take_starts(whole, &ret->starts);
}

err_t watermark_create(struct env *env, const char *path, uint64_t incarnation, struct err *e)
{
    struct env_file *file = NULL;
    unsigned flags = ENV_OPEN_READ | ENV_OPEN_WRITE | ENV_OPEN_CREATE | ENV_OPEN_TRUNCATE;
    err_t rc = env_file_open(env, path, flags, &file, e);
    /* writes both blocks */
    for (uint64_t sequence = 1; sequence <= 2 && rc == ERR_OK; sequence++)
        rc = write_block(
            file, &(struct watermark){ .sequence = sequence, .incarnation = incarnation }, e);
    if (rc == ERR_OK)
        rc = env_file_sync(file, e);
    env_file_close(file);
    return rc == ERR_OK ? ERR_OK : err_wrap(e, rc, "could not create \"%s\"", path);
}

err_t watermark_open(struct env *env, const char *path, uint64_t incarnation,
                     struct watermark **ret, struct err *e)
{
    struct env_file *file = NULL;
    uint8_t blocks[2 * BLOCK_BYTES];
    size_t got = 0;
    err_t rc = env_file_open(env, path, ENV_OPEN_READ | ENV_OPEN_WRITE, &file, e);
    if (rc == ERR_OK)
        rc = env_file_read(file, 0, blocks, sizeof blocks, &got, e);
    struct watermark newest = { 0 }, block;
    for (size_t at = 0; rc == ERR_OK && at < got; at += BLOCK_BYTES)
        if (take_block(bytes_from(blocks + at, got - at), &block) &&
            block.sequence > newest.sequence)
            newest = block;
    if (rc == ERR_OK && newest.sequence == 0)
        rc = err_set(e, ERR_NOT_FOUND, "\"%s\" holds no valid watermark", path);
    if (rc == ERR_OK && newest.incarnation != incarnation)
        rc = err_set(e, ERR_DATA_LOSS, "\"%s\" belongs to another store than IDENT", path);
    if (rc != ERR_OK) {
        env_file_close(file);
        return rc;
    }
    struct watermark *mark = must_malloc(sizeof *mark);
    *mark = newest;
    mark->file = file;
    *ret = mark;
    return ERR_OK;
}

void watermark_close(struct watermark *mark)
{
    if (mark == NULL)
        return;
    env_file_close(mark->file);
    free(mark);
}

uint64_t watermark_batch(const struct watermark *mark)
{
    return mark->batch;
}

const struct storage_starts *watermark_starts(const struct watermark *mark)
{
    return &mark->starts;
}

/* Writes and syncs `next` in the older of the two blocks, so that the newer one stays valid if this fails. */
static err_t write_next(struct watermark *mark, struct watermark next, struct err *e)
{
    assert(next.batch >= mark->batch);
    next.sequence++;
    err_t rc = write_block(mark->file, &next, e);
    if (rc == ERR_OK)
        rc = env_file_sync(mark->file, e);
    if (rc != ERR_OK)
        return err_wrap(e, rc, "could not write the watermark");
    *mark = next;
    return ERR_OK;
}

err_t watermark_write(struct watermark *mark, uint64_t batch, struct err *e)
{
    struct watermark next = *mark;
    next.batch = batch;
    return batch == mark->batch ? ERR_OK : write_next(mark, next, e);
}

err_t watermark_add_start(struct watermark *mark, uint64_t id, uint64_t batch, struct err *e)
{
    struct watermark next = *mark;
    next.batch = batch;
    storage_starts_add(&next.starts, id, batch);
    return write_next(mark, next, e);
}
