#include "latency.h"

#include "calls.h"
#include "base/test.h"

TEST(each_step_has_its_own_requests_and_is_kept_for_an_hour)
{
    static const struct node_method put = { .need = NEEDS_WRITE_KEY },
                                    other = { .need = NEEDS_NODE };
    struct node_calls calls = { .count = 2,
                                .served = { { .method = &put }, { .method = &other } } };
    struct node_latency l = { 0 };
    struct value steps = { 0 };
    struct buf json = { 0 };
    for (uint64_t second = 0; second < 2 * 3600; second++) {
        histogram_add(&calls.served[0].latency_us, 3);
        histogram_add(&calls.served[1].latency_us, 1);
        node_latency_tick(&l, &calls, second * 1000);
    }
    node_latency_describe(&l, /* now_ms: a quarter of an hour later */ 8099000, &steps);
    CHECK_EQ(steps.count, 90);
    CHECK_EQ(value_to_json(&steps.items[0], /* pretty */ false, &json), ERR_OK);
    CHECK_BYTES(buf_bytes(&json), BYTES("{\"at_ms\":4500000,\"reads\":[0],\"writes\":[0,0,30]}"));
    buf_free(&json);
    value_put_nil(&steps);
}

TEST_MAIN()
