/* A step: what one COMMAND_TXN does to keys of one region. docs/internals/transactions.md has the protocol.
 *
 *   step   kind u8 | the other fields of struct txn_step | op op ...
 *
 * A step has at least one op. Ops are in ascending order of their keys. Several may have the same key, but only one of
 * these may write. All checks see the rows as they were before the step's writes, and after overdue values expired. */
#pragma once

#include "model/txn_wire.h"
#include "txn/row.h"

enum {
    TXN_OPS_MAX = 32768,              /* of a step */
    TXN_OVERDUE_KEYS_MAX = 4096,      /* that one reader lets expire at once */
    TXN_OVERDUE_BYTES_MAX = 32 << 10, /* of these keys */
    /* bytes of the present values of the keys that one step locks, touches or expires: these rows are written again */
    TXN_REWRITE_BYTES_MAX = 4 << 20,
    TXN_RESULT_MAX = 64 << 10,      /* bytes of a step's `result` */
    TXN_KEPT_RESULT_MAX = 1 << 20,  /* the same with `keep` */
    TXN_REPLY_MAX = 128 << 20,      /* bytes of a result in parts */
    TXN_WHOLE_REPLY_MAX = 16 << 20, /* of one that a repeat gets whole */
};

/* The numbers are on disk.
 *
 * Results are a struct storage_result, whose `version` is called *the number* here. RAW, CAS, COMMIT and LOCK do all or
 * nothing, and get ERR_KEY_LOCKED if one of their keys has a lock; so do all commands of the same request. That and
 * ERR_ABORTED are never recorded for an exactly-once write. Only RAW, CAS, COMMIT, CALL, REPLY and the steps that
 * decide may be one. */
enum txn_step_kind {
    TXN_RAW = 1, /* one op, with the result of a raw put or delete */
    TXN_CAS = 2, /* one op, with the result of a versioned put or delete */
    /* A whole transaction. All written keys get the same version. OK: the number is the sum of the last ADD, or
     * without one that version (after only a TOUCH, the key's own).
     * After these errors it is the op's `index`: CONFLICT, a check has failed (the lowest
     * index); NOT_FOUND, TOUCH or EXPIRE of an absent key; NOT_A_NUMBER; OVERFLOW;
     * TOO_LARGE, TXN_REWRITE_BYTES_MAX.
     * If `number` is not 0, it is the commit stamp of the attempt whose checks these are. ABORTED: a key is newer. */
    TXN_COMMIT = 3,
    /* Tests like COMMIT, then locks the keys of the ops that write. Needs `lock` without `commit`, and `keys` if the
     * primary is among them. OK: the number is the lowest version that the attempt may commit with; with an ADD the
     * result's `value` is the sum, a little-endian u64. ABORTED: the deadline has passed. */
    TXN_LOCK = 4,
    /* One op: the primary. Gives the result `outcome` with `number`. If that is ERR_OK, marks the lock of
     * `lock.attempt` as committed with the version `lock.commit`, or gets ABORTED if the lock is gone or its deadline
     * has passed. If the client's number has a recorded result, it gets that and changes nothing. In every case
     * `committed` says whether this attempt must be finished. May be repeated. From cluster version 8 on, a second op
     * may name a key that must be in the same region. */
    TXN_DECIDE = 5,
    /* Carries out the pending writes of `lock.attempt` with the version `lock.commit`. Skips keys without that lock. */
    TXN_FINISH = 6,
    TXN_RELEASE = 7, /* removes the locks of `lock.attempt`, except a committed one */
    /* One op: the primary. Needs `lock.attempt` and `lock.deadline`. OK and `committed`: the number is the version, and
     * `value` has the written keys. OK otherwise: the attempt is over for good, and the primary is released.
     * KEY_LOCKED: the deadline has not passed. While the primary is locked, only its own deadline counts. */
    TXN_RESOLVE = 8,
    /* Expires overdue values and removes old tombstones; skips locked keys. An op with a check also expires the
     * value if that holds: its lease has ended. */
    TXN_SWEEP = 9,
    TXN_TICK = 10, /* only advances the region's stamp. One op, whose key may be empty */
    /* The effect of a procedure that has run at the stamp `number`, on the rows as they are now. Its writes get
     * `version`. Without writes it has one op, which only names the region. The result is `outcome`, with `result` as
     * its `value`. The calls of a batch are one request, and depend on each other: if one of them is a repeat, the new
     * ones get ERR_ABORTED and do nothing. Cluster version 4. From version 5 on, a delete with TXN_CHECK_ENDED is an
     * expiry. */
    TXN_CALL = 11,
    /* One op: the primary. Postpones the deadline of its lock to `lock.deadline`. ABORTED: the lock is gone, or its
     * deadline has passed. Cluster version 5. */
    TXN_EXTEND = 12,
    /* One op: the primary. Stores `result` as the part at the offset `number` of the result that the DECIDE of
     * `lock.attempt` will record. It has the client and number of that DECIDE, and may find them recorded, but does not
     * record them. The first part removes those of earlier attempts. ABORTED: the part before it is missing. Needs
     * `keep`. May be repeated.
     *
     * Without an attempt and a `result`, it reads the recorded part at that offset. The number is the size of all
     * parts; 0: the result has none, and is returned whole. Cluster version 6. */
    TXN_REPLY = 13,
    /* A LOCK of the primary alone, and if that succeeds, its DECIDE. `lock.commit` is the lowest version that the other
     * keys allow. OK: the number is the attempt's version. Other results are those of LOCK; `committed` is as for
     * DECIDE. It must be an exactly-once write, or a late copy could lock the key again. Cluster version 8. */
    TXN_LOCK_AND_DECIDE = 14,
    TXN_LAST_STEP = TXN_LOCK_AND_DECIDE,
};

static inline bool txn_step_locks(enum txn_step_kind kind)
{
    return kind == TXN_LOCK || kind == TXN_LOCK_AND_DECIDE;
}

static inline bool txn_step_decides(enum txn_step_kind kind)
{
    return kind == TXN_DECIDE || kind == TXN_LOCK_AND_DECIDE;
}

/* True for the steps that end locks, or keep them alive until then. Other requests wait for these. */
static inline bool txn_step_ends_locks(enum txn_step_kind kind)
{
    return (kind >= TXN_DECIDE && kind <= TXN_RESOLVE) || kind == TXN_EXTEND;
}

/* The region keeps the result of such a step until its client has acknowledged it, or for `seconds`. If it has no room,
 * the step gets ERR_SERVER_IS_BUSY, which is not recorded, and does nothing. Cluster version 5. */
struct txn_keep {
    uint32_t seconds;  /* 0: the result may give way to later ones at any time */
    uint32_t room_kib; /* for all results of the region */
    /* REPLY, DECIDE: the size of a result in parts; 0: it is in `result`. DECIDE gets ABORTED if a part is missing. */
    uint32_t reply_bytes;
};

/* As `expected` of a TXN_CHECK_UNCHANGED, which apply ignores: TXN_STAMP_OF_READ. */
#define TXN_SEEN_BY_READ BYTES("r")

/* A check of a key, a write, or both.
 *
 *   TXN_CHECK_UNCHANGED   also fails if the key has no row and the read stamp is below the floor
 *   TXN_CHECK_TIMER       the id of the key's timer is `number`
 *   TXN_CHECK_EXPIRY      the key's expiry is `number`. No other check notices a TOUCH. Both need cluster version 4
 *   TXN_CHECK_ENDED       the value with the version `number` has expired, and nothing has followed. If the key still
 *                         has it, and the expiry in `expected` (a little-endian u64), it expires now. Cluster version 5
 *   TXN_WRITE_KEEP        leaves the value as it is: to lock the key, or to change only its timer
 *   TXN_WRITE_PUT         replaces value, expiry and lease
 *   TXN_WRITE_ADD         keeps expiry and lease, unless the op has one of them
 *   TXN_WRITE_TOUCH       only postpones an expiry that the key has; keeps the version, and makes no event
 *   TXN_WRITE_EXPIRE      a PUT of the present value. Cluster version 4 */
struct txn_op {
    struct bytes key;
    uint32_t index;            /* any number by which a result names this op */
    enum txn_check_kind check; /* 0: none. Never TXN_CHECK_RANGE */
    uint64_t number;           /* the version or read stamp to check */
    struct bytes expected;     /* the value to check */
    enum txn_write_kind write; /* 0: none */
    struct bytes value;
    int64_t delta;
    uint64_t ttl_ms; /* 0: none */
    struct txn_lease lease;
    /* These need a write, and cluster version 4. */
    uint64_t expires; /* a stamp, instead of `ttl_ms` */
    bool
        keeps_expiry; /* a key with a value keeps expiry and lease; those of the op are for a new key */
    bool leaves_tombstone; /* a DELETE, also of a key that is absent */
    bool sets_timer;
    /* Only in a TXN_CALL, whose leader has seen that the key has no row: apply does not search it. Cluster version 5 */
    bool has_no_row;
    uint32_t
        old_bytes; /* of the value that a lock writes again; only for txn_send(), and not encoded */
    struct txn_timer timer;
};

struct txn_step {
    enum txn_step_kind kind;
    uint32_t retention_s; /* of the namespace; every step needs it */
    /* Its changes keep the states that they replace. TXN_FINISH does as TXN_LOCK has said. Cluster version 4 */
    bool keeps_history;
    bool
        saves_room; /* its tombstones are unlisted (row.h). This is a flag of its command, and not encoded */
    struct txn_lock lock;
    struct bytes keys; /* LOCK: all written keys of the attempt (txn_put_key()) */
    err_t outcome;     /* DECIDE, CALL: a code of the wire */
    uint64_t number;   /* COMMIT, DECIDE, CALL */
    /* CALL: see there. COMMIT, LOCK: if not 0, the time of their call, at which values are overdue or not, however late
     * the entry is stamped. Cluster version 5. In a still namespace RAW and CAS have it too, and it is that time */
    uint64_t version;
    /* CALL, and DECIDE of a call: the `value` of the result, which is recorded for repeats. Cluster version 4 */
    struct bytes result;
    struct txn_keep keep;
    struct bytes ops; /* txn_put_op() */
};

void txn_put_op(struct buf *ops, const struct txn_op *op);
/* Advances `ops`. False: they have ended, or the op is malformed. */
MUST_USE bool txn_take_op(struct bytes *ops, struct txn_op *ret);

void txn_step_encode(const struct txn_step *step, struct buf *out); /* appends */
/* Decodes a step, but not its ops. False: it is malformed. */
MUST_USE bool txn_step_decode(struct bytes in, struct txn_step *ret);
/* Checks a whole encoded step, and returns its lowest and highest key. ERR_INVALID_ARGUMENT; ERR_TOO_LARGE. */
MUST_USE err_t txn_step_check(struct bytes in, struct bytes *first, struct bytes *last,
                              struct err *e);

/* True if the op's check holds for the row; {0}: the key has none. Looks at neither lock nor expiry. */
bool txn_check_holds(const struct txn_op *op, const struct txn_row *row, uint64_t floor);

enum { TXN_SUM_ROOM = 21 }; /* an int64_t as decimal text */
/* Changes a row with a committed lock into what a TXN_FINISH with this stamp would leave. Only `changed` differs: it
 * becomes the version, which is above every read stamp from before the lock. The row's bytes may then point into the
 * side row, or into `room`. False: the side row does not belong to this lock, or `stamp` is 0 and the expiry
 * depends on it. */
MUST_USE bool txn_preview_finish(struct txn_row *row, struct bytes stored_side, uint64_t stamp,
                                 char room[TXN_SUM_ROOM]);
