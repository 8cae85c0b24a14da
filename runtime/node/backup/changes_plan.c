/* Asks all stores what they have of the changes between two stamps, and chooses one for each key (changes.h).
 *
 *   store 1   [ whole ......... )[ lost )
 *   store 2          [ late )[ whole ....... )
 *   store 3                            [ whole ......
 *   parts     [ 1 ............. )[ 2 ....... )[ 3 ...
 *
 * If all replicas of a key have arrived between the two stamps, several stores each give the changes of some stamps. */
#include "changes.h"

#include <stdlib.h>

#include "serving/answer.h"
#include "backup_int.h"
#include "base/container.h"
#include "base/duration.h"
#include "base/hlc.h"
#include "base/must.h"
#include "net/frame.h"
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

/* The changes of some stamps that are read from one store. */
struct source {
    struct asked_store *store;
    const PbChangesSpan *span;
    uint64_t from, to;
};

static void add_to_part(struct plan *p, PbChangesPlanResponse *m, const struct source *source,
                        struct bytes key, struct bytes end)
{
    const struct asked_store *s = source->store;
    size_t i = 0;
    while (i < m->n_parts && (m->parts[i]->store != s->store || m->parts[i]->from != source->from ||
                              m->parts[i]->to != source->to))
        i++;
    if (i == m->n_parts) {
        PbChangesPart *new = PB_NEW(&p->arena, ChangesPart, .store = s->store, .from = source->from,
                                    .to = source->to, .log = s->answer->log,
                                    .position = s->answer->position, .end = s->answer->end);
        PB_ADD(&p->arena, m, parts, new);
        for (; i > 0 && m->parts[i - 1]->from > new->from; i--) /* earlier changes come first */
            m->parts[i] = m->parts[i - 1];
        m->parts[i] = new;
    }
    PB_ADD(&p->arena, m->parts[i], bounds, to_pb(key));
    if (end.len > 0)
        PB_ADD(&p->arena, m->parts[i], bounds, to_pb(end));
}

/* Returns the store that has all changes of the key, and of the most keys after it. */
static struct source find_whole(struct plan *p, struct bytes key)
{
    struct source best = { .from = p->from, .to = p->to };
    for (struct asked_store *s = p->stores; s < p->stores + p->count; s++) {
        const PbChangesSpan *span = span_at(s, key);
        if (span != NULL && span->state == REGION_CHANGES_WHOLE &&
            (best.span == NULL ||
             (best.span->end_key.len > 0 && ends_after(span, from_pb(best.span->end_key))))) {
            best.store = s;
            best.span = span;
        }
    }
    return best;
}

/* Returns the store that has the most changes of the key from `from` on. A late one is the last choice. */
static struct source find_partial(struct plan *p, struct bytes key, uint64_t from)
{
    struct source best = { .from = from, .to = from };
    for (struct asked_store *s = p->stores; s < p->stores + p->count; s++)
        for (size_t i = 0; s->answer != NULL && i < s->answer->n_partial; i++) {
            const PbChangesSpan *span = s->answer->partial[i];
            bool is_whole = span->state == REGION_CHANGES_WHOLE;
            if (span->since <= from && (is_whole ? span->until > best.to : best.span == NULL) &&
                bytes_compare(from_pb(span->start_key), key) <= 0 && ends_after(span, key))
                best = (struct source){ s, span, from, is_whole ? span->until : from };
        }
    return best;
}

static struct bytes earlier_end(struct bytes end, const PbChangesSpan *span)
{
    return end.len > 0 && ends_after(span, end) ? end : from_pb(span->end_key);
}

/* Adds parts for the keys from `*key` on, of which no store has all changes, and advances `*key`. Otherwise sets the
 * state: the changes are lost only if no replica may still deliver them. */
static void join_partial(struct plan *p, PbChangesPlanResponse *m, struct bytes *key)
{
    const PbChangesSpan *present = NULL;
    struct bytes end = { 0 };
    struct source source = { .to = p->from };
    for (struct asked_store *s = p->stores; s < p->stores + p->count; s++) {
        const PbChangesSpan *span = span_at(s, *key);
        if (span == NULL)
            continue;
        present = present == NULL || span->state == REGION_CHANGES_LATE ? span : present;
        m->recoveries = span->recoveries > m->recoveries ? span->recoveries : m->recoveries;
        end = earlier_end(end, span);
    }
    do {
        source = find_partial(p, *key, source.to);
        end = source.span != NULL ? earlier_end(end, source.span) : end;
    } while (source.from < source.to && source.to < p->to);
    if (present == NULL || source.to < p->to || p->from >= p->to) {
        m->state = present == NULL || source.span != NULL ? REGION_CHANGES_LATE : present->state;
        m->region = present != NULL ? present->region : 0;
        m->n_parts = 0;
        return;
    }
    for (source.to = p->from; source.to < p->to;) {
        source = find_partial(p, *key, source.to);
        add_to_part(p, m, &source, *key, end);
    }
    *key = end;
}

static void choose_parts(struct plan *p, PbChangesPlanResponse *m)
{
    struct bytes key = BYTES("");
    m->state = REGION_CHANGES_WHOLE;
    do {
        struct source whole = find_whole(p, key);
        if (whole.span == NULL) {
            join_partial(p, m, &key);
            continue;
        }
        add_to_part(p, m, &whole, key, from_pb(whole.span->end_key));
        if (whole.span->recoveries > m->recoveries)
            m->recoveries = whole.span->recoveries;
        key = from_pb(whole.span->end_key);
    } while (m->state == REGION_CHANGES_WHOLE && key.len > 0);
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
    for (const struct asked_store *s = p->stores; s < p->stores + p->count; s++)
        if (s->answer == NULL)
            m->silent_stores++;
        else if (s->answer->client_write > m->client_write)
            m->client_write = s->answer->client_write;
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
                            : ERR_OK;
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
