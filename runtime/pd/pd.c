/* A PD session begins when this store becomes the leader of region 1. It starts from the rows that the former PD leader
 * has written. It ends when another store leads region 1. It also ends when a write has failed: then it is not known
 * which rows were written, and the next session reads them again. */
#include "pd_int.h"

#include <assert.h>
#include <stdlib.h>

#include "base/must.h"

/* limits of the journal of the catalog */
enum { DELTAS_MAX = 1000, DELTAS_BYTES_MAX = 4 << 20 };

void pd_work(struct pd *pd, struct env_job *job)
{
    if (pd->lane != NULL ||
        env_lane_open(pd->env, ENV_LANE_READ, "pd", &pd->lane, &(struct err){ 0 }) == ERR_OK) {
        env_work(pd->lane, job);
        return;
    }
    job->run(job);
    job->done(job);
}

/* ---- Beginning a session ------------------------------------------------------------------ */

/* Adds the stores of the config before their first heartbeat, so that no new store gets one of their ids. */
static void add_config_stores(struct pd *pd)
{
    for (size_t i = 0; i < pd->config.store_count; i++)
        (void)pd_stores_add(&pd->stores, &pd->config_stores[i], env_now(pd->env));
    for (size_t i = 0; i < pd->stores.count; i++)
        pd_ids_mark_used(&pd->ids, pd->stores.items[i]->store.id);
}

/* config.removed_stores() calls this for each removed store. Marks the store as removed at once. If its row does not
 * say so yet, the next write updates the row. */
static void add_removed_store(struct pd *pd, const struct pd_store *store)
{
    struct pd_store_status *s = pd_stores_add(&pd->stores, store, env_now(pd->env));
    s->saved = s->saved && s->saved_state == PD_STORE_REMOVED;
    s->store.desired_state = s->saved_state = PD_STORE_REMOVED;
    pd_ids_mark_used(&pd->ids, store->id);
}

/* A recovery of region 1 from the loss of its majority (region/lost_majority.h) may lose the latest writes. Ids above
 * the saved bound may then be in use. To avoid them, ids begin above n * 2^40 after the n-th recovery. */
static void skip_lost_ids(struct pd *pd)
{
    uint64_t recoveries =
        pd->system.recoveries != NULL ? pd->system.recoveries(pd->system.self) : 0;
    if (recoveries > 0)
        pd_ids_mark_used(&pd->ids, recoveries << 40);
}

/* Called when this store has become the PD leader. Reads the rows that the former PD leader has written. */
static void begin_session(struct pd *pd, raft_term term)
{
    struct err e = { 0 };
    err_t rc = pd_load_regions(pd, term, &e);
    if (rc == ERR_SERVER_IS_BUSY)
        return;
    pd->session = pd->system.stamp(pd->system.self);
    pd->session_began = env_now(pd->env);
    pd->term = term;
    pd->leads = true;
    pd_operators_init(&pd->operators);
    pd_damping_init(&pd->damping, pd->session);
    pd->catalog = (struct catalog){ .store = pd->system.rows };
    env_random(pd->env, pd->catalog.first_incarnation.bytes,
               sizeof pd->catalog.first_incarnation.bytes);
    const struct mvcc *rows = pd->system.rows;
    if (pd_records_load(pd, &e) != ERR_OK || rc != ERR_OK ||
        catalog_identity_at(&pd->catalog, rows->last_commit_ts(rows->self), &pd->head, &e) !=
            ERR_OK) {
        logger_error(pd->log, "the placement driver could not read its rows", logger_err(&e));
        pd_step_down(pd, ERR_DATA_LOSS);
        return;
    }
    add_config_stores(pd);
    if (pd->config.removed_stores != NULL)
        pd->config.removed_stores(pd->config.user, add_removed_store, pd);
    skip_lost_ids(pd);
    pd_decisions_adopt_directives(pd);
    pd_load_journal(pd);
    logger_info(pd->log, "this store is the PD leader", logger_u64("term", term),
                logger_u64("stores", pd->stores.count), logger_u64("regions", pd->regions.count),
                logger_u64("directives", pd->directives.count),
                logger_u64("catalog", pd->head.version));
    pd_schedule_save(pd);
    pd_schedule_plan(pd);
}

/* ---- Ending a session --------------------------------------------------------------------- */

void pd_step_down(struct pd *pd, err_t rc)
{
    if (!pd->leads)
        return;
    pd->leads = false;
    pd->session = 0;
    env_timer_stop(pd->env, &pd->timer);
    pd_stop_save(pd, rc);
    pd_decisions_mark_unknown(pd);
    pd_records_end(pd);
    pd_shares_end(pd);
    pd_operators_free(&pd->operators);
    pd_damping_free(&pd->damping);
    pd->recent_view = pd->unfinished_view = NULL;
    buf_free(&pd->snapshot);
    pd->snapshot_identity = (struct catalog_identity){ 0 };
    pd_complete_waits(&pd->waits, rc);
}

bool pd_is_leader(struct pd *pd)
{
    raft_term term;
    bool leads_region_1 = !pd->stopped && pd->system.leads(pd->system.self, &term);
    /* pd->leads is true while a PD session runs. A session lasts for one Raft term: if this store is elected again, the
     * old session ends and a new one begins. */
    if (pd->leads && (!leads_region_1 || term != pd->term)) {
        logger_info(pd->log, "this store is no longer the PD leader");
        pd_step_down(pd, ERR_NOT_LEADER);
    }
    /* A session reads the rows only once, so a write that the last one has left must end first. */
    if (leads_region_1 && !pd->leads && !pd->save.under_way)
        begin_session(pd, term);
    return pd->leads;
}

err_t pd_check_leader(struct pd *pd, struct err *e)
{
    return pd_is_leader(pd) ? ERR_OK : err_set(e, ERR_NOT_LEADER, "another store is the PD leader");
}

/* ---- Creating and closing ----------------------------------------------------------------- */

struct pd *pd_new(struct env *env, struct logger *log, const struct pd_system *system,
                  const struct pd_policy *policy, const struct pd_config *config)
{
    struct pd *pd = must_calloc(1, sizeof *pd);
    pd->env = env;
    pd->log = log;
    pd->system = *system;
    pd->config = *config;
    if (policy != NULL)
        pd_set_policy(pd, policy);
    /* + 1: for a count of 0, calloc() may return NULL */
    pd->config_stores = must_calloc(config->store_count + 1, sizeof *pd->config_stores);
    for (size_t i = 0; i < config->store_count; i++)
        pd->config_stores[i] = config->stores[i];
    pd->journal = catalog_journal_new(&(struct catalog_journal_config){
        .deltas_max = DELTAS_MAX, .bytes_max = DELTAS_BYTES_MAX });
    pd->timer.fire = pd_run_policy;
    list_init(&pd->waits);
    pd_save_init(pd);
    return pd;
}

void pd_set_policy(struct pd *pd, const struct pd_policy *policy)
{
    pd->has_policy = policy != NULL;
    if (policy != NULL)
        pd->policy = *policy;
}

void pd_stop(struct pd *pd)
{
    pd->stopped = true;
    pd_step_down(pd, ERR_UNAVAILABLE);
}

void pd_close(struct pd *pd)
{
    if (pd == NULL)
        return;
    assert(pd->stopped && !pd->save.under_way);
    env_lane_close(pd->lane);
    catalog_journal_free(pd->journal);
    catalog_plan_free(&pd->save.plan);
    buf_free(&pd->save.bytes);
    pd_decisions_free(pd);
    free(pd->config_stores);
    pd_views_free(pd);
    free(pd);
}

err_t pd_allocate_store_id(struct pd *pd, uint32_t version, uint64_t *store_id, struct err *e)
{
    if (!pd_is_leader(pd))
        return err_set(e, ERR_NOT_LEADER, "another store is the PD leader");
    if (version < pd->version.next)
        return err_set(e, ERR_UPGRADE_REQUIRED,
                       "this program is too old (version %u) for the cluster (version %u): install "
                       "the one that the other nodes run",
                       version, pd->version.next);
    /* Skip ids that a gateway has already. That happens if the stores were started on older copies of their data
     * directories: the counter of ids then goes back, and the heartbeat of a gateway does not raise it. */
    uint64_t id;
    do {
        if (!pd_ids_take(&pd->ids, 1, &id))
            return err_set(e, ERR_SERVER_IS_BUSY, "the next ids are being saved: try again soon");
        pd_schedule_save(pd);
    } while (pd_stores_find(&pd->stores, id) != NULL);
    *store_id = id;
    return ERR_OK;
}

void pd_stats(const struct pd *pd, struct pd_stats *ret)
{
    *ret = pd->stats;
    if (!pd->leads)
        return;
    ret->stores = 0;
    for (size_t i = 0; i < pd->stores.count; i++) {
        const struct pd_store *store = &pd->stores.items[i]->store;
        ret->stores += !store->gateway && store->desired_state != PD_STORE_REMOVED;
    }
    ret->regions = pd->regions.count;
    ret->directives = pd->directives.count;
    ret->regions_paused = pd_damping_count(pd);
    for (size_t i = 0; pd->rules.table != NULL && i < pd->rules.table->count; i++)
        ret->rules_cannot_hold += value_get(pd->rules.table->items[i].fields, "problem") != NULL;
    ret->policy_revision = pd_revision_number(pd_revisions_in_force(pd));
    ret->policy_harms = value_get_u64(&pd->guards.verdict, "harms", 0);
    ret->policy_rolled_back = pd_revisions_was_rolled_back(pd);
    ret->catalog_version = pd->head.version;
}
