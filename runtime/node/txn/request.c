#include "request.h"

#include "base/must.h"
#include "send.h"

/* Returns true, and sets the error, if `have` is above the limit. */
static bool exceeds(struct txn_request *r, const char *name, const char *what, uint64_t have,
                    uint64_t max, struct err *e)
{
    if (have <= max)
        return false;
    r->exceeded.name = name;
    r->exceeded.max = max;
    r->exceeded.have = have;
    err_set(e, ERR_TOO_LARGE, "%llu %s are too many: at most %llu (%s); nothing was done",
            (unsigned long long)have, what, (unsigned long long)max, name);
    return true;
}

static bool exceeds_key(struct txn_request *r, ProtobufCBinaryData key, struct err *e)
{
    return exceeds(r, "key_max", "bytes in a key", key.len, COMMAND_KEY_MAX, e);
}

static bool exceeds_value(struct txn_request *r, ProtobufCBinaryData value, struct err *e)
{
    return exceeds(r, "txn_value_max", "bytes in a value", value.len, TXN_VALUE_MAX, e);
}

static err_t invalid(struct err *e, const char *why)
{
    return err_set(e, ERR_INVALID_ARGUMENT, "%s", why);
}

static err_t add_check(struct txn_request *r, uint32_t index, struct err *e)
{
    const PbTxnCheck *c = r->message->checks[index];
    if (c->kind < TXN_CHECK_VERSION || c->kind > TXN_CHECK_EXPIRY || c->kind == TXN_CHECK_TIMER ||
        c->base.n_unknown_fields > 0)
        return invalid(e,
                       "a check has an unknown kind or field: is the client newer than the node?");
    if (exceeds_key(r, c->key, e) || exceeds_key(r, c->end_key, e) || exceeds_value(r, c->value, e))
        return ERR_TOO_LARGE;
    if (c->kind == TXN_CHECK_RANGE) {
        r->has_ranges = true;
        return c->end_key.len > 0 && bytes_compare(from_pb(c->key), from_pb(c->end_key)) > 0
                   ? invalid(e, "a range ends before it starts: swap the keys")
                   : ERR_OK;
    }
    /* Decided here and not in apply, where replicas of earlier releases would get another result. */
    bool means_absent = c->kind == TXN_CHECK_VERSION && c->version == 0;
    struct txn_op *op = &r->ops[r->count++];
    *op = (struct txn_op){ .key = from_pb(c->key),
                           .index = index,
                           .check = means_absent ? TXN_CHECK_ABSENT : c->kind,
                           .number = c->version,
                           .expected = from_pb(c->value) };
    if (c->kind == TXN_CHECK_UNCHANGED) {
        op->number = c->read_stamp;
        op->expected = c->version == TXN_STAMP_OF_READ ? TXN_SEEN_BY_READ : BYTES("");
    }
    return ERR_OK;
}

/* Returns what is wrong with a write; NULL: nothing. */
static const char *fault_of(const PbTxnWrite *w)
{
    bool has_ttl = w->expiry_case == FLOTILLA__TXN__TXN_WRITE__EXPIRY_TTL_MS,
         has_lease = w->lease_key.len > 0;
    if (w->kind < TXN_WRITE_PUT || w->kind > TXN_WRITE_EXPIRE || w->kind == TXN_WRITE_KEEP ||
        w->base.n_unknown_fields > 0)
        return "a write has an unknown kind or field: is the client newer than the node?";
    if ((has_ttl || w->kind == TXN_WRITE_TOUCH) && w->ttl_ms == 0)
        return "the time to live is zero: give at least 1 ms, or delete the key";
    if (has_lease != (w->lease_version != 0))
        return "a lease needs both its key and its version";
    if (has_lease && has_ttl)
        return "a key has either a time to live or a lease: leave one out";
    if (has_lease && bytes_equal(from_pb(w->key), from_pb(w->lease_key)))
        return "a key cannot be its own lease: give it a time to live";
    if (w->kind == TXN_WRITE_DELETE && (has_lease || has_ttl))
        return "a delete has neither a time to live nor a lease: leave them out";
    if ((w->kind != TXN_WRITE_PUT && w->value.len > 0) ||
        (w->kind != TXN_WRITE_ADD && w->delta != 0))
        return "only a put has a value, and only an add has a delta";
    if (w->keep_expiry && w->kind != TXN_WRITE_PUT && w->kind != TXN_WRITE_ADD)
        return "only a put and an add can keep the key's expiry";
    return NULL;
}

static err_t add_write(struct txn_request *r, uint32_t index, struct err *e)
{
    const PbTxnWrite *w = r->message->writes[index];
    const char *fault = fault_of(w);
    if (fault != NULL)
        return invalid(e, fault);
    if (exceeds_key(r, w->key, e) || exceeds_key(r, w->lease_key, e) ||
        exceeds_value(r, w->value, e) ||
        exceeds(r, "ttl_ms_max", "ms to live", w->ttl_ms, TXN_TTL_MS_MAX, e))
        return ERR_TOO_LARGE;
    r->has_add = r->has_add || w->kind == TXN_WRITE_ADD;
    r->has_ttl = r->has_ttl || w->ttl_ms != 0;
    r->ops[r->count++] = (struct txn_op){ .key = from_pb(w->key),
                                          .index = index,
                                          .write = w->kind,
                                          .value = from_pb(w->value),
                                          .delta = w->delta,
                                          .ttl_ms = w->ttl_ms,
                                          .keeps_expiry = w->keep_expiry,
                                          .lease = { from_pb(w->lease_key), w->lease_version } };
    return ERR_OK;
}

/* Adds a check for each different lease. */
static err_t add_leases(struct txn_request *r, struct err *e)
{
    const uint32_t first = r->count;
    for (const struct txn_op *w = r->ops; w < r->ops + first && r->count - first <= TXN_LEASES_MAX;
         w++) {
        bool is_new = w->lease.key.len > 0;
        for (uint32_t i = first; i < r->count && is_new; i++)
            is_new =
                r->ops[i].number != w->lease.version || !bytes_equal(r->ops[i].key, w->lease.key);
        if (is_new)
            r->ops[r->count++] = (struct txn_op){ .key = w->lease.key,
                                                  .index = txn_lease_index(r->message) + w->index,
                                                  .check = TXN_CHECK_VERSION,
                                                  .number = w->lease.version };
    }
    return exceeds(r, "txn_leases_max", "leases in a transaction", r->count - first, TXN_LEASES_MAX,
                   e)
               ? ERR_TOO_LARGE
               : ERR_OK;
}

/* Sorts the ops, checks their keys, and finds the primary. */
static err_t order_keys(struct txn_request *r, struct err *e)
{
    size_t bytes = 0, largest = 0;
    txn_ops_sort(r->ops, r->count);
    if (r->count > 0 && r->ops[0].key.len == 0)
        return invalid(e, "a key is empty: only the start of a range may be");
    for (const struct txn_op *op = r->ops; op < r->ops + r->count; op++) {
        if (op->write == 0)
            continue;
        if (bytes == 0)
            r->primary = op->key;
        else if (bytes_equal(op->key, op[-1].key))
            return invalid(e, "the transaction writes a key twice: keep only the last write");
        bytes += op->key.len;
        largest = op->value.len > largest ? op->value.len : largest;
    }
    if (bytes == 0)
        r->primary = from_pb(r->message->checks[0]->key);
    return exceeds(r, "txn_key_bytes_max", "bytes in the written keys and the largest value",
                   bytes + r->message->n_writes * TXN_KEY_OVERHEAD + largest, TXN_KEY_BYTES_MAX, e)
               ? ERR_TOO_LARGE
               : ERR_OK;
}

/* A renewal touches the key of its lease, and may check who holds that. */
static enum write_class class_of(const struct txn_request *r, size_t bytes)
{
    enum { RENEWAL_CHECKS_MAX = 2, RENEWAL_BYTES_MAX = 16 << 10 };
    const PbTxnRequest *q = r->message;
    bool renews = q->n_writes == 1 && q->writes[0]->kind == TXN_WRITE_TOUCH && !r->has_ranges &&
                  q->n_checks <= RENEWAL_CHECKS_MAX && bytes <= RENEWAL_BYTES_MAX;
    return renews ? WRITE_RENEWS : txn_ops_class(r->ops, r->count);
}

err_t txn_request_decode(struct bytes in, struct arena *arena, struct txn_request *r, struct err *e)
{
    *r = (struct txn_request){ 0 };
    if (exceeds(r, "txn_bytes_max", "bytes in a transaction", in.len, TXN_BYTES_MAX, e))
        return ERR_TOO_LARGE;
    PbTxnRequest *q = PB_DECODE_REQUEST(TxnRequest, in, arena, e);
    if (q == NULL)
        return e->code;
    if (exceeds(r, "txn_checks_max", "checks in a transaction", q->n_checks, TXN_CHECKS_MAX, e) ||
        exceeds(r, "txn_writes_max", "writes in a transaction", q->n_writes, TXN_WRITES_MAX, e))
        return ERR_TOO_LARGE;
    if (q->base.n_unknown_fields > 0)
        return invalid(e,
                       "the transaction has an unknown field: is the client newer than the node?");
    if (q->n_checks + q->n_writes == 0)
        return invalid(e, "the transaction is empty: give at least one check or write");
    if (q->context == NULL)
        q->context = PB_NEW(arena, Context);
    PbContext *c = q->context;
    if ((c->client_id == 0) != (c->seq == 0) || c->answered > c->seq)
        return invalid(
            e, "an exactly-once write needs a client_id, and a seq that is not below answered");
    if (q->n_writes == 0) /* repeating it is harmless */
        c->client_id = c->seq = c->answered = 0;
    r->message = q;
    size_t leases = q->n_writes <= TXN_LEASES_MAX ? q->n_writes : TXN_LEASES_MAX + 1;
    r->ops = must_have(arena_alloc(arena, (q->n_checks + q->n_writes + leases) * sizeof *r->ops));
    err_t rc = ERR_OK;
    for (uint32_t i = 0; i < q->n_writes && rc == ERR_OK; i++)
        rc = add_write(r, i, e);
    if (rc == ERR_OK)
        rc = add_leases(r, e);
    for (uint32_t i = 0; i < q->n_checks && rc == ERR_OK; i++)
        rc = add_check(r, i, e);
    if (rc != ERR_OK)
        return rc;
    r->write_class = class_of(r, in.len);
    return order_keys(r, e);
}

enum write_class txn_request_class(struct bytes in)
{
    struct arena arena;
    struct txn_request r;
    arena_init(&arena, PB_ARENA_BYTES_MAX, NULL, 0);
    err_t rc = txn_request_decode(in, &arena, &r, &(struct err){ 0 });
    arena_free(&arena);
    return rc == ERR_OK ? r.write_class : WRITE_GROWS;
}
