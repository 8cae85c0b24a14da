/* pd_bench: CPU time that the placement driver of a large cluster needs. Everything is in memory, in one process.
 *
 *   pd_bench [REGIONS [STORES]]     default: 100,000 regions with three replicas each, on 50 stores
 *
 * Each step shows the CPU time of the event loop, its longest pause, and the CPU time of other threads. The clock is
 * simulated, so the process never waits, and its only thread also runs the jobs of the others. A million regions on
 * 1,000 stores take 4 GB of memory. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/container.h"
#include "base/hlc.h"
#include "base/must.h"
#include "base/prng.h"
#include "base/value.h"
#include "env/env_ops.h"
#include "mvcc/history.h"
#include "pd/metadata.h"
#include "pd/pd.h"
#include "region_health.h"
#include "script/script.h"
#include "sim_world/world.h"
#include "storage/store.h"

/* as in cli/main.c */
__attribute__((visibility("default"))) const char *malloc_conf = "thp:always,narenas:4";

enum { REPLICAS = 3, REPORTS_PER_HEARTBEAT = 1000, KEY_SIZE = 16 };

struct bench {
    struct sim_world *world;
    struct env *env;
    struct mvcc_mem *mem;
    struct mvcc rows;
    struct env_timer timer;
    struct pd_write *write;
    struct env_ops ops; /* of `env`, with work() replaced */
    const struct env_ops *sim_ops;
    /* CPU seconds of the present step: of the loop, its longest turn, and what other threads would do in a node */
    double loop, longest, elsewhere;
    double worst;           /* of all steps */
    uint64_t writes, bytes; /* `bytes`: of the responses */
    raft_term term;
    struct pd *pd;
    size_t regions, stores;
    struct pd_metadata metadata; /* of the cluster, as a store caches it */
    struct pd_cursor cursor;     /* of the next heartbeats */
    uint64_t *versions;          /* of each region */
    raft_term leader_term;       /* of the regions that store 1 leads */
    struct prng prng;
    struct pd_policy scripts;
    uint64_t rules_digest, plans, proposals;
    void (*plan_done)(void *user, const struct pd_plan *plan); /* of the PD leader */
};

static void check_ok(err_t rc, const struct err *e)
{
    if (rc == ERR_OK)
        return;
    fprintf(stderr, "pd_bench: %s: %s\n", err_name(rc), e->msg);
    exit(1);
}

static double cpu_seconds(void)
{
    struct timespec t;
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &t);
    return (double)t.tv_sec + (double)t.tv_nsec / 1e9;
}

/* ---- Turns of the event loop ---- */

/* The environment has the operations that are part of the bench. */
static struct bench *bench_of(struct env *env)
{
    return container_of((struct env_ops *)(uintptr_t)env->ops, struct bench, ops);
}

struct timed_job {
    struct env_job job, *inner;
    struct bench *b;
};

static void run_timed(struct env_job *job)
{
    struct timed_job *j = container_of(job, struct timed_job, job);
    double t = cpu_seconds();
    j->inner->run(j->inner);
    j->b->elsewhere += cpu_seconds() - t;
}

static void timed_ended(struct env_job *job)
{
    struct timed_job *j = container_of(job, struct timed_job, job);
    j->inner->done(j->inner);
    free(j);
}

/* Replaces env_work(), so that the time of jobs does not count for the loop. */
static void work(struct env_lane *lane, struct env_job *job)
{
    struct timed_job *j = must_malloc(sizeof *j);
    *j = (struct timed_job){ { .run = run_timed, .done = timed_ended }, job, bench_of(lane->env) };
    j->b->sim_ops->work(lane, &j->job);
}

static double loop_seconds(const struct bench *b)
{
    return cpu_seconds() - b->elsewhere;
}

/* `began`: loop_seconds() at the start of the turn. */
static void end_turn(struct bench *b, double began)
{
    double t = loop_seconds(b) - began;
    b->loop += t;
    b->longest = t > b->longest ? t : b->longest;
}

/* Lets simulated time pass. All events of one millisecond count as one turn. */
static void run_for(struct bench *b, unsigned ms)
{
    while (ms-- > 0) {
        double t = loop_seconds(b);
        sim_world_run_for(b->world, 1000000);
        end_turn(b, t);
    }
}

/* Prints the step that has ended, and begins the next one. */
static void end_step(struct bench *b, const char *what)
{
    printf("  %-56s %9.1f %9.1f %9.1f %9.3f\n", what, b->loop * 1e3, b->longest * 1e3,
           b->elsewhere * 1e3, (double)b->bytes / 1e6);
    fflush(stdout);
    b->worst = b->longest > b->worst ? b->longest : b->worst;
    b->loop = b->longest = b->elsewhere = 0;
    b->bytes = 0;
}

/* ---- Region 1, which stores the rows of the PD: the functions of struct pd_system ---- */

/* This store always leads region 1. */
static bool leads(void *self, raft_term *term)
{
    *term = ((struct bench *)self)->term;
    return true;
}

/* Starts a write of the PD leader. The timer calls finish_write() after 1 ms of simulated time. */
static void write_rows(void *self, struct pd_write *w)
{
    struct bench *b = self;
    b->write = w;
    env_timer_start(b->env, &b->timer, 1000000);
}

/* The write of the PD leader has become durable: applies its rows and reports success. */
static void finish_write(struct env_timer *timer)
{
    struct bench *b = container_of(timer, struct bench, timer);
    struct pd_write *w = b->write;
    struct arena arena;
    struct mvcc_batch batch;
    double t = cpu_seconds();
    arena_init(&arena, SIZE_MAX, NULL, 0);
    check_ok(mvcc_batch_decode(w->batch, &arena, &batch, &w->error), &w->error);
    check_ok(mvcc_mem_apply(b->mem, &batch, NULL, &w->error), &w->error);
    arena_free(&arena);
    b->writes++;
    b->elsewhere += cpu_seconds() - t;
    w->rc = ERR_OK;
    w->done(w);
}

static uint64_t stamp(void *self)
{
    struct bench *b = self;
    return hlc_pack(env_wall(b->env) / 1000000, 0);
}

/* A node would advance its hybrid logical clock past the stamp `seen`. The benchmark ignores it. */
static err_t observe(void *self, uint64_t seen, struct err *e)
{
    (void)self, (void)seen, (void)e;
    return ERR_OK;
}

/* The list of namespaces is empty and never changes: appends nothing, and returns its only version. */
static uint64_t namespaces(void *self, uint64_t known, uint32_t field_number, struct buf *out)
{
    (void)self, (void)known, (void)field_number, (void)out;
    return 2;
}

/* The only namespace has the id with which the keys of put_region() begin. */
static void each_namespace(void *self, void (*each)(void *user, const struct storage_namespace *ns),
                           void *user)
{
    (void)self;
    each(user, &(struct storage_namespace){
                   .id = 0x30303030, .name = "default", .mode = mode_parse(BYTES("strong")) });
}

/* A policy without proposals: a plan is only its view. */
static void plan_nothing(void *self, const struct pd_view *view,
                         void (*done)(void *user, const struct pd_plan *plan), void *user)
{
    (void)view;
    ((struct bench *)self)->plans++;
    done(user, &(struct pd_plan){ 0 });
}

/* Creates the placement driver in a new term of region 1, as after a change of the leader. */
static void start_pd(struct bench *b)
{
    struct pd_system system = { .leads = leads,
                                .rows = &b->rows,
                                .write = write_rows,
                                .stamp = stamp,
                                .observe = observe,
                                .namespaces = namespaces,
                                .each_namespace = each_namespace,
                                .self = b };
    struct pd_config config = { .repair = { .replicas = REPLICAS, .down_ms = 300000 } };
    b->term++;
    b->pd = pd_new(b->env, NULL, &system, &(struct pd_policy){ plan_nothing, b }, &config);
}

/* ---- Stores ---- */

/* Returns the id of the region with the i-th range of keys. As after years of splits, the order of the ids has nothing
 * to do with that of the keys. */
static uint64_t region_id(const struct bench *b, size_t i)
{
    const uint64_t prime = 2654435761;
    return i * prime % b->regions + 1;
}

/* Appends a report on the region with the i-th range of keys to a heartbeat. */
static void put_region(const struct bench *b, size_t i, struct buf *out)
{
    char start_key[KEY_SIZE + 1], end_key[KEY_SIZE + 2];
    /* The peers of region i get the ids 4i + 1 to 4i + 3. The first peer is the leader. */
    struct pd_report r = { .term = i % b->stores == 0 ? b->leader_term : 1,
                           .peer = 4 * i + 1,
                           .measured = true };
    snprintf(start_key, sizeof start_key, "%016zu", i);
    snprintf(end_key, sizeof end_key, "%016zu", i + 1);
    r.region = (struct pd_region_view){
        .id = region_id(b, i),
        .conf_ver = 1,
        .version = b->versions[i] + 1,
        .start_key = bytes_from(start_key, i == 0 ? 0 : KEY_SIZE),
        .end_key = bytes_from(end_key, KEY_SIZE),
        .end_unbounded = i + 1 == b->regions,
        /* some regions are too large, some small, and some of store 1's busy */
        .approx_bytes = (uint64_t)(i % 5000 == 7  ? 320
                                   : i % 5000 < 2 ? 1
                                                  : 40)
                        << 20,
        .reads_per_s = i % (100 * b->stores) == 0 ? 5000 : 1,
        .leader_store = i % b->stores + 1,
        .peers = r.peers,
        .peer_count = REPLICAS
    };
    if (b->versions[i] % 2 == 1) /* it has lost the second half of its keys */
        r.region.end_key = bytes_from(strcat(strcpy(end_key, start_key), "5"), KEY_SIZE + 1);
    if (r.region.end_unbounded)
        r.region.end_key.len = 0;
    for (size_t k = 0; k < REPLICAS; k++)
        r.peers[k] = (struct pd_peer_view){ .id = 4 * i + 1 + k,
                                            .store = (i + k) % b->stores + 1,
                                            .alive = true };
    pd_report_put(out, PD_HEARTBEAT_REPORT, &r);
}

static void send_heartbeat(struct bench *b, struct buf *heartbeat, struct buf *answer)
{
    struct err e = { 0 };
    double t = loop_seconds(b);
    buf_clear(answer);
    check_ok(pd_handle_heartbeat(b->pd, buf_bytes(heartbeat), answer, &e), &e);
    end_turn(b, t);
}

/* Replaces the content of `out` with a heartbeat that has no reports on regions yet: put_region() appends them. */
static void begin_heartbeat(const struct bench *b, size_t store, struct buf *out)
{
    struct pd_heartbeat heartbeat = { .store = { .id = store + 1, .incarnation = store + 1 },
                                      .capacity = (uint64_t)1 << 40,
                                      .available = (uint64_t)1 << 39,
                                      .version = STORAGE_VERSION,
                                      .min_version = STORAGE_VERSION,
                                      .rules_digest = b->rules_digest,
                                      .cursor = b->cursor };
    snprintf(heartbeat.store.address, sizeof heartbeat.store.address, "10.0.%zu.%zu:7700",
             store / 250, store % 250 + 1);
    heartbeat.store.label_count = 1;
    heartbeat.store.labels[0] = (struct pd_store_label){ "zone", { (char)('a' + store % 5) } };
    buf_clear(out);
    pd_heartbeat_put(out, &heartbeat);
}

/* A store reports the regions with the indexes `first`, `first` + the number of stores, ..., below `end`. */
static void report(struct bench *b, size_t first, size_t end)
{
    struct buf out = { 0 }, answer = { 0 };
    size_t i = first;
    do {
        begin_heartbeat(b, first % b->stores, &out);
        for (size_t n = 0; n < REPORTS_PER_HEARTBEAT && i < end; n++, i += b->stores)
            put_region(b, i, &out);
        send_heartbeat(b, &out, &answer);
    } while (i < end);
    buf_free(&out);
    buf_free(&answer);
}

/* Every store reports those of the regions [first, end) that it leads. */
static void report_all(struct bench *b, size_t first, size_t end)
{
    for (size_t s = 0; s < b->stores; s++)
        report(b, first + s, end);
}

/* Lets store 1 send heartbeats until its metadata is up to date. `is_store`: the turns of that store are measured, not
 * those of the PD leader. */
static void follow(struct bench *b, struct pd_metadata *m, bool is_store)
{
    struct buf out = { 0 }, encoded = { 0 };
    struct pd_response answer = { .more = true };
    struct pd_stats stats;
    struct err e = { 0 };
    bool changed;
    pd_stats(b->pd, &stats);
    while (answer.more || pd_metadata_cursor(m).catalog.version < stats.catalog_version) {
        double loop = b->loop, longest = b->longest, elsewhere = b->elsewhere;
        run_for(b, answer.more ? 0 : 100);
        b->cursor = pd_metadata_cursor(m);
        begin_heartbeat(b, /* store */ 0, &out);
        send_heartbeat(b, &out, &encoded);
        b->bytes += encoded.len;
        if (is_store)
            b->loop = loop, b->longest = longest, b->elsewhere = elsewhere;
        double t = loop_seconds(b);
        check_ok(pd_metadata_apply(m, buf_bytes(&encoded), &answer, &changed, &e), &e);
        if (is_store)
            end_turn(b, t);
    }
    b->cursor = pd_metadata_cursor(&b->metadata);
    buf_free(&out);
    buf_free(&encoded);
}

/* ---- Measurements ---- */

/* Runs until the PD leader has written nothing for 150 ms. */
static void run_until_saved(struct bench *b)
{
    for (uint64_t writes = b->writes - 1; writes != b->writes; run_for(b, 150))
        writes = b->writes;
}

static void run_plan(struct bench *b)
{
    check_ok(pd_adopt_rules(b->pd, NULL), &(struct err){ 0 }); /* asks for a plan */
    for (uint64_t plans = b->plans; b->plans == plans;)
        run_for(b, 1);
}

/* The cluster grows by some thousand regions at a time. Store 1 follows. */
static void grow(struct bench *b)
{
    size_t step = b->stores * (1 + 2000 / b->stores);
    for (size_t first = 0; first < b->regions; first += step) {
        b->cursor.locations =
            UINT64_MAX; /* to send each location to every store would take minutes */
        report_all(b, first, first + step < b->regions ? first + step : b->regions);
        run_until_saved(b);
        follow(b, &b->metadata, /* is_store */ false);
    }
    b->bytes = 0;
    end_step(b, "the cluster grows: heartbeats and saves");
}

static void start_store(struct bench *b, bool is_store, const char *what)
{
    struct pd_metadata m;
    struct err e = { 0 };
    check_ok(pd_metadata_open(&m, b->env, &e), &e);
    follow(b, &m, is_store);
    end_step(b, what);
    pd_metadata_close(&m);
}

static void run_built_in_policy(struct bench *b)
{
    struct pd_stats before, now;
    pd_set_policy(b->pd, NULL);
    pd_stats(b->pd, &before);
    check_ok(pd_adopt_rules(b->pd, NULL), &(struct err){ 0 }); /* asks for a plan */
    for (now = before; now.plans == before.plans; pd_stats(b->pd, &now))
        run_for(b, 1);
    end_step(b, "a plan of the built-in policy");
}

/* The overview of the web page asks for this too. */
static void describe_rules(struct bench *b)
{
    struct pd_view view;
    struct value rules = { 0 };
    struct err e = { 0 };
    double t = loop_seconds(b);
    check_ok(pd_get_recent_view(b->pd, &view, &e), &e);
    pd_describe_rules(b->pd, &view, b->rules_digest, &rules);
    end_turn(b, t);
    end_step(b, "the rules are described");
    value_put_nil(&rules);
}

/* For a command that looks at all regions. It is not part of the longest pause, but is shown after it. */
static void check_removal(struct bench *b)
{
    struct err e = { 0 };
    double t = loop_seconds(b);
    (void)!pd_check_removal(b->pd, /* store */ 1, &e);
    (void)!pd_set_desired_state(b->pd, /* store */ 1, PD_STORE_REMOVED, &e); /* it is up: refused */
    end_turn(b, t);
    end_step(b, "not in slices: the checks before a store is removed");
}

/* Changes the ranges of `count` regions of store 1, and lets the PD leader save that. */
static void change_routes(struct bench *b, size_t count)
{
    for (size_t k = 0; k < count; k++) {
        size_t i = (2 * k + 1) * b->regions / (2 * count) / b->stores * b->stores;
        b->versions[i] += i > 0 && i + 1 < b->regions;
    }
    report(b, /* first */ 0, b->regions);
    run_until_saved(b);
}

/* Changes the ranges of `count` regions all over the key space within one save. */
static void change_many_routes(struct bench *b, size_t count)
{
    for (size_t k = 0; k < count; k++) {
        size_t i = prng_below(&b->prng, b->regions);
        b->versions[i] += i > 0 && i + 1 < b->regions;
        report(b, i, i + 1);
    }
    run_until_saved(b);
}

/* What the PD leader does for metrics, for a page of `region list`, and for the checks of a plan. */
static void run_queries(struct bench *b)
{
    struct pd_view view;
    struct err e = { 0 };
    struct region_health_tally tally = { 0 };
    struct region_health_counts counts;
    double t;
    for (bool is_done = false; !is_done; end_turn(b, t)) {
        t = loop_seconds(b);
        check_ok(pd_get_recent_view(b->pd, &view, &e), &e);
        is_done = region_health_count_some(&tally, view, REGION_HEALTH_STEP, REPLICAS, &counts);
    }
    end_step(b, "regions with problems are counted for the metrics");
    t = loop_seconds(b);
    check_ok(pd_get_partial_view(b->pd, BYTES("0000000000005000"), 10000, &view, &e), &e);
    end_turn(b, t);
    end_step(b, "the view for a page of 10,000 regions");
    t = loop_seconds(b);
    for (size_t i = 0; i < 128 && i < b->regions; i++) {
        struct pd_proposal move = { .kind = PD_MOVE,
                                    .region_id = region_id(b, i),
                                    .from_store = (i + 1) % b->stores + 1,
                                    .to_store = (i + REPLICAS) % b->stores + 1,
                                    .conf_ver = 1,
                                    .version = 1,
                                    .reason = "bench" };
        (void)!pd_propose(b->pd, &move, "bench", &e); /* a small cluster refuses most of them */
    }
    end_turn(b, t);
    end_step(b, "128 moves are checked and begun");
}

/* Store 1 lacks the last changes of routes when the PD leader changes, and its own regions have had elections. */
static void change_pd_leader(struct bench *b)
{
    change_routes(b, 16);
    b->loop = b->longest = b->elsewhere = 0;
    b->term++;
    b->leader_term++;
    for (bool leads = false; !leads; run_for(b, 1)) {
        double t = loop_seconds(b);
        leads = pd_is_leader(b->pd);
        end_turn(b, t);
    }
    run_until_saved(b);
    end_step(b, "a PD session ends, and the next one begins");
    report_all(b, /* first */ 0, b->regions);
    run_until_saved(b);
    end_step(b, "  all stores report their regions");
    follow(b, &b->metadata, /* is_store */ true);
    end_step(b, "  a store catches up");
}

/* 100 rules of five kinds, for 1,000 regions each. Most regions are not as their rule wants them. */
static const char RULES[] =
    "local function zone(store) return store.labels.zone end\n"
    "local kinds = {\n"
    "  function() return { may_hold = function(s) return zone(s) ~= 'a' end, isolate = 'zone' } end,\n"
    "  function() return { may_lead = function(s) return zone(s) == 'b' end } end,\n"
    "  function() return { prefer_leader = function(s) return zone(s) == 'c' end } end,\n"
    "  function() return { prefer_replica = function(s) return s.id % 7 end } end,\n"
    "  function() return { scatter = true, split = { max_bytes = 2 ^ 27 } } end,\n"
    "}\n"
    "local rules = {}\n"
    "for i = 1, 100 do\n"
    "  rules[i] = kinds[i % 5 + 1]()\n"
    "  rules[i].name = 'r' .. i\n"
    "  rules[i].scope = { from = ('%012d'):format(i * 1000 - 999), to = ('%012d'):format(i * 1000 - 1) }\n"
    "end\n"
    "return rules\n";

/* Counts the proposals of a plan, and drops them, so that each plan has as much to do as the first. */
static void drop_proposals(void *user, const struct pd_plan *plan)
{
    struct bench *b = user;
    struct pd_plan empty = *plan;
    struct err e = { 0 };
    check_ok(plan->rc == ERR_OK ? ERR_OK : err_set(&e, plan->rc, "%s", plan->error), &e);
    b->plans++;
    b->proposals += plan->count;
    empty.count = 0;
    b->plan_done(b->pd, &empty);
}

static void plan_and_drop(void *self, const struct pd_view *view,
                          void (*done)(void *user, const struct pd_plan *plan), void *user)
{
    struct bench *b = self;
    (void)user; /* the PD leader */
    b->plan_done = done;
    b->scripts.plan(b->scripts.self, view, drop_proposals, b);
}

/* Lets all stores send a heartbeat, and the PD leader make a plan. */
static void run_pass(struct bench *b)
{
    sim_world_run_for(b->world, 4000000000);
    double loop = b->loop;
    report_all(b, /* first */ 0, /* end */ 0);
    b->loop = loop;
    run_plan(b);
}

/* Measures whole passes: the view, its copy, the table of hard rules, and the shipped scripts. */
static void run_scripts(struct bench *b)
{
    enum { PASSES = 10 };
    const struct script_limits limits = { 64 << 20, 50000000, 10000,
                                          NULL }; /* the defaults of a node */
    const struct script_config config = { .lua_dir = "/lua", .policy = limits, .session = limits };
    struct script_host *host;
    struct err e = { 0 };
    check_ok(env_mkdir(b->env, "/lua", &e), &e);
    check_ok(env_mkdir(b->env, "/lua/rules", &e), &e);
    check_ok(env_write_file(b->env, "/lua/rules/all.lua", BYTES(RULES), &e), &e);
    check_ok(script_host_open(b->env, NULL, &config, &host, &e), &e);
    script_host_policy(host, &b->scripts);
    pd_set_policy(b->pd, &(struct pd_policy){ plan_and_drop, b });
    b->rules_digest = script_host_rules_digest(host);
    run_pass(b);
    end_step(b, "a pass of the scripts that makes the table of rules");
    b->proposals = b->plans = 0;
    for (int i = 0; i < PASSES; i++)
        run_pass(b);
    b->loop /= PASSES;
    b->elsewhere /= PASSES;
    char what[80];
    snprintf(what, sizeof what, "a pass of the scripts with 100 rules: %.0f proposals",
             (double)b->proposals / (double)b->plans);
    end_step(b, what);
    pd_set_policy(b->pd, &(struct pd_policy){ plan_nothing, b });
    script_host_close(host);
}

int main(int argc, char **argv)
{
    struct bench b = { .timer.fire = finish_write, .leader_term = 1 };
    b.regions = argc > 1 ? strtoul(argv[1], NULL, 10) : 100000;
    b.stores = argc > 2 ? strtoul(argv[2], NULL, 10) : 50;
    if (b.regions < 1 || b.stores < REPLICAS) {
        fprintf(stderr, "usage: pd_bench [REGIONS [STORES]], at least %d stores\n", REPLICAS);
        return 2;
    }
    b.world = sim_world_new(1, NULL);
    b.env = sim_world_env(b.world);
    b.sim_ops = b.env->ops;
    b.ops = *b.sim_ops;
    b.ops.work = work;
    b.env->ops = &b.ops;
    prng_seed(&b.prng, 1);
    b.versions = must_calloc(b.regions, sizeof *b.versions);
    b.mem = mvcc_mem_new();
    b.rows = mvcc_mem_interface(b.mem);
    struct err e = { 0 };
    check_ok(pd_metadata_open(&b.metadata, b.env, &e), &e);
    start_pd(&b);
    printf("pd_bench: %zu regions on %zu stores\n", b.regions, b.stores);
    printf("  %-56s %9s %9s %9s %9s\n", "", "loop, ms", "longest", "threads", "MB sent");
    grow(&b);
    report_all(&b, /* first */ 0, b.regions);
    end_step(&b, "all stores report their regions, unchanged");
    change_routes(&b, 1);
    end_step(&b, "a route changes: PD leader");
    follow(&b, &b.metadata, /* is_store */ true);
    end_step(&b, "  store");
    b.cursor.locations = UINT64_MAX;
    change_many_routes(&b, 3000);
    end_step(&b, "3,000 routes change: PD leader");
    follow(&b, &b.metadata, /* is_store */ true);
    end_step(&b, "  store");
    start_store(&b, /* is_store */ false, "a store starts with no routes: PD leader");
    start_store(&b, /* is_store */ true, "  store");
    run_plan(&b);
    end_step(&b, "the view for a plan");
    run_built_in_policy(&b);
    run_scripts(&b);
    describe_rules(&b);
    run_queries(&b);
    change_pd_leader(&b);
    printf("the longest pause of the loop: %.1f ms\n", b.worst * 1e3);
    check_removal(&b);
    pd_stop(b.pd);
    pd_close(b.pd);
    free(b.versions);
    pd_metadata_close(&b.metadata);
    mvcc_mem_free(b.mem);
    sim_world_close(b.world);
    return 0;
}
