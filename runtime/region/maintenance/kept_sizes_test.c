/* Tests that regions know their sizes without reading their rows: from the counts of steps, from their leader, and
 * after a restart. */
#include "testing/fixture_change.inc"

#include "base/must.h"

enum { ROWS = 200, VALUE_BYTES = 1000 };

static const struct region_store *saves_no_sizes; /* and sends none */

void __real_region_kept_sizes_tick(struct region_store *rs),
    __wrap_region_kept_sizes_tick(struct region_store *rs);
void __wrap_region_kept_sizes_tick(struct region_store *rs)
{
    if (rs != saves_no_sizes)
        __real_region_kept_sizes_tick(rs);
}

/* Writes the keys from..to - 1 of region 1. */
static void put_steps(struct cluster *c, unsigned from, unsigned to, size_t value_bytes)
{
    for (unsigned i = from; i < to; i++) {
        char key[16];
        snprintf(key, sizeof key, "k%04u", i);
        put_step(c, leader(c), key, value_bytes);
    }
}

/* Writes ROWS rows, and has region 1 measured with all of them. */
static void load_rows(struct cluster *c, size_t value_bytes)
{
    saves_no_sizes = NULL; /* a new store may have the address of an earlier test's */
    put_steps(c, 0, ROWS, value_bytes);
    region_find(leader(c)->regions, 1)->load.measured = false;
    run_for(c, 60 * SECOND);
}

static struct cluster *loaded_cluster(size_t value_bytes)
{
    struct cluster *c = cluster_new(1);
    load_rows(c, value_bytes);
    return c;
}

static void forbid_measurements(struct cluster *c)
{
    for (unsigned i = 0; i < c->count; i++)
        c->machines[i].regions->measure_after = UINT64_MAX;
}

/* Checks the reported size of region 1 against its rows. */
static void check_exact(struct machine *m)
{
    struct region *r = region_find(m->regions, 1);
    struct storage_range range = region_meta_keys(&r->meta);
    struct region_info info = info_of(m, 1);
    struct storage_size size;
    must(storage_measure(m->store, &range, &size, NULL));
    CHECK(info.measured && size.keys >= ROWS);
    CHECK_EQ(info.keys, size.keys);
    CHECK_EQ(info.bytes, size.bytes);
    CHECK_BYTES(info.middle, encoded("k0100"));
    storage_size_free(&size);
}

static uint64_t measured_ns(struct cluster *c)
{
    return region_find(leader(c)->regions, 1)->load.measured_ns;
}

static void stop_and_start(struct machine *m)
{
    region_store_stop(m->regions, /* clean */ true);
    region_store_close(m->regions);
    m->regions = NULL;
    storage_close(m->store);
    machine_open(m);
}

static size_t saved_bytes(struct machine *m)
{
    struct buf record = { 0 };
    must(storage_saved_size(m->store, 1, &record, NULL));
    size_t len = record.len;
    buf_free(&record);
    return len;
}

TEST(steps_that_replace_values_cause_no_measurement)
{
    struct cluster *c = loaded_cluster(20 * VALUE_BYTES);
    uint64_t before = measured_ns(c);
    put_steps(c, 0, ROWS, 20 * VALUE_BYTES);
    put_steps(c, ROWS, ROWS + 10, 20 * VALUE_BYTES);
    run_for(c, 60 * SECOND);
    CHECK_EQ(measured_ns(c), before);
    check_exact(leader(c));
    cluster_free(c);
}

TEST(a_busy_region_gets_a_new_middle_when_it_has_grown_by_half)
{
    struct cluster *c = loaded_cluster(20 * VALUE_BYTES);
    struct region_load *load = &region_find(leader(c)->regions, 1)->load;
    load->writes_per_s = 1000;
    load->measured_ns = env_now(leader(c)->env);
    put_steps(c, ROWS, ROWS + 95, 20 * VALUE_BYTES);
    run_for(c, 3 * SECOND);
    check_exact(leader(c));
    put_steps(c, ROWS + 95, ROWS + 105, 20 * VALUE_BYTES);
    run_for(c, 3 * SECOND);
    CHECK(bytes_compare(info_of(leader(c), 1).middle, encoded("k0145")) > 0);
    cluster_free(c);
}

static void put_raw(struct cluster *c, unsigned count)
{
    while (count-- > 0)
        put_big(c, leader(c), ROWS * VALUE_BYTES / 2);
    run_for(c, 3 * SECOND);
}

/* Each raw put has a fortieth of the region's size, and counts as growth until the next measurement. */
TEST(raw_puts_cause_a_measurement_at_a_half_or_later_at_an_eighth)
{
    for (int is_slow = 0; is_slow < 2; is_slow++) {
        struct cluster *c = loaded_cluster(20 * VALUE_BYTES);
        struct region_load *load = &region_find(leader(c)->regions, 1)->load;
        uint64_t before = load->measured_ns = env_now(leader(c)->env);
        load->writes_per_s = 1000;
        put_raw(c, is_slow ? 12 : 19);
        CHECK_EQ(measured_ns(c), before);
        run_for(c, is_slow ? 15 * SECOND : 0);
        put_raw(c, 2);
        CHECK(measured_ns(c) > before);
        cluster_free(c);
    }
}

/* Five writes a second, as a region has that shares a load with thousands. */
TEST(a_region_with_few_but_steady_writes_is_measured_when_they_end)
{
    struct cluster *c = loaded_cluster(VALUE_BYTES);
    struct region_load *load = &region_find(leader(c)->regions, 1)->load;
    uint64_t before = load->measured_ns = env_now(leader(c)->env);
    for (int i = 0; i < ROWS / 4; i++) {
        CHECK_EQ(put_now(c, leader(c), "a", "b"), ERR_OK);
        run_for(c, 200 * MS);
    }
    CHECK_EQ(load->measured_ns, before);
    run_for(c, 3 * SECOND);
    CHECK(load->measured_ns > before);
    cluster_free(c);
}

TEST(a_region_is_measured_soon_after_a_burst_of_writes)
{
    struct cluster *c = loaded_cluster(VALUE_BYTES);
    struct region_load *load = &region_find(leader(c)->regions, 1)->load;
    uint64_t before = load->measured_ns;
    load->writes_per_s = 1000;
    for (int i = 0; i < ROWS / 4; i++)
        CHECK_EQ(put_now(c, leader(c), "a", "b"), ERR_OK);
    run_for(c, 10 * SECOND);
    CHECK_EQ(load->measured_ns, before);
    run_for(c, 25 * SECOND);
    CHECK(load->measured_ns > before);
    cluster_free(c);
}

/* The size stays the same, as that of a queue does. */
TEST(a_region_whose_bytes_move_gets_a_new_middle)
{
    for (int is_busy = 0; is_busy < 2; is_busy++) {
        struct cluster *c = loaded_cluster(VALUE_BYTES);
        unsigned moved = is_busy ? 60 : 20;
        region_find(leader(c)->regions, 1)->load.writes_per_s = is_busy ? 1000 : 0;
        put_steps(c, 0, moved, 0);
        put_steps(c, ROWS, ROWS + moved, VALUE_BYTES);
        run_for(c, 20 * SECOND);
        CHECK(bytes_compare(info_of(leader(c), 1).middle, encoded("k0110")) > 0);
        cluster_free(c);
    }
}

TEST(a_new_leader_knows_the_size)
{
    struct cluster *c = loaded_cluster(VALUE_BYTES);
    struct machine *next = follower(c, 1);
    forbid_measurements(c);
    hand_over(c, 1, next);
    put_steps(c, ROWS, ROWS + 5, VALUE_BYTES);
    run_for(c, 3 * SECOND);
    for (unsigned i = 0; i < c->count; i++)
        check_exact(&c->machines[i]);
    cluster_free(c);
}

TEST(every_replica_knows_the_size_after_a_clean_stop)
{
    struct cluster *c = loaded_cluster(VALUE_BYTES);
    put_steps(c, ROWS, ROWS + 5, VALUE_BYTES); /* since the last second's record */
    for (unsigned i = 0; i < c->count; i++) {
        stop_and_start(&c->machines[i]);
        check_exact(&c->machines[i]);
    }
    cluster_free(c);
}

TEST(after_a_crash_a_size_that_lacks_entries_is_an_estimate)
{
    for (unsigned late_rows = 0; late_rows <= 5; late_rows += 5) {
        struct cluster *c = loaded_cluster(VALUE_BYTES);
        struct machine *m = leader(c);
        saves_no_sizes = m->regions;
        put_steps(c, ROWS, ROWS + late_rows, VALUE_BYTES);
        must(storage_make_durable(m->store, NULL));
        restart(m, SIM_CRASH_KILL);
        CHECK_EQ(info_of(m, 1).keys, ROWS);
        CHECK_EQ(info_of(m, 1).measured, late_rows == 0);
        cluster_free(c);
    }
}

/* With the size of the whole region, the left half would be split again. */
TEST(the_size_of_another_range_is_ignored)
{
    struct cluster *c = loaded_cluster(VALUE_BYTES);
    struct machine *m = leader(c);
    saves_no_sizes = m->regions;
    split_at(c, 1, "k0010", 20);
    must(storage_make_durable(m->store, NULL));
    restart(m, SIM_CRASH_KILL);
    CHECK(saved_bytes(m) > 0 && !info_of(m, 1).measured);
    CHECK_EQ(info_of(m, 1).keys, 0);
    cluster_free(c);
}

/* The store's peer of the right half was removed before it applies the split, and no record follows. */
TEST(a_split_that_opens_no_right_half_ends_the_measurement)
{
    struct cluster *c = loaded_cluster(VALUE_BYTES);
    struct machine *m = follower(c, 1);
    saves_no_sizes = leader(c)->regions;
    region_tombstone_add(m->regions, 20, (struct region_tombstone){ .peer = 200 + m->id - 1 });
    split_at(c, 1, "k0010", 20);
    run_for(c, 3 * SECOND);
    hand_over(c, 1, m);
    run_for(c, 3 * SECOND);
    CHECK(info_of(m, 1).measured && info_of(m, 20).id == 0);
    CHECK_EQ(info_of(m, 1).keys, 10);
    cluster_free(c);
}

/* Programs of cluster version 7 write and read only such records. */
TEST(a_size_without_live_bytes_is_an_estimate)
{
    struct cluster *c = cluster_new(1);
    struct buf saved = { 0 };
    for (unsigned i = 0; i < c->count; i++)
        region_store_omit_live_sizes(c->machines[i].regions, true);
    load_rows(c, VALUE_BYTES);
    struct machine *next = follower(c, 1);
    must(storage_saved_size(next->store, 1, &saved, NULL));
    CHECK_EQ(saved.data[0], 1);
    CHECK(!info_of(next, 1).measured);
    CHECK_EQ(info_of(next, 1).live_bytes, info_of(leader(c), 1).bytes);
    hand_over(c, 1, next);
    run_for(c, 3 * SECOND);
    check_exact(next);
    buf_free(&saved);
    cluster_free(c);
}

static void tell_txn_mode(void *user, void (*each)(void *, const struct storage_namespace *),
                          void *arg)
{
    (void)user;
    each(arg, &(struct storage_namespace){ .id = 1, .mode = mode_make_txn(/* retention_s */ 60) });
}

static void tell_no_mode(void *user, void (*each)(void *, const struct storage_namespace *),
                         void *arg)
{
    (void)user, (void)each, (void)arg;
}

TEST(live_bytes_are_measured_when_the_mode_is_known_and_then_counted_by_all_replicas)
{
    enum { ROW_BYTES = sizeof "k0000" - 1 + VALUE_BYTES };
    struct cluster *c = cluster_new(1);
    leader(c)->regions->config.namespaces = tell_no_mode;
    load_rows(c, VALUE_BYTES);
    CHECK(info_of(leader(c), 1).live_bytes > ROWS * ROW_BYTES);
    CHECK(!info_of(follower(c, 1), 1).measured);
    leader(c)->regions->config.namespaces = tell_txn_mode;
    put_steps(c, 0, 1, VALUE_BYTES);
    run_for(c, 3 * SECOND);
    forbid_measurements(c);
    put_steps(c, ROWS, ROWS + 5, VALUE_BYTES);
    run_for(c, 3 * SECOND);
    for (unsigned i = 0; i < c->count; i++) {
        stop_and_start(&c->machines[i]);
        CHECK(info_of(&c->machines[i], 1).measured);
        CHECK_EQ(info_of(&c->machines[i], 1).live_bytes, (ROWS + 5) * ROW_BYTES);
    }
    cluster_free(c);
}

TEST(the_size_is_deleted_with_its_replica)
{
    struct cluster *c = loaded_cluster(VALUE_BYTES);
    struct machine *m = follower(c, 1);
    CHECK(saved_bytes(m) > 0);
    remove_peer(c, 1, info_of(m, 1).peer_id);
    run_for(c, 30 * SECOND);
    CHECK(region_find(m->regions, 1) == NULL && saved_bytes(m) == 0);
    cluster_free(c);
}

TEST(sampled_size_becomes_exact_when_the_writes_end)
{
    struct cluster *c = loaded_cluster(VALUE_BYTES);
    struct region_load *load = &region_find(leader(c)->regions, 1)->load;
    put_steps(c, 40, 50, VALUE_BYTES + 301);
    put_steps(c, ROWS - 50, ROWS - 40, VALUE_BYTES + 301);
    leader(c)->regions->config.limits.growth_bytes = 4 * VALUE_BYTES;
    load->measured = false;
    while (!load->measured)
        put_steps(c, 0, 1, VALUE_BYTES);
    CHECK(load->size.is_sampled);
    run_for(c, 60 * SECOND);
    check_exact(leader(c));
    cluster_free(c);
}

TEST(large_store_reads_no_region_completely_when_its_writes_end)
{
    struct cluster *c = loaded_cluster(VALUE_BYTES);
    struct region_load *load = &region_find(leader(c)->regions, 1)->load;
    put_steps(c, 40, 50, VALUE_BYTES + 301);
    put_steps(c, ROWS - 50, ROWS - 40, VALUE_BYTES + 301);
    run_for(c, 60 * SECOND);
    leader(c)->regions->config.limits.growth_bytes = VALUE_BYTES / 10;
    load->measured = false;
    run_for(c, 60 * SECOND);
    CHECK(load->measured && load->size.is_sampled);
    uint64_t measured = measured_ns(c);
    put_steps(c, ROWS, ROWS + ROWS / 5, VALUE_BYTES);
    run_for(c, 60 * SECOND);
    CHECK_EQ(measured_ns(c), measured);
    put_steps(c, ROWS + ROWS / 5, ROWS + ROWS / 3, VALUE_BYTES);
    run_for(c, 60 * SECOND);
    CHECK(measured_ns(c) > measured);
    cluster_free(c);
}

TEST_MAIN()
