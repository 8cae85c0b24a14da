#include "recover/plan.h"

#include <stdlib.h>
#include <string.h>

#include "base/test.h"

/* Returns a replica whose region has voters on the stores 1, 2 and 3. `end` "": no end key. `last`: the index of
 * its last log entry. */
static struct recover_replica replica(uint64_t store, uint64_t region, uint64_t version,
                                      const char *start, const char *end, uint64_t last)
{
    return (struct recover_replica){ .store = store,
                                     .region = region,
                                     .peer = 100 * region + store,
                                     .conf_ver = 3,
                                     .version = version,
                                     .start = BYTES(start),
                                     .end = end[0] != 0 ? BYTES(end) : (struct bytes){ 0 },
                                     .last = last,
                                     .last_term = 5,
                                     .applied = last,
                                     .voters = { 1, 2, 3 },
                                     .voter_count = 3 };
}

static void check_region(const struct recover_region *r, uint64_t region, uint64_t store,
                         const char *start, const char *end)
{
    CHECK_EQ(r->region, region);
    CHECK_EQ(r->store, store);
    CHECK_BYTES(r->start, BYTES(start));
    CHECK(end[0] == 0 ? r->end.data == NULL : bytes_equal(r->end, BYTES(end)));
}

TEST(recover_plan_takes_the_most_advanced_log)
{
    struct recover_plan p;
    struct recover_replica all[] = { replica(1, 1, 1, "", "", 50), replica(4, 1, 1, "", "", 40),
                                     replica(5, 1, 1, "", "", 60) };
    all[1].last_term = 6; /* a greater last term counts more than a greater last index */
    recover_plan_make(all, 3, /* greatest_id */ 0, /* fill_store */ 0, &p);
    CHECK_EQ(p.count, 1);
    check_region(&p.regions[0], /* region */ 1, /* store */ 4, "", "");
    CHECK(p.unsettled == 0 && p.missing_count == 0 && p.epoch == UINT64_C(1) << 32);
    recover_plan_free(&p);
    /* a replica has the epoch that an earlier recovery has set: the plan's epoch must be greater */
    all[0].conf_ver = UINT64_C(1) << 32;
    recover_plan_make(all, 3, /* greatest_id */ 0, /* fill_store */ 0, &p);
    CHECK_EQ(p.epoch, UINT64_C(2) << 32);
    recover_plan_raise_epoch(&p, 7); /* a lower epoch changes nothing */
    CHECK_EQ(p.epoch, UINT64_C(2) << 32);
    recover_plan_raise_epoch(&p, p.epoch); /* as if a region without a replica had this epoch */
    CHECK_EQ(p.epoch, UINT64_C(3) << 32);
    recover_plan_free(&p);
}

TEST(recover_plan_prefers_a_whole_replica_of_the_same_epoch)
{
    struct recover_plan p;
    struct recover_replica all[] = { replica(1, 1, 2, "", "", 60), replica(4, 1, 1, "", "", 55),
                                     replica(5, 1, 2, "", "", 50) };
    all[0].damaged = true;
    recover_plan_make(all, 3, /* greatest_id */ 0, /* fill_store */ 0, &p);
    check_region(&p.regions[0], /* region */ 1, /* store */ 5, "", "");
    recover_plan_free(&p);
}

/* A recovered region must know that it may have missed the merge of any fenced region. Other stamps do not count: a
 * store that was cut off may have made them with a wrong clock. */
TEST(recover_plan_has_the_stamp_of_the_newest_fence)
{
    struct recover_plan p;
    struct recover_replica all[] = { replica(1, 1, 1, "", "6d", 50),
                                     replica(2, 7, 2, "6d", "70", 40),
                                     replica(3, 8, 2, "70", "", 40) };
    all[0].hlc = 900;
    all[1].hlc = 700;
    all[2].hlc = 500;
    all[1].fenced = all[2].fenced = true;
    recover_plan_make(all, 3, /* greatest_id */ 0, /* fill_store */ 0, &p);
    CHECK_EQ(p.fence_hlc, 700);
    recover_plan_free(&p);
}

/* Store 2 has missed that region 7 was merged into region 1, and that region 1 was split again. */
TEST(recover_plan_names_the_stores_whose_replicas_it_cuts)
{
    struct recover_plan p;
    struct recover_replica all[] = { replica(1, 1, 5, "", "70", 50),
                                     replica(2, 7, 2, "6d", "", 40) };
    recover_plan_make(all, 2, /* greatest_id */ 0, /* fill_store */ 0, &p);
    CHECK(recover_plan_cuts_replica_on(&p, 2) && !recover_plan_cuts_replica_on(&p, 1));
    recover_plan_free(&p);
}

/* Returns true if the plan for these two replicas has the first one apply more of its log. */
static bool must_apply(struct recover_replica best, struct recover_replica other)
{
    struct recover_plan p;
    struct recover_replica all[] = { best, other };
    recover_plan_make(all, 2, /* greatest_id */ 0, /* fill_store */ 0, &p);
    CHECK(p.count == 1 && p.regions[0].store == best.store);
    bool ret = recover_region_must_apply(&p.regions[0]);
    recover_plan_free(&p);
    return ret;
}

TEST(recover_plan_waits_for_a_change_only_if_a_replica_knows_it_to_be_committed)
{
    struct recover_replica best = replica(1, 1, 1, "", "", 50),
                           other = replica(4, 1, 1, "", "", 48);
    best.committed = other.committed = 44;
    best.uncommitted_change = 45;
    CHECK(!must_apply(best, other));
    other.committed = 45;
    CHECK(must_apply(best, other));
    best.conf_ver = UINT64_C(1) << 32; /* the other replica is from before a recovery */
    CHECK(!must_apply(best, other));
    best.applied = 40;
    CHECK(must_apply(best, other));
}

TEST(recover_plan_leaves_regions_alone_that_can_elect_a_leader)
{
    struct recover_plan p;
    struct recover_replica all[] = { replica(1, 1, 1, "", "66", 50), replica(2, 1, 1, "", "66", 40),
                                     replica(1, 7, 1, "66", "", 60) };
    recover_plan_make(all, 3, /* greatest_id */ 0, /* fill_store */ 0, &p);
    CHECK_EQ(p.unsettled, 1); /* region 1 has two of three voters, and no leader yet */
    CHECK_EQ(p.count, 1);
    check_region(&p.regions[0], 7, 1, "66", "");
    recover_plan_free(&p);
    /* region 1 has elected a leader */
    all[0].leads = true; /* recover_plan_make() has sorted `all`: region 1 comes first */
    recover_plan_make(all, 3, /* greatest_id */ 0, /* fill_store */ 0, &p);
    CHECK(p.unsettled == 0 && p.count == 1);
    recover_plan_free(&p);
    /* region 7 has a leader but no majority: the region is unsettled until that leader steps down */
    all[2].leads = true;
    recover_plan_make(all, 3, /* greatest_id */ 0, /* fill_store */ 0, &p);
    CHECK_EQ(p.unsettled, 1);
    recover_plan_free(&p);
    /* A joint configuration needs a majority of both halves. Of the outgoing voters 2, 3 and 4, only 2 is left. */
    all[0] = replica(1, 1, 1, "", "66", 50), all[1] = replica(2, 1, 1, "", "66", 40);
    all[0].outgoing_count = all[1].outgoing_count = 3;
    for (unsigned i = 0; i < 3; i++)
        all[0].outgoing[i] = all[1].outgoing[i] = 2 + i;
    all[2] = replica(1, 7, 1, "66", "", 60);
    recover_plan_make(all, 3, /* greatest_id */ 0, /* fill_store */ 0, &p);
    CHECK(p.unsettled == 0 && p.count == 2);
    recover_plan_free(&p);
}

/* While store 3 was down, its replica was replaced by one on store 4. Now store 3 is back, and stores 2 and 4 are lost.
 * The replica on store 3 still counts itself as a voter, but the one on store 1 knows the newer voters 1, 2 and 4. Of
 * these only store 1 is left. */
TEST(recover_plan_counts_only_the_newest_voters)
{
    struct recover_plan p;
    struct recover_replica all[] = { replica(1, 1, 1, "", "", 50), replica(3, 1, 1, "", "", 40) };
    all[0].conf_ver = 6;
    all[0].voters[2] = 4;
    recover_plan_make(all, 2, /* greatest_id */ 0, /* fill_store */ 0, &p);
    CHECK(p.unsettled == 0 && p.count == 1);
    check_region(&p.regions[0], 1, 1, "", "");
    recover_plan_free(&p);
}

/* Region 12 was split off region 1 while store 3 was down. It has a leader on store 4 and a second voter on store 3.
 * That voter stays uninitialized, because the old replica of region 1 on store 3 still covers its keys. Stores do not
 * list uninitialized replicas, so the list never shows a majority of region 12. The recovery of region 1 must not wait
 * for one. */
TEST(recover_plan_does_not_wait_for_voters_without_rows)
{
    struct recover_plan p;
    struct recover_replica all[] = { replica(3, 1, 3, "", "", 40), replica(4, 12, 4, "66", "", 9) };
    all[1].leads = true; /* without `has_quorum`, this leader may be about to step down */
    recover_plan_make(all, 2, /* greatest_id */ 0, /* fill_store */ 0, &p);
    CHECK_EQ(p.unsettled, 1);
    recover_plan_free(&p);
    all[1].has_quorum = true; /* recover_plan_make() has sorted `all`: region 12 comes last */
    recover_plan_make(all, 2, /* greatest_id */ 0, /* fill_store */ 0, &p);
    CHECK(p.unsettled == 0 && p.count == 1);
    check_region(&p.regions[0], 1, 3, "", "66");
    recover_plan_free(&p);
}

/* Store 4 has applied a split that store 1 has missed. Clients have written to the right half, region 12, after
 * the split. So its keys must come from store 4, not from the old replica of region 1 on store 1. */
TEST(recover_plan_prefers_newer_regions)
{
    struct recover_plan p;
    struct recover_replica all[] = { replica(1, 1, 3, "", "", 50),
                                     replica(4, 12, 4, "66", "77", 9) };
    recover_plan_make(all, 2, /* greatest_id */ 0, /* fill_store */ 1, &p);
    CHECK_EQ(p.count, 3);
    check_region(&p.regions[0], 1, 1, "", "66");
    CHECK(p.regions[0].cut && !p.regions[1].cut);
    check_region(&p.regions[1], 12, 4, "66", "77");
    /* The keys from "77" on were in a third region, which is lost. The old replica of region 1 still has them. */
    CHECK_EQ(p.missing_count, 0);
    check_region(&p.regions[2], p.regions[2].region, 1, "77", "");
    /* the new region gets an id above all that the replicas have */
    CHECK(p.regions[2].from->region == 1 && p.regions[2].is_new && p.regions[2].region > 2000);
    recover_plan_free(&p);
    /* a region that was merged into its left neighbour does not come back */
    all[0] = replica(1, 1, 7, "", "", 50), all[1] = replica(4, 12, 6, "66", "77", 9);
    recover_plan_make(all, 2, /* greatest_id */ 0, /* fill_store */ 0, &p);
    CHECK_EQ(p.count, 1);
    check_region(&p.regions[0], 1, 1, "", "");
    CHECK(p.obsolete_count == 1 && p.obsolete[0]->region == 12);
    recover_plan_free(&p);
}

/* A later plan must not recover or replace more keys than the user has confirmed. */
TEST(recover_plan_is_compared_with_the_confirmed_one)
{
    struct recover_plan one_region, both_regions;
    struct recover_replica all[] = { replica(1, 1, 1, "", "66", 50),
                                     replica(1, 7, 1, "66", "", 60) },
                           later[] = { all[0], all[1], replica(2, 7, 1, "66", "", 60) };
    later[2].leads = true; /* region 7 has a majority */
    recover_plan_make(all, 2, /* greatest_id */ 0, /* fill_store */ 0, &both_regions);
    recover_plan_make(later, 3, /* greatest_id */ 0, /* fill_store */ 0, &one_region);
    CHECK(one_region.count == 1 && both_regions.count == 2);
    CHECK(recover_plan_is_within(&one_region, &both_regions) &&
          !recover_plan_is_within(&both_regions, &one_region));
    recover_plan_free(&one_region);
    recover_plan_free(&both_regions);
    /* A replica that was to be recovered is gone. Its keys must not become an empty region instead. */
    all[1].end = BYTES("77"); /* so that the confirmed plan has missing keys too, but fewer */
    recover_plan_make(all, 2, /* greatest_id */ 0, /* fill_store */ 1, &both_regions);
    recover_plan_make(later, /* only region 1 */ 1, /* greatest_id */ 0, /* fill_store */ 1,
                      &one_region);
    CHECK(one_region.missing_count == 1 && both_regions.missing_count == 1);
    CHECK(!recover_plan_is_within(&one_region, &both_regions));
    recover_plan_free(&one_region);
    recover_plan_free(&both_regions);
}

/* A large cluster has 10,000 regions, and a recovery makes several plans. */
TEST(recover_plan_is_quick_with_many_regions)
{
    enum { REGIONS = 10000, KEY = 12 };
    struct recover_replica *all = calloc(REGIONS, sizeof *all);
    char(*keys)[KEY] = calloc(REGIONS + 1, sizeof *keys);
    struct recover_plan p;
    for (unsigned i = 0; i <= REGIONS; i++)
        snprintf(keys[i], KEY, "%08u", i);
    /* The keys ascend, but versions and ids do not: the prime 7919 shuffles the ids. */
    for (unsigned i = 0; i < REGIONS; i++)
        all[i] = replica(1, 1 + i * 7919ul % REGIONS, 1 + i % 13, i == 0 ? "" : keys[i],
                         i + 1 == REGIONS ? "" : keys[i + 1], 50);
    recover_plan_make(all, REGIONS, /* greatest_id */ 0, /* fill_store */ 0, &p);
    CHECK(p.count == REGIONS && p.missing_count == 0 && p.unsettled == 0);
    CHECK(recover_plan_is_within(&p, &p));
    recover_plan_free(&p);
    free(keys);
    free(all);
}

TEST(recover_plan_names_missing_keys)
{
    struct recover_plan p;
    struct recover_replica all[] = { replica(1, 1, 1, "", "11", 50),
                                     replica(1, 5, 1, "33", "44", 50) };
    recover_plan_make(all, 2, /* greatest_id */ 0, /* fill_store */ 0, &p);
    CHECK(p.count == 2 && p.missing_count == 2 && !p.system_lost);
    CHECK_BYTES(p.missing[0].start, BYTES("11"));
    CHECK_BYTES(p.missing[0].end, BYTES("33"));
    CHECK_BYTES(p.missing[1].start, BYTES("44"));
    CHECK(p.missing[1].end.data == NULL);
    uint32_t number = recover_plan_number(&p, /* lost */ &(uint64_t){ 2 }, 1);
    recover_plan_free(&p);
    /* with a `fill_store`, the two missing ranges become new, empty regions */
    recover_plan_make(all, 2, /* greatest_id */ 0, /* fill_store */ 4, &p);
    CHECK_EQ(p.count, 4);
    CHECK(p.regions[1].from == NULL && p.regions[1].store == 4);   /* `fill_store`, not store 1 */
    CHECK(recover_plan_number(&p, &(uint64_t){ 2 }, 1) != number); /* the plan has changed */
    /* An earlier recovery has given the id `removed` to a peer that is gone now. New regions must get greater ids. */
    uint64_t removed = p.regions[3].peer;
    recover_plan_free(&p);
    recover_plan_make(all, 2, /* greatest_id */ removed, /* fill_store */ 4, &p);
    CHECK(p.regions[1].region > removed && p.regions[3].region > removed);
    recover_plan_free(&p);
    /* the lowest keys, which are those of the system, are missing */
    all[0].start = BYTES("00");
    recover_plan_make(all, 2, /* greatest_id */ 0, /* fill_store */ 1, &p);
    CHECK(p.system_lost);
    recover_plan_free(&p);
}

TEST_MAIN()
