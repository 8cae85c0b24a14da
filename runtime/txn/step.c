#include "txn/step.h"

#include "sized.h"

/* in the kind of a step or write: the fields of cluster version 4 follow the others */
enum { IS_LONG = 0x40 };
enum { HAS_NO_ROW = 0x20, WRITE_BITS = HAS_NO_ROW - 1 }; /* in the kind of a write */
enum { HAS_KEEP = 0x40 }; /* in the outcome of a step: `keep` follows its number */
enum { KEEPS_HISTORY = 0x20, KIND_BITS = KEEPS_HISTORY - 1 };    /* in the kind of a step */
enum { SETS_TIMER = 1, KEEPS_EXPIRY = 2, LEAVES_TOMBSTONE = 4 }; /* the flags of a long write */

void txn_put_op(struct buf *ops, const struct txn_op *op)
{
    unsigned flags = (op->sets_timer ? SETS_TIMER : 0) | (op->keeps_expiry ? KEEPS_EXPIRY : 0) |
                     (op->leaves_tombstone ? LEAVES_TOMBSTONE : 0);
    bool is_long = op->write != 0 && (op->expires != 0 || flags != 0);
    txn_put_sized(ops, op->key);
    txn_put_number(ops, op->index);
    txn_put_number(ops, op->check);
    txn_put_number(ops, op->write | (is_long ? IS_LONG : 0) | (op->has_no_row ? HAS_NO_ROW : 0));
    if (op->check != 0) {
        txn_put_number(ops, op->number);
        txn_put_sized(ops, op->expected);
    }
    if (op->write != 0) {
        txn_put_sized(ops, op->value);
        txn_put_number(ops, (uint64_t)op->delta);
        txn_put_number(ops, op->ttl_ms);
        txn_put_lease(ops, &op->lease);
    }
    if (is_long) {
        txn_put_number(ops, op->expires);
        txn_put_number(ops, flags);
        txn_put_timer(ops, &op->timer);
    }
}

bool txn_take_op(struct bytes *ops, struct txn_op *ret)
{
    uint64_t index, delta = 0;
    uint8_t check, write, flags = 0;
    *ret = (struct txn_op){ 0 };
    if (!txn_take_sized(ops, KEYS_LEN_MAX, &ret->key) || !take_varint(ops, &index) ||
        index > UINT32_MAX || !take_u8(ops, &check) || check > TXN_CHECK_ENDED ||
        check == TXN_CHECK_RANGE || !take_u8(ops, &write) ||
        (write != 0 && (write & WRITE_BITS) == 0) ||
        (write & ~(IS_LONG | HAS_NO_ROW)) > TXN_WRITE_EXPIRE)
        return false;
    if (check != 0 &&
        !(take_varint(ops, &ret->number) && txn_take_sized(ops, SIZE_MAX, &ret->expected)))
        return false;
    if (write != 0 && !(txn_take_sized(ops, SIZE_MAX, &ret->value) && take_varint(ops, &delta) &&
                        take_varint(ops, &ret->ttl_ms) && txn_take_lease(ops, &ret->lease)))
        return false;
    if ((write & IS_LONG) != 0 && !(take_varint(ops, &ret->expires) && take_u8(ops, &flags) &&
                                    txn_take_timer(ops, &ret->timer)))
        return false;
    ret->sets_timer = (flags & SETS_TIMER) != 0;
    ret->keeps_expiry = (flags & KEEPS_EXPIRY) != 0;
    ret->leaves_tombstone = (flags & LEAVES_TOMBSTONE) != 0;
    ret->index = (uint32_t)index;
    ret->check = check;
    ret->write = write & WRITE_BITS;
    ret->has_no_row = (write & HAS_NO_ROW) != 0;
    ret->delta = (int64_t)delta;
    return ret->ttl_ms <= TXN_TTL_MS_MAX &&
           (ret->write != TXN_WRITE_TOUCH || ret->ttl_ms != 0 || ret->expires != 0);
}

void txn_step_encode(const struct txn_step *step, struct buf *out)
{
    bool is_long = step->version != 0 || step->result.len > 0;
    txn_put_number(out, step->kind | (is_long ? IS_LONG : 0) |
                            (step->keeps_history ? KEEPS_HISTORY : 0));
    txn_put_number(out, step->retention_s);
    txn_put_lock(out, &step->lock);
    txn_put_sized(out, step->keys);
    txn_put_number(out, step->outcome | (step->keep.seconds != 0 ? HAS_KEEP : 0));
    txn_put_number(out, step->number);
    if (step->keep.seconds != 0) {
        txn_put_number(out, step->keep.seconds);
        txn_put_number(out, step->keep.room_kib);
        txn_put_number(out, step->keep.reply_bytes);
    }
    if (is_long) {
        txn_put_number(out, step->version);
        txn_put_sized(out, step->result);
    }
    must_append(out, step->ops);
}

static bool take_keep(struct bytes *in, struct txn_keep *ret)
{
    uint64_t seconds, room_kib, reply_bytes;
    if (!take_varint(in, &seconds) || seconds == 0 || seconds > UINT32_MAX ||
        !take_varint(in, &room_kib) || room_kib > UINT32_MAX || !take_varint(in, &reply_bytes) ||
        reply_bytes > TXN_REPLY_MAX)
        return false;
    *ret = (struct txn_keep){ (uint32_t)seconds, (uint32_t)room_kib, (uint32_t)reply_bytes };
    return true;
}

bool txn_step_decode(struct bytes in, struct txn_step *ret)
{
    uint8_t kind, outcome;
    uint64_t retention_s;
    *ret = (struct txn_step){ 0 };
    if (!take_u8(&in, &kind) || (kind & KIND_BITS) < TXN_RAW ||
        (kind & ~(IS_LONG | KEEPS_HISTORY)) > TXN_LAST_STEP || !take_varint(&in, &retention_s) ||
        retention_s > UINT32_MAX || !txn_take_lock(&in, &ret->lock) ||
        !txn_take_sized(&in, TXN_KEY_BYTES_MAX, &ret->keys) || !take_u8(&in, &outcome) ||
        !err_is_wire(outcome & ~HAS_KEEP) || !take_varint(&in, &ret->number) ||
        ((outcome & HAS_KEEP) != 0 && !take_keep(&in, &ret->keep)))
        return false;
    size_t result_max = ret->keep.seconds != 0 ? TXN_KEPT_RESULT_MAX : TXN_RESULT_MAX;
    if ((kind & IS_LONG) != 0 &&
        !(take_varint(&in, &ret->version) && txn_take_sized(&in, result_max, &ret->result)))
        return false;
    ret->kind = kind & KIND_BITS;
    ret->keeps_history = (kind & KEEPS_HISTORY) != 0;
    ret->retention_s = (uint32_t)retention_s;
    ret->outcome = outcome & ~HAS_KEEP;
    ret->ops = in;
    return true;
}

/* True if the step has the fields that its kind needs. `count`: of its ops. */
static bool is_complete(const struct txn_step *step, unsigned count)
{
    const struct txn_lock *lock = &step->lock;
    if (step->retention_s == 0 && step->kind != TXN_TICK)
        return false;
    if (step->keep.reply_bytes != 0 && step->kind != TXN_REPLY &&
        (step->kind != TXN_DECIDE || lock->attempt == 0 || step->result.len > 0))
        return false;
    switch (step->kind) {
    case TXN_REPLY:
        if (lock->attempt == 0)
            return count == 1 && step->result.len == 0;
        return count == 1 && step->result.len > 0 && step->number < step->keep.reply_bytes &&
               step->number + step->result.len <= step->keep.reply_bytes;
    case TXN_LOCK:
        return lock->primary.len > 0 && lock->deadline != 0 && lock->commit == 0;
    case TXN_LOCK_AND_DECIDE:
        return lock->deadline != 0 && lock->commit != 0 && step->result.len == 0;
    case TXN_DECIDE:
        return count <= 2 && (step->outcome != ERR_OK || lock->commit != 0);
    case TXN_FINISH:
        return lock->commit != 0;
    case TXN_RELEASE:
        return lock->attempt != 0;
    case TXN_RESOLVE:
    case TXN_EXTEND:
        return count == 1 && lock->deadline != 0;
    default:
        return count == 1 || step->kind == TXN_COMMIT || step->kind == TXN_SWEEP ||
               step->kind == TXN_CALL;
    }
}

static err_t malformed(struct err *e)
{
    return err_set(e, ERR_INVALID_ARGUMENT, "a step of a transaction is malformed");
}

err_t txn_step_check(struct bytes in, struct bytes *first, struct bytes *last, struct err *e)
{
    struct txn_step step;
    struct txn_op op;
    struct bytes lowest = { 0 }, highest = { 0 }, written = { 0 };
    unsigned count = 0;
    if (!txn_step_decode(in, &step))
        return malformed(e);
    do {
        if (!txn_take_op(&step.ops, &op) || ++count > TXN_OPS_MAX ||
            (op.key.len == 0 && step.kind != TXN_TICK) || bytes_compare(op.key, highest) < 0 ||
            (op.write != 0 && bytes_equal(op.key, written)) ||
            (op.has_no_row && step.kind != TXN_CALL))
            return malformed(e);
        if (op.value.len > TXN_VALUE_MAX)
            return err_set(
                e, ERR_TOO_LARGE,
                "the value has %zu bytes: in a namespace of the mode txn the limit is %d",
                op.value.len, TXN_VALUE_MAX);
        lowest = count == 1 ? op.key : lowest;
        highest = op.key;
        written = op.write != 0 ? op.key : written;
    } while (step.ops.len > 0);
    bool writes_only_primary =
        bytes_equal(written, step.lock.primary) && bytes_equal(lowest, highest);
    if (!is_complete(&step, count) ||
        (step.kind == TXN_LOCK_AND_DECIDE && (written.len == 0 || !writes_only_primary)))
        return malformed(e);
    *first = lowest;
    *last = highest;
    return ERR_OK;
}

bool txn_check_holds(const struct txn_op *op, const struct txn_row *row, uint64_t floor)
{
    switch (op->check) {
    case TXN_CHECK_VERSION:
        return row->live && row->version == op->number;
    case TXN_CHECK_ABSENT:
        return !row->live;
    case TXN_CHECK_EXISTS:
        return row->live;
    case TXN_CHECK_VALUE:
        return row->live && bytes_equal(row->value, op->expected);
    case TXN_CHECK_UNCHANGED:
        return (row->changed != 0 ? row->changed : floor) <= op->number;
    case TXN_CHECK_TIMER:
        return row->timer.id == op->number;
    case TXN_CHECK_EXPIRY:
        return row->expires == op->number;
    case TXN_CHECK_ENDED:
        return row->expired && row->version - 1 == op->number;
    default:
        return op->check == 0;
    }
}
