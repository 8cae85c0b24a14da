/* Snapshots against a scripted server. tests/clients/snapshots.sh has those against a cluster. */
#include "flotilla/snapshot.h"

#include "decode/message.h"
#include "proto/txnpb.h"

#include "testing/fake_server.inc"

enum { NS = 2, STAMP = 77 };

enum fault { NO_FAULT, REPEATS_CURSOR };

/* The keys "a" and "b" have values. A page has one row. */
static void encode_rows(const PbTxnReadRequest *q, struct buf *out)
{
    bool is_key = q->end_case == FLOTILLA__TXN__TXN_READ_REQUEST__END__NOT_SET;
    bool is_first = q->reverse ? q->end_case == FLOTILLA__TXN__TXN_READ_REQUEST__END_UNBOUNDED
                               : q->key.len == 0;
    PbTxnRow *row = PB(TxnRow, .key = is_key ? q->key : PB_TEXT(is_first == q->reverse ? "b" : "a"),
                       .value = PB_TEXT("v"), .version = 5);
    CHECK(q->context == NULL || q->context->stale_ms == 0);
    PB_ENCODE(out, PB(TxnReadResponse, .status = PB(Status), .n_rows = row->key.data[0] <= 'b',
                      .rows = &row, .more = !is_key && is_first, .next_key = PB_TEXT("b"),
                      .snapshot = q->snapshot));
}

/* Pages: a delete; none; a put. */
static void encode_changes(const PbHistoryRequest *q, enum fault fault, struct buf *out)
{
    size_t page = q->cursor.len;
    PbWatchEvent *change =
        page == 0 ? PB(WatchEvent, .kind = FLOTILLA_EVENT_DELETE, .version = 6, .stamp = 9)
                  : PB(WatchEvent, .kind = FLOTILLA_EVENT_PUT, .value = PB_TEXT("v"), .version = 5,
                       .stamp = 8);
    size_t cursor_len = fault == REPEATS_CURSOR ? 1 : (page + 1) % 3;
    PB_ENCODE(out, PB(HistoryResponse, .status = PB(Status), .n_changes = page != 1,
                      .changes = &change, .cursor = to_pb(bytes_from("xx", cursor_len))));
}

static void serve(struct fake *s)
{
    enum fault fault = *(enum fault *)s->user;
    struct net_frame f;
    for (bool ok = fake_hello(s); ok && fake_request(s, &f);) {
        struct arena arena = { 0 };
        struct buf body = { 0 };
        if (f.method == NET_SNAPSHOT) {
            const PbSnapshotRequest *q = PB_DECODE_REQUEST(SnapshotRequest, f.body, &arena, NULL);
            PB_ENCODE(&body, PB(SnapshotResponse, .status = PB(Status),
                                .stamp = q->at != 0 ? q->at : STAMP - q->ago_ms));
        } else if (f.method == NET_TXN_READ) {
            encode_rows(PB_DECODE_REQUEST(TxnReadRequest, f.body, &arena, NULL), &body);
        } else {
            encode_changes(PB_DECODE_REQUEST(HistoryRequest, f.body, &arena, NULL), fault, &body);
        }
        fake_answer(s, &f, buf_bytes(&body));
        buf_free(&body);
        arena_free(&arena);
    }
}

static struct fake server;
static enum fault server_fault;
static struct flotilla *db;
static struct flotilla_error e;

static void start(enum fault fault)
{
    server_fault = fault;
    server = (struct fake){ .scripts = { serve }, .user = &server_fault };
    fake_start(&server);
    db = fake_connect(&server, 10000);
    flotilla_set_staleness(db, 1000);
}

static void stop(void)
{
    flotilla_close(db);
    fake_stop(&server);
}

static int scan_keys(uint64_t stamp, bool reverse, const char *expected)
{
    struct flotilla_scan *scan = NULL;
    struct flotilla_row row;
    if (flotilla_snapshot_scan(db, NS, stamp, NULL, reverse, &scan, &e) == FLOTILLA_OK)
        while (flotilla_scan_next(scan, &row, &e))
            CHECK(*(const char *)row.key.data == *expected++ && row.version == 5);
    CHECK_STR(expected, "");
    flotilla_scan_close(scan);
    return e.code;
}

TEST(snapshot_is_read_by_keys_and_in_both_directions)
{
    struct flotilla_value value;
    uint64_t stamp;
    start(NO_FAULT);
    CHECK(flotilla_snapshot(db, NS, /* at */ 3, 0, &stamp, &e) == FLOTILLA_OK && stamp == 3);
    CHECK(flotilla_snapshot(db, NS, 0, /* ago_ms */ 7, &stamp, &e) == FLOTILLA_OK &&
          stamp == STAMP - 7);
    CHECK_EQ(flotilla_snapshot_get(db, NS, stamp, FLOTILLA_TEXT("a"), &value, &e), FLOTILLA_OK);
    CHECK(value.found && value.version == 5 && strcmp(value.data, "v") == 0);
    flotilla_value_free(&value);
    CHECK_EQ(flotilla_snapshot_get(db, NS, stamp, FLOTILLA_TEXT("c"), &value, &e), FLOTILLA_OK);
    CHECK(!value.found && value.version == 0);
    CHECK_EQ(scan_keys(stamp, /* reverse */ false, "ab"), FLOTILLA_OK);
    CHECK_EQ(scan_keys(stamp, /* reverse */ true, "ba"), FLOTILLA_OK);
    stop();
}

TEST(present_is_never_taken_for_a_snapshot)
{
    struct flotilla_value value;
    start(NO_FAULT);
    CHECK_EQ(flotilla_snapshot_get(db, NS, 0, FLOTILLA_TEXT("a"), &value, &e),
             FLOTILLA_INVALID_ARGUMENT);
    CHECK_EQ(scan_keys(0, /* reverse */ false, ""), FLOTILLA_INVALID_ARGUMENT);
    stop();
}

TEST(history_goes_on_after_an_empty_page_but_not_in_a_circle)
{
    for (int circles = 0; circles < 2; circles++) {
        struct flotilla_scan *scan;
        struct flotilla_event c;
        start(circles ? REPEATS_CURSOR : NO_FAULT);
        CHECK_EQ(flotilla_history(db, NS, FLOTILLA_TEXT("a"), /* limit */ 0, &scan, &e),
                 FLOTILLA_OK);
        CHECK(flotilla_history_next(scan, &c, &e) && c.kind == FLOTILLA_EVENT_DELETE &&
              c.stamp == 9);
        CHECK(circles ||
              (flotilla_history_next(scan, &c, &e) && c.version == 5 && c.value.len == 1));
        CHECK(!flotilla_history_next(scan, &c, &e));
        CHECK_EQ(e.code, circles ? FLOTILLA_INTERNAL : FLOTILLA_OK);
        flotilla_scan_close(scan);
        stop();
    }
}

TEST_MAIN()
