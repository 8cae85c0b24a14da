#include "base/keys.h"

#include "base/test.h"

TEST(a_prefix_ends_after_its_last_byte_that_can_grow)
{
    uint8_t out[KEYS_LEN_MAX];
    CHECK_BYTES(keys_prefix_end(BYTES("a/"), out), BYTES("a0"));
    CHECK_BYTES(keys_prefix_end(BYTES("a\xff\xff"), out), BYTES("b"));
    CHECK(keys_prefix_end(BYTES("\xff"), out).data == NULL);
    CHECK(keys_prefix_end(BYTES(""), out).data == NULL);
}

TEST(the_neighbours_of_a_key_lead_back_to_it)
{
    uint8_t before[KEYS_LEN_MAX], after[KEYS_LEN_MAX];
    const struct bytes keys[] = { BYTES("b"), bytes_from("b\0", 2), BYTES("b\x01"),
                                  BYTES("b\xff") };
    for (size_t i = 0; i < sizeof keys / sizeof *keys; i++) {
        CHECK(bytes_compare(keys_before(keys[i], before), keys[i]) < 0);
        CHECK_BYTES(keys_after(keys_before(keys[i], before), after), keys[i]);
        CHECK_BYTES(keys_before(keys_after(keys[i], after), before), keys[i]);
    }
    CHECK(keys_after(keys_before((struct bytes){ 0 }, before), after).data == NULL);
}

TEST_MAIN()
