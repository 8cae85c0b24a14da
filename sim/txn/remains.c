/* What sweepers have not removed yet. */
#include "sim_txn/load.h"

#include "storage/store.h"
#include "txn/row.h"

const char *sim_txn_find_remains(struct storage *store, uint32_t ns, unsigned key,
                                 const struct tracker_state *newest)
{
    struct buf stored = { 0 }, side = { 0 };
    struct txn_row row = { 0 };
    uint64_t version;
    const char *what = NULL;
    err_t rc = storage_read(store, /* cas */ true, ns, tracker_name(key), ENGINE_READ_DISK,
                            &version, &stored, NULL);
    if (rc != ERR_NOT_FOUND && (rc != ERR_OK || !txn_row_decode(version, buf_bytes(&stored), &row)))
        what = "a damaged row";
    else if (row.lock.attempt != 0)
        what = "a lock";
    else if (newest != NULL && rc == ERR_OK && !row.live)
        what = "a tombstone";
    else if (newest != NULL && rc == ERR_OK && (newest->expires != 0 || newest->lease_state != 0))
        what = "an overdue value";
    else if (newest != NULL && rc == ERR_OK && !tracker_shows(newest, version, row.value))
        what = "an old value";
    else if (newest != NULL &&
             storage_read(store, /* cas */ false, ns, tracker_name(key), ENGINE_READ_DISK, &version,
                          &side, NULL) != ERR_NOT_FOUND)
        what = "a side row";
    buf_free(&stored);
    buf_free(&side);
    return what;
}
