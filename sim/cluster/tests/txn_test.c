/* Transactions over two regions, with faults of single steps. */
#include "sim_cluster/cluster.h"

#include "base/hlc.h"
#include "command.h"
#include "txn/limits.h"

#include "testing/txn_fixture.inc"

TEST(transactions_do_all_or_nothing)
{
    start();
    for (const char *const *other = (const char *[]){ "b", "z", NULL }; *other != NULL; other++) {
        uint64_t version =
            commit(TXN(WHEN(ABSENT, *other), PUT(*other, "5"), PUT("a", "x")), ERR_OK)->version;
        CHECK_EQ(ASK(NET_CAS_GET, CasGet, .key = PB_TEXT(*other))->version, version);
        CHECK_EQ(commit(TXN(WHEN(EXISTS, "a"), WHEN(ABSENT, *other), PUT("a", "no")), ERR_CONFLICT)
                     ->failed_check,
                 1);
        commit(TXN(ADD("a", 1), PUT(*other, "no")), ERR_NOT_A_NUMBER);
        commit(TXN(PUT("a", "no"), ADD(*other, INT64_MAX)), ERR_OVERFLOW);
        commit(
            TXN(WHEN(VALUE, "a", .value = PB_TEXT("x")), WHEN(VERSION, *other, .version = version)),
            ERR_OK);
        CHECK_EQ(commit(TXN(ADD(*other, -7), ADD("aa", 1)), ERR_OK)->sum, -2);
    }
    end_with("a=x aa=2 b=-2 z=-2 ");
}

TEST(repeated_transaction_gets_its_first_result)
{
    start();
    PbTxnRequest *creates = once(TXN(WHEN(ABSENT, "z"), ADD("a", 1), ADD("z", 1)));
    commit(creates, ERR_OK);
    PbTxnRequest *adds = once(TXN(ADD("a", 1), ADD("z", 1)));
    commit(adds, ERR_OK);
    PbTxnRequest *fails = once(TXN(WHEN(EXISTS, "y"), PUT("a", "no")));
    commit(fails, ERR_CONFLICT);
    commit(TXN(PUT("y", "1")), ERR_OK);
    CHECK_EQ(commit(creates, ERR_OK)->sum, 1);
    CHECK_EQ(commit(adds, ERR_OK)->sum, 2);
    CHECK(commit(fails, ERR_CONFLICT)->hlc != 0);
    end_with("a=2 y=1 z=2 ");
}

TEST(lost_lock_that_arrives_after_the_commit_writes_nothing)
{
    struct command late;
    start();
    trap = (struct trap){ .kind = TXN_LOCK, .key = "z" };
    struct bytes *response = begin(NET_TXN, TXN(ADD("a", 1), ADD("z", 1)));
    struct bytes body = from_pb(pb_copy(&arena, *trap.write->bodies));
    struct region_store *store = trap.store;
    CHECK_EQ(command_decode(COMMAND_TXN, body, &late, NULL), ERR_OK);
    fail_step(ERR_UNDETERMINED);
    trap = (struct trap){ .kind = TXN_FINISH, .key = "a" }; /* the primary stays committed */
    CHECK_EQ(code_of(response), ERR_OK);
    sim_cluster_run(cluster, SECOND);
    struct region_write w = {
        .commands = &late, .bodies = &body, .count = 1, .deadline = UINT64_MAX, .done = keep_result
    };
    region_propose(store, &w);
    sim_cluster_run(cluster, 7 * SECOND);
    pass_step();
    end_with("a=1 z=1 ");
}

TEST(lost_result_of_a_decision_is_asked_for_again)
{
    start();
    trap = (struct trap){ .kind = TXN_DECIDE, .key = "a", .after_apply = true };
    struct bytes *response = begin(NET_TXN, TXN(ADD("a", 1), ADD("z", 1)));
    fail_step(ERR_UNDETERMINED);
    CHECK_EQ(code_of(response), ERR_OK);
    end_with("a=1 z=1 ");
}

TEST(silent_coordinator_blocks_others_only_until_the_deadline)
{
    for (int has_decided = 0; has_decided < 2; has_decided++) {
        const char *expected = has_decided ? "a=1 z=1 " : "";
        start();
        trap = (struct trap){ .kind = TXN_DECIDE, .key = "a", .after_apply = has_decided };
        struct bytes *response = begin(NET_TXN, TXN(ADD("a", 1), ADD("z", 1)));
        PbRawPutResponse *put = ASK(NET_RAW_PUT, RawPut, .key = PB_TEXT("z"));
        CHECK(put->status->code == ERR_SERVER_IS_BUSY && put->hlc == 0);
        sim_cluster_run(cluster, 3 * SECOND);
        CHECK_STR(content(), expected);
        if (has_decided)
            fail_step(ERR_UNDETERMINED);
        else
            pass_step(); /* too late, so a second attempt commits */
        CHECK_EQ(code_of(response), has_decided ? ERR_UNDETERMINED : ERR_OK);
        end_with("a=1 z=1 ");
    }
}

TEST(primary_is_not_finished_before_the_other_keys)
{
    start();
    trap = (struct trap){ .kind = TXN_FINISH, .key = "z" };
    commit(TXN(ADD("a", 1), ADD("z", 1)), ERR_OK);
    sim_cluster_run(cluster, SECOND);
    fail_step(ERR_RESOURCE_EXHAUSTED);
    sim_cluster_run(cluster, 6 * SECOND);
    end_with("a=1 z=1 ");
}

TEST(plain_requests_wait_for_locks)
{
    PbCommand *commands[2];
    start();
    trap = (struct trap){ .kind = TXN_FINISH, .key = "z" };
    commit(TXN(PUT("a", "1"), PUT("z", "1")), ERR_OK);
    for (int i = 0; i < 2; i++)
        commands[i] =
            PB_NEW(&arena, Command, .command_case = FLOTILLA__KV__COMMAND__COMMAND_CAS,
                   .cas = PB_NEW(&arena, CasRequest, .namespace_id = NS,
                                 .key = PB_TEXT(i == 0 ? "y" : "z"), .value = PB_TEXT("2")));
    PbBatchRequest *both = PB(BatchRequest, .n_commands = 2, .commands = commands);
    struct bytes *batch = begin(NET_BATCH, both);
    struct bytes *get =
        begin(NET_RAW_GET, PB(RawGetRequest, .context = PB(Context, .stale_ms = 60000),
                              .namespace_id = NS, .key = PB_TEXT("z")));
    struct bytes *scan = begin(NET_RAW_SCAN_REVERSE, PB(RawScanRequest, .namespace_id = NS));
    CHECK(batch->len == 0 && get->len == 0 && scan->len == 0);
    pass_step();
    CHECK(PB_DECODE(RawGetResponse, wait_for(get), &arena, NULL)->found);
    CHECK(PB_DECODE(RawScanResponse, wait_for(scan), &arena, NULL)->n_rows > 0);
    PbBatchResponse *m = PB_DECODE(BatchResponse, wait_for(batch), &arena, NULL);
    CHECK(m->n_results == 2 && m->results[0]->status->code == ERR_OK &&
          m->results[1]->status->code == ERR_CONFLICT);
    commands[0]->cas->namespace_id = 1;
    CHECK_EQ(code_of(begin(NET_BATCH, both)), ERR_MODE_MISMATCH);
    CHECK_EQ(code_of(begin(NET_HASHED_WRITES, both)), ERR_MODE_MISMATCH);
    end_with("a=1 y=2 z=1 ");
}

TEST(failed_check_counts_before_an_impossible_write)
{
    start();
    uint64_t read = commit(TXN(PUT("a", "1"), PUT("z", "number")), ERR_OK)->version;
    commit(TXN(PUT("a", "x"), PUT("z", "text")), ERR_OK);
    commit(TXN(WHEN(VERSION, "z", .version = read), ADD("a", 1)), ERR_CONFLICT);
    commit(TXN(WHEN(RANGE, "z", .read_stamp = read), ADD("a", 1)), ERR_CONFLICT);
    commit(TXN(WHEN(EXISTS, "z"), ADD("a", 1), PUT("y", "no")), ERR_NOT_A_NUMBER);
    end_with("a=x z=text ");
}

TEST(number_counts_once_although_a_split_divides_its_keys)
{
    start();
    PbTxnRequest *q = once(TXN(ADD("d", 1), ADD("f", 1)));
    commit(q, ERR_OK);
    CHECK(replicas_split_at(cluster, bytes_from("\0\0\0\2e", 5)));
    sim_cluster_run(cluster, 3 * SECOND);
    CHECK(replicas_split_at(cluster, bytes_from("\0\0\0\2c", 5)));
    sim_cluster_run(cluster, 3 * SECOND);
    CHECK_EQ(commit(q, ERR_OK)->sum, 1);
    end_with("d=1 f=1 ");
}

TEST(touch_answers_with_the_version_that_its_key_keeps)
{
    start();
    uint64_t lease = commit(TXN(PUT("a", "1", TTL(60000))), ERR_OK)->version;
    CHECK_EQ(commit(TXN(WHEN(ABSENT, "z"), WRITE(TOUCH, "a", TTL(90000))), ERR_OK)->version, lease);
    end_with("a=1 ");
}

TEST(touch_does_not_make_a_permanent_key_expire)
{
    start();
    commit(TXN(PUT("a", "1")), ERR_OK);
    commit(TXN(WRITE(TOUCH, "a", TTL(1))), ERR_OK);
    sim_cluster_run(cluster, SECOND);
    end_with("a=1 ");
}

/* A few small entries remove all these rows. */
TEST(size_of_a_region_follows_its_expired_keys)
{
    enum { KEYS = 500 };
    struct region_info info;
    start();
    PbTxnRequest *q = PB_NEW(&arena, TxnRequest, .namespace_id = NS);
    for (unsigned i = 0; i < KEYS; i++) {
        char key[8];
        snprintf(key, sizeof key, "z%u", i);
        PB_ADD(&arena, q, writes,
               PB_NEW(&arena, TxnWrite, .kind = TXN_WRITE_PUT, .key = pb_copy(&arena, BYTES(key)),
                      TTL(10000)));
    }
    commit(q, ERR_OK);
    sim_cluster_run(cluster, 5 * SECOND);
    leader_of(cluster, bytes_from("\0\0\0\2z", 5), &info);
    CHECK(info.keys >= KEYS);
    sim_cluster_run(cluster, 45 * SECOND); /* with the retention of the tombstones */
    leader_of(cluster, bytes_from("\0\0\0\2z", 5), &info);
    CHECK_EQ(info.keys, 0);
    CHECK_EQ(info.bytes, 0);
    end_with("");
}

TEST(graceful_stop_leaves_no_locks)
{
    struct region_info info;
    start();
    unsigned coordinator = leader_of(cluster, bytes_from("\0\0\0\2a", 5), &info);
    trap = (struct trap){ .kind = TXN_FINISH, .key = "z" };
    commit(TXN(PUT("a", "1"), PUT("z", "1")), ERR_OK);
    sim_cluster_keep_down(cluster, coordinator);
    sim_cluster_stop_gracefully(cluster, coordinator);
    sim_cluster_run(cluster, 800 * MS);
    pass_step();
    sim_cluster_run(cluster, SECOND);
    CHECK(!sim_cluster_is_up(cluster, coordinator));
    CHECK(ASK(NET_RAW_GET, RawGet, .key = PB_TEXT("a"))->found);
    sim_cluster_allow_restart(cluster, coordinator);
    sim_cluster_restart_soon(cluster);
    sim_cluster_run(cluster, 6 * SECOND);
    end_with("a=1 z=1 ");
}

/* Callers that send the same transaction again and again. */
struct crowd {
    const PbTxnRequest *request;
    unsigned left, done, refused;
};

static void crowd_answered(void *user, struct bytes response);

static void crowd_send(struct crowd *c)
{
    struct buf body = { 0 };
    if (c->left == 0)
        return;
    c->left--;
    PB_ENCODE(&body, c->request);
    node_ask_assertions(sim_cluster_node(cluster, GATEWAY), NET_TXN, &body, crowd_answered, c);
}

static void crowd_answered(void *user, struct bytes response)
{
    struct crowd *c = user;
    bool is_done = net_status_of(response).code == ERR_OK;
    c->done += is_done;
    c->refused += !is_done;
    crowd_send(c);
}

TEST(nobody_starves_at_a_hot_key)
{
    enum { CALLERS = 48, ALL = 400, OVERTAKERS_MAX = 3 };
    start();
    struct crowd crowd = { TXN(ADD("a", 1), ADD("z", 1)), .left = ALL };
    for (int i = 0; i < CALLERS; i++)
        crowd_send(&crowd);
    for (int i = 0; i < 40; i++) {
        const char *key = i % 8 < 4 ? "a" : "z";
        sim_cluster_run(cluster, 7 * MS);
        unsigned before = crowd.done;
        if (i % 4 == 0)
            commit(TXN(ADD(key, 0)), ERR_OK);
        else if (i % 4 == 1)
            CHECK(ASK(NET_RAW_GET, RawGet, .key = PB_TEXT(key))->found);
        else if (i % 4 == 2)
            CHECK(ASK(NET_RAW_SCAN, RawScan, .start_key = PB_TEXT(key))->n_rows == 1);
        else
            CHECK(ASK(NET_CAS, Cas, .key = PB_TEXT(key))->status->code == ERR_CONFLICT);
        CHECK(crowd.left > 0 && crowd.done - before <= OVERTAKERS_MAX);
    }
    for (int s = 0; s < 60 && crowd.done + crowd.refused < ALL; s++)
        sim_cluster_run(cluster, SECOND);
    CHECK_EQ(crowd.refused, 0);
    end_with("a=400 z=400 ");
}

/* ---- The primary is locked last ---- */

TEST(one_step_locks_the_primary_and_decides)
{
    start();
    uint64_t old = commit(TXN(PUT("a", "0"), PUT("z", "0")), ERR_OK)->version;
    CHECK_STR(content(), "a=0 z=0 ");
    trap = (struct trap){ .kind = TXN_LOCK_AND_DECIDE, .key = "a" };
    struct bytes *response =
        begin(NET_TXN, once(TXN(WHEN(VERSION, "a", .version = old), PUT("a", "1"), PUT("z", "1"))));
    CHECK_EQ(ASK(NET_CAS_GET, CasGet, .key = PB_TEXT("a"))->version, old);
    CHECK_EQ(trap.write->write_class, WRITE_GROWS);
    pass_step();
    uint64_t version = PB_DECODE(TxnResponse, wait_for(response), &arena, NULL)->version;
    CHECK_EQ(ASK(NET_CAS_GET, CasGet, .key = PB_TEXT("a"))->version, version);
    CHECK_EQ(ASK(NET_CAS_GET, CasGet, .key = PB_TEXT("z"))->version, version);
    PbTxnRequest *outdated = once(
        TXN(WHEN(EXISTS, "z"), WHEN(VERSION, "a", .version = old), PUT("a", "no"), PUT("z", "no")));
    CHECK_EQ(commit(outdated, ERR_CONFLICT)->failed_check, 1);
    CHECK(begin(NET_RAW_GET, PB(RawGetRequest, .namespace_id = NS, .key = PB_TEXT("z")))->len > 0);
    PbTxnRequest *both = TXN(WHEN(ABSENT, "a"), WHEN(ABSENT, "z"), PUT("a", "no"), PUT("z", "no"));
    CHECK_EQ(commit(once(both), ERR_CONFLICT)->failed_check, 0);
    both = TXN(WHEN(ABSENT, "z"), WHEN(ABSENT, "a"), PUT("a", "no"), PUT("z", "no"));
    CHECK_EQ(commit(once(both), ERR_CONFLICT)->failed_check, 0);
    commit(once(TXN(WHEN(ABSENT, "a"), PUT("a", "no"), WRITE(TOUCH, "y", TTL(1)))), ERR_CONFLICT);
    commit(once(TXN(PUT("a", "no"), WRITE(TOUCH, "y", TTL(1)))), ERR_NOT_FOUND);
    end_with("a=1 z=1 ");
}

TEST(primary_is_locked_last_only_where_that_is_safe)
{
    start();
    trap = (struct trap){ .kind = TXN_LOCK_AND_DECIDE, .key = "a" };
    commit(TXN(PUT("a", "1"), PUT("z", "1")), ERR_OK);
    CHECK_STR(content(), "a=1 z=1 ");
    commit(once(TXN(WHEN(ABSENT, "y"), PUT("a", "2"), PUT("z", "2"))), ERR_OK);
    CHECK_STR(content(), "a=2 z=2 ");
    CHECK(trap.write == NULL);
    end_with("a=2 z=2 ");
}

TEST(primary_that_is_locked_last_gets_a_greater_version)
{
    start();
    trap = (struct trap){ .kind = TXN_LOCK_AND_DECIDE, .key = "a" };
    struct bytes *response = begin(NET_TXN, once(TXN(PUT("a", "1"), PUT("z", "1"))));
    uint64_t between = commit(TXN(PUT("a", "0")), ERR_OK)->version;
    pass_step();
    CHECK(PB_DECODE(TxnResponse, wait_for(response), &arena, NULL)->version > between);
    end_with("a=1 z=1 ");
}

/* The first copy of the step is applied at once, after the deadline, or after the whole transaction. */
TEST(lost_step_that_locks_and_decides_counts_once)
{
    for (int fate = 0; fate < 3; fate++) {
        struct command late;
        start();
        trap = (struct trap){ .kind = TXN_LOCK_AND_DECIDE, .key = "a", .after_apply = fate == 0 };
        struct bytes *response = begin(NET_TXN, once(TXN(PUT("a", "1"), PUT("z", "1"))));
        struct bytes body = from_pb(pb_copy(&arena, *trap.write->bodies));
        struct region_store *store = trap.store;
        CHECK_EQ(command_decode(COMMAND_TXN, body, &late, NULL), ERR_OK);
        if (fate == 1) {
            sim_cluster_run(cluster, 7 * SECOND);
            CHECK_STR(content(), "");
            pass_step(); /* too late, so a second attempt commits */
        } else {
            fail_step(ERR_UNDETERMINED);
        }
        CHECK_EQ(code_of(response), ERR_OK);
        CHECK_STR(content(), "a=1 z=1 ");
        commit(TXN(PUT("a", "2")), ERR_OK);
        struct region_write w = { .commands = &late,
                                  .bodies = &body,
                                  .count = 1,
                                  .deadline = UINT64_MAX,
                                  .done = keep_result };
        region_propose(store, &w);
        sim_cluster_run(cluster, 7 * SECOND);
        end_with("a=2 z=1 ");
    }
}

/* The repeat meets another attempt's lock, and the first copy arrives when that is gone. */
TEST(attempt_in_doubt_keeps_its_locks_although_its_primary_is_taken)
{
    struct command late;
    start();
    trap = (struct trap){ .kind = TXN_LOCK_AND_DECIDE, .key = "a" };
    struct bytes *response = begin(NET_TXN, once(TXN(PUT("a", "1"), PUT("z", "1"))));
    struct trap first = trap;
    struct bytes body = from_pb(pb_copy(&arena, *trap.write->bodies));
    CHECK_EQ(command_decode(COMMAND_TXN, body, &late, NULL), ERR_OK);
    trap = (struct trap){ .kind = TXN_FINISH, .key = "y" };
    commit(TXN(PUT("a", "0"), PUT("y", "0")), ERR_OK);
    sim_cluster_run(cluster, 100 * MS);
    first.write->rc = ERR_UNDETERMINED;
    first.done(first.write);
    CHECK_EQ(code_of(response), ERR_UNDETERMINED);
    pass_step();
    sim_cluster_run(cluster, 300 * MS);
    struct region_write w = {
        .commands = &late, .bodies = &body, .count = 1, .deadline = UINT64_MAX, .done = keep_result
    };
    region_propose(first.store, &w);
    sim_cluster_run(cluster, 7 * SECOND);
    end_with("a=1 y=0 z=1 ");
}

/* The last transaction has its primary in another region of the same store, and shares only "z" with the first. */
TEST(request_that_needs_a_key_does_not_wait_for_a_delayed_finish)
{
    const struct bytes low = bytes_from("\0\0\0\2a", 5), middle = bytes_from("\0\0\0\2c", 5);
    struct region_info info;
    start();
    CHECK(replicas_split_at(cluster, middle));
    sim_cluster_run(cluster, 3 * SECOND);
    CHECK_EQ(leader_of(cluster, low, &info), leader_of(cluster, middle, &info));
    for (unsigned i = 0; i < STORES; i++) {
        struct txn_limits *limits = sim_cluster_txn_limits(cluster, i);
        limits->busy_attempts = 0;
        limits->ride_ms = limits->turn_ms = 900;
    }
    PbRawGetRequest *get = PB(RawGetRequest, .namespace_id = NS, .key = PB_TEXT("a"));
    const void *requests[] = { get, TXN(PUT("a", "2")), TXN(PUT("a", "2"), PUT("y", "2")),
                               TXN(PUT("d", "2"), PUT("z", "2")) };
    for (size_t i = 0; i < sizeof requests / sizeof *requests; i++) {
        sim_cluster_run(cluster, SECOND);
        commit(TXN(PUT("a", "1"), PUT("z", "1")), ERR_OK);
        sim_cluster_run(cluster, 100 * MS);
        CHECK(begin(requests[i] == get ? NET_RAW_GET : NET_TXN, requests[i])->len > 0);
    }
    end_with("a=1 d=2 y=2 z=2 ");
}

/* ---- Contention ---- */

static uint64_t version_of(const char *key)
{
    return ASK(NET_CAS_GET, CasGet, .key = PB_TEXT(key))->version;
}

static PbTxnRequest *at_place(PbTxnRequest *q, uint64_t place)
{
    once(q)->context->place = place;
    return q;
}

TEST(attempt_that_is_bound_to_fail_takes_no_locks)
{
    start();
    uint64_t old = commit(TXN(PUT("z", "1")), ERR_OK)->version;
    commit(TXN(PUT("z", "2")), ERR_OK);
    PbTxnCheck *outdated[] = { WHEN(VERSION, "z", .version = old),
                               WHEN(RANGE, "y", .read_stamp = old) };
    commit(TXN(outdated[0], PUT("a", "no")), ERR_CONFLICT);
    trap = (struct trap){ .kind = TXN_LOCK, .key = "a" };
    for (int i = 0; i < 2; i++) {
        PbTxnRequest *q = once(TXN(outdated[i], PUT("a", "no")));
        CHECK(commit(TXN(outdated[i], PUT("a", "no")), ERR_CONFLICT)->hlc > old);
        uint64_t place =
            commit(q, ERR_CONFLICT)->place; /* the node expects conflicts for a while */
        sim_cluster_run(cluster, 2 * SECOND);
        commit(at_place(q, place), ERR_CONFLICT);
    }
    CHECK(trap.write == NULL);
    end_with("z=2 ");
}

/* Each has locked what the other has read. The younger one releases its lock slowly. */
TEST(older_attempt_waits_for_the_lock_of_a_younger_one)
{
    start();
    uint64_t version = commit(TXN(PUT("a", "0"), PUT("z", "0")), ERR_OK)->version;
    CHECK_STR(content(), "a=0 z=0 ");
    for (unsigned i = 0; i < STORES; i++)
        sim_cluster_txn_limits(cluster, i)->turn_ms = 1500;
    trap = (struct trap){ .kind = TXN_LOCK, .key = "y" };
    struct bytes *older =
        begin(NET_TXN, TXN(WHEN(VERSION, "z", .version = version), PUT("a", "1"), PUT("y", "1")));
    struct trap locks = trap;
    trap = (struct trap){ .kind = TXN_RELEASE, .key = "z" };
    struct bytes *younger =
        begin(NET_TXN, TXN(WHEN(VERSION, "a", .version = version), PUT("z", "no")));
    struct trap releases = trap;
    trap = locks;
    pass_step();
    trap = (struct trap){ .kind = TXN_RELEASE, .key = "a" };
    sim_cluster_run(cluster, 300 * MS);
    CHECK(older->len == 0 && trap.write == NULL);
    trap = releases;
    pass_step();
    CHECK_EQ(code_of(older), ERR_OK);
    CHECK_EQ(code_of(younger), ERR_CONFLICT);
    end_with("a=1 y=1 z=0 ");
}

/* Fails a transaction that checks "a" and `other` until it has its turn, and returns its ticket. */
static uint64_t starve(const char *other)
{
    PbTxnRequest *q = TXN(WHEN(VERSION, "a", .version = 1), WHEN(EXISTS, other), PUT("a", "no"));
    PbTxnResponse *first = commit(q, ERR_CONFLICT);
    CHECK(first->place != 0 && !first->has_turn);
    CHECK(!commit(at_place(q, first->place), ERR_CONFLICT)->has_turn);
    sim_cluster_run(cluster, (txn_limits_default.starving_ms + 100) * MS);
    PbTxnResponse *last = commit(at_place(q, first->place), ERR_CONFLICT);
    CHECK(last->has_turn);
    return last->place;
}

TEST(starving_transaction_gets_its_turn)
{
    start();
    commit(TXN(PUT("a", "0"), PUT("b", "0"), PUT("z", "0")), ERR_OK);
    for (const char *const *other = (const char *[]){ "b", "z", NULL }; *other != NULL; other++) {
        uint64_t ticket = starve(*other);
        PbTxnRequest *q = TXN(WHEN(VERSION, "a", .version = version_of("a")),
                              WHEN(VERSION, *other, .version = version_of(*other)), ADD("a", 1));
        struct bytes *rival = begin(NET_TXN, TXN(ADD(*other, 1)));
        CHECK(rival->len == 0);
        commit(at_place(q, ticket), ERR_OK);
        sim_cluster_run(cluster, 50 * MS);
        CHECK(rival->len > 0);
    }
    end_with("a=2 b=1 z=1 ");
}

TEST(made_up_place_passes_nobody)
{
    start();
    commit(TXN(PUT("a", "0"), PUT("z", "0")), ERR_OK);
    uint64_t ticket = starve("z");
    for (unsigned i = 0; i < STORES + 1; i++)
        sim_cluster_txn_limits(cluster, i)->call.claimed_keys = 2;
    struct bytes *put = begin(NET_TXN, at_place(TXN(PUT("a", "late")), 1));
    struct bytes *waits =
        begin(NET_TXN, at_place(TXN(WHEN(ABSENT, "zz"), WHEN(ABSENT, "z"), PUT("b", "no")), 1));
    CHECK(put->len == 0 && waits->len == 0);
    commit(at_place(TXN(WHEN(EXISTS, "a"), WHEN(EXISTS, "z")), ticket), ERR_OK);
    PbTxnResponse *next = PB_DECODE(TxnResponse, wait_for(waits), &arena, NULL);
    CHECK(next->has_turn && next->place > ticket);
    CHECK(begin(NET_TXN, TXN(PUT("za", "between")))->len == 0); /* its keys have become a range */
    sim_cluster_run(cluster, SECOND);
    end_with("a=late z=0 za=between ");
}

TEST(client_that_keeps_reserving_delays_a_write_for_a_second_and_no_lease)
{
    start();
    commit(TXN(PUT("a", "0", TTL(3000)), PUT("z", "0", TTL(60000))), ERR_OK);
    PbTxnRequest *q = TXN(WHEN(VERSION, "a", .version = 1), WHEN(EXISTS, "z"));
    uint64_t ticket = starve("z");
    CHECK(begin(NET_TXN, TXN(WRITE(TOUCH, "z", TTL(90000))))->len > 0);
    struct bytes *put = begin(NET_TXN, TXN(PUT("z", "1")));
    CHECK(put->len == 0);
    for (int i = 0; i < 25; i++) {
        PbTxnResponse *m = commit(at_place(q, ticket), ERR_CONFLICT);
        CHECK(m->has_turn);
        ticket = m->place;
        sim_cluster_run(cluster, 100 * MS);
        CHECK(i < 8 || (put->len > 0 && code_of(put) == ERR_OK));
    }
    CHECK(begin(NET_RAW_GET, PB(RawGetRequest, .namespace_id = NS, .key = PB_TEXT("a")))->len > 0);
    end_with("z=1 ");
}

TEST(renewal_over_regions_is_not_throttled)
{
    start();
    commit(TXN(PUT("a", "0", TTL(60000)), PUT("z", "0")), ERR_OK);
    CHECK_STR(content(), "a=0 z=0 ");
    trap = (struct trap){ .kind = TXN_LOCK, .key = "a" };
    struct bytes *response = begin(NET_TXN, TXN(WHEN(EXISTS, "z"), WRITE(TOUCH, "a", TTL(90000))));
    CHECK_EQ(trap.write->write_class, WRITE_RENEWS);
    pass_step();
    CHECK_EQ(code_of(response), ERR_OK);
    end_with("a=0 z=0 ");
}

TEST(checks_that_never_hold_together_fail)
{
    start();
    commit(TXN(PUT("z", "1")), ERR_OK);
    CHECK_STR(content(), "z=1 ");
    trap = (struct trap){ .kind = TXN_COMMIT, .key = "z" };
    struct bytes *response =
        begin(NET_TXN, TXN(WHEN(ABSENT, "b"), WHEN(ABSENT, "z"), PUT("a", "no")));
    commit(TXN(PUT("b", "1"), WRITE(DELETE, "z")), ERR_OK);
    sim_cluster_run(cluster, 300 * MS);
    pass_step();
    CHECK_EQ(code_of(response), ERR_CONFLICT);
    end_with("b=1 ");
}

TEST(range_check_finds_a_key_that_came_and_went)
{
    start();
    sim_cluster_run(cluster, 40 * SECOND); /* idle for longer than the retention */
    PbTxnCheck *range =
        WHEN(RANGE, "", .read_stamp = ASK(NET_TXN_READ, TxnRead, TO_THE_END)->read_stamp);
    commit(TXN(range, PUT("a", "1")), ERR_OK);
    range->key = PB_TEXT("b");
    commit(TXN(range), ERR_OK);
    commit(TXN(PUT("y", "1")), ERR_OK);
    commit(TXN(WRITE(DELETE, "y")), ERR_OK);
    commit(TXN(range, PUT("a", "no")), ERR_CONFLICT);
    sim_cluster_run(cluster, 40 * SECOND); /* the tombstone is removed */
    commit(TXN(range, PUT("a", "no")), ERR_CONFLICT);
    end_with("a=1 ");
}

TEST(pages_pass_tombstones_and_overdue_keys)
{
    start();
    uint64_t lease = commit(TXN(PUT("a", "1", TTL(1000)), PUT("n", "1"), PUT("o", "1"),
                                PUT("p", "1", TTL(1)), PUT("q", "1")),
                            ERR_OK)
                         ->version;
    PbTxnRequest *attach = TXN(PUT("z", "1", .lease_key = PB_TEXT("a"), .lease_version = lease));
    commit(attach, ERR_OK);
    commit(TXN(WRITE(DELETE, "q")), ERR_OK);
    PbTxnReadResponse *m =
        ASK(NET_TXN_READ, TxnRead, .end_case = FLOTILLA__TXN__TXN_READ_REQUEST__END_END_KEY,
            .end_key = PB_TEXT("q"), .reverse = true, .limit = 1);
    CHECK(m->n_rows == 1 && m->more);
    CHECK_BYTES(from_pb(m->rows[0]->key), BYTES("o"));
    CHECK_BYTES(from_pb(m->next_key), bytes_from("n", 2));
    m = ASK(NET_TXN_READ, TxnRead, .key = PB_TEXT("p"), TO_THE_END, .limit = 1);
    CHECK(m->n_rows == 1 && !m->more && m->rows[0]->lease_version == lease);
    sim_cluster_run(cluster, 5 * SECOND);
    commit(attach, ERR_LEASE_EXPIRED);
    commit(TXN(WRITE(TOUCH, "a", TTL(1000))), ERR_NOT_FOUND);
    end_with("n=1 o=1 ");
}

/* Returns a transaction of `count` puts. With `leased`, each has another lease. */
static PbTxnRequest *puts_of(unsigned count, int key_len, size_t value_len, bool leased)
{
    PbTxnRequest *q = PB_NEW(&arena, TxnRequest, .namespace_id = NS);
    for (unsigned i = 0; i < count; i++) {
        char *key = must_format("%c%0*u", i % 2 == 0 ? 'a' : 'z', key_len - 1, i);
        PB_ADD(&arena, q, writes,
               PB_NEW(&arena, TxnWrite, .kind = TXN_WRITE_PUT, .key = pb_copy(&arena, BYTES(key)),
                      .value = { value_len, arena_zalloc(&arena, 1, value_len) },
                      .lease_key = PB_TEXT(leased ? "l" : ""),
                      .lease_version = leased ? i + 1 : 0));
        free(key);
    }
    return q;
}

static void check_limit(const PbTxnRequest *q, const char *name)
{
    CHECK_BYTES(from_pb(commit(q, ERR_TOO_LARGE)->status->limit->name), BYTES(name));
}

TEST(bad_input_has_its_own_error_and_writes_nothing)
{
    start();
    check_limit(puts_of(TXN_WRITES_MAX + 1, 8, 1, false), "txn_writes_max");
    check_limit(puts_of(TXN_WRITES_MAX, 100, 1, false), "txn_key_bytes_max");
    check_limit(puts_of(1, COMMAND_KEY_MAX + 1, 1, false), "key_max");
    check_limit(puts_of(1, 8, TXN_VALUE_MAX + 1, false), "txn_value_max");
    check_limit(puts_of(4, 8, TXN_VALUE_MAX, false), "txn_bytes_max");
    check_limit(puts_of(TXN_LEASES_MAX + 1, 8, 1, true), "txn_leases_max");
    check_limit(TXN(PUT("a", "1", TTL(UINT64_MAX))), "ttl_ms_max");
    commit(TXN(PUT("a", "1", TTL(0))), ERR_INVALID_ARGUMENT);
    commit(TXN(PUT("a", "1"), WHEN(ABSENT, "a"), ADD("a", 1), PUT("z", "1")), ERR_INVALID_ARGUMENT);
    commit(TXN(PUT("", "1")), ERR_INVALID_ARGUMENT);
    commit(puts_of(0, 0, 0, false), ERR_INVALID_ARGUMENT);
    commit(TXN(WRITE(DELETE, "a", .keep_expiry = true)), ERR_INVALID_ARGUMENT);
    commit(TXN(WRITE(KEEP, "a")), ERR_INVALID_ARGUMENT);
    PbTxnRequest *q = puts_of(1000, 64, 1, false);
    q->writes[7]->value = puts_of(1, 8, TXN_VALUE_MAX, false)->writes[0]->value;
    check_limit(q, "txn_key_bytes_max");
    q = TXN(PUT("a", "1"));
    q->namespace_id = 1;
    commit(q, ERR_MODE_MISMATCH);
    end_with("");
}

static void delete_all(PbTxnRequest *q)
{
    for (size_t i = 0; i < q->n_writes; i++)
        *q->writes[i] = *PB(TxnWrite, .kind = TXN_WRITE_DELETE, .key = q->writes[i]->key);
}

TEST(largest_transaction_is_finished_or_released_without_its_coordinator)
{
    for (int has_decided = 0; has_decided < 2; has_decided++) {
        start_with_segments(8 << 20);
        PbTxnRequest *q = puts_of(TXN_WRITES_MAX, 99, 200, false);
        char *primary = must_format("a%098d", 0);
        trap = (struct trap){ .kind = TXN_DECIDE, .key = primary, .after_apply = has_decided };
        struct bytes *response = begin(NET_TXN, q);
        sim_cluster_run(cluster, 8 * SECOND);
        for (size_t i = 0; i < q->n_writes; i++)
            PB_ADD(&arena, q, checks,
                   PB_NEW(&arena, TxnCheck,
                          .kind = has_decided ? TXN_CHECK_EXISTS : TXN_CHECK_ABSENT,
                          .key = q->writes[i]->key));
        delete_all(q);
        commit(q, ERR_OK);
        fail_step(ERR_UNDETERMINED);
        CHECK_EQ(code_of(response), ERR_UNDETERMINED);
        free(primary);
        end_with("");
    }
}

TEST(failed_check_of_a_large_transaction_is_no_lease)
{
    start();
    PbTxnRequest *q = TXN(PUT("a", "no", .lease_key = PB_TEXT("z"), .lease_version = 1));
    for (int i = 0; i < 2000; i++)
        PB_ADD(&arena, q, checks,
               PB_NEW(&arena, TxnCheck, .kind = TXN_CHECK_ABSENT, .key = PB_TEXT("b")));
    commit(q, ERR_LEASE_EXPIRED);
    q->checks[1999]->kind = TXN_CHECK_EXISTS;
    CHECK_EQ(commit(q, ERR_CONFLICT)->failed_check, 1999);
    end_with("");
}

static const PbTxnRow *row_of(const char *key)
{
    PbTxnReadResponse *m = ASK(NET_TXN_READ, TxnRead, .key = PB_TEXT(key));
    CHECK_EQ(m->n_rows, 1);
    return m->rows[0];
}

TEST(expiry_is_set_kept_and_removed_over_regions)
{
    start();
    uint64_t lease = commit(TXN(PUT("l", "")), ERR_OK)->version;
    commit(TXN(PUT("a", "1", TTL(3000)), PUT("b", "2"), PUT("y", "3", TTL(3000)),
               PUT("z", "4", .lease_key = PB_TEXT("l"), .lease_version = lease)),
           ERR_OK);
    commit(TXN(WRITE(EXPIRE, "a"), WRITE(EXPIRE, "x")), ERR_NOT_FOUND);
    sim_cluster_run(cluster, SECOND);
    const PbTxnRow *y = row_of("y");
    CHECK(y->ttl_ms > 1000 && y->ttl_ms <= 2100 && row_of("b")->ttl_ms == 0);
    commit(TXN(WRITE(EXPIRE, "a"), WRITE(EXPIRE, "b", TTL(1000)), WRITE(EXPIRE, "z"),
               PUT("y", "5", TTL(60000), .keep_expiry = true),
               WRITE(ADD, "x", .delta = 1, TTL(1000), .keep_expiry = true)),
           ERR_OK);
    CHECK_STR(content(), "a=1 b=2 l= x=1 y=5 z=4 ");
    commit(TXN(WHEN(EXPIRY, "y", .version = y->expires), WRITE(DELETE, "l")), ERR_OK);
    commit(TXN(WRITE(TOUCH, "y", TTL(3000))), ERR_OK);
    commit(TXN(WHEN(EXPIRY, "y", .version = y->expires), PUT("a", "no")), ERR_CONFLICT);
    sim_cluster_run(cluster, 5 * SECOND);
    end_with("a=1 z=4 ");
}

/* Splits at `key`, and sends `q` to the store that campaigns for the right half. */
static err_t commit_during_election(struct bytes key, const PbTxnRequest *q)
{
    struct region_info info;
    struct bytes response = { 0 };
    struct buf body = { 0 };
    struct node *n = sim_cluster_node(cluster, leader_of(cluster, key, &info));
    CHECK(replicas_split_at(cluster, key));
    for (int i = 0; i < 100000 && info.leads; i++) {
        sim_cluster_run(cluster, MS / 100);
        CHECK_EQ(region_info_at(node_regions(n), key, &info), ERR_OK);
    }
    PB_ENCODE(&body, q);
    node_ask_assertions(n, NET_TXN, &body, answered, &response);
    return code_of(&response);
}

TEST(store_refuses_one_lease_too_many)
{
    enum { LIMIT = 50000, AT_ONCE = 50 * TXN_LEASES_MAX };
    struct crowd crowd = { 0 };
    PbTxnWrite *w = NULL;
    start();
    uint64_t spare = commit(TXN(PUT("n", "1")), ERR_OK)->version;
    for (unsigned n = 0; n < LIMIT;) {
        PbTxnRequest *q = puts_of(AT_ONCE, 8, 0, false);
        for (unsigned i = 0; i < AT_ONCE; i++)
            q->writes[i]->key.len =
                (size_t)snprintf((char *)q->writes[i]->key.data, 8, "y%u", n + i);
        uint64_t version = commit(q, ERR_OK)->version;
        q->n_writes = TXN_LEASES_MAX;
        for (unsigned end = n + AT_ONCE; n < end && n < LIMIT; q->writes += q->n_writes) {
            for (unsigned i = 0; i < q->n_writes; i++, n++) {
                w = q->writes[i];
                w->lease_key = pb_copy(&arena, from_pb(w->key));
                w->lease_version = version;
                w->key.data[0] = 'z';
            }
            crowd.request = q;
            crowd.left = 1;
            crowd_send(&crowd);
        }
    }
    sim_cluster_run(cluster, 100 * MS);
    CHECK_EQ(crowd.done, LIMIT / TXN_LEASES_MAX);
    PbTxnWrite *further = PUT("o", "1", .lease_key = PB_TEXT("n"), .lease_version = spare);
    commit(TXN(further), ERR_RESOURCE_EXHAUSTED);
    commit(TXN(PUT("a", "no"), further), ERR_RESOURCE_EXHAUSTED);
    commit(TXN(WHEN(ABSENT, "a"), WHEN(ABSENT, "o"), w), ERR_OK);
    CHECK_EQ(commit_during_election(bytes_from("\0\0\0\2n", 5), TXN(further)), ERR_NOT_LEADER);
    sim_cluster_free(cluster);
    arena_free(&arena);
}

/* Asks a store to check for a call with the time `now` that two keys are absent, and returns the status. */
static const char *check_absent(unsigned node, uint64_t now, const char *first, const char *last)
{
    struct buf ops = { 0 }, body = { 0 }, message = { 0 };
    struct bytes response = { 0 };
    txn_put_op(&ops, &(struct txn_op){ BYTES(first), .check = TXN_CHECK_ABSENT });
    txn_put_op(&ops, &(struct txn_op){ BYTES(last), .check = TXN_CHECK_ABSENT });
    struct txn_step step = { TXN_COMMIT, .retention_s = 30, .version = now,
                             .ops = buf_bytes(&ops) };
    CHECK_EQ(command_make_txn(&(struct command){ .namespace_id = NS }, &step, &body, NULL), ERR_OK);
    PB_ENCODE(&message, PB(TxnStepRequest, .command = to_pb(buf_bytes(&body))));
    node_ask_assertions(sim_cluster_node(cluster, node), NET_TXN_STEP, &message, answered,
                        &response);
    buf_free(&ops);
    buf_free(&body);
    return err_name(code_of(&response));
}

/* The store has a replica of the other region too, but that may be behind. */
TEST(check_by_a_read_needs_the_leader_of_all_its_keys)
{
    struct region_info info;
    start();
    unsigned low = leader_of(cluster, bytes_from((uint8_t[]){ 0, 0, 0, NS, 'c' }, 5), &info);
    const char *codes[] = { check_absent(low, 1, "c", "d"), check_absent(low, 1, "y", "z"),
                            check_absent(low, 1, "c", "z") };
    CHECK_STR(codes[0], "OK");
    CHECK_STR(codes[1], "NOT_LEADER");
    CHECK_STR(codes[2], "EPOCH_NOT_MATCH");
    end_with("");
}

/* The check lets a value expire at the call's time, so no later call of the region may have an earlier time. */
TEST(check_by_a_read_lets_no_value_expire_ahead_of_its_region)
{
    const struct bytes key = bytes_from((uint8_t[]){ 0, 0, 0, NS, 'z' }, 5);
    struct region_info info;
    start();
    unsigned high = leader_of(cluster, key, &info);
    commit(TXN(PUT("y", "1", TTL(60000)), PUT("z", "1", TTL(100))), ERR_OK);
    uint64_t now = region_hlc(node_regions(sim_cluster_node(cluster, high)));
    const char *code = check_absent(high, now + hlc_pack(200, 0), "x", "z");
    CHECK_STR(code, "OK");
    leader_of(cluster, key, &info);
    CHECK(info.applied_hlc > now + hlc_pack(200, 0));
    code = check_absent(high, now + hlc_pack(3600000, 0), "x", "y");
    CHECK_STR(code, "UNAVAILABLE");
    end_with("y=1 ");
}

TEST_MAIN()
