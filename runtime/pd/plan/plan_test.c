/* Runs of a policy on the PD leader: its proposals are checked, and directives go on if it is slow, fails or ignores
 * them. */
#include "base/value.h"
#include "pd/admissions.h"
#include "pd/version.h"
#include "storage/store.h"
#include "testing/fixture_change.inc"

/* A policy that gives the same answer to every view. */
struct fixed_policy {
    unsigned asked; /* how many times */
    uint64_t last_id;
    struct pd_plan answer;
};

static void give_fixed_plan(void *self, const struct pd_view *v,
                            void (*done)(void *user, const struct pd_plan *plan), void *user)
{
    struct fixed_policy *p = self;
    p->asked++;
    /* a decision's id seeds the policy's random numbers, so no id is used twice */
    CHECK(v->decision_id > p->last_id);
    CHECK(v->now_ms > 0);
    p->last_id = v->decision_id;
    done(user, &p->answer);
}

TEST(pd_checks_what_policies_propose)
{
    struct fixture *f = fixture_new(/* seed */ 7, /* stores */ 3);
    struct pd_proposal proposals[] = {
        { .kind = PD_MOVE, .region_id = 8, .reason = "nowhere" },
        { .kind = PD_TRANSFER_LEADER,
          .region_id = 1,
          .to_store = 3,
          .conf_ver = 1,
          .version = 1,
          .reason = "so" },
    };
    struct fixed_policy p = { .answer = { .proposals = proposals, .count = 2, .notes = "two" } };
    fixture_stop(f);
    f->policy = (struct pd_policy){ give_fixed_plan, &p };
    f->has_policy = true;
    fixture_start(f);
    while (p.asked == 0)
        fixture_run(f, SECOND / 5);
    const struct pd_decision *d = pd_decision(f->pd, 0);
    CHECK_STR(d->notes, "two");
    CHECK_EQ(d->count, 2);
    CHECK_EQ(d->proposals[0].rc, ERR_REGION_NOT_FOUND);
    CHECK_CONTAINS(d->proposals[0].verdict, "no region 8");
    CHECK_EQ(d->proposals[1].rc, ERR_OK);
    fixture_run(f, SECOND);
    CHECK_EQ(fixture_region(f, FIRST_REGION)->view.leader_store, 3);
    fixture_free(f);
}

TEST(pd_reports_a_failed_plan_also_after_a_proposal_of_an_administrator)
{
    struct fixture *f = fixture_new(/* seed */ 7, /* stores */ 3);
    struct fixed_policy p = { .answer = { .rc = ERR_SCRIPT, .error = "typo\ntraceback" } };
    struct value rules = { 0 };
    struct pd_view view;
    struct err e = { 0 };
    pd_set_policy(f->pd, &(struct pd_policy){ give_fixed_plan, &p });
    fixture_run(f, 10 * SECOND);
    struct pd_proposal to_2 = proposal(f, FIRST_REGION, PD_TRANSFER_LEADER, NO_STORE, 2);
    CHECK_OK(pd_propose(f->pd, &to_2, "test", &e), e);
    CHECK_OK(pd_get_view(f->pd, &view, &e), e);
    pd_describe_rules(f->pd, &view, /* digest */ 0, &rules);
    CHECK(bytes_equal(value_get_bytes(&rules, "error", BYTES("")), BYTES("typo")));
    value_put_nil(&rules);
    fixture_free(f);
}

static bool is_starting(struct fixture *f)
{
    struct pd_region_view r;
    CHECK(pd_find_region(f->pd, FIRST_REGION, &r));
    return r.starting;
}

TEST(pd_excuses_a_leader_transfer_for_a_moment_if_all_replicas_were_healthy)
{
    struct fixture *f = fixture_new(/* seed */ 7, /* stores */ 3);
    struct err e = { 0 };
    fixture_run(f, 10 * SECOND);
    struct pd_proposal to_2 = proposal(f, FIRST_REGION, PD_TRANSFER_LEADER, NO_STORE, 2);
    CHECK_OK(pd_propose(f->pd, &to_2, "test", &e), e);
    fixture_run(f, SECOND);
    CHECK(is_starting(f));
    f->stores[2].up = false;
    fixture_run(f, PD_REPORTS_MS * MS);
    CHECK(!is_starting(f));
    struct pd_proposal to_1 = proposal(f, FIRST_REGION, PD_TRANSFER_LEADER, NO_STORE, 1);
    CHECK_OK(pd_propose(f->pd, &to_1, "test", &e), e);
    CHECK(!is_starting(f));
    fixture_free(f);
}

/* A policy whose plan ends when the test calls `done`. */
struct slow_policy {
    void (*done)(void *user, const struct pd_plan *plan);
    void *user;
    struct pd_region_view *lent_regions;
};

static void begin_slow_plan(void *self, const struct pd_view *v,
                            void (*done)(void *user, const struct pd_plan *plan), void *user)
{
    *(struct slow_policy *)self = (struct slow_policy){ done, user, v->lent_regions };
}

TEST(pd_leaves_lent_regions_alone_until_the_plan_ends)
{
    struct fixture *f = fixture_new(/* seed */ 12, /* stores */ 3);
    struct slow_policy p = { 0 };
    struct pd_view view;
    struct err e = { 0 };
    fixture_run(f, 2 * SECOND);
    pd_set_policy(f->pd, &(struct pd_policy){ begin_slow_plan, &p });
    while (p.done == NULL)
        fixture_run(f, SECOND / 5);
    CHECK_EQ(p.lent_regions[0].id, FIRST_REGION);
    p.lent_regions[0].id = 77;
    CHECK_OK(pd_get_view(f->pd, &view, &e), e);
    CHECK(view.regions[0].id == FIRST_REGION && view.lent_regions == NULL);
    CHECK_EQ(p.lent_regions[0].id, 77);
    p.done(p.user, &(struct pd_plan){ 0 });
    fixture_free(f);
}

/* While the plan runs, the store loses the leadership of region 1 and gets it back. The placement driver notices that
 * only when the plan ends. It must then begin a new PD session, and check the proposals against that session's tables,
 * not against the freed ones. */
TEST(pd_a_plan_that_ends_in_a_later_term_uses_the_regions_of_the_new_session)
{
    struct fixture *f = fixture_new(/* seed */ 12, /* stores */ 3);
    struct slow_policy p = { 0 };
    fixture_run(f, 2 * SECOND);
    split(f, FIRST_REGION, "0000m");
    fixture_stop(f);
    f->policy = (struct pd_policy){ begin_slow_plan, &p };
    f->has_policy = true;
    fixture_start(f);
    fixture_run(f, 2 * SECOND);
    CHECK(p.done != NULL);
    struct pd_proposal merge = proposal(f, FIRST_REGION, PD_MERGE, NO_STORE, NO_STORE);
    f->term++;
    p.done(p.user, &(struct pd_plan){ .proposals = &merge, .count = 1 });
    /* the new session does not know yet who leads the regions */
    CHECK_EQ(pd_decision(f->pd, 0)->proposals[0].rc, ERR_UNAVAILABLE);
    fixture_free(f);
}

/* The policy never proposes a step of a directive. The built-in policy carries out the administrator's move instead. */
TEST(pd_continues_directives_that_policies_ignore)
{
    struct fixture *f = fixture_new(/* seed */ 9, /* stores */ 4);
    struct fixed_policy p = { .answer = { .notes = "nothing" } };
    fixture_stop(f);
    f->policy = (struct pd_policy){ give_fixed_plan, &p };
    f->has_policy = true;
    fixture_start(f);
    fixture_run(f, 2 * SECOND);
    propose_move(f, FIRST_REGION, /* from */ 1, /* to */ 4);
    fixture_run(f, 20 * SECOND);
    /* the built-in policy waits 30 s before each step */
    CHECK(is_on_stores(f, FIRST_REGION, 1, 2, 3));
    for (int i = 0; i < 10; i++)
        fixture_run(f, 30 * SECOND);
    CHECK(is_on_stores(f, FIRST_REGION, 2, 3, 4));
    fixture_free(f);
}

/* One plan continues the directives of two regions. The check of the first directive's step fills the array of store
 * views again, now with the gateway, store 4. If the plan went on with the old number of stores, four, it would not
 * find store 5, the target of the second directive. */
TEST(pd_continues_several_directives_in_a_cluster_with_a_gateway)
{
    struct fixture *f = fixture_new(/* seed */ 10, /* stores */ 5);
    struct fixed_policy p = { .answer = { .notes = "nothing" } };
    fixture_stop(f);
    f->policy = (struct pd_policy){ give_fixed_plan, &p };
    f->has_policy = true;
    f->stores[3].store.gateway = true;
    fixture_start(f);
    fixture_run(f, 2 * SECOND);
    split(f, FIRST_REGION, "0000m");
    uint64_t right = f->regions[1].view.id;
    propose_move(f, FIRST_REGION, /* from */ 3, /* to */ 5);
    propose_move(f, right, /* from */ 3, /* to */ 5);
    for (int i = 0; i < 10; i++)
        fixture_run(f, 30 * SECOND);
    CHECK(is_on_stores(f, FIRST_REGION, 1, 2, 5));
    CHECK(is_on_stores(f, right, 1, 2, 5));
    fixture_free(f);
}

TEST(pd_d86_the_built_in_policy_acts_for_a_failed_one_and_says_so)
{
    struct fixture *f = fixture_new(/* seed */ 8, /* stores */ 4);
    struct fixed_policy p = { .answer = { .rc = ERR_BUDGET, .error = "too many instructions" } };
    fixture_stop(f);
    f->policy = (struct pd_policy){ give_fixed_plan, &p };
    f->has_policy = true;
    fixture_start(f);
    fixture_run(f, 2 * SECOND);
    CHECK_STR(pd_decision(f->pd, 0)->error, "too many instructions");
    f->stores[2].up = false;
    wait_until_on_stores(f, FIRST_REGION, 1, 2, 4);
    bool names_fallback = false;
    for (unsigned back = 0; pd_decision(f->pd, back) != NULL; back++)
        names_fallback = names_fallback ||
                         strstr(pd_decision(f->pd, back)->by, "since the policies failed") != NULL;
    CHECK(names_fallback);
    fixture_free(f);
}

TEST(the_learner_of_a_move_does_not_crowd_its_area)
{
    struct fixture *f = fixture_new(/* seed */ 7, /* stores */ 5);
    struct buf row = { 0 };
    struct fixed_policy p = { .answer = { .rules = &row } };
    struct value *tree;
    struct pd_view view;
    struct pd_region_view found;
    struct err e = { 0 };
    struct bytes json = BYTES("{\"values\":{\"zone\":[\"a\",\"a\",\"a\",\"b\",\"b\"]},"
                              "\"rules\":[{\"from\":\"\",\"reasons\":[],\"learners\":\"all\","
                              "\"learner_label\":\"zone\",\"learners_each\":1}]}");
    CHECK_OK(value_from_json(json, &tree, &e), e);
    struct value *stores = value_set(tree, "stores");
    value_put_list(stores);
    for (uint64_t id = 1; id <= 5; id++)
        value_put_u64(value_add(stores), id);
    CHECK_EQ(value_pack(tree, &row), ERR_OK);
    fixture_run(f, 2 * SECOND);
    pd_set_policy(f->pd, &(struct pd_policy){ give_fixed_plan, &p });
    CHECK_OK(pd_adopt_rules(f->pd, &e), e);
    fixture_run(f, 10 * SECOND);
    struct pd_proposal learner = proposal(f, FIRST_REGION, PD_MOVE, NO_STORE, 4);
    learner.learner = true;
    CHECK_OK(pd_propose(f->pd, &learner, "test", &e), e);
    fixture_run(f, 60 * SECOND);
    propose_move(f, FIRST_REGION, /* from */ 2, /* to */ 5);
    do {
        fixture_run(f, SECOND / 5);
        CHECK(pd_find_region(f->pd, FIRST_REGION, &found) && found.to == 5);
    } while (found.peer_count < 5);
    CHECK(found.peers[3].learner && found.peers[4].learner);
    CHECK(!found.misplaced);
    CHECK_OK(pd_get_view(f->pd, &view, &e), e);
    CHECK(view.regions[0].learners == 1 && !view.regions[0].misplaced);
    fixture_free(f);
    value_free(tree);
    buf_free(&row);
}

static void one_namespace(void *self, void (*each)(void *, const struct storage_namespace *),
                          void *user)
{
    (void)self;
    each(user, &(struct storage_namespace){ .id = 1 });
}

static void two_namespaces(void *self, void (*each)(void *, const struct storage_namespace *),
                           void *user)
{
    one_namespace(self, each, user);
    each(user, &(struct storage_namespace){ .id = 2 });
}

/* A PD leader of an earlier version leaves the row of admissions as it is, and lets all namespaces take writes. */
TEST(a_namespace_from_the_term_of_an_earlier_version_does_not_wait)
{
    struct buf row = { 0 };
    struct value *tree;
    struct err e = { 0 };
    struct bytes json =
        BYTES("{\"values\":[],\"rules\":[{\"from\":\"\",\"reasons\":[\"\"],"
              "\"voter\":\"\\u0001\\u0001\\u0000\",\"learner\":\"\\u0001\\u0001\\u0000\"}]}");
    CHECK_OK(value_from_json(json, &tree, &e), e);
    struct value *stores = value_set_list(tree, "stores");
    for (uint64_t id = 1; id <= 3; id++)
        value_put_u64(value_add(stores), id);
    CHECK_EQ(value_pack(tree, &row), ERR_OK);
    for (int is_final = 0; is_final <= 1; is_final++) {
        struct fixture *f = fixture_new(/* seed */ 7, /* stores */ 3);
        struct fixed_policy p = { .answer = { .rules = &row } };
        const struct pd_admissions *cached = &f->stores[0].metadata.admissions;
        fixture_stop(f);
        f->each_namespace = one_namespace;
        f->min_version = is_final ? PD_VERSION_PLACED : PD_VERSION_PLACED - 1;
        fixture_start(f);
        fixture_run(f, 2 * SECOND);
        pd_set_policy(f->pd, &(struct pd_policy){ give_fixed_plan, &p });
        CHECK_OK(pd_adopt_rules(f->pd, &e), e);
        fixture_run(f, 3 * SECOND);
        CHECK_EQ(cached->newest, 1);
        fixture_stop(f);
        f->each_namespace = two_namespaces;
        fixture_start(f);
        fixture_run(f, 3 * SECOND);
        CHECK_EQ(pd_admissions_check(cached, 2, NULL) == ERR_OK, !is_final);
        CHECK_EQ(pd_admissions_check(cached, 3, NULL), ERR_SERVER_IS_BUSY);
        fixture_free(f);
    }
    value_free(tree);
    buf_free(&row);
}

TEST_MAIN()
