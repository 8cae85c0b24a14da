/* Watchers follow the transactional namespace. Each response must have exactly what the tracker (tracker.h) has.
 *
 *   states of a key    1 ... 2 ...|... 3 ... 4 ...|... 5        events: 3 and 4, with the values of 2 and 3
 *                              old mark        new mark         in a catch-up: only 4
 *
 * A watcher keeps a mark for each key, and polls a range from its lowest mark. The second one goes back to the stamp
 * of a recent change each time, which the node may no longer have. */
#include "side_int.h"

#include <inttypes.h>

#include "base/hlc.h"
#include "base/must.h"
#include "base/txn_wire.h"
#include "decode/message.h"
#include "fields/kvrpc.h"
#include "proto/txnpb.h"

enum { WATCHERS = 2 };

struct watcher {
    uint64_t marks[TRACKER_KEYS]; /* 0: none */
    /* the running poll */
    unsigned from, to;
    uint64_t mark;
    bool every_change, want_previous, whole_range;
    bool is_unfinished; /* its response says that the catch-up goes on */
};

struct watches {
    struct side_load load;
    struct watcher watchers[WATCHERS];
};

static struct watcher *watcher_of(struct side_load *load, size_t number)
{
    return &container_of(load, struct watches, load)->watchers[number];
}

static bool is_event_of(const PbWatchEvent *event, const struct tracker_state *s,
                        bool with_previous)
{
    static const enum watch_event_kind kinds[] = { [TXN_CHANGE_PUT] = WATCH_EVENT_PUT,
                                                   [TXN_CHANGE_DELETE] = WATCH_EVENT_DELETE,
                                                   [TXN_CHANGE_EXPIRE] = WATCH_EVENT_EXPIRE };
    if (with_previous &&
        !tracker_shows(s - 1, event->has_previous ? s[-1].version : 0, from_pb(event->previous)))
        return false;
    return event->kind == kinds[s->kind] && event->stamp == s->stamp &&
           event->version == s->version && tracker_number(from_pb(event->value)) == s->value;
}

/* Returns the number of the key's events. */
static size_t check_key(struct side_load *load, const struct watcher *w, const PbWatchResponse *r,
                        unsigned key)
{
    struct tracker *tr = &load->all->tracker;
    const struct tracker_state *states = tr->keys[key].states;
    size_t last = tracker_seal(tr, key, r->mark), at = last, count = 0;
    bool is_right = true;
    while (w->mark != 0 && states[at].stamp > w->mark)
        at--;
    for (size_t i = 0; is_right && i < r->n_events; i++) {
        if (!bytes_equal(from_pb(r->events[i]->key), tracker_name(key)))
            continue;
        at++;
        while (r->catch_up && at < last && states[at].version < r->events[i]->version)
            at++;
        is_right =
            at <= last && is_event_of(r->events[i], &states[at], w->want_previous && !r->catch_up);
        count++;
    }
    /* A later page can only bring a key that has changed again after this page's mark. */
    bool comes_later = w->is_unfinished && r->catch_up && last + 1 < tr->keys[key].count;
    if (!is_right || (at != last && !comes_later))
        side_fail(load, "the %s from mark %" PRIu64 " to %" PRIu64 " has %s of key %u",
                  r->catch_up ? "catch-up" : "response", w->mark, r->mark,
                  is_right ? "too few events" : "a wrong event", key);
    return count;
}

static void check_response(struct side_load *load, struct watcher *w, const PbWatchResponse *r)
{
    unsigned to = r->more ? tracker_key_at(from_pb(r->next_key)) : w->to;
    size_t events = 0;
    if (r->mark < w->mark || (r->catch_up && w->every_change) || (r->more && w->whole_range))
        side_fail(load, "a poll from mark %" PRIu64 " has got what it did not allow", w->mark);
    /* An unchanged mark promises nothing: it may come from another region, whose stamps are ahead. */
    for (unsigned key = w->from; key < to && r->mark > w->mark; key++) {
        events += check_key(load, w, r, key);
        w->marks[key] = r->mark;
    }
    if (events != r->n_events)
        side_fail(load, "the response with mark %" PRIu64 " has events outside its range", r->mark);
    for (size_t i = 1; w->whole_range && i < r->n_events; i++)
        if (r->events[i]->stamp < r->events[i - 1]->stamp)
            side_fail(load, "the events up to mark %" PRIu64 " are out of order", r->mark);
    load->checked += 1 + events;
}

static void polled(struct side_load *load, size_t number, err_t rc, struct bytes response)
{
    struct watcher *w = watcher_of(load, number);
    struct arena arena = { 0 };
    PbWatchResponse *r = must_have(PB_DECODE(WatchResponse, response, &arena, NULL));
    const uint64_t unfinished = UINT64_C(1) << 62;
    w->is_unfinished = w->whole_range && (r->mark & unfinished) != 0;
    r->mark -= w->is_unfinished ? unfinished : 0;
    sim_cluster_trace(load->cluster, "side",
                      "watches %zu: keys %u to %u%s, mark %" PRIu64 " to %" PRIu64 ", %zu events%s",
                      number, w->from, w->to, w->whole_range ? " as a whole" : "", w->mark, r->mark,
                      r->n_events, r->catch_up ? " of a catch-up" : "");
    if (rc == ERR_OK)
        check_response(load, w, r);
    if (rc == ERR_INVALID_ARGUMENT || (rc == ERR_CHANGES_MISSED && !w->every_change))
        side_fail(load, "a poll was answered with %s", err_name(rc));
    for (unsigned key = w->from; rc == ERR_MARK_TOO_OLD && key < w->to; key++)
        w->marks[key] = 0;
    arena_free(&arena);
}

static void poll_range(struct side_load *load, size_t number)
{
    struct watcher *w = watcher_of(load, number);
    struct buf body = { 0 };
    w->whole_range = prng_chance(&load->prng, 1, 2);
    w->every_change = prng_chance(&load->prng, 1, 4);
    w->want_previous = prng_chance(&load->prng, 1, 2);
    w->from = 0;
    for (unsigned key = 1; key < TRACKER_KEYS; key++)
        w->from = w->marks[key] < w->marks[w->from] ? key : w->from;
    w->to = prng_chance(&load->prng, 3, 4)
                ? TRACKER_KEYS
                : (unsigned)prng_range(&load->prng, w->from + 1, TRACKER_KEYS);
    w->mark = w->marks[w->from];
    PB_ENCODE(&body,
              PB(WatchRequest, .namespace_id = SIDE_NS_TXN, .key = to_pb(tracker_name(w->from)),
                 .mark = w->mark, .every_change = w->every_change,
                 .want_previous = w->want_previous, .whole_range = w->whole_range,
                 .wait_ms = 500 * (uint32_t)prng_below(&load->prng, 4)));
    pb_append_bytes(&body, PB_RAW_SCAN_REQUEST_END_KEY, tracker_name(w->to));
    side_send(load, side_random_node(load), NET_WATCH, &body, number, polled);
}

static void act(struct side_load *load)
{
    unsigned from = (unsigned)prng_below(&load->prng, TRACKER_KEYS);
    const struct tracker_key *k = &load->all->tracker.keys[prng_below(&load->prng, TRACKER_KEYS)];
    size_t state = prng_range(&load->prng, k->count > 3 ? k->count - 3 : 0, k->count - 1);
    uint64_t stamp = k->states[state].stamp,
             retention = hlc_pack(load->all->retention_s * UINT64_C(1000), 0);
    for (unsigned key = 0; key < TRACKER_KEYS; key++)
        watcher_of(load, 1)->marks[key] = key >= from ? stamp : UINT64_MAX;
    poll_range(load, 0);
    if (stamp + retention > k->sealed) /* else it is surely too old */
        poll_range(load, 1);
}

/* The first watcher must get past the last change of each key. */
static void finish(struct side_load *load)
{
    for (unsigned key = 0, polls = 0; key < TRACKER_KEYS;) {
        const struct tracker_key *k = &load->all->tracker.keys[key];
        if (watcher_of(load, 0)->marks[key] >= k->states[k->count - 1].stamp) {
            key++;
        } else if (++polls > 200 || !side_insist(load, poll_range, 0)) {
            side_fail(load, "after all faults ended, the mark of key %u stays behind", key);
            return;
        }
    }
}

const struct side_ops side_watch = {
    .size = sizeof(struct watches), .pause_ns = 2 * SECOND, .act = act, .finish = finish
};
