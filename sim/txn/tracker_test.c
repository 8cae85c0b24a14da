/* Values repeat, and the tracker still knows which request has written which. */
#include "sim_txn/tracker.h"

#include "base/test.h"

static size_t call_put(struct tracker *tr, unsigned keys, uint64_t value)
{
    struct tracker_request q = tracker_blank();
    q.puts = keys;
    q.number = value;
    return tracker_call(tr, &q);
}

static void apply_put(struct tracker *tr, unsigned key, const char *value)
{
    uint64_t stamp = tr->now + 1;
    tracker_apply(tr, &(struct txn_change){ .kind = TXN_CHANGE_PUT,
                                            .key = tracker_name(key),
                                            .value = BYTES(value),
                                            .version = stamp,
                                            .stamp = stamp });
}

static void put(struct tracker *tr, unsigned key, const char *value)
{
    size_t request = call_put(tr, 1u << key, tracker_number(BYTES(value)));
    apply_put(tr, key, value);
    tracker_answer(tr, request, ERR_OK);
}

TEST(value_is_free_when_no_request_can_put_it_any_more)
{
    struct tracker tr;
    tracker_init(&tr);
    size_t refused = call_put(&tr, 1, 2), lost = call_put(&tr, 3, 1);
    tracker_repeat(&tr, refused);
    tracker_answer(&tr, refused, ERR_SERVER_IS_BUSY);
    tracker_answer(&tr, lost, ERR_UNDETERMINED);
    CHECK_EQ(tracker_free_value(&tr, 1, 0), 3);
    CHECK_EQ(tracker_free_value(&tr, 2, 0), 2);
    CHECK_EQ(tracker_free_value(&tr, 4, 0), 1);
    tracker_answer(&tr, refused, ERR_SERVER_IS_BUSY);
    CHECK_EQ(tracker_free_value(&tr, 1, 0), 2);
    apply_put(&tr, 1, "1");
    CHECK_EQ(tracker_free_value(&tr, 2, 0), 1);
    CHECK_EQ(tracker_free_value(&tr, 3, 0), 2);
    tracker_free(&tr);
}

TEST(commit_is_disturbed_only_by_what_happens_while_it_is_under_way)
{
    struct tracker tr;
    tracker_init(&tr);
    tracker_disturb(&tr);
    put(&tr, 0, "1");
    CHECK_EQ(tr.disturbed_commits, 0);
    size_t refused = call_put(&tr, 1, 2), torn = call_put(&tr, 6, 3), late = call_put(&tr, 8, 4);
    apply_put(&tr, 1, "3");
    apply_put(&tr, 3, "4");
    tracker_disturb(&tr);
    tracker_answer(&tr, refused, ERR_CONFLICT);
    apply_put(&tr, 2, "3");
    CHECK_EQ(tr.disturbed_commits, 1);
    tracker_answer(&tr, torn, ERR_OK);
    tracker_answer(&tr, late, ERR_OK);
    CHECK_EQ(tr.disturbed_commits, 2);
    tracker_free(&tr);
}

TEST(read_may_show_an_old_value_only_if_it_has_returned)
{
    for (int returns = 0; returns < 2; returns++) {
        struct tracker tr;
        struct tracker_request q = tracker_blank();
        tracker_init(&tr);
        put(&tr, 0, "1");
        put(&tr, 0, "2");
        size_t read = tracker_call(&tr, &q);
        put(&tr, 0, returns ? "1" : "2");
        tracker_answer(&tr, read, ERR_OK);
        tracker_see(&tr, read, 0, /* version */ 0, BYTES("1"));
        tracker_check(&tr);
        CHECK_EQ(tr.error.code == ERR_OK, returns);
        tracker_free(&tr);
    }
}

TEST(ids_may_go_back_only_between_calls_of_different_regions)
{
    for (unsigned region = 2; region <= 4; region += 2) {
        struct tracker tr;
        struct tracker_request q = tracker_blank();
        tracker_init(&tr);
        q.call = (struct tracker_call){ .is_call = true, .unique = "b", .region = 3 };
        tracker_answer(&tr, tracker_call(&tr, &q), ERR_OK);
        q.call = (struct tracker_call){ .is_call = true, .unique = "a", .region = region };
        tracker_answer(&tr, tracker_call(&tr, &q), ERR_OK);
        tracker_check(&tr);
        CHECK_EQ(tr.error.code == ERR_OK, region == 4);
        tracker_free(&tr);
    }
}

TEST_MAIN()
