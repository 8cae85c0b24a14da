#include "waiters.h"

#include <assert.h>

#include "base/codec.h"
#include "base/container.h"
#include "base/must.h"

enum { PLACES_BYTES_MAX = 16 << 10 }; /* a call that has read more wakes at every change */

struct prefix {
    struct list link, places;
    size_t len;
    uint8_t bytes[PROCEDURE_PREFIX_MAX];
};

struct procedure_place {
    struct list link;
    struct prefix *prefix;
    struct procedure_call *call;
    struct procedure_place *next; /* of the same call */
    struct txn_span span;
    uint64_t digest; /* of its rows as the call has seen them; 0: not known */
    bool has_changed;
};

void procedure_waiters_init(struct procedure_waiters *all, struct heap *turns, uint64_t seed)
{
    *all = (struct procedure_waiters){ .turns = turns };
    map_init(&all->by_prefix, seed);
    list_init(&all->prefixes);
}

void procedure_waiters_free(struct procedure_waiters *all)
{
    assert(list_empty(&all->prefixes));
    map_free(&all->by_prefix);
}

static struct prefix *prefix_of(struct procedure_waiters *all, const struct txn_span *span)
{
    struct bytes start = span->start, other = span->is_key ? start : span->end;
    size_t len = 0;
    while (len < PROCEDURE_PREFIX_MAX && len < start.len && len < other.len &&
           start.data[len] == other.data[len])
        len++;
    struct prefix *p = map_get(&all->by_prefix, bytes_from(start.data, len));
    if (p != NULL)
        return p;
    p = must_malloc(sizeof *p);
    p->len = len;
    memcpy(p->bytes, start.data, len);
    list_init(&p->places);
    list_init(&p->link);
    list_push_back(&all->prefixes, &p->link);
    must(map_put(&all->by_prefix, bytes_from(p->bytes, len), p, NULL));
    all->of_length[len]++;
    return p;
}

static void add_place(struct procedure_waiters *all, struct procedure_call *c,
                      const struct txn_span *span, uint64_t digest)
{
    struct procedure_place *place = must_malloc(sizeof *place + span->start.len + span->end.len);
    uint8_t *at = (uint8_t *)(place + 1);
    *place = (struct procedure_place){ .prefix = prefix_of(all, span),
                                       .call = c,
                                       .next = c->wait.places,
                                       .span = txn_span_copy(span, at),
                                       .digest = digest };
    list_init(&place->link);
    list_push_back(&place->prefix->places, &place->link);
    c->wait.places = place;
}

/* Calls that have the same code, arguments and user do the same with the same rows. */
uint64_t procedure_condition(const struct procedure_call *c, const struct txn_draft *draft,
                             uint64_t seed)
{
    uint32_t count;
    const struct txn_span *spans = txn_draft_reads(draft, &count);
    uint64_t hash = seed + c->last.waits_for;
    if (c->last.waits_for == 0) {
        hash = map_hash_bytes(c->user, map_hash_bytes(c->report.procedure, hash));
        hash = map_hash_bytes(from_pb(c->message->arguments), hash);
    }
    uint64_t sum = hash; /* so the order of the reads does not count */
    for (const struct txn_span *s = spans; s < spans + count; s++)
        sum += map_hash_bytes(s->end, map_hash_bytes(s->start, hash) + s->is_key);
    return sum | 1;
}

void procedure_waiters_add(struct procedure_waiters *all, struct procedure_call *c,
                           const struct txn_draft *draft)
{
    uint32_t count;
    const struct txn_span *spans = txn_draft_reads(draft, &count),
                          everything = { .start = BYTES("") };
    size_t bytes = 0;
    for (const struct txn_span *s = spans; s < spans + count; s++)
        bytes += sizeof(struct procedure_place) + s->start.len + s->end.len;
    procedure_waiters_remove(all, c);
    if (bytes > PLACES_BYTES_MAX || count == 0)
        add_place(all, c, &everything, /* digest */ 0);
    for (uint32_t i = 0; i < count && bytes <= PLACES_BYTES_MAX; i++)
        add_place(all, c, &spans[i], txn_draft_digest(draft, &spans[i]));
    all->unmet = c->wait.condition = procedure_condition(c, draft, all->by_prefix.seed);
}

bool procedure_waiters_sleeps_on(const struct procedure_waiters *all, struct procedure_call *c,
                                 const struct txn_draft *draft)
{
    bool is_unmet = c->wait.condition == all->unmet;
    if (c->wait.condition == 0)
        return false;
    for (struct procedure_place *place = c->wait.places; place != NULL; place = place->next) {
        if (is_unmet) /* a call that is ahead may leave an item at any place */
            place->digest = 0;
        else if (place->has_changed &&
                 (place->digest == 0 || place->digest != txn_draft_digest(draft, &place->span)))
            return false;
        place->has_changed = false;
    }
    return true;
}

bool procedure_waits_within(const struct procedure_call *c, const struct txn_span *range)
{
    const struct procedure_place *place = c->wait.places;
    while (place != NULL && txn_span_contains(range, &place->span))
        place = place->next;
    return place == NULL;
}

void procedure_waiters_remove(struct procedure_waiters *all, struct procedure_call *c)
{
    c->wait.condition = 0;
    while (c->wait.places != NULL) {
        struct procedure_place *place = c->wait.places;
        struct prefix *p = place->prefix;
        c->wait.places = place->next;
        list_remove(&place->link);
        free(place);
        if (!list_empty(&p->places))
            continue;
        all->of_length[p->len]--;
        list_remove(&p->link);
        free(map_remove(&all->by_prefix, bytes_from(p->bytes, p->len)));
    }
}

static void wake(struct procedure_waiters *all, struct procedure_call *c)
{
    if (!heap_linked(&c->turn))
        must(heap_push(all->turns, &c->turn));
}

void procedure_waiters_wake(struct procedure_waiters *all, struct bytes key)
{
    all->unmet = 0;
    if (all->by_prefix.count == 0)
        return;
    for (size_t len = 0; len <= key.len && len <= PROCEDURE_PREFIX_MAX; len++) {
        struct prefix *p =
            all->of_length[len] > 0 ? map_get(&all->by_prefix, bytes_from(key.data, len)) : NULL;
        if (p == NULL)
            continue;
        list_for_each(node, &p->places) {
            struct procedure_place *place = container_of(node, struct procedure_place, link);
            if (!txn_span_has(&place->span, key))
                continue;
            place->has_changed = true;
            wake(all, place->call);
        }
    }
}

void procedure_waiters_wake_all(struct procedure_waiters *all)
{
    list_for_each(outer, &all->prefixes)
        list_for_each(node, &container_of(outer, struct prefix, link)->places) {
            struct procedure_place *place = container_of(node, struct procedure_place, link);
            place->has_changed = true;
            place->digest = 0;
            wake(all, place->call);
        }
}
