#include "owner.h"

#include "base/test.h"
#include "net/method.h"

TEST(requests_belong_to_their_namespace_unless_the_cluster_needs_them)
{
    CHECK_EQ(net_request_owner(NET_RAW_GET, BYTES("\x0a\x02\x10\x09\x10\x07")), 7);
    CHECK_EQ(net_request_owner(NET_TXN_STEP, BYTES("\x0a\x02\x10\x07\x10\x09")), 7);
    CHECK_EQ(net_request_owner(NET_TXN_STEP, BYTES("\x0a\x02\x10\x07\x18\x01")), 0);
    CHECK_EQ(net_request_owner(NET_STORE_HEARTBEAT, BYTES("\x10\x07")), 0);
}

TEST(a_truncated_batch_has_no_owner)
{
    struct bytes batch = BYTES("\x12\x04\x0a\x02\x10\x07");
    CHECK_EQ(net_request_owner(NET_BATCH, batch), 7);
    while (batch.len-- > 0)
        CHECK_EQ(net_request_owner(NET_BATCH, batch), 0);
}

TEST_MAIN()
