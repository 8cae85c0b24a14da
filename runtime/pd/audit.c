#include "pd/audit.h"

#include "base/pb.h"
#include "base/utf8.h"

enum { WHO_MAX = 128, FROM_MAX = 64, WHAT_MAX = 512, RESULT_MAX = 256 };

/* The row PD_ROW_AUDIT_LOG, which describes the log. The log has the records [first, next). */
struct audit_log {
    uint64_t first, next;
    struct digest hash; /* of record next - 1 */
};

static void put_digest(struct buf *out, uint32_t number, const struct digest *d)
{
    pb_append_bytes(out, number, bytes_from(d->bytes, sizeof d->bytes));
}

static bool read_digest(struct bytes in, struct digest *ret)
{
    if (in.len == sizeof ret->bytes)
        memcpy(ret->bytes, in.data, sizeof ret->bytes);
    return in.len == sizeof ret->bytes;
}

/* Reads the row PD_ROW_AUDIT_LOG, with the field numbers of pd_audit_append(). If there is no such row, the log is
 * empty. */
static err_t read_log(const struct mvcc *rows, struct audit_log *ret, struct err *e)
{
    struct buf row = { 0 };
    struct pb_field f;
    struct audit_log log = { .first = 1, .next = 1 };
    bool good = true;
    err_t rc = pd_rows_get(rows, PD_ROW_AUDIT_LOG, 0, &row, e);
    struct bytes in = buf_bytes(&row);
    while (rc == ERR_OK && pb_next(&in, &f)) {
        if (f.number == 1 && f.type == PB_VARINT)
            log.first = f.value;
        else if (f.number == 2 && f.type == PB_VARINT)
            log.next = f.value;
        else if (f.number == 3 && f.type == PB_BYTES)
            good = good && read_digest(f.bytes, &log.hash);
    }
    if (rc == ERR_OK && (!good || in.len != 0 || log.first == 0 || log.first > log.next))
        rc = err_set(e, ERR_CORRUPTION, "the row that describes the audit log is damaged");
    if (rc == ERR_NOT_FOUND) {
        *e = (struct err){ 0 };
        rc = ERR_OK;
    }
    buf_free(&row);
    if (rc == ERR_OK)
        *ret = log;
    return rc;
}

/* ---- Appending ---------------------------------------------------------------------------- */

err_t pd_audit_append(const struct mvcc *rows, struct pd_rows *out, const struct pd_audit_record *r,
                      struct err *e)
{
    struct audit_log log;
    struct buf record = { 0 }, log_row = { 0 };
    err_t rc = read_log(rows, &log, e);
    if (rc != ERR_OK)
        return rc;
    pb_append_u64(&record, 1, log.next);
    pb_append_u64(&record, 2, r->time_ms);
    pb_append_u64(&record, 3, r->node);
    pb_append_bytes(&record, 4, utf8_cut(r->who, WHO_MAX));
    pb_append_bytes(&record, 5, utf8_cut(r->from, FROM_MAX));
    pb_append_bytes(&record, 6, utf8_cut(r->what, WHAT_MAX));
    pb_append_bytes(&record, 7, utf8_cut(r->result, RESULT_MAX));
    put_digest(&record, 8, &log.hash);
    pd_rows_put(out, PD_ROW_AUDIT_RECORD, log.next, buf_bytes(&record));
    log.next++;
    if (log.next - log.first > PD_AUDIT_KEPT)
        pd_rows_remove(out, PD_ROW_AUDIT_RECORD, log.first++);
    log.hash = digest_of(buf_bytes(&record));
    pb_append_u64(&log_row, 1, log.first);
    pb_append_u64(&log_row, 2, log.next);
    put_digest(&log_row, 3, &log.hash);
    pd_rows_put(out, PD_ROW_AUDIT_LOG, 0, buf_bytes(&log_row));
    buf_free(&record);
    buf_free(&log_row);
    return ERR_OK;
}

/* ---- Reading ------------------------------------------------------------------------------ */

/* Decodes a record, with the field numbers of pd_audit_append(). False: it is malformed. */
static bool read_record(struct bytes in, struct pd_audit_record *ret)
{
    struct pb_field f;
    bool good = false;
    *ret = (struct pd_audit_record){ 0 };
    while (pb_next(&in, &f)) {
        if (f.type == PB_VARINT && f.number >= 1 && f.number <= 3)
            *(f.number == 1 ? &ret->number : f.number == 2 ? &ret->time_ms : &ret->node) = f.value;
        else if (f.type == PB_BYTES && f.number >= 4 && f.number <= 7)
            *(f.number == 4   ? &ret->who
              : f.number == 5 ? &ret->from
              : f.number == 6 ? &ret->what
                              : &ret->result) = f.bytes;
        else if (f.type == PB_BYTES && f.number == 8)
            good = read_digest(f.bytes, &ret->previous);
    }
    return good && in.len == 0;
}

/* Reads a record. Its texts point into `row`. ERR_CORRUPTION: it is missing or damaged. */
static err_t get_record(const struct mvcc *rows, uint64_t number, struct buf *row,
                        struct pd_audit_record *ret, struct err *e)
{
    buf_clear(row);
    err_t rc = pd_rows_get(rows, PD_ROW_AUDIT_RECORD, number, row, e);
    if (rc == ERR_NOT_FOUND ||
        (rc == ERR_OK && (!read_record(buf_bytes(row), ret) || ret->number != number)))
        rc = err_set(e, ERR_CORRUPTION, "record %llu of the audit log is missing or damaged",
                     (unsigned long long)number);
    return rc;
}

err_t pd_audit_each(const struct mvcc *rows, uint64_t before, uint64_t limit,
                    void (*each)(void *user, const struct pd_audit_record *record,
                                 const struct digest *hash),
                    void *user, struct err *e)
{
    struct audit_log log;
    struct pd_audit_record r;
    struct buf row = { 0 };
    err_t rc = read_log(rows, &log, e);
    /* log.next is used as a cursor, which moves from the newest record to the oldest */
    if (rc == ERR_OK && before != 0 && before < log.next)
        log.next = before;
    for (; rc == ERR_OK && log.next > log.first && limit > 0; limit--) {
        rc = get_record(rows, --log.next, &row, &r, e);
        if (rc != ERR_OK)
            break;
        struct digest hash = digest_of(buf_bytes(&row));
        each(user, &r, &hash);
    }
    buf_free(&row);
    return rc;
}

err_t pd_audit_verify(const struct mvcc *rows, struct pd_audit_check *ret, struct err *e)
{
    struct audit_log log;
    struct pd_audit_record r;
    struct buf row = { 0 };
    err_t rc = read_log(rows, &log, e);
    if (rc != ERR_OK)
        return rc;
    struct pd_audit_check c = { .first = log.first, .next = log.next, .hash = log.hash };
    struct digest previous_hash = { 0 };
    for (uint64_t i = log.first; i < log.next && c.broken == 0; i++) {
        rc = get_record(rows, i, &row, &r, e);
        if (rc != ERR_OK && rc != ERR_CORRUPTION)
            break;
        /* In record 1, `previous` must be zero. Once old records were deleted, `previous` of the oldest remaining
         * record cannot be checked, and is accepted. */
        bool chain_ok = i == log.first && i > 1 ? true : digest_equal(&r.previous, &previous_hash);
        if (rc != ERR_OK || !chain_ok)
            c.broken = i;
        rc = ERR_OK;
        previous_hash = digest_of(buf_bytes(&row));
    }
    /* No record follows the newest one, so its hash is compared with that in the row PD_ROW_AUDIT_LOG. */
    if (rc == ERR_OK && c.broken == 0 && !digest_equal(&previous_hash, &log.hash) &&
        log.next > log.first)
        c.broken = log.next - 1;
    buf_free(&row);
    if (rc == ERR_OK) {
        *ret = c;
        *e = (struct err){ 0 };
    }
    return rc;
}
