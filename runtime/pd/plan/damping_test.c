/* A policy that sends the leader of a region from store to store for ever. */
#include "pd/damping.h"

#include "testing/fixture_change.inc"

struct restless {
    unsigned stores; /* the leader goes round the stores 1 to this one */
    struct pd_proposal proposal;
    uint64_t cooldown_ms; /* in the last view */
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
    done(user, &(struct pd_plan){ .proposals = &p->proposal, .count = r->leader_store != 0 });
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

TEST_MAIN()
