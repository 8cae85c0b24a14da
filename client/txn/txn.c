/* The writes and conditions that a transaction keeps until its commit. */
#include "txn/txn_int.h"

#include <inttypes.h>
#include <stdckdint.h>
#include <stdio.h>

#include "base/array.h"
#include "base/decimal.h"

enum { MEMORY_BYTES_MAX = 64 << 20 };

int flotilla_txn_begin(struct flotilla *f, uint32_t ns, struct flotilla_txn **ret,
                       struct flotilla_error *error)
{
    client_error_clear(error);
    struct flotilla_txn *tx = malloc(sizeof *tx);
    if (tx == NULL)
        return client_error(error, FLOTILLA_RESOURCE_EXHAUSTED, "no memory for a transaction");
    *tx = (struct flotilla_txn){ .f = f, .ns = ns };
    arena_init(&tx->arena, MEMORY_BYTES_MAX, NULL, 0);
    map_init(&tx->rows, client_now(tx->f));
    *ret = tx;
    return FLOTILLA_OK;
}

void client_txn_reset(struct flotilla_txn *tx)
{
    arena_reset(&tx->arena);
    map_clear(&tx->rows);
    tx->reads.count = tx->conditions.count = tx->write_count = 0;
    tx->failure.code = tx->code = FLOTILLA_OK;
    tx->has_ended = false;
}

void flotilla_txn_close(struct flotilla_txn *tx)
{
    if (tx == NULL)
        return;
    arena_free(&tx->arena);
    map_free(&tx->rows);
    free(tx->reads.items);
    free(tx->conditions.items);
    free(tx->writes);
    free(tx);
}

int client_txn_enter(const struct flotilla_txn *tx, const struct flotilla_bytes *key,
                     struct flotilla_error *error)
{
    client_error_clear(error);
    if (tx->has_ended)
        return client_error(error, FLOTILLA_FAILED_PRECONDITION,
                            "the transaction has ended with its commit: begin another one");
    if (key != NULL && key->len == 0)
        return client_error(error, FLOTILLA_INVALID_ARGUMENT, "the key is empty");
    if (key != NULL && key->len > CLIENT_KEY_MAX)
        return client_error(error, FLOTILLA_TOO_LARGE, "the key has %zu bytes, the limit is %d",
                            key->len, CLIENT_KEY_MAX);
    return FLOTILLA_OK;
}

bool client_txn_keep(struct flotilla_txn *tx, struct bytes *b)
{
    if (b->len == 0)
        return true;
    tx->is_full = tx->arena.used + b->len >= MEMORY_BYTES_MAX;
    uint8_t *copy = arena_alloc(&tx->arena, b->len + 1);
    if (copy == NULL)
        return false;
    memcpy(copy, b->data, b->len);
    copy[b->len] = '\0';
    b->data = copy;
    return true;
}

int client_txn_no_memory(const struct flotilla_txn *tx, struct flotilla_error *error)
{
    if (!tx->is_full)
        return client_error(error, FLOTILLA_RESOURCE_EXHAUSTED, "no memory for a transaction");
    return client_error(error, FLOTILLA_TOO_LARGE,
                        "a transaction holds at most %d MiB: give its scans a limit",
                        MEMORY_BYTES_MAX >> 20);
}

/* Ends a write or a check with the result `e`. The first error also fails the commit. */
static int remember(struct flotilla_txn *tx, const struct flotilla_error *e,
                    struct flotilla_error *error)
{
    if (e->code != FLOTILLA_OK && tx->failure.code == FLOTILLA_OK)
        tx->failure = *e;
    if (error != NULL)
        *error = *e;
    return e->code;
}

static int check_value(struct bytes value, struct flotilla_error *error)
{
    if (value.len <= TXN_VALUE_MAX)
        return FLOTILLA_OK;
    return client_error(error, FLOTILLA_TOO_LARGE, "the value has %zu bytes, the limit is %d",
                        value.len, TXN_VALUE_MAX);
}

/* ---- Checks ---- */

int client_txn_add_check(struct flotilla_txn *tx, struct client_txn_checks *to,
                         struct client_txn_check check, struct flotilla_error *error)
{
    if (tx->reads.count + tx->conditions.count == TXN_CHECKS_MAX)
        return client_error(error, FLOTILLA_TOO_LARGE,
                            "a transaction has at most %d gets, conditions and pages of scans: "
                            "read neighbouring keys with one scan",
                            TXN_CHECKS_MAX);
    if (!client_txn_keep(tx, &check.key) || !client_txn_keep(tx, &check.value) ||
        !client_txn_keep(tx, &check.end) || !array_reserve(to->items, to->cap, to->count, 1))
        return client_txn_no_memory(tx, error);
    to->items[to->count++] = check;
    return FLOTILLA_OK;
}

int flotilla_txn_check(struct flotilla_txn *tx, struct flotilla_bytes key,
                       enum flotilla_check check, uint64_t version, struct flotilla_bytes value,
                       struct flotilla_error *error)
{
    struct flotilla_error e;
    struct client_txn_check c = {
        .kind = (enum txn_check_kind)(TXN_CHECK_VERSION + (unsigned)check), /* in the same order */
        .key = client_bytes(key),
        .version = check == FLOTILLA_CHECK_VERSION ? version : 0,
        .value = check == FLOTILLA_CHECK_VALUE ? client_bytes(value) : BYTES(""),
    };
    if ((unsigned)check > FLOTILLA_CHECK_VALUE)
        client_error(&e, FLOTILLA_INVALID_ARGUMENT, "there is no check %d", (int)check);
    else if (client_txn_enter(tx, &key, &e) == FLOTILLA_OK &&
             check_value(c.value, &e) == FLOTILLA_OK)
        client_txn_add_check(tx, &tx->conditions, c, &e);
    return remember(tx, &e, error);
}

/* ---- Writes ---- */

uint32_t client_txn_writes_before(const struct flotilla_txn *tx, struct bytes key)
{
    return (uint32_t)array_search(i, tx->write_count, bytes_compare(tx->writes[i].key, key) < 0);
}

struct client_txn_write *client_txn_write_to(const struct flotilla_txn *tx, struct bytes key)
{
    uint32_t i = client_txn_writes_before(tx, key);
    return i < tx->write_count && bytes_equal(tx->writes[i].key, key) ? &tx->writes[i] : NULL;
}

static int add_checked(int64_t *sum, int64_t delta, struct flotilla_error *error)
{
    if (ckd_add(sum, *sum, delta))
        return client_error(error, FLOTILLA_OVERFLOW, "the sum does not fit into 64 bits");
    return FLOTILLA_OK;
}

int client_txn_sum(struct flotilla_txn *tx, struct bytes *value, int64_t delta,
                   struct flotilla_error *error)
{
    char text[UNITS_TEXT_MAX];
    int64_t sum;
    if (!decimal_parse(*value, &sum))
        return client_error(error, FLOTILLA_NOT_A_NUMBER,
                            "cannot add to a value that is no decimal number of 64 bits");
    int rc = add_checked(&sum, delta, error);
    if (rc != FLOTILLA_OK)
        return rc;
    struct bytes result = bytes_from(text, (size_t)snprintf(text, sizeof text, "%" PRId64, sum));
    if (!client_txn_keep(tx, &result))
        return client_txn_no_memory(tx, error);
    *value = result;
    return FLOTILLA_OK;
}

/* Makes `old` one write that has its effect and then that of `w`. */
static int combine(struct flotilla_txn *tx, struct client_txn_write *old,
                   const struct client_txn_write *w, struct flotilla_error *error)
{
    if ((old->kind == TXN_WRITE_TOUCH) != (w->kind == TXN_WRITE_TOUCH))
        return client_error(error, FLOTILLA_INVALID_ARGUMENT,
                            "a transaction cannot both touch and write a key: put it with a time "
                            "to live");
    bool was_deleted = old->kind == TXN_WRITE_DELETE;
    if (was_deleted && w->kind == TXN_WRITE_EXPIRE)
        return client_error(error, FLOTILLA_NOT_FOUND,
                            "the transaction has deleted the key whose expiry was to be changed");
    struct client_txn_write both = w->keeps_expiry && !was_deleted ? *old : *w;
    const struct client_txn_write *content = w->kind == TXN_WRITE_EXPIRE ? old : w;
    both.keeps_expiry = w->keeps_expiry && old->keeps_expiry;
    both.kind = content->kind;
    both.value = content->value;
    both.delta = content->delta;
    if (w->kind == TXN_WRITE_TOUCH && old->ttl_ms > w->ttl_ms) /* a touch never shortens */
        both.ttl_ms = old->ttl_ms;
    int rc = FLOTILLA_OK;
    if (w->kind == TXN_WRITE_ADD && (was_deleted || old->kind == TXN_WRITE_PUT)) {
        both.kind = TXN_WRITE_PUT;
        both.value = was_deleted ? BYTES("0") : old->value;
        both.delta = 0;
        rc = client_txn_sum(tx, &both.value, w->delta, error);
    } else if (w->kind == TXN_WRITE_ADD) {
        rc = add_checked(&both.delta, old->delta, error);
    }
    if (both.kind == TXN_WRITE_ADD && !both.keeps_expiry && !client_txn_has_expiry(&both))
        return client_error(error, FLOTILLA_INVALID_ARGUMENT,
                            "a transaction cannot both add to a key and remove its expiry: get "
                            "the key, and put the sum");
    if (rc == FLOTILLA_OK)
        *old = both;
    return rc;
}

static int keep_write(struct flotilla_txn *tx, struct client_txn_write *w,
                      struct flotilla_error *error)
{
    if (!client_txn_keep(tx, &w->key) || !client_txn_keep(tx, &w->value) ||
        !client_txn_keep(tx, &w->lease) ||
        !array_reserve(tx->writes, tx->write_cap, tx->write_count, 1))
        return client_txn_no_memory(tx, error);
    struct client_txn_write *old = client_txn_write_to(tx, w->key);
    if (old != NULL)
        return combine(tx, old, w, error);
    if (tx->write_count == TXN_WRITES_MAX)
        return client_error(error, FLOTILLA_TOO_LARGE,
                            "a transaction writes at most %d keys: divide it", TXN_WRITES_MAX);
    uint32_t i = client_txn_writes_before(tx, w->key);
    memmove(&tx->writes[i + 1], &tx->writes[i], (tx->write_count++ - i) * sizeof *w);
    tx->writes[i] = *w;
    return FLOTILLA_OK;
}

static int add_write(struct flotilla_txn *tx, struct flotilla_bytes key, struct client_txn_write w,
                     const struct flotilla_expiry *expiry, struct flotilla_error *error)
{
    struct flotilla_error e;
    w.key = client_bytes(key);
    if (expiry != NULL) {
        w.ttl_ms = expiry->ttl_ms;
        w.lease = client_bytes(expiry->lease);
        w.lease_version = expiry->lease_version;
    }
    if (expiry != NULL && !client_txn_has_expiry(&w))
        client_error(&e, FLOTILLA_INVALID_ARGUMENT,
                     "the time to live is 0: give at least 1 ms, or no expiry");
    else if (client_txn_enter(tx, &key, &e) == FLOTILLA_OK &&
             check_value(w.value, &e) == FLOTILLA_OK)
        keep_write(tx, &w, &e);
    return remember(tx, &e, error);
}

int flotilla_txn_put(struct flotilla_txn *tx, struct flotilla_bytes key,
                     struct flotilla_bytes value, const struct flotilla_expiry *expiry,
                     struct flotilla_error *error)
{
    struct client_txn_write w = { .kind = TXN_WRITE_PUT, .value = client_bytes(value) };
    return add_write(tx, key, w, expiry, error);
}

int flotilla_txn_put_keeping(struct flotilla_txn *tx, struct flotilla_bytes key,
                             struct flotilla_bytes value, const struct flotilla_expiry *if_new,
                             struct flotilla_error *error)
{
    struct client_txn_write w = { .kind = TXN_WRITE_PUT,
                                  .value = client_bytes(value),
                                  .keeps_expiry = true };
    return add_write(tx, key, w, if_new, error);
}

int flotilla_txn_delete(struct flotilla_txn *tx, struct flotilla_bytes key,
                        struct flotilla_error *error)
{
    return add_write(tx, key, (struct client_txn_write){ .kind = TXN_WRITE_DELETE }, NULL, error);
}

int flotilla_txn_add(struct flotilla_txn *tx, struct flotilla_bytes key, int64_t delta,
                     struct flotilla_error *error)
{
    return flotilla_txn_add_expiring(tx, key, delta, NULL, /* only_if_new */ false, error);
}

int flotilla_txn_add_expiring(struct flotilla_txn *tx, struct flotilla_bytes key, int64_t delta,
                              const struct flotilla_expiry *expiry, bool only_if_new,
                              struct flotilla_error *error)
{
    struct client_txn_write w = { .kind = TXN_WRITE_ADD,
                                  .delta = delta,
                                  .keeps_expiry = only_if_new || expiry == NULL };
    return add_write(tx, key, w, expiry, error);
}

int flotilla_txn_expire(struct flotilla_txn *tx, struct flotilla_bytes key,
                        const struct flotilla_expiry *expiry, struct flotilla_error *error)
{
    return add_write(tx, key, (struct client_txn_write){ .kind = TXN_WRITE_EXPIRE }, expiry, error);
}

int flotilla_txn_touch(struct flotilla_txn *tx, struct flotilla_bytes key, uint64_t ttl_ms,
                       struct flotilla_error *error)
{
    struct client_txn_write w = { .kind = TXN_WRITE_TOUCH };
    return add_write(tx, key, w, &(struct flotilla_expiry){ .ttl_ms = ttl_ms }, error);
}
