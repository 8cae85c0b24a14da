/* Stamps: a write is sent with the newest stamp that the client has seen, so that the write gets a greater one. A read
 * may name a stamp up to which the replica must have all writes. */
#include "testing/fake_server.inc"

/* A time in 2023, and one millisecond, as stamps: 48 bits of milliseconds, then 16 bits of counter. */
#define CLOCK (UINT64_C(1700000000000) << 16)
#define MS    (UINT64_C(1) << 16)

/* A server that leads the region of one key. It has a clock of its own, and gives each write a
 * stamp that is greater than the one in the request. */
struct leader {
    const char *key;
    struct fake *other; /* leads all other keys */
    uint64_t clock;
    /* number of requests still to be refused with HLC_REFUSED */
    unsigned refusals_left;
    uint64_t seen, stale_ms, at; /* from the context of the last request */
};

/* Returns the key of a request (field 3). Copies `hlc`, `stale_ms` and `at` from its context (field 1) to `l`. */
static struct bytes read_request(struct leader *l, struct bytes body)
{
    struct pb_field f, inner;
    struct bytes key = { 0 };
    l->seen = l->stale_ms = l->at = 0;
    while (pb_next(&body, &f)) {
        key = f.number == 3 ? f.bytes : key;
        while (f.number == 1 && pb_next(&f.bytes, &inner)) {
            l->seen = inner.number == 5 ? inner.value : l->seen;
            l->stale_ms = inner.number == 6 ? inner.value : l->stale_ms;
            l->at = inner.number == 7 ? inner.value : l->at;
        }
    }
    return key;
}

/* Answers requests as the `struct leader` in s->user. */
static void serve(struct fake *s)
{
    struct leader *l = s->user;
    struct net_frame f;
    if (!fake_hello(s))
        return;
    while (fake_request(s, &f)) {
        struct bytes key = read_request(l, f.body);
        uint8_t body[32] = { 0x0a, 0 }, *at = body + 2; /* begins with the Status OK */
        if (f.method == NET_RAW_PUT && !bytes_equal(key, BYTES(l->key))) {
            fake_answer_not_leader(s, &f, l->other->endpoint);
            continue;
        }
        if (l->refusals_left > 0) {
            l->refusals_left--;
            fake_answer_status(s, &f, ERR_HLC_REFUSED, "too far ahead", 0);
            continue;
        }
        /* The field of the stamp has another number in each kind of response. */
        if (f.method == NET_RAW_PUT)
            pb_put_u64(&at, 2, l->clock = (l->seen > l->clock ? l->seen : l->clock) + 1);
        if (f.method == NET_RAW_GET)
            pb_put_u64(&at, 4, l->clock);
        if (f.method == NET_CAS_GET || f.method == NET_RAW_SCAN || f.method == NET_CAS_SCAN)
            pb_put_u64(&at, 5, l->clock);
        fake_answer(s, &f, bytes_from(body, (size_t)(at - body)));
    }
}

static void store_stamp(void *user, const struct flotilla_result *r)
{
    CHECK_EQ(r->code, FLOTILLA_OK);
    *(uint64_t *)user = r->hlc;
}

/* Writes a key and returns the stamp of the write. */
static uint64_t put(struct flotilla *db, const char *key)
{
    struct flotilla_op op = { .kind = FLOTILLA_OP_RAW_PUT, .ns = 1, .key = FLOTILLA_TEXT(key) };
    struct flotilla_error e;
    uint64_t stamp = 0;
    CHECK_EQ(flotilla_submit(db, &op, store_stamp, &stamp, &e), FLOTILLA_OK);
    while (flotilla_pending(db) > 0)
        flotilla_wait(db, -1);
    return stamp;
}

TEST(a_later_write_has_a_greater_stamp_though_its_leader_is_behind)
{
    struct fake a = { .scripts = { serve } }, b = { .scripts = { serve } };
    struct leader leader_a = { .key = "a", .other = &b, .clock = CLOCK },
                  leader_b = { .key = "b", .other = &a, .clock = CLOCK - 400 * MS };
    a.user = &leader_a;
    b.user = &leader_b;
    fake_start(&a);
    fake_start(&b);
    struct flotilla *db = fake_connect(&a, 5000);
    uint64_t first = put(db, "a"), second = put(db, "b"), third = put(db, "a");
    CHECK(first > CLOCK && second > first && third > second);
    CHECK_EQ(flotilla_seen(db), third);
    CHECK_EQ(leader_a.seen, second);
    flotilla_close(db);
    /* A write through a new handle is ordered after these writes only if flotilla_set_seen() passes their stamp on. */
    struct flotilla *other = fake_connect(&b, 5000);
    leader_b.clock = CLOCK - 400 * MS;
    CHECK_EQ(flotilla_seen(other), 0);
    CHECK(put(other, "b") < third);
    flotilla_set_seen(other, third);
    flotilla_set_seen(other, first); /* an older stamp changes nothing */
    CHECK(put(other, "b") > third);
    flotilla_close(other);
    fake_stop(&a);
    fake_stop(&b);
}

/* Scans the namespace, which must be empty. */
static void scan(struct flotilla *db, bool versioned)
{
    struct flotilla_scan *scan;
    struct flotilla_row row;
    struct flotilla_error e;
    CHECK_EQ((versioned ? flotilla_cas_scan : flotilla_scan)(db, 1, NULL, &scan, &e), FLOTILLA_OK);
    CHECK(!flotilla_scan_next(scan, &row, &e));
    CHECK_EQ(e.code, FLOTILLA_OK);
    flotilla_scan_close(scan);
}

/* A client reads from server a, and then writes to server b, whose clock is 400 ms behind. The write must get a greater
 * stamp than the data that was read. Otherwise a reader could see the write without the data on which it is based. */
TEST(a_write_has_a_greater_stamp_than_what_was_read_before_it)
{
    struct fake a = { .scripts = { serve } }, b = { .scripts = { serve } };
    struct leader leader_a = { .key = "a", .other = &b, .clock = CLOCK },
                  leader_b = { .key = "b", .other = &a, .clock = CLOCK - 400 * MS };
    struct flotilla_value value;
    struct flotilla_error e;
    a.user = &leader_a;
    b.user = &leader_b;
    fake_start(&a);
    fake_start(&b);
    /* each kind of read: a get, a CAS get, a scan, a CAS scan */
    for (int read_kind = 0; read_kind < 4; read_kind++) {
        struct flotilla *db = fake_connect(&a, 5000);
        leader_b.clock = CLOCK - 400 * MS;
        if (read_kind == 0)
            CHECK_EQ(flotilla_get(db, 1, FLOTILLA_TEXT("a"), &value, &e), FLOTILLA_OK);
        if (read_kind == 1)
            CHECK_EQ(flotilla_cas_get(db, 1, FLOTILLA_TEXT("a"), &value, &e), FLOTILLA_OK);
        if (read_kind >= 2)
            scan(db, /* versioned */ read_kind == 3);
        CHECK_EQ(flotilla_seen(db), CLOCK);
        CHECK(put(db, "b") > CLOCK);
        flotilla_close(db);
    }
    fake_stop(&a);
    fake_stop(&b);
}

TEST(stamp_slightly_ahead_of_the_server_clock_is_retried)
{
    struct leader leader = { .key = "a", .clock = CLOCK };
    struct fake s = { .scripts = { serve }, .user = &leader };
    struct flotilla_error e;
    fake_start(&s);
    struct flotilla *db = fake_connect(&s, 5000);
    /* This handle has sent no stamp, so the refusal cannot come from clocks that differ a little, and the client does
     * not retry the request. */
    leader.refusals_left = 1;
    CHECK_EQ(flotilla_raw_put(db, 1, FLOTILLA_TEXT("a"), FLOTILLA_TEXT("v"), &e),
             FLOTILLA_HLC_REFUSED);
    /* After this write the handle has a stamp, so it retries refused requests. */
    uint64_t first = put(db, "a");
    leader.refusals_left = 3;
    CHECK(put(db, "a") > first);
    CHECK_EQ(leader.refusals_left, 0);
    struct flotilla_bytes record = FLOTILLA_TEXT("a");
    struct flotilla_appended result;
    leader.refusals_left = 3;
    /* Appending an assertion is retried too. The fourth attempt is accepted. The result is INTERNAL only because this
     * fake server sends no results for assertions. */
    CHECK_EQ(flotilla_assertion_append(db, 1, &record, 1, &result, &e), FLOTILLA_INTERNAL);
    CHECK_EQ(leader.refusals_left, 0);
    /* like a server whose clock is wrong: the client gives up after some attempts */
    leader.refusals_left = 1000;
    CHECK_EQ(flotilla_raw_put(db, 1, FLOTILLA_TEXT("a"), FLOTILLA_TEXT("v"), &e),
             FLOTILLA_HLC_REFUSED);
    CHECK(leader.refusals_left > 900);
    flotilla_close(db);
    fake_stop(&s);
}

TEST(stamp_can_be_required_by_reads)
{
    struct leader leader = { .key = "a", .clock = CLOCK };
    struct fake s = { .scripts = { serve }, .user = &leader };
    struct flotilla_value value;
    struct flotilla_error e;
    fake_start(&s);
    struct flotilla *db = fake_connect(&s, 5000);
    uint64_t stamp = put(db, "a");
    CHECK_EQ(flotilla_get(db, 1, FLOTILLA_TEXT("a"), &value, &e), FLOTILLA_OK);
    CHECK(leader.seen == 0 && leader.stale_ms == 0 && leader.at == 0);
    flotilla_set_at_least(db, stamp);
    CHECK_EQ(flotilla_get(db, 1, FLOTILLA_TEXT("a"), &value, &e), FLOTILLA_OK);
    CHECK(leader.seen == 0 && leader.stale_ms == 0 && leader.at == stamp);
    flotilla_set_staleness(db, 20);
    CHECK_EQ(flotilla_cas_get(db, 1, FLOTILLA_TEXT("a"), &value, &e), FLOTILLA_OK);
    CHECK(leader.stale_ms == 20 && leader.at == stamp);
    /* the leader's clock is slightly behind, so the read is retried like a write */
    leader.refusals_left = 2;
    CHECK_EQ(flotilla_get(db, 1, FLOTILLA_TEXT("a"), &value, &e), FLOTILLA_OK);
    CHECK_EQ(leader.refusals_left, 0);
    /* A write carries the newest stamp seen, but not the read settings `stale_ms` and `at`. */
    put(db, "a");
    CHECK(leader.seen == stamp && leader.stale_ms == 0 && leader.at == 0);
    flotilla_close(db);
    fake_stop(&s);
}

static void receive_one_and_close(struct fake *s)
{
    struct net_frame f;
    if (fake_hello(s))
        (void)fake_request(s, &f);
}

/* A read keeps the settings that the handle had when the read began, also if it is sent again or sent later. */
TEST(read_does_not_become_stale_by_a_later_setting)
{
    struct leader leader = { .key = "a", .clock = CLOCK };
    struct fake s = { .scripts = { receive_one_and_close, serve }, .user = &leader };
    struct flotilla_op get = { .kind = FLOTILLA_OP_GET, .ns = 1, .key = FLOTILLA_TEXT("a") };
    struct flotilla_scan *scan;
    struct flotilla_row row;
    struct flotilla_error e;
    uint64_t stamp = 0;
    fake_start(&s);
    struct flotilla *db = fake_connect(&s, 5000);
    CHECK_EQ(flotilla_submit(db, &get, store_stamp, &stamp, &e), FLOTILLA_OK);
    CHECK_EQ(flotilla_scan(db, 1, NULL, &scan, &e), FLOTILLA_OK);
    flotilla_set_staleness(db, 60000);
    flotilla_set_at(db, 1);
    while (flotilla_pending(db) > 0)
        flotilla_wait(db, -1);
    CHECK_EQ(leader.stale_ms, 0);
    CHECK_EQ(leader.at, 0);
    CHECK(!flotilla_scan_next(scan, &row, &e) && e.code == FLOTILLA_OK);
    CHECK_EQ(leader.stale_ms, 0);
    CHECK_EQ(leader.at, 0);
    flotilla_scan_close(scan);
    /* A scan that begins now has the new settings. */
    CHECK_EQ(flotilla_scan(db, 1, NULL, &scan, &e), FLOTILLA_OK);
    CHECK(!flotilla_scan_next(scan, &row, &e) && e.code == FLOTILLA_OK);
    CHECK(leader.stale_ms == 60000 && leader.at == 1);
    flotilla_scan_close(scan);
    flotilla_close(db);
    fake_stop(&s);
}

TEST_MAIN()
