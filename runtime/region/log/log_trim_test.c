/* What a store receives after an absence, and what the others keep for it. */
#include "testing/fixture_change.inc"

enum { SEGMENT = 128 << 10, VALUE = 30000, ROWS = 100, USUAL_SEGMENTS = 16, AWAY = 3 };

/* Writes `count` values to `keys` keys that begin with `prefix`. */
static void write_values(struct cluster *c, uint64_t region, char prefix, int count, int keys)
{
    struct buf body = { 0 };
    for (int i = 0; i < count; i++) {
        struct put p;
        char key[16];
        snprintf(key, sizeof key, "%c%03d", prefix, i % keys);
        big_start_at(leader_of(c, region), &p, &body, key, VALUE);
        wait_for(c, &p);
        CHECK_EQ(p.write.rc, ERR_OK);
        run_for(c, 100 * MS);
    }
    buf_free(&body);
    run_for(c, 5 * SECOND);
}

static uint64_t segments_of(struct machine *m)
{
    return m->regions->maintenance.storage.segments;
}

/* Store AWAY is down. It has missed one write to the large region 20, and a long log of the small region 30. */
static struct cluster *cluster_with_long_log(uint64_t seed)
{
    struct cluster *c = cluster_with_segments(seed, MEMBERS, /* behind_max */ 0, SEGMENT);
    split_at(c, 1, "c", 20);
    split_at(c, 20, "h", 30);
    write_values(c, 20, 'c', ROWS, ROWS);
    machine_crash(machine(c, AWAY), SIM_CRASH_LOSE);
    write_values(c, 20, 'c', 1, 1);
    write_values(c, 30, 'h', ROWS, 1);
    CHECK(segments_of(machine(c, 1)) > USUAL_SEGMENTS + 4);
    return c;
}

static void catch_up(struct cluster *c, uint64_t region)
{
    settle(c, region, STORES_1_TO_3);
    compare(c, region);
}

/* Returns the number of snapshots that the store has needed for the regions 20 and 30. */
static uint64_t bring_back(struct cluster *c)
{
    machine_boot(machine(c, AWAY));
    machine_open(machine(c, AWAY));
    catch_up(c, 20);
    catch_up(c, 30);
    return machine(c, AWAY)->regions->stats.snapshots_received;
}

TEST(only_a_region_that_is_smaller_than_its_log_is_copied)
{
    struct cluster *c = cluster_with_long_log(1);
    c->sent_bytes = 0;
    CHECK_EQ(bring_back(c), 1);
    CHECK(c->sent_bytes < 10 * VALUE);
    run_for(c, 10 * SECOND);
    CHECK(segments_of(machine(c, 1)) <= USUAL_SEGMENTS);
    cluster_free(c);
}

/* Until the store has applied a split, it reports an empty log for the right half, and is offered snapshots. It accepts
 * an offer that comes just after the split, and a small region arrives before the leader learns that entries would do.
 * So the store refuses all offers here, and must catch up from the logs. */
TEST(splits_and_restarts_during_the_absence_need_no_snapshots)
{
    struct cluster *c = cluster_with_long_log(2);
    write_values(c, 20, 'c', 20, ROWS);
    split_at(c, 20, "c010", 40);
    write_values(c, 40, 'd', 20, ROWS);
    split_at(c, 40, "c050", 50);
    for (unsigned id = 1; id < AWAY; id++) {
        restart(machine(c, id), SIM_CRASH_LOSE);
        write_values(c, 50, 'd', 5, ROWS);
    }
    size_t open_files = sim_disk_open_files(leader_of(c, 20)->disk);
    struct machine *away = machine(c, AWAY);
    away->distance_ns = 100 * MS;
    machine_boot(away);
    machine_open(away);
    away->regions->config.limits.snapshots_in = 0;
    catch_up(c, 20);
    catch_up(c, 40);
    catch_up(c, 50);
    CHECK_EQ(away->regions->stats.snapshots_received, 0);
    away->regions->config.limits.snapshots_in = 1;
    catch_up(c, 30);
    CHECK(sim_disk_open_files(leader_of(c, 20)->disk) <= open_files + 1);
    cluster_free(c);
}

TEST(a_long_log_is_given_up_before_the_disk_is_full)
{
    struct cluster *c = cluster_with_long_log(3);
    struct machine *m = leader_of(c, 30);
    const struct region_stats *stats = &m->regions->stats;
    sim_disk_set_capacity(m->disk, stats->disk_total - stats->disk_available +
                                       2 * (segments_of(m) + 1) * SEGMENT);
    run_for(c, 5 * SECOND);
    CHECK(segments_of(m) > USUAL_SEGMENTS);
    write_values(c, 30, 'h', 20, 1);
    CHECK(segments_of(m) <= USUAL_SEGMENTS);
    cluster_free(c);
}

TEST(a_log_that_outgrows_the_store_is_given_up)
{
    struct cluster *c = cluster_with_long_log(4);
    write_values(c, 30, 'h', 2 * ROWS, 1);
    CHECK(segments_of(machine(c, 1)) <= USUAL_SEGMENTS);
    CHECK_EQ(bring_back(c), 2);
    cluster_free(c);
}

/* The learner's store refuses its snapshots, and the region has only a few entries since. */
TEST(a_learner_on_a_full_disk_does_not_keep_the_log)
{
    struct cluster *c = cluster_with_segments(6, MEMBERS + 1, /* behind_max */ 0, SEGMENT);
    struct machine *full = machine(c, MEMBERS + 1);
    uint64_t available, total;
    split_at(c, 1, "c", 20);
    split_at(c, 20, "h", 30);
    write_and_flush(c, 20, "c", NULL);
    CHECK_EQ(env_disk_free(full->env, "/store", &available, &total, NULL), ERR_OK);
    full->regions->config.disk_reserve_percent = 10;
    sim_disk_set_capacity(full->disk, (total - available) * 100 / 96);
    run_for(c, 3 * SECOND);
    change_one(c, 20, RAFT_CC_LEARNER, 4000, full->id);
    write_values(c, 30, 'h', 4 * ROWS, 1);
    CHECK_EQ(info_of(full, 20).id, 0);
    CHECK(segments_of(leader_of(c, 20)) <= USUAL_SEGMENTS);
    cluster_free(c);
}

TEST(voters_get_their_snapshots_before_a_learner)
{
    struct cluster *c = cluster_of(5, MEMBERS, /* behind_max */ 2);
    struct machine *away = machine(c, AWAY);
    split_at(c, 1, "a", 20);
    for (uint64_t i = 1; i <= 4; i++)
        split_at(c, 10 + 10 * i, (char[]){ (char)('a' + i), 0 }, 20 + 10 * i);
    for (uint64_t region = 20; region <= 60; region += 10)
        hand_over(c, region, machine(c, region < 60 ? 1 : 2));
    remove_peer(c, 60, info_of(away, 60).peer_id);
    run_for(c, 10 * SECOND);
    away->isolated = true;
    for (uint64_t i = 0; i < 4; i++)
        write_values(c, 20 + 10 * i, (char)('a' + i), 10, 10);
    away->regions->config.limits.snapshots_in = 1;
    away->distance_ns = 100 * MS;
    away->isolated = false;
    run_for(c, SECOND);
    change_one(c, 60, RAFT_CC_LEARNER, /* peer */ 700, AWAY);
    settle(c, 60, STORES_1_TO_3);
    CHECK_EQ(away->regions->stats.snapshots_received, 5);
    cluster_free(c);
}

TEST_MAIN()
