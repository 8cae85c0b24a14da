/* A follower's batch with the hints of a leader's (hints.h). Each replica has one stored row, for all keys. */
#include "txn/batch.h"

#include "base/must.h"
#include "base/test.h"

enum { NS = 1, NAME = 7, STAMP = 1000, VERSION = 5000 };

struct replica {
    struct txn_batch *batch;
    struct buf row, written;
    unsigned reads;
};

static err_t read_row(void *self, struct txn_stored *row, struct err *e)
{
    struct replica *r = self;
    (void)e;
    r->reads++;
    row->version = r->row.len > 0 ? VERSION : 0;
    row->bytes = buf_bytes(&r->row);
    return ERR_OK;
}

static err_t write_row(void *self, const struct txn_stored *row, struct err *e)
{
    struct replica *r = self;
    (void)e;
    return buf_append(&r->written, row->bytes);
}

static err_t keep_row(void *self, const struct txn_stored *row, const struct txn_row *next,
                      struct err *e)
{
    (void)next;
    return write_row(self, row, e);
}

static void open_replica(struct replica *r, const struct txn_row *row)
{
    struct txn_rows rows = { read_row, write_row, keep_row, .self = r };
    *r = (struct replica){ .batch = txn_batch_new(rows, 0, SIZE_MAX) };
    if (row != NULL)
        txn_row_encode(row, &r->row);
}

static void close_replica(struct replica *r)
{
    txn_batch_free(r->batch);
    buf_free(&r->row);
    buf_free(&r->written);
}

static const struct txn_row forty = { .live = true,
                                      .changed = 1,
                                      .value = { (const uint8_t *)"40", 2 } };

struct outcome {
    struct txn_result result;
    struct txn_hint_counts counts;
    struct txn_growth growth;
};

/* Applies an entry with one op. */
static struct outcome apply_step(struct replica *r, struct txn_hints hints, struct txn_step step,
                                 struct txn_op op)
{
    struct buf ops = { 0 };
    txn_put_op(&ops, &op);
    step.retention_s = 1;
    step.ops = buf_bytes(&ops);
    txn_batch_begin_hints(r->batch, hints);
    struct outcome o = { .result = txn_batch_apply(r->batch, NS, &step, STAMP) };
    o.counts = txn_batch_end_hints(r->batch);
    o.growth = txn_batch_take_growth(r->batch);
    buf_free(&ops);
    return o;
}

static struct outcome apply(struct replica *r, struct txn_hints hints, struct txn_op op)
{
    return apply_step(r, hints, (struct txn_step){ .kind = TXN_COMMIT }, op);
}

static struct txn_op put(const char *key)
{
    return (struct txn_op){ .key = BYTES(key), .write = TXN_WRITE_PUT };
}

static struct outcome lead(const struct txn_row *row, struct txn_op op, struct buf *hints)
{
    struct replica leader;
    open_replica(&leader, row);
    struct outcome o =
        apply(&leader, (struct txn_hints){ NAME, .out = hints, .out_max = SIZE_MAX }, op);
    close_replica(&leader);
    return o;
}

static struct txn_hints taking(const struct buf *hints)
{
    return (struct txn_hints){ NAME, .in = buf_bytes(hints) };
}

TEST(a_put_with_a_hint_reads_nothing_and_has_the_result_and_growth_of_the_leader)
{
    const struct txn_row expiring = { .live = true, .changed = 1, .expires = 2 * STAMP },
                         tombstone = { .changed = 1 };
    const struct txn_row *rows[] = { NULL, &forty, &expiring, &tombstone };
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        struct buf hints = { 0 };
        struct replica f;
        struct outcome led = lead(rows[i], put("k"), &hints);
        open_replica(&f, rows[i]);
        struct outcome followed = apply(&f, taking(&hints), put("k"));
        CHECK(f.reads == 0 && followed.counts.used == 1);
        CHECK_EQ(followed.result.number, rows[i] != NULL ? VERSION + 1 : STAMP);
        CHECK(memcmp(&followed.growth, &led.growth, sizeof led.growth) == 0);
        close_replica(&f);
        buf_free(&hints);
    }
}

TEST(a_step_that_needs_the_value_reads_it)
{
    const struct txn_op add = { .key = BYTES("k"), .write = TXN_WRITE_ADD, .delta = 2 };
    struct buf hints = { 0 };
    struct replica f;
    lead(&forty, add, &hints);
    open_replica(&f, &forty);
    struct outcome followed = apply(&f, taking(&hints), add);
    CHECK(followed.counts.used == 1 && followed.result.number == 42 && f.reads == 1);
    close_replica(&f);
    buf_free(&hints);
}

/* Returns true if a follower without the row ignores these hints. */
static bool is_ignored(struct txn_hints hints, const char *key)
{
    struct replica f;
    open_replica(&f, NULL);
    struct outcome o = apply(&f, hints, put(key));
    close_replica(&f);
    return f.reads == 1 && o.counts.used == 0 && o.result.number == STAMP;
}

TEST(a_hint_is_refused_for_another_entry_or_key_and_if_it_is_cut_or_has_a_wrong_bit)
{
    struct buf hints = { 0 };
    lead(&forty, put("k"), &hints);
    CHECK(!is_ignored(taking(&hints), "k"));
    CHECK(is_ignored(taking(&hints), "l"));
    CHECK(is_ignored((struct txn_hints){ NAME + 1, .in = buf_bytes(&hints) }, "k"));
    for (size_t len = 0; len < hints.len; len++)
        CHECK(is_ignored((struct txn_hints){ NAME, .in = bytes_from(hints.data, len) }, "k"));
    for (size_t bit = 0; bit < 8 * hints.len; bit++) {
        hints.data[bit / 8] ^= (uint8_t)(1u << bit % 8);
        CHECK(is_ignored(taking(&hints), "k"));
        hints.data[bit / 8] ^= (uint8_t)(1u << bit % 8);
    }
    uint32_t name = txn_hints_name(1, 1, 1);
    CHECK(name != txn_hints_name(2, 1, 1) && name != txn_hints_name(1, 2, 1) &&
          name != txn_hints_name(1, 1, 2));
    buf_free(&hints);
}

TEST(all_followers_check_the_same_one_of_64_hints_and_then_the_own_row_counts)
{
    struct replica leader, f, busier;
    unsigned checked = 0;
    open_replica(&leader, &forty);
    open_replica(&f, NULL);
    open_replica(&busier, NULL);
    for (uint64_t index = 1; index <= 6400; index++) {
        struct buf hints = { 0 };
        uint32_t name = txn_hints_name(1, 1, index);
        apply(&leader, (struct txn_hints){ name, .out = &hints, .out_max = SIZE_MAX }, put("k"));
        struct txn_hints taken = { name, .in = buf_bytes(&hints) };
        struct outcome o = apply(&f, taken, put("k"));
        CHECK_EQ(o.result.number, o.counts.wrong > 0 ? STAMP : VERSION + 1);
        checked += o.counts.wrong;
        for (int i = 0; i < 2; i++) {
            CHECK_EQ(apply(&busier, taken, put("k")).counts.wrong, o.counts.wrong);
            txn_batch_reset(busier.batch);
        }
        txn_batch_reset(leader.batch);
        txn_batch_reset(f.batch);
        buf_free(&hints);
    }
    CHECK(checked > 70 && checked < 130);
    close_replica(&leader);
    close_replica(&f);
    close_replica(&busier);
}

/* Applies the op on two followers that have `stored` in place of the leader's row. Only one gets a hint, with the op's
 * own entry or with one before it that writes nothing. */
static void check_hint_is_replaced(struct bytes stored, struct txn_step step, struct txn_op op,
                                   bool comes_earlier)
{
    struct buf hints = { 0 };
    struct replica with, without;
    lead(&forty, put("k"), &hints);
    open_replica(&with, NULL);
    open_replica(&without, NULL);
    must_append(&with.row, stored);
    must_append(&without.row, stored);
    if (comes_earlier)
        CHECK_EQ(apply(&with, taking(&hints), (struct txn_op){ .key = op.key }).counts.used, 1);
    const struct txn_hints none = { 0 };
    struct outcome a = apply_step(&with, comes_earlier ? none : taking(&hints), step, op),
                   b = apply_step(&without, none, step, op);
    CHECK(a.counts.wrong == 1 && a.result.rc == b.result.rc && a.result.number == b.result.number);
    CHECK(memcmp(&a.growth, &b.growth, sizeof a.growth) == 0);
    must(txn_batch_flush(with.batch, NULL));
    must(txn_batch_flush(without.batch, NULL));
    CHECK(bytes_equal(buf_bytes(&with.written), buf_bytes(&without.written)));
    close_replica(&with);
    close_replica(&without);
    buf_free(&hints);
}

TEST(a_step_that_needs_the_value_of_a_missing_stale_or_malformed_row_acts_as_without_a_hint)
{
    const struct txn_step commit = { .kind = TXN_COMMIT };
    const struct bytes k = BYTES("k");
    const struct {
        struct txn_step step;
        struct txn_op op;
    } cases[] = {
        { { .kind = TXN_LOCK, .lock = { 1, 2 * STAMP, .primary = k } }, put("k") },
        { { .kind = TXN_COMMIT, .keeps_history = true }, put("k") },
        { commit, { .key = k, .write = TXN_WRITE_TOUCH, .ttl_ms = 5 } },
        { commit, { .key = k, .write = TXN_WRITE_EXPIRE, .ttl_ms = 5 } },
        { commit, { .key = k, .write = TXN_WRITE_ADD, .delta = 2 } },
        { commit, { .key = k, .check = TXN_CHECK_VALUE, .expected = BYTES("40") } },
        { commit, { .key = k, .write = TXN_WRITE_DELETE, .sets_timer = true } },
    };
    struct buf stale = { 0 };
    txn_row_encode(&(struct txn_row){ .live = true, .changed = 1, .value = BYTES("7") }, &stale);
    const struct bytes rows[] = { BYTES(""), buf_bytes(&stale), BYTES("malformed") };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++)
        for (size_t n = 0; n < 2 * (sizeof rows / sizeof *rows); n++)
            check_hint_is_replaced(rows[n / 2], cases[i].step, cases[i].op, n % 2);
    buf_free(&stale);
}

TEST(a_malformed_row_differs_from_the_hint_that_there_is_none)
{
    struct buf hints = { 0 };
    struct replica f;
    lead(NULL, put("k"), &hints);
    open_replica(&f, NULL);
    must_append(&f.row, BYTES("malformed"));
    CHECK_EQ(apply(&f, (struct txn_hints){ 0 }, put("k")).result.rc, ERR_CORRUPTION);
    CHECK_EQ(apply(&f, taking(&hints), put("k")).counts.wrong, 1);
    close_replica(&f);
    buf_free(&hints);
}

TEST(a_hint_for_a_key_of_the_batch_is_always_checked)
{
    struct buf hints = { 0 };
    struct replica f;
    lead(&forty, put("k"), &hints);
    open_replica(&f, &forty);
    CHECK_EQ(apply(&f, taking(&hints), put("k")).counts.wrong, 0);
    struct outcome again = apply(&f, taking(&hints), put("k"));
    CHECK(again.counts.wrong == 1 && again.result.number == VERSION + 2);
    close_replica(&f);
    buf_free(&hints);
}

TEST(keys_without_a_hint_keep_their_places_and_hints_keep_their_limit)
{
    const struct txn_row locked = { .version = 1, .lock = { 1, .primary = BYTES("p") } };
    const struct txn_row plain = { .version = 1, .live = true };
    const struct txn_row *rows[] = { NULL, &locked, &plain, &locked, &plain, &plain, &plain };
    struct buf out = { 0 };
    struct txn_row hint;
    struct txn_hints given = { NAME, .out = &out, .out_max = 30 };
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++)
        txn_hints_give(&given, BYTES("k"), rows[i]);
    CHECK(out.len <= given.out_max);
    struct txn_hints taken = taking(&out);
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++)
        CHECK_EQ(txn_hints_take(&taken, BYTES("k"), &hint), i == 2 || i == 4);
    CHECK_EQ(taken.counts.refused, 0);
    buf_free(&out);
}

TEST_MAIN()
