/* Tests of a leader whose driver cannot give it entries at once. */
#include "testing/fixture.inc"

#include "raft_int.h"

static uint32_t none_fits(void *ctx, raft_id to, raft_index lo, raft_index hi, uint64_t max,
                          uint64_t *bytes)
{
    return to == 2 ? 0 : fit(ctx, to, lo, hi, max, bytes);
}

/* A member with a full disk ignores entries, but answers an empty append. That answer would end the probe, and the
 * leader would repeat its appends as fast as the network allows. */
TEST(a_probe_after_a_lost_append_waits_until_its_entries_are_in_memory)
{
    struct raft *r = leader(/* flags */ 0, "1");
    struct raft_msg response = {
        .type = RAFT_MSG_APP_RESP, .from = 2, .to = 1, .term = 3, .index = 2
    };
    handle_readys(r);
    step(r, response);
    for (int i = 0; i < 2; i++)
        CHECK_EQ(raft_propose(r, &(struct raft_ent){ 0 }, 1), ERR_OK);
    handle_readys(r);
    r->cfg.log.fit = none_fits;
    response.index = 3, response.hint = 2, response.reject = true;
    step(r, response);
    CHECK_EQ(sent(r, 2).type, RAFT_MSG_TYPES);
    r->cfg.log.fit = fit;
    raft_kick(r, 2);
    struct raft_msg probe = sent(r, 2);
    CHECK(probe.type == RAFT_MSG_APP && probe.index == 2 && probe.nents == 2);
    raft_close(r);
}

TEST_MAIN()
