/* The checks that need the whole run: effects of requests, causes of deletes and expiries, the serial order. */
#include "sim_txn/tracker.h"

#include <inttypes.h>

#include "base/hlc.h"
#include "sim_check/serial.h"

static bool is_done(const struct tracker_request *q)
{
    for (unsigned key = 0; key < TRACKER_KEYS; key++)
        if (q->made[key] != 0)
            return true;
    return q->returned != 0;
}

/* ---- Requests that are done ---------------------------------------------------------------------------------- */

static void claim_delete(struct tracker *tr, size_t request, unsigned key)
{
    struct tracker_key *k = &tr->keys[key];
    size_t next = tr->requests[request].seen[key] + 1;
    if (next < k->count && k->states[next].kind == TXN_CHANGE_DELETE &&
        k->states[next].request == TRACKER_NONE) {
        k->states[next].request = request;
        tr->requests[request].made[key] = next;
    }
}

/* `primary`: the new state of the lowest written key; NULL: that key was only touched. */
static void check_write(struct tracker *tr, size_t request, unsigned key,
                        const struct tracker_state *primary)
{
    const struct tracker_request *q = &tr->requests[request];
    const struct tracker_state *s = &tr->keys[key].states[q->made[key]];
    if (q->made[key] == 0)
        tracker_fail(tr, "request %zu is done, but not its write of key %u", request, key);
    else if (primary != NULL && s->applied > primary->applied && s->stamp != primary->stamp)
        tracker_fail(tr, "request %zu has unlocked its primary before key %u", request, key);
    else if ((q->sum != 0 && (q->adds >> key & 1) && q->sum != s->value) ||
             (q->version != 0 && s == primary && q->version != s->version))
        tracker_fail(tr, "the response to request %zu differs from its write of key %u", request,
                     key);
}

static void check_effects(struct tracker *tr, size_t request)
{
    const struct tracker_request *q = &tr->requests[request];
    const struct tracker_state *primary = NULL;
    unsigned changes = q->puts | q->adds | q->deletes;
    if (q->conflicts || (q->returned == 0 && !q->doubtful))
        tracker_fail(tr, "request %zu was %s, but is done", request,
                     q->conflicts ? "answered with a conflict" : "refused");
    for (unsigned key = 0; key < TRACKER_KEYS; key++) {
        struct tracker_state *states = tr->keys[key].states;
        uint64_t expires = q->touched_after + hlc_pack(q->ttl_ms, 0);
        if ((q->touches >> key & 1) && states[q->seen[key]].expires < expires)
            states[q->seen[key]].expires = expires;
        if (q->deletes >> key & 1)
            claim_delete(tr, request, key);
        if (!(changes >> key & 1))
            continue;
        if ((changes | q->touches) % (1u << key) == 0)
            primary = &states[q->made[key]];
        check_write(tr, request, key, primary);
    }
}

/* ---- States without a request -------------------------------------------------------------------------------- */

/* A request that puts nothing, and has no response, leaves no proof that it was done. */
static bool may_be_deleted(const struct tracker *tr, unsigned key, size_t state)
{
    for (const struct tracker_request *q = tr->requests; q < tr->requests + tr->count; q++)
        if ((q->deletes >> key & 1) && q->seen[key] == state && q->doubtful && !q->conflicts &&
            (q->puts | q->adds) == 0)
            return true;
    return false;
}

static bool may_expire(const struct tracker *tr, const struct tracker_state *value,
                       const struct tracker_state *end)
{
    const struct tracker_key *lease = &tr->keys[value->lease_key];
    if (value->lease_state == 0)
        return value->expires != 0 && value->expires <= end->stamp;
    if (value->lease_state + 1 >= lease->count)
        return false;
    const struct tracker_state *held = &lease->states[value->lease_state], *next = held + 1;
    return next->applied < end->applied ||
           (held->locked != 0 && held->locked < end->applied && next->kind != TXN_CHANGE_EXPIRE);
}

static void check_causes(struct tracker *tr, unsigned key)
{
    for (size_t i = 1; i < tr->keys[key].count; i++) {
        const struct tracker_state *s = &tr->keys[key].states[i];
        if (s->kind == TXN_CHANGE_EXPIRE && !may_expire(tr, s - 1, s))
            tracker_fail(tr,
                         "key %u has expired at %" PRIu64 ", before its time or its lease ended",
                         key, s->stamp);
        if (s->kind == TXN_CHANGE_DELETE && s->request == TRACKER_NONE &&
            !may_be_deleted(tr, key, i - 1))
            tracker_fail(tr, "key %u was deleted at %" PRIu64 " by no request", key, s->stamp);
    }
}

/* ---- The order ----------------------------------------------------------------------------------------------- */

/* A request has its place in the order once it is answered, or a replica has one of its writes. */
static uint64_t ordered_by(const struct tracker *tr, const struct tracker_request *q)
{
    uint64_t time = q->returned != 0 ? q->returned : SERIAL_NEVER;
    for (unsigned key = 0; key < TRACKER_KEYS; key++)
        if (q->made[key] != 0 && tr->keys[key].states[q->made[key]].applied < time)
            time = tr->keys[key].states[q->made[key]].applied;
    return time;
}

static void check_order(struct tracker *tr)
{
    struct serial *serial = serial_new(TRACKER_KEYS);
    struct buf why = { 0 };
    for (const struct tracker_request *q = tr->requests; q < tr->requests + tr->count; q++) {
        size_t txn = serial_add(serial, q->called, ordered_by(tr, q));
        for (unsigned key = 0; key < TRACKER_KEYS && is_done(q); key++)
            if (q->seen[key] == SERIAL_PRESENT && q->seen_value[key] != 0)
                serial_read_value(serial, txn, key, q->seen_value[key]);
            else if (q->seen[key] != TRACKER_NONE)
                serial_read(serial, txn, key, q->seen[key]);
    }
    for (unsigned key = 0; key < TRACKER_KEYS; key++)
        for (size_t i = 1; i < tr->keys[key].count; i++) {
            const struct tracker_state *s = &tr->keys[key].states[i];
            size_t txn =
                s->request != TRACKER_NONE ? s->request : serial_add(serial, 0, s->applied);
            serial_write(serial, txn, key, s->kind == TXN_CHANGE_PUT ? s->value : 0);
        }
    if (!serial_check(serial, &why))
        tracker_fail(tr, "%.*s", (int)why.len, (const char *)why.data);
    buf_free(&why);
    serial_free(serial);
}

static bool has_come_true(const struct tracker *tr, const struct tracker_preview *p)
{
    const struct tracker_key *k = &tr->keys[p->key];
    const struct tracker_state *s = &k->states[p->state];
    return p->state < k->count && s->kind != TXN_CHANGE_EXPIRE && s->value == p->value &&
           (p->version == 0 || p->version == s->version);
}

void tracker_check(struct tracker *tr)
{
    for (size_t i = 0; i < tr->preview_count; i++)
        if (!has_come_true(tr, &tr->previews[i])) {
            tracker_fail(tr, "request %zu shows a write of key %u that has not followed",
                         tr->previews[i].request, tr->previews[i].key);
            return; /* requests may name a state that does not exist */
        }
    for (size_t request = 0; request < tr->count; request++)
        if (is_done(&tr->requests[request]))
            check_effects(tr, request);
    for (unsigned key = 0; key < TRACKER_KEYS; key++)
        check_causes(tr, key);
    check_order(tr);
}
