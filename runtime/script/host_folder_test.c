/* A user's folder: its files are laid over the shipped ones, and its verbs join the shipped ones. */
#include "testing/host_fixture.inc"

/* Makes a world with the folder "own", which has empty folders for rules, verbs, specs and other modules. */
static struct fixture open_folder(void)
{
    static const char *const dirs[] = { "data",      "own",      "own/rules",
                                        "own/verbs", "own/spec", "own/mine" };
    struct err e = { 0 };
    struct fixture f = open_world(NULL);
    for (size_t i = 0; i < sizeof dirs / sizeof *dirs; i++)
        CHECK_OK(env_mkdir(f.env, dirs[i], &e), e);
    f.data_dir = "data";
    CHECK_OK(try_host(&f, "own", UNWATCHED, NULL, &e), e);
    return f;
}

static void reload_ok(struct fixture *f)
{
    struct answer a = reload(f);
    CHECK_STR(a.text, "");
    CHECK(a.changed);
}

static struct answer eval_once(struct fixture *f, const char *text)
{
    struct err e = { 0 };
    struct script_session *session;
    CHECK_OK(script_session_open(f->host, "test", &session, &e), e);
    struct answer a = eval(f, session, text, NULL);
    script_session_close(session);
    return a;
}

static const char holding_policy[] =
    "return { api = 1, name = 'hold', version = '1', kind = 'placement', plan = function() end }";

TEST(an_own_file_replaces_the_shipped_one_until_it_is_deleted)
{
    struct err e = { 0 };
    struct fixture f = open_folder();
    struct pd_view view = large_region_view();
    CHECK_EQ(plan(&f, &view).count, 1);
    put_file(f.env, "own/pd.lua", holding_policy);
    put_file(f.env, "own/spec/pd_spec.lua", "describe('not for nodes', io.read)");
    reload_ok(&f);
    CHECK_EQ(plan(&f, &view).count, 0);
    CHECK_EQ(admin(&f, "status", "{}").rc, ERR_OK);
    CHECK_CONTAINS(eval_once(&f, "#host.call('policy.export')").text, "1\n");
    CHECK_CONTAINS(admin(&f, "policy.export", "{}").text, "\"name\":\"pd.lua\"");
    CHECK_OK(env_remove(f.env, "own/pd.lua", &e), e);
    reload_ok(&f);
    CHECK_EQ(plan(&f, &view).count, 1);
    close_host(&f);
}

TEST(a_full_copy_gets_no_shipped_files)
{
    struct err e = { 0 };
    struct fixture f = open_host("lua", UNWATCHED);
    CHECK_OK(env_remove(f.env, "lua/lib/round.lua", &e), e);
    CHECK_CONTAINS(reload(&f).text, "there is no lib/round.lua in the bundle");
    close_host(&f);
}

TEST(an_empty_folder_is_refused)
{
    struct err e = { 0 };
    struct fixture f = open_folder();
    CHECK_OK(env_remove(f.env, "own/rules", &e), e);
    CHECK_CONTAINS(reload(&f).text, "the folder has no scripts");
    close_host(&f);
}

TEST(modules_lists_hundreds_of_files)
{
    struct fixture f = open_folder();
    for (int i = 0; i < 900; i++) {
        char path[64];
        snprintf(path, sizeof path, "own/mine/eu-west %03d.lua", i);
        put_file(f.env, path, "\xef\xbb\xbfreturn {\r\n  42 }\r\n");
    }
    put_file(f.env, "own/mine/a.lua~", "a backup");
    put_file(f.env, "own/mine/#a.lua#", "a backup");
    put_file(f.env, "own/mine/.#a.lua", "a lock");
    put_file(f.env, "own/mine_too.lua", "return {}");
    reload_ok(&f);
    CHECK_CONTAINS(
        eval_once(&f, "local m = modules 'mine' return #m .. m[900] .. require(m[1])[1]").text,
        "900mine.eu-west 89942");
    close_host(&f);
}

TEST(own_verbs_run_beside_the_shipped_ones)
{
    struct fixture f = open_folder();
    put_file(
        f.env, "own/verbs/whoami.lua",
        "return { doc = 'Who calls.', run = function(_, host) return host.call('status').who end }");
    put_file(
        f.env, "own/verbs/tenant.lua",
        "return { { name = 'tenant.twice', doc = 'Doubles.',\n"
        "  args = { { name = 'n', type = 'integer', required = true } },\n"
        "  run = function(a) return 2 * a.n end },\n"
        "{ name = 'tenant.fail', doc = 'Fails.', run = function(_, host) host.call('no') end } }");
    reload_ok(&f);
    CHECK_STR(admin(&f, "whoami", "{}").text, "\"admin:test\"");
    CHECK_STR(admin(&f, "tenant.twice", "{\"n\":21}").text, "42");
    CHECK_CONTAINS(admin(&f, "tenant.twice", "{}").text, "n is missing");
    CHECK_STR(admin(&f, "tenant.fail", "{}").text, "UNIMPLEMENTED: not in this test");
    CHECK_CONTAINS(admin(&f, "help", "{\"verb\":\"tenant.twice\"}").text, "Doubles.");
    CHECK_CONTAINS(admin(&f, "help", "{\"verb\":\"tenant.twice\"}").text, "tenant.twice n=N");
    CHECK_CONTAINS(eval_once(&f, "admin.tenant.twice { n = 4 }").text, "8");
    close_host(&f);
}

TEST(an_open_console_gets_new_verbs_and_keeps_its_variables)
{
    struct fixture f = open_folder();
    struct err e = { 0 };
    struct script_session *session;
    CHECK_OK(script_session_open(f.host, "test", &session, &e), e);
    CHECK_EQ(eval(&f, session, "kept = 40", NULL).rc, ERR_OK);
    put_file(f.env, "own/verbs/two.lua", "return { doc = 'Two.', run = function() return 2 end }");
    reload_ok(&f);
    CHECK_STR(eval(&f, session, "kept + admin.two()", NULL).text, "42\n");
    CHECK_CONTAINS(eval(&f, session, "help 'two'", NULL).text, "Two.");
    CHECK_OK(env_remove(f.env, "own/verbs/two.lua", &e), e);
    reload_ok(&f);
    CHECK_EQ(eval(&f, session, "admin.two()", NULL).rc, ERR_SCRIPT);
    script_session_close(session);
    close_host(&f);
}

TEST(a_broken_verb_is_refused_with_file_and_line)
{
    static const struct {
        const char *text, *error;
    } cases[] = {
        { "return {\n doc = 'd' run = print }", "verbs/v.lua:2: '}' expected" },
        { "-- rnu\nreturn { doc = 'd',\n rnu = print }",
          "verbs/v.lua:3: verb 'v': unknown field 'rnu'" },
        { "return { doc = 'd' }", "verbs/v.lua:1: verb 'v': the field run is missing" },
        { "return 5", "verbs/v.lua:1: the file must return a verb" },
        { "local v = {}", "verbs/v.lua:1: a module must return a table" },
        { "return { { name = 'a', doc = 'd', run = print },\n { name = 'b', doc = 'd',\n run = 5 } }",
          "verbs/v.lua:3: verb 'b': 'run' must be a function" },
        { "return { doc = 'd', run = print,\n args = { id = 'u64' } }",
          "verbs/v.lua:2: verb 'v': 'args' must be a list" },
        { "return { doc = 'd', run = print, args = {\n { name = 'n',\n type = 'int' } } }",
          "verbs/v.lua:3: verb 'v': argument 'n': unknown type 'int'" },
        { "return { doc = 'd', run = print,\n name = 'store.list' }",
          "verbs/v.lua:2: verb 'store.list': there is already a verb" },
        { "return { doc = 'd', run = print, name = 'store' }", "there is already a group" },
        { "return { doc = 'd', run = print, name = 'status.all' }", "status is a verb" },
        { "return { doc = 'd', run = print, name = 'a b' }", "a name must be words" },
    };
    struct fixture f = open_folder();
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        put_file(f.env, "own/verbs/v.lua", cases[i].text);
        CHECK_CONTAINS(reload(&f).text, cases[i].error);
    }
    put_file(f.env, "own/verbs/a.b.lua", "return {}");
    CHECK_CONTAINS(reload(&f).text,
                   "verbs/a.b.lua:1: require() cannot load a file with a second dot");
    close_host(&f);
}

/* ---- The last good scripts ------------------------------------------------------------------ */

/* Opens a host whose policy, unlike the shipped one, does not split a large region. */
static struct fixture open_holding(void)
{
    struct fixture f = open_folder();
    put_file(f.env, "own/pd.lua", holding_policy);
    reload_ok(&f);
    return f;
}

/* Restarts the host, and returns its first plan for a large region. */
static struct planned restart(struct fixture *f, const char *dir, const char *params)
{
    struct err e = { 0 };
    struct pd_view view = large_region_view();
    script_host_close(f->host);
    CHECK_OK(try_host(f, dir, UNWATCHED, params, &e), e);
    return plan(f, &view);
}

static void check_holds(struct planned p)
{
    CHECK_STR(p.error, "");
    CHECK_EQ(p.count, 0);
}

TEST(a_refused_edit_and_restarts_keep_the_last_good_scripts)
{
    struct fixture f = open_holding();
    struct script_bundle_info info;
    put_file(f.env, "own/pd.lua", "typo");
    CHECK(reload(&f).rc != ERR_OK);
    check_holds(restart(&f, "own", NULL));
    check_holds(restart(&f, "own", NULL));
    script_get_bundle_info(f.host, &info);
    CHECK_STR(info.source, "last good");
    CHECK_CONTAINS(info.last_error, "pd.lua:1:");
    CHECK_CONTAINS(admin(&f, "policy.export", "{}").text, "name = 'hold'");
    check_holds(restart(&f, "not mounted", NULL));
    check_holds(restart(&f, "own", NULL));
    put_file(f.env, "own/pd.lua", holding_policy);
    reload_ok(&f);
    script_get_bundle_info(f.host, &info);
    CHECK_STR(info.source, "own");
    CHECK_STR(info.last_error, "");
    close_host(&f);
}

TEST(a_wrong_parameter_and_a_restart_keep_the_last_good_parameters)
{
    struct fixture f = open_folder();
    check_holds(restart(&f, "own", "{\"split\":{\"max_bytes\":2147483648}}"));
    check_holds(restart(&f, "own", "{\"split\":{\"max_byte\":1}}"));
    CHECK_CONTAINS(admin(&f, "policy.list", "{}").text, "run with their last parameters");
    close_host(&f);
}

TEST(no_policy_runs_if_the_last_good_scripts_are_damaged)
{
    struct fixture f = open_holding();
    put_file(f.env, "own/pd.lua", "typo");
    put_file(f.env, "data/SCRIPTS", "damaged");
    CHECK_CONTAINS(restart(&f, "own", NULL).error, "no policy runs until lua_dir is corrected");
    CHECK_EQ(admin(&f, "status", "{}").rc, ERR_OK);
    put_file(f.env, "own/pd.lua", holding_policy);
    reload_ok(&f);
    struct pd_view view = large_region_view();
    check_holds(plan(&f, &view));
    close_host(&f);
}

TEST(a_start_without_a_folder_forgets_the_last_good_scripts)
{
    struct fixture f = open_holding();
    CHECK_EQ(restart(&f, NULL, NULL).count, 1);
    CHECK_EQ(restart(&f, "not mounted", NULL).count, 1);
    close_host(&f);
}

TEST(scripts_that_could_not_be_saved_run_and_are_saved_later)
{
    struct err e = { 0 };
    struct fixture f = open_folder();
    CHECK_OK(env_mkdir(f.env, "data/SCRIPTS.tmp", &e), e); /* so that this file cannot be written */
    put_file(f.env, "own/pd.lua", holding_policy);
    reload_ok(&f);
    CHECK_OK(env_remove(f.env, "data/SCRIPTS.tmp", &e), e);
    while (sim_world_turn(f.world))
        ;
    check_holds(restart(&f, "not mounted", NULL));
    close_host(&f);
}

TEST_MAIN()
