#include "model/slots.h"

#include <stdio.h>

#include "base/test.h"

TEST(new_namespaces_get_up_to_1024_slots)
{
    CHECK_EQ(slots_default_bits(1), 7);
    CHECK_EQ(slots_default_bits(64), 4);
    CHECK_EQ(slots_default_bits(512), 1);
    CHECK_EQ(slots_default_bits(513), 0);
}

#define KEY(text) bytes_from(text, sizeof text - 1)

static void check_forms(unsigned bits, struct bytes stored, struct bytes shown)
{
    struct buf key = { 0 };
    CHECK_EQ(slots_shown_key((struct slots){ 300, bits }, stored, &key), ERR_OK);
    CHECK_BYTES(buf_bytes(&key), shown);
    buf_clear(&key);
    CHECK_EQ(slots_stored_key((struct slots){ 300, bits }, shown, &key), ERR_OK);
    CHECK_BYTES(buf_bytes(&key), stored);
    buf_free(&key);
}

TEST(shown_keys_begin_with_their_bucket)
{
    check_forms(0, KEY("\1\2\x80k"), KEY("\1\2\x80k"));
    check_forms(4, KEY("\0"), KEY("\0"));
    check_forms(4, KEY("\0\x40"), KEY("\0\4"));
    check_forms(4, KEY("\0\x40\x81"), KEY("\0\4\x80\x81"));
    check_forms(4, KEY("\0\x4f"), KEY("\0\4\x8f"));
    check_forms(7, KEY("\x81\x7fk"), KEY("\1\2\xffk"));
}

TEST(a_key_of_one_byte_keeps_its_place_among_the_others)
{
    struct buf key = { 0 };
    CHECK_EQ(slots_stored_key((struct slots){ 300, 4 }, KEY("\1"), &key), ERR_OK);
    CHECK_BYTES(buf_bytes(&key), KEY("\x10\0"));
    buf_clear(&key);
    CHECK_EQ(slots_shown_key((struct slots){ 300, 4 }, KEY("\1"), &key), ERR_OK);
    CHECK_BYTES(buf_bytes(&key), KEY("\0\x10"));
    buf_free(&key);
}

TEST(a_shown_key_without_a_slot_stays_in_its_bucket)
{
    struct buf key = { 0 };
    CHECK_EQ(slots_stored_key((struct slots){ 64, 4 }, KEY("\0\4\x90"), &key), ERR_OK);
    CHECK_BYTES(buf_bytes(&key), KEY("\0\x40\x90"));
    buf_free(&key);
}

TEST(slots_of_shard_keys_never_change)
{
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
