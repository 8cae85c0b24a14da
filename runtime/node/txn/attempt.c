/* One attempt at a transaction that has ranges, or keys in several regions.
 *
 *   pin --> lock --> validate keys --> validate ranges --> decide --> the response, and finish.h
 *    '--------'------------'------------------'-- a check has failed: release, and decide on that result
 *                                                 another attempt's lock, or a lost response: release, and try again
 *
 * The transaction takes effect at the moment when it has all its locks. So a check of a key that it does not write must
 * hold from before that moment until after it. A version or a read stamp that holds afterwards has held before. But
 * "absent", "exists" and "has this value" can become true again. These are *pinned*: tested first, and then replaced by
 * "unchanged since that test".
 *
 * With a history, the order of commit stamps must be the serial order. The attempt's is the greatest stamp of its
 * locks. So each region that is only read logs a stamp above it, and no row that is read may be newer.
 *
 * A call of a procedure runs again after a failed check, so only its final result is recorded.
 *
 * Single keys are tested by a TXN_COMMIT without writes: one log entry for all keys of a region. */
#include "commit.h"

#include "base/codec.h"
#include "base/container.h"
#include "base/hlc.h"
#include "base/must.h"
#include "finish.h"
#include "range.h"

enum { PINNED_INDEX = TXN_CHECKS_MAX + TXN_WRITES_MAX }; /* of the ops that replace pinned checks */

struct op_list {
    struct txn_op *ops;
    uint32_t count;
};

struct attempt {
    struct txn_commit *commit;
    struct txn_lock lock;             /* `commit` stays 0 until that is decided */
    struct op_list written;           /* the writes, and the checks of their keys */
    struct op_list pinned, unwritten; /* checks of other keys */
    struct buf keys;                  /* the written keys; empty: nothing is locked */
    uint64_t version, sum;
    bool keeps_history;
    uint64_t committed;            /* its commit stamp, once it has its locks; 0: it needs none */
    uint64_t reach;                /* the stamp that the regions of its ranges must log; 0: none */
    const struct txn_op *last_add; /* in `written`; its result is `sum` */
    uint64_t deadline;             /* env_now() by which the checks must have ended */
    uint32_t range_index;          /* in the request's checks */
    bool must_retry;
    err_t failure; /* the final result, if it is not ERR_OK */
    uint64_t failed_index;
    struct txn_op primary;
    struct txn_result decision;
    struct buf recorded; /* its `value` */
    union {
        struct txn_send send;
        struct txn_range range;
    };
    struct txn_op room[]; /* of the three lists */
};

static struct attempt *attempt_of(struct txn_send *s)
{
    return container_of(s, struct attempt, send);
}

/* Frees the attempt, and returns its transaction. */
static struct txn_commit *attempt_free(struct attempt *a)
{
    struct txn_commit *c = a->commit;
    buf_free(&a->keys);
    buf_free(&a->recorded);
    free(a);
    return c;
}

static void unlock(struct attempt *a)
{
    struct txn_commit *c = a->commit;
    struct txn_turn *turn = NULL;
    if (a->keys.len == 0)
        return;
    if (a->lock.commit != 0) { /* otherwise the next attempt may need it */
        turn = c->turn;
        c->turn = NULL;
    }
    txn_finish(c->txn, c->request.message->namespace_id, &a->lock, buf_bytes(&a->keys), c->newest,
               turn);
    buf_clear(&a->keys);
}

/* Ends an attempt that can never commit, without a result. */
static void abandon(struct attempt *a, err_t rc, const char *why)
{
    unlock(a);
    if (rc == ERR_KEY_LOCKED || rc == ERR_ABORTED || leader_call_may_repeat(rc))
        txn_commit_retry(a->commit);
    else
        txn_commit_fail(a->commit, rc, why);
    attempt_free(a);
}

/* Of several failures, the client learns of the first check. */
static void note_failure(struct attempt *a, err_t rc, uint64_t index)
{
    if (a->failure == ERR_OK ||
        (rc == ERR_CONFLICT && (a->failure != rc || index < a->failed_index))) {
        a->failure = rc;
        a->failed_index = index;
    }
}

static bool note_result(struct txn_send *s, const struct fan_out_part *part,
                        const struct txn_result *r)
{
    struct attempt *a = attempt_of(s);
    if (r->hlc > a->commit->newest)
        a->commit->newest = r->hlc;
    if (r->rc == ERR_KEY_LOCKED)
        a->commit->blocked_by = part->region;
    if (r->rc == ERR_KEY_LOCKED || r->rc == ERR_ABORTED ||
        (r->rc == ERR_CONFLICT && r->number == PINNED_INDEX))
        a->must_retry = true;
    else if (r->rc != ERR_OK)
        note_failure(a, r->rc, r->number);
    return r->rc == ERR_OK;
}

/* Prepares a step for txn_send(). */
static struct txn_send *step(struct attempt *a, enum txn_step_kind kind, struct op_list list,
                             void (*done)(struct txn_send *s, err_t rc))
{
    const struct txn_commit *c = a->commit;
    a->send = (struct txn_send){
        .ns = c->request.message->namespace_id,
        .step = { .kind = kind, .retention_s = c->retention_s, .keeps_history = a->keeps_history },
        .ops = list.ops,
        .count = list.count,
        .above = c->newest,
        .since = c->since,
        .deadline = a->deadline,
        .trace = c->call.request->trace,
        .applied = note_result,
        .done = done
    };
    return &a->send;
}

/* ---- Deciding ----------------------------------------------------------------------------- */

static bool note_decision(struct txn_send *s, const struct fan_out_part *part,
                          const struct txn_result *r)
{
    struct attempt *a = attempt_of(s);
    (void)part;
    must_append(&a->recorded, r->value);
    a->decision = *r;
    a->decision.value = buf_bytes(&a->recorded);
    a->commit->newest = r->hlc;
    return true;
}

static void decided(struct txn_send *s, err_t rc)
{
    struct attempt *a = attempt_of(s);
    struct txn_result r = a->decision;
    if (rc == ERR_OK && r.committed) {
        a->lock.commit = s->step.lock.commit;
        r.rc = ERR_OK;
        r.number = s->step.number;
        r.is_repeat = false;
    }
    /* The lost DECIDE may still commit, or has done so, and a sweeper has removed the locks since. */
    if (s->doubtful && (rc != ERR_OK || r.rc == ERR_ABORTED || r.rc == ERR_SESSION_EXPIRED)) {
        txn_commit_fail(
            attempt_free(a), ERR_UNDETERMINED,
            "a region has not answered in time: the transaction may or may not be done");
    } else if (rc != ERR_OK || r.rc == ERR_ABORTED) {
        abandon(a, rc != ERR_OK ? rc : r.rc, s->fan.why);
    } else {
        unlock(a);
        txn_commit_answer(a->commit, &r);
        attempt_free(a);
    }
}

/* A failure of an exactly-once write is decided too: its cause may be an earlier copy of the same request, whose
 * result the primary's region then returns. And no later copy may succeed. */
static void decide(struct attempt *a)
{
    struct txn_commit *c = a->commit;
    const PbContext *context = c->request.message->context;
    const struct txn_call *call = c->procedure;
    if (call != NULL && a->failure != ERR_OK) {
        unlock(a);
        txn_commit_fail(c, a->failure, NULL);
        attempt_free(a);
        return;
    }
    err_t outcome = call != NULL ? call->outcome : a->failure;
    uint64_t number = call != NULL         ? 0
                      : outcome != ERR_OK  ? a->failed_index
                      : c->request.has_add ? a->sum
                                           : a->version;
    if (outcome != ERR_OK)
        unlock(a);
    if (a->keys.len == 0 && context->client_id == 0) {
        txn_commit_answer(attempt_free(a),
                          &(struct txn_result){ outcome, number, .hlc = c->newest });
        return;
    }
    a->primary.key = a->lock.primary;
    enum txn_step_kind kind = call != NULL && a->keys.len == 0 ? TXN_CALL : TXN_DECIDE;
    struct txn_send *s = step(a, kind, (struct op_list){ &a->primary, 1 }, decided);
    if (call != NULL)
        s->step.result = call->result;
    s->step.lock = a->lock;
    s->step.lock.commit = a->committed != 0 ? a->committed : a->version;
    s->step.outcome = outcome;
    s->step.number = number;
    s->client_id = context->client_id;
    s->seq = context->seq;
    s->answered = context->answered;
    s->deadline = 0; /* also after the client has given up: doubt would keep the keys locked */
    s->applied = note_decision;
    txn_send(c->txn, s);
}

/* Returns true if a stage has passed. Otherwise the attempt goes to its end, and may be freed already.
 * A write that is impossible counts only if all checks hold: its cause may be an outdated read. */
static bool has_passed(struct attempt *a, err_t rc, const char *why)
{
    if (a->failure == ERR_CONFLICT)
        decide(a);
    else if (a->must_retry || rc != ERR_OK)
        abandon(a, rc != ERR_OK ? rc : ERR_ABORTED, why);
    else
        return true;
    return false;
}

static bool step_has_passed(struct txn_send *s, err_t rc)
{
    if (rc != ERR_OK)
        attempt_of(s)->commit->blocked_by = s->failed_region;
    return has_passed(attempt_of(s), rc, s->fan.why);
}

/* ---- Validating --------------------------------------------------------------------------- */

static void validate_ranges(struct attempt *a);

static void range_validated(struct txn_range *r, err_t rc)
{
    struct attempt *a = container_of(r, struct attempt, range);
    if (r->newest > a->commit->newest)
        a->commit->newest = r->newest;
    if (rc == ERR_OK && a->committed != 0 && r->newest > a->committed)
        a->must_retry = true;
    else if (rc == ERR_CONFLICT)
        note_failure(a, rc, a->range_index);
    else if (rc != ERR_OK)
        a->commit->blocked_by = r->region;
    a->range_index++;
    if (has_passed(a, rc, r->fan.why))
        validate_ranges(a);
}

static void validate_ranges(struct attempt *a)
{
    const PbTxnRequest *q = a->commit->request.message;
    while (a->range_index < q->n_checks && q->checks[a->range_index]->kind != TXN_CHECK_RANGE)
        a->range_index++;
    if (a->range_index == q->n_checks) {
        decide(a);
        return;
    }
    const PbTxnCheck *check = q->checks[a->range_index];
    a->range = (struct txn_range){ .ns = q->namespace_id,
                                   .start = from_pb(check->key),
                                   .end = from_pb(check->end_key),
                                   .read_stamp = check->read_stamp,
                                   .stamp_of_read = check->version == TXN_STAMP_OF_READ,
                                   .attempt = a->lock.attempt,
                                   .committed = a->reach,
                                   .deadline = a->deadline,
                                   .done = range_validated };
    txn_range_check(a->commit->txn, &a->range);
}

static void keys_validated(struct txn_send *s, err_t rc)
{
    if (step_has_passed(s, rc))
        validate_ranges(attempt_of(s));
}

/* ---- Locking ------------------------------------------------------------------------------ */

static bool note_locked(struct txn_send *s, const struct fan_out_part *part,
                        const struct txn_result *r)
{
    struct attempt *a = attempt_of(s);
    if (!note_result(s, part, r))
        return false;
    a->version = r->number > a->version ? r->number : a->version;
    for (uint32_t i = 0; i < part->count; i++)
        if (&s->ops[part->items[i]] == a->last_add && r->value.len == sizeof a->sum)
            a->sum = load_u64(r->value.data);
    return true;
}

/* The commit stamp also serves as the version, so that the primary's lock records both. Touched keys keep theirs. */
static void choose_commit_stamp(struct attempt *a)
{
    struct txn_commit *c = a->commit;
    a->committed = c->newest = a->version > c->newest ? a->version : c->newest;
    for (const struct txn_op *op = a->written.ops; op < a->written.ops + a->written.count; op++)
        if (op->write != 0 && op->write != TXN_WRITE_TOUCH)
            a->version = a->committed;
}

static void locked(struct txn_send *s, err_t rc)
{
    struct attempt *a = attempt_of(s);
    txn_ops_sort(a->unwritten.ops, a->unwritten.count);
    if (!step_has_passed(s, rc))
        return;
    if (a->keeps_history && a->keys.len > 0)
        choose_commit_stamp(a);
    if (a->keys.len > 0 && txn_may_have_snapshots(a->commit->txn, s->ns))
        a->reach = a->commit->newest;
    s = step(a, TXN_COMMIT, a->unwritten, keys_validated);
    s->step.number = a->committed;
    txn_send(a->commit->txn, s);
}

static bool note_pinned(struct txn_send *s, const struct fan_out_part *part,
                        const struct txn_result *r)
{
    struct op_list *list = &attempt_of(s)->unwritten;
    for (uint32_t i = 0; i < part->count; i++)
        /* below the entry's stamp, because a later command of the same entry may change the key */
        list->ops[list->count++] = (struct txn_op){ .key = s->ops[part->items[i]].key,
                                                    .index = PINNED_INDEX,
                                                    .check = TXN_CHECK_UNCHANGED,
                                                    .number = r->hlc - 1,
                                                    .expected = TXN_SEEN_BY_READ };
    return note_result(s, part, r);
}

static void pinned(struct txn_send *s, err_t rc)
{
    struct attempt *a = attempt_of(s);
    if (!step_has_passed(s, rc))
        return;
    for (uint32_t i = 0; i < a->written.count; i++)
        if (a->written.ops[i].write != 0)
            txn_put_key(&a->keys, a->written.ops[i].key);
    s = step(a, TXN_LOCK, a->written, locked);
    s->step.lock = a->lock;
    s->step.keys = buf_bytes(&a->keys);
    s->applied = note_locked;
    txn_send(a->commit->txn, s);
}

/* ---- Beginning ---------------------------------------------------------------------------- */

static void divide_ops(struct attempt *a, const struct txn_request *r)
{
    struct bytes written = BYTES("");
    a->written.ops = a->room;
    a->pinned.ops = a->written.ops + r->count;
    a->unwritten.ops = a->pinned.ops + r->count;
    for (const struct txn_op *op = r->ops; op < r->ops + r->count; op++) {
        if (op->write != 0)
            written = op->key;
        bool stays_false = op->check == TXN_CHECK_VERSION || op->check == TXN_CHECK_UNCHANGED ||
                           op->check == TXN_CHECK_EXPIRY;
        struct op_list *list = bytes_equal(op->key, written) ? &a->written
                               : stays_false                 ? &a->unwritten
                                                             : &a->pinned;
        if (op->write == TXN_WRITE_ADD)
            a->last_add = &list->ops[list->count];
        list->ops[list->count++] = *op;
    }
}

void txn_attempt(struct txn_commit *c)
{
    const struct node *n = c->txn->node;
    struct attempt *a = must_calloc(1, sizeof *a + 3 * sizeof *a->room * c->request.count);
    uint64_t now = region_hlc_certain(n->regions), latest = env_now(n->env) + TXN_SEND_NS;
    c->txn->stats.attempts++;
    c->newest = now > c->newest ? now : c->newest;
    a->commit = c;
    a->keeps_history = node_txn_history_s(c->txn, c->request.message->namespace_id) != 0;
    a->deadline = c->call.request->deadline < latest ? c->call.request->deadline : latest;
    a->lock = (struct txn_lock){ .attempt = env_random_u64(n->env) | 1,
                                 .deadline = c->newest + hlc_pack(c->txn->limits->lock_ms, 0),
                                 .primary = c->request.primary };
    divide_ops(a, &c->request);
    struct txn_send *s = step(a, TXN_COMMIT, a->pinned, pinned);
    s->applied = note_pinned;
    txn_send(c->txn, s);
}
