/* Reports may arrive in any order: the newest epoch of a region wins, and the known ranges never overlap. */
#include "pd/regions.h"

#include "base/prng.h"
#include "base/test.h"

/* Returns a report from peer 2 on store 2. The region has the peers 1 to 3, or 2 to 4 if `conf_ver` is above 1. `end`
 * NULL: the range is unbounded. `term` 0: peer 2 does not lead the region. */
static struct pd_report report(uint64_t id, uint64_t conf_ver, uint64_t version, const char *start,
                               const char *end, uint64_t term)
{
    static const struct pd_peer_view peers[2][3] = {
        { { .id = 1, .store = 1 }, { .id = 2, .store = 2 }, { .id = 3, .store = 3 } },
        { { .id = 2, .store = 2 }, { .id = 3, .store = 3 }, { .id = 4, .store = 4 } },
    };
    struct pd_report r = { .region = { .id = id,
                                       .conf_ver = conf_ver,
                                       .version = version,
                                       .start_key = BYTES(start),
                                       .end_key = end != NULL ? BYTES(end) : (struct bytes){ 0 },
                                       .end_unbounded = end == NULL,
                                       .peers = peers[conf_ver > 1],
                                       .peer_count = 3,
                                       .leader_store = term == 0 ? 0 : 2 },
                           .term = term,
                           .peer = 2 };
    return r;
}

static enum pd_report_effect handle_report(struct pd_regions *t, struct pd_report r)
{
    return pd_regions_handle_report(t, &r, /* now */ 1000);
}

/* Checks that the table counts the replicas and leaders of each store correctly. */
static void check_loads(const struct pd_regions *t)
{
    for (uint64_t store = 1; store <= 5; store++) {
        size_t regions = 0, leaders = 0;
        map_for_each(entry, &t->by_id[pd_shard_of(1)]) /* it has all low ids */ {
            const struct pd_region_view *r = &((const struct pd_region *)entry->value)->view;
            for (size_t i = 0; i < r->peer_count; i++)
                regions += r->peers[i].store == store;
            leaders += r->leader_store == store;
        }
        CHECK_EQ(pd_regions_store_load(t, store).regions, regions);
        CHECK_EQ(pd_regions_store_load(t, store).leaders, leaders);
    }
}

/* Checks that the known regions are in the order of their keys and do not overlap, and that their loads are right. */
static void check_table(const struct pd_regions *t)
{
    for (size_t i = 0; i < t->count; i++) {
        const struct pd_region *r = t->items[i];
        CHECK(r->has_range);
        CHECK_EQ(pd_regions_index(t, r), i);
        CHECK(pd_regions_find_by_key(t, r->view.start_key) == r);
        if (i == 0)
            continue;
        const struct pd_region_view *before = &t->items[i - 1]->view;
        CHECK(!before->end_unbounded && bytes_compare(before->end_key, r->view.start_key) <= 0);
    }
    check_loads(t);
}

/* A leader reports only the reads that it has served itself. The PD leader adds those of former leaders, which count
 * less with time. */
TEST(regions_keep_the_reads_that_earlier_leaders_served)
{
    static const uint64_t minute = UINT64_C(60000000000);
    struct pd_regions t;
    pd_regions_init(&t, 1);
    struct pd_report before = report(1, 1, 1, "", NULL, 1), after = report(1, 1, 1, "", NULL, 2);
    before.region.reads_per_s = 100;
    CHECK_EQ(pd_regions_handle_report(&t, &before, 1000), PD_REPORT_CHANGED);
    CHECK_EQ(pd_regions_view(pd_regions_find(&t, 1), 1000).reads_per_s, 100);
    after.region.leader_store = 3, after.peer = 3;
    CHECK_EQ(pd_regions_handle_report(&t, &after, 2000), PD_REPORT_CHANGED);
    CHECK_EQ(pd_regions_view(pd_regions_find(&t, 1), 2000).reads_per_s, 100);
    /* after a minute, 37 of the first leader's 100 reads per second still count */
    after.region.reads_per_s = 63;
    CHECK_EQ(pd_regions_handle_report(&t, &after, 2000 + minute), PD_REPORT_STATISTICS);
    double reads = pd_regions_view(pd_regions_find(&t, 1), 2000 + minute).reads_per_s;
    CHECK(reads > 99 && reads < 101);
    pd_regions_free(&t);
}

/* Policies use the age: they do not merge a region that was split lately. A merge that was given up resets the age, a
 * finished merge does not. */
TEST(regions_age_is_the_time_since_the_last_split)
{
    struct pd_regions t;
    pd_regions_init(&t, 1);
    struct pd_report whole = report(1, 1, 1, "", NULL, 1), left = report(1, 1, 2, "", "m", 1),
                     right = report(2, 1, 2, "m", NULL, 1), given_up = report(1, 1, 4, "", NULL, 1);
    CHECK_EQ(pd_regions_handle_report(&t, &whole, 1000), PD_REPORT_CHANGED);
    CHECK_EQ(pd_regions_handle_report(&t, &left, 2000), PD_REPORT_CHANGED);
    CHECK_EQ(pd_regions_handle_report(&t, &right, 3000), PD_REPORT_CHANGED);
    CHECK_EQ(pd_regions_find(&t, 1)->created, 2000);
    CHECK_EQ(pd_regions_find(&t, 2)->created, 3000);
    whole.region.version = 3; /* merged again */
    CHECK_EQ(pd_regions_handle_report(&t, &whole, 4000), PD_REPORT_CHANGED);
    CHECK_EQ(pd_regions_find(&t, 1)->created, 2000);
    /* a merge was given up: the version is new, the range is not */
    CHECK_EQ(pd_regions_handle_report(&t, &given_up, 5000), PD_REPORT_CHANGED);
    CHECK_EQ(pd_regions_find(&t, 1)->created, 5000);
    pd_regions_free(&t);
}

TEST(regions_older_terms_and_epochs_are_ignored)
{
    struct pd_regions t;
    pd_regions_init(&t, 1);
    /* report(id, conf_ver, version, start key, end key, term) */
    CHECK_EQ(handle_report(&t, report(1, 1, 3, "", NULL, 7)), PD_REPORT_CHANGED);
    CHECK_EQ(handle_report(&t, report(1, 1, 3, "", NULL, 7)), PD_REPORT_STATISTICS);
    /* an earlier term; then a later term with an older `version` */
    CHECK_EQ(handle_report(&t, report(1, 1, 3, "", NULL, 6)), PD_REPORT_STALE);
    CHECK_EQ(handle_report(&t, report(1, 1, 2, "", NULL, 8)), PD_REPORT_STALE);
    /* `conf_ver` is newer, but `version` is older */
    CHECK_EQ(handle_report(&t, report(1, 2, 2, "", NULL, 8)), PD_REPORT_STALE);
    CHECK_EQ(pd_regions_find(&t, 1)->term, 7);
    CHECK_EQ(handle_report(&t, report(1, 2, 3, "", NULL, 8)), PD_REPORT_CHANGED);
    CHECK_EQ(pd_regions_find(&t, 1)->view.peers[2].id, 4);
    /* a region that was recovered from a single replica (region/lost_majority.h) may have an earlier term */
    CHECK_EQ(handle_report(&t, report(1, 9, 9, "", NULL, 4)), PD_REPORT_CHANGED);
    pd_regions_free(&t);
}

TEST(regions_a_split_divides_the_rates_of_former_leaders_whichever_half_reports_first)
{
    /* l, r: the leader of the left or the right half reports; L, R: a follower does */
    static const char *const orders[] = { "lr", "rl", "Rlr", "Rrl", "lRr", "Llr", "LRrl", "RLlr" };
    for (size_t i = 0; i < sizeof orders / sizeof *orders; i++) {
        struct pd_regions t;
        struct pd_report old_leader = report(1, 1, 1, "", NULL, 5),
                         new_leader = report(1, 1, 1, "", NULL, 6);
        struct pd_report halves[] = { report(1, 1, 2, "", "m", 6), report(7, 1, 2, "m", NULL, 6) };
        old_leader.region.leader_store = 1;
        old_leader.region.reads_per_s = 100;
        new_leader.region.reads_per_s = 40;
        halves[0].region.reads_per_s = 10;
        halves[1].region.reads_per_s = 30;
        pd_regions_init(&t, 1);
        handle_report(&t, old_leader);
        handle_report(&t, new_leader);
        for (const char *who = orders[i]; *who != 0; who++) {
            struct pd_report half = halves[*who == 'r' || *who == 'R'];
            if (*who == 'L' || *who == 'R')
                half.region.reads_per_s = half.region.leader_store = half.term = 0, half.peer = 3;
            handle_report(&t, half);
        }
        CHECK_EQ(pd_regions_view(pd_regions_find(&t, 1), 1000).reads_per_s, 25);
        CHECK_EQ(pd_regions_view(pd_regions_find(&t, 7), 1000).reads_per_s, 75);
        pd_regions_free(&t);
    }
}

/* A new leader has not measured the region yet, and reports an estimate. The PD leader keeps the size that the former
 * leader has measured. */
TEST(regions_a_new_leader_does_not_make_a_region_small)
{
    struct pd_regions t;
    struct pd_report old = report(1, 1, 1, "", NULL, 5), new = report(1, 1, 1, "", NULL, 6);
    pd_regions_init(&t, 1);
    old.region.approx_bytes = 1000, old.region.approx_keys = 10, old.measured = true;
    old.region.middle_key = BYTES("m");
    new.region.approx_bytes = 7;
    CHECK_EQ(handle_report(&t, old), PD_REPORT_CHANGED);
    CHECK_EQ(handle_report(&t, new), PD_REPORT_STATISTICS);
    CHECK_EQ(handle_report(&t, new), PD_REPORT_STATISTICS);
    const struct pd_region_view *r = &pd_regions_find(&t, 1)->view;
    CHECK_EQ(r->approx_bytes, 1000);
    CHECK_EQ(r->approx_keys, 10);
    CHECK_BYTES(r->middle_key, BYTES("m"));
    new.measured = true; /* now the new leader has measured it: most rows were deleted */
    CHECK_EQ(handle_report(&t, new), PD_REPORT_STATISTICS);
    CHECK_EQ(r->approx_bytes, 7);
    CHECK_EQ(r->middle_key.len, 0);
    new.measured = false;
    /* another range: an estimate is better than the size of the old range */
    new.region.version = 2;
    new.region.approx_bytes = 3;
    CHECK_EQ(handle_report(&t, new), PD_REPORT_CHANGED);
    CHECK_EQ(r->approx_bytes, 3);
    pd_regions_free(&t);
}

TEST(regions_a_former_leader_clears_only_its_own_leadership)
{
    struct pd_regions t;
    struct pd_report follower = report(1, 1, 3, "", NULL, 0), other_peer = follower;
    other_peer.peer = 3;
    pd_regions_init(&t, 1);
    CHECK_EQ(handle_report(&t, report(1, 1, 3, "", NULL, 7)), PD_REPORT_CHANGED);
    /* peer 3 says that it does not lead: peer 2 stays the leader */
    CHECK_EQ(handle_report(&t, other_peer), PD_REPORT_STALE);
    CHECK_EQ(pd_regions_find(&t, 1)->view.leader_store, 2);
    CHECK_EQ(handle_report(&t, report(1, 1, 2, "", NULL, 0)), PD_REPORT_STALE); /* a late report */
    CHECK_EQ(pd_regions_find(&t, 1)->view.leader_store, 2);
    /* peer 2 says that it does not lead any more */
    CHECK_EQ(handle_report(&t, follower), PD_REPORT_CHANGED);
    CHECK_EQ(pd_regions_find(&t, 1)->view.leader_store, 0);
    CHECK_EQ(handle_report(&t, follower), PD_REPORT_STALE);
    check_table(&t);
    /* peer 2 is elected again */
    CHECK_EQ(handle_report(&t, report(1, 1, 3, "", NULL, 8)), PD_REPORT_CHANGED);
    CHECK_EQ(pd_regions_find(&t, 1)->view.leader_store, 2);
    check_table(&t);
    pd_regions_free(&t);
}

TEST(regions_a_split_may_be_reported_by_either_half_first)
{
    for (int right_first = 0; right_first < 2; right_first++) {
        struct pd_regions t;
        struct pd_report left = report(1, 1, 2, "", "m", 5), right = report(2, 1, 2, "m", NULL, 5);
        pd_regions_init(&t, 1);
        CHECK_EQ(handle_report(&t, report(1, 1, 1, "", NULL, 5)), PD_REPORT_CHANGED);
        CHECK_EQ(handle_report(&t, right_first ? right : left), PD_REPORT_CHANGED);
        check_table(&t);
        CHECK_EQ(t.count, 1);
        /* a report from before the split */
        CHECK_EQ(handle_report(&t, report(1, 1, 1, "", NULL, 5)), PD_REPORT_STALE);
        CHECK_EQ(handle_report(&t, right_first ? left : right), PD_REPORT_CHANGED);
        check_table(&t);
        CHECK_EQ(t.count, 2);
        CHECK_EQ(pd_regions_find_by_key(&t, BYTES("a"))->view.id, 1);
        CHECK_EQ(pd_regions_find_by_key(&t, BYTES("m"))->view.id, 2);
        pd_regions_free(&t);
    }
}

TEST(regions_d22_the_report_of_a_removed_replica_is_recognized)
{
    struct pd_regions t;
    struct pd_report removed = report(1, 1, 1, "", NULL, 0), member = removed;
    removed.peer = 1, member.peer = 3;
    pd_regions_init(&t, 1);
    /* accepted: no leader has reported yet */
    CHECK_EQ(handle_report(&t, removed), PD_REPORT_CHANGED);
    CHECK_EQ(handle_report(&t, report(1, 1, 1, "", NULL, 4)), PD_REPORT_CHANGED);
    CHECK_EQ(handle_report(&t, removed), PD_REPORT_STALE); /* peer 1 is still in the region */
    /* the leader reports the next `conf_ver`, with the peers 2 to 4 */
    CHECK_EQ(handle_report(&t, report(1, 2, 1, "", NULL, 4)), PD_REPORT_CHANGED);
    CHECK_EQ(handle_report(&t, member), PD_REPORT_STALE);
    CHECK_EQ(handle_report(&t, removed), PD_REPORT_FROM_REMOVED_PEER);
    /* the reports of other replicas do not change the leader */
    CHECK_EQ(pd_regions_find(&t, 1)->view.leader_store, 2);
    pd_regions_free(&t);
}

/* Region 2 was merged into region 1, which was split at the same key again. A store that was down still has a replica
 * of region 2. No peer can tell it about the merge: all that it knows have left the region before. So the PD leader
 * must recognize from the replica's report that its region was merged. */
TEST(regions_the_replica_of_a_merged_region_is_recognized)
{
    struct pd_regions t;
    struct pd_report left_over = report(2, 5, 3, "m", "p", 0);
    pd_regions_init(&t, 1);
    CHECK_EQ(handle_report(&t, report(1, 1, 5, "", "m", 4)), PD_REPORT_CHANGED);
    /* nothing is known about its range yet */
    CHECK_EQ(handle_report(&t, left_over), PD_REPORT_CHANGED);
    CHECK_EQ(handle_report(&t, report(7, 1, 5, "m", NULL, 4)), PD_REPORT_CHANGED);
    CHECK_EQ(handle_report(&t, left_over), PD_REPORT_OF_MERGED_REGION);
    /* with the same version as region 7, which has its range, region 2 may be the newer one: it is not called merged */
    left_over.region.version = 5;
    CHECK_EQ(handle_report(&t, left_over), PD_REPORT_STALE);
    CHECK_EQ(t.count, 2);
    pd_regions_free(&t);
}

TEST(regions_a_new_pd_leader_starts_from_the_saved_rows)
{
    struct pd_regions t;
    struct pd_report whole = report(1, 1, 1, "", NULL, 9), right = report(2, 2, 2, "m", NULL, 9);
    for (int right_first = 0; right_first < 2; right_first++) {
        pd_regions_init(&t, 1);
        pd_regions_restore(&t, right_first ? &right : &whole, /* now */ 5);
        pd_regions_restore(&t, right_first ? &whole : &right, /* now */ 5);
        pd_regions_build_index(&t);
        check_table(&t);
        CHECK_EQ(t.count, 1); /* the row of region 1 is from before the split */
        CHECK_EQ(t.unsaved, 0);
        CHECK_EQ(pd_regions_find(&t, 2)->view.leader_store, 0);
        CHECK_EQ(handle_report(&t, report(1, 1, 1, "", NULL, 1)), PD_REPORT_STALE);
        CHECK_EQ(handle_report(&t, report(1, 1, 2, "", "m", 1)), PD_REPORT_CHANGED);
        CHECK_EQ(t.count, 2);
        CHECK_EQ(t.unsaved, 1);
        pd_regions_free(&t);
    }
}

/* One region is split into 40. Old and new states of all regions are reported in random order. The known regions never
 * overlap. After a report of the newest state of each region, all regions are known. */
TEST(regions_any_order_of_reports_ends_with_the_newest)
{
    enum { REGIONS = 40, REPORTS = 400 };
    for (uint64_t seed = 1; seed <= 50; seed++) {
        static struct pd_report history[REPORTS];
        static char keys[REGIONS][4];
        struct pd_report newest[REGIONS];
        struct prng p;
        struct pd_regions t;
        size_t count = 1, history_count = 0;
        prng_seed(&p, seed);
        pd_regions_init(&t, seed);
        newest[0] = report(1, 1, 1, "", NULL, 1);
        history[history_count++] = newest[0];
        /* splits random regions at random keys; `history` gets every state that a region has had */
        while (count < REGIONS) {
            struct pd_report *left = &newest[prng_below(&p, count)], right = *left;
            snprintf(keys[count], 4, "%03u", (unsigned)prng_below(&p, 1000));
            struct bytes key = BYTES(keys[count]);
            if (bytes_compare(key, left->region.start_key) <= 0 ||
                (!left->region.end_unbounded && bytes_compare(key, left->region.end_key) >= 0))
                continue;
            right.region.id = count + 1;
            right.region.start_key = left->region.end_key = key;
            left->region.end_unbounded = false;
            right.region.version = ++left->region.version;
            newest[count++] = right;
            history[history_count++] = *left;
            history[history_count++] = right;
        }
        for (int i = 0; i < REPORTS; i++) {
            (void)handle_report(&t, history[prng_below(&p, history_count)]);
            check_table(&t);
        }
        for (size_t i = 0; i < count; i++)
            (void)handle_report(&t, newest[i]);
        check_table(&t);
        CHECK_EQ(t.count, count);
        for (size_t i = 0; i < count; i++)
            CHECK_EQ(pd_regions_find_by_key(&t, newest[i].region.start_key)->view.id,
                     newest[i].region.id);
        pd_regions_free(&t);
        /* A new PD leader reads the saved rows. Some of them are old, and some regions have no row. */
        pd_regions_init(&t, seed);
        for (uint64_t id = 1; id <= count; id++) {
            const struct pd_report *row = NULL;
            for (size_t i = 0; i < history_count; i++)
                if (history[i].region.id == id && (row == NULL || prng_chance(&p, 2, 3)))
                    row = &history[i];
            if (id == 1 || prng_chance(&p, 9, 10))
                pd_regions_restore(&t, row, /* now */ 5);
        }
        pd_regions_build_index(&t);
        check_table(&t);
        for (size_t i = 0; i < count; i++)
            (void)handle_report(&t, newest[i]);
        check_table(&t);
        CHECK_EQ(t.count, count);
        pd_regions_free(&t);
    }
}

static bool is_starting(const struct pd_regions *t, uint64_t id, uint64_t after_ms)
{
    return pd_regions_view(pd_regions_find(t, id), 1000 + after_ms * 1000000).starting;
}

TEST(only_the_right_half_of_a_split_is_starting_and_only_for_a_moment)
{
    struct pd_regions t;
    pd_regions_init(&t, 1);
    handle_report(&t, report(1, 1, 1, "", NULL, 1));
    CHECK(!is_starting(&t, 1, /* after_ms */ 0));
    handle_report(&t, report(7, 1, 2, "m", NULL, 0));
    handle_report(&t, report(1, 1, 2, "", "m", 1));
    CHECK(!is_starting(&t, 1, /* after_ms */ 0) && is_starting(&t, 7, /* after_ms */ 0));
    CHECK(!is_starting(&t, 7, PD_STARTING_MS));
    handle_report(&t, report(7, 1, 3, "m", "t", 1)); /* now it is a left half */
    CHECK(!is_starting(&t, 7, /* after_ms */ 0));
    pd_regions_free(&t);
}

TEST_MAIN()
