/* The checks that need the whole run: effects of requests, causes of deletes and expiries, the serial order. */
#include "sim_txn/tracker.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/hlc.h"
#include "base/must.h"
#include "sim_check/serial.h"

static bool has_scheduled(const struct tracker *tr, const struct tracker_request *q)
{
    return q->call.schedules != 0 && tr->requests[q->call.schedules - 1].call.was_set;
}

static bool is_done(const struct tracker *tr, const struct tracker_request *q)
{
    return q->returned != 0 || tracker_has_written(q) || has_scheduled(tr, q);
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

/* `primary`: the new state of the lowest written key, or of a call's home; NULL: that key has none. */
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

/* Leaves the call only the writes that it must have made. Returns the new state of its home, or NULL. */
static const struct tracker_state *check_call(struct tracker *tr, size_t request)
{
    struct tracker_request *q = &tr->requests[request];
    const struct tracker_call *call = &q->call;
    if (call->writes_nothing && (tracker_has_written(q) || has_scheduled(tr, q)))
        tracker_fail(tr, "call %zu has ended without success, but has written", request);
    if (call->writes_nothing) {
        q->puts = q->adds = q->deletes = q->touches = 0;
        return NULL;
    }
    if (call->is_timer ? !call->was_set : call->schedules != 0 && !has_scheduled(tr, q))
        tracker_fail(tr, "call %zu is done, but its timer was never set", request);
    unsigned made = 0;
    for (unsigned key = 0; key < TRACKER_KEYS; key++) {
        struct tracker_state *s = &tr->keys[key].states[q->made[key]];
        uint64_t expires = call->now + hlc_pack(q->ttl_ms, 0);
        made |= (unsigned)(q->made[key] != 0) << key;
        if (q->made[key] != 0 && (q->mortal >> key & 1) && s->expires < expires)
            s->expires = expires;
    }
    if (call->either != 0 && (made & call->either) == call->either)
        tracker_fail(tr, "call %zu has written the keys of two of its runs", request);
    if ((made & call->either) != 0)
        q->puts &= made | ~call->either;
    return made >> call->home & 1 ? &tr->keys[call->home].states[q->made[call->home]] : NULL;
}

static void check_effects(struct tracker *tr, size_t request)
{
    const struct tracker_request *q = &tr->requests[request];
    const struct tracker_state *primary = q->call.is_call ? check_call(tr, request) : NULL;
    unsigned changes = q->puts | q->adds | q->deletes;
    if (q->conflicts || (q->returned == 0 && !q->doubtful))
        tracker_fail(tr, "request %zu was %s, but is done", request,
                     q->conflicts ? "answered with a conflict" : "refused");
    for (unsigned key = 0; key < TRACKER_KEYS; key++) {
        struct tracker_state *states = tr->keys[key].states;
        uint64_t expires = q->touched_after + hlc_pack(q->ttl_ms, 0);
        if ((q->touches >> key & 1) && states[q->seen[key]].expires != 0 &&
            states[q->seen[key]].expires < expires)
            states[q->seen[key]].expires = expires;
        if (q->deletes >> key & 1)
            claim_delete(tr, request, key);
        if (!(changes >> key & 1))
            continue;
        if (!q->call.is_call && (changes | q->touches) % (1u << key) == 0)
            primary = &states[q->made[key]];
        check_write(tr, request, key, primary);
    }
}

/* ---- States without a request -------------------------------------------------------------------------------- */

/* A request that puts nothing, and has no response, leaves no proof that it was done. */
static bool may_be_deleted(const struct tracker *tr, unsigned key, size_t state)
{
    for (const struct tracker_request *q = tr->requests; q < tr->requests + tr->count; q++)
        if ((q->deletes >> key & 1) && q->seen[key] == state && q->doubtful && !q->call.is_call &&
            !q->conflicts && (q->puts | q->adds) == 0)
            return true;
    return false;
}

/* True if the call has written another key with this version. */
static bool has_version(const struct tracker *tr, const struct tracker_request *q, uint64_t version)
{
    for (unsigned key = 0; key < TRACKER_KEYS; key++)
        if (q->made[key] != 0 && tr->keys[key].states[q->made[key]].version == version)
            return true;
    return false;
}

/* Finds a call without a report that explains a delete, and explains no other one of this key. */
static bool is_deleted_by_call(struct tracker *tr, unsigned key, const struct tracker_state *s)
{
    struct tracker_request *found = NULL;
    for (struct tracker_request *q = tr->requests; q < tr->requests + tr->count; q++) {
        if (!(q->call.may_delete >> key & 1) || q->call.writes_nothing || q->called > s->applied)
            continue;
        if ((q->puts | q->adds) != 0 ? has_version(tr, q, s->version)
                                     : found == NULL && (q->doubtful || q->returned != 0))
            found = q;
    }
    if (found != NULL)
        found->call.may_delete &= ~(1u << key);
    return found != NULL;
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
        struct tracker_state *s = &tr->keys[key].states[i];
        if (s->request != TRACKER_NONE && (tr->requests[s->request].adds >> key & 1))
            s->expires =
                s[-1].expires; /* which touches have raised since tracker.c has copied it */
        if (s->kind == TXN_CHANGE_EXPIRE && !may_expire(tr, s - 1, s))
            tracker_fail(tr,
                         "key %u has expired at %" PRIu64 ", before its time or its lease ended",
                         key, s->stamp);
        if (s->kind == TXN_CHANGE_DELETE && s->request == TRACKER_NONE &&
            !may_be_deleted(tr, key, i - 1) && !is_deleted_by_call(tr, key, s))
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

static int compare_ids(const void *a, const void *b)
{
    return strcmp((*(const struct tracker_request *const *)a)->call.unique,
                  (*(const struct tracker_request *const *)b)->call.unique);
}

/* Returns the keys of the call's region; 0: it may have used another one. A procedure knows only the keys that it
 * names, but tx:expiry() and tx:ttl() also read the leases of a value. */
static unsigned region_of(const struct tracker *tr, const struct tracker_request *q)
{
    for (unsigned key = 0; key < TRACKER_KEYS; key++)
        for (size_t at = key, state = q->seen[key]; state != 0 && state < tr->keys[at].count;) {
            const struct tracker_state *s = &tr->keys[at].states[state];
            at = s->lease_key;
            state = s->lease_state;
            if (state != 0 && !(q->call.region >> at & 1))
                return 0;
        }
    return q->call.region;
}

/* The serial order must have the calls of a region in the order of their ids. Regions change, so each call counts as a
 * write of TRACKER_KEYS + k, for each key k of its region. */
static void order_calls(struct tracker *tr, struct serial *serial)
{
    const struct tracker_request **calls = must_calloc(tr->count + 1, sizeof(void *));
    size_t count = 0;
    for (const struct tracker_request *q = tr->requests; q < tr->requests + tr->count; q++)
        if (q->call.unique[0] != '\0')
            calls[count++] = q;
    qsort(calls, count, sizeof(void *), compare_ids);
    for (size_t i = 0; i < count; i++) {
        size_t request = (size_t)(calls[i] - tr->requests);
        if (i > 0 && compare_ids(&calls[i - 1], &calls[i]) == 0)
            tracker_fail(tr, "tx:unique() has given call %zu the id of another one", request);
        if (i > 0 && calls[i - 1]->call.now > calls[i]->call.now && !tr->time_stops)
            tracker_fail(tr, "call %zu has a later id than another one, but an earlier tx.now",
                         request);
        for (unsigned key = 0, region = region_of(tr, calls[i]); key < TRACKER_KEYS; key++)
            if (region >> key & 1)
                serial_write(serial, request, TRACKER_KEYS + key, 1);
    }
    free(calls);
}

static void check_ids_of_writers(struct tracker *tr, unsigned key)
{
    const struct tracker_key *k = &tr->keys[key];
    const char *newest = "";
    for (const struct tracker_state *s = k->states + 1; s < k->states + k->count; s++) {
        const char *id = s->request != TRACKER_NONE ? tr->requests[s->request].call.unique : "";
        if (id[0] != '\0' && strcmp(id, newest) < 0)
            tracker_fail(tr, "call %zu has written key %u after a call with a later tx:unique()",
                         s->request, key);
        newest = id[0] != '\0' ? id : newest;
    }
}

static void check_order(struct tracker *tr)
{
    struct serial *serial = serial_new(3 * TRACKER_KEYS);
    struct buf why = { 0 };
    for (const struct tracker_request *q = tr->requests; q < tr->requests + tr->count; q++) {
        size_t txn = serial_add(serial, q->called, ordered_by(tr, q));
        for (unsigned key = 0; key < TRACKER_KEYS && is_done(tr, q); key++)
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
    order_calls(tr, serial);
    for (unsigned key = 0; key < TRACKER_KEYS; key++)
        tracker_order_expiry(tr, key, serial, 2 * TRACKER_KEYS + key);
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
        if (is_done(tr, &tr->requests[request]))
            check_effects(tr, request);
    for (unsigned key = 0; key < TRACKER_KEYS; key++) {
        check_causes(tr, key);
        tracker_check_timers(tr, key);
        check_ids_of_writers(tr, key);
    }
    check_order(tr);
}
