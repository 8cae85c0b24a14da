/* The end of an attempt: its TxnRequest, the result, and whether to try again.
 *
 *   commit -- OK, UNDETERMINED, no node answers ----------------------------> final
 *          |- a read's check fails (ABORTED) -------------------------------> retry
 *          '- another error, or no commit --> the reads alone are checked --> they hold: final; else retry */
#include "txn/txn_int.h"

#include <assert.h>

#include "base/duration.h"
#include "client/fiber.h"
#include "fields/txnpb.h"
#include "net/method.h"

enum { RETRY_LEAST_MS = 2, RETRY_MOST_MS = 64 };

/* ---- The request ---- */

static uint64_t zigzag(int64_t n)
{
    return n < 0 ? ~((uint64_t)n << 1) : (uint64_t)n << 1;
}

static const struct client_txn_check *check_at(const struct flotilla_txn *tx, uint32_t i)
{
    return i < tx->reads.count ? &tx->reads.items[i] : &tx->conditions.items[i - tx->reads.count];
}

static size_t check_size(const struct client_txn_check *c)
{
    return pb_u64_size(PB_TXN_CHECK_KIND, c->kind) + pb_bytes_size(PB_TXN_CHECK_KEY, c->key.len) +
           pb_u64_size(PB_TXN_CHECK_VERSION, c->version) +
           pb_bytes_size(PB_TXN_CHECK_VALUE, c->value.len) +
           pb_bytes_size(PB_TXN_CHECK_END_KEY, c->end.len) +
           pb_u64_size(PB_TXN_CHECK_READ_STAMP, c->read_stamp);
}

static void put_check(uint8_t **at, const struct client_txn_check *c)
{
    pb_put_head(at, PB_TXN_REQUEST_CHECKS, check_size(c));
    pb_put_u64(at, PB_TXN_CHECK_KIND, c->kind);
    pb_put_bytes(at, PB_TXN_CHECK_KEY, c->key);
    pb_put_u64(at, PB_TXN_CHECK_VERSION, c->version);
    pb_put_bytes(at, PB_TXN_CHECK_VALUE, c->value);
    pb_put_bytes(at, PB_TXN_CHECK_END_KEY, c->end);
    pb_put_u64(at, PB_TXN_CHECK_READ_STAMP, c->read_stamp);
}

/* An add without an expiry keeps the key's anyway, also on nodes that do not know the field. */
static bool sends_keep(const struct client_txn_write *w)
{
    return w->keeps_expiry && (w->kind != TXN_WRITE_ADD || client_txn_has_expiry(w));
}

static size_t write_size(const struct client_txn_write *w)
{
    return pb_u64_size(PB_TXN_WRITE_KIND, w->kind) + pb_bytes_size(PB_TXN_WRITE_KEY, w->key.len) +
           pb_bytes_size(PB_TXN_WRITE_VALUE, w->value.len) +
           pb_u64_size(PB_TXN_WRITE_TTL_MS, w->ttl_ms) +
           pb_bytes_size(PB_TXN_WRITE_LEASE_KEY, w->lease.len) +
           pb_u64_size(PB_TXN_WRITE_LEASE_VERSION, w->lease_version) +
           pb_u64_size(PB_TXN_WRITE_DELTA, zigzag(w->delta)) +
           pb_u64_size(PB_TXN_WRITE_KEEP_EXPIRY, sends_keep(w));
}

static void put_write(uint8_t **at, const struct client_txn_write *w)
{
    pb_put_head(at, PB_TXN_REQUEST_WRITES, write_size(w));
    pb_put_u64(at, PB_TXN_WRITE_KIND, w->kind);
    pb_put_bytes(at, PB_TXN_WRITE_KEY, w->key);
    pb_put_bytes(at, PB_TXN_WRITE_VALUE, w->value);
    pb_put_u64(at, PB_TXN_WRITE_TTL_MS, w->ttl_ms);
    pb_put_bytes(at, PB_TXN_WRITE_LEASE_KEY, w->lease);
    pb_put_u64(at, PB_TXN_WRITE_LEASE_VERSION, w->lease_version);
    pb_put_u64(at, PB_TXN_WRITE_DELTA, zigzag(w->delta));
    pb_put_u64(at, PB_TXN_WRITE_KEEP_EXPIRY, sends_keep(w));
}

/* Encodes a transaction that is not empty. NULL: tx->failure is set. */
static struct client_op *encode(struct flotilla_txn *tx)
{
    uint32_t checks = tx->reads.count + tx->conditions.count;
    struct bytes key = tx->write_count > 0 ? tx->writes[0].key : check_at(tx, 0)->key;
    size_t head = pb_u64_size(PB_TXN_REQUEST_NAMESPACE_ID, tx->ns) +
                  pb_bytes_size(PB_TXN_REQUEST_KEY, key.len),
           size = head;
    for (uint32_t i = 0; i < checks; i++)
        size += pb_item_size(PB_TXN_REQUEST_CHECKS, check_size(check_at(tx, i)));
    for (uint32_t i = 0; i < tx->write_count; i++)
        size += pb_item_size(PB_TXN_REQUEST_WRITES, write_size(&tx->writes[i]));
    if (size > TXN_BYTES_MAX) {
        client_error(&tx->failure, FLOTILLA_TOO_LARGE,
                     "the transaction has %zu bytes, the limit is %d: divide it", size,
                     TXN_BYTES_MAX);
        return NULL;
    }
    struct client_op *op = client_op_new(
        NET_TXN, tx->write_count > 0 ? CLIENT_WRITE | CLIENT_EXACTLY_ONCE : 0, size, /* tail */ 0);
    if (op == NULL) {
        client_txn_no_memory(tx, &tx->failure);
        return NULL;
    }
    uint8_t *at = client_op_body(op);
    pb_put_u64(&at, PB_TXN_REQUEST_NAMESPACE_ID, tx->ns);
    pb_put_bytes(&at, PB_TXN_REQUEST_KEY, key);
    for (uint32_t i = 0; i < checks; i++)
        put_check(&at, check_at(tx, i));
    for (uint32_t i = 0; i < tx->write_count; i++)
        put_write(&at, &tx->writes[i]);
    assert(at == client_op_body(op) + size);
    op->keys = CLIENT_KEYS_ONE;
    op->ns = tx->ns;
    op->key_at = (uint32_t)(head - key.len);
    op->key_len = (uint32_t)key.len;
    op->count = tx->reads.count;
    op->place = tx->place;
    return op;
}

/* ---- The result ---- */

static struct flotilla_result result_of(const struct client_op *op,
                                        const struct client_reply *reply)
{
    struct flotilla_result r = {
        .code = reply->code,
        .backoff_ms = reply->backoff_ms,
        .message = reply->message,
        .hlc = client_message_u64(reply->body, PB_TXN_RESPONSE_HLC),
        .version = client_message_u64(reply->body, PB_TXN_RESPONSE_VERSION),
    };
    if (r.code != FLOTILLA_CONFLICT)
        return r;
    bool is_read = client_message_u64(reply->body, PB_TXN_RESPONSE_FAILED_CHECK) < op->count;
    r.code = is_read ? FLOTILLA_ABORTED : FLOTILLA_CONFLICT;
    r.message = is_read ? "keys that the transaction has read have changed; nothing was written"
                        : "a condition of the transaction is false; nothing was written";
    return r;
}

static void finish_submitted(struct client_op *op, const struct client_reply *reply)
{
    struct flotilla_result r = result_of(op, reply);
    op->done(op->user, &r);
}

struct commit {
    struct client_wait wait;
    struct flotilla_committed result;
    uint32_t conditions;
    struct flotilla_txn *tx;
};

static void finish_commit(struct client_op *op, const struct client_reply *reply)
{
    struct commit *c = op->user;
    struct flotilla_result r = result_of(op, reply);
    uint64_t sum = client_message_u64(reply->body, PB_TXN_RESPONSE_SUM),
             failed = client_message_u64(reply->body, PB_TXN_RESPONSE_FAILED_CHECK) - op->count;
    c->result = (struct flotilla_committed){ .stamp = r.hlc,
                                             .version = r.version,
                                             .sum = (int64_t)(sum >> 1 ^ -(sum & 1)),
                                             .failed_check = failed < c->conditions ? failed : 0 };
    c->tx->place = client_message_u64(reply->body, PB_TXN_RESPONSE_PLACE);
    c->tx->has_turn = client_message_u64(reply->body, PB_TXN_RESPONSE_HAS_TURN) != 0;
    if (r.code == FLOTILLA_CONFLICT && failed >= c->conditions)
        r = (struct flotilla_result){ .code = FLOTILLA_INTERNAL,
                                      .message = "the server names a check that was not sent" };
    client_wait_end(&c->wait, r.code, r.backoff_ms, r.message);
}

/* Sends the transaction, and waits for the result. It needs no request if it has nothing but `trusted_reads` reads: a
 * single read has seen one moment. But only a request ends its turn. */
static int send_and_wait(struct flotilla_txn *tx, uint32_t trusted_reads,
                         struct flotilla_committed *ret, struct flotilla_error *error)
{
    struct commit c = { .result.stamp = tx->f->seen_stamp,
                        .conditions = tx->conditions.count,
                        .tx = tx };
    bool needs_request = tx->write_count + tx->conditions.count > 0 ||
                         tx->reads.count > (tx->has_turn ? 0 : trusted_reads);
    struct client_op *op = needs_request && tx->failure.code == FLOTILLA_OK ? encode(tx) : NULL;
    int rc = tx->failure.code;
    if (op != NULL) {
        op->finish = finish_commit;
        rc = client_op_run(tx->f, op, &c.wait, error);
    } else if (rc != FLOTILLA_OK) {
        client_error(error, rc, "%s", tx->failure.message);
    }
    if (ret != NULL)
        *ret = c.result;
    return rc;
}

int flotilla_txn_commit(struct flotilla_txn *tx, struct flotilla_committed *ret,
                        struct flotilla_error *error)
{
    int rc = client_txn_enter(tx, NULL, error);
    if (rc != FLOTILLA_OK)
        return rc;
    tx->has_ended = true;
    tx->code = send_and_wait(tx, /* trusted_reads */ 1, ret, error);
    return tx->code;
}

int flotilla_txn_submit(struct flotilla_txn *tx, flotilla_done *done, void *user,
                        struct flotilla_error *error)
{
    int rc = client_txn_enter(tx, NULL, error);
    if (rc != FLOTILLA_OK)
        return rc;
    if (tx->failure.code == FLOTILLA_OK &&
        tx->write_count + tx->conditions.count + tx->reads.count == 0)
        return client_error(error, FLOTILLA_INVALID_ARGUMENT, "the transaction is empty");
    struct client_op *op = tx->failure.code == FLOTILLA_OK ? encode(tx) : NULL;
    if (op == NULL)
        return client_error(error, tx->failure.code, "%s", tx->failure.message);
    op->finish = finish_submitted;
    op->done = done;
    op->user = user;
    rc = client_op_submit(tx->f, op, /* timeout_ms */ 0, error);
    tx->has_ended = rc == FLOTILLA_OK;
    return rc;
}

/* ---- Retries ---- */

/* Returns true if the attempt has failed, and its reads no longer hold. Sets `error` if that cannot be found out. */
static bool is_outdated(struct flotilla_txn *tx, struct flotilla_error *error)
{
    struct flotilla_error e = { 0 };
    if (tx->code == FLOTILLA_ABORTED)
        return true;
    if (tx->has_ended && (flotilla_error_class(tx->code) != FLOTILLA_CLASS_FINAL ||
                          tx->code == FLOTILLA_DEADLINE_EXCEEDED || tx->code == FLOTILLA_INTERNAL))
        return false;
    /* The node has refused the commit later than the reads were made, so even a single one must be checked. */
    uint32_t trusted_reads = tx->has_ended ? 0 : 1;
    tx->has_ended = true;
    tx->write_count = tx->conditions.count = 0;
    tx->failure.code = FLOTILLA_OK;
    int rc = send_and_wait(tx, trusted_reads, NULL, &e);
    if (rc != FLOTILLA_OK && rc != FLOTILLA_ABORTED)
        client_error(error, rc, "could not validate the transaction's reads: %s", e.message);
    return rc == FLOTILLA_ABORTED;
}

bool flotilla_txn_retry(struct flotilla_txn *tx, struct flotilla_error *error)
{
    struct flotilla *f = tx->f;
    if (!is_outdated(tx, error))
        return false;
    uint64_t now = client_now(f), due = now;
    if (!tx->has_turn)
        due += client_op_pause(f, tx->retries, RETRY_LEAST_MS, RETRY_MOST_MS, CLIENT_NO_BACKOFF);
    if (tx->retries++ == 0)
        tx->retry_until = now + f->timeout_ms * MS;
    if (due >= tx->retry_until) {
        client_error(error, FLOTILLA_ABORTED,
                     "others have changed the transaction's keys in each of %u attempts; nothing "
                     "was written: read fewer keys, or raise the timeout",
                     tx->retries);
        return false;
    }
    for (; now < due && client_check_interrupt(f, NULL) == FLOTILLA_OK; now = client_now(f))
        flotilla_wait(f, (int)((due - now + MS - 1) / MS));
    client_txn_reset(tx);
    client_error_clear(error);
    return true;
}

/* ---- Transactions on one key ---- */

/* Commits a transaction with one write, and closes it. */
static int commit_one(struct flotilla_txn *tx, uint64_t *version, int64_t *sum,
                      struct flotilla_error *error)
{
    struct flotilla_committed result = { 0 };
    int rc = flotilla_txn_commit(tx, &result, error);
    flotilla_txn_close(tx);
    if (rc == FLOTILLA_OK && version != NULL)
        *version = result.version;
    if (rc == FLOTILLA_OK && sum != NULL)
        *sum = result.sum;
    return rc;
}

int flotilla_ttl(struct flotilla *f, uint32_t ns, struct flotilla_bytes key, uint64_t *ttl_ms,
                 struct flotilla_error *error)
{
    struct flotilla_txn *tx;
    int rc = flotilla_txn_begin(f, ns, &tx, error);
    if (rc != FLOTILLA_OK)
        return rc;
    rc = flotilla_txn_ttl(tx, key, ttl_ms, error);
    flotilla_txn_close(tx);
    return rc;
}

int flotilla_expire(struct flotilla *f, uint32_t ns, struct flotilla_bytes key,
                    const struct flotilla_expiry *expiry, uint64_t *version,
                    struct flotilla_error *error)
{
    struct flotilla_txn *tx;
    int rc = flotilla_txn_begin(f, ns, &tx, error);
    if (rc != FLOTILLA_OK)
        return rc;
    flotilla_txn_expire(tx, key, expiry, NULL);
    return commit_one(tx, version, NULL, error);
}

/* `expected` NULL: in any version. */
static int put_one(struct flotilla *f, uint32_t ns, struct flotilla_bytes key,
                   const uint64_t *expected, struct flotilla_bytes value,
                   const struct flotilla_expiry *expiry, bool keep, uint64_t *version,
                   struct flotilla_error *error)
{
    struct flotilla_txn *tx;
    int rc = flotilla_txn_begin(f, ns, &tx, error);
    if (rc != FLOTILLA_OK)
        return rc;
    if (expected != NULL)
        flotilla_txn_check(tx, key, FLOTILLA_CHECK_VERSION, *expected, value, NULL);
    (keep ? flotilla_txn_put_keeping : flotilla_txn_put)(tx, key, value, expiry, NULL);
    return commit_one(tx, version, NULL, error);
}

int flotilla_put_expiring(struct flotilla *f, uint32_t ns, struct flotilla_bytes key,
                          struct flotilla_bytes value, const struct flotilla_expiry *expiry,
                          uint64_t *version, struct flotilla_error *error)
{
    return put_one(f, ns, key, NULL, value, expiry, /* keep */ false, version, error);
}

int flotilla_put_keeping(struct flotilla *f, uint32_t ns, struct flotilla_bytes key,
                         struct flotilla_bytes value, const struct flotilla_expiry *if_new,
                         uint64_t *version, struct flotilla_error *error)
{
    return put_one(f, ns, key, NULL, value, if_new, /* keep */ true, version, error);
}

int flotilla_cas_put_expiring(struct flotilla *f, uint32_t ns, struct flotilla_bytes key,
                              uint64_t expected, struct flotilla_bytes value,
                              const struct flotilla_expiry *expiry, bool keep, uint64_t *version,
                              struct flotilla_value *current, struct flotilla_error *error)
{
    if (current != NULL)
        *current = (struct flotilla_value){ 0 };
    int rc = put_one(f, ns, key, &expected, value, expiry, keep, version, error);
    if (rc != FLOTILLA_CONFLICT)
        return rc;
    /* `current` must not say "absent" for a key that could not be read */
    if (current != NULL && (rc = flotilla_cas_get(f, ns, key, current, error)) != FLOTILLA_OK)
        return rc;
    return client_error(error, FLOTILLA_CONFLICT,
                        "the key does not have the expected version; nothing was written");
}

int flotilla_increment(struct flotilla *f, uint32_t ns, struct flotilla_bytes key, int64_t delta,
                       int64_t *sum, struct flotilla_error *error)
{
    return flotilla_increment_expiring(f, ns, key, delta, NULL, /* only_if_new */ false, sum,
                                       error);
}

int flotilla_increment_expiring(struct flotilla *f, uint32_t ns, struct flotilla_bytes key,
                                int64_t delta, const struct flotilla_expiry *expiry,
                                bool only_if_new, int64_t *sum, struct flotilla_error *error)
{
    struct flotilla_txn *tx;
    int rc = flotilla_txn_begin(f, ns, &tx, error);
    if (rc != FLOTILLA_OK)
        return rc;
    flotilla_txn_add_expiring(tx, key, delta, expiry, only_if_new, NULL);
    return commit_one(tx, NULL, sum, error);
}
