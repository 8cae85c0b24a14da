/* A user's folder: its files are laid over the shipped ones, and its verbs join the shipped ones. */
#include "host_fixture.inc"

/* Makes a world with the folder "own", which has empty folders for rules, verbs, specs and other modules. */
static struct fixture open_folder(void)
{
    static const char *const dirs[] = { "own", "own/rules", "own/verbs", "own/spec", "own/mine" };
    struct err e = { 0 };
    struct fixture f = open_world(NULL);
    for (size_t i = 0; i < sizeof dirs / sizeof *dirs; i++)
        CHECK_OK(env_mkdir(f.env, dirs[i], &e), e);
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
    CHECK_CONTAINS(eval_once(&f, "admin.tenant.twice { n = 4 }").text, "8");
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

TEST_MAIN()
