/* The values of the rows for idempotency keys: records and pointers (steps.h). */
#pragma once

#include "base/buf.h"

/* Their fields. They are stored: never reuse a number. */
enum {
    HTTP_RECORD_FINGERPRINT = 1,
    HTTP_RECORD_CLIENT,
    HTTP_RECORD_SEQ,
    HTTP_RECORD_IS_SHARED,
    HTTP_RECORD_EXTRA,
    HTTP_RECORD_RESULTS,
    HTTP_RECORD_DELETED,
    HTTP_RECORD_RESPONSE,
    HTTP_RECORD_POINTS_TO,
    HTTP_RECORD_REPLY_AT
};

/* Appends the response to a request whose key was used before a restore. */
void http_record_put_restored(struct buf *out);

/* Appends what a restore or a standby stores in place of a versioned row (txn/row.h) of these namespaces: a row
 * without values, which still prevents a second write. Rules place a record by the id of its write's namespace, and in
 * another cluster that is the id of a different one. */
void http_record_strip(uint64_t version, struct bytes stored, struct buf *out);
