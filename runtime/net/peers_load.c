/* Measures the load of a connection from end to end, because buffers on the way hide it from the sender.
 *
 *   output   [ arrived ......... | under way ............ | less than confirm_bytes ]
 *                            confirmed                  asked                    written
 *
 * A ping is answered when all bytes before it were handled. So a ping whose id is its offset confirms them. */
#include "peers_int.h"

#define IS_OFFSET (UINT64_C(1) << 63) /* in the id of a ping; other ids are times */

/* net_peer_load.carried is for this time, and older measurements fade with it. */
static const double PERIOD_NS = 500e6;
/* A short measurement counts at most so many times, because a link may let a burst pass faster than it can go on. */
static const double SCALE_MAX = 16;
/* Requests may fill so many times confirm_bytes, besides what the link carries. */
enum { CALL_CONFIRMATIONS = 8 };

void peers_load_ask(struct peers_conn *c)
{
    struct peers_load *l = &c->load;
    if (l->written - l->asked < c->peers->limits.confirm_bytes)
        return;
    if (l->confirmed == l->asked)
        l->since = env_now(c->peers->env); /* idle time says nothing about the link */
    l->asked = l->written;
    peers_conn_write_first(
        c, net_peers_frame_new(c->peers, NET_FRAME_PING, /* method */ 0, IS_OFFSET | l->asked));
}

void peers_load_arrived(struct peers_load *l, uint64_t bytes, uint64_t now)
{
    double ns = (double)(now - l->since), kept = PERIOD_NS / (PERIOD_NS + ns);
    l->bytes = l->bytes * kept + (double)bytes;
    l->busy_ns = l->busy_ns * kept + ns;
    l->confirmed += bytes;
    l->since = now;
}

bool peers_load_confirm(struct peers_conn *c, uint64_t ping_id)
{
    struct peers_load *l = &c->load;
    uint64_t offset = ping_id & ~IS_OFFSET;
    if (offset == ping_id || offset <= l->confirmed || offset > l->asked)
        return false;
    /* as if requests and messages were evenly mixed */
    l->calls = (uint64_t)((double)l->calls * (double)(l->written - offset) /
                          (double)(l->written - l->confirmed));
    peers_load_arrived(l, offset - l->confirmed, env_now(c->peers->env));
    peers_conn_write_queue(c);
    return true;
}

/* The result is never less than what was confirmed last. So a sender that keeps that much under way, and a little more,
 * speeds up with every round trip until the link is full, however long a round trip takes. */
static uint64_t carried_by(const struct peers_load *l, const struct net_peers_limits *limits)
{
    double scale = l->busy_ns < PERIOD_NS ? PERIOD_NS / (l->busy_ns + 1) : 1;
    double carried = l->bytes * (scale < SCALE_MAX ? scale : SCALE_MAX);
    uint64_t most = limits->message_bytes_max / 2;
    return carried < (double)most ? (uint64_t)carried : most;
}

bool peers_load_takes_call(const struct peers_conn *c)
{
    uint64_t least = CALL_CONFIRMATIONS * (uint64_t)c->peers->limits.confirm_bytes;
    return c->load.calls < least || c->load.calls - least < carried_by(&c->load, &c->peers->limits);
}

bool peers_load_has_backlog(const struct net_peers_store *s)
{
    return s->queued_bytes > 0 ||
           (s->conn != NULL && s->conn->load.asked > s->conn->load.confirmed);
}

struct net_peer_load peers_load_of(const struct net_peers_store *s)
{
    const struct net_peers_limits *limits = &s->peers->limits;
    if (peers_via_of(s) != NULL) {
        uint64_t bytes = s->via->load.asked - s->via->load.confirmed;
        return (struct net_peer_load){ bytes < limits->confirm_bytes ? 0 : bytes,
                                       carried_by(&s->via->load, limits) };
    }
    if (s->conn == NULL)
        return (struct net_peer_load){ .backlog = s->queued_bytes };
    const struct peers_load *l = &s->conn->load;
    uint64_t bytes = l->asked - l->confirmed;
    return (struct net_peer_load){ s->queued_bytes + (bytes > l->calls ? bytes - l->calls : 0),
                                   carried_by(l, limits) };
}
