/* Merges while regions also change in other ways, and while stores miss the merge: no region may stay fenced for ever,
 * and no write may be lost. */
#include "merge.h"

#include "testing/fixture_change.inc"
#include "lost_majority.h"

/* Fences region `right` for a merge into region `left`, without the checks of region_merge(): as if the left region had
 * changed just after them. Store `m` leads the right region. */
static void propose_fence(struct machine *m, uint64_t left, uint64_t right)
{
    struct region *r = region_find(m->regions, right);
    struct region_fence_command f = { REGION_FENCE_UP, r->meta.conf_ver, r->meta.version, left };
    struct buf body = { 0 };
    struct err e = { 0 };
    CHECK_EQ(region_fence_command_encode(&f, &body), ERR_OK);
    CHECK_OK(region_change_propose(r, COMMAND_FENCE, buf_bytes(&body), &e), e);
    buf_free(&body);
    env_timer_start(m->env, &m->kick, 0);
}

/* Like propose_fence(), and waits a second for the fence to be applied. */
static void fence(struct cluster *c, struct machine *m, uint64_t left, uint64_t right)
{
    propose_fence(m, left, right);
    run_for(c, SECOND);
}

/* Region 20 merges with region 30, and region 1 with region 20. So regions 20 and 30 are fenced at the same time. The
 * two merges must not deadlock: in the end every key can be written. */
TEST(merge_two_merges_at_once_do_not_wait_for_each_other)
{
    for (uint64_t seed = 1700; seed < 1703; seed++) {
        struct cluster *c = cluster_new(seed);
        struct err e = { 0 };
        put_many(leader(c), 10);
        run_for(c, 3 * SECOND);
        split_at(c, 1, "k3", 20);
        split_at(c, 20, "k6", 30);
        run_for(c, 2 * SECOND);
        struct machine *m = leader_of(c, 1);
        hand_over(c, 20, m);
        hand_over(c, 30, m);
        run_for(c, SECOND);
        struct region_info left = info_of(m, 1), middle = info_of(m, 20), right = info_of(m, 30);
        CHECK_OK(region_merge(m->regions, 20, epoch_of(&middle), epoch_of(&right), &e), e);
        /* from now on region 20 must not change, although region 30 is not fenced yet */
        CHECK_EQ(region_merge(m->regions, 1, epoch_of(&left), epoch_of(&middle), &e),
                 ERR_FAILED_PRECONDITION);
        CHECK_EQ(region_split(m->regions, 20, epoch_of(&middle), encoded("k5"), 40, NULL, 0, &e),
                 ERR_FAILED_PRECONDITION);
        propose_fence(m, /* left */ 1, /* right */ 20);
        for (int i = 0; i < 120 * 10; i++) {
            run_for(c, SECOND / 10);
            /* while region 30 is fenced, region 20 must exist: only region 20 shows whether the two have merged */
            const struct region *fenced = region_find(m->regions, 30);
            CHECK(fenced == NULL || fenced->meta.fence.by != 20 ||
                  region_find(m->regions, 20) != NULL);
        }
        /* no fence is left: every key can be written */
        for (int i = 0; i < 10; i++) {
            char key[] = { 'k', (char)('0' + i), 0 };
            struct region *r = region_at(m->regions, /* ns */ 1, BYTES(key));
            CHECK(r != NULL);
            CHECK_EQ(put_now(c, leader_of(c, r->meta.id), key, "v"), ERR_OK);
        }
        cluster_free(c);
    }
}

/* Region 20 was merged into region 1, but stays in memory while a read uses it. Meanwhile the replica of region 1 is
 * removed from the store, and with it the engine's only record of the merge. Region 20 must still be removed when the
 * read has ended. */
TEST(merge_merged_region_is_removed_after_its_left_neighbour_was_removed)
{
    struct cluster *c = cluster_of(1, /* stores */ 4, /* behind_max */ 0);
    struct err e = { 0 };
    put_many(leader(c), 10);
    split_at(c, 1, "k3", 20);
    run_for(c, 3 * SECOND);
    struct machine *f = follower(c, 1);
    struct region *right = region_find(f->regions, 20);
    right->reads.running++; /* as if a read were running */
    merge_start(c, 1, 20);
    for (int i = 0; i < WAIT_STEPS && info_of(f, 20).id != 0; i++)
        run_for(c, 10 * MS);
    remove_peer(c, 1, info_of(f, 1).peer_id);
    settle(c, 1, STORES_1_TO_3 & ~bit(f));
    run_for(c, 5 * SECOND);
    CHECK_OK(storage_flush(f->store, &e), e);
    CHECK_EQ(region_stats(f->regions)->replicas_removed, 1);
    CHECK(f->regions->retired.next == &right->node);
    right->reads.running--;
    run_for(c, 5 * SECOND);
    CHECK_EQ(region_stats(f->regions)->replicas_removed, 2);
    /* the store can get a replica of the merged region again */
    change_one(c, 1, RAFT_CC_LEARNER, /* peer */ 100, f->id);
    settle(c, 1, STORES_1_TO_3);
    compare(c, 1);
    cluster_free(c);
}

/* The right region is fenced, but the left one is led by a store without a replica of the right one. With
 * `left_is_removed`, the store that leads the right region also has no replica of the left one, so neither leader can
 * hand its region over to the other. In both cases the fence must be removed. Found by flotilla sim --storm. */
TEST(merge_fence_is_removed_although_the_left_region_has_moved)
{
    for (unsigned left_is_removed = 0; left_is_removed < 2; left_is_removed++) {
        struct cluster *c = cluster_of(1710 + left_is_removed, /* stores */ 4, /* behind_max */ 0);
        put_many(leader(c), 10);
        run_for(c, 3 * SECOND);
        split_at(c, 1, "k5", 20);
        change_one(c, 1, RAFT_CC_LEARNER, /* peer */ 44, /* store */ 4);
        run_for(c, 3 * SECOND);
        change_one(c, 1, RAFT_CC_VOTER, /* peer */ 44, /* store */ 4);
        hand_over(c, 1, machine(c, 4));
        struct machine *m = leader_of(c, 20);
        if (left_is_removed != 0)
            remove_peer(c, 1, info_of(m, 1).peer_id);
        run_for(c, 3 * SECOND);
        fence(c, m, /* left */ 1, /* right */ 20);
        run_for(c, 60 * SECOND);
        CHECK_EQ(put_now(c, leader_of(c, 20), "k7", "new"), ERR_OK);
        cluster_free(c);
    }
}

/* As with `left_is_removed` above, the right region must get a leader on another store. One of its two other voters has
 * a wrong clock, and declines. Each of them has that role once. */
TEST(merge_fence_is_removed_although_a_voter_declines_to_lead)
{
    for (uint64_t wrong = 2; wrong <= MEMBERS; wrong++) {
        struct cluster *c = cluster_of(1712, /* stores */ 4, /* behind_max */ 0);
        struct machine *m = machine(c, 1);
        put_many(leader(c), 10);
        run_for(c, 3 * SECOND);
        split_at(c, 1, "k5", 20);
        change_one(c, 1, RAFT_CC_LEARNER, /* peer */ 44, /* store */ 4);
        run_for(c, 3 * SECOND);
        change_one(c, 1, RAFT_CC_VOTER, /* peer */ 44, /* store */ 4);
        hand_over(c, 1, machine(c, 4));
        hand_over(c, 20, m);
        remove_peer(c, 1, info_of(m, 1).peer_id);
        sim_world_step_wall(machine(c, wrong)->world, (int64_t)(3600 * SECOND));
        run_for(c, 3 * SECOND);
        fence(c, m, /* left */ 1, /* right */ 20);
        run_for(c, 60 * SECOND);
        CHECK_EQ(put_now(c, leader_of(c, 20), "k7", "new"), ERR_OK);
        cluster_free(c);
    }
}

/* A region that has given up a merge refuses right neighbours up to a certain version (merge_refused_up_to). After a
 * split its new right neighbour may have such a version. Then a request to merge the two must fail before the neighbour
 * is fenced. */
TEST(merge_that_would_be_refused_sets_no_fence)
{
    struct cluster *c = cluster_new(1750);
    struct err e = { 0 };
    put_many(leader(c), 10);
    split_at(c, 1, "k5", 20);
    run_for(c, 3 * SECOND);
    struct machine *m = leader_of(c, 1);
    hand_over(c, 20, m);
    struct region_info left = info_of(m, 1), right = info_of(m, 20);
    struct region_meta *meta = &region_find(m->regions, 1)->meta;
    /* the fence will raise the version of the right region by one */
    meta->merge_refused_up_to = right.version + 1;
    CHECK_EQ(region_merge(m->regions, 1, epoch_of(&left), epoch_of(&right), &e),
             ERR_FAILED_PRECONDITION);
    meta->merge_refused_up_to = right.version;
    CHECK_OK(region_merge(m->regions, 1, epoch_of(&left), epoch_of(&right), &e), e);
    env_timer_start(m->env, &m->kick, 0);
    wait_until_removed(c, 20);
    cluster_free(c);
}

/* A store has lost the right region when it must apply the merge. The store must not fail: its replica of the left
 * region waits for a snapshot that includes both regions. */
TEST(merge_without_its_right_region_waits_for_a_snapshot)
{
    unsigned seeds_with_loss = 0;
    for (uint64_t seed = 807; seed < 811; seed++) {
        struct cluster *c = cluster_of(seed, MEMBERS, /* behind_max */ 50);
        put_many(leader(c), 10);
        split_at(c, 1, "k5", 20);
        run_for(c, 2 * SECOND);
        struct machine *f = follower(c, 1);
        /* all entries are applied in the APPLY lane, which will stall */
        f->regions->config.apply_inline_bytes = 0;
        merge_start(c, 1, 20);
        for (int i = 0; i < 1000 && !info_of(f, 20).fenced; i++)
            run_for(c, MS);
        /* `f` has applied the fence; a write now blocks its APPLY lane, so that it cannot apply the merge */
        sim_world_stall_lane(f->world, ENV_LANE_APPLY, 3 * SECOND);
        CHECK_EQ(put_now(c, leader_of(c, 1), "k1", "v"), ERR_OK);
        for (int i = 0; i < 200 && info_of(leader_of(c, 1), 20).id != 0; i++)
            run_for(c, 10 * MS);
        struct region *right = region_find(f->regions, 20);
        if (right != NULL) {
            region_remove(right, REGION_ENDED); /* `f` loses the right region */
            run_for(c, 10 * SECOND);
            CHECK_EQ(region_stats(f->regions)->missing_regions, 1);
            restart(f, SIM_CRASH_LOSE);
            CHECK_EQ(put_now(c, leader_of(c, 1), "k7", "new"), ERR_OK);
            seeds_with_loss++;
        }
        settle(c, 1, STORES_1_TO_3);
        compare(c, 1);
        cluster_free(c);
    }
    CHECK(seeds_with_loss > 0);
}

/* Store `f` has the fence, but lacks later entries of the right region, which the leader's log has dropped. So `f` gets
 * a snapshot of that region. The snapshot arrives while the merge waits for the engine batch of a third region. It must
 * not replace the right region then: the merge would not find that region, and the store would fail. */
TEST(merge_that_waits_for_the_engine_keeps_its_right_region)
{
    struct cluster *c = cluster_of(1800, MEMBERS, /* behind_max */ 2);
    struct err e = { 0 };
    put_many(leader(c), 10);
    split_at(c, 1, "k3", 20);
    split_at(c, 20, "k6", 30);
    run_for(c, 2 * SECOND);
    struct machine *m = leader_of(c, 1), *f = follower(c, 1);
    hand_over(c, 20, m);
    merge_start(c, 1, 20);
    for (int i = 0; i < 1000 && !info_of(f, 20).fenced; i++)
        run_for(c, MS);
    f->regions->config.apply_inline_bytes = 0; /* all entries are applied in the APPLY lane */
    sim_world_stall_lane(f->world, ENV_LANE_APPLY, 5 * SECOND);
    sim_world_stall_lane(f->world, ENV_LANE_BULK, 2 * SECOND);
    CHECK_EQ(put_now(c, leader_of(c, 30), "k7", "v"), ERR_OK);
    c->lost[m->id][f->id] = true;
    for (int i = 0; i < 5; i++) { /* entries without an effect, like writes that follow a fence */
        propose_fence(m, 1, 20);
        run_for(c, 10 * MS);
    }
    CHECK_OK(storage_flush(m->store, &e), e);
    CHECK_OK(storage_maintain(m->store, &e), e);
    /* the leader proposes the merge, but cannot apply it yet */
    sim_world_stall_lane(m->world, ENV_LANE_LOG, 5 * SECOND);
    region_log_trim_tick(m->regions);
    region_merge_tick(m->regions);
    c->lost[m->id][f->id] = false;
    for (int i = 0; i < 40000 && info_of(f, 20).id != 0; i++)
        run_for(c, MS / 10);
    CHECK(region_stats(m->regions)->snapshots_sent > 0 && !list_empty(&f->regions->applier.tasks));
    sim_world_stall_lane(f->world, ENV_LANE_BULK, 10 * SECOND); /* delays an installation */
    wait_until_removed(c, 20);
    settle(c, 1, STORES_1_TO_3);
    compare(c, 1);
    cluster_free(c);
}

/* Tries to write k7 through store `f`. Before each attempt, store `g` transfers the leadership of regions 20 and 30 to
 * `f`, if `g` leads them. Returns true if the write was accepted. Neither store has applied the merge, and `g` applies
 * no entries at all. */
static bool write_to_merged_region(struct cluster *c, struct machine *f, struct machine *g)
{
    struct put p = { .write = { .rc = ERR_UNAVAILABLE } };
    for (int i = 0; i < 40 && p.write.rc != ERR_OK; i++) {
        for (uint64_t id = 20; id <= 30; id += 10)
            if (info_of(g, id).leads)
                (void)!region_transfer(g->regions, id, f->id, NULL);
        env_timer_start(g->env, &g->kick, 0);
        run_for(c, SECOND);
        put_start(f, &p, "k7", "new", SECOND);
        wait_for(c, &p);
    }
    return p.write.rc == ERR_OK;
}

/* Waits until store `m` proposes the merge of region 30 into region 20, and isolates `f` before it gets that entry. */
static void isolate_before_merge(struct cluster *c, struct machine *m, struct machine *f)
{
    raft_index last = info_of(m, 20).last;
    for (int i = 0; i < 100000 && info_of(m, 20).last == last; i++)
        run_for(c, MS / 20);
    f->isolated = true;
}

/* Region 20 merges with region 30. With `merges_both`, region 1 then merges with region 20. After that, the merged
 * region is split again. Two stores have applied none of this, so the old region 30 still has a quorum there. One of
 * them gets a snapshot of the merged region that was made after the split. The old region 30 must stay fenced, or
 * writes to it would be lost. */
TEST(merge_fence_stays_if_a_snapshot_may_include_the_merge)
{
    for (unsigned variant = 0; variant < 4; variant++) {
        bool merges_both = variant == 1, restarts = variant == 2,
             only_meta_shows_merge = variant == 3;
        struct err e = { 0 };
        uint64_t left = merges_both ? 1 : 20;
        struct cluster *c = cluster_of(1720 + variant, MEMBERS, /* behind_max */ 10);
        put_many(leader(c), 10);
        split_at(c, 1, "k3", 20);
        split_at(c, 20, "k6", 30);
        run_for(c, 2 * SECOND);
        struct machine *m = leader_of(c, 1), *f = follower(c, 1), *g = third_member(c, m, f);
        hand_over(c, 20, m);
        /* all entries are applied in the APPLY lane, which will stall */
        f->regions->config.apply_inline_bytes = g->regions->config.apply_inline_bytes = 0;
        merge_start(c, 20, 30);
        for (int i = 0; i < 1000 && (!info_of(f, 30).fenced || !info_of(g, 30).fenced); i++)
            run_for(c, MS);
        /* `f` and `g` have applied the fence; a write now blocks their APPLY lanes, so that they miss the merge */
        sim_world_stall_lane(f->world, ENV_LANE_APPLY, 30 * SECOND);
        sim_world_stall_lane(g->world, ENV_LANE_APPLY, 120 * SECOND);
        CHECK_EQ(put_now(c, m, "k1", "v"), ERR_OK);
        if (!merges_both) /* the second merge needs `f` */
            isolate_before_merge(c, m, f);
        for (int i = 0; i < WAIT_STEPS && info_of(m, 30).id != 0; i++)
            run_for(c, 10 * MS);
        if (merges_both)
            merge_start(c, 1, 20);
        for (int i = 0; i < WAIT_STEPS && merges_both && info_of(m, 20).id != 0; i++)
            run_for(c, 10 * MS);
        split_at(c, left, merges_both ? "k4" : "k6", 40);
        /* `f` falls so far behind that it needs a snapshot of the left region */
        f->isolated = true;
        write_and_flush(c, left, merges_both ? "k1" : "k4", f);
        struct region *old = region_find(f->regions, 20);
        if (merges_both) {
            old->reads.running++; /* the snapshot cannot replace region 20 during a read */
            /* both may be replaced although they have not applied their committed entries */
            old->merge.waits_for_right = region_find(f->regions, 1)->merge.waits_for_right = true;
        }
        f->isolated = false;
        for (int i = 0; i < 40000 && region_stats(f->regions)->snapshots_received == 0 &&
                        (!merges_both || info_of(f, 20).id != 0);
             i++)
            run_for(c, MS);
        /* only `m` has applied the merge, and could tell `f` about it */
        m->isolated = !merges_both;
        if (restarts) {
            CHECK_OK(storage_flush(f->store, &e), e);
            run_for(c, 3 * SECOND);
            restart(f, SIM_CRASH_KILL);
        }
        if (only_meta_shows_merge) { /* the stamps no longer show the merge */
            region_find(f->regions, 20)->merge.missed_until = 0;
            /* as on a store of the first release, where refused writes raise applied_hlc too */
            region_find(f->regions, 30)->applied_hlc = region_hlc(f->regions);
        }
        CHECK(info_of(f, 30).fenced);
        /* if the old region 30 accepts the write, region 40 must have it in the end */
        bool was_written = write_to_merged_region(c, f, g);
        m->isolated = false;
        if (merges_both)
            old->reads.running--;
        run_for(c, 60 * SECOND);
        settle(c, 40, STORES_1_TO_3);
        CHECK_STR(get_now(c, leader_of(c, 40), "k7"),
                  was_written ? "new" : "0123456789012345678901234567890");
        settle(c, left, STORES_1_TO_3);
        cluster_free(c);
    }
}

/* Store `m` merges region 30 into region 20, and then splits off region 40, which gets the keys of region 30. The
 * stores `f` and `g` have the fence in their logs, but apply nothing for a long time. At the end `f` leads region 30,
 * and has applied neither the fence nor the merge. */
static void merge_while_two_are_late(struct cluster *c, struct machine *m, struct machine *f,
                                     struct machine *g)
{
    hand_over(c, 20, m);
    hand_over(c, 30, m);
    /* all entries are applied in the APPLY lane, which will stall */
    f->regions->config.apply_inline_bytes = g->regions->config.apply_inline_bytes = 0;
    sim_world_stall_lane(f->world, ENV_LANE_APPLY, 60 * SECOND);
    sim_world_stall_lane(g->world, ENV_LANE_APPLY, 200 * SECOND);
    CHECK_EQ(put_now(c, m, "k7", "0123456789012345678901234567890"), ERR_OK);
    merge_start(c, 20, 30);
    isolate_before_merge(c, m, f);
    for (int i = 0; i < WAIT_STEPS && info_of(m, 30).id != 0; i++)
        run_for(c, 10 * MS);
    split_at(c, 20, "k6", 40);
    write_and_flush(c, 20, "k4", f);
    f->isolated = false;
    c->lost[m->id][f->id] = true; /* so that `f` does not learn of the merge before it leads */
    for (int i = 0; i < 100 && !info_of(f, 30).leads; i++) {
        if (info_of(g, 30).leads)
            (void)!region_transfer(g->regions, 30, f->id, NULL);
        env_timer_start(g->env, &g->kick, 0);
        run_for(c, 100 * MS);
    }
    CHECK(info_of(f, 30).leads && !info_of(f, 30).fenced);
    c->lost[m->id][f->id] = false;
}

/* The right region gets a new leader on store `f`, which has the fence in its log but has not applied it yet. Then `f`
 * gets the left region by a snapshot. Without `crashes`, the new leader proposes a write, whose stamp is newer than the
 * snapshot. With `crashes`, `f` removes its replica of the right region, and a crash restores it. In both cases the
 * fence must stay, because the other store has merged the region. */
TEST(merge_fence_stays_also_if_it_is_applied_late)
{
    for (unsigned crashes = 0; crashes < 2; crashes++) {
        struct cluster *c = cluster_of(1740 + crashes, MEMBERS, /* behind_max */ 10);
        struct put p = { 0 };
        struct err e = { 0 };
        put_many(leader(c), 10);
        split_at(c, 1, "k3", 20);
        split_at(c, 20, "k6", 30);
        run_for(c, 2 * SECOND);
        struct machine *m = leader_of(c, 1), *f = follower(c, 1), *g = third_member(c, m, f);
        merge_while_two_are_late(c, m, f, g);
        if (crashes) /* lets `f` remove the replica before it has applied its committed entries */
            region_find(f->regions, 30)->merge.waits_for_right = true;
        else
            put_start(f, &p, "k7", "after the fence", 100 * SECOND);
        for (int i = 0; i < 100000 && region_stats(f->regions)->snapshots_received == 0; i++)
            run_for(c, MS);
        for (int i = 0; i < 3000 && crashes && info_of(f, 30).id != 0; i++)
            run_for(c, 10 * MS);
        m->isolated = true;
        if (crashes) {
            CHECK_EQ(info_of(f, 30).id, 0);
            CHECK_OK(storage_flush(f->store, &e), e);
            run_for(c, 3 * SECOND);
            restart(f, SIM_CRASH_KILL);
        }
        for (int i = 0; i < 100 && !info_of(f, 30).fenced; i++)
            run_for(c, SECOND);
        CHECK(info_of(f, 30).fenced);
        CHECK(crashes || (p.done && p.write.rc != ERR_OK));
        bool was_written = write_to_merged_region(c, f, g);
        m->isolated = false;
        run_for(c, 100 * SECOND);
        settle(c, 40, STORES_1_TO_3);
        CHECK_STR(get_now(c, leader_of(c, 40), "k7"),
                  was_written ? "new" : "0123456789012345678901234567890");
        settle(c, 20, STORES_1_TO_3);
        cluster_free(c);
    }
}

/* The store that led both regions is dead. The other two stores got the left region by a snapshot after the right
 * region was fenced. The left region's meta shows that the two regions have not merged since the fence, so the right
 * region must serve again. */
TEST(merge_fence_is_removed_if_no_snapshot_can_include_the_merge)
{
    struct cluster *c = cluster_new(1730);
    put_many(leader(c), 10);
    split_at(c, 1, "k5", 20);
    run_for(c, 3 * SECOND);
    struct machine *m = leader_of(c, 1), *f = follower(c, 1), *g = third_member(c, m, f);
    hand_over(c, 20, m);
    g->isolated = true; /* so that the merge waits */
    fence(c, m, /* left */ 1, /* right */ 20);
    machine_crash(m, SIM_CRASH_KILL);
    g->isolated = false;
    run_for(c, SECOND);
    CHECK(info_of(f, 20).fenced);
    /* as if both stores had got region 1 by a snapshot */
    region_find(f->regions, 1)->merge.missed_until = UINT64_MAX;
    region_find(g->regions, 1)->merge.missed_until = UINT64_MAX;
    run_for(c, 60 * SECOND);
    CHECK_EQ(put_now(c, leader_of(c, 20), "k7", "new"), ERR_OK);
    cluster_free(c);
}

/* Region 30 is fenced for a merge into region 1, although region 20 is between them. This happens if region 1 is split
 * just after the fence was requested. Then region 1 merges with region 20. Afterwards the meta of region 1 must not
 * look as if it had merged with region 30, or region 30 would stay fenced for ever. */
TEST(merge_with_another_neighbour_leaves_no_fence_behind)
{
    struct cluster *c = cluster_new(1750);
    put_many(leader(c), 10);
    split_at(c, 1, "k3", 20);
    split_at(c, 20, "k6", 30);
    run_for(c, 2 * SECOND);
    struct machine *m = leader_of(c, 1);
    hand_over(c, 20, m);
    hand_over(c, 30, m);
    fence(c, m, /* left */ 1, /* right */ 30);
    merge_start(c, 1, 20);
    run_for(c, 60 * SECOND);
    for (unsigned i = 3; i < 10; i += 3) {
        char key[] = { 'k', (char)('0' + i), 0 };
        struct region *r = region_at(m->regions, /* ns */ 1, BYTES(key));
        CHECK(r != NULL);
        CHECK_EQ(put_now(c, leader_of(c, r->meta.id), key, "new"), ERR_OK);
    }
    cluster_free(c);
}

/* Region 20 merges with region 30, and later region 1 with region 20. Store `f` got region 20 by a snapshot that was
 * made between these merges. So it has not applied the first merge, and still has region 30. A crash undoes the second
 * merge on `f`, and `f` applies it again when it restarts. Then `f` must still know that it may have missed the first
 * merge, and keep region 30 fenced. */
TEST(merge_fence_stays_if_the_left_region_ends_during_a_start)
{
    struct cluster *c = cluster_of(1770, MEMBERS, /* behind_max */ 10);
    struct err e = { 0 };
    put_many(leader(c), 10);
    split_at(c, 1, "k3", 20);
    split_at(c, 20, "k6", 30);
    run_for(c, 2 * SECOND);
    struct machine *m = leader_of(c, 1), *f = follower(c, 1), *g = third_member(c, m, f);
    hand_over(c, 20, m);
    /* all entries are applied in the APPLY lane, which will stall */
    f->regions->config.apply_inline_bytes = g->regions->config.apply_inline_bytes = 0;
    merge_start(c, 20, 30);
    for (int i = 0; i < 1000 && (!info_of(f, 30).fenced || !info_of(g, 30).fenced); i++)
        run_for(c, MS);
    /* `f` and `g` have applied the fence; a write now blocks their APPLY lanes, so that they miss the merge */
    sim_world_stall_lane(f->world, ENV_LANE_APPLY, 30 * SECOND);
    sim_world_stall_lane(g->world, ENV_LANE_APPLY, 300 * SECOND);
    CHECK_EQ(put_now(c, m, "k1", "v"), ERR_OK);
    isolate_before_merge(c, m, f);
    for (int i = 0; i < WAIT_STEPS && info_of(m, 30).id != 0; i++)
        run_for(c, 10 * MS);
    split_at(c, 20, "k6", 40);
    /* `f` falls so far behind that it needs a snapshot of region 20 */
    write_and_flush(c, 20, "k4", f);
    f->isolated = false;
    for (int i = 0; i < 40000 && region_stats(f->regions)->snapshots_received == 0; i++)
        run_for(c, MS);
    CHECK(info_of(f, 30).fenced);
    /* keeps region 30 until the crash: otherwise `f` would ask whether region 20 still needs it, and delete it */
    region_find(f->regions, 30)->merge.asking_left = true;
    run_for(c, 30 * SECOND);
    CHECK_OK(storage_flush(f->store, &e), e);
    run_for(c, 3 * SECOND);
    sim_world_stall_lane(f->world, ENV_LANE_BULK, 100 * SECOND); /* so that nothing is flushed */
    CHECK_EQ(put_now(c, leader_of(c, 1), "k1", "v"), ERR_OK);    /* both regions wake up */
    CHECK_EQ(put_now(c, leader_of(c, 20), "k4", "v"), ERR_OK);
    /* the second merge, which the crash undoes on `f` */
    merge_start(c, 1, 20);
    for (int i = 0; i < 20000 && info_of(f, 20).id != 0; i++)
        run_for(c, MS);
    CHECK_EQ(info_of(f, 20).id, 0);
    m->isolated = true;
    restart(f, SIM_CRASH_KILL);
    CHECK_EQ(info_of(f, 20).id, 0);
    CHECK(info_of(f, 30).fenced);
    bool was_written = write_to_merged_region(c, f, g);
    m->isolated = false;
    run_for(c, 300 * SECOND);
    settle(c, 40, STORES_1_TO_3);
    CHECK_STR(get_now(c, leader_of(c, 40), "k7"),
              was_written ? "new" : "0123456789012345678901234567890");
    settle(c, 1, STORES_1_TO_3);
    cluster_free(c);
}

/* After a recovery of region 1, the placement driver gives ids above a multiple of 2^40. So the ids of an old and a new
 * region may differ only in their high bits. Region 1 merges with such an old region, and later with the new one. If
 * its meta confused the two, the new region would stay fenced for ever. */
TEST(merge_with_two_regions_whose_ids_have_the_same_low_bits)
{
    struct cluster *c = cluster_new(1790);
    put_many(leader(c), 10);
    const uint64_t ids[] = { 20, (UINT64_C(1) << 40) + 20 };
    for (unsigned i = 0; i < 2; i++) {
        split_at(c, 1, "k5", ids[i]);
        run_for(c, 2 * SECOND);
        merge_start(c, 1, ids[i]);
        wait_until_removed(c, ids[i]);
        CHECK_EQ(put_now(c, leader_of(c, 1), "k7", "v"), ERR_OK);
    }
    cluster_free(c);
}

/* Writes the key 20 times within a few milliseconds, so that a merge makes no step meanwhile. */
static void put_quickly(struct cluster *c, struct machine *m, const char *key)
{
    struct put puts[20];
    for (int i = 0; i < 20; i++) {
        put_start(m, &puts[i], key, "v", SECOND);
        run_for(c, MS);
    }
    wait_for(c, &puts[19]);
}

/* Writes the key until the log of its leader `m` no longer has the entries that a stopped store lacks. */
static void leave_behind(struct cluster *c, struct machine *m, const char *key)
{
    struct err e = { 0 };
    put_quickly(c, m, key);
    CHECK_OK(storage_flush(m->store, &e), e);
    CHECK_OK(storage_maintain(m->store, &e), e);
    region_log_trim_tick(m->regions);
}

static void stop_store(struct machine *m, struct machine *leader)
{
    machine_crash(m, SIM_CRASH_KILL);
    region_store_unreachable(leader->regions, m->id);
}

static void wait_for_snapshot(struct cluster *c, struct machine *m)
{
    for (int i = 0; i < 3000 && region_stats(m->regions)->snapshots_received == 0; i++)
        run_for(c, MS);
    CHECK_EQ(region_stats(m->regions)->snapshots_received, 1);
}

/* Restarts `g` and then `f`, so that each gets a snapshot of the region with this key from its leader `m`. */
static void send_snapshots_to_both(struct cluster *c, struct machine *m, struct machine *f,
                                   struct machine *g, const char *key)
{
    stop_store(g, m);
    leave_behind(c, m, key);
    machine_boot(g);
    machine_open(g);
    stop_store(f, m);
    wait_for_snapshot(c, g);
    leave_behind(c, m, key);
    machine_boot(f);
    machine_open(f);
    wait_for_snapshot(c, f);
}

/* The left region's meta does not record its last merge. During the fence two stores restart, one after the other, and
 * get the left region by a snapshot. Then the third store is lost. The right region must serve again. */
TEST(merge_fence_is_removed_if_both_survivors_got_a_snapshot)
{
    struct cluster *c = cluster_of(1731, MEMBERS, /* behind_max */ 10);
    put_many(leader(c), 10);
    split_at(c, 1, "k5", 20);
    run_for(c, 3 * SECOND);
    struct machine *m = leader_of(c, 1), *f = follower(c, 1), *g = third_member(c, m, f);
    hand_over(c, 20, m);
    region_find(m->regions, 1)->meta.unmerged_since = 0; /* as in data of the first release */
    merge_start(c, 1, 20);
    send_snapshots_to_both(c, m, f, g, "k1");
    machine_crash(m, SIM_CRASH_KILL);
    run_for(c, 60 * SECOND);
    CHECK_EQ(put_now(c, leader_of(c, 20), "k7", "new"), ERR_OK);
    cluster_free(c);
}

/* During the fence two stores get the left region by snapshots that show no merge. Then the left region is fenced
 * itself, which clears that record in its meta, and the third store is lost. The right region must serve again. */
TEST(merge_fence_is_removed_if_the_left_region_is_fenced_after_its_snapshots)
{
    struct cluster *c = cluster_of(1731, MEMBERS, /* behind_max */ 10);
    put_many(leader(c), 10);
    split_at(c, 1, "k3", 20);
    split_at(c, 20, "k6", 30);
    run_for(c, 3 * SECOND);
    struct machine *m = leader_of(c, 1), *f = follower(c, 1), *g = third_member(c, m, f);
    hand_over(c, 20, m);
    hand_over(c, 30, m);
    merge_start(c, 20, 30);
    send_snapshots_to_both(c, m, f, g, "k4");
    propose_fence(m, /* left */ 1, /* right */ 20);
    run_for(c, 20 * MS);
    CHECK(info_of(m, 20).fenced && info_of(m, 30).fenced);
    machine_crash(m, SIM_CRASH_KILL);
    run_for(c, 120 * SECOND);
    CHECK_EQ(put_now(c, leader_of(c, 30), "k7", "new"), ERR_OK);
    cluster_free(c);
}

/* Only store `m` knows that the regions have not merged, and it is down while the left region gets many writes. When it
 * is back, it must still know. With `same_version`, the others know too, until they give the merge up. */
static void check_store_that_knows_returns(bool same_version)
{
    struct cluster *c = cluster_of(1731, MEMBERS, /* behind_max */ 10);
    struct err e = { 0 };
    put_many(leader(c), 10);
    split_at(c, 1, "k6", 30);
    if (!same_version)
        split_at(c, 1, "k2", 10);
    split_at(c, same_version ? 1 : 10, "k3", 20);
    run_for(c, 3 * SECOND);
    struct machine *m = leader_of(c, 1), *f = follower(c, 1), *g = third_member(c, m, f);
    hand_over(c, 20, m);
    hand_over(c, 30, m);
    region_find(m->regions, 20)->meta.unmerged_since = 0; /* as in data of the first release */
    merge_start(c, 20, 30);
    send_snapshots_to_both(c, m, f, g, "k4");
    machine_crash(m, SIM_CRASH_KILL);
    for (int i = 0; i < 3; i++) {
        put_quickly(c, leader_of(c, 20), "k4");
        CHECK_OK(storage_flush(f->store, &e), e);
        CHECK_OK(storage_flush(g->store, &e), e);
        run_for(c, SECOND);
    }
    run_for(c, 30 * SECOND);
    CHECK(info_of(f, 30).fenced);
    machine_boot(m);
    machine_open(m);
    run_for(c, 120 * SECOND);
    CHECK_EQ(put_now(c, leader_of(c, info_of(m, 30).id != 0 ? 30 : 20), "k7", "new"), ERR_OK);
    /* without the fence, the left region releases its log again */
    write_and_flush(c, 20, "k4", /* away */ NULL);
    CHECK(region_find(f->regions, 20)->log.released + 20 > info_of(f, 20).applied);
    cluster_free(c);
}

TEST(merge_fence_is_removed_when_the_only_store_that_knows_returns)
{
    check_store_that_knows_returns(/* same_version */ false);
    check_store_that_knows_returns(/* same_version */ true);
}

/* Store `m` merges region 30 into region 20. Store `f` misses the merge, and loses the rows of region 30 by a damaged
 * snapshot file. Store `g` acknowledges the merge, but does not learn that it is committed. Both end up isolated. */
static void merge_while_one_loses_the_right_region(struct cluster *c, struct machine *m,
                                                   struct machine *f, struct machine *g)
{
    struct err e = { 0 };
    hand_over(c, 20, m);
    hand_over(c, 30, m);
    CHECK_OK(storage_flush(f->store, &e), e);
    f->isolated = true;
    write_until_behind(c, f, 30, "k7");
    f->isolated = false;
    settle(c, 30, STORES_1_TO_3);
    sim_world_stall_lane(f->world, ENV_LANE_BULK, 60 * SECOND); /* so that nothing is flushed */
    merge_start(c, 20, 30);
    run_for(c, 20 * MS);
    damage_snapshot(f);
    f->isolated = true;
    machine_open(f);
    CHECK_EQ(info_of(f, 30).id, 0);
    put_quickly(c, m, "k4"); /* so that `f` will need a snapshot of region 20 */
    raft_index last = info_of(m, 20).last;
    for (int i = 0; i < 100000 && info_of(g, 20).last <= last; i++)
        run_for(c, MS / 20);
    c->lost[m->id][g->id] = true;
    run_for(c, 100 * MS);
    g->isolated = true;
    CHECK(info_of(m, 30).id == 0 && info_of(g, 30).fenced);
    CHECK_OK(storage_flush(m->store, &e), e);
    CHECK_OK(storage_maintain(m->store, &e), e);
    region_log_trim_tick(m->regions);
}

/* Store `f` gets region 20 by a snapshot while it has lost region 30, which was merged. Then `g` sends it the old
 * region 30. By then the keys belong to region 40, which is not on `f`. `m` ends up isolated. */
static void return_merged_region(struct cluster *c, struct machine *m, struct machine *f,
                                 struct machine *g)
{
    struct err e = { 0 };
    put_many(m, 10);
    split_at(c, 1, "k3", 20);
    split_at(c, 20, "k6", 30);
    run_for(c, 2 * SECOND);
    merge_while_one_loses_the_right_region(c, m, f, g);
    c->unreported = 30; /* so that `f` does not learn that the region has ended */
    f->isolated = false;
    wait_for_snapshot(c, f);
    move_peer(c, 20, info_of(g, 20).peer_id, /* next */ 500, /* store */ 4);
    split_at(c, 20, "k6", 40);
    run_for(c, 3 * SECOND);
    remove_peer(c, 40, info_of(f, 40).peer_id);
    /* after this merge, the meta of region 20 no longer names region 30 */
    split_at(c, 20, "k5", 50);
    run_for(c, 3 * SECOND);
    merge_start(c, 20, 50);
    wait_until_removed(c, 50);
    CHECK_OK(storage_flush(f->store, &e), e);
    run_for(c, 3 * SECOND);
    /* as the placement driver would */
    region_removed(g->regions, 20, info_of(g, 20).peer_id, info_of(m, 20).conf_ver);
    m->isolated = true;
    g->isolated = false;
    for (int i = 0; i < WAIT_STEPS && info_of(f, 30).id == 0; i++)
        run_for(c, 100 * MS);
    CHECK(info_of(f, 30).fenced);
}

/* The region that has returned must stay fenced, or writes to it would be lost. With `restarts`, `f` starts again when
 * its log no longer has the snapshot of region 20. */
TEST(merge_fence_stays_if_the_right_region_returns_by_a_snapshot)
{
    for (unsigned restarts = 0; restarts < 2; restarts++) {
        struct cluster *c = cluster_of(1745, /* stores */ 4, /* behind_max */ 10);
        struct machine *m = leader(c), *f = follower(c, 1), *g = third_member(c, m, f);
        return_merged_region(c, m, f, g);
        CHECK(!region_find(f->regions, 20)->log.has_snapshot);
        if (restarts)
            restart(f, SIM_CRASH_LOSE);
        bool was_written = write_to_merged_region(c, f, g);
        m->isolated = c->lost[m->id][g->id] = false;
        c->unreported = 0;
        run_for(c, 300 * SECOND);
        CHECK_STR(get_now(c, leader_of(c, 40), "k7"), was_written ? "new" : "v");
        cluster_free(c);
    }
}

/* Lets the replica of region 20 on store `g` continue alone, as `flotilla recover` does. `g` forgets its stamps first,
 * as if it had been removed and cut off before the merge. */
static void recover_left_region(struct cluster *c, struct machine *g)
{
    struct err e = { 0 };
    for (int i = 0; i == 0 || !region_log_is_applied(g->regions, 20); i++) {
        CHECK(i < 100);
        CHECK_OK(region_commit_log(g->regions, 20, info_of(g, 20).last, /* committed */ 0, &e), e);
        env_timer_start(g->env, &g->kick, 0);
        run_for(c, 10 * MS);
    }
    restart(g, SIM_CRASH_KILL);
    struct region_info info = info_of(g, 20);
    struct region_sole sole = { .region = 20,
                                .peer = info.peer_id,
                                .last = info.last,
                                .conf_ver = UINT64_C(1) << 32,
                                .version = UINT64_C(1) << 32,
                                .start = info.start,
                                .end = info.end,
                                .fence_hlc = info_of(g, 30).applied_hlc };
    g->regions->clock.hlc.last = sole.fence_hlc - 1;
    CHECK_OK(region_make_sole(g->regions, &sole, 1, &e), e);
    CHECK(!sole.refused);
    restart(g, SIM_CRASH_KILL);
}

/* Region 20 is recovered on store `g`, which has missed its merge with region 30. Region 30 still has a majority, but
 * its keys belong to region 40, which is on other stores. It must stay fenced, or writes to it would be lost. */
TEST(merge_fence_stays_if_the_left_region_is_recovered_from_before_the_merge)
{
    struct cluster *c = cluster_of(1745, /* stores */ 5, /* behind_max */ 10);
    struct machine *m = leader(c), *f = follower(c, 1), *g = third_member(c, m, f);
    put_many(m, 10);
    split_at(c, 1, "k3", 20);
    split_at(c, 20, "k6", 30);
    run_for(c, 2 * SECOND);
    merge_while_one_loses_the_right_region(c, m, f, g);
    c->unreported = 30; /* so that `f` does not learn that the region has ended */
    f->isolated = false;
    wait_for_snapshot(c, f);
    move_peer(c, 20, info_of(g, 20).peer_id, /* next */ 500, /* store */ 4);
    split_at(c, 20, "k6", 40);
    run_for(c, 3 * SECOND);
    move_peer(c, 40, info_of(f, 40).peer_id, /* next */ 510, /* store */ 5);
    hand_over(c, 20, m);
    remove_peer(c, 20, info_of(f, 20).peer_id);
    remove_peer(c, 20, 500);
    run_for(c, 20 * SECOND);
    m->isolated = true; /* lost for good, with the only current replica of region 20 */
    g->isolated = false;
    run_for(c, 60 * SECOND);
    CHECK(info_of(f, 30).fenced && info_of(g, 30).fenced);
    recover_left_region(c, g);
    run_for(c, 40 * SECOND);
    CHECK(!write_to_merged_region(c, f, g));
    CHECK_STR(get_now(c, leader_of(c, 40), "k7"), "v");

    /* a store that gets the recovered region by a snapshot must get the same stamp */
    region_remove(region_find(g->regions, 30), REGION_ENDED);
    change_one(c, 20, RAFT_CC_LEARNER, /* peer */ 520, f->id);
    for (int i = 0; i < WAIT_STEPS && info_of(f, 20).id == 0; i++)
        run_for(c, 10 * MS);
    CHECK_EQ(info_of(f, 20).peer_id, 520);
    CHECK_EQ(region_find(f->regions, 20)->merge.missed_until,
             region_find(g->regions, 20)->merge.missed_until);
    cluster_free(c);
}

/* Store `f` has merged a region that it got by a snapshot, and crashes before it logs the tombstone. The tombstone that
 * its start makes must have the stamp of that snapshot. */
TEST(merge_tombstone_that_a_start_makes_has_the_stamp_of_the_snapshot)
{
    struct cluster *c = cluster_of(1747, MEMBERS, /* behind_max */ 10);
    struct machine *f = follower(c, 1);
    struct err e = { 0 };
    put_many(leader(c), 10);
    split_at(c, 1, "k5", 20);
    settle(c, 20, STORES_1_TO_3);
    f->isolated = true;
    write_until_behind(c, f, 20, "k7");
    f->isolated = false;
    settle(c, 20, STORES_1_TO_3);
    write_and_flush(c, 20, "k7", /* away */ NULL);
    uint64_t stamp = region_find(f->regions, 20)->merge.missed_until;
    CHECK(stamp != 0 && !region_find(f->regions, 20)->log.has_snapshot);
    merge_start(c, 1, 20);
    for (int i = 0; i < 100000 && info_of(f, 20).id != 0; i++)
        run_for(c, MS / 20);
    CHECK_OK(storage_flush(f->store, &e), e);
    restart(f, SIM_CRASH_LOSE);
    const struct region_tombstone *t = map_get_u64(&f->regions->tombstones, 20);
    CHECK(t != NULL && t->missed_until == stamp);
    cluster_free(c);
}

TEST_MAIN()
