#include "watch/marks.h"

#include "base/prng.h"
#include "base/test.h"

TEST(marks_are_those_of_a_table_with_one_for_each_key)
{
    enum { KEYS = 12 };
    static const char keys[] = "abcdefghijkl";
    uint64_t table[KEYS] = { 0 };
    struct client_marks m = { 0 };
    struct prng prng;
    prng_seed(&prng, 1);
    CHECK(client_marks_raise(&m, BYTES("a"), BYTES(""), 0));
    for (unsigned step = 0; step < 2000; step++) {
        size_t from = prng_below(&prng, KEYS), to = from + 1 + prng_below(&prng, KEYS - from);
        struct bytes start = bytes_from(keys + from, 1), end = bytes_from(keys + to, to < KEYS);
        uint64_t mark = step / 4 + prng_below(&prng, 4), lowest = UINT64_MAX;
        for (size_t i = from; i < to; i++) {
            lowest = table[i] < lowest ? table[i] : lowest;
            table[i] = mark > table[i] ? mark : table[i];
        }
        CHECK_EQ(client_marks_lowest(&m, start, end), lowest);
        CHECK(client_marks_raise(&m, start, end, mark));
        size_t spans = 0;
        for (size_t i = 0; i < KEYS; i++) {
            CHECK_EQ(client_marks_at(&m, bytes_from(keys + i, 1)), table[i]);
            spans += i == 0 || table[i] != table[i - 1];
        }
        CHECK_EQ(m.count, spans);
    }
    client_marks_free(&m);
}

TEST_MAIN()
