#include "stuck.h"

#include <inttypes.h>

#include "base/must.h"
#include "cluster/routes.h"

enum { NAMED_MAX = 8 }; /* regions in a message */
#define ADVICE "nothing was done; try again, and if this lasts, run flotilla region check"

/* Appends one of the key's two rows to `stored`. False: it has none, or that is not in memory. */
static bool peek(const struct node_txn *t, uint32_t ns, struct bytes key, bool is_side,
                 uint64_t *version, struct buf *stored)
{
    struct err e;
    return storage_read(t->node->store, /* cas */ !is_side, ns, key, /* cached_only */ true,
                        version, stored, &e) == ERR_OK;
}

/* The result points into `stored`. */
static struct txn_lock lock_of(const struct node_txn *t, uint32_t ns, struct bytes key,
                               struct buf *stored)
{
    struct txn_row row;
    uint64_t version;
    bool has_row = peek(t, ns, key, /* is_side */ false, &version, stored) &&
                   txn_row_decode(version, buf_bytes(stored), &row);
    return has_row ? row.lock : (struct txn_lock){ 0 };
}

bool txn_key_is_stuck(const struct node_txn *t, uint32_t ns, struct bytes key)
{
    struct buf stored = { 0 };
    struct txn_lock lock = lock_of(t, ns, key, &stored);
    buf_free(&stored);
    return txn_is_stuck(t, &lock, region_hlc_certain(t->node->regions));
}

/* 0: not known. */
static uint64_t region_of(const struct node_txn *t, uint32_t ns, struct bytes key)
{
    struct kv_route route;
    return node_routes_find_row(t->node, ns, key, &route) ? route.region_id : 0;
}

/* Lists the regions of `keys`, which are in ascending order, except the region `own`. Returns their number. */
static unsigned list_regions(const struct node_txn *t, uint32_t ns, struct bytes keys, uint64_t own,
                             struct buf *text)
{
    struct bytes key;
    unsigned count = 0;
    txn_take_ranges_mark(&keys);
    for (uint64_t last = 0; count <= NAMED_MAX && txn_take_key(&keys, &key);) {
        uint64_t region = region_of(t, ns, key);
        if (region == 0 || region == own || region == last)
            continue;
        if (count++ == NAMED_MAX)
            must_printf(text, ", ...");
        else
            must_printf(text, "%s%" PRIu64, count > 1 ? ", " : "", region);
        last = region;
    }
    return count;
}

/* A primary waits for the other keys of its attempt, and these wait for the primary. */
bool txn_explain_lock(const struct node_txn *t, uint32_t ns, struct bytes key, struct err *e)
{
    struct buf stored = { 0 }, stored_side = { 0 }, keys = { 0 }, text = { 0 };
    struct txn_side side;
    struct txn_lock lock = lock_of(t, ns, key, &stored);
    if (lock.attempt != 0 && !bytes_equal(key, lock.primary))
        txn_put_key(&keys, lock.primary);
    else if (lock.attempt != 0 && peek(t, ns, key, /* is_side */ true, NULL, &stored_side) &&
             txn_side_decode(buf_bytes(&stored_side), &side))
        must_append(&keys, side.keys);
    unsigned count = list_regions(t, ns, buf_bytes(&keys), region_of(t, ns, key), &text);
    if (count > 0)
        err_set(e, ERR_SERVER_IS_BUSY,
                "a key is locked by a transaction that waits for %s %.*s: " ADVICE,
                count == 1 ? "region" : "one of the regions", (int)text.len,
                (const char *)text.data);
    buf_free(&stored);
    buf_free(&stored_side);
    buf_free(&keys);
    buf_free(&text);
    return count > 0;
}

void txn_explain_region(uint64_t region, struct err *e)
{
    err_set(e, ERR_SERVER_IS_BUSY,
            "region %" PRIu64 " does not answer in time, or another transaction has locked one "
            "of its keys: " ADVICE,
            region);
}
