/* Calls between two nodes whose link is broken, as the store in the middle and the receiver handle them.
 *
 *   A --NET_RELAY--> this store --NET_RELAY--> B: the handler of the inner method, with A as its caller
 *
 * 1. A request is passed on once, and never repeated or passed on by a second store. So it is done at most once, as on
 *    a direct connection.
 * 2. A gains no rights. The store in the middle knows A by its hello and certificate, and says who it is. B believes
 *    that only of a store, which has all rights anyway. Gateways pass nothing on. */
#include "net_int.h"

#include <stdlib.h>

#include "base/container.h"
#include "envelope.h"
#include "net/peers.h"

struct relayed {
    struct list link; /* server->relayed */
    struct net_call *call;
    struct net_peer_call onward;
};

/* Answers the caller with the response `body`, or with the reason `rc` why there is none. */
static void onward_done(struct net_peer_call *onward, err_t rc, struct bytes body)
{
    struct relayed *r = container_of(onward, struct relayed, onward);
    struct net_call *call = r->call;
    if (rc == ERR_OK)
        call->request.method = onward->method;
    list_remove(&r->link);
    free(r);
    if (rc == ERR_OK)
        net_call_reply_bytes(call, body);
    else
        net_call_fail(call, rc, "the other store has not answered");
}

static void cancel(void *user)
{
    struct relayed *r = user;
    onward_done(&r->onward, net_peers_cancel(&r->onward) ? ERR_UNDETERMINED : ERR_UNAVAILABLE,
                (struct bytes){ 0 });
}

void net_relay_cancel_all(struct net_server *s)
{
    while (!list_empty(&s->relayed))
        cancel(container_of(s->relayed.next, struct relayed, link));
}

static void pass_on(void *user, struct net_call *call)
{
    struct net_conn *c = call->conn;
    struct net_server *s = c->server;
    struct bytes body = call->request.body;
    struct net_envelope e;
    struct relayed *r;
    (void)user;
    if (!net_envelope_take(&body, &e) || e.from != c->store || e.to == s->node_id) {
        net_call_fail(call, ERR_INVALID_ARGUMENT, "the envelope names the wrong nodes");
        return;
    }
    if (s->peers == NULL || (r = malloc(sizeof *r)) == NULL) {
        net_call_fail(call, ERR_UNAVAILABLE, "this node passes no requests on");
        return;
    }
    e.flags |= c->gateway ? NET_ENVELOPE_OF_GATEWAY : 0;
    r->call = call;
    r->onward = (struct net_peer_call){ .method = e.method,
                                        .body = body,
                                        .trace = call->request.trace,
                                        .zone = call->request.zone,
                                        .deadline = call->request.deadline,
                                        .urgent = (e.flags & NET_ENVELOPE_URGENT) != 0,
                                        .impatient = (e.flags & NET_ENVELOPE_IMPATIENT) != 0,
                                        .done = onward_done };
    list_push_back(&s->relayed, &r->link);
    net_peers_pass_on(s->peers, &e, &r->onward);
    (void)net_call_park(call); /* it may be a long poll */
    net_call_on_cancel(call, cancel, r);
}

const struct net_handler net_relay_handler = {
    .method = NET_RELAY, .name = "Relay", .handle = pass_on, .internal = true
};

void net_relay_dispatch(struct net_conn *c, const struct net_frame *f)
{
    struct net_frame inner = *f;
    struct net_envelope e;
    struct net_origin *origin = NULL;
    if (!net_envelope_take(&inner.body, &e) || e.to != c->server->node_id || c->gateway ||
        (origin = malloc(sizeof *origin)) == NULL) {
        net_call_start(c, f, &net_relay_handler, /* origin */ NULL);
        return;
    }
    if (e.method == NET_ENVELOPE_PROBE) {
        free(origin);
        net_out_frame(
            c, &(struct net_frame){ .kind = NET_FRAME_RESPONSE, .request_id = f->request_id });
        return;
    }
    const struct net_caller *relay = net_call_caller(c);
    origin->peer = *relay->peer;
    origin->peer.is_gateway = (e.flags & NET_ENVELOPE_OF_GATEWAY) != 0;
    origin->caller = (struct net_caller){ .peer = &origin->peer,
                                          .store = e.from,
                                          .is_relayed = true,
                                          .checks_users = relay->checks_users,
                                          .response_max = relay->response_max };
    inner.method = e.method;
    net_call_start(c, &inner, net_server_handler(c->server, e.method), origin);
}
