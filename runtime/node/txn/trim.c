#include "trim.h"

#include "base/container.h"
#include "base/duration.h"
#include "base/hlc.h"
#include "base/must.h"
#include "storage/rows.h"

/* A namespace without a history counts as having this one: the store may not know yet that it has got one. */
enum { WITHOUT_S = 20 };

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
    txn_trim_tick(t);
}

static uint64_t kept_ms(const struct txn_trim *t, uint32_t ns)
{
    uint32_t history_s = node_txn_history_s(t->txn, ns);
    return (history_s != 0 ? history_s : WITHOUT_S) * UINT64_C(1000);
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

/* Returns the due namespace that has waited longest. NULL: none is due. */
static struct pass *find_due(struct txn_trim *t, uint64_t now)
{
    const struct pd_metadata *m = node_pd_client_metadata(t->txn->node->pd_client);
    struct pass *due = NULL;
    for (size_t i = 0; i < m->namespace_count; i++) {
        if (m->namespaces[i].mode.history_since == 0)
            continue;
        struct pass *p = pass_of(t, m->namespaces[i].id);
        if ((p->began == 0 || now - p->began >= kept_ms(t, p->ns) / 4 * MS) &&
            (due == NULL || p->began < due->began))
            due = p;
    }
    return due;
}

/* Rows stay a little longer for stores whose clocks are behind: they may get this store's copy of a region. */
void txn_trim_tick(struct txn_trim *t)
{
    struct node *n = t->txn->node;
    if (t->ns != 0 || t->stopped)
        return;
    struct pass *p = find_due(t, env_now(n->env));
    if (p == NULL || (t->lane == NULL &&
                      env_lane_open(n->env, ENV_LANE_READ, "node-trim", &t->lane, NULL) != ERR_OK))
        return;
    uint64_t now = region_hlc_certain(n->regions),
             kept = hlc_pack(kept_ms(t, p->ns) + 2 * (uint64_t)n->config.hlc.max_offset_ms, 0);
    p->began = env_now(n->env);
    t->ns = p->ns;
    t->stamp = now > kept ? now - kept : 0;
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
    map_for_each(entry, &t->passes)
        free(entry->value);
    map_free(&t->passes);
    buf_free(&t->from);
}
