/* The audit log in the system region: who has run which administrative commands, or tried to.
 *
 *   key           value, in a log that has the records 3 to 5
 *   !pd|audited   first = 3, next = 6, hash of record 5
 *   !pd|audit|3   who, from where, what, result, hash of record 2
 *   !pd|audit|4   ..............................  hash of record 3
 *   !pd|audit|5   ..............................  hash of record 4
 *
 * Each record has the hash of the record before it. If a record is changed, removed or inserted, the hash in the next
 * one is wrong. The log keeps the newest PD_AUDIT_KEPT records. */
#pragma once

#include "base/digest.h"
#include "mvcc/mvcc.h"
#include "pd/rows.h"

#define PD_ROW_AUDIT_LOG    "!pd|audited"
#define PD_ROW_AUDIT_RECORD "!pd|audit|"
enum { PD_AUDIT_KEPT = 10000 };

struct pd_audit_record {
    uint64_t number;  /* from 1 */
    uint64_t time_ms; /* wall clock of the node that carried out the command */
    uint64_t node;    /* id of that node */
    /* Who ran the command, from which address, the command itself, and its result. They are cut off after 128, 64,
     * 512 and 256 bytes. */
    struct bytes who, from, what, result;
    struct digest previous; /* hash of the preceding record */
};

/* Adds the rows of a new record to `out`, which the caller writes. Sets `number` and `previous` itself, and ignores
 * those of `record`. ERR_CORRUPTION: the row !pd|audited is damaged. */
MUST_USE err_t pd_audit_append(const struct mvcc *rows, struct pd_rows *out,
                               const struct pd_audit_record *record, struct err *e);

/* Calls `each` for at most `limit` records, the newest first. If `before` is not 0, skips the records whose number is
 * `before` or higher. `record` and `hash` are valid only while `each` runs. ERR_CORRUPTION: a record is missing or
 * damaged; `each` was called for the newer ones. */
MUST_USE err_t pd_audit_each(const struct mvcc *rows, uint64_t before, uint64_t limit,
                             void (*each)(void *user, const struct pd_audit_record *record,
                                          const struct digest *hash),
                             void *user, struct err *e);

struct pd_audit_check {
    uint64_t first, next; /* the log has the records [first, next) */
    /* Number of the first wrong record; 0: all are right. A record is wrong if it is missing or cannot be read, or if
     * its `previous` is not the hash of the record before it: then one of the two was changed. The newest record is
     * also wrong if its hash is not the one in !pd|audited. */
    uint64_t broken;
    struct digest hash; /* of the newest record, as !pd|audited has it */
};
/* Checks the hashes of all records. ERR_OK: the log was read, and ret->broken shows whether a record is wrong. */
MUST_USE err_t pd_audit_verify(const struct mvcc *rows, struct pd_audit_check *ret, struct err *e);
