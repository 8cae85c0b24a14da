#include "net/once.h"

#include "base/pb.h"
#include "base/test.h"
#include "fields/kvrpc.h"
#include "fields/txnpb.h"

/* The request before the response, and what else the response has. */
enum {
    DOUBT = 1,
    GUESS = 2,
    HOMELESS = 4,
    AT_MOST = 8,
    AT_LEAST = 16,
    STAMP = 32,
    PLACE = 64,
    HOME = 128,
    LONG_HOME = 256,
    LINE = 512,
};
enum { CLIENT = 7, SEQ = 101 };

static struct net_once sent(unsigned given)
{
    struct net_once o = { .kind = given & AT_MOST    ? NET_ONCE_AT_MOST
                                  : given & AT_LEAST ? NET_ONCE_AT_LEAST
                                                     : NET_ONCE_EXACTLY,
                          .home = given & GUESS      ? NET_ONCE_GUESSED
                                  : given & HOMELESS ? NET_ONCE_NO_HOME
                                                     : NET_ONCE_FINAL };
    if (net_once_needs_number(&o))
        net_once_number(&o, CLIENT, &(uint64_t){ 0 }, SEQ - 1);
    if (given & DOUBT)
        net_once_doubt(&o);
    return o;
}

static enum net_once_next take(struct net_once *o, err_t code, unsigned given)
{
    static const uint8_t home[NET_ONCE_HOME_MAX + 1];
    uint8_t response[sizeof home + 32], *at = response;
    pb_put_u64(&at, PB_CALL_RESPONSE_HLC, given & STAMP ? 500 : 0);
    pb_put_u64(&at, PB_CALL_RESPONSE_PLACE, given & PLACE ? 33 : 0);
    pb_put_u64(&at, PB_CALL_RESPONSE_IS_IN_LINE, (given & LINE) != 0);
    pb_put_bytes(&at, PB_CALL_RESPONSE_HOME,
                 bytes_from(home, given & LONG_HOME ? sizeof home
                                  : given & HOME    ? sizeof home - 1
                                                    : 0));
    const struct net_once_response r =
        net_once_read_call(code, bytes_from(response, (size_t)(at - response)));
    return net_once_take(o, &r);
}

#define ROW(given, code, next, state)                                                              \
    {                                                                                              \
        given, ERR_##code, NET_ONCE_##next, NET_ONCE_##state, __LINE__                             \
    }
static const struct row {
    unsigned given;
    err_t code;
    enum net_once_next next;
    enum net_once_state state;
    int line;
} rows[] = {
    ROW(STAMP, OK, END, ENDED),
    ROW(0, NOT_FOUND, END, ENDED),
    ROW(0, CANCELLED, END, ENDED),
    ROW(0, NOT_LEADER, AGAIN, NUMBERED),
    ROW(0, DEADLINE_EXCEEDED, AGAIN, NUMBERED),
    ROW(0, HLC_REFUSED, AGAIN, NUMBERED),
    ROW(STAMP, SERVER_IS_BUSY, AGAIN, UNNUMBERED),
    ROW(STAMP | PLACE, SESSION_EXPIRED, RENEW, UNNUMBERED),
    ROW(0, UNDETERMINED, AGAIN, IN_DOUBT),
    ROW(STAMP, UNDETERMINED, AGAIN, IN_DOUBT),
    ROW(GUESS, UNDETERMINED, AGAIN, IN_DOUBT),
    ROW(HOMELESS, UNDETERMINED, AGAIN, NUMBERED),

    ROW(STAMP | PLACE, CALL_WAITS, WAITS, UNNUMBERED),
    ROW(PLACE, CALL_WAITS, WAITS, UNNUMBERED),
    ROW(STAMP | PLACE | LINE, CALL_WAITS, IN_LINE, UNNUMBERED),

    ROW(HOMELESS | HOME, CALL_ELSEWHERE, GO_HOME, UNNUMBERED),
    ROW(GUESS | HOME, CALL_ELSEWHERE, GO_HOME, UNNUMBERED),
    ROW(HOME, CALL_ELSEWHERE, END, ENDED),
    ROW(GUESS, CALL_ELSEWHERE, END, ENDED),
    ROW(GUESS | LONG_HOME, CALL_ELSEWHERE, END, ENDED),

    ROW(DOUBT | STAMP, OK, END, ENDED),
    ROW(DOUBT | STAMP, CALL_REFUSED, END, ENDED),
    ROW(DOUBT, RESULT_LOST, END, ENDED),
    ROW(DOUBT, OK, UNKNOWN, IN_DOUBT),
    ROW(DOUBT, CALL_FAILED, UNKNOWN, IN_DOUBT),
    ROW(DOUBT | STAMP, SESSION_EXPIRED, UNKNOWN, IN_DOUBT),
    ROW(DOUBT | GUESS | HOME, CALL_ELSEWHERE, UNKNOWN, IN_DOUBT),
    ROW(DOUBT, UNAVAILABLE, AGAIN, IN_DOUBT),
    ROW(DOUBT, UNDETERMINED, AGAIN, IN_DOUBT),
    ROW(DOUBT | STAMP, SERVER_IS_BUSY, AGAIN, UNNUMBERED),
    ROW(DOUBT | STAMP | PLACE, CALL_WAITS, WAITS, UNNUMBERED),
    ROW(DOUBT | PLACE, CALL_WAITS, WAITS, IN_DOUBT),
    ROW(DOUBT | PLACE | LINE, CALL_WAITS, IN_LINE, IN_DOUBT),

    ROW(AT_MOST, UNDETERMINED, END, ENDED),
    ROW(AT_MOST | HOMELESS, UNDETERMINED, END, ENDED),
    ROW(AT_MOST, NOT_LEADER, AGAIN, UNNUMBERED),
    ROW(AT_MOST | PLACE | LINE, CALL_WAITS, IN_LINE, UNNUMBERED),
    ROW(AT_LEAST, UNDETERMINED, AGAIN, UNNUMBERED),
    ROW(AT_LEAST, OK, END, ENDED),
};

TEST(each_response_leads_to_its_step_and_state)
{
    for (const struct row *r = rows; r < rows + sizeof rows / sizeof *rows; r++) {
        struct net_once o = sent(r->given);
        enum net_once_home home = o.home;
        enum net_once_next next = take(&o, r->code, r->given);
        if (next != r->next || o.state != r->state)
            fprintf(stderr, "the row in line %d\n", r->line);
        CHECK_EQ(next, r->next);
        CHECK_EQ(o.state, r->state);
        CHECK_EQ(o.seq, r->state == NET_ONCE_NUMBERED || r->state == NET_ONCE_IN_DOUBT ? SEQ : 0);
        CHECK_EQ(o.home, next == NET_ONCE_GO_HOME ? NET_ONCE_FINAL : home);
        CHECK_EQ(o.place, r->given & PLACE ? 33 : 0);
    }
}

TEST(nothing_but_a_result_of_the_region_ends_a_doubt)
{
    for (unsigned code = 0; code < 64; code++) {
        if (!err_is_wire(code) || code == ERR_RESULT_LOST)
            continue;
        struct net_once o = sent(DOUBT | GUESS);
        take(&o, (err_t)code, PLACE | HOME);
        net_once_drop_number(&o);
        CHECK(!net_once_drop_guess(&o));
        CHECK(net_once_is_in_doubt(&o) && o.seq == SEQ && o.home == NET_ONCE_GUESSED);
    }
}

TEST(only_a_guess_can_be_dropped)
{
    struct net_once named = sent(0), guessed = sent(GUESS);
    CHECK(!net_once_drop_guess(&named) && named.seq == SEQ);
    CHECK(net_once_drop_guess(&guessed));
    CHECK(guessed.home == NET_ONCE_NO_HOME && net_once_needs_number(&guessed));
}

static uint64_t field_of(struct bytes message, uint32_t number)
{
    for (struct pb_field f; pb_next(&message, &f);)
        if (f.number == number)
            return f.value;
    return 0;
}

static uint64_t call_field(const struct net_once *o, uint32_t number)
{
    uint8_t fields[NET_ONCE_CALL_BYTES], *at = fields;
    net_once_put_call(o, UINT32_MAX, &at);
    return field_of(bytes_from(fields, (size_t)(at - fields)), number);
}

TEST(a_repeat_has_a_final_home_and_its_place_and_waits_only_if_it_may)
{
    struct net_once o = sent(GUESS);
    CHECK(!call_field(&o, PB_CALL_REQUEST_HOME_IS_FINAL) &&
          !call_field(&o, PB_CALL_REQUEST_IS_REPEAT));
    CHECK_EQ(call_field(&o, PB_CALL_REQUEST_WAIT_MS), UINT32_MAX);
    o.place = UINT64_MAX;
    take(&o, ERR_UNDETERMINED, 0);
    CHECK(call_field(&o, PB_CALL_REQUEST_HOME_IS_FINAL) &&
          call_field(&o, PB_CALL_REQUEST_IS_REPEAT));
    CHECK_EQ(call_field(&o, PB_CALL_REQUEST_PLACE), UINT64_MAX);
    CHECK_EQ(call_field(&o, PB_CALL_REQUEST_WAIT_MS), 0);
    o.waits_in_doubt = true;
    CHECK_EQ(call_field(&o, PB_CALL_REQUEST_WAIT_MS), UINT32_MAX);
}

TEST(the_context_has_the_number)
{
    const struct net_once o = sent(0), read = sent(AT_LEAST);
    for (uint64_t answered = 0; answered <= SEQ; answered += SEQ) {
        uint8_t room[NET_ONCE_CONTEXT_BYTES], *at = room;
        struct pb_field context;
        net_once_put_context(&read, 0, &at);
        net_once_put_context(&o, answered, &at);
        struct bytes in = bytes_from(room, (size_t)(at - room));
        CHECK(pb_next(&in, &context) && context.number == PB_CALL_REQUEST_CONTEXT && in.len == 0);
        CHECK_EQ(field_of(context.bytes, PB_CONTEXT_CLIENT_ID), CLIENT);
        CHECK_EQ(field_of(context.bytes, PB_CONTEXT_SEQ), SEQ);
        CHECK_EQ(field_of(context.bytes, PB_CONTEXT_ANSWERED), answered);
    }
}

TEST(shared_numbers_ascend_whatever_the_clock_does_and_fill_one_id_after_the_other)
{
    struct net_once_ids ids = { 0 };
    struct net_once o[201] = { 0 };
    struct net_once_hold holds[201] = { 0 };
    for (unsigned i = 0; i < 201; i++) {
        uint64_t stamp = i % 3 * 1000;
        net_once_draw(&o[i], &ids, &holds[i], /* waits */ false, stamp);
        CHECK(o[i].seq > stamp && (i == 0 || o[i].seq > o[i - 1].seq));
        CHECK((o[i].client == o[0].client) == (i < 200));
        CHECK_EQ(net_once_answered(&holds[i], &o[i]), o[i < 200 ? 0 : i].seq);
    }
}

TEST(number_is_not_acknowledged_while_it_is_held_or_needed)
{
    struct net_once_ids ids = { 0 };
    struct net_once o[4] = { 0 };
    struct net_once_hold first = { 0 }, second = { 0 };
    net_once_draw(&o[0], &ids, &first, /* waits */ false, /* stamp */ 0);
    net_once_draw(&o[1], &ids, &second, /* waits */ false, /* stamp */ 0);
    net_once_draw(&o[2], &ids, &first, /* waits */ false, /* stamp */ 0);
    CHECK_EQ(net_once_answered(&first, &o[2]), o[0].seq);
    net_once_hold_newest(&first);
    CHECK_EQ(net_once_answered(&first, &o[2]), o[1].seq);
    net_once_release(&second, /* is_needed */ true);
    CHECK_EQ(net_once_answered(&first, &o[2]), 0);
    net_once_draw(&o[3], &ids, &first, /* waits */ false, /* stamp */ 0);
    CHECK(o[3].client != o[1].client);
}

/* As calls with an Idempotency-Key do in each round of their wait. */
TEST(holder_that_draws_again_and_again_does_not_push_out_the_result_of_another)
{
    struct net_once_ids ids = { 0 };
    struct net_once in_doubt = { 0 };
    struct net_once_hold first = { 0 }, second = { 0 };
    unsigned results = 1;
    net_once_draw(&in_doubt, &ids, &first, /* waits */ true, /* stamp */ 0);
    for (unsigned i = 0; i < 1000; i++) {
        struct net_once o = { 0 };
        net_once_draw(&o, &ids, &second, /* waits */ true, /* stamp */ 0);
        net_once_hold_newest(&second);
        results += o.client == in_doubt.client;
    }
    CHECK(results <= 256);
    CHECK_EQ(ids.clients, 2);
}

TEST_MAIN()
