#include "model/mode.h"

#include "base/test.h"

TEST(mode_is_parsed_and_made_from_its_fields)
{
    static const struct {
        struct mode mode;
        const char *shown;
    } cases[] = {
        { { MODE_STRONG, { 0, 0 }, false, 0, .text = "strong" }, "strong" },
        { { MODE_EVENTUAL, { 0, 0 }, false, 0, .text = "eventual" }, "eventual" },
        { { MODE_EVENTUAL, { 0, 0 }, true, 0, .text = "eventual+merge" }, "eventual+merge" },
        { { MODE_HASH, { 64, 0 }, false, 0, .text = "hash:64" }, "hash:64" },
        { { MODE_HASH, { 64, 4 }, false, 0, .text = "hash:64+4" }, "hash:64" },
        { { MODE_HASH, { 4096, 0 }, false, 0, .text = "hash:4096" }, "hash:4096" },
        { { MODE_ASSERTION, { 64, 0 }, false, 0, .text = "assertion:64" }, "assertion:64" },
        { { MODE_ASSERTION, { 65535, 0 }, false, 0, .text = "assertion:65535" },
          "assertion:65535" },
        { { MODE_DROPPED, { 0, 0 }, false, 0, .text = "dropped" }, "dropped" },
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        const struct mode *wanted = &cases[i].mode;
        struct mode m = mode_parse(BYTES(wanted->text));
        CHECK_EQ(m.kind, wanted->kind);
        CHECK_EQ(m.slots.buckets, wanted->slots.buckets);
        CHECK_EQ(m.slots.bits, wanted->slots.bits);
        CHECK_EQ(m.merges, wanted->merges);
        CHECK_BYTES(mode_shown(&m), BYTES(cases[i].shown));
        m = mode_make(m.kind, m.slots, m.merges);
        CHECK_STR(m.text, wanted->text);
    }
}

/* A store saves the modes that it receives, also those of a later version. */
TEST(unknown_mode_keeps_only_its_text)
{
    static const char *const wrong[] = {
        "",          "later",        "strong:1",        "strong+merge",    "eventual+",
        "hash",      "hash:",        "hash:0",          "hash:+1",         "hash:4+",
        "hash:4+8",  "hash:4+1+1",   "hash:4x",         "hash:6 ",         "hash:4097",
        "hash:64+7", "hash:4+merge", "assertion",       "assertion:",      "assertion:0",
        "hash+1:4",  "assertion:6x", "assertion:65536", "assertion:512+7",
    };
    for (size_t i = 0; i < sizeof wrong / sizeof *wrong; i++) {
        struct mode m = mode_parse(BYTES(wrong[i]));
        CHECK(m.kind == MODE_UNKNOWN && m.slots.buckets == 0 && !m.merges);
        CHECK_BYTES(mode_shown(&m), BYTES(wrong[i]));
    }
    CHECK_EQ(mode_parse(BYTES("hash:0000000000000000004")).kind, MODE_UNKNOWN);
}

TEST(redis_mode_is_a_txn_mode_whatever_its_history)
{
    struct bytes function;
    struct mode made = mode_make_redis(5), m = mode_parse(BYTES(made.text));
    CHECK(m.kind == MODE_TXN && m.is_redis && m.retention_s == 5);
    m = mode_parse_stored(BYTES("redis:2592000\n2592000 7"), &function);
    CHECK_STR(m.text, "redis:2592000+2592000");
    m = mode_with_history(&m, 0, 0);
    CHECK(m.is_redis && !mode_parse(BYTES("txn:5")).is_redis);
    CHECK(!mode_parse(BYTES("redis:0")).is_redis);
}

TEST(txn_mode_has_a_retention)
{
    static const char *const wrong[] = { "txn",     "txn:0",   "txn:2592001",
                                         "txn:5+6", "txn:5+0", "txn:5s" };
    struct mode made = mode_make_txn(1), m = mode_parse(BYTES(made.text));
    CHECK(m.kind == MODE_TXN && m.retention_s == 1 && m.slots.buckets == 0);
    for (size_t i = 0; i < sizeof wrong / sizeof *wrong; i++)
        CHECK_EQ(mode_parse(BYTES(wrong[i])).kind, MODE_UNKNOWN);
}

TEST(history_is_stored_beside_the_mode_and_never_begins_earlier_than_before)
{
    const uint64_t second = 1000 << 16;
    struct buf stored = { 0 };
    struct bytes function;
    struct mode m = mode_parse(BYTES("txn:600+10"));
    CHECK(m.history_s == 10 && m.history_since == 1);
    m = mode_with_history(&m, 20, 100 * second);
    CHECK_EQ(m.history_since, 90 * second);
    CHECK_EQ(mode_put_stored(&m, BYTES(""), &stored), ERR_OK);
    CHECK_BYTES(buf_bytes(&stored), BYTES("txn:600\n20 5898240000"));
    m = mode_parse_stored(buf_bytes(&stored), &function);
    CHECK(function.len == 0 && m.history_since == 90 * second);
    CHECK_STR(m.text, "txn:600+20");
    CHECK_BYTES(mode_shown(&m), BYTES("txn:600"));
    m = mode_with_history(&m, 0, 101 * second);
    CHECK(m.history_s == 0 && m.history_since == 90 * second + 1);
    CHECK_EQ(mode_with_history(&m, 5, 102 * second).history_since, 102 * second);
    buf_free(&stored);
}

TEST(stored_mode_may_have_a_function)
{
    static const char *const stored[][2] = { { "hash:8+1\nreturn a+b\n", "return a+b\n" },
                                             { "hash:8+1", "" } };
    for (size_t i = 0; i < 2; i++) {
        struct bytes function;
        struct buf again = { 0 };
        struct mode m = mode_parse_stored(BYTES(stored[i][0]), &function);
        CHECK_EQ(slots_count(m.slots), 16);
        CHECK_BYTES(function, BYTES(stored[i][1]));
        CHECK_EQ(mode_put_stored(&m, function, &again), ERR_OK);
        CHECK_BYTES(buf_bytes(&again), BYTES(stored[i][0]));
        buf_free(&again);
    }
}

TEST_MAIN()
