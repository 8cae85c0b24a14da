#include "batch_int.h"

#include <assert.h>
#include <stdlib.h>

#include "base/arena.h"
#include "base/codec.h"
#include "base/keys.h"
#include "base/map.h"
#include "base/must.h"
#include "base/u64.h"

enum {
    NS_BYTES = 4,
    KEPT_SLOTS_MAX = 4096, /* a reset frees larger tables */
};

struct txn_batch {
    struct txn_rows rows;
    struct map slots;               /* by namespace and key */
    struct txn_slot *first, **last; /* the same, in the order in which they were read */
    struct txn_slot *unreported;    /* those with `row_unreported` */
    struct arena memory;
    size_t keep_bytes, kept_bytes, unflushed_bytes;
    struct txn_change *changes;
    uint32_t change_count, change_cap;
    struct txn_growth growth;
    struct txn_hints hints;
    uint64_t entry; /* a count */
    struct buf encoded;
    err_t rc; /* the first error of `rows` */
    struct err error;
};

struct txn_batch *txn_batch_new(struct txn_rows rows, uint64_t seed, size_t keep_bytes)
{
    struct txn_batch *b = must_calloc(1, sizeof *b);
    b->rows = rows;
    b->keep_bytes = keep_bytes;
    b->last = &b->first;
    map_init(&b->slots, seed);
    arena_init(&b->memory, SIZE_MAX, NULL, 0);
    return b;
}

static void free_tables(struct txn_batch *b)
{
    map_free(&b->slots);
    free(b->changes);
    b->changes = NULL;
    b->change_cap = 0;
}

void txn_batch_free(struct txn_batch *b)
{
    if (b == NULL)
        return;
    free_tables(b);
    arena_free(&b->memory);
    buf_free(&b->encoded);
    free(b);
}

void txn_batch_reset(struct txn_batch *b)
{
    if (b->slots.cap > KEPT_SLOTS_MAX || b->change_cap > KEPT_SLOTS_MAX)
        free_tables(b);
    else
        map_clear(&b->slots);
    arena_reset(&b->memory);
    b->first = b->unreported = NULL;
    b->last = &b->first;
    b->rc = ERR_OK;
    b->kept_bytes = b->unflushed_bytes = b->change_count = 0;
}

struct bytes txn_batch_copy(struct txn_batch *b, struct bytes bytes)
{
    if (bytes.len == 0)
        return BYTES("");
    void *copy = must_have(arena_alloc(&b->memory, bytes.len));
    return bytes_from(memcpy(copy, bytes.data, bytes.len), bytes.len);
}

struct bytes txn_batch_copy_write(struct txn_batch *b, const struct txn_op *op)
{
    struct txn_op write = *op;
    write.key = BYTES("");
    write.check = 0;
    txn_put_op(&b->encoded, &write);
    struct bytes copy = txn_batch_copy(b, buf_bytes(&b->encoded));
    buf_clear(&b->encoded);
    return copy;
}

void txn_batch_add_change(struct txn_batch *b, const struct txn_change *change)
{
    must_grow(b->changes, b->change_cap, b->change_count + 1);
    b->changes[b->change_count++] = *change;
}

const struct txn_change *txn_batch_changes(const struct txn_batch *b, uint32_t *count)
{
    *count = b->rc == ERR_OK ? b->change_count : 0;
    return b->changes;
}

struct txn_growth txn_batch_take_growth(struct txn_batch *b)
{
    struct txn_growth growth = b->growth;
    b->growth = (struct txn_growth){ 0 };
    return growth;
}

static void count_slot(struct txn_slot *s)
{
    s->counted_bytes = (int64_t)txn_row_bytes(&s->row, s->key.len);
    s->counted_live = (int64_t)txn_row_live_bytes(&s->row, s->key.len);
    s->counted_rows = (s->row.version != 0) + txn_row_has_side(&s->row);
}

/* ---- Reading ---- */

static struct txn_stored read_stored(struct txn_batch *b, struct txn_slot *s, bool is_side)
{
    struct txn_stored stored = { .ns = s->ns, .key = s->key, .is_side = is_side };
    err_t rc = b->rc == ERR_OK ? b->rows.read(b->rows.self, &stored, &b->error) : b->rc;
    if (rc == ERR_OK)
        return stored;
    s->damaged = true;
    if (rc != ERR_CORRUPTION)
        b->rc = rc;
    return (struct txn_stored){ 0 };
}

/* The result is valid until the next read. */
static struct txn_row read_row(struct txn_batch *b, struct txn_slot *s)
{
    struct txn_row row;
    struct txn_stored stored = read_stored(b, s, /* is_side */ false);
    if (txn_row_decode(stored.version, stored.bytes, &row))
        return row;
    s->damaged = s->damaged || stored.bytes.len > 0;
    return (struct txn_row){ 0 };
}

void txn_batch_begin_hints(struct txn_batch *b, struct txn_hints hints)
{
    assert(b->hints.out == NULL && b->hints.in.len == 0);
    b->hints = hints;
    b->entry++;
}

struct txn_hint_counts txn_batch_end_hints(struct txn_batch *b)
{
    struct txn_hint_counts counts = b->hints.counts;
    b->hints = (struct txn_hints){ 0 };
    return counts;
}

static bool check_hint(struct txn_batch *b, const struct txn_slot *s, const struct txn_row *hint,
                       const struct txn_row *own)
{
    return txn_hints_check(&b->hints, hint, s->damaged ? NULL : own, &b->encoded);
}

/* Like read_row(), but reads only a sample of the rows that have a hint. */
static struct txn_row hinted_row(struct txn_batch *b, struct txn_slot *s,
                                 const struct txn_row *hint)
{
    if (b->rows.checks_claims || b->hints.is_sample) {
        struct txn_row own = read_row(b, s);
        if (!check_hint(b, s, hint, &own))
            return own;
    }
    b->hints.counts.used++;
    s->is_hinted = true;
    return *hint;
}

static void fill_slot(struct txn_batch *b, struct txn_slot *s, struct txn_row row)
{
    s->row = row;
    count_slot(s);
    s->row.lease.key = txn_batch_copy(b, s->row.lease.key);
    s->row.lock.primary = txn_batch_copy(b, s->row.lock.primary);
    s->row.timer.call = txn_batch_copy(b, s->row.timer.call);
    if (txn_slot_lacks_value(s))
        return;
    /* a small entry can name thousands of large values */
    b->kept_bytes += s->row.value.len;
    s->row.value.data =
        b->kept_bytes <= b->keep_bytes ? txn_batch_copy(b, s->row.value).data : NULL;
}

static struct txn_slot *add_slot(struct txn_batch *b, uint32_t ns, struct bytes name)
{
    name = txn_batch_copy(b, name);
    struct txn_slot *s = must_have(arena_zalloc(&b->memory, 1, sizeof *s));
    s->ns = ns;
    s->key = bytes_from(name.data + NS_BYTES, name.len - NS_BYTES);
    must(map_put(&b->slots, name, s, NULL));
    *b->last = s;
    b->last = &s->next;
    return s;
}

/* Replicas cut their batches differently. So an entry has a hint for a key even if the batch has its slot already. */
struct txn_slot *txn_slot_of(struct txn_batch *b, uint32_t ns, struct bytes key, bool has_no_row)
{
    uint8_t room[NS_BYTES + KEYS_LEN_MAX];
    struct bytes name = keys_encode(ns, key, room);
    struct txn_slot *s = map_get(&b->slots, name);
    bool is_new = s == NULL;
    if (is_new)
        s = add_slot(b, ns, name);
    else if (s->entry == b->entry)
        return s;
    s->entry = b->entry;
    if (has_no_row) {
        assert(!is_new || !b->rows.checks_claims ||
               read_stored(b, s, /* is_side */ false).bytes.len == 0);
        return s;
    }
    struct txn_row hint;
    bool has_hint = txn_hints_take(&b->hints, name, &hint);
    if (is_new)
        fill_slot(b, s, has_hint ? hinted_row(b, s, &hint) : read_row(b, s));
    else if (has_hint)
        check_hint(b, s, &hint, &s->row);
    txn_hints_give(&b->hints, name, s->damaged ? NULL : &s->row);
    return s;
}

void txn_slot_replace_hint(struct txn_batch *b, struct txn_slot *s)
{
    if (!s->is_hinted || !txn_slot_lacks_value(s))
        return;
    assert(!s->row_changed);
    struct txn_row own = read_row(b, s);
    check_hint(b, s, &s->row, &own);
    s->is_hinted = false;
    fill_slot(b, s, own);
}

/* The result is valid until the next read. */
static struct bytes read_value(struct txn_batch *b, struct txn_slot *s)
{
    assert(!s->is_hinted); /* the head of a leader must not get the value of this replica */
    return read_row(b, s).value;
}

void txn_slot_load_value(struct txn_batch *b, struct txn_slot *s)
{
    if (txn_slot_lacks_value(s))
        s->row.value = txn_batch_copy(b, read_value(b, s));
}

void txn_slot_load_side(struct txn_batch *b, struct txn_slot *s)
{
    struct txn_side side;
    if (s->pending.len > 0 || !txn_side_decode(read_stored(b, s, /* is_side */ true).bytes, &side))
        return;
    s->pending = txn_batch_copy(b, side.pending);
    s->keys = txn_batch_copy(b, side.keys);
}

const struct txn_row *txn_batch_row(struct txn_batch *b, uint32_t ns, struct bytes key,
                                    size_t len_max)
{
    struct txn_slot *s = txn_slot_of(b, ns, key, /* has_no_row */ false);
    txn_slot_replace_hint(b, s);
    if (s->row.value.len <= len_max)
        txn_slot_load_value(b, s);
    return &s->row;
}

/* ---- Writing ---- */

void txn_slot_mark_changed(struct txn_batch *b, struct txn_slot *s)
{
    int64_t bytes = s->counted_bytes, live = s->counted_live, rows = s->counted_rows;
    count_slot(s);
    b->growth.bytes += s->counted_bytes - bytes;
    b->growth.live += s->counted_live - live;
    b->growth.tombstones += (s->counted_live == 0 ? s->counted_bytes : 0) - (live == 0 ? bytes : 0);
    b->growth.rows += s->counted_rows - rows;
    b->growth.unlisted += txn_row_is_unlisted(&s->row);
    b->growth.shifted +=
        u64_max((uint64_t)llabs(s->counted_bytes - bytes), (uint64_t)llabs(s->counted_live - live));
    if (!s->row_unreported) {
        s->next_unreported = b->unreported;
        b->unreported = s;
    }
    s->row_changed = s->row_unreported = true;
    b->unflushed_bytes += s->row.value.len;
}

size_t txn_batch_unflushed_bytes(const struct txn_batch *b)
{
    return b->unflushed_bytes;
}

static void write_encoded(struct txn_batch *b, txn_row_writer *write, const struct txn_slot *s,
                          bool is_side)
{
    struct txn_stored stored = { s->ns, s->key, is_side, s->row.version, buf_bytes(&b->encoded) };
    if (b->rc == ERR_OK)
        b->rc = write(b->rows.self, &stored, &b->error);
    buf_clear(&b->encoded);
}

/* Returns the key's row with its value, without a copy that would stay until the reset. Valid until the next read. */
static struct txn_row whole_row(struct txn_batch *b, struct txn_slot *s)
{
    struct txn_row row = s->row;
    if (txn_slot_lacks_value(s))
        row.value = read_value(b, s);
    return row;
}

void txn_slot_keep(struct txn_batch *b, struct txn_slot *s, const struct txn_row *next)
{
    struct txn_row row = whole_row(b, s);
    row.lock = (struct txn_lock){ 0 };
    row.timer = (struct txn_timer){ 0 };
    txn_row_encode(&row, &b->encoded);
    struct txn_stored stored = {
        .ns = s->ns, .key = s->key, .version = row.version, .bytes = buf_bytes(&b->encoded)
    };
    if (b->rc == ERR_OK)
        b->rc = b->rows.keep(b->rows.self, &stored, next, &b->error);
    buf_clear(&b->encoded);
}

static void write_rows(struct txn_batch *b, txn_row_writer *write, struct txn_slot *s,
                       bool row_changed, bool side_changed)
{
    bool has_side = txn_row_has_side(&s->row);
    if (row_changed) {
        struct txn_row row = whole_row(b, s);
        if (row.version != 0)
            txn_row_encode(&row, &b->encoded);
        write_encoded(b, write, s, /* is_side */ false);
    }
    if (side_changed && (has_side || s->had_side)) {
        struct txn_side side = { s->row, s->pending, s->keys };
        side.row.lock.commit = 0; /* TXN_DECIDE leaves the side row as it is */
        if (has_side)
            txn_side_encode(&side, &b->encoded);
        write_encoded(b, write, s, /* is_side */ true);
    }
}

static void write_slot(struct txn_batch *b, struct txn_slot *s)
{
    write_rows(b, b->rows.write, s, s->row_changed, s->side_changed);
    s->row_changed = s->side_changed = false;
}

void txn_batch_report(struct txn_batch *b, txn_row_writer *report)
{
    for (struct txn_slot *s = b->unreported; s != NULL; s = s->next_unreported) {
        write_rows(b, report, s, /* row_changed */ true, s->side_unreported);
        s->row_unreported = s->side_unreported = false;
    }
    b->unreported = NULL;
}

void txn_batch_evict(struct txn_batch *b, uint32_t ns, struct bytes key)
{
    uint8_t room[NS_BYTES + KEYS_LEN_MAX];
    struct txn_slot *s = map_remove(&b->slots, keys_encode(ns, key, room));
    if (s != NULL)
        write_slot(b, s);
}

void txn_batch_evict_namespace(struct txn_batch *b, uint32_t ns)
{
    for (const struct txn_slot *s = b->first; s != NULL; s = s->next)
        if (s->ns == ns)
            txn_batch_evict(b, ns, s->key);
}

err_t txn_batch_flush(struct txn_batch *b, struct err *e)
{
    for (struct txn_slot *s = b->first; s != NULL; s = s->next)
        write_slot(b, s);
    b->unflushed_bytes = 0;
    return txn_batch_error(b, e);
}

err_t txn_batch_error(const struct txn_batch *b, struct err *e)
{
    return b->rc == ERR_OK ? ERR_OK : err_set(e, b->rc, "%s", b->error.msg);
}
