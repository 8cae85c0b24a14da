/* Tests the fields of a view, its filters, and the proposals that a policy returns. Each test runs Lua code as the
 * body of plan(), with a view of this cluster:
 *
 *   store      1 up, zone a   2 up, zone b   3 down, c   4 up, zone b   5 draining
 *   region 1   leader         voter          voter                                   healthy, but store 3 is down
 *   region 2                  leader                     voter          voter        two voters in zone b; busy, large
 *   region 3   leader                                    learner        voter        moves a replica from 5 to 4
 *   region 4   leader                                                                has a single replica
 *   region 5                                                                         has not been reported yet */
#include "view.h"

#include "base/test.h"
#include "bundle.h"
#include "policy.h"
#include "sources.h"

static const struct pd_label zone_a[] = { { "zone", "a" }, { "disk", "ssd" } },
                             zone_b[] = { { "zone", "b" } }, zone_c[] = { { "zone", "c" } };
#define VOTER(number, on)                                                                          \
    {                                                                                              \
        .id = (number), .store = (on), .alive = true                                               \
    }
#define LEADER(number, on)                                                                         \
    {                                                                                              \
        .id = (number), .store = (on), .alive = true, .leader = true                               \
    }

/* Returns a view of the cluster that is described at the top of this file. `decision`: its decision_id. */
static struct view *cluster(uint64_t decision)
{
    struct pd_store_view stores[] = {
        { .id = 1, .address = "here:1", .state = "up", .labels = zone_a, .label_count = 2 },
        { .id = 2,
          .state = "up",
          .labels = zone_b,
          .label_count = 1,
          .capacity_bytes = 100,
          .outgoing = 2 },
        { .id = 3, .state = "down", .labels = zone_c, .label_count = 1, .heartbeat_age_ms = 99000 },
        { .id = 4,
          .state = "up",
          .labels = zone_b,
          .label_count = 1,
          .incoming = 1,
          .reads_per_s = 1.5,
          .uncertainty_ms = 1003 },
        { .id = 5, .state = "draining", .available_bytes = 7 },
    };
    const struct pd_peer_view first[] = { LEADER(11, 1), VOTER(12, 2), { .id = 13, .store = 3 } },
                              second[] = { LEADER(21, 2), VOTER(22, 4), { .id = 23, .store = 5 } },
                              third[] = { LEADER(31, 1),
                                          VOTER(32, 5),
                                          { .id = 33, .store = 4, .learner = true, .behind = 9 } },
                              fourth[] = { LEADER(41, 1) };
    struct bytes samples[] = { BYTES("g"), BYTES("h") };
    char start[] = "f", middle[] = "gg";
    const struct pd_region_view regions[] = {
        { .id = 1,
          .end_key = BYTES("f"),
          .approx_bytes = 10,
          .peers = first,
          .peer_count = 3,
          .leader_store = 1,
          .reads_per_s = 1 },
        { .id = 2,
          .conf_ver = 7,
          .version = 8,
          .start_key = BYTES(start),
          .end_key = BYTES("m"),
          .approx_bytes = 1000,
          .approx_keys = 5,
          .measured = true,
          .reads_per_s = 30,
          .writes_per_s = 20,
          .reads = 3,
          .writes = 2,
          .samples = samples,
          .sample_count = 2,
          .leader_store = 2,
          .middle_key = BYTES(middle),
          .peers = second,
          .peer_count = 3,
          .age_ms = 60,
          .report_age_ms = 70,
          .cooldown_ms = 80,
          .replicas = 5,
          .split_namespace = 258,
          .busy = true },
        { .id = 3,
          .start_key = BYTES("m"),
          .end_key = BYTES("n"),
          .approx_bytes = 100,
          .peers = third,
          .peer_count = 3,
          .leader_store = 1,
          .from = 5,
          .to = 4 },
        { .id = 4,
          .start_key = BYTES("n"),
          .end_key = BYTES("x"),
          .peers = fourth,
          .peer_count = 1,
          .leader_store = 1,
          .writes_per_s = 2 },
        { .id = 5, .start_key = BYTES("x"), .end_unbounded = true },
    };
    /* now_ms, decision_id, stores, store_count, regions, region_count, session_ms, cluster_version */
    const struct pd_view plain = {
        1234, decision, stores, 5, regions, 5, 99, .cluster_version = 7
    };
    struct view *view = NULL;
    CHECK_EQ(script_view_copy(&plain, &view), ERR_OK);
    /* destroy the originals, so that the tests fail if the copy still points to them */
    memset(stores, 0xff, sizeof stores);
    memset(samples, 0xff, sizeof samples);
    start[0] = middle[0] = 'z';
    return view;
}

/* Runs `body` as the body of plan(view) for the cluster. `decision` seeds the random numbers. The caller frees the
 * result. */
static struct script_plan run(const char *body, uint64_t decision)
{
    static const struct script_limits limits = { /* memory_bytes */ 32 << 20,
                                                 /* instructions */ 20000000,
                                                 /* deadline_ms */ 0, NULL };
    struct err e = { 0 };
    struct script_bundle *bundle = NULL;
    struct view *view = cluster(decision);
    struct script_plan plan;
    char text[4096];
    /* script_bundle_build() tries the policy on a sample view. The check of region_count skips `body` in that run. */
    snprintf(
        text, sizeof text,
        "return { api = 1, name = 'pd', version = '1', kind = 'placement', plan = function(view)\n"
        "if view.region_count ~= 5 then return {} end\n%s\nend }",
        body);
    const struct script_bundle given = { .sources = script_sources_embedded("pd.lua", BYTES(text)),
                                         .generation = 1 };
    CHECK_OK(script_bundle_build(&given, &limits, /* stop */ NULL, /* params */ NULL,
                                 /* old */ NULL, &bundle, &e),
             e);
    script_policy_plan(bundle, /* stop */ NULL, view, &plan);
    script_bundle_free(bundle);
    script_view_free(view);
    return plan;
}

/* Evaluates a Lua expression about `view`. Its value, converted to text, must be `expected`. */
static void check_expression(const char *expression, const char *expected)
{
    char body[2048];
    snprintf(body, sizeof body, "return {}, tostring(%s)", expression);
    struct script_plan plan = run(body, /* decision */ 77);
    if (plan.pd.rc != ERR_OK)
        fail_msg("%s: %s", expression, plan.pd.error);
    CHECK_STR(plan.pd.notes, expected);
    script_policy_free(&plan);
}

TEST(view_fields)
{
    static const struct {
        const char *expression, *expected;
    } cases[] = {
        { "view.now", "1234" },
        { "view.store_count + view.region_count", "10" },
        { "view:store(1).address .. view:store(1).state", "here:1up" },
        { "view:store(1).labels.disk .. view:store(1).labels.zone", "ssda" },
        { "next(view:store(5).labels)", "nil" },
        { "view:store(2).address", "nil" },
        { "view:store(2).capacity_bytes", "100" },
        { "view:store(5).available_bytes", "7" },
        { "view:store(2).outgoing + view:store(4).incoming", "3" },
        { "view:store(2).going + view:store(4).coming", "3" },
        { "view:store(4).reads_per_s", "1.5" },
        { "view:store(4).uncertainty_ms", "1003" },
        { "view:store(3).last_heartbeat_ms", "99000" },
        { "view:store(3).heard_ms", "99000" },
        { "view:store(6)", "nil" },
        { "view:region(6)", "nil" },
        { "view:region(2).conf_ver .. view:region(2).version", "78" },
        { "view:region(2).start_key .. view:region(2).middle_key .. view:region(2).end_key",
          "fggm" },
        { "view:region(1).start_key == '' and view:region(1).middle_key", "nil" },
        { "view:region(5).end_key == keys.INF", "true" },
        { "table.concat(view:region(2).samples)", "gh" },
        { "view:region(2).bytes + view:region(2).keys", "1005" },
        { "view:region(2).reads_per_s + view:region(2).writes_per_s", "50" },
        { "view:region(2).reads + view:region(2).writes", "5" },
        { "view:region(2).age_ms + view:region(2).reported_ms", "130" },
        { "view:region(2).cooldown_ms + view:region(1).cooldown_ms", "80" },
        { "view:region(2).replicas", "5" },
        { "view:region(2).split_key == '\\0\\0\\1\\2' and view:region(1).split_key", "nil" },
        { "view.session_ms", "99" },
        { "view.cluster_version", "7" },
        { "view:region(2).next == u64(3) and view:region(5).next", "nil" },
        { "view:region(2).measured and not view:region(1).measured", "true" },
        { "view:region(2).busy and not view:region(1).busy", "true" },
        { "view:region(2).leader == u64(2) and view:region(5).leader", "nil" },
        { "view:region(3).from .. view:region(3).to", "54" },
        { "view:region(2).from or view:region(2).to", "nil" },
        { "#view:region(5).peers", "0" },
        { "view:region(3).peers[1].id .. view:region(3).peers[1].store", "311" },
        { "view:region(3).peers[1].leader and not view:region(3).peers[1].learner", "true" },
        { "view:region(3).peers[3].learner and view:region(3).peers[3].behind", "9" },
        { "view:region(3).peers[3].alive", "false" },
    };
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++)
        check_expression(cases[i].expression, cases[i].expected);
}

/* `expected`: regions, leaders, bytes and operations per second of each store. A directive moves a replica of region 3
 * from store 5 to store 4. So the region counts for store 4, and no longer for store 5. */
TEST(view_expected_includes_open_directives)
{
    static const char *const expected[] = { "3 3 110 3", "2 1 1010 50", "1 0 10 0", "2 0 1100 0",
                                            "1 0 1000 0" };
    for (int i = 0; i < 5; i++) {
        char text[300];
        snprintf(
            text, sizeof text,
            "(function(e) return e.regions .. ' ' .. e.leaders .. ' ' .. e.bytes .. ' ' .. e.ops_per_s "
            "end)(view:store(%d).expected)",
            i + 1);
        check_expression(text, expected[i]);
    }
}

TEST(filter_returns_matching_regions)
{
    static const struct {
        const char *filter, *expected; /* `expected`: the ids of the regions, one digit each */
    } cases[] = {
        { "", "12345" },
        { "{ limit = 2 }", "12" },
        { "{ limit = 0 }", "" },
        { "{ store = 1 }", "134" },
        { "{ store = u64(2) }", "2" },
        { "{ on = 4 }", "23" },
        { "{ on = 6 }", "" },
        { "{ hot = 50 }", "2" },
        { "{ hot = 2 }", "24" },
        { "{ larger = 100 }", "2" },
        { "{ larger = 99 }", "23" },
        { "{ more_keys = 4 }", "2" },
        { "{ more_keys = 5 }", "" },
        { "{ moving = true }", "3" },
        { "{ moving = false, store = 1 }", "14" },
        { "{ quorum = true }", "1234" },
        { "{ quorum = false }", "5" },
        /* Regions 1, 2 and 3 each have a replica that does not answer. Only that of region 3 is on a store that is
         * up. */
        { "{ silent = true }", "3" },
        { "{ crowded = 'zone' }", "2" },
        { "{ crowded = 'zone', lost = { 4 } }", "" },
        { "{ crowded = 'disk' }", "" },
        /* not exactly 3 voters, the fewest first: region 4 has one; region 3 has two and a learner */
        { "{ unhealthy = 3 }", "43" },
        { "{ unwell = 3 }", "43" }, /* an alias of `unhealthy` */
        { "{ unwell = 3, moving = false }", "4" },
        /* without the lost stores, regions 3 and 4 have one voter, 1 and 2 have two */
        { "{ unwell = 3, lost = { 3, 5, 99 } }", "3412" },
        /* regions 1, 2 and 3 have too many replicas */
        { "{ unwell = 1 }", "123" },
        { "{ unwell = 1, limit = 1 }", "1" },
        /* without store 1, region 4 has no voter and region 3 has one; 1 and 2 have a replica too many */
        { "{ unwell = 2, lost = { u64(1) } }", "4312" },
    };
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        char text[300];
        snprintf(
            text, sizeof text,
            "(function() local s = '' for r in view:regions(%s) do s = s .. r.id end return s end)()",
            cases[i].filter);
        check_expression(text, cases[i].expected);
    }
}

/* A filter with `sampled` begins at a random region. So a policy that looks at only a few regions in each plan has seen
 * every region after some plans. */
TEST(filter_sampled_begins_at_a_random_region)
{
    unsigned first_regions = 0; /* a bit for each region that has come first */
    for (uint64_t decision = 1; decision <= 40; decision++) {
        struct script_plan plan =
            run("local s = '' for r in view:regions{ sampled = true } do s = s .. r.id end\n"
                "return {}, s",
                decision);
        CHECK_EQ(strlen(plan.pd.notes), 5);
        /* the result is a rotation of 12345 */
        CHECK(strstr("1234512345", plan.pd.notes) != NULL);
        first_regions |= 1u << (plan.pd.notes[0] - '1');
        script_policy_free(&plan);
    }
    CHECK_EQ(first_regions, 31); /* all five bits */
}

TEST(filter_drawn_is_an_alias_of_sampled)
{
    for (uint64_t decision = 1; decision <= 5; decision++) {
        struct script_plan plan = run(
            "local function first(filter) for r in view:regions(filter) do return r.id end end\n"
            "return {}, tostring(first { drawn = true } == first { sampled = true })",
            decision);
        CHECK(strcmp(plan.pd.notes, "true") == 0);
        script_policy_free(&plan);
    }
}

/* Runs `body` as a policy, which must fail with an error message that contains `expected`. */
static void check_refused(const char *body, const char *expected)
{
    struct script_plan plan = run(body, /* decision */ 77);
    if (plan.pd.rc != ERR_SCRIPT || plan.pd.count != 0)
        fail_msg("accepted: %s", body);
    CHECK_CONTAINS(plan.pd.error, expected);
    script_policy_free(&plan);
}

TEST(filter_refuses_unknown_options)
{
    check_refused("view:regions{ colour = 1 }", "there is no filter \"colour\"");
    check_refused("view:regions{ 1 }", "there is no filter \"?\"");
    check_refused("view:regions{ hot = 'x' }", "regions{hot = ...}: a number is expected");
    check_refused("view:regions{ moving = 1 }", "regions{moving = ...}: true or false is expected");
    check_refused("view:regions{ store = 1.5 }", "regions{store = ...}: the id of a store");
    check_refused("view:regions{ on = 0 }", "regions{on = ...}: the id of a store");
    check_refused("view:regions{ lost = 4 }", "regions{lost = ...}: a list of stores' ids");
    check_refused("view:regions{ lost = { {} } }", "regions{lost = ...}: a list of stores' ids");
    check_refused("view:regions{ unhealthy = 101 }",
                  "regions{unhealthy = ...}: a number of voters");
    check_refused("view:regions{ unwell = 101 }", "regions{unwell = ...}: a number of voters");
    check_refused("view:regions{ unwell = 0/0 }", "a number of voters up to 100");
    check_refused("view:regions{ crowded = 5 }", "regions{crowded = ...}: the name of a label");
    check_refused("view:regions(5)", "table expected");
}

/* ---- Proposals ----------------------------------------------------------------------------- */

TEST(policy_takes_every_kind)
{
    static const struct {
        const char *fields;
        enum pd_kind kind;
        uint64_t from, to;
    } cases[] = {
        { "kind = 'move', from = 1, to = 4", PD_MOVE, 1, 4 },
        { "kind = 'move', to = u64(4)", PD_MOVE, 0, 4 },
        { "kind = 'move', from = 3", PD_MOVE, 3, 0 },
        { "kind = 'add', to = 4", PD_ADD, 0, 4 },
        { "kind = 'swap', from = 1, to = 4", PD_SWAP, 1, 4 },
        { "kind = 'swap', to = 4", PD_SWAP, 0, 4 },
        { "kind = 'swap', from = 1", PD_SWAP, 1, 0 },
        { "kind = 'remove', from = 1", PD_REMOVE, 1, 0 },
        { "kind = 'cancel'", PD_CANCEL, 0, 0 },
        { "kind = 'transfer_leader', to = 2", PD_TRANSFER_LEADER, 0, 2 },
        { "kind = 'merge'", PD_MERGE, 0, 0 },
    };
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        char body[300];
        snprintf(body, sizeof body, "return {{ region = view:region(2), reason = 'r', %s }}",
                 cases[i].fields);
        struct script_plan plan = run(body, /* decision */ 77);
        if (plan.pd.rc != ERR_OK)
            fail_msg("%s: %s", cases[i].fields, plan.pd.error);
        const struct pd_proposal *p = plan.pd.proposals;
        CHECK_EQ(plan.pd.count, 1);
        CHECK_EQ(p->kind, cases[i].kind);
        CHECK_EQ(p->region_id, 2);
        CHECK_EQ(p->conf_ver, 7);
        CHECK_EQ(p->version, 8);
        CHECK_EQ(p->from_store, cases[i].from);
        CHECK_EQ(p->to_store, cases[i].to);
        script_policy_free(&plan);
    }
}

TEST(policy_refuses_proposals_with_wrong_fields)
{
    static const struct {
        const char *fields, *expected;
    } cases[] = {
        { "kind = 'move'", "needs \"from\", \"to\", or both" },
        { "kind = 'swap', from = 1, to = 1", "the same store" },
        { "kind = 'move', to = 9", "ids of stores" },
        { "kind = 'add'", "needs \"to\", a store id" },
        { "kind = 'add', from = 1, to = 4", "has no from" },
        { "kind = 'remove', from = 1, to = 4", "has no to" },
        { "kind = 'remove'", "needs \"from\", a store id" },
        { "kind = 'cancel', to = 4", "has no to" },
        { "kind = 'transfer_leader'", "needs \"to\", a store id" },
        { "kind = 'merge', key = 'k'", "only a split has a key" },
    };
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        char body[300];
        snprintf(body, sizeof body, "return {{ region = 2, reason = 'r', %s }}", cases[i].fields);
        check_refused(body, cases[i].expected);
    }
}

#define KEY(text) bytes_from("\0\0\0" text, 3 + sizeof text - 1)

TEST(keys_of_a_view_begin_with_their_bucket)
{
    const struct pd_namespace_view spread[] = { { .id = 2, .mode = mode_parse(BYTES("hash:64")) },
                                                { .id = 3, .mode = mode_parse(BYTES("hash:64+4")) },
                                                { .id = 4,
                                                  .mode = mode_parse(BYTES("assertion:8+1")) } };
    struct bytes sampled[] = { KEY("\3\0\x43k") };
    const struct pd_region_view region = { .start_key = KEY("\2\0\x21"),
                                           .middle_key = KEY("\3\0\x50m"),
                                           .end_key = KEY("\4\0\6"),
                                           .samples = sampled,
                                           .sample_count = 1 };
    const struct pd_view from = {
        .regions = &region, .region_count = 1, .namespaces = spread, .namespace_count = 3
    };
    struct view *view = NULL;
    struct buf stored = { 0 };
    CHECK_EQ(script_view_copy(&from, &view), ERR_OK);
    const struct pd_region_view *r = script_view_pd(view)->regions;
    CHECK_BYTES(r->start_key, region.start_key);
    CHECK_BYTES(r->samples[0], KEY("\3\0\4\x83k"));
    CHECK_BYTES(r->middle_key, KEY("\3\0\5\x80m"));
    CHECK_BYTES(r->end_key, KEY("\4\0\3"));
    CHECK_EQ(script_view_stored_key(view, r->samples[0], &stored), ERR_OK);
    CHECK_BYTES(buf_bytes(&stored), sampled[0]);
    buf_free(&stored);
    script_view_free(view);
}

TEST_MAIN()
