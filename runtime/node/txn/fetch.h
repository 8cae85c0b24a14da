/* Reads a key, or a page of a range, into the draft of a call: from the leader of its region. */
#pragma once

#include "send.h"
#include "txn/draft.h"

/* The caller owns it, and all that it points to, until `done`. */
struct txn_fetch {
    uint32_t ns;
    struct txn_span span;
    uint64_t since;    /* if not 0, the span is reserved for this call (reserve.h) */
    uint64_t snapshot; /* as in struct txn_read */
    enum {
        TXN_FETCH_ROWS,
        TXN_FETCH_RENEW,
        TXN_FETCH_RELEASE
    } kind;                           /* the last two: only its reservations on that leader */
    struct txn_draft *draft;          /* NULL: the rows are dropped */
    size_t draft_bytes_max;           /* if not 0, so are rows that would make the draft larger */
    const struct net_request *origin; /* its deadline, trace and zone count; NULL: none */
    void (*done)(struct txn_fetch *f, err_t rc); /* after an error `fan.why` may have the reason */

    uint64_t read_stamp; /* set before `done` */

    struct fan_out fan;
};
void txn_fetch(struct node_txn *t, struct txn_fetch *f);
