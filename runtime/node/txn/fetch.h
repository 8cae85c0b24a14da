/* Reads a key, or a page of a range, into the draft of a call over regions: from the leader of its region. */
#pragma once

#include "send.h"
#include "txn/draft.h"

/* The caller owns it, and all that it points to, until `done`. */
struct txn_fetch {
    uint32_t ns;
    struct txn_span span;
    uint64_t since;          /* if not 0, the span is reserved for this call (reserve.h) */
    uint64_t snapshot;       /* as in struct txn_read */
    struct txn_draft *draft; /* NULL: only ends the call's reservations on that leader */
    uint64_t deadline;
    void (*done)(struct txn_fetch *f, err_t rc); /* after an error `fan.why` may have the reason */

    /* Set before `done`. The page has covered the span up to `next`; empty: all of it. The caller frees it. */
    struct buf next;
    uint64_t read_stamp;
    uint64_t timer; /* the id of a single key's timer */

    struct fan_out fan; /* private */
};
void txn_fetch(struct node_txn *t, struct txn_fetch *f);
/* Returns the part of the span that the page has covered. */
struct txn_span txn_fetch_covered(const struct txn_fetch *f);
