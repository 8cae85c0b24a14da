/* When the followers of a busy store learn of commits. */
#include "testing/fixture_chaos.inc"

#include "region_int.h"

static raft_index applied(struct machine *m)
{
    return region_find(m->regions, REGION_SYSTEM)->applied;
}

static struct machine *follower_of(struct machine *m)
{
    return machine(m->cluster, m->id % MEMBERS + 1);
}

/* Returns by how many entries a follower lags when all messages have arrived. */
static raft_index lag(struct machine *m)
{
    run_for(m->cluster, 20 * MS);
    return applied(m) - applied(follower_of(m));
}

/* Returns the leader of a new cluster. It has just acknowledged a write of the key "last" that is not announced. */
static struct machine *busy_leader(void)
{
    struct cluster *c = cluster_new(1);
    c->in_order = true;
    struct machine *m = leader(c);
    m->regions->config.limits.busy_entries = 2;
    put_many(m, 300);
    CHECK_EQ(put_now(c, m, "last", "v"), ERR_OK);
    CHECK(lag(m) > 0);
    return m;
}

TEST(a_store_with_few_writes_announces_each_commit)
{
    struct cluster *c = cluster_new(1);
    struct machine *m = leader(c);
    for (int i = 0; i < 20; i++) {
        put_many(m, 1);
        CHECK_EQ(lag(m), 0);
    }
    cluster_free(c);
}

TEST(an_entry_of_a_busy_store_costs_a_follower_one_message_and_a_part_of_a_batch)
{
    struct machine *m = busy_leader();
    const struct region_stats *now = region_stats(follower_of(m)->regions), before = *now;
    put_many(m, 500);
    CHECK(now->messages_in - before.messages_in < 550);
    CHECK(now->engine_batches - before.engine_batches < 100);
    CHECK(now->applied - before.applied > 400);
    cluster_free(m->cluster);
}

/* About twelve entries of 8 KiB in a tick, with the default limits. */
TEST(few_but_large_entries_are_announced_in_steps_that_a_follower_applies_whole)
{
    enum { WARM = 50, WRITES = 320, STEPS = 10 };
    struct cluster *c = cluster_new(1);
    c->in_order = true;
    struct machine *m = leader(c);
    const struct region_stats *stats = region_stats(follower_of(m)->regions);
    struct buf body = { 0 };
    uint64_t before = 0;
    for (int i = 0; i < WARM + WRITES; i++) {
        struct put p;
        before = i <= WARM ? stats->engine_batches : before;
        big_start_at(m, &p, &body, "a", 8 << 10);
        run_for(c, 8 * MS);
        wait_for(c, &p);
    }
    CHECK(stats->engine_batches - before < 5 * STEPS / 2); /* time ends some steps early */
    buf_free(&body);
    cluster_free(c);
}

TEST(the_last_commit_is_announced_within_six_ticks)
{
    struct machine *m = busy_leader();
    run_for(m->cluster, 600 * MS);
    CHECK_EQ(lag(m), 0);
    cluster_free(m->cluster);
}

TEST(a_step_is_limited_in_bytes)
{
    struct machine *m = busy_leader();
    m->regions->config.limits.announce_bytes = 1;
    for (int i = 0; i < 3; i++) {
        put_many(m, 3);
        CHECK_EQ(lag(m), 1);
    }
    cluster_free(m->cluster);
}

TEST(a_step_is_limited_by_the_cache)
{
    struct machine *m = busy_leader();
    m->regions->config.cache_bytes = 4096;
    for (int i = 0; i < 3; i++) {
        put_many(m, 100);
        CHECK(lag(m) <= 1024 / STORAGE_ENTRY_HEADER);
    }
    cluster_free(m->cluster);
}

TEST(a_write_that_must_not_wait_is_announced_with_all_before_it)
{
    struct machine *m = busy_leader();
    struct put p;
    put_start(m, &p, "a", "b", SECOND);
    p.write.announce_at_once = true;
    wait_for(m->cluster, &p);
    CHECK_EQ(lag(m), 0);
    cluster_free(m->cluster);
}

TEST(a_read_on_a_follower_does_not_wait_for_the_next_step)
{
    struct machine *m = busy_leader();
    struct region_context context = { .at = region_find(m->regions, REGION_SYSTEM)->applied_hlc };
    uint64_t began = env_now(m->env);
    CHECK_STR(get_in(m->cluster, follower_of(m), "last", context), "v");
    CHECK(env_now(m->env) - began <= 20 * MS);
    put_many(m, 100);
    CHECK_EQ(lag(m), 0);
    cluster_free(m->cluster);
}

TEST(a_write_that_was_not_announced_survives_its_leader)
{
    struct machine *m = busy_leader();
    struct cluster *c = m->cluster;
    machine_crash(m, SIM_CRASH_KILL);
    CHECK_STR(get_now(c, leader(c), "last"), "v");
    cluster_free(c);
}

TEST_MAIN()
