/* Calls that wait for a change or in a queue, and timers, at moments that random runs seldom hit. */
#include "testing/calls_fixture.inc"

#include "txn/limits.h"

/* ---- Waiters ---- */

TEST(waiter_that_calls_again_keeps_its_place)
{
    start_with_app();
    PbCallRequest *q = request("pop", "n", 1);
    q->wait_ms = 50;
    const PbCallResponse *ended =
        PB_DECODE(CallResponse, wait_for(begin(NET_CALL, q)), &arena, NULL);
    CHECK_EQ(ended->status->code, ERR_CALL_WAITS);
    struct bytes *younger = begin(NET_CALL, request("pop", "n", 2));
    q = request("pop", "n", 1);
    q->place = ended->place;
    struct bytes *older = begin(NET_CALL, q);
    commit(TXN(PUT("p", "first")), ERR_OK);
    sim_cluster_run(cluster, 100 * MS);
    commit(TXN(PUT("p", "second")), ERR_OK);
    CHECK_RESULT(older, "first");
    CHECK_RESULT(younger, "second");
    end_with("");
}

TEST(waiters_wake_at_once_and_in_their_order)
{
    start_with_app();
    struct bytes *first = begin(NET_CALL, request("pop", "n", 1));
    struct bytes *second = begin(NET_CALL, request("pop", "n", 2));
    struct bytes *over_regions = begin(NET_CALL, request("pop", "a", 3));
    commit(TXN(PUT("c", "x")), ERR_OK);
    sim_cluster_run(cluster, 100 * MS);
    CHECK(over_regions->len > 0);
    commit(TXN(PUT("p", "y")), ERR_OK);
    sim_cluster_run(cluster, 50 * MS);
    CHECK(first->len > 0 && second->len == 0);
    CHECK_RESULT(begin(NET_CALL, request("count", "p", 4)), "1");
    sim_cluster_run(cluster, 10 * MS);
    CHECK(second->len > 0);
    CHECK_RESULT(over_regions, "x");
    CHECK_RESULT(first, "y");
    CHECK_RESULT(second, "1");
    end_with("");
}

TEST(repeat_of_a_pop_does_not_wait_for_the_next_item)
{
    start_with_app();
    for (const char *const *from = (const char *[]){ "n", "a", NULL }; *from != NULL; from++) {
        PbCallRequest *q = request("pop", *from, 1);
        commit(TXN(PUT("p", "x")), ERR_OK);
        CHECK_RESULT(begin(NET_CALL, q), "x");
        struct bytes *repeat = begin(NET_CALL, q);
        CHECK(repeat->len > 0);
        CHECK_RESULT(repeat, "x");
    }
    end_with("");
}

TEST(waiter_outlasts_locks_that_are_seconds_apart)
{
    start_with_app();
    struct bytes *waiter = begin(NET_CALL, request("pop", "n", 1));
    for (int is_last = 0; is_last < 2; is_last++) {
        sim_cluster_run(cluster, 3 * SECOND);
        trap = (struct trap){ .kind = TXN_DECIDE, .key = "c" };
        struct bytes *locking = begin(NET_TXN, TXN(WRITE(DELETE, "c"), WRITE(DELETE, "p")));
        commit(TXN(PUT("q", "x")), ERR_OK);
        if (!is_last)
            commit(TXN(WRITE(DELETE, "q")), ERR_OK);
        pass_step();
        CHECK_EQ(code_of(locking), ERR_OK);
    }
    CHECK_RESULT(waiter, "x");
    end_with("");
}

TEST(waiter_beyond_the_limit_is_refused)
{
    struct region_info info;
    start_with_app();
    for (unsigned i = 0; i < STORES; i++) {
        sim_cluster_crash(cluster, i, SIM_CRASH_KILL, SECOND);
        sim_cluster_node_config(cluster, i)->procedures.waiters = 1;
    }
    sim_cluster_run(cluster, 15 * SECOND);
    unsigned leader = leader_at('n', &info);
    struct bytes *first = send_to(leader, request("pop", "n", 1));
    CHECK_RESULT(send_to(leader, request("pop", "n", 2)), "RESOURCE_EXHAUSTED");
    CHECK_RESULT(send_to(leader, request("count", "p", 3)), "1");
    CHECK_RESULT(first, "1");
    struct bytes *third = send_to(leader, request("pop", "n", 4));
    sim_cluster_run(cluster, SECOND);
    commit(TXN(PUT("p", "x")), ERR_OK);
    CHECK_RESULT(third, "x");
    end_with("");
}

TEST(waiter_without_room_on_its_connection_is_told_to_pause)
{
    start_with_app();
    struct bytes *last = NULL;
    for (uint64_t client = 1; client <= 520;
         client++) { /* a store parks 512 calls of another node */
        last = send_to(GATEWAY, request("pop", "n", client));
        sim_cluster_run(cluster, 3 * MS);
    }
    struct net_status status = net_status_of(wait_for(last));
    CHECK_EQ(status.code, ERR_CALL_WAITS);
    CHECK_EQ(status.backoff_ms, 100);
    sim_cluster_run(cluster, 20 * SECOND);
    end_with("");
}

TEST(graceful_stop_does_not_wait_for_waiters_and_loses_none)
{
    struct region_info info;
    struct sim_caller callers[2];
    start_with_app();
    for (const char *const *from = (const char *[]){ "n", "a", NULL }; *from != NULL; from++) {
        unsigned leader = leader_at(**from, &info);
        for (size_t i = 0; i < 2; i++)
            start_caller(&callers[i], "pop", *from, leader);
        sim_cluster_run(cluster, 200 * MS);
        sim_cluster_keep_down(cluster, leader);
        sim_cluster_stop_gracefully(cluster, leader);
        sim_cluster_run(cluster, 3 * SECOND);
        CHECK(!sim_cluster_is_up(cluster, leader));
        CHECK(callers[0].done != NULL);
        commit(TXN(PUT("p", "x"), PUT("q", "x")), ERR_OK);
        for (size_t i = 0; i < 2; i++)
            end_caller(&callers[i], "x");
        sim_cluster_allow_restart(cluster, leader);
        sim_cluster_restart_soon(cluster);
        sim_cluster_run(cluster, 10 * SECOND);
    }
    end_with("");
}

/* ---- Timers ---- */

TEST(timer_waits_for_its_procedure_to_return)
{
    start_with_app();
    CHECK_RESULT(begin(NET_CALL, request("later", "c", 1)), "set");
    push(app, FILES - 1);
    sim_cluster_run(cluster, 10 * SECOND);
    const char *found = content();
    CHECK_STR(found, "");
    push(app, FILES);
    sim_cluster_run(cluster, 30 * SECOND);
    end_with("c=1 ");
}

static void run_timer_of(const char *procedure, uint64_t ns)
{
    PbCallRequest *q = request("soon", procedure, 0);
    q->key = PB_TEXT("c");
    CHECK_RESULT(begin(NET_CALL, q), "set");
    sim_cluster_run(cluster, ns);
}

TEST(call_over_regions_replaces_more_bytes_than_one_step_locks)
{
    start_with_app();
    for (int i = 1; i <= 21; i++) { /* one more than a step locks */
        char key[16];
        snprintf(key, sizeof key, "z%d", i);
        put_zeros(key, TXN_REWRITE_BYTES_MAX / 20);
    }
    run_timer_of("heavy", 2 * SECOND);
    end_with("");
}

TEST(refusal_ends_a_timer_whose_procedure_has_used_all_its_reads)
{
    start_with_app();
    commit(TXN(PUT("d", "9999")), ERR_OK); /* and one for the timer */
    run_timer_of("reads", 2 * SECOND);
    commit(TXN(PUT("d", "0")), ERR_OK);
    sim_cluster_run(cluster, 5 * SECOND);
    end_with("d=0 ");
}

/* ---- Queues ---- */

/* Lets each run take 10 ms on the leader of the keys from "m" on. Returns that node. */
static unsigned slow_down(void)
{
    unsigned leader = leader_at('n', &(struct region_info){ 0 });
    struct txn_limits *limits = sim_cluster_txn_limits(cluster, leader);
    limits->call.batch_calls = limits->call.worker_jobs = 1;
    sim_world_set_lane_time(sim_cluster_world(cluster, leader), ENV_LANE_READ, 10 * MS, 10 * MS);
    return leader;
}

static unsigned number_at(const char *key)
{
    return (unsigned)strtoul(result_of(begin(NET_CALL, request("count", key, 0))), NULL, 10) - 1;
}

static struct outcomes {
    unsigned ok, refused, given_up;
} outcomes;

static void count_outcome(struct net_ask *ask, err_t rc, struct bytes response)
{
    (void)ask;
    outcomes.given_up += rc != ERR_OK;
    outcomes.ok += rc == ERR_OK && net_status_of(response).code == ERR_OK;
    outcomes.refused += rc == ERR_OK && net_status_of(response).code == ERR_SERVER_IS_BUSY;
}

/* Each caller closes its connection after a second. Returns when the last has ended. */
static void offer(unsigned node, const PbCallRequest *q, unsigned count, uint64_t gap_ns,
                  uint32_t deadline_ms)
{
    struct buf body = { 0 };
    struct net_ask *asks = must_calloc(count, sizeof *asks);
    pb_encode(&body, &q->base);
    outcomes = (struct outcomes){ 0 };
    for (unsigned i = 0; i < count; i++) {
        asks[i] = (struct net_ask){ sim_cluster_address(cluster, node),
                                    NET_CALL,
                                    buf_bytes(&body),
                                    SECOND,
                                    .deadline_ms = deadline_ms,
                                    .done = count_outcome };
        net_ask(sim_cluster_client_env(cluster, 0), &asks[i]);
        sim_cluster_run(cluster, gap_ns);
    }
    sim_cluster_run(cluster, 1100 * MS);
    CHECK_EQ(outcomes.ok + outcomes.refused + outcomes.given_up, count);
    free(asks);
    buf_free(&body);
}

TEST(a_burst_is_served_and_an_overload_is_refused_without_effect)
{
    start_with_app();
    unsigned leader = slow_down();
    offer(leader, request("count", "n", 0), 60, MS, 1000);
    CHECK_EQ(outcomes.ok, 60);
    offer(leader, request("count", "o", 0), 1200, 4 * MS, 1000);
    unsigned done = number_at("o");
    CHECK(outcomes.ok > 350 && outcomes.refused > 600);
    CHECK(done >= outcomes.ok && done < outcomes.ok + 50);
    end_with(content());
}

TEST(an_overload_of_calls_over_regions_is_refused)
{
    start_with_app();
    commit(TXN(PUT("n", "x")), ERR_OK);
    unsigned leader = slow_down();
    for (int i = 0; i < 20; i++) /* by habit, later calls skip the batch */
        CHECK_RESULT(send_to(leader, request("pair", "n", 0)), "x-");
    offer(leader, request("pair", "n", 0), 2400, 2 * MS, 1000);
    CHECK(outcomes.ok > 400 && outcomes.given_up < 100);
    end_with("n=x ");
}

TEST(queued_calls_of_closed_connections_do_not_run)
{
    start_with_app();
    offer(slow_down(), request("count", "n", 0), 300, MS / 10, /* deadline_ms */ 0);
    CHECK(outcomes.given_up > 150);
    CHECK(number_at("n") < outcomes.ok + 10);
    end_with(content());
}

TEST(callers_that_leave_do_not_shorten_the_time_of_others)
{
    enum { PATIENT = 200 };
    struct bytes *patient[PATIENT];
    struct buf body = { 0 };
    start_with_app();
    unsigned leader = slow_down();
    pb_encode(&body, &request("count", "o", 0)->base);
    struct net_ask hasty = { sim_cluster_address(cluster, leader), NET_CALL, buf_bytes(&body),
                             300 * MS, .done = count_outcome };
    for (unsigned i = 0; i < PATIENT; i++) {
        patient[i] = send_to(leader, request("count", "n", 0));
        if (i == 50)
            net_ask(sim_cluster_client_env(cluster, 0), &hasty);
        sim_cluster_run(cluster, i < 50 ? 0 : 6 * MS);
    }
    CHECK_RESULT(patient[PATIENT - 1], "200");
    buf_free(&body);
    end_with("n=200 ");
}

/* A call without a home needs a runner and a worker to find it, and then a batch. */
TEST(a_call_passes_the_backlog_of_another_namespace)
{
    enum { GREEDY = 200 };
    struct bytes *greedy[GREEDY];
    start_with_app();
    create_namespace(cluster, NS + 1, "light", "txn:30");
    sim_cluster_run(cluster, 2 * SECOND);
    push_to("light", app, FILES);
    unsigned leader = slow_down(), passed = 0;
    PbCallRequest *q = request("count", "n", 1);
    q->key = PB_TEXT("");
    for (unsigned i = 0; i < GREEDY; i++)
        greedy[i] = send_to(leader, q);
    q->namespace_id = NS + 1;
    q->context = NULL;
    CHECK_RESULT(send_to(leader, q), "1");
    for (unsigned i = 0; i < GREEDY; i++)
        passed += greedy[i]->len > 0;
    CHECK(passed < 20);
    CHECK_RESULT(greedy[GREEDY - 1], "CALL_ELSEWHERE");
    end_with("");
}

TEST(a_pause_holds_timers_that_are_queued)
{
    static const char *const many[][2] = {
        { "procedures/count.lua", "return function(tx, key) return tostring(tx:add(key, 1)) end" },
        { "procedures/many.lua", "return function(tx, key)\n"
                                 "  for i = 1, 500 do tx:schedule(key .. i, 1, 'count', key) end\n"
                                 "  return 'set'\n"
                                 "end" },
    };
    start();
    push(many, 2);
    CHECK_RESULT(send_to(slow_down(), request("many", "n", 0)), "set");
    sim_cluster_run(cluster, 200 * MS);
    for (int is_paused = 1; is_paused >= 0; is_paused--) {
        struct value *arguments = value_new(VALUE_MAP);
        value_set_text(arguments, "namespace", "tested");
        value_set_bool(arguments, "paused", is_paused);
        struct sim_command *command = sim_command_start(cluster, 0, "app.pause", arguments);
        sim_cluster_run(cluster, 15 * SECOND);
        CHECK(sim_command_has_ended(command) && command->rc == ERR_OK);
        sim_command_free(command);
        CHECK(!is_paused || number_at("n") < 250);
    }
    end_with("n=501 ");
}

TEST_MAIN()
