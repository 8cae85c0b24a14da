/* Ranges of keys: those with a prefix, and deleting them. A range is deleted by scans and batches of this client, so
 * it works in every mode, and needs no rights but those to its keys. */
#include "client_int.h"

#include "base/keys.h"
#include "client/call.h"

enum { BATCH_KEYS = 1000, BATCH_BYTES = 1 << 20 };

int flotilla_range_prefix(struct flotilla_range *range, struct flotilla_bytes prefix,
                          uint8_t memory[FLOTILLA_KEY_MAX])
{
    if (prefix.len > FLOTILLA_KEY_MAX)
        return FLOTILLA_TOO_LARGE;
    struct bytes end = keys_prefix_end(client_bytes(prefix), memory);
    if (bytes_compare(client_bytes(range->start), client_bytes(prefix)) < 0)
        range->start = prefix;
    if (end.data != NULL &&
        (range->end.data == NULL || bytes_compare(client_bytes(range->end), end) > 0))
        range->end = flotilla_bytes(end.data, end.len);
    if (range->end.data != NULL &&
        bytes_compare(client_bytes(range->start), client_bytes(range->end)) > 0)
        range->start = range->end; /* an empty range */
    return FLOTILLA_OK;
}

/* Adds deletes for the next rows of the scan to the batch. It stays empty at the end of the scan. */
static int fill_batch(struct flotilla_scan *scan, uint32_t ns, bool cas,
                      struct flotilla_batch *batch, struct flotilla_error *error)
{
    struct flotilla_row row;
    while (flotilla_batch_count(batch) < BATCH_KEYS && flotilla_batch_size(batch) < BATCH_BYTES &&
           flotilla_scan_next(scan, &row, error)) {
        int rc = cas ? flotilla_batch_cas_delete(batch, ns, row.key, &row.version)
                     : flotilla_batch_delete(batch, ns, row.key);
        if (rc != FLOTILLA_OK)
            return client_error(error, rc, "a key could not be added to a batch of deletes");
    }
    return error->code;
}

static int commit_batch(struct flotilla *f, struct flotilla_batch *batch, uint64_t *deleted,
                        struct flotilla_error *error)
{
    int rc = flotilla_batch_commit(f, batch, error);
    for (size_t i = 0; i < flotilla_batch_count(batch); i++) {
        int result = flotilla_batch_result(batch, i, NULL);
        /* CONFLICT, NOT_FOUND: the versioned key was written or deleted after the scan has read it */
        bool is_settled =
            result == FLOTILLA_OK || result == FLOTILLA_CONFLICT || result == FLOTILLA_NOT_FOUND;
        *deleted += result == FLOTILLA_OK;
        if (rc == FLOTILLA_OK && !is_settled)
            rc = client_error(error, result, "not all keys of the range were deleted: call again");
    }
    return rc;
}

int flotilla_delete_range_until(struct flotilla *f, uint32_t ns, bool cas,
                                const struct flotilla_range *range, flotilla_goes_on *goes_on,
                                void *user, uint64_t *deleted, struct flotilla_error *error)
{
    struct flotilla_error fallback;
    struct flotilla_range keys = range != NULL ? *range : (struct flotilla_range){ 0 };
    struct flotilla_scan *scan = NULL;
    struct flotilla_batch *batch = flotilla_batch_new();
    uint64_t count = 0;
    error = error != NULL ? error : &fallback;
    keys.keys_only = true;
    int rc = batch == NULL
                 ? client_error(error, FLOTILLA_RESOURCE_EXHAUSTED, "no memory for a batch")
                 : (cas ? flotilla_cas_scan : flotilla_scan)(f, ns, &keys, &scan, error);
    if (rc == FLOTILLA_OK)
        client_scan_at_leader(scan); /* another replica may lack the newest keys */
    while (rc == FLOTILLA_OK) {
        flotilla_batch_clear(batch);
        rc = fill_batch(scan, ns, cas, batch, error);
        if (rc != FLOTILLA_OK || flotilla_batch_count(batch) == 0)
            break;
        rc = commit_batch(f, batch, &count, error);
        if (rc == FLOTILLA_OK && goes_on != NULL && !goes_on(user, count))
            rc = client_error(error, FLOTILLA_CANCELLED, "interrupted");
    }
    flotilla_scan_close(scan);
    flotilla_batch_free(batch);
    if (deleted != NULL)
        *deleted = count;
    return rc;
}

int flotilla_delete_range(struct flotilla *f, uint32_t ns, const struct flotilla_range *range,
                          uint64_t *deleted, struct flotilla_error *error)
{
    return flotilla_delete_range_until(f, ns, /* cas */ false, range, NULL, NULL, deleted, error);
}

int flotilla_cas_delete_range(struct flotilla *f, uint32_t ns, const struct flotilla_range *range,
                              uint64_t *deleted, struct flotilla_error *error)
{
    return flotilla_delete_range_until(f, ns, /* cas */ true, range, NULL, NULL, deleted, error);
}
