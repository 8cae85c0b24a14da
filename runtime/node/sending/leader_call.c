#include "sending/leader_call.h"

#include "base/container.h"

#define PAUSE_MIN_NS (10 * MS)
#define PAUSE_MAX_NS (200 * MS)
#define PAUSE_BUSY_NS                                                                              \
    (1000 * MS) /* longer, because each repetition adds to the load of a busy store */

static void end_without_response(struct leader_call *call, err_t rc, const char *why)
{
    call->has_response = false;
    call->done(call, &(struct net_status){ .code = rc, .message = BYTES(why) }, BYTES(""));
}

static void peer_done(struct net_peer_call *peer, err_t rc, struct bytes response)
{
    struct leader_call *call = container_of(peer, struct leader_call, peer);
    if (rc != ERR_OK) {
        end_without_response(call, rc,
                             rc == ERR_SERVER_IS_BUSY ? LEADER_CALL_TOO_MANY
                                                      : "the leader of the region did not answer");
        return;
    }
    struct net_status status = net_status_of(response);
    if (status.code == ERR_INTERNAL && status.number == 0) /* the leader has not sent this code */
        status = (struct net_status){ .code = ERR_UNDETERMINED,
                                      .message = BYTES("the leader's answer cannot be read") };
    call->has_response = true;
    call->done(call, &status, response);
}

void leader_call_start(struct net_peers *peers, uint64_t store, struct leader_call *call)
{
    call->peer.done = peer_done;
    net_peers_call(peers, store, &call->peer);
}

void leader_call_pass(struct net_peers *peers, uint64_t store, struct leader_call *call,
                      const struct net_request *request, uint32_t owner, uint64_t deadline)
{
    call->peer = (struct net_peer_call){ .method = request->method,
                                         .body = request->body,
                                         .trace = request->trace,
                                         .zone = request->zone,
                                         .deadline = deadline,
                                         .owner = owner,
                                         .impatient = true };
    leader_call_start(peers, store, call);
}

void leader_call_cancel(struct leader_call *call)
{
    end_without_response(call, net_peers_cancel(&call->peer) ? ERR_UNDETERMINED : ERR_UNAVAILABLE,
                         "the node is stopping: try another");
}

uint64_t leader_call_pause_ns(unsigned repetitions, uint64_t max_ns)
{
    uint64_t pause = PAUSE_MIN_NS << (repetitions < 16 ? repetitions : 16);
    return pause < max_ns ? pause : max_ns;
}

bool leader_call_plan(const struct leader_repeat *r, uint64_t now, uint64_t *pause_ns)
{
    uint64_t ns = leader_call_pause_ns(r->pauses, r->is_busy ? PAUSE_BUSY_NS : PAUSE_MAX_NS);
    ns += r->random % (ns / 2 + 1);
    *pause_ns = r->knows_where ? 0 : r->backoff_ms * MS > ns ? r->backoff_ms * MS : ns;
    /* An attempt just before the deadline would only leave a doubt. */
    return now + *pause_ns < r->until && (r->deadline == 0 || now + 2 * *pause_ns < r->deadline);
}
