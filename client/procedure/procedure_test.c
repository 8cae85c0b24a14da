/* Calls: which home, number and wait each request has, after each kind of response. */
#include "testing/fake_server.inc"

#include "fields/txnpb.h"
#include "flotilla/procedure.h"

enum { STEPS_MAX = 64, CLOSE = 62, STAMPED = 64, IN_LINE = 128, END = -1 };
#define CLOCK (UINT64_C(1700000000000) << 16)

struct request {
    uint64_t seq, wait_ms;
    bool is_final, is_repeat;
    char home[FLOTILLA_KEY_MAX + 1];
};

/* The server answers each call with the next code; the last one is repeated. */
struct play {
    int codes[8];
    const char *home;
    atomic_bool answers_without_home;
    struct request got[STEPS_MAX];
    unsigned count, next;
    struct fake server;
    struct flotilla *db;
    struct flotilla_error error;
};

static void record(struct request *r, struct bytes body)
{
    struct pb_field f, in_context;
    while (pb_next(&body, &f)) {
        if (f.number == PB_CALL_REQUEST_KEY)
            memcpy(r->home, f.bytes.data, f.bytes.len);
        r->is_final |= f.number == PB_CALL_REQUEST_HOME_IS_FINAL;
        r->is_repeat |= f.number == PB_CALL_REQUEST_IS_REPEAT;
        r->wait_ms = f.number == PB_CALL_REQUEST_WAIT_MS ? f.value : r->wait_ms;
        while (f.number == PB_CALL_REQUEST_CONTEXT && pb_next(&f.bytes, &in_context))
            r->seq = in_context.number == 9 ? in_context.value : r->seq;
    }
}

static void respond(struct fake *s, const struct net_frame *f, int step, const char *home)
{
    err_t rc = (err_t)(step & ~(STAMPED | IN_LINE));
    uint8_t rest[FLOTILLA_KEY_MAX + 64], *at = rest;
    struct buf body = { 0 };
    pb_put_u64(&at, PB_CALL_RESPONSE_HLC, step & STAMPED ? CLOCK : 0);
    pb_put_u64(&at, PB_CALL_RESPONSE_IS_IN_LINE, (step & IN_LINE) != 0);
    if (rc == ERR_OK || rc == ERR_CALL_REFUSED || rc == ERR_CALL_FAILED)
        pb_put_bytes(&at, PB_CALL_RESPONSE_RESULT, BYTES("\x91\x07"));
    if (rc == ERR_CALL_ELSEWHERE)
        pb_put_bytes(&at, PB_CALL_RESPONSE_HOME, BYTES(home));
    if (net_status_append(&body, rc, "", 0) != ERR_OK ||
        buf_append(&body, bytes_from(rest, (size_t)(at - rest))) != ERR_OK)
        abort();
    fake_answer(s, f, buf_bytes(&body));
    buf_free(&body);
}

static void serve(struct fake *s)
{
    struct play *p = s->user;
    struct net_frame f;
    for (bool is_open = fake_hello(s); is_open && fake_request(s, &f);) {
        struct request *r = &p->got[p->count < STEPS_MAX - 1 ? p->count++ : p->count];
        int step = p->codes[p->next];
        p->next += p->codes[p->next + 1] != END;
        record(r, f.body);
        if (p->answers_without_home && r->home[0] == '\0')
            step = ERR_OK;
        if ((step & ~IN_LINE) == (ERR_CALL_WAITS | STAMPED) && p->codes[p->next] == step)
            poll(NULL, 0, (int)r->wait_ms);
        is_open = step != CLOSE;
        if (is_open)
            respond(s, &f, step, p->home);
    }
}

#define PLAY(...) start(&(struct play){ .codes = { __VA_ARGS__, END }, .home = "stock" })
static struct play *start(struct play *p)
{
    p->server = (struct fake){ .scripts = { serve }, .user = p, .clock = CLOCK };
    fake_start(&p->server);
    p->db = fake_connect(&p->server, 0);
    return p;
}

static int call(struct play *p, const char *home)
{
    return flotilla_call(p->db, 2, "reserve", FLOTILLA_NONE, FLOTILLA_TEXT(home), NULL, &p->error);
}

/* `expected`: the home of each request; with ! if it is final, and with = if it has the number of the one before. */
static void stop(struct play *p, const char *expected)
{
    char text[400] = "", *at = text;
    flotilla_close(p->db);
    fake_stop(&p->server);
    for (struct request *r = p->got; expected != NULL && r < p->got + p->count; r++) {
        CHECK(r->seq > CLOCK);
        at += sprintf(at, "%s%s%.5s%s", r > p->got ? " " : "",
                      r > p->got && r->seq == r[-1].seq ? "=" : "",
                      r->home[0] != '\0' ? r->home : "-", r->is_final ? "!" : "");
    }
    if (expected != NULL)
        CHECK_STR(text, expected);
}

TEST(call_finds_its_home_and_guesses_it_next_time)
{
    struct play *p = PLAY(ERR_CALL_ELSEWHERE, ERR_OK | STAMPED);
    static char long_home[FLOTILLA_KEY_MAX + 1];
    p->home = memset(long_home, 'h', FLOTILLA_KEY_MAX);
    CHECK_EQ(call(p, ""), FLOTILLA_OK);
    CHECK_EQ(call(p, "named"), FLOTILLA_OK);
    CHECK_EQ(call(p, ""), FLOTILLA_OK);
    stop(p, "- hhhhh! named! hhhhh");
    CHECK_STR(p->got[1].home, long_home);
    CHECK_STR(p->got[3].home, long_home);
}

static void call_with(struct play *p, const char *arguments)
{
    CHECK_EQ(
        flotilla_call(p->db, 2, "reserve", FLOTILLA_TEXT(arguments), FLOTILLA_NONE, NULL, NULL),
        FLOTILLA_OK);
}

TEST(guess_has_the_argument_that_was_in_the_last_home)
{
    struct play *p = PLAY(ERR_CALL_ELSEWHERE, ERR_OK | STAMPED);
    static char long_item[3 + 3 + FLOTILLA_KEY_MAX] = "\x92\x01\xda\x0f\xff";
    p->home = "st/st/t";
    call_with(p, "\x93\xa1t\xa2st\xa2st"); /* "t", "st", "st" */
    call_with(p, "\x92\x91\x01\xa4pear");  /* [1], "pear" */
    call_with(p, "\x92\x01\xfb");          /* 1, -5 */
    call_with(p, "\x91\x01");
    memset(long_item + 5, 'x', FLOTILLA_KEY_MAX - 1);
    call_with(p, long_item);
    stop(p, "- st/st! st/pe st/-5 - -");
    CHECK_STR(p->got[2].home, "st/pear/t");
}

TEST(doubtful_call_keeps_its_guess_and_number_and_does_not_wait)
{
    struct play *p =
        PLAY(ERR_CALL_ELSEWHERE, ERR_OK | STAMPED, CLOSE, ERR_UNAVAILABLE, ERR_OK | STAMPED);
    CHECK_EQ(call(p, ""), FLOTILLA_OK);
    CHECK_EQ(call(p, ""), FLOTILLA_OK);
    stop(p, "- stock! stock =stock! =stock!");
    CHECK(p->got[2].wait_ms > 0 && p->got[3].wait_ms == 0);
    CHECK(!p->got[1].is_repeat && !p->got[2].is_repeat && p->got[3].is_repeat &&
          p->got[4].is_repeat);
}

TEST(doubtful_call_believes_only_its_region)
{
    static const int unstamped[] = { ERR_CALL_FAILED, ERR_CALL_ELSEWHERE, ERR_UNIMPLEMENTED };
    for (size_t i = 0; i < sizeof unstamped / sizeof unstamped[0]; i++) {
        struct play *p = PLAY(ERR_UNDETERMINED, unstamped[i]);
        CHECK_EQ(call(p, "a"), FLOTILLA_UNDETERMINED);
        stop(p, "a! =a!");
    }
    struct play *p = PLAY(CLOSE, ERR_RESULT_LOST | STAMPED);
    CHECK_EQ(call(p, "a"), FLOTILLA_RESULT_LOST);
    stop(p, "a! =a!");
}

TEST(request_without_a_home_leaves_no_doubt)
{
    struct play *p = PLAY(CLOSE, ERR_UNDETERMINED, ERR_CALL_ELSEWHERE, ERR_NOT_FOUND);
    CHECK_EQ(call(p, ""), FLOTILLA_NOT_FOUND);
    stop(p, "- =- =- stock!");
}

TEST(guess_is_dropped_if_its_region_does_not_serve)
{
    static const int refusals[] = { ERR_NOT_LEADER, ERR_SERVER_IS_BUSY, ERR_DEADLINE_EXCEEDED };
    for (size_t i = 0; i < sizeof refusals / sizeof refusals[0]; i++) {
        struct play *p = PLAY(ERR_CALL_ELSEWHERE, ERR_OK | STAMPED, refusals[i], ERR_OK);
        for (int n = 0; n < 3; n++)
            CHECK_EQ(call(p, ""), FLOTILLA_OK);
        stop(p, "- stock! stock - -");
    }
}

TEST(wait_takes_a_new_number_only_after_a_recorded_result)
{
    struct play *p = PLAY(ERR_CALL_WAITS | STAMPED, CLOSE, ERR_CALL_WAITS, ERR_CALL_WAITS | STAMPED,
                          ERR_OK | STAMPED);
    CHECK_EQ(call(p, "q"), FLOTILLA_OK);
    stop(p, "q! q! =q! =q! q!");
    CHECK(p->got[4].wait_ms > 0 && p->got[4].wait_ms <= 3000);
}

TEST(wait_ends_with_the_timeout)
{
    struct play *p = PLAY(ERR_CALL_WAITS | STAMPED);
    flotilla_set_timeout(p->db, 800);
    CHECK_EQ(call(p, "q"), FLOTILLA_CALL_WAITS);
    CHECK(strstr(p->error.message, "nothing was done") != NULL);
    stop(p, NULL);
    CHECK(p->count >= 2 && p->got[0].wait_ms <= 400);
}

TEST(call_that_gets_no_turn_is_refused_as_busy)
{
    struct play *p = PLAY(ERR_CALL_WAITS | STAMPED | IN_LINE);
    flotilla_set_timeout(p->db, 800);
    CHECK_EQ(call(p, "q"), FLOTILLA_SERVER_IS_BUSY);
    CHECK(strstr(p->error.message, "still queued") != NULL);
    stop(p, NULL);
}

static void note_code(void *user, const struct flotilla_result *r)
{
    *(int *)user = r->code;
}

TEST(guess_does_not_wait_for_a_doubtful_write)
{
    struct play *p = PLAY(ERR_CALL_ELSEWHERE, ERR_OK | STAMPED, ERR_UNDETERMINED);
    struct flotilla_op op = {
        .kind = FLOTILLA_OP_CALL, .ns = 2, .key = FLOTILLA_TEXT("stock"), .procedure = "other"
    };
    int doubtful = END;
    CHECK_EQ(call(p, ""), FLOTILLA_OK);
    CHECK_EQ(flotilla_submit(p->db, &op, note_code, &doubtful, NULL), FLOTILLA_OK);
    while (atomic_load(&p->server.requests) < 4)
        flotilla_wait(p->db, 10);
    p->answers_without_home = true;
    CHECK_EQ(call(p, ""), FLOTILLA_OK);
    CHECK_EQ(doubtful, END);
    stop(p, NULL);
}

TEST(wait_can_be_ended_early)
{
    struct play *p = PLAY(ERR_CALL_WAITS | STAMPED);
    struct flotilla_op op = { .kind = FLOTILLA_OP_CALL, .ns = 2, .procedure = "pop" };
    int code = END;
    CHECK_EQ(flotilla_submit(p->db, &op, note_code, &code, NULL), FLOTILLA_OK);
    flotilla_end_waits(p->db);
    while (code == END)
        flotilla_wait(p->db, -1);
    CHECK_EQ(code, FLOTILLA_CALL_WAITS);
    stop(p, "-");
    CHECK_EQ(p->got[0].wait_ms, 0);
}

TEST(refusal_has_its_reason)
{
    struct play *p = PLAY(ERR_CALL_REFUSED | STAMPED);
    struct flotilla_value v;
    CHECK_EQ(flotilla_call(p->db, 2, "reserve", FLOTILLA_NONE, FLOTILLA_NONE, &v, NULL),
             FLOTILLA_CALL_REFUSED);
    CHECK_STR(v.data, "\x91\x07");
    flotilla_value_free(&v);
    stop(p, "-");
}

TEST(failed_call_has_results_to_free_only_on_request)
{
    struct play *p = PLAY(ERR_CALL_FAILED | STAMPED);
    struct flotilla_value v;
    CHECK_EQ(flotilla_call(p->db, 2, "reserve", FLOTILLA_NONE, FLOTILLA_NONE, &v, NULL),
             FLOTILLA_CALL_FAILED);
    CHECK(v.data == NULL && v.len == 0 && !v.found);
    CHECK_EQ(flotilla_call_detailed(p->db, 2, "reserve", FLOTILLA_NONE, FLOTILLA_NONE, &v, NULL),
             FLOTILLA_CALL_FAILED);
    CHECK_STR(v.data, "\x91\x07");
    flotilla_value_free(&v);
    CHECK_EQ(call(p, ""), FLOTILLA_CALL_FAILED);
    stop(p, "- - -");
}

TEST(tokens_survive_packing)
{
    struct flotilla_token in[] = { flotilla_integer(INT64_MIN),
                                   { .kind = FLOTILLA_MAP, .integer = 1 },
                                   flotilla_string(FLOTILLA_TEXT("k")),
                                   { .kind = FLOTILLA_LIST, .integer = 2 },
                                   { .kind = FLOTILLA_NIL },
                                   { .kind = FLOTILLA_NUMBER, .number = 0.5 },
                                   { .kind = FLOTILLA_UNSIGNED, .integer = -1 } },
                          out[8];
    struct flotilla_value v;
    CHECK_EQ(flotilla_pack(in, 5, &v), FLOTILLA_INVALID_ARGUMENT);
    CHECK_EQ(flotilla_pack(in, 7, &v), FLOTILLA_OK);
    CHECK_EQ(*(uint8_t *)v.data, 0x93);
    CHECK_EQ(flotilla_unpack(flotilla_bytes(v.data, v.len - 1), out, 8), 0);
    CHECK_EQ(flotilla_unpack(flotilla_bytes(v.data, v.len), out, 1), 7);
    CHECK_EQ(flotilla_unpack(flotilla_bytes(v.data, v.len), out, 8), 7);
    for (int i = 0; i < 7; i++)
        CHECK(out[i].kind == in[i].kind && out[i].integer == in[i].integer &&
              out[i].number == in[i].number && out[i].string.len == in[i].string.len);
    CHECK_EQ(out[7].kind, FLOTILLA_NIL);
    flotilla_value_free(&v);
}

TEST_MAIN()
