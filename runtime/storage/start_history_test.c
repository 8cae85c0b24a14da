/* Tests that a store on an older copy of its directory is recognized by its start history. */
#include "storage/start_history.h"

#include <string.h>

#include "base/prng.h"
#include "base/test.h"

/* A model of a store: its start history, and the number of its last synced log batch. */
struct store {
    struct storage_starts starts;
    uint64_t synced;
};

static void start(struct store *s, struct prng *p)
{
    storage_starts_add(&s->starts, prng_u64(p) | 1, s->synced); /* an id is not 0 */
}

static struct storage_last_report report_of(const struct store *s)
{
    return (struct storage_last_report){ s->starts.count, s->starts.last[0].id, s->synced };
}

static err_t check(const struct store *s, struct storage_last_report seen)
{
    struct err e = { 0 };
    err_t rc = storage_starts_check(/* store */ 7, &s->starts, &seen, &e);
    CHECK(rc == ERR_OK || (rc == ERR_DATA_LOSS && e.msg[0] != '\0'));
    return rc;
}

/* Other stores accept a store that still has its own directory, however old their last report from it is. */
TEST(starts_a_store_with_its_own_history_is_accepted)
{
    struct prng p;
    prng_seed(&p, 1);
    for (int round = 0; round < 200; round++) {
        struct store s = { 0 };
        struct storage_last_report seen = { 0 };
        for (int i = 0; i < 60; i++) {
            if (i == 0 || prng_chance(&p, 1, 3))
                start(&s, &p);
            s.synced += prng_below(&p, 3);
            CHECK_EQ(check(&s, seen), ERR_OK);
            if (prng_chance(&p, 1, 8))
                seen = report_of(&s);
        }
    }
}

/* The directory is restored from a copy of a random earlier moment. Then the store starts and writes several times.
 * Other stores must refuse it. */
TEST(starts_d24_an_older_copy_is_refused)
{
    struct prng p;
    unsigned refused = 0, accepted = 0;
    prng_seed(&p, 2);
    for (int round = 0; round < 2000; round++) {
        struct store s = { 0 }, copy;
        start(&s, &p);
        for (uint64_t i = prng_below(&p, 10); i > 0; i--) {
            s.synced += prng_below(&p, 5);
            if (prng_chance(&p, 1, 3))
                start(&s, &p);
        }
        /* after the copy was made, the store writes more, and may start again; others see that */
        copy = s;
        s.synced += 1 + prng_below(&p, 5);
        for (uint64_t i = prng_below(&p, 3); i > 0; i--)
            start(&s, &p);
        struct storage_last_report seen = report_of(&s);
        /* then the copy is used in its place */
        uint64_t starts = 1 + prng_below(&p, 12);
        for (uint64_t i = 0; i < starts; i++) {
            start(&copy, &p);
            copy.synced += prng_below(&p, 4);
        }
        /* The copy must be refused, with one exception: after so many starts that the one in `seen` has dropped out of
         * the history, the check can only compare log batch numbers, and may accept the copy. */
        if (copy.starts.count - seen.starts < STORAGE_STARTS || copy.starts.count < seen.starts) {
            CHECK_EQ(check(&copy, seen), ERR_DATA_LOSS);
            refused++;
        } else {
            accepted += check(&copy, seen) == ERR_OK;
        }
    }
    CHECK(refused > 1000 && accepted < 500);
}

TEST(starts_a_refusal_has_the_reason)
{
    /* a start is { id, began }; a report is { starts, start_id, synced } */
    struct storage_starts starts = { .count = 3, .last = { { 30, 120 }, { 20, 97 }, { 10, 40 } } };
    static const struct {
        struct storage_last_report seen;
        const char *why; /* NULL: the store is accepted */
    } rows[] = {
        { { 0, 0, 0 }, NULL },
        { { 3, 30, 150 }, NULL },
        { { 3, 31, 0 }, "start 3 with a different id" },
        { { 4, 40, 0 }, "started 3 times, but other stores have seen 4 starts" },
        { { 2, 20, 120 }, NULL },
        { { 2, 20, 121 }, "went on from batch 120, but had already written batch 121" },
        { { 1, 10, 98 }, "went on from batch 97" },
    };
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        struct err e = { 0 };
        err_t rc = storage_starts_check(7, &starts, &rows[i].seen, &e);
        CHECK_EQ(rc, rows[i].why == NULL ? ERR_OK : ERR_DATA_LOSS);
        if (rows[i].why != NULL)
            CHECK_CONTAINS(e.msg, rows[i].why);
    }
}

TEST(starts_decode_returns_what_was_encoded)
{
    struct prng p;
    struct store s = { 0 };
    prng_seed(&p, 3);
    for (int i = 0; i < 12; i++) {
        uint8_t bytes[STORAGE_STARTS_MAX];
        size_t len = storage_starts_encode(&s.starts, bytes);
        struct storage_starts back;
        CHECK_EQ(storage_starts_decode(bytes_from(bytes, len), &back), ERR_OK);
        CHECK(memcmp(&back, &s.starts, sizeof back) == 0);
        for (size_t n = 1; n < len; n++) {
            back.count = 77;
            CHECK_EQ(storage_starts_decode(bytes_from(bytes, n), &back), ERR_CORRUPTION);
            CHECK_EQ(back.count, 77);
        }
        start(&s, &p);
        s.synced += 10;
    }
    CHECK_EQ(storage_starts_decode((struct bytes){ 0 }, &s.starts), ERR_OK);
    CHECK_EQ(s.starts.count, 0);
}

TEST_MAIN()
