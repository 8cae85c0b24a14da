/* The rows of the history. sim/cluster/tests/policy_test.c has whole nodes. */
#include "testing/fixture.inc"

#include "pd/revisions.h"
#include "pd_int.h"

/* Frees `arguments`. */
static void change_app(struct fixture *f, uint32_t app, const char *action, struct value *arguments)
{
    struct value *draft = NULL;
    struct err e = { 0 };
    CHECK_OK(pd_revisions_draft(f->pd, app, action, arguments, &draft, &e), e);
    CHECK_OK(pd_revisions_add(f->pd, draft, &e), e);
    fixture_run(f, SECOND);
    value_free(draft);
    value_free(arguments);
}

static void change(struct fixture *f, const char *action, struct value *arguments)
{
    change_app(f, PD_POLICY, action, arguments);
}

static void push(struct fixture *f, unsigned content)
{
    struct value *arguments = value_new(VALUE_MAP);
    value_set_number(arguments, "files", content);
    change(f, "push", arguments);
}

static err_t count_row(void *user, uint64_t id, struct bytes value, struct err *e)
{
    (void)id, (void)value, (void)e;
    ++*(unsigned *)user;
    return ERR_OK;
}

TEST(old_revisions_are_deleted_with_the_files_that_no_other_one_has)
{
    struct fixture *f = fixture_new(/* seed */ 1, /* stores */ 3);
    struct value oldest = { 0 };
    struct err e = { 0 };
    unsigned revisions = 0, files = 0;
    fixture_run(f, 3 * SECOND);
    for (unsigned number = 1; number <= PD_REVISIONS_KEPT + 10; number++)
        push(f, /* content */ number / 2);
    CHECK_OK(pd_rows_each(&f->rows, "!pd|revision|", count_row, &revisions, &e), e);
    CHECK_OK(pd_rows_each(&f->rows, "!pd|scripts|", count_row, &files, &e), e);
    CHECK_EQ(revisions, PD_REVISIONS_KEPT);
    CHECK_EQ(files, PD_REVISIONS_KEPT / 2 + 1);
    CHECK_EQ(pd_revisions_get(f->pd, PD_POLICY, 10, &oldest, &e), ERR_NOT_FOUND);
    CHECK_OK(pd_revisions_get(f->pd, PD_POLICY, 11, &oldest, &e), e);
    CHECK_EQ(value_get_u64(&oldest, "files", 0), 5);
    value_put_nil(&oldest);
    fixture_free(f);
}

static unsigned count_rows(struct fixture *f, const char *kind)
{
    unsigned count = 0;
    struct err e = { 0 };
    CHECK_OK(pd_rows_each(&f->rows, kind, count_row, &count, &e), e);
    return count;
}

TEST(a_dropped_app_leaves_no_rows_and_takes_no_files_of_another)
{
    struct fixture *f = fixture_new(/* seed */ 4, /* stores */ 3);
    const struct pd_metadata *m = &f->stores[1].metadata;
    struct value kept = { 0 };
    struct err e = { 0 };
    fixture_run(f, 3 * SECOND);
    for (unsigned i = 0; i < 12; i++) {
        struct value *arguments = value_new(VALUE_MAP);
        value_set_number(arguments, "files", i % 2);
        change_app(f, /* app */ (uint32_t[]){ PD_POLICY, 2, 3 }[i % 3], "push", arguments);
    }
    CHECK_EQ(count_rows(f, "!pd|app|"), 8);
    CHECK_EQ(count_rows(f, "!pd|scripts|"), 6);
    pd_revisions_drop(f->pd, 3);
    fixture_run(f, 2 * SECOND);
    CHECK_EQ(count_rows(f, "!pd|app|"), 4);
    CHECK_EQ(count_rows(f, "!pd|scripts|"), 4);
    CHECK_OK(pd_revisions_get(f->pd, 2, 3, &kept, &e), e);
    CHECK_EQ(value_get_u64(&kept, "files", 0), 1);
    CHECK(m->app_count == 1 && m->apps[0].ns == 2 && m->apps[0].revision == 4);
    value_put_nil(&kept);
    fixture_free(f);
}

TEST(a_baseline_outlasts_more_trials_than_the_history_keeps)
{
    struct fixture *f = fixture_new(/* seed */ 6, /* stores */ 3);
    struct value restored = { 0 };
    struct err e = { 0 };
    fixture_run(f, 3 * SECOND);
    push(f, /* content */ 0);
    for (unsigned i = 0; i < PD_REVISIONS_KEPT + 10; i++) {
        struct value *arguments = value_new(VALUE_MAP);
        value_set_number(arguments, "files", i); /* the first has the files of the baseline */
        value_set_number(arguments, "trial_ms", 60000);
        change(f, "push", arguments);
    }
    CHECK_EQ(count_rows(f, "!pd|revision|"), PD_REVISIONS_KEPT);
    CHECK_EQ(count_rows(f, "!pd|scripts|"), PD_REVISIONS_KEPT);
    struct value *to_baseline = value_new(VALUE_MAP);
    value_set_u64(to_baseline, "to", pd_revision_baseline(pd_revisions_in_force(f->pd)));
    change(f, "rollback", to_baseline);
    CHECK_OK(pd_revisions_get(f->pd, PD_POLICY, PD_IN_FORCE, &restored, &e), e);
    CHECK_EQ(value_get_u64(&restored, "restores", 0), 1);
    CHECK_EQ(value_get_u64(&restored, "files", 1), 0);
    CHECK_EQ(pd_revisions_get(f->pd, PD_POLICY, 1, &restored, &e), ERR_NOT_FOUND);
    value_put_nil(&restored);
    fixture_free(f);
}

TEST(a_trial_is_saved_without_earlier_harm_that_does_not_fit)
{
    static const uint8_t large[100 << 10];
    struct fixture *f = fixture_new(/* seed */ 7, /* stores */ 3);
    struct value *verdict = value_new(VALUE_MAP), *memory = value_set(verdict, "memory");
    fixture_run(f, 3 * SECOND);
    value_put_map(memory);
    value_put_bytes(value_set(memory, "before"), bytes_from(large, sizeof large));
    value_put_bytes(value_set(memory, "earlier"), bytes_from(large, sizeof large));
    pd_guards_obey(f->pd, verdict);
    fixture_run(f, SECOND);
    CHECK_EQ(count_rows(f, "!pd|guards"), 1);
    value_free(verdict);
    fixture_free(f);
}

TEST(another_node_can_read_a_history_of_long_parameters)
{
    struct fixture *f = fixture_new(/* seed */ 2, /* stores */ 3);
    struct value history = { 0 }, *read = NULL;
    struct buf packed = { 0 };
    struct err e = { 0 };
    fixture_run(f, 3 * SECOND);
    for (unsigned number = 1; number <= PD_REVISIONS_KEPT; number++) {
        struct value *arguments = value_new(VALUE_MAP), *list = value_set(arguments, "value");
        value_put_list(list);
        while (list->count <= VALUE_ITEMS_MAX / PD_REVISIONS_KEPT)
            value_put_text(value_add(list), "a");
        value_set_text(arguments, "name", "rules.a.list");
        change(f, "set", arguments);
    }
    pd_revisions_describe(f->pd, PD_POLICY, &history);
    CHECK_EQ(value_pack(&history, &packed), ERR_OK);
    CHECK_OK(value_unpack(buf_bytes(&packed), &read, &e), e);
    CHECK_EQ(value_get(read, "revisions")->count, PD_REVISIONS_KEPT);
    value_free(read);
    value_put_nil(&history);
    buf_free(&packed);
    fixture_free(f);
}

TEST(a_gateway_gets_the_policy)
{
    struct fixture *f = fixture_new(/* seed */ 3, /* stores */ 4);
    struct fixture_store *gateway = &f->stores[3];
    struct err e = { 0 };
    gateway->store.gateway = true;
    gateway->up = false;
    fixture_run(f, 3 * SECOND);
    push(f, /* content */ 1);
    CHECK_OK(fixture_heartbeat(f, gateway, &e), e);
    CHECK(gateway->metadata.revision != NULL);
    fixture_free(f);
}

TEST_MAIN()
