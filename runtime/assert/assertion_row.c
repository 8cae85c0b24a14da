#include "assert/assertion_row.h"

#include <assert.h>

#include "base/codec.h"
#include "model/late_slots.h"

/* the byte after the slot in the keys of each index */
static const uint8_t kinds[ASSERTION_INDEXES] = { 's', 'p' };

/* Writes the place and the kind, with which every row key begins. Returns a pointer to the byte after them. */
static uint8_t *begin_key(struct assertion_row_key *ret, uint32_t place, uint8_t kind)
{
    uint8_t *at = ret->data;
    put_u16_be(&at, (uint16_t)place);
    if (place > UINT16_MAX)
        put_u8(&at, (uint8_t)(LATE_SLOTS_MARK + (place >> 16)));
    put_u8(&at, kind);
    return at;
}

/* Takes the place and the kind from a key. False: it has another kind. */
static bool take_beginning(struct bytes *key, uint8_t kind, uint32_t *place)
{
    uint8_t found;
    uint16_t number;
    if (!take_u16_be(key, &number) || !take_u8(key, &found))
        return false;
    *place = number;
    if (found <= LATE_SLOTS_MARK)
        return found == kind;
    *place |= (uint32_t)(found - LATE_SLOTS_MARK) << 16;
    return take_u8(key, &found) && found == kind;
}

static void end_key(struct assertion_row_key *ret, const uint8_t *at)
{
    ret->len = (size_t)(at - ret->data);
    assert(ret->len <= sizeof ret->data);
}

void assertion_row_key(uint32_t place, const struct assertion_id *id, struct assertion_row_key *ret)
{
    uint8_t *at = begin_key(ret, place, 'a');
    put_bytes(&at, bytes_from(id->bytes, sizeof id->bytes));
    end_key(ret, at);
}

bool assertion_row_take_key(struct bytes key, uint32_t *place, struct assertion_id *id)
{
    return take_beginning(&key, 'a', place) && assertion_id_read(key, id);
}

void assertion_row_prefix(enum assertion_index index, uint32_t place, struct bytes text,
                          struct assertion_row_key *ret)
{
    assert(text.len <= ASSERTION_SUBJECT_MAX);
    uint8_t *at = begin_key(ret, place, kinds[index]);
    put_bytes(&at, text);
    put_u8(&at, 0);
    end_key(ret, at);
}

void assertion_row_append_stamp(uint64_t stamp, struct assertion_row_key *prefix)
{
    uint8_t *at = prefix->data + prefix->len;
    /* inverted, so that higher stamps sort first */
    put_u64_be(&at, ~stamp);
    end_key(prefix, at);
}

void assertion_row_index(enum assertion_index index, uint32_t place, const struct assertion *a,
                         uint64_t stamp, const struct assertion_id *id,
                         struct assertion_row_key *ret)
{
    struct bytes text = index == ASSERTION_BY_PREDICATE ? a->predicate : a->subject;
    assertion_row_prefix(index, place, text, ret);
    assertion_row_append_stamp(stamp, ret);
    uint8_t *at = ret->data + ret->len;
    put_bytes(&at, bytes_from(id->bytes, sizeof id->bytes));
    end_key(ret, at);
}

bool assertion_row_take_index_key(enum assertion_index index, struct bytes key, uint64_t *stamp,
                                  struct assertion_id *id)
{
    enum { TAIL = 1 + 8 + ASSERTION_ID_SIZE }; /* bytes of the 0, the stamp and the id */
    uint32_t place;
    if (!take_beginning(&key, kinds[index], &place) || key.len < TAIL)
        return false;
    struct bytes tail = bytes_from(key.data + key.len - TAIL, TAIL);
    if (tail.data[0] != 0 || !assertion_id_read(bytes_from(tail.data + 9, ASSERTION_ID_SIZE), id))
        return false;
    *stamp = ~load_u64_be(tail.data + 1);
    return true;
}

err_t assertion_row_value(uint64_t stamp, struct bytes record, struct buf *ret)
{
    uint8_t *at = buf_reserve(ret, 8 + record.len);
    if (at == NULL)
        return ERR_NOMEM;
    put_u64_be(&at, stamp);
    put_bytes(&at, record);
    ret->len += 8 + record.len;
    return ERR_OK;
}

bool assertion_row_take_value(struct bytes value, uint64_t *stamp, struct bytes *record)
{
    if (!take_u64_be(&value, stamp))
        return false;
    *record = value;
    return true;
}
