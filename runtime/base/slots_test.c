#include "base/slots.h"

#include <stdio.h>

#include "base/test.h"

TEST(slots_are_read_from_a_mode)
{
    static const char *const wrong[] = {
        "strong",   "eventual+merge", "hash:",   "hash:0",          "hash:+1",         "hash:4+",
        "hash:4+8", "hash:4+1+1",     "hash:4x", "assertion:65536", "assertion:512+7",
    };
    CHECK_EQ(slots_count(slots_of_mode("assertion:65535")), 65535);
    CHECK_EQ(slots_of_mode("hash:64+4").buckets, 64);
    CHECK_EQ(slots_count(slots_of_mode("hash:64+4")), 1024);
    CHECK_BYTES(slots_plain_mode("hash:64+4"), BYTES("hash:64"));
    for (size_t i = 0; i < sizeof wrong / sizeof *wrong; i++) {
        CHECK_EQ(slots_of_mode(wrong[i]).buckets, 0);
        CHECK_BYTES(slots_plain_mode(wrong[i]), BYTES(wrong[i]));
    }
}

TEST(new_namespaces_get_up_to_1024_slots)
{
    CHECK_EQ(slots_default_bits(1), 7);
    CHECK_EQ(slots_default_bits(64), 4);
    CHECK_EQ(slots_default_bits(512), 1);
    CHECK_EQ(slots_default_bits(513), 0);
}

static struct bytes head_of(struct slots s, uint32_t slot, uint8_t room[SLOTS_HEAD_MAX])
{
    uint8_t *at = room;
    slots_put_head(&at, slots_head_of(s, slot));
    CHECK_EQ(at - room, slots_head_size(s));
    return bytes_from(room, slots_head_size(s));
}

TEST(heads_of_rows_never_change)
{
    uint8_t room[SLOTS_HEAD_MAX];
    CHECK_BYTES(head_of((struct slots){ 300, 0 }, 258, room), BYTES("\x01\x02"));
    CHECK_BYTES(head_of((struct slots){ 300, 7 }, 258 * 128, room), BYTES("\x01\x02\x80"));
    CHECK_BYTES(head_of((struct slots){ 300, 7 }, 259 * 128 - 1, room), BYTES("\x01\x02\xff"));
    /* BLAKE2b-256 of "abc" is bd dd 81 3c 63 42 39 72 31 ...: the slot is the first bits of 0x31 */
    CHECK_EQ(slots_find((struct slots){ 1, 7 }, BYTES("abc")), 0x31 >> 1);
}

TEST(shard_keys_keep_their_buckets_and_are_spread_evenly_over_the_slots)
{
    enum { KEYS = 100000, SLOTS = 1024 };
    unsigned counts[SLOTS] = { 0 };
    double expected = (double)KEYS / SLOTS, chi_square = 0;
    for (unsigned i = 0; i < KEYS; i++) {
        char key[16];
        snprintf(key, sizeof key, "sensor:%u", i);
        uint16_t slot = slots_find((struct slots){ 64, 4 }, BYTES(key));
        CHECK_EQ(slot >> 4, slots_find((struct slots){ 64, 0 }, BYTES(key)));
        counts[slot]++;
    }
    for (unsigned i = 0; i < SLOTS; i++)
        chi_square += (counts[i] - expected) * (counts[i] - expected) / expected;
    CHECK(chi_square < 1169); /* 1,023 degrees of freedom, p = 0.001 */
}

TEST_MAIN()
