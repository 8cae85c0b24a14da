#include "spread.h"

#include "base/container.h"
#include "base/duration.h"
#include "base/must.h"
#include "indexes.h"
#include "pd/revisions.h"
#include "pd/tenant_indexes.h"
#include "region_apps.h"
#include "settle.h"

#define PAUSE_MAX_NS SECOND
enum { RUNNING_MAX = 4, NAMED_MAX = 10 };

struct job {
    struct node_spread *owner;
    uint32_t ns;
    uint64_t since;  /* of the revision in force; 0: the job is to be removed */
    uint64_t due;    /* env_now(); UINT64_MAX: every region has `question.at_least` */
    unsigned rounds; /* for that revision */
    bool is_running;
    struct region_apps_question question;
    struct node_settle settle;
    /* of the last round */
    uint64_t behind[NAMED_MAX];
    unsigned behind_count;
    char why[256];
};

struct node_spread {
    struct node *node;
    struct node_txn *txn;
    struct map jobs; /* by namespace; empty on other nodes than the PD leader */
    unsigned running;
    bool stopped, learns_indexes;
    struct env_timer timer;
};

static void job_free(struct job *j)
{
    region_apps_free(&j->question);
    node_settle_free(&j->settle);
    free(j);
}

/* ---- Rounds ---- */

/* `flotilla recover` can take the newest revision from region 1 and leave it in other regions. A call without a lease
 * would run it. So the one in force is pushed again, which makes it the newest. Each round tries that, until
 * another revision is in force. */
static void replace_lost_revision(struct node *n, const struct job *j)
{
    struct value in_force = { 0 }, arguments = { 0 }, *draft = NULL;
    struct err e;
    if (pd_revisions_get(n->pd, j->ns, PD_IN_FORCE, &in_force, &e) == ERR_OK &&
        pd_revision_since(&in_force) == j->question.at_least) {
        value_put_map(&arguments);
        value_set_u64(&arguments, "to", pd_revision_number(&in_force));
        value_set_text(&arguments, "who", "automatic");
        value_set_text(&arguments, "message", "a region had a revision that a recovery has lost");
        if (pd_revisions_draft(n->pd, j->ns, "rollback", &arguments, &draft, &e) == ERR_OK)
            (void)!pd_revisions_add(n->pd, draft, &e);
    }
    value_free(draft);
    value_put_nil(&arguments);
    value_put_nil(&in_force);
}

static void round_ended(struct region_apps_question *q)
{
    struct job *j = container_of(q, struct job, question);
    struct node_spread *s = j->owner;
    struct node *n = s->node;
    j->is_running = false;
    s->running--;
    if (s->stopped)
        return;
    j->behind_count = region_apps_behind(q, j->behind, NAMED_MAX);
    snprintf(j->why, sizeof j->why, "%s", q->fan.why);
    bool has_newer = q->newest > q->at_least, is_spread = q->count == 0 && !has_newer;
    j->due =
        is_spread ? UINT64_MAX : env_now(n->env) + leader_call_pause_ns(j->rounds++, PAUSE_MAX_NS);
    if (is_spread)
        pd_revisions_note_spread(n->pd, j->ns, q->at_least);
    else if (has_newer && pd_is_leader(n->pd))
        replace_lost_revision(n, j);
    env_timer_start(n->env, &s->timer, 0);
}

static bool is_outdated(const struct job *j)
{
    return j->question.at_least != j->since;
}

static void begin_round(struct job *j)
{
    struct region_apps_question *q = &j->question;
    if (is_outdated(j)) {
        region_apps_spread(q, j->ns, j->since);
        j->rounds = j->behind_count = 0;
    }
    j->is_running = true;
    j->owner->running++;
    region_apps_ask(q);
}

/* A revision that was never tried goes first, and among those the newest: somebody may wait for it. */
static bool goes_before(const struct job *a, const struct job *b)
{
    if (is_outdated(a) != is_outdated(b))
        return is_outdated(a);
    return is_outdated(a) ? a->since > b->since : a->due < b->due;
}

static void begin_next(struct env_timer *timer)
{
    struct node_spread *s = container_of(timer, struct node_spread, timer);
    uint64_t now = env_now(s->node->env);
    struct job *next = NULL;
    map_for_each(entry, &s->jobs) {
        struct job *j = entry->value;
        if (!j->is_running && j->since != 0 && (next == NULL || goes_before(j, next)))
            next = j;
    }
    if (next == NULL || s->running == RUNNING_MAX ||
        (!is_outdated(next) && next->due == UINT64_MAX))
        return;
    bool is_due = is_outdated(next) || next->due <= now;
    env_timer_start(s->node->env, &s->timer, is_due ? 0 : next->due - now);
    if (is_due)
        begin_round(next);
}

/* ---- Following the list of apps ---- */

static void remove_needless(struct node_spread *s)
{
    uint32_t *gone = must_calloc(s->jobs.count, sizeof *gone), count = 0;
    map_for_each(entry, &s->jobs) {
        const struct job *j = entry->value;
        if (j->since == 0 && !j->is_running && !node_settle_is_busy(&j->settle))
            gone[count++] = j->ns;
    }
    while (count > 0)
        job_free(map_remove_u64(&s->jobs, gone[--count]));
    free(gone);
}

static void indexes_learned(void *user, err_t rc, const char *why)
{
    struct node_spread *s = user;
    (void)rc, (void)why;
    s->learns_indexes = false;
}

/* The PD leader needs the indexes to alert if a stored rule for a tenant leaves one out. */
static void learn_indexes(struct node_spread *s, struct node_apps *apps)
{
    struct pd *pd = s->node->pd;
    if (s->learns_indexes || !pd_tenant_indexes_matter(pd_rules_in_force(pd)))
        return;
    s->learns_indexes = true;
    node_indexes_learn_with_replaced(s->node, apps, /* trial */ NULL, indexes_learned, s);
}

void node_spread_update(struct node_spread *s, struct node_apps *apps)
{
    struct node *n = s->node;
    const struct pd_metadata *m = node_pd_client_metadata(n->pd_client);
    bool spreads = pd_is_leader(n->pd);
    map_for_each(entry, &s->jobs)
        ((struct job *)entry->value)->since = 0;
    for (const struct pd_app *app = m->apps; spreads && app < m->apps + m->app_count; app++) {
        struct job *j = map_get_u64(&s->jobs, app->ns);
        if (node_pd_client_is_dropped(n->pd_client, app->ns))
            continue;
        if (j == NULL) {
            j = must_malloc(sizeof *j);
            *j = (struct job){ .owner = s,
                               .ns = app->ns,
                               .question = { s->txn, .done = round_ended },
                               .settle.question.txn = s->txn };
            must(map_put_u64(&s->jobs, app->ns, j, NULL));
        }
        j->since = app->since;
        /* The note was lost if this store has lost and regained the leadership meanwhile. */
        if (!is_outdated(j) && j->question.left == 0 && j->question.newest == j->since) {
            pd_revisions_note_spread(n->pd, j->ns, j->since);
            node_settle_try(&j->settle, n, app);
        }
    }
    if (s->jobs.count == 0)
        return;
    remove_needless(s);
    learn_indexes(s, apps);
    env_timer_start(n->env, &s->timer, 0);
}

/* ---- For people ---- */

void node_spread_describe(const struct node_spread *s, uint32_t ns, struct value *history)
{
    const struct value *revisions = value_get(history, "revisions");
    const struct job *j = map_get_u64(&s->jobs, ns);
    uint64_t everywhere = 0;
    if (!pd_is_leader(s->node->pd))
        return;
    for (size_t i = 0; i < revisions->count && everywhere == 0; i++) /* the newest is first */
        if (value_get_bool(&revisions->items[i], "is_spread", false))
            everywhere = pd_revision_number(&revisions->items[i]);
    const struct value *nodes = value_get(history, "nodes");
    for (size_t i = 0; i < nodes->count; i++)
        if (value_get_u64(&nodes->items[i], "revision", 0) > everywhere)
            value_set_number(&nodes->items[i], "revision", (double)everywhere);
    struct value *regions = value_set(history, "regions");
    value_put_map(regions);
    value_set_number(regions, "revision", (double)everywhere);
    if (j == NULL || is_outdated(j) || j->question.left == 0)
        return;
    value_set_number(regions, "left", j->question.left);
    value_set_text(regions, "why", j->why);
    struct value *behind = value_set(regions, "behind");
    value_put_list(behind);
    for (unsigned i = 0; i < j->behind_count; i++)
        value_put_u64(value_add(behind), j->behind[i]);
}

/* ---- Opening and closing ---- */

struct node_spread *node_spread_new(struct node_txn *t)
{
    struct node_spread *s = must_malloc(sizeof *s);
    *s = (struct node_spread){ .node = t->node, .txn = t, .timer.fire = begin_next };
    map_init(&s->jobs, t->node->node_id);
    return s;
}

void node_spread_stop(struct node_spread *s)
{
    s->stopped = true;
    env_timer_stop(s->node->env, &s->timer);
}

void node_spread_free(struct node_spread *s)
{
    map_for_each(entry, &s->jobs)
        job_free(entry->value);
    map_free(&s->jobs);
    free(s);
}
