#include "pd/boundaries.h"

#include "base/must.h"
#include "base/test.h"
#include "pd/rules.h"
#include "pd/unfollowed.h"

enum { SHOP = 0x31303030 }; /* "1000" */
#define HOLD "\"voter\":\"\\u0000\",\"learner\":\"\\u0000\""
#define RULE(from, to, fields)                                                                     \
    "{\"name\":\"r\",\"reasons\":[],\"from\":\"" from "\",\"to\":\"" to "\"," fields "}"

static struct pd_boundaries boundaries_with(const char *rules, const char *fields)
{
    struct buf json = { 0 }, row = { 0 };
    struct value *tree;
    struct pd_rules *table;
    struct pd_boundaries made, read;
    struct err e = { 0 };
    must_printf(&json, "{\"values\":{},\"rules\":[%s]%s}", rules, fields);
    CHECK_OK(value_from_json(buf_bytes(&json), &tree, &e), e);
    value_put_u64(value_add(value_set_list(tree, "stores")), 1);
    CHECK_EQ(value_pack(tree, &row), ERR_OK);
    CHECK_OK(pd_rules_read(buf_bytes(&row), &table, &e), e);
    pd_boundaries_make(table, &made);
    CHECK(pd_boundaries_read(buf_bytes(&made.packed), &read));
    pd_boundaries_free(&made);
    pd_rules_free(table);
    value_free(tree);
    buf_free(&json);
    buf_free(&row);
    return read;
}

static struct pd_boundaries boundaries_of(const char *rules)
{
    return boundaries_with(rules, "");
}

static bool allows(const struct pd_boundaries *b, const char *place, const char *key)
{
    return pd_boundaries_allow(b, SHOP, BYTES(place), BYTES(key));
}

static bool allows_range(const struct pd_boundaries *b, const char *place, const char *start,
                         const char *end)
{
    return pd_boundaries_allow_range(b, SHOP, BYTES(place), BYTES(start),
                                     end != NULL ? BYTES(end) : (struct bytes){ 0 });
}

TEST(a_place_needs_all_rules_of_a_value)
{
    struct pd_boundaries b =
        boundaries_of(RULE("1000", "1001", HOLD) "," RULE("1000e", "1000f", HOLD) "," RULE(
            "1000ea", "1000eb",
            HOLD) "," RULE("1000u", "1000v",
                           HOLD) "," RULE("1000x", "1000y",
                                          "\"voters\":1") "," RULE("1001a", "1001b", HOLD));
    CHECK(allows(&b, "e1", "e2") && allows(&b, "e1", "count") && allows(&b, "ea", "e"));
    CHECK(!allows(&b, "count", "e") && !allows(&b, "e", "ea") && !allows(&b, "u", "e"));
    CHECK(allows(&b, "count", "f") && allows(&b, "count", "x"));
    CHECK(allows_range(&b, "count", "a", "e") && allows_range(&b, "count", "v", NULL));
    CHECK(!allows_range(&b, "count", "a", "e1") && !allows_range(&b, "ea", "a", NULL));
    CHECK(pd_boundaries_allow_range(&b, SHOP - 1, BYTES("a"), BYTES(""), (struct bytes){ 0 }));
    pd_boundaries_free(&b);
}

TEST(rules_for_whole_namespaces_make_no_boundaries)
{
    struct pd_boundaries b =
        boundaries_of(RULE("1000", "1001", HOLD) "," RULE("1003", "1005", HOLD));
    CHECK_EQ(b.count, 0);
    CHECK(allows(&b, "a", "b") && allows_range(&b, "a", "", NULL));
    pd_boundaries_free(&b);
}

TEST(keys_beyond_the_limit_are_allowed_nowhere_else)
{
    struct buf rules = { 0 };
    for (int i = 0; i < 200; i++)
        must_printf(&rules, "%s" RULE("1000%03d%0500d", "1000%03d%0500d", HOLD), i > 0 ? "," : "",
                    i, 1, i, 2);
    must_append(&rules, bytes_from("", 1));
    struct pd_boundaries b = boundaries_of((const char *)rules.data);
    CHECK(b.packed.len < PD_BOUNDARIES_BYTES_MAX + 1000);
    CHECK(allows(&b, "0001", "0011") && !allows(&b, "0001", "1981") && !allows(&b, "1971", "1981"));
    CHECK(!pd_boundaries_is_unfollowed(&b, SHOP));
    pd_boundaries_free(&b);
    buf_free(&rules);
}

TEST(nodes_learn_the_namespaces_whose_records_follow_no_rule)
{
    struct pd_boundaries b =
        boundaries_with(RULE("1000e", "1000f", HOLD), ",\"unfollowed\":[2,4,7]");
    for (uint32_t ns = 1; ns < 9; ns++)
        CHECK(pd_boundaries_is_unfollowed(&b, ns) == (ns == 2 || ns == 3 || ns >= 7));
    CHECK(!allows(&b, "count", "e") && allows_range(&b, "count", "f", NULL));
    pd_boundaries_free(&b);
}

TEST(boundaries_that_are_cut_off_or_out_of_order_are_refused)
{
    const char *const malformed[] = { "\2a", "\1a", "\1a\3rr", "\1b\2rr\1a\2rr" };
    for (size_t i = 0; i < sizeof malformed / sizeof *malformed; i++) {
        struct pd_boundaries b;
        CHECK(!pd_boundaries_read(BYTES(malformed[i]), &b));
        pd_boundaries_free(&b);
    }
}

TEST_MAIN()
