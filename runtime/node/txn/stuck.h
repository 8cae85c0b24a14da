/* Locks that last, because their attempt cannot reach one of its regions.
 *
 * A key is *stuck* if it is a primary, and its lock is committed and old. Its pending write is then certain, and each
 * other key of the attempt is locked or finished. So reads and checks may take that write as done; only writes must
 * wait. A younger lock is waited for, because its TXN_FINISH fails the checks of a reader who has seen through it. */
#pragma once

#include "base/hlc.h"
#include "txn/row.h"
#include "txn_int.h"

/* `now` is a stamp. Any thread. */
static inline bool txn_is_stuck(const struct node_txn *t, const struct txn_lock *lock, uint64_t now)
{
    return lock->commit != 0 &&
           hlc_physical(lock->commit) + t->limits->stuck_ms <= hlc_physical(now);
}

/* These two look only at rows that this store has in memory, such as those that a request has just met. */
bool txn_key_is_stuck(const struct node_txn *t, uint32_t ns, struct bytes key);
/* If the key has a lock that depends on other regions, sets an ERR_SERVER_IS_BUSY that names them, and returns true. */
bool txn_explain_lock(const struct node_txn *t, uint32_t ns, struct bytes key, struct err *e);
/* Sets an ERR_SERVER_IS_BUSY that names the region in which an attempt has failed. */
void txn_explain_region(uint64_t region, struct err *e);
