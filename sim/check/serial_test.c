/* The well-known anomalies, and random histories whose verdicts are compared with a search of all orders. */
#include "sim_check/serial.h"

#include "base/prng.h"
#include "base/test.h"

enum { X, Y, KEYS };
enum { DELETES, PUTS }; /* as values */

/* Frees `s`. `reason`: a part of the explanation; NULL: there must be an order. */
static void expect(struct serial *s, const char *reason)
{
    struct buf why = { 0 };
    CHECK_EQ(serial_check(s, &why), reason == NULL);
    CHECK_EQ(buf_append(&why, bytes_from("", 1)), ERR_OK);
    CHECK_CONTAINS((const char *)why.data, reason != NULL ? reason : "");
    buf_free(&why);
    serial_free(s);
}

static struct serial *two_at_once(void)
{
    struct serial *s = serial_new(KEYS);
    serial_add(s, 1, 2);
    serial_add(s, 1, 2);
    return s;
}

TEST(serial_finds_a_lost_update)
{
    struct serial *s = two_at_once();
    for (size_t txn = 0; txn < 2; txn++) {
        serial_read(s, txn, X, 0);
        serial_write(s, txn, X, PUTS);
    }
    expect(s, "0 (write-write, key 0) 1 (read-write, key 0) and the first again");
}

TEST(serial_finds_a_read_of_half_a_transaction)
{
    struct serial *s = two_at_once();
    serial_read(s, 1, X, serial_write(s, 0, X, PUTS));
    serial_read(s, 1, Y, serial_write(s, 0, Y, PUTS) - 1);
    expect(s, "0 (write-read, key 0) 1 (read-write, key 1)");
}

TEST(serial_finds_two_inserts_into_a_range_that_both_saw_empty)
{
    struct serial *s = two_at_once();
    for (unsigned txn = 0; txn < 2; txn++) {
        serial_read(s, txn, X, SERIAL_ABSENT);
        serial_read(s, txn, Y, SERIAL_ABSENT);
        serial_write(s, txn, txn, PUTS);
    }
    expect(s, "0 (read-write, key 1) 1 (read-write, key 0)");
}

TEST(serial_allows_an_old_state_only_until_the_write_has_returned)
{
    for (uint64_t called = 5; called <= 6; called++) {
        struct serial *s = serial_new(KEYS);
        serial_write(s, serial_add(s, 1, 5), X, PUTS);
        serial_read(s, serial_add(s, called, 9), X, 0);
        expect(s, called == 5 ? NULL : "0 (real time) 1 (read-write, key 0)");
    }
}

TEST(serial_allows_a_value_only_while_the_key_has_it)
{
    for (uint64_t at = 1; at <= 9; at++) {
        struct serial *s = serial_new(KEYS);
        for (uint64_t i = 0; i < 3; i++)
            serial_write(s, serial_add(s, 3 * i + 2, 3 * i + 2), X, /* 7, 8, 7 */ 7 + i % 2);
        serial_read_value(s, serial_add(s, at, at), X, 7);
        expect(s, at == 1 || at == 6 || at == 7 ? "did not have then" : NULL);
    }
}

TEST(serial_allows_an_absent_key_only_before_its_put_or_after_its_delete)
{
    for (uint64_t at = 1; at <= 7; at++) {
        struct serial *s = serial_new(KEYS);
        serial_write(s, serial_add(s, 2, 3), X, PUTS);
        serial_write(s, serial_add(s, 5, SERIAL_NEVER), X, DELETES);
        serial_read(s, serial_add(s, at, at), X, SERIAL_ABSENT);
        expect(s, at == 4 ? "transaction 2 has seen a state that key 0 did not have" : NULL);
    }
}

/* ---- Random histories ---------------------------------------------------------------------------------------- */

enum { TXNS = 5 };

struct drawn {
    uint64_t called[TXNS], returned[TXNS];
    bool reads[TXNS][KEYS];
    size_t seen[TXNS][KEYS], written[TXNS][KEYS]; /* states; written 0: no write */
    bool present[KEYS][TXNS + 1];                 /* by state */
};

static bool may_be_next(const struct drawn *d, unsigned txn, unsigned left, size_t states[KEYS])
{
    for (unsigned other = 0; other < TXNS; other++)
        if ((left >> other & 1) && d->returned[other] < d->called[txn])
            return false;
    for (unsigned key = 0; key < KEYS; key++) {
        size_t vague = d->present[key][states[key]] ? SERIAL_PRESENT : SERIAL_ABSENT;
        if (d->reads[txn][key] && d->seen[txn][key] != states[key] && d->seen[txn][key] != vague)
            return false;
        if (d->written[txn][key] != 0 && d->written[txn][key] != ++states[key])
            return false;
    }
    return true;
}

/* `left`: a bit for each transaction that is not yet in the order. */
static bool has_order(const struct drawn *d, unsigned left, const size_t states[KEYS])
{
    for (unsigned txn = 0; txn < TXNS; txn++) {
        size_t after[KEYS] = { states[X], states[Y] };
        if ((left >> txn & 1) && may_be_next(d, txn, left, after) &&
            has_order(d, left & ~(1u << txn), after))
            return true;
    }
    return left == 0;
}

static void draw_key(struct prng *p, struct drawn *d, struct serial *s, unsigned key, bool vague)
{
    size_t first = prng_below(p, TXNS), last = 0;
    for (size_t i = first; i < first + TXNS; i++)
        if (prng_chance(p, 1, 3)) {
            d->present[key][++last] = prng_chance(p, 2, 3);
            d->written[i % TXNS][key] = serial_write(s, i % TXNS, key, d->present[key][last]);
        }
    for (size_t txn = 0; txn < TXNS; txn++) {
        d->reads[txn][key] = prng_chance(p, 1, 3);
        d->seen[txn][key] = vague ? SERIAL_PRESENT + prng_below(p, 2) : prng_range(p, 0, last);
        if (d->reads[txn][key])
            serial_read(s, txn, key, d->seen[txn][key]);
    }
}

TEST(serial_agrees_with_a_search_of_all_orders)
{
    unsigned verdicts[2] = { 0 };
    struct prng p;
    prng_seed(&p, 1);
    for (unsigned round = 0; round < 10000; round++) {
        struct serial *s = serial_new(KEYS);
        struct drawn d = { 0 };
        struct buf why = { 0 };
        bool vague = round % 2 == 1;
        for (unsigned txn = 0; txn < TXNS; txn++) {
            d.called[txn] = prng_below(&p, 6);
            d.returned[txn] = d.called[txn] + prng_below(&p, 8);
            serial_add(s, d.called[txn], d.returned[txn]);
        }
        draw_key(&p, &d, s, X, vague);
        draw_key(&p, &d, s, Y, /* vague */ false);
        bool passes = serial_check(s, &why);
        CHECK(passes == has_order(&d, (1u << TXNS) - 1, (size_t[KEYS]){ 0 }) || (vague && passes));
        verdicts[passes]++;
        buf_free(&why);
        serial_free(s);
    }
    CHECK(verdicts[false] > 1000 && verdicts[true] > 1000);
}

TEST_MAIN()
