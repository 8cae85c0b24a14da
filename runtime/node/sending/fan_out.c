#include "sending/fan_out.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/container.h"
#include "base/duration.h"
#include "model/late_slots.h"
#include "base/must.h"
#include "cluster/other_stores.h"
#include "node_int.h"

#define PART_BYTES ((size_t)1 << 20)                         /* limit of the weight of a part */
enum { KEY_ROOM = 4 + SLOTS_NUMBER_SIZE + COMMAND_KEY_MAX }; /* namespace, slot, `at` */

/* ---- Finding the region of a slot --------------------------------------------------------- */

/* Returns the encoded key that decides in which region an item of this slot runs. */
static struct bytes key_of(const struct fan_out *s, uint32_t slot, uint8_t room[KEY_ROOM])
{
    return s->late_bits > 0 ? late_slots_start(s->ns, s->late_bits, slot, room)
                            : slots_encode_key(s->ns, slot, s->at, room);
}

/* Returns the first slot whose key is not before the encoded key `key`, or the number of slots. */
static uint32_t first_slot_from(const struct fan_out *s, struct bytes key)
{
    uint8_t room[KEY_ROOM];
    return (uint32_t)array_search(i, slots_count(s->slots),
                                  bytes_compare(key_of(s, (uint32_t)i, room), key) < 0);
}

/* Returns the first slot whose item does not lie completely before `key`, the end key of a region. */
static uint32_t end_slot_at(const struct fan_out *s, struct bytes key)
{
    uint8_t room[KEY_ROOM];
    uint32_t from = first_slot_from(s, key);
    bool divides_item = from > 0 && s->at.data == NULL &&
                        bytes_starts_with(key, key_of(s, from - 1, room)) &&
                        !bytes_equal(key, key_of(s, from, room));
    return divides_item ? from - 1 : from;
}

/* Finds the region of a slot and its leader, and sets `region`, `store`, `first` and `end` of `ret`. ERR_UNAVAILABLE:
 * this store does not know them; ERR_FAILED_PRECONDITION: the region has only a part of a slot that may not be
 * divided. */
static err_t find_region(const struct fan_out *s, uint16_t slot, struct fan_out_part *ret)
{
    uint8_t room[KEY_ROOM];
    struct bytes key = key_of(s, slot, room);
    struct kv_route route;
    struct region_info here;
    if (!node_routes_find(s->node->routes, key, &route) || route.leader_store == 0)
        return ERR_UNAVAILABLE;
    /* An old route may name this store as the leader, although it has no replica of the slot's region any more. */
    if (route.leader_store == s->node->node_id &&
        region_info_at(s->node->regions, key, &here) != ERR_OK)
        return ERR_UNAVAILABLE;
    /* After a split the route may still name the old region, whose new range no longer has the slot. */
    if (bytes_compare(key, route.start) < 0 ||
        (route.end.len > 0 && bytes_compare(key, route.end) >= 0))
        return ERR_UNAVAILABLE;
    ret->region = route.region_id;
    ret->store = route.leader_store;
    ret->first = first_slot_from(s, route.start);
    ret->end = route.end.len == 0 ? slots_count(s->slots) : end_slot_at(s, route.end);
    return ret->first <= slot && slot < ret->end ? ERR_OK : ERR_FAILED_PRECONDITION;
}

/* ---- Parts -------------------------------------------------------------------------------- */

/* Returns how many bytes the items of a part may have: a quarter of the largest log entry, but at most PART_BYTES. Only
 * a quarter, because a part with assertions to append must fit into one log entry together with their index rows. The
 * index rows take up to twice the space of the assertions. */
static size_t weight_max(const struct fan_out *s)
{
    size_t share = storage_entry_max(s->node->store) / 4;
    return share < PART_BYTES ? share : PART_BYTES;
}

static struct fan_out_part *part_new(struct fan_out *s, const struct fan_out_part *place)
{
    struct fan_out_part *p = must_malloc(sizeof *p);
    *p = *place;
    p->owner = s;
    list_init(&p->link);
    list_push_back(&s->parts, &p->link);
    return p;
}

/* Returns a part with room for an item of this slot; creates one if necessary. NULL: the item cannot be sent now, and
 * `*rc` says why. */
static struct fan_out_part *part_with_room(struct fan_out *s, uint16_t slot, size_t weight,
                                           err_t *rc)
{
    struct fan_out_part found = { 0 };
    size_t max = weight_max(s);
    *rc = ERR_OK;
    list_for_each(node, &s->parts) {
        struct fan_out_part *p = container_of(node, struct fan_out_part, link);
        if (p->first <= slot && slot < p->end && p->bytes + weight <= max)
            return p;
    }
    *rc = find_region(s, slot, &found);
    if (*rc == ERR_OK && s->local_only && found.store != s->node->node_id)
        *rc = ERR_NOT_LEADER;
    return *rc == ERR_OK ? part_new(s, &found) : NULL;
}

/* Returns the part for the region of an item that is a key; creates it if necessary. NULL: its leader is not known. */
static struct fan_out_part *part_for_key(struct fan_out *s, uint32_t item)
{
    struct kv_route route;
    if (!s->ops->find_route(s, item, &route) || route.leader_store == 0)
        return NULL;
    list_for_each(node, &s->parts) {
        struct fan_out_part *p = container_of(node, struct fan_out_part, link);
        if (p->region == route.region_id)
            return p;
    }
    return part_new(
        s, &(struct fan_out_part){ .store = route.leader_store, .region = route.region_id });
}

static void part_add(struct fan_out_part *p, uint32_t item, size_t weight)
{
    must_grow(p->items, p->cap, p->count + 1);
    p->items[p->count++] = item;
    p->bytes += weight;
}

static void call_ended(struct leader_call *call, const struct net_status *status, struct bytes body)
{
    struct fan_out_part *p = container_of(call, struct fan_out_part, call);
    struct fan_out *s = p->owner;
    if (status->code == ERR_OK) {
        s->ops->decode_response(p, body);
    } else {
        fan_out_record(p, status->code);
        fan_out_explain(s, status->code, status->message, status->backoff_ms);
    }
    fan_out_part_end(p);
}

static void answered_here(void *call, struct bytes response)
{
    const struct net_status status = net_status_of(response);
    call_ended(call, &status, response);
}

static void part_start(struct fan_out_part *p)
{
    static const struct env_peer peer = { .has_credentials = true };
    struct fan_out *s = p->owner;
    struct node *n = s->node;
    struct buf body = { 0 };
    if (p->store == n->node_id && s->ops->run_here != NULL) {
        s->ops->run_here(p);
        return;
    }
    s->ops->encode_request(p, &body);
    const struct net_caller caller = { &peer, .store = n->node_id };
    const struct net_request request = { s->ops->method, &caller, buf_bytes(&body),
                                         s->trace,       s->zone, s->deadline };
    if (p->store == n->node_id) {
        node_calls_ask(&n->calls, &request, &body, answered_here, &p->call);
        return;
    }
    uint64_t until = s->at_most_once ? s->deadline : env_now(n->env) + LEADER_CALL_NS;
    p->call.done = call_ended;
    leader_call_pass(n->peers, p->store, &p->call, &request, s->ends_locks ? 0 : s->ns,
                     until < s->deadline ? until : s->deadline);
    buf_free(&body);
}

/* ---- Rounds: a round is one attempt at all unfinished items ------------------------------- */

bool fan_out_may_repeat(const struct fan_out *s, uint32_t item)
{
    return leader_call_may_repeat(s->outcomes[item]) &&
           !(s->at_most_once && fan_out_is_doubtful(s, item));
}

bool fan_out_has_tried_enough(struct fan_out *s)
{
    return s->idle_rounds >= 3; /* after pauses of at least 70 ms in all */
}

bool fan_out_has_reached_no_leader(const struct fan_out *s)
{
    bool is_unfinished = false;
    for (uint32_t i = 0; i < s->count; i++) {
        if (s->outcomes[i] == ERR_SERVER_IS_BUSY)
            return false;
        is_unfinished = is_unfinished || fan_out_may_repeat(s, i);
    }
    return is_unfinished && s->effect != NET_EFFECT_DONE;
}

/* Returns true if further rounds are left to the client. Not all clients repeat a write that may have been done, so it
 * stays here unless this node seems to be cut off. The same holds for clients that repeat nothing. */
static bool gives_up(struct fan_out *s)
{
    if (s->ops->gives_up != NULL && s->ops->gives_up(s))
        return true;
    if (!fan_out_has_tried_enough(s) || !fan_out_has_reached_no_leader(s))
        return false;
    bool client_retries = s->client_retries && (!s->ops->writes || s->effect == NET_EFFECT_NONE);
    return client_retries || node_stores_may_be_cut_off(s->node);
}

/* All parts of a round have ended: ends the operation, or begins another round after a pause. */
static void round_end(struct fan_out *s)
{
    struct leader_repeat repeat = { .until = s->deadline, .pauses = s->rounds };
    uint64_t pause;
    bool again = false;
    /* the results may be complete without the refused items: then these count as settled */
    if (s->ops->suffices != NULL && s->ops->suffices(s))
        memset(s->outcomes, 0, s->count * sizeof *s->outcomes); /* ERR_OK */
    for (uint32_t i = 0; i < s->count; i++) {
        again = again || fan_out_may_repeat(s, i);
        repeat.is_busy |= s->outcomes[i] == ERR_SERVER_IS_BUSY && !s->ops->is_eager;
    }
    if (!again || s->local_only || s->stopped || gives_up(s) ||
        !leader_call_plan(&repeat, env_now(s->node->env), &pause)) {
        s->ops->ended(s);
        return;
    }
    s->rounds++;
    s->idle_rounds++;
    env_timer_start(s->node->env, &s->timer, pause);
}

/* Subtracts one from `s->running`, and ends the round at 0. `s->running` counts the parts that have not ended, and one
 * more while parts are being started or cancelled. */
static void count_down(struct fan_out *s)
{
    assert(s->running > 0);
    if (--s->running == 0)
        round_end(s);
}

void fan_out_part_end(struct fan_out_part *p)
{
    struct fan_out *s = p->owner;
    list_remove(&p->link);
    free(p->items);
    free(p);
    count_down(s);
}

/* Begins a round: tries all items that are neither settled nor refused with a final error. Groups them by region, and
 * starts a part for each region, or several if the items are too large for one. */
static void round_begin(struct fan_out *s)
{
    s->running = 1; /* so that the round does not end while parts are still being started */
    struct fan_out_part *part = NULL;
    for (uint32_t i = 0; i < s->count; i++) {
        err_t rc = ERR_UNAVAILABLE;
        if (!fan_out_may_repeat(s, i))
            continue;
        size_t weight = s->ops->item_bytes != NULL ? s->ops->item_bytes(s, i) : 0;
        if (s->ops->slot != NULL)
            part = part_with_room(s, s->ops->slot(s, i), weight, &rc);
        else if (s->ops->joins_previous == NULL || !s->ops->joins_previous(s, i))
            part = part_for_key(s, i);
        if (part != NULL)
            part_add(part, i, weight);
        else
            fan_out_refuse(s, i, rc);
    }
    struct list parts; /* those that are still to be started */
    list_init(&parts);
    list_splice(&parts, &s->parts);
    list_for_each(node, &parts)
        s->running++;
    while (!list_empty(&parts)) {
        struct fan_out_part *p = container_of(list_pop_front(&parts), struct fan_out_part, link);
        list_push_back(&s->parts, &p->link);
        part_start(p);
    }
    count_down(s);
}

static void retry_fired(struct env_timer *timer)
{
    round_begin(container_of(timer, struct fan_out, timer));
}

void fan_out_init(struct fan_out *s)
{
    s->outcomes = must_calloc(s->count, sizeof *s->outcomes);
    s->failed = must_calloc(s->count, sizeof *s->failed);
    for (uint32_t i = 0; i < s->count; i++)
        s->outcomes[i] = ERR_UNAVAILABLE; /* a retryable error, so round_begin() starts the item */
    list_init(&s->parts);
    s->timer = (struct env_timer){ .fire = retry_fired };
    s->rounds = s->idle_rounds = 0;
    s->effect = NET_EFFECT_NONE;
    s->why_is_final = false;
}

void fan_out_begin(struct fan_out *s)
{
    if (s->stopped)
        s->ops->ended(s);
    else
        round_begin(s);
}

void fan_out_settle(struct fan_out *s, uint32_t item)
{
    s->outcomes[item] = ERR_OK;
    s->idle_rounds = 0;
    if (s->running > 0) /* else the caller has settled it */
        s->effect = NET_EFFECT_DONE;
}

void fan_out_refuse(struct fan_out *s, uint32_t item, err_t rc)
{
    assert(rc != ERR_OK);
    s->outcomes[item] = rc;
    net_effect_raise(&s->failed[item], net_effect_of(rc));
    net_effect_raise(&s->effect, s->failed[item]);
}

void fan_out_explain(struct fan_out *s, err_t rc, struct bytes why, uint32_t backoff_ms)
{
    if (s->why_is_final && leader_call_may_repeat(rc))
        return;
    s->why_is_final = !leader_call_may_repeat(rc);
    snprintf(s->why, sizeof s->why, "%.*s", (int)why.len,
             why.len > 0 ? (const char *)why.data : "");
    s->backoff_ms = backoff_ms;
}

void fan_out_record(const struct fan_out_part *part, err_t rc)
{
    for (uint32_t i = 0; i < part->count; i++)
        if (rc == ERR_OK)
            fan_out_settle(part->owner, part->items[i]);
        else
            fan_out_refuse(part->owner, part->items[i], rc);
}

err_t fan_out_outcome(const struct fan_out *s, uint32_t item)
{
    return s->outcomes[item];
}

bool fan_out_is_doubtful(const struct fan_out *s, uint32_t item)
{
    return s->failed[item] != NET_EFFECT_NONE;
}

void fan_out_stop(struct fan_out *s)
{
    s->stopped = true;
    if (s->outcomes == NULL)
        return;            /* not started yet */
    if (s->running == 0) { /* in the pause between two rounds */
        env_timer_stop(s->node->env, &s->timer);
        s->ops->ended(s);
        return;
    }
    s->running++; /* one more, so that `ended` is not called before all parts are cancelled */
    list_for_each_safe(node, &s->parts) {
        struct fan_out_part *p = container_of(node, struct fan_out_part, link);
        if (p->store != s->node->node_id) /* else the region layer ends this part */
            leader_call_cancel(&p->call);
    }
    count_down(s);
}

void fan_out_stop_all(struct list *all)
{
    struct list to_stop; /* a list of its own, because a fan_out that ends leaves `all` */
    list_init(&to_stop);
    list_splice(&to_stop, all);
    while (!list_empty(&to_stop)) {
        struct fan_out *s = container_of(list_pop_front(&to_stop), struct fan_out, link);
        list_push_back(all, &s->link);
        fan_out_stop(s);
    }
}

void fan_out_free(struct fan_out *s)
{
    assert(s->running == 0 && (s->outcomes == NULL || list_empty(&s->parts)));
    list_remove(&s->link);
    free(s->outcomes);
    free(s->failed);
    s->outcomes = NULL;
    s->failed = NULL;
}
