/* A policy that sends the leader of a region from store to store for ever. */
#include "pd/damping.h"

#include "pd_int.h"
#include "testing/fixture_change.inc"

struct restless {
    unsigned stores; /* the leader goes round the stores 1 to this one */
    struct pd_proposal proposal;
    uint64_t cooldown_ms; /* in the last view */
    bool rests;
};

static void send_leader_on(void *self, const struct pd_view *v,
                           void (*done)(void *user, const struct pd_plan *plan), void *user)
{
    struct restless *p = self;
    const struct pd_region_view *r = &v->regions[0];
    p->cooldown_ms = r->cooldown_ms;
    p->proposal = (struct pd_proposal){ .kind = PD_TRANSFER_LEADER,
                                        .region_id = r->id,
                                        .to_store = r->leader_store % p->stores + 1,
                                        .conf_ver = r->conf_ver,
                                        .version = r->version };
    snprintf(p->proposal.reason, sizeof p->proposal.reason, "I like %llu",
             (unsigned long long)p->proposal.to_store);
    done(user, &(struct pd_plan){ .proposals = &p->proposal,
                                  .count = r->leader_store != 0 && !p->rests });
}

static struct fixture *start_restless(struct restless *p)
{
    struct fixture *f = fixture_new(/* seed */ 7, /* stores */ 3);
    fixture_stop(f);
    f->policy = (struct pd_policy){ send_leader_on, p };
    f->has_policy = true;
    fixture_start(f);
    fixture_run(f, 60 * SECOND);
    return f;
}

static struct pd_stats stats_of(struct fixture *f)
{
    struct pd_stats stats;
    pd_stats(f->pd, &stats);
    return stats;
}

TEST(damping_pauses_a_region_for_longer_each_time_and_names_both_reasons)
{
    struct restless p = { .stores = 2 };
    struct fixture *f = start_restless(&p);
    CHECK_EQ(stats_of(f).accepted, 1 + PD_DAMPING_RETURNS);
    CHECK_EQ(stats_of(f).regions_paused, 1);
    CHECK(p.cooldown_ms > 0);
    CHECK_CONTAINS(pd_decision(f->pd, 0)->proposals[0].verdict,
                   "its leader left store 1 (I like 2), and returned (I like 1)");
    fixture_run(f, 300 * SECOND);
    CHECK_EQ(stats_of(f).accepted, 2 + PD_DAMPING_RETURNS);
    fixture_run(f, 500 * SECOND);
    CHECK_EQ(stats_of(f).accepted, 2 + PD_DAMPING_RETURNS);
    fixture_run(f, 100 * SECOND);
    CHECK_EQ(stats_of(f).accepted, 3 + PD_DAMPING_RETURNS);
    fixture_free(f);
}

TEST(damping_counts_no_return_after_the_stores_have_changed)
{
    struct restless p = { .stores = 2 };
    struct fixture *f = start_restless(&p);
    struct err e = { 0 };
    CHECK_OK(pd_set_desired_state(f->pd, 3, PD_STORE_DRAINING, &e), e);
    fixture_run(f, 300 * SECOND);
    CHECK_EQ(stats_of(f).accepted, 3 + PD_DAMPING_RETURNS); /* one more than without the drain */
    fixture_free(f);
}

TEST(damping_finds_a_circle_over_three_stores)
{
    struct restless p = { .stores = 3 };
    struct fixture *f = start_restless(&p);
    CHECK_EQ(stats_of(f).accepted, 2 + PD_DAMPING_RETURNS);
    fixture_free(f);
}

TEST(damping_holds_back_neither_an_administrator_nor_a_drain)
{
    struct restless p = { .stores = 2 };
    struct fixture *f = start_restless(&p);
    struct err e = { 0 };
    struct pd_proposal to_2 = proposal(f, FIRST_REGION, PD_TRANSFER_LEADER, NO_STORE, 2);
    CHECK_OK(pd_propose(f->pd, &to_2, "test", &e), e);
    fixture_run(f, 20 * SECOND);
    CHECK_EQ(fixture_region(f, FIRST_REGION)->view.leader_store, 2);
    CHECK_OK(pd_set_desired_state(f->pd, 2, PD_STORE_DRAINING, &e), e);
    fixture_run(f, 20 * SECOND);
    CHECK_EQ(fixture_region(f, FIRST_REGION)->view.leader_store, 1);
    fixture_free(f);
}

/* Like fixture_run(), but with heartbeats only at both ends. */
static void wait_minutes(struct fixture *f, unsigned minutes)
{
    fixture_run(f, 5 * SECOND);
    sim_world_run_for(f->world, 60 * SECOND * minutes);
    fixture_run(f, 5 * SECOND);
}

static void move_once(struct fixture *f, struct restless *p)
{
    uint64_t accepted = stats_of(f).accepted;
    for (p->rests = false; stats_of(f).accepted == accepted;)
        fixture_run(f, SECOND / 5);
    p->rests = true;
}

/* Lets the policy move the leader once after each of these times. Returns how many moves it took until a pause; 0 if
 * there was none. */
static size_t moves_until_pause(const unsigned *minutes, size_t count,
                                void (*wait)(struct fixture *f, unsigned minutes))
{
    struct restless p = { .stores = 2, .rests = true };
    struct fixture *f = start_restless(&p);
    size_t moves = 0;
    split(f, FIRST_REGION, "middle");
    for (; moves < count && stats_of(f).regions_paused == 0; moves++) {
        wait(f, minutes[moves]);
        move_once(f, &p);
    }
    wait_minutes(f, minutes[moves - 1] + 1); /* a pause outlasts the next turn */
    moves = stats_of(f).regions_paused > 0 ? moves : 0;
    pd_damping_reset(f->pd);
    CHECK_EQ(stats_of(f).regions_paused, 0);
    fixture_free(f);
    return moves;
}

/* Meanwhile policies move another region, which never returns. */
static void wait_for_turn(struct fixture *f, unsigned minutes)
{
    const struct pd_proposal other = {
        .kind = PD_MOVE, .region_id = f->regions[1].view.id, .from_store = 1, .to_store = 4
    };
    for (; minutes > 60; minutes -= 60) {
        wait_minutes(f, 60);
        pd_damping_record(f->pd, &other);
    }
    wait_minutes(f, minutes);
}

TEST(damping_pauses_slow_rounds)
{
    static const unsigned minutes[] = { 0, 15, 15, 180, 15, 15, 15, 15 };
    CHECK_EQ(moves_until_pause(minutes, sizeof minutes / sizeof *minutes, wait_for_turn), 7);
}

TEST(damping_does_not_pause_three_peaks_with_nights_between_them)
{
    static const unsigned minutes[] = { 0, 20, 20, 20, 20, 20, 250, 20, 20, 20, 20, 20 };
    CHECK_EQ(moves_until_pause(minutes, sizeof minutes / sizeof *minutes, wait_for_turn), 0);
}

TEST(damping_does_not_pause_four_peaks_between_which_the_policies_rest)
{
    static const unsigned minutes[] = { 0, 20, 100, 20, 100, 20, 100, 20 };
    CHECK_EQ(moves_until_pause(minutes, sizeof minutes / sizeof *minutes, wait_minutes), 0);
}

TEST(damping_ends_a_slow_pause_when_the_region_must_move)
{
    struct restless p = { .stores = 2, .rests = true };
    struct fixture *f = start_restless(&p);
    struct err e = { 0 };
    for (int moves = 0; moves < 7; moves++) {
        move_once(f, &p);
        wait_minutes(f, 15);
    }
    CHECK_EQ(stats_of(f).regions_paused, 1);
    CHECK_OK(pd_set_desired_state(f->pd, 2, PD_STORE_DRAINING, &e), e);
    move_once(f, &p);
    CHECK_EQ(stats_of(f).regions_paused, 0);
    fixture_free(f);
}

TEST(damping_pauses_slow_rounds_of_more_regions_than_it_remembers)
{
    struct restless p = { .stores = 2, .rests = true };
    struct fixture *f = start_restless(&p);
    split(f, FIRST_REGION, "middle");
    f->pd->damping.slow_regions_max = 1;
    for (unsigned turn = 0; turn < 32; turn++) {
        unsigned round = turn / 2;
        const struct pd_proposal move = { .kind = PD_MOVE,
                                          .region_id = f->regions[turn % 2].view.id,
                                          .from_store = 1 + round % 2,
                                          .to_store = 2 - round % 2 };
        wait_minutes(f, 11);
        pd_damping_record(f->pd, &move);
    }
    CHECK_EQ(stats_of(f).regions_paused, 2);
    fixture_free(f);
}

TEST_MAIN()
