/* The checks of sim_check/writes.h must report results that are certainly wrong, and accept all that may be correct. */
#include "sim_check/writes.h"

#include "base/test.h"

enum { A, B };       /* keys */
enum { ABSENT = 0 }; /* as the number of the write that a read has seen */
enum { NO_BATCH = 0 };

static uint64_t begin_put(struct writes *w, unsigned client, unsigned key, uint64_t batch)
{
    return writes_begin(w, (struct writes_key){ .client = client, .key = key }, /* deletes */ false,
                        batch);
}

static uint64_t begin_delete(struct writes *w, unsigned client, unsigned key)
{
    return writes_begin(w, (struct writes_key){ .client = client, .key = key }, /* deletes */ true,
                        NO_BATCH);
}

/* Records a put of client 0 that has ended with this stamp. */
static uint64_t put(struct writes *w, unsigned key, uint64_t stamp)
{
    char why[200];
    uint64_t n = begin_put(w, 0, key, NO_BATCH);
    CHECK(writes_end(w, n, WRITES_DONE, stamp, why));
    return n;
}

/* Returns true if a read of key A at `stamp` that begins now may return the value of write `number`; 0: no value. */
static bool stale_read_ok(const struct writes *w, uint64_t stamp, uint64_t number)
{
    char why[200];
    return writes_check_stale_read(w, (struct writes_key){ .key = A }, stamp, writes_now(w), number,
                                   why);
}

TEST(writes_stale_read_may_be_newer_than_its_stamp_but_not_older)
{
    struct writes *w = writes_new();
    CHECK(stale_read_ok(w, 100, ABSENT)); /* nothing was written yet */
    uint64_t first = put(w, A, /* stamp */ 10), second = put(w, A, /* stamp */ 20);
    CHECK(stale_read_ok(w, 9, ABSENT) && stale_read_ok(w, 9, first) && stale_read_ok(w, 9, second));
    CHECK(!stale_read_ok(w, 10, ABSENT));
    CHECK(stale_read_ok(w, 19, first) && stale_read_ok(w, 19, second));
    CHECK(!stale_read_ok(w, 20, first) && stale_read_ok(w, 20, second));
    CHECK(stale_read_ok(w, 20, put(w, A, /* stamp */ 30)));
    /* A delete explains why the key is absent, even while the result of the delete is unknown. */
    CHECK(!stale_read_ok(w, 30, ABSENT));
    uint64_t pending_delete = begin_delete(w, 1, A);
    CHECK(stale_read_ok(w, 30, ABSENT));
    char why[200];
    CHECK(writes_end(w, pending_delete, WRITES_NOT_DONE, 0, why));
    CHECK(!stale_read_ok(w, 30, ABSENT));
    CHECK(writes_end(w, begin_delete(w, 0, A), WRITES_DONE, 40, why));
    CHECK(stale_read_ok(w, 30, ABSENT) && stale_read_ok(w, 50, ABSENT) &&
          !stale_read_ok(w, 50, second));
    uint64_t refused = begin_put(w, 1, A, NO_BATCH);
    CHECK(stale_read_ok(w, 50, refused)); /* no result yet: a read may show it */
    CHECK(writes_end(w, refused, WRITES_NOT_DONE, 0, why));
    CHECK(!stale_read_ok(w, 50, refused));
    /* not even a read at a stamp below all writes of the key may show the refused write */
    CHECK(!stale_read_ok(w, 9, refused));
    writes_free(w);
}

TEST(writes_in_progress_during_a_stale_read_may_be_missing)
{
    struct writes *w = writes_new();
    char why[200];
    uint64_t first = put(w, A, /* stamp */ 10), called = writes_now(w);
    put(w, A, /* stamp */ 20);
    /* a read that began before the second put may miss that put; a read that begins now may not */
    CHECK(writes_check_stale_read(w, (struct writes_key){ .key = A }, 30, called, first, why));
    CHECK(!stale_read_ok(w, 30, first));
    writes_free(w);
}

TEST(writes_that_were_retried_have_no_exact_stamp)
{
    struct writes *w = writes_new();
    char why[200];
    uint64_t first = begin_put(w, 0, A, NO_BATCH);
    uint64_t second = begin_put(w, 1, A, NO_BATCH);
    CHECK(writes_end(w, second, WRITES_DONE, 20, why));
    /* `first` was retried: an earlier attempt may have taken effect before `second` */
    CHECK(writes_end(w, first, WRITES_UNDETERMINED, 30, why));
    CHECK(stale_read_ok(w, 40, second) && stale_read_ok(w, 40, first));
    writes_free(w);
}

TEST(stamps_of_writes_grow_for_each_client_and_key)
{
    struct writes *w = writes_new();
    char why[200];
    put(w, A, /* stamp */ 10);
    uint64_t same_client = begin_put(w, /* client */ 0, B, NO_BATCH);
    uint64_t same_key = begin_put(w, /* client */ 1, A, NO_BATCH);
    uint64_t unrelated = begin_put(w, /* client */ 1, B, NO_BATCH);
    CHECK(writes_end(w, unrelated, WRITES_DONE, 5, why));
    CHECK(!writes_end(w, same_client, WRITES_DONE, 10, why));
    CHECK(strstr(why, "of that client") != NULL);
    CHECK(!writes_end(w, same_key, WRITES_DONE, 9, why));
    CHECK(strstr(why, "of that key") != NULL);
    writes_free(w);
}

TEST(writes_of_a_batch_are_visible_together)
{
    struct writes *w = writes_new();
    char why[200];
    uint64_t before = put(w, B, /* stamp */ 10);
    uint64_t concurrent = begin_put(w, /* client */ 1, B, NO_BATCH);
    uint64_t a = begin_put(w, /* client */ 0, A, /* batch */ 7);
    uint64_t b = begin_put(w, /* client */ 0, B, /* batch */ 7);
    /* `b` has no result yet. If it is refused, `before` is still the value of key B when `a` is written. */
    CHECK(writes_check_page(w, a, before, why));
    CHECK(writes_end(w, a, WRITES_DONE, 20, why) && writes_end(w, b, WRITES_DONE, 20, why));
    CHECK(writes_end(w, concurrent, WRITES_DONE, 20, why));
    uint64_t after = put(w, B, /* stamp */ 30);
    CHECK(writes_check_page(w, a, b, why) && writes_check_page(w, a, after, why));
    CHECK(writes_check_page(w, a, concurrent, why)); /* it may have taken effect after the batch */
    CHECK(!writes_check_page(w, a, before, why));
    CHECK(writes_check_page(w, before, a, why));
    writes_free(w);
}

TEST_MAIN()
