/* Tests of what is written to the log, and in which order. After a crash or with a full disk, the store must be able to
 * start again. */
#include "testing/fixture_change.inc"

#include "region/hold.h"
#include "storage/disk_account.h"

/* Returns how many entries of the first waiting append are already in a batch. */
static uint32_t entries_in_batch(const struct region_store *rs)
{
    return list_empty(&rs->log_writer.appends)
               ? 0
               : container_of(rs->log_writer.appends.next, struct region_log_append, node)->done;
}

/* An append that is longer than a batch is written in parts. A follower often receives entries that are already
 * committed, so the first part must not contain a commit index that only the next part reaches. */
TEST(log_store_starts_after_a_crash_between_two_parts_of_an_append)
{
    struct cluster *c = cluster_new(804);
    struct machine *m = leader(c), *f = follower(c, 1);
    put_many(m, 10);
    /* the follower misses more entries than fit into one batch */
    f->isolated = true;
    for (int i = 0; i < 50; i++)
        put_big(c, m, 60 << 10);
    f->isolated = false;
    raft_index last_before = info_of(f, 1).last;
    for (int i = 0; i < 100000 && info_of(f, 1).last == last_before; i++)
        run_for(c, MS / 20);
    /* the remaining entries gather during a slow sync */
    sim_world_stall_lane(f->world, ENV_LANE_LOG, SECOND / 2);
    for (int i = 0; i < 100000 && entries_in_batch(f->regions) == 0; i++)
        run_for(c, MS / 20);
    uint32_t first_part = entries_in_batch(f->regions);
    CHECK(first_part > 0);
    /* waits until the first part is durable, and crashes before the next one is */
    for (int i = 0; i < 100000 && entries_in_batch(f->regions) == first_part; i++)
        run_for(c, MS / 20);
    restart(f, SIM_CRASH_LOSE);
    settle(c, 1, STORES_1_TO_3);
    compare(c, 1);
    cluster_free(c);
}

/* A candidate must request votes only after its own vote is durable. Otherwise a crash could undo that vote, and the
 * last entries of its log. The candidate could then campaign again in the same term, and count votes that were granted
 * because of the lost entries. */
TEST(log_votes_are_requested_only_after_our_own_vote_is_durable)
{
    struct cluster *c = cluster_new(806);
    struct machine *m = leader(c), *candidate = NULL;
    struct region_message vote_request;
    put_many(m, 5);
    m->isolated = true;
    for (uint64_t id = 1; id <= MEMBERS; id++)
        sim_world_set_lane_time(machine(c, id)->world, ENV_LANE_LOG, 10 * MS, 10 * MS);
    for (int i = 0; i < 200000 && candidate == NULL; i++) {
        run_for(c, MS / 20);
        for (uint64_t from = 1; from <= MEMBERS; from++)
            for (uint64_t to = 1; to <= MEMBERS; to++)
                if (is_sent(machine(c, from), to, 1, RAFT_MSG_VOTE, &vote_request))
                    candidate = machine(c, from);
    }
    CHECK(candidate != NULL);
    /* when the first request is on its way, the candidate has nothing left to write */
    CHECK_EQ(region_find(candidate->regions, 1)->log.writing, 0);
    CHECK(leader(c) != m);
    cluster_free(c);
}

/* A batch waits because there is no space for a log segment. Later records are smaller and would still fit, but must
 * not be written before this batch. */
TEST(log_nothing_is_written_after_a_batch_that_waits_for_space)
{
    struct cluster *c = cluster_new(7);
    struct machine *m = leader(c), *f = follower(c, 1), *away = third_member(c, m, f);
    struct put big = { .done = true }, small[3];
    struct buf body = { 0 };
    struct err e = { 0 };
    uint64_t available, total;
    CHECK_EQ(put_now(c, m, "k", "v"), ERR_OK);
    run_for(c, 3 * SECOND);
    /* the others keep all log entries that `away` lacks, so they cannot reuse old segments */
    away->isolated = true;
    CHECK_OK(env_disk_free(f->env, "/store", &available, &total, &e), e);
    sim_disk_set_capacity(f->disk, total - available + (900 << 10)); /* less than a segment */
    /* writes until a write gets no quorum, because the log of `f` needs a new segment */
    for (int i = 0; i < 200 && big.done; i++) {
        big_start(m, &big, &body, 40 << 10);
        for (int k = 0; k < 100 && !big.done; k++)
            run_for(c, 10 * MS);
    }
    CHECK(!big.done && f->regions->preallocation.no_room && f->regions->log_writer.syncing);
    for (int i = 0; i < 3; i++) {
        put_start(m, &small[i], "k", "w", 100 * SECOND);
        run_for(c, 50 * MS);
    }
    CHECK(!list_empty(&f->regions->log_writer.appends));
    /* a clean stop writes queued appends, but must leave these out */
    region_store_stop(f->regions, /* clean */ true);
    region_store_close(f->regions);
    storage_close(f->store);
    sim_disk_set_capacity(f->disk, 0); /* unlimited again */
    machine_open(f);
    away->isolated = false;
    settle(c, 1, STORES_1_TO_3);
    compare(c, 1);
    cluster_free(c);
    buf_free(&body);
}

/* A store is stopped while it tries to write a batch, and the disk has no space for it. This must count as a clean
 * stop, not as a failure of the store. */
TEST(log_stop_while_a_batch_finds_no_space_is_clean)
{
    enum { SIZE = 300 << 10 };
    struct cluster *c = cluster_new(9);
    struct machine *f = follower(c, 1);
    struct put big;
    struct buf body = { 0 };
    put_many(leader(c), 10);
    settle(c, 1, STORES_1_TO_3);
    big_start(leader(c), &big, &body, SIZE);
    /* not zeros: unused parts of the log are zeros, so a partial write would look complete */
    memset(body.data + body.len - SIZE, 'v', SIZE);
    sim_disk_set_fault_rate(f->disk, SIM_FAULT_FULL, /* per_million */ 1000000);
    for (int i = 0; i < 100000 && f->regions->log_writer.unwritten < SIZE; i++)
        run_for(c, MS / 20);
    /* the first attempt to write the batch has not ended yet */
    CHECK(f->regions->log_writer.syncing && !env_timer_active(&f->regions->log_writer.retry));
    region_store_stop(f->regions, /* clean */ true);
    CHECK(sim_disk_fault_count(f->disk, SIM_FAULT_FULL) > 0);
    CHECK(!region_stats(f->regions)->store_failed);
    region_store_close(f->regions);
    sim_disk_set_fault_rate(f->disk, SIM_FAULT_FULL, 0);
    storage_close(f->store);
    machine_open(f);
    CHECK_EQ(storage_local(f->store, STORAGE_LOCAL_CLEAN).len, 8); /* the record of a clean stop */
    wait_for(c, &big);
    settle(c, 1, STORES_1_TO_3);
    compare(c, 1);
    cluster_free(c);
    buf_free(&body);
}

/* The leader's disk has no room for the next log segment, while the other members store its entries. Without these
 * entries in its own log, the leader can apply nothing new, and does not even serve reads. So another member must lead
 * instead. */
TEST(log_leader_on_a_full_disk_transfers_its_leadership)
{
    struct cluster *c = cluster_new(8);
    struct machine *m = leader(c);
    struct put big = { .done = true };
    struct buf body = { 0 };
    struct err e = { 0 };
    uint64_t available, total;
    CHECK_EQ(put_now(c, m, "k", "v"), ERR_OK);
    run_for(c, 3 * SECOND);
    CHECK_OK(env_disk_free(m->env, "/store", &available, &total, &e), e);
    sim_disk_set_capacity(m->disk, total - available + (900 << 10)); /* less than a segment */
    /* writes until a write does not end, because the log of `m` needs a new segment */
    for (int i = 0; i < 200 && big.done; i++) {
        big_start(m, &big, &body, 40 << 10);
        for (int k = 0; k < 100 && !big.done; k++)
            run_for(c, 10 * MS);
    }
    CHECK(!big.done && m->regions->log_writer.syncing);
    run_for(c, 5 * SECOND);
    CHECK(leader(c) != m);
    CHECK_STR(get_now(c, leader(c), "k"), "v");
    sim_disk_set_capacity(m->disk, 0); /* unlimited again */
    settle(c, 1, STORES_1_TO_3);
    compare(c, 1);
    cluster_free(c);
    buf_free(&body);
}

/* Lets the compactions of a store claim all of its disk, or end. The memory engine has none of its own. */
static void claim_disk(struct cluster *c, struct machine *m, bool claims)
{
    sim_world_stall_lane(m->world, ENV_LANE_BULK, claims ? 10 * SECOND : 0);
    run_for(c, 2 * SECOND); /* the stalled job replaces the claim, but no other follows it */
    struct disk_account *a = storage_account(m->store);
    disk_account_looked(a, &(struct disk_look){ a->compactions, claims ? UINT64_C(1) << 50 : 0,
                                                .is_busy = claims });
}

TEST(log_gets_only_small_entries_while_compactions_have_the_room)
{
    struct cluster *c = cluster_new(10);
    struct machine *m = leader(c), *f = follower(c, 1);
    struct put big;
    struct buf body = { 0 };
    put_many(m, 10);
    settle(c, 1, STORES_1_TO_3);
    claim_disk(c, m, true);
    big_start(m, &big, &body, 40 << 10);
    CHECK(big.done && big.write.rc == ERR_SERVER_IS_BUSY && big.write.backoff_ms > 0);
    CHECK_EQ(put_now(c, m, "k", "v"), ERR_OK);
    claim_disk(c, m, false);
    settle(c, 1, STORES_1_TO_3);

    /* The leader does not know yet that the follower has no room. */
    claim_disk(c, f, true);
    raft_index last = info_of(f, 1).last;
    put_big(c, m, 40 << 10);
    run_for(c, 3 * SECOND);
    CHECK_EQ(info_of(f, 1).last, last);
    claim_disk(c, f, false);
    run_for(c, 10 * SECOND);
    settle(c, 1, STORES_1_TO_3);
    compare(c, 1);
    cluster_free(c);
    buf_free(&body);
}

static void do_nothing(struct env_job *job)
{
    (void)job;
}

/* Returns the result of a large write to a leader whose engine has not looked at its files since the start. */
static err_t put_before_first_look(uint64_t free_bytes)
{
    struct cluster *c = cluster_new(11);
    struct machine *m = leader(c);
    struct env_job slow = { .run = do_nothing, .done = do_nothing };
    struct put big;
    struct buf body = { 0 };
    uint64_t available, total;
    CHECK_EQ(env_disk_free(m->env, "/store", &available, &total, NULL), ERR_OK);
    sim_disk_set_capacity(m->disk, total - available + free_bytes);
    restart(m, SIM_CRASH_KILL);
    sim_world_stall_lane(m->world, ENV_LANE_BULK, 60 * SECOND);
    env_work(m->regions->lanes.bulk, &slow); /* the look waits behind this job */
    settle(c, 1, STORES_1_TO_3);
    hand_over(c, 1, m);
    CHECK_EQ(put_now(c, m, "k", "v"), ERR_OK);
    big_start(m, &big, &body, 40 << 10);
    wait_for(c, &big);
    CHECK(!storage_account(m->store)->has_looked);
    run_for(c, 60 * SECOND);
    put_big(c, m, 40 << 10);
    cluster_free(c);
    buf_free(&body);
    return big.write.rc;
}

TEST(large_writes_wait_for_the_engines_first_look_only_on_a_short_disk)
{
    CHECK_EQ(put_before_first_look(500 << 20), ERR_SERVER_IS_BUSY);
    CHECK_EQ(put_before_first_look(UINT64_C(2) << 30), ERR_OK);
}

static void fill_to_4_percent(struct cluster *c, struct machine *m)
{
    uint64_t available, total;
    CHECK_EQ(env_disk_free(m->env, "/store", &available, &total, NULL), ERR_OK);
    m->regions->config.disk_reserve_percent = 10;
    sim_disk_set_capacity(m->disk, (total - available) * 100 / 96);
    run_for(c, 3 * SECOND);
}

TEST(changes_keep_their_room_while_a_compaction_borrows_it)
{
    enum { MIB = 1 << 20 };
    struct cluster *c = cluster_new(10);
    struct region_store *rs = leader(c)->regions;
    struct disk_account *a = storage_account(rs->store);
    disk_account_measured(a, &(struct disk_measurement){ 1000 * MIB, .available = 110 * MIB,
                                                         .reserve_percent = 5,
                                                         .has_compactions = true });
    disk_account_looked(a, &(struct disk_look){ a->compactions, 40 * MIB, .is_busy = true });
    CHECK_EQ(region_disk_space_for_changes(rs), 0);
    rs->maintenance.storage.engine.running_compactions = 1;
    CHECK_EQ(region_disk_space_for_changes(rs),
             (110 + 40) * MIB - disk_account_floor(a, DISK_FOR_CHANGES));
    a->available = disk_account_floor(a, DISK_FOR_WRITE);
    CHECK_EQ(region_disk_space_for_changes(rs), 0);
    cluster_free(c);
}

/* Runs a full compaction, during which a snapshot is open. */
static void compact_beside_snapshot(struct cluster *c, struct machine *m)
{
    struct engine *engine = storage_engine(m->store);
    struct engine_snapshot *snapshot = engine_mem.snapshot(engine);
    storage_compact(m->store);
    region_leftovers_tick(m->regions);
    engine_mem.snapshot_free(engine, snapshot);
    run_for(c, 3 * SECOND);
}

TEST(only_the_compaction_of_leftovers_is_repeated_after_a_snapshot)
{
    struct cluster *c = cluster_new(10);
    struct machine *m = leader(c);
    struct region_leftovers *l = &m->regions->maintenance.leftovers;
    *l = (struct region_leftovers){ .has_compacted = true, .began = env_now(m->env) };
    compact_beside_snapshot(c, m);
    CHECK(!l->has_compacted && l->not_before > env_now(m->env));

    *l = (struct region_leftovers){ .has_compacted = true, .began = env_now(m->env) };
    run_for(c, 3 * SECOND);
    compact_beside_snapshot(c, m); /* an operator's, perhaps weeks later */
    CHECK_EQ(l->not_before, 0);
    cluster_free(c);
}

TEST(log_grows_only_while_a_majority_has_room)
{
    struct cluster *c = cluster_new(10);
    struct machine *m = leader(c), *f = follower(c, 1), *g = machine(c, 1 + 2 + 3 - m->id - f->id);
    struct put big;
    struct buf body = { 0 };
    put_many(m, 10);
    settle(c, 1, STORES_1_TO_3);
    CHECK(!region_disk_space_member_is_full(region_find(m->regions, 1)));
    fill_to_4_percent(c, f);
    CHECK(region_disk_space_member_is_full(region_find(m->regions, 1)));
    put_big(c, m, 40 << 10);
    CHECK(!region_voters_are_full(m->regions, 1));
    CHECK(region_has_room_to_lock(m->regions, 1, 8 << 20));
    fill_to_4_percent(c, g);
    big_start(m, &big, &body, 40 << 10);
    CHECK(big.done && big.write.rc == ERR_DISK_FULL);
    CHECK(region_voters_are_full(m->regions, 1));
    CHECK(!region_has_room_to_lock(m->regions, 1, 8 << 20));
    sim_disk_set_capacity(f->disk, 0);
    sim_disk_set_capacity(g->disk, 0);
    run_for(c, 3 * SECOND);
    put_big(c, m, 40 << 10);
    settle(c, 1, STORES_1_TO_3);
    compare(c, 1);
    cluster_free(c);
    buf_free(&body);
}

TEST(log_of_a_full_follower_that_lacks_nothing_is_not_behind)
{
    struct cluster *c = cluster_new(10);
    struct machine *m = leader(c), *f = follower(c, 1);
    fill_to_4_percent(c, f);
    CHECK_EQ(put_now(c, m, "k", "v"), ERR_OK);
    hand_over(c, 1, third_member(c, m, f));
    run_for(c, 10 * SECOND);
    CHECK_EQ(info_of(f, 1).last, info_of(m, 1).last);
    CHECK(!region_disk_space_report(f->regions).falls_behind);
    cluster_free(c);
}

/* A few KiB in each second would take all the room of its compactions in the end. */
TEST(log_of_a_full_follower_gets_no_small_values_without_room)
{
    struct cluster *c = cluster_new(10);
    struct machine *m = leader(c), *f = follower(c, 1);
    fill_to_4_percent(c, f);
    claim_disk(c, f, true);
    raft_index last = info_of(f, 1).last;
    for (int seconds = 0; seconds < 5; seconds++) {
        put_big(c, m, 8 << 10);
        run_for(c, SECOND);
    }
    CHECK_EQ(info_of(f, 1).last, last);
    cluster_free(c);
}

TEST(log_grows_without_a_short_voter_whose_disk_hangs)
{
    struct cluster *c = cluster_new(10);
    struct machine *m = leader(c), *f = follower(c, 1);
    uint64_t available, total;
    CHECK_EQ(env_disk_free(f->env, "/store", &available, &total, NULL), ERR_OK);
    sim_disk_set_capacity(f->disk, total - available + (10 << 20));
    run_for(c, 3 * SECOND);
    sim_world_stall_lane(f->world, ENV_LANE_LOG, 100 * SECOND);
    for (int i = 0; i < 100; i++)
        (void)put_now(c, m, "k", "v");
    run_for(c, 10 * SECOND);
    CHECK_EQ(put_now(c, m, "k", "v"), ERR_OK);
    run_for(c, 100 * SECOND);
    settle(c, 1, STORES_1_TO_3);
    cluster_free(c);
}

/* Nodes may have log segments of different sizes, and each must log every entry that a leader accepts. */
TEST(log_follower_with_smaller_segments_accepts_all_entries_of_its_leader)
{
    struct cluster *c = cluster_new(807);
    struct machine *f = follower(c, 1);
    machine_crash(f, SIM_CRASH_KILL);
    f->segment_bytes = 256 << 10;
    machine_boot(f);
    machine_open(f);
    run_for(c, 3 * SECOND);
    CHECK(leader(c) != f);
    put_big(c, leader(c), 300 << 10);
    settle(c, 1, STORES_1_TO_3);
    compare(c, 1);
    restart(f, SIM_CRASH_LOSE);
    settle(c, 1, STORES_1_TO_3);
    cluster_free(c);
}

/* A follower needs entries that the leader must read from its disk, and no file descriptor is free. The leader must
 * not try again without a pause: its event loop would do nothing else. */
TEST(log_entries_that_cannot_be_read_now_are_read_later)
{
    struct cluster *c = cluster_new(40);
    for (unsigned i = 0; i < MEMBERS; i++) {
        c->machines[i].segment_bytes = 160 << 10;
        restart(&c->machines[i], SIM_CRASH_KILL);
    }
    settle(c, 1, STORES_1_TO_3);
    run_for(c, 3 * SECOND);
    struct machine *m = leader(c), *f = follower(c, 1);
    for (int i = 0; i < 40; i++) /* fills the larger segment from before the restart */
        put_big(c, m, 30 << 10);
    /* `f` misses the entries of several segments */
    f->isolated = true;
    for (int i = 0; i < 45; i++)
        put_big(c, m, 30 << 10);
    /* the next 100 attempts to open a file of the log fail */
    for (unsigned i = 1; i <= 100; i++)
        sim_disk_plan_fault(m->disk, SIM_FAULT_DESCRIPTOR, "/wal/", i);
    f->isolated = false;
    run_for(c, 3 * SECOND);
    uint64_t tries = sim_disk_fault_count(m->disk, SIM_FAULT_DESCRIPTOR);
    CHECK(tries > 3 && tries < 50);
    CHECK(info_of(f, 1).last < info_of(m, 1).last);
    settle(c, 1, STORES_1_TO_3);
    compare(c, 1);
    CHECK_EQ(region_stats(f->regions)->snapshots_received, 0);
    cluster_free(c);
}

/* One follower writes its log so slowly that the other members commit the writes without it. The leader must not send
 * it all entries at once: the follower would have to keep them in memory until they are written. */
TEST(log_that_is_slow_does_not_fill_the_memory_of_a_follower)
{
    struct cluster *c = cluster_new(42);
    struct machine *m = leader(c), *f = follower(c, 1);
    put_many(m, 10);
    settle(c, 1, STORES_1_TO_3);
    sim_world_stall_lane(f->world, ENV_LANE_LOG, 100 * SECOND);
    for (int i = 0; i < 120; i++)
        put_big(c, m, 100 << 10);
    CHECK(region_find(f->regions, 1)->log.entries.bytes < 6 << 20);
    run_for(c, 100 * SECOND);
    settle(c, 1, STORES_1_TO_3);
    compare(c, 1);
    CHECK_EQ(region_stats(f->regions)->snapshots_received, 0);
    cluster_free(c);
}

/* Returns how many bytes of log entries the store has in memory. */
static size_t entry_bytes(const struct region_store *rs)
{
    size_t bytes = 0;
    list_for_each(node, &rs->regions)
        bytes += container_of(node, struct region, node)->log.entries.bytes;
    return bytes;
}

/* Many regions get writes, and the log of one follower is so slow that it falls behind in all of them. Its store must
 * not keep all their entries in memory, but every region must still make progress there. */
TEST(log_that_is_slow_does_not_fill_the_memory_of_a_store_with_many_regions)
{
    enum { REGIONS = 40, ROUNDS = 20, VALUE = 10 << 10, LIMIT = 512 << 10 };
    struct cluster *c = cluster_new(43);
    struct machine *m = leader(c), *f = follower(c, 1);
    static struct put puts[REGIONS];
    struct buf bodies[REGIONS] = { 0 };
    char key[16];
    size_t peak_bytes = 0;
    for (unsigned i = 1; i < REGIONS; i++) {
        snprintf(key, sizeof key, "k%02u", i);
        split_at(c, i, key, i + 1);
    }
    for (unsigned i = 0; i < REGIONS; i++)
        hand_over(c, i + 1, m);
    f->regions->config.cache_bytes = LIMIT;
    sim_world_set_lane_time(f->world, ENV_LANE_LOG, SECOND, SECOND);
    for (unsigned round = 0; round < ROUNDS; round++) {
        for (unsigned i = 0; i < REGIONS; i++) {
            snprintf(key, sizeof key, "k%02u", i);
            big_start_at(m, &puts[i], &bodies[i], key, VALUE);
        }
        for (unsigned i = 0; i < REGIONS; i++)
            wait_for(c, &puts[i]);
    }
    for (int i = 0; i < 2000; i++) {
        run_for(c, 10 * MS);
        /* durable entries that are just being applied have a limit of their own: see the next test */
        if (!f->regions->applier.running && entry_bytes(f->regions) > peak_bytes)
            peak_bytes = entry_bytes(f->regions);
    }
    CHECK(peak_bytes > LIMIT && peak_bytes < 2 * LIMIT + VALUE);
    for (unsigned i = 0; i < REGIONS; i++) {
        settle(c, i + 1, STORES_1_TO_3);
        compare(c, i + 1);
        buf_free(&bodies[i]);
    }
    CHECK_EQ(region_stats(f->regions)->snapshots_received, 0);
    cluster_free(c);
}

/* Returns how many bytes of log entries the apply tasks have in memory. */
static size_t task_bytes(const struct list *tasks)
{
    size_t bytes = 0;
    list_for_each(node, tasks) {
        const struct region_apply_task *t = container_of(node, struct region_apply_task, node);
        for (uint32_t i = 0; i < t->count; i++)
            bytes += t->entries[i] != NULL ? t->entries[i]->len : 0;
    }
    return bytes;
}

/* The engine of a follower hangs, but its log works. The log has the entries that cannot be applied yet, so they must
 * not stay in memory. */
TEST(log_entries_that_wait_for_the_engine_do_not_fill_the_memory)
{
    enum { REGIONS = 4, VALUES = 60, VALUE = 100 << 10, LIMIT = 1 << 20 };
    struct cluster *c = cluster_new(44);
    struct machine *m = leader(c), *f = follower(c, 1);
    struct put p;
    struct buf body = { 0 };
    char key[] = "k0";
    for (unsigned i = 1; i < REGIONS; i++) {
        key[1] = (char)('0' + i);
        split_at(c, i, key, i + 1);
    }
    for (unsigned i = 0; i < REGIONS; i++)
        hand_over(c, i + 1, m);
    f->regions->config.cache_bytes = LIMIT;
    sim_world_stall_lane(f->world, ENV_LANE_APPLY, 60 * SECOND);
    for (unsigned i = 0; i < REGIONS * VALUES; i++) {
        key[1] = (char)('0' + i % REGIONS);
        big_start_at(m, &p, &body, key, VALUE);
        wait_for(c, &p);
    }
    run_for(c, 3 * SECOND);
    CHECK(f->regions->applier.running);
    size_t bytes = entry_bytes(f->regions) + task_bytes(&f->regions->applier.tasks);
    CHECK(bytes < REGIONS * (3 << 20));
    run_for(c, 60 * SECOND);
    for (unsigned i = 0; i < REGIONS; i++) {
        settle(c, i + 1, STORES_1_TO_3);
        compare(c, i + 1);
    }
    CHECK_EQ(region_stats(f->regions)->snapshots_received, 0);
    buf_free(&body);
    cluster_free(c);
}

TEST_MAIN()
