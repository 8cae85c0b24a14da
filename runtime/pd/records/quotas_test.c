/* The table of quotas: what the PD leader accepts, and that every node has it, whichever store leads. */
#include "testing/fixture.inc"

#include "pd/quotas.h"

static struct err e;

/* Passes JSON, written with single quotes, to pd_quotas_set() or pd_quotas_throttle(). */
static err_t give(struct fixture *f, err_t (*take)(struct pd *, const struct value *, struct err *),
                  const char *text)
{
    char json[400];
    struct value *v;
    for (size_t i = 0; i <= strlen(text); i++)
        json[i] = (char)(text[i] == '\'' ? '"' : text[i]);
    CHECK_OK(value_from_json(BYTES(json), &v, &e), e);
    err_t rc = take(f->pd, v, &e);
    value_free(v);
    fixture_run(f, 2 * SECOND);
    return rc;
}

static void check_counts(struct fixture *f, size_t namespaces, size_t throttles)
{
    for (unsigned i = 0; i < 3; i++) {
        const struct value *lists = &f->stores[i].metadata.quotas.lists;
        CHECK_EQ(pd_quotas_rows(lists, "namespaces")->count, namespaces);
        CHECK_EQ(pd_quotas_rows(lists, "throttles")->count, throttles);
    }
}

static struct fixture *start(void)
{
    struct fixture *f = fixture_new(/* seed */ 3, /* stores */ 3);
    fixture_run(f, 2 * SECOND);
    CHECK_OK(give(f, pd_quotas_set, "{'namespaces':[{'id':2,'ops_per_s':50},{'id':3,'weight':4}]}"),
             e);
    return f;
}

TEST(a_table_and_a_throttle_outlast_each_other_and_the_pd_leader)
{
    struct fixture *f = start();
    CHECK_OK(give(f, pd_quotas_throttle, "{'id':2,'cores':1,'until_ms':9000000000000000}"), e);
    CHECK_OK(give(f, pd_quotas_throttle, "{'id':2,'cores':2,'until_ms':9000000000000000}"), e);
    fixture_stop(f);
    fixture_start(f);
    fixture_run(f, 2 * SECOND);
    check_counts(f, 2, 1);
    CHECK_OK(give(f, pd_quotas_set, "{'throttles':[]}"), e);
    check_counts(f, 0, 1);
    uint64_t version = f->stores[0].metadata.quotas.version;
    CHECK_OK(give(f, pd_quotas_set, "{'namespaces':{}}"), e);
    CHECK_EQ(f->stores[0].metadata.quotas.version, version);
    CHECK_OK(give(f, pd_quotas_throttle, "{'id':2,'until_ms':0}"), e);
    check_counts(f, 0, 0);
    fixture_free(f);
}

TEST(an_invalid_table_leaves_the_last_one_in_force)
{
    static const char *const cases[][2] = {
        { "{'namespaces':[{'ops_per_s':5}]}", "has no id" },
        { "{'namespaces':[7]}", "has no id" },
        { "{'namespaces':[{'id':0,'is_full':true}]}", "id must be" },
        { "{'namespaces':[{'id':2,'ops_per_s':0}]}", "ops_per_s must be" },
        { "{'namespaces':[{'id':2,'weight':'4'}]}", "weight must be" },
        { "{'namespaces':[{'id':2,'name':'a\\nb'}]}", "one line" },
        { "{'users':[{'name':'etl','connections':-1}]}", "connections must be" },
    };
    struct fixture *f = start();
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        CHECK_EQ(give(f, pd_quotas_set, cases[i][0]), ERR_INVALID_ARGUMENT);
        CHECK_CONTAINS(e.msg, cases[i][1]);
    }
    struct value large = { .kind = VALUE_MAP }, *rows = value_set_list(&large, "namespaces");
    for (unsigned id = 1; id < 50000; id++)
        value_set_number(value_add_map(rows), "id", id);
    CHECK_EQ(pd_quotas_set(f->pd, &large, &e), ERR_TOO_LARGE);
    value_put_nil(&large);
    check_counts(f, 2, 0);
    fixture_free(f);
}

TEST_MAIN()
