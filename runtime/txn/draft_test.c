/* Random calls on a draft, compared with a plain array of rows, and with apply. The source gives pages of one to three
 * rows. */
#include "base/codec.h"
#include "base/hlc.h"
#include "base/must.h"
#include "base/prng.h"
#include "base/test.h"
#include "txn/batch.h"
#include "txn/draft.h"

enum { KEYS = 12, SEEDS = 3000, CALLS = 8, STEPS = 6 };
/* in order; some are direct neighbours */
static const struct {
    const char *data;
    size_t len;
} NAMES[KEYS] = { { "a", 1 }, { "a\0", 2 }, { "a\0\0", 3 }, { "b", 1 }, { "c", 1 }, { "c\0", 2 },
                  { "d", 1 }, { "e", 1 },   { "f", 1 },     { "g", 1 }, { "h", 1 }, { "i", 1 } };

struct cell {
    bool live, has_timer;
    char value[TXN_SUM_ROOM];
    uint64_t version, expires;
};

struct model {
    struct prng prng;
    struct txn_draft *draft;
    struct cell stored[KEYS], before[KEYS], now[KEYS]; /* in the source; before and in the call */
    bool is_written[KEYS], is_put[KEYS], is_replaced[KEYS], is_seen[KEYS];
    bool loads_for_writes;      /* like a batch; else like a call that runs alone */
    uint64_t stamp, read_stamp; /* the second changes from load to load */
    struct txn_batch *applied;  /* has the calls that were kept */
    struct buf steps[CALLS], row;
    size_t step_count;
};

static struct bytes key_of(size_t k)
{
    return bytes_from(NAMES[k].data, NAMES[k].len);
}

static size_t number_of(struct bytes key)
{
    size_t k = 0;
    while (k + 1 < KEYS && !bytes_equal(key_of(k), key))
        k++;
    CHECK_BYTES(key_of(k), key);
    return k;
}

static size_t below(struct model *m, size_t n)
{
    return prng_below(&m->prng, n);
}

static struct txn_row row_of(const struct cell *c)
{
    return (struct txn_row){ .version = c->version,
                             .changed = c->version > 1 ? c->version : 0,
                             .live = c->live,
                             .expires = c->expires,
                             .value = BYTES(c->value),
                             .timer.id = c->has_timer };
}

static err_t read_stored(void *self, struct txn_stored *ret, struct err *e)
{
    struct model *m = self;
    struct txn_row row = row_of(&m->stored[number_of(ret->key)]);
    (void)e;
    buf_clear(&m->row);
    if (row.version != 0)
        txn_row_encode(&row, &m->row);
    ret->version = row.version;
    ret->bytes = buf_bytes(&m->row);
    return ERR_OK;
}

static void add_stored(struct model *m, size_t k, bool is_whole)
{
    struct txn_row row = row_of(&m->stored[k]);
    txn_draft_add(m->draft, key_of(k), &row, is_whole, m->read_stamp);
}

static err_t load(void *self, struct txn_draft *d, const struct txn_span *span, struct err *e)
{
    struct model *m = self;
    struct txn_span page = *span;
    size_t left = 1 + below(m, 3);
    (void)e;
    m->read_stamp = m->stamp - 1 + below(m, 3);
    if (span->is_key) {
        add_stored(m, number_of(span->start), /* is_whole */ true);
        return ERR_OK;
    }
    CHECK(span->limit > 0);
    left = left < span->limit ? left : span->limit;
    for (size_t i = 0; i < KEYS; i++) {
        size_t k = span->down ? KEYS - 1 - i : i;
        if (!txn_span_has(span, key_of(k)) || !m->stored[k].live)
            continue;
        if (!span->down && left == 0) {
            page.end = key_of(k);
            break;
        }
        add_stored(m, k, /* is_whole */ false);
        if (--left == 0 && span->down) {
            page.start = key_of(k);
            break;
        }
        if (left == 0 && below(m, 2) == 0) { /* the source has not looked further */
            page.end = bytes_from(NAMES[k].data, NAMES[k].len + 1);
            break;
        }
    }
    txn_draft_cover(d, page.start, page.end, m->read_stamp);
    return ERR_OK;
}

static err_t will_write(void *self, struct txn_draft *d, const struct txn_op *op, bool is_loaded,
                        struct err *e)
{
    struct model *m = self;
    (void)d, (void)e;
    if (!is_loaded)
        add_stored(m, number_of(op->key), /* is_whole */ true);
    return ERR_OK;
}

static void check_item(struct model *m, const struct txn_item *item, size_t k, bool before)
{
    const struct cell *c = before ? &m->before[k] : &m->now[k];
    CHECK_BYTES(item->key, key_of(k));
    CHECK_EQ(item->found, c->live);
    CHECK_BYTES(item->value, BYTES(c->live ? c->value : ""));
    CHECK_EQ(item->version, c->live && (before || !m->is_put[k]) ? c->version : 0);
    CHECK_EQ(item->expires, c->live ? c->expires : 0);
}

static void scan(struct model *m)
{
    size_t from = below(m, KEYS), to = from + below(m, KEYS - from + 1), count, found = 0;
    struct txn_span range = { .start = from > 0 ? key_of(from) : BYTES(""),
                              .end = to < KEYS ? key_of(to) : (struct bytes){ 0 },
                              .down = below(m, 2),
                              .limit = (uint32_t)below(m, 5) };
    const struct txn_item *items;
    struct err e;
    CHECK_EQ(txn_draft_scan(m->draft, &range, &items, &count, &e), ERR_OK);
    for (size_t i = from; i < to && (range.limit == 0 || found < range.limit); i++) {
        size_t k = range.down ? to - 1 - (i - from) : i;
        m->is_seen[k] = true;
        if (m->now[k].live) {
            CHECK(found < count);
            check_item(m, &items[found++], k, /* before */ false);
        }
    }
    CHECK_EQ(count, found);
}

static void write_cell(struct model *m, size_t k, bool live, long value, uint64_t expires)
{
    m->now[k].live = m->is_put[k] = live;
    m->now[k].expires = expires;
    snprintf(m->now[k].value, sizeof m->now[k].value, "%ld", value);
    m->is_written[k] = m->is_replaced[k] = true;
}

static void step(struct model *m)
{
    size_t k = below(m, KEYS), ttl_ms = 100 * below(m, 3);
    struct cell *c = &m->now[k];
    uint64_t expires = ttl_ms > 0 ? m->stamp + hlc_pack(ttl_ms, 0) : 0;
    struct txn_item item;
    struct err e;
    int64_t sum;
    bool flag = below(m, 3) == 0;
    switch (below(m, 10)) {
    case 0:
    case 1:
        CHECK_EQ(txn_draft_get(m->draft, key_of(k), flag, &item, &e), ERR_OK);
        check_item(m, &item, k, flag);
        m->is_seen[k] = true;
        break;
    case 2:
        write_cell(m, k, true, (long)below(m, 1000), flag && c->live ? c->expires : expires);
        CHECK_EQ(txn_draft_put(m->draft, key_of(k), BYTES(c->value),
                               &(struct txn_expiry){ .ttl_ms = ttl_ms, .is_kept = flag }, &e),
                 ERR_OK);
        break;
    case 3:
        write_cell(m, k, false, 0, 0);
        CHECK_EQ(txn_draft_delete(m->draft, key_of(k), &e), ERR_OK);
        break;
    case 4:
        write_cell(m, k, true, (c->live ? atol(c->value) : 0) + 3,
                   c->live && (flag || ttl_ms == 0) ? c->expires : expires);
        CHECK_EQ(txn_draft_add_to(m->draft, key_of(k), 3,
                                  &(struct txn_expiry){ .ttl_ms = ttl_ms, .is_kept = flag }, &sum,
                                  &e),
                 ERR_OK);
        CHECK_EQ(sum, atol(c->value));
        break;
    case 5:
        CHECK_EQ(txn_draft_touch(m->draft, key_of(k), ttl_ms, &e),
                 c->live ? ERR_OK : ERR_NOT_FOUND);
        if (c->expires != 0 && c->expires < expires)
            c->expires = expires, m->is_written[k] = true;
        break;
    case 6:
        CHECK_EQ(txn_draft_schedule(m->draft, key_of(k), 5, BYTES("p"), BYTES(""), 0, &e), ERR_OK);
        c->has_timer = m->is_written[k] = true;
        break;
    case 7:
        CHECK_EQ(txn_draft_cancel(m->draft, key_of(k), &flag, &e), ERR_OK);
        CHECK_EQ(flag, c->has_timer);
        m->is_written[k] = true;
        c->has_timer = false;
        break;
    default:
        scan(m);
    }
}

/* The ops must turn the rows before the call into those after it. */
static void check_ops(struct model *m)
{
    uint32_t count, at = 0;
    const struct txn_op *ops = txn_draft_ops(m->draft, &count);
    for (size_t k = 0; k < KEYS; k++) {
        if (!m->is_written[k])
            continue;
        CHECK(at < count);
        const struct txn_op *op = &ops[at++];
        const struct cell *before = &m->before[k], *now = &m->now[k];
        CHECK_BYTES(op->key, key_of(k));
        CHECK_EQ(op->write == TXN_WRITE_PUT, m->is_put[k]);
        CHECK_EQ(op->write == TXN_WRITE_DELETE, m->is_replaced[k] && !m->is_put[k]);
        CHECK_BYTES(op->value, BYTES(m->is_put[k] ? now->value : ""));
        CHECK_EQ(op->write == TXN_WRITE_KEEP ? before->expires : op->expires, now->expires);
        CHECK_EQ(op->sets_timer ? op->timer.id != 0 : before->has_timer, now->has_timer);
    }
    CHECK_EQ(at, count);
}

static void check_reads(struct model *m)
{
    uint32_t count;
    const struct txn_span *reads = txn_draft_reads(m->draft, &count);
    for (size_t k = 0; k < KEYS; k++) {
        bool is_noted = false;
        for (uint32_t i = 0; i < count; i++)
            is_noted = is_noted || txn_span_has(&reads[i], key_of(k));
        CHECK(is_noted || !m->is_seen[k]);
    }
}

/* Each key that was used has a check, with a stamp that is not after the call's time. */
static void check_attempt(struct model *m)
{
    struct txn_draft_attempt a;
    bool is_checked[KEYS] = { 0 }, is_locked[KEYS] = { 0 };
    uint32_t count;
    const struct txn_span *reads = txn_draft_reads(m->draft, &count);
    txn_draft_prepare(m->draft, key_of(0), &a);
    struct txn_op_list lists[2] = { a.written };
    txn_draft_next_checks(m->draft, &(const struct txn_entry *){ NULL }, UINT32_MAX, &lists[1]);
    for (const struct txn_op_list *list = lists; list < lists + 2; list++)
        for (const struct txn_op *op = list->ops; op < list->ops + list->count; op++) {
            size_t k = number_of(op->key);
            CHECK(op == list->ops || bytes_compare(op[-1].key, op->key) < (op->write == 0));
            is_checked[k] |= op->check == TXN_CHECK_UNCHANGED && op->number <= m->stamp;
            is_locked[k] |= op->write != 0;
            CHECK_EQ(is_locked[k], list == lists);
        }
    for (size_t k = 0; k < KEYS; k++) {
        for (const struct txn_span *s = reads; s < reads + count; s++)
            is_checked[k] |= !s->is_key && txn_span_has(s, key_of(k)) && s->stamp <= m->stamp;
        CHECK(is_checked[k] || !(m->is_seen[k] || m->is_written[k]));
        CHECK(!m->is_written[k] || (is_locked[k] && is_locked[0]));
    }
    free(lists[0].ops);
    free(lists[1].ops);
    free(a.ranges);
}

static const struct txn_size AMPLE = { 1000, 1000, 1 << 20, 1 << 20 };

static void begin(struct model *m, struct txn_draft *d)
{
    txn_draft_begin(
        d, &(struct txn_draft_call){ .now = m->stamp,
                                     .max = AMPLE,
                                     .kept_bytes = m->loads_for_writes ? 0 : below(m, 2) });
}

/* A call must see the same on the old draft as on a new one, which has the applied row. */
static void check_applied(struct model *m, struct bytes key)
{
    struct txn_draft *drafts[] = { m->draft, txn_draft_new((struct txn_source){ 0 }) };
    struct txn_item items[2];
    struct txn_timer timers[2];
    uint64_t versions[2];
    txn_draft_add(drafts[1], key, txn_batch_row(m->applied, 1, key, SIZE_MAX), /* is_whole */ true,
                  /* stamp */ 0);
    for (size_t i = 0; i < 2; i++) {
        begin(m, drafts[i]);
        CHECK_EQ(txn_draft_get(drafts[i], key, /* before */ false, &items[i], NULL), ERR_OK);
        CHECK_EQ(txn_draft_timer(drafts[i], key, &timers[i], NULL), ERR_OK);
        CHECK_EQ(txn_draft_last_version(drafts[i], key, &versions[i], NULL), ERR_OK);
    }
    CHECK_EQ(items[0].found, items[1].found);
    CHECK_BYTES(items[0].value, items[1].value);
    CHECK_EQ(items[0].expires, items[1].expires);
    CHECK_EQ(versions[0], versions[1]);
    CHECK_EQ(timers[0].id, timers[1].id);
    CHECK_EQ(timers[0].due, timers[1].due);
    CHECK_BYTES(timers[0].call, timers[1].call);
    txn_draft_free(drafts[1]);
}

/* Returns the version of the call's writes. */
static uint64_t keep_and_apply(struct model *m)
{
    struct buf encoded = { 0 }, *out = &m->steps[m->step_count++];
    uint32_t count;
    const struct txn_op *ops = txn_draft_ops(m->draft, &count);
    for (uint32_t i = 0; i < count; i++) {
        txn_put_op(&encoded, &ops[i]);
        if (ops[i].has_no_row)
            CHECK_EQ(txn_batch_row(m->applied, 1, ops[i].key, 0)->version, 0);
    }
    struct txn_step call = { .kind = TXN_CALL,
                             .retention_s = 1,
                             .number = m->stamp,
                             .version = txn_draft_keep(m->draft),
                             .ops = buf_bytes(&encoded) };
    txn_step_encode(&call, out);
    buf_free(&encoded);
    CHECK(txn_step_decode(buf_bytes(out), &call));
    /* by then the values of the call have expired */
    CHECK_EQ(txn_batch_apply(m->applied, 1, &call, m->stamp + hlc_pack(500, 0)).rc, ERR_OK);
    for (size_t k = 0; k < KEYS; k++)
        if (m->is_written[k])
            check_applied(m, key_of(k));
    return call.version;
}

static void run_call(struct model *m)
{
    m->stamp += hlc_pack(1, 0);
    begin(m, m->draft);
    memcpy(m->now, m->before, sizeof m->now);
    for (size_t k = 0; k < KEYS; k++)
        m->is_written[k] = m->is_put[k] = m->is_replaced[k] = m->is_seen[k] = false;
    for (size_t i = below(m, STEPS); i < STEPS; i++)
        step(m);
    CHECK_EQ(txn_draft_load_written(m->draft, NULL), ERR_OK);
    check_attempt(m);
    check_ops(m);
    check_reads(m);
    if (!m->loads_for_writes || below(m, 3) == 0) {
        txn_draft_undo(m->draft);
        return;
    }
    uint64_t version = keep_and_apply(m);
    for (size_t k = 0; k < KEYS; k++) {
        CHECK(!m->is_replaced[k] || version > m->before[k].version);
        if (m->is_replaced[k] && (m->is_put[k] || m->before[k].live))
            m->now[k].version = version;
    }
    memcpy(m->before, m->now, sizeof m->before);
}

static void run_seeds(bool loads_for_writes)
{
    for (uint64_t seed = 0; seed < SEEDS; seed++) {
        struct model m = { .loads_for_writes = loads_for_writes, .stamp = hlc_pack(1000, 0) };
        prng_seed(&m.prng, seed);
        for (size_t k = 0; k < KEYS; k++) {
            struct cell *c = &m.stored[k];
            /* some versions are ahead of the clock */
            *c = (struct cell){ .live = below(&m, 2),
                                .has_timer = below(&m, 3) == 0,
                                .version = hlc_pack(995 + below(&m, 10), 0) };
            c->expires = c->live && below(&m, 2) ? hlc_pack(1150, 0) : 0;
            if (c->live)
                snprintf(c->value, sizeof c->value, "%zu", k);
            else if (below(&m, 2) == 0) /* no tombstone: a row exists only for a timer */
                c->version = c->has_timer;
        }
        memcpy(m.before, m.stored, sizeof m.before);
        m.draft = txn_draft_new(
            (struct txn_source){ load, loads_for_writes ? will_write : NULL, .self = &m });
        m.applied =
            txn_batch_new((struct txn_rows){ .read = read_stored, .self = &m }, 0, SIZE_MAX);
        if (seed % 2 == 0)
            txn_draft_leave_tombstones(m.draft);
        for (int i = 0; i < CALLS; i++)
            run_call(&m);
        txn_batch_free(m.applied);
        while (m.step_count > 0)
            buf_free(&m.steps[--m.step_count]);
        buf_free(&m.row);
        txn_draft_free(m.draft);
    }
}

TEST(calls_of_a_batch_agree_with_the_model)
{
    run_seeds(/* loads_for_writes */ true);
}

TEST(calls_with_blind_writes_agree_with_the_model)
{
    run_seeds(/* loads_for_writes */ false);
}

static err_t add_large(void *self, struct txn_draft *d, const struct txn_op *op, bool is_loaded,
                       struct err *e)
{
    static const uint8_t value[1000];
    struct txn_row row = { .version = 1, .live = true, .value = bytes_from(value, sizeof value) };
    (void)self, (void)is_loaded, (void)e;
    txn_draft_add(d, op->key, &row, /* is_whole */ true, /* stamp */ 0);
    return ERR_OK;
}

TEST(values_that_writes_load_count_as_read)
{
    struct txn_draft *d = txn_draft_new((struct txn_source){ .will_write = add_large });
    txn_draft_begin(d, &(struct txn_draft_call){ .now = 1, .max = { 0, 9, 2000, 2000 } });
    for (size_t i = 0; i < 5; i++)
        CHECK_EQ(txn_draft_schedule(d, key_of(i / 2), 1, BYTES("p"), BYTES(""), 0, NULL),
                 i < 4 ? ERR_OK : ERR_CALL_OVER_BUDGET);
    txn_draft_free(d);
}

TEST(values_that_a_wide_call_overwrites_count_as_read)
{
    static const uint8_t value[1000];
    struct txn_draft *d = txn_draft_new((struct txn_source){ 0 });
    txn_draft_begin(d, &(struct txn_draft_call){ .now = 1, .max.write_bytes = 2000 });
    txn_draft_widen(d, &(struct txn_size){ .writes = 9, .read_bytes = 5000 });
    for (int i = 0; i < 7; i++)
        CHECK_EQ(txn_draft_put(d, key_of(0), bytes_from(value, sizeof value),
                               &(struct txn_expiry){ 0 }, NULL),
                 i < 6 ? ERR_OK : ERR_CALL_OVER_BUDGET);
    CHECK_EQ(txn_draft_put(d, key_of(1), bytes_from(value, sizeof value), &(struct txn_expiry){ 0 },
                           NULL),
             ERR_TOO_LARGE);
    txn_draft_free(d);
}

TEST(key_with_the_last_version_cannot_be_written)
{
    struct txn_draft *d = txn_draft_new((struct txn_source){ 0 });
    txn_draft_add(d, key_of(0), &(struct txn_row){ .version = UINT64_MAX }, /* is_whole */ true,
                  /* stamp */ 0);
    txn_draft_begin(d, &(struct txn_draft_call){ .now = 1, .max = AMPLE });
    CHECK_EQ(txn_draft_delete(d, key_of(0), NULL), ERR_OVERFLOW);
    txn_draft_free(d);
}

TEST(delete_of_an_absent_key_keeps_its_version_as_apply_does)
{
    struct txn_draft *d = txn_draft_new((struct txn_source){ 0 });
    const struct txn_draft_call call = { .now = 9, .max = AMPLE };
    uint64_t version;
    txn_draft_add(d, key_of(0), &(struct txn_row){ .version = 5 }, /* is_whole */ true,
                  /* stamp */ 0);
    txn_draft_begin(d, &call);
    CHECK_EQ(txn_draft_delete(d, key_of(0), NULL), ERR_OK);
    txn_draft_keep(d);
    txn_draft_begin(d, &call);
    CHECK_EQ(txn_draft_last_version(d, key_of(0), &version, NULL), ERR_OK);
    CHECK_EQ(version, 5);
    txn_draft_free(d);
}

static err_t count_read(void *self, struct txn_stored *ret, struct err *e)
{
    (void)ret, (void)e;
    ++*(int *)self;
    return ERR_OK;
}

TEST(apply_does_not_search_the_row_of_a_new_key)
{
    int reads = 0;
    uint32_t count;
    struct buf ops = { 0 };
    struct txn_batch *b = txn_batch_new((struct txn_rows){ count_read, .self = &reads }, 0, 0);
    struct txn_draft *d = txn_draft_new((struct txn_source){ 0 });
    txn_draft_begin(d, &(struct txn_draft_call){ 9, .max = AMPLE });
    CHECK_EQ(txn_draft_put(d, key_of(0), BYTES("v"), &(struct txn_expiry){ 0 }, NULL), ERR_OK);
    txn_put_op(&ops, txn_draft_ops(d, &count));
    struct txn_step call = { .kind = TXN_CALL, .version = 9, .ops = buf_bytes(&ops) };
    CHECK_EQ(txn_batch_apply(b, 1, &call, 9).rc, ERR_OK);
    CHECK_BYTES(txn_batch_row(b, 1, key_of(0), SIZE_MAX)->value, BYTES("v"));
    CHECK_EQ(reads, 0);
    txn_draft_free(d);
    txn_batch_free(b);
    buf_free(&ops);
}

TEST(runs_that_are_undone_leave_no_memory_behind)
{
    static const uint8_t value[1000];
    struct txn_draft *d = txn_draft_new((struct txn_source){ 0 });
    for (int run = 0; run < 10; run++) {
        txn_draft_begin(d, &(struct txn_draft_call){ .now = 1, .max = AMPLE });
        CHECK_EQ(txn_draft_put(d, key_of(0), bytes_from(value, sizeof value),
                               &(struct txn_expiry){ 0 }, NULL),
                 ERR_OK);
    }
    CHECK(txn_draft_bytes(d) > sizeof value && txn_draft_bytes(d) < 2 * sizeof value);
    txn_draft_free(d);
}

static err_t allow_end(void *self, struct bytes key, uint64_t *version, struct err *e)
{
    (void)self, (void)key, (void)version, (void)e;
    return ERR_OK;
}

TEST(the_time_of_the_call_decides_what_has_expired)
{
    struct txn_draft *d = txn_draft_new((struct txn_source){ .will_end = allow_end });
    struct txn_draft_attempt a;
    const struct txn_item *items;
    size_t count;
    int64_t sum;
    for (size_t k = 3; k < 9; k++) {
        struct txn_row row = {
            .version = 5, .changed = 5, .expires = 5 + k, .live = true, .value = BYTES("7")
        };
        txn_draft_add(d, key_of(k), &row, /* is_whole */ true, /* stamp */ 6);
    }
    txn_draft_cover(d, BYTES(""), (struct bytes){ 0 }, /* stamp */ 6);
    txn_draft_begin(d, &(struct txn_draft_call){ .now = 9, .max = AMPLE });
    CHECK_EQ(txn_draft_add_to(d, key_of(3), 1, &(struct txn_expiry){ 0 }, &sum, NULL), ERR_OK);
    CHECK_EQ(sum, 1);
    CHECK_EQ(txn_draft_scan(d, &(struct txn_span){ .start = BYTES("") }, &items, &count, NULL),
             ERR_OK);
    CHECK_EQ(txn_draft_end_value(d, key_of(7), BYTES("7"), NULL), ERR_OK);
    CHECK_EQ(txn_draft_end_value(d, key_of(8), BYTES("an earlier value"), NULL), ERR_OK);
    CHECK(count == 5 && bytes_equal(items[0].value, BYTES("1")) && number_of(items[1].key) == 5);
    txn_draft_undo(d);
    txn_draft_prepare(d, key_of(0), &a);
    CHECK(a.ended.count == 3 && a.written.count == 0);
    const struct txn_entry *place = NULL;
    for (uint32_t left = 3; left > 0; left--) {
        txn_draft_next_checks(d, &place, 1, &a.written);
        CHECK(a.written.count == 1 && a.written.ops->check == TXN_CHECK_ENDED);
    }
    for (size_t k = 0; k < KEYS;
         k++) { /* the check of a range would fail at the call's own expiry */
        unsigned ranges = 0;
        for (uint32_t i = 0; i < a.range_count; i++)
            ranges += txn_span_has(&a.ranges[i], key_of(k));
        CHECK_EQ(ranges, k != 3 && k != 4 && k != 7);
    }
    free(a.ended.ops);
    free(a.ranges);
    free(a.written.ops);
    txn_draft_free(d);
}

static err_t add_touched(void *self, struct txn_draft *d, const struct txn_op *op, bool is_loaded,
                         struct err *e)
{
    struct txn_row row = { .version = 5, .expires = 2000, .live = true, .value = BYTES("7") };
    (void)self, (void)is_loaded, (void)e;
    txn_draft_add(d, op->key, &row, /* is_whole */ true, /* stamp */ 8);
    return ERR_OK;
}

TEST(a_write_that_keeps_an_expiry_checks_the_one_that_it_has_seen)
{
    struct txn_draft *d = txn_draft_new((struct txn_source){ .will_write = add_touched });
    struct txn_row row = { .version = 5, .expires = 1000, .live = true, .value = BYTES("7") };
    struct txn_draft_attempt a;
    txn_draft_add(d, key_of(0), &row, /* is_whole */ false, /* stamp */ 6);
    txn_draft_begin(d, &(struct txn_draft_call){ .now = 9, .max = AMPLE });
    CHECK_EQ(txn_draft_add_to(d, key_of(0), 1, &(struct txn_expiry){ 0 }, &(int64_t){ 0 }, NULL),
             ERR_OK);
    txn_draft_prepare(d, key_of(0), &a);
    CHECK(a.written.count == 2 && a.written.ops[1].check == TXN_CHECK_EXPIRY);
    CHECK_EQ(a.written.ops[1].number, a.written.ops[0].expires);
    free(a.written.ops);
    txn_draft_free(d);
}

TEST(an_attempt_deletes_a_later_value_that_lua_has_ended)
{
    struct txn_draft *d = txn_draft_new((struct txn_source){ .will_end = allow_end });
    struct txn_row row = { .version = 5, .changed = 10, .live = true, .value = BYTES("7") };
    struct txn_draft_attempt a;
    txn_draft_add(d, key_of(0), &row, /* is_whole */ true, /* stamp */ 10);
    txn_draft_begin(d, &(struct txn_draft_call){ .now = 9, .max = AMPLE });
    CHECK_EQ(txn_draft_end_value(d, key_of(0), row.value, NULL), ERR_OK);
    txn_draft_prepare(d, key_of(0), &a);
    CHECK(a.ended.count == 0 && a.written.count > 0 && a.written.ops[0].write == TXN_WRITE_DELETE);
    free(a.written.ops);
    txn_draft_free(d);
}

TEST(a_scan_may_read_exactly_the_allowed_rows_and_beyond_its_room_a_call_is_large)
{
    struct txn_draft *d = txn_draft_new((struct txn_source){ 0 });
    const struct txn_item *items;
    size_t count;
    for (size_t k = 0; k < KEYS; k++)
        txn_draft_add(d, key_of(k), &(struct txn_row){ .version = 5, .live = true },
                      /* is_whole */ true, /* stamp */ 0);
    for (uint32_t room = 0; room <= 4; room += 4)
        for (uint32_t limit = 4; limit <= 6; limit++) {
            txn_draft_begin(d, &(struct txn_draft_call){
                                   .now = 9, .max = { 5, .read_bytes = 999 }, .room.reads = room });
            CHECK_EQ(txn_draft_scan(d, &(struct txn_span){ BYTES(""), .limit = limit }, &items,
                                    &count, NULL),
                     limit > 4 && room != 0 ? ERR_BUDGET
                     : limit > 5            ? ERR_CALL_OVER_BUDGET
                                            : ERR_OK);
        }
    txn_draft_free(d);
}

static err_t load_numbers(void *self, struct txn_draft *d, const struct txn_span *span,
                          struct err *e)
{
    uint8_t key[4];
    uint32_t number = load_u32_be(span->start.data), end = number + span->limit;
    (void)self, (void)e;
    for (; store_u32_be(key, number), number < end; number++)
        txn_draft_add(d, bytes_from(key, 4), &(struct txn_row){ .version = 5, .live = true },
                      /* is_whole */ false, /* stamp */ 0);
    txn_draft_cover(d, span->start, bytes_from(key, 4), /* stamp */ 0);
    return ERR_OK;
}

TEST(a_large_call_keeps_no_rows_of_long_scans)
{
    struct txn_draft *d = txn_draft_new((struct txn_source){ .load = load_numbers });
    const struct txn_item *items;
    size_t count;
    uint8_t key[4];
    txn_draft_begin(d, &(struct txn_draft_call){
                           .now = 9, .max = { 100000, .read_bytes = 1 << 20 }, .kept_bytes = 1 });
    for (uint32_t from = 0; from < 100000; from += 1000) {
        store_u32_be(key, from);
        CHECK_EQ(txn_draft_scan(d, &(struct txn_span){ bytes_from(key, 4), .limit = 1000 }, &items,
                                &count, NULL),
                 ERR_OK);
        CHECK(count == 1000 && load_u32_be(items[999].key.data) == from + 999);
    }
    CHECK(txn_draft_bytes(d) < 100000);
    txn_draft_free(d);
}

TEST_MAIN()
