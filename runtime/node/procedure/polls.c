#include "polls.h"

#include "access/access.h"
#include "base/duration.h"
#include "base/must.h"
#include "net/status.h"

enum { WATCHES_MAX = 64, POLL_MS = 1000 }; /* the first: of one call */
#define PAUSE_NS (100 * MS)                /* before a waiter without watches looks again */

/* Their requests cannot be cancelled, so they may outlive their wait. */
struct procedure_watches {
    struct node_procedures *owner;
    struct procedure_polls *polls; /* NULL: the wait has ended */
    uint32_t count;
};

void procedure_polls_stop(struct procedure_polls *polls)
{
    if (polls->watches != NULL)
        polls->watches->polls = NULL;
    polls->watches = NULL;
    env_timer_stop(polls->owner->node->env, &polls->changed);
}

static void polled(void *user, struct bytes response)
{
    struct procedure_watches *watches = user;
    struct procedure_polls *polls = watches->polls;
    if (polls != NULL) {
        procedure_polls_stop(polls);
        env_timer_start(polls->owner->node->env, &polls->changed,
                        net_status_of(response).code == ERR_OK ? 0 : PAUSE_NS);
    }
    watches->owner->polls--;
    if (--watches->count == 0)
        free(watches);
}

static void poll(struct procedure_watches *watches, uint32_t ns, const struct txn_span *span)
{
    struct node *n = watches->owner->node;
    uint8_t room[KEYS_LEN_MAX];
    struct bytes end = span->is_key ? keys_after(span->start, room) : span->end;
    struct buf body = { 0 };
    PbWatchRequest *m = PB(WatchRequest, .namespace_id = ns, .key = to_pb(span->start),
                           .mark = span->stamp, .wait_ms = POLL_MS);
    m->end_case = end.data != NULL ? FLOTILLA__TXN__WATCH_REQUEST__END_END_KEY
                                   : FLOTILLA__TXN__WATCH_REQUEST__END_UNBOUNDED;
    if (end.data != NULL)
        m->end_key = to_pb(end);
    else
        m->unbounded = true;
    PB_ENCODE(&body, m);
    node_access_ask(n, NULL, NET_WATCH, &body, env_now(n->env) + 2 * POLL_MS * MS, polled, watches);
}

void procedure_polls_start(struct procedure_polls *polls, uint32_t ns, const struct txn_span *reads,
                           uint32_t count)
{
    struct node_procedures *p = polls->owner;
    if (count == 0 || count > WATCHES_MAX || p->polls + count > p->txn->limits->call.polls) {
        env_timer_start(p->node->env, &polls->changed, PAUSE_NS);
        return;
    }
    struct procedure_watches *watches = polls->watches = must_malloc(sizeof *watches);
    *watches = (struct procedure_watches){ p, polls, count };
    p->polls += count;
    for (uint32_t i = 0; i < count; i++)
        poll(watches, ns, &reads[i]);
}
