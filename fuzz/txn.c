/* Rows and steps of transactional namespaces. The input is a list of steps, each with its length in one byte before it.
 * They are applied in one batch, and again in a batch each that keeps no values. Both must give the same rows, and so
 * must batches of three steps with the hints of the first. Each item is also read as the row of a hint. */
#include <inttypes.h>

#include "fuzz.h"

#include "base/codec.h"
#include "base/crc32c.h"
#include "base/hlc.h"
#include "base/map.h"
#include "base/must.h"
#include "txn/batch.h"

struct key {
    struct buf history, name, rows[2]; /* by `is_side` */
    uint64_t version;
};

static struct key *key_of(struct map *keys, struct bytes name)
{
    struct key *key = map_get(keys, name);
    if (key == NULL) {
        key = must_calloc(1, sizeof *key);
        must_append(&key->name, name);
        must(map_put(keys, buf_bytes(&key->name), key, NULL));
    }
    return key;
}

static err_t read_row(void *keys, struct txn_stored *row, struct err *e)
{
    const struct key *key = key_of(keys, row->key);
    (void)e;
    row->version = key->version;
    row->bytes = buf_bytes(&key->rows[row->is_side]);
    return ERR_OK;
}

static err_t write_row(void *keys, const struct txn_stored *row, struct err *e)
{
    struct key *key = key_of(keys, row->key);
    (void)e;
    key->version = row->version;
    buf_clear(&key->rows[row->is_side]);
    return buf_append(&key->rows[row->is_side], row->bytes);
}

/* Notes the key's history as one string. */
static err_t keep_row(void *keys, const struct txn_stored *row, const struct txn_row *next,
                      struct err *e)
{
    struct key *key = key_of(keys, row->key);
    struct txn_row kept;
    (void)e;
    FUZZ_CHECK(txn_row_decode(row->version, row->bytes, &kept) && next->ordinal != 0);
    must_printf(&key->history, "%" PRIu64 ".%" PRIu64, next->committed, next->ordinal);
    return buf_append(&key->history, row->bytes);
}

static void compare(const struct key *a, const struct key *b)
{
    struct txn_row row = { 0 };
    struct txn_side side = { 0 };
    FUZZ_CHECK(a->version == b->version);
    FUZZ_CHECK(bytes_equal(buf_bytes(&a->history), buf_bytes(&b->history)));
    for (int i = 0; i < 2; i++)
        FUZZ_CHECK(bytes_equal(buf_bytes(&a->rows[i]), buf_bytes(&b->rows[i])));
    FUZZ_CHECK(a->version == 0 || txn_row_decode(a->version, buf_bytes(&a->rows[0]), &row));
    FUZZ_CHECK(txn_side_decode(buf_bytes(&a->rows[1]), &side) == txn_row_has_side(&row));
    FUZZ_CHECK(side.row.timer.id == row.timer.id && side.row.timer.due == row.timer.due);
}

static void free_keys(struct map *keys)
{
    map_for_each(entry, keys) {
        struct key *key = entry->value;
        buf_free(&key->name);
        buf_free(&key->history);
        buf_free(&key->rows[0]);
        buf_free(&key->rows[1]);
        free(key);
    }
    map_free(keys);
}

/* Apply relies on the leader for `has_no_row`. */
static bool is_truthful(struct bytes ops, struct map *keys)
{
    for (struct txn_op op; ops.len > 0 && txn_take_op(&ops, &op);)
        if (op.has_no_row && key_of(keys, op.key)->version != 0)
            return false;
    return true;
}

/* Takes `in` as hints, and as the row of a hint with the right checksum. An accepted row is given unchanged. */
static void take_hint(struct bytes in)
{
    struct buf forged = { 0 }, given = { 0 }, scratch = { 0 };
    struct txn_row hint, again;
    uint8_t checksum[4];
    (void)!txn_hints_take(&(struct txn_hints){ .in = in }, BYTES("k"), &hint);
    store_u32(checksum, crc32c(crc32c(/* name and position */ 1, BYTES("k")), in));
    must_append(&forged, bytes_from(&(uint8_t){ (uint8_t)in.len }, 1));
    must_append(&forged, in);
    must_append(&forged, bytes_from(checksum, sizeof checksum));
    if (txn_hints_take(&(struct txn_hints){ .in = buf_bytes(&forged) }, BYTES("k"), &hint)) {
        FUZZ_CHECK(hint.value.len <= TXN_VALUE_MAX && (hint.live || hint.value.len == 0));
        txn_hints_give(&(struct txn_hints){ .out = &given, .out_max = SIZE_MAX }, BYTES("k"),
                       &hint);
        struct txn_hints h = { .in = buf_bytes(&given) };
        FUZZ_CHECK(given.len == 0 || (txn_hints_take(&h, BYTES("k"), &again) &&
                                      txn_hints_check(&h, &again, &hint, &scratch)));
    }
    buf_free(&forged);
    buf_free(&given);
    buf_free(&scratch);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    struct map keys[3] = { 0 };
    struct txn_batch *whole = txn_batch_new(
        (struct txn_rows){ read_row, write_row, keep_row, .self = &keys[0] }, 0, SIZE_MAX);
    struct txn_batch *single =
        txn_batch_new((struct txn_rows){ read_row, write_row, keep_row, .self = &keys[1] }, 0, 0);
    struct txn_batch *hinted = txn_batch_new(
        (struct txn_rows){ read_row, write_row, keep_row, .self = &keys[2] }, 0, SIZE_MAX);
    struct buf hints = { 0 };
    struct bytes in = bytes_from(data, len), step, first, last;
    struct txn_side side;
    uint8_t size;
    for (uint64_t ms = 1; take_u8(&in, &size) && take_bytes(&in, size, &step); ms += 300) {
        if (txn_side_decode(step, &side) || txn_row_decode(1, step, &side.row))
            FUZZ_CHECK(txn_row_has_side(&side.row) || txn_row_is_unlisted(&side.row) ||
                       txn_row_due(&side.row, 1) == UINT64_MAX);
        take_hint(step);
        if (txn_step_check(step, &first, &last, NULL) != ERR_OK)
            continue;
        struct txn_step decoded;
        FUZZ_CHECK(txn_step_decode(step, &decoded));
        decoded.saves_room = size % 2 == 0;
        if (!is_truthful(decoded.ops, &keys[1]))
            continue;
        bool call_fails = decoded.kind == TXN_CALL && txn_batch_is_blocked(whole, 1, &decoded);
        buf_clear(&hints);
        txn_batch_begin_hints(whole, (struct txn_hints){ .out = &hints, .out_max = size });
        struct txn_result a = txn_batch_apply(whole, 1, &decoded, hlc_pack(ms, 0));
        txn_batch_end_hints(whole);
        txn_batch_begin_hints(hinted, (struct txn_hints){ .in = buf_bytes(&hints) });
        struct txn_result c = txn_batch_apply(hinted, 1, &decoded, hlc_pack(ms, 0));
        struct txn_hint_counts counts = txn_batch_end_hints(hinted);
        FUZZ_CHECK(counts.refused + counts.wrong == 0 && a.rc == c.rc && a.number == c.number &&
                   a.committed == c.committed && bytes_equal(a.value, c.value));
        if (ms / 300 % 3 == 0) {
            must(txn_batch_flush(hinted, NULL));
            txn_batch_reset(hinted);
        }
        struct txn_result b = txn_batch_apply(single, 1, &decoded, hlc_pack(ms, 0));
        FUZZ_CHECK(a.rc == b.rc && a.rc != ERR_CORRUPTION && a.number == b.number &&
                   a.committed == b.committed && bytes_equal(a.value, b.value));
        FUZZ_CHECK(!call_fails || a.rc == ERR_KEY_LOCKED);
        must(txn_batch_flush(single, NULL));
        txn_batch_reset(single);
    }
    must(txn_batch_flush(whole, NULL));
    must(txn_batch_flush(hinted, NULL));
    map_for_each(entry, &keys[0]) {
        compare(entry->value, key_of(&keys[1], entry->key));
        compare(entry->value, key_of(&keys[2], entry->key));
    }
    txn_batch_free(whole);
    txn_batch_free(single);
    txn_batch_free(hinted);
    buf_free(&hints);
    for (int i = 0; i < 3; i++)
        free_keys(&keys[i]);
    return 0;
}
