/* Lists the keys of a range; measures it, and finds its middle, where a split by size would cut.
 *
 *   default      a=..      c=....      e=.         reads the three parts together, in key order, so that all rows
 *   cas               b=.  c=..                    of `c` are on the same side of the cut
 *   tombstones             c      d
 *                          ^ the key with the middle byte */
#include "range.h"
#include "store_int.h"

enum side { RAW, VERSIONED, TOMBSTONES, SIDES };
enum { SAMPLES_MAX = 256 };
enum { BYTES_PER_CUT_BYTE = 32 << 10 }; /* the cuts of 64 MiB take about 2 KiB of memory */

/* Reads the rows of all sides together, in the order of their keys. `keys` and `values` have the next row of each
 * side, if `has` is true for it. */
struct reader {
    const struct engine_ops *ops;
    struct engine_iter *iters[SIDES];
    bool has[SIDES];
    struct bytes keys[SIDES], values[SIDES];
};

/* A key of the range, with the size and number of its rows on all sides. */
struct key_size {
    struct bytes key;
    uint64_t bytes, rows;
    bool has[SIDES];
};

static err_t read_next_row(struct reader *reader, unsigned side, struct err *e)
{
    reader->has[side] =
        reader->ops->iter_next(reader->iters[side], &reader->keys[side], &reader->values[side]);
    if (reader->has[side] && side == TOMBSTONES) /* without the byte LAYOUT_TOMBSTONE */
        reader->keys[side] = bytes_from(reader->keys[side].data + 1, reader->keys[side].len - 1);
    return reader->has[side] ? ERR_OK : reader->ops->iter_error(reader->iters[side], e);
}

static err_t reader_open(struct storage *store, const struct range *range, struct reader *reader,
                         struct err *e)
{
    err_t rc = ERR_OK;
    *reader = (struct reader){ .ops = store->ops };
    for (unsigned side = 0; side < SIDES && rc == ERR_OK; side++) {
        const struct range_part *part =
            &range->parts[side == TOMBSTONES ? range->tombstones : side];
        rc = store->ops->scan_at(store->engine, /* snapshot */ NULL, part->family, part->start,
                                 part->end, &reader->iters[side], e);
        if (rc == ERR_OK)
            rc = read_next_row(reader, side, e);
    }
    return rc;
}

static void reader_close(struct reader *reader)
{
    for (unsigned side = 0; side < SIDES; side++)
        reader->ops->iter_close(reader->iters[side]);
}

/* Returns the size of the user's key and value in the current row, without the bytes that layout.h adds. The value of
 * a tombstone is its version. */
static uint64_t user_bytes(const struct reader *reader, unsigned side)
{
    size_t head = LAYOUT_KEY_HEAD + (side == VERSIONED ? LAYOUT_VERSION : 0);
    size_t all = reader->keys[side].len + reader->values[side].len;
    return all > head ? all - head : 0;
}

/* Sets `ret` to the next key and its sizes; `ret->key` points into `key`. `*end`: there are no more keys. */
static err_t read_next_key(struct reader *reader, struct buf *key, struct key_size *ret, bool *end,
                           struct err *e)
{
    const struct bytes *lowest = NULL;
    for (unsigned side = 0; side < SIDES; side++)
        if (reader->has[side] && (lowest == NULL || bytes_compare(reader->keys[side], *lowest) < 0))
            lowest = &reader->keys[side];
    *end = lowest == NULL;
    if (*end)
        return ERR_OK;
    buf_clear(key);
    err_t rc = buf_append(key, *lowest);
    if (rc != ERR_OK)
        return err_set(e, rc, "no memory for a key");
    *ret = (struct key_size){ .key = buf_bytes(key) };
    for (unsigned side = 0; side < SIDES && rc == ERR_OK; side++) {
        if (!reader->has[side] || !bytes_equal(reader->keys[side], ret->key))
            continue;
        ret->bytes += user_bytes(reader, side);
        ret->has[side] = true;
        ret->rows += side != TOMBSTONES;
        rc = read_next_row(reader, side, e);
    }
    return rc;
}

err_t storage_each_key(struct storage *store, const struct storage_range *range,
                       bool (*each)(void *user, struct bytes key, bool raw, bool versioned),
                       void *user, struct err *e)
{
    struct range parts = { 0 };
    struct reader reader = { .ops = store->ops };
    struct key_size next;
    struct buf key = { 0 };
    err_t rc = range_init(&parts, range, e);
    if (rc == ERR_OK)
        rc = reader_open(store, &parts, &reader, e);
    for (bool end = false; rc == ERR_OK && !end;) {
        rc = read_next_key(&reader, &key, &next, &end, e);
        if (rc == ERR_OK && !end)
            end = !each(user, next.key, next.has[RAW], next.has[VERSIONED] || next.has[TOMBSTONES]);
    }
    reader_close(&reader);
    range_free(&parts);
    buf_free(&key);
    return rc;
}

/* Keys of the range, sampled at about equal distances in bytes. The size of the range is known only after all rows were
 * read; the middle is then picked from the samples, without a second pass. When there are SAMPLES_MAX samples, every
 * other one is dropped, and from then on the distance is about twice as large. */
struct samples {
    struct sample {
        struct buf key;
        uint64_t bytes_before, keys_before; /* size and number of the rows before this key */
    } at[SAMPLES_MAX];
    unsigned count;
    /* a new sample must be at least this many bytes after the last one */
    uint64_t spacing;
};

/* Halves the samples, and sets `spacing` to their new mean distance. */
static void drop_every_other(struct samples *samples)
{
    for (unsigned i = 1; i < SAMPLES_MAX; i++) {
        struct sample from = samples->at[i];
        samples->at[i] = (struct sample){ 0 };
        if (i % 2 == 0)
            samples->at[i / 2] = from;
        else
            buf_free(&from.key);
    }
    samples->count = SAMPLES_MAX / 2;
    samples->spacing = samples->at[samples->count - 1].bytes_before / samples->count;
}

/* Adds the key as a sample, unless the last one is closer than `samples->spacing`. `before`: all rows before the
 * key. */
static err_t add_sample(struct samples *samples, struct bytes key,
                        const struct storage_size *before)
{
    if (samples->count == SAMPLES_MAX)
        drop_every_other(samples);
    if (samples->count > 0 &&
        before->bytes - samples->at[samples->count - 1].bytes_before < samples->spacing)
        return ERR_OK;
    struct sample *next = &samples->at[samples->count++];
    next->bytes_before = before->bytes;
    next->keys_before = before->keys;
    return buf_append(&next->key, key);
}

/* Sets the middle and the cuts. The middle is the last sample in the first half, but at least the second sample: the
 * first one is the first key of the range, and a split there would leave the left half empty. */
static void choose_cuts(struct samples *samples, struct storage_size *size)
{
    unsigned middle = 1;
    uint64_t last = 0;
    while (middle + 1 < samples->count && samples->at[middle + 1].bytes_before <= size->bytes / 2)
        middle++;
    for (unsigned i = 1; i < samples->count; i++) {
        const struct sample *s = &samples->at[i];
        struct storage_cut cut = { buf_bytes(&s->key), s->bytes_before, s->keys_before };
        bool is_far = cut.bytes - last >= (sizeof cut + cut.key.len) * BYTES_PER_CUT_BYTE;
        if (is_far || (i == middle && last > 0)) {
            storage_size_add_cut(size, cut);
            last = cut.bytes;
        }
    }
    if (middle < samples->count)
        size->middle = buf_take(&samples->at[middle].key);
}

/* Reads all rows of the range. `sum` gets their number and size, `samples` a sample of their keys. */
static err_t measure_rows(struct storage *store, const struct range *range, struct samples *samples,
                          struct storage_size *sum, struct err *e)
{
    struct reader reader;
    struct env_pace pace = store_pace(store);
    struct key_size key_size = { 0 };
    struct buf key = { 0 };
    bool end = false;
    err_t rc = reader_open(store, range, &reader, e);
    *sum = (struct storage_size){ 0 };
    while (rc == ERR_OK) {
        rc = read_next_key(&reader, &key, &key_size, &end, e);
        if (rc != ERR_OK || end)
            break;
        if (add_sample(samples, key_size.key, sum) != ERR_OK)
            rc = err_set(e, ERR_NOMEM, "no memory for a key");
        env_pace(&pace, key_size.bytes, ENV_SLOWDOWN_MAX);
        sum->bytes += key_size.bytes;
        sum->keys += key_size.rows;
    }
    reader_close(&reader);
    buf_free(&key);
    store_pace_end(&pace, ENV_SLOWDOWN_MAX);
    return rc;
}

err_t storage_measure(struct storage *store, const struct storage_range *range,
                      struct storage_size *ret, struct err *e)
{
    struct range parts = { 0 };
    struct samples samples = { 0 };
    struct storage_size size;
    err_t rc = storage_health(store, e);
    if (rc == ERR_OK)
        rc = range_init(&parts, range, e);
    if (rc == ERR_OK)
        rc = measure_rows(store, &parts, &samples, &size, e);
    range_free(&parts);
    if (rc == ERR_OK) {
        choose_cuts(&samples, &size);
        *ret = size;
    }
    for (unsigned i = 0; i < samples.count; i++)
        buf_free(&samples.at[i].key);
    return rc == ERR_OK ? ERR_OK : err_wrap(e, rc, "could not measure a region");
}
