#include "eventual/row.h"

#include "base/test.h"

static struct eventual_row put(uint64_t stamp, uint64_t node, const char *value)
{
    return (struct eventual_row){ .stamp = stamp, .node = node, .value = BYTES(value) };
}

static struct eventual_row delete (uint64_t stamp, uint64_t node)
{
    return (
        struct eventual_row){ .stamp = stamp, .node = node, .deleted = true, .value = BYTES("") };
}

TEST(eventual_row_is_read_as_it_was_written)
{
    struct eventual_row rows[] = { put(1, 2, "value"), put(UINT64_MAX, 0, ""), delete (7, 3) };
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        struct buf bytes = { 0 };
        struct eventual_row back, from_version;
        CHECK_EQ(eventual_row_encode(&bytes, &rows[i]), ERR_OK);
        CHECK(eventual_row_decode(buf_bytes(&bytes), &back));
        CHECK(back.stamp == rows[i].stamp && back.node == rows[i].node);
        CHECK(back.deleted == rows[i].deleted && bytes_equal(back.value, rows[i].value));
        CHECK_EQ(eventual_row_compare(&back, &rows[i]), 0);
        CHECK(eventual_row_decode_version(
            rows[i].stamp, eventual_row_after_stamp(buf_bytes(&bytes)), &from_version));
        CHECK_EQ(eventual_row_compare(&from_version, &rows[i]), 0);
        buf_free(&bytes);
    }
}

TEST(eventual_row_refuses_other_bytes)
{
    struct eventual_row row = put(1, 2, ""), back = put(9, 9, "unchanged");
    struct buf bytes = { 0 };
    CHECK_EQ(eventual_row_encode(&bytes, &row), ERR_OK);
    for (size_t len = 0; len < EVENTUAL_ROW_HEAD; len++)
        CHECK(!eventual_row_decode(bytes_from(bytes.data, len), &back));
    /* the last byte of the head is the kind of the row */
    bytes.data[EVENTUAL_ROW_HEAD - 1] = 2; /* MERGED_PUT, whose fields are missing */
    CHECK(!eventual_row_decode(buf_bytes(&bytes), &back));
    bytes.data[EVENTUAL_ROW_HEAD - 1] = 1; /* a delete with a value */
    CHECK_EQ(buf_append(&bytes, BYTES("x")), ERR_OK);
    CHECK(!eventual_row_decode(buf_bytes(&bytes), &back));
    bytes.data[EVENTUAL_ROW_HEAD - 1] = 0; /* a put again, but without a stamp */
    memset(bytes.data, 0, 8);
    CHECK(!eventual_row_decode(buf_bytes(&bytes), &back));
    CHECK_EQ(back.stamp, 9);
    buf_free(&bytes);
}

/* The order is total. If the stamps are equal, the store ids decide; if these are equal too, the contents. */
TEST(eventual_row_order_is_total)
{
    struct eventual_row rows[] = { put(1, 9, "z"), put(2, 1, "z"), delete (2, 2), put(2, 3, "a"),
                                   put(2, 3, "b"), delete (2, 3),  put(3, 0, "") };
    enum { COUNT = sizeof rows / sizeof *rows };
    unsigned wins[COUNT] = { 0 }, win_counts_seen = 0;
    for (unsigned i = 0; i < COUNT; i++)
        for (unsigned j = 0; j < COUNT; j++) {
            int forth = eventual_row_compare(&rows[i], &rows[j]);
            int back = eventual_row_compare(&rows[j], &rows[i]);
            CHECK(i == j ? forth == 0 && back == 0 : (forth < 0) == (back > 0) && forth != 0);
            wins[i] += forth > 0;
        }
    for (unsigned i = 0; i < COUNT; i++)
        win_counts_seen |= 1u << wins[i];
    /* in a total order, each number of wins from 0 to COUNT - 1 occurs exactly once */
    CHECK_EQ(win_counts_seen, (1u << COUNT) - 1);
    CHECK(wins[0] == 0 && wins[1] == 1 && wins[2] == 2 && wins[COUNT - 1] == COUNT - 1);
}

TEST_MAIN()
