#include "key_commands.h"

#include <stdlib.h>

#include "access/access.h"
#include "cluster/pd_client.h"
#include "assert/assertion_row.h"
#include "assertions/reindex.h"
#include "base/codec.h"
#include "base/container.h"
#include "base/must.h"
#include "cluster/pd_service.h"
#include "cluster_commands.h"
#include "drop/drop.h"
#include "leader_call.h"
#include "decode/message.h"
#include "namespaces.h"
#include "net/status.h"
#include "parts.h"
#include "pd/version.h"
#include "proto/pdpb.h"

enum { ROWS_DEFAULT = 100, ROWS_MAX = 1000 };
/* Shorter than the timeout in dispatcher.c, so that a node that has forwarded the command gets the response. */
#define TIMEOUT_NS UINT64_C(4000000000)

/* One command, from its arguments to its result. */
struct keys_op {
    struct node *node;
    struct node_cluster_request *request;
    uint16_t method; /* of a request to a handler */
    union {
        struct node_reindex reindex;
        struct node_namespace_create create;
        struct {
            struct region_write write;
            struct command command;
            struct bytes body;
        } history;
    };
    struct buf key; /* at which a page of reindexing begins; or the body of a command */
};

/* Ends a request, and takes ownership of `result`. NULL: the result is nil. */
static void answer(struct node_cluster_request *request, err_t rc, const char *why,
                   struct value *result)
{
    request->rc = rc;
    request->result = result;
    if (rc != ERR_OK)
        err_set(&request->error, rc, "%s", why);
    else if (result == NULL)
        request->result = value_new(VALUE_NIL);
    request->done(request);
}

static void fail(struct node_cluster_request *request, err_t rc, const char *why)
{
    answer(request, rc, why, NULL);
}

static struct keys_op *op_new(struct node *n, struct node_cluster_request *request)
{
    struct keys_op *op = must_calloc(1, sizeof *op);
    op->node = n;
    op->request = request;
    return op;
}

/* Answers the command, and frees the operation. */
static void op_end(struct keys_op *op, err_t rc, const char *why, struct value *result)
{
    /* answers first and frees afterwards, because `why` may point into the operation */
    answer(op->request, rc, why, result);
    buf_free(&op->key);
    free(op);
}

/* Ends an operation with an error. Replaces REGION_NOT_FOUND by NOT_LEADER. With NOT_LEADER, sets `request->leader` to
 * the store that `hint` names, or else to `fallback_leader`, but never to this store. */
static void op_refuse(struct keys_op *op, err_t rc, const char *why, const struct region_hint *hint,
                      uint64_t fallback_leader)
{
    uint64_t leader = hint->leader_store != 0 ? hint->leader_store : fallback_leader;
    if (rc == ERR_REGION_NOT_FOUND)
        rc = ERR_NOT_LEADER;
    if (rc == ERR_NOT_LEADER && leader != op->node->node_id)
        op->request->leader = leader;
    op_end(op, rc, why, NULL);
}

enum contents { FOR_KEYS, FOR_ASSERTIONS };

/* Finds the id of the namespace that the arguments name. If it does not exist, or is for other contents than `wanted`,
 * ends the request with an error and returns false. */
static bool find_namespace(struct node *n, const struct value *arguments, enum contents wanted,
                           uint32_t *ret, struct node_cluster_request *request)
{
    struct storage_namespace ns;
    struct bytes name = value_get_bytes(arguments, "namespace", BYTES("default"));
    if (!node_pd_client_namespace_by_name(n->pd_client, name, &ns)) {
        fail(request, ERR_NOT_FOUND, "there is no namespace of that name");
        return false;
    }
    enum contents contents = ns.mode.kind == MODE_ASSERTION ? FOR_ASSERTIONS : FOR_KEYS;
    if (ns.mode.kind == MODE_UNKNOWN) {
        fail(request, ERR_MODE_MISMATCH,
             "this node does not know the namespace's mode: upgrade it");
        return false;
    }
    if (contents != wanted) {
        fail(request, ERR_MODE_MISMATCH,
             contents == FOR_KEYS ? "the namespace is for keys and values, not for assertions"
                                  : "the namespace is for signed assertions, not for keys and "
                                    "values: assertions.find reads them");
        return false;
    }
    *ret = ns.id;
    return true;
}

/* Returns the store that leads the region of a key, as far as this node knows; 0: not known. */
static uint64_t cached_leader(struct node *n, uint32_t ns, struct bytes key)
{
    struct kv_route route;
    return node_routes_find_row(n, ns, key, &route) ? route.leader_store : 0;
}

/* ---- Reads, scans and timestamps: requests to the handlers of clients ----------------------- */

/* Each of these returns the command's result for a response with the status OK; NULL: it cannot be decoded. */

static struct value *raw_get_result(struct bytes response, struct arena *arena)
{
    const PbRawGetResponse *r = PB_DECODE(RawGetResponse, response, arena, NULL);
    struct value *result = r != NULL ? value_new(VALUE_NIL) : NULL;
    if (r != NULL && r->found)
        value_put_bytes(result, from_pb(r->value));
    return result;
}

static struct value *cas_get_result(struct bytes response, struct arena *arena)
{
    const PbCasGetResponse *r = PB_DECODE(CasGetResponse, response, arena, NULL);
    struct value *result = r != NULL ? value_new(r->found ? VALUE_MAP : VALUE_NIL) : NULL;
    if (r != NULL && r->found) {
        value_put_bytes(value_set(result, "value"), from_pb(r->value));
        value_put_u64(value_set(result, "version"), r->version);
    }
    return result;
}

/* A CasScanResponse has the same fields as a RawScanResponse. */
static struct value *scan_result(struct bytes response, bool cas, struct arena *arena)
{
    const PbRawScanResponse *r = PB_DECODE(RawScanResponse, response, arena, NULL);
    if (r == NULL)
        return NULL;
    struct value *result = value_new(VALUE_MAP), *rows = value_set(result, "rows");
    value_put_list(rows);
    for (size_t i = 0; i < r->n_rows; i++) {
        struct value *row = value_add(rows);
        value_put_map(row);
        value_put_bytes(value_set(row, "key"), from_pb(r->rows[i]->key));
        value_put_bytes(value_set(row, "value"), from_pb(r->rows[i]->value));
        if (cas)
            value_put_u64(value_set(row, "version"), r->rows[i]->version);
    }
    if (r->more)
        value_put_bytes(value_set(result, "next"), from_pb(r->next_key));
    return result;
}

static struct value *tso_result(struct bytes response, struct arena *arena)
{
    const PbGetTsoResponse *r = PB_DECODE(GetTsoResponse, response, arena, NULL);
    if (r == NULL)
        return NULL;
    struct value *result = value_new(VALUE_MAP);
    value_set_u64(result, "first", r->first);
    value_set_number(result, "count", r->count);
    return result;
}

static void read_answered(void *user, struct bytes response)
{
    struct keys_op *op = user;
    struct net_status status = net_status_of(response);
    struct arena arena = { 0 };
    struct err e = { 0 };
    bool scans = op->method == NET_RAW_SCAN || op->method == NET_CAS_SCAN;
    err_t rc = status.code;
    if (rc != ERR_OK) {
        /* After NOT_LEADER the dispatcher runs the command again. UNAVAILABLE: a bucket has no leader. */
        if (rc == ERR_REGION_NOT_FOUND || rc == ERR_EPOCH_NOT_MATCH ||
            (scans && rc == ERR_UNAVAILABLE))
            rc = ERR_NOT_LEADER;
        err_set(&e, rc, "%.*s", (int)status.message.len, (const char *)status.message.data);
        op_end(op, rc, e.msg, NULL);
        return;
    }
    struct value *result = scans ? scan_result(response, op->method == NET_CAS_SCAN, &arena)
                           : op->method == NET_GET_TSO ? tso_result(response, &arena)
                           : op->method == NET_CAS_GET ? cas_get_result(response, &arena)
                                                       : raw_get_result(response, &arena);
    arena_free(&arena);
    op_end(op, result != NULL ? ERR_OK : ERR_CORRUPTION, "the response is malformed", result);
}

/* Sends a request in the name of the command's sender. The versioned methods take the same messages as the raw ones. */
static void ask(struct node *n, const struct value *arguments, struct node_cluster_request *request,
                uint16_t method, const ProtobufCMessage *message)
{
    struct keys_op *op = op_new(n, request);
    struct buf body = { 0 };
    op->method = method;
    pb_encode(&body, message);
    node_access_ask(n, arguments, method, &body, env_now(n->env) + TIMEOUT_NS, read_answered, op);
}

static void start_get(struct node *n, const struct value *arguments,
                      struct node_cluster_request *request, uint16_t method)
{
    uint32_t ns;
    struct bytes key = value_get_bytes(arguments, "key", (struct bytes){ 0 });
    if (key.len == 0 || key.len > COMMAND_KEY_MAX)
        fail(request, ERR_INVALID_ARGUMENT, "a key has 1 to 4096 bytes");
    else if (find_namespace(n, arguments, FOR_KEYS, &ns, request))
        ask(n, arguments, request, method,
            &PB(RawGetRequest, .namespace_id = ns, .key = to_pb(key))->base);
}

static void start_scan(struct node *n, const struct value *arguments,
                       struct node_cluster_request *request, uint16_t method)
{
    struct bytes from = value_get_bytes(arguments, "from", (struct bytes){ 0 });
    struct bytes to = value_get_bytes(arguments, "to", (struct bytes){ 0 });
    double limit = value_get_number(arguments, "limit", ROWS_DEFAULT);
    if (from.len > COMMAND_KEY_MAX || to.len > COMMAND_KEY_MAX || !(limit >= 1)) {
        fail(request, ERR_INVALID_ARGUMENT,
             "a bound must be a key of at most 4096 bytes, and the limit at least 1");
        return;
    }
    PbRawScanRequest *q = PB(RawScanRequest, .start_key = to_pb(from),
                             .limit = limit > ROWS_MAX ? ROWS_MAX : (uint32_t)limit);
    if (to.len > 0) { /* a range that ends before it starts is empty */
        q->end_case = FLOTILLA__KV__RAW_SCAN_REQUEST__END_END_KEY;
        q->end_key = to_pb(bytes_compare(from, to) > 0 ? from : to);
    }
    if (find_namespace(n, arguments, FOR_KEYS, &q->namespace_id, request))
        ask(n, arguments, request, method, &q->base);
}

void node_keys_get(struct node *n, const struct value *arguments,
                   struct node_cluster_request *request)
{
    start_get(n, arguments, request, NET_RAW_GET);
}

void node_keys_cas_get(struct node *n, const struct value *arguments,
                       struct node_cluster_request *request)
{
    start_get(n, arguments, request, NET_CAS_GET);
}

void node_keys_scan(struct node *n, const struct value *arguments,
                    struct node_cluster_request *request)
{
    start_scan(n, arguments, request, NET_RAW_SCAN);
}

void node_keys_cas_scan(struct node *n, const struct value *arguments,
                        struct node_cluster_request *request)
{
    start_scan(n, arguments, request, NET_CAS_SCAN);
}

void node_keys_tso(struct node *n, const struct value *arguments,
                   struct node_cluster_request *request)
{
    double given = value_get_number(arguments, "count", 1);
    /* an invalid count becomes 0, which the timestamp oracle refuses */
    uint32_t count = given >= 1 && given <= UINT32_MAX ? (uint32_t)given : 0;
    ask(n, arguments, request, NET_GET_TSO, &PB(GetTsoRequest, .count = count)->base);
}

/* ---- The indexes of assertions ------------------------------------------------------------ */

static void reindex_done(struct node_reindex *r)
{
    struct keys_op *op = container_of(r, struct keys_op, reindex);
    if (r->rc != ERR_OK) {
        /* Temporary errors become NOT_LEADER, so that the dispatcher retries the command. This is safe: reindexing a
         * page is idempotent. */
        op_refuse(op, leader_call_may_repeat(r->rc) ? ERR_NOT_LEADER : r->rc, r->error.msg,
                  &r->hint, cached_leader(op->node, r->ns, r->from));
        return;
    }
    struct value *result = value_new(VALUE_MAP);
    value_put_number(value_set(result, "assertions"), r->assertions);
    value_put_number(value_set(result, "bytes"), (double)r->bytes);
    if (r->next.len > 0)
        value_put_bytes(value_set(result, "next"), r->next);
    op_end(op, ERR_OK, NULL, result);
}

void node_keys_reindex(struct node *n, const struct value *arguments,
                       struct node_cluster_request *request)
{
    uint32_t ns;
    struct bytes from = value_get_bytes(arguments, "from", (struct bytes){ 0 });
    if (from.len > COMMAND_KEY_MAX) {
        fail(request, ERR_INVALID_ARGUMENT,
             "invalid cursor: `from` must be the `next` value of an earlier page");
        return;
    }
    if (!find_namespace(n, arguments, FOR_ASSERTIONS, &ns, request))
        return;
    struct keys_op *op = op_new(n, request);
    must_append(&op->key, from);
    op->reindex = (struct node_reindex){ .ns = ns,
                                         .from = buf_bytes(&op->key),
                                         .deadline = env_now(n->env) + TIMEOUT_NS,
                                         .done = reindex_done };
    node_reindex(n->parts->assertions, &op->reindex);
}

/* ---- Namespaces ----------------------------------------------------------------------------- */

static void create_done(struct node_namespace_create *c)
{
    struct keys_op *op = container_of(c, struct keys_op, create);
    if (c->rc != ERR_OK) {
        op_refuse(op, c->rc, c->error.msg, &c->hint, node_pd_client_leader(op->node->pd_client));
        return;
    }
    struct value *result = value_new(VALUE_MAP);
    value_set_number(result, "id", c->created.id);
    value_set_text(result, "name", c->created.name);
    value_put_bytes(value_set(result, "mode"), mode_shown(&c->created.mode));
    if (c->created.mode.history_s != 0)
        value_set_number(result, "history_s", c->created.mode.history_s);
    if (c->replicas != 0)
        node_cluster_put_replicas(op->node, c->created.id, result);
    op_end(op, ERR_OK, NULL, result);
}

void node_keys_create(struct node *n, const struct value *arguments,
                      struct node_cluster_request *request)
{
    struct keys_op *op = op_new(n, request);
    double replicas = value_get_number(arguments, "replicas", 0);
    op->create = (struct node_namespace_create){
        .name = value_get_bytes(arguments, "name", BYTES("")),
        .mode = value_get_bytes(arguments, "mode", BYTES("")),
        .merge = value_get_bytes(arguments, "merge", BYTES("")),
        .shard = value_get_bytes(arguments, "shard", BYTES("")),
        /* an invalid number becomes UINT32_MAX, which is refused */
        .replicas = replicas >= 0 && replicas <= UINT32_MAX ? (uint32_t)replicas : UINT32_MAX,
        .restoring = value_get_bool(arguments, "restoring", false),
        .deadline = env_now(n->env) + TIMEOUT_NS,
        .done = create_done,
    };
    node_namespaces_create(n->parts->namespaces, &op->create);
}

static void history_written(struct region_write *w)
{
    struct keys_op *op = container_of(w, struct keys_op, history.write);
    if (w->rc != ERR_OK) { /* after NOT_LEADER the sender tries again */
        op_refuse(op, w->rc == ERR_EPOCH_NOT_MATCH ? ERR_NOT_LEADER : w->rc, w->error.msg, &w->hint,
                  node_pd_client_leader(op->node->pd_client));
        return;
    }
    node_pd_service_wake_all(op->node);
    op_end(op, region_write_result(w, 0)->rc, "the namespace was dropped meanwhile", NULL);
}

void node_keys_set_history(struct node *n, const struct value *arguments,
                           struct node_cluster_request *request)
{
    struct keys_op *op = op_new(n, request);
    struct storage_namespace ns;
    struct err e;
    struct bytes name = value_get_bytes(arguments, "name", BYTES(""));
    uint64_t history_s = value_get_u64(arguments, "history_s", UINT64_MAX);
    err_t rc = pd_is_leader(n->pd) ? node_pd_service_check_version(n, PD_VERSION_HISTORY, &e)
                                   : err_set(&e, ERR_NOT_LEADER, "this store is not the PD leader");
    if (rc == ERR_OK && storage_namespace_find(n->store, name, &ns) != ERR_OK)
        rc = err_set(&e, ERR_NOT_FOUND,
                     "there is no namespace \"%.*s\": see flotilla namespace list",
                     (int)(name.len < 64 ? name.len : 64), (const char *)name.data);
    else if (rc == ERR_OK && ns.mode.kind != MODE_TXN)
        rc = err_set(
            &e, ERR_MODE_MISMATCH,
            "namespace \"%s\" cannot keep a history: only one that was created with --mode txn can",
            ns.name);
    else if (rc == ERR_OK && history_s > ns.mode.retention_s)
        rc =
            err_set(&e, ERR_INVALID_ARGUMENT,
                    "the history of namespace \"%s\" can be at most its retention, %u s: for more, "
                    "create a namespace with a longer --retention",
                    ns.name, ns.mode.retention_s);
    if (rc != ERR_OK) {
        op_refuse(op, rc, e.msg, &(struct region_hint){ 0 }, node_pd_client_leader(n->pd_client));
        return;
    }
    if (value_get_bool(arguments, "dry_run", false)) {
        op_end(op, ERR_OK, NULL, NULL);
        return;
    }
    op->history.command = (struct command){ .kind = COMMAND_HISTORY,
                                            .namespace_id = ns.id,
                                            .expected_version = history_s };
    must(command_encode(&op->history.command, &op->key));
    op->history.body = buf_bytes(&op->key);
    op->history.write = (struct region_write){ .commands = &op->history.command,
                                               .bodies = &op->history.body,
                                               .count = 1,
                                               .deadline = env_now(n->env) + TIMEOUT_NS,
                                               .when_full = true,
                                               .announce_at_once = true,
                                               .done = history_written };
    region_propose(n->regions, &op->history.write);
}

void node_keys_drop(struct node *n, const struct value *arguments,
                    struct node_cluster_request *request)
{
    node_drop(n->parts->drops, arguments, request);
}
