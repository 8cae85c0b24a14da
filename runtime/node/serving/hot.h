/* A sample of the keys and procedures that this node has served in the last seconds, for `flotilla top`.
 *
 *   each request --hot_pick()--> most: nothing more
 *                      '--> about HOT_PICKS a second: hot_note() for its keys --> items of this second
 *
 * A picked request has a *weight*: the number of requests that it stands for. The reservoir of region/stats.h, by which
 * regions are split, cannot serve here: of a call it has only the lowest written key, and it has no times. */
#pragma once

#include "base/arena.h"
#include "base/buf.h"
#include "base/prng.h"
#include "serving/method.h"

enum {
    HOT_SECONDS = 10,
    HOT_PICKS = 128,
    HOT_KEYS = 16,       /* of one request; if it has more, they are a sample again */
    HOT_KEY_BYTES = 256, /* a longer key is cut. No right has a longer prefix */
};

enum hot_use { HOT_READ, HOT_WRITE, HOT_CALL, HOT_USES };

struct hot_item {
    const struct hot_item *next;
    uint32_t ns;
    enum hot_use use;
    struct bytes key;       /* empty for HOT_CALL */
    struct bytes procedure; /* empty: it is of no call */
    double weight;
    uint64_t run_ns; /* of a HOT_CALL */
};

struct hot {
    uint32_t countdown; /* of requests, to the next pick */
    uint32_t weight;    /* of that pick */
    uint32_t picks;     /* in this second */
    uint64_t requests;  /* for which they stand */
    struct prng prng;
    struct hot_second {
        uint64_t began; /* env_now() */
        const struct hot_item *items;
        struct arena memory;
    } seconds[HOT_SECONDS]; /* a ring */
    uint64_t ticks;
};

/* The keys of a picked request. Its owner frees `uses`. */
struct hot_sample {
    uint32_t weight, count;
    struct buf uses;
};

struct hot *hot_new(uint64_t now);
void hot_free(struct hot *h);               /* NULL is allowed */
void hot_tick(struct hot *h, uint64_t now); /* call it every second */

uint32_t hot_take_pick(struct hot *h); /* private */
/* Returns the weight of a request; 0: it is not picked. `h` NULL: none is. */
static inline uint32_t hot_pick(struct hot *h)
{
    return h == NULL || --h->countdown > 0 ? 0 : hot_take_pick(h);
}

/* Any thread. An empty key is left out. */
void hot_note(struct hot_sample *s, uint32_t ns, struct bytes key, enum hot_use use);
void hot_add_call(struct hot *h, const struct hot_sample *s, uint32_t ns, struct bytes procedure,
                  uint64_t run_ns);
void hot_add_key(struct hot *h, uint32_t weight, uint32_t ns, struct bytes key, enum hot_use use);
/* Picks among the requests whose bodies name single keys, and adds these. */
void hot_offer_request(struct hot *h, const struct node_method *method, struct bytes body);
