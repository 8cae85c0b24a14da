/* A test fixture: a cluster with rows in memory, and stores that carry out every operator at once.
 *
 *   PD leader (one at a time) --writes--> rows, which the next PD leader reads
 *      ^   | operators, metadata
 *      |   v
 *   stores: five heartbeats a second each; an operator changes its region if it names the right epoch */
#pragma once

#include "base/container.h"
#include "base/duration.h"
#include "base/hlc.h"
#include "base/pb.h"
#include "base/prng.h"
#include "base/test.h"
#include "catalog/catalog.h"
#include "mvcc/history.h"
#include "pd/check_proposal.h"
#include "pd/directives.h"
#include "pd/metadata.h"
#include "pd/operator_record.h"
#include "pd/pd.h"
#include "pd/rows.h"
#include "sim_world/world.h"

enum { FIXTURE_STORES = 8, FIXTURE_REGIONS = 64 };

struct fixture_region {
    struct pd_region_view view;
    struct pd_peer_view peers[RAFT_MAX_PEERS];
    char start[16], end[16];
    uint64_t term;
};
struct fixture_store {
    struct pd_store store;
    bool up;
    uint64_t hlc;             /* the greatest stamp that the store has seen */
    uint32_t require_version; /* as in the last response that the store received */
    struct pd_metadata metadata;
    struct pd_operator_result result; /* of a refused operator, until it is reported */
    /* how many operators the store has received and refused, and how many replicas it has deleted */
    uint64_t operators, refused, deleted_replicas;
};
struct fixture {
    struct sim_world *world;
    struct env *env;
    struct mvcc_mem *mem;
    struct mvcc rows;
    struct env_timer write_timer;
    struct pd_write *write;
    err_t write_rc;   /* result of all writes that end from now on */
    size_t write_max; /* larger writes end with ERR_TOO_LARGE; 0: no limit */
    bool leads;
    raft_term term;
    uint64_t stamp; /* the newest reading of the clock of region 1 */
    struct pd_config config;
    struct pd_policy policy;
    bool has_policy;
    struct pd *pd;
    struct fixture_store stores[FIXTURE_STORES]; /* stores[i] is store i + 1 */
    struct fixture_region regions[FIXTURE_REGIONS];
    size_t store_count, region_count;
    struct prng prng;
    uint64_t (*recoveries)(void *self); /* as in struct pd_system */
    void (*each_namespace)(void *self, void (*each)(void *, const struct storage_namespace *),
                           void *user);
    unsigned lost_of_ten; /* how many of ten responses are lost */
    /* every store reports the following values in its struct pd_heartbeat */
    uint32_t version, min_version;
    uint64_t pending_writes;
    uint64_t undeleted_replicas; /* reported as `regions` */
};

/* ---- Region 1 ----------------------------------------------------------------------------- */

static inline bool fixture_leads(void *self, raft_term *term)
{
    struct fixture *f = self;
    *term = f->term;
    return f->leads;
}

/* Ends the write that is under way: applies it, unless write_rc is an error. */
static inline void fixture_end_write(struct env_timer *timer)
{
    struct fixture *f = container_of(timer, struct fixture, write_timer);
    struct pd_write *w = f->write;
    struct arena arena;
    struct mvcc_batch batch;
    arena_init(&arena, SIZE_MAX, NULL, 0);
    w->rc = f->write_max != 0 && w->batch.len > f->write_max ? ERR_TOO_LARGE : f->write_rc;
    if (w->rc == ERR_OK)
        w->rc = mvcc_batch_decode(w->batch, &arena, &batch, &w->error);
    if (w->rc == ERR_OK)
        w->rc = mvcc_mem_apply(f->mem, &batch, NULL, &w->error);
    arena_free(&arena);
    f->write = NULL;
    w->done(w);
}

static inline void fixture_write(void *self, struct pd_write *w)
{
    struct fixture *f = self;
    CHECK(f->write == NULL);
    f->write = w;
    env_timer_start(f->env, &f->write_timer, 5000000); /* a write takes 5 ms */
}

/* Returns a new reading of the hybrid logical clock, greater than all before. */
static inline uint64_t fixture_stamp(void *self)
{
    struct fixture *f = self;
    uint64_t now = hlc_pack(env_wall(f->env) / 1000000, 0);
    f->stamp = now > f->stamp ? now : f->stamp + 1;
    return f->stamp;
}

/* Advances the clock to the stamp of a store, unless the stamp is more than a minute ahead. */
static inline err_t fixture_observe(void *self, uint64_t stamp, struct err *e)
{
    struct fixture *f = self;
    if (stamp > f->stamp + ((uint64_t)60000 << 16)) /* the lowest 16 bits are the logical counter */
        return err_set(e, ERR_HLC_REFUSED, "a clock is a minute ahead");
    f->stamp = stamp > f->stamp ? stamp : f->stamp;
    return ERR_OK;
}

/* The list of namespaces is always empty, so its version, 2, never changes. */
static inline uint64_t fixture_namespaces(void *self, uint64_t known, uint32_t number,
                                          struct buf *out)
{
    (void)self, (void)known, (void)number, (void)out;
    return 2;
}

/* ---- Stores ------------------------------------------------------------------------------- */

static inline struct fixture_region *fixture_region(struct fixture *f, uint64_t id)
{
    for (size_t i = 0; i < f->region_count; i++)
        if (f->regions[i].view.id == id)
            return &f->regions[i];
    return NULL;
}

static inline struct pd_peer_view *fixture_peer(struct fixture_region *region, uint64_t id)
{
    for (size_t i = 0; i < region->view.peer_count; i++)
        if (region->peers[i].id == id)
            return &region->peers[i];
    return NULL;
}

/* Elects a leader if a majority of the voters is up. The last leader stays if it is up. */
static inline void fixture_elect(struct fixture *f, struct fixture_region *region)
{
    struct pd_peer_view *leader = NULL;
    unsigned voters = 0, up = 0;
    for (size_t i = 0; i < region->view.peer_count; i++) {
        struct pd_peer_view *p = &region->peers[i];
        p->alive = f->stores[p->store - 1].up;
        voters += !p->learner;
        up += !p->learner && p->alive;
        if (!p->learner && p->alive && (leader == NULL || p->store == region->view.leader_store))
            leader = p;
    }
    uint64_t leader_store = up > voters / 2 ? leader->store : 0;
    region->term += leader_store != region->view.leader_store;
    region->view.leader_store = leader_store;
}

static inline void fixture_split(struct fixture *f, struct fixture_region *left,
                                 const struct pd_operator *o)
{
    CHECK(f->region_count < FIXTURE_REGIONS && o->key.len < sizeof left->end);
    struct fixture_region *right = &f->regions[f->region_count++];
    *right = *left;
    left->view.version++;
    right->view.id = o->right;
    right->view.conf_ver = 1;
    right->view.version = left->view.version;
    right->view.peers = right->peers;
    memcpy(right->start, o->key.data, o->key.len);
    right->view.start_key = bytes_from(right->start, o->key.len);
    right->view.end_key = bytes_from(right->end, right->view.end_key.len);
    memcpy(left->end, o->key.data, o->key.len);
    left->view.end_key = bytes_from(left->end, o->key.len);
    left->view.end_unbounded = false;
    for (unsigned i = 0; i < o->peer_count; i++)
        right->peers[i].id = o->peers[i].peer;
}

static inline void fixture_merge(struct fixture *f, struct fixture_region *left,
                                 const struct pd_operator *o)
{
    struct fixture_region *right = fixture_region(f, o->right),
                          *last = &f->regions[--f->region_count];
    CHECK(right != NULL && right->view.leader_store == left->view.leader_store);
    CHECK_BYTES(right->view.start_key, left->view.end_key);
    uint64_t version =
        right->view.version > left->view.version ? right->view.version : left->view.version;
    memcpy(left->end, right->end, sizeof left->end);
    left->view.end_key = bytes_from(left->end, right->view.end_key.len);
    left->view.end_unbounded = right->view.end_unbounded;
    left->view.version = version + 1;
    if (right == last)
        return;
    *right = *last; /* the last region takes the place of the merged one in the list */
    right->view.peers = right->peers;
    right->view.start_key = bytes_from(right->start, last->view.start_key.len);
    right->view.end_key = bytes_from(right->end, last->view.end_key.len);
}

/* Changes the peers of a region. Checks that a new peer begins as a learner, that the leader stays a voter, and that
 * only learners are removed. */
static inline void fixture_change_peers(struct fixture_region *region, const struct pd_operator *o)
{
    for (unsigned i = 0; i < o->peer_count; i++) {
        const struct pd_operator_peer *change = &o->peers[i];
        struct pd_peer_view *p = fixture_peer(region, change->peer);
        if (p == NULL) {
            CHECK(change->store != 0 && change->role == PD_ROLE_LEARNER);
            CHECK(pd_check_find_peer(&region->view, change->store) == NULL);
            /* peer ids ascend */
            CHECK(region->peers[region->view.peer_count - 1].id < change->peer);
            p = &region->peers[region->view.peer_count++];
            *p = (struct pd_peer_view){ .id = change->peer, .store = change->store };
        }
        CHECK(change->role == PD_ROLE_VOTER || p->store != region->view.leader_store);
        CHECK(change->role != PD_ROLE_REMOVED || p->learner);
        p->learner = change->role == PD_ROLE_LEARNER;
        if (change->role != PD_ROLE_REMOVED)
            continue;
        size_t at = (size_t)(p - region->peers);
        memmove(p, p + 1, (--region->view.peer_count - at) * sizeof *p);
    }
    region->view.conf_ver++;
}

/* Carries out an operator on store `s`. The store refuses a change of a region that it does not lead, or whose epoch
 * differs from the operator's. */
static inline void fixture_carry_out(struct fixture *f, struct fixture_store *s,
                                     const struct pd_operator *o)
{
    struct fixture_region *region = fixture_region(f, o->region);
    CHECK(region != NULL);
    s->operators++;
    if (o->kind == PD_OPERATOR_DELETE_REPLICA) {
        CHECK(fixture_peer(region, o->store) == NULL); /* here `store` is the id of a peer */
        s->deleted_replicas++;
        return;
    }
    if (region->view.leader_store != s->store.id || o->conf_ver != region->view.conf_ver ||
        o->version != region->view.version) {
        s->refused++;
        s->result =
            (struct pd_operator_result){ o->id, ERR_EPOCH_NOT_MATCH, "it is another one by now" };
        return;
    }
    if (o->kind == PD_OPERATOR_SPLIT)
        fixture_split(f, region, o);
    else if (o->kind == PD_OPERATOR_MERGE)
        fixture_merge(f, region, o);
    else if (o->kind == PD_OPERATOR_CHANGE_PEERS)
        fixture_change_peers(region, o);
    else /* PD_OPERATOR_TRANSFER_LEADER */
        region->view.leader_store = o->store, region->term++;
}

/* Sends one heartbeat of a store, and applies the response unless it is lost. Returns the error if the heartbeat is
 * refused. */
static inline err_t fixture_heartbeat(struct fixture *f, struct fixture_store *s, struct err *e)
{
    struct pd_heartbeat heartbeat = { .store = s->store,
                                      .hlc = s->hlc,
                                      .version = f->version,
                                      .min_version = f->min_version,
                                      .pending_writes = f->pending_writes,
                                      .regions = f->undeleted_replicas,
                                      .capacity = 1 << 30,
                                      .available = 1 << 29,
                                      .cursor = pd_metadata_cursor(&s->metadata) };
    struct buf request = { 0 }, answer = { 0 };
    pd_heartbeat_put(&request, &heartbeat);
    for (size_t i = 0; i < f->region_count; i++) {
        struct fixture_region *region = &f->regions[i];
        const struct pd_peer_view *own = pd_check_find_peer(&region->view, s->store.id);
        if (own == NULL || region->view.leader_store != s->store.id)
            continue;
        struct pd_report report = { .region = region->view, .term = region->term, .peer = own->id };
        pd_report_put(&request, PD_HEARTBEAT_REPORT, &report);
    }
    if (s->result.id != 0)
        pd_operator_result_put(&request, PD_HEARTBEAT_OPERATOR_RESULT, &s->result);
    err_t rc = pd_handle_heartbeat(f->pd, buf_bytes(&request), &answer, e);
    bool lost = f->lost_of_ten > 0 && prng_below(&f->prng, 10) < f->lost_of_ten;
    if (rc == ERR_OK && !lost) {
        struct pd_response response;
        struct bytes in = buf_bytes(&answer), item;
        struct pd_operator op;
        bool changed;
        CHECK_OK(pd_metadata_apply(&s->metadata, in, &response, &changed, e), *e);
        s->result.id = 0;
        s->require_version = response.require_version;
        while (pd_next_item(&in, PD_RESPONSE_OPERATOR, &item)) {
            CHECK_OK(pd_operator_read(item, &op, e), *e);
            fixture_carry_out(f, s, &op);
        }
    }
    buf_free(&request);
    buf_free(&answer);
    return rc;
}

/* ---- The cluster -------------------------------------------------------------------------- */

/* Starts the placement driver of a new PD leader, in a new term. */
static inline void fixture_start(struct fixture *f)
{
    struct pd_system system = { .leads = fixture_leads,
                                .rows = &f->rows,
                                .write = fixture_write,
                                .stamp = fixture_stamp,
                                .observe = fixture_observe,
                                .namespaces = fixture_namespaces,
                                .each_namespace = f->each_namespace,
                                .recoveries = f->recoveries,
                                .self = f };
    f->leads = true;
    f->term++;
    f->pd = pd_new(f->env, NULL, &system, f->has_policy ? &f->policy : NULL, &f->config);
}

/* Stops the PD leader. Changes that it has not written are lost. */
static inline void fixture_stop(struct fixture *f)
{
    f->leads = false;
    pd_stop(f->pd);
    if (f->write != NULL) { /* chance decides whether the write is still applied */
        f->write_rc = prng_chance(&f->prng, 1, 2) ? ERR_OK : ERR_UNDETERMINED;
        env_timer_stop(f->env, &f->write_timer);
        fixture_end_write(&f->write_timer);
        f->write_rc = ERR_OK;
    }
    pd_close(f->pd);
    f->pd = NULL;
}

/* Runs the cluster for `ns` nanoseconds, with five heartbeats a second instead of one, so that tests are short. */
static inline void fixture_run(struct fixture *f, uint64_t ns)
{
    struct err e = { 0 };
    for (uint64_t t = 0; t < ns; t += SECOND / 5) {
        for (size_t i = 0; i < f->region_count; i++)
            fixture_elect(f, &f->regions[i]);
        for (size_t i = 0; i < f->store_count; i++)
            if (f->stores[i].up)
                CHECK_OK(fixture_heartbeat(f, &f->stores[i], &e), e);
        sim_world_run_for(f->world, SECOND / 5);
    }
}

/* Creates a cluster with one region, which has replicas on the first three stores, and starts its PD leader. */
static inline struct fixture *fixture_new(uint64_t seed, size_t stores)
{
    struct fixture *f = calloc(1, sizeof *f);
    struct err e = { 0 };
    f->world = sim_world_new(seed, NULL);
    f->env = sim_world_env(f->world);
    f->mem = mvcc_mem_new();
    f->rows = mvcc_mem_interface(f->mem);
    f->write_timer.fire = fixture_end_write;
    f->config =
        (struct pd_config){ .interval_ms = 1000, .repair = { .replicas = 3, .down_ms = 20000 } };
    prng_seed(&f->prng, seed);
    f->store_count = stores;
    f->version = f->min_version = STORAGE_VERSION;
    for (size_t i = 0; i < stores; i++) {
        struct fixture_store *s = &f->stores[i];
        s->store = (struct pd_store){ .id = i + 1, .incarnation = 100 + i };
        snprintf(s->store.address, sizeof s->store.address, "127.0.0.1:%u", 7001 + (unsigned)i);
        s->up = true;
        CHECK_OK(pd_metadata_open(&s->metadata, f->env, &e), e);
    }
    struct fixture_region *region = &f->regions[f->region_count++];
    *region = (struct fixture_region){ .view = { .id = 1,
                                                 .conf_ver = 1,
                                                 .version = 1,
                                                 .start_key = bytes_from(region->start, 0),
                                                 .end_unbounded = true,
                                                 .approx_bytes = 1000,
                                                 .peers = region->peers,
                                                 .peer_count = stores < 3 ? stores : 3 },
                                       .term = 1 };
    for (size_t i = 0; i < region->view.peer_count; i++)
        region->peers[i] = (struct pd_peer_view){ .id = i + 1, .store = i + 1, .alive = true };
    fixture_start(f);
    return f;
}

static inline void fixture_free(struct fixture *f)
{
    if (f->pd != NULL)
        fixture_stop(f);
    for (size_t i = 0; i < f->store_count; i++)
        pd_metadata_close(&f->stores[i].metadata);
    mvcc_mem_free(f->mem);
    sim_world_close(f->world);
    free(f);
}
