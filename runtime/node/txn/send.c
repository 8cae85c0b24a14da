#include "send.h"

#include "serving/answer.h"
#include "base/container.h"
#include "base/must.h"
#include "finish.h"
#include "precheck.h"
#include "proto/txnpb.h"
#include "queues.h"
#include "recheck.h"
#include "reserve.h"

enum { SMALL_MESSAGE = 1024 }; /* bytes on the stack, in which most messages are decoded */

/* ---- Ops ---------------------------------------------------------------------------------- */

static int compare_ops(const void *left, const void *right)
{
    const struct txn_op *a = left, *b = right;
    int by_key = bytes_compare(a->key, b->key);
    return by_key != 0            ? by_key
           : a->write != b->write ? (int)b->write - (int)a->write
                                  : (int)a->index - (int)b->index;
}

void txn_ops_sort(struct txn_op *ops, uint32_t count)
{
    if (count > 1)
        qsort(ops, count, sizeof *ops, compare_ops);
}

struct txn_op *txn_ops_of_keys(struct bytes keys, uint32_t *count)
{
    struct txn_op *ops = NULL;
    struct bytes key;
    uint32_t cap = 0, listed;
    for (listed = 0; txn_take_key(&keys, &key); listed++) {
        must_grow(ops, cap, listed + 1);
        ops[listed] = (struct txn_op){ .key = key };
    }
    txn_ops_sort(ops, listed);
    *count = 0;
    for (uint32_t i = 0; i < listed; i++)
        if (*count == 0 || !bytes_equal(ops[i].key, ops[*count - 1].key))
            ops[(*count)++] = ops[i];
    return ops;
}

size_t txn_part_bytes(const struct node_txn *t)
{
    size_t share = storage_entry_max(t->node->store) / 4;
    return share < t->limits->part.bytes ? share : t->limits->part.bytes;
}

uint32_t txn_part_count(const struct node_txn *t, const struct txn_op *ops, uint32_t count)
{
    enum { OP_BYTES = 64 };
    size_t share = txn_part_bytes(t), bytes = 0, old_bytes = 0;
    for (const struct txn_op *op = ops; op < ops + count; op++) {
        bytes += OP_BYTES + op->key.len + op->value.len + op->lease.key.len + op->timer.call.len;
        old_bytes += op->old_bytes;
        bool is_full =
            op - ops >= t->limits->part.ops || bytes > share || old_bytes > TXN_REWRITE_BYTES_MAX;
        if (is_full && op > ops && !bytes_equal(op->key, op[-1].key))
            return (uint32_t)(op - ops);
    }
    return count;
}

enum write_class txn_ops_class(const struct txn_op *ops, uint32_t count)
{
    uint32_t writes = 0, deletes = 0;
    for (const struct txn_op *op = ops; op < ops + count; op++) {
        if (op->write == TXN_WRITE_PUT || op->write == TXN_WRITE_ADD || op->timer.id != 0)
            return WRITE_GROWS;
        writes += op->write != 0;
        deletes += op->write == TXN_WRITE_DELETE;
    }
    return writes == 0 ? WRITE_CHECKS : deletes == writes ? WRITE_SHRINKS : WRITE_KEEPS_SIZE;
}

/* Only the sender knows what the transaction does: the step may have a small part of it. */
static enum write_class class_of_step(const struct command *command, const PbTxnStepRequest *q)
{
    struct txn_step step;
    bool is_valid = txn_step_decode(command->value, &step);
    assert(is_valid);
    if (txn_step_ends_locks(step.kind))
        return WRITE_ENDS_LOCKS;
    if (q->renews)
        return WRITE_RENEWS;
    return !q->when_full ? WRITE_GROWS : txn_step_locks(step.kind) ? WRITE_SHRINKS : WRITE_UPKEEP;
}

static bool grows(const struct txn_send *s)
{
    return !s->shrinks && txn_ops_class(s->ops, s->count) == WRITE_GROWS;
}

/* ---- The leader --------------------------------------------------------------------------- */

struct proposed {
    struct node_txn *txn;
    struct node_call call;     /* of this store's own step only what node_call_count() needs */
    struct fan_out_part *part; /* of this store's own step; else NULL */
    struct arena arena;
    struct buf own_body;
    struct bytes body;
    struct command command;
    struct region_write write;
    struct txn_precheck precheck;
    struct txn_recheck recheck;
};

static void proposed_free(struct proposed *p)
{
    if (p->part != NULL)
        fan_out_part_end(p->part);
    arena_free(&p->arena);
    buf_free(&p->own_body);
    free(p);
}

static void take_result(const struct fan_out_part *part, const struct txn_result *r)
{
    struct txn_send *s = container_of(part->owner, struct txn_send, fan);
    fan_out_record(part, ERR_OK);
    if (s->applied != NULL)
        s->is_needless = !s->applied(s, part, r) || s->is_needless;
}

/* This and the next function end the step, and free it. */
static void answer(struct proposed *p, const struct txn_result *r)
{
    if (p->part != NULL) {
        (void)node_call_count(&p->call, ERR_OK);
        take_result(p->part, r);
    } else {
        NODE_ANSWER(&p->call, TxnStepResponse, .hlc = r->hlc, .code = r->rc, .number = r->number,
                    .committed = r->committed, .is_repeat = r->is_repeat, .value = to_pb(r->value));
    }
    proposed_free(p);
}

static void refuse(struct proposed *p, err_t rc, const char *why, uint32_t backoff_ms)
{
    if (p->part != NULL) {
        (void)node_call_count(&p->call, rc);
        fan_out_record(p->part, err_to_wire(rc));
        fan_out_explain(p->part->owner, err_to_wire(rc), BYTES(why), backoff_ms);
    } else {
        node_call_fail(&p->call, rc, why, backoff_ms);
    }
    proposed_free(p);
}

static void rechecked(struct txn_recheck *c, err_t rc, uint32_t index)
{
    struct proposed *p = container_of(c, struct proposed, recheck);
    answer(p, &(struct txn_result){ rc, index, .hlc = p->write.hlc });
}

/* Apply has refused checks because of a lock. That entry has raised the region's stamp, so reads can do the rest. */
static void waited(struct txn_precheck *c, const struct txn_result *r)
{
    struct proposed *p = container_of(c, struct proposed, precheck);
    if (r != NULL)
        answer(p, r);
    else
        txn_recheck(p->txn, &p->recheck);
}

static void proposed_ended(struct region_write *w)
{
    struct proposed *p = container_of(w, struct proposed, write);
    const struct storage_result *r = w->rc == ERR_OK ? region_write_result(w, 0) : NULL;
    struct txn_step step;
    if (r != NULL && r->rc == ERR_KEY_LOCKED && txn_step_decode(p->command.value, &step) &&
        step.kind == TXN_COMMIT) {
        p->recheck = (struct txn_recheck){ .ns = p->command.namespace_id,
                                           .ops = step.ops,
                                           .committed = step.number,
                                           .keeps_overdue = step.version != 0,
                                           .deadline = w->deadline,
                                           .done = rechecked };
        p->precheck = (struct txn_precheck){ &p->command, w->deadline, .done = waited };
        if (step.lock.attempt != 0)
            txn_precheck(p->txn, &p->precheck);
        else
            txn_recheck(p->txn, &p->recheck);
    } else if (r != NULL && r->no_room && !r->committed) {
        refuse(p, ERR_SERVER_IS_BUSY, "too many large replies are being repeated: try again soon",
               TXN_BACKOFF_MS);
    } else if (r != NULL) {
        answer(p, &(struct txn_result){ err_to_wire(r->rc), r->version, r->committed,
                                        buf_bytes(&r->value), w->hlc, r->is_repeat });
    } else if (w->rc == ERR_KEY_LOCKED) {
        answer(p, &(struct txn_result){ .rc = ERR_KEY_LOCKED });
    } else {
        refuse(p, w->rc, w->error.msg, w->backoff_ms);
    }
}

static void prechecked(struct txn_precheck *c, const struct txn_result *r)
{
    struct proposed *p = container_of(c, struct proposed, precheck);
    if (r != NULL)
        answer(p, r);
    else
        region_propose(p->txn->node->regions, &p->write);
}

/* Returns the stamp that the step's entry must exceed; 0: none. Apply lets values expire at the time of a call, so the
 * region must reach that time, or its next calls would miss these values before their end. */
static uint64_t stamp_to_exceed(uint64_t hlc, const struct command *command)
{
    struct txn_step step;
    if (hlc != 0)
        return hlc;
    return txn_step_decode(command->value, &step) && step.kind == TXN_COMMIT ? step.version : 0;
}

static struct proposed *proposed_new(struct node_txn *t, uint64_t deadline, struct bytes zone)
{
    struct proposed *p = must_malloc(sizeof *p);
    *p = (struct proposed){ .txn = t,
                            .write = { .commands = &p->command,
                                       .bodies = &p->body,
                                       .count = 1,
                                       .deadline = deadline,
                                       .zone = zone,
                                       .done = proposed_ended } };
    return p;
}

/* Runs p->command, or ends with p->write.rc. `q` has the other fields of its request. */
static void propose(struct proposed *p, const PbTxnStepRequest *q)
{
    struct node_txn *t = p->txn;
    struct region_write *w = &p->write;
    uint64_t above = w->rc == ERR_OK ? stamp_to_exceed(q->hlc, &p->command) : 0;
    if (w->rc == ERR_OK) {
        w->write_class = class_of_step(&p->command, q);
        txn_finish_hurry(t, p->command.namespace_id, p->command.key);
    }
    /* a stamp of another store is too far ahead for a moment at most */
    if (above != 0 && region_hlc_observe(t->node->regions, above, &w->error) != ERR_OK)
        w->rc = ERR_UNAVAILABLE;
    if (w->rc == ERR_OK)
        w->rc = txn_check_leases(t, &p->command, &w->error);
    if (w->rc == ERR_OK && (txn_overtakes_waiter(t, &p->command) ||
                            txn_is_reserved(t, &p->command, q->since, q->place)))
        w->rc = ERR_KEY_LOCKED;
    p->precheck = (struct txn_precheck){ &p->command, w->deadline, .done = prechecked };
    if (w->rc != ERR_OK)
        proposed_ended(w);
    else if (q->by_reads || (q->hlc == 0 && above != 0))
        txn_precheck(t, &p->precheck);
    else if (txn_must_yield(t, &p->command))
        answer(p, &(struct txn_result){ .rc = ERR_KEY_LOCKED });
    else
        region_propose(t->node->regions, w);
}

void txn_handle_step(void *self, const struct node_call *call)
{
    struct proposed *p = proposed_new(self, call->request->deadline, call->request->zone);
    struct region_write *w = &p->write;
    p->call = *call;
    const PbTxnStepRequest *q =
        PB_DECODE(TxnStepRequest, call->request->body, &p->arena, &w->error);
    if (q == NULL) {
        refuse(p, w->error.code, w->error.msg, /* backoff_ms */ 0);
        return;
    }
    p->body = from_pb(q->command);
    w->rc = command_decode(COMMAND_TXN, p->body, &p->command, &w->error);
    propose(p, q);
}

/* ---- The sender --------------------------------------------------------------------------- */

void txn_fan_out(struct node_txn *t, struct fan_out *fan, const struct net_request *origin)
{
    uint64_t latest = env_now(t->node->env) + t->limits->step_ms * MS;
    if (fan->deadline == 0 || fan->deadline > latest)
        fan->deadline = latest;
    fan->trace = origin != NULL ? origin->trace : BYTES("");
    fan->zone = origin != NULL ? origin->zone : BYTES("");
    fan->node = t->node;
    fan->stopped = t->stopped;
    list_init(&fan->link);
    list_push_back(&t->fan_outs, &fan->link);
    fan_out_init(fan);
    fan_out_begin(fan);
}

static bool find_route(struct fan_out *fan, uint32_t item, struct kv_route *ret)
{
    const struct txn_send *s = container_of(fan, struct txn_send, fan);
    return node_routes_find_row(fan->node, s->ns, s->ops[item].key, ret);
}

/* The check of a key holds for its write only if both are in one log entry. A DECIDE is never divided. */
static bool has_previous_key(struct fan_out *fan, uint32_t item)
{
    const struct txn_send *s = container_of(fan, struct txn_send, fan);
    return item > 0 &&
           (s->step.kind == TXN_DECIDE || bytes_equal(s->ops[item].key, s->ops[item - 1].key));
}

/* Makes the step of a part. It may be invalid if it is made of damaged rows. */
static err_t make_command(const struct fan_out_part *part, struct command *ret, struct buf *body,
                          struct err *e)
{
    const struct txn_send *s = container_of(part->owner, struct txn_send, fan);
    struct txn_step step = s->step;
    struct buf ops = { 0 };
    *ret = (struct command){
        .namespace_id = s->ns, .client_id = s->client_id, .seq = s->seq, .answered = s->answered
    };
    step.keys = (struct bytes){ 0 }; /* only the primary's lock has them */
    for (uint32_t i = 0; i < part->count; i++) {
        const struct txn_op *op = &s->ops[part->items[i]];
        txn_put_op(&ops, op);
        step.keys = bytes_equal(op->key, step.lock.primary) ? s->step.keys : step.keys;
    }
    step.ops = buf_bytes(&ops);
    err_t rc = command_make_txn(ret, &step, body, e);
    buf_free(&ops);
    return rc;
}

/* Returns the request without its command. */
static PbTxnStepRequest request_of(const struct txn_send *s)
{
    return *PB(TxnStepRequest, .hlc = s->above, .since = s->since, .when_full = !grows(s),
               .by_reads = s->by_reads, .place = s->place, .renews = s->renews);
}

static void run_here(struct fan_out_part *part)
{
    const struct txn_send *s = container_of(part->owner, struct txn_send, fan);
    struct proposed *p = proposed_new(s->txn, s->fan.deadline, s->fan.zone);
    struct node *n = s->txn->node;
    p->call.served = node_calls_find(&n->calls, NET_TXN_STEP);
    p->call.began = env_now(n->env);
    p->part = part;
    if (make_command(part, &p->command, &p->own_body, &p->write.error) != ERR_OK)
        p->write.rc = ERR_INVALID_ARGUMENT; /* as from another store */
    p->body = buf_bytes(&p->own_body);
    const PbTxnStepRequest q = request_of(s);
    propose(p, &q);
}

static void encode_request(const struct fan_out_part *part, struct buf *request)
{
    const struct txn_send *s = container_of(part->owner, struct txn_send, fan);
    struct command command;
    struct buf body = { 0 };
    PbTxnStepRequest q = request_of(s);
    /* after an error the request stays empty, and the leader refuses it */
    if (make_command(part, &command, &body, NULL) == ERR_OK) {
        q.command = to_pb(buf_bytes(&body));
        PB_ENCODE(request, &q);
    }
    buf_free(&body);
}

static void decode_response(const struct fan_out_part *part, struct bytes response)
{
    alignas(16) uint8_t room[SMALL_MESSAGE];
    struct arena arena;
    arena_init(&arena, PB_ARENA_BYTES_MAX, room, sizeof room);
    const PbTxnStepResponse *m = PB_DECODE(TxnStepResponse, response, &arena, NULL);
    if (m != NULL && err_is_wire(m->code))
        take_result(part, &(struct txn_result){ (err_t)m->code, m->number, m->committed,
                                                from_pb(m->value), m->hlc, m->is_repeat });
    else
        fan_out_record(part, ERR_UNDETERMINED);
    arena_free(&arena);
}

/* An attempt does not keep its locks while a region elects a leader or refuses writes, unless it may have committed. */
static bool gives_up(struct fan_out *fan)
{
    const struct txn_send *s = container_of(fan, struct txn_send, fan);
    bool is_before_decision =
        s->step.kind == TXN_LOCK || s->step.kind == TXN_COMMIT ||
        (s->step.kind == TXN_LOCK_AND_DECIDE && fan->effect == NET_EFFECT_NONE);
    return s->is_needless || (is_before_decision && fan_out_has_tried_enough(fan));
}

static void send_part(struct txn_send *s);

static void ended(struct fan_out *fan)
{
    struct txn_send *s = container_of(fan, struct txn_send, fan);
    struct kv_route route;
    err_t rc = ERR_OK;
    for (uint32_t i = 0; i < s->count; i++) {
        if (rc == ERR_OK && (rc = fan_out_outcome(fan, i)) != ERR_OK && find_route(fan, i, &route))
            s->failed_region = route.region_id;
        if (fan_out_is_doubtful(fan, i))
            s->unnoticed = NET_EFFECT_UNKNOWN;
    }
    fan_out_free(fan);
    if (rc != ERR_OK || s->is_needless || s->later == 0) {
        s->done(s, rc);
        return;
    }
    s->ops += s->count;
    send_part(s);
}

static void send_part(struct txn_send *s)
{
    static const struct fan_out_ops ops = { .method = NET_TXN_STEP,
                                            .writes = true,
                                            .is_eager = true,
                                            .find_route = find_route,
                                            .joins_previous = has_previous_key,
                                            .run_here = run_here,
                                            .encode_request = encode_request,
                                            .decode_response = decode_response,
                                            .gives_up = gives_up,
                                            .ended = ended };
    s->count = s->in_parts ? txn_part_count(s->txn, s->ops, s->later) : s->later;
    s->later -= s->count;
    s->fan = (struct fan_out){ .ops = &ops,
                               .ns = s->ns,
                               .count = s->count,
                               .deadline = s->deadline,
                               .at_most_once = s->step.kind == TXN_LOCK,
                               .ends_locks = txn_step_ends_locks(s->step.kind) };
    if (s->count > 0)
        txn_fan_out(s->txn, &s->fan, s->origin);
    else
        s->done(s, ERR_OK);
}

void txn_send(struct node_txn *t, struct txn_send *s)
{
    s->unnoticed = NET_EFFECT_NONE;
    s->is_needless = false;
    s->failed_region = 0;
    s->later = s->count;
    s->txn = t;
    send_part(s);
}

/* ---- Steps that only name a key ----------------------------------------------------------- */

struct tick {
    struct txn_send send;
    struct txn_op op;
    struct buf key;
    void (*done)(void *user, err_t rc);
    void *user;
};

static void tick_ended(struct txn_send *s, err_t rc)
{
    struct tick *tick = container_of(s, struct tick, send);
    if (tick->done != NULL)
        tick->done(tick->user, rc);
    buf_free(&tick->key);
    free(tick);
}

static void send_tick(struct node_txn *t, struct txn_send send, struct bytes key,
                      void (*done)(void *user, err_t rc), void *user)
{
    struct tick *tick = must_malloc(sizeof *tick);
    *tick = (struct tick){ .send = send, .done = done, .user = user };
    must_append(&tick->key, key);
    tick->send.step.lock.primary = tick->op.key = buf_bytes(&tick->key);
    tick->send.ops = &tick->op;
    tick->send.count = 1;
    tick->send.done = tick_ended;
    err_t rc = node_txn_check_namespace(t, send.ns, &tick->send.step.retention_s, NULL);
    if (rc == ERR_OK)
        txn_send(t, &tick->send);
    else
        tick_ended(&tick->send, rc);
}

void node_txn_tick(struct node_txn *t, uint32_t ns, struct bytes key, uint64_t above,
                   uint64_t deadline, void (*done)(void *user, err_t rc), void *user)
{
    send_tick(
        t,
        (struct txn_send){ .ns = ns, .step.kind = TXN_TICK, .above = above, .deadline = deadline },
        key, done, user);
}

void txn_extend(struct node_txn *t, uint32_t ns, const struct txn_lock *lock)
{
    send_tick(t, (struct txn_send){ .ns = ns, .step = { TXN_EXTEND, .lock = *lock } },
              lock->primary, NULL, NULL);
}
