/* The command app.timers: a page of the timers of a namespace, from the leader of one region.
 *
 * It scans side rows (txn/row.h), so it passes keys that expire or were deleted, but no others. Only the versioned row
 * has a timer's call. Locks do not count: a call that is committing may be about to change a timer. */
#include "base/container.h"
#include "base/duration.h"
#include "base/hlc.h"
#include "base/msgpack.h"
#include "base/must.h"
#include "cluster/pd_client.h"
#include "node_int.h"
#include "requests.h"
#include "txn/row.h"

enum { PAGE_ROWS = 2000, PAGE_BYTES = 128 << 10 }; /* of side rows */
enum { ARGUMENTS_MAX = 2, ARGUMENT_BYTES_MAX = 128 };
#define TIMEOUT_NS (4 * SECOND) /* shorter than that of a node that has forwarded the command */

node_command_start node_command_timers;

struct listing {
    struct node *node;
    struct node_cluster_request *request;
    struct region_scan scan;
    struct value *page, *timers; /* the second is in the first */
    struct buf stored;
    double now_ms;
};

/* Lists the first arguments, as far as they are short texts or whole numbers. */
static void put_arguments(struct value *list, struct bytes packed)
{
    struct msgpack_token t;
    value_put_list(list);
    for (bool has_more = msgpack_next(&packed, &t);
         has_more && list->count < ARGUMENTS_MAX && msgpack_next(&packed, &t);) {
        if (t.kind == MSGPACK_INT)
            value_put_number(value_add(list), (double)t.i64);
        else if (t.kind == MSGPACK_STR && t.bytes.len <= ARGUMENT_BYTES_MAX)
            value_put_bytes(value_add(list), t.bytes);
        else
            has_more = false;
    }
}

/* In the READ lane. */
static err_t add_timer(void *listing, struct bytes key, uint64_t version, struct bytes stored)
{
    struct listing *l = listing;
    struct txn_side side;
    struct txn_row row;
    struct bytes procedure, arguments;
    if (!txn_side_decode(stored, &side) || side.row.timer.id == 0)
        return ERR_OK;
    err_t rc = storage_read_txn_row(l->node->store, l->scan.args.ns, key, &l->stored, &version,
                                    &stored, &l->scan.error);
    if (rc != ERR_OK || !txn_row_decode(version, stored, &row) || row.timer.id == 0 ||
        !txn_timer_call(&row.timer, &procedure, &arguments))
        return rc == ERR_NOT_FOUND ? ERR_OK : rc; /* it may have run since the scan began */
    struct value *timer = value_add_map(l->timers);
    value_put_bytes(value_set(timer, "key"), key);
    value_put_bytes(value_set(timer, "procedure"), procedure);
    value_set_number(timer, "due_in_s", ((double)hlc_physical(row.timer.due) - l->now_ms) / 1000);
    value_set_number(timer, "failures", row.timer.failures);
    if (bytes_starts_with(procedure, BYTES("."))) /* those of a periodic timer name its procedure */
        put_arguments(value_set(timer, "arguments"), arguments);
    return ERR_OK;
}

static void scanned(struct region_scan *s)
{
    struct listing *l = container_of(s, struct listing, scan);
    struct node_cluster_request *request = l->request;
    if (s->rc == ERR_OK && s->more)
        value_put_bytes(value_set(l->page, "next"), buf_bytes(&s->next));
    request->error = s->error;
    request->result = l->page;
    buf_free(&s->next);
    buf_free(&l->stored);
    node_requests_end_page(l->node, request, s->rc, s->hint.leader_store, s->args.ns,
                           s->args.start);
    free(l);
}

void node_command_timers(struct node *n, const struct value *arguments,
                         struct node_cluster_request *request)
{
    struct storage_namespace ns = { 0 };
    struct err *e = &request->error;
    struct bytes from = value_get_bytes(arguments, "from", BYTES("")),
                 to = value_get_bytes(arguments, "to", BYTES(""));
    err_t rc =
        node_requests_find(n, value_get_bytes(arguments, "namespace", BYTES("")), &ns, request);
    if (rc != ERR_OK) {
        node_cluster_end(request, rc);
        return;
    }
    if (ns.mode.kind != MODE_TXN)
        rc =
            err_set(e, ERR_MODE_MISMATCH, "only namespaces of the modes txn and redis have timers");
    else if (from.len > KEYS_LEN_MAX || to.len > KEYS_LEN_MAX)
        rc = err_set(e, ERR_TOO_LARGE, "a key is too long: at most %d bytes", KEYS_LEN_MAX);
    else if (to.len > 0 && bytes_compare(from, to) > 0)
        rc = err_set(e, ERR_INVALID_ARGUMENT, "the range ends before it starts: swap the keys");
    if (rc != ERR_OK) {
        request->result = NULL;
        node_cluster_end(request, rc);
        return;
    }
    struct listing *l = must_malloc(sizeof *l);
    *l = (struct listing){ .node = n,
                           .request = request,
                           .now_ms = (double)hlc_physical(region_hlc(n->regions)),
                           .page = value_new(VALUE_MAP),
                           .scan = { .args = { .ns = ns.id,
                                               .start = from,
                                               .end = to.len > 0 ? to : (struct bytes){ 0 },
                                               .limit = PAGE_ROWS,
                                               .limit_bytes = PAGE_BYTES },
                                     .deadline = env_now(n->env) + TIMEOUT_NS,
                                     .row = add_timer,
                                     .user = l,
                                     .done = scanned } };
    value_put_list(l->timers = value_set(l->page, "timers"));
    region_scan(n->regions, &l->scan);
}
