/* The surroundings of a replayed placement driver: region 1 in memory, and the heartbeats of the ideal stores. */
#include "replay_int.h"

#include <math.h>
#include <stdlib.h>

#include "base/codec.h"
#include "base/must.h"
#include "pd/consent.h"
#include "pd/align.h"
#include "pd/check_proposal.h"
#include "region/region.h"

#define WRITE_NS    (5 * MS)
#define OPERATOR_NS (50 * MS)

/* ---- Region 1 ----------------------------------------------------------------------------- */

static bool leads(void *self, raft_term *term)
{
    (void)self;
    *term = 1;
    return true;
}

static void end_write(struct env_timer *timer)
{
    struct pd_replay *r = container_of(timer, struct pd_replay, write_timer);
    struct pd_write *w = r->write;
    struct arena arena;
    struct mvcc_batch batch;
    arena_init(&arena, SIZE_MAX, NULL, 0);
    must(mvcc_batch_decode(w->batch, &arena, &batch, NULL));
    must(mvcc_mem_apply(r->memory, &batch, NULL, NULL));
    arena_free(&arena);
    r->write = NULL;
    w->rc = ERR_OK;
    w->done(w);
    if (r->hurries) /* new directives may begin now */
        env_timer_start(r->pd->env, &r->operator_timer, 0);
}

static void begin_write(void *self, struct pd_write *w)
{
    struct pd_replay *r = self;
    r->write = w;
    env_timer_start(r->pd->env, &r->write_timer, WRITE_NS);
}

static uint64_t stamp(void *self)
{
    struct pd_replay *r = self;
    uint64_t now = hlc_pack(env_wall(r->pd->env) / MS, 0);
    return r->stamp = now > r->stamp ? now : r->stamp + 1;
}

static void each_namespace(void *self, void (*each)(void *user, const struct storage_namespace *ns),
                           void *user)
{
    const struct pd_replay *r = self;
    for (size_t i = 0; i < r->namespace_count; i++)
        each(user, &r->namespaces[i]);
}

static bool has_key(void *pd, struct bytes region_start, struct bytes key)
{
    struct pd_region_view region;
    return pd_find_region_by_key(pd, key, &region) && bytes_equal(region.start_key, region_start);
}

static void align_split(void *self, struct bytes region_start, struct buf *key)
{
    const struct pd_replay *r = self;
    for (size_t i = 0; key->len >= 4 && i < r->namespace_count; i++)
        if (r->namespaces[i].id == load_u32_be(key->data))
            pd_align_split(r->pd, &r->namespaces[i], region_start, key, has_key, r->pd);
}

static bool has_pd_leader(const struct pd_replay *r)
{
    const struct pd_region *first = pd_regions_find(&r->pd->regions, REGION_SYSTEM);
    return first == NULL || first->view.leader_store != 0;
}

/* ---- Stores ------------------------------------------------------------------------------- */

void pd_replay_heartbeat(struct pd_replay *r, struct ideal_store *s)
{
    struct pd_heartbeat *h = &s->heartbeat;
    h->available = (uint64_t)fmin(fdim(s->room, s->bytes), (double)h->capacity);
    h->regions = pd_regions_store_load(&r->pd->regions, h->store.id).regions;
    h->reads_per_s = fmax(s->rates.reads, 0);
    h->writes_per_s = fmax(s->rates.writes, 0);
    h->read_bytes_per_s = fmax(s->rates.read_bytes, 0);
    h->write_bytes_per_s = fmax(s->rates.write_bytes, 0);
    h->rules_digest = r->rules_digest;
    if (pd_stores_handle_heartbeat(&r->pd->stores, h, env_now(r->pd->env), NULL) != ERR_OK)
        s->up = false; /* it was removed */
}

static void send_heartbeats(struct env_timer *timer)
{
    struct pd_replay *r = container_of(timer, struct pd_replay, heartbeat_timer);
    map_for_each(entry, &r->stores)
        if (((struct ideal_store *)entry->value)->up)
            pd_replay_heartbeat(r, entry->value);
    env_timer_start(r->pd->env, timer, SECOND);
}

/* Takes the next step of a directive. False: there is none, it is refused, or the policy must choose another leader. */
static bool take_step(struct pd_replay *r, const struct pd_directive *d)
{
    struct pd_region_view v;
    if (d->state != PD_DIRECTIVE_SAVED || !pd_find_region(r->pd, d->region, &v) || v.busy)
        return false;
    const struct pd_peer_view *from = pd_check_find_peer(&v, d->from),
                              *to = pd_check_find_peer(&v, d->to);
    struct pd_proposal p = { .kind = PD_SWAP,
                             .region_id = v.id,
                             .conf_ver = v.conf_ver,
                             .version = v.version,
                             .from_store = from != NULL && !from->learner ? d->from : 0,
                             .to_store = to != NULL && to->learner && !d->learner ? d->to : 0,
                             .reason = "the next step of its move" };
    if (d->to != 0 && to == NULL)
        p.kind = PD_ADD, p.from_store = 0, p.to_store = d->to;
    else if (from != NULL && from->leader)
        return false;
    else if (p.from_store == 0 && p.to_store == 0)
        p.kind = PD_REMOVE, p.from_store = d->from;
    if (pd_propose(r->pd, &p, "preview", NULL) != ERR_OK)
        return false;
    pd_replay_carry_out(r, pd_operators_find(&r->pd->operators, v.id));
    return true;
}

/* Splits regions at the boundaries of scopes, which a plan does only for a few. Returns false if none was split. */
static bool split_at_boundaries(struct pd_replay *r)
{
    enum { BATCH = 256 };
    struct pd_proposal *proposals = must_calloc(BATCH, sizeof *proposals);
    bool has_split = false;
    for (size_t i = 0, count = pd_enforce_proposals(r->pd, proposals, BATCH); i < count; i++) {
        struct pd_proposal *p = &proposals[i];
        if (p->kind == PD_SPLIT && pd_propose(r->pd, p, "preview", NULL) == ERR_OK) {
            pd_replay_carry_out(r, pd_operators_find(&r->pd->operators, p->region_id));
            has_split = true;
        } else { /* the ids have run out: it need not wait for longer than the write that brings more */
            pd_regions_find(&r->pd->regions, p->region_id)->split_version = 0;
        }
        buf_free(&p->split_key);
    }
    free(proposals);
    return has_split;
}

static void carry_out_operators(struct env_timer *timer)
{
    struct pd_replay *r = container_of(timer, struct pd_replay, operator_timer);
    if (!has_pd_leader(r))
        return;
    list_for_each_safe(node, &r->pd->operators.items)
        pd_replay_carry_out(r, container_of(node, struct pd_running_operator, node));
    list_for_each(node, &r->pd->directives.items)
        while (r->hurries && take_step(r, container_of(node, struct pd_directive, node)))
            continue;
    while (r->hurries && split_at_boundaries(r))
        continue;
    pd_schedule_save(r->pd);
    send_heartbeats(&r->heartbeat_timer);
}

static void wake(void *self, uint64_t store)
{
    struct pd_replay *r = self;
    (void)store;
    if (!env_timer_active(&r->operator_timer))
        env_timer_start(r->pd->env, &r->operator_timer, OPERATOR_NS);
}

err_t pd_replay_change_store(struct pd_replay *r, uint64_t id, const struct value *changes,
                             struct err *e)
{
    struct ideal_store *s = map_get_u64(&r->stores, id);
    if (s == NULL)
        return err_set(e, ERR_NOT_FOUND, "there is no store %llu", (unsigned long long)id);
    struct pd_store_status *status = pd_stores_find(&r->pd->stores, id);
    s->heartbeat.sync_ms = value_get_number(changes, "sync_ms", s->heartbeat.sync_ms);
    s->heartbeat.cpu = value_get_number(changes, "cpu", s->heartbeat.cpu);
    s->up = value_get_bool(changes, "up", s->up);
    if (value_get(changes, "drains") != NULL && status->saved_state != PD_STORE_REMOVED)
        status->store.desired_state = status->saved_state =
            value_get_bool(changes, "drains", false) ? PD_STORE_DRAINING : PD_STORE_SERVING;
    if (value_get(changes, "silent_ms") != NULL)
        status->last_heartbeat = env_now(r->pd->env) - value_get_u64(changes, "silent_ms", 0) * MS;
    for (size_t i = 0; value_get(changes, "up") != NULL && i < r->pd->regions.count; i++)
        if (pd_check_find_peer(&r->pd->regions.items[i]->view, id) != NULL)
            must(pd_replay_report(r, &r->pd->regions.items[i]->view, e));
    return ERR_OK;
}

void pd_replay_set_rules(struct pd_replay *r, uint64_t digest)
{
    r->rules_digest = digest;
    send_heartbeats(&r->heartbeat_timer);
}

void pd_replay_limit_copies(struct pd_replay *r, double bytes_per_s)
{
    r->copy_bytes_per_s = bytes_per_s;
}

void pd_replay_set_interval(struct pd_replay *r, uint32_t ms)
{
    r->pd->config.interval_ms = ms;
}

uint64_t pd_replay_plans(const struct pd_replay *r)
{
    return r->pd->stats.plans;
}

bool pd_replay_is_planning(const struct pd_replay *r)
{
    return r->pd->planning;
}

void pd_replay_hurry(struct pd_replay *r)
{
    r->hurries = r->pd->config.repair.has_no_quota = r->pd->keeps_interval = true;
}

/* ---- Results ------------------------------------------------------------------------------ */

void pd_replay_describe(struct pd_replay *r, struct value *ret)
{
    const struct pd *pd = r->pd;
    double leaderless = 0, cooldown_ms = 0;
    for (size_t i = 0; i < pd->regions.count; i++) {
        const struct pd_region *region = pd->regions.items[i];
        leaderless += region->view.leader_store == 0;
        cooldown_ms = fmax(cooldown_ms, (double)pd_regions_cooldown_ms(region, env_now(pd->env)));
    }
    value_put_map(ret);
    value_set_number(ret, "regions", (double)pd->regions.count);
    value_set_number(ret, "leaderless", leaderless);
    value_set_number(ret, "cooldown_ms", cooldown_ms);
    value_set_bool(ret, "has_pd_leader", has_pd_leader(r));
    struct value *list = value_set_list(ret, "stores");
    for (size_t i = 0; i < pd->stores.count; i++) {
        const struct ideal_store *s = map_get_u64(&r->stores, pd->stores.items[i]->store.id);
        struct value *row = value_add_map(list);
        value_set_u64(row, "id", s->heartbeat.store.id);
        value_set_bool(row, "up", s->up);
        value_set_number(row, "bytes", s->bytes);
        value_set_number(row, "ops_per_s", s->rates.reads + s->rates.writes);
    }
}

void pd_replay_take_changes(struct pd_replay *r, struct value *ret)
{
    value_put_nil(ret);
    *ret = r->changes;
    r->changes = (struct value){ 0 };
    value_put_list(&r->changes);
}

/* ---- Creating and freeing ----------------------------------------------------------------- */

struct pd_replay *pd_replay_new(struct env *env, const struct pd_config *config)
{
    struct pd_replay *r = must_calloc(1, sizeof *r);
    const struct pd_system system = { .leads = leads,
                                      .rows = &r->rows,
                                      .write = begin_write,
                                      .stamp = stamp,
                                      .each_namespace = each_namespace,
                                      .self = r };
    const struct pd_config own = { .interval_ms = config->interval_ms,
                                   .repair = config->repair,
                                   .align_split = align_split,
                                   .wake = wake,
                                   .user = r };
    r->memory = mvcc_mem_new();
    r->rows = mvcc_mem_interface(r->memory);
    r->write_timer.fire = end_write;
    r->heartbeat_timer.fire = send_heartbeats;
    r->operator_timer.fire = carry_out_operators;
    r->copy_timer.fire = pd_replay_copy;
    map_init(&r->stores, /* seed */ 1);
    value_put_list(&r->changes);
    r->pd = pd_new(env, /* log */ NULL, &system, /* policy */ NULL, &own);
    pd_consent_waive(r->pd);
    (void)pd_is_leader(r->pd);           /* begins the PD session, */
    r->pd->session_began -= 60 * SECOND; /* which is not a new one */
    r->pd->version = (struct pd_versions){ STORAGE_VERSION, STORAGE_VERSION, STORAGE_VERSION, 0 };
    return r;
}

struct pd *pd_replay_pd(struct pd_replay *r)
{
    return r->pd;
}

void pd_replay_free(struct pd_replay *r)
{
    if (r == NULL)
        return;
    pd_stop(r->pd);
    if (r->write != NULL)
        end_write(&r->write_timer);
    env_timer_stop(r->pd->env, &r->write_timer);
    env_timer_stop(r->pd->env, &r->heartbeat_timer);
    env_timer_stop(r->pd->env, &r->operator_timer);
    env_timer_stop(r->pd->env, &r->copy_timer);
    pd_close(r->pd);
    map_free_with_values(&r->stores);
    mvcc_mem_free(r->memory);
    value_put_nil(&r->changes);
    free(r->namespaces);
    arena_free(&r->origins);
    free(r);
}
