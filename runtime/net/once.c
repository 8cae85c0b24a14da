#include "net/once.h"

#include <assert.h>

#include "base/pb.h"
#include "fields/kvrpc.h"
#include "fields/txnpb.h"

/* How many numbers an id gives from its lowest hold on: to new holders; to all. */
enum { WINDOW = 200, WINDOW_MAX = 255 };

static void set_state(struct net_once *o, enum net_once_state next)
{
    static const unsigned allowed_next[] = {
        [NET_ONCE_UNNUMBERED] = 1 << NET_ONCE_NUMBERED | 1 << NET_ONCE_ENDED,
        [NET_ONCE_NUMBERED] = 1 << NET_ONCE_UNNUMBERED | 1 << NET_ONCE_IN_DOUBT,
        [NET_ONCE_IN_DOUBT] = 1 << NET_ONCE_IN_DOUBT | 1 << NET_ONCE_NUMBERED,
        [NET_ONCE_ENDED] = 0,
    };
    assert(allowed_next[o->state] & 1u << next);
    o->state = next;
    if (next == NET_ONCE_UNNUMBERED || next == NET_ONCE_ENDED)
        o->seq = 0;
    else
        assert(o->kind == NET_ONCE_EXACTLY && o->client != 0 && o->seq != 0);
}

void net_once_number(struct net_once *o, uint64_t client, uint64_t *last, uint64_t stamp)
{
    assert(net_once_needs_number(o));
    o->client = client;
    o->seq = *last = (stamp > *last ? stamp : *last) + 1;
    set_state(o, NET_ONCE_NUMBERED);
}

static struct net_once_hold *hold_at(struct list *link)
{
    return container_of(link, struct net_once_hold, link);
}

/* No further number of its client is drawn or acknowledged. */
static void retire(struct net_once_id *id)
{
    while (id->client != 0 && !list_empty(&id->holds))
        hold_at(list_pop_front(&id->holds))->id = NULL;
    id->client = 0;
}

/* If all ids are full, returns the last one. An older request in doubt may then end as UNDETERMINED. */
static struct net_once_id *id_with_room(struct net_once_ids *ids, bool waits)
{
    struct net_once_id *id = &ids->items[waits ? NET_ONCE_IDS / 2 : 0],
                       *last = id + NET_ONCE_IDS / 2 - 1;
    while (id < last && id->client != 0 && !list_empty(&id->holds) &&
           id->drawn - hold_at(id->holds.next)->held.index >= WINDOW)
        id++;
    if (id->client == 0) {
        id->client = ids->random / 2 + ++ids->clients;
        list_init(&id->holds);
    }
    return id;
}

void net_once_draw(struct net_once *o, struct net_once_ids *ids, struct net_once_hold *h,
                   bool waits, uint64_t stamp)
{
    if (h->id != NULL && h->id->drawn - hold_at(h->id->holds.next)->held.index >= WINDOW_MAX)
        retire(h->id);
    struct net_once_id *id = h->id != NULL ? h->id : id_with_room(ids, waits);
    net_once_number(o, id->client, &ids->last, stamp);
    h->newest.seq = o->seq;
    h->newest.index = id->drawn++;
    if (h->id != NULL)
        return;
    h->id = id;
    h->held = h->newest;
    list_push_back(&id->holds, &h->link);
}

void net_once_hold_newest(struct net_once_hold *h)
{
    if (h->id == NULL)
        return;
    struct list *next = h->link.next;
    h->held = h->newest;
    list_remove(&h->link);
    while (next != &h->id->holds && hold_at(next)->held.seq < h->held.seq)
        next = next->next;
    list_push_back(next, &h->link);
}

void net_once_release(struct net_once_hold *h, bool is_needed)
{
    if (h->id != NULL && is_needed)
        retire(h->id);
    else if (h->id != NULL)
        list_remove(&h->link);
    h->id = NULL;
}

uint64_t net_once_answered(const struct net_once_hold *h, const struct net_once *o)
{
    bool is_held = h->id != NULL && h->id->client == o->client;
    uint64_t lowest = is_held ? hold_at(h->id->holds.next)->held.seq : 0;
    return lowest <= o->seq ? lowest : 0;
}

void net_once_lower(struct net_once *o, struct net_once_ids *ids)
{
    net_once_drop_number(o);
    for (size_t i = 0; i < NET_ONCE_IDS; i++) /* the numbers of one id must only grow */
        retire(&ids->items[i]);
    ids->last = 0;
}

void net_once_drop_number(struct net_once *o)
{
    if (o->state == NET_ONCE_NUMBERED)
        set_state(o, NET_ONCE_UNNUMBERED);
}

bool net_once_drop_guess(struct net_once *o)
{
    if (o->home != NET_ONCE_GUESSED || net_once_is_in_doubt(o))
        return false;
    net_once_drop_number(o);
    o->home = NET_ONCE_NO_HOME;
    return true;
}

void net_once_doubt(struct net_once *o)
{
    if (o->home != NET_ONCE_NO_HOME)
        set_state(o, NET_ONCE_IN_DOUBT);
}

void net_once_put_context(const struct net_once *o, uint64_t answered, uint8_t **at)
{
    assert(!net_once_needs_number(o) && o->state != NET_ONCE_ENDED && answered <= o->seq);
    if (o->seq == 0)
        return;
    pb_put_head(at, PB_KEY_REQUEST_CONTEXT, answered != 0 ? 3 * 9 : 2 * 9);
    pb_put_fixed64(at, PB_CONTEXT_CLIENT_ID, o->client);
    pb_put_fixed64(at, PB_CONTEXT_SEQ, o->seq);
    pb_put_fixed64(at, PB_CONTEXT_ANSWERED, answered);
}

void net_once_put_call(const struct net_once *o, uint32_t wait_ms, uint8_t **at)
{
    bool is_repeat = net_once_is_in_doubt(o);
    pb_put_u64(at, PB_CALL_REQUEST_HOME_IS_FINAL, is_repeat || o->home == NET_ONCE_FINAL);
    pb_put_u64(at, PB_CALL_REQUEST_WAIT_MS, is_repeat && !o->waits_in_doubt ? 0 : wait_ms);
    pb_put_u64(at, PB_CALL_REQUEST_PLACE, o->place);
    pb_put_u64(at, PB_CALL_REQUEST_IS_REPEAT, is_repeat);
}

struct net_once_response net_once_read_call(err_t code, struct bytes call_response)
{
    struct net_once_response r = { .code = code, .home = BYTES(""), .result = BYTES("") };
    for (struct pb_field f; pb_next(&call_response, &f);) {
        if (f.type == PB_BYTES) {
            r.result = f.number == PB_CALL_RESPONSE_RESULT ? f.bytes : r.result;
            r.home = f.number == PB_CALL_RESPONSE_HOME ? f.bytes : r.home;
        } else {
            r.stamp = f.number == PB_CALL_RESPONSE_HLC ? f.value : r.stamp;
            r.place = f.number == PB_CALL_RESPONSE_PLACE ? f.value : r.place;
            r.is_in_line = f.number == PB_CALL_RESPONSE_IS_IN_LINE ? f.value != 0 : r.is_in_line;
        }
    }
    return r;
}

enum net_once_next net_once_take(struct net_once *o, const struct net_once_response *r)
{
    assert(!net_once_needs_number(o) && o->state != NET_ONCE_ENDED);
    err_t rc = r->code;
    o->place = r->place != 0 ? r->place : o->place;
    if (rc == ERR_UNDETERMINED && o->kind != NET_ONCE_AT_MOST) {
        if (o->kind == NET_ONCE_EXACTLY)
            net_once_doubt(o);
        return NET_ONCE_AGAIN;
    }
    /* With SESSION_EXPIRED not even the region knows. RESULT_LOST says that it was done, whoever sends it. */
    bool is_recorded = (r->stamp != 0 && rc != ERR_SESSION_EXPIRED) || rc == ERR_RESULT_LOST;
    if (net_once_is_in_doubt(o) && is_recorded)
        set_state(o, NET_ONCE_NUMBERED);
    bool is_temporary = net_code_has(rc, NET_RETRY_NUMBERED);
    if (is_recorded || !is_temporary)
        net_once_drop_number(o);
    if (is_temporary)
        return NET_ONCE_AGAIN;
    if (rc == ERR_CALL_WAITS)
        return r->is_in_line ? NET_ONCE_IN_LINE : NET_ONCE_WAITS;
    if (net_once_is_in_doubt(o))
        return NET_ONCE_UNKNOWN;
    if (rc == ERR_SESSION_EXPIRED)
        return NET_ONCE_RENEW;
    if (rc == ERR_CALL_ELSEWHERE && o->home != NET_ONCE_FINAL && r->home.len > 0 &&
        r->home.len <= NET_ONCE_HOME_MAX) {
        o->home = NET_ONCE_FINAL;
        return NET_ONCE_GO_HOME;
    }
    set_state(o, NET_ONCE_ENDED);
    return NET_ONCE_END;
}
