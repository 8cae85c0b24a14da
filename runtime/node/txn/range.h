/* Tests that no key of a range has changed since a read stamp: page after page, each on the leader of its region. */
#pragma once

#include "send.h"

/* The caller owns it, and all that it points to, until `done`. */
struct txn_range {
    uint32_t ns;
    struct bytes start, end; /* `end` empty: none */
    uint64_t read_stamp;
    bool stamp_of_read; /* TXN_STAMP_OF_READ */
    uint64_t attempt;   /* whose locks do not count */
    uint64_t committed; /* if not 0, later changes of the range get greater stamps */
    bool keeps_overdue; /* as in struct txn_read */
    struct buf
        *locked; /* if not NULL, nothing is tested: it gets the keys that `attempt` has locked */
    uint64_t deadline;
    const struct net_request *origin; /* for txn_fan_out() */
    /* ERR_CONFLICT: a key has changed, or the stamp is too old to tell. ERR_KEY_LOCKED. After other errors `fan.why`
     * may have the reason. */
    void (*done)(struct txn_range *r, err_t rc);
    uint64_t region; /* set before `done`: that of the last page; 0: not known */
    uint64_t newest; /* the same: no key has changed after this stamp */
    uint64_t hlc;    /* the same: no entry that has written the range has a greater stamp */

    struct node_txn *txn; /* the rest is private */
    struct buf next;
    struct fan_out fan;
};
void txn_range_check(struct node_txn *t, struct txn_range *r);
