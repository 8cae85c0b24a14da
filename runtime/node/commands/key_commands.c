/* The commands that rebuild the indexes of a namespace, and create, change or drop one. They run on the leader of the
 * system region, or for indexes on that of the key's region. Other stores answer NOT_LEADER and name the leader, if
 * they know it. The dispatcher then forwards the command. */
#include "assertions/reindex.h"
#include "base/container.h"
#include "base/duration.h"
#include "base/must.h"
#include "cluster/pd_client.h"
#include "cluster/pd_service.h"
#include "cluster_commands.h"
#include "drop/drop.h"
#include "drop/purge.h"
#include "handlers/namespaces.h"
#include "parts.h"
#include "requests.h"

#define TIMEOUT_NS (4 * SECOND) /* shorter than that of a node that has forwarded the command */

node_command_start node_keys_reindex, node_keys_create, node_keys_set_history, node_keys_drop,
    node_keys_purge;

/* One command, from its arguments to its result. */
struct keys_op {
    struct node *node;
    struct node_cluster_request *request;
    union {
        struct node_reindex reindex;
        struct node_namespace_create create;
        struct {
            struct region_write write;
            struct command command;
            struct bytes body;
        } history;
    };
    struct buf encoded; /* `history.body` */
};

static struct keys_op *op_new(struct node *n, struct node_cluster_request *request)
{
    struct keys_op *op = must_calloc(1, sizeof *op);
    op->node = n;
    op->request = request;
    request->result = value_new(VALUE_NIL);
    return op;
}

/* Ends a command for the system region. `leader`: of that region; 0: not known. */
static void op_end(struct keys_op *op, err_t rc, const char *why, uint64_t leader)
{
    leader = leader != 0 ? leader : node_pd_client_leader(op->node->pd_client);
    if (rc != ERR_OK)
        rc = err_set(&op->request->error, rc == ERR_REGION_NOT_FOUND ? ERR_NOT_LEADER : rc, "%s",
                     why);
    if (rc == ERR_NOT_LEADER && leader != op->node->node_id)
        op->request->leader = leader;
    node_cluster_end(op->request, rc);
    buf_free(&op->encoded);
    free(op);
}

/* ---- The indexes of assertions ------------------------------------------------------------ */

static void reindex_done(struct node_reindex *r)
{
    struct keys_op *op = container_of(r, struct keys_op, reindex);
    struct value *result = op->request->result;
    value_put_map(result);
    value_put_number(value_set(result, "assertions"), r->assertions);
    value_put_number(value_set(result, "bytes"), (double)r->bytes);
    if (r->rc == ERR_OK && r->next.len > 0)
        value_put_bytes(value_set(result, "next"), r->next);
    op->request->error = r->error;
    node_requests_end_page(op->node, op->request, r->rc, r->hint.leader_store, r->ns, r->from);
    free(op);
}

void node_keys_reindex(struct node *n, const struct value *arguments,
                       struct node_cluster_request *request)
{
    uint32_t ns = 0;
    struct bytes from = value_get_bytes(arguments, "from", (struct bytes){ 0 });
    err_t rc = from.len <= COMMAND_KEY_MAX
                   ? node_requests_namespace(n, arguments, NODE_ASSERTIONS, &ns, request)
                   : err_set(&request->error, ERR_INVALID_ARGUMENT,
                             "invalid cursor: `from` must be the `next` value of an earlier page");
    if (rc != ERR_OK) {
        node_cluster_end(request, rc);
        return;
    }
    struct keys_op *op = op_new(n, request);
    op->reindex = (struct node_reindex){
        .ns = ns, .from = from, .deadline = env_now(n->env) + TIMEOUT_NS, .done = reindex_done
    };
    node_reindex(n->parts->assertions, &op->reindex);
}

/* ---- Namespaces ----------------------------------------------------------------------------- */

static void create_done(struct node_namespace_create *c)
{
    struct keys_op *op = container_of(c, struct keys_op, create);
    struct value *result = op->request->result;
    if (c->rc == ERR_OK) {
        value_put_map(result);
        value_set_number(result, "id", c->created.id);
        value_set_text(result, "name", c->created.name);
        value_put_bytes(value_set(result, "mode"), mode_shown(&c->created.mode));
        if (c->created.mode.history_s != 0)
            value_set_number(result, "history_s", c->created.mode.history_s);
        if (c->replicas != 0)
            node_cluster_put_replicas(op->node, c->created.id, result);
    }
    op_end(op, c->rc, c->error.msg, c->hint.leader_store);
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
        .origin = value_get_bytes(arguments, "origin", BYTES("")),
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
        op_end(op, w->rc == ERR_EPOCH_NOT_MATCH ? ERR_NOT_LEADER : w->rc, w->error.msg,
               w->hint.leader_store);
        return;
    }
    node_pd_service_wake_all(op->node);
    op_end(op, region_write_result(w, 0)->rc, "the namespace was dropped meanwhile",
           /* leader */ 0);
}

void node_keys_set_history(struct node *n, const struct value *arguments,
                           struct node_cluster_request *request)
{
    struct keys_op *op = op_new(n, request);
    struct storage_namespace ns;
    struct err e = { 0 };
    struct bytes name = value_get_bytes(arguments, "name", BYTES(""));
    uint64_t history_s = value_get_u64(arguments, "history_s", UINT64_MAX);
    err_t rc = pd_check_leader(n->pd, &e);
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
    if (rc != ERR_OK || value_get_bool(arguments, "dry_run", false)) {
        op_end(op, rc, e.msg, /* leader */ 0);
        return;
    }
    op->history.command = (struct command){ .kind = COMMAND_HISTORY,
                                            .namespace_id = ns.id,
                                            .expected_version = history_s };
    must(command_encode(&op->history.command, &op->encoded));
    op->history.body = buf_bytes(&op->encoded);
    op->history.write = (struct region_write){ .commands = &op->history.command,
                                               .bodies = &op->history.body,
                                               .count = 1,
                                               .deadline = env_now(n->env) + TIMEOUT_NS,
                                               .write_class = WRITE_UPKEEP,
                                               .announce_at_once = true,
                                               .done = history_written };
    region_propose(n->regions, &op->history.write);
}

void node_keys_drop(struct node *n, const struct value *arguments,
                    struct node_cluster_request *request)
{
    node_drop(n->parts->drops, arguments, request);
}

void node_keys_purge(struct node *n, const struct value *arguments,
                     struct node_cluster_request *request)
{
    node_cluster_end(request, node_purge_for_follower(n->parts->purge, arguments, request));
}
