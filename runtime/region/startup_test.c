/* Everything that a crash takes from the engine is restored before the store serves: no region, and no half of one, is
 * lost by a restart. */
#include "testing/fixture_change.inc"
#include "admin/merge.h"

/* Store B gets a snapshot of the left half from after a split, and does not have the right half yet. Store A is killed
 * before the split is durable in its engine. The other stores have deleted the log entries of the left half that A
 * lacks. So A must restore the right half from its own log, or acknowledged writes would lose their majority. */
TEST(recover_crash_loses_no_half_of_a_split)
{
    for (uint64_t seed = 1600; seed < 1603; seed++) {
        struct cluster *c = cluster_of(seed, MEMBERS, /* behind_max */ 10);
        struct machine *a = leader(c), *b = follower(c, 1);
        run_for(c, 3 * SECOND);
        b->isolated = true;
        write_and_flush(c, 1, "k1", b);
        split_at(c, 1, "k5", 20);
        for (int i = 0; i < 3; i++)
            CHECK_EQ(put_now(c, leader_of(c, 20), "k7", "answered"), ERR_OK);
        b->isolated = false;
        for (int i = 0; i < 50 && info_of(b, 1).version != info_of(a, 1).version; i++)
            run_for(c, 20 * MS);
        /* B has the left half from after the split, but not the right half */
        CHECK(info_of(b, 1).version == info_of(a, 1).version && info_of(b, 20).id == 0);
        machine_crash(a, SIM_CRASH_KILL);
        write_and_flush(c, 1, "k1", a);
        machine_boot(a);
        machine_open(a);
        CHECK_EQ(info_of(a, 20).id, 20);
        CHECK_STR(get_now(c, leader_of(c, 20), "k7"), "answered");
        settle(c, 20, STORES_1_TO_3);
        compare(c, 20);
        cluster_free(c);
    }
}

/* After a split, a store is isolated, and its peer is removed from the left half. Then a crash undoes the split on this
 * store, which learns of the removal only after its restart. The restart must restore the right half, whose peer was
 * not removed. */
TEST(recover_right_half_exists_although_the_whole_region_was_removed)
{
    struct cluster *c = cluster_new(808);
    struct machine *m = leader(c), *f = follower(c, 1);
    struct err e = { 0 };
    put_many(m, 10);
    run_for(c, SECOND);
    CHECK_OK(storage_flush(f->store, &e), e);
    split_at(c, 1, "k5", 20);
    run_for(c, SECOND);
    CHECK_EQ(put_now(c, leader_of(c, 20), "k7", "v"), ERR_OK);
    run_for(c, 100 * MS);
    CHECK_EQ(info_of(f, 20).id, 20);
    f->isolated = true;
    remove_peer(c, 1, f->id);
    restart(f, SIM_CRASH_LOSE);
    CHECK_EQ(info_of(f, 20).id, 20);
    f->isolated = false;
    settle(c, 1, STORES_1_TO_3 & ~bit(f));
    settle(c, 20, STORES_1_TO_3);
    compare(c, 20);
    cluster_free(c);
}

/* A store is killed after a split, and both halves continue without it. When it starts, no leader's log reaches back to
 * the split, so the store must restore the right half from its own log. */
TEST(recover_right_half_exists_before_a_snapshot_is_offered)
{
    for (uint64_t seed = 1500; seed < 1503; seed++) {
        struct cluster *c = cluster_of(seed, MEMBERS, /* behind_max */ 10);
        put_many(leader(c), 10);
        run_for(c, 3 * SECOND);
        split_at(c, 1, "k5", 20);
        run_for(c, 500 * MS);
        struct machine *m = leader_of(c, 1), *late = follower(c, 1),
                       *other = third_member(c, m, late);
        for (int i = 0; i < 3; i++)
            CHECK_EQ(put_now(c, leader_of(c, 20), "k7", "v"), ERR_OK);
        run_for(c, 200 * MS);
        raft_index last = info_of(late, 20).last;
        machine_crash(late, SIM_CRASH_KILL);
        write_and_flush(c, 20, "k7", late);
        hand_over(c, 1, other); /* a new leader does not know which entries `late` has */
        write_and_flush(c, 1, "k1", late);
        run_for(c, 30 * SECOND);
        machine_boot(late);
        machine_open(late);
        CHECK_EQ(info_of(late, 1).version, 2);
        CHECK_EQ(info_of(late, 20).last, last);
        settle(c, 1, STORES_1_TO_3);
        settle(c, 20, STORES_1_TO_3);
        compare(c, 1);
        compare(c, 20);
        cluster_free(c);
    }
}

/* The store stops while one lane applies a split and another one writes a snapshot. The stop must not begin further
 * steps of these changes, and the next start must complete them. */
TEST(recover_store_starts_after_a_stop_during_changes)
{
    unsigned seeds_with_both = 0;
    for (uint64_t seed = 2000; seed < 2003; seed++) {
        struct cluster *c = cluster_of(seed, MEMBERS, /* behind_max */ 10);
        put_many(leader(c), 10);
        split_at(c, 1, "k5", 20);
        run_for(c, 3 * SECOND);
        struct machine *late = follower(c, 1);
        /* `late` misses a split of region 1, and needs a snapshot of region 20 */
        late->isolated = true;
        split_at(c, 1, "k3", 30);
        write_and_flush(c, 20, "k7", late);
        late->regions->config.apply_inline_bytes = 0;
        sim_world_set_lane_time(late->world, ENV_LANE_APPLY, 5 * SECOND, 5 * SECOND);
        sim_world_set_lane_time(late->world, ENV_LANE_BULK, SECOND, SECOND);
        late->isolated = false;
        bool both_in_progress = false;
        for (int i = 0; i < 2000 && !both_in_progress; i++) {
            run_for(c, 10 * MS);
            both_in_progress = late->regions->applier.batch.admin.kind == REGION_ADMIN_SPLIT &&
                               !list_empty(&late->regions->snapshots.installs);
        }
        seeds_with_both += both_in_progress;
        region_store_stop(late->regions, /* clean */ true);
        region_store_close(late->regions);
        storage_close(late->store);
        sim_world_set_lane_time(late->world, ENV_LANE_APPLY, 0, 0);
        sim_world_set_lane_time(late->world, ENV_LANE_BULK, 0, 0);
        machine_open(late);
        for (uint64_t id = 20; id <= 30; id += 10) { /* regions 20 and 30 */
            settle(c, id, STORES_1_TO_3);
            compare(c, id);
        }
        cluster_free(c);
    }
    CHECK(seeds_with_both > 0);
}

/* A start has to read a split from an older segment of the log, but no file descriptor is free. The start must fail
 * without a change to the store, and succeed when it is repeated. */
TEST(recover_shortage_while_the_log_is_read_is_not_treated_as_damage)
{
    struct cluster *c = cluster_of(2250, MEMBERS, /* behind_max */ 10);
    struct machine *late = follower(c, 1);
    struct err e = { 0 };
    put_many(leader(c), 10);
    late->segment_bytes = 64 << 10;
    restart(late, SIM_CRASH_KILL);
    /* fills the large segment from before the restart, so that the next ones are small */
    for (int i = 0; i < 4; i++)
        put_big(c, leader(c), 300 << 10);
    CHECK_EQ(put_now(c, leader(c), "big", "v"), ERR_OK);
    settle(c, 1, STORES_1_TO_3);
    late->isolated = true;
    write_and_flush(c, 1, "k1", late);
    late->isolated = false;
    /* `late` gets region 1 by a snapshot. A store that starts keeps no log entries of such a region in memory. So the
     * start below must read the split from the files of the log. */
    settle(c, 1, STORES_1_TO_3);
    CHECK_EQ(region_stats(late->regions)->snapshots_received, 1);
    split_at(c, 1, "k5", 20);
    settle(c, 20, STORES_1_TO_3);
    /* each write fills at least one block of the log, so the split is in an older segment */
    for (int i = 0; i < 30; i++)
        CHECK_EQ(put_now(c, leader(c), "k1", "v"), ERR_OK);
    settle(c, 1, STORES_1_TO_3);
    /* the first start fails, the second one applies the split again */
    machine_crash(late, SIM_CRASH_LOSE);
    machine_boot(late);
    machine_open_store(late);
    sim_disk_plan_fault(late->disk, SIM_FAULT_DESCRIPTOR, "/wal/", /* nth */ 1);
    CHECK_EQ(machine_open_regions(late, &e), ERR_RESOURCE_EXHAUSTED);
    CHECK_EQ(sim_disk_fault_count(late->disk, SIM_FAULT_DESCRIPTOR), 1);
    machine_open(late);
    CHECK_EQ(info_of(late, 1).version, 2);
    CHECK_EQ(info_of(late, 20).id, 20);
    settle(c, 1, STORES_1_TO_3);
    compare(c, 1);
    compare(c, 20);
    cluster_free(c);
}

/* A copy of the record SNAPSHOT of region 20, as the first release writes it: `files` lacks the size of the file. */
struct old_record {
    raft_index index;
    raft_term term;
    struct buf conf;
    uint8_t files[16];
};

/* Callback of storage_each_region(): fills the old_record at `user`. */
static err_t copy_record(void *user, const struct storage_region_state *state, struct err *e)
{
    (void)e;
    struct old_record *ret = user;
    if (state->region != 20)
        return ERR_OK;
    CHECK(state->snap != NULL);
    ret->index = state->snap->index;
    ret->term = state->snap->term;
    memcpy(ret->files, state->snap->files.data, sizeof ret->files);
    return buf_append(&ret->conf, state->snap->conf);
}

/* Makes the store look as if the first release had accepted its snapshot of region 20. The store must be closed. */
static void log_snapshot_as_first_release(struct machine *m)
{
    struct old_record old = { 0 };
    struct err e = { 0 };
    machine_open_store(m);
    CHECK_OK(storage_each_region(m->store, copy_record, &old, &e), e);
    struct storage_records *records = storage_records_new(m->store);
    CHECK_EQ(storage_records_snapshot(records, 20, old.index, old.term, /* keeps_log */ true,
                                      buf_bytes(&old.conf),
                                      bytes_from(old.files, sizeof old.files)),
             ERR_OK);
    CHECK_OK(storage_sync(m->store, records, &e), e);
    storage_records_free(records);
    storage_close(m->store);
    buf_free(&old.conf);
}

/* Store `f` has got region 30 by a snapshot. Region 1 merges with region 30, and then splits off region 20, of which
 * `f` gets a snapshot too. A crash undoes all of this on `f`, and the next start has no descriptor to open the snapshot
 * of region 30. So region 1 can apply neither the merge nor the split, and still has the keys of region 20. The last
 * entry of region 1's log is another split, which was never committed. The start must not commit it in the belief that
 * it frees these keys. */
TEST(recover_commits_no_entry_for_a_snapshot_that_waits)
{
    static const uint64_t peers[] = { 401, 402, 403 };
    struct cluster *c = cluster_of(2260, MEMBERS, /* behind_max */ 10);
    struct machine *m = leader(c), *f = follower(c, 1), *g = third_member(c, m, f);
    uint64_t peer = 200 + f->id - 1; /* id of f's peer in region 20, as split_at() chooses it */
    struct err e = { 0 };
    put_many(m, 10);
    split_at(c, 1, "k7", 30);
    settle(c, 30, STORES_1_TO_3);
    f->isolated = true;
    write_until_behind(c, f, 30, "k8");
    f->isolated = false;
    while (region_stats(f->regions)->snapshots_received == 0)
        run_for(c, MS);
    settle(c, 30, STORES_1_TO_3);
    f->regions->flush.running = true; /* no flush can begin, so the crash undoes all that follows */
    merge(c, 1, 30);
    for (int i = 0; i < WAIT_STEPS && info_of(f, 30).id != 0; i++)
        run_for(c, 10 * MS);
    /* with this tombstone, the split creates no replica of region 20 on `f`, which therefore needs a snapshot */
    region_tombstone_add(f->regions, 20, (struct region_tombstone){ .peer = peer });
    split_at(c, 1, "k5", 20);
    remove_peer(c, 20, peer);
    change_one(c, 20, RAFT_CC_LEARNER, /* peer */ 300, f->id);
    settle(c, 20, STORES_1_TO_3);
    hand_over(c, 1, m);
    settle(c, 1, STORES_1_TO_3);

    /* only `f` gets the next entry */
    sim_world_stall_lane(m->world, ENV_LANE_LOG, 60 * SECOND);
    run_for(c, 2 * SECOND); /* the lane's periodic job hangs now, and later jobs wait for it */
    c->lost[m->id][g->id] = true;
    struct region_info info = info_of(m, 1);
    CHECK_OK(region_split(m->regions, 1, epoch_of(&info), encoded("k3"), 40, peers, 3, &e), e);
    env_timer_start(m->env, &m->kick, 0);
    for (int i = 0; i < 1000 && info_of(f, 1).last == info.last; i++)
        run_for(c, MS);
    run_for(c, 20 * MS);
    CHECK_EQ(info_of(f, 1).last, info.last + 1);
    machine_crash(f, SIM_CRASH_LOSE);
    restart(m, SIM_CRASH_LOSE);
    c->lost[m->id][g->id] = false;
    for (int i = 0; i < 3; i++)
        CHECK_EQ(put_now(c, leader(c), "k1", "v"), ERR_OK);

    /* `f` starts without region 30, and must not commit its last entry */
    machine_boot(f);
    log_snapshot_as_first_release(f);
    sim_disk_plan_fault(f->disk, SIM_FAULT_DESCRIPTOR, "/snap/", /* nth */ 1);
    machine_open(f);
    CHECK_EQ(sim_disk_fault_count(f->disk, SIM_FAULT_DESCRIPTOR), 1);
    CHECK_EQ(info_of(f, 30).id, 0);
    CHECK(info_of(f, 1).committed <= info.last);
    /* while the snapshot of region 20 waits, not even one from after a recovery may set its log back */
    CHECK(region_uninit_needs_later_snapshot(f->regions, 20, /* index */ 1, UINT64_C(1) << 32));
    for (uint64_t id = 1; id <= 20; id += 19) { /* regions 1 and 20 */
        settle(c, id, STORES_1_TO_3);
        compare(c, id);
    }
    cluster_free(c);
}

/* Store `f` has a snapshot of region 1, and after it a split that is never committed. A start cannot read the file, so
 * the region's keys become free. Region 1 is split at another key, and `f` gets a snapshot of the right half. The next
 * start can read both files. It must not commit the first split in the belief that it frees the keys of that half. */
TEST(recover_commits_no_entry_for_a_snapshot_that_came_while_the_keys_were_free)
{
    static const uint64_t peers[] = { 401, 402, 403, 404 };
    struct cluster *c = cluster_of(2261, /* stores */ 4, /* behind_max */ 10);
    struct machine *m = leader(c), *f = machine(c, 4), *g = follower(c, 1),
                   *h = third_member(c, m, g);
    struct err e = { 0 };
    put_many(m, 10);
    f->regions->flush.running =
        true; /* no flush can begin, so each start needs the snapshot's file */
    change_one(c, 1, RAFT_CC_LEARNER, /* peer */ 44, f->id);
    settle(c, 1, STORES_1_TO_3 | bit(f));

    /* only `f` gets the next entry */
    c->lost[m->id][g->id] = c->lost[m->id][h->id] = true;
    struct region_info info = info_of(m, 1);
    CHECK_OK(region_split(m->regions, 1, epoch_of(&info), encoded("k3"), 40, peers, 4, &e), e);
    env_timer_start(m->env, &m->kick, 0);
    run_for(c, 100 * MS);
    CHECK_EQ(info_of(f, 1).last, info.last + 1);
    machine_crash(f, SIM_CRASH_LOSE);
    machine_crash(m, SIM_CRASH_LOSE);
    run_for(c, 5 * SECOND);

    /* `h` leads region 1, and cannot reach `f`; `g` leads the right half */
    hand_over(c, 1, h);
    split_at(c, 1, "k5", 20);
    hand_over(c, 20, g);
    c->lost[h->id][f->id] = true;
    machine_boot(f);
    for (uint64_t nth = 1; nth <= 30; nth++) /* until `f` gives the file up */
        sim_disk_plan_fault(f->disk, SIM_FAULT_READ, "/snap/", nth);
    machine_open(f);
    f->regions->flush.running = true;
    run_for(c, 31 * SECOND);
    CHECK_EQ(info_of(f, 1).id, 0);
    for (int i = 0; i < WAIT_STEPS && info_of(f, 20).id == 0; i++)
        run_for(c, 10 * MS);
    CHECK_EQ(info_of(f, 20).id, 20);

    restart(f, SIM_CRASH_LOSE);
    CHECK_EQ(info_of(f, 40).id, 0);
    CHECK(info_of(f, 1).committed <= info.last);
    memset(c->lost, 0, sizeof c->lost);
    machine_boot(m);
    machine_open(m);
    for (uint64_t id = 1; id <= 20; id += 19) { /* regions 1 and 20 */
        settle(c, id, STORES_1_TO_3 | bit(f));
        compare(c, id);
    }
    cluster_free(c);
}

/* A leader of the first release could acknowledge a write after the fence of a merge. A store that crashes has the
 * write and the merge in its log, but the commit index of the merge only. */
TEST(recover_applies_a_write_after_the_fence_before_the_merge)
{
    struct cluster *c = cluster_of(2262, /* stores */ 3, /* behind_max */ 0);
    split_at(c, 1, "k5", 20);
    struct machine *m = leader_of(c, 1), *f = follower(c, 1);
    f->regions->flush.running = true; /* no flush can begin, so the crash undoes the merge */
    merge_start(c, 1, 20);
    struct region *right = region_find(m->regions, 20);
    for (int i = 0; i < WAIT_STEPS && right->meta.fence.by == 0; i++)
        run_for(c, MS);
    right->meta.fence.by = 0;
    CHECK_EQ(put_now(c, m, "k7", "acknowledged"), ERR_OK);
    right->meta.fence.by = 1;
    for (int i = 0; i < WAIT_STEPS && info_of(f, 20).id != 0; i++)
        run_for(c, 10 * MS);
    CHECK_EQ(info_of(f, 20).id, 0);
    restart(f, SIM_CRASH_LOSE);
    settle(c, 1, STORES_1_TO_3);
    hand_over(c, 1, f);
    CHECK_STR(get_now(c, f, "k7"), "acknowledged");
    cluster_free(c);
}

/* The same write, but the store crashes before it learns that the merge is committed. So it applies the merge after its
 * start, when the right region has no leader any more. */
TEST(recover_applies_a_write_after_the_fence_before_a_later_merge)
{
    struct cluster *c = cluster_of(2262, /* stores */ 3, /* behind_max */ 0);
    split_at(c, 1, "k5", 20);
    struct machine *m = leader_of(c, 1), *f = follower(c, 1);
    merge_start(c, 1, 20);
    struct region *right = region_find(m->regions, 20);
    for (int i = 0; i < WAIT_STEPS && right->meta.fence.by == 0; i++)
        run_for(c, MS);
    right->meta.fence.by = 0;
    CHECK_EQ(put_now(c, m, "k7", "acknowledged"), ERR_OK);
    right->meta.fence.by = 1;
    struct region *left = region_find(f->regions, 1);
    raft_index before = raft_last(left->raft);
    for (int i = 0; i < 100 * WAIT_STEPS && raft_last(left->raft) == before; i++)
        run_for(c, MS / 10);
    CHECK(raft_last(region_find(f->regions, 20)->raft) == raft_last(right->raft));
    machine_crash(f, SIM_CRASH_LOSE);
    run_for(c, 3 * SECOND);
    CHECK_EQ(info_of(m, 20).id, 0);
    machine_boot(f);
    machine_open(f);
    settle(c, 1, STORES_1_TO_3);
    hand_over(c, 1, f);
    CHECK_STR(get_now(c, f, "k7"), "acknowledged");
    cluster_free(c);
}

/* Before a merge, a store looks for such writes in its log. A read of the log finds nothing if another thread moves the
 * entries meanwhile. The store must try again later, and not fail. The simulator runs no two threads at once, so here
 * the entry is missing because it is not written yet. */
TEST(recover_entry_that_is_missing_for_a_moment_does_not_stop_the_store)
{
    struct cluster *c = cluster_new(2263);
    struct machine *f = follower(c, 1);
    struct region *r = region_find(f->regions, 1);
    put_many(leader(c), 1);
    settle(c, 1, STORES_1_TO_3);
    struct region_merge merge = { .index = r->applied, .term = r->hs.term };
    f->regions->log_writer.syncing = true; /* so that no write of the log begins */
    CHECK_EQ(put_now(c, leader(c), "k", "v"), ERR_OK);
    run_for(c, 10 * MS);
    struct region_entries in_memory = r->log.entries;
    r->log.entries = (struct region_entries){ 0 };
    CHECK_EQ(region_last_write_before_merge(r, &merge), UINT64_MAX);
    r->log.entries = in_memory;
    f->regions->log_writer.syncing = false;
    CHECK(!region_stats(f->regions)->store_failed);
    cluster_free(c);
}

TEST_MAIN()
