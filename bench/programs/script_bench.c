/* Measures the built-in Lua scheduling policies on cluster views of growing size. A plan is one run of the policies on
 * a view. Plans run on the SCRIPT lane (a worker thread), as in a node. There are four
 * stores; every region has three healthy replicas and a few sampled keys.
 *
 * The columns of the output:
 *
 *   regions         regions in the view
 *   plans           number of measured plans
 *   lane us         time of a plan on its lane, median and p99
 *   copy us         time for which the event loop copies the view, median
 *   round trip us   time from the request of the event loop until it has the result, median
 *   instructions    Lua instructions of the last plan */
#include "script/script.h"
#include "uv/world.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

enum { PLANS = 100, REGIONS_MAX = 100000, STORES = 4, REPLICAS = 3, SAMPLES = 4 };

struct bench {
    struct env *env;
    struct pd_policy policy;
    struct pd_view view;
    uint64_t lane_ns[PLANS], copy_ns[PLANS], round_trip_ns[PLANS], instructions, start_ns;
    unsigned plan_count;
    bool failed;
};

static void run_plan(struct bench *b);

/* Called when a plan has ended: records its times, and starts the next plan. */
static void plan_done(void *user, const struct pd_plan *plan)
{
    struct bench *b = user;
    if (plan->rc != ERR_OK) {
        fprintf(stderr, "script_bench: a plan failed: %s\n", plan->error);
        b->failed = true;
        env_stop(b->env);
        return;
    }
    b->lane_ns[b->plan_count] = plan->elapsed_ns;
    b->round_trip_ns[b->plan_count] = env_now(b->env) - b->start_ns;
    b->instructions = plan->instructions;
    if (++b->plan_count == PLANS)
        env_stop(b->env);
    else
        run_plan(b);
}

/* Starts a plan. policy.plan() copies the view before it returns; `copy_ns` records how long that takes. */
static void run_plan(struct bench *b)
{
    b->view.decision_id++;
    b->start_ns = env_now(b->env);
    b->policy.plan(b->policy.self, &b->view, plan_done, b);
    b->copy_ns[b->plan_count] = env_now(b->env) - b->start_ns;
}

static int compare_u64(const void *a, const void *b)
{
    const uint64_t *x = a, *y = b;
    return (*x > *y) - (*x < *y);
}

/* Sorts the times and returns their median. */
static double sort_for_median_us(uint64_t *times)
{
    qsort(times, PLANS, sizeof *times, compare_u64);
    return (double)times[PLANS / 2] / 1e3;
}

/* Measures plans on a view with `regions` regions, and prints a row. */
static void measure(struct bench *b, struct world *world, size_t regions)
{
    b->view.region_count = regions;
    b->plan_count = 0;
    run_plan(b);
    world_run(world);
    if (b->failed)
        return;
    double lane_us = sort_for_median_us(b->lane_ns); /* the p99 below needs them sorted */
    printf("%8zu %6d %12.1f %12.1f %12.1f %14.1f %12" PRIu64 "\n", regions, PLANS, lane_us,
           (double)b->lane_ns[PLANS * 99 / 100] / 1e3, sort_for_median_us(b->copy_ns),
           sort_for_median_us(b->round_trip_ns), b->instructions);
}

/* Makes the regions, and fills `samples` and `peers`, to which they point. The region at index i has a replica on every
 * store except store i % STORES + 1. Its leader is on the store after that one. */
static struct pd_region_view *make_regions(struct bytes *samples, struct pd_peer_view *peers)
{
    static const char *const keys[SAMPLES] = { "a", "b", "c", "d" };
    struct pd_region_view *regions = calloc(REGIONS_MAX, sizeof *regions);
    if (regions == NULL)
        abort();
    for (size_t i = 0; i < SAMPLES; i++)
        samples[i] = BYTES(keys[i]);
    for (size_t i = 0; i < REGIONS_MAX; i++) {
        for (size_t k = 0; k < REPLICAS; k++)
            peers[i * REPLICAS + k] = (struct pd_peer_view){ .id = i * REPLICAS + k + 1,
                                                             .store = (i + k + 1) % STORES + 1,
                                                             .leader = k == 0,
                                                             .alive = true };
        regions[i] = (struct pd_region_view){ .id = i + 1,
                                              .conf_ver = 1,
                                              .version = 1,
                                              .end_unbounded = true,
                                              .approx_bytes = 1000000 + i,
                                              .approx_keys = 1000,
                                              .samples = samples,
                                              .sample_count = SAMPLES,
                                              .peers = &peers[i * REPLICAS],
                                              .peer_count = REPLICAS,
                                              .age_ms = 3600000,
                                              .leader_store = (i + 1) % STORES + 1 };
    }
    return regions;
}

int main(void)
{
    struct err e = { 0 };
    struct world *world = NULL;
    struct script_host *host = NULL;
    struct script_limits limits = { .memory_bytes = 256u << 20,
                                    .instructions = 100000000,
                                    .deadline_ms = 10000 };
    struct script_config config = { .policy = limits, .session = limits, .sessions_max = 1 };
    struct pd_store_view stores[STORES];
    struct bytes samples[SAMPLES];
    struct pd_peer_view *peers = calloc(REGIONS_MAX * REPLICAS, sizeof *peers);
    struct bench *b = calloc(1, sizeof *b);
    if (b == NULL || peers == NULL || world_open(&world, &e) != ERR_OK ||
        script_host_open(world_env(world), NULL, &config, &host, &e) != ERR_OK) {
        fprintf(stderr, "script_bench: %s\n", e.msg);
        return 1;
    }
    struct pd_region_view *regions = make_regions(samples, peers);
    for (size_t i = 0; i < STORES; i++)
        stores[i] =
            (struct pd_store_view){ .id = i + 1, .address = "127.0.0.1:7700", .state = "up" };
    b->env = world_env(world);
    b->view = (struct pd_view){
        .now_ms = 1, .stores = stores, .store_count = STORES, .regions = regions
    };
    script_host_policy(host, &b->policy);
    printf("%8s %6s %12s %12s %12s %14s %12s\n", "regions", "plans", "lane us p50", "lane us p99",
           "copy us", "round trip us", "instructions");
    for (size_t n = 1; n <= REGIONS_MAX && !b->failed; n *= 10)
        measure(b, world, n);
    bool failed = b->failed;
    script_host_close(host);
    world_close(world);
    free(peers);
    free(regions);
    free(b);
    return failed;
}
