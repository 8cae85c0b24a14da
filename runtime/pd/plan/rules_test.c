/* The table of hard rules. spec/sim/rules_spec.lua tests how the PD leader obeys it. */
#include "pd/rules.h"

#include "base/test.h"
#include "pd_int.h"

/* Reads a table for stores 1 to 4 in the zones a, a, b and c. `rules`: its list of rules, as JSON. */
static err_t read_table(const char *rules, struct pd_rules **ret)
{
    struct buf json = { 0 }, row = { 0 };
    struct value *tree;
    struct err e = { 0 };
    CHECK_EQ(buf_printf(&json, "{\"values\":{\"zone\":[\"a\",\"a\",\"b\",\"c\"]},\"rules\":[%s]}",
                        rules),
             ERR_OK);
    CHECK_OK(value_from_json(buf_bytes(&json), &tree, &e), e);
    struct value *stores = value_set(tree, "stores");
    value_put_list(stores);
    for (uint64_t id = 1; id <= 4; id++)
        value_put_u64(value_add(stores), id);
    CHECK_EQ(value_pack(tree, &row), ERR_OK);
    err_t rc = pd_rules_read(buf_bytes(&row), ret, &e);
    value_free(tree);
    buf_free(&json);
    buf_free(&row);
    return rc;
}

/* Returns a region with voters on stores 1 to 3, as the rules see it. Store 1 leads it. */
static struct pd_region_view region(const struct pd_rules *t, const char *start, const char *end)
{
    static const struct pd_peer_view peers[] = { { .store = 1 }, { .store = 2 }, { .store = 3 } };
    struct pd_region_view r = { .start_key = BYTES(start),
                                .end_key = BYTES(end),
                                .leader_store = 1,
                                .peers = peers,
                                .peer_count = 3,
                                .replicas = 3 };
    pd_rules_of_region(t, &r);
    return r;
}

TEST(pd_rules_hold_for_every_region_that_reaches_into_their_scope)
{
    struct pd_rules *t;
    struct err e = { 0 };
    CHECK_EQ(read_table("{\"name\":\"m\",\"from\":\"1000m\",\"to\":\"1000n\",\"voters\":5,"
                        "\"voter\":\"\\u0000\\u0000\\u0000\\u0001\",\"reasons\":[\" (far)\"],"
                        "\"leader\":\"\\u0001\\u0000\\u0000\\u0000\"}",
                        &t),
             ERR_OK);
    struct pd_region_view before = region(t, "1000a", "1000m"),
                          across = region(t, "1000a", "1000ma"),
                          inside = region(t, "1000m", "1000n"), after = region(t, "1000n", "1000z");
    CHECK(!before.straddles && !before.misled && before.replicas == 3);
    CHECK(across.straddles && across.misled && across.replicas == 5);
    CHECK(!inside.straddles && inside.misled && !inside.misplaced && inside.replicas == 5);
    CHECK(!after.straddles && !after.misled && after.replicas == 3);
    CHECK_EQ(pd_rules_allow(t, &before, PD_AS_VOTER, 4, 0, &e), ERR_OK);
    CHECK_EQ(pd_rules_allow(t, &after, PD_AS_VOTER, 4, 0, &e), ERR_OK);
    CHECK_EQ(pd_rules_allow(t, &across, PD_AS_VOTER, 4, 0, &e), ERR_FAILED_PRECONDITION);
    CHECK_STR(e.msg, "rule m forbids a voter on store 4 (far)");
    CHECK_EQ(pd_rules_allow(t, &inside, PD_AS_LEARNER, 4, 0, &e), ERR_OK);
    CHECK_EQ(pd_rules_allow(t, &inside, PD_AS_VOTER, /* not in the table */ 5, 0, &e),
             ERR_FAILED_PRECONDITION);
    pd_rules_free(t);
}

TEST(pd_rules_of_a_walk_pass_over_scopes_without_regions)
{
    struct pd_rules *t;
    size_t segment = 0;
    CHECK_EQ(read_table("{\"from\":\"1000b\",\"to\":\"1000c\",\"voters\":5,\"reasons\":[]},"
                        "{\"from\":\"1000m\",\"to\":\"1000n\",\"voters\":7,\"reasons\":[]}",
                        &t),
             ERR_OK);
    struct pd_region_view regions[] = { region(NULL, "1000a", "1000b"),
                                        region(NULL, "1000m", "1000ma"),
                                        region(NULL, "1000ma", "1000n"),
                                        region(NULL, "1000n", "1000z") };
    const uint32_t voters[] = { 3, 7, 7, 3 };
    for (size_t i = 0; i < 4; i++) {
        pd_rules_of_next_region(t, &segment, &regions[i]);
        CHECK(regions[i].replicas == voters[i] && !regions[i].straddles);
    }
    pd_rules_free(t);
}

TEST(pd_rules_judge_isolation_by_the_end_of_a_move)
{
    struct pd_rules *t;
    CHECK_EQ(read_table("{\"name\":\"z\",\"from\":\"\",\"isolate\":\"zone\",\"reasons\":[]}", &t),
             ERR_OK);
    struct pd_region_view r = region(t, "1000a", "1000b");
    CHECK(r.misplaced && !pd_rules_are_kept(t, &t->items[0], &r)); /* stores 1 and 2 share zone a */
    CHECK_EQ(pd_rules_allow(t, &r, PD_AS_VOTER, 4, /* leaving */ 3, NULL), ERR_OK);
    CHECK_EQ(pd_rules_allow(t, &r, PD_AS_VOTER, 2, /* leaving */ 3, NULL), ERR_FAILED_PRECONDITION);
    CHECK_EQ(pd_rules_allow(t, &r, PD_AS_VOTER, 2, /* leaving */ 1, NULL), ERR_OK);
    pd_rules_free(t);
}

TEST(pd_rules_are_not_kept_while_a_forbidden_store_has_the_learner_that_leaves)
{
    static const struct pd_peer_view peers[] = {
        { .store = 1 }, { .store = 2 }, { .store = 3 }, { .store = 4, .learner = true }
    };
    struct pd_rules *t;
    CHECK_EQ(read_table("{\"from\":\"\",\"reasons\":[\"\"],"
                        "\"voter\":\"\\u0000\\u0000\\u0000\\u0001\","
                        "\"learner\":\"\\u0000\\u0000\\u0000\\u0001\"},"
                        "{\"from\":\"\",\"reasons\":[\"\"],"
                        "\"learner\":\"\\u0000\\u0000\\u0000\\u0001\"}",
                        &t),
             ERR_OK);
    struct pd_region_view r = {
        .end_unbounded = true, .peers = peers, .peer_count = 4, .replicas = 3, .from = 4, .to = 3
    };
    pd_rules_of_region(t, &r);
    CHECK(!pd_rules_are_kept(t, &t->items[0], &r) && pd_rules_are_kept(t, &t->items[1], &r));
    pd_rules_free(t);
}

TEST(pd_rules_count_the_target_of_a_move_as_a_store_that_gets_rows)
{
    struct pd_rules *t;
    CHECK_EQ(read_table("{\"from\":\"\",\"reasons\":[\"\"],"
                        "\"voter\":\"\\u0000\\u0000\\u0000\\u0001\","
                        "\"learner\":\"\\u0000\\u0000\\u0000\\u0001\"}",
                        &t),
             ERR_OK);
    struct pd_region_view r = region(t, "1000a", "1000b");
    CHECK_EQ(pd_forbidden_check(t, &t->items[0], &r, NULL), ERR_OK);
    r.to = 4;
    CHECK_EQ(pd_forbidden_check(t, &t->items[0], &r, NULL), ERR_SERVER_IS_BUSY);
    pd_rules_free(t);
}

TEST(pd_rules_limit_the_voters_of_a_value)
{
    struct pd_rules *t;
    struct err e = { 0 };
    CHECK_EQ(
        read_table("{\"from\":\"\",\"max_per\":{\"zone\":2},\"reasons\":[]},"
                   "{\"name\":\"z\",\"from\":\"1000m\",\"max_per\":{\"zone\":1},\"reasons\":[]}",
                   &t),
        ERR_OK);
    struct pd_region_view two = region(t, "1000a", "1000b"), one = region(t, "1000m", "1000n");
    CHECK(!two.misplaced && one.misplaced && pd_rules_are_kept(t, &t->items[0], &one));
    CHECK_EQ(pd_rules_allow(t, &one, PD_AS_VOTER, 2, /* leaving */ 3, &e), ERR_FAILED_PRECONDITION);
    CHECK_STR(e.msg, "rule z forbids a voter on store 2 (max_per allows 1 in its zone)");
    pd_rules_free(t);
}

TEST(pd_rules_keep_a_minimum_but_hold_back_no_repair)
{
    static const struct pd_peer_view peers[] = { { .store = 1, .alive = true },
                                                 { .store = 3, .alive = true } };
    struct pd_region_view r = {
        .end_unbounded = true, .peers = peers, .peer_count = 2, .replicas = 2
    };
    struct pd_store_view first = { .id = 1, .state = "up" }, third = { .id = 3, .state = "up" };
    struct pd_rules *t;
    struct err e = { 0 };
    CHECK_EQ(read_table("{\"name\":\"m\",\"from\":\"\",\"min_per\":[\"zone=a\",\"zone=c\"],"
                        "\"minimums\":\"\\u0001\\u0001\",\"reasons\":[],"
                        "\"groups\":\"\\u0001\\u0001\\u0000\\u0002\"}",
                        &t),
             ERR_OK);
    pd_rules_of_region(t, &r);
    CHECK(r.misplaced && !pd_rules_are_kept(t, &t->items[0], &r));
    CHECK(pd_rules_need(t, &r, 4, /* leaving */ 3) && !pd_rules_need(t, &r, 2, /* leaving */ 3));
    CHECK_EQ(pd_rules_let_leave(t, &r, &third, 4, &e), ERR_OK);
    CHECK_EQ(pd_rules_let_leave(t, &r, &first, 2, &e), ERR_OK);
    CHECK_EQ(pd_rules_let_leave(t, &r, &first, 4, &e), ERR_FAILED_PRECONDITION);
    CHECK_STR(e.msg, "rule m keeps the voter of store 1 in zone=a (min_per asks for 1 there)");
    CHECK_EQ(pd_rules_let_leave(t, &r, &first, /* to */ 0, &e), ERR_FAILED_PRECONDITION);
    first.state = "down";
    CHECK_EQ(pd_rules_let_leave(t, &r, &first, 4, &e), ERR_OK);
    pd_rules_free(t);
}

TEST(pd_rules_leave_out_the_gaps_of_a_scope)
{
    struct pd_rules *t;
    CHECK_EQ(
        read_table("{\"from\":\"1000a\",\"gaps\":\"\\u0004\\u0000\\u0001m\\u0004\\u0000\\u0001n\","
                   "\"learners\":\"all\",\"reasons\":[]}",
                   &t),
        ERR_OK);
    CHECK(region(t, "1000l", "1000m").learners == 1 && region(t, "1000n", "1000o").learners == 1);
    CHECK(region(t, "1000m", "1000n").learners == 0 && region(t, "1000m", "1000na").straddles);
    CHECK(!pd_rules_cover(t, &t->items[0], 2, 3) && pd_rules_cover(t, &t->items[0], 2, 4));
    pd_rules_free(t);
}

TEST(pd_rules_are_not_broken_by_a_store_that_is_not_rated)
{
    static const struct pd_peer_view peers[] = { { .store = 1 }, { .store = 2 }, { .store = 5 } };
    struct pd_region_view r = { .end_unbounded = true, .peers = peers, .peer_count = 3 };
    struct pd_rules *t;
    CHECK_EQ(read_table("{\"from\":\"\",\"isolate\":\"zone\",\"reasons\":[]},"
                        "{\"from\":\"\",\"voter\":\"\\u0000\\u0000\\u0000\\u0000\",\"reasons\":[]}",
                        &t),
             ERR_OK);
    pd_rules_of_region(t, &r);
    CHECK(!pd_rules_are_kept(t, &t->items[0], &r) && pd_rules_are_kept(t, &t->items[1], &r));
    pd_rules_free(t);
}

TEST(pd_rules_refuse_malformed_tables)
{
    static const char *const wrong[] = {
        "3",
        "{}",
        "{\"reasons\":[],\"voters\":0}",
        "{\"reasons\":[],\"voters\":2.5}",
        "{\"reasons\":[],\"voter\":\"\\u0000\"}",
        "{\"reasons\":[],\"voter\":\"\\u0000\\u0000\\u0000\\u0001\"}",
        "{\"reasons\":[],\"isolate\":\"rack\"}",
        "{\"reasons\":[],\"from\":\"ab\"}",
        "{\"reasons\":[],\"max_per\":{\"rack\":1}}",
        "{\"reasons\":[],\"max_per\":{\"zone\":0}}",
        "{\"reasons\":[],\"min_per\":[\"zone=a\"],\"minimums\":\"\\u0001\",\"groups\":\"\"}",
        "{\"reasons\":[],\"from\":\"1000a\",\"gaps\":\"\\u0004\\u0000\\u0001m\"}",
        "{\"reasons\":[],\"from\":\"1000a\",\"gaps\":\"\\u0006\\u0000\\u0001m\"}",
    };
    struct pd_rules *t;
    for (size_t i = 0; i < sizeof wrong / sizeof *wrong; i++)
        CHECK_EQ(read_table(wrong[i], &t), ERR_INVALID_ARGUMENT);
}

TEST(pd_rules_limit_the_learners_of_an_area)
{
    static const char *const rules[] = {
        "\"learners\":\"all\",\"learner_label\":\"zone\",\"learners_each\":1",
        "\"learners\":\"all\",\"learner_label\":\"zone\"",
        "\"learners\":\"all\",\"learner_label\":\"area\",\"learners_each\":1",
        "\"learners\":\"all\",\"learner_label\":\"zone\",\"learners_each\":{\"a\":10}",
        "\"learners\":1,\"learner_label\":\"zone\",\"learners_each\":1",
    };
    const struct pd_peer_view peers[] = { { .store = 4 },
                                          { .store = 1, .learner = true },
                                          { .store = 2, .learner = true } };
    struct pd_rules *t;
    struct err e = { 0 };
    char rule[200];
    for (size_t i = sizeof rules / sizeof *rules; i-- > 0;) {
        snprintf(rule, sizeof rule, "{\"name\":\"m\",\"from\":\"\",\"reasons\":[],%s}", rules[i]);
        CHECK_EQ(read_table(rule, &t), i == 0 ? ERR_OK : ERR_INVALID_ARGUMENT);
    }
    struct pd_region_view r = {
        .end_unbounded = true, .peers = peers, .peer_count = 2, .replicas = 1
    };
    pd_rules_of_region(t, &r);
    CHECK(r.learners == 2 && !r.misplaced); /* the voter has the only store of zone c */
    CHECK_EQ(pd_rules_allow(t, &r, PD_AS_LEARNER, 3, 0, &e), ERR_OK);
    CHECK_EQ(pd_rules_allow(t, &r, PD_AS_LEARNER, 2, /* leaving */ 1, &e), ERR_OK);
    CHECK_EQ(pd_rules_allow(t, &r, PD_AS_LEARNER, 2, 0, &e), ERR_FAILED_PRECONDITION);
    r.peer_count = 3;
    pd_rules_of_region(t, &r);
    CHECK(r.misplaced);
    pd_rules_free(t);
}

TEST_MAIN()
