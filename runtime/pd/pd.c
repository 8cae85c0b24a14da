/* A PD session begins when this store becomes the leader of region 1. It starts from the rows that the former PD leader
 * has written. It ends when another store leads region 1. It also ends when a write has failed: then it is not known
 * which rows were written, and the next session reads them again. */
#include "pd_int.h"

#include <assert.h>
#include <stdlib.h>

#include "base/hlc.h"
#include "base/pb.h"

/* limits of the journal of the catalog */
enum { DELTAS_MAX = 1000, DELTAS_BYTES_MAX = 4 << 20 };

/* ---- Beginning a session ------------------------------------------------------------------ */

static err_t load_id_bound(void *user, uint64_t id, struct bytes value, struct err *e)
{
    struct pd *pd = user;
    struct pb_field f;
    uint64_t end = 0;
    (void)id;
    while (pb_next(&value, &f))
        if (f.number == 1)
            end = f.value;
    if (value.len != 0 || end == 0)
        return err_set(e, ERR_CORRUPTION, "the bound of allocated ids is malformed");
    pd_ids_start(&pd->ids, end);
    return ERR_OK;
}

static err_t load_store(void *user, uint64_t id, struct bytes value, struct err *e)
{
    struct pd *pd = user;
    struct pd_store store;
    err_t rc = pd_store_read(value, &store, e);
    if (rc != ERR_OK || store.id != id)
        return err_wrap(e, ERR_CORRUPTION, "could not read the row of store %llu",
                        (unsigned long long)id);
    struct pd_store_status *s = pd_stores_add(&pd->stores, &store, env_now(pd->env));
    struct pb_field f;
    s->saved = true;
    rc = pd_flags_read(value, &s->flags, e);
    s->saved_flags = s->flags;
    /* The row also says how long the store has been silent under former PD leaders. */
    while (pb_next(&value, &f))
        if (f.number == PD_ROW_STORE_SILENCE && f.type == PB_VARINT)
            s->silent_before_ms = s->saved_silence_ms = f.value;
    return rc;
}

/* Restores `forced` and a region's cooldown from its row. The row has the end of the cooldown, as a time of the hybrid
 * logical clock; `admin_moved_at` is its beginning, as a time of env_now(). */
static void load_cooldown(struct pd *pd, uint64_t id, struct bytes row)
{
    uint64_t now_ms = hlc_physical(pd->system.stamp(pd->system.self));
    struct pb_field f;
    while (pb_next(&row, &f)) {
        if (f.number == PD_ROW_REGION_FORCED)
            pd_regions_find(&pd->regions, id)->forced = true;
        if (f.number != PD_ROW_REGION_COOLDOWN || f.type != PB_FIXED64 || f.value <= now_ms)
            continue;
        uint64_t left_ms = f.value - now_ms < PD_COOLDOWN_MS ? f.value - now_ms : PD_COOLDOWN_MS;
        /* now, minus the part of the cooldown that has passed */
        pd_regions_find(&pd->regions, id)->admin_moved_at =
            env_now(pd->env) - (PD_COOLDOWN_MS - left_ms) * PD_MS;
    }
}

static err_t load_region(void *user, uint64_t id, struct bytes value, struct err *e)
{
    struct pd *pd = user;
    struct pd_report report = { 0 };
    err_t rc = pd_report_read_region(value, &report, e);
    if (rc != ERR_OK || report.region.id != id)
        return err_wrap(e, ERR_CORRUPTION, "could not read the row of region %llu",
                        (unsigned long long)id);
    pd_regions_restore(&pd->regions, &report, env_now(pd->env));
    load_cooldown(pd, id, value);
    return ERR_OK;
}

static err_t load_directive(void *user, uint64_t id, struct bytes value, struct err *e)
{
    struct pd *pd = user;
    struct pd_directive row;
    err_t rc = pd_directives_read(value, &row, e);
    if (rc != ERR_OK || row.region != id)
        return err_wrap(e, ERR_CORRUPTION, "could not read the directive of region %llu",
                        (unsigned long long)id);
    row.last_step = env_now(pd->env);
    struct pd_directive *directive = pd_directives_add(&pd->directives, &row);
    /* If the region is unknown, it was merged, and the former PD leader did not remove the directive's row. */
    if (pd_regions_find(&pd->regions, id) == NULL)
        pd_directives_end(directive);
    return ERR_OK;
}

static err_t load_token(void *user, uint64_t id, struct bytes value, struct err *e)
{
    (void)id;
    return pd_tokens_load(&((struct pd *)user)->tokens, value, e);
}

static err_t load_revoked(void *user, uint64_t id, struct bytes value, struct err *e)
{
    (void)id;
    return pd_revoked_read(value, &((struct pd *)user)->revoked, e);
}

static err_t load_replicas(void *user, uint64_t id, struct bytes value, struct err *e)
{
    (void)id;
    return pd_replicas_read(value, &((struct pd *)user)->replicas, e);
}

static err_t load_rows(struct pd *pd, struct err *e)
{
    const struct mvcc *rows = pd->system.rows;
    err_t rc = pd_rows_each(rows, PD_ROW_ID_BOUND, load_id_bound, pd, e);
    if (rc == ERR_OK)
        rc = pd_version_load(pd, e);
    if (rc == ERR_OK)
        rc = pd_rows_each(rows, PD_ROW_STORE, load_store, pd, e);
    if (rc == ERR_OK)
        rc = pd_rows_each(rows, PD_ROW_REGION, load_region, pd, e);
    pd_regions_build_index(&pd->regions);
    if (rc == ERR_OK)
        rc = pd_rows_each(rows, PD_ROW_DIRECTIVE, load_directive, pd, e);
    if (rc == ERR_OK)
        rc = pd_rows_each(rows, PD_ROW_TOKEN, load_token, pd, e);
    if (rc == ERR_OK)
        rc = pd_rows_each(rows, PD_ROW_REVOKED, load_revoked, pd, e);
    if (rc == ERR_OK)
        rc = pd_rows_each(rows, PD_ROW_REPLICAS, load_replicas, pd, e);
    if (rc == ERR_OK)
        rc = pd_rows_each(rows, PD_ROW_RULES, pd_enforce_load, pd, e);
    if (rc == ERR_OK)
        rc = catalog_identity_at(&pd->catalog, rows->last_commit_ts(rows->self), &pd->head, e);
    return rc;
}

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
    pd->session = pd->system.stamp(pd->system.self);
    pd->session_began = env_now(pd->env);
    pd->term = term;
    pd->leads = true;
    pd_regions_init(&pd->regions, pd->session);
    pd_ids_start(&pd->ids, 0); /* load_rows() sets the saved bound, if there is one */
    pd_directives_init(&pd->directives);
    pd_operators_init(&pd->operators);
    pd_damping_init(&pd->damping, pd->session);
    pd->catalog = (struct catalog){ .store = pd->system.rows };
    pd->catalog_compared = false;
    env_random(pd->env, pd->catalog.first_incarnation.bytes,
               sizeof pd->catalog.first_incarnation.bytes);
    if (load_rows(pd, &e) != ERR_OK) {
        logger_error(pd->log, "the placement driver could not read its rows", logger_err(&e));
        pd_step_down(pd, ERR_DATA_LOSS);
        return;
    }
    add_config_stores(pd);
    if (pd->config.removed_stores != NULL)
        pd->config.removed_stores(pd->config.user, add_removed_store, pd);
    skip_lost_ids(pd);
    pd_decisions_adopt_directives(pd);
    catalog_journal_reset(pd->journal, &pd->head);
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
    pd_stores_free(&pd->stores);
    pd_regions_free(&pd->regions);
    pd_directives_free(&pd->directives);
    pd_operators_free(&pd->operators);
    pd_damping_free(&pd->damping);
    pd_tokens_free(&pd->tokens);
    pd_revoked_free(&pd->revoked);
    pd_replicas_free(&pd->replicas);
    pd_rules_free(pd->rules.table);
    pd->rules = (struct pd_rules_state){ 0 };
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
    if (leads_region_1 && !pd->leads)
        begin_session(pd, term);
    return pd->leads;
}

/* ---- Creating and closing ----------------------------------------------------------------- */

struct pd *pd_new(struct env *env, struct logger *log, const struct pd_system *system,
                  const struct pd_policy *policy, const struct pd_config *config)
{
    struct pd *pd = calloc(1, sizeof *pd);
    if (pd == NULL)
        abort(); /* no memory for a small struct */
    pd->env = env;
    pd->log = log;
    pd->system = *system;
    pd->config = *config;
    if (policy != NULL)
        pd_set_policy(pd, policy);
    /* + 1: for a count of 0, calloc() may return NULL */
    pd->config_stores = calloc(config->store_count + 1, sizeof *pd->config_stores);
    if (pd->config_stores == NULL)
        abort();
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
    pd->policy = *policy;
    pd->has_policy = true;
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
    catalog_journal_free(pd->journal);
    catalog_plan_free(&pd->save.plan);
    buf_free(&pd->save.bytes);
    free(pd->config_stores);
    free(pd->store_views);
    free(pd->region_views.items);
    free(pd->spare_region_views.items);
    free(pd->namespace_views);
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

void pd_put_stores(const struct pd *pd, uint32_t number, struct buf *out)
{
    struct buf one = { 0 };
    for (size_t i = 0; pd->leads && i < pd->stores.count; i++) {
        if (pd->stores.items[i]->store.gateway)
            continue; /* stores send nothing to a gateway: only clients connect to it */
        buf_clear(&one);
        pd_store_put(&one, &pd->stores.items[i]->store);
        pb_append_item(out, number, buf_bytes(&one));
    }
    buf_free(&one);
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
    ret->catalog_version = pd->head.version;
}
