/* The results of calls, from their steps to their repeats. */
#include "testing/fixture.h"

#include "storage/rows.h"

#include "testing/steps_fixture.inc"

static unsigned rows_of_results(struct replica *r)
{
    const struct engine_ops *ops = r->fixture.store->ops;
    struct engine_iter *iter;
    struct bytes key, value;
    unsigned count = 0;
    must(ops->scan(r->fixture.store->engine, ENGINE_SESSIONS, BYTES(""), (struct bytes){ 0 }, &iter,
                   NULL));
    while (ops->iter_next(iter, &key, &value))
        count += key.len > SESSIONS_KEY;
    must(ops->iter_error(iter, NULL));
    ops->iter_close(iter);
    return count;
}

TEST(a_batch_of_calls_is_applied_whole_or_not_at_all)
{
    struct replica r = replica_open();
    CHECK_STR(CALLS(&r, { .seq = 5 }, { 6, "six", "a", .answered = 4 }, { 5, "five", .key = "a" },
                    { .seq = 7 }),
              "AOOA");
    CHECK_STR(CALLS(&r, { 7, "x", .key = "a" }, { .seq = 5 }, { 6, "x", .key = "a" }),
              "AO=fiveO=six");
    CHECK_STR(CALLS(&r, { 7, "x", .key = "a" }, { 3, "x", .key = "a" }), "AE=");
    CHECK_STR(CALLS(&r, { 7, "x", .key = "a" }, { 7, "y", .key = "a" }), "LL");
    RUN(&r, step_of(TXN_LOCK, 1), { PUT("b", "1") });
    CHECK_STR(CALLS(&r, { 7, "x", .key = "a" }, { 8, "x", .key = "b" }), "LL");
    begin_entry(&r);
    fixture_add(&r.entry, &(struct command){ .kind = COMMAND_ROW,
                                             .namespace_id = NS,
                                             KEY("c"),
                                             .expected_version = 1,
                                             .value = BYTES("damaged") });
    end_entry(&r, 1);
    CHECK_STR(CALLS(&r, { 7, "x", .key = "a" }, { 8, "x", .key = "c" }), "LL");
    CHECK_STR(CALLS(&r, { 8, "x", .key = "c" }), "L");
    CHECK_BYTES(row_of(&r, "a").value, BYTES("2"));
    CHECK_STR(CALLS(&r, { 7, "seven", .key = "a" }, { 8, .result = "" }), "OO");
    CHECK_STR(CALLS(&r, { .seq = 7 }, { .seq = 8 }), "O=sevenO=");
    replica_close(&r);
}

TEST(a_thousand_calls_in_any_order_keep_their_results_until_they_are_answered)
{
    enum { COUNT = 1000 };
    struct replica r = replica_open();
    struct call calls[COUNT];
    char texts[COUNT][8], want[16];
    for (unsigned i = 0; i < COUNT; i++) {
        calls[i] = (struct call){ COUNT - i * 7 % COUNT, texts[i], .key = "a" };
        snprintf(texts[i], sizeof texts[i], "%u", (unsigned)calls[i].seq);
    }
    CHECK_EQ(strspn(run_calls(&r, calls, COUNT), "O"), COUNT);
    for (unsigned i = 0; i < COUNT; i += 9) {
        snprintf(want, sizeof want, "O=%s", texts[i]);
        CHECK_STR(CALLS(&r, { .seq = calls[i].seq }), want);
    }
    CALLS(&r, { COUNT + 1, "", .answered = COUNT });
    CHECK_EQ(rows_of_results(&r), 1);
    CALLS(&r, { COUNT + 2, "", .answered = COUNT + 1 });
    CHECK_EQ(rows_of_results(&r), 0);
    replica_close(&r);
}

TEST(a_region_drops_its_oldest_results)
{
    struct replica r = replica_open();
    char *large = memset(must_calloc(1, SESSIONS_RESULT_BYTES), 'v', SESSIONS_RESULT_BYTES - 30);
    apply_set_sessions_max(r.fixture.store->apply, 1, 0);
    for (uint64_t seq = 1; seq <= SESSIONS_RESULT_ROWS + 1; seq++)
        CALLS(&r, { seq, .result = "r" });
    CHECK_STR(CALLS(&r, { .seq = 1 }, { .seq = 2 }), "O=O=r");
    CALLS(&r, { 9, .result = large });
    CHECK_EQ(rows_of_results(&r), 1);
    CHECK_STR(CALLS(&r, { .seq = 9 }) + 2, large);
    free(large);
    replica_close(&r);
}

TEST(a_repeat_gets_the_bytes_of_a_decision)
{
    struct replica r = replica_open();
    struct txn_step step = step_of(TXN_DECIDE, 1);
    RUN(&r, step_of(TXN_LOCK, 1), { PUT("a", "1") });
    step.result = BYTES("first");
    for (int times = 0; times < 2; times++, step.result = BYTES("second")) {
        r.seq = 3;
        struct storage_result result = RUN(&r, step, { KEY("a") });
        CHECK_EQ(result.is_repeat, times == 1);
        CHECK_BYTES(buf_bytes(&result.value), BYTES(times == 1 ? "first" : ""));
    }
    CHECK_STR(CALLS(&r, { 3, "third", .key = "a" }), "O=first");
    replica_close(&r);
}

/* Applies the split of `right` from the replica's region, or its merge. */
static void split_or_merge(struct replica *r, uint64_t right, bool merges)
{
    struct err e = { 0 };
    struct raft_ent ent = { .term = 1, .index = ++r->index[r->side], .type = RAFT_ENT_NORMAL };
    uint32_t slot;
    storage_apply_reset(r->apply);
    must(storage_apply_entry(r->apply, REGION + r->side, &ent, /* version */ 1, &slot));
    (merges ? storage_apply_merge : storage_apply_split)(r->apply, right);
    CHECK_OK(storage_apply_run(r->fixture.store, r->apply, &e), e);
}

TEST(results_follow_splits_merges_and_snapshots)
{
    struct replica r = replica_open(), copy = replica_open();
    struct storage_range range = { .region = REGION, .start = BYTES("\1"), .end_unbounded = true };
    struct storage_export *export;
    struct buf chunk = { 0 };
    bool has_ended;
    CALLS(&r, { 1, .result = "both" });
    split_or_merge(&r, REGION + 1, /* merges */ false);
    CALLS(&r, { 2, .result = "left" });
    r.side = 1;
    r.ms--; /* the same stamp */
    CALLS(&r, { 3, .result = "right" });
    CHECK_STR(CALLS(&r, { .seq = 1 }, { .seq = 2 }), "O=bothA");
    r.side = 0;
    split_or_merge(&r, REGION + 1, /* merges */ true);
    CHECK_EQ(rows_of_results(&r), 3);
    must(storage_export_open(r.fixture.store, &range, &export, NULL));
    must(storage_export_next(export, SIZE_MAX, &chunk, &has_ended, NULL));
    must(storage_import(copy.fixture.store, &range, buf_bytes(&chunk), NULL));
    CHECK_STR(CALLS(&copy, { .seq = 1 }, { .seq = 2 }, { .seq = 3 }), "O=bothO=leftO=right");
    storage_export_close(export);
    buf_free(&chunk);
    replica_close(&r);
    replica_close(&copy);
}

/* Records a result without a namespace, and one for each of the namespaces 2 to 4. Its number is the namespace. */
static void record_placed(struct replica *r)
{
    CALLS(r, { 1, .result = "1" });
    for (r->placed_ns = 2; r->placed_ns <= 4; r->placed_ns++) {
        r->keep = (struct txn_keep){ .seconds = r->placed_ns % 2, .room_kib = 64 };
        CALLS(r, { r->placed_ns, .result = (char[]){ (char)('0' + r->placed_ns), '\0' } });
    }
    r->placed_ns = 0;
}

static const char *repeat_placed(struct replica *r)
{
    return CALLS(r, { .seq = 1 }, { .seq = 2 }, { .seq = 3 }, { .seq = 4 });
}

TEST(each_half_of_a_split_keeps_the_results_of_its_namespaces)
{
    for (size_t key_len = 4; key_len <= 5; key_len++) {
        struct replica r = replica_open();
        struct err e = { 0 };
        uint32_t slot;
        record_placed(&r);
        struct raft_ent ent = { .term = 1, .index = ++r.index[0], .type = RAFT_ENT_NORMAL };
        storage_apply_reset(r.apply);
        must(storage_apply_entry(r.apply, REGION, &ent, /* version */ 1, &slot));
        storage_apply_split(r.apply, REGION + 1);
        storage_apply_split_key(r.apply, bytes_from("\0\0\0\3k", key_len));
        CHECK_OK(storage_apply_run(r.fixture.store, r.apply, &e), e);
        CHECK_STR(repeat_placed(&r), key_len == 4 ? "O=1O=2O=O=" : "O=1O=2O=3O=");
        r.side = 1;
        CHECK_STR(repeat_placed(&r), "O=1O=O=3O=4");
        CHECK_EQ(rows_of_results(&r), key_len == 4 ? 5 : 6);
        replica_close(&r);
    }
}

/* A clear that is not placed must act as it does on the stores of earlier releases. */
TEST(a_placed_clear_deletes_the_results_that_may_be_of_its_namespace)
{
    for (int mode = 0; mode < 3; mode++) {
        struct replica r = replica_open();
        bool is_placed = mode > 0;
        uint32_t found;
        apply_set_sessions_max(r.fixture.store->apply, 0, /* in_memory */ mode == 2);
        record_placed(&r);
        begin_entry(&r);
        fixture_add(&r.entry, &(struct command){ .kind = COMMAND_CLEAR, .namespace_id = 3 });
        if (is_placed)
            storage_entry_place(&r.entry, STORAGE_ENTRY_HEADER);
        end_entry(&r, 1);
        CHECK_STR(repeat_placed(&r), is_placed ? "O=O=2O=O=4" : "O=1O=2O=3O=4");
        must(storage_find_results(r.fixture.store, REGION, 3, 9, &found, NULL));
        CHECK_EQ(found, is_placed ? 4 : 3);
        replica_close(&r);
    }
}

/* ---- Results that are kept ---- */

enum { KEEP_S = 10, ROOM_KIB = 40 };

/* Returns a text of up to 16 KiB. */
static const char *text_of_kib(size_t kib)
{
    static char text[(16 << 10) + 1];
    memset(text, 'v', sizeof text - 1);
    return text + sizeof text - 1 - (kib << 10);
}

static struct replica replica_that_keeps(uint32_t clients)
{
    struct replica r = replica_open();
    r.keep = (struct txn_keep){ KEEP_S, ROOM_KIB, 0 };
    apply_set_sessions_max(r.fixture.store->apply, clients, /* in_memory */ 1);
    return r;
}

TEST(a_kept_result_outlasts_later_ones_and_a_merge_until_its_time_is_over)
{
    struct replica r = replica_that_keeps(1);
    for (uint64_t seq = 1; seq <= 3 * SESSIONS_RESULT_ROWS; seq++)
        CHECK_STR(CALLS(&r, { seq, .result = seq == 1 ? "first" : text_of_kib(2) }), "O");
    split_or_merge(&r, REGION + 1, /* merges */ false);
    split_or_merge(&r, REGION + 1, /* merges */ true);
    r.ms = 5000 + KEEP_S * 1000 - 1;
    CALLS(&r, { 20, .result = "r" });
    CHECK_STR(CALLS(&r, { .seq = 1 }), "O=first");
    CALLS(&r, { 21, .result = "r" });
    CHECK_STR(CALLS(&r, { .seq = 1 }), "O=");
    replica_close(&r);
}

TEST(calls_wait_for_room_and_their_refusal_takes_their_acknowledgement)
{
    struct replica r = replica_that_keeps(4);
    const char *large = text_of_kib(16);
    CHECK_STR(CALLS(&r, { 1, large, .key = "a" }), "O");
    CHECK_STR(CALLS(&r, { 2, large, .key = "a" }, { 3, large, .key = "a" }, { 4, "r", .key = "a" }),
              "ABA");
    CHECK_STR(CALLS(&r, { 2, large, .key = "a" }, { 4, "r", .key = "a" }), "OO");
    CHECK_STR(CALLS(&r, { 3, large, .key = "a" }), "B");
    CHECK_BYTES(row_of(&r, "a").value, BYTES("3"));
    CHECK_STR(CALLS(&r, { 5, large, .answered = 2 }, { 6, large, .answered = 2 }), "AB");
    CHECK_EQ(rows_of_results(&r), 1);
    CHECK_STR(CALLS(&r, { 1, large, .client = 1 }), "O");
    CHECK_STR(CALLS(&r, { 1, large, .client = 2 }), "B");
    r.ms += KEEP_S * 1000;
    CHECK_STR(CALLS(&r, { 1, large, .client = 2 }), "O");
    replica_close(&r);
}

TEST(small_results_and_the_oldest_call_of_a_client_pass_those_that_wait)
{
    struct replica r = replica_that_keeps(4);
    const char *large = text_of_kib(13);
    CHECK_STR(CALLS(&r, { 2, .result = large }, { 3, .result = large }, { 4, .result = large }),
              "OOO");
    CHECK_STR(CALLS(&r, { 5, text_of_kib(2), .answered = 1 }), "B");
    CHECK_STR(CALLS(&r, { 1, text_of_kib(2), .answered = 1, .client = 1 }), "B");
    CHECK_STR(CALLS(&r, { 1, text_of_kib(2), .answered = 1 }), "O");
    uint64_t seq = 10;
    while (seq < 100 && strcmp(CALLS(&r, { seq, .result = "small" }), "O") == 0)
        seq++;
    CHECK_EQ(seq - 10, ROOM_KIB * 5 / 4 - 3 * 13 - 2);
    replica_close(&r);
}

/* Applies a step of the call 3, whose reply has six bytes. `part` NULL: its DECIDE. */
static struct storage_result reply_step(struct replica *r, uint64_t attempt, uint64_t offset,
                                        const char *part)
{
    struct txn_step step = step_of(part != NULL ? TXN_REPLY : TXN_DECIDE, attempt);
    step.keep = r->keep;
    step.keep.reply_bytes = 6;
    step.number = offset;
    step.result = BYTES(part != NULL ? part : "");
    r->seq = 3;
    return RUN(r, step, { KEY("a") });
}

TEST(a_decision_needs_all_parts_of_its_reply_and_a_repeat_gets_them)
{
    struct replica r = replica_that_keeps(4);
    RUN(&r, step_of(TXN_LOCK, 2), { PUT("a", "1") });
    CHECK_EQ(reply_step(&r, 1, 0, "ABC").rc, ERR_OK);
    CHECK_EQ(reply_step(&r, 2, 2, "cd").rc, ERR_ABORTED);
    CHECK_EQ(reply_step(&r, 2, 0, "ab").rc, ERR_OK);
    CHECK_EQ(reply_step(&r, 1, 3, "DEF").rc, ERR_ABORTED);
    CHECK_EQ(reply_step(&r, 2, 2, "cd").rc, ERR_OK);
    CHECK_EQ(reply_step(&r, 2, 0, "ab").rc, ERR_OK);
    CHECK_EQ(rows_of_results(&r), 2);
    CHECK_EQ(reply_step(&r, 2, 4, "efg").rc, ERR_INVALID_ARGUMENT);
    CHECK_EQ(reply_step(&r, 2, 0, NULL).rc, ERR_ABORTED);
    CHECK_STR(CALLS(&r, { .seq = 3 }), "A");
    CHECK_EQ(reply_step(&r, 2, 4, "ef").rc, ERR_OK);
    CHECK(reply_step(&r, 2, 0, NULL).committed);
    CHECK_STR(CALLS(&r, { .seq = 3 }), "O=abcdef");
    struct storage_result late = reply_step(&r, 4, 0, "xy");
    CHECK(late.is_repeat && !late.committed);
    CHECK_BYTES(buf_bytes(&late.value), BYTES("abcdef"));
    CALLS(&r, { 4, "", .answered = 4 });
    CHECK_EQ(rows_of_results(&r), 0);
    replica_close(&r);
}

TEST(a_merge_does_not_mix_the_parts_of_two_attempts)
{
    struct replica r = replica_that_keeps(4);
    reply_step(&r, 1, 0, "ABC");
    reply_step(&r, 1, 3, "DEF");
    split_or_merge(&r, REGION + 1, /* merges */ false);
    r.side = 1;
    RUN(&r, step_of(TXN_LOCK, 2), { PUT("a", "1") });
    reply_step(&r, 2, 0, "abc");
    reply_step(&r, 2, 3, "def");
    CHECK(reply_step(&r, 2, 0, NULL).committed);
    r.side = 0;
    split_or_merge(&r, REGION + 1, /* merges */ true);
    CHECK_STR(CALLS(&r, { .seq = 3 }), "O=abcdef");
    replica_close(&r);
}

/* After ERR_ABORTED the call would try again with the same number, for as long as no other client writes. */
TEST(a_call_whose_parts_are_evicted_needs_a_new_number)
{
    struct replica r = replica_that_keeps(1);
    CHECK_STR(CALLS(&r, { 9, "newer", .client = 1 }), "O");
    reply_step(&r, 1, 0, "ab");
    CHECK_EQ(reply_step(&r, 1, 2, "cd").rc, ERR_SESSION_EXPIRED);
    replica_close(&r);
}

TEST(the_first_part_takes_room_for_all_and_keeps_its_client_from_eviction)
{
    struct replica r = replica_that_keeps(1);
    struct txn_step step = step_of(TXN_REPLY, 1);
    step.keep = (struct txn_keep){ KEEP_S, ROOM_KIB, 30 << 10 };
    step.number = 0;
    step.result = BYTES("p");
    CHECK_STR(CALLS(&r, { 1, text_of_kib(16), .client = 1 }), "O");
    r.seq = 3;
    CHECK_EQ(RUN(&r, step, { KEY("a") }).rc, ERR_SERVER_IS_BUSY);
    CALLS(&r, { 2, "r", .answered = 2, .client = 1 });
    r.seq = 3;
    CHECK_EQ(RUN(&r, step, { KEY("a") }).rc, ERR_OK);
    CHECK_STR(CALLS(&r, { .seq = 2, .client = 1 }), "E=");
    CHECK_STR(CALLS(&r, { 4, .result = text_of_kib(16) }), "B");
    replica_close(&r);
}

TEST(the_largest_reply_leaves_room_for_other_calls)
{
    struct replica r = replica_that_keeps(4);
    struct txn_step step = step_of(TXN_REPLY, 1);
    r.keep.room_kib = 64 << 10;
    step.keep = (struct txn_keep){ KEEP_S, r.keep.room_kib, TXN_REPLY_MAX };
    step.number = 0;
    step.result = BYTES("p");
    CHECK_STR(CALLS(&r, { 1, "before", .client = 1 }), "O");
    r.seq = 3;
    CHECK_EQ(RUN(&r, step, { KEY("a") }).rc, ERR_OK);
    CHECK_STR(CALLS(&r, { 2, "after", .client = 1 }), "O");
    replica_close(&r);
}

TEST(repeats_of_one_batch_get_a_limited_number_of_bytes)
{
    enum { PART = 1 << 20, PARTS = 9 };
    struct replica r = replica_open();
    struct txn_step step = step_of(TXN_REPLY, 1);
    uint8_t *part = must_calloc(1, PART);
    step.keep = (struct txn_keep){ KEEP_S, ROOM_KIB, PARTS * PART };
    RUN(&r, step_of(TXN_LOCK, 1), { PUT("a", "1") });
    for (step.number = 0; step.number <= PARTS * PART; step.number += PART) {
        step.kind = step.number < PARTS * PART ? TXN_REPLY : TXN_DECIDE;
        step.result = bytes_from(part, step.kind == TXN_REPLY ? PART : 0);
        r.seq = 3;
        CHECK_EQ(RUN(&r, step, { KEY("a") }).rc, ERR_OK);
    }
    CALLS(&r, { .seq = 3 }, { .seq = 3 });
    CHECK_EQ(storage_apply_result(r.apply, 0, 0, NULL)->value.len, PARTS * PART);
    CHECK(storage_apply_result(r.apply, 0, 1, NULL)->no_room);
    free(part);
    replica_close(&r);
}

TEST_MAIN()
