/* Calls from store `a` to store `b` through store `c`. */
#include "testing/peers_sim.inc"

#include "envelope.h"
#include "net/status.h"
#include "net_int.h"

static struct node *const c = &nodes[3];

static void cut(unsigned one, unsigned other, bool is_cut)
{
    sim_world_cut_link(worlds[one], worlds[other], is_cut);
    sim_world_cut_link(worlds[other], worlds[one], is_cut);
}

/* Returns the code of a call, and checks its response. The fixture notices a request that arrives twice. */
static err_t echo_now(struct node *from, uint64_t to)
{
    static uint64_t number;
    struct ask q;
    number++;
    ask(&q, from, to, ECHO, bytes_from(&number, 8), second);
    WAIT(q.done);
    if (q.rc == ERR_OK)
        CHECK_BYTES(buf_bytes(&q.body), bytes_from(&number, 8));
    buf_free(&q.body);
    return q.rc;
}

static void begin_connected(uint64_t seed)
{
    begin(seed, /* nodes */ 3);
    for (struct node *n = a; n <= c; n++) {
        node_close(n);
        n->relays = true;
        open_peers(n, /* log */ NULL, (struct net_peers_limits){ .ping_ms = 500 });
        serve(n, usual_limits(), /* address */ NULL, n->id, cluster_ours);
    }
    for (struct node *n = a; n <= c; n++)
        for (struct node *other = a; other <= c; other++)
            if (other != n) {
                add_store(n, other);
                CHECK_EQ(echo_now(n, other->id), ERR_OK);
            }
}

static void begin_broken(uint64_t seed)
{
    begin_connected(seed);
    cut(1, 2, true);
    run(3 * second);
    CHECK_EQ(status_of(a, 2).via, 3);
}

static void end(void)
{
    for (struct node *n = a; n <= c; n++)
        stop_serving(n); /* before the peers that it uses */
    finish();
}

static void ignore(void *user)
{
    (void)user;
}

static void hold(struct ask *q)
{
    ask(q, a, 2, LATER, BYTES("x"), 60 * second);
    WAIT(b->held_count == 1);
}

TEST(relay_is_used_only_while_the_link_is_broken)
{
    begin_broken(1);
    for (int i = 0; i < 60; i++, run(500 * ms))
        CHECK_EQ(echo_now(a, 2), ERR_OK);
    cut(1, 2, false);
    WAIT(status_of(a, 2).via == 0);
    cut(1, 3, true);
    CHECK_EQ(echo_now(a, 2), ERR_OK);
    end();
}

TEST(relay_carries_messages_and_measures_the_whole_way)
{
    begin_broken(1);
    sim_world_freeze(worlds[2], second / 2);
    send_to(a, 2, 100000);
    run(second / 4);
    CHECK(net_peers_load(a->peers, 2).backlog > 100000);
    WAIT(net_peers_load(a->peers, 2).backlog == 0);
    CHECK_EQ(b->got[1].last, 1);
    CHECK_EQ(b->got[1].incarnation, 0x1000000000000001u);
    cut(3, 2, true);
    send_to(a, 2, 10);
    WAIT(a->unreachable[2] == 1);
    end();
}

TEST(relay_admits_a_request_by_the_limits_of_its_method)
{
    enum { ASKS = 80 }; /* more than inflight_max and its reserve */
    struct ask q[ASKS];
    begin_broken(1);
    sim_world_freeze(worlds[2], second / 2);
    for (int i = 0; i < ASKS; i++)
        ask(&q[i], a, 2, ECHO, BYTES("x"), second);
    run(second / 4);
    CHECK(!q[0].done && q[ASKS - 1].done && q[ASKS - 1].rc == ERR_SERVER_IS_BUSY);
    run(second);
    for (int i = 0; i < ASKS; i++)
        buf_free(&q[i].body);
    end();
}

static void relay_without_room(bool only_reads)
{
    enum { ASKS = 8 };
    static const uint8_t large[8 << 10];
    struct account full = { .used = UINT32_MAX };
    struct ask q[ASKS];
    int answered = 0;
    begin_broken(6);
    for (int i = 0; i < ASKS; i++)
        ask(&q[i], a, 2, LATER, BYTES("x"), 60 * second);
    WAIT(b->held_count == ASKS);
    c->server->account = &full;
    struct net_handler *h = (struct net_handler *)(uintptr_t)net_server_handler(c->server, LATER);
    h->internal = false;
    h->only_reads = only_reads;
    while (b->held_count > 0)
        net_call_reply_bytes(b->held[--b->held_count], bytes_from(large, sizeof large));
    for (int i = 0; i < ASKS; i++) {
        WAIT(q[i].done);
        CHECK(q[i].rc == ERR_OK || q[i].rc == ERR_UNDETERMINED);
        answered += q[i].rc == ERR_OK;
        buf_free(&q[i].body);
    }
    CHECK(answered > 0 && (answered < ASKS) == only_reads);
    end();
}

TEST(relay_loses_large_responses_of_reads_that_find_no_room)
{
    relay_without_room(/* only_reads */ true);
}

TEST(relay_keeps_the_responses_of_writes)
{
    relay_without_room(/* only_reads */ false);
}

TEST(relay_names_the_first_sender_and_passes_on_deadline_and_cancel)
{
    struct ask q;
    begin_broken(2);
    hold(&q);
    const struct net_request *request = net_call_request(b->held[0]);
    CHECK(request->caller->store == 1 && request->caller->is_relayed &&
          !request->caller->peer->is_gateway);
    CHECK(request->method == LATER && request->deadline - env_now(b->env) < 61 * second);
    CHECK(net_peers_cancel(&q.call));
    WAIT(b->cancelled == 1);
    end();
}

TEST(relay_reports_whether_the_request_may_have_been_done)
{
    enum { SECOND_HALF_BREAKS, MIDDLE_STOPS, WAYS };
    for (int way = 0; way < WAYS; way++) {
        struct ask q;
        begin_broken(3);
        hold(&q);
        size_t handled = b->handled;
        if (way == SECOND_HALF_BREAKS)
            cut(3, 2, true);
        else
            net_server_drain(c->server, ignore, NULL);
        WAIT(q.done);
        CHECK_EQ(q.rc, ERR_UNDETERMINED);
        CHECK_EQ(echo_now(a, 2), ERR_UNAVAILABLE);
        CHECK_EQ(status_of(a, 2).via, 0);
        CHECK_EQ(b->handled, handled);
        end();
    }
}

TEST(relay_does_not_delay_calls_to_a_store_that_nobody_reaches)
{
    begin_connected(4);
    cut(1, 2, true);
    cut(3, 2, true);
    run(3 * second);
    for (int i = 0; i < 20; i++, run(100 * ms)) {
        uint64_t began = env_now(a->env);
        CHECK_EQ(echo_now(a, 2), ERR_UNAVAILABLE);
        CHECK(env_now(a->env) - began < ms);
    }
    end();
}

TEST(relay_of_a_poll_leaves_no_count_of_polls)
{
    struct ask q;
    begin_broken(1);
    ask(&q, a, 2, NET_WATCH, BYTES("x"), second);
    WAIT(q.done);
    CHECK_EQ(q.rc, ERR_OK);
    list_for_each(node, &c->server->conns)
        CHECK_EQ(container_of(node, struct net_conn, link)->polls, 0);
    buf_free(&q.body);
    end();
}

TEST(relay_refuses_a_wrong_envelope)
{
    uint8_t bytes[NET_ENVELOPE_BYTES], *at = bytes;
    begin_connected(5);
    size_t handled = b->handled;
    net_envelope_put(&at, &(struct net_envelope){ .from = 7, .to = 2, .method = ECHO });
    for (size_t len = 0; len <= sizeof bytes; len++) { /* the whole one is not from its sender */
        struct ask q;
        ask(&q, a, 3, NET_RELAY, bytes_from(bytes, len), second);
        WAIT(q.done);
        CHECK_EQ(net_status_of(buf_bytes(&q.body)).code, ERR_INVALID_ARGUMENT);
        buf_free(&q.body);
    }
    CHECK_EQ(b->handled, handled);
    end();
}

TEST_MAIN()
