#include "serving/hot.h"

#include <stdlib.h>

#include "base/codec.h"
#include "base/must.h"
#include "base/pb.h"
#include "fields/kvrpc.h"
#include "fields/txnpb.h"

enum { WEIGHT_MAX = 1 << 24 };

/* ---- Picks ---- */

/* The gaps are random, because clients often repeat a pattern. */
static void draw_gap(struct hot *h, uint64_t weight)
{
    h->weight = weight < WEIGHT_MAX ? (uint32_t)weight : WEIGHT_MAX;
    h->countdown = (uint32_t)prng_range(&h->prng, 1, 2 * (uint64_t)h->weight - 1);
}

/* The weight follows from the second before. So that a sudden load costs little, it doubles when the picks run out. */
uint32_t hot_take_pick(struct hot *h)
{
    uint32_t weight = h->weight;
    h->requests += weight;
    draw_gap(h, ++h->picks % HOT_PICKS == 0 ? 2 * (uint64_t)weight : weight);
    return weight;
}

void hot_tick(struct hot *h, uint64_t now)
{
    struct hot_second *second = &h->seconds[++h->ticks % HOT_SECONDS];
    arena_free(&second->memory);
    *second = (struct hot_second){ .began = now };
    arena_init(&second->memory, SIZE_MAX, NULL, 0);
    draw_gap(h, 1 + h->requests / HOT_PICKS);
    h->picks = 0;
    h->requests = 0;
}

struct hot *hot_new(uint64_t now)
{
    struct hot *h = must_calloc(1, sizeof *h);
    prng_seed(&h->prng, now);
    for (int i = 0; i < HOT_SECONDS; i++)
        hot_tick(h, now);
    return h;
}

void hot_free(struct hot *h)
{
    for (int i = 0; h != NULL && i < HOT_SECONDS; i++)
        arena_free(&h->seconds[i].memory);
    free(h);
}

/* ---- Items ---- */

static struct bytes cut(struct bytes key)
{
    return bytes_from(key.data, key.len < HOT_KEY_BYTES ? key.len : HOT_KEY_BYTES);
}

static void add_item(struct hot *h, struct hot_item item)
{
    struct hot_second *second = &h->seconds[h->ticks % HOT_SECONDS];
    struct hot_item *copy =
        must_have(arena_alloc(&second->memory, sizeof item + item.key.len + item.procedure.len));
    uint8_t *at = (uint8_t *)(copy + 1);
    *copy = item;
    copy->key.data = at;
    put_bytes(&at, item.key);
    copy->procedure.data = at;
    put_bytes(&at, item.procedure);
    copy->next = second->items;
    second->items = copy;
}

void hot_add_key(struct hot *h, uint32_t weight, uint32_t ns, struct bytes key, enum hot_use use)
{
    if (key.len > 0)
        add_item(h, (struct hot_item){ .ns = ns, .use = use, .key = cut(key), .weight = weight });
}

struct noted {
    uint32_t ns, len;
    enum hot_use use;
};

void hot_note(struct hot_sample *s, uint32_t ns, struct bytes key, enum hot_use use)
{
    struct noted head = { ns, (uint32_t)cut(key).len, use };
    if (key.len == 0)
        return;
    must_append(&s->uses, bytes_from(&head, sizeof head));
    must_append(&s->uses, cut(key));
    s->count++;
}

static void add_noted(struct hot *h, const struct hot_sample *s, struct bytes procedure)
{
    uint32_t step = (s->count + HOT_KEYS - 1) / HOT_KEYS;
    uint64_t chosen = step > 1 ? prng_below(&h->prng, step) : 0;
    const uint8_t *at = s->uses.data;
    for (uint32_t i = 0; i < s->count; i++) {
        struct noted head;
        memcpy(&head, at, sizeof head);
        if (i % step == chosen)
            add_item(h, (struct hot_item){ .ns = head.ns,
                                           .use = head.use,
                                           .key = bytes_from(at + sizeof head, head.len),
                                           .procedure = procedure,
                                           .weight = (double)s->weight * step });
        at += sizeof head + head.len;
    }
}

void hot_add_call(struct hot *h, const struct hot_sample *s, uint32_t ns, struct bytes procedure,
                  uint64_t run_ns)
{
    add_item(h, (struct hot_item){ .ns = ns,
                                   .use = HOT_CALL,
                                   .procedure = procedure,
                                   .weight = s->weight,
                                   .run_ns = run_ns });
    add_noted(h, s, procedure);
}

/* ---- Requests ---- */

/* As in a handler, the last one counts. */
static struct pb_field field_of(struct bytes message, uint32_t number, enum pb_type type)
{
    struct pb_field f, found = { 0 };
    while (pb_next(&message, &f))
        if (f.number == number && f.type == type)
            found = f;
    return found;
}

static uint32_t namespace_of(struct bytes request)
{
    return (uint32_t)field_of(request, PB_KEY_REQUEST_NAMESPACE_ID, PB_VARINT).value;
}

static void note_key(struct hot_sample *s, struct bytes request, enum hot_use use)
{
    hot_note(s, namespace_of(request), field_of(request, PB_KEY_REQUEST_KEY, PB_BYTES).bytes, use);
}

static void note_batch(struct hot_sample *s, struct bytes in)
{
    for (struct pb_field f, command; pb_next(&in, &f);)
        if (f.number == PB_BATCH_REQUEST_COMMANDS && f.type == PB_BYTES &&
            pb_next(&f.bytes, &command) && command.type == PB_BYTES)
            note_key(s, command.bytes, HOT_WRITE);
}

/* The keys of its checks have counted when they were read. */
static void note_txn(struct hot_sample *s, struct bytes in)
{
    uint32_t ns = namespace_of(in);
    for (struct pb_field f; pb_next(&in, &f);)
        if (f.number == PB_TXN_REQUEST_WRITES && f.type == PB_BYTES)
            hot_note(s, ns, field_of(f.bytes, PB_TXN_WRITE_KEY, PB_BYTES).bytes, HOT_WRITE);
}

static bool is_scan(struct bytes read)
{
    for (struct pb_field f; pb_next(&read, &f);)
        if (f.number == PB_TXN_READ_REQUEST_END_KEY || f.number == PB_TXN_READ_REQUEST_UNBOUNDED)
            return true;
    return false;
}

void hot_offer_request(struct hot *h, const struct node_method *method, struct bytes body)
{
    enum node_need need = method->need;
    bool reads = need == NEEDS_READ_KEY || need == NEEDS_READ_KEYS;
    bool writes = need == NEEDS_WRITE_KEY || need == NEEDS_WRITE_BATCH || need == NEEDS_TXN;
    struct hot_sample s = { .weight = reads || writes ? hot_pick(h) : 0 };
    if (s.weight == 0)
        return;
    if (need == NEEDS_WRITE_BATCH)
        note_batch(&s, body);
    else if (need == NEEDS_TXN)
        note_txn(&s, body);
    else if (need != NEEDS_READ_KEYS || !is_scan(body))
        note_key(&s, body, reads ? HOT_READ : HOT_WRITE);
    add_noted(h, &s, /* procedure */ BYTES(""));
    buf_free(&s.uses);
}
