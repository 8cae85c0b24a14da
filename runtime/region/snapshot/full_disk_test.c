/* Tests snapshots for which the disk has no room. */
#include "testing/fixture_change.inc"

#include "file.h"
#include "storage/disk_account.h"

/* A power failure has lost the rows of a snapshot, and the disk has no space to write them again. The store must still
 * serve its other region. */
TEST(snapshot_on_a_full_disk_delays_only_its_region)
{
    struct cluster *c = cluster_of(237, /* stores */ 3, /* behind_max */ 20);
    uint64_t available, total;
    struct err e = { 0 };
    put_many(leader(c), 50);
    split_at(c, 1, "k5", 20);
    settle(c, 20, STORES_1_TO_3);
    struct machine *f = follower(c, 1);
    write_and_flush(c, 20, "k7", NULL);
    f->isolated = true;
    put_big(c, leader(c), 300 << 10);
    write_until_behind(c, f, 1, "k1");
    f->isolated = false;
    while (region_stats(f->regions)->snapshots_received == 0)
        run_for(c, MS);
    machine_crash(f, SIM_CRASH_LOSE);
    machine_boot(f);
    CHECK_OK(env_disk_free(f->env, "/store", &available, &total, &e), e);
    sim_disk_set_capacity(f->disk, total - available + (200 << 10)); /* less than the big row */
    machine_open(f);
    run_for(c, 3 * SECOND);
    /* region 1 waits for space, while region 20 serves */
    CHECK_EQ(info_of(f, 1).id, 0);
    hand_over(c, 20, f);
    CHECK_EQ(put_now(c, f, "k7", "new"), ERR_OK);
    CHECK_STR(get_now(c, f, "k7"), "new");
    sim_disk_set_capacity(f->disk, 0); /* the default: plenty of space */
    /* compactions claim all of it, and would do so for as long as the snapshot's file is there */
    for (unsigned ms = 0; info_of(f, 1).id == 0; ms++) {
        CHECK(ms < 10000);
        storage_account(f->store)->compactions = UINT64_C(1) << 50;
        run_for(c, MS);
    }
    settle(c, 1, STORES_1_TO_3);
    compare(c, 1);
    compare(c, 20);
    cluster_free(c);
}

/* The other stores have deleted most keys, while this one was away with a full disk. */
TEST(snapshot_without_room_replaces_the_outdated_replica_first)
{
    for (int crashes = 0; crashes < 2; crashes++) {
        struct cluster *c = cluster_of(237, /* stores */ 3, /* behind_max */ 20);
        struct machine *f = follower(c, 1);
        uint64_t available, total;
        put_many(leader(c), 50);
        settle(c, 1, STORES_1_TO_3);
        f->isolated = true;
        put_big(c, leader(c), 300 << 10);
        write_until_behind(c, f, 1, "k1");
        CHECK_EQ(env_disk_free(f->env, "/store", &available, &total, NULL), ERR_OK);
        sim_disk_set_capacity(f->disk, total - available + (200 << 10));
        f->isolated = false;
        for (unsigned seconds = 0; info_of(f, 1).id != 0; seconds++) {
            CHECK(seconds < 120);
            run_for(c, SECOND);
        }
        if (crashes) {
            machine_crash(f, SIM_CRASH_LOSE);
            machine_boot(f);
            sim_disk_set_capacity(f->disk, 0);
            machine_open(f);
            CHECK_EQ(info_of(f, 1).id, 0);
        }
        sim_disk_set_capacity(f->disk, 0);
        run_for(c, 30 * SECOND);
        settle(c, 1, STORES_1_TO_3);
        compare(c, 1);
        cluster_free(c);
    }
}

/* A store that waited with the file for more room would neither vote, nor take the smaller snapshot after a delete. */
TEST(snapshot_is_fetched_only_with_room_for_its_file_and_its_rows)
{
    struct cluster *c = cluster_of(237, /* stores */ 3, /* behind_max */ 20);
    struct machine *f = follower(c, 1);
    uint64_t available, total;
    put_many(leader(c), 50);
    settle(c, 1, STORES_1_TO_3);
    f->isolated = true;
    put_big(c, leader(c), 300 << 10);
    write_until_behind(c, f, 1, "k1");
    CHECK_EQ(env_disk_free(f->env, "/store", &available, &total, NULL), ERR_OK);
    sim_disk_set_capacity(f->disk, total - available + (500 << 10));
    f->isolated = false;
    run_for(c, 60 * SECOND);
    CHECK_EQ(region_stats(f->regions)->snapshots_received, 0);
    put_big(c, leader(c), 1);
    run_for(c, 30 * SECOND);
    settle(c, 1, STORES_1_TO_3);
    compare(c, 1);
    cluster_free(c);
}

/* The follower has no room for the next value in the log, and the delete that would free its disk comes after that. */
TEST(snapshot_brings_a_full_follower_the_deletes_that_it_cannot_reach)
{
    struct cluster *c = cluster_new(239);
    struct machine *m = leader(c), *f = follower(c, 1);
    uint64_t available, total;
    put_big(c, m, 300 << 10);
    write_and_flush(c, 1, "k1", NULL);
    run_for(c, 30 * SECOND);
    CHECK_EQ(env_disk_free(f->env, "/store", &available, &total, NULL), ERR_OK);
    f->regions->config.disk_reserve_percent = 10;
    sim_disk_set_capacity(f->disk, total - available + (100 << 10));
    run_for(c, 3 * SECOND);
    put_big(c, m, 310 << 10);
    write_and_flush(c, 1, "k1", f);
    run_for(c, 60 * SECOND);
    CHECK(info_of(f, 1).last < info_of(m, 1).last);
    CHECK_EQ(region_stats(m->regions)->snapshots_sent, 0); /* none would help */
    put_big(c, m, 1);
    write_and_flush(c, 1, "k1", f);
    run_for(c, 60 * SECOND);
    settle(c, 1, STORES_1_TO_3);
    compare(c, 1);
    cluster_free(c);
}

/* The leader of a hibernating region got its rows by a snapshot. A power failure loses these rows, and the disk has no
 * space to write them again. The store restarts so quickly that the other stores do not wake the regions that it led.
 * The region must get another leader all the same. */
TEST(snapshot_that_a_leader_cannot_write_again_does_not_stop_its_region)
{
    struct cluster *c = cluster_of(238, /* stores */ 3, /* behind_max */ 20);
    uint64_t available, total;
    struct err e = { 0 };
    put_many(leader(c), 50);
    split_at(c, 1, "k5", 20);
    settle(c, 20, STORES_1_TO_3);
    struct machine *f = follower(c, 1);
    f->isolated = true;
    put_big(c, leader(c), 300 << 10);
    write_until_behind(c, f, 1, "k1");
    f->isolated = false;
    while (region_stats(f->regions)->snapshots_received == 0)
        run_for(c, MS);
    hand_over(c, 1, f);
    run_for(c, 30 * SECOND);
    CHECK(info_of(f, 1).asleep);
    machine_crash(f, SIM_CRASH_LOSE);
    machine_boot(f);
    CHECK_OK(env_disk_free(f->env, "/store", &available, &total, &e), e);
    sim_disk_set_capacity(f->disk, total - available + (200 << 10)); /* less than the big row */
    machine_open(f);
    /* the restart has closed the connections of the other stores to `f` */
    for (unsigned i = 0; i < MEMBERS; i++)
        if (&c->machines[i] != f)
            region_store_unreachable(c->machines[i].regions, f->id);
    run_for(c, 30 * SECOND);
    CHECK_EQ(info_of(f, 1).id, 0);
    CHECK_EQ(put_now(c, leader(c), "k1", "new"), ERR_OK);
    sim_disk_set_capacity(f->disk, 0); /* the default: plenty of space */
    settle(c, 1, STORES_1_TO_3);
    compare(c, 1);
    cluster_free(c);
}

/* Otherwise the last part would sync them all at once, and the log might have to wait for that. */
TEST(large_parts_that_get_no_data_file_are_synced_one_by_one)
{
    /* one row, as in storage/chunk.h: its family, and the lengths of key and value as varints */
    static const uint8_t part[5 + 1 + (512 << 10)] = { ENGINE_SESSIONS, 1, 0x80, 0x80, 0x20 };
    struct cluster *c = cluster_of(237, /* stores */ 3, /* behind_max */ 20);
    struct machine *m = leader(c);
    struct region_snapshot_file file;
    region_snapshot_file_init(&file, m->env, "/store", /* region */ 9, /* snapshot_id */ 1);
    CHECK_EQ(region_snapshot_file_append(&file, m->store, &(struct storage_range){ .region = 9 },
                                         bytes_from(part, sizeof part), /* last */ false, NULL),
             ERR_OK);
    CHECK(file.size > sizeof part && sim_disk_unsynced_bytes(m->disk) < sizeof part);
    region_snapshot_file_free(&file);
    cluster_free(c);
}

TEST_MAIN()
