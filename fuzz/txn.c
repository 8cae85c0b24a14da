/* Rows and steps of transactional namespaces. The input is a list of steps, each with its length in one byte before it.
 * They are applied in one batch, and again in a batch each that keeps no values. Both must give the same rows. */
#include <inttypes.h>

#include "fuzz.h"

#include "base/codec.h"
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

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t len)
{
    struct map keys[2] = { 0 };
    struct txn_batch *whole = txn_batch_new(
        (struct txn_rows){ read_row, write_row, keep_row, .self = &keys[0] }, 0, SIZE_MAX);
    struct txn_batch *single =
        txn_batch_new((struct txn_rows){ read_row, write_row, keep_row, .self = &keys[1] }, 0, 0);
    struct bytes in = bytes_from(data, len), step, first, last;
    struct txn_side side;
    uint8_t size;
    for (uint64_t ms = 1; take_u8(&in, &size) && take_bytes(&in, size, &step); ms += 300) {
        if (txn_side_decode(step, &side) || txn_row_decode(1, step, &side.row))
            FUZZ_CHECK(txn_row_has_side(&side.row) || txn_row_is_unlisted(&side.row) ||
                       txn_row_due(&side.row, 1) == UINT64_MAX);
        if (txn_step_check(step, &first, &last, NULL) != ERR_OK)
            continue;
        struct txn_step decoded;
        FUZZ_CHECK(txn_step_decode(step, &decoded));
        decoded.saves_room = size % 2 == 0;
        if (!is_truthful(decoded.ops, &keys[1]))
            continue;
        bool call_fails = decoded.kind == TXN_CALL && txn_batch_is_blocked(whole, 1, &decoded);
        struct txn_result a = txn_batch_apply(whole, 1, &decoded, hlc_pack(ms, 0));
        struct txn_result b = txn_batch_apply(single, 1, &decoded, hlc_pack(ms, 0));
        FUZZ_CHECK(a.rc == b.rc && a.rc != ERR_CORRUPTION && a.number == b.number &&
                   a.committed == b.committed && bytes_equal(a.value, b.value));
        FUZZ_CHECK(!call_fails || a.rc == ERR_KEY_LOCKED);
        must(txn_batch_flush(single, NULL));
        txn_batch_reset(single);
    }
    must(txn_batch_flush(whole, NULL));
    map_for_each(entry, &keys[0])
        compare(entry->value, key_of(&keys[1], entry->key));
    txn_batch_free(whole);
    txn_batch_free(single);
    free_keys(&keys[0]);
    free_keys(&keys[1]);
    return 0;
}
