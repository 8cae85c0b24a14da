#include "record.h"

#include "base/must.h"
#include "base/pb.h"
#include "net/status.h"
#include "txn/row.h"

void http_record_put_restored(struct buf *out)
{
    must(net_status_append(
        out, ERR_UNDETERMINED,
        "this Idempotency-Key was used before the namespace was restored, so the backup "
        "may have had the write: read the keys, and take a new one if it is missing",
        /* backoff_ms */ 0));
}

void http_record_strip(uint64_t version, struct bytes stored, struct buf *out)
{
    struct txn_row row;
    if (!txn_row_decode(version, stored, &row) || !row.live) {
        must_append(out, stored);
        return;
    }
    struct bytes fingerprint = pb_last(row.value, HTTP_RECORD_FINGERPRINT).bytes;
    /* A reply beside a home is a CallResponse. That begins with a status, and has no bytes in the field of a
     * response. A record without one has the number of its write instead. */
    bool is_record = pb_last(row.value, HTTP_RECORD_RESPONSE).bytes.len > 0 ||
                     pb_last(row.value, HTTP_RECORD_SEQ).value != 0;
    struct buf value = { 0 }, response = { 0 };
    http_record_put_restored(&response);
    pb_append_bytes(&value, HTTP_RECORD_FINGERPRINT, is_record ? fingerprint : BYTES(""));
    pb_append_bytes(&value, HTTP_RECORD_RESPONSE, buf_bytes(&response));
    if (!is_record || pb_last(row.value, HTTP_RECORD_POINTS_TO).bytes.len == 0)
        row.value = buf_bytes(&value);
    txn_row_encode(&row, out);
    buf_free(&response);
    buf_free(&value);
}
