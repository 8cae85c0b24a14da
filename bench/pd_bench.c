/* pd_bench: CPU time that the placement driver of a large cluster needs. Everything is in memory, in one process.
 *
 *   pd_bench [REGIONS [STORES]]     default: 100,000 regions with three replicas each, on 50 stores
 *
 *   heartbeats   reports of new regions, and of known ones
 *   save         saving all new regions in region 1 (the PD's storage), then saving one changed region
 *   metadata     sending all routes and stores to a new store
 *   policy       making a view of the cluster, and running the built-in policy on it
 *   scripts      a whole pass of the shipped scripts with 100 rules, while they have work to do
 *   load         start of the next PD leader
 *
 * The clock is simulated, so the process never waits. All results are CPU times of its only thread. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/container.h"
#include "base/hlc.h"
#include "mvcc/history.h"
#include "pd/metadata.h"
#include "pd/pd.h"
#include "script/script.h"
#include "sim_world/world.h"
#include "storage/store.h"

enum { REPLICAS = 3, REPORTS_PER_HEARTBEAT = 1000, KEY_SIZE = 16 };

struct bench {
    struct sim_world *world;
    struct env *env;
    struct mvcc_mem *mem;
    struct mvcc rows;
    struct env_timer timer;
    struct pd_write *write;
    /* time spent on applying rows; not counted as time of the PD leader, because in a node the storage does this */
    double apply_seconds;
    uint64_t writes, bytes;
    raft_term term;
    struct pd *pd;
    size_t regions, stores;
    struct pd_metadata metadata; /* of the cluster, as a store caches it */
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

static void print_row(const char *what, double value, const char *unit)
{
    printf("  %-44s %10.3f %s\n", what, value, unit);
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
    b->bytes += w->batch.len;
    b->apply_seconds += cpu_seconds() - t;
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
    b->pd = pd_new(b->env, NULL, &system, NULL, &config);
}

/* ---- Stores ---- */

/* Returns the id of the region with the i-th range of keys. Ids and keys have different orders, as in a real cluster,
 * where a region gets its id when a split creates it. Multiplying by a prime shuffles the ids. They stay unique,
 * because the prime is greater than any number of regions that fits into memory. */
static uint64_t region_id(const struct bench *b, size_t i)
{
    return i * UINT64_C(2654435761) % b->regions + 1;
}

/* Appends a report on the region with the i-th range of keys to a heartbeat. */
static void put_region(const struct bench *b, size_t i, uint64_t version, struct buf *out)
{
    char start_key[KEY_SIZE + 1], end_key[KEY_SIZE + 1];
    /* The peers of region i get the ids 4i + 1 to 4i + 3. The first peer is the leader. */
    struct pd_report r = { .term = 1, .peer = 4 * i + 1, .measured = true };
    snprintf(start_key, sizeof start_key, "%016zu", i);
    snprintf(end_key, sizeof end_key, "%016zu", i + 1);
    r.region = (struct pd_region_view){
        .id = region_id(b, i),
        .conf_ver = 1,
        .version = version,
        .start_key = bytes_from(start_key, i == 0 ? 0 : KEY_SIZE),
        .end_key = bytes_from(end_key, KEY_SIZE),
        .end_unbounded = i + 1 == b->regions,
        /* some regions are too large, some small, and some of store 1's busy */
        .approx_bytes = (uint64_t)(i % 5000 == 7  ? 80
                                   : i % 5000 < 2 ? 1
                                                  : 40)
                        << 20,
        .reads_per_s = i % (100 * b->stores) == 0 ? 5000 : 1,
        .leader_store = i % b->stores + 1,
        .peers = r.peers,
        .peer_count = REPLICAS
    };
    if (r.region.end_unbounded)
        r.region.end_key.len = 0;
    for (size_t k = 0; k < REPLICAS; k++)
        r.peers[k] = (struct pd_peer_view){ .id = 4 * i + 1 + k,
                                            .store = (i + k) % b->stores + 1,
                                            .alive = true };
    pd_report_put(out, PD_HEARTBEAT_REPORT, &r);
}

/* Passes a heartbeat to the PD leader. Returns the CPU seconds that it takes to answer. */
static double send_heartbeat(struct bench *b, struct buf *heartbeat, struct buf *answer)
{
    struct err e = { 0 };
    double t = cpu_seconds();
    buf_clear(answer);
    check_ok(pd_handle_heartbeat(b->pd, buf_bytes(heartbeat), answer, &e), &e);
    return cpu_seconds() - t;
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
                                      .cursor = pd_metadata_cursor(&b->metadata) };
    snprintf(heartbeat.store.address, sizeof heartbeat.store.address, "10.0.0.%zu:7700", store + 1);
    heartbeat.store.label_count = 1;
    heartbeat.store.labels[0] = (struct pd_store_label){ "zone", { (char)('a' + store % 5) } };
    buf_clear(out);
    pd_heartbeat_put(out, &heartbeat);
}

/* Every store reports all regions that it leads. Returns the CPU seconds of the PD leader. */
static double report_all_regions(struct bench *b)
{
    struct buf out = { 0 }, answer = { 0 };
    double sum = 0;
    for (size_t s = 0; s < b->stores; s++) {
        size_t n = 0;
        begin_heartbeat(b, s, &out);
        for (size_t i = s; i < b->regions; i += b->stores) {
            put_region(b, i, /* version */ 1, &out);
            if (++n % REPORTS_PER_HEARTBEAT != 0)
                continue;
            sum += send_heartbeat(b, &out, &answer);
            begin_heartbeat(b, s, &out);
        }
        sum += send_heartbeat(b, &out, &answer);
    }
    buf_free(&out);
    buf_free(&answer);
    return sum;
}

/* Measures the CPU time that the PD leader and a new store need until the store has the metadata of the whole cluster.
 * The metadata comes in the responses to several heartbeats. */
static void send_all_metadata(struct bench *b)
{
    struct buf out = { 0 }, encoded_answer = { 0 };
    struct pd_response answer = { .more = true };
    struct err e = { 0 };
    double leader_seconds = 0, store_seconds = 0, bytes = 0;
    bool stores_changed;
    while (answer.more) {
        begin_heartbeat(b, /* store */ 0, &out);
        leader_seconds += send_heartbeat(b, &out, &encoded_answer);
        bytes += (double)encoded_answer.len;
        double t = cpu_seconds();
        check_ok(pd_metadata_apply(&b->metadata, buf_bytes(&encoded_answer), &answer,
                                   &stores_changed, &e),
                 &e);
        store_seconds += cpu_seconds() - t;
    }
    print_row("a store receives all metadata: PD leader", leader_seconds * 1e3, "ms");
    print_row("  store", store_seconds * 1e3, "ms");
    print_row("  all responses", bytes / 1e6, "MB");
    buf_free(&out);
    buf_free(&encoded_answer);
}

/* ---- Measurements ---- */

/* Runs the simulation in steps of 2 ms, until the PD leader has written nothing for 2,000 steps. Returns the CPU
 * seconds of the PD leader. Sets `*longest_pause` to the CPU seconds of the slowest step, during which the event loop
 * of a real node would be blocked. */
static double run_until_saved(struct bench *b, double *longest_pause)
{
    double sum = 0;
    *longest_pause = 0;
    b->writes = b->bytes = 0;
    for (unsigned idle_steps = 0; idle_steps < 2000; idle_steps++) {
        uint64_t writes = b->writes;
        b->apply_seconds = 0;
        double t = cpu_seconds();
        sim_world_run_for(b->world, 2000000);
        t = cpu_seconds() - t - b->apply_seconds;
        sum += t;
        *longest_pause = t > *longest_pause ? t : *longest_pause;
        idle_steps = b->writes != writes ? 0 : idle_steps;
    }
    return sum;
}

/* Measures how long the PD leader takes to save all regions that were reported. */
static void save_all(struct bench *b)
{
    double longest_pause, sum = run_until_saved(b, &longest_pause);
    print_row("saving all regions: PD leader", sum * 1e3, "ms");
    print_row("  the longest pause of the loop", longest_pause * 1e3, "ms");
    print_row("  writes", (double)b->writes, "");
    print_row("  together", (double)b->bytes / 1e6, "MB");
}

/* Reports a new epoch of one region, and measures the longest pause of the event loop while the PD leader saves it. */
static void save_one(struct bench *b)
{
    struct buf out = { 0 }, answer = { 0 };
    double longest_pause;
    size_t i = b->regions / 2;
    begin_heartbeat(b, i % b->stores, &out);
    put_region(b, i, /* version */ 2, &out);
    (void)send_heartbeat(b, &out, &answer);
    (void)run_until_saved(b, &longest_pause);
    print_row("saving one region: longest pause", longest_pause * 1e3, "ms");
    buf_free(&out);
    buf_free(&answer);
}

/* Measures how long it takes to make a view of the cluster, and to run the built-in policy on it. */
static void run_policy(struct bench *b)
{
    struct pd_view view;
    struct err e = { 0 };
    enum { PROPOSALS_MAX = 64, RUNS = 10 };
    static struct pd_proposal proposals[PROPOSALS_MAX];
    struct pd_repair_config config = { .replicas = REPLICAS, .down_ms = 300000 };
    double t = cpu_seconds();
    for (int i = 0; i < RUNS; i++)
        check_ok(pd_get_view(b->pd, &view, &e), &e);
    print_row("a view", (cpu_seconds() - t) * 1e3 / RUNS, "ms");
    /* pd_repair() modifies its array of stores, so pass a copy */
    struct pd_store_view *stores = malloc(view.store_count * sizeof *stores);
    if (stores == NULL)
        abort();
    memcpy(stores, view.stores, view.store_count * sizeof *stores);
    t = cpu_seconds();
    for (int i = 0; i < RUNS; i++)
        (void)pd_repair(&view, stores, &config, proposals, PROPOSALS_MAX);
    free(stores);
    print_row("the built-in policy", (cpu_seconds() - t) * 1e3 / RUNS, "ms");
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

/* Lets all stores send a heartbeat, and the PD leader make a plan. Returns the CPU seconds of the plan. */
static double run_pass(struct bench *b)
{
    struct buf out = { 0 }, answer = { 0 };
    struct err e = { 0 };
    sim_world_run_for(b->world, 4000000000);
    for (size_t s = 0; s < b->stores; s++) {
        begin_heartbeat(b, s, &out);
        (void)send_heartbeat(b, &out, &answer);
    }
    buf_free(&out);
    buf_free(&answer);
    check_ok(pd_adopt_rules(b->pd, &e), &e); /* also asks for a plan */
    double t = cpu_seconds();
    for (uint64_t plans = b->plans; b->plans == plans;)
        sim_world_run_for(b->world, 10000000);
    return cpu_seconds() - t;
}

/* Measures whole passes: the view, its copy, the table of hard rules, and the shipped scripts. */
static void run_scripts(struct bench *b)
{
    enum { PASSES = 30 };
    const struct script_limits limits = { 64 << 20, 50000000, 10000 }; /* the defaults of a node */
    const struct script_config config = { .lua_dir = "/lua", .policy = limits, .session = limits };
    struct script_host *host;
    struct err e = { 0 };
    double sum = 0, longest = 0;
    check_ok(env_mkdir(b->env, "/lua", &e), &e);
    check_ok(env_mkdir(b->env, "/lua/rules", &e), &e);
    check_ok(env_write_file(b->env, "/lua/rules/all.lua", BYTES(RULES), &e), &e);
    check_ok(script_host_open(b->env, NULL, &config, &host, &e), &e);
    script_host_policy(host, &b->scripts);
    pd_set_policy(b->pd, &(struct pd_policy){ plan_and_drop, b });
    b->rules_digest = script_host_rules_digest(host);
    print_row("a pass of the scripts that makes the table", run_pass(b) * 1e3, "ms");
    b->proposals = b->plans = 0;
    for (int i = 0; i < PASSES; i++) {
        double seconds = run_pass(b);
        sum += seconds;
        longest = seconds > longest ? seconds : longest;
    }
    print_row("a pass of the scripts with 100 rules: mean", sum * 1e3 / PASSES, "ms");
    print_row("  longest", longest * 1e3, "ms");
    print_row("  proposals", (double)b->proposals / (double)b->plans, "");
    script_host_close(host);
}

int main(int argc, char **argv)
{
    struct bench b = { .timer.fire = finish_write };
    b.regions = argc > 1 ? strtoul(argv[1], NULL, 10) : 100000;
    b.stores = argc > 2 ? strtoul(argv[2], NULL, 10) : 50;
    if (b.regions < 1 || b.stores < REPLICAS) {
        fprintf(stderr, "usage: pd_bench [REGIONS [STORES]], at least %d stores\n", REPLICAS);
        return 2;
    }
    b.world = sim_world_new(1, NULL);
    b.env = sim_world_env(b.world);
    b.mem = mvcc_mem_new();
    b.rows = mvcc_mem_interface(b.mem);
    struct err e = { 0 };
    check_ok(pd_metadata_open(&b.metadata, b.env, &e), &e);
    start_pd(&b);
    printf("pd_bench: %zu regions on %zu stores\n", b.regions, b.stores);
    print_row("a report of a region, new", report_all_regions(&b) * 1e6 / (double)b.regions, "us");
    save_all(&b);
    send_all_metadata(&b);
    print_row("a report of a region, unchanged", report_all_regions(&b) * 1e6 / (double)b.regions,
              "us");
    save_one(&b);
    run_policy(&b);
    run_scripts(&b);
    pd_stop(b.pd);
    pd_close(b.pd);
    start_pd(&b);
    double t = cpu_seconds();
    (void)pd_is_leader(b.pd); /* begins the PD session, which reads all rows */
    print_row("start of the next PD leader", (cpu_seconds() - t) * 1e3, "ms");
    pd_stop(b.pd);
    pd_close(b.pd);
    pd_metadata_close(&b.metadata);
    mvcc_mem_free(b.mem);
    sim_world_close(b.world);
    return 0;
}
