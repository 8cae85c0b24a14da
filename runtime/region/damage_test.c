/* Damaged replicas step aside, and are healed (damage.h). Storms have the cases in which events overlap. */
#include "damage.h"

#include "testing/fixture_change.inc"

#define KEY(text) bytes_from("\0\0\0\1" text, 3 + sizeof text)
static const char value[] = "0123456789012345678901234567890";

/* Region 1 has the keys k0 to k4, and region 20 has k5 to k9. */
static struct cluster *two_regions(uint64_t seed, uint64_t behind_max)
{
    struct cluster *c = cluster_of(seed, MEMBERS, behind_max);
    put_many(leader(c), 10);
    split_at(c, 1, "k5", 20);
    settle(c, 20, STORES_1_TO_3);
    return c;
}

/* Lets the store meet a bad block, and restarts it as a node does. */
static void damage(struct machine *m, struct bytes start, struct bytes end)
{
    CHECK_EQ(storage_flush(m->store, NULL), ERR_OK);
    CHECK_EQ(engine_mem_damage(storage_engine(m->store), ENGINE_DEFAULT, start, end, NULL), ERR_OK);
    CHECK(engine_mem_compact(storage_engine(m->store)));
    (void)!storage_maintain(m->store, NULL);
    restart(m, SIM_CRASH_KILL);
    CHECK_EQ(region_stats(m->regions)->damaged, 1);
}

static void check_healed(struct cluster *c)
{
    run_for(c, 40 * SECOND);
    for (struct machine *m = c->machines; m < c->machines + c->count; m++)
        CHECK(!storage_has_holes(m->store) && region_stats(m->regions)->damaged == 0);
    settle(c, 20, STORES_1_TO_3);
    compare(c, 20);
}

TEST(only_the_damaged_region_is_copied)
{
    struct cluster *c = two_regions(601, /* behind_max */ 0);
    struct machine *m = leader_of(c, 20);
    damage(m, KEY("k7"), KEY("k7\1"));
    CHECK_STR(get_in(c, m, "k9", (struct region_context){ .stale_ms = 60000 }), "?");
    check_healed(c);
    CHECK_EQ(region_stats(m->regions)->snapshots_received, 1);
    hand_over(c, 20, m);
    CHECK_STR(get_now(c, m, "k7"), value);
    cluster_free(c);
}

TEST(two_damaged_replicas_keep_the_log_for_the_whole_one)
{
    struct cluster *c = two_regions(602, /* behind_max */ 2);
    struct machine *first = leader_of(c, 20), *second = follower(c, 20),
                   *whole = third_member(c, first, second);
    whole->isolated = true;
    CHECK_EQ(put_now(c, first, "k7", "new"), ERR_OK);
    damage(first, KEY("k7"), KEY("k7\1"));
    damage(second, KEY("k6"), KEY("k8"));
    run_for(c, 150 * SECOND); /* then they serve the keys that are left */
    write_and_flush(c, 20, "k9", whole);
    CHECK_STR(get_now(c, leader_of(c, 20), "k7"), "?");
    CHECK_STR(get_now(c, leader_of(c, 20), "k5"), value);
    whole->isolated = false;
    check_healed(c);
    CHECK_STR(get_now(c, leader_of(c, 20), "k7"), "new");
    cluster_free(c);
}

TEST(without_a_whole_replica_nothing_is_discarded_until_the_loss_is_accepted)
{
    struct cluster *c = two_regions(603, /* behind_max */ 0);
    for (struct machine *m = c->machines; m < c->machines + c->count; m++)
        damage(m, KEY("k7"), KEY("k7\1"));
    run_for(c, 30 * SECOND);
    struct machine *m = leader_of(c, 20);
    CHECK_EQ(put_now(c, m, "k7", "new"), ERR_DATA_LOSS);
    CHECK_EQ(put_now(c, m, "k8", "new"), ERR_OK);
    CHECK_STR(get_now(c, m, "k7"), "?");
    CHECK_STR(get_now(c, m, "k8"), "new");
    CHECK_EQ(region_stats(m->regions)->snapshots_sent, 0);
    m->regions->config.accept_loss = true;
    check_healed(c);
    CHECK_STR(get_now(c, leader_of(c, 20), "k7"), "");
    cluster_free(c);
}

/* A snapshot of the left half would replace all the rows that the whole store has from before the split. */
TEST(the_log_of_a_split_is_kept_for_the_whole_replica)
{
    struct cluster *c = cluster_of(606, MEMBERS, /* behind_max */ 8);
    put_many(leader(c), 10);
    struct machine *first = leader(c), *second = follower(c, 1),
                   *whole = third_member(c, first, second);
    run_for(c, SECOND);
    whole->isolated = true;
    split_at(c, 1, "k5", 20);
    run_for(c, 5 * SECOND);
    damage(first, KEY("k7"), KEY("k7\1"));
    damage(second, KEY("k7"), KEY("k7\1"));
    run_for(c, 5 * SECOND);
    write_and_flush(c, 1, "k1", whole);
    whole->isolated = false;
    check_healed(c);
    CHECK_STR(get_now(c, leader_of(c, 20), "k7"), value);
    cluster_free(c);
}

TEST(the_replica_that_has_lost_least_is_the_last_resort)
{
    for (unsigned least = 0; least < MEMBERS; least++) {
        struct cluster *c = two_regions(607, /* behind_max */ 0);
        for (unsigned i = 0; i < MEMBERS; i++) {
            damage(&c->machines[i], i == least ? KEY("k7") : KEY("k6"), KEY("k7\1"));
            c->machines[i].regions->config.accept_loss = i != least;
        }
        run_for(c, 30 * SECOND);
        CHECK(leader_of(c, 20) == &c->machines[least]);
        CHECK_STR(get_now(c, leader_of(c, 20), "k6"), value);
        cluster_free(c);
    }
}

TEST(no_loss_is_accepted_beside_a_whole_replica)
{
    struct cluster *c = two_regions(604, /* behind_max */ 0);
    struct machine *first = leader_of(c, 20), *second = follower(c, 20);
    damage(first, KEY("k7"), KEY("k7\1"));
    damage(second, KEY("k7"), KEY("k7\1"));
    first->regions->config.accept_loss = second->regions->config.accept_loss = true;
    check_healed(c);
    CHECK_STR(get_now(c, leader_of(c, 20), "k7"), value);
    cluster_free(c);
}

TEST(a_store_without_its_engine_is_filled_again)
{
    struct cluster *c = two_regions(605, /* behind_max */ 0);
    struct machine *m = leader_of(c, 20);
    write_and_flush(c, 20, "k7", /* away */ NULL);
    machine_crash(m, SIM_CRASH_KILL);
    CHECK_EQ(sim_disk_truncate_file(m->disk, "/store/db/CURRENT", 3), ERR_OK);
    machine_boot(m);
    machine_open(m);
    CHECK_EQ(region_stats(m->regions)->damaged, 2);
    check_healed(c);
    compare(c, 1);
    cluster_free(c);
}

TEST_MAIN()
