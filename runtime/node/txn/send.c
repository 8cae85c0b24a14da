#include "send.h"

#include "answer.h"
#include "base/container.h"
#include "base/must.h"
#include "precheck.h"
#include "proto/txnpb.h"
#include "queues.h"
#include "recheck.h"
#include "reserve.h"
#include "script/app.h"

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

/* The timers of the Redis commands delete the elements of deleted keys, so a full disk must take them. */
static bool is_new_work(const struct txn_timer *timer)
{
    struct bytes procedure, arguments;
    return timer->id != 0 && timer->failures == 0 &&
           !(txn_timer_call(timer, &procedure, &arguments) && script_app_is_builtin(procedure));
}

bool txn_ops_need_space(const struct txn_op *ops, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++)
        if (ops[i].write == TXN_WRITE_PUT || ops[i].write == TXN_WRITE_ADD ||
            is_new_work(&ops[i].timer))
            return true;
    return false;
}

/* ---- The leader --------------------------------------------------------------------------- */

struct proposed {
    struct node_txn *txn;
    struct node_call call;
    struct arena arena;
    struct bytes body;
    struct command command;
    struct region_write write;
    struct txn_precheck precheck;
    struct txn_recheck recheck;
};

static void proposed_free(struct proposed *p)
{
    arena_free(&p->arena);
    free(p);
}

static void rechecked(struct txn_recheck *c, err_t rc, uint32_t index)
{
    struct proposed *p = container_of(c, struct proposed, recheck);
    NODE_ANSWER(&p->call, TxnStepResponse, .hlc = p->write.hlc, .code = rc, .number = index);
    proposed_free(p);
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
        txn_recheck(p->txn, &p->recheck);
        return;
    }
    if (r != NULL && r->no_room && !r->committed) {
        node_call_fail(&p->call, ERR_SERVER_IS_BUSY,
                       "too many large replies are being repeated: try again soon", TXN_BACKOFF_MS);
    } else if (r != NULL) {
        NODE_ANSWER(&p->call, TxnStepResponse, .hlc = w->hlc, .code = err_to_wire(r->rc),
                    .number = r->version, .committed = r->committed, .is_repeat = r->is_repeat,
                    .value = to_pb(buf_bytes(&r->value)));
    } else if (w->rc == ERR_KEY_LOCKED) {
        NODE_ANSWER(&p->call, TxnStepResponse, .code = ERR_KEY_LOCKED);
    } else {
        node_call_fail(&p->call, w->rc, w->error.msg, w->backoff_ms);
    }
    proposed_free(p);
}

static void prechecked(struct txn_precheck *c, bool has_passed)
{
    struct proposed *p = container_of(c, struct proposed, precheck);
    if (!has_passed) {
        region_propose(p->txn->node->regions, &p->write);
        return;
    }
    NODE_ANSWER(&p->call, TxnStepResponse, .code = ERR_OK);
    proposed_free(p);
}

/* Returns the stamp that the step's entry must exceed; 0: none. Apply lets values expire at the time of a call, so the
 * region must reach that time, or its next calls would miss these values before their end. */
static uint64_t stamp_to_exceed(const PbTxnStepRequest *q, const struct command *command)
{
    struct txn_step step;
    if (q->hlc != 0)
        return q->hlc;
    return txn_step_decode(command->value, &step) && step.kind == TXN_COMMIT ? step.version : 0;
}

void txn_handle_step(void *self, const struct node_call *call)
{
    struct region_store *regions = ((struct node_txn *)self)->node->regions;
    struct proposed *p = must_malloc(sizeof *p);
    struct region_write *w = &p->write;
    uint64_t above = 0;
    *p = (struct proposed){ .txn = self,
                            .call = *call,
                            .write = { .commands = &p->command,
                                       .bodies = &p->body,
                                       .count = 1,
                                       .deadline = call->request->deadline,
                                       .zone = call->request->zone,
                                       .done = proposed_ended } };
    const PbTxnStepRequest *q =
        PB_DECODE(TxnStepRequest, call->request->body, &p->arena, &w->error);
    w->rc = w->error.code;
    if (q != NULL) {
        p->body = from_pb(q->command);
        w->when_full = q->when_full;
        w->rc = command_decode(COMMAND_TXN, p->body, &p->command, &w->error);
        above = w->rc == ERR_OK ? stamp_to_exceed(q, &p->command) : 0;
        /* a stamp of another store is too far ahead for a moment at most */
        if (above != 0 && region_hlc_observe(regions, above, &w->error) != ERR_OK)
            w->rc = ERR_UNAVAILABLE;
    }
    if (w->rc == ERR_OK)
        w->rc = txn_check_leases(self, &p->command, &w->error);
    if (w->rc == ERR_OK &&
        (txn_overtakes_waiter(self, &p->command) || txn_is_reserved(self, &p->command, q->since)))
        w->rc = ERR_KEY_LOCKED;
    p->precheck = (struct txn_precheck){ &p->command, w->deadline, .done = prechecked };
    if (w->rc != ERR_OK)
        proposed_ended(w);
    else if (q->hlc == 0 && above != 0) /* the checks of a call */
        txn_precheck(self, &p->precheck);
    else
        region_propose(regions, w);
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

/* The check of a key holds for its write only if both are in one log entry. */
static bool has_previous_key(struct fan_out *fan, uint32_t item)
{
    const struct txn_send *s = container_of(fan, struct txn_send, fan);
    return item > 0 && bytes_equal(s->ops[item].key, s->ops[item - 1].key);
}

static void encode_request(const struct fan_out_part *part, struct buf *request)
{
    const struct txn_send *s = container_of(part->owner, struct txn_send, fan);
    struct command command = {
        .namespace_id = s->ns, .client_id = s->client_id, .seq = s->seq, .answered = s->answered
    };
    struct txn_step step = s->step;
    struct buf ops = { 0 }, body = { 0 };
    step.keys = (struct bytes){ 0 }; /* only the primary's lock has them */
    for (uint32_t i = 0; i < part->count; i++) {
        const struct txn_op *op = &s->ops[part->items[i]];
        txn_put_op(&ops, op);
        step.keys = bytes_equal(op->key, step.lock.primary) ? s->step.keys : step.keys;
    }
    step.ops = buf_bytes(&ops);
    /* A step that is made of damaged rows may be invalid. Its leader then refuses the empty request. */
    if (command_make_txn(&command, &step, &body, NULL) == ERR_OK)
        PB_ENCODE(request,
                  PB(TxnStepRequest, .command = to_pb(buf_bytes(&body)), .hlc = s->above,
                     .since = s->since, .when_full = !txn_ops_need_space(s->ops, s->count)));
    buf_free(&ops);
    buf_free(&body);
}

static void decode_response(const struct fan_out_part *part, struct bytes response)
{
    struct txn_send *s = container_of(part->owner, struct txn_send, fan);
    _Alignas(16) uint8_t room[SMALL_MESSAGE];
    struct arena arena;
    arena_init(&arena, PB_ARENA_BYTES_MAX, room, sizeof room);
    const PbTxnStepResponse *m = PB_DECODE(TxnStepResponse, response, &arena, NULL);
    bool is_valid = m != NULL && err_is_wire(m->code);
    fan_out_record(part, is_valid ? ERR_OK : ERR_UNDETERMINED);
    if (is_valid && s->applied != NULL) {
        struct txn_result r = { (err_t)m->code,    m->number, m->committed,
                                from_pb(m->value), m->hlc,    m->is_repeat };
        s->is_needless = !s->applied(s, part, &r) || s->is_needless;
    }
    arena_free(&arena);
}

/* An attempt does not keep its locks while another region elects a leader. */
static bool gives_up(struct fan_out *fan)
{
    const struct txn_send *s = container_of(fan, struct txn_send, fan);
    bool is_before_decision = s->step.kind == TXN_LOCK || s->step.kind == TXN_COMMIT;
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
        s->doubtful = s->doubtful || fan_out_is_doubtful(fan, i);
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
                               .at_most_once = s->step.kind == TXN_LOCK };
    if (s->count > 0)
        txn_fan_out(s->txn, &s->fan, s->origin);
    else
        s->done(s, ERR_OK);
}

void txn_send(struct node_txn *t, struct txn_send *s)
{
    s->doubtful = s->is_needless = false;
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
