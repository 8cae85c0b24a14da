#include "leader_call.h"

#include "base/container.h"

#define PAUSE_MIN_NS (10 * MS)

static void end_without_response(struct leader_call *call, err_t rc, const char *why)
{
    call->has_response = false;
    call->done(call, &(struct net_status){ .code = rc, .message = BYTES(why) }, BYTES(""));
}

static void peer_done(struct net_peer_call *peer, err_t rc, struct bytes response)
{
    struct leader_call *call = container_of(peer, struct leader_call, peer);
    if (rc != ERR_OK) {
        end_without_response(call, rc, "the leader of the region did not answer");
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

void leader_call_cancel(struct leader_call *call)
{
    end_without_response(call, net_peers_cancel(&call->peer) ? ERR_UNDETERMINED : ERR_UNAVAILABLE,
                         "the node is stopping: try another");
}

bool leader_call_may_repeat(err_t rc)
{
    switch (rc) {
    case ERR_NOT_LEADER:
    case ERR_EPOCH_NOT_MATCH:
    case ERR_REGION_NOT_FOUND:
    case ERR_SERVER_IS_BUSY:
    case ERR_UNAVAILABLE:
    case ERR_WRITE_FENCED:
    case ERR_UNDETERMINED:
    case ERR_DEADLINE_EXCEEDED: /* of a single call */
        return true;
    default:
        return false;
    }
}

uint64_t leader_call_pause_ns(unsigned repetitions, uint64_t max_ns)
{
    uint64_t pause = PAUSE_MIN_NS << (repetitions < 16 ? repetitions : 16);
    return pause < max_ns ? pause : max_ns;
}
