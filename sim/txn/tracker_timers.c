/* The timers that each key has had. The first argument of a timer is the request that its run is.
 *
 *   set --> it runs --> ended, or replaced by its successor
 *       |-> it fails --> replaced by itself, with one more failure
 *       '-> a call cancels it --> ended;  a call schedules another one --> replaced */
#include "load_int.h"

#include "base/msgpack.h"

static bool is_known(const struct tracker_key *k, uint64_t id, uint64_t stamp)
{
    for (size_t i = k->timer_count; i-- > 0;) {
        if (k->timers[i].id == id)
            return true;
        if (k->timers[i].set < stamp)
            break;
    }
    return false;
}

static void add_timer(struct tracker *tr, unsigned key, const struct txn_change *change)
{
    struct tracker_key *k = &tr->keys[key];
    const struct tracker_timer *last = k->timer_count > 0 ? &k->timers[k->timer_count - 1] : NULL;
    struct bytes procedure, arguments;
    struct msgpack_token list, first;
    if (!txn_timer_call(&change->timer, &procedure, &arguments) ||
        !msgpack_next(&arguments, &list) || !msgpack_next(&arguments, &first) ||
        first.kind != MSGPACK_INT || first.u64 >= tr->count ||
        !tr->requests[first.u64].call.is_timer || tr->requests[first.u64].call.home != key) {
        tracker_fail(tr, "key %u has got a timer from no call", key);
        return;
    }
    struct tracker_timer timer = { .id = change->timer.id,
                                   .set = change->stamp,
                                   .request = first.u64,
                                   .failures = change->timer.failures };
    struct tracker_call *call = &tr->requests[timer.request].call;
    bool is_retry = last != NULL && last->ended == 0 && last->request == timer.request &&
                    last->failures + 1 == timer.failures;
    if (!is_retry && (call->was_set || timer.failures != 0))
        tracker_fail(tr, "timer %zu is set twice", timer.request);
    call->was_set = true;
    must_grow(k->timers, k->timer_cap, k->timer_count + 1);
    k->timers[k->timer_count++] = timer;
}

/* Another replica repeats the changes of an entry, which leads to the same end. */
void tracker_apply_timer(struct tracker *tr, unsigned key, const struct txn_change *change)
{
    struct tracker_key *k = &tr->keys[key];
    struct tracker_timer *last = k->timer_count > 0 ? &k->timers[k->timer_count - 1] : NULL;
    if (change->stamp < k->newest)
        return;
    k->newest = change->stamp;
    if (change->timer.id != 0 && !is_known(k, change->timer.id, change->stamp))
        add_timer(tr, key, change);
    else if (last != NULL && change->timer.id == 0 && last->ended == 0)
        last->ended = change->stamp;
    else if (last != NULL && change->timer.id == last->id && last->ended == change->stamp)
        last->ended = 0;
    else if (last != NULL && change->timer.id == last->id && last->ended != 0)
        tracker_fail(tr, "timer %zu comes back", last->request);
}

static void check_cancels(struct tracker *tr, unsigned key, size_t least, size_t most)
{
    size_t sure = 0, possible = 0;
    for (const struct tracker_request *q = tr->requests; q < tr->requests + tr->count; q++)
        if (!q->call.writes_nothing) {
            sure += q->call.cancels >> key & 1;
            possible += (q->call.may_cancel >> key & 1) && (q->doubtful || q->returned != 0);
        }
    if (sure + possible < least)
        tracker_fail(tr, "a timer of key %u is gone, but has neither run nor been cancelled", key);
    if (sure > most)
        tracker_fail(tr, "a timer of key %u has run, although it was cancelled", key);
}

void tracker_check_timers(struct tracker *tr, unsigned key)
{
    const struct tracker_key *k = &tr->keys[key];
    size_t cancelled = 0, refused = 0; /* the second may have been cancelled too */
    for (size_t i = 0; i < k->timer_count; i++) {
        const struct tracker_timer *t = &k->timers[i];
        const struct tracker_request *q = &tr->requests[t->request];
        size_t next = t->ended == 0 && i + 1 < k->timer_count ? t[1].request : TRACKER_NONE;
        bool goes_on = q->call.has_successor && next == t->request + 1;
        if (next == t->request)
            continue;
        bool has_run = tracker_has_written(q);
        if (has_run && (q->call.has_successor ? !goes_on : t->ended == 0))
            tracker_fail(tr, "timer %zu has run, although it was replaced", t->request);
        if (!has_run && goes_on)
            tracker_fail(tr, "timer %zu has set its successor without its write", t->request);
        if (!has_run && t->ended != 0)
            ++*(q->call.writes_nothing ? &refused : &cancelled);
    }
    check_cancels(tr, key, cancelled, cancelled + refused);
}
