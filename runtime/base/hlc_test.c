/* docs/internals/traps.md explains test names with a number (d41_...). */
#include "base/hlc.h"
#include "base/prng.h"
#include "base/test.h"

#include <jansson.h>
#include <pthread.h>

static struct hlc new_clock(uint32_t max_offset_ms)
{
    struct hlc h;
    hlc_init(&h, &(struct hlc_config){ .node_id = 1, .max_offset_ms = max_offset_ms });
    return h;
}

static uint64_t new_stamp(struct hlc *h, uint64_t wall_ms)
{
    uint64_t stamp = 0;
    CHECK_EQ(hlc_now(h, wall_ms, &stamp), ERR_OK);
    return stamp;
}

/* ---- Test vectors ---- */

static json_t *vectors(void)
{
    char path[600];
    snprintf(path, sizeof path, "%s/vectors/hlc.json", test_shared());
    json_t *root = json_load_file(path, 0, NULL);
    CHECK(root != NULL);
    return root;
}

static int64_t int_field(const json_t *row, const char *name)
{
    json_t *v = json_object_get(row, name);
    CHECK(json_is_integer(v));
    return json_integer_value(v);
}

static bool bool_field(const json_t *row, const char *name)
{
    json_t *v = json_object_get(row, name);
    CHECK(json_is_boolean(v));
    return json_is_true(v);
}

static uint64_t packed_stamp(const json_t *v)
{
    CHECK_EQ(json_array_size(v), 2);
    return hlc_pack((uint64_t)json_integer_value(json_array_get(v, 0)),
                    (uint32_t)json_integer_value(json_array_get(v, 1)));
}

TEST(hlc_vectors_sequences)
{
    json_t *root = vectors(), *sequence, *step;
    size_t i, k, steps = 0;
    json_array_foreach(json_object_get(root, "sequences"), i, sequence)
    {
        struct hlc h = new_clock(/* max_offset_ms */ 0);
        json_array_foreach(json_object_get(sequence, "steps"), k, step)
        {
            uint64_t have;
            if (strcmp(json_string_value(json_object_get(step, "do")), "now") == 0) {
                have = new_stamp(&h, (uint64_t)int_field(step, "phys"));
            } else {
                CHECK_EQ(hlc_observe(&h, 0, packed_stamp(json_object_get(step, "remote"))), ERR_OK);
                have = hlc_last(&h);
            }
            CHECK_EQ(have, packed_stamp(json_object_get(step, "expect")));
            steps++;
        }
    }
    CHECK_EQ(i, 6);
    CHECK(steps >= 30);
    json_decref(root);
}

TEST(hlc_vectors_max_offset)
{
    json_t *root = vectors(), *row;
    size_t i;
    json_array_foreach(json_object_get(json_object_get(root, "max_offset"), "cases"), i, row)
    {
        uint64_t wall = 5000000 + (uint64_t)int_field(row, "phys_ms"), stamp = 0;
        struct hlc h = new_clock((uint32_t)int_field(row, "max_offset_ms"));
        /* The last timestamp must be below `remote`: a remote timestamp that is not above the last one is always
         * accepted. */
        uint64_t before = new_stamp(&h, wall - 2000000);
        uint64_t remote = hlc_pack(wall + (uint64_t)int_field(row, "remote_ahead_ms"), 3);
        err_t want = bool_field(row, "accept") ? ERR_OK : ERR_HLC_REFUSED;
        CHECK_EQ(hlc_observe(&h, wall, remote), want);
        if (want != ERR_OK)
            CHECK_EQ(hlc_last(&h), before); /* a refused timestamp has no effect */
        CHECK_EQ(hlc_receive(&h, wall, remote, &stamp), want);
        if (want == ERR_OK)
            CHECK(stamp > remote);
        else
            CHECK(hlc_last(&h) == before && stamp == 0);
    }
    CHECK_EQ(i, 10);
    json_decref(root);
}

TEST(hlc_vectors_jumps)
{
    json_t *root = vectors(), *row;
    size_t i;
    int64_t jump;
    json_array_foreach(json_object_get(json_object_get(root, "forward_jump"), "cases"), i, row)
    {
        struct hlc_jump j = { 0 };
        uint32_t max_offset = (uint32_t)int_field(row, "max_offset_ms");
        /* the first reading has nothing to compare with */
        CHECK_EQ(hlc_jump_check(&j, /* wall_ms */ 10000, /* steady_ms */ 70, max_offset, &jump),
                 HLC_JUMP_NONE);
        /* a minute without a jump */
        CHECK_EQ(hlc_jump_check(&j, 70000, 60070, max_offset, &jump), HLC_JUMP_NONE);
        /* 100 ms later, the wall clock has jumped */
        enum hlc_jump_kind kind = hlc_jump_check(&j, (uint64_t)(70100 + int_field(row, "jump_ms")),
                                                 60170, max_offset, &jump);
        CHECK_EQ(jump, int_field(row, "jump_ms"));
        CHECK_EQ(kind == HLC_JUMP_FORWARD, bool_field(row, "fatal"));
    }
    CHECK_EQ(i, 7);
    json_array_foreach(json_object_get(json_object_get(root, "forward_jump"), "live_node"), i, row)
    {
        struct hlc_jump j = { 0 };
        uint32_t max_offset = bool_field(row, "check") ? 500 : 0;
        (void)hlc_jump_check(&j, /* wall_ms */ 10000, /* steady_ms */ 0, max_offset, &jump);
        enum hlc_jump_kind kind =
            hlc_jump_check(&j, (uint64_t)(10000 + int_field(row, "jump_ms")), 0, max_offset, &jump);
        CHECK_EQ(kind != HLC_JUMP_FORWARD, bool_field(row, "alive"));
    }
    json_array_foreach(json_object_get(json_object_get(root, "backward_jump"), "cases"), i, row)
    {
        struct hlc_jump j = { 0 };
        /* The limit and the jump are in ns, not in ms. hlc_jump_check() only compares them, so any unit works. */
        uint32_t max_offset = (uint32_t)int_field(row, "max_offset_ns");
        (void)hlc_jump_check(&j, 10000, 0, max_offset, &jump);
        enum hlc_jump_kind kind =
            hlc_jump_check(&j, (uint64_t)(10000 - int_field(row, "back_ns")), 0, max_offset, &jump);
        CHECK_EQ(kind == HLC_JUMP_BACKWARD, bool_field(row, "counted"));
    }
    CHECK_EQ(i, 2);
    json_decref(root);
}

TEST(hlc_vectors_bound)
{
    json_t *root = vectors(), *row;
    size_t i;
    json_array_foreach(json_object_get(json_object_get(root, "wall_upper_bound"), "cases"), i, row)
    {
        uint64_t bound = (uint64_t)int_field(row, "bound"), stamp;
        struct hlc h;
        hlc_init(&h, &(struct hlc_config){ .bound_ahead_ms = bound == 0 ? 0 : 10 });
        hlc_bound_saved(&h, bound);
        CHECK_EQ(hlc_now(&h, (uint64_t)int_field(row, "wall"), &stamp),
                 bool_field(row, "fatal") ? ERR_UNAVAILABLE : ERR_OK);
    }
    CHECK_EQ(i, 4);
    json_decref(root);
}

/* ---- Rules for new timestamps ---- */

/* Checks each case of the rule for receiving a timestamp in the HLC paper (see hlc.h). In the last three rows the wall
 * clock equals the physical part of the last timestamp, of the remote one, or of both. */
TEST(d41_hlc_receive_follows_the_rule_of_the_paper)
{
    static const struct {
        /* _p: physical part; _l: logical part */
        uint64_t last_p, last_l, remote_p, remote_l, wall, want_p, want_l;
    } rows[] = {
        { 100, 2, 90, 9, 80, 100, 3 },   /* the last timestamp is ahead */
        { 100, 2, 110, 9, 80, 110, 10 }, /* the remote timestamp is ahead */
        { 100, 2, 100, 7, 80, 100, 8 },  /* both are equal, remote.logical > last.logical */
        { 100, 7, 100, 2, 80, 100, 8 },  /* both are equal, remote.logical < last.logical */
        { 100, 2, 110, 9, 120, 120, 0 }, /* the wall clock is ahead */
        { 100, 2, 100, 7, 100, 100, 8 }, /* all three are equal */
        { 100, 2, 90, 7, 100, 100, 3 },  { 90, 2, 100, 7, 100, 100, 8 },
    };
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        struct hlc h = new_clock(500);
        uint64_t stamp;
        CHECK_EQ(
            hlc_observe(&h, rows[i].last_p, hlc_pack(rows[i].last_p, (uint32_t)rows[i].last_l)),
            ERR_OK);
        CHECK_EQ(hlc_receive(&h, rows[i].wall,
                             hlc_pack(rows[i].remote_p, (uint32_t)rows[i].remote_l), &stamp),
                 ERR_OK);
        CHECK_EQ(stamp, hlc_pack(rows[i].want_p, (uint32_t)rows[i].want_l));
        CHECK_EQ(hlc_last(&h), stamp);
    }
}

TEST(hlc_order_is_physical_logical_node)
{
    static const struct hlc_parts sorted[] = {
        { 1, 9, 9 }, { 2, 0, 9 }, { 2, 1, 0 }, { 2, 1, 7 }, { 3, 0, 0 }
    };
    for (int i = 0; i < 5; i++)
        for (int k = 0; k < 5; k++)
            CHECK_EQ((hlc_compare(sorted[i], sorted[k]) > 0) -
                         (hlc_compare(sorted[i], sorted[k]) < 0),
                     (i > k) - (i < k));
    struct hlc_parts s = hlc_unpack(hlc_pack(HLC_PHYSICAL_MAX, 5), 3);
    CHECK(s.physical == HLC_PHYSICAL_MAX && s.logical == 5 && s.node_id == 3);
}

/* The wall clock is set back an hour. Before it has caught up, the node makes more timestamps than the logical part
 * can count (65536). The timestamps must still grow: the logical part carries into the physical part. */
TEST(hlc_grows_when_the_wall_clock_is_set_back_an_hour)
{
    struct hlc h = new_clock(500);
    uint64_t hour = 3600 * 1000, wall = 10 * hour, last = new_stamp(&h, wall);
    for (int i = 0; i < 200000; i++) {
        uint64_t next = new_stamp(&h, wall - hour + (uint64_t)i / 1000);
        CHECK(next > last);
        last = next;
    }
    CHECK(hlc_physical(last) < wall + 10); /* physical has grown, but not much */
    CHECK_EQ(hlc_physical(new_stamp(&h, wall + 100)), wall + 100);
}

TEST(d42_hlc_logical_overflow_carries_then_refuses_and_never_wraps)
{
    struct hlc h = new_clock(/* max_offset_ms */ 2);
    uint64_t last = new_stamp(&h, 100), next, made = 1;
    err_t rc;
    while ((rc = hlc_now(&h, 100, &next)) == ERR_OK) {
        CHECK(next > last);
        last = next;
        made++;
    }
    CHECK_EQ(rc, ERR_OVERFLOW);
    CHECK_EQ(made, 3 * 65536); /* milliseconds 100 to 102; 102 is the wall clock + max_offset */
    CHECK_EQ(last, hlc_pack(102, HLC_LOGICAL_MAX));
    CHECK_EQ(hlc_last(&h), last);
    CHECK_EQ(hlc_receive(&h, 100, hlc_pack(101, 0), &next), ERR_OVERFLOW);
    /* the wall clock has advanced, so there are timestamps again */
    CHECK_EQ(new_stamp(&h, 101), hlc_pack(103, 0));
    CHECK_EQ(hlc_observe(&h, 101, hlc_pack(103, HLC_LOGICAL_MAX)), ERR_OK);
    CHECK_EQ(hlc_now(&h, 101, &next), ERR_OVERFLOW);
    CHECK_EQ(hlc_now(&h, HLC_PHYSICAL_MAX + 1, &next), ERR_OVERFLOW);
    /* without a limit of the offset, the greatest timestamp still has no successor */
    struct hlc end = new_clock(/* max_offset_ms */ 0);
    CHECK_EQ(hlc_observe(&end, 0, UINT64_MAX), ERR_OK);
    CHECK_EQ(hlc_now(&end, 5, &next), ERR_OVERFLOW);
}

/* The wall clock was set back, so the node finds timestamps in its own data that are far ahead of the wall clock. New
 * timestamps must be above the stored ones. */
TEST(hlc_continues_above_timestamps_of_its_own_data)
{
    struct hlc h = new_clock(500);
    hlc_observe_stored(&h, hlc_pack(9000000, 7));
    CHECK_EQ(new_stamp(&h, 1000000), hlc_pack(9000000, 8));
    hlc_observe_stored(&h, hlc_pack(5, 0));
    CHECK_EQ(new_stamp(&h, 1000000), hlc_pack(9000000, 9));
}

/* A timestamp from a node whose clock is far ahead must be refused. After our wall clock is set back, our own earlier
 * timestamps are far ahead too, but they must be accepted. */
TEST(d43_hlc_refuses_far_future_timestamps_but_not_its_own)
{
    struct hlc h = new_clock(500);
    uint64_t mine = new_stamp(&h, 1000000), next;
    CHECK_EQ(hlc_receive(&h, 1000000, hlc_pack(1000501, 0), &next), ERR_HLC_REFUSED);
    CHECK_EQ(hlc_last(&h), mine);
    CHECK_EQ(hlc_receive(&h, 1000000, hlc_pack(1000500, 9), &next), ERR_OK);
    CHECK_EQ(next, hlc_pack(1000500, 10));
    /* the clock was set back; a timestamp that is not above our last one is accepted */
    CHECK_EQ(hlc_receive(&h, 1000, next, &next), ERR_OK);
    CHECK_EQ(next, hlc_pack(1000500, 11));
    CHECK_EQ(hlc_observe(&h, 1000, next + 1), ERR_HLC_REFUSED);
}

TEST(hlc_needs_a_saved_bound_and_wants_the_next_one_early)
{
    struct hlc h;
    uint64_t stamp, wall = 1000;
    hlc_init(&h, &(struct hlc_config){ .max_offset_ms = 500, .bound_ahead_ms = 100 });
    CHECK_EQ(hlc_now(&h, wall, &stamp), ERR_UNAVAILABLE);
    uint64_t bound = hlc_bound_wanted(&h, wall);
    CHECK(bound > wall + 100 - 1);
    CHECK_EQ(hlc_now(&h, wall, &stamp), ERR_UNAVAILABLE); /* the new bound is not saved yet */
    hlc_bound_saved(&h, bound);
    CHECK_EQ(hlc_bound_wanted(&h, wall), 0);
    /* each wanted bound is saved at once, so hlc_now() never fails; one is due about every 50 ms */
    unsigned saves = 0;
    for (; wall < 3000; wall++) {
        CHECK_EQ(hlc_now(&h, wall, &stamp), ERR_OK);
        uint64_t wanted = hlc_bound_wanted(&h, wall);
        if (wanted != 0) {
            CHECK(wanted > bound);
            hlc_bound_saved(&h, bound = wanted);
            saves++;
        }
    }
    CHECK(saves >= 20 && saves <= 45);
    /* timestamps are given up to the bound, and not above it */
    CHECK_EQ(hlc_now(&h, bound, &stamp), ERR_OK);
    CHECK_EQ(hlc_now(&h, bound + 1, &stamp), ERR_UNAVAILABLE);
    hlc_bound_saved(&h, bound - 50); /* a late result of an older save has no effect */
    CHECK_EQ(hlc_now(&h, bound + 1, &stamp), ERR_UNAVAILABLE);
}

/* The bound is only an upper limit. However far ahead it is, timestamps follow the wall clock. */
TEST(d48_hlc_bound_is_only_an_upper_limit)
{
    struct hlc h;
    uint64_t stamp;
    hlc_init(&h, &(struct hlc_config){ .max_offset_ms = 500, .bound_ahead_ms = 3000 });
    hlc_bound_saved(&h, hlc_bound_wanted(&h, 1000));
    for (uint64_t wall = 1000; wall < 1100; wall++) {
        CHECK_EQ(hlc_now(&h, wall, &stamp), ERR_OK);
        CHECK_EQ(stamp, hlc_pack(wall, 0));
    }
}

/* The node runs, crashes and restarts, while the wall clock jumps in both directions. Each run
 * starts with the bound that was saved last. Some saves fail. Each timestamp must be above all earlier ones. */
TEST(hlc_grows_across_restarts_with_any_clock)
{
    struct prng p;
    prng_seed(&p, 4);
    uint64_t saved = 0, last = 0, wall = 1u << 30;
    unsigned stamps = 0, restarts = 0;
    for (int run = 0; run < 300; run++, restarts++) {
        struct hlc h;
        hlc_init(&h, &(struct hlc_config){
                         .max_offset_ms = 500, .bound_ahead_ms = 200, .saved_bound_ms = saved });
        wall += prng_below(&p, 8000);
        wall -= prng_below(&p, 8000);
        for (int i = 0; i < 100; i++) {
            uint64_t wanted = hlc_bound_wanted(&h, wall);
            if (wanted != 0 && prng_chance(&p, 9, 10))
                hlc_bound_saved(&h, saved = wanted);
            uint64_t stamp;
            err_t rc = hlc_now(&h, wall, &stamp);
            CHECK(rc == ERR_OK || rc == ERR_UNAVAILABLE);
            if (rc == ERR_OK) {
                CHECK(stamp > last);
                CHECK(hlc_physical(stamp) <= saved);
                last = stamp;
                stamps++;
            }
            wall += prng_below(&p, 50);
        }
    }
    CHECK(stamps > 20000 && restarts == 300);
}

/* Each run begins above the bound that the last one has saved. A node that restarts every 10 ms must not add
 * bound_ahead_ms each time: other nodes would soon refuse its timestamps. */
TEST(hlc_quick_restarts_do_not_move_timestamps_further_ahead)
{
    struct hlc other = new_clock(500);
    uint64_t saved = 0, stamp;
    for (uint64_t wall = 1000; wall < 2000; wall += 10) {
        struct hlc h;
        hlc_init(&h, &(struct hlc_config){
                         .max_offset_ms = 500, .bound_ahead_ms = 200, .saved_bound_ms = saved });
        saved = hlc_bound_wanted(&h, wall);
        hlc_bound_saved(&h, saved);
        CHECK_EQ(hlc_now(&h, wall, &stamp), ERR_OK);
        CHECK(hlc_ahead(&h, wall) <= 200);
        CHECK_EQ(hlc_observe(&other, wall, stamp), ERR_OK);
    }
}

TEST(hlc_ahead_and_uncertainty)
{
    struct hlc h = new_clock(500);
    (void)new_stamp(&h, 10000);
    CHECK_EQ(hlc_ahead(&h, 10000), 0);
    CHECK_EQ(hlc_ahead(&h, 9000), 1000);
    struct hlc_interval i = hlc_uncertainty(&h, 9000);
    CHECK(i.earliest_ms == 8500 && i.latest_ms == 10500);
    CHECK_EQ(hlc_uncertainty(&h, 100).earliest_ms, 0);
}

/* ---- Threads ---- */

enum { THREADS = 8, STAMPS_PER_THREAD = 20000 };

struct stamp_maker {
    struct hlc *h;
    uint64_t *stamps;
    uint64_t seed;
};

static void *make_stamps(void *user)
{
    struct stamp_maker *w = user;
    struct prng p;
    prng_seed(&p, w->seed);
    for (size_t i = 0; i < STAMPS_PER_THREAD; i++)
        while (hlc_now(w->h, 1000000 + prng_below(&p, 400), &w->stamps[i]) != ERR_OK)
            continue;
    return NULL;
}

static int by_value(const void *a, const void *b)
{
    uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;
    return (x > y) - (x < y);
}

TEST(hlc_grows_under_concurrent_calls)
{
    struct hlc h = new_clock(500);
    uint64_t *all = calloc(THREADS * STAMPS_PER_THREAD, sizeof *all);
    struct stamp_maker w[THREADS];
    pthread_t t[THREADS];
    for (size_t i = 0; i < THREADS; i++) {
        w[i] = (struct stamp_maker){ &h, all + i * STAMPS_PER_THREAD, i };
        CHECK_EQ(pthread_create(&t[i], NULL, make_stamps, &w[i]), 0);
    }
    for (size_t i = 0; i < THREADS; i++)
        pthread_join(t[i], NULL);
    for (size_t i = 0; i < THREADS; i++)
        for (size_t k = 1; k < STAMPS_PER_THREAD; k++)
            CHECK(w[i].stamps[k] > w[i].stamps[k - 1]);
    qsort(all, THREADS * STAMPS_PER_THREAD, sizeof *all, by_value);
    for (size_t i = 1; i < THREADS * STAMPS_PER_THREAD; i++)
        CHECK(all[i] > all[i - 1]);
    CHECK_EQ(all[THREADS * STAMPS_PER_THREAD - 1], hlc_last(&h));
    free(all);
}

/* Each event happens on a random node, which has received the timestamp of the event before. The clocks of the nodes
 * differ by up to 400 ms. Nevertheless the timestamps of the events must grow. */
TEST(hlc_grows_along_messages_between_nodes)
{
    struct prng p;
    prng_seed(&p, 9);
    struct hlc node[4];
    uint64_t skew[4], last[4] = { 0 }, previous = 0, wall = 1000000;
    for (size_t i = 0; i < 4; i++) {
        node[i] = new_clock(500);
        skew[i] = prng_below(&p, 400);
    }
    uint64_t *seen = calloc(40000, sizeof *seen);
    for (size_t n = 0; n < 40000; n++, wall += prng_below(&p, 2)) {
        size_t receiver = prng_below(&p, 4);
        uint64_t stamp;
        CHECK_EQ(hlc_receive(&node[receiver], wall + skew[receiver], previous, &stamp), ERR_OK);
        CHECK(stamp > previous && stamp > last[receiver]);
        previous = last[receiver] = stamp;
        seen[n] = stamp;
        CHECK(hlc_physical(stamp) <= wall + 400 + 1);
    }
    for (size_t n = 1; n < 40000; n++)
        CHECK(seen[n] > seen[n - 1]);
    free(seen);
}

TEST_MAIN()
