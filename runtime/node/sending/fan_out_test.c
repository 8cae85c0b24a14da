#include "sending/fan_out.h"

#include "base/test.h"

TEST(a_lost_response_does_not_hide_why_another_region_has_refused)
{
    struct fan_out s = { 0 };
    fan_out_explain(&s, ERR_SERVER_IS_BUSY, BYTES("busy"), /* backoff_ms */ 20);
    fan_out_explain(&s, ERR_DISK_FULL, BYTES("the disk is full"), /* backoff_ms */ 0);
    fan_out_explain(&s, ERR_UNDETERMINED, BYTES("no answer"), /* backoff_ms */ 0);
    CHECK(strcmp(s.why, "the disk is full") == 0);
}

TEST_MAIN()
