/* A digest of all data of a store: equal on stores that have replicas of the same regions and have applied the same
 * entries.
 *
 *   what it covers                                                              family
 *   rows, tombstones, the table of namespaces, the TSO window                   default, cas, meta
 *   the system namespace with its history                                       system
 *   deduplication records of exactly-once writes                                sessions
 *   each region's apply state (index, term, stamp) and its metadata             raft_state, kinds 2 and 3
 *   left out, because they differ between replicas:                             raft_log; other raft_state; tick
 *
 * rows.c has the digest of a single range. */
#include "storage_testing/digest.h"

#include "store/store_int.h"

/* True if the digest leaves the row out: a row of `raft_state` that belongs to this replica alone, or has a malformed
 * key. */
static bool is_left_out(enum engine_family family, struct bytes key)
{
    uint64_t region;
    enum layout_state kind;
    return family == ENGINE_RAFT_STATE &&
           (layout_take_raft_state_key(key, &region, &kind) != ERR_OK ||
            kind == LAYOUT_HARD_STATE || kind == LAYOUT_SPLIT_HISTORY ||
            kind == LAYOUT_SNAPSHOT_HLC || kind == LAYOUT_SIZE);
}

static err_t add_family(struct storage *store, enum engine_family family,
                        struct digest_state *digest, struct err *e)
{
    struct engine_iter *iter;
    struct bytes key, value;
    err_t rc = store->ops->scan(store->engine, family, BYTES(""), (struct bytes){ 0 }, &iter, e);
    if (rc != ERR_OK)
        return rc;
    while (store->ops->iter_next(iter, &key, &value))
        if (!is_left_out(family, key))
            store_digest_row(digest, family, key, value);
    rc = store->ops->iter_error(iter, e);
    store->ops->iter_close(iter);
    return rc;
}

err_t storage_digest(struct storage *store, struct digest *ret, struct err *e)
{
    static const enum engine_family families[] = { ENGINE_DEFAULT,  ENGINE_CAS,
                                                   ENGINE_META,     ENGINE_SYSTEM,
                                                   ENGINE_SESSIONS, ENGINE_RAFT_STATE };
    struct digest_state digest;
    digest_begin(&digest);
    for (size_t i = 0; i < sizeof families / sizeof families[0]; i++) {
        err_t rc = add_family(store, families[i], &digest, e);
        if (rc != ERR_OK)
            return err_wrap(e, rc, "could not read all of the store");
    }
    *ret = digest_end(&digest);
    return ERR_OK;
}
