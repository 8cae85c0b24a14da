#include "line.h"

#include "base/container.h"
#include "base/duration.h"
#include "base/keys.h"
#include "base/must.h"
#include "base/u64.h"
#include "reserve.h"
#include "send.h"
#include "serving/answer.h"

static struct txn_span span_of(const PbTxnCheck *c)
{
    bool is_key = c->kind != TXN_CHECK_RANGE;
    return (struct txn_span){ from_pb(c->key),
                              !is_key && c->end_key.len > 0 ? from_pb(c->end_key)
                                                            : (struct bytes){ 0 },
                              .is_key = is_key };
}

/* ---- A leader ----------------------------------------------------------------------------- */

struct waiting {
    struct node_txn *txn;
    struct node_call call;
    struct arena arena;
    const PbTxnFetchRequest *request;
    struct txn_pause pause;
    uint64_t until; /* env_now() */
};

static void answer_in_turn(struct txn_pause *pause)
{
    struct waiting *w = container_of(pause, struct waiting, pause);
    const PbTxnFetchRequest *q = w->request;
    bool is_first = true;
    txn_release_expired(w->txn);
    for (size_t i = 0; i < q->n_checks && is_first; i++) {
        struct txn_span span = span_of(q->checks[i]);
        is_first = txn_is_first(w->txn, q->namespace_id, &span, q->since, /* is_of_client */ true);
    }
    if (!is_first && txn_pause(w->txn, pause, w->until, NULL) == ERR_OK)
        return;
    if (is_first)
        NODE_ANSWER(&w->call, TxnFetchResponse, .read_stamp = 0);
    else
        node_call_fail(&w->call, ERR_KEY_LOCKED, "an older transaction has reserved a key",
                       /* backoff_ms */ 0);
    arena_free(&w->arena);
    free(w);
}

/* It answers after half of a reservation's time, so that the next round renews those on the other leaders. */
void txn_line_serve(struct node_txn *t, const struct node_call *call, const PbTxnFetchRequest *q,
                    struct arena arena)
{
    struct waiting *w = must_malloc(sizeof *w);
    uint64_t latest = env_now(t->node->env) + (t->limits->call.reserve_ms / 2 + 2) * MS;
    *w = (struct waiting){ t,
                           *call,
                           arena,
                           q,
                           { .resume = answer_in_turn, .awaits_release = true },
                           u64_min(latest, call->request->deadline) };
    for (size_t i = 0; i < q->n_checks; i++) {
        struct txn_span span = span_of(q->checks[i]);
        txn_reserve_for_client(t, q->namespace_id, &span, q->since);
    }
    answer_in_turn(&w->pause);
}

/* ---- The coordinator ---------------------------------------------------------------------- */

struct line {
    struct node_txn *txn;
    uint64_t place, until;
    const struct net_request *origin;
    void (*done)(void *user, bool has_turn); /* NULL: it leaves the line */
    void *user;
    struct arena arena;
    struct fan_out fan;
    PbTxnCheck checks[]; /* only with their keys */
};

static bool find_route(struct fan_out *fan, uint32_t item, struct kv_route *ret)
{
    const struct line *l = container_of(fan, struct line, fan);
    return node_routes_find_row(fan->node, fan->ns, from_pb(l->checks[item].key), ret);
}

/* Returns one range that has all checks of the part. */
static PbTxnCheck *cover(const struct line *l, const struct fan_out_part *part, struct arena *arena)
{
    uint8_t room[KEYS_LEN_MAX];
    struct txn_span all = span_of(&l->checks[part->items[0]]);
    all.end = BYTES("");
    for (uint32_t i = 0; i < part->count; i++) {
        struct txn_span s = span_of(&l->checks[part->items[i]]);
        s.end = s.is_key ? keys_after(s.start, room) : s.end;
        all.start = bytes_compare(s.start, all.start) < 0 ? s.start : all.start;
        if (!txn_span_ends_within(&s, &all))
            all.end = s.end.data != NULL ? from_pb(pb_copy(arena, s.end)) : s.end;
    }
    return PB_NEW(arena, TxnCheck, .kind = TXN_CHECK_RANGE, .key = to_pb(all.start),
                  .end_key = to_pb(all.end));
}

static void encode_request(const struct fan_out_part *part, struct buf *body)
{
    struct line *l = container_of(part->owner, struct line, fan);
    struct arena arena = { .cap = SIZE_MAX };
    bool has_many = l->fan.count > l->txn->limits->call.claimed_keys;
    PbTxnFetchRequest *q = PB(TxnFetchRequest, .namespace_id = l->fan.ns, .since = l->place,
                              .release = l->done == NULL);
    for (uint32_t i = 0; !q->release && i < (has_many ? 1 : part->count); i++)
        PB_ADD(&arena, q, checks, has_many ? cover(l, part, &arena) : &l->checks[part->items[i]]);
    PB_ENCODE(body, q);
    arena_free(&arena);
}

static void decode_response(const struct fan_out_part *part, struct bytes response)
{
    (void)response;
    fan_out_record(part, ERR_OK);
}

static void ask_leaders(struct line *l);

static void round_ended(struct fan_out *fan)
{
    struct line *l = container_of(fan, struct line, fan);
    bool has_turn = true, is_behind = false;
    for (uint32_t i = 0; i < fan->count; i++) {
        has_turn &= fan_out_outcome(fan, i) == ERR_OK;
        is_behind |= fan_out_outcome(fan, i) == ERR_KEY_LOCKED;
    }
    fan_out_free(fan);
    if (is_behind && env_now(fan->node->env) + TXN_BACKOFF_MS * MS < l->until) {
        ask_leaders(l);
        return;
    }
    if (l->done != NULL)
        l->done(l->user, has_turn);
    arena_free(&l->arena);
    free(l);
}

static void ask_leaders(struct line *l)
{
    static const struct fan_out_ops ops = { .method = NET_TXN_FETCH,
                                            .is_eager = true,
                                            .find_route = find_route,
                                            .encode_request = encode_request,
                                            .decode_response = decode_response,
                                            .gives_up = fan_out_has_tried_enough,
                                            .ended = round_ended };
    l->fan = (struct fan_out){
        .ops = &ops, .ns = l->fan.ns, .count = l->fan.count, .deadline = l->until
    };
    txn_fan_out(l->txn, &l->fan, l->origin);
}

static struct line *line_new(struct node_txn *t, const PbTxnRequest *q)
{
    struct line *l = must_malloc(sizeof *l + q->n_checks * sizeof *l->checks);
    *l = (struct line){ .txn = t,
                        .place = q->place,
                        .arena.cap = SIZE_MAX,
                        .fan = { .ns = q->namespace_id, .count = (uint32_t)q->n_checks } };
    for (size_t i = 0; i < q->n_checks; i++) {
        const PbTxnCheck *c = q->checks[i];
        l->checks[i] = *PB(TxnCheck, .kind = c->kind, .key = pb_copy(&l->arena, from_pb(c->key)),
                           .end_key = pb_copy(&l->arena, from_pb(c->end_key)));
    }
    return l;
}

void txn_line_join(struct node_txn *t, const PbTxnRequest *q, const struct net_request *origin,
                   void (*done)(void *user, bool has_turn), void *user)
{
    struct line *l = line_new(t, q);
    uint64_t now = env_now(t->node->env), left = u64_max(origin->deadline, now) - now;
    l->until = now + u64_min(left / 2, t->limits->step_ms * MS);
    l->origin = origin;
    l->done = done;
    l->user = user;
    ask_leaders(l);
}

void txn_line_leave(struct node_txn *t, const PbTxnRequest *q)
{
    ask_leaders(line_new(t, q));
}
