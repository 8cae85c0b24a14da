/* Byte strings with their length before them, and the groups of fields that rows and steps share. */
#pragma once

#include "base/codec.h"
#include "base/keys.h"
#include "base/must.h"
#include "txn/row.h"

static inline void txn_put_number(struct buf *out, uint64_t number)
{
    uint8_t *at = must_have(buf_reserve(out, VARINT_MAX));
    put_varint(&at, number);
    out->len = (size_t)(at - out->data);
}

static inline void txn_put_sized(struct buf *out, struct bytes bytes)
{
    txn_put_number(out, bytes.len);
    must_append(out, bytes);
}

static inline bool txn_take_sized(struct bytes *in, size_t len_max, struct bytes *ret)
{
    uint64_t len;
    return take_varint(in, &len) && len <= len_max && take_bytes(in, (size_t)len, ret);
}

static inline void txn_put_lease(struct buf *out, const struct txn_lease *lease)
{
    txn_put_sized(out, lease->key);
    if (lease->key.len > 0)
        txn_put_number(out, lease->version);
}

static inline bool txn_take_lease(struct bytes *in, struct txn_lease *ret)
{
    return txn_take_sized(in, KEYS_LEN_MAX, &ret->key) &&
           (ret->key.len == 0 || take_varint(in, &ret->version));
}

static inline void txn_put_lock(struct buf *out, const struct txn_lock *lock)
{
    txn_put_number(out, lock->attempt);
    if (lock->attempt == 0)
        return;
    txn_put_number(out, lock->deadline);
    txn_put_number(out, lock->commit);
    txn_put_sized(out, lock->primary);
}

static inline bool txn_take_lock(struct bytes *in, struct txn_lock *ret)
{
    return take_varint(in, &ret->attempt) &&
           (ret->attempt == 0 ||
            (take_varint(in, &ret->deadline) && take_varint(in, &ret->commit) &&
             txn_take_sized(in, KEYS_LEN_MAX, &ret->primary)));
}

static inline void txn_put_timer(struct buf *out, const struct txn_timer *timer)
{
    txn_put_number(out, timer->id);
    if (timer->id == 0)
        return;
    txn_put_number(out, timer->due);
    txn_put_number(out, timer->failures);
    txn_put_sized(out, timer->call);
}

static inline bool txn_take_timer(struct bytes *in, struct txn_timer *ret)
{
    uint64_t failures = 0;
    bool is_valid = take_varint(in, &ret->id) &&
                    (ret->id == 0 || (take_varint(in, &ret->due) && take_varint(in, &failures) &&
                                      txn_take_sized(in, TXN_TIMER_CALL_MAX, &ret->call)));
    ret->failures = (uint32_t)failures;
    return is_valid;
}
