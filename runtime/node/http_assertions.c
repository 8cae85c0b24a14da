#include "http_assertions.h"

#include <stdio.h>
#include <stdlib.h>

#include "assert/assertion_json.h"
#include "base/codec.h"
#include "base/hex.h"
#include "base/pb.h"
#include "base/units.h"
#include "net/status.h"

enum { CREATED = 201, MULTI_STATUS = 207, FORBIDDEN = 403, NOT_FOUND = 404 };

/* ---- Errors ------------------------------------------------------------------------------- */

/* Returns the HTTP status for an error. */
static unsigned http_status_of(err_t rc)
{
    switch (rc) {
    case ERR_OK:
        return 200;
    case ERR_INVALID_ARGUMENT:
    case ERR_HLC_REFUSED:
        return 400;
    case ERR_PERMISSION_DENIED:
        return FORBIDDEN;
    case ERR_NOT_FOUND:
        return NOT_FOUND;
    case ERR_MODE_MISMATCH:
    case ERR_FAILED_PRECONDITION:
        return 409;
    case ERR_TOO_LARGE:
        return 413;
    case ERR_INTERNAL:
    case ERR_CORRUPTION:
        return 500;
    default:
        return 503; /* the client may try again later */
    }
}

/* Replaces the content of `out` by JSON. Returns `code`, or 500 on an error. */
static unsigned put_json(const struct value *v, unsigned code, struct buf *out)
{
    buf_clear(out);
    if (value_to_json(v, /* pretty */ false, out) != ERR_OK ||
        buf_append(out, BYTES("\n")) != ERR_OK)
        return 500;
    return code;
}

static void put_error(struct value *map, const char *name, const char *message)
{
    value_put_text(value_set(map, "error"), name);
    value_put_text(value_set(map, "message"), message);
}

unsigned http_assertions_error(err_t rc, const char *name, const char *message, struct buf *out)
{
    struct value *map = value_new(VALUE_MAP);
    put_error(map, name, message);
    unsigned code = put_json(map, http_status_of(rc), out);
    value_free(map);
    return code;
}

static unsigned fault_response(enum assertion_fault f, const char *message, struct buf *out)
{
    return http_assertions_error(assertion_fault_code(f), assertion_fault_name(f), message, out);
}

/* ---- Requests ----------------------------------------------------------------------------- */

enum assertion_fault http_assertions_add_records(struct bytes json, struct buf *message,
                                                 struct err *e)
{
    struct value *parsed = NULL;
    struct buf record = { 0 };
    enum assertion_fault f = assertion_json_parse(json, &parsed, e);
    bool is_list = f == ASSERTION_NONE && parsed->kind == VALUE_LIST;
    size_t count = f != ASSERTION_NONE ? 0 : is_list ? parsed->count : 1;
    for (size_t i = 0; i < count && f == ASSERTION_NONE; i++) {
        buf_clear(&record);
        f = assertion_json_read(is_list ? &parsed->items[i] : parsed, &record, e);
        if (f == ASSERTION_NONE)
            pb_append_item(message, 3, buf_bytes(&record));
        else if (is_list)
            err_wrap(e, e->code, "nothing was stored because of assertion %zu of the list", i);
    }
    buf_free(&record);
    value_free(parsed);
    return f;
}

/* Makes an AppendAssertionRequest. Returns 0, or the HTTP status of the error in `out`. */
static unsigned make_append(struct http_request *r, struct bytes body, struct buf *out)
{
    struct err e = { 0 };
    size_t at = 0;
    while (at < body.len && strchr(" \t\r\n", body.data[at]) != NULL)
        at++;
    r->is_list = at < body.len && body.data[at] == '[';
    enum assertion_fault f = http_assertions_add_records(body, out, &e);
    return f == ASSERTION_NONE ? 0 : fault_response(f, e.msg, out);
}

/* Reads the URL's argument `name` into `ret`, if there is one. Returns false if it is not a number. */
static bool read_number(const struct value *arguments, const char *name, uint64_t *ret)
{
    const struct value *v = value_get(arguments, name);
    return v == NULL || units_decimal(buf_bytes(&v->bytes), ret);
}

/* Appends the URL's argument `name`, if there is one, as a field. Returns false if it is empty: an empty field would
 * select every subject or predicate. */
static bool append_text(const struct value *arguments, const char *name, uint32_t field,
                        struct buf *out)
{
    struct bytes text = value_get_bytes(arguments, name, (struct bytes){ 0 });
    pb_append_bytes(out, field, text);
    return text.len > 0 || value_get(arguments, name) == NULL;
}

/* Returns true if all arguments of the request are valid for it, and none is repeated. Without this check a misspelt
 * argument would be ignored, and the client would get other assertions than it wanted. */
static bool has_known_arguments(const struct http_request *r)
{
    static const char *const names[] = { "namespace", "subject", "predicate", "order",
                                         "limit",     "at",      "after" };
    /* a POST, and a GET of one id, allow only names[0], "namespace" */
    size_t allowed_count = r->post || r->path[0] != 0 ? 1 : sizeof names / sizeof *names;
    for (size_t i = 0; i < r->arguments->count; i++) {
        /* A repeated argument is nil, not VALUE_BYTES. Its search starts at the end of `names`, so it fails. */
        size_t at = r->arguments->items[i].kind == VALUE_BYTES ? 0 : allowed_count;
        while (at < allowed_count &&
               !bytes_equal(buf_bytes(&r->arguments->keys[i]), BYTES(names[at])))
            at++;
        if (at == allowed_count)
            return false;
    }
    return true;
}

/* Makes a QueryAssertionsRequest (assertions/query.c has its fields). Returns 0, or the HTTP status of the error in
 * `out`. */
static unsigned make_query(const struct http_request *r, struct buf *out)
{
    const struct bytes none = { 0 };
    struct bytes order = value_get_bytes(r->arguments, "order", none);
    struct buf after = { 0 };
    uint64_t limit = 0, at = 0;
    bool good = has_known_arguments(r) &&
                hex_decode(value_get_bytes(r->arguments, "after", none), &after) == ERR_OK &&
                read_number(r->arguments, "limit", &limit) &&
                read_number(r->arguments, "at", &at) &&
                append_text(r->arguments, "subject", 4, out) &&
                append_text(r->arguments, "predicate", 5, out);
    pb_append_u64(out, 6, bytes_equal(order, BYTES("oldest")));
    good = good && (order.len == 0 || bytes_equal(order, BYTES("oldest")) ||
                    bytes_equal(order, BYTES("newest")));
    pb_append_u64(out, 7, limit);
    if (value_get(r->arguments, "at") != NULL)
        pb_append_u64(out, 8, assertion_query_from(at));
    pb_append_bytes(out, 9, buf_bytes(&after));
    buf_free(&after);
    if (good)
        return 0;
    return http_assertions_error(
        ERR_INVALID_ARGUMENT, "INVALID_ARGUMENT",
        "arguments are namespace, subject and predicate (not empty), order (newest, oldest), limit "
        "and at (numbers), and after (the `next` value of the previous page), each once",
        out);
}

unsigned http_assertions_make_request(struct http_request *r, struct bytes body, struct buf *out)
{
    struct assertion_id id;
    /* r->path is empty, or "/" followed by the id of one assertion */
    if ((r->post || r->path[0] != 0) && !has_known_arguments(r))
        return http_assertions_error(ERR_INVALID_ARGUMENT, "INVALID_ARGUMENT",
                                     "the only argument of this request is namespace", out);
    if (r->post) /* http.c refuses a POST with an id */
        return make_append(r, body, out);
    if (r->path[0] == 0)
        return make_query(r, out);
    if (!assertion_id_parse(BYTES(r->path + 1), &id))
        return http_assertions_error(ERR_INVALID_ARGUMENT, "UNKNOWN_ID",
                                     "an id is 66 hexadecimal digits that begin with 01", out);
    pb_append_item(out, 3, bytes_from(id.bytes, sizeof id.bytes)); /* QueryAssertionsRequest.ids */
    return 0;
}

/* ---- Answers ------------------------------------------------------------------------------ */

/* Reads the Status of a response: returns its code, and writes its message to `message`. */
static err_t read_status(struct bytes in, char message[400])
{
    struct net_status status = net_status_of(in);
    snprintf(message, 400, "%.*s", (int)(status.message.len < 399 ? status.message.len : 399),
             (const char *)status.message.data);
    return status.code;
}

unsigned http_assertions_put_result(struct bytes in, struct value *map)
{
    char message[400], id[ASSERTION_ID_TEXT];
    struct assertion_id binary_id;
    struct pb_field f;
    uint64_t numbers[7] = { 0 }; /* by field number: stamp 3, shard 4, duplicate 5, fault 6 */
    err_t rc = read_status(in, message);
    value_put_map(map);
    while (pb_next(&in, &f)) {
        if (f.number == 2 && assertion_id_read(f.bytes, &binary_id)) {
            assertion_id_print(&binary_id, id);
            value_put_text(value_set(map, "id"), id);
        }
        if (f.number < 7)
            numbers[f.number] = f.value;
    }
    if (rc != ERR_OK) {
        put_error(map, numbers[6] != 0 ? assertion_fault_name((unsigned)numbers[6]) : err_name(rc),
                  message);
        return http_status_of(rc);
    }
    value_put_u64(value_set(map, "stamp"), numbers[3]);
    value_put_u64(value_set(map, "shard"), numbers[4]);
    value_put_bool(value_set(map, "duplicate"), numbers[5] != 0);
    return numbers[5] != 0 ? 200 : CREATED;
}

/* Converts an AppendAssertionResponse, and returns the HTTP status. For a single assertion that is the status of its
 * result. For a list it is 207 if at least one was refused, else 201 if at least one is new, else 200. */
static unsigned answer_append(const struct http_request *r, struct bytes in, struct buf *out)
{
    struct value *list = value_new(VALUE_LIST);
    struct pb_field f;
    unsigned code = 0;
    while (pb_next(&in, &f)) {
        if (f.number != 2 || f.type != PB_BYTES)
            continue;
        unsigned result = http_assertions_put_result(f.bytes, value_add(list));
        /* misses the case that only the first assertion was refused, which is handled after the loop */
        bool any_refused = result >= 300 || code == MULTI_STATUS;
        if (list->count == 1)
            code = result;
        else if (any_refused)
            code = MULTI_STATUS;
        else if (result > code) /* CREATED: at least one is new */
            code = result;
    }
    if (r->is_list && code >= 300) /* also if only the first was refused */
        code = MULTI_STATUS;
    code = put_json(!r->is_list && list->count == 1 ? &list->items[0] : list, code, out);
    value_free(list);
    return code;
}

void http_assertions_put_found(struct bytes in, struct value *map)
{
    struct bytes record = { 0 };
    struct assertion a;
    struct pb_field f;
    uint64_t stamp = 0, shard = 0;
    while (pb_next(&in, &f)) {
        if (f.number == 1 && f.type == PB_BYTES)
            record = f.bytes;
        stamp = f.number == 2 ? f.value : stamp;
        shard = f.number == 3 ? f.value : shard;
    }
    value_put_map(map);
    if (assertion_decode(record, &a) != ASSERTION_NONE)
        return;
    assertion_json_write(&a, map);
    value_put_u64(value_set(map, "stamp"), stamp);
    value_put_u64(value_set(map, "shard"), shard);
}

/* Converts the assertions of a QueryAssertionsResponse to a list, until their JSON has `json_max` bytes. Returns false
 * if some are left out. */
static bool put_assertions(struct bytes in, size_t json_max, struct value *list)
{
    struct buf json = { 0 };
    struct pb_field f;
    size_t json_len = 0;
    bool has_all = true;
    value_put_list(list);
    while (has_all && pb_next(&in, &f)) {
        if (f.number != 2 || f.type != PB_BYTES)
            continue;
        has_all = json_len < json_max;
        if (has_all) {
            struct value *found = value_add(list);
            http_assertions_put_found(f.bytes, found);
            put_json(found, 200, &json); /* only to measure it */
            json_len += json.len;
        }
    }
    buf_free(&json);
    return has_all;
}

/* Sets `next` to the cursor with which a query continues after the assertion `found`. The cursor is the assertion's
 * stamp and id, as in put_cursor() of assertions/query.c, but in hexadecimal digits. */
static err_t put_next_after(const struct value *found, struct buf *next)
{
    struct bytes id = value_get_bytes(found, "id", BYTES(""));
    buf_clear(next);
    return buf_printf(next, "%016llx%.*s", (unsigned long long)value_get_u64(found, "stamp", 0),
                      (int)id.len, (const char *)id.data);
}

/* Converts a QueryAssertionsResponse (assertions/query.c has its fields) to JSON, and returns the HTTP status. */
static unsigned answer_query(const struct http_request *r, struct bytes in, struct buf *out)
{
    struct value *page = value_new(VALUE_MAP), *missing = value_new(VALUE_LIST);
    struct value *list = value_set(page, "assertions");
    struct buf next = { 0 };
    struct pb_field f;
    uint64_t shard, shards = 0;
    bool more = false, is_cut = !put_assertions(in, r->json_max, list);
    unsigned code = 200;
    while (pb_next(&in, &f)) {
        if (f.number == 3)
            more = f.value != 0;
        else if (f.number == 4 && hex_encode(f.bytes, &next) != ERR_OK)
            code = 500;
        else if (f.number == 5)
            shards = f.value;
        else if (f.number == 6)
            while (take_varint(&f.bytes, &shard))
                value_put_u64(value_add(missing), shard);
    }
    if (is_cut) { /* by json_max: the next page begins after the last assertion in `list` */
        more = true;
        if (put_next_after(&list->items[list->count - 1], &next) != ERR_OK)
            code = 500;
    }
    /* for GET /assertions/ID the response is that one assertion, not a page */
    if (r->path[0] != 0 && list->count == 1) {
        code = put_json(&list->items[0], code, out);
    } else if (r->path[0] != 0) {
        code =
            missing->count > 0
                ? http_assertions_error(ERR_UNAVAILABLE, "UNAVAILABLE",
                                        "some shards did not answer: the assertion may exist", out)
                : http_assertions_error(ERR_NOT_FOUND, "NOT_FOUND", "there is no such assertion",
                                        out);
    } else {
        value_put_bool(value_set(page, "more"), more);
        if (more)
            value_put_bytes(value_set(page, "next"), buf_bytes(&next));
        value_put_u64(value_set(page, "shards"), shards);
        value_put_copy(value_set(page, "missing"), missing);
        code = put_json(page, code, out);
    }
    value_free(page);
    value_free(missing);
    buf_free(&next);
    return code;
}

unsigned http_assertions_answer(const struct http_request *r, struct bytes answer, struct buf *out)
{
    char message[400];
    err_t rc = read_status(answer, message);
    if (rc != ERR_OK)
        return http_assertions_error(rc, err_name(rc), message, out);
    return r->post ? answer_append(r, answer, out) : answer_query(r, answer, out);
}
