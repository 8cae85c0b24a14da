/* What a split history keeps, and when it is valid. */
#include "split_history.h"

#include "base/test.h"

static void add(struct region_split_history *h, raft_index index, raft_term term)
{
    region_split_history_add(h, (struct region_split_position){ index, term });
}

TEST(history_keeps_the_last_split_of_each_term)
{
    struct region_split_history h = { 0 };
    CHECK_EQ(region_split_history_last(&h), 0);
    add(&h, 10, 2);
    add(&h, 20, 2);
    add(&h, 30, 5);
    add(&h, 20, 2); /* applied after a snapshot whose offer had a longer history */
    CHECK_EQ(h.count, 2);
    CHECK_EQ(h.splits[0].index, 20);
    CHECK_EQ(region_split_history_last(&h), 30);
}

TEST(history_forgets_the_oldest_term)
{
    struct region_split_history h = { 0 };
    for (raft_term term = 1; term <= REGION_SPLIT_TERMS + 1; term++)
        add(&h, 10 * term, term);
    CHECK_EQ(h.count, REGION_SPLIT_TERMS);
    CHECK_EQ(h.splits[0].term, 2);
    CHECK_EQ(h.splits[REGION_SPLIT_TERMS - 1].term, REGION_SPLIT_TERMS + 1);
}

TEST(history_is_empty_after_a_recovery_or_if_it_is_malformed)
{
    struct region_split_history h = { 0 };
    uint8_t out[REGION_SPLIT_HISTORY_BYTES];
    add(&h, 10, 2);
    add(&h, 30, 5);
    struct bytes encoded = region_split_history_encode(&h, /* version */ 3, out);
    struct region_split_history decoded = region_split_history_decode(encoded, /* version */ 4);
    CHECK(decoded.count == 2 && memcmp(decoded.splits, h.splits, sizeof h.splits) == 0);
    CHECK_EQ(region_split_history_decode(encoded, UINT64_C(1) << 32).count, 0);
    CHECK_EQ(region_split_history_decode(bytes_from(out, encoded.len - 1), 4).count, 0);
}

TEST_MAIN()
