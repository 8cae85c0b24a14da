/* The times of expiry that calls have read. A touch changes one without a new version, so the states do not show that.
 *
 *   states   put ---------------------------------> put
 *   lives    until 900 --touch--> until 1200        for ever
 *
 * In the serial order, the touches of a key are the writes of a further key, which these calls read. */
#include "sim_txn/tracker.h"

#include <inttypes.h>

#include "base/hlc.h"
#include "base/must.h"
#include "sim_check/serial.h"

void tracker_apply_expiry(struct tracker *tr, unsigned key, const struct txn_change *change)
{
    struct tracker_key *k = &tr->keys[key];
    struct tracker_life life = { k->count - 1, hlc_physical(change->due), tr->now };
    const struct tracker_state *s = &k->states[life.state];
    if (s->kind != TXN_CHANGE_PUT || s->version != change->version || change->lock.attempt != 0)
        return;
    if (k->life_count > 0 && k->lives[k->life_count - 1].state == life.state &&
        k->lives[k->life_count - 1].until_ms >= life.until_ms)
        return;
    must_grow(k->lives, k->life_cap, k->life_count + 1);
    k->lives[k->life_count++] = life;
}

/* Returns the place in `lives`, or TRACKER_NONE after a failure. */
static size_t find_life(struct tracker *tr, size_t request, unsigned key, uint64_t until_ms)
{
    const struct tracker_key *k = &tr->keys[key];
    for (size_t i = 0; i < k->life_count; i++)
        if (k->lives[i].state == tr->requests[request].seen[key] &&
            k->lives[i].until_ms == until_ms)
            return i;
    tracker_fail(tr, "call %zu shows the expiry %" PRIu64 ", which key %u never had", request,
                 until_ms, key);
    return TRACKER_NONE;
}

void tracker_order_expiry(struct tracker *tr, unsigned key, struct serial *serial, unsigned as_key)
{
    const struct tracker_key *k = &tr->keys[key];
    size_t *makers = must_calloc(k->life_count + 1, sizeof *makers);   /* requests, plus 1 */
    size_t *touches = must_calloc(k->life_count + 1, sizeof *touches); /* up to each life */
    for (size_t i = 1; i < k->life_count; i++)
        touches[i] = touches[i - 1] + (k->lives[i].state == k->lives[i - 1].state);
    for (size_t request = 0; request < tr->count; request++) {
        const struct tracker_request *q = &tr->requests[request];
        uint64_t before = q->call.until_ms[key], after = q->call.touched_until_ms[key];
        if (before == 0 || q->seen[key] >= k->count || k->states[q->seen[key]].lease_state != 0)
            continue;
        size_t life = find_life(tr, request, key, before);
        if (life != TRACKER_NONE)
            serial_read(serial, request, as_key, touches[life]);
        if (after > before && (q->touches >> key & 1) &&
            (life = find_life(tr, request, key, after)) != TRACKER_NONE)
            makers[life] = request + 1;
    }
    for (size_t i = 1; i < k->life_count; i++)
        if (touches[i] > touches[i - 1])
            serial_write(
                serial, makers[i] != 0 ? makers[i] - 1 : serial_add(serial, 0, k->lives[i].applied),
                as_key, 1);
    free(makers);
    free(touches);
}
