/* Namespaces with a number of replicas of their own. */
#include "testing/fixture.inc"

#include "pd/replica_counts.h"
#include "pd_int.h"

#define KEY(text)                                                                                  \
    (struct bytes)                                                                                 \
    {                                                                                              \
        (const uint8_t *)(text), sizeof(text) - 1                                                  \
    }

/* Checks how many replicas a region with this range should have, and where it should be split. `end` empty: the range
 * is unbounded. Namespaces without a number of their own have 3 replicas. */
static void expect(const struct pd_replicas *all, struct bytes start, struct bytes end,
                   unsigned replicas, unsigned split_namespace)
{
    struct pd_region_view r = { .start_key = start, .end_key = end, .end_unbounded = end.len == 0 };
    pd_replicas_of_region(all, /* configured */ 3, &r);
    CHECK_EQ(r.replicas, replicas);
    CHECK_EQ(r.split_namespace, split_namespace);
}

TEST(a_region_has_as_many_replicas_as_its_namespace_with_the_most)
{
    struct pd_replicas all = { 0 };
    const struct bytes none = { (const uint8_t *)"", 0 };
    expect(&all, none, none, 3, 0);
    /* namespace 7 has one replica, namespace 5 has five; a key begins with the four bytes of its namespace */
    pd_replicas_set(&all, 7, 1);
    pd_replicas_set(&all, 5, 4);
    pd_replicas_set(&all, 5, 5);
    expect(&all, KEY("\0\0\0\5a"), KEY("\0\0\0\5b"), /* replicas */ 5, /* split_namespace */ 0);
    expect(&all, KEY("\0\0\0\5"), KEY("\0\0\0\6"), 5, 0); /* the end key is not in the region */
    expect(&all, KEY("\0\0\0\5"), KEY("\0\0\0\6a"), 5, 6);
    expect(&all, KEY("\0\0\0\1"), KEY("\0\0\0\5"), 3, 0);
    expect(&all, KEY("\0\0\0\1"), none, 5, 5);
    expect(&all, KEY("\0\0\0\6"), none, 3, 7);
    expect(&all, KEY("\0\0\0\7x"), none, 3, 8);
    expect(&all, KEY("\0\0\0\7x"), KEY("\0\0\0\7y"), 1, 0);
    expect(&all, KEY("\0\0\0\10"), none, 3, 0);
    /* the system's namespace, 0, gets the highest count of all namespaces */
    expect(&all, none, KEY("\0\0\0\1"), 5, 0);
    expect(&all, none, none, 5, 1);
    pd_replicas_set(&all, 5, 0);
    CHECK_EQ(pd_replicas_get(&all, 5), 0);
    expect(&all, none, none, 3, 7);
    pd_replicas_free(&all);
}

/* Returns how many voters region 1 has. */
static unsigned voters(struct fixture *r)
{
    struct pd_region_view region;
    unsigned n = 0;
    CHECK(pd_find_region(r->pd, 1, &region));
    for (size_t i = 0; i < region.peer_count; i++)
        n += !region.peers[i].learner;
    return n;
}

TEST(the_number_stays_when_the_pd_leader_changes)
{
    struct fixture *r = fixture_new(/* seed */ 5, /* stores */ 5);
    struct err e = { 0 };
    fixture_run(r, 5 * SECOND);
    CHECK_EQ(voters(r), 3);
    CHECK_EQ(pd_set_replicas(r->pd, /* namespace_id */ 9, PD_REPLICAS_MAX + 1, &e),
             ERR_INVALID_ARGUMENT);
    /* namespace 9, which is in region 1, gets five replicas; then the PD leader changes */
    CHECK_OK(pd_set_replicas(r->pd, 9, 5, &e), e);
    fixture_run(r, SECOND);
    fixture_stop(r);
    fixture_start(r);
    fixture_run(r, 60 * SECOND);
    CHECK_EQ(pd_get_replicas(r->pd, 9), 5);
    CHECK_EQ(voters(r), 5);
    /* back to the configured number */
    CHECK_OK(pd_set_replicas(r->pd, 9, 0, &e), e);
    fixture_run(r, 60 * SECOND);
    CHECK_EQ(voters(r), 3);
    fixture_free(r);
}

TEST(a_damaged_row_is_refused)
{
    /* truncated; no number of replicas; no namespace; ten replicas, more than PD_REPLICAS_MAX */
    static const char *const damaged[] = { "\x0a\x04\x08\x05\x10", "\x0a\x02\x08\x05",
                                           "\x0a\x02\x10\x05", "\x0a\x04\x08\x05\x10\x0a" };
    static struct pd pd;
    struct err e = { 0 };
    for (size_t i = 0; i < sizeof damaged / sizeof *damaged; i++)
        CHECK_EQ(pd_replicas_record.load(&pd, /* id */ 0, BYTES(damaged[i]), &e), ERR_CORRUPTION);
    CHECK_EQ(pd.replicas.count, 0);
}

TEST_MAIN()
