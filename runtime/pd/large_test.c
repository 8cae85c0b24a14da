/* What a large cluster needs: costs that follow the changes, and work on all regions in slices or on another thread. */
#include "testing/fixture_change.inc"

#include "base/value.h"
#include "fields/pdpb.h"

enum { REGIONS = 24 };

/* Restarts the PD leader, and waits until its session has begun. */
static void change_pd_leader(struct fixture *f)
{
    fixture_stop(f);
    fixture_start(f);
    while (!pd_is_leader(f->pd))
        sim_world_run_for(f->world, SECOND / 100);
}

static void split_first(struct fixture *f, unsigned number)
{
    char key[16];
    snprintf(key, sizeof key, "0000%02u", number);
    split(f, FIRST_REGION, key);
}

/* Returns a cluster of four stores and REGIONS regions. */
static struct fixture *cluster_new(uint64_t seed, uint32_t slice_regions)
{
    struct fixture *f = fixture_new(seed, /* stores */ 4);
    f->config.slice_regions = slice_regions;
    f->config.part_bytes = 200;
    change_pd_leader(f);
    fixture_run(f, 2 * SECOND);
    for (unsigned i = 1; i < REGIONS; i++)
        split_first(f, 99 - i);
    fixture_run(f, 2 * SECOND);
    CHECK_EQ(f->region_count, REGIONS);
    return f;
}

/* Checks that the store knows the epoch and the leader of every region. */
static void check_knows_all(const struct fixture *f, const struct fixture_store *s)
{
    for (size_t i = 0; i < f->region_count; i++) {
        const struct pd_region_view *v = &f->regions[i].view;
        struct pd_region_location location;
        struct pd_report known;
        CHECK(pd_metadata_locate(&s->metadata, v->start_key, &location));
        CHECK_EQ(pd_report_read_region(location.region, &known, NULL), ERR_OK);
        CHECK_EQ(location.id, v->id);
        CHECK_EQ(location.leader_store, v->leader_store);
        CHECK(known.region.version == v->version && known.region.conf_ver == v->conf_ver);
    }
}

/* Returns how often the response to the next heartbeat of a store would have a field. */
static unsigned count_in_response(struct fixture *f, const struct fixture_store *s, uint32_t field)
{
    struct pd_heartbeat heartbeat = { .store = s->store,
                                      .version = f->version,
                                      .min_version = f->min_version,
                                      .cursor = pd_metadata_cursor(&s->metadata) };
    struct buf request = { 0 }, response = { 0 };
    struct err e = { 0 };
    struct bytes item;
    unsigned count = 0;
    pd_heartbeat_put(&request, &heartbeat);
    CHECK_OK(pd_handle_heartbeat(f->pd, buf_bytes(&request), &response, &e), e);
    for (struct bytes in = buf_bytes(&response); pd_next_item(&in, field, &item);)
        count++;
    buf_free(&request);
    buf_free(&response);
    return count;
}

static void elect(struct fixture_region *r, uint64_t store)
{
    r->view.leader_store = store;
    r->term++;
}

TEST(a_new_pd_leader_sends_only_what_a_store_lacks)
{
    for (uint32_t slice_regions = 2; slice_regions <= 100; slice_regions += 98) {
        struct fixture *f = cluster_new(/* seed */ 1, slice_regions);
        struct fixture_store *late = &f->stores[3]; /* it has no replicas */
        late->up = false;
        split_first(f, 50);
        fixture_run(f, SECOND);
        change_pd_leader(f);
        elect(&f->regions[5], f->regions[5].view.leader_store % 3 + 1);
        fixture_run(f, SECOND);
        CHECK_EQ(count_in_response(f, late, PD_RESPONSE_LOCATION), 3);
        CHECK_EQ(count_in_response(f, late, PB_STORE_HEARTBEAT_RESPONSE_SNAPSHOT_PART), 0);
        CHECK(count_in_response(f, late, PB_STORE_HEARTBEAT_RESPONSE_DELTAS) > 0);
        late->up = true;
        fixture_run(f, SECOND);
        check_knows_all(f, late);
        fixture_free(f);
    }
}

TEST(a_store_gets_few_deltas_of_a_large_catalog_at_a_time)
{
    struct fixture *f = cluster_new(/* seed */ 1, /* slice_regions */ 2);
    struct fixture_store *late = &f->stores[3];
    late->up = false;
    for (unsigned i = 0; i < 12; i++) {
        split_first(f, 50 - i);
        fixture_run(f, SECOND / 2);
    }
    CHECK_EQ(count_in_response(f, late, PB_STORE_HEARTBEAT_RESPONSE_DELTAS), 8);
    late->up = true;
    fixture_run(f, 2 * SECOND);
    check_knows_all(f, late);
    fixture_free(f);
}

/* The row still names the first leader when that one is elected again. */
TEST(a_leader_that_was_sent_but_not_saved_is_corrected)
{
    struct fixture *f = cluster_new(/* seed */ 1, /* slice_regions */ 0);
    struct fixture_region *r = &f->regions[5];
    uint64_t first = r->view.leader_store, second = first % 3 + 1;
    struct err e = { 0 };
    elect(r, second);
    CHECK_OK(fixture_heartbeat(f, &f->stores[second - 1], &e), e);
    check_knows_all(f, &f->stores[second - 1]);
    change_pd_leader(f);
    elect(r, first);
    fixture_run(f, SECOND);
    check_knows_all(f, &f->stores[second - 1]);
    fixture_free(f);
}

TEST(stores_get_all_locations_despite_random_changes_of_leaders)
{
    for (uint64_t seed = 1; seed <= 12; seed++) {
        struct fixture *f = cluster_new(seed, /* slice_regions */ seed % 2 == 0 ? 2 : 0);
        struct err e = { 0 };
        for (int step = 0; step < 300; step++) {
            struct fixture_store *s = &f->stores[prng_below(&f->prng, 4)];
            uint64_t choice = prng_below(&f->prng, 40);
            f->lost_of_ten = 3;
            if (choice < 14)
                elect(&f->regions[prng_below(&f->prng, 4)], 1 + prng_below(&f->prng, 3));
            else if (choice < 32)
                CHECK_OK(fixture_heartbeat(f, s, &e), e);
            else if (choice < 37)
                sim_world_run_for(f->world, SECOND / 15);
            else if (choice < 39)
                change_pd_leader(f);
            else { /* the store starts again */
                pd_metadata_close(&s->metadata);
                CHECK_OK(pd_metadata_open(&s->metadata, f->env, &e), e);
            }
            f->lost_of_ten = 0;
            if (step % 50 != 49)
                continue;
            fixture_run(f, 4 * SECOND);
            for (size_t i = 0; i < f->store_count; i++)
                check_knows_all(f, &f->stores[i]);
        }
        fixture_free(f);
    }
}

TEST(regions_that_were_read_for_an_earlier_term_are_read_again)
{
    struct fixture *f = cluster_new(/* seed */ 1, /* slice_regions */ 2);
    f->term++;
    CHECK(!pd_is_leader(f->pd));
    f->term++;
    sim_world_run_for(f->world, SECOND);
    CHECK(pd_is_leader(f->pd));
    f->term++;
    CHECK(!pd_is_leader(f->pd)); /* and it is closed while it reads */
    fixture_free(f);
}

TEST(a_view_in_slices_has_the_regions_of_a_whole_one)
{
    struct fixture *f = cluster_new(/* seed */ 1, /* slice_regions */ 5);
    struct pd_view recent, whole;
    struct err e = { 0 };
    change_pd_leader(f);
    CHECK_EQ(pd_get_recent_view(f->pd, &recent, &e), ERR_SERVER_IS_BUSY);
    fixture_run(f, 3 * SECOND);
    CHECK_OK(pd_get_recent_view(f->pd, &recent, &e), e);
    CHECK_OK(pd_get_view(f->pd, &whole, &e), e);
    CHECK(recent.has_stable_regions && recent.region_count == REGIONS &&
          whole.region_count == REGIONS);
    for (size_t i = 0; i < REGIONS; i++) {
        const struct pd_region_view *a = &recent.regions[i], *b = &whole.regions[i];
        CHECK(a->id == b->id && a->leader_store == b->leader_store && a->peers != b->peers);
        CHECK(bytes_equal(a->start_key, b->start_key) && a->peers[2].id == b->peers[2].id);
    }
    CHECK_OK(pd_get_partial_view(f->pd, recent.regions[7].start_key, 3, &whole, &e), e);
    CHECK(whole.region_count == 3 && whole.regions[0].id == recent.regions[7].id);
    fixture_free(f);
}

TEST(a_lost_store_is_replaced_with_views_in_slices)
{
    struct fixture *f = cluster_new(/* seed */ 1, /* slice_regions */ 2);
    struct value moves = { 0 };
    f->stores[0].up = false;
    for (int i = 0; i < 900 && moves.count == 0; i++) {
        fixture_run(f, SECOND / 5);
        pd_describe_moves(f->pd, /* max */ 1, &moves);
    }
    CHECK(moves.count == 1 && value_get_u64(&moves.items[0], "from", 0) == 1);
    value_put_nil(&moves);
    fixture_run(f, 60 * SECOND);
    for (size_t i = 0; i < f->region_count; i++)
        CHECK(f->regions[i].view.peer_count == 3 &&
              pd_check_find_peer(&f->regions[i].view, 1) == NULL);
    check_knows_all(f, &f->stores[3]);
    fixture_free(f);
}

static void plan_rules(void *self, const struct pd_view *view,
                       void (*done)(void *user, const struct pd_plan *plan), void *user)
{
    (void)view;
    done(user, &(struct pd_plan){ .rules = self });
}

/* Returns the result of policy.rules as JSON. */
static struct buf describe_rules(struct fixture *f, bool is_recent)
{
    struct pd_view view;
    struct value rules = { 0 };
    struct buf json = { 0 };
    struct err e = { 0 };
    CHECK_OK(is_recent ? pd_get_recent_view(f->pd, &view, &e) : pd_get_view(f->pd, &view, &e), e);
    pd_describe_rules(f->pd, &view, /* digest */ 0, &rules);
    CHECK_EQ(value_to_json(&rules, /* pretty */ false, &json), ERR_OK);
    CHECK_EQ(buf_append(&json, bytes_from("", 1)), ERR_OK);
    value_put_nil(&rules);
    return json;
}

TEST(rules_are_counted_slice_by_slice_and_only_for_the_table_in_force)
{
    struct fixture *f = cluster_new(/* seed */ 1, /* slice_regions */ 5);
    struct buf row = { 0 };
    struct value *tree;
    struct pd_view view;
    struct err e = { 0 };
    CHECK_OK(value_from_json(BYTES("{\"values\":{\"zone\":[\"a\",\"a\",\"b\",\"c\"]},\"rules\":["
                                   "{\"from\":\"\",\"isolate\":\"zone\",\"reasons\":[]}]}"),
                             &tree, &e),
             e);
    struct value *stores = value_set(tree, "stores");
    value_put_list(stores);
    for (uint64_t id = 1; id <= 4; id++)
        value_put_u64(value_add(stores), id);
    CHECK_EQ(value_pack(tree, &row), ERR_OK);
    pd_set_policy(f->pd, &(struct pd_policy){ plan_rules, &row });
    CHECK_OK(pd_adopt_rules(f->pd, &e), e);
    do {
        sim_world_run_for(f->world, SECOND / 100);
        CHECK_OK(pd_get_stores(f->pd, &view, &e), e);
    } while (view.rules == NULL);
    struct buf early = describe_rules(f, /* is_recent */ true);
    CHECK_CONTAINS((const char *)early.data, "\"awaits_plan\":true");
    CHECK_CONTAINS((const char *)early.data, "\"rules\":[]");
    fixture_run(f, 2 * SECOND);
    struct buf recent = describe_rules(f, true), whole = describe_rules(f, false);
    CHECK_CONTAINS((const char *)recent.data, "\"holds\":false,\"regions\":24");
    CHECK_STR((const char *)recent.data, (const char *)whole.data);
    fixture_free(f);
    value_free(tree);
    buf_free(&row);
    buf_free(&early);
    buf_free(&recent);
    buf_free(&whole);
}

struct counted_rows {
    struct mvcc rows;
    size_t reads;
};

static err_t counted_get(void *self, struct bytes key, uint64_t ts, struct buf *ret, struct err *e)
{
    struct counted_rows *c = self;
    c->reads++;
    return c->rows.get_at(c->rows.self, key, ts, ret, e);
}

static uint64_t counted_last_commit_ts(void *self)
{
    const struct counted_rows *c = self;
    return c->rows.last_commit_ts(c->rows.self);
}

/* Store 1 reports `count` regions of two keys each, from the key `shift` on. Their ids are in no order. */
static void report_many(struct fixture *f, unsigned count, unsigned shift, uint64_t version)
{
    struct pd_heartbeat heartbeat = { .store = f->stores[0].store,
                                      .version = f->version,
                                      .min_version = f->min_version };
    struct pd_peer_view peer = { .id = 1, .store = 1, .alive = true };
    struct buf request = { 0 }, response = { 0 };
    struct err e = { 0 };
    char start[16], end[16];
    pd_heartbeat_put(&request, &heartbeat);
    for (unsigned i = 0; i < count; i++) {
        snprintf(start, sizeof start, "%08u", 2 * i + shift);
        snprintf(end, sizeof end, "%08u", 2 * i + shift + 2);
        struct pd_report report = { .region = { .id = i * 7919 % count + 1,
                                                .conf_ver = 1,
                                                .version = version,
                                                .start_key = BYTES(start),
                                                .end_key = BYTES(end),
                                                .peers = &peer,
                                                .peer_count = 1 },
                                    .term = 1,
                                    .peer = 1 };
        pd_report_put(&request, PD_HEARTBEAT_REPORT, &report);
    }
    CHECK_OK(pd_handle_heartbeat(f->pd, buf_bytes(&request), &response, &e), e);
    buf_free(&request);
    buf_free(&response);
}

TEST(a_write_reads_few_routes_however_many_have_changed)
{
    enum { COUNT = 3000 };
    struct fixture *f = fixture_new(/* seed */ 1, /* stores */ 1);
    struct counted_rows counted = { .rows = f->rows };
    f->region_count = 0; /* the heartbeats of fixture_run() only fetch the catalog */
    report_many(f, COUNT, /* shift */ 0, /* version */ 1);
    fixture_run(f, 3 * SECOND);
    f->rows = (struct mvcc){ .self = &counted,
                             .get_at = counted_get,
                             .last_commit_ts = counted_last_commit_ts };
    report_many(f, COUNT, /* shift */ 1, /* version */ 2);
    for (int i = 0; i < 200; i++) {
        counted.reads = 0;
        sim_world_run_for(f->world, SECOND / 40);
        CHECK(counted.reads < 550);
    }
    f->rows = counted.rows;
    fixture_run(f, 3 * SECOND); /* checks that the store accepts each delta */
    const struct catalog_table *table = catalog_reader_enter(f->stores[0].metadata.reader);
    CHECK_EQ(catalog_table_count(table), COUNT);
    CHECK(bytes_equal(catalog_table_find(table, BYTES("00006000"))->start, BYTES("00005999")));
    catalog_reader_leave(f->stores[0].metadata.reader);
    fixture_free(f);
}

TEST(a_backlog_of_routes_is_saved_at_twice_the_usual_pace)
{
    struct fixture *f = fixture_new(/* seed */ 1, /* stores */ 1);
    struct pd_stats before, after;
    f->region_count = 0;
    report_many(f, /* count */ 6000, /* shift */ 0, /* version */ 1);
    pd_stats(f->pd, &before);
    fixture_run(f, 3 * SECOND);
    pd_stats(f->pd, &after);
    CHECK(after.catalog_version - before.catalog_version >= 5); /* at the usual pace: none yet */
    fixture_free(f);
}

TEST_MAIN()
