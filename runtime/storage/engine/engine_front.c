#include "engine_front.h"

#include <assert.h>

#include "engine_int.h"

static const struct engine_front *front_of(const struct engine *engine)
{
    return (const struct engine_front *)engine;
}

static struct engine_front_batch *keys_of(struct engine_batch *batch)
{
    return (struct engine_front_batch *)batch;
}

void engine_front_batch_clear(struct engine_batch *batch)
{
    row_cache_write_clear(&keys_of(batch)->write);
    keys_of(batch)->back->batch_clear(batch);
}

static void add_key(struct engine_front_batch *keys, enum engine_family family, struct bytes key,
                    struct bytes value)
{
    assert((unsigned)family < ENGINE_FAMILIES);
    row_cache_write_add(&keys->write, family, key, value);
}

void engine_front_put(struct engine_batch *batch, enum engine_family family, struct bytes key,
                      struct bytes value)
{
    add_key(keys_of(batch), family, key, value);
    keys_of(batch)->back->put(batch, family, key, value);
}

void engine_front_del(struct engine_batch *batch, enum engine_family family, struct bytes key)
{
    add_key(keys_of(batch), family, key, BYTES(""));
    keys_of(batch)->back->del(batch, family, key);
}

void engine_front_del_range(struct engine_batch *batch, enum engine_family family,
                            struct bytes start, struct bytes end)
{
    assert((unsigned)family < ENGINE_FAMILIES && family != ENGINE_RAFT_STATE &&
           bytes_compare(start, end) < 0);
    keys_of(batch)->write.has_range = true;
    keys_of(batch)->back->del_range(batch, family, start, end);
}

err_t engine_front_ingest(struct engine *engine, enum engine_family family, const char *path,
                          struct err *e)
{
    err_t rc = front_of(engine)->back->ingest(engine, family, path, e);
    row_cache_forget(front_of(engine)->rows);
    return rc;
}

err_t engine_front_write(struct engine *engine, struct engine_batch *batch, uint64_t n,
                         struct err *e)
{
    const struct engine_front *front = front_of(engine);
    uint8_t number[8];
    engine_tick_encode(n, number);
    engine_front_put(batch, ENGINE_TICK, engine_tick_key(), bytes_from(number, sizeof number));
    row_cache_begin_write(front->rows, &keys_of(batch)->write);
    err_t rc = front->back->write(engine, batch, n, e);
    row_cache_end_write(front->rows, &keys_of(batch)->write, rc == ERR_OK);
    return rc;
}

err_t engine_front_get(struct engine *engine, enum engine_family family, struct bytes key,
                       bool cached_only, struct buf *ret, struct err *e)
{
    const struct engine_front *front = front_of(engine);
    size_t len_before = ret->len;
    struct row_cache_lookup lookup = { .key = key, .hash = row_cache_hash(family, key) };
    if (row_cache_find(front->rows, &lookup, ret))
        return ret->len > len_before ? ERR_OK : ERR_NOT_FOUND;
    err_t rc = front->back->get(engine, family, key, cached_only, ret, e);
    if (rc == ERR_OK && ret->len > len_before)
        row_cache_add(front->rows, &lookup,
                      bytes_from(ret->data + len_before, ret->len - len_before));
    /* A call reads a new key before it writes it, and apply does so again. Plain reads try the memory first. */
    if (rc == ERR_NOT_FOUND && family == ENGINE_CAS && !cached_only)
        row_cache_add(front->rows, &lookup, BYTES(""));
    return rc;
}
