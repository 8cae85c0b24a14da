#include "pd/audit.h"

#include "base/utf8.h"
#include "codec.h"

enum { WHO_MAX = 128, FROM_MAX = 64, WHAT_MAX = 512, RESULT_MAX = 256 };

/* The row PD_ROW_AUDIT_LOG, which describes the log. The log has the records [first, next). */
struct audit_log {
    uint64_t first, next;
    struct digest hash; /* of record next - 1 */
};

/* Reads the row PD_ROW_AUDIT_LOG. If there is no such row, the log is empty. */
static err_t read_log(const struct mvcc *rows, struct audit_log *ret, struct err *e)
{
    struct buf row = { 0 };
    struct arena arena = PD_ARENA;
    struct audit_log log = { .first = 1, .next = 1 };
    err_t rc = pd_rows_get(rows, PD_ROW_AUDIT_LOG, 0, &row, e);
    const PbAuditLog *m = rc == ERR_OK ? PB_DECODE(AuditLog, buf_bytes(&row), &arena, NULL) : NULL;
    if (m != NULL)
        log = (struct audit_log){ .first = m->first, .next = m->next };
    if (rc == ERR_OK && (m == NULL || !pd_codec_exact(m->hash, log.hash.bytes, DIGEST_SIZE) ||
                         log.first == 0 || log.first > log.next))
        rc = err_set(e, ERR_CORRUPTION, "the row that describes the audit log is damaged");
    arena_free(&arena);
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
    struct buf record = { 0 };
    err_t rc = read_log(rows, &log, e);
    if (rc != ERR_OK)
        return rc;
    PB_ENCODE(&record, PB(AuditRecord, .number = log.next, .time_ms = r->time_ms, .node = r->node,
                          .who = to_pb(utf8_cut(r->who, WHO_MAX)),
                          .from = to_pb(utf8_cut(r->from, FROM_MAX)),
                          .what = to_pb(utf8_cut(r->what, WHAT_MAX)),
                          .result = to_pb(utf8_cut(r->result, RESULT_MAX)),
                          .previous = PD_ARRAY(log.hash.bytes)));
    pd_rows_put(out, PD_ROW_AUDIT_RECORD, log.next, buf_bytes(&record));
    log.next++;
    if (log.next - log.first > PD_AUDIT_KEPT)
        pd_rows_remove(out, PD_ROW_AUDIT_RECORD, log.first++);
    log.hash = digest_of(buf_bytes(&record));
    const PbAuditLog *m =
        PB(AuditLog, .first = log.first, .next = log.next, .hash = PD_ARRAY(log.hash.bytes));
    pd_codec_put_row(out, PD_ROW_AUDIT_LOG, 0, &m->base);
    buf_free(&record);
    return ERR_OK;
}

/* ---- Reading ------------------------------------------------------------------------------ */

/* Decodes a record, whose texts point into `in`. False: it is malformed. */
static bool read_record(struct bytes in, struct pd_audit_record *ret)
{
    struct arena arena = PD_ARENA;
    const PbAuditRecord *m = PB_DECODE(AuditRecord, in, &arena, NULL);
    if (m != NULL)
        *ret = (struct pd_audit_record){ .number = m->number,
                                         .time_ms = m->time_ms,
                                         .node = m->node,
                                         .who = pd_codec_borrow(in, PB_AUDIT_RECORD_WHO),
                                         .from = pd_codec_borrow(in, PB_AUDIT_RECORD_FROM),
                                         .what = pd_codec_borrow(in, PB_AUDIT_RECORD_WHAT),
                                         .result = pd_codec_borrow(in, PB_AUDIT_RECORD_RESULT) };
    bool good = m != NULL && pd_codec_exact(m->previous, ret->previous.bytes, DIGEST_SIZE);
    arena_free(&arena);
    return good;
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
    struct pd_audit_record r = { 0 };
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
    struct pd_audit_record r = { 0 };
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
