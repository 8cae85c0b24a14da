#include "line.h"

#include "access/access.h"
#include "base/container.h"
#include "base/duration.h"
#include "base/hlc.h"
#include "base/keys.h"
#include "base/must.h"
#include "base/pb.h"
#include "base/u64.h"
#include "cluster/routes.h"
#include "fields/txnpb.h"
#include "net/status.h"
#include "pd/version.h"
#include "proto/txnpb.h"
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
    const PbTxnReserveRequest *request;
    struct txn_reserver by;
    struct txn_pause pause;
    uint64_t until; /* env_now() */
};

static void waiting_end(void *waiting, err_t rc)
{
    struct waiting *w = waiting;
    node_call_fail(&w->call, rc, "", /* backoff_ms */ 0);
    arena_free(&w->arena);
    free(w);
}

/* The tick passes the log, so the client's reads see the writes that were proposed before its turn. */
static void answer_in_turn(struct txn_pause *pause)
{
    struct waiting *w = container_of(pause, struct waiting, pause);
    const PbTxnReserveRequest *q = w->request;
    bool is_first = true;
    txn_release_expired(w->txn);
    for (size_t i = 0; i < q->n_spans && is_first; i++) {
        struct txn_span span = span_of(q->spans[i]);
        is_first = txn_is_first(w->txn, w->by, &span);
    }
    if (is_first) {
        txn_renew(w->txn, w->by);
        node_txn_tick(w->txn, w->by.ns, from_pb(q->spans[0]->key), /* above */ 0,
                      w->call.request->deadline, waiting_end, w);
    } else if (txn_pause(w->txn, pause, w->until, NULL) != ERR_OK) {
        waiting_end(w, ERR_KEY_LOCKED);
    }
}

/* Each write of a namespace looks at its reservations, so there is a limit. */
static err_t reserve_all(struct waiting *w)
{
    const PbTxnReserveRequest *q = w->request;
    struct node_txn *t = w->txn;
    if (!txn_has_reserved(t, w->by.ns, w->by.since) &&
        !pool_has_room(&t->reserved, w->by.ns, q->n_spans, t->limits->reservations))
        return ERR_RESOURCE_EXHAUSTED;
    for (size_t i = 0; i < q->n_spans; i++)
        if (q->spans[i]->key.len > COMMAND_KEY_MAX || q->spans[i]->end_key.len > COMMAND_KEY_MAX)
            return ERR_INVALID_ARGUMENT;
    for (size_t i = 0; i < q->n_spans; i++) {
        struct txn_span span = span_of(q->spans[i]);
        txn_reserve(t, w->by, &span);
    }
    return ERR_OK;
}

/* It answers after half of a reservation's time, so that the next round renews those on the other leaders. */
void txn_handle_reserve(void *self, const struct node_call *call)
{
    struct node_txn *t = self;
    struct waiting *w = must_malloc(sizeof *w);
    uint64_t latest = env_now(t->node->env) + (t->limits->call.reserve_ms / 2 + 2) * MS;
    *w = (struct waiting){ .txn = t,
                           .call = *call,
                           .pause = { .resume = answer_in_turn, .awaits_release = true },
                           .until = u64_min(latest, call->request->deadline) };
    const PbTxnReserveRequest *q = w->request =
        PB_DECODE_REQUEST(TxnReserveRequest, call->request->body, &w->arena, NULL);
    if (q == NULL) {
        waiting_end(w, ERR_INVALID_ARGUMENT);
        return;
    }
    w->by = (struct txn_reserver){ q->namespace_id, q->ticket, .is_client = true };
    txn_release(t, (struct txn_reserver){ q->namespace_id, q->ended, .is_client = true });
    err_t rc = reserve_all(w);
    if (rc == ERR_OK && q->n_spans > 0)
        answer_in_turn(&w->pause);
    else
        waiting_end(w, rc);
}

/* ---- The keys of a transaction ------------------------------------------------------------ */

struct line {
    struct node_txn *txn;
    struct node_call call;      /* the client's */
    struct net_request request; /* a copy of its request, by which the response finds the line */
    uint64_t place;             /* that the client has sent */
    uint64_t ticket, ended;     /* as in the TxnReserveRequest */
    uint64_t until;             /* env_now() */
    struct buf response;        /* the conflict, while it waits */
    struct arena arena;         /* for the keys of `claims` */
    struct claim {
        struct txn_span span;
        uint64_t region;
    } * claims;
    uint32_t ns, count, cap;
    struct fan_out fan;
};

static bool may_write(const struct line *l, const struct pd_user *user, const struct txn_span *s)
{
    return node_access_may_write(l->txn->node, user, l->ns, s->start, s->is_key, s->end);
}

/* Returns the smallest range that has both spans. Its end may be in `room`. */
static struct txn_span union_of(struct txn_span a, struct txn_span b, uint8_t room[2][KEYS_LEN_MAX])
{
    a.end = a.is_key ? keys_after(a.start, room[0]) : a.end;
    b.end = b.is_key ? keys_after(b.start, room[1]) : b.end;
    return (struct txn_span){ bytes_compare(a.start, b.start) < 0 ? a.start : b.start,
                              .end = txn_span_ends_within(&a, &b) ? b.end : a.end };
}

static struct txn_span copy_of(struct line *l, const struct txn_span *s)
{
    return txn_span_copy(s, must_have(arena_alloc(&l->arena, s->start.len + s->end.len + 1)));
}

/* With `joins`, the spans of a region become one range, as far as the user may also write the keys between them. */
static void claim(struct line *l, const struct pd_user *user, struct txn_span span, bool joins)
{
    uint8_t room[2][KEYS_LEN_MAX];
    struct kv_route route;
    if (!may_write(l, user, &span) ||
        !node_routes_find_row(l->txn->node, l->ns, span.start, &route))
        return;
    for (uint32_t i = 0; i < l->count; i++) {
        struct claim *c = &l->claims[i];
        if (txn_span_contains(&c->span, &span))
            return;
        if (!joins || c->region != route.region_id)
            continue;
        struct txn_span both = union_of(c->span, span, room);
        if (may_write(l, user, &both)) {
            c->span = copy_of(l, &both);
            return;
        }
    }
    if (l->count == l->txn->limits->call.claimed_keys)
        return;
    must_grow(l->claims, l->cap, l->count + 1);
    l->claims[l->count++] = (struct claim){ copy_of(l, &span), route.region_id };
}

/* The written keys count too: their leaders pass the ticket's writes only if they know it. */
static void claim_keys(struct line *l)
{
    struct arena arena = { 0 };
    struct net_caller caller = *l->request.caller;
    const struct pd_user *user;
    const PbTxnRequest *q = PB_DECODE_REQUEST(TxnRequest, l->request.body, &arena, NULL);
    if (q != NULL && node_access_find_user(l->txn->node, &caller, &user) == ERR_OK) {
        bool joins = q->n_checks + q->n_writes > l->txn->limits->call.claimed_keys;
        l->ns = q->namespace_id;
        for (size_t i = 0; i < q->n_checks; i++)
            claim(l, user, span_of(q->checks[i]), joins);
        for (size_t i = 0; i < q->n_writes; i++)
            claim(l, user, (struct txn_span){ from_pb(q->writes[i]->key), .is_key = true }, joins);
    }
    arena_free(&arena);
}

/* ---- The client's node -------------------------------------------------------------------- */

static void line_free(struct line *l)
{
    buf_free(&l->response);
    arena_free(&l->arena);
    free(l->claims);
    free(l);
}

static bool find_route(struct fan_out *fan, uint32_t item, struct kv_route *ret)
{
    const struct line *l = container_of(fan, struct line, fan);
    return node_routes_find_row(fan->node, l->ns, l->claims[item].span.start, ret);
}

static void encode_request(const struct fan_out_part *part, struct buf *body)
{
    const struct line *l = container_of(part->owner, struct line, fan);
    struct arena arena = { .cap = SIZE_MAX };
    PbTxnReserveRequest *q =
        PB(TxnReserveRequest, .namespace_id = l->ns, .ticket = l->ticket, .ended = l->ended);
    for (uint32_t i = 0; l->ticket != 0 && i < part->count; i++) {
        const struct txn_span *s = &l->claims[part->items[i]].span;
        PB_ADD(&arena, q, spans,
               PB_NEW(&arena, TxnCheck, .kind = s->is_key ? TXN_CHECK_UNCHANGED : TXN_CHECK_RANGE,
                      .key = to_pb(s->start), .end_key = to_pb(s->end)));
    }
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
    uint32_t first = 0, behind = 0;
    for (uint32_t i = 0; i < l->count; i++) {
        first += fan_out_outcome(fan, i) == ERR_OK;
        behind += fan_out_outcome(fan, i) == ERR_KEY_LOCKED;
    }
    fan_out_free(fan);
    bool has_turn = first == l->count;
    if (l->ticket == 0) {
        line_free(l);
    } else if (!has_turn && first + behind == l->count &&
               env_now(fan->node->env) + TXN_BACKOFF_MS * MS < l->until) {
        ask_leaders(l);
    } else {
        /* of two fields with one number, the last counts */
        pb_append_fixed64(&l->response, PB_TXN_RESPONSE_PLACE, l->ticket);
        pb_append_u64(&l->response, PB_TXN_RESPONSE_HAS_TURN, has_turn);
        l->call.reply(&l->call, &l->response);
        l->ended = l->ticket;
        l->ticket = 0;
        (has_turn ? line_free : ask_leaders)(l);
    }
}

static void ask_leaders(struct line *l)
{
    static const struct fan_out_ops ops = { .method = NET_TXN_RESERVE,
                                            .is_eager = true,
                                            .find_route = find_route,
                                            .encode_request = encode_request,
                                            .decode_response = decode_response,
                                            .gives_up = fan_out_has_tried_enough,
                                            .ended = round_ended };
    bool waits = l->ticket != 0;
    l->fan = (struct fan_out){
        .ops = &ops, .ns = l->ns, .count = l->count, .deadline = waits ? l->until : 0
    };
    txn_fan_out(l->txn, &l->fan, waits ? &l->request : NULL);
}

/* A ticket is as old as a place that has just earned one, whatever the client has sent. So transactions get their turns
 * in the order in which they ask, and the writes that are under way wait too. Its random bits keep others from ending
 * it. The client keeps half of its time for the next attempt. */
static void take_response(const struct node_call *call, struct buf *response)
{
    struct line *l = container_of((uintptr_t)call->request, struct line, request);
    const struct txn_limits *limits = l->txn->limits;
    struct env *env = l->txn->node->env;
    err_t rc = net_status_of(buf_bytes(response)).code;
    uint64_t stamp = pb_last(buf_bytes(response), PB_TXN_RESPONSE_HLC).value,
             old = stamp - u64_min(stamp, hlc_pack(limits->starving_ms, 0));
    bool has_ticket = txn_place_of(l->place) != l->place;
    if (has_ticket && !net_code_has(rc, NET_RETRY_REQUEST))
        l->ended = l->place;
    if (rc == ERR_CONFLICT && old != 0 && (has_ticket || l->place <= old))
        l->ticket = (old ^ (env_random_u64(env) & HLC_LOGICAL_MAX)) | 1;
    if (l->ticket != 0 || l->ended != 0)
        claim_keys(l);
    if (l->count > 0 && l->ticket != 0) {
        uint64_t now = env_now(env), left = u64_max(l->request.deadline, now) - now;
        l->until = now + u64_min(left / 2, limits->step_ms * MS);
        l->response = buf_take(response);
    } else {
        l->call.reply(&l->call, response);
    }
    (l->count > 0 ? ask_leaders : line_free)(l);
}

void txn_line_attend(struct node_txn *t, struct node_call *call, uint64_t place)
{
    if (place == 0 || call->request->caller->store != 0 ||
        node_pd_client_version(t->node->pd_client) < PD_VERSION_PLACES_IN_LINE)
        return;
    struct line *l = must_malloc(sizeof *l);
    *l = (struct line){
        .txn = t, .call = *call, .request = *call->request, .place = place, .arena.cap = SIZE_MAX
    };
    call->request = &l->request;
    call->reply = take_response;
}
