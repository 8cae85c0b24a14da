#include "polls.h"

#include "access/access.h"
#include "base/container.h"
#include "base/duration.h"
#include "base/must.h"
#include "net/status.h"
#include "waiters.h"

enum { WATCHES_MAX = 64, POLL_MS = 1000 }; /* the first: of one call */
#define PAUSE_NS (100 * MS)                /* before a waiter without watches looks again */

struct procedure_line {
    uint64_t condition;
    struct heap behind; /* its first one */
};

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

void procedure_polls_leave(struct procedure_polls *polls, bool wakes_all)
{
    struct procedure_line *line = polls->line;
    polls->line = NULL;
    if (line == NULL)
        return;
    if (procedure_polls_is_behind(polls)) {
        heap_remove(&line->behind, &polls->place);
        return;
    }
    while (line->behind.count > 0) {
        struct procedure_polls *next =
            container_of(heap_pop(&line->behind), struct procedure_polls, place);
        env_timer_start(polls->owner->node->env, &next->changed, 0);
        if (!wakes_all)
            return;
        next->line = NULL;
    }
    map_remove(&polls->owner->lines, bytes_from(&line->condition, sizeof line->condition));
    heap_free(&line->behind);
    free(line);
}

static void join(struct procedure_polls *polls, uint64_t condition)
{
    struct map *lines = &polls->owner->lines;
    if (polls->line != NULL && polls->line->condition == condition)
        return;
    procedure_polls_leave(polls, /* wakes_all */ false);
    struct procedure_line *line = map_get(lines, bytes_from(&condition, sizeof condition));
    if (line != NULL) {
        must(heap_push(&line->behind, &polls->place));
    } else {
        line = must_calloc(1, sizeof *line);
        line->condition = condition;
        must(map_put(lines, bytes_from(&line->condition, sizeof condition), line, NULL));
    }
    polls->line = line;
}

void procedure_polls_start(struct procedure_polls *polls, const struct procedure_call *c,
                           const struct txn_draft *draft)
{
    struct node_procedures *p = polls->owner;
    uint32_t count;
    const struct txn_span *reads = txn_draft_reads(draft, &count);
    join(polls, procedure_condition(c, draft, p->lines.seed + c->ns));
    if (procedure_polls_is_behind(polls))
        return;
    if (count == 0 || count > WATCHES_MAX || p->polls + count > p->txn->limits->call.polls) {
        env_timer_start(p->node->env, &polls->changed, PAUSE_NS);
        return;
    }
    struct procedure_watches *watches = polls->watches = must_malloc(sizeof *watches);
    *watches = (struct procedure_watches){ p, polls, count };
    p->polls += count;
    for (uint32_t i = 0; i < count; i++)
        poll(watches, c->ns, &reads[i]);
}
