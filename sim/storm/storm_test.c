/* Tests that a seed gives the same run with and without a trace, and that promise.c notices broken promises. `flotilla
 * sim --storm` runs more seeds. */
#include "sim_storm/storm.h"

#include "base/test.h"
#include "promise.h"
#include "sim_process/process.h"

struct run_args {
    uint64_t seed;
    bool is_short, traced;
};

static void run(void *arg, void *result)
{
    const struct run_args *args = arg;
    FILE *trace = args->traced ? fopen("/dev/null", "w") : NULL;
    storm_run(args->seed, args->is_short, trace, result);
}

/* Runs the storm of a seed in a process of its own. The storm must pass; a short one may be void. */
static struct storm_result result_with(struct run_args args)
{
    const char *option = args.is_short ? " --short" : "";
    struct storm_result r;
    char why[200];
    struct sim_process p = sim_process_start(run, &args, sizeof r, /* seconds_max */ 250);
    if (!sim_process_end(&p, &r, sizeof r, why, sizeof why))
        fail_msg("flotilla sim --storm%s --seed %lu: %s", option, (unsigned long)args.seed, why);
    if (r.verdict != STORM_PASSED && !(args.is_short && r.verdict == STORM_VOID))
        fail_msg("flotilla sim --storm%s --seed %lu: %s", option, (unsigned long)args.seed, r.why);
    return r;
}

static struct storm_result result_of(uint64_t seed, bool traced)
{
    return result_with((struct run_args){ .seed = seed, .traced = traced });
}

TEST(storm_with_a_trace_is_the_same)
{
    struct storm_result r = result_of(6, /* traced */ false);
    CHECK(r.hash == result_of(6, /* traced */ true).hash);
    CHECK(r.counts.splits > 0 && r.counts.snapshots > 0);
}

/* In this run a store has missed several splits of a region. It refuses snapshots of the right halves until it has
 * installed a snapshot of the left half. The store that leads these regions sends only a few snapshots at a time. If it
 * always chose right halves, the regions would never settle. */
TEST(storm_with_many_refused_snapshots_comes_to_rest)
{
    CHECK(result_of(98000860, /* traced */ false).counts.snapshots > 0);
}

/* In this run a store that reaches nobody commits entries with stamps that are far ahead (clock.c). A change of
 * the regions may alter the run. Then the next seeds that end in 04 are tried: about one in twelve skips time. */
TEST(storm_skips_time_after_stamps_of_the_future_and_passes)
{
    uint64_t time_skips = 0;
    for (uint64_t i = 0; i < 60 && time_skips == 0; i++)
        time_skips = result_of(19000003004 + 100 * i, /* traced */ false).counts.time_skips;
    CHECK_EQ(time_skips, 1);
}

TEST(storm_with_transactions_commits_and_is_the_same_with_a_trace)
{
    struct storm_result r = result_of(8, /* traced */ false);
    CHECK(r.hash == result_of(8, /* traced */ true).hash);
    CHECK(r.counts.transactions > 100 && r.counts.watched > 0 && r.counts.expiries > 0);
    CHECK(r.counts.calls > 100 && r.counts.timers > 0 && r.counts.snapshot_reads > 100);
}

TEST(storm_that_is_short_disturbs_many_commits_and_is_the_same_with_a_trace)
{
    uint64_t disturbed = 0, commits = 0;
    for (uint64_t seed = 1; seed <= 4; seed++) {
        struct storm_result r = result_with((struct run_args){ seed, .is_short = true });
        CHECK(r.hash ==
              result_with((struct run_args){ seed, .is_short = true, .traced = true }).hash);
        disturbed += r.counts.disturbed_commits;
        commits += r.counts.transactions + r.counts.calls;
    }
    CHECK(disturbed > commits / 6);
}

/* In about one short run of fifteen a store with a full disk takes a region without its history. */
TEST(storm_allows_for_a_history_that_had_no_room)
{
    unsigned runs = 0;
    for (uint64_t seed = 5; seed < 200 && runs < 2; seed++)
        runs += result_with((struct run_args){ seed, .is_short = true }).counts.cut_histories > 0;
    CHECK_EQ(runs, 2);
}

TEST(storm_damages_and_delays_snapshot_files)
{
    struct storm_counts counts = result_of(27, /* traced */ false).counts;
    CHECK(counts.damaged_snapshots > 0 && counts.delayed_snapshots > 0);
}

TEST(storm_copies_a_region_while_a_replica_has_a_wrong_row)
{
    uint64_t copies = 0;
    for (uint64_t seed = 1; seed < 20 && copies == 0; seed++)
        copies = result_of(seed, /* traced */ false).counts.wrong_rows;
    CHECK_EQ(copies, 1);
}

/* In this run a store declines to lead a fenced region, so another voter must remove the fence (unfit.c). */
TEST(storm_with_an_unfit_store_is_served_by_the_others)
{
    CHECK(result_of(55, /* traced */ false).counts.unfit_stores > 0);
}

/* ---- Promises -------------------------------------------------------------------------------- */

/* Passes the message to promises_add(), with conf_ver 2 and version 4, and returns the result. The sender is peer 11,
 * unless `m.from` is set. */
static err_t send_message(struct promises *p, struct raft_msg m)
{
    struct region_message message = { .region_id = 7, .conf_ver = 2, .version = 4, .raft = m };
    struct buf batch = { 0 };
    struct err e = { 0 };
    if (m.from == RAFT_NONE)
        message.raft.from = 11;
    CHECK_EQ(region_batch_begin(&batch, /* from_store */ 1, /* to_store */ 2, /* hlc */ 1), ERR_OK);
    CHECK_EQ(region_batch_add(&batch, &message), ERR_OK);
    err_t rc = promises_add(p, buf_bytes(&batch), &e);
    buf_free(&batch);
    return rc;
}

/* Returns the result of promises_check() for peer 11 with this term and last log index. It has voted for itself. */
static err_t check_state(const struct promises *p, raft_term term, raft_index last)
{
    struct region_info info = { .id = 7, .peer_id = 11, .term = term, .vote = 11, .last = last };
    return promises_check(p, &info, NULL);
}

TEST(promise_of_a_term_and_a_vote)
{
    struct promises p;
    promises_init(&p);
    CHECK_EQ(check_state(&p, /* term */ 0, /* last */ 0), ERR_OK);
    /* a peer that has requested votes in term 5 must not return to term 4 */
    CHECK_EQ(send_message(&p, (struct raft_msg){ .type = RAFT_MSG_VOTE, .to = 12, .term = 5 }),
             ERR_OK);
    CHECK_EQ(check_state(&p, /* term */ 4, /* last */ 9), ERR_DATA_LOSS);
    CHECK_EQ(check_state(&p, /* term */ 5, /* last */ 0), ERR_OK);

    /* it may refuse another candidate in term 5, but vote for one only in a later term */
    struct raft_msg vote = { .type = RAFT_MSG_VOTE_RESP, .to = 13, .term = 5, .reject = true };
    CHECK_EQ(send_message(&p, vote), ERR_OK);
    vote.reject = false;
    CHECK_EQ(send_message(&p, vote), ERR_DATA_LOSS); /* it has voted for itself */
    vote.term = 6;
    CHECK_EQ(send_message(&p, vote), ERR_OK);
    CHECK_EQ(check_state(&p, /* term */ 5, /* last */ 0), ERR_DATA_LOSS);
    CHECK_EQ(check_state(&p, /* term */ 6, /* last */ 0), ERR_DATA_LOSS); /* with another vote */
    CHECK_EQ(check_state(&p, /* term */ 7, /* last */ 0), ERR_OK);
    CHECK_EQ(send_message(&p, (struct raft_msg){ .type = RAFT_MSG_HEARTBEAT, .to = 12, .term = 6 }),
             ERR_DATA_LOSS); /* it leads a term in which it has voted for another peer */
    promises_free(&p);
}

TEST(promise_of_a_log)
{
    struct promises p;
    promises_init(&p);
    struct raft_msg ack = { .type = RAFT_MSG_APP_RESP, .to = 12, .term = 5, .index = 40 };
    CHECK_EQ(send_message(&p, ack), ERR_OK);
    CHECK_EQ(check_state(&p, /* term */ 5, /* last */ 39), ERR_DATA_LOSS);
    CHECK_EQ(check_state(&p, /* term */ 5, /* last */ 40), ERR_OK);
    /* a new term alone replaces no entries */
    CHECK_EQ(check_state(&p, /* term */ 6, /* last */ 39), ERR_DATA_LOSS);

    /* a leader may replace the entries, so a shorter log is allowed if the peer is in the term of that leader */
    struct raft_msg append = { .type = RAFT_MSG_APP, .from = 13, .to = 11, .term = 6 };
    CHECK_EQ(send_message(&p, append), ERR_OK);
    CHECK_EQ(check_state(&p, /* term */ 5, /* last */ 39), ERR_DATA_LOSS);
    CHECK_EQ(check_state(&p, /* term */ 6, /* last */ 39), ERR_OK);
    promises_free(&p);
}

TEST(promise_of_an_epoch)
{
    struct promises p;
    struct region_info info = { .id = 7, .peer_id = 11, .conf_ver = 2, .version = 3 };
    promises_init(&p);
    /* send_message() sends version 4. But a rejection may only repeat the epoch of the request that it answers, so it
     * does not promise that the sender has that version. */
    struct raft_msg ack = { .type = RAFT_MSG_APP_RESP, .to = 12, .term = 5, .reject = true };
    CHECK_EQ(send_message(&p, ack), ERR_OK);
    CHECK_EQ(promises_check_epoch(&p, &info, NULL), ERR_OK);

    ack.reject = false;
    CHECK_EQ(send_message(&p, ack), ERR_OK);
    CHECK_EQ(promises_check_epoch(&p, &info, NULL), ERR_DATA_LOSS);
    info.version = 4;
    CHECK_EQ(promises_check_epoch(&p, &info, NULL), ERR_OK);
    info.conf_ver = 1;
    CHECK_EQ(promises_check_epoch(&p, &info, NULL), ERR_DATA_LOSS);

    /* a learner may lack one change of peers, its own removal */
    info.peers[info.peer_count++] = (struct region_peer_info){ .id = 11, .learner = true };
    CHECK_EQ(promises_check_epoch(&p, &info, NULL), ERR_OK);
    info.conf_ver = 0;
    CHECK_EQ(promises_check_epoch(&p, &info, NULL), ERR_DATA_LOSS);
    promises_free(&p);
}

/* Lets peer 11 reject an append, and peer 12 send it again. Returns the result for that append. */
static err_t reject_and_repeat(struct promises *p)
{
    struct raft_ent entry = { .term = 5, .index = 1 };
    struct raft_msg no = { .type = RAFT_MSG_APP_RESP, .to = 12, .term = 5, .reject = true };
    struct raft_msg append = { .type = RAFT_MSG_APP,
                               .from = 12,
                               .to = 11,
                               .term = 5,
                               .first = 1,
                               .nents = 1,
                               .ents = &entry };
    CHECK_EQ(send_message(p, no), ERR_OK);
    return send_message(p, append);
}

TEST(rejected_append_may_be_repeated_only_with_heartbeats)
{
    struct promises p;
    struct raft_msg heartbeat = { .type = RAFT_MSG_HEARTBEAT, .from = 12, .to = 11, .term = 5 };
    err_t rc = ERR_OK;
    promises_init(&p);
    for (unsigned i = 0; i < 100; i++) {
        CHECK_EQ(send_message(&p, heartbeat), ERR_OK);
        CHECK_EQ(reject_and_repeat(&p), ERR_OK);
    }
    for (unsigned i = 0; i < 100 && rc == ERR_OK; i++)
        rc = reject_and_repeat(&p);
    CHECK_EQ(rc, ERR_RESOURCE_EXHAUSTED);
    promises_free(&p);
}

TEST_MAIN()
