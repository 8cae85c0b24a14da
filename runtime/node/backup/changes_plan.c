/* Asks all stores what they have of the changes between two stamps, and chooses one for each key (changes.h).
 *
 *   store 1   [ whole ......... )[ lost )
 *   store 2          [ late )[ whole ....... )
 *   store 3                            [ whole ......
 *   parts     [ 1 ............. )[ 2 ....... )[ 3 ... */
#include "changes.h"

#include <stdlib.h>

#include "answer.h"
#include "backup_int.h"
#include "base/container.h"
#include "base/duration.h"
#include "base/hlc.h"
#include "base/must.h"
#include "net/frame.h"
#include "pd/version.h"
#include "proto/backuppb.h"
#include "region/change_log.h"

#define SURVEY_NS (2 * SECOND)
enum { AHEAD_MS = 1000 }; /* a stamp that is further ahead of all wall clocks is not a time */

struct asked_store {
    struct plan *plan;
    uint64_t store;
    struct net_peer_call call;
    bool is_calling;
    const PbChangesSurveyResponse *answer; /* NULL: none */
    size_t span;                           /* the first one that does not end before the next key */
    PbChangesPart *part;                   /* NULL: nothing is read from it */
};

struct plan {
    struct list link;
    struct node_call call;
    uint64_t from, to;
    struct arena arena;
    size_t count, unanswered;
    struct asked_store stores[];
};

static void plan_free(struct plan *p)
{
    list_remove(&p->link);
    arena_free(&p->arena);
    free(p);
}

/* ---- Choosing ---- */

/* An empty end is above all keys. */
static bool ends_after(const PbChangesSpan *span, struct bytes key)
{
    return span->end_key.len == 0 || bytes_compare(from_pb(span->end_key), key) > 0;
}

/* Returns the store's span that has the key; NULL: none. Call it with ascending keys. */
static const PbChangesSpan *span_at(struct asked_store *s, struct bytes key)
{
    for (; s->answer != NULL && s->span < s->answer->n_spans; s->span++) {
        const PbChangesSpan *span = s->answer->spans[s->span];
        if (ends_after(span, key))
            return bytes_compare(from_pb(span->start_key), key) <= 0 ? span : NULL;
    }
    return NULL;
}

static void add_to_part(struct plan *p, PbChangesPlanResponse *m, struct asked_store *s,
                        struct bytes key, const PbChangesSpan *span)
{
    if (s->part == NULL) {
        s->part =
            PB_NEW(&p->arena, ChangesPart, .store = s->store, .from = p->from, .to = p->to,
                   .log = s->answer->log, .position = s->answer->position, .end = s->answer->end);
        s->part->bounds =
            must_have(arena_zalloc(&p->arena, 2 * s->answer->n_spans, sizeof *s->part->bounds));
        PB_ADD(&p->arena, m, parts, s->part);
    }
    s->part->bounds[s->part->n_bounds++] = to_pb(key);
    if (span->end_key.len > 0)
        s->part->bounds[s->part->n_bounds++] = span->end_key;
    m->recoveries = span->recoveries > m->recoveries ? span->recoveries : m->recoveries;
}

/* Says why no store has the changes of the key. They are lost only if no replica may still deliver them. */
static void explain(struct plan *p, PbChangesPlanResponse *m, struct bytes key)
{
    m->n_parts = 0;
    m->state = REGION_CHANGES_LATE;
    for (struct asked_store *s = p->stores; s < p->stores + p->count; s++) {
        const PbChangesSpan *span = span_at(s, key);
        if (span != NULL && (m->region == 0 || span->state == REGION_CHANGES_LATE)) {
            m->state = span->state;
            m->region = span->region;
        }
    }
}

static void choose_parts(struct plan *p, PbChangesPlanResponse *m)
{
    struct bytes key = BYTES("");
    m->state = REGION_CHANGES_WHOLE;
    do {
        struct asked_store *chosen = NULL;
        const PbChangesSpan *longest = NULL;
        for (struct asked_store *s = p->stores; s < p->stores + p->count; s++) {
            const PbChangesSpan *span = span_at(s, key);
            if (span != NULL && span->state == REGION_CHANGES_WHOLE &&
                (longest == NULL ||
                 (longest->end_key.len > 0 && ends_after(span, from_pb(longest->end_key))))) {
                chosen = s;
                longest = span;
            }
        }
        if (chosen == NULL) {
            explain(p, m, key);
            return;
        }
        add_to_part(p, m, chosen, key, longest);
        key = from_pb(longest->end_key);
    } while (key.len > 0);
}

static int compare_stamps(const void *left, const void *right)
{
    uint64_t a = *(const uint64_t *)left, b = *(const uint64_t *)right;
    return (a > b) - (a < b);
}

/* Sets the present: the median of the stamps, so that no wrong clock decides. False: no store has answered. */
static bool tell_time(struct plan *p, PbChangesPlanResponse *m)
{
    uint64_t *stamps = must_have(arena_zalloc(&p->arena, p->count + 1, sizeof *stamps));
    uint64_t wall_ms = 0;
    size_t count = 0;
    for (const struct asked_store *s = p->stores; s < p->stores + p->count; s++)
        if (s->answer != NULL) {
            stamps[count++] = s->answer->stamp;
            wall_ms = s->answer->wall_ms > wall_ms ? s->answer->wall_ms : wall_ms;
        }
    if (count == 0)
        return false;
    qsort(stamps, count, sizeof *stamps, compare_stamps);
    m->stamp = stamps[(count - 1) / 2];
    m->time_ms = hlc_physical(m->stamp) > wall_ms + AHEAD_MS ? wall_ms : hlc_physical(m->stamp);
    return true;
}

/* ---- Asking ---- */

/* Called for each answer, and once more when all stores were asked. */
static void count_down(struct plan *p)
{
    if (--p->unanswered > 0)
        return;
    PbChangesPlanResponse *m = PB(ChangesPlanResponse, .status = PB(Status));
    if (p->to != 0)
        choose_parts(p, m);
    if (tell_time(p, m))
        node_answer(&p->call, ERR_OK, &m->base);
    else
        node_call_fail(&p->call, ERR_UNAVAILABLE, "no store answers this node", 0);
    plan_free(p);
}

static void take_answer(struct asked_store *s, struct bytes body)
{
    const PbChangesSurveyResponse *m =
        PB_DECODE(ChangesSurveyResponse, body, &s->plan->arena, NULL);
    s->answer = m != NULL && m->log != 0 ? m : NULL;
}

static void store_answered(struct net_peer_call *call, err_t rc, struct bytes body)
{
    struct asked_store *s = container_of(call, struct asked_store, call);
    s->is_calling = false;
    if (rc == ERR_OK)
        take_answer(s, body);
    count_down(s->plan);
}

static void ask(struct node_backups *b, struct plan *p, uint64_t store)
{
    struct node *n = b->node;
    struct asked_store *s = &p->stores[p->count++];
    struct buf body = { 0 };
    *s = (struct asked_store){ p, store, .is_calling = store != n->node_id };
    if (s->is_calling) {
        PB_ENCODE(&body, PB(ChangesPlanRequest, .from = p->from, .to = p->to));
        s->call = (struct net_peer_call){ .method = NET_CHANGES_SURVEY,
                                          .body = buf_bytes(&body),
                                          .deadline = env_now(n->env) + SURVEY_NS,
                                          .impatient = true,
                                          .done = store_answered };
        p->unanswered++;
        net_peers_call(n->peers, store, &s->call);
    } else {
        changes_survey(b, p->from, p->to, &body);
        take_answer(s, buf_bytes(&body));
    }
    buf_free(&body);
}

/* This store comes first, so that it is chosen among equals, and its changes need not be forwarded. */
static void begin(struct node_backups *b, const struct node_call *call,
                  const PbChangesPlanRequest *q)
{
    const struct node *n = b->node;
    const struct pd_metadata *m = node_pd_client_metadata(n->pd_client);
    struct plan *p = must_malloc(sizeof *p + (m->store_count + 1) * sizeof p->stores[0]);
    *p = (struct plan){ .call = *call,
                        .from = q->from,
                        .to = q->to,
                        .arena.cap = PB_ARENA_BYTES_MAX + m->store_count * NET_FRAME_MAX,
                        .unanswered = 1 };
    list_init(&p->link);
    list_push_back(&b->plans, &p->link);
    if (!config_is_gateway(&n->config))
        ask(b, p, n->node_id);
    for (const struct pd_store *s = m->stores; s < m->stores + m->store_count; s++)
        if (s->id != n->node_id && !s->gateway && s->desired_state != PD_STORE_REMOVED)
            ask(b, p, s->id);
    count_down(p);
}

void changes_handle_plan(void *user, const struct node_call *call)
{
    struct node_backups *b = user;
    struct arena arena = { 0 };
    struct err e = { 0 };
    const PbChangesPlanRequest *q =
        PB_DECODE_REQUEST(ChangesPlanRequest, call->request->body, &arena, &e);
    err_t rc = q == NULL    ? e.code
               : b->stopped ? err_set(&e, ERR_UNAVAILABLE, "the node is stopping: ask another one")
                            : node_pd_client_check_version(b->node->pd_client, PD_VERSION_ARCHIVE,
                                                           "following the changes", &e);
    if (rc == ERR_OK)
        begin(b, call, q);
    else
        node_call_fail(call, rc, e.msg, 0);
    arena_free(&arena);
}

void changes_plan_stop(struct node_backups *b)
{
    list_for_each_safe(node, &b->plans) {
        struct plan *p = container_of(node, struct plan, link);
        for (struct asked_store *s = p->stores; s < p->stores + p->count; s++)
            if (s->is_calling)
                (void)net_peers_cancel(&s->call);
        node_call_fail(&p->call, ERR_UNAVAILABLE, "the node is stopping: ask another one", 0);
        plan_free(p);
    }
}
