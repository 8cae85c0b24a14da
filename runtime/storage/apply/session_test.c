/* The deduplication record of one client: its runs, its floor, its encoding, and merges of two records. */
#include "session.h"

#include "base/prng.h"
#include "base/test.h"

static struct session_run run_of_one(uint64_t seq, uint8_t code, uint64_t version)
{
    return (struct session_run){ .seq = seq, .count = 1, .code = code, .version = version };
}

static void add_result(struct session *s, uint64_t seq, uint8_t code, uint64_t version)
{
    struct session_run a = run_of_one(seq, code, version);
    CHECK_EQ(session_add(s, &a), ERR_OK);
}

TEST(session_consecutive_equal_results_form_one_run)
{
    struct session s = { .client = 7 };
    for (uint64_t seq = 10; seq < 5000; seq++)
        add_result(&s, seq, 0, 0);
    CHECK_EQ(s.count, 1);
    /* three more runs: another version, another code, and the same result after a gap */
    add_result(&s, 5000, 0, 3);
    add_result(&s, 5001, 18, 3);
    add_result(&s, 5003, 18, 3);
    CHECK_EQ(s.count, 4);
    CHECK(session_find(&s, 9) == NULL && session_find(&s, 5002) == NULL);
    CHECK_EQ(session_find(&s, 4999)->version, 0);
    CHECK_EQ(session_find(&s, 5001)->code, 18);
    CHECK_EQ(session_newest(&s), 5003);
    session_forget(&s, 5001);
    CHECK(session_find(&s, 5000) == NULL && session_find(&s, 5001) != NULL);
    CHECK_EQ(s.floor, 5000);
    session_free(&s);
}

TEST(session_too_many_runs_raise_the_floor)
{
    struct session s = { 0 };
    for (uint64_t i = 1; i <= SESSION_RUNS_MAX + 3; i++)
        /* only even numbers, so that each write is a run of its own */
        add_result(&s, 2 * i, 0, 1);
    CHECK_EQ(s.count, SESSION_RUNS_MAX);
    CHECK_EQ(s.floor, 6);    /* the runs of the writes 2, 4 and 6 were deleted */
    add_result(&s, 7, 0, 1); /* arrives late: its run is the oldest, and is deleted at once */
    CHECK_EQ(s.floor, 7);
    CHECK(session_find(&s, 7) == NULL && session_find(&s, 8) != NULL);
    session_free(&s);
}

TEST(session_truncated_bytes_are_refused_or_give_fewer_runs)
{
    struct session s = { .client = 1, .floor = 1ull << 60 }, back;
    struct buf bytes = { 0 };
    add_result(&s, (1ull << 60) + 5, 0, UINT64_MAX);
    add_result(&s, (1ull << 60) + 9, 18, 4);
    add_result(&s, UINT64_MAX, 18, 4);
    s.runs[1].absent = true;
    CHECK_EQ(session_encode(&s, &bytes), ERR_OK);
    for (size_t n = 0; n <= bytes.len; n++) {
        back = (struct session){ .client = 1 };
        err_t rc = session_decode(bytes_from(bytes.data, n), &back);
        CHECK(rc == ERR_CORRUPTION || back.count < 3 || n == bytes.len);
        if (n == bytes.len)
            CHECK(rc == ERR_OK && back.count == 3 && back.floor == s.floor && back.runs[1].absent &&
                  !back.runs[2].absent && back.runs[0].version == UINT64_MAX);
        session_free(&back);
    }
    back = (struct session){ 0 };
    /* appends a fourth run, which must be refused: the third one already ends at UINT64_MAX */
    CHECK_EQ(buf_append(&bytes, BYTES("\1\1\1\1")), ERR_OK);
    CHECK_EQ(session_decode(buf_bytes(&bytes), &back), ERR_CORRUPTION);
    buf_free(&bytes);
    session_free(&s);
}

enum { NUMBERS = 400 };

/* Merges two copies of a record that have changed separately since a split. Each write was made
 * before the split, or went to only one of the two copies. */
TEST(session_merge_combines_copies_that_have_diverged)
{
    struct prng prng;
    prng_seed(&prng, 11);
    for (int round = 0; round < 300; round++) {
        struct session side[2] = { 0 };
        /* version 0: there was no write with this number */
        uint64_t version[NUMBERS] = { 0 }, split_seq = prng_range(&prng, 1, NUMBERS / 2);
        for (uint64_t seq = 1; seq < NUMBERS; seq++) {
            if (prng_chance(&prng, 1, 3))
                continue;
            version[seq] = prng_range(&prng, 1, 2);
            unsigned to = (unsigned)prng_below(&prng, 2);
            add_result(&side[to], seq, 0, version[seq]);
            if (seq < split_seq)
                add_result(&side[1 - to], seq, 0, version[seq]);
        }
        session_forget(&side[0], prng_below(&prng, split_seq));
        uint64_t floor = side[0].floor > side[1].floor ? side[0].floor : side[1].floor;
        CHECK_EQ(session_merge(&side[0], &side[1]), ERR_OK);
        CHECK_EQ(side[0].floor, floor);
        /* the merged record has all results of the second copy, and all results above the floor */
        for (uint64_t seq = 1; seq < NUMBERS; seq++) {
            const struct session_run *a = session_find(&side[0], seq);
            CHECK(a != NULL ? a->version == version[seq] : version[seq] == 0 || seq <= floor);
            CHECK(a != NULL || version[seq] == 0 || session_find(&side[1], seq) == NULL);
        }
        session_free(&side[0]);
        session_free(&side[1]);
    }
}

TEST_MAIN()
