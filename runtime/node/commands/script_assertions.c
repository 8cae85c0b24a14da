#include "script_assertions.h"

#include <stdlib.h>

#include "access/access.h"
#include "base/hlc.h"
#include "base/must.h"
#include "base/units.h"
#include "decode/message.h"
#include "http/assertions.h"
#include "net/status.h"
#include "node_int.h"

/* A request of a script, until it is answered. */
struct pending {
    struct script_call *call;
    /* Converts the response to the result for the script. Returns NULL after an error, which is in `e`. */
    struct value *(*convert)(struct bytes answer, struct arena *arena, struct err *e);
};

/* Converts the response, and replies to the script. */
static void answered(void *user, struct bytes answer)
{
    struct pending *pending = user;
    struct net_status status = net_status_of(answer);
    struct value *result = NULL;
    struct arena arena = { 0 };
    struct err e = { 0 };
    if (status.code != ERR_OK)
        err_set(&e, status.code, "%.*s", (int)status.message.len,
                (const char *)status.message.data);
    else
        result = pending->convert(answer, &arena, &e);
    arena_free(&arena);
    script_call_reply(pending->call, e.code, e.msg, result);
    free(pending);
}

/* Sends `message` as a request for the namespace that the arguments name. `convert` makes the result from the response.
 * Takes ownership of `message`. */
static void send_request(struct node *n, uint16_t method, struct buf *message,
                         const struct value *arguments, struct script_call *call,
                         struct value *(*convert)(struct bytes answer, struct arena *arena,
                                                  struct err *e))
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
    struct pending *pending = must_malloc(sizeof *pending);
    *pending = (struct pending){ call, convert };
    if (method == NET_APPEND_ASSERTION)
        PB_ENCODE(message, PB(AppendAssertionRequest, .namespace_id = ns.id));
    else
        PB_ENCODE(message, PB(QueryAssertionsRequest, .namespace_id = ns.id));
    node_access_ask(n, arguments, method, message, /* deadline */ UINT64_MAX, answered, pending);
}

/* ---- Reading ------------------------------------------------------------------------------ */

/* Adds an assertion to `rows`, with only the fields that a screen has room for, and its id to `ids`. If the assertion
 * does not say since when it is valid, the field `since` is the time of its stamp, in parentheses. */
static void add_row(const PbStoredAssertion *found, struct value *rows, struct value *ids)
{
    char id_text[ASSERTION_ID_TEXT], time[UNITS_TEXT_MAX], since[UNITS_TEXT_MAX + 2];
    struct assertion a;
    if (assertion_decode(from_pb(found->record), &a) != ASSERTION_NONE) /* NONE means "no fault" */
        return;
    struct assertion_id id = assertion_id_of(a.content);
    assertion_id_print(&id, id_text);
    value_put_text(value_add(ids), id_text);
    bool dated = a.valid_from_ms != ASSERTION_ANYTIME;
    units_print_time(dated ? a.valid_from_ms : (int64_t)hlc_physical(found->hlc), time);
    snprintf(since, sizeof since, dated ? "%s" : "(%s)", time);
    struct value *row = value_add(rows);
    value_put_map(row);
    value_put_number(value_set(row, "n"), (double)rows->count);
    value_put_bytes(value_set(row, "subject"), a.subject);
    value_put_bytes(value_set(row, "predicate"), a.predicate);
    value_put_bytes(value_set(row, "object"), a.object);
    value_put_text(value_set(row, "since"), since);
}

static struct value *convert_query(struct bytes in, struct arena *arena, struct err *e)
{
    const PbQueryAssertionsResponse *m = PB_DECODE(QueryAssertionsResponse, in, arena, e);
    if (m == NULL)
        return NULL;
    struct value *ret = value_new(VALUE_MAP), *rows = value_new(VALUE_LIST),
                 *ids = value_new(VALUE_LIST);
    for (size_t i = 0; i < m->n_assertions; i++)
        add_row(m->assertions[i], rows, ids);
    if (m->more)
        value_put_bool(value_set(ret, "more"), true);
    if (m->next.len > 0)
        value_put_bytes(value_set(ret, "next"), from_pb(m->next));
    value_put_copy(value_set(ret, "rows"), rows);
    value_put_copy(value_set(ret, "ids"), ids);
    value_put_number(value_set(ret, "missing"), (double)m->n_missing);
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
    PbQueryAssertionsRequest *m =
        PB(QueryAssertionsRequest, .subject = to_pb(value_get_bytes(arguments, "subject", none)),
           .predicate = to_pb(value_get_bytes(arguments, "predicate", none)),
           .oldest_first = value_get_bool(arguments, "oldest_first", false),
           .limit = limit >= 1 && limit < UINT32_MAX ? (uint32_t)limit : 0,
           .after = to_pb(value_get_bytes(arguments, "after", none)));
    if (value_get(arguments, "at") != NULL)
        m->from = assertion_query_from(value_get_u64(arguments, "at", 0));
    PB_ENCODE(&message, m);
    send_request(n, NET_QUERY_ASSERTIONS, &message, arguments, call, convert_query);
}

/* Converts the response to a query for one id. */
static struct value *convert_show(struct bytes in, struct arena *arena, struct err *e)
{
    const PbQueryAssertionsResponse *m = PB_DECODE(QueryAssertionsResponse, in, arena, e);
    struct value *ret = NULL;
    if (m != NULL && m->n_assertions > 0)
        http_assertions_put_found(m->assertions[0], ret = value_new(VALUE_MAP));
    else if (m != NULL && m->n_missing > 0)
        err_set(e, ERR_UNAVAILABLE, "some shards did not answer: the assertion may exist");
    else if (m != NULL)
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
    ProtobufCBinaryData wanted = { sizeof id.bytes, id.bytes };
    PB_ENCODE(&message, PB(QueryAssertionsRequest, .n_ids = 1, .ids = &wanted));
    send_request(n, NET_QUERY_ASSERTIONS, &message, arguments, call, convert_show);
}

/* ---- Appending ---------------------------------------------------------------------------- */

/* Converts a response to a list with the result of each assertion. */
static struct value *convert_append(struct bytes in, struct arena *arena, struct err *e)
{
    const PbAppendAssertionResponse *m = PB_DECODE(AppendAssertionResponse, in, arena, e);
    struct value *ret = m != NULL ? value_new(VALUE_LIST) : NULL;
    for (size_t i = 0; m != NULL && i < m->n_results; i++)
        (void)http_assertions_put_result(m->results[i], value_add(ret));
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
