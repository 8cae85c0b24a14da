/* The shards of a namespace for assertions, placed by the Lua policies: the load is even, a new store gets only its
 * share, and a lost shard does not stop the others. tests/modes/shards.sh checks the same with real processes. */
#include "sim_cluster/cluster.h"

#include <stdlib.h>

#include "assert/assertion_row.h"
#include "base/container.h"
#include "base/pb.h"
#include "base/test.h"
#include "net/method.h"
#include "net/status.h"
#include "region/region.h"
#include "sim_cluster/replicas.h"

#include "testing/assertions_fixture.inc"

/* The first nodes are stores, then come a gateway and a store that joins later. Each shard has a region. */
enum { STORES = 4, GATEWAY = STORES, JOINER, REGIONS = 1 + BUCKETS, REPLICAS = 3 * REGIONS };

/* Where the regions are: region 1, and then those of the shards. */
struct placement {
    unsigned holders[REGIONS]; /* bit i: node i has a replica */
};

/* Asks each running store which regions it has. A region is found by a key: all zeros for region 1, the namespace id
 * and the shard number for a shard. */
static struct placement placement_of(struct sim_cluster *c)
{
    struct placement ret = { 0 };
    for (unsigned region = 0; region < REGIONS; region++) {
        uint8_t key[6] = { 0 };
        struct region_info info;
        if (region > 0) {
            store_u32_be(key, NS);
            store_u16_be(key + 4, (uint16_t)(region - 1));
        }
        for (unsigned i = 0; i <= JOINER; i++)
            if (i != GATEWAY && sim_cluster_is_up(c, i) &&
                region_info_at(node_regions(sim_cluster_node(c, i)), bytes_from(key, sizeof key),
                               &info) == ERR_OK)
                ret.holders[region] |= 1u << i;
    }
    return ret;
}

/* Runs until no replica has moved for longer than pd.cooldown_ms. Returns how many replicas stores have gained. */
static unsigned wait_until_calm(struct sim_cluster *c)
{
    struct placement before = placement_of(c);
    unsigned moved = 0;
    for (unsigned ms = 0, calm_ms = 0; calm_ms < 70000; ms += 100, calm_ms += 100) {
        CHECK(ms < 600000);
        sim_cluster_run(c, 100 * MS);
        struct placement now = placement_of(c);
        for (unsigned region = 0; region < REGIONS; region++)
            moved += (unsigned)__builtin_popcount(now.holders[region] & ~before.holders[region]);
        if (memcmp(&now, &before, sizeof now) != 0)
            calm_ms = 0;
        before = now;
    }
    return moved;
}

static unsigned replicas_on(struct sim_cluster *c, unsigned node)
{
    struct placement p = placement_of(c);
    unsigned count = 0;
    for (unsigned region = 0; region < REGIONS; region++)
        count += p.holders[region] >> node & 1;
    return count;
}

/* Starts all nodes but JOINER, and waits until the policies have placed the shards. */
static struct sim_cluster *start(uint64_t seed)
{
    struct sim_cluster_config config = {
        .seed = seed, .nodes = JOINER + 1, .joiners = 3, .clients = 1, .scripts = true
    };
    struct sim_cluster *c = sim_cluster_new(&config);
    struct err e = { 0 };
    strcpy(sim_cluster_node_config(c, GATEWAY)->role, "gateway");
    sim_cluster_keep_down(c, JOINER);
    for (unsigned i = 0; i < JOINER; i++)
        CHECK_OK(sim_cluster_start(c, i, &e), e);
    sim_cluster_run(c, 10 * SECOND);
    create_namespace(c, NS, "tested", "assertion:8");
    split_into_regions(c, /* per_region */ 1);
    (void)wait_until_calm(c);
    return c;
}

/* Submits an assertion to a shard, through the gateway. */
static struct appended append_to(struct sim_cluster *c, uint16_t shard, const char *object)
{
    char subject[16];
    struct buf record = sign(subject_in(shard, subject), object);
    struct appended ret = append(c, GATEWAY, &record, /* seen */ 0, 20 * SECOND);
    buf_free(&record);
    return ret;
}

/* Checks that each shard has this many assertions of append_to(). */
static void check_shards_have(struct sim_cluster *c, unsigned count)
{
    char subject[16];
    uint64_t newest = 0;
    for (uint16_t shard = 0; shard < BUCKETS; shard++)
        CHECK_EQ(count_by_subject(c, GATEWAY, subject_in(shard, subject), &newest), count);
}

TEST(assertions_are_spread_evenly_over_shards_and_stores)
{
    enum { SUBJECTS = 800, PER_SHARD = SUBJECTS / BUCKETS };
    struct sim_cluster *c = start(1);
    struct buf message = { 0 }, reply = { 0 };
    struct pb_field f, g;
    unsigned count_by_shard[BUCKETS] = { 0 }, count_by_leader[STORES] = { 0 };
    pb_append_u64(&message, APPEND_NAMESPACE, NS);
    for (unsigned i = 0; i < SUBJECTS; i++) {
        char subject[16];
        snprintf(subject, sizeof subject, "sensor:%u", i);
        struct buf record = sign(subject, "on");
        pb_append_item(&message, APPEND_RECORD, buf_bytes(&record));
        buf_free(&record);
    }
    CHECK(send_request(c, GATEWAY, NET_APPEND_ASSERTION, &message, 20 * SECOND, &reply));
    CHECK_EQ(count_accepted(&reply), SUBJECTS);
    for (struct bytes in = buf_bytes(&reply); pb_next(&in, &f);) {
        uint64_t shard = 0;
        if (f.number != APPENDED_RESULT)
            continue;
        while (pb_next(&f.bytes, &g))
            shard = g.number == RESULT_SHARD ? g.value : shard;
        CHECK(shard < BUCKETS);
        count_by_shard[shard]++;
    }
    double chi_square = 0;
    for (uint16_t shard = 0; shard < BUCKETS; shard++) {
        double deviation = (double)count_by_shard[shard] - PER_SHARD;
        unsigned leader = leader_of_bucket(c, shard);
        chi_square += deviation * deviation / PER_SHARD;
        CHECK(leader < STORES);
        count_by_leader[leader] += count_by_shard[shard];
    }
    /* chi-squared test for a uniform distribution: 7 degrees of freedom, p = 0.001 */
    CHECK(chi_square < 24.3);
    for (unsigned i = 0; i < STORES; i++) {
        /* each store leads one to three shards */
        CHECK(count_by_leader[i] > 0 && count_by_leader[i] < 3.5 * PER_SHARD);
        CHECK(abs((int)replicas_on(c, i) - REPLICAS / STORES) <= 1);
    }
    buf_free(&reply);
    sim_cluster_free(c);
}

TEST(store_that_joins_gets_its_share_of_the_shards_and_nothing_else_moves)
{
    enum { SHARE = REPLICAS / (STORES + 1) }; /* rounded down */
    struct sim_cluster *c = start(2);
    struct err e = { 0 };
    for (uint16_t shard = 0; shard < BUCKETS; shard++)
        CHECK_EQ(append_to(c, shard, "before").rc, ERR_OK);
    CHECK_OK(sim_cluster_start(c, JOINER, &e), e);
    unsigned moved = wait_until_calm(c);
    CHECK(moved >= SHARE - 1 && moved <= SHARE + 1);
    CHECK_EQ(replicas_on(c, JOINER), moved);
    for (uint16_t shard = 0; shard < BUCKETS; shard++)
        CHECK_EQ(append_to(c, shard, "after").rc, ERR_OK);
    check_shards_have(c, 2);
    sim_cluster_free(c);
}

/* Returns true if a region has no quorum without the two nodes in the bit set `down`. */
static bool is_lost(const struct placement *p, unsigned region, unsigned down)
{
    return (p->holders[region] & down) == down;
}

TEST(shards_accept_assertions_while_another_one_is_lost)
{
    struct sim_cluster *c = start(3);
    struct placement p = placement_of(c);
    /* Two stores fail: `first` has a replica of region 1, `second` has none. So region 1 keeps its quorum. */
    unsigned first = (unsigned)__builtin_ctz(p.holders[0]),
             second = (unsigned)__builtin_ctz(~p.holders[0]);
    unsigned down = 1u << first | 1u << second, lost = 0;
    sim_cluster_keep_down(c, first), sim_cluster_crash(c, first, SIM_CRASH_RANDOM, SECOND);
    sim_cluster_keep_down(c, second), sim_cluster_crash(c, second, SIM_CRASH_KILL, SECOND);
    sim_cluster_run(c, 10 * SECOND);
    for (uint16_t shard = 0; shard < BUCKETS; shard++) {
        uint64_t begun = sim_cluster_now(c);
        struct appended result = append_to(c, shard, "a");
        if (is_lost(&p, 1 + shard, down)) {
            CHECK_EQ(result.rc, ERR_UNAVAILABLE);
            CHECK(result.backoff_ms > 0);
            lost++;
        } else {
            CHECK_EQ(result.rc, ERR_OK);
            CHECK(sim_cluster_now(c) - begun < SECOND);
        }
    }
    CHECK(lost > 0 && lost < BUCKETS);
    sim_cluster_allow_restart(c, first), sim_cluster_allow_restart(c, second);
    sim_cluster_run(c, 20 * SECOND);
    for (uint16_t shard = 0; shard < BUCKETS; shard++) {
        struct appended again = append_to(c, shard, "a");
        CHECK_EQ(again.rc, ERR_OK);
        CHECK_EQ(again.duplicate, !is_lost(&p, 1 + shard, down));
    }
    check_shards_have(c, 1);
    sim_cluster_free(c);
}

TEST_MAIN()
