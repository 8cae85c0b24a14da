/* A write that holds its region while it is computed. */
#include "testing/fixture_change.inc"

#include "region/hold.h"

struct holder {
    struct region_hold hold;
    struct machine *machine;
    bool is_granted, is_done;
    struct command command;
    struct bytes body;
};

static void granted(struct region_hold *h)
{
    container_of(h, struct holder, hold)->is_granted = true;
}

static void ended(struct region_write *w)
{
    container_of(w, struct holder, hold.write)->is_done = true;
}

static void hold(struct machine *m, struct holder *h, uint64_t timeout_ns)
{
    *h = (struct holder){ .machine = m, .hold.granted = granted, .hold.ns = 1 };
    h->hold.write =
        (struct region_write){ .deadline = env_now(m->env) + timeout_ns, .done = ended };
    region_hold(m->regions, 1, &h->hold);
}

static void hold_now(struct cluster *c, struct holder *h)
{
    hold(leader(c), h, 60 * SECOND);
    run_for(c, 100 * MS);
    CHECK(h->is_granted && !h->is_done);
}

/* Puts "held" at the key "k", unless the hold has ended. Returns the result. */
static err_t propose(struct cluster *c, struct holder *h)
{
    struct region_write *w = &h->hold.write;
    h->body = BYTES("\x10\x01\x1a\x01k\x22\x04held");
    CHECK_EQ(command_decode(COMMAND_RAW_PUT, h->body, &h->command, NULL), ERR_OK);
    if (h->is_done)
        return w->rc;
    w->commands = &h->command;
    w->bodies = &h->body;
    w->count = 1;
    region_hold_propose(&h->hold);
    env_timer_start(h->machine->env, &h->machine->kick, 0);
    run_for(c, 3 * SECOND);
    CHECK(h->is_done);
    return w->rc;
}

TEST(hold_begins_after_earlier_writes_and_keeps_later_ones_waiting)
{
    struct cluster *c = cluster_new(1);
    struct machine *m = leader(c);
    struct put before, after;
    struct holder h;
    put_start(m, &before, "k", "before", 10 * SECOND);
    hold(m, &h, 10 * SECOND);
    put_start(m, &after, "k", "after", 10 * SECOND);
    for (int i = 0; i < 10000 && !h.is_granted; i++)
        run_for(c, MS / 100);
    CHECK(h.is_granted && before.done);
    run_for(c, SECOND);
    CHECK(!after.done);
    CHECK_STR(get_now(c, m, "k"), "before");
    CHECK_EQ(propose(c, &h), ERR_OK);
    CHECK(after.done && after.write.hlc == h.hold.write.hlc); /* they share an entry */
    CHECK_STR(get_now(c, m, "k"), "after");
    cluster_free(c);
}

TEST(other_namespaces_pass_a_hold_and_leave_it_intact)
{
    struct cluster *c = cluster_new(1);
    struct holder h,
        second = { .hold = { { .deadline = UINT64_MAX, .done = ended }, granted, .ns = 3 } };
    struct put own, other = { .bytes = "\x10\x02\x1a\x01k" };
    hold_now(c, &h);
    put_start(h.machine, &own, "k", "after", 10 * SECOND);
    region_hold(h.machine->regions, 1, &second.hold);
    put_propose(h.machine, &other, COMMAND_RAW_PUT, other.bytes + 5, 10 * SECOND);
    run_for(c, SECOND);
    CHECK(second.is_granted && other.done && other.write.rc == ERR_OK && !own.done);
    CHECK_EQ(propose(c, &h), ERR_OK);
    CHECK_STR(get_now(c, h.machine, "k"), "after");
    CHECK(region_hold_release(&second.hold));
    cluster_free(c);
}

TEST(write_that_has_expired_behind_a_hold_is_not_done)
{
    struct cluster *c = cluster_new(1);
    struct holder h;
    struct put other = { .bytes = "\x10\x02\x1a\x01k" };
    hold_now(c, &h);
    put_propose(h.machine, &other, COMMAND_RAW_PUT, other.bytes + 5, /* timeout_ns */ 0);
    wait_for(c, &other);
    CHECK_EQ(other.write.rc, ERR_DEADLINE_EXCEEDED);
    CHECK(region_hold_release(&h.hold));
    cluster_free(c);
}

static bool hold_behind(struct holder *h, const struct holder *earlier)
{
    *h = (struct holder){ .machine = earlier->machine, .hold.ns = 1 };
    h->hold.write = (struct region_write){ .deadline = UINT64_MAX, .done = ended };
    return region_hold_behind(&h->hold, &earlier->hold);
}

TEST(hold_behind_another_gets_the_next_entry_unless_a_write_is_between)
{
    struct cluster *c = cluster_new(1);
    struct holder first, second, third;
    struct put between;
    hold_now(c, &first);
    CHECK(hold_behind(&second, &first));
    put_start(leader(c), &between, "k", "between", 60 * SECOND);
    CHECK(!hold_behind(&third, &second));
    CHECK_EQ(propose(c, &first), ERR_OK);
    CHECK(!between.done);
    CHECK_EQ(propose(c, &second), ERR_OK);
    CHECK_STR(get_now(c, leader(c), "k"), "between");
    cluster_free(c);
}

TEST(hold_that_is_released_adds_no_entry)
{
    struct cluster *c = cluster_new(2);
    struct holder h;
    struct put after;
    hold_now(c, &h);
    raft_index last = info_of(h.machine, 1).last;
    put_start(h.machine, &after, "k", "after", 10 * SECOND);
    CHECK(region_hold_release(&h.hold));
    wait_for(c, &after);
    CHECK(!h.is_done);
    CHECK_EQ(info_of(h.machine, 1).last, last + 1);
    cluster_free(c);
}

TEST(hold_is_broken_by_a_split)
{
    struct cluster *c = cluster_new(3);
    struct holder h;
    CHECK_EQ(put_now(c, leader(c), "k", "old"), ERR_OK);
    hold_now(c, &h);
    split_at(c, 1, "x", 20);
    CHECK_EQ(propose(c, &h), ERR_EPOCH_NOT_MATCH);
    CHECK_STR(get_now(c, leader(c), "k"), "old");
    cluster_free(c);
}

TEST(hold_is_broken_by_another_leader_even_if_the_first_returns)
{
    struct cluster *c = cluster_new(4);
    struct holder h;
    hold_now(c, &h);
    hand_over(c, 1, follower(c, 1));
    CHECK_EQ(put_now(c, leader(c), "k", "other"), ERR_OK);
    hand_over(c, 1, h.machine);
    err_t rc = propose(c, &h);
    CHECK(rc == ERR_NOT_LEADER || rc == ERR_EPOCH_NOT_MATCH);
    CHECK_STR(get_now(c, h.machine, "k"), "other");
    cluster_free(c);
}

TEST(hold_ends_at_its_deadline_and_is_refused_by_a_follower)
{
    struct cluster *c = cluster_new(5);
    struct holder h;
    hold(leader(c), &h, SECOND);
    CHECK_EQ(put_now(c, h.machine, "k", "after"), ERR_OK);
    CHECK(h.is_granted && h.is_done && h.hold.write.rc == ERR_DEADLINE_EXCEEDED);
    hold(follower(c, 1), &h, SECOND);
    CHECK(!h.is_granted && h.is_done && h.hold.write.rc == ERR_NOT_LEADER);
    cluster_free(c);
}

/* For some seconds, a put to namespace 1 follows a put of `size` bytes to `ns`. */
static struct contention contention_beside(struct cluster *c, uint32_t ns, size_t size)
{
    static const uint8_t value[100000];
    struct buf encoded = { 0 };
    struct command command;
    pb_append_u64(&encoded, /* namespace_id */ 2, ns);
    pb_append_bytes(&encoded, /* key */ 3, BYTES("k"));
    pb_append_bytes(&encoded, /* value */ 4, bytes_from(value, size));
    struct bytes body = buf_bytes(&encoded);
    CHECK_EQ(command_decode(COMMAND_RAW_PUT, body, &command, NULL), ERR_OK);
    for (int i = 0; i < 5; i++) {
        struct put first = { .write = { &command, &body, 1, UINT64_MAX, .done = put_done } }, put;
        region_propose(leader(c)->regions, &first.write);
        put_start(leader(c), &put, "k", "v", 10 * SECOND);
        run_for(c, SECOND);
        CHECK(first.done && put.done);
    }
    buf_free(&encoded);
    return info_of(leader(c), 1).contention;
}

TEST(only_large_writes_that_delay_another_namespace_are_contention)
{
    struct cluster *c = cluster_new(1);
    leader(c);
    run_for(c, SECOND);
    CHECK(contention_beside(c, 1, 100000).share == 0);
    CHECK(contention_beside(c, 65, 100).share == 0);
    struct contention found = contention_beside(c, 65, 100000);
    CHECK(found.share > 0.05 && found.cause == 65 && found.victim == 1 && found.batched.max == 0);
    run_for(c, 60 * SECOND);
    CHECK(info_of(leader(c), 1).contention.share < 0.05);
    cluster_free(c);
}

TEST(region_reports_the_namespaces_that_a_batch_has_written_to)
{
    struct cluster *c = cluster_new(1);
    struct bytes bodies[] = { BYTES("\x10\x03\x1a\x01k"), BYTES("\x10\x01\x1a\x01k") };
    struct command commands[2];
    struct put batch = { .write = { commands, bodies, 2, UINT64_MAX, .done = put_done } };
    for (int i = 0; i < 2; i++)
        CHECK_EQ(command_decode(COMMAND_RAW_PUT, bodies[i], &commands[i], NULL), ERR_OK);
    region_propose(leader(c)->regions, &batch.write);
    run_for(c, 600 * SECOND);
    struct contention found = info_of(leader(c), 1).contention;
    CHECK(found.batched.min == 1 && found.batched.max == 3);
    cluster_free(c);
}

TEST_MAIN()
