/* The commands txn.read and txn.commit, from which lua/lib/txn.lua makes transactions; txn.snapshot and txn.history;
 * txn.call and txn.trace. Each becomes a request to the handler that clients reach, which checks rights and limits. */
#include <inttypes.h>
#include <stdio.h>

#include "access/access.h"
#include "base/container.h"
#include "base/decimal.h"
#include "base/duration.h"
#include "base/hlc.h"
#include "base/msgpack.h"
#include "base/must.h"
#include "base/pb.h"
#include "base/value_msgpack.h"
#include "cluster/pd_client.h"
#include "decode/message.h"
#include "dispatcher/dispatcher.h"
#include "fields/txnpb.h"
#include "leader_call.h"
#include "node_int.h"
#include "proto/txnpb.h"
#include "watch_command.h"

/* Longer than the locks of a dead coordinator last. */
#define TIMEOUT_NS (8 * SECOND)

node_command_start node_txn_command_read, node_txn_command_commit, node_txn_command_snapshot,
    node_txn_command_history, node_txn_command_call, node_txn_command_trace;

static ProtobufCBinaryData bytes_of(const struct value *map, const char *name)
{
    return to_pb(value_get_bytes(map, name, BYTES("")));
}

static uint32_t u32_of(const struct value *map, const char *name)
{
    uint64_t n = value_get_u64(map, name, 0);
    return n < UINT32_MAX ? (uint32_t)n : UINT32_MAX;
}

/* Returns 0 only if the field is missing. What is no stamp must be refused, not taken for "now". */
static uint64_t stamp_of(const struct value *map, const char *name)
{
    uint64_t stamp = value_get_u64(map, name, 0);
    return stamp == 0 && value_get(map, name) != NULL ? 1 : stamp;
}

static void end(struct node_cluster_request *request, err_t rc, struct value *result)
{
    /* Nothing was done. After NOT_LEADER the dispatcher runs the command again. */
    request->rc = rc == ERR_REGION_NOT_FOUND || rc == ERR_EPOCH_NOT_MATCH ? ERR_NOT_LEADER : rc;
    request->result = result;
    request->done(request);
}

/* False: the request has ended with an error. */
static bool find_namespace(struct node *n, const struct value *arguments, uint32_t *ret,
                           struct node_cluster_request *request)
{
    struct storage_namespace ns;
    struct bytes name = value_get_bytes(arguments, "namespace", BYTES("default"));
    if (!node_pd_client_namespace_by_name(n->pd_client, name, &ns)) {
        end(request, err_set(&request->error, ERR_NOT_FOUND, "there is no namespace of that name"),
            NULL);
        return false;
    }
    *ret = ns.id;
    return true;
}

/* ---- txn.read ---- */

static struct value *page_of(const PbTxnReadResponse *r)
{
    struct value *page = value_new(VALUE_MAP), *rows = value_set(page, "rows");
    value_put_list(rows);
    for (size_t i = 0; i < r->n_rows; i++) {
        struct value *row = value_add(rows);
        value_put_map(row);
        value_put_bytes(value_set(row, "key"), from_pb(r->rows[i]->key));
        value_put_bytes(value_set(row, "value"), from_pb(r->rows[i]->value));
        value_set_u64(row, "version", r->rows[i]->version);
        if (r->rows[i]->expires != 0) {
            value_set_u64(row, "expires", r->rows[i]->expires);
            value_set_number(row, "ttl_ms", (double)r->rows[i]->ttl_ms);
        } else if (r->rows[i]->lease_key.len > 0) {
            value_put_bytes(value_set(row, "lease_key"), from_pb(r->rows[i]->lease_key));
            value_set_u64(row, "lease_version", r->rows[i]->lease_version);
        }
    }
    value_set_u64(page, "read_stamp", r->read_stamp);
    if (r->more)
        value_put_bytes(value_set(page, "next"), from_pb(r->next_key));
    return page;
}

static void read_answered(void *user, struct bytes response)
{
    struct node_cluster_request *request = user;
    struct arena arena = { 0 };
    const PbTxnReadResponse *r = PB_DECODE(TxnReadResponse, response, &arena, NULL);
    err_t rc = pb_status(r != NULL ? r->status : NULL, &request->error);
    end(request, rc, r != NULL && rc == ERR_OK ? page_of(r) : NULL);
    arena_free(&arena);
}

void node_txn_command_read(struct node *n, const struct value *arguments,
                           struct node_cluster_request *request)
{
    struct buf body = { 0 };
    bool is_range = value_get(arguments, "key") == NULL;
    PbTxnReadRequest *q = PB(TxnReadRequest, .key = bytes_of(arguments, is_range ? "from" : "key"),
                             .limit = u32_of(arguments, "limit"),
                             .reverse = value_get_bool(arguments, "reverse", false),
                             .snapshot = stamp_of(arguments, "snapshot"));
    if (is_range && bytes_of(arguments, "to").len > 0) {
        q->end_case = FLOTILLA__TXN__TXN_READ_REQUEST__END_END_KEY;
        q->end_key = bytes_of(arguments, "to");
    } else if (is_range) {
        q->end_case = FLOTILLA__TXN__TXN_READ_REQUEST__END_UNBOUNDED;
        q->unbounded = true;
    }
    if (!find_namespace(n, arguments, &q->namespace_id, request))
        return;
    PB_ENCODE(&body, q);
    node_access_ask(n, arguments, NET_TXN_READ, &body, env_now(n->env) + TIMEOUT_NS, read_answered,
                    request);
}

/* ---- txn.snapshot ---- */

static void snapshot_answered(void *user, struct bytes response)
{
    struct node_cluster_request *request = user;
    struct arena arena = { 0 };
    struct value *result = NULL;
    const PbSnapshotResponse *r = PB_DECODE(SnapshotResponse, response, &arena, NULL);
    err_t rc = pb_status(r != NULL ? r->status : NULL, &request->error);
    if (r != NULL && rc == ERR_OK)
        value_set_u64(result = value_new(VALUE_MAP), "stamp", r->stamp);
    arena_free(&arena);
    end(request, rc, result);
}

void node_txn_command_snapshot(struct node *n, const struct value *arguments,
                               struct node_cluster_request *request)
{
    struct buf body = { 0 };
    PbSnapshotRequest *q =
        PB(SnapshotRequest, .at = stamp_of(arguments, "at"), .ago_ms = u32_of(arguments, "ago_ms"));
    if (!find_namespace(n, arguments, &q->namespace_id, request))
        return;
    PB_ENCODE(&body, q);
    node_access_ask(n, arguments, NET_SNAPSHOT, &body, env_now(n->env) + TIMEOUT_NS,
                    snapshot_answered, request);
}

/* ---- txn.history ---- */

static void history_answered(void *user, struct bytes response)
{
    struct node_cluster_request *request = user;
    struct arena arena = { 0 };
    struct value *page = NULL;
    const PbHistoryResponse *r = PB_DECODE(HistoryResponse, response, &arena, NULL);
    err_t rc = pb_status(r != NULL ? r->status : NULL, &request->error);
    if (r != NULL && rc == ERR_OK) {
        struct value *changes = value_set(page = value_new(VALUE_MAP), "changes");
        value_put_list(changes);
        for (size_t i = 0; i < r->n_changes; i++)
            node_put_change(value_add(changes), r->changes[i]);
        if (r->cursor.len > 0)
            value_put_bytes(value_set(page, "cursor"), from_pb(r->cursor));
    }
    arena_free(&arena);
    end(request, rc, page);
}

void node_txn_command_history(struct node *n, const struct value *arguments,
                              struct node_cluster_request *request)
{
    struct buf body = { 0 };
    PbHistoryRequest *q =
        PB(HistoryRequest, .key = bytes_of(arguments, "key"), .limit = u32_of(arguments, "limit"),
           .cursor = bytes_of(arguments, "cursor"));
    if (!find_namespace(n, arguments, &q->namespace_id, request))
        return;
    PB_ENCODE(&body, q);
    node_access_ask(n, arguments, NET_HISTORY, &body, env_now(n->env) + TIMEOUT_NS,
                    history_answered, request);
}

/* ---- txn.commit ---- */

static void commit_answered(void *user, struct bytes response)
{
    struct node_cluster_request *request = user;
    struct arena arena = { 0 };
    struct value *result = NULL;
    const PbTxnResponse *r = PB_DECODE(TxnResponse, response, &arena, NULL);
    err_t rc = pb_status(r != NULL ? r->status : NULL, &request->error);
    if (r != NULL && (rc == ERR_OK || rc == ERR_CONFLICT)) {
        char sum[UNITS_TEXT_MAX];
        snprintf(sum, sizeof sum, "%" PRId64, r->sum);
        result = value_new(VALUE_MAP);
        value_set_u64(result, "version", r->version);
        value_set_text(result, "sum", sum);
        if (rc == ERR_CONFLICT)
            value_set_number(result, "failed_check", r->failed_check + 1.0);
    }
    arena_free(&arena);
    end(request, result != NULL ? ERR_OK : rc, result);
}

static PbTxnCheck *check_of(const struct value *v, struct arena *arena)
{
    return PB_NEW(arena, TxnCheck, .kind = u32_of(v, "kind"), .key = bytes_of(v, "key"),
                  .version = value_get_u64(v, "version", 0), .value = bytes_of(v, "value"),
                  .end_key = bytes_of(v, "end_key"),
                  .read_stamp = value_get_u64(v, "read_stamp", 0));
}

static PbTxnWrite *write_of(const struct value *v, struct arena *arena)
{
    PbTxnWrite *w = PB_NEW(arena, TxnWrite, .key = bytes_of(v, "key"),
                           .value = bytes_of(v, "value"), .lease_key = bytes_of(v, "lease_key"),
                           .lease_version = value_get_u64(v, "lease_version", 0),
                           .keep_expiry = value_get_bool(v, "keep_expiry", false));
    if (decimal_parse(value_get_bytes(v, "delta", BYTES("0")), &w->delta))
        w->kind = u32_of(v, "kind"); /* else 0, which the handler refuses */
    if (value_get(v, "ttl_ms") != NULL) {
        w->expiry_case = FLOTILLA__TXN__TXN_WRITE__EXPIRY_TTL_MS;
        w->ttl_ms = value_get_u64(v, "ttl_ms", 0);
    }
    return w;
}

void node_txn_command_commit(struct node *n, const struct value *arguments,
                             struct node_cluster_request *request)
{
    const struct value *checks = value_get(arguments, "checks"),
                       *writes = value_get(arguments, "writes");
    struct arena arena = { 0 };
    struct buf body = { 0 };
    PbTxnRequest *q = PB(TxnRequest, .namespace_id = 0);
    if (checks == NULL || checks->kind != VALUE_LIST || writes == NULL ||
        writes->kind != VALUE_LIST) {
        end(request,
            err_set(&request->error, ERR_INVALID_ARGUMENT, "checks and writes must be lists"),
            NULL);
        return;
    }
    if (!find_namespace(n, arguments, &q->namespace_id, request))
        return;
    for (size_t i = 0; i < checks->count; i++)
        PB_ADD(&arena, q, checks, check_of(&checks->items[i], &arena));
    for (size_t i = 0; i < writes->count; i++)
        PB_ADD(&arena, q, writes, write_of(&writes->items[i], &arena));
    PB_ENCODE(&body, q);
    arena_free(&arena);
    node_access_ask(n, arguments, NET_TXN, &body, env_now(n->env) + TIMEOUT_NS, commit_answered,
                    request);
}

/* ---- txn.call, txn.trace ---- */

struct call {
    struct node *node;
    const struct value *arguments;
    struct node_cluster_request *request; /* its `error` is that of the last response */
    struct net_once once;
    struct net_once_hold hold;
    struct buf fields; /* of the CallRequest, with the home; `once` has the others */
    struct node_cluster_delay pause;
    uint64_t began;
    unsigned attempts;
};

static struct value *trace_of(struct bytes response)
{
    struct value *list = NULL;
    for (struct pb_field f; list == NULL && pb_next(&response, &f);)
        if (f.number == PB_CALL_RESPONSE_TRACE && f.type == PB_BYTES &&
            value_msgpack_decode(f.bytes, &list, NULL) != ERR_OK)
            break;
    return list;
}

/* An error with a trace is a result too, because an error has only a message. */
static void end_call(struct call *c, struct bytes packed, struct bytes response)
{
    struct node_cluster_request *request = c->request;
    struct value *result = NULL, *values = NULL, *traces = trace_of(response);
    bool has_trace = traces != NULL && traces->count == 1;
    err_t rc = request->error.code;
    if (net_once_is_in_doubt(&c->once)) {
        const struct err last = request->error;
        rc = err_set(&request->error, ERR_UNDETERMINED,
                     "the call may have been done (%s): read its keys before you call again",
                     last.msg);
    } else if (rc == ERR_OK || rc == ERR_CALL_REFUSED || rc == ERR_CALL_WAITS || has_trace) {
        result = value_new(VALUE_MAP);
        if (has_trace) {
            value_put_copy(value_set(result, "trace"), &traces->items[0]);
            value_set_text(result, "message", request->error.msg);
        }
        value_set_text(result, "code", err_name(rc));
        value_set_u64(result, "place", c->once.place);
        if (value_msgpack_decode(packed, &values, NULL) == ERR_OK) {
            value_set_number(result, "count", (double)values->count);
            value_put_copy(value_set(result, "values"), values);
        }
    }
    value_free(values);
    value_free(traces);
    net_once_release(&c->node->console_ids, &c->hold, /* is_needed */ false);
    buf_free(&c->fields);
    free(c);
    end(request, result != NULL ? ERR_OK : rc, result);
}

static void call_answered(void *user, struct bytes response)
{
    struct call *c = user;
    const struct net_status status = net_status_of(response);
    const struct net_once_response r = net_once_read_call(status.code, response);
    enum net_once_next next = net_once_take(&c->once, &r);
    uint64_t pause_ns =
        next == NET_ONCE_GO_HOME ? 0 : leader_call_pause_ns(c->attempts++, 200 * MS);
    struct net_once_ids *ids = &c->node->console_ids;
    ids->last = r.stamp > ids->last ? r.stamp : ids->last;
    if (r.code == ERR_HLC_REFUSED)
        net_once_lower(&c->once, ids);
    c->request->error = (struct err){ 0 };
    if (r.code != ERR_OK)
        err_set(&c->request->error, r.code, "%.*s", (int)status.message.len,
                (const char *)status.message.data);
    if (next == NET_ONCE_GO_HOME)
        pb_append_item(&c->fields, PB_CALL_REQUEST_KEY, r.home);
    if (next == NET_ONCE_END || next == NET_ONCE_UNKNOWN || next == NET_ONCE_WAITS ||
        node_cluster_is_stopped(c->node) ||
        env_now(c->node->env) + 2 * pause_ns >= c->began + TIMEOUT_NS)
        end_call(c, r.result, response);
    else
        node_cluster_delay(c->node, &c->pause, pause_ns);
}

static void send_call(struct env_timer *timer)
{
    struct call *c = container_of(timer, struct call, pause.timer);
    struct node *n = c->node;
    uint64_t waited_ms = (env_now(n->env) - c->began) / MS;
    uint32_t wait_ms = u32_of(c->arguments, "wait_ms");
    uint8_t fields[NET_ONCE_CONTEXT_BYTES + NET_ONCE_CALL_BYTES], *at = fields;
    struct buf body = { 0 };
    list_remove(&c->pause.link);
    if (node_cluster_is_stopped(n)) {
        err_set(&c->request->error, ERR_UNAVAILABLE, "the node is stopping");
        end_call(c, /* packed */ BYTES(""), /* response */ BYTES(""));
        return;
    }
    if (n->console_ids.random == 0)
        n->console_ids.random = env_random_u64(n->env);
    if (net_once_needs_number(&c->once)) {
        net_once_draw(&c->once, &n->console_ids, hlc_pack(env_wall(n->env) / MS, 0));
        net_once_hold(&n->console_ids, &c->hold, c->once.seq);
    }
    net_once_put_context(&c->once, net_once_answered(&n->console_ids, &c->once), &at);
    net_once_put_call(&c->once, waited_ms < wait_ms ? wait_ms - (uint32_t)waited_ms : 0, &at);
    must_append(&body, bytes_from(fields, (size_t)(at - fields)));
    must_append(&body, buf_bytes(&c->fields));
    node_access_ask(n, c->arguments, NET_CALL, &body, c->began + TIMEOUT_NS, call_answered, c);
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

static void begin_call(struct node *n, const struct value *arguments, PbCallRequest *q,
                       struct node_cluster_request *request)
{
    struct buf packed = { 0 };
    q->key = bytes_of(arguments, "home");
    q->procedure = bytes_of(arguments, "procedure");
    if (!find_namespace(n, arguments, &q->namespace_id, request))
        return;
    err_t rc = pack(value_get(arguments, "tokens"), &packed, &request->error);
    q->arguments = to_pb(buf_bytes(&packed));
    if (rc == ERR_OK) {
        struct call *c = must_malloc(sizeof *c);
        *c = (struct call){ .node = n,
                            .arguments = arguments,
                            .request = request,
                            .once = { .home = q->key.len > 0 ? NET_ONCE_FINAL : NET_ONCE_NO_HOME,
                                      .waits_in_doubt = true,
                                      .place = value_get_u64(arguments, "place", 0) },
                            .pause.timer.fire = send_call,
                            .began = env_now(n->env) };
        list_init(&c->pause.link);
        PB_ENCODE(&c->fields, q);
        send_call(&c->pause.timer);
    } else {
        end(request, rc, NULL);
    }
    buf_free(&packed);
}

void node_txn_command_call(struct node *n, const struct value *arguments,
                           struct node_cluster_request *request)
{
    begin_call(n, arguments, PB(CallRequest), request);
}

/* It is no argument of txn.call, because a store of an earlier release would ignore that, and commit a dry run. */
void node_txn_command_trace(struct node *n, const struct value *arguments,
                            struct node_cluster_request *request)
{
    bool is_dry_run = value_get_bool(arguments, "is_dry_run", true);
    begin_call(n, arguments, PB(CallRequest, .trace = true, .dry_run = is_dry_run), request);
}
