/* Writes while the compactions of some stores are behind. */
#include "region_int.h"

#include "region/hold.h"
#include "testing/fixture.inc"

static struct {
    struct engine *engine;
    unsigned debt;
} debts[MEMBERS];
static unsigned opened;

static err_t open_noted(struct env *env, const struct engine_config *config, struct engine **ret,
                        struct err *e)
{
    CHECK_EQ(engine_mem.open(env, config, ret, e), ERR_OK);
    debts[opened].engine = *ret;
    debts[opened].debt = 0;
    return ERR_OK;
}

static void stats_with_debt(struct engine *engine, struct engine_stats *ret)
{
    engine_mem.stats(engine, ret);
    for (unsigned i = 0; i < MEMBERS; i++)
        ret->debt += debts[i].engine == engine ? debts[i].debt : 0;
}

static struct cluster *cluster_with_debts(void)
{
    static struct engine_ops ops;
    struct cluster *c = cluster_new(1);
    ops = engine_mem;
    ops.open = open_noted;
    ops.stats = stats_with_debt;
    for (opened = 0; opened < MEMBERS; opened++) {
        struct machine *m = machine(c, opened + 1);
        machine_crash(m, SIM_CRASH_KILL);
        m->engine = &ops;
        machine_boot(m);
        machine_open(m);
    }
    return c;
}

/* Returns the leader, which gets the first debt. */
static struct machine *set_debts(struct cluster *c, unsigned own, unsigned second, unsigned third)
{
    struct machine *m = leader(c);
    debts[m->id - 1].debt = own;
    debts[m->id % MEMBERS].debt = second;
    debts[(m->id + 1) % MEMBERS].debt = third;
    run_for(c, 3 * SECOND);
    return m;
}

/* Starts writes of 10 MB at once. Returns how many of the 100 succeed. */
static unsigned flood(struct cluster *c, struct machine *m)
{
    static struct put puts[100];
    struct buf bodies[100] = { 0 };
    unsigned done = 0;
    for (unsigned i = 0; i < 100; i++)
        big_start(m, &puts[i], &bodies[i], 100000);
    for (unsigned i = 0; i < 100; i++) {
        wait_for(c, &puts[i]);
        CHECK(puts[i].write.rc == ERR_OK || puts[i].write.rc == ERR_SERVER_IS_BUSY);
        done += puts[i].write.rc == ERR_OK;
        buf_free(&bodies[i]);
    }
    return done;
}

TEST(writes_slow_down_and_are_then_refused_until_the_debt_is_paid)
{
    struct cluster *c = cluster_with_debts();
    struct machine *m = set_debts(c, /* 1 MB/s */ 96, 0, 0);
    uint64_t began = env_now(m->env);
    for (unsigned i = 0; i < 11; i++)
        put_big(c, m, 50000);
    CHECK(env_now(m->env) - began >= 499 * MS - REGION_THROTTLE_SLOT_NS);
    CHECK_EQ(flood(c, set_debts(c, 96, 0, 0)), 50);
    CHECK_EQ(flood(c, set_debts(c, 100, 0, 0)), 0);
    CHECK_EQ(flood(c, set_debts(c, 0, 0, 0)), 100);
    cluster_free(c);
}

TEST(delayed_writes_share_entries)
{
    static struct put puts[100];
    struct buf bodies[100] = { 0 };
    struct cluster *c = cluster_with_debts();
    struct machine *m = set_debts(c, /* 1 MB/s */ 96, 0, 0);
    uint64_t applied = region_find(m->regions, 1)->applied;
    for (unsigned i = 0; i < 100; i++)
        big_start(m, &puts[i], &bodies[i], 2000);
    for (unsigned i = 0; i < 100; i++) {
        wait_for(c, &puts[i]);
        CHECK_EQ(puts[i].write.rc, ERR_OK);
        buf_free(&bodies[i]);
    }
    CHECK(region_find(m->regions, 1)->applied - applied <= 12);
    cluster_free(c);
}

TEST(followers_slow_writes_down_but_stop_them_only_if_a_majority_needs_them)
{
    struct cluster *c = cluster_with_debts();
    CHECK_EQ(flood(c, set_debts(c, 0, 100, 100)), 0);
    struct machine *m = set_debts(c, 0, 100, 0);
    uint64_t began = env_now(m->env);
    CHECK_EQ(flood(c, m), 100);
    CHECK(env_now(m->env) > began + SECOND / 2);
    machine_crash(machine(c, m->id % 3 + 1), SIM_CRASH_KILL);
    run_for(c, 5 * SECOND);
    began = env_now(m->env);
    CHECK_EQ(flood(c, m), 100);
    CHECK(env_now(m->env) < began + SECOND / 2);
    cluster_free(c);
}

TEST(writes_that_the_cluster_needs_pass_at_any_debt)
{
    struct cluster *c = cluster_with_debts();
    struct machine *m = set_debts(c, 100, 100, 100);
    struct put p;
    put_start(m, &p, "k", "v", 10 * SECOND);
    CHECK(p.done && p.write.rc == ERR_SERVER_IS_BUSY && p.write.backoff_ms > 0);
    p.done = false;
    p.write.write_class = WRITE_SHRINKS; /* tombstones need compactions too */
    region_propose(m->regions, &p.write);
    CHECK(p.done && p.write.rc == ERR_SERVER_IS_BUSY);
    p.done = false;
    p.write.write_class = WRITE_KEEPS_SIZE; /* it writes the values again */
    region_propose(m->regions, &p.write);
    CHECK(p.done && p.write.rc == ERR_SERVER_IS_BUSY);
    p.done = false;
    p.write.write_class = WRITE_UPKEEP;
    region_propose(m->regions, &p.write);
    wait_for(c, &p);
    CHECK_EQ(p.write.rc, ERR_OK);
    cluster_free(c);
}

TEST(bulk_load_beside_one_slow_follower_does_not_shut_out_small_writes)
{
    static struct put puts[100];
    struct buf bodies[100] = { 0 };
    struct cluster *c = cluster_with_debts();
    struct machine *m = set_debts(c, 0, 100, 0);
    uint64_t began = env_now(m->env);
    for (unsigned i = 0; i < 100; i++)
        big_start(m, &puts[i], &bodies[i], 100000);
    CHECK(puts[99].write.not_before > began + SECOND);
    put_big(c, m, 100);
    CHECK(env_now(m->env) < began + SECOND / 2);
    for (unsigned i = 0; i < 100; i++) {
        wait_for(c, &puts[i]);
        buf_free(&bodies[i]);
    }
    cluster_free(c);
}

TEST(small_parts_of_a_batch_wait_where_single_writes_are_refused)
{
    struct cluster *c = cluster_with_debts();
    struct machine *m = set_debts(c, /* 1 MB/s */ 96, 0, 0);
    unsigned admitted[3] = { 0 };
    for (uint32_t count = 1; count <= 2; count++)
        for (unsigned i = 0; i < 250; i++) {
            struct region_write w = { .count = count, .cost = 8000, .deadline = UINT64_MAX };
            admitted[count] += region_throttle_admit(region_find(m->regions, 1), &w) == ERR_OK;
        }
    CHECK(admitted[1] < 50);
    CHECK_EQ(admitted[2], 250);
    cluster_free(c);
}

TEST(rest_of_a_batch_passes_at_once_and_later_writes_pay_for_it)
{
    struct cluster *c = cluster_with_debts();
    struct machine *m = set_debts(c, 100, 0, 0);
    struct region_write w = {
        .count = 2, .cost = 1000000, .continues_batch = true, .deadline = UINT64_MAX
    };
    w.began = env_now(m->env);
    CHECK_EQ(region_throttle_admit(region_find(m->regions, 1), &w), ERR_SERVER_IS_BUSY);
    set_debts(c, /* 1 MB/s */ 96, 0, 0);
    unsigned passed = 0;
    for (unsigned i = 0; i < 100; i++) {
        w.began = env_now(m->env);
        passed += region_throttle_admit(region_find(m->regions, 1), &w) == ERR_OK;
        CHECK(w.not_before <= w.began);
    }
    CHECK_EQ(passed, 11);
    CHECK_EQ(flood(c, set_debts(c, 1, 0, 0)), 0);
    put_big(c, m, 100);
    run_for(c, 11 * SECOND);
    CHECK_EQ(flood(c, m), 100);
    cluster_free(c);
}

/* Returns a leader whose next large write has to wait for three seconds. */
static struct machine *leader_under_bulk_load(struct cluster *c)
{
    struct machine *m = set_debts(c, /* 1 MB/s */ 96, 0, 0);
    struct region_write w = {
        .count = 1, .cost = 3000000, .began = env_now(m->env), .deadline = UINT64_MAX
    };
    CHECK_EQ(region_throttle_admit(region_find(m->regions, 1), &w), ERR_OK);
    return m;
}

TEST(small_calls_that_share_an_entry_do_not_wait_for_a_bulk_load)
{
    struct cluster *c = cluster_with_debts();
    struct machine *m = leader_under_bulk_load(c);
    struct region_hold h = { .write = { .hold = &h,
                                        .count = 2,
                                        .cost = 200,
                                        .began = env_now(m->env),
                                        .deadline = env_now(m->env) + 5 * SECOND } };
    CHECK_EQ(region_throttle_admit(region_find(m->regions, 1), &h.write), ERR_OK);
    CHECK(h.write.not_before <= env_now(m->env));
    cluster_free(c);
}

static void check_written(struct region_write *w)
{
    CHECK_EQ(w->rc, ERR_OK);
}

static void propose_when_granted(struct region_hold *h)
{
    h->write.count = 1;
    region_hold_propose(h);
}

TEST(small_write_does_not_wait_for_the_turn_of_a_large_call_before_it)
{
    struct cluster *c = cluster_with_debts();
    struct put large;
    struct buf body = { 0 };
    big_start(leader(c), &large, &body, 100000);
    wait_for(c, &large);
    struct machine *m = leader_under_bulk_load(c);
    struct region_hold h = { .write = large.write, .granted = propose_when_granted };
    uint64_t began = env_now(m->env);
    h.write.done = check_written;
    region_hold(m->regions, 1, &h);
    put_big(c, m, 100);
    CHECK(env_now(m->env) < began + SECOND / 2);
    buf_free(&body);
    cluster_free(c);
}

TEST(small_write_does_not_wait_for_the_bulk_loads_of_two_namespaces)
{
    struct cluster *c = cluster_with_debts();
    struct machine *m = leader_under_bulk_load(c);
    struct put large[2];
    struct buf bodies[2] = { 0 };
    uint64_t began = env_now(m->env);
    for (unsigned i = 0; i < 2; i++)
        big_start(m, &large[i], &bodies[i], 100000);
    large[1].write.namespaces <<= 1;
    put_big(c, m, 100);
    CHECK(env_now(m->env) < began + SECOND / 2);
    for (unsigned i = 0; i < 2; i++) {
        wait_for(c, &large[i]);
        buf_free(&bodies[i]);
    }
    cluster_free(c);
}

TEST_MAIN()
