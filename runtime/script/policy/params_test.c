/* Parameters of policies: how values from the config reach the scripts, and which values are refused. */
#include "testing/host_fixture.inc"

/* Parameters in the config reach pd.lua and the scripts that it requires, such as split.lua, also after a reload. With
 * the default parameters the plan would split the region of the view. */
TEST(host_params_reach_every_file_of_the_bundle)
{
    struct err e = { 0 };
    struct fixture f = open_world("lua");
    CHECK_OK(try_host(&f, "lua", UNWATCHED, "{\"split\":{\"max_bytes\":2147483648}}", &e), e);
    struct pd_view view = large_region_view();
    CHECK_STR(plan(&f, &view).notes, "region 1: within max_bytes and max_ops");
    struct answer a = admin(&f, "policy.list", "{}");
    /* the parameters of split.lua */
    CHECK_CONTAINS(a.text, "\"params\":{\"max_bytes\":2147483648,\"max_ops\":20000");
    /* the default parameters of pd.lua */
    CHECK_CONTAINS(a.text, "\"params\":{\"cooldown_ms\":60000,\"proposals_max\":16}");
    put_file(f.env, "lua/pd.lua",
             "local split, values = require 'split', require 'lib.values'\n"
             "return { api = 1, name = 'pd', version = '2', kind = 'placement', params = {\n"
             "on = { type = 'boolean', default = true, doc = 'd' },\n"
             "word = { type = 'string', default = 'x', doc = 'd' } },\n"
             "init = function(params) return { on = params.on } end,\n"
             "plan = function(_, params, state) return {}, { tostring(params.on), params.word,\n"
             "tostring(state.on), tostring(values(split.params).max_bytes) } end }");
    a = reload(&f);
    CHECK_STR(a.text, "");
    /* the new bundle has the parameters too */
    CHECK_STR(plan(&f, &view).notes, "true\nx\ntrue\n2147483648");
    close_host(&f);

    /* the config can also set booleans and strings */
    f = open_world("lua");
    put_file(f.env, "lua/pd.lua",
             "return { api = 1, name = 'pd', version = '2', kind = 'placement', params = {\n"
             "on = { type = 'boolean', default = true, doc = 'd' },\n"
             "word = { type = 'string', default = 'x', doc = 'd' } },\n"
             "plan = function(_, params) return {}, { tostring(params.on), params.word } end }");
    CHECK_OK(try_host(&f, "lua", UNWATCHED, "{\"pd\":{\"on\":false,\"word\":\"a\\nb\"}}", &e), e);
    CHECK_STR(plan(&f, &view).notes, "false\na\nb");
    close_host(&f);
}

/* A node without lua_dir does not start if its parameters do not fit the embedded scripts: the config is wrong. */
TEST(host_params_that_do_not_fit_are_refused_by_name)
{
    static const struct {
        const char *params, *error;
    } cases[] = {
        { "{\"pq\":{\"x\":1}}",
          "policy.params.pq: there is no such policy among the scripts; there are balance, load, merge, move, pd, "
          "placement, prefer, repair, slow, split" },
        { "{\"admin\":{\"x\":1}}", "policy.params.admin: there is no such policy" },
        { "{\"split\":{\"max_byte\":1}}",
          "policy.params.split.max_byte: there is no such parameter; did you mean \"max_bytes\"?" },
        { "{\"split\":{\"colour\":1}}",
          "policy.params.split.colour: there is no such parameter; it has "
          "max_bytes, max_ops, min_bytes, settle_ms" },
        { "{\"pd\":{\"proposals_max\":1001}}",
          "policy.params.pd.proposals_max: 1001 is not an integer from 1 to 1000 (proposals of one "
          "plan)" },
        { "{\"pd\":{\"proposals_max\":0}}", "0 is not an integer from 1 to 1000" },
        { "{\"pd\":{\"proposals_max\":1.5}}", "1.5 is not an integer from 1 to 1000" },
        { "{\"pd\":{\"proposals_max\":\"3\"}}", "the text \"3\" is not an integer" },
        { "{\"pd\":{\"proposals_max\":9007199254740993}}", "the u64 9007199254740993 is not" },
        { "{\"pd\":{\"proposals_max\":null}}", "nil is not an integer" },
        { "{\"pd\":{\"proposals_max\":true}}", "true is not an integer" },
        { "{\"split\":{\"max_ops\":0}}", "0 is not a number, at least 1" },
        { "{\"split\":{\"max_ops\":{\"a\":1}}}", "a table is not a number" },
    };
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct err e = { 0 };
        struct fixture f = open_world(NULL);
        CHECK_EQ(try_host(&f, NULL, UNWATCHED, cases[i].params, &e), ERR_INVALID_ARGUMENT);
        CHECK_CONTAINS(e.msg, cases[i].error);
        close_host(&f);
    }
}

/* Configs of earlier versions keep working, although parameters were renamed. */
TEST(host_params_are_found_by_their_former_names)
{
    struct err e = { 0 };
    struct fixture f = open_world(NULL);
    CHECK_OK(
        try_host(&f, NULL, UNWATCHED, "{\"pd\":{\"rest_ms\":5000},\"repair\":{\"looks\":7}}", &e),
        e);
    struct answer a = admin(&f, "policy.list", "{}");
    CHECK_CONTAINS(a.text, "\"cooldown_ms\":5000");
    CHECK_CONTAINS(a.text, "\"regions_per_pass\":7");
    close_host(&f);
}

TEST(host_params_are_checked_at_every_reload)
{
    struct err e = { 0 };
    struct fixture f = open_world("lua");
    CHECK_OK(try_host(&f, "lua", UNWATCHED, "{\"split\":{\"max_bytes\":2048}}", &e), e);
    put_file(f.env, "lua/split.lua",
             "return { api = 1, name = 'split', version = '2', kind = 'split', params = {},\n"
             "decide = function() return nil, 'no' end }");
    struct answer a = reload(&f);
    CHECK_EQ(a.rc, ERR_INVALID_ARGUMENT);
    CHECK_CONTAINS(a.text,
                   "policy.params.split.max_bytes: there is no such parameter; it has none");
    struct script_bundle_info info;
    script_get_bundle_info(f.host, &info);
    CHECK_EQ(info.generation, 1);
    CHECK_STR(info.last_error, a.text);
    close_host(&f);
}

static uint64_t no_time(void *user)
{
    (void)user;
    return 0;
}

static void count_warning(void *user, struct bytes line)
{
    unsigned *warnings = user;
    static const char expected[] = "script=repair.lua param=replicas value=5 used=3";
    *warnings += memmem(line.data, line.len, expected, sizeof expected - 1) != NULL;
}

/* The placement driver takes the number of replicas from the config (3). A reloaded script has another default for it
 * (5), which has no effect. The host must log a warning. */
TEST(host_warns_of_a_default_that_has_no_effect)
{
    struct err e = { 0 };
    unsigned warnings = 0;
    struct fixture f = open_world("lua");
    struct logger *log = logger_new(&(struct logger_config){
        .level = LOGGER_INFO, .wall = no_time, .write = count_warning, .user = &warnings });
    const struct script_config config = { .lua_dir = "lua",
                                          .policy = limits,
                                          .session = limits,
                                          .api = { .call = answer_call },
                                          .checks = { /* replicas */ 3, /* down_ms */ 300000,
                                                      /* free_min */ 0.1, /* fallback */ false } };
    CHECK_OK(script_host_open(f.env, log, &config, &f.host, &e), e);
    CHECK_EQ(warnings, 0);
    put_file(
        f.env, "lua/repair.lua",
        "local function count(n) return { type = 'integer', default = n, doc = 'how many' } end\n"
        "return { api = 1, name = 'repair', version = '2', kind = 'repair',\n"
        "params = { replicas = count(5), moves_max = count(8), regions_per_pass = count(9) },\n"
        "decide = function() end, listen = function() return {}, {} end }");
    struct answer a = reload(&f);
    CHECK_STR(a.text, "");
    CHECK_EQ(warnings, 1);
    close_host(&f);
    logger_free(log);
}

/* A node with broken scripts starts with the embedded ones, even if the parameters in its config do not fit the
 * embedded scripts (they have no policy "mine"). */
TEST(host_starts_although_params_fit_only_broken_scripts)
{
    struct err e = { 0 };
    struct fixture f = open_world("lua");
    put_file(f.env, "lua/split.lua", "return {");
    CHECK_OK(try_host(&f, "lua", UNWATCHED,
                      "{\"split\":{\"max_bytes\":2147483648},\"mine\":{\"x\":1}}", &e),
             e);
    struct script_bundle_info info;
    script_get_bundle_info(f.host, &info);
    CHECK_STR(info.source, "embedded");
    CHECK_CONTAINS(info.last_error, "split.lua:1:");
    struct pd_view view = large_region_view();
    CHECK_EQ(plan(&f, &view).count, 1); /* with the default parameters */
    close_host(&f);
    f = open_world("lua");
    put_file(f.env, "lua/split.lua", "return {");
    CHECK_OK(try_host(&f, "lua", UNWATCHED, "{\"split\":{\"max_bytes\":2147483648}}", &e), e);
    /* these parameters fit the embedded scripts, so they are used */
    CHECK_EQ(plan(&f, &view).count, 0);
    close_host(&f);
}

TEST_MAIN()
