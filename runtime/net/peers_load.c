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

bool peers_load_confirm(struct peers_conn *c, uint64_t ping_id)
{
    struct peers_load *l = &c->load;
    uint64_t offset = ping_id & ~IS_OFFSET;
    if (offset == ping_id || offset <= l->confirmed || offset > l->asked)
        return false;
    uint64_t now = env_now(c->peers->env);
    double ns = (double)(now - l->since), kept = PERIOD_NS / (PERIOD_NS + ns);
    l->bytes = l->bytes * kept + (double)(offset - l->confirmed);
    l->busy_ns = l->busy_ns * kept + ns;
    l->confirmed = offset;
    l->since = now;
    return true;
}

/* `carried` is never less than what was confirmed last. So a sender that keeps that much under way, and a little more,
 * speeds up with every round trip until the link is full, however long a round trip takes. */
struct net_peer_load peers_load_of(const struct net_peers_store *s)
{
    struct net_peer_load load = { .backlog = s->queued_bytes };
    if (s->conn == NULL)
        return load;
    const struct peers_load *l = &s->conn->load;
    double scale = l->busy_ns < PERIOD_NS ? PERIOD_NS / (l->busy_ns + 1) : 1;
    double carried = l->bytes * (scale < SCALE_MAX ? scale : SCALE_MAX);
    uint64_t most = s->peers->limits.message_bytes_max / 2;
    load.backlog += l->asked - l->confirmed;
    load.carried = carried < (double)most ? (uint64_t)carried : most;
    return load;
}
