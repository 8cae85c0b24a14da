/* A slow link between two stores: its load, and the frames that overtake it. */
#include "testing/peers_sim.inc"

enum { BYTES_PER_S = 1000000, MESSAGE = 100000 };

static void begin_slow(uint64_t seed)
{
    begin(seed, /* nodes */ 2);
    sim_world_set_zone(worlds[2], 1);
    sim_world_set_distance(worlds[1], 0, 1, (struct sim_distance){ 100 * ms, BYTES_PER_S });
    a->has_express = true;
    reopen_with_limits((struct net_peers_limits){ 0 });
    for (int i = 0; i < 2;
         i++) { /* the first message opens one connection, the second one the other */
        send_to(a, 2, 10);
        run(second);
    }
}

static void send_seconds(unsigned seconds)
{
    for (unsigned i = 0; i < seconds * BYTES_PER_S / MESSAGE; i++)
        send_to(a, 2, MESSAGE);
}

static void send_urgent(void)
{
    struct buf body = { 0 };
    CHECK_EQ(buf_append(&body, BYTES("!")), ERR_OK);
    net_peers_send_urgent(a->peers, 2, NET_WAKE, &body);
}

/* The kernel accepts all of these bytes at once. */
TEST(peers_load_counts_bytes_until_they_have_arrived)
{
    begin_slow(1);
    CHECK_EQ(net_peers_load(a->peers, 2).backlog, 0);
    send_seconds(3);
    run(2 * second);
    struct net_peer_load load = net_peers_load(a->peers, 2);
    CHECK_EQ(status_of(a, 2).messages, 0);
    CHECK(load.backlog >= BYTES_PER_S && load.backlog < BYTES_PER_S + 3 * MESSAGE);
    CHECK(load.carried > BYTES_PER_S / 2 && load.carried < BYTES_PER_S * 7 / 10);
    run(2 * second);
    CHECK_EQ(net_peers_load(a->peers, 2).backlog, 0);
    finish();
}

TEST(peers_urgent_frames_overtake_a_backlog)
{
    struct ask heartbeat = {
        .call = { .method = ECHO, .deadline = UINT64_MAX, .urgent = true, .done = ask_done }
    };
    begin_slow(2);
    for (int round = 1; round <= 2; round++) {
        send_seconds(5);
        send_urgent();
        heartbeat.done = false;
        net_peers_call(a->peers, 2, &heartbeat.call);
        run(150 * ms);
        CHECK_EQ(b->urgent, round);
        CHECK(heartbeat.done && heartbeat.rc == ERR_OK);
        WAIT(b->got[1].last == a->sent[2]);
        CHECK_EQ(a->unreachable[2], round - 1); /* neither connection has replaced the other */
        sim_world_reset_streams(worlds[1]);
        for (int i = 0; i < 2; i++) {
            run(second);
            send_to(a, 2, 10);
        }
        run(second);
    }
    finish();
}

TEST(peers_calls_leave_room_for_messages)
{
    enum { CALLS = 60 }; /* six seconds of the link */
    static const uint8_t body[MESSAGE] = { [7] = 1 };
    struct ask q[CALLS];
    begin_slow(4);
    for (int i = 0; i < CALLS; i++)
        ask(&q[i], a, 2, LATER, bytes_from(body, sizeof body), NO_DEADLINE);
    run(2 * second);
    CHECK(net_peers_load(a->peers, 2).backlog < MESSAGE);
    send_to(a, 2, 10);
    run(3 * second / 2);
    CHECK_EQ(b->got[1].last, a->sent[2]);
    run(3 * second);
    CHECK_EQ(b->held_count, CALLS); /* they have kept the link full */
    for (int i = 0; i < CALLS; i++)
        CHECK(net_peers_cancel(&q[i].call));
    finish();
}

TEST(peers_urgent_frames_keep_their_place_without_a_backlog)
{
    begin_slow(3);
    uint64_t sent = status_of(a, 2).sent;
    send_urgent();
    run(second);
    CHECK_EQ(b->urgent, 1);
    CHECK_EQ(status_of(a, 2).sent, sent + 1); /* counts only the main connection */
    finish();
}

TEST_MAIN()
