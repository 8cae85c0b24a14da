#include "claims.h"

#include "base/container.h"
#include "base/duration.h"
#include "base/must.h"
#include "cluster/routes.h"
#include "txn/fetch.h"

#define RENEWAL_NS_MIN (20 * MS)

/* Returns the keys of the region with `key`, valid until the next lookup. Without a route, those from `key` on. */
static struct txn_span region_around(const struct procedure_claims *claims, struct bytes key,
                                     uint64_t *leader)
{
    struct kv_route route;
    bool is_known = node_routes_find_row(claims->txn->node, claims->ns, key, &route);
    *leader = is_known ? route.leader_store : 0;
    struct txn_span range = { .start = key };
    if (is_known)
        range = (struct txn_span){ procedure_boundary_in(route.start, claims->ns),
                                   .end = procedure_boundary_in(route.end, claims->ns) };
    return txn_span_has(&range, key) ? range : (struct txn_span){ .start = key };
}

/* Keys mostly come in order, so the search begins with the last claim. */
static bool is_claimed(const struct procedure_claims *claims, const struct txn_span *span)
{
    for (uint32_t i = claims->count; i > 0; i--)
        if (txn_span_contains(&claims->spans[i - 1], span))
            return true;
    return false;
}

static void add(struct procedure_claims *claims, const struct txn_span *span)
{
    if (claims->count == 0)
        arena_init(&claims->memory, SIZE_MAX, NULL, 0);
    struct txn_span claim = { span->start, span->end, span->is_key, .limit = 1 };
    must_grow(claims->spans, claims->cap, claims->count + 1);
    claims->spans[claims->count++] = txn_span_copy(
        &claim, must_have(arena_alloc(&claims->memory, span->start.len + span->end.len)));
}

static void claim(struct procedure_claims *claims, const struct txn_span *span, bool whole)
{
    uint8_t room[KEYS_LEN_MAX];
    uint64_t leader;
    if (!whole && claims->count < claims->txn->limits->call.claimed_keys) {
        if (!is_claimed(claims, span))
            add(claims, span);
        return;
    }
    /* the key or range itself may be among the first claims */
    if (claims->count > 0 && claims->has_regions &&
        txn_span_contains(&claims->spans[claims->count - 1], span))
        return;
    for (struct bytes key = span->start;;) {
        struct txn_span region = region_around(claims, key, &leader);
        if (!is_claimed(claims, &region))
            add(claims, &region);
        claims->has_regions = true;
        if (span->is_key || txn_span_ends_within(span, &region))
            return;
        key = bytes_from(memcpy(room, region.end.data, region.end.len), region.end.len);
    }
}

static void claim_keys(struct procedure_claims *claims, const struct txn_op_list *list, bool whole)
{
    for (const struct txn_op *op = list->ops; op < list->ops + list->count; op++)
        claim(claims, &(struct txn_span){ op->key, .is_key = true }, whole);
}

void procedure_claim_draft(struct procedure_claims *claims, struct txn_draft *draft,
                           const struct txn_op_list *written, bool whole)
{
    struct txn_op_list checks = { 0 };
    const struct txn_entry *place = NULL;
    uint32_t count;
    const struct txn_span *reads = txn_draft_reads(draft, &count);
    claim_keys(claims, written, whole);
    do {
        txn_draft_next_checks(draft, &place, claims->txn->limits->part.ops, &checks);
        claim_keys(claims, &checks, whole);
    } while (checks.count > 0);
    free(checks.ops);
    for (uint32_t i = 0; i < count; i++)
        if (!reads[i].is_key)
            claim(claims, &reads[i], whole);
}

static void sent(struct txn_fetch *f, err_t rc)
{
    (void)rc; /* reservations are only for fairness, and end by themselves */
    free(f);
}

/* Sends each region its part of each claim: by `view`, or as a request of this `kind`, which one leader needs once. */
static void send_all(struct procedure_claims *claims, struct procedure_view *view, unsigned kind)
{
    uint8_t rooms[2][KEYS_LEN_MAX];
    uint64_t leader, last_leader = 0;
    for (const struct txn_span *s = claims->spans; s < claims->spans + claims->count; s++) {
        struct txn_span part = *s;
        for (unsigned i = 0; part.start.data != NULL; i++) {
            struct txn_span region = region_around(claims, part.start, &leader);
            bool is_last = s->is_key || txn_span_ends_within(s, &region);
            part.end = is_last ? s->end
                               : bytes_from(memcpy(rooms[i % 2], region.end.data, region.end.len),
                                            region.end.len);
            if (view != NULL) {
                procedure_view_reserve(view, &part, claims->since);
            } else if (leader == 0 || leader != last_leader) {
                struct txn_fetch *f = must_malloc(sizeof *f + part.start.len + part.end.len);
                *f = (struct txn_fetch){ claims->ns, txn_span_copy(&part, (uint8_t *)(f + 1)),
                                         claims->since, .kind = kind, .done = sent };
                txn_fetch(claims->txn, f);
            }
            last_leader = leader;
            part.start = is_last ? (struct bytes){ 0 } : part.end;
        }
    }
}

static void renew_later(struct procedure_claims *claims)
{
    uint64_t ns = claims->txn->limits->call.reserve_ms * MS / 4;
    env_timer_start(claims->txn->node->env, &claims->renewal,
                    ns > RENEWAL_NS_MIN ? ns : RENEWAL_NS_MIN);
}

static void renew(struct env_timer *timer)
{
    struct procedure_claims *claims = container_of(timer, struct procedure_claims, renewal);
    send_all(claims, /* view */ NULL, TXN_FETCH_RENEW);
    renew_later(claims);
}

void procedure_claims_reserve(struct procedure_claims *claims, struct procedure_view *view)
{
    if (claims->count == 0)
        return;
    claims->renewal.fire = renew;
    renew_later(claims);
    send_all(claims, view, TXN_FETCH_ROWS);
}

void procedure_claims_release(struct procedure_claims *claims)
{
    if (!env_timer_active(&claims->renewal))
        return;
    env_timer_stop(claims->txn->node->env, &claims->renewal);
    send_all(claims, /* view */ NULL, TXN_FETCH_RELEASE);
}

void procedure_claims_free(struct procedure_claims *claims)
{
    procedure_claims_release(claims);
    arena_free(&claims->memory);
    free(claims->spans);
    *claims =
        (struct procedure_claims){ .txn = claims->txn, .ns = claims->ns, .since = claims->since };
}
