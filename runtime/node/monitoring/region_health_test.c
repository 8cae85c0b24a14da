#include "region_health.h"

#include "base/test.h"

/* In region 2 a replica is far behind, region 3 has only two replicas, and the leader of region 4 is down. */
TEST(region_health_counts_regions_with_problems)
{
    const struct pd_store_view stores[] = { { .id = 1, .state = "up" },
                                            { .id = 2, .state = "up" },
                                            { .id = 3, .state = "down" } };
    const struct pd_peer_view healthy[] = { { .store = 1, .alive = true },
                                            { .store = 2, .alive = true },
                                            { .store = 3, .alive = true } },
                              behind[] = { { .store = 1, .alive = true },
                                           { .store = 2, .alive = true },
                                           { .store = 3, .alive = true, .behind = PD_BEHIND_ALL } };
    const struct pd_region_view regions[] = {
        { .id = 1, .leader_store = 1, .peers = healthy, .peer_count = 3 },
        { .id = 2, .leader_store = 2, .peers = behind, .peer_count = 3 },
        { .id = 3, .leader_store = 1, .peers = healthy, .peer_count = 2 },
        { .id = 4, .leader_store = 3, .peers = behind, .peer_count = 3 },
    };
    const struct pd_view view = {
        .stores = stores, .store_count = 3, .regions = regions, .region_count = 4
    };
    struct region_health_counts wants_three = region_health_count(&view, /* configured */ 3),
                                wants_one = region_health_count(&view, /* configured */ 1);
    CHECK(wants_three.no_leader == 1 && wants_three.degraded == 2);
    CHECK(wants_one.no_leader == 1 && wants_one.degraded == 1); /* region 3 has enough replicas */
}

/* Store 3 is down for maintenance. Region 2 also lacks the replica on store 2, and region 3 has too few replicas. */
TEST(region_health_expects_only_what_maintenance_explains)
{
    const struct pd_store_view stores[] = { { .id = 1, .state = "up" },
                                            { .id = 2, .state = "up" },
                                            { .id = 3, .state = "down", .maintenance_ms = 1 } };
    const struct pd_peer_view one[] = { { .store = 1, .alive = true },
                                        { .store = 3 },
                                        { .store = 2, .alive = true } },
                              two[] = { { .store = 1, .alive = true },
                                        { .store = 3 },
                                        { .store = 2 } };
    const struct pd_region_view regions[] = {
        { .id = 1, .leader_store = 1, .peers = one, .peer_count = 3 },
        { .id = 2, .leader_store = 1, .peers = two, .peer_count = 3 },
        { .id = 3, .leader_store = 1, .peers = one, .peer_count = 2 },
    };
    const struct pd_view view = {
        .stores = stores, .store_count = 3, .regions = regions, .region_count = 3
    };
    struct region_health_counts counts = region_health_count(&view, /* configured */ 3), in_steps;
    struct region_health_tally tally = { 0 };
    for (size_t i = 1; i <= view.region_count; i++)
        CHECK_EQ(region_health_count_some(&tally, view, /* max */ 1, /* configured */ 3, &in_steps),
                 i == view.region_count);
    CHECK(memcmp(&counts, &in_steps, sizeof counts) == 0 && tally.next == 0);
    CHECK(counts.degraded == 3 && counts.expected == 1);
}

TEST(region_health_gives_the_right_half_of_a_split_time_to_start)
{
    struct pd_store_view stores[] = { { .id = 1, .state = "up" },
                                      { .id = 2, .state = "up" },
                                      { .id = 3, .state = "up" } };
    const struct pd_peer_view peers[] = { { .store = 1, .alive = true },
                                          { .store = 2, .behind = PD_BEHIND_ALL },
                                          { .store = 3, .behind = PD_BEHIND_ALL } };
    struct region_health_cluster cluster = region_health_cluster_of(stores, 3, /* configured */ 3);
    for (uint64_t leader = 0; leader < 2; leader++)
        for (unsigned starting = 0; starting < 2; starting++) {
            const struct pd_region_view r = {
                .leader_store = leader, .starting = starting, .peers = peers, .peer_count = 3
            };
            struct region_health h = region_health_of(&r, &cluster);
            CHECK_EQ(region_health_is_bad(&h), !starting);
        }
    const struct pd_peer_view waiting[] = {
        peers[0], peers[1], { .store = 3, .alive = true, .behind = PD_BEHIND_SNAPSHOT }
    };
    const struct pd_region_view moved = {
        .leader_store = 1, .starting = true, .peers = waiting, .peer_count = 3
    };
    CHECK(region_health_of(&moved, &cluster).degraded);
    stores[2].state = "down";
    cluster = region_health_cluster_of(stores, 3, /* configured */ 3);
    const struct pd_region_view r = {
        .leader_store = 1, .starting = true, .peers = peers, .peer_count = 3
    };
    CHECK(region_health_of(&r, &cluster).degraded);
}

TEST(region_health_knows_when_a_drain_cannot_end)
{
    struct pd_store_view stores[] = { { .id = 1, .state = "up" },
                                      { .id = 2, .state = "up" },
                                      { .id = 3, .state = "draining" },
                                      { .id = 4, .state = "down" } };
    const struct pd_peer_view peers[] = { { .store = 1 }, { .store = 2 }, { .store = 3 } };
    const struct region_health_cluster cluster =
        region_health_cluster_of(stores, 4, /* configured */ 3);
    struct pd_region_view r = { .peers = peers, .peer_count = 3 };
    CHECK(region_health_cannot_leave(&r, &cluster, 3));
    CHECK(!region_health_cannot_leave(&r, &cluster, 4)); /* it has no replica there */
    r.replicas = 1;
    CHECK(!region_health_cannot_leave(&r, &cluster, 3));
    r.replicas = 3;
    stores[3].state = "up";
    CHECK(!region_health_cannot_leave(&r, &cluster, 3));
}

TEST_MAIN()
