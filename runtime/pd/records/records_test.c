/* The table of cluster records, and what holds for every record in it. */
#include "testing/fixture.inc"

#include "pd/audit.h"
#include "pd/records.h"

TEST(every_record_has_the_functions_of_its_groups)
{
    for (size_t i = 0; i < PD_RECORD_COUNT; i++) {
        const struct pd_record *r = pd_records[i];
        bool is_saved = r->row != NULL, is_sent = r->field != 0;
        CHECK(is_saved || is_sent);
        CHECK((r->cursor_field != 0) == is_sent);
        CHECK((r->load != NULL) == (is_saved && i != PD_RECORD_REGIONS));
        CHECK((r->is_unsaved != NULL) == is_saved && (r->save != NULL) == is_saved);
        CHECK((r->send != NULL) == is_sent && (r->receive != NULL) == is_sent &&
              (r->put_cached != NULL) == is_sent && (r->free_cached != NULL) == is_sent);
        for (size_t k = 0; is_sent && k < i; k++)
            CHECK(pd_records[k]->field != r->field &&
                  pd_records[k]->cursor_field != r->cursor_field);
    }
    CHECK_EQ(PD_RECORD_REGIONS, PD_RECORD_COUNT - 1);
}

/* Rows are loaded by a scan of their prefix, which would also find those of the other kind. */
TEST(no_key_begins_with_another_one)
{
    const char *keys[PD_RECORD_COUNT + 4] = { PD_ROW_USERS, PD_ROW_AUDIT_LOG, PD_ROW_AUDIT_RECORD,
                                              PD_ROW_DELTA };
    size_t count = 4;
    for (size_t i = 0; i < PD_RECORD_COUNT; i++)
        if (pd_records[i]->row != NULL)
            keys[count++] = pd_records[i]->row;
    for (size_t i = 0; i < count; i++)
        for (size_t k = 0; k < count; k++)
            CHECK(i == k || !bytes_starts_with(BYTES(keys[i]), BYTES(keys[k])));
}

TEST(a_damaged_record_is_requested_again_and_the_others_are_applied)
{
    struct fixture *f = fixture_new(/* seed */ 1, /* stores */ 3);
    struct pd_metadata *m = &f->stores[0].metadata;
    struct pd_metadata source = { .revoked.version = 7 };
    struct buf in = { 0 };
    struct err e = { 0 };
    bool changed;
    fixture_run(f, SECOND);
    struct pd_response response = { .term = m->term, .cursor = m->cursor };
    CHECK(response.cursor.records[PD_RECORD_STORES] != 0);
    CHECK(response.cursor.records[PD_RECORD_USERS] != 0);
    pd_response_put(&in, &response);
    pb_append_item(&in, pd_store_record.field, BYTES("\x08"));
    pb_append_item(&in, pd_user_record.field, BYTES("\x12"));
    pd_revoked_record.put_cached(&source, &in);
    m->users_known = false;
    CHECK_EQ(pd_metadata_apply(m, buf_bytes(&in), &response, &changed, &e), ERR_CORRUPTION);
    CHECK(changed && m->revoked.version == 7);
    CHECK_EQ(m->store_count, 3);
    CHECK(!m->users_known); /* damaged users must not count as no users */
    CHECK_EQ(pd_metadata_cursor(m).records[PD_RECORD_STORES], 0);
    CHECK_EQ(pd_metadata_cursor(m).records[PD_RECORD_USERS], 0);
    fixture_run(f, SECOND);
    CHECK(m->users_known && m->revoked.version == 0);
    buf_free(&in);
    fixture_free(f);
}

TEST_MAIN()
