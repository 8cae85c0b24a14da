/* Regions without another replica refuse writes of unreadable rows, and wait for their files (waiting.h). */
#include "waiting.h"

#include "testing/fixture_change.inc"

static const char value[] = "0123456789012345678901234567890";

/* Store 1 has the only voter of region 20, with the keys k5 to k9. */
static struct cluster *with_one_voter(uint64_t seed, bool has_learner)
{
    struct cluster *c = cluster_of(seed, MEMBERS, /* behind_max */ 0);
    put_many(leader(c), 10);
    split_at(c, 1, "k5", 20);
    settle(c, 20, STORES_1_TO_3);
    hand_over(c, 20, machine(c, 1));
    remove_peer(c, 20, info_of(machine(c, 2), 20).peer_id);
    if (has_learner)
        change_one(c, 20, RAFT_CC_LEARNER, info_of(machine(c, 3), 20).peer_id, 0);
    else
        remove_peer(c, 20, info_of(machine(c, 3), 20).peer_id);
    run_for(c, 5 * SECOND);
    return c;
}

static void withhold_engine(struct machine *m)
{
    machine_crash(m, SIM_CRASH_KILL);
    sim_disk_withhold(m->disk, "/store/db/CURRENT", ERR_NOT_FOUND);
    machine_boot(m);
    CHECK_EQ(storage_order_waiting(m->env, "/store", NULL), ERR_OK);
    machine_open(m);
    CHECK(storage_lacks_file(m->store, NULL));
}

static void check_returns(struct cluster *c, struct machine *m)
{
    sim_disk_return_files(m->disk);
    restart(m, SIM_CRASH_KILL);
    run_for(c, 5 * SECOND);
    CHECK_STR(get_now(c, m, "k7"), value);
    CHECK(!storage_lacks_file(m->store, NULL));
}

/* Makes two writes in one engine batch, behind a slow one. The first needs an unreadable row. */
static void refuse_write(struct cluster *c, struct machine *m, struct put ret[2])
{
    engine_mem_fail_reads(storage_engine(m->store), 1u << ENGINE_CAS);
    sim_world_stall_lane(m->world, ENV_LANE_APPLY, 50 * MS);
    struct put slow;
    cas_start(m, &slow, "k8", /* from */ 0, /* seq */ 1);
    run_for(c, 10 * MS);
    cas_start(m, &ret[0], "k9", /* from */ 0, /* seq */ 2);
    run_for(c, 10 * MS);
    put_start(m, &ret[1], "k7", "new", 10 * SECOND);
    wait_for(c, &ret[1]);
    CHECK(slow.done && ret[0].done);
}

TEST(no_write_behind_a_refused_one_is_seen_before_the_refusal_is_durable)
{
    struct cluster *c = with_one_voter(650, /* has_learner */ false);
    struct put puts[2];
    refuse_write(c, machine(c, 1), puts);
    CHECK(puts[0].write.rc == ERR_UNAVAILABLE && puts[1].write.rc == ERR_UNAVAILABLE);
    CHECK_STR(get_now(c, machine(c, 1), "k7"), value);
    CHECK_EQ(put_now(c, machine(c, 1), "k7", "new"), ERR_OK);
    cluster_free(c);
}

/* Each refusal after the log costs a flush, and a split cannot be refused there at all. */
TEST(a_region_without_its_records_proposes_nothing_that_needs_them)
{
    struct cluster *c = with_one_voter(656, /* has_learner */ false);
    struct machine *m = machine(c, 1);
    struct put put;
    CHECK_EQ(cas_now(c, m, "k8", /* from */ 0, /* seq */ 1, &put), ERR_OK);
    CHECK_EQ(storage_flush(m->store, NULL), ERR_OK);
    restart(m, SIM_CRASH_KILL);
    run_for(c, 5 * SECOND);
    engine_mem_fail_reads(storage_engine(m->store), 1u << ENGINE_SESSIONS);
    CHECK_EQ(cas_now(c, m, "k9", /* from */ 0, /* seq */ 2, &put), ERR_UNAVAILABLE);
    run_for(c, 500 * MS);
    struct region_info info = info_of(m, 20);
    CHECK_EQ(cas_now(c, m, "k9", /* from */ 0, /* seq */ 3, &put), ERR_UNAVAILABLE);
    CHECK_EQ(region_split(m->regions, 20, epoch_of(&info), encoded("k7"), /* right */ 30,
                          &(uint64_t){ 300 }, /* count */ 1, NULL),
             ERR_UNAVAILABLE);
    CHECK_EQ(info_of(m, 20).last, info.last);
    CHECK_EQ(put_now(c, m, "k7", "new"), ERR_OK);
    engine_mem_fail_reads(storage_engine(m->store), /* families */ 0);
    split_at(c, 20, "k7", 30);
    cluster_free(c);
}

/* Region 20 ends at k7, and region 30 follows. No read has met their unreadable records yet. */
static struct cluster *with_unreadable_records(uint64_t seed)
{
    struct cluster *c = with_one_voter(seed, /* has_learner */ false);
    struct machine *m = machine(c, 1);
    struct put put;
    CHECK_EQ(cas_now(c, m, "k8", /* from */ 0, /* seq */ 1, &put), ERR_OK);
    split_at(c, 20, "k7", 30);
    CHECK_EQ(storage_flush(m->store, NULL), ERR_OK);
    restart(m, SIM_CRASH_KILL);
    run_for(c, 5 * SECOND);
    engine_mem_fail_reads(storage_engine(m->store), 1u << ENGINE_SESSIONS);
    CHECK(!storage_is_in_doubt(m->store, NULL));
    return c;
}

TEST(a_split_or_merge_that_is_the_first_to_need_unreadable_records_is_refused)
{
    for (unsigned merges = 0; merges <= 1; merges++) {
        struct cluster *c = with_unreadable_records(658);
        struct machine *m = machine(c, 1);
        struct region_info left = info_of(m, 20), right = info_of(m, 30);
        err_t rc = merges ? region_merge(m->regions, 20, epoch_of(&left), epoch_of(&right), NULL)
                          : region_split(m->regions, 30, epoch_of(&right), encoded("k9"),
                                         /* right */ 40, &(uint64_t){ 400 }, /* count */ 1, NULL);
        run_for(c, 5 * SECOND);
        CHECK_EQ(rc, ERR_UNAVAILABLE);
        CHECK_EQ(put_now(c, m, "k7", "new"), ERR_OK);
        cluster_free(c);
    }
}

TEST(a_waiting_region_returns_although_its_last_write_was_refused)
{
    struct cluster *c = with_one_voter(651, /* has_learner */ false);
    struct machine *m = machine(c, 1);
    struct put put;
    engine_mem_fail_reads(storage_engine(m->store), 1u << ENGINE_CAS);
    CHECK_EQ(cas_now(c, m, "k9", /* from */ 0, /* seq */ 1, &put), ERR_UNAVAILABLE);
    withhold_engine(m);
    check_returns(c, m);
    cluster_free(c);
}

static bool exists(struct env *env, const char *path)
{
    return env_stat(env, path, &(bool){ 0 }, &(uint64_t){ 0 }, NULL) == ERR_OK;
}

/* Salvages a copy of the machine's disk, and cuts its power at this disk operation. False: the start had fewer. */
static bool cut_salvage(struct machine *m, uint64_t effect)
{
    struct storage_config config = machine_store_config(m);
    struct sim_disk *disk = sim_disk_copy(m->disk, effect);
    struct storage *store = NULL;
    bool was_cut = false;
    sim_disk_withhold(disk, "/store/db/CURRENT", ERR_NOT_FOUND);
    for (unsigned start = 0; start < 2; start++) {
        struct sim_world *world = sim_world_new(2 * effect + start, disk);
        struct env *env = sim_world_env(world);
        if (start == 0 || !exists(env, "/store/db/ready"))
            CHECK_EQ(storage_order_waiting(env, "/store", NULL), ERR_OK);
        sim_disk_stop_at(disk, start == 0 ? sim_disk_effects(disk) + effect : 0);
        if (storage_open(env, &config, &store, NULL) == ERR_OK)
            storage_abandon(store);
        CHECK(start == 0 || exists(env, "/store/db/" STORAGE_WAITING "/IDENT"));
        was_cut = was_cut || sim_disk_stopped(disk);
        sim_disk_crash(disk, SIM_CRASH_LOSE);
        sim_world_close(world);
    }
    sim_disk_free(disk);
    return was_cut;
}

TEST(no_power_cut_ends_the_waiting_or_brings_it_back)
{
    struct cluster *c = with_one_voter(658, /* has_learner */ false);
    struct machine *m = machine(c, 1);
    uint64_t effect = 1;
    while (cut_salvage(m, effect))
        effect++;
    CHECK(effect > 20);
    withhold_engine(m);
    restart(m, SIM_CRASH_LOSE);
    check_returns(c, m);
    machine_crash(m, SIM_CRASH_LOSE);
    machine_boot(m);
    CHECK(!exists(m->env, "/store/db/" STORAGE_WAITING));
    machine_open(m);
    cluster_free(c);
}

TEST(a_whole_learner_heals_a_waiting_region)
{
    struct cluster *c = with_one_voter(652, /* has_learner */ true);
    struct machine *m = machine(c, 1);
    withhold_engine(m);
    run_for(c, 60 * SECOND);
    CHECK(!storage_has_holes(m->store) && !storage_lacks_file(m->store, NULL));
    CHECK_STR(get_now(c, leader_of(c, 20), "k7"), value);
    cluster_free(c);
}

static void note_state(void *state, const struct region_changes_span *span)
{
    if (span->region == 20)
        *(enum region_changes_state *)state = span->state;
}

static void ignore_part(void *user, const struct region_changes_span *span)
{
    (void)user, (void)span;
}

/* The log has released the entries of these writes, so the store does not know their stamps. */
TEST(a_waiting_region_does_not_claim_to_have_all_changes)
{
    struct cluster *c = with_one_voter(653, /* has_learner */ false);
    struct machine *m = machine(c, 1);
    enum region_changes_state found = 0;
    uint64_t before = region_hlc(m->regions);
    write_and_flush(c, 20, "k9", /* away */ NULL);
    for (unsigned i = 0; i < 40; i++)
        put_big(c, leader_of(c, 1), 100000);
    write_and_flush(c, 1, "k1", /* away */ NULL);
    uint64_t after = region_hlc(m->regions);
    withhold_engine(m);
    region_change_log_keep(m->regions);
    run_for(c, 10 * SECOND);
    region_change_log_survey(m->regions, before, after, note_state, ignore_part, &found);
    CHECK_EQ(found, REGION_CHANGES_LOST);
    cluster_free(c);
}

TEST(a_region_without_room_for_its_rows_goes_on_waiting)
{
    struct cluster *c = with_one_voter(654, /* has_learner */ false);
    struct machine *m = machine(c, 1);
    struct err cause;
    uint64_t available, total;
    for (char key[] = "k8a"; key[2] <= 'z'; key[2]++) {
        struct put put;
        struct buf body = { 0 };
        big_start_at(m, &put, &body, key, 500000);
        wait_for(c, &put);
        buf_free(&body);
    }
    write_and_flush(c, 20, "k9", /* away */ NULL);
    withhold_engine(m);
    run_for(c, 30 * SECOND);
    CHECK_EQ(env_disk_free(m->env, "/store", &available, &total, NULL), ERR_OK);
    sim_disk_set_capacity(m->disk, total - available + (4 << 20));
    sim_disk_return_files(m->disk);
    restart(m, SIM_CRASH_KILL);
    CHECK(storage_lacks_file(m->store, &cause));
    if (strstr(cause.msg, "make room") == NULL)
        fail_msg("%s", cause.msg);
    sim_disk_set_capacity(m->disk, total);
    check_returns(c, m);
    cluster_free(c);
}

/* The store has skipped the step in a hole, so it has not counted its bytes. */
TEST(a_region_that_returns_is_measured_again)
{
    struct cluster *c = with_one_voter(657, /* has_learner */ false);
    struct machine *m = machine(c, 1);
    run_for(c, 20 * SECOND);
    CHECK_EQ(storage_flush(m->store, NULL), ERR_OK);
    restart(m, SIM_CRASH_KILL); /* REGIONS gets the size */
    run_for(c, 500 * MS);
    put_step(c, m, "k9x", /* value_bytes */ 20);
    uint64_t bytes = info_of(m, 20).bytes;
    withhold_engine(m);
    check_returns(c, m);
    run_for(c, 20 * SECOND);
    CHECK(info_of(m, 20).measured);
    CHECK_EQ(info_of(m, 20).bytes, bytes);
    cluster_free(c);
}

TEST(a_region_that_is_given_up_is_measured_again)
{
    struct cluster *c = with_one_voter(655, /* has_learner */ false);
    struct machine *m = machine(c, 1);
    run_for(c, 20 * SECOND);
    CHECK_EQ(storage_flush(m->store, NULL), ERR_OK);
    restart(m, SIM_CRASH_KILL); /* REGIONS gets the size */
    withhold_engine(m);
    CHECK(info_of(m, 20).measured && info_of(m, 20).live_bytes > 0);
    m->regions->config.accept_loss = true;
    run_for(c, 20 * SECOND);
    CHECK_STR(get_now(c, m, "k7"), "");
    CHECK(info_of(m, 20).measured && info_of(m, 20).live_bytes == 0);
    cluster_free(c);
}

TEST_MAIN()
