/* The revisions of apps that regions have. */
#include "testing/fixture.h"

#include "storage/apps.h"
#include "storage/rows.h"

#include "testing/steps_fixture.inc"

#define START_OF_3 bytes_from("\0\0\0\3", 4)

/* The revision and the files are made of `since`; 0 removes the app. */
static void add_app(struct replica *r, uint32_t ns, uint64_t since)
{
    struct buf app = { 0 };
    char files[32];
    snprintf(files, sizeof files, "files %u", (unsigned)since);
    if (since != 0)
        storage_app_encode(&(struct storage_app){ since, since + 100, BYTES(files) }, &app);
    fixture_add(&r->entry, &(struct command){
                               .kind = COMMAND_APP, .namespace_id = ns, .value = buf_bytes(&app) });
    buf_free(&app);
}

static void set_app(struct replica *r, uint32_t ns, uint64_t since)
{
    begin_entry(r);
    add_app(r, ns, since);
    CHECK_EQ(end_entry(r, 1).rc, ERR_OK);
}

/* Returns all apps of a region as "ns:since ". */
static const char *apps_of(struct replica *r, uint64_t region)
{
    static char text[100];
    size_t len = 0;
    text[0] = '\0';
    for (uint32_t ns = 0;;) {
        struct storage_app app;
        uint64_t since;
        char files[32];
        must(storage_app_next(r->fixture.store, region, &ns, NULL));
        if (ns == 0)
            return text;
        buf_clear(&r->read);
        must(storage_app_since(r->fixture.store, region, ns, STORAGE_APP_PROCEDURES, &since, NULL));
        must(
            storage_app_read(r->fixture.store, region, ns, STORAGE_APP_PROCEDURES, &r->read, NULL));
        CHECK(storage_app_decode(buf_bytes(&r->read), &app));
        snprintf(files, sizeof files, "files %u", (unsigned)since);
        CHECK(app.since == since && app.revision == since + 100);
        CHECK_BYTES(app.files, BYTES(files));
        len += (size_t)snprintf(text + len, sizeof text - len, "%u:%u ", ns, (unsigned)since);
    }
}

/* Splits REGION + 1 from REGION at `key`, or merges it if that has no data. */
static void split_or_merge(struct replica *r, struct bytes key)
{
    struct err e = { 0 };
    struct raft_ent ent = { .term = 1, .index = ++r->index[0], .type = RAFT_ENT_NORMAL };
    uint32_t slot;
    storage_apply_reset(r->apply);
    must(storage_apply_entry(r->apply, REGION, &ent, /* version */ 1, &slot));
    (key.data == NULL ? storage_apply_merge : storage_apply_split)(r->apply, REGION + 1);
    if (key.data != NULL)
        storage_apply_split_key(r->apply, key);
    CHECK_OK(storage_apply_run(r->fixture.store, r->apply, &e), e);
}

TEST(a_revision_never_gets_older_wherever_a_batch_ends)
{
    struct replica r = replica_open();
    set_app(&r, 2, 5);
    set_app(&r, 2, 4);
    CHECK_STR(apps_of(&r, REGION), "2:5 ");
    begin_entry(&r);
    add_app(&r, 2, 7);
    add_app(&r, 3, 1);
    add_app(&r, 2, 6);
    end_entry(&r, 3);
    CHECK_STR(apps_of(&r, REGION), "2:7 3:1 ");
    begin_entry(&r);
    add_app(&r, 3, 0);
    add_app(&r, 2, 0);
    add_app(&r, 2, 3);
    end_entry(&r, 3);
    CHECK_STR(apps_of(&r, REGION), "2:3 ");
    replica_close(&r);
}

TEST(each_half_of_a_split_keeps_the_apps_of_its_namespaces)
{
    for (int is_inside = 0; is_inside < 2; is_inside++) {
        struct replica r = replica_open();
        for (uint32_t ns = 2; ns <= 4; ns++)
            set_app(&r, ns, ns);
        split_or_merge(&r, is_inside ? bytes_from("\0\0\0\3k", 5) : START_OF_3);
        CHECK_STR(apps_of(&r, REGION), is_inside ? "2:2 3:3 " : "2:2 ");
        CHECK_STR(apps_of(&r, REGION + 1), "3:3 4:4 ");
        replica_close(&r);
    }
}

/* `flotilla recover` applies the last entries of some regions in the batch that creates others. */
TEST(a_region_takes_over_apps_in_a_batch_that_gives_another_region_a_revision)
{
    enum { NEW = REGION + 2 };
    struct replica r = replica_open();
    uint32_t slot;
    r.side = 1;
    set_app(&r, 2, 5);
    r.side = 0;
    begin_entry(&r);
    add_app(&r, 2, 6);
    storage_entry_end(&r.entry, 1);
    struct raft_ent ent = { .term = 1,
                            .index = ++r.index[0],
                            .type = RAFT_ENT_NORMAL,
                            .data = r.entry.data,
                            .len = (uint32_t)r.entry.len };
    must(storage_apply_entry(r.apply, REGION, &ent, /* version */ 1, &slot));
    must(storage_apply_snapshot(r.apply, NEW, STORAGE_FIRST_INDEX, STORAGE_FIRST_TERM, 1));
    storage_apply_take_over(r.apply, REGION + 1);
    must(storage_apply_run(r.fixture.store, r.apply, NULL));
    CHECK_STR(apps_of(&r, REGION), "2:6 ");
    CHECK_STR(apps_of(&r, NEW), "2:5 ");
    replica_close(&r);
}

static uint64_t libraries_of(struct replica *r, uint64_t region)
{
    uint64_t since;
    must(storage_app_since(r->fixture.store, region, 3, STORAGE_APP_LIBRARIES, &since, NULL));
    return since;
}

TEST(libraries_travel_beside_the_app_and_are_removed_with_it)
{
    struct replica r = replica_open();
    struct buf copy = { 0 };
    storage_app_encode(&(struct storage_app){ 4, STORAGE_LIBRARIES_REVISION, BYTES("x") }, &copy);
    begin_entry(&r);
    add_app(&r, 3, 9);
    fixture_add(&r.entry, &(struct command){
                              .kind = COMMAND_APP, .namespace_id = 3, .value = buf_bytes(&copy) });
    end_entry(&r, 2);
    split_or_merge(&r, START_OF_3);
    CHECK(libraries_of(&r, REGION) == 0 && libraries_of(&r, REGION + 1) == 4);
    split_or_merge(&r, (struct bytes){ 0 });
    CHECK(libraries_of(&r, REGION) == 4 && libraries_of(&r, REGION + 1) == 0);
    CHECK_STR(apps_of(&r, REGION), "3:9 ");
    set_app(&r, 3, 0);
    CHECK_EQ(libraries_of(&r, REGION), 0);
    buf_free(&copy);
    replica_close(&r);
}

TEST(a_merge_keeps_the_newer_revision_of_each_app)
{
    struct replica r = replica_open();
    set_app(&r, 2, 9);
    set_app(&r, 3, 1);
    r.side = 1;
    set_app(&r, 2, 8);
    set_app(&r, 3, 2);
    set_app(&r, 4, 3);
    split_or_merge(&r, (struct bytes){ 0 });
    CHECK_STR(apps_of(&r, REGION), "2:9 3:2 4:3 ");
    CHECK_STR(apps_of(&r, REGION + 1), "");
    replica_close(&r);
}

TEST(a_snapshot_carries_the_apps_beside_the_records_of_clients)
{
    struct replica r = replica_open(), copy = replica_open();
    struct storage_range range = { .region = REGION, .start = START_OF_3, .end_unbounded = true };
    struct storage_export *export;
    struct buf chunk = { 0 };
    bool has_ended;
    set_app(&r, 3, 7);
    CALLS(&r, { 1, .result = "one" });
    must(storage_export_open(r.fixture.store, &range, &export, NULL));
    must(storage_export_next(export, 1 << 20, &chunk, &has_ended, NULL));
    storage_export_close(export);
    must(storage_import(copy.fixture.store, &range, buf_bytes(&chunk), NULL));
    CHECK_STR(apps_of(&copy, REGION), "3:7 ");
    CHECK_STR(CALLS(&copy, { .seq = 1 }), "O=one");
    must(storage_delete_range(copy.fixture.store, &range, NULL));
    CHECK_STR(apps_of(&copy, REGION), "");
    buf_free(&chunk);
    replica_close(&copy);
    replica_close(&r);
}

TEST_MAIN()
