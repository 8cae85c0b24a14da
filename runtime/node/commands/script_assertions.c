#include "script_assertions.h"

#include <stdlib.h>

#include "base/codec.h"
#include "base/hlc.h"
#include "base/pb.h"
#include "base/units.h"
#include "http_assertions.h"
#include "net/status.h"
#include "node_int.h"

/* A request of a script, until it is answered. */
struct pending {
    struct script_call *call;
    /* Converts the response to the result for the script. Returns NULL after an error, which is in `e`. */
    struct value *(*convert)(struct bytes answer, struct err *e);
};

/* Converts the response, and replies to the script. */
static void answered(void *user, struct bytes answer)
{
    struct pending *pending = user;
    struct net_status status = net_status_of(answer);
    struct value *result = NULL;
    struct err e = { 0 };
    if (status.code != ERR_OK)
        err_set(&e, status.code, "%.*s", (int)status.message.len,
                (const char *)status.message.data);
    else
        result = pending->convert(answer, &e);
    script_call_reply(pending->call, e.code, e.msg, result);
    free(pending);
}

/* Sends `message` as a request for the namespace that the arguments name. `convert` makes the result from the response.
 * Takes ownership of `message`. */
static void send_request(struct node *n, uint16_t method, struct buf *message,
                         const struct value *arguments, struct script_call *call,
                         struct value *(*convert)(struct bytes answer, struct err *e))
{
    struct bytes name = value_get_bytes(arguments, "namespace", BYTES("assertions"));
    struct storage_namespace ns;
    struct err e = { 0 };
    err_t rc = node_pd_client_find_namespace(n->pd_client, name, &ns);
    if (rc != ERR_OK) {
        err_set(&e, rc, "%s \"%.*s\": %s",
                rc == ERR_NOT_FOUND ? "there is no namespace" : "this node does not know namespace",
                name.len < 100 ? (int)name.len : 100, (const char *)name.data,
                rc == ERR_NOT_FOUND ? "see namespaces()" : "try again soon");
        script_call_reply(call, e.code, e.msg, NULL);
        buf_free(message);
        return;
    }
    struct pending *pending = malloc(sizeof *pending);
    if (pending == NULL)
        abort(); /* no memory for a small struct */
    *pending = (struct pending){ call, convert };
    pb_append_u64(message, 2, ns.id); /* namespace_id, in queries and appends */
    node_ask_assertions(n, method, message, answered, pending);
}

/* ---- Reading ------------------------------------------------------------------------------ */

/* Adds an assertion to `rows`, with only the fields that a screen has room for, and its id to `ids`. `found`: a
 * StoredAssertion { record 1, hlc 2 }. If the assertion does not say since when it is valid, the field `since` is the
 * time of its stamp, in parentheses. */
static void add_row(struct bytes found, struct value *rows, struct value *ids)
{
    char id_text[ASSERTION_ID_TEXT], time[UNITS_TEXT_MAX], since[UNITS_TEXT_MAX + 2];
    struct bytes record = { 0 };
    struct assertion a;
    struct pb_field f;
    uint64_t stamp = 0;
    while (pb_next(&found, &f)) {
        if (f.number == 1 && f.type == PB_BYTES)
            record = f.bytes;
        stamp = f.number == 2 ? f.value : stamp;
    }
    if (assertion_decode(record, &a) != ASSERTION_NONE) /* NONE means "no fault" */
        return;
    struct assertion_id id = assertion_id_of(a.content);
    assertion_id_print(&id, id_text);
    value_put_text(value_add(ids), id_text);
    bool dated = a.valid_from_ms != ASSERTION_ANYTIME;
    units_print_time(dated ? a.valid_from_ms : (int64_t)hlc_physical(stamp), time);
    snprintf(since, sizeof since, dated ? "%s" : "(%s)", time);
    struct value *row = value_add(rows);
    value_put_map(row);
    value_put_number(value_set(row, "n"), (double)rows->count);
    value_put_bytes(value_set(row, "subject"), a.subject);
    value_put_bytes(value_set(row, "predicate"), a.predicate);
    value_put_bytes(value_set(row, "object"), a.object);
    value_put_text(value_set(row, "since"), since);
}

/* Converts a QueryAssertionsResponse. Field numbers: assertions 2, more 3, next 4, missing 6 (a list of shards). */
static struct value *convert_query(struct bytes in, struct err *e)
{
    struct value *ret = value_new(VALUE_MAP), *rows = value_new(VALUE_LIST),
                 *ids = value_new(VALUE_LIST);
    struct pb_field f;
    uint64_t shard, missing = 0; /* `missing`: how many shards have not answered */
    (void)e;
    while (pb_next(&in, &f)) {
        if (f.number == 2 && f.type == PB_BYTES)
            add_row(f.bytes, rows, ids);
        else if (f.number == 3)
            value_put_bool(value_set(ret, "more"), f.value != 0);
        else if (f.number == 4 && f.type == PB_BYTES)
            value_put_bytes(value_set(ret, "next"), f.bytes);
        else if (f.number == 6 && f.type == PB_BYTES)
            while (take_varint(&f.bytes, &shard))
                missing++;
    }
    value_put_copy(value_set(ret, "rows"), rows);
    value_put_copy(value_set(ret, "ids"), ids);
    value_put_number(value_set(ret, "missing"), (double)missing);
    value_free(rows);
    value_free(ids);
    return ret;
}

/* Returns true if the argument is given, and is an empty text. */
static bool is_empty(const struct value *arguments, const char *name)
{
    const struct value *text = value_get(arguments, name);
    return text != NULL && text->bytes.len == 0;
}

/* Checks the arguments of a query. A misspelt or unreadable one must not be ignored: the script would get other
 * assertions than it has asked for. */
static err_t check_query(const struct value *arguments, struct err *e)
{
    static const struct argument {
        const char *name;
        enum value_kind kind; /* VALUE_U64: all that value_get_u64() accepts */
        const char *what;
    } known[] = {
        { "subject", VALUE_BYTES, "a text" },
        { "predicate", VALUE_BYTES, "a text" },
        { "namespace", VALUE_BYTES, "a text" },
        { "after", VALUE_BYTES, "the `next` value of the previous page" },
        { "oldest_first", VALUE_BOOL, "true or false" },
        { "limit", VALUE_NUMBER, "a number" },
        { "at", VALUE_U64, "a stamp in quotes, because a Lua number cannot hold all its digits" },
        { "who", VALUE_BYTES, "a text" }, /* script/api.c adds these two to commands */
        { "trace", VALUE_BYTES, "a text" },
    };
    const struct argument *end = known + sizeof known / sizeof *known;
    for (size_t i = 0; i < arguments->count; i++) {
        struct bytes name = buf_bytes(&arguments->keys[i]);
        const struct argument *a = known;
        while (a < end && !bytes_equal(name, BYTES(a->name)))
            a++;
        if (a == end)
            return err_set(e, ERR_INVALID_ARGUMENT, "a query has no argument \"%.*s\": see help()",
                           name.len < 100 ? (int)name.len : 100, (const char *)name.data);
        bool fits = a->kind == VALUE_U64
                        ? value_get_u64(arguments, a->name, UINT64_MAX) != UINT64_MAX
                        : arguments->items[i].kind == a->kind;
        if (!fits)
            return err_set(e, ERR_INVALID_ARGUMENT, "%s must be %s", a->name, a->what);
    }
    /* An empty subject or predicate is refused: in the request it would mean "any", and match all assertions. */
    if (is_empty(arguments, "subject") || is_empty(arguments, "predicate"))
        return err_set(e, ERR_INVALID_ARGUMENT, "%s",
                       assertion_fault_text(is_empty(arguments, "subject")
                                                ? ASSERTION_SUBJECT_EMPTY
                                                : ASSERTION_PREDICATE_EMPTY));
    return ERR_OK;
}

void node_script_query_assertions(struct node *n, const struct value *arguments,
                                  struct script_call *call)
{
    const struct bytes none = { 0 };
    struct buf message = { 0 };
    struct err e = { 0 };
    if (check_query(arguments, &e) != ERR_OK) {
        script_call_reply(call, e.code, e.msg, NULL);
        return;
    }
    double limit = value_get_number(arguments, "limit", 0);
    /* Field numbers of QueryAssertionsRequest (proto/assertpb.proto): subject 4, predicate 5, oldest_first 6, limit 7
     * (0: the default), from 8, after 9. */
    pb_append_bytes(&message, 4, value_get_bytes(arguments, "subject", none));
    pb_append_bytes(&message, 5, value_get_bytes(arguments, "predicate", none));
    pb_append_u64(&message, 6, value_get_bool(arguments, "oldest_first", false));
    pb_append_u64(&message, 7, limit >= 1 && limit < UINT32_MAX ? (uint64_t)limit : 0);
    if (value_get(arguments, "at") != NULL)
        pb_append_u64(&message, 8, assertion_query_from(value_get_u64(arguments, "at", 0)));
    pb_append_bytes(&message, 9, value_get_bytes(arguments, "after", none));
    send_request(n, NET_QUERY_ASSERTIONS, &message, arguments, call, convert_query);
}

/* Converts the QueryAssertionsResponse that answers a query for one id. Field numbers: assertions 2, missing 6. */
static struct value *convert_show(struct bytes in, struct err *e)
{
    struct value *ret = NULL;
    struct pb_field f;
    bool missing = false; /* some shards have not answered */
    while (pb_next(&in, &f)) {
        if (f.number == 2 && f.type == PB_BYTES && ret == NULL)
            http_assertions_put_found(f.bytes, ret = value_new(VALUE_MAP));
        missing = missing || (f.number == 6 && f.type == PB_BYTES && f.bytes.len > 0);
    }
    if (ret == NULL && missing)
        err_set(e, ERR_UNAVAILABLE, "some shards did not answer: the assertion may exist");
    else if (ret == NULL)
        err_set(e, ERR_NOT_FOUND, "there is no such assertion");
    return ret;
}

void node_script_show_assertion(struct node *n, const struct value *arguments,
                                struct script_call *call)
{
    struct buf message = { 0 };
    struct assertion_id id;
    if (!assertion_id_parse(value_get_bytes(arguments, "id", (struct bytes){ 0 }), &id)) {
        script_call_reply(call, ERR_INVALID_ARGUMENT,
                          "an id is 66 hexadecimal digits that begin with 01", NULL);
        return;
    }
    pb_append_item(&message, 3, bytes_from(id.bytes, sizeof id.bytes)); /* the field `ids` */
    send_request(n, NET_QUERY_ASSERTIONS, &message, arguments, call, convert_show);
}

/* ---- Appending ---------------------------------------------------------------------------- */

/* Converts an AppendAssertionResponse to a list with the result of each assertion (field 2). */
static struct value *convert_append(struct bytes in, struct err *e)
{
    struct value *ret = value_new(VALUE_LIST);
    struct pb_field f;
    (void)e;
    while (pb_next(&in, &f))
        if (f.number == 2 && f.type == PB_BYTES)
            (void)http_assertions_put_result(f.bytes, value_add(ret));
    return ret;
}

void node_script_append_assertions(struct node *n, const struct value *arguments,
                                   struct script_call *call)
{
    struct buf message = { 0 };
    struct err e = { 0 };
    struct bytes json = value_get_bytes(arguments, "json", (struct bytes){ 0 });
    enum assertion_fault fault = http_assertions_add_records(json, &message, &e);
    if (fault == ASSERTION_NONE) {
        send_request(n, NET_APPEND_ASSERTION, &message, arguments, call, convert_append);
        return;
    }
    script_call_reply(call, assertion_fault_code(fault), e.msg, NULL);
    buf_free(&message);
}
