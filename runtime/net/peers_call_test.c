/* Calls to other stores, in the simulator. Each call ends once; its code says whether the other store may have received
 * the request. */
#include "testing/peers_sim.inc"

TEST(peers_calls_are_answered_in_any_order)
{
    enum { CALLS = 60 };
    static struct ask asks[CALLS];
    struct prng p;
    prng_seed(&p, 70);
    begin(70, /* nodes */ 2);
    add_store(a, b);
    for (uint64_t i = 0; i < CALLS; i++)
        ask(&asks[i], a, 2, LATER, bytes_from(&i, 8), NO_DEADLINE);
    WAIT(b->held_count == CALLS);
    CHECK_EQ(status_of(a, 2).calls, CALLS);
    while (b->held_count > 0) {
        size_t k = prng_below(&p, b->held_count);
        net_call_reply_bytes(b->held[k], net_call_request(b->held[k])->body);
        b->held[k] = b->held[--b->held_count];
    }
    for (uint64_t i = 0; i < CALLS; i++) {
        WAIT(asks[i].done);
        CHECK_EQ(asks[i].rc, ERR_OK);
        CHECK_BYTES(buf_bytes(&asks[i].body), bytes_from(&i, 8));
        buf_free(&asks[i].body);
    }
    CHECK_EQ(status_of(a, 2).calls, 0);
    finish();
}

TEST(peers_large_calls_and_answers)
{
    struct ask large_request, large_response;
    begin(71, /* nodes */ 2);
    add_store(a, b);
    uint8_t *body = malloc(5 << 20), response_size[4];
    memset(body, 'u', 5 << 20);
    store_u32(response_size, 7 << 20);
    ask(&large_request, a, 2, ECHO, bytes_from(body, 5 << 20), NO_DEADLINE);
    memset(body, 'x', 5 << 20); /* the request has a copy */
    ask(&large_response, a, 2, BIG, bytes_from(response_size, 4), NO_DEADLINE);
    WAIT(large_request.done && large_response.done);
    CHECK(large_request.rc == ERR_OK && large_response.rc == ERR_OK);
    CHECK(large_request.body.len == 5 << 20 && large_request.body.data[0] == 'u' &&
          large_request.body.data[large_request.body.len - 1] == 'u');
    CHECK(large_response.body.len == 7 << 20 && large_response.body.data[0] == 'b');
    free(body);
    buf_free(&large_request.body);
    buf_free(&large_response.body);
    finish();
}

TEST(peers_deadlines)
{
    struct ask sent, unsent, due_now, overdue, in_time;
    begin(72, /* nodes */ 2);
    add_store(a, b);
    ask(&in_time, a, 2, ECHO, BYTES("x"), second);
    WAIT(in_time.done);
    CHECK_EQ(in_time.rc, ERR_OK);
    buf_free(&in_time.body);
    /* A request that was sent, and is not answered in time, ends with UNDETERMINED. */
    ask(&sent, a, 2, LATER, BYTES("x"), 50 * ms);
    WAIT(b->held_count == 1);
    /* The other store gets the remaining time. */
    uint64_t left = net_call_request(b->held[0])->deadline - env_now(b->env);
    CHECK(left > 40 * ms && left <= 51 * ms);
    run(45 * ms);
    CHECK(!sent.done);
    run(6 * ms);
    CHECK(sent.done);
    CHECK_EQ(sent.rc, ERR_UNDETERMINED);
    answer_held(b); /* the response comes too late and is ignored */
    run(ms);
    CHECK(is_ready(a, 2));
    /* Requests that were not sent in time end with DEADLINE_EXCEEDED. */
    sim_world_cut_link(worlds[1], worlds[2], /* cut */ true);
    for (unsigned i = 0; i < 20; i++)
        send_to(a, 2, 100000); /* more than PEERS_WINDOW, so the next request waits in the queue */
    ask(&unsent, a, 2, ECHO, BYTES("x"), 50 * ms);
    ask(&due_now, a, 2, ECHO, BYTES("x"), 0);
    ask(&overdue, a, 2, ECHO, BYTES("x"), 0 - second); /* the deadline was a second ago */
    run(ms);
    CHECK(due_now.done && overdue.done);
    CHECK_EQ(due_now.rc, ERR_DEADLINE_EXCEEDED);
    CHECK_EQ(overdue.rc, ERR_DEADLINE_EXCEEDED);
    run(60 * ms);
    CHECK(unsent.done && due_now.done);
    CHECK_EQ(unsent.rc, ERR_DEADLINE_EXCEEDED);
    sim_world_cut_link(worlds[1], worlds[2], /* cut */ false);
    WAIT(status_of(a, 2).messages == 0);
    run(second);
    /* Only `in_time` and `sent` have arrived. Requests that were not sent before their deadline are never sent. */
    CHECK_EQ(b->handled, 2);
    finish();
}

TEST(peers_cancel)
{
    struct ask sent, unsent, refused;
    begin(73, /* nodes */ 2);
    add_store(a, b);
    ask(&unsent, a, 2, ECHO, BYTES("x"), second);
    CHECK(!net_peers_cancel(&unsent.call)); /* it is waiting for a connection */
    ask(&sent, a, 2, LATER, BYTES("x"), second);
    WAIT(b->held_count == 1);
    CHECK(net_peers_cancel(&sent.call));
    WAIT(b->cancelled == 1); /* the other store gets a cancel frame */
    answer_held(b);
    /* Store 3 is unknown, so this call fails at once. It is cancelled before its `done` runs. */
    ask(&refused, a, 3, ECHO, BYTES("x"), second);
    CHECK(!net_peers_cancel(&refused.call));
    run(2 * second);
    CHECK(!sent.done && !unsent.done && !refused.done);
    CHECK_EQ(b->handled, 1);
    CHECK_EQ(status_of(a, 2).calls, 0);
    finish();
}

static void ask_for(uint32_t ns, struct ask *q)
{
    *q =
        (struct ask){ .call = { NET_CALL, .deadline = UINT64_MAX, .owner = ns, .done = ask_done } };
    net_peers_call(a->peers, 2, &q->call);
    run(second / 10);
}

TEST(peers_calls_of_one_namespace_leave_room_to_run_and_to_wait)
{
    enum { LIMIT = 64, CALLS = 100 }; /* the first is also the receiver's */
    static struct ask asks[CALLS];
    begin(79, /* nodes */ 2);
    reopen_with_limits((struct net_peers_limits){ .calls_max = LIMIT });
    for (unsigned i = 1; i < CALLS; i++) {
        ask_for(7, &asks[i]);
        CHECK_EQ(net_call_try_park(b->held[0], /* held */ i), i <= LIMIT / 2);
        CHECK_EQ(net_call_try_park(b->held[0], /* held */ 1), i < pool_with_reserve(LIMIT / 2));
    }
    CHECK_EQ(b->held_count, LIMIT);
    ask_for(8, &asks[0]);
    CHECK_EQ(b->held_count, LIMIT + 1);
    answer_held(b);
    run(second);
    for (unsigned i = 0; i < CALLS; i++)
        buf_free(&asks[i].body);
    finish();
}

TEST(peers_calls_have_limits)
{
    struct ask asks[6], large, too_large, heartbeat;
    begin(74, /* nodes */ 2);
    reopen_with_limits((struct net_peers_limits){ .calls_max = 4, .call_bytes_max = 1000 });
    /* The body begins with a number above 4,095, so count_request() does not check it for duplicates. */
    uint8_t body[1001] = { 0xff, 0xff };
    ask(&large, a, 2, ECHO, bytes_from(body, 1001), NO_DEADLINE);
    ask(&asks[0], a, 2, LATER, bytes_from(body, 999), NO_DEADLINE);
    /* asks[0] was not sent yet, and together with it this request exceeds call_bytes_max */
    ask(&asks[1], a, 2, LATER, bytes_from(body, 2), NO_DEADLINE);
    run(second);
    CHECK(large.done && asks[1].done && !asks[0].done);
    CHECK(large.rc == ERR_SERVER_IS_BUSY && asks[1].rc == ERR_SERVER_IS_BUSY);
    /* asks[0] is still running, so asks[5] exceeds calls_max */
    for (unsigned i = 2; i < 6; i++)
        ask(&asks[i], a, 2, LATER, BYTES("x"), NO_DEADLINE);
    run(second);
    CHECK(asks[5].done && !asks[4].done);
    CHECK_EQ(asks[5].rc, ERR_SERVER_IS_BUSY);
    /* an urgent call is sent above both limits */
    heartbeat = (struct ask){ .call = { .method = ECHO,
                                        .body = bytes_from(body, 1001),
                                        .deadline = NO_DEADLINE,
                                        .urgent = true,
                                        .done = ask_done } };
    net_peers_call(a->peers, 2, &heartbeat.call);
    run(second);
    CHECK(heartbeat.done);
    CHECK_EQ(heartbeat.rc, ERR_OK);
    buf_free(&heartbeat.body);
    answer_held(b);
    run(second);
    CHECK(asks[0].done && asks[2].done && asks[3].done && asks[4].done);
    for (unsigned i = 0; i < 6; i++)
        buf_free(&asks[i].body);
    /* one byte more than fits into a frame */
    uint8_t *huge = calloc(1, NET_FRAME_MAX);
    ask(&too_large, a, 2, ECHO, bytes_from(huge, NET_FRAME_MAX - NET_FRAME_HEADER + 1),
        NO_DEADLINE);
    run(ms);
    CHECK_EQ(too_large.rc, ERR_TOO_LARGE);
    free(huge);
    finish();
}

static void ignore_drained(void *user)
{
    (void)user;
}

/* A stopping node answers its running requests, then closes its connections with an error frame. That frame says that
 * no unanswered request was done. So a call that is still on its way must end with UNAVAILABLE, not UNDETERMINED. */
TEST(peers_end_calls_that_a_stopping_store_will_not_do)
{
    struct ask early, late;
    begin(75, /* nodes */ 2);
    add_store(a, b);
    ask(&early, a, 2, LATER, BYTES("x"), NO_DEADLINE);
    WAIT(b->held_count == 1);
    net_server_drain(b->server, ignore_drained, NULL);
    answer_held(b);
    WAIT(early.done);
    CHECK_EQ(early.rc, ERR_OK);
    buf_free(&early.body);
    sim_world_cut_link(worlds[1], worlds[2], /* cut */ true);
    /* this request is still on its way when the node closes its connections */
    ask(&late, a, 2, ECHO, BYTES("x"), NO_DEADLINE);
    run(ms);
    net_server_disconnect_all(b->server);
    run(10 * ms);
    CHECK(late.done);
    CHECK_EQ(late.rc, ERR_UNAVAILABLE);
    CHECK_CONTAINS(status_of(a, 2).why, "the node is stopping");
    sim_world_cut_link(worlds[1], worlds[2], /* cut */ false);
    finish();
}

/* A call whose `done` starts it again until `left` is 0, and then may remove the store. */
struct repeated_call {
    struct net_peer_call call;
    unsigned left; /* how many times `done` will still be called */
    bool removes;
};

static void ask_again(struct net_peer_call *call, err_t rc, struct bytes body)
{
    struct repeated_call *repeated = container_of(call, struct repeated_call, call);
    (void)rc, (void)body;
    if (repeated->left-- > 1) {
        call->body = BYTES("again");
        net_peers_call(a->peers, 2, call);
    } else if (repeated->removes) {
        net_peers_remove(a->peers, 2);
    }
}

TEST(peers_done_may_call_again_and_remove_the_store)
{
    struct repeated_call calls[3] = { { .left = 5 },
                                      { .left = 3, .removes = true },
                                      { .left = 100 } };
    begin(76, /* nodes */ 2);
    add_store(a, b);
    for (unsigned i = 0; i < 3; i++) {
        calls[i].call.method = ECHO;
        calls[i].call.body = BYTES("first");
        calls[i].call.deadline = NO_DEADLINE;
        calls[i].call.done = ask_again;
        net_peers_call(a->peers, 2, &calls[i].call);
    }
    run(second);
    for (unsigned i = 0; i < 3; i++)
        CHECK_EQ(calls[i].left, 0);
    finish();
}

TEST_MAIN()
