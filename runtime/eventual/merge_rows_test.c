#include "eventual/merge_rows.h"

#include <stdlib.h>

#include "base/prng.h"
#include "base/test.h"

/* The merge function of these tests. A value is a set of characters, in ascending order. Fails if the result has a
 * '!'. `user` points to the number of calls. */
static err_t merge_sets(void *user, struct bytes a, struct bytes b, struct buf *ret, struct err *e)
{
    bool is_there[256] = { false };
    unsigned *calls = user;
    ++*calls;
    for (size_t i = 0; i < a.len; i++)
        is_there[a.data[i]] = true;
    for (size_t i = 0; i < b.len; i++)
        is_there[b.data[i]] = true;
    if (is_there['!'])
        return err_set(e, ERR_SCRIPT, "it refuses a !");
    for (unsigned c = 0; c < 256; c++)
        if (is_there[c] && buf_append(ret, bytes_from(&(uint8_t){ (uint8_t)c }, 1)) != ERR_OK)
            abort();
    return ERR_OK;
}

static unsigned calls;
static const struct eventual_merge sets = { merge_sets, &calls };

static struct eventual_row put(uint64_t stamp, const char *value)
{
    return (
        struct eventual_row){ .stamp = stamp, .node = 1, .value = BYTES(value), .merges = true };
}

static struct eventual_row delete (uint64_t stamp)
{
    return (struct eventual_row){ .stamp = stamp,
                                  .node = 2,
                                  .deleted = true,
                                  .value = BYTES(""),
                                  .merges = true,
                                  .deleted_at = stamp };
}

/* Joins two rows in both orders, and returns the joined row. Checks that both results are encoded to the same bytes,
 * and have this `stamp`, `deleted_at` and `value`. `value` NULL: the result must be a delete. */
static struct eventual_row check_join(struct eventual_row a, struct eventual_row b, uint64_t stamp,
                                      uint64_t deleted_at, const char *value)
{
    static struct buf bytes[2];
    struct eventual_row ret = { 0 };
    for (unsigned i = 0; i < 2; i++) {
        struct buf merged = { 0 };
        struct err e = { 0 };
        struct eventual_row joined;
        CHECK_OK(
            eventual_merge_rows(i == 0 ? &a : &b, i == 0 ? &b : &a, &sets, &merged, &joined, &e),
            e);
        buf_free(&bytes[i]);
        CHECK_EQ(eventual_row_encode(&bytes[i], &joined), ERR_OK);
        CHECK_EQ(bytes[i].len, eventual_row_size(&joined));
        buf_free(&merged);
        CHECK(eventual_row_decode(buf_bytes(&bytes[i]), &ret));
        CHECK(ret.merges && ret.stamp == stamp && ret.deleted_at == deleted_at);
        CHECK_EQ(ret.deleted, value == NULL);
        CHECK_BYTES(ret.value, BYTES(value != NULL ? value : ""));
    }
    CHECK_BYTES(buf_bytes(&bytes[0]), buf_bytes(&bytes[1]));
    /* The returned row is a view of `kept`, and the test may join it with other rows later. So `results` keeps the
     * buffers of the last 64 calls. */
    struct buf kept = buf_take(&bytes[1]);
    static struct buf results[64];
    static unsigned next;
    buf_free(&results[next % 64]);
    results[next % 64] = kept;
    CHECK(eventual_row_decode(buf_bytes(&results[next++ % 64]), &ret));
    return ret;
}

TEST(eventual_join_merges_values)
{
    struct eventual_row all =
        check_join(put(5, "a"), put(9, "b"), /* stamp */ 9, /* deleted_at */ 0, "ab");
    check_join(all, put(5, "a"), 9, 0, "ab");
    check_join(all, put(7, "c"), 9, 0, "abc");
    calls = 0;
    check_join(all, all, 9, 0, "ab");
    CHECK_EQ(calls, 0); /* equal rows are joined without the merge function */
}

TEST(eventual_join_deletes_what_is_older)
{
    check_join(put(5, "a"), delete (7), /* stamp */ 7, /* deleted_at */ 7, /* value */ NULL);
    check_join(delete (5), delete (7), 7, 7, NULL);
    check_join(delete (7), put(7, "a"), 7, 7, NULL);
    struct eventual_row later = check_join(delete (7), put(9, "b"), 9, 7, "b");
    check_join(later, put(5, "a"), 9, 7, "b"); /* a put from before the delete arrives late */
    check_join(later, delete (8), 9, 8, "b");
    check_join(later, delete (10), 10, 10, NULL);
}

/* A delete arrives when puts from before and after it are already merged. The older puts must be taken out of the
 * value. */
TEST(eventual_join_takes_out_what_a_late_delete_removes)
{
    struct eventual_row all = check_join(put(5, "a"), put(9, "b"), 9, 0, "ab");
    all = check_join(all, put(11, "c"), 11, 0, "abc");
    check_join(all, delete (7), /* stamp */ 11, /* deleted_at */ 7, "bc");
    check_join(all, delete (9), 11, 9, "c");
    check_join(check_join(all, delete (7), 11, 7, "bc"), put(6, "d"), 11, 7, "bc");
    check_join(all, delete (11), 11, 11, NULL);
}

/* `recent` has only the newest puts of a row. The older ones are only in the merged value. If one of these is newer
 * than a late delete, the merged value must stay as it is: a merge of `recent` would lose this put. */
TEST(eventual_join_keeps_a_merged_value_if_later_puts_are_not_known)
{
    struct eventual_row all = put(1, "a");
    char item[2] = "a", set[27] = "a";
    /* puts the letters a to z, with the stamps 1 to 26 */
    for (unsigned i = 1; i < 26; i++) {
        item[0] = (char)('a' + i);
        set[i] = item[0];
        all = check_join(all, put(i + 1, item), i + 1, 0, set);
    }
    CHECK(all.merged_to > 10 && all.merged_to < 20); /* between the two deletes below */
    check_join(all, delete (5), 26, 5, set);
    check_join(all, delete (23), 26, 23, "xyz");
}

/* ---- Orders ------------------------------------------------------------------------------- */

enum { WRITES = 7, RUNS = 300 };

/* Joins the writes with the indexes order[from] to order[end - 1]: divides them at a random place, joins each part, and
 * then the two results. Sometimes one write is in both parts. `ret` gets the encoded row. */
static void join_all(struct prng *prng, const struct eventual_row *writes, const unsigned *order,
                     unsigned from, unsigned end, struct buf *ret)
{
    struct buf left = { 0 }, right = { 0 }, merged = { 0 };
    struct eventual_row a, b, joined;
    struct err e = { 0 };
    buf_clear(ret);
    if (end - from == 1) {
        CHECK_EQ(eventual_row_encode(ret, &writes[order[from]]), ERR_OK);
        return;
    }
    unsigned middle = (unsigned)prng_range(prng, from + 1, end - 1);
    unsigned right_from = middle > from + 1 && prng_chance(prng, 1, 3) ? middle - 1 : middle;
    join_all(prng, writes, order, from, middle, &left);
    join_all(prng, writes, order, right_from, end, &right);
    CHECK(eventual_row_decode(buf_bytes(&left), &a) && eventual_row_decode(buf_bytes(&right), &b));
    CHECK_OK(eventual_merge_rows(&a, &b, &sets, &merged, &joined, &e), e);
    CHECK_EQ(eventual_row_encode(ret, &joined), ERR_OK);
    buf_free(&left);
    buf_free(&right);
    buf_free(&merged);
}

TEST(eventual_join_does_not_depend_on_the_order)
{
    static const char *const items[] = { "a", "b", "c", "ab", "", "d" };
    struct prng prng;
    prng_seed(&prng, 1);
    for (unsigned run = 0; run < RUNS; run++) {
        struct eventual_row writes[WRITES];
        unsigned order[WRITES];
        struct buf first = { 0 }, next = { 0 };
        for (unsigned i = 0; i < WRITES; i++) {
            uint64_t stamp = prng_range(&prng, 1, 12);
            writes[i] =
                prng_chance(&prng, 1, 4) ? delete (stamp) : put(stamp, items[prng_below(&prng, 6)]);
            writes[i].node = i; /* writes with equal stamps are from different nodes */
            order[i] = i;
        }
        join_all(&prng, writes, order, 0, WRITES, &first);
        for (unsigned i = 0; i < 10; i++) {
            unsigned a = (unsigned)prng_below(&prng, WRITES),
                     b = (unsigned)prng_below(&prng, WRITES);
            unsigned swapped = order[a];
            order[a] = order[b];
            order[b] = swapped;
            join_all(&prng, writes, order, 0, WRITES, &next);
            CHECK_BYTES(buf_bytes(&next), buf_bytes(&first));
        }
        buf_free(&first);
        buf_free(&next);
    }
}

TEST(eventual_join_returns_errors_of_the_function)
{
    struct eventual_row a = put(1, "!"), b = put(2, "b"), row = put(3, "unchanged");
    struct buf merged = { 0 };
    struct err e = { 0 };
    CHECK_EQ(eventual_merge_rows(&a, &b, &sets, &merged, &row, &e), ERR_SCRIPT);
    CHECK_EQ(row.stamp, 3);
    buf_free(&merged);
}

TEST_MAIN()
