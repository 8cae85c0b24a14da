/* Reads that are confirmed by rounds between stores, and regions that hibernate meanwhile. */
#include "testing/fixture_change.inc"

static void use_rounds(struct machine *m)
{
    m->regions->config.without_leases = true;
    region_store_allow_rounds(m->regions, true);
}

/* Returns a cluster whose region 1 hibernates, has `voters` voters, and has "k" = "old". */
static struct cluster *cluster_with_rounds(uint64_t seed, unsigned voters)
{
    struct cluster *c = cluster_of(seed, voters, /* behind_max */ 0);
    for (unsigned i = 1; i <= voters; i++)
        use_rounds(machine(c, i));
    for (unsigned i = MEMBERS + 1; i <= voters; i++) {
        change_one(c, 1, RAFT_CC_LEARNER, /* peer */ 100 + i, /* store */ i);
        run_for(c, 3 * SECOND);
        change_one(c, 1, RAFT_CC_VOTER, /* peer */ 100 + i, /* store */ i);
    }
    CHECK_EQ(put_now(c, leader(c), "k", "old"), ERR_OK);
    run_for(c, 5 * SECOND);
    CHECK(info_of(leader(c), 1).asleep);
    return c;
}

static void get_start(struct machine *m, struct get *g)
{
    *g = (struct get){ .read = { .ns = 1,
                                 .key = BYTES("k"),
                                 .value = &g->value,
                                 .deadline = env_now(m->env) + 10 * SECOND,
                                 .done = get_done } };
    region_get(m->regions, &g->read);
    env_timer_start(m->env, &m->kick, 0);
}

static err_t get_wait(struct machine *m, struct get *g)
{
    while (!g->done)
        CHECK(sim_world_turn(m->world));
    buf_free(&g->value);
    return g->read.rc;
}

/* Returns how long a successful get takes. */
static uint64_t get_ns(struct machine *m)
{
    struct get g;
    uint64_t began = env_now(m->env);
    get_start(m, &g);
    CHECK_EQ(get_wait(m, &g), ERR_OK);
    return env_now(m->env) - began;
}

TEST(read_rounds_wake_no_region_and_ask_only_the_nearest_voter)
{
    struct cluster *c = cluster_with_rounds(900, MEMBERS);
    struct machine *m = leader(c), *far = follower(c, 1), *near = third_member(c, m, far);
    for (unsigned round = 0; round < 2; round++) {
        far->is_far = true;
        run_for(c, 200 * MS);
        uint64_t messages = m->regions->stats.messages_out,
                 batches = far->regions->stats.batches_out;
        for (unsigned i = 0; i < 200; i++)
            CHECK(get_ns(m) < 5 * MS);
        CHECK(info_of(m, 1).asleep && info_of(near, 1).asleep && info_of(far, 1).asleep);
        CHECK_EQ(m->regions->stats.messages_out, messages);
        CHECK(far->regions->stats.batches_out - batches < 10); /* its heartbeats */
        far->is_far = false;
        far = near;
        near = third_member(c, m, far);
    }
    run_for(c, SECOND);
    CHECK(info_of(m, 1).reads_per_s > 1);
    cluster_free(c);
}

/* Programs before cluster version 8 do not answer, and a lease needs heartbeats. */
TEST(read_rounds_are_used_only_if_allowed_and_without_leases)
{
    for (unsigned has_leases = 0; has_leases < 2; has_leases++) {
        struct cluster *c = cluster_with_rounds(901, MEMBERS);
        struct machine *m = leader(c);
        m->regions->config.without_leases = !has_leases;
        region_store_allow_rounds(m->regions, has_leases);
        CHECK(get_ns(m) < 5 * MS);
        run_for(c, 3 * SECOND);
        CHECK(!info_of(m, 1).asleep);
        for (size_t i = 0; i < m->regions->links.count; i++)
            CHECK_EQ(m->regions->links.items[i]->rounds.asked, 0);
        cluster_free(c);
    }
}

TEST(read_rounds_ask_another_voter_if_the_nearest_is_late)
{
    struct cluster *c = cluster_with_rounds(902, MEMBERS);
    struct machine *m = leader(c), *near = follower(c, 1);
    third_member(c, m, near)->is_far = true;
    near->isolated = true;
    uint64_t first = get_ns(m);
    CHECK(first > 10 * MS && first < 20 * MS);
    CHECK(get_ns(m) < 5 * MS);
    CHECK(info_of(m, 1).asleep);
    cluster_free(c);
}

TEST(read_rounds_that_are_lost_are_replaced_by_read_index)
{
    struct cluster *c = cluster_with_rounds(903, MEMBERS);
    struct machine *m = leader(c);
    struct get g;
    m->isolated = true;
    get_start(m, &g);
    run_for(c, 50 * MS);
    m->isolated = false;
    run_for(c, 300 * MS);
    CHECK(g.done);
    CHECK_EQ(get_wait(m, &g), ERR_OK);
    cluster_free(c);
}

/* The leader hibernates, and its machine stops. So it learns only from the answer that it was replaced.
 * `has_asked`: its clocks stop too, and the answer to an earlier read arrives first, with the old term. */
static void read_after_pause(bool has_asked)
{
    struct cluster *c = cluster_with_rounds(904, MEMBERS);
    struct machine *m = leader(c), *f = follower(c, 1);
    struct get early, late;
    struct buf answer = { 0 };
    third_member(c, m, f)->is_far = true;
    if (has_asked)
        get_start(m, &early);
    while (has_asked && answer.len == 0) {
        CHECK(sim_world_turn(m->world));
        list_for_each(node, &c->on_the_way) {
            struct parcel *p = container_of(node, struct parcel, node);
            struct region_batch_reader reader = { 0 };
            CHECK_EQ(region_batch_open(&reader, buf_bytes(&p->body), NULL), ERR_OK);
            if (reader.status.answer.items.len > 0)
                CHECK_EQ(buf_append(&answer, buf_bytes(&p->body)), ERR_OK);
        }
    }
    m->isolated = true;
    if (has_asked)
        sim_world_pause(m->world, 5 * SECOND);
    else /* a store whose clocks stood still would refuse the next answer for its stamp */
        sim_world_freeze(m->world, 5 * SECOND);
    run_for(c, 3 * SECOND);
    CHECK_EQ(put_now(c, leader(c), "k", "new"), ERR_OK);
    while (sim_world_frozen(m->world))
        run_for(c, MS / 10);
    run_for(c, 5 * MS); /* the batches from the time of the pause are lost */
    CHECK(info_of(m, 1).leads && info_of(m, 1).asleep);
    get_start(m, &late);
    if (has_asked) {
        run_for(c, MS);
        CHECK_EQ(region_store_receive(m->regions, f->id, buf_bytes(&answer), NULL), ERR_OK);
        CHECK(early.done && !late.done);
        CHECK_EQ(get_wait(m, &early), ERR_OK);
    }
    m->isolated = false;
    CHECK_EQ(get_wait(m, &late), ERR_NOT_LEADER);
    buf_free(&answer);
    cluster_free(c);
}

TEST(read_rounds_confirm_no_read_of_a_replaced_leader)
{
    read_after_pause(/* has_asked */ false);
}

TEST(read_rounds_answer_confirms_no_later_read)
{
    read_after_pause(/* has_asked */ true);
}

TEST(read_rounds_need_a_majority_of_five_voters)
{
    struct cluster *c = cluster_with_rounds(905, /* voters */ 5);
    struct machine *m = leader(c);
    struct get g;
    CHECK(get_ns(m) < 5 * MS);
    for (unsigned i = 1; i <= 2; i++)
        machine(c, (m->id + i - 1) % 5 + 1)->isolated = true;
    CHECK(get_ns(m) < 35 * MS);
    CHECK(info_of(m, 1).asleep);
    machine(c, (m->id + 2) % 5 + 1)->isolated = true;
    get_start(m, &g);
    CHECK_EQ(get_wait(m, &g), ERR_NOT_LEADER);
    cluster_free(c);
}

/* Reads that always overlap keep the region in rs->awake. The ticks of that time must not count as silence of the
 * followers when the group wakes. */
TEST(read_rounds_leader_that_wakes_after_many_reads_stays_the_leader)
{
    struct cluster *c = cluster_with_rounds(906, MEMBERS);
    struct machine *m = leader(c);
    raft_term term = info_of(m, 1).term;
    enum { AT_ONCE = 10, GETS = 3000 };
    struct get gets[AT_ONCE];
    m->distance_ns = 2 * MS;
    for (unsigned i = 0; i < GETS + AT_ONCE; i++) {
        if (i >= AT_ONCE)
            CHECK_EQ(get_wait(m, &gets[i % AT_ONCE]), ERR_OK);
        if (i < GETS)
            get_start(m, &gets[i % AT_ONCE]);
        if (i == GETS - 200) {
            CHECK(info_of(m, 1).asleep);
            region_store_unreachable(m->regions, follower(c, 1)->id);
        }
        run_for(c, MS);
    }
    run_for(c, 3 * SECOND);
    CHECK(info_of(m, 1).leads && info_of(m, 1).term == term);
    cluster_free(c);
}

TEST(read_rounds_let_a_region_hibernate_soon_after_its_last_write)
{
    struct cluster *c = cluster_with_rounds(907, MEMBERS);
    struct machine *m = leader(c);
    CHECK_EQ(put_now(c, m, "k", "new"), ERR_OK);
    run_for(c, 500 * MS);
    for (unsigned i = 1; i <= MEMBERS; i++) {
        CHECK(info_of(machine(c, i), 1).asleep);
        CHECK_EQ(info_of(machine(c, i), 1).applied, info_of(m, 1).applied);
    }
    CHECK_STR(get_now(c, m, "k"), "new");
    cluster_free(c);
}

/* A region that is only read hibernates, and must fail over about as fast as one that is awake. */
TEST(read_rounds_region_gets_a_new_leader_soon)
{
    for (uint64_t seed = 910; seed < 926; seed++) {
        struct cluster *c = cluster_with_rounds(seed, MEMBERS);
        struct machine *m = leader(c), *a = follower(c, 1), *b = third_member(c, m, a);
        bool closes_connections = seed % 2 == 0;
        for (unsigned i = 0; i < seed % 16 * 10; i++)
            (void)get_ns(m);
        m->isolated = true;
        if (closes_connections) {
            region_store_unreachable(a->regions, m->id);
            region_store_unreachable(b->regions, m->id);
        }
        run_for(c, closes_connections ? 1350 * MS : 1850 * MS);
        CHECK(region_leads(a->regions, 1, NULL) || region_leads(b->regions, 1, NULL));
        cluster_free(c);
    }
}

TEST_MAIN()
