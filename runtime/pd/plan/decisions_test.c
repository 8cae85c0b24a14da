/* The list of decisions and its rows: what the next PD leader has, and what a policy in a loop can do to them. */
#include "testing/fixture_change.inc"

static struct fixture *start_with_a_split(void)
{
    struct fixture *f = fixture_new(/* seed */ 1, /* stores */ 4);
    fixture_run(f, 3 * SECOND);
    split(f, FIRST_REGION, "0000m");
    return f;
}

static void replace_pd_leader(struct fixture *f)
{
    fixture_stop(f);
    fixture_start(f);
    fixture_run(f, SECOND / 5);
}

/* Returns the oldest decision that begins with this kind; NULL: there is none. */
static const struct pd_decision *oldest(struct fixture *f, enum pd_kind kind)
{
    const struct pd_decision *d, *found = NULL;
    for (unsigned back = 0; (d = pd_decision(f->pd, back)) != NULL; back++)
        found = d->count > 0 && d->proposals[0].kind == kind ? d : found;
    return found;
}

static uint64_t saves(struct fixture *f)
{
    struct pd_stats stats;
    pd_stats(f->pd, &stats);
    return stats.saves;
}

static void be_refused(struct fixture *f, uint64_t unknown_region)
{
    struct pd_proposal p = { .kind = PD_MERGE, .region_id = unknown_region };
    memset(p.reason, 'x', 200);
    CHECK_EQ(pd_propose(f->pd, &p, "test", &(struct err){ 0 }), ERR_REGION_NOT_FOUND);
}

TEST(the_next_pd_leader_has_the_decisions_and_adds_the_result_of_a_move)
{
    struct fixture *f = start_with_a_split();
    propose_move(f, FIRST_REGION, /* from */ 2, /* to */ 4);
    sim_world_run_for(f->world, SECOND / 6);
    replace_pd_leader(f);
    CHECK(oldest(f, PD_SPLIT) != NULL);
    CHECK_CONTAINS(oldest(f, PD_SPLIT)->proposals[0].result, "done after ");
    CHECK_STR((const char *)oldest(f, PD_SPLIT)->proposals[0].split_key, "0000m");
    CHECK_STR(oldest(f, PD_MOVE)->proposals[0].result, "");
    wait_until_on_stores(f, FIRST_REGION, 1, 3, 4);
    fixture_run(f, 2 * SECOND);
    replace_pd_leader(f);
    CHECK_STR(oldest(f, PD_MOVE)->by, "test");
    CHECK_CONTAINS(oldest(f, PD_MOVE)->proposals[0].result, "done after ");
    fixture_free(f);
}

TEST(empty_plans_cause_no_writes_and_repeats_few)
{
    struct fixture *f = start_with_a_split();
    uint64_t before = saves(f);
    fixture_run(f, 100 * SECOND);
    CHECK_EQ(saves(f), before);
    for (unsigned i = 0; i < 300; i++) {
        be_refused(f, 9000);
        fixture_run(f, 2 * SECOND);
    }
    CHECK_EQ(oldest(f, PD_MERGE)->repeats, 299);
    CHECK(saves(f) - before <= 10);
    CHECK_EQ(count_rows(f, PD_ROW_DECISION), 2);
    fixture_free(f);
}

TEST(different_refusals_neither_push_out_decisions_nor_fill_region_1)
{
    struct fixture *f = start_with_a_split();
    struct mvcc_mem_stats stats;
    for (unsigned i = 0; i < 10000; i++) {
        be_refused(f, 9000 + i);
        if (i % 20 == 0)
            fixture_run(f, SECOND / 5);
    }
    mvcc_mem_stats(f->rows.self, &stats);
    CHECK(stats.bytes < 400 << 10); /* the burst and 100 s; all rows would have 3 MB */
    replace_pd_leader(f);
    CHECK(oldest(f, PD_SPLIT) != NULL);
    fixture_free(f);
}

TEST(the_oldest_decisions_go_with_their_rows)
{
    struct fixture *f = start_with_a_split();
    for (unsigned i = 0; i < PD_DECISIONS_KEPT + 10; i++) {
        const struct pd_region_view *r = &f->regions[1].view;
        struct pd_proposal p =
            proposal(f, r->id, PD_TRANSFER_LEADER, NO_STORE, r->leader_store % 3 + 1);
        struct err e = { 0 };
        CHECK_OK(pd_propose(f->pd, &p, "test", &e), e);
        f->term += i % 50 == 0; /* a new session of the same store, before the row is written */
        fixture_run(f, 3 * SECOND);
    }
    size_t rows = count_rows(f, PD_ROW_DECISION);
    CHECK(rows >= PD_DECISIONS_KEPT - 1 && rows <= PD_DECISIONS_KEPT);
    CHECK(oldest(f, PD_SPLIT) == NULL);
    for (unsigned back = 1; back < PD_DECISIONS_KEPT; back++)
        CHECK(pd_decision(f->pd, back)->id < pd_decision(f->pd, back - 1)->id);
    fixture_free(f);
}

TEST_MAIN()
