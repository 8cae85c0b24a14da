#include "serving/hot.h"

#include "base/test.h"

struct totals {
    double of_key, of_all;
    size_t items;
};

static struct totals totals_of(const struct hot *h, const char *key)
{
    struct totals t = { 0 };
    for (int i = 0; i < HOT_SECONDS; i++) {
        for (const struct hot_item *item = h->seconds[i].items; item != NULL; item = item->next) {
            t.of_key += bytes_equal(item->key, BYTES(key)) ? item->weight : 0;
            t.of_all += item->weight;
            t.items++;
        }
    }
    return t;
}

static bool is_about(double estimate, double truth)
{
    return estimate > 0.8 * truth && estimate < 1.2 * truth;
}

/* Every fourth request has the key "hot". */
static void serve(struct hot *h, uint32_t requests)
{
    for (uint32_t i = 0; i < requests; i++) {
        uint32_t weight = hot_pick(h);
        if (weight != 0)
            hot_add_key(h, weight, /* ns */ 1, BYTES(i % 4 == 0 ? "hot" : "other"), HOT_READ);
    }
}

TEST(a_sudden_load_in_a_pattern_is_estimated_from_few_items)
{
    struct hot *h = hot_new(/* now */ 0);
    for (uint64_t second = 1; second < HOT_SECONDS; second++) {
        serve(h, 200000);
        hot_tick(h, second);
    }
    struct totals t = totals_of(h, "hot");
    CHECK(is_about(t.of_all, 9 * 200000) && is_about(t.of_key, 9 * 50000));
    CHECK(t.items < 25 * HOT_PICKS);
    hot_free(h);
}

TEST(old_load_is_forgotten_and_little_load_is_counted_exactly)
{
    struct hot *h = hot_new(/* now */ 0);
    serve(h, 200000);
    for (uint64_t second = 1; second <= HOT_SECONDS; second++)
        hot_tick(h, second);
    serve(h, 40);
    struct totals t = totals_of(h, "hot");
    CHECK(t.of_all == 40 && t.of_key == 10);
    hot_free(h);
}

TEST(each_key_of_a_large_call_has_its_chance)
{
    struct hot *h = hot_new(/* now */ 0);
    struct hot_sample s = { .weight = 1 };
    for (int i = 0; i < 100; i++)
        hot_note(&s, /* ns */ 1, BYTES(i == 99 ? "last" : "other"), HOT_WRITE);
    for (int i = 0; i < 2000; i++)
        hot_add_call(h, &s, /* ns */ 1, BYTES("many"), /* run_ns */ 0);
    struct totals t = totals_of(h, "last");
    CHECK(is_about(t.of_key, 2000) && t.items <= 2000 * (1 + HOT_KEYS));
    buf_free(&s.uses);
    hot_free(h);
}

TEST_MAIN()
