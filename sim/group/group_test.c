#include "sim_group/group.h"

#include "base/test.h"

TEST(group_runs_pass_and_repeat)
{
    struct group_counts sum = { 0 };
    for (uint64_t seed = 1; seed <= 60; seed++) {
        struct group_result a, b;
        struct group_plan plan = { .seed = seed, .events = 20000 };
        group_run(&plan, NULL, &a);
        if (a.failed)
            fail_msg("raft_sim --seed %lu --events 20000: event %lu: %s", (unsigned long)seed,
                     (unsigned long)a.event, a.why);
        if (seed % 10 == 0) {
            group_run(&plan, NULL, &b);
            CHECK_EQ(a.hash, b.hash);
        }
        sum.crashes += a.counts.crashes;
        sum.torn += a.counts.torn;
        sum.cuts += a.counts.cuts;
        sum.lost += a.counts.lost;
        sum.isolations += a.counts.isolations;
        sum.stability_checks += a.counts.stability_checks;
        sum.redelivered += a.counts.redelivered;
        sum.elections += a.counts.elections;
        sum.changes += a.counts.changes;
        sum.snapshots += a.counts.snapshots;
        sum.reads_served += a.counts.reads_served;
        sum.committed += a.counts.committed;
    }
    /* Every fault must have occurred, else the runs prove nothing. */
    CHECK(sum.crashes > 0 && sum.torn > 0 && sum.cuts > 0 && sum.lost > 0 && sum.snapshots > 0);
    CHECK(sum.isolations > 0 && sum.redelivered > 0 && sum.stability_checks > 0);
    CHECK(sum.elections > 60 && sum.changes > 0 && sum.reads_served > 60 && sum.committed > 10000);
}

/* In this run a leader is still stalled when the faults end. It had a lease when the stall began, and another member
 * was elected since. It must get the ticks that it has missed before it does anything else (raft.h, duty 6). */
TEST(a_stall_that_ends_with_the_run_counts_against_the_lease)
{
    struct group_result result;
    group_run(&(struct group_plan){ .seed = 71000665321, .events = 50000 }, NULL, &result);
    if (result.failed)
        fail_msg("%s", result.why);
}

TEST_MAIN()
