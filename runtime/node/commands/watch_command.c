/* The command watch.poll, for watches in the console: one Watch request for a whole range. */
#include "watch_command.h"

#include "access/access.h"
#include "base/duration.h"
#include "base/txn_wire.h"
#include "decode/message.h"
#include "dispatcher/dispatcher.h"
#include "node_int.h"
#include "proto/txnpb.h"

enum { WAIT_MS_MAX = 1000, TIMEOUT_MS = 8000 };

node_command_start node_watch_poll;

void node_put_change(struct value *v, const PbWatchEvent *e)
{
    value_put_map(v);
    value_set_text(v, "kind",
                   e->kind == WATCH_EVENT_PUT      ? "put"
                   : e->kind == WATCH_EVENT_DELETE ? "delete"
                                                   : "expire");
    if (e->key.len > 0)
        value_put_bytes(value_set(v, "key"), from_pb(e->key));
    if (e->kind == WATCH_EVENT_PUT)
        value_put_bytes(value_set(v, "value"), from_pb(e->value));
    if (e->has_previous)
        value_put_bytes(value_set(v, "previous"), from_pb(e->previous));
    value_set_u64(v, "version", e->version);
    value_set_u64(v, "stamp", e->stamp);
}

static void answered(void *user, struct bytes response)
{
    struct node_cluster_request *request = user;
    struct arena arena = { 0 };
    const PbWatchResponse *r = PB_DECODE(WatchResponse, response, &arena, NULL);
    request->rc = pb_status(r != NULL ? r->status : NULL, &request->error);
    if (r != NULL && request->rc == ERR_OK) {
        request->result = value_new(VALUE_MAP);
        value_set_u64(request->result, "mark", r->mark);
        struct value *events = value_set(request->result, "events");
        value_put_list(events);
        for (size_t i = 0; i < r->n_events; i++) {
            struct value *event = value_add(events);
            node_put_change(event, r->events[i]);
            value_set_bool(event, "catch_up", r->catch_up);
        }
    }
    arena_free(&arena);
    request->done(request);
}

void node_watch_poll(struct node *n, const struct value *arguments,
                     struct node_cluster_request *request)
{
    struct storage_namespace ns;
    struct buf body = { 0 };
    struct bytes name = value_get_bytes(arguments, "namespace", BYTES("default"));
    request->result = NULL;
    if (!node_pd_client_namespace_by_name(n->pd_client, name, &ns)) {
        request->rc = err_set(&request->error, ERR_NOT_FOUND, "there is no namespace of that name");
        request->done(request);
        return;
    }
    uint64_t wait_ms = value_get_u64(arguments, "wait_ms", 0);
    PbWatchRequest *q = PB(WatchRequest, .namespace_id = ns.id, .whole_range = true);
    q->key = to_pb(value_get_bytes(arguments, "from", BYTES("")));
    q->end_key = to_pb(value_get_bytes(arguments, "to", BYTES("")));
    if (q->end_key.len > 0)
        q->end_case = FLOTILLA__TXN__WATCH_REQUEST__END_END_KEY;
    /* a mark that is no number must be refused, not taken for "now" */
    if (value_get(arguments, "mark") != NULL)
        q->mark = value_get_u64(arguments, "mark", UINT64_MAX);
    q->every_change = value_get_bool(arguments, "every_change", false);
    q->want_previous = value_get_bool(arguments, "previous", false);
    q->wait_ms = wait_ms < WAIT_MS_MAX ? (uint32_t)wait_ms : WAIT_MS_MAX;
    PB_ENCODE(&body, q);
    node_access_ask(n, arguments, NET_WATCH, &body, env_now(n->env) + TIMEOUT_MS * MS, answered,
                    request);
}
