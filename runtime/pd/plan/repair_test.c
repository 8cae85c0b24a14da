/* The built-in policy with a model of a cluster. Each proposal is checked and then carried out at once. No step costs a
 * region more than one live voter, and in the end nothing is left to propose. */
#include "pd/repair.h"

#include "base/prng.h"
#include "base/test.h"
#include "pd/check_proposal.h"
#include "pd/machines.h"
#include "raft/raft.h"

enum { STORES = 8, REGIONS = 30, PROPOSALS = 64, ROUNDS = 500 };

struct model {
    struct pd_store_view stores[STORES];
    struct pd_region_view regions[REGIONS];
    struct pd_peer_view peers[REGIONS][RAFT_MAX_PEERS];
    size_t store_count, region_count;
    uint64_t next_peer;
    struct pd_repair_config config;
    /* how many proposals were carried out, and how many of them created a directive */
    unsigned carried_out, directives;
};

static struct pd_store_view *store_of(struct model *m, uint64_t id)
{
    return &m->stores[id - 1];
}

static bool is_alive(struct model *m, uint64_t store)
{
    return strcmp(store_of(m, store)->state, "down") != 0;
}

static void add_store(struct model *m, const struct pd_label *label)
{
    m->stores[m->store_count] = (struct pd_store_view){ .id = m->store_count + 1,
                                                        .state = "up",
                                                        .capacity_bytes = 1 << 30,
                                                        .available_bytes = 1 << 29,
                                                        .labels = label,
                                                        .label_count = label != NULL };
    m->store_count++;
}

static void add_region(struct model *m, const uint64_t *stores, size_t n)
{
    size_t at = m->region_count++;
    m->regions[at] = (struct pd_region_view){ .id = at + 1,
                                              .conf_ver = 1,
                                              .version = 1,
                                              .approx_bytes = 1000,
                                              .peers = m->peers[at],
                                              .peer_count = n };
    for (size_t i = 0; i < n; i++)
        m->peers[at][i] = (struct pd_peer_view){ .id = ++m->next_peer, .store = stores[i] };
}

/* Updates counts, liveness and leaders, as heartbeats do. */
static void refresh(struct model *m)
{
    for (size_t i = 0; i < m->store_count; i++)
        m->stores[i].region_count = m->stores[i].leader_count = m->stores[i].incoming =
            m->stores[i].outgoing = 0;
    for (size_t i = 0; i < m->region_count; i++) {
        struct pd_region_view *r = &m->regions[i];
        struct pd_peer_view *leader = NULL;
        unsigned voters = 0, live = 0;
        for (size_t k = 0; k < r->peer_count; k++) {
            struct pd_peer_view *p = &m->peers[i][k];
            store_of(m, p->store)->region_count++;
            p->alive = is_alive(m, p->store);
            voters += !p->learner;
            live += !p->learner && p->alive;
            if (!p->learner && p->alive && (leader == NULL || p->leader))
                leader = p;
        }
        for (size_t k = 0; k < r->peer_count; k++)
            m->peers[i][k].leader = &m->peers[i][k] == leader;
        r->leader_store = live > voters / 2 ? leader->store : 0;
        if (r->leader_store != 0)
            store_of(m, r->leader_store)->leader_count++;
        if (r->to != 0)
            store_of(m, r->to)->incoming++;
        if (r->from != 0)
            store_of(m, r->from)->outgoing++;
    }
}

/* A directive is done when its target store has a voter, and its source store has no replica. */
static void end_directive_if_done(struct pd_region_view *r)
{
    const struct pd_peer_view *to = r->to != 0 ? pd_check_find_peer(r, r->to) : NULL;
    bool arrived = r->to == 0 || (to != NULL && !to->learner);
    if (arrived && (r->from == 0 || pd_check_find_peer(r, r->from) == NULL))
        r->from = r->to = 0;
}

static struct pd_peer_view *peer_of(struct model *m, struct pd_region_view *r, uint64_t store)
{
    const struct pd_peer_view *p = pd_check_find_peer(r, store);
    return &m->peers[r - m->regions][p - r->peers];
}

/* Changes the model as the PD leader and the leader of the region would after this proposal. */
static void carry_out(struct model *m, const struct pd_proposal *p)
{
    struct pd_region_view *r = &m->regions[p->region_id - 1];
    struct pd_peer_view *peers = m->peers[p->region_id - 1];
    r->conf_ver += p->kind == PD_ADD || p->kind == PD_SWAP || p->kind == PD_REMOVE;
    switch (p->kind) {
    case PD_MOVE:
        r->from = p->from_store, r->to = p->to_store;
        m->directives++;
        break;
    case PD_CANCEL:
        r->from = r->to = 0;
        break;
    case PD_TRANSFER_LEADER:
        for (size_t i = 0; i < r->peer_count; i++)
            peers[i].leader = peers[i].store == p->to_store;
        break;
    case PD_ADD:
        peers[r->peer_count++] =
            (struct pd_peer_view){ .id = ++m->next_peer, .store = p->to_store, .learner = true };
        break;
    case PD_SWAP:
        if (p->to_store != 0)
            peer_of(m, r, p->to_store)->learner = false;
        if (p->from_store != 0)
            peer_of(m, r, p->from_store)->learner = true;
        break;
    case PD_REMOVE:
        *peer_of(m, r, p->from_store) = peers[r->peer_count - 1];
        r->peer_count--;
        break;
    default:
        fail_msg("%s is not for repairs", pd_kind_name(p->kind));
    }
    end_directive_if_done(r);
    m->carried_out++;
}

static unsigned live_voters(struct model *m, const struct pd_region_view *r)
{
    unsigned n = 0;
    for (size_t i = 0; i < r->peer_count; i++)
        n += !r->peers[i].learner && is_alive(m, r->peers[i].store);
    return n;
}

/* Makes plans, and carries out their proposals, until a plan has none. pd_check() must accept each proposal, or return
 * ERR_SERVER_IS_BUSY: a later plan proposes it again. */
static void settle(struct model *m)
{
    static struct pd_proposal proposals[PROPOSALS];
    for (int round = 0; round < ROUNDS; round++) {
        struct pd_store_view stores_copy[STORES];
        refresh(m);
        struct pd_view view = { .stores = m->stores,
                                .store_count = m->store_count,
                                .regions = m->regions,
                                .region_count = m->region_count };
        memcpy(stores_copy, m->stores, sizeof stores_copy);
        size_t n = pd_repair(&view, stores_copy, &m->config, proposals, PROPOSALS), done = 0;
        for (size_t i = 0; i < n; i++) {
            struct pd_region_view *r = &m->regions[proposals[i].region_id - 1];
            struct err e = { 0 };
            err_t rc = pd_check(&view, r, &proposals[i], &m->config, &e);
            if (rc == ERR_SERVER_IS_BUSY)
                continue;
            CHECK_OK(rc, e);
            unsigned voters_before = live_voters(m, r);
            carry_out(m, &proposals[i]);
            done++;
            /* a step may cost one live voter, but only if a directive removes it, or if the region has more than
             * three */
            CHECK(live_voters(m, r) + (r->from != 0 || voters_before > 3) >= voters_before);
            refresh(m);
        }
        if (n == 0)
            return;
        CHECK(done > 0);
    }
    fail_msg("it does not settle");
}

/* Creates a cluster whose regions have `replicas` replicas each, distributed evenly over the stores. */
static struct model *model_new(size_t stores, size_t regions, size_t replicas)
{
    struct model *m = calloc(1, sizeof *m);
    m->config = (struct pd_repair_config){ .replicas = 3, .down_ms = 1000, .free_min = 0.1 };
    for (size_t i = 0; i < stores; i++)
        add_store(m, NULL);
    for (size_t i = 0; i < regions; i++) {
        uint64_t on[RAFT_MAX_PEERS];
        for (size_t k = 0; k < replicas; k++)
            on[k] = (i + k) % stores + 1;
        add_region(m, on, replicas);
    }
    return m;
}

/* Marks a store as down for longer than down_ms. */
static void lose_store(struct model *m, uint64_t store)
{
    store_of(m, store)->state = "down";
    store_of(m, store)->heartbeat_age_ms = 2000;
}

/* Checks that every region has `n` live voters, and neither a learner nor a directive. `except`: a store that must have
 * no replica; 0: none. */
static void check_replicas(struct model *m, size_t n, uint64_t except)
{
    for (size_t i = 0; i < m->region_count; i++) {
        const struct pd_region_view *r = &m->regions[i];
        CHECK_EQ(r->peer_count, n);
        CHECK_EQ(live_voters(m, r), n);
        CHECK(except == 0 || pd_check_find_peer(r, except) == NULL);
        CHECK(r->from == 0 && r->to == 0);
    }
}

TEST(repair_a_healthy_cluster_is_left_alone)
{
    struct model *m = model_new(/* stores */ 5, REGIONS, /* replicas */ 3);
    settle(m);
    CHECK_EQ(m->carried_out, 0);
    lose_store(m, 2);
    /* the store has been down for a short time, and may come back */
    store_of(m, 2)->heartbeat_age_ms = 500;
    settle(m);
    CHECK_EQ(m->carried_out, 0);
    free(m);
}

TEST(repair_replaces_what_a_lost_store_held)
{
    struct model *m = model_new(/* stores */ 5, REGIONS, /* replicas */ 3);
    lose_store(m, 2);
    settle(m);
    check_replicas(m, 3, /* except */ 2);
    /* one directive for each replica that store 2 had */
    CHECK_EQ(m->directives, REGIONS * 3 / 5);
    /* Finds the most and the fewest replicas on one store. The lost store 2 is skipped: taking `most` for it changes
     * neither result. */
    uint64_t most = 0, least = REGIONS;
    for (uint64_t id = 1; id <= 5; id++) {
        uint64_t n = id == 2 ? most : store_of(m, id)->region_count;
        most = n > most ? n : most;
        least = n < least ? n : least;
    }
    CHECK(most - (least < most ? least : most) <= 4); /* new replicas are spread over the stores */
    free(m);
}

/* A plan takes its earlier proposals into account when it chooses a store for the next replica. */
TEST(repair_d78_one_plan_uses_all_stores)
{
    struct model *m = model_new(/* stores */ 5, /* regions */ 10, /* replicas */ 3);
    struct pd_proposal proposals[PROPOSALS];
    unsigned moves_to[STORES] = { 0 };
    lose_store(m, 2);
    refresh(m);
    struct pd_view view = {
        .stores = m->stores, .store_count = 5, .regions = m->regions, .region_count = 10
    };
    size_t n = pd_repair(&view, m->stores, &m->config, proposals, PROPOSALS);
    CHECK_EQ(n, 6);
    for (size_t i = 0; i < n; i++)
        moves_to[proposals[i].to_store - 1]++;
    for (unsigned i = 0; i < 5; i++)
        /* the lost store 2 gets none of its six replicas, each other store one or two */
        CHECK(i == 1 ? moves_to[i] == 0 : moves_to[i] >= 1 && moves_to[i] <= 2);
    free(m);
}

/* Without a leader a region cannot carry out its directive, but the directive still counts against the limit of
 * concurrent moves. So it must be cancelled when the leader has not reported for down_ms. */
TEST(repair_gives_up_directives_of_regions_without_a_leader)
{
    struct model *m = model_new(/* stores */ 5, /* regions */ 2, /* replicas */ 3);
    struct pd_proposal proposals[PROPOSALS];
    refresh(m);
    struct pd_view view = {
        .stores = m->stores, .store_count = 5, .regions = m->regions, .region_count = 2
    };
    m->config.down_ms = 300000;
    /* region 1 has a directive and no leader; its last report is 1 ms younger than down_ms */
    m->regions[0].from = m->regions[0].peers[1].store;
    m->regions[0].leader_store = 0;
    m->regions[0].report_age_ms = 299999;
    CHECK_EQ(pd_repair(&view, m->stores, &m->config, proposals, PROPOSALS), 0);
    m->regions[0].report_age_ms = 300000;
    CHECK_EQ(pd_repair(&view, m->stores, &m->config, proposals, PROPOSALS), 1);
    CHECK_EQ(proposals[0].kind, PD_CANCEL);
    CHECK_EQ(proposals[0].region_id, 1);
    free(m);
}

/* A replica was about to be removed when the others were lost, and `flotilla recover` has made it the only one. */
TEST(repair_gives_up_the_removal_of_the_only_replica)
{
    struct model *m = model_new(/* stores */ 5, /* regions */ 1, /* replicas */ 1);
    m->regions[0].from = m->regions[0].peers[0].store;
    settle(m);
    check_replicas(m, 3, /* except */ 0);
    free(m);
}

/* The leader's replica was about to be removed when the store of the only other voter began to drain. */
TEST(repair_gives_up_the_removal_of_a_leader_whose_successor_drains)
{
    struct model *m = model_new(/* stores */ 3, /* regions */ 1, /* replicas */ 2);
    uint64_t drained = m->regions[0].peers[1].store;
    m->config.replicas = 1;
    m->regions[0].from = m->regions[0].peers[0].store;
    store_of(m, drained)->state = "draining";
    settle(m);
    check_replicas(m, 1, /* except */ drained);
    free(m);
}

/* A replica was about to be moved when its store was lost, and `flotilla recover` has left only another one. */
TEST(repair_finishes_a_move_whose_source_is_gone)
{
    struct model *m = model_new(/* stores */ 5, /* regions */ 1, /* replicas */ 1);
    m->regions[0].from = 4;
    m->regions[0].to = 5;
    CHECK(m->regions[0].peers[0].store < 4);
    settle(m);
    check_replicas(m, 3, /* except */ 0);
    free(m);
}

TEST(repair_keeps_a_move_until_the_first_heartbeat_of_its_target)
{
    struct model *m = model_new(/* stores */ 4, /* regions */ 1, /* replicas */ 3);
    m->regions[0].from = 2, m->regions[0].to = 4;
    store_of(m, 4)->available_bytes = store_of(m, 4)->capacity_bytes = 0;
    settle(m);
    CHECK_EQ(m->regions[0].to, 4);
    store_of(m, 4)->available_bytes = store_of(m, 4)->capacity_bytes = 1 << 30;
    settle(m);
    check_replicas(m, 3, /* except */ 2);
    free(m);
}

/* There are directives that move replicas to store 5, but its disk has filled up. The replicas must go to other
 * stores. */
TEST(repair_goes_elsewhere_when_the_target_has_filled_up)
{
    struct model *m = model_new(/* stores */ 5, REGIONS, /* replicas */ 3);
    lose_store(m, 2);
    for (size_t i = 0; i < REGIONS; i++)
        if (pd_check_find_peer(&m->regions[i], 2) != NULL &&
            pd_check_find_peer(&m->regions[i], 5) == NULL)
            m->regions[i].from = 2, m->regions[i].to = 5;
    store_of(m, 5)->available_bytes = store_of(m, 5)->capacity_bytes / 10;
    settle(m);
    check_replicas(m, 3, /* except */ 2);
    free(m);
}

TEST(repair_waits_where_no_store_is_left)
{
    struct model *m = model_new(/* stores */ 3, REGIONS, /* replicas */ 3);
    lose_store(m, 2);
    settle(m);
    CHECK_EQ(m->carried_out, 0);
    add_store(m, NULL);
    settle(m);
    check_replicas(m, 3, /* except */ 2);
    free(m);
}

TEST(repair_empties_a_store_that_drains)
{
    struct model *m = model_new(/* stores */ 4, REGIONS, /* replicas */ 3);
    store_of(m, 1)->state = "draining";
    settle(m);
    check_replicas(m, 3, /* except */ 1);
    free(m);
}

/* With one or two stores a region has one replica, because two voters tolerate no failure. With three stores it has
 * three. */
TEST(repair_adds_replicas_as_stores_join)
{
    struct model *m = model_new(/* stores */ 1, REGIONS, /* replicas */ 1);
    add_store(m, NULL);
    settle(m);
    CHECK_EQ(m->carried_out, 0);
    add_store(m, NULL);
    settle(m);
    check_replicas(m, 3, /* except */ 0);
    free(m);
}

TEST(repair_removes_surplus_replicas_but_not_for_a_failed_policy)
{
    struct model *m = model_new(/* stores */ 5, REGIONS, /* replicas */ 5);
    m->config.fallback = true;
    settle(m);
    CHECK_EQ(m->carried_out, 0);
    m->config.fallback = false;
    settle(m);
    check_replicas(m, 3, /* except */ 0);
    free(m);
}

TEST(repair_spreads_over_zones)
{
    static const struct pd_label zones[3] = { { "zone", "a" }, { "zone", "b" }, { "zone", "c" } };
    struct model *m = calloc(1, sizeof *m);
    m->config = (struct pd_repair_config){ .replicas = 3, .down_ms = 1000, .free_min = 0.1 };
    for (size_t i = 0; i < 6; i++)
        add_store(m, &zones[i % 3]);
    for (size_t i = 0; i < REGIONS; i++)
        add_region(m, (uint64_t[]){ i % 6 + 1 }, 1);
    settle(m);
    check_replicas(m, 3, /* except */ 0);
    for (size_t i = 0; i < m->region_count; i++) {
        const struct pd_region_view *r = &m->regions[i];
        unsigned seen = 0; /* one bit for each zone; store n is in zone (n - 1) % 3 */
        for (size_t k = 0; k < 3; k++)
            seen |= 1u << (r->peers[k].store - 1) % 3;
        CHECK_EQ(seen, 7); /* one replica in each zone */
    }
    free(m);
}

/* Stores fail, return and drain in random order. The cluster settles after each event, and in the end every region
 * has three replicas. */
TEST(repair_settles_whatever_happens_to_stores)
{
    for (uint64_t seed = 1; seed <= 200; seed++) {
        struct prng p;
        prng_seed(&p, seed);
        struct model *m = model_new(/* stores */ 5 + seed % 3, REGIONS, /* replicas */ 3);
        for (int event = 0; event < 10; event++) {
            uint64_t id = 1 + prng_below(&p, m->store_count), up = 0;
            struct pd_store_view *s = store_of(m, id);
            for (size_t i = 0; i < m->store_count; i++)
                up += strcmp(m->stores[i].state, "up") == 0;
            if (strcmp(s->state, "up") != 0)
                s->state = "up", s->heartbeat_age_ms = 0;
            else if (up > 3 && prng_chance(&p, 1, 2))
                lose_store(m, id);
            else if (up > 3)
                s->state = "draining";
            settle(m);
        }
        for (size_t i = 0; i < m->store_count; i++)
            m->stores[i].state = "up", m->stores[i].heartbeat_age_ms = 0;
        settle(m);
        check_replicas(m, 3, /* except */ 0);
        free(m);
    }
}

TEST(repair_puts_one_replica_on_each_machine)
{
    static const struct pd_label machines[] = { { PD_MACHINE_LABEL, "1" },
                                                { PD_MACHINE_LABEL, "4" } };
    struct model *m = model_new(/* stores */ 1, REGIONS, /* replicas */ 1);
    add_store(m, &machines[0]);
    add_store(m, &machines[0]);
    m->region_count--;
    add_region(m, (const uint64_t[]){ 1, 2 }, 2); /* a move that has ended halfway */
    settle(m);
    check_replicas(m, 1, /* except */ 2);
    store_of(m, 1)->state = "draining";
    settle(m);
    check_replicas(m, 1, /* except */ 1);
    add_store(m, &machines[1]);
    add_store(m, &machines[1]);
    add_store(m, NULL);
    settle(m);
    lose_store(m, 4);
    settle(m);
    check_replicas(m, 3, /* except */ 4);
    for (const struct pd_region_view *r = m->regions; r < m->regions + m->region_count; r++)
        CHECK(pd_check_find_peer(r, 5) != NULL && pd_check_find_peer(r, 6) != NULL);
    free(m);
}

TEST_MAIN()
