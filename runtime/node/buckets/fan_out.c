#include "fan_out.h"

#include <assert.h>
#include <stdlib.h>

#include "base/container.h"
#include "base/pb.h"
#include "cluster/other_stores.h"
#include "net/status.h"
#include "node_int.h"
#include "pd/report.h"

#define MS           UINT64_C(1000000)
#define CALL_NS      (3000 * MS) /* time limit of one call: other stores may hang */
#define PAUSE_MIN_NS (10 * MS)   /* before the first repetition; doubled for each later one */
#define PAUSE_MAX_NS (200 * MS)
/* Replaces PAUSE_MAX_NS if a store was busy. It is longer, because each repetition adds to the load of that store. */
#define PAUSE_BUSY_NS (1000 * MS)
#define PART_BYTES    ((size_t)1 << 20)                      /* limit of the weight of a part */
enum { KEY_ROOM = 4 + SLOTS_NUMBER_SIZE + COMMAND_KEY_MAX }; /* namespace, slot, `at` */

/* ---- Finding the region of a slot --------------------------------------------------------- */

/* Returns the encoded key that decides in which region an item of this slot runs. */
static struct bytes key_of(const struct fan_out *s, uint32_t slot, uint8_t room[KEY_ROOM])
{
    return slots_encode_key(s->ns, slot, s->at, room);
}

/* Returns the first slot whose key is not before the encoded key `key`, or the number of slots. */
static uint32_t first_slot_from(const struct fan_out *s, struct bytes key)
{
    uint8_t room[KEY_ROOM];
    uint32_t low = 0, high = slots_count(s->slots);
    while (low < high) {
        uint32_t middle = (low + high) / 2;
        if (bytes_compare(key_of(s, middle, room), key) < 0)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

/* Returns the first slot whose item does not lie completely before `key`, the end key of a region. */
static uint32_t end_slot_at(const struct fan_out *s, struct bytes key)
{
    uint8_t room[KEY_ROOM];
    uint32_t from = first_slot_from(s, key);
    bool divides_item =
        from > 0 && s->at.data == NULL && bytes_starts_with(key, key_of(s, from - 1, room));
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
    struct pd_report report;
    struct region_info here;
    if (!node_routes_find(s->node->routes, key, &route) || route.leader_store == 0 ||
        pd_report_read_region(route.region, &report, NULL) != ERR_OK)
        return ERR_UNAVAILABLE;
    /* An old route may name this store as the leader, although it has no replica of the slot's region any more. */
    if (route.leader_store == s->node->node_id &&
        region_info_at(s->node->regions, key, &here) != ERR_OK)
        return ERR_UNAVAILABLE;
    /* After a split the route may still name the old region, whose new range no longer has the slot. */
    if (bytes_compare(key, route.start) < 0 ||
        (!report.region.end_unbounded && bytes_compare(key, report.region.end_key) >= 0))
        return ERR_UNAVAILABLE;
    ret->region = route.region_id;
    ret->store = route.leader_store;
    ret->first = first_slot_from(s, route.start);
    ret->end =
        report.region.end_unbounded ? slots_count(s->slots) : end_slot_at(s, report.region.end_key);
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
    if (*rc != ERR_OK)
        return NULL;
    struct fan_out_part *p = calloc(1, sizeof *p);
    if (p == NULL)
        abort(); /* no memory for a small struct */
    *p = found;
    p->owner = s;
    list_init(&p->link);
    list_push_back(&s->parts, &p->link);
    return p;
}

static void part_add(struct fan_out_part *p, uint32_t item, size_t weight)
{
    if (p->count == p->cap) {
        p->cap = p->cap == 0 ? 16 : 2 * p->cap;
        p->items = realloc(p->items, p->cap * sizeof *p->items);
        if (p->items == NULL)
            abort(); /* no memory for four bytes for each item of a request */
    }
    p->items[p->count++] = item;
    p->bytes += weight;
}

/* Refuses the items of a part that are not settled yet. */
static void refuse_unsettled(struct fan_out_part *p, err_t rc)
{
    for (uint32_t i = 0; i < p->count; i++)
        if (p->owner->outcomes[p->items[i]] != ERR_OK)
            fan_out_refuse(p->owner, p->items[i], rc);
}

/* The call to another store has ended: with a response, or with the error `rc`. */
static void call_ended(struct net_peer_call *call, err_t rc, struct bytes body)
{
    struct fan_out_part *p = container_of(call, struct fan_out_part, call);
    struct bytes in = body;
    struct pb_field f;
    struct net_status status = { .code = ERR_INTERNAL };
    while (rc == ERR_OK && pb_next(&in, &f))
        if (f.number == 1 && f.type == PB_BYTES) {
            if (net_status_read(f.bytes, &status) != ERR_OK)
                status.code = ERR_INTERNAL;
            break;
        }
    if (rc == ERR_OK && status.code == ERR_UNIMPLEMENTED)
        rc = ERR_UPGRADE_REQUIRED; /* the region's leader is a store of an earlier version */
    else if (rc == ERR_OK)
        rc = status.code;
    if (rc == ERR_OK)
        p->owner->ops->decode_response(p, body);
    else
        refuse_unsettled(p, rc);
    fan_out_part_end(p);
}

static void part_start(struct fan_out_part *p)
{
    struct fan_out *s = p->owner;
    struct node *n = s->node;
    struct buf body = { 0 };
    if (p->store == n->node_id) {
        s->ops->run_here(p);
        return;
    }
    uint64_t until = env_now(n->env) + CALL_NS;
    s->ops->encode_request(p, &body);
    p->call = (struct net_peer_call){ .method = s->ops->method,
                                      .body = buf_bytes(&body),
                                      .trace = s->trace,
                                      .deadline = until < s->deadline ? until : s->deadline,
                                      .impatient = true,
                                      .done = call_ended };
    net_peers_call(n->peers, p->store, &p->call);
    buf_free(&body);
}

/* ---- Rounds: a round is one attempt at all unfinished items ------------------------------- */

bool fan_out_may_repeat(err_t rc)
{
    switch (rc) {
    case ERR_NOT_LEADER:
    case ERR_EPOCH_NOT_MATCH:
    case ERR_REGION_NOT_FOUND:
    case ERR_SERVER_IS_BUSY:
    case ERR_UNAVAILABLE:
    case ERR_WRITE_FENCED:
    case ERR_UNDETERMINED:
    case ERR_DEADLINE_EXCEEDED: /* of a single call */
        return true;
    default:
        return false;
    }
}

bool fan_out_should_give_up(unsigned rounds)
{
    return rounds >= 3; /* after pauses of 70 ms in all */
}

bool fan_out_has_reached_no_leader(const struct fan_out *s)
{
    bool is_unfinished = false;
    for (uint32_t i = 0; i < s->count; i++) {
        if (s->outcomes[i] == ERR_SERVER_IS_BUSY)
            return false;
        is_unfinished = is_unfinished || fan_out_may_repeat(s->outcomes[i]);
    }
    return is_unfinished && !s->has_progress;
}

/* Returns true if further rounds are left to the client. Not all clients repeat a write that may have been done, so it
 * stays here unless this node seems to be cut off. The same holds for clients that repeat nothing. */
static bool gives_up(const struct fan_out *s)
{
    if (!fan_out_should_give_up(s->rounds) || !fan_out_has_reached_no_leader(s))
        return false;
    bool client_retries = s->client_retries;
    for (uint32_t i = 0; i < s->count && s->ops->writes; i++)
        client_retries = client_retries && !s->doubtful[i];
    return client_retries || node_stores_may_be_cut_off(s->node);
}

/* All parts of a round have ended: ends the operation, or begins another round after a pause. */
static void round_end(struct fan_out *s)
{
    /* Exponential backoff. After 7 doublings the pause is above both limits, so the shift stops there. */
    uint64_t pause = PAUSE_MIN_NS << (s->rounds < 7 ? s->rounds : 7), pause_max = PAUSE_MAX_NS;
    bool again = false;
    /* the results may be complete without the refused items: then these count as settled */
    if (s->ops->suffices != NULL && s->ops->suffices(s))
        memset(s->outcomes, 0, s->count * sizeof *s->outcomes); /* ERR_OK */
    for (uint32_t i = 0; i < s->count; i++) {
        again = again || fan_out_may_repeat(s->outcomes[i]);
        pause_max = s->outcomes[i] == ERR_SERVER_IS_BUSY ? PAUSE_BUSY_NS : pause_max;
    }
    pause = pause < pause_max ? pause : pause_max;
    if (!again || s->local_only || s->stopped || gives_up(s) ||
        env_now(s->node->env) + pause >= s->deadline) {
        s->ops->ended(s);
        return;
    }
    s->rounds++;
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
    for (uint32_t i = 0; i < s->count; i++) {
        err_t rc;
        if (s->outcomes[i] == ERR_OK || !fan_out_may_repeat(s->outcomes[i]))
            continue;
        size_t weight = s->ops->item_bytes(s, i);
        struct fan_out_part *p = part_with_room(s, s->ops->slot(s, i), weight, &rc);
        if (p != NULL)
            part_add(p, i, weight);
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
    s->outcomes = calloc(s->count > 0 ? s->count : 1, sizeof *s->outcomes);
    s->doubtful = calloc(s->count > 0 ? s->count : 1, sizeof *s->doubtful);
    if (s->outcomes == NULL || s->doubtful == NULL)
        abort(); /* no memory for five bytes for each item of a request */
    for (uint32_t i = 0; i < s->count; i++)
        s->outcomes[i] = ERR_UNAVAILABLE; /* a retryable error, so round_begin() starts the item */
    list_init(&s->parts);
    s->timer = (struct env_timer){ .fire = retry_fired };
    s->rounds = 0;
    s->has_progress = false;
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
    s->has_progress = s->has_progress || s->running > 0; /* else the caller has settled it */
}

void fan_out_refuse(struct fan_out *s, uint32_t item, err_t rc)
{
    assert(rc != ERR_OK);
    s->outcomes[item] = rc;
    s->doubtful[item] = s->doubtful[item] || rc == ERR_UNDETERMINED;
}

err_t fan_out_outcome(const struct fan_out *s, uint32_t item)
{
    return s->outcomes[item];
}

bool fan_out_is_doubtful(const struct fan_out *s, uint32_t item)
{
    return s->doubtful[item];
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
        if (p->store == s->node->node_id)
            continue; /* the region layer ends this part */
        /* UNDETERMINED if the other store may have received the request */
        refuse_unsettled(p, net_peers_cancel(&p->call) ? ERR_UNDETERMINED : ERR_UNAVAILABLE);
        fan_out_part_end(p);
    }
    count_down(s);
}

void fan_out_free(struct fan_out *s)
{
    assert(s->running == 0 && (s->outcomes == NULL || list_empty(&s->parts)));
    free(s->outcomes);
    free(s->doubtful);
    s->outcomes = NULL;
    s->doubtful = NULL;
}
