/* Restores a hash or assertion namespace into one with other buckets or slots (model/slots.h), or into late slots.
 *
 *   a row of a hash namespace  -->  the same row in another slot
 *   an assertion               -->  the same, and its index rows
 *   an index row               -->  nothing: it lacks the subject or the predicate, which choose its slot */
#include "assert/assertion_row.h"
#include "base/codec.h"
#include "model/late_slots.h"
#include "restore_int.h"

static bool is_for_assertions(const struct target *t)
{
    return t->mode.kind == MODE_ASSERTION;
}

/* Finds the new slot for a key (`second` is {0}), or for a subject and a predicate. */
static err_t find_slot(struct target *t, struct bytes first, struct bytes second, uint16_t *ret,
                       struct err *e)
{
    struct buf result = { 0 };
    err_t rc = ERR_OK;
    if (t->source->function.len > 0 && t->function == NULL)
        rc = script_shard_open(t->source->function, /* account */ NULL, &t->function, e);
    if (t->function != NULL)
        rc = script_shard_call(t->function, first, second, &result, e);
    struct bytes shard_key = t->function != NULL ? buf_bytes(&result) : first;
    struct slots late = { t->slots.buckets, t->late_bits };
    if (rc == ERR_OK)
        *ret = late.bits > 0 ? late_slots_find(late, shard_key) : slots_find(t->slots, shard_key);
    buf_free(&result);
    return rc;
}

static err_t move_key(struct restore *r, struct target *t, struct backup_row row, struct err *e)
{
    uint8_t room[BACKUP_KEY_MAX], *at = room;
    uint16_t slot;
    if (!take_u16_be(&row.key, &slot))
        return err_set(e, ERR_CORRUPTION, "a key has no bucket");
    err_t rc = find_slot(t, row.key, (struct bytes){ 0 }, &slot, e);
    if (rc != ERR_OK)
        return rc;
    put_u16_be(&at, slot);
    put_bytes(&at, row.key);
    row.key = bytes_from(room, (size_t)(at - room));
    restore_write_row(r, t, &row);
    return ERR_OK;
}

static err_t move_assertion(struct restore *r, struct target *t, struct backup_row row,
                            struct err *e)
{
    struct assertion_row_key key;
    struct assertion a;
    struct bytes record;
    uint64_t stamp;
    uint16_t slot;
    if (row.kind != BACKUP_VERSIONED)
        return ERR_OK;
    if (!assertion_row_take_value(row.value, &stamp, &record) ||
        assertion_decode(record, &a) != ASSERTION_NONE)
        return err_set(e, ERR_CORRUPTION, "an assertion is malformed");
    err_t rc = find_slot(t, a.subject, a.predicate, &slot, e);
    if (rc != ERR_OK)
        return rc;
    struct assertion_id id = assertion_id_of(a.content);
    uint32_t place = late_slots_place(t->late_bits, slot);
    assertion_row_key(place, &id, &key);
    row.key = bytes_from(key.data, key.len);
    restore_write_row(r, t, &row);
    for (int i = 0; i < ASSERTION_INDEXES; i++) {
        assertion_row_index((enum assertion_index)i, place, &a, stamp, &id, &key);
        restore_write_row(
            r, t, &(struct backup_row){ .kind = BACKUP_RAW, .key = bytes_from(key.data, key.len) });
    }
    return ERR_OK;
}

void restore_place_row(struct restore *r, struct target *t, const struct backup_row *row)
{
    struct err e = { 0 };
    if (t->late_bits == 0 && t->slots.buckets == t->source_slots.buckets &&
        t->slots.bits == t->source_slots.bits)
        restore_write_row(r, t, row);
    else if ((is_for_assertions(t) ? move_assertion : move_key)(r, t, *row, &e) != ERR_OK)
        r->code = cli_fail(r->cli, CLI_FAILED, "a row of \"%.*s\" cannot get another bucket: %s",
                           (int)t->source->name.len, (const char *)t->source->name.data, e.msg);
}
