/* Runs pass and repeat exactly. They fail when acknowledged writes are lost, which shows that the checks work. */
#include "sim_cluster/run.h"

#include "base/test.h"
#include "sim_cluster/seeds.h"

static const struct run_output silent = { .log = LOGGER_ERROR };

static struct run_plan make_plan(uint64_t seed, unsigned nodes, uint64_t seconds,
                                 const char *faults)
{
    struct run_plan plan = { .seed = seed, .nodes = nodes, .seconds = seconds };
    char bad[32];
    CHECK(seeds_parse_faults(faults, &plan.faults.allowed, bad));
    return plan;
}

/* Runs three seeds, each twice. */
TEST(run_hash_depends_only_on_the_seed)
{
    uint64_t hashes[6];
    for (uint64_t i = 0; i < 6; i++) {
        struct run_plan plan = make_plan(1 + i / 2, /* nodes */ 1, /* seconds */ 60, "all");
        struct run_result r;
        run_one(&plan, &silent, &r);
        if (r.verdict != RUN_PASSED)
            fail_msg("flotilla sim --seed %lu --nodes 1 --minutes 1: %s", (unsigned long)plan.seed,
                     r.why);
        hashes[i] = r.hash;
        if (i % 2 == 1) /* the second run of a seed */
            CHECK(hashes[i] == hashes[i - 1]);
        else if (i > 0)
            CHECK(hashes[i] != hashes[i - 1]);
    }
}

/* Runs with three replicas pass and repeat exactly. tests/sim/sim-seeds.sh runs more seeds. */
TEST(run_with_three_nodes_passes_and_repeats)
{
    for (uint64_t seed = 1; seed <= 2; seed++) {
        struct run_plan plan = make_plan(seed, /* nodes */ 3, /* seconds */ 60, "all");
        struct run_result a, b;
        run_one(&plan, &silent, &a);
        if (a.verdict != RUN_PASSED)
            fail_msg("flotilla sim --seed %lu --minutes 1: %s", (unsigned long)seed, a.why);
        run_one(&plan, &silent, &b);
        CHECK(a.hash == b.hash && a.events == b.events);
    }
}

/* Seed 17 has all attacks on the PD leader. Each of them takes effect, and the run passes and repeats exactly. */
TEST(run_with_attacks_on_the_pd_leader_passes_and_repeats)
{
    struct run_plan plan =
        make_plan(17, /* nodes */ 3, /* seconds */ 120, "ahead,lag,bounce,drain");
    struct run_result a, b;
    run_one(&plan, &silent, &a);
    if (a.verdict != RUN_PASSED)
        fail_msg("flotilla sim --seed 17 --minutes 2 --faults ahead,lag,bounce,drain: %s", a.why);
    for (unsigned kind = 0; kind < NEMESIS_KINDS; kind++)
        CHECK_EQ(a.faults[kind] > 0, plan.faults.allowed >> kind & 1);
    run_one(&plan, &silent, &b);
    CHECK(a.hash == b.hash && a.events == b.events);
}

/* Seed 4 ends with the loss of stores. */
TEST(run_with_a_recovery_passes_and_repeats)
{
    struct run_plan plan = make_plan(4, /* nodes */ 3, /* seconds */ 30, "all");
    struct run_result a, b;
    run_one(&plan, &silent, &a);
    if (a.verdict != RUN_PASSED)
        fail_msg("flotilla sim --seed 4 --seconds 30: %s", a.why);
    CHECK(a.disaster.losses == 1 && a.disaster.recovered == 1);
    run_one(&plan, &silent, &b);
    CHECK(a.hash == b.hash && a.events == b.events);
}

/* Tracing and logging do not change a run. */
TEST(run_is_unchanged_by_tracing)
{
    struct run_plan plan = make_plan(4, /* nodes */ 1, /* seconds */ 30, "all");
    struct run_result a, b;
    char *text = NULL, *events = NULL;
    size_t len = 0, events_len = 0;
    struct run_output watched = { .trace = open_memstream(&text, &len),
                                  .events = open_memstream(&events, &events_len),
                                  .log = LOGGER_TRACE };
    run_one(&plan, &silent, &a);
    run_one(&plan, &watched, &b);
    fclose(watched.trace);
    fclose(watched.events);
    CHECK(a.hash == b.hash);
    CHECK_CONTAINS(text, "nemesis #0 ");
    CHECK_CONTAINS(text, "n1      log ");
    CHECK_CONTAINS(events, " sync ");
    free(text);
    free(events);
}

TEST(run_without_faults_passes_and_is_not_void)
{
    struct run_plan plan = make_plan(5, /* nodes */ 1, /* seconds */ 60, "none");
    struct run_result r;
    run_one(&plan, &silent, &r);
    CHECK_EQ(r.verdict, RUN_PASSED);
    CHECK_EQ(r.nodes.crashes, 0);
    CHECK(r.ops.acknowledged > 100);
    CHECK_EQ(r.ops.undetermined, 0);
}

/* A disk that lies about syncs loses acknowledged writes, in about one seed of six, and the checks detect it. */
TEST(run_detects_lost_acknowledged_writes)
{
    unsigned failed = 0;
    for (uint64_t seed = 1; seed <= 60 && failed < 4; seed++) {
        struct run_plan plan =
            make_plan(seed, /* nodes */ 1, /* seconds */ 60, "power,blackout,effect,lie");
        struct run_result r;
        plan.load = "settings"; /* the other side loads would take most of the time */
        run_one(&plan, &silent, &r);
        failed += r.verdict == RUN_FAILED;
    }
    CHECK_EQ(failed, 4);
}

/* These seeds pause machines with their clocks. With leases, some fail earlier, on a timestamp that goes back. */
TEST(run_detects_old_values_of_a_paused_leader_unless_leases_are_off)
{
    struct run_plan plan;
    struct run_result r = { 0 };
    for (uint64_t seed = 25; strstr(r.why, "NOT linearizable") == NULL; seed += 29) {
        CHECK(seed < 1000);
        plan = make_plan(seed, /* nodes */ 3, /* seconds */ 40, "pause");
        plan.load = "settings"; /* the other side loads would take most of the time */
        plan.keeps_leases = true;
        run_one(&plan, &silent, &r);
    }
    plan.keeps_leases = false;
    run_one(&plan, &silent, &r);
    CHECK_STR(r.why, "");
}

/* Executes a run without the attacks in the list `skip`, and returns its trace. The caller frees it. */
static char *trace_without(const char *skip)
{
    /* This seed has no pauses: a long one would displace the next. */
    struct run_plan plan = make_plan(15, /* nodes */ 1, /* seconds */ 120, "all");
    plan.load = "settings"; /* the other side loads would take most of the time */
    char *trace = NULL;
    size_t len = 0;
    struct run_output out = { .trace = open_memstream(&trace, &len), .log = LOGGER_ERROR };
    struct run_result r;
    CHECK(seeds_parse_skip(skip, &plan.faults));
    run_one(&plan, &out, &r);
    fclose(out.trace);
    return trace;
}

/* Returns the text with which a trace announces an attack, up to the end of its line. Empty: there is none. */
static struct bytes announcement(const char *trace, unsigned attack)
{
    char prefix[16];
    snprintf(prefix, sizeof prefix, " #%u ", attack);
    const char *at = strstr(trace, prefix);
    return at != NULL ? bytes_from(at, strcspn(at, "\n")) : BYTES("");
}

TEST(run_with_a_skipped_attack_keeps_the_others)
{
    char *all = trace_without(""), *fewer = trace_without("2");
    unsigned kept = 0;
    CHECK(announcement(all, 2).len > 0);
    for (unsigned attack = 0; attack < 30; attack++) {
        struct bytes expected = attack == 2 ? BYTES("") : announcement(all, attack);
        CHECK_BYTES(announcement(fewer, attack), expected);
        kept += expected.len > 0;
    }
    CHECK(kept >= 5);
    free(all);
    free(fewer);
}

TEST(run_that_is_short_repeats_and_disturbs_many_commits)
{
    uint64_t disturbed = 0, commits = 0;
    for (uint64_t seed = 1; seed <= 9; seed++) { /* a single run may have most of the commits */
        struct run_plan plan = make_plan(seed, /* nodes */ 3, /* seconds */ 4, "all");
        struct run_result a, b;
        plan.is_short = true;
        run_one(&plan, &silent, &a);
        if (a.verdict == RUN_FAILED)
            fail_msg("flotilla sim --seed %lu --short --seconds 4: %s", (unsigned long)seed, a.why);
        disturbed += a.disturbed_commits;
        commits += a.side[SIDE_TXN] + a.side[SIDE_CALLS];
        if (seed == 1) {
            run_one(&plan, &silent, &b);
            CHECK(a.hash == b.hash);
        }
    }
    CHECK(commits >= 200 && disturbed > commits / 16);
}

TEST_MAIN()
