#include "assertions.h"

#include "assert/assertion_json.h"
#include "base/codec.h"
#include "base/hex.h"
#include "base/pb.h"
#include "base/units.h"
#include "decode/message.h"
#include "fields/assertpb.h"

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
            pb_append_item(message, PB_APPEND_ASSERTION_REQUEST_RECORDS, buf_bytes(&record));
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
                                         "limit",     "at",      "after",     "partial" };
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

static bool allows_partial(const struct http_request *r)
{
    return bytes_equal(value_get_bytes(r->arguments, "partial", BYTES("")), BYTES("true"));
}

/* Makes a QueryAssertionsRequest. Returns 0, or the HTTP status of the error in
 * `out`. */
static unsigned make_query(const struct http_request *r, struct buf *out)
{
    const struct bytes none = { 0 };
    struct bytes order = value_get_bytes(r->arguments, "order", none);
    struct buf after = { 0 };
    uint64_t limit = 0, at = 0;
    bool good = has_known_arguments(r) &&
                (allows_partial(r) || value_get(r->arguments, "partial") == NULL) &&
                hex_decode(value_get_bytes(r->arguments, "after", none), &after) == ERR_OK &&
                read_number(r->arguments, "limit", &limit) &&
                read_number(r->arguments, "at", &at) &&
                append_text(r->arguments, "subject", PB_QUERY_ASSERTIONS_REQUEST_SUBJECT, out) &&
                append_text(r->arguments, "predicate", PB_QUERY_ASSERTIONS_REQUEST_PREDICATE, out);
    pb_append_u64(out, PB_QUERY_ASSERTIONS_REQUEST_OLDEST_FIRST,
                  bytes_equal(order, BYTES("oldest")));
    good = good && (order.len == 0 || bytes_equal(order, BYTES("oldest")) ||
                    bytes_equal(order, BYTES("newest")));
    pb_append_u64(out, PB_QUERY_ASSERTIONS_REQUEST_LIMIT, limit);
    if (value_get(r->arguments, "at") != NULL)
        pb_append_u64(out, PB_QUERY_ASSERTIONS_REQUEST_FROM, assertion_query_from(at));
    pb_append_bytes(out, PB_QUERY_ASSERTIONS_REQUEST_AFTER, buf_bytes(&after));
    buf_free(&after);
    if (good)
        return 0;
    return http_assertions_error(
        ERR_INVALID_ARGUMENT, "INVALID_ARGUMENT",
        "arguments are namespace, subject and predicate (not empty), order (newest, oldest), limit "
        "and at (numbers), after (the `next` value of the previous page) and partial=true, each once",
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
    pb_append_item(out, PB_QUERY_ASSERTIONS_REQUEST_IDS, bytes_from(id.bytes, sizeof id.bytes));
    return 0;
}

/* ---- Answers ------------------------------------------------------------------------------ */

unsigned http_assertions_put_result(const PbAssertionResult *m, struct value *map)
{
    char id[ASSERTION_ID_TEXT];
    struct assertion_id binary_id;
    struct err e = { 0 };
    value_put_map(map);
    if (assertion_id_read(from_pb(m->id), &binary_id)) {
        assertion_id_print(&binary_id, id);
        value_put_text(value_set(map, "id"), id);
    }
    if (pb_status(m->status, &e) != ERR_OK) {
        put_error(map, m->fault != 0 ? assertion_fault_name(m->fault) : err_name(e.code), e.msg);
        return http_status_of(e.code);
    }
    value_put_u64(value_set(map, "stamp"), m->hlc);
    value_put_u64(value_set(map, "shard"), m->shard);
    value_put_bool(value_set(map, "duplicate"), m->duplicate);
    return m->duplicate ? 200 : CREATED;
}

/* Converts an AppendAssertionResponse, and returns the HTTP status. For a single assertion that is the status of its
 * result. For a list it is 207 if at least one was refused, else 201 if at least one is new, else 200. */
static unsigned answer_append(const struct http_request *r, const PbAppendAssertionResponse *m,
                              struct buf *out)
{
    struct value *list = value_new(VALUE_LIST);
    unsigned code = 0;
    for (size_t i = 0; i < m->n_results; i++) {
        unsigned result = http_assertions_put_result(m->results[i], value_add(list));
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

void http_assertions_put_found(const PbStoredAssertion *m, struct value *map)
{
    struct assertion a;
    value_put_map(map);
    if (assertion_decode(from_pb(m->record), &a) != ASSERTION_NONE)
        return;
    assertion_json_write(&a, map);
    value_put_u64(value_set(map, "stamp"), m->hlc);
    value_put_u64(value_set(map, "shard"), m->shard);
}

/* Converts the assertions of a response to a list, until their JSON has `json_max` bytes. Returns false if some are
 * left out. */
static bool put_assertions(const PbQueryAssertionsResponse *m, size_t json_max, struct value *list)
{
    struct buf json = { 0 };
    value_put_list(list);
    for (size_t i = 0, json_len = 0; i < m->n_assertions && json_len < json_max; i++) {
        struct value *found = value_add(list);
        http_assertions_put_found(m->assertions[i], found);
        put_json(found, 200, &json); /* only to measure it */
        json_len += json.len;
    }
    buf_free(&json);
    return list->count == m->n_assertions;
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

/* Converts a response to JSON, and returns the HTTP status. */
static unsigned answer_query(const struct http_request *r, const PbQueryAssertionsResponse *m,
                             struct buf *out)
{
    struct value *page = value_new(VALUE_MAP), *missing = value_new(VALUE_LIST);
    struct value *list = value_set(page, "assertions");
    struct buf next = { 0 };
    bool more = m->more, is_cut = !put_assertions(m, r->json_max, list);
    unsigned code = hex_encode(from_pb(m->next), &next) == ERR_OK ? 200 : 500;
    for (size_t i = 0; i < m->n_missing; i++)
        value_put_u64(value_add(missing), m->missing[i]);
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
    } else if (missing->count > 0 && !allows_partial(r)) {
        code = http_assertions_error(
            ERR_UNAVAILABLE, "UNAVAILABLE",
            "some shards did not answer: try again, or add partial=true for the others' results",
            out);
    } else {
        value_put_bool(value_set(page, "more"), more);
        if (more)
            value_put_bytes(value_set(page, "next"), buf_bytes(&next));
        value_put_u64(value_set(page, "shards"), m->shards);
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
    struct arena arena = { 0 };
    struct err e = { 0 };
    const PbAppendAssertionResponse *appended =
        r->post ? PB_DECODE(AppendAssertionResponse, answer, &arena, &e) : NULL;
    const PbQueryAssertionsResponse *page =
        r->post ? NULL : PB_DECODE(QueryAssertionsResponse, answer, &arena, &e);
    unsigned code;
    if (appended != NULL && pb_status(appended->status, &e) == ERR_OK)
        code = answer_append(r, appended, out);
    else if (page != NULL && pb_status(page->status, &e) == ERR_OK)
        code = answer_query(r, page, out);
    else
        code = http_assertions_error(e.code, err_name(e.code), e.msg, out);
    arena_free(&arena);
    return code;
}
