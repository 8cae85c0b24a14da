/* Calls between two nodes whose link is broken, as the store in the middle and the receiver handle them.
 *
 *   A --NET_RELAY--> this store --NET_RELAY--> B: the handler of the inner method, with A as its caller
 *
 * 1. Each store on the way passes a request on once, and never repeats it. So it is done at most once, as on a direct
 *    connection. At most seven stores do that, so that it does not go round in a circle.
 * 2. A gains no rights. The store in the middle knows A by its hello and certificate, and says who it is. B believes
 *    that only of a store, which has all rights anyway. Gateways pass nothing on.
 * 3. A store on the way admits a request by the limits of its method, and reserves memory for a usual response.
 *    If that of a read is larger and finds no room, it is lost, as on a broken connection. */
#include "net_int.h"

#include <stdlib.h>

#include "base/container.h"
#include "base/duration.h"
#include "env/marks.h"
#include "envelope.h"
#include "net/peers.h"

#define LONG_NS SECOND /* a request without a response after this time may be a long poll */

struct relayed {
    struct list link; /* server->relayed */
    struct net_call *call;
    struct net_peer_call onward;
    struct env_timer long_wait;
};

/* Answers the caller with the response `body`, or with the reason `rc` why there is none. */
static void onward_done(struct net_peer_call *onward, err_t rc, struct bytes body)
{
    struct relayed *r = container_of(onward, struct relayed, onward);
    struct net_call *call = r->call;
    const struct net_handler *h = net_server_handler(call->conn->server, onward->method);
    if (rc == ERR_OK && (env_rare(call->conn->server->env, ENV_MARK_RELAYED_RESPONSE_LOST) ||
                         (h != NULL && h->only_reads && !net_call_hold(call, body.len))))
        rc = ERR_UNDETERMINED;
    if (rc == ERR_OK)
        call->request.method = onward->method;
    list_remove(&r->link);
    env_timer_stop(call->conn->server->env, &r->long_wait);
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

static void park(struct env_timer *timer)
{
    net_call_park(container_of(timer, struct relayed, long_wait)->call);
}

static void pass_on(void *user, struct net_call *call)
{
    struct net_conn *c = call->conn;
    struct net_server *s = c->server;
    struct bytes body = call->request.body;
    struct net_envelope e;
    struct relayed *r;
    (void)user;
    if (!net_envelope_take(&body, &e) || e.to == s->node_id ||
        (e.from != c->store && (c->gateway || e.flags < NET_ENVELOPE_HOP))) {
        net_call_fail(call, ERR_INVALID_ARGUMENT, "the envelope names the wrong nodes");
        return;
    }
    if (s->peers == NULL || e.flags > UINT8_MAX - NET_ENVELOPE_HOP ||
        (r = malloc(sizeof *r)) == NULL) {
        net_call_fail(call, ERR_UNAVAILABLE, "this node passes no requests on");
        return;
    }
    e.flags |= c->gateway ? NET_ENVELOPE_OF_GATEWAY : 0;
    e.flags += NET_ENVELOPE_HOP;
    r->call = call;
    r->long_wait = (struct env_timer){ .fire = park };
    r->onward = (struct net_peer_call){ .method = e.method,
                                        .body = body,
                                        .trace = call->request.trace,
                                        .zone = call->request.zone,
                                        .deadline = call->request.deadline,
                                        .owner = UINT32_MAX, /* the envelope names none */
                                        .urgent = (e.flags & NET_ENVELOPE_URGENT) != 0,
                                        .impatient = (e.flags & NET_ENVELOPE_IMPATIENT) != 0,
                                        .done = onward_done };
    list_push_back(&s->relayed, &r->link);
    net_peers_pass_on(s->peers, &e, &r->onward);
    net_call_expect_mean(call);
    env_timer_start(s->env, &r->long_wait, LONG_NS);
    net_call_on_cancel(call, cancel, r);
}

const struct net_handler net_relay_handler = {
    .method = NET_RELAY, .name = "Relay", .handle = pass_on, .internal = true
};

/* Handles a message or a probe that has reached its receiver. */
static void receive(struct net_conn *c, const struct net_envelope *e, const struct net_frame *f)
{
    struct net_server *s = c->server;
    struct bytes body = f->body;
    struct net_store_hello sender = { .store = e->from, .is_relayed = true };
    uint16_t len;
    /* A refused message is only lost: it may be from before its sender's last start, and the connection is not the
     * sender's. */
    if ((e->flags & (NET_ENVELOPE_MESSAGE | NET_ENVELOPE_OF_GATEWAY)) == NET_ENVELOPE_MESSAGE &&
        s->push != NULL && take_u64(&body, &sender.incarnation) && take_u16(&body, &len) &&
        take_bytes(&body, len, &sender.starts) &&
        (s->check_store == NULL ||
         s->check_store(s->check_store_user, &sender, &(struct err){ 0 }) == ERR_OK)) {
        s->stats.pushes++;
        s->stats.protocol_errors +=
            s->push(s->push_user, e->from, sender.incarnation, e->method, body) != ERR_OK;
    }
    net_out_frame(c, &(struct net_frame){ .kind = NET_FRAME_RESPONSE,
                                          .method = e->method,
                                          .request_id = f->request_id });
}

void net_relay_dispatch(struct net_conn *c, const struct net_frame *f)
{
    struct net_frame inner = *f;
    struct net_envelope e = { 0 };
    struct net_origin *origin = NULL;
    bool is_here = net_envelope_take(&inner.body, &e) && e.to == c->server->node_id && !c->gateway;
    if (is_here && (e.method == NET_ENVELOPE_PROBE || (e.flags & NET_ENVELOPE_MESSAGE) != 0)) {
        receive(c, &e, &inner);
        return;
    }
    const struct net_handler *h = net_server_handler(c->server, e.method);
    if (!is_here || (origin = malloc(sizeof *origin)) == NULL) {
        net_call_start(c, f, h != NULL ? h : &net_relay_handler, /* origin */ NULL);
        return;
    }
    const struct net_caller *relay = net_call_caller(c);
    origin->peer = *relay->peer;
    origin->peer.is_gateway = (e.flags & NET_ENVELOPE_OF_GATEWAY) != 0;
    origin->caller = (struct net_caller){ .peer = &origin->peer,
                                          .store = e.from,
                                          .is_relayed = true,
                                          .response_max = relay->response_max };
    inner.method = e.method;
    net_call_start(c, &inner, h, origin);
}
