#include "trim.h"

#include "base/container.h"
#include "base/duration.h"
#include "base/hlc.h"
#include "base/must.h"
#include "storage/rows.h"

/* A namespace without a history counts as having this one: the store may not know yet that it has got one. */
enum { WITHOUT_S = 20 };
enum { PERIOD_PAUSES = 60 }; /* the shortest period, in pauses of the sweeper */

struct pass {
    uint32_t ns;
    uint64_t began; /* env_now() */
};

static void trim_page(struct env_job *job)
{
    struct txn_trim *t = container_of(job, struct txn_trim, job);
    t->rc = storage_trim_history(t->txn->node->store, t->ns, t->stamp,
                                 t->txn->limits->sweep.page_bytes, &t->from, &t->error);
}

static void page_trimmed(struct env_job *job)
{
    struct txn_trim *t = container_of(job, struct txn_trim, job);
    if (t->rc == ERR_OK && t->from.len > 0 && !t->stopped) {
        env_work(t->lane, job);
        return;
    }
    if (t->rc != ERR_OK)
        logger_warn(t->txn->node->log, "old history could not be deleted",
                    logger_u64("namespace", t->ns), logger_err(&t->error));
    buf_clear(&t->from);
    t->ns = 0;
    if (!t->stopped)
        txn_trim_tick(t);
}

static struct pass *pass_of(struct txn_trim *t, uint32_t ns)
{
    struct pass *p = map_get(&t->passes, bytes_from(&ns, sizeof ns));
    if (p == NULL) {
        p = must_malloc(sizeof *p);
        *p = (struct pass){ .ns = ns };
        must(map_put(&t->passes, bytes_from(&p->ns, sizeof ns), p, NULL));
    }
    return p;
}

/* Returns the stamp up to which no replaced row is needed, even on a store whose clock is behind: that may get this
 * store's copy of a region. `more_ms` earlier. */
static uint64_t old_until(const struct txn_trim *t, uint32_t ns, uint64_t more_ms)
{
    const struct node *n = t->txn->node;
    uint32_t history_s = node_txn_history_s(t->txn, ns);
    uint64_t ms = (history_s != 0 ? history_s : WITHOUT_S) * UINT64_C(1000) +
                  2 * (uint64_t)n->config.hlc.max_offset_ms + more_ms;
    uint64_t now = region_hlc_certain(n->regions);
    return hlc_physical(now) > ms ? now - hlc_pack(ms, 0) : 0;
}

static uint64_t period_ms(const struct txn_trim *t, uint32_t ns)
{
    uint64_t history_ms = node_txn_history_s(t->txn, ns) * UINT64_C(1000),
             least_ms = PERIOD_PAUSES * (uint64_t)t->txn->limits->sweep.pause_ms;
    return history_ms > least_ms ? history_ms : least_ms;
}

/* Of the namespaces that are due, the one that has waited longest gets the pass. */
void txn_trim_tick(struct txn_trim *t)
{
    struct node *n = t->txn->node;
    const struct pd_metadata *m = node_pd_client_metadata(n->pd_client);
    uint64_t now = env_now(n->env);
    struct pass *due = NULL;
    for (size_t i = 0; i < m->namespace_count; i++) {
        if (m->namespaces[i].mode.history_since == 0)
            continue;
        struct pass *p = pass_of(t, m->namespaces[i].id);
        storage_release_history(n->store, p->ns, old_until(t, p->ns, 0));
        if ((p->began == 0 || now - p->began >= period_ms(t, p->ns) * MS) &&
            (due == NULL || p->began < due->began))
            due = p;
    }
    if (due == NULL || t->ns != 0 ||
        (t->lane == NULL &&
         env_lane_open(n->env, ENV_LANE_READ, "node-trim", &t->lane, NULL) != ERR_OK))
        return;
    due->began = now;
    t->ns = due->ns;
    t->stamp = old_until(t, t->ns, period_ms(t, t->ns) / 2);
    t->job = (struct env_job){ .run = trim_page, .done = page_trimmed };
    env_work(t->lane, &t->job);
}

void txn_trim_init(struct txn_trim *t, struct node_txn *txn, uint64_t seed)
{
    *t = (struct txn_trim){ .txn = txn };
    map_init(&t->passes, seed);
}

void txn_trim_stop(struct txn_trim *t)
{
    t->stopped = true;
    env_lane_close(t->lane);
}

void txn_trim_free(struct txn_trim *t)
{
    map_free_with_values(&t->passes);
    buf_free(&t->from);
}
