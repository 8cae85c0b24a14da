/* `region check` raises no false alarm while regions are split or elect leaders. */
#include "command.h"

#include "base/duration.h"
#include "base/test.h"
#include "pd/pd.h"
#include "region/region.h"
#include "sim_cluster/replicas.h"

enum { NODES = 3 };

/* The nodes start one after the other, so their heartbeats leave at different times. */
static struct sim_cluster *start_cluster(void)
{
    struct sim_cluster *c =
        sim_cluster_new(&(struct sim_cluster_config){ .seed = 1, .nodes = NODES });
    struct err e = { 0 };
    for (unsigned i = 0; i < NODES; i++) {
        CHECK_OK(sim_cluster_start(c, i, &e), e);
        sim_cluster_run(c, 33 * MS);
    }
    sim_cluster_run(c, 20 * SECOND);
    return c;
}

static void check_regions(struct sim_cluster *c)
{
    struct sim_command *check = sim_command_start(c, 0, "region.check", NULL);
    do
        sim_cluster_run(c, 5 * MS);
    while (!sim_command_has_ended(check));
    CHECK_STR(check->error, "");
    const struct value *problems = value_get(check->result, "problems");
    if (problems->count > 0)
        CHECK_BYTES(value_get_bytes(&problems->items[0], "problem", BYTES("?")), BYTES(""));
    sim_command_free(check);
}

/* Checks the regions until the split has ended. Returns the id of the right half. */
static uint64_t split_with_checks(struct sim_cluster *c, char key)
{
    struct value *arguments = value_new(VALUE_MAP);
    value_put_bytes(value_set(arguments, "key"), bytes_from(&key, 1));
    struct sim_command *split = sim_command_start(c, 0, "region.split", arguments);
    while (!sim_command_has_ended(split))
        check_regions(c);
    uint64_t right = value_get_u64(split->result, "new_region", 0);
    CHECK(right != 0);
    sim_command_free(split);
    return right;
}

/* The former leader reports that it has lost the region, which may be only the left half by then. */
TEST(region_check_accepts_a_split_right_after_a_transfer)
{
    struct sim_cluster *c = start_cluster();
    unsigned transfers = 0;
    for (char key = 'a'; key <= 'z'; key++) {
        struct value *arguments = value_new(VALUE_MAP);
        value_set_u64(arguments, "id", split_with_checks(c, key));
        value_set_u64(arguments, "store", 1 + (uint64_t)key % NODES);
        struct sim_command *transfer = sim_command_start(c, 0, "region.transfer", arguments);
        while (!sim_command_has_ended(transfer))
            sim_cluster_run(c, 5 * MS);
        transfers += transfer->rc == ERR_OK; /* the store may lead already */
        sim_command_free(transfer);
    }
    CHECK(transfers >= 20);
    sim_cluster_free(c);
}

/* The leaders hand over by themselves, so the PD leader knows of it only from their reports. */
static void check_during_elections(struct bytes key)
{
    struct sim_cluster *c = start_cluster();
    struct prng prng;
    prng_seed(&prng, 1);
    CHECK(replicas_split_at(c, bytes_from("\0\0\0\1a", 5)));
    /* so a new leader often reports before its followers have answered */
    sim_world_set_distance(sim_cluster_base_world(c), 0, 0, (struct sim_distance){ 60 * MS, 0 });
    sim_cluster_run(c, 10 * SECOND);
    for (int round = 0, transfers = 0; transfers < 10; round++) {
        CHECK(round < 100);
        transfers += replicas_transfer_leader_at(c, key, &prng);
        for (uint64_t end = sim_cluster_now(c) + 500 * MS; sim_cluster_now(c) < end;)
            check_regions(c);
    }
    sim_cluster_free(c);
}

TEST(region_check_accepts_an_election_that_the_pd_leader_has_not_ordered)
{
    check_during_elections(bytes_from("\0\0\0\1z", 5));
}

TEST(region_check_accepts_the_election_of_a_pd_leader)
{
    check_during_elections(bytes_from("\0\0\0\0", 4));
}

/* Each check begins on a new PD leader, which waits for reports, and hands over meanwhile. */
TEST(region_check_follows_the_pd_leader_while_it_waits)
{
    struct sim_cluster *c = start_cluster();
    struct prng prng;
    unsigned leader;
    prng_seed(&prng, 1);
    CHECK(replicas_split_at(c, bytes_from("\0\0\0\1a", 5)));
    sim_world_set_distance(sim_cluster_base_world(c), 0, 0, (struct sim_distance){ 60 * MS, 0 });
    sim_cluster_run(c, 10 * SECOND);
    for (int round = 0; round < 10; round++) {
        while (!replicas_find_system_leader(c, &leader) ||
               !pd_is_leader(node_pd(sim_cluster_node(c, leader))))
            sim_cluster_run(c, MS);
        struct sim_command *check = sim_command_start(c, leader, "region.check", NULL);
        (void)replicas_transfer_system_leader(c, leader, &prng);
        do
            sim_cluster_run(c, 100 * MS);
        while (!sim_command_has_ended(check));
        CHECK_STR(check->error, "");
        sim_command_free(check);
    }
    sim_cluster_free(c);
}

/* People stop the next node when the check has passed, so an election must not excuse a replica. */
TEST(region_check_fails_after_a_leader_has_crashed)
{
    struct sim_cluster *c = start_cluster();
    unsigned leader;
    CHECK(replicas_find_system_leader(c, &leader));
    sim_cluster_keep_down(c, leader);
    sim_cluster_crash(c, leader, SIM_CRASH_KILL, SECOND);
    while (!replicas_find_system_leader(c, &leader))
        sim_cluster_run(c, 5 * MS);
    for (int round = 0; round < 2; round++) {
        uint64_t began = sim_cluster_now(c);
        struct sim_command *check = sim_command_start(c, leader, "region.check", NULL);
        while (!sim_command_has_ended(check))
            sim_cluster_run(c, 5 * MS);
        CHECK(!value_get_bool(check->result, "ok", true));
        /* by the second round the store has been silent for long */
        CHECK(round == 0 || sim_cluster_now(c) - began < 100 * MS);
        sim_command_free(check);
    }
    sim_cluster_free(c);
}

TEST_MAIN()
