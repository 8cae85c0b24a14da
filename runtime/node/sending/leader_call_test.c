/* The outcome of each way in which a call can end. The test takes the place of net/peers.c. */
#include "sending/leader_call.h"

#include "base/container.h"
#include "base/test.h"

struct attempt {
    struct leader_call call;
    bool is_sent;
    unsigned ends;
    err_t code;
};

void net_peers_call(struct net_peers *p, uint64_t store, struct net_peer_call *call)
{
    (void)p, (void)store, (void)call;
}

bool net_peers_cancel(struct net_peer_call *call)
{
    return container_of(call, struct attempt, call.peer)->is_sent;
}

static void ended(struct leader_call *call, const struct net_status *status, struct bytes response)
{
    struct attempt *a = container_of(call, struct attempt, call);
    CHECK(call->has_response || response.len == 0);
    a->code = status->code;
    a->ends++;
}

TEST(response_that_is_lost_or_unreadable_means_perhaps_done)
{
    /* 0x0a: field 1 with a length; 0x08 and 0x10: the integer fields 1 and 2 */
    static const struct {
        err_t rc;
        uint8_t response[4];
        size_t len;
        err_t outcome;
    } cases[] = {
        { ERR_OK, { 0x0a, 0 }, 2, ERR_OK },
        { ERR_OK, { 0x10, 7, 0x0a, 0 }, 4, ERR_OK },
        { ERR_OK, { 0x0a, 2, 0x08, ERR_NOT_LEADER }, 4, ERR_NOT_LEADER },
        { ERR_OK, { 0x0a, 1, 0x08 }, 3, ERR_UNDETERMINED },
        { ERR_OK, { 0x0a, 9 }, 2, ERR_UNDETERMINED },
        { ERR_OK, { 0x10, 7 }, 2, ERR_UNDETERMINED },
        { ERR_UNDETERMINED, { 0 }, 0, ERR_UNDETERMINED },
        { ERR_UNAVAILABLE, { 0 }, 0, ERR_UNAVAILABLE },
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        struct attempt a = { .call.done = ended };
        leader_call_start(NULL, 2, &a.call);
        a.call.peer.done(&a.call.peer, cases[i].rc, bytes_from(cases[i].response, cases[i].len));
        CHECK_EQ(a.ends, 1);
        CHECK_EQ(a.code, cases[i].outcome);
        CHECK_EQ(a.call.has_response, cases[i].rc == ERR_OK);
    }
}

TEST(cancelled_call_is_perhaps_done_if_it_was_sent)
{
    for (int is_sent = 0; is_sent <= 1; is_sent++) {
        struct attempt a = { .call.done = ended, .is_sent = is_sent };
        leader_call_start(NULL, 2, &a.call);
        leader_call_cancel(&a.call);
        CHECK_EQ(a.ends, 1);
        CHECK_EQ(a.code, is_sent ? ERR_UNDETERMINED : ERR_UNAVAILABLE);
    }
}

TEST(pause_doubles_up_to_its_limit)
{
    CHECK_EQ(leader_call_pause_ns(0, 200000000), 10000000);
    CHECK_EQ(leader_call_pause_ns(4, 200000000), 160000000);
    CHECK_EQ(leader_call_pause_ns(5, 200000000), 200000000);
    CHECK_EQ(leader_call_pause_ns(UINT32_MAX, 200000000), 200000000);
}

TEST(repeat_is_planned_only_if_there_is_time_for_it)
{
    static const struct {
        struct leader_repeat repeat;
        int pause_ms; /* -1: none */
    } cases[] = {
        { { .until = 11 * MS }, 10 },
        { { .until = 10 * MS }, -1 },
        { { SECOND, .deadline = 20 * MS }, -1 },
        { { SECOND, .pauses = 6 }, 200 },
        { { SECOND, .pauses = 6, .is_busy = true }, 640 },
        { { SECOND, .backoff_ms = 50 }, 50 },
        { { SECOND, .backoff_ms = 50, .knows_where = true }, 0 },
        { { SECOND, .random = 5 * MS }, 15 },
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        uint64_t ns;
        bool repeats = leader_call_plan(&cases[i].repeat, /* now */ 0, &ns);
        CHECK_EQ(repeats ? (int)(ns / MS) : -1, cases[i].pause_ms);
    }
}

TEST_MAIN()
