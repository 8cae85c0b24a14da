/* Calls that wait, and timers, at moments that random runs seldom hit. */
#include "testing/calls_fixture.inc"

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

TEST_MAIN()
