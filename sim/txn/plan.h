/* A plan: what one call of the app (app.c) is to do, as its arguments and as a request for the tracker. */
#pragma once

#include "load_int.h"

struct plan {
    const struct sim_txn_host *host;
    struct tracker_request request;
    struct buf steps;
    unsigned count; /* of steps */
    unsigned from,
        to;        /* most of its keys are in this range, so that many calls stay in one region */
    unsigned used; /* keys that no further step may write */
    unsigned first_key; /* the best home */
    unsigned awaited;   /* it waits until one of these keys has a value */
    bool is_read_only;
};

/* The result owns `steps`. */
struct plan plan_new(const struct sim_txn_host *host);
/* Moves the steps into a MessagePack array, which replaces the content of `ret`. */
void plan_take_arguments(struct plan *p, struct buf *ret);

/* These append steps. */
void plan_draw(struct plan *p);          /* of every kind */
void plan_draw_wait(struct plan *p);     /* it takes a value, and waits for one */
void plan_draw_lives(struct plan *p);    /* it extends lives, and reads those of other keys */
void plan_draw_transfer(struct plan *p); /* it reads keys that are far apart, and writes some */
void plan_draw_review(struct plan *p);   /* it may read all its keys once more */
void plan_put(struct plan *p, unsigned key);
void plan_put_briefly(struct plan *p, unsigned key); /* it lives for `request.ttl_ms` */
void plan_add(struct plan *p, unsigned key);
void plan_take(struct plan *p, unsigned from, unsigned to, bool reverse); /* or waits */
void plan_get(struct plan *p, unsigned key);
void plan_scan(struct plan *p, unsigned from, unsigned to, unsigned limit);

/* Tells the tracker what a call has reported. `tags`: of the revisions that it may have run. */
void plan_take_report(struct tracker *tr, size_t request, struct bytes report, unsigned tags);
/* Returns the report in a result or a message; empty: it has none. */
struct bytes plan_find_report(struct bytes result);
