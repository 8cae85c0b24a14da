#include "net/effect.h"

#include "base/test.h"

enum { CODES = 128 };

TEST(effect_only_rises)
{
    enum net_effect effect = NET_EFFECT_NONE;
    net_effect_raise(&effect, net_effect_of(ERR_SERVER_IS_BUSY));
    CHECK_EQ(effect, NET_EFFECT_NONE);
    net_effect_raise(&effect, net_effect_of(ERR_UNDETERMINED));
    net_effect_raise(&effect, net_effect_of(ERR_NOT_LEADER));
    CHECK_EQ(effect, NET_EFFECT_UNKNOWN);
    net_effect_raise(&effect, net_effect_of(ERR_RESULT_LOST));
    net_effect_raise(&effect, net_effect_of(ERR_UNDETERMINED));
    CHECK_EQ(effect, NET_EFFECT_DONE);
}

TEST(effect_forbids_the_codes_that_deny_it)
{
    CHECK(net_effect_allows(NET_EFFECT_NONE, ERR_UNAVAILABLE));
    CHECK(!net_effect_allows(NET_EFFECT_UNKNOWN, ERR_UNAVAILABLE));
    CHECK(!net_effect_allows(NET_EFFECT_UNKNOWN, ERR_CLOSED)); /* it is sent as UNAVAILABLE */
    CHECK(!net_effect_allows(NET_EFFECT_DONE, ERR_CALL_FAILED));
    for (err_t rc = 0; rc < (err_t)CODES; rc++)
        CHECK(net_effect_allows(net_effect_of(rc), rc));
}

TEST(effect_of_a_code_is_none_if_any_request_may_be_retried_after_it)
{
    for (err_t rc = 0; rc < (err_t)CODES; rc++) {
        CHECK(!net_code_has(rc, NET_RETRY_REQUEST) || net_code_has(rc, NET_PROMISES_NO_EFFECT));
        CHECK(!net_code_has(rc, NET_RETRY_NUMBERED) || net_effect_of(rc) == NET_EFFECT_NONE);
    }
}

TEST_MAIN()
