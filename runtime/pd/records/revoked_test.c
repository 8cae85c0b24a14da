/* Revoked certificates: every node receives the list, whichever store is the PD leader. A damaged list is refused. */
#include "testing/fixture.inc"

#include "pd/revoked.h"

static struct pd_revocation by_name(const char *name, uint64_t time_ms)
{
    struct pd_revocation r = { .time_ms = time_ms };
    snprintf(r.name, sizeof r.name, "%s", name);
    return r;
}

static struct pd_revocation by_serial(const char *serial)
{
    struct pd_revocation r = { .time_ms = 1 };
    snprintf(r.serial, sizeof r.serial, "%s", serial);
    return r;
}

/* Makes another store the PD leader. */
static void change_leader(struct fixture *r)
{
    fixture_run(r, SECOND);
    fixture_stop(r);
    fixture_start(r);
    fixture_run(r, SECOND);
}

static const struct pd_revoked *list_of(const struct fixture *r, unsigned store)
{
    return &r->stores[store].metadata.revoked;
}

TEST(every_node_has_the_list_whoever_is_the_pd_leader)
{
    struct fixture *r = fixture_new(/* seed */ 3, /* stores */ 3);
    struct err e = { 0 };
    struct pd_revocation anna = by_name("anna", 5), anna_again = by_name("anna", 9),
                         serial = by_serial("AB12");
    fixture_run(r, 2 * SECOND);
    CHECK_OK(pd_revoke(r->pd, &anna, &e), e);
    CHECK_OK(pd_revoke(r->pd, &serial, &e), e);
    /* replaces the first revocation, which has the same name */
    CHECK_OK(pd_revoke(r->pd, &anna_again, &e), e);
    fixture_run(r, SECOND);
    for (unsigned leaders = 0; leaders < 2; leaders++) {
        for (unsigned i = 0; i < 3; i++) {
            CHECK_EQ(list_of(r, i)->count, 2);
            CHECK_STR(list_of(r, i)->items[0].name, "anna");
            CHECK_EQ(list_of(r, i)->items[0].time_ms, 9);
            CHECK_STR(list_of(r, i)->items[1].serial, "AB12");
        }
        change_leader(r);
    }
    /* the removal of a revocation outlasts a change of the PD leader too */
    CHECK_OK(pd_unrevoke(r->pd, &anna, &e), e);
    CHECK_EQ(pd_unrevoke(r->pd, &anna, &e), ERR_NOT_FOUND);
    CHECK_CONTAINS(e.msg, "\"anna\" is not revoked");
    change_leader(r);
    CHECK_EQ(list_of(r, 2)->count, 1);
    fixture_free(r);
}

TEST(a_node_keeps_the_list_for_its_next_start)
{
    struct pd_metadata before = { 0 }, after = { 0 };
    struct pd_revocation anna = by_name("anna", 5);
    struct buf file = { 0 };
    struct err e = { 0 };
    before.revoked.version = 7;
    before.revoked.items = &anna;
    before.revoked.count = 1;
    pd_metadata_put(&before, &file);
    CHECK_OK(pd_metadata_read(&after, buf_bytes(&file), &e), e);
    CHECK(after.revoked.version == 7 && after.revoked.count == 1);
    buf_clear(&file);
    pd_revoked_record.put_cached(&before, &file);
    /* The list is cut off at every length. It must be refused, unless the cut is before the first revocation: then it
     * may be read as an empty list. In `file`, 3 bytes of tag and length come before the list, whose first 9 bytes are
     * its version. */
    for (size_t len = 3; len < file.len; len++) {
        struct buf part = { 0 };
        pb_append_item(&part, pd_revoked_record.field, bytes_from(file.data + 3, len - 3));
        if (pd_metadata_read(&after, buf_bytes(&part), &e) == ERR_OK)
            CHECK(after.revoked.count == 0 && len <= 3 + 9);
        buf_free(&part);
    }
    buf_free(&file);
    pd_revoked_free(&after.revoked);
    free(after.apps);
}

/* Revokes `count` names of this length, in descending order. */
static err_t revoke_many(struct fixture *r, unsigned count, int length, struct err *e)
{
    struct pd_revocation *all = calloc(count, sizeof *all);
    for (unsigned i = 0; i < count; i++)
        snprintf(all[i].name, sizeof all[i].name, "%0*u", length, count - i);
    err_t rc = pd_revoke_all(r->pd, all, count, e);
    free(all);
    return rc;
}

TEST(a_change_that_exceeds_a_limit_revokes_nothing)
{
    struct fixture *r = fixture_new(/* seed */ 3, /* stores */ 3);
    struct err e = { 0 };
    struct pd_revocation later = by_name("00007", 2), one_too_many = by_name("more", 1);
    fixture_run(r, 2 * SECOND);
    CHECK_EQ(revoke_many(r, PD_REVOKED_MAX, PD_REVOKED_NAME, &e), ERR_RESOURCE_EXHAUSTED);
    CHECK_EQ(pd_revoked_get(r->pd)->count, 0);
    CHECK_OK(revoke_many(r, PD_REVOKED_MAX, /* length */ 5, &e), e);
    CHECK_OK(pd_revoke(r->pd, &later, &e), e);
    CHECK_EQ(pd_revoke(r->pd, &one_too_many, &e), ERR_RESOURCE_EXHAUSTED);
    CHECK_CONTAINS(e.msg, "flotilla cert unrevoke");
    CHECK_OK(revoke_many(r, /* count */ 9, /* length */ 5, &e), e); /* shortens no revocation */
    change_leader(r);
    CHECK_EQ(list_of(r, 2)->count, PD_REVOKED_MAX);
    CHECK_EQ(list_of(r, 2)->items[6].time_ms, 2);
    fixture_free(r);
}

TEST_MAIN()
