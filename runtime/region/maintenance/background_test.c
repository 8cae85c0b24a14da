/* How stores pace writes that are background work. */
#include "region/background.h"

#include "base/must.h"
#include "region_int.h"
#include "storage/rows.h"

#include "testing/fixture.inc"

static unsigned slowdown_of(struct machine *m)
{
    return region_background_slowdown(m->regions, ENV_SLOWDOWN_MAX);
}

/* Sends the store a batch without messages, as if from `from`. */
static void report(struct machine *to, const struct machine *from, uint64_t slowdown)
{
    struct buf batch = { 0 };
    must(region_batch_begin(&batch, from->id, to->id, region_hlc(to->regions)));
    must(region_batch_end(&batch, &(struct region_store_status){ .slowdown = slowdown }));
    must(region_store_receive(to->regions, from->id, buf_bytes(&batch), NULL));
    buf_free(&batch);
}

TEST(a_store_without_requests_slows_down_for_one_that_has_some)
{
    struct cluster *c = cluster_new(1);
    struct machine *busy = leader(c), *idle = machine(c, busy->id % 3 + 1);
    run_for(c, 5 * SECOND);
    CHECK_EQ(slowdown_of(idle), 1);
    for (uint64_t end = env_now(busy->env) + SECOND; env_now(busy->env) < end;
         run_for(c, 10 * MS)) {
        CHECK_EQ(put_now(c, busy, "k", "v"), ERR_OK);
        storage_budget(idle->store)->slowdown = 1;
    }
    CHECK_EQ(slowdown_of(idle), ENV_SLOWDOWN_MAX / 2);
    run_for(c, 5 * SECOND);
    CHECK_EQ(slowdown_of(idle), 1);
    cluster_free(c);
}

TEST(the_slowdown_of_another_store_is_limited_and_soon_forgotten)
{
    struct cluster *c = cluster_new(1);
    struct machine *m = leader(c);
    run_for(c, 5 * SECOND);
    report(m, machine(c, m->id % 3 + 1), UINT64_MAX);
    CHECK_EQ(slowdown_of(m), ENV_SLOWDOWN_MAX);
    CHECK_EQ(region_background_slowdown(m->regions, ENV_SLOWDOWN_URGENT), ENV_SLOWDOWN_URGENT);
    run_for(c, SECOND);
    CHECK_EQ(slowdown_of(m), 1);
    cluster_free(c);
}

TEST(followers_do_not_take_the_steps_of_a_timer_for_requests)
{
    struct cluster *c = cluster_new(1);
    struct machine *m = leader(c), *follower = machine(c, m->id % 3 + 1);
    for (uint64_t end = env_now(m->env) + 3 * SECOND; env_now(m->env) < end;) {
        CHECK_EQ(put_now(c, m, "k", "v"), ERR_OK);
        (void)region_background_worked(m->regions, MS);
    }
    CHECK_EQ(storage_budget(follower->store)->slowdown, 1);
    cluster_free(c);
}

TEST(a_store_with_a_full_disk_slows_down_for_nobody)
{
    struct cluster *c = cluster_new(1);
    struct machine *m = leader(c);
    run_for(c, 5 * SECOND);
    report(m, machine(c, m->id % 3 + 1), ENV_SLOWDOWN_MAX);
    m->regions->stats.disk_full = true;
    CHECK_EQ(slowdown_of(m), 1);
    cluster_free(c);
}

TEST_MAIN()
