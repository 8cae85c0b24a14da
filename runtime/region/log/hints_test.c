/* Followers of a busy leader apply with its hints (hints.h). The memory engine checks each of them. */
#include "region/changes.h"
#include "testing/fixture_change.inc"

enum { KEYS = 60 };

static void allow_hints(struct cluster *c, bool allow)
{
    for (unsigned i = 0; i < c->count; i++) {
        region_store_allow_hints(c->machines[i].regions, allow);
        c->machines[i].regions->config.limits.busy_entries = 1;
    }
}

static struct cluster *cluster_with_hints(void)
{
    struct cluster *c = cluster_new(1);
    c->in_order = true;
    leader(c);
    run_for(c, 120 * SECOND); /* a new replica gives none */
    allow_hints(c, true);
    return c;
}

/* Writes keys of the region, and returns how many hints a follower has used for them. */
static uint64_t hints_for_puts(struct cluster *c, uint64_t region)
{
    struct machine *m = leader_of(c, region);
    const struct region_stats *stats = region_stats(follower(c, region)->regions);
    uint64_t before = stats->hints_used;
    for (int i = 0; i < KEYS; i++)
        put_step(c, m, (char[]){ 'k', (char)('0' + i), 0 }, 100);
    run_for(c, SECOND);
    return stats->hints_used - before;
}

/* The store is not busy during its first tick. */
static bool gets_hints(struct cluster *c, uint64_t region)
{
    uint64_t count = hints_for_puts(c, region);
    CHECK(count == 0 || count >= KEYS - 12);
    return count > 0;
}

TEST(followers_get_hints_for_new_and_replaced_rows_also_from_the_next_leader)
{
    struct cluster *c = cluster_with_hints();
    CHECK(gets_hints(c, 1));
    CHECK(gets_hints(c, 1));
    hand_over(c, 1, follower(c, 1));
    CHECK(gets_hints(c, 1));
    for (unsigned i = 0; i < c->count; i++) {
        const struct region_stats *stats = region_stats(c->machines[i].regions);
        CHECK(stats->hints_wrong == 0 && stats->hints_refused == 0);
    }
    compare(c, 1);
    cluster_free(c);
}

TEST(no_message_of_hints_is_sent_before_they_are_allowed)
{
    struct cluster *c = cluster_with_hints();
    struct machine *m = leader(c);
    struct region_message sent;
    allow_hints(c, false);
    CHECK(!gets_hints(c, 1));
    region_changes_keep_previous(m->regions, 1);
    for (int allow = 0; allow < 2; allow++) {
        allow_hints(c, allow);
        region_hints_send(region_find(m->regions, 1));
        region_send_flush(m->regions);
        CHECK_EQ(is_sent(m, follower(c, 1)->id, 1, REGION_MSG_HINTS, &sent), allow);
    }
    cluster_free(c);
}

TEST(a_watcher_of_previous_values_stops_hints_for_a_while_also_after_a_split_and_a_transfer)
{
    struct cluster *c = cluster_with_hints();
    for (unsigned i = 0; i < c->count; i++)
        c->machines[i].regions->config.limits.previous_ticks = 300;
    region_changes_keep_previous(leader(c)->regions, 1);
    CHECK(!gets_hints(c, 1));
    hand_over(c, 1, follower(c, 1));
    CHECK(!gets_hints(c, 1));
    split_at(c, 1, "j", 20);
    CHECK(!gets_hints(c, 20));
    merge(c, 1, 20);
    wait_until_removed(c, 20);
    CHECK(!gets_hints(c, 1));
    run_for(c, 30 * SECOND);
    CHECK(gets_hints(c, 1));
    cluster_free(c);
}

/* No comparison is due for a day. */
TEST(a_leader_with_wrong_rows_stops_its_hints_and_is_outvoted_at_once)
{
    struct cluster *c = cluster_with_hints();
    struct machine *m = leader(c), *f = follower(c, 1);
    struct err e = { 0 };
    CHECK(gets_hints(c, 1));
    put_step(c, m, "other", 1);
    run_for(c, SECOND);
    struct storage_range keys = region_meta_keys(&region_find(m->regions, 1)->meta);
    CHECK_OK(storage_delete_range(m->store, &keys, &e), e);
    m->regions->comparison.due_ns = env_now(m->env) + 10 * SECOND;
    CHECK_EQ(hints_for_puts(c, 1), 0);
    CHECK(region_stats(f->regions)->hints_wrong == 1 && info_of(m, 1).differing == 0);
    CHECK(!region_hints_are_given(region_find(m->regions, 1)));
    CHECK(!gets_hints(c, 1));
    run_for(c, 90 * SECOND);
    CHECK_EQ(region_stats(m->regions)->outvoted, 1);
    CHECK_EQ(region_stats(f->regions)->outvoted, 0);
    compare(c, 1);
    run_for(c, 120 * SECOND);
    CHECK(gets_hints(c, 1));
    cluster_free(c);
}

static struct region_hints *hints_of(struct machine *m, uint64_t region)
{
    return &region_find(m->regions, region)->hints;
}

/* As if the follower had found a wrong hint in its last entry, and its report were lost. */
static void doubt(struct machine *f)
{
    hints_of(f, 1)->wrong_at = region_find(f->regions, 1)->applied;
}

TEST(a_follower_in_doubt_takes_no_hints_and_rejects_them_until_a_later_comparison_of_all)
{
    struct cluster *c = cluster_with_hints();
    struct machine *m = leader(c), *f = follower(c, 1), *third = third_member(c, m, f);
    CHECK(gets_hints(c, 1));
    doubt(f);
    m->regions->comparison.due_ns = env_now(m->env) + 10 * SECOND;
    CHECK_EQ(hints_for_puts(c, 1), 0);
    CHECK(region_hints_in_doubt(hints_of(m, 1)) && info_of(m, 1).differing == 0);
    machine_crash(third, SIM_CRASH_KILL);
    run_for(c, 150 * SECOND);
    CHECK(region_stats(m->regions)->compared > 0 && region_hints_in_doubt(hints_of(m, 1)));
    machine_boot(third);
    machine_open(third);
    run_for(c, 400 * SECOND);
    CHECK(gets_hints(c, 1));
    CHECK(!region_hints_in_doubt(hints_of(f, 1)));
    cluster_free(c);
}

TEST(a_comparison_that_began_before_a_wrong_hint_does_not_end_the_doubt)
{
    struct cluster *c = cluster_with_hints();
    struct machine *m = leader(c);
    CHECK(gets_hints(c, 1));
    hints_of(m, 1)->wrong_at = raft_last(region_find(m->regions, 1)->raft) + 1;
    run_for(c, 70 * SECOND);
    CHECK(region_stats(m->regions)->compared > 0 && region_hints_in_doubt(hints_of(m, 1)));
    cluster_free(c);
}

TEST(the_right_half_of_a_split_inherits_a_doubt_but_does_not_wait_for_watchers)
{
    struct cluster *c = cluster_with_hints();
    split_at(c, 1, "j", 20);
    CHECK(gets_hints(c, 20));
    struct machine *f = follower(c, 1);
    doubt(f);
    split_at(c, 1, "e", 30);
    run_for(c, SECOND);
    CHECK(region_hints_in_doubt(hints_of(f, 30)));
    cluster_free(c);
}

TEST(a_quiet_leader_tells_its_followers_of_a_watcher_once_a_minute)
{
    struct cluster *c = cluster_with_hints();
    struct machine *m = leader(c), *f = follower(c, 1);
    uint64_t known = hints_of(f, 1)->withheld_until;
    unsigned reminders = 0;
    for (int i = 0; i < 30; i++) {
        region_changes_keep_previous(m->regions, 1);
        env_timer_start(m->env, &m->kick, 0);
        run_for(c, 5 * SECOND);
        reminders += hints_of(f, 1)->withheld_until != known;
        known = hints_of(f, 1)->withheld_until;
    }
    CHECK_EQ(reminders, 3);
    hand_over(c, 1, f);
    CHECK(!gets_hints(c, 1));
    cluster_free(c);
}

TEST(a_replica_that_has_just_started_gives_no_hints_for_two_minutes)
{
    struct cluster *c = cluster_with_hints();
    struct machine *f = follower(c, 1);
    restart(f, SIM_CRASH_KILL);
    allow_hints(c, true);
    hand_over(c, 1, f);
    run_for(c, 100 * SECOND);
    CHECK(!gets_hints(c, 1));
    run_for(c, 20 * SECOND);
    CHECK(gets_hints(c, 1));
    cluster_free(c);
}

/* Returns how many entries a follower applies while its leader proposes but does not apply. With `creeps`, the leader
 * seems to make progress between any two steps. */
static raft_index applied_ahead_of_leader(bool has_hints, bool creeps)
{
    enum { WRITES = 50 };
    struct cluster *c = cluster_with_hints();
    struct machine *m = leader(c), *f = follower(c, 1);
    struct region *r = region_find(m->regions, 1);
    struct put puts[WRITES];
    allow_hints(c, has_hints);
    for (int i = 0; i < KEYS; i++)
        put_step(c, m, "k", 100);
    m->regions->applier.running = true;
    for (int i = 0; i < WRITES; i++) {
        r->announce.applied -= creeps;
        put_start(m, &puts[i], "a", "b", 10 * SECOND);
        run_for(c, 30 * MS);
    }
    raft_index ahead = region_find(f->regions, 1)->applied - r->applied;
    m->regions->applier.running = false;
    env_timer_start(m->env, &m->kick, 0);
    for (int i = 0; i < WRITES; i++)
        wait_for(c, &puts[i]);
    cluster_free(c);
    return ahead;
}

TEST(followers_wait_for_the_apply_of_their_leader_only_if_it_gives_hints_and_makes_progress)
{
    CHECK_EQ(applied_ahead_of_leader(/* has_hints */ true, /* creeps */ true), 0);
    CHECK(applied_ahead_of_leader(/* has_hints */ true, /* creeps */ false) > 20);
    CHECK(applied_ahead_of_leader(/* has_hints */ false, /* creeps */ true) > 20);
}

TEST(only_hints_of_a_member_for_an_entry_of_their_term_are_kept)
{
    struct cluster *c = cluster_with_hints();
    struct machine *m = leader(c), *f = follower(c, 1);
    struct region *r = region_find(f->regions, 1);
    for (int i = 0; i < 15; i++)
        put_step(c, m, "k", 100);
    const struct region_entry *entry = region_entries_get(&r->log.entries, raft_last(r->raft));
    CHECK(entry != NULL && entry->index > r->applied && entry->hints == NULL);
    struct region_message hints = { .region_id = 1,
                                    .part = { .rows = BYTES("\3bad") },
                                    .raft = { .type = REGION_MSG_HINTS,
                                              .from = r->lead,
                                              .to = r->peer,
                                              .index = entry->index,
                                              .log_term = entry->term + 1 } };
    region_hints_receive(r, m->id, &hints);
    hints.raft.log_term = entry->term;
    region_hints_receive(r, third_member(c, m, f)->id, &hints);
    CHECK(entry->hints == NULL);
    region_hints_receive(r, m->id, &hints);
    run_for(c, SECOND);
    CHECK_EQ(region_stats(f->regions)->hints_refused, 1);
    compare(c, 1);
    cluster_free(c);
}

TEST_MAIN()
