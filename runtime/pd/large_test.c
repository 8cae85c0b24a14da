/* What a large cluster needs: costs that follow the changes, and work on all regions in slices or on another thread. */
#include "testing/fixture_change.inc"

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
    f->stores[0].up = false;
    fixture_run(f, 90 * SECOND);
    for (size_t i = 0; i < f->region_count; i++)
        CHECK(f->regions[i].view.peer_count == 3 &&
              pd_check_find_peer(&f->regions[i].view, 1) == NULL);
    check_knows_all(f, &f->stores[3]);
    fixture_free(f);
}

TEST_MAIN()
