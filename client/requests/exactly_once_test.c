/* Exactly-once writes: what is sent again, with which sequence number, and which responses are
 * final. */
#include "testing/fake_server.inc"

enum { RECEIVED_MAX = 8, COMMANDS_MAX = 4 };
/* A time in 2023, as a stamp: 48 bits of milliseconds, then 16 bits of counter. */
#define CLOCK (UINT64_C(1700000000000) << 16)

/* The context of a request that the server has received (kv.Context). */
struct received_request {
    uint64_t client, seq;
    uint64_t answered;           /* all writes with lower numbers have their results */
    uint64_t seqs[COMMANDS_MAX]; /* numbers of the commands in a batch */
    unsigned commands;
};

struct log {
    struct received_request received[RECEIVED_MAX];
    atomic_uint count;
};

/* Reads the fields client_id, seq and answered of a kv.Context. A missing field leaves its output unchanged. */
static void read_context(struct bytes in, uint64_t *client, uint64_t *seq, uint64_t *answered)
{
    struct pb_field f;
    while (pb_next(&in, &f)) {
        *client = f.number == 8 ? f.value : *client;
        *seq = f.number == 9 ? f.value : *seq;
        *answered = f.number == 10 ? f.value : *answered;
    }
}

/* Records the client id and the sequence numbers of a request. */
static void record_request(struct fake *s, const struct net_frame *frame)
{
    struct log *log = s->user;
    unsigned n = atomic_load(&log->count);
    struct received_request *request = &log->received[n];
    struct bytes body = frame->body;
    struct pb_field f, member, field;
    if (n == RECEIVED_MAX)
        abort();
    while (pb_next(&body, &f)) {
        if (frame->method != NET_BATCH && f.number == 1)
            read_context(f.bytes, &request->client, &request->seq, &request->answered);
        /* In a batch, each command (field 2) holds one request, whose first field (1) is a context of its own. */
        if (frame->method != NET_BATCH || f.number != 2 || !pb_next(&f.bytes, &member) ||
            !pb_next(&member.bytes, &field) || field.number != 1)
            continue;
        read_context(field.bytes, &request->client, &request->seqs[request->commands++],
                     &request->answered);
    }
    atomic_store(&log->count, n + 1);
}

/* Sends the response to the last batch: `first` is the result of the first command, `others` the result of the rest. */
static void respond_to_batch(struct fake *s, const struct net_frame *f, err_t first, err_t others,
                             uint64_t stamp)
{
    const struct log *log = s->user;
    unsigned commands = log->received[atomic_load(&log->count) - 1].commands;
    struct buf body = { 0 }, result = { 0 };
    uint8_t fields_after_status[64], *at = fields_after_status;
    if (net_status_append(&body, ERR_OK, "", 0) != ERR_OK)
        abort();
    for (unsigned i = 0; i < commands; i++) {
        buf_clear(&result);
        if (net_status_append(&result, i == 0 ? first : others, "", 0) != ERR_OK)
            abort();
        pb_put_item(&at, /* results */ 2, buf_bytes(&result));
    }
    pb_put_u64(&at, 3, stamp);
    if (buf_append(&body, bytes_from(fields_after_status, (size_t)(at - fields_after_status))) !=
        ERR_OK)
        abort();
    fake_answer(s, f, buf_bytes(&body));
    buf_free(&result);
    buf_free(&body);
}

/* Sends a response with a stamp, as a region does. `code` is the result of the write, or of each write of a batch. */
static void respond_with_stamp(struct fake *s, const struct net_frame *f, err_t code,
                               uint64_t stamp)
{
    struct buf body = { 0 };
    uint8_t fields_after_status[16], *at = fields_after_status;
    if (f->method == NET_BATCH) {
        respond_to_batch(s, f, code, code, stamp);
        return;
    }
    pb_put_u64(&at, 2, stamp);
    if (net_status_append(&body, code, "", 0) != ERR_OK ||
        buf_append(&body, bytes_from(fields_after_status, (size_t)(at - fields_after_status))) !=
            ERR_OK)
        abort();
    fake_answer(s, f, buf_bytes(&body));
    buf_free(&body);
}

/* ---- Scripts of the server ---- */

static void answer_all(struct fake *s)
{
    struct net_frame f;
    if (!fake_hello(s))
        return;
    while (fake_request(s, &f)) {
        record_request(s, &f);
        respond_with_stamp(s, &f, ERR_OK, CLOCK);
    }
}

static void receive_one_and_close(struct fake *s)
{
    struct net_frame f;
    if (fake_hello(s) && fake_request(s, &f))
        record_request(s, &f);
}

static void refuse_all(struct fake *s)
{
    struct net_frame f;
    if (!fake_hello(s))
        return;
    while (fake_request(s, &f)) {
        record_request(s, &f);
        fake_answer_status(s, &f, ERR_INVALID_ARGUMENT, "no such thing", 0);
    }
}

static void answer_expired_once(struct fake *s)
{
    struct net_frame f;
    if (!fake_hello(s))
        return;
    for (int n = 0; fake_request(s, &f); n++) {
        record_request(s, &f);
        respond_with_stamp(s, &f, n == 0 ? ERR_SESSION_EXPIRED : ERR_OK, CLOCK);
    }
}

/* Answers the first batch with SESSION_EXPIRED for its first write only. All other writes are OK. */
static void answer_first_expired_once(struct fake *s)
{
    struct net_frame f;
    if (!fake_hello(s))
        return;
    for (int n = 0; fake_request(s, &f); n++) {
        record_request(s, &f);
        respond_to_batch(s, &f, n == 0 ? ERR_SESSION_EXPIRED : ERR_OK, ERR_OK, CLOCK);
    }
}

/* Like answer_first_expired_once(), but in the first response the result of the second write has no status. */
static void answer_first_expired_and_second_malformed(struct fake *s)
{
    /* the status OK; a result with the status SESSION_EXPIRED; an empty result */
    static const uint8_t malformed[] = { 0x0a, 0, 0x12, 4, 0x0a, 2, 0x08, ERR_SESSION_EXPIRED,
                                         0x12, 0 };
    struct net_frame f;
    if (!fake_hello(s))
        return;
    for (int n = 0; fake_request(s, &f); n++) {
        record_request(s, &f);
        if (n == 0)
            fake_answer(s, &f, bytes_from(malformed, sizeof malformed));
        else
            respond_with_stamp(s, &f, ERR_OK, CLOCK);
    }
}

static void answer_undetermined_once(struct fake *s)
{
    struct net_frame f;
    if (!fake_hello(s))
        return;
    for (int n = 0; fake_request(s, &f); n++) {
        record_request(s, &f);
        if (n == 0)
            fake_answer_status(s, &f, ERR_UNDETERMINED, "no quorum", 0);
        else
            respond_with_stamp(s, &f, ERR_OK, CLOCK);
    }
}

static void refuse_number_twice(struct fake *s)
{
    struct net_frame f;
    if (!fake_hello(s))
        return;
    for (int n = 0; fake_request(s, &f); n++) {
        record_request(s, &f);
        if (n < 2)
            fake_answer_status(s, &f, ERR_HLC_REFUSED, "the number is ahead of this clock", 0);
        else
            respond_with_stamp(s, &f, ERR_OK, CLOCK);
    }
}

/* A server whose clock is a year ahead. It refuses all requests for that reason. */
static void refuse_all_with_wrong_clock(struct fake *s)
{
    struct net_frame f;
    s->clock = CLOCK + (UINT64_C(365 * 24 * 3600 * 1000) << 16);
    if (!fake_hello(s))
        return;
    while (fake_request(s, &f))
        fake_answer_status(s, &f, ERR_UNAVAILABLE, "the clock of this machine is wrong", 0);
}

/* A server that refuses sequence numbers ahead of its clock, and accepts all others. */
static void refuse_numbers_ahead_of_clock(struct fake *s)
{
    struct log *log = s->user;
    struct net_frame f;
    s->clock = CLOCK;
    if (!fake_hello(s))
        return;
    while (fake_request(s, &f)) {
        record_request(s, &f);
        const struct received_request *request = &log->received[atomic_load(&log->count) - 1];
        if ((request->commands > 0 ? request->seqs[0] : request->seq) > CLOCK + 100)
            fake_answer_status(s, &f, ERR_HLC_REFUSED, "the number is ahead of this clock", 0);
        else
            respond_with_stamp(s, &f, ERR_OK, CLOCK);
    }
}

/* ---- Single writes ---- */

static int put(struct flotilla *db)
{
    struct flotilla_error e;
    int rc = flotilla_raw_put(db, 1, FLOTILLA_TEXT("k"), FLOTILLA_TEXT("v"), &e);
    CHECK_EQ(rc, e.code);
    return rc;
}

/* Sends a put to a server whose first connection has the script `first` and the second one `then`.
 * Checks the result, and returns how many times the server received the put. */
static unsigned put_to(fake_script *first, fake_script *then, struct log *log, int want)
{
    struct fake s = { .scripts = { first, then }, .user = log };
    fake_start(&s);
    struct flotilla *db = fake_connect(&s, 5000);
    flotilla_set_exactly_once(db, true);
    CHECK_EQ(put(db), want);
    flotilla_close(db);
    fake_stop(&s);
    return atomic_load(&log->count);
}

TEST(d51_unanswered_write_is_sent_again_with_the_same_number)
{
    struct log log = { 0 };
    CHECK_EQ(put_to(receive_one_and_close, answer_all, &log, FLOTILLA_OK), 2);
    CHECK(log.received[0].client != 0 && log.received[0].seq != 0);
    CHECK_EQ(log.received[1].client, log.received[0].client);
    CHECK_EQ(log.received[1].seq, log.received[0].seq);
}

TEST(number_write_refused_after_a_lost_response_is_undetermined)
{
    struct log log = { 0 }, other = { 0 };
    CHECK_EQ(put_to(receive_one_and_close, refuse_all, &log, FLOTILLA_UNDETERMINED), 2);
    /* Without a lost response, the refusal is the result. */
    CHECK_EQ(put_to(refuse_all, refuse_all, &other, FLOTILLA_INVALID_ARGUMENT), 1);
}

TEST(number_that_is_too_old_is_replaced_unless_the_write_is_doubtful)
{
    struct log log = { 0 }, other = { 0 };
    CHECK_EQ(put_to(answer_expired_once, answer_all, &log, FLOTILLA_OK), 2);
    /* The new number is greater than the stamp of the refusal. */
    CHECK(log.received[0].seq < CLOCK && log.received[1].seq > CLOCK);
    /* The first attempt gets no response, so the write is doubtful when its number is refused. */
    CHECK_EQ(put_to(receive_one_and_close, answer_expired_once, &other, FLOTILLA_UNDETERMINED), 2);
}

TEST(number_ahead_of_the_server_clock_is_sent_again)
{
    struct log log = { 0 };
    CHECK_EQ(put_to(refuse_number_twice, answer_all, &log, FLOTILLA_OK), 3);
}

/* The first put gets its sequence number from a server whose clock is a year ahead. The second server refuses that
 * number. The client must send the put again with a lower number and a new client id. */
TEST(number_of_a_wrong_clock_is_replaced)
{
    struct log log = { 0 };
    struct fake wrong = { .scripts = { refuse_all_with_wrong_clock } },
                right = { .scripts = { refuse_numbers_ahead_of_clock }, .user = &log };
    struct flotilla *db;
    struct flotilla_error e;
    char endpoints[160];
    fake_start(&wrong);
    fake_start(&right);
    snprintf(endpoints, sizeof endpoints, "%s,%s", wrong.endpoint, right.endpoint);
    struct flotilla_options o = { .size = sizeof o, .endpoint = endpoints };
    struct flotilla_batch *batch = flotilla_batch_new();
    CHECK_EQ(flotilla_open(&o, &db, &e), FLOTILLA_OK);
    flotilla_set_exactly_once(db, true);
    CHECK_EQ(put(db), FLOTILLA_OK);
    CHECK_EQ(put(db), FLOTILLA_OK);
    CHECK_EQ(flotilla_batch_put(batch, 1, FLOTILLA_TEXT("a"), FLOTILLA_TEXT("v")), FLOTILLA_OK);
    CHECK_EQ(flotilla_batch_put(batch, 1, FLOTILLA_TEXT("b"), FLOTILLA_TEXT("v")), FLOTILLA_OK);
    CHECK_EQ(flotilla_batch_commit(db, batch, &e), FLOTILLA_OK);
    unsigned n = atomic_load(&log.count);
    CHECK_EQ(n, 4); /* the first put was sent twice */
    /* The lower number has a new client id, which the later writes keep. */
    CHECK(log.received[0].client != 0 && log.received[1].client != log.received[0].client);
    CHECK_EQ(log.received[2].client, log.received[1].client);
    CHECK_EQ(log.received[3].client, log.received[1].client);
    CHECK(log.received[2].seq > log.received[1].seq &&
          log.received[3].seqs[0] > log.received[2].seq);
    flotilla_batch_free(batch);
    flotilla_close(db);
    fake_stop(&wrong);
    fake_stop(&right);
}

TEST(number_of_an_undetermined_write_is_sent_again)
{
    struct log log = { 0 };
    CHECK_EQ(put_to(answer_undetermined_once, answer_all, &log, FLOTILLA_OK), 2);
    CHECK_EQ(log.received[1].seq, log.received[0].seq);
}

TEST(number_is_sent_only_with_exactly_once)
{
    struct log log = { 0 };
    struct fake s = { .scripts = { answer_all }, .user = &log };
    fake_start(&s);
    struct flotilla *db = fake_connect(&s, 5000);
    CHECK_EQ(put(db), FLOTILLA_OK);
    flotilla_set_exactly_once(db, true);
    CHECK_EQ(put(db), FLOTILLA_OK);
    CHECK_EQ(put(db), FLOTILLA_OK);
    flotilla_set_exactly_once(db, false);
    CHECK_EQ(put(db), FLOTILLA_OK);
    CHECK(log.received[0].client == 0 && log.received[0].seq == 0 && log.received[3].client == 0);
    CHECK(log.received[2].seq > CLOCK); /* greater than the stamp of the previous response */
    CHECK_EQ(log.received[1].answered, log.received[1].seq);
    CHECK_EQ(log.received[2].answered, log.received[2].seq); /* no earlier write is pending */
    flotilla_close(db);
    fake_stop(&s);
}

static void never_answer(struct fake *s)
{
    struct net_frame f;
    if (!fake_hello(s))
        return;
    while (fake_request(s, &f))
        record_request(s, &f);
}

/* The callback of an operation. `user` points to a counter of finished operations. */
static void expect_ok(void *user, const struct flotilla_result *r)
{
    CHECK_EQ(r->code, FLOTILLA_OK);
    ++*(unsigned *)user;
}

/* While a write is doubtful (it may have been done, and is being retried), new writes must wait. A region remembers
 * only a limited number of results, so the new results could displace that of the doubtful write. */
TEST(number_new_writes_wait_for_doubtful_ones)
{
    struct log log = { 0 };
    struct fake s = { .scripts = { receive_one_and_close, answer_undetermined_once },
                      .user = &log };
    struct flotilla_error e;
    unsigned done = 0;
    fake_start(&s);
    struct flotilla *db = fake_connect(&s, 20000);
    struct flotilla_op op = { .kind = FLOTILLA_OP_RAW_PUT, .ns = 1, .key = FLOTILLA_TEXT("k") };
    flotilla_set_exactly_once(db, true);
    /* The server closes the connection after the first put, which makes the put doubtful. */
    CHECK_EQ(flotilla_submit(db, &op, expect_ok, &done, &e), FLOTILLA_OK);
    while (atomic_load(&log.count) < 1)
        flotilla_wait(db, 20);
    /* These three puts must not be sent before the first one has its result. */
    for (int i = 0; i < 3; i++)
        CHECK_EQ(flotilla_submit(db, &op, expect_ok, &done, &e), FLOTILLA_OK);
    while (flotilla_pending(db) > 0)
        flotilla_wait(db, -1);
    CHECK_EQ(done, 4);
    CHECK_EQ(atomic_load(&log.count), 6); /* the first put was sent three times */
    CHECK(log.received[1].seq == log.received[0].seq && log.received[2].seq == log.received[0].seq);
    CHECK(log.received[3].seq > log.received[0].seq && log.received[5].seq > log.received[4].seq);
    flotilla_close(db);
    fake_stop(&s);
}

static void expect_ended_by_close(void *user, const struct flotilla_result *r)
{
    CHECK(r->code == FLOTILLA_UNDETERMINED || r->code == FLOTILLA_CANCELLED);
    ++*(unsigned *)user;
}

TEST(number_waiting_writes_end_when_the_handle_is_closed)
{
    struct log log = { 0 };
    struct fake s = { .scripts = { receive_one_and_close, never_answer }, .user = &log };
    struct flotilla_error e;
    unsigned done = 0;
    fake_start(&s);
    struct flotilla *db = fake_connect(&s, 20000);
    struct flotilla_op op = { .kind = FLOTILLA_OP_RAW_PUT, .ns = 1, .key = FLOTILLA_TEXT("k") };
    flotilla_set_exactly_once(db, true);
    CHECK_EQ(flotilla_submit(db, &op, expect_ended_by_close, &done, &e), FLOTILLA_OK);
    /* The first put loses its connection and is sent again: it is doubtful now. */
    while (atomic_load(&log.count) < 2)
        flotilla_wait(db, 20);
    /* The second put waits for the first one, and is never sent. */
    CHECK_EQ(flotilla_submit(db, &op, expect_ended_by_close, &done, &e), FLOTILLA_OK);
    flotilla_wait(db, 20);
    flotilla_close(db);
    CHECK_EQ(done, 2);
    CHECK_EQ(atomic_load(&log.count), 2);
    fake_stop(&s);
}

/* Sends a batch of two writes to a server whose first connection has the script `first` and the second one `then`.
 * Checks the result of both writes, and that the server received the batch twice. */
static void commit_to(fake_script *first, fake_script *then, struct log *log, int want)
{
    struct fake s = { .scripts = { first, then }, .user = log };
    struct flotilla_error e;
    fake_start(&s);
    struct flotilla *db = fake_connect(&s, 5000);
    struct flotilla_batch *batch = flotilla_batch_new();
    flotilla_set_exactly_once(db, true);
    CHECK_EQ(flotilla_batch_put(batch, 1, FLOTILLA_TEXT("a"), FLOTILLA_TEXT("v")), FLOTILLA_OK);
    CHECK_EQ(flotilla_batch_cas_put(batch, 1, FLOTILLA_TEXT("b"), 0, FLOTILLA_TEXT("")),
             FLOTILLA_OK);
    CHECK_EQ(flotilla_batch_commit(db, batch, &e), want);
    CHECK_EQ(flotilla_batch_result(batch, 0, NULL), want);
    CHECK_EQ(flotilla_batch_result(batch, 1, NULL), want);
    CHECK_EQ(atomic_load(&log->count), 2);
    CHECK(log->received[0].commands == 2 && log->received[0].seqs[0] != 0);
    CHECK_EQ(log->received[0].seqs[1], log->received[0].seqs[0] + 1);
    flotilla_batch_free(batch);
    flotilla_close(db);
    fake_stop(&s);
}

/* Each write of a batch has its own number, and keeps it when the batch is sent again. */
TEST(number_of_each_write_in_a_batch_stays_the_same)
{
    struct log log = { 0 };
    commit_to(receive_one_and_close, answer_all, &log, FLOTILLA_OK);
    CHECK_EQ(memcmp(&log.received[0], &log.received[1], sizeof log.received[0]), 0);
}

TEST(numbers_of_a_batch_that_are_too_old_are_replaced_unless_it_is_doubtful)
{
    struct log log = { 0 }, other = { 0 };
    commit_to(answer_expired_once, answer_all, &log, FLOTILLA_OK);
    CHECK(log.received[1].seqs[0] > CLOCK);
    CHECK_EQ(log.received[1].seqs[1], log.received[1].seqs[0] + 1);
    /* The first attempt gets no response, so the batch is doubtful when its numbers are refused. */
    commit_to(receive_one_and_close, answer_expired_once, &other, FLOTILLA_UNDETERMINED);
}

/* Commits a batch of two writes to a server that refuses the number of the first one as too old. Returns the result of
 * the batch, which must be that of its first write. */
static int commit_half_expired(const char *first_key, const char *second_key, struct log *log)
{
    struct fake s = { .scripts = { answer_first_expired_once }, .user = log };
    struct flotilla_error e;
    fake_start(&s);
    struct flotilla *db = fake_connect(&s, 5000);
    struct flotilla_batch *batch = flotilla_batch_new();
    flotilla_set_exactly_once(db, true);
    CHECK_EQ(flotilla_batch_put(batch, 1, FLOTILLA_TEXT(first_key), FLOTILLA_TEXT("1")),
             FLOTILLA_OK);
    CHECK_EQ(flotilla_batch_put(batch, 1, FLOTILLA_TEXT(second_key), FLOTILLA_TEXT("2")),
             FLOTILLA_OK);
    int ret = flotilla_batch_commit(db, batch, &e);
    CHECK_EQ(flotilla_batch_result(batch, 0, NULL), ret);
    CHECK_EQ(flotilla_batch_result(batch, 1, NULL), FLOTILLA_OK);
    flotilla_batch_free(batch);
    flotilla_close(db);
    fake_stop(&s);
    return ret;
}

TEST(number_that_is_too_old_is_replaced_for_a_part_of_a_batch)
{
    struct log log = { 0 }, other = { 0 };
    CHECK_EQ(commit_half_expired("a", "b", &log), FLOTILLA_OK);
    CHECK_EQ(atomic_load(&log.count), 2);
    CHECK(log.received[1].commands == 1 && log.received[1].seqs[0] > CLOCK);
    /* Both writes have the same key. The first one is not repeated, because that would replace the
     * value of the second one. */
    CHECK_EQ(commit_half_expired("a", "a", &other), FLOTILLA_UNDETERMINED);
    CHECK_EQ(atomic_load(&other.count), 1);
}

TEST(number_that_is_too_old_is_not_replaced_after_a_malformed_response)
{
    struct log log = { 0 };
    struct fake s = { .scripts = { answer_first_expired_and_second_malformed }, .user = &log };
    struct flotilla_error e;
    fake_start(&s);
    struct flotilla *db = fake_connect(&s, 5000);
    struct flotilla_batch *batch = flotilla_batch_new();
    flotilla_set_exactly_once(db, true);
    CHECK_EQ(flotilla_batch_put(batch, 1, FLOTILLA_TEXT("a"), FLOTILLA_TEXT("1")), FLOTILLA_OK);
    CHECK_EQ(flotilla_batch_put(batch, 1, FLOTILLA_TEXT("b"), FLOTILLA_TEXT("2")), FLOTILLA_OK);
    CHECK_EQ(flotilla_batch_commit(db, batch, &e), FLOTILLA_UNDETERMINED);
    CHECK_EQ(atomic_load(&log.count), 1);
    flotilla_batch_free(batch);
    flotilla_close(db);
    fake_stop(&s);
}

TEST_MAIN()
