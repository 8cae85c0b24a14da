/* Reads that wait in a lane, because of other reads or a disk that hangs. */
#include "testing/fixture_change.inc"
#include "readers.h"

struct scan {
    struct region_scan scan;
    unsigned rows;
    bool done;
};

static err_t count_row(void *user, struct bytes key, uint64_t version, struct bytes value)
{
    (void)key, (void)version, (void)value;
    ((struct scan *)user)->rows++;
    return ERR_OK;
}

static void scan_done(struct region_scan *s)
{
    container_of(s, struct scan, scan)->done = true;
}

static void scan_start(struct machine *m, struct scan *s)
{
    struct storage_scan args = {
        .ns = 1, .start = BYTES("k0"), .limit = 1000, .limit_bytes = 1 << 20
    };
    *s = (struct scan){ .scan = { .args = args,
                                  .deadline = env_now(m->env) + 30 * SECOND,
                                  .row = count_row,
                                  .user = s,
                                  .done = scan_done } };
    region_scan(m->regions, &s->scan);
    env_timer_start(m->env, &m->kick, 0);
    run_for(m->cluster, 10 * MS);
}

/* A scan waits until another, slow scan has ended. Meanwhile the region is split, and the rows of the right half are
 * deleted from this store. The scan must not report the remaining rows as the complete result. */
TEST(read_scan_that_waited_returns_all_rows_or_an_error)
{
    for (uint64_t seed = 1100; seed < 1104; seed++) {
        struct cluster *c = cluster_of(seed, /* stores */ 4, /* behind_max */ 0);
        struct machine *m = leader(c);
        struct scan slow[REGION_READERS], late;
        put_many(m, 10);
        run_for(c, SECOND);
        for (unsigned i = 0; i < REGION_READERS; i++) {
            sim_world_stall_lane(m->world, ENV_LANE_READ, 15 * SECOND);
            scan_start(m, &slow[i]);
        }
        scan_start(m, &late);
        CHECK(!late.done);
        /* the right half moves from `m` to store 4 */
        split_at(c, 1, "k5", 30);
        run_for(c, SECOND);
        raft_id peer = info_of(m, 30).peer_id;
        change_one(c, 30, RAFT_CC_LEARNER, /* peer */ 400, /* store */ 4);
        run_for(c, SECOND);
        change_one(c, 30, RAFT_CC_VOTER, /* peer */ 400, /* store */ 4);
        hand_over(c, 30, machine(c, 4));
        remove_peer(c, 30, peer);
        for (int i = 0; i < 300 && !late.done; i++)
            run_for(c, 100 * MS);
        CHECK(late.done);
        CHECK(late.scan.rc != ERR_OK || late.scan.more || late.rows == 10);
        run_for(c, SECOND);
        for (unsigned i = 0; i < REGION_READERS; i++)
            buf_free(&slow[i].scan.next);
        buf_free(&late.scan.next);
        cluster_free(c);
    }
}

/* The engine's disk hangs. Reads of rows that are not in memory cannot end on this store, although small writes still
 * succeed. So another store must become the leader. */
TEST(read_leader_that_cannot_read_its_rows_transfers_its_leadership)
{
    struct cluster *c = cluster_new(81);
    struct machine *m = leader(c);
    struct get g = { 0 };
    struct err e = { 0 };
    put_many(m, 10);
    run_for(c, SECOND);
    CHECK_OK(storage_flush(m->store, &e), e);
    restart(m, SIM_CRASH_KILL); /* so that no rows are in memory */
    hand_over(c, 1, m);
    run_for(c, SECOND);
    sim_world_stall_lane(m->world, ENV_LANE_READ, 100 * SECOND);
    g.read = (struct region_read){ .ns = 1,
                                   .key = BYTES("k1"),
                                   .value = &g.value,
                                   .deadline = env_now(m->env) + 5 * SECOND,
                                   .done = get_done };
    region_get(m->regions, &g.read);
    env_timer_start(m->env, &m->kick, 0);
    for (int i = 0; i < 30; i++) {
        (void)!put_now(c, leader(c), "k2", "v"); /* refused during the transfer */
        run_for(c, SECOND);
    }
    CHECK(!g.done);
    CHECK(leader(c) != m);
    run_for(c, 100 * SECOND);
    CHECK(g.done);
    buf_free(&g.value);
    cluster_free(c);
}

/* The engine hangs in a write, and the write's deadline has passed. A region with one replica then gets no more ticks.
 * A read that waits for the write to be applied must still end at its deadline. */
TEST(read_in_a_region_with_one_replica_ends_at_its_deadline)
{
    struct cluster *c = cluster_new(82);
    struct machine *m = leader(c);
    struct put p;
    struct get g = { 0 };
    for (unsigned i = 0; i < MEMBERS; i++)
        if (&c->machines[i] != m)
            remove_peer(c, 1, info_of(&c->machines[i], 1).peer_id);
    run_for(c, 5 * SECOND);
    CHECK_EQ(info_of(m, 1).peer_count, 1);
    m->regions->config.apply_inline_bytes = 0;
    sim_world_stall_lane(m->world, ENV_LANE_APPLY, 30 * SECOND);
    put_start(m, &p, "k", "v", SECOND);
    run_for(c, 3 * SECOND);
    CHECK_EQ(p.write.rc, ERR_UNDETERMINED);
    g.read = (struct region_read){ .ns = 1,
                                   .key = BYTES("k"),
                                   .value = &g.value,
                                   .deadline = env_now(m->env) + SECOND,
                                   .done = get_done };
    region_get(m->regions, &g.read);
    env_timer_start(m->env, &m->kick, 0);
    run_for(c, 2 * SECOND);
    CHECK(g.done);
    CHECK_EQ(g.read.rc, ERR_DEADLINE_EXCEEDED);
    run_for(c, 30 * SECOND);
    buf_free(&g.value);
    cluster_free(c);
}

TEST_MAIN()
