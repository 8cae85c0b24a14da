/* The test takes the place of the procedures, of the sweeper's scans, and of the regions' clock. */
#include "timers.h"

#include "base/duration.h"
#include "base/hlc.h"
#include "base/test.h"
#include "sim_world/world.h"

static struct {
    struct sim_disk *disk;
    struct sim_world *world;
    struct txn_limits limits;
    struct node node;
    struct node_txn txn;
    struct txn_timers timers;
    struct txn_timers_part parts[2];
    struct spans_budget budget;
    struct spans spans[2];
    unsigned room, runs; /* of run_timer() */
    bool is_full[2];     /* by namespace */
    char last;           /* key that it has got */
} t;

uint64_t __wrap_region_hlc(const struct region_store *rs);
uint64_t __wrap_region_hlc(const struct region_store *rs)
{
    (void)rs;
    return hlc_pack(env_now(t.node.env) / MS, 0);
}

static uint64_t pause_as_long(struct region_store *rs, uint64_t took_ns)
{
    (void)rs;
    return took_ns;
}

static uint64_t in_ms(uint64_t ms)
{
    return __wrap_region_hlc(NULL) + hlc_pack(ms, 0);
}

static bool run_timer(void *procedures, uint32_t ns, struct bytes key)
{
    (void)procedures;
    if (t.room == 0 || t.is_full[ns])
        return false;
    t.room--;
    t.runs++;
    t.last = (char)key.data[0];
    return true;
}

static void begin(uint32_t agenda_bytes)
{
    memset(&t, 0, sizeof t);
    t.disk = sim_disk_new(1);
    t.world = sim_world_new(1, t.disk);
    t.limits = txn_limits_default;
    t.limits.sweep.agenda_bytes = agenda_bytes;
    t.node.env = sim_world_env(t.world);
    t.txn = (struct node_txn){ .node = &t.node, .limits = &t.limits, .run_timer = run_timer };
    t.room = 1000;
    txn_timers_init(&t.timers, &t.txn, /* seed */ 1);
    t.timers.worked = pause_as_long;
    t.budget = (struct spans_budget){ .bytes_max = SIZE_MAX, .rows = 1 };
    for (uint32_t i = 0; i < 2; i++) {
        txn_timers_part_init(&t.parts[i], &t.timers, /* ns */ i, &t.spans[i]);
        spans_init(&t.spans[i], &t.budget, BYTES(""));
        struct buf runs = { 0 };
        spans_begin_scan(&t.spans[i], UINT64_MAX, BYTES(""), &runs);
        buf_free(&runs);
    }
}

static void end(void)
{
    for (unsigned i = 0; i < 2; i++) {
        txn_timers_part_free(&t.parts[i]);
        spans_free(&t.spans[i]);
    }
    CHECK(t.timers.agenda.timed_bytes == 0 && !env_timer_active(&t.timers.wake));
    txn_timers_free(&t.timers);
    sim_world_close(t.world);
    sim_disk_free(t.disk);
}

static void note(unsigned part, const char *key, uint64_t due, bool is_found)
{
    txn_timers_note(&t.parts[part], &(struct txn_change){ .key = BYTES(key), .timer.due = due },
                    is_found, in_ms(0));
}

static unsigned runs_in(uint64_t ms)
{
    t.runs = 0;
    sim_world_run_for(t.world, ms * MS);
    return t.runs;
}

TEST(a_timer_starts_when_it_is_due_and_each_second_until_it_is_gone)
{
    begin(UINT32_MAX);
    note(0, "a", in_ms(730), /* is_found */ true);
    note(1, "b", in_ms(30), /* is_found */ false);
    CHECK_EQ(runs_in(29), 0);
    CHECK(runs_in(5) == 1 && t.last == 'b');
    note(1, "b", 0, /* is_found */ false);
    CHECK_EQ(runs_in(695), 0);
    CHECK(runs_in(5) == 1 && t.last == 'a');
    CHECK_EQ(runs_in(990), 0);
    CHECK_EQ(runs_in(20), 1);
    end();
}

TEST(a_timer_that_sets_itself_without_a_delay_waits_for_the_governor)
{
    begin(UINT32_MAX);
    note(0, "a", in_ms(10), /* is_found */ false);
    CHECK_EQ(runs_in(40), 1);
    note(0, "a", in_ms(0), /* is_found */ false);
    CHECK_EQ(runs_in(25), 0);
    CHECK_EQ(runs_in(10), 1);
    note(0, "a", in_ms(500), /* is_found */ false);
    note(0, "a", in_ms(0), /* is_found */ false); /* this is no step */
    CHECK_EQ(runs_in(2), 1);
    end();
}

TEST(a_step_over_regions_is_not_started_again_by_its_lock_and_waits_too)
{
    begin(UINT32_MAX);
    const struct txn_change locked = { .key = BYTES("a"),
                                       .timer.due = in_ms(0),
                                       .lock.attempt = 1 };
    note(0, "a", locked.timer.due, /* is_found */ false);
    CHECK_EQ(runs_in(10), 1);
    txn_timers_note(&t.parts[0], &locked, /* is_found */ false, in_ms(0));
    CHECK_EQ(runs_in(20), 0);
    note(0, "a", in_ms(0), /* is_found */ false);
    CHECK_EQ(runs_in(25), 0);
    CHECK_EQ(runs_in(10), 1);
    end();
}

TEST(a_backlog_goes_on_soon_and_in_its_order)
{
    begin(UINT32_MAX);
    t.room = 0;
    note(0, "c", in_ms(3), /* is_found */ false);
    note(1, "b", in_ms(2), /* is_found */ false);
    note(0, "a", in_ms(1), /* is_found */ false);
    CHECK_EQ(runs_in(50), 0);
    for (char key = 'a'; key <= 'c'; key++) {
        t.room = 1;
        CHECK(runs_in(10) == 1 && t.last == key);
    }
    end();
}

TEST(a_timer_passes_the_backlog_of_another_namespace)
{
    begin(UINT32_MAX);
    t.is_full[0] = true;
    note(0, "a", in_ms(1), /* is_found */ false);
    note(1, "b", in_ms(20), /* is_found */ false);
    CHECK(runs_in(30) == 1 && t.last == 'b');
    t.is_full[0] = false;
    CHECK(runs_in(10) == 1 && t.last == 'a');
    end();
}

TEST(timers_that_are_far_off_or_do_not_fit_are_left_to_a_scan)
{
    begin(/* agenda_bytes */ 1);
    note(0, "a", in_ms(60000), /* is_found */ false);
    CHECK_EQ(t.timers.agenda.timed_bytes, 0);
    CHECK(t.spans[0].due > in_ms(50000) && t.spans[0].due <= in_ms(55000));
    note(1, "b", in_ms(0), /* is_found */ true);
    note(1, "c", in_ms(0), /* is_found */ true);
    CHECK(!txn_timers_have_room_for_page(&t.parts[1], in_ms(0)) &&
          txn_timers_have_room_for_page(&t.parts[0], in_ms(0)));
    CHECK(runs_in(5) == 2 && t.timers.agenda.timed_bytes == 0);
    CHECK(t.spans[1].due <= in_ms(0));
    end();
}

TEST(a_page_does_not_bring_back_a_timer_that_has_gone_while_it_was_read)
{
    begin(UINT32_MAX);
    t.parts[0].agenda.reading = true;
    note(0, "a", 0, /* is_found */ false);
    note(0, "b", in_ms(10), /* is_found */ false);
    CHECK(runs_in(20) == 1 && t.last == 'b');
    note(0, "b", 0, /* is_found */ false);
    CHECK_EQ(runs_in(20), 0);
    note(0, "a", in_ms(0), /* is_found */ true);
    txn_timers_end_page(&t.parts[0]);
    CHECK_EQ(runs_in(3000), 0);
    CHECK_EQ(t.timers.agenda.timed_bytes, 0);
    end();
}

TEST_MAIN()
