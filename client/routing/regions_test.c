/* The cache of regions: which responses change it, and which are ignored. */
#include "base/test.h"
#include "client_int.h"

/* Returns a handle that sends no GetRegion requests, so that only the test changes its cache. */
static struct flotilla *open_handle(void)
{
    struct flotilla *f;
    struct flotilla_error e;
    struct flotilla_options o = { .size = sizeof o,
                                  .endpoint = "127.0.0.1:1,127.0.0.1:2",
                                  .lazy = true };
    if (flotilla_open(&o, &f, &e) != FLOTILLA_OK)
        fail_msg("open: %s", e.message);
    f->lookup_paused = true;
    f->lookup_retry_at = UINT64_MAX;
    return f;
}

/* Encodes a kv.Region. The keys are in namespace 1. A `start` or `end` of NULL means unbounded. */
static struct bytes encode_region(uint8_t out[256], uint64_t id, const char *start, const char *end,
                                  uint64_t conf_ver, uint64_t version)
{
    uint8_t *at = out, key[64] = { 0, 0, 0, 1 }; /* begins with the namespace id, big-endian */
    pb_put_u64(&at, 1, id);
    if (start != NULL) {
        memcpy(key + 4, start, strlen(start));
        pb_put_bytes(&at, 2, bytes_from(key, 4 + strlen(start)));
    }
    if (end != NULL) {
        memcpy(key + 4, end, strlen(end));
        pb_put_bytes(&at, 3, bytes_from(key, 4 + strlen(end)));
    } else {
        pb_put_u64(&at, /* unbounded */ 4, 1);
    }
    pb_put_head(&at, /* epoch */ 5, pb_u64_size(1, conf_ver) + pb_u64_size(2, version));
    pb_put_u64(&at, 1, conf_ver);
    pb_put_u64(&at, 2, version);
    return bytes_from(out, (size_t)(at - out));
}

/* Passes a region without a leader to the cache, as a response does. Returns true if the cache has added it. */
static bool learn(struct flotilla *f, uint64_t id, const char *start, const char *end,
                  uint64_t conf_ver, uint64_t version)
{
    uint8_t out[256];
    return client_regions_learn(f, encode_region(out, id, start, end, conf_ver, version), NULL);
}

/* Returns the id of the cached region that has a key; 0: none. */
static uint64_t region_at(struct flotilla *f, uint32_t ns, const char *key)
{
    const struct client_region *r = client_regions_find(f, ns, BYTES(key));
    return r != NULL ? r->epoch.id : 0;
}

TEST(regions_hold_the_keys_between_their_bounds)
{
    struct flotilla *f = open_handle();
    CHECK_EQ(region_at(f, 1, "a"), 0);
    CHECK(learn(f, 7, "b", "d", 1, 1));
    CHECK(learn(f, 9, "f", NULL, 1, 1));
    CHECK(learn(f, 8, NULL, "b", 1, 1));
    static const struct {
        uint32_t ns;
        const char *key;
        uint64_t id;
    } cases[] = {
        { 0, "zzz", 8 }, { 1, "", 8 },    { 1, "a", 8 },   { 1, "azzzz", 8 },
        { 1, "b", 7 },   { 1, "c", 7 },   { 1, "cz", 7 },  { 1, "d", 0 },
        { 1, "e", 0 },   { 1, "ez", 0 },  { 1, "f", 9 },   { 1, "zz", 9 },
        { 2, "", 9 },    { 255, "a", 9 }, { 256, "a", 9 }, { 1u << 31, "", 9 },
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++)
        CHECK_EQ(region_at(f, cases[i].ns, cases[i].key), cases[i].id);
    flotilla_close(f);
}

TEST(regions_are_replaced_by_newer_ones)
{
    struct flotilla *f = open_handle();
    CHECK(learn(f, 1, NULL, NULL, /* conf_ver */ 1, /* version */ 1));
    /* the same region again */
    CHECK(!learn(f, 1, NULL, NULL, /* conf_ver */ 1, /* version */ 1));
    /* a split: this is the right half. It replaces the whole region, so the left half is not cached */
    CHECK(learn(f, 2, "m", NULL, /* conf_ver */ 1, /* version */ 2));
    CHECK_EQ(region_at(f, 1, "a"), 0);
    CHECK_EQ(region_at(f, 1, "m"), 2);
    CHECK(learn(f, 1, NULL, "m", /* conf_ver */ 1, /* version */ 2));
    CHECK_EQ(region_at(f, 1, "a"), 1);
    /* the region has one more peer */
    CHECK(learn(f, 1, NULL, "m", /* conf_ver */ 2, /* version */ 2));
    /* a merge */
    CHECK(learn(f, 2, NULL, NULL, /* conf_ver */ 1, /* version */ 3));
    CHECK_EQ(region_at(f, 1, "a"), 2);
    CHECK_EQ(f->region_count, 1);
    flotilla_close(f);
}

/* A region from a response is ignored if the cached region with the same id has a greater `conf_ver` or `version`. If
 * regions with different ids overlap, only `version` counts. */
TEST(d04_older_regions_are_ignored)
{
    struct flotilla *f = open_handle();
    CHECK(learn(f, 1, "a", "m", /* conf_ver */ 5, /* version */ 5));
    CHECK(!learn(f, 1, "a", "z", /* conf_ver */ 5, /* version */ 4));
    CHECK(!learn(f, 1, "a", "z", /* conf_ver */ 4, /* version */ 5));
    /* one counter of the epoch is greater and the other lower: the response mixes two states of the region */
    CHECK(!learn(f, 1, "a", "z", /* conf_ver */ 4, /* version */ 6));
    CHECK(!learn(f, 1, "a", "z", /* conf_ver */ 6, /* version */ 4));
    /* another id, and a lower version */
    CHECK(!learn(f, 2, "a", "z", /* conf_ver */ 9, /* version */ 4));
    /* a new region begins with a low conf_ver, but has a newer version */
    CHECK(learn(f, 2, "c", "d", /* conf_ver */ 1, /* version */ 6));
    CHECK_EQ(region_at(f, 1, "c"), 2);
    /* overlaps with no cached region */
    CHECK(learn(f, 3, "x", "y", /* conf_ver */ 1, /* version */ 1));
    /* overlaps with several regions and is older than one of them */
    CHECK(!learn(f, 4, "b", "z", /* conf_ver */ 1, /* version */ 5));
    CHECK_EQ(region_at(f, 1, "x"), 3);
    CHECK_EQ(region_at(f, 1, "c"), 2);
    flotilla_close(f);
}

TEST(regions_that_are_malformed_are_ignored)
{
    struct flotilla *f = open_handle();
    uint8_t out[256], long_key[5000] = { 0 }, big[6000], *to = big;
    /* no id; an empty range; an end before the start */
    CHECK(!learn(f, 0, "a", "b", 1, 1));
    CHECK(!learn(f, 1, "b", "b", 1, 1));
    CHECK(!learn(f, 1, "c", "b", 1, 1));
    /* Every truncation of a valid message. One that ends between two fields may be valid, so the result is not
     * checked. But the cache must never get more than this one region. */
    struct bytes good = encode_region(out, 1, "a", "b", 1, 1);
    for (size_t n = 0; n < good.len; n++) {
        client_regions_learn(f, bytes_from(out, n), NULL);
        CHECK(f->region_count <= 1);
    }
    /* a region that has neither an end key nor the field `unbounded` */
    CHECK(!client_regions_learn(f, bytes_from("\x08\x05", 2), NULL));
    /* a region whose start key is too long */
    pb_put_u64(&to, /* id */ 1, 3);
    pb_put_bytes(&to, /* start_key */ 2, bytes_from(long_key, sizeof long_key));
    pb_put_u64(&to, /* unbounded */ 4, 1);
    CHECK(!client_regions_learn(f, bytes_from(big, (size_t)(to - big)), NULL));
    flotilla_close(f);
}

TEST(regions_split_off_keep_the_leader_of_the_old_region)
{
    struct flotilla *f = open_handle();
    uint8_t out[256];
    CHECK(client_regions_learn(f, encode_region(out, 1, NULL, NULL, 1, 1), f->conns[1]));
    CHECK(learn(f, 2, "m", NULL, 1, 2));
    CHECK(client_regions_find(f, 1, BYTES("z"))->leader == f->conns[1]);
    /* the same region again, with another leader: only the leader is updated */
    CHECK(!client_regions_learn(f, encode_region(out, 2, "m", NULL, 1, 2), f->conns[0]));
    CHECK(client_regions_find(f, 1, BYTES("z"))->leader == f->conns[0]);
    /* an older version of the region: not even the leader is updated */
    CHECK(!client_regions_learn(f, encode_region(out, 2, "m", NULL, 1, 1), f->conns[1]));
    CHECK(client_regions_find(f, 1, BYTES("z"))->leader == f->conns[0]);
    client_regions_forget_leader(f, f->conns[0]);
    CHECK(client_regions_find(f, 1, BYTES("z"))->leader == NULL);
    flotilla_close(f);
}

/* Adds random regions, each newer than all before it, and compares the cache with `map`, which has the id of the region
 * of each key; 0: none. */
TEST(regions_random_history_agrees_with_a_map_of_every_key)
{
    enum { KEYS = 40 };
    struct prng prng;
    prng_seed(&prng, 11);
    for (int round = 0; round < 50; round++) {
        struct flotilla *f = open_handle();
        uint64_t map[KEYS] = { 0 }, version = 0;
        for (uint64_t id = 1; id < 60; id++) {
            uint64_t from = prng_below(&prng, KEYS), to = prng_range(&prng, from + 1, KEYS);
            char start[4], end[4];
            snprintf(start, sizeof start, "%02u", (unsigned)from);
            snprintf(end, sizeof end, "%02u", (unsigned)to);
            CHECK(learn(f, id, start, to < KEYS ? end : NULL, 1, ++version));
            /* The new region replaces each older one with which it overlaps: if the region of key k also has a key j
             * in [from, to), all keys of that region are cleared in `map`. */
            for (uint64_t k = 0; k < KEYS; k++)
                for (uint64_t j = from; j < to && map[k] != 0 && map[k] != id; j++)
                    if (map[j] == map[k]) {
                        uint64_t gone = map[k];
                        for (uint64_t i = 0; i < KEYS; i++)
                            map[i] = map[i] == gone ? 0 : map[i];
                    }
            for (uint64_t j = from; j < to; j++)
                map[j] = id;
            for (unsigned k = 0; k < KEYS; k++) {
                char key[8];
                snprintf(key, sizeof key, "%02u", k);
                CHECK_EQ(region_at(f, 1, key), map[k]);
                /* a key between this one and the next is in the same region */
                strcat(key, "x");
                CHECK_EQ(region_at(f, 1, key), map[k]);
            }
        }
        flotilla_close(f);
    }
}

/* Learns region `i` + 1, and returns its start key in `start`. */
static void learn_numbered(struct flotilla *f, unsigned i, char start[16])
{
    char end[16];
    snprintf(start, 16, "%07u", i);
    snprintf(end, sizeof end, "%07u", i + 1);
    CHECK(learn(f, i + 1, start, end, 1, 1));
}

TEST(regions_that_are_not_used_leave_a_full_cache_one_by_one)
{
    enum { USED = 1000, MORE = 300 };
    struct flotilla *f = open_handle();
    char start[16];
    for (unsigned i = 0; i < CLIENT_REGIONS_MAX; i++) {
        learn_numbered(f, i, start);
        if (i < USED && i % 2 == 0)
            CHECK_EQ(region_at(f, 1, start), i + 1);
    }
    for (unsigned i = CLIENT_REGIONS_MAX; i < CLIENT_REGIONS_MAX + MORE; i++) {
        learn_numbered(f, i, start);
        CHECK_EQ(f->region_count, CLIENT_REGIONS_MAX);
        CHECK_EQ(region_at(f, 1, start), i + 1);
    }
    for (unsigned i = 0; i < USED; i++) {
        snprintf(start, sizeof start, "%07u", i);
        CHECK_EQ(region_at(f, 1, start), i % 2 == 1 && i < 2 * MORE ? 0 : i + 1);
    }
    flotilla_close(f);
}

TEST_MAIN()
