/* Commands that are one request to a handler of clients, which checks rights and limits, and finds the leader.
 *
 *   script --lua/lib/requests.lua--> fields --decode/bridge.h--> request --> handler, and the same way back
 *
 * Three groups have conversions here instead. The commands kv.*, cas.* and tso must work without Lua.
 * The messages of assertions contain signed records, and those of calls MessagePack. */
#include "requests.h"

#include <assert.h>

#include "access/access.h"
#include "access/audit.h"
#include "base/duration.h"
#include "base/hlc.h"
#include "base/msgpack.h"
#include "base/units.h"
#include "base/value_msgpack.h"
#include "cluster/pd_client.h"
#include "cluster/routes.h"
#include "decode/bridge.h"
#include "http/assertions.h"
#include "sending/leader_call.h"
#include "net/once.h"
#include "node_int.h"
#include "proto/pdpb.h"
#include "proto/txnpb.h"

enum { ROWS_DEFAULT = 100, ROWS_MAX = 1000 };
#define TXN_TIMEOUT_NS  (8 * SECOND) /* longer than the locks of a dead coordinator last */
#define KEYS_TIMEOUT_NS (4 * SECOND) /* shorter than that of a node that has forwarded it */

node_command_start node_requests_send;

err_t node_requests_find(struct node *n, struct bytes name, struct storage_namespace *ret,
                         struct node_cluster_request *request)
{
    if (node_pd_client_namespace_by_name(n->pd_client, name, ret))
        return ERR_OK;
    if (pd_is_leader(n->pd))
        return err_set(&request->error, ERR_NOT_FOUND, "there is no namespace of that name");
    request->leader = node_pd_client_leader(n->pd_client);
    return err_set(&request->error, ERR_NOT_LEADER, "another store is the PD leader");
}

err_t node_requests_namespace(struct node *n, const struct value *arguments,
                              enum node_contents wanted, uint32_t *ret,
                              struct node_cluster_request *request)
{
    struct storage_namespace ns;
    struct err *e = &request->error;
    err_t rc = node_requests_find(n, value_get_bytes(arguments, "namespace", BYTES("default")), &ns,
                                  request);
    if (rc != ERR_OK)
        return rc;
    if (wanted != NODE_ANY_CONTENTS && ns.mode.kind == MODE_UNKNOWN)
        return err_set(e, ERR_MODE_MISMATCH,
                       "this node does not know the namespace's mode: upgrade it");
    if (wanted == NODE_ASSERTIONS && ns.mode.kind != MODE_ASSERTION)
        return err_set(e, ERR_MODE_MISMATCH,
                       "the namespace is for keys and values, not for assertions");
    if (wanted == NODE_KEYS && ns.mode.kind == MODE_ASSERTION)
        return err_set(e, ERR_MODE_MISMATCH,
                       "the namespace is for signed assertions, not for keys and values: "
                       "assertions.find reads them");
    *ret = ns.id;
    return ERR_OK;
}

void node_requests_end_page(struct node *n, struct node_cluster_request *request, err_t rc,
                            uint64_t leader, uint32_t ns, struct bytes key)
{
    struct kv_route route;
    if (leader == 0 && node_routes_find_row(n, ns, key, &route))
        leader = route.leader_store;
    if (leader_call_may_repeat(rc) && leader != n->node_id)
        request->leader = leader;
    node_cluster_end(request, leader_call_may_repeat(rc) ? ERR_NOT_LEADER : rc);
}

/* ---- Keys and timestamps. The versioned methods take the same messages as the raw ones ---- */

static err_t get_request(const struct value *arguments, struct buf *out, struct err *e)
{
    struct bytes key = value_get_bytes(arguments, "key", BYTES(""));
    if (key.len == 0 || key.len > COMMAND_KEY_MAX)
        return err_set(e, ERR_INVALID_ARGUMENT, "a key has 1 to 4096 bytes");
    PB_ENCODE(out, PB(RawGetRequest, .key = to_pb(key)));
    return ERR_OK;
}

static void raw_get_result(const void *response, struct node_cluster_request *request)
{
    const PbRawGetResponse *r = response;
    if (r->found)
        value_put_bytes(request->result, from_pb(r->value));
}

static void cas_get_result(const void *response, struct node_cluster_request *request)
{
    const PbCasGetResponse *r = response;
    if (r->found) {
        value_put_map(request->result);
        value_put_bytes(value_set(request->result, "value"), from_pb(r->value));
        value_set_u64(request->result, "version", r->version);
    }
}

static err_t scan_request(const struct value *arguments, struct buf *out, struct err *e)
{
    struct bytes from = value_get_bytes(arguments, "from", (struct bytes){ 0 });
    struct bytes to = value_get_bytes(arguments, "to", (struct bytes){ 0 });
    double limit = value_get_number(arguments, "limit", ROWS_DEFAULT);
    if (from.len > COMMAND_KEY_MAX || to.len > COMMAND_KEY_MAX || !(limit >= 1))
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "a bound must be a key of at most 4096 bytes, and the limit at least 1");
    PbRawScanRequest *q = PB(RawScanRequest, .start_key = to_pb(from),
                             .limit = limit > ROWS_MAX ? ROWS_MAX : (uint32_t)limit);
    if (to.len > 0) { /* a range that ends before it starts is empty */
        q->end_case = FLOTILLA__KV__RAW_SCAN_REQUEST__END_END_KEY;
        q->end_key = to_pb(bytes_compare(from, to) > 0 ? from : to);
    }
    PB_ENCODE(out, q);
    return ERR_OK;
}

static void scan_result(const void *response, struct node_cluster_request *request)
{
    const PbRawScanResponse *r = response;
    value_put_map(request->result);
    struct value *rows = value_set_list(request->result, "rows");
    for (size_t i = 0; i < r->n_rows; i++) {
        struct value *row = value_add_map(rows);
        value_put_bytes(value_set(row, "key"), from_pb(r->rows[i]->key));
        value_put_bytes(value_set(row, "value"), from_pb(r->rows[i]->value));
        if (strcmp(request->command->name, "cas.scan") == 0)
            value_put_u64(value_set(row, "version"), r->rows[i]->version);
    }
    if (r->more)
        value_put_bytes(value_set(request->result, "next"), from_pb(r->next_key));
}

static err_t tso_request(const struct value *arguments, struct buf *out, struct err *e)
{
    double given = value_get_number(arguments, "count", 1);
    /* an invalid count becomes 0, which the timestamp oracle refuses */
    uint32_t count = given >= 1 && given <= UINT32_MAX ? (uint32_t)given : 0;
    (void)e;
    PB_ENCODE(out, PB(GetTsoRequest, .count = count));
    return ERR_OK;
}

static void tso_result(const void *response, struct node_cluster_request *request)
{
    PbGetTsoResponse r = *(const PbGetTsoResponse *)response;
    r.status = NULL;
    bridge_to_value(&r.base, request->result);
}

/* ---- Assertions ---- */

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
    struct value *row = value_add_map(rows);
    value_put_number(value_set(row, "n"), (double)rows->count);
    value_put_bytes(value_set(row, "subject"), a.subject);
    value_put_bytes(value_set(row, "predicate"), a.predicate);
    value_put_bytes(value_set(row, "object"), a.object);
    value_put_text(value_set(row, "since"), since);
}

static void query_result(const void *response, struct node_cluster_request *request)
{
    const PbQueryAssertionsResponse *r = response;
    struct value *page = request->result, rows = { .kind = VALUE_LIST, .items = NULL }, ids = rows;
    for (size_t i = 0; i < r->n_assertions; i++)
        add_row(r->assertions[i], &rows, &ids);
    value_put_map(page);
    if (r->more)
        value_set_bool(page, "more", true);
    if (r->next.len > 0)
        value_put_bytes(value_set(page, "next"), from_pb(r->next));
    *value_set(page, "rows") = rows;
    *value_set(page, "ids") = ids;
    value_set_number(page, "missing", (double)r->n_missing);
}

static err_t show_request(const struct value *arguments, struct buf *out, struct err *e)
{
    struct assertion_id id;
    ProtobufCBinaryData wanted = { sizeof id.bytes, id.bytes };
    if (!assertion_id_parse(value_get_bytes(arguments, "id", BYTES("")), &id))
        return err_set(e, ERR_INVALID_ARGUMENT,
                       "an id is 66 hexadecimal digits that begin with 01");
    PB_ENCODE(out, PB(QueryAssertionsRequest, .n_ids = 1, .ids = &wanted));
    return ERR_OK;
}

static void show_result(const void *response, struct node_cluster_request *request)
{
    const PbQueryAssertionsResponse *r = response;
    if (r->n_assertions > 0)
        http_assertions_put_found(r->assertions[0], request->result);
    else if (r->n_missing > 0)
        err_set(&request->error, ERR_UNAVAILABLE,
                "some shards did not answer: the assertion may exist");
    else
        err_set(&request->error, ERR_NOT_FOUND, "there is no such assertion");
}

static err_t append_request(const struct value *arguments, struct buf *out, struct err *e)
{
    struct bytes json = value_get_bytes(arguments, "json", BYTES(""));
    enum assertion_fault fault = http_assertions_add_records(json, out, e);
    return fault == ASSERTION_NONE ? ERR_OK : assertion_fault_code(fault);
}

static void append_result(const void *response, struct node_cluster_request *request)
{
    const PbAppendAssertionResponse *r = response;
    value_put_list(request->result);
    for (size_t i = 0; i < r->n_results; i++)
        (void)http_assertions_put_result(r->results[i], value_add(request->result));
}

static err_t find_assertions(struct node *n, const struct value *arguments, uint32_t *ret,
                             struct err *e)
{
    struct bytes name = value_get_bytes(arguments, "namespace", BYTES("assertions"));
    struct storage_namespace ns;
    err_t rc = node_pd_client_find_namespace(n->pd_client, name, &ns);
    if (rc != ERR_OK)
        return err_set(e, rc, "%s \"%.*s\": %s",
                       rc == ERR_NOT_FOUND ? "there is no namespace"
                                           : "this node does not know namespace",
                       name.len < 100 ? (int)name.len : 100, (const char *)name.data,
                       rc == ERR_NOT_FOUND ? "see namespaces()" : "try again soon");
    *ret = ns.id;
    return ERR_OK;
}

/* ---- Calls of procedures ---- */

static uint32_t u32_of(const struct value *map, const char *name)
{
    uint64_t n = value_get_u64(map, name, 0);
    return n < UINT32_MAX ? (uint32_t)n : UINT32_MAX;
}

/* The arguments come as tokens, because a value tree from Lua has no nil in lists and no numbers as keys. The handler
 * checks that they make an array. */
static err_t pack(const struct value *tokens, struct buf *out, struct err *e)
{
    struct msgpack_writer w = { .out = out };
    size_t count = tokens != NULL && tokens->kind == VALUE_LIST ? tokens->count : 0;
    for (size_t i = 0; w.rc == ERR_OK && i < count; i++) {
        const struct value *t = &tokens->items[i], *scalar = value_get(t, "value");
        if (scalar != NULL)
            w.rc = value_msgpack_encode(scalar, out, e);
        else if (value_get(t, "list") != NULL)
            msgpack_put_list(&w, u32_of(t, "list"));
        else if (value_get(t, "map") != NULL)
            msgpack_put_map(&w, u32_of(t, "map"));
        else
            msgpack_put_nil(&w);
    }
    return w.rc;
}

static err_t call_request(const struct value *arguments, struct buf *out, struct err *e)
{
    struct buf packed = { 0 };
    err_t rc = pack(value_get(arguments, "tokens"), &packed, e);
    PB_ENCODE(out,
              PB(CallRequest, .key = to_pb(value_get_bytes(arguments, "home", BYTES(""))),
                 .procedure = to_pb(value_get_bytes(arguments, "procedure", BYTES(""))),
                 .arguments = to_pb(buf_bytes(&packed)), .wait_ms = u32_of(arguments, "wait_ms"),
                 .place = value_get_u64(arguments, "place", 0)));
    buf_free(&packed);
    return rc;
}

static err_t trace_request(const struct value *arguments, struct buf *out, struct err *e)
{
    bool is_dry_run = value_get_bool(arguments, "is_dry_run", true);
    PB_ENCODE(out, PB(CallRequest, .trace = true, .dry_run = is_dry_run));
    return call_request(arguments, out, e);
}

/* An error with a trace is a result too, because an error has only a message. */
static void call_result(const void *response, struct node_cluster_request *request)
{
    const PbCallResponse *r = response;
    const struct err status = request->error;
    struct value *result = request->result, *values = NULL, *traces = NULL;
    bool has_trace =
        value_msgpack_decode(from_pb(r->trace), &traces, NULL) == ERR_OK && traces->count == 1;
    if (status.code == ERR_UNDETERMINED) {
        err_set(&request->error, ERR_UNDETERMINED,
                "the call may have been done (%s): read its keys before you call again",
                status.msg);
    } else if (status.code == ERR_OK || status.code == ERR_CALL_REFUSED ||
               status.code == ERR_CALL_WAITS || has_trace) {
        request->error = (struct err){ 0 };
        value_put_map(result);
        if (has_trace) {
            value_put_copy(value_set(result, "trace"), &traces->items[0]);
            value_set_text(result, "message", status.msg);
        }
        value_set_text(result, "code", err_name(status.code));
        value_set_u64(result, "place", r->place);
        if (r->is_in_line)
            value_set_text(result, "no_turn", NET_ONCE_NO_TURN);
        if (value_msgpack_decode(from_pb(r->result), &values, NULL) == ERR_OK) {
            value_set_number(result, "count", (double)values->count);
            value_put_copy(value_set(result, "values"), values);
        }
    }
    value_free(values);
    value_free(traces);
}

/* ---- All requests ---- */

#define MESSAGES(Name) .request = &Pb##Name##Request_descriptor, &Pb##Name##Response_descriptor
static const struct form {
    const char *command;
    enum net_method method;
    enum node_contents contents;
    const ProtobufCMessageDescriptor *request, *response;
    /* Where one is NULL, the bridge converts. The second sets `result` or `error`. */
    err_t (*make_request)(const struct value *arguments, struct buf *out, struct err *e);
    void (*make_result)(const void *response, struct node_cluster_request *request);
} forms[] = {
    { "txn.read", NET_TXN_READ, NODE_ANY_CONTENTS, MESSAGES(TxnRead) },
    { "txn.commit", NET_TXN, NODE_ANY_CONTENTS, MESSAGES(Txn) },
    { "txn.snapshot", NET_SNAPSHOT, NODE_ANY_CONTENTS, MESSAGES(Snapshot) },
    { "txn.history", NET_HISTORY, NODE_ANY_CONTENTS, MESSAGES(History) },
    { "watch.poll", NET_WATCH, NODE_ANY_CONTENTS, MESSAGES(Watch) },
    { "txn.call", NET_CALL, NODE_ANY_CONTENTS, MESSAGES(Call), call_request, call_result },
    { "txn.trace", NET_CALL, NODE_ANY_CONTENTS, MESSAGES(Call), trace_request, call_result },
    { "kv.get", NET_RAW_GET, NODE_KEYS, MESSAGES(RawGet), get_request, raw_get_result },
    { "cas.get", NET_CAS_GET, NODE_KEYS, MESSAGES(CasGet), get_request, cas_get_result },
    { "kv.scan", NET_RAW_SCAN, NODE_KEYS, MESSAGES(RawScan), scan_request, scan_result },
    { "cas.scan", NET_CAS_SCAN, NODE_KEYS, MESSAGES(RawScan), scan_request, scan_result },
    { "tso", NET_GET_TSO, NODE_KEYS, MESSAGES(GetTso), tso_request, tso_result },
    { "assertion.query", NET_QUERY_ASSERTIONS, NODE_ASSERTIONS, MESSAGES(QueryAssertions),
      .make_result = query_result },
    { "assertion.show", NET_QUERY_ASSERTIONS, NODE_ASSERTIONS, MESSAGES(QueryAssertions),
      show_request, show_result },
    { "assertion.append", NET_APPEND_ASSERTION, NODE_ASSERTIONS, MESSAGES(AppendAssertion),
      append_request, append_result },
};

static const struct form *form_of(const struct node_cluster_request *request)
{
    const struct form *f = forms;
    for (; strcmp(f->command, request->command->name) != 0; f++)
        assert(f + 1 < forms + sizeof forms / sizeof *forms);
    return f;
}

static void answered(void *user, struct bytes response)
{
    struct node_cluster_request *request = user;
    const struct form *f = form_of(request);
    const struct net_status status = net_status_of(response);
    struct arena arena = { 0 };
    const void *m = pb_decode(f->response, response, PB_ITEMS_MAX, PB_ITEMS_MAX, &arena, NULL);
    struct err *e = &request->error;
    err_t rc = status.code;
    /* After NOT_LEADER the dispatcher runs the command again. UNAVAILABLE: a bucket has no leader. */
    if (rc == ERR_REGION_NOT_FOUND || rc == ERR_EPOCH_NOT_MATCH ||
        (rc == ERR_UNAVAILABLE && f->make_result == scan_result))
        rc = ERR_NOT_LEADER;
    request->result = value_new(VALUE_NIL);
    if (rc != ERR_OK && !(rc == ERR_CONFLICT && f->method == NET_TXN))
        err_set(e, rc, "%.*s", (int)status.message.len, (const char *)status.message.data);
    else if (m == NULL)
        err_set(e, ERR_CORRUPTION, "the response is malformed");
    if (e->code == ERR_OK && f->make_result == NULL)
        bridge_to_value(m, request->result);
    else if (m != NULL && (e->code == ERR_OK || f->make_result == call_result))
        f->make_result(m, request);
    arena_free(&arena);
    node_cluster_end(request, e->code);
}

void node_requests_send(struct node *n, const struct value *arguments,
                        struct node_cluster_request *request)
{
    const struct form *f = form_of(request);
    const struct value *fields = value_get(arguments, NODE_AUDIT_FIELDS_ARG);
    struct buf body = { 0 };
    struct err *e = &request->error;
    uint32_t ns = 0;
    uint64_t deadline = f->contents == NODE_ASSERTIONS ? UINT64_MAX /* their handlers have one */
                        : f->contents == NODE_KEYS     ? env_now(n->env) + KEYS_TIMEOUT_NS
                                                       : env_now(n->env) + TXN_TIMEOUT_NS;
    err_t rc = f->make_request != NULL
                   ? f->make_request(arguments, &body, e)
                   : bridge_encode(f->request, fields != NULL ? fields : arguments, &body, e);
    if (rc == ERR_OK && f->contents == NODE_ASSERTIONS)
        rc = find_assertions(n, arguments, &ns, e);
    else if (rc == ERR_OK && f->method != NET_GET_TSO)
        rc = node_requests_namespace(n, arguments, f->contents, &ns, request);
    PB_ENCODE(&body, PB(KeyRequest, .namespace_id = ns));
    if (rc == ERR_OK)
        node_access_ask(n, request, f->method, &body, deadline, answered, request);
    else
        node_cluster_end(request, rc);
    buf_free(&body);
}
