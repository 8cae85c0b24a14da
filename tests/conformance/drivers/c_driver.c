/* The driver of libflotilla, with its blocking calls (../README.md has the protocol). */
#include <flotilla/procedure.h>
#include <flotilla/txn.h>
#include <flotilla/watch.h>
#include <inttypes.h>
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>

enum { GAVE_UP = -1 }; /* as a code: the step `fail` */

struct driver {
    struct flotilla *db;
    uint32_t ns;
    json_t *objects; /* the addresses of watches and leases, by name */
    /* of the current request */
    json_t *reply, *decoded;
    struct flotilla_error error;
};

/* ---- Fields ---- */

static const char *text(const json_t *r, const char *name)
{
    return json_string_value(json_object_get(r, name));
}

static bool is(const json_t *r, const char *op)
{
    return strcmp(text(r, "op"), op) == 0;
}

/* An absent field is 0. */
static uint64_t number(const json_t *r, const char *name)
{
    return text(r, name) != NULL ? strtoull(text(r, name), NULL, 10)
                                 : (uint64_t)json_integer_value(json_object_get(r, name));
}

static int digit(char c)
{
    return c <= '9' ? c - '0' : c - 'a' + 10;
}

/* The result is valid until the request is answered. */
static struct flotilla_bytes from_hex(struct driver *d, const json_t *hex)
{
    if (hex == NULL)
        return FLOTILLA_NONE;
    size_t len = json_string_length(hex) / 2;
    const char *in = json_string_value(hex);
    char *out = malloc(len + 1);
    for (size_t i = 0; i < len; i++)
        out[i] = (char)(digit(in[2 * i]) << 4 | digit(in[2 * i + 1]));
    json_t *copy = json_stringn_nocheck(out, len);
    free(out);
    json_array_append_new(d->decoded, copy);
    return flotilla_bytes(json_string_value(copy), len);
}

static struct flotilla_bytes bytes(struct driver *d, const json_t *r, const char *name)
{
    return from_hex(d, json_object_get(r, name));
}

static json_t *to_hex(bool found, struct flotilla_bytes b)
{
    if (!found)
        return json_null();
    char *out = malloc(2 * b.len + 1);
    for (size_t i = 0; i < 2 * b.len; i++)
        out[i] = "0123456789abcdef"[((const uint8_t *)b.data)[i / 2] >> (i % 2 ? 0 : 4) & 15];
    json_t *hex = json_stringn_nocheck(out, 2 * b.len);
    free(out);
    return hex;
}

static json_t *row_of(struct flotilla_bytes key, struct flotilla_bytes value)
{
    return json_pack("[oo]", to_hex(true, key), to_hex(true, value));
}

static json_t *set(struct driver *d, const char *name, json_t *value)
{
    json_object_set_new(d->reply, name, value);
    return value;
}

static void set_number(struct driver *d, const char *name, uint64_t value)
{
    set(d, name, json_sprintf("%" PRIu64, value));
}

static struct flotilla_range range_of(struct driver *d, const json_t *r)
{
    return (struct flotilla_range){ .start = bytes(d, r, "start"),
                                    .end = bytes(d, r, "end"),
                                    .limit = number(r, "limit") };
}

static void keep(struct driver *d, const json_t *r, void *object)
{
    json_object_set_new(d->objects, text(r, "name"), json_integer((intptr_t)object));
}

static void *kept(struct driver *d, const json_t *r, const char *field)
{
    return (void *)(intptr_t)json_integer_value(json_object_get(d->objects, text(r, field)));
}

/* ---- Requests. Each leaves its result in d->reply and d->error ---- */

static void do_connect(struct driver *d, const json_t *r)
{
    struct flotilla_options options = { .size = sizeof options,
                                        .endpoint = text(r, "endpoints"),
                                        .timeout_ms = (uint32_t)number(r, "timeout_ms"),
                                        .cluster_id = text(r, "cluster_id"),
                                        .ca_file = text(r, "ca_file"),
                                        .cert_file = text(r, "cert_file"),
                                        .key_file = text(r, "key_file"),
                                        .user = text(r, "user"),
                                        .password = text(r, "password") };
    if (flotilla_open(&options, &d->db, &d->error) != FLOTILLA_OK)
        return;
    flotilla_set_exactly_once(d->db, true);
    flotilla_namespace_find(d->db, text(r, "namespace"), &d->ns, &d->error);
}

static void do_key(struct driver *d, const json_t *r)
{
    struct flotilla_bytes key = bytes(d, r, "key"), value = bytes(d, r, "value");
    struct flotilla_expiry expiry = { .ttl_ms = number(r, "ttl_ms") };
    struct flotilla_value got = { 0 };
    uint64_t expected = number(r, "expected"), version = 0;
    if (text(r, "lease") != NULL)
        expiry = *flotilla_lease_expiry(kept(d, r, "lease"));
    if (is(r, "get"))
        flotilla_get(d->db, d->ns, key, &got, &d->error);
    else if (is(r, "put") && (expiry.ttl_ms != 0 || expiry.lease_version != 0))
        flotilla_put_expiring(d->db, d->ns, key, value, &expiry, NULL, &d->error);
    else if (is(r, "put"))
        flotilla_raw_put(d->db, d->ns, key, value, &d->error);
    else if (is(r, "delete"))
        flotilla_delete(d->db, d->ns, key, &d->error);
    else if (is(r, "cas_get"))
        flotilla_cas_get(d->db, d->ns, key, &got, &d->error);
    else if (is(r, "cas_put"))
        flotilla_cas_put(d->db, d->ns, key, expected, value, &version, &got, &d->error);
    else
        flotilla_cas_delete(d->db, d->ns, key, &expected, &version, &got, &d->error);
    set(d, "value", to_hex(got.found, flotilla_bytes(got.data, got.len)));
    set_number(d, "version", got.version != 0 ? got.version : version);
    flotilla_value_free(&got);
}

static void do_scan(struct driver *d, const json_t *r)
{
    struct flotilla_range range = range_of(d, r);
    struct flotilla_scan *scan;
    bool reverse = json_is_true(json_object_get(r, "reverse"));
    if ((reverse ? flotilla_scan_reverse : flotilla_scan)(d->db, d->ns, &range, &scan, &d->error))
        return;
    json_t *rows = set(d, "rows", json_array());
    for (struct flotilla_row row; flotilla_scan_next(scan, &row, &d->error);)
        json_array_append_new(rows, row_of(row.key, row.value));
    flotilla_scan_close(scan);
}

static void do_batch(struct driver *d, const json_t *r)
{
    struct flotilla_batch *batch = flotilla_batch_new();
    json_t *w, *results = set(d, "results", json_array());
    for (size_t i = 0; (w = json_array_get(json_object_get(r, "writes"), i)) != NULL; i++) {
        struct flotilla_bytes key = bytes(d, w, "key"), value = bytes(d, w, "value");
        if (is(w, "put"))
            flotilla_batch_put(batch, d->ns, key, value);
        else if (is(w, "delete"))
            flotilla_batch_delete(batch, d->ns, key);
        else
            flotilla_batch_cas_put(batch, d->ns, key, number(w, "expected"), value);
    }
    flotilla_batch_commit(d->db, batch, &d->error);
    for (size_t i = 0; i < flotilla_batch_count(batch); i++)
        json_array_append_new(
            results, json_string(flotilla_code_name(flotilla_batch_result(batch, i, NULL))));
    flotilla_batch_free(batch);
}

static void step_get(struct driver *d, struct flotilla_txn *tx, const json_t *step, json_t *reads)
{
    struct flotilla_bytes key = bytes(d, step, "key");
    struct flotilla_item item;
    if (flotilla_txn_get(tx, key, &item, &d->error) != FLOTILLA_OK)
        return;
    json_t *old = to_hex(item.found, item.value);
    json_array_append_new(reads, old);
    if (!is(step, "append"))
        return;
    json_t *sum =
        json_sprintf("%s%s", item.found ? json_string_value(old) : "", text(step, "value"));
    flotilla_txn_put(tx, key, from_hex(d, sum), NULL, &d->error);
    json_decref(sum);
}

static void step_scan(struct driver *d, struct flotilla_txn *tx, const json_t *step, json_t *reads)
{
    struct flotilla_range range = range_of(d, step);
    const struct flotilla_item *items;
    size_t count;
    if (flotilla_txn_scan(tx, &range, false, &items, &count, &d->error) != FLOTILLA_OK)
        return;
    json_t *rows = json_array();
    for (size_t i = 0; i < count; i++)
        json_array_append_new(rows, row_of(items[i].key, items[i].value));
    json_array_append_new(reads, rows);
}

static void do_step(struct driver *d, struct flotilla_txn *tx, const json_t *step, json_t *reads)
{
    struct flotilla_bytes key = bytes(d, step, "key");
    if (is(step, "get") || is(step, "append")) {
        step_get(d, tx, step, reads);
    } else if (is(step, "scan")) {
        step_scan(d, tx, step, reads);
    } else if (is(step, "put")) {
        flotilla_txn_put(tx, key, bytes(d, step, "value"), NULL, &d->error);
    } else if (is(step, "delete")) {
        flotilla_txn_delete(tx, key, &d->error);
    } else if (is(step, "add")) {
        flotilla_txn_add(tx, key, (int64_t)number(step, "delta"), &d->error);
    } else if (is(step, "check_lease")) {
        const struct flotilla_expiry *lease = flotilla_lease_expiry(kept(d, step, "lease"));
        flotilla_txn_check(tx, lease->lease, FLOTILLA_CHECK_VERSION, lease->lease_version,
                           FLOTILLA_NONE, &d->error);
    } else {
        d->error = (struct flotilla_error){ GAVE_UP, 0, "the transaction has given up" };
    }
}

static void do_txn(struct driver *d, const json_t *r)
{
    const json_t *steps = json_object_get(r, "steps");
    struct flotilla_txn *tx;
    if (flotilla_txn_begin(d->db, d->ns, &tx, &d->error) != FLOTILLA_OK)
        return;
    do {
        json_t *reads = set(d, "reads", json_array());
        d->error.code = FLOTILLA_OK;
        for (size_t i = 0; i < json_array_size(steps) && d->error.code == FLOTILLA_OK; i++)
            do_step(d, tx, json_array_get(steps, i), reads);
        if (d->error.code == FLOTILLA_OK)
            flotilla_txn_commit(tx, NULL, &d->error);
    } while (flotilla_txn_retry(tx, &d->error));
    flotilla_txn_close(tx);
}

static void do_call(struct driver *d, const json_t *r)
{
    const json_t *given = json_object_get(r, "arguments");
    struct flotilla_token tokens[8];
    struct flotilla_value arguments = { 0 }, results = { 0 };
    size_t count = 0;
    for (; count < json_array_size(given) && count < sizeof tokens / sizeof *tokens; count++)
        tokens[count] = flotilla_string(from_hex(d, json_array_get(given, count)));
    flotilla_pack(tokens, count, &arguments);
    flotilla_call(d->db, d->ns, text(r, "procedure"), flotilla_bytes(arguments.data, arguments.len),
                  FLOTILLA_NONE, &results, &d->error);
    flotilla_unpack(flotilla_bytes(results.data, results.len), tokens, 1);
    set(d, "result", to_hex(tokens[0].kind == FLOTILLA_STRING, tokens[0].string));
    flotilla_value_free(&arguments);
    flotilla_value_free(&results);
}

static void do_watch(struct driver *d, const json_t *r)
{
    static const char *const kinds[] = { "", "put", "delete", "expire" };
    struct flotilla_range range = range_of(d, r);
    struct flotilla_watch *watch = kept(d, r, "name");
    struct flotilla_event event;
    if (is(r, "watch")) {
        flotilla_watch_open(d->db, d->ns, &range, number(r, "mark"), FLOTILLA_WATCH_PREVIOUS,
                            &watch, &d->error);
        keep(d, r, watch);
    } else if (is(r, "watch_close")) {
        flotilla_watch_close(watch);
    } else if (flotilla_watch_next(watch, -1, &event, &d->error)) {
        set(d, "kind", json_string(kinds[event.kind]));
        set(d, "key", to_hex(true, event.key));
        set(d, "value", to_hex(event.kind == FLOTILLA_EVENT_PUT, event.value));
        set(d, "previous", to_hex(event.has_previous, event.previous));
        set(d, "catch_up", json_boolean(event.catch_up));
        set_number(d, "version", event.version);
        set_number(d, "mark", flotilla_watch_mark(watch));
    }
}

static void do_lease(struct driver *d, const json_t *r)
{
    struct flotilla_lease *lease = kept(d, r, "name");
    uint32_t ttl_ms = (uint32_t)number(r, "ttl_ms");
    int wait_ms = json_is_true(json_object_get(r, "wait")) ? (int)number(r, "timeout_ms") : 0;
    if (is(r, "lease"))
        flotilla_lease_grant(d->db, d->ns, FLOTILLA_NONE, ttl_ms, &lease, &d->error);
    else if (is(r, "lock"))
        flotilla_lock(d->db, d->ns, bytes(d, r, "key"), FLOTILLA_NONE, ttl_ms, wait_ms, &lease,
                      &d->error);
    else if (is(r, "held"))
        set(d, "held", json_boolean(flotilla_lease_left(lease) > 0));
    else
        flotilla_lease_revoke(lease, &d->error);
    keep(d, r, lease);
    if (lease != NULL)
        set_number(d, "token", flotilla_lease_token(lease));
}

static void do_request(struct driver *d, const json_t *r)
{
    if (d->db != NULL)
        flotilla_set_timeout(d->db, (uint32_t)number(r, "timeout_ms"));
    if (is(r, "hello"))
        set(d, "features", json_pack("[s]", "environment"));
    else if (is(r, "connect"))
        do_connect(d, r);
    else if (is(r, "scan"))
        do_scan(d, r);
    else if (is(r, "batch"))
        do_batch(d, r);
    else if (is(r, "txn"))
        do_txn(d, r);
    else if (is(r, "call"))
        do_call(d, r);
    else if (is(r, "watch") || is(r, "watch_next") || is(r, "watch_close"))
        do_watch(d, r);
    else if (is(r, "lease") || is(r, "lock") || is(r, "held") || is(r, "revoke"))
        do_lease(d, r);
    else
        do_key(d, r);
}

static const char *error_name(int code)
{
    if (code == GAVE_UP)
        return "FAILED";
    return flotilla_error_class(code) == FLOTILLA_CLASS_UNDETERMINED ? "UNDETERMINED"
                                                                     : flotilla_code_name(code);
}

int main(void)
{
    struct driver d = { .objects = json_object(), .decoded = json_array() };
    for (json_t *r; (r = json_loadf(stdin, JSON_DISABLE_EOF_CHECK, NULL)) != NULL;) {
        d.reply = json_pack("{sO}", "id", json_object_get(r, "id"));
        d.error.code = FLOTILLA_OK;
        do_request(&d, r);
        if (d.error.code != FLOTILLA_OK) {
            set(&d, "error", json_string(error_name(d.error.code)));
            set(&d, "message", json_string(d.error.message));
        }
        json_dumpf(d.reply, stdout, JSON_COMPACT);
        puts("");
        fflush(stdout);
        json_array_clear(d.decoded);
        json_decref(d.reply);
        json_decref(r);
    }
    exit(0); /* watches and leases end with the process */
}
