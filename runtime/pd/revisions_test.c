/* The rows of the history. sim/cluster/policy_test.c has whole nodes. */
#include "fixture.inc"

#include "pd/revisions.h"

static void push(struct fixture *f, unsigned content)
{
    struct value *arguments = value_new(VALUE_MAP), *draft = NULL;
    struct err e = { 0 };
    value_set_number(arguments, "files", content);
    CHECK_OK(pd_revisions_draft(f->pd, "push", arguments, &draft, &e), e);
    CHECK_OK(pd_revisions_add(f->pd, draft, &e), e);
    fixture_run(f, SECOND);
    value_free(draft);
    value_free(arguments);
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
    CHECK_EQ(pd_revisions_get(f->pd, 10, &oldest, &e), ERR_NOT_FOUND);
    CHECK_OK(pd_revisions_get(f->pd, 11, &oldest, &e), e);
    CHECK_EQ(value_get_u64(&oldest, "files", 0), 5);
    value_put_nil(&oldest);
    fixture_free(f);
}

TEST_MAIN()
