#include "pd/flags.h"
#include "testing/fixture.inc"

static err_t set(struct fixture *f, uint64_t store, const char *json, struct err *e)
{
    struct value *changes, answer = { 0 };
    CHECK_OK(value_from_json(BYTES(json), &changes, e), *e);
    value_put_map(&answer);
    err_t rc = pd_flags_set(f->pd, store, changes, &answer, e);
    value_put_nil(&answer);
    value_free(changes);
    return rc;
}

static struct pd_store_view store_2(struct fixture *f)
{
    struct pd_view view;
    struct err e = { 0 };
    CHECK_OK(pd_get_view(f->pd, &view, &e), e);
    return view.stores[1];
}

static void check_flags(struct fixture *f, const char *json)
{
    struct pd_store_view store = store_2(f);
    struct value described = { 0 }, *expected;
    struct err e = { 0 };
    value_put_map(&described);
    pd_flags_describe(&store, &described);
    CHECK_OK(value_from_json(BYTES(json), &expected, &e), e);
    CHECK(value_equal(value_get(&described, "flags"), expected));
    value_put_nil(&described);
    value_free(expected);
}

static struct fixture *running_cluster(void)
{
    struct fixture *f = fixture_new(/* seed */ 1, /* stores */ 3);
    fixture_run(f, 2 * SECOND);
    return f;
}

TEST(pd_flags_are_seen_when_durable_and_outlast_the_pd_leader)
{
    struct fixture *f = running_cluster();
    struct err e = { 0 };
    CHECK_OK(set(f, 2, "{\"weight\":\"2.50\",\"tier\":\"ssd\",\"leaders\":false}", &e), e);
    check_flags(f, "{}");
    fixture_run(f, SECOND);
    check_flags(f, "{\"leaders\":false,\"tier\":\"ssd\",\"weight\":2.5}");
    CHECK(store_2(f).no_leaders);
    fixture_stop(f);
    fixture_start(f);
    check_flags(f, "{\"leaders\":false,\"tier\":\"ssd\",\"weight\":2.5}");
    CHECK_OK(set(f, 2, "{\"leaders\":\"\",\"tier\":true,\"absent\":\"\"}", &e), e);
    fixture_run(f, SECOND);
    check_flags(f, "{\"tier\":true,\"weight\":2.5}");
    CHECK(!store_2(f).no_leaders);
    fixture_free(f);
}

TEST(pd_flags_cause_a_plan)
{
    struct fixture *f = running_cluster();
    struct pd_stats before, after;
    struct err e = { 0 };
    fixture_stop(f);
    f->config.interval_ms = 0; /* no plan without a change */
    fixture_start(f);
    fixture_run(f, 5 * SECOND);
    pd_stats(f->pd, &before);
    CHECK_OK(set(f, 2, "{\"tier\":1}", &e), e);
    fixture_run(f, SECOND);
    pd_stats(f->pd, &after);
    CHECK_EQ(after.plans, before.plans + 1);
    fixture_free(f);
}

TEST(pd_flags_maintenance_ends_on_time_under_another_pd_leader)
{
    struct fixture *f = running_cluster();
    struct err e = { 0 };
    CHECK_OK(set(f, 2, "{\"maintenance\":\"20s\"}", &e), e);
    fixture_run(f, 10 * SECOND);
    fixture_stop(f);
    fixture_start(f);
    fixture_run(f, 8 * SECOND);
    check_flags(f, "{\"maintenance\":true}");
    CHECK(store_2(f).maintenance_ms <= 2000);
    fixture_run(f, 3 * SECOND);
    check_flags(f, "{}");
    CHECK_OK(set(f, 2, "{\"maintenance\":\"30d\"}", &e), e);
    CHECK_OK(set(f, 2, "{\"maintenance\":false}", &e), e);
    fixture_run(f, SECOND);
    CHECK_EQ(store_2(f).maintenance_ms, 0);
    fixture_free(f);
}

TEST(pd_flags_refuse_a_change_as_a_whole)
{
    static const char *const cases[][2] = {
        { "{\"a\":1,\"leader\":false}", "did you mean leaders?" },
        { "{\"maintainance\":\"2h\"}", "did you mean maintenance?" },
        { "{\"leaders\":\"no\"}", "true or false" },
        { "{\"weight\":0}", "weight must be" },
        { "{\"weight\":true}", "weight must be" },
        { "{\"weight\":\"2x\"}", "weight must be" },
        { "{\"weight\":\"nan\"}", "weight must be" },
        { "{\"maintenance\":true}", "a duration" },
        { "{\"maintenance\":2}", "a duration" },
        { "{\"maintenance\":\"31d\"}", "at most 30d" },
        { "{\"\":1}", "not a name" },
        { "{\"a-b\":1}", "\"a-b\" is not a name" },
        { "{\"a\\u0000\":1}", "not a name" },
        { "{\"a2345678901234567890123456789012\":1}", "at most 31" },
        { "{\"a\":[]}", "a must be" },
        { "{\"a\":\"\\u001b\"}", "printable" },
        { "{\"area\":\"\u201cus\u201d\"}", "typographic" },
        { "{}", "names and values" },
    };
    struct fixture *f = running_cluster();
    struct err e = { 0 };
    char json[32];
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        CHECK_EQ(set(f, 2, cases[i][0], &e), ERR_INVALID_ARGUMENT);
        CHECK_CONTAINS(e.msg, cases[i][1]);
    }
    CHECK_EQ(set(f, 9, "{\"a\":1}", &e), ERR_NOT_FOUND);
    for (int i = 0; i <= PD_FLAGS_MAX; i++) {
        snprintf(json, sizeof json, "{\"f%d\":1}", i);
        CHECK_EQ(set(f, 1, json, &e), i < PD_FLAGS_MAX ? ERR_OK : ERR_INVALID_ARGUMENT);
    }
    CHECK_OK(set(f, 1, "{\"f3\":2}", &e), e);
    fixture_run(f, SECOND);
    check_flags(f, "{}");
    fixture_free(f);
}

TEST_MAIN()
