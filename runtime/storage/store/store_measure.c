/* Lists the keys of a range; measures it, and finds its middle, where a split by size would cut.
 *
 *   default      a=..      c=....      e=.         reads the three parts together, in key order, so that all rows
 *   cas               b=.  c=..                    of `c` are on the same side of the cut
 *   tombstones             c      d
 *                          ^ the key with the middle byte
 *
 * An estimate reads only stretches of rows. The indexes of the data files say how large the gaps between them are, and
 * the stretch before a gap says how many rows and bytes of users that means.
 *
 *   ##..........##..........##..........####       # read     . skipped */
#include "base/codec.h"
#include "base/map.h"
#include "base/must.h"
#include "eventual/row.h"
#include "range.h"
#include "store_int.h"
#include "txn/row.h"

enum side { RAW, VERSIONED, TOMBSTONES, SIDES };
enum { SAMPLES_MAX = 256 };
enum { STRETCH_DIVISOR = 256 /* of the range */, GAP_STRETCHES = 12 };
enum { CUT_HEAD = 32, BYTES_PER_CUT_BYTE = 32 << 10 }; /* the cuts of 64 MiB take 2 to 3 KiB */

/* Reads the rows of all sides together, in the order of their keys. `keys` and `values` have the next row of each
 * side, if `has` is true for it. */
struct reader {
    const struct engine_ops *ops;
    struct range range;
    struct engine_iter *iters[SIDES];
    bool has[SIDES];
    struct bytes keys[SIDES], values[SIDES];
    const struct map *modes; /* may be NULL */
};

/* A key of the range, with the size and number of its rows on all sides. */
struct key_size {
    struct bytes key;
    uint64_t bytes, live, tombstones, rows;
    bool has[SIDES], is_unlisted;
    uint32_t ns;
    const struct mode *mode; /* of `ns`; NULL: not known */
};

static err_t read_next_row(struct reader *reader, unsigned side, struct err *e)
{
    reader->has[side] =
        reader->ops->iter_next(reader->iters[side], &reader->keys[side], &reader->values[side]);
    if (reader->has[side] && side == TOMBSTONES) /* without the byte LAYOUT_TOMBSTONE */
        reader->keys[side] = bytes_from(reader->keys[side].data + 1, reader->keys[side].len - 1);
    return reader->has[side] ? ERR_OK : reader->ops->iter_error(reader->iters[side], e);
}

static const struct range_part *part_of(const struct range *range, unsigned side)
{
    return &range->parts[side == TOMBSTONES ? range->tombstones : side];
}

static err_t reader_open(struct storage *store, const struct storage_range *keys,
                         const struct map *modes, struct reader *reader, struct err *e)
{
    struct range range = { 0 };
    err_t rc = range_init(&range, keys, e);
    *reader = (struct reader){ .ops = store->ops, .modes = modes };
    for (unsigned side = 0; side < SIDES && rc == ERR_OK; side++) {
        const struct range_part *part = part_of(&range, side);
        rc = store->ops->scan_at(store->engine, /* snapshot */ NULL, part->family, part->start,
                                 part->end, &reader->iters[side], e);
        if (rc == ERR_OK)
            rc = read_next_row(reader, side, e);
    }
    reader->range = range;
    return rc;
}

static void reader_close(struct reader *reader)
{
    for (unsigned side = 0; side < SIDES; side++)
        reader->ops->iter_close(reader->iters[side]);
    range_free(&reader->range);
}

/* Returns the size of the user's key and value in the current row, without the bytes that layout.h adds. The value of
 * a tombstone is its version. */
static uint64_t user_bytes(const struct reader *reader, unsigned side)
{
    size_t head = LAYOUT_KEY_HEAD + (side == VERSIONED ? LAYOUT_VERSION : 0);
    size_t all = reader->keys[side].len + reader->values[side].len;
    return all > head ? all - head : 0;
}

/* Adds the current row of a side to the sizes of its key. A row that is malformed counts as live. */
static void add_row(const struct reader *reader, unsigned side, struct key_size *size)
{
    enum mode_kind kind = size->mode != NULL ? size->mode->kind : MODE_UNKNOWN;
    uint64_t bytes = user_bytes(reader, side), version;
    struct bytes value;
    struct txn_row txn;
    struct eventual_row eventual;
    bool is_versioned = side == VERSIONED && size->key.len > LAYOUT_KEY_HEAD &&
                        layout_take_cas_value(reader->values[side], &version, &value) == ERR_OK;
    size_t key_len = is_versioned ? size->key.len - LAYOUT_KEY_HEAD : 0;
    size->bytes += bytes;
    size->rows += side != TOMBSTONES;
    size->has[side] = true;
    if (side == TOMBSTONES) {
        size->tombstones += bytes;
    } else if (kind == MODE_TXN && is_versioned && txn_row_decode(version, value, &txn)) {
        size->live += txn_row_live_bytes(&txn, key_len);
        size->tombstones += size->live == 0 ? txn_row_bytes(&txn, key_len) : 0;
        size->is_unlisted = txn_row_is_unlisted(&txn);
    } else if (kind == MODE_EVENTUAL && is_versioned &&
               eventual_row_decode_stored(size->mode->merges, version, value, &eventual)) {
        size->live += eventual.deleted ? 0 : key_len + eventual.value.len;
        size->tombstones += eventual.deleted ? bytes : 0;
    } else if (kind != MODE_TXN || side != RAW) { /* a side row repeats a versioned one */
        size->live += bytes;
    }
}

/* Sets `ret` to the next key and its sizes; `ret->key` points into `key`. Before, `ret` is zero or has the last key.
 * `*end`: there are no more keys. */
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
    uint32_t ns = key->len >= LAYOUT_KEY_HEAD ? load_u32_be(key->data) : 0;
    const struct mode *mode =
        ns == ret->ns || reader->modes == NULL ? ret->mode : map_get_u64(reader->modes, ns);
    *ret = (struct key_size){ .key = buf_bytes(key), .ns = ns, .mode = mode };
    for (unsigned side = 0; side < SIDES && rc == ERR_OK; side++) {
        if (!reader->has[side] || !bytes_equal(reader->keys[side], ret->key))
            continue;
        add_row(reader, side, ret);
        rc = read_next_row(reader, side, e);
    }
    return rc;
}

err_t storage_each_key(struct storage *store, const struct storage_range *range,
                       bool (*each)(void *user, struct bytes key, bool raw, bool versioned),
                       void *user, struct err *e)
{
    struct reader reader;
    struct key_size next = { 0 };
    struct buf key = { 0 };
    err_t rc = reader_open(store, range, /* modes */ NULL, &reader, e);
    for (bool end = false; rc == ERR_OK && !end;) {
        rc = read_next_key(&reader, &key, &next, &end, e);
        if (rc == ERR_OK && !end)
            end = !each(user, next.key, next.has[RAW], next.has[VERSIONED] || next.has[TOMBSTONES]);
    }
    reader_close(&reader);
    buf_free(&key);
    return rc;
}

/* Keys of the range, sampled at about equal distances in bytes. The size of the range is known only after all rows were
 * read; the middle is then picked from the samples, without a second pass. When there are SAMPLES_MAX samples, every
 * other one is dropped, and from then on the distance is about twice as large. */
struct samples {
    struct sample {
        struct buf key;
        struct storage_cut before; /* the rows before this key */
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
    samples->spacing = samples->at[samples->count - 1].before.bytes / samples->count;
}

/* Adds the key as a sample, unless the last one is closer than `samples->spacing`. `before`: all rows before the
 * key. */
static err_t add_sample(struct samples *samples, struct bytes key,
                        const struct storage_size *before)
{
    if (samples->count == SAMPLES_MAX)
        drop_every_other(samples);
    if (samples->count > 0 &&
        before->bytes - samples->at[samples->count - 1].before.bytes < samples->spacing)
        return ERR_OK;
    struct sample *next = &samples->at[samples->count++];
    next->before = storage_size_end(before);
    return buf_append(&next->key, key);
}

/* Sets the middle and the cuts. The middle is the last sample in the first half, but at least the second sample: the
 * first one is the first key of the range, and a split there would leave the left half empty. */
static void choose_cuts(struct samples *samples, struct storage_size *size)
{
    unsigned middle = 1;
    uint64_t last = 0;
    while (middle + 1 < samples->count && samples->at[middle + 1].before.bytes <= size->bytes / 2)
        middle++;
    for (unsigned i = 1; i < samples->count; i++) {
        const struct sample *s = &samples->at[i];
        struct storage_cut cut = s->before;
        cut.key = buf_bytes(&s->key);
        bool is_far = cut.bytes - last >= (CUT_HEAD + cut.key.len) * BYTES_PER_CUT_BYTE;
        if (is_far || (i == middle && last > 0)) {
            storage_size_add_cut(size, cut);
            last = cut.bytes;
        }
    }
    if (middle < samples->count)
        size->middle = buf_take(&samples->at[middle].key);
}

/* Returns about how many bytes the data files have for the keys in [start, end). */
static uint64_t file_bytes(struct storage *store, struct bytes start, struct bytes end)
{
    struct range range;
    uint64_t sum = 0;
    if (bytes_compare(start, end) >= 0)
        return 0;
    must(range_init(&range, &(struct storage_range){ .start = start, .end = end }, NULL));
    for (unsigned side = 0; side < SIDES; side++) {
        const struct range_part *part = part_of(&range, side);
        sum += store->ops->bytes_within(store->engine, part->family, part->start, part->end);
    }
    range_free(&range);
    return sum;
}

/* Sets `ret` to the first `len` bytes of `key`, followed by `number`. */
static struct bytes key_with(struct bytes key, size_t len, uint64_t number, struct buf *ret)
{
    uint8_t tail[sizeof number];
    store_u64_be(tail, number);
    buf_clear(ret);
    must_append(ret, bytes_from(key.data, len));
    must_append(ret, bytes_from(tail, sizeof tail));
    return buf_bytes(ret);
}

/* Finds the `end` of a gap from `start` that has up to `most` bytes in files, and returns these bytes. One binary
 * search finds the prefix that both keys share, and a second one the next eight bytes. */
static uint64_t find_gap(struct storage *store, struct bytes start, uint64_t most, struct buf *end)
{
    size_t shared = 0;
    uint64_t number = 0, gap = 0;
    for (size_t above = start.len + 1; shared + 1 < above;) {
        size_t len = (shared + above) / 2;
        if (file_bytes(store, start, key_with(start, len, UINT64_MAX, end)) > most)
            shared = len;
        else
            above = len;
    }
    for (uint64_t bit = UINT64_C(1) << 63; bit > 0 && gap < most - most / 4; bit >>= 1) {
        uint64_t bytes = file_bytes(store, start, key_with(start, shared, number | bit, end));
        if (bytes <= most) {
            number |= bit;
            gap = bytes;
        }
    }
    (void)key_with(start, shared, number, end);
    return gap;
}

struct measurement {
    struct storage *store;
    const struct storage_range *range;
    const struct map *modes;
    struct reader reader;
    struct samples samples;
    struct storage_size sum;
    uint64_t stretch_bytes; /* 0: all rows are read */
    struct sample stretch;  /* where the present one has begun */
    uint64_t stretch_end;   /* compared with sum.bytes */
};

/* Skips a gap that begins with `key`, and counts its rows. Does not set `*skipped` if the stretch is too small a part
 * of the files to tell, or if the range ends soon. */
static err_t skip_gap(struct measurement *m, struct bytes key, bool *skipped, struct err *e)
{
    struct storage_range rest = *m->range;
    struct buf end = { 0 };
    const struct storage_cut *before = &m->stretch.before;
    uint64_t bytes = m->sum.bytes - before->bytes, keys = m->sum.keys - before->keys;
    uint64_t in_files = file_bytes(m->store, buf_bytes(&m->stretch.key), key),
             most = in_files * GAP_STRETCHES * m->stretch_bytes / bytes, gap = 0;
    if (in_files > m->stretch_bytes / 4 && most > in_files &&
        file_bytes(m->store, key, rest.end_unbounded ? BYTES("\xff\xff\xff\xff") : rest.end) > most)
        gap = find_gap(m->store, key, most, &end);
    rest.start = buf_bytes(&end);
    *skipped = gap > 0 && (rest.end_unbounded || bytes_compare(rest.start, rest.end) < 0);
    if (!*skipped) {
        buf_free(&end);
        return ERR_OK;
    }
    m->sum.bytes += bytes * gap / in_files;
    m->sum.live += (m->sum.live - before->live) * gap / in_files;
    m->sum.tombstones += (m->sum.tombstones - before->tombstones) * gap / in_files;
    m->sum.keys += (keys * gap + in_files / 2) / in_files;
    m->sum.is_sampled = true;
    buf_free(&m->stretch.key);
    m->stretch = (struct sample){ end, storage_size_end(&m->sum) };
    reader_close(&m->reader);
    return reader_open(m->store, &rest, m->modes, &m->reader, e);
}

static void add_key(struct measurement *m, const struct key_size *size)
{
    m->sum.bytes += size->bytes;
    m->sum.live += size->live;
    m->sum.tombstones += size->tombstones;
    m->sum.keys += size->rows;
    m->sum.has_unlisted |= size->is_unlisted;
    if (m->modes != NULL && size->mode == NULL && size->has[VERSIONED])
        m->sum.unknown_ns = size->ns;
}

/* Sets `m->sum` to the number and size of the rows, and `m->samples` to a sample of their keys. */
static err_t measure_rows(struct measurement *m, struct err *e)
{
    struct env_pace pace = store_pace(m->store);
    struct key_size key_size = { 0 };
    struct buf key = { 0 };
    err_t rc = reader_open(m->store, m->range, m->modes, &m->reader, e);
    must_append(&m->stretch.key, m->range->start);
    while (rc == ERR_OK) {
        bool end = false, skipped = false;
        rc = read_next_key(&m->reader, &key, &key_size, &end, e);
        if (rc != ERR_OK || end)
            break;
        if (add_sample(&m->samples, key_size.key, &m->sum) != ERR_OK) {
            rc = err_set(e, ERR_NOMEM, "no memory for a key");
        } else if (m->stretch_bytes > 0 && m->sum.bytes >= m->stretch_end) {
            rc = skip_gap(m, key_size.key, &skipped, e);
            m->stretch_end = m->sum.bytes + m->stretch_bytes;
        }
        env_pace(&pace, key_size.bytes, ENV_SLOWDOWN_MAX);
        if (!skipped)
            add_key(m, &key_size);
    }
    reader_close(&m->reader);
    buf_free(&m->stretch.key);
    buf_free(&key);
    store_pace_end(&pace, ENV_SLOWDOWN_MAX);
    return rc;
}

static err_t measure(struct storage *store, const struct storage_range *range,
                     const struct map *modes, uint64_t stretch_bytes, struct storage_size *ret,
                     struct err *e)
{
    struct measurement m = { store,
                             range,
                             modes,
                             .samples.spacing = stretch_bytes,
                             .stretch_bytes = stretch_bytes,
                             .stretch_end = stretch_bytes };
    err_t rc = storage_health(store, e);
    if (rc == ERR_OK)
        rc = measure_rows(&m, e);
    if (rc == ERR_OK) {
        choose_cuts(&m.samples, &m.sum);
        *ret = m.sum;
    }
    for (unsigned i = 0; i < m.samples.count; i++)
        buf_free(&m.samples.at[i].key);
    return rc == ERR_OK ? ERR_OK : err_wrap(e, rc, "could not measure a region");
}

err_t storage_measure(struct storage *store, const struct storage_range *range,
                      struct storage_size *ret, struct err *e)
{
    return measure(store, range, /* modes */ NULL, /* stretch_bytes */ 0, ret, e);
}

/* A gap may differ from its stretch: by deleted rows, by compression, or by rows that are in no file yet. */
err_t storage_estimate(struct storage *store, const struct storage_range *range,
                       const struct map *modes, uint64_t expected, struct storage_size *ret,
                       struct err *e)
{
    struct storage_size size = { 0 };
    err_t rc = measure(store, range, modes, expected / STRETCH_DIVISOR, &size, e);
    uint64_t off = size.bytes > expected ? size.bytes - expected : expected - size.bytes;
    if (rc != ERR_OK)
        return rc;
    if ((expected > 0 && size.middle.len == 0) ||
        (size.is_sampled && (off > expected / 8 || storage_size_is_mostly_tombstones(&size)))) {
        storage_size_free(&size);
        return measure(store, range, modes, /* stretch_bytes */ 0, ret, e);
    }
    *ret = size;
    return ERR_OK;
}
