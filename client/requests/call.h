/* Sends requests for which client.h has no function: those of backups and restores. Only the program `flotilla` uses
 * this header, which is not installed. */
#pragma once

#include "flotilla/txn.h"

/* Called once with the result, from flotilla_process() or flotilla_close(). `body` is the response message; empty:
 * there was no response. `message` is the text of the error, unless the code is FLOTILLA_OK. Both are valid until this
 * callback returns. */
typedef void flotilla_answered(void *user, int code, const char *message,
                               struct flotilla_bytes body);

/* Sends a request that any server can answer. The library repeats it until it is answered, or `timeout_ms` have passed
 * (0: the timeout of the handle). So the request must be idempotent. If the function returns an error, `done`
 * is not called. `done` may be NULL. Restored rows are a write: if their response is lost, they get UNDETERMINED. */
int flotilla_request(struct flotilla *db, uint16_t method, struct flotilla_bytes body,
                     uint32_t timeout_ms, flotilla_answered *done, void *user,
                     struct flotilla_error *error);
/* The same, but prefers the leader of a key, so that no node has to pass the request on. It waits neither for the
 * route nor for the connection: these serve later requests. `ns` 0: there is no key. */
int flotilla_request_near(struct flotilla *db, uint32_t ns, struct flotilla_bytes key,
                          uint16_t method, struct flotilla_bytes body, uint32_t timeout_ms,
                          flotilla_answered *done, void *user, struct flotilla_error *error);

/* Lets the later batches and transactions of the handle change the keys of tables with indexes. */
void flotilla_bypass_indexes(struct flotilla *db);

/* flotilla_cas_scan() for a namespace of the mode txn, whose rows also have their expiry and lease. */
int flotilla_scan_items(struct flotilla *db, uint32_t ns, const struct flotilla_range *range,
                        struct flotilla_scan **ret, struct flotilla_error *error);
/* Like flotilla_scan_next(), for any scan. No NUL follows the bytes. */
bool flotilla_scan_next_item(struct flotilla_scan *scan, struct flotilla_item *item,
                             struct flotilla_error *error);
/* For a caller that merges scans, while flotilla_scan_ready() is false: returns the key at which the next page begins,
 * which is valid until that is fetched; and fetches just that page, which may have no row. */
struct flotilla_bytes flotilla_scan_page_key(const struct flotilla_scan *scan);
int flotilla_scan_fetch_page(struct flotilla_scan *scan, struct flotilla_error *error);

/* flotilla_delete_range() or, with `cas`, flotilla_cas_delete_range(). Calls `goes_on` after each batch, with the
 * number of deleted keys so far, and ends with FLOTILLA_CANCELLED if that returns false. `goes_on` may be NULL. */
typedef bool flotilla_goes_on(void *user, uint64_t deleted);
int flotilla_delete_range_until(struct flotilla *db, uint32_t ns, bool cas,
                                const struct flotilla_range *range, flotilla_goes_on *goes_on,
                                void *user, uint64_t *deleted, struct flotilla_error *error);
