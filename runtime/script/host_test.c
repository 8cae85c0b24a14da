/* The script host in a simulated world: reloads, plans, admin verbs and sessions. host_threads_test.c tests it with
 * real threads. */
#include "testing/host_fixture.inc"
#include "policy/report.h"

TEST(host_runs_the_embedded_policies)
{
    struct fixture f = open_host(NULL, UNWATCHED);
    struct pd_view view = large_region_view();
    struct planned first_plan = plan(&f, &view);
    CHECK_STR(first_plan.error, "");
    CHECK_EQ(first_plan.count, 1);
    CHECK_EQ(first_plan.first.kind, PD_SPLIT);
    CHECK_EQ(first_plan.first.region_id, 1);
    CHECK_EQ(first_plan.first.conf_ver, 3);
    CHECK_EQ(first_plan.first.version, 9);
    CHECK_STR(first_plan.key, "k");
    CHECK_CONTAINS(first_plan.first.reason, "over max_bytes");
    struct planned second_plan = plan(&f, &view);
    CHECK_EQ(second_plan.count, 1);
    struct script_bundle_info info;
    script_get_bundle_info(f.host, &info);
    CHECK_STR(info.source, "embedded");
    CHECK_EQ(strlen(info.digest), 64);
    CHECK_EQ(info.policy_count, 12);
    struct script_stats stats;
    script_host_stats(f.host, &stats);
    CHECK_EQ(stats.plans, 2);
    CHECK_EQ(stats.plan_errors, 0);
    close_host(&f);
}

TEST(host_plans_with_stable_regions_as_with_copied_ones)
{
    struct fixture f = open_host(NULL, UNWATCHED);
    struct pd_view view = large_region_view();
    view.has_stable_regions = true;
    struct planned p = plan(&f, &view);
    CHECK_STR(p.error, "");
    CHECK(p.count == 1 && p.first.kind == PD_SPLIT && p.first.region_id == 1);
    CHECK_STR(p.key, "k");
    close_host(&f);
}

static void put_region(void *user, size_t i, struct value *ret)
{
    (void)user, (void)i;
    for (int fact = 0; fact < 10; fact++)
        value_put_number(value_add(ret), 0);
}

static void reported(void *user, const struct err *e, struct value *result)
{
    *(err_t *)user = e->code;
    value_free(result);
}

TEST(host_that_closes_lets_the_caller_of_a_report_retry)
{
    struct fixture f = open_host(NULL, UNWATCHED);
    err_t rc = ERR_OK;
    script_report(f.host, (struct script_report){ "lib/region_check.lua", 100000, put_region,
                                                  reported, .user = &rc });
    close_host(&f);
    CHECK_EQ(rc, ERR_UNAVAILABLE);
}

TEST(host_same_view_takes_the_same_instructions)
{
    uint64_t instructions = 0;
    for (int i = 0; i < 2; i++) {
        struct fixture f = open_host(NULL, UNWATCHED);
        struct pd_view view = large_region_view();
        struct planned p = plan(&f, &view);
        CHECK(instructions == 0 || instructions == p.instructions);
        instructions = p.instructions;
        close_host(&f);
    }
    CHECK(instructions > 0);
}

TEST(host_one_wrong_proposal_discards_all)
{
    static const struct {
        const char *plan, *error;
    } cases[] = {
        { "return {{kind = 'split', region = 1, key = 'k', reason = 'ok'}, {kind = 'split', region = 7, key = 'k', reason = 'r'}}",
          "proposal 2: the view has no such region" },
        { "return {{kind = 'split', region = 1, key = '', reason = 'r'}}", "strictly inside" },
        { "return {{kind = 'split', region = 1, reason = 'r'}}", "needs a key" },
        { "return {{kind = 'split', region = 1, key = 'k'}}", "a reason" },
        { "return {{kind = 'split', region = 1, key = 'k', reason = ('x'):rep(240)}}",
          "a reason of 1 to 239" },
        { "return {{kind = 'split', region = 0/0, key = 'k', reason = 'r'}}",
          "must be a region id" },
        { "return {{kind = 'split', region = -1, key = 'k', reason = 'r'}}",
          "must be a region id" },
        { "return {{kind = 'split', region = 1.5, key = 'k', reason = 'r'}}",
          "must be a region id" },
        { "return {{kind = 'drop', region = 1, reason = 'r'}}", "kind must be split" },
        { "return {{kind = 'move', region = 1, from = 1, to = 1, reason = 'r'}}",
          "the same store" },
        { "return {{kind = 'move', region = 1, from = 1, to = 9, reason = 'r'}}", "ids of stores" },
        { "return {{kind = 'split', region = 1, key = 'k', reason = 'r', force = true}}",
          "unknown field \"force\"" },
        { "return {{kind = 'split', region = 1, key = 'k', reason = 'r'}, 5}",
          "proposal 2: it is no table" },
        { "return 'all'", "list of proposals" },
        { "local t = {} for i = 1, 1001 do t[i] = 1 end return t", "more than 1000" },
        { "kept = view", "pd.lua:" },
        { "for r in view:regions() do r.bytes = 1 end", "cannot be changed" },
        { "return view.secrets", "no field \"secrets\"" },
        { "local x = nil; return x.y", "attempt to index" },
        { "while true do end", "budget" },
        { "pcall(function() while true do end end) return {}", "budget" },
    };
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        char text[1024];
        struct fixture f = open_host("lua", UNWATCHED);
        /* The reload must accept the policy, so the wrong code must not run in the dry run. It runs only if the view
         * has a single store: this test's view has one, and the dry run's view has several. */
        snprintf(
            text, sizeof text,
            "return { api = 1, name = 'pd', version = '1', kind = 'placement',\n"
            "plan = function(view, params, state)\nif view.store_count > 1 then return {} end\n%s\nend }\n",
            cases[i].plan);
        put_file(f.env, "lua/pd.lua", text);
        struct answer a = reload(&f);
        if (a.rc != ERR_OK) { /* script_lint() refuses `kept = view` before it can run */
            CHECK_CONTAINS(a.text, cases[i].error);
        } else {
            struct pd_view view = large_region_view();
            struct planned p = plan(&f, &view);
            CHECK(p.rc == ERR_SCRIPT || p.rc == ERR_BUDGET);
            CHECK_EQ(p.count, 0);
            CHECK_CONTAINS(p.error, cases[i].error);
        }
        close_host(&f);
    }
}

/* Repeats a plan until it succeeds. Its memory runs out at the first allocation, then at the second one, and so on.
 * Each failed plan must have an error and no proposals. ASan would report leaks. */
TEST(host_policy_run_survives_failed_allocations)
{
    struct err e = { 0 };
    struct script_bundle *b = NULL;
    struct view *view = NULL;
    struct pd_view plain = large_region_view();
    CHECK_EQ(script_view_copy(&plain, &view), ERR_OK);
    int failures = 0;
    for (uint64_t failing_allocation = 1;; failing_allocation++) {
        struct script_plan plan;
        const struct script_bundle given = { .sources =
                                                 script_sources_embedded(NULL, (struct bytes){ 0 }),
                                             .generation = 1 };
        CHECK_OK(script_bundle_build(&given, &limits, /* stop */ NULL,
                                     /* params */ NULL, /* old */ NULL, &b, &e),
                 e);
        b->state->fail_at = b->state->allocations + failing_allocation;
        script_policy_plan(b, NULL, view, &plan);
        err_t rc = plan.pd.rc;
        CHECK(rc == ERR_OK ? plan.pd.count == 1 : plan.pd.count == 0 && plan.pd.error[0] != '\0');
        script_policy_free(&plan);
        script_bundle_free(b);
        if (rc == ERR_OK)
            break;
        CHECK_EQ(rc, ERR_BUDGET);
        failures++;
    }
    print_message("failed each of %d allocations of a plan\n", failures);
    CHECK(failures > 20);
    script_view_free(view);
}

TEST(host_keeps_its_scripts_if_new_ones_are_broken)
{
    static const struct {
        const char *file, *text, *error;
    } cases[] = {
        { "lua/split.lua", "local split = {\nreturn split", "split.lua:2:" },
        { "lua/split.lua", "local split = {}\nsplit.x = nil + 1\nreturn split", "split.lua:2:" },
        { "lua/split.lua", "local split = {}\nlocal f = io.open('x')\nreturn split",
          "split.lua:2: global 'io'" },
        { "lua/split.lua", "local s = {}\nfunction helper() end\nreturn s",
          "split.lua:2: global 'helper'" },
        { "lua/split.lua", "while true do end", "split.lua:1: the budget" },
        { "lua/split.lua", "\x1bLJ\x02\x01", "split.lua:1: bytecode" },
        { "lua/split.lua", "local t = {}\nfor i = 1, 1e9 do t[i] = {} end",
          "split.lua:2: not enough memory" },
        { "lua/split.lua", "local x = 1\nlocal y = require 'nowhere'\nreturn { x, y }",
          "split.lua:2: require \"nowhere\"" },
        { "lua/split.lua", "local me = require 'split'\nreturn { me }",
          "split.lua:1: require \"split\": it requires itself" },
        { "lua/split.lua", "return 5", "split.lua:1:" },
        { "lua/pd.lua", "return {}", "pd.lua:1: pd.lua must be of kind placement" },
        { "lua/pd.lua", "return { api = 2, kind = 'placement' }", "pd.lua:1: api must be 1" },
        { "lua/pd.lua", "return {\n  api = 1, name = 'pd', version = '1',\n  kind = 'other' }",
          "pd.lua:3: kind must be" },
        { "lua/pd.lua", "return {\n  api = 1, name = 'pd', version = '1',\n  kind = 'placement' }",
          "must have a function plan" },
        { "lua/pd.lua",
          "return { api = 1, name = 'pd', version = '1', kind = 'placement',\nparams = {\nx = { type = 'number', default = 9, max = 5, doc = 'd' } },\nplan = function() end }",
          "pd.lua:3: params.x: the default is outside" },
        { "lua/pd.lua",
          "return { api = 1, name = 'pd', version = '1', kind = 'placement',\nparams = { x = { type = 'number', default = 9, value = 8, doc = 'd' } },\nplan = function() end }",
          "params.x: a script must set \"default\"" },
        { "lua/pd.lua",
          "return { api = 1, name = 'pd', version = '1', kind = 'placement',\nplan = function(view)\nreturn view.nothing\nend }",
          "pd.lua:3: a view has no field" },
        { "lua/pd.lua",
          "return { api = 1, name = 'pd', version = '1', kind = 'placement',\nplan = function(view) return {{ kind = 'split' }} end }",
          "pd.lua:2: plan() gave proposal 1: region" },
    };
    struct fixture f = open_host("lua", UNWATCHED);
    char before[65], after[65];
    digest_of(&f, before);
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct err e = { 0 };
        struct buf good = { 0 };
        CHECK_OK(env_read_file(f.env, cases[i].file, 1 << 20, &good, &e), e);
        put_file(f.env, cases[i].file, cases[i].text);
        struct answer a = reload(&f);
        CHECK(a.rc != ERR_OK);
        CHECK(!a.changed);
        CHECK_CONTAINS(a.text, cases[i].error);
        digest_of(&f, after);
        CHECK_STR(after, before);
        struct script_bundle_info info;
        script_get_bundle_info(f.host, &info);
        CHECK_EQ(info.failures, i + 1);
        CHECK_EQ(info.generation, 1);
        CHECK_STR(info.last_error, a.text);
        CHECK_OK(env_write_file(f.env, cases[i].file, buf_bytes(&good), &e), e);
        buf_free(&good);
        struct pd_view view = large_region_view();
        CHECK_EQ(plan(&f, &view).count, 1); /* the scripts that were loaded before still run */
    }
    /* all files are restored, so they equal the active scripts */
    struct answer same = reload(&f);
    CHECK_EQ(same.rc, ERR_OK);
    CHECK(!same.changed);
    close_host(&f);
}

TEST(host_reload_keeps_the_policy_state)
{
    struct fixture f = open_host("lua", UNWATCHED);
    struct pd_view view = large_region_view();
    plan(&f, &view);
    plan(&f, &view);
    put_file(
        f.env, "lua/pd.lua",
        "return { api = 1, name = 'pd', version = '2', kind = 'placement',\n"
        "init = function(params, saved, from) return { was = saved and saved.plans, from = from } end,\n"
        "save = function(state) return state end,\n"
        "plan = function(view, params, state) return {}, { tostring(state.was), tostring(state.from) } end }");
    struct answer a = reload(&f);
    CHECK_STR(a.text, "");
    CHECK(a.changed);
    struct planned p = plan(&f, &view);
    /* the old policy has counted two plans, and had version 2.0.0 */
    CHECK_STR(p.notes, "2\n2.0.0");
    struct script_bundle_info info;
    script_get_bundle_info(f.host, &info);
    CHECK_EQ(info.generation, 2);
    CHECK_EQ(info.reloads, 1);
    close_host(&f);
}

TEST(host_refuses_objects_of_an_earlier_run)
{
    struct fixture f = open_host("lua", UNWATCHED);
    struct pd_view view = large_region_view();
    /* a policy keeps a region for its next plan */
    put_file(f.env, "lua/pd.lua",
             "return { api = 1, name = 'pd', version = '2', kind = 'placement',\n"
             "plan = function(view, params, state)\n"
             "for region in view:regions{ limit = 1 } do state.kept = state.kept or region end\n"
             "return {}, tostring(state.kept.id) end }");
    CHECK(reload(&f).changed);
    CHECK_STR(plan(&f, &view).notes, "1");
    struct planned p = plan(&f, &view);
    CHECK_EQ(p.rc, ERR_SCRIPT);
    CHECK_CONTAINS(p.error, "pd.lua:4: this region belongs to an earlier plan");
    /* a policy keeps an iterator for its next plan */
    put_file(f.env, "lua/pd.lua",
             "return { api = 1, name = 'pd', version = '3', kind = 'placement',\n"
             "plan = function(view, params, state)\n"
             "state.kept = state.kept or view:regions()\n"
             "return {}, tostring(state.kept().id) end }");
    CHECK(reload(&f).changed);
    CHECK_STR(plan(&f, &view).notes, "1");
    p = plan(&f, &view);
    CHECK_EQ(p.rc, ERR_SCRIPT);
    CHECK_CONTAINS(p.error, "this iterator belongs to an earlier plan");
    close_host(&f);
}

/* Waits until the host has loaded its scripts `generation` times. */
static void wait_for_generation(struct fixture *f, uint64_t generation)
{
    struct script_bundle_info info = { 0 };
    for (int i = 0; i < 100 && info.generation != generation; i++) {
        sim_world_run_for(f->world, 50000000);
        script_get_bundle_info(f->host, &info);
    }
    CHECK_EQ(info.generation, generation);
}

TEST(host_watches_its_folders)
{
    static const char *const folders[] = { "lua/lib/2", "lua/lib/2/3", "lua/lib/2/3/4" };
    struct fixture f = open_host("lua", WATCHED);
    struct err e = { 0 };
    char before[65], after[65];
    digest_of(&f, before);
    for (size_t i = 0; i < sizeof folders / sizeof *folders; i++)
        CHECK_OK(env_mkdir(f.env, folders[i], &e), e);
    put_file(f.env, "lua/lib/extra.lua", "return { x = 1 }");
    wait_for_generation(&f, 2);
    put_file(f.env, "lua/lib/2/3/4/deepest.lua", "return { x = 2 }");
    wait_for_generation(&f, 3);
    digest_of(&f, after);
    CHECK(strcmp(before, after) != 0);
    close_host(&f);
}

TEST(host_loads_a_script_with_very_many_names)
{
    struct fixture f = open_host("lua", UNWATCHED);
    struct buf text = { 0 };
    CHECK_EQ(buf_append(&text, BYTES("return {\n")), ERR_OK);
    for (int i = 0; i < 2000; i++) {
        char line[64];
        snprintf(line, sizeof line, "function(a%d) return a%d end,\n", i, i);
        CHECK_EQ(buf_append(&text, BYTES(line)), ERR_OK);
    }
    /* with the NUL, because put_file() wants a C string */
    CHECK_EQ(buf_append(&text, bytes_from("}", sizeof "}")), ERR_OK);
    put_file(f.env, "lua/lib/large.lua", (const char *)text.data);
    struct answer a = reload(&f);
    CHECK_STR(a.rc == ERR_OK ? "" : a.text, "");
    buf_free(&text);
    close_host(&f);
}

TEST(host_bad_folder_falls_back_to_the_embedded)
{
    struct err e = { 0 };
    struct fixture f = { .world = sim_world_new(7, NULL) };
    f.env = sim_world_env(f.world);
    const struct script_config config = { .lua_dir = "nowhere",
                                          .policy = limits,
                                          .session = limits };
    CHECK_OK(script_host_open(f.env, NULL, &config, &f.host, &e), e);
    struct script_bundle_info info;
    script_get_bundle_info(f.host, &info);
    CHECK_STR(info.source, "embedded");
    CHECK_CONTAINS(info.last_error, "nowhere");
    close_host(&f);
}

TEST(admin_verbs_return_json_or_an_error)
{
    struct fixture f = open_host(NULL, UNWATCHED);
    struct answer a = admin(&f, "status", "{}");
    CHECK_EQ(a.rc, ERR_OK);
    CHECK_STR(a.text, "{\"node_id\":\"18446744073709551615\",\"who\":\"admin:test\"}");
    a = admin(&f, "nonsense", "{}");
    CHECK_EQ(a.rc, ERR_SCRIPT);
    CHECK_CONTAINS(a.text, "there is no verb 'nonsense'");
    a = admin(&f, "log.tail", "{\"lines\":5000}");
    CHECK_EQ(a.rc, ERR_SCRIPT);
    CHECK_CONTAINS(a.text, "lines must be at most 1000");
    a = admin(&f, "namespace.create", "{\"nmae\":\"x\",\"name\":\"y\"}");
    CHECK_CONTAINS(a.text, "there is no argument 'nmae'");
    a = admin(&f, "namespace.create", "{\"name\":\"y\"}");
    CHECK_EQ(a.rc, ERR_SCRIPT);
    CHECK_CONTAINS(a.text, "not in this test");
    a = admin(&f, "status", "not json");
    CHECK_EQ(a.rc, ERR_INVALID_ARGUMENT);
    a = admin(&f, "policy.list", "");
    CHECK_EQ(a.rc, ERR_OK);
    CHECK_CONTAINS(a.text, "\"source\":\"embedded\"");
    CHECK_CONTAINS(a.text, "\"file\":\"pd.lua\"");
    a = admin(&f, "help", "");
    CHECK_CONTAINS(a.text, "namespace.create");
    close_host(&f);
}

TEST(session_evaluates)
{
    struct err e = { 0 };
    struct fixture f = open_host(NULL, UNWATCHED);
    struct script_session *s = NULL;
    CHECK_OK(script_session_open(f.host, "root", &s, &e), e);
    /* expressions, statements and print() */
    CHECK_STR(eval(&f, s, "1 + 1", NULL).text, "2\n");
    CHECK_STR(eval(&f, s, "x = 40", NULL).text, "");
    CHECK_STR(eval(&f, s, "x + 2, 'text'", NULL).text, "42\ntext\n");
    CHECK_STR(eval(&f, s, "print('a', 1) return nil", NULL).text, "a\t1\nnil\n");
    CHECK_STR(eval(&f, s, "print() return nil", NULL).text, "\nnil\n");
    /* the functions of console.lua, and the formats */
    CHECK_STR(eval(&f, s, "kv.get('k1')", NULL).text, "k1\n");
    CHECK_STR(eval(&f, s, "namespaces()", "table").text,
              " id  name     eventual\n  0  system   false\n100  default  true\n");
    CHECK_STR(eval(&f, s, "u64('18446744073709551615')", "lua").text,
              "u64('18446744073709551615')\n");
    CHECK_STR(eval(&f, s, "{a = 1, b = {true}}", "json").text,
              "{\n  \"a\": 1,\n  \"b\": [\n    true\n  ]\n}\n");
    CHECK_CONTAINS(eval(&f, s, "status().who", NULL).text, "console:root");
    CHECK_CONTAINS(eval(&f, s, "admin.status().who", NULL).text, "console:root");
    CHECK_CONTAINS(eval(&f, s, "help()", NULL).text, "kv.get(key [, namespace])");
    CHECK_CONTAINS(eval(&f, s, "policies()", NULL).text, "embedded");
    /* incomplete statements, and errors */
    struct answer a = eval(&f, s, "for i = 1, 3 do", NULL);
    CHECK(a.incomplete);
    CHECK_EQ(a.rc, ERR_SCRIPT);
    CHECK(!eval(&f, s, "for for", NULL).incomplete);
    a = eval(&f, s, "local t = nil\nreturn t.x", NULL);
    CHECK_EQ(a.rc, ERR_SCRIPT);
    CHECK_CONTAINS(a.text, "console:2: attempt to index local 't'");
    CHECK_CONTAINS(a.text, "2 | return t.x");
    CHECK_CONTAINS(a.text, "stack traceback:");
    CHECK(strstr(a.text, "0x") == NULL); /* no addresses */
    CHECK_STR(eval(&f, s, "assertions.show(7)", NULL).text, "the last find has no row 7");
    a = eval(&f, s, "while true do end", NULL);
    CHECK_EQ(a.rc, ERR_BUDGET);
    CHECK_STR(eval(&f, s, "x", NULL).text, "40\n"); /* the session can still be used */
    CHECK_EQ(eval(&f, s, "kv.put('a', 'b')", NULL).rc, ERR_SCRIPT);
    CHECK_EQ(eval(&f, s, "host.call('kv.get', 5)", NULL).rc, ERR_SCRIPT);
    script_session_close(s);
    close_host(&f);
}

TEST(session_completes)
{
    struct err e = { 0 };
    struct fixture f = open_host(NULL, UNWATCHED);
    struct script_session *s = NULL;
    CHECK_OK(script_session_open(f.host, "root", &s, &e), e);
    struct answer a = complete(&f, s, "return name");
    CHECK_STR(a.text, "namespaces(|");
    CHECK_EQ(a.start, 7);
    CHECK_STR(complete(&f, s, "kv.").text, "get(|scan(|");
    CHECK_STR(complete(&f, s, "admin.namespace.c").text, "create(|");
    CHECK_STR(complete(&f, s, "admin.namespace.create{n").text,
              "name = |namespaces(|next(|nil|not|");
    a = complete(&f, s, "help 'namespace.");
    CHECK_STR(a.text, "namespace.list|namespace.create|namespace.alter|namespace.drop|"
                      "namespace.waiting|namespace.admit|namespace.misplaced|namespace.vacate|"
                      "namespace.limit|");
    CHECK_EQ(a.start, 6);
    CHECK_STR(complete(&f, s, "no.such.").text, "");
    script_session_close(s);
    close_host(&f);
}

TEST(sessions_are_limited_and_separate)
{
    struct err e = { 0 };
    struct fixture f = open_host(NULL, UNWATCHED);
    struct script_session *s[4], *one_too_many = NULL;
    for (int i = 0; i < 4; i++)
        CHECK_OK(script_session_open(f.host, "root", &s[i], &e), e);
    CHECK_EQ(script_session_open(f.host, "root", &one_too_many, &e), ERR_RESOURCE_EXHAUSTED);
    /* what one session changes, another one does not see */
    eval(&f, s[0], "mine = 1 string.upper = nil", NULL);
    CHECK_STR(eval(&f, s[1], "mine == nil and string.upper ~= nil", NULL).text, "true\n");
    /* a closed session makes room for a new one */
    script_session_close(s[0]);
    CHECK_OK(script_session_open(f.host, "root", &s[0], &e), e);
    close_host(&f); /* also closes the sessions that are open */
}

/* Remote sessions may use only three of the four sessions, so that a local console can still be opened. A remote script
 * cannot forge the argument `who` of its requests. */
TEST(remote_sessions_have_a_checked_sender_and_leave_the_last_place)
{
    struct err e = { 0 };
    struct fixture f = open_host(NULL, UNWATCHED);
    struct script_session *remote[4], *local;
    for (int i = 0; i < 3; i++)
        CHECK_OK(script_session_open_remote(f.host, "user:bob", &remote[i], &e), e);
    CHECK_EQ(script_session_open_remote(f.host, "user:bob", &remote[3], &e),
             ERR_RESOURCE_EXHAUSTED);
    CHECK_OK(script_session_open(f.host, "root", &local, &e), e);
    CHECK_STR(eval(&f, remote[0], "host.call('status', { who = 'console' }).who", NULL).text,
              "admin:user:bob\n");
    /* An error that names a line of a script quotes that line, but not in a remote session: a user needs the right
     * `policy` to read the scripts. The user's own statement is still quoted. */
    CHECK_CONTAINS(eval(&f, local, "error('split.lua:1: x', 0)", NULL).text, "1 | --");
    CHECK(strstr(eval(&f, remote[0], "error('split.lua:1: x', 0)", NULL).text, "1 |") == NULL);
    CHECK_CONTAINS(eval(&f, remote[0], "x = x.y", NULL).text, "1 | x = x.y");
    close_host(&f);
}

/* The value has only 100 KB, nearly all in one long key. Printed as a table, each of its 300 rows would be padded to
 * the width of that key: 30 MB. The session must refuse to print it. */
TEST(sessions_refuse_a_value_whose_padding_is_too_large)
{
    struct err e = { 0 };
    struct fixture f = open_host(NULL, UNWATCHED);
    struct script_session *session;
    CHECK_OK(script_session_open(f.host, "root", &session, &e), e);
    const char *make = "rows, map = { { [('k'):rep(1e5)] = 1 } }, { [('k'):rep(1e5)] = 1 } "
                       "for i = 2, 300 do rows[i], map['a' .. i] = { a = 1 }, 1 end";
    CHECK_EQ(eval(&f, session, make, NULL).rc, ERR_OK);
    CHECK_EQ(eval(&f, session, "rows", NULL).rc, ERR_TOO_LARGE);
    struct answer a = eval(&f, session, "print('printed') return map", NULL);
    CHECK_EQ(a.rc, ERR_TOO_LARGE);
    CHECK_CONTAINS(a.text, "printed\nthe result is too large to show");
    close_host(&f);
}

/* A list refers 100 times to the same map with 100 keys. That is small in Lua, but the node would copy 10,000 values.
 * The request must be refused in a remote session, and accepted in a local one. */
TEST(requests_of_remote_sessions_refuse_too_many_values)
{
    struct err e = { 0 };
    struct fixture f = open_host(NULL, UNWATCHED);
    struct script_session *session, *local;
    CHECK_OK(script_session_open_remote(f.host, "user:bob", &session, &e), e);
    CHECK_OK(script_session_open(f.host, "root", &local, &e), e);
    const char *make = "map, list = {}, {} for i = 1, 100 do map['k' .. i], list[i] = 1, map end";
    CHECK_EQ(eval(&f, session, make, NULL).rc, ERR_OK);
    CHECK_EQ(eval(&f, session, "host.call('status', { x = map })", NULL).rc, ERR_OK);
    CHECK_CONTAINS(eval(&f, session, "host.call('status', { x = list })", NULL).text,
                   "status: the arguments have more than 1000 values");
    CHECK_EQ(eval(&f, local, make, NULL).rc, ERR_OK);
    CHECK_EQ(eval(&f, local, "host.call('status', { x = list })", NULL).rc, ERR_OK);
    close_host(&f);
}

static void on_length(void *user, const struct script_answer *answer)
{
    *(size_t *)user = answer->output.len;
}

TEST(sessions_cut_long_errors_and_tracebacks)
{
    struct err e = { 0 };
    struct fixture f = open_host(NULL, UNWATCHED);
    struct script_session *session;
    static char name[100000], text[2 * sizeof name + 100];
    size_t len = 0;
    CHECK_OK(script_session_open(f.host, "root", &session, &e), e);
    memset(name, 'f', sizeof name - 1); /* the traceback has the name of the function */
    snprintf(text, sizeof text, "function %s() error(('e'):rep(1e6)) end %s() x = 1", name, name);
    script_session_eval(session, BYTES(text), NULL, /* budget_ms */ 0, on_length, &len);
    while (len == 0)
        CHECK(sim_world_turn(f.world));
    CHECK(len > 16000 && len < 34000); /* the error and the traceback are each cut at 16 KiB */
    close_host(&f);
}

TEST(table_file_is_loaded_or_refused_with_a_reason)
{
    struct err e = { 0 };
    struct value *v = NULL;
    CHECK_OK(script_load_table_text(BYTES("return { a = 1, b = { 'x' } }"), "c.lua", &v, &e), e);
    CHECK_EQ(value_get_number(v, "a", 0), 1);
    value_free(v);
    v = NULL;
    static const struct {
        const char *text, *error;
    } cases[] = {
        { "return {\n a = 1,\n b = }", "c.lua:3:" },
        { "return 5", "c.lua:1: the file must return a table" },
        { "\nlocal five = 5\nreturn five", "c.lua:1: the file must return a table" },
        { "return { f = print }", "function cannot be passed" },
        { "return { a = os.getenv('HOME') }", "c.lua:1:" },
        { "while true do end", "budget" },
        { "local t = {} t.t = t return t", "contains itself" },
        { "\x1bLJ", "bytecode" },
    };
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        CHECK(script_load_table_text(BYTES(cases[i].text), "c.lua", &v, &e) != ERR_OK);
        CHECK_CONTAINS(e.msg, cases[i].error);
        CHECK(v == NULL);
    }
}

TEST_MAIN()
